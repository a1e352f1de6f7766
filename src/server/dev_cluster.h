/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A development cluster in one process, used by `pyralog dev`.
 *
 * Each node is a full server that talks to the others over loopback. Node N keeps its data in
 * nodeN/ and logs to nodeN.log. The first node uses four consecutive ports (clients, peers, HTTP,
 * Kafka), and each further node's ports are ten higher. As an exception, if the first port is the
 * default, 9192, the nodes' Kafka ports are 9092 (Kafka's usual port), 9102, and so on.
 *
 * Threads: start and stop from one thread.
 */
#pragma once

#include "base/err.h"
#include "config/keys.h"

/* Enough nodes for any replication factor. */
#define DEV_CLUSTER_NODES_MAX REPLICATION_FACTOR_MAX

/* The cluster name that the certificates in `secure_dir` must have. */
#define DEV_CLUSTER_SECURE_NAME "pyralog"

struct dev_cluster;
struct logger;
struct server;
struct settings;

struct dev_cluster_options {
    const char *dir; /* Created if missing. */
    /* Configuration file for all nodes; may be NULL. Its ids, paths and addresses are ignored. */
    const char *file;
    /* If not NULL, TLS and authentication are on. Its directory nodeN has ca.crt, node.crt,
     * node.key and admin.password. */
    const char *secure_dir;
    int64_t nodes; /* 1 to DEV_CLUSTER_NODES_MAX. */
    /* First of the ports that the nodes listen on. If 0, the ports start at PORT_CLIENTS when those
     * are free, and otherwise a free range of ports is chosen. If -1, it is always chosen. */
    int64_t port;
    const char *const *defaults;    /* As in settings_sources; NULL selects small limits. */
    const char *const *environment; /* As in settings_sources; may be NULL. */
    const char *const *assignments; /* "key=value" overrides for all nodes. */
    size_t assignment_count;
    const _Atomic bool *is_deploying; /* As in server_options, for all nodes. */
    void *ctx;                        /* Passed to the functions below. */
    /** Called before any node starts, with the first node's @settings and @logger, which are valid
     * until dev_cluster_stop. An error cancels the start. May be NULL. */
    enum pyr_err (*prepare)(void *ctx,
                            struct settings *settings,
                            struct logger *logger,
                            struct pyr_error *reterr);
    /** Called from any thread when a node has failed and the process must exit. */
    void (*failed)(void *ctx);
};

/** Start all nodes and block until they listen. The caller must stop them with dev_cluster_stop;
 * the strings in @options must stay valid until then. */
enum pyr_err dev_cluster_start(const struct dev_cluster_options *options,
                               struct dev_cluster **ret_dev_cluster,
                               struct pyr_error *reterr);

/** Stop all nodes in parallel and free @dev_cluster. Blocks. Return false if one did not stop in
 * time; the process must then exit without cleanup. */
[[nodiscard]] bool dev_cluster_stop(struct dev_cluster *dev_cluster);

/** Return whether every node has current metadata that lists all nodes. */
bool dev_cluster_is_formed(const struct dev_cluster *dev_cluster);

/** Return the configuration of the first node. */
const struct config *dev_cluster_config(const struct dev_cluster *dev_cluster);

/** Return the first node. */
struct server *dev_cluster_server(const struct dev_cluster *dev_cluster);

/** Return the first port of the first node. */
int64_t dev_cluster_port(const struct dev_cluster *dev_cluster);

/** Return the client address of node @index (zero-based). */
const char *dev_cluster_client_address(const struct dev_cluster *dev_cluster, int64_t index);

/** Return the Kafka address of node @index, or "off". */
const char *dev_cluster_kafka_address(const struct dev_cluster *dev_cluster, int64_t index);

/** Return the HTTP address of node @index. */
const char *dev_cluster_http_address(const struct dev_cluster *dev_cluster, int64_t index);

/** Remove the temporary directory @dir if it exists. Print a message on failure. */
void dev_cluster_remove_dir(const char *dir);
