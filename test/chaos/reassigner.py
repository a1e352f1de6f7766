# SPDX-License-Identifier: Apache-2.0
"""test/chaos/reassigner.py - an operator who gives partitions to other nodes, whatever else goes on.

Each deed asks any node, goes on to the controller that it names, and is given up soon: a cluster without a
leader takes none, and who was not answered does not know what came of it. What was decided is carried out by
the cluster itself, under all that befalls it meanwhile; `settle` waits for that.

Every topic has quorums that bear the loss of one node and of one disk: 2 <= W <= N - 1, and E = N - W + 1 <= N - 1.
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
SPREAD = 3  # Copies of a topic, at first.
HASTY = "clicks"  # The topic that answers from memory, or does for a while.


def ask(cluster, draw, kind, **fields):
    """Ask the controller for a change; return whether it was decided."""
    node = draw.choice(list(cluster.nodes))
    for _ in range(TRIES):
        try:
            with cluster.connect(node, clients.ANSWER_TIMEOUT_S) as client:
                client.call(kind, timeout_ms=TIMEOUT_MS, **fields)
                return True
        except wire.WireError as error:
            if error.code not in clients.PASSING:
                return False
            node = error.fields.get("controller") or draw.choice(list(cluster.nodes))
        except OSError:
            node = draw.choice(list(cluster.nodes))
        time.sleep(PAUSE_S)
    return False


def topics(cluster, draw, names):
    """Return the answer that has the topics @names, of some node; None if none answers."""
    for node in draw.sample(list(cluster.nodes), len(cluster.nodes)):
        try:
            with cluster.connect(node, 1) as client:
                return client.call("METADATA", topics=[{"name": name} for name in names])[0]
        except (OSError, wire.WireError):
            continue
    return None


def move(cluster, draw, names):
    """Let other nodes hold a partition of one of the topics @names, some of them new; return who."""
    found = topics(cluster, draw, names)
    rows = [(topic["name"], row) for topic in (found or {}).get("topics", ()) for row in topic["partitions"]]
    if not rows:
        return []
    name, row = draw.choice(rows)
    nodes = draw.sample(list(cluster.nodes), len(row["replicas"]))
    done = ask(cluster, draw, "PARTITION_MOVE", log=row["log"], moves=row["moves"],
               nodes=[{"node": node} for node in nodes])
    return [f"{name}-{row['number']} to", *nodes] if done else []


def resize(cluster, draw, names):
    """Let a topic have another number of copies, other quorums, and perhaps another policy; return them."""
    found = topics(cluster, draw, names)
    if not found or not found["topics"]:
        return []
    topic = draw.choice(found["topics"])
    copies = draw.randrange(SPREAD, len(cluster.nodes) + 1)
    write = draw.randrange(2, copies)
    settings = {**topic["settings"], "replication_factor": copies, "write_quorum": write,
                "read_quorum": copies - write + 1}
    if topic["name"] == HASTY:
        settings["sync"] = draw.choice((0, 1, 1, 2))
    done = ask(cluster, draw, "TOPIC_ALTER", request=os.urandom(16), topic=topic["topic"], version=0, settings=settings)
    return [topic["name"], f"N = {copies}, W = {write}"] if done else []


def leave(cluster, draw, is_back=False):
    """Let a node hold nothing any more, or take that back of all; return who."""
    if is_back:
        return [node for node in cluster.nodes if ask(cluster, draw, "NODE_LEAVE", node=node, is_back=True)]
    node = draw.choice(list(cluster.nodes))
    return [node] if ask(cluster, draw, "NODE_LEAVE", node=node) else []


def settle(cluster, draw, names):
    """Let all nodes stay, and wait until all partitions are where they should be; return {log: nodes}."""
    harness.wait_for("all nodes may stay", lambda: len(leave(cluster, draw, is_back=True)) == len(cluster.nodes),
                     SETTLE_SECONDS_MAX)

    def places():
        found = topics(cluster, draw, names)
        rows = {f"{topic['name']}-{row['number']}": row
                for topic in (found or {}).get("topics", ()) for row in topic["partitions"]}
        is_over = rows and not any(row["is_moving"] or row["leavings"] for row in rows.values())
        return {log: [one["node"] for one in row["replicas"]] for log, row in rows.items()} if is_over else None

    return harness.wait_for("all partitions are where they should be", places, SETTLE_SECONDS_MAX)
