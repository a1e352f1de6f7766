# SPDX-License-Identifier: Apache-2.0
"""Tests of the broker settings that Kafka's tools read and change, of reassignment throttles, and of Kafka's own quotas."""

import contextlib
import json
import struct
import time
import unittest

import harness
import kafka_raw

TOPIC, BROKER = 2, 4
FOR_BROKER, FOR_ALL_BROKERS, STATIC = 2, 3, 4
INVALID_REQUEST, REBOOTSTRAP_REQUIRED = 42, 129
MIB = 1 << 20


class Settings(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(3, {"topics.defaults.retention_ms": "90m"}, with_proxy=False))
        cls.cluster.start()

    def call(self, api, node=1, **fields):
        with kafka_raw.Connection(self.cluster.nodes[node].kafka_address) as kafka:
            return kafka.call(api, **fields)

    def native(self, *words, lines=""):
        done = self.cluster.type(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def alter(self, kind, name, configs):
        """Set @configs, where None deletes a setting, and return the error code."""
        rows = [{"name": key, "config_operation": int(value is None), "value": value} for key, value in configs.items()]
        response = self.call("incremental_alter_configs", resources=[{"resource_type": kind, "resource_name": name, "configs": rows}])
        return response["responses"][0]["error_code"]

    def describe(self, node, name=None):
        """Return {setting: (value, source)}, as @node describes the broker resource @name, by default itself."""
        resource = {"resource_type": BROKER, "resource_name": str(node) if name is None else name}
        rows = self.call("describe_configs", node, resources=[resource])["results"][0]["configs"]
        self.assertEqual(len(rows), len({row["name"] for row in rows}))
        return {row["name"]: (row["value"], row["config_source"]) for row in rows}

    def await_setting(self, node, name, expected):
        harness.wait_for(f"{name} is {expected} on node {node}", lambda: self.describe(node).get(name) == expected)

    def test_described(self):
        """broker settings: those that tools read have the node's true values"""
        found = {name: value for name, (value, _) in self.describe(2).items()}
        expected = {
            "listeners": f"PLAINTEXT://{self.cluster.nodes[2].kafka_address}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT",
            "log.retention.ms": "5400000",
            "log.retention.minutes": "90",
            "log.retention.hours": "2",
            "node.id": "2",
            "transaction.max.timeout.ms": "3600000",
            "offsets.topic.replication.factor": "3",
        }
        self.assertEqual({name: found.get(name) for name in expected}, expected)

    def test_bounds(self):
        """broker settings: a minimum above its maximum is refused, and a choice may be in capitals"""
        least, most, policy = "group.min.session.timeout.ms", "group.max.session.timeout.ms", "group.consumer.migration.policy"
        self.addCleanup(self.alter, BROKER, "", dict.fromkeys((least, most, policy)))
        for configs in {least: "60000", most: "10000"}, {least: "2000000"}:
            self.assertEqual(self.alter(BROKER, "", configs), INVALID_REQUEST, configs)
        self.assertEqual(self.alter(BROKER, "", {least: "2000000", most: "3000000", policy: "DISABLED"}), 0)
        self.await_setting(2, policy, ("disabled", FOR_ALL_BROKERS))

    def test_one_broker(self):
        """broker settings: a value for one broker takes precedence, is listed, and can be removed"""
        name = "max.connections"
        self.assertEqual(self.alter(BROKER, "", {name: "500"}), 0)
        self.assertEqual(self.alter(BROKER, "2", {name: "200"}), 0)
        self.await_setting(2, name, ("200", FOR_BROKER))
        self.await_setting(3, name, ("500", FOR_ALL_BROKERS))
        self.assertEqual(self.describe(2, "")[name], ("500", FOR_ALL_BROKERS))
        self.assertRegex(self.native("config", "list"), r"limits.connections@2 +200 +cluster +one node")
        for broker, configs in ("2", {"log.retention.ms": "1"}), ("9", {name: "200"}), ("2", {name: "1"}), ("x", {name: "200"}):
            self.assertEqual(self.alter(BROKER, broker, configs), INVALID_REQUEST, (broker, configs))

        replacement = {"resource_type": BROKER, "resource_name": "2", "configs": [{"name": "fetch.max.bytes", "value": "4096"}]}
        self.assertEqual(self.call("alter_configs", resources=[replacement])["responses"][0]["error_code"], 0)
        self.await_setting(2, name, ("500", FOR_ALL_BROKERS))
        self.native("config", "unset", "kafka.fetch_bytes_max@2", name)
        self.await_setting(2, "fetch.max.bytes", (str(8 * MIB), STATIC))

    def start_moves(self, topic, throttled_side):
        """Create @topic with two partitions of 4 MiB on node 1, and start moving them to node 2."""
        assignments = [{"partition_index": number, "broker_ids": [1]} for number in (0, 1)]
        self.call(
            "create_topics",
            timeout_ms=30000,
            topics=[{"name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": assignments}],
        )
        for number in (0, 1):
            self.native("produce", topic, f"--partition={number}", lines=("x" * 1023 + "\n") * 4096)
        self.assertEqual(self.alter(TOPIC, topic, {f"{throttled_side}.replication.throttled.replicas": "*"}), 0)
        moves = [{"partition_index": number, "replicas": [2]} for number in (0, 1)]
        response = self.call("alter_partition_reassignments", timeout_ms=30000, topics=[{"name": topic, "partitions": moves}])
        self.assertEqual([row["error_code"] for row in response["responses"][0]["partitions"]], [0, 0], response)

    def leaders(self, topic):
        return [row["leader"] for row in json.loads(self.native("topic", "describe", "--json", topic))["partitions"]]

    def test_throttle_is_shared(self):
        """throttles: the reassignments from a node share its rate, unless their topic is not throttled"""
        self.assertEqual(self.alter(BROKER, "1", {"leader.replication.throttled.rate": str(2 * MIB)}), 0)
        self.addCleanup(self.alter, BROKER, "1", {"leader.replication.throttled.rate": None})
        self.start_moves("shared", "leader")
        begun = time.monotonic()
        harness.wait_for("both partitions have moved", lambda: self.leaders("shared") == [2, 2])
        self.assertGreater(time.monotonic() - begun, 2.5)  # With 2 MiB/s each, the moves would take 2 s at most.

        self.assertEqual(self.alter(BROKER, "1", {"leader.replication.throttled.rate": "1"}), 0)
        self.start_moves("unthrottled", "follower")
        harness.wait_for("both partitions have moved", lambda: self.leaders("unthrottled") == [2, 2])

    def test_throttle_is_lifted(self):
        """throttles: a reassignment that the receiver's rate has stopped continues when the rate is raised"""
        self.assertEqual(self.alter(BROKER, "2", {"follower.replication.throttled.rate": "1"}), 0)
        self.addCleanup(self.alter, BROKER, "2", {"follower.replication.throttled.rate": None})
        self.start_moves("stopped", "follower")
        time.sleep(2)
        self.assertEqual(self.leaders("stopped"), [1, 1])
        self.assertIn("A throttle of kafka-reassign-partitions.sh applies to 2 moves", self.cluster.type("why").stdout)
        self.assertEqual(self.alter(BROKER, "2", {"follower.replication.throttled.rate": str(100 * MIB)}), 0)
        harness.wait_for("both partitions have moved", lambda: self.leaders("stopped") == [2, 2])

    def set_quota(self, entity, key, value):
        """Set a quota until the end of the test, and wait until node 1 describes it."""

        def alter(**change):
            entry = {"entity": [{"entity_type": entity[0], "entity_name": entity[1]}], "ops": [{"key": key, **change}]}
            self.assertEqual(self.call("alter_quotas", entries=[entry])["entries"][0]["error_code"], 0)

        bits = struct.unpack(">q", struct.pack(">d", value))[0]
        alter(value=bits)
        self.addCleanup(alter, remove=True)
        wanted = [{"entity_type": entity[0], "match_type": 0, "match": entity[1]}]
        harness.wait_for(
            "the quota is set",
            lambda: (
                [entry["values"] for entry in self.call("describe_quotas", components=wanted)["entries"]] == [[{"key": key, "value": bits}]]
            ),
        )

    @harness.margin
    def test_mutation_quota(self):
        """quotas: creating more partitions than controller_mutation_rate allows delays the client"""
        self.set_quota(("client-id", "test"), "controller_mutation_rate", 2.5)
        topic = {"name": "many", "num_partitions": 5, "replication_factor": 1}
        self.assertEqual(self.call("create_topics", timeout_ms=30000, topics=[topic], validate_only=True)["throttle_time_ms"], 0)
        self.assertIn(self.call("create_topics", timeout_ms=30000, topics=[topic])["throttle_time_ms"], range(500, 1001))
        self.assertIn("controller-mutation quota of client id 'test': 2.5 per second", self.native("user", "list"))

    def test_time_quota(self):
        """quotas: requests that take more time than request_percentage allows delay the client"""
        self.set_quota(("client-id", "test"), "request_percentage", 0.01)
        resources = [{"resource_type": BROKER, "resource_name": "1"}]
        harness.wait_for("the client is throttled", lambda: self.call("describe_configs", resources=resources)["throttle_time_ms"] > 0)

    def test_connection_quota(self):
        """quotas: connections beyond the connection_creation_rate of an address are delayed"""
        self.set_quota(("ip", harness.HOST), "connection_creation_rate", 10)
        begun = time.monotonic()
        for _ in range(25):
            self.call("metadata", topics=[])
        self.assertGreater(time.monotonic() - begun, 1)

    @harness.margin
    def test_connection_flood(self):
        """quotas: connections far beyond the connection_creation_rate are closed, and leave no debt"""
        self.set_quota(("ip", harness.HOST), "connection_creation_rate", 1)
        self.addCleanup(self.native, "user", "quota", "--connection-creation=0", harness.HOST)
        with contextlib.ExitStack() as stack:
            flood = [stack.enter_context(kafka_raw.Connection(self.cluster.nodes[1].kafka_address)) for _ in range(100)]
            with self.assertRaises(ConnectionError):
                for connection in reversed(flood):
                    connection.call("metadata", topics=[])
        time.sleep(3)
        begun = time.monotonic()
        self.call("metadata", topics=[])
        self.assertLess(time.monotonic() - begun, 20)  # With debt, the pause would be a minute.

    def test_wrong_destination(self):
        """ApiVersions: a client that expects another node or cluster is told to bootstrap again"""
        cluster = self.call("metadata", topics=[])["cluster_id"]
        for cluster_id, node_id, code in (
            (None, -1, 0),
            (cluster, 1, 0),
            (cluster, 2, REBOOTSTRAP_REQUIRED),
            ("other", 1, REBOOTSTRAP_REQUIRED),
            (cluster, -1, INVALID_REQUEST),
            (None, 1, INVALID_REQUEST),
        ):
            response = self.call(
                "api_versions", client_software_name="test", client_software_version="1", cluster_id=cluster_id, node_id=node_id
            )
            self.assertEqual(response["error_code"], code, (cluster_id, node_id))
