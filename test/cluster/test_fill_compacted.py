# SPDX-License-Identifier: Apache-2.0
"""Tests `pyralog backup fill` for damage in the compacted part of a topic, or among transactions."""

import json
import unittest

import harness
import rdkafka

KEYS = [f"key{number:03}" for number in range(40)]
ABORT_KEY = b"\x08\0\0\0\0"  # The key of an abort marker, after its length.
COMPACT_SOON = ("--segment-bytes=64KiB", "--min-cleanable-dirty-ratio=0.01")


class FillCompacted(unittest.TestCase):
    def succeed(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def write(self, keys, value):
        lines = "".join(f"{key}:{value}\n" for key in keys)
        self.succeed("produce", "--key-delimiter=:", "--tombstone", "users", lines=lines)

    def write_transactions(self):
        with rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, "writer") as producer:
            for key, end in ((b"committed", producer.commit), (b"aborted", producer.abort)):
                producer.begin()
                producer.produce("users", b"value", key=key)
                producer.flush()
                end()

    def records(self):
        rows = map(json.loads, self.succeed("consume", "--json", "users").splitlines())
        return [(row["offset"], row["key"], row["value"]) for row in rows if row["value"] and row["key"] != "filler"]

    def compact_until(self, condition):
        """Roll segments until every replica has compacted them, so that @condition holds for their bytes."""

        def is_compacted():
            self.write(["filler"], "f" * 70000)
            try:
                return all(
                    condition(b"".join(path.read_bytes() for path in node.data.glob("users-0/*.log")))
                    for node in self.cluster.nodes.values()
                )
            except FileNotFoundError:
                return False

        harness.wait_for("the compaction", is_compacted, 120)

    def start(self):
        """Make a backup, and then compact away half of its keys."""
        self.cluster = self.enterContext(harness.Cluster(1, with_proxy=False))
        self.cluster.start()
        self.backup = self.cluster.directory / "backup"
        self.succeed("topic", "create", "--compact", *COMPACT_SOON, "users")
        self.write(KEYS, "first-" + "1" * 100)
        self.succeed("backup", "create", self.backup)
        self.write(KEYS[:10], "")
        self.compact_until(lambda data: data.count(b"first-") == 30)
        # A log counts as compacted only once a whole compaction has ended. The start of the next one proves that.
        self.write(KEYS[10:20], "")
        self.compact_until(lambda data: data.count(b"first-") == 20)

    def damage(self):
        """Destroy the start of the first segment."""
        self.cluster.stop()
        node = self.cluster.nodes[1]
        node.forget_wal()
        with min(node.data.glob("users-0/*.log")).open("r+b") as file:
            file.write(bytes(4096))
        self.cluster.start()
        self.cluster.health.expect("records_damaged", "consume", "users")

    def test_compacted_topic(self):
        """fill: a compacted segment is refused, and both of the ways that the message names work"""
        self.start()
        self.damage()

        refused = self.cluster.type("backup", "fill", "--accept-loss", self.backup)

        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("could bring back deleted keys; restore the whole backup instead, or accept the loss", refused.stderr)
        self.succeed("backup", "restore", "--topic=users", "--as=copy", self.backup)
        self.assertEqual(len(self.succeed("consume", "copy").splitlines()), len(KEYS))
        self.succeed("topic", "accept-loss", "--yes", "users")
        self.assertEqual(self.records(), [])

    def test_accept_loss_setting(self):
        """fill: its search for damage does not make storage.accept_loss drop the records"""
        self.start()
        self.succeed("config", "set", "storage.accept_loss=true")
        refused = self.cluster.type("backup", "fill", self.backup)
        self.assertEqual(refused.returncode, 2, refused.stderr)
        self.assertIn("config set storage.accept_loss=false", refused.stderr)

    def test_only_a_marker(self):
        """fill: --accept-loss passes a segment of which only a marker is damaged, and fills the next one"""
        self.cluster = self.enterContext(harness.Cluster(1, with_proxy=False))
        self.cluster.start()
        backup = self.cluster.directory / "backup"
        self.succeed("topic", "create", "--segment-bytes=64KiB", "users")
        self.write_transactions()
        for key in ("padding", "damaged", "last"):
            self.write([key], "v" * 40000)
        before = self.records()
        self.succeed("backup", "create", backup)
        self.cluster.stop()
        self.cluster.nodes[1].forget_wal()
        for path in self.cluster.nodes[1].data.glob("users-0/*.log"):
            path.write_bytes(path.read_bytes().replace(ABORT_KEY, ABORT_KEY[:-1] + b"\7", 1).replace(b"damaged", b"DAMAGED"))
        self.cluster.start()

        self.assertIn("add --accept-loss", self.cluster.type("backup", "fill", backup).stderr)
        self.assertIn("users: filled in 1 record", self.succeed("backup", "fill", "--accept-loss", backup))

        self.assertEqual(self.records(), before)
