#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Write the archive with a node's data directory and a backup, which test/cluster/test_upgrade.py reads.

    make_node.py ARCHIVE      uses the most recent build, or PYRALOG_BUILD
"""
import json
import sys
import tarfile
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


def transact(cluster):
    with rdkafka.TransactionalProducer(cluster.kafka_bootstrap, "till") as producer:
        for value, end in (b"aborted", producer.abort), (b"paid", producer.commit):
            producer.begin()
            producer.produce("payments", value)
            producer.flush()
            end()


def register_schema(cluster, run):
    schema = cluster.directory / "refund.avsc"
    schema.write_text(json.dumps({"type": "record", "name": "Refund", "fields": [{"name": "cents", "type": "long"}]}))
    run("topic", "create", "refunds")
    run("schema", "register", "refunds-value", schema)
    run("produce", "--value-schema=latest", "refunds", lines='{"cents":250}\n')


def main(archive):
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
    sys.exit(main(sys.argv[1]) if len(sys.argv) == 2 else __doc__)
