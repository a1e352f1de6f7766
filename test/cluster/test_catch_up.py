# SPDX-License-Identifier: Apache-2.0
"""What a real node does so that a follower that catches up is not felt: the page cache, and turns on the processors.

How much that helps is measured by bench/failover.py.
"""
import os
import re
import subprocess
import unittest
from pathlib import Path

import harness

SECONDS_MAX = 120
MIB = 1 << 20
BEHIND_MIB, FAR_MIB, AHEAD_MIB = 64, 16, 8  # FEED_FAR_BYTES; and what the kernel may have read for those who are near.
SHORT_NS = 1000000


def cached(path, bytes_count):
    """Return the share of the first @bytes_count bytes of @path that the page cache has, by samples."""
    positions, found = range(MIB, bytes_count, MIB), 0
    with open(path, "rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        for position in positions:
            try:
                found += os.preadv(file.fileno(), [bytearray(1)], position, os.RWF_NOWAIT)
            except BlockingIOError:
                pass
            except OSError:  # A file system that does not say, as those in memory.
                found += 1
    return found / len(positions)


def forget(path):
    """Have the page cache give up @path."""
    with open(path, "rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def turn_of(thread):
    """Return the name of the @thread in /proc, and its turn in nanoseconds; no name and 0 if it has ended, or the kernel does not say."""
    try:
        return (thread / "comm").read_text().strip(), int(re.search(r"se\.slice +: +(\d+)", (thread / "sched").read_text())[1])
    except (OSError, TypeError):
        return "", 0


class Behind(unittest.TestCase):
    """Three nodes."""

    def setUp(self):
        self.cluster = harness.Cluster(3, with_proxy=False)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def test_page_cache(self):
        """behind: what a follower far behind is fed does not pass through the page cache"""
        self.assertEqual(self.cluster.type("topic", "create", "orders").returncode, 0)
        self.cluster.stop(3)
        subprocess.run([harness.program().with_name("pyralog-load"), f"--cluster={self.cluster.nodes[1].client}", "--topic=orders",
                        f"--count={BEHIND_MIB << 10}", "--size=1KiB", "--batch=40", "--async=8"],
                       stdout=subprocess.DEVNULL, check=True, timeout=SECONDS_MAX)
        self.cluster.stop(1, 2)  # So that their write caches have nothing of it.
        segments = [min(self.cluster.nodes[number].data.glob("orders-0/*.log")) for number in (1, 2)]
        far_bytes = (BEHIND_MIB - FAR_MIB - AHEAD_MIB) * MIB
        self.cluster.launch(1, 2)
        harness.wait_for("somebody leads", lambda: self.cluster.type("produce", "orders", lines="a\n").returncode == 0, SECONDS_MAX)
        for path in segments:
            forget(path)
        if cached(segments[0], far_bytes) > 0.5:
            self.skipTest("these files lie in memory")
        forget(segments[0])

        self.cluster.launch(3)
        harness.wait_for("all copies are level", lambda: self.cluster.type("cluster", "check").returncode == 0, SECONDS_MAX)

        self.assertLess(max(cached(path, far_bytes) for path in segments), 0.5)

    def test_turns(self):
        """behind: those who answer have short turns on a processor, and jobs have not"""
        release = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))
        if release < (6, 12) or os.sched_getscheduler(0) != os.SCHED_OTHER or turn_of(Path("/proc/self"))[1] <= SHORT_NS:
            self.skipTest("this kernel grants no shorter turns, or does not show them")

        turns = dict(map(turn_of, Path(f"/proc/{self.cluster.nodes[1].process.pid}/task").iterdir()))

        self.assertEqual({turn for name, turn in turns.items() if name.startswith(("pyr-shard", "nng"))}, {SHORT_NS})
        self.assertGreater(turns["pyr-job"], SHORT_NS)
