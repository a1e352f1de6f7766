# SPDX-License-Identifier: Apache-2.0
"""Tests that a leader failure is invisible to producers and consumers and loses no acknowledged record."""

import json
import subprocess
import threading
import time
import unittest

import harness

SECONDS_MAX = 120
RECORDS_EACH = 100  # Acknowledgements to wait for before and after the failure.
PAUSE_S = 0.002  # Delay between lines, so that each is a separate append.


class Failover(unittest.TestCase):
    """Runs CLI producers and consumers against a cluster."""

    def begin(self, count, settings=None):
        self.cluster = harness.Cluster(count, settings, with_proxy=False)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.server = "--server=" + ",".join(str(node.client) for node in self.cluster.nodes.values())

    def start(self, *words, **streams):
        process = subprocess.Popen([harness.program(), *words, self.server], text=True, stdout=subprocess.PIPE, **streams)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def run_one(self, *words):
        return subprocess.run(
            [harness.program(), *words, self.server], check=True, capture_output=True, text=True, timeout=SECONDS_MAX
        ).stdout

    def feed(self, process):
        """Write consecutive numbers to @process until stopped, and store their count in self.written."""
        number = 0
        while not self.stopping.is_set():
            process.stdin.write(f"{number}\n")
            process.stdin.flush()
            number += 1
            time.sleep(PAUSE_S)
        process.stdin.close()
        self.written = number

    def acknowledged(self, process, receipts, is_enough):
        """Collect receipts from @process until @is_enough returns true."""
        while not is_enough():
            line = process.stdout.readline()
            self.assertTrue(line, "produce ended early")
            receipts.append(json.loads(line))

    def test_many_nodes(self):
        """failover: a cluster of 18 nodes serves every partition, also after kill -9 of a node"""
        self.begin(
            18,
            {
                "storage.shards": 1,
                "storage.cache_config.max_size": "32MiB",
                "replication.heartbeat_ms": 200,
                "replication.election_timeout_ms": 1000,
            },
        )
        self.run_one("topic", "create", "orders", "--partitions=18")
        lines = "".join(f"{number}\n" for number in range(180))
        self.cluster.kill(1)
        last = self.cluster.nodes[18]
        self.server = f"--server={last.client}"
        producer = self.start("produce", "orders", stdin=subprocess.PIPE)
        producer.communicate(lines, timeout=SECONDS_MAX)

        self.assertEqual(producer.returncode, 0)
        self.assertEqual(sorted(self.run_one("consume", "orders").split()), sorted(lines.split()))
        self.assertEqual(len(last.status()["peers"]), 17)

    def test_leader(self):
        """failover: a producer and a consumer survive kill -9 of the leader"""
        self.begin(3)
        self.run_one("topic", "create", "orders")
        consumer = self.start("consume", "--follow", "--json", "orders")
        producer = self.start("produce", "--receipts", "--json", "orders", stdin=subprocess.PIPE)
        receipts, self.stopping = [], threading.Event()
        feeder = threading.Thread(target=self.feed, args=[producer], daemon=True)
        feeder.start()

        self.acknowledged(producer, receipts, lambda: len(receipts) >= RECORDS_EACH)
        epoch = receipts[-1]["epoch"]
        self.cluster.kill(int(epoch.split(".")[1]))
        self.acknowledged(producer, receipts, lambda: sum(one["epoch"] != epoch for one in receipts) >= RECORDS_EACH)
        self.stopping.set()
        feeder.join(SECONDS_MAX)
        receipts += map(json.loads, producer.stdout)
        self.assertEqual(producer.wait(SECONDS_MAX), 0)

        values = [str(number) for number in range(self.written)]
        followed = [json.loads(consumer.stdout.readline()) for _ in values]
        self.assertEqual([record["value"] for record in followed], values)
        self.assertEqual(self.run_one("consume", "orders").split(), values)
        offsets = [offset for one in receipts for offset in range(one["offset"], one["offset_end"])]
        self.assertEqual([record["offset"] for record in followed], offsets)
        self.assertTrue(all(one["replicas_durable"] >= 2 for one in receipts))

    def test_create(self):
        """failover: topic create reports a topic that cannot become writable, and waits for one that can"""
        self.begin(3)
        self.run_one("topic", "create", "first")
        self.cluster.kill(3)
        self.run_one("topic", "create", "second")  # Waits until the remaining nodes have a controller.
        words = ["topic", "create", "--if-not-exists", "--replicas=3", "--write-quorum=3", "orders"]
        result = self.cluster.type(*words, "--timeout=2s")
        self.assertNotEqual(result.returncode, 0)
        self.assertIn("topic 'orders' exists, but partition 0 of 1 has no leader after 2000 ms", result.stderr)
        self.cluster.launch(3)
        self.run_one(*words)

    def test_removed(self):
        """failover: a producer survives the decommissioning and shutdown of the leader's node"""
        self.begin(4)
        self.run_one("topic", "create", "orders")
        producer = self.start("produce", "--receipts", "--json", "orders", stdin=subprocess.PIPE)
        receipts, self.stopping = [], threading.Event()
        feeder = threading.Thread(target=self.feed, args=[producer], daemon=True)
        feeder.start()

        self.acknowledged(producer, receipts, lambda: len(receipts) >= RECORDS_EACH)
        node = int(receipts[-1]["epoch"].split(".")[1])
        self.assertEqual(
            json.loads(self.run_one("cluster", "remove", "--json", str(node))), {"node": node, "is_leaving": True, "held": 0, "deleted": 0}
        )
        self.cluster.kill(node)
        count = len(receipts)
        self.acknowledged(producer, receipts, lambda: len(receipts) >= count + RECORDS_EACH)
        self.stopping.set()
        feeder.join(SECONDS_MAX)
        self.assertEqual(producer.wait(SECONDS_MAX), 0)
        self.assertEqual(self.run_one("consume", "orders").split(), [str(number) for number in range(self.written)])
