# SPDX-License-Identifier: Apache-2.0
"""Tests nodes with default settings in small control groups: they serve, they are never killed, and their ledger is true.

Where no control group can be created, limits.memory stands in for it, and only test_control_groups is skipped.
The cases whose names start with test_weak_user also run under control groups v2, in test/guest/test_guest_memory.py.
"""

import contextlib
import gzip
import itertools
import json
import os
import re
import ssl
import statistics
import struct
import subprocess
import tempfile
import time
import types
import unittest
from pathlib import Path

import harness
import kafka_raw
import life_workloads as workloads
import rdkafka
import weak_http
import weak_sockets
import wire
from control_group import ControlGroup

MIB = 1 << 20
BATCH_HEADER = struct.Struct(">8xi45xi")


def get(node, path):
    with node.get(f"/{path}", harness.READY_SECONDS_MAX) as response:
        return response.read()


def keyed_batch(number, value_bytes, is_compressed):
    """Return a batch with a key of its own, and a small record that the next batch overwrites."""
    value = os.urandom(value_bytes // 3).ljust(value_bytes)
    records = wire.encode_records([(b"shared", b"obsolete"), (b"%d" % number, value)])
    return wire.seal(gzip.compress(records, 1) if is_compressed else records, 2, int(time.time() * 1000), attributes=is_compressed)


def count_whole_batches(path):
    """Return how many batches in the segment file @path still have both of their records."""
    count = 0
    with path.open("rb") as file:
        while len(header := file.read(BATCH_HEADER.size)) == BATCH_HEADER.size and any(header):
            length, record_count = BATCH_HEADER.unpack(header)
            count += record_count == 2
            file.seek(length + 12 - BATCH_HEADER.size, os.SEEK_CUR)
    return count


def parts_over_bound(report):
    """Return the parts in @report, which is from /debug/memory, that hold more than their bounds and their charges."""
    return {name: part for name, part in report["parts"].items() if part["bytes"] > part["allowed_bytes"]}


class Ledger(workloads.Workload):
    """Keeps reading the node's own account of its memory."""

    def __init__(self, cluster):
        super().__init__(cluster, "ledger", 0.5)
        self.reports = []

    def step(self):
        self.reports.append(json.loads(get(self.cluster.nodes[1], "debug/memory")))


class Findings(workloads.Workload):
    """Keeps running `pyralog why` until it has said @wanted. A warning ends some time after its cause."""

    def __init__(self, cluster, wanted):
        super().__init__(cluster, "why", 3)
        self.wanted, self.text = wanted, ""

    def step(self):
        if self.wanted not in self.text:
            self.text = " ".join(self.cluster.type("why").stdout.split())


class Console(workloads.Workload):
    """Requests what the pages of the console do."""

    PATHS = (
        "",
        "console/main.js",
        *(
            f"api/v1/{route}"
            for route in ("cluster", "why", "topics", "groups", "transactions", "nodes/1/history", "nodes/1/status", "nodes/1/debug/memory")
        ),
    )

    def __init__(self, cluster):
        super().__init__(cluster, "console", 2)

    def step(self):
        for path in self.PATHS:
            get(self.cluster.nodes[1], path)


class Memory(unittest.TestCase):
    def start(self, limit_bytes, is_secure=False, is_throttled=False):
        """Start a node. If it @is_throttled, its limit is memory.high where that exists."""
        self.limit_bytes = limit_bytes
        self.cluster = self.enterContext(harness.Cluster(1, is_secure=is_secure, memory_bytes=limit_bytes))
        self.node = self.cluster.nodes[1]
        group = self.node.control_group
        self.assertTrue(group or "PYRALOG_NEEDS_CONTROL_GROUP" not in os.environ)
        if is_throttled and group and not group.is_v1:
            group.write("memory.high", limit_bytes)
            group.write("memory.max", "max")
        self.cluster.start()
        self.ledger = self.run_workload(Ledger(self.cluster))

    def run_workload(self, workload):
        self.addCleanup(workload.stop)
        workload.start()
        return workload

    def finish(self, *running):
        for workload in running:
            workload.stop()
            if workload.failure:
                self.fail(f"{workload.name}: {workload.failure}{self.cluster.log_tail()}")

    def check_ledger(self):
        """Stop watching the node, and check what it has reported."""
        self.finish(self.ledger)
        self.ledger.step()
        reports = self.ledger.reports
        peaks = {
            "resident": max(one["resident_bytes"] for one in reports),
            "used": max(one["used_bytes"] for one in reports),
            "overhead": max(one["external"]["overhead"] for one in reports),
            "untouched": max(
                one["used_bytes"] - one["external"]["processes"] - one["external"]["sockets"] - one["resident_bytes"] for one in reports
            ),
        }
        print("# the most MiB:", ", ".join(f"{name} {value / MIB:.1f}" for name, value in peaks.items()))
        self.assertEqual({one["budget_bytes"] for one in reports}, {self.limit_bytes})
        self.assertLess(max(peaks["resident"], peaks["used"]), self.limit_bytes)
        # The two may drift apart for a moment: the allocator keeps freed memory, and new buffers are not resident yet.
        self.assertLess(max(peaks["overhead"], peaks["untouched"]), self.limit_bytes / 4)
        self.assertLess(statistics.median(one["external"]["overhead"] for one in reports), self.limit_bytes / 8)
        # A report reads the charges before the allocations, so a single one can show an excess that never existed.
        for earlier, later in itertools.pairwise(reports):
            self.assertEqual({name: part for name, part in parts_over_bound(later).items() if name in parts_over_bound(earlier)}, {})

    def crash_and_restart(self):
        self.check_ledger()
        self.cluster.kill(1)
        self.cluster.start()
        self.ledger = self.run_workload(Ledger(self.cluster))

    def test_control_groups(self):
        """memory: a node takes its budget from its control group"""
        self.start(80 * MIB)
        if not self.node.control_group:
            self.skipTest("cannot create a control group")
        self.assertEqual(json.loads(get(self.node, "debug/config"))["limits.memory"], 0)
        self.check_ledger()

    def test_serves(self):
        """memory: a node starts, serves and restarts in 64 MiB"""
        self.start(64 * MIB)
        workloads.command(self.cluster, "topic create orders --partitions=3")
        lines = "".join(f"{number:01000}\n" for number in range(20000))
        rdkafka.kcat(self.cluster.kafka_bootstrap, "-P", "-t", "orders", "-X", "enable.idempotence=true", lines=lines)
        self.crash_and_restart()
        self.assertEqual(len(workloads.command(self.cluster, "consume --group=readers orders")), len(lines))
        self.check_ledger()

    def test_load(self):
        """memory: a node takes 10 MB/s with groups, transactions and the console in 128 MiB"""
        self.start(128 * MIB)
        stream = workloads.Stream(self.cluster, "clicks", "--partitions=6", 11_000_000, {"enable.idempotence": True})
        transactions, console = workloads.Transactions(self.cluster), Console(self.cluster)
        # The first step sends the records of one interval, instead of a burst.
        started = stream.sent_at = time.monotonic() - stream.interval_s
        running = [self.run_workload(one) for one in (stream, transactions, console)]

        def sent_bytes():
            return sum(stream.sent.values()) * stream.RECORD_BYTES

        # More than fits into the group, so that the kernel must also evict the node's files from its page cache.
        harness.wait_for("200 MB are sent", lambda: sent_bytes() > 200e6 or any(one.failure for one in running), 600)
        bytes_per_s = sent_bytes() / (time.monotonic() - started)
        print(f"# {bytes_per_s / 1e6:.1f} of the offered 11 MB/s, and {transactions.steps} transactions")
        self.finish(*running)
        transactions.verify()
        self.check_ledger()
        self.assertGreaterEqual(bytes_per_s, 10e6)

    def connect(self):
        return kafka_raw.Connection(self.node.kafka_address)

    def commit(self, connection, number):
        """Commit 400 KB of offsets for group @number, and return the error code."""
        rows = [{"partition_index": index, "committed_offset": number, "committed_metadata": "x" * 4000} for index in range(100)]
        response = connection.call("offset_commit", 7, group_id=f"group{number}", topics=[{"name": "orders", "partitions": rows}])
        return response["topics"][0]["partitions"][0]["error_code"]

    def test_abandoned_groups(self):
        """memory: abandoned groups leave the metrics small, and those say that they are incomplete"""
        self.start(64 * MIB)
        topics = [{"name": f"topic{number}", "partitions": [{"partition_index": 0, "committed_offset": 0}]} for number in range(30)]
        for topic in topics:
            workloads.command(self.cluster, f"topic create {topic['name']} --partitions=1")
        with self.connect() as connection:

            def commit(group):
                response = connection.call("offset_commit", 7, group_id=group, topics=topics)
                return response["topics"][0]["partitions"][0]["error_code"] == 0

            connection.call("find_coordinator", 2, key="group0")
            for number in range(300):
                harness.wait_for("the offsets are stored", lambda: commit(f"group{number}"))
            harness.wait_for(
                "the group that still commits is listed",
                lambda: commit("newest") and b'group="newest",topic="topic29"' in get(self.node, "metrics"),
            )
        metrics = get(self.node, "metrics").decode()
        self.assertRegex(metrics, r"\npyralog_stats_omitted\S* [1-9]")
        self.assertLess(metrics.count("\npyralog_group_lag_records"), 700)
        harness.wait_for("why reports it", lambda: "omits some groups" in " ".join(self.cluster.type("why").stdout.split()))
        self.check_ledger()

    def fill_with_offsets(self):
        """Commit offsets until the node is full, and return the number of groups."""
        workloads.command(self.cluster, "topic create orders --partitions=100")
        with self.connect() as connection:
            connection.call("find_coordinator", 2, key="group0")
            for number in range(1000):
                if json.loads(get(self.node, "debug/memory"))["state_free_bytes"] < self.limit_bytes / 7:
                    if self.commit(connection, number) != 0:
                        return number
                else:
                    harness.wait_for("the offsets are stored", lambda: self.commit(connection, number) == 0)
        raise AssertionError("the node never refused offsets")

    def has_offsets(self, count):
        with self.connect() as connection:
            responses = [
                connection.call("offset_fetch", 5, group_id=f"group{number}", topics=[{"name": "orders", "partition_indexes": [99]}])
                for number in range(count)
            ]
        return all(
            not one["error_code"] and one["topics"][0]["partitions"][0]["committed_offset"] == number
            for number, one in enumerate(responses)
        )

    def relaunch(self, limit_bytes):
        """Kill the node, and launch it with another budget."""
        self.cluster.kill(1)
        if self.node.control_group:
            self.assertEqual(self.node.control_group.oom_kills(), 0)
            self.node.control_group.close()
            self.node.control_group = ControlGroup(limit_bytes)
        else:
            self.node.configure({}, {"limits.memory": limit_bytes})
        self.cluster.launch()

    def check_exit(self, limit_bytes):
        self.relaunch(limit_bytes)
        self.assertGreater(self.node.process.wait(harness.READY_SECONDS_MAX), 0, self.node.log_tail())
        self.assertIn("back to its previous value", self.node.log.read_text()[self.node.log_position :])

    def test_smaller_budget(self):
        """memory: a full node that gets too small a budget exits with advice, and has lost nothing afterward"""
        self.start(128 * MIB)
        count = self.fill_with_offsets()
        self.check_ledger()

        self.check_exit(48 * MIB)
        self.check_exit(64 * MIB)
        self.relaunch(128 * MIB)
        self.cluster.wait_ready()
        harness.wait_for("all offsets are back", lambda: self.has_offsets(count))

    def test_smaller_budget_for_partitions(self):
        """memory: a node with too many partitions for its budget exits before it opens them all"""
        self.start(128 * MIB)
        for number in range(4):
            workloads.command(self.cluster, f"topic create orders{number} --partitions=325")
        workloads.command(self.cluster, "produce orders3", lines="kept\n")
        self.finish(self.ledger)

        self.check_exit(48 * MIB)
        self.assertNotIn("replica_failed", self.node.log.read_text())
        self.relaunch(128 * MIB)
        self.cluster.wait_ready()
        self.assertEqual(workloads.command(self.cluster, "consume orders3"), "kept\n")

    def test_compaction(self):
        """memory: a full node of 64 MiB compacts the largest batches that it accepts"""
        self.start(64 * MIB)
        workloads.command(self.cluster, "topic create states --partitions=2 --segment-bytes=6MiB")
        self.fill_with_offsets()
        with self.connect() as connection:
            for number in range(16):
                is_compressed = number % 4 < 2
                rows = [{"index": number % 2, "records": keyed_batch(number, (8 if is_compressed else 4) * MIB - 200, is_compressed)}]
                harness.wait_for(
                    "the batch is written",
                    lambda: (
                        connection.call("produce", 7, acks=-1, timeout_ms=60000, topic_data=[{"name": "states", "partition_data": rows}])[
                            "responses"
                        ][0]["partition_responses"][0]["error_code"]
                        == 0
                    ),
                )
        workloads.command(
            self.cluster, "topic alter states --cleanup-policy=compact --min-cleanable-dirty-ratio=0.01"
        )  # Both partitions are due at once.

        def is_compacted():
            """Only the last three batches of each partition may still have the shared key. A consumer would compete for memory."""
            self.assertNotIn("memory_exhausted", self.node.log.read_text())
            try:
                return sum(count_whole_batches(path) for path in self.node.data.glob("states-*/*.log")) <= 6
            except FileNotFoundError:  # Compaction has just replaced the file.
                return False

        harness.wait_for("both partitions are compacted", is_compacted)
        self.check_ledger()

    def test_weak_user_burst(self):
        """memory: a full node of 128 MiB survives 200 TLS connections that all fetch at once and never read, and then unfinished handshakes"""
        self.start(128 * MIB, is_secure=True)
        self.cluster.security.add_users(self.cluster)
        workloads.command(self.cluster, "topic create orders")
        workloads.command(self.cluster, "kv create keys")
        self.cluster.type("produce", "orders", lines="".join(f"{os.urandom(250000).hex()}\n" for _ in range(40)))
        self.assertIn("full", self.cluster.type("produce", "-K=", "keys", lines="".join(f"{n:0500}=v\n" for n in range(120000))).stderr)

        address, context = str(self.node.client), self.cluster.security.context
        clients = wire.connect_many(200, lambda: self.enterContext(wire.Client(address, 60, context=context)))
        fetch = wire.encode("FETCH", {"log": clients[0].partition("orders", 0)["log"], "offset": 0, "bytes_max": 8 * MIB})
        self.cluster.pause(1)  # The node finds all requests at once, however slow this test is.
        for client in clients:
            client.socket.sendall(fetch * 400)
        self.cluster.resume(1)
        peak_bytes, status = 0, Path(f"/proc/{self.node.process.pid}/status")
        for _ in range(1500):
            self.node.must_run()
            peak_bytes = max(peak_bytes, int(re.search(r"RssAnon:\s*(\d+)", status.read_text())[1]) << 10)
            time.sleep(0.002)
        print(f"# the most MiB: resident {peak_bytes / MIB:.1f}")
        self.assertLess(peak_bytes, 120 * MIB)  # The kernel needs the rest.
        workloads.command(self.cluster, "topic list")
        self.finish(self.ledger)
        self.attack_handshakes(["client", "http", "peer"], 300)

    def check_under_attack(self, attack, attacker):
        """Check that another user is served, and that the node and its socket buffers fit into the limit together."""
        for _ in range(2):
            attacker.push()
            self.node.must_run()
            status = Path(f"/proc/{self.node.process.pid}/status").read_text()
            resident = int(re.search(r"RssAnon:\s*(\d+)", status)[1]) << 10
            sockets = self.node.control_group.socket_bytes() if self.node.control_group else 0
            self.assertLess(resident + sockets, self.limit_bytes, attack)
            workloads.command(self.cluster, "produce orders", lines="x" * 200_000 + "\n")
            get(self.node, "status")
        print(f"# MiB with {attack}: resident {resident / MIB:.1f}, socket buffers {sockets / MIB:.1f}")

    def attack_sockets(self, limit_bytes, **options):
        self.start(limit_bytes, **options)
        self.finish(self.ledger)  # A flood may displace any HTTP connection.
        workloads.command(self.cluster, "topic create orders")
        workloads.command(self.cluster, f"topic create {weak_sockets.TOPIC} --partitions=1")
        rdkafka.kcat(
            self.cluster.kafka_bootstrap, "-P", "-t", weak_sockets.TOPIC, "-X", "batch.num.messages=1", lines=weak_sockets.topic_lines()
        )

        with weak_sockets.Attacker(self.node, weak_sockets.one_address()) as attacker:
            attacker.leave_fetches_unread(400)
            self.check_under_attack("unread fetches", attacker)
        with weak_sockets.Attacker(self.node, weak_sockets.one_address()) as attacker:
            attacker.open(self.node.kafka, 1500)
            get(self.node, "status")
            self.cluster.pause(1)  # The bound must not depend on how fast the node reacts.
            attacker.leave_produces_unfinished()
            self.cluster.resume(1)
            self.check_under_attack("unfinished produces", attacker)
        with weak_sockets.Attacker(self.node, weak_sockets.one_address()) as attacker:
            attacker.abandon_fetches(1500)
            self.check_under_attack("abandoned fetches", attacker)
        with weak_sockets.Attacker(self.node, weak_sockets.one_address()) as attacker:
            attacker.leave_pages_unread(200)
            self.check_under_attack("unread pages", attacker)
        self.wait_until_released()

    def wait_until_released(self):
        def is_released():
            report = json.loads(get(self.node, "debug/memory"))
            self.assertEqual(report["budget_bytes"], self.limit_bytes)
            return report["external"]["sockets"] + report["external"]["libraries"] < 4 * MIB

        harness.wait_for("the memory of the connections is released", is_released)

    def test_weak_user_sockets_small(self):
        """memory: a client that fills the kernel's socket buffers takes nothing from the others in 128 MiB"""
        self.attack_sockets(128 * MIB)

    def test_weak_user_sockets_large(self):
        """memory: a client that fills the kernel's socket buffers takes nothing from the others in 1 GiB"""
        self.attack_sockets(1024 * MIB)

    def test_weak_user_sockets_throttled(self):
        """memory: a client that fills the kernel's socket buffers takes nothing from the others below a memory.high of 300 MiB"""
        self.attack_sockets(300 * MIB, is_throttled=True)

    def attack_handshakes(self, ports, count):
        with weak_sockets.Attacker(self.node, weak_sockets.many_addresses()) as attacker:
            for port in ports:
                attacker.leave_hellos_unfinished(getattr(self.node, port), count)
                self.check_under_attack(f"ClientHellos on the {port} port", attacker)

    def attack_dev_cluster(self, nodes, limit_bytes):
        directory = self.enterContext(tempfile.TemporaryDirectory(dir="/var/tmp"))
        words = [harness.program(), "dev", "--temporary", "--secure", f"--nodes={nodes}"]
        try:
            words = self.enterContext(contextlib.closing(ControlGroup(limit_bytes))).prefix() + words
        except OSError:
            words.append(f"--set=limits.memory={limit_bytes // nodes}")
        dev = self.enterContext(subprocess.Popen(words, stdout=subprocess.PIPE, env=os.environ | {"TMPDIR": directory}))
        self.addCleanup(dev.kill)
        started = json.loads(dev.stdout.readline())
        environment = os.environ | {"PYRALOG_PROFILE": started["profile"]}
        subprocess.run([harness.program(), "topic", "create", "orders"], env=environment, check=True, stdout=subprocess.DEVNULL)

        with weak_sockets.Attacker(None, weak_sockets.many_addresses()) as attacker:
            for name in ("kafka_address", "client_address", "http_address"):
                attacker.leave_hellos_unfinished(types.SimpleNamespace(number=int(started[name].rpartition(":")[2])), 900)
                subprocess.run(
                    [harness.program(), "produce", "orders"], input=b"x\n", env=environment, check=True, stdout=subprocess.DEVNULL
                )
                resident = int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{dev.pid}/status").read_text())[1]) << 10
                self.assertLess(resident, limit_bytes, name)
        print(f"# MiB resident with {nodes} nodes: {resident / MIB:.1f}")

    def test_weak_user_dev_one_node(self):
        """memory: pyralog dev --secure survives unfinished TLS handshakes in 128 MiB"""
        self.attack_dev_cluster(1, 128 * MIB)

    def test_weak_user_dev_three_nodes(self):
        """memory: the same with three nodes in 160 MiB"""
        self.attack_dev_cluster(3, 160 * MIB)

    def test_weak_user_before_login(self):
        """memory: unfinished TLS handshakes and logins on every port lock no user out of 128 MiB"""
        self.start(128 * MIB, is_secure=True)
        self.finish(self.ledger)
        workloads.command(self.cluster, "topic create orders")

        with weak_sockets.Attacker(self.node, weak_sockets.one_address("127.0.0.1")) as attacker:
            attacker.leave_hellos_unfinished(self.node.kafka, 900)
            self.check_under_attack("ClientHellos from the good user's address", attacker)
        self.attack_handshakes(["client", "http", "peer"], 900)
        context = ssl.create_default_context(cafile=self.cluster.security.native.ca)
        with weak_sockets.Attacker(self.node, weak_sockets.many_addresses(), context) as attacker:
            attacker.leave_logins_unfinished(900)
            self.check_under_attack("unfinished logins", attacker)
        self.wait_until_released()

    def run_weak_user(self, case):
        program = harness.program().parents[2] / "test" / "weak_user" / "weak_user"
        done = subprocess.run(
            [program, case],
            env=os.environ | {"PYRALOG_PORTS": f"{self.node.client.number} {self.node.kafka.number}"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        self.assertEqual(done.returncode, 0, done.stdout + self.cluster.log_tail())
        print("\n".join([line for line in done.stdout.splitlines() if "slowest" in line][-1:]))

    def attack(self, case):
        """Let the weak user of test/weak_user loose, and return what the node has reported meanwhile."""
        self.start(128 * MIB, is_secure=True)
        self.run_weak_user(case)
        return self.ledger.reports

    def wait_for_account_name(self):
        harness.wait_for(
            "the account has its name again", lambda: [one["name"] for one in self.ledger.reports[-1]["accounts"][:1]] == ["weak"]
        )

    def test_weak_user(self):
        """memory: a user that repeats every request with new names, and never reads, takes nothing from the others"""
        self.start(128 * MIB, is_secure=True)
        findings = self.run_workload(Findings(self.cluster, "The largest holder is user 'weak'"))
        self.run_weak_user("attack_with_acls")
        self.finish(findings)
        findings.step()
        reports = self.ledger.reports
        fullest = max(reports, key=lambda one: one["state_bytes"])
        self.assertEqual(fullest["accounts"][0]["name"], "weak")
        self.assertGreater(fullest["state_bytes"], 4 * fullest["state_free_bytes"])
        self.assertIn(findings.wanted, findings.text)

        self.crash_and_restart()
        self.run_weak_user("afterwards")
        self.wait_for_account_name()
        self.check_ledger()

    def test_weak_user_large(self):
        """memory: the same in 1 GiB, followed by unfinished TLS handshakes"""
        self.start(1024 * MIB, is_secure=True)
        self.run_weak_user("attack_with_acls")
        self.check_ledger()
        workloads.command(self.cluster, "topic create orders")
        self.attack_handshakes(["kafka"], 6000)

    def test_weak_user_with_tables_and_http(self):
        """memory: the same for a user that fills tables, creates topics, and repeats every HTTP request and SQL"""
        self.attack("admin_sets_up")
        weak, good = weak_http.User(self.node, "weak"), weak_http.User(self.node, "good")
        self.assertFalse(weak_http.flood(weak, 2))
        self.run_weak_user("attack_with_tables")
        self.assertIn("has memory for", weak_http.fill_with_topics(weak))
        for routes, count in (weak_http.ROUTES, 2), ([("POST", "/api/v1/sql")], 20):
            with weak_http.stalled(weak, routes, count):
                weak_http.work(good)
                self.run_weak_user("afterwards")

        self.crash_and_restart()
        self.run_weak_user("afterwards")
        weak_http.work(good)
        self.assertRegex(self.cluster.type("user", "state", "weak").stdout, r"topic +weak-http-")
        self.wait_for_account_name()
        self.check_ledger()

    def test_weak_user_with_schemas(self):
        """memory: the same for a user that fills the schema registry, and for HTTP requests without a login or from many addresses"""
        self.start(128 * MIB, is_secure=True)
        self.run_weak_user("admin_sets_up")
        weak, good = weak_http.User(self.node, "weak"), weak_http.User(self.node, "good")
        self.assertIn("'weak' has used up its share", weak_http.fill_with_schemas(weak))
        weak_http.send_wide_bodies(weak, 30)
        with weak_http.before_login(weak, 200):
            weak_http.work(good)
        workloads.command(self.cluster, "topic create weak-large --partitions=8")
        workloads.command(self.cluster, "produce -K= weak-large", lines="".join(f"{n}={os.urandom(400000).hex()}\n" for n in range(40)))
        with contextlib.ExitStack() as stack:
            for number in range(40):
                reader = weak_http.User(self.node, "weak", f"127.0.1.{number + 1}")
                stack.enter_context(weak_http.stalled(reader, [("GET", "/api/v1/topics/weak-large/tail?offset=0")], 1))
            weak_http.work(good)
            self.run_weak_user("afterwards")
        self.check_ledger()

    def test_weak_user_with_settings(self):
        """memory: the same for a user that writes and reads under the extreme values of every setting"""
        self.attack("attack_with_settings")
        self.crash_and_restart()
        self.run_weak_user("afterwards")
        self.check_ledger()

    def test_weak_user_without_acls(self):
        """memory: the same for a user that may do nothing"""
        self.attack("attack_without_acls")
        self.crash_and_restart()
        self.run_weak_user("afterwards")
        self.check_ledger()
