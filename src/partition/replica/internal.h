/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replica's private state, and the functions that the files of this directory share. "The core"
 * is the consensus state machine in src/replication.
 *
 * Threads: as in replica.h.
 */
#ifndef REPLICA_INTERNAL_H
#define REPLICA_INTERNAL_H

#include "base/assert.h"
#include "base/list.h"
#include "base/mutant.h"
#include "io/io.h"
#include "partition/replica/replica.h"
#include "partition/shard/throttle.h"
#include "partition/state/state.h"
#include "record/control.h"

/* Maximum number of effects of one step that can be deferred. */
enum { MEMBER_REST_MAX = 8 };

/* Replication state for one follower; see replicator.c. */
struct member_feed {
    struct quorum_member owner; /* Identifies the follower across renumbering. */
    struct cache_place place;   /* Cache position of the last batches sent. */
    bool is_sent;               /* A SENT event is due, with the next three fields. */
    int32_t epoch;
    int64_t offset_end;
    uint64_t bytes;
    struct peer_read *read; /* A running or finished segment read, or NULL. */
    /* The message to send at the end of this loop iteration or after the read; may be NONE. */
    struct replica_message next;
    uint64_t rests_ns; /* The follower is throttled until this time; 0 if it is not. */
    struct pace_debt debt;
};

/* The externally visible status of a replica. */
struct member_look {
    int32_t epoch;
    int32_t leader; /* The leader's peer number, while following. */
    bool leads;
    bool is_suspect;
    bool follows;
    int64_t committed;
    int64_t acknowledged;
    enum pyr_err failure;
};

struct member {
    struct partition *partition;
    struct list_node news; /* Link in the shard's list of replicas to step. */
    struct replica replica;
    struct member_options options;
    struct member_counts counts;
    struct epoch_row *rows; /* Storage for the core's epoch table. */
    struct replica_progress *progress;
    struct member_feed *feeds; /* Indexed by peer number, like `progress`. */
    int32_t peers_max;
    struct peer_read *strays;     /* Reads for followers that have been removed. */
    struct quorum_config config;  /* The initial configuration. */
    struct membership membership; /* The configurations found in the log. */
    uint64_t configured;          /* The value of membership.changes last reported to the core. */
    int64_t level_end;            /* The offset that learners must reach to become voters. */
    uint64_t level_ns; /* When level_end was set; 0 if no learner is awaited. See reconfigure.c. */
    struct io_timer timer;
    struct member_look look; /* The status last reported to the owner. */
    int64_t held_most; /* Leader: the highest offset that it may have acknowledged before fsync. */
    struct pyr_error failure;
    bool is_stopping;
    bool has_reserved; /* A caller is building a batch. */

    /* Effects deferred for lack of space, and since when. */
    uint64_t waits_ns;
    uint32_t rest_first;
    uint32_t rest_count;
    struct replica_effect rest[MEMBER_REST_MAX];
    uint8_t *held; /* A copy of the deferred effects' batches, or NULL. */
    struct bytes held_left;

    uint32_t reads;      /* Segment reads in flight. */
    uint32_t feeds_busy; /* One bit per follower with pending work. */
    int64_t timed_end;   /* Leader: the offset whose commit latency is being measured, or 0. */
    uint64_t timed_ns;   /* When that measurement started. */
    struct member_read *asking; /* Quorum reads in progress. */
    uint64_t questions;         /* Quorum read requests issued so far. */
    struct fold fold;           /* State derived by applying the log. */
    struct fold_save *saving;   /* A running or finished snapshot write. */
    int64_t fold_saved;         /* Offset of the snapshot on stable storage. */
    /* The position that the log must reach before the state can be rebuilt; end is 0 if there is
     * none. */
    struct quorum_position fold_awaits;
    enum pyr_err fold_failure; /* Why the state could not be built. */
    uint32_t fold_failures;    /* Consecutive failures. */
    uint64_t fold_retry_ns;
    struct carry *carry; /* The compaction in progress, or NULL. */
    int64_t carry_due;   /* Record count at which to consider the next compaction. */
    /* The configuration is unreadable because of damage. The replica does not participate until it
     * is repaired. */
    bool is_blind;
    bool lacks_snapshot; /* The damage is in the snapshot, not in the log. */
    /* The peer, presumably the leader, that sends batches meanwhile. */
    struct quorum_member caller;
    int64_t damage;   /* An unreadable offset, or -1. */
    uint64_t mend_ns; /* When to start repairing it; see repair.c. */
    struct member_mend *mend;
    struct peer_read *loan;
    uint64_t start_retry_ns; /* When to retry advancing the log start, or UINT64_MAX. */
    uint64_t start_waits_ns; /* Leader: when it started waiting for the slowest voter, or 0. */
};

/* -- replica.c -- */

/** Pass @event to the core and carry out the effects. @batches are the payload of its message. */
void member_tell(struct member *member, struct replica_event event, struct bytes batches);

/** Bring the core up to date with the leader's log end and the newest configuration. */
void member_level(struct member *member);

/** After the core has handled an event, schedule @member and report status changes to its owner. */
void member_heed(struct member *member);

/** Stop participating permanently because of @error. */
void member_fail(struct member *member, const struct pyr_error *error);

/* -- scheduler.c -- */

/** Schedule @member for the next members_step(). */
void member_note(struct member *member);

/** Pass any unreported heartbeats to the core, unless effects are deferred. */
void member_ask(struct member *member);

/** Notify the owner if the status of @member has changed. */
void member_show(struct member *member);

/** Return whether effects are deferred for lack of space. */
static inline bool member_waits(const struct member *member)
{
    return member->rest_count > 0;
}

/** Return whether the core can accept an event now. If not, optional events are dropped. */
static inline bool member_listens(const struct member *member)
{
    return member->failure.code == PYR_OK && !member_waits(member) && !member->is_stopping &&
           !member->is_blind;
}

/* -- peer_acks.c -- */

/** Replace the encoded peer acknowledgements of @partition with @heard. */
void heard_keep(struct partition *partition, struct bytes heard);

/** Copy the positions that peers have acknowledged to @member into its partition, from where the
 * WAL and the checkpoint persist them. */
void heard_gather(struct member *member);

/** Load the peer acknowledgements saved before the last restart into the core. */
void heard_tell(struct member *member);

/* -- epoch_cache.c -- */

/** Return the initial capacity of the epoch table of @partition. */
uint32_t member_epochs_count(const struct partition *partition);

/** Return the position at which the retained segments of @partition start. Everything before it is
 * committed and deleted. */
struct quorum_position member_floor(const struct partition *partition);

/** Fill @table with the epochs of @partition. Its capacity must be member_epochs_count(). */
void member_epochs_fill(const struct partition *partition, struct epoch_table *table);

/** Grow the epoch table for the next step. Returns false, and fails @member, if it is at its
 * maximum size. If memory is short, the core rejects appends and does not campaign. */
bool member_epochs_grow(struct member *member);

/* -- reconfigure.c -- */

/** Adopt the configuration found by applying the log. If repairable damage hides it, set is_blind
 * instead. Errors are those of member_open(). */
MUST_CHECK enum pyr_err config_open(struct member *member, struct pyr_error *reterr);

/** Allocate space for the configurations in the received @batches. Returns PYR_ERR_BUSY on
 * failure. */
MUST_CHECK enum pyr_err config_admit(struct member *member,
                                     struct bytes batches,
                                     struct pyr_error *reterr);

/** Return whether the log has a configuration that the core has not been given. */
bool config_is_news(const struct member *member);

/** Return the event that gives the core the newest configuration, and mark it as reported. */
struct replica_event config_event(struct member *member);

/** Complete the current reconfiguration by appending its final configuration. If that fails, the
 * core asks again. */
void config_end(struct member *member);

/** Allocate space for the configuration in the snapshot @place. Returns PYR_ERR_BUSY if out of
 * memory. */
MUST_CHECK enum pyr_err config_restart_check(struct member *member,
                                             const struct fold_place *place,
                                             struct pyr_error *reterr);

/** Adopt the configuration in the snapshot @place after a log reset. */
void config_restart(struct member *member, const struct fold_place *place);

/* -- effects.c -- */

/** Carry out the effects of the core's last step, deferring those that find no space. */
void effects_run(struct member *member, struct bytes batches);

/** Retry the deferred effects. */
void effects_resume(struct member *member);

/** Apply the commit offset @committed from a heartbeat of peer @number, the leader of @epoch, while
 * effects are deferred. Committing frees the space that they need. */
void effects_commit(struct member *member, int32_t number, int32_t epoch, int64_t committed);

/** Return the time at which the deferred effects are abandoned. */
uint64_t effects_patience_ns(const struct member *member);

/** Abandon a deferred append, as if the message had held only the batches already appended. */
void effects_shorten(struct member *member);

/** Discard the deferred effects. */
void effects_drop(struct member *member);

/** Return whether the durable offset may be reported to the core now (MEM-2). */
bool effects_allow_durable(const struct member *member);

/** Send @message with @batches to @to, which need not be a known peer. */
void member_send_to(struct member *member,
                    const struct quorum_member *to,
                    const struct replica_message *message,
                    struct bytes batches);

/** Send @message to peer number @number, with @batches. */
void member_send(struct member *member,
                 int32_t number,
                 const struct replica_message *message,
                 struct bytes batches);

/* -- replicator.c -- */

/** Queue the batches that @effect requests, to be sent at the end of this loop iteration. */
void feed_begin(struct member *member, const struct replica_effect *effect);

/** Send pending batches to one follower and report that to the core. Returns false if nothing is
 * pending. */
bool feed_tell(struct member *member);

/** Sample the leader's commit latency, which drives the shard's catch-up throttle. */
void feed_time(struct member *member);

/** Return when the next throttled follower may be sent more, or UINT64_MAX. */
uint64_t feed_due_ns(const struct member *member);

/** Reorder the follower states to match the core's new peer numbers. */
void feed_renumber(struct member *member);

/** Free finished reads for removed followers. */
void feed_strays_free(struct member *member);

/* -- read_index.c -- */

/** Pass @letter to the quorum reads in progress, if it is a response to one. */
void member_read_answer(struct member *member, const struct member_letter *letter);

/* -- propose.c -- */

/** Before truncating at @offset, save the tail to quarantine if an unclean election may have lost
 * it, and count its records; see quarantine_tail.c. Blocks. */
MUST_CHECK enum pyr_err aside_keep(const struct member *member,
                                   int64_t offset,
                                   uint64_t *ret_records,
                                   struct pyr_error *reterr);

/** Return the offset up to which this leader's appends can be acknowledged: the commit offset or,
 * with relaxed acks or unclean elections, what W voters hold. */
int64_t propose_acknowledged_end(const struct member *member);

/** Record in the next checkpoint whether @member uses relaxed acks, if that has changed. */
void haste_look(struct member *member, bool is_stopping);

/** Report to the core which relaxed acks it may send. Returns false if nothing changed. */
bool haste_tell(struct member *member);

/** Return PYR_OK if this replica accepts appends. */
MUST_CHECK enum pyr_err propose_check(const struct member *member, struct pyr_error *reterr);

/** Return PYR_OK if this replica accepts appends and still has its reservation. Otherwise cancel
 * the reservation. */
MUST_CHECK enum pyr_err propose_reserved(struct member *member, struct pyr_error *reterr);

/** Build the batch for @control in the reserved space and append it like member_append(). On error
 * the reserved bytes are restored. */
MUST_CHECK enum pyr_err propose_control(struct member *member,
                                        const struct control *control,
                                        struct member_proposal *ret_proposal,
                                        struct pyr_error *reterr);

/* -- log_start.c -- */

/** Return whether @member, which may be NULL, is the leader and can append a batch of its own
 * now. */
bool member_may_speak(const struct member *member);

/** Return how far toward @wanted the leader may advance the log start now, or 0 if not at all. */
int64_t member_start_limit(struct member *member, int64_t wanted);

/** Advance the log start to the committed start offset, once a snapshot covers it. */
void member_start_step(struct member *member);

/** Return when member_start_step() must be retried. */
uint64_t member_start_due_ns(const struct member *member);

/* -- install_snapshot.c -- */

/** Send peer @number the install-snapshot @message, with the state as of the commit offset. */
void head_send(struct member *member, int32_t number, const struct replica_message *message);

/** Validate the snapshot in @letter against its message. */
MUST_CHECK enum pyr_err head_check(const struct member *member,
                                   const struct member_letter *letter,
                                   struct pyr_error *reterr);

/** Save the snapshot @payload, which passed head_check(), and reset the log to @head. Blocks for a
 * write. Errors are those of partition_restart(). */
MUST_CHECK enum pyr_err head_take(struct member *member,
                                  const struct replica_head *head,
                                  struct bytes payload,
                                  struct pyr_error *reterr);

/* -- repair.c -- */

/** Handle a peer's response with the batches for a damaged range. */
void mend_answer(struct member *member, const struct member_letter *letter);

/** Handle a peer's repair request by starting to read the range. */
void mend_question(struct member *member, const struct member_letter *letter);

/** Advance this replica's repair and any repair request that it is serving. */
void mend_step(struct member *member);

/** Return when mend_step() is next due. */
uint64_t mend_due_ns(const struct member *member);

/** Free all repair state. */
void mend_end(struct member *member);

/* -- snapshot.c -- */

/** Return whether a durable snapshot covers @offset. If not, start writing one if possible. */
bool member_fold_covers(struct member *member, int64_t offset);

/** Record that the durable snapshot is now at @place, which the log has not reached yet. */
void member_fold_await(struct member *member, struct quorum_position place);

/** Rebuild the state from the snapshot or the log start. Blocks. On failure the state is unknown
 * and fold_failure holds the reason. */
void member_fold_build(struct member *member);

/** Rebuild the state or save a snapshot, if either is due. */
void member_fold_step(struct member *member);

/** Return when member_fold_step() is next due. The time may be in the past. */
uint64_t member_fold_due_ns(const struct member *member);

/** Save a final snapshot, if enough has changed. */
void member_fold_stop(struct member *member);

/** Return whether no snapshot is being written. */
bool member_fold_is_quiet(const struct member *member);

/** Free the state and the snapshot writer. */
void member_fold_end(struct member *member);

#endif /* REPLICA_INTERNAL_H */
