/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP pages about this node, such as /metrics and /health. They are built from statistics
 * snapshots (stats/snapshot.h) and never involve a shard.
 *
 * Threads: the handlers and the callbacks run concurrently, on the HTTP server's threads.
 */
#ifndef SERVER_PAGES_H
#define SERVER_PAGES_H

#include <pthread.h>

#include "config/keys.h"
#include "protocol/http/route.h"
#include "server/endpoints.h"
#include "server/resources.h"

/* The parts of the node that the pages describe: the `ctx` of their requests. */
struct pages {
    struct io *io;
    const struct config *config;
    struct stats *stats;
    struct host host;
    uint64_t recovery_ns; /* How long the node took to open its data directory and shards. */
    void *ctx;            /* Passed to the callbacks. */
    /** Fill the zeroed @ret_info. */
    void (*get_info)(void *ctx, struct server_info *ret_info);
    /** Return NULL if the process is healthy, or else the reason. */
    const char *(*health)(void *ctx);

    pthread_mutex_t lock; /* Held while reading @stats, which allows one reader at a time. */
    struct endpoint_snapshot snapshot;
};

extern const struct http_route pages_routes[];

#endif /* SERVER_PAGES_H */
