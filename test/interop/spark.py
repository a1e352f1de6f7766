#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Follow the recipe for Spark in docs/guides/arrow.md: copy a topic with two schemas to Parquet with Spark's own Kafka source."""

import json
import re
import sys
from decimal import Decimal

import apache_kafka
import interop
import registry
import toolchains

GUIDE = (interop.ROOT / "docs" / "guides" / "arrow.md").read_text()
SPARK = re.search(r"pyspark==(\S+)", GUIDE)[1]
ARTIFACTS = re.search(r"--packages (\S+)", GUIDE)[1].split(",")
PYARROW = "27.0.0"
ROWS = 1000


def install():
    """Return the directory with Spark and pyarrow in venv/, and with the connectors in jars/."""

    def fill(directory):
        toolchains.require("javac", "mvn")
        interop.run(sys.executable, "-m", "venv", directory / "venv")
        interop.run(directory / "venv/bin/pip", "install", "--no-cache-dir", f"pyspark=={SPARK}", f"pyarrow=={PYARROW}", seconds_max=1800)
        # spark-submit --packages would ignore Maven's mirrors and its cache.
        coordinates = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>".format
        dependencies = "".join(f"<dependency>{coordinates(*artifact.split(':'))}</dependency>" for artifact in ARTIFACTS)
        (directory / "pom.xml").write_text(
            f"<project><modelVersion>4.0.0</modelVersion>{coordinates('pyralog', 'spark', 1)}<dependencies>{dependencies}</dependencies></project>"
        )
        maven = ["mvn", "--batch-mode", "--quiet", "--strict-checksums", f"-Dmaven.repo.local={apache_kafka.HOME / 'maven'}"]
        interop.run(*maven, "-DoutputDirectory=jars", "-DincludeScope=runtime", apache_kafka.COPY_GOAL, cwd=directory)

    return interop.cached(f"spark-{SPARK}-{PYARROW}-{sys.implementation.cache_tag}", fill)


def run(target, report):
    home, api = install(), registry.Registry(target.cluster.nodes[1].http)
    python = home / "venv/bin/python"

    def submit(directory):
        return interop.execute(
            home / "venv/bin/spark-submit",
            *("--master", "local[2]", "--conf", "spark.ui.enabled=false", "--conf", "spark.log.level=WARN"),
            *("--driver-java-options", " ".join(apache_kafka.JVM_FOR_TESTS[:2]), "--jars", ",".join(map(str, home.glob("jars/*.jar")))),
            *(interop.ROOT / "examples/spark/to_parquet.py", target.bootstrap, api.url, "orders", directory),
            cwd=target.directory,
            env={"PYSPARK_PYTHON": str(python), "SPARK_LOCAL_IP": "127.0.0.1"},
        )

    api.call("POST", "/api/v1/topics", {"topic": "orders", "partition_count": 3})
    fields = [
        {"name": "id", "type": "long"},
        {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
    ]
    for version, more in enumerate([[], [{"name": "note", "type": "string", "default": "gift"}]]):
        api.call(
            "POST", "/subjects/orders-value/versions", {"schema": json.dumps({"type": "record", "name": "Order", "fields": fields + more})}
        )
        for partition in range(3):
            numbers = range(version * ROWS + partition, (version + 1) * ROWS, 3)
            api.append(
                "orders", [f'{{"id":{number},"total":{number}.05}}' for number in numbers], value_schema="latest", partition=partition
            )
    with report.case("Spark copies the records of both schemas to Parquet"):
        status, output = submit("copy")
        assert status == 0, interop.tail(output)
        program = "import pyarrow.parquet as pq; print(pq.read_table('copy', columns=['id', 'total', 'note']).sort_by('id').to_pylist())"
        expected = [
            {"id": number, "total": Decimal(f"{number}.05"), "note": None if number < ROWS else "gift"} for number in range(2 * ROWS)
        ]
        assert interop.run(python, "-c", program, cwd=target.directory).strip() == str(expected)
    with report.case("Spark fails on a record without a schema"):
        api.append("orders", [b"garbage"])
        status, output = submit("second")
        assert status and "the value names no schema of the topic" in output, interop.tail(output)


if __name__ == "__main__":
    interop.main(run, install)
