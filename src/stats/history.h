/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The last 15 minutes of a node's throughput, latency, lag and resource use, so that the console
 * can draw its charts at once. Each sample describes one step: its rates and percentiles come from
 * the difference between two reports.
 *
 * Threads: one at a time.
 */
#pragma once

#include "base/json.h"
#include "stats/report.h"

enum {
    HISTORY_STEP_MS = 2000,
    HISTORY_SAMPLES_MAX = 15 * 60 * 1000 / HISTORY_STEP_MS,
    HISTORY_COLUMNS = 24,
    HISTORY_LATENCIES = 3,
};

struct history_sample {
    int64_t time_ms;
    double values[HISTORY_COLUMNS]; /* NaN if there is no value. */
};

/* A zeroed struct is an empty history. */
struct history {
    uint64_t count;     /* Samples taken so far. */
    uint64_t uptime_ns; /* This and the next two fields describe the previous report. */
    uint64_t totals[HISTORY_COLUMNS];
    struct histogram latencies[HISTORY_LATENCIES];
    struct histogram step; /* Scratch space for the latencies of one step. */
    struct history_sample samples[HISTORY_SAMPLES_MAX];
};

/** Add a sample for the time since the previous @report. Its time is rounded to a multiple of
 * HISTORY_STEP_MS, so that the samples of different nodes can be added up. */
void history_add(struct history *history, const struct stats_report *report);

/** Write the samples that are newer than @since_ms as the array @name, oldest first. */
void history_write(const struct history *history,
                   int64_t since_ms,
                   struct json *json,
                   const char *name);
