# SPDX-License-Identifier: Apache-2.0
"""Start real nodes for a benchmark, or the etcd or Redis servers that they are compared with.

    with nodes.up(3, directory) as environment:
        ...run bench_node with this environment...

The nodes keep their files in a subdirectory that is removed afterward.
"""

import contextlib
import os
import shutil
import socket
import subprocess
import urllib.request
from pathlib import Path

import clients
import collector
import harness
import wire

TOPIC = "bench"
RUN_IN_RECORDS = 8_000_000  # At 110 bytes each, these fill 13 WAL files.


@contextlib.contextmanager
def up(count, directory, more=None, is_table=False):
    """Start @count nodes with the settings @more, and create a topic or table with @count replicas and the sync policy `always`.
    Yield the environment that identifies its leader and log."""
    place, settings = Path(directory) / f"nodes-{os.getpid()}", dict(more or {})
    with contextlib.ExitStack() as closing:
        closing.callback(shutil.rmtree, place, ignore_errors=True)
        for name in [name for name, value in settings.items() if value == "{collector}"]:
            sink = collector.Collector()
            closing.callback(sink.close)
            settings[name] = sink.url
        cluster = closing.enter_context(harness.Cluster(count, settings, with_proxy=False, keep=place))
        cluster.start()
        if is_table:
            cluster.type("topic", "create", TOPIC, "--table", "--partitions=1", "--sync=always").check_returncode()
        else:
            clients.create_topic(cluster, TOPIC, 1, {"pyralog.sync": "always"})
        yield environment_of(cluster, harness.wait_for("the topic is led", lambda: led(cluster)))


@contextlib.contextmanager
def peer_up(system, count, directory):
    """Start @count servers of @system, "etcd" or "redis", that sync every write. Yield the environment that identifies the leader."""
    place = Path(directory) / f"{system}-{os.getpid()}"
    place.mkdir()
    ports = [(harness.Port(), harness.Port()) for _ in range(count)]
    members = ",".join(f"{number}=http://{peer}" for number, (_, peer) in enumerate(ports))
    with contextlib.ExitStack() as closing:
        closing.callback(shutil.rmtree, place, ignore_errors=True)
        for number, (client, peer) in enumerate(ports):
            words = {
                "etcd": [
                    "etcd",
                    f"--name={number}",
                    f"--initial-cluster={members}",
                    "--logger=zap",
                    "--log-level=error",
                    f"--listen-client-urls=http://{client}",
                    f"--advertise-client-urls=http://{client}",
                    f"--listen-peer-urls=http://{peer}",
                    f"--initial-advertise-peer-urls=http://{peer}",
                ],
                "redis": [
                    "redis-server",
                    "--bind",
                    harness.HOST,
                    "--port",
                    str(client.number),
                    "--appendonly",
                    "yes",
                    "--appendfsync",
                    "always",
                    "--save",
                    "",
                    "--auto-aof-rewrite-percentage",
                    "0",
                ],
            }[system]
            if not shutil.which(words[0]):
                raise harness.ClusterError(f"{words[0]} is not installed; run tools/setup.sh peers")
            process = closing.enter_context(subprocess.Popen(words, cwd=place, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            closing.callback(process.kill)
        leader = harness.wait_for(
            f"{system} has a leader", lambda: next((client for client, _ in ports if is_leader(system, client)), None)
        )
        yield {"PYRALOG_PEER": system, "PYRALOG_NODE": str(leader)}


def is_leader(system, port):
    """Return whether the etcd or Redis server at @port accepts writes without forwarding them."""
    try:
        if system == "redis":
            socket.create_connection((harness.HOST, port.number), 1).close()
            return True
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{port}/metrics", timeout=5) as response:
            return b"\netcd_server_is_leader 1" in response.read()
    except OSError:
        return False


def led(cluster):
    """Return the partition's metadata once its listed leader really leads; bench_node does not retry."""
    row = clients.find_partition(cluster, TOPIC, 0)
    own = cluster.nodes[row["leader"]].status()["partitions"]
    return row if any(one["topic"] == TOPIC and one["role"] == "leader" for one in own) else None


def environment_of(cluster, row):
    """Return the environment that points bench_node at the partition @row."""
    return {
        "PYRALOG_NODE": str(cluster.nodes[row["leader"]].client),
        "PYRALOG_BOOTSTRAP": cluster.kafka_bootstrap,
        "PYRALOG_LOG": row["log"].hex(),
        "PYRALOG_SHARD_KEY": str(wire.crc32c(TOPIC.encode())),
        "PYRALOG_COPIES": str(len(cluster.nodes)),
        "PYRALOG_PROCESSES": ",".join(str(node.process.pid) for node in cluster.nodes.values() if node.process),
    }


def warm_up(environment):
    """Append until all WAL files exist. Until then, zero-filling new files adds a third write per byte."""
    append(environment["PYRALOG_NODE"], RUN_IN_RECORDS)


def append(server, records):
    """Append @records records of 100 bytes as fast as possible."""
    subprocess.run(
        [
            harness.program().with_name("pyralog-load"),
            f"--cluster={server}",
            f"--topic={TOPIC}",
            f"--count={records}",
            "--size=100B",
            "--batch=1000",
            "--async=8",
        ],
        capture_output=True,
        check=True,
    )
