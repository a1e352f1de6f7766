# SPDX-License-Identifier: Apache-2.0
"""Tests that every interface of a cluster shows offsets that start at 0 and have no gaps."""

import json
import os
import subprocess
import unittest

import harness
import wire

APPEND = {"acks": 2, "timeout_ms": 30000, "token": -1, "expected_end": -1}


class Offsets(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(harness.Cluster(3, {"storage.shards": 2}, with_proxy=False))
        self.cluster.start()
        self.run_one("topic", "create", "--partitions=1", "--retention-ms=1h", "orders")
        with self.cluster.connect(1) as client:
            self.log = client.partition("orders", 0)["log"]

    def run_one(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def ask(self, kind, payload=b"", **fields):
        """Send a request to the leader, whichever node that is, and return the fields of the response."""

        def attempt():
            for number, node in self.cluster.nodes.items():
                if node.is_running():
                    with self.cluster.connect(number, timeout_s=60) as client:
                        found, _ = client.ask(kind, payload, log=self.log, **fields)
                    if wire.TABLES.errors[found["error"]] in ("PYR_OK", "PYR_ERR_CONDITION"):
                        return found | {"node": number}
            return None

        return harness.wait_for(f"a leader that answers {kind}", attempt)

    def append(self, number, **fields):
        """Append the value @number as the producer's batch with that sequence number."""
        batch = wire.batch_of([b"%d" % number], producer=(7, 0, number))
        return self.ask("PRODUCE", batch, **APPEND | fields)

    def consumed(self, *options):
        rows = [json.loads(line) for line in self.run_one("consume", "--json", *options, "orders").splitlines()]
        self.assertEqual([row["offset"] for row in rows], [int(row["value"]) for row in rows])
        return [row["offset"] for row in rows]

    def test_unset_max_timestamp(self):
        """offsets: a lookup by time finds a batch whose producer left the max timestamp unset"""
        batch = bytearray(wire.batch_of([b"0"], timestamp_ms=5000))
        batch[35:43] = b"\xff" * 8
        batch[17:21] = wire.crc32c(batch[21:]).to_bytes(4, "big")
        self.ask("PRODUCE", bytes(batch), **APPEND)
        self.assertEqual(self.ask("FIND_OFFSET", at=2, timestamp_ms=5000)["offset"], 0)
        self.assertEqual(self.consumed(), [0])

    def test_inline_log(self):
        """offsets: a replica without a directory survives a restart, shows in the offline tools, and can be trimmed"""
        self.run_one("topic", "create", "--partitions=300", "crowd")
        self.run_one("topic", "create", "--partitions=1", "tiny")
        with self.cluster.connect(1) as client:
            self.log = client.partition("tiny", 0)["log"]
        for number in range(3):
            data = self.cluster.nodes[self.append(number)["node"]].data
        self.cluster.stop()

        self.assertFalse(os.path.exists(os.path.join(data, "tiny-0")))

        def offline(*words):
            return subprocess.run([harness.program(), "log", *words, "--json", data], capture_output=True, check=True).stdout

        rows = [json.loads(line) for line in offline("dump", "--records", "--log=tiny-0").splitlines()]
        self.assertEqual([(row["offset"], row["value"]) for row in rows], [(number, str(number)) for number in range(3)])
        self.assertTrue(json.loads(offline("verify"))["passed"])
        offline("verify", next(node.data for node in self.cluster.nodes.values() if node.data != data))

        self.cluster.start()
        self.assertEqual(self.ask("FIND_OFFSET", at=2, timestamp_ms=0)["offset"], 0)
        self.ask("LOG_TRIM", offset=2, timeout_ms=30000)
        self.assertEqual(self.ask("FIND_OFFSET", at=2, timestamp_ms=0)["offset"], 2)

    def test_dense(self):
        """offsets: fencing tokens, rejections, elections, trims and restarts take no offset"""
        self.assertEqual(self.ask("FIND_OFFSET", at=1)["offset"], 0)
        for number in range(6):
            self.ask("RAISE_TOKEN", token=number, timeout_ms=30000)
            rejected = wire.batch_of([b"x"], producer=(8, 0, number))
            self.assertEqual(self.ask("PRODUCE", rejected, **APPEND | {"expected_end": number + 1})["offset_end"], number)
            receipt = self.append(number, expected_end=number)
            self.assertEqual((receipt["offset"], receipt["offset_end"]), (number, number + 1))

        self.cluster.kill(receipt["node"])
        self.assertEqual(self.append(4)["offset"], 4)  # A retry gets the offset of the first attempt.
        self.assertEqual(self.append(6)["offset"], 6)
        self.assertEqual(self.consumed("--last=4"), [3, 4, 5, 6])

        self.cluster.launch(receipt["node"])
        self.cluster.wait_ready()
        self.cluster.stop()
        self.cluster.start()  # The records are now in segments only.
        self.assertEqual(self.consumed(), list(range(7)))
        self.assertEqual(self.ask("FIND_OFFSET", at=2, timestamp_ms=0)["offset"], 0)
        self.ask("LOG_TRIM", offset=3, timeout_ms=30000)
        self.assertEqual(self.ask("FIND_OFFSET", at=2, timestamp_ms=0)["offset"], 3)
        self.assertEqual(self.consumed("--group=billing"), [3, 4, 5, 6])
        receipt = self.append(7)
        self.assertEqual([row["lag"] for row in json.loads(self.run_one("group", "describe", "--json", "billing"))["partitions"]], [1])

        self.cluster.stop()

        def offline(*words):
            return subprocess.run(
                [harness.program(), "log", *words, "--json", self.cluster.nodes[receipt["node"]].data], capture_output=True, check=True
            ).stdout

        (log,) = (log for log in json.loads(offline("stat"))["logs"] if log["name"] == "orders-0")
        self.assertEqual((log["offset_first"], log["offset_end"]), (3, 8))
        rows = [json.loads(line) for line in offline("dump", "--records", "--log=orders-0", "--from=2").splitlines()]
        self.assertEqual([(row["offset"], row["value"]) for row in rows][:5], [(number, str(number)) for number in range(2, 7)])
