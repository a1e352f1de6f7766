# SPDX-License-Identifier: Apache-2.0
"""Measure failover time, catch-up speed and idle cost with real node processes.

Nodes use default settings, sync always, and W = 2 of 3. One prober per node continuously appends
100-byte records, retrying 2 ms after a rejection, so the results do not depend on client timeouts.
Failover time runs from just before the fault to the first acknowledgement in a later epoch. Other
load on the machine distorts the results.

The client_* scenarios measure through the client library instead, with `pyralog produce` and
`pyralog consume`. They fail if a record is lost, duplicated or reordered.
"""

import contextlib
import itertools
import json
import mmap
import os
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import clients
import harness
import proxy
import wire
from cluster import nodes

TOPIC = "failover"
RECORD = b"x" * 100
REFUSED_S = 0.002
CONNECT_TIMEOUT_S = 1
SLOW_FAILOVER_S = 5  # Print diagnostics for a failover longer than this.
QUIET_S = 0.5  # Delay between a node's recovery and the next fault.
# How long a fault lasts in the client scenarios. Nodes treat a shorter silence as jitter, and wait longer next time.
FAULT_S = 2.5
CLIENTS = 0  # Stands for the clients in the proxy between clients and nodes.
IDLE_SECONDS = 20
CALM_SECONDS = 600
MANY_PARTITIONS = 1000
SECONDS_MAX = 60
GIB, RECORD_BYTES = 1 << 30, 110
LOADED_SECONDS = 10
POLL_SECONDS = 0.2
SETTLE_SECONDS = 10  # Lets the disk and the leader's latency baseline recover after writing 1 GiB.
PIECE_BYTES = 256 << 10


class Prober(threading.Thread):
    """Appends to one node in a loop, and records the (time, epoch) of each acknowledgement."""

    def __init__(self, cluster, number, log):
        super().__init__(daemon=True)
        self.cluster, self.number, self.log = cluster, number, log
        self.stopping, self.acknowledged, self.trouble = threading.Event(), [], ""

    def run(self):
        connection = None
        while not self.stopping.is_set():
            try:
                connection = connection or self.cluster.connect(self.number, CONNECT_TIMEOUT_S)
                fields, _ = connection.ask(
                    "PRODUCE", wire.batch_of([RECORD]), log=self.log, acks=clients.ACKS_ALL, timeout_ms=1000, token=-1, expected_end=-1
                )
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


class Testbed:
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
        return max(((*prober.acknowledged[-1][::-1], prober.number) for prober in self.probers if prober.acknowledged), default=(0, 0, 0))

    def first_after(self, epoch):
        """Return when the first record of an epoch above @epoch was acknowledged, None if none was."""
        return min((at for prober in self.probers for at, found in prober.acknowledged[-1000:] if found > epoch), default=None)

    def gap(self, epoch):
        """Return the seconds between the last acknowledgement up to @epoch and the first in a later epoch."""
        after = harness.wait_for("a new leader is elected", lambda: self.first_after(epoch), SECONDS_MAX)
        return after - max(at for prober in self.probers for at, old in prober.acknowledged[-1000:] if old <= epoch)

    def is_caught_up(self, number):
        """Return whether node @number has caught up with the leader."""
        try:
            ends = []
            for node, level in ((self.newest()[2], "leader"), (number, "local")):
                with self.cluster.connect(node, CONNECT_TIMEOUT_S) as client:
                    fields, _ = client.ask("FETCH", log=self.probers[0].log, offset=0, bytes_max=1, level=clients.LEVELS[level])
                    ends.append(fields["offset_end"] if not fields["error"] else -1)
            return ends[0] > 0 and ends[1] >= ends[0] - 100
        except (OSError, wire.WireError):
            return False

    def wait_for_leader(self):
        """Wait for the next acknowledged write, and return its epoch and leader."""
        started = time.monotonic()
        harness.wait_for("writes are acknowledged", lambda: self.newest()[1] > started, SECONDS_MAX)
        epoch, _, leader = self.newest()
        return epoch, leader

    def pause(self, inject, recover):
        """Inject a fault at the leader and return the seconds until the next acknowledged write."""
        epoch, leader = self.wait_for_leader()
        injected_at = time.monotonic()
        inject(leader)
        at = harness.wait_for("a new leader takes writes", lambda: self.first_after(epoch), SECONDS_MAX)
        if at - injected_at > SLOW_FAILOVER_S:
            print(
                f"{at - injected_at:.1f} s without node {leader}, epoch {epoch}; the last refusals: "
                f"{[(prober.number, prober.is_alive(), prober.trouble) for prober in self.probers]}\n"
                f"{self.cluster.log_tail()}",
                file=sys.stderr,
            )
        recover(leader)
        harness.wait_for(f"node {leader} has caught up", lambda: self.is_caught_up(leader), SECONDS_MAX)
        time.sleep(QUIET_S)
        return at - injected_at


def quantile(values, part):
    """Return the quantile @part of @values."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(part * len(ordered)))]


def summarize(found):
    return (
        f"p50 {1000 * quantile(found, 0.5):.0f} ms, p99 {1000 * quantile(found, 0.99):.0f} ms, "
        f"longest {1000 * max(found):.0f} ms, of {len(found)}"
    )


def pauses(inject, recover, options, with_proxy=False):
    """Inject a fault at each successive leader, and return a summary of the failover times."""
    with Testbed(options, with_proxy) as testbed:
        return summarize(
            [
                testbed.pause(lambda leader: inject(testbed.cluster, leader), lambda leader: recover(testbed.cluster, leader))
                for _ in range(options.runs)
            ]
        )


def kill(options):
    """kill -9 of the leader to the next acknowledged write. Target: p50 < 300 ms, p99 < 650 ms"""
    return pauses(lambda cluster, leader: cluster.kill(leader), lambda cluster, leader: cluster.launch(leader), options)


def pause(options):
    """SIGSTOP of the leader to the next acknowledged write. Target: p99 < 2000 ms"""
    return pauses(lambda cluster, leader: cluster.pause(leader), lambda cluster, leader: cluster.resume(leader), options)


def cut(options):
    """network partition of the leader to the next acknowledged write. Target: p99 < 2000 ms"""
    return pauses(
        lambda cluster, leader: cluster.network.between([leader], cluster.nodes, "swallow"),
        lambda cluster, leader: cluster.network.heal(),
        options,
        with_proxy=True,
    )


class ClientTestbed:
    """Three nodes, and a producer and a consumer that reach them through a proxy."""

    def __init__(self, options, closing):
        self.cluster = cluster = closing.enter_context(harness.Cluster(3, options.settings))
        self.front = proxy.Network({CLIENTS: 0, **{number: node.client.number for number, node in cluster.nodes.items()}})
        closing.callback(self.front.close)
        addresses = {number: f"{harness.HOST}:{self.front.ports[CLIENTS, number]}" for number in cluster.nodes}
        for number, node in cluster.nodes.items():
            node.configure(
                {other: cluster.address(number, other) for other in cluster.nodes},
                {**options.settings, "network.advertised_address": addresses[number]},
            )
        cluster.start()
        subprocess.run(cluster.command("topic", "create", TOPIC), check=True, stdout=subprocess.DEVNULL)
        self.receipts, self.records, self.processes = [], [], []
        for rows, words in ((self.receipts, ["produce", "--receipts"]), (self.records, ["consume", "--follow"])):
            process = subprocess.Popen(
                [harness.program(), *words, "--json", TOPIC, "--server=" + ",".join(addresses.values())],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                bufsize=1,
                text=True,
            )
            closing.callback(process.wait)
            closing.callback(process.kill)
            self.processes.append(process)
            threading.Thread(target=self.collect, args=[process, rows], daemon=True).start()
        threading.Thread(target=self.feed, daemon=True).start()

    def feed(self):
        """Give the producer consecutive numbers until it is killed."""
        with contextlib.suppress(OSError), self.processes[0].stdin as lines:
            for number in itertools.count():
                print(number, file=lines)
                time.sleep(REFUSED_S)

    @staticmethod
    def collect(process, rows):
        """Append each JSON line that @process prints to @rows, with the time of its arrival."""
        for line in process.stdout:
            rows.append({**json.loads(line), "at": time.monotonic()})

    def wait_for_row(self, what, rows, first, condition):
        """Return the first of @rows, from index @first on, that satisfies @condition."""

        def find():
            if any(process.poll() is not None for process in self.processes):
                raise harness.ClusterError("the producer or the consumer has failed")
            return next(filter(condition, rows[first:]), None)

        return harness.wait_for(what, find, SECONDS_MAX)

    def pause(self, inject, recover):
        """Inject a fault at the leader. Return the seconds until the producer, and the consumer, use a new leader."""
        receipts, records = len(self.receipts), len(self.records)
        epoch = self.wait_for_row("writes are acknowledged", self.receipts, receipts, bool)["epoch"]
        self.wait_for_row("records are consumed", self.records, records, bool)
        leader, injected_at = int(epoch.split(".")[1]), time.monotonic()
        inject(self, leader)
        receipt = self.wait_for_row("a new leader takes writes", self.receipts, receipts, lambda row: row["epoch"] != epoch)
        record = self.wait_for_row("the consumer follows", self.records, records, lambda row: row["offset"] >= receipt["offset"])
        time.sleep(max(0, injected_at + FAULT_S - time.monotonic()))
        recover(self, leader)
        self.cluster.wait_ready(leader)
        time.sleep(FAULT_S + QUIET_S * random.random())
        return receipt["at"] - injected_at, record["at"] - injected_at


def client_pauses(inject, recover, options):
    """Inject a fault at each successive leader, and return a summary of the failover times that clients see."""
    with contextlib.ExitStack() as closing:
        testbed = ClientTestbed(options, closing)
        produced, consumed = zip(*(testbed.pause(inject, recover) for _ in range(options.runs)))
    if any(row["value"] != str(number) for number, row in enumerate(testbed.records)):
        raise harness.ClusterError("records were lost, duplicated or reordered")
    return f"producer {summarize(produced)}; consumer {summarize(consumed)}"


def disconnect(testbed, leader, from_clients=False):
    """Drop the traffic between node @leader and its peers, and optionally its clients."""
    testbed.cluster.network.between([leader], testbed.cluster.nodes, "swallow")
    if from_clients:
        testbed.front.between([leader], [CLIENTS], "swallow")


def reconnect(testbed, _):
    testbed.cluster.network.heal()
    testbed.front.heal()


def client_kill(options):
    """kill -9 of the leader, through the client library. Target: p99 < 800 ms"""
    return client_pauses(
        lambda testbed, leader: testbed.cluster.kill(leader), lambda testbed, leader: testbed.cluster.launch(leader), options
    )


def client_pause(options):
    """SIGSTOP of the leader, through the client library. Target: p99 < 2000 ms"""
    return client_pauses(
        lambda testbed, leader: testbed.cluster.pause(leader), lambda testbed, leader: testbed.cluster.resume(leader), options
    )


def client_cut(options):
    """leader cut off from its peers only, through the client library. Target: p99 < 2000 ms"""
    return client_pauses(disconnect, reconnect, options)


def client_isolate(options):
    """leader cut off from its peers and its clients, through the client library. Target: p99 < 2000 ms"""
    return client_pauses(lambda testbed, leader: disconnect(testbed, leader, from_clients=True), reconnect, options)


def move(options):
    """write pause during a leadership transfer. Target: < 50 ms"""
    found = []
    with Testbed(options) as testbed:
        for _ in range(options.runs):
            epoch, leader = testbed.wait_for_leader()
            with testbed.cluster.connect(leader) as client:
                client.call("LEADER_MOVE", log=testbed.probers[0].log, node=leader % 3 + 1)
            found.append(testbed.gap(epoch))
            time.sleep(QUIET_S)
    return summarize(found)


def stop(options):
    """write pause during a clean shutdown of the leader. Target: < 50 ms"""
    found = []
    with Testbed(options) as testbed:
        for _ in range(options.runs):
            epoch, leader = testbed.wait_for_leader()
            testbed.cluster.stop(leader)
            found.append(testbed.gap(epoch))
            testbed.cluster.launch(leader)
            harness.wait_for(f"node {leader} has caught up", lambda: testbed.is_caught_up(leader), SECONDS_MAX)
            time.sleep(QUIET_S)
    return summarize(found)


def ticks():
    """Return the idle, stolen and total CPU ticks."""
    fields = list(map(int, Path("/proc/stat").read_text().split()[1:9]))
    return fields[3] + fields[4], fields[7], sum(fields)


def calm(options):
    """failovers in ten minutes of synced appends with all cores saturated. Target: 0"""
    with Testbed(options) as testbed, contextlib.ExitStack() as burning:
        chosen = transfer_leadership(testbed.cluster, TOPIC)["leader"]  # Otherwise leader balancing would count as a failover.
        harness.wait_for("the first replica takes writes", lambda: testbed.newest()[2] == chosen, SECONDS_MAX)
        started = time.monotonic()
        for _ in range(os.cpu_count()):
            burner = subprocess.Popen([sys.executable, "-c", "while True: pass"])
            burning.callback(burner.wait)
            burning.callback(burner.kill)
        first = ticks()
        time.sleep(CALM_SECONDS)
        idled, _, whole = (now - then for now, then in zip(ticks(), first))
        acknowledged = sorted(row for prober in testbed.probers for row in prober.acknowledged if row[0] > started)
    firsts = {epoch: at - started for at, epoch in reversed(acknowledged)}
    later = sorted(firsts.values())[1:]
    epochs = f"{len(later)}" + "".join(f", after {at:.0f} s" for at in later)
    longest = max(after[0] - before[0] for before, after in zip(acknowledged, acknowledged[1:]))
    return (
        f"{epochs}, with {len(acknowledged)} appends and processors {100 - 100 * idled / whole:.1f} % busy; "
        f"the longest pause between two was {1000 * longest:.0f} ms"
    )


def end_at(cluster, number, log):
    """Return the end offset of @log on node @number, or 0 if the node does not respond."""
    with contextlib.suppress(OSError, wire.WireError), cluster.connect(number, CONNECT_TIMEOUT_S) as client:
        return client.ask("FETCH", log=log, offset=0, bytes_max=1, level=clients.LEVELS["local"])[0]["offset_end"]
    return 0


def transfer_leadership(cluster, topic):
    """Transfer leadership of partition 0 of @topic to its preferred replica, and return its metadata."""
    row = clients.find_partition(cluster, topic, 0)
    first = row["replicas"][0]["node"]
    with cluster.connect(row["leader"]) as client:
        client.ask("LEADER_MOVE", log=row["log"], node=first)
    return {**row, "leader": first}


def first_segment(cluster, row):
    """Return the path of the leader's oldest segment."""
    return min(cluster.nodes[row["leader"]].data.glob(f"{nodes.TOPIC}-0/*.log"))


@contextlib.contextmanager
def behind(options):
    """Yield (cluster, partition metadata, a stopped node that is 1 GiB behind, the speed of a synced file copy)."""
    with harness.Cluster(3, options.settings, with_proxy=False) as cluster:
        cluster.start()
        clients.create_topic(cluster, nodes.TOPIC, 1)
        row = transfer_leadership(cluster, nodes.TOPIC)
        harness.wait_for("the first replica leads", lambda: (nodes.led(cluster) or {}).get("leader") == row["leader"])
        leader, lagging = cluster.nodes[row["leader"]], row["leader"] % 3 + 1
        nodes.warm_up(nodes.environment_of(cluster, row))
        cluster.stop(lagging)
        nodes.append(leader.client, GIB // RECORD_BYTES)
        os.sync()
        started = time.monotonic()
        with open(shutil.copy(first_segment(cluster, row), cluster.directory), "rb") as copy:
            os.fsync(copy.fileno())
            copied = os.fstat(copy.fileno()).st_size / (time.monotonic() - started)
        yield cluster, row, lagging, copied


def measure_catch_up(cluster, row, lagging, copied, should_continue=lambda: True):
    """Start node @lagging and report its speed until it reaches the current log end or @should_continue returns false."""
    end = end_at(cluster, row["leader"], row["log"])
    cluster.launch(lagging)
    first = harness.wait_for("it has its log", lambda: end_at(cluster, lagging, row["log"]))
    started, reached = time.monotonic(), first
    while reached < end and should_continue():
        time.sleep(POLL_SECONDS)
        reached = end_at(cluster, lagging, row["log"])
    speed = (reached - first) * RECORD_BYTES / (time.monotonic() - started)
    return format_speed(speed, copied)


def format_speed(speed, copied):
    """Format @speed relative to the speed of a file copy."""
    return f"{speed / 1e6:.0f} MB/s, {speed / copied:.2f} of a synced copy's {copied / 1e6:.0f}"


def catch_up(options):
    """catch-up of a follower 1 GiB behind, without load. Target: half the speed of a file copy"""
    with behind(options) as testbed:
        return measure_catch_up(*testbed)


def catch_up_loaded(options):
    """the same, under 100,000 records/s. Target: half the speed of a file copy, p99 at most doubles"""
    with behind(options) as testbed:
        return under_load(testbed, measure_catch_up)


def catch_up_apart(options):
    """the same, with the follower on tmpfs to model a separate disk. Target: the same"""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory, behind(options) as testbed:
        cluster, _, lagging, _ = testbed
        data = cluster.nodes[lagging].data
        data.symlink_to(shutil.move(data, directory))
        os.sync()
        return under_load(testbed, measure_catch_up)


def catch_up_bare(options):
    """a plain file copy at half speed under the same load, instead of a catch-up. Reference only"""
    with behind(options) as testbed:
        return under_load(testbed, copied_plainly)


def copied_plainly(cluster, row, _, copied, should_continue):
    """Do the minimum I/O of a catch-up at half the speed @copied: read the leader's segment and write it durably."""
    piece, started, count = mmap.mmap(-1, PIECE_BYTES), time.monotonic(), 0
    polls = 0
    with (
        open(os.open(first_segment(cluster, row), os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as source,
        open(os.open(cluster.directory / "bare", os.O_WRONLY | os.O_CREAT | os.O_DIRECT | os.O_DSYNC), "wb", buffering=0) as file,
    ):
        while should_continue() and source.readinto(piece) == PIECE_BYTES:
            count += file.write(piece)
            if time.monotonic() > started + polls * POLL_SECONDS:
                polls += 1
                end_at(cluster, row["leader"], row["log"])
            time.sleep(max(0, started + 2 * count / copied - time.monotonic()))
    return format_speed(count / (time.monotonic() - started), copied)


def under_load(testbed, work):
    """Run @work under a load of 100,000 records/s; report its result and the append latency before and during it.

    The latency is the median of the per-second p99 values, because a single disk stall would dominate an
    overall p99.
    The worst second is reported too.
    """
    cluster, row, *_ = testbed
    report = cluster.directory / "load.json"
    with subprocess.Popen(
        [
            harness.program().with_name("pyralog-load"),
            f"--cluster={cluster.nodes[row['leader']].client}",
            f"--topic={nodes.TOPIC}",
            "--rate=100000",
            "--batch=100",
            "--threads=4",
            f"--report={report}",
            f"--duration={SETTLE_SECONDS + 2 * LOADED_SECONDS}s",
        ],
        stdout=subprocess.DEVNULL,
    ) as load:
        started = SETTLE_SECONDS + LOADED_SECONDS
        until = time.monotonic() + started
        while time.monotonic() < until:  # Poll as during the catch-up, since polling also uses CPU.
            time.sleep(POLL_SECONDS)
            end_at(cluster, row["leader"], row["log"])
        since = time.monotonic()
        speed = work(*testbed, lambda: load.poll() is None)
        ended = started + max(1, round(time.monotonic() - since))
    if load.returncode != 0:
        raise harness.ClusterError(f"pyralog-load ended with {load.returncode}")
    seconds = [second["p99_ns"] / 1e6 for second in json.loads(report.read_text())["append"]["over_time"]]
    before, during = seconds[SETTLE_SECONDS:started], seconds[started:ended]
    usual, now = statistics.median(before), statistics.median(during)
    return (
        f"{speed}; p99 {usual:.2f} ms before and {now:.2f} meanwhile, {now / usual:.2f} times; "
        f"in the worst second {max(before):.1f} and {max(during):.1f}"
    )


def kill_idle(options):
    """kill -9 of the leader of an idle cluster, which sends fewer heartbeats. Target: as fast as `kill`"""
    found = []
    with harness.Cluster(3, options.settings, with_proxy=False) as cluster:
        cluster.start()
        clients.create_topic(cluster, TOPIC, 1)
        for _ in range(options.runs):
            time.sleep(4 * QUIET_S + random.random() * QUIET_S)
            row = clients.find_partition(cluster, TOPIC, 0)
            probers = [Prober(cluster, number, row["log"]) for number in cluster.nodes if number != row["leader"]]
            killed_at = time.monotonic()
            cluster.nodes[row["leader"]].kill()
            for prober in probers:
                prober.start()
            first = harness.wait_for("a new leader takes writes", lambda: [one for prober in probers for one in prober.acknowledged[:1]])
            found.append(min(first)[0] - killed_at)
            for prober in probers:
                prober.stopping.set()
            cluster.launch(row["leader"])
            cluster.wait_ready()
    return summarize(found)


def cpu_seconds(process):
    """Return the processor time that @process has taken."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def rss_mb(process):
    """Return the memory of @process, in MB."""
    for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
        if line.startswith("VmRSS"):
            return int(line.split()[1]) / 1000
    return 0


def idle_cost(options, count, partitions):
    """Report the highest memory and CPU use among @count idle nodes."""
    with harness.Cluster(count, options.settings, with_proxy=False) as cluster:
        cluster.start()
        if partitions:
            clients.create_topic(cluster, TOPIC, partitions)
        time.sleep(IDLE_SECONDS / 2)
        processes = [node.process for node in cluster.nodes.values()]
        before = [cpu_seconds(process) for process in processes]
        time.sleep(IDLE_SECONDS)
        shares = [(cpu_seconds(process) - old) / IDLE_SECONDS for process, old in zip(processes, before)]
        return f"{max(map(rss_mb, processes)):.1f} MB RSS, {100 * max(shares):.2f} % of a core (the most of {count} nodes)"


def idle(options):
    """an idle single node. Target: < 30 MB"""
    return idle_cost(options, 1, 0)


def idle_three(options):
    """an idle node in a cluster of three. Target: < 30 MB"""
    return idle_cost(options, 3, 0)


def idle_many(options):
    """a node in a cluster of three with 1,000 idle partitions. Target: < 1 % of a core"""
    return idle_cost(options, 3, MANY_PARTITIONS)


SCENARIOS = [
    kill,
    kill_idle,
    pause,
    cut,
    client_kill,
    client_pause,
    client_cut,
    client_isolate,
    move,
    stop,
    calm,
    catch_up,
    catch_up_loaded,
    catch_up_apart,
    catch_up_bare,
    idle,
    idle_three,
    idle_many,
]
