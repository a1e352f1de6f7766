# SPDX-License-Identifier: Apache-2.0
"""Kafka clients for the chaos test: an idempotent librdkafka producer and a consumer group.

The producer is the topic's only writer and retries forever. It numbers the records of each partition from 0, so
record number n must be at offset n. A lost, duplicated or reordered record breaks that equation.

A consumer group delivers records at least once. After a rebalance, a member may repeat records whose offset was not
committed, but it must not repeat a committed record or skip one.

The clients connect to the nodes directly. A network fault cuts only the links between nodes, so the clients can
still reach a leader or a coordinator that has been deposed and does not know it yet.
"""

import collections
import json
import random
import threading
import time

import harness
import rdkafka

TOPIC = "payments"
PARTITION_COUNT = 3
MEMBER_COUNT = 2
PENDING_MAX = 300
PAUSE_S = 0.01
COMMIT_INTERVAL_S = 0.3
MEMBER_SECONDS_MAX = 40  # Each member is replaced after a random time, which causes a rebalance.
FINISH_SECONDS_MAX = 120
SHOWN_MAX = 5
SETTINGS = {"reconnect.backoff.max.ms": 200, "topic.metadata.refresh.interval.ms": 2000}
PRODUCER_SETTINGS = {
    "enable.idempotence": True,
    "message.timeout.ms": 0,
    "request.timeout.ms": 2000,
    "linger.ms": 2,
    "batch.num.messages": 10,
    "compression.codec": "lz4",
}
MEMBER_SETTINGS = {
    "group.id": "billing",
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 300,
    "max.poll.interval.ms": 120000,
    "coordinator.query.interval.ms": 1000,
    "fetch.wait.max.ms": 200,
}

# One event in the life of a partition. The kinds, with the meaning of @offset and @number, are:
#   acknowledged  The producer got @offset for record @number. A late retry may get no offset, which is negative.
#   assigned      The group gave the partition to the member @by.
#   consumed      The member @by received record @number at @offset.
#   committed     The member @by committed @offset. The request started at @begun_ns.
#   uncertain     The same, but the request failed, so it may or may not have taken effect.
#   scanned       After all faults, a reader of the whole partition received record @number at @offset.
Event = collections.namedtuple("Event", "kind partition by offset number begun_ns at_ns")


def check_log(events):
    """Every acknowledged record is in the log once, in order, and every reader sees it at the same offset."""
    for event in events:
        if event.kind in ("acknowledged", "consumed", "scanned") and event.offset >= 0 and event.offset != event.number:
            yield f"misplaced: {event.by} saw record {event.number} at offset {event.offset}"
    acknowledged, scanned = ([event.number for event in events if event.kind == kind] for kind in ("acknowledged", "scanned"))
    if scanned != list(range(len(acknowledged))):
        yield f"incomplete: {len(acknowledged)} records were acknowledged, but the final scan found {len(scanned)}"


def committed_before(commits, at_ns):
    """Return the lowest offset that the group may have had as its committed offset from the time @at_ns on."""
    known = [commit.begun_ns for commit in commits if commit.kind == "committed" and commit.at_ns < at_ns]
    last_ns = max(known, default=None)
    return min(commit.offset for commit in commits if commit.at_ns >= last_ns) if known else 0


def check_group(events):
    """Each member reads on from the committed offset without a gap, and the group receives every record."""
    commits = [event for event in events if event.kind in ("committed", "uncertain")]
    assigned_ns, positions, end = {}, {}, 0
    for event in events:
        if event.kind == "assigned":
            assigned_ns[event.by], positions[event.by] = event.at_ns, None
        elif event.kind == "consumed":
            position = positions.get(event.by)
            if event.offset > end:
                yield f"skipped: {event.by} received offset {event.offset}, but nobody had received offset {end}"
            elif position is not None and event.offset != position:
                yield f"jumped: {event.by} received offset {event.offset} instead of {position}, without a rebalance"
            elif position is None and event.offset < (committed := committed_before(commits, assigned_ns[event.by])):
                yield f"repeated: {event.by} resumed at offset {event.offset}, but the group had committed {committed}"
            positions[event.by], end = event.offset + 1, max(end, event.offset + 1)
    if end < sum(event.kind == "acknowledged" for event in events):
        yield f"unconsumed: the group did not receive offset {end}"


def violations(events):
    """Return a message for each violation in @events, which are in the order of their times."""
    return [
        f"{TOPIC}-{partition}: {text}"
        for partition in sorted({event.partition for event in events})
        for check in (check_log, check_group)
        for text in check([one for one in events if one.partition == partition])
    ]


class Load:
    """The client threads and their history. `problem` describes the first fatal error of a client."""

    def __init__(self, cluster, directory, seed):
        self.bootstrap, self.directory, self.seed = cluster.kafka_bootstrap, directory, seed
        self.settings = SETTINGS | (cluster.security.kafka_settings if cluster.security else {})
        self.events, self.lock, self.problem = [], threading.Lock(), None
        self.stop_producing, self.stop_consuming = threading.Event(), threading.Event()
        # For each partition: the number of records sent and received, and when the last acknowledged one was sent.
        self.sent, self.received, self.last_begun_ns = ([0] * PARTITION_COUNT for _ in range(3))
        self.producer = self.start("producer", self.produce)
        self.members = [self.start(f"member{number}", self.consume) for number in range(MEMBER_COUNT)]

    def start(self, name, work):
        def run():
            try:
                work(name, random.Random(f"{self.seed} {name}"))
            except Exception as error:  # Report it: a client that died silently could hide violations.
                self.problem = self.problem or f"Kafka {name}: {type(error).__name__}: {error}"

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def record(self, kind, partition, by, offset=None, number=None, begun_ns=None):
        with self.lock:
            self.events.append(Event(kind, partition, by, offset, number, begun_ns, time.monotonic_ns()))

    def save_log(self, name, client):
        with open(self.directory / f"kafka-{name}.log", "a") as file:
            file.writelines(f"{line}\n" for line in client.log())

    def produce(self, name, rng):
        producer = rdkafka.Producer(self.bootstrap, self.settings | PRODUCER_SETTINGS)
        try:
            while not self.stop_consuming.is_set() and (producer.pending_count or not self.stop_producing.is_set()):
                for partition in rng.choices(range(PARTITION_COUNT), k=rng.randrange(1, 8)):
                    if producer.pending_count < PENDING_MAX and not self.stop_producing.is_set():
                        value = b"%d %s" % (self.sent[partition], b"x" * rng.randrange(300))
                        producer.produce(TOPIC, value, partition=partition, tag=time.monotonic_ns())
                        self.sent[partition] += 1
                time.sleep(PAUSE_S)
                for report in producer.poll():
                    if report.error:
                        raise rdkafka.KafkaError(f"record {number_of(report)} of partition {report.partition}: {report.error}")
                    self.record("acknowledged", report.partition, name, report.offset, number_of(report))
                    self.last_begun_ns[report.partition] = report.tag
        finally:
            self.save_log(name, producer)
            producer.close()

    def consume(self, name, rng):
        while not self.stop_consuming.is_set():
            self.be_member(name, time.monotonic() + rng.uniform(0, MEMBER_SECONDS_MAX))

    def be_member(self, name, end):
        """Join the group, consume and commit until the time @end, and leave."""
        positions, commit_at = {}, 0

        def on_rebalance(assigned):
            positions.clear()
            for _, partition in assigned:
                self.record("assigned", partition, name)

        with rdkafka.Consumer(self.bootstrap, self.settings | MEMBER_SETTINGS, on_rebalance) as consumer:
            consumer.subscribe(TOPIC)
            while time.monotonic() < end and not self.stop_consuming.is_set():
                # An error here is only a report, because librdkafka retries by itself.
                if (record := consumer.poll()) and not record.error:
                    self.record("consumed", record.partition, name, record.offset, number_of(record))
                    positions[TOPIC, record.partition] = record.offset + 1
                    self.received[record.partition] = max(self.received[record.partition], record.offset + 1)
                if positions and time.monotonic() > commit_at:
                    self.commit(name, consumer, positions)
                    commit_at = time.monotonic() + COMMIT_INTERVAL_S
            self.save_log(name, consumer)

    def commit(self, name, consumer, positions):
        begun_ns, kind = time.monotonic_ns(), "committed"
        try:
            consumer.commit(positions)
        except rdkafka.KafkaError:
            kind = "uncertain"
        for (_, partition), offset in positions.items():
            self.record(kind, partition, name, offset, begun_ns=begun_ns)
        positions.clear()

    def wait_for(self, what, condition):
        harness.wait_for(what, lambda: self.problem or condition(), FINISH_SECONDS_MAX)
        if self.problem:
            raise harness.ClusterError(self.problem)

    def recover(self, healed_ns):
        """Wait until each partition has acknowledged a record that was sent after the time @healed_ns."""

        def has_recovered():
            return min(self.last_begun_ns) > healed_ns

        self.wait_for("the Kafka producer writes to every partition again", has_recovered)

    def scan(self):
        with rdkafka.Consumer(self.bootstrap, self.settings | {"enable.partition.eof": True}) as consumer:
            consumer.assign({(TOPIC, partition): 0 for partition in range(PARTITION_COUNT)})
            ended = set()

            def has_ended():
                while record := consumer.poll():
                    if record.error == "_PARTITION_EOF":
                        ended.add(record.partition)
                    elif not record.error:
                        self.record("scanned", record.partition, "the final scan", record.offset, number_of(record))
                return len(ended) == PARTITION_COUNT

            self.wait_for("a Kafka consumer reads every partition to its end", has_ended)

    def finish(self):
        """Let the clients catch up, stop them, and check their history. Return the number of events of each kind."""
        self.stop_producing.set()
        self.wait_for("the Kafka producer has a response for every record", lambda: not self.producer.is_alive())
        self.scan()
        ends = collections.Counter(event.partition for event in list(self.events) if event.kind == "scanned")
        self.wait_for(
            "the Kafka consumer group receives every record",
            lambda: all(self.received[partition] >= end for partition, end in ends.items()),
        )
        self.stop_consuming.set()
        self.wait_for("the members leave the Kafka consumer group", lambda: not any(one.is_alive() for one in self.members))
        if found := violations(self.events):
            raise harness.ClusterError("\n".join([f"{len(found)} violations for Kafka clients:", *found[:SHOWN_MAX]]))
        return collections.Counter(f"Kafka {event.kind}" for event in self.events)

    def close(self):
        """Tell the clients to stop, and save the history for debugging."""
        self.stop_consuming.set()
        with self.lock:
            (self.directory / "kafka-events.txt").write_text("".join(f"{json.dumps(event)}\n" for event in self.events))


def number_of(record):
    return int(record.value.split()[0])
