# SPDX-License-Identifier: Apache-2.0
"""Tests that the metrics of real nodes are true. Covers monitor/host/collect_stats.c. The cases share one cluster and run in order."""

import json
import re
import unittest
import urllib.error
import urllib.request

import harness
import wire

APPEND = {"acks": 2, "timeout_ms": 30000, "token": -1, "expected_end": -1}


def get(node, path):
    """Return the status and the body of a page."""
    try:
        with urllib.request.urlopen(f"http://{node.http}{path}", timeout=30) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def stored_bytes(path):
    """Return the size of the batches in a segment file, which is preallocated beyond them."""
    data, end = path.read_bytes(), 0
    while length := int.from_bytes(data[end + 8 : end + 12], "big"):
        end += 12 + length
    return end


class Metrics(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(3, with_proxy=False))
        cls.cluster.start()

    def run_one(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)

    def running(self):
        return [node for node in self.cluster.nodes.values() if node.is_running()]

    def values(self, name, nodes=None, **labels):
        """Return the values of the metric @name that have @labels, from all running nodes."""
        text = "".join(get(node, "/metrics")[1] for node in nodes or self.running())
        return [
            float(value)
            for found, value in re.findall(rf"^{name}({{.*}})? (\S+)$", text, re.MULTILINE)
            if all(f'{key}="{wanted}"' in found for key, wanted in labels.items())
        ]

    def expect(self, wanted, name, combine=sum, **labels):
        """Wait until the values of a metric combine to @wanted."""
        try:
            harness.wait_for(f"{name} is {wanted}", lambda: combine(self.values(name, **labels)) == wanted)
        except harness.ClusterError:
            self.fail(f"{name} {labels} is {self.values(name, **labels)}, not {wanted}")

    def produce(self, topic, partition, count):
        """Append one batch of @count records, and return its size."""
        batch = wire.batch_of([b"x" * 100] * count)

        def attempt(node):
            with self.cluster.connect(node.number, timeout_s=60) as client:
                found, _ = client.ask("PRODUCE", batch, log=client.partition(topic, partition)["log"], **APPEND)
            return wire.TABLES.errors[found["error"]] == "PYR_OK"

        harness.wait_for("a leader takes the batch", lambda: any(map(attempt, self.running())))
        return len(batch)

    def test_1_produce(self):
        """metrics: records, bytes, compression, I/O and topic sizes match what was produced"""
        self.run_one("topic", "create", "--partitions=3", "--compression-type=lz4", "orders")
        self.expect([3, 3, 3], "isr_count", list, topic="orders")

        sent = sum(self.produce("orders", partition, 100) for partition in range(3))

        self.expect(300, "pyralog_written_records_total")
        self.expect(sent, "pyralog_written_bytes_total")
        self.expect(3, "pyralog_write_duration_seconds_count")
        self.expect(300, "pyralog_topic_records", topic="orders")
        self.expect(sent, "pyralog_compression_input_bytes_total")
        stored = sum(self.values("pyralog_compression_output_bytes_total"))
        self.assertTrue(0 < stored < sent / 4, stored)

        def sizes_match():
            files = sum(stored_bytes(path) for node in self.running() for path in node.data.glob("orders-*/*.log"))
            return 3 * stored <= files == sum(self.values("pyralog_topic_bytes", topic="orders"))

        harness.wait_for("the topic's size is that of its files", sizes_match)
        self.assertGreaterEqual(sum(self.values("pyralog_io_bytes_total", file="wal")), 3 * stored)
        self.assertGreaterEqual(sum(self.values("pyralog_io_bytes_total", file="segment")), 3 * stored)
        self.assertGreater(sum(self.values("pyralog_network_received_bytes_total")), sent)
        self.expect(3, "isr_count", min)
        self.expect(0, "pyralog_under_replicated_partitions")
        self.expect(0, "pyralog_offline_partitions")

    def test_2_group_lag(self):
        """metrics: a coordinator reports the lag in partitions of which it has no replica"""
        self.run_one("topic", "create", "--partitions=3", "--replication-factor=1", "single")
        self.expect([1, 1, 1], "isr_count", list, topic="single")
        self.assertEqual([len(self.values("isr_count", [node], topic="single")) for node in self.running()], [1, 1, 1])
        for partition in range(3):
            self.produce("single", partition, 5)
        self.run_one("consume", "--group=billing", "--count=15", "single")
        self.expect([0], "pyralog_group_lag_records", list, group="billing", topic="single")

        for partition, count in enumerate((1, 20, 300)):
            self.produce("single", partition, count)

        self.expect([321], "pyralog_group_lag_records", list, group="billing", topic="single")
        self.expect([300], "pyralog_group_lag_max_records", list, group="billing")
        harness.wait_for("the lag in time", lambda: sum(self.values("pyralog_group_lag_seconds", group="billing")) > 0)

        def histories():
            return [json.loads(get(node, "/history")[1])["samples"] for node in self.running()]

        harness.wait_for(
            "the history has the lag", lambda: sum(sample["group_lag_records"] for samples in histories() for sample in samples[-1:]) == 321
        )
        self.assertTrue(any(sample["written_records_per_s"] > 0 for samples in histories() for sample in samples))

    def test_3_one_node_down(self):
        """metrics: a stopped node shows as under-replicated and offline partitions, and as replication lag"""
        self.cluster.stop(3)

        self.expect([2, 2, 2], "isr_count", list, topic="orders")
        self.expect([1, 1], "pyralog_offline_partitions", list)
        self.expect([0, 0], "pyralog_peer_up", list, node=3)
        self.expect(len(self.values("isr_count")) - 2, "pyralog_under_replicated_partitions")
        self.produce("orders", 0, 7)
        harness.wait_for(
            "the lag grows", lambda: sum(self.values("pyralog_replication_lag_seconds", topic="orders", partition=0, node=3)) >= 2
        )
        self.assertGreaterEqual(sum(self.values("pyralog_replication_lag_records", topic="orders", partition=0, node=3)), 7)
        self.assertEqual([get(node, "/ready")[0] for node in self.running()], [200, 200])

    def test_4_last_node(self):
        """metrics: the last node of three is ready only while it serves a partition"""
        node = self.cluster.nodes[1]
        self.cluster.kill(2)

        self.expect(sum(self.values("pyralog_cluster_partitions")) - 1, "pyralog_offline_partitions")
        self.expect(0, "pyralog_controller")
        self.assertEqual(get(node, "/ready")[0], 200)

        self.cluster.launch(2)
        self.cluster.wait_ready(2)
        self.run_one("topic", "delete", "single")
        self.expect([], "isr_count", list, topic="single")
        self.cluster.kill(2)

        harness.wait_for("the node is not ready", lambda: get(node, "/ready")[0] == 503)
        self.assertIn("1 of 3 nodes are up", get(node, "/ready")[1])
        self.assertEqual(get(node, "/health")[0], 200)
        self.cluster.launch(2)
        self.cluster.wait_ready(1, 2)
