/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of metrics. It defines /metrics, /status, NODE_STATUS and docs/reference/metrics.md.
 *
 * A metric is a member of a struct. The metrics of one struct form a family, which has one row for
 * each combination of its labels, such as one row per shard. A shard's plain counters and gauges
 * are rows of metrics.def, which also declares their members. The others are listed in metrics.c.
 *
 * A name that ends in _total is a counter. Times are stored in nanoseconds, and are converted to
 * the unit in the name: _seconds, _ms or _us.
 */
#pragma once

#include "base/json.h"
#include "io/budget.h"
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

/* How a client combines the values of a node's shards. */
enum metric_merge { MERGE_SUM, MERGE_MAX, MERGE_MIN, MERGE_LAST };

/* Where a value is in a NODE_STATUS response. */
enum metric_section {
    SECTION_MAIN,
    SECTION_PUBLIC, /* Beside SECTION_MAIN, but also for users who may not describe the cluster. */
    SECTION_WAL,    /* In the object "wal". */
    SECTION_NONE,
};

/* A table of metrics ends with a zeroed row. */
struct metric {
    const char *name; /* The name in /metrics, or NULL. */
    const char *key;  /* The key in /status, or NULL. */
    uint32_t offset;
    uint32_t bytes;
    enum metric_storage storage;
    bool is_node_only; /* Embedded stores do not have it. */
    const char *help;
    /* The rest is for NODE_STATUS. Other versions read it, so never change a key or its type. */
    const char *wire_key; /* Defaults to the name. */
    enum metric_section section;
    enum metric_merge merge;
    bool omits_zero; /* A number that is left out if it is 0. */
    bool is_bit;     /* A bool that is written as 1, or left out. */
    bool is_role;    /* An enum reported_role, which is written as its name. */
};

/* Visits the rows of a family. */
struct metric_walk {
    const struct stats_report *report;
    const struct metric_family *family;
    /** Called for each @row, with the values of the family's labels. */
    void (*visit)(struct metric_walk *walk, const void *row, const struct bytes *labels);
    const struct stats_partition **partitions; /* The partitions of all shards, sorted. */
    size_t partition_count;
    struct usage usage;
    struct budget_totals budget;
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

/* The tables that NODE_STATUS carries. */
extern const struct metric metric_shard_table[];   /* struct stats_counters */
extern const struct metric metric_cluster_table[]; /* struct stats_counters */
extern const struct metric metric_request_table[]; /* struct stats_requests */
extern const struct metric metric_replica_table[]; /* struct reported_replica */
extern const struct metric metric_link_table[];    /* struct reported_peer */
extern const struct metric metric_problem_table[]; /* struct reported_problem */
extern const struct metric metric_header_table[];  /* struct reported_shard */

extern const char *const reported_role_names[REPORTED_STOPPED + 1];

/** Return the key of @metric in @section of NODE_STATUS, or NULL if it is not there. */
const char *metric_wire_key(const struct metric *metric, enum metric_section section);

/** Return the number by which NODE_STATUS divides the stored value of @metric. */
uint64_t metric_wire_unit(const struct metric *metric);

/** Return the value of @metric, a number, flag or role, in the struct @row. */
uint64_t metric_get(const struct metric *metric, const void *row);

/** Write the @metrics of @row that are in @section of NODE_STATUS into the open JSON object. */
void metrics_put_wire(struct json *json,
                      const struct metric *metrics,
                      enum metric_section section,
                      const void *row);

/** Return the Prometheus type of @metric, such as "counter". */
const char *metric_type(const struct metric *metric);
