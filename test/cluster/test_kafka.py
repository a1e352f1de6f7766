# SPDX-License-Identifier: Apache-2.0
"""Tests that kcat and librdkafka can produce to and consume from a cluster over the Kafka protocol."""

import itertools
import json
import socket
import struct
import unittest

import harness
import rdkafka
import segments

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")  # In the order of their numbers in a batch.
DEFAULT_PARTITIONS = 4
NOT_LEADER_OR_FOLLOWER = 6
LONG_WAIT_MS = 60000  # A fetch that is not woken fails its test long before this.


class KafkaCase(unittest.TestCase):
    """Shares one cluster between the tests of a class."""

    @classmethod
    def start(cls, count, settings):
        cls.cluster = cls.enterClassContext(harness.Cluster(count, settings, with_proxy=False))
        cls.cluster.start()
        cls.bootstrap = cls.cluster.kafka_bootstrap

    def native(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def kcat(self, *words, lines=""):
        return rdkafka.kcat(self.bootstrap, *words, lines=lines)

    def partitions(self, topic, bootstrap=None):
        """Return kcat's description of each partition of @topic, once all replicas are in sync."""

        def listed():
            rows = json.loads(rdkafka.kcat(bootstrap or self.bootstrap, "-L", "-J", "-t", topic))["topics"][0]["partitions"]
            return all(row["leader"] > 0 and len(row["isrs"]) == len(row["replicas"]) for row in rows) and rows

        return harness.wait_for(f"all replicas of {topic} are in sync", listed)

    def produce(self, topic, values, settings=None, **fields):
        """Produce @values, and return their delivery reports, which must be successes."""
        with rdkafka.Producer(self.bootstrap, settings) as producer:
            for value in values:
                producer.produce(topic, value, **fields)
            reports = producer.flush()
        self.assertEqual({report.error for report in reports}, {None})
        return reports

    def consumer(self, topic, partitions=(0,), settings=None):
        consumer = self.enterContext(rdkafka.Consumer(self.bootstrap, {"fetch.wait.max.ms": 50} | (settings or {})))
        consumer.assign({(topic, partition): 0 for partition in partitions})
        return consumer

    def stored_batches(self, topic):
        """Return the batches of partition 0 as a native client receives them."""

        def fetch():
            with self.cluster.connect(1) as client:
                row = client.partition(topic, 0)
            with self.cluster.connect(row["leader"] or 1) as client:
                return client.ask("FETCH", log=row["log"], offset=0, bytes_max=1 << 20, bytes_min=1, level=1)[1]

        return list(segments.batches_in(harness.wait_for(f"the leader returns the batches of {topic}", fetch)))


class ThreeNodes(KafkaCase):
    @classmethod
    def setUpClass(cls):
        cls.start(3, {"kafka.default_partitions": DEFAULT_PARTITIONS, "node.rack": lambda node: f"rack{node.number}"})

    def test_listing(self):
        """kafka: every node lists all brokers, a controller, and the replicas of each partition"""
        self.native("topic", "create", "--partitions=3", "listed")
        for node in self.cluster.nodes.values():
            rows = self.partitions("listed", node.kafka_address)
            self.assertEqual([sorted(replica["id"] for replica in row["replicas"]) for row in rows], [[1, 2, 3]] * 3)
            listing = json.loads(rdkafka.kcat(node.kafka_address, "-L", "-J"))
            self.assertEqual(
                {broker["id"]: broker["name"] for broker in listing["brokers"]},
                {number: other.kafka_address for number, other in self.cluster.nodes.items()},
            )
            self.assertIn(listing["controllerid"], self.cluster.nodes)
            self.assertIn("listed", [topic["topic"] for topic in listing["topics"]])

    def test_codecs(self):
        """kafka: a batch is stored in the codec that the producer chose, and all clients can read it"""
        values = [b"%d %s" % (number, b"text " * 400) for number in range(50)]  # More than one block of LZ4 or Snappy.
        self.native("topic", "create", "codecs")
        for codec in CODECS:
            self.produce("codecs", values, {"compression.codec": codec, "batch.num.messages": len(values), "linger.ms": 60000})
        self.assertEqual(
            [segments.HEADER.unpack_from(batch.data)[5] & segments.CODECS for batch in self.stored_batches("codecs")],
            list(range(len(CODECS))),
        )
        expected = values * len(CODECS)
        self.assertEqual([record.value for record in self.consumer("codecs").take(len(expected))], expected)
        self.assertEqual(self.native("consume", "codecs").encode().splitlines(), expected)

    def test_fields(self):
        """kafka: keys, values, headers and timestamps arrive unchanged, and null differs from empty"""
        sent = [
            (b"key", b"value", 1000, [("a", b"1"), ("a", b"2"), ("empty", b""), ("null", None)]),
            (None, b"", 3000, []),
            (b"", None, 2000, []),
            (bytes(range(256)), bytes(range(256)), 4000, []),
        ]
        with rdkafka.Producer(self.bootstrap) as producer:
            for key, value, timestamp, headers in sent:
                producer.produce("fields", value, key, 0, timestamp, headers)
            self.assertEqual([report.offset for report in producer.flush()], [0, 1, 2, 3])
        self.assertEqual([(one.key, one.value, one.timestamp, one.headers) for one in self.consumer("fields").take(4)], sent)
        for timestamp, offset in ((-2, 0), (-1, 4), (1000, 0), (1001, 1), (3001, 3), (4001, -1)):
            self.assertEqual(self.kcat("-Q", "-t", f"fields:0:{timestamp}").split()[-1], str(offset), timestamp)

    def test_no_timestamp(self):
        """kafka: a record may have no timestamp, although librdkafka then claims a max timestamp of 0"""
        self.produce("timeless", [b"value"], partition=0, timestamp=-1)
        self.assertEqual(self.consumer("timeless").take(1)[0].timestamp, -1)

    def test_batches(self):
        """kafka: the batches of an idempotent producer keep their boundaries and sequence numbers"""
        settings = {"enable.idempotence": True, "batch.num.messages": 10, "linger.ms": 60000}
        reports = self.produce("batches", [b"%d" % number for number in range(200)], settings, partition=0)
        self.assertEqual([(report.offset, int(report.value)) for report in reports], [(n, n) for n in range(200)])
        headers = [segments.HEADER.unpack_from(batch.data) for batch in self.stored_batches("batches")]
        self.assertEqual([(fields[0], fields[11], fields[12]) for fields in headers], [(n, n, 10) for n in range(0, 200, 10)])
        self.assertEqual(len({fields[9] for fields in headers}), 1)
        self.assertGreaterEqual(headers[0][9], 0)

    def test_acks(self):
        """kafka: records arrive with acks 0, 1 and all"""
        values = [b"%d" % number for number in range(100)]

        for acks in (0, 1, "all"):
            topic = f"acks-{acks}"
            self.native("topic", "create", topic)
            with rdkafka.Producer(self.bootstrap, {"acks": acks, "batch.num.messages": 7}) as producer:
                for value in values:
                    producer.produce(topic, value)
                self.assertEqual({report.error for report in producer.flush()}, {None})
                self.assertEqual([record.value for record in self.consumer(topic).take(len(values))], values, f"acks={acks}")

    def test_auto_creation(self):
        """kafka: a producer creates a missing topic, and a consumer does not"""
        self.kcat("-P", "-t", "created", lines="first\n")
        self.assertEqual(len(self.partitions("created")), DEFAULT_PARTITIONS)
        with rdkafka.Consumer(self.bootstrap) as consumer:
            consumer.subscribe("missing")
            self.assertEqual(harness.wait_for("the consumer reports an error", consumer.poll).error, "UNKNOWN_TOPIC_OR_PART")
        self.assertNotIn("missing", self.native("topic", "list"))

    def test_nearest_replica(self):
        """kafka: a consumer fetches from the replica in its rack"""
        self.produce("racks", [b"near"], partition=0)
        follower = self.partitions("racks")[0]["leader"] % 3 + 1
        consumer = self.consumer("racks", settings={"client.rack": f"rack{follower}", "debug": "fetch"})
        self.assertEqual(consumer.take(1)[0].value, b"near")
        prefix = f"{self.cluster.nodes[follower].kafka_address}/{follower}"

        def is_served_by_follower():
            self.produce("racks", [b"more"], partition=0)
            consumer.take(1)
            return any(prefix in line and "Enqueue" in line for line in consumer.log())

        harness.wait_for("the follower returns a record", is_served_by_follower, 60)

    def test_native_clients(self):
        """kafka: kcat and the native commands read each other's records, and agree on the partition of a key"""
        self.native("topic", "create", "--partitions=5", "shared")
        lines = "".join(f"key{number}:value{number}\n" for number in range(20))
        self.native("produce", "-K:", "-Hsource=a", "--compression=lz4", "shared", lines=lines)
        self.kcat("-P", "-t", "shared", "-K:", "-Hsource=a", "-Xpartitioner=murmur2", lines=lines)
        layout = r"%k %p %o %T %h %s\n"
        rows = sorted(self.kcat("-C", "-t", "shared", "-e", "-q", "-Xfetch.wait.max.ms=50", "-f", layout).splitlines())
        self.assertEqual(rows, sorted(self.native("consume", "-f", layout, "shared").splitlines()))
        self.assertEqual((len(rows), len({tuple(row.split()[:2]) for row in rows})), (40, 20))


class FiveNodes(KafkaCase):
    PARTITIONS = range(24)

    @classmethod
    def setUpClass(cls):
        cls.start(5, {"storage.shards": 4})

    def create(self, topic):
        self.native("topic", "create", f"--partitions={len(self.PARTITIONS)}", "--replicas=3", topic)

    def long_poll(self, topic):
        """Send a fetch for several partitions of the new @topic, and then produce one record to each.

        Return how many batches the response has for each partition, or None if a leader changed. The request is written by hand,
        because timing decides which partitions librdkafka puts into one fetch.
        """
        self.create(topic)
        rows = self.partitions(topic)
        leader = max(self.cluster.nodes, key=[row["leader"] for row in rows].count)
        led = [row["partition"] for row in rows if row["leader"] == leader][:8]
        header = struct.pack(">hhih", 1, 4, 0, -1)  # Fetch v4, without a client ID.
        # Each record is 1000 bytes and its batch less than 1100, so only a record in every partition is enough.
        limits = struct.pack(">iiiib", -1, LONG_WAIT_MS, 1000 * len(led), 1 << 20, 0)
        topics = struct.pack(f">ih{len(topic)}si", 1, len(topic), topic.encode(), len(led))
        request = header + limits + topics + b"".join(struct.pack(">iqi", partition, 0, 1 << 20) for partition in led)
        address = tuple(self.cluster.nodes[leader].kafka_address.split(":"))
        with socket.create_connection(address, LONG_WAIT_MS / 2000) as connection, connection.makefile("rb") as response:
            connection.sendall(struct.pack(">i", len(request)) + request)
            with rdkafka.Producer(self.bootstrap, {"enable.idempotence": True}) as producer:
                for partition in led:
                    producer.produce(topic, bytes(1000), partition=partition)
                    self.assertEqual([report.error for report in producer.flush()], [None])
            self.assertEqual(response.read(12 + len(topics))[12:], topics)  # After the length, correlation ID and throttle time.
            counts = []
            for partition in led:
                number, error, *_, size = struct.unpack(">ihqqii", response.read(30))
                if error == NOT_LEADER_OR_FOLLOWER:
                    return None
                self.assertEqual((number, error), (partition, 0))
                counts.append(len(list(segments.batches_in(response.read(max(size, 0))))))
        return counts

    def test_long_poll(self):
        """kafka: a fetch waits until its partitions on all shards together have min_bytes"""
        topics = (f"polled{number}" for number in itertools.count())
        self.assertEqual(set(harness.wait_for("a fetch without an election", lambda: self.long_poll(next(topics)))), {1})

    def test_spread(self):
        """kafka: with five nodes and four shards, a group receives every record in order, although a node is killed"""
        self.create("spread")
        views = [
            [sorted(replica["id"] for replica in row["replicas"]) for row in self.partitions("spread", node.kafka_address)]
            for node in self.cluster.nodes.values()
        ]
        self.assertEqual(views, [views[0]] * 5)
        self.assertEqual({len(replicas) for replicas in views[0]}, {3})
        with rdkafka.Producer(self.bootstrap, {"enable.idempotence": True, "batch.num.messages": 5}) as producer:
            for number in range(100):
                if number == 50:
                    harness.wait_for("the first record is acknowledged", producer.poll)
                    self.cluster.kill(2)
                for partition in self.PARTITIONS:
                    producer.produce("spread", b"%d" % number, partition=partition)
            self.assertEqual({report.error for report in producer.flush()}, {None})
        self.cluster.launch(2)
        self.cluster.wait_ready(2)
        with rdkafka.Consumer(self.bootstrap) as consumer:
            consumer.subscribe("spread")
            records = consumer.take(100 * len(self.PARTITIONS))
        for partition in self.PARTITIONS:
            self.assertEqual(
                [(one.offset, int(one.value)) for one in records if one.partition == partition], [(number, number) for number in range(100)]
            )
