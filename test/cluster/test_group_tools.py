# SPDX-License-Identifier: Apache-2.0
"""Tests all types of group in the CLI, metrics, `why` and backups, and the topic __consumer_offsets.

Covers protocol/kafka/consumer_offsets.c.
"""

import contextlib
import itertools
import json
import re
import struct
import time
import unittest

import harness
import kafka_raw
import rdkafka
import test_auth
import wire

ACCEPT, REJECT = 1, 3
LONG_MS = 1800000  # Longer than the test may take.
SETTINGS = {f"groups.{name}_ms": LONG_MS for name in ("consumer_session", "share_session", "share_lock")}
OFFSETS = "__consumer_offsets"


def heartbeat(connection, kind, group, topic, member="one"):
    """Join @group, and return whether that has succeeded."""
    connection.call("find_coordinator", coordinator_keys=[group])
    return (
        connection.call(
            f"{kind}_group_heartbeat",
            group_id=group,
            member_id=member,
            member_epoch=0,
            rebalance_timeout_ms=LONG_MS,
            subscribed_topic_names=[topic],
            topic_partitions=[],
        )["error_code"]
        == 0
    )


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def fetch(connection, partition, offset, max_bytes=1 << 20):
    row = {"partition": partition, "fetch_offset": offset, "partition_max_bytes": max_bytes}
    return connection.call("fetch", 11, replica_id=-1, topics=[{"topic": OFFSETS, "partitions": [row]}])["responses"][0]["partitions"][0]


@harness.nightly
class Stuck(unittest.TestCase):
    def test_stuck(self):
        """consumers of both protocols are reported after two minutes at one offset, and the advice skips the record"""
        cluster = self.enterContext(harness.Cluster(1, SETTINGS | {"groups.consumer_session_ms": 45000}, with_proxy=False))
        cluster.start()
        node = cluster.nodes[1]

        def stuck():
            return [row for row in json.loads(cluster.type("why", "--json").stdout)["findings"] if row["kind"] == "group_stuck"]

        cluster.type("topic", "create", "orders").check_returncode()
        cluster.type("produce", "orders", lines="good\nbad\ngood\n").check_returncode()
        for group, offset in ("classic", 1), ("newer", 1), ("batch", 1), ("idle", 3):
            cluster.type("group", "reset", f"--to={offset}", group, "orders").check_returncode()
        with contextlib.ExitStack() as stack:
            kafka = stack.enter_context(kafka_raw.Connection(node.kafka_address))
            consumers = [stack.enter_context(rdkafka.Consumer(str(node.kafka_address), {"group.id": one})) for one in ("classic", "idle")]
            for consumer in consumers:
                consumer.subscribe("orders")

            def poll_without_commit():
                for consumer in consumers:
                    consumer.poll(1)
                request = {"member_id": "one", "member_epoch": 0, "rebalance_timeout_ms": 300000, "topic_partitions": []}
                kafka.call("consumer_group_heartbeat", group_id="newer", subscribed_topic_names=["orders"], **request)
                return len(stuck()) >= 2

            harness.wait_for("the findings", poll_without_commit, 600)
        self.assertEqual([row["what"].split("'")[1] for row in stuck()], ["classic", "newer"])
        with node.get("/metrics", 60) as page:
            self.assertEqual(len(re.findall(r"^pyralog_group_stuck_seconds.* [1-9]", page.read().decode(), re.M)), 2)
        self.assertIn("stuck at offset 1 of orders-0", cluster.type("why", "orders").stdout)
        done = cluster.type("why", "classic")
        self.assertEqual((done.returncode, bool(re.search(r"value +bad\n", done.stdout))), (4, True), done.stdout)
        cluster.type(*re.search(r"pyralog (group reset .*?)\. First check", stuck()[0]["next"])[1].split()).check_returncode()
        self.assertEqual(len(stuck()), 1)


class Tools(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1, SETTINGS | {"storage.shards": 1}, with_proxy=False))
        cls.cluster.start()
        cls.node = cls.cluster.nodes[1]

    def setUp(self):
        """Each test has a topic of ten records, and names its group after it."""
        self.name, self.kafka = self.id().rsplit(".", 1)[-1], self.enterContext(kafka_raw.Connection(self.node.kafka_address))
        self.cli("topic", "create", self.name)
        request = {
            "acks": -1,
            "timeout_ms": 60000,
            "topic_data": [{"name": self.name, "partition_data": [{"records": wire.batch_of([b"job"] * 10)}]}],
        }
        harness.wait_for(
            "a produce", lambda: self.kafka.call("produce", 9, **request)["responses"][0]["partition_responses"][0]["error_code"] == 0
        )

    def cli(self, *words, cluster=None):
        done = (cluster or self.cluster).type(*words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def described(self, cluster=None):
        group = json.loads(self.cli("group", "describe", "--json", self.name, cluster=cluster))
        return group["type"], len(group["members"]), [(row["offset"], row["lag"], row["member"]) for row in group["partitions"]]

    def join(self, kind):
        harness.wait_for("a heartbeat succeeds", lambda: heartbeat(self.kafka, kind, self.name, self.name))

    def metric(self, name, label=""):
        with self.node.get("/metrics", 60) as page:
            return sum(
                float(line.split()[-1])
                for line in page.read().decode().splitlines()
                if line.startswith(f"pyralog_{name}{{") and label in line
            )

    def wait_metric(self, name, value, label=""):
        harness.wait_for(f"{name} is {value}", lambda: self.metric(name, label) == value)

    def work(self, outcomes, *options):
        """Join a share group with the settings @options, acquire all records, and acknowledge the offsets in @outcomes."""
        self.cli("group", "config", self.name, *options)
        topic_id = self.kafka.call("metadata", topics=[{"name": self.name}])["topics"][0]["topic_id"]
        self.cli("group", "reset", "--to=start", "--share", self.name, self.name)
        self.join("share")

        def call(api, epoch, **row):
            return self.kafka.call(
                api,
                group_id=self.name,
                member_id="one",
                share_session_epoch=epoch,
                max_wait_ms=1000,
                min_bytes=1,
                max_bytes=1 << 20,
                max_records=10,
                topics=[{"topic_id": topic_id, "partitions": [row]}],
            )["responses"]

        harness.wait_for(
            "all records are acquired",
            lambda: (
                [run["last_offset"] - run["first_offset"] for run in call("share_fetch", 0)[0]["partitions"][0]["acquired_records"]] == [9]
            ),
        )
        acks = [{"first_offset": offset, "last_offset": offset, "acknowledge_types": [kind]} for offset, kind in outcomes.items()]
        self.assertEqual(call("share_acknowledge", 1, acknowledgement_batches=acks)[0]["partitions"][0]["error_code"], 0)
        return call

    def test_blocked(self):
        """why names the record that holds up a share group, and the waiting fetches do not count as slow"""
        call = self.work({0: ACCEPT}, "--set=share.partition.max.record.locks=2")
        self.assertEqual(self.cluster.type("produce", self.name, lines="more\n").returncode, 0)
        epochs, before = itertools.count(2), self.metric("read_duration_seconds_sum")
        harness.wait_for(
            "the finding",
            lambda: (
                call("share_fetch", next(epochs)) is not None
                and f"waits for offset 1 of {self.name}-0" in self.cluster.type("why", "--json").stdout
            ),
        )
        self.assertLess(self.metric("read_duration_seconds_sum") - before, next(epochs) - 2)  # Each fetch has waited a second.

    def test_mistakes(self):
        """the commands explain an offset past the end, and other mistakes"""
        name = self.name
        self.assertIn("--share", self.cli("group", "reset", "--to=10", name, name))
        commit = [{"name": name, "partitions": [{"committed_offset": 15}]}]
        harness.wait_for(
            "a commit",
            lambda: (
                self.kafka.call("offset_commit", 8, group_id=name, generation_id_or_member_epoch=-1, topics=commit)["topics"][0][
                    "partitions"
                ][0]["error_code"]
                == 0
            ),
        )
        harness.wait_for("the finding", lambda: f"is at offset 15 of {name}-0" in self.cluster.type("why", "--json").stdout)
        for command, text in (
            (f"group reset --to=11 {name} {name}", "ends at offset 10"),
            (f"consume -G {name} {name}", "has committed offset 15"),
            ("group reset --to=start --share other __offsets", "internal topic"),
            (f"consume {OFFSETS}", "only Kafka clients"),
            (f"group config --set=errors.deadletterqueue.topic.name={name} other", "has errors."),
            ("group config --set=errors.deadletterqueue.topic.name=missing other", "is created with"),
        ):
            self.assertIn(text, self.cluster.type(*command.split()).stderr)
        self.assertIn("30000", self.cli("group", "config", "--set=share.record.lock.duration.ms=30s", "other"))

    def test_retention(self):
        """`why` warns before and after retention overtakes a group, and its advice ends the warning"""
        name = self.name

        def why():
            return " ".join(self.cluster.type("why").stdout.split())

        def row():
            return json.loads(self.cli("group", "describe", "--json", name))["partitions"][0]

        self.cli("topic", "alter", name, "--segment-bytes=4KiB", "--retention-ms=7d")
        old = wire.batch_of([b"x" * 1000] * 8, timestamp_ms=int(time.time() - 4 * 86400) * 1000)
        self.kafka.call("produce", 9, acks=-1, timeout_ms=60000, topic_data=[{"name": name, "partition_data": [{"records": old}]}])
        self.cli("group", "reset", "--to=10", name, name)
        harness.wait_for("the lag in time", lambda: "4 days" in self.cli("group", "describe", name))
        self.assertNotIn(name, why())

        self.cli("topic", "alter", name, "--retention-bytes=9000")
        harness.wait_for("the early warning", lambda: f"will soon delete records of {name}-0" in why())
        with self.node.get("/api/v1/why", 60) as page:  # The console shows this.
            self.assertIn("group_near_retention", page.read().decode())
        self.cli("topic", "alter", name, "--retention-ms=1")
        harness.wait_for("the loss", lambda: f"Up to 8 records of {name}-0 were deleted" in why())
        self.cli(*re.search(rf"run pyralog (group reset --to=start {name} \S+)\.", why())[1].split())
        self.assertNotIn(name, why())
        self.assertEqual((row()["lag"], row()["lag_ms"]), (0, 0))

    def test_why_group(self):
        """`why GROUP` shows the group's next record"""
        self.cluster.type("produce", "--key-delimiter=:", self.name, lines="order-7:bad\x1b" + "x" * 2000 + "\n").check_returncode()
        self.cli("group", "reset", "--to=10", "readers", self.name)
        self.addCleanup(self.cli, "group", "delete", "readers")
        text = self.cli("why", "readers")
        self.assertIn("Group 'readers' is not known to be stuck. It has 0 members, and lags by 1 record", " ".join(text.split()))
        self.assertRegex(text, r"offset +10\n.*\n +key +order-7\n +value +bad\\x1bx+\.\.\. \(2.0 KiB in all\)\n")
        (record,) = json.loads(self.cli("why", "--json", "readers"))["next_records"]
        self.assertEqual(json.loads(self.cli(*re.search(r"pyralog (consume .*)", text)[1].split())), record)

    def test_why_without_commit(self):
        """`why GROUP` claims no lag for a member that has never committed"""
        with rdkafka.Consumer(str(self.cluster.nodes[1].kafka_address), {"group.id": "silent"}) as consumer:
            consumer.subscribe(self.name)

            def is_assigned():
                consumer.poll(0.1)
                return self.name in self.cluster.type("group", "describe", "silent").stdout

            harness.wait_for("the assignment", is_assigned)
            text = " ".join(self.cli("why", "silent").split())
        self.assertIn("It has 1 member. It has not committed an offset in 1 partition", text)

    def test_consumer(self):
        """a KIP-848 group shows its type, member and lag"""
        self.cli("group", "reset", "--to=4", self.name, self.name)
        self.assertEqual(self.described(), ("classic", 0, [(4, 6, "")]))
        harness.wait_for("the assignment", lambda: self.join("consumer") or self.described() == ("consumer", 1, [(4, 6, "one")]))
        self.assertRegex(self.cli("group", "list"), rf"{self.name} +stable +1  consumer")
        self.assertRegex(self.cli("group", "describe", self.name), r"one +127\.0\.0\.1 ")
        self.wait_metric("group_members", 1, self.name)
        self.wait_metric("group_type", 1, self.name)

    def test_revoking(self):
        """a KIP-848 member is shown with a partition until it confirms the revocation"""

        def beat(epoch, topics, owned):
            response = self.kafka.call(
                "consumer_group_heartbeat",
                group_id=self.name,
                member_id="one",
                member_epoch=epoch,
                rebalance_timeout_ms=LONG_MS,
                subscribed_topic_names=topics,
                topic_partitions=owned,
            )
            return response["assignment"] and len(response["assignment"]["topic_partitions"]) == len(topics) and response

        self.cli("group", "reset", "--to=4", self.name, self.name)
        epoch = harness.wait_for("the assignment", lambda: beat(0, [self.name], []))["member_epoch"]
        for owned, holder in (None, "one"), ([], ""):
            harness.wait_for("an empty assignment", lambda: beat(epoch, [], owned))
            self.assertEqual(self.described(), ("consumer", 1, [(4, 6, holder)]))

    def test_share(self):
        """a share group's lag counts unfinished records, and a backup keeps its start and settings"""
        self.work({0: ACCEPT, 1: ACCEPT, 5: ACCEPT}, "--set=share.delivery.count.limit=7")
        harness.wait_for("the lag", lambda: self.described() == ("share", 1, [(2, 7, "")]))
        harness.wait_for(
            "7 locked records, and two members",
            lambda: (
                all(heartbeat(self.kafka, "share", self.name, self.name, one) for one in ("one", "two"))
                and re.search(r" 2 +10 +7 +\S+ \w+ +7 +0 +1,2$", self.cli("group", "describe", self.name))
            ),
        )
        self.assertRegex(
            self.cli("group", "describe", self.name), r"START OFFSET +END OFFSET +LAG +TIME LAG +LOCKED +PENDING DEAD LETTERS +MEMBERS\n"
        )
        self.wait_metric("group_lag_records", 7, self.name)
        self.wait_metric("share_locked_records", 7)
        self.assertIn("has active members", self.cluster.type("group", "reset", "--to=0", self.name, self.name).stderr)
        self.assertEqual([one for one in self.read_offsets() if string(self.name) in one.key], [])
        self.cli("backup", "create", self.node.directory / "backup")
        with harness.Cluster(1, with_proxy=False) as other:
            other.start()
            self.cli("backup", "restore", self.node.directory / "backup", cluster=other)
            harness.wait_for("the restored group", lambda: self.described(other) == ("share", 0, [(2, 8, "")]))
            self.assertRegex(self.cli("group", "config", self.name, cluster=other), r"share.delivery.count.limit +7")
            self.cli("topic", "trim", "--before=6", self.name, cluster=other)
            harness.wait_for("the lag omits deleted records", lambda: self.described(other) == ("share", 0, [(6, 4, "")]))
        self.assertNotIn("limit", self.cli("group", "config", "--unset=share.delivery.count.limit", self.name))

    def test_restored_dead_letters(self):
        """with ACLs, restored dead-letter settings do not get the rights of the user who restores them"""
        setting, backup = "--set=errors.deadletterqueue.topic.name=restored", self.node.directory / "with-settings"
        self.cli("topic", "create", "restored", "--config=errors.deadletterqueue.group.enable=true")
        self.cli("group", "config", self.name, setting, "--set=errors.deadletterqueue.copy.record.enable=true")
        self.cli("backup", "create", backup)
        password = self.node.directory / "password"
        password.touch(0o600)
        password.write_text(test_auth.password_of("admin") + "\n")
        admin = ["--user=admin", f"--password-file={password}"]
        for has_acls in False, True:
            settings = {"auth.enabled": True, "auth.admin_password_file": str(password)} if has_acls else {}
            with harness.Cluster(1, SETTINGS | settings, with_proxy=False) as other:
                other.start()
                login = admin if has_acls else []
                done = other.type("backup", "restore", backup, *login)
                self.assertEqual(done.returncode, 0, done.stderr)
                self.kafka = self.enterContext(kafka_raw.Connection(other.nodes[1].kafka_address))
                if has_acls:
                    self.kafka.call("sasl_handshake", 1, mechanism="SCRAM-SHA-256")
                    test_auth.scram(
                        lambda text: self.kafka.call("sasl_authenticate", auth_bytes=text.encode())["auth_bytes"].decode(), "admin"
                    )
                self.cli = lambda *words: Tools.cli(self, *words, *login, cluster=other)
                self.work({0: REJECT})
                if has_acls:
                    harness.wait_for(
                        "an outcome",
                        lambda: self.cli("consume", "restored") or "who chose" in " ".join(other.type("why", *login).stdout.split()),
                    )
                    self.assertEqual(self.cli("consume", "restored"), "")
                    self.cli("group", "config", self.name, setting)
                harness.wait_for("the dead letter", lambda: self.cli("consume", "restored") == "job\n")
                self.assertEqual(f"dead letters of group '{self.name}'" in done.stderr, has_acls)

    def test_why(self):
        """why reports a dead letter that cannot be written, until it is"""
        self.work({0: REJECT}, "--set=errors.deadletterqueue.topic.name=failed")
        self.wait_metric("dead_letters_pending", 1)
        harness.wait_for(
            "the count",
            lambda: json.loads(self.cli("group", "describe", "--json", self.name))["partitions"][0].get("pending_dead_letters") == 1,
        )
        harness.wait_for("the finding", lambda: f"share group '{self.name}' cannot" in " ".join(self.cluster.type("why").stdout.split()))
        self.cli("topic", "create", "failed", "--config=errors.deadletterqueue.group.enable=true")
        harness.wait_for("the dead letter", lambda: self.cluster.type("consume", "failed").stdout)
        harness.wait_for("the finding ends", lambda: "share group '" not in self.cluster.type("why", "--json").stdout)
        self.wait_metric("dead_letters_pending", 0)

    def read_offsets(self, max_bytes=1 << 20):
        """Return all records of __consumer_offsets. Like a client, advance only over batches."""
        records = []
        for partition in range(16):
            offset = 0
            while (
                offset
                < (
                    row := harness.wait_for(
                        "a fetch", lambda: (one := fetch(self.kafka, partition, offset, max_bytes))["error_code"] == 0 and one
                    )
                )["last_stable_offset"]
            ):
                found = list(wire.records_of(row["records"]))
                offset = 1 + (found[-1].offset if found else struct.unpack_from(">q", row["records"])[0])
                records += found
        return records

    def test_offsets_topic(self):
        """__consumer_offsets has commits, classic groups and tombstones in Kafka's format, and no aborted commit"""
        with rdkafka.Consumer(
            self.node.kafka_address,
            {"group.id": self.name, "client.id": "reader", "enable.auto.commit": "false", "auto.offset.reset": "earliest"},
        ) as consumer:
            consumer.subscribe(self.name)
            consumer.take(10)
            consumer.commit({(self.name, 0): 3})
            with rdkafka.TransactionalProducer(self.node.kafka_address, self.name) as producer:
                for offset, end in ((4, producer.abort), (5, producer.commit)):
                    producer.begin()
                    producer.send_offsets(consumer, {(self.name, 0): offset})
                    end()
        harness.wait_for("the group is deleted", lambda: self.cluster.type("group", "delete", self.name).returncode == 0)
        records = self.read_offsets()
        self.assertEqual(self.read_offsets(max_bytes=1), records)
        commits = [
            one.value and struct.unpack(">hqihq", one.value)[:4] for one in records if one.key == b"\0\1" + 2 * string(self.name) + bytes(4)
        ]
        self.assertEqual(commits, [(3, 3, -1, 0), (3, 5, -1, 0), None])
        states = [one.value for one in records if one.key == b"\0\2" + string(self.name)]
        self.assertIsNone(states.pop())
        state = kafka_raw.Codec("fetch", 0, max(states, key=len))
        version, kind, _, assignor, leader, _, count = map(state.get, "INT16 STRING INT32 STRING STRING INT64 INT32".split())
        member, instance, client, _, rebalance_ms, _, *lists = map(state.get, "STRING STRING STRING STRING INT32 INT32 BYTES BYTES".split())
        self.assertEqual(
            (version, kind, assignor, leader, count, instance, client, rebalance_ms, state.read()),
            (3, "consumer", "range", member, 1, None, "reader", 300000, b""),
        )
        self.assertTrue(all(string(self.name) in one for one in lists))
        self.assertEqual(len(rdkafka.kcat(self.node.kafka_address, "-C", "-e", "-t", OFFSETS, "-f", ".")), len(records))
        with self.assertRaisesRegex(rdkafka.KafkaError, "Invalid topic"):
            rdkafka.kcat(self.node.kafka_address, "-P", "-t", OFFSETS, lines="x\n")


class Access(test_auth.Case):
    def test_acl(self):
        """__consumer_offsets exists before the first group, and needs an ACL on that name"""
        self.start({"storage.shards": 1}, has_tls=False)
        self.add(*test_auth.credentials("ann"), test_auth.allow("ann", test_auth.WRITE, test_auth.TOPIC, OFFSETS))
        kafka = self.enterContext(kafka_raw.Connection(self.node.kafka_address))
        kafka.call("sasl_handshake", mechanism="SCRAM-SHA-256")
        test_auth.scram(lambda message: kafka.call("sasl_authenticate", auth_bytes=message)["auth_bytes"].decode(), "ann")
        harness.wait_for(
            "the topic",
            lambda: kafka.call("metadata", topics=[{"name": OFFSETS}], allow_auto_topic_creation=False)["topics"][0]["partitions"],
        )
        self.assertEqual([(one["name"], one["is_internal"]) for one in kafka.call("metadata")["topics"]], [(OFFSETS, True)])
        harness.wait_for("a refusal", lambda: fetch(kafka, 0, 0)["error_code"] == 29)
        self.add(test_auth.allow("ann", test_auth.READ, test_auth.TOPIC, OFFSETS))
        harness.wait_for("a fetch", lambda: fetch(kafka, 0, 0)["error_code"] == 0)
        self.add(test_auth.allow("ann", test_auth.READ, test_auth.TOPIC, "__offsets") | {"permission": 2})
        harness.wait_for("the denial of its other name", lambda: fetch(kafka, 0, 0)["error_code"] == 29)

    def test_share_stat(self):
        """counting a share group's records in flight needs an ACL on the group too"""
        self.start({"storage.shards": 1}, has_tls=False)
        self.add(
            *test_auth.credentials("ann"),
            test_auth.allow("ann", test_auth.READ, test_auth.TOPIC, "jobs"),
            test_auth.allow("ann", test_auth.READ, test_auth.GROUP, "mine"),
            topic="jobs",
        )

        def locked(group):
            try:
                with self.log_in("ann") as ann:
                    return ann.call("SHARE_STAT", log=ann.partition("jobs", 0)["log"], group=group)[0]["locked"]
            except wire.WireError as error:
                return error.code

        harness.wait_for(
            "one count and two refusals", lambda: [locked(group) for group in ("mine", "other", "")] == [0, *["PYR_ERR_DENIED"] * 2]
        )
