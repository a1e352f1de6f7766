# SPDX-License-Identifier: Apache-2.0
"""test/chaos/disk_faults.py - what disks do to their nodes under torture, and what operators make of it.

W copies are on stable storage before a record is acknowledged, and torture's topics have W of 2 at least.
So a cluster bears that one disk loses what it had, and then the next, once the others have made it good:

    DSK-1  A disk is touched only after the cluster has said that any node may be taken away (`pyralog
           cluster check`), and when all that was damaged before is whole again.
    DSK-2  No record lies in damaged files of two nodes.
    DSK-3  While a disk comes back that has forgotten something, all other nodes are there and reach it:
           only who had counted on it knows (docs/internals/replication.md, "What cannot be detected").

         whole -- lost, damaged, put back --> in doubt -- is_whole(), and files without damage --> whole

Files are judged by harness/segments.py, which has nothing in common with the server.
"""
import json
import re
import shutil
import time

import harness
import segments

COMMAND_SECONDS = 3
SETTLE_SECONDS_MAX = 120
OLDER_SECONDS = 3  # A copy that is younger has hardly anything to forget.
BLOCK_BYTES = 4096
CORRUPT_STATUS = 3
ADVICE = re.compile(r"--without=(\d+)")
WANTS_EMPTY = "start this node with an empty one"


def pyralog(cluster, *words):
    """Run a command of pyralog as an operator does; return (status, what it printed)."""
    done = cluster.type(*words, f"--timeout={COMMAND_SECONDS}s")
    return done.returncode, done.stdout + done.stderr


def files_of(folder):
    """Return [(first, end, path)] of the segments in @folder, in order; the newest has no end."""
    paths = sorted(path for path in folder.glob("*.log") if path.stem.isdigit())
    firsts = [int(path.stem) for path in paths]
    return list(zip(firsts, firsts[1:] + [float("inf")], paths))


class Damage:
    """A stretch of a log that one node has lost: [first, end), which held batches up to @filled."""

    def __init__(self, folder, first, end, path):
        self.folder, self.first, self.end = folder, first, end
        found = segments.batches_of(path, {}, is_last=True)
        self.filled = found[-1].end if found else first

    def overlaps(self, first, end):
        return self.first < end and first < self.end

    def is_mended(self):
        """Return whether the files have the stretch again, or the log begins behind it by now."""
        try:
            rows = files_of(self.folder)
            position = max(self.first, rows[0][0]) if rows else self.filled
            for first, end, path in rows:
                if end > position and first < self.filled:
                    batches = segments.batches_of(path, {}, end == float("inf"))
                    position = batches[-1].end if batches and batches[0].base <= position else position
            return position >= self.filled
        except (OSError, segments.Damaged):  # Files come and go under a node that runs.
            return False


class Disks:
    """The disks of a cluster, and which of them is in doubt."""

    def __init__(self, cluster):
        self.cluster, self.damages, self.older = cluster, [], {}
        self.founders = set(cluster.nodes)  # Whose folders are those that the cluster was formed with.
        self.has_lost = False  # Else nobody may need an order.

    def is_whole(self):
        """Return whether all copies are there, as far as the cluster knows."""
        return pyralog(self.cluster, "cluster", "check")[0] == 0

    def may_be_touched(self):
        """DSK-1."""
        self.damages = [damage for damage in self.damages if not damage.is_mended()]
        return not self.damages and self.is_whole()

    def settle(self):
        """Wait until no disk is in doubt."""
        try:
            harness.wait_for("no disk is in doubt", self.may_be_touched, SETTLE_SECONDS_MAX)
        except harness.Trouble as trouble:
            left = [f"{damage.folder} from {damage.first} to {damage.filled}" for damage in self.damages]
            _, why = pyralog(self.cluster, "why")
            raise harness.Trouble(f"{trouble}; damaged: {left or 'nothing'}; {why}") from None

    def lose(self, number):
        """Take all that node @number has; a copy of it is worth nothing from then on."""
        self.cluster.nodes[number].kill()
        shutil.rmtree(self.cluster.nodes[number].data)
        self.older.pop(number, None)
        self.founders.discard(number)
        self.has_lost = True

    def bury(self, topic):
        """Give the order that `why` advises for @topic while all nodes run; return whom it named, if it was taken."""
        advice = ADVICE.search(pyralog(self.cluster, "why", "--json", topic)[1]) if self.has_lost else None
        said = advice and pyralog(self.cluster, "cluster", "elect", advice[0], "--accept-loss", topic)[1]
        return advice[1] if said and "goes on" in said else None

    def damage(self, draw, number, log, kinds=None):
        """Damage a file of @log at node @number, which is down; return what was done, or nothing (DSK-2)."""
        folder = self.cluster.nodes[number].data / log
        rows = [row for row in files_of(folder) if segments.batches_of(row[2], {}, is_last=True)
                and not any(damage.overlaps(*row[:2]) for damage in self.damages if damage.folder.name == log)]
        if not rows:
            return []
        first, end, path = draw.choice(rows)
        self.damages.append(Damage(folder, first, end, path))
        is_oldest = path == files_of(folder)[0][2]  # Were it gone, nobody could tell it from one that retention took.
        kind = draw.choice(IN_PLACE if is_oldest else kinds or KINDS)
        kind(draw, path)
        return [f"node {number} {log}/{path.name} {kind.__doc__}"]

    def obey(self, node):
        """Give @node an empty folder if its file was damaged, it has ended, and says that it wants one."""
        is_damaged = any(node.data in damage.folder.parents for damage in self.damages)
        if is_damaged and node.process and node.process.poll() == CORRUPT_STATUS and WANTS_EMPTY in node.said():
            self.lose(node.number)
            return True
        return False

    def keep_copy(self, number):
        """Put a copy of the folder of node @number aside, which is down."""
        older = self.cluster.nodes[number].folder / "older"
        shutil.rmtree(older, ignore_errors=True)
        shutil.copytree(self.cluster.nodes[number].data, older)
        self.older[number] = time.monotonic()

    def copies(self):
        """Return the nodes of which an older folder can be put back."""
        return [number for number, at in self.older.items() if time.monotonic() - at > OLDER_SECONDS]

    def put_back(self, number):
        """Have node @number start with its older folder; return whether it found out (DSK-3)."""
        node = self.cluster.nodes[number]
        node.kill()
        shutil.rmtree(node.data)
        (node.folder / "older").rename(node.data)
        del self.older[number]
        node.launch()

        def verdict():
            node.must_run()
            has_forgotten = "has forgotten something" in json.dumps(pyralog(self.cluster, "why", "--json"))
            return "forgotten" if has_forgotten else self.is_whole() and "whole"

        return harness.wait_for(f"it is known whether node {number} has forgotten something", verdict,
                                SETTLE_SECONDS_MAX) == "forgotten"

    def exchange(self, one, other):
        """Start two founders with each other's folder, see that both refuse it, and put that right."""
        nodes = [self.cluster.nodes[one], self.cluster.nodes[other]]
        for is_right in (False, True):
            for node in nodes:
                node.kill()
            aside = nodes[0].folder / "aside"
            nodes[0].data.rename(aside)
            nodes[1].data.rename(nodes[0].data)
            aside.rename(nodes[1].data)
            for node in nodes:
                node.launch()
            if not is_right:
                harness.wait_for("who has another's folder ends", lambda: not any(node.is_running() for node in nodes))
                for node in nodes:
                    if "this is the folder of node" not in node.said():
                        raise harness.Trouble(f"node {node.number} does not say whose folder it has\n{node.said()}")


def bits(draw, path):
    """some bits flipped"""
    data = bytearray(path.read_bytes())
    for _ in range(draw.randrange(1, 4)):
        data[draw.randrange(written(data))] ^= 1 << draw.randrange(8)
    path.write_bytes(data)


def zeros(draw, path):
    """a block of zeros"""
    data = bytearray(path.read_bytes())
    at = draw.randrange(written(data)) // BLOCK_BYTES * BLOCK_BYTES
    data[at:at + BLOCK_BYTES] = bytes(len(data[at:at + BLOCK_BYTES]))
    path.write_bytes(data)


def cut(draw, path):
    """cut short"""
    data = path.read_bytes()
    path.write_bytes(data[:draw.randrange(written(data))])


def gone(_, path):
    """gone"""
    path.unlink()


def written(data):
    """Return how many bytes there are before the space that is reserved."""
    return max(len(data.rstrip(b"\0")), 1)


IN_PLACE = (bits, zeros)
KINDS = (*IN_PLACE, cut, gone)
