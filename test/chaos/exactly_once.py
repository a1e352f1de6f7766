#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs Kafka's exactly-once programs on three nodes through kills, pauses and power cuts, and checks that the results are exact.

    exactly_once.py --seconds=900

Two TransactionalMessageCopiers copy numbered records into one partition, and abort some of their transactions on purpose. A Kafka
Streams job with exactly_once_v2 counts words into a served table. The programs are killed and paused too. For each key, the
committed output must be 1, 2, 3 and so on, up to the number of its input records. That is checked by a consumer during the run, and
afterward with kcat, with `pyralog consume`, and in the table.

Each node has a loop-mounted disk, which needs root. The logs of the nodes and the programs are kept in --directory,
and so are the disks of a failed run.
"""

import argparse
import collections
import contextlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
sys.dont_write_bytecode = not sys.pycache_prefix
sys.path[:0] = [str(TESTS / name) for name in ("harness", "interop", "cluster")]
import apache_kafka  # noqa: E402
import faults  # noqa: E402
import harness  # noqa: E402
import rdkafka  # noqa: E402
from life_workloads import command, expect, flush  # noqa: E402

DISK_BYTES = 2 << 30
COPIERS, OUTPUTS = ("left", "right"), {"copies": 1, "totals": 3}
COPIER_BACKLOG = 3000  # A copier exits when it has copied the records that existed at its start.
TIMEOUT_MS = 10_000
RECOVERY_SECONDS_MAX = 180
JAVA_LOGGING = [
    "-Dorg.slf4j.simpleLogger.log.org.apache.kafka=info",
    "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
    "-Duser.timezone=UTC",
]
CLIENT = {"reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 2000}


def say(text):
    print(time.strftime("%H:%M:%S", time.gmtime()), text, flush=True)


def count_in_order(counts, key, value):
    counts[key] += 1
    expect(int(value), counts[key], f"the next committed value of '{key}'")


class Run(contextlib.ExitStack):
    def __init__(self, seed, directory):
        super().__init__()
        self.rng, self.directory, self.processes = random.Random(seed), directory, {}
        self.sent, self.seen, self.events = collections.Counter(), collections.Counter(), collections.Counter()
        self.cluster = self.producer = self.consumer = None
        self.is_feeding, self.log_starts, self.slowest_seconds = True, {}, 0

    def start(self):
        self.cluster = self.enter_context(
            harness.Cluster(
                3, {"storage.wal.file_bytes": 4 << 20}, dict.fromkeys((1, 2, 3), DISK_BYTES), with_proxy=False, keep=self.directory
            )
        )
        subprocess.run(
            [
                "javac",
                "-J-XX:TieredStopAtLevel=1",
                "-proc:none",
                "-cp",
                f"{apache_kafka.LIBS}/*",
                "-d",
                self.directory,
                TESTS / "interop" / "java" / "WordCount.java",
            ],
            check=True,
        )
        self.cluster.start()
        for topic in (
            *COPIERS,
            "copies --segment-bytes=1MiB",
            "lines --partitions=3",
            "totals --partitions=3 --table --segment-bytes=1GiB",
        ):
            command(self.cluster, f"topic create {topic}")
        bootstrap = self.cluster.kafka_bootstrap
        self.producer = self.enter_context(rdkafka.Producer(bootstrap, CLIENT | {"enable.idempotence": True, "message.timeout.ms": 0}))
        self.consumer = self.enter_context(rdkafka.Consumer(bootstrap, CLIENT | {"auto.offset.reset": "error"}))
        self.consumer.assign({(topic, number): 0 for topic, count in OUTPUTS.items() for number in range(count)})
        self.callback(lambda: [self.kill_program(name) for name in list(self.processes)])

    def command_of(self, name):
        if name in COPIERS:
            return apache_kafka.java(
                *JAVA_LOGGING,
                "org.apache.kafka.tools.TransactionalMessageCopier",
                "--broker-list",
                self.cluster.kafka_bootstrap,
                "--input-topic",
                name,
                "--input-partition",
                0,
                "--output-topic",
                "copies",
                "--consumer-group",
                name,
                "--transactional-id",
                name,
                "--transaction-size",
                10,
                "--transaction-timeout",
                TIMEOUT_MS,
                "--enable-random-aborts",
            )
        # Without a cache, the job emits every count. Its changelogs have small segments, so that it restores from compacted ones.
        properties = apache_kafka.write_properties(
            self.directory / "streams.properties",
            {
                "bootstrap.servers": self.cluster.kafka_bootstrap,
                "application.id": "wordcount",
                "state.dir": self.directory / "state",
                "processing.guarantee": "exactly_once_v2",
                "statestore.cache.max.bytes": 0,
                "replication.factor": 3,
                "topic.segment.ms": 20_000,
                "transaction.timeout.ms": TIMEOUT_MS,
                "session.timeout.ms": 6000,
                "heartbeat.interval.ms": 500,
            },
        )
        return apache_kafka.java(
            *JAVA_LOGGING, "-cp", f"{apache_kafka.LIBS}/*:{self.directory}", "WordCount", properties, "lines", "totals"
        )

    def report_exit(self, name, status):
        """Print the last exceptions of the program @name if it has failed, and a copier's last progress report."""
        event = f"{name} exited with status {status}"
        self.events[event] += 1
        lines = (self.directory / f"{name}.log").read_bytes()[self.log_starts[name] :].decode(errors="replace").splitlines()
        errors = [line for line in lines if re.search(r"^\S.*(Exception|Error|ERROR)|^Exception", line)] or lines
        progress = [line for line in lines if '"remaining"' in line]
        say("\n    ".join([event, *(errors[-6:] if status != 0 else []), *progress[-1:]]))

    def keep_running(self, name):
        """Start the program @name again if it has exited, as a supervisor would."""
        if name in self.processes:
            if self.processes[name].poll() is None:
                return
            self.report_exit(name, self.processes.pop(name).returncode)
        while name in COPIERS and self.is_feeding and self.sent[name] < self.seen[name] + COPIER_BACKLOG:
            self.sent[name] += 1
            self.producer.produce(name, b"%d" % self.sent[name], key=name.encode(), partition=0)
        if name not in COPIERS or self.seen[name] < self.sent[name]:
            with open(self.directory / f"{name}.log", "ab") as log:
                self.log_starts[name] = log.tell()
                self.processes[name] = subprocess.Popen(self.command_of(name), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill_program(self, name):
        with self.processes.pop(name) as process:
            process.kill()

    def step(self):
        """Feed and supervise the programs, and check their new output."""
        for node in self.cluster.nodes.values():
            if node.process:
                node.must_run()
        for name in (*COPIERS, "streams"):
            self.keep_running(name)
        if self.is_feeding:
            words = ["streams", *(f"word{self.rng.randrange(50)}" for _ in range(4))]  # The first word shows the job's progress.
            self.sent.update(words)
            self.producer.produce("lines", " ".join(words).encode())
        expect([report.error for report in self.producer.poll() if report.error], [], "delivery errors")
        while record := self.consumer.poll(0):
            if record.error not in ("_TRANSPORT", "_ALL_BROKERS_DOWN", "_TIMED_OUT"):
                expect(record.error, None, f"consumer error ({record.value})")
                count_in_order(self.seen, record.key.decode(), record.value)

    def run_until(self, what, condition):
        harness.wait_for(what, lambda: self.step() or condition(), RECOVERY_SECONDS_MAX)

    def run_for(self, seconds):
        end = time.monotonic() + seconds
        self.run_until("the end of a pause", lambda: time.monotonic() > end)

    def await_progress(self):
        """Wait until every program commits, and print how long each took."""
        before, start, seconds = self.seen.copy(), time.monotonic(), {}

        def have_all_committed():
            for name in (*COPIERS, "streams"):
                if self.seen[name] > before[name]:
                    seconds.setdefault(name, round(time.monotonic() - start, 1))
            return len(seconds) == len(COPIERS) + 1

        try:
            self.run_until("every program commits", have_all_committed)
        finally:
            say(f"seconds until the next commit was read: {seconds}; load average {os.getloadavg()[0]:.1f}")
        return max(seconds.values())

    def cut_power(self, *numbers):
        self.cluster.kill(*numbers)
        for number in numbers:
            self.cluster.disks[number].cut_power()

    def pause_program(self, name):
        harness.freeze(self.processes[name].pid)

    def cycle(self):
        """Inject a fault, heal it, and wait until every program commits again."""
        nodes = self.rng.sample(list(self.cluster.nodes), self.rng.choice((1, 1, 1, 2, 3)))
        program = [self.rng.choice(sorted(self.processes))]
        fault, victims = self.rng.choice(
            [(self.cluster.kill, nodes), (self.cluster.pause, nodes), (self.cut_power, nodes)] * 3
            + [(self.kill_program, program), (self.pause_program, program)]
        )
        seconds = self.rng.choice((0, 0.5, 1, 2, 2, 4, 4, TIMEOUT_MS / 1000 + 3))
        say(f"{self.seen.total()} records committed; {fault.__name__} {victims} for {seconds} s")
        self.events[fault.__name__] += 1
        fault(*victims)
        self.run_for(seconds)
        faults.heal(self.cluster)
        for process in self.processes.values():
            process.send_signal(signal.SIGCONT)
        self.slowest_seconds = max(self.slowest_seconds, self.await_progress())
        self.run_for(self.rng.uniform(0, 2))

    def finish(self):
        self.is_feeding = False
        flush(self.producer)
        self.run_until("all input is processed", lambda: self.seen >= self.sent)
        self.run_until("no transaction is open", lambda: command(self.cluster, "txn list") == "no open transactions\n")
        expect(self.seen, self.sent, "the counts of the live consumer")
        by_kcat, by_pyralog = collections.Counter(), collections.Counter()
        for topic, count in OUTPUTS.items():
            for line in rdkafka.kcat(self.cluster.kafka_bootstrap, "-C", "-e", "-t", topic, "-f", "%k %s\n").splitlines():
                count_in_order(by_kcat, *line.split())
            for record in map(json.loads, command(self.cluster, f"consume --json {topic}").splitlines()):
                count_in_order(by_pyralog, record["key"], record["value"])
            with rdkafka.Consumer(self.cluster.kafka_bootstrap, {"isolation.level": "read_uncommitted"}) as other:
                self.run_until(
                    f"the last stable offsets of {topic} reach the high watermarks",
                    lambda: all(self.consumer.watermarks(topic, number) == other.watermarks(topic, number) for number in range(count)),
                )
        expect(by_kcat, self.sent, "the counts of kcat")
        expect(by_pyralog, self.sent, "the counts of pyralog consume")
        for word in self.sent.keys() - COPIERS:
            expect(int(command(self.cluster, f"kv get totals {word}")), self.sent[word], f"'{word}' in the table")
        self.cluster.stop()


def main(arguments):
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seconds", type=float, default=900, help="how long to inject faults")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 30))
    parser.add_argument("--directory", type=Path, default=harness.ROOT / "build" / "chaos")
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    apache_kafka.install()
    directory = options.directory.resolve() / f"exactly-once-{options.seed}"
    shutil.rmtree(directory, ignore_errors=True)
    print(f"seed {options.seed}; the logs are in {directory}", flush=True)
    with Run(options.seed, directory) as run:
        run.start()
        run.await_progress()
        end = time.monotonic() + options.seconds
        while time.monotonic() < end:
            run.cycle()
        run.finish()
    print(f"exact results for {run.seen.total()} records: {dict(run.events)}; the slowest recovery took {run.slowest_seconds} s")
    for disk in run.cluster.disks.values():
        disk.image.unlink()


if __name__ == "__main__":
    main(sys.argv[1:])
