/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leadership transfer. Only a leader can start one, so each shard handles its own logs.
 *
 * An OP_LEADER_MOVE request names the new leader. At shutdown, the most caught-up voter is chosen.
 * Every second, logs are also returned to their preferred leader if it is alive and caught up
 * (metadata/leader_balance.h). That happens only after LEADERSHIP_MIN_NS of leadership, so a manual
 * transfer lasts at least that long.
 *
 * A leader whose log is damaged transfers the leadership to a voter that is not known to be
 * damaged, and does not get it back until its log is repaired.
 *
 * The same periodic check tells leaderless replicas which voters have lost their disks
 * (replication/force_reconfigure.c).
 */
#pragma once

#include "node/shard/hosted_partition.h"
#include "wire/messages.h"

/* The state from which a replica decides when to give up its leadership. */
struct hosted_leadership {
    int32_t led_epoch;     /* The most recent leader epoch in which this node led the partition. */
    uint64_t led_ns;       /* When this node was first observed to be the leader in `led_epoch`. */
    uint64_t full_disk_ns; /* When to transfer the leadership because of a full disk, or 0. */
    int64_t checked_committed; /* The commit offset at the last periodic check as the leader. */
};

struct shard_leadership {
    struct balance *balance;
    uint64_t due_ns;    /* When to check the leaderships next. */
    bool was_disk_full; /* The disk was full at the last check. */
};

/** Allocate the leader balancer. Return false if out of memory. */
bool leadership_init(struct broker_shard *broker);

/** Periodically transfer leaderships away from a full disk or a damaged log, and back to the
 * partitions' preferred leaders. Each run may start twice as many transfers to preferred leaders as
 * the previous one, as long as the transfers succeed. */
void leadership_step(struct broker_shard *broker);

/** Return whether the other voters of @hosted can commit without this node. */
bool hosted_can_hand_over(const struct hosted_partition *hosted);

/** Transfer the leadership of @hosted to the most caught-up voter, provided that the other voters
 * can commit without this node. */
void hosted_transfer_leadership(struct hosted_partition *hosted);

/** Run OP_LEADER_MOVE, which transfers the leadership of @hosted to the node that the request
 * names. */
void leader_move_start(struct hosted_partition *hosted, struct op *op);

/** Run OP_LEADER_REQUEST, which passes a request for a leadership transfer on to the partition's
 * leader, wherever that is. It does not report whether the transfer succeeds. */
void leader_request_start(struct broker_shard *broker, struct op *op);

/** If this node leads the partition that @request names, transfer the leadership to the requested
 * node. */
void leadership_on_request(struct broker_shard *broker, const struct wire_leader_move *request);

/** Run OP_FORCE_RECONFIGURE, with which an operator changes the voters of a log that has lost its
 * quorum. */
void force_reconfigure_start(struct hosted_partition *hosted, struct op *op);
