/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A survey adds up the disk space that the logs of a node use, and how much they can still grow.
 *
 * Shard 0 asks for a survey, each shard fills in its own part during its next step, and shard 0
 * then merges the parts. No shard waits for another.
 */
#pragma once

#include <stdatomic.h>

#include "node/data/disk_forecast.h"
#include "node/shard/node.h"

struct hosted_partition;

/* How far ahead a forecast of a full disk looks: about an hour, or a week. A node keeps a separate
 * history of its disk usage for each of the two. */
enum disk_horizon { HORIZON_HOUR, HORIZON_WEEK, HORIZONS };

/* A log whose oldest records the node may delete when it is short of disk space. */
struct trimmable_log {
    struct log_id id;
    uint32_t topic; /* A hash of the topic's name. */
    bool is_chosen; /* The deletion of the oldest segments has been requested. */
    int64_t bytes;
    /* This field and the next three describe the oldest segments that may be deleted: their total
     * size, the time of their newest record, and their end, both as a raw offset (which also counts
     * internal log entries) and as clients see it. The size is 0 if no segment may be deleted. */
    int64_t oldest_bytes;
    int64_t oldest_ms;
    int64_t end;
    int64_t record_end;
};

struct disk_survey {
    /* The total size that the logs will have once the pending deletions of old records have
     * finished. */
    int64_t log_bytes;
    int64_t trimmable_bytes;
    int64_t uploaded_bytes; /* Local data that is in the object store too. */
    int64_t snapshot_bytes; /* The free space that the largest snapshot of a table needs. */
    int64_t bounded[DISK_RESOURCES];
    struct disk_headroom headroom[HORIZONS];
    /* The totals are about to change, because some replicas are still starting, or deleted replicas
     * still take disk space. */
    bool is_changing;
    /* The survey was asked to also list the logs whose oldest records may be deleted. */
    bool is_listed;
    uint32_t log_count;
};

/* One shard's contribution when the node adds up the disk usage of its logs. While `is_wanted` is
 * set, only that shard may access `survey`. */
struct survey_part {
    _Atomic bool is_wanted;
    struct disk_survey survey;
    /* This shard's logs whose oldest records may be deleted to free space. Whichever shard
     * atomically replaces this pointer with NULL takes ownership of the array. */
    struct trimmable_log *_Atomic logs;
};

/** Return the time between two samples of the disk usage, for the forecast with @horizon. */
int64_t disk_horizon_interval_ms(enum disk_horizon horizon);

/** Return whether limits.disk_policy is delete_oldest. */
bool disk_policy_deletes(struct broker_shard *broker);

/** Return whether the node may delete the oldest records of @hosted when disk space is low:
 * limits.disk_policy is delete_oldest, and applies to this topic. */
bool disk_policy_covers(const struct hosted_partition *hosted);

/** Ask all shards to add up the disk usage of their logs. If @lists_logs, they also list the logs
 * whose oldest records may be deleted. Call only on shard 0. */
void disk_survey_start(struct broker_shard *broker, bool lists_logs);

/** Add up the disk usage of the logs on @broker, if shard 0 has asked for that. */
void disk_survey_step(struct broker_shard *broker);

/** Return whether all shards have reported their disk usage, and if so, store the totals in
 * @ret_survey. The caller must then free *@ret_logs, the list of logs whose records may be deleted.
 * It is NULL if no list was requested, or if memory was short. Call only on shard 0. */
bool disk_survey_finish(struct broker_shard *broker,
                        struct disk_survey *ret_survey,
                        struct trimmable_log **ret_logs);

/** Free the list of logs that the closing shard @broker has built for a survey, if any. */
void disk_survey_close(struct broker_shard *broker);
