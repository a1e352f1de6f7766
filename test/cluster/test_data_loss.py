# SPDX-License-Identifier: Apache-2.0
"""Tests recovery from possible data loss: the cluster waits for the operator, explains why, and reports lost records
to consumers."""

import json
import shutil
import signal
import subprocess
import tempfile
import unittest

import harness
import rdkafka

SECONDS_MAX = 120


class Loss(unittest.TestCase):
    """Runs CLI commands against a three-node cluster."""

    def setUp(self):
        self.cluster = harness.Cluster(3, with_proxy=False)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def succeed(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def wait_healthy(self):
        harness.wait_for("all replicas are in sync", lambda: self.cluster.type("cluster", "check").returncode == 0, SECONDS_MAX)

    def elect_without(self, nodes):
        """Retry a forced election until it is accepted. The missing nodes must be detected as down first."""
        harness.wait_for(
            "the forced election is accepted",
            lambda: "orders-0: node 1 continues" in self.cluster.type("cluster", "elect", f"--without={nodes}", "--accept-loss").stdout,
            SECONDS_MAX,
        )

    def create_relaxed_topic(self):
        self.succeed("topic", "create", "--sync=batch", "--sync-interval-ms=20ms", "orders")
        harness.wait_for(
            "a receipt from memory",
            lambda: json.loads(self.succeed("produce", "--json", "orders", lines="a\n").splitlines()[0])["replicas_durable"] < 2,
            SECONDS_MAX,
        )

    def test_unsynced_acks(self):
        """loss: after all nodes crash with unsynced acknowledgements, replicas wait for the last node or a forced
        election"""
        self.create_relaxed_topic()
        before = self.succeed("consume", "orders")
        self.wait_healthy()
        leader = next(row["leader"] for row in self.cluster.nodes[1].status()["partitions"] if row["topic"] == "orders")
        gone = leader if leader != 1 else 3

        self.cluster.kill(1, 2, 3)
        self.cluster.launch(*({1, 2, 3} - {gone}))

        harness.wait_for(
            "why says what is waited for",
            lambda: "acknowledging unsynced writes" in self.cluster.type("why", "--json", "orders").stdout,
            SECONDS_MAX,
        )
        self.assertIn("replica_recovering", self.cluster.nodes[1].log_tail())
        self.elect_without(gone)
        self.succeed("produce", "orders", lines="b\n")
        self.assertEqual(self.succeed("consume", "orders"), before + "b\n")

    def empty(self, *numbers):
        """Kill all nodes, wipe the data directories of @numbers, and restart all."""
        self.succeed("produce", "orders", lines="a\n")
        self.succeed("consume", "orders")
        self.wait_healthy()
        self.cluster.kill(1, 2, 3)
        for number in numbers:
            shutil.rmtree(self.cluster.nodes[number].data)
        self.cluster.launch()

    def wait_why(self, *texts):
        def is_said():
            said = self.cluster.type("why", "--json").stdout
            return all(text in said for text in texts)

        harness.wait_for(f"why says {texts}", is_said, SECONDS_MAX)

    def next_kafka_value(self, group):
        """Return the first value that a Kafka consumer of @group gets from orders."""
        with rdkafka.Consumer(self.cluster.kafka_bootstrap, {"group.id": group}) as consumer:
            consumer.assign({("orders", 0): rdkafka.OFFSET_NONE})
            return consumer.take(1)[0].value.decode()

    def orders_replicas(self):
        """Return the ids of the nodes that have orders-0, the leader first."""
        rows = {
            number: row for number, node in self.cluster.nodes.items() for row in node.status()["partitions"] if row["topic"] == "orders"
        }
        leaders = [number for number, row in rows.items() if row["leader"] == number]
        return leaders and leaders + [number for number in rows if number not in leaders]

    def test_groups_after_lost_partition(self):
        """loss: after a partition goes on empty, no group skips its new records, not even one with a running consumer"""
        self.succeed("topic", "create", "--replicas=1", "orders")
        self.succeed("produce", "orders", lines="a\nb\n")
        self.succeed("consume", "--group=idle", "orders")
        self.succeed("group", "reset", "--share", "--to=end", "queue", "orders")
        self.succeed("group", "reset", "--to=start", "busy", "orders")
        (lost,) = harness.wait_for("the leader", self.orders_replicas)
        # By itself, this consumer would go on at offset 2 or at the end.
        settings = {"group.id": "busy", "auto.offset.reset": "latest", "heartbeat.interval.ms": 500}
        with rdkafka.Consumer(self.cluster.kafka_bootstrap, settings) as member:
            member.subscribe("orders")
            member.take(2)
            self.cluster.stop(lost)
            said = self.succeed("cluster", "elect", f"--without={lost}", "--accept-loss", "orders")
            self.succeed("produce", "orders", lines="c\nd\ne\n")
            harness.wait_for("the first new record", lambda: (record := member.poll()) and record.value == b"c", SECONDS_MAX)

        self.assertEqual(self.next_kafka_value("idle"), "c")
        self.assertIn("orders-0: group 'queue' resumes at offset 0 instead of 2", said)

    def test_groups_come_first(self):
        """loss: a partition gets no leader while its groups cannot be moved back, and repeating the election then does both"""
        self.succeed("topic", "create", "--replicas=1", "orders")
        self.succeed("produce", "orders", lines="a\nb\n")
        self.succeed("consume", "--group=idle", "orders")
        harness.wait_for("all replicas are in sync", lambda: self.cluster.health.problems() == [], SECONDS_MAX)
        (lost,) = harness.wait_for("the leader", self.orders_replicas)
        other = next(number for number in self.cluster.nodes if number != lost)
        self.cluster.kill(lost, other)

        elect = ("cluster", "elect", f"--without={lost}", "--accept-loss", "orders")
        refused = self.cluster.type(*elect, "--timeout=5s")
        self.assertEqual(refused.returncode, 1)
        self.assertIn("no election was forced for 1 partition, because groups must be moved back first", refused.stderr)
        self.cluster.launch(other)
        self.succeed(*elect)
        self.succeed("produce", "orders", lines="c\nd\ne\n")

        self.assertEqual(self.next_kafka_value("idle"), "c")

    @harness.nightly
    def test_groups_after_lost_tiered_partition(self):
        """loss: a group is moved back only to the end of the uploaded records of a lost, tiered partition"""
        self.cluster.close()
        store = self.enterContext(tempfile.TemporaryDirectory())
        self.cluster = self.enterContext(
            harness.Cluster(3, {"storage.remote.url": store, "storage.remote.upload_interval_ms": 100}, with_proxy=False)
        )
        self.cluster.start()
        self.succeed("topic", "create", "--replicas=1", "--config=remote.storage.enable=true", "orders")
        self.succeed("produce", "orders", lines="a\nb\n")
        harness.wait_for("the upload", lambda: '"end":2' in self.cluster.type("cluster", "attach", "--json", store).stdout.replace(" ", ""))
        shutil.copytree(store, uploaded := self.cluster.directory / "uploaded")
        self.succeed("produce", "orders", lines="lost\n")
        self.succeed("consume", "--group=ahead", "orders")
        (lost,) = harness.wait_for("the leader", self.orders_replicas)
        self.cluster.kill(lost)
        shutil.rmtree(store)  # As if the node had failed before it uploaded the last record.
        shutil.copytree(uploaded, store)

        said = self.succeed("cluster", "elect", f"--without={lost}", "--accept-loss", "orders")
        self.succeed("produce", "orders", lines="c\nd\n")

        self.assertIn("group 'ahead' resumes at offset 2 instead of 3", said)
        self.assertEqual(self.next_kafka_value("ahead"), "c")

    def test_groups_after_truncation(self):
        """loss: a forced election moves a group back to the end of the surviving records, and leaves one that is before it"""
        self.succeed("topic", "create", "--replicas=2", "--write-quorum=1", "orders")
        self.succeed("produce", "orders", lines="a\nb\n")
        self.succeed("group", "reset", "--to=1", "behind", "orders")
        harness.wait_for("all replicas are in sync", lambda: self.cluster.health.problems() == [], SECONDS_MAX)
        lost, survivor = harness.wait_for("the leader", self.orders_replicas)
        self.cluster.stop(survivor)
        self.succeed("produce", "orders", lines="lost\n")
        self.succeed("consume", "--group=ahead", "orders")
        self.cluster.kill(lost)
        self.cluster.launch(survivor)

        elect = ("cluster", "elect", f"--without={lost}", "--accept-loss", "orders")
        harness.wait_for("the election is forced", lambda: "continues without" in self.cluster.type(*elect).stdout, SECONDS_MAX)
        self.succeed("produce", "orders", lines="c\nd\n")

        self.assertEqual(self.next_kafka_value("ahead"), "c")
        self.assertEqual(self.next_kafka_value("behind"), "b")

    def test_new_disk(self):
        """loss: `why` reports replicas that wait for a replaced disk, although its node is up"""
        self.create_relaxed_topic()
        self.empty(3)
        self.wait_why("acknowledging unsynced writes", "Node 3 is up but has lost its replica", "cluster elect --without=3")
        self.cluster.health.expect("no_leader", "produce", "--timeout=1s", "orders", lines="b\n")
        self.cluster.health.follow_advice()

    @harness.nightly
    @harness.nightly
    def test_gap_in_longest_log(self):
        """loss: a gap in the only log that reaches it can be accepted as why advises, and the other replicas then catch up"""
        self.succeed("topic", "create", "orders")
        self.succeed("produce", "orders", lines="before\n")
        self.wait_healthy()
        self.cluster.stop(2)
        self.succeed("produce", "orders", lines="DAMAGED RECORD\n")
        self.succeed("produce", "orders", lines="x" * 9000 + "\n")  # The checkpoint has a copy of the last block.
        self.cluster.stop(1, 3)
        shutil.rmtree(self.cluster.nodes[3].data)
        for pattern in ("orders-0/*.log", "wal/**/*.wal"):
            for path in self.cluster.nodes[1].data.glob(pattern):
                path.write_bytes(path.read_bytes().replace(b"DAMAGED RECORD", b"damaged record"))
        self.cluster.launch()
        self.wait_why("pyralog topic accept-loss")

        said = self.succeed("topic", "accept-loss", "orders")

        self.assertIn("dropping the damaged record at offset 1", said)
        self.succeed("produce", "orders", lines="after\n")
        self.assertEqual(self.succeed("consume", "orders").split(), ["before", "x" * 9000, "after"])
        self.wait_healthy()

    def test_two_disks(self):
        """loss: after two of three disks are lost, a forced election rebuilds the cluster from the third"""
        self.succeed("topic", "create", "orders")
        self.succeed("topic", "create", "unused")
        # `cluster check` counts lag in records, so it does not wait for the first internal entry of an empty topic.
        harness.wait_for(
            "node 3 has the first entry of the empty topic",
            lambda: any(row["topic"] == "unused" and row["bytes"] > 0 for row in self.cluster.nodes[3].status()["partitions"]),
            SECONDS_MAX,
        )
        self.empty(1, 2)  # The client contacts these empty nodes first.
        self.wait_why("only node 3 is available", "Node 1 is up but has lost its replica", "cluster elect --without=1,2")
        for scope in [], ["orders"]:
            said = self.cluster.type("why", "--json", *scope).stdout
            self.assertIn("__meta-0 has no leader", json.loads(said)["findings"][0]["what"])
            self.assertEqual(said.count("__meta-0 has no leader"), 1)
            self.assertNotIn("still being created", said)
        harness.wait_for(
            "why says the same of a topic without records",
            lambda: any(
                "unused-0" in str(finding) and "has lost its replica" in str(finding)
                for finding in json.loads(self.cluster.type("why", "--json", "unused").stdout or "{}").get("findings", [])
            ),
            SECONDS_MAX,
        )
        refused = self.cluster.type("cluster", "elect", "--without=2,3", "--accept-loss")
        self.assertEqual(refused.returncode, 1)
        self.assertIn("node 3 is not lost", refused.stderr)
        refused = self.cluster.type("cluster", "elect", "--without=1,2")
        self.assertEqual(refused.returncode, 1)
        self.assertIn("Nothing was done. To proceed, add --accept-loss.", refused.stderr)

        said = self.succeed("cluster", "elect", "--without=1,2", "--accept-loss")

        self.assertIn("__meta-0: node 3 continues", said)
        self.cluster.health.follow_advice()
        self.wait_healthy()
        self.cluster.kill(3)
        self.succeed("topic", "create", "more")
        self.succeed("produce", "orders", lines="b\n")
        self.assertEqual(self.succeed("consume", "orders"), "a\nb\n")

    def test_only_replica(self):
        """loss: if the disk of an only replica is rolled back and then replaced, each command names the way on"""
        node, backup = self.cluster.nodes[1], self.cluster.directory / "backup"
        snapshot = self.cluster.directory / "snapshot"
        self.succeed("topic", "create", "--partitions=3", "--replicas=1", "orders")
        for number in range(3):
            self.succeed("produce", f"-p{number}", "orders", lines=f"{number}\n")
        rows = harness.wait_for("node 1's replica", lambda: [row for row in node.status()["partitions"] if row["topic"] == "orders"])
        lost = rows[0]["partition"]
        self.succeed("backup", "create", backup)
        self.cluster.stop(1)
        shutil.copytree(node.data, snapshot)
        self.cluster.launch(1)
        self.succeed("topic", "create", "later")
        self.succeed("produce", "later", lines="a\n")
        harness.wait_for("all replicas are in sync", lambda: self.cluster.health.problems() == [], SECONDS_MAX)
        self.cluster.stop(1)
        shutil.rmtree(node.data)
        snapshot.rename(node.data)
        self.cluster.launch(1)
        self.wait_why(f"it has the only replica of orders-{lost}.", f"not serving the only replica of orders-{lost}: reads")

        self.cluster.stop(1)
        shutil.rmtree(node.data)
        self.cluster.launch(1)
        self.wait_why("No replica has survived", "pyralog cluster elect --without=1 --accept-loss orders")
        for words in "elect --without=1 --accept-loss", "elect --without=1 orders", "remove 1":
            refused = self.cluster.type("cluster", *words.split())
            self.assertEqual(refused.returncode, 1)
            self.assertRegex(refused.stdout + refused.stderr, "(?i)no replica.* has survived")
        self.succeed("topic", "alter", "--replication-factor=3", "orders")
        self.wait_why("No replica has survived")

        self.assertIn("offsets are used again", self.cluster.health.follow_advice())
        self.succeed("produce", f"-p{lost}", "orders", lines="3\n")
        self.assertEqual(set(self.succeed("consume", "orders").split()), {"0", "1", "2", "3"} - {str(lost)})
        self.succeed("backup", "create", self.cluster.directory / "new-backup")
        self.succeed("backup", "restore", "--topic=orders", "--as=old-orders", backup)
        self.assertEqual(self.succeed("consume", f"-p{lost}", "old-orders"), f"{lost}\n")

    @harness.nightly
    def test_advice_after_forced_election(self):
        """loss: after a forced election, `why` reports the reduced quorum, and warns against the old disks"""

        def has_leaders():
            self.cluster.type("cluster", "elect", "--without=2,3", "--accept-loss")
            problems = self.cluster.health.problems() or []
            reduced = [problem["what"] for problem in problems if problem["kind"] == "quorum_reduced"]
            is_complete = len(reduced) == 2 and all("orders-0" in what and "__meta-0" in what for what in reduced)
            return is_complete and json.dumps(problems)

        self.succeed("topic", "create", "orders")
        self.succeed("produce", "orders", lines="a\n")
        self.wait_healthy()
        self.cluster.kill(2, 3)

        said = harness.wait_for("all partitions continue on node 1", has_leaders, SECONDS_MAX)
        self.assertIn("Before node 3 returns, move its data directory aside", said)
        self.assertNotRegex(said, "original disk|systemctl start")
        self.succeed("produce", "orders", lines="b\n")

        self.cluster.launch(2)  # Against the advice. It cannot elect a second leader without node 3.
        harness.wait_for(
            "the leader counts node 2 again",
            lambda: (problems := self.cluster.health.problems()) and all(problem["kind"] != "quorum_reduced" for problem in problems),
            SECONDS_MAX,
        )
        self.cluster.health.follow_advice()
        self.wait_healthy()
        receipt = json.loads(self.succeed("produce", "--json", "orders", lines="c\n").splitlines()[0])
        self.assertGreaterEqual(receipt["replicas_durable"], 2)
        self.assertEqual(self.succeed("consume", "orders"), "a\nb\nc\n")

    def test_consumer_is_notified(self):
        """loss: a consumer is notified that records it read were lost, even after the log has regrown"""
        self.succeed("topic", "create", "orders")
        self.succeed("produce", "orders", lines="kept\n")
        self.wait_healthy()
        self.cluster.stop(1)
        self.succeed("produce", "orders", lines="lost\n")
        with subprocess.Popen(
            self.cluster.command("consume", "--follow", "orders"), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        ) as reader:
            try:
                self.assertEqual([reader.stdout.readline(), reader.stdout.readline()], ["kept\n", "lost\n"])
                harness.freeze(reader.pid)
                self.cluster.kill(2, 3)
                for number in (2, 3):
                    shutil.rmtree(self.cluster.nodes[number].data)
                self.cluster.launch(1)
                self.elect_without("2,3")
                self.succeed("produce", "orders", lines="new\n" * 50)
                reader.send_signal(signal.SIGCONT)
                read, said = reader.communicate(timeout=SECONDS_MAX / 4)
            finally:
                reader.kill()

        self.assertEqual((reader.returncode, read), (1, ""), said)
        self.assertIn("were lost in disk failures", said)
