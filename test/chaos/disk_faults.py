# SPDX-License-Identifier: Apache-2.0
"""Disk faults for the chaos test, and the operator actions that they require.

A record is acknowledged once W replicas have synced it, and the test's topics have W >= 2. The cluster therefore
tolerates data loss on one disk at a time, if it is repaired before the next loss.

  DSK-1  A disk fault is injected only after `pyralog cluster check` succeeds and all earlier corruption has been
         repaired.
  DSK-2  No record is in corrupted files on two nodes at once.
  DSK-3  While a node restarts on a rolled-back disk, all other nodes are up and can reach it, because only a peer
         that received its acknowledgements can detect the rollback.

Files are verified with harness/segments.py, which shares no code with the server.
"""

import collections
import json
import re
import shutil
import struct
import time

import harness
import segments

COMMAND_SECONDS = 3
SETTLE_SECONDS_MAX = 120
OLDER_SECONDS = 3  # Restoring a more recent backup would lose almost nothing.
BLOCK_BYTES = 4096
ADVICE = re.compile(r"acknowledging unsynced writes[^}]*--without=(\d+)")
Flush = collections.namedtuple("Flush", "path at position durable_upto")


def pyralog(cluster, *words):
    """Run a pyralog command and return (exit status, output)."""
    done = cluster.type(*words, f"--timeout={COMMAND_SECONDS}s")
    return done.returncode, done.stdout + done.stderr


def files_of(directory):
    """Return [(first, end, path)] for the segments in @directory, in order. The last end is infinite."""
    paths = sorted(path for path in directory.glob("*.log") if path.stem.isdigit())
    firsts = [int(path.stem) for path in paths]
    return list(zip(firsts, firsts[1:] + [float("inf")], paths))


def flushes_of(path):
    """Return the flushes that the WAL file @path has received since it was last recycled."""
    data = path.read_bytes()
    generation, file_bytes = struct.unpack_from("<QQ", data, 32)
    rows = [(at, *struct.unpack_from("<4s4xQ16xQ", data, at)) for at in range(2 * BLOCK_BYTES, len(data), BLOCK_BYTES)]
    return [
        Flush(path, at, position, durable)
        for at, magic, position, durable in rows
        if magic == b"PWLF" and position == generation * file_bytes + at
    ]


class Damage:
    """A corrupted offset range [first, end) on one node. It held batches up to offset @filled."""

    def __init__(self, directory, first, end, path):
        self.directory, self.first, self.end = directory, first, end
        found = segments.batches_of(path, {}, is_last=True)
        self.filled = segments.cleaned_end(path) or (found[-1].end if found else first)

    def overlaps(self, first, end):
        return self.first < end and first < self.end

    def is_repaired(self):
        """Return whether the range has been repaired, or is now below the log start offset."""
        try:
            rows = files_of(self.directory)
            position = max(self.first, rows[0][0]) if rows else self.filled
            for first, end, path in rows:
                if end > position and first < self.filled:
                    batches = segments.batches_of(path, {}, end == float("inf"))
                    if cleaned_end := segments.cleaned_end(path):  # A compacted segment may have gaps.
                        position = cleaned_end if first <= position else position
                    else:
                        position = batches[-1].end if batches and batches[0].base <= position else position
            return position >= self.filled
        except (OSError, segments.Damaged):  # A running node creates and deletes files concurrently.
            return False


class Disks:
    """Injects disk faults into a cluster and tracks which ones are not yet repaired."""

    def __init__(self, cluster):
        self.cluster, self.damages, self.older = cluster, [], {}
        self.original_nodes = set(cluster.nodes)  # Nodes that still have their original data directory.
        self.has_lost = False  # A forced reconfiguration is allowed only after a disk was lost.

    def is_healthy(self):
        """Return whether the cluster reports all replicas as healthy."""
        return pyralog(self.cluster, "cluster", "check")[0] == 0

    def allows_fault(self):
        """Return whether another disk fault may be injected (DSK-1)."""
        self.damages = [damage for damage in self.damages if not damage.is_repaired()]
        return not self.damages and self.is_healthy()

    def settle(self):
        """Wait until all disk faults are repaired."""
        try:
            harness.wait_for("all disk faults are repaired", self.allows_fault, SETTLE_SECONDS_MAX)
        except harness.ClusterError as trouble:
            left = [f"{damage.directory} from {damage.first} to {damage.filled}" for damage in self.damages]
            _, why = pyralog(self.cluster, "why")
            raise harness.ClusterError(f"{trouble}; damaged: {left or 'nothing'}; {why}") from None

    def lose(self, number):
        """Kill node @number, delete its data directory, and discard its backup."""
        self.cluster.nodes[number].kill()
        shutil.rmtree(self.cluster.nodes[number].data)
        self.older.pop(number, None)
        self.original_nodes.discard(number)
        self.has_lost = True

    def force_reconfigure(self, topic):
        """Run the forced election that `why` suggests for @topic. Return the excluded node, or None."""
        advice = ADVICE.search(pyralog(self.cluster, "why", "--json", topic)[1]) if self.has_lost else None
        said = advice and pyralog(self.cluster, "cluster", "elect", f"--without={advice[1]}", "--accept-loss", topic)[1]
        return advice[1] if said and "continues without" in said else None

    def damage(self, rng, number, log, kinds=None):
        """Corrupt a segment of @log on stopped node @number. Return a description, or [] (DSK-2)."""
        directory = self.cluster.nodes[number].data / log
        if any(path.suffix == ".swap" or path.name.startswith("install.state") for path in directory.glob("*")):
            return []  # Recovery is about to replace some of these files.
        rows = [
            row
            for row in files_of(directory)
            if segments.batches_of(row[2], {}, is_last=True)
            and not any(damage.overlaps(*row[:2]) for damage in self.damages if damage.directory.name == log)
        ]
        if not rows:
            return []
        first, end, path = rng.choice(rows)
        self.damages.append(Damage(directory, first, end, path))
        is_oldest = path == files_of(directory)[0][2]  # Deleting the oldest segment would look like retention.
        kind = rng.choice(IN_PLACE if is_oldest else kinds or KINDS)
        kind(rng, path)
        return [f"node {number} {log}/{path.name} {kind.__doc__}"]

    def damage_wal(self, rng, number):
        """Corrupt a WAL write of stopped node @number that a later one proves durable. Return a description, or []."""
        shard = rng.choice(sorted(self.cluster.nodes[number].data.glob("wal/*")) or [None])
        flushes = [flush for path in sorted(shard.glob("*.wal")) for flush in flushes_of(path)] if shard else []
        durable = max((flush.durable_upto for flush in flushes), default=0)
        proven = [flush for flush in flushes if flush.position + BLOCK_BYTES <= durable]
        if not proven:
            return []
        flush = rng.choice(proven)
        is_cut = rng.random() < 0.3
        with flush.path.open("r+b") as file:
            file.seek(flush.at)
            _ = file.truncate() if is_cut else file.write(bytes(BLOCK_BYTES))
        return [f"node {number} {shard.name}/{flush.path.name} {'truncated' if is_cut else 'zeroed'} at {flush.at}"]

    def back_up(self, number):
        """Back up the data directory of node @number, which must be stopped."""
        older = self.cluster.nodes[number].directory / "older"
        shutil.rmtree(older, ignore_errors=True)
        shutil.copytree(self.cluster.nodes[number].data, older)
        self.older[number] = time.monotonic()

    def copies(self):
        """Return the nodes that have a backup old enough to restore."""
        return [number for number, at in self.older.items() if time.monotonic() - at > OLDER_SECONDS]

    def put_back(self, number):
        """Restart node @number from its backup. Return whether it detected the rollback (DSK-3)."""
        node = self.cluster.nodes[number]
        node.kill()
        shutil.rmtree(node.data)
        (node.directory / "older").rename(node.data)
        del self.older[number]
        node.launch()

        def verdict():
            node.must_run()
            has_forgotten = "disk has lost" in json.dumps(pyralog(self.cluster, "why", "--json"))
            return "forgotten" if has_forgotten else self.is_healthy() and "whole"

        return harness.wait_for(f"it is known whether node {number} has forgotten something", verdict, SETTLE_SECONDS_MAX) == "forgotten"

    def exchange(self, one, other):
        """Swap the data directories of two nodes, check that both refuse to start, and swap back."""
        nodes = [self.cluster.nodes[one], self.cluster.nodes[other]]
        for is_right in (False, True):
            for node in nodes:
                node.kill()
            aside = nodes[0].directory / "aside"
            nodes[0].data.rename(aside)
            nodes[1].data.rename(nodes[0].data)
            aside.rename(nodes[1].data)
            for node in nodes:
                node.launch()
            if not is_right:
                harness.wait_for("nodes with swapped directories exit", lambda: not any(node.is_running() for node in nodes))
                for node in nodes:
                    if "this directory belongs to node" not in node.log_tail():
                        raise harness.ClusterError(f"node {node.number} did not report the owner of its data directory\n{node.log_tail()}")


def bits(rng, path):
    """bits flipped"""
    data = bytearray(path.read_bytes())
    for _ in range(rng.randrange(1, 4)):
        data[rng.randrange(written(data))] ^= 1 << rng.randrange(8)
    path.write_bytes(data)


def zeros(rng, path):
    """block zeroed"""
    data = bytearray(path.read_bytes())
    at = rng.randrange(written(data)) // BLOCK_BYTES * BLOCK_BYTES
    data[at : at + BLOCK_BYTES] = bytes(len(data[at : at + BLOCK_BYTES]))
    path.write_bytes(data)


def cut(rng, path):
    """truncated"""
    data = path.read_bytes()
    path.write_bytes(data[: rng.randrange(written(data))])


def gone(_, path):
    """deleted"""
    path.unlink()


def written(data):
    """Return the number of bytes before the preallocated space."""
    return max(len(data.rstrip(b"\0")), 1)


IN_PLACE = (bits, zeros)
KINDS = (*IN_PLACE, cut, gone)
