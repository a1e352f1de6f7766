/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Describes a cluster in JSON, for both the CLI's --json and the HTTP API.
 */
#ifndef ADMIN_DESCRIBE_H
#define ADMIN_DESCRIBE_H

#include <stdio.h>

#include "pyralog.h"

#include "admin/diagnosis.h"
#include "record/batch.h"

/* Sync policy names, indexed by policy number. */
#define TOPIC_SYNC_COUNT 3
extern const char *const topic_sync_names[TOPIC_SYNC_COUNT];

/* Names of the cleanup policies. The first is the name of PYR_CLEANUP_DELETE. */
#define TOPIC_CLEANUP_COUNT 3
extern const char *const topic_cleanup_names[TOPIC_CLEANUP_COUNT];

/* Codec names, indexed by enum batch_codec. */
#define TOPIC_CODEC_COUNT 5
extern const char *const topic_codec_names[TOPIC_CODEC_COUNT];

/** Return the name of the sync policy of @topic. */
const char *topic_sync(const struct wire_topic *topic);

/** Return the codec that the topic @settings select. */
enum batch_codec topic_codec(const struct wire_settings *settings);

/** Write the settings of @topic as a JSON object, left unclosed so that the caller can add
 * fields. */
void topic_put_json(FILE *out, const struct wire_topic *topic);

/** Write @entry of a table, which is in @partition, as a JSON object. */
void table_put_entry(FILE *out,
                     const struct pyr_kv_entry *entry,
                     uint32_t partition,
                     bool with_value);

/** Write @stat, the statistics of @partition of a table, as a JSON object. */
void table_put_stat(FILE *out, uint32_t partition, const struct pyr_kv_stat *stat);

/** Write the JSON field "partitions" and close the enclosing object. Internal topics are left out
 * if @view hides them. */
void view_put_partitions(FILE *out, const struct view *view);

/* Health counts for a set of partitions. */
struct tally {
    uint32_t partitions;
    uint32_t online;
    uint32_t failing;          /* Partitions for which requests or background work keep failing. */
    int64_t max_lag;           /* Largest lag of any replica; -1 if the lag of one is unknown. */
    uint32_t under_replicated; /* Partitions with a replica that is down, joining or failed. */
    bool are_sums_unknown;     /* A leader is missing from the next two sums. */
    int64_t records;
    uint64_t bytes; /* Size of the leaders' segments. */
};

/** Add @partition to @tally. */
void tally_add(struct tally *tally, const struct view_partition *partition);

/** Write the settings, health and partitions of the only topic of @view. */
void view_put_topic(FILE *out, const struct view *view);

/** Write the settings and health of the topics that @view lists. */
void view_put_topics(FILE *out, const struct view *view);

/** Write the nodes and the health of the listed topics of @view, as an unclosed object. */
void view_put_cluster(FILE *out, const struct view *view);

/** Write the verdict and the @findings as fields of a JSON object, without a leading comma. */
void findings_put_fields(FILE *out, const struct findings *findings);

/** Write the result of a diagnosis. */
void findings_put_json(FILE *out, const struct findings *findings, struct append_latency stats);

/** Return the name of @state, such as "stable". */
const char *group_state_name(enum pyr_group_state state);

/** Write one entry of a list of groups, after a comma if @is_next. A negative @lag is left out. */
void group_put_entry(FILE *out, bool is_next, const struct pyr_group_entry *group, int64_t lag);

/** Write the members and offsets of the @group called @name. */
void group_put_json(FILE *out, const char *name, const struct pyr_group *group);

#endif /* ADMIN_DESCRIBE_H */
