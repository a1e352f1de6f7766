/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the statistics of a node or an embedded store as Prometheus metrics or as JSON.
 *
 * Both formats come from the table in stats/metrics.h. Errors of the output stream are left in its
 * error indicator, for the caller to check.
 */
#pragma once

#include <stdio.h>

#include "io/process.h"
#include "stats/snapshot.h"

/* By default, the metrics list every partition only if there are at most this many replicas. */
#define STATS_LISTED_PARTITIONS_MAX 1000

/* The statistics that do not belong to a shard. */
struct stats_node {
    bool is_embedded;
    uint32_t node;
    const char *cluster;
    const char *version;
    const char *client_address;
    const char *wal_dir;
    const char *unready_reason; /* Empty if the node is ready. */
    bool is_ready;
    bool is_healthy;
    int64_t time_ms; /* Wall-clock time. */
    uint64_t uptime_ns;
    uint64_t clients;
    uint64_t bytes_received; /* Total over all connections. */
    uint64_t bytes_sent;
    uint64_t throttled_ns;
    uint32_t profiling_hz;
    bool lacks_oauth_keys;
    bool has_tls;
    uint64_t tls_expiry_ns; /* Time left until the certificate expires. */
    struct process_usage process;
    const struct object_store *store; /* May be NULL. */
    uint64_t store_failures;
    size_t peer_count;
    const struct stats_peer *peers;
};

/* Everything that is reported. */
struct stats_report {
    struct io *io;
    struct stats_node node;
    const struct stats_snapshot *shards;
    size_t shard_count;
    /* With more replicas than this, only the under-replicated and failed ones are listed, and at
     * most this many. */
    size_t partitions_max;
};

/** Write @report to @out in the Prometheus text format. Fails with PYR_ERR_NO_MEMORY. */
enum pyr_err stats_write_metrics(const struct stats_report *report,
                                 FILE *out,
                                 struct pyr_error *reterr);

/** Write @report to @out as one JSON object. Fails with PYR_ERR_NO_MEMORY. */
enum pyr_err stats_write_status(const struct stats_report *report,
                                FILE *out,
                                struct pyr_error *reterr);
