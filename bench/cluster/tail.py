# SPDX-License-Identifier: Apache-2.0
"""Row P16: does background work show in the latency of appends?

One node gets 20 MB/s in batches of 20 KB over 16 partitions, while retention deletes segments. The reference is a process that makes
durable writes of that size and rate, beside another that writes as many bytes in evenly spaced direct writes. Both loads are open
loops: a latency counts from the time at which the write was due, and writes that are overdue are combined.
"""

import json
import mmap
import multiprocessing
import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

import harness

BYTES_PER_S, BATCH_BYTES, STREAM_BYTES = 20_480_000, 20 << 10, 128 << 10
FILE_BYTES, COMBINED_MAX = 64 << 20, 100
PERCENTILES = {"p99": 990, "p99.9": 999}


def paced_writes(path, write_bytes, flags, bytes_per_s, seconds):
    """Overwrite the file at @path at @bytes_per_s, and return the latency of each write in milliseconds."""
    data, interval, latencies = memoryview(mmap.mmap(-1, COMBINED_MAX * write_bytes)), write_bytes / bytes_per_s, []
    data[:] = os.urandom(len(data))
    with open(os.open(path, os.O_WRONLY | os.O_DIRECT | flags), "wb", buffering=0) as file:
        due = start = time.monotonic()
        while due < start + seconds:
            time.sleep(max(0, due - time.monotonic()))
            count = min(1 + int((time.monotonic() - due) / interval), COMBINED_MAX)
            if file.tell() + len(data) > FILE_BYTES:
                file.seek(0)
            file.write(data[: count * write_bytes])
            end = time.monotonic()
            latencies += [1e3 * (end - due - index * interval) for index in range(count)]
            due += count * interval
    return latencies


def durable_writes(path, bytes_per_s, seconds):
    return paced_writes(path, BATCH_BYTES, os.O_DSYNC, bytes_per_s, seconds)


def fill(path):
    with open(path, "wb") as file:
        file.write(b"x" * FILE_BYTES)
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def bare_latencies(directory, seconds):
    for name in ("durable", "stream"):
        fill(directory / name)
    stream = multiprocessing.get_context("fork").Process(
        target=paced_writes, args=(directory / "stream", STREAM_BYTES, 0, BYTES_PER_S, seconds)
    )
    stream.start()
    cuts = statistics.quantiles(durable_writes(directory / "durable", BYTES_PER_S, seconds), n=1000)
    stream.join()
    return {name: cuts[rank - 1] for name, rank in PERCENTILES.items()}


def node_latencies(directory, seconds):
    with harness.Cluster(1, with_proxy=False, keep=directory / "cluster") as cluster:
        cluster.start()
        cluster.type("topic", "create", "tail", "--partitions=16", "--segment-bytes=16MiB", "--retention-bytes=32MiB").check_returncode()
        load = [
            harness.program().with_name("pyralog-load"),
            f"--cluster={cluster.nodes[1].client}",
            "--topic=tail",
            "--size=1000B",
            "--batch=20",
            "--async=64",
            "--quiet",
        ]
        # This makes the WAL create its files, and fills the partitions up to their retention limit.
        subprocess.run([*load, "--count=800000"], stdout=subprocess.DEVNULL, check=True)
        subprocess.run(
            [*load, "--rate=20000", "--warmup=3s", f"--duration={seconds}s", f"--report={directory}/load.json"],
            stdout=subprocess.DEVNULL,
            check=True,
        )
    report = json.loads((directory / "load.json").read_text())["append"]["latency_ns"]
    return {name: report[name] / 1e6 for name in PERCENTILES}


def run(parent, seconds):
    """Return a result for each percentile."""
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        bare, node = bare_latencies(Path(directory), seconds), node_latencies(Path(directory), seconds)
    return [
        {"case": name, "value": node[name], "unit": "ms", "sync": "always", "against": "bare durable writes", "against_value": bare[name]}
        for name in PERCENTILES
    ]
