/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of all metrics. It defines /metrics, /status and docs/reference/metrics.md.
 *
 * A metric is a member of a struct. The metrics of one struct form a family, which has one row for
 * each combination of its labels, such as one row per shard. A shard's plain counters and gauges
 * are rows of metrics.def, which also declares their members. The others are listed in metrics.c.
 *
 * A name that ends in _total is a counter. Times are stored in nanoseconds, and are converted to
 * the unit in the name: _seconds, _ms or _us.
 */
#pragma once

#include "io/usage.h"
#include "stats/report.h"

enum { METRIC_LABELS_MAX = 3 };

/* How a value is stored. */
enum metric_storage {
    METRIC_U64,
    METRIC_I64,
    METRIC_U32,
    METRIC_BOOL,
    METRIC_CHARS,
    METRIC_STRING,
    METRIC_HISTOGRAM, /* struct histogram */
    METRIC_TIMING,    /* struct usage_timing */
};

/* A table of metrics ends with a zeroed row. */
struct metric {
    const char *name; /* The name in /metrics, or NULL. */
    const char *key;  /* The key in /status, or NULL. */
    uint32_t offset;
    enum metric_storage storage;
    bool is_node_only; /* Embedded stores do not have it. */
    const char *help;
};

/* Visits the rows of a family. */
struct metric_walk {
    const struct stats_report *report;
    /** Called for each @row, with the values of the family's labels. */
    void (*visit)(struct metric_walk *walk, const void *row, const struct bytes *labels);
    const struct stats_partition **partitions; /* The partitions of all shards, sorted. */
    size_t partition_count;
    struct usage usage;
    struct stats_requests requests; /* Scratch space for totals over all shards. */
};

/* The table of families ends with a zeroed row. */
struct metric_family {
    const char *title;
    const char *labels[METRIC_LABELS_MAX + 1];
    /* The key of the family's array in /status. NULL if the family is not there, and empty if its
     * metrics are members of the top-level object. */
    const char *key;
    void (*each)(struct metric_walk *walk);
    const struct metric *metrics;
};

extern const struct metric_family metric_families[];

/* The metrics of a struct stats_follower, which /status lists within its partition. */
extern const struct metric metric_follower_table[];

/** Return the Prometheus type of @metric, such as "counter". */
const char *metric_type(const struct metric *metric);
