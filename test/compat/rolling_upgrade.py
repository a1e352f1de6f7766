#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Upgrade a cluster under load, roll it back, and upgrade it again.

The old program is pyralog 0.2.0, which is built from the git history unless it is given. PYRALOG_BUILD selects the new build.
"""
import argparse
import concurrent.futures
import json
import shutil
import subprocess
import sys
import threading
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "harness"))
import harness  # noqa: E402
import rdkafka  # noqa: E402
import wire  # noqa: E402

SETTINGS = {"storage.shards": 2, "storage.wal.file_bytes": 4 << 20, "storage.wal.files_max": 4, "kafka.auto_create_topics": True}
PARTITIONS = 3
OLD_COMMIT = "5af9034a"


class Scenario:
    def __init__(self, cluster, old):
        self.cluster, self.old, self.is_over, self.step_count = cluster, old, threading.Event(), 0

    def run_old(self, *words, check=True):
        """Run a command with the old program as the client."""
        done = subprocess.run([self.old, *self.cluster.command(*words)[1:]], capture_output=True, text=True, check=False)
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
        with rdkafka.Consumer(cluster.kafka_bootstrap, {"group.id": "billing"}) as consumer:
            assert self.step_count == 0 or consumer.committed(("orders", 0)) == {("orders", 0): self.step_count}
            self.step_count += 1
            consumer.commit({("orders", 0): self.step_count})
        print(f"node {number} runs {program}", flush=True)

    def change_versions(self):
        for program in harness.program(), self.old, harness.program():
            for number in self.cluster.nodes:
                self.replace(number, program)
        assert json.loads(self.cluster.type("cluster", "upgrade", "--json").stdout) == {"level": 4, "level_max": 4}

    def read_numbers(self, topic, partition):
        return [int(word) for word in self.cluster.type("consume", f"-p{partition}", topic).stdout.split()]

    def run(self):
        for node in self.cluster.nodes.values():
            node.launch(self.old)
        self.cluster.wait_ready()
        self.run_old("topic", "create", "orders", f"--partitions={PARTITIONS}")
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
            harness.wait_for(f"partition {number} has exactly the committed transactions",
                             lambda: self.read_numbers("payments", number) == payments.result())
        rows = self.cluster.type("kv", "scan", "users", "--json").stdout.splitlines()
        assert [int(json.loads(row)["value"]) for row in rows] == list(range(keys.result()))
        print(f"1..1\nok 1 - rolling upgrade with {records.result()} records, {keys.result()} keys and {len(payments.result())} commits")


def build_old():
    """Return the program of OLD_COMMIT, which is built on first use, or None if the git history lacks that commit."""
    tree, target, git = harness.ROOT / "build" / f"pyralog-{OLD_COMMIT}", "src/cli/pyralog", ["git", "-C", harness.ROOT]
    program = tree / "build" / target
    if program.exists():
        return program
    if not shutil.which("git") or subprocess.run([*git, "cat-file", "-e", OLD_COMMIT], capture_output=True, check=False).returncode != 0:
        return None
    shutil.rmtree(tree, ignore_errors=True)
    tree.mkdir(parents=True)
    subprocess.run(["tar", "-x"], input=subprocess.check_output([*git, "archive", OLD_COMMIT]), cwd=tree, check=True)
    subprocess.run(["meson", "setup", "--native-file=tools/meson/release.ini", "-Dtests=disabled", "-Ddebug=false", "build"], cwd=tree, check=True)
    subprocess.run(["ninja", "-C", "build", target], cwd=tree, check=True)
    return program


def main(arguments):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old_program", nargs="?", type=Path)
    parser.add_argument("--install", action="store_true", help="only build the old program")
    options = parser.parse_args(arguments)
    old = options.old_program or build_old()
    if not old:
        print(f"1..1\nok 1 - rolling upgrade # SKIP commit {OLD_COMMIT} (version 0.2.0) is not in this clone; fetch the full git history")
    elif not options.install:
        with harness.Cluster(3, SETTINGS, with_proxy=False) as cluster:
            Scenario(cluster, old.resolve()).run()


if __name__ == "__main__":
    main(sys.argv[1:])
