# SPDX-License-Identifier: Apache-2.0
"""The web console, in headless Chromium against real nodes.

If PYRALOG_SCREENSHOTS names a directory, the tests save screenshots there, in the light and the dark theme.
"""

import base64
import contextlib
import json
import os
import subprocess
import unittest
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

import harness
import rdkafka
import setting_rows
import test_http_auth
from browser import CONTROL, Browser, BrowserError

HOSTILE = '"><img src=x onerror="window.hacked=1"><script>window.hacked=1</script>'
HOUR_MS = 3600_000
START_MS = 1_700_000_000_000  # 2023-11-14 22:13:20 UTC


def api(node, route, body=None):
    request = urllib.request.Request(
        f"http://{node.http}/api/v1/{route}", body and json.dumps(body).encode(), {"Content-Type": "application/json"}
    )
    with urllib.request.urlopen(request, timeout=harness.READY_SECONDS_MAX) as response:
        return json.load(response)


class Console(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(3, {"tracing.slow_request_ms": 1}, with_proxy=False))
        cls.cluster.launch()
        cls.browser = cls.enterClassContext(contextlib.closing(Browser()))
        cls.cluster.wait_ready()
        cls.node = cls.cluster.nodes[1]
        # Record n is in partition n % 2, at offset n // 2, and is an hour later than record n - 1.
        api(cls.node, "topics", {"topic": "orders", "partition_count": 2, "replication_factor": 3})
        for partition in range(2):
            api(
                cls.node,
                "topics/orders/records",
                {
                    "partition": partition,
                    "records": [
                        {"key": f"order-{n}", "value": json.dumps({"order": n, "status": "paid"}), "timestamp_ms": START_MS + n * HOUR_MS}
                        for n in range(partition, 240, 2)
                    ],
                },
            )

    def setUp(self):
        self.browser.problems.clear()

    def tearDown(self):
        self.assertEqual(self.browser.problems, [])
        foreign = [url for url in self.browser.requests if not url.startswith((f"http://{harness.HOST}:", "data:"))]
        self.assertEqual(foreign, [])

    def open(self, page, node=None):
        self.browser.open(f"http://{(node or self.node).http}/#/{page}")
        return self.browser

    def column(self, number):
        return self.browser.texts(f"main td:nth-child({number})")

    def wait_column(self, number, expected):
        self.browser.wait(f"column {number} to be {expected}", lambda: self.column(number) == expected)

    def submit(self, **values):
        self.browser.fill("dialog", **values)
        self.browser.click("dialog footer button:last-child")

    def capture(self, name):
        for scheme in ("dark", "light") if "PYRALOG_SCREENSHOTS" in os.environ else ():
            self.browser.prefer(scheme)
            Path(os.environ["PYRALOG_SCREENSHOTS"], f"{name}-{scheme}.png").write_bytes(self.browser.screenshot())

    @contextlib.contextmanager
    def load(self):
        words = [harness.program().with_name("pyralog-load"), f"--cluster={self.node.client}", "--rate=500", "--duration=10m"]
        with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            try:
                yield
            finally:
                process.kill()

    def test_tiered_topic(self):
        """a tiered topic shows its upload backlog while the store is down"""
        with harness.Cluster(1, {"storage.remote.url": str(self.cluster.directory / "missing")}, with_proxy=False) as cluster:
            cluster.start()
            cluster.type("topic", "create", "--config=remote.storage.enable=true", "events")
            cluster.type("produce", "events", lines="waiting\n")
            self.open("topics/events/partitions", cluster.nodes[1]).wait_text(".stat", "Delayed for")
            self.capture("tiered-topic")
            self.open("topics")

    def test_overview(self):
        """the overview draws the history from before it was opened, and then follows the load"""
        harness.wait_for(
            "three samples", lambda: all(len(api(self.node, f"nodes/{id}/history")["samples"]) >= 3 for id in self.cluster.nodes)
        )
        first_ms = min(api(self.node, f"nodes/{id}/history")["samples"][0]["time_ms"] for id in self.cluster.nodes)
        browser = self.open("")
        browser.evaluate("""window.firstTimes = []; { const draw = Dygraph.prototype.drawGraph_;
            Dygraph.prototype.drawGraph_ = function () { firstTimes.push(this.getValue(0, 0)); draw.call(this); } }""")
        browser.wait_text(".stat", "3 of 3")
        browser.wait_text(".connect", self.node.kafka_address)
        self.assertEqual(browser.wait("a chart", lambda: browser.evaluate("firstTimes[0]")), first_ms)
        with self.load():
            browser.wait("throughput", lambda: browser.texts(".legend b")[0] not in ("0 B/s", "–"))
            browser.wait_text(".chart:nth-child(2) .legend b", "s")
        self.capture("overview")

    def test_nodes(self):
        """the node pages show another node's memory, peers and configuration"""
        browser = self.open("nodes")
        self.wait_column(1, ["Node 1", "Node 2", "Node 3"])
        browser.wait_text("td", "free")
        self.capture("nodes")
        browser.click("td a", "Node 2")
        browser.wait_text(".legend b", "MiB")
        self.capture("node")
        browser.click(".tabs a", "Memory")
        browser.wait_text("td", "the node itself")
        self.capture("node-memory")
        browser.click(".tabs a", "Shards and peers")
        browser.wait("the peers", lambda: browser.texts("td a") == ["Node 1", "Node 3"])
        self.capture("node-internals")
        browser.click(".tabs a", "Configuration")
        browser.wait_text("td", str(self.cluster.nodes[2].data))
        self.capture("node-configuration")

    def test_topic_changes(self):
        """a topic is created, altered, produced to and deleted, and errors stay in the form"""
        browser = self.open("topics")
        browser.wait_text("td", "orders")
        self.capture("topics")
        browser.click("button", "Create topic")
        self.submit(topic="orders")
        browser.wait_text("dialog .problem", "exists")
        self.capture("topic-create")
        self.submit(topic="audit", partition_count="2", replication_factor="3", **{"retention.ms": "7 d", "segment.ms": "1 h"})
        browser.wait_text("h1", "audit")
        browser.click("button", "Edit settings")
        browser.click("summary", "Retention")
        self.capture("topic-edit")
        for row in setting_rows.ROWS:
            browser.wait_text(f"dialog [name='{row.name}']")
        self.submit(**{"retention.bytes": "much"})
        browser.wait_text("dialog .problem", "retention.bytes")
        self.submit(partition_count="3", preallocate="true", **{"retention.bytes": "1.5 GiB", "segment.ms": ""})
        browser.wait_text("dialog .preview", "From the default to 1.5 GiB")
        self.capture("topic-edit-preview")
        browser.click("dialog button", "Confirm")
        browser.wait_text(".toast", "Saved")
        browser.click(".tabs a", "Settings")
        browser.wait_text("dd", "1536 MiB")
        browser.wait_text("dd", "true (no effect)")
        self.capture("topic-settings")
        topic = api(self.node, "topics/audit")
        self.assertEqual((topic["partition_count"], topic["retention_ms"], topic["retention_bytes"]), (3, 7 * 24 * HOUR_MS, 3 << 29))
        self.assertNotIn("segment.ms", topic["configs"])

        browser.click("button", "Produce record")
        self.capture("produce")
        self.submit(key="k", partition="1", value="héllo", headers="source=a=b")
        browser.wait_text(".toast", "partition 1 at offset 0")
        (record,) = api(self.node, "topics/audit/partitions/1/records?offset=0")["records"]
        self.assertEqual((record["key"], record["value"], record["headers"]), ("k", "héllo", [{"key": "source", "value": "a=b"}]))

        topic_id = api(self.node, "topics/audit")["id"]
        self.assertRegex(topic_id, "^[0-9a-f]+$")
        browser.click("button", "Delete")
        self.submit(typed="orders")
        browser.wait_text("dialog .problem", "does not match")
        self.submit(typed="audit")
        browser.wait_text("dialog pre", f"pyralog topic restore --id={topic_id} audit")
        browser.click("dialog button", "Done")
        browser.wait("the list without the topic", lambda: "orders" in self.column(1) and "audit" not in self.column(1))

    def test_record_search(self):
        """records are found by age, offset, time and key, and partitions are merged by timestamp"""

        def expect(numbers):
            self.wait_column(4, [f"order-{n}" for n in numbers])

        def search(**values):
            browser.fill("main form", **values)
            browser.click("button", "Search")

        browser = self.open("topics/orders")
        expect(range(239, 189, -1))
        self.capture("records")
        for newest in (189, 139):
            browser.click("button", "Load more")
            expect(range(newest, newest - 50, -1))
        search(mode="oldest")
        expect(range(50))
        search(mode="time", time="2023-11-24T18:00")
        expect(range(236, 240))
        search(mode="key", key="order-201")
        expect([201])
        search(mode="text", text=": 23")
        expect([23, *range(230, 240)])
        search(mode="offset", offset="117", partition="1")
        expect([235, 237, 239])
        for values, numbers in ({"mode": "time", "time": "2023-11-24T18:00"}, [237, 239]), ({"mode": "text", "text": ": 235"}, [235]):
            search(**values)
            expect(numbers)
            self.open(browser.evaluate("location.hash")[2:])
            expect(numbers)

    def test_skipped_records(self):
        """a search says how many records were deleted between two of its pages"""
        self.cluster.type("topic", "create", "--partitions=1", "expiring").check_returncode()
        self.addCleanup(self.cluster.type, "topic", "delete", "expiring")
        api(self.node, "topics/expiring/records", {"records": [{"value": str(n)} for n in range(100)]})
        browser = self.open("topics/expiring")
        browser.fill("main form", mode="oldest")
        browser.click("button", "Search")
        self.wait_column(3, [str(n) for n in range(50)])
        self.cluster.type("topic", "trim", "--before=95", "expiring-0").check_returncode()
        browser.click("button", "Load more")
        browser.wait_text("[role=status]", "skipped 45 offsets")
        self.capture("skipped-records")
        self.open("topics")

    def test_sql(self):
        """the SQL page shows columns, results, plans and errors, and exports CSV; the slow log has the slow queries"""

        def run(statement, action="Run"):
            browser.fill("main", statement=statement)
            browser.click("button", action)

        browser = self.open("sql")
        statement = """SELECT key, 9007199254740993 AS big, '=a,"b' AS text, NULL AS none FROM orders WHERE offset = 3"""
        run(statement)
        self.wait_column(1, ["order-6", "order-7"])
        browser.wait_text("pre", "orders: topic scan")
        self.capture("sql")
        browser.evaluate("URL.createObjectURL = (blob) => { window.saved = blob; }; HTMLAnchorElement.prototype.click = () => {}; 0")
        browser.click("button", "Export CSV")
        self.assertEqual(
            browser.evaluate("delete HTMLAnchorElement.prototype.click; saved.text()").splitlines()[:2],
            ['"key","big","text","none"', '"order-6",9007199254740993,"\'=a,""b",'],
        )
        run(statement, "Explain")
        browser.wait_text("td", "planning")
        run("SELECT FROM")
        browser.wait_text(".problem", "syntax error")
        self.cluster.type("sql", "--slow=0s", "SELECT count(*) FROM orders WHERE status = 'paid'")
        browser.fill("main", statement="SELECT ")
        browser.click(".catalog summary", "orders")
        browser.click(".catalog button", "status")
        self.assertEqual(browser.evaluate("document.querySelector('textarea').value"), 'SELECT "status"')
        self.capture("sql-catalog")
        browser = self.open("slow/sql")
        browser.click("td", "SELECT count(*) FROM orders WHERE status = ?")
        browser.wait_text("dialog pre", "240 rows")
        self.capture("sql-slow")

    def test_tables(self):
        """a table is created and searched, and its keys are added, edited and deleted without losing a concurrent write"""

        def put(number, age):
            api(
                self.node,
                "tables/people/batch",
                {"changes": [{"key": f"user-{number:02}", "value": json.dumps({"name": f"User {number}", "age": age})}]},
            )

        def search(numbers, **values):
            browser.fill("main form", **values)
            browser.click("button", "Search")
            self.wait_column(1, [f"user-{number:02}" for number in numbers])

        browser = self.open("tables")
        browser.wait_text(".empty", "No tables yet")
        browser.click("button", "Create table")
        self.submit(topic="people", partitions="2", indexes="age:number")
        browser.wait_text("h1", "people")
        for number in range(55):
            put(number, 80 - number)
        search(range(50))
        browser.wait_text(".stat", "55")
        self.capture("table")
        browser.click("button", "Load more")
        self.wait_column(1, [f"user-{number:02}" for number in range(50, 55)])
        search([2, 1, 0], index="age", first="78")
        browser.click("td", "user-01")
        self.capture("table-key")
        put(1, 79)
        browser.click("dialog button", "Edit")
        browser.fill("dialog form", value="stale")
        browser.click("dialog form button", "Save")
        browser.wait_text("dialog .problem", "user-01")
        self.capture("table-edit")
        browser = self.open("tables")
        self.wait_column(1, ["people"])
        self.capture("tables")
        browser.click("td a", "people")
        browser.click("button", "Add key")
        self.submit(key=HOSTILE, value=HOSTILE)
        browser.click("td", HOSTILE)
        browser.click("dialog button", "Edit")
        browser.fill("dialog form", value="edited")
        browser.click("dialog form button", "Save")
        browser.click("td", "edited")
        browser.click("dialog button", "Delete")
        browser.click("dialog form button", "Delete key")
        self.wait_column(1, [f"user-{number:02}" for number in range(50)])
        self.assertIsNone(browser.evaluate("window.hacked"))

    def test_tail_and_hostile_records(self):
        """the live tail shows hostile records as text, and the viewer keeps JSON and binary exact"""
        api(self.node, "topics", {"topic": "hostile", "partition_count": 1})
        browser = self.open("topics/hostile")
        browser.click("button", "Live tail")
        browser.wait_text(".badge", "Live")
        values = [HOSTILE, '{"<b>":12345678901234567891}', "a\u202eb\x9b", "[" * 20_000 + "]" * 20_000, "x" * 500_000, None]
        api(
            self.node,
            "topics/hostile/records",
            {
                "records": [
                    *({"key": HOSTILE, "value": value, "headers": [{"key": HOSTILE, "value": HOSTILE}]} for value in values),
                    {"value": base64.b64encode(b"\xff\x00<i>").decode(), "value_encoding": "base64"},
                ]
            },
        )
        self.wait_column(3, list("6543210"))
        self.capture("tail")
        for offset, expected in enumerate(
            [HOSTILE, '{\n  "<b>": 12345678901234567891\n}', "a\\u202eb\\u009b", "[\n  [", "xxx", "null", "00000000  ff 00 3c 69 3e"]
        ):
            browser.click(f"tbody tr:nth-child({7 - offset}) td")
            browser.wait_text("dialog h2", f"Record {offset}")
            self.assertEqual(browser.texts("dialog pre")[-1][: len(expected)], expected)
            self.assertEqual(browser.texts("dialog dd").count(HOSTILE), offset < 6)
            self.assertEqual(browser.texts("main img, dialog img, body script, pre b, pre i"), [])
            if offset == 1:
                self.capture("record")
                browser.click("dialog header:last-of-type button", "Hex")
                browser.wait_text("dialog pre", "7b 22 3c 62 3e")
            browser.press("Escape")
            browser.wait("the dialog is removed", lambda: not browser.texts("dialog"))
        self.assertIsNone(browser.evaluate("window.hacked"))
        self.assertTrue(browser.evaluate("document.documentElement.scrollWidth <= innerWidth"))
        with self.assertRaisesRegex(BrowserError, "TrustedHTML"):
            browser.evaluate("document.body.innerHTML = '<b>'")
        browser.evaluate("0")
        browser.problems[:] = [text for text in browser.problems if "TrustedHTML" not in text]

    def test_groups(self):
        """a group with a hostile name shows its lag, and is reset and deleted"""
        name = "<img src=x>/a?b#c%"
        api(self.node, f"groups/{urllib.parse.quote(name, safe='')}/offsets", {"topic": "orders", "offset": 100})
        browser = self.open("groups")
        self.wait_column(5, ["40"])
        self.capture("groups")
        self.assertEqual(api(self.node, "groups?topic=other"), {"groups": [], "unchecked": 0})
        browser = self.open("topics/orders/consumers")
        self.wait_column(5, ["40"])
        self.capture("topic-consumers")
        browser.click("td a", name)
        self.wait_column(5, ["20", "20"])
        self.capture("group")
        browser.click("td a", "100")
        browser.wait_text("dialog h2", "Record 100 of orders-0")
        browser.evaluate("history.back()")
        self.wait_column(5, ["20", "20"])
        for values, lags in (
            ({"to": "start", "partition": "1"}, ["20", "120"]),
            ({"to": "shift", "partition": "1"}, ["20", "119"]),
            ({"to": "offset", "offset": "7"}, ["113", "113"]),
            ({"to": "time", "time": "2023-11-24T18:00"}, ["2", "2"]),
        ):
            browser.click("button", "Reset offsets")
            self.assertFalse(browser.evaluate("document.querySelector('dialog form').checkValidity()"), "the position has a default")
            before = api(self.node, "groups")
            self.submit(**values)
            browser.wait_text("dialog th", "Old offset")
            self.assertEqual(api(self.node, "groups"), before)
            self.capture("reset-preview")
            browser.click("dialog button", "Confirm")
            browser.wait_text("dialog pre", "pyralog group reset --to=")
            self.capture("reset-undo")
            browser.click("dialog button", "Done")
            self.wait_column(5, lags)
        browser.click("button", "Delete")
        self.submit(typed=name)
        browser.wait_text("dialog pre", f"pyralog group reset --to=0:118,1:118 '{name}' orders")
        browser.click("dialog button", "Done")
        browser.wait_text(".empty", "No consumer groups")

    def test_share_group(self):
        """a share group shows its type and start offsets, and its settings can be changed"""
        self.assertEqual(self.cluster.type("group", "reset", "--to=start", "--share", "workers", "orders").returncode, 0)
        self.addCleanup(self.cluster.type, "group", "delete", "workers")
        api(self.node, "groups/workers/offsets", {"topic": "orders", "offset": 100})
        browser = self.open("groups")
        self.wait_column(2, ["Share (queue)"])
        self.capture("share-groups")
        browser.click("td a", "workers")
        browser.wait_text("th", "Start offset")
        browser.wait_text(".empty", "All settings")
        browser.click("button", "Change a setting")
        self.submit(setting="share.delivery.count.limit", value="7")
        browser.wait_text("td", "share.delivery.count.limit")
        self.capture("share-group")
        browser.click("button", "Change a setting")
        self.submit(setting="share.delivery.count.limit")
        browser.wait_text(".empty", "All settings")
        self.open("groups")  # The group's page would poll the deleted group.

    def test_schemas(self):
        """a subject shows what a version changed and its topic, and records are encoded and decoded"""
        api(self.node, "topics", {"topic": "payments", "partition_count": 1})
        self.addCleanup(self.cluster.type, "topic", "delete", "payments")
        fields = [{"name": "id", "type": "long"}, {"name": "note", "type": "string", "default": "<img src=x>"}]
        for count in 1, 2:
            schema = json.dumps({"type": "record", "name": "Payment", "fields": fields[:count]})
            self.assertEqual(self.cluster.type("schema", "register", "--type=avro", "payments-value", "-", lines=schema).returncode, 0)
        browser = self.open("schemas")
        self.wait_column(5, ["payments"])
        self.capture("schemas")
        browser.click("td a", "payments-value")
        browser.wait_text(".diff ins:nth-of-type(4)", '"default": "<img src=x>"')
        self.capture("schema")
        browser.click("dd a", "payments")
        browser = self.open("topics/payments/records")
        browser.click("button", "Produce record")
        self.submit(value='{"id": 9007199254740993}', encoding="schema")
        self.wait_column(5, ['{"id":9007199254740993,"note":"<img src=x>"}'])
        browser.click("tbody tr", "9007199254740993")
        browser.wait_text("dialog h2 small", "decoded with schema 2")

    def test_search_and_clear(self):
        """a key is found as it is shown, a search also filters the live tail, and a topic is cleared"""

        def produce(number, source):
            api(
                self.node,
                "topics/visits/records",
                {
                    "partition": number % 2,
                    "key_schema": "latest",
                    "records": [
                        {
                            "key": json.dumps({"id": number, "site": "a b"}),
                            "value": f"visit {number}",
                            "headers": [{"key": "source", "value": source}],
                        }
                    ],
                },
            )

        def search(numbers, **values):
            browser.fill("main form", **values)
            browser.click("button", "Search")
            self.wait_column(5, [f"visit {number}" for number in numbers])

        api(self.node, "topics", {"topic": "visits", "partition_count": 2})
        self.addCleanup(self.cluster.type, "topic", "delete", "visits")
        schema = json.dumps(
            {"type": "record", "name": "Visit", "fields": [{"name": "id", "type": "long"}, {"name": "site", "type": "string"}]}
        )
        self.cluster.type("schema", "register", "--type=avro", "visits-key", "-", lines=schema).check_returncode()
        produce(0, "web")
        produce(1, "app=2")
        api(self.node, "topics/visits/records", {"records": [{"key": "/wE=", "key_encoding": "base64", "value": "visit 2"}]})
        browser = self.open("topics/visits")
        self.wait_column(4, ["binaryff 01", '{"id":1,"site":"a b"}', '{"id":0,"site":"a b"}'])
        search([1], mode="key", key=self.column(4)[1])
        search([0], key='{ "id": 0, "site": "a b" }')
        search([], key='{"id":0,"site":"ab"}')
        browser.wait_text(".empty", "order of the fields")
        search([2], key="ff 01")
        search([0, 1], mode="header", header="source")
        search([1], header="source=app=2")
        browser.click("button", "Live tail")
        browser.wait_text(".badge", "matches only")
        produce(3, "web")
        produce(5, "app=2")
        self.wait_column(5, ["visit 5"])
        self.capture("tail-filtered")
        search([0, 3], header="source=web")
        browser.click("button", "Clear")
        self.capture("topic-clear")
        self.submit(typed="visits")
        browser.wait_text(".empty", "No records")
        self.assertEqual(api(self.node, "topics/visits")["records"], 0)
        self.open("topics")

    def test_tail_follows_changes(self):
        """the live tail follows a search as it is typed and drops cleared records, and a compacted topic has no Clear"""

        def produce(source):
            api(self.node, "topics/clicks/records", {"records": [{"value": source, "headers": [{"key": "src", "value": source}]}]})

        for name, words in (
            ("clicks", ["topic", "create"]),
            ("latest", ["topic", "create", "--config=cleanup.policy=compact"]),
            ("stock", ["kv", "create"]),
        ):
            self.cluster.type(*words, name).check_returncode()
            self.addCleanup(self.cluster.type, "topic", "delete", name)
        browser = self.open("topics/clicks")
        browser.click("button", "Live tail")
        browser.fill("main form", mode="header")
        browser.click("input[name=header]")
        browser.press(*"src=zzz")
        # The browser records requests only while it is asked something.
        browser.wait(
            "a tail with the typed header",
            lambda: browser.texts(".badge") and any(url.endswith("tail?header=src%3Dzzz") for url in browser.requests),
        )
        browser.wait_text(".badge", "matches only")
        produce("web")
        produce("zzz")
        self.wait_column(5, ["zzz"])
        browser.click("button", "Clear")
        self.submit(typed="clicks")
        self.wait_column(5, [])
        produce("zzz")
        self.wait_column(3, ["2"])
        for name in "latest", "stock":
            self.open(f"topics/{name}").wait_text(".stat", "Partitions")
            self.assertNotIn("Clear", browser.texts("main header button:not([hidden])"))
        self.open("topics")

    def test_send_dead_letters_back(self):
        """a share group with a dead-letter topic sends its failed records back"""
        for topic in "jobs", "jobs-failed":
            api(self.node, "topics", {"topic": topic, "partition_count": 1})
            self.addCleanup(self.cluster.type, "topic", "delete", topic)
        for words in "reset --to=start --share senders jobs", "config --set=errors.deadletterqueue.topic.name=jobs-failed senders":
            self.cluster.type("group", *words.split()).check_returncode()
        for group in "senders", "senders.redrive.jobs":
            self.addCleanup(self.cluster.type, "group", "delete", group)
        source = {"group": "senders", "topic": "jobs", "topic.id": api(self.node, "topics/jobs")["id"], "partition": "0", "offset": "0"}
        api(self.node, "topics/jobs/records", {"value": "job"})
        api(
            self.node,
            "topics/jobs-failed/records",
            {"headers": [{"key": f"__dlq.errors.{name}", "value": value} for name, value in source.items()]},
        )
        browser = self.open("groups/senders")
        browser.wait_text("td", "jobs-failed")
        browser.click("button", "Send dead letters back")
        self.capture("redrive")
        self.submit()
        browser.wait_text(".toast", "Sent 1 record back to jobs.")
        self.open("topics/jobs")
        self.wait_column(5, ["job", "job"])
        self.open("groups")

    def test_phone(self):
        """at a phone's width the menu is one line until it is opened, and no page scrolls sideways"""

        def menu_height():
            return self.browser.evaluate("document.querySelector('aside').offsetHeight")

        self.browser.resize(375, 667)
        self.addCleanup(self.browser.resize, 1440, 900)
        for page, selector in ("overview", ".legend b"), ("nodes/1", ".legend b"), ("sql", ".catalog summary"), ("topics/orders", "td"):
            browser = self.open(page)
            browser.wait_text(selector)
            self.capture(f"phone-{page.split('/')[0]}")
            self.assertLess(menu_height(), 60)
            self.assertTrue(browser.evaluate("document.documentElement.scrollWidth <= innerWidth"), page)
        browser.click("button", "Menu")
        self.capture("phone-menu")
        browser.click("aside a", "Nodes")
        browser.wait_text("td", "Node 3")
        self.assertLess(menu_height(), 60)

    def test_transactions(self):
        """a transaction with a hostile id shows its partitions, and is aborted"""
        name = "<img src=x>/a?b#c%"
        api(self.node, "topics", {"topic": "ledger"})
        self.addCleanup(self.cluster.type, "topic", "delete", "ledger")
        producer = self.enterContext(rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, name, {"transaction.timeout.ms": 600_000}))
        producer.begin()
        producer.produce("ledger", b"entry")
        producer.flush()
        browser = self.open("topics/ledger/records")
        browser.wait_text("[role=status]", "an open transaction holds back")
        browser.click("button", "Live tail")
        browser.wait_text("[role=status] .badge + span", "an open transaction holds back")
        browser = self.open("transactions")
        self.wait_column(2, ["Ongoing"])
        self.capture("transactions")
        browser.click("td a", name)
        self.wait_column(1, ["ledger"])
        self.capture("transaction")
        browser.click("button", "Abort")
        self.submit()
        browser.wait_text(".empty", "No transaction is open")
        self.open("transactions").click("button", "Show idle ids")
        self.wait_column(2, ["CompleteAbort"])

    def test_keyboard(self):
        """pages, rows, dialogs and the theme are reachable without a mouse"""
        browser = self.open("nodes")
        browser.press("g", "t")
        browser.wait_text("td", "orders")
        browser.press("/", *"orde")
        self.wait_column(1, ["orders"])
        browser.press("Escape", "j", "Enter")
        browser.wait_text("td", "order-239")
        browser.press("j", "ArrowDown", "ArrowDown", "ArrowUp", "Enter")
        browser.wait_text("dialog pre", '"order": 238')
        browser.press("Escape")
        browser.wait_text("tr:focus", "order-238")
        browser.press("?")
        browser.wait_text("dialog", "Filter the table")
        self.capture("shortcuts")
        browser.press("Escape", "g", "s")
        browser.wait_text("h1", "Slow log")
        browser.press("k", modifiers=CONTROL)
        browser.press(*"orde")
        browser.wait_text("dialog a", "orders")
        self.capture("search")
        browser.press("Enter")
        browser.wait_text("h1", "orders")

        background = "getComputedStyle(document.body).backgroundColor"
        light = browser.evaluate(background)
        browser.wait("the focus on the theme button", lambda: browser.press("Tab") or browser.texts("#theme:focus"))
        browser.press("Enter")
        self.addCleanup(browser.evaluate, "localStorage.clear()")
        self.assertNotEqual(self.open("").evaluate(background), light)

    def test_profiler(self):
        """a CPU profile becomes a flame graph that zooms and highlights"""

        def take_profile():
            browser.click("button", "Take profile")
            browser.wait_text("button.primary:enabled")
            return browser.texts(".flame button")

        browser = self.open("profiler?node=2")
        with self.load():
            browser.fill("main form", seconds="1", hz="249")
            browser.wait("a profile with samples", take_profile)
        self.capture("profiler")
        browser.press("ArrowDown", "ArrowDown", "Enter")
        self.assertEqual(browser.evaluate("[document.activeElement.style.top, document.activeElement.style.width]"), ["44px", "100%"])
        browser.press("/", *"no such function")
        browser.wait_text("header", "0% match")
        browser.fill("main form", kind="heap")
        browser.click("button", "Take profile")
        browser.wait_text("td", "iB")

    def test_slow_log(self):
        """the slow log breaks a slow produce down into its stages"""
        api(self.node, "topics", {"topic": "large", "partition_count": 1, "replication_factor": 3})

        def produce_slowly():
            api(self.node, "topics/large/records", {"value": "x" * 2_000_000})
            return any(
                (entry["operation"], entry["partition"]) == ("produce", "large-0")
                for id in self.cluster.nodes
                for entry in api(self.node, f"nodes/{id}/debug/slow")["latest"]
            )

        harness.wait_for("a slow produce", produce_slowly)
        browser = self.open("slow")
        browser.wait_text("td", "large-0")
        self.capture("slow")
        browser.click("tr", "producelarge-0")
        browser.wait_text("dialog td", "Checksum")
        browser.wait_text("dialog td", "Node ")
        self.capture("slow-entry")
        self.open("slow/top").wait_text("th", "Total time")
        browser.wait_text("td", "produce")

    def test_node_failure(self):
        """a dead node shows in the quorums, the overview and the findings; a dead server shows an error"""
        browser = self.open("topics/orders/partitions", self.cluster.nodes[3])
        self.wait_column(2, ["Healthy: 3 of 3 up"] * 2)
        self.cluster.kill(3)
        self.addCleanup(lambda: (self.cluster.launch(3), self.cluster.wait_ready()))
        browser.wait_text(".problem", "Cannot reach")
        self.open("topics/orders/partitions")
        self.wait_column(2, ["At minimum: 2 of 3 up"] * 2)
        self.capture("partitions")
        self.open("").wait_text("header .badge", "Unhealthy: ")
        browser.click("header .badge")
        browser.wait_text(".finding", "What to do")
        browser.wait_text(".finding", "Recommended change")
        self.capture("health")

    def test_ten_thousand_partitions(self):
        """10,000 partitions are listed, sorted and filtered with one page of rows in the document"""
        with harness.Cluster(1) as cluster:
            cluster.start()
            try:
                api(cluster.nodes[1], "topics", {"topic": "wide", "partition_count": 10_000, "replication_factor": 1})
            except urllib.error.HTTPError as error:
                self.assertEqual(error.code, 504)  # On a busy machine, the creation outlasts the request.
            browser = self.open("topics/wide/partitions", cluster.nodes[1])
            browser.wait_text("footer", "1–50 of 10,000")
            self.assertLess(browser.evaluate("document.querySelectorAll('*').length"), 1500)
            self.capture("wide")
            browser.press("j", "ArrowRight")
            self.assertEqual(self.column(1)[0], "50")
            for _ in range(2):
                browser.click("th button", "Partition")
            self.assertEqual(self.column(1)[0], "9999")
            browser.press("/", *"7654")
            self.assertEqual(self.column(1), ["7654"])


class Login(test_http_auth.Secured):
    NODES = 1
    column, wait_column, submit, capture = Console.column, Console.wait_column, Console.submit, Console.capture

    def wait_reloaded(self, selector):
        def is_shown():
            with contextlib.suppress(BrowserError):  # The reload may interrupt the evaluation.
                return any(self.browser.texts(selector))
            return False

        self.browser.wait(selector, is_shown)

    def log_in(self, user, secret):
        self.wait_reloaded(".login")
        self.browser.fill(".login", user=user, secret=secret)
        self.browser.click(".login button")

    def test_login(self):
        """an admin logs in and manages a user, whose token then sees little, until it is deleted"""
        browser = self.browser = self.enterContext(contextlib.closing(Browser()))
        browser.call("Security.setIgnoreCertificateErrors", ignore=True)
        self.admin("POST", "/topics", {"topic": "orders"})
        self.admin("POST", "/topics", {"topic": "payroll"})
        browser.open(f"https://{self.node.http}/#/users")
        self.log_in("admin", "wrong")
        browser.wait_text(".problem", "Wrong user name")
        self.capture("login")
        self.log_in("admin", test_http_auth.PASSWORD)
        self.wait_reloaded("#user")
        browser.wait_text("#user", "admin")
        self.assertEqual(browser.evaluate("document.cookie"), "")

        browser.click("button", "Create user")
        self.submit(user="alice", password="alice-password")
        browser.click("td button", "Quotas")
        self.submit(produce_bytes="1048576")
        browser.wait_text("td", "MiB/s")
        self.capture("users")
        browser.click(".tabs a", "ACLs")
        browser.click("button", "Create ACL")
        self.capture("acl-create")
        self.submit(user="alice", name="ord", pattern="prefix")
        browser.wait_text("td", "Prefix")
        browser.click("button", "Create ACL")
        self.submit(user="alice", operation="describe", resource="cluster")
        self.wait_column(4, ["topic", "cluster"])
        self.capture("acls")
        browser.click("tr:nth-child(2) td button", "Delete")
        self.submit()
        self.wait_column(4, ["topic"])
        browser.click(".tabs a", "Tokens")
        browser.click("button", "Create token")
        self.submit(user="alice", name="laptop")
        (token,) = browser.wait("the token", lambda: browser.texts("dialog pre"))
        browser.press("Escape")

        browser.click("#user")
        self.log_in("", token)
        self.wait_reloaded("#user")
        browser.wait_text(".empty", "Permission needed")
        self.assertEqual(
            browser.texts("aside nav a"), ["Overview", "Nodes", "Topics", "Tables", "Schemas", "SQL", "Consumer groups", "Transactions"]
        )
        browser.click("aside a", "Overview")
        browser.wait_text(".stat", "1 of 1")
        self.capture("overview-limited")
        browser.click("aside a", "Topics")
        self.wait_column(1, ["orders"])
        self.admin("DELETE", "/users/alice")
        browser.wait_text(".login h1", "Log in")
        self.assertEqual(browser.problems, [])
