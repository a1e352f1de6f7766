/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The soak test: a long run with --verify that also looks for memory growth and latency drift.
 *
 * Retention bounds the disk space, so most records are gone by the end. A thread therefore verifies
 * them during the run, and samples the memory of each node. The first quarter of the run is a
 * warm-up; a trend compares the median of the second quarter with that of the last.
 */
#pragma once

#include "base/limits.h"
#include "load/stats.h"
#include "load/verify.h"

enum { SOAK_STATUS_FAILED = 5, SOAK_SAMPLES_MAX = 600 };

struct soak_trend {
    char name[32];
    bool is_memory;       /* The values are bytes; otherwise nanoseconds. */
    uint64_t percent_max; /* The largest increase that passes. */
    uint64_t early;       /* 0 if there were too few samples. */
    uint64_t late;
    bool has_failed;
};

/* All zeros for a run that is too short to be a soak test. */
struct soak {
    struct load_options options;
    struct verify_scan scan;
    struct acks acks;
    struct verify_report verify; /* Covers the records that were read during the run. */
    struct load_stats *stats;
    pthread_t thread;
    int32_t nodes[TARGET_WATCHED_MAX];
    uint64_t memory[TARGET_WATCHED_MAX][SOAK_SAMPLES_MAX]; /* 0: no response. */
    uint64_t latencies[2][LOAD_SAMPLES_MAX];               /* p50 and p99. */
    size_t sample_count;
    struct soak_trend trends[2 + TARGET_WATCHED_MAX];
    size_t trend_count;
};

/** Start watching the running workers of @stats, which append to @target. On success, the caller
 * must call soak_finish() once the workers have exited. */
enum pyr_err soak_start(struct soak *soak,
                        const struct load_options *options,
                        struct load_stats *stats,
                        struct load_target *target,
                        struct pyr_error *reterr);

/** Wait for the thread of @soak, and compute the trends. @appends holds the writers' latencies. */
void soak_finish(struct soak *soak, const struct load_totals *appends);

/** Free @soak, which came from calloc() (NULL does nothing). */
void soak_destroy(struct soak *soak);

/** Return "passed", "failed", "too short to tell", or "inconclusive" if a trend lacks samples. */
const char *soak_verdict(const struct soak *soak);
