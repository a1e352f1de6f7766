/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Logs why this node gained or lost the leadership of a partition.
 *
 * One event, such as a node failure, can move thousands of leaders. A shard therefore logs only the
 * first change of each kind in a second, and then one line that counts the others.
 *
 * Threads: the shard's thread only.
 */
#pragma once

#include <stdint.h>

struct broker_shard;
struct hosted_partition;

enum { LEADER_CHANGE_KINDS_MAX = 16 };

/* Leader changes that have the same reason and the same previous leader. */
struct leader_change_kind {
    const char *reason;
    int32_t previous; /* The previous leader's node id, or 0 if this node has stepped down. */
    uint32_t unlogged_count;
};

struct leader_changes {
    uint64_t summary_ns; /* When to log the counts and forget the kinds. */
    uint32_t kind_count;
    struct leader_change_kind kinds[LEADER_CHANGE_KINDS_MAX];
};

/** Log or count that the replica of @hosted has just become the leader, or has stepped down. */
void leader_changes_add(struct hosted_partition *hosted);

/** Log the changes that were only counted so far. */
void leader_changes_flush(struct broker_shard *broker);
