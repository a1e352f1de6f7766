# SPDX-License-Identifier: Apache-2.0
"""A restore or `cluster attach` recovers each Kafka transaction completely or not at all.

Covers admin/txn_cut.c, admin/backup/commits.c, admin/backup/cut.c, admin/attach/scan.c and admin/attach/hide.c.
"""

import concurrent.futures
import contextlib
import glob
import json
import subprocess
import tempfile
import unittest

import harness
import rdkafka
from life_workloads import command, flush
from test_txn_tools import QUICK

PAST_MS, FUTURE_MS, UNTIL = 1_600_000_000_000, 1_600_000_100_000, "--until=2020-09-13T12:27:00Z"


class Case(unittest.TestCase):
    def start(self, settings=(), **options):
        cluster = self.enterContext(harness.Cluster(1, {"storage.shards": 1} | dict(settings), with_proxy=False, **options))
        cluster.start()
        return cluster

    def producer(self, name):
        login = self.cluster.security.kafka_settings if self.cluster.security else {}
        return self.enterContext(rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, name, QUICK | login))

    def begin(self, producer, value, *topics, timestamp=0):
        producer.begin()
        for topic in topics:
            producer.produce(topic, value.encode(), key=b"key", timestamp=timestamp)
        flush(producer)

    def commit(self, producer, value, *topics):
        self.begin(producer, value, *topics)
        producer.commit()


class Backup(Case):
    def prepare(self, **options):
        self.cluster = self.start(**options)
        self.backup = self.enterContext(tempfile.TemporaryDirectory())
        for name in "a", "b":
            command(self.cluster, f"topic create {name}")

    def restore(self, *words):
        """Restore the backup into a new cluster, and return the warnings."""
        self.restored = self.start()
        done = self.restored.type("backup", "restore", *words, self.backup)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stderr

    def read(self, *topics):
        return [command(self.restored, f"consume {topic}").split() for topic in topics]

    @contextlib.contextmanager
    def paused_run(self, user="admin"):
        """Pause a run after topic a, and before the topics that follow b. It then has `self.warnings`."""
        slow = self.producer("slow")
        self.begin(slow, "slow", "b")
        words = [str(word).replace("=admin", f"={user}") for word in self.cluster.command("backup", "create", "--parallel=1", self.backup)]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            run = pool.submit(subprocess.run, words, capture_output=True, text=True, check=False)
            harness.wait_for("topic a is copied", lambda: glob.glob(f"{self.backup}/data/*.batches"))
            yield
            slow.abort()
        self.assertEqual(run.result().returncode, 0, run.result().stderr)
        self.warnings = run.result().stderr

    def test_table(self):
        """whole transactions: a table does not get the part of a transaction that another topic lacks"""
        self.prepare()
        command(self.cluster, "kv create table")
        job = self.producer("job")
        self.commit(job, "early", "a", "table")
        with self.paused_run():
            self.commit(job, "late", "a", "table")
            command(self.cluster, "kv put table other plain")
        self.assertEqual(self.warnings + self.restore(), "")
        self.assertEqual(self.read("a", "table"), [["early"], ["early", "plain"]])

    def test_hidden_id(self):
        """whole transactions: a user who may not describe transactional ids gets whole transactions too"""
        self.prepare(is_secure=True)
        self.cluster.security.add_users(self.cluster, "kafka", "reader")
        command(self.cluster, "acl add kafka --operation=all --transactional-id=*")
        command(self.cluster, "topic create c")
        job = self.producer("job")
        self.commit(job, "early", "a", "c")
        with self.paused_run("reader"):
            self.commit(job, "late", "a", "c")
        self.assertEqual(self.restore(), "")
        self.assertEqual(self.read("a", "c"), [["early"]] * 2)

    def test_compaction(self):
        """whole transactions: a run goes on if compaction has removed the value that a restore would need"""
        self.prepare()
        command(self.cluster, "topic create --config=cleanup.policy=compact --config=max.compaction.lag.ms=100 changes")
        job = self.producer("job")
        self.commit(job, "early", "a", "changes")
        with self.paused_run():
            self.commit(job, "late", "a", "changes")
            harness.wait_for("the topic is compacted", lambda: command(self.cluster, "consume changes") == "late\n")
        self.assertEqual(self.restore(), "")
        self.assertEqual(self.read("a", "changes"), [["early", "late"], ["late"]])

    def test_open_transaction(self):
        """whole transactions: a commit behind an open transaction is left out everywhere, with its group offsets"""
        self.prepare()
        job, stuck = self.producer("job"), self.producer("stuck")
        consumer = self.enterContext(rdkafka.Consumer(self.cluster.kafka_bootstrap, QUICK))
        for offset, value in enumerate(["early", "behind"], 1):
            self.begin(job, value, "a", "b")
            job.send_offsets(consumer, {("a", 0): offset})
            job.commit()
            harness.wait_for("the markers", lambda: "job" not in command(self.cluster, "txn list"))
            done = self.cluster.type("backup", "create", "--txn-wait=0s", self.backup)
            self.assertEqual((done.returncode, "open transaction" in done.stderr), (0, value == "behind"), done.stderr)
            if value == "early":
                self.begin(stuck, "stuck", "b")
        self.restore()
        self.assertEqual(self.read("a", "b"), [["early"]] * 2)
        self.assertEqual(json.loads(command(self.restored, "group describe --json test"))["partitions"][0]["offset"], 1)

    def test_until(self):
        """whole transactions: --until leaves out a transaction that continues after its time, and keeps other records"""
        self.prepare()
        job, other = self.producer("job"), self.producer("other")
        self.begin(job, "early", "a", "b", timestamp=PAST_MS)
        job.commit()
        self.begin(job, "cut", "a", "b", timestamp=PAST_MS)
        self.begin(other, "other", "a", timestamp=PAST_MS)
        other.commit()
        job.produce("b", b"cut", timestamp=FUTURE_MS)
        flush(job)
        job.commit()
        command(self.cluster, "group reset --to=1 job a")
        command(self.cluster, f"backup create {self.backup}")
        warnings = self.restore(UNTIL)
        self.assertEqual(self.read("a", "b"), [["early", "other"], ["early"]])
        self.assertIn("group offsets", warnings)

        command(self.cluster, f"backup create --topic=a {self.backup}")
        self.assertIn("different runs", self.restored.type("backup", "restore", "--resume", UNTIL, self.backup).stderr)


class Attach(Case):
    def test_attach(self):
        """whole transactions: attach hides the transactions that a partition has not uploaded, and keeps other records"""
        store = self.enterContext(tempfile.TemporaryDirectory())
        settings = {"storage.remote.url": store, "storage.remote.upload_interval_ms": 50}
        self.cluster, new = self.start(settings), self.start(settings)

        def await_saved(*ends):
            harness.wait_for(
                f"the store has {ends}",
                lambda: (
                    ends == tuple(json.loads(line)["end"] for line in new.type("cluster", "attach", "--json", store).stdout.splitlines())
                ),
            )

        for name in "a", "b":
            command(self.cluster, f"topic create --config=remote.storage.enable=true {name}")
        command(self.cluster, "topic create local")
        job, other = self.producer("job"), self.producer("other")
        self.commit(job, "early", "a", "b", "local")
        await_saved(2, 2)
        command(self.cluster, "topic alter --config=remote.log.copy.disable=true b")
        self.commit(job, "partial", "a", "b")
        await_saved(4, 2)
        self.commit(other, "other", "a", "local")
        await_saved(6, 2)

        # Topic a is uploaded up to the start of an open transaction, which is the middle of a committed one.
        self.begin(other, "half", "a")
        self.begin(job, "open", "a")
        other.produce("a", b"half")
        flush(other)
        other.commit()
        await_saved(7, 2)
        self.cluster.kill(1)

        for words in ["--topic=a"], []:
            done = new.type("cluster", "attach", "--yes", *words, store)
            self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual([command(new, f"consume {topic}").split() for topic in "ab"], [["early", "other"], ["early"]])
        self.assertEqual(rdkafka.kcat(new.kafka_bootstrap, "-C", "-e", "-t", "a", "-X", "fetch.wait.max.ms=20").split(), ["early", "other"])
        self.assertIn("not tiered", done.stderr)
