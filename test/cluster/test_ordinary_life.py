# SPDX-License-Identifier: Apache-2.0
"""The soak test of ordinary life: all features run together on three nodes with default settings and small disks.

The only fault is an outage of the object store. No client may see an error or a duplicate, no leader may change, the cluster must stay
healthy, and memory, file descriptors and disk use must stay flat. A rolling restart under the same load follows, then an overload
(life_overload.py), and then the disks fill up.

`tools/test.sh --nightly=soak` runs it. The first phase takes five minutes, or PYRALOG_SOAK_SECONDS. Each node runs in a control
group of 256 MiB, or PYRALOG_SOAK_MEMORY_MIB, where 0 means no limit. The test needs the machine for itself.

A new feature adds a workload to life_workloads.py.
"""

import collections
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
import life_workloads as workloads
import rdkafka
from life_overload import check_overload, unrequested_leader_changes

MIB = 1 << 20
SECONDS = int(os.environ.get("PYRALOG_SOAK_SECONDS", 300))
MEMORY_BYTES = int(os.environ.get("PYRALOG_SOAK_MEMORY_MIB", 256)) * MIB
DISK_BYTES = 1024 * MIB
# Only tiered storage is scaled down, so that objects are uploaded, evicted from the cache and deleted within a minute.
SETTINGS = {"storage.remote.object_bytes": MIB // 4}
STREAMS = (
    ("clicks", "--partitions=12 --segment-bytes=1MiB --retention-bytes=4MiB", 4 * MIB, {}),
    ("orders", "--partitions=6 --segment-bytes=1MiB --retention-ms=20s", MIB, {"enable.idempotence": True, "compression.type": "lz4"}),
    # The local retention exceeds one step's records, so this stream's own consumers never need the store.
    (
        "archive",
        "--partitions=2 --segment-bytes=512KiB --local-retention-bytes=1MiB --config=remote.storage.enable=true",
        MIB // 4,
        {"enable.idempotence": True},
    ),
)
# How much the median of each resource may grow from the third quarter of the run to the last. Resident memory varies by
# about 20 MiB with the load, and deleted topics keep their files for an hour.
GROWTH_MAX = {"memory (MiB)": 40, "descriptors": 40, "disk (MiB)": 96}
# Leaks show in the allocated memory. Buffers come and go with the load, but a leak raises even the lowest sample.
# This limits its rise from the second quarter to the last.
ALLOCATED = "allocated (KiB)"
LEAK_KIB_MAX = 8 << 10


def resources(node):
    """Return what @node uses now. Caches fill up to their limits, so resident memory excludes the write cache, and
    allocated memory also excludes the caches of tables and of tiered storage."""
    status = node.status()
    with node.get("/debug/memory", harness.READY_SECONDS_MAX) as response:
        heap = json.load(response)
    return {
        "memory (MiB)": (status["memory_bytes"] - sum(shard["cache_bytes"] for shard in status["shards"])) // MIB,
        ALLOCATED: (sum(row["bytes"] for row in heap["subsystems"]) - heap["uses"]["caches"]) >> 10,
        "descriptors": len(os.listdir(f"/proc/{node.process.pid}/fd")),
        "disk (MiB)": shutil.disk_usage(node.data).used // MIB,
    }


def has_grown(name, number, values):
    """Print the trend in the @values of the resource @name of node @number, and return whether it is too steep."""
    quarters = [values[len(values) * part // 4 : len(values) * (part + 1) // 4] or values for part in range(4)]
    levels = list(map(min if name == ALLOCATED else statistics.median_low, quarters))
    print(f"# {name} of node {number}, by quarter: {levels}")
    if name == ALLOCATED:
        return levels[3] - levels[1] > LEAK_KIB_MAX
    return levels[3] - levels[2] > GROWTH_MAX[name]


class OrdinaryLife(unittest.TestCase):
    def setUp(self):
        if MEMORY_BYTES:  # Files in a tmpfs would count as the nodes' memory.
            tempfile.tempdir = str(harness.program().parents[2])
        self.store = Path(self.enterContext(tempfile.TemporaryDirectory())) / "store"
        self.store.mkdir()
        settings = SETTINGS | {"storage.remote.url": str(self.store)}
        try:
            self.cluster = self.enterContext(
                harness.Cluster(3, settings, disks=dict.fromkeys((1, 2, 3), DISK_BYTES), with_proxy=False, memory_bytes=MEMORY_BYTES)
            )
        except (OSError, subprocess.CalledProcessError) as error:
            self.skipTest(f"cannot create a small disk or a control group: {error}")
        # Keep every core busy, as other programs on a user's machine would.
        for _ in os.sched_getaffinity(0):
            self.addCleanup(self.enterContext(subprocess.Popen(["setpriv", "--pdeathsig=KILL", "sha256sum", "/dev/zero"])).terminate)
        self.cluster.start()
        self.running = []

    def start(self, workload):
        self.addCleanup(workload.stop)
        self.running.append(workload)
        workload.start()
        return workload

    def finish(self, *finished):
        for workload in finished:
            workload.stop()
            self.check_workloads()
            workload.verify()
            self.running.remove(workload)
            print(f"# {workload.name}: {workload.steps} steps, the slowest in {workload.slowest_s:.2f} s")

    def check_workloads(self):
        for workload in self.running:
            if workload.failure:
                self.fail(f"{workload.name}: {workload.failure}{self.cluster.log_tail()}")

    def wait_until_healthy(self):
        try:
            harness.wait_for("the cluster is healthy", lambda: self.cluster.type("why").returncode == 0)
        except harness.ClusterError:
            self.fail(self.cluster.type("why").stdout)

    def run_without_faults(self):
        samples, end = collections.defaultdict(list), time.monotonic() + SECONDS
        while time.monotonic() < end and not any(workload.failure for workload in self.running):
            for node in self.cluster.nodes.values():
                for name, value in resources(node).items():
                    samples[name, node.number].append(value)
            time.sleep(1)
        grown = [key for key, values in sorted(samples.items()) if has_grown(*key, values)]
        self.check_workloads()  # Only now, so that a long run that fails still shows its trends.
        self.assertEqual(unrequested_leader_changes(self.cluster), set())
        self.assertEqual(grown, [])

    def restart_each_node(self):
        for number in self.cluster.nodes:
            harness.wait_for(f"node {number} is safe to stop", lambda: self.cluster.type("cluster", "check", str(number)).returncode == 0)
            self.cluster.stop(number)
            time.sleep(1)
            self.cluster.launch(number)
            self.cluster.wait_ready(number)
            self.check_workloads()
        self.wait_until_healthy()

    def fill_the_disks(self):
        cluster = self.cluster
        workloads.command(cluster, "topic create flood --partitions=3")
        with rdkafka.Producer(cluster.kafka_bootstrap, {"retries": 0}) as producer:

            def is_refused():
                for _ in range(16):
                    producer.produce("flood", bytes(MIB // 2))
                return any(report.error for report in producer.flush())

            harness.wait_for("a produce is refused", is_refused)

            # The first refusals can end by themselves, and are then reported only as failing requests.
            # The other workloads keep freeing space, so a second report could differ.
            def report_of_full_disk():
                report = cluster.type("why").stdout if is_refused() else ""
                return "has been full" in report and report

            report = harness.wait_for("a disk stays full", report_of_full_disk)
        self.assertRegex(" ".join(report.split()), r"disk.* largest topics: flood \(\d+ MiB\), ")
        self.assertRegex(workloads.command(cluster, "topic list"), r"flood +\d+ MiB +3 ")
        self.assertTrue(all(node.is_ready() for node in cluster.nodes.values()))
        with rdkafka.Consumer(cluster.kafka_bootstrap, {"group.id": "during the flood"}) as consumer:
            consumer.subscribe("flood")
            consumer.take(10)
            consumer.commit()
        workloads.command(cluster, "kv get --counter users visits")
        workloads.command(cluster, "topic alter flood --retention-ms=1d")
        workloads.command(cluster, "topic delete flood")
        rdkafka.kcat(cluster.kafka_bootstrap, "-P", "-t", "clicks", lines="writes resume\n")
        self.wait_until_healthy()

    def test_life(self):
        """ordinary life: all features together, then a rolling restart, then full disks"""
        cluster = self.cluster
        with ThreadPoolExecutor() as pool:  # Each group takes seconds to form.
            plain, _, tiered = map(self.start, pool.map(lambda row: workloads.Stream(cluster, *row), STREAMS))
        for kind in (
            workloads.Compaction,
            workloads.Table,
            workloads.Transactions,
            workloads.Rebalances,
            workloads.Queue,
            workloads.TopicChurn,
            workloads.Settings,
        ):
            self.start(kind(cluster))
        backup = self.start(workloads.Backup(cluster))
        reader = self.start(workloads.OldReader(cluster, tiered))
        outage = self.start(workloads.StoreOutage(cluster, self.store, tiered, reader, backup))
        # An HTTP client does not move to another node.
        over_http = [self.start(kind(cluster)) for kind in (workloads.Sql, workloads.Schemas)]
        monitor = self.start(workloads.Monitor(cluster))

        self.run_without_faults()
        # A restart is rightly reported, and a producer without idempotence may repeat a batch, as with Kafka.
        self.finish(outage, monitor, plain, *over_http)
        self.restart_each_node()
        self.finish(*self.running)
        check_overload(self, cluster)
        self.fill_the_disks()
        cluster.stop()
