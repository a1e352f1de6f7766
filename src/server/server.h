/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starts and stops a node: its data directory, shard threads, connections and HTTP server.
 *
 * Process-wide concerns such as signals, limits and systemd belong to cli/serve.c, so one process
 * can run several nodes, as `pyralog dev` does.
 *
 * A failed start is rolled back, and its error names the setting to change. If an fsync fails
 * later, `failed` is called and the process must exit immediately without closing anything.
 *
 * Threads: start and stop from one thread. Memory: see server/process/memory_plan.h.
 */
#pragma once

#include "config/keys.h"
#include "server/process/logger.h"
#include "server/process/resources.h"

struct client_login;
struct pyr_client;
struct server;
struct shared_process;

struct server_options {
    const struct config *config; /* Validated; must outlive the server. */
    struct logger *logger;       /* Must outlive the server. */
    struct host host;            /* Resources that the node may use. */
    /* Set if other nodes run in this process and use the same `host`. Must outlive the server. */
    struct shared_process *shared_process;
    /* While this is true, the node is not ready, and creates no topic on first use. May be NULL. */
    const _Atomic bool *is_deploying;
    void *ctx; /* Passed to the callbacks. */
    /** Called from any thread after a fatal error has been logged. */
    void (*failed)(void *ctx);
    /** Called while the start waits for the clock to be set. Sleeps for a moment, and returns false
     * to make the start fail. If it is NULL, the start does not wait. */
    bool (*pause)(void *ctx);
};

/** Start a node and block until it has recovered and listens. The caller must call server_stop. */
enum pyr_err server_start(const struct server_options *options,
                          struct server **ret_server,
                          struct pyr_error *reterr);

/** Stop and free @server. Return false if a shard hangs or has failed; the process must then
 * exit without cleanup. */
[[nodiscard]] bool server_stop(struct server *server);

/** Reopen the audit log. Also load the TLS files again, if @server uses TLS, and log the outcome.
 * After an error, the previous files stay in use. */
void server_reload(struct server *server);

/** Load the TLS files again if they have changed. Call this every few seconds. */
void server_poll_certificates(struct server *server);

/** Open a client of @server that logs in with @login. The caller must close it before server_stop.
 * Thread-safe. */
enum pyr_err server_open_client(const struct server *server,
                                const struct client_login *login,
                                struct pyr_client **ret_client,
                                struct pyr_error *reterr);

/** Return the bound client address, valid as long as @server. */
const char *server_client_address(const struct server *server);

/** Return the bound Kafka address, valid as long as @server, or "off". */
const char *server_kafka_address(const struct server *server);

/** Return the bound HTTP address, valid as long as @server. */
const char *server_http_address(const struct server *server);

/** Return NULL if all shards are making progress, or else the reason. Thread-safe. */
const char *server_health(const struct server *server);

/** Return how many nodes @server reports to clients, or 0 if its metadata may be outdated.
 * Thread-safe. */
uint32_t server_node_count(const struct server *server);
