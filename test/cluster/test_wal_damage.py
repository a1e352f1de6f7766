# SPDX-License-Identifier: Apache-2.0
"""Tests that nodes start and serve after damage to the files outside their logs' directories."""

import json
import re
import shutil
import subprocess
import unittest

import harness
import rdkafka

BLOCK_BYTES = 4096
ROUNDS = 5


def value_of(round_):
    return f"value of round {round_}"


def zero_wal(node, value, blocks=1):
    """Zero @blocks of the WAL of the stopped @node, from the one that holds @value on."""
    for path in node.data.glob("wal/*/*.wal"):
        at = path.read_bytes().find(value.encode())
        if at >= 0:
            with path.open("r+b") as file:
                file.seek(at // BLOCK_BYTES * BLOCK_BYTES)
                file.write(bytes(blocks * BLOCK_BYTES))
            return
    raise ValueError(f"{value} is in no WAL file")


def flip_wal(node, value):
    """Damage one byte of @value in the WAL of the stopped @node."""
    (path,) = (path for path in node.data.glob("wal/*/*.wal") if value.encode() in path.read_bytes())
    with path.open("r+b") as file:
        file.seek(path.read_bytes().find(value.encode()))
        file.write(b"#")


def segments_of(node):
    return list(node.data.glob("orders-0/*.log"))


def run_offline(*words):
    return subprocess.run([harness.program(), *words], capture_output=True, text=True, check=False)


class WalDamage(unittest.TestCase):
    """Each test starts its own cluster, and writes one record at a time."""

    def start(self, count, *options):
        self.cluster = harness.Cluster(count, with_proxy=False)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.assertEqual(self.cluster.type("topic", "create", *options, "orders").stderr, "")
        for round_ in range(ROUNDS):
            self.produce(round_)

    def produce(self, round_):
        self.assertEqual(self.cluster.type("produce", "orders", lines=value_of(round_) + "\n").stderr, "")

    def consume(self, *options):
        done = self.cluster.type("consume", "--json", *options, "orders")
        return [(row["offset"], row["value"]) for row in map(json.loads, done.stdout.splitlines())], done

    def check_complete(self):
        self.produce(ROUNDS)
        self.assertEqual(self.consume()[0], [(round_, value_of(round_)) for round_ in range(ROUNDS + 1)])

    def check_possible_loss(self):
        self.produce(ROUNDS)
        harness.wait_for("the finding", lambda: "accept-loss orders-0" in self.cluster.type("why").stdout)
        self.assertIn("a safety margin", " ".join(self.cluster.type("why").stdout.split()))
        self.assertRegex(self.cluster.type("topic", "accept-loss", "orders-0").stdout, r"skipping offsets .* safety margin.*\nDone")
        harness.wait_for("reads pass the gap", lambda: len(self.consume()[0]) == ROUNDS + 1)
        self.assertGreater(self.consume()[0][-1][0], ROUNDS)

    def crash_after_flush(self, node):
        harness.wait_for("the flush", lambda: any(value_of(ROUNDS - 1).encode() in path.read_bytes() for path in segments_of(node)))
        self.cluster.kill(node.number)

    def test_small_files_and_clean_wal(self):
        """WAL damage: a stopped node needs neither its WAL files nor the first copies of its small files"""
        self.start(1)
        data = self.cluster.nodes[1].data
        self.cluster.stop()
        small = [path.with_suffix("") for path in data.rglob("*.copy") if "wal" in path.parts or path.parent == data]
        for path in small + list(data.glob("wal/*/*.wal")) + list(data.glob("wal/*/notes")) + [data / "lock"]:
            path.unlink()

        self.cluster.start()

        self.check_complete()
        self.assertEqual([path for path in small if not path.exists()], [])

    def test_records_in_the_segment(self):
        """WAL damage: a single node takes the records of a hole from their segment"""
        self.start(1)
        node = self.cluster.nodes[1]
        self.crash_after_flush(node)
        zero_wal(node, value_of(2))

        self.cluster.start()

        self.check_complete()
        self.assertIn("wal_repaired", node.log.read_text())
        self.assertEqual(len(list(node.data.glob("wal/*/*.damaged"))), 1)

    def test_zeros_up_to_the_end(self):
        """WAL damage: a single node keeps the records in its segment although zeros hide the WAL's end, and reports what may follow"""
        self.start(1)
        node = self.cluster.nodes[1]
        self.crash_after_flush(node)
        zero_wal(node, value_of(2), blocks=64)

        self.cluster.start()

        self.check_possible_loss()

    def check_open_transaction(self, damaged, accept_loss):
        """Damage the record @damaged while a transaction is open in two topics, and check that none of it commits."""
        cluster = self.enterContext(harness.Cluster(1, {"storage.accept_loss": accept_loss}))
        cluster.start()
        node, topics = cluster.nodes[1], ("debits", "credits")
        for topic in topics:
            cluster.type("topic", "create", topic)
        producer = self.enterContext(rdkafka.TransactionalProducer(cluster.kafka_bootstrap, "transfer"))
        producer.begin()
        for topic in reversed(topics):
            producer.produce(topic, f"half of a transfer in {topic}".encode())
            producer.flush()
        for round_ in range(ROUNDS):
            cluster.type("produce", "debits", lines=value_of(round_) + "\n")
        cluster.kill(1)
        for path in node.data.glob("debits-0/*.log"):  # No checkpoint has synced them, so a power failure could empty them.
            path.write_bytes(b"")
        flip_wal(node, damaged)
        cluster.start()
        if not accept_loss:
            harness.wait_for("the finding", lambda: "accept-loss debits-0" in cluster.type("why").stdout)
            self.assertEqual(cluster.type("topic", "accept-loss", "debits-0").returncode, 0)
        harness.wait_for("the loss is accepted", lambda: "records_lost" in node.log.read_text())

        self.assertRaisesRegex(rdkafka.KafkaError, "(?i)fenced|epoch", producer.commit)

        self.assertIn("aborted the transaction 'transfer'", node.log.read_text())
        for topic in topics:
            cluster.type("produce", topic, lines="last\n")
            consumed = harness.wait_for("the abort", lambda: "last" in (text := cluster.type("consume", topic).stdout) and text)
            self.assertNotIn("half", consumed)

    def test_open_transaction(self):
        """WAL damage: a transaction that is open at the loss is aborted in all of its partitions, and its producer learns it"""
        for damaged, accept_loss in (value_of(2), False), ("half of a transfer in debits", True):
            with self.subTest(damaged=damaged, accept_loss=accept_loss):
                self.check_open_transaction(damaged, accept_loss)

    def test_only_copy(self):
        """WAL damage: without another copy, readers get an error at the lost record, and the others keep their offsets"""
        self.start(1)
        node = self.cluster.nodes[1]
        self.cluster.kill(1)
        for path in segments_of(node):  # No checkpoint has synced them, so a power failure could empty them.
            path.write_bytes(b"")
        zero_wal(node, value_of(2))

        self.cluster.start()

        self.produce(ROUNDS)
        rows = [(round_, value_of(round_)) for round_ in range(ROUNDS + 1)]
        before, done = self.consume()
        self.assertEqual(before, rows[:2])
        self.assertNotEqual(done.returncode, 0)
        self.assertEqual(self.consume("--from=3")[0], rows[3:])
        self.assertIn("accept-loss orders-0", self.cluster.type("why").stdout)
        self.assertEqual(self.cluster.type("topic", "accept-loss", "--dry-run", "orders-0").returncode, 0)
        self.assertIn("dropping", self.cluster.type("topic", "accept-loss", "orders-0").stdout)
        harness.wait_for("reads pass the gap", lambda: self.consume()[0] == rows[:2] + rows[3:])

    @harness.nightly
    def test_with_a_lost_disk(self):
        """WAL damage: if the only other copy was on a lost disk, the advice of why brings back a leader, and no offset is used again"""
        self.start(3)
        self.cluster.stop(3)
        self.produce(ROUNDS)
        self.produce(ROUNDS + 1)
        self.cluster.kill(1, 2)
        for path in segments_of(self.cluster.nodes[1]):  # No checkpoint has synced them.
            path.write_bytes(b"")
        zero_wal(self.cluster.nodes[1], value_of(ROUNDS))
        shutil.rmtree(self.cluster.nodes[2].data)

        self.cluster.launch()

        harness.wait_for("the advice", lambda: "cluster elect --without=2" in self.cluster.type("why", "--json", "orders").stdout)
        self.assertEqual(self.cluster.type("cluster", "elect", "--without=2", "--accept-loss").returncode, 0)
        harness.wait_for("the finding", lambda: "accept-loss orders-0" in self.cluster.type("why", "--json").stdout)
        self.assertIn("dropping", self.cluster.type("topic", "accept-loss", "orders-0").stdout)
        self.produce(ROUNDS + 2)
        rows, _ = self.consume()
        self.assertEqual(rows[:ROUNDS], [(round_, value_of(round_)) for round_ in range(ROUNDS)])
        self.assertGreaterEqual(rows[-1], (ROUNDS + 2, value_of(ROUNDS + 2)))

    def test_own_state(self):
        """WAL damage: a change to a single node's metadata survives the loss of a block of the WAL"""
        self.start(1)
        node = self.cluster.nodes[1]
        self.assertEqual(self.cluster.type("topic", "create", "payments").stderr, "")
        self.produce(ROUNDS)
        self.cluster.kill(1)
        for path in node.data.glob("__meta-0/*.log*"):
            if b"payments" in (data := path.read_bytes()):  # On a full disk, the change would be only in the WAL.
                path.write_bytes(data.replace(b"payments", bytes(8)))
        zero_wal(node, "payments")

        self.cluster.start()

        self.assertIn("payments", self.cluster.type("topic", "list").stdout)

    def test_without_the_wal_directory(self):
        """WAL damage: without wal/, the advice of `log verify` exports the records"""
        self.start(1)
        data = self.cluster.nodes[1].data
        self.cluster.stop()
        shutil.rmtree(data / "wal")

        report = run_offline("log", "verify", data).stdout
        export = run_offline(*re.search(r"'pyralog (log dump [^']*)'", report)[1].split())

        self.assertIn("orders-0", report)
        for round_ in range(ROUNDS):
            self.assertIn(value_of(round_), export.stdout)

    def fail_to_start(self, node):
        """Start @node, which must exit, and return its last message."""
        node.launch()
        harness.wait_for("the node exits", lambda: not node.is_running())
        return node.log.read_text().splitlines()[-1]

    def test_advice_to_put_the_wal_directory_back(self):
        """WAL damage: a node that has refused to start without wal/ starts when that is back"""
        self.start(1)
        node = self.cluster.nodes[1]
        self.cluster.kill(1)
        moved = (node.data / "wal").rename(node.data.with_name("moved"))

        self.assertIn("put back any files that were moved", self.fail_to_start(node))
        shutil.move(moved, node.data / "wal")
        self.cluster.start()

        self.check_complete()

    def test_advice_without_a_checkpoint(self):
        """WAL damage: the advice of a single node that has lost its checkpoint restores the backup and exports the newer records"""
        self.start(1)
        node = self.cluster.nodes[1]
        backup = node.data.with_name("backup")
        self.assertEqual(self.cluster.type("backup", "create", backup).returncode, 0)
        self.produce(ROUNDS + 1)
        self.cluster.stop()
        for path in node.data.glob("wal/*/checkpoint*"):
            path.unlink()

        advice = self.fail_to_start(node)
        self.assertIn(f"move '{node.data}' away, start this node with an empty directory", advice)
        old = node.data.rename(node.data.with_name("old"))
        self.cluster.start()
        restore, export = re.findall(r"'pyralog ([^']*)'", advice)

        self.assertEqual(self.cluster.type(*restore.replace("BACKUP", str(backup)).split()).returncode, 0)
        self.check_complete()
        self.assertIn(value_of(ROUNDS + 1), run_offline(*export.replace("OLD_DIR", str(old)).split()).stdout)

    def test_deleted_after_a_crash(self):
        """WAL damage: without the WAL of a crash, a single node keeps its segments and reports a possible loss"""
        self.start(1)
        node = self.cluster.nodes[1]
        self.assertEqual(self.cluster.type("consume", "--group=readers", "--count=1", "orders").returncode, 0)
        self.crash_after_flush(node)
        for path in node.data.glob("wal/*/*.wal"):
            path.unlink()

        self.cluster.start()

        self.check_possible_loss()
        self.assertIn("may have lost the last offset commits", " ".join(self.cluster.type("why").stdout.split()))
