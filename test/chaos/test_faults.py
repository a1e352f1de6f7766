# SPDX-License-Identifier: Apache-2.0
"""Tests how disk_faults.py chooses files to corrupt and detects that they were repaired."""

import random
import tempfile
import types
import unittest
from pathlib import Path

import disk_faults
import test_checker

LOG = "orders-0"


class Damages(unittest.TestCase):
    """Three nodes with the same log of two segments. The second starts at offset 3."""

    def setUp(self):
        holder = tempfile.TemporaryDirectory(prefix="pyralog-faults-")
        self.addCleanup(holder.cleanup)
        self.nodes = {number: types.SimpleNamespace(number=number, data=Path(holder.name, str(number))) for number in (1, 2, 3)}
        self.files = {0: test_checker.batch_of(0, [b"a" * 50, b"b", b"c"]), 3: test_checker.batch_of(3, [b"d" * 50])}
        for node in self.nodes.values():
            (node.data / LOG).mkdir(parents=True)
            for first, data in self.files.items():
                self.path(node.number, first).write_bytes(data)
        self.disks = disk_faults.Disks(types.SimpleNamespace(nodes=self.nodes))
        self.rng = random.Random(7)

    def path(self, number, first):
        return self.nodes[number].data / LOG / f"{first:020}.log"

    def test_never_the_same(self):
        """faults: never corrupts the same record on two nodes"""
        done = [self.disks.damage(self.rng, number, LOG) for number in self.nodes]
        self.assertEqual([bool(texts) for texts in done], [True, True, False])
        one, other = self.disks.damages
        self.assertFalse(one.overlaps(other.first, other.end))

    def test_repaired(self):
        """faults: each kind of corruption counts as unrepaired until the file is restored"""
        for kind in disk_faults.KINDS:
            with self.subTest(kind=kind.__name__):
                damage = disk_faults.Damage(self.nodes[1].data / LOG, 3, float("inf"), self.path(1, 3))
                kind(self.rng, self.path(1, 3))
                self.assertFalse(damage.is_repaired())
                self.path(1, 3).write_bytes(self.files[3])
                self.assertTrue(damage.is_repaired())

    def test_begins_later(self):
        """faults: corruption below the log start offset needs no repair"""
        damage = disk_faults.Damage(self.nodes[1].data / LOG, 0, 3, self.path(1, 0))
        disk_faults.zeros(self.rng, self.path(1, 0))
        self.assertFalse(damage.is_repaired())
        self.path(1, 0).unlink()
        self.assertTrue(damage.is_repaired())
