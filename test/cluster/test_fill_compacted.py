# SPDX-License-Identifier: Apache-2.0
"""Tests `pyralog backup fill` for damage in the compacted part of a topic or a table, or among transactions."""

import json
import shutil
import unittest

import harness
import rdkafka

KEYS = [f"key{number:03}" for number in range(1200)]  # More than the smallest offset map holds.
DELETED, UPDATED, UPDATED_LATER = KEYS[0:10], KEYS[10:20], KEYS[20:30]
ABORT_KEY = b"\x08\0\0\0\0"  # The key of an abort marker, after its length.
COMPACT_SOON = ("--segment-bytes=64KiB", "--min-cleanable-dirty-ratio=0.01")


class FillCompacted(unittest.TestCase):
    def succeed(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def write(self, keys, value, compression="none"):
        lines = "".join(f"{key}:{value}\n" for key in keys)
        self.succeed("produce", "--key-delimiter=:", "--tombstone", f"--compression={compression}", "users", lines=lines)

    def write_transactions(self):
        with rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, "writer") as producer:
            for key, end in ((b"committed", producer.commit), (b"aborted", producer.abort)):
                producer.begin()
                producer.produce("users", b"value", key=key)
                producer.flush()
                end()

    def records(self):
        """Return the records with values. A fill may put back tombstones that were purged."""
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

    def start(self, count, *options, ends_with_tombstone=False):
        """Make the backups `stale`, which lacks tombstones, and `recent`, which lacks only later values."""
        self.cluster = self.enterContext(harness.Cluster(count, with_proxy=False))
        self.cluster.start()
        self.stale, self.recent = (self.cluster.directory / name for name in ("stale", "recent"))
        self.succeed("topic", "create", *options, *COMPACT_SOON, "users")
        self.write_transactions()
        self.write(KEYS[:40], "first-" + "1" * 100)
        self.write(KEYS[40:] + UPDATED, "second", compression="lz4")
        self.succeed("backup", "create", self.stale)
        self.write(DELETED[:-1] if ends_with_tombstone else DELETED, "")
        self.write(UPDATED, "third")
        if ends_with_tombstone:
            self.write(DELETED[-1:], "")
        shutil.copytree(self.stale, self.recent)
        self.succeed("backup", "create", self.recent)
        self.write(UPDATED_LATER, "fourth")
        self.succeed("topic", "alter", "--delete-retention-ms=1", "users")
        self.compact_until(lambda data: DELETED[0].encode() not in data and data.count(b"first-") == 10)

    def damage(self, is_deleted=False):
        """Destroy the start of the first segment, or all of it, on every node."""
        self.cluster.stop()
        for node in self.cluster.nodes.values():
            node.forget_wal()
            first = min(node.data.glob("users-0/*.log"))
            with first.open("r+b") as file:
                file.write(bytes(4096))
            for path in first.parent.glob(first.stem + ".*") if is_deleted else []:
                path.unlink()
        self.cluster.start()
        self.cluster.health.expect("records_damaged", "consume", "users")

    def check_fill(self, is_deleted=False):
        before = self.records()
        self.damage(is_deleted)

        self.assertRegex(
            self.cluster.type("backup", "fill", "--accept-loss", self.stale).stderr, "could bring back deleted keys; use a newer one"
        )
        self.assertRegex(self.succeed("backup", "fill", self.recent), r"users: filled in [\d,]+ records")

        self.assertEqual(self.records(), before)
        harness.wait_for("health", lambda: self.cluster.type("why").returncode == 0)
        self.assertNotIn("records_lost", "".join(node.log.read_text() for node in self.cluster.nodes.values()))

    def test_topic(self):
        """fill: a compacted topic gets back exactly the records that it had, and no deleted key"""
        self.start(1, "--compact")
        self.check_fill()

    def test_backup_ends_with_a_tombstone(self):
        """fill: a backup that ends with a tombstone is enough, even after that tombstone was purged"""
        self.start(1, "--compact", ends_with_tombstone=True)
        self.check_fill()

    def test_restored_topic(self):
        """fill: a compacted topic takes its records from the backup that it was restored from"""
        self.cluster = self.enterContext(harness.Cluster(1, with_proxy=False))
        self.cluster.start()
        backup = self.cluster.directory / "backup"
        self.succeed("topic", "create", "--compact", *COMPACT_SOON, "users")
        self.write(KEYS[:40], "first-" + "1" * 100)
        self.write(KEYS[40:], "second-" + "2" * 60)
        self.write(["last"], "3" * 70000)
        self.succeed("backup", "create", backup)
        self.succeed("topic", "delete", "users")
        self.succeed("backup", "restore", "--topic=users", backup)
        self.write(DELETED, "")
        self.compact_until(lambda data: data.count(b"first-") == 30)
        harness.wait_for("the cache to drop the deleted keys", lambda: self.records()[0][1] not in DELETED)
        before = self.records()
        self.damage()

        self.assertRegex(self.succeed("backup", "fill", backup), r"users: filled in [\d,]+ records")

        self.assertEqual(self.records(), before)

    def test_lost_directory(self):
        """fill: a compacted topic without transactions comes back after its whole directory was lost"""
        self.cluster = self.enterContext(harness.Cluster(1, with_proxy=False))
        self.cluster.start()
        backup = self.cluster.directory / "backup"
        self.succeed("topic", "create", "--compact", *COMPACT_SOON, "users")
        self.write(KEYS[:40], "first-" + "1" * 100)
        self.write(DELETED, "second")
        self.compact_until(lambda data: data.count(b"first-") == 30)
        # A log counts as compacted only once a whole compaction has ended. The start of the next one proves that.
        self.write(UPDATED, "second")
        self.compact_until(lambda data: data.count(b"first-") == 20)
        self.write(["last"], "3")
        self.cluster.stop()  # The write cache may still have the records from before the compaction.
        self.cluster.start()
        before = self.records()
        self.succeed("backup", "create", backup)
        self.cluster.stop()
        self.cluster.nodes[1].forget_wal()
        shutil.rmtree(self.cluster.nodes[1].data / "users-0")
        self.cluster.start()

        self.assertRegex(self.succeed("backup", "fill", backup), r"users: filled in [\d,]+ records")

        self.assertEqual(self.records(), before)

    def test_accept_loss_setting(self):
        """fill: its search for damage does not make storage.accept_loss drop the records"""
        self.start(1, "--compact")
        self.succeed("config", "set", "storage.accept_loss=true")
        refused = self.cluster.type("backup", "fill", self.recent)
        self.assertEqual(refused.returncode, 2, refused.stderr)
        self.assertIn("config set storage.accept_loss=false", refused.stderr)

    @harness.nightly
    def test_three_replicas(self):
        """fill: three replicas with the same damage in a compacted segment get it back"""
        self.start(3, "--compact")
        self.check_fill()

    def test_table(self):
        """fill: a table that has lost a compacted segment serves its latest values again, also after a restart"""
        self.start(1, "--table")
        self.succeed("backup", "create", self.recent)  # The segment also has the later values.
        before = self.succeed("kv", "scan", "users")

        self.check_fill(is_deleted=True)

        for _ in range(2):
            harness.wait_for("the table", lambda: self.cluster.type("kv", "scan", "users").stdout == before)
            self.cluster.kill(1)
            self.cluster.start()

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
