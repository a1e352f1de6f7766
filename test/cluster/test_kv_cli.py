# SPDX-License-Identifier: Apache-2.0
"""Tests the `pyralog kv` commands against a real node, and tables with Kafka clients.

Covers cli/data/kv.c.
"""

import concurrent.futures
import json
import re
import signal
import subprocess
import unittest

import harness
import rdkafka
from life_workloads import command

SECONDS_MAX = 120


class LaggingLeader(unittest.TestCase):
    def test_add_index(self):
        """kv: add-index waits for a leader that is late to learn of the index"""
        cluster = self.enterContext(harness.Cluster(3))
        cluster.start()
        command(cluster, "kv create --partitions=3 --replicas=1 users")
        command(cluster, 'kv put users ada {"city":"London"}')
        with cluster.connect(1, SECONDS_MAX) as client:
            controller = harness.wait_for("a controller", lambda: client.call("METADATA", topics=[])[0]["controller"])
        cluster.network.set(controller, controller % 3 + 1, "open", delay_ms=400)
        command(cluster, "kv add-index --index=city:text users")
        self.assertIn("ada", command(cluster, "kv scan --index=city users"))


class Tables(unittest.TestCase):
    """One node for all tests. Each test has tables of its own."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1, with_proxy=False))
        cls.cluster.start()

    def create(self, *options, suffix=""):
        self.table = self.id().rsplit(".", 1)[-1] + suffix
        return self.kv("create", *options)

    def execute(self, *words, stdin=b""):
        return subprocess.run(self.cluster.command(*words), input=stdin, capture_output=True, timeout=SECONDS_MAX, check=False)

    def ok(self, *words, stdin=b""):
        done = self.execute(*words, stdin=stdin)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.decode("latin-1")

    def kv(self, verb, *words, stdin=b""):
        return self.ok("kv", verb, self.table, *words, stdin=stdin)

    def fails(self, text, *words, stdin=b""):
        done = self.execute(*words, stdin=stdin)
        self.assertIn(done.returncode, (1, 2), done.stderr)
        self.assertIn(text, done.stderr.decode())

    def objects(self, verb, *words):
        return [json.loads(line) for line in self.kv(verb, "--json", *words).splitlines()]

    def kcat(self, *words, lines=""):
        return rdkafka.kcat(self.cluster.kafka_bootstrap, "-t", self.table, *words, lines=lines)

    def test_simultaneous_index_changes(self):
        """kv: simultaneous commands that add and drop indexes keep each other's changes"""
        self.create("-p2", "--table-indexes=a:text")
        self.assertIn("no indexes", self.kv("drop-index", "--index=a"))
        self.ok("topic", "alter", "--table-indexes=a:text,ab:text,b:text", self.table)
        changes = [("drop-index", "a"), ("add-index", "c:text"), ("drop-index", "b"), ("add-index", "d:text"), ("add-index", "e:text")]
        with concurrent.futures.ThreadPoolExecutor(len(changes)) as pool:
            list(pool.map(lambda change: self.kv(change[0], f"--index={change[1]}"), changes))
        self.assertCountEqual(self.objects("describe")[0]["table"]["indexes"].split(","), ["ab:text", "c:text", "d:text", "e:text"])
        self.fails("no index named 'a'", "kv", "drop-index", "--index=a", self.table)

    def test_settings(self):
        """kv: a table keeps its settings through other changes, and refuses changes that would lose keys"""
        self.create("-p2", "--table-indexes=age:number", "--table-memory-bytes=8MiB", "--table-partitioner=crc32")
        self.ok("topic", "create", "plain")
        self.ok("topic", "alter", "--min-cleanable-dirty-ratio=0.1", self.table)
        self.kv("put", "a", "1")
        (described,) = self.objects("describe")
        self.assertEqual(described["table"], {"partitioner": "crc32", "memory_bytes": 8 << 20, "indexes": "age:number"})
        self.assertEqual(sorted(row["keys"] for row in described["partitions"]), [0, 1])
        page = (harness.ROOT / "docs" / "reference" / "json-output.md").read_text()
        names = re.findall(r'"(\w+)":', json.dumps([described, self.objects("incr", "n"), self.objects("put", "b", "1")]))
        self.assertEqual([name for name in names if f"`{name}`" not in page], [])
        listed = self.ok("kv", "list").split()
        self.assertEqual((self.table in listed, "plain" in listed), (True, False))

        self.fails("partition count of a table", "topic", "alter", "-p3", self.table)
        self.fails("partitioner of a table", "topic", "alter", "--table-partitioner=tagged", self.table)
        self.fails("no retention limit", "topic", "alter", "--compact", "--retention-ms=1h", self.table)
        self.fails("cleanup policy 'compact'", "topic", "alter", "--table", "plain")
        self.fails("index 'age'", "topic", "alter", "--table-indexes=age:float", self.table)
        self.fails("from the start of a table", "topic", "trim", "--before=1", f"{self.table}-{self.objects('get', 'a')[0]['partition']}")
        self.ok("topic", "alter", "--no-table", self.table)
        self.fails("not a table", "kv", "get", self.table, "a")

    def test_conditions(self):
        """kv: put, cas and del honor their conditions"""
        self.create()
        self.kv("put", "--if-absent", "a", "1")
        version = self.objects("get", "a")[0]["version"]
        self.fails("'a'", "kv", "put", "--if-absent", self.table, "a", "2")
        self.assertEqual(self.kv("cas", "a", str(version), stdin=b"3"), f"version {version + 1} in partition 0\n")
        self.fails("'a'", "kv", "cas", self.table, "a", str(version), "4")
        self.fails("'a'", "kv", "del", f"--if-version={version}", self.table, "a")
        for level in "leader", "local", "quorum":
            self.assertEqual(self.kv("get", f"--level={level}", f"--min-version={version + 1}", "a"), "3\n")
        self.kv("del", f"--if-version={version + 1}", "a")
        self.fails("key 'a' does not exist", "kv", "get", self.table, "a")
        self.assertEqual(self.kv("del", "a"), "nothing to delete\n")
        self.fails("larger than", "kv", "put", self.table, "a", stdin=bytes(17 << 20))

    def test_counters_and_expiry(self):
        """kv: incr adds, and a key with a TTL expires"""
        self.create()
        self.assertEqual([self.kv("incr", "n"), self.kv("incr", "--by=-5", "n"), self.kv("get", "--counter", "n")], ["1\n", "-4\n", "-4\n"])
        self.kv("put", "--ttl=1h", "later", "x")
        self.kv("put", "--ttl=1ms", "soon", "x")
        self.kv("import", "--ttl=1ms", stdin=b'{"key":"imported","value":"x"}')
        harness.wait_for("the keys expire", lambda: self.kv("scan", "--keys-only") == "later\nn\n")
        self.fails("a counter has 8", "kv", "get", "--counter", self.table, "later")

    def test_tags(self):
        """kv: keys with one tag are written atomically, also by a native producer"""
        self.create("-p8")
        self.kv("put", *(word for number in range(9) for word in (f"{{cart}}:{number}", "x")))
        self.ok("produce", "-K=", self.table, stdin=b"{cart}:a=1\n{cart}:b=2\n")
        self.assertEqual(self.kv("get", "{cart}:a", "{cart}:b"), "{cart}:a\t1\n{cart}:b\t2\n")
        self.assertEqual(len({row["partition"] for row in self.objects("scan")}), 1)
        self.fails("partition", "kv", "put", self.table, *"abcdefghijkl")
        self.fails("missing VALUE after key 'b'", "kv", "put", self.table, "a", "1", "b")
        self.assertEqual(len(self.objects("scan")), 11)

    def test_scan(self):
        """kv: scans merge the partitions, by key or by index"""
        self.create("-p3", "--table-indexes=age:number")
        people = [{"id": number, "age": 200 - number} for number in range(100, 140)]
        self.kv("import", "--key-field=id", stdin="".join(json.dumps(row) + "\n" for row in people).encode())
        self.assertEqual(self.kv("scan"), "".join(f"{row['id']}\t{json.dumps(row)}\n" for row in people))
        self.assertEqual(self.kv("scan", "--keys-only", "--prefix=11", "--reverse", "--limit=2"), "119\n118\n")
        self.assertEqual(self.kv("scan", "--keys-only", "--index=age", "--first=98", "--end=100"), "102\n101\n")

    def test_export_and_import(self):
        """kv: an export can be imported without losing a byte"""
        self.create("-p2")
        rows = "".join(json.dumps({"key": f"k{number}", "value": "v" * 400}) + "\n" for number in range(3000))
        self.assertEqual(self.kv("import", stdin=rows.encode()), "imported 3,000 records\n")
        self.kv("put", "binary", stdin=bytes(range(256)))
        self.kv("put", "empty", stdin=b"")
        self.kv("incr", "counter")
        before, exported = self.kv("scan"), self.kv("export")
        self.create("-p3", suffix="_copy")
        self.kv("import", stdin=exported.encode("latin-1"))
        self.assertTrue(self.kv("scan") == before)
        self.assertEqual(self.kv("get", "binary"), bytes(range(256)).decode("latin-1") + "\n")

    def test_malformed_import(self):
        """kv: an import names the first bad line, and keeps the lines before it"""
        self.create()
        for number, line in enumerate(
            (
                '{"key":"a"',
                '{"key":"a"}',
                '{"value":"1"}',
                '{"key":"a","value":{}}',
                '{"key":1.5,"value":""}',
                '{"key":"a","value":"\\u0000"}',
                '{"key":"%s","value":""}' % ("k" * 70000),
            )
        ):
            self.fails(
                "line 2",
                "kv",
                "import",
                self.table,
                stdin=f'{{"key":"good","value":"{number}"}}\n{line}\n{{"key":"z","value":""}}\n'.encode(),
            )
            self.assertEqual(self.kv("scan"), f"good\t{number}\n")
        self.fails("field 'value': expected a string", "kv", "import", self.table, stdin=b'{"key":"a","value":{}}')
        self.kv("import", stdin=b'{"key":"good","value":null}\n')
        self.kv("import", "--key-field=id", stdin=b'{"id":-1}\r\n\r\n')
        self.assertEqual(self.kv("scan"), '-1\t{"id":-1}\n')

    def test_full_table(self):
        """kv: a full table refuses new keys from producers, and still serves reads, overwrites and deletions"""
        self.create("--table-memory-bytes=2MiB")
        keys = [f"{number:01000}" for number in range(5000)]
        rows = "".join(f'{{"key":"{key}","value":"v"}}\n' for key in keys).encode()
        self.kv("put", keys[0], "v")
        self.fails(
            f"table '{self.table}-0' is full: the write does not fit in its memory limit of 2097152 bytes",
            "kv",
            "import",
            self.table,
            stdin=rows,
        )
        with self.assertRaisesRegex(rdkafka.KafkaError, "Policy violation"):
            self.kcat("-P", "-K=", "-z", "lz4", "-X", "batch.num.messages=50", lines="".join(f"{key}=v\n" for key in keys[:3000]))
        self.kcat("-P", "-K=", lines=f"{keys[0]}=new\n")
        self.assertEqual(self.kv("get", keys[0]), "new\n")
        self.kcat("-P", "-K=", "-Z", "-X", "batch.num.messages=50", lines="".join(f"{key}=\n" for key in keys))
        self.assertEqual(self.kv("scan"), "")

        # A value need not fit in memory, but a key has a limit.
        self.kv("import", stdin=b'{"key":"large","value":"' + b"v" * (3 << 20) + b'"}\n')
        self.assertEqual(len(self.kv("get", "large")), (3 << 20) + 1)
        with self.assertRaisesRegex(rdkafka.KafkaError, "validate record"):
            self.kcat("-P", "-K=", lines="k" * 65537 + "=v\n")
        self.ok("topic", "alter", "--table-memory-bytes=64MiB", self.table)
        harness.wait_for("the new limit", lambda: self.execute("kv", "import", self.table, stdin=rows).returncode == 0)
        self.assertEqual(self.kv("get", keys[-1]), "v\n")

    def test_watch(self):
        """kv: a watch continues from the position that it prints when it is interrupted"""
        self.create("-p2")
        self.kv("put", "a1", "1")
        self.kv("put", "b", "2")
        with subprocess.Popen(
            self.cluster.command("kv", "watch", "--from=start", "--prefix=a", self.table),
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        ) as watch:
            try:
                self.assertEqual(watch.stdout.readline(), "put\ta1\t1\n")
            finally:
                watch.send_signal(signal.SIGINT)
            position = watch.communicate(timeout=SECONDS_MAX)[1].split()[-1]
        self.kv("del", "a1")
        self.assertEqual(self.kv("watch", position, "--prefix=a", "--limit=1"), "del\ta1\n")
        self.fails("2 versions", "kv", "watch", "--from=1", self.table)

    def test_kafka_producer(self):
        """kv: a topic that kcat wrote becomes a table, and follows later records and tombstones"""
        self.table = "from_kafka"
        self.ok("topic", "create", "--compact", "-p4", self.table)
        self.kcat("-P", "-K=", lines="".join(f"k{number}={number}\n" for number in range(20)))
        self.ok("topic", "alter", "--table-partitioner=crc32", self.table)
        self.kcat("-P", "-K=", "-Z", lines="k0=\nk1=new\n")
        keys = [f"k{number}" for number in range(1, 20)]
        self.assertEqual([row["value"] for row in self.objects("get", *keys)], ["new", *map(str, range(2, 20))])
        self.fails("does not exist", "kv", "get", self.table, "k0")

    def test_kafka_consumer(self):
        """kv: kcat reads a table's changes at their versions"""
        self.create()
        first = self.objects("put", "a", "1", "b", "2")[0]["offset"]
        deletion = self.objects("del", "a")[0]["offset"]
        self.assertEqual(self.kcat("-C", "-e", "-Z", "-f", r"%o %k %s\n"), f"{first} a 1\n{first + 1} b 2\n{deletion} a NULL\n")

    def test_wrong_partition(self):
        """kv: a table rejects a record that it could not serve"""
        self.create("-p2")
        partition = self.objects("put", "a", "1")[0]["partition"]
        with self.assertRaises(rdkafka.KafkaError):
            self.kcat("-P", "-K=", "-p", 1 - partition, lines="a=2\n")
        self.fails(f"belongs to partition {partition}", "produce", "-K=", f"-p{1 - partition}", self.table, stdin=b"a=2\n")
        self.fails("a table allows", "produce", "-K=", self.table, stdin=b"k" * 70000 + b"=2\n")
        self.kcat("-P", "-K=", "-X", "partitioner=murmur2", lines="a=3\n")
        self.assertEqual(self.kv("scan"), "a\t3\n")
