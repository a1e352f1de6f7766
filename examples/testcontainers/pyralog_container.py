# SPDX-License-Identifier: Apache-2.0
"""Pyralog for Testcontainers. Needs `pip install testcontainers confluent-kafka`.

python pyralog_container.py
"""

from confluent_kafka import Producer
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import HttpWaitStrategy


class PyralogContainer(DockerContainer):
    def __init__(self, image="localhost/pyralog:0.5.0"):
        super().__init__(image)
        self.with_exposed_ports(9092, 9194)
        self.waiting_for(HttpWaitStrategy(9194, "/ready"))

    def get_bootstrap_server(self):
        return f"{self.get_container_host_ip()}:{self.get_exposed_port(9092)}"

    def start(self):
        super().start()
        # The port is known only now.
        result = self.exec(["pyralog", "config", "set", f"network.kafka_advertised_address={self.get_bootstrap_server()}"])
        assert result.exit_code == 0, result.output
        return self


if __name__ == "__main__":
    with PyralogContainer() as pyralog:
        producer = Producer({"bootstrap.servers": pyralog.get_bootstrap_server()})
        producer.produce("orders", b"hello", on_delivery=lambda error, record: print(error or f"wrote offset {record.offset()}"))
        producer.flush(30)
