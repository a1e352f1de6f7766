# SPDX-License-Identifier: Apache-2.0
"""Tests that health.py catches a `pyralog why` that breaks its rules."""

import json
import subprocess
import unittest

import health


class FakeCluster:
    """Each command takes a second. `produce` fails with @error until @cure has run, and `why` reports @advice, if any."""

    def __init__(self, error, advice=None, cure=None):
        self.error, self.advice, self.cure = error, advice, cure
        self.now, self.nodes = 0, {1: self}
        self.health = health.Health(self, lambda: self.now)

    def is_running(self):
        return True

    def type(self, *words, lines=""):
        done = subprocess.CompletedProcess(words, 0, "", "")
        if words[0] == "why":
            finding = {"kind": "broken", "what": "", "why": "", "next": self.advice, "is_warning": False}
            done.stdout = json.dumps({"findings": [finding] if self.advice else []})
            done.returncode = health.UNHEALTHY if self.advice else 0
        elif words[0] == "produce" and self.error:
            done.returncode, done.stderr = 1, self.error
        elif " ".join(words) == self.cure:
            self.error = self.advice = None
        self.now += 1 if words[0] in ("why", "produce") else 60
        self.health.on_command(words, lines, done, self.now - 1)
        return done

    def produce_for_a_minute(self):
        while self.now < 60:
            self.type("produce", "orders")


class Rules(unittest.TestCase):
    def test_failing_client(self):
        """health rules: a client that keeps failing needs an unhealthy verdict, unless it is its own mistake"""
        with self.assertRaisesRegex(health.HealthError, "healthy, but `produce orders` has been failing"):
            FakeCluster("something new").produce_for_a_minute()
        FakeCluster("something new", "Wait.").produce_for_a_minute()
        FakeCluster("permission denied").produce_for_a_minute()

    def test_remedy(self):
        """health rules: a remedy that the test has left open is run, and must help"""
        advice = "See pyralog top. If the disk is lost, run pyralog cluster elect --without=2,3."
        cluster = FakeCluster("no leader", advice, "cluster elect --without=2,3")
        cluster.type("why")
        cluster.health.finish()
        self.assertIsNone(cluster.error)

        cluster = FakeCluster("no leader", advice, "another command")
        cluster.type("why")
        with self.assertRaisesRegex(health.HealthError, "does not help"):
            cluster.health.finish()
