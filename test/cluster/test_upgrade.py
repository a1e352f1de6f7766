# SPDX-License-Identifier: Apache-2.0
"""Starts a node on the data directory of a release, raises its feature level, and restores that release's backup.

See test/compat.
"""
import json
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import harness
import kafka_raw
import preload
import test_auth

ARCHIVE = harness.ROOT / "test" / "compat" / "node-0.1.0.tar.gz"
SETTINGS = {"storage.shards": 2, "storage.wal.file_bytes": 1 << 20, "storage.wal.files_max": 4}
ONLY_IN_WAL = "this record is only in the WAL"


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


class Upgrade(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["tar", "--no-same-owner", "-xf", ARCHIVE, "-C", self.directory], check=True)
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
        self.assertEqual([(row["offset"], row["value"]) for row in self.objects("consume", "-p0", "orders")],
                         [(number, f"order {number}") for number in range(10, 300)])
        self.assertEqual(self.type("consume", "-p1", "orders", user="alice"), f"{ONLY_IN_WAL}\n")
        self.assertEqual(self.type("consume", "packed"), "packed\n" * 100)
        states = self.objects("consume", "states")
        self.assertEqual((states[0]["offset"], {row["key"]: row["value"] for row in states}), (1, {"cold": "kept", "hot": "last"}))
        self.assertEqual([(row["key"], row["value"], row["version"]) for row in self.objects("kv", "scan", "users")],
                         [("ada", "1", 0), ("eve", "3", 3)])
        self.assertEqual(self.objects("group", "describe", "billing")[0]["partitions"][0]["offset"], 200)
        self.assertIn("1048576", self.type("user", "list", "--json"))
        with self.assertRaisesRegex(AssertionError, "permission denied"):
            self.type("produce", "orders", user="alice", lines="refused\n")
        with self.assertRaisesRegex(AssertionError, "max.message.bytes is 2000"):
            self.type("produce", "orders", lines="x" * 3000)
        self.type("produce", "-p0", "orders", lines="new\n")
        self.assertEqual(self.type("consume", "-p0", "--from=300", "orders"), "new\n")

    def join_share_group(self):
        with kafka_raw.Connection(self.cluster.kafka_bootstrap) as kafka:
            kafka.call("sasl_handshake", mechanism="SCRAM-SHA-256")
            test_auth.scram(lambda message: kafka.call("sasl_authenticate", auth_bytes=message)["auth_bytes"].decode(), "admin",
                            password=self.password.read_text().strip())
            return kafka.call("share_group_heartbeat", group_id="queue", member_id="a", subscribed_topic_names=["orders"])["error_message"]

    def test_data_directory(self):
        """upgrade: a node recovers the data directory that version 0.1.0 left in a crash"""
        data = self.directory / "data"
        self.assertTrue(is_only_in_wal(data))
        self.start(**{"node.data_dir": str(data), "network.kafka_listeners": [{"name": "a", "address": "127.0.0.1:0"}]})
        self.check_content()
        identity = data / "pyralog.node"  # Its fifth byte is the version, and 0.1.0 accepts only 1.
        self.assertEqual(self.objects("cluster", "upgrade", "--dry-run"), [{"level": 0, "level_max": 3}])
        self.assertEqual(identity.read_bytes()[4], 1)
        harness.wait_for("new groups are refused", lambda: "pyralog cluster upgrade" in str(self.join_share_group()))
        why = ["why", "--json", "--user=admin", f"--password-file={self.password}"]
        harness.wait_for("a warning about the listener", lambda: "listeners_disabled" in self.cluster.type(*why).stdout)
        self.assertIn("is at feature level 3", self.type("cluster", "upgrade"))
        harness.wait_for("the level is on disk", lambda: identity.read_bytes()[4] == 4)
        self.cluster.stop()
        subprocess.run([harness.program(), "log", "verify", data], check=True, stdout=subprocess.DEVNULL)

    def test_backup(self):
        """upgrade: a backup of version 0.1.0 is restored"""
        self.start()
        self.type("backup", "restore", self.directory / "backup")
        self.check_content()

    def test_backup_update(self):
        """upgrade: a backup of version 0.1.0 is updated, and kept as run 1"""
        backup = self.directory / "backup"
        self.start(**{"node.data_dir": str(self.directory / "data")})
        self.check_content()
        before = subprocess.check_output([harness.program(), "backup", "verify", backup])
        self.type("backup", "create", "--keep=2", backup)
        for run, expected in ((1, before), (2, before.replace(b"301", b"302"))):  # One record is only in the WAL.
            self.assertEqual(subprocess.check_output([harness.program(), "backup", "verify", f"--run={run}", backup]), expected)
