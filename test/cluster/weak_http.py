# SPDX-License-Identifier: Apache-2.0
"""The users of test/weak_user over HTTP, for test_memory.py. The C program must have created them.

The routes are read from their tables in src/, so a new route is tested too.
"""

import contextlib
import http.client
import itertools
import json
import re
from concurrent.futures import ThreadPoolExecutor

import harness
import test_http_auth
from test_http_auth import API, ARGUMENTS, BODIES, basic
from test_sql_http import STUCK

PATIENCE_S = 10
EXPECTED_ERRORS = (403, 404)  # The request is denied, or its new name does not exist.
REGISTRY_ROUTES = re.findall(r'REGISTRY_\w+\("([A-Z]+)", "([^"]+)"', (harness.ROOT / "src/protocol/registry/routes.def").read_text())
ROUTES = test_http_auth.ROUTES + REGISTRY_ROUTES

serials = itertools.count()


def new_schema():
    return {"schema": json.dumps({"type": "record", "name": f"R{next(serials)}", "fields": []})}


class User:
    def __init__(self, node, name, source=None):
        self.node = node
        self.name = name
        # Failed logins count against an address, so the weak user has its own.
        self.source = source or ("127.0.0.2" if name == "weak" else "127.0.0.1")

    def connect(self):
        return http.client.HTTPSConnection(
            str(self.node.http), timeout=PATIENCE_S, source_address=(self.source, 0), context=self.node.security.context
        )

    def send(self, connection, method, path, body=None):
        connection.request(
            method,
            path,
            None if body is None else json.dumps(body),
            {"Content-Type": "application/json", **basic(self.name, harness.PASSWORD)},
        )

    def ask(self, method, path, body=None):
        """Return the status of the response, and its body unless it is a stream."""
        with contextlib.closing(self.connect()) as connection:
            self.send(connection, method, path, body)
            response = connection.getresponse()
            return response.status, b"" if response.getheader("Content-Type") == "text/event-stream" else response.read()

    def new_name(self):
        return f"{self.name}-http-{next(serials)}"

    def request_for(self, method, pattern, statement="SELECT count(*) FROM shared"):
        """Return the path and the body of a valid request, with a new name for whatever it can create."""
        name = self.new_name()
        if (method, pattern) in REGISTRY_ROUTES:
            arguments = {"subject": name, "version": "1", "id": "1", "guid": "00000000-0000-0000-0000-000000000000", "rest...": "x"}
            path = re.sub(r"\{(.*?)\}", lambda match: arguments[match[1]], pattern)
            return path, None if method in ("GET", "DELETE") else new_schema() | {"compatibility": "FULL", "mode": "READONLY"}
        changes_topic = pattern.endswith("{topic}") and method != "GET"
        arguments = ARGUMENTS | {
            "node": "1",
            "topic": name if changes_topic else "shared",
            "table": "weak-table",
            "key...": name,
            "group": name,
            "id": name,
        }
        bodies = BODIES | {
            "topics": {"topic": name},
            "offsets": {"topic": "shared", "to": "end"},
            "increment": {"key": name},
            "batch": {"changes": [{"key": name, "value": "v"}]},
            "sql": {"statement": statement, "timeout_ms": 300000},
        }
        path = re.sub(r"\{(.*?)\}", lambda match: arguments[match[1]], pattern)
        return path, None if method in ("GET", "DELETE") else bodies.get(pattern.rpartition("/")[2], {})


def flood(weak, count):
    """Request each route @count times. Return the routes whose requests are all invalid, with their errors."""
    invalid = {}
    for method, pattern in ROUTES:
        responses = dict(weak.ask(method, *weak.request_for(method, pattern)) for _ in range(count))
        is_built_in = harness.has_sqlite() or pattern != API + "/sql"
        if is_built_in and all(status >= 400 and status not in EXPECTED_ERRORS for status in responses):
            invalid[method, pattern] = responses
    return invalid


def fill_with_topics(weak):
    """Create topics until one is refused, and return the error."""
    for _ in range(1000):
        status, body = weak.ask("POST", API + "/topics", {"topic": weak.new_name(), "partition_count": 2})
        if status >= 400:
            return body.decode()
    raise AssertionError("no topic was refused")


def fill_with_schemas(weak):
    """Register schemas with many long references until one is refused, and return the error."""
    references = [{"name": f"n{number}", "subject": weak.new_name().ljust(250, "x"), "version": 1} for number in range(100)]
    for reference in references:
        weak.ask("POST", f"/subjects/{reference['subject']}/versions", new_schema())
    for _ in range(1000):
        status, body = weak.ask("POST", f"/subjects/{weak.new_name()}/versions", new_schema() | {"references": references})
        if status >= 400:
            return body.decode()
    raise AssertionError("no schema was refused")


def send_wide_bodies(weak, count):
    """Send @count requests at once, whose many small JSON values take far more memory than their text."""

    def send(_):
        with contextlib.suppress(OSError, http.client.HTTPException):
            weak.ask("POST", API + "/sql", {"statement": STUCK, "timeout_ms": 500, "parameters": [[""] * 19000]})

    with ThreadPoolExecutor(count) as pool:
        list(pool.map(send, range(count)))


@contextlib.contextmanager
def before_login(weak, count):
    """Leave @count requests unfinished or unread, none of which has a valid login."""
    start = f"POST {API}/topics HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {4 << 20}\r\n"
    requests = [
        start + "Cookie: " + "x" * 14000,
        start + "\r\n" + " " * 100_000,
        start + "Authorization: Bearer guess{}\r\n\r\n",
        "GET /console/main.js HTTP/1.1\r\nHost: localhost\r\n\r\n" * 100,
    ]
    with contextlib.ExitStack() as stack:
        for number in range(count):
            connection = stack.enter_context(contextlib.closing(weak.connect()))
            with contextlib.suppress(OSError):
                connection.send(requests[number % len(requests)].format(number).encode())
        yield


@contextlib.contextmanager
def stalled(weak, routes, count):
    """Send @count requests for each of @routes, and read no response. The SQL statements never end."""
    with contextlib.ExitStack() as stack:
        for (method, pattern), _ in itertools.product(routes, range(count)):
            with contextlib.suppress(OSError):  # The node may close the connections of the largest holder.
                weak.send(stack.enter_context(contextlib.closing(weak.connect())), method, *weak.request_for(method, pattern, STUCK))
        yield


def work(good):
    """Create a table, write to it, produce, commit an offset, run SQL and register a schema."""
    name = good.new_name()
    steps = [
        ("POST", "/topics", {"topic": name, "table": {}}),
        ("PUT", f"/tables/{name}/keys/k", {"value": "v"}),
        ("POST", "/topics/shared/records", {"value": "v"}),
        ("POST", f"/groups/{name}/offsets", {"topic": "shared", "to": "end"}),
        *[("POST", "/sql", {"statement": "SELECT 1"})] * harness.has_sqlite(),
        ("DELETE", f"/topics/{name}", None),
    ]
    steps = [(method, API + path, body) for method, path, body in steps] + [("POST", f"/subjects/{name}/versions", new_schema())]
    for method, path, body in steps:
        status, response = good.ask(method, path, body)
        assert status < 400, f"{method} {path}: {status} {response}"
