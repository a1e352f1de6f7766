# SPDX-License-Identifier: Apache-2.0
"""Tests a node whose WAL has a file system of its own. test/sim/scenarios/node/test_wal_dir.c has more combinations."""

import json
import os
import re
import shutil
import subprocess
import unittest

import harness
from test_wal_damage import run_offline

MIB = 1 << 20


class WalDir(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(harness.Cluster(1, {"storage.shards": 2}, with_proxy=False))
        self.node, self.records = self.cluster.nodes[1], []
        try:
            self.disk = self.cluster.disks["wal"] = harness.Disk(self.node.directory / "wal", 128 * MIB)
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a second file system needs root and a loop device")
        self.set_wal_dir(self.disk.place)
        self.cluster.start()
        self.cluster.type("topic", "create", "orders").check_returncode()
        self.produce()

    def set_wal_dir(self, path, bypass_bytes="64KiB"):
        self.node.configure({}, {"storage.shards": 2, "storage.wal.dir": str(path), "storage.wal.bypass_bytes": bypass_bytes})

    def produce(self):
        self.records.append(f"record {len(self.records)}")
        self.cluster.type("produce", "orders", lines=self.records[-1] + "\n").check_returncode()

    def check_records(self):
        self.assertEqual(self.cluster.type("consume", "orders").stdout.splitlines(), self.records)

    def refusal(self):
        """Return what the node says instead of starting."""
        done = run_offline("serve", "--config", self.node.config)
        self.assertNotEqual(done.returncode, 0)
        return done.stderr

    def warnings(self):
        return {finding["kind"] for finding in json.loads(self.cluster.type("why", "--json").stdout)["findings"]}

    def test_move(self):
        """wal dir: the offline tools follow the WAL, and it moves with records that no segment has"""
        self.assertEqual(self.node.status()["wal_dir"], str(self.disk.place))
        self.node.kill()
        self.assertEqual(list(self.node.data.glob("wal/*/*.wal")), [])
        self.assertEqual(run_offline("log", "verify", self.node.data).returncode, 0)
        self.assertIn(str(self.disk.place), run_offline("log", "stat", self.node.data).stdout)
        self.assertIn(self.records[0], run_offline("log", "dump", "--wal", "--records", self.node.data).stdout)

        # A node on a copy of the data directory must leave the original's WAL alone.
        self.set_wal_dir("")
        copy = shutil.copytree(self.node.data, self.node.directory / "copy")
        self.assertIn("have both changed", run_offline("serve", "--config", self.node.config, f"--set=node.data_dir={copy}").stderr)

        self.cluster.start()
        self.assertEqual([path.name for path in self.disk.place.iterdir()], ["lost+found"])
        self.assertIn("wal_moved", self.node.log.read_text())
        self.check_records()

    def test_copy_while_in_use(self):
        """wal dir: log verify refuses a copy of the data directory while the original's node has the WAL"""
        copy = shutil.copytree(self.node.data, self.node.directory / "copy", ignore=shutil.ignore_patterns("*.sock"))
        done = run_offline("log", "verify", copy)
        self.assertNotIn(done.returncode, (0, 3))
        self.assertEqual(done.stdout, "")
        self.assertIn("stop the original's node", done.stderr)

    def test_read_only(self):
        """wal dir: the WAL on a read-only device is not given up, and a copy of it has all records"""
        self.node.kill()
        subprocess.run(["mount", "-o", "remount,ro", self.disk.place], check=True)
        self.assertEqual(run_offline("log", "verify", self.node.data).returncode, 0)
        self.assertNotEqual(run_offline("log", "repair", "--accept-loss", self.node.data).returncode, 0)

        self.set_wal_dir("")
        self.assertIn("copy the WAL directory", self.refusal())
        self.set_wal_dir(shutil.copytree(self.disk.place, self.node.directory / "copy"))
        self.cluster.start()
        self.check_records()

    def test_unmounted(self):
        """wal dir: a node stops when the device is unmounted, and starts only once it is back"""
        subprocess.run(["umount", "--lazy", self.disk.place], check=True)
        harness.wait_for("the node exits", lambda: not self.node.is_running())
        self.assertRegex(self.node.log.read_text(), "WAL directory .* unmounted while in use")
        self.assertIn("is missing or empty", self.refusal())
        self.assertEqual(list(self.disk.place.iterdir()), [])
        self.disk.mount()
        self.cluster.start()
        self.check_records()

    def test_lost(self):
        """wal dir: after the loss of the device, the command that the node names lets it start"""
        self.cluster.stop()
        self.assertIn("repairs itself", run_offline("log", "repair", "--accept-loss", self.node.data).stderr)
        for path in self.disk.place.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        command = re.search(r"run 'pyralog (.*?)'", self.refusal())[1].split()
        self.assertNotEqual(run_offline("log", "repair", self.node.data).returncode, 0)
        self.assertIn("is missing or empty", self.refusal())
        run_offline(*command).check_returncode()
        self.cluster.start()
        self.produce()
        self.check_records()

    def test_shared(self):
        """wal dir: a second node cannot use the same directory"""
        other = self.enterContext(harness.Cluster(1, {"storage.wal.dir": str(self.disk.place)}, with_proxy=False))
        self.assertIn("belongs to another data directory", run_offline("serve", "--config", other.nodes[1].config).stderr)

    def test_full(self):
        """wal dir: a node starts on a full device, and `why` names it when a large batch fails"""
        self.cluster.stop()
        self.set_wal_dir(self.disk.place, bypass_bytes=0)
        self.disk.fill()
        self.cluster.start()
        harness.wait_for("the node warns", lambda: "wal_disk_full" in self.warnings())
        self.assertIn(str(self.disk.place), self.cluster.type("why").stdout)
        self.produce()
        large = os.urandom(6 * MIB).hex() + "\n"
        self.assertIn(str(self.disk.place), self.cluster.type("produce", "--timeout=1s", "orders", lines=large).stderr)
        harness.wait_for("the failure is a problem", lambda: "requests_failing" in self.warnings())

        self.disk.free()
        harness.wait_for("a large record is accepted", lambda: self.cluster.type("produce", "orders", lines=large).returncode == 0)
        harness.wait_for("the warning ends", lambda: "wal_disk_full" not in self.warnings())
