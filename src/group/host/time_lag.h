/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Consumer lag in time: the age of the oldest record that a group has not read.
 *
 * Only a partition's leader can tell that age, which takes a read (OP_LAG). Tools ask the leader
 * themselves. For the metrics, each shard remembers the answers for the groups that it coordinates,
 * and one task refreshes them in turn. A group that has stopped costs no further reads, because its
 * lag follows from the timestamp of the same record.
 *
 * The shard also follows the stall (stall.h) of each of these offsets. A new coordinator starts
 * again.
 *
 * Threads: the shard's thread.
 */
#pragma once

#include "group/stall.h"
#include "kv/skiplist.h"
#include "node/feature/task.h"

struct time_lags {
    struct kv_map samples; /* By the key of the committed offset. The version is a `pass`. */
    int64_t pass;          /* Counts the passes of lag.c over all committed offsets. */
    bool is_refreshing;
    struct task_gate readers; /* The OP_LAG requests that this shard serves. */
};

/* A committed offset that is below the high watermark. */
struct lag_position {
    struct log_id log;
    int64_t offset;
    int64_t end;
};

/* Who reads the partition of a committed offset. */
struct lag_readers {
    bool has_members;
    /** Return a member that subscribes to the partition's topic. */
    struct subscriber (*find_subscriber)(const void *ctx);
    const void *ctx;
};

struct time_lag {
    uint64_t lag_ns;   /* 0 until it has been measured. */
    uint64_t stuck_ns; /* The duration of the stall; 0 unless the group is stuck. */
};

/** Note that the committed offset that has @key is now at @position, and return its last known
 * lag. */
struct time_lag time_lag_update(struct time_lags *lags,
                                struct bytes key,
                                const struct lag_position *position,
                                const struct lag_readers *readers,
                                const struct broker_shard *broker);

/** Return for how long the group has been stuck at the committed @offset that has @key, or 0. */
uint64_t time_lag_stuck_ns(const struct time_lags *lags, struct bytes key, int64_t offset);

/** End the stalls of the committed offsets whose keys start with @prefix. */
void time_lags_end_stalls(struct time_lags *lags, struct bytes prefix);

/** Forget the offsets that time_lag_update has not seen since the last call, and start to measure
 * those that are due. */
void time_lags_end_pass(struct time_lags *lags, struct broker_shard *broker);

/** Run OP_LAG. */
void time_lag_start(struct hosted_partition *hosted, struct op *op);
