# SPDX-License-Identifier: Apache-2.0
"""The experiments behind rows D1 to D4: one node on a modeled disk (test/harness/modeled_disk.py). bench/run calls measure().

Each run of each side starts a new server on a new disk, and measures the load there. For the figures of a used node, it then
measures the load again with a new topic. Before that, the node has taken more than its disk can write for one or two runs.
"""

import collections
import contextlib
import statistics
import tempfile
import time
from pathlib import Path

import apache_kafka
import modeled_disk
from cluster import tail
from common import programs
from peers import kafka

MODELS = {"volume": modeled_disk.VOLUME, "card": modeled_disk.CARD}
SIDES = {"io_uring": kafka.OURS, "POSIX backend": kafka.POSIX, "Kafka": kafka.UNSYNCED, "synced Kafka": kafka.SYNCED}
NEW, USED = "new", "used"
SECONDS, LEAD_IN_SECONDS, PARTITIONS = 60, 20, 16
OVERLOAD, RECORD_BYTES = 1.25, 1000  # The producer offers this multiple of the device's rate.
TRICKLE_PER_S, TRICKLE_BYTES, SYNC_INTERVAL_MS, IDLE_CONSUMERS = 10, 200, 10_000, 10
# D4 produces at a fifth of the device's rate. A partition rolls every 21 s, and retention deletes its previous segment soon after.
PACED_SHARE, PACED_PARTITIONS, RETENTION = 0.2, 4, {"segment.bytes": str(16 << 20), "retention.bytes": str(1 << 20)}
# A server has written what it had deferred once the device has been nearly idle for QUIET_SECONDS.
QUIET_SECONDS, QUIET_SHARE, SAMPLE_SECONDS = 2, 0.1, 0.25
SECONDS_PER_DAY = 86400


class Node:
    """The server of @side on the new @disk. Each public method is a load, which returns its figures by name."""

    def __init__(self, clients, side, servers, disk):
        self.clients, self.side, self.servers, self.disk = clients, side, servers, disk
        self.seconds = clients.options.seconds or SECONDS

    @contextlib.contextmanager
    def _topic(self, partition_count, configs=None):
        configs = ({"flush.messages": "1"} if self.side == kafka.SYNCED else {}) | (configs or {})
        with self.servers.topic(partition_count, configs) as topic:
            self._drain()
            yield topic
        self.disk.trim()

    def _drain(self):
        """Sync the file system, and wait for the writes that the server has deferred. Return how long the device was busy with both."""
        begin = time.monotonic()
        self.disk.sync()
        end = time.monotonic()
        while time.monotonic() < end + QUIET_SECONDS:
            before = self.disk.counts()
            time.sleep(SAMPLE_SECONDS)
            if (self.disk.counts() - before).written_bytes > QUIET_SHARE * SAMPLE_SECONDS * self.disk.model.bytes_per_s:
                end = time.monotonic()
        self.disk.sync()
        return end - begin

    def _requests(self, counts, seconds):
        return {"requests_per_s": round((counts.reads + counts.writes) / seconds, 1), "flushes_per_s": round(counts.flushes / seconds, 1)}

    def _throughput(self, payload_bytes, seconds, before, more):
        """Return the figures of a load that was acknowledged after @seconds. The device had the counts @before it."""
        seconds += self._drain()
        counts = self.disk.counts() - before
        more = more | self._requests(counts, seconds)
        return {
            "rate": more
            | kafka.figure(payload_bytes / seconds, "bytes/s")
            | {"against": "the device", "against_value": self.disk.model.bytes_per_s},
            "bytes written per byte": more | kafka.figure(counts.written_bytes / payload_bytes, "bytes/byte"),
        }

    def _steady(self, topic, *load):
        """Run a @load of DiskLoad.java after a lead-in. Return its results, and what the device has received meanwhile."""
        self.clients.ask_java(self.servers.bootstrap, topic, min(self.seconds, LEAD_IN_SECONDS), self.seconds, *load)
        before = self.disk.counts()
        self.clients.ask_java()
        counts = self.disk.counts() - before
        return self.clients.ask_java() | self._requests(counts, self.seconds), counts

    def _per_day(self, topic, *load):
        line, counts = self._steady(topic, *load)
        return {"written per day": line | kafka.figure(counts.written_bytes / self.seconds * SECONDS_PER_DAY / 1e9, "GB")}

    def bulk(self):
        with self._topic(PARTITIONS) as topic:
            before = self.disk.counts()
            figures = self.clients.client(self.servers, topic, "bulk, 1 KB", self.seconds)
            return self._throughput(figures["all records"]["value"] * RECORD_BYTES, figures["total time"]["value"], before, {})

    def overload(self, kind, configs=None):
        rate = round(OVERLOAD * self.disk.model.bytes_per_s / RECORD_BYTES)
        with self._topic(PARTITIONS, configs) as topic:
            before = self.disk.counts()
            self.clients.ask_java(self.servers.bootstrap, topic, 0, self.seconds, "produce", rate, RECORD_BYTES, kind)
            begin, before_ns = time.monotonic(), kafka.cpu_ns_of(self.clients.java.pid)
            self.clients.ask_java()
            cores = (kafka.cpu_ns_of(self.clients.java.pid) - before_ns) / 1e9 / self.seconds
            payload_bytes = self.clients.ask_java()["bytes"]
            return self._throughput(payload_bytes, time.monotonic() - begin, before, {"client_cores": round(cores, 2)})

    def wear_in(self):
        """Make the node a used one. With the sync policy `batch`, all records pass through the WAL, which then has all its files."""
        for _ in range(2):
            self.overload("random", None if self.servers.is_kafka else {"pyralog.sync": "batch"})

    def trickle(self, has_sync_interval):
        configs = {"flush.ms": str(SYNC_INTERVAL_MS)}
        if not self.servers.is_kafka:
            configs = {"pyralog.sync": "batch", "pyralog.sync.interval.ms": str(SYNC_INTERVAL_MS)}
        with self._topic(1, configs if has_sync_interval else None) as topic:
            return self._per_day(topic, "produce", TRICKLE_PER_S, TRICKLE_BYTES, "random")

    def idle(self):
        with self._topic(1) as topic:
            return self._per_day(topic, "idle", IDLE_CONSUMERS)

    def paced(self):
        bytes_per_s = PACED_SHARE * self.disk.model.bytes_per_s
        tail.fill(self.disk.place / "durable")
        with self._topic(PACED_PARTITIONS, RETENTION) as topic:
            bare_ms = statistics.median(tail.durable_writes(self.disk.place / "durable", bytes_per_s / 4, 3))  # They must not queue.
            # With its headers, a record has the size of the bare write. It exceeds batch.size, so the producer does not linger.
            line, _ = self._steady(topic, "produce", round(bytes_per_s / tail.BATCH_BYTES), tail.BATCH_BYTES - 200, "random")
        return {"p99": line | kafka.figure(line["p99"], "us") | {"against": "a bare durable write", "against_value": round(1000 * bare_ms)}}


def run_side(clients, side, experiment, ages):
    """Run @experiment on a new server of @side, and return its figures for each of @ages."""
    model, name, *arguments = experiment
    with contextlib.ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=clients.directory)))
        disk = stack.enter_context(contextlib.closing(modeled_disk.ModeledDisk(place / "disk", MODELS[model])))
        servers = stack.enter_context(kafka.Servers(kafka.UNSYNCED if side == kafka.SYNCED else side, 1, disk.place))
        servers.cluster.launch()
        node, figures = Node(clients, side, servers, disk), {}
        if NEW in ages:
            figures[NEW] = getattr(node, name)(*arguments)
        if USED in ages:
            if NEW not in ages or name not in ("bulk", "overload"):
                node.wear_in()
            figures[USED] = getattr(node, name)(*arguments)
        return figures


def measure(entries, options, build, log):
    """Run the experiments of @entries. Yield each entry with its runs, like kafka.measure()."""
    apache_kafka.install()
    programs.execute(["ninja", "-C", build, modeled_disk.PROGRAM])
    groups = collections.defaultdict(list)
    for entry in entries:
        groups[entry["on_disk"]].append(entry)
    with contextlib.closing(kafka.Clients(options, build)) as clients:
        clients.use_java("DiskLoad.java")
        for experiment, group in groups.items():
            runs = {entry["side"]: [] for entry in group}
            for number in range(options.runs):
                for side, figures in runs.items():
                    log(f"{group[0]['row']}: {', '.join(map(str, experiment))}: {side}: run {number + 1}")
                    figures.append(run_side(clients, SIDES[side], experiment, {entry["age"] for entry in group if entry["side"] == side}))
            for entry in group:
                yield entry, [(figures[entry["age"]][entry["figure"]] | {"sync": entry["sync"]}, None) for figures in runs[entry["side"]]]
