# SPDX-License-Identifier: Apache-2.0
"""Row L18: queries on served tables, against plain SQLite in memory with the same JSON and the same indexes.

A query's budget is three times the time of plain SQLite, plus one scan of the rows that it needs. The query and the scan are each
timed as a whole `pyralog sql` process. Both systems must return the same result.
"""

import json
import random
import sqlite3
import statistics
import subprocess
import time

SALES, CUSTOMERS, ROUNDS = 200_000, 20_000, 3
PLAIN_SCHEMA = """
CREATE TABLE sales(key TEXT PRIMARY KEY, value);
CREATE TABLE customers(key TEXT PRIMARY KEY, value);
CREATE INDEX by_customer ON sales(value ->> '$.customer');
CREATE INDEX by_day ON sales(value ->> '$.day');
"""
FIELDS = {"sales": ["customer", "day", "units", "price", "coupon"], "customers": ["city"]}
BOTH = ["sales", "customers"]
# Each query, and the rows that it needs.
QUERIES = {
    "filter": ("SELECT count(*) FROM sales WHERE {price} > 50 AND {units} = 3", ["sales"]),
    "filter on a rare field": ("SELECT count(*) FROM sales WHERE {coupon} = 'XMAS'", ["sales"]),
    "filter with an index": ("SELECT sum({units}) FROM sales WHERE {day} < 30", ["sales WHERE day < 30"]),
    "grouping": ("SELECT {units}, count(*), max({price}) > 99 FROM sales GROUP BY 1", ["sales"]),
    "join by key": ("SELECT {city}, sum({units}) FROM sales JOIN customers ON customers.key = {customer} GROUP BY 1", BOTH),
    "join by index": ("SELECT sum({units}) FROM customers LEFT JOIN sales ON {customer} = +customers.key", BOTH),
}


def make_tables():
    rng = random.Random(1)
    sales = [
        {
            "customer": f"c{rng.randrange(CUSTOMERS)}",
            "day": rng.randrange(365),
            "units": rng.randrange(9),
            "price": rng.randrange(10000) / 100,
            "shop": {"id": number % 50, "kind": "outlet"},
            **({"coupon": "XMAS"} if number > 0.9 * SALES and number % 5 == 0 else {}),
        }
        for number in range(SALES)
    ]
    return {
        "sales": {f"s{number:06}": json.dumps(sale) for number, sale in enumerate(sales)},
        "customers": {
            f"c{number}": json.dumps({"name": f"Customer {number}", "city": f"city{number % 40}"}) for number in range(CUSTOMERS)
        },
    }


def timed(action, *arguments):
    """Return the milliseconds that @action takes, and its result."""
    begin, result = time.monotonic(), action(*arguments)
    return 1000 * (time.monotonic() - begin), result


def run(program, server):
    """Fill tables on the node @server, and yield a result for each query."""

    def pyralog(*words, lines=""):
        return subprocess.run([program, *words, f"--server={server}"], input=lines, stdout=subprocess.PIPE, text=True, check=True).stdout

    plain = sqlite3.connect(":memory:")
    plain.executescript(PLAIN_SCHEMA)
    for table, rows in make_tables().items():
        pyralog("topic", "create", table, "--table", "--partitions=3", *["--table-indexes=customer:text,day:number"] * (table == "sales"))
        pyralog("produce", "-K=", table, lines="".join(f"{key}={value}\n" for key, value in rows.items()))
        plain.executemany(f"INSERT INTO {table} VALUES (?, ?)", rows.items())
    paths = {field: f"{table}.value ->> '$.{field}'" for table, fields in FIELDS.items() for field in fields}
    for case, (query, needed) in QUERIES.items():
        rounds = [
            (
                timed(pyralog, "sql", "-fcsv", query.format(**{field: field for field in paths})),
                timed(lambda text: plain.execute(text).fetchall(), query.format(**paths)),
                timed(pyralog, "sql", ";".join(f"SELECT count(value) FROM {rows}" for rows in needed)),
            )
            for _ in range(ROUNDS)
        ]
        assert rounds[0][0][1].split()[-len(rounds[0][1][1]) :] == [",".join(map(str, row)) for row in rounds[0][1][1]], rounds[0]
        ours, theirs, scan = (statistics.median(ms for ms, _ in side) for side in zip(*rounds))
        yield {"case": case, "value": ours, "unit": "ms", "against": "3 × SQLite + a scan", "against_value": 3 * theirs + scan}
