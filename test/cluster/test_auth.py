# SPDX-License-Identifier: Apache-2.0
"""Logins, ACLs, quotas and the audit log on real nodes, with kcat and with an independent SCRAM client."""

import base64
import contextlib
import functools
import gzip
import hashlib
import hmac
import json
import os
import re
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import harness
import test_tls
import wire
from test_tls import connect, execute, read_all

CREDENTIAL, QUOTA, ACL = 1, 2, 3
TOPIC, GROUP = 2, 3
READ, WRITE, DELETE = 3, 4, 6
HASHES = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}


def password_of(user):
    return f"the-password-of-{user}"


@functools.cache
def keys_of(mechanism, password, salt, iterations):
    """Return SCRAM's client key, stored key and server key."""
    name = HASHES[mechanism]
    salted = hashlib.pbkdf2_hmac(name, password.encode(), salt, iterations)
    client_key = hmac.digest(salted, b"Client Key", name)
    return client_key, hashlib.new(name, client_key).digest(), hmac.digest(salted, b"Server Key", name)


def scram(exchange, user, mechanism="SCRAM-SHA-256", password=None):
    """Log in through @exchange, which sends a message and returns the reply."""
    first = f"n={user},r={os.urandom(8).hex()}"
    challenge = exchange("n,," + first)
    fields = dict(field.split("=", 1) for field in challenge.split(","))
    client_key, stored_key, server_key = keys_of(mechanism, password or password_of(user), base64.b64decode(fields["s"]), int(fields["i"]))
    signed = f"{first},{challenge},c=biws,r={fields['r']}".encode()
    proof = bytes(a ^ b for a, b in zip(client_key, hmac.digest(stored_key, signed, HASHES[mechanism])))
    final = exchange(f"c=biws,r={fields['r']},p={base64.b64encode(proof).decode()}")
    assert final == "v=" + base64.b64encode(hmac.digest(server_key, signed, HASHES[mechanism])).decode(), final


def credentials(user):
    for number, mechanism in enumerate(HASHES, 1):
        salt = os.urandom(16)
        keys = (salt, *keys_of(mechanism, password_of(user), salt, 4096)[1:])
        texts = dict(zip(["salt", "stored_key", "server_key"], (key.decode(errors="surrogateescape") for key in keys)))
        yield {"kind": CREDENTIAL, "user": user, "type": number, "number": 4096, **texts}


def allow(user, operation, resource, name):
    return {"kind": ACL, "user": user, "type": resource, "name": name, "pattern": 3, "operation": operation, "permission": 3, "host": "*"}


class Case(test_tls.Case):
    context = None

    @classmethod
    def start(cls, settings, has_tls, audit_file="audit.log"):
        secret = cls.authority.directory / "admin.password"
        secret.touch(0o600)
        secret.write_text(password_of("admin") + "\n")
        settings |= {"auth.enabled": True, "auth.admin_password_file": str(secret), "log.audit_file": audit_file}
        if has_tls:
            cls.cluster, cls.context = cls.configure(1, settings), cls.alice.context()
        else:
            cls.cluster = cls.enterClassContext(harness.Cluster(1, test_tls.SMALL | settings))
        cls.node = cls.cluster.nodes[1]
        cls.cluster.launch()

        def is_up():
            cls.node.must_run()
            with contextlib.suppress(OSError, wire.WireError), cls.log_in("admin") as admin:
                return admin.call("ACCESS_LIST")
            return None

        harness.wait_for("the node is the controller", is_up)

    @classmethod
    def log_in(cls, user, messages=None):
        client = wire.Client(str(cls.node.client), 60, context=cls.context)

        def exchange(message):
            (messages if messages is not None else []).append(message)
            return client.call("LOGIN", mechanism="SCRAM-SHA-256", message=message)[0]["reply"]

        scram(exchange, user)
        return client

    def add(self, *entries, topic=None):
        with self.log_in("admin") as admin:
            admin.call("ACCESS_ALTER", changes=entries, timeout_ms=30000)
            if topic:
                admin.call("TOPIC_CREATE", name=topic, partition_count=1, timeout_ms=30000)

    def kcat(self, user, mechanism, *words, password=None):
        options = {
            "security.protocol": "SASL_SSL" if self.context else "SASL_PLAINTEXT",
            "ssl.ca.location": self.alice.ca,
            "sasl.mechanism": mechanism,
            "sasl.username": user,
            "sasl.password": password or password_of(user),
            "fetch.wait.max.ms": 10,
        }
        return ["kcat", "-b", self.node.kafka_address, *(f"-X{key}={value}" for key, value in options.items()), *words]

    def audited(self, **wanted):
        """Wait for an audit event whose fields contain the @wanted texts."""

        def find():
            lines = (self.node.directory / "audit.log").read_text().split("\n")[:-1]
            return any(all(text in event.get(name, "") for name, text in wanted.items()) for event in map(json.loads, lines))

        harness.wait_for(f"the audit log has {wanted}", find, 30)


class WithTls(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.start({}, has_tls=True)
        cls.silent = cls.enterClassContext(connect(cls.node.kafka, test_tls.ssl.create_default_context(cafile=cls.alice.ca)))

    @classmethod
    def tearDownClass(cls):
        logs = cls.node.log.read_text(errors="replace") + (cls.node.directory / "audit.log").read_text()
        assert "the-password" not in logs

    def test_kcat(self):
        """auth: kcat logs in with each mechanism, and may do what the ACLs allow"""
        self.add(*credentials("ann"), allow("ann", WRITE, TOPIC, "orders"), topic="orders")
        self.add(topic="hidden")
        for mechanism in [*HASHES, "PLAIN"]:
            self.succeeds(*self.kcat("ann", mechanism, "-P", "-t", "orders", "-Xenable.idempotence=true"), lines=mechanism + "\n")
            self.audited(event="login", user="ann", text=mechanism)
        listing = self.succeeds(*self.kcat("ann", "PLAIN", "-L"))
        self.assertEqual(("orders" in listing, "hidden" in listing), (True, False))
        self.assertIn("Topic authorization failed", execute(*self.kcat("ann", "PLAIN", "-C", "-e", "-t", "orders")).stderr)
        self.audited(event="access_denied", user="ann", text="'read' on topic 'orders'")

        self.add(allow("ann", READ, TOPIC, "orders"))
        self.audited(event="access_change", user="admin", text="set: allow ann to read topic 'orders'")
        self.audited(event="change", user="admin", text="topic_create 'orders'")
        self.assertEqual(self.succeeds(*self.kcat("ann", "PLAIN", "-C", "-e", "-t", "orders")).split(), [*HASHES, "PLAIN"])

    def test_audit_of_many_changes(self):
        """auth: the audit log has every change of a large request"""
        names = {f"bulk{number}" for number in range(4096)}
        entries = [allow("bulk", READ, TOPIC, name) for name in names]
        self.add(*entries)
        harness.wait_for(
            "the audit log has all ACLs",
            lambda: names == set(re.findall(r"set: allow bulk to read topic '(\w+)'", (self.node.directory / "audit.log").read_text())),
            30,
        )
        self.add(*(entry | {"is_deletion": True} for entry in entries))

    def test_wrong_password(self):
        """auth: a wrong password is refused, with the same words as an unknown user"""
        for user, mechanism in ("admin", "PLAIN"), ("nobody", "SCRAM-SHA-512"):
            done = execute(*self.kcat(user, mechanism, "-C", "-t", "orders", password="the-password-is-wrong"))
            self.assertIn("wrong user name, password or token", done.stderr)
        self.audited(event="login_failed", text="for user 'admin'")

    def test_crowd(self):
        """auth: 500 clients from one address all log in at their first attempt, 100 at a time"""
        anonymous = test_tls.ssl.create_default_context(cafile=self.alice.ca)

        def log_in(number):
            with wire.Client(str(self.node.client), 60, context=anonymous, source="127.0.0.2") as client:
                if number < 250:
                    client.call("LOGIN", mechanism="PLAIN", message=f"\0eve\0{password_of('eve')}")
                else:
                    scram(lambda message: client.call("LOGIN", mechanism="SCRAM-SHA-256", message=message)[0]["reply"], "eve")

        self.add(*credentials("eve"))
        with ThreadPoolExecutor(100) as pool:
            list(pool.map(log_in, range(500)))

    def test_replay(self):
        """auth: a recorded login cannot be replayed"""
        messages = []
        self.log_in("admin", messages).close()
        with wire.Client(str(self.node.client), 60, context=self.context) as client:
            client.call("LOGIN", mechanism="SCRAM-SHA-256", message=messages[0])
            self.assertRaisesRegex(wire.WireError, "UNAUTHENTICATED", client.call, "LOGIN", message=messages[1])
            self.assertRaises(OSError, client.call, "METADATA")

    def test_certificate(self):
        """auth: the subject of a client's certificate is its user"""
        self.add(allow("CN=alice,O=test", WRITE, TOPIC, "orders-eu"), topic="orders-eu")
        produce = self.cluster.command("produce", *self.alice.options())
        self.succeeds(*produce, "orders-eu", lines="a\n")
        self.assertIn("permission denied", execute(*produce, "others", lines="a\n").stderr)

    def test_deleted_user(self):
        """auth: deleting a user closes its idle connections"""
        self.add(*credentials("bob"))
        with self.log_in("bob") as bob:
            self.add(*({**entry, "is_deletion": True} for entry in credentials("bob")))
            self.assertIn("deleted or changed", bob.response().fields["message"])

    def test_quota(self):
        """auth: a producer is slowed down to its quota, and loses nothing"""
        self.add(*credentials("cat"), allow("cat", WRITE, TOPIC, "bulk"), {"kind": QUOTA, "user": "cat", "number": 200_000}, topic="bulk")
        start = time.monotonic()
        self.succeeds(*self.kcat("cat", "PLAIN", "-P", "-t", "bulk", "-Xbatch.size=20000"), lines=("x" * 999 + "\n") * 500)
        self.assertGreater(time.monotonic() - start, 1.3)
        self.assertEqual(len(self.succeeds(*self.kcat("admin", "PLAIN", "-C", "-e", "-t", "bulk")).split()), 500)

    def open_log(self, user, topic):
        """Return a client of @user that addresses the only partition of @topic, and the id of its log."""
        client = self.enterContext(self.log_in(user))
        row = harness.wait_for("the topic has a leader", lambda: (row := client.partition(topic, 0))["leader"] and row)
        client.shard_key = wire.crc32c(topic.encode())
        return client, row["log"]

    def test_quota_of_many_connections(self):
        """auth: many connections together get only their user's byte quotas, for native and Kafka writes and for reads"""
        batch, count, rate = wire.batch_of([bytes(20_000)]), 20, 160_000

        def produce(client):
            client.call("PRODUCE", batch, log=log, acks=2, timeout_ms=30000, token=-1, expected_end=-1)

        def fetch(client):
            while not client.call("FETCH", log=log, bytes_max=1, level=1)[1]:
                pass

        def ask_kafka(connection, key, version, body):
            connection.sendall(struct.pack(">ihhih", 10 + len(body), key, version, 0, -1) + body)
            with connection.makefile("rb") as source:
                return source.read(int.from_bytes(source.read(4), "big"))

        def open_kafka():
            connection, plain = self.enterContext(connect(self.node.kafka, self.context)), f"\0fox\0{password_of('fox')}".encode()
            ask_kafka(connection, 17, 1, b"\0\5PLAIN")
            ask_kafka(connection, 36, 0, struct.pack(">i", len(plain)) + plain)
            return connection, 0, 3, struct.pack(">hhiih4siii", -1, -1, 30000, 1, 4, b"many", 1, 0, len(batch)) + batch

        def open_native(client_count):
            return wire.connect_many(client_count, lambda: self.open_log("fox", "many")[0])

        def check_throttled(calls):
            start = time.monotonic()
            with ThreadPoolExecutor(count) as pool:
                list(pool.map(lambda call: call[0](*call[1:]), calls))
            self.assertGreater(time.monotonic() - start, (count - 1) * len(batch) / rate - 1)

        self.add(
            *credentials("fox"),
            allow("fox", WRITE, TOPIC, "many"),
            allow("fox", READ, TOPIC, "many"),
            *({"kind": QUOTA, "user": "fox", "type": kind, "number": rate} for kind in (0, 1)),
            topic="many",
        )
        log = self.open_log("fox", "many")[1]
        kafka_writes = [(ask_kafka, *open_kafka()) for _ in range(count // 2)]
        check_throttled(kafka_writes + [(produce, client) for client in open_native(count // 2)])
        check_throttled([(fetch, client) for client in open_native(count)])
        self.assertEqual(len(self.succeeds(*self.kcat("admin", "PLAIN", "-C", "-e", "-t", "many", "-f", "%o ")).split()), count)

    def test_waiting_fetch(self):
        """auth: a waiting fetch returns no records after its ACL is deleted"""
        acl = allow("gus", READ, TOPIC, "news")
        self.add(*credentials("gus"), acl, topic="news")
        gus, log = self.open_log("gus", "news")
        gus.send("FETCH", log=log, bytes_min=1, bytes_max=1000, wait_ms=60000, level=1)
        gus.call("PING")
        self.add(acl | {"is_deletion": True})
        harness.wait_for("the ACL is gone", lambda: gus.ask("FETCH", log=log)[0]["error"])
        self.succeeds(*self.kcat("admin", "PLAIN", "-P", "-t", "news"), lines="secret\n")
        response = gus.response()
        self.assertEqual(response.payload, b"")
        self.assertIn("permission denied", response.fields["message"])

    def test_quota_of_compressed_batches(self):
        """auth: a batch of 4 KB that expands to 4 MB uses 500 KB of a quota"""
        self.add(*credentials("dog"), allow("dog", WRITE, TOPIC, "zeros"), {"kind": QUOTA, "user": "dog", "number": 200_000}, topic="zeros")
        batch = wire.seal(gzip.compress(wire.encode_records([bytes(4_130_000)])), 1, 0, attributes=1)
        with self.log_in("dog") as client:
            start = time.monotonic()
            client.ask("PRODUCE", batch, acks=2, timeout_ms=5000)
            client.call("PING")
        self.assertGreater(time.monotonic() - start, 1.3)

    def test_z_deadline(self):
        """auth: a client that does not log in is disconnected"""
        self.assertEqual(read_all(self.silent), b"")
        harness.wait_for("the reason is logged", lambda: "did not log in in time" in self.node.log.read_text())


class StalledAuditLog(Case):
    def test_floods(self):
        """auth: a stalled audit log loses no change, counts the other lines that it drops, and lets no event crowd out another"""
        pipe = self.authority.directory / "audit.pipe"
        os.mkfifo(pipe)
        source = self.enterContext(open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0))
        self.start({"storage.shards": 1, "log.level": "info"}, has_tls=False, audit_file=str(pipe))
        self.add(*credentials("ann"), *credentials("bob"), allow("bob", DELETE, TOPIC, "orders"), topic="orders")
        ann, bob, admin = (self.enterContext(self.log_in(user)) for user in ("ann", "bob", "admin"))
        trim = {
            "log": harness.wait_for("the topic has a leader", lambda: (row := admin.partition("orders", 0))["leader"] and row["log"]),
            "timeout_ms": 30000,
        }

        def flood(client):
            for _ in range(250):
                client.send("LOG_TRIM", **trim)
            return [client.response().fields for _ in range(250)]

        ann.call("TOPIC_CREATE", name="__offsets", timeout_ms=30000)  # Needs no ACL, so it must not add to the backlog.
        refusals = sum("permission denied" in response["message"] for _ in range(8) for response in flood(ann))
        responses = []
        for client in (bob, admin):  # A superuser can still make changes when others are refused.
            responses += flood(client)
            self.assertEqual(responses[-1]["error"], 0)
            while not any("audit log" in response["message"] for response in responses[-250:]):
                self.assertLess(len(responses), 20000)
                responses += flood(client)
        changes = sum(response["error"] == 0 for response in responses)
        self.assertGreater(min(refusals, changes), 1000)
        with wire.Client(str(self.node.client), 60) as guesser:
            guesser.ask("LOGIN", mechanism="SCRAM-SHA-256", message="malformed")
        text = bytearray()

        def counts():
            while piece := source.read(1 << 16):
                text.extend(piece)
            events = list(map(json.loads, text.split(b"\n")[:-1]))
            return (
                sum(event.get("text", "").startswith("delete_records") for event in events),
                sum(event.get("lines", 1) for event in events if "access_denied" in (event["event"], event.get("about"))),
                sum(event["event"] == "login_failed" for event in events),
            )

        harness.wait_for(
            f"the log has {changes} changes, {refusals} refusals and a failed login", lambda: counts() == (changes, refusals, 1), 30
        )
        self.assertNotIn(b"__offsets", text)
        admin.call("LOG_TRIM", **trim)


class WithoutTls(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.start({"storage.shards": 1}, has_tls=False)

    def test_mechanisms(self):
        """auth: without TLS, SCRAM works and PLAIN is not offered"""
        self.succeeds(*self.kcat("admin", "SCRAM-SHA-512", "-L"))
        done = execute(*self.kcat("admin", "PLAIN", "-C", "-t", "a"))
        self.assertIn("broker's supported mechanisms: SCRAM-SHA-256,SCRAM-SHA-512", done.stderr)

    def test_bare_messages(self):
        """auth: after version 0 of SaslHandshake, SASL messages have no Kafka header"""
        with connect(self.node.kafka) as connection, connection.makefile("rb") as source:

            def exchange(message):
                connection.sendall(struct.pack(">i", len(message)) + message)
                return source.read(int.from_bytes(source.read(4), "big"))

            self.assertEqual(exchange(struct.pack(">hhihh", 17, 0, 1, -1, 13) + b"SCRAM-SHA-256")[4:6], b"\0\0")
            scram(lambda message: exchange(message.encode()).decode(), "admin")
            self.assertIn(harness.HOST.encode(), exchange(struct.pack(">hhihi", 3, 1, 2, -1, 0)))

    def test_pending_failures(self):
        """auth: the pending failed logins of one address do not count against another in the same hash bucket"""
        hosts = [f"127.0.1.{number}" for number in range(1, 200)]
        guesser, other = next(
            (one, two) for one in hosts for two in hosts if one != two and (wire.crc32c(one.encode()) ^ wire.crc32c(two.encode())) % 64 == 0
        )
        with contextlib.ExitStack() as held:
            *guesses, client = [
                held.enter_context(wire.Client(str(self.node.client), 60, source=host)) for host in [guesser] * 16 + [other]
            ]
            for guess in guesses:
                guess.send("LOGIN", mechanism="SCRAM-SHA-256", message="malformed")
            scram(lambda message: client.call("LOGIN", mechanism="SCRAM-SHA-256", message=message)[0]["reply"], "admin")

    def test_limits(self):
        """auth: before a login, a client may send only a few small requests"""
        for port, data in (
            (self.node.client, struct.pack("<I", 5000)),
            (self.node.client, wire.encode("PING", {}) * 17),
            (self.node.client, bytes(4 * 17)),
            (self.node.kafka, struct.pack(">i", 5000)),
        ):
            with self.logs(self.node, "client_dropped .*requires a login"), connect(port) as connection:
                connection.sendall(data)
                connection.shutdown(socket.SHUT_WR)
                read_all(connection)
