# SPDX-License-Identifier: Apache-2.0
"""The overload phase of test_ordinary_life.py. It compares timings, so the machine's other load must be steady."""

import json
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import harness
from life_workloads import command

CLIENT_COUNT = 8  # Each may have 4,096 requests in flight.
FILL_S = 15  # Until the write caches are full and the partitions have files, a cluster takes more than it can sustain.
OVERLOAD_S = 20
RECOVERY_S = 10
# A leader change that follows a transfer was requested. The old leader logs by whom.
REQUESTED = re.compile("transferred the leadership|returns to the preferred leader")


def append(cluster, *options):
    """Append records of 1 KiB with pyralog-load, and return their rate and their median latency in milliseconds."""
    done = subprocess.run(
        [
            harness.program().with_name("pyralog-load"),
            f"--cluster={cluster.nodes[1].client}",
            "--topic=overload",
            "--size=1KiB",
            "--json",
            "--quiet",
            *options,
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        raise AssertionError(f"pyralog-load {' '.join(options)}: {done.stderr}")
    result = json.loads(done.stdout)["append"]
    return result["records_per_second"], result["latency_ns"]["p50"] / 1e6


def unrequested_leader_changes(cluster):
    """Return the lines that the nodes have logged about such changes, without the summaries that follow a second later."""
    logs = "".join(node.log.read_text() for node in cluster.nodes.values())
    lines = re.findall(r".* leader_(?:elected|stepped_down) .*", logs)
    return {line for line in lines if not REQUESTED.search(line) and " more partition" not in line}


def check_overload(case, cluster, partition_count=100):
    """Offer @cluster twice the load that it can take, from clients that do not slow down. @case makes the assertions."""
    command(cluster, f"topic create overload --partitions={partition_count} --segment-bytes=1MiB --retention-bytes=1MiB")
    _, normal_ms = append(cluster, "--rate=100", "--warmup=2s", "--duration=2s")
    append(cluster, "--threads=4", "--async=1000", f"--duration={FILL_S}s")
    changes = unrequested_leader_changes(cluster)  # The leaders have settled after the rolling restart.
    peak = max(append(cluster, "--threads=4", f"--async={window}", "--warmup=3s", "--duration=10s")[0] for window in (250, 1000))

    end = time.monotonic() + OVERLOAD_S
    options = ("--async=4000", f"--rate={2 * peak / CLIENT_COUNT:.0f}", f"--duration={OVERLOAD_S}s")
    with ThreadPoolExecutor(CLIENT_COUNT) as pool:
        rates, latencies_ms = zip(*pool.map(lambda _: append(cluster, *options), range(CLIENT_COUNT)))
    rate, overloaded_ms = sum(rates), max(latencies_ms)
    late_s = time.monotonic() - end  # The clients have waited for the responses to what they had sent.
    time.sleep(max(RECOVERY_S - late_s, 0))
    _, recovered_ms = append(cluster, "--rate=100", "--duration=2s")

    print(
        f"# overload: {rate:.0f} of at most {peak:.0f} records/s, and all were answered {late_s:.1f} s after its end; "
        f"p50 of {normal_ms:.1f} ms before, {overloaded_ms:.0f} ms during, and {recovered_ms:.1f} ms after"
    )
    case.assertGreater(rate, 0.8 * peak)
    case.assertEqual(unrequested_leader_changes(cluster) - changes, set())
    case.assertLess(late_s, RECOVERY_S)
    case.assertLess(recovered_ms, 2 * normal_ms + 2)
    command(cluster, "topic delete overload")
