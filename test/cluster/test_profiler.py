# SPDX-License-Identifier: Apache-2.0
"""Tests profiles of running nodes. Covers server/http/profiler.c, profile/budget_report.c and cli/cluster/profile.c."""

import contextlib
import csv
import ctypes
import gzip
import json
import os
import platform
import signal
import tempfile
import threading
import unittest
import urllib.error
import urllib.request
import xml.etree.ElementTree
from pathlib import Path

import collector
import harness

TGKILL = {"x86_64": 234, "aarch64": 131}[platform.machine()]
LINES = ("x" * 100 + "\n") * 5000


class Profile(unittest.TestCase):
    """All nodes profile continuously. Node 2 cannot write to its directory."""

    @classmethod
    def setUpClass(cls):
        cls.collector = collector.Collector("application/octet-stream")
        cls.addClassCleanup(cls.collector.close)
        scratch = tempfile.TemporaryDirectory()
        cls.addClassCleanup(scratch.cleanup)
        cls.directory = Path(scratch.name)
        cls.cluster = harness.Cluster(
            2,
            {
                "profiling.url": cls.collector.url,
                "profiling.interval_ms": 1000,
                "storage.wal.file_bytes": 1 << 20,
                "profiling.directory": lambda node: scratch.name if node.number == 1 else "/dev/full/profiles",
            },
        )
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.cluster.type("topic", "create", "t").check_returncode()

    @contextlib.contextmanager
    def repeating(self, action):
        is_done = threading.Event()

        def repeat():
            while not is_done.wait(0.001):
                action()

        thread = threading.Thread(target=repeat)
        thread.start()
        try:
            yield
        finally:
            is_done.set()
            thread.join()

    def produce(self, topic="t"):
        return self.cluster.type("produce", topic, lines=LINES)

    def profile(self, *words):
        done = self.cluster.type("profile", "cpu", "--duration=1s", "--hz=250", *words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def test_each_format_names_the_functions_of_a_busy_shard(self):
        svg, pprof = self.directory / "a.svg", self.directory / "a.pb.gz"

        def boxes():
            self.profile("--node=2", "-o", str(svg))
            return [title.text for title in xml.etree.ElementTree.parse(svg).findall(".//{*}title")]

        with self.repeating(self.produce):
            harness.wait_for(
                "collapsed stacks",
                lambda: any(
                    line.startswith("pyr-shard-0;") and ";io_loop_dispatch;" in line
                    for line in self.profile("-f", "collapsed").splitlines()
                ),
            )
            harness.wait_for("a flame graph", lambda: any(box.startswith("io_loop_dispatch: ") for box in boxes()))
            harness.wait_for("pprof", lambda: self.profile("-o", str(pprof)) and b"io_loop_dispatch" in gzip.decompress(pprof.read_bytes()))

    def resources(self, *words):
        done = self.cluster.type("profile", *words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def rows(self, kind, table, *keys):
        return {tuple(row[key] for key in keys): row for row in json.loads(self.resources(kind, "--json"))[table]}

    def test_memory_locks_and_io_of_a_node(self):
        self.produce().check_returncode()
        self.assertGreater(self.rows("heap", "subsystems", "subsystem")["wal",]["bytes"], 0)
        self.assertRegex(self.resources("heap"), r"\nwal +[\d.]+ [KM]iB")
        self.assertRegex(self.resources("heap"), r"\n +[\d.]+ MiB  budget\n")
        self.assertRegex(self.resources("heap", "-f", "collapsed"), r"(?m)^wal;.*wal_open.* \d+$")
        self.assertGreater(self.rows("locks", "sites", "site")["connection",]["acquisitions"], 0)
        self.assertGreater(self.rows("locks", "sites", "site")["job_queue",]["mean_ns"], 0)
        self.assertIn("mailbox", xml.etree.ElementTree.fromstring(self.resources("locks", "-f", "svg", "-o", "-")).itertext())
        self.assertRegex(self.resources("locks", "-f", "dot", "-o", "-"), "^digraph")
        for kind, sample_type in ("heap", b"inuse_space"), ("locks", b"contentions"):
            self.resources(kind, "-o", str(self.directory / "b.pb.gz"))
            self.assertIn(sample_type, gzip.decompress((self.directory / "b.pb.gz").read_bytes()))
        harness.wait_for(
            "the writes to the WAL",
            lambda: sum(row["bytes"] for (file, _), row in self.rows("io", "io", "file", "op").items() if file == "wal") > len(LINES),
        )

    def test_the_cache_trace_lists_reads_for_consumers_and_followers(self):
        seen = set()

        def has_both():
            for node in self.cluster.nodes:
                trace = self.resources("cache", f"--node={node}", "--duration=1s", "-f", "csv", "-o", "-")
                seen.update((row["cache"], row["name"], row["outcome"]) for row in csv.DictReader(trace.splitlines()))
                if seen >= {("write", "traced-0", "hit"), ("replication", "traced-0", "hit")}:
                    return True
            return False

        self.cluster.type("topic", "create", "traced").check_returncode()
        with self.repeating(lambda: (self.cluster.type("produce", "traced", lines="x\n"), self.cluster.type("consume", "traced"))):
            harness.wait_for("both kinds of lookup", has_both)

    def test_bad_requests_are_refused(self):
        for query in "format=exe", "hz=0", "hz=1001", "seconds=301", "seconds=x":
            with self.assertRaises(urllib.error.HTTPError) as caught:
                urllib.request.urlopen(f"http://{self.cluster.nodes[1].http}/debug/pprof/profile?{query}", timeout=60)
            self.assertEqual(caught.exception.code, 400)
        for page in "io?format=svg", "memory?format=exe", "locks?seconds=3601", "cache?format=csv&seconds=0":
            with self.assertRaises(urllib.error.HTTPError) as caught:
                urllib.request.urlopen(f"http://{self.cluster.nodes[1].http}/debug/{page}", timeout=60)
            self.assertEqual(caught.exception.code, 400)
        self.assertIn("unknown kind", self.cluster.type("profile", "gpu").stderr)
        self.assertIn("svg pprof collapsed", self.cluster.type("profile", "cpu", "--format=csv").stderr)

    def test_a_signal_in_any_system_call_does_no_harm(self):
        """Timers signal only running threads. This also interrupts those that wait in nng, io_uring or elsewhere."""
        libc = ctypes.CDLL(None)

        def interrupt():
            for node in self.cluster.nodes.values():
                for thread in os.listdir(f"/proc/{node.process.pid}/task"):
                    libc.syscall(TGKILL, node.process.pid, int(thread), int(signal.SIGPROF))

        with self.repeating(interrupt):
            self.cluster.type("topic", "create", "interrupted").check_returncode()
            self.produce("interrupted").check_returncode()
            self.assertEqual(self.cluster.type("consume", "interrupted").stdout, LINES)
            self.assertIn("</svg>", self.profile("--format=svg", "-o", "-"))

    def test_failing_exports_are_logged_and_do_not_stop_the_node(self):
        log = self.cluster.nodes[2].log
        harness.wait_for("a failed save", lambda: "save the profile '/dev/full/profiles/cpu-node2-" in log.read_text())
        self.collector.status = 503
        harness.wait_for("a refused upload", lambda: "HTTP status 503" in log.read_text())
        self.collector.is_open.clear()
        self.produce().check_returncode()
        self.collector.status, self.collector.bodies = 200, []
        self.collector.is_open.set()
        harness.wait_for(
            "an upload of a saved profile",
            lambda: {path.read_bytes() for path in self.directory.glob("cpu-node1-*.pb.gz")} & set(self.collector.bodies),
        )
