# SPDX-License-Identifier: Apache-2.0
"""Logins and permissions on the HTTP port.

The routes are read from their tables in src/, so a new route is tested too. Covers protocol/http/login.c, protocol/http/users.c
and client/http_auth.c.
"""

import base64
import collections
import contextlib
import gzip
import http.client
import json
import random
import re
import select
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import certificates
import harness
import test_auth
import wire
from test_http_api import SOURCE, SPEC, check_response

SECONDS_MAX = 60
PASSWORD = "the admin's: pässword"
API = "/api/v1"
ROUTES = sorted(
    route
    for file in SOURCE.parents[1].rglob("*.c")
    for route in re.findall(r'\{"([A-Z]+)",\s+"(/[^"]*)",[^}]*?HTTP_ROUTE_', file.read_text())
)
PUBLIC = {"/", "/console/{file}", "/health", "/ready"}
# What a user without ACLs gets instead of status 403: these fields, with status 200.
FOR_ANY_USER = {
    ("GET", "/openapi.json"): {},
    ("GET", "/cluster"): {"partition_count": 0},
    ("GET", "/topics"): {"topics": []},
    ("GET", "/groups"): {"groups": []},
    ("GET", "/session"): {"cluster_operations": []},
    ("POST", "/sql"): {"rows": [[1]]},
    ("GET", "/sql/slow"): {},
    ("GET", "/transactions"): {"transactions": []},
    ("POST", "/session"): {"user": "nobody"},
    ("DELETE", "/session"): {"user": None},
}
ARGUMENTS = {
    "file": "main.js",
    "node": "2",
    "page": "status",
    "page...": "slow",
    "topic": "orders",
    "partition": "0",
    "table": "stock",
    "key...": "k",
    "group": "billing",
    "user": "victim",
    "id": "billing-1",
    "token": "ci",
    "operation": "decommission",
}
ACL = {"user": "victim", "operation": "read", "resource": "topic", "name": "orders"}
# Valid bodies, by the last segment of the path, so that only the permission can be what is missing.
BODIES = {
    "topics": {"topic": "new"},
    "records": {"value": "v"},
    "offsets": {"topic": "orders", "to": "end"},
    "{key...}": {"value": "v"},
    "multi-get": {"keys": ["k"]},
    "batch": {"changes": [{"key": "k", "value": "v"}]},
    "increment": {"key": "n"},
    "{operation}": {"node": 2},
    "redrive": {"topic": "orders"},
    "sql": {"statement": "SELECT 1"},
    "password": {"password": "stolen-password"},
    "tokens": {"name": "stolen"},
    "quotas": {"requests": 1},
    "acls": ACL,
    "delete": ACL,
}

Response = collections.namedtuple("Response", "status headers value")


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


ADMIN = basic("admin", PASSWORD)


class Secured(unittest.TestCase):
    """A cluster with TLS and authentication."""

    NODES = 2

    @classmethod
    def setUpClass(cls):
        cls.directory = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="pyralog-auth-")))
        cls.idle = {}
        cls.authority = certificates.Authority(cls.directory)
        cls.context = ssl.create_default_context(cafile=cls.authority.cert)
        files = {number: cls.authority.issue(f"node{number}", node=number).settings() for number in range(1, cls.NODES + 1)}
        cls.cluster = cls.enterClassContext(
            harness.Cluster(
                cls.NODES,
                {
                    **{key: lambda node, key=key: files[node.number][key] for key in files[1]},
                    "storage.wal.file_bytes": 4 << 20,
                    "storage.wal.files_max": 4,
                    "log.level": "debug",
                    "auth.enabled": True,
                    "log.audit_file": lambda node: str(cls.directory / f"audit{node.number}"),
                    "auth.super_users": "admin;CN=node1,O=test",  # No request may gain anything from the node's own certificate.
                    "auth.admin_password_file": str(cls.write_secret("admin", PASSWORD)),
                },
                with_proxy=False,
            )
        )
        cls.cluster.launch()
        cls.node = cls.cluster.nodes[1]

        def is_formed():
            cls.node.must_run()
            with contextlib.suppress(OSError):
                return all(cls.send("GET", "/ready", node=number).status == 200 for number in cls.cluster.nodes)
            return False

        harness.wait_for("the cluster has formed", is_formed)

    @classmethod
    def write_secret(cls, name, text):
        path = cls.directory / name
        path.touch(0o600)
        path.write_text(text + "\n", encoding="utf-8")
        return path

    @classmethod
    def connect(cls, node=1, source="127.0.0.1", context=None):
        connection = http.client.HTTPSConnection(
            str(cls.cluster.nodes[node].http), timeout=SECONDS_MAX, context=context or cls.context, source_address=(source, 0)
        )
        cls.addClassCleanup(connection.close)
        return connection

    @classmethod
    def send(cls, method, path, headers=None, body=None, **where):
        # Reuse a connection, because handshakes would take most of the time. A node closes it after 10 idle seconds.
        key = (threading.get_ident(), *where.items())
        connection, used = cls.idle.pop(key, (None, 0))
        connection = connection if connection and time.monotonic() < used + 3 else cls.connect(**where)
        connection.request(
            method,
            path,
            json.dumps(body or {}).encode() if method[0] == "P" else None,
            {"Content-Type": "application/json", **(headers or {})},
        )
        response = connection.getresponse()
        is_json = response.headers["Content-Type"] == "application/json"
        value = json.load(response) if is_json else response.read()
        cls.idle[key] = connection, time.monotonic()
        if is_json and path.startswith(API):
            check_response(method, path.removeprefix(API), response.status, value)
        return Response(response.status, response.headers, value)

    @classmethod
    def admin(cls, method, path, body=None):
        response = cls.send(method, API + path, ADMIN, body)
        assert response.status in (200, 201), f"{method} {path}: {response.value}"
        return response.value

    @classmethod
    def create_user(cls, user, *acls):
        """Return the header with which the new @user logs in."""
        cls.admin("PUT", f"/users/{user}/password", {"password": f"{user}-password"})
        for operation, resource, *name in acls:
            cls.admin("POST", "/acls", {"user": user, "operation": operation, "resource": resource, "name": name[0] if name else None})
        return basic(user, f"{user}-password")


class HttpAuth(Secured):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.admin("POST", "/topics", {"topic": "orders"})
        cls.admin("POST", "/topics", {"topic": "stock", "table": {}})
        cls.admin("POST", "/topics", {"topic": "__transaction_state"})
        cls.admin("POST", "/groups/billing/offsets", {"topic": "orders", "to": "start"})
        cls.admin("POST", "/acls", ACL)
        cls.admin("POST", "/users/victim/tokens", {"name": "ci"})

    def create_token(self, user, name):
        return self.admin("POST", f"/users/{user}/tokens", {"name": name})["token"]

    def status(self, headers, path=API + "/session", **where):
        return self.send("GET", path, headers, **where).status

    def open_session(self, headers):
        cookie, *attributes = self.send("POST", API + "/session", headers).headers["Set-Cookie"].split("; ")
        self.assertLess({"HttpOnly", "Secure", "SameSite=Strict"}, set(attributes))
        return {"Cookie": f"other=1; {cookie}"}

    def each_route(self, headers):
        for method, pattern in ROUTES:
            path = re.sub(r"\{(.*?)\}", lambda found: ARGUMENTS[found[1]], pattern)
            yield method, pattern, self.send(method, path, headers, BODIES.get(pattern.rpartition("/")[2]))

    def wait_logged(self, *parts, node=1):
        log = self.directory / f"audit{node}"
        harness.wait_for(
            f"the audit log has {parts}", lambda: any(all(part in line for part in parts) for line in log.read_text().splitlines())
        )

    def add_acls(self, user, *acls):
        """Add @acls for @user, wait until both nodes have them, and return a login."""
        for acl in acls:
            self.admin("POST", "/acls", {"user": user, "resource": "topic", **acl})
        login = bearer(self.create_token(user, "last"))
        harness.wait_for("the nodes have the ACLs", lambda: all(self.status(login, node=node) == 200 for node in self.cluster.nodes))
        return login

    def test_every_route_needs_a_login(self):
        """http: without a login, every route but the probes and the console's files is refused"""
        self.assertLess(
            {(method.upper(), API + path) for path, operations in SPEC["paths"].items() for method in operations}
            | {("GET", "/metrics"), ("GET", "/debug/slow")},
            {(method, path.replace("...", "")) for method, path in ROUTES},
        )
        self.assertEqual(
            [
                (method, pattern, response.status)
                for method, pattern, response in self.each_route({})
                if response.status != (200 if pattern in PUBLIC else 401)
            ],
            [],
        )
        self.assertEqual(
            [
                self.send("GET", "/status", headers).headers["WWW-Authenticate"].split()[0]
                for headers in ({}, {"Sec-Fetch-Site": "same-origin"})
            ],
            ["Basic", "Bearer"],
        )

    def test_every_route_needs_a_permission(self):
        """http: a user without ACLs is refused on every route, or gets an empty listing"""
        wrong = []
        for method, pattern, response in self.each_route(self.create_user("nobody")):
            fields = FOR_ANY_USER.get((method, pattern.removeprefix(API)))
            if response.status != (403 if fields is None and pattern not in PUBLIC else 200) or any(
                response.value[name] != value for name, value in (fields or {}).items()
            ):
                wrong.append((method, pattern, response.status, response.value))
        self.assertEqual(wrong, [])
        self.wait_logged("access_denied", "nobody", "HTTP GET /metrics")

    def test_sql(self):
        """http: SQL has the caller's permissions, and users see only their own slow queries"""

        def run(login, statement, **fields):
            return self.send("POST", API + "/sql", login, {"statement": statement, **fields}).status

        def users(login):
            return {row["user"] for row in self.send("GET", API + "/sql/slow", login).value["queries"]}

        analyst = self.create_user("analyst", ("read", "topic", "orders"), ("describe", "topic", "stock"))
        for login in analyst, bearer(self.create_token("analyst", "sql")):
            self.assertEqual([run(login, f"SELECT * FROM {name}") for name in ("orders", "stock")], [200, 403])
        for login in analyst, ADMIN:
            self.assertEqual(run(login, "WITH n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT max(i) FROM n", timeout_ms=150), 504)
        harness.wait_for("both reports", lambda: users(ADMIN) >= {"analyst", "admin"})
        self.assertEqual(users(analyst), {"analyst"})

    def test_redrive(self):
        """http: dead letters are sent back with the caller's permissions, and a refused attempt skips none"""

        def redrive():
            response = self.send("POST", API + "/groups/workers/redrive", login, {"topic": "jobs"})
            return response.status, response.value.get("sent")

        for topic in "jobs", "failed":
            self.admin("POST", "/topics", {"topic": topic})
        self.admin(
            "POST",
            "/admin/group_config_alter",
            {"group": "workers", "configs[0].name": "errors.deadletterqueue.topic.name", "configs[0].value": "failed"},
        )
        source = {"group": "workers", "topic": "jobs", "partition": "0", "offset": "0"}
        self.admin(
            "POST",
            "/topics/failed/records",
            {"value": "job", "headers": [{"key": f"__dlq.errors.{name}", "value": value} for name, value in source.items()]},
        )
        login = self.create_user(
            "operator",
            ("describe-configs", "group", "workers"),
            ("read", "group", "workers.redrive.jobs"),
            ("read", "topic", "jobs"),
            ("read", "topic", "failed"),
        )
        self.assertEqual(redrive(), (403, None))
        self.admin("POST", "/acls", {"user": "operator", "operation": "write", "resource": "topic", "name": "jobs"})
        harness.wait_for("the record is sent", lambda: redrive() == (200, 1))
        self.assertEqual(redrive(), (200, 0))

    def test_acls(self):
        """http: an ACL allows exactly its operation, until it is deleted"""
        reader = self.create_user("reader", ("read", "topic", "orders"))
        records = API + "/topics/orders/partitions/0/records"
        self.assertEqual(self.status(reader, records), 200)
        self.assertEqual(self.send("POST", API + "/topics/orders/records", reader, {"value": "v"}).status, 403)
        self.assertEqual([topic["topic"] for topic in self.send("GET", API + "/topics", reader).value["topics"]], ["orders"])
        acl = {**ACL, "user": "reader", "permission": "allow", "pattern": "literal", "host": "*"}
        self.assertIn(acl, self.admin("GET", "/acls")["acls"])
        for change, status in ({"name": "odrers"}, 404), ({"pattern": "prefix"}, 404), ({"operation": "fly"}, 400), ({}, 200):
            self.assertEqual(self.send("POST", API + "/acls/delete", ADMIN, {**acl, **change}).status, status)
        self.assertEqual(self.status(reader, records), 403)
        self.assertEqual(self.send("POST", API + "/acls", ADMIN, {"user": "reader", "name": "orders"}).status, 400)
        self.admin("PATCH", "/users/reader/quotas", {"produce_bytes": 1000, "requests": 500})
        self.admin("PATCH", "/users/reader/quotas", {"produce_bytes": 0, "fetch_bytes": 2000})
        self.assertEqual(
            [user["quotas"] for user in self.admin("GET", "/users")["users"] if user["name"] == "reader"],
            [{"fetch_bytes": 2000, "requests": 500}],
        )

    def test_acl_hosts(self):
        """http: the host of an ACL is compared with the client's address on every node, and the audit log has that address"""
        one, two = "127.0.0.21", "127.0.0.22"
        cluster, topic = {"operation": "describe", "resource": "cluster"}, {"operation": "all", "name": "orders"}
        allowed = self.add_acls("near", cluster | {"host": one}, topic | {"host": one})
        denied = self.add_acls("far", cluster, topic, *(acl | {"host": two, "permission": "deny"} for acl in (cluster, topic)))
        # The partition's leader and the controller are on another node for one of the two.
        for login in (allowed, denied):
            for node in self.cluster.nodes:
                for path in ("/topics/orders/partitions/0/records", f"/nodes/{3 - node}/status", "/acls"):
                    self.assertEqual([self.status(login, API + path, node=node, source=source) for source in (one, two)], [200, 403], path)
        cookie = self.open_session(allowed)
        self.assertEqual([self.status(cookie, "/status", source=source) for source in (one, two)], [200, 403])
        doctor = self.send("GET", API + "/doctor?seconds=1", allowed, source=one)
        self.assertEqual((doctor.status, "refused" in json.dumps(doctor.value)), (200, False))
        self.assertEqual(self.send("PATCH", API + "/topics/orders", allowed, {"retention_ms": 1 << 40}, source=one).status, 200)
        controller = self.admin("GET", "/cluster")["controller"]
        self.wait_logged('"change"', '"near"', f'"{one}:0"', "topic_alter", node=controller)
        self.wait_logged("access_denied", '"far"', f'"{two}:0"', node=controller)

    def test_claimed_address(self):
        """http: only a node can name another address (ACC-4)"""
        claimed, source = "127.0.0.23", "127.0.0.24"
        login = self.add_acls("liar", {"operation": "describe", "resource": "cluster", "host": claimed})
        forwarded = {"Authorization": f"Forwarded {claimed}:1 {login['Authorization']}"}
        headers = {**login, "X-Forwarded-For": claimed, "X-Real-IP": claimed, "Forwarded": f"for={claimed}"}
        self.assertEqual(self.status(headers, "/status", source=source), 403)
        node = certificates.Identity(self.authority.cert, self.directory / "node2.crt", self.directory / "node2.key").context()
        foreign = self.authority.issue("foreign", host="URI:pyralog://other/node/1").context()
        for context in (node, self.context, foreign):
            self.assertEqual(self.status(forwarded, "/status", source=source, context=context), 200 if context is node else 401)
            with wire.Client(str(self.node.client), SECONDS_MAX, context=context, source=source) as client:
                response, _ = client.ask("LOGIN", mechanism="TOKEN", message=login["Authorization"].split()[1], caller=f"{claimed}:1")
                self.assertEqual(response["message"], "" if context is node else "only a node may log in on behalf of another address")
        self.wait_logged("login_failed", f'"{source}:', "only a node")

    def test_token(self):
        """http: a token scrapes this node and, forwarded, another one; deleting it also ends its stream"""
        self.create_user("prometheus", ("describe", "cluster"), ("read", "topic", "orders"))
        token = bearer(self.create_token("prometheus", "scrape"))
        self.assertEqual(self.status(token, "/metrics"), 200)
        self.assertEqual(self.send("GET", API + "/nodes/2/status", self.open_session(token)).value["node"], 2)
        with contextlib.closing(self.connect()) as connection:
            connection.request("GET", API + "/topics/orders/tail", headers=token)
            tail = connection.getresponse()
            self.admin("DELETE", "/users/prometheus/tokens/scrape")
            self.assertEqual(self.status(token, "/metrics"), 401)
            self.assertIn(b"event: failure", tail.read())

    def test_only_sha_512(self):
        """http: a password works if it is stored only for SCRAM-SHA-512"""
        controller = self.cluster.nodes[self.admin("GET", "/cluster")["controller"]]
        with wire.Client(str(controller.client), SECONDS_MAX, context=self.context) as client:
            client.call("LOGIN", mechanism="TOKEN", message=self.create_token("admin", "wire"))
            client.call("ACCESS_ALTER", changes=list(test_auth.credentials("erin"))[1:], timeout_ms=30000)
        harness.wait_for("erin logs in", lambda: self.status(basic("erin", test_auth.password_of("erin"))) == 200)

    def test_sessions(self):
        """http: a session ends with a logout or with its user, cannot renew itself, and is useless to other sites"""
        login = self.create_user("carol")
        other = self.open_session(ADMIN)
        displaced, *_, first, second = [self.open_session(login) for _ in range(17)]
        self.assertEqual([self.status(cookie) for cookie in (displaced, first, second, other)], [401, 200, 200, 200])
        self.assertEqual(self.send("POST", API + "/session", first).status, 400)
        self.assertEqual(self.status({**first, "Origin": "https://evil.example"}), 403)
        self.assertIn("Max-Age=0", self.send("DELETE", API + "/session", first).headers["Set-Cookie"])
        self.assertEqual([self.status(cookie) for cookie in (first, second, {"Cookie": second["Cookie"][:-1]})], [401, 200, 401])
        self.admin("DELETE", "/users/carol")
        self.assertEqual(self.status(second), 401)
        self.create_user("carol")
        self.assertEqual(self.status(second), 401)

    def test_guessing(self):
        """http: wrong passwords are refused and audited, and slow down only that user at that address"""

        def guess(number):
            status = self.status(basic("admin", f"guess-{number}"), source="127.0.0.7")
            # While the address is limited, the cache must not confirm the right password either.
            return status, status == 429 and self.status(ADMIN, source="127.0.0.7")

        self.create_user("dave")
        with ThreadPoolExecutor(12) as pool:
            guesses = pool.map(guess, range(40))
            self.assertEqual(self.status(basic("dave", "dave-password"), source="127.0.0.7"), 200)
            outcomes = collections.Counter(guesses)
        self.assertEqual({status for status, _ in outcomes}, {401, 429})
        self.assertIn((429, 429), outcomes)
        self.wait_logged("login_failed", "127.0.0.7:")
        self.assertEqual(self.status(ADMIN, source="127.0.0.8"), 200)
        self.wait_logged('"login"', "admin", "127.0.0.8:")
        for value in (
            "Basic",
            "Basic !",
            "Basic YQ==",
            "Basic YTo=",
            "Basic YQA6Yg==",
            "Basic " + "QUFB" * 300,
            "Bearer ",
            "Bearer " + "x" * 512,
            "Bearer " + "x" * 9000,
            "Digest a",
            basic("u" * 256, "p")["Authorization"],
            basic("u", "p" * 512)["Authorization"],
        ):
            self.assertEqual(self.status({"Authorization": value}), 401, value)

    def test_parallel_logins(self):
        """http: valid logins from one address all succeed, also in parallel and beside a wrong token"""
        logins = [self.create_user(f"crowd{number}") for number in range(10)] + [ADMIN] * 20
        wrong = [bearer(f"wrong-{number}") for number in range(6)]
        harness.wait_for("the node has the users", lambda: self.status(logins[9]) == 200)
        with ThreadPoolExecutor(36) as pool:
            statuses = list(pool.map(lambda login: self.status(login, source="127.0.0.10"), wrong + logins))
        self.assertEqual(statuses, [401] * 6 + [200] * 30)

    def test_guessing_from_many_addresses(self):
        """http: wrong passwords do not count against the node's own address"""

        def guess(number):
            return self.status(basic("admin", f"wrong-{number}"), source=f"127.0.1.{number + 1}")

        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(set(pool.map(guess, range(24))), {401})
        self.assertNotRegex(self.node.log.read_text(), r"client_paced address=127\.0\.0\.1:")

    def test_damaged_headers(self):
        """http: randomly damaged credentials and cookies never log in, and never stop the node"""
        generator = random.Random(harness.seed(1))
        cookie = self.send("POST", API + "/session", ADMIN).headers["Set-Cookie"].partition("=")[0]
        samples = [("Authorization", basic("nobody", "wrong")["Authorization"]), ("Authorization", "Bearer x"), ("Cookie", f"{cookie}=x")]

        def attempt(header):
            return self.status(dict([header]), source=f"127.0.2.{threading.get_native_id() % 250 + 1}")

        def damage(name, text):
            start, end = sorted(generator.choices(range(len(text) + 1), k=2))
            return name, text[:start] + "".join(generator.choices("Az09+/=:; %\xff", k=generator.choice((0, 1, 4, 700)))) + text[end:]

        with ThreadPoolExecutor(12) as pool:
            self.assertEqual(set(pool.map(attempt, [damage(*generator.choice(samples)) for _ in range(300)])) - {429}, {401})

    def test_cache_is_bounded(self):
        """http: more tokens than the cache holds all work, and the clients of the oldest are closed"""

        def clients():
            names = []
            for file in Path(f"/proc/{self.node.process.pid}/task").glob("*/comm"):
                with contextlib.suppress(OSError):
                    names.append(file.read_text())
            return names.count("pyr-client\n")

        with ThreadPoolExecutor(3) as pool:
            tokens = list(pool.map(lambda number: self.create_token("many", f"t{number}"), range(34)))
        session = self.open_session(bearer(tokens[0]))
        self.assertEqual({self.status(bearer(token)) for token in tokens}, {200})
        harness.wait_for("32 clients are left", lambda: clients() == 32)
        self.assertEqual(self.status(session), 200)

    def test_body_is_not_buffered(self):
        """http: the bodies of requests without a login take none of the memory for bodies"""
        head = f"POST {API}/topics HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {4 << 20}\r\n\r\n"
        for _ in range(9):
            plain = socket.create_connection((harness.HOST, self.node.http.number), SECONDS_MAX)
            self.enterContext(self.context.wrap_socket(plain, server_hostname=harness.HOST)).sendall(head.encode() + b" " * ((4 << 20) - 1))
        self.admin("POST", "/topics/orders/records", {"value": "x" * 1_000_000})

    def test_throttled_user(self):
        """http: the requests of a user who is over its quota leave space for those of others"""
        self.admin("PATCH", "/users/slow/quotas", {"produce_bytes": 1000})
        login = self.add_acls("slow", {"operation": "write", "name": "orders"}) | {"Content-Type": "application/json"}
        self.assertEqual(self.send("POST", API + "/topics/orders/records", login, {"value": "x" * 100_000}).status, 200)
        crowd = [self.connect() for _ in range(50)]
        for connection in crowd:
            connection.request("POST", API + "/topics/orders/records", b'{"value": "v"}', login)
        self.assertEqual(self.status(ADMIN, API + "/topics"), 200)
        self.assertLess(len(select.select([one.sock for one in crowd], [], [], 0)[0]), 14)  # Those beyond its share wait.
        self.admin("DELETE", "/users/slow")

    def test_with_cli(self):
        """http: the commands that read the nodes' pages log in, and no secret of any test so far is in a bundle or a log"""

        def pyralog(*words):
            return subprocess.run(
                [*self.cluster.command(*words), f"--tls-ca={self.authority.cert}"],
                capture_output=True,
                text=True,
                timeout=SECONDS_MAX,
                check=False,
                cwd=self.directory,
            )

        token = self.create_token("admin", "cli")
        cookie = self.open_session(bearer(token))["Cookie"].rpartition("=")[2]
        password = ["--user=admin", f"--password-file={self.directory / 'admin'}"]
        commands = [
            ["slow", *password],
            ["profile", "heap", "--node=2", f"--token-file={self.write_secret('token', token)}"],
            ["doctor", "--seconds=1", *password],
            ["doctor", f"--http={self.node.http}", "--bundle", "--seconds=1", *password],
        ]
        with ThreadPoolExecutor(len(commands)) as pool:
            for done in pool.map(lambda words: pyralog(*words), commands):
                self.assertNotRegex(done.stdout + done.stderr, "refused|cannot read")
                self.assertIn(done.returncode, (0, 4) if "doctor" in done.args else (0,), done.stderr)  # 4: there are findings.
        done = pyralog("profile", "heap", f"--tls-cert={self.directory / 'node1.crt'}", f"--tls-key={self.directory / 'node1.key'}")
        self.assertIn("a certificate alone does not log in", done.stderr)
        self.assertNotEqual(done.returncode, 0)
        bundle = gzip.decompress(next(self.directory.glob("*.tar.gz")).read_bytes())
        self.assertIn(b"auth.enabled", bundle)
        written = bundle + b"".join(file.read_bytes() for file in [*self.directory.glob("audit?"), self.node.log])
        for secret in (PASSWORD, ADMIN["Authorization"][6:], token, cookie, "guess-", "-password"):
            self.assertNotIn(secret.encode(), written)

    def test_without_logins(self):
        """http: without TLS and logins, the audit log has the address from which a change came"""
        log = self.directory / "audit9"
        with harness.Cluster(1, {"log.audit_file": str(log), "storage.wal.file_bytes": 4 << 20}, with_proxy=False) as cluster:
            cluster.start()
            with contextlib.closing(http.client.HTTPConnection(str(cluster.nodes[1].http), source_address=("127.0.0.25", 0))) as connection:
                for path, body in ("/topics", {"topic": "a"}), ("/topics/a/records", {"value": "v"}), ("/topics", {"topic": "b"}):
                    connection.request("POST", API + path, json.dumps(body), {"Content-Type": "application/json"})
                    self.assertNotIn("error", json.load(connection.getresponse()))
            harness.wait_for(
                "the changes are logged",
                lambda: len(re.findall(r'"127.0.0.25:\d+","text":"HTTP POST /api/v1/topics"', log.read_text())) == 2,
            )
            self.assertNotIn("records", log.read_text())

    def test_unnamed_node(self):
        """http: a single node whose certificate names no node can log in for its clients"""
        settings = {"auth.enabled": True, "auth.admin_password_file": str(self.directory / "admin"), "storage.wal.file_bytes": 4 << 20}
        with harness.Cluster(1, settings | self.authority.issue("single").settings(), with_proxy=False) as cluster:
            cluster.launch()

            def get():
                connection = http.client.HTTPSConnection(str(cluster.nodes[1].http), context=self.context)
                with contextlib.suppress(OSError), contextlib.closing(connection):
                    connection.request("GET", API + "/topics", headers=ADMIN)
                    return connection.getresponse().status == 200
                return False

            harness.wait_for("the node serves a request", get)

    def test_without_tls(self):
        """http: without TLS, a node refuses even the right password, and says why"""
        settings = {"auth.enabled": True, "auth.admin_password_file": str(self.directory / "admin"), "storage.wal.file_bytes": 4 << 20}
        with harness.Cluster(1, settings, with_proxy=False) as cluster:
            cluster.launch()

            def get():
                with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(str(cluster.nodes[1].http))) as connection:
                    connection.request("GET", API + "/topics", headers=ADMIN)
                    response = connection.getresponse()
                    return response.status, "only over TLS" in response.read().decode()
                return None

            self.assertEqual(harness.wait_for("a response", get), (403, True))
