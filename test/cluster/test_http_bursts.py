# SPDX-License-Identifier: Apache-2.0
"""Tests that ordinary bursts of HTTP requests wait on a node of 64 MiB, and are not refused. Covers protocol/http/queue.c."""

import collections
import contextlib
import http.client
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import harness
import rdkafka
import test_schemas


class WithBursts(test_schemas.WithRegistry):
    SETTINGS = {"limits.memory": "64MiB"}

    def require_sql(self):
        if not harness.has_sqlite():
            self.skipTest("this build has no SQLite")

    def check_all_succeed(self, responses):
        errors = collections.Counter(str(value)[:300] for status, value in responses if status != 200)
        self.assertFalse(errors)

    def burst(self, requests, addresses=1):
        """Send the pairs of a path and a body in @requests at once from that many @addresses, and return the responses."""
        barrier = threading.Barrier(len(requests))

        def send(request):
            number = barrier.wait()
            return self.send("POST", *request, source=f"127.0.0.{1 + number % addresses}")

        with ThreadPoolExecutor(len(requests)) as pool:
            responses = list(pool.map(send, requests))
        self.check_all_succeed(responses)
        return [value for _, value in responses]

    def burst_uploads(self):
        self.run_ok("topic", "create", "uploads")
        for addresses in 1, 60:
            self.burst([("/api/v1/topics/uploads/records", {"value": "x" * 1_000_000})] * 60, addresses)


@harness.margin
class BurstsWithLogins(WithBursts):
    IS_SECURE = True

    def test_registrations(self):
        """bursts: 100 simultaneous registrations all succeed if one user sends them from 100 addresses"""
        self.cluster.security.add_users(self.cluster)
        self.burst(
            [(f"/subjects/s{number}/versions", {"schema": json.dumps(test_schemas.record())}) for number in range(100)], addresses=100
        )

    def test_uploads(self):
        """bursts: 60 simultaneous records of 1 MB over HTTPS are all written"""
        self.burst_uploads()


@harness.margin
class Bursts(WithBursts):
    def test_registrations(self):
        """bursts: 100 simultaneous registrations all succeed, by one account in many subjects, and by many in one"""
        schemas = [
            {"schema": json.dumps({"type": "record", "name": "R", "fields": [{"name": f"f{number}", "type": "int", "default": 0}]})}
            for number in range(100)
        ]
        apart = self.burst([(f"/subjects/s{number}/versions", schema) for number, schema in enumerate(schemas)])
        self.assertEqual(len({one["id"] for one in apart}), 100)
        together = self.burst([("/subjects/shared/versions", schema) for schema in schemas], addresses=100)
        self.assertEqual(len({one["version"] for one in together}), 100)

    def test_statements(self):
        """bursts: 50 simultaneous SQL statements all succeed"""
        self.require_sql()
        self.burst([("/api/v1/sql", {"statement": "SELECT 1"})] * 50)

    def test_turns(self):
        """bursts: another account's statement does not wait for the whole burst"""
        self.require_sql()
        request = (
            "POST",
            "/api/v1/sql",
            {"statement": "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300000) SELECT max(i) FROM n"},
        )
        with ThreadPoolExecutor(40) as pool:
            burst = [pool.submit(self.send, *request) for _ in range(40)]
            harness.wait_for("the burst has begun", lambda: sum(one.done() for one in burst) >= 2)
            self.ok(*request, source="127.0.0.2")
            self.assertLess(sum(one.done() for one in burst), 20)
        self.check_all_succeed(one.result() for one in burst)

    def test_uploads(self):
        """bursts: 60 simultaneous records of 1 MB over HTTP are all written"""
        self.burst_uploads()

    def test_slow_link(self):
        """bursts: an upload that waits for memory does not displace one that is still arriving"""
        self.run_ok("topic", "create", "remote")
        body = json.dumps({"records": [{"value": "x" * 900_000}] * 4}).encode()

        def paced_body():
            for start in range(0, len(body), 100_000):
                yield body[start : start + 100_000]
                time.sleep(0.1)

        def upload(_):
            with contextlib.closing(http.client.HTTPConnection(str(self.cluster.nodes[1].http), timeout=60)) as connection:
                connection.request(
                    "POST", "/api/v1/topics/remote/records", paced_body(), {"Content-Type": "application/json", "Content-Length": len(body)}
                )
                response = connection.getresponse()
                return response.status, response.read()

        with ThreadPoolExecutor(2) as pool:
            self.check_all_succeed(pool.map(upload, range(2)))

    def test_statements_beside_producers(self):
        """bursts: SQL succeeds while 20 producers of the same account send records of 1 MB"""
        self.require_sql()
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
