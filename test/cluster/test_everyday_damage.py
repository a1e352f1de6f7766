# SPDX-License-Identifier: Apache-2.0
"""Tests the five most likely kinds of damage, and how much of an operator's work each needs.

A bad sector reads as zeros here. test_bad_sectors.py checks that a read error counts as the same.
"""

import re
import time
import unittest

import harness
import rdkafka

SECTOR_BYTES = 512
RECORD_BYTES = 20000  # Two records fill a segment.
SEGMENT_BYTES = "--segment-bytes=48KiB"


def value_of(number, size=RECORD_BYTES):
    return f"record {number} ".ljust(size, "x")


def break_sector(node, pattern, value):
    """Zero a sector in the middle of @value, in each file of @node that matches @pattern. Return how many have it."""
    places = [(path, at) for path in node.data.glob(pattern) if (at := path.read_bytes().find(value[:100].encode())) >= 0]
    for path, at in places:
        with path.open("r+b") as file:
            file.seek((at + len(value) // 2) // SECTOR_BYTES * SECTOR_BYTES)
            file.write(bytes(SECTOR_BYTES))
    return len(places)


class Fixture(unittest.TestCase):
    """Each test starts its own cluster."""

    def start(self, count, settings=None):
        self.cluster = self.enterContext(harness.Cluster(count, settings, with_proxy=False))
        self.node = self.cluster.nodes[1]
        self.cluster.start()

    def run_ok(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def produce(self, topic, values, *options):
        for value in values:
            self.run_ok("produce", "--compression=none", *options, topic, lines=value + "\n")

    def await_flush(self, topic, value):
        for node in self.cluster.nodes.values():
            harness.wait_for(
                "the flush", lambda node=node: any(value[:100].encode() in path.read_bytes() for path in node.data.glob(f"{topic}-0/*.log"))
            )

    def await_seal(self, topic):
        """Wait until the first segment of @topic is sealed on all nodes."""
        for node in self.cluster.nodes.values():
            harness.wait_for("the roll", lambda node=node: len(list(node.data.glob(f"{topic}-0/*.log"))) > 1)
        time.sleep(3)  # A node looks for segments to seal once a second, and nothing shows the result.

    def fill_orders(self, count):
        """Write @count records to the new topic `orders`, and return them."""
        values = [value_of(number) for number in range(count)]
        self.run_ok("topic", "create", SEGMENT_BYTES, "orders")
        self.produce("orders", values)
        self.await_flush("orders", values[-1])
        return values

    def expect_records(self, topic, values, *options):
        """Compare only the beginnings, so that a failure is readable."""
        found = self.run_ok("consume", *options, topic).splitlines()
        self.assertEqual([value[:12] for value in found], [value[:12] for value in values])
        self.assertTrue(found == values)

    def expect_transaction(self, *topics):
        with rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, "transfer") as producer:
            producer.begin()
            for topic in topics:
                producer.produce(topic, b"committed")
            producer.flush()
            producer.commit()

    def await_health(self):
        harness.wait_for("a healthy cluster", lambda: self.cluster.health.problems() == [])


class EverydayDamage(Fixture):
    def test_records_still_in_the_wal(self):
        """everyday damage: a single node repairs a bad sector in a segment from its WAL, and logs that"""
        self.start(1)
        values = self.fill_orders(4)
        self.cluster.stop()  # Empties the write cache.
        self.cluster.start()
        self.assertEqual(break_sector(self.node, "orders-0/*.log", values[1]), 1)

        harness.wait_for("the repair", lambda: self.cluster.type("consume", "orders").returncode == 0)

        self.expect_records("orders", values)
        harness.wait_for("the log line", lambda: re.search(r"log_repaired.*orders-0", self.node.log.read_text()))
        self.assertNotIn("records_lost", self.node.log.read_text())
        self.await_health()

    def test_power_cut_and_bad_sector(self):
        """everyday damage: after a power cut with bad sectors, a single node takes writes, and one command accepts all losses"""
        self.start(1, {"storage.shards": 1})
        small = [value_of(number, 2000) for number in range(3)]
        large = [value_of(number, 900000) for number in range(3, 12)]
        for topic in "orders", "images":
            self.run_ok("topic", "create", topic)
        self.produce("images", large[:-3])  # The node prepares the segment, so that the next ones bypass the WAL.
        self.await_flush("images", large[-4])
        self.produce("images", large[-3:])
        self.produce("orders", small)
        self.cluster.kill(1)
        for path in self.node.data.glob("orders-0/*.log"):  # No checkpoint has synced them.
            path.write_bytes(b"")
        self.assertEqual(break_sector(self.node, "wal/*/*.wal", small[1]), 1)
        self.assertGreater(break_sector(self.node, "images-0/*.log", large[-2]) + break_sector(self.node, "wal/*/*.wal", large[-2]), 0)

        self.cluster.start()

        self.produce("orders", ["new"])
        self.produce("images", ["new"])
        self.expect_transaction("orders", "images")
        for topic in "orders", "images":
            self.assertIn("damaged", self.cluster.type("consume", topic).stderr)
        harness.wait_for("both findings", lambda: len(self.cluster.health.problems()) == 2)
        self.assertIn("--all", self.cluster.health.problems()[0]["next"])

        output = self.run_ok("topic", "accept-loss", "--all")

        self.assertEqual(sorted(re.findall(r"(?m)^(\S+): dropping", output)), ["images-0", "orders-0"])
        self.expect_records("orders", [small[0], small[2], "new", "committed"])
        self.expect_records("images", [*large[:-2], large[-1], "new", "committed"])
        self.await_health()

    def test_old_data(self):
        """everyday damage: a bad sector in old data stops nothing else, and waits for a backup or for accept-loss"""
        self.start(1, {"storage.shards": 1, "storage.wal.file_bytes": 1 << 20, "storage.wal.files_max": 2})
        values = self.fill_orders(16)  # A checkpoint saves no snapshot of a log that is shorter than 256 KiB.
        self.run_ok("topic", "create", "filler")
        self.produce("filler", [value_of(0, 500000)] * 6)  # Data is old once a checkpoint has saved a snapshot after it.
        harness.wait_for("the snapshot", (self.node.data / "orders-0" / "replica.state").exists)
        backup = self.cluster.directory / "backup"
        self.run_ok("backup", "create", "--topic=orders", backup)

        for remedy, lost_count in (("backup", "fill", backup), 0), (("topic", "accept-loss", "--all"), 1):
            self.cluster.stop()
            self.node.forget_wal()
            self.assertEqual(break_sector(self.node, "orders-0/*.log", values[0]), 1)
            self.cluster.start()

            self.cluster.health.expect("records_damaged", "consume", "orders")
            self.produce("orders", ["new"])
            self.expect_transaction("orders")
            values += ["new", "committed"]
            self.expect_records("orders", values[1:], "--from=1")
            self.assertNotIn("records_lost", self.node.log.read_text())

            self.run_ok(*remedy)

            self.expect_records("orders", values[lost_count:])
            self.await_health()

    def test_lost_disk_and_bad_sector(self):
        """everyday damage: if one disk is lost and another has a bad sector in a compacted topic, both heal from the third"""
        self.start(3)
        self.run_ok("topic", "create", SEGMENT_BYTES, "--compact", "--min-cleanable-dirty-ratio=0.01", "users")
        values = [value_of(number) for number in range(10)]
        for number, value in enumerate(values):
            self.produce("users", [value], f"--key={'obsolete' if number < 2 else number}")
        self.await_flush("users", values[-1])
        damaged = self.cluster.nodes[2]

        def has_value(node, value):
            return any(value.encode() in path.read_bytes() for path in node.data.glob("users-0/*.log"))

        harness.wait_for("the compaction", lambda: not any(has_value(node, values[0]) for node in self.cluster.nodes.values()))
        self.cluster.stop()
        self.node.data.rename(self.node.directory / "lost")
        damaged.forget_wal()
        self.assertEqual(break_sector(damaged, "users-0/*.log", values[1]), 1)

        self.cluster.start()

        for node in damaged, self.node:  # Only a read finds the damage before the next scrub, so let each node serve one.
            harness.wait_for(
                f"the records on node {node.number}",
                lambda node=node: (
                    self.cluster.type("cluster", "transfer", f"--to={node.number}", "users-0").returncode == 0
                    and self.cluster.type("consume", "users").returncode == 0
                    and has_value(node, values[1])
                ),
            )
            self.expect_records("users", values[1:])
        self.assertEqual([node.number for node in self.cluster.nodes.values() if "records_lost" in node.log.read_text()], [])
        self.await_health()

    @harness.nightly
    def test_old_segment_deleted_everywhere(self):
        """everyday damage: if an old segment is deleted on all nodes, none stops, and `why` offers a trim within a minute"""
        self.start(3)
        values = self.fill_orders(6)
        self.await_seal("orders")

        for node in self.cluster.nodes.values():
            for path in node.data.glob(f"orders-0/{0:020}.*"):
                path.unlink()

        def find_advice():
            return [one for one in self.cluster.health.problems() or [] if one["kind"] == "records_damaged"]

        (problem,) = harness.wait_for("the finding", find_advice, seconds_max=60)
        self.assertIn("the records at offsets 0 to 1", problem["what"])
        self.produce("orders", ["new"])
        self.expect_records("orders", [*values[2:], "new"], "--from=2")

        self.run_ok(*re.search(r"`pyralog (topic trim .*?)`", problem["next"])[1].split())

        self.expect_records("orders", [*values[2:], "new"])
        self.await_health()
        for node in self.cluster.nodes.values():
            node.must_run()
