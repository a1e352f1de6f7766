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

import contextlib
import json
import subprocess
import time

from peers.kafka import OURS, PARTITIONS_PER_TOPIC, SLOW_SECONDS_MAX, Servers, apache_kafka, batch_of, harness

IDLE_SECONDS = 5


@contextlib.contextmanager
def timed(step):
    begin = time.monotonic()
    yield
    print(json.dumps({"step": step, "seconds": round(time.monotonic() - begin, 1)}), flush=True)


def idle(servers, _):
    time.sleep(2 * IDLE_SECONDS)
    before_ns = servers.cpu_ns()
    time.sleep(IDLE_SECONDS)
    cores = (servers.cpu_ns() - before_ns) / 1e9 / IDLE_SECONDS
    disk_kib = int(subprocess.run(["du", "-sk", servers.cluster.directory], capture_output=True, check=False).stdout.split()[0])
    print(
        json.dumps({"step": "idle", "cores": round(cores, 3), "memory MiB": round(servers.resident_mib()), "disk MiB": disk_kib // 1024}),
        flush=True,
    )


def failover(servers, counts):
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


def restart(servers, counts):
    with timed("stop"):
        for node in servers.cluster.nodes.values():
            node.process.terminate()
        for node in servers.cluster.nodes.values():
            if node.process.wait() != 0:
                raise harness.ClusterError(f"node {node.number} stopped with status {node.process.returncode}\n{node.log_tail()}")
    with timed("restart"):
        servers.cluster.launch()
        servers.write_everywhere(counts)


def crash(servers, counts):
    servers.cluster.kill(*servers.numbers)
    with timed("crash"):
        servers.cluster.launch()
        servers.write_everywhere(counts)


def run_steps(options, value_bytes, steps):
    apache_kafka.install()  # The client reads the message schemas from Kafka's jars.
    with Servers(OURS, 3, options.dir) as servers:
        servers.cluster.start()
        sizes = [min(PARTITIONS_PER_TOPIC, rest) for rest in range(options.partitions, 0, -PARTITIONS_PER_TOPIC)]
        with timed("create"):
            servers.write_everywhere(counts := {servers.create(size): size for size in sizes}, batch_of(1, value_bytes))
        for step in steps:
            step(servers, counts)


def inline(options):
    """Every step, with a first record of 100 bytes, so that no replica needs files."""
    run_steps(options, 100, [idle, failover, restart, crash])


def with_files(options):
    """Creation and restart, with a first record of 5,000 bytes, so that every replica needs its files."""
    run_steps(options, 5000, [restart])


SCENARIOS = [inline, with_files]
