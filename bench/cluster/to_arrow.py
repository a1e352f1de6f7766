# SPDX-License-Identifier: Apache-2.0
"""Row A1: reading a topic of Avro orders in Python, with read_arrow and with confluent-kafka and its Avro deserializer.

confluent-kafka only decodes each record into a dict, and builds no columns. run() builds the package, and starts this file as a program.
"""

import json
import os
import random
import statistics
import sys
import tempfile
import time
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

TOPIC, PARTITIONS, BATCH, BATCHES, ROUNDS = "orders", 3, 1000, 300, 3
RECORDS, FIGURE = BATCH * BATCHES, "Avro"
LINE = {"type": "record", "name": "Line", "fields": [{"name": "item", "type": "string"}, {"name": "count", "type": "int"}]}
FIELDS = {
    "id": "long",
    "customer": "string",
    "country": "string",
    "placed": {"type": "long", "logicalType": "timestamp-millis"},
    "total": {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2},
    "weight": "double",
    "coupon": ["null", "string"],
    "lines": {"type": "array", "items": LINE},
}
SCHEMA = json.dumps({"type": "record", "name": "Order", "fields": [{"name": name, "type": kind} for name, kind in FIELDS.items()]})


def make_order(rng, number):
    return {
        "id": number,
        "customer": f"customer-{rng.randrange(20_000)}",
        "country": rng.choice(["DE", "FR", "US"]),
        "placed": datetime(2027, 1, 1, tzinfo=UTC) + timedelta(seconds=number),
        "total": Decimal(rng.randrange(100_000)) / 100,
        "weight": rng.random(),
        "coupon": "XMAS" if number % 10 == 0 else None,
        "lines": [{"item": f"item-{rng.randrange(500)}", "count": rng.randrange(1, 9)} for _ in range(rng.randrange(1, 4))],
    }


def measure(node):
    """Return the records per second of read_arrow and of confluent-kafka, for each round."""
    import confluent_kafka
    import pyarrow.compute
    import pyralog
    from confluent_kafka.schema_registry import SchemaRegistryClient, avro
    from confluent_kafka.serialization import MessageField, SerializationContext

    client, rng = pyralog.Client(node.client_address), random.Random(1)
    registry, context = SchemaRegistryClient({"url": f"http://{node.http_address}"}), SerializationContext(TOPIC, MessageField.VALUE)
    serialize, deserialize = avro.AvroSerializer(registry, SCHEMA), avro.AvroDeserializer(registry)
    values = [serialize(make_order(rng, number), context) for number in range(BATCH)]
    client.create_topic(TOPIC, partitions=PARTITIONS)
    with client.producer(TOPIC) as producer:
        for number in range(BATCHES):
            producer.append_batch(values, partition=number % PARTITIONS)

    def read_ours():
        return sum(pyarrow.compute.sum(batch["id"]).as_py() for batch in client.read_arrow(TOPIC))

    def read_theirs():
        # By default, librdkafka pauses for a second whenever its queue is full.
        consumer = confluent_kafka.Consumer({"bootstrap.servers": node.kafka_address, "group.id": "bench", "fetch.queue.backoff.ms": 10})
        consumer.assign([confluent_kafka.TopicPartition(TOPIC, number, 0) for number in range(PARTITIONS)])
        total = 0
        for _ in range(BATCHES):
            total += sum(deserialize(message.value(), context)["id"] for message in consumer.consume(BATCH, 60))
        return total

    def rate(read):
        begin = time.monotonic()
        assert read() == BATCHES * sum(range(BATCH))
        return RECORDS / (time.monotonic() - begin)

    return [(rate(read_ours), rate(read_theirs)) for _ in range(ROUNDS)]


def run(execute, build, directory):
    """Yield the result. @build is the meson build directory."""
    sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "test" / "interop"))
    import arrow_readers

    execute(["ninja", "-C", build, "src/lib/libpyralog.a"])
    with tempfile.TemporaryDirectory(dir=directory) as scratch:
        environment = {"PYTHONPATH": arrow_readers.build_package(Path(scratch)), "PYRALOG_PROGRAM": os.fspath(build / "src/cli/pyralog")}
        ours, theirs = map(statistics.median, zip(*json.loads(execute([sys.executable, __file__], None, environment))))
    yield {"case": FIGURE, "value": ours, "unit": "records/s", "against": "confluent-kafka", "against_value": theirs}


if __name__ == "__main__":
    from pyralog.testing import temporary_node

    with temporary_node() as started:
        print(json.dumps(measure(started)))
