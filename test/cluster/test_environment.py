# SPDX-License-Identifier: Apache-2.0
"""Tests three nodes with default settings under a CPU quota, with a name server that hangs, and with a wrong MTU."""

import contextlib
import json
import subprocess
import unittest

import control_group
import harness
import preload

LARGE_LINE = "x" * 8000 + "\n"


@harness.margin
class Environment(unittest.TestCase):
    def cli(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def start(self):
        self.cluster.start()
        self.cli("topic", "create", "orders")
        self.wait_healthy()

    def wait_healthy(self):
        harness.wait_for("a healthy cluster", lambda: self.cluster.type("why").returncode == 0)

    def epochs(self):
        return [sorted(row["epoch"] for row in node.status()["partitions"]) for node in self.cluster.nodes.values()]

    def test_cpu_quota(self):
        """environment: nodes under a CPU quota of a tenth of a core keep their leaders while that is used up"""
        try:
            quotas = [self.enterContext(contextlib.closing(control_group.CpuQuota(10))) for _ in range(3)]
        except OSError as error:
            self.skipTest(str(error))
        self.cluster = self.enterContext(harness.Cluster(3, with_proxy=False))
        self.start()
        epochs = self.epochs()
        for node, quota in zip(self.cluster.nodes.values(), quotas):
            quota.write("cgroup.procs", node.process.pid)
            spinner = self.enterContext(subprocess.Popen([*quota.prefix(), "timeout", "300", "sh", "-c", "while :; do :; done"]))
            self.addCleanup(spinner.terminate)

        def is_throttled_for_ten_seconds():
            self.cli("produce", "orders", lines="record\n" * 1000)
            return max(quota.throttled_count() for quota in quotas) >= 100

        harness.wait_for("the quota takes effect", is_throttled_for_ten_seconds)
        self.assertEqual(self.epochs(), epochs)

    def test_hung_dns(self):
        """environment: two nodes serve while their lookups of the third hang, and find it again afterward"""
        self.cluster = self.enterContext(harness.Cluster(3, with_proxy=False))
        nodes = self.cluster.nodes
        for node in nodes.values():
            node.configure({1: nodes[1].peer, 2: nodes[2].peer, 3: f"localhost:{nodes[3].peer.number}"}, {})
            preload.give(node, preload.HUNG_DNS)
        self.start()
        for number in (1, 2):
            (nodes[number].directory / "no-dns").touch()
        self.cluster.kill(3)
        harness.wait_for("both lookups hang", lambda: all((nodes[number].directory / "asked").exists() for number in (1, 2)))
        self.cli("produce", "orders", lines="a\n")

        self.cluster.launch(3)
        for number in (1, 2):
            (nodes[number].directory / "no-dns").unlink()
        self.wait_healthy()

    def test_wrong_mtu(self):
        """environment: if only small packets pass between the nodes, `why` mentions the MTU, and writes resume after the repair"""
        self.cluster = self.enterContext(harness.Cluster(3))
        self.start()
        self.cluster.network.between([1, 2, 3], [1, 2, 3], "narrow")

        def is_explained():
            self.assertNotEqual(self.cluster.type("produce", "--timeout=1s", "orders", lines=LARGE_LINE).returncode, 0)
            return "MTU" in json.dumps(self.cluster.health.problems())

        harness.wait_for("the finding", is_explained)
        self.cluster.network.heal()
        self.cli("produce", "orders", lines=LARGE_LINE)
        self.wait_healthy()
