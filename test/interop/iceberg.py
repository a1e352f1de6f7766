#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Follow docs/guides/iceberg.md: copy a topic into an Iceberg table with Iceberg's own sink for Kafka Connect."""

import contextlib
import hashlib
import json
import subprocess

import apache_kafka
import interop
import harness
import rdkafka

EXAMPLE = interop.ROOT / "examples" / "iceberg"
COMMIT_SECONDS_MAX = 300
CONNECT_RELEASE = "4.2.0"  # Iceberg 1.12 needs a class that Kafka 4.4 has moved.


def install():
    """Return the directory with the jars of the sink."""
    apache_kafka.install(CONNECT_RELEASE)
    name = "iceberg-" + hashlib.sha256((EXAMPLE / "pom.xml").read_bytes()).hexdigest()[:8]
    return interop.cached(
        name,
        lambda directory: interop.run(
            "mvn",
            "--batch-mode",
            "--quiet",
            "--strict-checksums",
            "--file",
            EXAMPLE / "pom.xml",
            f"-DoutputDirectory={directory}",
            f"-Dmaven.repo.local={apache_kafka.HOME / 'maven'}",
            "validate",
            apache_kafka.COPY_GOAL,
        ),
    )


class Pipeline:
    def __init__(self, target):
        self.target, self.directory, self.port, self.expected = target, target.directory, harness.Port(), []
        (self.directory / "plugins").mkdir()
        (self.directory / "plugins" / "iceberg").symlink_to(install())
        # The last value of a key counts. The short sessions let a new worker take over soon after a kill.
        (self.directory / "worker.properties").write_text(
            (EXAMPLE / "worker.properties").read_text()
            + (f"bootstrap.servers={target.bootstrap}\nlisteners=http://{self.port}\nconsumer.session.timeout.ms=6000\n")
        )
        (self.directory / "sink.properties").write_text(
            (EXAMPLE / "sink.properties").read_text() + "iceberg.kafka.session.timeout.ms=6000\n"
        )

    @contextlib.contextmanager
    def worker(self):
        """Run the worker until the end of the with statement, and then kill it."""
        log = self.directory / "worker.log"
        words = apache_kafka.java(
            "org.apache.kafka.connect.cli.ConnectStandalone", "worker.properties", "sink.properties", release=CONNECT_RELEASE
        )
        with (
            open(log, "a") as file,
            subprocess.Popen(words, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=file, stderr=file) as process,
        ):
            try:
                yield
            except Exception as error:
                raise interop.CommandError(f"the worker printed:\n{interop.tail(log.read_text())}") from error
            finally:
                process.kill()

    def produce(self, count, **fields):
        with rdkafka.Producer(self.target.bootstrap, {"enable.idempotence": True}) as producer:
            for number in range(len(self.expected), len(self.expected) + count):
                self.expected.append({"id": number, "item": f"item-{number % 7}", **fields})
                producer.produce("orders", json.dumps(self.expected[-1]).encode(), key=str(number).encode())
            assert not any(report.error for report in producer.flush())

    def committed_count(self):
        """Return the number of rows according to the table's latest snapshot."""
        metadata = self.directory / "warehouse" / "shop" / "orders" / "metadata"
        with contextlib.suppress(OSError, ValueError, IndexError):
            version = (metadata / "version-hint.text").read_text()
            return int(json.loads((metadata / f"v{version}.metadata.json").read_text())["snapshots"][-1]["summary"]["total-records"])
        return 0

    def check(self):
        """Wait for the rows, and check that Iceberg's reader finds each record exactly once."""
        harness.wait_for("the table has all records", lambda: self.committed_count() >= len(self.expected), COMMIT_SECONDS_MAX)
        output = interop.run(
            "java",
            *apache_kafka.JVM_FOR_TESTS,
            "-cp",
            "plugins/iceberg/*",
            EXAMPLE / "ReadTable.java",
            "warehouse/shop/orders",
            cwd=self.directory,
        )
        columns = sorted({name for row in self.expected for name in row})
        expected = [" ".join(f"{name}={row.get(name, 'null')}" for name in columns) for row in self.expected]
        assert sorted(line for line in output.splitlines() if line.startswith("id=")) == sorted(expected), interop.tail(output)


def run(target, report):
    pipeline = Pipeline(target)
    for name, count in ("orders", 4), ("control-iceberg", 1):
        interop.run(
            *apache_kafka.java(
                "org.apache.kafka.tools.TopicCommand",
                "--bootstrap-server",
                target.bootstrap,
                "--create",
                "--topic",
                name,
                "--partitions",
                count,
                release=CONNECT_RELEASE,
            )
        )
    with pipeline.worker():
        with report.case("Iceberg's sink creates a table from a topic"):
            pipeline.produce(1000)
            pipeline.check()
        pipeline.produce(1000)  # The worker is killed before it commits these.
    with report.case("after the worker and a node are killed, each record is in the table once, and a new field is a column"):
        if target.cluster:
            target.cluster.kill(1)
        with pipeline.worker():
            pipeline.produce(1000, note="gift")
            pipeline.check()
        if target.cluster:
            target.cluster.launch(1)
            target.cluster.wait_ready(1)


if __name__ == "__main__":
    interop.main(run, install)
