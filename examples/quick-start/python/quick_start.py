# SPDX-License-Identifier: Apache-2.0
from confluent_kafka import Consumer, KafkaException, Producer

cluster = {"bootstrap.servers": "localhost:9092"}


def on_delivery(error, record):
    if error:
        raise KafkaException(error)
    print(f"produced at offset {record.offset()}")


producer = Producer(cluster)
producer.produce("orders", key="order-17", value="paid", on_delivery=on_delivery)
producer.flush()

consumer = Consumer(cluster | {"group.id": "billing", "auto.offset.reset": "earliest"})
consumer.subscribe(["orders"])
record = consumer.poll()
if record.error():
    raise KafkaException(record.error())
print(f"consumed {record.key().decode()}: {record.value().decode()}")
consumer.close()  # This commits the group's offset.
