# SPDX-License-Identifier: Apache-2.0
"""Guards the instructions per record (bench/cluster/instructions.py) with a short run."""

import os
import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent.parent / "bench"))
from cluster import instructions

PARTITIONS, DURATION_MS = 100, 250
# After a change that is meant to move the count, enter the new one, and give the reason in the commit message.
EXPECTED = 78000
# The C library and the checksums choose their code by the CPU, and clang needs 5% more than GCC 16.
TOLERANCE = 1.10


class Instructions(unittest.TestCase):
    def test_count(self):
        """a record takes no more instructions than before"""
        count = instructions.measure(Path(os.environ["PYRALOG_BUILD"], "bench", instructions.PROGRAM), PARTITIONS, DURATION_MS)
        print(f"# {count} instructions per record")
        self.assertLess(count, EXPECTED * TOLERANCE)
        self.assertGreater(count, EXPECTED / 2, "the count is implausible; check how instructions.py reads the profile")
