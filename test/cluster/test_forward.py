# SPDX-License-Identifier: Apache-2.0
"""Tests `pyralog forward` between Pyralog nodes. test/interop/forward.py has Apache Kafka as the center, and bad links.

Covers admin/forward and admin/forwarders.c.
"""

import contextlib
import json
import os
import re
import shutil
import socket
import struct
import subprocess
import threading
import time
import unittest
import urllib.request
from pathlib import Path

import harness
import kafka_raw
import rdkafka
from migration import Migration
from test_backup import SECONDS_MAX, objects, run

END_TXN = 26  # The key of Kafka's request.
ONE_SHARD = {"storage.shards": 1}
MODES = {"at-least-once": [], "exactly-once": ["--exactly-once"]}


def numbered(first, end):
    return [b"record %d" % number for number in range(first, end)]


def wait_for(what, condition):
    return harness.wait_for(what, condition, SECONDS_MAX)


def write(cluster, topic, values, partition=0, **fields):
    with rdkafka.Producer(cluster.kafka_bootstrap, {"message.max.bytes": 2**24}) as producer:
        for value in values:
            producer.produce(topic, value, partition=partition, **fields)
        assert not any(report.error for report in producer.flush())


def read(bootstrap, topic, count, settings=None):
    """Return the committed records of @topic, which must be @count."""
    with rdkafka.Consumer(bootstrap, {"fetch.wait.max.ms": 20} | (settings or {})) as consumer:
        partitions = json.loads(
            rdkafka.kcat(bootstrap, "-LJ", "-t", topic, *(f"-X{key}={value}" for key, value in (settings or {}).items()))
        )
        consumer.assign({(topic, row["partition"]): rdkafka.OFFSET_BEGINNING for row in partitions["topics"][0]["partitions"]})
        found = consumer.take(count, SECONDS_MAX)
        extra = consumer.poll(0.3)
        assert not extra, f"more than {count} records: {extra}"
        return found


def first_copies(records):
    """Drop the duplicates, as the guide tells a consumer to."""
    newest, kept = {}, []
    for record in records:
        headers = dict(record.headers)
        source, _, offset = headers["pyralog.origin"].rpartition(b"/")
        if int(offset) > newest.get((headers["pyralog.site"], source), -1):
            newest[headers["pyralog.site"], source] = int(offset)
            kept.append(record)
    return kept


def check_memory(forwarder):
    peak_kib = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{forwarder.process.pid}/status").read_text())[1])
    print(f"# peak memory: {peak_kib} KiB")
    assert peak_kib < 32 * 1024, f"the forwarder has used {peak_kib} KiB"


class Link:
    """A relay to the center's Kafka port. It goes down at the next commit if `cut` is "request" or "response"."""

    def __init__(self):
        self.listener = socket.create_server((harness.HOST, 0))
        self.address = "{}:{}".format(*self.listener.getsockname())
        self.target, self.cut, self.is_up, self.sockets = None, None, True, []
        self.request_bytes_max = None  # Larger requests never arrive.
        self.bytes_per_second = None
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                near = self.listener.accept()[0]
                far = socket.socket()
                if not self.is_up or far.connect_ex((harness.HOST, self.target.number)):
                    near.close()
                    far.close()
                    continue
                self.sockets += near, far
                threading.Thread(target=self.pass_requests, args=[near, far], daemon=True).start()
                threading.Thread(target=self.pass_responses, args=[far, near], daemon=True).start()

    def pass_requests(self, near, far):
        with contextlib.suppress(OSError, struct.error):
            while header := near.recv(6, socket.MSG_WAITALL):
                count, api = struct.unpack(">ih", header)
                request = header + near.recv(count - 2, socket.MSG_WAITALL)
                if self.bytes_per_second:
                    time.sleep(count / self.bytes_per_second)
                if self.request_bytes_max and count > self.request_bytes_max:
                    continue
                if api == END_TXN and self.cut:
                    self.sockets.remove(far)
                    self.go_down()
                    if self.cut == "response":
                        far.sendall(request)
                    self.cut = None
                    return
                far.sendall(request)

    @staticmethod
    def pass_responses(far, near):
        with contextlib.suppress(OSError):
            while data := far.recv(1 << 16):
                near.sendall(data)
        with contextlib.suppress(OSError):
            near.shutdown(socket.SHUT_RDWR)

    def go_down(self):
        self.is_up = False
        while self.sockets:
            with self.sockets.pop() as one, contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.close()
        self.go_down()


class ForwardCase(unittest.TestCase):
    """Each test has its own topics, and names its forwarder after them."""

    @classmethod
    def setUpClass(cls):
        cls.site = cls.enterClassContext(harness.Cluster(1, ONE_SHARD, with_proxy=False))
        cls.center = cls.enterClassContext(harness.Cluster(1, ONE_SHARD | cls.center_settings(), with_proxy=False))
        cls.center.launch()
        cls.site.start()
        cls.center.wait_ready()
        cls.to = cls.center.kafka_bootstrap

    @classmethod
    def center_settings(cls):
        return {}

    def forward(self, name, *options, site=None):
        words = (site or self.site).command("forward", f"--to={self.to}", f"--site={name}", f"--topic={name}*", *options)
        return self.enterContext(Migration(words))

    def create(self, topic, values=(), *options, site=None):
        run(site or self.site, "topic", "create", topic, *options)
        write(site or self.site, topic, values)

    def stop(self, forwarder):
        forwarder.process.terminate()
        forwarder.finish()

    def await_no_lag(self, forwarder, records):
        forwarder.await_progress(f"{records} records are sent", lambda line: line.get("lag") == 0 and line["records"] >= records)

    def await_metric(self, name, site, condition):
        """Wait until the highest value of the metric @name for the forwarder @site meets @condition."""

        def is_met():
            with urllib.request.urlopen(f"http://{self.site.nodes[1].http}/metrics", timeout=SECONDS_MAX) as response:
                values = re.findall(rf'(?m)^pyralog_{name}\{{.*group="forward.{site}".*\}} (.*)', response.read().decode())
            return values and condition(max(map(float, values)))

        wait_for(f"the metric {name}", is_met)

    def await_message(self, forwarder, text):
        def has_message():
            self.assertIsNone(forwarder.process.poll(), forwarder.errors())
            return text in forwarder.errors()

        try:
            wait_for(f"the forwarder says '{text}'", has_message)
        except harness.ClusterError as error:
            raise AssertionError(forwarder.errors()) from error

    def values(self, topic):
        return [row["value"].encode() for row in objects(self.center, "consume", topic)]

    def await_finding(self, kind, name):
        def find():
            findings = json.loads(self.site.type("why", "--json").stdout)["findings"]
            return next((one for one in findings if one["kind"] == kind and f"'{name}'" in one["what"]), None)

        return wait_for(f"why reports {kind}", find)


class Forward(ForwardCase):
    def test_records(self):
        """forward: committed records keep their keys, headers, timestamps and order, and new topics follow (SAF-2)"""
        run(self.site, "topic", "create", "mixed", "--partitions=3", "--retention-ms=100000h")
        with rdkafka.TransactionalProducer(self.site.kafka_bootstrap, "writer", {"transaction.timeout.ms": 600000}) as producer:
            for finish in producer.abort, producer.commit, None:
                producer.begin()
                for value in None, b"", b"x" * 300000, b"y":
                    producer.produce("mixed", value, value and b"key", 2, 1700000000123, [("h", value and b"v"), ("h", b"again")])
                producer.flush()
                if finish:
                    finish()
            write(self.site, "mixed", numbered(0, 5000))
            forwarder = self.forward("mixed")
            forwarder.await_progress("the committed records are sent", lambda line: line["records"] == 5004)
            original, copy = (read(bootstrap, "mixed", 5004) for bootstrap in (self.site.kafka_bootstrap, self.to))
            producer.abort()
        for partition in 0, 2:
            self.assertEqual(
                [(one.key, one.value, one.timestamp, one.headers[:-2]) for one in copy if one.partition == partition],
                [(one.key, one.value, one.timestamp, one.headers) for one in original if one.partition == partition],
            )
        self.assertEqual({dict(one.headers)["pyralog.site"] for one in copy}, {b"mixed"})
        self.assertEqual(len(first_copies(copy)), 5004)
        self.assertNotIn("retention.ms=360000000000", run(self.center, "topic", "describe", "--settings", "mixed"))

        self.create("mixed-later", numbered(0, 10))
        self.create("unselected", numbered(0, 10))
        self.await_no_lag(forwarder, 5014)
        self.assertEqual(self.values("mixed-later"), numbered(0, 10))
        self.assertNotIn("unselected", run(self.center, "topic", "list"))
        self.stop(forwarder)
        self.assertEqual(forwarder.errors(), "")

    def test_restart(self):
        """forward: a stopped forwarder repeats nothing, and the site's trims leave the center alone (SAF-1)"""
        for mode, options in MODES.items():
            with self.subTest(mode):
                topic = f"restart-{mode}"
                self.create(topic)
                for first in 0, 100:
                    write(self.site, topic, numbered(first, first + 100))
                    forwarder = self.forward(topic, "--prefix=a.", *options)
                    self.await_no_lag(forwarder, 100)
                    self.stop(forwarder)
                    run(self.site, "topic", "trim", f"{topic}-0", f"--before={first + 100}")
                self.assertEqual(self.values(f"a.{topic}"), numbered(0, 200))
                self.await_finding("forwarder_down", topic)
                self.await_metric("forwarder_running", topic, lambda value: value == 0)

    def test_one_name(self):
        """forward: a second forwarder with the same name fences the first, and never inherits another target's positions"""
        self.create("twice", numbered(0, 10))
        first = self.forward("twice")
        self.await_no_lag(first, 10)
        wait_for(
            "the position is stored", lambda: objects(self.site, "group", "describe", "forward.twice")[0]["partitions"][0]["offset"] == 10
        )
        second = self.forward("twice")
        self.assertIn("another forwarder with the name 'twice' has taken over", first.finish(succeeds=False).errors())
        write(self.site, "twice", numbered(10, 20))
        self.await_no_lag(second, 10)
        self.stop(second)
        self.assertEqual(self.values("twice"), numbered(0, 20))

        write(self.site, "twice", numbered(20, 30))
        self.assertIn("another --to or --prefix", self.forward("twice", "--prefix=b.").finish(succeeds=False).errors())
        self.await_no_lag(self.forward("twice", "--prefix=b.", "--keep-positions"), 10)
        self.assertEqual(self.values("b.twice"), numbered(20, 30))

    def test_wiped_site(self):
        """forward: a recreated topic, a wiped site and a second site with the same name skip nothing (SAF-1)"""
        self.create("wiped", numbered(0, 20))
        forwarder = self.forward("wiped", "--exactly-once")
        self.await_no_lag(forwarder, 20)
        run(self.site, "topic", "delete", "wiped")
        self.create("wiped", numbered(20, 50))
        self.await_no_lag(forwarder, 50)

        other = self.enterContext(harness.Cluster(1, ONE_SHARD, with_proxy=False))
        for first in 50, 60:
            other.start()
            self.create("wiped", numbered(first, first + 10), site=other)
            if first == 50:
                second = self.forward("wiped", "--exactly-once", site=other)
            wait_for("the records have arrived", lambda: len(self.values("wiped")) == first + 10)
            other.kill(1)
            shutil.rmtree(other.nodes[1].data)
        other.start()
        self.assertEqual(self.values("wiped"), numbered(0, 70))
        self.assertEqual(len(first_copies(read(self.to, "wiped", 70))), 70)
        self.assertIsNone(second.process.poll())

    @harness.nightly
    def test_refused_record(self):
        """forward: a refused record stops only its partition, at that record, until it is accepted or skipped"""
        for mode, options in MODES.items():
            with self.subTest(mode):
                topic = f"refused-{mode}"
                run(self.center, "topic", "create", topic, "--partitions=2", "--cleanup-policy=compact")
                run(self.site, "topic", "create", topic, "--partitions=2")
                for values, key in (numbered(0, 700), b"k"), ([b"no key"], None), (numbered(701, 1000), b"k"), ([b"no key"], None):
                    write(self.site, topic, values, key=key)
                forwarder = self.forward(topic, *options)
                self.await_message(forwarder, f"{topic}-0 is stopped at offset 700: the center refuses the record")
                write(self.site, topic, [b"other"], 1, key=b"k")
                wait_for("the other partition goes on", lambda: b"other" in self.values(topic))
                self.assertEqual(list(dict.fromkeys(value for value in self.values(topic) if value != b"other")), numbered(0, 700))
                self.assertFalse(self.await_finding("forwarder_stopped", topic)["is_warning"])
                self.assertEqual(self.site.type("status").returncode, 4)
                self.await_metric("forwarder_stopped_partitions", topic, lambda value: value == 1)

                self.stop(forwarder)
                run(self.site, *re.search(r"'pyralog (group reset .*?)'", forwarder.errors())[1].split())
                forwarder = self.forward(topic, *options)
                self.await_message(forwarder, f"{topic}-0 is stopped at offset 1000")
                run(self.center, "topic", "alter", topic, "--cleanup-policy=delete")
                self.await_message(forwarder, f"{topic}-0 is no longer stopped")
                self.await_no_lag(forwarder, 1)
                self.assertEqual(
                    list(dict.fromkeys(value for value in self.values(topic) if value != b"other")),
                    [*numbered(0, 700), *numbered(701, 1000), b"no key"],
                )
                self.stop(forwarder)

    def test_future_timestamp(self):
        """forward: a timestamp that is too far ahead for the center stops its partition, until the limit is raised"""
        run(self.center, "topic", "create", "ahead", "--config=message.timestamp.after.max.ms=3600000")
        self.create("ahead")
        write(self.site, "ahead", [b"early"], timestamp=int(time.time() + 86400) * 1000)
        forwarder = self.forward("ahead")
        self.await_message(forwarder, "ahead-0 is stopped at offset 0: the center refuses the record")
        self.stop(forwarder)
        run(self.center, "topic", "alter", "--config=message.timestamp.after.max.ms=172800000", "ahead")
        self.await_no_lag(self.forward("ahead"), 1)

    def test_small_batches(self):
        """forward: a topic that takes only small batches gets all records that fit"""
        values = [os.urandom(500).hex().encode() for _ in range(2000)]
        run(self.center, "topic", "create", "small", "--config=max.message.bytes=20000")
        self.create("small", values)
        forwarder = self.forward("small", "--exactly-once")
        self.await_no_lag(forwarder, 2000)
        self.assertEqual(self.values("small"), values)

    def test_bandwidth(self):
        """forward: the bandwidth limit counts compressed bytes, and a backlog takes little memory"""
        self.create("limited", [os.urandom(250) * 4 for _ in range(40000)])
        start = time.monotonic()
        forwarder = self.forward("limited", "--bandwidth=100KB")
        line = forwarder.await_progress("600 KB are sent", lambda line: line["sent_bytes"] > 600_000)
        self.assertLess(line["sent_bytes"], 100_000 * (time.monotonic() - start + 2.5))
        self.assertGreater(line["records"], 1200)
        self.stop(forwarder)

        forwarder = self.forward("limited")
        self.await_no_lag(forwarder, 30000)
        check_memory(forwarder)

    def test_configuration(self):
        """forward: options come from a JSON file, and a mistake is reported with its place"""
        self.create("configured", numbered(0, 10))
        path = self.site.directory / "forward.json"
        path.with_name("center.properties").write_text("compression.type=lz4\n")
        path.with_name("broken.properties").write_text("security.protocol=SSL\nssl.ca.location=/nonexistent\n")
        for text, message in [
            ('{"to": "a:1", "to_config": "broken.properties"}', "--to-config: ssl.ca.location failed"),
            ('{"to": "a:1",\n "topics": []}', "forward.json:2:2: unknown key 'topics'"),
            ('{"bandwidth": "fast"}', "forward.json:1:2: --bandwidth"),
            ('{"exactly_once": "yes"}', "expected true or false"),
            ('{"to": }', "forward.json:1:8"),
            ("{}", "--to is missing"),
            (json.dumps({"to": self.site.kafka_bootstrap}), "is the site itself"),
        ]:
            path.write_text(text)
            done = self.site.type("forward", f"--config={path}")
            self.assertEqual(done.returncode, 2, done.stderr)
            self.assertIn(message, done.stderr)
        run(
            self.site,
            "group",
            "delete",
            next(row["group"] for row in objects(self.site, "group", "list")[0]["groups"] if ".site-" in row["group"]),
        )

        path.write_text(
            "// A comment.\n"
            + json.dumps(
                {
                    "to": self.to,
                    "to_config": "center.properties",
                    "site": "configured",
                    "prefix": "file.",
                    "topic": ["configured"],
                    "exactly_once": True,
                    "bandwidth": 1000000,
                }
            )
        )
        self.await_no_lag(self.enterContext(Migration(self.site.command("forward", f"--config={path}", "--prefix=line."))), 10)
        self.assertEqual(self.values("line.configured"), numbered(0, 10))

        self.create("alarms", numbered(0, 10))
        example = harness.ROOT / "configs" / "forward" / "forward.json"
        self.await_no_lag(self.enterContext(Migration(self.site.command("forward", f"--config={example}", f"--to={self.to}"))), 10)


@harness.margin
class Expiry(ForwardCase):
    def test_positions_outlast_the_retention(self):
        """forward: the positions do not expire while the forwarder is down, as the offsets of an ordinary group do"""
        run(self.site, "config", "set", "offsets.retention.minutes=1")
        self.create("idle", numbered(0, 100))
        forwarder = self.forward("idle")
        self.await_no_lag(forwarder, 100)
        self.stop(forwarder)
        run(self.site, "consume", "--group=ordinary", "idle")
        harness.wait_for("the ordinary group expires", lambda: "ordinary" not in run(self.site, "group", "list"))
        self.assertIn("forward.idle", run(self.site, "group", "list"))

        write(self.site, "idle", numbered(100, 200))
        self.await_no_lag(self.forward("idle"), 100)
        self.assertEqual(self.values("idle"), numbered(0, 200))


class Outages(ForwardCase):
    @classmethod
    def center_settings(cls):
        cls.link = Link()
        cls.addClassCleanup(cls.link.close)
        return {"network.kafka_advertised_address": cls.link.address}

    def setUp(self):
        self.link.target, self.link.is_up, self.to = self.center.nodes[1].kafka, True, self.link.address

    def test_backlog(self):
        """forward: with the link down from the start, the backlog and each lost range are visible"""
        self.link.go_down()
        self.create("backlog", numbered(0, 100))
        forwarder = self.forward("backlog")
        self.assertIn("100 records", self.await_finding("forwarder_waiting", "backlog")["what"])
        self.assertRegex(run(self.site, "status"), r"backlog +waiting +100 ")
        status = next(row for row in objects(self.site, "status")[0]["forwarders"] if row["site"] == "backlog")
        self.assertGreater(status["lag_ms"], 0)
        for name, expected in ("group_lag_records", 100), ("forwarder_running", 1), ("forwarder_stopped_partitions", 0):
            self.await_metric(name, "backlog", lambda value, expected=expected: value == expected)
        self.await_metric("forwarder_loss_timestamp_seconds", "backlog", lambda value: value == 0)
        start = int(time.time())

        run(self.site, "topic", "trim", "backlog-0", "--before=40")
        self.link.is_up = True
        self.await_no_lag(forwarder, 60)
        self.assertEqual(
            [line for line in forwarder.lines() if "lost_first" in line],
            [{"topic": "backlog", "partition": 0, "lost_first": 0, "lost_last": 39}],
        )
        self.assertIn("offsets 0 to 39 of backlog-0", self.await_finding("forwarder_loss", "backlog")["why"])
        self.await_metric("forwarder_loss_timestamp_seconds", "backlog", lambda value: start <= value <= time.time())
        self.assertEqual(self.values("backlog"), numbered(40, 100))
        wait_for("status shows no backlog", lambda: re.search("backlog +running +0 ", run(self.site, "status")))

    def test_commit_in_doubt(self):
        """forward: a forwarder that is killed while its commit is on the way finds out whether it arrived (SAF-3)"""
        self.create("doubt")
        for first, cut in (0, "request"), (100, "response"):
            self.link.cut = cut
            write(self.site, "doubt", numbered(first, first + 100))
            forwarder = self.forward("doubt", "--exactly-once")
            wait_for("the link is cut", lambda: not self.link.cut)
            forwarder.process.kill()
            wait_for("the center has what was committed", lambda: self.values("doubt") == (numbered(0, 200) if cut == "response" else []))
            self.link.is_up = True
            forwarder = self.forward("doubt", "--exactly-once")
            self.await_no_lag(forwarder, 0)
            self.assertEqual(self.values("doubt"), numbered(0, first + 100))
            self.stop(forwarder)

    @harness.nightly
    def test_hanging_transaction(self):
        """forward: if an open transaction hides the outcome of a commit, the forwarder names that cause, and waits"""
        self.create("hanging", numbered(0, 100))
        self.link.cut = "request"
        forwarder = self.forward("hanging", "--exactly-once")
        wait_for("the link is cut", lambda: not self.link.cut)
        forwarder.process.kill()
        forwarder.process.wait()
        self.link.is_up = True

        # The forwarder's group has the name of its transactional id. Another producer leaves an uncommitted offset in it.
        with kafka_raw.Connection(self.to) as connection:
            rows = connection.call("list_transactions", 0)["transaction_states"]
        (group_id,) = (row["transactional_id"] for row in rows if ".hanging." in row["transactional_id"])
        with (
            rdkafka.Consumer(self.to, {"group.id": group_id}) as group,
            rdkafka.TransactionalProducer(self.to, "stuck", {"transaction.timeout.ms": 600000}) as producer,
        ):
            producer.begin()
            producer.send_offsets(group, {("hanging", 0): 0})
            forwarder = self.forward("hanging", "--exactly-once")
            self.await_message(forwarder, "kafka-transactions.sh find-hanging")
            producer.abort()
        self.await_no_lag(forwarder, 100)
        self.assertEqual([record.value for record in read(self.to, "hanging", 100)], numbered(0, 100))

    @harness.nightly
    def test_waiting_is_cheap(self):
        """forward: waiting for a slow link takes little CPU time"""

        def cpu_seconds():
            fields = Path(f"/proc/{forwarder.process.pid}/stat").read_text().split()
            return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

        self.link.bytes_per_second = 500_000
        self.addCleanup(setattr, self.link, "bytes_per_second", None)
        for mode, options in MODES.items():
            run(self.center, "topic", "create", f"cheap-{mode}", "--partitions=8")
            run(self.site, "topic", "create", f"cheap-{mode}", "--partitions=12")
            for partition in range(12):
                write(self.site, f"cheap-{mode}", [os.urandom(1000) for _ in range(1000)], partition)
            forwarder = self.forward(f"cheap-{mode}", *options)
            forwarder.await_progress("five seconds of records are sent", lambda line: line["records"] > 2500)
            print(f"# {mode}: {cpu_seconds()} s of CPU time")
            self.assertLess(cpu_seconds(), 1.5)
            forwarder.process.kill()

    @harness.nightly
    def test_record_too_slow(self):
        """forward: a record that never crosses the link in time stops its partition, and the records before it arrive"""
        self.link.request_bytes_max = 50000
        self.addCleanup(setattr, self.link, "request_bytes_max", None)
        values = [b"first", os.urandom(100000).hex().encode(), b"last"]
        self.create("slow", values)
        forwarder = self.forward("slow", "--exactly-once", "--transaction-timeout=5s")
        self.await_message(forwarder, "slow-0 is stopped at offset 1: the record has 195")
        self.assertEqual(self.values("slow"), values[:1])
        self.link.request_bytes_max = None
        self.await_no_lag(forwarder, 3)
        self.assertEqual(self.values("slow"), values)

    def test_kills(self):
        """forward: after kills of the forwarder, the site and the center, each record is there, once or marked as a duplicate"""
        for mode, options in MODES.items():
            with self.subTest(mode):
                topic = f"kills-{mode}"
                values = [b"%d %s" % (number, os.urandom(100).hex().encode()) for number in range(6000)]
                self.create(topic, values)
                for victim in None, self.site, self.center:
                    forwarder = self.forward(topic, "--bandwidth=100KB", *options)
                    forwarder.await_progress("some records are sent", lambda line: line["records"] > 0)
                    if victim:
                        victim.kill(1)
                        victim.start()
                        sent = forwarder.lines()[-1]["records"]
                        forwarder.await_progress("it goes on", lambda line: line["records"] > sent or line["lag"] == 0)
                    forwarder.process.kill()
                self.await_no_lag(self.forward(topic, *options), 0)
                found = read(self.to, topic, len(self.values(topic)))
                self.assertEqual([one.value for one in (found if options else first_copies(found))], values)


@unittest.skipUnless(harness.has_sqlite(), "this build has no schema registry")
class Schemas(ForwardCase):
    def register(self, cluster, subject, schema, *options):
        return objects(cluster, "schema", "register", "--type=avro", *options, subject, self.schema_file(schema))[0]["id"]

    def schema_file(self, schema):
        path = self.site.directory / "schema.avsc"
        path.write_text(json.dumps(schema))
        return str(path)

    def test_translation(self):
        """forward: schemas and their references are registered at the center, and only real ids are translated"""
        for number in range(3):  # The site's ids mean something else at the center.
            self.register(self.center, f"other{number}-value", {"type": "fixed", "name": "Other", "size": number + 1})
        self.register(self.site, "money", {"type": "record", "name": "Money", "fields": [{"name": "cents", "type": "long"}]})
        schema_id = self.register(
            self.site,
            "priced-value",
            {"type": "record", "name": "Item", "fields": [{"name": "price", "type": "Money"}]},
            "--reference=Money=money",
        )
        framing = struct.pack(">bi", 0, schema_id)
        number_key, unknown_id = framing + b"\x80\x80\x01", struct.pack(">bi", 0, 999) + b"\x02"
        self.create("priced")
        write(self.site, "priced", [framing + b"\x04", unknown_id], key=number_key)
        write(self.site, "priced", [b"\x06"], headers=[("__value_schema_id", framing)])

        forwarder = self.forward("priced")
        self.await_message(forwarder, "priced-0 is stopped at offset 0: the value has the site's schema id")
        self.stop(forwarder)
        forwarder = self.forward("priced", f"--to-registry=http://{self.center.nodes[1].http}", "--prefix=a.")
        self.assertIn("--keep-positions", forwarder.finish(succeeds=False).errors())
        forwarder = self.forward("priced", f"--to-registry=http://{self.center.nodes[1].http}", "--prefix=a.", "--keep-positions")
        self.await_no_lag(forwarder, 3)
        translated, untouched, _ = read(self.to, "a.priced", 3)
        self.assertNotEqual(translated.value[:5], framing)
        self.assertEqual((translated.key, untouched.value), (number_key, unknown_id))
        decoded = subprocess.run(self.center.command("consume", "a.priced"), capture_output=True, check=False).stdout.splitlines()
        self.assertEqual([decoded[0], decoded[-1]], [b'{"price":{"cents":2}}', b'{"price":{"cents":3}}'])
        self.assertIn("a.money", run(self.center, "schema", "list"))

        write(self.site, "priced", [framing + b"\xff"])
        self.await_message(
            forwarder, "priced-0 is stopped at offset 3: the value starts like a schema id of 'priced-value', but does not decode"
        )
        self.stop(forwarder)
        self.await_no_lag(self.forward("priced", "--prefix=a.", "--raw=priced"), 1)
        self.assertEqual(read(self.to, "a.priced", 4)[-1].value, framing + b"\xff")

    def test_history(self):
        """forward: versions arrive in the site's order, and a short value of another subject is not taken for a number"""
        ids = [
            self.register(self.site, "grown-value", {"type": "record", "name": "Grown", "fields": [{"name": "count", "type": kind}]})
            for kind in ("int", "long")
        ]
        ids.append(self.register(self.site, "com.acme.Unit", "string"))
        self.create(
            "grown", [struct.pack(">bi", 0, one) + data for one, data in ((ids[1], b"\x02"), (ids[0], b"\x04"), (ids[2], b"\x04kg"))]
        )
        forwarder = self.forward("grown", f"--to-registry=http://{self.center.nodes[1].http}")
        self.await_message(forwarder, f"grown-0 is stopped at offset 2: the value decodes with schema {ids[2]}")
        wait_for("the others arrive", lambda: run(self.center, "consume", "grown").split() == ['{"count":1}', '{"count":2}'])


class Permissions(unittest.TestCase):
    @harness.nightly
    def test_ordinary_user(self):
        """forward: over TLS and SASL, the ACLs of the guide suffice, and a missing one stops only its topic"""
        site = self.enterContext(harness.Cluster(1, ONE_SHARD, with_proxy=False))
        center = self.enterContext(harness.Cluster(1, ONE_SHARD, with_proxy=False, is_secure=True))
        center.launch()
        site.start()
        center.wait_ready()
        run(center, "user", "create", "plant7", f"--new-password-file={center.security.password_file}")
        run(center, "topic", "create", "plant7.closed")
        for acl in (
            "write,read,create --topic=plant7.open --prefix",
            "describe --topic=plant7.closed",
            "read --group=pyralog-forward.plant7. --prefix",
            "write --transactional-id=pyralog-forward.plant7. --prefix",
        ):
            run(center, *f"acl add plant7 --operation={acl}".split())
        properties = site.directory / "center.properties"
        properties.write_text(
            "".join(f"{key}={value}\n" for key, value in (center.security.kafka_settings | {"sasl.username": "plant7"}).items())
        )
        for topic in "open", "closed", "hidden":
            run(site, "topic", "create", topic)
            write(site, topic, numbered(0, 10))

        forwarder = self.enterContext(
            Migration(
                site.command(
                    "forward",
                    f"--to={center.kafka_bootstrap}",
                    f"--to-config={properties}",
                    "--site=plant7",
                    "--prefix=plant7.",
                    "--exactly-once",
                )
            )
        )
        forwarder.await_progress("two partitions are stopped", lambda line: line["stopped_partitions"] == 2 and line["lag"] == 20)
        self.assertRegex(forwarder.errors(), r"closed-0 is stopped at offset 0: .*[aA]uthorization")
        run(center, *"acl add plant7 --operation=write,read,create --topic=plant7. --prefix".split())
        forwarder.await_no_lag()
        for topic in "open", "closed", "hidden":
            self.assertEqual(run(center, "consume", f"plant7.{topic}").encode().splitlines(), numbered(0, 10))
        write(site, "open", [os.urandom(1000) for _ in range(60000)])
        forwarder.await_progress("the backlog is sent", lambda line: line["records"] >= 60030)
        check_memory(forwarder)
        forwarder.process.terminate()
        forwarder.finish()
