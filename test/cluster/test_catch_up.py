# SPDX-License-Identifier: Apache-2.0
"""Tests two measures that keep a lagging follower's catch-up from slowing down clients: bypassing the page cache,
and short scheduler time slices. Also tests that a consumer of old records leaves the caches to the newest ones.
"""

import ctypes
import mmap
import os
import re
import subprocess
import unittest
from pathlib import Path

import harness
import wire

SECONDS_MAX = 120
MIB = 1 << 20
# FAR_MIB is FOLLOWER_FAR_BEHIND_BYTES. AHEAD_MIB allows for kernel read-ahead.
BEHIND_MIB, FAR_MIB, AHEAD_MIB = 64, 16, 8
SHORT_NS = 1000000
REPLAYS_MAX = 8


def cached(path, bytes_count, first=MIB):
    """Estimate the fraction of the bytes from @first to @bytes_count of @path that is in the page cache."""
    # A read with RWF_NOWAIT would not do: it starts the I/O, and a fast device can finish it in time.
    pages = (ctypes.c_ubyte * (bytes_count // mmap.PAGESIZE))()
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapping:
        address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapping)))
        assert ctypes.CDLL(None).mincore(address, ctypes.c_size_t(len(pages) * mmap.PAGESIZE), pages) == 0
    found = pages[first // mmap.PAGESIZE :]
    return sum(page & 1 for page in found) / len(found)


def forget(path):
    """Evict @path from the page cache."""
    with open(path, "rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def time_slice_of(thread):
    """Return the name and time slice (ns) of the /proc entry @thread, or ("", 0) if unavailable."""
    try:
        return (thread / "comm").read_text().strip(), int(re.search(r"se\.slice +: +(\d+)", (thread / "sched").read_text())[1])
    except (OSError, TypeError):
        return "", 0


class CatchUp(unittest.TestCase):
    """Tests on a three-node cluster."""

    def setUp(self):
        self.cluster = harness.Cluster(3, with_proxy=False)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def test_page_cache(self):
        """catch-up: reads for a follower that lags far behind bypass the page cache"""
        self.assertEqual(self.cluster.type("topic", "create", "orders").returncode, 0)
        self.cluster.stop(3)
        subprocess.run(
            [
                harness.program().with_name("pyralog-load"),
                f"--cluster={self.cluster.nodes[1].client}",
                "--topic=orders",
                f"--count={BEHIND_MIB << 10}",
                "--size=1KiB",
                "--batch=40",
                "--async=8",
            ],
            stdout=subprocess.DEVNULL,
            check=True,
            timeout=SECONDS_MAX,
        )
        self.cluster.stop(1, 2)  # Restarting them empties their write caches.
        segments = [min(self.cluster.nodes[number].data.glob("orders-0/*.log")) for number in (1, 2)]
        far_bytes = (BEHIND_MIB - FAR_MIB - AHEAD_MIB) * MIB
        self.cluster.launch(1, 2)
        harness.wait_for("a leader is elected", lambda: self.cluster.type("produce", "orders", lines="a\n").returncode == 0, SECONDS_MAX)
        for path in segments:
            forget(path)
        if cached(segments[0], far_bytes) > 0.5:
            self.skipTest("the files are on an in-memory file system")
        forget(segments[0])

        self.cluster.launch(3)
        harness.wait_for("all replicas are in sync", lambda: self.cluster.type("cluster", "check").returncode == 0, SECONDS_MAX)

        self.assertLess(max(cached(path, far_bytes) for path in segments), 0.5)

    def test_time_slices(self):
        """catch-up: request threads have short time slices, and background threads do not"""
        release = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))
        if release < (6, 12) or os.sched_getscheduler(0) != os.SCHED_OTHER or time_slice_of(Path("/proc/self"))[1] <= SHORT_NS:
            self.skipTest("this kernel does not support or report custom time slices")

        turns = dict(map(time_slice_of, Path(f"/proc/{self.cluster.nodes[1].process.pid}/task").iterdir()))

        self.assertEqual({turn for name, turn in turns.items() if name.startswith(("pyr-shard", "nng"))}, {SHORT_NS})
        self.assertGreater(turns["pyr-job"], SHORT_NS)


class Replay(unittest.TestCase):
    """Tests on one node, with a log that is four times as large as its write cache."""

    def setUp(self):
        self.cluster = self.enterContext(
            harness.Cluster(1, {"storage.cache_config.max_size": 16 * MIB, "storage.cache_config.max_buffer_time_ms": 1})
        )
        self.cluster.start()
        subprocess.run(
            [
                harness.program().with_name("pyralog-load"),
                f"--cluster={self.cluster.nodes[1].client}",
                "--topic=orders",
                "--count=1600",
                "--size=40KiB",
                "--async=32",
            ],
            stdout=subprocess.DEVNULL,
            check=True,
            timeout=SECONDS_MAX,
        )
        self.path = min(self.cluster.nodes[1].data.glob("orders-0/*.log"))

    def replay(self):
        """Restart the node, cache only the newest third of the log, and read all of it. Return the client and the log's id."""
        self.cluster.stop()
        self.cluster.start()
        harness.wait_for(
            "a leader is elected", lambda: self.cluster.type("produce", "orders", lines="newest\n").returncode == 0, SECONDS_MAX
        )
        forget(self.path)
        if cached(self.path, 40 * MIB) > 0.5:
            self.skipTest("the files are on an in-memory file system")
        with open(self.path, "rb") as file:
            os.pread(file.fileno(), 20 * MIB, 40 * MIB)
        client = self.enterContext(self.cluster.connect(1, SECONDS_MAX))
        log, offset = client.partition("orders", 0)["log"], 0

        while offset < 1600:  # Jobs serve the large fetches, and the shard's thread serves the small ones.
            offset = client.call("FETCH", log=log, offset=offset, bytes_max=MIB if offset < 600 else 100000)[0]["offset_next"]
        return client, log

    def test_caches(self):
        """replay: a consumer frees the pages that it has loaded, and evicts nothing from the page cache or the write cache"""
        # Some hosts reclaim cached pages although memory is free. A node that evicts them does so in every replay.
        for _ in range(REPLAYS_MAX):
            client, log = self.replay()
            kept = cached(self.path, 60 * MIB, 40 * MIB)
            if kept > 0.8:
                break

        self.assertGreater(kept, 0.8)
        self.assertLess(cached(self.path, 40 * MIB), 0.2)
        end = client.call("FETCH", log=log, offset=1600, bytes_max=MIB)[0]["offset_end"]
        self.path.write_bytes(b"")  # Now only the write cache has the newest record.
        _, batches = client.call("FETCH", log=log, offset=end - 1, bytes_max=MIB)
        self.assertEqual(next(wire.records_of(batches)).value, b"newest")
