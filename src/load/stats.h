/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Statistics that the worker threads record and the reporting thread collects.
 *
 *   writer 0 --> lane 0 --\
 *   writer 1 --> lane 1 ----> load_stats_collect --> totals and per-second samples
 *   reader 0 --> lane 2 --/   (five times a second)
 *
 * A lane holds one thread's counters, under a lock that only the reporter competes for. The
 * statistics are in shared memory with robust locks, so they survive when a demonstration of crash
 * recovery kills the child process that runs the workers.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "base/err.h"
#include "base/histogram.h"
#include "load/target.h"

enum lane_role {
    LANE_ROLE_WRITER,
    LANE_ROLE_READER,
    LANE_ROLE_COUNT,
};

/* One worker thread's measurements since the last collection. */
struct load_lane {
    pthread_mutex_t lock; /* Guards the fields below, except role. */
    enum lane_role role;
    uint64_t records;
    uint64_t bytes;
    uint64_t end_ns; /* When the last operation ended; never cleared. */
    struct histogram latency;
};

struct load_stats {
    atomic_bool must_stop;   /* Written by the reporter. */
    atomic_bool has_started; /* The store is open and start_ns is set. */
    uint64_t start_ns;
    atomic_llong records_taken; /* Records that workers have claimed so far, out of --count. */
    atomic_int writers_left;
    atomic_llong unacknowledged; /* Appends that were abandoned after an interrupt. */
    int64_t started_ms;          /* Wall-clock time. */
    pthread_mutex_t error_lock;  /* Guards the next two fields. */
    bool has_failed;
    struct pyr_error error; /* The first error. */
    struct target_description description;
    struct pyr_recovery recovery;
    uint32_t run;
    uint32_t lane_count;
    struct load_lane lanes[]; /* Writers first. */
};

/* The most samples that are kept; must be even. At this limit, adjacent samples are merged and the
 * interval doubles, so a run of any length fits. */
enum { LOAD_SAMPLES_MAX = 3600 };

/* One sample interval: a second, or 2, 4, 8... seconds in long runs. The last may be shorter. */
struct load_sample {
    uint64_t end_ns; /* End of the interval, relative to the start of measurement. */
    uint64_t duration_ns;
    uint64_t records;
    uint64_t bytes;
    uint64_t p50_ns;
    uint64_t p99_ns;
    uint64_t max_ns;
};

/* The accumulated results of all writers, or of all readers. */
struct load_totals {
    uint64_t records;
    uint64_t bytes;
    uint64_t begin_ns; /* When measurement started. */
    uint64_t end_ns;   /* When the last operation ended. */
    struct histogram latency;
    /* Start of the current one-second interval. */
    uint64_t second_begin_ns;
    uint64_t second_records;
    uint64_t second_bytes;
    struct histogram second_latency;
    struct load_sample latest; /* The last complete second. */
    /* The current sample. */
    struct load_sample current;
    struct histogram current_latency;
    uint32_t current_seconds;
    uint32_t sample_seconds; /* The sample interval; 0 means 1. */
    struct load_sample samples[LOAD_SAMPLES_MAX];
    uint64_t sample_count;
};

struct load_result {
    struct load_totals tallies[LANE_ROLE_COUNT];
    bool is_warm; /* The warm-up is over. */
    bool was_interrupted;
};

/** Create the shared statistics for @options. The caller must call load_stats_destroy(). */
enum pyr_err load_stats_create(const struct load_options *options,
                               struct load_stats **ret_stats,
                               struct pyr_error *reterr);

/** Free @stats (NULL does nothing). */
void load_stats_destroy(struct load_stats *stats);

/** Add one operation to @lane, the statistics of one worker thread. The operation handled @records
 * records and @bytes bytes, and ran from @begin_ns to @end_ns. */
void load_stats_record(struct load_lane *lane,
                       uint64_t records,
                       uint64_t bytes,
                       uint64_t begin_ns,
                       uint64_t end_ns);

/** Add @count operations of one record each to @lane. The last of them ended at @end_ns. */
void load_stats_record_all(struct load_lane *lane,
                           const uint64_t *latencies_ns,
                           size_t count,
                           uint64_t end_ns);

/** Record a failure and tell all workers to stop. Only the first error is kept. */
void load_stats_fail(struct load_stats *stats, const struct pyr_error *error);

/** Return whether a failure was recorded, and if so, copy it to *@ret_error. */
bool load_stats_failure(struct load_stats *stats, struct pyr_error *ret_error);

/** Add to @result the measurements taken since the last call. Measurements before @warm_until_ns
 * are discarded. */
void load_stats_collect(struct load_stats *stats,
                        struct load_result *result,
                        uint64_t now_ns,
                        uint64_t warm_until_ns);

/** Collect the final measurements and close the last sample. */
void load_stats_finish(struct load_stats *stats, struct load_result *result);

/** Return the measurements of the second that is still in progress at @now_ns. */
struct load_sample tally_current_second(const struct load_totals *tally, uint64_t now_ns);

/** Return the measured duration of @tally in seconds. */
double tally_seconds(const struct load_totals *tally);

/** Return @count per second of the measured duration of @tally, or 0 if nothing was measured. */
double tally_rate(const struct load_totals *tally, uint64_t count);

/** Return the monotonic clock in nanoseconds. */
uint64_t load_now_ns(void);
