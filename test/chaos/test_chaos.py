# SPDX-License-Identifier: Apache-2.0
"""Tests that the chaos test detects each bug of fake_node.py and passes a correct node."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import outages

HERE = Path(__file__).resolve().parent
SECONDS_MAX = 300
KILLS = 4
BUGGY_KILLS = 40  # A run ends at its first violation, which is usually in the first round.
BUGS = ("", "forget", "repeat", "lag")


class Outages(unittest.TestCase):
    def watch(self, outage, unhealthy):
        """Return the problem of a minute with no service in the seconds @outage, and a bad verdict in the seconds @unhealthy."""
        now = served = 0
        watcher = outages.Watcher(lambda: {"a-0": now, "b-0": served}, lambda: now not in unhealthy, lambda: now)
        for now in range(60):
            served += now not in outage
            watcher.check()
        return watcher.problem

    def test_outages(self):
        """chaos: an outage of more than 10 s needs an unhealthy verdict"""
        self.assertIn("b-0 has not been served for 11 s", self.watch(range(10, 21), ()))
        self.assertIsNotNone(self.watch(range(10, 40), range(10, 30)))
        self.assertIsNone(self.watch(range(10, 20), ()))
        self.assertIsNone(self.watch(range(10, 40), range(18, 37)))


class FakeNode(unittest.TestCase):
    """Runs the chaos test against fake_node.py once per bug, in parallel."""

    @classmethod
    def setUpClass(cls):
        cls.directory = tempfile.TemporaryDirectory(prefix="pyralog-chaos-")
        cls.addClassCleanup(cls.directory.cleanup)
        program = Path(cls.directory.name, "src", "cli", "pyralog")
        program.parent.mkdir(parents=True)
        program.write_text(f'#!/bin/sh\nexec "{sys.executable}" "{HERE / "fake_node.py"}" "$@"\n')
        program.chmod(0o755)
        cls.runs = {bug: cls.start(bug) for bug in BUGS}

    @classmethod
    def start(cls, bug):
        env = dict(os.environ, PYRALOG_BUILD=cls.directory.name, FAKE_NODE_BUG=bug)
        words = [
            sys.executable,
            HERE / "chaos.py",
            "--nodes=1",
            "--topics=orders",
            f"--kills={BUGGY_KILLS if bug else KILLS}",
            "--seed=1",
            "--round-seconds=5",
            "--faults=kill,kill_again",
            f"--directory={cls.directory.name}/{bug or 'none'}",
        ]
        run = subprocess.Popen(words, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        cls.addClassCleanup(run.stdout.close)
        cls.addClassCleanup(run.wait)
        cls.addClassCleanup(run.terminate)
        return run

    def assert_found(self, bug, check):
        said, _ = self.runs[bug].communicate(timeout=SECONDS_MAX)
        self.assertEqual(self.runs[bug].returncode, 1, said)
        self.assertRegex(said.rpartition("    node 1: ")[2], f"({check}): orders-", said)  # The reason follows the node's log.

    def test_sound(self):
        """chaos: a correct node passes"""
        # WRK-1: nodes shut down while their peers still send. A frame that is leaked or released twice aborts the node.
        said, _ = self.runs[""].communicate(timeout=SECONDS_MAX)
        self.assertEqual(self.runs[""].returncode, 0, said)
        self.assertRegex(said, r"\d+ rounds, \d+ s, [1-9]\d* kill cycles, [1-9]\d* acknowledged: no violation")

    def test_forget(self):
        """chaos: detects a node that loses acknowledged writes"""
        self.assert_found("forget", "two_values")

    def test_repeat(self):
        """chaos: detects a node that appends a retried batch twice"""
        self.assert_found("repeat", "duplicate")

    def test_lag(self):
        """chaos: detects a leader that serves stale reads"""
        # The run ends after the first round with a violation. If only local reads were stale in it, the violation has another name.
        self.assert_found("lag", "stale_read|session_went_back")
