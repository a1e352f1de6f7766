#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Test the current confluent-kafka for Python, which bundles a current librdkafka.

Unlike Debian's librdkafka, this one uses the flexible protocol versions, topic ids and leader epochs.
"""

import importlib
import time
import uuid

import interop

VERSION = "2.17.0"
SECONDS_MAX = 60
ck = admin_api = None  # The modules confluent_kafka and confluent_kafka.admin, once they are installed.


def install():
    global ck, admin_api
    interop.make_importable(f"confluent-kafka=={VERSION}")
    ck, admin_api = map(importlib.import_module, ("confluent_kafka", "confluent_kafka.admin"))


def expect(found, expected):
    assert found == expected, f"expected {str(expected)[:500]}, but found {str(found)[:500]}"


def eventually(what, condition):
    return interop.harness.wait_for(what, condition, SECONDS_MAX)


def result(futures):
    """Return the result of an admin call about one resource."""
    (future,) = futures.values() if isinstance(futures, dict) else [futures]
    return future.result(SECONDS_MAX)


def error_of(futures):
    try:
        result(futures)
    except ck.KafkaException as error:
        return error.args[0].name()
    return None


class Clients:
    """Creates the clients and topics of the tests."""

    def __init__(self, target):
        self.cluster, self.settings = target.cluster, {"bootstrap.servers": target.bootstrap, "log_level": 2}
        self.admin = admin_api.AdminClient(self.settings)

    def topic(self, partitions=1, config=None):
        name = f"python-{uuid.uuid4()}"
        result(self.admin.create_topics([admin_api.NewTopic(name, partitions, config=config or {})]))
        return name

    def describe(self, topic):
        return result(self.admin.describe_topics(ck.TopicCollection([topic])))

    def producer(self, settings=None):
        return ck.Producer(self.settings | {"enable.idempotence": True} | (settings or {}))

    def produce(self, topic, records, settings=None):
        """Produce @records, which are dictionaries of arguments for produce(). Return the delivered messages."""
        producer, delivered = self.producer(settings), []
        for record in records:
            producer.produce(topic, **record, on_delivery=lambda _, message: delivered.append(message))
        expect(producer.flush(SECONDS_MAX), 0)
        return delivered

    def consumer(self, group, settings=None):
        return ck.Consumer(
            self.settings
            | {
                "group.id": group,
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
                "check.crcs": True,
                "heartbeat.interval.ms": 200,
            }
            | (settings or {})
        )

    def read(self, topic, count):
        consumer = self.consumer(topic)
        consumer.assign([ck.TopicPartition(topic, 0, ck.OFFSET_BEGINNING)])
        messages = take(consumer, count)
        consumer.close()
        return messages

    def offset(self, topic, spec):
        return result(self.admin.list_offsets({ck.TopicPartition(topic, 0): spec})).offset


def take(consumer, count):
    messages = []
    eventually(f"{count} records", lambda: messages.extend(consumer.consume(count - len(messages), 0.1)) or len(messages) == count)
    expect([message.error() for message in messages if message.error()], [])
    return messages


def numbered(count, partitions=1):
    return [{"value": b"%d" % number, "partition": partition} for number in range(count) for partition in range(partitions)]


def codecs(clients):
    """keys, values, headers and timestamps survive every codec"""
    now = int(time.time() * 1000)
    records = [{"key": b"k%d" % n, "value": b"text " * n, "headers": [("n", b"%d" % n)], "timestamp": now + n} for n in range(500)]
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        topic = clients.topic()
        expect([one.offset() for one in clients.produce(topic, records, {"compression.type": codec})], list(range(500)))
        expect(
            [
                {"key": one.key(), "value": one.value(), "headers": one.headers(), "timestamp": one.timestamp()[1]}
                for one in clients.read(topic, 500)
            ],
            records,
        )


def append_time(clients):
    """a topic with LogAppendTime replaces the producer's timestamps"""
    topic, before = clients.topic(config={"message.timestamp.type": "LogAppendTime"}), int(time.time() * 1000)
    for codec in ("none", "gzip"):
        clients.produce(topic, [{"value": b"x" * 1000, "timestamp": 1000}] * 2, {"compression.type": codec})
    for message in clients.read(topic, 4):
        expect(message.timestamp()[0], ck.TIMESTAMP_LOG_APPEND_TIME)
        assert before <= message.timestamp()[1] <= time.time() * 1000, message.timestamp()


def rejected_records(clients):
    """a record that is too large, or has no key in a compacted topic, is rejected with Kafka's error"""
    for config, error in (({"max.message.bytes": "1000"}, "MSG_SIZE_TOO_LARGE"), ({"cleanup.policy": "compact"}, "INVALID_RECORD")):
        (message,) = clients.produce(clients.topic(config=config), [{"value": bytes(2000)}], {"enable.idempotence": False})
        expect(message.error() and message.error().name(), error)


def offsets(clients):
    """list_offsets finds the start, the end, a time and the highest timestamp, also after delete_records"""
    topic, spec, now = clients.topic(), admin_api.OffsetSpec, int(time.time() * 1000)
    clients.produce(topic, [{"value": b"x", "timestamp": now + delta} for delta in (10, 20, 50, 30, 40)])
    expect(
        [
            clients.offset(topic, one)
            for one in (spec.earliest(), spec.latest(), spec.max_timestamp(), spec.for_timestamp(now + 11), spec.for_timestamp(now + 51))
        ],
        [0, 5, 2, 1, -1],
    )
    expect(result(clients.admin.delete_records([ck.TopicPartition(topic, 0, 3)])).low_watermark, 3)
    expect(clients.offset(topic, spec.earliest()), 3)
    expect([message.offset() for message in clients.read(topic, 2)], [3, 4])


def topics(clients):
    """a topic can be created, described, grown, deleted, and created again with a new id"""
    admin, topic = clients.admin, clients.topic(2)
    expect(error_of(admin.create_topics([admin_api.NewTopic(topic, 1)])), "TOPIC_ALREADY_EXISTS")
    expect(error_of(admin.create_topics([admin_api.NewTopic(topic + "x", 1, 99)])), "INVALID_REPLICATION_FACTOR")
    result(admin.create_partitions([admin_api.NewPartitions(topic, 5)]))
    eventually("five partitions", lambda: len(clients.describe(topic).partitions) == 5)
    expect({message.error() for message in clients.produce(topic, numbered(1, 5))}, {None})
    old_id = str(clients.describe(topic).topic_id)
    result(admin.delete_topics([topic]))
    eventually("the topic is gone", lambda: topic not in admin.list_topics(timeout=SECONDS_MAX).topics)
    result(admin.create_topics([admin_api.NewTopic(topic, 1)]))
    expect([message.offset() for message in clients.produce(topic, numbered(1))], [0])
    assert str(clients.describe(topic).topic_id) != old_id


def configs(clients):
    """topic configurations can be described, set and deleted one at a time"""
    topic = clients.topic(config={"retention.ms": "3600000"})

    def values():
        found = result(clients.admin.describe_configs([admin_api.ConfigResource("topic", topic)]))
        return {name: found[name].value for name in ("retention.ms", "cleanup.policy") if not found[name].is_default}

    def alter(name, value, operation):
        entry = admin_api.ConfigEntry(name, value, incremental_operation=admin_api.AlterConfigOpType[operation])
        return error_of(clients.admin.incremental_alter_configs([admin_api.ConfigResource("topic", topic, incremental_configs=[entry])]))

    expect(alter("cleanup.policy", "compact", "SET"), None)
    eventually("both values", lambda: values() == {"retention.ms": "3600000", "cleanup.policy": "compact"})
    expect(alter("retention.ms", None, "DELETE"), None)
    eventually("one value", lambda: values() == {"cleanup.policy": "compact"})
    expect([alter("retention.ms", "soon", "SET"), alter("no.such.name", "1", "SET")], ["INVALID_CONFIG"] * 2)


def cluster(clients):
    """describe_cluster names a controller among the nodes, and a preferred election is answered"""
    found = result(clients.admin.describe_cluster())
    assert found.cluster_id and found.controller.id in [node.id for node in found.nodes]
    topic = clients.topic()
    clients.produce(topic, numbered(1))
    (error,) = result(clients.admin.elect_leaders(ck.ElectionType.PREFERRED, [ck.TopicPartition(topic, 0)])).values()
    assert error is None or error.name() in ("ELECTION_NOT_NEEDED", "PREFERRED_LEADER_NOT_AVAILABLE"), error


def share(members, counts):
    """Poll @members until they own @counts partitions."""

    def is_balanced():
        for member in members:
            member.poll(0.05)
        return [len(member.assignment()) for member in members] == counts

    eventually(f"assignments of {counts} partitions", is_balanced)


def rebalances(clients):
    """members share the partitions, and a cooperative rebalance revokes only those that move"""
    for strategy, revoked_count in (("range", 6), ("cooperative-sticky", 3)):
        topic, revoked = clients.topic(6), []
        first, second = (clients.consumer(topic, {"partition.assignment.strategy": strategy}) for _ in range(2))
        first.subscribe([topic], on_revoke=lambda _, partitions: revoked.extend(partitions))
        share([first], [6])
        second.subscribe([topic])
        share([first, second], [3, 3])
        expect(len(revoked), revoked_count)
        group = result(clients.admin.describe_consumer_groups([topic]))
        expect(
            (group.state, group.partition_assignor, [len(member.assignment.topic_partitions) for member in group.members]),
            (ck.ConsumerGroupState.STABLE, strategy, [3, 3]),
        )
        expect(error_of(clients.admin.delete_consumer_groups([topic])), "NON_EMPTY_GROUP")
        second.close()
        share([first], [6])
        first.close()


def static_members(clients):
    """a static member restarts without a rebalance"""
    topic, revoked = clients.topic(4), []
    first, second, restarted = (clients.consumer(topic, {"group.instance.id": name}) for name in "abb")
    first.subscribe([topic], on_revoke=lambda _, partitions: revoked.extend(partitions))
    share([first], [4])
    second.subscribe([topic])
    share([first, second], [2, 2])
    revoked.clear()
    second.close()
    restarted.subscribe([topic])
    share([first, restarted], [2, 2])
    expect(revoked, [])
    first.close()
    restarted.close()


def group_offsets(clients):
    """a group resumes at its committed offsets, which can be listed, altered and deleted"""
    admin, topic = clients.admin, clients.topic()
    clients.produce(topic, numbered(10))

    def consume(count):
        consumer = clients.consumer(topic)
        consumer.subscribe([topic])
        messages = take(consumer, count)
        consumer.commit(messages[-1], asynchronous=False)
        consumer.close()
        return [message.offset() for message in messages]

    def committed():
        found = result(admin.list_consumer_group_offsets([ck.ConsumerGroupTopicPartitions(topic)]))
        return [one.offset for one in found.topic_partitions]

    expect((consume(3), consume(2), committed()), ([0, 1, 2], [3, 4], [5]))
    result(admin.alter_consumer_group_offsets([ck.ConsumerGroupTopicPartitions(topic, [ck.TopicPartition(topic, 0, 8)])]))
    expect(consume(2), [8, 9])
    assert topic in [group.group_id for group in result(admin.list_consumer_groups()).valid]
    result(admin.delete_consumer_groups([topic]))
    expect(committed(), [])


def failover(clients):
    """a producer and a consumer continue in order while each node in turn is killed and restarted"""
    topic, partitions, received, failed = clients.topic(6), range(6), [], []
    producer, consumer = clients.producer({"reconnect.backoff.max.ms": 500}), clients.consumer(topic, {"reconnect.backoff.max.ms": 500})
    consumer.assign([ck.TopicPartition(topic, partition, 0) for partition in partitions])
    for step, node in enumerate(clients.cluster.nodes):
        for number in range(200 * step, 200 * (step + 1)):
            for partition in partitions:
                producer.produce(topic, b"%d" % number, partition=partition, on_delivery=lambda error, _: error and failed.append(error))
            if number % 200 == 100:
                clients.cluster.kill(node)
        expect((producer.flush(SECONDS_MAX), failed), (0, []))
        received += take(consumer, 200 * len(partitions))
        clients.cluster.launch(node)
        clients.cluster.wait_ready(node)
    consumer.close()
    for partition in partitions:
        expect(
            [(one.offset(), int(one.value())) for one in received if one.partition() == partition],
            [(number, number) for number in range(200 * len(clients.cluster.nodes))],
        )


def consumer_protocol(clients):
    """with group.protocol=consumer, a new member takes only its own partitions away from the others"""
    topic, consumers, revoked = clients.topic(12), [], []
    for count in (1, 2, 3):
        revoked.clear()
        consumers.append(ck.Consumer(clients.settings | {"group.id": topic, "group.protocol": "consumer"}))
        consumers[-1].subscribe([f"^{topic[:-1]}."], on_revoke=lambda _, lost: revoked.extend(one.partition for one in lost))
        eventually("the group is balanced", lambda: [one.poll(0.05) or len(one.assignment()) for one in consumers] == [12 // count] * count)
        expect(sorted(revoked), sorted(one.partition for one in consumers[-1].assignment() if count > 1))
    group = result(clients.admin.describe_consumer_groups([topic]))
    expect((group.type.name, group.partition_assignor, len(group.members)), ("CONSUMER", "uniform", 3))
    for consumer in consumers:
        consumer.close()


def transactions(clients):
    """a consumer sees the records and offsets of committed transactions only"""
    topic = clients.topic()
    producer, consumer = clients.producer({"transactional.id": topic}), clients.consumer(topic)
    producer.init_transactions(SECONDS_MAX)
    for number in range(4):
        producer.begin_transaction()
        producer.produce(topic, b"%d" % number)
        producer.send_offsets_to_transaction([ck.TopicPartition(topic, 0, number)], consumer.consumer_group_metadata(), SECONDS_MAX)
        expect(producer.flush(SECONDS_MAX), 0)
        (producer.abort_transaction if number % 2 else producer.commit_transaction)(SECONDS_MAX)
    expect([message.value() for message in clients.read(topic, 2)], [b"0", b"2"])
    expect(consumer.committed([ck.TopicPartition(topic, 0)], SECONDS_MAX)[0].offset, 2)
    consumer.close()


def readme(clients):
    """the Python program in the README writes its record"""
    program = (interop.harness.ROOT / "README.md").read_text().split("```python")[1].split("```")[0]
    topic = clients.topic()
    exec(program.replace("localhost:9092", clients.settings["bootstrap.servers"]).replace("orders", topic), {})
    expect([(message.key(), message.value()) for message in clients.read(topic, 1)], [(b"order-17", b"paid")])


def run(target, report):
    clients = Clients(target)
    report.functions(
        [
            codecs,
            append_time,
            rejected_records,
            offsets,
            topics,
            configs,
            cluster,
            rebalances,
            static_members,
            group_offsets,
            transactions,
            readme,
        ],
        clients,
    )
    if target.cluster:
        report.functions([consumer_protocol, failover], clients)


if __name__ == "__main__":
    interop.main(run, install, shards=4)
