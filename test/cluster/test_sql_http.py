# SPDX-License-Identifier: Apache-2.0
"""Tests SQL over HTTP and its limits, the slow-query log, and the index advice. test_http_auth.py tests the permissions.

Covers client/relay.c.
"""

import contextlib
import http.client
import json
import os
import select
import signal
import subprocess
import unittest
from pathlib import Path

import harness
from test_http_api import check_response

NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)"
ENDLESS = NUMBERS + " SELECT max(i) FROM n"
# One function call that takes hours, and that SQLite cannot interrupt.
STUCK = "SELECT instr(hex(zeroblob(8000000)), hex(zeroblob(4000000)) || 'secret')"


def cpu_ticks(pid):
    return int(Path(f"/proc/{pid}/stat").read_text().split()[13])


class Statements(unittest.TestCase):
    @classmethod
    def ok(cls, *words, lines=""):
        done = cls.cluster.type(*words, lines=lines)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def start(self, statement, node=1, source="127.0.0.1", **fields):
        connection = http.client.HTTPConnection(str(self.cluster.nodes[node].http), timeout=60, source_address=(source, 0))
        self.addCleanup(connection.close)
        connection.request(
            "POST",
            "/api/v1/sql",
            json.dumps({"statement": statement, "timeout_ms": 300000, **fields}),
            {"Content-Type": "application/json"},
        )
        return connection

    def sql(self, statement, status=200, **fields):
        response = self.start(statement, **fields).getresponse()
        value = json.load(response)
        self.assertEqual(response.status, status, f"{statement[:200]}: {str(value)[:300]}")
        check_response("POST", "/sql", status, value)
        return value if status == 200 else value["error"]["message"]

    def workers(self):
        found = []
        for path in Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                if path.read_text().split()[1:4:2] == ["(pyr-sql)", str(self.node.process.pid)]:
                    found.append(int(path.parent.name))
        return found

    def start_frozen(self, count, **options):
        """Start @count statements, one after another, and stop their workers so that they take no CPU time."""
        connections = []
        for _ in range(count):
            before = set(self.workers())
            connections.append(self.start(ENDLESS, **options))  # STUCK would exceed the memory of a small worker, and end.
            harness.freeze(harness.wait_for("a worker", lambda before=before: set(self.workers()) - before).pop())
        return connections

    def check_displaced(self, connections):
        response = harness.wait_for("a response", lambda: [one for one in connections if select.select([one.sock], [], [], 0)[0]])[
            0
        ].getresponse()
        self.assertEqual(response.status, 429)
        self.assertIn("'127.0.0.1' holds more than its share", response.read().decode())


class SqlOverHttp(Statements):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(2, {"limits.memory": "1GiB"}, with_proxy=False))
        cls.cluster.start()
        cls.node = cls.cluster.nodes[1]
        cls.ok("kv", "create", "--table-indexes=id:number", "users")
        cls.ok("produce", "-K=", "users", lines="".join(f'u{n}={{"id":{n},"city":"secret{n % 50}"}}\n' for n in range(500)))

    def logged(self, part, runs=1):
        """Wait until the slow-query log has @runs of the statement that contains @part."""

        def find():
            output = self.ok("slow-queries", "--json")
            self.assertNotIn("secret", output)
            return [row for row in json.loads(output)["queries"] if part in row["statement"] and row["runs"] >= runs]

        return harness.wait_for(f"'{part}' is logged", find)[0]

    def test_advice(self):
        """sql: separate commands share one log entry, and its advice makes the statement read fewer rows"""
        for city in "secret1", "secret2":
            self.ok("sql", "--slow=0s", f"SELECT key /* secret */ FROM users WHERE city = '{city}'")
        entry = self.logged("SELECT key FROM users WHERE city = ?", runs=2)
        self.assertEqual((entry["rows_read"], entry["rows_returned"], entry["failures"]), (1000, 20, 0))
        self.assertIn(entry["statement"], [row["statement"] for row in json.loads(self.ok("slow", "--json"))["queries"]])
        self.assertRegex(self.ok("slow"), "users: full scan.*\n.*pyralog kv add-index --index=city:text users\n")
        self.assertIn("id:number,city:text", self.ok(*entry["advice"].split()[1:]))
        profile = self.sql("SELECT key FROM users WHERE city = 'secret1'")["profile"]
        self.assertEqual((profile["rows_read"], profile["rows_returned"], profile["advice"]), (10, 10, ""))

    def test_cancel(self):
        """sql: statements that time out or are canceled end and are logged, even if SQLite cannot interrupt them"""
        for node in self.cluster.nodes:
            self.assertIn("limit of 200 ms", self.sql(ENDLESS, 504, timeout_ms=200, node=node))
        self.assertEqual(self.logged("max(i)", runs=2)["failures"], 2)
        self.sql(STUCK, 504, timeout_ms=200)
        self.assertEqual((self.logged("instr")["failures"], self.workers()), (1, []))
        connection = self.start(NUMBERS + " SELECT min(i) FROM n")
        harness.wait_for("the statement runs", lambda: any(cpu_ticks(pid) > 40 for pid in self.workers()))
        connection.close()
        self.assertEqual(self.logged("min(i)")["failures"], 1)
        harness.wait_for("the worker exits", lambda: not self.workers())
        with subprocess.Popen(
            self.cluster.command("sql", "--slow=0s", NUMBERS + " SELECT avg(i) FROM n"), stderr=subprocess.DEVNULL
        ) as command:
            try:
                harness.wait_for("the statement runs", lambda: cpu_ticks(command.pid) > 40)
            finally:
                command.terminate()
        self.assertEqual(self.logged("avg(i)")["failures"], 1)

    def test_confinement(self):
        """sql: a worker has no secret in its environment, no file, no network socket and no privilege"""
        connection = self.start(NUMBERS + " SELECT sum(i % 2) FROM n, users")
        pid = harness.wait_for("the statement runs", lambda: [pid for pid in self.workers() if cpu_ticks(pid) > 10])[0]
        proc = Path(f"/proc/{pid}")
        self.assertTrue(b"PATH=" in Path(f"/proc/{self.node.process.pid}/environ").read_bytes())
        self.assertLessEqual(
            {entry.split(b"=")[0] for entry in (proc / "environ").read_bytes().split(b"\0")}, {b"", b"TZ", b"LD_LIBRARY_PATH"}
        )
        local = {f"socket:[{line.split()[6]}]" for line in Path("/proc/net/unix").read_text().splitlines()}
        files = {os.readlink(file) for file in (proc / "fd").iterdir()}
        self.assertEqual({file for file in files - local if not file.startswith("anon_inode:")}, {"/dev/null"})
        self.assertEqual((proc / "oom_score_adj").read_text(), "1000\n")
        for task in (proc / "task").iterdir():
            self.assertRegex((task / "status").read_text(), r"(?s)CapPrm:\s0+\n.*NoNewPrivs:\s1\nSeccomp:\s2")
            self.assertGreaterEqual(os.getpriority(os.PRIO_PROCESS, int(task.name)), 10)
        connection.close()
        harness.wait_for("the worker exits", lambda: not self.workers())

    def test_files(self):
        """sql: a statement can reach no file"""
        file = self.cluster.directory / "stolen.db"
        for statement in (
            f"ATTACH '{file}' AS other",
            f"VACUUM INTO '{file}'",
            "PRAGMA temp_store = FILE",
            "SELECT * FROM pragma_database_list",
            f"PRAGMA temp_store_directory = '{file.parent}'",
            "SELECT load_extension('libm.so.6')",
            "SELECT readfile('/etc/passwd')",
        ):
            self.assertRegex(self.sql(statement, 400), "not authorized|authorization denied|no such function")
        self.assertFalse(file.exists())

    def test_memory(self):
        """sql: sorts, temporary tables, strings, recursion and results are limited, and do not spill to files"""
        blobs = "SELECT i, zeroblob(100000) || i AS b FROM n LIMIT 1000"
        for statement in (
            f"{NUMBERS} SELECT count(*) FROM ({blobs}) GROUP BY b",
            f"CREATE TEMP TABLE t AS {NUMBERS} {blobs}",
            "SELECT length(hex(zeroblob(50000000)))",
            f"{NUMBERS} SELECT * FROM n",
            "WITH RECURSIVE s(t) AS (SELECT 'x' UNION SELECT t || t FROM s LIMIT 28) SELECT count(*) FROM s",
        ):
            self.assertIn("64 MiB of memory", self.sql(statement, 413))

    def test_results(self):
        """sql: parameters and results keep their types, and bad requests get errors"""
        values = [7, 0.5, 'é"', None, True]
        self.assertEqual(self.sql("SELECT ?, ?, ?, ?, ?, x'ff'", parameters=values)["rows"], [[*values, "x'ff'"]])
        self.assertEqual(self.sql("EXPLAIN SELECT * FROM users")["columns"][0], "step")
        self.assertEqual(self.sql("")["rows"], [])
        self.assertIn("syntax error", self.sql("SELECT FROM", 400))
        self.assertIn("a parameter must be", self.sql("SELECT ?", 400, parameters=[[]]))
        self.sql("SELECT 1" + " " * 70000, 413)

    def test_stop(self):
        """sql: eight statements run at once, outside the node's process, yield to other users, and do not delay its shutdown"""
        crashing = self.start(STUCK)
        harness.wait_for("a worker", self.workers)
        os.kill(self.workers()[0], signal.SIGKILL)
        self.assertEqual(crashing.getresponse().status, 500)
        harness.wait_for("a warning", lambda: "worker_died" in self.node.log.read_text())
        connections = self.start_frozen(5) + self.start_frozen(3, source="127.0.0.2")
        self.assertIn("at most 8", self.sql("SELECT 1", 429, timeout_ms=200))
        self.ok("kv", "get", "users", "u1")
        self.sql("SELECT 1", source="127.0.0.3")
        self.check_displaced(connections)
        workers = self.workers()
        self.assertEqual(len(workers), 7)
        self.cluster.stop(1)
        self.assertEqual([pid for pid in workers if Path(f"/proc/{pid}").exists()], [])


class SmallNode(Statements):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(harness.Cluster(1, {"limits.memory": "128MiB", "storage.shards": 1}, with_proxy=False))
        cls.cluster.start()
        cls.node = cls.cluster.nodes[1]

    def test_memory(self):
        """sql: a node with 128 MiB scans more than a worker can hold, and takes memory from the user who has the most"""
        self.ok("topic", "create", "--partitions=12", "events")
        self.ok("produce", "-K=", "events", lines="".join(f"{n}={os.urandom(5000).hex()}\n" for n in range(3000)))
        self.assertEqual(self.sql("SELECT sum(length(value)) FROM events")["rows"], [[30000000]])
        self.assertRegex(self.sql("SELECT length(hex(zeroblob(9000000)))", 413), r"use 1?\d MiB of memory")
        # This user has the largest and oldest worker, but less in all. A shortage puts it over its share too.
        bystanders = self.start_frozen(1, source="127.0.0.4")
        connections = []
        while (response := self.start("SELECT 1", timeout_ms=2000).getresponse()).status != 429:
            for pid in self.workers():
                harness.freeze(pid)
            connections.append(self.start(ENDLESS))  # The last one may have to wait.
        self.assertIn("no memory for another SQL statement", response.read().decode())
        self.sql("SELECT 1", source="127.0.0.2")
        # One more worker may just fit beside the first user's, but two do not.
        for source in ("127.0.0.2", "127.0.0.3"):
            self.start(ENDLESS, source=source)
        self.check_displaced(bystanders + connections)
