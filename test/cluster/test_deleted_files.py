# SPDX-License-Identifier: Apache-2.0
"""Tests what a node does if its files are deleted while it runs."""

import json
import shutil

import harness
from test_everyday_damage import Fixture


class DeletedFiles(Fixture):
    def write_until_exit(self):
        """Write numbered records until the node exits, and return the acknowledged ones."""
        acknowledged = []

        def write():
            value = f"unnoticed {len(acknowledged)}"
            if self.cluster.type("produce", "--timeout=2s", "orders", lines=value + "\n").returncode == 0:
                acknowledged.append(value)
            return not self.node.is_running()

        harness.wait_for("the exit", write)
        self.assertEqual(self.node.process.wait(), 1)
        self.assertIn("start the node again", self.node.log_tail())
        return acknowledged

    def consume_offsets(self):
        return {row["value"]: row["offset"] for row in map(json.loads, self.run_ok("consume", "--json", "orders").splitlines())}

    def test_wal(self):
        """deleted files: without its WAL, a node saves the records of all shards and exits"""
        self.start(1, {"storage.shards": 2})
        self.run_ok("topic", "create", "orders")
        self.run_ok("topic", "create", "--partitions=4", "idle")
        self.produce("idle", ["old"])

        self.cluster.pause(1)  # The node would restore a directory while rmtree() is emptying it.
        shutil.rmtree(self.node.data / "wal")
        self.cluster.resume(1)

        values = self.write_until_exit()
        self.assertIn("has saved all records", self.node.log_tail())
        self.cluster.start()
        self.assertEqual(self.run_ok("consume", "orders").splitlines()[: len(values)], values)
        self.expect_records("idle", ["old"])
        self.assertNotRegex(self.node.log.read_text(), "wal_lost|log_damaged")
        self.await_health()

    def test_active_segment(self):
        """deleted files: without its active segment, a node exits, and then reports what the WAL does not have"""
        self.start(1)
        self.run_ok("topic", "create", "orders")
        self.produce("orders", ["x" * 10000])
        self.cluster.stop()
        self.node.forget_wal()
        self.cluster.start()

        for path in self.node.data.glob(f"orders-0/{0:020}.*"):
            path.unlink()

        values = self.write_until_exit()
        self.cluster.start()
        (problem,) = self.cluster.health.expect("records_damaged", "consume", "orders")
        self.assertIn("the record at offset 0", problem["what"])
        self.cluster.health.follow_advice()
        offsets = self.consume_offsets()
        self.assertEqual([offsets[value] for value in values], list(range(1, len(values) + 1)))

    def delete_first_segment(self, pattern, *numbers):
        for number in numbers:
            for path in self.cluster.nodes[number].data.glob(f"orders-0/{0:020}.{pattern}"):
                path.unlink()

    def start_with_sealed_segments(self, count):
        self.start(count, {"storage.scrub.interval_ms": 2000})  # Otherwise, finding a deletion takes up to 30 s.
        values = self.fill_orders(6)
        self.cluster.stop()  # Seals the segments, and empties the write caches.
        for node in self.cluster.nodes.values():
            node.forget_wal()
        self.cluster.start()
        return values

    def test_sealed_segment_with_a_peer(self):
        """deleted files: a running node copies a deleted sealed segment from a peer"""
        values = self.start_with_sealed_segments(3)
        first = self.node.data / f"orders-0/{0:020}.log"

        self.delete_first_segment("*", 1)

        def read_from_node():
            self.node.must_run()
            self.cluster.type("cluster", "transfer", "--to=1", "orders-0")
            self.expect_records("orders", values)
            return first.exists() and values[0].encode() in first.read_bytes()

        harness.wait_for("the copy", read_from_node)
        self.await_health()

    def test_sealed_segment_without_a_copy(self):
        """deleted files: accept-loss gets past a deleted sealed segment, without a restart"""
        for count, pattern in (1, "log"), (1, "*"), (3, "*"):
            with self.subTest(nodes=count, files=pattern):
                values = self.start_with_sealed_segments(count)

                self.delete_first_segment(pattern, *self.cluster.nodes)

                harness.wait_for("the finding", self.cluster.health.problems)
                self.cluster.health.expect("records_damaged", "consume", "orders")
                self.produce("orders", ["new"])
                self.cluster.health.follow_advice()
                self.expect_records("orders", [*values[2:], "new"])
                self.cluster.stop()
