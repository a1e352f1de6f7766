# SPDX-License-Identifier: Apache-2.0
"""Tests `pyralog backup` on real nodes.

Covers admin/backup, and the validation of restored batches.
"""

import contextlib
import gzip
import json
import os
import shutil
import struct
import subprocess
import tempfile
import threading
import unittest
import unittest.mock
from pathlib import Path

import clients
import fake_aws
import harness
import rdkafka
import wire
from test_kafka_admin import Admin

SECONDS_MAX = 120
RESTORE = 3  # The value of `acks` for a restored batch.
GZIP, APPEND_TIME, TRANSACTIONAL, CONTROL = 1, 0x08, 0x10, 0x20
COMPACTED = {"cleanup.policy": "compact", "segment.bytes": 4096, "delete.retention.ms": 3600000, "min.cleanable.dirty.ratio": 0.01}


def sparse(deltas, last_delta, attributes=0, producer=(-1, -1, -1)):
    """Return a batch that covers @last_delta + 1 offsets, with a record that has a header at each of @deltas."""
    records = b""
    for delta in deltas:
        record = (
            b"\0"
            + wire.varint(delta % 7)
            + wire.varint(delta)
            + wire.field_bytes(b"k%d" % delta)
            + wire.field_bytes(b"v")
            + wire.varint(1)
            + wire.field_bytes(b"header")
            + wire.field_bytes(b"h")
        )
        records += wire.varint(len(record)) + record
    records = gzip.compress(records) if attributes & GZIP else records
    checked = struct.pack(">hiqqqhii", attributes, last_delta, 1000, 2000, *producer, len(deltas)) + records
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, wire.crc32c(checked)) + checked


def run(cluster, *words, lines=""):
    done = cluster.type(*words, lines=lines)
    if done.returncode:
        raise AssertionError(f"{words}: {done.stderr}")
    return done.stdout


def objects(cluster, *words):
    return [json.loads(line) for line in run(cluster, *words, "--json").splitlines()]


def produce(cluster, topic, batch, number=0, acks=2, end=-1):
    """Send @batch to the leader until it is accepted or refused as invalid, and return the name of the result."""

    def attempt():
        row = clients.find_partition(cluster, topic, number)
        with cluster.connect(row["leader"], SECONDS_MAX) as client:
            client.partition(topic, number)
            fields, _ = client.ask("PRODUCE", batch, log=row["log"], acks=acks, timeout_ms=60000, token=-1, expected_end=end)
        error = wire.TABLES.errors[fields["error"]]
        return error not in ("PYR_ERR_NOT_LEADER", "PYR_ERR_BUSY", "PYR_ERR_NOT_FOUND") and error

    return harness.wait_for("a produce is answered", attempt, SECONDS_MAX)


def partition_state(cluster, topic, number=0):
    """Return the start and end offsets of a partition."""

    def attempt():
        row = clients.find_partition(cluster, topic, number)
        with contextlib.suppress(OSError, wire.WireError), cluster.connect(row["leader"]) as client:
            client.partition(topic, number)
            found = [client.ask("FIND_OFFSET", log=row["log"], at=at)[0] for at in (0, 1)]
            return not any(fields["error"] for fields in found) and [fields["offset"] for fields in found]
        return None

    return harness.wait_for("the offsets are known", attempt, SECONDS_MAX)


def settings_of(cluster, topic):
    """Return the value of each setting of @topic, whether it was set or inherited."""
    lines = run(cluster, "topic", "describe", "--settings", topic).splitlines()
    return dict(line.removesuffix(" (no effect)").removesuffix(" (default)").split("=", 1) for line in lines)


def topics_of(cluster):
    """Return the topics that node 1 knows, which may lag behind the controller."""
    with cluster.connect(1, SECONDS_MAX) as client:
        return {topic["name"]: topic for topic in client.ask("METADATA")[0]["topics"]}


def records(cluster, topic):
    """Return the records of @topic, with everything that a restore must keep."""
    return [{name: value for name, value in record.items() if name != "epoch"} for record in objects(cluster, "consume", topic)]


class Backup(unittest.TestCase):
    """Backs up a node, and restores into three."""

    @classmethod
    def setUpClass(cls):
        cls.source = cls.enterClassContext(harness.Cluster(1, with_proxy=False))
        cls.target = cls.enterClassContext(harness.Cluster(3, with_proxy=False))
        cls.source.launch()
        cls.target.start()
        cls.source.wait_ready()

    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory())) / "backup"

    def create(self, topic, *options):
        """Back up @topic, and return the number of records that were copied."""
        return objects(self.source, "backup", "create", "-t", topic, *options, self.directory)[0]["records"]

    def restore(self, topic, *options):
        return objects(self.target, "backup", "restore", "-t", topic, *options, self.directory)[0]["records"]

    def verify(self):
        return self.offline("verify")

    def check_fails(self, done, *texts):
        self.assertNotEqual(done.returncode, 0, done.stdout)
        for text in texts:
            self.assertIn(text, done.stderr)

    def write(self, topic, values, timestamp_ms=None):
        self.assertEqual(produce(self.source, topic, wire.batch_of(values, timestamp_ms=timestamp_ms)), "PYR_OK")

    def group_offsets(self, group):
        return [row["offset"] for row in objects(self.target, "group", "describe", group)[0]["partitions"]]

    def test_whole_cluster(self):
        """backup: topics, compacted tables, settings and group offsets come back, also on another number of nodes"""
        source, target = self.source, self.target
        run(source, "topic", "create", "--partitions=3", "--retention-ms=48h", "--compression-type=lz4", "--sync=batch", "orders")
        run(source, "produce", "-p0", "orders", lines="".join(f"order {n}\n" for n in range(500)))
        for batch, end in [(sparse([], 2**31 - 1), 0), (sparse([1, 5], 9, GZIP), 2**31), (sparse([0, 3], 3, APPEND_TIME), 2**31 + 10)]:
            self.assertEqual(produce(source, "orders", batch, 1, RESTORE, end), "PYR_OK")
        run(source, "topic", "trim", "--before=123", "orders-0")
        run(source, "topic", "trim", f"--before={2**31 + 3}", "orders-1")
        run(source, "group", "reset", "--to=200", "billing", "orders-0")
        run(source, "group", "reset", "--to=end", "billing", "orders-1")
        clients.create_topic(
            source,
            "users",
            1,
            {**COMPACTED, "pyralog.table": "true", "pyralog.table.partitioner": "crc32", "pyralog.table.indexes": "all:text"},
        )
        self.write("users", [(b"hot", b"0"), (b"cold", b"1"), (b"gone", b"2"), (b"hot", b"3")])

        def is_compacted():
            self.write("users", [(b"hot", os.urandom(2000).hex().encode())])
            return [record["offset"] for record in records(source, "users")[:3]] not in ([0, 1, 2], [1, 2, 3], [1, 2, 4])

        harness.wait_for("compaction leaves gaps", is_compacted, SECONDS_MAX)
        both = ["-t", "orders", "-t", "users", self.directory]
        run(source, "backup", "create", *both)
        run(source, "kv", "del", "users", "gone")
        run(source, "produce", "-p0", "orders", lines="late\n")
        self.assertEqual([row["records"] for row in objects(source, "backup", "create", *both)], [1, 1])
        self.assertEqual(self.verify().returncode, 0)

        run(target, "backup", "restore", "--replicas=3", self.directory)
        self.check_fails(target.type("backup", "restore", self.directory), "already exists")
        for name in ("orders", "users"):
            wanted = settings_of(source, name) | dict.fromkeys(("pyralog.write.quorum", "pyralog.read.quorum", "min.insync.replicas"), "2")
            self.assertEqual(settings_of(target, name), wanted)
            self.assertEqual(objects(target, "topic", "describe", name)[0]["replication_factor"], 3)
        self.assertEqual(self.group_offsets("billing"), [200, 2**31 + 14])
        for is_restarted in (False, True):
            if is_restarted:
                target.kill(*target.nodes)
                target.start()
            self.assertEqual(records(target, "orders"), records(source, "orders"))
            self.assertEqual(objects(target, "kv", "scan", "users"), objects(source, "kv", "scan", "users"))
            for place in [("orders", 0), ("orders", 1), ("orders", 2), ("users", 0)]:
                self.assertEqual(partition_state(target, *place), partition_state(source, *place))
        for cluster in (source, target):
            run(cluster, "kv", "put", "users", "new", "1")
        self.assertEqual(
            *([(row["key"], row["version"]) for row in objects(cluster, "kv", "scan", "users")] for cluster in (source, target))
        )

        shutil.rmtree(self.directory)
        run(target, "backup", "create", "-t", "users", self.directory)
        self.check_fails(source.type("backup", "create", self.directory), "another cluster")
        expected = objects(target, "kv", "scan", "users")
        run(source, "topic", "delete", "users")
        run(source, "backup", "restore", self.directory)
        self.assertEqual(objects(source, "kv", "scan", "users"), expected)

    def test_kafka_configs(self):
        """backup: the configurations that only Kafka clients can set come back, and do not limit the restored records"""
        configs = {
            "max.message.bytes": "100",
            "segment.ms": "3600000",
            "message.timestamp.type": "LogAppendTime",
            "message.timestamp.after.max.ms": "5",
            "flush.ms": "7",
            "cleanup.policy": "compact",
            "pyralog.table": "true",
        }
        run(self.source, "topic", "create", "configured")
        self.write("configured", [(b"key", bytes(500))], 1000)
        with Admin(self.source.kafka_bootstrap) as admin:
            admin.alter("configured", configs)
        self.create("configured")
        self.restore("configured")
        self.assertEqual(records(self.target, "configured"), records(self.source, "configured"))
        with Admin(self.target.kafka_bootstrap) as admin:

            def is_restored():
                with contextlib.suppress(rdkafka.KafkaError):
                    return configs.items() <= {name: value for name, (value, _) in admin.describe("configured").items()}.items()
                return False

            harness.wait_for("the configurations are back", is_restored, SECONDS_MAX)

    def test_users(self):
        """backup: a superuser's backup has users, quotas and ACLs, and only a whole restore brings them back"""
        password = self.directory.with_name("password")
        password.touch(0o600)
        password.write_text("secret\n")
        admin, alice = ([f"--user={user}", f"--password-file={password}"] for user in ("admin", "alice"))
        settings = {"auth.enabled": True, "auth.admin_password_file": str(password)}
        source, target = (self.enterContext(harness.Cluster(1, settings)) for _ in range(2))
        for cluster in (source, target):
            cluster.start()
        run(source, "topic", "create", "orders", *admin)
        run(source, "user", "create", "alice", f"--new-password-file={password}", *admin)
        run(source, "user", "quota", "alice", "--produce-bytes=1MiB", *admin)
        run(source, "backup", "create", self.directory, *admin)
        run(source, "acl", "add", "alice", "--operation=read", "--topic=orders", *admin)
        self.assertIn("1 quota and 1 ACL", run(source, "backup", "create", self.directory, *admin))
        done = source.type("backup", "create", self.directory, *alice)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("users, quotas and ACLs are left out", done.stderr)

        (file,) = (self.directory / "data").iterdir()
        self.assertEqual(file.stat().st_mode & 0o777, 0o600)
        intact = file.read_bytes()
        file.write_bytes(intact.replace(b"alice", b"mallo"))
        self.check_fails(self.verify(), file.name, "users, quotas and ACLs")
        self.check_fails(target.type("backup", "restore", self.directory, *admin), file.name)
        file.write_bytes(intact)
        self.assertIn("1 quota and 1 ACL", self.verify().stdout)

        run(target, "backup", "restore", "-t", "orders", self.directory, *admin)
        self.assertEqual(objects(target, "acl", "list", *admin), [{"acls": []}])
        run(target, "backup", "restore", "--resume", self.directory, *admin)
        for noun in ("user", "acl"):
            self.assertEqual(objects(target, noun, "list", *admin), objects(source, noun, "list", *admin))
        run(target, "consume", "orders", *alice)

        run(source, "topic", "create", "hidden", *admin)
        for user in (admin, alice):
            run(source, "backup", "create", "--keep=1", self.directory, *user)
        self.assertIn("hidden", self.verify().stdout)

    def test_point_in_time(self):
        """backup: --until ends a log and limits its group offsets, and --include-deleted undoes a trim"""
        clients.create_topic(self.source, "times", 1)
        for second in (1, 2, 4, 3):
            self.write("times", [b"a", b"b"], second * 1000)
        run(self.source, "group", "reset", "--to=end", "audit", "times")
        expected = records(self.source, "times")[:4]
        self.create("times")
        self.write("times", [b"missed"])
        run(self.source, "topic", "trim", "--before=end", "times")
        done = self.source.type("backup", "create", "-t", "times", self.directory)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("times-0: offsets 8 to 8 were deleted before they were backed up", done.stderr)

        self.restore("times", "--until=1970-01-01T00:00:03Z", "--include-deleted")
        self.assertEqual(records(self.target, "times"), expected)
        self.assertEqual((partition_state(self.target, "times"), self.group_offsets("audit")), ([0, 4], [4]))
        run(self.target, "topic", "delete", "times")
        self.assertEqual(self.restore("times"), 0)
        self.assertEqual(partition_state(self.target, "times"), [9, 9])

    def test_damage(self):
        """backup: a damaged, shortened or missing file is named, and nothing is restored"""
        clients.create_topic(self.source, "fragile", 1)
        self.write("fragile", [b"value"])
        self.create("fragile")
        shutil.rmtree(self.directory / "runs")  # It would replace a missing manifest.json.
        for path in (next((self.directory / "data").iterdir()), self.directory / "manifest.json"):
            intact = path.read_bytes()
            # The last byte of a batch's base offset is not covered by the batch's own checksum.
            for damaged in (intact[:7] + b"\1" + intact[8:], intact.replace(b"l", b"L"), intact[:-1], None):
                path.unlink() if damaged is None else path.write_bytes(damaged)
                self.check_fails(self.verify(), path.name)
                self.check_fails(self.target.type("backup", "restore", self.directory), path.name)
            if path.suffix == ".json":
                self.check_fails(self.source.type("backup", "create", self.directory), "cannot hold a new backup")
            path.write_bytes(intact)
        self.assertNotIn("fragile", topics_of(self.target))

    def two_runs(self, topic):
        """Make two runs with one data file each, and return these files."""
        clients.create_topic(self.source, topic, 1)
        for offset in range(2):
            self.write(topic, [b"value"])
            run(self.source, "topic", "trim", f"--before={offset}", topic)
            self.create(topic, "--keep=2")
        return sorted((self.directory / "data").iterdir())

    def test_repair(self):
        """backup: a run that lacks a file fails and prunes nothing, and --repair discards only a damaged copy"""
        file = self.two_runs("healed")[1]
        create = ["backup", "create", "-t", "healed", self.directory]
        file.unlink()
        self.check_fails(self.source.type(*create), "lacks 1 data file", "--repair")
        self.assertEqual(self.offline("verify", "--run=1").returncode, 0)
        file.mkdir()  # A read error does not prove damage.
        self.check_fails(self.source.type(*create, "--repair"), file.name)
        file.rmdir()
        self.assertEqual(self.create("healed", "--repair"), 1)
        max(file.parent.iterdir()).write_bytes(b"damaged")
        self.assertEqual([self.create("healed", "--repair") for _ in range(2)], [1, 0])
        self.assertEqual(self.verify().returncode, 0)

    def test_damaged_runs(self):
        """backup: verify checks every run, and a damaged manifest does not hide the intact ones"""
        file = self.two_runs("layered")[0]
        first, second = sorted((self.directory / "runs").iterdir())
        for path, status, runs in [(file, 1, [1, 2]), (first, 1, [2]), (second, 1, [1]), (self.directory / "manifest.json", 0, [1, 2])]:
            intact = path.read_bytes()
            path.write_bytes(intact[:40])
            done = self.verify()
            with self.subTest(path.name):
                self.assertEqual((min(done.returncode, 1), path.name in done.stderr, self.runs()), (status, True, runs))
                self.assertIn("verified 1 record", done.stdout)
            path.write_bytes(intact)

    def test_beside_original(self):
        """backup: --as refuses a reserved name, and gives a copy beside the original no group offsets"""
        clients.create_topic(self.source, "live", 1)
        run(self.source, "group", "reset", "--to=end", "production", "live")
        self.create("live")
        restore = ["backup", "restore", "-t", "live", self.directory]
        run(self.source, *restore, "--as=beside")
        with self.subTest("groups"):
            self.assertNotIn("beside", run(self.source, "group", "describe", "production"))
        with self.subTest("resume"):
            self.assertIn("restored the remaining 0 records", run(self.source, *restore, "--as=beside", "--resume"))
        self.check_fails(self.source.type(*restore, "--as=__offsets"), "--as: ")

    def test_changed_history(self):
        """backup: a log that was truncated, recreated or purged of tombstones keeps its old copy until --replace"""

        def check_noticed(text):
            before = self.verify().stdout
            self.check_fails(self.source.type("backup", "create", "-t", "history", self.directory), text, "--replace")
            self.assertEqual(self.verify().stdout, before)
            self.create("history", "--replace")
            self.assertEqual(len(list((self.directory / "data").iterdir())), 1)

        clients.create_topic(self.source, "history", 3)
        self.write("history", [b"kept"])
        data, saved = self.source.nodes[1].data, self.directory.parent / "saved"
        self.source.stop()
        shutil.copytree(data, saved)
        self.source.start()
        self.write("history", [b"lost"])
        self.create("history")
        self.source.stop()
        shutil.rmtree(data)
        shutil.move(saved, data)
        self.source.start()
        check_noticed("history-0: the log was truncated")

        run(self.source, "topic", "delete", "history")
        clients.create_topic(self.source, "history", 1, {**COMPACTED, "delete.retention.ms": 1})
        self.write("history", [(b"victim", b"1")])
        check_noticed("deleted and created again")

        def is_purged():
            self.write("history", [(b"hot", bytes(3000))])
            return all(record["key"] != "victim" for record in records(self.source, "history"))

        self.write("history", [(b"victim", None)])
        harness.wait_for("the tombstone is purged", is_purged, SECONDS_MAX)
        check_noticed("compaction removed tombstones")

    def test_interruptions(self):
        """backup: an interrupted backup and restore resume, and a restore survives the death of the leader"""
        clients.create_topic(self.source, "long", 1)
        for number in range(60):
            self.write("long", [b"%d" % number * 600] * 2, number * 1000)
        clients.create_topic(self.source, "short", 1)
        self.create("short")
        blocked = self.directory / "data" / f"{30:012}.batches"
        blocked.mkdir(parents=True)
        self.check_fails(self.source.type("backup", "create", "-t", "long", "--file-size=1KiB", self.directory), blocked.name)
        self.assertEqual([line.split(":")[0] for line in self.verify().stdout.splitlines()], ["short"])
        blocked.rmdir()
        self.assertLess(self.create("long", "--file-size=1KiB"), 120)

        expected = records(self.source, "long")
        for victim in ("restore", "leader"):
            with subprocess.Popen(
                self.target.command("backup", "restore", "-t", "long", "--replicas=3", "--resume", "--timeout=120s", self.directory),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                text=True,
            ) as process:
                harness.wait_for("the topic exists", lambda: "long" in topics_of(self.target), SECONDS_MAX)
                before = partition_state(self.target, "long")[1] if victim == "leader" else 0
                leader = clients.find_partition(self.target, "long", 0)["leader"]
                harness.wait_for(
                    "the restore advances",
                    lambda: process.poll() is not None or partition_state(self.target, "long")[1] > before,
                    SECONDS_MAX,
                )
                process.kill() if victim == "restore" else self.target.kill(leader)
                errors = process.communicate(timeout=SECONDS_MAX)[1]
        self.target.launch(leader)
        self.target.wait_ready()
        self.assertEqual(process.returncode, 0, errors)
        self.assertEqual(records(self.target, "long"), expected)

        # The kill above may come too late. --until leaves a prefix of the log for certain.
        run(self.source, "topic", "delete", "long")
        restore = ["backup", "restore", "-t", "long", "--resume", self.directory]
        self.assertEqual(objects(self.source, *restore, "--until=1970-01-01T00:00:09Z")[0]["records"], 20)
        self.assertEqual(objects(self.source, *restore)[0]["records"], 100)
        self.assertEqual(records(self.source, "long"), expected)

        run(self.source, "topic", "delete", "long")
        run(self.source, "topic", "create", "long")
        self.write("long", [b"foreign"] * 2)
        self.check_fails(self.source.type(*restore), "did not write")

    def offline(self, *words):
        return subprocess.run(
            [harness.program(), "backup", *words, self.directory], capture_output=True, text=True, timeout=SECONDS_MAX, check=False
        )

    def runs(self):
        return [row["run"] for row in json.loads(self.offline("list", "--json").stdout)["runs"]]

    def use_s3(self, on_put):
        """Back up to an imitation of S3, which calls @on_put with the path and its handler before each upload."""

        class Handler(fake_aws.Handler):
            def do_PUT(self):
                on_put(self.path, self)
                super().do_PUT()

        aws = self.enterContext(fake_aws.Server())
        aws.RequestHandlerClass, self.directory = Handler, "s3://bucket/p"
        self.enterContext(
            unittest.mock.patch.dict(os.environ, fake_aws.environment(fake_aws.KEYS | {"AWS_ENDPOINT_URL": aws.endpoint}), clear=True)
        )
        return aws.objects

    def test_keep(self):
        """backup: --keep removes old runs and the records that only they had, and an earlier run is restored under another name"""
        self.source = self.enterContext(harness.Cluster(1, with_proxy=False))
        self.source.start()
        for topic in ("dropped", "aging"):
            clients.create_topic(self.source, topic, 1)
            self.write(topic, [b"a", b"b"])
        run(self.source, "group", "reset", "--to=1", "archive", "aging")
        expected = records(self.source, "aging")
        run(self.source, "backup", "create", "--keep=2", self.directory)
        first = (self.directory / "manifest.json").read_bytes()
        self.write("aging", [b"c", b"d"])
        run(self.source, "topic", "trim", "--before=3", "aging")
        run(self.source, "topic", "delete", "dropped")
        run(self.source, "backup", "create", self.directory)
        self.assertEqual((self.runs(), self.offline("verify", "--run=1").returncode), ([1, 2], 0))
        self.restore("aging", "--run=1", "--as=aged")
        self.assertEqual([row | {"topic": ""} for row in records(self.target, "aged")], [row | {"topic": ""} for row in expected])
        self.assertEqual(self.group_offsets("archive"), [1])
        self.check_fails(self.source.type("backup", "restore", "-t", "dropped", "--run=1", "--as=aging", self.directory), "already exists")
        self.check_fails(self.source.type("backup", "restore", "--as=all", self.directory), "exactly one --topic")

        for name in ("manifest.json", "manifest.partial"):  # A crash or a second command can leave these outdated.
            (self.directory / name).write_bytes(first)
        self.assertEqual(self.create("aging"), 0)
        self.assertEqual((self.runs(), len(list((self.directory / "data").iterdir()))), ([2, 3], 1))
        self.check_fails(self.offline("verify", "--run=1"), "no run 1")
        self.restore("aging", "--include-deleted")
        self.assertEqual(records(self.target, "aging"), records(self.source, "aging"))

    def test_parallel(self):
        """backup: partitions of several topics go to S3 at once, and lost responses do no harm"""
        together, lost = threading.Barrier(3), []

        def on_put(path, handler):
            vars(handler).pop("send_response", None)
            if "/data/" in path and int(Path(path).stem) < 3 and path not in lost:
                together.wait(SECONDS_MAX)
            if Path(path).stem == f"{1:012}" and path not in lost:
                lost.append(path)
                handler.send_response = lambda _: handler.send_response_only(500)

        keys = self.use_s3(on_put)
        for topic, count in (("wide", 2), ("narrow", 1)):
            run(self.source, "topic", "create", f"--partitions={count}", topic)
            for number in range(count):
                run(self.source, "produce", f"-p{number}", topic, lines=f"{topic} {number}\n")
        keys["p/owner/00000001"] = b""
        self.check_fails(self.source.type("backup", "create", self.directory), "cannot hold a new backup")
        keys.clear()
        self.create("wide", "-t", "narrow", "--parallel=3")
        self.assertEqual((together.broken, len(lost), sum("/data/" in key for key in keys)), (False, 2, 3))
        run(self.target, "backup", "restore", self.directory)
        for topic in ("wide", "narrow"):
            self.assertCountEqual(records(self.target, topic), records(self.source, topic))

    def test_overtaken(self):
        """backup: a command that others overtake on S3 fails, and does not damage their backup"""
        rivals = []

        def on_put(path, _):
            for _ in range(rivals.pop() if rivals and "/data/" in path else 0):
                self.write("raced", [b"rival"])
                self.create("raced")

        self.use_s3(on_put)
        clients.create_topic(self.source, "raced", 1)
        for count, last in ((1, 1), (2, 3)):
            rivals.append(count)
            self.write("raced", [b"slow"])
            self.check_fails(self.source.type("backup", "create", "-t", "raced", self.directory), "another command")
            self.assertEqual((self.runs(), self.verify().returncode), ([last], 0))
        self.assertEqual((self.create("raced"), self.restore("raced")), (0, 5))

    def test_tiered(self):
        """backup: a tiered topic is restored with or without a store, and its upload backlog is reported while the store is down"""

        def remote():
            return objects(self.source, "topic", "describe", "copy")[0]["partitions"][0].get("remote", {})

        def metric(name):
            with self.source.nodes[1].get("/metrics", SECONDS_MAX) as page:
                return sum(
                    float(line.split()[-1]) for line in page.read().decode().splitlines() if line.startswith("pyralog_remote_" + name)
                )

        def findings():
            return [row for row in json.loads(self.source.type("why", "--json").stdout)["findings"] if row["kind"] == "upload_delayed"]

        store = self.directory.with_name("store")
        store.mkdir()
        self.source = self.enterContext(harness.Cluster(1, {"storage.remote.url": str(store), "storage.remote.upload_interval_ms": 50}))
        self.source.start()
        run(self.source, "topic", "create", "--config=remote.storage.enable=true", "--local-retention-ms=1h", "tiered")
        self.write("tiered", [b"a", b"b"])
        self.create("tiered")
        done = self.target.type("backup", "restore", self.directory)
        self.assertEqual((done.returncode, "without tiered storage" in done.stderr), (0, True), done.stderr)
        self.assertEqual(done.stderr.count("without tiered storage: topic 'tiered'"), 1, done.stderr)
        run(self.target, "backup", "restore", "--resume", self.directory)
        run(self.source, "topic", "create", "unrelated")
        self.write("unrelated", [b"x", b"y", b"z"])
        done = self.source.type("backup", "restore", "--resume", "-t", "tiered", "--as=unrelated", self.directory)
        self.assertNotEqual(done.returncode, 0)
        run(self.source, "backup", "restore", "-t", "tiered", "--as=copy", self.directory)
        harness.wait_for("the copy is uploaded", lambda: remote().get("uploaded_end") == 2, SECONDS_MAX)
        self.assertNotIn("remote", objects(self.source, "topic", "describe", "unrelated")[0]["partitions"][0])

        away = store.rename(store.with_name("away"))
        self.write("copy", [b"c"])
        names = ("delayed_partitions", "backlog_bytes", "backlog_seconds", "bytes", "failures_total", 'requests_total{verb="put"}')
        harness.wait_for("the backlog shows", lambda: remote()["is_delayed"] and all(map(metric, names)), SECONDS_MAX)
        (finding,) = harness.wait_for("why reports it", findings, SECONDS_MAX)
        self.assertTrue(finding["is_warning"] and "copy-0" in finding["what"] and "directory is missing" in finding["why"], finding)
        self.assertIn("(delayed; see pyralog why)", run(self.source, "topic", "describe", "copy"))
        away.rename(store)
        harness.wait_for("the backlog clears", lambda: remote()["uploaded_end"] == 3 and not any(map(metric, names[:3])), SECONDS_MAX)

    def test_restored_batches(self):
        """backup: a node accepts gaps only in a well-formed restored batch at the expected offset"""
        clients.create_topic(self.source, "strict", 1, {"cleanup.policy": "compact"})
        clients.create_topic(self.source, "served", 1, {"pyralog.table": "true"})
        invalid = [
            sparse([2, 1], 5),
            sparse([1, 1], 5),
            sparse([6], 5),
            sparse([], -1),
            sparse([], 5, GZIP),
            sparse([1], 5, CONTROL),
            sparse([1], 5, TRANSACTIONAL),
            sparse([1], 5, producer=(7, 0, 0)),
            wire.batch_of([b"no key"]),
            wire.seal(b"garbage garbage", 1, 1),
        ]
        for batch in invalid:
            self.assertEqual(produce(self.source, "strict", batch, acks=RESTORE, end=0), "PYR_ERR_INVALID", batch)
        for topic, acks, end, error in [
            ("strict", 2, 0, "INVALID"),
            ("strict", 4, 0, "INVALID"),
            ("strict", RESTORE, -1, "INVALID"),
            ("strict", RESTORE, 2**53 - 3, "INVALID"),
            ("strict", RESTORE, 1, "CONDITION"),
            ("served", RESTORE, 0, "INVALID"),
        ]:
            self.assertEqual(produce(self.source, topic, sparse([1], 5), acks=acks, end=end), "PYR_ERR_" + error)
        self.assertEqual(produce(self.source, "strict", sparse([1], 5), acks=RESTORE, end=0), "PYR_OK")
        self.assertEqual(partition_state(self.source, "strict"), [0, 6])
