# SPDX-License-Identifier: Apache-2.0
"""Real nodes with default settings on modeled disks that are too slow for their producers."""

import itertools
import json
import re
import subprocess
import sys
import unittest

import harness
import modeled_disk
import preload
import rdkafka
from life_overload import unrequested_leader_changes
from test_doctor import background, doctor

sys.path.append(str(harness.ROOT / "test"))
from compat.programs import RELEASES, build_commit

OVERLOAD_S = 30
FAST = modeled_disk.Model(1_000_000, 10 << 30, 0, 0, 32 << 30)
LIMITS = {"disk_bandwidth", "disk_operations"}


class SlowDisks(unittest.TestCase):
    def start(self, count, model, partition_count, cores=None, program=None):
        self.cluster = self.enterContext(harness.Cluster(count, with_proxy=False))
        try:
            modeled_disk.attach(self.cluster, model)
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a modeled disk needs root, a loop device and FUSE")
        for node in self.cluster.nodes.values():
            node.program = program
            if cores:
                preload.give(node, preload.CORES % cores)
        self.cluster.start()
        self.cluster.type("topic", "create", "load", f"--partitions={partition_count}").check_returncode()

    def load(self, *options):
        """Return the command that produces records."""
        return [
            harness.program().with_name("pyralog-load"),
            f"--cluster={self.cluster.nodes[1].client}",
            "--topic=load",
            "--json",
            "--quiet",
            *options,
        ]

    def limits(self):
        """Return the limits of the device that a deep diagnosis reports."""
        return {finding["kind"] for finding in doctor(f"--http={self.cluster.nodes[1].http}", "--seconds=2")} & LIMITS

    def test_bandwidth(self):
        """why --deep is silent about an idle card, and reports when large batches reach its limit of bytes"""
        self.start(1, modeled_disk.CARD, 4)
        self.assertEqual(self.limits(), set())
        with background(self.load("--size=1000B", "--batch=100", "--async=16", "--duration=5m")):
            harness.wait_for("the limit of bytes is reported", lambda: self.limits() == {"disk_bandwidth"})

    def test_operations(self):
        """why --deep reports when many small appends reach a card's limit of operations"""
        self.start(1, modeled_disk.CARD, 4)
        with background(self.load("--size=100B", "--rate=1000", "--async=100", "--duration=5m")):
            harness.wait_for("the limit of operations is reported", lambda: self.limits() == {"disk_operations"})

    def metric(self, name):
        with self.cluster.nodes[1].get("/metrics", harness.READY_SECONDS_MAX) as response:
            return sum(map(int, re.findall(rf"(?m)^\w*{name}\S* (\d+)", response.read().decode())))

    def produce_and_crash(self, numbers, metric):
        """Produce batches of 16 KiB until @metric has counted many bytes, and kill the node. Return the acknowledged records' numbers by place."""
        reports = []
        with rdkafka.Producer(self.cluster.kafka_bootstrap, {"batch.size": 16384, "max.in.flight": 80}) as producer:

            def has_counted():
                for _ in range(10):
                    for number in itertools.islice(numbers, 4000 - producer.pending_count):
                        producer.produce("load", b"%1000d" % number, partition=number % 16, tag=number)
                    reports.extend(producer.poll(0.1))
                return self.metric(metric) > 8 << 20

            harness.wait_for(f"{metric} has risen", has_counted)
            self.cluster.kill(1)
            reports.extend(producer.poll())
        return {(report.partition, report.offset): report.tag for report in reports if not report.error}

    @harness.nightly
    def test_compression(self):
        """on an overloaded card, the WAL compresses its batches, and a crash neither loses one nor reports a loss"""
        self.start(1, modeled_disk.CARD, 16)
        acknowledged, numbers = {}, itertools.count(1)
        for _ in range(3):
            acknowledged |= self.produce_and_crash(numbers, "wal_compression_saved_bytes_total")
            self.cluster.start()
        self.check_records(acknowledged)

    @harness.nightly
    def test_crashed_release(self):
        """a node of 0.4.0 that crashed while small batches bypassed its WAL recovers, and reports no loss"""
        if not (old_program := build_commit(RELEASES["0.4.0"])):
            self.skipTest("the git history lacks version 0.4.0")
        self.start(1, modeled_disk.CARD, 16, program=old_program)
        acknowledged, numbers, node = {}, itertools.count(1), self.cluster.nodes[1]
        for _ in range(3):
            acknowledged |= self.produce_and_crash(numbers, "wal_bypassed_bytes_total")
            node.program = None
            self.cluster.start()
            self.check_records(acknowledged)
            self.cluster.stop(1)
            node.program = old_program
            self.cluster.start()

    def test_shards(self):
        """a new node with 16 cores takes one shard on a volume, and many on a fast disk"""
        for model, is_slow in ((modeled_disk.VOLUME, True), (FAST, False)):
            self.start(1, model, 1, cores=16)
            self.assertEqual(len(list(self.cluster.nodes[1].data.glob("wal/*"))) == 1, is_slow)

    def check_records(self, acknowledged):
        harness.wait_for("the node is healthy", lambda: self.cluster.type("why").returncode == 0)

        with rdkafka.Consumer(self.cluster.kafka_bootstrap, {"group.id": "check"}) as consumer:
            ends = [consumer.watermarks("load", partition)[1] for partition in range(16)]
            consumer.assign({("load", partition): 0 for partition in range(16)})
            stored = {(record.partition, record.offset): int(record.value) for record in consumer.take(sum(ends))}
        self.assertEqual(acknowledged.items() - stored.items(), set())
        self.assertNotRegex(self.cluster.nodes[1].log.read_text(), "damaged|lost")

    @harness.margin
    def test_light_load(self):
        """why --deep reports no limit of a volume under a light load"""
        self.start(1, modeled_disk.VOLUME, 4)
        with background(self.load("--size=1000B", "--rate=1000", "--async=100", "--duration=5m")):
            self.assertEqual(self.limits() | self.limits(), set())

    @harness.margin
    def test_no_election(self):
        """three nodes on overloaded cards slow their producer down, and keep their leaders"""
        self.start(3, modeled_disk.CARD, 16)
        done = subprocess.run(
            self.load("--size=1000B", "--batch=16", "--async=2000", f"--duration={OVERLOAD_S}s"),
            capture_output=True,
            text=True,
            check=False,
        )
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        share = json.loads(done.stdout)["append"]["bytes_per_second"] / modeled_disk.CARD.bytes_per_s
        print(f"# the producer got {share:.2f} of a card's rate")
        self.assertTrue(0.1 < share < 1, share)
        self.assertEqual(unrequested_leader_changes(self.cluster), set())

    @harness.margin
    def test_largest_batches(self):
        """three nodes on cards of 1 GiB slow down six producers of 15 MiB records, and none times out"""
        self.start(3, modeled_disk.CARD._replace(size_bytes=1 << 30), 6)
        before = self.cluster.disks[1].counts()
        done = subprocess.run(
            self.load("--size=15MiB", "--threads=6", f"--duration={OVERLOAD_S}s"), capture_output=True, text=True, check=False
        )
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        appends = json.loads(done.stdout)["append"]
        copies = (self.cluster.disks[1].counts() - before).written_bytes / appends["bytes"]
        print(f"# {copies:.2f} bytes written per byte; the slowest append took {appends['latency_ns']['max'] / 1e9:.1f} s")
        # A disk this small cannot preallocate for such a batch, so it is written to the WAL and its segment. No checkpoint may copy it too.
        self.assertLess(copies, 2.4)
        self.assertEqual(unrequested_leader_changes(self.cluster), set())
