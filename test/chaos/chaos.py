#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Chaos test: runs real nodes under load and faults, then checks that no data was lost.

    chaos.py                               run one round of a minute
    chaos.py --seconds 7200 --resume FILE  continue the run in FILE until it totals two hours
    chaos.py --kills 1000 --faults kill,kill_again --resume FILE
    chaos.py --seed 4711                   repeat the round with that seed

Each round starts a new cluster whose settings, load and faults are derived from a seed. Producers and consumers
(harness/clients.py) record their operations while faults.py injects faults. At the end all faults are healed, and
every partition must accept writes, every replica must serve the whole log, and every node must shut down cleanly.
checker.py then checks the histories and the data files. Kafka clients and the clients of a served table run
alongside, and have their own checks (kafka_load.py, table_load.py). A long outage with a healthy verdict fails the round
too (outages.py).

The files of a failed round are kept in build/chaos/SEED/. Timing is not deterministic, so a seed reproduces a bug
often but not always.
"""

import argparse
import collections
import json
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import clients
import disk_faults
import faults
import harness
import kafka_load
import outages
import reassigner
import table_load
import tiering

HERE = Path(__file__).resolve().parent
ROUND_SECONDS = 60
RECOVERY_SECONDS_MAX = 60
CHECK_SECONDS_MAX = 900
MIB = 1 << 20
# Scrub fast enough to find corruption in unread data before the round ends.
SCRUB = {"storage.scrub.bytes_per_s": 64 * MIB, "storage.scrub.interval_ms": 2000}
KEEP_MS = 8000
TOMBSTONE_MS = 1000  # Short enough for tombstones to be purged while a node is away.
COMPACTION_COUNTS = re.compile(r"(\d+) (records compacted|tombstones purged|readers restarted)")  # In the checker's report.
FORCE_AFTER_SECONDS = 8  # Wait this long for a partition before running `pyralog why`.
# Topics that may lose records: (producer class, topic settings, properties for the checker).
LOSSY_TOPICS = {
    "news": (clients.Producer, {"retention.ms": KEEP_MS, "segment.bytes": 32 << 10}, {"keep_ms": KEEP_MS}),
    "states": (
        clients.KeyedProducer,
        {"cleanup.policy": "compact", "segment.bytes": 32 << 10, "delete.retention.ms": TOMBSTONE_MS},
        {"is_compacted": True, "tombstone_ms": TOMBSTONE_MS},
    ),
    reassigner.RELAXED_TOPIC: (
        clients.RelaxedProducer,
        {"pyralog.sync": "batch", "pyralog.sync.interval.ms": 20, "segment.bytes": 32 << 10},
        {},
    ),
}


class Round:
    """One cluster, from its start to the final check."""

    def __init__(self, seed, options):
        self.seed, self.options, self.rng = seed, options, random.Random(seed)
        self.directory = options.directory / str(seed)
        self.counts, self.recoveries = collections.Counter(), []
        self.topic, self.partitions, self.topics = "orders", self.rng.randrange(1, 4), options.topics
        self.logs = [
            (topic, number)
            for topic in self.topics
            if topic not in (kafka_load.TOPIC, table_load.TOPIC)
            for number in range(self.partitions if topic == self.topic else 1)
        ]
        self.places, self.forced_at, self.kafka, self.table, self.store = {}, 0, None, None, None
        self.producers, self.consumers, self.cluster, self.notes, self.disks = [], [], None, None, None
        self.outages = outages.Watcher(self.progress, lambda: disk_faults.pyralog(self.cluster, "why")[0] == 0)

    def progress(self):
        """Return the number of acknowledged writes of each partition."""
        counts = collections.Counter()
        for client in self.producers:
            counts[client.log_name] += client.acknowledged
        return counts

    def build(self):
        """Create the cluster and its topics, and start the clients."""
        nodes = self.options.nodes or self.rng.choice((3, 3, 4, 5))
        settings = {
            "storage.segment_config.max_size": self.rng.choice((MIB // 16, MIB, 8 * MIB)),
            "storage.wal.file_bytes": self.rng.choice((MIB, 16 * MIB)),
            **SCRUB,
            **self.options.settings,
        }
        if self.options.store:
            self.store = tiering.Store(self.options.store, self.directory / "store")
            settings = self.store.settings | settings
        small = {}
        if self.options.small_disks and self.seed % self.options.small_disks == 0:
            settings["storage.wal.file_bytes"] = MIB
            small = {self.rng.randrange(1, nodes + 1): faults.SMALL_DISK_BYTES}
        self.cluster = harness.Cluster(nodes, settings, small, keep=self.directory / "cluster", is_secure=self.options.secure)
        self.disks = disk_faults.Disks(self.cluster)
        self.notes = clients.history.Recorder(self.directory / "faults.jsonl", "faults")
        self.cluster.start()
        if self.options.secure:
            self.cluster.security.add_users(self.cluster, "kafka", "tables")
        clients.create_topic(self.cluster, self.topic, self.partitions)
        for number in range(self.partitions):
            self.load(self.topic, number, clients.Producer)
        self.producers.append(self.client(clients.Producer, "plain", self.topic, 0, has_id=False, window=3))
        self.consumers.append(self.client(clients.Consumer, "quorum", self.topic, 0, level="quorum"))
        if self.store:
            self.consumers.append(self.client(tiering.Historian, "history", self.topic, 0, level="local"))
        for topic, (kind, settings, limits) in LOSSY_TOPICS.items():
            if topic in self.topics:
                clients.create_topic(self.cluster, topic, 1, settings)
                self.notes.about(f"{topic}-0", **limits)
                self.load(topic, 0, kind)
        for client in self.producers + self.consumers:
            client.start()
        if kafka_load.TOPIC in self.topics:
            clients.create_topic(self.cluster, kafka_load.TOPIC, kafka_load.PARTITION_COUNT)
            self.kafka = kafka_load.Load(self.cluster, self.directory, self.seed)
        if table_load.TOPIC in self.topics:
            self.table = table_load.Load(self.cluster, self.directory, self.seed)
        if self.store:
            tiering.enable(self.cluster, self.topics)

    def load(self, topic, number, kind):
        """Add two producers of class @kind and two consumers for a partition."""
        self.producers += [
            self.client(kind, "steady", topic, number, window=1),
            self.client(kind, "busy", topic, number, window=self.rng.randrange(2, 9), bytes_max=3000),
        ]
        self.consumers += [self.client(clients.Consumer, level, topic, number, level=level) for level in ("leader", "local")]
        if kind is clients.KeyedProducer:
            self.consumers.append(self.client(clients.Rescanner, "rescan", topic, number, level="local"))

    def client(self, kind, name, topic, number, **options):
        return kind(self.cluster, f"{name}-{topic}-{number}", topic, number, self.directory, self.seed, **options)

    def note(self, text):
        self.notes.note(text)
        self.notes.flush()
        if self.options.verbose:
            print(f"  {time.strftime('%H:%M:%S')} {text}", flush=True)

    def cycle(self):
        """Inject one or more faults, wait, and heal them. Usually also wait for recovery."""
        kills = 0
        for fault in faults.choose(self):
            victims = fault(self)
            self.counts[fault.__name__] += bool(victims)
            if victims:
                self.note(f"{fault.__name__}: {' '.join(map(str, victims))}")
            kills += fault in faults.KILLS and bool(victims)
        self.counts["kill cycles"] += kills > 0
        time.sleep(self.rng.choice((0, 0.1, 0.5, 3, 4, 5)) * self.rng.random())  # Some faults outlast the silence timeout.
        for node in self.cluster.nodes.values():
            if node.process:
                node.must_run()
        faults.heal(self.cluster)
        if self.store:
            self.store.heal()
        self.note("healed")
        if self.rng.random() < 0.7:
            self.recover()

    def recover(self):
        """Wait until every producer has a write acknowledged that it started after the faults."""
        begun = time.monotonic()
        healed_ns = time.monotonic_ns()

        def is_healthy():
            self.clients_must_live()
            self.force_if_stuck(begun)
            return all(client.last_begun_ns > healed_ns for client in self.producers)

        try:
            harness.wait_for("every partition accepts writes again", is_healthy, RECOVERY_SECONDS_MAX)
        except harness.ClusterError as trouble:
            late = [f"{client.name} ({client.trouble})" for client in self.producers if client.last_begun_ns <= healed_ns]
            raise harness.ClusterError(f"{trouble}: {', '.join(late)}\n{disk_faults.pyralog(self.cluster, 'why')[1]}") from None
        self.recoveries.append(time.monotonic() - begun)
        if self.kafka:
            self.kafka.recover(healed_ns)
        if self.table:
            self.table.recover(healed_ns)

    def force_if_stuck(self, healed):
        """Force a reconfiguration if replicas still wait for a lost disk long after time @healed."""
        if reassigner.RELAXED_TOPIC in self.topics and time.monotonic() > max(healed, self.forced_at) + FORCE_AFTER_SECONDS:
            self.forced_at = time.monotonic()
            if node := self.disks.force_reconfigure(reassigner.RELAXED_TOPIC):
                self.counts["forced elections"] += 1
                self.note(f"{reassigner.RELAXED_TOPIC} was reconfigured without the lost replica on node {node}")

    def all_ready(self):
        return all(node.is_ready() for node in self.cluster.nodes.values())

    def clients_must_live(self):
        for client in self.producers + self.consumers + [self.outages]:
            if client.problem:
                raise harness.ClusterError(client.problem)

    def finish(self):
        """Read every replica to its end, stop all nodes, and run the checker."""
        faults.heal(self.cluster)
        harness.wait_for("all nodes are ready", self.all_ready)
        self.recover()
        if len(self.cluster.nodes) >= faults.QUORUM_NODES:
            self.places = reassigner.settle(self.cluster, self.rng, self.topics)
            self.disks.settle()
        self.outages.stopping.set()
        self.outages.join()
        for client in self.producers + self.consumers:
            client.stopping.set()
        for client in self.producers + self.consumers:
            client.join()
        self.clients_must_live()
        if self.kafka:
            self.counts.update(self.kafka.finish())
        if self.table:
            self.counts.update(self.table.finish(self.holders))
            if self.options.table_histories:
                shutil.copy(self.table.history, self.options.table_histories / f"{self.seed}.txt")
        self.counts["acknowledged"] = sum(client.acknowledged for client in self.producers)
        for log in self.logs:
            if self.store and log[0] == self.topic:
                tiering.await_uploads(self.cluster.nodes[node].data / "{}-{}".format(*log) for node in self.holders(log))
            end = self.read_all(log, "leader", None, 0)
            for node in self.holders(log):
                self.read_all(log, "local", node, end)
        self.cluster.stop()
        self.check()

    def read_all(self, log, level, node, end):
        """Read a partition to its end, and at least to offset @end. Return the end offset."""
        reader = self.client(clients.FinalReader, f"final-{level}-{node or 'any'}", *log, level=level, node=node, end=end)
        reader.start()
        reader.join()
        if not reader.is_done:
            raise harness.ClusterError(
                f"{reader.log_name}: {level} reader of node {node or 'any'} stopped at {reader.position}, "
                f"the log's end is {end}: {reader.problem or reader.trouble or 'timed out'}"
            )
        return reader.end

    def holders(self, log):
        """Return the nodes that should host a partition."""
        return self.places.get("{}-{}".format(*log)) or list(self.cluster.nodes)

    def check(self):
        if reassigner.RELAXED_TOPIC in self.topics:
            crashes = [(at, node.number) for node in self.cluster.nodes.values() for at in node.crashes_ns]
            self.notes.about(f"{reassigner.RELAXED_TOPIC}-0", crashes=crashes)
            self.notes.flush()
        words = [sys.executable, HERE / "checker.py", *sorted(self.directory.glob("*.jsonl"))]
        for log in self.logs:
            name = "{}-{}".format(*log)
            words += ["--replicas", name, *(self.cluster.nodes[node].data / name for node in self.holders(log))]
        done = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=CHECK_SECONDS_MAX, check=False)
        self.note(done.stdout.strip())
        if done.returncode != 0:
            raise harness.ClusterError(done.stdout.strip())
        for count, what in COMPACTION_COUNTS.findall(done.stdout):
            self.counts[what] += int(count)
        self.counts["installs"] = sum(
            node.log.read_text(errors="replace").count("segments_installed") for node in self.cluster.nodes.values()
        )
        self.compare_directories()

    def compare_directories(self):
        """Check that the offline tools accept the data directories, which the checker has found correct."""
        directories = [node.data for node in self.cluster.nodes.values()]
        for pair in zip(directories, directories[1:]):
            done = subprocess.run(
                [harness.program(), "log", "verify", *pair], capture_output=True, text=True, timeout=CHECK_SECONDS_MAX, check=False
            )
            if done.returncode != 0:
                raise harness.ClusterError(done.stdout + done.stderr)

    def run(self, is_over):
        """Inject faults until @is_over returns true. Return the round's results, including any failure."""
        shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir(parents=True)
        begun, problem = time.monotonic(), ""
        try:
            self.build()
            self.recover()
            self.outages.start()
            while not is_over(self, time.monotonic() - begun):
                self.cycle()
            self.finish()
        except (harness.ClusterError, TimeoutError, subprocess.SubprocessError) as trouble:
            problem = str(trouble)
            if self.cluster:
                problem += "\n" + self.cluster.log_tail()
            self.note(problem)
        finally:
            for client in self.producers + self.consumers + [self.outages]:
                client.stopping.set()
            if self.kafka:
                self.kafka.close()
            if self.table:
                self.table.close()
            if self.store:
                self.store.close()
            if self.cluster:
                self.cluster.close()
        if not problem:
            shutil.rmtree(self.directory)
        return {
            "seed": self.seed,
            "problem": problem,
            "seconds": round(time.monotonic() - begun, 1),
            "nodes": len(self.cluster.nodes) if self.cluster else 0,
            "counts": dict(self.counts),
            "recovery_s": sorted(round(seconds, 3) for seconds in self.recoveries),
        }


class Results:
    """The results of all rounds, saved in a file so that an interrupted run can be resumed."""

    def __init__(self, path):
        self.path, self.rounds = path, []
        if path and path.exists():
            self.rounds = json.loads(path.read_text())

    def add(self, result):
        self.rounds.append(result)
        if self.path:
            self.path.with_suffix(".new").write_text(json.dumps(self.rounds, indent=1))
            self.path.with_suffix(".new").replace(self.path)

    def count(self):
        return sum((collections.Counter(result["counts"]) for result in self.rounds), collections.Counter())

    def seconds(self):
        return sum(result["seconds"] for result in self.rounds)

    def failed(self):
        return [result["seed"] for result in self.rounds if result["problem"]]

    def summary(self):
        count, failed = self.count(), self.failed()
        text = (
            f"{len(self.rounds)} rounds, {self.seconds():.0f} s, {count['kill cycles']} kill cycles, {count['acknowledged']} acknowledged: "
        )
        if count["records compacted"]:
            text = text[:-2] + "".join(f", {count[what]} {what}" for what in ("records compacted", "tombstones purged", "installs")) + ": "
        return text + (f"seeds {failed} failed" if failed else "no violation")


def options_of(arguments):
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seed", type=int, help="seed of the first round; later rounds increment it")
    parser.add_argument("--seconds", type=float, help="total duration of all rounds")
    parser.add_argument("--kills", type=int, help="run until this many fault cycles have killed a node")
    parser.add_argument("--round-seconds", type=float, default=ROUND_SECONDS)
    parser.add_argument("--nodes", type=int, help="number of nodes (default: random, 3 to 5)")
    parser.add_argument("--faults", type=lambda text: text.split(","), help="comma-separated faults to inject (default: all)")
    parser.add_argument(
        "--topics",
        type=lambda text: text.split(","),
        default=["orders", *LOSSY_TOPICS, kafka_load.TOPIC, table_load.TOPIC],
        help="topics to use: orders (keeps all), news (retention), states (compacted), clicks (acks before fsync), "
        "payments (Kafka clients), accounts (a served table)",
    )
    parser.add_argument("--table-histories", type=Path, metavar="DIRECTORY", help="save the table's history of each round here")
    parser.add_argument("--pause-ms", type=float, default=0, help="producer delay after each response, to reduce the load")
    parser.add_argument(
        "--small-disks", type=int, metavar="N", help="in every N-th round, give one node a disk that fills up or stalls (needs root)"
    )
    parser.add_argument("--set", action="append", default=[], metavar="KEY=JSON", help="set a configuration key on all nodes")
    parser.add_argument("--store", choices=("directory", "s3"), help="use tiered storage, and inject faults into the store too")
    parser.add_argument("--secure", action="store_true", help="turn on TLS, authentication and ACLs")
    parser.add_argument("--resume", type=Path, help="save results in this file and resume from it")
    parser.add_argument("--directory", type=Path, default=harness.ROOT / "build" / "chaos")
    parser.add_argument("--verbose", action="store_true")
    options = parser.parse_args(arguments)
    options.settings = {key: json.loads(value) for key, value in (pair.split("=", 1) for pair in options.set)}
    if options.seconds is None and options.kills is None:
        options.seconds = options.round_seconds
    return options


def reason_last(problem):
    """Return the text @problem with its excerpts from node logs first, because CI shows only the end of the output."""
    return "\n".join(sorted(problem.splitlines(), key=lambda line: not line.startswith("    node ")))


def main(arguments):
    options = options_of(arguments)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    clients.Producer.pause_s = options.pause_ms / 1000
    results = Results(options.resume)
    first = options.seed if options.seed is not None else random.SystemRandom().randrange(1 << 30)
    seed = results.rounds[-1]["seed"] + 1 if results.rounds else first

    def is_enough(more_seconds=0, more_kills=0):
        return (options.seconds is None or results.seconds() + more_seconds >= options.seconds) and (
            options.kills is None or results.count()["kill cycles"] + more_kills >= options.kills
        )

    while not is_enough() and not results.failed():
        row = Round(seed, options).run(
            lambda result, seconds: seconds >= options.round_seconds or is_enough(seconds, result.counts["kill cycles"])
        )
        results.add(row)
        print(f"seed {seed}: {row['seconds']:.0f} s, {row['nodes']} nodes, {row['counts']}", flush=True)
        seed += 1
    print(results.summary())
    if results.failed():
        print(f"files kept in {options.directory}; to reproduce: chaos.py --seed={results.failed()[0]}")
        print(reason_last(results.rounds[-1]["problem"]))
    return 1 if results.failed() else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
