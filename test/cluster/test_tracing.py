# SPDX-License-Identifier: Apache-2.0
"""Tests the slow log and the trace export, with slow disks, slow links and a failing collector.

Covers node/service/tracing.c, server/http/tracer.c and cli/cluster/slow.c.
"""

import contextlib
import json
import os
import subprocess
import time
import unittest
import urllib.request

import clients
import collector
import harness
import preload
import rdkafka
import wire

DELAY_MS = 600
DELAY_NS = DELAY_MS * 10**6
TRACES_PER_S = 40
PARENT = "00f067aa0ba902b7"


def traced_batch(trace_id, flags="01"):
    """Return a batch whose second record has a traceparent header."""
    header = wire.field_bytes(b"traceparent") + wire.field_bytes(f"00-{trace_id}-{PARENT}-{flags}".encode())
    record = b"\0" + wire.varint(0) + wire.varint(1) + wire.field_bytes(None) + wire.field_bytes(b"v") + wire.varint(1) + header
    return wire.seal(wire.encode_records([b"plain"]) + wire.varint(len(record)) + record, 2, int(time.time() * 1000))


class Tracing(unittest.TestCase):
    """Topic `all` needs all three replicas for a commit, and topic `most` needs two."""

    @classmethod
    def setUpClass(cls):
        cls.collector = collector.Collector()
        cls.addClassCleanup(cls.collector.close)
        cls.cluster = harness.Cluster(
            3,
            {
                "storage.backend": "posix",
                "storage.shards": 2,
                "storage.wal.file_bytes": 1 << 20,
                "replication.election_timeout_ms": 2500,
                "tracing.slow_request_ms": DELAY_MS // 2,
                "tracing.otlp_url": cls.collector.url,
                "tracing.sample_one_in": 0,
                "tracing.traces_per_s": 2 * TRACES_PER_S,
            },
        )
        cls.addClassCleanup(cls.cluster.close)
        for node in cls.cluster.nodes.values():
            preload.give(node, preload.DELAYED)
        cls.cluster.start()
        cls.rows = {}
        for process in [
            subprocess.Popen(cls.cluster.command("topic", "create", f"--write-quorum={quorum}", topic), stdout=subprocess.DEVNULL)
            for topic, quorum in (("all", 3), ("most", 2))
        ]:
            process.wait(harness.READY_SECONDS_MAX)
        for topic in "all", "most":
            cls.cluster.type("produce", topic, lines="first\n").check_returncode()
            cls.rows[topic] = clients.find_partition(cls.cluster, topic, 0)
        cls.leader = cls.rows["all"]["leader"]
        cls.follower, cls.other = sorted(set(cls.cluster.nodes) - {cls.leader})

    def produce(self, topic="all", batch=None, timeout_ms=30000, count=1):
        row = self.rows[topic]
        with self.cluster.connect(row["leader"], 60) as client:
            client.shard_key = wire.crc32c(topic.encode())
            for _ in range(count):
                client.send(
                    "PRODUCE", batch or wire.batch_of([b"v"]), log=row["log"], acks=2, timeout_ms=timeout_ms, token=-1, expected_end=-1
                )
            return [client.response().fields["error"] for _ in range(count)][-1]

    def slow_log(self, node=None):
        with urllib.request.urlopen(f"http://{self.cluster.nodes[node or self.leader].http}/debug/slow", timeout=60) as page:
            return json.load(page)

    def entry_of(self, action, operation="produce"):
        """Run @action, and return the entry that it adds to the leader's slow log."""
        before = self.slow_log()["count"]
        action()

        def find():
            page = self.slow_log()
            return [row for row in page["latest"][: page["count"] - before] if row["operation"] == operation]

        entry = harness.wait_for("an entry in the slow log", find, 30)[0]
        self.assertEqual(sum(entry["stages"].values()), entry["duration_ns"])
        return entry, {row["node"]: row for row in entry["followers"]}

    @contextlib.contextmanager
    def slow_disk(self, node):
        path = self.cluster.nodes[node].directory / "delay"
        path.write_text(f"{DELAY_MS} 1")
        try:
            yield
        finally:
            path.unlink()
            self.produce()

    def test_slow_leader_disk(self):
        """tracing: a slow disk on the leader is blamed on its WAL, for a Kafka client too"""
        with rdkafka.Producer(self.cluster.kafka_bootstrap) as producer:

            def send():
                producer.produce("all", b"v")
                producer.flush()

            send()
            with self.slow_disk(self.leader):
                entry, _ = self.entry_of(send)

        self.assertEqual((entry["partition"], entry["error"], entry["slowest_follower"]), ("all-0", None, 0))
        self.assertGreaterEqual(entry["stages"]["fsync"], DELAY_NS * 0.9, entry)
        self.assertIn(entry["slowest_stage"], ("wal_write", "fsync"))  # An earlier write may be in the way.
        for stage in "decode", "checksum", "append", "response":
            self.assertGreater(entry["stages"][stage], 0, stage)
        self.assertAlmostEqual(entry["time_ms"] / 1000, time.time(), delta=60)

    def test_slow_follower_disk(self):
        """tracing: a slow disk on a follower is blamed on that follower's fsync, and pyralog slow says so"""
        with self.slow_disk(self.follower):
            entry, followers = self.entry_of(self.produce)

        self.assertEqual((entry["slowest_stage"], entry["slowest_follower"]), ("replication", self.follower))
        self.assertGreaterEqual(followers[self.follower]["fsync_ns"], DELAY_NS * 0.9, entry)
        self.assertLess(followers[self.other]["fsync_ns"], followers[self.follower]["fsync_ns"])
        names = harness.wait_for(
            "the trace of the slow request", lambda: [span["name"] for span in self.collector.spans(entry["trace_id"] or "")], 30
        )
        self.assertIn("replication", names)
        text = self.cluster.type("slow").stdout
        self.assertRegex(text, rf"produce +all-0 .* replication \(node {self.follower}\)")
        self.assertRegex(text, rf"follower {self.follower}: .*fsync [\d.]+ m?s")
        pages = json.loads(self.cluster.type("slow", "--json").stdout)
        self.assertIn(entry["trace_id"], [row["trace_id"] for row in pages["latest"] if row["node"] == self.leader])
        self.assertEqual(pages["top"], sorted(pages["top"], key=lambda row: -row["total_ns"]))

    def test_slow_link(self):
        """tracing: a slow link is blamed on that follower, but not on its disk"""
        self.addCleanup(self.cluster.network.heal)
        self.cluster.network.set(self.leader, self.other, "open", DELAY_MS)
        entry, followers = self.entry_of(self.produce)

        self.assertEqual((entry["slowest_stage"], entry["slowest_follower"]), ("replication", self.other))
        slow = followers[self.other]
        self.assertGreaterEqual(slow["duration_ns"] - slow["wal_write_ns"] - slow["fsync_ns"], DELAY_NS * 0.9, entry)

    def test_timeout(self):
        """tracing: a write that times out is blamed on the follower that never acknowledged it"""
        self.addCleanup(self.cluster.network.heal)
        self.cluster.network.set(self.leader, self.other, "stall")
        entry, followers = self.entry_of(lambda: self.produce(timeout_ms=1000))

        self.assertEqual((entry["slowest_stage"], entry["slowest_follower"]), ("replication", self.other))
        self.assertFalse(followers[self.other]["has_acked"])
        self.assertIn("timed out", entry["error"])

    @harness.margin
    def test_waiting_is_not_slow(self):
        """tracing: the time that long polls and group joins wait by design does not count"""
        start = time.time()
        with rdkafka.Consumer(
            self.cluster.kafka_bootstrap,
            {"group.id": "g", "auto.offset.reset": "earliest", "fetch.min.bytes": 1 << 20, "fetch.wait.max.ms": 1000},
        ) as consumer:
            consumer.subscribe("all", "most")
            consumer.take(1)
        with self.cluster.connect(self.leader) as client:
            client.shard_key = wire.crc32c(b"all")
            client.call("FETCH", log=self.rows["all"]["log"], bytes_min=1 << 20, bytes_max=1 << 20, wait_ms=1000, level=1)

        # A busy machine can make anything slow, but hardly for as long as the wait.
        self.assertEqual(
            [
                row
                for node in self.cluster.nodes
                for row in self.slow_log(node)["latest"]
                if row["operation"] in ("fetch", "group_join")
                and row["time_ms"] >= start * 1000 - 5
                and row["duration_ns"] > max(0.9e9, row["wait_ns"])
            ],
            [],
        )

    def test_trace_across_nodes(self):
        """tracing: a traceparent header is continued, with spans of both followers although the commit needs one"""
        trace_id, unsampled, leader = os.urandom(16).hex(), os.urandom(16).hex(), self.rows["most"]["leader"]
        self.addCleanup(self.cluster.network.heal)
        self.cluster.network.set(leader, leader % 3 + 1, "open", 100)
        self.produce("most", traced_batch(unsampled, "00"))

        def find():
            return len({span["node"] for span in self.collector.spans(trace_id)}) == 3

        self.assertEqual(self.produce("most", traced_batch(trace_id)), 0)
        harness.wait_for("spans of three nodes", find, 30)

        spans = {span["spanId"]: span for span in self.collector.spans(trace_id)}
        self.assertEqual(len(spans), len(self.collector.spans(trace_id)))
        (root,) = [span for span in spans.values() if span["parentSpanId"] == PARENT]
        self.assertEqual((root["name"], root["node"], collector.attributes(root)["pyralog.partition"]), ("produce", leader, "most-0"))
        self.assertAlmostEqual(root["start"] / 1e9, time.time(), delta=60)
        self.assertLessEqual({"decode", "checksum", "append", "commit", "response"}, {span["name"] for span in spans.values()})
        for span in spans.values():
            if span["node"] != leader:
                self.assertEqual(collector.attributes(spans[span["parentSpanId"]]), {"pyralog.follower": str(span["node"])})
            elif span is not root:
                self.assertEqual(span["parentSpanId"], root["spanId"])
        for span in self.collector.spans(unsampled):  # Only a slow request is exported against the client's wish.
            self.assertTrue(span["name"] != "produce" or span["end"] - span["start"] >= DELAY_NS // 2)

    def test_rate_limit(self):
        """tracing: a client that marks every batch as sampled gets a limited number of traces"""
        flood, last, start = os.urandom(16).hex(), os.urandom(16).hex(), time.monotonic()
        self.produce("most", traced_batch(flood), count=1000)
        seconds = time.monotonic() - start
        harness.wait_for("a later trace", lambda: self.produce("most", traced_batch(last)) or self.collector.spans(last), 30)

        count = sum(span["name"] == "produce" for span in self.collector.spans(flood))
        self.assertTrue(0 < count <= TRACES_PER_S * (seconds + 2), count)


class FailingCollector(unittest.TestCase):
    def test_failing_collector(self):
        """tracing: a collector that hangs or fails delays no request, and gets traces again once it recovers"""
        sink = collector.Collector()
        self.addCleanup(sink.close)
        sink.is_open.clear()
        with harness.Cluster(
            1, {"storage.shards": 1, "tracing.otlp_url": sink.url, "tracing.sample_one_in": 1, "tracing.traces_per_s": 10000}
        ) as cluster:
            cluster.start()
            node, trace_id = cluster.nodes[1], os.urandom(16).hex()
            cluster.type("topic", "create", "t").check_returncode()
            log = clients.find_partition(cluster, "t", 0)["log"]
            with cluster.connect(1) as client:
                client.call("PRODUCE", traced_batch(trace_id), log=log, acks=2, timeout_ms=30000, token=-1, expected_end=-1)
                for _ in range(1500):
                    client.call("FETCH", log=log, bytes_max=1000)
            sink.status = 503
            sink.is_open.set()
            harness.wait_for("a warning", lambda: "HTTP status 503" in node.log.read_text(), 30)
            sink.status = 200

            harness.wait_for("the trace from before the failure", lambda: sink.spans(trace_id), 30)
            self.assertRegex(node.log.read_text(), r"trace_export_failed .*traces_dropped=[1-9]")
            sink.close()
            cluster.type("produce", "t", lines="x\n").check_returncode()
            cluster.stop()
