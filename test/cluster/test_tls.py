# SPDX-License-Identifier: Apache-2.0
"""TLS on every listener and between nodes, with real clients."""

import contextlib
import itertools
import json
import os
import random
import re
import shutil
import signal
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import certificates
import harness
import wire

SECONDS_MAX = 120
DAY_S = 86400
SMALL = {"storage.wal.file_bytes": 4 << 20, "storage.wal.files_max": 4, "log.level": "debug"}


def execute(*words, lines=""):
    return subprocess.run(
        [str(word) for word in words], input=lines, capture_output=True, text=True, errors="replace", timeout=SECONDS_MAX, check=False
    )


def connect(port, context=None, source=""):
    plain = socket.create_connection((harness.HOST, port.number), SECONDS_MAX, (source, 0) if source else None)
    return context.wrap_socket(plain, server_hostname=harness.HOST) if context else plain


def read_all(connection):
    """Return what arrives until the other end closes or resets @connection."""
    data = b""
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        while piece := connection.recv(1 << 16):
            data += piece
    return data


def peer_frame(kind, node, **fields):
    return wire.encode(kind, fields, sender=(bytes(16), bytes([node]) * 16, node, 1, 1))


def peer_hello(node):
    return peer_frame("HELLO", node, version_min=1, version_max=wire.TABLES.version, shard_count=1, cluster_name="pyralog")


class Case(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.mkdtemp(prefix="pyralog-tls-")
        cls.addClassCleanup(shutil.rmtree, directory)
        cls.authority = certificates.Authority(directory)
        cls.alice = cls.authority.issue("alice")

    @classmethod
    def configure(cls, count, settings):
        """Return a cluster whose nodes have certificates. It is not launched."""
        cls.identities = {number: cls.authority.issue(f"node{number}", node=number) for number in range(1, count + 1)}
        files = {key: lambda node, key=key: cls.identities[node.number].settings()[key] for key in cls.alice.settings()}
        cluster = harness.Cluster(count, {**SMALL, **files, **settings}, with_proxy=False)
        cls.addClassCleanup(cluster.close)
        return cluster

    @classmethod
    def get(cls, node, path):
        with urllib.request.urlopen(f"https://{node.http}{path}", timeout=SECONDS_MAX, context=cls.alice.context()) as response:
            return response.read().decode()

    @classmethod
    def wait_until_served(cls, node, path):
        def is_served():
            node.must_run()
            with contextlib.suppress(OSError):
                return cls.get(node, path)
            return None

        harness.wait_for(f"node {node.number} serves {path}", is_served)

    @contextlib.contextmanager
    def logs(self, node, pattern):
        """Check that the block makes @node log a line that matches @pattern."""
        start = node.log.stat().st_size
        yield
        try:
            harness.wait_for(pattern, lambda: re.search(pattern.encode(), node.log.read_bytes()[start:]), 30)
        except harness.ClusterError as error:
            self.fail(f"{error}\n{node.log_tail()}")

    def succeeds(self, *words, lines=""):
        done = execute(*words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stdout[-2000:] + done.stderr)
        return done.stdout


class Mutual(Case):
    """Three nodes with both network backends, which require client certificates."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster = cls.configure(
            3,
            {
                "tls.require_client_cert": True,
                "storage.shards": lambda node: min(node.number, 2),
                "replication.election_timeout_ms": 1000,
                "network.backend": lambda node: "socket" if node.number == 1 else "nng",
            },
        )
        cls.cluster.launch()
        for node in cls.cluster.nodes.values():
            cls.wait_until_served(node, "/ready")
        cls.node = cls.cluster.nodes[1]
        cls.silent = cls.enterClassContext(connect(cls.node.kafka))

    def pyralog(self, *words, lines=""):
        return self.succeeds(*self.cluster.command(*words), *self.alice.options(), lines=lines)

    def fails(self, options, address=None):
        done = execute(harness.program(), "topic", "list", "--timeout=1h", f"--server={address or self.node.client}", *options)
        self.assertNotEqual(done.returncode, 0)
        return done.stderr

    def test_large_records(self):
        """tls: records of all sizes reach every replica and come back unchanged, also through kcat"""
        generator = random.Random(harness.seed(1))
        lines = "".join(generator.randbytes(count).hex() + "\n" for count in [1, 8191, 8192, 33000, 400000, 50] * 6)
        self.pyralog("topic", "create", "large", "--write-quorum=3")
        with self.logs(self.node, "client_authenticated .*CN=alice,O=test"):
            self.pyralog("produce", "large", lines=lines)
        self.assertTrue(self.pyralog("consume", "large") == lines)
        kcat = [
            "kcat",
            "-b",
            self.cluster.kafka_bootstrap,
            "-t",
            "large",
            "-X",
            "security.protocol=SSL",
            "-X",
            f"ssl.ca.location={self.alice.ca}",
            "-X",
            f"ssl.certificate.location={self.alice.cert}",
            "-X",
            f"ssl.key.location={self.alice.key}",
            "-X",
            "fetch.wait.max.ms=10",
        ]
        self.succeeds(*kcat, "-P", "-X", "enable.idempotence=true", lines=lines)
        read = self.succeeds(*kcat, "-C", "-e")
        self.assertTrue(read == 2 * lines, [len(line) for line in read.splitlines()])

    def test_pipelining(self):
        """tls: a client that reads late gets every response, even after it has closed its end"""
        count = 3000
        hello = wire.encode("CLIENT_HELLO", {"version_min": 1, "version_max": wire.TABLES.version, "client": "test"})
        with connect(self.node.client, self.alice.context()) as connection:
            connection.sendall(hello + wire.encode("PING", {"sent_ns": 0x1122334455667788}) * count)
            with socket.socket(fileno=os.dup(connection.fileno())) as plain:
                plain.shutdown(socket.SHUT_WR)
            self.assertEqual(read_all(connection).count(bytes.fromhex("8877665544332211")), count)

    def test_library(self):
        """tls: the public client and pyralog-load connect"""
        self.pyralog("topic", "create", "table", "--table")
        self.pyralog("kv", "put", "table", "k", "v")
        self.assertEqual(self.pyralog("kv", "get", "table", "k").strip(), "v")
        self.succeeds(
            harness.program().with_name("pyralog-load"),
            f"--cluster={self.node.client}",
            "--duration=200ms",
            "--verify",
            *self.alice.options(),
        )

    def test_http(self):
        """tls: curl, the HTTP API's own client and the CLI's HTTP calls work"""
        curl = ["curl", "-sSf", "--noproxy", "*", "--cacert", self.alice.ca, "--cert", self.alice.cert, "--key", self.alice.key]
        self.succeeds(*curl, "--json", "@-", f"https://{self.node.http}/api/v1/topics", lines='{"topic": "web"' + " " * 500000 + "}")
        self.assertIn('"web"', self.get(self.node, "/api/v1/topics"))
        self.assertEqual(json.loads(self.get(self.node, "/api/v1/nodes/2/status"))["node"], 2)
        self.assertIn("pyralog_tls_enabled 1", self.get(self.node, "/api/v1/nodes/3/metrics"))
        done = execute(*self.cluster.command("slow"), *self.alice.options())
        self.assertEqual((done.returncode, done.stderr), (0, ""))

    def test_http_client_verifies(self):
        """tls: the CLI's HTTP calls check the server's CA and host name"""
        other = certificates.Authority(self.authority.directory, "untrusted")
        for options, host, reason in [
            ([f"--tls-ca={other.cert}"], harness.HOST, "certificate problem"),
            (self.alice.options(), "localhost", "hostname mismatch"),
        ]:
            done = execute(harness.program(), "doctor", f"--http={host}:{self.node.http.number}", *options)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(reason, " ".join((done.stdout + done.stderr).split()))

    def test_versions(self):
        """tls: every listener accepts TLS 1.2 and 1.3, and refuses 1.1"""
        for port in self.node.client, self.node.kafka, self.node.http, self.node.peer:
            for version in ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3:
                context = self.alice.context()
                context.maximum_version = version
                with connect(port, context) as connection:
                    self.assertEqual(connection.version(), version.name.replace("_", "."))
            with self.logs(self.node, "TLS handshake failed: unsupported protocol"):
                execute("openssl", "s_client", "-connect", port, "-tls1_1", "-cipher", "DEFAULT@SECLEVEL=0")

    def test_key_updates(self):
        """tls: a flood of key updates ends the connection"""
        words = ["openssl", "s_client", "-connect", str(self.node.kafka), "-cert", self.alice.cert, "-key", self.alice.key]
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, bufsize=0) as client:
            with self.logs(self.node, "too many key updates"), contextlib.suppress(BrokenPipeError):
                for _ in range(50):
                    client.stdin.write(b"k\n")
                    while (line := client.stderr.readline()) and b"KEYUPDATE" not in line:
                        pass

    def test_bad_clients(self):
        """tls: every listener refuses plaintext, and missing, expired and foreign certificates"""
        foreign = certificates.Authority(self.authority.directory, "other").issue("mallory")
        foreign.ca = self.alice.ca
        contexts = {
            "sent plaintext": None,
            "did not return a certificate": ssl.create_default_context(cafile=self.alice.ca),
            "certificate has expired": self.authority.issue("old", days=-1).context(),
            "unable to get local issuer": foreign.context(),
        }
        for port in self.node.client, self.node.kafka, self.node.http, self.node.peer:
            for reason, context in contexts.items():
                with self.logs(self.node, f"TLS handshake failed: .*{reason}"), connect(port, context) as connection:
                    with contextlib.suppress(OSError):
                        connection.sendall(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
                    self.assertNotIn(b"HTTP/", read_all(connection))

    def test_client_errors(self):
        """tls: the CLI says why it cannot connect, without waiting for its timeout"""
        other = certificates.Authority(self.authority.directory, "unrelated")
        cases = [
            ([], None, "this port requires TLS"),
            (self.alice.options()[:1], None, "certificate required"),
            ([f"--tls-ca={other.cert}"], None, "invalid certificate"),
            (self.alice.options(), f"localhost:{self.node.client.number}", "hostname mismatch"),
            (self.alice.options()[1:], None, "CA certificates to trust"),
        ]
        errors = {}
        threads = [threading.Thread(target=lambda case=case: errors.update({case[2]: self.fails(*case[:2])})) for case in cases]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        for _, _, reason in cases:
            self.assertIn(reason, errors[reason])

    def test_reload(self):
        """tls: SIGHUP replaces the certificate and keeps the connections; a bad file changes nothing"""

        def days_left():
            seconds = re.search(r"^pyralog_tls_certificate_expiry_seconds (\S+)", self.get(self.node, "/metrics"), re.M)[1]
            return round(float(seconds) / DAY_S)

        def served():
            with connect(self.node.client, self.alice.context()) as connection:
                return connection.getpeercert()["serialNumber"]

        first = served()
        self.assertEqual(days_left(), 100)
        with connect(self.node.kafka, self.alice.context()) as kept:
            for reason, options in ("has expired", {"node": 1, "days": -1}), ("not that of node 1", {"node": 2}):
                self.authority.issue("node1", **options)
                with self.logs(self.node, f"tls_reload_failed .*{reason}"):
                    self.node.signal(signal.SIGHUP)
                self.assertEqual((served(), days_left()), (first, 100))
            self.authority.issue("node1", node=1, days=200)
            with self.logs(self.node, "tls_reloaded"):
                self.node.signal(signal.SIGHUP)
            self.assertNotEqual(served(), first)
            self.assertEqual(days_left(), 200)
            kept.sendall(bytes.fromhex("0000000a00120000000000070000"))  # ApiVersions
            self.assertEqual(kept.recv(8)[4:], bytes.fromhex("00000007"))

    def test_zz_deadline_and_stop(self):
        """tls: a client that never starts the handshake is dropped, and the nodes stop cleanly"""
        self.assertEqual(read_all(self.silent), b"")
        harness.wait_for("the log line", lambda: "did not complete the TLS handshake" in self.node.log.read_text())
        with connect(self.node.http), connect(self.node.client), connect(self.node.peer):
            self.cluster.stop(1)


class Peers(Case):
    """Node 1 of two. The tests play node 2."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster = cls.configure(2, {"storage.shards": 1})
        cls.node = cls.cluster.nodes[1]
        cls.cluster.launch(1)
        cls.wait_until_served(cls.node, "/health")

    def test_incoming(self):
        """tls: a peer must have the certificate of the node that it claims to be"""
        for identity in self.alice, self.authority.issue("node3", node=3), self.authority.issue("node20", node=20):
            with self.logs(self.node, "connection_refused .*not that of node 2"), connect(self.node.peer, identity.context()) as peer:
                peer.sendall(peer_hello(2))
                self.assertIn(b"not that of node 2", read_all(peer))

    def test_forged_sender(self):
        """tls: a peer cannot send a message in the name of another node"""
        with connect(self.node.peer, self.identities[2].context()) as peer:
            peer.sendall(peer_hello(2) + peer_frame("BOOTSTRAP_RESPONSE", 3))
            # The peer keeps sending heartbeats, so that no idle timeout closes the connection.
            with self.assertRaises(OSError):
                harness.wait_for("the node closes the connection", lambda: peer.sendall(bytes(4)), 30)

    def test_outgoing(self):
        """tls: a node sends nothing to a peer with the wrong node ID, host name or authority"""
        cases = {
            "not that of node 2": self.alice,
            "IP address mismatch": self.authority.issue("far", node=2, host="IP:192.0.2.1"),
            "invalid certificate": certificates.Authority(self.authority.directory, "other").issue("mallory", node=2),
        }
        with socket.create_server((harness.HOST, self.cluster.nodes[2].peer.number)) as listener:
            listener.settimeout(SECONDS_MAX)
            for reason, identity in cases.items():
                # A connection from node 2 makes node 1 retry at once.
                with self.logs(self.node, f"peer_lost .*{reason}"), connect(self.node.peer, self.identities[2].context()) as peer:
                    peer.sendall(peer_hello(2))
                    with self.assertRaises(OSError), listener.accept()[0] as plain:
                        identity.context(ssl.PROTOCOL_TLS_SERVER).wrap_socket(plain, server_side=True)

    def test_optional_certificate(self):
        """tls: by default, a client needs no certificate"""
        self.succeeds("curl", "-sSf", "--noproxy", "*", "--cacert", self.alice.ca, f"https://{self.node.http}/health")


class Floods(Case):
    """Node 1 of two, which allows each address a burst of 101 handshakes without a login, and then one per second."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        password = cls.authority.directory / "password"
        password.touch(0o600)
        password.write_text(harness.PASSWORD)
        cls.cluster = cls.configure(
            2, {"storage.shards": 1, "limits.handshakes_per_address": 1, "auth.enabled": True, "auth.admin_password_file": str(password)}
        )
        cls.node, cls.context = cls.cluster.nodes[1], cls.alice.context()
        cls.context.set_ecdh_curve("prime256v1")
        cls.node.environment["OPENSSL_CONF"] = os.devnull  # The tests must not depend on the groups that this system allows.
        cls.cluster.launch(1)
        harness.wait_for("the node has started", lambda: "node_started" in cls.node.log.read_text())

    def test_pacing(self):
        """tls: connections beyond the burst that do not log in are refused, and other addresses are not"""

        def flood(port, source):
            for _ in range(101):
                connect(port, source=source).close()
            with self.assertRaises(OSError):
                for _ in range(100):
                    connect(port, source=source).close()
                    connect(port, self.context, source).close()
            connect(port, self.context, "127.0.0.5").close()

        sources = ["127.0.0.2", "127.0.0.3", "127.0.0.4"]
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(flood, [self.node.client, self.node.kafka, self.node.http], sources))
        harness.wait_for(
            "the log names the three addresses",
            lambda: set(sources) == set(re.findall(r"client_paced address=(127.0.0.[2-5]):", self.node.log.read_text())),
        )

    def costly_context(self):
        """Return a context whose handshakes take the node well over 2 ms, even on a fast machine."""
        chain = self.authority.directory / "chain.crt"
        chain.write_text(Path(self.alice.cert).read_text() * 25)
        context = certificates.Identity(self.alice.ca, chain, self.alice.key).context()
        context.set_ecdh_curve("secp384r1")
        return context

    @harness.margin
    def test_cpu_time(self):
        """tls: costly handshakes and wrong passwords keep the burst, but lower the rate after it"""
        anonymous = ssl.create_default_context(cafile=self.alice.ca)

        def guess(port, source):
            with wire.Client(str(port), SECONDS_MAX, context=anonymous, source=source) as client:
                client.ask("LOGIN", mechanism="PLAIN", message=f"\0admin\0{os.urandom(8).hex()}")

        def is_admitted(port, source):
            with contextlib.suppress(OSError), connect(port, anonymous, source):
                return True
            return False

        def flood(port, source, attempt, count):
            with ThreadPoolExecutor(15) as pool:
                list(pool.map(lambda _: attempt(port, source), range(count)))
            for _ in range(150):
                connect(port, source=source).close()
            is_admitted(port, source)  # Wait until the node has seen them all.
            started = time.monotonic()
            time.sleep(3)
            self.assertLess(sum(is_admitted(port, source) for _ in range(3)), int(time.monotonic() - started))

        chained = self.costly_context()
        with ThreadPoolExecutor(2) as pool:
            list(
                pool.map(
                    flood,
                    [self.node.client, self.node.http],
                    ["127.0.1.1", "127.0.1.3"],
                    [guess, lambda port, source: connect(port, chained, source).close()],
                    [30, 50],
                )
            )

    def test_valid_clients(self):
        """tls: connections that log in do not count against their address"""
        anonymous = ssl.create_default_context(cafile=self.alice.ca)
        for _ in range(95):
            connect(self.node.client, source="127.0.1.5").close()
        for _ in range(30):
            with wire.Client(str(self.node.client), SECONDS_MAX, context=anonymous, source="127.0.1.5") as client:
                client.call("LOGIN", mechanism="PLAIN", message=f"\0admin\0{harness.PASSWORD}")
            wire.Client(str(self.node.client), SECONDS_MAX, context=self.context, source="127.0.1.5").close()

    @harness.margin
    def test_cpu_time_of_peers(self):
        """tls: after costly handshakes, the peer port admits less than its usual two connections per second"""
        costly = self.costly_context()

        def is_admitted():
            with contextlib.suppress(OSError), connect(self.node.peer, costly, "127.0.1.4"):
                return True
            return False

        harness.wait_for("the burst is used up", lambda: not all(is_admitted() for _ in range(70)))
        started = time.monotonic()
        time.sleep(2)
        self.assertLessEqual(sum(is_admitted() for _ in range(4)), 1 + (time.monotonic() - started) / 2)

    def test_peer_port(self):
        """tls: the peer port refuses an address with many unfinished handshakes, but never a peer"""
        context = self.identities[2].context()
        context.set_ecdh_curve("prime256v1")
        with contextlib.ExitStack() as held, self.logs(self.node, "127.0.0.2:.*too many failed or unfinished handshakes"):
            for _ in range(100):
                held.enter_context(connect(self.node.peer, source="127.0.0.2"))
            for _ in range(80):
                held.enter_context(connect(self.node.peer, context)).sendall(peer_hello(2))

    def test_requests_first(self):
        """tls: a shard serves an established connection while handshakes are pending"""
        # After an earlier test's flood, the log's rate limit would suppress the expected lines.
        harness.wait_for("the log is quiet", lambda: time.time() - self.node.log.stat().st_mtime > 1.1)
        with contextlib.ExitStack() as held:
            crowd = [held.enter_context(connect(self.node.kafka, source="127.0.0.6")) for _ in range(5)]
            established = held.enter_context(connect(self.node.kafka, self.context, "127.0.0.7"))
            established.sendall(bytes.fromhex("0000000a00120000000000070000"))  # ApiVersions
            established.recv(4096)
            with self.logs(self.node, "(?s)client_disconnected address=127.0.0.7.*client_dropped address=127.0.0.6"):
                self.cluster.pause(1)
                os.waitid(os.P_PID, self.node.process.pid, os.WSTOPPED)
                for connection in crowd:
                    connection.sendall(b"plaintext")
                established.close()
                self.cluster.resume(1)

    def test_costly_handshakes(self):
        """tls: finite-field groups and long certificate chains are refused"""
        with self.logs(self.node, "TLS handshake failed: no suitable key share"):
            execute("openssl", "s_client", "-connect", self.node.kafka, "-tls1_3", "-groups", "ffdhe2048")
        chain = self.authority.directory / "chain.crt"
        with open(self.alice.cert, encoding="ascii") as cert:
            chain.write_text(cert.read() * 60)
        context = certificates.Identity(self.alice.ca, chain, self.alice.key).context()
        with self.logs(self.node, "excessive message size"), contextlib.suppress(OSError):
            with connect(self.node.peer, context, "127.0.0.8") as peer:
                read_all(peer)


class Growth(Case):
    AUTH = {"auth.enabled": True, "auth.super_users": "CN=alice,O=test"}

    def pyralog(self, *words, lines=""):
        return self.succeeds(*self.cluster.command(*words), *self.alice.options(), lines=lines)

    def spawn(self, *words, **pipes):
        process = self.enterContext(subprocess.Popen([*self.cluster.command(*words), *self.alice.options()], text=True, **pipes))
        self.addCleanup(process.kill)
        return process

    def await_log(self, text):
        for number in 1, 2, 3:
            harness.wait_for(f"node {number} logs {text}", lambda number=number: text in self.cluster.nodes[number].log.read_text())

    def prepare(self, config):
        """Return node 4 with the printed @config, in which only paths, ports and tuning are changed."""
        directory = self.cluster.directory / f"node4-{self.port.number}"
        directory.mkdir()
        node = harness.Node(4, directory)
        node.peer.holder.close()
        node.peer = self.port
        auth = {f"auth.{key}": value for key, value in config["auth"].items()}
        self.assertEqual((auth, config["tls"]["require_client_cert"]), (self.AUTH, True))
        node.configure(
            {peer["id"]: peer["address"] for peer in config["node"]["cluster_nodes"]},
            {
                **SMALL,
                **self.authority.issue("node4", node=4).settings(),
                "storage.shards": 2,
                "tls.require_client_cert": config["tls"]["require_client_cert"],
                **auth,
            },
        )
        return node

    def add(self):
        """Add and start node 4 at a new address."""
        self.port = harness.Port()
        adding = self.spawn("cluster", "add", "4", str(self.port), stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        printed = self.cluster.directory / "printed.json"
        printed.write_text("".join(itertools.takewhile(lambda line: line != "}\n", adding.stdout)) + "}\n")
        self.assertIn("node 4 of a cluster of 4", self.succeeds(harness.program(), "config", "check", printed))
        self.cluster.nodes[4] = self.prepare(json.loads(printed.read_text()))
        self.cluster.launch(4)
        self.assertEqual(adding.wait(SECONDS_MAX), 0)
        self.assertIn("node 4 has joined", adding.stderr.read())
        self.wait_until_served(self.cluster.nodes[4], "/ready")

    def test_add(self):
        """tls: a node is added under load without restarts, survives a restart of all nodes, and is removed"""
        cluster = self.cluster = self.configure(
            3,
            {
                "tls.require_client_cert": True,
                "storage.shards": 1,
                **self.AUTH,
                "network.backend": lambda node: "socket" if node.number == 1 else "nng",
            },
        )
        cluster.launch()
        for node in cluster.nodes.values():
            self.wait_until_served(node, "/ready")
        unlisted = self.authority.issue("unlisted", node=4).context()
        with self.logs(cluster.nodes[1], "node 4 is not listed .* pyralog cluster add"), connect(cluster.nodes[1].peer, unlisted) as peer:
            peer.sendall(peer_hello(4))
            read_all(peer)
        self.pyralog("topic", "create", "orders", "--partitions=4")
        producer = self.spawn("produce", "orders", stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        stopping, lines = threading.Event(), []
        self.addCleanup(stopping.set)

        def feed():
            while not stopping.wait(0.01):
                lines.append(str(len(lines)))
                print(lines[-1], file=producer.stdin, flush=True)
            producer.stdin.close()

        threading.Thread(target=feed, daemon=True).start()

        self.add()
        harness.wait_for(
            "node 4 has replicas",
            lambda: "nothing to do" in execute(*cluster.command("cluster", "rebalance"), *self.alice.options()).stdout,
        )
        stopping.set()
        self.assertEqual(producer.wait(SECONDS_MAX), 0)
        self.assertTrue(list(cluster.nodes[4].data.glob("orders-*")))

        # Without node 3, the metadata log has a majority only if nodes 1 and 2 accept node 4.
        cluster.kill(1, 2, 3, 4)
        cluster.launch(1, 2, 4)
        harness.wait_for("a node answers", lambda: execute(*cluster.command("topic", "list"), *self.alice.options()).returncode == 0)
        self.assertEqual(sorted(self.pyralog("consume", "orders").split()), sorted(lines))
        cluster.launch(3)

        with self.logs(cluster.nodes[4], "refused_by_peer .*node 4 was removed"):
            self.pyralog("cluster", "remove", "4")
        self.wait_until_served(cluster.nodes[3], "/ready")
        self.await_log("node 4 was removed from the cluster")
        removed = cluster.nodes.pop(4)
        removed.kill()
        for port in removed.peer, removed.client, removed.http, removed.kafka:
            self.addCleanup(port.holder.close)
        self.add()
        self.await_log(f"peer_connected peer=4 address={self.port}")


class Setup(Case):
    def refuses(self, settings):
        with harness.Cluster(1, {**SMALL, **settings}) as cluster:
            done = execute(harness.program(), "serve", "--config", cluster.nodes[1].config)
        self.assertNotEqual(done.returncode, 0)
        return done.stderr

    def test_files(self):
        """tls: a node does not start with unusable files or half a configuration"""
        loose = self.authority.issue("loose")
        os.chmod(loose.key, 0o604)
        self.assertIn("other users have access to the private key", self.refuses(loose.settings()))
        self.assertIn("does not belong", self.refuses({**self.alice.settings(), "tls.key_file": str(self.authority.key)}))
        self.assertIn("No such file", self.refuses({**self.alice.settings(), "tls.ca_file": "/nonexistent"}))
        self.assertIn("tls.cert_file", self.refuses({"tls.require_client_cert": True}))

    def test_allow_insecure(self):
        """tls: only required client certificates replace network.allow_insecure"""
        settings = {**self.alice.settings(), "network.client_address": "192.0.2.1:9192"}
        self.assertIn("network.allow_insecure", self.refuses(settings))
        with harness.Cluster(1, {**settings, "tls.require_client_cert": True}) as cluster:
            self.succeeds(harness.program(), "config", "check", cluster.nodes[1].config)

    def test_plaintext_node(self):
        """tls: a client does not fall back to plaintext, and both ends say why"""
        with harness.Cluster(1, SMALL) as cluster:
            cluster.start()
            node = cluster.nodes[1]
            with self.logs(node, "the client speaks TLS"):
                self.assertRegex(cluster.type("topic", "list", *self.alice.options()).stderr, "TLS handshake failed.* uses? TLS")
            with self.logs(node, "seems to use TLS"), self.assertRaises(OSError):
                connect(node.peer, self.alice.context())
