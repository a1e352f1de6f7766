# SPDX-License-Identifier: Apache-2.0
"""Tests the HTTP API of a real cluster, with curl and with hostile requests.

Every JSON response is checked against openapi.json. Covers protocol/http/api.c, protocol/http/records.c,
protocol/http/tables.c, protocol/http/body.c, protocol/http/route.c, client/admin/call.c, cli/cluster/admin.c and server/http/http.c.
"""

import base64
import concurrent.futures
import contextlib
import gzip
import json
import random
import re
import socket
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
import wire

SOURCE = Path(__file__).resolve().parents[2] / "src" / "protocol" / "http"
SPEC = json.loads((SOURCE / "openapi.json").read_text())
SECONDS_MAX = 60
JSON = "Content-Type: application/json"
TYPES = {"object": dict, "array": list, "string": str, "integer": int, "number": (int, float), "boolean": bool, "null": type(None)}
LONG_REQUESTS_MAX = 16


def resolve(schema):
    """Return @schema with its reference followed and its allOf merged."""
    if "$ref" in schema:
        _, _, section, name = schema["$ref"].split("/")
        return resolve(SPEC["components"][section][name])
    if "allOf" in schema:
        return {
            "type": "object",
            "properties": {name: field for part in schema["allOf"] for name, field in resolve(part)["properties"].items()},
        }
    return schema


def check_schema(value, schema, where):
    """Fail if @value has a field, type or choice that @schema does not describe."""
    schema = resolve(schema)
    types = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    assert isinstance(value, tuple(TYPES[name] for name in types)) and value in schema.get("enum", [value]), f"{where}: {value!r}"
    for item in value if isinstance(value, list) else ():
        check_schema(item, schema["items"], where)
    for name in value if "properties" in schema else ():
        assert name in schema["properties"], f"{where}.{name} is not in openapi.json"
        check_schema(value[name], schema["properties"][name], f"{where}.{name}")


def check_response(method, path, status, value):
    for pattern, operations in SPEC["paths"].items():
        if re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", pattern), path.partition("?")[0]) and method.lower() in operations:
            responses = operations[method.lower()]["responses"]
            content = resolve(responses[str(status) if status < 400 else "default"])["content"]
            if "application/json" in content:
                check_schema(value, content["application/json"]["schema"], pattern)


def encoded(data):
    return base64.b64encode(data).decode()


class HttpApi(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.Cluster(3, with_proxy=False)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()

    def curl(self, path, *words, body=None, node=1):
        """Return the status and the body."""
        words = [
            "curl",
            "-sS",
            "--noproxy",
            "*",
            "--path-as-is",
            "-m",
            str(SECONDS_MAX),
            "-w",
            "%{http_code}",
            *words,
            *(["--data-binary", "@-"] if body is not None else []),
            f"http://{self.cluster.nodes[node].http}{path}",
        ]
        output = subprocess.run(words, input=body or b"", capture_output=True, check=True).stdout
        return int(output[-3:]), output[:-3]

    def api(self, method, path, body=None, status=200, node=1):
        """Call the API, check the status and the shape of the response, and return it."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        found, text = self.curl("/api/v1" + path, "-X", method, "-H", JSON, body=data, node=node)
        self.assertEqual(found, status, f"{method} {path}: {text[:300]}")
        value = json.loads(text)
        check_response(method, path, status, value)
        return value

    def create(self, topic, **settings):
        return self.api("POST", "/topics", {"topic": topic, **settings}, 201)

    def send(self, data, node=1):
        """Connect, send @data, and return the socket."""
        connection = socket.create_connection((harness.HOST, self.cluster.nodes[node].http.number), SECONDS_MAX)
        self.addCleanup(connection.close)
        with contextlib.suppress(ConnectionError):
            connection.sendall(data)
        return connection

    def tail(self, path, node=1, header=""):
        """Start a tail, and return its status and its socket."""
        connection = self.send(f"GET /api/v1{path} HTTP/1.0\r\n{header}\r\n".encode(), node)
        return int(connection.recv(12, socket.MSG_WAITALL)[9:]), connection

    def test_openapi(self):
        """http: openapi.json describes exactly the routes"""
        routes = re.findall(r'\{"([A-Z]+)",\s+"/api/v1([^"]+)"', "".join(file.read_text() for file in SOURCE.glob("*.c")))
        self.assertEqual(
            {(method.lower(), path.replace("...", "")) for method, path in routes},
            {(method, path) for path, operations in SPEC["paths"].items() for method in operations},
        )
        served = self.api("GET", "/openapi.json")
        del served["components"]["schemas"]["TopicConfigs"]["properties"]  # test_topic_settings.py checks these.
        self.assertEqual(served, SPEC)
        for path, operations in SPEC["paths"].items():
            for operation in operations.values():
                names = [one["name"] for one in map(resolve, operation.get("parameters", [])) if one["in"] == "path"]
                self.assertEqual(names, re.findall(r"\{(\w+)\}", path))

    def test_cluster(self):
        """http: any node describes the cluster and forwards the pages of the others"""
        cluster = self.api("GET", "/cluster", node=2)
        self.assertEqual(cluster["served_by"], 2)
        self.assertEqual([node["http_address"] for node in cluster["nodes"]], [str(node.http) for node in self.cluster.nodes.values()])
        self.assertEqual([self.api("GET", f"/nodes/{number}/status")["node"] for number in (1, 2, 3)], [1, 2, 3])
        self.assertEqual(self.curl("/api/v1/nodes/3/health", "-w", "%{content_type}%{http_code}"), (200, b"ok\ntext/plain; charset=utf-8"))
        for path in ("9/status", "2/nothing", "2/debug/nothing", "2/debug/../api/v1/cluster", "2/debug/%2e%2e/status", "2/api/v1/cluster"):
            self.api("GET", "/nodes/" + path, status=404)

    def test_operations_by_name(self):
        """http: an operation runs on its target by name, and `pyralog admin` gives the same result"""
        self.create("by-name", partition_count=2)
        self.api("POST", "/topics/by-name/records", {"value": "v", "partition": 1})
        self.assertEqual(self.api("POST", "/admin/delete_records", {"log": "by-name-1", "offset": 1}), {})
        self.assertIn("offset", json.loads(self.cluster.type("admin", "list_offsets", "log=by-name-1", "at=1").stdout))
        self.api("POST", "/groups/named/offsets", {"topic": "by-name", "to": "end"})
        found = self.api("POST", "/admin/offsets_fetch", {"group": "named"})
        self.assertEqual([(row["partition"], row["offset"]) for row in found["offsets"]], [(0, 0), (1, 1)])
        self.assertEqual(json.loads(self.cluster.type("admin", "offsets_fetch", "group=named").stdout), found)
        for status in 200, 404:
            self.api("POST", "/admin/group_delete", {"group": "named"}, status)
        topics = self.api("POST", "/admin/metadata", {"topics[0].name": "by-name", "topics[1].name": "none"})["topics"]
        self.assertEqual([[len(row["replicas"]) for row in topic["partitions"]] for topic in topics], [[3, 3], []])
        for body in ({}, {"log": "by-name-2"}, {"log": "by-name-0", "at": 256}, {"log": "by-name-0", "ta": 1}, {"log": []}):
            self.api("POST", "/admin/list_offsets", body, 400)
        self.api("POST", "/admin/list_offsets", {"log": "x" * 5000}, 413)
        self.api("POST", "/admin/access_list", {}, 404)
        self.api("POST", "/admin/topic_delete", {"topic": topics[0]["topic"]})
        self.api("POST", "/admin/topic_delete", {"name": "by-name"}, 404)
        self.assertIn("  nodes[N].node: ", self.cluster.type("admin").stdout)

    def test_topics(self):
        """http: topics are created, altered, listed and deleted, and look as in the CLI"""
        settings = {
            "partition_count": 2,
            "replication_factor": 2,
            "write_quorum": 2,
            "read_quorum": 1,
            "sync": "batch",
            "sync_interval_ms": 70,
            "compression_type": "lz4",
            "segment_bytes": 1 << 21,
            "retention_ms": 1 << 40,
            "retention_bytes": 1 << 33,
            "cleanup_policy": "compact,delete",
            "min_compaction_lag_ms": 5,
            "max_compaction_lag_ms": 600000,
            "delete_retention_ms": 9000,
            "min_cleanable_dirty_ratio": 0.3,
        }
        self.assertEqual(settings.keys() | {"table", "configs"}, SPEC["components"]["schemas"]["TopicSettings"]["properties"].keys())
        self.assertLessEqual(settings.items(), self.create("admin", **settings).items())
        self.assertEqual(self.api("POST", "/topics", {"topic": "admin"}, 409)["error"]["code"], "exists")
        change = {"partition_count": 3, "retention_ms": 0, "sync": "always"}
        self.assertLessEqual({**settings, **change}.items(), self.api("PATCH", "/topics/admin", change, node=3).items())
        change = {"compression_type": "zstd", "delete_retention_ms": 8, "min_cleanable_dirty_ratio": 0.07, "retention_bytes": -1}
        self.assertLessEqual({**change, "retention_bytes": 0}.items(), self.api("PATCH", "/topics/admin", change).items())
        topic = self.api("GET", "/topics/admin")
        self.assertEqual((topic["online"], len(topic["partitions"])), (3, 3))
        self.assertEqual(topic.keys(), json.loads(self.cluster.type("topic", "describe", "--json", "admin").stdout).keys())
        self.assertIn("admin", [one["topic"] for one in self.api("GET", "/topics")["topics"]])
        self.api("DELETE", "/topics/admin")
        for method in ("GET", "DELETE"):
            self.api(method, "/topics/admin", status=404)

    def test_records(self):
        """http: records keep every byte, and are found by offset, time and key"""
        self.create("records", partition_count=3)
        binary = bytes(range(256))
        records = [
            {"key": "a b/&", "value": '<script>"\\u0000\n\u00e9\U0001f600', "headers": [{"key": "h", "value": None}]},
            {"key": None, "value": ""},
            *({"key": "k", "value": encoded(binary[-count:]), "value_encoding": "base64"} for count in (1, 2, 3, 256)),
        ]
        start_ms = int(time.time() * 1000)
        records = [{**record, "timestamp_ms": start_ms + index} for index, record in enumerate(records)]
        for partition in range(3):  # The leaders are on different nodes.
            receipt = self.api("POST", "/topics/records/records", {"partition": partition, "records": records})
            self.assertEqual((receipt["partition"], receipt["offset"], receipt["offset_end"]), (partition, 0, 6))
            self.assertGreaterEqual(receipt["replicas_durable"], 2)
        path = "/topics/records/partitions/1/records"
        page = self.api("GET", path + "?raw=true", node=2)
        self.assertEqual(
            page,
            {
                "gaps": [],
                "offset_next": 6,
                "committed": 6,
                "is_end": True,
                "records": [{"topic": "records", "partition": 1, "offset": index, **record} for index, record in enumerate(records)],
            },
        )
        printed = self.cluster.type("consume", "--json", "--raw", "--from=start", "--partition=1", "--count=6", "records").stdout
        self.assertEqual([json.loads(line) for line in printed.split("\n")[:-1]], page["records"])
        for query, offsets, offset_next in (
            ("offset=1&limit=2", [1, 2], 3),
            ("offset=-2", [4, 5], 6),
            ("offset=-99&limit=1", [0], 1),
            (f"time={start_ms + 4}", [4, 5], 6),
            ("key=a+b%2F%26", [0], 6),
            ("key=", [], 6),
            ("offset=6", [], 6),
            ("offset=99", [], 6),
        ):
            page = self.api("GET", f"{path}?{query}")
            self.assertEqual(
                ([one["offset"] for one in page["records"]], page["offset_next"], page["is_end"]),
                (offsets, offset_next, offset_next == 6),
                query,
            )
        self.api("POST", "/topics/records/records", {"partition": 1, "expected_end": 5, "value": "late"}, 409)
        for _ in range(3):
            self.api("POST", "/topics/records/records", {"partition": 1, "value": "x" * 600000})
        self.assertEqual(self.api("GET", path + "?offset=6")["offset_next"], 8)  # A page is limited in size.
        self.api("GET", "/topics/records/partitions/3/records", status=404)

    def test_tail(self):
        """http: curl follows all partitions of a topic"""
        self.create("tail", partition_count=2)
        self.api("POST", "/topics/tail/records", {"partition": 0, "value": "old"})
        with subprocess.Popen(
            ["curl", "-sN", "--noproxy", "*", "-m", str(SECONDS_MAX), f"http://{self.cluster.nodes[2].http}/api/v1/topics/tail/tail"],
            stdout=subprocess.PIPE,
        ) as curl:
            self.addCleanup(curl.kill)
            self.assertEqual(curl.stdout.readline(), b":\n")
            events = (json.loads(line[6:]) for line in curl.stdout if line.startswith(b"data: "))
            for partition in (0, 1):
                self.api("POST", "/topics/tail/records", {"partition": partition, "value": "x\n\ndata: {}"})
                event = next(events)
                self.assertEqual((event["partition"], event["value"]), (partition, "x\n\ndata: {}"))
            self.api("DELETE", "/topics/tail")
            self.assertEqual([event["error"]["code"] for event in events], ["not_found"])
        self.assertEqual(curl.returncode, 0)

    def test_recreated_topic(self):
        """http: a topic that was deleted and created again is served at once, also by a node that still uses the old one"""
        self.create("again", partition_count=1, replication_factor=1)
        for _ in range(12):
            self.api("POST", "/topics/again/records", {"value": "\1" * 150000})
        for node in 2, 3:  # Nobody reads these tails, so they stall and keep the old topic open.
            self.assertEqual(self.tail("/topics/again/tail?offset=0", node=node)[0], 200)
        time.sleep(0.5)
        self.api("DELETE", "/topics/again")
        self.create("again", partition_count=2)
        self.assertEqual(self.api("POST", "/topics/again/records", {"value": "new", "partition": 0}, node=2)["offset"], 0)
        self.assertEqual(self.api("GET", "/topics/again/partitions/1/records", node=3)["records"], [])

    def test_table_keys(self):
        """http: keys are written on conditions, read at every level, counted and deleted"""
        self.assertEqual(
            self.create("users", partition_count=3, table={"memory_bytes": 1 << 26})["table"],
            {"partitioner": "tagged", "memory_bytes": 1 << 26, "indexes": ""},
        )
        path = "/tables/users/keys/a/b%20c"
        self.api("GET", path, status=404)
        self.api("PUT", path, {"value": "0", "if": "present"}, 409)
        first = self.api("PUT", path, {"value": "1", "if": "absent"})
        self.assertGreaterEqual(first["replicas_durable"], 2)
        self.api("PUT", path, {"value": "0", "if": "absent"}, 409)
        second = self.api("PUT", path, {"value": "2", "if_version": first["offset"]}, node=2)
        self.api("PUT", path, {"value": "0", "if_version": first["offset"]}, 409)
        self.api("DELETE", f"{path}?if_version={first['offset']}", status=409)
        for node, query in enumerate(("", "level=quorum", f"level=local&offset_end={second['offset_end']}"), 1):
            self.assertEqual(
                self.api("GET", f"{path}?{query}", node=node),
                {"key": "a/b c", "value": "2", "partition": second["partition"], "version": second["offset"]},
            )
        self.assertEqual([self.api("DELETE", path)["records"] for _ in range(2)], [1, 0])
        binary = {"value": encoded(b"\xff\0"), "value_encoding": "base64"}
        self.api("PUT", "/tables/users/keys/00Ff?encoding=hex", binary)
        self.assertLessEqual({"key": encoded(b"\0\xff"), **binary}.items(), self.api("GET", "/tables/users/keys")["entries"][0].items())
        self.assertEqual(
            [self.api("POST", "/tables/users/increment", {"key": "n", **more})["sum"] for more in ({}, {"amount": 10}, {"amount": -1})],
            [1, 11, 10],
        )
        self.assertEqual(
            self.api("POST", "/tables/users/increment", {"key": "n", "amount": 0})["receipt"]["offset"],
            self.api("GET", "/tables/users/keys/n")["version"],
        )
        self.api("PUT", path, {"value": "short-lived", "ttl_ms": 50})
        harness.wait_for("the key expires", lambda: self.curl("/api/v1" + path)[0] == 404)
        self.assertEqual(self.api("PATCH", "/topics/users", {"table": {"indexes": "age:number"}})["table"]["memory_bytes"], 1 << 26)
        self.assertNotIn("table", self.api("PATCH", "/topics/users", {"table": False}))

    def test_table_scans(self):
        """http: batches are atomic, and scans merge partitions, use indexes and continue page by page"""

        def keys(query):
            found, after = [], ""
            while after is not None:
                page = self.api("GET", f"/tables/people/keys?{query}{after}")
                found.append("".join(entry["key"] for entry in page["entries"]))
                after = f"&after={page['next']}" if "next" in page else None
            return found

        def batch(changes, status=200):
            return self.api("POST", "/tables/people/batch", {"changes": changes}, status)

        self.create("people", partition_count=3, table={"indexes": "age:number"})
        receipts = [batch([{"key": key, "value": json.dumps({"age": 12 - index})}]) for index, key in enumerate("abcdefg")]
        self.assertGreater(len({receipt["partition"] for receipt in receipts}), 1)
        self.assertEqual(self.api("GET", "/tables/people")["keys"], 7)
        for query, pages in (
            ("limit=3", ["abc", "def", "g"]),
            ("backward=1&limit=4", ["gfed", "cba"]),
            ("first=b&end=e", ["bcd"]),
            ("prefix=63&encoding=hex", ["c"]),
            ("index=age&first=8&limit=3", ["edc", "ba"]),
        ):
            self.assertEqual(keys(query), pages, query)
        self.assertNotIn("value", self.api("GET", "/tables/people/keys?keys_only=1")["entries"][0])
        for query, wanted in (("", ["g", "missing", "a"]), ("?encoding=hex&level=quorum", ["67", "00", "61"])):
            self.assertEqual(
                self.api("POST", "/tables/people/multi-get" + query, {"keys": wanted})["entries"],
                [self.api("GET", f"/tables/people/keys/{key}") for key in "ga"],
            )
        self.assertIn("partition", batch([{"key": key, "delete": True} for key in "abcdefg"], 400)["error"]["message"])
        batch([{"key": "{a}1", "value": "x"}, {"key": "a", "delete": True, "if_version": 99}], 409)
        self.assertEqual(keys(""), ["abcdefg"])
        self.assertEqual(batch([{"key": "{a}1", "value": "x" * 600000}, {"key": "a", "delete": True}])["records"], 2)
        for key in ("{b}2", "{c}3"):
            batch([{"key": key, "value": "x" * 600000}])
        self.assertEqual(keys(""), ["bcdefg{a}1{b}2", "{c}3"])  # A page is limited in size.

    def test_table_watch(self):
        """http: a watch streams the changes of a range, and resumes from the ID of an event"""

        def watch(query="", header=""):
            status, connection = self.tail(f"/tables/flags/watch?prefix=f{query}", 2, header)
            self.assertEqual(status, 200)
            lines = self.enterContext(connection.makefile("rb"))
            return ((json.loads(line[6:]), next(lines)[4:].decode().strip()) for line in lines if line.startswith(b"data: "))

        def take(events, count):
            return sorted(next(events)[0]["key"] for _ in range(count))

        self.create("flags", partition_count=2, table={})
        self.api("PUT", "/tables/flags/keys/f0", {"value": "old"})
        before = self.api("GET", "/tables/flags")["position"]
        events = watch()
        self.api("PUT", "/tables/flags/keys/other", {"value": "x"})
        receipt = self.api("PUT", "/tables/flags/keys/f1", {"value": "x\n\ndata: {}"})
        change, position = next(events)
        self.assertEqual(change, {"key": "f1", "value": "x\n\ndata: {}", "partition": receipt["partition"], "version": receipt["offset"]})
        self.api("PUT", "/tables/flags/keys/f2", {"value": "x"})
        self.assertEqual(take(watch("&from=start"), 3), ["f0", "f1", "f2"])
        self.assertEqual(take(watch(f"&from={before}"), 2), ["f1", "f2"])
        self.assertEqual(take(watch("&from=start", f"Last-Event-ID: {position}\r\n"), 1), ["f2"])
        self.assertEqual(take(events, 1), ["f2"])
        self.api("DELETE", "/tables/flags/keys/f0")
        self.assertIsNone(next(events)[0]["value"])
        self.api("DELETE", "/topics/flags")
        self.assertEqual([event["error"]["code"] for event, _ in events], ["not_found"])
        self.create("flags", table={})  # The node must not use its metadata of the deleted table.
        self.assertEqual(self.api("GET", "/tables/flags/keys", node=2), {"entries": []})

    def test_table_hostile_requests(self):
        """http: malformed and oversized table requests get an error and change nothing"""
        self.create("strict", partition_count=2, table={})
        self.create("plain")
        for body in (
            b"",
            b"{",
            {},
            {"value": None},
            {"value": "x", "delete": True},
            {"value": "x", "if": "absent", "if_version": 0},
            {"value": "x", "if_verison": 1},
            {"value": "x", "ttl_ms": -1},
            {"value": "x", "if": "never"},
        ):
            self.api("PUT", "/tables/strict/keys/k", body, 400)
        for query in "if_version=1", "if=present":
            self.api("PUT", f"/tables/strict/keys/k?{query}", {"value": "x"}, 400)
        self.api("DELETE", "/tables/strict/keys/k?if_verison=1", status=400)
        for keys, status in (None, 400), ([], 400), (["k", 1], 400), (["k"] * 1001, 413), (["k" * 70000], 413):
            self.api("POST", "/tables/strict/multi-get", {"keys": keys}, status)
        self.api("DELETE", "/tables/strict/keys/k", {"if_version": 1}, 400)
        for changes in (None, [], 1, [1], [[1]], [{"value": "x"}], [{"key": "k", "value": "x"}, {"key": "k"}]):
            self.api("POST", "/tables/strict/batch", {"changes": changes}, 400)
        for changes in ([{"key": "k", "value": ""}] * 1001, [{"key": "k" * 70000, "value": ""}]):
            self.api("POST", "/tables/strict/batch", {"changes": changes}, 413)
        for body in ({}, {"key": "k", "amount": 0.5}, {"key": "k", "amount": "1"}, {"key": "k", "amount": 2**53 + 1}):
            self.api("POST", "/tables/strict/increment", body, 400)
        for path in (
            "plain/keys",
            "strict/keys/k?level=best",
            "strict/keys/abc?encoding=hex",
            "strict/keys?after=zz",
            "strict/keys?limit=0",
            "strict/watch?from=1",
            "strict/watch?from=1,2,3",
            "strict/watch?from=0,-9",
            "strict/watch?from=",
            "strict/watch?index=i",
        ):
            self.api("GET", "/tables/" + path, status=400)
        for path in ("missing", "strict/keys?index=missing"):
            self.api("GET", "/tables/" + path, status=404)
        for table in (True, {"indexes": "a:b"}, {"partitioner": "x"}, {"size": 1}):
            self.api("POST", "/topics", {"topic": "t", "table": table}, 400)
        self.assertEqual(self.api("GET", "/tables/strict/keys"), {"entries": []})

    def test_groups_deleted_while_listed(self):
        """http: the list of groups survives the deletion of a group between two of its requests"""
        self.create("fleeting", partition_count=1)
        paths = [f"/groups/fleeting-{number}" for number in range(20)]
        for path in paths:
            self.api("POST", path + "/offsets", {"topic": "fleeting", "to": "end"})
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            deletions = [pool.submit(self.api, "DELETE", path) for path in reversed(paths)]
            while not deletions[-1].done():
                self.api("GET", "/groups")
        for deletion in deletions:
            deletion.result()

    def test_groups(self):
        """http: groups are reset, listed with their lag, and deleted"""
        self.create("backlog", partition_count=2)
        self.api("POST", "/topics/backlog/records", {"partition": 1, "records": [{"value": "x"}] * 5})
        path = "/groups/a%2Fb%20c"
        for position, offsets in (({"to": "end"}, [0, 5]), ({"time": 1}, [0, 0]), ({"partition": 1, "offset": 2}, [0, 2])):
            group = self.api("POST", path + "/offsets", {"topic": "backlog", **position})
            self.assertEqual([row["offset"] for row in group["partitions"]], offsets)
        self.assertEqual(
            self.api("GET", "/groups"),
            {"groups": [{"group": "a/b c", "state": "empty", "members": 0, "lag": 3, "type": "classic", "owner": "127.0.0.1"}]},
        )
        views = self.api("GET", path), json.loads(self.cluster.type("group", "describe", "--json", "a/b c").stdout)
        for row in views[0]["partitions"] + views[1]["partitions"]:
            del row["lag_ms"]  # It grows from one request to the next.
        self.assertEqual(*views)
        self.api("POST", path + "/offsets", {"topic": "backlog", "partition": 1, "offset": 6}, 400)
        self.api("POST", path + "/offsets", {"topic": "backlog", "to": "end", "offset": 1}, 400)
        self.assertEqual(
            [any(one["topic"] == "__offsets" for one in self.api("GET", "/topics" + query)["topics"]) for query in ("", "?internal=1")],
            [False, True],
        )
        self.api("DELETE", path)
        self.api("GET", path, status=404)

    def test_other_sites(self):
        """http: other web sites and unknown host names are rejected, except by the probes"""
        own = str(self.cluster.nodes[1].http)
        for header in (
            "Origin: http://evil.example",
            "Origin: null",
            f"Origin: http://{own}.evil.example",
            "Origin: http://127.0.0.1:1",
            "Sec-Fetch-Site: cross-site",
            "Sec-Fetch-Site: same-site",
            "Host: evil.example",
            "Host: localhost.evil.example",
            "Host: 127.0.0.1.evil.example:80",
        ):
            self.assertEqual(self.curl("/api/v1/topics", "-H", header, "-H", JSON, body=b'{"topic": "forged"}')[0], 403, header)
            self.assertEqual(self.curl("/status", "-H", header)[0], 403, header)
        for header in (
            f"Origin: http://{own}",
            "Sec-Fetch-Site: same-origin",
            "Sec-Fetch-Site: none",
            "Host: LOCALHOST:1",
            "Host: [::1]:2",
        ):
            self.assertEqual(self.curl("/status", "-H", header)[0], 200, header)
        for path in ("/health", "/ready", "/metrics"):
            self.assertEqual(self.curl(path, "-H", "Host: service.example")[0], 200)
        self.assertEqual(
            [self.curl("/subjects", "-H", "Host: schema-registry:8081", "-A", agent)[0] for agent in ("Java/21", "Mozilla/5.0")], [200, 403]
        )
        self.assertEqual([self.curl("/", "-H", header)[0] for header in ("Sec-Fetch-Site: cross-site", "Host: evil.example")], [200, 403])
        for kind in ("text/plain", "application/x-www-form-urlencoded", "text/plain; application/json", ""):
            self.assertEqual(self.curl("/api/v1/topics", "-H", f"Content-Type:{kind}", body=b'{"topic": "forged"}')[0], 415, kind)
        self.api("GET", "/topics/forged", status=404)

    def test_hostile_requests(self):
        """http: malformed and oversized requests get an error and change nothing"""
        self.create("hostile")
        for body in (
            b"",
            b"[]",
            b"{",
            b"{} x",
            b'{"value": "\\u0000"}',
            b'{"value": "\0"}',
            b'{"value": 1}',
            b'{"vaule": "x"}',
            b'{"value": "a", "value": "b"}',
            b'{"records": []}',
            b'{"records": [1]}',
            b'{"records": [[1]]}',
            b'{"headers": [[1]]}',
            b'{"headers": [{}]}',
            b'{"partition": 1}',
            b'{"partition": -1}',
            b'{"partition": 0.5}',
            b'{"partition": 1e999}',
            b'{"value": "*", "value_encoding": "base64"}',
            b'{"value_encoding": "hex"}',
            b'{"key": ' + b"[" * 5000,
        ):
            self.api("POST", "/topics/hostile/records", body, 400)
        for body in (b" " * (5 << 20), b"[" + b"0," * 100000, {"records": [{}] * 1001}, {"headers": [{"key": ""}] * 4001}):
            self.api("POST", "/topics/hostile/records", body, 413)
        for body in (
            {},
            {"topic": ""},
            {"topic": "a/b"},
            {"topic": "x" * 5000},
            {"topic": "t", "replication_factor": 2**31 - 1},
            {"topic": "t", "write_quorum": 99},
            {"topic": "t", "min_cleanable_dirty_ratio": 1.01},
            {"topic": "t", "sync": "never"},
        ):
            self.api("POST", "/topics", body, 400)
        long = "x" * 3000
        for path in (
            f"/topics/{long}",
            f"/topics/{long}/tail",
            "/topics/a%00b",
            "/topics?" + "a&" * 17,
            "/nodes/x/status",
            "/topics/hostile/partitions/0/records?limit=0",
            "/topics/hostile/tail?offset=-99999999999999999999",
        ):
            self.api("GET", path, status=400)
        self.api("GET", f"/topics/{long}{long}", status=414)
        self.assertIn(self.curl(f"/api/v1/groups/{long}")[0], (404, 413))
        self.api("PUT", "/topics", status=405)
        generator = random.Random(harness.seed(1))
        for _ in range(300):
            request = bytearray(
                generator.choice(
                    (
                        b"GET /api/v1/topics/hostile/partitions/0/records?key=%41&offset=-1 HTTP/1.1\r\nHost: localhost\r\nOrigin: a://b\r\n\r\n",
                        b"POST /api/v1/topics/missing-topic/records HTTP/1.1\r\nHost: localhost\r\n"
                        + JSON.encode()
                        + b'\r\nTransfer-Encoding: chunked\r\n\r\n2c\r\n{"records":[{"headers":[{"key":"\\u00e9"}]}]}\r\n0\r\n\r\n',
                    )
                )
            )
            for _ in range(generator.randrange(4)):
                request[generator.randrange(len(request))] = generator.choice(b'\0\xff%/?&="\\{[,: \r\n9')
            with self.send(request) as connection, contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_WR)
                connection.recv(1)
        self.assertEqual(self.api("GET", "/topics/hostile")["records"], 0)

    def use_small_node(self, memory):
        """Run the rest of the case on one node with this @memory budget."""
        self.cluster = self.enterContext(harness.Cluster(1, {"limits.memory": memory}, with_proxy=False))
        self.cluster.start()

    @harness.nightly
    def test_slow_uploads(self):
        """http: unfinished uploads give their memory up to other requests"""
        self.use_small_node("64MiB")
        self.create("uploads")
        head = f"POST /api/v1/topics HTTP/1.1\r\nHost: localhost\r\n{JSON}\r\nContent-Length: {4 << 20}\r\n\r\n"
        for _ in range(12):
            self.send(head.encode() + b" " * ((4 << 20) - 1))
        value = "xy\xe9\u20ac\U0001f600" * 20_000  # The node escapes a long string in pieces.
        for _ in range(3):
            self.api("POST", "/topics/uploads/records", {"value": value})
            self.assertTrue(self.api("GET", "/topics/uploads/partitions/0/records")["records"][0]["value"] == value)

    @harness.margin
    def test_compressed_batch(self):
        """http: concurrent reads and tails of a batch that expands to 30 MB take turns with the memory"""
        self.use_small_node("256MiB")
        self.create("zeros")
        records = [(b"k", b"a" * 5000)] * 6000
        batch = wire.seal(gzip.compress(wire.encode_records(records)), len(records), int(time.time() * 1000), attributes=1)
        with wire.Client(str(self.cluster.nodes[1].client), SECONDS_MAX) as client:
            row = harness.wait_for("a leader", lambda: (row := client.partition("zeros", 0))["leader"] and row)
        with wire.Client(str(self.cluster.nodes[row["leader"]].client), SECONDS_MAX) as client:
            client.shard_key = wire.crc32c(b"zeros")
            client.call("PRODUCE", batch, log=row["log"], acks=2, timeout_ms=30000, token=-1, expected_end=-1)
        process = Path(f"/proc/{self.cluster.nodes[1].process.pid}")

        def peak_mib():
            return int(re.search(r"VmHWM:\s+(\d+)", (process / "status").read_text())[1]) >> 10

        def read(path):
            while True:  # On a slow machine, a read may time out before its turn.
                with self.tail(path)[1] as connection, connection.makefile("rb") as lines:
                    if any(b"aaaa" in line for line in lines):
                        return
                self.assertLess(time.monotonic(), deadline)

        before, deadline = peak_mib(), time.monotonic() + 3 * SECONDS_MAX
        paths = ["/topics/zeros/partitions/0/records?limit=1"] * 16 + ["/topics/zeros/tail?offset=0"] * 4
        with ThreadPoolExecutor(len(paths)) as pool:
            list(pool.map(read, paths))
        self.assertLess(peak_mib() - before, 224)

    def test_limits(self):
        """http: tails are limited, and survive a flood of silent clients that cannot lock out /health"""
        self.create("busy")
        tails = [self.tail("/topics/busy/tail", node=3) for _ in range(LONG_REQUESTS_MAX + 1)]
        self.assertEqual([status for status, _ in tails], [200] * LONG_REQUESTS_MAX + [503])
        for index in range(300):
            self.send((b"", b"GET /hea", b"POST /api/v1/topics HTTP/1.1\r\nContent-Length: 9\r\n\r\n{")[index % 3], node=3)
        self.assertEqual(self.curl("/health", node=3), (200, b"ok\n"))
        self.api("POST", "/topics/busy/records", {"value": "still here"}, node=3)
        for _, connection in tails[:-1]:
            with connection, connection.makefile("rb") as lines:
                self.assertTrue(any(b"still here" in line for line in lines))
        harness.wait_for("a tail is admitted again", lambda: self.tail("/topics/busy/tail", node=3)[0] == 200)

    def test_zz_stopping(self):
        """http: a node that is down is reported, and a stopping node ends its handlers"""
        self.create("stop")
        self.cluster.kill(3)
        requests = [
            self.send(f"GET /api/v1{path} HTTP/1.0\r\n\r\n".encode()) for path in ("/why?topic=stop", "/topics/stop", "/nodes/3/status")
        ]
        why, topic, page = (json.loads(one.makefile("rb").read().partition(b"\r\n\r\n")[2]) for one in requests)
        check_response("GET", "/why", 200, why)
        self.assertIn("node_down", [finding["kind"] for finding in why["findings"]])
        self.assertEqual(topic["under_replicated"], 1)
        self.assertIn("node 3 does not respond", page["error"]["message"])
        self.stop_with_waiting_requests(SECONDS_MAX)

    @harness.margin
    def test_prompt_stop(self):
        """http: a stopping node does not wait for its requests to time out"""
        self.cluster = self.enterContext(harness.Cluster(3, with_proxy=False))
        self.cluster.start()
        self.create("stop")
        self.cluster.stop(3)
        self.stop_with_waiting_requests(10)

    def stop_with_waiting_requests(self, seconds_max):
        """Stop node 1, whose handlers must end within @seconds_max. Node 3 must be down."""
        self.assertEqual(self.tail("/topics/stop/tail")[0], 200)
        self.cluster.kill(2)  # Without a quorum, these requests would wait for 15 s.
        for request in (
            'POST /api/v1/topics {"topic":"new"}',
            "POST /api/v1/topics/stop/records {}",
            "GET /api/v1/groups/g ",
            "GET /api/v1/topics/other/tail ",
            "GET /api/v1/topics/stop/partitions/0/records ",
        ):
            method, path, body = request.split(" ")
            self.send(f"{method} {path} HTTP/1.0\r\n{JSON}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        self.assertEqual(self.curl("/health")[0], 200)
        node = self.cluster.nodes[1]
        threads = Path(f"/proc/{node.process.pid}/task")

        def has_handlers():
            with contextlib.suppress(OSError):
                return any((thread / "comm").read_text().startswith("MHD") for thread in threads.iterdir())
            return node.is_running()

        self.assertTrue(has_handlers())
        node.process.terminate()
        harness.wait_for("the handlers end", lambda: not has_handlers(), seconds_max)
        self.assertEqual(node.process.wait(SECONDS_MAX), 0)
