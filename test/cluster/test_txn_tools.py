# SPDX-License-Identifier: Apache-2.0
"""Kafka transactions with librdkafka on three real nodes, and the commands that show them.

Covers cli/data/txn.c, admin/transactions.c and admin/health/consumers.c.
"""

import concurrent.futures
import glob
import itertools
import json
import os
import re
import subprocess
import tempfile
import unittest
import urllib.error
import urllib.request

import harness
import rdkafka
from life_workloads import command, flush
from test_http_api import check_response

PARALLEL_COUNT = 3  # See harness/run.py.
LISTED_COORDINATOR = 10  # The partition that the transactional id "other" hashes to.
QUICK = {"retry.backoff.ms": 10, "reconnect.backoff.ms": 10, "fetch.wait.max.ms": 20}


class Transactions(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(harness.Cluster(3, with_proxy=False))
        self.cluster.start()
        command(self.cluster, "topic create orders --partitions=3")

    def producer(self, name, extra=None):
        settings = QUICK | {"client.id": "shop", "transaction.timeout.ms": 600_000} | (extra or {})
        return self.enterContext(rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, name, settings))

    def write(self, producer, value, partitions=range(3)):
        """Begin a transaction, and write @value to @partitions."""
        producer.begin()
        for partition in partitions:
            producer.produce("orders", value.encode(), partition=partition)
        flush(producer)

    def read(self, isolation="read_committed"):
        return sorted(
            rdkafka.kcat(
                self.cluster.kafka_bootstrap, "-C", "-e", "-t", "orders", "-X", f"isolation.level={isolation}", "-X", "fetch.wait.max.ms=20"
            ).split()
        )

    def read_natively(self):
        return sorted(command(self.cluster, "consume orders").split())

    def wait_until_ended(self):
        harness.wait_for("no transaction is open", lambda: command(self.cluster, "txn list") == "no open transactions\n")

    def api(self, method, path, status=200):
        request = urllib.request.Request(
            f"http://{self.cluster.nodes[1].http}/api/v1{path}", b"{}" if method == "POST" else None, {"Content-Type": "application/json"}
        )
        try:
            response = urllib.request.urlopen(request, timeout=harness.READY_SECONDS_MAX)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            value = json.load(response)
        self.assertEqual(response.status, status, value)
        check_response(method, path, status, value)
        return value

    def metric(self, name):
        """Return the sum of a metric over all shards and nodes."""
        total = 0
        for node in self.cluster.nodes.values():
            with node.get("/metrics", harness.READY_SECONDS_MAX) as response:
                total += sum(map(float, re.findall(rf"(?m)^pyralog_{name}\b\S* (\S+)$", response.read().decode())))
        return total

    def test_outcomes(self):
        """transactions: outcomes, offsets and an open transaction survive a crash of all nodes"""
        producer = self.producer("billing")
        consumer = self.enterContext(rdkafka.Consumer(self.cluster.kafka_bootstrap, QUICK))
        for partition, (value, end) in enumerate([("committed", producer.commit), ("aborted", producer.abort), ("open", lambda: None)]):
            self.write(producer, value)
            producer.send_offsets(consumer, {("orders", partition): 1})
            end()
        self.cluster.kill(1, 2, 3)
        self.cluster.start()
        self.assertEqual(self.read_natively(), ["committed"] * 3)
        producer.commit()
        self.wait_until_ended()
        self.assertEqual([self.read(), self.read_natively()], [sorted(["committed", "open"] * 3)] * 2)
        self.assertEqual(self.read("read_uncommitted"), sorted(["committed", "aborted", "open"] * 3))
        offsets = json.loads(command(self.cluster, "group describe --json test"))["partitions"]
        self.assertEqual([(row["partition"], row["offset"]) for row in offsets], [(0, 1), (2, 1)])
        # Each partition has the three records, each followed by its marker. Only records count for the lag in time.
        self.assertTrue(all(row["lag_ms"] > 0 for row in offsets), offsets)
        command(self.cluster, "group reset --to=5 finished orders")
        offsets = json.loads(command(self.cluster, "group describe --json finished"))["partitions"]
        self.assertEqual([(row["lag"], row["lag_ms"]) for row in offsets], [(1, 0)] * 3)

    def test_operator(self):
        """transactions: an operator finds and aborts the transaction that holds consumers back"""
        self.assertEqual(command(self.cluster, "txn list --all"), "no transactional ids\n")
        self.api("GET", "/transactions/stuck", 404)
        stuck, other = self.producer("stuck"), self.producer("other")
        self.write(stuck, "never", [0, 2])
        self.write(other, "later", [0])
        other.commit()
        harness.wait_for("the commit is complete", lambda: self.api("GET", "/transactions/other")["state"] == "CompleteCommit")
        self.assertEqual([self.read(), self.read_natively()], [[], []])
        if harness.has_sqlite():
            for partition, is_held_back in (0, True), (1, False):
                done = self.cluster.type("sql", f"SELECT count(*) AS n FROM orders WHERE partition = {partition}")
                self.assertEqual((done.stdout, "open transaction holds back" in done.stderr), ("n\n0\n", is_held_back))
        for offset in range(4):  # The console pages backward from the high watermark.
            page = self.api("GET", f"/topics/orders/partitions/0/records?offset={offset}")
            self.assertEqual((page["records"], page["is_end"]), ([], True))

        self.assertRegex(command(self.cluster, "txn list"), r"CLIENT\nstuck +Ongoing .* 10 min +2  127.0.0.1 +shop@127.0.0.1\S*\n$")
        self.assertEqual([row["transactional_id"] for row in self.api("GET", "/transactions?all=1")["transactions"]], ["stuck", "other"])
        self.assertRegex(command(self.cluster, "txn describe stuck"), r"PARTITION\norders +0\norders +2\n$")
        self.assertEqual(self.api("GET", "/transactions/stuck")["partitions"], [{"topic": "orders", "partition": n} for n in (0, 2)])
        self.api("POST", "/transactions/other/abort", 409)
        self.assertIn("no transactional id 'typo'", self.cluster.type("txn", "abort", "typo").stderr)

        harness.wait_for(
            "the metrics show it", lambda: self.metric("transactions_open") == 1 and self.metric("transaction_oldest_seconds") > 0
        )
        (finding,) = harness.wait_for(
            "why names it",
            lambda: [row for row in self.api("GET", "/why")["findings"] if "1 other partition" in row["why"] and "'stuck'" in row["what"]],
        )
        self.assertRegex(finding["what"], r"of client shop@127.0.0.1\S* has been open for \d")
        self.assertRegex(finding["why"], "from orders-[02] stop at offset 0")
        self.assertTrue(finding["is_warning"])

        command(self.cluster, "txn abort stuck")
        self.assertRaisesRegex(rdkafka.KafkaError, "FENCED", stuck.commit)
        self.wait_until_ended()
        self.assertEqual([self.read(), self.read_natively()], [["later"]] * 2)
        self.assertEqual(command(self.cluster, "consume --group=audit orders"), "later\n")
        self.assertFalse([row for row in self.api("GET", "/groups/audit")["partitions"] if row["lag"]])
        if harness.has_sqlite():
            self.assertRegex(self.cluster.type("sql", "--json", "SELECT count(*) AS n FROM orders").stdout, r'"n": ?1\b')
        harness.wait_for(
            "the metrics count both", lambda: all(self.metric(f"transactions_{end}_total") for end in ("committed", "aborted"))
        )

        self.write(other, "purged", [0])
        self.assertIn("has an ongoing transaction", self.cluster.type("txn", "delete", "other").stderr)
        command(self.cluster, "txn delete stuck")
        self.assertRegex(
            command(self.cluster, "user purge --address 127.0.0.1"),
            r"STATE\ntransactional id +other +deleted\ngroup +audit +deleted\n(topic .* kept\n)+$",
        )
        self.assertEqual(command(self.cluster, "txn list --all"), "no transactional ids\n")

    def test_open_during_maintenance(self):
        """transactions: backup and deletion warn of an open transaction, and a backup resumes inside its trimmed batch"""
        producer = self.producer("billing", {"linger.ms": 200})
        self.write(producer, "a", [0, 0, 0])
        command(self.cluster, "topic trim orders-0 --before=1")
        backup = self.enterContext(tempfile.TemporaryDirectory())
        self.assertIn(
            "orders-0: stopped at an open transaction; offsets 1 to 2 ",
            self.cluster.type("backup", "create", "--txn-wait=100ms", backup).stderr,
        )
        producer.commit()
        self.wait_until_ended()
        result = self.cluster.type("backup", "create", backup)
        self.assertEqual((result.returncode, result.stderr), (0, ""))

        self.write(producer, "b", [2])
        self.assertIn("'orders' has an open transaction", self.cluster.type("topic", "delete", "orders").stderr)
        command(self.cluster, f"backup restore {backup}")
        self.assertEqual(self.read_natively(), ["a"] * 2)

    def test_backup_waits(self):
        """transactions: a backup waits for an open transaction, so that it has the committed ones behind it"""
        slow, quick = self.producer("slow"), self.producer("quick")
        self.write(slow, "aborted", [0])
        self.write(quick, "committed", [0])
        quick.commit()
        backup = self.enterContext(tempfile.TemporaryDirectory())
        with concurrent.futures.ThreadPoolExecutor() as pool:
            run = pool.submit(self.cluster.type, "backup", "create", backup)
            concurrent.futures.wait([run], timeout=2)
            slow.abort()
        self.assertEqual((run.result().returncode, run.result().stderr), (0, ""))
        command(self.cluster, f"backup restore --topic=orders --as=copy {backup}")
        self.assertEqual(command(self.cluster, "consume copy"), "committed\n")

    def test_backup_is_whole(self):
        """transactions: one that a backup run gets in part is restored only from the next run, and then completely"""
        slow, quick = self.producer("slow"), self.producer("quick")
        self.write(quick, "early")
        quick.commit()
        self.write(slow, "slow", [1, 2])
        backup = self.enterContext(tempfile.TemporaryDirectory())
        with concurrent.futures.ThreadPoolExecutor() as pool:
            run = pool.submit(self.cluster.type, "backup", "create", "--parallel=1", backup)
            harness.wait_for("partition 0 is copied", lambda: glob.glob(f"{backup}/data/*.batches"))
            for producer in quick, self.producer("new"):
                self.write(producer, "late")
                producer.commit()
            slow.commit()
        self.assertEqual((run.result().returncode, run.result().stderr), (0, ""))
        command(self.cluster, f"backup restore --topic=orders --as=first {backup}")
        self.assertEqual(sorted(command(self.cluster, "consume first").split()), ["early"] * 3 + ["slow"] * 2)

        command(self.cluster, f"backup create --topic=orders {backup}")
        command(self.cluster, f"backup restore --topic=orders --as=second {backup}")
        self.assertEqual(sorted(command(self.cluster, "consume second").split()), ["early"] * 3 + ["late"] * 6 + ["slow"] * 2)

    def test_recreated_topic(self):
        """transactions: after its topic is recreated, a producer aborts and goes on"""
        producer = self.enterContext(rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, "billing", QUICK))
        self.write(producer, "old", [0])
        producer.commit()
        self.wait_until_ended()
        command(self.cluster, "topic delete orders")
        command(self.cluster, "topic create orders --partitions=3")
        self.assertEqual(self.read_natively(), [])
        producer.begin()
        producer.produce("orders", b"refused", partition=0)
        self.assertEqual([report.error for report in producer.flush()], ["UNKNOWN_PRODUCER_ID"])
        producer.abort()
        self.write(producer, "new", [0])
        producer.commit()
        self.wait_until_ended()
        self.assertEqual(self.read_natively(), ["new"])

    def test_notes(self):
        """transactions: commands mention the open transaction that holds them up"""
        command(self.cluster, "kv create stock")
        producer = self.producer("billing")
        producer.begin()
        producer.produce("stock", b"1", key=b"bolts")
        flush(producer)

        # A command leaves out its note if a node is slow to respond.
        harness.wait_for("the note of consume", lambda: "holds back later records" in self.cluster.type("consume", "stock").stderr)
        harness.wait_for("the note of put", lambda: "txn list" in self.cluster.type(*"kv put stock bolts 2 --timeout=2s".split()).stderr)
        with (
            tempfile.TemporaryFile() as errors,
            subprocess.Popen(self.cluster.command("consume", "--follow", "stock"), stderr=errors) as follower,
        ):
            try:
                harness.wait_for("the note of --follow", lambda: b"stock-0 at offset 0" in os.pread(errors.fileno(), 4096, 0))
            finally:
                follower.terminate()

    @harness.nightly
    def test_readers(self):
        """transactions: the CLI, HTTP and backups read committed data, and get past an aborted tail"""
        producer = self.producer("billing")
        for value, end in [("a", producer.abort), ("b", producer.commit), ("c", producer.abort), ("d", lambda: None)]:
            self.write(producer, value, [0])
            end()
        self.assertEqual(command(self.cluster, "consume --uncommitted orders").split(), list("abcd"))
        self.assertEqual(command(self.cluster, "consume -p 0 --from=3 orders"), "")
        self.assertEqual(command(self.cluster, "consume -p 0 --from=7 orders"), "")
        for query, values, end in [("", "b", 6), ("?uncommitted=true", "abcd", 7)]:
            page = self.api("GET", "/topics/orders/partitions/0/records" + query)
            self.assertEqual(([row["value"] for row in page["records"]], page["offset_next"], page["is_end"]), (list(values), end, True))
        self.assertEqual(command(self.cluster, "consume --group=audit orders"), "b\n")
        row = json.loads(command(self.cluster, "group describe --json audit"))["partitions"][0]
        self.assertEqual((row["offset"], row["lag"]), (6, 1))

        backup = self.enterContext(tempfile.TemporaryDirectory())
        command(self.cluster, f"backup create {backup}")
        producer.commit()
        self.wait_until_ended()
        command(self.cluster, f"backup create {backup}")
        with harness.Cluster(1, with_proxy=False) as restored:
            restored.start()
            command(restored, f"backup restore {backup}")
            self.assertEqual(command(restored, "consume --uncommitted -f %o=%s, orders"), "2=b,6=d,")


class UnavailableCoordinator(unittest.TestCase):
    def test_list(self):
        """transactions: the list leaves out unavailable coordinators, and warns of them"""
        cluster = self.enterContext(harness.Cluster(5, with_proxy=False))
        cluster.start()
        self.enterContext(rdkafka.TransactionalProducer(cluster.kafka_bootstrap, "other", QUICK))
        described = harness.wait_for(
            "the topic is known", lambda: cluster.type("topic", "describe", "--json", "__transaction_state").stdout
        )
        replicas = [{replica["node"] for replica in row["replicas"]} for row in json.loads(described)["partitions"]]
        # Take the quorum from few coordinators, at least one of which is asked before that of "other".
        lost = {
            pair: [number for number, nodes in enumerate(replicas) if nodes >= set(pair)]
            for nodes in replicas[:LISTED_COORDINATOR]
            for pair in itertools.combinations(nodes, 2)
        }
        victims = min((pair for pair in lost if LISTED_COORDINATOR not in lost[pair]), key=lambda pair: len(lost[pair]))
        cluster.kill(*victims)

        def list_the_rest():
            done = cluster.type("txn", "list", "--all", "--json", "--timeout=3s")
            return "other" in done.stdout and "warning: the list is incomplete" in done.stderr and done

        done = harness.wait_for("the list has the id and a warning", list_the_rest)
        self.assertEqual(done.returncode, 0)
        check_response("GET", "/transactions", 200, json.loads(done.stdout))
        self.assertGreater(json.loads(done.stdout)["unavailable_coordinators"], 0)
