# SPDX-License-Identifier: Apache-2.0
"""The workloads of test_ordinary_life.py. None retries, beyond what the client libraries do with their default settings."""

import collections
import contextlib
import itertools
import json
import os
import random
import shutil
import struct
import threading
import time
import traceback
import urllib.request

import harness
import kafka_raw
import rdkafka


def expect(found, wanted, what):
    if found != wanted:
        raise AssertionError(f"{what}: found {str(found)[:500]}, expected {str(wanted)[:500]}")


def command(cluster, line, lines=""):
    """Run the pyralog command @line, which must succeed, and return its output."""
    done = cluster.type(*line.split(), lines=lines)
    expect(done.returncode, 0, f"pyralog {line}\n{done.stdout}{done.stderr}\nexit status")
    return done.stdout


def post(node, path, body):
    """Send an HTTP request, which must succeed, and return the JSON of its response."""
    request = urllib.request.Request(f"http://{node.http}{path}", json.dumps(body).encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def flush(producer):
    reports = producer.flush()
    expect({report.error for report in reports}, {None}, "delivery errors")
    return reports


class Workload(threading.Thread):
    """Calls step() every @interval_s until it is stopped or a step fails. Holding `pause` delays the next step."""

    def __init__(self, cluster, name, interval_s):
        super().__init__(name=name)
        self.cluster, self.interval_s, self.stopping, self.clients = cluster, interval_s, threading.Event(), contextlib.ExitStack()
        self.failure, self.steps, self.slowest_s, self.pause = None, 0, 0, threading.Lock()

    def run(self):
        with self.clients:
            try:
                while not self.stopping.is_set():
                    with self.pause:
                        started = time.monotonic()
                        self.step()
                    self.steps, self.slowest_s = self.steps + 1, max(self.slowest_s, time.monotonic() - started)
                    self.stopping.wait(started + self.interval_s - time.monotonic())
            except Exception:
                self.failure = traceback.format_exc()

    def stop(self):
        self.stopping.set()
        self.join()

    def verify(self):
        """Check the final state, after the workload has stopped."""


class Stream(Workload):
    """A Kafka producer, and a group of two consumers, on a topic with retention. Each record holds the offset that it must get."""

    RECORD_BYTES = 16 << 10

    def __init__(self, cluster, topic, options, bytes_per_s, settings):
        super().__init__(cluster, topic, 0.25)
        command(cluster, f"topic create {topic} {options}")
        self.records_per_s, self.sent_at = bytes_per_s / self.RECORD_BYTES, 0
        self.sent, self.received = collections.Counter(), collections.Counter()
        self.producer = self.clients.enter_context(rdkafka.Producer(cluster.kafka_bootstrap, settings))
        group = {"group.id": topic, "enable.auto.commit": True, "auto.commit.interval.ms": 500}
        self.consumers = [self.clients.enter_context(rdkafka.Consumer(cluster.kafka_bootstrap, group)) for _ in range(2)]
        for consumer in self.consumers:
            consumer.subscribe(topic)
        harness.wait_for("both consumers have partitions", lambda: self.consume() and all(one.assignment() for one in self.consumers))
        self.partitions = [partition for one in self.consumers for _, partition in one.assignment()]

    def consume(self):
        """Check the records that have arrived, and return whether none is outstanding."""
        for consumer in self.consumers:
            while record := consumer.poll(0):
                if record.error == "_TRANSPORT" and not all(node.is_running() for node in self.cluster.nodes.values()):
                    continue
                expect(record.error, None, f"consumer error ({record.value[:200]})")
                offset = self.received[record.partition]
                expect((record.offset, *struct.unpack_from("q", record.value)), (offset, offset), f"partition {record.partition}")
                self.received[record.partition] += 1
        return self.received == self.sent

    def step(self):
        # Keep the rate on a slow machine, but never send so much at once that retention could overtake the consumers.
        seconds, self.sent_at = min(time.monotonic() - self.sent_at, 3), time.monotonic()
        for partition in random.choices(self.partitions, k=int(seconds * self.records_per_s)):
            self.producer.produce(self.name, struct.pack("q", self.sent[partition]) + os.urandom(self.RECORD_BYTES), partition=partition)
            self.sent[partition] += 1
        flush(self.producer)
        harness.wait_for("the group has received all records", self.consume)

    def verify(self):
        with rdkafka.Consumer(self.cluster.kafka_bootstrap, {"group.id": self.name}) as consumer:
            for partition, count in self.sent.items():
                start, end = consumer.watermarks(self.name, partition)
                expect((start > 0, end), (True, count), f"whether retention has run on {self.name}-{partition}, and its end")
                expect(*consumer.committed((self.name, partition)).values(), count, "the committed offset")


class Compaction(Workload):
    """Overwrites and deletes the keys of a compacted topic."""

    RECORDS_PER_STEP = 50

    def __init__(self, cluster):
        super().__init__(cluster, "states", 0.25)
        command(cluster, "topic create states --partitions=3 --compact --segment-bytes=1MiB --delete-retention-ms=10s")
        self.producer = self.clients.enter_context(rdkafka.Producer(cluster.kafka_bootstrap, {"enable.idempotence": True}))
        self.values = {}

    def step(self):
        for _ in range(self.RECORDS_PER_STEP):
            key = str(random.randrange(500))
            self.values[key] = os.urandom(1024).hex() if random.random() < 0.9 else ""
            self.producer.produce("states", self.values[key].encode() or None, key=key.encode())
        flush(self.producer)

    def verify(self):
        lines = rdkafka.kcat(self.cluster.kafka_bootstrap, "-C", "-e", "-t", "states", "-f", "%k=%s\n").split()
        found = dict(line.split("=") for line in lines)
        expect([key for key, value in self.values.items() if found.get(key, "") != value], [], "keys with a wrong value")
        expect(len(lines) < self.steps * self.RECORDS_PER_STEP, True, "whether compaction has run")


class Table(Workload):
    """Rewrites the rows of an indexed table, reads them by index, and increments a counter."""

    def __init__(self, cluster):
        super().__init__(cluster, "users", 1)
        command(cluster, "kv create users --partitions=3 --table-indexes=step:number --segment-bytes=1MiB")

    def step(self):
        keys = sorted(f"user{number}" for number in random.sample(range(2000), 200))
        command(
            self.cluster,
            "kv import users --key-field=id",
            "".join(json.dumps({"id": key, "step": self.steps, "text": os.urandom(250).hex()}) + "\n" for key in keys),
        )
        expect(sorted(command(self.cluster, f"kv scan users --keys-only --index=step --first={self.steps}").split()), keys, "the new rows")
        expect(int(command(self.cluster, "kv incr users visits")), self.steps + 1, "the counter")


class Transactions(Workload):
    """Writes to a topic and a table, and commits an offset, in one Kafka transaction. Every third transaction is aborted."""

    def __init__(self, cluster):
        super().__init__(cluster, "transactions", 0.5)
        command(cluster, "topic create ledger --partitions=3")
        command(cluster, "kv create balances --partitions=1 --segment-bytes=1MiB")
        self.producer = self.clients.enter_context(rdkafka.TransactionalProducer(cluster.kafka_bootstrap, "ledger"))
        self.consumer = self.clients.enter_context(rdkafka.Consumer(cluster.kafka_bootstrap, {"group.id": "ledger"}))
        self.committed = []

    def step(self):
        self.producer.begin()
        for partition in range(3):
            self.producer.produce("ledger", b"%d" % self.steps, partition=partition)
        self.producer.produce("balances", f"{self.steps} {os.urandom(16 << 10).hex()}".encode(), key=b"latest")
        flush(self.producer)
        self.producer.send_offsets(self.consumer, {("ledger", 0): self.steps})
        if self.steps % 3 == 2:
            self.producer.abort()
            self.check_table()
        else:
            self.producer.commit()
            self.committed.append(self.steps)

    def check_table(self):
        expect(int(command(self.cluster, "kv get balances latest").split()[0]), self.committed[-1], "the step in the table")

    def verify(self):
        harness.wait_for("no transaction is open", lambda: command(self.cluster, "txn list") == "no open transactions\n")
        self.check_table()
        for text in rdkafka.kcat(self.cluster.kafka_bootstrap, "-C", "-e", "-t", "ledger"), command(self.cluster, "consume ledger"):
            expect(sorted(map(int, text.split())), sorted(self.committed * 3), "the committed records")
        with rdkafka.Consumer(self.cluster.kafka_bootstrap, {"group.id": "ledger"}) as consumer:
            expect(*consumer.committed(("ledger", 0)).values(), self.committed[-1], "the committed offset")


class RawClient(Workload):
    """A client of the group and the topic @name, for APIs that Debian's librdkafka lacks. It retries what Kafka's clients retry."""

    RETRIABLE = (3, 5, 6, 7, 14, 15, 16, 41, 100, 122, 133)

    def check(self, result, field="error_code"):
        if result[field] in self.RETRIABLE:
            raise ConnectionError(result)
        expect(result[field], 0, f"{field} in {str(result)[:500]}")
        return result

    def retry(self, attempt):
        def guarded():
            with contextlib.suppress(ConnectionError):
                return attempt()

        return harness.wait_for(f"a request of the group {self.name} succeeds", guarded)

    def connect(self, number):
        if number not in self.cluster.nodes:
            raise ConnectionError("there is no leader")
        return kafka_raw.Connection(self.cluster.nodes[number].kafka_address)

    def ask_any(self, api, version=None, **fields):
        with self.connect(random.choice(list(self.cluster.nodes))) as connection:
            return connection.call(api, version, **fields)

    def ask_coordinator(self, api, version=None, select=lambda response: response, **fields):
        """Return the part of the response that @select picks, once its error code is 0."""

        def attempt():
            with self.connect(self.check(self.ask_any("find_coordinator", 3, key=self.name))["node_id"]) as connection:
                return self.check(select(connection.call(api, version, group_id=self.name, **fields)))

        return self.retry(attempt)


class Rebalances(RawClient):
    """A KIP-848 group with one lasting member. In each step, another one joins, takes half of the partitions, commits and leaves."""

    def __init__(self, cluster):
        super().__init__(cluster, "visits", 2)
        command(cluster, "topic create visits --partitions=4")
        self.epochs, self.owned = collections.Counter(), collections.defaultdict(list)

    def partitions(self, member):
        return {number for topic in self.owned[member] for number in topic["partitions"]}

    def heartbeat(self, member):
        response = self.ask_coordinator(
            "consumer_group_heartbeat",
            member_id=member,
            member_epoch=self.epochs[member],
            rebalance_timeout_ms=300000,
            subscribed_topic_names=[],
            subscribed_topic_regex="visit.*",
            topic_partitions=self.owned[member],
        )
        self.epochs[member], self.owned[member] = response["member_epoch"], response["assignment"]["topic_partitions"]
        return self.partitions(member)

    def step(self):
        guest = f"guest{self.steps}"

        def is_balanced():
            taken = self.heartbeat(guest)
            expect(taken & self.partitions("host"), set(), "partitions with two holders")
            expect(len(self.heartbeat("host")) >= 2, True, "whether the lasting member keeps its half")
            return len(taken) == 2

        harness.wait_for("the lasting member has all partitions", lambda: len(self.heartbeat("host")) == 4)
        harness.wait_for("the group is balanced", is_balanced)
        for member in "host", guest:
            rows = [{"partition_index": number, "committed_offset": self.steps} for number in self.partitions(member)]
            self.ask_coordinator(
                "offset_commit",
                9,
                lambda response: response["topics"][0]["partitions"][0],
                member_id=member,
                generation_id_or_member_epoch=self.epochs[member],
                topics=[{"name": self.name, "partitions": rows}],
            )
        # If the request has to be repeated, the member may be unknown by then.
        self.ask_coordinator(
            "consumer_group_heartbeat",
            None,
            lambda response: {"error_code": 0} if response["error_code"] == 25 else response,
            member_id=guest,
            member_epoch=-1,
        )

    def verify(self):
        with rdkafka.Consumer(self.cluster.kafka_bootstrap, {"group.id": self.name}) as consumer:
            expect(set(consumer.committed(*((self.name, number) for number in range(4))).values()), {self.steps - 1}, "the offsets")


class Queue(RawClient):
    """A share group that rejects the first record of each step, which makes it a dead letter, and accepts the others."""

    PARTITIONS, RECORDS_PER_STEP, ACCEPT, REJECT = 3, 20, 1, 3

    def __init__(self, cluster):
        super().__init__(cluster, "jobs", 1)
        command(cluster, "topic create failed-jobs --partitions=1 --config=errors.deadletterqueue.group.enable=true")
        command(
            cluster,
            "group config jobs --set=share.auto.offset.reset=earliest --set=errors.deadletterqueue.topic.name=failed-jobs "
            "--set=errors.deadletterqueue.copy.record.enable=true --set=share.delivery.count.limit=25",
        )
        command(cluster, f"topic create jobs --partitions={self.PARTITIONS}")  # A node that knows it also knows the settings.
        self.producer = self.clients.enter_context(rdkafka.Producer(cluster.kafka_bootstrap, {"enable.idempotence": True}))
        self.epoch, self.delivered, self.confirmed = 0, set(), set()

    def work(self, number):
        """Acquire and acknowledge records of the partition @number, in a new session."""
        topic = self.check(self.ask_any("metadata", 12, topics=[{"name": self.name}])["topics"][0])
        member = os.urandom(8).hex()
        with self.connect(topic["partitions"][number]["leader_id"]) as connection:

            def call(api, epoch, batches):
                topics = [{"topic_id": topic["topic_id"], "partitions": [{"partition_index": number, "acknowledgement_batches": batches}]}]
                response = connection.call(
                    api,
                    group_id=self.name,
                    member_id=member,
                    share_session_epoch=epoch,
                    topics=topics,
                    max_wait_ms=200,
                    max_bytes=1 << 20,
                    max_records=500,
                )
                return [row for one in self.check(response)["responses"] for row in one["partitions"]]

            offsets = [
                offset
                for row in call("share_fetch", 0, [])
                for run in self.check(row)["acquired_records"]
                for offset in range(run["first_offset"], run["last_offset"] + 1)
            ]
            records = {(number, offset) for offset in offsets}
            expect(records & self.confirmed, set(), "records that were delivered after their acknowledgement")
            self.delivered |= records
            for row in call(
                "share_acknowledge",
                -1,
                [
                    {
                        "first_offset": offset,
                        "last_offset": offset,
                        "acknowledge_types": [self.ACCEPT if offset % self.RECORDS_PER_STEP else self.REJECT],
                    }
                    for offset in offsets
                ],
            ):
                if row["error_code"] != 121:  # The locks are gone if the leadership has moved away and back.
                    self.check(row)
                    self.confirmed |= records

    def step(self):
        rounds, number = divmod(self.steps, self.PARTITIONS)
        self.epoch = self.ask_coordinator(
            "share_group_heartbeat", member_id="worker", member_epoch=self.epoch, subscribed_topic_names=[self.name]
        )["member_epoch"]
        for _ in range(self.RECORDS_PER_STEP):
            self.producer.produce(self.name, b"%d" % self.steps, partition=number)
        flush(self.producer)

        def is_finished():
            self.work(number)
            group = self.ask_coordinator(
                "describe_share_group_offsets",
                None,
                lambda response: response["groups"][0],
                groups=[{"group_id": self.name, "topics": [{"topic_name": self.name, "partitions": [number]}]}],
            )
            return group["topics"][0]["partitions"][0]["start_offset"] == (rounds + 1) * self.RECORDS_PER_STEP

        self.retry(is_finished)
        expect(len(self.delivered), (self.steps + 1) * self.RECORDS_PER_STEP, "delivered records")

    def verify(self):
        copies = rdkafka.kcat(self.cluster.kafka_bootstrap, "-C", "-e", "-t", "failed-jobs").split()
        expect(set(map(int, copies)), set(range(self.steps)), "the steps that have a dead letter")


class OldReader(RawClient):
    """Reads records of a tiered Stream that are only in the object store, and trims the oldest."""

    LOCAL_START, RECORDS_PER_STEP, RECORDS_KEPT = -4, 16, 192
    RETRIABLE = (*RawClient.RETRIABLE, 56, 78)  # A leader that has just started does not know its offsets yet.

    def __init__(self, cluster, stream):
        super().__init__(cluster, "old reader", 2)
        self.topic, self.starts = stream.name, dict.fromkeys(stream.partitions, 0)
        self.consumer = self.clients.enter_context(rdkafka.Consumer(cluster.kafka_bootstrap, {"auto.offset.reset": "error"}))

    def local_start(self, partition):
        topics = [
            {"name": self.topic, "partitions": [{"partition_index": partition, "current_leader_epoch": -1, "timestamp": self.LOCAL_START}]}
        ]
        return self.retry(lambda: self.check(self.ask_any("list_offsets", replica_id=-1, topics=topics)["topics"][0]["partitions"][0]))[
            "offset"
        ]

    def poll(self):
        record = self.consumer.poll()
        return record and record.error != "_TRANSPORT" and record  # A node may restart between two steps.

    def step(self):
        partition = self.steps % len(self.starts)
        start, local_start = self.starts[partition], self.local_start(partition)
        if local_start <= start:
            return
        first = random.randrange(start, local_start)
        self.consumer.assign({(self.topic, partition): first})
        for offset in range(first, first + self.RECORDS_PER_STEP):
            record = harness.wait_for(f"offset {offset} of {self.topic}-{partition} arrives", self.poll)
            expect(record.error, None, f"consumer error ({record.value[:200]})")
            expect((record.partition, record.offset, *struct.unpack_from("q", record.value)), (partition, offset, offset), "an old record")
        self.consumer.assign({})
        # Unlike retention, a trim cannot overtake this reader.
        self.starts[partition] = max(start + 1, local_start - self.RECORDS_KEPT)
        command(self.cluster, f"topic trim {self.topic}-{partition} --before={self.starts[partition]}")


class StoreOutage(Workload):
    """Takes the @store directory away until `why` reports the backlog. The tiered @stream must continue meanwhile."""

    def __init__(self, cluster, store, stream, reader, backup):
        super().__init__(cluster, "store outage", 120)
        self.store, self.stream, self.reader, self.backup = store, stream, reader, backup

    def is_reported(self):
        time.sleep(1)  # The command is too costly to repeat without a pause.
        return "upload_delayed" in command(self.cluster, "why --json")

    def step(self):
        harness.wait_for("each partition has been read from the store", lambda: all(self.reader.starts.values()))
        with self.backup.pause, self.reader.pause:  # Their reads would fail, which rightly makes the cluster unhealthy.
            away = self.store.rename(self.store.with_suffix(".away"))
            try:
                harness.wait_for("the outage is reported", self.is_reported)
                steps = self.stream.steps
                harness.wait_for("new records are written and read during the outage", lambda: self.stream.steps >= steps + 4)
            finally:
                away.rename(self.store)
        harness.wait_for("the uploads have resumed", lambda: not self.is_reported())


class Sql(Workload):
    """Queries a growing table over HTTP, on each node in turn, and reads the slow-query log."""

    def __init__(self, cluster):
        super().__init__(cluster, "sql", 4)
        command(cluster, "kv create sales")

    def step(self):
        command(self.cluster, f'kv put sales sale{self.steps} {{"amount":2}}')
        nodes = list(self.cluster.nodes.values())
        result = post(nodes[self.steps % len(nodes)], "/api/v1/sql", {"statement": "SELECT sum(amount) FROM sales"})
        expect(result["rows"], [[2 * self.steps + 2]], "the sum")
        command(self.cluster, "slow --sql")


class Schemas(Workload):
    """Evolves the Avro schema of a topic that requires it, reads the records as JSON and with SQL, and deletes old versions."""

    VERSIONS_KEPT = 3

    def __init__(self, cluster):
        super().__init__(cluster, "schemas", 5)
        command(cluster, "topic create readings --partitions=1 --config=confluent.value.schema.validation=true")
        self.nodes = itertools.cycle(cluster.nodes.values())

    def step(self):
        fields = [{"name": "step", "type": "long"}, {"name": f"note{self.steps}", "type": "string", "default": "none"}]
        schema = json.dumps({"type": "record", "name": "Reading", "fields": fields})
        post(next(self.nodes), "/subjects/readings-value/versions", {"schema": schema})
        proto = f'syntax = "proto3"; message Probe {{ int64 step{self.steps} = 1; }}'
        post(next(self.nodes), "/subjects/probes/versions", {"schema": proto, "schemaType": "PROTOBUF"})
        command(self.cluster, "produce --value-schema=latest readings", lines=f'{{"step":{self.steps}}}\n')

        first = max(self.steps + 1 - self.VERSIONS_KEPT, 0)
        command(self.cluster, f"topic trim readings-0 --before={first}")
        if first > 0:
            for subject, option in itertools.product(("readings-value", "probes"), ("", "--permanent")):
                command(self.cluster, f"schema delete --version={first} {option} {subject}")
        kept = range(first, self.steps + 1)
        records = [json.loads(line) for line in command(self.cluster, "consume readings").splitlines()]
        expect(records, [{"step": step, f"note{step}": "none"} for step in kept], "the decoded records")
        expect(post(next(self.nodes), "/api/v1/sql", {"statement": "SELECT sum(step) FROM readings"})["rows"], [[sum(kept)]], "the sum")


class TopicChurn(Workload):
    """Creates, writes, reads and deletes topics and tables, and reuses their names."""

    def __init__(self, cluster):
        super().__init__(cluster, "topic churn", 3)

    def step(self):
        topic, lines = f"scratch{self.steps % 3}", [f"{number}:{self.steps}\n" for number in range(10, 50)]
        command(self.cluster, f"topic create {topic} --partitions=4 {'--table --table-partitioner=crc32' if self.steps % 2 else ''}")
        rdkafka.kcat(self.cluster.kafka_bootstrap, "-P", "-t", topic, "-K:", "-X", "enable.idempotence=true", lines="".join(lines))
        expect(sorted(rdkafka.kcat(self.cluster.kafka_bootstrap, "-C", "-e", "-t", topic, "-K:").splitlines(True)), lines, topic)
        command(self.cluster, f"topic delete {topic}")


class Settings(Workload):
    """Changes cluster settings back and forth."""

    def __init__(self, cluster):
        super().__init__(cluster, "settings", 7)

    def step(self):
        command(self.cluster, f"config set storage.scrub.bytes_per_s={self.steps % 3}MiB limits.connections={500 + self.steps}")


class Backup(Workload):
    """Backs up the whole cluster, while retention, compaction and topic deletion change it."""

    def __init__(self, cluster):
        super().__init__(cluster, "backup", 17)

    def step(self):
        directory = self.cluster.directory / "backup"
        command(self.cluster, f"backup create {directory}")
        shutil.rmtree(directory)


class Monitor(Workload):
    """Checks that nothing raises a false alarm."""

    def __init__(self, cluster):
        super().__init__(cluster, "monitor", 1)

    def step(self):
        command(self.cluster, "why")
        command(self.cluster, "cluster status")
        expect([node.number for node in self.cluster.nodes.values() if not node.is_ready()], [], "nodes that are not ready")
