/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A survey adds up what the logs of a node take on its disk, and how much more they can take.
 *
 * Shard 0 asks for a survey, each shard fills in its own part during its next step, and shard 0
 * then merges the parts. No shard waits for another.
 */
#pragma once

#include <stdatomic.h>

#include "node/data/disk_forecast.h"
#include "node/shard/node.h"

struct hosted_partition;

/* How far ahead a forecast warns: about an hour, or a week. A node keeps a history of its disk
 * usage for each. */
enum disk_horizon { HORIZON_HOUR, HORIZON_WEEK, HORIZONS };

/* A log whose records the node may delete at its disk limit. */
struct trimmable_log {
    struct log_id id;
    uint32_t topic; /* A hash of the topic's name. */
    bool is_chosen; /* The deletion of the oldest segments has been requested. */
    int64_t bytes;
    /* The oldest segments that may be deleted: their size, their time and their end offset. The
     * size is 0 if no segment may be deleted. */
    int64_t oldest_bytes;
    int64_t oldest_ms;
    int64_t end;
    int64_t record_end;
};

struct disk_survey {
    int64_t log_bytes; /* The size of all logs, once the pending trims have finished. */
    int64_t trimmable_bytes;
    int64_t uploaded_bytes; /* Local data that is in the object store too. */
    int64_t snapshot_bytes; /* The free space that the largest snapshot of a table needs. */
    int64_t bounded[DISK_RESOURCES];
    struct disk_headroom headroom[HORIZONS];
    bool is_changing; /* Replicas are starting, or deleted ones still take space. */
    bool is_listed;   /* The survey was asked to list the trimmable logs. */
    uint32_t log_count;
};

/* One shard's contribution to a survey. That shard owns `survey` while `is_wanted` is set. */
struct survey_part {
    _Atomic bool is_wanted;
    struct disk_survey survey;
    /* The shard's trimmable logs. The shard that atomically replaces this pointer with NULL owns
     * the array. */
    struct trimmable_log *_Atomic logs;
};

/** Return the time between two samples of the history for @horizon. */
int64_t disk_horizon_interval_ms(enum disk_horizon horizon);

/** Return whether limits.disk_policy is delete_oldest. */
bool disk_policy_deletes(struct broker_shard *broker);

/** Return whether that policy is in force, and applies to the topic of @hosted. */
bool disk_policy_covers(const struct hosted_partition *hosted);

/** On shard 0, start a survey. If @lists_logs, it also lists the trimmable logs. */
void disk_survey_start(struct broker_shard *broker, bool lists_logs);

/** Fill in the part of @broker if it is wanted. */
void disk_survey_step(struct broker_shard *broker);

/** On shard 0, return whether the survey is complete. If so, the caller must free @ret_logs, which
 * is NULL if no list was asked for, or if memory was short. */
bool disk_survey_finish(struct broker_shard *broker,
                        struct disk_survey *ret_survey,
                        struct trimmable_log **ret_logs);

/** Free the part of the closing @broker. */
void disk_survey_close(struct broker_shard *broker);
