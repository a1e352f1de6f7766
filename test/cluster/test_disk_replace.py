# SPDX-License-Identifier: Apache-2.0
"""Tests recovery from lost, rolled-back and corrupted disks, and adding a node to a cluster."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import time
import unittest
from pathlib import Path

import clients
import harness
import kafka_raw
import wire

PARALLEL_COUNT = 3  # See harness/run.py.
SECONDS_MAX = 120
PARTITIONS = 6
TRIES_SECONDS = 4  # Longer than a sole replica's startup delay.
RECORDS = 300  # Records per call of produce().


class Disk(unittest.TestCase):
    """Runs CLI commands against a three-node cluster."""

    def setUp(self):
        self.cluster = harness.Cluster(3, with_proxy=False)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.server = "--server=" + ",".join(str(node.client) for node in self.cluster.nodes.values())

    def run_one(self, *words, lines=""):
        return self.cluster.type(*words, lines=lines)

    def produce(self, first, width=1):
        """Produce RECORDS consecutive numbers starting at @first, and wait for the acknowledgements."""
        lines = "".join(f"{number:0{width}}\n" for number in range(first, first + RECORDS))
        done = self.run_one("produce", "orders", lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)

    def check_rounds(self, count, *options):
        """Check that the only partition holds the output of @count produce() calls, in order."""
        read = self.run_one("consume", "--json", *options, "orders")
        self.assertEqual([int(json.loads(line)["value"]) for line in read.stdout.splitlines()], list(range(count * RECORDS)))

    def is_healthy(self):
        """Return whether the cluster can tolerate the loss of any one node."""
        return self.run_one("cluster", "check").returncode == 0

    def lose_disk(self, number):
        self.cluster.kill(number)
        shutil.rmtree(self.cluster.nodes[number].data)

    def test_empty_directory(self):
        """disk: a node rejoins with an empty data directory, after which another node may fail"""
        self.assertEqual(self.run_one("topic", "create", f"--partitions={PARTITIONS}", "orders").returncode, 0)
        self.produce(0)
        for round_, number in enumerate((1, 3), 1):  # The node that bootstrapped the cluster, then another.
            self.lose_disk(number)
            self.produce(round_ * RECORDS)
            self.cluster.launch(number)
            harness.wait_for(f"node {number} is in sync", self.is_healthy, SECONDS_MAX)
        self.cluster.kill(2)  # The only node that still has its original disk.

        self.produce(3 * RECORDS)
        read = self.run_one("consume", "--json", "orders")
        values = sorted(int(json.loads(line)["value"]) for line in read.stdout.splitlines())

        self.assertEqual(values, list(range(4 * RECORDS)), self.cluster.log_tail())

    @harness.nightly
    def test_full_write_quorum(self):
        """disk: topics whose write quorum needs the lost disk heal without a forced election"""
        self.assertEqual(self.run_one("topic", "create", "--write-quorum=3", "orders").returncode, 0)
        self.assertEqual(self.run_one("topic", "create", "--replication-factor=2", "--partitions=3", "pairs").returncode, 0)
        self.produce(0)
        self.assertEqual(self.run_one("produce", "pairs", lines="a\n").returncode, 0)

        self.lose_disk(1)
        self.cluster.launch(1)

        harness.wait_for("why reports no problems", lambda: self.run_one("why").returncode == 0, SECONDS_MAX)
        self.produce(RECORDS)
        self.check_rounds(2)
        self.assertEqual(self.run_one("consume", "pairs").stdout, "a\n")

        self.lose_disk(2)  # This node is not replaced, so an operator must declare it lost.
        harness.wait_for(
            "a forced election without --accept-loss",
            lambda: "continues without them: no records are lost" in self.run_one("cluster", "elect", "--without=2", "orders").stdout,
            SECONDS_MAX,
        )
        self.produce(2 * RECORDS)
        self.check_rounds(3)

    def test_old_backup(self):
        """disk: a node restored from an old backup stays out of replication, is not ready, and rejoins as `why` says"""
        self.assertEqual(self.run_one("topic", "create", "orders").returncode, 0)
        self.produce(0)
        harness.wait_for("node 3 has a copy to grow old", self.is_healthy, SECONDS_MAX)
        self.cluster.kill(3)
        data = Path(self.cluster.nodes[3].data)
        older = data.with_name("older")
        shutil.copytree(data, older)
        self.cluster.launch(3)
        self.produce(RECORDS)
        self.assertEqual(self.run_one("topic", "create", "later").returncode, 0)
        harness.wait_for("node 3 is in sync", self.is_healthy, SECONDS_MAX)

        self.lose_disk(3)
        shutil.copytree(older, data)
        self.cluster.launch(3)

        harness.wait_for("why blames the disk of node 3, and nothing else", lambda: self.blamed() == [("disk_rolled_back", 3)])
        harness.wait_for("node 3 is not ready", lambda: "no usable metadata" in self.cluster.nodes[3].status()["unready"])
        self.assertFalse(self.cluster.nodes[3].is_ready())
        self.produce(2 * RECORDS)  # The other nodes continue, and node 3 redirects clients to them.
        with self.cluster.connect(3) as client:
            asked = {
                "log": clients.find_partition(self.cluster, "orders", 0)["log"],
                "acks": clients.ACKS_ALL,
                "token": -1,
                "expected_end": -1,
            }
            fields, _ = client.ask("PRODUCE", wire.batch_of([b"x"]), timeout_ms=1000, **asked)
        # A node with stale metadata may never open the replica. Either error makes a client try another node.
        self.assertEqual(wire.TABLES.errors[fields["error"]], "PYR_ERR_NOT_LEADER")
        harness.wait_for("its status says so", lambda: any(row["is_recovering"] for row in self.cluster.nodes[3].status()["partitions"]))
        self.cluster.health.follow_advice()
        self.check_rounds(3)

    def blamed(self):
        """Return the kind of each problem that `why` reports, and the node that it names."""
        return [
            (problem["kind"], int(named[1]) if (named := re.search(r"[Nn]ode (\d+)", problem["what"])) else None)
            for problem in self.cluster.health.problems() or []
        ]

    def roll_back(self, *numbers, leader=1, later_topics=()):
        """Write two rounds, the second through @leader, and stop all nodes. Restore @numbers to a snapshot of the first round."""
        self.assertEqual(self.run_one("topic", "create", "orders").returncode, 0)
        self.produce(0)
        harness.wait_for("all nodes are in sync", self.is_healthy, SECONDS_MAX)
        self.cluster.kill(1, 2, 3)
        for node in self.cluster.nodes.values():
            node.configure({number: one.peer for number, one in self.cluster.nodes.items()}, {"replication.balance_leaders": False})
        snapshots = {number: shutil.copytree(node.data, node.directory / "older") for number, node in self.cluster.nodes.items()}
        self.cluster.start()
        self.transfer_to(leader)
        for topic in later_topics:
            self.assertEqual(self.run_one("topic", "create", "--partitions=2", topic).returncode, 0)
        self.produce(RECORDS)
        harness.wait_for("all nodes are in sync", self.is_healthy, SECONDS_MAX)
        self.check_rounds(2)
        self.cluster.stop()
        for number in numbers:
            shutil.rmtree(self.cluster.nodes[number].data)
            snapshots[number].rename(self.cluster.nodes[number].data)

    def transfer_to(self, number):
        harness.wait_for(f"node {number} leads", lambda: self.run_one("cluster", "transfer", f"--to={number}", "orders-0").returncode == 0)

    @harness.nightly
    def test_whole_cluster_returns(self):
        """disk: a stopped cluster returns to its snapshots, although its nodes start far apart"""
        self.roll_back(1, 2, 3)
        self.cluster.launch(3, 2)
        self.cluster.wait_ready(3, 2)
        self.produce(RECORDS)
        self.cluster.launch(1)

        harness.wait_for("all nodes are in sync", self.is_healthy, SECONDS_MAX)
        self.check_rounds(2)

    @harness.nightly
    def test_rolled_back_majority(self):
        """disk: after two of three disks are rolled back, the advice of `why` keeps all records of the third"""
        self.roll_back(2, 3)
        self.cluster.launch(1, 2)
        harness.wait_for("node 2 is found out", lambda: ("disk_rolled_back", 2) in self.blamed())
        self.cluster.launch(3)
        harness.wait_for("node 3 is found out", lambda: ("disk_rolled_back", 3) in self.blamed())

        problems = self.cluster.health.expect("no_leader", "consume", "--timeout=1s", "orders")

        self.assertNotIn("automatic", str(problems))
        self.cluster.health.follow_advice()
        self.check_rounds(2)

    def check_intact_replica_returns(self, leader):
        self.roll_back(2, 3, leader=leader, later_topics=["new-york"])
        self.cluster.launch(2, 3)
        self.cluster.wait_ready(2, 3)
        self.transfer_to(2)
        self.assertEqual(self.run_one("produce", "orders", lines="-1\n" * 2 * RECORDS).returncode, 0)
        self.cluster.launch(1)

        named = f"{RECORDS} records from offset {RECORDS} on"
        harness.wait_for("why names the records that only node 1 has", lambda: named in self.run_one("why", "orders").stdout)

        self.assertIn(("records_lost", 1), self.blamed())
        self.assertIn("does not know: new-york.", str(self.cluster.health.problems()))
        self.assertEqual({number for _, number in self.blamed()}, {1})
        self.assertFalse(self.is_healthy())
        self.assertEqual(self.run_one("produce", "orders", lines="-2\n").returncode, 0)
        self.assertIn(str(2 * RECORDS - 1), self.cluster.health.follow_advice())

    @harness.nightly
    def test_intact_replica_returns(self):
        """disk: `why` names the records of an intact replica that returns to two rolled-back ones, and has them saved"""
        self.check_intact_replica_returns(leader=1)

    @harness.nightly
    def test_intact_replica_returns_to_the_same_leader(self):
        """disk: the same, if a rolled-back node had led before, and so may use its epoch again"""
        self.check_intact_replica_returns(leader=2)

    def test_diverged_metadata(self):
        """disk: a node whose metadata has diverged leaves the list of Kafka brokers, and sends new producers away"""
        self.roll_back(2, 3, later_topics=["new-york"])
        self.cluster.launch(2, 3)
        self.cluster.wait_ready(2, 3)
        for topic in "a", "b", "c":
            self.assertEqual(self.run_one("topic", "create", "--partitions=2", topic).returncode, 0)
        self.cluster.launch(1)
        harness.wait_for("node 1 is found out", lambda: ("records_lost", 1) in self.blamed())

        def ask(number, api, **fields):
            with kafka_raw.Connection(self.cluster.nodes[number].kafka_address) as connection:
                return connection.call(api, **fields)

        def brokers(number):
            return {row["node_id"] for row in ask(number, "metadata", topics=[])["brokers"]}

        harness.wait_for("the others no longer list node 1", lambda: brokers(2) == brokers(3) == {2, 3}, 30)
        for api in "metadata", "describe_cluster":
            self.assertRaises(ConnectionError, ask, 1, api)
        with kafka_raw.Connection(self.cluster.nodes[1].kafka_address) as connection:
            request = {"transactional_id": None, "producer_id": -1, "producer_epoch": -1}
            self.assertEqual(connection.call("init_producer_id", **request)["error_code"], 14)
            self.assertRaises(ConnectionError, connection.call, "init_producer_id", **request)
        for _ in range(6):
            self.assertEqual(self.run_one("produce", "a", lines="x\n").returncode, 0)

        self.cluster.health.follow_advice()
        harness.wait_for("node 1 is listed again", lambda: brokers(2) == {1, 2, 3})

    def holders(self):
        """Return the nodes that host the partition."""
        return [replica["node"] for replica in clients.find_partition(self.cluster, "orders", 0)["replicas"]]

    def append_results(self, number, log):
        """Append to @log on node @number for longer than its startup delay. Return the set of result codes."""
        answers, until = set(), time.monotonic() + SECONDS_MAX
        while time.monotonic() < until:
            with contextlib.suppress(OSError, wire.WireError), self.cluster.connect(number) as client:
                fields, _ = client.ask(
                    "PRODUCE", wire.batch_of([b"x"]), timeout_ms=200, log=log, acks=clients.ACKS_ALL, token=-1, expected_end=-1
                )
                answers.add(wire.TABLES.errors[fields["error"]])
                until = min(until, time.monotonic() + TRIES_SECONDS)
            time.sleep(0.01)
        self.assertTrue(answers)
        return answers

    def put_back_alone(self, change):
        """Back up a sole replica's node, call @change(partition, node), restore the backup, and check that it
        rejects writes."""
        self.assertEqual(self.run_one("topic", "create", "--replicas=1", "orders").returncode, 0)
        self.produce(0)
        row, (number,) = clients.find_partition(self.cluster, "orders", 0), self.holders()
        data = Path(self.cluster.nodes[number].data)
        self.cluster.stop(number)
        older = shutil.copytree(data, data.with_name("older"))
        self.cluster.launch(number)
        change(row, number)
        self.produce(RECORDS)
        self.lose_disk(number)
        shutil.copytree(older, data)
        self.cluster.launch(number)

        self.assertNotIn("PYR_OK", self.append_results(number, row["log"]))  # NOD-6
        self.produce(2 * RECORDS)
        self.check_rounds(3)

    def test_old_backup_of_sole_replica(self):
        """disk: a restored backup of a sole replica does not lead after the topic has grown to three replicas"""

        def grow(_, __):
            self.assertEqual(self.run_one("topic", "alter", "--replicas=3", "orders").returncode, 0)
            harness.wait_for("all nodes have a copy", lambda: len(self.holders()) == 3 and self.is_healthy(), SECONDS_MAX)

        self.put_back_alone(grow)

    def test_old_backup_of_moved_replica(self):
        """disk: a restored backup of a sole replica does not lead after the partition has moved"""

        def move(row, number):
            def has_moved():
                for node in self.cluster.nodes:
                    with contextlib.suppress(OSError, wire.WireError), self.cluster.connect(node) as client:
                        client.ask("PARTITION_MOVE", log=row["log"], moves=row["moves"], nodes=[{"node": number % 3 + 1}], timeout_ms=1000)
                return not (Path(self.cluster.nodes[number].data) / "orders-0").exists()

            harness.wait_for("the copy has moved", has_moved, SECONDS_MAX)

        self.put_back_alone(move)

    @harness.nightly
    def test_sole_replica_starts_isolated(self):
        """disk: a sole replica on a node that starts isolated rejects writes until its metadata is confirmed"""
        self.assertEqual(self.run_one("topic", "create", "--replicas=1", "orders").returncode, 0)
        self.produce(0)
        row, (number,) = clients.find_partition(self.cluster, "orders", 0), self.holders()
        others = [other for other in self.cluster.nodes if other != number]
        for other in others:
            self.cluster.kill(other)
        self.produce(RECORDS)  # Once confirmed, the replica keeps working without a metadata quorum.
        self.cluster.stop(number)
        self.cluster.launch(number)

        self.assertNotIn("PYR_OK", self.append_results(number, row["log"]))  # NOD-7
        findings = json.loads(self.run_one("why", "--json", "orders").stdout)["findings"]
        self.assertIn("replica_unconfirmed", [finding["kind"] for finding in findings])
        self.check_rounds(2, "--level=local", "--follow", f"--count={2 * RECORDS}")
        self.cluster.launch(others[0])
        self.produce(2 * RECORDS)
        self.check_rounds(3)

    def test_repaired_wal(self):
        """disk: a node with a damaged WAL heals, but does not help elect a replica that lacks committed records"""
        self.assertEqual(self.run_one("topic", "create", "orders").returncode, 0)
        self.produce(0, width=20)
        harness.wait_for("all nodes are in sync", self.is_healthy, SECONDS_MAX)
        self.cluster.kill(3)
        for round_ in (1, 2):  # Only nodes 1 and 2 get these. The second write proves that the first was synced.
            self.produce(round_ * RECORDS, width=20)
        self.cluster.kill(1, 2)
        data = Path(self.cluster.nodes[2].data)
        damage(sorted(data.glob("wal/*/*.wal")), f"{RECORDS:020}".encode())
        for path in data.glob("orders-0/*.log"):  # A power failure could empty these files, which are not synced.
            path.write_bytes(b"")

        self.cluster.launch(2, 3)
        self.assertNotEqual(self.run_one("produce", "--timeout=5s", "orders", lines="-1\n").returncode, 0)
        self.cluster.launch(1)
        harness.wait_for("node 2 is in sync again", self.is_healthy, SECONDS_MAX)
        self.cluster.kill(1)

        read = self.run_one("consume", "orders")
        self.assertEqual([int(line) for line in read.stdout.splitlines()], list(range(3 * RECORDS)), self.cluster.log_tail())
        self.assertIn("wal_repaired", self.cluster.nodes[2].log.read_text())

    def test_directories_agree(self):
        """disk: data directories match after a kill under load, and verify detects a flipped bit"""
        self.assertEqual(self.run_one("topic", "create", f"--partitions={PARTITIONS}", "orders").returncode, 0)
        self.produce(0)
        self.cluster.stop(2)  # This writes a checkpoint. The other nodes have the same data only in their WALs.
        self.produce(RECORDS)
        self.cluster.launch(2)
        with subprocess.Popen(
            [harness.program(), "produce", "orders", self.server],
            stdin=subprocess.PIPE,
            text=True,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        ) as producer:
            for number in range(200000):
                producer.stdin.write(f"{number}\n")
            self.cluster.kill(1, 2, 3)
            producer.kill()
            with contextlib.suppress(BrokenPipeError):  # Buffered input can no longer be flushed.
                producer.stdin.close()
        directories = [node.data for node in self.cluster.nodes.values()]

        for one, other in ((0, 1), (1, 2), (2, 0)):
            done = offline("verify", directories[one], directories[other])
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
            self.assertIn("they agree", done.stdout)
        path = min((Path(directories[1]) / "orders-0").glob("*.log"))
        data = bytearray(path.read_bytes())
        data[70] ^= 1  # This is in the first batch, which node 2's last checkpoint records as synced.
        path.write_bytes(data)

        done = offline("verify", directories[0], directories[1])

        self.assertEqual(done.returncode, 3, done.stdout + done.stderr)
        self.assertIn(f"DIFFERENT  orders-0: '{path}' at position 0: ", done.stdout)

    def test_damaged_segments(self):
        """disk: with different records corrupted on each node, repair from peers makes the whole log readable"""
        self.assertEqual(self.run_one("topic", "create", "--segment-bytes=32KiB", "orders").returncode, 0)
        nodes = self.cluster.nodes
        for round_ in range(len(nodes) + 1):  # One segment per round. Startup verifies only the last one.
            self.produce(round_ * RECORDS, width=200)
        harness.wait_for("all nodes are in sync", self.is_healthy, SECONDS_MAX)
        for number in nodes:
            self.cluster.stop(number)
        for round_, node in enumerate(nodes.values()):
            files = sorted((Path(node.data) / "orders-0").glob("*.log"))
            damage(files, f"{round_ * RECORDS + 150:0200}".encode())
        self.cluster.launch(*nodes)
        harness.wait_for("all nodes are in sync", self.is_healthy, SECONDS_MAX)

        read = self.run_one("consume", "--json", "orders")
        values = [int(json.loads(line)["value"]) for line in read.stdout.splitlines()]

        self.assertEqual(values, list(range((len(nodes) + 1) * RECORDS)), read.stderr + self.cluster.log_tail())
        self.assertTrue(any("log_repaired" in Path(node.log).read_text(encoding="utf-8") for node in nodes.values()))


def offline(*words):
    """Run `pyralog log` with @words."""
    return subprocess.run([harness.program(), "log", *words], capture_output=True, text=True, timeout=SECONDS_MAX, check=False)


def damage(files, value):
    """Find the record value @value in @files and corrupt one byte of it."""
    for path in files:
        data = path.read_bytes()
        if value in data:
            path.write_bytes(data.replace(value, b"x" + value[1:]))
            return
    raise ValueError(f"{value} is in no file")


@harness.nightly
class Memory(unittest.TestCase):
    """Reverts a node to a snapshot with its memory.

    A frozen process is the snapshot. A second process runs in its place on a copy of its directory, and is killed at the revert.
    """

    def setUp(self):
        self.cluster = harness.Cluster(3, {"replication.balance_leaders": False})
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def succeeds(self, *words, lines=""):
        return self.cluster.type(*words, lines=lines).returncode == 0

    def produce(self, first):
        self.assertTrue(self.succeeds("produce", "orders", lines="".join(f"{first + step}\n" for step in range(RECORDS))))
        harness.wait_for("all nodes are in sync", lambda: self.succeeds("cluster", "check"), SECONDS_MAX)

    def put_in_place(self, node):
        self.cluster.nodes[node.number] = node
        self.cluster.network.move(node.number, node.peer.number)

    @contextlib.contextmanager
    def reverted_afterward(self, number):
        cluster, frozen = self.cluster, self.cluster.nodes[number]
        cluster.pause(number)
        os.waitid(os.P_PID, frozen.process.pid, os.WSTOPPED)
        later = harness.Node(number, frozen.directory / "later")
        shutil.copytree(frozen.data, later.data)
        self.put_in_place(later)
        try:
            later.configure({other: cluster.address(number, other) for other in cluster.nodes}, {"replication.balance_leaders": False})
            cluster.launch(number)
            cluster.wait_ready(number)
            yield
        finally:
            later.kill()
            for port in (later.peer, later.client, later.http, later.kafka):
                port.holder.close()
            self.put_in_place(frozen)
            cluster.resume(number)

    def check_revert(self, number):
        self.assertTrue(self.succeeds("topic", "create", "orders"))
        self.produce(0)
        harness.wait_for("node 1 leads", lambda: self.succeeds("cluster", "transfer", "--to=1", "orders-0"))
        with self.reverted_afterward(number):
            self.produce(RECORDS)

        node = self.cluster.nodes[number]
        self.assertNotEqual(node.process.wait(SECONDS_MAX), 0)  # BEA-4
        self.assertIn("this machine was reverted to a snapshot", node.log.read_text())
        self.cluster.launch(number)

        def is_blamed():
            problems = self.cluster.health.problems() or []
            return any(one["kind"] == "disk_rolled_back" and f"ode {number}" in one["what"] for one in problems)

        harness.wait_for(f"why blames the disk of node {number}", is_blamed)
        self.cluster.health.follow_advice()
        self.produce(2 * RECORDS)
        read = self.cluster.type("consume", "orders")
        self.assertEqual([int(line) for line in read.stdout.splitlines()], list(range(3 * RECORDS)), self.cluster.log_tail())

    def test_follower(self):
        """disk: a follower that resumes from a snapshot with its memory exits, and the advice of `why` then loses nothing"""
        self.check_revert(3)

    def test_leader(self):
        """disk: the same for a leader"""
        self.check_revert(1)


class Growth(unittest.TestCase):
    """Tests that add a node to a cluster."""

    def test_fourth_node(self):
        """disk: a node added to cluster_nodes joins and hosts new topics"""
        cluster = harness.Cluster(4, with_proxy=False)
        self.addCleanup(cluster.close)
        seeds = {number: str(node.peer) for number, node in cluster.nodes.items()}
        before = (1, 2, 3)
        for number in before:
            cluster.nodes[number].configure({other: seeds[other] for other in before}, {})
        cluster.launch(*before)
        cluster.wait_ready(*before)
        for number in before:  # Rolling restart.
            cluster.nodes[number].configure(seeds, {})
            cluster.stop(number)
            cluster.launch(number)
            cluster.wait_ready(number)

        cluster.launch(4)
        cluster.wait_ready(4)

        words = [harness.program(), "topic", "create", "--replicas=4", "wide", f"--server={cluster.nodes[1].client}"]
        subprocess.run(words, stdout=subprocess.DEVNULL, check=True, timeout=SECONDS_MAX)
