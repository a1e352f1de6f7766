# SPDX-License-Identifier: Apache-2.0
"""The measurements that bench/run performs, and their targets.

A row is a group of related entries; an entry is one result, with these fields:

    row           the group's id: a target such as N2, reference data ("machine", "peers"), or a component
    case          the result's name, as printed
    program       bench/<program>.c
    program_case  the program's case, if its name differs
    figure        the output line to use if the case prints several; defaults to the case's name
    peer          (program, case[, output line]) to run alternately, as the reference
    peer_system   "etcd" or "redis": the nodes serve a table, and the peer runs on as many servers of that system
    peer_field    the field of the peer's line to compare with; defaults to its value
    against       the reference's name; a program can also report its own reference
    nodes         the number of real nodes to start (nodes.py)
    config        their preset in configs/
    settings      additional node settings; the peer then runs on nodes without them. "{collector}" is a trace collector's URL
    peer_settings the peer runs on nodes with these settings instead
    partitions    the number of partitions of the topic; defaults to 1
    directory     where the nodes keep their data, overriding the command line
    is_warmed_up     warm the nodes up until all WAL files exist, and reuse them for all runs
    seconds       the measurement time, overriding the command line
    experiment    for rows K1 to K8: a method of Experiments in peers/kafka.py, and its arguments
    aim           the target; empty for informational results

A target is a list of conditions joined by " and ", each with a name (value, ratio, p50, p99, p999, worst), a
comparison
and a number. Without a name, it applies to the ratio if there is one, otherwise to the value. Latencies are in
microseconds.
"""


def entry(row, case, program, aim="", **more):
    return {"row": row, "case": case, "program": program, "aim": aim, **more}


def served(row, count, name, case, aim="", **more):
    """Return an entry measured on @count real nodes."""
    nodes = "one node" if count == 1 else "three nodes, W = 2"
    return entry(row, f"{nodes}, {name or case}", "bench_node", aim, **{"program_case": case, "nodes": count, "is_warmed_up": True, **more})


HUNDREDS, THOUSANDS = "batches of 100, 8 in flight", "batches of 1000, 8 in flight"
DEVICE_CASE = "durable 4 KiB, 1 outstanding"

ROCKSDB_1 = ("peer_rocksdb", "always, 1 thread, 100 B")
ROCKSDB_64 = ("peer_rocksdb", "always, 64 threads, 100 B")
ROCKSDB_BATCHES = ("peer_rocksdb", "always, batches of 1000, 100 B")

# The effect of each option (docs/guides/tuning.md), as "<option> = <value>: <measurement>".
KEYS = [
    "backend = posix: append latency",
    "backend = posix: append by 64 threads",
    "cache_enabled = false: append latency",
    "cache_enabled = false: append latency, sync policy os",
    "cache_max_size = 4 MiB: cache memory after appending 64 MiB",
    "cache_max_size = 4 MiB: burst of 256 MiB, sync policy os",
    "max_buffer_time_ms = 10: writes to segments, 1000 appends/s",
    "max_buffer_time_ms = 10: append latency",
    "wal_file_bytes = 4 MiB: WAL on the disk after 64 MiB",
    "wal_file_bytes = 4 MiB: open an empty store",
    "wal_file_bytes = 4 MiB: crash recovery time, 256 MiB appended",
    "wal_files_max = 2: burst of 256 MiB, files of 8 MiB",
    "wal_files_max = 2: crash recovery time, WAL files of 8 MiB",
    "scrub_bytes_per_s = 32 MiB: read rate of the corruption scrub",
    "scrub_bytes_per_s = 0: read rate of the corruption scrub",
    "scrub_interval_ms = 0: passes over a small log in a second",
    "shards = 4: append by 64 threads, one log",
    "shards = 4: WALs on the disk after 64 MiB",
    "sync = batch: append latency",
    "sync = os: append latency",
    "sync_interval_ms = 50: most unsynced records at 1000 appends/s",
    "write_through = true: append latency, sync policy os",
    "sync_on_write = true: append latency, cache off",
    "use_mmap = true: random read of a record",
    "use_mmap = true: read of all records",
    "use_mmap = true: read of whole batches",
    "is_compacted = true: log size 2 s after writing 64 MiB to 1000 keys",
    "compression = lz4: log size after writing 64 MiB of text",
    "compression = lz4: append rate of text, sync policy os",
    "compression = lz4: read of all records of text",
    "segment_max_size = 4 MiB: segment count after writing 64 MiB",
    "segment_max_age_ms = 100: segment count after 2 s of appends",
    "retention_ms = 100: log size 2 s after writing 64 MiB, 4 MiB segments",
    "retention_bytes = 16 MiB: log size 2 s after writing 64 MiB, 4 MiB segments",
]

ROWS = [
    entry("machine", DEVICE_CASE, "bench_device"),
    entry("machine", "durable 64 KiB, 1 outstanding", "bench_device"),
    entry("machine", "durable 256 KiB, 1 outstanding", "bench_device"),
    entry("machine", "durable 1 MiB, 1 outstanding", "bench_device"),
    entry("machine", "durable 4 KiB, 2 outstanding", "bench_device"),
    entry("machine", "durable 64 KiB, 2 outstanding", "bench_device"),
    entry("machine", "durable 256 KiB, 2 outstanding", "bench_device"),
    entry("machine", "durable 1 MiB, 2 outstanding", "bench_device"),
    entry("machine", "copy, 64 KiB", "bench_memory"),
    entry("machine", "copy, 1 MiB", "bench_memory"),
    entry("machine", "copy, 256 MiB", "bench_memory"),
    entry("machine", "CRC32C, 100 B", "bench_memory"),
    entry("machine", "CRC32C, 64 KiB", "bench_memory"),
    entry("machine", "CRC32C, 1 MiB", "bench_memory"),
    entry("machine", "XXH3, 64 KiB", "bench_memory"),
    entry("machine", "page cache, overwrite by 1 MiB", "bench_memory"),
    entry("machine", "page cache, read by 1 MiB", "bench_memory"),
    entry("machine", "memory-copy budget of a 1 MiB batch", "bench_memory"),
    entry("peers", "RocksDB, always, 1 thread, 100 B", "peer_rocksdb",
          program_case="always, 1 thread, 100 B"),
    entry("peers", "RocksDB, always, 64 threads, 100 B", "peer_rocksdb",
          program_case="always, 64 threads, 100 B"),
    entry("peers", "RocksDB, always, batches of 1000, 100 B", "peer_rocksdb",
          program_case="always, batches of 1000, 100 B"),
    entry("N2", "always, 1 appender, 100 B", "bench_append", "<=1.25"),
    entry("N2", "always, 1 appender, 100 B, beside RocksDB", "bench_append", "ratio>1",
          program_case="always, 1 appender, 100 B, alone", peer=ROCKSDB_1, against="RocksDB"),
    entry("N2", "always, 64 blocking appenders, 100 B", "bench_append",
          "ratio>=2", peer=ROCKSDB_64, against="RocksDB"),
    entry("N2", "always, 64 appends outstanding, 100 B", "bench_append"),
    entry("N2", "always, batches of 1000, 100 B", "bench_append", peer=ROCKSDB_BATCHES, against="RocksDB"),
    entry("N2", "always, batches of 1000, 8 outstanding, 100 B", "bench_append"),
    entry("N2", "always, batches of 1 MiB", "bench_large", "ratio>=0.6"),
    entry("N2", "always, batches of 1 MiB, 2 outstanding", "bench_large"),
    entry("N2", "always, bursts of 32 batches of 1 MiB", "bench_large", "ratio>=0.6"),
    entry("N2", "batch 5 ms, 1 appender, 100 B", "bench_append"),
    entry("N2", "os, gathered, 1 appender, 100 B", "bench_append"),
    entry("N2", "os, handed over at once, 1 appender, 100 B", "bench_append"),
    entry("N3", "latency, os, gathered, 100 B", "bench_append", "p50<1 and p99<10",
          program_case="os, gathered, 1 appender, 100 B"),
    entry("N3", "latency, os, handed over at once, 100 B", "bench_append", "p50<2",
          program_case="os, handed over at once, 1 appender, 100 B"),
    entry("N4", "sequential read, records of 100 B", "bench_read", "value>10000000"),
    entry("N4", "sequential read, whole batches", "bench_read", "value>2000000000"),
    entry("N4", "random read, 100 B", "bench_read"),
    entry("N4", "random read, 100 B, mapped", "bench_read"),
    entry("N4", "random read, batches of one, 100 B", "bench_read"),
    entry("N4", "random read, batches of one, 100 B, mapped", "bench_read"),
    entry("N4", "tail, record by record, 100 B", "bench_read"),
    entry("N5", "recovery after a kill, from memory", "bench_recovery", "ratio>=0.9"),
    entry("N5", "recovery after a kill, from the device", "bench_recovery", "ratio>=0.9"),
    entry("N5", "1000 logs after a kill, from memory", "bench_recovery"),
    entry("N5", "1000 logs after a kill, from the device", "bench_recovery"),
    entry("N6", "always, worst append with rotation above without", "bench_rotation",
          "value<=0.2"),
    entry("N6", "always, p99.9 with rotation", "bench_rotation", "value<0.5",
          program_case="always, worst append with rotation above without",
          figure="always, p99.9 with rotation"),
    entry("N6", "os, worst append with rotation above without", "bench_rotation", "value<=0.2"),
    entry("N6", "os, p99.9 with rotation", "bench_rotation", "value<0.5",
          program_case="os, worst append with rotation above without",
          figure="os, p99.9 with rotation"),
    entry("scrub", "always, median append under a scrub of 4 MiB/s", "bench_scrub"),
    entry("scrub", "always, p99.9 under a scrub of 4 MiB/s", "bench_scrub",
          program_case="always, median append under a scrub of 4 MiB/s",
          figure="always, p99.9 under a scrub of 4 MiB/s"),
    entry("scrub", "always, median append under a scrub of 32 MiB/s", "bench_scrub"),
    entry("scrub", "always, p99.9 under a scrub of 32 MiB/s", "bench_scrub",
          program_case="always, median append under a scrub of 32 MiB/s",
          figure="always, p99.9 under a scrub of 32 MiB/s"),
    entry("core", "append to commit, 3 replicas, no I/O", "bench_replica", ">=5000000"),
    entry("validate", "100-byte records, checksum only", "bench_validate"),
    entry("validate", "100-byte records, validated", "bench_validate"),
    entry("validate", "1 KiB records, checksum only", "bench_validate"),
    entry("validate", "1 KiB records, validated", "bench_validate"),
    entry("validate", "100-byte records in LZ4, validated", "bench_validate"),
    entry("wire", "produce, encoded and decoded", "bench_wire"),
    entry("wire", "append, encoded and decoded", "bench_wire"),
    entry("wire", "heartbeat of 1000 logs, encoded and decoded", "bench_wire"),
    entry("transport", "round trip, 64 B", "bench_transport", "ratio<=1.3"),
    entry("transport", "round trip, 64 B, by nng", "bench_transport"),
    entry("transport", "round trip, 4 KiB", "bench_transport", "ratio<=1.3"),
    entry("transport", "round trip, 64 KiB", "bench_transport", "ratio<=1.3"),
    entry("transport", "round trip, 1 MiB", "bench_transport", "ratio<=1.3"),
    entry("transport", "throughput, 64 B", "bench_transport"),
    entry("transport", "throughput, 64 B in rows of 64", "bench_transport"),
    entry("transport", "throughput, 4 KiB", "bench_transport"),
    entry("transport", "throughput, 64 KiB", "bench_transport", "ratio>=0.8"),
    entry("transport", "throughput, 1 MiB", "bench_transport", "ratio>=0.8"),
    served("P1", 1, "1 producer, p50", "1 producer", "<=1.15", figure="1 producer, p50"),
    served("P1", 1, "", "64 producers", "ratio>=0.85", peer=("bench_node", "64 producers, a bare server"),
           against="a bare server"),
    served("P1", 3, "1 producer, p50", "1 producer", "<=1.5", figure="1 producer, p50"),
    served("P1", 3, "", "64 producers"),
    served("P2", 1, "", HUNDREDS, "ratio>=0.7"),
    served("P2", 1, f"{HUNDREDS}, new WAL", HUNDREDS, is_warmed_up=False),
    served("P2", 3, "", HUNDREDS, "ratio>=0.7"),
    served("P2", 3, f"{HUNDREDS}, new WALs", HUNDREDS, is_warmed_up=False),
    served("P3", 1, "", "a burst of batches of 1000"),
    served("P3", 1, f"{THOUSANDS}, for 60 s", THOUSANDS, "ratio>=0.7", seconds=60, is_warmed_up=False),
    served("P3", 3, "", THOUSANDS, "ratio>=0.7"),
    served("P3", 1, "", "device bytes per byte appended", "value<=1.2"),
    entry("P4", "one node, one record at a random place", "bench_fetch", "<=1.15", program_case="single read", nodes=1),
    served("P4", 1, "", "single reads, 16 in flight"),
    served("P4", 1, "", "single reads, 64 connections"),
    entry("P5", "one node, sequential read, each record", "bench_fetch", program_case="sequential read", nodes=1),
    entry("P5", "one node, sequential read, whole batches", "bench_fetch", "ratio>=0.9", program_case="sequential read, whole batches",
          nodes=1, peer=("bench_transport", "throughput, 1 MiB"), peer_field="against_value", against="plain TCP"),
    entry("P6", "latency.json, three nodes, 100,000 records/s by batches of 100", "bench_node",
          program_case="100,000 records/s by batches of 100", nodes=3, config="latency"),
    entry("P6", "throughput.json, three nodes, batches of 1000, 8 in flight", "bench_node",
          program_case="batches of 1000, 8 in flight", nodes=3, config="throughput"),
    entry("P6", "durability.json, five nodes, 64 producers, 100 B", "bench_node",
          program_case="64 producers", nodes=5, config="durability"),
    entry("P12", "always, 1000 partitions, 64 appenders, 100 B", "bench_partitions", "<=1.2"),
    entry("P12", "always, 1000 partitions, 40000 records/s, p50", "bench_partitions", "<=1.2"),
    served("P14", 1, "64 producers at half load, p99", "half load, p99", "ratio<=1"),
]
ROWS += [entry("P15", f"one node in memory, two shards, {case}", "bench_node", aim, program_case=case, figure=case, nodes=1, partitions=16,
               directory="/dev/shm", settings={"storage.shards": 2}, peer_settings={"storage.shards": 1}, peer=("bench_node", case),
               against="one shard")
         for case, aim in (("1 producer", "ratio>=1"), ("64 producers", "ratio>=1.5"), ("16 producers, batches of 100", "ratio>=1.5"))]
ROWS += [entry("P7", case, "bench_keys") for case in KEYS]


def setting(name, default, count, case, settings):
    """Return an entry that compares a node setting with its @default."""
    figure = "1 producer, p50" if case == "1 producer" else case
    return entry("P7", f"{name}: {count} node{'s' * (count > 1)}, {figure}", "bench_node", program_case=case, figure=figure, nodes=count,
                 settings=settings, peer=("bench_node", case, figure), against=default)


def quorum(copies, write):
    return {"replication.quorum.replication_factor": copies, "replication.quorum.write_quorum": write,
            "replication.quorum.read_quorum": copies - write + 1}


ROWS += [
    setting("write_quorum = 1", "2", 3, "1 producer", quorum(3, 1)),
    setting("write_quorum = 3", "2", 3, "1 producer", quorum(3, 3)),
    setting("replication_factor = 1", "3", 3, "64 producers", quorum(1, 1)),
    setting("carrier = socket", "nng", 3, "1 producer", {"network.backend": "socket"}),
    setting("shards = 2", "1", 1, "64 producers", {"storage.shards": 2}),
    setting("heartbeat_ms = 5", "50", 3, "64 producers", {"replication.heartbeat_ms": 5}),
    setting("network_bytes = 96 MiB", "256 MiB", 1, THOUSANDS, {"limits.network_bytes": 96 << 20}),
    setting("level = debug", "info", 1, "64 producers", {"log.level": "debug"}),
]

# Continuous profiling at 99 Hz with 0.1 % of requests traced, which are the default rates.
OBSERVED = {"profiling.directory": "profiles", "profiling.interval_ms": 10_000, "tracing.otlp_url": "{collector}"}
ROWS += [entry("O1", "one node, server CPU per record, profiled and traced", "bench_node", "ratio<=1.01", nodes=1, settings=OBSERVED,
               program_case="server CPU per record", figure="server CPU per record", peer=("bench_node", "server CPU per record"),
               against="neither profiled nor traced")]

HASH = {"peer_hash": "a bare hash table"}
STORES = {"peer_lmdb": "LMDB", "peer_rocksdb_kv": "RocksDB"}
MIX = "80 % get, 20 % put"


def table(row, case, figure, rivals, aim="", theirs=None, **times):
    """Return the entries for a table result: one alone if it has the target @aim, and one for each of @rivals. @times gives the
    target ratio for a rival."""
    name = figure if figure == case else f"{figure}, {case.removesuffix(' in order')}"
    ours = {"program_case": case, "figure": figure}
    return [entry(row, name, "bench_kv", aim, **ours)] * bool(aim) + [
        entry(row, f"{name}: beside {against}", "bench_kv", f"ratio>={times[rival]}" if rival in times else "", **ours,
              peer=(rival, case, theirs or figure), against=against)
        for rival, against in rivals.items()]


for keys in ("1 M keys", "10 M keys"):
    ROWS += table("L1", keys, "get", HASH | STORES, peer_hash=0.8, peer_lmdb=5)
    ROWS += table("L1", keys, "get, zipf", HASH | STORES)
    ROWS += table("L1", keys, "get by 64", HASH | STORES, theirs="get", peer_hash=0.8, peer_lmdb=5)
    ROWS += table("L2", keys, "put", HASH | STORES, peer_lmdb=2)
    ROWS += table("L3", keys, MIX, STORES, "value>885000")
    ROWS += table("L3", keys, f"{MIX}, zipf", STORES)
    ROWS += table("L4", keys, "get, 2 threads", HASH | STORES, "ratio>=1.9")
    ROWS += table("L4", keys, "get, zipf, 2 threads", HASH | STORES)
    ROWS += table("L4", keys, f"{MIX}, 2 threads", STORES, "value>1400000")
    ROWS += table("L4", keys, f"{MIX}, zipf, 2 threads", STORES)
    ROWS += table("L13", keys, "memory beside key and value", HASH, "value<64")
ROWS += table("L12", "10 M keys", "open again", {}, "value<5")
for policy in ("always", "always, 2 threads", "always, 64 threads", "batch", "batch, 2 threads", "os", "os, 2 threads"):
    ROWS += table("L2", "each put by itself", f"put, {policy}", STORES, "ratio>=0.8" if policy == "os, 2 threads" else "")
ROWS += table("L6", "read of values of 1 MiB", "read of values of 1 MiB", STORES, "value>5000000000")
ROWS += table("L7", "1 M keys in order", "scan", STORES, "value>10000000")
ROWS += table("L7", "1 M keys in order", "scan backwards", STORES, "value>10000000")
ROWS += table("L14", "mix of 100 B to 10 KB, 2 threads", "mix of 100 B to 10 KB, 2 threads", STORES)
for load in ("1 client", "64 clients"):
    for count, system, operation, times in ((3, "etcd", "get", 5), (3, "etcd", "put", 5), (1, "Redis", "get", 0.8), (1, "Redis", "put", 1)):
        case = f"{operation}, {load}"
        ROWS += [entry("L5", f"{'one node' if count == 1 else 'three nodes'}, {case}, against {system}", "bench_served", f"ratio>={times}",
                       program_case=case, nodes=count, peer=("bench_served", case), peer_system=system.lower(), against=system)]
LARGER = "four times the memory limit"
ROWS += [entry("L17", f"{LARGER}, {figure}", "bench_kv", "ratio>=1", program_case=LARGER, figure=figure,
               peer=("peer_rocksdb_kv", LARGER, figure), against="RocksDB") for figure in ("YCSB A", "YCSB B", "YCSB C")]


def kafka(row, count, case, experiment, figure, aim, against="Kafka"):
    """Return an entry that compares @count nodes with as many Kafka brokers, which by default do not fsync."""
    return entry(row, f"{'one node' if count == 1 else 'three nodes'}, {case}, against {against}", "peer_kafka", f"ratio{aim}",
                 nodes=count, experiment=experiment, figure=figure, against=against)


SYNCED = "synced Kafka"
for count in (1, 3):
    for load in ("1 producer", "32 producers"):
        ROWS += [kafka("K1", count, load, ("produce", load), "rate", ">=2", SYNCED)]
        ROWS += [kafka("K1", count, load, ("produce", load), "rate", ">=1")] * (count == 3)
    for load, name in (("bulk, 100 B", "100 B on one partition"), ("bulk, 1 KB", "1 KB on 16 partitions")):
        ROWS += [kafka("K2", count, name, ("produce", load), "rate", ">=1"), kafka("K2", count, name, ("produce", load), "rate", ">=2", SYNCED)]
    for aim, against in (("<=0.5", SYNCED), ("<=1", "Kafka")):
        ROWS += [kafka("K3", count, "p99 at 20,000 records/s of 1 KB", ("produce", "20,000 records/s"), "p99", aim, against)]
    for source, name in (("tail", "consume the newest records"), ("cold", "consume cold segments")):
        ROWS += [kafka("K4", count, name, ("consume", source), "rate", ">=1"),
                 kafka("K4", count, f"{name}, server CPU", ("consume", source), "server CPU", "<=1")]
    for load in ("1 producer", "32 producers", "bulk, 100 B", "bulk, 1 KB", "20,000 records/s"):
        ROWS += [kafka("K5", count, f"server CPU, {load}", ("produce", load), "server CPU", "<=0.5")]
    ROWS += [kafka("K5", count, "resident memory, idle", ("start",), "memory", "<=0.05"),
             kafka("K5", count, "resident memory, bulk, 1 KB", ("produce", "bulk, 1 KB"), "memory", "<=0.2"),
             kafka("K5", count, "start to first acknowledged write", ("start",), "time", "<=0.1")]
ROWS += [kafka("K6", 3, "kill -9 of the leader to the next acknowledged write", ("failover",), "time", "<=0.1")]
ROWS += [kafka("K7", 3, f"many partitions, {name}", ("partitions",), name, "<=1") for name in ("create", "restart", "idle CPU", "memory", "disk")]
ROWS += [kafka("K8", 1, f"server CPU to {name} a batch of {records}", ("protocol", records), name, "<=1.15", "the native protocol")
         for records in (1, 1000) for name in ("produce", "fetch")]
