# SPDX-License-Identifier: Apache-2.0
#
# A site: one node, and a forwarder that delivers its records to a central Kafka cluster.
#     SITE=plant7 CENTER=kafka1.example.com:9092 docker compose -f packaging/compose-forward.yaml up
# Kafka clients on the host connect to 127.0.0.1:9092. See docs/guides/forward.md.
name: pyralog-site

x-container: &container
  image: localhost/pyralog:0.5.0
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped

services:
  node:
    <<: *container
    environment:
      PYRALOG_NETWORK_ADVERTISED_ADDRESS: node:9192
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9194:9194"]
    volumes: [{type: volume, source: data, target: /var/lib/pyralog}]
    stop_grace_period: 15m
  # The forwarder needs no volume, because the node stores its positions.
  forwarder:
    <<: *container
    command: [forward, "--server=node:9192", "--site=${SITE}", "--to=${CENTER}"]
    # The image's check is for a node. `pyralog why` at the node reports on the forwarder.
    healthcheck: {disable: true}
    mem_limit: 64m

volumes:
  data:
