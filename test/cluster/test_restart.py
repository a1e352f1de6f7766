# SPDX-License-Identifier: Apache-2.0
"""Tests that the WAL bounds the work of a restart after a crash, and that /ready waits for that work."""

import os
import re
import struct
import subprocess
import tempfile
import unittest
from pathlib import Path

import harness

RECORD_BYTES = 1000


def load(node, partition_count, record_count, batch_records):
    subprocess.run(
        [
            harness.program().with_name("pyralog-load"),
            f"--cluster={node.client}",
            f"--partitions={partition_count}",
            f"--count={record_count}",
            f"--size={RECORD_BYTES}B",
            f"--batch={batch_records}",
            "--async=16",
        ],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        timeout=600,
        check=True,
    )


def evict_from_page_cache(directory):
    for path in directory.rglob("*"):
        if path.is_file():
            with open(path, "rb") as file:
                os.fdatasync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def live_wal_bytes(directory):
    """Return the size of the WAL in @directory, from its checkpoint to the end of its last written file.

    docs/reference/formats/wal.md describes the fields.
    """
    file_bytes, _, replay_position = struct.unpack_from("<QQQ", (directory / "checkpoint").read_bytes(), 56)
    end = replay_position
    for path in directory.glob("*.wal"):
        with open(path, "rb") as file:
            (first_flush_position,) = struct.unpack("<Q", os.pread(file.fileno(), 8, 8192 + 8))
        end = max(end, (first_flush_position // file_bytes + 1) * file_bytes)
    return end - replay_position


def read_bytes(node):
    return int(re.search(r"^read_bytes: (\d+)", Path(f"/proc/{node.process.pid}/io").read_text(), re.M)[1])


class Restart(unittest.TestCase):
    def restart(self, cluster, partition_count):
        """Start the node, and return the bytes that it has read from the device once each partition has taken a write."""
        node = cluster.nodes[1]
        evict_from_page_cache(node.data)
        cluster.start()
        when_ready = read_bytes(node)
        load(node, partition_count, partition_count, 1)
        self.assertLess(read_bytes(node) - when_ready, 8 << 20, "the node was ready before it had loaded its replicas")
        return read_bytes(node)

    @harness.margin
    def test_reads_after_a_crash(self):
        """restart: with 200 partitions of 14 MB, a crash costs at most the live WAL and twice the reads of a clean start"""
        on_disk = Path(self.enterContext(tempfile.TemporaryDirectory(dir=harness.program().parent)))
        with harness.Cluster(1, with_proxy=False, keep=on_disk / "cluster") as cluster:
            cluster.start()
            node = cluster.nodes[1]
            load(node, 200, 200 * 14000, 16)
            cluster.kill(1)
            wal_bytes = sum(map(live_wal_bytes, node.data.glob("wal/*.*")))

            after_crash = self.restart(cluster, 200)
            cluster.stop(1)
            after_stop = self.restart(cluster, 200)

            print(
                f"# read {after_crash >> 20} MiB after the crash and {after_stop >> 20} MiB after a stop; the live WAL has {wal_bytes >> 20} MiB"
            )
            self.assertGreater(after_stop, 0)
            self.assertLessEqual(after_crash, wal_bytes + 2 * after_stop)
