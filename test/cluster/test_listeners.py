# SPDX-License-Identifier: Apache-2.0
"""Named Kafka listeners, OAUTHBEARER and reauthentication on real nodes."""

import contextlib
import hmac
import json
import signal
import socket
import ssl
import struct
import subprocess
import tempfile
import time
import unittest
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import certificates
import harness
import oauth
import test_auth
import wire
from test_tls import SMALL, connect, execute

PARALLEL_COUNT = 3
METADATA, SASL_HANDSHAKE, SASL_AUTHENTICATE = 3, 17, 36


class Refused(OSError):
    """The node has responded with an error code. If it only closes the connection, that is a ConnectionError."""


class Client(contextlib.AbstractContextManager):
    """A Kafka client that can only log in and list topics."""

    def __init__(self, port, context=None):
        self.socket, self.lifetime_ms = connect(port, context), None
        self.input = self.socket.makefile("rb")

    def __exit__(self, *_):
        self.input.close()
        self.socket.close()

    def call(self, key, body):
        self.socket.sendall(struct.pack(">ihhih", 10 + len(body), key, 1, 0, 0) + body)
        if not (size := self.input.read(4)):
            raise ConnectionError("closed")
        response = self.input.read(int.from_bytes(size, "big"))[4:]
        if key != METADATA and response[:2] != bytes(2):
            raise Refused(f"error {response[1]}: {response[2:].decode(errors='replace')}")
        return response

    def metadata(self):
        return self.call(METADATA, struct.pack(">i", -1))

    def handshake(self, mechanism):
        self.call(SASL_HANDSHAKE, struct.pack(">h", len(mechanism)) + mechanism.encode())

    def exchange(self, message):
        response = self.call(SASL_AUTHENTICATE, struct.pack(">i", len(message.encode())) + message.encode())
        self.lifetime_ms = int.from_bytes(response[-8:], "big")
        return response[8:-8].decode()

    def bearer(self, token, header="n,,"):
        self.handshake("OAUTHBEARER")
        self.exchange(f"{header}\1auth=Bearer {token}\1extension=ignored\1\1")
        return self.lifetime_ms

    def scram(self, user):
        self.handshake("SCRAM-SHA-256")
        test_auth.scram(self.exchange, user)


def wait_finding(cluster, text, *options):
    harness.wait_for(f"why says '{text}'", lambda: text in cluster.type("why", "--json", *options).stdout)


class Addresses(unittest.TestCase):
    def test_changes(self):
        """listeners: clients get the addresses of their own listener, also after a node has changed or dropped it"""
        ports = {number: harness.Port() for number in (1, 2, 3)}
        cluster = self.enterContext(
            harness.Cluster(
                3,
                with_proxy=False,
                settings=SMALL
                | {
                    "network.kafka_listeners": lambda node: [
                        {"name": "outside", "address": "127.0.0.1:0"},
                        {"name": "out", "address": str(ports[node.number])},
                    ]
                },
            )
        )

        def expect(address, brokers):
            def listed():
                listing = json.loads(execute("kcat", "-LJ", "-b", address).stdout or "{}")
                return {broker["id"]: broker["name"] for broker in listing.get("brokers", [])}

            harness.wait_for(f"{address} lists {brokers}", lambda: listed() == {number: str(one) for number, one in brokers.items()})

        cluster.start()
        expect(ports[1], ports)
        self.assertNotIn("listener_missing", cluster.type("why", "--json").stdout)
        moved = f"localhost:{ports[3].number}"
        for number, listeners in {2: [], 3: [{"name": "out", "address": str(ports[3]), "advertised_address": moved}]}.items():
            cluster.kill(number)
            cluster.nodes[number].environment["PYRALOG_NETWORK_KAFKA_LISTENERS"] = json.dumps(listeners)
            cluster.launch(number)
        expect(cluster.nodes[1].kafka, {number: node.kafka for number, node in cluster.nodes.items()})
        expect(ports[1], {1: ports[1], 3: moved})
        wait_finding(cluster, "the listener 'outside', whose clients cannot use the partitions that node 3 leads")

    def test_localhost(self):
        """listeners: a node on 127.0.0.1 serves a client for which localhost is ::1"""
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError:
            self.skipTest("this machine has no IPv6")
        cluster = self.enterContext(harness.Cluster(1, with_proxy=False))
        cluster.start()
        self.assertIn("1 brokers", execute("kcat", "-L", "-m", "60", "-b", f"[::1]:{cluster.nodes[1].kafka.number}").stdout)

    def test_quota_of_client_id(self):
        """listeners: without logins, a quota for a client id applies and is visible, and one for a user gets a warning"""
        cluster = self.enterContext(harness.Cluster(1, with_proxy=False, settings=SMALL))
        cluster.start()
        self.assertIn("no effect without auth.enabled", cluster.type("user", "quota", "--requests=1", "ann").stderr)
        self.assertIn("USER is empty", cluster.type("user", "quota", "--requests=1", "").stderr)
        cluster.type("user", "quota", "--client-id=reports", "--requests=1", "").check_returncode()

        def is_reported():
            execute("kcat", "-L", "-b", cluster.nodes[1].kafka, "-Xclient.id=reports")
            done = cluster.type("why", "--json")
            return done.returncode == 0 and "client id 'reports'" in done.stdout

        harness.wait_for("a warning about the quota", is_reported)
        with urllib.request.urlopen(f"http://{cluster.nodes[1].http}/metrics", timeout=60) as page:
            self.assertRegex(page.read().decode(), r"\npyralog_quota_throttled_seconds_total [0.]*[1-9]")

    def test_no_keys(self):
        """oauth: why reports a node that has no keys"""
        password = self.enterContext(tempfile.NamedTemporaryFile("w"))
        print(test_auth.password_of("admin"), file=password, flush=True)
        cluster = self.enterContext(
            harness.Cluster(
                1,
                with_proxy=False,
                settings=SMALL
                | {
                    "auth.enabled": True,
                    "auth.admin_password_file": password.name,
                    "auth.oauth.issuer": "a",
                    "auth.oauth.audience": "b",
                    "auth.oauth.jwks_url": "missing.json",
                },
            )
        )
        cluster.start()
        wait_finding(cluster, "OAuth logins fail", "--user=admin", f"--password-file={password.name}")

    def test_temporary(self):
        """listeners: dev --temporary refuses to share a listener's port, names its profile, and stops on SIGHUP"""
        words = ["env", "--default-signal=HUP", harness.program(), "dev", "--temporary"]
        self.assertIn(
            "cannot share", execute(*words, "--nodes=2", '--set=network.kafka_listeners=[{"name":"a","address":"127.0.0.1:1"}]').stderr
        )
        node = self.enterContext(subprocess.Popen([*words, "--secure"], stdout=subprocess.PIPE))
        self.addCleanup(node.kill)
        profile = Path(json.loads(node.stdout.readline())["profile"])
        self.assertTrue(profile.exists())
        node.send_signal(signal.SIGHUP)
        self.assertEqual((node.wait(120), profile.exists()), (0, False))

    def test_namespaces(self):
        """listeners: a producer and a consumer group work from two networks that cannot reach each other's addresses"""
        words = ["unshare", "--user", "--map-root-user", "--net", "--mount-proc", "--pid", "--fork", "--kill-child", "sh", "-ec"]
        setup = """mount -t tmpfs none /run; ip link set lo up
            for n in 1 2; do
                touch /run/net$n; unshare --net=/run/net$n ip link add eth0 type veth peer name veth$n netns 1
                nsenter --net=/run/net$n sh -ec "ip address add 10.0.$n.2/24 dev eth0; ip link set eth0 up"
                ip address add 10.0.$n.1/24 dev veth$n; ip link set veth$n up
            done"""
        if execute(*words, setup).returncode != 0:
            self.skipTest("cannot create network namespaces")
        script = (
            setup
            + r"""
            for n in 1 2; do
                "$0" serve "$@" --set=node.node_id=$n --set=node.data_dir=data$n --set=network.kafka_address=10.0.1.1:900$n \
                    --set=network.kafka_listeners='[{"name": "two", "address": "10.0.2.1:800'$n'"}]' >&2 &
            done
            until "$0" topic describe orders >&2; do kill -0 $!; "$0" topic create orders -p 2 >&2 || sleep 0.1; done
            for client in "net1 kcat -b 10.0.1.1:9001" "net2 kcat -b 10.0.2.1:8001"; do
                until nsenter --net=/run/$client -L | grep -c 'leader [12]' | grep -qx 2; do sleep 0.1; done
                for partition in 0 1; do
                    echo ${client%% *} | nsenter --net=/run/$client -P -t orders -p $partition -X enable.idempotence=true
                done
            done
            nsenter --net=/run/$client -G readers -c 4 -X auto.offset.reset=earliest orders"""
        )
        settings = SMALL | {"node.cluster_nodes": "1,2", "network.allow_insecure": "true", "log.level": "warning"}
        done = subprocess.run(
            [*words, script, harness.program(), *(f"--set={key}={value}" for key, value in settings.items())],
            capture_output=True,
            text=True,
            cwd=self.enterContext(tempfile.TemporaryDirectory()),
            timeout=200,
            check=False,
        )
        self.assertEqual(sorted(done.stdout.split()), ["net1", "net1", "net2", "net2"], done.stderr)

    def test_invalid(self):
        """listeners: a node does not start with settings that are incomplete or less secure than they look"""

        def check(message, *settings):
            self.assertIn(
                message,
                execute(harness.program(), "serve", "--set=node.data_dir=/dev/null/x", *(f"--set={one}" for one in settings)).stderr,
            )

        for message, changes in {
            "name must": [{"name": "a,b"}],
            "same name": [{}, {}],
            "address must be": [{"address": "ipc:///a"}],
            "clients can reach": [{"address": "0.0.0.0:1"}],
            "allow_insecure": [{"address": "10.0.0.1:1"}],
            "already listens": [{"address": "127.0.0.1:9092"}],
            "too long": [{"name": name * 250} for name in "abcd"],
            "text fields": [{"client_auth": True}],
            "unknown key 'tls'": [{"tls": True}],
            "security_protocol must": [{"security_protocol": "TLS"}],
            "client_auth must": [{"client_auth": "yes"}],
            "mechanisms must": [{"mechanisms": "PLAIN,GSSAPI"}],
            "needs auth.enabled": [{"mechanisms": "PLAIN"}],
            "TLS needs": [{"security_protocol": "SSL"}],
            "certificates need": [{"client_auth": "required"}],
            "needs ca_file": [{"cert_file": "a", "key_file": "b", "client_auth": "required"}],
        }.items():
            check(message, "network.kafka_listeners=" + json.dumps([{"name": "a", "address": "127.0.0.1:0"} | one for one in changes]))
        for message, protocol in {"mechanisms needs": "PLAINTEXT", "OAUTHBEARER needs": "SASL_PLAINTEXT"}.items():
            listener = {"name": "a", "address": "127.0.0.1:0", "mechanisms": "OAUTHBEARER", "security_protocol": protocol}
            check(message, "auth.enabled=true", f"network.kafka_listeners={json.dumps([listener])}")
        check("starts with https", "auth.oauth.jwks_url=http://a.example/keys")


class Logins(test_auth.Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.directory = cls.authority.directory
        cls.keys = {bits: oauth.Key(cls.directory, f"key{bits}", bits) for bits in (256, 384, 521, 1024, 2048)}
        cls.key = cls.keys[2048]
        cls.issuer = cls.enterClassContext(oauth.Issuer(list(cls.keys.values()), cls.authority.issue("issuer")))
        cls.partner = certificates.Authority(cls.directory, "partner")
        own = cls.partner.issue("listener")
        listeners = {
            "open": {"security_protocol": "PLAINTEXT"},
            "scram": {"security_protocol": "SASL_PLAINTEXT"},
            "tokens": {"mechanisms": "OAUTHBEARER"},
            "partner": {
                "security_protocol": "SSL",
                "client_auth": "required",
                "ca_file": own.ca,
                "cert_file": own.cert,
                "key_file": own.key,
            },
        }
        cls.ports = {name: harness.Port() for name in listeners}
        cls.start(
            cls.issuer.settings
            | {
                "auth.reauthenticate_ms": "2h",
                "network.kafka_listeners": [
                    {"name": name, "address": str(cls.ports[name]), **fields} for name, fields in listeners.items()
                ],
            },
            has_tls=True,
        )

    def client(self, name=None, context=None):
        return self.enterContext(Client(self.ports[name], context) if name else Client(self.node.kafka, self.context))

    def grant(self, user, topic):
        self.add(test_auth.allow(user, test_auth.READ, test_auth.TOPIC, topic), topic=topic)

    def test_plaintext(self):
        """listeners: without SASL a client is ANONYMOUS under the ACLs, and without TLS it cannot send a secret"""
        self.grant("ANONYMOUS", "public")
        self.add(topic="private")
        listing = self.client("open").metadata()
        self.assertEqual((b"public" in listing, b"private" in listing), (True, False))
        self.assertRaises(ConnectionError, self.client("scram").metadata)
        for mechanism in ("PLAIN", "OAUTHBEARER"):
            self.assertRaisesRegex(Refused, "error 33", self.client("scram").handshake, mechanism)

    def test_certificates(self):
        """listeners: a listener has its own certificate and authority, and reloads them"""
        guest = self.partner.issue("guest")
        self.grant("CN=guest,O=test", "shared")
        self.assertIn(b"shared", self.client("partner", guest.context()).metadata())
        for name, context in [
            ("partner", ssl.create_default_context(cafile=guest.ca)),
            ("partner", certificates.Identity(guest.ca, self.alice.cert, self.alice.key).context()),
            ("tokens", self.alice.context()),
        ]:
            with self.assertRaises(OSError):
                self.client(name, context).metadata()
        self.assertRaisesRegex(Refused, "error 33", self.client("tokens", self.context).scram, "admin")
        self.partner.issue("listener", host="IP:127.0.0.1,DNS:renewed")
        self.node.signal(signal.SIGHUP)
        harness.wait_for("the new certificate", lambda: "renewed" in str(self.client("partner", guest.context()).socket.getpeercert()))

    def test_valid_tokens(self):
        """oauth: a token of each algorithm logs its user in, but not on the native port"""
        self.grant("ann", "orders")
        tokens = [self.key.token({"alg": f"{kind}{bits}"}) for kind in ("RS", "PS") for bits in (256, 384, 512)]
        tokens += [self.keys[bits].token() for bits in (256, 384, 521)]
        for token in [*tokens, self.key.token(aud=["other", "pyralog"], nbf=time.time() + 30, groups="x" * 11000)]:
            client = self.client("tokens", self.context)
            self.assertIn(client.bearer(token, "n,a=ann,"), range(3_000_000, 3_600_001))
            self.assertIn(b"orders", client.metadata())
        self.audited(event="login", user="ann", text="OAUTHBEARER")
        with (
            wire.Client(str(self.node.client), 60, context=self.context) as native,
            self.assertRaisesRegex(wire.WireError, "unsupported SASL"),
        ):
            native.call("LOGIN", mechanism="OAUTHBEARER", message=f"n,,\1auth=Bearer {self.keys[256].token()}\1\1")

    def test_invalid_tokens(self):
        """oauth: unsigned, expired, foreign and malformed tokens are refused"""
        token, forger = self.key.token, oauth.Key(self.directory, "forger")
        header, claims, signature = token().split(".")

        def signed_as(algorithm, ending):
            return f"{oauth.encode({'alg': algorithm, 'kid': self.key.name})}.{claims}{ending}"

        digest = hmac.digest(self.key.public["n"].encode(), signed_as("HS256", "").encode(), "sha256")
        cases = {
            "not a signed JWT": [
                "",
                "..",
                "a.b.c",
                "é.é.é",
                signed_as("none", "."),
                token(sub="ann\0x"),
                token(groups="x" * 12500),
                f"{header}.{oauth.encode(b'[' * 9000)}.AAAA",
            ],
            "RSA or ECDSA": [
                signed_as("none", ".AAAA"),
                signed_as(5, ".AAAA"),
                signed_as("HS256", "." + oauth.encode(digest)),
                token({"crit": ["x"]}),
            ],
            "signature is wrong": [
                forger.token({"kid": "key256", "jwk": forger.public}),
                signed_as("PS256", ".AAAA"),
                f"{header}.{token(sub='bob').split('.')[1]}.{signature}",
            ],
            "has no key": [forger.token(), forger.token({"kid": self.key.name}), self.keys[1024].token(), token({"kid": None})],
            "expired": [token(exp=time.time() - 1), token(exp=None), token(exp="never")],
            "not valid yet": [token(nbf=time.time() + 900)],
            "auth.oauth.issuer": [token(iss="other"), token(iss=None)],
            "audience": [token(aud="other"), token(aud=[1, "x"]), token(aud=None)],
            "user name": [token(sub=user) for user in (None, "x" * 256, "admin", "*", "ANONYMOUS", "a\nb")],
            "authorization id": [token(sub="bob")],
        }
        with ThreadPoolExecutor(20) as pool:
            results = [(reason, pool.submit(self.outcome, one)) for reason, tokens in cases.items() for one in tokens]
        for reason, result in results:
            self.assertRegex(result.result(), f"(?s)error 58.*{reason}")

    def outcome(self, token):
        """Log in as a real client does, which retries if the connection closes."""

        def attempt():
            try:
                with contextlib.suppress(ConnectionError), Client(self.node.kafka, self.context) as client:
                    return client.bearer(token, "n,a=ann,") and "accepted"
            except Refused as error:
                return str(error)

        return harness.wait_for("the outcome of a login", attempt)

    def test_issuer(self):
        """oauth: while the issuer fails or hangs, only a login with a new key waits"""
        client, token, new = self.client(), self.key.token(), oauth.Key(self.directory, "new")
        client.bearer(token)
        self.addCleanup(self.issuer.is_responsive.set)
        self.issuer.status = 503
        self.issuer.keys.append(new)
        waiting = self.enterContext(ThreadPoolExecutor()).submit(self.outcome, new.token())
        harness.wait_for("a failed fetch", lambda: "HTTP status 503" in self.node.log.read_text())
        self.issuer.is_responsive.clear()
        count = self.issuer.request_count
        harness.wait_for("another fetch", lambda: self.issuer.request_count > count)
        for one in (client, self.client()):
            one.bearer(token)
            one.metadata()
        self.assertFalse(waiting.done())
        self.issuer.status = 200
        self.issuer.is_responsive.set()
        self.assertEqual(waiting.result(), "accepted")

    def test_expiry(self):
        """oauth: after its token has expired, a connection can only reauthenticate (ACC-5)"""
        for seconds in (1, 4, 16, 64):
            with contextlib.suppress(Refused):
                token = self.key.token(exp=time.time() + seconds)
                lifetimes_ms = [(renewed := self.client()).bearer(token), (expired := self.client()).bearer(token)]
                break
        time.sleep(max(lifetimes_ms) / 1000 + 0.01)
        self.assertRaises(ConnectionError, expired.metadata)
        self.assertIn(renewed.bearer(self.key.token(exp=1e30)), range(7_000_000, 7_200_001))
        renewed.metadata()
        self.assertRaisesRegex(Refused, "error 58", renewed.bearer, self.key.token(sub="bob"))

    def test_expiry_under_quota(self):
        """oauth: a connection that a quota pauses beyond the end of its login can still reauthenticate"""
        self.add({"kind": test_auth.QUOTA, "user": "slow", "type": 2, "number": 2})
        lifetimes = iter(range(2, 1000, 2))

        def outlives_login():
            with contextlib.suppress(OSError), Client(self.node.kafka, self.context) as client:
                end = client.bearer(self.key.token(sub="slow", exp=time.time() + next(lifetimes))) / 1000 + time.monotonic()
                while time.monotonic() < end + 0.01:
                    client.metadata()
                return client.metadata() and client.bearer(self.key.token(sub="slow"))

        harness.wait_for("a late reauthentication", outlives_login)

    def test_reauthentication(self):
        """listeners: reauthentication with SCRAM keeps the user and the mechanism, and the login can still be revoked"""
        self.add(*test_auth.credentials("cy"))
        clients = []
        for _ in range(4):
            clients.append(client := self.client("scram"))
            client.scram("cy")
            client.scram("cy")
            client.metadata()
        self.assertRaisesRegex(Refused, "error 58", clients[0].scram, "admin")
        self.assertRaisesRegex(Refused, "error 34", clients[1].handshake, "SCRAM-SHA-512")
        self.assertRaisesRegex(Refused, "error 34", clients[2].exchange, "n,,n=cy,r=abc")
        clients[3].handshake("SCRAM-SHA-256")
        clients[3].exchange("n,,n=nobody,r=abc")
        self.add(*test_auth.credentials("cy"))
        self.assertRaises(ConnectionError, clients[3].metadata)
