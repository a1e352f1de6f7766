#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Moves from Apache Kafka to Pyralog with `pyralog migrate`, under load, while the broker, a node and the command are killed."""

import collections
import concurrent.futures
import contextlib
import itertools
import json
import threading

import apache_kafka
import interop
from interop import harness
import kafka_raw
import rdkafka
from migration import SECONDS_MAX, Migration

PARTITIONS = 4
KAFKA_SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "log.cleaner.backoff.ms": 200,
    "transaction.state.log.num.partitions": 1,
}
TOPICS = {
    "orders": {"max.message.bytes": "52428800"},
    "payments": {"message.timestamp.type": "LogAppendTime"},
    "stock": {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"},
}
ACLS = [
    {
        "resource_type": kind,
        "resource_name": name,
        "resource_pattern_type": 3,
        "principal": "User:alice",
        "host": "*",
        "operation": 8,
        "permission_type": 3,
    }
    for kind, name in ((2, "orders"), (3, "billing"), (4, "kafka-cluster"), (5, "shop"))
]


def call(bootstrap, api, version=None, **fields):
    with kafka_raw.Connection(bootstrap.split(",")[0]) as connection:
        return connection.call(api, version, **fields)


def write_plain(bootstrap, stop):
    """Produce until @stop is set. Return the acknowledged orders."""
    reports = []
    with rdkafka.Producer(bootstrap, {"enable.idempotence": True, "compression.type": "lz4", "reconnect.backoff.max.ms": 500}) as producer:
        for first in itertools.count(0, 500):
            for number in range(first, first + 500):
                producer.produce("orders", b"%0200d" % number, b"%d" % number, headers=[("origin", b"test")])
                producer.produce("stock", b"%d" % number if number % 7 else None, b"%d" % (number % 500))
            reports += producer.flush(SECONDS_MAX)
            if stop.wait(0.05):
                return [one for one in reports if one.topic == "orders"]


def write_transactions(bootstrap, stop):
    """Commit two of three transactions until @stop is set. Return the committed records."""
    reports = []
    with rdkafka.TransactionalProducer(bootstrap, "shop", {"transaction.timeout.ms": 600000, "reconnect.backoff.max.ms": 500}) as producer:
        for number in itertools.count(1):
            producer.begin()
            for index in range(10):
                producer.produce("payments", b"%d.%d" % (number, index), partition=index % PARTITIONS)
            written = producer.flush(SECONDS_MAX)
            reports += written if number % 3 else []
            (producer.commit if number % 3 else producer.abort)()
            if stop.wait(0.02):
                return reports


def consume(bootstrap, count):
    """Let the group read @count records, commit, and leave."""
    with rdkafka.Consumer(bootstrap, {"group.id": "billing", "auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe("orders", "payments")
        found = consumer.take(count, SECONDS_MAX)
        consumer.commit()
        return found


def read_all(bootstrap, topic):
    rows = map(json.loads, rdkafka.kcat(bootstrap, "-CJeq", "-t", topic).splitlines())
    return sorted(({**row, "broker": 0} for row in rows), key=lambda row: (row["partition"], row["offset"]))


def await_records(migration):
    copied = migration.await_progress("both sides answer", lambda line: line["lag"] is not None)["records"]
    migration.await_progress("more records are copied", lambda line: line["records"] > copied + 3000)


def move_under_load(kafka, cluster):
    """a consumer group moves from Kafka under load, and neither misses nor repeats a record"""
    words, stop = cluster.command("migrate", f"--from={kafka.bootstrap}", "--replicas=3"), threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        stack.callback(stop.set)
        writers = [pool.submit(write, kafka.bootstrap, stop) for write in (write_plain, write_transactions)]
        with Migration(words) as migration:
            await_records(migration)
            consumed = consume(kafka.bootstrap, 1000)
            cluster.kill(1)
            await_records(migration)
            cluster.launch(1)
            kafka.restart()
            await_records(migration)
        with Migration([*words, "--cutover"]) as early:
            assert "still receives records" in early.finish(succeeds=False).errors(), early.errors()
        with Migration([*words, "--cutover", "--pause"]) as migration:
            migration.await_progress("the first records are verified", lambda _: "press Enter" in migration.errors())
            consumed += consume(kafka.bootstrap, 5000)
            stop.set()
            written = [record for writer in writers for record in writer.result()]
            assert set(migration.finish("\n").results()) == set(TOPICS)
    written += write_plain(cluster.kafka_bootstrap, stop) + write_transactions(cluster.kafka_bootstrap, stop)
    # The killed broker may have stored a retried batch twice, so the logs say how much is left. same_records compares them.
    stored_count = sum(len(read_all(cluster.kafka_bootstrap, topic)) for topic in ("orders", "payments"))
    print(f"# {len(written)} records were written, {stored_count} are stored, and {len(consumed)} were read from Kafka")
    consumed += consume(cluster.kafka_bootstrap, stored_count - len(consumed))
    positions = collections.Counter((one.topic, one.partition, one.offset) for one in consumed)
    repeated = sorted(position for position, count in positions.items() if count > 1)
    assert not repeated, f"{len(repeated)} records were read again, from {repeated[0]} to {repeated[-1]}"
    read, wanted = (collections.Counter(one.value for one in records) for records in (consumed, written))
    assert read >= wanted, f"missed {list(wanted - read)[:20]}"
    assert read.keys() == wanted.keys(), f"read {list(read.keys() - wanted.keys())[:20]}, which were not committed"


def same_records(kafka, cluster):
    """another client finds the same records at the same offsets, and Kafka has compacted meanwhile"""
    for topic, added in ("orders", 500), ("payments", 10):
        original, copy = (set(map(str, read_all(bootstrap, topic))) for bootstrap in (kafka.bootstrap, cluster.kafka_bootstrap))
        assert original <= copy and len(copy) == len(original) + added, topic
    assert read_all(kafka.bootstrap, "stock")[0]["offset"] > 0


def same_metadata(kafka, cluster):
    """settings, ACLs, and the offsets of a KIP-848 group with their metadata are copied"""
    assert "retention.ms=604800000" in cluster.type("topic", "describe", "--settings", "orders").stdout.split()
    assert "cleanup.policy=compact" in cluster.type("topic", "describe", "--settings", "stock").stdout.split()
    listed = cluster.type("acl", "list").stdout
    assert listed.count("alice") == len(ACLS) and "transactional" in listed, listed
    rows = [
        row
        for node in cluster.nodes.values()
        for topic in call(node.kafka_address, "offset_fetch", 7, group_id="modern")["topics"]
        for row in topic["partitions"]
    ]
    assert [(row["committed_offset"], row["committed_leader_epoch"], row["metadata"]) for row in rows] == [(0, -1, "note")], rows


def prepare(bootstrap):
    call(
        bootstrap,
        "create_topics",
        timeout_ms=60000,
        topics=[
            {
                "name": name,
                "num_partitions": PARTITIONS,
                "replication_factor": 1,
                "configs": [{"name": key, "value": value} for key, value in configs.items()],
            }
            for name, configs in TOPICS.items()
        ],
    )
    call(bootstrap, "create_acls", creations=ACLS)
    call(bootstrap, "find_coordinator", 3, key="modern")
    member = {"group_id": "modern", "member_id": "one"}
    harness.wait_for(
        "the member has joined",
        lambda: (
            not call(
                bootstrap,
                "consumer_group_heartbeat",
                **member,
                rebalance_timeout_ms=60000,
                subscribed_topic_names=["orders"],
                topic_partitions=[],
            )["error_code"]
        ),
    )
    call(bootstrap, "consumer_group_heartbeat", **member, member_epoch=-1)
    call(
        bootstrap,
        "offset_commit",
        9,
        group_id="modern",
        topics=[{"name": "orders", "partitions": [{"committed_offset": 0, "committed_leader_epoch": 99, "committed_metadata": "note"}]}],
    )


def run(target, report):
    with apache_kafka.Cluster(1, KAFKA_SETTINGS, controller_id=apache_kafka.SEPARATE_CONTROLLER) as kafka:
        kafka.start()
        prepare(kafka.bootstrap)
        report.functions([move_under_load, same_records, same_metadata], kafka, target.cluster)


if __name__ == "__main__":
    interop.main(run, apache_kafka.install)
