# SPDX-License-Identifier: Apache-2.0
"""Tests that `pyralog why` names the resource that a node lacks, and none of the others.

Node 2 of three is short of CPU time, disk speed, network speed or memory, while a producer writes to all three. Unless it is CPU
time that it lacks, the cluster has a real-time priority, so that other programs on the machine add no such shortage. That takes root.

Covers admin/health/delays.c.
"""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import threading
import unittest
from unittest import mock

import harness
import modeled_disk
import preload
from control_group import ControlGroup, CpuQuota
from test_doctor import background

HIGH_PRIORITY, LOW_PRIORITY = -15, 19
SECONDS_MAX = 120
SATURATED = {"disk_bandwidth", "disk_operations", "wal_disk_busy", "data_disk_busy"}
# The kinds of findings that blame each resource, in a plain or a deep diagnosis.
KINDS = {
    "cpu": {"cpu_short", "cpu_contended", "cpu_quota", "cpu_saturated"},
    "disk": {
        *("disk_slow", "disk_hangs", "io_wait", "fsync_slow", "fsync_spikes"),
        *("shards_share_slow_disk", "compaction_heavy", "page_cache_misses", *SATURATED),
    },
    "network": {"link_slow"},
    "memory": {"memory_paged", "memory_short", "memory_limit"},
}


def set_priority(node, value):
    for thread in os.listdir(f"/proc/{node.process.pid}/task"):
        with contextlib.suppress(ProcessLookupError):
            os.setpriority(os.PRIO_PROCESS, int(thread), value)


class Causes(unittest.TestCase):
    def setUp(self):
        if os.geteuid() != 0:
            self.skipTest("a high priority needs root")

    def outrank_other_programs(self):
        """Give this thread, and the processes that it starts, a real-time priority. A nice value counts only within a session."""
        try:
            os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
        except PermissionError:
            self.skipTest("a real-time priority is not allowed")
        self.addCleanup(os.sched_setscheduler, 0, os.SCHED_OTHER, os.sched_param(0))

    def create(self, settings=None, with_proxy=False, in_memory=False):
        """Use @in_memory if the machine's disk would rightly be reported whenever other programs slow it down."""
        if in_memory:
            self.enterContext(mock.patch.object(tempfile, "tempdir", "/dev/shm"))
        settings = {"storage.shards": 1, "storage.wal.file_bytes": "4MiB", **(settings or {})}
        self.cluster = self.enterContext(harness.Cluster(3, settings, with_proxy=with_proxy))
        self.node = self.cluster.nodes[2]

    def confine(self, kind, limit):
        """Start node 2 in a control group of the class @kind."""
        try:
            self.node.control_group = kind(limit)
        except OSError as error:
            self.skipTest(f"cannot create a control group: {error}")
        return self.node.control_group

    def start(self):
        self.cluster.start()
        self.cluster.type("topic", "create", "--partitions=3", "load").check_returncode()
        load = harness.program().with_name("pyralog-load")
        self.enterContext(background([load, f"--cluster={self.cluster.nodes[1].client}", "--duration=10m", "--rate=200", "--async=32"]))

    def diagnose(self, *options):
        """Return the findings about node 2. Those about the others may show what the machine's own disk does."""
        report = json.loads(self.cluster.type("why", "--json", *options).stdout or '{"findings": []}')
        return [one for one in report["findings"] if one.get("node") == 2 or "node 2" in one["what"].lower()]

    def expect(self, resource, plain_kind, deep_kind=None):
        """Diagnose until `why` has reported @plain_kind and `why --deep` has reported @deep_kind. No diagnosis may blame another
        resource than @resource. Return the first of these findings."""
        wrong = set().union(*(kinds for name, kinds in KINDS.items() if name != resource))
        if resource == "cpu":
            wrong -= SATURATED  # Other programs may saturate the machine's disk, and its own counters then say so.

        def find(kind, *options):
            findings = self.diagnose(*options)
            self.assertEqual([one for one in findings if one["kind"] in wrong], [], findings)
            if resource != "disk":
                self.assertNotIn("--sync=batch", str(findings))
            return next((one for one in findings if one["kind"] == kind), None)

        finding = harness.wait_for(plain_kind, lambda: find(plain_kind), SECONDS_MAX)
        harness.wait_for(deep_kind or plain_kind, lambda: find(deep_kind or plain_kind, "--seconds=3"), SECONDS_MAX)
        print("#", finding["what"], finding["why"], finding["next"])
        return finding

    def expect_end(self, text):
        harness.wait_for(f"no finding with {text}", lambda: text not in str(self.diagnose()), SECONDS_MAX)

    def test_low_priority(self):
        """causes: a node with a low priority beside a busy loop is short of CPU, until it gets its priority back"""
        self.create()
        self.start()
        core = str(min(os.sched_getaffinity(0)))
        subprocess.run(["taskset", "--all-tasks", "--cpu-list", "--pid", core, str(self.node.process.pid)], capture_output=True, check=True)
        spin = ["setpriv", "--pdeathsig=KILL", "taskset", "--cpu-list", core, "sh", "-c", "while :; do :; done"]
        with background(spin):
            set_priority(self.node, LOW_PRIORITY)
            try:
                self.assertIn("remove any nice value", self.expect("cpu", "cpu_short", "cpu_contended")["next"])
            finally:
                set_priority(self.node, HIGH_PRIORITY)
            self.expect_end("cpu_short")

    def test_quota(self):
        """causes: a node that its control group pauses is short of CPU, until the quota is removed"""
        self.create()
        group = self.confine(CpuQuota, 1000)
        self.start()
        name = "cpu.cfs_quota_us" if group.is_v1 else "cpu.max"
        group.write(name, 1000)
        try:
            self.assertIn("CPUQuota=", self.expect("cpu", "cpu_short", "cpu_quota")["next"])
        finally:
            group.write(name, -1 if group.is_v1 else "max")
        self.expect_end("CPUQuota")

    def test_slow_device(self):
        """causes: a node on a slow device has a slow disk"""
        self.outrank_other_programs()
        self.create()
        try:
            model = modeled_disk.Model(100_000, 1 << 30, 55_000, 0, 16 << 30)
            self.cluster.disks[2] = modeled_disk.ModeledDisk(self.node.data, model)
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a modeled disk needs a loop device and FUSE")
        self.start()
        self.assertIn("cluster transfer --from=2", self.expect("disk", "disk_slow", "fsync_slow")["next"])
        self.cluster.type("cluster", "transfer", "--from=2").check_returncode()

    def test_idle_device(self):
        """causes: slow fsyncs on an idle device are not blamed on anything"""
        self.outrank_other_programs()
        self.create({"storage.backend": "posix"})
        preload.give(self.node, preload.DELAYED)
        (self.node.directory / "idle-device").touch()
        self.start()
        (self.node.directory / "delay").write_text("55 1")
        self.expect(None, "fsync_delayed")

    def test_slow_network(self):
        """causes: a node behind a slow link has a slow network"""
        self.outrank_other_programs()
        self.create(with_proxy=True, in_memory=True)
        self.start()
        self.cluster.network.between([2], [1, 3], "open", delay_ms=60)
        self.expect("network", "link_slow")
        self.cluster.network.heal()
        self.expect_end("link_slow")

    def test_evicted_pages(self):
        """causes: a node whose pages the kernel keeps evicting is short of memory"""
        self.outrank_other_programs()
        self.create()
        group = self.confine(ControlGroup, 1 << 30)
        # A page belongs to the group that reads it first, so the node needs a copy of the program that is not cached.
        self.node.program = harness.program().with_name(f"pyralog-{os.getpid()}")
        shutil.copy(harness.program(), self.node.program)
        self.addCleanup(self.node.program.unlink)
        with open(self.node.program, "rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.start()
        has_ended = threading.Event()

        def evict():
            """A limit that is too low has the same effect, but could also have the node killed."""
            while not has_ended.wait(0.005):
                with contextlib.suppress(BlockingIOError):
                    group.write(*(("memory.force_empty", 0) if group.is_v1 else ("memory.reclaim", "1G")))

        thread = threading.Thread(target=evict)
        thread.start()
        try:
            self.expect("memory", "memory_paged")
        finally:
            has_ended.set()
            thread.join()
        self.expect_end("memory_paged")
