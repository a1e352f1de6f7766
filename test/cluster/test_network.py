# SPDX-License-Identifier: Apache-2.0
"""Tests slow and invalid clients, memory after a load, a duplicate node id, and a machine that has only loopback."""

import contextlib
import gzip
import os
import re
import resource
import select
import shutil
import socket
import struct
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.request
from pathlib import Path

import harness
import preload
import wire

SECONDS_MAX = 120
BACKENDS = ("socket", "nng")
SMALL = {"storage.wal.file_bytes": "1MiB"}
MIB = 1 << 20
COMMITTED = {"acks": 2, "timeout_ms": 5000, "token": -1, "expected_end": -1}  # The fields of a produce request.
API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 7, -1)  # A Kafka request with correlation id 7.


def health(node):
    """Return the body of the node's /health response."""
    try:
        with urllib.request.urlopen(f"http://{node.http}/health", timeout=SECONDS_MAX) as response:
            return response.read().decode().strip()
    except urllib.error.HTTPError as error:
        return error.read().decode().strip()


def shard_wakeups(node):
    """Return how often the thread of shard 0 has gone to sleep."""
    task = next(task for task in Path(f"/proc/{node.process.pid}/task").iterdir() if (task / "comm").read_text() == "pyr-shard-0\n")
    return int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", (task / "status").read_text(), re.MULTILINE)[1])


def resident_bytes(node):
    with open(f"/proc/{node.process.pid}/statm", encoding="ascii") as file:
        return int(file.read().split()[1]) * resource.getpagesize()


def raise_file_limit():
    """Allow as many open files as possible, and return the limit."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    return most


class Case(unittest.TestCase):
    def start(self, nodes, settings):
        cluster = harness.Cluster(nodes, {**SMALL, **settings}, with_proxy=False)
        self.addCleanup(cluster.close)
        cluster.start()
        return cluster

    def open_socket(self, port, first):
        """Connect to @port and send the bytes @first."""
        connection = self.enterContext(socket.create_connection((harness.HOST, port.number), SECONDS_MAX))
        connection.sendall(first)
        return connection

    def drip(self, connections, piece, interval_s):
        """Send @piece on all @connections every @interval_s. Return a function that stops it."""
        stopped = threading.Event()

        def run():
            while not stopped.wait(interval_s):
                for connection in connections:
                    with contextlib.suppress(OSError):
                        connection.sendall(piece)

        thread = threading.Thread(target=run)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(stopped.set)
        return stopped.set

    def check_round_trip(self, cluster, topic, lines):
        """Create @topic, produce @lines and consume them."""
        for words, given, expected in ((("topic", "create"), "", None), (("produce",), lines, None), (("consume",), "", lines)):
            done = cluster.type(*words, topic, lines=given)
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertTrue(expected in (None, done.stdout))


class SlowClients(Case):
    def test_slow_senders(self):
        """network: 1,000 connections that announce a long frame and send a byte a second stop nothing"""
        raise_file_limit()
        cluster = self.start(
            2,
            {
                "network.backend": lambda node: BACKENDS[node.number - 1],
                "replication.quorum.replication_factor": 2,
                "replication.quorum.write_quorum": 2,
                "replication.quorum.read_quorum": 1,
            },
        )
        slow = []
        self.drip(slow, b"x", 1)
        for index in range(2000):
            slow.append(self.open_socket(cluster.nodes[1 + index % 2].client, struct.pack("<I", MIB << (index // 2 % 5))))
        self.check_round_trip(cluster, "orders", "small\n" + "x" * 900000 + "\n")
        self.assertEqual([health(node) for node in cluster.nodes.values()], ["ok", "ok"])

    def test_unread_responses(self):
        """network: clients that never read their responses do not stop a producer or a consumer"""
        cluster = self.start(1, {"limits.memory": "96MiB"})
        lines = ("x" * 900000 + "\n") * 8
        self.check_round_trip(cluster, "orders", lines)
        with cluster.connect(1) as client:
            log = client.partition("orders", 0)["log"]
        fetch = {"log": log, "offset": 0, "bytes_max": MIB, "level": 0}
        greedy = []
        self.drip(greedy, bytes(4), 1)

        def is_memory_short():
            """Add a client that does not read."""
            greedy.append(self.open_socket(cluster.nodes[1].client, wire.encode("FETCH", fetch) * 30))
            return "short of memory" in cluster.nodes[1].log.read_text()

        harness.wait_for("the memory for responses to be short", is_memory_short)
        self.check_round_trip(cluster, "clicks", lines)

    def test_slow_http_requests(self):
        """network: slow HTTP requests do not block /health"""
        node = self.start(1, {}).nodes[1]
        slow = []
        self.drip(slow, b"x", 1)
        for _ in range(300):
            slow.append(self.open_socket(node.http, b"GET /health HTTP/1.1\r\nX-Slow: "))
        self.assertEqual(health(node), "ok")


class SmallNode(Case):
    def flood(self, port, count, data):
        """Send as much of @data on each of @count connections as the node takes, and read nothing."""
        rests = {self.open_socket(port, b""): memoryview(data) for _ in range(count)}
        while ready := select.select([], [one for one in rests if rests[one]], [], 0.3)[1]:
            for one in ready:
                try:
                    rests[one] = rests[one][one.send(rests[one], socket.MSG_DONTWAIT) :]
                except ConnectionError:
                    rests[one] = None

    def test_requests_behind_unread_responses(self):
        """memory: requests that are pipelined behind an unread response do not stop a node"""
        cluster = self.start(1, {"limits.memory": "128MiB", "storage.shards": 1})
        names = b"".join(struct.pack(">h240s", 240, b"%240d" % number) for number in range(2000))
        metadata = struct.pack(">hhihi", 3, 4, 1, -1, 2000) + names + b"\0"
        padded = struct.pack(">i16000s", 16000, API_VERSIONS[4:])
        self.flood(cluster.nodes[1].kafka, 6, (struct.pack(">i", len(metadata)) + metadata) * 24 + padded * 2000)
        self.check_round_trip(cluster, "orders", "x" * 900000 + "\n")

    def test_waiting_table_reads(self):
        """memory: table reads that wait for a future version do not stop a node"""
        cluster = self.start(1, {"limits.memory": "96MiB", "storage.shards": 1})
        cluster.type("topic", "create", "--table", "--partitions=1", "users").check_returncode()
        with cluster.connect(1) as client:
            query = {"log": client.partition("users", 0)["log"], "version_min": 1 << 40, "timeout_ms": 60000}
        self.flood(cluster.nodes[1].client, 6, wire.encode("TABLE_READ", {"query": query, "keys": [{"key": "k" * 16000}]}) * 1500)
        self.check_round_trip(cluster, "orders", "x" * 900000 + "\n")

    def test_heavy_load(self):
        """memory: a producer and a consumer that want more memory than there is are only slowed down"""
        cluster = self.start(1, {"limits.memory": "64MiB", "storage.wal.file_bytes": "8MiB"})
        node = cluster.nodes[1]
        subprocess.run(
            [
                harness.program().with_name("pyralog-load"),
                f"--cluster={node.client}",
                "--mode=mixed",
                "--size=64KiB",
                "--batch=14",
                "--threads=16",
                "--readers=4",
                "--async=4",
                "--partitions=4",
                "--count=2240",
                "--verify",
            ],
            capture_output=True,
            check=True,
            timeout=SECONDS_MAX,
        )
        self.assertNotIn("client_dropped", node.log.read_text())

    def test_batch_that_expands(self):
        """memory: a batch that expands to more than the node can hold is refused for good"""
        cluster = self.start(1, {"limits.memory": "64MiB"})
        self.check_round_trip(cluster, "orders", "a\n")
        batch = wire.seal(gzip.compress(wire.encode_records([bytes(9 * MIB)])), 1, 0, attributes=1)
        with cluster.connect(1) as client, self.assertRaisesRegex(wire.WireError, "send smaller batches, or raise limits.memory"):
            client.call("PRODUCE", batch, log=client.partition("orders", 0)["log"], **COMMITTED)


class KafkaPort(Case):
    def check_api_versions(self, connection):
        """Check that the next response on @connection answers API_VERSIONS."""
        (size,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
        self.assertEqual(connection.recv(size, socket.MSG_WAITALL)[:6], struct.pack(">ih", 7, 0))

    def serve_beside_idle_connections(self):
        """Return the memory that 10,000 idle connections have added to a node."""
        if raise_file_limit() < 12000:
            self.skipTest("the limit on open files is too low")
        cluster = self.start(1, {"storage.shards": 4})
        node = cluster.nodes[1]
        before = resident_bytes(node)
        idle = []
        for _ in range(20):
            group = [self.open_socket(node.kafka, API_VERSIONS) for _ in range(500)]
            for connection in group:
                self.check_api_versions(connection)
            idle += group
        self.assertEqual(node.status()["clients"], 10000)
        added_bytes = resident_bytes(node) - before
        self.check_round_trip(cluster, "orders", "a\n")
        cluster.stop()
        self.assertEqual(idle[0].recv(1), b"")
        return added_bytes

    def test_idle_connections(self):
        """network: four shards hold 10,000 idle connections, and serve others"""
        self.serve_beside_idle_connections()

    @harness.margin
    def test_memory_of_idle_connections(self):
        """network: an idle connection takes about 1 KiB of memory"""
        self.assertLess(self.serve_beside_idle_connections(), 10000 * 1024 + 4 * MIB)

    @harness.margin
    def test_memory_after_a_load(self):
        """memory_release: a node returns its memory after a load, and still serves the records"""
        cluster = self.start(1, {"storage.shards": 1, "storage.wal.file_bytes": "8MiB"})
        node = cluster.nodes[1]
        before = resident_bytes(node)
        load = [
            harness.program().with_name("pyralog-load"),
            f"--cluster={node.client}",
            "--size=64KiB",
            "--batch=8",
            "--async=8",
            "--count=960",
        ]
        subprocess.run(load, capture_output=True, check=True, timeout=120)
        harness.wait_for("the cache is empty", lambda: node.status()["shards"][0]["cache_bytes"] < MIB, 60)
        harness.wait_for("the memory is returned", lambda: resident_bytes(node) - before < 16 * MIB, 60)
        subprocess.run([*load, "--verify"], capture_output=True, check=True, timeout=120)

    @harness.margin
    def test_sleep_while_the_disk_is_busy(self):
        """network: a shard that waits for its disk does not keep polling silent sockets"""
        cluster = self.enterContext(harness.Cluster(1, {**SMALL, "storage.shards": 1}))
        node = cluster.nodes[1]
        preload.give(node, preload.HUNG_RING)
        cluster.start()
        self.check_round_trip(cluster, "load", "a\n")
        (node.directory / "hang").touch()
        words = [harness.program().with_name("pyralog-load"), f"--cluster={node.client}", "--rate=20", "--async=8", "--count=8"]
        load = self.enterContext(subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        self.addCleanup(load.kill)
        before, start_s = shard_wakeups(node), time.monotonic()
        time.sleep(1)
        self.assertLess(shard_wakeups(node) - before, 600 * (time.monotonic() - start_s))  # Polling takes thousands a second.

    def test_bad_clients(self):
        """network: slow, silent and malformed Kafka clients stop nothing, and cost at most one log line each"""
        node = self.start(1, {"storage.shards": 2}).nodes[1]
        slow = [self.open_socket(node.kafka, struct.pack(">i", 20 * MIB)) for _ in range(200)]
        self.drip(slow, b"x", 0.2)
        silent = self.open_socket(node.kafka, b"")
        malformed = (
            b"GET / HTTP/1.1\r\n\r\n",
            b"\x16\x03\x01\x02\x00",
            struct.pack(">i", -1),
            struct.pack(">i", 256 * MIB + 1),
            struct.pack(">ihhih", 10, 999, 0, 7, -1),
            struct.pack(">ihhih", 10, 18, 0, 7, 500),
        )
        for first in malformed:
            connection = self.open_socket(node.kafka, first * 50)
            self.assertEqual(connection.recv(1), b"", first)
            line = rf"client_dropped address=\S+:{connection.getsockname()[1]} protocol=kafka reason="
            harness.wait_for(line, lambda line=line: re.search(line, node.log.read_text()))
        silent.sendall(API_VERSIONS)
        self.check_api_versions(silent)
        self.assertEqual(health(node), "ok")
        node.stop()
        self.assertEqual(node.log.read_text().count("protocol=kafka"), len(malformed))

    @harness.margin
    def test_flood_of_bad_clients(self):
        """network: the log suppresses the lines of a thousand malformed clients"""
        node = self.start(1, {}).nodes[1]
        for _ in range(1000):
            with socket.create_connection((harness.HOST, node.kafka.number), SECONDS_MAX) as connection:
                connection.sendall(b"GET ")
        self.check_api_versions(self.open_socket(node.kafka, API_VERSIONS))
        node.stop()
        self.assertIn(node.log.read_text().count("protocol=kafka"), range(1, 500))


class Shards(Case):
    def test_four_shards(self):
        """network: with four shards, every connection reaches every partition, and the node stops while they hold responses"""
        cluster = self.start(1, {"storage.shards": 4})
        self.assertEqual(cluster.type("topic", "create", "--partitions=16", "orders").returncode, 0)
        lines = sorted(f"{number}:{'x' * 20000}\n" for number in range(200))
        self.assertEqual(cluster.type("produce", "orders", lines="".join(lines)).returncode, 0)
        for _ in range(4):
            self.open_socket(cluster.nodes[1].kafka, b"")  # The next consumer gets another shard.
            self.assertTrue(sorted(cluster.type("consume", "orders").stdout.splitlines(True)) == lines)
        with cluster.connect(1, SECONDS_MAX) as client:
            rows = [client.partition("orders", number) for number in range(16)]
        for _ in range(4):  # These clients never read their responses.
            self.open_socket(
                cluster.nodes[1].client,
                b"".join(
                    wire.encode("FETCH", {"log": row["log"], "offset": 0, "bytes_max": MIB}, shard=shard)
                    for row in rows
                    for shard in range(4)
                )
                * 4,
            )
        cluster.stop()

    def start_watched(self, settings):
        """Start three nodes with two shards each and preload.SHARDS. Return the cluster, a client of node 1, and for each shard
        the partitions that node 1 leads."""
        cluster = self.enterContext(harness.Cluster(3, {**SMALL, "storage.shards": 2, **settings}, with_proxy=False))
        for node in cluster.nodes.values():
            preload.give(node, preload.SHARDS)
        cluster.start()
        self.assertEqual(cluster.type("topic", "create", "--partitions=60", "orders").returncode, 0)
        client = self.enterContext(cluster.connect(1, SECONDS_MAX))

        def led_by_node_1():
            rows = client.call("METADATA", topics=[{"name": "orders"}])[0]["topics"][0]["partitions"]
            led = [
                [
                    row
                    for row in rows
                    if row["leader"] == row["replicas"][0]["node"] == 1 and (wire.crc32c(b"orders") + row["number"]) % 2 == shard
                ]
                for shard in (0, 1)
            ]
            return all(led) and all(row["leader"] for row in rows) and led

        return cluster, client, harness.wait_for("node 1 leads partitions on both shards", led_by_node_1)

    def round_trip(self, client, row):
        """Produce a record to the partition @row, and fetch it."""

        def attempt():
            with contextlib.suppress(wire.WireError):  # The leader may not be ready.
                response, _ = client.call("PRODUCE", wire.batch_of([b"a"]), log=row["log"], **COMMITTED)
                return client.call("FETCH", log=row["log"], offset=response["offset"], bytes_max=MIB)

        client.shard_key = wire.crc32c(b"orders") + row["number"]
        harness.wait_for("a produce and a fetch", attempt)

    @harness.margin
    def test_no_shared_locks(self):
        """network: two shards take no common lock to produce, replicate and fetch"""
        cluster, client, led = self.start_watched({"network.backend": "socket"})  # nng has global locks of its own.
        count = 300

        def acquisitions():
            return [list(struct.iter_unpack("3Q", (node.directory / "locks").read_bytes())) for node in cluster.nodes.values()]

        start_s, before = time.monotonic(), acquisitions()
        for rows in led * count:
            self.round_trip(client, rows[0])
        locks = [(new[1] - old[1], new[2] - old[2]) for pair in zip(before, acquisitions()) for old, new in zip(*pair)]
        self.assertGreater(max(map(max, locks)), count)  # The shim sees the locks that a shard has to itself.
        self.assertLess(max(map(min, locks)), count / 2 + 300 * (time.monotonic() - start_s))  # Heartbeats share a connection.

    def test_different_shard_counts(self):
        """network: each shard has one connection to a peer, however many shards the peer has"""
        shards = {1: 3, 2: 4}
        settings = {
            "storage.shards": lambda node: shards[node.number],
            "replication.quorum.replication_factor": 2,
            "replication.quorum.write_quorum": 2,
            "replication.quorum.read_quorum": 1,
        }
        cluster = self.enterContext(harness.Cluster(2, SMALL | settings, with_proxy=False))
        cluster.start()
        self.assertEqual(cluster.type("topic", "create", "--partitions=12", "orders").returncode, 0)
        lines = "".join(f"{key}:value\n" for key in range(200))

        def count_accepted(node):
            rows = subprocess.run(["ss", "-Htn", "state", "established", "src", str(node.peer)], capture_output=True, text=True, check=True)
            return len(rows.stdout.splitlines())

        self.assertEqual(cluster.type("produce", "-K:", "orders", lines=lines).stderr, "")
        harness.wait_for(
            "one connection from each shard, and the control connection",
            lambda: [count_accepted(node) for node in cluster.nodes.values()] == [shards[2] + 1, shards[1] + 1],
            30,
        )
        self.assertEqual(cluster.type("produce", "-K:", "orders", lines=lines).stderr, "")
        self.assertEqual(len(cluster.type("consume", "orders").stdout.splitlines()), 400)

    def test_stalled_shard(self):
        """network: a follower's stalled shard does not block the replication to its other shard"""
        cluster, client, led = self.start_watched({"storage.wal.file_bytes": "8MiB"})
        batch = wire.batch_of([bytes(600000)])  # It takes a buffer of 1 MiB.
        self.round_trip(client, led[1][0])
        (cluster.nodes[3].directory / "stall").touch()
        for row in (led[1] * 48)[:48]:  # More than the receive window of a connection.
            client.send("PRODUCE", batch, log=row["log"], **COMMITTED)
        for _ in range(48):
            client.response()
        self.round_trip(client, led[0][0])
        harness.wait_for(
            "node 3 has the record",
            lambda: any(
                (row["topic"], row["partition"]) == ("orders", led[0][0]["number"]) and row["end"] > 0
                for row in cluster.nodes[3].status()["partitions"]
            ),
            25,
        )


class ErrorFrames(Case):
    def test_invalid_frames(self):
        """network: a bad checksum, an unknown version and an oversized frame each get an error frame"""
        ping = wire.encode("PING", {"sent_ns": 9})
        cases = (
            (ping[:-1] + b"!", "PYR_ERR_CORRUPT", "checksum mismatch"),
            (wire.encode("PING", {}, version=200), "PYR_ERR_VERSION", "protocol version 200"),
            (wire.encode("PING", {}, version=10), "PYR_ERR_VERSION", "protocol version 10"),
            (wire.encode("PONG", {}), "PYR_ERR_INVALID", "not a client request"),
            (struct.pack("<I", 3) + b"abc", "PYR_ERR_CORRUPT", "too few for a header"),
            (struct.pack("<I", 1 << 30), "PYR_ERR_TOO_LARGE", "exceeds the limit"),
        )
        cluster = self.start(1, {})
        for frame, code, text in cases:
            with self.subTest(text=text), cluster.connect(1, SECONDS_MAX) as client:
                client.socket.sendall(frame + bytes(200000))
                error = client.response()
                self.assertEqual((error.kind, wire.TABLES.errors[error.fields["error"]]), ("CLIENT_HELLO_RESPONSE", code))
                self.assertIn(text, error.fields["message"])

    def test_connection_limit(self):
        """network: the client library reports that a node is at its connection limit"""
        cluster = self.start(1, {"limits.connections": 1})
        self.drip([self.enterContext(cluster.connect(1)).socket], bytes(4), 0.5)
        for words in (("topic", "list"), ("produce", "orders")):
            done = cluster.type(*words, "--timeout=1s", lines="a\n")
            self.assertEqual(done.returncode, 1)
            self.assertIn("too many client connections: the limit is 1", done.stderr)


# The line of a node that exits, or of one that reports a shortage and keeps running.
FILE_SHORTAGE = re.compile(r"^(pyralog: |(?!.*accept_failed).*(out of memory|Too many open files)).*\n", re.M)


class OpenFiles(Case):
    def test_flood(self):
        """network: connections to all ports leave a node the file descriptors that its logs need"""
        raise_file_limit()
        cluster = self.enterContext(harness.Cluster(2, SMALL | {"storage.shards": 1}, with_proxy=False))
        node = cluster.nodes[1]
        limited = node.directory / "limited"
        limited.write_text(f'#!/bin/sh\nulimit -n 256 && exec "{harness.program()}" "$@"\n')
        limited.chmod(0o700)
        node.launch(limited)
        cluster.launch(2)
        cluster.wait_ready()
        cluster.type("topic", "create", "--replicas=2", "--segment-bytes=64KiB", "orders").check_returncode()
        producer = self.enterContext(
            subprocess.Popen(cluster.command("produce", "orders"), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True)
        )
        print("first", file=producer.stdin, flush=True)
        harness.wait_for("the first record", lambda: cluster.type("consume", "orders").stdout == "first\n")
        lines = ("x" * 999 + "\n") * 3000

        with contextlib.ExitStack() as flood:
            for port in node.client, node.http, node.peer:
                for _ in range(260):
                    connection = flood.enter_context(socket.socket())
                    connection.setblocking(False)
                    connection.connect_ex((harness.HOST, port.number))
            harness.wait_for("a refusal", lambda: "accept_failed" in node.log.read_text())
            producer.communicate(lines, SECONDS_MAX)
            self.assertEqual(producer.returncode, 0, node.log_tail())
            harness.wait_for("new segments", lambda: node.must_run() or len(list(node.data.glob("orders-0/*.log"))) > 2)

        harness.wait_for("a new connection", node.is_ready)
        self.assertTrue(cluster.type("consume", "orders").stdout == "first\n" + lines)
        cluster.stop(1)

    def test_too_few_to_start(self):
        """network: a node that lacks the descriptors to open its replicas says so, and loses nothing"""
        cluster = self.enterContext(harness.Cluster(1, SMALL | {"storage.shards": 1}, with_proxy=False))
        node = cluster.nodes[1]
        cluster.start()
        cluster.type("topic", "create", "--partitions=100", "orders").check_returncode()
        cluster.type("produce", "-K:", "orders", lines="".join(f"{key}:x\n" for key in range(1000))).check_returncode()
        cluster.kill(1)
        limited = node.directory / "limited"
        # The threads of a starting node compete for descriptors, so the same limit can fail at different places.
        for limit in *range(16, 30), 40:
            limited.write_text(f'#!/bin/sh\nulimit -n {limit} && exec "{harness.program()}" "$@"\n')
            limited.chmod(0o700)
            start = len(node.log.read_text())
            node.launch(limited)
            failure = harness.wait_for("a failure", lambda: FILE_SHORTAGE.search(node.log.read_text(), start))
            self.assertRegex(failure[0], r"raise the limit.*ulimit -n")
            node.process.kill()
            node.process.wait()
        cluster.start()
        self.assertEqual(cluster.type("consume", "orders").stdout.count("\n"), 1000)

    def test_own_files(self):
        """network: a node whose own files use up its descriptors closes idle ones, or else waits and says so"""
        settings = SMALL | {"storage.shards": 1, "storage.wal.files_max": 4, "storage.cache_config.max_buffer_time_ms": 50}
        cluster = self.enterContext(harness.Cluster(1, settings, with_proxy=False))
        node = cluster.nodes[1]
        cluster.start()
        pid = node.process.pid
        used = len(os.listdir(f"/proc/{pid}/fd"))
        cluster.type("topic", "create", "--partitions=24", "--segment-bytes=64KiB", "orders").check_returncode()
        producer = self.enterContext(
            subprocess.Popen(cluster.command("produce", "-K:", "orders"), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True)
        )
        self.addCleanup(producer.kill)
        print("0:first", file=producer.stdin, flush=True)
        harness.wait_for("the first record", lambda: "first" in cluster.type("consume", "orders").stdout)
        lines = "".join(f"{key}:{'x' * 999}\n" for key in range(1600))
        soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)

        resource.prlimit(pid, resource.RLIMIT_NOFILE, (8, hard))  # No file can be opened.
        producer.stdin.write(lines)
        producer.stdin.flush()
        harness.wait_for("the log line", lambda: node.must_run() or "ulimit -n" in node.log.read_text())
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (used + 24, hard))  # Too few for all partitions.
        producer.communicate(lines, SECONDS_MAX)
        harness.wait_for("new segments", lambda: node.must_run() or len(list(node.data.glob("orders-*/*.log"))) >= 2 * 24)

        resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))
        self.assertEqual((producer.returncode, cluster.type("consume", "orders").stdout.count("\n")), (0, 3201))
        cluster.stop(1)


class Startup(Case):
    def test_handshake_after_joining(self):
        """network: a node that joined after its start sends the cluster id when it connects again (FRM-4)"""
        cluster = self.start(2, {"network.backend": "socket"})
        cluster.kill(1)
        with socket.create_server((harness.HOST, cluster.nodes[1].peer.number)) as listener:
            listener.settimeout(SECONDS_MAX)
            lane = 1
            while lane != 0:  # Skip the connections of shards.
                with listener.accept()[0] as peer:
                    head = peer.recv(44, socket.MSG_WAITALL)
                lane = struct.unpack_from("<I", head, 12)[0] if len(head) == 44 else 1
        self.assertNotEqual(head[28:], bytes(16))

    def test_duplicate_node_id(self):
        """network: a second process with a live node's id is refused and exits, and the node stays in the cluster"""
        cluster = self.start(3, {})
        (cluster.directory / "second").mkdir()
        second = harness.Node(3, cluster.directory / "second")
        for port in (second.peer, second.client, second.http, second.kafka):
            self.addCleanup(port.holder.close)
        second.configure({1: cluster.nodes[1].peer, 2: cluster.nodes[2].peer, 3: second.peer}, SMALL)
        second.launch()
        self.addCleanup(second.kill)
        message = "node id 3 is in use by a running node"
        for node in (cluster.nodes[1], cluster.nodes[2], second):
            harness.wait_for(f"{node.log} has the reason", lambda node=node: message in node.log.read_text())
        self.check_round_trip(cluster, "orders", "a\n")
        self.assertEqual(second.process.wait(SECONDS_MAX), 1)
        self.assertIn("duplicate_node_id", second.log.read_text())
        cluster.kill(2)  # Every quorum now needs node 3.
        self.assertEqual(cluster.type("produce", "orders", lines="b\n").returncode, 0)

    def test_copy_of_live_node(self):
        """network: a process on a copy of a live node's directory is refused and exits, and clients keep the node's address"""
        cluster = self.start(3, {})
        self.check_round_trip(cluster, "orders", "a\n")
        (cluster.directory / "copy").mkdir()
        copy = harness.Node(3, cluster.directory / "copy")
        for port in (copy.peer, copy.client, copy.http, copy.kafka):
            self.addCleanup(port.holder.close)
        cluster.stop(3)
        shutil.copytree(cluster.nodes[3].data, copy.data)
        cluster.launch(3)
        harness.wait_for("node 3 is back", lambda: cluster.type("cluster", "check").returncode == 0)
        copy.configure({1: cluster.nodes[1].peer, 2: cluster.nodes[2].peer, 3: copy.peer}, SMALL)
        self.addCleanup(copy.kill)

        copy.launch()

        def has_exited():
            self.assertNotIn(str(copy.client), cluster.type("cluster", "status").stdout)
            return not copy.is_running()

        harness.wait_for("the copy exits", has_exited)
        self.assertEqual(copy.process.returncode, 1)
        self.assertRegex(copy.log.read_text(), "duplicate_node_id.*node id 3 is in use .* a copy of it")
        cluster.kill(2)  # Every quorum now needs node 3.
        self.assertEqual(cluster.type("produce", "orders", lines="b\n").returncode, 0)

    def check_isolated(self, setup):
        """Run a three-node `pyralog dev` and a client in a network namespace that the shell command @setup prepares."""
        words = ["unshare", "--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec"]
        setup = "ip link set lo up; " + setup
        if not shutil.which("unshare") or subprocess.run([*words, setup], capture_output=True, check=False).returncode != 0:
            self.skipTest("cannot create a network namespace")
        script = (
            f'{setup}; "$0" dev --nodes=3 >&2 & '
            'until "$0" topic list >&2; do kill -0 $!; sleep 0.1; done; '
            '"$0" topic create orders >&2; echo a | "$0" produce orders >&2; "$0" consume --server=localhost orders; kill $!; wait $!'
        )
        done = subprocess.run(
            [*words, script, harness.program().resolve()],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            cwd=self.enterContext(tempfile.TemporaryDirectory()),
            timeout=SECONDS_MAX,
            check=False,
        )
        self.assertEqual((done.returncode, done.stdout), (0, "a\n"), done.stderr)

    def test_only_loopback(self):
        """network: nodes and the client work where only loopback exists"""
        self.check_isolated("true")

    def test_only_ipv6(self):
        """network: nodes and the client work on 127.0.0.1 where the only other address is IPv6"""
        self.check_isolated("ip address add fd00::1/128 dev lo")


class Keepalive(Case):
    def test_kafka(self):
        """network: an idle Kafka connection gets a TCP keepalive within a minute, before a NAT forgets it"""
        node = self.start(1, {}).nodes[1]
        connection = self.open_socket(node.kafka, API_VERSIONS)
        connection.recv(1)
        # The node's end of the connection is established (01), and its keepalive timer (02) is running.
        pattern = rf":{node.kafka.number:04X} \w+:{connection.getsockname()[1]:04X} 01 \S+ 02:(\w+)"
        timer = harness.wait_for("the keepalive timer", lambda: re.search(pattern, Path("/proc/net/tcp").read_text()))
        self.assertLessEqual(int(timer[1], 16) / os.sysconf("SC_CLK_TCK"), 60)
