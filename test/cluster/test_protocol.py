# SPDX-License-Identifier: Apache-2.0
"""Real nodes keep to the protocol's page, and to what they promised while they are killed and cut off."""
import json
import os
import subprocess
import sys
import tempfile
import threading
import unittest
from pathlib import Path

import harness
import wire


class Greeting(unittest.TestCase):
    """The first words of a connection, which every client says."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1))
        cls.cluster.start()

    def test_greeting(self):
        """nodes: a client is greeted with the version that both speak"""
        with self.cluster.connect(1) as client:
            self.assertEqual((client.hello["node"], client.version), (1, wire.TABLES.version))
            self.assertEqual(client.ask("PING", sent_ns=9)[0]["sent_ns"], 9)

    def test_impatient(self):
        """nodes: a client is answered however many requests it sends before it reads"""
        count = 60000  # More than a shard's mailbox takes.
        with self.cluster.connect(1) as client:
            frame = wire.encode("PING", {"sent_ns": 9}, version=client.version)
            sender = threading.Thread(target=client.socket.sendall, args=(frame * count,))
            sender.start()
            for _ in range(count):
                rest = client.receive(4)
                self.assertEqual(len(client.receive(int.from_bytes(rest, "little"))), len(frame) - 4)
            sender.join()

    def test_stranger(self):
        """nodes: a client of no common version is told so"""
        with self.cluster.connect(1) as client:
            client.version = 1
            answer, _ = client.ask("CLIENT_HELLO", version_least=99, version_most=100, client="from the future")
        self.assertEqual(wire.TABLES.errors[answer["error"]], "PYR_ERR_VERSION")


class Defaults(unittest.TestCase):
    """What the configuration says of new topics."""

    SETTINGS = {"replication.quorum.replication_factor": 2, "replication.quorum.write_quorum": 2,
                "replication.quorum.read_quorum": 1, "topics.defaults.sync": "batch",
                "topics.defaults.sync_interval_ms": 7, "topics.defaults.retention_ms": 3600000,
                "topics.defaults.retention_bytes": 1 << 30, "storage.segment_config.max_size": 1 << 20}

    def test_defaults(self):
        """nodes: a new topic is as the configuration says, where who makes it does not"""
        with harness.Cluster(3, self.SETTINGS) as cluster:
            cluster.start()
            self.check(cluster, {"replication_factor": 2, "write_quorum": 2, "read_quorum": 1, "sync": "batch",
                                 "sync_interval_ms": 7, "retention_ms": 3600000, "retention_bytes": 1 << 30,
                                 "segment_bytes": 1 << 20})
            self.check(cluster, {"replication_factor": 3, "write_quorum": 2, "read_quorum": 2, "sync": "always",
                                 "retention_ms": 0, "retention_bytes": 0, "segment_bytes": 8192},
                       "--replicas=3", "--sync=always", "--keep-all", "--segment-size=8192")

    def check(self, cluster, expected, *options):
        """Make a topic with @options, and look what it is like."""
        done = subprocess.run([harness.program(), "topic", "create", *options, "--json",
                               f"--server={cluster.nodes[1].client}", f"topic{len(options)}"],
                              capture_output=True, text=True, check=True)
        topic = json.loads(done.stdout)
        self.assertEqual({key: topic[key] for key in expected}, expected)


class Torture(unittest.TestCase):
    """A short chapter of chaos/chaos.py, the same in each run as far as moments repeat."""

    SECONDS, SECONDS_MAX = 12, 280
    FAULTS = "kill,kill_again,pause,restart,isolate,part"

    def test_torture(self):
        """nodes: three that are killed, stopped and cut off lose nothing that they acknowledged"""
        with tempfile.TemporaryDirectory(prefix="pyralog-nodes-") as folder:
            words = [sys.executable, harness.ROOT / "test/chaos/chaos.py", "--seed=5", "--nodes=3", "--verbose", "--topics=orders,clicks",
                     f"--chapter-seconds={self.SECONDS}", f"--faults={self.FAULTS}", f"--folder={folder}",
                     "--set=storage.wal.files_max=4"]
            run = subprocess.run(words, env=dict(os.environ), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                 timeout=self.SECONDS_MAX, check=False)
        self.assertEqual(run.returncode, 0, run.stdout)
        self.assertRegex(run.stdout, r"[1-9]\d* kill cycles, [1-9]\d* acknowledged: no violation")
