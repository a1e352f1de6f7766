# SPDX-License-Identifier: Apache-2.0
"""The client library in an event loop, while nodes are killed and frozen. event_loop.c says what is checked.

Covers client/consumer/consumer_commit.c and io/notifier.c.
"""

import functools
import os
import random
import select
import signal
import subprocess
import time
import unittest

import harness
from life_workloads import command

BUILD = harness.program().parents[2]
SECONDS_MAX = 120
RANDOM_FAULTS = 8
OUTAGE_SECONDS = 2.5  # More than the program's session timeout, and than any call may be blocked.


class EventLoop(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(harness.Cluster(3, with_proxy=False))
        self.cluster.start()
        self.addresses = ",".join(str(node.client) for node in self.cluster.nodes.values())

    def launch(self, program, *arguments):
        process = self.enterContext(
            subprocess.Popen([BUILD / program, self.addresses, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        self.addCleanup(process.kill)
        return process

    def expect_progress(self, loop):
        print(file=loop.stdin, flush=True)
        self.assertTrue(select.select([loop.stdout], [], [], SECONDS_MAX)[0], "the loop has stalled")
        self.assertEqual(loop.stdout.readline(), "ok\n")

    def restart(self, *numbers, seconds=0):
        self.cluster.kill(*numbers)
        time.sleep(seconds)
        self.cluster.launch(*numbers)
        self.cluster.wait_ready(*numbers)

    def freeze(self, *numbers):
        self.cluster.pause(*numbers)
        time.sleep(OUTAGE_SECONDS)
        self.cluster.resume(*numbers)

    def run_loop(self, faults, resolver_ms):
        command(self.cluster, "kv create events --partitions=4")
        loop = self.launch("test/cluster/event_loop", "events", str(resolver_ms))
        self.expect_progress(loop)
        for fault in faults:
            fault()
            self.expect_progress(loop)
        self.assertRegex(loop.communicate(timeout=SECONDS_MAX)[0], r"^\d+ records\n$")
        self.assertEqual(loop.returncode, 0)

    def test_never_sleeps(self):
        """event_loop: no call sleeps and no wakeup is lost, through kills, freezes, rebalances and a slow resolver"""
        faults = [functools.partial(self.restart, 1), functools.partial(self.freeze, 1, 2, 3)]
        generator, resolver_ms = random.Random(harness.seed(1)), 100
        if os.environ.get("PYRALOG_TEST_PERCENT") == "100":
            resolver_ms = generator.choice([0, 1200])
            for _ in range(RANDOM_FAULTS):
                fault = generator.choice([self.freeze, functools.partial(self.restart, seconds=generator.uniform(0, OUTAGE_SECONDS))])
                faults.append(functools.partial(fault, *generator.sample([1, 2, 3], generator.randint(1, 3))))
        self.run_loop(faults, resolver_ms)

    def test_service_stops_cleanly(self):
        """event_loop: after SIGTERM, the libuv example has committed exactly what it has written, and has left its group"""
        for topic in ("words", "lengths"):
            command(self.cluster, f"topic create {topic} --partitions=2")
        expected = []
        for run in range(2):
            service = self.launch("examples/example_service")
            words = [f"{run}-{number}" for number in range(20000)]
            expected += [f"{word} {len(word)}" for word in words]
            self.assertEqual(self.cluster.type("produce", "words", lines="\n".join(words)).returncode, 0)
            harness.wait_for("the service has written everything", lambda: len(self.lengths()) >= len(expected))
            service.send_signal(signal.SIGTERM)
            self.assertEqual(service.wait(SECONDS_MAX), 0)
            self.assertCountEqual(self.lengths(), expected)
            self.assertIn("members: 0", command(self.cluster, "group describe measurers"))

    def lengths(self):
        return command(self.cluster, "consume lengths --key-delimiter=_").replace("_", " ").splitlines()
