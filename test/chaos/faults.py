# SPDX-License-Identifier: Apache-2.0
"""test/chaos/faults.py - what befalls a cluster under torture.

Each fault is a function that begins something and leaves it so; `heal` ends all of it, whatever was
begun, and so faults can be laid over one another. Who is hit and how is drawn from the seed.
"""
import time

import disk_faults
import harness
import reassigner
import wire

STATES = ("stall", "swallow", "cut")
SMALL_DISK_BYTES = 160 << 20
QUORUM_NODES = 3  # With fewer a lost disk is lost data.


def leader_of(torture):
    """Return the node that leads one of the partitions, as far as some node knows; else any."""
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
    """Return a few nodes: mostly the leader or one other, sometimes any set, sometimes all."""
    nodes, chance = list(torture.cluster.nodes), torture.draw.random()
    if chance < 0.4:
        return [leader_of(torture)]
    if chance < 0.7:
        return [torture.draw.choice(nodes)]
    return nodes if chance > 0.9 else torture.draw.sample(nodes, torture.draw.randrange(1, len(nodes) + 1))


def pair(torture):
    """Return two nodes, the first of them often a leader."""
    one = leader_of(torture) if torture.draw.random() < 0.5 else torture.draw.choice(list(torture.cluster.nodes))
    return one, torture.draw.choice([node for node in torture.cluster.nodes if node != one])


def kill(torture):
    """kill -9 of some nodes at one moment"""
    victims = [number for number in some(torture) if torture.cluster.nodes[number].is_running()]
    torture.cluster.kill(*victims)
    return victims


def kill_again(torture):
    """kill -9 of a node, and again while it starts"""
    node = torture.cluster.nodes[some(torture)[0]]
    node.kill()
    node.launch()
    time.sleep(torture.draw.uniform(0, 0.4))
    node.kill()
    return [node.number]


def pause(torture):
    """some nodes stand still (SIGSTOP)"""
    victims = [number for number in some(torture) if torture.cluster.nodes[number].is_running()]
    torture.cluster.pause(*victims)
    return victims


def restart(torture):
    """a node is stopped as an operator does it"""
    node = torture.cluster.nodes[some(torture)[0]]
    if node.is_running():
        node.signal(harness.signal.SIGCONT)
        node.stop()
    return [node.number]


def isolate(torture):
    """a node is cut off from all others, both ways"""
    victim, state = pair(torture)[0], torture.draw.choice(STATES)
    torture.cluster.network.between([victim], torture.cluster.nodes, state)
    return [victim, state]


def deafen(torture):
    """nothing of what the others send reaches a node"""
    victim, state = pair(torture)[0], torture.draw.choice(STATES[:2])
    for other in torture.cluster.nodes:
        if other != victim:
            torture.cluster.network.set(other, victim, state)
    return [victim, state]


def silence(torture):
    """nothing of what a node sends reaches the others"""
    victim, state = pair(torture)[0], torture.draw.choice(STATES[:2])
    for other in torture.cluster.nodes:
        if other != victim:
            torture.cluster.network.set(victim, other, state)
    return [victim, state]


def part(torture):
    """two nodes do not reach each other, while others reach both"""
    one, other = pair(torture)
    state = torture.draw.choice(STATES)
    torture.cluster.network.between([one], [other], state)
    return [one, other, state]


def flap(torture):
    """the links of a node come and go"""
    victim, state = pair(torture)[0], torture.draw.choice(STATES)
    for _ in range(torture.draw.randrange(3, 12)):
        torture.cluster.network.between([victim], torture.cluster.nodes, state)
        time.sleep(torture.draw.uniform(0.02, 0.3))
        torture.cluster.network.between([victim], torture.cluster.nodes, "open")
        time.sleep(torture.draw.uniform(0.02, 0.3))
    return [victim, state]


def slow(torture):
    """all links take a while"""
    delay_ms = torture.draw.randrange(1, 150)
    torture.cluster.network.between(torture.cluster.nodes, torture.cluster.nodes, "open", delay_ms)
    return [f"{delay_ms} ms"]


def full(torture):
    """the disk of a node is full"""
    victim = torture.draw.choice(list(torture.cluster.disks))
    torture.cluster.disks[victim].fill()
    return [victim]


def crawl(torture):
    """the disk of a node is slow: its writes take up to a second"""
    victim, seconds = torture.draw.choice(list(torture.cluster.disks)), torture.draw.choice((0.05, 0.3, 1))
    for _ in range(torture.draw.randrange(2, 7)):
        torture.cluster.disks[victim].stall(seconds)
    return [victim, f"{seconds} s"]


def lose(torture):
    """a node has lost its disk, and comes back with an empty folder"""
    victim = some(torture)[0]
    torture.disks.lose(victim)
    return [victim]


def damage(torture):
    """a file of a log is damaged while its node is down"""
    victim = torture.cluster.nodes[some(torture)[0]]
    victim.kill()
    return torture.disks.damage(torture.draw, victim.number, torture.draw.choice(logs_of(victim)))


def helix(torture):
    """a log is damaged at all nodes at once, at each elsewhere"""
    nodes = list(torture.cluster.nodes.values())
    log = torture.draw.choice(logs_of(torture.draw.choice(nodes)))
    torture.cluster.kill(*(node.number for node in nodes if node.is_running()))
    return sum((torture.disks.damage(torture.draw, node.number, log, disk_faults.IN_PLACE)
                for node in torture.draw.sample(nodes, len(nodes))), [])


def copy(torture):
    """a node is killed, and somebody copies its folder"""
    victim = torture.cluster.nodes[some(torture)[0]]
    victim.kill()
    if not victim.data.exists():  # Its disk was lost a moment ago.
        return []
    torture.disks.keep_copy(victim.number)
    return [victim.number]


def put_back(torture):
    """a node comes back with an older copy of its folder"""
    victims = torture.disks.copies()
    if not victims:
        return []
    victim = torture.draw.choice(victims)
    if not torture.disks.put_back(victim):
        return [victim, "had forgotten nothing"]
    torture.disks.lose(victim)
    return [victim, "found that it had forgotten something, and was emptied"]


def exchange(torture):
    """two nodes have each other's folder, refuse it, and get their own back"""
    founders = sorted(torture.disks.founders)
    if len(founders) < 2:
        return []
    victims = torture.draw.sample(founders, 2)
    torture.disks.exchange(*victims)
    return victims


def logs_of(node):
    """Return the names of the logs that a node has."""
    return sorted(path.parent.name for path in node.data.glob("*/partition.metadata")
                  if not path.parent.name.endswith("-deleted"))


def move(torture):
    """an operator gives a partition to other nodes"""
    return reassigner.move(torture.cluster, torture.draw, torture.topics)


def resize(torture):
    """a topic gets another number of copies, and other quorums"""
    return reassigner.resize(torture.cluster, torture.draw, torture.topics)


def leave(torture):
    """a node is to hold nothing any more"""
    return reassigner.leave(torture.cluster, torture.draw)


def stay(torture):
    """all nodes may hold something again"""
    return reassigner.leave(torture.cluster, torture.draw, is_back=True)


KILLS = (kill, kill_again)
LINKS = (isolate, deafen, silence, part, flap, slow)
DISKS = (lose, damage, helix)  # Only if no disk is in doubt: disk_faults.py, DSK-1.
MEMBERS = (move, resize, leave, stay)
ALONE = (put_back, exchange)  # Likewise, and nothing else happens meanwhile: DSK-3.
WEIGHTS = {kill: 8, kill_again: 2, pause: 3, restart: 2, isolate: 2, deafen: 1, silence: 1, part: 2, flap: 1, slow: 1,
           full: 4, crawl: 4,
           lose: 1, damage: 2, helix: 1, copy: 1, put_back: 1, exchange: 0.3, move: 3, resize: 1, leave: 1, stay: 1}


def possible(torture):
    """Return {fault: weight} of those that this cluster can have now, or of those named."""
    cluster, names = torture.cluster, torture.options.faults
    found = {fault: weight for fault, weight in WEIGHTS.items()
             if (not names or fault.__name__ in names) and (fault not in LINKS or cluster.network)
             and (fault not in (full, crawl) or cluster.disks) and (fault is not put_back or torture.disks.copies())
             and (fault not in (*DISKS, *ALONE, copy) or len(cluster.nodes) >= QUORUM_NODES)
             and (fault not in (*ALONE, copy) or not cluster.disks)  # Folders are not moved between file systems.
             and (fault not in MEMBERS or len(cluster.nodes) > reassigner.SPREAD)}
    if any(fault in DISKS + ALONE for fault in found) and not torture.disks.may_be_touched():
        found = {fault: weight for fault, weight in found.items() if fault not in DISKS + ALONE}
    return found


def drawn(torture):
    """Return the faults that come next: one of ALONE, or some of which one at most touches a disk."""
    weights = possible(torture)
    chosen = torture.draw.choices(list(weights), list(weights.values()), k=torture.draw.choice((1, 1, 2, 3)))
    alone = [fault for fault in chosen if fault in ALONE]
    touching = [fault for fault in chosen if fault in DISKS]  # First: to damage a file takes room, too.
    return alone[:1] or touching[:1] + [fault for fault in chosen if fault not in DISKS]


def heal(cluster):
    """End all faults; nodes that do not run are launched."""
    if cluster.network:
        cluster.network.heal()
    for disk in cluster.disks.values():
        disk.free()
    for node in cluster.nodes.values():
        if node.is_running():
            node.signal(harness.signal.SIGCONT)
        else:
            node.launch()
