# SPDX-License-Identifier: Apache-2.0
"""Tests `pyralog cluster attach` between real nodes that share a directory store.

Covers admin/attach, cli/cluster/attach.c and tier/host/attach.c.
"""

import json
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import harness
from migration import Migration
from test_backup import RESTORE, objects, partition_state, produce, run, sparse
from test_migrate import numbered, wait_for

TIERED = "--config=remote.storage.enable=true"


class Attach(unittest.TestCase):
    def setUp(self):
        self.store = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.attach = "cluster", "attach", str(self.store)

    def start(self, settings=(), **options):
        common = {"storage.shards": 1, "storage.remote.url": str(self.store), "storage.remote.upload_interval_ms": 100}
        cluster = self.enterContext(harness.Cluster(1, common | dict(settings), with_proxy=False, **options))
        cluster.start()
        return cluster

    def await_saved(self, cluster, expected):
        def saved():
            rows = map(json.loads, cluster.type(*self.attach, "--json").stdout.splitlines())
            return {f"{row['topic']}-{row['partition']}": [row["start"], row["end"]] for row in rows}

        wait_for(f"the store has {expected}", lambda: saved() == expected)

    def check_fails(self, cluster, text, *words):
        done = cluster.type(*words)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(text, done.stderr)

    def test_attach(self):
        """attach: a new cluster continues the topics at their offsets, and the old one stops writing (TIR-5)"""
        old, new = self.start(), self.start({"topics.defaults.retention_ms": 1})
        run(old, "topic", "create", TIERED, "orders")
        run(old, "produce", "orders", lines="deleted\n")
        self.await_saved(new, {"orders-0": [0, 1]})
        run(old, "topic", "delete", "orders")
        run(old, "topic", "create", TIERED, "--partitions=3", "--local-retention-ms=1h", "orders")
        run(old, "produce", "-p0", "orders", lines=numbered(100))
        run(old, "topic", "trim", "--before=10", "orders-0")
        for batch, end in (sparse([], 2**31 - 1), 0), (sparse([0], 0), 2**31):
            self.assertEqual(produce(old, "orders", batch, 1, RESTORE, end), "PYR_OK")
        saved = {"orders-0": [10, 100], "orders-1": [0, 2**31 + 1], "orders-2": [0, 0]}
        self.await_saved(new, saved)
        before = [objects(old, "consume", f"-p{number}", "orders") for number in range(3)]
        old.kill(1)

        (manifests,) = self.store.glob("topics/*/00000002/m")
        manifests.rename(self.store / "lost")
        for words in [], ["--topic=orders"]:
            self.check_fails(new, "00000002/d/ have no manifest", *self.attach, "--yes", *words)
        self.assertEqual(len(list(self.store.glob("owner/0*"))), 1)
        (self.store / "lost").rename(manifests)

        (data,) = self.store.glob("topics/*/00000002/d")
        last = max(data.glob("0*"))
        last.rename(self.store / "lost")
        files = set(self.store.rglob("*"))
        for words in [], ["--yes"]:
            self.check_fails(new, last.name, *self.attach, "--verify", *words)
        self.assertEqual(set(self.store.rglob("*")) - files, set())  # A copied manifest would hide any that arrive later.
        (self.store / "lost").rename(last)
        self.assertNotIn("up to -", run(new, *self.attach, "--verify"))

        (self.store / "owner" / "about").touch()
        for _ in range(2):
            self.assertIn("orders-0: offsets 10 to 99 were saved", run(new, *self.attach, "--yes"))
        self.assertEqual([partition_state(new, "orders", number) for number in range(3)], list(saved.values()))
        self.assertEqual([objects(new, "consume", f"-p{number}", "orders") for number in range(3)], before)
        self.assertLessEqual(
            {"retention.ms=-1", "local.retention.ms=3600000"}, set(run(new, "topic", "describe", "--settings", "orders").splitlines())
        )
        self.assertIn("segment size  128", run(new, "topic", "describe", "orders"))
        run(new, "topic", "alter", "--partitions=4", "orders")
        for number in 0, 3:
            run(new, "produce", f"-p{number}", "orders", lines="new\n")
        self.await_saved(new, saved | {"orders-0": [10, 101], "orders-3": [0, 1]})

        keys = set(self.store.rglob("*00000001-????????-????????"))
        old.start()
        run(old, "produce", "-p0", "orders", lines="stays local\n")
        wait_for("the old cluster notices", lambda: "belongs to another cluster" in old.log_tail())
        wait_for("why says so", lambda: "Uploads will not resume" in old.type("why", "--json").stdout)
        self.assertIn("health: unhealthy", old.type("cluster", "status").stdout)
        self.assertLessEqual(set(self.store.rglob("*00000001-????????-????????")), keys)
        self.check_fails(old, "has taken over", *self.attach, "--yes")

    def test_schema_ids(self):
        """attach: no other schema has or gets an id that the attached records have, and a backup can still bring theirs"""

        def register(cluster, subject, field):
            schema = json.dumps({"type": "record", "name": "R", "fields": [{"name": field, "type": "long"}]})
            return run(cluster, "schema", "register", "--type=avro", subject, "-", lines=schema)

        old, new = self.start(), self.start()
        backup = self.enterContext(tempfile.TemporaryDirectory())
        run(old, "topic", "create", TIERED, "pay")
        register(old, "pay-value", "cents")
        run(old, "produce", "--value-schema=latest", "pay", lines='{"cents":100}')
        run(old, "backup", "create", backup)
        self.await_saved(new, {"pay-0": [0, 1]})

        other, other_backup = self.start(), self.enterContext(tempfile.TemporaryDirectory())
        register(other, "heat-value", "celsius")
        run(other, "topic", "create", "heat")
        run(other, "backup", "create", other_backup)
        for words in [], ["--yes"]:
            self.check_fails(other, "has used the schema id 1,", *self.attach, *words)
        self.assertEqual(len(list(self.store.glob("owner/0*"))), 1)

        self.assertNotIn("warning", new.type(*self.attach, "--yes").stderr)
        self.assertIn("schema 1000000 ", register(new, "temp-value", "celsius"))
        self.check_fails(new, "attached records that may have the source's schema id 1 ", "backup", "restore", other_backup)
        migrate = "migrate", f"--from={other.kafka_bootstrap}", "--cutover"
        for words in [], [f"--from-registry=http://{other.nodes[1].http}"]:
            self.check_fails(new, "attached records", *migrate, *words)
        run(new, "schema", "config", "--mode=READWRITE")
        run(new, "backup", "restore", "--keep-attached", backup)
        self.assertEqual(run(new, "consume", "pay"), '{"cents":100}\n')
        run(new, *self.attach, "--yes")
        run(other, *self.attach, "--yes", "--reuse-schema-ids")

    def test_with_backup(self):
        """attach: a backup adds the group offsets and the other topics, and warns if it has more records than the store"""
        old, new = self.start(), self.start()
        backup = self.enterContext(tempfile.TemporaryDirectory())
        run(old, "topic", "create", "plain")
        run(old, "topic", "create", TIERED, "orders")
        run(old, "produce", "orders", lines=numbered(3))
        self.await_saved(new, {"orders-0": [0, 3]})
        run(new, *self.attach, "--yes")
        run(old, "produce", "orders", lines="not saved\n")
        for group, offset in ("slow", 1), ("fast", 4):
            run(old, "group", "reset", f"--to={offset}", group, "orders")
        run(old, "backup", "create", backup)
        self.check_fails(new, "--keep-attached", "backup", "restore", backup)
        restore = "backup", "restore", "--keep-attached", backup
        self.check_fails(old, "'orders' already exists", *restore, "-torders")
        done = new.type(*restore)
        self.assertEqual((done.returncode, "orders-0: only the backup has offsets 3 to 3" in done.stderr), (0, True), done.stderr)
        self.assertEqual([objects(new, "group", "describe", group)[0]["partitions"][0]["offset"] for group in ("slow", "fast")], [1, 3])
        self.check_fails(new, "'plain' already exists", *restore)
        run(new, *restore, "--resume")
        self.assertEqual(partition_state(new, "orders"), [0, 3])

    def test_wrong_store(self):
        """attach: why and doctor report an empty store in place of the cluster's, and a copy works (TIR-8)"""
        cluster = self.start()
        run(cluster, "topic", "create", TIERED, "orders")
        run(cluster, "produce", "orders", lines="one\n")
        self.await_saved(cluster, {"orders-0": [0, 1]})
        cluster.kill(1)
        moved = self.enterContext(tempfile.TemporaryDirectory())
        for name in "owner", "topics":
            shutil.move(self.store / name, moved)
        cluster.start()
        for words in ["why"], ["doctor", "--seconds=1", f"--http={cluster.nodes[1].http}"]:
            wait_for(
                f"{words[0]} says so", lambda words=words: "does not hold this cluster's data" in cluster.type(*words, "--json").stdout
            )
        cluster.kill(1)
        shutil.copytree(moved, self.store, dirs_exist_ok=True)
        cluster.start()
        run(cluster, "produce", "orders", lines="two\n")
        self.await_saved(cluster, {"orders-0": [0, 2]})

    def test_same_name(self):
        """attach: a new topic does not hide a lost one with its name"""
        old, new = self.start(), self.start()
        for name in "abc":
            run(old, "topic", "create", TIERED, name)
            run(old, "produce", name, lines="lost\n")
        self.await_saved(new, {"a-0": [0, 1], "b-0": [0, 1], "c-0": [0, 1]})
        old.kill(1)
        for name in "ab":
            run(new, "topic", "create", TIERED, name)
        run(new, *self.attach, "--yes", "--topic=c")
        self.await_saved(new, {"a-0": [0, 0], "b-0": [0, 0], "c-0": [0, 1]})

        (lost,) = re.findall(r"'a' \(ID (\w+)\): a newer topic", new.type(*self.attach).stderr)
        self.check_fails(new, "already has it", *self.attach, "--yes", "--topic=a", "--as=saved")
        for _ in range(2):
            run(new, *self.attach, "--yes", f"--topic={lost}", "--as=saved")
        run(new, "topic", "delete", "b")
        self.await_saved(new, {"a-0": [0, 0], "b-0": [0, 1], "c-0": [0, 1], "saved-0": [0, 1]})
        run(new, *self.attach, "--yes")
        self.assertEqual([run(new, "consume", name) for name in ("saved", "b")], ["lost\n"] * 2)

    def test_refusals(self):
        """attach: mistakes are found before the store is claimed, and a migration without a store stays local"""
        old, new, local = self.start(), self.start(is_secure=True), self.start({"storage.remote.url": ""})
        new.security.add_users(new)
        self.check_fails(new, "no tiered topics", *self.attach, "--yes")
        topics = {}
        for name in "good", "damaged", "purged":
            run(old, "topic", "create", TIERED, name)
            self.await_saved(new, {f"{topic}-0": [0, 0] for topic in (*topics, name)})
            (topics[name],) = set(self.store.glob("topics/*")) - set(topics.values())
        with Migration(local.command("migrate", f"--from={old.kafka_bootstrap}", "-tgood")) as migration:
            wait_for("the copy exists", lambda: local.type("topic", "describe", "good").returncode == 0)
            wait_for("the warning appears", lambda: "remote.storage.enable is not copied" in migration.errors())
        old.kill(1)

        self.check_fails(local, "storage.remote.url", *self.attach, "--yes")
        preview = new.type(*self.attach)
        self.assertEqual((preview.returncode, re.findall(r"(\w+)-0", preview.stdout)), (0, sorted(topics)))
        self.assertRegex(preview.stderr, "^Nothing was changed. Add --yes")
        (topics["purged"] / "deleted-00000001").touch()
        self.check_fails(new, "'purged'", *self.attach, "--yes", "--topic=purged")
        manifest = max(topics["damaged"].glob("*/m/0*"))
        manifest.write_bytes(manifest.read_bytes()[:-1])
        self.check_fails(new, f"{manifest.name} is damaged", *self.attach, "--yes")
        preview = new.type(*self.attach)
        self.assertEqual((preview.returncode, preview.stdout[:6]), (3, "good-0"))
        run(new, "topic", "create", "good")
        self.check_fails(new, "the name is taken", *self.attach, "--yes", "--topic=good")
        self.assertEqual(len(list(self.store.glob("owner/0*"))), 1)
        run(new, "topic", "delete", "good")

        run(new, "user", "create", "creator", f"--new-password-file={new.security.password_file}")
        run(new, "acl", "add", "creator", "--operation=create,describe", "--topic=*")

        def create(*words):
            command = new.command("topic", "create", *words)
            return subprocess.run(
                [str(word).replace("=admin", "=creator") for word in command], capture_output=True, text=True, check=False
            )

        wait_for("the user may create topics", lambda: create("--if-not-exists", "own").returncode == 0)
        self.assertRegex(
            create(TIERED, f"--config=pyralog.remote.source={topics['good'].name}:2:0:1", "stolen").stderr, "(?i)alter.*cluster"
        )
        (self.store / "owner" / "00000001").unlink()  # As in a copy of only topics/.
        run(new, *self.attach, "--yes", "--topic=good")
