# SPDX-License-Identifier: Apache-2.0
"""Tests SQL on a cluster, through `pyralog sql` and through the SQLite extension.

Random queries must return what plain SQLite returns on a copy of the data.
"""

import csv
import io
import json
import os
import pty
import random
import re
import select
import signal
import subprocess
import sys
import unittest
import urllib.request

import harness
import rdkafka
import wire
from life_workloads import flush

QUERIES = 500
LONG = "x" * 1030  # An index truncates texts to 1,024 bytes.
TEXTS = ["Oslo", "oslo", "Os", "Rome", "Zürich", "", "12", "it's", LONG + "a", LONG + "b"]
NUMBERS = [0, 1, -1, 12, 30, 30.5, -0.1, 0.1, 1e-7, 1e21, 2**53, 2**53 + 1, -(2**62), *range(20, 40)]
KEYS = ["12", "012", "1", "u", "é", "U1", *(f"u{number}" for number in range(120))]
TIMES = [1000 + 10 * number + 35 * (number % 3) for number in range(40)]  # Not in ascending order.
VALUES = {
    "key": KEYS,
    "user": KEYS,
    "city": TEXTS,
    "note": TEXTS,
    "age": NUMBERS,
    "total": NUMBERS,
    "[home.zip]": NUMBERS,
    "partition": [0, 1, 2, 3, -1, 0.5],
    "offset": [*range(-1, 42), 7.5, 1e18],
    "timestamp": [*TIMES, 1111.5, 0, 9999],
}
COLUMNS = {
    "users": ["key", "city", "age", "[home.zip]", "note"],
    "orders": ["key", "user", "total"],
    "events": ["partition", "offset", "timestamp", "user"],
}
UNIQUE = {"users": ["key"], "orders": ["key"], "events": ["partition", "offset"]}
# The columns as docs/reference/sql.md defines them.
PLAIN_SCHEMA = """
CREATE TABLE users(key TEXT, value, note AS (value ->> 'note'),
    city AS (value ->> 'city'), age AS (value ->> 'age'), [home.zip] AS (value ->> '$.home.zip'));
CREATE TABLE orders(key TEXT, value, total AS (value ->> 'total'), user AS (value ->> 'user'));
CREATE TABLE events(partition INTEGER, offset INTEGER, timestamp INTEGER, value, user AS (value ->> 'user'));
CREATE TABLE sales(key TEXT, value, user AS (value ->> 'user'), shop AS (value ->> 'shop'), coupon AS (value ->> 'coupon'),
    [gift.to.zip] AS (value ->> '$.gift.to.zip'));
"""
WRITTEN_MS = 1799056440000  # 2027-01-04 09:54 UTC.
# Queries on the topics of fill_times, with their rows or with a part of their error.
RIGHT_TIMES = [
    ("SELECT id FROM ev WHERE at > '2027-01-04 09:00:00 UTC'", "3 4"),
    ("SELECT id FROM ev GROUP BY id ORDER BY max(at) COLLATE pyralog_time DESC", "4 3 2 1"),
    ("SELECT count(*) FROM ev WHERE date(timestamp / 1000, 'unixepoch') = '2027-01-04'", "4"),
    ("SELECT count(*) FROM ev WHERE at < datetime(timestamp / 1000, 'unixepoch', '-1 hour')", "2"),
    ("SELECT count(*) FROM ev WHERE timestamp / 1000 > unixepoch('2027-01-04 10:00', '-1 hour')", "4"),
    ("SELECT count(*) FROM ev WHERE timestamp > strftime('%s', '2027-01-04') * 1000 - 2592000000", "4"),
    ("SELECT count(*) FROM ev WHERE timestamp - unixepoch(at) * 1000 > 3600000 AND ms = timestamp", "2"),
    ("SELECT count(*) FROM ev WHERE timestamp > '1799055000000'", "4"),
    ("""SELECT count(*) FROM hd WHERE headers ->> '$."__dlq.errors.group"' = 'workers'""", "1"),
    ("SELECT count(*) FROM hd WHERE CAST(headers ->> 'n' AS INTEGER) = 5 AND headers ->> 'n' = '5'", "1"),
]
RIGHT_TIMES_IN_SESSION = [  # The extension refuses these.
    ("SELECT id FROM ev GROUP BY id HAVING max(at) > '2027-01-04 09:00'", "3 4"),
    ("SELECT id, max(at) AS m FROM ev GROUP BY id ORDER BY m DESC LIMIT 1", "4,2027-01-04T01:45:00-08:00"),
    ("SELECT id FROM ev GROUP BY id ORDER BY max(at) DESC", "4 3 2 1"),
    ("SELECT max(m) FROM (SELECT max(at) m FROM ev GROUP BY id)", "2027-01-04T01:45:00-08:00"),
    ("SELECT max(value ->> 'at') FROM ev", "2027-01-04T01:45:00-08:00"),
]
REFUSED_TIMES = [
    *(
        (query, "unixepoch('2027-01-02') * 1000")
        for query in [
            "SELECT count(*) FROM (SELECT timestamp t FROM av) WHERE t > '2027-01-01'",
            "SELECT max(timestamp) m FROM av HAVING m > '2027-01-01'",
            "SELECT id FROM ev WHERE timestamp > (SELECT datetime('now', '-1 hour'))",
            "SELECT id FROM ev WHERE timestamp > '2027'",
            "CREATE TEMP TABLE seen AS SELECT '2027-01-01' day; SELECT id FROM ev WHERE timestamp > (SELECT day FROM seen)",
            """SELECT at FROM ev, json_each('["2027-01-01"]') j WHERE timestamp > j.value""",
            "SELECT id FROM ev WHERE timestamp LIKE '2027-01%'",
            "SELECT id FROM ev WHERE timestamp > '2027-01'",
            "SELECT id FROM ev WHERE timestamp > '2027/01/01'",
            "SELECT id FROM ev WHERE timestamp > unixepoch('now', '-1 hour')",
            "SELECT id FROM ev WHERE timestamp < 1799055000",
            "SELECT id FROM ev WHERE ms > unixepoch('now')",
        ]
    ),
    *((f"SELECT at FROM av WHERE at > {number}", "unixepoch(") for number in ["1799055000000", "timestamp", "strftime('%s', 'now')"]),
    ("SELECT id FROM ev WHERE timestamp > substr(at, 1, 10)", "write unixepoch("),
    ("SELECT id FROM ev WHERE timestamp / 1000 > strftime('%s', 'now', '-1 hour')", "write unixepoch("),
    *(
        (f"SELECT id FROM ev WHERE date({number}) = '2027-01-04'", "date(timestamp / 1000, 'unixepoch')")
        for number in ["timestamp", "timestamp, 'unixepoch'", "timestamp / 1000", "ms"]
    ),
    ("SELECT count(*) FROM hd WHERE headers ->> '__dlq.errors.group' = 'workers'", """'$."__dlq.errors.group"'"""),
    ("SELECT count(*) FROM hd WHERE headers ->> 'n' = 5", "CAST(headers"),
    ("SELECT count(*) FROM hd WHERE headers ->> 'n' > 100", "CAST(headers"),
]


def literal(value):
    return "NULL" if value is None else "'" + value.replace("'", "''") + "'" if isinstance(value, str) else repr(value)


def random_object(rng, **fields):
    """Return JSON with a value from each list in @fields. Some fields are missing or have another type."""
    odd = [None, True, [1], {"a": 1}, "30", 12]
    chosen = {name: rng.choice(values if rng.random() < 0.85 else odd) for name, values in fields.items() if rng.random() < 0.9}
    return json.dumps(chosen, ensure_ascii=rng.random() < 0.5)


def random_condition(rng, table):
    column = rng.choice(COLUMNS[table])

    def value():
        text = literal(rng.choice(VALUES[column] if rng.random() < 0.85 else [None, 12, "12", "30", 1.0, ""]))
        return rng.choice([text] * 8 + [f"(SELECT {text})", f"CAST({text} AS NUMERIC)", f"{text} COLLATE NOCASE"])

    return f"a.{column} " + rng.choice(
        [
            *(f"{operator} {value()}" for operator in ("=", "=", "<", "<=", ">", ">=", ">", "!=", "IS")),
            f"BETWEEN {value()} AND {value()}",
            f"IN ({value()}, {value()}, {value()})",
            f"IN (SELECT {rng.choice(['offset FROM events', 'user FROM events', 'key FROM orders', 'total FROM orders'])})",
            rng.choice(["GLOB 'u1*'", "GLOB 'O*'", "LIKE 'u1%'", "IS NULL", "> x'00'", "< x'00'"]),
        ]
    )


def random_query(rng):
    """Return a query whose rows have a defined order. Each column is quoted, so that types are compared too."""
    table = rng.choice(["users", "users", "users", "orders", "events"])
    where = rng.choice([" AND ", " AND ", " OR "]).join(random_condition(rng, table) for _ in range(rng.choice([0, 1, 1, 1, 2, 2, 3])))
    source, unique = f"{table} a", [f"a.{name}" for name in UNIQUE[table]]
    columns = [f"a.{name}" for name in COLUMNS[table]]
    if rng.random() < 0.15:
        other, column = ("orders", "b.user = a.key") if table == "users" else ("users", "b.key = a.user")
        source += f" {rng.choice(['JOIN', 'LEFT JOIN'])} {other} b ON {column}"
        unique.append("b.key")
        columns += [f"b.{name}" for name in COLUMNS[other]]
    source += f" WHERE {where}" if where else ""
    limit = rng.choice(["", "", " LIMIT 0", f" LIMIT {rng.randrange(9)}", f" LIMIT {rng.randrange(9)} OFFSET {rng.randrange(9)}"])
    one, two = rng.choice(columns), rng.choice(columns)
    direction = rng.choice(["", " DESC"])
    shape = rng.random()
    if shape < 0.2:
        small = f"CAST({two} AS INTEGER) % 1000"
        return (
            f"SELECT quote({one}) AS g, count(*) AS n, quote(sum({small})) AS s, quote(avg({small})) AS m, quote(min({two})) AS l, "
            f"quote(max({two})) AS h FROM {source} GROUP BY {one} ORDER BY {one}{direction}{limit}"
        )
    if shape < 0.3:
        return f"SELECT count(*) AS n FROM {source}"
    if shape < 0.55:
        return f"SELECT quote({one}) AS x FROM {source} ORDER BY {one}{direction}{limit}"
    order = ", ".join(name + direction for name in rng.choice([[], [one]]) + unique)
    return f"SELECT quote({one}) AS x, quote({two}) AS y, quote({unique[-1]}) AS z FROM {source} ORDER BY {order}{limit}"


def random_queries(count, stream):
    rng = random.Random(f"{harness.seed(0)}/{stream}")
    return [random_query(rng) for _ in range(count)]


class Sql(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.Cluster(1, with_proxy=False)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start()
        cls.address = str(cls.cluster.nodes[1].client)
        cls.extension = harness.program().parent.parent / "lib" / "libpyralog_sql"
        cls.plain = PLAIN_SCHEMA
        rng = random.Random(harness.seed(0))
        homes = [{"zip": number} for number in NUMBERS]
        cls.fill(
            "users",
            "--table-indexes=city:text,age:number,zip:number:home.zip",
            {key: random_object(rng, city=TEXTS, age=NUMBERS, home=homes, note=TEXTS) for key in KEYS},
        )
        cls.fill(
            "orders", "--table-indexes=user:text", {f"u{number}": random_object(rng, user=KEYS, total=NUMBERS) for number in range(60)}
        )
        mixed = [*TEXTS[:8], *NUMBERS[:13], 12.0, -0.0, " 12", "1.2e1", 'a"\n', False]
        rare = {"coupon": mixed, "gift": [{"to": {"zip": value}} for value in mixed]}
        cls.fill(
            "sales",
            "--table-indexes=shop:number",
            {"u5": "{}", "u7": "[]"}
            | {
                f"s{number:03}": json.dumps({"user": KEYS[number % 100], "shop": number % 40})
                if number < 200
                else random_object(rng, **rare)
                for number in range(300)
            },
        )
        cls.ok("topic", "create", "--partitions=3", "events")
        with cls.cluster.connect(1, harness.READY_SECONDS_MAX) as client:
            for partition in (0, 2):
                log = client.partition("events", partition)["log"]
                for offset, time_ms in enumerate(TIMES):
                    value = random_object(rng, user=KEYS)
                    client.ask(
                        "PRODUCE",
                        wire.batch_of([value.encode()], timestamp_ms=time_ms),
                        log=log,
                        acks=2,
                        timeout_ms=30000,
                        token=-1,
                        expected_end=-1,
                    )
                    cls.plain += f"INSERT INTO events VALUES ({partition}, {offset}, {time_ms}, {literal(value)});\n"

    @classmethod
    def ok(cls, *words, lines=""):
        done = cls.cluster.type(*words, lines=lines)
        assert done.returncode == 0, done.stderr
        return done.stdout

    @classmethod
    def fill(cls, table, indexes, rows):
        """Create @table with @rows, after some values that are then overwritten or deleted."""
        cls.ok("topic", "create", "--table", "--partitions=3", indexes, table)
        stale = [(key, '{"city":"Oslo","age":30,"user":"u1"}') for key in ("u5", "u7", "gone")] + [("gone", "")]
        cls.ok("produce", "-K=", "-Z", table, lines="".join(f"{key}={value}\n" for key, value in [*stale, *rows.items()]))
        cls.plain += "".join(f"INSERT INTO {table} VALUES ({literal(key)}, {literal(value)});\n" for key, value in rows.items())

    def sqlite3(self, script):
        """Run @script in the sqlite3 shell, and return its CSV output."""
        done = subprocess.run(
            ["sqlite3", "-bail", "-csv", "-header"], input=script, capture_output=True, text=True, timeout=120, check=False
        )
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        return done.stdout

    def need_extension(self):
        if re.search(rb"lib[at]san|__[atm]san_|__ubsan_", self.extension.with_suffix(".so").read_bytes()):
            self.skipTest("a program without sanitizers cannot load this build of the extension")

    def run_script(self, script):
        return self.ok("sql", "--format=csv", lines=script)

    def compare(self, queries, run):
        """Check that @run, which returns the CSV output of a script, agrees with plain SQLite on @queries."""
        count = len(queries)
        script = "".join(f"{query};\nSELECT 'end' AS end;\n" for query in queries)

        def results(output):
            return [list(csv.reader(io.StringIO(part)))[1:] for part in output.split("end\nend\n")[:-1]]

        expected, actual = results(self.sqlite3(self.plain + script)), results(run(script))
        self.assertEqual(len(actual), count)
        self.assertGreater(sum(map(bool, expected)), count // 3)
        for query, wanted, got in zip(queries, expected, actual):
            self.assertEqual(got, wanted, query)

    def test_random_queries(self):
        """sql: random queries return what plain SQLite returns"""
        self.compare(random_queries(QUERIES, "cli"), self.run_script)

    def test_bounds(self):
        """sql: each comparison on each column that is pushed down keeps the rows at its bound"""
        bounds = {
            "events": {"partition": [0, 1.5, 2], "offset": [0, 7, 7.5, 39], "timestamp": [TIMES[5], TIMES[5] + 0.5]},
            "users": {"key": ["u1", ""], "city": ["Os", "", LONG + "a"], "age": [0, 30, 0.1, 2**53 + 1]},
        }
        self.compare(
            [
                f"SELECT count(*) AS n FROM {table} WHERE {column} {operator} {literal(value)}"
                for table, columns in bounds.items()
                for column, values in columns.items()
                for value in values
                for operator in ("<", "<=", "=", ">=", ">")
            ],
            self.run_script,
        )

    def test_sparse_fields_and_joins(self):
        """sql: rare, nested and mixed-type fields filter, group and join as in plain SQLite, also in the extension"""
        queries = []
        for field in '"coupon"', '"gift.to.zip"':
            queries += [f"SELECT count(*) n FROM sales WHERE {field} {test}" for test in ("= 'Oslo'", "> 12", "IS NULL", "IN (1, '12')")]
            queries += [f"SELECT quote({field}) q, count(*) n FROM sales GROUP BY 1 ORDER BY 1"]
            for table, column in ("users", "key"), ("users", "age"), ("users", "note"), ("events", "offset"), ("sales", "coupon"):
                match = f"a.{field} = b.{column}"
                queries += [
                    f"SELECT count(*) n FROM sales a CROSS JOIN {table} b ON {match}",
                    f"SELECT count(*) n FROM {table} b LEFT JOIN sales a ON {match} AND a.key > 's210'",
                    f"SELECT sum((SELECT count(*) FROM sales a WHERE {match} OR a.shop = b.{column})) n FROM {table} b",
                ]
        queries += ["SELECT (SELECT key FROM sales a WHERE a.user = b.key ORDER BY key DESC LIMIT 1) k, 1 n FROM users b ORDER BY key"]
        self.compare(queries, self.run_script)
        self.need_extension()
        start = f".load {self.extension}\n.output /dev/null\nSELECT pyralog_connect('{self.address}');\n.output\n"
        self.compare(queries, lambda script: self.sqlite3(start + script))
        done = subprocess.run(
            ["sqlite3"], input=start + 'SELECT "cupon" FROM sales;', capture_output=True, text=True, timeout=120, check=False
        )
        self.assertIn("no such column", done.stderr)

    def test_rare_field_in_a_subquery(self):
        """sql: in a subquery, a field that is not discovered yet hides an outer column of the same name"""
        outer = "(SELECT key, 7 AS coupon, 7 AS [gift.to.zip], 3 AS wanted, 4 AS é FROM users ORDER BY key LIMIT 3) o"
        for query in (
            f"SELECT (SELECT count(*) FROM sales WHERE coupon NOTNULL) n FROM {outer}",
            f'SELECT (SELECT count(*) FROM sales WHERE shop IN (o.é, wanted) OR [gift.to.zip] > "o" . coupon) n FROM {outer}',
            f"SELECT count(*) n FROM {outer} WHERE 7 IN (/* ) */ select coupon FROM sales WHERE key != ')')",
            f"SELECT (SELECT sum((SELECT coupon NOTNULL)) FROM sales s LEFT JOIN orders r ON r.key = o.key) n FROM {outer}",
            f"WITH s AS (SELECT * FROM sales), t AS (SELECT (SELECT count(coupon) FROM s) n FROM {outer}) SELECT * FROM t",
            f"CREATE VIEW v AS SELECT (SELECT count(coupon) FROM sales) n FROM {outer}; SELECT * FROM v",
        ):
            self.compare([query], self.run_script)  # Each needs a session that has not found the field.

    def test_join_requests(self):
        """sql: a large join reads its inner table a few times, and a small join only looks up its rows"""
        for source, scans, rows in (
            ("sales s CROSS JOIN users u ON u.key = s.user", 4, 430),
            ("events e LEFT JOIN sales s ON s.shop = e.offset", 4, 400),
            ("sales a JOIN sales b USING (user)", 4, 4 * 302),
            ("users u WHERE EXISTS (SELECT 1 FROM sales s WHERE s.user = u.key)", 4, 440),
            ("sales s LEFT JOIN events e ON e.user = s.user", 4, 302 + 3 * 80),
            ("sales s JOIN users u ON u.key = s.user WHERE s.key = 's001'", 2, 2),
        ):
            steps = [json.loads(line) for line in self.ok("sql", "--json", f"EXPLAIN SELECT count(*) FROM {source}").splitlines()]
            self.assertLessEqual(sum(step["scans"] or 0 for step in steps), scans, steps)
            self.assertLessEqual(sum(step["rows"] for step in steps if step["scans"]), rows, steps)

    def test_upper_time_bound(self):
        """sql: an upper bound on the time ends the scan and still finds the late records"""
        self.compare(
            [
                f"SELECT count(*) n FROM events WHERE timestamp {operator} {time_ms}"
                for time_ms in (*TIMES[:7], 0, 9999)
                for operator in ("<", "<=", "=")
            ],
            self.run_script,
        )
        self.assertEqual(self.step("SELECT * FROM events WHERE timestamp <= 1030")[2], 8)
        self.ok("topic", "create", "--partitions=1", "late")
        query = "SELECT count(*) n FROM late WHERE timestamp <= 10"
        # The node's ranges grow to 4 records, and then to 8.
        for batches, matches, rows in (([(10, 5), (30, 3000)], 5, 8), ([(9, 1), (40, 3000)], 6, 3008)):
            with self.cluster.connect(1, harness.READY_SECONDS_MAX) as client:
                for time_ms, count in batches:
                    client.ask(
                        "PRODUCE",
                        wire.batch_of([b"1"] * count, timestamp_ms=time_ms),
                        log=client.partition("late", 0)["log"],
                        acks=2,
                        timeout_ms=30000,
                        token=-1,
                        expected_end=-1,
                    )
            self.assertEqual((self.run_script(query), self.step(query)[2]), (f"n\n{matches}\n", rows))
        self.cluster.stop()  # The node must now read its segments.
        self.cluster.start()
        self.assertEqual((self.run_script(query), self.step(query)[2]), ("n\n6\n", 3008))

    def test_random_queries_in_sqlite3(self):
        """sql: so do random queries through the extension, in the sqlite3 shell"""
        self.need_extension()
        start = f".load {self.extension}\n.output /dev/null\nSELECT pyralog_connect('{self.address}', 'quorum');\n.output\n"
        self.compare(random_queries(QUERIES // 4, "extension"), lambda script: self.sqlite3(start + script))

    def test_python(self):
        """sql: the Python example of the guide runs"""
        self.need_extension()
        code = re.search(r"```python\n(.*?)```", (harness.ROOT / "docs/guides/sql.md").read_text(), re.S)[1]
        code = code.replace("libpyralog_sql", str(self.extension)).replace("127.0.0.1:9192", self.address)
        output = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=120, check=False)
        expected = self.sqlite3(self.plain + "SELECT key FROM users WHERE age > 40;").replace('"', "").split()[1:]
        self.assertEqual(sorted(re.findall(r"'(.*?)'", output.stdout)), sorted(expected), output.stderr)

    def step(self, query):
        """Return the first step of the plan of @query, and the rows that it was expected to read and did read."""
        row = json.loads(self.ok("sql", "--json", "EXPLAIN " + query).splitlines()[0])
        return row["step"].partition(": ")[2], row["estimated_rows"], row["rows"]

    def test_pushdown(self):
        """sql: keys, limits, partitions, offsets and times limit what is read"""
        self.assertEqual(self.step("SELECT age FROM users WHERE key = 'u3'"), ("key lookup for key = ?", 1, 1))
        self.assertEqual(self.step("SELECT age FROM users WHERE key GLOB 'u11*'")[::2], ("key range for key >= ? and key < ?", 11))
        self.assertEqual(self.step("SELECT * FROM users WHERE age = 30.5")[0], "index scan for age = ?")
        self.assertEqual(self.step("SELECT key FROM users ORDER BY key LIMIT 4")[::2], ("full scan, keys only, limit", 4))
        self.assertEqual(self.step("SELECT * FROM events WHERE partition = 2 AND offset > 9 AND offset <= 14")[1:], (5, 5))
        self.assertEqual(self.step(f"SELECT * FROM events WHERE timestamp >= {TIMES[38]}")[1:], (4, 4))

    def test_formats(self):
        """sql: table, CSV and JSON output, parameters, and statements with quotes and comments"""
        query = "-- a comment; still\nSELECT ? AS n, ? AS t, ? r, 'a;\"é\n' \"q;\", NULL z, x'00ff' b /*/ ; */"
        parameters = ["-p", "-7", "-p", "'12'", "-p", "0.1"]
        self.assertEqual(
            self.ok("sql", *parameters, lines=query), "n   t   r    q;        z     b\n-7  12  0.1  a;\"é\\x0a  NULL  x'00ff'\n"
        )
        self.assertEqual(self.ok("sql", "-fcsv", *parameters, lines=query), 'n,t,r,q;,z,b\n-7,12,0.1,"a;""é\n",,x\'00ff\'\n')
        self.assertEqual(
            json.loads(self.ok("sql", "--json", *parameters, lines=query)),
            {"n": -7, "t": "12", "r": 0.1, "q;": 'a;"é\n', "z": None, "b": "x'00ff'"},
        )
        self.assertEqual(json.loads(self.ok("sql", "--json", "SELECT 1 a, 2 a, 3 [a:1], 4 a")), {"a": 1, "a:2": 2, "a:1": 3, "a:3": 4})

    def test_headers_and_record_times(self):
        """sql: headers are a JSON object, also in a hash join, and a record's timestamp is not compared with a text"""
        self.ok("topic", "create", "traced")
        self.addCleanup(self.ok, "topic", "delete", "traced")
        headers = [{"key": "trace-id", "value": 'é"\\\n'}, {"key": "a.b", "value": "AP8=", "value_encoding": "base64"}, {"key": "none"}]
        body = json.dumps({"records": [{"value": "{}", "headers": headers}, {"value": "{}"}]}).encode()
        urllib.request.urlopen(
            urllib.request.Request(
                f"http://{self.cluster.nodes[1].http}/api/v1/topics/traced/records", body, {"Content-Type": "application/json"}
            ),
            timeout=120,
        ).close()
        query = """SELECT headers ->> 'trace-id' t, headers ->> '$."a.b"' b, json_type(headers, '$.none') n FROM traced"""
        self.assertEqual(
            [json.loads(line) for line in self.ok("sql", "--json", query).splitlines()],
            [{"t": 'é"\\\n', "b": "x'00ff'", "n": "null"}, {"t": None, "b": None, "n": None}],
        )
        self.assertEqual(
            self.run_script("SELECT sum(t.headers = '{}') n FROM events e CROSS JOIN traced t ON t.offset = e.offset % 2"), "n\n40\n"
        )
        query = "SELECT count(*) FROM traced WHERE timestamp > '2020-01-01';"
        self.assertIn("cannot compare a text with a number", self.cluster.type("sql", query).stderr)
        self.need_extension()
        script = f".load {self.extension}\nSELECT pyralog_connect('{self.address}');\n{query}"
        self.assertIn(
            "cannot compare a text with a number",
            subprocess.run(["sqlite3"], input=script, capture_output=True, text=True, check=False).stderr,
        )

    def fill_times(self):
        """Create the topic ev with times in several zones, and av with Avro's. The records are written at 09:54 UTC."""
        for topic in ("ev", "av", "hd"):
            self.ok("topic", "create", "--partitions=1", topic)
            self.addCleanup(self.ok, "topic", "delete", topic)
        times = ["2027-01-04T12:00:00+05:00", "2027-01-04T08:00:00Z", "2027-01-04 09:30:00", "2027-01-04T01:45:00-08:00"]
        values = [json.dumps({"id": number, "at": at, "ms": WRITTEN_MS}).encode() for number, at in enumerate(times, 1)]
        with self.cluster.connect(1, harness.READY_SECONDS_MAX) as client:
            for value in values:
                client.ask(
                    "PRODUCE",
                    wire.batch_of([value], timestamp_ms=WRITTEN_MS),
                    log=client.partition("ev", 0)["log"],
                    acks=2,
                    timeout_ms=30000,
                    token=-1,
                    expected_end=-1,
                )
        fields = [{"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}}]
        self.ok("schema", "register", "--type=avro", "av-value", "-", lines=json.dumps({"type": "record", "name": "T", "fields": fields}))
        self.ok("produce", "--value-schema=latest", "av", lines='{"at":"2027-01-04T07:00:00Z"}\n{"at":"2027-01-04T09:30:00Z"}\n')
        headers = [{"key": "n", "value": "5"}, {"key": "__dlq.errors.group", "value": "workers"}]
        body = json.dumps({"records": [{"value": "{}", "headers": headers}]}).encode()
        urllib.request.urlopen(
            urllib.request.Request(
                f"http://{self.cluster.nodes[1].http}/api/v1/topics/hd/records", body, {"Content-Type": "application/json"}
            ),
            timeout=120,
        ).close()

    def test_times(self):
        """sql: a comparison of times is right or refused with advice, however it is written, also in the extension"""
        self.fill_times()
        for query, wanted in [
            ("SELECT id FROM ev GROUP BY id HAVING max(at) > ?", "id\n3\n4\n"),
            ("SELECT offset FROM av GROUP BY offset HAVING max(at) > ?", "offset\n1\n"),
        ]:
            self.assertEqual(self.ok("sql", "--format=csv", "-p", "2027-01-04 09:00", query), wanted)
        for query, wanted in [*RIGHT_TIMES, *RIGHT_TIMES_IN_SESSION]:
            self.assertEqual(self.run_script(query).splitlines()[1:], wanted.split(), query)
        for query, advice in REFUSED_TIMES:
            self.assertIn(advice, self.cluster.type("sql", query).stderr, query)
        self.assertIn("timestamp >= ?", self.run_script("EXPLAIN SELECT id FROM ev WHERE timestamp >= unixepoch('2027-01-04') * 1000"))

        self.need_extension()
        connect = f".load {self.extension}\nSELECT pyralog_connect('{self.address}');\n"
        for query, wanted in RIGHT_TIMES:
            self.assertEqual(self.sqlite3(f"{connect}{query};").splitlines()[3:], wanted.split(), query)
        for query, advice in [*REFUSED_TIMES, *((query, "add COLLATE pyralog_time") for query, _ in RIGHT_TIMES_IN_SESSION)]:
            done = subprocess.run(["sqlite3"], input=f"{connect}{query};", capture_output=True, text=True, timeout=120, check=False)
            self.assertIn(advice, done.stderr, query)

    def test_index_spelled_differently(self):
        """sql: an index in another case, or on a name with a dot, does not change results"""
        self.ok("kv", "create", "--table-indexes=N:number,p.q:number", "spelled")
        self.ok("produce", "-K=", "spelled", lines="".join(f'{n}={{"n":{n},"p.q":{n}}}\n' for n in range(9)))
        for condition in "n = 5", "[p.q] = 5":
            self.assertEqual(self.ok("sql", f"SELECT count(n) c FROM spelled WHERE {condition}"), "c\n1\n")

    def test_errors(self):
        """sql: malformed SQL and malformed JSON get clear errors"""
        self.ok("topic", "create", "mixed")
        self.ok("produce", "mixed", lines='{"a":1}\nplain\n')
        self.assertEqual(self.ok("sql", "-fcsv", "SELECT value FROM (SELECT * FROM mixed) WHERE offset = 1"), "value\nplain\n")
        for words, message in (
            (["SELECT FROM"], 'near "FROM": syntax error'),
            (["SELECT * FROM nope"], "no such table: nope"),
            (["SELECT a FROM mixed"], "partition 0, offset 1 is malformed JSON"),
            (["DELETE FROM users"], "may not be modified"),
            ([], "longer than 1 MiB"),
        ):
            done = self.cluster.type("sql", *words, lines="" if words else "x" * (1 << 20))
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(message, done.stderr)

    def test_odd_names_and_keys(self):
        """sql: names that differ only in case are not confused, and a key that is too long is just not found"""
        for name in "Twin", "twin":
            self.ok("topic", "create", name)
            self.ok("produce", name, lines=name)
        self.assertIn("SQL ignores case", self.cluster.type("sql", "SELECT value FROM Twin").stderr)
        for name in "Twin", "twin":
            self.assertEqual(self.run_script(f"CREATE VIRTUAL TABLE t USING [{name}]; SELECT value FROM t"), f"value\n{name}\n")
        self.assertEqual(self.run_script(f"SELECT count(/**/*) n FROM users WHERE key = '{'k' * 70000}'; SELECT 1"), "n\n0\n1\n1\n")

    def test_extension_refuses_wrong_answers(self):
        """sql: the extension refuses an unquoted dotted name and a row value with IN, also in a view, but not their lookalikes"""
        self.need_extension()
        start = (
            f".load {self.extension}\n.output /dev/null\nSELECT pyralog_connect('{self.address}');\n.output\n"
            "PRAGMA trusted_schema=ON;"  # Newer shells would refuse any view of a virtual table.
            "ATTACH '' AS other; CREATE TABLE other.ids(id INTEGER, n); CREATE VIRTUAL TABLE alias USING users(city, age);"
            "CREATE VIEW other.pairs AS SELECT key FROM users WHERE (city, age) IN ids;"
            "CREATE TEMP VIEW dotted AS SELECT key FROM shop.orders; CREATE TEMP VIEW nested AS SELECT * FROM other.pairs;"
        )
        for query, message in (
            ("shop.orders", 'write "shop.orders"'),
            ("dotted", 'write "shop.orders"'),
            ("nested", "write a join"),
            ("alias WHERE (key, age) IN (SELECT * FROM ids)", "write a join"),
        ):
            done = subprocess.run(["sqlite3"], input=f"{start}SELECT count(*) FROM {query};", capture_output=True, text=True, check=False)
            self.assertEqual(done.stdout, "", query)
            self.assertIn(message, done.stderr)
        query = (
            "SELECT count(*) n FROM main.orders LEFT JOIN other.ids WHERE substr(key, 1, 1) IN ('u') AND replace(key, 'u', '') IN ('1');"
        )
        self.assertEqual(self.sqlite3(start + query), "n\n1\n")

    def test_extension_logs_notes(self):
        """sql: the extension logs a hidden field and an open transaction once for each statement"""
        self.need_extension()
        self.ok("topic", "create", "noted")
        self.addCleanup(self.ok, "topic", "delete", "noted")
        self.ok("produce", "noted", lines='{"timestamp":1}\n' * 3)

        def log_of(query):
            script = f".load {self.extension}\n.log stderr\nSELECT pyralog_connect('{self.address}');\n{query};\n{query};\n"
            return subprocess.run(["sqlite3", "-bail"], input=script, capture_output=True, text=True, check=True).stderr

        self.assertEqual(log_of("SELECT timestamp FROM noted").count("write value ->> '$.timestamp'"), 2)
        self.assertEqual(log_of("SELECT offset FROM noted"), "")
        self.assertEqual(log_of("SELECT timestamp, value ->> '$.timestamp' FROM noted"), "")
        with rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, "noted", {}) as producer:
            producer.begin()
            producer.produce("noted", b"{}", partition=0)
            flush(producer)
            self.assertEqual(log_of("SELECT count(*) FROM noted").count("an open transaction holds back"), 2)

    def test_prepared_statement_after_a_change(self):
        """sql: a statement that Python has prepared fails once after its table is recreated, and then reads the new table"""
        self.need_extension()
        self.ok("kv", "create", "again")
        self.ok("kv", "put", "again", "old", "1")
        changes = [self.cluster.command(*words.split()) for words in ("topic delete again", "kv create again", "kv put again new 1")]
        code = f"""import sqlite3, subprocess
db = sqlite3.connect(":memory:")
db.enable_load_extension(True)
db.load_extension("{self.extension}")
db.execute("SELECT pyralog_connect('{self.address}')").fetchall()
for commands in [], {[list(map(str, command)) for command in changes]}, []:
    for command in commands:
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    try:
        print(db.execute("SELECT key FROM again").fetchall())
    except sqlite3.Error as error:
        print(error)"""
        output = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=120, check=False)
        self.assertRegex(output.stdout, r"^\[\('old',\)\]\n.*run the query again\n\[\('new',\)\]\n$", output.stderr)

    def test_shell(self):
        """sql: the shell caches results until a write, follows changes to topics, and survives errors and Ctrl-C"""
        ours, theirs = pty.openpty()
        shell = subprocess.Popen(
            self.cluster.command("sql"), stdin=theirs, stdout=theirs, stderr=theirs, env={**os.environ, "TERM": "xterm"}
        )
        for cleanup in (shell.wait, shell.kill, lambda: os.close(ours), lambda: os.close(theirs)):
            self.addCleanup(cleanup)

        def ask(line, until="sql> "):
            os.write(ours, line.encode())
            output = b""
            while until.encode() not in output:
                self.assertTrue(select.select([ours], [], [], 60)[0], output)
                output += os.read(ours, 4096)
            return output.decode()

        ask("")
        for name, options in (("new_table", ["--table"]), ("new_topic", [])):
            query = f"SELECT sum(n) FROM {name};\n"
            self.assertIn("error: no such table", ask(query))
            self.ok("topic", "create", "--partitions=2", *options, name)
            for key, total in (("a", 20), ("b", 40)):
                self.ok("produce", "-K=", name, lines=key + '={"n":20}\n')
                self.assertRegex(ask(query), rf"\n{total}\s+\(1 row in [^,]*\)")
                self.assertRegex(ask(query), rf"\n{total}\s+\(1 row in .*, cached\)")
        self.ok("topic", "alter", "--partitions=3", "new_topic")
        self.ok("produce", "--partition=2", "new_topic", lines='{"n":20}\n')
        self.assertRegex(ask(query), r"\n60\s")
        self.ok("topic", "delete", "new_topic")
        self.assertIn("error: there is no topic", ask(query))
        self.ok("topic", "create", "new_topic")
        self.ok("produce", "new_topic", lines='{"n":1}\n' * 3)  # The sum of the offsets is the same as before.
        self.assertIn("was recreated", ask(query))
        self.assertRegex(ask(query), r"\n3\s")
        query = "SELECT count(*) FROM new_table WHERE n = 20;\n"
        ask(query)
        for field in "n", "other":  # An index that keeps its name must not be used for its old field.
            self.ok("topic", "alter", f"--table-indexes=i:number:{field}", "new_table")
            self.assertIn("its indexes changed", ask(query))
            self.assertRegex(ask(query), r"\n2\s")
        self.assertIn("table  new_table", ask(".tables\n"))
        ask("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n;\n", until="of about")
        shell.send_signal(signal.SIGINT)
        self.assertIn("error: interrupted", ask(""))
        os.write(ours, b".quit\n")
        self.assertEqual(shell.wait(60), 0)
