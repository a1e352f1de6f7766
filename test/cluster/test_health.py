# SPDX-License-Identifier: Apache-2.0
"""Tests the verdict of `pyralog why` and `pyralog cluster status`, and the voters that `cluster check` counts."""

import json
import socket
import subprocess
import unittest

import harness

UNHEALTHY = 4
SMALL = {"storage.shards": 1, "storage.wal.file_bytes": 1 << 20}


class Health(unittest.TestCase):
    def start(self, count, settings=None):
        self.cluster = self.enterContext(harness.Cluster(count, SMALL | (settings or {}), with_proxy=False))
        self.cluster.start()

    def succeed(self, *words):
        done = self.cluster.type(*words)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def repeat(self, script, *words):
        """Run the shell @script in a loop, with "$@" set to the pyralog command @words. Return a function that ends the loop."""
        loop = subprocess.Popen(
            ["bash", "-c", f"until read -t 0; do {script}; done", "loop", *self.cluster.command(*words)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

        def stop():
            loop.stdin.close()
            loop.wait()

        self.addCleanup(stop)
        return stop

    def wait_healthy(self):
        harness.wait_for("a healthy verdict", lambda: self.cluster.type("cluster", "status").returncode == 0)

    def test_no_false_alarm(self):
        """health: followers that are a little behind, and topics that come and go, are healthy"""
        self.start(3)
        self.succeed("topic", "create", "--partitions=3", "orders")
        self.wait_healthy()
        self.repeat('seq 1000 | "$@"', "produce", "--rate=2000", "orders")
        self.repeat('"$@"; sleep 0.1', "topic", "create", "--partitions=3", "brief")
        self.repeat('"$@"; sleep 0.3', "topic", "delete", "brief")

        harness.wait_for("the first records", lambda: self.succeed("consume", "--count=1", "orders"))
        harness.wait_for("the first brief topic", lambda: "brief" in self.succeed("topic", "list"))
        for _ in range(12):
            self.assertIn("\nhealth: healthy", self.succeed("cluster", "status"))

    @harness.nightly
    def test_wrong_advertised_address(self):
        """health: a Kafka client that cannot reach the advertised address is a problem, and the advice lets it write"""
        self.start(1, {"network.kafka_advertised_address": "127.0.0.1:1"})
        self.succeed("topic", "create", "orders")
        producer = subprocess.Popen(
            ["kcat", "-b", self.cluster.kafka_bootstrap, "-P", "-E", "-t", "orders"],
            text=True,
            stdin=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        self.addCleanup(harness.end_process, producer)
        producer.stdin.write("arrived\n")
        producer.stdin.close()

        harness.wait_for("a finding", lambda: "address_unreachable" in self.cluster.type("why", "--json").stdout)

        self.assertIn("are told 127.0.0.1:1.", self.cluster.health.problems()[0]["why"])
        self.cluster.health.follow_advice(ADDRESS=self.cluster.kafka_bootstrap)
        harness.wait_for("the record", lambda: self.succeed("consume", "orders") == "arrived\n")

    def test_refused_writes(self):
        """health: writes that the node keeps refusing show everywhere, with the error, until the cause is gone"""
        self.start(1)
        self.succeed("topic", "create", "--table", "--table-memory-bytes=1MiB", "users")
        self.succeed("topic", "create", "orders")
        stop = self.repeat('seq -f "$RANDOM%0200g:x" 2000 | "$@"; sleep 0.2', "produce", "--key-delimiter=:", "users")

        harness.wait_for("a finding", lambda: "requests_failing" in self.cluster.type("why", "--json", "users").stdout)

        done = self.cluster.type("cluster", "status", "--json")
        status = json.loads(done.stdout)
        self.assertEqual((done.returncode, status["is_healthy"], status["failing"]), (UNHEALTHY, False, 1))
        self.assertRegex(status["findings"][0]["why"], "Last error: .*users-0.*full")
        self.succeed("why", "orders")
        self.assertTrue(self.cluster.nodes[1].is_ready())
        with self.cluster.nodes[1].get("/metrics", 60) as response:
            self.assertRegex(response.read().decode(), r"\npyralog_request_problems\S* 1\n")
        stop()
        self.succeed("topic", "delete", "users")
        self.wait_healthy()

    def connect(self, port):
        host, number = str(port).rsplit(":", 1)
        return self.enterContext(socket.create_connection((host, int(number)), 60))

    def test_connection_limit(self):
        """health: why names the connection limit if that keeps it out of a node"""
        self.start(2, {"limits.connections": 8})
        self.wait_healthy()

        def why(node):
            for _ in range(8):
                self.connect(self.cluster.nodes[2].kafka)
            done = subprocess.run(
                [harness.program(), "why", f"--server={self.cluster.nodes[node].client}", "--timeout=1s"],
                capture_output=True,
                text=True,
                check=False,
            )
            return done.stdout + done.stderr

        harness.wait_for("a finding", lambda: "It is running, but rejected" in why(1))
        harness.wait_for("an error", lambda: "raise limits.connections" in why(2))

    def test_http_limit(self):
        """health: HTTP requests that find no free handler are a problem"""
        self.start(1)
        self.succeed("topic", "create", "orders")

        def why():
            for _ in range(17):
                self.connect(self.cluster.nodes[1].http).sendall(b"GET /api/v1/topics/orders/tail HTTP/1.1\r\nHost: localhost\r\n\r\n")
            return self.cluster.type("why", "--json").stdout

        harness.wait_for("a finding", lambda: "too many concurrent HTTP requests" in why())

    def test_topic_that_needs_all_replicas(self):
        """health: `cluster check` tells a topic that can spare no replica from one that lacks a replica"""
        self.start(3)
        self.succeed("topic", "create", "--write-quorum=3", "orders")

        def check():
            done = self.cluster.type("cluster", "check", "1")
            self.assertEqual(done.returncode, 4)
            return done.stdout

        harness.wait_for("all replicas are in sync", lambda: "pyralog why" not in check())
        self.assertIn("orders-0 would be unavailable: all replicas are in sync, but none can be spared", check())
        self.cluster.kill(3)
        harness.wait_for("a replica is missing", lambda: "pyralog why" in check())
        self.assertNotIn("in sync", check())

    @harness.nightly
    def test_voters(self):
        """health: only five of 19 nodes vote in the metadata log, and a node survives diagnosing their loss"""
        self.start(19)
        self.succeed("topic", "list")
        self.succeed("cluster", "remove", "1")  # The voters are no longer the nodes with the lowest IDs.
        self.cluster.kill(2, 3)

        def unsafe():
            rows = json.loads(self.cluster.type("cluster", "check", "--json").stdout or '{"nodes": []}')["nodes"]
            return [row["node"] for row in rows if not row["is_safe"]]

        harness.wait_for("the other voters are not safe to stop", lambda: unsafe() == [4, 5, 6])
        self.cluster.kill(4)

        def diagnosis():
            with self.cluster.nodes[19].get("/api/v1/why", 60) as response:
                return response.read().decode()

        harness.wait_for("a finding", lambda: "needs 3 of 5 replicas; only nodes 5 and 6 are available" in diagnosis())
