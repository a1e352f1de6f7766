# SPDX-License-Identifier: Apache-2.0
#
# Three nodes on one machine, without authentication: docker compose -f packaging/compose.yaml up --build
# The ports are published on the host's loopback interface only. See docs/guides/install.md.
name: pyralog

x-node: &node
  build:
    context: ..
    dockerfile: packaging/Dockerfile
  restart: unless-stopped
  stop_grace_period: 15m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 65536

x-environment: &environment
  PYRALOG_NODE_CLUSTER_NODES: 1=node1:9193,2=node2:9193,3=node3:9193
  PYRALOG_NETWORK_PEER_ADDRESS: 0.0.0.0:9193
  PYRALOG_NETWORK_CLIENT_ADDRESS: 0.0.0.0:9192
  PYRALOG_NETWORK_KAFKA_ADDRESS: 0.0.0.0:9092
  PYRALOG_NETWORK_HTTP_ADDRESS: 0.0.0.0:9194
  PYRALOG_NETWORK_ALLOW_INSECURE: "true"

services:
  node1:
    <<: *node
    environment:
      <<: *environment
      PYRALOG_NODE_NODE_ID: "1"
      PYRALOG_NETWORK_ADVERTISED_ADDRESS: node1:9192
      PYRALOG_NETWORK_KAFKA_ADVERTISED_ADDRESS: 127.0.0.1:9092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9194:9194"]
    volumes: ["data1:/var/lib/pyralog"]
  node2:
    <<: *node
    environment:
      <<: *environment
      PYRALOG_NODE_NODE_ID: "2"
      PYRALOG_NETWORK_ADVERTISED_ADDRESS: node2:9192
      PYRALOG_NETWORK_KAFKA_ADVERTISED_ADDRESS: 127.0.0.1:9102
    ports: ["127.0.0.1:9102:9092", "127.0.0.1:9204:9194"]
    volumes: ["data2:/var/lib/pyralog"]
  node3:
    <<: *node
    environment:
      <<: *environment
      PYRALOG_NODE_NODE_ID: "3"
      PYRALOG_NETWORK_ADVERTISED_ADDRESS: node3:9192
      PYRALOG_NETWORK_KAFKA_ADVERTISED_ADDRESS: 127.0.0.1:9112
    ports: ["127.0.0.1:9112:9092", "127.0.0.1:9214:9194"]
    volumes: ["data3:/var/lib/pyralog"]

volumes:
  data1:
  data2:
  data3:
