# SPDX-License-Identifier: Apache-2.0
"""Tests that the usual tuning configurations start a node as they are, and do what they say.

Covers server/process/map_guard.c, and the descriptions and warnings of settings/load_config.c.
"""

import contextlib
import json
import os
import re
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import clients
import harness
import segments
import wire

CACHING = """{"storage": {"cache_config": {
    "max_size": 67108864,      // 64MB
    "max_buffer_time_ms": 10,  // 10ms
    "enabled": true}}}"""
MAPPING = """{"storage": {"segment_config": {"use_mmap": true}}}"""
LATENCY = """{
  "storage": {"segment_config": {"max_size": 536870912, "use_mmap": true, "sync_on_write": false},
              "cache_config": {"max_size": 8388608, "max_buffer_time_ms": 1, "enabled": true}},
  "replication": {"quorum": {"replication_factor": 3, "write_quorum": 1, "read_quorum": 1}}}"""
THROUGHPUT = """{
  "storage": {"segment_config": {"max_size": 4294967296, "use_mmap": true, "sync_on_write": false},
              "cache_config": {"max_size": 134217728, "max_buffer_time_ms": 50, "enabled": true}},
  "replication": {"quorum": {"replication_factor": 3, "write_quorum": 1, "read_quorum": 1}}}"""
DURABILITY = """{
  "storage": {"segment_config": {"max_size": 1073741824, "use_mmap": false, "sync_on_write": true},
              "cache_config": {"enabled": false}},
  "replication": {"quorum": {"replication_factor": 5, "write_quorum": 5, "read_quorum": 3}}}"""

OVERLAP = "quorum reads could miss acknowledged records and are refused; an election loses no records, but needs 3 of the 3"
MAPPED = {
    "storage.segment_config.use_mmap": True,
    "storage.segment_config.max_size": 16384,
    "storage.cache_config.enabled": False,
    "storage.shards": 1,
}
LINES = "".join(f"{number:04}{'x' * 995}\n" for number in range(10))


def pyralog(*words, lines=""):
    return subprocess.run(
        [harness.program(), *words], input=lines, capture_output=True, text=True, timeout=harness.READY_SECONDS_MAX, check=False
    )


class Tuning(unittest.TestCase):
    """Each test starts its own nodes."""

    def succeed(self, done):
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def file_of(self, text):
        directory = tempfile.TemporaryDirectory(prefix="pyralog-tuning-")
        self.addCleanup(directory.cleanup)
        path = Path(directory.name) / "tuning.json"
        path.write_text(text)
        return path

    @contextlib.contextmanager
    def serve(self, text):
        """Run one node with exactly the file @text. The environment supplies free ports."""
        with harness.Cluster(1) as cluster:
            node = cluster.nodes[1]
            node.config.write_text(text)
            node.environment.update(
                PYRALOG_NETWORK_PEER_ADDRESS=str(node.peer),
                PYRALOG_NETWORK_CLIENT_ADDRESS=str(node.client),
                PYRALOG_NETWORK_HTTP_ADDRESS=str(node.http),
                PYRALOG_NETWORK_KAFKA_ADDRESS=node.kafka_address,
            )
            cluster.start()
            harness.wait_for("the startup lines", lambda: "node_started" in node.log.read_text())
            yield cluster, node.log.read_text()

    def dev(self, text):
        """Run `pyralog dev` with the file @text. Return what it printed, and the --server option."""
        path = self.file_of(text)
        output = path.with_name("output")
        with open(output, "wb") as file:
            process = subprocess.Popen(
                [harness.program(), "dev", "--config", path, "--dir", path.with_name("data")], stdout=file, stderr=file
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        harness.wait_for("the cluster", lambda: process.poll() is not None or "Ctrl-C" in output.read_text())
        printed = output.read_text()
        self.assertIsNone(process.poll(), printed)
        return printed, "--server=" + ",".join(re.findall(r"^  \d +(\S+) +\S+ +http", printed, re.M))

    def start(self, count, settings):
        cluster = harness.Cluster(count, settings, with_proxy=False)
        self.addCleanup(cluster.close)
        cluster.start()
        return cluster

    def test_single_node(self):
        """tuning: each file starts one node, which logs its guarantees and refuses topics that need more nodes"""
        for text, meaning, replicas, overlaps in (
            (CACHING, "fsynced on 1 of 1 replica", 1, 0),
            (MAPPING, "fsynced on 1 of 1 replica", 1, 0),
            (LATENCY, "in memory on 1 of 3 replicas; it is fsynced within 1 ms", 3, 1),
            (THROUGHPUT, "in memory on 1 of 3 replicas; it is fsynced within 50 ms", 3, 1),
            (DURABILITY, "fsynced on 5 of 5 replicas", 5, 0),
        ):
            with self.serve(text) as (cluster, log):
                self.assertEqual(log.count(f"acknowledged when it is {meaning}"), 1, log)
                self.assertEqual(log.count(OVERLAP), overlaps, log)
                self.assertEqual(log.count(f"replication_factor is {replicas}, but"), replicas > 1, log)
                self.assertEqual(log.count("configuration_warning"), overlaps + (replicas > 1), log)
                done = cluster.type("topic", "create", "t")
                if replicas > 1:
                    self.assertIn(f"{replicas} replicas need as many nodes, but the cluster has only 1", done.stderr)
                else:
                    receipt = json.loads(self.succeed(cluster.type("produce", "--json", "t", lines="x\n")))
                    self.assertEqual(receipt["replicas_durable"], 1)

    def test_from_memory(self):
        """tuning: with sync_on_write false, one of three dev nodes acknowledges from memory"""
        for text, segment_bytes, interval_ms in ((LATENCY, 512 << 20, 1), (THROUGHPUT, 4 << 30, 50)):
            printed, server = self.dev(text)
            self.assertIn("3 nodes in this process", printed)
            self.assertEqual(printed.count(OVERLAP), 1, printed)
            done = pyralog("topic", "create", "--json", "t", server)
            topic = json.loads(self.succeed(done))
            self.assertIn(OVERLAP, done.stderr)
            self.assertEqual(
                [topic[name] for name in ("replication_factor", "write_quorum", "segment_bytes", "sync_interval_ms")],
                [3, 1, segment_bytes, interval_ms],
            )
            harness.wait_for(
                "an acknowledgement before fsync",
                lambda server=server: (
                    json.loads(self.succeed(pyralog("produce", "--json", "t", server, lines="x\n")))["replicas_durable"] == 0
                ),
            )
            self.assertIn("x\n", self.succeed(pyralog("consume", "t", server)))
            self.assertIn("quorum reads are not supported", pyralog("consume", "--level=quorum", "t", server).stderr)
            self.doCleanups()

    def test_after_fsync(self):
        """tuning: with sync_on_write true, all five dev nodes fsync before the acknowledgement"""
        printed, server = self.dev(DURABILITY)
        self.assertIn("5 nodes in this process", printed)
        self.assertNotIn("warning", printed)
        self.succeed(pyralog("topic", "create", "t", server))
        receipt = json.loads(self.succeed(pyralog("produce", "--json", "t", server, lines="x\n")))
        self.assertEqual(receipt["replicas_durable"], 5)
        self.assertEqual(self.succeed(pyralog("consume", "--level=quorum", "t", server)), "x\n")

    def test_sync_is_not_early(self):
        """tuning: with max_buffer_time_ms 50, a record waits for most of that time for its fsync"""

        def seconds_until_readable():
            begun = time.monotonic()
            receipt, _ = client.ask(
                "PRODUCE", wire.batch_of([b"x"]), log=log, acks=clients.ACKS_ALL, token=-1, expected_end=-1, timeout_ms=60000
            )
            client.ask("FETCH", log=log, offset=receipt["offset"], bytes_max=1024, level=clients.LEVELS["leader"])
            return time.monotonic() - begun

        with self.serve(THROUGHPUT) as (cluster, _), cluster.connect(1, harness.READY_SECONDS_MAX) as client:
            self.succeed(cluster.type("topic", "create", "--replicas=1", "t"))
            log = clients.find_partition(cluster, "t", 0)["log"]
            harness.wait_for("ten late syncs in a row", lambda: all(seconds_until_readable() > 0.04 for _ in range(10)))

    def test_presets(self):
        """tuning: the presets have the values of these files"""

        def values(path):
            rows = self.succeed(pyralog("config", "print", path)).splitlines()
            return [re.sub(r"\s+(#|//|\().*", "", row) for row in rows if row.startswith(("storage.", "replication.", "topics."))]

        for name, text in (("latency", LATENCY), ("throughput", THROUGHPUT), ("durability", DURABILITY)):
            wanted = values(self.file_of(text))
            self.assertGreater(len(wanted), 20)
            self.assertEqual(values(harness.ROOT / "configs" / f"{name}.json"), wanted)

    def truncate_mapped_segment(self, cluster):
        """Fill a topic, and cut a segment that its leader has mapped. Return the leader, the file and its contents."""
        self.succeed(cluster.type("topic", "create", "t"))
        for _ in range(4):
            self.succeed(cluster.type("produce", "t", lines=LINES))
        cluster.stop()  # This syncs the segments and empties the write cache.
        cluster.nodes[1].forget_wal()
        cluster.start()
        self.assertEqual(self.succeed(cluster.type("consume", "t")), LINES * 4)

        def find_mapped():  # The leader may change after the restart.
            is_read = cluster.type("consume", "t").returncode == 0
            node = cluster.nodes.get(clients.find_partition(cluster, "t", 0)["leader"])
            file = node and sorted(node.data.glob("t-0/*.log"))[1]
            return is_read and file and str(file) in Path(f"/proc/{node.process.pid}/maps").read_text() and (node, file)

        leader, path = harness.wait_for("the segment is mapped", find_mapped)
        contents = path.read_bytes()
        os.truncate(path, 4096)
        return leader, path, contents

    def test_bad_page_is_repaired(self):
        """tuning: with use_mmap, a truncated segment is repaired from another replica"""
        cluster = self.start(3, MAPPED)
        leader, path, contents = self.truncate_mapped_segment(cluster)

        harness.wait_for("a complete read", lambda: leader.must_run() or cluster.type("consume", "t").stdout == LINES * 4)

        harness.wait_for(
            "the repair", lambda: leader.must_run() or ("log_repaired" in leader.log.read_text() and path.read_bytes() == contents)
        )

    def test_bad_page_is_an_error(self):
        """tuning: with use_mmap and no other replica, a truncated segment gives an error and the node keeps running"""
        cluster = self.start(1, MAPPED)
        leader, path, _ = self.truncate_mapped_segment(cluster)

        done = cluster.type("consume", "t")

        leader.must_run()
        # A page that is not resident is read with a system call, which may find the end of the file first.
        self.assertRegex(done.stderr, f"are damaged in .*{path.name}")
        self.succeed(cluster.type("produce", "t", lines="more\n"))

    def test_compression(self):
        """tuning: the node compresses with the topic's codec, which is the node's default until it is altered"""

        def codecs():
            batches = [batch for batch in segments.read_log(cluster.nodes[1].data / "t-0") if not batch.is_control]
            return [segments.HEADER.unpack_from(batch.data)[5] & segments.CODECS for batch in batches]

        cluster = self.start(1, {"topics.defaults.compression_type": "lz4", "storage.cache_config.enabled": False})
        self.assertIn("compression   lz4", self.succeed(cluster.type("topic", "create", "t")))
        self.assertIn("compression   lz4", self.succeed(cluster.type("topic", "alter", "--retention-ms=1d", "t")))
        for number, name in ((3, "lz4"), (1, "gzip"), (2, "snappy"), (4, "zstd"), (0, "none")):
            done = cluster.type("topic", "alter", f"--compression-type={name}", "t")
            if "not built into" not in done.stderr:
                self.succeed(done)
                harness.wait_for(
                    f"a batch with codec {name}",
                    lambda number=number: cluster.type("produce", "t", lines=LINES).returncode == 0 and codecs()[-1:] == [number],
                )
        self.assertEqual(self.succeed(cluster.type("consume", "t")).replace(LINES, ""), "")

        digits = f"{7**4000}\n"  # Only zstd can compress these.
        for text, number in ("x" * 4000 + "\n", 3), (digits, 4 if 4 in codecs() else 0):
            self.succeed(cluster.type("produce", "--compression=auto", "t", lines=text))
            harness.wait_for(f"the producer's codec {number}", lambda number=number: codecs()[-1] == number)
        self.assertIn(digits, self.succeed(cluster.type("consume", "t")))


class Measured(unittest.TestCase):
    """pyralog-load --tune, with a configuration in which consumers wait a second for the fsync timer."""

    SLOW = """// A comment.
    {"node": {"data_dir": "data"}, "log": {"audit_file": "%s/data/audit"}, "storage": {"shards": 1, "must_exist": true},
     "replication": {"election_timeout_ms": 2000}, "topics": {"defaults": {"sync": "batch", "sync_interval_ms": 1000}}}"""

    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="pyralog-tuning-")
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name)
        (self.dir / "data").mkdir()
        (self.dir / "slow.json").write_text(self.SLOW % self.dir)

    def start(self, *words, goal="latency"):
        process = subprocess.Popen(
            [os.path.abspath(f"{harness.program()}-load"), f"--tune={goal}", "--config=slow.json", *words],
            cwd=self.dir,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.addCleanup(process.kill)
        return process

    def finish(self, process, status, *files):
        output = process.communicate(timeout=200)[0]
        self.assertEqual(process.returncode, status, output)
        self.assertEqual({path.name for path in self.dir.rglob("*")}, {"data", "slow.json", *files})
        return output

    @harness.margin
    def test_repair(self):
        """--tune repairs a slow timer, and keeps the rest of the file"""
        process = self.start("--mode=mixed", "--count=2", "--only=sync_interval", "--report=r.html", "--time-limit=1h")
        self.assertIn("confirmed: ", self.finish(process, 0, "tuned.json", "r.html"))
        self.assertIn((self.dir / "tuned.json").read_text(), [self.SLOW.replace("1000", ms) % self.dir for ms in ("1", "50")])
        self.assertEqual(pyralog("config", "check", self.dir / "tuned.json").returncode, 0)
        self.assertIn('"tuned"', (self.dir / "r.html").read_text())

    def test_cleanup(self):
        """--tune leaves nothing behind after Ctrl-C, the time limit or a refusal"""
        process = self.start("--duration=1h", "--rate=1", "--report=r.html")
        harness.wait_for("a temporary node", lambda: list(self.dir.glob("pyralog-tune-*/data/node1")))
        process.send_signal(signal.SIGINT)
        process.wait(timeout=200)
        self.assertIn(process.returncode, (-signal.SIGINT, 1))  # 1 if the test runner ignores SIGINT.
        self.finish(process, process.returncode)
        self.assertIn("raise --time-limit", self.finish(self.start("--duration=1h", "--rate=1", "--time-limit=1s"), 1))
        self.assertIn("is in the data directory", self.finish(self.start("--scratch=data"), 2))
        self.assertIn("--rate fixes", self.finish(self.start("--rate=10", goal="throughput"), 2))
        self.assertIn("exists", self.finish(self.start("--output=slow.json"), 1))
