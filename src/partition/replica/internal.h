/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replica's private state, and the functions that the files of this directory share. "The core"
 * is the consensus state machine in src/replication.
 *
 * Threads: as in replica.h.
 */
#pragma once

#include "base/assert.h"
#include "base/list.h"
#include "base/mutant.h"
#include "io/io.h"
#include "partition/replica/mirror.h"
#include "partition/replica/replica.h"
#include "partition/shard/internal.h"
#include "partition/shard/throttle.h"
#include "partition/state/state.h"
#include "quorum/commit.h"
#include "record/control.h"
#include "replication/repair_subject.h"
#include "segment/file_write.h"

/* Maximum number of actions (effects) from one consensus step that can be deferred. */
enum { REPLICA_DEFERRED_MAX = 8 };

/* A peer's last message, such as a report that its log is corrupt, counts as out of date after this
 * many election timeouts. */
enum { SILENT_TIMEOUTS = 8 };

/* What has become of a copy of segments from one peer, in the current round of attempts. */
enum copy_result : uint8_t {
    COPY_UNTRIED,
    COPY_FAILED,  /* The peer was silent, or has compacted its log meanwhile. */
    COPY_REFUSED, /* The peer lacks some of the batches. */
};

/* Replication state for one follower; see replicator.c. */
struct follower_stream {
    /* The follower that this state belongs to. Its index in the array of peers cannot identify it,
     * because indexes change with the membership. */
    struct replica_id owner;
    struct cache_cursor cursor; /* Cache position of the last batches sent. */
    /* True if batches were sent to the follower, but the consensus state machine has not been told
     * yet. The next three fields describe those batches. */
    bool is_sent;
    int32_t epoch;
    int64_t offset_end;
    uint64_t bytes;
    struct peer_read *read; /* A running or finished segment read, or NULL. */
    /* The pending message for this follower, if any. It is sent at the end of the event loop
     * iteration, or once its batches are read from disk. */
    struct consensus_message next;
    uint64_t throttled_until_ns; /* The follower is throttled until this time; 0 if it is not. */
    struct throttle_debt debt;
    /* When the last message from the follower arrived, or 0. Only the leader of a compacted log
     * tracks this and the next field. */
    uint64_t heard_ns;
    uint64_t copy_ns; /* When the follower last asked for compacted batches, or 0. */
    /* When this peer last reported that its log is corrupt, or 0. Followers track this too, not
     * only the leader. */
    uint64_t damaged_ns;
    /* The offset up to which this peer has compacted its log, and how many queries for that offset
     * it has left unanswered in a row. Followers track this too, not only the leader. */
    int64_t cleaned_to;
    uint32_t unanswered_count;
    enum copy_result copy_result; /* Of this replica's attempt to repair its log from this peer. */
    struct storage_id present;    /* The replica that the peer's node has last named as its own. */
    /* The last hash that was sent to this peer or compared with its own, and the promised epoch at
     * that time (log_hash.c). */
    int32_t hash_epoch;
    struct consensus_hash hash;
    struct consensus_hash unchecked; /* The follower's hash, until a read can check it. */
};

/* A leader's search for the first offset at which a follower differs; see log_hash.c. */
struct hash_search {
    bool is_running;
    int32_t epoch;
    struct replica_id follower;
    int64_t low;       /* The next query is at or above this offset, */
    int64_t high;      /* and below this one. */
    int64_t equal_end; /* The logs are known to be equal below this offset. */
    int64_t offset;    /* That of the current query, or -1. */
    uint64_t asked_ns;

    /* The responses of the leader and of the follower. */
    struct hash_response {
        bool has_arrived;
        bool is_missing;
        struct consensus_hash hash;
    } responses[2];
};

/* The externally visible status of a replica. */
struct replica_observed {
    int32_t epoch;
    int32_t leader; /* On a follower: the leader's index in the array of peers. */
    bool leads;
    bool is_recovering;
    bool follows;
    int64_t committed;
    int64_t acknowledged;
    struct record_offset start;
    enum pyr_err failure;
};

enum turn_state {
    TURN_NONE,
    TURN_WAITING,
    TURN_GRANTED, /* The replica may now act on its expired timeout, but has not run yet. */
    TURN_RUNNING,
};

/* A shard limits how many replicas may act on an expired timeout at once, for example by starting
 * an election. A turn is one replica's permission to do so. See timeout_queue.c. */
struct replica_turn {
    enum turn_state state;
    /* The replica's last attempt to act on a timeout, such as an election, has not succeeded. It
     * then queues behind the other replicas. */
    bool is_retry;
    struct turn_queue *queue;
    struct list_node link; /* Link in `queue` while the replica waits. */
    uint64_t end_ns;       /* When the replica's permission to act on its timeout expires. */
};

/* The state of a scan of the whole log for corruption. It returns to LOG_CHECK_NONE once no
 * corruption is left. */
enum log_check { LOG_CHECK_NONE, LOG_CHECK_WANTED, LOG_CHECK_STARTED };

/* A replica repairs one corrupt offset at a time, and marks the other corrupt segments for later.
 * This struct summarizes those marks; see damage_queue.c. */
struct damage_queue {
    /* Some segment may be marked as needing a check or a repair. This can be true even while no
     * repair is running. */
    bool has_marks;
    enum log_check check;
    uint32_t gap_segment_count;
};

struct replica {
    struct replica_head head; /* Must be first; see replica_status(). */
    struct partition *partition;
    struct list_node schedule_link; /* Link in the shard's list of replicas to step. */
    /* True if `schedule_link` is in the shard's list of replicas that wait for cache or WAL space,
     * rather than in its list of replicas to run. */
    bool is_blocked;
    struct consensus consensus;
    struct replica_options options;
    struct replica_counts counts;
    struct epoch_row *rows; /* Storage for the leader epoch cache in `consensus`. */
    struct consensus_progress *progress;
    /* The replication state of each peer, in the order of the consensus state machine's peers. */
    struct follower_stream *streams;
    int32_t peers_max;
    /* Segment reads that were started for followers that have since been removed. */
    struct peer_read *orphaned_reads;
    struct quorum_config config;      /* The initial configuration. */
    struct config_history membership; /* The configurations found in the log. */
    /* The value of the counter membership.changes when the consensus state machine was last given
     * the membership configuration. */
    uint64_t configured;
    int64_t catch_up_end; /* The offset that learners must reach to become voters. */
    /* When the leader set `catch_up_end`; 0 if no learner is catching up. */
    uint64_t catch_up_ns;
    struct copy_rates copy_rates;
    struct io_timer timer;
    struct replica_id candidate; /* The last replica that asked for a vote or a pre-vote. */
    struct replica_turn turn;
    /* The replica's status as last reported to the code that opened it. */
    struct replica_observed observed;
    /* On the leader: the highest offset that it may have acknowledged before fsync. */
    int64_t relaxed_ack_max;
    /* The node wants a callback once `awaited_copy_count` voters have the log up to this offset;
     * see replica_await_copies(). */
    int64_t awaited_copies_end;
    /* The node wants a callback once this many voters have the log up to `awaited_copies_end`; 0 if
     * it wants none. */
    int32_t awaited_copy_count;
    struct pyr_error failure;
    bool is_stopping;
    /* True while replica_step() is passing events to the consensus state machine. That step also
     * sends any batches that are queued meanwhile. */
    bool is_processing;
    bool has_reserved; /* Space at the log end is reserved for a batch that a caller is building. */

    /* When the actions in `deferred`, such as appends, began waiting for cache or WAL space. */
    uint64_t deferred_ns;
    uint32_t deferred_first;
    uint32_t deferred_count;
    struct replica_effect deferred[REPLICA_DEFERRED_MAX];
    /* A copy of the received batches whose append is waiting for space, or NULL. */
    uint8_t *deferred_data;
    struct bytes deferred_batches;

    /* Number of queued or running background jobs that read, repair or replace the files of the
     * log. The writes in `saving` and `write` are not counted. */
    uint32_t reads;
    uint32_t streams_busy; /* One bit per follower, set while sending to it has pending work. */
    int64_t timed_end;     /* Leader: the offset whose commit latency is being measured, or 0. */
    uint64_t timed_ns;     /* When the commit latency measurement started. */
    struct replica_read *quorum_reads; /* Quorum reads in progress. */
    uint64_t quorum_read_count;        /* Quorum read requests issued so far. */
    uint32_t quorum_read_skipped;      /* Bit set of the voters that the last read did not need. */
    struct partition_state state;      /* State derived by applying the log. */
    struct snapshot_write *saving;     /* A running or finished snapshot write. */
    struct state_build *build;         /* A rebuild of `state` in progress; see snapshot.c. */
    /* The background file write in progress. It saves either a snapshot from a peer, or a copy of
     * records that are about to be truncated. */
    struct file_write *write;
    /* A truncation after an unclean election first copies the records to quarantine files. This is
     * the offset up to which they have been copied, or 0. */
    int64_t quarantined_end;
    int64_t snapshot_offset; /* Log offset of the last saved state snapshot. */
    /* The log position of a saved snapshot that is ahead of the log. The snapshot cannot be loaded
     * until the log catches up. `snapshot_awaited.end` is 0 if there is no such snapshot. */
    struct quorum_position snapshot_awaited;
    enum pyr_err state_failure; /* Why `state` could not be rebuilt from the log. */
    /* With PYR_ERR_CORRUPT: where the rebuild has met damage, or -1 if it lacks a snapshot. */
    int64_t state_damage;
    uint32_t state_failures; /* Failed attempts in a row to rebuild `state` from the log. */
    uint64_t state_retry_ns;
    /* When the leader next looks for expired producers, as a time of partition_now_ms(). */
    int64_t producers_due_ms;
    /* The memory account (io/budget.h) of the last user whose new producer was refused for lack of
     * memory. */
    uint64_t refused_account;
    uint64_t refused_until_ns;
    struct replica_install *install; /* Copying of segments from peers, or NULL if not running. */
    uint32_t catch_up_turn; /* Selects the source of the next copy that is made to catch up. */
    /* The snapshot is lost, and may have had the newest configuration. The replica takes no part in
     * consensus until it has a peer's snapshot, or knows that there is none. */
    bool is_config_unknown;
    /* No snapshot of the removed batches is available, here or from a peer. The state is then built
     * from what is left of the log. */
    bool forgoes_snapshot;
    /* End offset of the last placeholder batch for lost records that has been reported as
     * corruption (lost_batch.h). */
    int64_t reported_gap_end;
    /* The last peer that sent batches while this replica's configuration was unreadable. It is
     * assumed to be the leader, so it can be asked for a snapshot. */
    struct replica_id presumed_leader;
    int64_t damage;     /* Offset of corrupt log data that needs repair, or -1. */
    uint64_t repair_ns; /* When to start fetching the damaged batches from a peer; see repair.c. */
    /* When to tell the peers again that the log is damaged; 0 until a scan confirms the damage. */
    uint64_t damage_notice_ns;
    /* The last attempt to repair the corruption at offset `damage` was inconclusive: it neither
     * succeeded nor showed that no replica has the data. */
    bool has_repair_failed;
    struct cache_cursor hash_cursor; /* Where log_hash.c last read the write cache. */
    struct hash_search hash_search;
    struct damage_queue damage_queue;
    bool is_shrunk;               /* See replica_set_shrunk(). */
    struct replica_mirror mirror; /* Owner: mirror.c. Checks the segment files. */
    struct replica_repair *repair;
    struct replica_loss *loss; /* Damage that no replica can repair, or NULL; see loss.c. */
    /* The transactions that were aborted because their markers may be among corrupt records. They
     * are reported to the operator once those records have been removed from the log. */
    struct segment_txn_list unreported_aborts;
    /* List of local segment reads on behalf of other replicas, at most one for each. They serve
     * peers that are repairing their logs, and observers (non-member replicas). */
    struct peer_read *repair_sources;
    /* The throttle delays further reads for peers that copy segments until this time. */
    uint64_t copy_throttled_until_ns;
    uint64_t start_retry_ns; /* When to retry advancing the log start, or UINT64_MAX. */
    /* On the leader: when it began waiting for the slowest voter in order to advance the log start
     * offset; 0 if it is not waiting. */
    uint64_t start_waits_ns;
    int64_t leader_start; /* The leader's log start offset; see replica_follow_start(). */
    /* On the leader: when compaction began waiting for a lagging follower to replicate the records
     * to be compacted, or 0 if it is not waiting. The next field counts how many such waits in a
     * row have timed out. */
    uint64_t compaction_waits_ns;
    uint32_t compaction_waits_expired;
    uint64_t compaction_query_ns; /* When the peers were last asked how far they have compacted. */
};

/* -- replica.c -- */

/** Pass @event to the consensus state machine, and carry out the actions that it requests. */
void replica_dispatch(struct replica *replica, struct consensus_event event);

/** Pass the peer message @msg and its batches to the consensus state machine, and carry out the
 * actions that it requests. */
void replica_dispatch_message(struct replica *replica, const struct peer_msg *msg);

/** Tell the consensus state machine about the leader's new appends and the newest membership
 * configuration, if it does not know them yet. */
void replica_sync_core(struct replica *replica);

/** Call after the consensus state machine has handled an event. Schedules @replica to run, and
 * calls options.changed if its status has changed. */
void replica_after_event(struct replica *replica);

/** Mark @replica as failed with @error. It permanently stops taking part in replication. */
void replica_fail(struct replica *replica, const struct pyr_error *error);

/* -- scheduler.c -- */

/** Schedule @replica, which waits for cache or WAL space, to try again. */
void replica_schedule_retry(struct replica *replica);

/** Ask the node for the latest heartbeat times, and pass newer ones to the consensus state machine.
 * Does nothing while the state machine cannot accept events. */
void replica_poll_heartbeats(struct replica *replica);

/** Call options.changed if the replica's role, offsets or health (struct replica_observed) have
 * changed since the last call. */
void replica_notify_owner(struct replica *replica);

/** Return the monotonic time. */
static inline uint64_t replica_now_ns(const struct replica *replica)
{
    return io_now_mono_ns(replica->partition->shard->io);
}

/** Return whether a peer's last message, which arrived at @heard_ns, is less than SILENT_TIMEOUTS
 * election timeouts old. @heard_ns is 0 if there was no message. */
static inline bool replica_is_recent(const struct replica *replica, uint64_t heard_ns)
{
    return heard_ns > 0 &&
           replica_now_ns(replica) < heard_ns + SILENT_TIMEOUTS * replica->consensus.timeout_ns;
}

/** Return whether actions that the consensus state machine has requested (effects) are waiting for
 * cache or WAL space. */
static inline bool replica_has_deferred(const struct replica *replica)
{
    return replica->deferred_count > 0;
}

/** Return whether the first action that is waiting for cache or WAL space is an append. */
static inline bool replica_has_deferred_append(const struct replica *replica)
{
    return replica_has_deferred(replica) &&
           replica->deferred[replica->deferred_first].kind == CONSENSUS_EFFECT_APPEND;
}

/** Return whether the consensus state machine can accept an event now. If not, callers drop events
 * that are safe to lose, such as heartbeats. */
static inline bool replica_accepts_events(const struct replica *replica)
{
    return replica->failure.code == PYR_OK && !replica_has_deferred(replica) &&
           !replica->is_stopping && !replica->is_config_unknown;
}

/* -- timeout_queue.c -- */

/** A shard limits how many replicas may act on an expired timeout at once (timeout_queue.c). Return
 * whether @replica has that permission (a turn), is waiting for it, or had it for an attempt that
 * has not succeeded yet. */
static inline bool replica_has_turn(const struct replica *replica)
{
    return replica->turn.state != TURN_NONE || replica->turn.is_retry;
}

/** Ask for permission (a turn) to act on the expired consensus timeout of @replica; a shard limits
 * how many replicas do so at once. If this returns false, the replica is queued, and is stepped
 * when its turn comes. @replica must not be queued already. */
bool turn_take(struct replica *replica, uint64_t now_ns);

/** Call at the end of a step of @replica. Releases its turn, the permission to act on a consensus
 * timeout, if it no longer needs it. @is_asleep says that the replica is idle and has extended its
 * timer. */
void turn_update(struct replica *replica, bool is_asleep);

/** Give up the permission of @replica to act on an expired timeout, or its place in the queue for
 * that permission (timeout_queue.c). A permission that is given up goes to the next waiting
 * replica. */
void turn_release(struct replica *replica);

/* -- peer_acks.c -- */

/** Store in @partition a copy of @peer_acks, the encoded log positions that its peers have
 * acknowledged. */
void peer_acks_store(struct partition *partition, struct bytes peer_acks);

/** Copy the log positions that peers have acknowledged to @replica into its struct partition, to be
 * saved in the WAL and the checkpoint. */
void peer_acks_collect(struct replica *replica);

/** Give the consensus state machine the log positions that peers had acknowledged before the last
 * restart. */
void peer_acks_restore(struct replica *replica);

/* -- epoch_cache.c -- */

/** Return how many entries to allocate at first for the leader epoch cache of @partition. */
uint32_t replica_epochs_count(const struct partition *partition);

/** Return the offset and epoch at which the first remaining segment of @partition starts.
 * Everything before that point was committed, and has been deleted. */
struct quorum_position replica_first_position(const struct partition *partition);

/** Fill @table with the leader epochs of @partition. @table must have space for
 * replica_epochs_count() entries. */
void replica_epochs_fill(const struct partition *partition, struct epoch_table *table);

/** Make space in the leader epoch cache for the epochs that one consensus step can add. This first
 * drops the epochs of deleted records, and then enlarges the cache if necessary. If memory is
 * short, the replica cannot enter a new epoch until a later call succeeds. */
void replica_epochs_grow(struct replica *replica);

/** Update the consensus state machine after the segments have changed: drop the old leader epochs
 * that the segments no longer list, and record where the compacted segments end. */
void replica_epochs_follow_segments(struct replica *replica);

/** Make space in the leader epoch cache for the @count epochs of segments that were copied from
 * peers. Returns false if out of memory. */
bool replica_epochs_reserve(struct replica *replica, uint32_t count);

/* -- reconfigure.c -- */

/** Start using the configuration that was read from the log at startup. Set is_config_unknown
 * instead if the snapshot is lost and a peer could supply one. Errors are those of replica_open(),
 * and leave the configuration unknown. */
enum pyr_err config_open(struct replica *replica, struct pyr_error *reterr);

/** Return whether @replica is the only member of its log. */
static inline bool replica_is_only_copy(const struct replica *replica)
{
    return segment_log_is_only_copy(replica->partition->segments);
}

/** Allocate memory for the configurations (voters and learners) in the received @batches. Returns
 * PYR_ERR_BUSY on failure. */
enum pyr_err config_admit(struct replica *replica, struct bytes batches, struct pyr_error *reterr);

/** Return whether the log has a membership configuration that the consensus state machine does not
 * know yet, and can accept now. */
static inline bool config_has_changed(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(replica->configured <= replica->membership.changes);

    bool has_changed = replica->configured != replica->membership.changes ||
                       (consensus->queries_removed_voters && !consensus->rollback.is_checking);
    return has_changed && !replica_has_deferred(replica) && consensus->role != CONSENSUS_STOPPED;
}

/** Return the event that passes the newest membership configuration to the consensus state machine,
 * and mark the configuration as passed. */
struct consensus_event config_event(struct replica *replica);

/** End joint consensus by appending the new membership configuration on its own. If the append
 * fails, the consensus state machine requests it again later. */
void config_finish_change(struct replica *replica);

/** Allocate the memory that @replica needs to adopt the membership configuration @row, so that
 * adopting it cannot fail. Returns PYR_ERR_BUSY if out of memory. */
enum pyr_err config_reserve(struct replica *replica,
                            const struct config_history_row *row,
                            struct pyr_error *reterr);

/* -- effects.c -- */

/** Carry out, in order, the actions that the last step of the consensus state machine has
 * requested. @batches are those of the message that it handled. If an action lacks cache or WAL
 * space, that action and all later ones are saved for effects_resume(). */
void effects_run(struct replica *replica, struct bytes batches);

/** Retry the consensus actions that are waiting for cache or WAL space. */
void effects_resume(struct replica *replica);

/** Advance the commit offset toward @committed while an append is waiting for cache or WAL space.
 * @committed comes from a heartbeat of peer @number, the leader of @epoch. Committed batches can be
 * flushed, which frees space for the append. */
void effects_commit(struct replica *replica, int32_t number, int32_t epoch, int64_t committed);

/** Return when to give up on an append that is waiting for cache or WAL space, or UINT64_MAX if no
 * append is waiting. */
uint64_t effects_deadline_ns(const struct replica *replica);

/** Give up on an APPEND message that is waiting for cache or WAL space, if there is one. The
 * batches that were already appended stay, and the leader resends the rest. */
void effects_abandon_append(struct replica *replica);

/** Discard the consensus actions that are waiting for cache or WAL space. */
void effects_drop(struct replica *replica);

/** Send @message with @batches to @to, which need not be a known peer. */
void replica_send_to(struct replica *replica,
                     const struct replica_id *to,
                     const struct consensus_message *message,
                     struct bytes batches);

/* -- replicator.c -- */

/** Queue the batches that the consensus state machine asks for in @effect. They are sent to the
 * follower at the end of this event loop iteration. */
void replicator_queue(struct replica *replica, const struct replica_effect *effect);

/** Send queued batches to the followers that may receive them now, and report that to the consensus
 * state machine. Returns false if there was nothing to report. Call this until it returns false. */
bool replicator_send(struct replica *replica);

/** Sample the leader's commit latency. The shard uses the samples to throttle sends to followers
 * that are catching up. */
void replicator_sample_latency(struct replica *replica);

/** Apply the copy rate limit of the learner on @node, which has just been sent @bytes. Return the
 * time at which it may be sent more, or 0 if its rate is unlimited. */
uint64_t replicator_next_copy_ns(const struct replica *replica, struct node_id node, size_t bytes);

/** Call when the rate limits for copying the log to learners change to @rates. Under its old limit,
 * the learner on @node may be sent nothing until @due_ns. Return the new end of that pause, which
 * is earlier if the limit has risen. */
uint64_t replicator_rescale_ns(const struct replica *replica,
                               struct node_id node,
                               uint64_t due_ns,
                               const struct copy_rates *rates);

/** Return when the next throttled follower may be sent more, or UINT64_MAX. */
uint64_t replicator_due_ns(const struct replica *replica);

/** Reorder the per-follower state to match the new peer indexes after a membership change. */
void replicator_renumber(struct replica *replica);

/** Free the completed log reads that were started for followers that have since been removed. */
void replicator_free_orphaned_reads(struct replica *replica);

/* -- observers.c -- */

/** Return whether @replica is the leader, and @id is an observer: a replica that follows the log
 * without being a voter or a learner. */
bool observer_is_served(const struct replica *replica, const struct replica_id *id);

/** Send the observer (non-member replica) @to the committed batches from offset @next on, or a
 * snapshot if they were deleted. @next must not exceed the commit offset. */
void observer_send(struct replica *replica, const struct replica_id *to, int64_t next);

/** Send the batches that the finished segment @read has fetched for an observer (a non-member
 * replica). */
void observer_on_read(struct replica *replica, struct peer_read *read);

/** Handle @msg, an APPEND response from an observer (a non-member replica), by sending it the next
 * batches that it needs. */
void observer_on_response(struct replica *replica, const struct peer_msg *msg);

/* -- read_index.c -- */

/** Pass @msg to the quorum reads in progress if it reports a log end. */
void replica_read_on_response(struct replica *replica, const struct peer_msg *msg);

/* -- propose.c, relaxed_ack.c and quarantine_tail.c -- */

/** Call before truncating the log at @offset. If the topic allows unclean elections, copy the
 * records past @offset to the quarantine directory and count them; see quarantine_tail.c. On a
 * shard that is serving requests, the files are written in the background: this returns
 * PYR_ERR_BUSY meanwhile, and the caller must repeat the call. */
enum pyr_err quarantine_tail(struct replica *replica,
                             int64_t offset,
                             uint64_t *ret_records,
                             struct pyr_error *reterr);

/** Return the offset up to which this leader may acknowledge appends: the commit offset or, with
 * acks before fsync or unclean elections, the offset that a write quorum holds. */
int64_t propose_acknowledged_end(const struct replica *replica);

/** Return the offset up to which a write quorum holds the log in memory, or QUORUM_END_UNKNOWN if
 * this replica has no uncommitted writes that it may acknowledge before fsync. */
static inline int64_t relaxed_ack_quorum_end(const struct consensus *consensus)
{
    return consensus->buffered > consensus->committed ? consensus_quorum_buffered_offset(consensus)
                                                      : QUORUM_END_UNKNOWN;
}

/** Make the next checkpoint record whether @replica may acknowledge writes before fsync.
 * @is_stopping announces a clean shutdown, which clears that flag. */
void relaxed_ack_update(struct replica *replica, bool is_stopping);

/** If the sync policy allows acknowledgements before fsync, tell the consensus state machine how
 * much of the log this replica holds in memory. Returns false if there is nothing new to report. */
bool relaxed_ack_report(struct replica *replica);

/** Return PYR_OK if this replica accepts appends. */
enum pyr_err propose_check(const struct replica *replica, struct pyr_error *reterr);

/** Return PYR_OK if this replica accepts appends and still holds the cache space that
 * replica_reserve() set aside for its next batch. Otherwise release that space. */
enum pyr_err propose_reserved(struct replica *replica, struct pyr_error *reterr);

/** Encode @control as a control batch and append it like replica_append(). The caller must have
 * reserved space for one batch in the write cache, and the control batch is built there. The caller
 * may already have put a batch of its own in that space, so on error those bytes are restored. */
enum pyr_err propose_control(struct replica *replica,
                             const struct control *control,
                             struct replica_proposal *ret_proposal,
                             struct pyr_error *reterr);

/** Like propose_control(), but reserve the space first. */
enum pyr_err propose_new_control(struct replica *replica,
                                 const struct control *control,
                                 struct replica_proposal *ret_proposal,
                                 struct pyr_error *reterr);

/* -- producer_memory.c -- */

/** Return whether the memory budget lets the leader store the producer state for @batch, which has
 * passed validation. */
bool replica_admit_batch(struct replica *replica, const struct batch_sequence *batch);

/** Return whether the memory budget lets the leader store a transaction marker of producer @id. The
 * marker of a known producer is always admitted. *@account is the memory account (io/budget.h) of
 * the transaction's owner; if it cannot pay, it is replaced with a shared account. */
bool replica_admit_marker(struct replica *replica, int64_t id, uint64_t *account);

/** On the leader, append the control batches that make all replicas forget idle producers, if any
 * are due. Does nothing if @replica is NULL or does not lead. */
void replica_expire_producers(struct replica *replica);

/** Return when replica_expire_producers() must run next, as a time of partition_now_ms(), or
 * INT64_MAX if it need not run. */
int64_t replica_producers_due_ms(const struct replica *replica);

/* -- log_hash.c -- */

/** Return the hash that this follower sends to the peer @leader with @ack. */
struct consensus_hash log_hash_for_ack(struct replica *replica,
                                       int32_t leader,
                                       const struct consensus_append_response *ack);

/** Return false if the APPEND_RESPONSE @msg must be dropped, because its hash is not the
 * leader's. */
bool log_hash_admits_ack(struct replica *replica, const struct peer_msg *msg);

/** Return whether the batches from @offset for @peer must come from the segments, so that
 * log_hash_admits_read() can check the follower's hash. */
bool log_hash_needs_read(const struct replica *replica, int32_t peer, int64_t offset);

/** Return false if the batches of @read must not be sent to @peer, because they show that its last
 * hash was not the leader's. */
bool log_hash_admits_read(struct replica *replica, int32_t peer, const struct peer_read *read);

/** Return the hash after the last batch that ends at or before @offset, which must be at or past
 * the end of the segments. */
struct consensus_hash log_hash_in_cache(struct replica *replica, int64_t offset);

/** Get the hash before the batches of the finished @read. Returns false if it is not known. */
bool log_hash_before_read(const struct peer_read *read, struct consensus_hash *ret_hash);

/** Handle @msg, a response to a request for a hash. */
void log_hash_on_response(struct replica *replica, const struct peer_msg *msg);

/** Advance the running search for a divergence. Returns whether it has dispatched an event. */
bool log_hash_search_step(struct replica *replica);

/* -- log_start.c -- */

/** Return whether @replica is the leader and can append a control batch now. Returns false if
 * @replica is NULL. */
bool replica_can_propose(const struct replica *replica);

/** Return how far toward @wanted the leader may advance the log start now, or 0 if not at all. */
int64_t replica_start_limit(struct replica *replica, int64_t wanted);

/** Advance the local log start offset to the one in the newest committed control batch that sets
 * it. The offset does not advance until a saved snapshot covers the records to be deleted. */
void replica_start_step(struct replica *replica);

/* -- compaction_limit.c -- */

/** Handle @msg, in which a peer either asks how far this replica has compacted its log, or answers
 * that question. */
void compaction_on_progress(struct replica *replica, const struct peer_msg *msg);

/* -- install_snapshot.c -- */

/** Send the INSTALL_SNAPSHOT @message to @to, with a snapshot of the replica's state as of the
 * commit offset. @copy_ns is when @to last asked for compacted batches, or 0; nothing is sent while
 * @to is busy copying them. */
void install_snapshot_send(struct replica *replica,
                           const struct replica_id *to,
                           uint64_t copy_ns,
                           const struct consensus_message *message);

/** Check that the snapshot in the payload of @msg is valid and agrees with the message's fields. */
enum pyr_err install_snapshot_check(const struct replica *replica,
                                    const struct peer_msg *msg,
                                    struct pyr_error *reterr);

/** Save the snapshot @payload, which passed install_snapshot_check(), and reset the log to the
 * offset and epoch in @head, the leader's INSTALL_SNAPSHOT message. Returns PYR_ERR_BUSY while
 * files are being written in the background; the caller must then repeat the call. Other errors are
 * those of partition_reset(), and PYR_ERR_IO. */
enum pyr_err install_snapshot_apply(struct replica *replica,
                                    const struct consensus_install_snapshot *head,
                                    struct bytes payload,
                                    struct pyr_error *reterr);

/* -- install_segments.c -- */

/** Start or continue copying the segments that the INSTALL_SNAPSHOT message @msg lists. Returns
 * true if @msg may be passed to the consensus state machine now, because no copy is needed or
 * because the copy is complete. In the second case, the position in @msg is set to the end of the
 * copied segments. */
bool install_on_offer(struct replica *replica, struct peer_msg *msg);

/** Start repairing a damaged segment by copying from one other replica. The copy replaces the log
 * from its start through the damaged segment, and also any later segments that have been compacted.
 * Its source is the peer @preferred, unless that is QUORUM_NO_MEMBER or was tried in this round.
 * A sole replica copies itself. Returns false if the repair cannot start now. */
bool install_start_repair(struct replica *replica, int32_t preferred);

/** Return whether every peer has refused a copy in this round, because it lacks some batches. */
bool install_is_refused(const struct replica *replica);

/** End the round of copies, so that each peer may be tried again. */
void install_end_round(struct replica *replica);

/** Handle @msg, a peer's response to a request for batches, by writing the batches to the new
 * segments that are being copied. */
void install_on_batches(struct replica *replica, const struct peer_msg *msg);

/** Start a background job that saves @snapshot and durably records that the log must switch to the
 * segments copied from peers. Returns false if out of memory. */
bool install_commit(struct replica *replica, struct bytes snapshot);

/** Make the log use the segments that were copied from peers. Call this after install_commit().
 * Returns PYR_ERR_BUSY if the switch has not finished yet, or PYR_ERR_IO. */
enum pyr_err install_apply(struct replica *replica, struct pyr_error *reterr);

/** Return whether @replica is copying segments from peers, and its log has not switched to them
 * yet. */
bool install_is_copying(const struct replica *replica);

/** Return whether @replica is in the middle of replacing its segments with copies from peers: the
 * replacement has begun on disk, but the log in memory does not use the copies yet. */
bool install_is_committing(const struct replica *replica);

/** Take the next step in copying segments from peers and switching to them, if a copy is in
 * progress. */
void install_step(struct replica *replica);

/** Call when the rate limits for copying the log to learners change to @rates. If this replica is
 * copying segments and its limit rises, shorten the pause before its next request. */
void install_on_rate_change(struct replica *replica, const struct copy_rates *rates);

/** Return when the copying of segments from peers must next be advanced with install_step(). */
uint64_t install_due_ns(const struct replica *replica);

/** Free the state of any segment copy in progress (replica->install). If the log has not switched
 * to the copied segments yet, remove install.state so that recovery does not switch either. May
 * block. */
void install_free(struct replica *replica);

/** Call when @replica stops. Cancels a pending switch to segments copied from peers, unless the
 * renaming of the files has begun. */
void install_stop(struct replica *replica);

/* -- damage_queue.c -- */

/** Queue the suspected damage at log @offset for examination and repair. The caller must schedule
 * @replica. */
void damage_queue_add(struct replica *replica, int64_t offset);

/** Record that the corrupt batch at @offset cannot be repaired from any replica. It must be the
 * first such batch of its segment. */
void damage_queue_add_gap(struct replica *replica, int64_t offset);

/** Select the next corrupt offset for @replica to repair. Call this once the corruption at the
 * current offset (replica->damage) has been repaired, or its segment has been marked for a later
 * attempt. */
void damage_queue_next(struct replica *replica);

/** Take over the damage that is known when @replica opens. */
void damage_queue_init(struct replica *replica);

/** If @replica is not repairing anything and more damage is queued, select the next damaged
 * offset. */
void damage_queue_step(struct replica *replica);

/* -- damage_report.c -- */

/** Handle the segment @info, whose files a check has found intact.
 * @was_repaired says that the check has restored one of its files. */
void repair_on_intact_segment(struct replica *replica,
                              const struct segment_info *info,
                              bool was_repaired);

/** Record that the segments below @offset_end were replaced with freshly written ones, so
 * corruption in that range no longer needs repair. */
void repair_on_install(struct replica *replica, int64_t offset_end);

/** Count a failed repair, schedule a retry, and call options.changed. */
void repair_record_failure(struct replica *replica);

/** Record a successful repair, because the damaged segment has been rewritten without its damaged
 * batches. */
void repair_on_rewrite(struct replica *replica);

/* -- repair.c -- */

/** Take the next step in repairing this replica's damaged data, and answer the repair requests of
 * peers whose reads have finished. */
void repair_step(struct replica *replica);

/** Return the committed log start offset. A repair needs no batch below it, and the peers may have
 * deleted those. The local log may start earlier, because a gap can keep it from saving a snapshot
 * (STR-2). */
int64_t repair_needed_start(const struct replica *replica);

/** Return when repair_step() is next due. */
uint64_t repair_due_ns(const struct replica *replica);

/** Free all repair state. */
void repair_free(struct replica *replica);

/* -- repair_fetch.c -- */

/** Return whether @id is on the same node as @replica. */
static inline bool replica_is_self(const struct replica *replica, const struct replica_id *id)
{
    return node_id_equal(id->node, replica->consensus.self.from.node);
}

/** Send a request for the batches in @range to the replica @to. If @to is this replica itself, the
 * request is served from the local log; install_segments.c uses this. */
void repair_send_request(struct replica *replica,
                         const struct replica_id *to,
                         struct consensus_repair range);

/** Handle @msg, a response to a REPAIR message of any subject. */
void repair_on_response(struct replica *replica, const struct peer_msg *msg);

/* -- repair_source.c -- */

/** Prepare a segment read of @offset to @offset_end for the peer @to, which will get the batches in
 * @message. The caller must start the read with peer_read_start(). Returns NULL if a read for @to
 * is already in progress, or if no read is possible now. */
struct peer_read *repair_source_add(struct replica *replica,
                                    const struct replica_id *to,
                                    const struct consensus_message *message,
                                    int64_t offset,
                                    int64_t offset_end);

/** Handle @msg, a REPAIR message of any subject. */
void repair_on_request(struct replica *replica, const struct peer_msg *msg);

/** Answer each peer's request for repair data whose local segment read has finished. */
void repair_source_step(struct replica *replica);

/* -- shrink.c -- */

/** Handle @msg, with which a node says which replica it has. */
void shrink_on_presence(struct replica *replica, const struct peer_msg *msg);

/* -- loss.c -- */

/** Start to treat the corrupt records at @offset as lost (loss.c). Call this once a scan has
 * confirmed the corruption and no peer can repair it. */
void loss_on_damage(struct replica *replica, int64_t offset);

/** Return whether @replica already knows that the corrupt records at @offset cannot be repaired,
 * and its count of those records is still valid. */
bool loss_is_measured(const struct replica *replica, int64_t offset);

/** Return whether @replica is counting lost records or removing them from their segment. No repair
 * may run meanwhile. */
bool loss_is_busy(const struct replica *replica);

/** Like loss_is_busy(), but false until the measurement has begun to read the segment. */
bool loss_uses_files(const struct replica *replica);

/** Take the next step in handling damage that no replica can repair, if there is any: count the
 * lost records, or rewrite their segment. */
void loss_step(struct replica *replica);

/** Return whether an operator has given up one or more unrepairable records of @replica (with
 * `topic accept-loss` or the setting storage.accept_loss), and the rewrite that removes them from
 * their segment has not started yet. */
bool loss_is_accepted(const struct replica *replica);

/** Fail with PYR_ERR_CORRUPT if the outcome of the last transaction of @producer_id is unknown,
 * because its marker may be among corrupt batches that could not be read. */
enum pyr_err loss_check_producer(const struct replica *replica,
                                 int64_t producer_id,
                                 struct pyr_error *reterr);

/** Return when loss_step(), which handles corruption that no replica can repair, must run next, or
 * UINT64_MAX. */
uint64_t loss_due_ns(const struct replica *replica);

/** Free the state for handling lost records, if @replica has any. Its background job must have
 * ended. */
void loss_free(struct replica *replica);

/* -- snapshot.c -- */

/** Return the first offset from which the log can be replayed: no batch from there on has been
 * deleted or compacted. A replica that has to forgo a snapshot replays compacted batches too. */
int64_t replica_replay_start(const struct replica *replica);

/** Return whether the saved snapshot of the replica's state covers the log up to @offset. If not,
 * start writing a new snapshot if possible. */
bool replica_snapshot_covers(struct replica *replica, int64_t offset);

/** Record that the snapshot on disk is at @position, beyond the end of the local log. The
 * replica cannot load the snapshot until its log has caught up to @position. */
void replica_snapshot_await(struct replica *replica, struct quorum_position position);

/** Rebuild the state derived from the log (such as producer sequences), from the snapshot or the
 * log start. Returns false while a disk read is in progress; the caller must then call again later.
 * On failure the state is unknown and state_failure holds the reason. */
bool replica_state_build(struct replica *replica);

/** Return when replica_state_build() may be called next. It never runs while the replica writes a
 * file, which may be the snapshot that it reads. The end of the write wakes the replica. */
uint64_t replica_build_due_ns(const struct replica *replica);

/** Cancel a replica_state_build() that is in progress, if any. Waits for its current disk read. */
void replica_state_cancel_build(struct replica *replica);

/** Return whether damage keeps @replica from building its state. */
bool replica_state_is_blocked(const struct replica *replica);

/** Return PYR_OK if @replica has its state, or else why not. PYR_ERR_BUSY: it soon will. */
enum pyr_err replica_check_state(const struct replica *replica, struct pyr_error *reterr);

/** Start the build of the state over now, because the damage that has blocked it is gone. */
void replica_state_rebuild(struct replica *replica);

/** Return whether the state of @replica is certain enough to be saved or sent to a peer (LOS-3). */
bool replica_may_snapshot(const struct replica *replica);

/** Encode a snapshot of the state that @replica derives from its log; see partition_state_encode().
 * Requires replica_may_snapshot(). */
uint8_t *replica_snapshot_encode(const struct replica *replica,
                                 bool is_for_peer,
                                 size_t *ret_count);

/** Start or continue replacing the local snapshot file with @snapshot, which came from a peer. The
 * results are those of file_write_poll(). */
enum pyr_err replica_snapshot_write(struct replica *replica,
                                    struct bytes snapshot,
                                    struct pyr_error *reterr);

/** Rebuild the state derived from the log if it is not loaded, and save a snapshot of it if enough
 * has been appended since the last one. */
void replica_state_step(struct replica *replica);

/** Return when replica_state_step() is next due. The time may be in the past. */
uint64_t replica_state_due_ns(const struct replica *replica);

/** For a checkpoint or a shutdown, start saving a snapshot of the state derived from the log, if
 * enough has changed. */
void replica_state_save(struct replica *replica);

/** Return whether no snapshot is being written. */
bool replica_snapshot_is_idle(const struct replica *replica);

/** Free the state that @replica derives from its log (such as producer state), and the buffer of
 * any finished snapshot write. */
void replica_state_free(struct replica *replica);
