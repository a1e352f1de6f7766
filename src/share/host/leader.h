/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hosts share partitions (share/partition.h) on the leader of their partition.
 *
 * The stored state is the group's row in `__offsets`. At the group's first fetch, the leader opens
 * that row at the coordinator, which gives it a new state epoch and so fences earlier leaders. The
 * leader applies each change in memory at once, and sends the whole state to the coordinator, with
 * one call in flight. An acknowledgement completes when a call that includes it has succeeded.
 *
 * A reset or a deletion also ends the state epoch, but the leader is not told. Both need a group
 * without members, so it is enough that the leader checks its epoch for each new share session.
 *
 * The leader's copy is charged to the account whose request loads it, if the budget admits that. A
 * new leader therefore starts with none, and never loads more than it has memory for.
 *
 *     leader.c         loading, saving and acknowledgements
 *     fetch.c          fetches
 *     dead_letters.c   writing to the dead-letter topic
 *     stored_state.c   the coordinator's side
 *     feature.c        the binding to the node
 *
 * Invariants:
 *   SHR-2  A fetch that is sent after an accept or reject was confirmed never acquires that record,
 *          unless the group is reset.
 *   SHR-3  The first start is stored before any delivery, so no failover skips a record.
 *   SHR-4  With a dead-letter topic, a rejected or exhausted record is finished only after its
 *          dead letter is written.
 *   SHR-5  With read_committed, no record of an aborted or open transaction is acquired.
 *   SHR-6  A share session that opens after a reset gets only records from the new state.
 *   SHR-7  A dead letter is written only while the user who last set the group's dead-letter
 *          settings may read the record and write to the dead-letter topic.
 *
 * Threads: the shard's thread only. See docs/internals/share-groups.md.
 */
#pragma once

#include "kv/skiplist.h"
#include "metadata/group_config.h"
#include "node/internal.h"
#include "node/shard/hosted_partition.h"
#include "share/host/ops.h"
#include "share/host/sessions.h"

extern const struct feature share_feature;

/* The leader's copy of a share partition. It is the task that loads and saves the state, so it ends
 * with the leader's epoch. */
struct hosted_share {
    struct task task;
    struct list_node link;           /* In struct partition_shares. */
    struct list_node poll_link;      /* In its `ready` or `waiting` list, or in none. */
    struct timer timer;              /* See share_host_wake_at. */
    struct hosted_partition *hosted; /* Short for task.hosted. */
    char group[GROUP_NAME_BYTES_MAX + 1];
    struct group_config config;
    uint32_t config_version;
    struct share_partition state;
    uint64_t used_ns;      /* When the last request arrived. */
    int64_t blocked_start; /* The offset that keeps the group from reading on, and since when. */
    uint64_t blocked_ns;   /* 0 if there is none. */

    bool is_loaded;
    bool has_first_start;
    int64_t first_start; /* The start in case no state is stored. */
    uint64_t reopen_ns;  /* If the group did not exist, when to ask again; otherwise 0. */
    uint64_t opener;     /* Random. The coordinator recognizes a repeated opening by it. */
    int64_t state_epoch;
    uint64_t saved_sequence;
    uint64_t call_ns;      /* When the latest OP_SHARE_STATE began. */
    uint64_t confirmed_ns; /* When the last successful call began. */
    uint64_t wanted_ns;    /* Calls continue until `confirmed_ns` has reached this time. */
    struct op_queue acks;

    struct op_queue fetches;
    struct share_fetch_op *reading; /* Only one fetch at a time reads the log. */
    uint32_t record_bytes;          /* Estimates from which the size of a read is chosen. */
    uint32_t batch_bytes;

    struct task *dead_letters; /* Writes the dead letters; NULL if there are none. */
};

/* The offsets of a partition that decide whether a share fetch finds records. */
struct readable_offsets {
    int64_t start;
    int64_t committed;
    int64_t stable; /* -1 if it is unknown. */
};

/* The feature's state for a partition. */
struct partition_shares {
    struct list all;           /* The struct hosted_share of each group that reads the partition. */
    struct kv_map by_group;    /* A pointer to each of them. One user can have 100,000 groups. */
    struct share_store *store; /* NULL unless the replica coordinates groups; see stored_state.c. */

    /* A group is polled only after an event of its own, so that idle groups cost nothing. */
    struct list ready;   /* The groups for the next poll. */
    struct list waiting; /* Those with fetches. They become ready when `offsets` change. */
    struct readable_offsets offsets;
};

/* The feature's state for a shard. */
struct share_shard {
    struct share_sessions sessions;
    struct task_gate copying; /* The writes of dead letters that hold copies of records. */
};

/** Return the feature's state for @broker. */
static inline struct share_shard *share_shard_of(const struct broker_shard *broker)
{
    return feature_shard_state(broker, &share_feature);
}

/* -- leader.c -- */

/** Run the pending work of @shares. Return whether they must be polled again soon. */
bool share_host_poll(struct hosted_partition *hosted, struct partition_shares *shares);

/** Return the share partition of @group, or NULL. It may be from an epoch that has just ended. */
struct hosted_share *share_host_lookup(const struct hosted_partition *hosted, struct bytes group);

/** Return the share partition of @group, which is created if necessary. If that is not possible,
 * fail @op and return NULL. */
struct hosted_share *share_host_get(struct hosted_partition *hosted,
                                    struct op *op,
                                    struct bytes group);

/** Poll @share without sleeping first. */
void share_host_wake(struct hosted_share *share);

/** Like hosted_wake_at, for @share. */
void share_host_wake_at(struct hosted_share *share, uint64_t due_ns);

/** Start OP_SHARE_ACK. */
void share_ack_start(struct hosted_partition *hosted, struct op *op);

/** Run OP_SHARE_END. */
void share_end_start(struct hosted_partition *hosted, struct op *op);

/** Run OP_SHARE_STAT. */
void share_stat_start(struct hosted_partition *hosted, struct op *op);

/* -- fetch.c -- */

/** Start OP_SHARE_FETCH. */
void share_fetch_start(struct hosted_partition *hosted, struct op *op);

/** Make @op stop waiting for records. */
void share_fetch_cancel(struct hosted_partition *hosted, struct op *op);

/** Serve the waiting fetches of @share. Return whether they must be polled again soon. */
bool share_fetch_poll(struct hosted_share *share);

/* -- dead_letters.c -- */

/** Start the task that writes the dead letters of @share. Return false if out of memory. */
bool dead_letters_start(struct hosted_share *share);

/** Start OP_DEAD_LETTER on the leader of a partition of the dead-letter topic. */
void dead_letter_start(struct hosted_partition *hosted, struct op *op);

/* -- stored_state.c -- */

/** Start the task that keeps the stored states of @hosted, if it has begun to coordinate groups.
 * Return false if that must be tried again soon. */
bool share_store_poll(struct hosted_partition *hosted, struct partition_shares *shares);

/** Start OP_SHARE_STATE, which opens or stores the state of a share partition. */
void share_state_start(struct hosted_partition *hosted, struct op *op);

/** Start OP_SHARE_RESET or OP_SHARE_DELETE. */
void share_alter_start(struct hosted_partition *hosted, struct op *op);

/** Start OP_SHARE_DESCRIBE. */
void share_describe_start(struct hosted_partition *hosted, struct op *op);
