#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compares `pyralog migrate` with MirrorMaker 2. Both copy the same topic from a Kafka broker to a new Pyralog node with sync=always.

The rate counts from the first copied record to the last, so it leaves out MirrorMaker's startup. MirrorMaker gets large batches.
"""

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = not sys.pycache_prefix
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "test" / "interop"))
import apache_kafka  # noqa: E402
import harness  # noqa: E402
import kafka_raw  # noqa: E402

PARTITIONS = 6


def migrate(kafka, cluster, topic):
    return cluster.command("migrate", f"--from={kafka.bootstrap}", f"--topic={topic}")


def mirror_maker(kafka, cluster, topic):
    properties = apache_kafka.write_properties(
        kafka.directory / "mirror-maker.properties",
        {
            "clusters": "kafka,pyralog",
            "kafka.bootstrap.servers": kafka.bootstrap,
            "pyralog.bootstrap.servers": cluster.kafka_bootstrap,
            "kafka->pyralog.enabled": "true",
            "kafka->pyralog.topics": topic,
            "tasks.max": os.cpu_count(),
            "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "plugin.discovery": "service_load",
            "offset-syncs.topic.location": "target",
            "emit.heartbeats.enabled": "false",
            "sync.topic.acls.enabled": "false",
            "pyralog.producer.batch.size": 262144,
            "pyralog.producer.linger.ms": 10,
            "kafka.consumer.max.poll.records": 5000,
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
    return apache_kafka.java("org.apache.kafka.connect.mirror.MirrorMaker", properties, jvm=apache_kafka.JVM_FOR_BENCHMARKS)


def measure(tool, kafka, topic, count):
    """Return the seconds until the first record has been copied, and from then until the last."""

    def copied():
        assert process.poll() is None, f"{tool.__name__} exited"
        wanted = [{"name": topic, "partitions": [{"partition_index": index, "timestamp": -1} for index in range(PARTITIONS)]}]
        return sum(
            max(row["offset"], 0) for row in connection.call("list_offsets", 2, replica_id=-1, topics=wanted)["topics"][0]["partitions"]
        )

    with harness.Cluster(1, {"storage.shards": 1}, with_proxy=False) as cluster:
        cluster.start()
        with (
            kafka_raw.Connection(cluster.kafka_bootstrap) as connection,
            subprocess.Popen(tool(kafka, cluster, topic), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process,
        ):
            try:
                start = time.monotonic()
                harness.wait_for("the first record is copied", copied, 120)
                first = time.monotonic()
                harness.wait_for("all records are copied", lambda: copied() >= count, 600)
                return first - start, time.monotonic() - first
            finally:
                process.kill()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", required=True, help="the build directory")
    parser.add_argument("--skip-mirror-maker", action="store_true")
    parser.add_argument("load", nargs="*", default=["5000000x100", "1500000x1000"], help="RECORDSxBYTES (default: %(default)s)")
    options = parser.parse_args()
    os.environ["PYRALOG_BUILD"] = str(Path(options.build).resolve())
    with apache_kafka.Cluster(1, {"num.partitions": PARTITIONS}, apache_kafka.JVM_FOR_BENCHMARKS) as kafka:
        kafka.start()
        for topic in options.load:
            count, size = map(int, topic.split("x"))
            subprocess.run(f"yes {'x' * size} | head -n {count} | kcat -P -b {kafka.bootstrap} -t {topic}", shell=True, check=True)
            os.sync()
            for tool in [migrate] if options.skip_mirror_maker else [migrate, mirror_maker]:
                startup, seconds = measure(tool, kafka, topic, count)
                print(
                    f"{topic:>14} {tool.__name__:<13} {count / seconds:>10,.0f} records/s {count * size / seconds / 1e6:>6.0f} MB/s"
                    f"   {seconds:.1f} s, after {startup:.1f} s of startup",
                    flush=True,
                )


if __name__ == "__main__":
    main()
