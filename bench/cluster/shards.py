# SPDX-License-Identifier: Apache-2.0
"""Row C8: does a record cost more on nodes with more shards?

Each shard has one partition and the same load. The costs are those of all nodes together, and can be compared even if the machine has
fewer cores than shards. CPU time stands in for instructions, which most virtual machines cannot count. A handover is a mutex that
passes to another thread, including those inside nng.
"""

import contextlib
import json
import re
import struct
import subprocess
import tempfile
import time
from pathlib import Path

import harness
import preload

SHARD_COUNTS, REFERENCE_SHARDS = (1, 16, 64), 2
RECORDS_PER_SHARD_S = 40  # Two cores can serve that for three nodes with 64 shards.
UNITS = {"CPU": "us/record", "sleeps": "per record", "lock handovers": "per record"}


def read_costs(node):
    pid, threads = node.process.pid, ""
    for path in Path(f"/proc/{pid}/task").glob("*/status"):
        with contextlib.suppress(OSError):  # The thread may have exited.
            threads += path.read_text()
    return {
        "CPU": time.clock_gettime_ns(~pid << 3 | 2) / 1e3,  # Linux's id of the CPU clock of a process.
        "sleeps": sum(map(int, re.findall(r"\nvoluntary_ctxt_switches:\s*(\d+)", threads))),
        "lock handovers": sum(handovers for *_, handovers in struct.iter_unpack("4Q", (node.directory / "locks").read_bytes())),
    }


def costs_per_record(parent, node_count, shards, seconds):
    with (
        tempfile.TemporaryDirectory(dir=parent) as directory,
        harness.Cluster(node_count, {"storage.shards": shards}, with_proxy=False, keep=Path(directory, "nodes")) as cluster,
    ):
        for node in cluster.nodes.values():
            preload.give(node, preload.LOCKS)
        cluster.start()
        cluster.type("topic", "create", "load", f"--partitions={shards}").check_returncode()
        load = [harness.program().with_name("pyralog-load"), f"--cluster={cluster.nodes[1].client}", "--json", f"--duration={seconds}s"]
        load += [f"--rate={RECORDS_PER_SHARD_S * shards}", f"--async={4 * shards}"]
        subprocess.check_output(load)  # Warm up.
        before = [read_costs(node) for node in cluster.nodes.values()]
        records = json.loads(subprocess.check_output(load))["append"]["records"]
        after = [read_costs(node) for node in cluster.nodes.values()]
    return {name: sum(new[name] - old[name] for old, new in zip(before, after)) / records for name in UNITS}


def run(parent, node_count, seconds):
    """Yield the highest of each cost, for bench/run."""
    reference, *others = (costs_per_record(parent, node_count, shards, seconds) for shards in (REFERENCE_SHARDS, *SHARD_COUNTS))
    for name, unit in UNITS.items():
        value = max(costs[name] for costs in others)
        yield {"case": name, "value": value, "unit": unit, "sync": "always", "against": "two shards", "against_value": reference[name]}
