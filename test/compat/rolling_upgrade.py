#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Upgrade a cluster under load, roll it back, and upgrade it again.

With RELEASE, that version is the old program, and this build (PYRALOG_BUILD) is the new one. Without it, this build is the old program,
and the new one is an imitation of the next version.
"""

import argparse
import concurrent.futures
import json
import re
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402
import programs  # noqa: E402
import rdkafka  # noqa: E402
import wire  # noqa: E402

SETTINGS = {"storage.shards": 2, "storage.wal.file_bytes": 4 << 20, "storage.wal.files_max": 4, "kafka.auto_create_topics": True}
PARTITIONS = 3
TIERED = ["--config=remote.storage.enable=true", "--config=segment.bytes=1048576", "--config=local.retention.bytes=1"]


class Scenario:
    def __init__(self, cluster, store, old, new):
        self.cluster, self.store, self.old, self.new = cluster, store, old, new
        self.is_over, self.step_count = threading.Event(), 0

    def run_old(self, *words, check=True, lines=""):
        """Run a command with the old program as the client."""
        done = subprocess.run([self.old, *self.cluster.command(*words)[1:]], input=lines, capture_output=True, text=True, check=False)
        assert done.returncode == 0 or not check, f"{words}: {done.stderr}"
        return done

    def produce(self):
        """Write numbered records, some of them large, with an idempotent Kafka producer. Return their count."""
        count = 0
        with rdkafka.Producer(self.cluster.kafka_bootstrap, {"enable.idempotence": "true", "reconnect.backoff.max.ms": 200}) as producer:
            while not self.is_over.wait(0.002):
                producer.produce("orders", str(count).encode().ljust(100 if count % 250 else 600000), partition=count % PARTITIONS)
                producer.poll()
                count += 1
            producer.flush()
        return count

    def put(self):
        """Write numbered keys to a table. Return their count."""
        count = 0
        while not self.is_over.wait(0.1):
            self.run_old("kv", "put", "users", f"{count:06}", str(count))
            count += 1
        return count

    def transact(self):
        """Write each number to all partitions in one transaction, and abort every third. Return the committed numbers."""
        committed, number = [], 0
        with rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, "upgrade", {"reconnect.backoff.max.ms": 200}) as producer:
            while not self.is_over.wait(0.05):
                number += 1
                producer.begin()
                for partition in range(PARTITIONS):
                    producer.produce("payments", str(number).encode(), partition=partition)
                producer.flush()
                if number % 3 == 0:
                    producer.abort()
                else:
                    producer.commit()
                    committed.append(number)
        return committed

    def evolve_schema(self):
        """Add a field to the schema of a topic that requires one, and write a record with it."""
        fields = [{"name": f"field{number}", "type": "int", "default": 0} for number in range(self.step_count + 1)]
        with tempfile.NamedTemporaryFile("w", suffix=".avsc") as schema:
            json.dump({"type": "record", "name": "Reading", "fields": fields}, schema)
            schema.flush()
            self.run_old("schema", "register", "readings-value", schema.name)
        self.run_old("produce", "--value-schema=latest", "readings", lines=json.dumps({f"field{self.step_count}": 1}))

    def check_schemas(self):
        readings = [json.loads(line) for line in self.cluster.type("consume", "readings").stdout.splitlines()]
        assert [list(reading.values()) for reading in readings] == [[0] * step + [1] for step in range(self.step_count)], readings

    def count_objects(self):
        return sum(path.is_file() for path in self.store.rglob("*"))

    def has_producer_ids(self, number):
        try:
            with self.cluster.connect(number) as client:
                return client.call("PRODUCER_ID", producer=-1)
        except wire.WireError:
            return None

    def replace(self, number, program):
        """Restart a node with @program. Node 2 is killed, so that it recovers the other version's WAL."""
        cluster = self.cluster
        harness.wait_for(f"node {number} may stop", lambda: self.run_old("cluster", "check", str(number), check=False).returncode == 0)
        (cluster.kill if number == 2 else cluster.stop)(number)
        cluster.nodes[number].launch(program)
        cluster.wait_ready(number)
        harness.wait_for("the controller grants producer ids", lambda: self.has_producer_ids(number))
        for node in cluster.nodes.values():  # The nodes forward the creation of these topics to the controller.
            with rdkafka.Producer(node.kafka_address) as producer:
                producer.produce(f"auto-{self.step_count}-{node.number}", b"value")
                producer.flush()
            assert self.run_old("consume", f"auto-{self.step_count}-{node.number}").stdout == "value\n"
        self.evolve_schema()
        with rdkafka.Consumer(cluster.kafka_bootstrap, {"group.id": "billing"}) as consumer:
            assert self.step_count == 0 or consumer.committed(("orders", 0)) == {("orders", 0): self.step_count}
            self.step_count += 1
            consumer.commit({("orders", 0): self.step_count})
        print(f"# node {number} runs {program}", flush=True)

    def check_level_stays(self, levels):
        """Check FLV-1. A new controller refuses to raise the level, and an old one knows only the old @levels."""
        done = self.run_old("cluster", "upgrade", "--json", check=False)
        assert re.search("runs an older version|is down", done.stderr) or json.loads(done.stdout) == levels, done

    def check_no_rollback(self):
        node = self.cluster.nodes[1]
        self.cluster.stop(1)
        node.launch(self.old)
        assert node.process.wait(harness.STOP_SECONDS_MAX) != 0 and "written by a newer version" in node.log_tail()

    def change_versions(self):
        """Upgrade, roll back and upgrade again, and then raise the feature level."""
        before = json.loads(self.run_old("cluster", "upgrade", "--json").stdout)
        for program in self.new, self.old, self.new:
            for number in self.cluster.nodes:
                self.replace(number, program)
                if number < len(self.cluster.nodes):
                    self.check_level_stays(before)
            count = self.count_objects()
            harness.wait_for("this version uploads segments too", lambda: self.count_objects() > count)
        after = json.loads(self.run_old("cluster", "upgrade", "--json").stdout)
        assert after["level"] == after["level_max"] > before["level"], after

    def read_numbers(self, topic, partition):
        return [int(word) for word in self.cluster.type("consume", f"-p{partition}", topic).stdout.split()]

    def run(self):
        for node in self.cluster.nodes.values():
            node.launch(self.old)
        self.cluster.wait_ready()
        self.run_old("topic", "create", "orders", f"--partitions={PARTITIONS}", *TIERED)
        self.run_old("topic", "create", "readings", "--partitions=1", "--config=confluent.value.schema.validation=true")
        self.run_old("topic", "create", "payments", f"--partitions={PARTITIONS}")
        self.run_old("kv", "create", "users")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            records, keys, payments = pool.submit(self.produce), pool.submit(self.put), pool.submit(self.transact)
            try:
                self.change_versions()
            finally:
                self.is_over.set()
        for number in range(PARTITIONS):
            found = self.read_numbers("orders", number)
            assert found == list(range(number, records.result(), PARTITIONS)), f"partition {number} has lost or repeated records"
            harness.wait_for(
                f"partition {number} has exactly the committed transactions",
                lambda: self.read_numbers("payments", number) == payments.result(),
            )
        rows = self.cluster.type("kv", "scan", "users", "--json").stdout.splitlines()
        assert [int(json.loads(row)["value"]) for row in rows] == list(range(keys.result()))
        for node in self.cluster.nodes.values():
            assert "frame_refused" not in node.log.read_text(), f"node {node.number} did not understand a message"
        self.check_schemas()
        self.check_no_rollback()
        print(f"1..1\nok 1 - rolling upgrade with {records.result()} records, {keys.result()} keys and {len(payments.result())} commits")


def main(arguments):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "release", nargs="?", metavar="RELEASE", help="a version whose feature level this one still supports, such as 0.4.0"
    )
    options = parser.parse_args(arguments)
    if options.release:
        commit = programs.RELEASES[options.release]
        old, new = programs.build_commit(commit), harness.program()
        if not old:
            sys.exit(f"this clone lacks commit {commit} of version {options.release}; fetch the full git history")
    else:
        old, new = harness.program(), programs.build_next(wire.TABLES.version + 1)
    with tempfile.TemporaryDirectory() as store:
        settings = SETTINGS | {"storage.remote.url": store, "storage.remote.upload_interval_ms": 100}
        with harness.Cluster(3, settings, with_proxy=False) as cluster:
            Scenario(cluster, Path(store), old, new).run()


if __name__ == "__main__":
    main(sys.argv[1:])
