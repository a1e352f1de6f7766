# SPDX-License-Identifier: Apache-2.0
"""A sample of test/sim/scenarios/node/test_damage_matrix.c on real nodes, whose kernel cannot read one sector.

Each case takes a few seconds, so only the nightly run has all of them.
"""

import errno
import itertools
import mmap
import os
import random
import subprocess
import unittest

import failing_disk
import harness

PARALLEL_COUNT = 2
RECORD_BYTES = 5000  # More than a block, so that a bad sector costs at most two records.
RECORDS = 8  # Half of them are written before a checkpoint.

# Each kind of file, and which of its sectors breaks: that of a new record, of an old record, or the first.
FILES = {
    "wal": ("wal/*/*.wal", "new"),
    "wal_header": ("wal/*/00000000.wal", "first"),
    "checkpoint": ("wal/*/checkpoint", "first"),
    "run": ("wal/*/run", "first"),
    "store": ("pyralog.store", "first"),
    "metadata": ("__meta-0/*.log", "first"),
    "segment": ("orders-0/*.log", "old"),
    "digest": ("orders-0/*.digest", "first"),
}
MOMENTS = ["running", "crashed", "stopped"]
SAMPLE = [(1, "wal", "crashed"), (1, "checkpoint", "crashed"), (1, "run", "stopped"), (3, "wal", "crashed")]


def value_of(number):
    return f"record {number} ".ljust(RECORD_BYTES, "x")


def direct_read_error(path, position):
    """Return the errno value of a direct read of the block at @position of @path, or 0."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECT)
    try:
        os.preadv(descriptor, [mmap.mmap(-1, failing_disk.BLOCK_BYTES)], position - position % failing_disk.BLOCK_BYTES)
    except OSError as error:
        return error.errno
    finally:
        os.close(descriptor)
    return 0


class BadSectors(unittest.TestCase):
    """Each case starts its own cluster, in which node 1 has the failing disk."""

    def start(self, count):
        self.cluster = self.enterContext(harness.Cluster(count, {"storage.shards": 1}, with_proxy=False))
        self.node = self.cluster.nodes[1]
        try:
            self.disk = self.cluster.disks[1] = failing_disk.FailingDisk(self.node.data, 128 << 20)
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a failing disk needs root, a loop device and FUSE")
        self.cluster.start()
        self.values, self.numbers = [], itertools.count()

    def restart(self):
        self.cluster.launch(1)
        self.cluster.wait_ready(1)

    def produce(self, count):
        for _ in range(count):
            self.values.append(value_of(next(self.numbers)))
            self.assertEqual(self.cluster.type("produce", "--compression=none", "orders", lines=self.values[-1] + "\n").stderr, "")
        last = self.values[-1].encode()
        harness.wait_for(
            "the flush",
            lambda: self.disk.has_bad_sector() or any(last in path.read_bytes() for path in self.node.data.glob("orders-0/*.log")),
        )

    def break_sector(self, pattern, where):
        """Make a sector of a file that matches @pattern unreadable."""
        number = random.Random(harness.seed(76)).randrange(RECORDS // 2 - 1) + (RECORDS // 2 if where == "new" else 0)
        wanted = b"" if where == "first" else value_of(number).encode()
        path, position = next(
            (path, position) for path in sorted(self.node.data.glob(pattern)) if (position := path.read_bytes().find(wanted)) >= 0
        )
        self.disk.break_sector(path, position)
        with self.assertRaisesRegex(OSError, "Input/output error"):
            path.read_bytes()
        if not self.node.process:  # A running node would take some of the errors.
            self.assertEqual({direct_read_error(path, position) for _ in range(3)}, {errno.ENODATA, errno.EILSEQ, errno.EIO})

    def check_service(self):
        self.produce(1)
        done = self.cluster.type("consume", "orders")
        self.assertEqual((done.stderr, done.stdout.splitlines() == self.values), ("", True))
        self.assertNotIn("payments", self.cluster.type("topic", "list").stdout)
        harness.wait_for("a healthy cluster", lambda: self.cluster.health.problems() == [])

    def accept_loss(self):
        self.cluster.health.expect("records_damaged", "consume", "orders")
        self.cluster.health.follow_advice()
        kept = self.cluster.type("consume", "orders").stdout.splitlines()
        self.assertEqual([value for value in self.values if value in kept], kept)
        self.assertGreaterEqual(len(kept), len(self.values) - 2)
        self.values = kept

    def run_cell(self, count, kind, moment):
        self.start(count)
        for topic in "orders", "payments":
            self.cluster.type("topic", "create", topic).check_returncode()
        self.produce(RECORDS // 2)
        self.cluster.stop(1)  # Writes a checkpoint, and empties the write cache.
        if kind == "segment":
            self.node.forget_wal()
        self.restart()
        self.cluster.type("topic", "delete", "payments").check_returncode()
        self.produce(RECORDS // 2)
        if moment == "crashed":
            self.cluster.kill(1)
        elif moment == "stopped":
            self.cluster.stop(1)

        self.break_sector(*FILES[kind])

        if moment != "running":
            self.restart()
        if (count, kind) == (1, "segment"):
            self.accept_loss()
        self.check_service()
        self.cluster.kill(1)
        self.restart()
        self.check_service()
        if count > 1:
            harness.wait_for("the transfer", lambda: self.cluster.type("cluster", "transfer", "--to=1", "orders-0").returncode == 0)
            self.check_service()


def add_case(count, kind, moment):
    def case(self):
        self.run_cell(count, kind, moment)

    case.__doc__ = f"bad sectors: {kind} of a {moment} node, in a cluster of {count}"
    setattr(BadSectors, f"test_{count}_{kind}_{moment}", case)


for cell in itertools.product([1, 3], FILES, MOMENTS):
    if cell in SAMPLE or os.environ.get("PYRALOG_TEST_PERCENT", "100") == "100":
        add_case(*cell)
