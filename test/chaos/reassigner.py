# SPDX-License-Identifier: Apache-2.0
"""Simulates an operator who reassigns partitions while other faults are active.

Each request goes to a random node, follows redirects to the controller, and is abandoned after a few tries, in
which case its outcome is unknown. The cluster carries out accepted changes in the background; `settle` waits for
them to finish.

Every topic's quorums tolerate the loss of one node and one disk. With N replicas, write quorum W and election
quorum E: 2 <= W <= N - 1, and E = N - W + 1 <= N - 1.
"""

import os
import time

import clients
import harness
import wire

TRIES = 4
TIMEOUT_MS = 2000
PAUSE_S = 0.1
SETTLE_SECONDS_MAX = 180
SPREAD = 3  # Initial replication factor.
RELAXED_TOPIC = "clicks"  # The topic that acknowledges before fsync, at least part of the time.


def ask(cluster, rng, kind, **fields):
    """Send a change request to the controller. Return whether it was accepted."""
    node = rng.choice(list(cluster.nodes))
    for _ in range(TRIES):
        try:
            with cluster.connect(node, clients.RESPONSE_TIMEOUT_S) as client:
                client.call(kind, timeout_ms=TIMEOUT_MS, **fields)
                return True
        except wire.WireError as error:
            if error.code not in clients.RETRIABLE:
                return False
            node = error.fields.get("controller") or rng.choice(list(cluster.nodes))
        except OSError:
            node = rng.choice(list(cluster.nodes))
        time.sleep(PAUSE_S)
    return False


def topics(cluster, rng, names):
    """Return the METADATA response for the topics @names from any node, or None if none responds."""
    for node in rng.sample(list(cluster.nodes), len(cluster.nodes)):
        try:
            with cluster.connect(node, 1) as client:
                return client.call("METADATA", topics=[{"name": name} for name in names])[0]
        except (OSError, wire.WireError):
            continue
    return None


def move(cluster, rng, names):
    """Move a random partition of the topics @names to random nodes. Return a description."""
    found = topics(cluster, rng, names)
    rows = [(topic["name"], row) for topic in (found or {}).get("topics", ()) for row in topic["partitions"]]
    if not rows:
        return []
    name, row = rng.choice(rows)
    nodes = rng.sample(list(cluster.nodes), len(row["replicas"]))
    done = ask(cluster, rng, "PARTITION_MOVE", log=row["log"], moves=row["moves"], nodes=[{"node": node} for node in nodes])
    return [f"{name}-{row['number']} to", *nodes] if done else []


def resize(cluster, rng, names):
    """Change a topic's replication factor, quorums and perhaps sync policy. Return a description."""
    found = topics(cluster, rng, names)
    if not found or not found["topics"]:
        return []
    topic = rng.choice(found["topics"])
    copies = rng.randrange(SPREAD, len(cluster.nodes) + 1)
    write = rng.randrange(2, copies)
    settings = {"pyralog.write.quorum": write, "pyralog.read.quorum": copies - write + 1}
    if topic["name"] == RELAXED_TOPIC:
        settings["pyralog.sync"] = rng.choice(("always", "batch", "batch", "os"))
    done = ask(
        cluster,
        rng,
        "TOPIC_ALTER",
        request=os.urandom(16),
        topic=topic["topic"],
        replication_factor=copies,
        configs=wire.config_rows(settings),
    )
    return [topic["name"], f"N = {copies}, W = {write}"] if done else []


def leave(cluster, rng, is_back=False):
    """Decommission a random node or, with @is_back, recommission all. Return the affected nodes."""
    if is_back:
        return [node for node in cluster.nodes if ask(cluster, rng, "NODE_LEAVE", node=node, is_back=True)]
    node = rng.choice(list(cluster.nodes))
    return [node] if ask(cluster, rng, "NODE_LEAVE", node=node) else []


def settle(cluster, rng, names):
    """Recommission all nodes and wait for all reassignments to finish. Return {log: nodes}."""
    harness.wait_for("all nodes may stay", lambda: len(leave(cluster, rng, is_back=True)) == len(cluster.nodes), SETTLE_SECONDS_MAX)

    def places():
        found = topics(cluster, rng, names)
        rows = {f"{topic['name']}-{row['number']}": row for topic in (found or {}).get("topics", ()) for row in topic["partitions"]}
        is_over = rows and not any(row["is_moving"] or row["leavings"] for row in rows.values())
        return {log: [one["node"] for one in row["replicas"]] for log, row in rows.items()} if is_over else None

    return harness.wait_for("all partitions are where they should be", places, SETTLE_SECONDS_MAX)
