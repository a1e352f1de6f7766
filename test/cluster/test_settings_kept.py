# SPDX-License-Identifier: Apache-2.0
"""What was configured is in force, or the request is refused, whichever way a topic, table or user comes to exist or changes.

The tables below are the specification (TCF-3). To cover a new setting or a new way, add a row. Covers admin/health/durability.c.
"""

import base64
import hashlib
import json
import ssl
import subprocess
import tempfile
import unittest
import urllib.error
import urllib.request
from collections import namedtuple
from pathlib import Path

import harness
import kafka_raw
import test_auth
from migration import Migration
from test_backup import run

W, R, MIN_IN_SYNC, FACTOR = "pyralog.write.quorum", "pyralog.read.quorum", "min.insync.replicas", "replication_factor"
WEEK_MS = "604800000"
COMMON = {"storage.shards": 1, "storage.remote.upload_interval_ms": 100}
# Its operator wants three copies of everything, for a week.
STRICT = COMMON | {
    "replication.quorum.replication_factor": 3,
    "replication.quorum.write_quorum": 3,
    "replication.quorum.read_quorum": 1,
    "topics.defaults.retention_ms": int(WEEK_MS),
}
DEFAULTS = {FACTOR: "3", W: "3", R: "1", "pyralog.sync": "always", "retention.ms": WEEK_MS}
REFUSED = None

# A request, and what is in force on that cluster besides its own settings and the DEFAULTS.
Request = namedtuple("Request", "factor configs expected")
REQUESTS = {
    "plain": Request(0, {}, {}),
    "same-factor": Request(3, {}, {}),
    "two-replicas": Request(2, {}, {FACTOR: "2", W: "2", R: "2"}),
    "read-quorum": Request(0, {R: "2"}, {}),
    "write-quorum": Request(3, {W: "2"}, {R: "2"}),
    "in-sync": Request(0, {MIN_IN_SYNC: "2"}, {}),
    "limits": Request(0, {"retention.ms": "3600000", "retention.bytes": "8388608", "segment.bytes": "2097152"}, {}),
    "unlimited": Request(0, {"retention.ms": "-1"}, {}),
    "relaxed": Request(0, {"pyralog.sync": "batch", "pyralog.sync.interval.ms": "20"}, {}),
    "compacted": Request(0, {"cleanup.policy": "compact,delete", "delete.retention.ms": "5000", "min.compaction.lag.ms": "7000"}, {}),
    "table": Request(0, {"cleanup.policy": "compact", "pyralog.table": "true"}, {"retention.ms": None}),
    "validated": Request(0, {"confluent.value.schema.validation": "true", "max.message.bytes": "5000"}, {}),
    "too-high": Request(2, {W: "3"}, REFUSED),
    "conflict": Request(0, {W: "2", MIN_IN_SYNC: "3"}, REFUSED),
    "flush": Request(0, {"pyralog.sync": "batch", "flush.messages": "1"}, REFUSED),
}

# A topic's factor and settings, its new factor, and what is then in force besides the DEFAULTS.
Resize = namedtuple("Resize", "before configs after expected")
RESIZES = {
    "from-one": Resize(1, {}, 3, {}),
    "from-two": Resize(2, {}, 3, {}),
    "to-two": Resize(3, {}, 2, {FACTOR: "2", W: "2", R: "2"}),
    "own-quorum": Resize(3, {W: "3"}, 2, REFUSED),
    "own-in-sync": Resize(3, {MIN_IN_SYNC: "3"}, 2, REFUSED),
}


class Refused(Exception):
    pass


def check_done(done):
    if done.returncode != 0:
        raise Refused(done.stderr)


def check_codes(rows):
    for row in rows:
        if row["error_code"] != 0:
            raise Refused(row["error_message"])


def tls_context(cluster):
    return cluster.security and ssl.create_default_context(cafile=cluster.security.native.ca)


def http(cluster, method, path, body=None):
    headers = {"Content-Type": "application/json"}
    if cluster.security:
        headers["Authorization"] = "Basic " + base64.b64encode(f"admin:{harness.PASSWORD}".encode()).decode()
    url = f"{'https' if cluster.security else 'http'}://{cluster.nodes[1].http}/api/v1/{path}"
    request = urllib.request.Request(url, body and json.dumps(body).encode(), headers, method=method)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls_context(cluster)))
    try:
        with opener.open(request) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        with error:
            raise Refused(error.read().decode()) from None


def kafka(cluster, api, **fields):
    with kafka_raw.Connection(cluster.nodes[1].kafka_address) as connection:
        return connection.call(api, **fields)


# The ways to create or alter a topic. Each takes the cluster, "create" or "alter", the name, the factor or 0, and the settings.


def by_cli(cluster, verb, topic, factor, configs):
    options = [f"--config={name}={value}" for name, value in configs.items()] + [f"--replication-factor={factor}"] * (factor > 0)
    check_done(cluster.type("topic", verb, *options, *["--yes"] * (verb == "alter"), topic))


def by_http(cluster, verb, topic, factor, configs):
    body = {FACTOR: factor, "configs": configs}
    if verb == "create":
        http(cluster, "POST", "topics", body | {"topic": topic})
    else:
        http(cluster, "PATCH", f"topics/{topic}", body)


def by_library(cluster, verb, topic, factor, configs):
    program = Path(harness.program()).parents[2] / "test" / "cluster" / "topic_calls"
    words = [program, str(cluster.nodes[1].client), verb, topic, str(factor), *(word for pair in configs.items() for word in pair)]
    check_done(subprocess.run(words, capture_output=True, text=True, check=False))


def by_kafka(cluster, verb, topic, factor, configs):
    rows = [{"name": name, "value": value} for name, value in configs.items()]
    if verb == "create":
        wanted = {"name": topic, "num_partitions": 1, FACTOR: factor or -1, "configs": rows}
        check_codes(kafka(cluster, "create_topics", timeout_ms=30000, topics=[wanted])["topics"])
        return
    if factor:
        moves = [{"name": topic, "partitions": [{"partition_index": 0, "replicas": list(cluster.nodes)[:factor]}]}]
        response = kafka(cluster, "alter_partition_reassignments", timeout_ms=30000, allow_replication_factor_change=True, topics=moves)
        check_codes(response["responses"][0]["partitions"])
    resource = {"resource_type": 2, "resource_name": topic, "configs": rows}
    check_codes(kafka(cluster, "incremental_alter_configs", resources=[resource])["responses"])


WAYS = {"cli": by_cli, "http": by_http, "library": by_library, "kafka": by_kafka}


class Case(unittest.TestCase):
    maxDiff = None

    def settings_of(self, cluster, topic):
        described = http(cluster, "GET", f"topics/{topic}")
        return described["default_configs"] | described["configs"] | {FACTOR: str(described[FACTOR])}

    def check(self, cluster, topic, expected):
        expected = {name: value for name, value in expected.items() if value is not None}
        found = self.settings_of(cluster, topic)
        self.assertEqual({name: found[name] for name in expected}, expected, topic)

    def weaker_topics(self, cluster):
        findings = json.loads(cluster.type("why", "--json").stdout)["findings"]
        return [finding for finding in findings if finding["kind"] == "topic_weaker"]

    def await_own_topics(self, cluster, expected):
        """Have the cluster create its own topics, and wait until they have the @expected replicas and write quorum."""
        with kafka_raw.Connection(cluster.nodes[1].kafka_address) as connection:
            for kind in 0, 1:
                connection.call("find_coordinator", key_type=kind, coordinator_keys=["x"])
        schema = Path(self.enterContext(tempfile.TemporaryDirectory()), "id.avsc")
        schema.write_text('"long"')
        run(cluster, "schema", "register", "id", str(schema))

        def rules():
            topics = json.loads(run(cluster, "topic", "list", "--internal", "--json"))["topics"]
            return {row["topic"]: (row[FACTOR], row["write_quorum"]) for row in topics if row["topic"].startswith("__")}

        wanted = dict.fromkeys(["__offsets", "__schemas", "__transaction_state"], expected)
        harness.wait_for(f"the cluster's own topics are {wanted}", lambda: rules() == wanted)


class Topics(Case):
    @classmethod
    def setUpClass(cls):
        declared = [
            {"name": f"declared-{name}", "configs": request.configs} | ({FACTOR: request.factor} if request.factor else {})
            for name, request in REQUESTS.items()
            if request.expected is not REFUSED
        ]
        cls.cluster = cls.enterClassContext(harness.Cluster(3, STRICT | {"deployment.topics": declared}, with_proxy=False))
        cls.cluster.start()

    def check_request(self, topic, request):
        self.check(self.cluster, topic, DEFAULTS | request.expected | request.configs)

    def test_create(self):
        """a new topic has what its request names, and the configured defaults for the rest"""
        for way, change in WAYS.items():
            for name, request in REQUESTS.items():
                with self.subTest(way=way, request=name):
                    topic = f"new-{way}-{name}"
                    if request.expected is REFUSED:
                        self.assertRaises(Refused, change, self.cluster, "create", topic, request.factor, request.configs)
                        self.assertRaises(Refused, self.settings_of, self.cluster, topic)
                    else:
                        change(self.cluster, "create", topic, request.factor, request.configs)
                        self.check_request(topic, request)
        self.assertEqual(self.weaker_topics(self.cluster), [])
        logs = "".join(node.log.read_text() for node in self.cluster.nodes.values())
        self.assertIn("topic 'new-kafka-two-replicas' gets 2 replicas, write quorum 2 and read quorum 2", logs)

    def test_create_without_a_request(self):
        """the same holds for the topics of a deployment file, and for those that a producer creates"""
        for name, request in REQUESTS.items():
            if request.expected is not REFUSED:
                self.check_request(f"declared-{name}", request)
        kafka(self.cluster, "metadata", topics=[{"name": "automatic"}], allow_auto_topic_creation=True)
        harness.wait_for("the topic exists", lambda: self.cluster.type("topic", "describe", "automatic").returncode == 0)
        self.check_request("automatic", REQUESTS["plain"])

    def test_alter(self):
        """a change has the same result as a creation, and a refused one changes nothing"""
        for way, change in WAYS.items():
            for name, request in REQUESTS.items():
                if request.factor == 2 or not request.configs:  # test_resize covers these.
                    continue
                with self.subTest(way=way, request=name):
                    topic = f"altered-{way}-{name}"
                    by_http(self.cluster, "create", topic, 0, {})
                    if request.expected is REFUSED:
                        self.assertRaises(Refused, change, self.cluster, "alter", topic, 0, request.configs)
                        self.check_request(topic, REQUESTS["plain"])
                    else:
                        change(self.cluster, "alter", topic, 0, request.configs)
                        self.check_request(topic, request)

    def test_resize(self):
        """a new replication factor brings the configured quorums, and never lowers what the topic has set"""
        for way, change in WAYS.items():
            for name, resize in RESIZES.items():
                with self.subTest(way=way, resize=name):
                    topic = f"resized-{way}-{name}"
                    by_http(self.cluster, "create", topic, resize.before, resize.configs)
                    before = self.settings_of(self.cluster, topic)
                    try:
                        change(self.cluster, "alter", topic, resize.after, {})
                    except Refused:
                        # Kafka's reassignments cannot say which write quorum they want instead.
                        self.assertTrue(resize.expected is REFUSED or (way == "kafka" and resize.after < resize.before))
                        self.check(self.cluster, topic, before)
                    else:
                        self.assertIsNot(resize.expected, REFUSED)
                        self.check(self.cluster, topic, DEFAULTS | resize.expected)

    def test_three_copies(self):
        """a write quorum is not only reported: an acknowledged record is on that many disks"""
        by_kafka(self.cluster, "create", "counted", 3, {})
        for _ in range(10):
            self.assertIn("replicas on stable storage: 3", run(self.cluster, "produce", "counted", lines="a\n"))

    def test_own_topics(self):
        """offsets, schemas and transactions are as durable as the configured default"""
        self.await_own_topics(self.cluster, (3, 3))


class Copies(Case):
    """Topics of a cluster of three nodes with the built-in defaults, and their copies on two clusters."""

    # Each topic's settings, and its write quorum on the strict cluster and on a cluster of two nodes.
    ORIGINALS = {
        "plain": ({}, "3", "2"),
        "all-copies": ({W: "3", MIN_IN_SYNC: "3"}, "3", "2"),
        "one-copy": ({W: "1"}, "1", "2"),
        "limits": (REQUESTS["limits"].configs, "3", "2"),
        "relaxed": (REQUESTS["relaxed"].configs, "3", "2"),
    }

    @classmethod
    def setUpClass(cls):
        cls.directory = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (cls.directory / "store").mkdir()
        cls.store = {"storage.remote.url": str(cls.directory / "store")}
        cls.source = cls.enterClassContext(harness.Cluster(3, COMMON | cls.store, with_proxy=False))
        cls.source.start()
        for name, (configs, *_) in cls.ORIGINALS.items():
            by_cli(cls.source, "create", name, 0, configs | {"remote.storage.enable": "true"})
            run(cls.source, "produce", name, lines="a\n")

    def check_copies(self, copy, settings=None):
        """Check the topics that @copy(cluster) brings to each of the two clusters."""
        for count, own in (3, STRICT), (2, COMMON):
            with self.subTest(nodes=count), harness.Cluster(count, own | (settings or {}), with_proxy=False) as cluster:
                cluster.start()
                copy(cluster)
                for name, (configs, strict, small) in self.ORIGINALS.items():
                    # The default retention of the new cluster must not delete the records.
                    kept = {"retention.ms": "-1"} | configs
                    self.check(cluster, name, kept | {FACTOR: str(count), W: strict if count == 3 else small})
                self.assertEqual(self.weaker_topics(cluster), [])

    def test_1_restore(self):
        """a restored topic has its own settings, and at least the cluster's quorum unless it chose a lower one"""
        backup = str(self.directory / "backup")
        run(self.source, "backup", "create", backup)
        self.check_copies(lambda cluster: run(cluster, "backup", "restore", backup))

    def test_2_migrate(self):
        """so does a migrated topic"""

        def migrate(cluster):
            with Migration(cluster.command("migrate", f"--from={self.source.kafka_bootstrap}", "--cutover")) as migration:
                migration.finish()

        self.check_copies(migrate)

    def test_3_attach(self):
        """so does an attached topic"""
        attach = "cluster", "attach", self.store["storage.remote.url"]

        def is_uploaded(cluster):
            rows = map(json.loads, run(cluster, *attach, "--json").splitlines())
            return {row["topic"] for row in rows if row["end"] == 1} == set(self.ORIGINALS)

        def take_over(cluster):
            harness.wait_for("the store has all records", lambda: is_uploaded(cluster))
            self.source.kill()
            run(cluster, *attach, "--yes")

        self.check_copies(take_over, self.store)


class Growth(Case):
    def add_node(self, cluster, number, settings):
        node = cluster.nodes[number]
        printed = json.loads(run(cluster, "cluster", "add", "--no-wait", "--json", str(number), str(node.peer)))
        node.configure({}, settings | {f"node.{name}": value for name, value in printed["node"].items() if name != "data_dir"})
        cluster.launch(number)
        run(cluster, "cluster", "add", str(number), str(node.peer))  # This waits until the node has joined.

    def follow(self, cluster, finding):
        """Run the command that @finding gives as its advice."""
        run(cluster, *finding["next"].partition("Run pyralog ")[2].partition(". If")[0].split())

    def test_growth_and_new_defaults(self):
        """when the cluster grows or its default rises, its own topics follow, and `why` names the topics that nobody chose to be weaker"""
        cluster = self.enterContext(harness.Cluster(3, COMMON, with_proxy=False))
        cluster.nodes[1].configure({1: cluster.nodes[1].peer}, COMMON)
        cluster.launch(1)
        cluster.wait_ready(1)
        self.await_own_topics(cluster, (1, 1))
        self.add_node(cluster, 2, COMMON)
        by_cli(cluster, "create", "early", 0, {})
        self.add_node(cluster, 3, COMMON)
        by_cli(cluster, "create", "two-on-purpose", 2, {})
        by_cli(cluster, "create", "majority-on-purpose", 0, {W: "2"})
        by_cli(cluster, "create", "majority", 0, {})
        self.await_own_topics(cluster, (3, 2))

        (finding,) = self.weaker_topics(cluster)
        self.assertEqual(finding["what"], "Topic early has 2 replicas, but the cluster's default is 3.")
        self.follow(cluster, finding)
        self.assertEqual(self.weaker_topics(cluster), [])

        cluster.stop()
        for node in cluster.nodes.values():
            config = json.loads(node.config.read_text())
            node.config.write_text(json.dumps(config | {"replication": {"quorum": {FACTOR: 3, "write_quorum": 3}}}))
        cluster.start()
        self.await_own_topics(cluster, (3, 3))
        findings = self.weaker_topics(cluster)
        self.assertEqual([finding["what"].split()[1] for finding in findings], ["early", "majority"])
        for finding in findings:
            self.follow(cluster, finding)
        self.assertEqual(self.weaker_topics(cluster), [])
        self.check(cluster, "majority", {W: "3"})


class Users(unittest.TestCase):
    """Each way gives a user a password, the right to write the topics "shop*", and a denial for "shop-secret"."""

    def start(self, more=None):
        cluster = self.enterContext(harness.Cluster(1, COMMON | (more or {}), is_secure=True))
        cluster.start()
        return cluster

    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.password, self.wrong = self.directory / "password", self.directory / "wrong"
        for file, text in (self.password, harness.PASSWORD), (self.wrong, "not the password"):
            file.touch(0o600)
            file.write_text(text)

    def type(self, cluster, user, *words, password=None):
        login = f"--tls-ca={cluster.security.native.ca}", f"--user={user}", f"--password-file={password or self.password}"
        command = [harness.program(), *words, *login, f"--server={cluster.nodes[1].client}"]
        return subprocess.run(command, input="a\n", capture_output=True, text=True, check=False)

    def by_cli(self, cluster, user):
        run(cluster, "user", "create", user, f"--new-password-file={self.password}")
        run(cluster, "acl", "add", user, "--operation=write", "--prefix", "--topic=shop")
        run(cluster, "acl", "add", user, "--operation=write", "--deny", "--topic=shop-secret")

    def by_http(self, cluster, user):
        http(cluster, "PUT", f"users/{user}/password", {"password": harness.PASSWORD})
        acl = {"user": user, "operation": "write", "resource": "topic"}
        http(cluster, "POST", "acls", acl | {"name": "shop", "pattern": "prefix"})
        http(cluster, "POST", "acls", acl | {"name": "shop-secret", "permission": "deny"})

    def by_kafka(self, cluster, user):
        def exchange(message):
            return connection.call("sasl_authenticate", auth_bytes=message.encode())["auth_bytes"].decode()

        salted = hashlib.pbkdf2_hmac("sha256", harness.PASSWORD.encode(), b"0123456789abcdef", 4096)
        credential = {"name": user, "mechanism": 1, "iterations": 4096, "salt": b"0123456789abcdef", "salted_password": salted}
        acl = {"resource_type": 2, "principal": f"User:{user}", "host": "*", "operation": 4}
        acls = [
            acl | {"resource_name": "shop", "resource_pattern_type": 4, "permission_type": 3},
            acl | {"resource_name": "shop-secret", "resource_pattern_type": 3, "permission_type": 2},
        ]
        with kafka_raw.Connection(cluster.nodes[1].kafka_address, tls_context(cluster)) as connection:
            connection.call("sasl_handshake", mechanism="SCRAM-SHA-256")
            test_auth.scram(exchange, "admin", password=harness.PASSWORD)
            check_codes(connection.call("alter_scram", upsertions=[credential])["results"])
            check_codes(connection.call("create_acls", creations=acls)["results"])

    def check(self, cluster, users):
        for user in users:
            with self.subTest(user=user):
                check_done(self.type(cluster, user, "produce", "shop-orders"))
                for topic in "shop-secret", "other":
                    self.assertRegex(self.type(cluster, user, "produce", topic).stderr, "may not|denied|not authorized")
                self.assertRegex(self.type(cluster, user, "produce", "shop-orders", password=self.wrong).stderr, "password|log in")

    def test_users(self):
        """a user's password, rights and denials are in force, also after a restore or a migration"""
        rule = {"user": "declared", "operations": ["write"]}
        deployment = {
            "deployment.topics": [{"name": name} for name in ("shop-orders", "shop-secret", "other")],
            "deployment.users": [{"name": "declared", "password_file": str(self.password)}],
            "deployment.acls": [rule | {"topics": ["shop"], "prefix": True}, rule | {"topics": ["shop-secret"], "deny": True}],
        }
        source = self.start(deployment)
        ways = {"cli": self.by_cli, "http": self.by_http, "kafka": self.by_kafka}
        for user, create in ways.items():
            create(source, user)
        users = ["declared", *ways]
        self.check(source, users)

        restored = self.start()
        run(source, "backup", "create", str(self.directory / "backup"))
        run(restored, "backup", "restore", str(self.directory / "backup"))
        self.check(restored, users)

        migrated = self.start()
        properties = self.directory / "source.properties"
        login = source.security.kafka_settings | {"sasl.username": "admin"}
        properties.write_text("".join(f"{name}={value}\n" for name, value in login.items()))
        run(migrated, "migrate", f"--from={source.kafka_bootstrap}", f"--from-config={properties}", "--cutover")
        for user in users:  # Kafka does not reveal passwords, so a migration copies only the ACLs.
            run(migrated, "user", "create", user, f"--new-password-file={self.password}")
        self.check(migrated, users)
