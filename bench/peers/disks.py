# SPDX-License-Identifier: Apache-2.0
"""The experiments behind rows C1 to C6, D3 and D4: nodes on modeled disks (test/harness/modeled_disk.py). bench/run calls measure().

Each run starts a new server on a new disk. A used node has first taken more than its disk can write for two runs, with topics that
were then deleted.
"""

import collections
import concurrent.futures
import contextlib
import functools
import itertools
import statistics
import time

import apache_kafka
import modeled_disk
import preload
from cluster import tail
from common import programs
from compat.programs import RELEASES, build_commit
from peers import kafka

MODELS = {
    "volume": modeled_disk.VOLUME._replace(size_bytes=100 << 30),
    "small volume": modeled_disk.VOLUME._replace(size_bytes=12 << 30),
    "card": modeled_disk.CARD,
}
SIDES = {"io_uring": kafka.OURS, kafka.POSIX: kafka.POSIX, kafka.UNSYNCED: kafka.UNSYNCED} | dict.fromkeys(RELEASES, kafka.OURS)
# Where an experiment runs: each node has its own disk, and believes that it has that many cores. It may have a second disk for its WAL.
Cell = collections.namedtuple("Cell", "model nodes partitions cores has_wal_disk", defaults=(1, 16, 2, False))
# A key of SIDES, NEW or USED, and a method of Nodes with its arguments.
Trial = collections.namedtuple("Trial", "cell side age load")
# Two cores cannot fill three volumes, so their time passes this much more slowly. The figures are converted back.
CLUSTER_SLOWDOWN = 4
NEW, USED = "new", "used"
LEAD_IN_SECONDS = 20
PRODUCERS = 4  # With so many, their requests in flight do not limit the rate.
OVERLOAD, RECORD_BYTES = 1.25, 1000  # The producer offers this multiple of the device's rate.
TRICKLE_PER_S, TRICKLE_BYTES, SYNC_INTERVAL_MS, IDLE_CONSUMERS = 10, 200, 10_000, 10
# D4 produces at a fifth of the device's rate. A partition rolls every 21 s, and retention deletes its previous segment soon after.
PACED_SHARE, PACED_PARTITIONS, RETENTION = 0.2, 4, {"segment.bytes": str(16 << 20), "retention.bytes": str(1 << 20)}
# C5 offers this share of the device's rate, and C6 this many bytes per second.
OFFERED_SHARE, LIGHT_BYTES_PER_S = 0.3, 5_000_000
# A server has written what it had deferred once the device has been nearly idle for QUIET_SECONDS.
QUIET_SECONDS, QUIET_SHARE, SAMPLE_SECONDS = 2, 0.1, 0.25
SECONDS_PER_DAY = 86400


class Nodes:
    """The @servers, on new disks whose time is slowed by @slowdown. Each public method is a load, which returns its figures by
    name. The figures of disks are per node, and add up its disks."""

    def __init__(self, clients, servers, cell, slowdown, seconds):
        self.clients, self.servers, self.cell, self.slowdown, self.seconds = clients, servers, cell, slowdown, seconds
        self.model = servers.disks[0].model

    def _counts(self):
        totals = map(sum, zip(*(disk.counts() for disk in self.servers.disks)))
        return modeled_disk.Counts(*(total / self.cell.nodes for total in totals))

    def _sync(self):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(modeled_disk.ModeledDisk.sync, self.servers.disks))

    @contextlib.contextmanager
    def _topic(self, partition_count, configs=None):
        with self.servers.topic(partition_count, configs) as topic:
            self._drain()
            yield topic
        for disk in self.servers.disks:
            disk.trim()

    def _drain(self):
        """Sync the file systems, and wait for the writes that the servers have deferred. Return how long the devices were busy with both."""
        begin = time.monotonic()
        self._sync()
        end = time.monotonic()
        while time.monotonic() < end + QUIET_SECONDS:
            before = self._counts()
            time.sleep(SAMPLE_SECONDS)
            if (self._counts() - before).written_bytes > QUIET_SHARE * SAMPLE_SECONDS * self.model.bytes_per_s:
                end = time.monotonic()
        self._sync()
        return end - begin

    def _requests(self, counts, seconds):
        seconds /= self.slowdown
        return {
            "requests_per_s": round((counts.reads + counts.writes) / seconds, 1),
            "flushes_per_s": round(counts.flushes / seconds, 1),
            "busy": round(counts.busy_ns / 1e9 / self.slowdown / seconds, 2),
        }

    def _throughput(self, payload_bytes, seconds, before, more):
        """Return the figures of a load that was acknowledged after @seconds. The devices had the counts @before it."""
        seconds += self._drain()
        counts = self._counts() - before
        more = more | self._requests(counts, seconds)
        return {
            "rate": more
            | kafka.figure(payload_bytes / seconds * self.slowdown, "bytes/s")
            | {"against": "the device", "against_value": self.model.bytes_per_s * self.slowdown},
            "bytes written": more | kafka.figure(counts.written_bytes / payload_bytes, "per byte"),
        }

    def _steady(self, topic, *load):
        """Run a @load of DiskLoad.java after a lead-in. Return its results, and what the devices have received meanwhile."""
        self.clients.ask_java(self.servers.bootstrap, topic, min(self.seconds, LEAD_IN_SECONDS), self.seconds, *load)
        before = self._counts()
        self.clients.ask_java()
        counts = self._counts() - before
        line = self.clients.ask_java()
        latencies = {name: line[name] / self.slowdown for name in ("p50", "p99", "worst") if name in line}
        return line | latencies | self._requests(counts, self.seconds), counts

    def _per_day(self, topic, *load):
        line, counts = self._steady(topic, *load)
        return {"written": line | kafka.figure(counts.written_bytes / self.seconds * SECONDS_PER_DAY / 1e9, "GB/day")}

    def bulk(self):
        with self._topic(self.cell.partitions) as topic:
            before = self._counts()
            figures = self.clients.client(self.servers, topic, "bulk, 1 KB", self.seconds)
            return self._throughput(figures["all records"]["value"] * RECORD_BYTES, figures["total time"]["value"], before, {})

    def overload(self, kind, producers=PRODUCERS, configs=None):
        rate = round(OVERLOAD * self.model.bytes_per_s / RECORD_BYTES)
        with self._topic(self.cell.partitions, configs) as topic:
            self.clients.ask_java(self.servers.bootstrap, topic, 0, self.seconds, "pipe", rate, RECORD_BYTES, kind, producers)
            before, begin, before_ns = self._counts(), time.monotonic(), kafka.cpu_ns_of(self.clients.java.pid)
            self.clients.ask_java()
            cores = (kafka.cpu_ns_of(self.clients.java.pid) - before_ns) / 1e9 / self.seconds
            payload_bytes = self.clients.ask_java()["bytes"]
            return self._throughput(payload_bytes, time.monotonic() - begin, before, {"client_cores": round(cores, 2)})

    def wear_in(self):
        """Make the nodes used ones. With the sync policy `batch`, all records pass through the WAL, which then has all its files."""
        for _ in range(2):
            self.overload("random", 1, None if self.servers.is_kafka else {"pyralog.sync": "batch"})

    def offered(self):
        """Return the latency from the producers to the consumer, while retention deletes."""
        rate = round(OFFERED_SHARE * self.model.bytes_per_s / RECORD_BYTES)
        retention = {name: str(int(value) * self.slowdown) for name, value in kafka.RETENTION.items()}
        with self._topic(self.cell.partitions, retention) as topic:
            line, _ = self._steady(topic, "pipe", rate, RECORD_BYTES, "random", PRODUCERS)
        return {"p99": line | kafka.figure(line["p99"] / 1000, "ms")}

    def light(self):
        with self._topic(self.cell.partitions) as topic:
            line, counts = self._steady(topic, "pipe", LIGHT_BYTES_PER_S // self.slowdown // RECORD_BYTES, RECORD_BYTES, "random", 1)
        return {
            "requests": line | kafka.figure(line["requests_per_s"], "per second"),
            "bytes written": line | kafka.figure(counts.written_bytes / line["bytes"], "per byte"),
        }

    def trickle(self, has_sync_interval):
        configs = {"pyralog.sync": "batch", "pyralog.sync.interval.ms": str(SYNC_INTERVAL_MS)}
        with self._topic(1, configs if has_sync_interval else None) as topic:
            return self._per_day(topic, "produce", TRICKLE_PER_S, TRICKLE_BYTES, "random")

    def idle(self):
        with self._topic(1) as topic:
            return self._per_day(topic, "idle", IDLE_CONSUMERS)

    def paced(self):
        bytes_per_s = PACED_SHARE * self.model.bytes_per_s
        tail.fill(self.servers.disks[0].place / "durable")
        with self._topic(PACED_PARTITIONS, RETENTION) as topic:
            bare_ms = statistics.median(
                tail.durable_writes(self.servers.disks[0].place / "durable", bytes_per_s / 4, 3)
            )  # They must not queue.
            # With its headers, a record has the size of the bare write. It exceeds batch.size, so the producer does not linger.
            line, _ = self._steady(topic, "produce", round(bytes_per_s / tail.BATCH_BYTES), tail.BATCH_BYTES - 200, "random")
        return {"p99": line | kafka.figure(line["p99"], "us") | {"against": "a bare durable write", "against_value": round(1000 * bare_ms)}}


def run_trials(clients, trials, seconds):
    """Run @trials, which differ only in their loads, on one new server. Return the figures of each."""
    cell, side, age, _ = trials[0]
    slowdown = clients.options.slowdown or (CLUSTER_SLOWDOWN if cell.nodes > 1 else 1)
    mount = functools.partial(modeled_disk.ModeledDisk, model=MODELS[cell.model].slowed(slowdown))
    settings = dict(clients.options.settings)
    if cell.has_wal_disk:
        settings["storage.wal.dir"] = lambda node: str(node.directory / "wal")
    with kafka.Servers(SIDES[side], cell.nodes, clients.directory, mount=mount, overrides=settings) as servers:
        for node in servers.cluster.nodes.values() if cell.has_wal_disk else ():
            servers.disks.append(mount(node.directory / "wal"))
            servers.cluster.disks[node.number, "wal"] = servers.disks[-1]  # The cluster closes it.
        for node in () if servers.is_kafka else servers.cluster.nodes.values():
            preload.give(node, preload.CORES % cell.cores)
            node.program = build_commit(RELEASES[side], "release") if side in RELEASES else None
            if side == "0.3.0":  # It refuses a directory that is not empty.
                (node.directory / "data" / "lost+found").rmdir()
        servers.cluster.launch()
        nodes = Nodes(clients, servers, cell, slowdown, seconds)
        if age == USED:
            nodes.wear_in()
        return {trial: getattr(nodes, trial.load[0])(*trial.load[1:]) for trial in trials}


def measure(entries, options, build, log):
    """Run the experiments of @entries. Yield each entry with its runs, like kafka.measure()."""
    apache_kafka.install()
    programs.execute(["ninja", "-C", build, modeled_disk.PROGRAM])
    wanted = dict.fromkeys(entry[name] for entry in entries for name in ("on_disk", "peer_on_disk") if name in entry)
    results = collections.defaultdict(dict)  # The figures of each trial, by the number of the run.
    with contextlib.closing(kafka.Clients(options, build)) as clients:
        clients.use_java("DiskLoad.java")
        log("warming up the Java client")  # Otherwise the first server would be measured while the client compiles.
        run_trials(clients, [Trial(Cell("volume"), "io_uring", NEW, ("overload", "random"))], options.seconds or LEAD_IN_SECONDS // 2)
        for entry in entries:
            ours, theirs = entry["on_disk"], entry.get("peer_on_disk")
            for number, trial in itertools.product(range(entry["runs"]), filter(None, (ours, theirs))):
                if trial not in results[number]:
                    log(f"{entry['row']}: {entry['case']}: {trial.side}: run {number + 1}")
                    # Wearing a node in takes long, so the loads for a used node share one.
                    trials = [other for other in wanted if other[:3] == trial[:3]] if trial.age == USED else [trial]
                    results[number] |= run_trials(clients, trials, entry["seconds"])
            figure, sync = entry["figure"], {"sync": entry.get("sync", "always")}
            yield entry, [(results[run][ours][figure] | sync, theirs and results[run][theirs][figure]) for run in range(entry["runs"])]
