#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Test read_arrow of the Python package with pyarrow, DuckDB, Polars and pandas, on records that other libraries have encoded."""

import importlib
import io
import json
import os
import random
import re
import struct
import sys
import uuid
import warnings
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path

import interop
import registry
from build import IS_PYTHON_TOO_OLD, PYTHON_TOO_OLD

PACKAGES = ["pyarrow==27.0.0", "duckdb==2.0.1", "polars==2.2.0", "pandas==3.1.2", *interop.BUILD_PACKAGES]
START = datetime(2027, 1, 1, tzinfo=UTC)
pyralog = pa = pq = duckdb = polars = pandas = fastavro = None  # The modules, once they are installed.


def install():
    """Return the directories with the third-party packages."""
    return [interop.make_importable(*PACKAGES), registry.install_python()]


def build_package(directory):
    """Build the package pyralog in @directory from the library of PYRALOG_BUILD. Return the path with it and the other packages."""
    build = Path(os.environ.get("PYRALOG_BUILD", interop.ROOT / "build"))
    path = os.pathsep.join(map(str, [directory / "library", *install()]))
    setup = [sys.executable, "setup.py", "build", f"--build-lib={directory / 'library'}", f"--build-temp={directory}"]
    interop.run(*setup, cwd=interop.ROOT / "bindings" / "python", env={"PYRALOG_BUILD": str(build), "PYTHONPATH": path})
    return path


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": field, "type": kind} for field, kind in fields.items()]}


def logical(kind, name, **more):
    return {"type": kind, "logicalType": name, **more}


def expect(found, expected):
    assert found == expected, f"expected {str(expected)[:1500]}, but found {str(found)[:1500]}"


def expect_error(action, pattern, kind=Exception):
    try:
        action()
    except kind as error:
        assert re.search(pattern, str(error)), error
        return error
    raise AssertionError(f"no error like '{pattern}'")


def fields_of(source):
    """Return the rows of @source without the columns that every result has."""
    table = source if isinstance(source, pa.Table) else source.to_table()
    table.validate(full=True)
    return table.select([name for name in table.column_names if not name.startswith("_")]).to_pylist()


class Topic:
    def __init__(self, context, name=None, partitions=1):
        self.client, self.api, self.name = context.client, context.api, name or f"topic-{uuid.uuid4()}"
        self.client.create_topic(self.name, partitions=partitions)

    def register(self, schema, kind="AVRO", field="value"):
        """Add a version, and return the start of its records."""
        self.api.call("PUT", f"/config/{self.name}-{field}", {"compatibility": "NONE"})
        body = {"schemaType": kind, "schema": schema if isinstance(schema, str) else json.dumps(schema)}
        return struct.pack(">bi", 0, self.api.call("POST", f"/subjects/{self.name}-{field}/versions", body)["id"])

    def avro(self, schema, field="value"):
        """Add a version, and return the function that encodes its records."""
        prefix, parsed = self.register(schema, field=field), fastavro.parse_schema(schema)

        def encode(row):
            fastavro.schemaless_writer(data := io.BytesIO(), parsed, row)
            return prefix + data.getvalue()

        return encode

    def append(self, records, partition=0):
        with self.client.producer(self.name) as producer:
            producer.append_batch([pyralog.Record(None) if one is None else one for one in records], partition=partition)

    def read(self, **options):
        return self.client.read_arrow(self.name, **options)


class Context:
    def __init__(self, target):
        self.directory, self.path = target.directory, build_package(target.directory)
        sys.path[:0] = self.path.split(os.pathsep)
        global pyralog, pa, pq, duckdb, polars, pandas, fastavro
        names = "pyralog pyarrow pyarrow.parquet duckdb polars pandas fastavro"
        pyralog, pa, pq, duckdb, polars, pandas, fastavro = map(importlib.import_module, names.split())
        node = target.cluster.nodes[1]
        self.address, self.api, self.kafka = str(node.client), registry.Registry(node.http), target.bootstrap
        self.client = pyralog.Client(self.address, timeout_ms=120_000)


ORDER = record(
    "shop.Order",
    id="long",
    total=logical("bytes", "decimal", precision=38, scale=4),
    placed=logical("long", "timestamp-micros"),
    day=logical("int", "date"),
    hour=logical("int", "time-millis"),
    paid="boolean",
    weight="double",
    note=["null", "string"],
    photo="bytes",
    state={"type": "enum", "name": "State", "symbols": ["NEW", "SENT"]},
    address=["null", record("Address", city="string", floor=["int", "null"])],
    lines={"type": "array", "items": record("Line", item="string", tags={"type": "map", "values": ["null", "long"]})},
)


def random_order(rng):
    return {
        "id": rng.randrange(-(2**63), 2**63),
        "total": Decimal(f"{rng.randrange(1 - 10**38, 10**38) // 10 ** rng.randrange(38)}e-4"),
        "placed": START + timedelta(microseconds=rng.randrange(-(2**51), 2**51)),
        "day": date(1970, 1, 1) + timedelta(days=rng.randrange(-30000, 30000)),
        "hour": time(rng.randrange(24), 1, 2, 3000),
        "paid": rng.random() < 0.5,
        "weight": rng.gauss(0, 1e9),
        "note": rng.choice([None, "", "gift", 'Zürich \0 "😀"']),
        "photo": rng.randbytes(rng.randrange(4)),
        "state": rng.choice(["NEW", "SENT"]),
        "address": rng.choice([None, {"city": "Oslo", "floor": None}, {"city": "", "floor": -3}]),
        "lines": [{"item": "tea", "tags": dict(list({"a": 1, "b": None}.items())[:count])} for count in range(rng.randrange(4))],
    }


def check_readers(context):
    """pyarrow, DuckDB, Polars and pandas read random Avro records exactly, and write them to Parquet"""
    topic, rng = Topic(context), random.Random(1)
    encode, rows = topic.avro(ORDER), [random_order(rng) for _ in range(2000)]
    topic.append(map(encode, rows))
    for line in (line for row in rows for line in row["lines"]):
        line["tags"] = list(line["tags"].items())
    source, path = topic.read(batch_rows=301), context.directory / "orders.parquet"
    expect(fields_of(source), rows)
    expect([len(batch) for batch in source], [301] * 6 + [194])
    writers = {
        "pyarrow": lambda: pq.write_table(pa.table(source), path),
        "DuckDB": lambda: duckdb.from_arrow(source).write_parquet(str(path)),
        "Polars": lambda: polars.DataFrame(source).write_parquet(path),
        "pandas": lambda: source.to_table().to_pandas(types_mapper=pandas.ArrowDtype).to_parquet(path),
    }
    for name, write in writers.items():
        write()
        for found, row in zip(fields_of(pq.read_table(path)), rows, strict=True):
            expect((name, found), (name, row))
    expect(pandas.DataFrame.from_arrow(source)["total"].tolist(), [row["total"] for row in rows])
    for _ in range(2):  # A reader that can be used only once would be empty the second time.
        expect(duckdb.sql("SELECT count(*) FROM source a JOIN source b USING (_offset)").fetchall(), [(2000,)])


def check_versions(context):
    """the columns come from all versions of the subject, whichever the range has"""
    topic = Topic(context)
    price = logical("bytes", "decimal", precision=5, scale=1)
    old = topic.avro(record("A", id="int", gone="string", price=price, odd="long", _offset="int"))
    new = topic.avro(record("A", id="long", price=price | {"scale": 3}, odd="string", added=["null", "float"]))
    topic.api.call("DELETE", f"/subjects/{topic.name}-value/versions/1")
    empty = topic.read()
    topic.append([old({"id": 1, "gone": "x", "price": Decimal("9999.9"), "odd": 7, "_offset": 5}), None])
    topic.append([new({"id": 2**40, "price": Decimal("-0.001"), "odd": "7", "added": 0.5})])
    for source in topic.read(), topic.read(start=2), topic.read(end=1):
        expect(source.schema, empty.schema)
    expect((empty.schema.field("price").type, len(empty.to_table())), (pa.decimal128(7, 3), 0))
    expect(
        topic.read().to_table().drop_columns(["_partition", "_timestamp", "_key", "_headers"]).to_pydict(),
        {
            "__offset": [0, 1, 2],
            "_type": ["A", None, "A"],
            "id": [1, None, 2**40],
            "gone": ["x", None, None],
            "price": [Decimal("9999.9"), None, Decimal("-0.001")],
            "odd": ["7", None, '"7"'],
            "_offset": [5, None, None],
            "added": [None, None, 0.5],
        },
    )


def check_unions_and_keys(context):
    """a union keeps its branch, a recursive type is JSON, and keys and headers are kept"""
    topic = Topic(context)
    key = topic.avro(record("Key", shop="int"), "key")
    encode = topic.avro(record("Event", body=["null", record("Made", id="int"), record("Gone", id="int")], cause=["null", "Event"]))
    value = encode({"body": ("Gone", {"id": 1}), "cause": {"body": None, "cause": None}})
    topic.append([pyralog.Record(value, key({"shop": 4}), [("a", b"1"), ("a", None)], 1234)])
    (row,) = topic.read().to_table().to_pylist()
    expect((row["body"], row["cause"]), ({"Made": None, "Gone": {"id": 1}}, '{"body":null,"cause":null}'))
    expect((row["_key"], row["_headers"]), ({"shop": 4}, [{"key": "a", "value": b"1"}, {"key": "a", "value": None}]))
    expect(row["_timestamp"], datetime(1970, 1, 1, 0, 0, 1, 234000, UTC))
    expect(topic.read(raw=True).to_table()["value"].to_pylist(), [value])


PROTO = """syntax = "proto3";
import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/wrappers.proto";
import "confluent/type/decimal.proto";
message Place { string city = 1; }
message Trip { enum Mode { WALK = 0; BUS = 1; }
  uint64 id = 1; Mode mode = 2; google.protobuf.Timestamp at = 3; google.protobuf.Duration took = 4; google.protobuf.Int32Value seats = 5;
  repeated Place stops = 6; map<int32, string> names = 7; confluent.type.Decimal fare = 8; repeated sint32 deltas = 9; }"""


def check_protobuf(context):
    """Protobuf has its types, and neither another message nor an unknown field is dropped"""
    topic = Topic(context)
    prefix = topic.register(PROTO, "PROTOBUF")
    trip = {"id": 2**64 - 1, "mode": "BUS", "at": "2027-01-01T00:00:00.000001Z", "took": "-1.5s", "seats": 0, "stops": [{"city": "Oslo"}]}
    trip |= {"names": {"-1": "x"}, "fare": 12.5, "deltas": [-1, 2]}
    topic.api.append(topic.name, [json.dumps(trip), '{"mode":7}'], value_schema="latest", value_message="Trip")
    full = trip | {"at": START + timedelta(microseconds=1), "took": timedelta(seconds=-1.5), "names": [(-1, "x")], "fare": Decimal("12.5")}
    expect(fields_of(topic.read()), [full, dict.fromkeys(trip) | {"id": 0, "mode": "7", "stops": [], "names": [], "deltas": []}])
    topic.append([prefix + b"\0\x0a\x01x"])
    expect_error(topic.read().to_table, "offset 2.*the field 'city' has no column.*scan_types", pyralog.InvalidError)
    table = topic.read(scan_types=True).to_table()
    expect(table.select(["_type", "city"]).to_pydict(), {"_type": ["Trip", "Trip", "Place"], "city": [None, None, "x"]})
    topic.append([prefix + b"\0\x0a\x01x\x10\x01"])
    expect_error(topic.read(scan_types=True).to_table, "offset 3.*a field 2, which the message Place lacks")


def check_json(context):
    """JSON has a column for each field of any record, with or without a schema, and other values are bytes"""
    for has_schema in False, True:
        topic = Topic(context)
        prefix = topic.register({"type": "object"}, "JSON") if has_schema else b""
        last = {"n": 0.5, "big": 0.5, "late": {"tags": [1]}, "mixed": [True], "empty": {}}
        topic.append([prefix + json.dumps(row).encode() for row in [{"n": 1, "big": 2**53 + 1, "mixed": "a"}] * 20000 + [last]])
        rows = fields_of(topic.read())
        expect(rows[0], {"n": 1.0, "big": "9007199254740993", "mixed": '"a"', "late": None, "empty": None})
        expect(rows[-1], last | {"big": "0.5", "mixed": "[true]", "empty": "{}"})
    topic = Topic(context)
    topic.append([pyralog.Record(b"hello", struct.pack(">q", 1 << 24))])
    expect(topic.read().to_table().select(["_key", "value"]).to_pylist(), [{"_key": struct.pack(">q", 1 << 24), "value": b"hello"}])


def check_bad_records(context):
    """a bad record fails in every library, or is kept as bytes between the good ones"""
    topic, rng = Topic(context), random.Random(2)
    encode = topic.avro(ORDER)
    good = [encode(random_order(rng) | {"note": "abc"}) for _ in range(300)]
    damages = [lambda data: data[:-1], lambda data: data + b"x", lambda data: data.replace(b"abc", b"a\xffc"), lambda data: b"text"]
    bad = [rng.choice(damages)(data) for data in good[:-1]] + [b"\0\x7f\0\0\0"]
    topic.append(good)
    expected = fields_of(topic.read())
    topic.append([data for pair in zip(bad, good) for data in pair])
    source = topic.read(batch_rows=100)
    for read in pa.table, polars.DataFrame, pandas.DataFrame.from_arrow, lambda one: duckdb.from_arrow(one).count("*").fetchall():
        expect_error(lambda: read(source), f"{topic.name}-0, offset 300: cannot read the value")
    table = topic.read(start=300, errors="keep", batch_rows=77).to_table()
    expect(fields_of(table), [one for row in expected for one in (dict.fromkeys(row), row)])
    expect(table["_raw_value"].to_pylist(), [one for data in bad for one in (data, None)])
    expect([reason is None for reason in table["_error"].to_pylist()], [False, True] * 300)


def check_ranges(context):
    """a range of offsets or times has exactly its records, also if timestamps are out of order"""
    topic, seconds = Topic(context, partitions=3), [5, 1, 7, 3, 9, 4, 8]
    for partition in 0, 2:
        topic.append([pyralog.Record(b"{}", timestamp_ms=int(START.timestamp() + second) * 1000) for second in seconds], partition)

    def positions(**options):
        return [(row["_partition"], row["_offset"]) for row in topic.read(**options).to_table().to_pylist()]

    for first in range(11):
        for end in first, first + 3:
            found = positions(start=START + timedelta(seconds=first), end=START + timedelta(seconds=end))
            expect(found, [(partition, offset) for partition in (0, 2) for offset, second in enumerate(seconds) if first <= second < end])
    expect(positions(start=2, end=4, partitions=[2]), [(2, 2), (2, 3)])
    expect(positions(start={0: 6}, end={2: 1}), [(0, 6), (2, 0)])
    earlier = topic.read()
    topic.append([b"{}"], 1)
    expect((len(earlier.to_table()), positions(start=earlier.end)), (14, [(1, 0)]))
    expect_error(lambda: topic.read(start={0: 8}), "past the partition's end, 7")
    expect_error(lambda: topic.read(partitions=[3]), "no partition 3")
    expect_error(lambda: topic.read(start=START.replace(tzinfo=None)), "no time zone")


def check_deletions(context):
    """deleted records are an error or a warning, and a topic that was created again is an error"""
    topic = Topic(context, partitions=2)
    for partition in 0, 1:
        topic.append([b'{"a":1}'] * 10, partition)
    source, skipping = topic.read(batch_rows=4), topic.read(skip_deleted=True)
    batches = iter(source)
    next(batches)
    topic.client.delete_before(topic.name, 1, 6)
    error = expect_error(lambda: list(batches), "offsets 0 to 5 were deleted", pyralog.GapError)
    expect((error.partition, error.offset, error.offset_next), (1, 0, 6))
    for read in polars.DataFrame, lambda one: duckdb.from_arrow(one).count("*").fetchall():
        expect_error(lambda: read(source), "offsets 0 to 5 were deleted")
    with warnings.catch_warnings(record=True) as caught:
        expect((len(skipping.to_table()), len(caught)), (14, 1))
    expect(len(topic.read().to_table()), 14)
    expect_error(topic.read(start=5).to_table, "offsets 5 to 5", pyralog.GapError)
    expect_error(topic.read(start=START.replace(year=2000)).to_table, "may have been in the range", pyralog.GapError)
    topic.client.delete_topic(topic.name)
    Topic(context, topic.name, 2).append([b'{"a":2}'] * 10)
    expect_error(lambda: next(iter(source)), "created again|does not exist", pyralog.NotFoundError)


def check_transactions(context):
    """aborted records are left out, and an open transaction causes a warning"""
    topic = Topic(context)
    producer = importlib.import_module("confluent_kafka").Producer({"bootstrap.servers": context.kafka, "transactional.id": topic.name})
    producer.init_transactions()
    for number, end in enumerate([producer.commit_transaction, producer.abort_transaction]):
        producer.begin_transaction()
        producer.produce(topic.name, json.dumps({"n": number}))
        producer.flush()
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            expect((len(topic.read().to_table()), len(caught)), (number, 1))
        end()
    with warnings.catch_warnings(action="ignore"):
        interop.harness.wait_for("the abort has been written", lambda: topic.read().end == {0: 4})
    expect(fields_of(topic.read()), [{"n": 0}])


def check_tables(context):
    """served and embedded tables can be read, and batches outlive their store"""
    topic = Topic(context)
    encode = topic.avro(record("Stock", count="int"))
    context.client.create_table("stock", partitions=2)
    table = context.client.table("stock")
    table.update({f"item{number}": encode({"count": number}) for number in range(5)} | {"other": b"x"})
    expect(table.read_arrow("item").to_table().select(["_key", "count"]).to_pylist()[4], {"_key": b"item4", "count": 4})
    expect_error(table.read_arrow().to_table, "table 'stock', key 'other'")
    with pyralog.Store(context.directory / "store") as store:
        users = store.table("users")
        version = users.put("ada", '{"born": 1815}')
        source = users.read_arrow()
        result = source.to_table()
    expect(result.to_pylist(), [{"_version": version, "_key": b"ada", "_type": "JSON", "born": 1815}])
    expect_error(source.to_table, "closed", pyralog.ClosedError)


MEMORY_PROGRAM = """import re, sys, duckdb, pyarrow.parquet, pyralog
source = pyralog.Client(sys.argv[1]).read_arrow(sys.argv[2], end=int(sys.argv[3]))
with pyarrow.parquet.ParquetWriter("copy.parquet", source.schema) as writer:
    for batch in source:
        writer.write(batch)
assert duckdb.sql("SELECT count(text) FROM source", connection=duckdb.connect(config={"threads": 2})).fetchall() == [(int(sys.argv[3]),)]
print(re.search(r"VmHWM:\\s*(\\d+)", open("/proc/self/status").read())[1])"""


def check_memory(context):
    """writing Parquet and querying with DuckDB take no more memory for 1 GB than for 250 MB"""
    topic = Topic(context)
    value = topic.avro(record("Page", text="string"))({"text": "x" * 10_000})
    with topic.client.producer(topic.name, compression="lz4") as producer:
        for _ in range(1000):
            producer.append_batch([value] * 100)
    words = [sys.executable, "-c", MEMORY_PROGRAM, context.address, topic.name]
    outputs = [interop.run(*words, count, cwd=context.directory, env={"PYTHONPATH": context.path}) for count in (25_000, 100_000)]
    small, large = (int(output.split()[-1]) for output in outputs)
    print(f"# peak memory: {small >> 10} MiB and {large >> 10} MiB")
    # Keeping the records would take 750 MB more. The reader's buffers grow by 50 MiB until they reach their limits, and DuckDB's peak
    # varies by as much with the timing of its threads.
    assert large < small + (200 << 10), (small, large)


def check_guide(context):
    """the example in the guide runs"""
    topic = Topic(context, "payments")
    encode = topic.avro(record("Payment", id="long", country="string", total=logical("bytes", "decimal", precision=9, scale=2)))
    topic.append([encode({"id": 1, "country": "DE", "total": Decimal("12.50")})])
    program = re.search(r"```python\n(.*?)```", (interop.ROOT / "docs" / "guides" / "arrow.md").read_text(), re.S)[1]
    words = [sys.executable, "-c", program.replace("127.0.0.1:9192", context.address)]
    output = interop.run(*words, cwd=context.directory, env={"PYTHONPATH": context.path})
    expect((output.count("DE"), fields_of(pq.read_table(context.directory / "payments.parquet"))[0]["total"]), (3, Decimal("12.50")))


def run(target, report):
    context = Context(target)
    with context.client:
        report.functions([function for name, function in globals().items() if name.startswith("check_")], context)


if __name__ == "__main__":
    if IS_PYTHON_TOO_OLD:
        print(f"1..1\nok 1 - read_arrow # SKIP {PYTHON_TOO_OLD}")
    else:
        interop.main(run, install, nodes=1)
