# SPDX-License-Identifier: Apache-2.0
"""Starts the image in the first argument with Testcontainers' Kafka module, and prints a record that it has read back."""

import sys

from confluent_kafka import Consumer, Producer
from testcontainers.kafka import KafkaContainer

container = KafkaContainer(sys.argv[1])
with container.with_kraft() if "--kraft" in sys.argv else container as kafka:
    producer = Producer({"bootstrap.servers": kafka.get_bootstrap_server()})
    producer.produce("orders", b"hello")
    producer.flush(120)
    consumer = Consumer({"bootstrap.servers": kafka.get_bootstrap_server(), "group.id": "test", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    print("read", consumer.poll(120).value().decode())
    consumer.close()
