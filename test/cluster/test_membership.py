# SPDX-License-Identifier: Apache-2.0
"""Tests the commands that change the nodes of a real cluster: set-address, remove and rebalance."""
import json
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
        self.addCleanup(node.peer.holder.close)
        self.addCleanup(node.client.holder.close)
        node.peer, node.client = harness.Port(), harness.Port()
        node.configure({number: one.peer for number, one in cluster.nodes.items()}, SETTINGS)
        self.pyralog("cluster", "set-address", "3", str(node.peer))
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

    def test_bandwidth(self):
        """membership: rebalance copies no faster than --bandwidth"""
        self.start(2)
        self.pyralog("cluster", "remove", "2")
        self.pyralog("topic", "create", "--partitions=2", "orders")
        for partition in 0, 1:
            self.pyralog("produce", f"--partition={partition}", "orders", lines=("x" * 1023 + "\n") * 8192)
        self.pyralog("cluster", "remove", "--cancel", "2")
        begun = time.monotonic()
        moves = json.loads(self.pyralog("cluster", "rebalance", "--json", "--bandwidth=2MiB"))["moves"]
        self.assertEqual([move["to"] for move in moves], [[2]])
        self.assertGreater(time.monotonic() - begun, 3)  # No pause follows the last message.
