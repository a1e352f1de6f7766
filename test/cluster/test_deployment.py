# SPDX-License-Identifier: Apache-2.0
"""Tests the section `deployment` of a node's configuration, and KAFKA_CREATE_TOPICS.

Covers admin/deploy, cli/deployer.c and cli/cluster/ready.c.
"""

import json
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

import harness
import kafka_raw

MONEY = {"type": "record", "name": "Money", "fields": [{"name": "cents", "type": "long"}]}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "price", "type": "Money"}]}


def schema(subject, definition, **more):
    return {"subject": subject, "type": "avro", "schema": json.dumps(definition), **more}


class Deployment(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.password = self.directory / "shop.password"
        self.password.touch(0o600)
        self.password.write_text("a long password\n")

    def declare(self, deployment):
        for node in self.cluster.nodes.values():
            node.config.write_text(json.dumps(json.loads(node.config.read_text()) | {"deployment": deployment}, indent=1))

    def prepare(self, deployment, count=1, **options):
        self.cluster = self.enterContext(harness.Cluster(count, **options))
        self.node = self.cluster.nodes[1]
        self.declare(deployment)

    def typed(self, *words):
        done = self.cluster.type(*words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def events(self, name):
        """Return the lines about @name that the nodes have logged since their last launch."""
        return [
            line
            for node in self.cluster.nodes.values()
            if node.log.exists()
            for line in node.log.read_bytes()[node.log_position :].decode().splitlines()
            if f" {name} " in line
        ]

    def await_event(self, name, count=1):
        return harness.wait_for(name, lambda: len(self.events(name)) >= count and self.events(name))

    def restart(self, deployment):
        self.cluster.stop()
        self.declare(deployment)
        self.cluster.start()
        self.await_event("deployment_applied", len(self.cluster.nodes))

    def test_secure_cluster(self):
        """deployment: three secure nodes have every declared item when they are ready, and a restart changes nothing"""
        (self.directory / "money.avsc").write_text(json.dumps(MONEY))
        deployment = {
            "topics": [{"name": "orders", "partition_count": 2, "configs": {"retention.ms": 86400000}}],
            "tables": [{"name": "customers", "configs": {"pyralog.table.indexes": "by_age:number:age"}}],
            "users": [{"name": "shop", "password_file": str(self.password)}],
            "acls": [{"user": "shop", "producer": True, "topics": ["orders"]}],
            "schemas": [
                {"subject": "money", "type": "avro", "file": str(self.directory / "money.avsc")},
                schema("shop.Order", ORDER, references={"Money": "money"}),
            ],
        }
        self.prepare(deployment, 3, is_secure=True)
        self.cluster.launch()
        self.cluster.wait_ready(1)
        shop = [
            harness.program(),
            "produce",
            f"--tls-ca={self.cluster.security.native.ca}",
            "--user=shop",
            f"--password-file={self.password}",
            f"--server={self.node.client}",
        ]
        for topic, status in (("orders", 0), ("customers", 1)):
            done = subprocess.run([*shop, "--key=k", topic], input="a\n", text=True, capture_output=True, check=False)
            self.assertEqual(done.returncode, status, done.stderr)
        self.typed("kv", "put", "customers", "alice", '{"age": 30}')
        self.assertIn("price", self.typed("schema", "get", "shop.Order"))
        self.cluster.wait_ready()
        self.typed("cluster", "ready")
        self.await_event("deployment_applied", 3)
        created = [line.split("item=")[1] for line in self.events("deployment_created")]
        self.assertEqual(len(created), 12, created)  # The rule stands for seven ACLs.

        self.restart(deployment)
        self.assertEqual(self.events("deployment_created") + self.events("deployment_differs"), [])

        self.password.write_text("another password")
        self.restart(deployment)
        self.assertRegex(self.events("deployment_differs")[0], r"deployment.users\[0\]: the user 'shop' exists with another password")

    def test_only_adds(self):
        """deployment: a changed file adds topics and schema versions, reports differences, and deletes nothing"""
        self.prepare({"topics": [{"name": "orders"}, {"name": "old"}], "schemas": [schema("money", MONEY)]})
        self.cluster.start()
        wider = MONEY | {"fields": [*MONEY["fields"], {"name": "currency", "type": "string", "default": "EUR"}]}
        self.restart(
            {
                "topics": [{"name": "orders", "partition_count": 3, "configs": {"retention.ms": 1}}, {"name": "new"}],
                "schemas": [schema("money", wider)],
            }
        )
        self.assertEqual(
            re.findall(r"'orders' exists with (\S+),", "".join(self.events("deployment_differs"))), ["partition_count=1", "retention.ms=-1"]
        )
        self.assertLessEqual({"new", "old", "orders"}, set(self.typed("topic", "list").split()))
        self.assertIn("unlimited", self.typed("topic", "describe", "orders"))
        self.restart({"schemas": [schema("money", MONEY)]})
        self.assertEqual([row["version"] for row in json.loads(self.typed("schema", "list", "money", "--json"))["versions"]], [1, 2])

    def test_one_node_declares(self):
        """deployment: each node creates the items that only its own file has"""
        self.prepare({}, 3)
        for number, node in self.cluster.nodes.items():
            node.config.write_text(json.dumps(json.loads(node.config.read_text()) | {"deployment": {"topics": [{"name": f"own{number}"}]}}))
        self.cluster.start()
        self.assertLessEqual({"own1", "own2", "own3"}, set(self.typed("topic", "list").split()))

    def test_conflicts(self):
        """deployment: a conflict with the cluster changes nothing, and the node runs, but is not ready and creates no topic on first use"""
        self.prepare({"schemas": [schema("money", MONEY)]})
        self.cluster.start()
        for deployment, reason in (
            (
                {"topics": [{"name": "fine"}, {"name": "wide", "replication_factor": 3}]},
                r"node.json:\d+:\d+: deployment.topics\[1\]: 3 replicas",
            ),
            (
                {"topics": [{"name": "fine"}], "schemas": [schema("other", MONEY), schema("money", "string")]},
                r"schemas\[1\]: .* incompatible",
            ),
        ):
            self.cluster.stop()
            self.declare(deployment)
            self.cluster.launch()
            self.assertRegex(self.await_event("deployment_failed")[0], reason)
            self.assertIn("has not applied its deployment", self.cluster.type("cluster", "ready", f"--http={self.node.http}").stderr)
            with kafka_raw.Connection(self.node.kafka_address) as connection:
                connection.send("metadata", topics=[{"name": "fine"}], allow_auto_topic_creation=True)()
            self.assertNotIn("fine", self.typed("topic", "list"))
            self.assertNotIn("other", self.typed("schema", "list"))

    def test_stop_while_waiting(self):
        """deployment: a node that waits for the rest of its cluster stops cleanly"""
        self.prepare({"topics": [{"name": "orders"}]}, 3)
        self.cluster.launch(1)
        self.await_event("node_started")
        self.cluster.stop(1)

    def test_mistakes(self):
        """deployment: the first mistake of each item is reported with its place, and the node does not start"""
        rows = [
            ('"topics": [{"name": "a b"},', r"topics\[0\]: .*name"),
            ('{"name": "a", "partitions": 3},', r"topics\[1\].partitions: unknown key; allowed: name, partition_count"),
            ('{"name": "a", "partition_count": 0},', r"topics\[2\].partition_count: "),
            ('{"name": "a", "configs": {"retention": 1}},', r"topics\[3\].configs.retention: unknown setting"),
            ('{"name": "a", "configs": {"retention.ms": "soon"}},', r"topics\[4\].configs.retention.ms: "),
            ('{"name": "a", "name": "b"},', r"topics\[5\].name: duplicate key"),
            ('{"name": "a"}, {"name": "a"}],', r"topics\[7\]: 'a' is already declared at "),
            ('"tables": [{"name": "t", "configs": {"cleanup.policy": "delete"}}],', r"tables\[0\]: a table must have"),
            ('"users": [{"name": "u", "password": "secret"},', r"users\[0\].password: unknown key"),
            ('{"name": "u", "password_file": "missing"}],', r"users\[1\].password_file: .*/missing"),
            ('"acls": [{"user": "u", "topics": ["a"]},', r"acls\[0\]: no operation"),
            ('{"user": "u", "operations": ["fly"]},', r"acls\[1\].operations: "),
            ('{"user": "u", "consumer": true}],', r"acls\[2\]: no resource"),
            ('"schemas": [{"subject": "s", "type": "avro", "schema": "{}"},', r"schemas\[0\]: "),
            ('{"subject": "s", "type": "json", "schema": "{}", "references": {"x": "y"}}]', r"schemas\[1\].references.x: "),
        ]
        path = self.directory / "node.json"
        path.write_text("\n".join(['{"deployment": { // A comment.', *(text for text, _ in rows), "}}"]))
        for words in (["config", "check", path], ["serve", "--config", path]):
            done = subprocess.run([harness.program(), *words], cwd=self.directory, text=True, capture_output=True, timeout=120, check=False)
            self.assertNotEqual(done.returncode, 0)
            self.assertEqual(len(done.stderr.splitlines()), len(rows), done.stderr)
            for number, (line, (_, pattern)) in enumerate(zip(done.stderr.splitlines(), rows), 2):
                self.assertRegex(line, rf"node.json:{number}:\d+: deployment.{pattern}")
        self.assertFalse((self.directory / "pyralog-data").exists())

    def test_kafka_variable(self):
        """deployment: KAFKA_CREATE_TOPICS declares topics, and a mistake in it is named"""
        self.prepare({})
        serve = [harness.program(), "serve", "--kafka-variables", "--config", self.node.config]
        done = subprocess.run(serve, env={"KAFKA_CREATE_TOPICS": "a:1:1,b:x:1"}, text=True, capture_output=True, timeout=120, check=False)
        self.assertIn("KAFKA_CREATE_TOPICS: 'b:x:1': the partitions: ", done.stderr)
        with subprocess.Popen(
            serve, env={"KAFKA_CREATE_TOPICS": "a:3:1, b:1:1:compact,c:1:1:compact,delete,deleted,\n"}, stderr=subprocess.DEVNULL
        ) as process:
            try:
                harness.wait_for("readiness", lambda: self.cluster.type("cluster", "ready", f"--http={self.node.http}").returncode == 0)
                self.assertEqual(json.loads(self.typed("topic", "describe", "a", "--json"))["partition_count"], 3)
                self.assertIn("compacted", self.typed("topic", "describe", "b"))
                self.assertEqual(json.loads(self.typed("topic", "describe", "c", "--json"))["cleanup_policy"], "compact,delete")
                self.assertEqual(
                    [row["topic"] for row in json.loads(self.typed("topic", "list", "--json"))["topics"]], ["a", "b", "c", "deleted"]
                )
            finally:
                process.terminate()

    def test_ready_address(self):
        """deployment: cluster ready checks the node that -b names"""

        def check(number):
            return subprocess.run(
                [harness.program(), "cluster", "ready", "-b", str(self.cluster.nodes[number].client)],
                text=True,
                capture_output=True,
                check=False,
            )

        self.prepare({"topics": [{"name": "wide", "replication_factor": 5}]}, 3)
        self.node.config.write_text(json.dumps(json.loads(self.node.config.read_text()) | {"deployment": {}}))
        self.cluster.launch()
        self.cluster.wait_ready(1)
        self.await_event("deployment_failed", 2)
        self.assertEqual(check(1).stdout, "ready\n")
        self.assertIn("has not applied its deployment", check(2).stderr)

    def test_principal(self):
        """deployment: here and in the acl commands, User:NAME means the user NAME"""
        self.prepare({"acls": [{"user": "User:shop", "operations": ["read"], "topics": ["orders"]}]})
        self.cluster.start()
        self.assertIn("deny shop to write", self.typed("acl", "add", "--deny", "User:shop", "--operation=write", "--topic=orders"))
        for user in "shop", "User:shop":
            self.assertEqual(self.typed("acl", "list", user).count("orders"), 2)
        self.typed("acl", "remove", "User:shop", "--topic=orders")
        self.assertEqual(self.typed("acl", "list").count("orders"), 1)

    def test_dev(self):
        """deployment: pyralog dev has applied it when it prints its addresses, and exits if it cannot"""
        path = self.directory / "deployment.json"
        dev = [harness.program(), "dev", "--temporary"]
        env = os.environ | {"TMPDIR": str(self.directory)}
        path.write_text(
            json.dumps(
                {
                    "deployment": {
                        "topics": [{"name": "orders"}],
                        "schemas": [schema("money", MONEY)],
                        "users": [{"name": "shop", "password_file": str(self.password)}],
                    }
                }
            )
        )
        for options, variables in (
            ([f"--config={path}", "--nodes=3"], {}),
            ([f"--set=node.deployment_file={path}", "--secure"], {}),
            ([], {"PYRALOG_NODE_DEPLOYMENT_FILE": str(path)}),
        ):
            with self.subTest(options), subprocess.Popen(dev + options, env=env | variables, stdout=subprocess.PIPE) as process:
                try:
                    found = json.loads(process.stdout.readline())
                    target = f"--profile={found['profile']}" if "profile" in found else f"--server={found['client_address']}"
                    for noun, name in ("user", "shop"), ("topic", "orders"), ("schema", "money"):
                        self.assertIn(name, subprocess.check_output([harness.program(), noun, "list", target], text=True))
                finally:
                    process.terminate()
        path.write_text(json.dumps({"deployment": {"topics": [{"name": "wide", "replication_factor": 3}]}}))
        for file, reason in ("/nonexistent", "open '/nonexistent'"), (path, "3 replicas are declared"):
            done = subprocess.run(
                [*dev, f"--set=node.deployment_file={file}"], env=env, text=True, capture_output=True, timeout=120, check=False
            )
            self.assertEqual((done.returncode != 0, done.stdout), (True, ""))
            self.assertIn(reason, done.stderr)
        self.assertEqual(list(self.directory.glob("pyralog-*")), [])

    def test_kafka_port(self):
        """deployment: a command that is given the Kafka port names the right one"""
        self.prepare({})
        self.cluster.start()
        done = subprocess.run(
            [harness.program(), "topic", "list", "-b", self.node.kafka_address], text=True, capture_output=True, check=False
        )
        self.assertIn("(default 9192), not its Kafka port", done.stderr)
