# SPDX-License-Identifier: Apache-2.0
"""Copy a topic of Avro records to Parquet with Spark's own Kafka source. See docs/guides/arrow.md.

spark-submit --packages ... to_parquet.py KAFKA_ADDRESS REGISTRY_URL TOPIC DIRECTORY
"""

import functools
import json
import sys
import urllib.request

from pyspark.sql import SparkSession
from pyspark.sql import functions as sql
from pyspark.sql.avro.functions import from_avro


def read_schemas(registry, subject):
    """Return the text of each version of @subject, including deleted ones, by its id."""

    def get(path):
        with urllib.request.urlopen(f"{registry}/subjects/{subject}/{path}?deleted=true") as response:
            return json.load(response)

    return {version["id"]: version["schema"] for version in (get(f"versions/{number}") for number in get("versions"))}


def read_topic(spark, bootstrap, registry, topic):
    records = (
        spark.read.format("kafka")
        .option("kafka.bootstrap.servers", bootstrap)
        .option("kafka.isolation.level", "read_committed")
        .option("subscribe", topic)
        .option("failOnDataLoss", "true")
        .load()
        .where("value IS NOT NULL")
    )
    # A value starts with a zero byte and the id of the schema that wrote it, and only that schema can decode it.
    schemas = {f"00{number:08X}": text for number, text in read_schemas(registry, f"{topic}-value").items()}
    prefix, data = sql.hex(sql.substring("value", 1, 5)), sql.expr("substring(value, 6)")
    problem = sql.format_string("partition %d, offset %d: the value names no schema of the topic", "partition", "offset")
    known = sql.when(prefix.isin(*schemas), prefix).otherwise(sql.raise_error(problem))
    position = [sql.col(name).alias(f"_{name}") for name in ("partition", "offset", "timestamp", "key")]
    versions = [
        records.where(known == start).select(*position, from_avro(data, text).alias("row")).select("*", "row.*").drop("row")
        for start, text in schemas.items()
    ]
    return functools.reduce(lambda left, right: left.unionByName(right, allowMissingColumns=True), versions)


if __name__ == "__main__":
    *source, directory = sys.argv[1:]
    read_topic(SparkSession.builder.getOrCreate(), *source).write.parquet(directory)
