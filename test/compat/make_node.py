#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Write an archive that test/cluster/test_upgrade.py reads, with the most recent build or PYRALOG_BUILD.

make_node.py ARCHIVE             a node's data directory, and a backup
make_node.py --tiered ARCHIVE    an object store with a tiered topic
"""

import functools
import json
import sys
import tarfile
import tempfile
from pathlib import Path

sys.dont_write_bytecode = not sys.pycache_prefix
sys.path[:0] = [str(Path(__file__).resolve().parent.parent / name) for name in ("harness", "cluster")]
import harness  # noqa: E402
import rdkafka  # noqa: E402
import test_upgrade  # noqa: E402
from test_kafka_admin import Admin  # noqa: E402


def fill(cluster, run):
    with Admin(cluster.kafka_bootstrap) as admin:
        admin.create("orders", {"segment.bytes": 4096, "max.message.bytes": 2000}, partitions=2)
        admin.create("packed", {"compression.type": "lz4"})
        admin.create("states", {"cleanup.policy": "compact", "segment.bytes": 4096, "min.cleanable.dirty.ratio": 0.01})
    for first in range(0, 300, 30):
        run("produce", "-p0", "orders", lines="".join(f"order {number}\n" for number in range(first, first + 30)))
    run("topic", "trim", "--before=10", "orders-0")
    run("produce", "packed", lines="packed\n" * 100)
    run("group", "reset", "--to=200", "billing", "orders-0")
    run("produce", "-K:", "states", lines="hot:first\ncold:kept\n")

    def is_compacted():
        run("produce", "-K:", "states", lines=f"hot:{'x' * 3000}\n")
        return json.loads(run("consume", "--json", "states").splitlines()[0])["offset"] > 0

    harness.wait_for("compaction leaves a gap", is_compacted)
    run("produce", "-K:", "states", lines="hot:last\n")
    run("kv", "create", "users")
    for words in (["put", "users", "ada", "1"], ["put", "users", "bob", "2"], ["del", "users", "bob"]):
        run("kv", *words)


def transact(cluster, topic="payments"):
    with rdkafka.TransactionalProducer(cluster.kafka_bootstrap, "till") as producer:
        for value, end in (b"aborted", producer.abort), (b"paid", producer.commit):
            producer.begin()
            producer.produce(topic, value)
            producer.flush()
            end()


def register_schema(cluster, run):
    schema = cluster.directory / "refund.avsc"
    schema.write_text(json.dumps({"type": "record", "name": "Refund", "fields": [{"name": "cents", "type": "long"}]}))
    run("topic", "create", "refunds")
    run("schema", "register", "refunds-value", schema)
    run("produce", "--value-schema=latest", "refunds", lines='{"cents":250}\n')


def tier_settings(store):
    return {"storage.remote.url": str(store), "storage.remote.upload_interval_ms": 100}


def fill_tiered(cluster, run, store):
    """Create the topic `archive`, and wait until @store has all of its records and the node no longer has the first ones."""
    run(
        "topic",
        "create",
        "--config=remote.storage.enable=true",
        "--config=segment.bytes=4096",
        "--config=local.retention.bytes=1",
        "archive",
    )
    transact(cluster, "archive")
    for line in test_upgrade.TIERED_LINES:
        run("produce", "archive", lines=line)
    end = json.loads(run("consume", "--json", "archive").splitlines()[-1])["offset"] + 1

    def is_uploaded():
        return any(store.glob(f"topics/*/*/d/{end:016x}-*")) and json.loads(run("cluster", "attach", "--json", store))["end"] == end

    def is_first_segment_deleted():
        return int(min((path.stem for path in cluster.nodes[1].data.glob("archive-0/*.log")), default=0)) > 0

    harness.wait_for("the first segment is only in the store", is_first_segment_deleted)
    harness.wait_for("all records are uploaded", is_uploaded)


def archive_store(archive):
    with tempfile.TemporaryDirectory() as store, harness.Cluster(1, test_upgrade.SETTINGS | tier_settings(store)) as cluster:
        cluster.start()
        fill_tiered(cluster, functools.partial(test_upgrade.run, cluster), Path(store))
        cluster.stop()
        with tarfile.open(archive, "x:gz") as file:
            file.add(store, "store")


def archive_node(archive):
    with harness.Cluster(1, test_upgrade.SETTINGS) as cluster:

        def run(*words, lines=""):
            return test_upgrade.run(cluster, *words, lines=lines)

        node, backup = cluster.nodes[1], cluster.directory / "backup"
        cluster.start()
        fill(cluster, run)
        run("topic", "create", "payments")
        transact(cluster)
        register_schema(cluster, run)
        run("user", "create", "alice", f"--new-password-file={test_upgrade.write_password(cluster.directory)}")
        run("user", "quota", "alice", "--produce-bytes=1MiB")
        run("acl", "add", "alice", "--operation=read", "--topic=orders")
        cluster.stop()  # This writes the segments and a checkpoint.
        cluster.start()
        run("produce", "-p1", "orders", lines=f"{test_upgrade.ONLY_IN_WAL}\n")
        run("kv", "put", "users", "eve", "3")
        run("backup", "create", backup)
        cluster.kill(1)
        assert test_upgrade.is_only_in_wal(node.data), "the last record has reached a segment; run this script again"
        with tarfile.open(archive, "x:gz") as file:
            file.add(node.data, "data")
            file.add(backup, "backup")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--tiered", path]:
            archive_store(path)
        case [path]:
            archive_node(path)
        case _:
            sys.exit(__doc__)
