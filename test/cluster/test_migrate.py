# SPDX-License-Identifier: Apache-2.0
"""Tests `pyralog migrate` between two Pyralog nodes. test/interop/migrate.py has Apache Kafka as the source.

The source needs TLS and a password, and the migration's user can only read.

Covers admin/migrate.
"""

import re
import subprocess
import unittest

import clients
import harness
import kafka_raw
import rdkafka
from migration import Migration
from test_backup import APPEND_TIME, GZIP, RESTORE, SECONDS_MAX, objects, partition_state, produce, records, run, sparse


def numbered(count, prefix="record"):
    return "".join(f"{prefix} {number}\n" for number in range(count))


def wait_for(what, condition):
    return harness.wait_for(what, condition, SECONDS_MAX)


class Migrate(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.source = cls.enterClassContext(harness.Cluster(1, {"storage.shards": 1}, with_proxy=False, is_secure=True))
        cls.target = cls.enterClassContext(harness.Cluster(1, {"storage.shards": 1}, with_proxy=False))
        cls.target.launch()
        cls.source.start()
        cls.target.wait_ready()
        security = cls.source.security
        security.add_users(cls.source)
        run(cls.source, "user", "create", "reader", f"--new-password-file={security.password_file}")
        for acl in "read,describe-configs --topic=*", "describe --group=* --cluster":
            run(cls.source, *f"acl add reader --operation={acl}".split())
        cls.login = security.kafka_settings | {"sasl.username": "admin"}
        cls.properties = security.password_file.with_name("source.properties")
        settings = cls.login | {"sasl.username": "reader", "isolation.level": "read_uncommitted", "group.id": "ignored"}
        cls.properties.write_text("# The source.\n\n" + "".join(f"{name} = {value}\n" for name, value in settings.items()))
        cls.words = "migrate", f"--from={cls.source.kafka_bootstrap}", f"--from-config={cls.properties}"

    def start(self, *options):
        return self.enterContext(Migration(self.target.command(*self.words, *options)))

    def cut_over(self, *options):
        return self.start("--cutover", *options).finish()

    def check_fails(self, text, *options):
        self.assertIn(text, self.start(*options).finish(succeeds=False).errors())

    def check_cutover_waits_for_transaction(self, topic):
        def names_the_transaction():  # On a slow machine, an earlier step can time out.
            cutover = self.start("-t", topic, "--cutover", "--timeout=1s").finish(succeeds=False)
            return "if a transaction is open" in cutover.errors()

        wait_for("the cutover names the open transaction", names_the_transaction)

    def create(self, topic, *options, lines=""):
        run(self.source, "topic", "create", *options, topic)
        run(self.source, "produce", topic, lines=lines)

    def await_copy(self, topic, start, end, number=0):
        wait_for("the partition exists", lambda: self.target.type("consume", f"-p{number}", topic).returncode == 0)
        wait_for(f"the copy has offsets {start} to {end}", lambda: partition_state(self.target, topic, number) == [start, end])

    def check_same(self, topic):
        self.assertCountEqual(map(str, records(self.target, topic)), map(str, records(self.source, topic)))

    def settings(self, topic):
        return run(self.target, "topic", "describe", "--settings", topic).splitlines()

    def committed(self, group, topic):
        with rdkafka.Consumer(self.target.kafka_bootstrap, {"group.id": group}) as consumer:
            return consumer.committed((topic, 0))[topic, 0]

    def test_records(self):
        """migrate: committed records keep their offsets, timestamps, headers and null fields (IMP-1)"""
        self.create("mixed", "--partitions=3", "--retention-ms=48h", "--compression-type=lz4")
        for batch, end in [(sparse([], 2**31 - 1), 0), (sparse([1, 5], 9, GZIP), 2**31), (sparse([0, 3], 5, APPEND_TIME), 2**31 + 10)]:
            self.assertEqual(produce(self.source, "mixed", batch, 1, RESTORE, end), "PYR_OK")
        with rdkafka.TransactionalProducer(
            self.source.kafka_bootstrap, "writer", self.login | {"transaction.timeout.ms": 600000}
        ) as producer:
            for finish in producer.abort, producer.commit, None:
                producer.begin()
                for value in None, b"", b"x" * 300000, b"y":
                    producer.produce("mixed", value, value and b"key", 0, headers=[("h", value and b"v"), ("h", b"again")])
                producer.flush()
                if finish:
                    finish()
            with self.start("-tmixed", "--compression=gzip"):
                self.await_copy("mixed", 0, 10)
            self.check_cutover_waits_for_transaction("mixed")
            producer.abort()
        wait_for("the marker is written", lambda: partition_state(self.source, "mixed") == [0, 15])
        self.assertEqual(self.cut_over("-tmix*").results(), {"mixed": 8})
        self.check_same("mixed")
        self.assertEqual([partition_state(self.target, "mixed", number)[1] for number in range(3)], [15, 2**31 + 16, 0])
        self.assertEqual(rdkafka.kcat(self.target.kafka_bootstrap, "-CJe", "-tmixed", "-p1").count('"logappend"'), 2)
        self.assertLessEqual({"retention.ms=172800000", "compression.type=lz4"}, set(self.settings("mixed")))

    @harness.nightly
    def test_empty_batches(self):
        """migrate: a partition is copied although many fetches in a row return only batches without records"""
        self.create("hollow")
        for offset in range(300):
            self.assertEqual(produce(self.source, "hollow", sparse([], 0), 0, RESTORE, offset), "PYR_OK")
        run(self.source, "produce", "hollow", lines="last\n")
        properties = self.properties.with_name("small.properties")
        properties.write_text(self.properties.read_text() + "message.max.bytes=1000\nfetch.max.bytes=1000\n")
        done = self.target.type(*self.words[:2], f"--from-config={properties}", "--cutover", "-thollow")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.check_same("hollow")

    def test_standby(self):
        """migrate: a standby follows topics, settings, trims and ACLs across kills, and is promoted without the source (MIG-2)"""
        source, target = self.source, self.target
        self.create("standby", "--config=segment.ms=5000000", lines=numbered(10, "x" * 400000))  # Enough for wake_fetchers.
        run(source, "topic", "trim", "--before=3", "standby")
        run(source, *"acl add alice --operation=write --prefix --topic=stand --transactional-id=shop".split())
        migration = self.start("--exclude=[!s]*")
        self.await_copy("standby", 3, 10)
        wait_for("the ACLs are copied", lambda: objects(target, "acl", "list") == objects(source, "acl", "list"))
        self.assertIn("is a copy", target.type("produce", "standby", lines="early\n").stderr)
        with kafka_raw.Connection(target.kafka_bootstrap) as connection, rdkafka.TransactionalProducer(target.kafka_bootstrap, "early"):
            response = connection.call(
                "add_partitions_to_txn", 3, transactional_id="early", topics=[{"name": "standby", "partition_indexes": [0]}]
            )
            self.assertEqual(response["topics"][0]["partitions"][0]["error_code"], 44)

        migration.await_no_lag()
        for cluster in source, target:
            cluster.kill(1)
            cluster.launch()
            cluster.wait_ready()
        run(source, "topic", "alter", "--partitions=2", "--retention-ms=1h", "--reset=segment.ms", "standby")
        run(source, "produce", "-p1", "standby", lines=numbered(4))
        run(source, "topic", "trim", "--before=5", "standby-0")
        run(source, *"acl remove alice --operation=write --prefix --topic=stand".split())
        run(source, "kv", "create", "--partitions=1", "stock")
        run(source, "kv", "put", "stock", "apples", "7")
        for arguments in ("standby", 5, 10), ("standby", 0, 4, 1), ("stock", 0, 1):
            self.await_copy(*arguments)
        wait_for("the ACL is deleted", lambda: objects(target, "acl", "list") == objects(source, "acl", "list"))
        self.assertLessEqual({"retention.ms=3600000", f"segment.ms={2**63 - 1} (default)"}, set(self.settings("standby")))
        self.check_same("standby")
        migration.await_no_lag()
        for words, text in [
            ("topic alter -p3 standby", "add the partitions to the source"),
            ("topic trim --before=end standby", "trim the source"),
            ("topic alter --retention-ms=1h standby", "restores the source's settings"),
        ]:
            self.assertIn(text, target.type(*words.split()).stderr)
        with kafka_raw.Connection(target.kafka_bootstrap) as connection:
            response = connection.call("delete_records", timeout_ms=60000, topics=[{"name": "standby", "partitions": [{"offset": -1}]}])
            self.assertEqual(response["topics"][0]["partitions"][0]["error_code"], 44)
            response = connection.call("create_partitions", timeout_ms=60000, topics=[{"name": "standby", "count": 3, "assignments": None}])
            self.assertIn("add the partitions to the source", str(response))
        wait_for("the table is refused", lambda: "only after" in target.type("kv", "get", "--timeout=1s", "stock", "apples").stderr)
        self.assertRegex(run(target, "topic", "list"), "standby .*read-only copy")
        self.assertIn("--promote: 2 partitions", target.type("why", "standby").stdout)
        backup = self.properties.with_name("backup")
        run(target, "backup", "create", "-tstandby", backup)
        self.assertNotIn("migration", (backup / "manifest.json").read_text())

        run(target, "migrate", "--promote", "-ts*")
        migration.finish()
        self.assertEqual(produce(target, "standby", sparse([0], 0), 0, RESTORE, 10), "PYR_ERR_INVALID")
        run(target, "produce", "standby", lines="late\n")
        self.assertIn("has been cut over", target.type(*"admin delete_records log=standby-0 offset=6 is_migration=true".split()).stderr)
        run(target, "topic", "trim", "--before=6", "standby-0")
        run(target, "topic", "alter", "-p3", "standby")
        self.assertNotIn("migration", run(target, "topic", "describe", "standby"))
        self.assertEqual(run(target, "kv", "get", "stock", "apples").strip(), "7")

    def test_groups(self):
        """migrate: a group continues where it stopped, and the cutover waits for its members and can be repeated"""
        self.create("orders", lines=numbered(10))
        run(self.source, "group", "reset", "--to=4", "deleted", "orders")
        with rdkafka.Consumer(self.source.kafka_bootstrap, self.login | {"group.id": "billing"}) as consumer:
            consumer.subscribe("orders")
            consumer.take(8)
            consumer.commit()
            self.check_fails("group 'billing': it still has members", "-torders", "--cutover")
            migration = self.start("-torders", "--cutover", "--pause")
            wait_for("the first records are verified", lambda: "press Enter" in migration.errors())
            wait_for("the offset is copied", lambda: self.committed("billing", "orders") == 8)
            wait_for("the other offset is copied", lambda: self.committed("deleted", "orders") == 4)
            consumer.commit({("orders", 0): 6})
        run(self.target, "group", "reset", "--to=9", "moved", "orders")
        run(self.source, "group", "reset", "--to=2", "moved", "orders")
        run(self.source, "group", "delete", "deleted")
        run(self.source, "produce", "orders", lines=numbered(5))
        self.assertEqual(migration.finish("\n").results(), {"orders": 15})
        self.assertEqual([self.committed(group, "orders") for group in ("billing", "moved")], [6, 9])
        self.assertEqual(re.findall("group '(.*)' has offsets in orders that the source lacks", migration.errors()), ["deleted"])
        self.assertIn("already been cut over", self.cut_over("-torders").errors())

    def test_differences(self):
        """migrate: a foreign topic, a recreated source and a wrong record are refused (MIG-3)"""
        self.create("foreign")
        run(self.target, "topic", "create", "foreign")
        self.check_fails("is not a copy", "-tforeign")

        self.create("again", lines=numbered(3))
        self.create("forged", "--compact")
        self.create("lacking")
        with self.start("-tagain", "-tforged", "-tlacking") as migration:
            self.await_copy("again", 0, 3)
            migration.await_no_lag()
        run(self.source, "topic", "delete", "again")
        self.create("again", lines=numbered(2, "new"))
        with self.start("-tagain", "-tforged") as migration:
            wait_for("the shorter source is noticed", lambda: "the source ends before offset 3" in migration.errors())
            self.assertIsNone(migration.await_progress("the other topic is followed", bool)["lag"])
        run(self.source, "produce", "again", lines=numbered(2, "new"))
        run(self.source, "topic", "trim", "--before=1", "again")
        self.check_fails("differs from the copy at offset 2", "-tagain", "--cutover")
        self.create("large", lines="before\n")
        self.create("healthy")
        with rdkafka.Producer(
            self.source.kafka_bootstrap, self.login | {"compression.type": "lz4", "message.max.bytes": 20 << 20}
        ) as producer:
            producer.produce("large", b"x" * (16 << 20))
            producer.flush(SECONDS_MAX)
        with self.start("-tagain", "-tlarge", "-tforeign", "-thealthy") as migration:
            warnings = "differs from the copy", "offset 1 exceeds 16 MiB", "is not a copy"
            migration.await_progress("three topics are skipped", lambda _: all(text in migration.errors() for text in warnings))
            run(self.source, "produce", "healthy", lines="after\n")
            self.await_copy("healthy", 0, 1)
            self.await_copy("large", 0, 1)
            run(self.source, "topic", "trim", "--before=end", "again")
            run(self.source, "topic", "trim", "--before=end", "large")
            self.await_copy("large", 2, 2)
            self.assertIsNone(migration.await_progress("the command still runs", bool)["lag"])
        self.assertEqual(partition_state(self.target, "again"), [0, 3])
        for topic, deltas in ("forged", [1, 2]), ("lacking", [2]):
            self.assertEqual(produce(self.source, topic, sparse([0, 2], 2), 0, RESTORE, 0), "PYR_OK")
            self.assertEqual(produce(self.target, topic, sparse(deltas, 2), 0, RESTORE, 0), "PYR_OK")
            self.check_fails("the checksums differ", "-t", topic, "--cutover")
            self.assertEqual(produce(self.target, topic, sparse([0], 0)), "PYR_ERR_INVALID")

    def test_hidden_acls(self):
        """migrate: the copied ACLs stay while the source refuses to list them, and a cutover warns"""

        def change(words):
            run(self.source, "acl", *words.split())

        def copied():
            return run(self.target, "acl", "list")

        self.create("warded")
        change("add bob --operation=read --topic=warded")
        with self.start("--exclude=[!w]*") as migration:
            wait_for("the ACL is copied", lambda: "bob" in copied())
            change("remove reader --operation=describe --cluster")
            try:
                wait_for("the refusal has an effect", lambda: "lists no ACLs" in migration.errors() or "bob" not in copied())
                self.assertIn("bob", copied())
                self.create("visited")
                self.assertIn("lists no ACLs", self.cut_over("--exclude=[!v]*").errors())
            finally:
                change("remove bob --operation=read --topic=warded")
                change("add reader --operation=describe --cluster")
            wait_for("the revoked ACL is deleted", lambda: "bob" not in copied())
            wait_for("the ACLs are equal", lambda: objects(self.target, "acl", "list") == objects(self.source, "acl", "list"))

    def test_denied_topic(self):
        """migrate: a topic that may not be read is skipped, keeps the lag unknown and blocks the cutover"""
        denial = "reader --deny --operation=read --topic=private".split()
        run(self.source, "acl", "add", *denial)
        for topic in "private", "public":
            self.create(topic, lines=numbered(3))
        with self.start("-tprivate", "-tpublic") as migration:
            migration.await_progress("the topic is skipped", lambda _: "private-0: cannot read records" in migration.errors())
            migration.await_progress("the other topic is copied", lambda line: line["records"] == 3)
            run(self.source, "topic", "trim", "--before=1", "public")
            self.await_copy("public", 1, 3)  # The refresh that copies the trim also retries the other topic.
            self.assertIsNone(migration.await_progress("the command still runs", bool)["lag"])
            self.check_fails("authorization failed", "-tprivate", "-tpublic", "--cutover")
            run(self.source, "acl", "remove", *denial)
            migration.await_no_lag()
        self.check_same("private")

    def test_leaderless_copy(self):
        """migrate: a partition without a leader in the target does not hold back the others"""
        self.target = self.enterContext(harness.Cluster(3, {"storage.shards": 1}, with_proxy=False))
        self.target.start()
        self.create("divided", "--partitions=2")
        with self.start("-tdivided", "--replicas=1") as migration:
            migration.await_no_lag()
        self.await_copy("divided", 0, 0)
        node = wait_for("the leader is known", lambda: clients.find_partition(self.target, "divided", 0)["leader"])
        self.target.stop(node)
        for number in range(2):
            run(self.source, "produce", f"-p{number}", "divided", lines=numbered(3))
        with self.start("-tdivided") as migration:
            self.assertIsNone(migration.await_progress("the other partition is copied", lambda line: line["records"] == 3)["lag"])
            self.assertIn("divided-0: cannot find the end of the copy", migration.errors())
            self.target.launch(node)
            migration.await_no_lag()
        self.check_same("divided")

    def test_full_disk(self):
        """migrate: a full target is reported at once, still follows trims, and catches up when it has space"""
        try:
            self.target = self.enterContext(harness.Cluster(1, {"storage.shards": 1}, {1: 32 << 20}, with_proxy=False))
        except (OSError, subprocess.CalledProcessError):
            self.skipTest("a disk of its own needs root and a loop device")
        self.target.start()
        self.create("bulk", lines=numbered(5))
        with self.start("-tbulk", "--timeout=10m") as migration:
            self.await_copy("bulk", 0, 5)
            self.target.disks[1].fill()
            wait_for("a full disk", lambda: "has been full" in self.target.type("why").stdout)
            run(self.source, "produce", "bulk", lines=numbered(5))
            wait_for("the advice", lambda: "add disk space there, or trim the source" in migration.errors())
            for start in 2, 7:
                run(self.source, "topic", "trim", f"--before={start}", "bulk")
                self.await_copy("bulk", min(start, 5), 5)
            self.target.disks[1].free()
            self.await_copy("bulk", 7, 10)
        self.check_same("bulk")

    def test_compacted(self):
        """migrate: compacted topics match if the latest record of each key does"""
        self.create("keyed")
        run(self.source, "produce", "keyed", lines="without a key\n")
        run(self.source, "topic", "alter", "--compact", "keyed")
        with self.start("-tkeyed"):
            self.await_copy("keyed", 0, 1)
        self.assertEqual(produce(self.target, "keyed", sparse([], 2), 0, RESTORE, 1), "PYR_OK")  # As if it had been compacted.
        with rdkafka.Producer(self.source.kafka_bootstrap, self.login | {"enable.idempotence": True}) as producer:
            for key, value in (b"a", b"old"), (b"b", b"deleted"), (b"b", None), (b"a", b"new"):
                producer.produce("keyed", value, key)
            producer.flush()
        self.assertEqual(self.cut_over("-tkeyed").results(), {"keyed": 1})

    def test_coordinator_moves(self):
        """migrate: a group's offsets are still followed after its coordinator has moved, and its rebalance blocks the cutover"""

        def coordinator():
            with kafka_raw.Connection(source.nodes[1].kafka_address) as connection:
                return max(connection.call("find_coordinator", 3, key="roaming")["node_id"], 0)

        source = self.enterContext(harness.Cluster(2, {"storage.shards": 1}, with_proxy=False))
        source.start()
        run(source, "topic", "create", "moving")
        run(source, "produce", "moving", lines=numbered(2))
        run(source, "group", "reset", "--to=1", "roaming", "moving")
        with Migration(self.target.command("migrate", f"--from={source.kafka_bootstrap}")):
            self.await_copy("moving", 0, 2)
            wait_for("the offset is copied", lambda: self.committed("roaming", "moving") == 1)
            run(source, "cluster", "transfer", f"--from={wait_for('the group has a coordinator', coordinator)}")
            run(source, "group", "reset", "--to=2", "roaming", "moving")
            wait_for("the new offset is copied", lambda: self.committed("roaming", "moving") == 2)

        def start_rebalance():
            with kafka_raw.Connection(source.nodes[coordinator() or 1].kafka_address) as connection:
                for member in "one", "two":  # The first never learns of the second.
                    connection.call(
                        "consumer_group_heartbeat",
                        group_id="roaming",
                        member_id=member,
                        rebalance_timeout_ms=600000,
                        subscribed_topic_names=["moving"],
                        topic_partitions=[],
                    )
                return connection.call("list_groups", states_filter=["assigning", "reconciling"])["groups"]

        wait_for("a KIP-848 rebalance has started", start_rebalance)
        with Migration(self.target.command("migrate", f"--from={source.kafka_bootstrap}", "--cutover")) as migration:
            self.assertIn("it still has members", migration.finish(succeeds=False).errors())

    def test_arguments(self):
        """migrate: wrong arguments and properties are explained"""
        wrong = self.properties.with_name("wrong.properties")
        wrong.write_text("\nssl.nonsense=1\n")
        for words, text in (
            ([], "either --from"),
            (["--from=a:1", "--pause"], "needs --cutover"),
            (["--from=a:1", f"--from-config={wrong}"], ":2: No such"),
        ):
            self.assertIn(text, self.target.type("migrate", *words).stderr)
        self.assertIn("the same cluster", self.target.type("migrate", f"--from={self.target.kafka_bootstrap}").stderr)
        self.assertIn("no topic matches", self.target.type("migrate", "--promote", "-ttypo").stderr)
