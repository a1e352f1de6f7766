# SPDX-License-Identifier: Apache-2.0
"""Watches and historical views of a table while Kafka transactions are open.

Covers client/table/held.c.
"""

import json
import select
import signal
import subprocess
import unittest

import harness
import rdkafka
from life_workloads import command, flush

SECONDS_MAX = 60


class TableWatch(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(harness.Cluster(1, with_proxy=False))
        self.cluster.start()
        self.node = self.cluster.nodes[1]
        command(self.cluster, "kv create stock --partitions=1")

    def begin(self, name, *keys, value=b"1"):
        settings = {"retry.backoff.ms": 10, "transaction.timeout.ms": 600_000}
        producer = self.enterContext(rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, name, settings))
        producer.begin()
        self.write(producer, *keys, value=value)
        return producer

    def write(self, producer, *keys, value=b"1"):
        for key in keys:
            producer.produce("stock", value, key=key.encode(), headers=[("origin", b"test")])
        flush(producer)

    def end(self, name, action):
        action()
        harness.wait_for("the marker is written", lambda: "Complete" in command(self.cluster, f"txn describe {name}"))

    def put(self, key, value="1"):
        command(self.cluster, f"kv put stock {key} {value}")

    def watch(self, position="start"):
        """Return an iterator over 'KEY@VERSION>POSITION'."""
        lines = self.enterContext(self.node.get(f"/api/v1/tables/stock/watch?from={position}", SECONDS_MAX))
        # An idle stream sends two lines twice a second.
        changes = (json.loads(line[6:]) for _, line in zip(range(4 * SECONDS_MAX), lines) if line.startswith(b"data: "))
        return (f"{change['key']}@{change['version']}>{int(next(lines)[4:])}" for change in changes)

    def expect(self, watch, changes):
        self.assertEqual([next(watch, None) for _ in changes.split()], changes.split())

    def view(self, *version):
        words = [harness.program().parents[2] / "test/cluster/table_view", str(self.node.client), "stock", *map(str, version)]
        return subprocess.check_output(words, text=True, timeout=SECONDS_MAX).strip()

    def test_other_keys_pass(self):
        """table_watch: an open transaction delays only its keys, and a resumed watch misses nothing"""
        slow = self.begin("slow", "a", "b")
        watch = self.watch()
        self.put("c")
        self.expect(watch, "c@2>0")
        self.end("quick", self.begin("quick", "a", "d").commit)
        self.end("failed", self.begin("failed", "b", "e").abort)
        self.put("e")
        self.expect(watch, "d@4>0 e@9>0")
        resumed = self.watch(0)
        self.expect(resumed, "c@2>0 d@4>0 e@9>0")
        views = {4: "c@2", 5: "c@2", 6: "a@3 c@2 d@4", 10: "a@3 c@2 d@4 e@9"}
        self.assertEqual({version: self.view(version) for version in views}, views)
        self.assertIn("the log has offsets 0 to 10", self.view(11))

        self.end("slow", slow.commit)
        self.put("f")
        for stream in (watch, resumed):
            self.expect(stream, "a@0>1 a@3>1 b@1>6 f@11>12")
        self.expect(self.watch(1), "b@1>2 c@2>3 a@3>4 d@4>5 e@9>10 f@11>12")
        views[11] = "a@3 b@1 c@2 d@4 e@9"
        self.assertEqual({version: self.view(version) for version in views}, views)

    def test_from_a_pin(self):
        """table_watch: a watch from a pin returns the writes of the transactions that were open, and repeats nothing"""
        slow, failed = self.begin("slow", "a", "b"), self.begin("failed", "c")
        self.end("quick", self.begin("quick", "a", *"d" * 600).commit)  # This overwrites a@0.
        self.put("e")
        pin, version = self.view().split()
        with self.node.get("/api/v1/tables/stock", SECONDS_MAX) as response:
            self.assertEqual([json.load(response)["position"], version], [pin, pin])
        early = self.watch(pin)
        self.put("f")
        self.expect(early, "f@606>0")
        self.end("failed", failed.abort)
        self.end("slow", slow.commit)
        self.put("g")
        self.expect(early, "b@1>609 g@609>610")
        self.expect(self.watch(pin), "f@606>0 b@1>609 g@609>610")
        self.assertEqual(self.view(pin), "a@3 d@603 e@605")
        self.assertEqual(self.view(), "610 610")

    def test_memory_limit(self):
        """table_watch: a watch that cannot hold a transaction returns each change once, and then passes the next one"""
        watch = self.watch()
        large = self.begin("large", "a")
        self.put("b")
        self.expect(watch, "b@1>0")
        self.write(large, *"ccccc", value=b"x" * 900_000)
        self.put("d")
        self.end("large", large.commit)
        self.expect(watch, "a@0>2 c@2>3 c@3>4 c@4>5 c@5>6 c@6>7 d@7>8")
        self.begin("next", "e")
        self.put("f")
        self.expect(watch, "f@10>9")

    def test_purged_marker(self):
        """table_watch: a paused watch learns the outcomes of transactions whose markers were purged"""

        def next_key():
            self.assertTrue(select.select([watch.stdout], [], [], SECONDS_MAX)[0])
            return watch.stdout.readline().split()[1:2]

        def is_purged():
            self.put("hot", "x" * 20_000)
            try:
                logs = [path.read_bytes() for path in (self.node.data / "stock-0").glob("*.log")]
            except FileNotFoundError:  # Compaction has just replaced the file.
                return False
            return any(b"k-last" in log for log in logs) and not any(b"pyr.txn" in log for log in logs)

        command(self.cluster, "topic alter stock --segment-bytes=32KiB --delete-retention-ms=1ms")
        kept = self.begin("kept", "k-kept")
        pin = self.view().split()[0]
        lost = self.begin("lost", "k-lost")
        self.put("k-first")
        words = self.cluster.command("kv", "watch", "--from=start", "--prefix=k-", "stock")
        watch = self.enterContext(subprocess.Popen(words, stdout=subprocess.PIPE, bufsize=0))
        self.addCleanup(watch.kill)
        self.assertEqual(next_key(), [b"k-first"])
        harness.freeze(watch.pid)
        self.put("hot")  # This completes the pending fetch.
        self.end("kept", kept.commit)
        self.end("lost", lost.abort)
        self.put("k-last")
        harness.wait_for("the markers are purged", is_purged, SECONDS_MAX)
        watch.send_signal(signal.SIGCONT)
        self.assertEqual(next_key() + next_key(), [b"k-kept", b"k-last"])
        self.expect(self.watch(pin), "k-kept@0>1 k-first@2>3")
