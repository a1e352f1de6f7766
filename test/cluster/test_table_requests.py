# SPDX-License-Identifier: Apache-2.0
"""Tests the table requests of the native protocol on a real node, with a client that knows only wire.md."""

import json
import re
import unittest
import urllib.request

import harness
import wire

VALUE_BYTES = 400000


class TableRequests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1, {"storage.shards": 2, "tracing.slow_request_ms": 50}, with_proxy=False))
        cls.cluster.start()
        cls.cluster.type("topic", "create", "--table", "--partitions=1", "users").check_returncode()
        cls.client = cls.enterClassContext(cls.cluster.connect(1, timeout_s=120))
        cls.client.shard_key = wire.crc32c(b"users")
        cls.query = {"log": cls.client.partition("users", 0)["log"], "level": 1, "timeout_ms": 60000}
        harness.wait_for("the table", lambda: not cls.client.ask("TABLE_STAT", query=cls.query)[0]["error"])
        harness.wait_for("a producer id", lambda: not cls.client.ask("PRODUCER_ID", producer=-1)[0]["error"])
        producer = cls.client.call("PRODUCER_ID", producer=-1)[0]["producer"]
        cls.client.call(
            "TABLE_WRITE",
            log=cls.query["log"],
            timeout_ms=60000,
            producer=producer,
            changes=[{"key": key, "value": key * VALUE_BYTES} for key in "abcd"],
        )

    def page(self, path):
        with urllib.request.urlopen(f"http://{self.cluster.nodes[1].http}{path}", timeout=60) as page:
            return page.read().decode()

    def metric(self, name):
        return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", self.page("/metrics"), re.MULTILINE)))

    def test_large_read(self):
        """table requests: a response ends at 1 MiB, and says that there is more"""
        found, _ = self.client.call("TABLE_READ", query=self.query, keys=[{"key": key} for key in "axbcd"])
        self.assertEqual(
            [(row["version"], len(row["value"])) for row in found["rows"]], [(0, VALUE_BYTES), (-1, 0), (1, VALUE_BYTES), (2, VALUE_BYTES)]
        )
        self.assertTrue(found["has_more"])

    def test_metrics(self):
        """table requests: metrics show keys, memory and reads"""
        harness.wait_for("4 keys", lambda: self.metric("pyralog_table_keys") == 4)
        self.assertGreater(self.metric("pyralog_table_memory_bytes"), 4 * VALUE_BYTES)
        self.assertEqual(self.metric("pyralog_table_backlog_records") + self.metric("pyralog_table_stalled_replicas"), 0)
        harness.wait_for("a counted read", lambda: self.metric("pyralog_table_reads_total") > 0)
        harness.wait_for("4 written records", lambda: self.metric("pyralog_written_records_total") == 4)

    def test_slow_log(self):
        """table requests: the slow log shows the label of a slow read"""
        label = 'SELECT "a"\x1b[2J FROM users'
        found, _ = self.client.ask("TABLE_SCAN", query={**self.query, "version_min": 99, "timeout_ms": 100, "label": label})
        self.assertIn("needs version 99", found["message"])
        entries = harness.wait_for(
            "an entry in the slow log",
            lambda: [row for row in json.loads(self.page("/debug/slow"))["latest"] if row["operation"] == "table_scan"],
        )
        self.assertEqual((entries[0]["label"], entries[0]["partition"]), (label, "users-0"))
        text = self.cluster.type("slow").stdout
        self.assertIn(f"label {json.dumps(label)}", text)


class LocalReads(unittest.TestCase):
    def test_replica_is_down(self):
        """Each command chooses a replica at random, so some choose the one that is down."""
        with harness.Cluster(3, with_proxy=False) as cluster:
            cluster.start()
            cluster.type("kv", "create", "users").check_returncode()
            cluster.type("kv", "put", "users", "a", "1").check_returncode()
            cluster.kill(2)
            for _ in range(10):
                done = cluster.type("kv", "get", "--level=local", "--min-version=0", "users", "a")
                self.assertEqual(done.stdout, "1\n", done.stderr)
