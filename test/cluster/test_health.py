# SPDX-License-Identifier: Apache-2.0
"""Tests the verdict of `pyralog why` and `pyralog cluster status`, and the voters that `cluster check` counts."""
import json
import subprocess
import unittest

import harness

UNHEALTHY = 4
SMALL = {"storage.shards": 1, "storage.wal.file_bytes": 1 << 20}


class Health(unittest.TestCase):
    def start(self, count):
        self.cluster = self.enterContext(harness.Cluster(count, SMALL, with_proxy=False))
        self.cluster.start()

    def succeed(self, *words):
        done = self.cluster.type(*words)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def repeat(self, script, *words):
        """Run the shell @script in a loop, with "$@" set to the pyralog command @words. Return a function that ends the loop."""
        loop = subprocess.Popen(["bash", "-c", f"until read -t 0; do {script}; done", "loop", *self.cluster.command(*words)],
                                stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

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

        for _ in range(12):
            self.assertIn("\nhealth: healthy", self.succeed("cluster", "status"))

    def test_refused_writes(self):
        """health: writes that the node keeps refusing show everywhere, with the error, until the cause is gone"""
        self.start(1)
        self.succeed("topic", "create", "--table", "--table-memory=1MiB", "users")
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

    def test_voters(self):
        """health: only five of 19 nodes vote in the metadata log, and a node survives diagnosing their loss"""
        self.start(19)
        self.succeed("topic", "list")
        self.cluster.kill(1, 2)

        def unsafe():
            rows = json.loads(self.cluster.type("cluster", "check", "--json").stdout or '{"nodes": []}')["nodes"]
            return [row["node"] for row in rows if not row["is_safe"]]
        harness.wait_for("the other voters are not safe to stop", lambda: unsafe() == [3, 4, 5])
        self.cluster.kill(3)

        def diagnosis():
            with self.cluster.nodes[19].get("/api/v1/why", 60) as response:
                return response.read().decode()
        harness.wait_for("a finding", lambda: "needs 3 of 5 replicas; only nodes 4 and 5 are available" in diagnosis())
