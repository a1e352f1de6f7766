# SPDX-License-Identifier: Apache-2.0
"""Reads records that are only in the object store through each interface of a real node.

Covers tier/host/read.c.
"""

import json
import random
import subprocess
import tempfile
import unittest
from pathlib import Path

import harness
import kafka_raw
import rdkafka
import wire
from test_backup import objects, run
from test_share_sessions import acquired

COUNT, TIME_MS = 600, 1700000000000
VALUES = [random.Random(number).randbytes(2000).hex() for number in range(COUNT)]


class TierReads(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.store = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        settings = {
            "storage.shards": 1,
            "storage.remote.url": str(cls.store),
            "storage.remote.upload_interval_ms": 100,
            "storage.remote.object_bytes": 256 << 10,
        }
        cls.cluster = cls.enterClassContext(harness.Cluster(1, settings, with_proxy=False))
        cls.cluster.start()
        run(
            cls.cluster,
            "topic",
            "create",
            "--config=remote.storage.enable=true",
            "--config=local.retention.bytes=1",
            "--config=segment.bytes=262144",
            "old",
        )
        for first in range(0, COUNT, 10):
            batch = wire.batch_of([(b"key", value.encode()) for value in VALUES[first : first + 10]], timestamp_ms=TIME_MS + first)
            data = [{"name": "old", "partition_data": [{"index": 0, "records": batch}]}]
            harness.wait_for(
                "the write succeeds",
                lambda data=data: (
                    cls.call("produce", 9, acks=-1, timeout_ms=60000, topic_data=data)["responses"][0]["partition_responses"][0][
                        "error_code"
                    ]
                    == 0
                ),
            )
        harness.wait_for("old records leave the disk", lambda: cls.offset_at(-4) > 100 and cls.offset_at(-6) == COUNT)

    @classmethod
    def call(cls, *words, **fields):
        with kafka_raw.Connection(cls.cluster.kafka_bootstrap) as connection:
            return connection.call(*words, **fields)

    @classmethod
    def offset_at(cls, timestamp):
        def attempt():
            topics = [{"name": "old", "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": timestamp}]}]
            row = cls.call("list_offsets", replica_id=-1, topics=topics)["topics"][0]["partitions"][0]
            return row["error_code"] == 0 and row

        return harness.wait_for("the lookup succeeds", attempt)["offset"]

    def test_kafka(self):
        """tiered reads: Kafka's consumers and lookups see the whole log"""
        self.assertEqual([self.offset_at(at) for at in (-1, -2, -3, -5, TIME_MS + 35)], [COUNT, 0, COUNT - 10, COUNT - 1, 40])
        self.assertTrue(rdkafka.kcat(self.cluster.kafka_bootstrap, "-C", f"-c{COUNT}", "-t", "old").splitlines() == VALUES)

    def test_share_group(self):
        """tiered reads: a share group starts at the first record"""
        member = {"group_id": "workers", "member_id": "a"}
        run(self.cluster, "group", "config", "--set=share.auto.offset.reset=earliest", "workers")
        harness.wait_for("the group has a coordinator", lambda: self.call("find_coordinator", 3, key="workers")["error_code"] == 0)
        harness.wait_for(
            "the member joins",
            lambda: (
                self.call("share_group_heartbeat", **member, member_epoch=0, rack_id=None, subscribed_topic_names=["old"])["error_code"]
                == 0
            ),
        )
        topics = [
            {"topic_id": self.call("metadata", topics=[{"name": "old"}])["topics"][0]["topic_id"], "partitions": [{"partition_index": 0}]}
        ]
        taken = harness.wait_for(
            "records arrive",
            lambda: acquired(self.call("share_fetch", **member, topics=topics, max_records=10, max_bytes=1 << 20, max_wait_ms=1000)),
        )
        self.assertEqual([record[1] for record in taken], list(range(10)))
        rows = harness.wait_for(
            "the lag is known",
            lambda: [row for row in objects(self.cluster, "group", "describe", "workers")[0]["partitions"] if row.get("lag")],
        )
        self.assertEqual(rows[0]["lag"], COUNT)
        harness.wait_for(
            "the age of a remote record", lambda: objects(self.cluster, "group", "describe", "workers")[0]["partitions"][0]["lag_ms"]
        )

    def test_native(self):
        """tiered reads: the CLI, HTTP, SQL and backups see the whole log"""
        self.assertTrue([row["value"] for row in objects(self.cluster, "consume", "old")] == VALUES)
        with self.cluster.nodes[1].get("/api/v1/topics/old/partitions/0/records?offset=5&limit=20", 60) as response:
            self.assertTrue([row["value"] for row in json.load(response)["records"]] == VALUES[5:25])
        if harness.has_sqlite():
            query = f"SELECT count(*) n, min(offset) first FROM old WHERE timestamp BETWEEN {TIME_MS + 20} AND {TIME_MS + 50}"
            self.assertEqual(objects(self.cluster, "sql", query), [{"n": 40, "first": 20}])
        with tempfile.TemporaryDirectory() as target:
            self.assertEqual(objects(self.cluster, "backup", "create", "-t", "old", f"{target}/backup")[0]["records"], COUNT)

    def test_outage(self):
        """tiered reads: SQL finds a field that only remote records have, and reads local records without the store"""
        if not harness.has_sqlite():
            self.skipTest("needs SQLite")
        store = Path(self.enterContext(tempfile.TemporaryDirectory())) / "store"
        store.mkdir()
        settings = {"storage.shards": 1, "storage.remote.url": str(store), "storage.remote.upload_interval_ms": 100}
        cluster = self.enterContext(harness.Cluster(1, settings, with_proxy=False))
        cluster.start()
        run(
            cluster,
            "topic",
            "create",
            "--config=remote.storage.enable=true",
            "--config=local.retention.bytes=1",
            "--config=segment.bytes=262144",
            "t",
        )
        run(cluster, "produce", "t", lines='{"early":1}\n')
        for _ in range(3):
            run(cluster, "produce", "t", lines="".join(f'{{"pad":"{value}"}}\n' for value in VALUES[:150]))
        harness.wait_for(
            "old records leave the disk",
            lambda: objects(cluster, "topic", "describe", "t")[0]["partitions"][0].get("remote", {}).get("local_start"),
        )
        self.assertEqual(objects(cluster, "sql", "SELECT sum(early) n FROM t"), [{"n": 1}])
        cluster.stop(1)
        store.rename(store.with_name("away"))
        cluster.start()
        run(cluster, "produce", "t", lines='{"late":2}\n')
        self.assertEqual(objects(cluster, "sql", "SELECT late FROM t WHERE offset > 450"), [{"late": 2}])
        harness.wait_for("the remote size is unknown", lambda: " unknown " in run(cluster, "topic", "describe", "t"))

    def test_damage(self):
        """tiered reads: the CLI and the node's log name a damaged object (TIR-7), and a dump shows tier marks"""
        path = min(self.store.glob("topics/*/*/d/0*"))
        intact = path.read_bytes()
        path.write_bytes(intact[:100] + bytes([intact[100] ^ 1]) + intact[101:])
        self.cluster.stop(1)  # This empties the cache.
        dump = [harness.program(), "log", "dump", "--log=old-0", self.cluster.nodes[1].data]
        text, rows = (subprocess.check_output(dump + words, text=True) for words in ([], ["--json"]))
        self.cluster.start()
        done = self.cluster.type("consume", "old")
        path.write_bytes(intact)
        harness.wait_for("the restored object is read", lambda: self.cluster.type("consume", "old").returncode == 0)
        self.assertEqual((done.returncode, done.stdout), (3, ""))
        self.assertIn(path.name, done.stderr)
        self.assertIn(f"before offset {int(path.name.split('-')[0], 16)}:", done.stderr)
        self.assertIn(f"tier mark: phase 1, start 0, end {COUNT}, manifest 00000001-", text)
        self.assertIn(COUNT, [json.loads(row).get("tier_mark", {}).get("end") for row in rows.splitlines()])
        harness.wait_for("the damage is logged", lambda: path.name in self.cluster.log_tail())
