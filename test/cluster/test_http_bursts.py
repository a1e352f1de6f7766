# SPDX-License-Identifier: Apache-2.0
"""Tests that ordinary bursts of HTTP requests wait on a node of 64 MiB, and are not refused. Covers protocol/http/queue.c."""
import collections
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import harness
import rdkafka
import test_schemas


class Bursts(test_schemas.WithRegistry):
    SETTINGS = {"limits.memory": "64MiB"}

    def check_all_succeed(self, responses):
        self.assertEqual(collections.Counter(str(value)[:200] for status, value in responses if status != 200), {})

    def burst(self, requests):
        """Send the pairs of a path and a body in @requests at once, and return the responses."""
        barrier = threading.Barrier(len(requests))

        def send(request):
            barrier.wait()
            return self.send("POST", *request)
        with ThreadPoolExecutor(len(requests)) as pool:
            responses = list(pool.map(send, requests))
        self.check_all_succeed(responses)
        return [value for _, value in responses]

    @harness.margin
    def test_registrations(self):
        """bursts: 100 simultaneous registrations all succeed, in different subjects and in one"""
        schemas = [{"schema": json.dumps({"type": "record", "name": "R", "fields": [{"name": f"f{number}", "type": "int", "default": 0}]})}
                   for number in range(100)]
        apart = self.burst([(f"/subjects/s{number}/versions", schema) for number, schema in enumerate(schemas)])
        self.assertEqual(len({one["id"] for one in apart}), 100)
        together = self.burst([("/subjects/shared/versions", schema) for schema in schemas])
        self.assertEqual(len({one["version"] for one in together}), 100)

    @harness.margin
    def test_statements(self):
        """bursts: 50 simultaneous SQL statements all succeed"""
        self.burst([("/api/v1/sql", {"statement": "SELECT 1"})] * 50)

    @harness.margin
    def test_uploads(self):
        """bursts: 60 simultaneous records of 1 MB over HTTP are all written"""
        self.run_ok("topic", "create", "uploads")
        self.burst([("/api/v1/topics/uploads/records", {"value": "x" * 1_000_000})] * 60)

    @harness.margin
    def test_statements_beside_producers(self):
        """bursts: SQL succeeds while 20 producers of the same account send records of 1 MB"""
        self.run_ok("topic", "create", "--partitions=1", "--segment-bytes=16MiB", "--retention-bytes=16MiB", "large")
        self.run_ok("topic", "create", "small")
        self.run_ok("produce", "small", lines="one\n")
        file = self.cluster.directory / "value"
        file.write_bytes(bytes(990_000))
        is_done, written = threading.Event(), []

        def produce():
            while not is_done.is_set():
                rdkafka.kcat(self.cluster.kafka_bootstrap, "-P", "-t", "large", *[file] * 10)
                written.append(10)
        with ThreadPoolExecutor(20) as pool:
            producers = [pool.submit(produce) for _ in range(20)]
            try:
                harness.wait_for("the producers run", lambda: written)
                for _ in range(5):
                    self.burst([("/api/v1/sql", {"statement": "SELECT count(*) FROM small"})] * 2)
            finally:
                is_done.set()
        for producer in producers:
            producer.result()
        print(f"# the producers wrote {sum(written)} MB")
