/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service operations on consumer groups and their committed offsets. `op.log` and
 * `op.shard_key` name the partition of `__offsets` that stores the group, and only the leader of
 * that partition serves them. See service.h for the life cycle of an operation.
 */
#ifndef SERVICE_GROUP_OPS_H
#define SERVICE_GROUP_OPS_H

#include "group/coordinator.h"
#include "group/offsets.h"
#include "node/service/service.h"
#include "partition/replica/replica.h"

/* One group in the result of OP_GROUP_LIST. */
struct group_summary {
    struct bytes group;
    struct bytes type;
    enum group_state state;
    uint32_t member_count;
};

/* The arguments and results of any consumer group operation. A join or sync that is still waiting
 * for other members after op.timeout_ms completes with STATUS_GROUP_PENDING. */
struct group_op {
    struct op op;

    /* Arguments. */
    /* The group's name. For OP_GROUP_LIST: list only the groups whose names sort after this one. */
    struct bytes group;
    struct bytes member;
    struct bytes instance;
    int32_t generation;
    /* Ignore op.timeout_ms and wait as long as the rebalance takes. The coordinator limits that to
     * the longest rebalance timeout of any member. */
    bool waits_for_rebalance;

    /* True if the client is joining as a new member. In that case, if `member` is empty, this node
     * generates a member id and stores it in `member`. */
    bool is_new;
    bool only_reserves_id;
    struct bytes client;
    uint32_t session_ms;
    uint32_t rebalance_ms;
    struct bytes type;
    const struct group_protocol *protocols;
    uint32_t protocol_count;

    /* Arguments of OP_GROUP_SYNC. `type` and `protocol` are checked unless they are NULL. */
    struct bytes protocol;
    const struct group_assignment *assignments;
    uint32_t assignment_count;

    /* Arguments for committing, fetching or deleting offsets. A fetch with an empty list returns
     * all of the group's offsets. */
    const struct group_offset *offsets;
    uint32_t offset_count;
    /* A fetch of all offsets returns at most this many, unless it is 0. It
     * starts after the topic and partition of `after`, unless that is NULL. */
    uint32_t page_count_max;
    const struct group_offset *after;

    /* Set by OP_OFFSETS_COMMIT, even if the commit is rejected: true if the group already
     * existed. */
    bool group_exists;

    /* The result of OP_OFFSETS_DELETE, one element per requested partition: true if its offset was
     * not deleted because a group member subscribes to its topic. */
    bool *is_subscribed;

    /* The result of OP_OFFSETS_FETCH, one element per partition. The offset is -1 if the group has
     * committed none. */
    const struct group_offset *committed;
    uint32_t committed_count;
    /* The group has an offset, requested or not, in a topic that is not in this node's metadata
     * view. Either the topic was deleted, or the view is behind. */
    bool has_unknown_topic;

    /* Results of OP_GROUP_JOIN and OP_GROUP_DESCRIBE. After a join, only the group leader is given
     * the members. */
    struct group_view view;
    const struct group_member_view *members;
    uint32_t member_count;

    /* The result of OP_GROUP_SYNC. */
    struct bytes assignment;

    /* Results of OP_GROUP_LIST. */
    const struct group_summary *groups;
    uint32_t group_count;
    bool has_more;

    /* Private to the service. */
    const struct group_offset *skipped; /* A partition of a commit that does not exist, or NULL. */
    struct group_wait wait;
    struct replica_response response; /* Tracks the append of this request's records. */
};

#endif /* SERVICE_GROUP_OPS_H */
