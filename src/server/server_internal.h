/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a running node, which server.c and http_setup.c share.
 */
#pragma once

#include "metadata/view_publisher.h"
#include "node/data/disk_space.h"
#include "node/peer/node_heartbeat.h"
#include "node/shard/referrals.h"
#include "protocol/http/api.h"
#include "protocol/registry/registry.h"
#include "server/access_setup.h"
#include "server/certificates.h"
#include "server/connection/named_listeners.h"
#include "server/dispatch.h"
#include "server/http/pages.h"
#include "server/http/profiler.h"
#include "server/process/free_port.h"
#include "server/process/memory_plan.h"
#include "server/process/process_memory.h"
#include "server/server.h"

struct server {
    struct server_options options;
    struct memory_plan plan;
    struct process_memory memory;
    struct io *io;
    struct io_loop *loop; /* Used only during startup. */
    struct dir dir;
    /* The results of the WAL recovery that runs at startup if the number of shards changes. */
    struct shard_report reshard_report;
    struct identity identity;
    struct tls_context *tls; /* NULL without TLS. */
    struct certificates certificates;
    struct view_publisher views;
    struct heartbeat_outbox heartbeats;
    struct disk_space disk;
    struct referrals referrals;
    struct remote_options remote;
    struct server_access access;
    struct seed_node *seeds; /* One element per configured node. */
    struct stats_peer peer_stats[CONFIG_NODES_MAX];
    struct transport_peer_counters peer_counters[CONFIG_NODES_MAX];
    struct broker_node node;
    struct cluster_config applied; /* The cluster settings that shard 0 has applied. */
    struct stats *stats;
    struct tracer *tracer;
    struct profiler profiler;
    struct port client_port;
    struct port kafka_port;
    struct port http_port;
    struct named_listeners listeners;
    char http_advertised[ADDRESS_BYTES_MAX + 1];
    char api_addresses[2 * (ADDRESS_BYTES_MAX + 1)];
    char *http_hosts;
    struct network network;
    struct socket_server *clients;
    struct worker *workers;
    uint32_t worker_count;
    struct http *_Atomic http; /* Shard 0 reads it while the node starts. */
    struct http_api api;
    struct registry registry;
    struct http_logins *logins; /* NULL without authentication. */
    struct pages pages;
    uint64_t start_ns;
    _Atomic bool is_stopping;
    bool is_dir_open;
};

/** Return how many file descriptors the connections of each kind must leave for other uses. */
struct host_file_reserves server_file_reserves(const struct server *server);

/** Reserve the HTTP port, and choose the address at which other nodes and the CLI can reach it. */
enum pyr_err server_hold_http_port(struct server *server, struct pyr_error *reterr);

/** Open the HTTP API and start to serve. The shards and the client listeners must be running. */
enum pyr_err server_start_http(struct server *server, struct pyr_error *reterr);
