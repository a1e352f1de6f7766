/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service operations on consumer groups and their committed offsets. `op.log` and
 * `op.shard_key` name the partition of `__offsets` that stores the group, and only the leader of
 * that partition serves them. See service.h for the life cycle of an operation.
 */
#pragma once

#include "group/classic.h"
#include "group/membership.h"
#include "group/offsets.h"
#include "node/service/partition_ops.h"
#include "partition/replica/replica.h"

/* In the result of OP_OFFSETS_FETCH with `requires_stable`: an open transaction has an offset for
 * the partition. */
enum { GROUP_OFFSET_UNSTABLE = -2 };

struct group_op;
struct groups;

/* Handles @op on the loaded coordinator of its group. Returns false to be called again. */
typedef bool group_process_fn(struct groups *groups, struct group_op *op);

/* The arguments and results of any consumer group operation. A join or sync that is still waiting
 * for other members after op.timeout_ms completes with STATUS_GROUP_PENDING. With
 * op.has_no_timeout, it waits for the longest rebalance timeout of any member. */
struct group_op {
    struct op op;

    union wire_any args; /* As in struct message_op. OP_OFFSETS_DELETE uses `offsets`. */
    union wire_any result;

    /* The arguments that all requests share. Handlers ignore the fields of `args` with these
     * names. */
    struct bytes group;
    struct bytes member;
    struct bytes instance;
    int32_t generation;

    /* If a new member joins with an empty id, this node generates one and stores it in `member`.
     * With this flag, the join ends there, and the client must join again with that id. */
    bool only_reserves_id;

    /* OP_GROUP_SYNC checks that the group has this protocol, unless the pointers are NULL. */
    struct bytes type;
    struct bytes protocol;

    struct txn_write txn; /* The transaction of an OP_OFFSETS_COMMIT, if it has one. */
    bool requires_stable;
    bool has_member_epoch; /* The client of a commit or fetch knows KIP-848. */
    /* For OP_GROUP_DESCRIBE of a group that is not classic: return only each member's id and, as
     * `metadata`, its record (member_record.h). */
    bool wants_records;

    /* Set by OP_OFFSETS_COMMIT, even if the commit is rejected: true if the group already
     * existed. */
    bool group_exists;
    /* Set by an accepted OP_OFFSETS_COMMIT: its KIP-848 member holds a deleted topic. */
    bool holds_deleted_topic;

    /* The result of OP_OFFSETS_DELETE, one element per requested partition: true if its offset was
     * not deleted because a group member subscribes to its topic. */
    bool *is_subscribed;

    /* The group has an offset, requested or not, in a topic that is not in this node's metadata
     * view. Either the topic was deleted, or the view is behind. */
    bool has_unknown_topic;

    /* Results of OP_GROUP_JOIN and OP_GROUP_DESCRIBE. After a join, only the group leader is given
     * the members. */
    struct group_view view;
    const struct group_member_view *members;
    uint32_t member_count;
    int32_t target_epoch;

    /* Private to the service. */
    group_process_fn *process;
    const struct wire_group_offset *skipped; /* A commit's nonexistent partition, or NULL. */
    struct group_wait wait;
    /* For `saving` in struct groups: whether the state that the request has seen is appended, and
     * if so, where its record ends. */
    bool is_appended;
    int64_t saved_end;
    struct replica_response response; /* Tracks the append of this request's records. */
};

/* OP_MEMBER_HEARTBEAT. The caller sets `request.given`, `request.owned` and `base.member`. If that
 * id is empty, the coordinator generates one. */
struct member_heartbeat_op {
    struct group_op base;
    enum group_kind kind;
    struct member_request request;
    struct member_response response;
};
