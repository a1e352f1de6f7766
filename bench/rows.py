# SPDX-License-Identifier: Apache-2.0
"""The measurements that bench/run performs, and their targets.

A row is a group of related entries; an entry is one result, with these fields:

    row           the group's id: a target such as N2, reference data ("machine", "peers"), or a component
    case          the result's name, as printed
    program       a program in meson.build, or pyralog-load
    program_case  the program's case, if its name differs; for pyralog-load, its options (common/programs.py)
    figure        the output line to use if the case prints several; defaults to the case's name
    peer          (program, case[, output line]) to run alternately, as the reference
    peer_system   "etcd" or "redis": the nodes serve a table, and the peer runs on as many servers of that system
    against       the reference's name; a program can also report its own reference
    nodes         the number of real nodes to start (nodes.py)
    config        their preset in configs/
    settings      additional node settings; the peer then runs on nodes without them. "{collector}" is a trace collector's URL
    peer_settings the peer runs on nodes with these settings instead
    partitions    the number of partitions of the topic; defaults to 1
    directory     where the nodes keep their data, overriding the command line
    is_warmed_up     warm the nodes up until all WAL files exist, and reuse them for all runs
    seconds       the measurement time, overriding the command line
    experiment    for rows K1 to K13: a method of Experiments in peers/kafka.py, and its arguments
    on_disk       for rows on modeled disks: a Cell and a method of Nodes in peers/disks.py, and its arguments
    side, age     for those rows: the server, and whether it is new or used
    apart_ms      the round-trip time that a relay adds between the experiment's nodes
    writes        (count, case of bench_device): the target allows Kafka's latency plus that many bare durable writes
    aim           the target; empty for informational results

A target is a list of conditions joined by " and ", each with a name (value, ratio, p50, p99, p999, worst), a
comparison and a number. Without a name, it applies to the ratio if there is one, otherwise to the value. Latencies are in
microseconds.
"""

import itertools

from cluster import forward, system_calls
from cluster.links import LATENCY_LOADS
from cluster.nodes import READ_RECORDS
from common.programs import ARROW, FORWARD, LINKS, LOAD, PYTHON, SQL, TAIL, TCP
from peers.disks import Cell
from tables.sql import QUERIES


def entry(row, case, program, aim="", **more):
    return {"row": row, "case": case, "program": program, "aim": aim, **more}


def load(row, case, options, aim="", figure="rate", **more):
    return entry(row, case, LOAD, aim, program_case=options, figure=figure, **more)


def embedded(row, case, program_case, aim="", figure="rate", **more):
    return entry(row, case, "bench_log", aim, program_case=program_case, figure=figure, **more)


def served(row, count, name, case, aim="", **more):
    """Return an entry measured on @count real nodes."""
    nodes = "one node" if count == 1 else "three nodes, W = 2"
    return entry(row, f"{nodes}, {name or case}", "bench_node", aim, **{"program_case": case, "nodes": count, "is_warmed_up": True, **more})


def beside_bare(row, count, name, case, aim="", **more):
    """Return an entry that compares @count real nodes with as many minimal processes (cluster/bare.h)."""
    bare = "a bare server" if count == 1 else "a bare replicator"
    return served(row, count, name, case, aim, peer=("bench_node", f"{case}, {bare}"), against=bare, **more)


HUNDREDS, THOUSANDS = "batches of 100, 8 in flight", "batches of 1000, 8 in flight"
DEVICE_CASE = "durable 4 KiB, 1 outstanding"

ROCKSDB_1 = ("peer_rocksdb", "always, 1 thread, 100 B")
ROCKSDB_64 = ("peer_rocksdb", "always, 64 threads, 100 B")
ROCKSDB_BATCHES = ("peer_rocksdb", "always, batches of 1000, 100 B")

# Cases of pyralog-load. The first run makes the WAL create its files, or each log its segment files.
GROWN_WAL = "--count=24000 --size=16KiB --async=32;"
PARTITIONS = "--partitions={0} --count={0} --size=8KiB; --partitions={0} --threads=64"
# Settings of bench_log.
MIB_BATCHES = "is_warm=true batch=64 value_bytes=16352"
STORED, STORED_SINGLY = "sync=os batch=1000 fill=240MiB", "sync=os write_through=true fill=144MiB"
DEVICE_1_MIB = {"peer": ("bench_device", "durable 1 MiB, 1 outstanding"), "against": "raw device write, 1 MiB"}

ROWS = [
    entry("machine", DEVICE_CASE, "bench_device"),
    entry("machine", "durable 64 KiB, 1 outstanding", "bench_device"),
    entry("machine", "durable 256 KiB, 1 outstanding", "bench_device"),
    entry("machine", "durable 1 MiB, 1 outstanding", "bench_device"),
    entry("peers", "RocksDB, always, 1 thread, 100 B", "peer_rocksdb", program_case="always, 1 thread, 100 B"),
    entry("peers", "RocksDB, always, 64 threads, 100 B", "peer_rocksdb", program_case="always, 64 threads, 100 B"),
    entry("peers", "RocksDB, always, batches of 1000, 100 B", "peer_rocksdb", program_case="always, batches of 1000, 100 B"),
    load(
        "N2",
        "always, 1 appender, 100 B",
        GROWN_WAL,
        "<=1.25",
        peer=("bench_device", DEVICE_CASE, "rate"),
        against="raw device write, 4 KiB",
    ),
    load("N2", "always, 1 appender, 100 B, beside RocksDB", GROWN_WAL, "ratio>1", peer=ROCKSDB_1, against="RocksDB"),
    load("N2", "always, 64 blocking appenders, 100 B", f"{GROWN_WAL} --threads=64", "ratio>=2", peer=ROCKSDB_64, against="RocksDB"),
    load("N2", "always, 64 appends outstanding, 100 B", f"{GROWN_WAL} --async=64"),
    load("N2", "always, batches of 1000, 8 outstanding, 100 B", "--batch=1000 --async=8"),
    load("N2", "always, batches of 1 MiB, 2 outstanding", "--batch=64 --size=16352B --async=2", figure="bandwidth", **DEVICE_1_MIB),
    embedded("N2", "always, batches of 1000, 100 B", "append: is_warm=true batch=1000", peer=ROCKSDB_BATCHES, against="RocksDB"),
    embedded("N2", "always, batches of 1 MiB", f"append: {MIB_BATCHES}", "ratio>=0.6", "bandwidth", **DEVICE_1_MIB),
    embedded(
        "N2",
        "always, bursts of 32 batches of 1 MiB",
        f"burst: {MIB_BATCHES} fill={32 * 64 * 16352}",
        "ratio>=0.6",
        "bandwidth",
        **DEVICE_1_MIB,
    ),
    embedded("N2", "batch 5 ms, 1 appender, 100 B", "append: is_warm=true sync=batch sync_interval_ms=5"),
    embedded("N2", "os, gathered, 1 appender, 100 B", "append: is_warm=true sync=os"),
    embedded("N2", "os, handed over at once, 1 appender, 100 B", "append: is_warm=true sync=os write_through=true"),
    embedded("N3", "latency, os, gathered, 100 B", "append: is_warm=true sync=os", "p50<1 and p99<10"),
    embedded("N3", "latency, os, handed over at once, 100 B", "append: is_warm=true sync=os write_through=true", "p50<2"),
    embedded("N4", "sequential read, records of 100 B", f"read records: {STORED}", "value>10000000"),
    embedded("N4", "sequential read, whole batches", f"read batches: {STORED}", "value>2000000000", "bandwidth"),
    embedded("N4", "random read, 100 B", f"read at random: {STORED}"),
    embedded("N4", "random read, 100 B, mapped", f"read at random: {STORED} use_mmap=true"),
    embedded("N4", "random read, batches of one, 100 B", f"read at random: {STORED_SINGLY}"),
    embedded("N4", "random read, batches of one, 100 B, mapped", f"read at random: {STORED_SINGLY} use_mmap=true"),
    entry("N5", "recovery after a kill, from memory", "bench_recovery", "ratio>=0.9"),
    entry("N5", "recovery after a kill, from the device", "bench_recovery", "ratio>=0.9"),
    entry("N5", "1000 logs after a kill, from memory", "bench_recovery"),
    entry("N5", "1000 logs after a kill, from the device", "bench_recovery"),
    entry("N6", "always, worst append with rotation above without", "bench_rotation", "value<=0.2"),
    entry(
        "N6",
        "always, p99.9 with rotation",
        "bench_rotation",
        "value<0.5",
        program_case="always, worst append with rotation above without",
        figure="always, p99.9 with rotation",
    ),
    entry("N6", "os, worst append with rotation above without", "bench_rotation", "value<=0.2"),
    entry(
        "N6",
        "os, p99.9 with rotation",
        "bench_rotation",
        "value<0.5",
        program_case="os, worst append with rotation above without",
        figure="os, p99.9 with rotation",
    ),
    entry("validate", "100-byte records, checksum only", "bench_validate"),
    entry("validate", "100-byte records, validated", "bench_validate"),
    entry("validate", "1 KiB records, checksum only", "bench_validate"),
    entry("validate", "1 KiB records, validated", "bench_validate"),
    entry("validate", "100-byte records in LZ4, validated", "bench_validate"),
    served("P1", 1, "1 producer, p50", "1 producer", "<=1.15", figure="1 producer, p50"),
    beside_bare("P1", 1, "", "64 producers", "ratio>=0.85"),
    beside_bare("P1", 3, "1 producer, p50", "1 producer", "<=1.3", figure="1 producer, p50"),
    served("P1", 3, "", "64 producers"),
    beside_bare("P2", 1, "", HUNDREDS, "ratio>=0.4"),
    beside_bare("P2", 1, f"{HUNDREDS}, new WAL", HUNDREDS, is_warmed_up=False),
    beside_bare("P2", 3, "", HUNDREDS, "ratio>=0.4"),
    beside_bare("P2", 3, f"{HUNDREDS}, new WALs", HUNDREDS, is_warmed_up=False),
    served("P3", 1, "", "a burst of batches of 1000"),
    beside_bare("P3", 1, f"{THOUSANDS}, for 60 s", THOUSANDS, "ratio>=0.8", seconds=60, is_warmed_up=False),
    beside_bare("P3", 1, "", THOUSANDS, "ratio>=0.8"),
    beside_bare("P3", 3, "", THOUSANDS, "ratio>=0.8"),
    served("P3", 1, "", "device bytes per byte appended", "value<=1.2"),
    served("P3", 1, "", "cache flushes per batch", "value<=0.5"),
    served("P4", 1, "one record at a random place", "single reads", "<=1.15", figure="p50"),
    served("P4", 1, "", "single reads, 16 in flight"),
    served("P4", 1, "", "single reads, 64 connections"),
    load("P5", "one node, sequential read, each record", READ_RECORDS, nodes=1),
    # Each batch is one large record, so that the consumer verifies it but has nothing to parse.
    load(
        "P5",
        "one node, sequential read, whole batches",
        "--count=1000 --size=110KB --async=8; --mode=read --batch=10",
        "ratio>=0.9",
        "bandwidth",
        nodes=1,
        peer=(TCP, "bandwidth"),
        against=TCP,
    ),
    entry(
        "P6",
        "latency.json, three nodes, 100,000 records/s by batches of 100",
        "bench_node",
        program_case="100,000 records/s by batches of 100",
        nodes=3,
        config="latency",
    ),
    entry(
        "P6",
        "throughput.json, three nodes, batches of 1000, 8 in flight",
        "bench_node",
        program_case="batches of 1000, 8 in flight",
        nodes=3,
        config="throughput",
    ),
    entry(
        "P6", "durability.json, five nodes, 64 producers, 100 B", "bench_node", program_case="64 producers", nodes=5, config="durability"
    ),
    load(
        "P12",
        "always, 1000 partitions, 64 appenders, 100 B",
        PARTITIONS.format(1000),
        "<=1.2",
        peer=(LOAD, PARTITIONS.format(1), "rate"),
        against="1 partition",
    ),
    load(
        "P12",
        "always, 1000 partitions, 40000 records/s, p50",
        f"{PARTITIONS.format(1000)} --rate=40000",
        "<=1.2",
        "p50",
        peer=(LOAD, f"{PARTITIONS.format(1)} --rate=40000", "p50"),
        against="1 partition",
    ),
    served("P14", 1, "64 producers at half load, p99", "half load, p99", "ratio<=1"),
]
ROWS += [
    entry("P16", f"one node at 20 MB/s with retention, {name}", TAIL, aim, program_case="tail", figure=name)
    for name, aim in (("p99", "ratio<=3"), ("p99.9", "ratio<=5"))
]


def option(change, default, measurement, case, figure):
    """Return an entry that runs @case of bench_log with and without @change, which is "OPTION = VALUE"."""
    return embedded(
        "P7",
        f"{change}: {measurement}",
        f"{case} {change.replace(' ', '')}",
        figure=figure,
        peer=("bench_log", case, figure),
        against=default,
    )


FILLED = "sync=os batch=100 fill=64MiB"
SMALL_WAL = "batch=1000 fill=256MiB wal_file_bytes=8MiB"
SMALL_SEGMENTS = f"paced: {FILLED} wal_file_bytes=1MiB max_buffer_time_ms=10 segment_bytes=4MiB"
SCRUB = f"scrub: {FILLED} scrub_interval_ms=0"
THREADS = (LOAD, "--threads=64", "rate")
# The effect of each option, for the table in docs/guides/tuning.md.
ROWS += [
    option("backend = posix", "auto", "append latency", "append:", "p50"),
    load("P7", "backend = posix: append by 64 threads", "--threads=64 --backend=posix", peer=THREADS, against="auto"),
    option("cache_enabled = false", "true", "append latency", "append:", "p50"),
    option("cache_enabled = false", "true", "append latency, sync policy os", "append: sync=os", "p50"),
    option("cache_max_size = 4 MiB", "256 MiB", "cache memory after appending 64 MiB", f"burst: {FILLED}", "cache memory"),
    option("cache_max_size = 4 MiB", "256 MiB", "burst of 256 MiB, sync policy os", "burst: sync=os batch=100 fill=256MiB", "bandwidth"),
    option("max_buffer_time_ms = 10", "1000", "rate of write calls to segment files, at 1000 appends per second", "paced:", "write calls"),
    option("max_buffer_time_ms = 10", "1000", "append latency", "append:", "p50"),
    option("wal_file_bytes = 4 MiB", "64 MiB", "crash recovery time, 256 MiB appended", "recovery: batch=1000 fill=256MiB", "time"),
    option("wal_files_max = 2", "16", "burst of 256 MiB, files of 8 MiB", f"burst: {SMALL_WAL}", "bandwidth"),
    option("wal_files_max = 2", "16", "crash recovery time, WAL files of 8 MiB", f"recovery: {SMALL_WAL}", "time"),
    option("scrub_bytes_per_s = 32 MiB", "4 MiB", "read rate of the corruption scrub", SCRUB, "bandwidth"),
    option("scrub_bytes_per_s = 0", "4 MiB", "read rate of the corruption scrub", SCRUB, "bandwidth"),
    option(
        "scrub_interval_ms = 0",
        "a week",
        "number of times that the corruption scrub reads a small log in one second",
        "scrub: fill=100",
        "passes",
    ),
    load("P7", "shards = 4: append by 64 threads, one log", "--threads=64 --shards=4", peer=THREADS, against="1"),
    option("sync = batch", "always", "append latency", "append:", "p50"),
    option("sync = os", "always", "append latency", "append:", "p50"),
    option("sync_interval_ms = 50", "5", "peak number of unsynced records, at 1000 appends/s", "paced: sync=batch", "unsynced"),
    option("write_through = true", "false", "append latency, sync policy os", "append: sync=os", "p50"),
    option("sync_on_write = true", "false", "append latency, cache off", "append: cache_enabled=false", "p50"),
    option("use_mmap = true", "false", "random read of a record", f"read at random: {FILLED}", "p50"),
    option("use_mmap = true", "false", "read of all records", f"read records: {FILLED}", "rate"),
    option("use_mmap = true", "false", "read of whole batches", f"read batches: {FILLED}", "bandwidth"),
    option(
        "is_compacted = true",
        "false",
        "log size 2 s after writing 64 MiB to 1000 keys",
        f"{SMALL_SEGMENTS} batch=1000 has_keys=true",
        "log size",
    ),
    option("compression = lz4", "none", "log size after writing 64 MiB of text", f"paced: {FILLED} is_text=true", "log size"),
    option("compression = lz4", "none", "append rate of text, sync policy os", "append: sync=os batch=100 is_text=true", "rate"),
    option("compression = lz4", "none", "rate of reading a whole log of text records", f"read records: {FILLED} is_text=true", "rate"),
    option("segment_bytes = 4 MiB", "1 GiB", "segment count after writing 64 MiB", f"burst: {FILLED}", "segments"),
    option("segment_ms = 100", "0", "segment count after 2 s of appends", "paced: sync=os max_buffer_time_ms=10", "segments"),
    option("retention_ms = 100", "0", "log size 2 s after writing 64 MiB, 4 MiB segments", SMALL_SEGMENTS, "log size"),
    option("retention_bytes = 16 MiB", "0", "log size 2 s after writing 64 MiB, 4 MiB segments", SMALL_SEGMENTS, "log size"),
]


def setting(name, default, count, case, settings):
    """Return an entry that compares a node setting with its @default."""
    figure = "1 producer, p50" if case == "1 producer" else case
    return entry(
        "P7",
        f"{name}: {count} node{'s' * (count > 1)}, {figure}",
        "bench_node",
        program_case=case,
        figure=figure,
        nodes=count,
        settings=settings,
        peer=("bench_node", case, figure),
        against=default,
    )


def quorum(copies, write):
    return {
        "replication.quorum.replication_factor": copies,
        "replication.quorum.write_quorum": write,
        "replication.quorum.read_quorum": copies - write + 1,
    }


ROWS += [
    setting("write_quorum = 1", "2", 3, "1 producer", quorum(3, 1)),
    setting("write_quorum = 3", "2", 3, "1 producer", quorum(3, 3)),
    setting("replication_factor = 1", "3", 3, "64 producers", quorum(1, 1)),
    setting("shards = 2", "1", 1, "64 producers", {"storage.shards": 2}),
    setting("heartbeat_ms = 5", "50", 3, "64 producers", {"replication.heartbeat_ms": 5}),
    setting("level = debug", "info", 1, "64 producers", {"log.level": "debug"}),
]

# Continuous profiling at 99 Hz with 0.1 % of requests traced, which are the default rates.
OBSERVED = {"profiling.directory": "profiles", "profiling.interval_ms": 10_000, "tracing.otlp_url": "{collector}"}
ROWS += [
    entry("I1", "instructions per record, 100 partitions", "bench_instructions", "ratio<=0.5", program_case="100"),
    entry(
        "I1",
        "instructions per record, 2,000 partitions",
        "bench_instructions",
        "ratio<=1.2",
        program_case="2000",
        peer=("bench_instructions", "100"),
        against="100 partitions",
    ),
]
ROWS += [
    entry(
        "O1",
        "one node, server CPU per record, profiled and traced",
        "bench_node",
        "ratio<=1.01",
        nodes=1,
        settings=OBSERVED,
        program_case="server CPU per record",
        figure="server CPU per record",
        peer=("bench_node", "server CPU per record"),
        against="neither profiled nor traced",
    )
]

HASH = {"peer_hash": "a bare hash table"}
LMDB = {"peer_lmdb": "LMDB"}
STORES = LMDB | {"peer_rocksdb_kv": "RocksDB"}
SQLITE = {"peer_sqlite": "SQLite"}
MIX = "80 % get, 20 % put"


def table(row, case, figure, rivals, aim="", theirs=None, **times):
    """Return the entries for a table result: one alone if it has the target @aim, and one for each of @rivals. @times gives the
    target ratio for a rival."""
    name = figure if figure == case else f"{figure}, {case.removesuffix(' in order')}"
    ours = {"program_case": case, "figure": figure}
    return [entry(row, name, "bench_kv", aim, **ours)] * bool(aim) + [
        entry(
            row,
            f"{name}: beside {against}",
            "bench_kv",
            f"ratio>={times[rival]}" if rival in times else "",
            **ours,
            peer=(rival, case, theirs or figure),
            against=against,
        )
        for rival, against in rivals.items()
    ]


for keys in ("1 M keys", "10 M keys"):
    ROWS += table("E1", keys, "get", HASH | STORES | SQLITE, peer_hash=0.8, peer_lmdb=5)
    ROWS += table("E1", keys, "get, zipf", HASH | STORES)
    ROWS += table("E1", keys, "get by 64", HASH | STORES, theirs="get", peer_hash=0.8, peer_lmdb=5)
    ROWS += table("E2", keys, "put", HASH | STORES | SQLITE, peer_rocksdb_kv=5)
    ROWS += table("L3", keys, MIX, STORES, "value>885000")
    ROWS += table("L3", keys, f"{MIX}, zipf", STORES)
    ROWS += table("L4", keys, "get, 2 threads", HASH | STORES, "ratio>=1.9")
    ROWS += table("L4", keys, "get, zipf, 2 threads", HASH | STORES)
    ROWS += table("L4", keys, f"{MIX}, 2 threads", STORES, "value>1400000")
    ROWS += table("L4", keys, f"{MIX}, zipf, 2 threads", STORES)
    ROWS += table("L13", keys, "memory beside key and value", HASH, "value<64")
for key_bytes in (16, 21, 32):
    for figure in (f"get, {key_bytes} B", f"get beside a writer, {key_bytes} B"):
        ROWS += table("E1", "key sizes", figure, LMDB, "ratio>=0.77" if key_bytes > 16 else "", peer_lmdb=5)
ROWS += table("E1", "1 M keys in order", "scan", STORES | SQLITE, peer_lmdb=1)
ROWS += table("E4", "memory after the load", "memory after the load", STORES | SQLITE, "ratio<=1.7")
ROWS += table("L12", "10 M keys", "open again", {}, "value<5")
for policy in ("always", "always, 2 threads", "always, 64 threads", "batch", "batch, 2 threads", "os", "os, 2 threads"):
    ROWS += table("E2", "each put by itself", f"put, {policy}", STORES)
ROWS += table("E2", "writers", "put, two threads on two tables", {}, "ratio>=1.5")
ROWS += table("E2", "writers", "put, two threads on one table", {}, "ratio>=1")
ROWS += table("L6", "read of values of 1 MiB", "read of values of 1 MiB", STORES, "value>5000000000")
ROWS += table("L7", "1 M keys in order", "scan", STORES, "value>10000000")
ROWS += table("L7", "1 M keys in order", "scan backwards", STORES, "value>10000000")
ROWS += table("L14", "mix of 100 B to 10 KB, 2 threads", "mix of 100 B to 10 KB, 2 threads", STORES)
for clients in ("1 client", "64 clients"):
    for count, system, operation, times in ((3, "etcd", "get", 5), (3, "etcd", "put", 5), (1, "Redis", "get", 0.8), (1, "Redis", "put", 1)):
        case = f"{operation}, {clients}"
        ROWS += [
            entry(
                "L5",
                f"{'one node' if count == 1 else 'three nodes'}, {case}, against {system}",
                "bench_served",
                f"ratio>={times}",
                program_case=case,
                nodes=count,
                peer=("bench_served", case),
                peer_system=system.lower(),
                against=system,
            )
        ]
ROWS += table("E3", "survive kill -9", "put", STORES | SQLITE, peer_rocksdb_kv=1.5)
ROWS += table("E4", "disk space", "disk after the load", STORES | SQLITE, "ratio<=2")
ROWS += table("E4", "disk space", "disk after overwrites", STORES | SQLITE, "ratio<=2")
ROWS += table("E4", "disk space", "disk after deleting every key", STORES | SQLITE, "value<=16000000")
for figure in ("open after kill -9", "open after kill -9 amid overwrites"):
    ROWS += table("E5", "disk space", figure, STORES | SQLITE, "ratio<=1.5")
for load in ("singly", "in batches", "in batches in key order"):
    for figure, times in (("get, warm", 1), ("get, cold", 1), (MIX, 1), ("scan", 0.7)):
        ROWS += table("E6", f"four times the memory limit, loaded {load}", figure, STORES | SQLITE, peer_rocksdb_kv=times)
ROWS += [entry("E7", f"from Python, {name}", PYTHON, "ratio<=0.333", program_case="tables", figure=name) for name in ("get", "scanned row")]
ROWS += [entry("A1", "Avro orders into Arrow, from Python", ARROW, "ratio>=5", program_case="orders", figure="Avro")]
ROWS += [entry("L18", f"SQL, {name}", SQL, "ratio<=1", program_case="queries", figure=name, nodes=1) for name in QUERIES]
ROWS += [
    entry("L20", f"client CPU, {action} {records}", "peer_client_cpu", "ratio<=0.5", program_case=f"{action} {records}", nodes=1)
    for action in ("produce", "consume")
    for records in ("100 B, 16 partitions", "1 KB", "1 KB at 5,000 records/s", "1 KB at 5,000 records/s, 16 partitions")
]
ROWS += [
    entry("L20", "client CPU, one record at a time", "peer_client_cpu", "ratio<=0.5", program_case="produce 100 B, one at a time", nodes=1),
    entry("L20", "client CPU, idle on three nodes", "peer_client_cpu", "value<0.1", program_case="idle, 16 partitions", nodes=3),
]


def kafka(row, count, case, experiment, figure, aim, against="Kafka", apart_ms=0, **more):
    """Return an entry that compares @count nodes with as many Kafka brokers, which by default do not fsync."""
    nodes = ("one node" if count == 1 else "three nodes") + f" {apart_ms} ms apart" * bool(apart_ms)
    return entry(
        row,
        f"{nodes}, {case}, against {against}",
        "peer_kafka",
        aim and f"ratio{aim}",
        nodes=count,
        apart_ms=apart_ms,
        experiment=experiment,
        figure=figure,
        against=against,
        **more,
    )


SYNCED, POSIX = "synced Kafka", "the POSIX backend"
for count in (1, 3):
    for workload in ("1 producer", "32 producers"):
        ROWS += [kafka("K1", count, workload, ("produce", workload), "rate", ">=2", SYNCED)]
        ROWS += [kafka("K1", count, workload, ("produce", workload), "rate", ">=1" * (count == 3))]
    for workload, name in (("bulk, 100 B", "100 B on one partition"), ("bulk, 1 KB", "1 KB on 16 partitions")):
        ROWS += [
            kafka("K2", count, name, ("produce", workload), "rate", ">=1"),
            kafka("K2", count, name, ("produce", workload), "rate", ">=2", SYNCED),
        ]
    ROWS += [
        kafka(
            "K2",
            count,
            "p50 with one batch of 110 KB in flight",
            ("produce", "one batch"),
            "p50",
            "<=1",
            writes=(1.25, "durable 108 KiB, 1 outstanding"),
        ),
        kafka("K3", count, "p50 at 20,000 records/s of 1 KB", ("produce", "20,000 records/s"), "p50", "<=1", writes=(2, DEVICE_CASE)),
    ]
    for aim, against in (("<=1", SYNCED), ("", "Kafka")):
        ROWS += [kafka("K3", count, "p99 at 20,000 records/s of 1 KB", ("produce", "20,000 records/s"), "p99", aim, against)]
    for source, name in (("tail", "consume the newest records"), ("cold", "consume cold segments")):
        ROWS += [
            kafka("K4", count, name, ("consume", source), "rate", ">=1"),
            kafka("K4", count, f"{name}, server CPU", ("consume", source), "server CPU", "<=1"),
        ]
    for workload in ("1 producer", "32 producers", "bulk, 100 B", "bulk, 1 KB", "20,000 records/s"):
        ROWS += [kafka("K5", count, f"server CPU, {workload}", ("produce", workload), "server CPU", "<=0.5")]
    ROWS += [
        kafka("K5", count, "resident memory, idle", ("start",), "memory", "<=0.05"),
        kafka("K5", count, "resident memory, bulk, 1 KB", ("produce", "bulk, 1 KB"), "memory", "<=0.2"),
        kafka("K5", count, "start to first acknowledged write", ("start",), "time", "<=0.1"),
    ]
ROWS += [kafka("K6", 3, "kill -9 of the leader to the next acknowledged write", ("failover",), "time", "<=0.1")]
ROWS += [kafka("K6", 3, "longest pause in a rolling restart", ("rolling_restart",), "worst", "")]
ROWS += [
    kafka("K7", 3, f"many partitions, {name}", ("partitions",), name, "<=1") for name in ("create", "restart", "idle CPU", "memory", "disk")
]
ROWS += [
    kafka("K8", 1, f"server CPU to {name} a batch of {records}", ("protocol", records), name, "<=1.15", "the native protocol")
    for records in (1, 1000)
    for name in ("produce", "fetch")
]
for count, apart_ms in ((1, 0), (3, 0), (3, 2)):
    ROWS += [
        kafka("K9", count, f"pipeline{name}", ("pipeline", workload), figure, aim, apart_ms=apart_ms)
        for name, workload, figure, aim in (
            (" at full speed", "full speed", "rate", ">=2"),
            (" at 5,000 records/s, p99", "5,000 records/s", "p99", "<=1" if count == 1 else "<=0.5"),
            (" at 5,000 records/s, server CPU", "5,000 records/s", "server CPU", "<=0.25"),
            (" at 5,000 records/s, resident memory", "5,000 records/s", "memory", "<=0.2"),
        )
    ]
ROWS += [
    kafka("K10", count, f"one of 1,000 partitions active, {figure}", ("pipeline", "one active partition"), figure, aim, against)
    for count in (1, 3)
    for figure, aim, against in (("p50", "<=1", "Kafka"), ("server CPU", "<=1", "Kafka"), ("server CPU", "<=1.5", "10 partitions"))
]
ROWS += [
    kafka("K11", 3, f"{workload}, {figure}", ("pipeline", workload), figure, aim)
    for workload in ("1 transactional producer", "16 transactional producers")
    for figure, aim in (("commits", ">=1.5"), ("p50", "<=1"), ("p99", ""))
]
ROWS += [kafka("K12", 3, "a share group of 8 consumers on one partition", ("queue", 8), "rate", ">=1.5")]
ROWS += [
    kafka("K13", count, f"{workload}, {figure}", ("pipeline", workload), figure, aim, against)
    for count, workload in ((1, "10,000 active partitions"), (3, "2,000 active partitions"))
    for figure, aim, against in (
        ("rate", ">=0.99", "100 partitions"),
        ("p50", "<=2", "100 partitions"),
        ("server CPU", "<=2", "100 partitions"),
        ("p99", "<=1", "Kafka"),
    )
    if count == 1 or against != "Kafka"
]
# Container engines block io_uring, so these cases of one node are also measured with the backend that containers get.
ROWS += [
    one | {"case": one["case"].replace("against Kafka", f"against {POSIX}"), "against": POSIX, "aim": "", "writes": None}
    for one in ROWS
    if one.get("against") == "Kafka" and one["nodes"] == 1 and one["row"] in ("K1", "K2", "K3", "K4", "K5", "K9")
]


def on_disk(row, case, experiment, aims, sides=None):
    """Return the entries of @experiment for each server, new and used. @aims has Pyralog's target for each figure, and @sides the
    sync policy of each server."""
    cell = experiment[0]
    place = f"{cell.model}, {'one node' if cell.nodes == 1 else 'three nodes'}, {cell.partitions} partitions, {cell.cores} cores"
    return [
        entry(
            row,
            f"{place if row.startswith('C') else cell.model}, {case}, {figure}: {side}, {age}",
            "peer_kafka",
            aim if side in OUR_SIDES else "",
            on_disk=experiment,
            side=side,
            age=age,
            figure=figure,
            sync=sync,
        )
        for figure, aim in aims.items()
        for age in ("new", "used")
        for side, sync in (sides or ALL_SIDES).items()
    ]


OUR_SIDES = {"io_uring": "always", "POSIX backend": "always"}
UNSYNCED_SIDES = OUR_SIDES | {"Kafka": "never"}
ALL_SIDES = UNSYNCED_SIDES | {SYNCED: "always"}
GRID_SIDES = UNSYNCED_SIDES | {"0.3.0": "always", "0.4.0": "always"}
PER_BYTE, PER_DAY = "bytes written per byte", "written per day"


def on_grid(row, case, model, load, aims, partition_counts=(16, 100), core_counts=(2, 16)):
    """Return the entries of @load for each cell of the grid. A node with two cores has one shard."""
    cells = [Cell(model, *cell) for cell in itertools.product((1, 3), partition_counts, core_counts)]
    return [one for cell in cells for one in on_disk(row, case, (cell, *load), aims, GRID_SIDES)]


ROWS += on_grid("C1", "Java producers", "volume", ("overload", "random"), {"rate": "ratio>=0.45", PER_BYTE: "value<=2.1"})
ROWS += on_grid("C1", "one Java producer", "volume", ("overload", "random", 1), {"rate": "", PER_BYTE: ""})
for disk in ("volume", "card"):
    ROWS += on_grid("C2", "Java producers, JSON", disk, ("overload", "json"), {"rate": "ratio>=0.65", PER_BYTE: "value<=1.4"})
for cell in itertools.product((1, 3), (16, 100), (2, 16)):
    experiment = (Cell("volume", *cell, has_wal_disk=True), "overload", "random")
    ROWS += on_disk("C3", "Java producers, WAL on a second volume", experiment, {"rate": "ratio>=0.8", PER_BYTE: ""}, OUR_SIDES)
for disk in ("volume", "small volume"):
    ROWS += on_grid("C4", "librdkafka in bulk", disk, ("bulk",), {"rate": "ratio>=0.75", PER_BYTE: "value<=1.15"})
ROWS += on_grid("C5", "0.3 of its rate with retention", "volume", ("offered",), {"p99": "value<=100000"})
ROWS += on_grid("C6", "5 MB/s", "volume", ("light",), {"device requests": "", PER_BYTE: ""}, (100,), (2, 16, 64))
ROWS += [
    served(
        "C7",
        3,
        f"{backend}, system calls {unit}, {age}",
        system_calls.CASE,
        aim,
        figure=f"{unit}, {age}",
        is_warmed_up=False,
        settings={**system_calls.SETTINGS, "storage.backend": backend},
    )
    for backend, calls_max in (("uring", 18), ("posix", 30))
    for age in system_calls.AGES
    for unit, aim in (("per record", f"value<={calls_max}"), ("per second besides", ""))
]
ROWS += on_disk("D3", "10 records/s of 200 B", (Cell("card"), "trickle", False), {PER_DAY: "value<=4.5"})
ROWS += on_disk(
    "D3",
    "the same with a sync interval",
    (Cell("card"), "trickle", True),
    {PER_DAY: "value<=0.6"},
    dict.fromkeys(UNSYNCED_SIDES, "every 10 s"),
)
ROWS += on_disk("D3", "ten idle consumers", (Cell("card"), "idle"), {PER_DAY: "value<=0.1"}, UNSYNCED_SIDES)
ROWS += on_disk("D4", "a fifth of its rate with retention", (Cell("card"), "paced"), {"p99": "ratio<=5"})
ROWS += [entry("D5", "three idle nodes with 100 partitions", LINKS, "value<=1", program_case="idle", figure="traffic")]
for apart in ("2", "30"):
    ROWS += [
        entry("D6", f"three nodes {apart} ms apart, {name}, p50", LINKS, "ratio<=1", program_case=apart, figure=name)
        for name in LATENCY_LOADS
    ]
    ROWS += [entry("D6", f"three nodes {apart} ms apart, bulk", LINKS, "ratio>=0.8", program_case=apart, figure="bulk")]
for case, center in ("link", "Kafka's defaults"), ("tuned", "Kafka with larger receive buffers"):
    ROWS += [
        entry("F1", f"forwarding over 10 Mbit/s and 100 ms, {mode}, {center}", FORWARD, "ratio>=0.8", program_case=case, figure=mode)
        for mode in forward.MODES
    ]
for size in forward.BACKLOGS:
    ROWS += [
        entry("F1", f"forwarding {size} B over loopback, {figure}", FORWARD, aim, program_case=str(size), figure=figure)
        for figure, aim in (("rate", "ratio>=1"), ("memory", "ratio<=0.1"))
    ]
ROWS += [
    entry("F1", f"forwarding 1 GB from {name}, peak memory", FORWARD, "value<=32", program_case="memory", figure=name)
    for name in forward.MEMORY_PARTITIONS
]
