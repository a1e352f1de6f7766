/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP pages about this node, such as /metrics and /health. They are built from statistics
 * snapshots (stats/snapshot.h) and never involve a shard.
 *
 * Threads: the handlers and the callbacks run concurrently, on the HTTP server's threads.
 */
#pragma once

#include <pthread.h>
#include <semaphore.h>

#include "config/keys.h"
#include "protocol/http/route.h"
#include "server/process/resources.h"
#include "stats/history.h"

/* The parts of the node that the pages describe: the `ctx` of their requests. */
struct pages {
    struct io *io;
    const struct config *config;
    struct stats *stats;
    struct object_store *store; /* May be NULL. */
    struct host host;
    uint64_t recovery_ns; /* How long the node took to open its data directory and shards. */
    const char *data_dir;
    const char *wal_dir;
    void *ctx; /* Passed to the callbacks. */
    /** Fill the zeroed @ret_info, except for `process`, `is_ready` and `is_healthy`. Runs under
     * `lock`, so that the peers can be kept in one array for all requests. */
    void (*get_info)(void *ctx, struct stats_node *ret_info);
    /** Return NULL if the process is healthy, or else the reason. */
    const char *(*health)(void *ctx);

    /* Held while reading @stats, which allows one reader at a time. Guards the next two fields. */
    pthread_mutex_t lock;
    struct stats_snapshot snapshots[DIR_SHARDS_MAX];
    struct history *history; /* NULL unless `sampler` runs. */
    pthread_t sampler;
    sem_t sampler_stop;
};

extern const struct http_route pages_routes[];

/** Start the thread that samples /history. The caller must call pages_stop_history. */
enum pyr_err pages_start_history(struct pages *pages, struct pyr_error *reterr);

/** Stop that thread, if it was started. No handler may still run. */
void pages_stop_history(struct pages *pages);
