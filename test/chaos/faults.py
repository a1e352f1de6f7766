# SPDX-License-Identifier: Apache-2.0
"""The faults that the chaos test injects.

Each fault is a function that starts the fault and leaves it active, so faults can overlap. `heal` ends all of
them. The affected nodes and the parameters are chosen at random from the round's seed.
"""
import time

import disk_faults
import harness
import reassigner
import wire

STATES = ("stall", "swallow", "cut")
SMALL_DISK_BYTES = 160 << 20
QUORUM_NODES = 3  # With fewer nodes, losing a disk loses data.


def leader_of(torture):
    """Return the leader of a random partition, or a random node if no leader is known."""
    cluster, draw = torture.cluster, torture.draw
    for number in draw.sample(list(cluster.nodes), len(cluster.nodes)):
        try:
            with cluster.connect(number, 1) as client:
                row = client.partition(torture.topic, draw.randrange(torture.partitions))
                if row["leader"]:
                    return row["leader"]
        except (OSError, wire.WireError):
            continue
    return draw.choice(list(cluster.nodes))


def some(torture):
    """Choose nodes: usually the leader or one random node, sometimes a subset, sometimes all."""
    nodes, chance = list(torture.cluster.nodes), torture.draw.random()
    if chance < 0.4:
        return [leader_of(torture)]
    if chance < 0.7:
        return [torture.draw.choice(nodes)]
    return nodes if chance > 0.9 else torture.draw.sample(nodes, torture.draw.randrange(1, len(nodes) + 1))


def pair(torture):
    """Choose two nodes. The first is often a leader."""
    one = leader_of(torture) if torture.draw.random() < 0.5 else torture.draw.choice(list(torture.cluster.nodes))
    return one, torture.draw.choice([node for node in torture.cluster.nodes if node != one])


def kill(torture):
    """Kill some nodes simultaneously with SIGKILL."""
    victims = [number for number in some(torture) if torture.cluster.nodes[number].is_running()]
    torture.cluster.kill(*victims)
    return victims


def kill_again(torture):
    """Kill a node, restart it, and kill it again during startup."""
    node = torture.cluster.nodes[some(torture)[0]]
    node.kill()
    node.launch()
    time.sleep(torture.draw.uniform(0, 0.4))
    node.kill()
    return [node.number]


def pause(torture):
    """Pause some nodes with SIGSTOP."""
    victims = [number for number in some(torture) if torture.cluster.nodes[number].is_running()]
    torture.cluster.pause(*victims)
    return victims


def restart(torture):
    """Shut a node down cleanly."""
    node = torture.cluster.nodes[some(torture)[0]]
    if node.is_running():
        node.signal(harness.signal.SIGCONT)
        node.stop()
    return [node.number]


def isolate(torture):
    """Disconnect a node from all others in both directions."""
    victim, state = pair(torture)[0], torture.draw.choice(STATES)
    torture.cluster.network.between([victim], torture.cluster.nodes, state)
    return [victim, state]


def deafen(torture):
    """Block all traffic from other nodes to one node."""
    victim, state = pair(torture)[0], torture.draw.choice(STATES[:2])
    for other in torture.cluster.nodes:
        if other != victim:
            torture.cluster.network.set(other, victim, state)
    return [victim, state]


def silence(torture):
    """Block all traffic from one node to the others."""
    victim, state = pair(torture)[0], torture.draw.choice(STATES[:2])
    for other in torture.cluster.nodes:
        if other != victim:
            torture.cluster.network.set(victim, other, state)
    return [victim, state]


def part(torture):
    """Disconnect two nodes from each other only."""
    one, other = pair(torture)
    state = torture.draw.choice(STATES)
    torture.cluster.network.between([one], [other], state)
    return [one, other, state]


def flap(torture):
    """Repeatedly disconnect and reconnect a node."""
    victim, state = pair(torture)[0], torture.draw.choice(STATES)
    for _ in range(torture.draw.randrange(3, 12)):
        torture.cluster.network.between([victim], torture.cluster.nodes, state)
        time.sleep(torture.draw.uniform(0.02, 0.3))
        torture.cluster.network.between([victim], torture.cluster.nodes, "open")
        time.sleep(torture.draw.uniform(0.02, 0.3))
    return [victim, state]


def slow(torture):
    """Add latency to all links."""
    delay_ms = torture.draw.randrange(1, 150)
    torture.cluster.network.between(torture.cluster.nodes, torture.cluster.nodes, "open", delay_ms)
    return [f"{delay_ms} ms"]


def full(torture):
    """Fill a node's disk."""
    victim = torture.draw.choice(list(torture.cluster.disks))
    torture.cluster.disks[victim].fill()
    return [victim]


def crawl(torture):
    """Stall a node's disk writes for up to a second at a time."""
    victim, seconds = torture.draw.choice(list(torture.cluster.disks)), torture.draw.choice((0.05, 0.3, 1))
    for _ in range(torture.draw.randrange(2, 7)):
        torture.cluster.disks[victim].stall(seconds)
    return [victim, f"{seconds} s"]


def lose(torture):
    """Delete a node's data directory."""
    victim = some(torture)[0]
    torture.disks.lose(victim)
    return [victim]


def damage(torture):
    """Kill a node and corrupt one of its segments."""
    victim = torture.cluster.nodes[some(torture)[0]]
    victim.kill()
    return torture.disks.damage(torture.draw, victim.number, torture.draw.choice(logs_of(victim)))


def helix(torture):
    """Corrupt one log on all nodes at once, at different offsets on each."""
    nodes = list(torture.cluster.nodes.values())
    log = torture.draw.choice(logs_of(torture.draw.choice(nodes)))
    torture.cluster.kill(*(node.number for node in nodes if node.is_running()))
    return sum((torture.disks.damage(torture.draw, node.number, log, disk_faults.IN_PLACE)
                for node in torture.draw.sample(nodes, len(nodes))), [])


def copy(torture):
    """Kill a node and back up its data directory."""
    victim = torture.cluster.nodes[some(torture)[0]]
    victim.kill()
    if not victim.data.exists():  # Another fault has just deleted it.
        return []
    torture.disks.keep_copy(victim.number)
    return [victim.number]


def put_back(torture):
    """Restart a node from an old backup of its data directory."""
    victims = torture.disks.copies()
    if not victims:
        return []
    victim = torture.draw.choice(victims)
    if not torture.disks.put_back(victim):
        return [victim, "had forgotten nothing"]
    torture.disks.lose(victim)
    return [victim, "found that it had forgotten something, and was emptied"]


def exchange(torture):
    """Swap the data directories of two nodes, check that both refuse to start, and swap back."""
    founders = sorted(torture.disks.founders)
    if len(founders) < 2:
        return []
    victims = torture.draw.sample(founders, 2)
    torture.disks.exchange(*victims)
    return victims


def logs_of(node):
    """Return the names of the partitions that a node hosts."""
    return sorted(path.parent.name for path in node.data.glob("*/partition.metadata")
                  if not path.parent.name.endswith("-deleted"))


def move(torture):
    """Reassign a partition to other nodes."""
    return reassigner.move(torture.cluster, torture.draw, torture.topics)


def resize(torture):
    """Change a topic's replication factor and quorums."""
    return reassigner.resize(torture.cluster, torture.draw, torture.topics)


def leave(torture):
    """Decommission a node."""
    return reassigner.leave(torture.cluster, torture.draw)


def stay(torture):
    """Recommission all nodes."""
    return reassigner.leave(torture.cluster, torture.draw, is_back=True)


KILLS = (kill, kill_again)
LINKS = (isolate, deafen, silence, part, flap, slow)
DISKS = (lose, damage, helix)  # Allowed only after earlier disk faults are repaired (DSK-1).
MEMBERS = (move, resize, leave, stay)
ALONE = (put_back, exchange)  # These also must not overlap with any other fault (DSK-3).
WEIGHTS = {kill: 8, kill_again: 2, pause: 3, restart: 2, isolate: 2, deafen: 1, silence: 1, part: 2, flap: 1, slow: 1,
           full: 4, crawl: 4,
           lose: 1, damage: 2, helix: 1, copy: 1, put_back: 1, exchange: 0.3, move: 3, resize: 1, leave: 1, stay: 1}


def possible(torture):
    """Return {fault: weight} for the enabled faults that can be injected now."""
    cluster, names = torture.cluster, torture.options.faults
    found = {fault: weight for fault, weight in WEIGHTS.items()
             if (not names or fault.__name__ in names) and (fault not in LINKS or cluster.network)
             and (fault not in (full, crawl) or cluster.disks) and (fault is not put_back or torture.disks.copies())
             and (fault not in (*DISKS, *ALONE, copy) or len(cluster.nodes) >= QUORUM_NODES)
             and (fault not in (*ALONE, copy) or not cluster.disks)  # Directories cannot be renamed across file systems.
             and (fault not in MEMBERS or len(cluster.nodes) > reassigner.SPREAD)}
    if any(fault in DISKS + ALONE for fault in found) and not torture.disks.may_be_touched():
        found = {fault: weight for fault, weight in found.items() if fault not in DISKS + ALONE}
    return found


def drawn(torture):
    """Choose the next faults: one from ALONE, or several with at most one disk fault."""
    weights = possible(torture)
    chosen = torture.draw.choices(list(weights), list(weights.values()), k=torture.draw.choice((1, 1, 2, 3)))
    alone = [fault for fault in chosen if fault in ALONE]
    touching = [fault for fault in chosen if fault in DISKS]  # These go first, because corrupting a file needs free space.
    return alone[:1] or touching[:1] + [fault for fault in chosen if fault not in DISKS]


def heal(cluster):
    """End all faults and restart the nodes that are down."""
    if cluster.network:
        cluster.network.heal()
    for disk in cluster.disks.values():
        disk.free()
    for node in cluster.nodes.values():
        if node.is_running():
            node.signal(harness.signal.SIGCONT)
        else:
            node.launch()
