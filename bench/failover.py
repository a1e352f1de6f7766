#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""bench/failover.py - how long real nodes pause without a leader, how fast one catches up, what they cost when idle.

    failover.py                             everything, a row each; some minutes
    failover.py kill pause --rounds 20      these rows only
    failover.py --results failover.md

Real processes, default settings, sync always, W = 2 of 3. One prober a node keeps asking its node to
append a record of 100 bytes: a node that does not lead refuses, the leader acknowledges. So the pause
is that of the cluster and not of a client's patience: from the moment before the blow to the first
acknowledgement of a later epoch. What would make it a lie: probers that sleep (2 ms here), and another
load on the machine, which the page names.
"""
import argparse
import contextlib
import json
import mmap
import os
import shutil
import signal
import statistics
import subprocess
import sys
import threading
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "test" / "harness"))
import clients  # noqa: E402
import harness  # noqa: E402
import nodes  # noqa: E402
import wire  # noqa: E402

TOPIC = "failover"
RECORD = b"x" * 100
REFUSED_S = 0.002
CONNECT_TIMEOUT_S = 1
STRANGE_S = 5  # A pause that wants an explanation.
QUIET_S = 0.5  # Between the return of a node and the next blow.
IDLE_SECONDS = 20
CALM_SECONDS = 600
MANY_PARTITIONS = 1000
SECONDS_MAX = 60
GIB, RECORD_BYTES = 1 << 30, 110
LOADED_SECONDS = 10
LOOK_SECONDS = 0.2
SETTLE_SECONDS = 10  # For the disk, and for what the leader takes for usual, to get over the gibibyte.
PIECE_BYTES = 256 << 10
BUILD = harness.program().parent.parent.parent


class Prober(threading.Thread):
    """Asks one node to append, again and again; keeps (time, epoch) of the newest acknowledgements."""

    def __init__(self, cluster, number, log):
        super().__init__(daemon=True)
        self.cluster, self.number, self.log = cluster, number, log
        self.stopping, self.acknowledged, self.trouble = threading.Event(), [], ""

    def run(self):
        connection = None
        while not self.stopping.is_set():
            try:
                connection = connection or self.cluster.connect(self.number, CONNECT_TIMEOUT_S)
                fields, _ = connection.ask("PRODUCE", wire.batch_of([RECORD]), log=self.log, acks=clients.ACKS_ALL,
                                           timeout_ms=1000, token=-1, expected_end=-1)
                if fields["error"] == 0:
                    self.acknowledged.append((time.monotonic(), fields["epoch"]))
                    continue
                self.trouble = f"{wire.TABLES.errors[fields['error']]}: {fields['message']}"
            except (OSError, wire.WireError) as error:
                self.trouble = repr(error)
                if connection:
                    connection.close()
                connection = None
            time.sleep(REFUSED_S)


class Stage:
    """Three nodes, a topic of one partition, and a prober for each node."""

    def __init__(self, options, with_proxy=False):
        self.cluster = harness.Cluster(3, options.settings, with_proxy=with_proxy)

    def __enter__(self):
        try:
            self.cluster.start()
            clients.create_topic(self.cluster, TOPIC, 1)
            log = clients.find_partition(self.cluster, TOPIC, 0)["log"]
            self.probers = [Prober(self.cluster, number, log) for number in self.cluster.nodes]
            for prober in self.probers:
                prober.start()
        except BaseException:
            self.cluster.close()
            raise
        return self

    def __exit__(self, *_):
        for prober in self.probers:
            prober.stopping.set()
        self.cluster.close()

    def newest(self):
        """Return (epoch, time, node) of the newest acknowledgement."""
        return max(((*prober.acknowledged[-1][::-1], prober.number) for prober in self.probers if prober.acknowledged),
                   default=(0, 0, 0))

    def first_after(self, epoch):
        """Return when the first record of an epoch above @epoch was acknowledged, None if none was."""
        return min((at for prober in self.probers for at, found in prober.acknowledged[-1000:] if found > epoch),
                   default=None)

    def gap(self, epoch):
        """Return the seconds between the last acknowledgement up to @epoch and the first one after it."""
        after = harness.wait_for("the next leads", lambda: self.first_after(epoch), SECONDS_MAX)
        return after - max(at for prober in self.probers for at, old in prober.acknowledged[-1000:] if old <= epoch)

    def is_level(self, number):
        """Return whether node @number has all that is committed."""
        try:
            ends = []
            for node, level in ((self.newest()[2], "leader"), (number, "local")):
                with self.cluster.connect(node, CONNECT_TIMEOUT_S) as client:
                    fields, _ = client.ask("FETCH", log=self.probers[0].log, offset=0, bytes_max=1, level=clients.LEVELS[level])
                    ends.append(fields["offset_end"] if not fields["error"] else -1)
            return ends[0] > 0 and ends[1] >= ends[0] - 100
        except (OSError, wire.WireError):
            return False

    def pause(self, strike, mend):
        """Return the seconds from the blow at the leader to the next acknowledged write."""
        begun = time.monotonic()
        harness.wait_for("writes go on", lambda: self.newest()[1] > begun, SECONDS_MAX)
        epoch, _, leader = self.newest()
        struck = time.monotonic()
        strike(leader)
        at = harness.wait_for("a new leader takes writes", lambda: self.first_after(epoch), SECONDS_MAX)
        if at - struck > STRANGE_S:
            print(f"{at - struck:.1f} s without node {leader}, epoch {epoch}; the last refusals: "
                  f"{[(prober.number, prober.is_alive(), prober.trouble) for prober in self.probers]}\n"
                  f"{self.cluster.log_tail()}", file=sys.stderr)
        mend(leader)
        harness.wait_for(f"node {leader} is level", lambda: self.is_level(leader), SECONDS_MAX)
        time.sleep(QUIET_S)
        return at - struck


def share(values, part):
    """Return the value below which @part of @values lie."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(part * len(ordered)))]


def told(found):
    return (f"p50 {1000 * share(found, 0.5):.0f} ms, p99 {1000 * share(found, 0.99):.0f} ms, "
            f"longest {1000 * max(found):.0f} ms, of {len(found)}")


def pauses(strike, mend, options, with_proxy=False):
    """Strike leaders, one after the other; return the figures."""
    with Stage(options, with_proxy) as stage:
        return told([stage.pause(lambda leader: strike(stage.cluster, leader), lambda leader: mend(stage.cluster, leader))
                     for _ in range(options.rounds)])


def kill(options):
    """kill -9 of the leader to the next acknowledged write | p50 < 300 ms, p99 < 650 ms"""
    return pauses(lambda cluster, leader: cluster.kill(leader), lambda cluster, leader: cluster.launch(leader), options)


def pause(options):
    """SIGSTOP of the leader to the next acknowledged write | p99 < 1500 ms"""
    return pauses(lambda cluster, leader: cluster.pause(leader), lambda cluster, leader: cluster.resume(leader), options)


def cut(options):
    """the leader's links swallow everything, to the next acknowledged write | p99 < 1500 ms"""
    return pauses(lambda cluster, leader: cluster.network.between([leader], cluster.nodes, "swallow"),
                  lambda cluster, leader: cluster.network.heal(), options, with_proxy=True)


def move(options):
    """pause of writes when the leader hands over | < 50 ms"""
    found = []
    with Stage(options) as stage:
        for _ in range(options.rounds):
            begun = time.monotonic()
            harness.wait_for("writes go on", lambda: stage.newest()[1] > begun, SECONDS_MAX)
            epoch, _, leader = stage.newest()
            with stage.cluster.connect(leader) as client:
                client.call("LEADER_MOVE", log=stage.probers[0].log, node=leader % 3 + 1)
            found.append(stage.gap(epoch))
            time.sleep(QUIET_S)
    return told(found)


def stop(options):
    """pause of writes when the leader is stopped in order | < 50 ms"""
    found = []
    with Stage(options) as stage:
        for _ in range(options.rounds):
            begun = time.monotonic()
            harness.wait_for("writes go on", lambda: stage.newest()[1] > begun, SECONDS_MAX)
            epoch, _, leader = stage.newest()
            stage.cluster.stop(leader)
            found.append(stage.gap(epoch))
            stage.cluster.launch(leader)
            harness.wait_for(f"node {leader} is level", lambda: stage.is_level(leader), SECONDS_MAX)
            time.sleep(QUIET_S)
    return told(found)


def ticks():
    """Return how long all processors have been idle, taken by a host, and there."""
    fields = list(map(int, Path("/proc/stat").read_text().split()[1:9]))
    return fields[3] + fields[4], fields[7], sum(fields)


def calm(options):
    """failovers in ten minutes with both cores burning, and synced appends | 0"""
    with Stage(options) as stage, contextlib.ExitStack() as burning:
        chosen = lead_move(stage.cluster, TOPIC)["leader"]  # Balance would do that at some time, which is no failover.
        harness.wait_for("the first replica takes writes", lambda: stage.newest()[2] == chosen, SECONDS_MAX)
        begun = time.monotonic()
        for _ in range(options.burners):
            burner = subprocess.Popen([sys.executable, "-c", "while True: pass"])
            burning.callback(burner.wait)
            burning.callback(burner.kill)
        first = ticks()
        time.sleep(CALM_SECONDS)
        idled, _, whole = (now - then for now, then in zip(ticks(), first))
        acknowledged = sorted(row for prober in stage.probers for row in prober.acknowledged if row[0] > begun)
    firsts = {epoch: at - begun for at, epoch in reversed(acknowledged)}
    later = sorted(firsts.values())[1:]
    epochs = f"{len(later)}" + "".join(f", after {at:.0f} s" for at in later)
    longest = max(after[0] - before[0] for before, after in zip(acknowledged, acknowledged[1:]))
    return (f"{epochs}, with {len(acknowledged)} appends and processors {100 - 100 * idled / whole:.1f} % busy; "
            f"the longest pause between two was {1000 * longest:.0f} ms")


def end_at(cluster, number, log):
    """Return where @log ends at node @number; 0 while it does not say."""
    with contextlib.suppress(OSError, wire.WireError), cluster.connect(number, CONNECT_TIMEOUT_S) as client:
        return client.ask("FETCH", log=log, offset=0, bytes_max=1, level=clients.LEVELS["local"])[0]["offset_end"]
    return 0


def lead_move(cluster, topic):
    """Ask that the first partition of @topic be led by its first replica, where balance leaves it; return its row."""
    row = clients.find_partition(cluster, topic, 0)
    first = row["replicas"][0]["node"]
    with cluster.connect(row["leader"]) as client:
        client.ask("LEADER_MOVE", log=row["log"], node=first)
    return {**row, "leader": first}


def first_segment(cluster, row):
    """Return the path of the oldest .log that the leader of @row has."""
    return min(cluster.nodes[row["leader"]].data.glob(f"{nodes.TOPIC}-0/*.log"))


@contextlib.contextmanager
def behind(options):
    """Yield (cluster, the partition's row, a node that is stopped and lacks 1 GiB of it, the speed of a synced copy)."""
    with harness.Cluster(3, options.settings, with_proxy=False) as cluster:
        cluster.start()
        clients.create_topic(cluster, nodes.TOPIC, 1)
        row = lead_move(cluster, nodes.TOPIC)
        harness.wait_for("the first replica leads", lambda: (nodes.led(cluster) or {}).get("leader") == row["leader"])
        leader, away = cluster.nodes[row["leader"]], row["leader"] % 3 + 1
        nodes.run_in(BUILD, nodes.environment_of(cluster, row))
        cluster.stop(away)
        nodes.append(BUILD, leader.client, GIB // RECORD_BYTES)
        os.sync()
        begun = time.monotonic()
        with open(shutil.copy(first_segment(cluster, row), cluster.directory), "rb") as copy:
            os.fsync(copy.fileno())
            copied = os.fstat(copy.fileno()).st_size / (time.monotonic() - begun)
        yield cluster, row, away, copied


def fed(cluster, row, away, copied, goes_on=lambda: True):
    """Start node @away; return how fast it is fed until it has what there is now, or as long as @goes_on says."""
    end = end_at(cluster, row["leader"], row["log"])
    cluster.launch(away)
    first = harness.wait_for("it has its log", lambda: end_at(cluster, away, row["log"]))
    begun, reached = time.monotonic(), first
    while reached < end and goes_on():
        time.sleep(LOOK_SECONDS)
        reached = end_at(cluster, away, row["log"])
    speed = (reached - first) * RECORD_BYTES / (time.monotonic() - begun)
    return share(speed, copied)


def share(speed, copied):
    """Return words for @speed beside that of a copy."""
    return f"{speed / 1e6:.0f} MB/s, {speed / copied:.2f} of a synced copy's {copied / 1e6:.0f}"


def catch_up(options):
    """a follower that is 1 GiB behind, while nobody appends | half the speed of a copy"""
    with behind(options) as stage:
        return fed(*stage)


def catch_up_loaded(options):
    """the same, while 100,000 records/s go on | half the speed of a copy, p99 up by a quarter at most"""
    with behind(options) as stage:
        return under_load(stage, fed)


def catch_up_apart(options):
    """the same, and the follower's files lie in memory, for a disk of its own | likewise"""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder, behind(options) as stage:
        cluster, _, away, _ = stage
        data = cluster.nodes[away].data
        data.symlink_to(shutil.move(data, folder))
        os.sync()
        return under_load(stage, fed)


def catch_up_bare(options):
    """nobody catches up, and a plain program copies beside that load at half the speed of a copy | what one disk allows"""
    with behind(options) as stage:
        return under_load(stage, copied_plainly)


def copied_plainly(cluster, row, _, copied, goes_on):
    """Do the least that catching up takes, at half of @copied: read the leader's segment in pieces, and write each once, durably."""
    piece, begun, count = mmap.mmap(-1, PIECE_BYTES), time.monotonic(), 0
    looks = 0
    with open(os.open(first_segment(cluster, row), os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as source, \
            open(os.open(cluster.directory / "bare", os.O_WRONLY | os.O_CREAT | os.O_DIRECT | os.O_DSYNC), "wb", buffering=0) as file:
        while goes_on() and source.readinto(piece) == PIECE_BYTES:
            count += file.write(piece)
            if time.monotonic() > begun + looks * LOOK_SECONDS:
                looks += 1
                end_at(cluster, row["leader"], row["log"])
            time.sleep(max(0, begun + 2 * count / copied - time.monotonic()))
    return share(count / (time.monotonic() - begun), copied)


def under_load(stage, work):
    """Return what @work says of @stage while 100,000 records/s go on; and how long these take, before and meanwhile.

    Each second has its 99th percentile. Their median is the figure, since a disk that stands still once decides that of
    all together, with or without @work; the worst is told beside it.
    """
    cluster, row, *_ = stage
    report = cluster.directory / "load.json"
    with subprocess.Popen([harness.program().with_name("pyralog-load"), f"--cluster={cluster.nodes[row['leader']].client}",
                           f"--topic={nodes.TOPIC}", "--rate=100000", "--batch=100", "--threads=4", f"--report={report}",
                           f"--duration={SETTLE_SECONDS + 2 * LOADED_SECONDS}s"], stdout=subprocess.DEVNULL) as load:
        begun = SETTLE_SECONDS + LOADED_SECONDS
        until = time.monotonic() + begun
        while time.monotonic() < until:  # As while somebody is fed: to look takes a processor, too.
            time.sleep(LOOK_SECONDS)
            end_at(cluster, row["leader"], row["log"])
        since = time.monotonic()
        speed = work(*stage, lambda: load.poll() is None)
        ended = begun + max(1, round(time.monotonic() - since))
    if load.returncode != 0:
        raise harness.ClusterError(f"pyralog-load ended with {load.returncode}")
    seconds = [second["p99_ns"] / 1e6 for second in json.loads(report.read_text())["append"]["over_time"]]
    before, during = seconds[SETTLE_SECONDS:begun], seconds[begun:ended]
    usual, now = statistics.median(before), statistics.median(during)
    return (f"{speed}; p99 {usual:.2f} ms before and {now:.2f} meanwhile, {now / usual:.2f} times; "
            f"in the worst second {max(before):.1f} and {max(during):.1f}")


def cpu_seconds(process):
    """Return the processor time that @process has taken."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def resident_mb(process):
    """Return the memory of @process, in MB."""
    for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
        if line.startswith("VmRSS"):
            return int(line.split()[1]) / 1000
    return 0


def idle_cost(options, count, partitions):
    """Return what each of @count nodes costs while nobody asks for anything."""
    with harness.Cluster(count, options.settings, with_proxy=False) as cluster:
        cluster.start()
        if partitions:
            clients.create_topic(cluster, TOPIC, partitions)
        time.sleep(IDLE_SECONDS / 2)
        processes = [node.process for node in cluster.nodes.values()]
        before = [cpu_seconds(process) for process in processes]
        time.sleep(IDLE_SECONDS)
        shares = [(cpu_seconds(process) - old) / IDLE_SECONDS for process, old in zip(processes, before)]
        return (f"{max(map(resident_mb, processes)):.1f} MB resident, {100 * max(shares):.2f} % of a core "
                f"(the most of {count} nodes)")


def idle(options):
    """an idle node, alone | < 30 MB"""
    return idle_cost(options, 1, 0)


def idle_three(options):
    """an idle node of three | < 30 MB"""
    return idle_cost(options, 3, 0)


def idle_many(options):
    """a node of three with 1,000 idle partitions | < 1 % of a core"""
    return idle_cost(options, 3, MANY_PARTITIONS)


ROWS = {function.__name__: function
        for function in (kill, pause, cut, move, stop, calm, catch_up, catch_up_loaded, catch_up_apart, catch_up_bare,
                         idle, idle_three, idle_many)}


def page(rows, command):
    """Return the page of results."""
    version = subprocess.run([harness.program(), "--version"], stdout=subprocess.PIPE, text=True, check=False)
    lines = ["# Failover and idle cost of real processes", "",
             "Made by `bench/failover.py`, which says how: three nodes on one machine, sync always, W = 2.", "",
             "| | |", "|---|---|", f"| command | `{command}` |",
             f"| build | {version.stdout.splitlines()[0] if version.stdout else 'unknown'} |",
             f"| machine | {os.cpu_count()} cores, load average {os.getloadavg()[1]:.1f} over five minutes |", "",
             "| what | aim | measured |", "|---|---|---|"]
    for name, text in rows.items():
        what, _, aim = ROWS[name].__doc__.partition(" | ")
        lines.append(f"| {what} | {aim} | {text} |")
    return "\n".join(lines) + "\n"


def main(arguments):
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"of {', '.join(ROWS)}; default: all")
    parser.add_argument("--rounds", type=int, default=100, help="blows a row (100)")
    parser.add_argument("--results", type=Path, help="write a page")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=JSON", help="a setting of all nodes")
    parser.add_argument("--burners", type=int, default=os.cpu_count(), help="of calm; 0 where other work fills the machine")
    options = parser.parse_args(arguments)
    options.settings = {key: json.loads(value) for key, value in (pair.split("=", 1) for pair in options.set)}
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"no such row: {', '.join(sorted(unknown))}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    found = {}
    for name in options.rows or ROWS:
        found[name] = ROWS[name](options)
        print(f"{name}: {found[name]}", flush=True)
    if options.results:
        options.results.write_text(page(found, " ".join(["failover.py", *arguments])))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
