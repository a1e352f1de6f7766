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


def leader_of(chaos):
    """Return the leader of a random partition, or a random node if no leader is known."""
    cluster, rng = chaos.cluster, chaos.rng
    for number in rng.sample(list(cluster.nodes), len(cluster.nodes)):
        try:
            with cluster.connect(number, 1) as client:
                row = client.partition(chaos.topic, rng.randrange(chaos.partitions))
                if row["leader"]:
                    return row["leader"]
        except (OSError, wire.WireError):
            continue
    return rng.choice(list(cluster.nodes))


def choose_nodes(chaos):
    """Choose nodes: usually the leader or one random node, sometimes a subset, sometimes all."""
    nodes, chance = list(chaos.cluster.nodes), chaos.rng.random()
    if chance < 0.4:
        return [leader_of(chaos)]
    if chance < 0.7:
        return [chaos.rng.choice(nodes)]
    return nodes if chance > 0.9 else chaos.rng.sample(nodes, chaos.rng.randrange(1, len(nodes) + 1))


def pair(chaos):
    """Choose two nodes. The first is often a leader."""
    one = leader_of(chaos) if chaos.rng.random() < 0.5 else chaos.rng.choice(list(chaos.cluster.nodes))
    return one, chaos.rng.choice([node for node in chaos.cluster.nodes if node != one])


def kill(chaos):
    """Kill some nodes simultaneously with SIGKILL."""
    victims = [number for number in choose_nodes(chaos) if chaos.cluster.nodes[number].is_running()]
    chaos.cluster.kill(*victims)
    return victims


def kill_again(chaos):
    """Kill a node, restart it, and kill it again during startup."""
    node = chaos.cluster.nodes[choose_nodes(chaos)[0]]
    node.kill()
    node.launch()
    time.sleep(chaos.rng.uniform(0, 0.4))
    node.kill()
    return [node.number]


def pause(chaos):
    """Pause some nodes with SIGSTOP."""
    victims = [number for number in choose_nodes(chaos) if chaos.cluster.nodes[number].is_running()]
    chaos.cluster.pause(*victims)
    return victims


def restart(chaos):
    """Shut a node down cleanly."""
    node = chaos.cluster.nodes[choose_nodes(chaos)[0]]
    if node.is_running():
        node.signal(harness.signal.SIGCONT)
        node.stop()
    return [node.number]


def isolate(chaos):
    """Disconnect a node from all others in both directions."""
    victim, state = pair(chaos)[0], chaos.rng.choice(STATES)
    chaos.cluster.network.between([victim], chaos.cluster.nodes, state)
    return [victim, state]


def block_inbound(chaos):
    """Block all traffic from other nodes to one node."""
    victim, state = pair(chaos)[0], chaos.rng.choice(STATES[:2])
    for other in chaos.cluster.nodes:
        if other != victim:
            chaos.cluster.network.set(other, victim, state)
    return [victim, state]


def block_outbound(chaos):
    """Block all traffic from one node to the others."""
    victim, state = pair(chaos)[0], chaos.rng.choice(STATES[:2])
    for other in chaos.cluster.nodes:
        if other != victim:
            chaos.cluster.network.set(victim, other, state)
    return [victim, state]


def part(chaos):
    """Disconnect two nodes from each other only."""
    one, other = pair(chaos)
    state = chaos.rng.choice(STATES)
    chaos.cluster.network.between([one], [other], state)
    return [one, other, state]


def flap(chaos):
    """Repeatedly disconnect and reconnect a node."""
    victim, state = pair(chaos)[0], chaos.rng.choice(STATES)
    for _ in range(chaos.rng.randrange(3, 12)):
        chaos.cluster.network.between([victim], chaos.cluster.nodes, state)
        time.sleep(chaos.rng.uniform(0.02, 0.3))
        chaos.cluster.network.between([victim], chaos.cluster.nodes, "open")
        time.sleep(chaos.rng.uniform(0.02, 0.3))
    return [victim, state]


def slow(chaos):
    """Add latency to all links."""
    delay_ms = chaos.rng.randrange(1, 150)
    chaos.cluster.network.between(chaos.cluster.nodes, chaos.cluster.nodes, "open", delay_ms)
    return [f"{delay_ms} ms"]


def full(chaos):
    """Fill a node's disk."""
    victim = chaos.rng.choice(list(chaos.cluster.disks))
    chaos.cluster.disks[victim].fill()
    return [victim]


def slow_disk(chaos):
    """Stall a node's disk writes for up to a second at a time."""
    victim, seconds = chaos.rng.choice(list(chaos.cluster.disks)), chaos.rng.choice((0.05, 0.3, 1))
    for _ in range(chaos.rng.randrange(2, 7)):
        chaos.cluster.disks[victim].stall(seconds)
    return [victim, f"{seconds} s"]


def lose(chaos):
    """Delete a node's data directory."""
    victim = choose_nodes(chaos)[0]
    chaos.disks.lose(victim)
    return [victim]


def damage(chaos):
    """Kill a node and corrupt one of its segments."""
    victim = chaos.cluster.nodes[choose_nodes(chaos)[0]]
    victim.kill()
    return chaos.disks.damage(chaos.rng, victim.number, chaos.rng.choice(logs_of(victim)))


def damage_wal(chaos):
    """Kill a node and corrupt its WAL."""
    victim = chaos.cluster.nodes[choose_nodes(chaos)[0]]
    victim.kill()
    return chaos.disks.damage_wal(chaos.rng, victim.number)


def disjoint_corruption(chaos):
    """Corrupt one log on all nodes at once, at different offsets on each."""
    nodes = list(chaos.cluster.nodes.values())
    log = chaos.rng.choice(logs_of(chaos.rng.choice(nodes)))
    chaos.cluster.kill(*(node.number for node in nodes if node.is_running()))
    return sum((chaos.disks.damage(chaos.rng, node.number, log, disk_faults.IN_PLACE) for node in chaos.rng.sample(nodes, len(nodes))), [])


def copy(chaos):
    """Kill a node and back up its data directory."""
    victim = chaos.cluster.nodes[choose_nodes(chaos)[0]]
    victim.kill()
    if not victim.data.exists():  # Another fault has just deleted it.
        return []
    chaos.disks.back_up(victim.number)
    return [victim.number]


def put_back(chaos):
    """Restart a node from an old backup of its data directory."""
    victims = chaos.disks.copies()
    if not victims:
        return []
    victim = chaos.rng.choice(victims)
    if not chaos.disks.put_back(victim):
        return [victim, "lost no data"]
    chaos.disks.lose(victim)
    return [victim, "detected the rollback and was wiped"]


def exchange(chaos):
    """Swap the data directories of two nodes, check that both refuse to start, and swap back."""
    original_nodes = sorted(chaos.disks.original_nodes)
    if len(original_nodes) < 2:
        return []
    victims = chaos.rng.sample(original_nodes, 2)
    chaos.disks.exchange(*victims)
    return victims


def logs_of(node):
    """Return the names of the partitions that a node hosts."""
    return sorted(path.parent.name for path in node.data.glob("*/partition.metadata") if not path.parent.name.endswith("-deleted"))


def move(chaos):
    """Reassign a partition to other nodes."""
    return reassigner.move(chaos.cluster, chaos.rng, chaos.topics)


def resize(chaos):
    """Change a topic's replication factor and quorums."""
    return reassigner.resize(chaos.cluster, chaos.rng, chaos.topics)


def leave(chaos):
    """Decommission a node."""
    return reassigner.leave(chaos.cluster, chaos.rng)


def stay(chaos):
    """Recommission all nodes."""
    return reassigner.leave(chaos.cluster, chaos.rng, is_back=True)


def kill_store(chaos):
    """Kill the object store."""
    chaos.store.kill()
    return ["store"]


def pause_store(chaos):
    """Make the object store stop responding."""
    chaos.store.pause()
    return ["store"]


KILLS = (kill, kill_again)
LINKS = (isolate, block_inbound, block_outbound, part, flap, slow)
DISKS = (lose, damage, damage_wal, disjoint_corruption)  # Allowed only after earlier disk faults are repaired (DSK-1).
MEMBERS = (move, resize, leave, stay)
ALONE = (put_back, exchange)  # These also must not overlap with any other fault (DSK-3).
WEIGHTS = {
    kill: 8,
    kill_again: 2,
    pause: 3,
    restart: 2,
    isolate: 2,
    block_inbound: 1,
    block_outbound: 1,
    part: 2,
    flap: 1,
    slow: 1,
    full: 4,
    slow_disk: 4,
    kill_store: 8,
    pause_store: 3,
    lose: 1,
    damage: 2,
    damage_wal: 2,
    disjoint_corruption: 1,
    copy: 1,
    put_back: 1,
    exchange: 0.3,
    move: 3,
    resize: 1,
    leave: 1,
    stay: 1,
}


def possible(chaos):
    """Return {fault: weight} for the enabled faults that can be injected now."""
    cluster, names = chaos.cluster, chaos.options.faults
    found = {
        fault: weight
        for fault, weight in WEIGHTS.items()
        if (not names or fault.__name__ in names)
        and (fault not in LINKS or cluster.network)
        and (fault not in (full, slow_disk) or cluster.disks)
        and (fault is not put_back or chaos.disks.copies())
        and (fault not in (*DISKS, *ALONE, copy) or len(cluster.nodes) >= QUORUM_NODES)
        and (fault not in (*ALONE, copy) or not cluster.disks)  # Directories cannot be renamed across file systems.
        and (fault not in (kill_store, pause_store) or (chaos.store and chaos.store.is_settled()))
        and (fault not in MEMBERS or len(cluster.nodes) > reassigner.SPREAD)
    }
    if any(fault in DISKS + ALONE for fault in found) and not chaos.disks.allows_fault():
        found = {fault: weight for fault, weight in found.items() if fault not in DISKS + ALONE}
    return found


def choose(chaos):
    """Choose the next faults: one from ALONE, or several with at most one disk fault."""
    weights = possible(chaos)
    chosen = chaos.rng.choices(list(weights), list(weights.values()), k=chaos.rng.choice((1, 1, 2, 3)))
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
