# SPDX-License-Identifier: Apache-2.0
"""Tests the commands that change the nodes of a real cluster: set-address, remove and rebalance."""

import json
import subprocess
import time
import unittest

import harness

MIB = 1 << 20
SETTINGS = {"storage.shards": 1, "storage.wal.file_bytes": 4 * MIB, "storage.cache_config.max_buffer_time_ms": 10}


class Membership(unittest.TestCase):
    def start(self, count):
        self.cluster = self.enterContext(harness.Cluster(count, SETTINGS, with_proxy=False))
        self.cluster.start()
        return self.cluster

    def pyralog(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr + self.cluster.log_tail())
        return done.stdout

    def test_move_and_shrink(self):
        """membership: a node changes its address, and the cluster then shrinks to that node"""
        cluster = self.start(3)
        self.pyralog("topic", "create", "orders")
        self.pyralog("produce", "orders", lines="a\n")
        self.assertEqual(self.pyralog("consume", "--group=app", "orders"), "a\n")
        node = cluster.nodes[3]
        self.assertIn("node 3 already has", cluster.type("cluster", "set-address", "2", str(node.peer)).stderr)
        self.assertIn("has no node 4", cluster.type("cluster", "set-address", "4", "127.0.0.1:9").stderr)
        cluster.stop(3)
        peer = harness.Port()
        self.pyralog("cluster", "set-address", "3", str(peer))
        cluster.launch(3)
        mismatch = f"listens on {node.peer}, but its address in the cluster is {peer}"
        harness.wait_for("why names both addresses", lambda: mismatch in cluster.type("why", "--json").stdout)
        cluster.kill(3)
        self.addCleanup(node.peer.holder.close)
        self.addCleanup(node.client.holder.close)
        node.peer, node.client = peer, harness.Port()
        node.configure({number: one.peer for number, one in cluster.nodes.items()}, SETTINGS)
        cluster.launch(3)
        cluster.wait_ready()

        self.pyralog("topic", "alter", "--replicas=1", "orders")
        for number in 1, 2:
            self.pyralog("cluster", "remove", str(number))
            cluster.kill(number)
        self.pyralog("topic", "create", "other")
        self.pyralog("produce", "orders", lines="b\n")
        self.assertEqual(self.pyralog("consume", "--group=app", "orders"), "b\n")

    def test_remove_voter(self):
        """membership: a node without partitions can be stopped as soon as cluster remove returns"""
        cluster = self.start(2)
        self.pyralog("cluster", "remove", "1")
        cluster.kill(1)
        self.pyralog("topic", "create", "orders")
        self.assertNotIn("node_down", cluster.type("why", "--json").stdout)

    def test_repeated_removal(self):
        """membership: cluster remove succeeds if it is run again after the removal has ended"""
        cluster = self.start(2)
        self.pyralog("cluster", "add", "--no-wait", "3", "127.0.0.1:9")
        self.pyralog("cluster", "remove", "3")  # A node that was added is forgotten at once.
        self.assertIn("node 3 is decommissioned", self.pyralog("cluster", "remove", "3"))
        self.assertIn("has no node 3", cluster.type("cluster", "remove", "--cancel", "3").stderr)
        self.assertIn("has no node 4", cluster.type("cluster", "remove", "4").stderr)

    @harness.nightly
    def test_blocked_removal(self):
        """membership: why names a restored partition that blocks a removal, and its advice works"""
        cluster = self.start(2)
        self.pyralog("topic", "create", "--replicas=2", "--write-quorum=2", "--config=min.insync.replicas=2", "wide")
        self.pyralog("topic", "delete", "wide")
        self.pyralog("cluster", "remove", "2")
        self.pyralog("topic", "restore", "wide")
        harness.wait_for("the finding", lambda: "node 2 is waiting for wide-0" in cluster.type("why", "--json").stdout)
        harness.wait_for("the node's state", lambda: " leaving " in cluster.type("cluster", "status").stdout)
        cluster.health.follow_advice()
        self.pyralog("cluster", "remove", "2")

    def test_leaders(self):
        """membership: the new node leads its share when rebalance returns"""
        self.start(3)
        self.pyralog("cluster", "remove", "3")
        self.pyralog("topic", "create", "--partitions=3", "--replicas=2", "orders")
        self.pyralog("cluster", "remove", "--cancel", "3")
        self.pyralog("cluster", "rebalance")
        partitions = json.loads(self.pyralog("topic", "describe", "--json", "orders"))["partitions"]
        self.assertIn(3, [partition["leader"] for partition in partitions])

    def test_bandwidth(self):
        """membership: rebalance copies no faster than --bandwidth"""
        self.start(2)
        self.pyralog("cluster", "remove", "2")
        self.pyralog("topic", "create", "--partitions=2", "orders")
        for partition in 0, 1:
            for count in 200, 3900:
                self.pyralog("produce", f"--partition={partition}", "orders", lines=("x" * 1023 + "\n") * count)
        self.pyralog("cluster", "remove", "--cancel", "2")
        self.cluster.stop(1)  # Empties the cache, so that the first message carries many records.
        self.cluster.launch(1)
        self.cluster.wait_ready()
        harness.wait_for("a healthy cluster", lambda: self.cluster.type("why").returncode == 0)
        begun = time.monotonic()
        moves = json.loads(self.pyralog("cluster", "rebalance", "--json", "--bandwidth=1MiB"))["moves"]
        self.assertEqual([move["to"] for move in moves], [[2]])
        self.assertGreater(time.monotonic() - begun, 2.5)  # No pause follows the last message.

    def test_size_of_unflushed_records(self):
        """membership: rebalance counts the records that are still in the write cache"""
        self.cluster = self.enterContext(harness.Cluster(2, SETTINGS | {"storage.cache_config.max_buffer_time_ms": 60000}))
        self.cluster.start()
        self.pyralog("cluster", "remove", "2")
        self.pyralog("topic", "create", "--partitions=2", "orders")
        self.pyralog("cluster", "remove", "--cancel", "2")
        for partition in 0, 1:
            self.pyralog("produce", f"--partition={partition}", "orders", lines=("x" * 1000 + "\n") * 10)
        self.assertRegex(self.pyralog("cluster", "rebalance", "--dry-run"), r"nodes 1 -> 2 \(10(\.\d)? KiB\)")

    @harness.nightly
    def test_stuck_move(self):
        """membership: moves to a dead node are diagnosed, and reverted by --cancel and by cluster remove"""
        cluster = self.start(4)
        self.pyralog("cluster", "remove", "4")
        self.pyralog("topic", "create", "--partitions=4", "orders")
        self.pyralog("cluster", "remove", "--cancel", "4")
        for partition in range(4):
            (cluster.nodes[4].data / f"orders-{partition}").write_text("in the way", encoding="utf-8")

        def start_moves():
            command = self.enterContext(
                subprocess.Popen(cluster.command("cluster", "rebalance"), text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
            )
            self.addCleanup(command.kill)
            harness.wait_for("three moves", lambda: cluster.type("cluster", "status").stdout.count("to node 4") == 3)
            return command

        command = start_moves()
        self.assertIn("done: 3 of 3", self.pyralog("cluster", "rebalance", "--cancel"))
        self.assertIn("was canceled", command.communicate(timeout=60)[0])

        command = start_moves()
        cluster.kill(4)
        harness.wait_for("node 4 is missed", lambda: "no other node has heard" in cluster.type("why", "--json").stdout)
        harness.wait_for("the old replicas count as voters", lambda: "orders-" not in cluster.type("cluster", "check").stdout)
        self.assertIn("rebalance --cancel", cluster.type("why").stdout)
        self.assertIn("skipping 3 moves", self.pyralog("cluster", "rebalance", "--dry-run"))
        self.assertIn("waiting for", command.stderr.readline() + command.stderr.readline())
        self.pyralog("cluster", "remove", "4")
        self.assertNotIn("reassignments", cluster.type("cluster", "status").stdout)
