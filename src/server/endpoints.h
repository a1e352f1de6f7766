/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renders /metrics (Prometheus) and /status (JSON) from the shards' statistics snapshots and server
 * information.
 *
 * Metric names used in the performance guides must stay stable: wal_append_duration_seconds,
 * pyralog_writes_total, epoch_number.
 *
 * Threads: one at a time. Output is truncated if the caller's buffer is too small.
 */
#ifndef SERVER_ENDPOINTS_H
#define SERVER_ENDPOINTS_H

#include "base/strbuf.h"
#include "stats/snapshot.h"

/* The connection to another node. */
struct endpoint_peer {
    uint32_t node;
    bool is_up;
    char address[CONFIG_TEXT_BYTES_MAX];
    uint64_t connects; /* Times the connection was established. */
    uint64_t frames_sent;
    uint64_t bytes_sent;
    uint64_t frames_lost;  /* Dropped when a connection closed. */
    uint64_t bytes_queued; /* Currently in the send queue. */
};

/* Server-wide information that the shards do not have. */
struct server_info {
    uint32_t node;
    const char *cluster;
    const char *version;
    const char *client_address;
    uint64_t uptime_ms;
    int64_t time_ms; /* Wall-clock time. */
    bool is_stopping;
    uint64_t memory_bytes;
    uint64_t clients;
    uint64_t bytes_received; /* Total over all connections. */
    uint64_t bytes_sent;
    size_t peer_count;
    struct endpoint_peer peers[CONFIG_NODES_MAX];
};

/* The latest statistics of every shard, valid until the next call to endpoint_snapshot(). */
struct endpoint_snapshot {
    const struct stats_snapshot *views[DIR_SHARDS_MAX];
    size_t count;
    struct histogram sum; /* Scratch space for merging the shards' histograms. */
};

/** Get the latest snapshot of every shard. */
void endpoint_snapshot(struct stats *stats, struct endpoint_snapshot *ret_snapshot);

/** Return why the node is not ready, or NULL if it is. The string is valid as long as @snapshot. */
const char *endpoint_unready_reason(const struct endpoint_snapshot *snapshot,
                                    const struct server_info *info);

/** Write the metrics in the Prometheus text format. */
void endpoint_put_metrics(const struct endpoint_snapshot *snapshot,
                          const struct server_info *info,
                          struct strbuf *text);

/** Write the node's status as one JSON object. Uses snapshot->sum as scratch space. */
void endpoint_put_status(struct endpoint_snapshot *snapshot,
                         const struct server_info *info,
                         struct strbuf *text);

#endif /* SERVER_ENDPOINTS_H */
