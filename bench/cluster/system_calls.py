# SPDX-License-Identifier: Apache-2.0
"""How many system calls do the nodes make for one record?

One producer keeps one record in flight, and perf counts the calls of all threads of all nodes. Heartbeats and timers cost calls per
second, which would make the result depend on the machine's speed. A second run with few records per second separates the two.
The nodes are measured while they are new, and again once their WAL files are written. perf needs access to tracepoints.
"""

import json
import tempfile
import time
from pathlib import Path

import harness
from cluster import nodes

CASE = "system calls"
AGES = ("new", "used")
# With these settings, the warm-up writes all files of the WAL.
SETTINGS = {"storage.wal.file_bytes": "16MiB", "storage.wal.bypass_bytes": 0}
WARM_UP_RECORDS = 2_000_000
RATE_RATIO_MIN = 4  # Of the two runs.
SETTLE_SECONDS = 5  # For the flushes that follow the warm-up.


def count_per_second(execute, words, environment):
    """Run the bench_node command @words. Return its records per second, and the nodes' system calls per second."""
    with tempfile.TemporaryDirectory() as directory:
        counts = Path(directory, "counts")
        perf = ["perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter", "-o", counts, "-p", environment["PYRALOG_PROCESSES"]]
        begin = time.monotonic()
        records = json.loads(execute([*perf, "--", *words], environment=environment))["value"]
        seconds = time.monotonic() - begin
        return records / seconds, int(counts.read_text(encoding="utf-8").splitlines()[-1].split(",")[0]) / seconds


def run(execute, bench_node, environment):
    """Yield the results for bench/run."""
    for age in AGES:
        if age == "used":
            nodes.append(environment["PYRALOG_NODE"], WARM_UP_RECORDS)
            time.sleep(SETTLE_SECONDS)
        # In this order, background work that is left from the warm-up can only raise the result.
        records, calls = count_per_second(execute, [*bench_node, "--case=records of 1 producer"], environment)
        slow_records, slow_calls = count_per_second(execute, [*bench_node, "--case=records of 1 slow producer"], environment)
        if records < RATE_RATIO_MIN * slow_records:
            raise harness.ClusterError(f"cannot tell calls per record from calls per second at only {records:.0f} records/s")
        per_record = (calls - slow_calls) / (records - slow_records)
        yield {"case": age, "value": round(per_record, 1), "unit": "calls/record", "sync": "always"}
