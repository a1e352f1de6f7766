# SPDX-License-Identifier: Apache-2.0
"""Tests that librdkafka can administer topics, and that each effective topic configuration takes effect.

Also covers cluster settings: metadata/cluster_config.c, node/service/settings.c and cli/cluster/settings.c.
"""

import contextlib
import ctypes
import json
import time
import unittest
from ctypes import POINTER, byref, c_char_p, c_int32, c_size_t, c_void_p

import harness
import kafka_raw
import rdkafka
from rdkafka import Pointer, call

TOPIC, BROKER = 2, 4  # Resource types.
OVERRIDE, CLUSTER_DEFAULT, NODE_DEFAULT, BUILT_IN = 1, 3, 4, 5  # Sources of a configuration.


def items_of(function, handle):
    count = c_size_t()
    items = call(function, handle, byref(count), returns=POINTER(c_void_p))
    return [c_void_p(item) for item in items[: count.value]]


class Admin(rdkafka.Producer):
    """Each method makes one request about one topic, and raises KafkaError with the error's name and message."""

    def request(self, name, kind, item, read, validate_only=False):
        queue = call("queue_new", self.handle, returns=Pointer)
        options = call("AdminOptions_new", self.handle, 0, returns=Pointer)
        call("AdminOptions_set_validate_only", options, validate_only, None, c_size_t(0))
        call(name, self.handle, byref(item), c_size_t(1), options, queue)
        event = call("queue_poll", queue, -1, returns=Pointer)
        try:
            rdkafka.check(call("event_error", event))
            is_config = kind == "ConfigResource"
            (result,) = items_of(f"{name}_result_{'resources' if is_config else 'topics'}", event)
            prefix = kind if is_config else "topic_result"
            if code := call(f"{prefix}_error", result):
                raise rdkafka.KafkaError(f"{rdkafka.error_name(code)}: {call(f'{prefix}_error_string', result, returns=c_char_p).decode()}")
            return read and read(result)
        finally:
            for owner, handle in (("event", event), ("AdminOptions", options), ("queue", queue), (kind, item)):
                call(f"{owner}_destroy", handle)

    @staticmethod
    def assign(kind, item, assignment):
        for number, nodes in enumerate(assignment):
            rdkafka.check(
                call(
                    f"{kind}_set_replica_assignment",
                    item,
                    number,
                    (c_int32 * len(nodes))(*nodes),
                    c_size_t(len(nodes)),
                    ctypes.create_string_buffer(1),
                    c_size_t(1),
                )
            )

    def create(self, name, configs=None, partitions=1, replicas=-1, assignment=(), validate_only=False):
        item = call("NewTopic_new", name, len(assignment) or partitions, replicas, None, c_size_t(0), returns=Pointer)
        self.assign("NewTopic", item, assignment)
        for key, value in (configs or {}).items():
            call("NewTopic_set_config", item, key, str(value))
        self.request("CreateTopics", "NewTopic", item, None, validate_only)

    def grow(self, name, partitions, assignment=()):
        item = call("NewPartitions_new", name, c_size_t(partitions), None, c_size_t(0), returns=Pointer)
        self.assign("NewPartitions", item, assignment)
        self.request("CreatePartitions", "NewPartitions", item, None)

    def delete(self, name):
        self.request("DeleteTopics", "DeleteTopic", call("DeleteTopic_new", name, returns=Pointer), None)

    def alter(self, name, configs):
        """Replace all overrides of a topic."""
        item = call("ConfigResource_new", TOPIC, name, returns=Pointer)
        for key, value in configs.items():
            call("ConfigResource_set_config", item, key, str(value))
        self.request("AlterConfigs", "ConfigResource", item, None)

    def describe(self, name, kind=TOPIC):
        """Return {configuration: (value, source)}."""

        def read(result):
            return {
                call("ConfigEntry_name", entry, returns=c_char_p).decode(): (
                    (call("ConfigEntry_value", entry, returns=c_char_p) or b"").decode(),
                    call("ConfigEntry_source", entry),
                )
                for entry in items_of("ConfigResource_configs", result)
            }

        return self.request("DescribeConfigs", "ConfigResource", call("ConfigResource_new", kind, name, returns=Pointer), read)


class KafkaAdmin(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        settings = {"kafka.auto_create_topics": False, "topics.defaults.min_cleanable_dirty_ratio": 0.4}
        cls.cluster = cls.enterClassContext(harness.Cluster(3, settings, with_proxy=False))
        cls.cluster.start()
        cls.bootstrap = cls.cluster.kafka_bootstrap
        cls.admin = cls.enterClassContext(Admin(cls.bootstrap))

    def native(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def fails(self, pattern):
        return self.assertRaisesRegex(rdkafka.KafkaError, pattern)

    def produce(self, topic, value, **fields):
        """Produce one record, and return its delivery report."""
        self.admin.produce(topic, value, partition=0, **fields)
        return self.admin.flush()[0]

    def replicas(self, topic):
        rows = json.loads(rdkafka.kcat(self.bootstrap, "-L", "-J", "-t", topic))["topics"][0]["partitions"]
        return [[replica["id"] for replica in row["replicas"]] for row in rows]

    def test_cluster_settings(self):
        """cluster settings: changes are checked as a whole, reach every node and topic, survive a restart, and can be undone"""
        self.cluster = self.enterContext(harness.Cluster(3, {"kafka.default_partitions": 2}, with_proxy=False))
        self.cluster.start()

        def changed():
            rows = json.loads(self.native("config", "list", "--json"))["settings"]
            return {row["name"]: row["value"] for row in rows if row["source"] == "cluster"}

        for wrong, message in {
            "log.level=loud": "allowed: .*debug",
            "storage.shards=2": "restart the node",
            "lag=1": "config list",
            "max.connections=1": "at least 16",
            "log.level": "log.level=VALUE",
            "log.cleaner.min.compaction.lag.ms=9 log.cleaner.max.compaction.lag.ms=8": "compaction.lag",
        }.items():
            self.assertRegex(self.cluster.type("config", "set", "num.partitions=9", *wrong.split()).stderr, message)
        self.assertEqual(changed(), {})
        self.native("topic", "create", "large")
        self.native("produce", "large", lines="x" * 6000 + "\n")
        self.native("backup", "create", str(self.cluster.directory / "backup"))
        self.native("topic", "delete", "large")
        self.native(
            "config",
            "set",
            "num.partitions=5",
            "topics.defaults.retention_ms=2h",
            "message.max.bytes=5000",
            "compression.type=uncompressed",
            "min.insync.replicas=3",
        )
        self.native("backup", "restore", str(self.cluster.directory / "backup"))
        self.cluster.stop()
        self.cluster.start()
        self.assertEqual(changed()["topics.defaults.retention_ms"], "2h")
        harness.wait_for(
            "every node lists all brokers",
            lambda: all(
                len(json.loads(rdkafka.kcat(node.kafka_address, "-L", "-J"))["brokers"]) == 3 for node in self.cluster.nodes.values()
            ),
        )
        with Admin(self.cluster.kafka_bootstrap) as admin:
            admin.create("new")
            for node in "123":
                harness.wait_for(
                    "the node has the setting", lambda: admin.describe(node, BROKER)["num.partitions"] == ("5", CLUSTER_DEFAULT)
                )
            topic = admin.describe("new")
            self.assertEqual(
                [topic[name][0] for name in ("retention.ms", "max.message.bytes", "min.insync.replicas")], ["7200000", "5000", "3"]
            )
        self.assertNotIn("min.insync.replicas", self.native("topic", "alter", "new", "--write-quorum=1", "--read-quorum=3"))
        self.native("config", "set", "min.insync.replicas=2")
        with Admin(self.cluster.kafka_bootstrap) as admin:
            harness.wait_for("the older topic has the default", lambda: admin.describe("large")["min.insync.replicas"][0] == "2")
            self.assertEqual(admin.describe("new")["min.insync.replicas"][0], "1")  # Its write quorum allows no more.
        self.assertRegex(self.native("config", "unset", *changed()), "kafka.default_partitions +2 +node")
        self.assertEqual(changed(), {})

    def test_topics(self):
        """kafka admin: topics are created, grown and deleted, and invalid requests get Kafka's error codes"""
        self.admin.create("placed", validate_only=True)
        self.admin.create("placed", assignment=[[3, 1], [2, 3]])
        self.admin.grow("placed", 3, [[1, 2]])
        harness.wait_for("the replicas are as assigned", lambda: self.replicas("placed") == [[3, 1], [2, 3], [1, 2]])
        for pattern, request in {
            "TOPIC_ALREADY_EXISTS": lambda: self.admin.create("placed"),
            "TOPIC_EXCEPTION.*are allowed": lambda: self.admin.create("a/b"),
            "TOPIC_EXCEPTION.*reserved": lambda: self.admin.create("__consumer_offsets"),
            "INVALID_REPLICATION_FACTOR.*only 3": lambda: self.admin.create("wide", replicas=4),
            "INVALID_REPLICA_ASSIGNMENT.*node 9": lambda: self.admin.create("odd", assignment=[[1, 9]]),
            "INVALID_CONFIG.*unknown topic configuration 'color'": lambda: self.admin.create("odd", {"color": 1}),
            "INVALID_CONFIG.*retention.ms": lambda: self.admin.alter("placed", {"retention.ms": "soon"}),
            "INVALID_PARTITIONS.*already has 3": lambda: self.admin.grow("placed", 3),
            "UNKNOWN_TOPIC_OR_PART": lambda: self.admin.delete("odd"),
            "UNKNOWN_TOPIC_OR_PART.*does not exist": lambda: self.admin.describe("odd"),
        }.items():
            with self.fails(pattern):
                request()

    def test_names(self):
        """kafka admin: every name that Kafka allows works, and can be reused as soon as its topic is deleted"""
        for name in ("__debezium-heartbeat.x", ".hidden", "n" * 249):
            for _ in range(2):
                self.admin.create(name)
                self.native("produce", name, lines="one\n")
                self.assertEqual(rdkafka.kcat(self.bootstrap, "-C", "-t", name, "-e", "-X", "fetch.wait.max.ms=10"), "one\n")
                self.admin.delete(name)

    def test_both_views(self):
        """kafka admin: native and Kafka clients see the same settings, whichever of them changed the topic"""
        self.admin.create(
            "shared",
            {"retention.ms": 60000, "min.insync.replicas": 3, "pyralog.sync": "batch", "compression.type": "lz4", "preallocate": "true"},
        )
        shown = json.loads(self.native("topic", "describe", "--json", "shared"))
        self.assertEqual([shown[key] for key in ("retention_ms", "write_quorum", "sync", "compression_type")], [60000, 2, "batch", "lz4"])
        self.native("topic", "alter", "--retention-ms=2h", "--write-quorum=3", "shared")
        expected = {
            "retention.ms": ("7200000", OVERRIDE),
            "min.insync.replicas": ("3", OVERRIDE),
            "preallocate": ("true", OVERRIDE),
            "pyralog.write.quorum": ("3", OVERRIDE),
            "min.cleanable.dirty.ratio": ("0.4", NODE_DEFAULT),
            "cleanup.policy": ("delete", BUILT_IN),
        }
        harness.wait_for("Kafka clients see the change", lambda: expected.items() <= self.admin.describe("shared").items())
        broker = self.admin.describe("2", BROKER)
        self.assertEqual(
            [broker[key][0] for key in ("node.id", "default.replication.factor", "log.cleaner.min.cleanable.ratio")], ["2", "3", "0.4"]
        )

    def test_produce_limits(self):
        """kafka admin: max.message.bytes and the timestamp configurations take effect on a live topic"""
        self.admin.create("limited", {"max.message.bytes": 500, "message.timestamp.before.max.ms": 60000})
        self.assertEqual(self.produce("limited", bytes(600)).error, "MSG_SIZE_TOO_LARGE")
        self.assertEqual(self.produce("limited", b"old", timestamp=1000).error, "INVALID_TIMESTAMP")
        start_ms = int(time.time() * 1000)
        self.admin.alter("limited", {"message.timestamp.type": "LogAppendTime", "compression.type": "gzip"})
        report = harness.wait_for(
            "the limits are gone", lambda: (one := self.produce("limited", bytes(600), timestamp=1000)).error is None and one
        )
        self.assertGreaterEqual(report.timestamp, start_ms)
        with rdkafka.Consumer(self.bootstrap, {"fetch.wait.max.ms": 10}) as consumer:
            consumer.assign({("limited", 0): 0})
            self.assertEqual(consumer.take(1)[0].timestamp, report.timestamp)
        self.assertRegex(rdkafka.kcat(self.bootstrap, "-Q", "-t", f"limited:0:{report.timestamp}"), "offset 0")

    def test_cleanup(self):
        """kafka admin: retention by time and by size, and compaction, take effect on a live topic"""
        changes = {
            "aged": {"retention.ms": 100, "segment.ms": 604800000},
            "sized": {"retention.bytes": 1, "segment.bytes": 4096},
            "compacted": {
                "cleanup.policy": "compact",
                "segment.ms": 100,
                "min.cleanable.dirty.ratio": 0,
                "delete.retention.ms": 0,
                "retention.ms": 1,
            },
        }
        for topic, configs in changes.items():
            self.admin.create(topic)
            self.admin.alter(topic, configs)

        def first_offset(topic):
            self.assertIsNone(self.produce(topic, bytes(3000), key=b"key").error)
            return int(rdkafka.kcat(self.bootstrap, "-C", "-t", topic, "-c", 1, "-e", "-f", "%o", "-X", "fetch.wait.max.ms=10") or 1)

        harness.wait_for("old records are gone", lambda: min(map(first_offset, changes)) > 0)
        self.assertEqual(self.admin.watermarks("compacted", 0)[0], 0)


class Recreation(unittest.TestCase):
    def test_recreated_topic(self):
        """metadata: the leader epochs of a recreated topic start above those of the deleted one, also after a restart"""

        def epochs():
            with kafka_raw.Connection(cluster.kafka_bootstrap) as connection:
                found = [one["leader_epoch"] for one in connection.call("metadata", topics=[{"name": "reused"}])["topics"][0]["partitions"]]
            return min(found, default=0) > 0 and found

        def has_metadata():
            with contextlib.suppress(ConnectionError), kafka_raw.Connection(cluster.kafka_bootstrap) as connection:
                return connection.call("metadata")["brokers"]

        def restart():
            cluster.kill(1)
            cluster.launch()
            harness.wait_for("the metadata", has_metadata)

        cluster = self.enterContext(harness.Cluster(1, {"storage.shards": 2, "kafka.auto_create_topics": False}, with_proxy=False))
        cluster.start()
        cluster.type("topic", "create", "--partitions=2", "reused").check_returncode()
        for _ in range(2):  # More elections than a deletion allows for without having heard of them.
            harness.wait_for("leaders", epochs)
            restart()
        for restarts in False, True:
            old = harness.wait_for("leaders", epochs)
            cluster.type("topic", "delete", "reused").check_returncode()
            harness.wait_for("the deletion", lambda: not epochs())
            if restarts:
                restart()
            cluster.type("topic", "create", "reused").check_returncode()
            self.assertGreater(min(harness.wait_for("leaders", epochs)), max(old))
