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
    uint32_t call_count; /* Calls to leaders that are in flight. */
    uint64_t resume_ns;  /* Nothing is deleted before this time. */
    /* The free space plus the size of the logs, and when that was determined. */
    int64_t capacity_bytes;
    uint64_t capacity_ns;
};

/** Ask the leaders of @logs to delete their oldest segments, until this node will have enough free
 * space. @survey holds the node's disk usage, and space has been low since @low_since_ns. This
 * reorders and modifies @logs. Call only on shard 0. */
void disk_trim(struct broker_shard *broker,
               const struct disk_survey *survey,
               struct trimmable_log *logs,
               uint64_t low_since_ns);

/** Run OP_DISK_TRIM on the leader @hosted: delete the oldest segments of its log, as a node that is
 * short of disk space has requested. */
void disk_trim_start(struct hosted_partition *hosted, struct op *op);
