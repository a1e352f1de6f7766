# SPDX-License-Identifier: Apache-2.0
"""Tests produce requests that are too large, and the end offset after acks=1."""

import contextlib
import socket
import struct
import unittest

import harness
import kafka_raw
import rdkafka
import wire

MIB = 1 << 20
CORRUPT, TOO_LARGE, RETRY = 2, 10, 19


def batch_with(size):
    """Return a small batch or, if @size is not 0, one of that size with a wrong checksum, which shows that the node has read it."""
    batch = wire.batch_of([b"x"])
    return (batch[:8] + struct.pack(">i", size - 12) + batch[12:]).ljust(size, b"x") if size else batch


class Limits(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1, with_proxy=False))
        cls.cluster.start()
        cls.address = cls.cluster.nodes[1].kafka_address

    def setUp(self):
        self.name, self.connection = self.id().rsplit(".", 1)[-1], self.enterContext(kafka_raw.Connection(self.address))
        topic = {"name": self.name, "num_partitions": 1, "replication_factor": 1}
        self.topic_id = self.connection.call("create_topics", topics=[topic], timeout_ms=60000)["topics"][0]["topic_id"]
        harness.wait_for("the topic has a leader", lambda: self.errors(0) == [0])

    def send(self, *sizes, version=None, acks=-1):
        topics = [{"name": self.name, "topic_id": self.topic_id, "partition_data": [{"records": batch_with(size)}]} for size in sizes]
        return self.connection.send("produce", version, acks=acks, timeout_ms=60000, topic_data=topics)

    def errors(self, *sizes, version=None):
        return [topic["partition_responses"][0]["error_code"] for topic in self.send(*sizes, version=version)()["responses"]]

    def test_oversized(self):
        """each batch of an oversized request gets its own result, and the connection continues"""
        for version in (7, 9, None):
            self.assertEqual(self.errors(0, 30 * MIB, 0, version=version), [0, TOO_LARGE, 0])
        self.assertEqual(self.errors(30 * MIB, version=7), [TOO_LARGE])
        self.assertEqual(self.errors(20 * MIB), [TOO_LARGE])
        self.assertEqual(self.errors(17 * MIB, 16 * MIB, 16 * MIB, 25 * MIB, 0), [TOO_LARGE, CORRUPT, RETRY, TOO_LARGE, 0])
        self.assertIn("has 31457280 bytes", self.send(30 * MIB)()["responses"][0]["partition_responses"][0]["error_message"])
        with self.assertRaisesRegex(rdkafka.KafkaError, "Broker: Message size too large"):
            rdkafka.kcat(self.address, "-P", "-t", self.name, f"-Xmessage.max.bytes={50 * MIB}", self.file_of(30 * MIB))

    def file_of(self, size):
        path = self.cluster.nodes[1].directory / "message"
        path.write_bytes(bytes(size))
        return path

    def test_hostile(self):
        """an oversized request that cannot be shortened ends only its connection"""
        produce = struct.pack(">hhihhhi", 0, 7, 0, 0, -1, 1, 0)
        for head in (
            struct.pack(">hh", 3, 7),
            produce,
            produce + struct.pack(">i", 1 << 30),
            produce + struct.pack(">ihiii", 1, 0, 1, 0, 1 << 30),
        ):
            with kafka_raw.Connection(self.address) as connection, contextlib.suppress(ConnectionError):
                connection.socket.sendall(struct.pack(">i", 25 * MIB) + head.ljust(25 * MIB, b"\0"))
                self.assertEqual(connection.input.read(1), b"")
        self.assertEqual(self.errors(0), [0])

    def test_setting(self):
        """a max.message.bytes that no batch can reach is accepted, and shown with the limit that applies"""
        for words in (
            ("topic", "create", "other", f"--config=max.message.bytes={50 * MIB}"),
            ("config", "set", f"message.max.bytes={50 * MIB}"),
            ("topic", "alter", self.name, f"--config=max.message.bytes={50 * MIB}"),
        ):
            self.assertEqual(self.cluster.type(*words).returncode, 0)
        self.assertIn(f"max.message.bytes={50 * MIB} (acts as {16 * MIB})", self.cluster.type("topic", "describe", self.name).stdout)
        self.assertEqual([self.errors(size) for size in (0, 16 * MIB, 17 * MIB)], [[0], [CORRUPT], [TOO_LARGE]])

    def test_end_offset(self):
        """with one replica, the end offset includes every record that acks=1 has acknowledged"""
        for _ in range(50):
            self.connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # Both requests arrive before the fsync.
            produced = self.send(0, acks=1)
            listed = self.connection.send("list_offsets", replica_id=-1, topics=[{"name": self.name, "partitions": [{"timestamp": -1}]}])
            self.connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
            self.assertEqual(
                produced()["responses"][0]["partition_responses"][0]["base_offset"] + 1, listed()["topics"][0]["partitions"][0]["offset"]
            )
