# SPDX-License-Identifier: Apache-2.0
"""Checks that the backup of an earlier release is restored, and that its object store is attached.

A node starts on a data directory of version 0.4.0 or later, and refuses an older one. See test/compat.
"""

import json
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import harness
import preload

ARCHIVES = harness.ROOT / "test" / "compat"
SETTINGS = {"storage.shards": 2, "storage.wal.file_bytes": 1 << 20, "storage.wal.files_max": 4}
ONLY_IN_WAL = "this record is only in the WAL"
TIERED_LINES = [f"{number:03000}\n" for number in range(10)]


def run(cluster, *words, lines=""):
    done = cluster.type(*words, lines=lines)
    assert done.returncode == 0, f"{words}: {done.stderr}"
    return done.stdout


def write_password(directory):
    path = directory / "password"
    path.touch(0o600)
    path.write_text("alice's password\n")
    return path


def is_only_in_wal(data):
    return {path.suffix for path in data.rglob("*") if path.is_file() and ONLY_IN_WAL.encode() in path.read_bytes()} == {".wal"}


def snapshot(directory):
    return {path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes()) for path in (directory, *directory.rglob("*"))}


class Case(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["tar", "--no-same-owner", "-xf", ARCHIVES / self.ARCHIVE, "-C", self.directory], check=True)
        self.password = write_password(self.directory)

    def start(self, **settings):
        settings.update({"auth.enabled": True, "auth.admin_password_file": str(self.password)})
        self.cluster = self.enterContext(harness.Cluster(1, {**SETTINGS, **settings}))
        # Set the node's clock back to just after the archive was made, because group offsets expire after a week.
        seconds = int((self.directory / "backup" / "manifest.json").stat().st_mtime + 60 - time.time())
        preload.give(self.cluster.nodes[1], preload.CLOCK.replace("365 * 86400", str(seconds)))
        self.cluster.start()

    def type(self, *words, user="admin", lines=""):
        return run(self.cluster, *words, f"--user={user}", f"--password-file={self.password}", lines=lines)

    def objects(self, *words):
        return [json.loads(line) for line in self.type(*words, "--json").splitlines()]

    def check_content(self):
        self.assertEqual(
            [(row["offset"], row["value"]) for row in self.objects("consume", "-p0", "orders")],
            [(number, f"order {number}") for number in range(10, 300)],
        )
        self.assertEqual(self.type("consume", "-p1", "orders", user="alice"), f"{ONLY_IN_WAL}\n")
        self.assertEqual(self.type("consume", "packed"), "packed\n" * 100)
        states = self.objects("consume", "states")
        self.assertEqual((states[0]["offset"], {row["key"]: row["value"] for row in states}), (1, {"cold": "kept", "hot": "last"}))
        self.assertEqual(
            [(row["key"], row["value"], row["version"]) for row in self.objects("kv", "scan", "users")], [("ada", "1", 0), ("eve", "3", 3)]
        )
        self.assertEqual(self.objects("group", "describe", "billing")[0]["partitions"][0]["offset"], 200)
        self.assertIn("1048576", self.type("user", "list", "--json"))
        with self.assertRaisesRegex(AssertionError, "permission denied"):
            self.type("produce", "orders", user="alice", lines="refused\n")
        with self.assertRaisesRegex(AssertionError, "max.message.bytes is 2000"):
            self.type("produce", "orders", lines="x" * 3000)
        self.type("produce", "-p0", "orders", lines="new\n")
        self.assertEqual(self.type("consume", "-p0", "--from=300", "orders"), "new\n")

    def check_data_directory(self):
        """Check FLD-6."""
        data = self.directory / "data"
        before = snapshot(data)
        # A different shard count would make the node rewrite its WAL.
        with harness.Cluster(1, {**SETTINGS, "storage.shards": 1, "node.data_dir": str(data)}) as cluster:
            for words in ["serve", "--config", cluster.nodes[1].config], ["log", "verify", data]:
                done = subprocess.run(
                    [harness.program(), *words], input="", capture_output=True, text=True, check=False, timeout=harness.READY_SECONDS_MAX
                )
                self.assertNotEqual(done.returncode, 0)
                self.assertRegex(done.stderr, "was not changed.*backup create.*backup restore.*migrate.*upgrade.md")
        self.assertEqual(snapshot(data), before)

    def check_backup(self):
        self.start()
        self.type("backup", "restore", self.directory / "backup")
        self.check_content()
        self.assertEqual(self.objects("cluster", "upgrade"), [{"level": 7, "level_max": 7}])


class Upgrade(Case):
    ARCHIVE = "node-0.2.0.tar.gz"

    def check_content(self):
        super().check_content()
        self.assertEqual(self.type("consume", "payments"), "paid\n")

    def test_data_directory(self):
        """upgrade: the data directory that version 0.2.0 left in a crash is refused, and left untouched"""
        self.assertTrue(is_only_in_wal(self.directory / "data"))
        self.check_data_directory()

    def test_backup(self):
        """upgrade: a backup of version 0.2.0 is restored"""
        self.check_backup()


class CaseWithSchemas(Case):
    def check_content(self):
        super().check_content()
        self.assertEqual(self.type("consume", "payments"), "paid\n")
        self.assertEqual(self.type("consume", "refunds"), '{"cents":250}\n')


class UpgradeWithSchemas(CaseWithSchemas):
    ARCHIVE = "node-0.3.0.tar.gz"

    def test_data_directory(self):
        """upgrade: the data directory that version 0.3.0 left in a crash is refused, and left untouched"""
        self.assertTrue(is_only_in_wal(self.directory / "data"))
        self.check_data_directory()

    def test_backup(self):
        """upgrade: a backup of version 0.3.0 is restored"""
        self.check_backup()


class UpgradeInPlace(CaseWithSchemas):
    ARCHIVE = "node-0.4.0.tar.gz"

    def test_data_directory(self):
        """upgrade: a node starts on the data directory that version 0.4.0 left in a crash"""
        self.assertTrue(is_only_in_wal(self.directory / "data"))
        self.start(**{"node.data_dir": str(self.directory / "data")})
        self.check_content()

    def test_backup(self):
        """upgrade: a backup of version 0.4.0 is restored"""
        self.check_backup()


class UpgradeFromLevel6(CaseWithSchemas):
    ARCHIVE = "node-0.5.0.tar.gz"

    def test_data_directory(self):
        """upgrade: a node starts on the data directory that version 0.5.0 left in a crash"""
        self.assertTrue(is_only_in_wal(self.directory / "data"))
        self.start(**{"node.data_dir": str(self.directory / "data")})
        self.check_content()

    def test_backup(self):
        """upgrade: a backup of version 0.5.0 is restored"""
        self.check_backup()


class ObjectStore(unittest.TestCase):
    def check_attach(self, archive):
        store = Path(self.enterContext(tempfile.TemporaryDirectory())) / "store"
        subprocess.run(["tar", "--no-same-owner", "-xf", ARCHIVES / archive, "-C", store.parent], check=True)
        with harness.Cluster(1, {**SETTINGS, "storage.remote.url": str(store), "storage.remote.upload_interval_ms": 100}) as cluster:
            cluster.start()
            run(cluster, "cluster", "attach", "--yes", store)
            objects = set(store.glob("topics/*/*/d/0*"))
            run(cluster, "produce", "archive", lines="new\n")
            harness.wait_for("the new record is uploaded", lambda: set(store.glob("topics/*/*/d/0*")) - objects)
            self.assertEqual(run(cluster, "consume", "archive"), "".join(["paid\n", *TIERED_LINES, "new\n"]))

    def test_without_summaries(self):
        """upgrade: a topic that version 0.2.0 has tiered is attached and continued"""
        self.check_attach("tier-0.2.0.tar.gz")

    def test_with_summaries(self):
        """upgrade: a topic that version 0.3.0 has tiered is attached and continued"""
        self.check_attach("tier-0.3.0.tar.gz")

    def test_baseline(self):
        """upgrade: a topic that version 0.4.0 has tiered is attached and continued"""
        self.check_attach("tier-0.4.0.tar.gz")

    def test_level_6(self):
        """upgrade: a topic that version 0.5.0 has tiered is attached and continued"""
        self.check_attach("tier-0.5.0.tar.gz")


class SecondUpgrade(Case):
    """Version 0.2.0 has upgraded these files, which still hold records and data files of the version before it."""

    ARCHIVE = "node-0.2.0-upgraded.tar.gz"

    def test_backup(self):
        """upgrade: a backup that version 0.2.0 has upgraded is restored"""
        self.check_backup()

    def test_old_backup(self):
        """upgrade: a backup that version 0.2.0 has not upgraded is refused, and left untouched"""
        backup = self.directory / "backup"
        shutil.copy(self.directory / "before" / "manifest.json", backup)
        shutil.rmtree(backup / "runs")
        before = snapshot(backup)
        self.start()
        for command in "create", "restore":
            with self.assertRaisesRegex(AssertionError, "too old.*version 0.2.0"):
                self.type("backup", command, backup)
        done = subprocess.run([harness.program(), "backup", "verify", backup], capture_output=True, text=True, check=False)
        self.assertRegex(done.stderr, "too old.*version 0.2.0")
        self.assertEqual(snapshot(backup), before)
