# SPDX-License-Identifier: Apache-2.0
"""Tests that a million producers, each of which writes one batch, fit into a node of 128 MiB."""

import json
import struct
import unittest

import harness
import kafka_raw
import segments
import wire

PARTITIONS, PRODUCERS, PER_REQUEST = 100, 1_000_000, 1000
ID_BITS, CRC_AT, CHECKED_AT, ID_AT = 20, 17, 21, 43
TEMPLATE = wire.batch_of([b"x"], producer=(0, 0, 0))


def checksum_of(producer):
    return segments.crc32c(TEMPLATE[CHECKED_AT:ID_AT] + struct.pack(">q", producer) + TEMPLATE[ID_AT + 8 :])


def all_checksums():
    """Return the checksum of each producer's batch. A CRC is linear, so each bit of the id flips a fixed pattern."""
    checksums = [checksum_of(0)]
    for bit in range(ID_BITS):
        pattern = checksum_of(1 << bit) ^ checksums[0]
        checksums += [checksum ^ pattern for checksum in checksums]
    return checksums


@harness.margin
class ManyProducers(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(harness.Cluster(1, {"limits.memory": "128MiB"}, with_proxy=False))
        self.cluster.start()
        self.cluster.type("topic", "create", "orders", f"--partitions={PARTITIONS}")
        self.node, self.checksums = self.cluster.nodes[1], all_checksums()

    def produce(self, connection, producers):
        """Send the batch of each of @producers to its partition, and return the error codes and offsets."""
        parts = TEMPLATE[:CRC_AT], TEMPLATE[CHECKED_AT:ID_AT], TEMPLATE[ID_AT + 8 :]
        layout = struct.Struct(">ii{}sI{}sq{}s".format(*map(len, parts)))
        rows = [layout.pack(one % PARTITIONS, len(TEMPLATE), parts[0], self.checksums[one], parts[1], one, parts[2]) for one in producers]
        connection.send("produce", 3, acks=-1, timeout_ms=60000, topic_data=[{"name": "orders", "partition_data": rows}])
        # The general decoder would take longer than the node.
        response = connection.input.read(int.from_bytes(connection.input.read(4), "big"))
        row = struct.Struct(">4xhq8x")
        return list(row.iter_unpack(response[-4 - row.size * len(rows) : -4]))

    def check_offsets(self, firsts):
        """Let PER_REQUEST producers from each of @firsts on send their batch, which must be at its original offset."""
        with kafka_raw.Connection(self.node.kafka_address) as connection:
            harness.wait_for("all partitions have a leader", lambda: self.produce(connection, range(PARTITIONS)) == [(0, 0)] * PARTITIONS)
            for first in firsts:
                producers = range(first, first + PER_REQUEST)
                self.assertEqual(self.produce(connection, producers), [(0, one // PARTITIONS) for one in producers])

    def check_memory(self):
        with self.node.get("/debug/memory", 60) as response:
            memory = json.load(response)
        print(f"# {memory['uses']['producers'] / PRODUCERS:.1f} bytes per producer, {memory['resident_bytes'] >> 20} MiB resident")
        self.assertEqual(memory["uses"]["producers"] // PRODUCERS, 49)
        self.assertLess(memory["resident_bytes"], 128 << 20)

    def test_retry_after_restart(self):
        """no producer is refused or forgotten, neither by a crash nor by a shutdown"""
        self.check_offsets(range(0, PRODUCERS, PER_REQUEST))
        for stop in self.cluster.kill, self.cluster.stop:
            self.check_memory()
            stop(1)
            self.cluster.start()
            self.check_offsets(range(0, PRODUCERS, 50 * PER_REQUEST))
        self.check_memory()
