/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moves a partition to the target replica set that the metadata assigns to it.
 *
 * Every replica learns the target, so the reassignment survives leader changes. The leader calls
 * replica_reconfigure until the membership equals the target. If the partition moved to other
 * nodes, the leader then keeps reporting completion to the controller until the metadata records it
 * (metadata/reassignment.h). A leader that is being removed transfers leadership first.
 *
 * A node passes targets to its replicas only after it has caught up with the metadata log, so that
 * replaying old records cannot revert a partition to an old replica set. This module only chooses
 * the target; replica_reconfigure makes each membership change safe (partition/replica/replica.h).
 *
 * Only a few partitions are reassigned at a time, so that a node with an empty disk does not starve
 * live traffic. Partitions waiting for an unreachable node do not count toward the limit. The
 * metadata log is also exempt, because a new node needs it to learn its assignments. The leader of
 * the metadata log computes that log's target itself: one replica for each of the first
 * METADATA_MEMBERS_MAX configured nodes, on the disk that the node has now (a replaced disk counts
 * as a new replica). The other nodes are observers (partition/replica/observers.c).
 *
 * Threads: the shard's thread only.
 */
#pragma once

#include "node/shard/hosted_partition.h"

/* The state of a replica while its partition is being reassigned. */
struct hosted_reassignment {
    bool has_target; /* The partition has yet to be moved to the replica set `wanted`. */
    struct quorum_config wanted;
    uint32_t move; /* The sequence number of the unfinished reassignment; 0 if there is none. */
    uint64_t reported_ns; /* When its completion was last reported to the controller. */
    /* If the reassignment removes this node while it is the leader: when to try again to transfer
     * the leadership to a replica in `wanted`. */
    uint64_t leave_ns;
};

struct shard_reassignments {
    uint32_t count;  /* Number of this shard's replicas that have a pending reassignment. */
    uint64_t due_ns; /* When to advance those reassignments next. */
};

/** Set the replica set to which @hosted must move to @wanted. @move is the sequence number of the
 * unfinished reassignment, or 0 if there is none. */
void reassignment_set_target(struct hosted_partition *hosted,
                             const struct quorum_config *wanted,
                             uint32_t move);

/** Cancel the pending reassignment of @hosted, if any. */
void reassignment_cancel(struct hosted_partition *hosted);

/** Advance the pending reassignments of the logs that this shard leads. */
void reassignment_step(struct broker_shard *broker);
