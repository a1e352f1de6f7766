/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes the oldest records of the largest topics while disk space is low, if limits.disk_policy
 * says so.
 *
 * Shard 0 of the node that lacks space chooses segments from a survey of all its replicas, and asks
 * their leaders to move the log start. The records thus disappear from every replica.
 *
 * Deleted segments take seconds to show up as free space, and half a minute on some file systems.
 * Deleting until the free space rises would therefore delete too much. Instead, the node works out
 * once how large its logs may be, and deletes until they are that small.
 */
#pragma once

#include "base/time_units.h"
#include "node/data/disk_survey.h"

struct op;

/* How long it may take until deleted segments show up as free space. */
#define DISK_FREEING_NS (45 * NS_PER_S)

struct disk_trimmer {
    /* The number of requests in flight that ask leaders to delete old segments. */
    uint32_t call_count;
    uint64_t request_ns; /* When the last of those requests was made. */
    uint64_t resume_ns;  /* No old records are deleted to free space before this time. */
    /* The space that the logs can use in total: their size plus the free space. `capacity_ns` is
     * the time when this was computed. */
    int64_t capacity_bytes;
    uint64_t capacity_ns;
};

/** Ask the leaders of @logs to delete their oldest segments, as many as are needed to give this
 * node enough free space. @survey holds the node's disk usage, and space has been low since
 * @low_since_ns. This reorders and modifies @logs. Call only on shard 0. */
void disk_trim(struct broker_shard *broker,
               const struct disk_survey *survey,
               struct trimmable_log *logs,
               uint64_t low_since_ns);

/** Run OP_DISK_TRIM on the leader @hosted: delete the oldest segments of its log, as a node that is
 * short of disk space has requested. */
void disk_trim_start(struct hosted_partition *hosted, struct op *op);
