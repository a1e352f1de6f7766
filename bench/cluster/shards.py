# SPDX-License-Identifier: Apache-2.0
"""Does a record cost more on nodes with more shards?

pyralog-load appends records of 100 bytes to 16 partitions as fast as it can. For each number of shards, a line of JSON gives the
rate, and the costs of all nodes together per 1,000 records. Each figure is the median of --runs runs.

    cpu us          user and system time
    sleeps          times that a thread went to sleep
    lock waits      contended acquisitions of Pyralog's locks; those inside nng are not counted
    lock wait us    the time that they took
    messages        messages to a shard from another shard, or from another node
    file ops        reads, writes and syncs

    handovers       times that a mutex passed to another thread, including those inside nng (row C8 only)
    hottest         the same for the one mutex of each node that has the most

The costs can be compared even if the machine has fewer cores than shards. Use --dir=/dev/shm to leave out the device.
"""

import collections
import contextlib
import json
import re
import statistics
import struct
import tempfile
import time
from pathlib import Path

import harness
import preload
from common.programs import LOAD, SECONDS, execute

SHARD_COUNTS = (1, 2, 4, 8)
SCALED_SHARD_COUNTS = (1, 2, 4, 16, 64)
RECORDS_PER_SHARD_S = 40  # Two cores can serve that for three nodes with 64 shards.
LOCKS = r'\{site="(?!mailbox|job_queue)'
METRICS = {
    "lock waits": ("waits_total" + LOCKS, 1),
    "lock wait us": ("wait_seconds_total" + LOCKS, 1e6),
    "messages": (r'wait_acquisitions_total\{site="mailbox"', 1),
    "file ops": ("io_operations_total", 1),
}


def read_costs(node):
    pid = node.process.pid
    threads = ""
    for path in Path(f"/proc/{pid}/task").glob("*/status"):
        with contextlib.suppress(OSError):  # The thread may have exited.
            threads += path.read_text()
    with node.get("/metrics", 10) as response:
        page = response.read().decode()
    return {
        "cpu us": time.clock_gettime_ns(~pid << 3 | 2) / 1e3,  # Linux's id of the CPU clock of a process.
        "sleeps": sum(map(int, re.findall(r"\nvoluntary_ctxt_switches:\s*(\d+)", threads))),
        **{name: scale * sum(map(float, re.findall(rf"\npyralog_{pattern}.* (\S+)", page))) for name, (pattern, scale) in METRICS.items()},
    }


def read_locks(node):
    """Return the handovers of each mutex of @node, if it counts them."""
    path = node.directory / "locks"
    rows = struct.iter_unpack("4Q", path.read_bytes() if path.exists() else b"")
    return collections.Counter({mutex: handovers for mutex, _, _, handovers in rows})


def measure(cluster, load, seconds):
    before = [read_costs(node) for node in cluster.nodes.values()]
    locks_before = [read_locks(node) for node in cluster.nodes.values()]
    records = json.loads(
        execute(
            [
                harness.program().with_name(LOAD),
                f"--cluster={cluster.nodes[1].client}",
                "--json",
                f"--duration={round(seconds * 1000)}ms",
                *load.split(),
            ]
        )
    )["append"]["records"]
    locks = [read_locks(node) - old for node, old in zip(cluster.nodes.values(), locks_before)]
    after = [read_costs(node) for node in cluster.nodes.values()]
    totals = {name: sum(new[name] - old[name] for old, new in zip(before, after)) for name in before[0]}
    if all(locks):
        totals |= {"handovers": sum(one.total() for one in locks), "hottest": sum(max(one.values()) for one in locks)}
    return {"records/s": records / seconds, **{name: total * 1000 / records for name, total in totals.items()}}


def compare(options, node_count, load_of):
    seconds = options.seconds or SECONDS
    for shards in SHARD_COUNTS:
        # The WAL has the same total size for any number of shards, and is small enough for the warm-up to create its files.
        settings = {"storage.shards": shards, "storage.wal.file_bytes": f"{16 // shards}MiB", **options.settings}
        with (
            tempfile.TemporaryDirectory(dir=options.dir) as directory,
            harness.Cluster(node_count, settings, with_proxy=False, keep=Path(directory, "nodes")) as cluster,
        ):
            cluster.start()
            cluster.type("topic", "create", "load", "--partitions=16").check_returncode()
            _, *runs = [measure(cluster, load_of(shards), seconds) for _ in range(1 + options.runs)]
        print(json.dumps({"shards": shards, **{name: round(statistics.median(run[name] for run in runs), 2) for name in runs[0]}}))


def single_records(options):
    """One node, and single records with 64 in flight."""
    compare(options, 1, lambda _: "--threads=2 --async=32")


def growing_load(options):
    """One node, and single records with 64 in flight per shard, so that each WAL can group as many records."""
    compare(options, 1, lambda shards: f"--threads=2 --async={32 * shards}")


def batches(options):
    """One node, and batches of 200 records with 64 in flight."""
    compare(options, 1, lambda _: "--threads=2 --async=32 --batch=200")


def replicated(options):
    """Three nodes, and batches of 10 records with 64 in flight."""
    compare(options, 3, lambda _: "--threads=2 --async=32 --batch=10")


def scale(options, node_count, settings):
    """Print the costs with up to 64 shards, each of which has one partition and the same load."""
    for shards in SCALED_SHARD_COUNTS:
        with (
            tempfile.TemporaryDirectory(dir=options.dir) as directory,
            harness.Cluster(
                node_count, {"storage.shards": shards, **settings, **options.settings}, with_proxy=False, keep=Path(directory, "nodes")
            ) as cluster,
        ):
            for node in cluster.nodes.values():
                preload.give(node, preload.LOCKS)
            cluster.start()
            cluster.type("topic", "create", "load", f"--partitions={shards}").check_returncode()
            load = f"--rate={RECORDS_PER_SHARD_S * shards} --async={4 * shards}"
            _, *runs = [measure(cluster, load, options.seconds or SECONDS) for _ in range(1 + options.runs)]
        print(json.dumps({"shards": shards, **{name: round(statistics.median(run[name] for run in runs)) for name in runs[0]}}))


def one_node(options):
    """One node."""
    scale(options, 1, {})


def three_nodes(options):
    """Three nodes."""
    scale(options, 3, {})


def three_nodes_without_nng(options):
    """Three nodes with network.backend=socket."""
    scale(options, 3, {"network.backend": "socket"})


SCALING_SCENARIOS = [one_node, three_nodes, three_nodes_without_nng]
SCENARIOS = [single_records, growing_load, batches, replicated]
