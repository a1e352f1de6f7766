# SPDX-License-Identifier: Apache-2.0
"""Tests slow and invalid clients, a duplicate node id, and a machine that has only loopback."""
import contextlib
import resource
import shutil
import socket
import struct
import subprocess
import tempfile
import threading
import unittest
import urllib.error
import urllib.request

import harness
import wire

SECONDS_MAX = 120
BACKENDS = ("socket", "nng")
SMALL = {"storage.wal.file_bytes": "1MiB"}
MIB = 1 << 20


def health(node):
    """Return the body of the node's /health response."""
    try:
        with urllib.request.urlopen(f"http://{node.http}/health", timeout=SECONDS_MAX) as response:
            return response.read().decode().strip()
    except urllib.error.HTTPError as error:
        return error.read().decode().strip()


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
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        cluster = self.start(2, {"network.backend": lambda node: BACKENDS[node.number - 1],
                                 "replication.quorum.replication_factor": 2, "replication.quorum.write_quorum": 2,
                                 "replication.quorum.read_quorum": 1})
        slow = []
        self.drip(slow, b"x", 1)
        for index in range(2000):
            slow.append(self.open_socket(cluster.nodes[1 + index % 2].client, struct.pack("<I", MIB << (index // 2 % 5))))
        self.check_round_trip(cluster, "orders", "small\n" + "x" * 900000 + "\n")
        self.assertEqual([health(node) for node in cluster.nodes.values()], ["ok", "ok"])

    def test_unread_responses(self):
        """network: clients that never read their responses do not stop a producer or a consumer"""
        cluster = self.start(1, {"limits.network_bytes": "96MiB"})
        lines = ("x" * 900000 + "\n") * 8
        self.check_round_trip(cluster, "orders", lines)
        with cluster.connect(1) as client:
            log = client.partition("orders", 0)["log"]
        fetch = {"log": log, "offset": 0, "bytes_max": MIB, "level": 0}
        greedy = []
        self.drip(greedy, bytes(4), 1)

        def is_memory_full():
            """Add a client that does not read. Another client's fetch must still get data or an error."""
            greedy.append(self.open_socket(cluster.nodes[1].client, wire.encode("FETCH", fetch) * 30))
            with cluster.connect(1, SECONDS_MAX) as client:
                return wire.TABLES.errors[client.ask("FETCH", **fetch)[0]["error"]] == "PYR_ERR_BUSY"

        harness.wait_for("the memory for responses to be full", is_memory_full)
        self.check_round_trip(cluster, "clicks", lines)

    def test_health_during_a_stall(self):
        """network: /health fails while a request waits for memory, and recovers"""
        cluster = self.start(1, {"limits.network_bytes": "96MiB"})
        node = cluster.nodes[1]
        holder = self.open_socket(node.client, struct.pack("<I", 24 * MIB) + bytes(7 * MIB))
        stop = self.drip([holder], bytes(64 << 10), 0.05)
        self.drip([self.open_socket(node.client, struct.pack("<I", 24 * MIB))], bytes(512 << 10), 0.05)
        harness.wait_for("a stall", lambda: "limits.network_bytes" in health(node), 25)
        stop()
        harness.wait_for("recovery", lambda: health(node) == "ok")
        cluster.kill(1)  # Unblocks the senders.

    def test_slow_http_requests(self):
        """network: slow HTTP requests do not block /health"""
        node = self.start(1, {}).nodes[1]
        slow = []
        self.drip(slow, b"x", 1)
        for _ in range(300):
            slow.append(self.open_socket(node.http, b"GET /health HTTP/1.1\r\nX-Slow: "))
        self.assertEqual(health(node), "ok")


class ErrorFrames(Case):
    def test_invalid_frames(self):
        """network: a bad checksum, an unknown version and an oversized frame each get an error frame"""
        ping = wire.encode("PING", {"sent_ns": 9})
        cases = ((ping[:-1] + b"!", "PYR_ERR_CORRUPT", "checksum mismatch"),
                 (wire.encode("PING", {}, version=200), "PYR_ERR_VERSION", "protocol version 200"),
                 (wire.encode("PONG", {}), "PYR_ERR_INVALID", "not a client request"),
                 (struct.pack("<I", 3) + b"abc", "PYR_ERR_CORRUPT", "too few for a header"),
                 (struct.pack("<I", 1 << 30), "PYR_ERR_TOO_LARGE", "too long"))
        for backend in BACKENDS:
            cluster = self.start(1, {"network.backend": backend})
            for frame, code, text in cases:
                with self.subTest(backend=backend, text=text), cluster.connect(1, SECONDS_MAX) as client:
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


class Startup(Case):
    def test_duplicate_node_id(self):
        """network: a second process with a live node's id is refused and exits, and the node stays in the cluster"""
        cluster = self.start(3, {})
        (cluster.directory / "second").mkdir()
        second = harness.Node(3, cluster.directory / "second")
        for port in (second.peer, second.client, second.http):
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

    def check_isolated(self, setup):
        """Run a three-node `pyralog dev` and a client in a network namespace that the shell command @setup prepares."""
        words = ["unshare", "--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec"]
        setup = "ip link set lo up; " + setup
        if not shutil.which("unshare") or subprocess.run([*words, setup], capture_output=True, check=False).returncode != 0:
            self.skipTest("cannot create a network namespace")
        script = (f'{setup}; "$0" dev --nodes=3 >&2 & '
                  'until "$0" topic list >&2; do kill -0 $!; sleep 0.1; done; '
                  '"$0" topic create orders >&2; echo a | "$0" produce orders >&2; "$0" consume --server=localhost orders; kill $!; wait $!')
        done = subprocess.run([*words, script, harness.program().resolve()], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              cwd=self.enterContext(tempfile.TemporaryDirectory()), timeout=SECONDS_MAX, check=False)
        self.assertEqual((done.returncode, done.stdout), (0, "a\n"), done.stderr)

    def test_only_loopback(self):
        """network: nodes and the client work where only loopback exists"""
        self.check_isolated("true")

    def test_only_ipv6(self):
        """network: nodes and the client work on 127.0.0.1 where the only other address is IPv6"""
        self.check_isolated("ip address add fd00::1/128 dev lo")
