# SPDX-License-Identifier: Apache-2.0
"""Counts the socket system calls of real nodes, which the simulator's `costs` test cannot observe."""

import struct
import unittest

import harness
import preload
import wire

ROUNDS = 200
BATCH = wire.batch_of([bytes(100)] * 20)
COMMITTED = {"acks": 2, "timeout_ms": 60000, "token": -1, "expected_end": -1}
SETTINGS = {"storage.shards": 1, "storage.wal.file_bytes": "1MiB"}


def count_calls(cluster):
    """Return the sends, receives and waits of all nodes so far."""
    rows = [struct.unpack("3Q", (node.directory / "calls").read_bytes()) for node in cluster.nodes.values()]
    return [sum(column) for column in zip(*rows)]


def run_rounds(cluster):
    """Produce and fetch a batch ROUNDS times. Return the calls of each round, or None if there is no stable leader."""
    rounds = []
    try:
        with cluster.connect(1, 120) as client:
            row = client.partition("orders", 0)
        with cluster.connect(row["leader"] or 1, 120) as client:
            client.shard_key = wire.crc32c(b"orders")
            for _ in range(ROUNDS):
                before = count_calls(cluster)
                response, _ = client.call("PRODUCE", BATCH, log=row["log"], **COMMITTED)
                client.call("FETCH", log=row["log"], offset=response["offset"], bytes_max=1 << 20)
                rounds.append([new - old for new, old in zip(count_calls(cluster), before)])
    except wire.WireError:
        return None
    return rounds


class SocketCalls(unittest.TestCase):
    def check(self, node_count, backend, sends_max, receives_max, waits_max, storage="auto"):
        settings = {**SETTINGS, "network.backend": backend, "storage.backend": storage}
        cluster = self.enterContext(harness.Cluster(node_count, settings, with_proxy=False))
        for node in cluster.nodes.values():
            preload.give(node, preload.SOCKET_CALLS)
        cluster.start()
        self.assertEqual(cluster.type("topic", "create", "--partitions=1", "orders").returncode, 0)
        rounds = harness.wait_for("a run without a leader change", lambda: run_rounds(cluster), 120)
        # The lower quartile leaves out the rounds that include heartbeats, which a loaded machine has more of.
        sends, receives, waits = (sorted(column)[ROUNDS // 4] for column in zip(*rounds))
        print(f"# {sends} sends, {receives} receives and {waits} waits per round")
        self.assertIn(sends, range(2, sends_max + 1))
        self.assertIn(receives, range(1, receives_max + 1))
        self.assertIn(waits, range(1, waits_max + 1))
        cluster.stop()

    def test_one_node(self):
        """socket calls: a node needs about one send and one receive per request, however many records it has"""
        self.check(1, "socket", sends_max=3, receives_max=5, waits_max=7)

    def test_socket_backend(self):
        """socket calls: replication over plain sockets adds a few calls per batch"""
        self.check(3, "socket", sends_max=9, receives_max=9, waits_max=20)

    def test_nng_backend(self):
        """socket calls: replication through nng takes no more calls than plain sockets"""
        self.check(3, "nng", sends_max=9, receives_max=9, waits_max=20)

    def test_posix_backend(self):
        """socket calls: without io_uring, the wait itself returns the events of other nodes' sockets"""
        self.check(3, "nng", sends_max=9, receives_max=9, waits_max=13, storage="posix")
