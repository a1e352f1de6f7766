/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Consumer lag in time: the age of the oldest record that a group has not read.
 *
 * Only a partition's leader can tell that age, which takes a read (OP_LAG). Tools ask the leader
 * themselves. For the metrics, each shard remembers the answers for the groups that it coordinates,
 * and one task refreshes them in turn. A group that has stopped costs no further reads, because its
 * lag follows from the timestamp of the same record.
 *
 * Threads: the shard's thread.
 */
#pragma once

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

/** Return the last known lag of the committed offset that has @key, and is now at @position. The
 * result is 0 until it has been measured. */
uint64_t time_lag_ns(struct time_lags *lags,
                     struct bytes key,
                     const struct lag_position *position,
                     const struct broker_shard *broker);

/** Forget the offsets that time_lag_ns has not seen since the last call, and start to measure those
 * that are due. */
void time_lags_end_pass(struct time_lags *lags, struct broker_shard *broker);

/** Run OP_LAG. */
void time_lag_start(struct hosted_partition *hosted, struct op *op);
