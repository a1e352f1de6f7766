# SPDX-License-Identifier: Apache-2.0
"""bench/nodes - real nodes for a program that measures them.

    with nodes.up(3, build, folder) as environment:
        ...run bench_node with it...

Their files lie in a folder of their own below @folder, on the device to be measured, and go with them.
"""
import contextlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "test" / "harness"))
import clients  # noqa: E402
import harness  # noqa: E402

TOPIC = "bench"
RUN_IN_RECORDS = 8_000_000  # Of 110 bytes: 13 journal files.
SYNCS = ["always", "batch", "os", "as configured"]
CONFIGS = Path(__file__).resolve().parent.parent / "configs"


def preset(name):
    """Return the settings of configs/@name.json, but for who the nodes are, by their whole names."""
    text = "".join(line for line in (CONFIGS / f"{name}.json").open(encoding="utf-8")
                   if not line.startswith("//"))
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
def up(count, build, folder, sync="always", config=None, more=None):
    """Start @count nodes of @build with default settings, or those of the preset @config and @more, and a topic of one
    partition that @count of them hold, with the policy @sync; yield the environment that names its leader
    and its log."""
    os.environ["PYRALOG_BUILD"] = str(build)
    place = Path(folder) / f"nodes-{os.getpid()}"
    settings = {**(preset(config) if config else {}), **(more or {})}
    with contextlib.ExitStack() as closing:
        closing.callback(shutil.rmtree, place, ignore_errors=True)
        cluster = closing.enter_context(harness.Cluster(count, settings, with_proxy=False, keep=place))
        cluster.start()
        clients.create_topic(cluster, TOPIC, 1, {"sync": SYNCS.index("as configured" if config else sync)})
        row = harness.wait_for("the topic is led", lambda: led(cluster))
        yield environment_of(cluster, row, settings.get("topics.defaults.sync", sync), "all" if config or sync == "always" else "leader")


def led(cluster):
    """Return the partition's row if the node that it names does lead: bench_node asks no other, and not twice."""
    row = clients.find_partition(cluster, TOPIC, 0)
    own = cluster.nodes[row["leader"]].status()["partitions"]
    return row if any(one["topic"] == TOPIC and one["role"] == "leader" for one in own) else None


def environment_of(cluster, row, sync="always", acks="all"):
    """Return what tells bench_node of the partition of @row."""
    return {"PYRALOG_NODE": str(cluster.nodes[row["leader"]].client), "PYRALOG_LOG": row["log"].hex(), "PYRALOG_SYNC": sync,
            "PYRALOG_ACKS": acks, "PYRALOG_COPIES": str(len(cluster.nodes)),
            "PYRALOG_PROCESSES": ",".join(str(node.process.pid) for node in cluster.nodes.values() if node.process)}


def run_in(build, environment):
    """Load the nodes until their journals have all their files: until then each byte is written a third time, as zeros."""
    append(build, environment["PYRALOG_NODE"], RUN_IN_RECORDS)


def append(build, server, records):
    """Append so many @records of 100 bytes, as fast as they are taken."""
    subprocess.run([Path(build) / "src" / "cli" / "pyralog-load", f"--cluster={server}", f"--topic={TOPIC}", f"--count={records}",
                    "--size=100B", "--batch=1000", "--async=8"], capture_output=True, check=True)
