# SPDX-License-Identifier: Apache-2.0
"""Tests the soak test of pyralog-load (load/soak.c) with a planted leak and a planted slowdown.

The runs take 12 s each, mostly waiting, so they all start at once.
"""

import json
import os
import re
import subprocess
import types
import unittest

import harness
import preload

SECONDS_MAX = 120
SOAK = ["--verify", "--duration=12s", "--soak-after=10s"]
STORE = ["--embedded=store", "--backend=posix", "--wal-file-bytes=1MiB"]

# Leaks 10 MiB per second, up to 250 MiB, while a file named "leak" exists.
LEAK = """#include <pthread.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>
static void *leak(void *unused)
{
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, NULL);
    for (int count = 0; count < 250; usleep(100000)) {
        if (access("leak", F_OK) == 0) {
            mmap(NULL, 1 << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
            count++;
        }
    }
    return NULL;
}
__attribute__((constructor)) static void start(void)
{
    pthread_t thread;
    pthread_create(&thread, NULL, leak, NULL);
}
"""
# Synchronous writes take BEFORE microseconds longer during the first 8 s, and AFTER microseconds from then on.
DELAY = """#define _GNU_SOURCE
#include <dlfcn.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>
static _Atomic time_t first;
ssize_t pwritev64v2(int fd, const struct iovec *parts, int count, off_t position, int flags)
{
    ssize_t (*real)(int, const struct iovec *, int, off_t, int) = dlsym(RTLD_NEXT, "pwritev64v2");
    if (flags & RWF_DSYNC) {
        first = first ? first : time(NULL);
        usleep(time(NULL) < first + 8 ? BEFORE : AFTER);
    }
    return real(fd, parts, count, position, flags);
}
"""


def delay(before_us, after_us):
    return DELAY.replace("BEFORE", str(before_us)).replace("AFTER", str(after_us))


class Case(unittest.TestCase):
    @classmethod
    def start(cls, name, *words, shim=None):
        """Start pyralog-load in a directory of its own, with the C code @shim preloaded."""
        run = types.SimpleNamespace(directory=cls.cluster.directory / name, environment=dict(os.environ))
        run.directory.mkdir()
        (run.directory / "leak").touch()
        if shim:
            preload.give(run, shim)
        run.process = subprocess.Popen(
            [harness.program().with_name("pyralog-load"), *words, "--report=r.json", "--report=r.html"],
            cwd=run.directory,
            env=run.environment,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        cls.addClassCleanup(run.process.communicate)
        cls.addClassCleanup(run.process.kill)
        return run

    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.Cluster(3, with_proxy=False)
        cls.addClassCleanup(cls.cluster.close)
        preload.give(cls.cluster.nodes[2], LEAK)
        cls.cluster.start()
        cls.address = f"--cluster={cls.cluster.nodes[1].client}"

    def end(self, run, status):
        """Wait for @run and check its exit @status. Return its text and its JSON report."""
        text = run.process.communicate(timeout=SECONDS_MAX)[0]
        self.assertEqual(run.process.returncode, status, text)
        if status == 2:  # A refused run writes no report.
            return text, {}
        report = (run.directory / "r.json").read_text()
        self.assertIn(report.strip(), (run.directory / "r.html").read_text())
        return text, json.loads(report or "{}")

    def failed(self, report, unit):
        return [trend["name"] for trend in report["soak"]["trends"] if trend["failed"] and trend["unit"] == unit]


class ShortRuns(Case):
    def test_bad_record(self):
        """load_soak: a bad record ends the run at once, and a topic gets a retention limit by default"""
        run = self.start("foreign", self.address, "--topic=day", "--verify", "--duration=24h", "--rate=20")
        harness.wait_for("the topic", lambda: self.cluster.type("produce", "day", lines="foreign\n").returncode == 0)
        text, report = self.end(run, 3)
        self.assertEqual(report["verify"]["foreign"], 1)
        self.assertIn("soak: too short to tell", text)
        self.assertIn("256 MiB per partition", self.cluster.type("topic", "describe", "day").stdout)

    def test_brief(self):
        """load_soak: a short run says that it cannot tell, and a soak test refuses a topic without retention"""
        text, report = self.end(self.start("brief", self.address, "--topic=brief", "--verify", "--count=10"), 0)
        self.assertIn("soak: too short to tell; memory growth and latency drift need a run of at least 5 min\n", text)
        self.assertEqual(report["soak"], {"verdict": "too short to tell", "trends": []})
        text, _ = self.end(self.start("unbounded", self.address, "--topic=brief", "--verify", "--duration=24h"), 2)
        self.assertIn("topic 'brief' has no retention limit", text)


@harness.margin
class Trends(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        # 4 MiB per second fill the write cache by more than the limit for growth.
        heavy = ["--size=64KiB", "--rate=64", "--retention-size=8MiB"]
        cls.leaking_node = cls.start("node", cls.address, *SOAK, *heavy, "--partitions=2")
        (cls.cluster.nodes[2].directory / "leak").touch()
        cls.leaking_store = cls.start("store", *STORE, *SOAK, "--rate=50", shim=LEAK)
        cls.slower = cls.start("slower", *STORE, *SOAK, "--rate=50", "--async=50", shim=delay(0, 300000))
        # The disk speeds up, so that a busy machine causes no drift. With small WAL files, the delay would stall
        # whole seconds.
        cls.healthy = cls.start("healthy", "--embedded=store", "--backend=posix", *SOAK, *heavy, "--async=64", shim=delay(150000, 0))

    def test_deleted_unread(self):
        """load_soak: outside a soak test, records that retention deleted are reported as not checked"""
        text, report = self.end(
            self.start("unread", *STORE, "--verify", "--size=64KiB", "--rate=32", "--duration=4s", "--retention-size=1MiB"), 0
        )
        self.assertRegex(text, r"\d+ of them were NOT CHECKED")
        self.assertEqual(report["verify"]["expired"] + report["verify"]["records"], report["append"]["records"])

    def test_drift(self):
        """load_soak: a disk that slows down is reported as latency drift"""
        text, report = self.end(self.slower, 5)
        self.assertEqual((self.failed(report, "ns"), self.failed(report, "bytes")), (["p50 latency", "p99 latency"], []), text)
        self.assertRegex(text, r"soak: failed.*\n  p50 latency .* DRIFT\n")

    def test_growth_of_node(self):
        """load_soak: the leaking node is named, and a filling write cache is not growth"""
        text, report = self.end(self.leaking_node, 5)
        self.assertEqual(self.failed(report, "bytes"), ["memory of node 2"], text)
        self.assertEqual(re.findall(r"  (memory of node \d) .* GROWTH", text), ["memory of node 2"])
        self.assertTrue(report["verify"]["passed"])

    def test_growth_of_store(self):
        """load_soak: a leak in the process of an embedded store is reported"""
        text, report = self.end(self.leaking_store, 5)
        self.assertEqual(self.failed(report, "bytes"), ["memory"], text)

    def test_healthy(self):
        """load_soak: a healthy run passes, and verifies more records than retention keeps"""
        text, report = self.end(self.healthy, 0)
        self.assertEqual(report["soak"]["verdict"], "passed", text)
        self.assertEqual(report["verify"]["records"] + report["verify"]["expired"], report["append"]["records"])
        kept = sum(path.stat().st_size for path in self.healthy.directory.glob("store/**/*.log"))
        self.assertLess(0, kept)
        self.assertLess(kept, report["verify"]["bytes"])  # On a busy machine, retention runs seconds late.
