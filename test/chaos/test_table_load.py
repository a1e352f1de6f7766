# SPDX-License-Identifier: Apache-2.0
"""Tests the checks for table histories, and runs the chaos test with a served table."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import harness
import table_load

HERE = Path(__file__).resolve().parent
SECONDS_MAX = 280


class Checks(unittest.TestCase):
    def test_examples(self):
        """table history: each example gets its verdict"""
        examples = table_load.examples()
        self.assertGreater(len(examples), 30)
        for verdict, description, history in examples:
            self.assertEqual((table_load.check(history) or "correct").partition(":")[0], verdict, description)

    def test_uncompacted(self):
        """table history: without compaction, a watch must deliver overwritten values too"""
        history = "ok 0 1 1 2 write:0=5@0\nok 0 1 3 4 write:0=6@1\nwatch 0 9 5 5 write:0=6@1\n"
        self.assertIsNone(table_load.check(history))
        self.assertRegex(table_load.check(history, is_compacted=False), "^watch_missed_change")

    def test_malformed(self):
        """table history: a malformed line is an error"""
        for line in "ok 0 1 2", "fine 0 1 1 2", "ok 0 1 1 2 write:4=5", "ok 0 1 1 2 write:0=5!":
            self.assertRegex(table_load.check(line), "malformed line")


class Chaos(unittest.TestCase):
    def test_kills(self):
        """chaos: a served table stays linearizable while nodes are killed"""
        with tempfile.TemporaryDirectory(prefix="pyralog-chaos-") as directory:
            done = subprocess.run(
                [
                    sys.executable,
                    HERE / "chaos.py",
                    "--nodes=3",
                    f"--topics=orders,{table_load.TOPIC}",
                    "--kills=3",
                    "--faults=kill",
                    f"--seed={harness.seed(1)}",
                    "--pause-ms=100",
                    f"--directory={directory}",
                ],
                capture_output=True,
                text=True,
                timeout=SECONDS_MAX,
                check=False,
            )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        for kind in "ok", "local", "watch":
            self.assertIn(f"'table {kind}'", done.stdout)
