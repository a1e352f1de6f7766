# SPDX-License-Identifier: Apache-2.0
"""Tests the disk budget on small ext4 volumes. Only the nightly run has the cases that take more than a few seconds."""

import json
import os
import random
import re
import shutil
import subprocess
import unittest

import harness

MIB = 1 << 20
RECORD_BYTES, RECORD_COUNT = 4096, 4096
LINES = "".join(f"{key:04}:{'x' * (RECORD_BYTES - 4)}\n" for key in range(RECORD_COUNT))
EDGE = json.loads(re.sub(r"//.*", "", (harness.ROOT / "configs/edge.json").read_text()))


class DiskBudget(unittest.TestCase):
    def start(self, volume_bytes, settings=None, count=1, partitions=4):
        try:
            disks = {number + 1: volume_bytes for number in range(count)}
            self.cluster = self.enterContext(harness.Cluster(count, settings, disks, with_proxy=False))
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a disk of its own needs root and a loop device")
        self.data, self.partitions = self.cluster.nodes[1].data, partitions
        self.cluster.start()
        self.cluster.type("topic", "create", f"--partitions={partitions}", "bulk").check_returncode()

    def produce(self, *options):
        """Produce 16 MiB, and return the error message."""
        return self.cluster.type("produce", "--compression=none", "-K:", *options, "bulk", lines=LINES).stderr

    def record_bytes(self):
        def read_rows():
            return [row for row in self.cluster.nodes[1].status()["partitions"] if row["topic"] == "bulk"]

        harness.wait_for("the status of all partitions", lambda: len(read_rows()) == self.partitions)
        return RECORD_BYTES * sum(row["end"] - row["start"] for row in read_rows())

    def check_share(self, volume_bytes, partitions, share):
        self.start(volume_bytes, partitions=partitions)
        while "is full" not in self.produce("--timeout=2s"):
            self.cluster.nodes[1].must_run()
        self.cluster.kill(1)
        self.cluster.start()

        held, total = self.record_bytes(), shutil.disk_usage(self.data).total
        print(f"# keys and values: {held} of {total} bytes, {held / total:.1%}")
        self.assertGreater(held, share * total)
        harness.wait_for("the advice", lambda: "limits.disk_policy=delete_oldest" in self.cluster.type("why").stdout)
        self.cluster.type("config", "set", "limits.disk_policy=delete_oldest").check_returncode()
        self.assertEqual(self.produce(), "")
        self.assertGreater(self.record_bytes(), held * 2 / 3)

    def test_compaction_under_a_default_retention(self):
        """disk budget: `topic alter --compact` ends a retention limit that the topic has only inherited"""
        self.start(256 * MIB, {"topics.defaults.retention_ms": "7d"})
        self.assertIn("compacted (latest record per key)", self.cluster.type("topic", "alter", "--compact", "bulk").stdout)

    @harness.nightly
    def test_a_third_of_the_disk(self):
        """disk budget: a table of a third of the disk keeps taking overwrites, and a full one can be emptied"""
        self.start(256 * MIB, {"limits.disk": "64MiB"}, count=3, partitions=1)
        self.cluster.type("kv", "create", "--partitions=1", "users").check_returncode()
        value = "x" * (64 * MIB // 3 // RECORD_COUNT)

        def put_all(prefix, *options):
            lines = "".join(json.dumps({"key": f"{prefix}{key}", "value": value}) + "\n" for key in range(RECORD_COUNT))
            return self.cluster.type("kv", "import", *options, "users", lines=lines)

        for _ in range(4):
            put_all("a").check_returncode()
        self.assertIn("is full", put_all("b", "--timeout=5s").stderr + put_all("c", "--timeout=5s").stderr)

        self.cluster.type("kv", "del", "users", "a0").check_returncode()
        tombstones = "".join(f"{prefix}{key}:\n" for prefix in "abc" for key in range(RECORD_COUNT))
        self.cluster.type("produce", "--compression=none", "-K:", "-Z", "users", lines=tombstones).check_returncode()
        self.assertEqual(self.cluster.type("kv", "scan", "users").stdout, "")
        put_all("d").check_returncode()

    def check_edge(self, count):
        self.start(256 * MIB, EDGE | {"limits": EDGE["limits"] | {"disk": "96MiB"}}, count)
        self.cluster.type("kv", "create", "users").check_returncode()
        self.cluster.type("kv", "put", "users", "ann", "kept").check_returncode()
        for _ in range(8):
            self.assertEqual(self.produce(), "")
            self.assertLess(shutil.disk_usage(self.data).used, 96 * MIB)

        harness.wait_for("no finding about space", lambda: not re.search("disk_low|disk_full", self.cluster.type("why", "--json").stdout))
        self.assertRegex(self.cluster.type("why", "--json").stdout, r"disk_trimmed[^}]*log 'bulk-\d+' loses")
        self.assertGreater(self.record_bytes(), 16 * MIB)
        self.assertIn("kept", self.cluster.type("kv", "get", "users", "ann").stdout)

    def test_policy_is_not_suggested_again(self):
        """disk budget: if another file fills the disk, `why` explains why delete_oldest does not help"""
        self.start(256 * MIB, EDGE | {"limits": EDGE["limits"] | {"disk": "64MiB"}})
        (self.data / "other").write_bytes(bytes(64 * MIB))
        harness.wait_for("the finding", lambda: "cannot free enough" in self.cluster.type("why", "--json").stdout)
        self.assertNotIn("limits.disk_policy=", self.cluster.type("why", "--json").stdout)
        (self.data / "other").unlink()

    def test_edge(self):
        """disk budget: a node with configs/edge.json stays within limits.disk, and keeps accepting records"""
        self.check_edge(1)

    if os.environ.get("PYRALOG_TEST_PERCENT", "100") == "100":

        def test_three_nodes(self):
            """disk budget: three nodes stay within limits.disk, and keep accepting records"""
            self.check_edge(3)

        def test_256_mib(self):
            """disk budget: records fill most of a volume of 256 MiB"""
            self.check_share(256 * MIB, random.Random(harness.seed(1)).randint(1, 32), 0.7)

        def test_1_gib(self):
            """disk budget: records fill 85% of a volume of 1 GiB"""
            self.check_share(1024 * MIB, 12, 0.85)

        def test_inodes(self):
            """disk budget: `why` warns while few inodes are left"""
            self.start(64 * MIB)
            others = self.data.with_name("others")
            others.mkdir()
            for number in range(os.statvfs(others).f_favail - 200):
                (others / str(number)).touch()
            harness.wait_for("the warning", lambda: "running out of inodes" in self.cluster.type("why").stdout)
            shutil.rmtree(others)
            harness.wait_for("its end", lambda: "inodes" not in self.cluster.type("why").stdout)
