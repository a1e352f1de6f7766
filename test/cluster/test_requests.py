# SPDX-License-Identifier: Apache-2.0
"""Tests that extreme requests get a response and do not hurt the node."""

import gzip
import os
import subprocess
import sys
import unittest

import harness
import wire

GZIP = 1
PRODUCE = {"acks": 2, "timeout_ms": 60000, "token": -1, "expected_end": -1}


def error_of(fields):
    return wire.TABLES.errors[fields["error"]]


def gzip_batch(values, damage=lambda stream: stream):
    records = wire.encode_records(values)
    return wire.seal(damage(gzip.compress(records, 1)), len(values), 1, attributes=GZIP)


class Requests(unittest.TestCase):
    """Tests against one node."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1, {"storage.shards": 1}))
        cls.cluster.start()

    def setUp(self):
        self.client = self.enterContext(self.cluster.connect(1, timeout_s=120))

    def create(self, name, count=1):
        """Create a topic, and return the log id of its first partition once that accepts writes."""
        self.client.call("TOPIC_CREATE", request=os.urandom(16), name=name, partition_count=count, timeout_ms=60000)
        log = self.client.partition(name, 0)["log"]
        harness.wait_for("a leader", lambda: not self.client.ask("PRODUCE", wire.batch_of([b"a"]), log=log, **PRODUCE)[0]["error"])
        return log

    def test_validation(self):
        """requests: bad batches are refused and good ones keep their order, on the shard and on the job pool"""
        log = self.create("validation")
        large = [bytes(3 << 20)]  # More than a shard decompresses on its own thread.
        batches = [
            (gzip_batch(large), "PYR_OK"),
            (wire.batch_of([b"b"]), "PYR_OK"),
            (gzip_batch(large, lambda stream: stream[:-8] + b"????" + stream[-4:]), "PYR_ERR_INVALID"),
            (wire.seal(b"garbage garbage", 1, 1), "PYR_ERR_INVALID"),
            (gzip_batch([b"c"], lambda stream: stream + stream), "PYR_ERR_INVALID"),
            (gzip_batch(large), "PYR_OK"),
            (gzip_batch([b"d"]), "PYR_OK"),
        ]
        sent = [self.client.send("PRODUCE", batch, log=log, **PRODUCE) for batch, _ in batches]
        responses = {message.correlation: message.fields for message in (self.client.response() for _ in sent)}
        self.assertEqual([error_of(responses[number]) for number in sent], [error for _, error in batches])
        offsets = [responses[number]["offset"] for number in sent if not responses[number]["error"]]
        self.assertEqual(offsets, sorted(set(offsets)))

    def test_time_lookups(self):
        """requests: lookups by timestamp run one at a time, so that a flood of them cannot fill the job pool"""
        slow, fast = self.create("slow"), self.create("fast")
        self.client.call("PRODUCE", gzip_batch([bytes(16 << 20)]), log=slow, **PRODUCE)
        self.client.call("LOG_TRIM", log=slow, offset=1, timeout_ms=60000)
        logs = [slow, fast, slow, fast]
        self.client.socket.sendall(
            b"".join(wire.encode("FIND_OFFSET", {"log": log, "at": 2}, correlation=number) for number, log in enumerate(logs))
        )
        responses = [self.client.response() for _ in logs]
        self.assertEqual([(response.correlation, response.fields["offset"]) for response in responses], [(0, 1), (1, 0), (2, 1), (3, 0)])

    def test_repeated_topic(self):
        """requests: a METADATA request that names a topic 22,000 times gets an error"""
        self.create("six", 6)
        response, _ = self.client.ask("METADATA", topics=[{"name": "six"}] * 22000)
        self.assertEqual(error_of(response), "PYR_ERR_TOO_LARGE")

    def test_large_response(self):
        """requests: a response that does not fit in a frame is replaced by an error"""
        self.client.call("TOPIC_CREATE", name="__offsets", timeout_ms=60000)
        group = {"log": self.client.partition("__offsets", 0)["log"], "group": "billing-12"}
        row = {"topic": group["log"][:12] + bytes(4)}  # A log id starts with the topic id.
        harness.wait_for(
            "a coordinator", lambda: not self.client.ask("OFFSETS_COMMIT", offsets=[{**row, "metadata": "x" * 4096}], **group)[0]["error"]
        )
        response, _ = self.client.ask("OFFSETS_FETCH", offsets=[row] * 7000, **group)
        self.assertEqual(error_of(response), "PYR_ERR_TOO_LARGE")
        self.assertIn("request fewer", response["message"])

    def test_topic_pages(self):
        """requests: the pages of the topic list add up to the whole list"""
        for name in ("page", "page-2", "pages"):
            self.create(name)
        names = []
        while page := self.client.ask("METADATA", topics=[{"name": name} for name in names[-1:]], page_count_max=2)[0]["topics"]:
            self.assertLessEqual(len(page), 2)
            names += [topic["name"] for topic in page]
        self.assertEqual(names, [topic["name"] for topic in self.client.ask("METADATA")[0]["topics"]])

    def test_many_replicas(self):
        """requests: a reassignment to more nodes than a partition can have gets an error"""
        response, _ = self.client.ask("PARTITION_MOVE", log=self.create("move"), nodes=[{"node": 1}] * 18, timeout_ms=60000)
        self.assertIn("18 replicas given, but the maximum is 7", response["message"])

    def test_nul_in_name(self):
        """requests: a topic name with a NUL does not select the topic that it starts with"""
        self.create("short")
        self.assertEqual(error_of(self.client.ask("TOPIC_DELETE", name="short\0er", timeout_ms=60000)[0]), "PYR_ERR_INVALID")
        self.assertEqual(error_of(self.client.call("METADATA", topics=[{"name": "short\0er"}])[0]["topics"][0]), "PYR_ERR_NOT_FOUND")

    def test_flood(self):
        """requests: a write overtakes a flood of expensive reads, and every read gets a response"""
        log = self.create("f", 50)
        # Each request makes the node list 20,000 partitions, which takes milliseconds.
        count = 25
        read = wire.encode("METADATA", {"topics": [{"name": "f"}] * 400}, correlation=1)
        write = wire.encode("PRODUCE", {"log": log, **PRODUCE, "acks": 1}, wire.batch_of([b"a"]), correlation=2)
        self.client.socket.sendall(read * count + write)
        order = []
        while len(order) <= count:
            self.client.keep_alive()
            if size := int.from_bytes(rest := self.client.receive(4), "little"):
                order.append(wire.HEADER.unpack_from(rest + self.client.receive(size))[6])
        self.assertLess(order.index(2), count)


class Fuzzer(unittest.TestCase):
    """A short run of chaos/request_fuzz.py."""

    def test_fuzzer(self):
        """requests: a node survives extreme requests of every kind"""
        run = subprocess.run(
            [sys.executable, harness.ROOT / "test/chaos/request_fuzz.py", f"--seed={harness.seed(1)}", "--rounds=3"],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=250,
            check=False,
        )
        self.assertEqual(run.returncode, 0, run.stdout)
        self.assertRegex(run.stdout, r"[1-9]\d* records acknowledged: no violation")
