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
    /* When to log a summary of the leader changes that were only counted, and to clear `kinds`. */
    uint64_t summary_ns;
    uint32_t kind_count;
    struct leader_change_kind kinds[LEADER_CHANGE_KINDS_MAX];
};

/** Log that the replica @hosted has just become the leader or stepped down. If a change with the
 * same reason was logged in the last second, only count this one. */
void leader_changes_add(struct hosted_partition *hosted);

/** Log a summary of the leader changes that were counted but not logged individually. */
void leader_changes_flush(struct broker_shard *broker);
