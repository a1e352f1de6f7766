# SPDX-License-Identifier: Apache-2.0
"""Tests that extreme requests get a response and do not hurt the node."""
import gzip
import os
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
        cls.cluster = cls.enterClassContext(harness.Cluster(1))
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
        batches = [(gzip_batch(large), "PYR_OK"),
                   (wire.batch_of([b"b"]), "PYR_OK"),
                   (gzip_batch(large, lambda stream: stream[:-8] + b"????" + stream[-4:]), "PYR_ERR_INVALID"),
                   (wire.seal(b"garbage garbage", 1, 1), "PYR_ERR_INVALID"),
                   (gzip_batch([b"c"], lambda stream: stream + stream), "PYR_ERR_INVALID"),
                   (gzip_batch(large), "PYR_OK"),
                   (gzip_batch([b"d"]), "PYR_OK")]
        sent = [self.client.send("PRODUCE", batch, log=log, **PRODUCE) for batch, _ in batches]
        responses = {message.correlation: message.fields for message in (self.client.response() for _ in sent)}
        self.assertEqual([error_of(responses[number]) for number in sent], [error for _, error in batches])
        offsets = [responses[number]["offset"] for number in sent if not responses[number]["error"]]
        self.assertEqual(offsets, sorted(set(offsets)))
