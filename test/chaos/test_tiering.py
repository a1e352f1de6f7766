# SPDX-License-Identifier: Apache-2.0
"""Runs one short round of the chaos test with tiered storage in a directory."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import harness


class Tiering(unittest.TestCase):
    def test_round(self):
        """chaos: a tiered topic keeps its records while nodes and the store fail"""
        with tempfile.TemporaryDirectory(prefix="pyralog-chaos-") as directory:
            done = subprocess.run(
                [
                    sys.executable,
                    Path(__file__).with_name("chaos.py"),
                    "--store=directory",
                    "--nodes=3",
                    "--topics=orders",
                    "--faults=kill,kill_store",
                    f"--seed={harness.seed(1)}",
                    "--kills=2",
                    "--pause-ms=20",
                    f"--directory={directory}",
                ],
                capture_output=True,
                text=True,
                check=False,
            )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
