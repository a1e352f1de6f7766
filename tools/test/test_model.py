# SPDX-License-Identifier: Apache-2.0
"""Tests of how tools/model.py interprets the result of a search."""

import tempfile
import unittest
from pathlib import Path
from unittest import mock

import model

DONE = """Full statespace search for:
State-vector 100 byte, depth reached 110, errors: 0
   886748 states, stored
"""
FOUND = """pan:1: assertion violated (1==2) (at depth 60)
pan: wrote election.pml.trail
Warning: Search not completed
State-vector 100 byte, depth reached 101, errors: 1
     6477 states, stored
"""
SAFE, MISTAKE, REACH = (model.Case(kind, kind, 3, 2) for kind in ("safe", "mistake", "reach"))


class Results(unittest.TestCase):
    def test_safe(self):
        """a safe case passes only if the search completes without an error"""
        self.assertEqual(model.parse_result(SAFE, DONE), ("", 886748, 36, "no error"))
        self.assertIn("counterexample", model.parse_result(SAFE, FOUND)[0])

    def test_cut_short(self):
        """a search cut short by depth, memory or a signal fails even if it found no error"""
        for line in (
            "error: max search depth too small\n",
            "pan: out of memory\n",
            "pan: reached -DMEMLIM bound\n",
            "Warning: Search not completed\n",
            "pan ended with status -9\n",
        ):
            self.assertIn("cut short", model.parse_result(SAFE, line + DONE)[0], line)
        self.assertIn("did not end", model.parse_result(SAFE, "the search took over 1 s")[0])

    def test_mistake(self):
        """a broken rule without a counterexample is a failure"""
        self.assertEqual(model.parse_result(MISTAKE, FOUND), ("", 6477, 33, "found in 20 steps"))
        self.assertIn("no counterexample", model.parse_result(MISTAKE, DONE)[0])
        self.assertIn("no counterexample", model.parse_result(REACH, DONE)[0])


class Cases(unittest.TestCase):
    def test_all(self):
        """every documented (N, W) pair is searched, and the model implements every broken rule"""
        found = [case for case in model.cases() if case.model == model.MODEL]
        pairs = {(case.replicas, case.write_quorum) for case in found if case.kind == "safe"}
        self.assertEqual(pairs, {(3, 1), (3, 2), (3, 3), (4, 3)})
        for case in found:
            self.assertGreaterEqual(case.defines["EPOCHS"], 3)
            self.assertGreaterEqual(case.defines["ENTRIES"], 2)
            self.assertGreaterEqual(case.defines["CRASHES"], 2)
        for path, names in ((model.MODEL, model.MISTAKES), (model.DISKS_MODEL, model.DISK_MISTAKES)):
            for name in names:
                self.assertIn(f"#ifdef MISTAKE_{name}\n", path.read_text().replace("ifndef", "ifdef"))

    def test_no_spin(self):
        """without spin a case fails and says what to install"""
        with tempfile.TemporaryDirectory() as directory, mock.patch("subprocess.run", side_effect=FileNotFoundError):
            problem = model.compile_search(model.cases()[0], Path(directory), False)
        self.assertIn("spin is not installed: tools/setup.sh ci", problem)


if __name__ == "__main__":
    unittest.main()
