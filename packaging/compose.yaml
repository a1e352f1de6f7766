# SPDX-License-Identifier: Apache-2.0
#
# Three nodes on one machine, with TLS and authentication: docker compose -f packaging/compose.yaml up
# Kafka clients connect to 127.0.0.1:9092 on the host, and to node1:9092 in other containers.
# The ports are published on the host's loopback interface only. See docs/guides/containers.md.
name: pyralog

x-container: &container
  image: localhost/pyralog:0.5.0
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  restart: unless-stopped
  stop_grace_period: 15m
  # The profile names all nodes, so without --server another node would respond for one that hangs.
  # Each check is a login in the nodes' logs. Until the first success, Docker checks every five seconds.
  healthcheck:
    test: [CMD, pyralog, topic, list, "--server=127.0.0.1:9192", --timeout=10s]
    interval: 30s
    timeout: 15s
    start_period: 5m
  ulimits:
    nofile: 65536
  depends_on:
    init: {condition: service_completed_successfully}

services:
  # Writes the certificates, the password of the user admin and the configurations, at the first start.
  # Each node mounts only its own directory of this volume.
  init:
    <<: *container
    command: [cluster, init, --if-not-exists, --dir=., --config-dir=/cluster/node%n, node1, node2, node3]
    volumes: [{type: volume, source: cluster, target: /var/lib/pyralog}]
  node1:
    <<: *node
    command: [serve, --config=/cluster/node1/node.json]
    environment:
      PYRALOG_PROFILE: /cluster/node1/profile.json
      PYRALOG_NETWORK_KAFKA_LISTENERS: '[{"name": "host", "address": "0.0.0.0:9094", "advertised_address": "127.0.0.1:9092"}]'
    ports: ["127.0.0.1:9092:9094", "127.0.0.1:9194:9194"]
    volumes:
      - {type: volume, source: data1, target: /var/lib/pyralog}
      - {type: volume, source: cluster, target: /cluster/node1, read_only: true, volume: {subpath: node1}}
  node2:
    <<: *node
    command: [serve, --config=/cluster/node2/node.json]
    environment:
      PYRALOG_PROFILE: /cluster/node2/profile.json
      PYRALOG_NETWORK_KAFKA_LISTENERS: '[{"name": "host", "address": "0.0.0.0:9094", "advertised_address": "127.0.0.1:9102"}]'
    ports: ["127.0.0.1:9102:9094", "127.0.0.1:9204:9194"]
    volumes:
      - {type: volume, source: data2, target: /var/lib/pyralog}
      - {type: volume, source: cluster, target: /cluster/node2, read_only: true, volume: {subpath: node2}}
  node3:
    <<: *node
    command: [serve, --config=/cluster/node3/node.json]
    environment:
      PYRALOG_PROFILE: /cluster/node3/profile.json
      PYRALOG_NETWORK_KAFKA_LISTENERS: '[{"name": "host", "address": "0.0.0.0:9094", "advertised_address": "127.0.0.1:9112"}]'
    ports: ["127.0.0.1:9112:9094", "127.0.0.1:9214:9194"]
    volumes:
      - {type: volume, source: data3, target: /var/lib/pyralog}
      - {type: volume, source: cluster, target: /cluster/node3, read_only: true, volume: {subpath: node3}}

volumes:
  cluster:
  data1:
  data2:
  data3:
