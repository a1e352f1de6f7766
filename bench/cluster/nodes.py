# SPDX-License-Identifier: Apache-2.0
"""Start real nodes for a benchmark, or the etcd or Redis servers that they are compared with.

    with nodes.up(3, directory) as environment:
        ...run bench_node with this environment...

The nodes keep their files in a subdirectory that is removed afterward.
"""

import contextlib
import functools
import json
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
# A case of pyralog-load that appends a million records, and then reads them over and over.
READ_RECORDS = "--count=1000000 --batch=1000 --async=8; --mode=read"
CONFIGS = harness.ROOT / "configs"


def preset(name):
    """Return the settings of configs/@name.json as dotted keys, without the node's identity."""
    text = "".join(line for line in (CONFIGS / f"{name}.json").open(encoding="utf-8") if not line.startswith("//"))
    settings = {}

    def walk(row, path):
        for key, value in row.items():
            if isinstance(value, dict):
                walk(value, [*path, key])
            elif path != ["node"]:
                settings[".".join([*path, key])] = value

    walk(json.loads(text), [])
    return settings


@contextlib.contextmanager
def up(count, directory, sync="always", config=None, more=None, is_table=False, partitions=1):
    """Start @count nodes with the preset @config and the settings @more, and create a topic or table with @count replicas
    and policy @sync. Yield the environment that identifies its leader and logs. Several @partitions need a single node."""
    place = Path(directory) / f"nodes-{os.getpid()}"
    settings = {**(preset(config) if config else {}), **(more or {})}
    with contextlib.ExitStack() as closing:
        closing.callback(shutil.rmtree, place, ignore_errors=True)
        for name in [name for name, value in settings.items() if value == "{collector}"]:
            sink = collector.Collector()
            closing.callback(sink.close)
            settings[name] = sink.url
        cluster = closing.enter_context(harness.Cluster(count, settings, with_proxy=False, keep=place))
        cluster.start()
        if is_table:
            cluster.type("topic", "create", TOPIC, "--table", "--partitions=1", f"--sync={sync}").check_returncode()
        else:
            clients.create_topic(cluster, TOPIC, partitions, {} if config else {"pyralog.sync": sync})
        row = harness.wait_for("the topic is led", lambda: led(cluster))
        policy = "batch" if settings.get("storage.segment_config.sync_on_write") is False else sync
        environment = environment_of(
            cluster, row, settings.get("topics.defaults.sync", policy), "all" if config or sync == "always" else "leader"
        )
        for number in range(1, partitions):
            environment["PYRALOG_LOG"] += "," + harness.wait_for("the topic is led", functools.partial(led, cluster, number))["log"].hex()
        yield environment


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


def led(cluster, number=0):
    """Return the partition's metadata once its listed leader really leads; bench_node does not retry."""
    row = clients.find_partition(cluster, TOPIC, number)
    own = cluster.nodes[row["leader"]].status()["partitions"]
    return row if any(one["topic"] == TOPIC and one["partition"] == number and one["role"] == "leader" for one in own) else None


def environment_of(cluster, row, sync="always", acks="all"):
    """Return the environment that points bench_node at the partition @row."""
    return {
        "PYRALOG_NODE": str(cluster.nodes[row["leader"]].client),
        "PYRALOG_BOOTSTRAP": cluster.kafka_bootstrap,
        "PYRALOG_LOG": row["log"].hex(),
        "PYRALOG_SYNC": sync,
        "PYRALOG_ACKS": acks,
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
