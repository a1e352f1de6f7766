#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""How do the costs of a cluster grow with its number of partitions?

Three nodes on this machine get --partitions partitions with three replicas, in topics of 1,000. Each step prints a line of JSON:

    create      until every partition has acknowledged a record with acks=all
    idle        CPU, resident memory and disk space of the three nodes together
    failover    from kill -9 of one node until every partition has acknowledged a record
    rejoin      from the start of that node until every replica is in sync
    stop        from SIGTERM to all nodes until they have exited with status 0
    restart     from the start of all nodes until every partition has acknowledged a record
    crash       the same after kill -9 of all nodes

The nodes and this client share the machine's cores and its disk. Row K7 of bench/run compares some of these steps with Kafka.
"""
import argparse
import contextlib
import json
import os
import subprocess
import tempfile
import time
from pathlib import Path

from peers.kafka import OURS, PARTITIONS_PER_TOPIC, SLOW_SECONDS_MAX, Servers, apache_kafka, batch_of, harness

STEPS = ["idle", "failover", "restart", "crash"]


@contextlib.contextmanager
def timed(step):
    begin = time.monotonic()
    yield
    print(json.dumps({"step": step, "seconds": round(time.monotonic() - begin, 1)}), flush=True)


def idle(servers, _, options):
    time.sleep(2 * options.seconds)
    before_ns = servers.cpu_ns()
    time.sleep(options.seconds)
    cores = (servers.cpu_ns() - before_ns) / 1e9 / options.seconds
    disk_kib = int(subprocess.run(["du", "-sk", servers.cluster.directory], capture_output=True, check=False).stdout.split()[0])
    print(json.dumps({"step": "idle", "cores": round(cores, 3), "memory MiB": round(servers.resident_mib()), "disk MiB": disk_kib // 1024}), flush=True)


def failover(servers, counts, _):
    def is_in_sync():
        time.sleep(0.5)  # Leave the CPU to the servers.
        return sum(len(one["IsrNodes"]) == 3 for one in servers.partitions(counts).values()) == sum(counts.values())

    with timed("failover"):
        servers.cluster.kill(3)
        servers.write_everywhere(counts)
    with timed("rejoin"):
        servers.cluster.launch(3)
        servers.cluster.wait_ready(3)
        harness.wait_for("every replica is in sync", is_in_sync, SLOW_SECONDS_MAX)


def restart(servers, counts, _):
    with timed("stop"):
        for node in servers.cluster.nodes.values():
            node.process.terminate()
        for node in servers.cluster.nodes.values():
            if node.process.wait() != 0:
                raise harness.ClusterError(f"node {node.number} stopped with status {node.process.returncode}\n{node.log_tail()}")
    with timed("restart"):
        servers.cluster.launch()
        servers.write_everywhere(counts)


def crash(servers, counts, _):
    servers.cluster.kill(*servers.numbers)
    with timed("crash"):
        servers.cluster.launch()
        servers.write_everywhere(counts)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("steps", nargs="*", default=STEPS, help=f"the steps after the creation, of: {', '.join(STEPS)} (all)")
    parser.add_argument("--partitions", type=int, default=2000, help="number of partitions (2000)")
    parser.add_argument("--bytes", type=int, default=100, help="size of the first record; from 4096, every replica needs its files (100)")
    parser.add_argument("--seconds", type=float, default=5, help="time over which idle CPU is measured, after twice as long a pause (5)")
    parser.add_argument("--dir", default=tempfile.gettempdir(), help="directory for the nodes' files")
    options = parser.parse_args()
    os.environ.setdefault("PYRALOG_BUILD", str(harness.ROOT / "build" / "release"))
    apache_kafka.install()  # The client reads the message schemas from Kafka's jars.
    steps = [{step.__name__: step for step in (idle, failover, restart, crash)}[name] for name in options.steps]
    with Servers(OURS, 3, Path(options.dir).resolve()) as servers:
        servers.cluster.start()
        sizes = [min(PARTITIONS_PER_TOPIC, rest) for rest in range(options.partitions, 0, -PARTITIONS_PER_TOPIC)]
        with timed("create"):
            servers.write_everywhere(counts := {servers.create(size): size for size in sizes}, batch_of(1, options.bytes))
        for step in steps:
            step(servers, counts, options)


if __name__ == "__main__":
    main()
