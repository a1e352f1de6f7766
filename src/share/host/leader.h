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
 *     leader.c         loading, saving and acknowledgements
 *     fetch.c          fetches
 *     dead_letters.c   writing to the dead-letter topic
 *     stored_state.c   the coordinator's side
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

#include "metadata/group_config.h"
#include "node/hosted_partition.h"
#include "share/host/ops.h"
#include "share/host/sessions.h"

extern const struct feature share_feature;

/* The failures of a task that is retried until it succeeds. All zeros after a success. */
struct share_retry {
    uint64_t since_ns;
    uint64_t due_ns;
    bool is_logged;
    struct pyr_error error;
};

/* The leader's copy of a share partition. */
struct hosted_share {
    struct list_node link; /* In hosted->shares. */
    struct hosted_partition *hosted;
    int32_t leader_epoch;
    char group[GROUP_NAME_BYTES_MAX + 1];
    struct group_config config;
    uint32_t config_version;
    struct share_partition state;
    uint64_t used_ns;      /* When the last request arrived. */
    int64_t blocked_start; /* The offset that keeps the group from reading on, and since when. */
    uint64_t blocked_ns;   /* 0 if there is none. */

    bool is_loaded;
    int64_t first_start; /* The start in case no state is stored; -1 until it is chosen. */
    struct op *lookup;   /* The search for that offset by time, or NULL. */
    uint64_t opener;     /* Random. The coordinator recognizes a repeated opening by it. */
    int64_t state_epoch;
    uint64_t saved_sequence;
    struct message_op *call; /* The pending OP_SHARE_STATE, or NULL. */
    uint64_t call_ns;        /* When that call began. */
    uint64_t confirmed_ns;   /* When the last successful call began. */
    uint64_t wanted_ns;      /* Calls continue until `confirmed_ns` has reached this time. */
    struct share_retry save_retry;
    struct op_queue acks;

    struct op_queue fetches;
    struct share_fetch_op *reading; /* Only one fetch at a time reads the log. */
    uint32_t record_bytes;          /* Estimates from which the size of a read is chosen. */
    uint32_t batch_bytes;

    struct task *dead_letters; /* Writes the dead letters; NULL if there are none. */
};

struct share_status {
    const struct hosted_share *share;
    struct bytes group;
    int64_t start;
    int64_t end;
    uint32_t acquired;
    uint32_t archiving;
    bool is_window_full;
    uint64_t stalled_ns; /* For how long `stall` has applied. */
    const char *stall;   /* Why loading, saving or a dead letter keeps failing, or NULL. */
    bool is_dead_letter_stall;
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

/** Advance @status, which is zeroed at first, to the next share partition of @hosted, or return
 * false. It is valid until the shard returns to its event loop. */
bool share_host_next(const struct hosted_partition *hosted, struct share_status *status);

/** Run the pending work of the share partitions. Return whether they must be polled again soon. */
bool share_host_poll(struct hosted_partition *hosted);

/** Drop all share partitions of @hosted, and fail their requests. */
void share_host_close(struct hosted_partition *hosted);

/** Return the share partition of @group, which is created if necessary. If that is not possible,
 * fail @op and return NULL. */
struct hosted_share *share_host_get(struct hosted_partition *hosted,
                                    struct op *op,
                                    struct bytes group);

/** Return whether this node still leads in the epoch in which it created @share. */
bool share_host_leads(const struct hosted_share *share);

/** Poll @share without sleeping first. */
void share_host_wake(const struct hosted_share *share);

/** Record in @retry that a task of @share has failed. The message is "cannot @task: @reason". */
void share_host_retry(const struct hosted_share *share,
                      struct share_retry *retry,
                      const char *task,
                      const char *reason);

/** Like leader_call_create(), but set the callback and a timeout, and leave half of the shard's
 * calls to other users. OP_SHARE_END leaves more, so that it cannot delay acknowledgements. */
struct message_op *share_call_create(struct broker_shard *broker,
                                     enum op_kind kind,
                                     const struct log_id *log,
                                     void (*done)(struct op *op),
                                     void *ctx);

/** Like service_op_create(), for an operation on @hosted that the node itself submits. */
struct op *share_child_create(const struct hosted_partition *hosted,
                              enum op_kind kind,
                              void (*done)(struct op *op),
                              void *ctx);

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

/** Continue the OP_SHARE_FETCH @fetch, whose read of the log has ended with @status. */
void share_fetch_on_read(struct hosted_partition *hosted,
                         struct fetch_op *fetch,
                         enum status status);

/* -- dead_letters.c -- */

/** Start the task that writes the dead letters of @share. Return false if out of memory. */
bool dead_letters_start(struct hosted_share *share);

/** Start OP_DEAD_LETTER on the leader of a partition of the dead-letter topic. */
void dead_letter_start(struct hosted_partition *hosted, struct op *op);

/* -- stored_state.c -- */

/** Start OP_SHARE_STATE, which opens or stores the state of a share partition. */
void share_state_start(struct hosted_partition *hosted, struct op *op);

/** Start OP_SHARE_RESET or OP_SHARE_DELETE. */
void share_alter_start(struct hosted_partition *hosted, struct op *op);

/** Start OP_SHARE_DESCRIBE. */
void share_describe_start(struct hosted_partition *hosted, struct op *op);
