# SPDX-License-Identifier: Apache-2.0
"""The measurements that bench/run performs, and their targets.

A row is a group of related entries; an entry is one result, with these fields:

    row           the group's id, which is a key of TITLES
    case          the result's name. Entries that differ only after ", against " have the same workload
    aim           the target: "ratio" or "value", "<=" or ">=", and a number. It is empty for a mere comparison
    part          the part of the published set that measures it, or None if only --row does
    runs, seconds the number of runs, and the measurement time of each. A case with a fixed amount of work has no seconds
    program       pyralog-load, a program in meson.build, or a key of SCRIPTS in common/programs.py
    program_case  the program's case; for pyralog-load, its options
    figure        the output line to use if the case prints several; defaults to the program's case
    peer          (program, case[, output line]) to run alternately, as the reference
    peer_system   "etcd" or "redis": the nodes serve a table, and the peer runs on as many servers of that system
    against       the reference's name; a program can also report its own reference
    nodes         the number of real nodes to start (nodes.py)
    settings      additional node settings; the peer then runs on nodes without them. "{collector}" is a trace collector's URL
    is_warmed_up  warm the nodes up until all WAL files exist, and reuse them for all runs
    experiment    for comparisons with Kafka: a method of Experiments in peers/kafka.py, and its arguments
    side          for those: Pyralog's side, if it does not have the default settings
    writes        (count, case of bench_device): the target allows Kafka's latency plus that many bare durable writes
    on_disk       for rows on modeled disks: a Trial of peers/disks.py. The reference may be another, `peer_on_disk`

A ratio is Pyralog's result divided by the reference's.
"""

import itertools

from cluster import forward, shards, system_calls
from cluster.links import LATENCY_LOADS
from common.programs import LOAD
from peers.disks import NEW, USED, Cell, Trial
from peers.kafka import FEW, HUNDRED, LIMITED, POSIX, SYNCED, UNLIMITED, UNSYNCED
from tables.sql import QUERIES

# The sections of docs/benchmarks.md, and their rows.
AREAS = {
    "Against Kafka": {
        "K1": "One record in flight",
        "K2": "Bulk writes",
        "K3": "20,000 records/s of 1 KB",
        "K4": "Consuming",
        "K5": "CPU, memory and start",
        "K6": "Failover",
        "K7": "10,000 partitions",
        "K9": "A pipeline",
        "K10": "Idle partitions",
        "K11": "Transactions",
        "K12": "Share groups",
        "K13": "Many active partitions",
    },
    "Against the machine": {
        "P1": "Single records",
        "P2": "Batches of 100",
        "P3": "Batches of 1,000",
        "P5": "Sequential reads",
        "P12": "1,000 embedded logs",
        "P16": "Tail latency",
        "N2": "The embedded log",
        "M1": "A memory limit",
        "O1": "Profiling and tracing",
        "S1": "TLS",
        "C7": "System calls",
        "C8": "Many shards",
    },
    "Slow disks": {
        "C1": "Java producers",
        "C2": "Java producers with JSON",
        "C3": "WAL on a second volume",
        "C4": "librdkafka in bulk",
        "C5": "Latency with retention",
        "C6": "Many cores at 5 MB/s",
        "D3": "Wear of a flash card",
        "D4": "Latency on a flash card",
    },
    "Networks": {"D5": "Idle traffic", "D6": "Distant nodes", "F1": "Store and forward", "T1": "Tiered storage"},
    "Embedded tables": {
        "E1": "Gets and scans",
        "E2": "Puts",
        "E3": "Puts that survive a kill",
        "E4": "Disk and memory",
        "E5": "Opening",
        "E6": "Larger than memory",
        "E7": "From Python",
    },
    "Served tables and clients": {"L5": "Served tables", "L18": "SQL", "L20": "The C client's CPU time", "A1": "Into Arrow"},
}
TITLES = {row: title for rows in AREAS.values() for row, title in rows.items()}
# The parts of the published set, most important first. Each takes at most about a quarter of an hour on two cores.
PARTS = ("kafka-1", "pipeline-1", "kafka-3", "disks", "native", "tables", "pipeline-3", "clients", "card", "links", "partitions")
RUNS, SECONDS = 3, 2
NODES = {1: "one node", 3: "three nodes"}
DEVICE_CASE = "durable 4 KiB, 1 outstanding"
ROWS = []


def add(part, row, case, program, aim="", **more):
    ROWS.append({"row": row, "case": case, "program": program, "aim": aim, "part": part, "runs": RUNS, "seconds": SECONDS, **more})


def add_once(*arguments, seconds=None, **more):
    """Add an entry that is too slow to repeat, or whose program repeats its own measurement."""
    add(*arguments, runs=1, seconds=seconds, **more)


# -- Against Kafka --

# The seconds of each experiment. Kafka's rows share them, so that they can share their runs.
EXPERIMENT_SECONDS = {
    **dict.fromkeys(("1 producer", "32 producers", "one batch"), 3),
    **dict.fromkeys(("20,000 records/s", "one active partition", "1 transactional producer", "16 transactional producers"), 5),
    **dict.fromkeys(("bulk, 100 B", "bulk, 1 KB", "full speed", "queue", "partitions"), 10),
    **dict.fromkeys(("2,000 active partitions", "10,000 active partitions"), 30),
    "5,000 records/s": 15,
    "start": 5,
}
# The experiments that are too slow to repeat, by the number of nodes.
SLOW = {1: {"bulk, 100 B", "cold", "one active partition", "10,000 active partitions"}}
SLOW[3] = SLOW[1] | {"start", "full speed", "queue", "partitions", "2,000 active partitions"}
# Containers block io_uring, so these experiments of one node also run with the backend that containers get.
WITH_POSIX = (("produce", "bulk, 1 KB"), ("produce", "20,000 records/s"), ("pipeline", "5,000 records/s"), ("start",))


def kafka(row, count, name, experiment, figure, aim, against=UNSYNCED, **more):
    """Add an entry that compares @count nodes with as many Kafka brokers, which by default do not fsync."""
    part = more.pop("part", f"{'pipeline' if experiment[0] in ('pipeline', 'queue') else 'kafka'}-{count}")
    more |= {"nodes": count, "experiment": experiment, "figure": figure, "seconds": EXPERIMENT_SECONDS.get(experiment[-1])}
    more["runs"] = 1 if experiment[-1] in SLOW[count] else RUNS
    add(part, row, f"{NODES[count]}, {name}, against {against}", "peer_kafka", aim and f"ratio{aim}", against=against, **more)
    if count == 1 and against == UNSYNCED and experiment in WITH_POSIX:
        add(part, row, f"one node, {name}, against {POSIX}", "peer_kafka", against=POSIX, **more | {"writes": None})


for count in NODES:
    for load in ("1 producer", "32 producers"):
        kafka("K1", count, load, ("produce", load), "rate", ">=2", SYNCED)
        kafka("K1", count, load, ("produce", load), "rate", ">=1" if count == 3 else "")
    for load, name in (("bulk, 100 B", "100 B, one partition"), ("bulk, 1 KB", "1 KB, 16 partitions")):
        kafka("K2", count, name, ("produce", load), "rate", ">=1")
        kafka("K2", count, name, ("produce", load), "rate", ">=2", SYNCED)
    kafka("K2", count, "one batch in flight, p50", ("produce", "one batch"), "p50", "<=1", writes=(1.25, "durable 108 KiB, 1 outstanding"))
    kafka("K3", count, "p50", ("produce", "20,000 records/s"), "p50", "<=1", writes=(2, DEVICE_CASE))
    kafka("K3", count, "p99", ("produce", "20,000 records/s"), "p99", "<=1", SYNCED)
    kafka("K3", count, "p99", ("produce", "20,000 records/s"), "p99", "")
    for source, name in (("tail", "newest records"), ("cold", "cold segments")):
        kafka("K4", count, name, ("consume", source), "rate", ">=1")
        kafka("K4", count, f"{name}, CPU", ("consume", source), "server CPU", "<=1")
    for load in ("1 producer", "32 producers", "bulk, 100 B", "bulk, 1 KB", "20,000 records/s"):
        kafka("K5", count, f"CPU, {load}", ("produce", load), "server CPU", "<=0.5")
    kafka("K5", count, "memory, idle", ("start",), "memory", "<=0.05")
    kafka("K5", count, "memory, bulk, 1 KB", ("produce", "bulk, 1 KB"), "memory", "<=0.2")
    kafka("K5", count, "start to first write", ("start",), "time", "<=0.1")
    kafka("K9", count, "full speed", ("pipeline", "full speed"), "rate", ">=2")
    kafka("K9", count, "5,000 records/s, p99", ("pipeline", "5,000 records/s"), "p99", "<=1" if count == 1 else "<=0.5")
    kafka("K9", count, "5,000 records/s, CPU", ("pipeline", "5,000 records/s"), "server CPU", "<=0.25")
    for name, figure, aim, against in (
        ("p50", "p50", "<=1", UNSYNCED),
        ("CPU", "server CPU", "<=1", UNSYNCED),
        ("CPU", "server CPU", "<=1.5", FEW),
    ):
        kafka("K10", count, f"one of 1,000 active, {name}", ("pipeline", "one active partition"), figure, aim, against)
kafka("K6", 3, "kill -9 of the leader to the next write", ("failover",), "time", "<=0.1")
for figure in ("create", "restart", "idle CPU", "memory", "disk"):
    kafka("K7", 3, figure, ("partitions",), figure, "<=1", part="partitions")
for load, name in (("1 transactional producer", "1 producer"), ("16 transactional producers", "16 producers")):
    kafka("K11", 3, name, ("pipeline", load), "commits", ">=1.5")
    kafka("K11", 3, f"{name}, p50", ("pipeline", load), "p50", "<=1")
kafka("K12", 3, "8 consumers of one partition", ("queue",), "rate", ">=1.5")
for count, partitions, part in ((1, "10,000", "pipeline-1"), (3, "2,000", "partitions")):
    experiment = ("pipeline", f"{partitions} active partitions")
    for name, figure, aim in (("rate", "rate", ">=0.99"), ("p50", "p50", "<=2"), ("CPU", "server CPU", "<=2")):
        kafka("K13", count, f"{partitions}, {name}", experiment, figure, aim, HUNDRED, part=part)
kafka("K13", 1, "10,000, p99", ("pipeline", "10,000 active partitions"), "p99", "<=1")


# -- Against the machine --


def native(row, case, program, program_case, aim, **more):
    add("native", row, case, program, aim, program_case=program_case, **more)


def served(row, count, name, case, aim, **more):
    """Add an entry that is measured on @count real nodes."""
    native(row, f"{NODES[count]}, {name}", "bench_node", case, aim, nodes=count, is_warmed_up=True, **more)


def beside_bare(row, count, name, case, aim, **more):
    """Add an entry that compares @count real nodes with as many minimal processes (cluster/bare.h)."""
    bare = "a bare server" if count == 1 else "a bare replicator"
    served(row, count, name, case, aim, peer=("bench_node", f"{case}, {bare}"), against=bare, **more)


served("P1", 1, "1 producer, p50", "1 producer", "ratio<=1.15", figure="1 producer, p50")
beside_bare("P1", 1, "64 producers", "64 producers", "ratio>=0.85")
beside_bare("P1", 3, "1 producer, p50", "1 producer", "ratio<=1.3", figure="1 producer, p50")
for count in NODES:
    beside_bare("P2", count, "8 in flight", "batches of 100, 8 in flight", "ratio>=0.4")
    beside_bare("P3", count, "8 in flight", "batches of 1000, 8 in flight", "ratio>=0.8", seconds=5)
served("P3", 1, "device writes", "device bytes per byte appended", "value<=1.2")
served("P3", 1, "cache flushes per batch", "cache flushes per batch", "value<=0.5")
# Each batch is one large record, so that the consumer verifies it but has nothing to parse.
READ_BATCHES = "--count=1000 --size=110KB --async=8; --mode=read --batch=10"
native(
    "P5",
    "one node, whole batches",
    LOAD,
    READ_BATCHES,
    "ratio>=0.9",
    figure="bandwidth",
    nodes=1,
    peer=("tcp", "bandwidth"),
    against="plain TCP",
)
# The run before the semicolon makes each log create its segment files, or the WAL its files.
PARTITIONS = "--partitions={0} --count={0} --size=8KiB; --partitions={0} --threads=64"
GROWN_WAL = "--count=24000 --size=16KiB --async=32;"
for name, rate, figure, aim in (
    ("64 appenders", "", "rate", "ratio>=0.833"),
    ("40,000 records/s, p50", " --rate=40000", "p50", "ratio<=1.2"),
):
    native(
        "P12",
        name,
        LOAD,
        PARTITIONS.format(1000) + rate,
        aim,
        figure=figure,
        peer=(LOAD, PARTITIONS.format(1) + rate, figure),
        against="one log",
        runs=1,
    )
for figure, aim in (("p99", "ratio<=3"), ("p99.9", "ratio<=5")):
    add_once("native", "P16", f"one node, 20 MB/s with retention, {figure}", "tail", aim, program_case="tail", figure=figure, seconds=120)
native("N2", "1 appender", LOAD, GROWN_WAL, "ratio>=0.8", figure="rate", peer=("bench_device", DEVICE_CASE, "rate"), against="raw writes")
ROCKSDB = {"peer": ("peer_rocksdb", "always, 64 threads, 100 B"), "against": "RocksDB"}
native("N2", "64 appenders", LOAD, f"{GROWN_WAL} --threads=64", "ratio>=2", figure="rate", **ROCKSDB)
DEVICE_1_MIB = {"peer": ("bench_device", "durable 1 MiB, 1 outstanding"), "against": "raw writes"}
native("N2", "batches of 1 MiB", "bench_log", "batches of 1 MiB", "ratio>=0.6", **DEVICE_1_MIB)
kafka("M1", 1, "K2 with 1 KB in 256 MiB", ("produce", "bulk, 1 KB"), "rate", ">=0.85", UNLIMITED, side=LIMITED)
# Continuous profiling at 99 Hz with 0.1 % of requests traced, which are the default rates.
OBSERVED = {"profiling.directory": "profiles", "profiling.interval_ms": 10_000, "tracing.otlp_url": "{collector}"}
CPU = "server CPU per record"
native(
    "O1",
    "one node, CPU per record",
    "bench_node",
    CPU,
    "ratio<=1.01",
    nodes=1,
    settings=OBSERVED,
    peer=("bench_node", CPU),
    against="neither",
)
for figure in ("produce", "consume"):
    native("S1", f"one node, CPU, bulk {figure}", "tls", "bulk", "ratio<=1.15", figure=figure, seconds=None)
for (backend, name, calls_max), age in itertools.product((("uring", "io_uring", 18), ("posix", "POSIX backend", 30)), system_calls.AGES):
    more = {"program_case": system_calls.CASE, "figure": age, "nodes": 3, "settings": {**system_calls.SETTINGS, "storage.backend": backend}}
    add_once("clients", "C7", f"three {age} nodes, {name}", "bench_node", f"value<={calls_max}", seconds=SECONDS, **more)
for count, figure in itertools.product(NODES, shards.UNITS):
    more = {"program_case": str(count), "figure": figure, "seconds": SECONDS}
    add_once("clients", "C8", f"{NODES[count]}, worst of 1, 16 and 64, {figure}", "shards", "ratio<=1.5", **more)


# -- Slow disks --

URING, PER_BYTE = "io_uring", "bytes written"
# The published sample of each row's grid: (model, nodes, partitions, cores, side, age).
SAMPLE = {
    "C1": [
        ("volume", 1, 16, 2, URING, NEW),
        ("volume", 1, 16, 2, URING, USED),
        ("volume", 1, 100, 16, URING, NEW),
        ("volume", 3, 16, 2, POSIX, NEW),
        ("volume", 3, 100, 2, URING, NEW),
    ],
    "C2": [("volume", 3, 16, 2, URING, NEW), ("card", 1, 16, 2, URING, NEW)],
    "C3": [("volume", 1, 16, 2, URING, NEW)],
    "C4": [("volume", 1, 16, 2, URING, NEW), ("small volume", 3, 16, 2, URING, NEW)],
    "C5": [("volume", 1, 100, 2, URING, NEW), ("volume", 3, 16, 2, URING, NEW)],
    "C6": [("volume", 1, 100, 16, URING, NEW), ("volume", 1, 100, 64, URING, NEW)],
}


def grid(load, models=("volume",), partition_counts=(16, 100), core_counts=(2, 16), has_wal_disk=False):
    """Yield a trial of @load for each cell of the grid. A node with two cores has one shard."""
    for *cell, side, age in itertools.product(models, NODES, partition_counts, core_counts, (URING, POSIX), (NEW, USED)):
        yield Trial(Cell(*cell, has_wal_disk), side, age, load)


def on_grid(row, trial, figure, aim, peer=None, against=None, name=None):
    """Add an entry for @trial. The case names only what differs from a new node with two cores and io_uring on a volume."""
    cell = trial.cell
    place = (*cell[:4], trial.side, trial.age)
    details = [word for word in (cell.model, f"{cell.cores} cores", trial.side, trial.age) if word not in ("volume", "2 cores", URING, NEW)]
    case = ", ".join([NODES[cell.nodes], f"{cell.partitions} partitions", *details, name or figure])
    # Other servers, and results without a target, are published only for the first cell.
    is_published = place in (SAMPLE[row][:1] if not aim or (peer and peer.side != trial.side) else SAMPLE[row])
    more = {"on_disk": trial, "figure": figure, "seconds": 20 if cell.nodes == 1 else 30}
    if peer:
        case, more = f"{case}, against {against}", more | {"peer_on_disk": peer, "against": against}
    add_once("disks" if is_published else None, row, case, "peer_kafka", aim, **more)


for trial in grid(("overload", "random")):
    for figure, aim in (("rate", "ratio>=0.45"), (PER_BYTE, "value<=2.1")):
        on_grid("C1", trial, figure, aim)
        for side, name in ((UNSYNCED, UNSYNCED), ("0.4.0", "version 0.4.0")) if trial.side == URING else ():
            on_grid("C1", trial, figure, "", trial._replace(side=side), name)
    on_grid("C1", trial._replace(load=("overload", "random", 1)), "rate", "", name="one producer")
for trial in grid(("overload", "json"), ("volume", "card")):
    on_grid("C2", trial, "rate", "ratio>=0.65")
    on_grid("C2", trial, PER_BYTE, "value<=1.4")
for trial in grid(("overload", "random"), has_wal_disk=True):
    on_grid("C3", trial, "rate", "ratio>=0.8")
for trial in grid(("bulk",), ("volume", "small volume")):
    on_grid("C4", trial, "rate", "ratio>=0.75")
    on_grid("C4", trial, PER_BYTE, "value<=1.15")
for trial in grid(("offered",)):
    on_grid("C5", trial, "p99", "value<=100")
    if trial.side == URING:
        on_grid("C5", trial, "p99", "ratio<=1", trial._replace(side="0.3.0"), "version 0.3.0")
for trial, figure in itertools.product(grid(("light",), partition_counts=(100,), core_counts=(16, 64)), ("requests", PER_BYTE)):
    on_grid("C6", trial, figure, "ratio<=1.5", trial._replace(cell=trial.cell._replace(cores=2)), "one shard")
for row, case, load, figure, aim, sync in (
    ("D3", "10 records/s of 200 B", ("trickle", False), "written", "value<=4.5", "always"),
    ("D3", "10 records/s, synced every 10 s", ("trickle", True), "written", "value<=0.6", "batch"),
    ("D3", "ten idle consumers", ("idle",), "written", "value<=0.1", "always"),
    ("D4", "a fifth of its rate with retention, p99", ("paced",), "p99", "ratio<=5", "always"),
):
    trial = Trial(Cell("card"), URING, USED, load)
    add_once("card", row, f"one used node, {case}", "peer_kafka", aim, on_disk=trial, figure=figure, seconds=60, sync=sync)


# -- Networks --

add_once("links", "D5", "three nodes, 100 partitions", "links", "value<=1", program_case="idle", figure="traffic", seconds=60)
for apart, (figure, aim) in itertools.product(("2", "30"), (dict.fromkeys(LATENCY_LOADS, "ratio<=1") | {"bulk": "ratio>=0.8"}).items()):
    name = f"{figure}, p50" if figure in LATENCY_LOADS else figure
    add_once("links", "D6", f"round trip of {apart} ms, {name}", "links", aim, program_case=apart, figure=figure, seconds=3)
for mode in forward.MODES:
    add_once("links", "F1", f"10 Mbit/s and 100 ms, {mode}", "forward", "ratio>=0.8", program_case="link", figure=mode, seconds=15)
for size, (figure, aim) in itertools.product(forward.BACKLOGS, (("rate", "ratio>=1"), ("memory", "ratio<=0.1"))):
    add_once("links", "F1", f"loopback, {size:,} B, {figure}", "forward", aim, program_case=str(size), figure=figure)
add_once("links", "T1", "produce while uploading", "tiering", "ratio>=0.8", program_case="produce")
add_once("links", "T1", "read with 30 ms per request", "tiering", "ratio>=0.7", program_case="read")


# -- Embedded tables --

STORES = {"LMDB": "peer_lmdb", "RocksDB": "peer_rocksdb_kv", "SQLite": "peer_sqlite"}


def table(row, name, case, figure, aim="", stores=tuple(STORES), **aims):
    """Add the entries of a table's result: one for the target @aim, and one for each of @stores, whose targets are @aims."""
    more = {"program_case": case, "figure": figure, "seconds": SECONDS if figure.startswith("get") and row == "E1" else None}
    runs = 1 if case == "disk space" or case.endswith("singly") else RUNS
    if aim:
        add("tables", row, name, "bench_kv", aim, runs=runs, **more)
    for store in stores:
        part = None if (store, case) == ("SQLite", "disk space") else "tables"  # Its seven million commits take minutes.
        peer = {"peer": (STORES[store], case, figure), "against": store, "runs": runs if store in aims else 1}
        add(part, row, f"{name}, against {store}", "bench_kv", aims.get(store, ""), **more, **peer)


table("E1", "get", "unordered", "get", LMDB="ratio>=5")
for size, name in itertools.product((16, 21, 32), ("get", "get beside a writer")):
    table(
        "E1", f"{name}, keys of {size} B", "key sizes", f"{name}, {size} B", "ratio>=0.77" if size > 16 else "", ["LMDB"], LMDB="ratio>=5"
    )
table("E1", "scan", "ordered", "scan", LMDB="ratio>=1")
table("E2", "one thread", "unordered", "put", RocksDB="ratio>=5")
table("E2", "one thread, ordered table", "ordered", "put")
table("E2", "two threads on two tables", "writers", "put, two threads on two tables", "ratio>=1.5", ())
table("E2", "two threads on one table", "writers", "put, two threads on one table", "ratio>=1", ())
table("E3", "one thread", "survive kill -9", "put", RocksDB="ratio>=1.5")
for figure, aim in (
    ("disk after the load", "ratio<=2"),
    ("disk after overwrites", "ratio<=2"),
    ("disk after deleting every key", "value<=16000000"),
):
    table("E4", figure, "disk space", figure, aim)
table("E4", "memory after the load", "memory after the load", "memory after the load", "ratio<=1.7")
for name in ("after kill -9", "after kill -9 amid overwrites"):
    table("E5", name, "disk space", f"open {name}", "ratio<=1.5")
add_once("tables", "E5", "after a close, from Python", "from_python", "ratio<=1", program_case="tables", figure="open")
for load, stores in (("singly", ["RocksDB"]), ("in batches", STORES)):
    for figure, times in (("get, warm", 1), ("get, cold", 1), ("80 % get, 20 % put", 1), ("scan", 0.7)):
        # LMDB's mapped pages stay cached, so it has no cold gets.
        chosen = [store for store in stores if (store, figure) != ("LMDB", "get, cold")]
        name = f"loaded {load}, {figure.replace(' %', '%')}"
        table("E6", name, f"four times the memory limit, loaded {load}", figure, stores=chosen, RocksDB=f"ratio>={times}")
for figure in ("get", "scanned row"):
    add_once("tables", "E7", figure, "from_python", "ratio<=0.333", program_case="tables", figure=figure)


# -- Served tables and clients --

for count, system, operation, times in ((3, "etcd", "get", 5), (3, "etcd", "put", 5), (1, "Redis", "get", 0.8), (1, "Redis", "put", 1)):
    for case in (f"{operation}, 1 client", f"{operation}, 64 clients"):
        peer = {"peer": ("bench_served", case), "peer_system": system.lower(), "against": system, "runs": RUNS if "64" in case else 1}
        add(
            "clients", "L5", f"{NODES[count]}, {case}", "bench_served", f"ratio>={times}", program_case=case, nodes=count, seconds=1, **peer
        )
for figure in QUERIES:
    add_once("clients", "L18", figure, "sql", "ratio<=1", program_case="queries", figure=figure, nodes=1)
for action, records in itertools.product(
    ("produce", "consume"), ("100 B, 16 partitions", "1 KB", "1 KB at 5,000 records/s", "1 KB at 5,000 records/s, 16 partitions")
):
    add("clients", "L20", f"{action} {records}", "peer_client_cpu", "ratio<=0.5", nodes=1, seconds=1)
add("clients", "L20", "produce 100 B, one at a time", "peer_client_cpu", "ratio<=0.5", nodes=1, seconds=1)
add_once("clients", "L20", "idle, 16 partitions", "peer_client_cpu", "value<=0.1", nodes=3)
add_once("clients", "A1", "Avro orders, from Python", "to_arrow", "ratio>=5", program_case="orders", figure="Avro")

ROWS.sort(key=lambda entry: list(TITLES).index(entry["row"]))
