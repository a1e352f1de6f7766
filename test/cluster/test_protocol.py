# SPDX-License-Identifier: Apache-2.0
"""Tests that real nodes follow the documented protocol, apply topic defaults, and pass a short chaos run."""

import json
import os
import subprocess
import sys
import tempfile
import threading
import unittest

import harness
import wire


class Handshake(unittest.TestCase):
    """Tests of the connection handshake."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1))
        cls.cluster.start()

    def test_handshake(self):
        """nodes: the handshake negotiates a common protocol version"""
        with self.cluster.connect(1) as client:
            self.assertEqual((client.hello["node"], client.version), (1, wire.TABLES.version))
            self.assertEqual(client.ask("PING", sent_ns=9)[0]["sent_ns"], 9)

    def test_pipelining(self):
        """nodes: all pipelined requests get responses, however many the client sends"""
        count = 60000  # More than a shard's mailbox holds.
        with self.cluster.connect(1) as client:
            frame = wire.encode("PING", {"sent_ns": 9}, version=client.version)
            sender = threading.Thread(target=client.socket.sendall, args=(frame * count,))
            sender.start()
            for _ in range(count):
                rest = client.receive(4)
                self.assertEqual(len(client.receive(int.from_bytes(rest, "little"))), len(frame) - 4)
            sender.join()

    def test_no_common_version(self):
        """nodes: a client with no common protocol version gets PYR_ERR_VERSION"""
        for least, most, text in (9, 10, "the client is too old"), (99, 100, "the client is too new"):
            with self.cluster.connect(1) as client:
                client.socket.sendall(wire.encode("CLIENT_HELLO", {"version_min": least, "version_max": most}))
                response = client.response().fields
            self.assertEqual(wire.TABLES.errors[response["error"]], "PYR_ERR_VERSION")
            self.assertIn(text, response["message"])


class Defaults(unittest.TestCase):
    """Tests of the configured topic defaults."""

    SETTINGS = {
        "replication.quorum.replication_factor": 2,
        "replication.quorum.write_quorum": 2,
        "replication.quorum.read_quorum": 1,
        "topics.defaults.sync": "batch",
        "topics.defaults.sync_interval_ms": 7,
        "topics.defaults.retention_ms": 3600000,
        "topics.defaults.retention_bytes": 1 << 30,
        "storage.segment_config.max_size": 1 << 20,
    }

    def test_defaults(self):
        """nodes: a new topic uses the configured defaults unless options override them"""
        with harness.Cluster(3, self.SETTINGS) as cluster:
            cluster.start()
            self.check(
                cluster,
                {
                    "replication_factor": 2,
                    "write_quorum": 2,
                    "read_quorum": 1,
                    "sync": "batch",
                    "sync_interval_ms": 7,
                    "retention_ms": 3600000,
                    "retention_bytes": 1 << 30,
                    "segment_bytes": 1 << 20,
                },
            )
            self.check(
                cluster,
                {
                    "replication_factor": 3,
                    "write_quorum": 2,
                    "read_quorum": 2,
                    "sync": "always",
                    "retention_ms": 0,
                    "retention_bytes": 0,
                    "segment_bytes": 8192,
                },
                "--replicas=3",
                "--sync=always",
                "--keep-all",
                "--segment-bytes=8192",
            )

    def check(self, cluster, expected, *options):
        """Create a topic with @options and check that its settings match @expected."""
        done = subprocess.run(
            [harness.program(), "topic", "create", *options, "--json", f"--server={cluster.nodes[1].client}", f"topic{len(options)}"],
            capture_output=True,
            text=True,
            check=True,
        )
        topic = json.loads(done.stdout)
        self.assertEqual({key: topic[key] for key in expected}, expected)


class Chaos(unittest.TestCase):
    """A short run of chaos/chaos.py."""

    SECONDS, SECONDS_MAX = 12, 280
    FAULTS = "kill,kill_again,pause,restart,isolate,part"

    def test_chaos(self):
        """nodes: three nodes lose no acknowledged write under kills, pauses and network partitions"""
        with tempfile.TemporaryDirectory(prefix="pyralog-nodes-") as directory:
            words = [
                sys.executable,
                harness.ROOT / "test/chaos/chaos.py",
                f"--seed={harness.seed(5)}",
                "--nodes=3",
                "--verbose",
                "--topics=orders,clicks,payments",
                f"--round-seconds={self.SECONDS}",
                f"--faults={self.FAULTS}",
                f"--directory={directory}",
                "--set=storage.wal.files_max=4",
            ]
            run = subprocess.run(
                words,
                env=dict(os.environ),
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=self.SECONDS_MAX,
                check=False,
            )
        self.assertEqual(run.returncode, 0, run.stdout)
        self.assertRegex(run.stdout, r"[1-9]\d* kill cycles, [1-9]\d* acknowledged: no violation")
