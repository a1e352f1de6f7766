#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Row F1: how fast does `pyralog forward` deliver a backlog to Apache Kafka, and in how much memory?

    bench/cluster/forward.py DIRECTORY SECONDS link|RECORD_BYTES

    link          over 10 Mbit/s with a round trip of 100 ms, for SECONDS in each mode
    RECORD_BYTES  over loopback, against MirrorMaker 2

The values are random, so they do not compress. A rate counts only their bytes, once a read_committed consumer can see them.
"""

import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path[:0] = [str(Path(__file__).resolve().parents[2] / directory) for directory in ("test/harness", "test/interop")]
import apache_kafka  # noqa: E402
import harness  # noqa: E402
import kafka_raw  # noqa: E402
import link  # noqa: E402

SECONDS_MAX = 240
LINK_BYTES_PER_SECOND, LINK_DELAY_S, LINK_WARM_UP_S = 1_250_000, 0.05, 3
CENTER = f"{link.NEAR}:9092"  # The namespace is private, so the port is free.
PARTITIONS = 6
BACKLOGS = {100: 4_000_000, 1000: 1_000_000}  # The number of records for each size.
MODES = {"at least once": [], "exactly once": ["--exactly-once"]}
# The options of Kafka's own connect-mirror-maker.sh.
JVM_FOR_MIRROR_MAKER = [*(word for word in apache_kafka.JVM_FOR_BENCHMARKS if not word.startswith("-Xm")), "-Xms256m", "-Xmx2g"]


@contextlib.contextmanager
def start_center(parent):
    with apache_kafka.Cluster(1, {"transaction.state.log.num.partitions": 1}, apache_kafka.JVM_FOR_BENCHMARKS, parent) as kafka:
        with open(kafka.directory / "1.properties", "a") as properties:  # The last value of a key counts.
            properties.write(
                f"listeners=PLAINTEXT://{kafka.bootstrap},CONTROLLER://{kafka.controller},SITES://{CENTER}\n"
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SITES:PLAINTEXT\n"
            )
        kafka.start()
        yield kafka


@contextlib.contextmanager
def start_site(parent, partitions, count, record_bytes):
    """Yield a node whose topic `bench` has @count records."""
    with (
        tempfile.TemporaryDirectory(dir=parent) as directory,
        harness.Cluster(1, {"storage.shards": 1}, keep=Path(directory) / "site") as site,
    ):
        site.start()
        subprocess.run(site.command("topic", "create", "bench", f"--partitions={partitions}"), stdout=subprocess.DEVNULL, check=True)
        with subprocess.Popen(
            ["kcat", "-P", "-b", site.kafka_bootstrap, "-t", "bench", "-X", "sticky.partitioning.linger.ms=0", "-X", "linger.ms=100"],
            stdin=subprocess.PIPE,
        ) as kcat:
            for _ in range(count // 1000):
                # Newlines separate the records. A value that starts with "x" does not look like a schema id.
                values = bytearray(os.urandom(1000 * (record_bytes + 1)).replace(b"\n", b" "))
                values[:: record_bytes + 1], values[record_bytes :: record_bytes + 1] = b"x" * 1000, b"\n" * 1000
                kcat.stdin.write(values)
        assert kcat.returncode == 0
        yield site


class Copy:
    """Runs the command @words, which copies the site's topic to the topic NAME.bench at the center."""

    def __init__(self, kafka, name, partitions, words):
        self.topics = [
            {"name": f"{name}.bench", "partitions": [{"partition_index": index, "timestamp": -1} for index in range(partitions)]}
        ]
        self.kafka, self.words = kafka, words
        self.process = None

    def __enter__(self):
        self.process = subprocess.Popen(self.words, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        self.kafka.call("delete_topics", 5, topic_names=[self.topics[0]["name"]], timeout_ms=60000)

    def count(self):
        assert self.process.poll() is None, f"{self.words} exited"
        rows = self.kafka.call("list_offsets", 2, replica_id=-1, isolation_level=1, topics=self.topics)["topics"][0]["partitions"]
        return sum(max(row["offset"], 0) for row in rows)

    def await_count(self, count):
        """Wait until the center has at least @count records. Return how many it has, and the time."""
        return harness.wait_for(
            f"{count} records are copied", lambda: (found := self.count()) >= count and found, SECONDS_MAX
        ), time.monotonic()

    def rate_over(self, seconds):
        """Return the records per second. They appear in batches or transactions, so the time runs from one such step to another."""
        first, start = self.await_count(self.count() + 1)
        time.sleep(seconds)
        last, end = self.await_count(self.count() + 1)
        return (last - first) / (end - start)

    def rate_until(self, count):
        """Return the records per second until all @count are copied. The first fifth is a warm-up."""
        first, start = self.await_count(count // 5)
        last, end = self.await_count(count)
        return (last - first) / (end - start)

    def peak_mib(self):
        return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text(encoding="utf-8"))[1]) / 1024


def forward(center, site, name, partitions, options=()):
    name = name.replace(" ", "-")
    return Copy(center, name, partitions, site.command("forward", f"--to={CENTER}", f"--site={name}", f"--prefix={name}.", *options))


def mirror_maker(center, site):
    """MirrorMaker gets large batches, and does not compress."""
    properties = apache_kafka.write_properties(
        site.directory / "mirror-maker.properties",
        {
            "clusters": "site,center",
            "site.bootstrap.servers": site.kafka_bootstrap,
            "center.bootstrap.servers": CENTER,
            "site->center.enabled": "true",
            "site->center.topics": "bench",
            "tasks.max": os.cpu_count(),
            "plugin.discovery": "service_load",
            "offset-syncs.topic.location": "target",
            "emit.heartbeats.enabled": "false",
            "sync.topic.acls.enabled": "false",
            "sync.topic.configs.enabled": "false",
            "center.producer.batch.size": 262144,
            "center.producer.linger.ms": 10,
            "site.consumer.max.poll.records": 5000,
            **{
                f"{prefix}replication.factor": 1
                for prefix in (
                    "",
                    "checkpoints.topic.",
                    "heartbeats.topic.",
                    "offset-syncs.topic.",
                    "offset.storage.",
                    "status.storage.",
                    "config.storage.",
                )
            },
        },
    )
    return Copy(
        center,
        "site",
        PARTITIONS,
        apache_kafka.java(
            "org.apache.kafka.connect.mirror.MirrorMaker", properties, jvm=JVM_FOR_MIRROR_MAKER, release=apache_kafka.CONNECTORS_RELEASE
        ),
    )


def over_link(center, parent, seconds):
    record_bytes = 1000
    count = (seconds + 60) * LINK_BYTES_PER_SECOND // record_bytes
    with (
        link.Link(1, LINK_DELAY_S, LINK_BYTES_PER_SECOND) as uplink,
        uplink.inside(),
        start_site(parent, PARTITIONS, count, record_bytes) as site,
    ):
        for mode, options in MODES.items():
            with forward(center, site, mode, PARTITIONS, options) as copy:
                copy.await_count(1)
                time.sleep(LINK_WARM_UP_S)
                yield {
                    "case": mode,
                    "value": copy.rate_over(seconds) * record_bytes,
                    "unit": "bytes/s",
                    "against": "the link",
                    "against_value": LINK_BYTES_PER_SECOND,
                }


def over_loopback(center, parent, record_bytes):
    def measure(copy):
        with copy:
            return copy.rate_until(count), copy.peak_mib()

    count = BACKLOGS[record_bytes]
    with start_site(parent, PARTITIONS, count, record_bytes) as site:
        with forward(center, site, "warm-up", PARTITIONS) as copy:  # Neither side should meet a cold broker.
            copy.await_count(count // 2)
        ours, theirs = measure(forward(center, site, "measured", PARTITIONS)), measure(mirror_maker(center, site))
    yield {"case": "rate", "value": ours[0], "unit": "records/s", "against": "MirrorMaker 2", "against_value": theirs[0]}
    yield {"case": "memory", "value": ours[1], "unit": "MiB", "against": "MirrorMaker 2", "against_value": theirs[1]}


def main(parent, seconds, case):
    apache_kafka.install()
    if case.isdigit():
        apache_kafka.install(apache_kafka.CONNECTORS_RELEASE)
    link.isolate()
    with start_center(parent) as kafka, kafka_raw.Connection(kafka.bootstrap) as center:
        results = over_link(center, parent, int(seconds)) if case == "link" else over_loopback(center, parent, int(case))
        for result in results:
            print(json.dumps(result | {"sync": "always"}), flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(*sys.argv[1:])
