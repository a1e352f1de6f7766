/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replica: connects the consensus state machine ("the core", src/replication) to a partition's
 * log.
 *
 * The core makes decisions and does no I/O; the partition does I/O and makes no decisions. The
 * replica passes peer messages, timeouts and I/O completions to the core as events, and carries out
 * the actions that the core requests (effects) in order.
 *
 * If the cache or the WAL has no space for an effect, that effect and the later ones wait.
 * Meanwhile the core is told only that writes have become durable. So the backlog never exceeds the
 * effects of one event and the batches of one message.
 *
 * Call replica_open(), then shard_replicas_step() after each shard_step(), and replica_close()
 * before closing the shard. A replica fails permanently if an effect fails, or if a leader asks the
 * replica to truncate committed data.
 *
 * Invariants:
 *   MEM-1  the consensus state machine tracks where the log ends, in its table of epochs. That
 *          offset equals the real log end, with two exceptions. First, a log change that the state
 *          machine requested may still be pending. Second, a leader may have appends that it has
 *          not yet reported to the state machine; it reports them before any other event
 *   MEM-2  a replica never reports records as durable if they are about to be truncated from its
 *          log
 *   MEM-3  all batches of a message are validated before the consensus core sees it
 *   MEM-4  a replica that has pending work will always be run again: it is either on its shard's
 *          list of replicas to run, or has a timer set
 *   MEM-5  once a node has replied to a heartbeat from a log's leader, its replica of that log
 *          processes the heartbeat before it handles any vote request
 *   MEM-6  the replica passes the newest membership configuration in its log to the consensus state
 *          machine before it passes any other event
 *   MEM-7  a replica becomes a voter only after it has caught up. A membership change starts only
 *          if enough voters of the new configuration have caught up to commit records and to elect
 *          a leader
 *
 * Threads: only the thread that owns the shard. See docs/internals/replication.md.
 */
#pragma once

#include "partition/log/partition.h"
#include "partition/replica/status.h"
#include "partition/state/conditions.h"
#include "quorum/copy_rates.h"
#include "replication/consensus.h"
#include "replication/quorum_read.h"
#include "segment/repair/gap_repair.h"

struct replica;
struct partition_state;

/* Default time for which the leader delays advancing the log start offset while a lagging voter
 * still needs the old records. These 15 minutes are enough to restart, repair or replace a node by
 * hand. They are also short enough not to fill the disk, provided that it has space for another
 * hour of writes. */
#define START_WAIT_NS UINT64_C(900000000000)

/* A message between replicas. Its contents are valid only until the function that receives it
 * returns. */
struct peer_msg {
    struct consensus_envelope envelope;
    struct consensus_message message;
    struct bytes batches; /* For APPEND: whole batches, exactly as stored in the log. */
};

/* REPLICA_ELECTION_TURNS limits how many of a shard's replicas may at the same time run an
 * election, or ask their peers at startup whether they have lost writes. REPLICA_LEADER_TURNS
 * limits how many leaders may run their periodic quorum check at the same time. See
 * timeout_queue.c. */
enum { REPLICA_ELECTION_TURNS = 128, REPLICA_LEADER_TURNS = 512 };

struct replica_options {
    /* The log's initial membership, identical on all replicas including those added later. It
     * applies until a membership change is appended to the log. The replica makes its own copy. */
    const struct quorum_config *config;
    struct replica_id self;
    uint64_t incarnation; /* Number of times that this node has started. */
    uint64_t boot_id;     /* Identifies this start of the process. */
    uint64_t timeout_ns;  /* The minimum election timeout. */
    /* Extra time, beyond the election timeout, for which a leader tolerates silent followers or a
     * slow disk before it steps down. */
    uint64_t leader_grace_ns;
    uint64_t seed;
    /* The longest that the leader waits for the slowest voter to copy old records before the leader
     * advances the log start offset past them. 0 means START_WAIT_NS. */
    uint64_t start_wait_ns;
    uint64_t snapshot_interval_bytes; /* Bytes appended between snapshots; 0 means the default. */
    /* True if the cluster has other nodes. They may hold replicas of this log even if the local
     * disk lists none, since the disk may have been restored from an old backup
     * (replication/rollback_check.c). */
    bool has_peers;
    /* As the leader, also serve replicas that the configuration does not list (observers.c). */
    bool has_observers;
    /* True if this replica's elections are exempt from the shard's limit on concurrent
     * elections. */
    bool is_urgent;
    /** Send @msg to @to; delivery is not guaranteed. Must not call back into any replica of this
     * shard. */
    void (*send)(void *ctx, const struct replica_id *to, const struct peer_msg *msg);
    void *ctx;

    /* The next three callbacks are optional and, like send, must not call into any replica of this
     * shard. See "Heartbeats" below. */

    /** Return the local time of the latest heartbeat in which @leader said that it leads this log
     * in @epoch, or 0 if there was none. */
    uint64_t (*last_heartbeat_ns)(void *ctx, const struct replica_id *leader, int32_t epoch);
    /** Return the local send time of the latest heartbeat that @voter confirmed for this log and
     * @epoch, or 0. */
    uint64_t (*confirmed_ns)(void *ctx, const struct replica_id *voter, int32_t epoch);
    /** Called when replica_leads(), replica_follows(), replica_health(), the log start, the commit
     * offset or the acknowledged offset changes, so that the code that opened the replica need not
     * poll it. */
    void (*changed)(void *ctx);
    /** Optional. Return true if the code that hosts this replica will wake it as soon as a peer
     * node's heartbeats stop. An idle replica then need not check for failed peers often, and uses
     * much longer timers. */
    bool (*is_watched)(void *ctx);
    /** Return true if the node that hosts @member has stopped sending heartbeats. The code that
     * opened this replica must wake it when they resume. This callback is required if `is_watched`
     * or `leader_grace_ns` is set. */
    bool (*is_down)(void *ctx, const struct replica_id *member);
    /** Optional. Return whether the node of @member is up and has space for more records. */
    bool (*can_catch_up)(void *ctx, const struct replica_id *member);
    /** Optional. Return another node that probably has a replica of this log, or node 0 if there is
     * none. Calls with successive values of @turn cycle through all such nodes. A replica whose
     * membership configuration is corrupt uses this to find peers to repair from. */
    struct node_id (*other_node)(void *ctx, uint64_t turn);
};

/* Counters since the replica was opened. */
struct replica_counts {
    uint64_t steps;
    uint64_t truncations;
    /* Records that an unclean election truncated, and that were saved to a separate file. */
    uint64_t records_quarantined;
    uint64_t resets;   /* Resets of this log from a leader's snapshot. */
    uint64_t installs; /* Times that segments copied from peers replaced the local ones. */
    uint64_t installs_abandoned;
    uint64_t gap_closures; /* Times that a segment has ceased to have gaps, for whatever reason. */
    uint64_t appends;      /* Replication messages from a leader whose batches were appended. */
    uint64_t epoch_starts;
    uint64_t batch_msgs_sent; /* Messages sent with batches. */
    uint64_t throttles;       /* Times that a lagging follower was throttled. */
    uint64_t msgs_bad;        /* Messages rejected as invalid. */
    uint64_t deferrals; /* Consensus steps whose actions had to wait for cache or WAL space. */
    uint64_t segment_reads;
    uint64_t segment_read_errors;
    uint64_t repairs; /* Damaged ranges repaired. */
    /* Times that unrepairable, corrupt records were removed from the log. Each time also counts in
     * `repairs`. */
    uint64_t losses;
    /* Times that this replica became the leader of an internal topic whose newest records may have
     * been lost. Such records may have been committed, but the voters that stored them no longer
     * have them. */
    uint64_t lost_ends;
    /* Times that the producer state and fencing token of a trimmed or compacted log were built
     * without a snapshot, and so without the effects of the removed batches. */
    uint64_t states_lost;
    struct segment_loss last_loss;
    struct segment_lost_txns last_txns; /* Those that `last_loss` has touched. */
    /* Times that a peer's snapshot has replaced a state that could not be built. */
    uint64_t configs_recovered;
    uint64_t repairs_failed; /* Repair attempts that failed. */
    /* Times that the state derived from the log (such as producer state) was built, including when
     * the replica was opened. */
    uint64_t state_builds;
    /* Times that state such as producer state was rebuilt from a snapshot, not the whole log. */
    uint64_t snapshots_loaded;
    uint64_t snapshots_saved;
};

/** Start a replica on @partition, which must be open as replicated and stay open. The caller must
 * free it with replica_close(). Errors: PYR_ERR_INVALID (invalid configuration), PYR_ERR_NO_MEMORY.
 * Blocks. A shard that is serving requests must call replica_open_start(), replica_open_poll() and
 * replica_open_finish() instead. */
enum pyr_err replica_open(struct partition *partition,
                          const struct replica_options *options,
                          struct replica **ret_replica,
                          struct pyr_error *reterr);

/** Begin to open a replica without blocking; continue with replica_open_poll(). The caller must
 * free the replica with replica_close(). */
enum pyr_err replica_open_start(struct partition *partition,
                                const struct replica_options *options,
                                struct replica **ret_replica,
                                struct pyr_error *reterr);

/** If @replica is newly created, make it campaign only for epochs above @epoch. Call this before
 * replica_open_finish(). The replicas of a log need not agree on @epoch, because a candidate may
 * always skip epochs. */
void replica_set_epoch_floor(struct replica *replica, int32_t epoch);

/** Continue opening @replica, by loading its state from its snapshot and its log. Call this until
 * it returns true. */
bool replica_open_poll(struct replica *replica);

/** Return an upper bound on the memory that @replica needs to read its log while it is being
 * opened. */
uint64_t replica_open_read_bytes(const struct replica *replica);

/** Start running @replica, after replica_open_poll() has returned true. */
enum pyr_err replica_open_finish(struct replica *replica, struct pyr_error *reterr);

/** Free @replica, which may be NULL. A replica that has finished opening must have no background
 * jobs (replica_is_idle()). Its log stays open. Without a prior replica_stop() nothing is saved, as
 * in a crash. */
void replica_close(struct replica *replica);

/** Begin a clean shutdown of @replica. It starts no new reads, and may save a snapshot of the state
 * derived from its log, so that the next startup replays less of the log. */
void replica_stop(struct replica *replica);

/** Return whether @replica has no background jobs running. */
bool replica_is_idle(const struct replica *replica);

/** Return PYR_OK, or the error that made @replica fail. */
enum pyr_err replica_health(const struct replica *replica, struct pyr_error *reterr);

/** Return PYR_OK if @replica is a leader that accepts writes. Otherwise return the error with which
 * a write would fail. */
enum pyr_err replica_check_serving(const struct replica *replica, struct pyr_error *reterr);

/**
 * Handle the untrusted peer message @msg.
 *
 * Returns PYR_ERR_BUSY if the log has no space: drop the message, or retry after shard_step().
 * Returns PYR_ERR_CORRUPT or PYR_ERR_INVALID, and appends nothing, if the batches in @msg are
 * damaged or disagree with its other fields. If @replica has failed, returns the error of
 * replica_health().
 */
enum pyr_err replica_receive(struct replica *replica,
                             const struct peer_msg *msg,
                             struct pyr_error *reterr);

/**
 * Run the replicas of @shard that have pending work.
 *
 * Call after each shard_step() and again after any later appends, then call shard_kick(). A
 * leader's new appends are sent here, in one message per follower. A replica has pending work after
 * a message, an append, a completed I/O or a timer, and while its writes wait for cache or WAL
 * space. Timers run on the shard's event loop and are coalesced, so they may fire up to 1/32 of the
 * election timeout late.
 */
void shard_replicas_step(struct shard *shard);

/** Queue @replica for shard_replicas_step(). */
void replica_schedule(struct replica *replica);

/** Do the pending work of @replica now, even if it is not queued for shard_replicas_step(). */
void replica_step(struct replica *replica);

/** Unsafe recovery: stop counting the permanently lost voters listed in @order, so that the
 * remaining voters can form a quorum. See consensus_force_reconfigure(). */
enum pyr_err replica_force_reconfigure(struct replica *replica,
                                       const struct consensus_force_request *order,
                                       int64_t *ret_missing,
                                       struct pyr_error *reterr);

/** Report that the nodes of the voters in the bit mask @replaced are running on other disks. See
 * consensus_exclude_replaced(). */
void replica_exclude_replaced(struct replica *replica, uint32_t replaced);

/** If this leader has excluded voters as lost, but enough voters for the full quorums have its log
 * up to @offset_end, start the membership change that counts all of them again. */
void replica_restore_quorums(struct replica *replica, int64_t offset_end);

/* -- Appends -- */

/* The log position of a leader's append. */
struct replica_proposal {
    int32_t epoch;
    int64_t offset;
    int64_t offset_end;
};

enum replica_commit_status {
    COMMIT_STATUS_PENDING,
    COMMIT_STATUS_COMMITTED,
    /* The batch may be acknowledged to the client, because enough replicas have it. It is not
     * committed yet, because it could still be lost: either those replicas have not synced it
     * (relaxed_ack.c), or unclean elections are enabled and a replica without the batch could
     * become leader (quorum/commit.h). */
    COMMIT_STATUS_ACKNOWLEDGED,
    COMMIT_STATUS_LOST, /* Other data was committed at its offset. */
    /* The log no longer retains the append's offset, so its outcome is unknown. */
    COMMIT_STATUS_UNKNOWN,
};

/** Reserve space like partition_reserve(). Returns PYR_ERR_NOT_LEADER unless @replica leads. */
enum pyr_err replica_reserve(struct replica *replica,
                             size_t bytes,
                             struct bytes_mut *ret_space,
                             struct pyr_error *reterr);

/** Release the log space reserved by replica_reserve(), if it is still reserved. */
void replica_unreserve(struct replica *replica);

/** Append the batch built after replica_reserve(), like partition_append(). Returns
 * PYR_ERR_NOT_LEADER, and cancels the reservation, if leadership was lost meanwhile. */
enum pyr_err replica_append(struct replica *replica,
                            size_t bytes,
                            uint64_t since_ns,
                            struct replica_proposal *ret_proposal,
                            struct pyr_error *reterr);

/** Return the commit status of @proposal, which was appended through @replica. */
enum replica_commit_status replica_commit_status(const struct replica *replica,
                                                 const struct replica_proposal *proposal);

/** Return the highest offset that the leader @replica may have acknowledged before fsync, or 0 if
 * it does not lead. */
int64_t replica_relaxed_ack_end(const struct replica *replica);

/**
 * Propose @offset as the new log start. All replicas may delete the data below it once
 * @ret_proposal is committed. If the log already starts at or after @offset, this succeeds with a
 * zeroed @ret_proposal. Returns PYR_ERR_OUT_OF_RANGE past the commit offset; other errors are those
 * of replica_raise_token().
 */
enum pyr_err replica_delete_before(struct replica *replica,
                                   int64_t offset,
                                   struct replica_proposal *ret_proposal,
                                   struct pyr_error *reterr);

/** Return the error with which replica_delete_records() would refuse @record_offset. */
enum pyr_err replica_check_trim(struct replica *replica,
                                struct record_offset record_offset,
                                struct pyr_error *reterr);

/** Like replica_delete_before(), but @record_offset is an offset as users see it, which does not
 * count internal entries. */
enum pyr_err replica_delete_records(struct replica *replica,
                                    struct record_offset record_offset,
                                    struct replica_proposal *ret_proposal,
                                    struct pyr_error *reterr);

/** On a follower, delete the segments below @start, the leader's log start offset. A follower
 * normally learns that offset from a control batch in the log, but one whose disk is full may be
 * unable to replicate the log as far as that batch. */
void replica_follow_start(struct replica *replica, int64_t start);

/* How far an append has been replicated. */
struct replica_receipt {
    /* Leader epoch of the append; together with `offset`, it identifies the append. */
    int32_t epoch;
    int64_t offset;
    uint32_t copies; /* Voters known to have the appended batch, including this replica. */
    uint32_t replicas_durable; /* Voters that have the append on stable storage. */
};

/** Return whether @replica is the leader and knows that at least @count voters have the log up to
 * @offset_end. If there are fewer than @count voters, all of them must have it. With sync policy
 * `always`, only synced data counts. During a membership change, this must hold for both the old
 * and the new voters. */
bool replica_has_copies(const struct replica *replica, int64_t offset_end, int32_t count);

/** Request a call of options.changed once at least @count voters have the log up to @offset_end;
 * see replica_has_copies(). This replaces any earlier request. */
void replica_await_copies(struct replica *replica, int64_t offset_end, int32_t count);

/** Fill *@ret_receipt with how far @proposal has been replicated. Returns PYR_ERR_NOT_LEADER on a
 * non-leader, or PYR_ERR_NOT_FOUND if the append was overwritten. */
enum pyr_err replica_receipt(const struct replica *replica,
                             const struct replica_proposal *proposal,
                             struct replica_receipt *ret_receipt,
                             struct pyr_error *reterr);

/*
 * -- Idempotent and conditional appends --
 *
 * An idempotent producer's batch is appended once, however often it is sent. A batch with a fencing
 * token or an expected end offset is appended only if that condition holds. See append.c,
 * partition/state/producers.h and partition/state/conditions.h. Plain appends may be mixed with
 * these.
 */

/* The preconditions of a conditional append: a fencing token and an expected end offset. */
struct replica_request {
    /* Fencing token; the append is refused if the log's token is higher. CONDITION_NONE skips the
     * check. */
    int64_t token;
    /* The expected log end: append only if the log reaches this offset, and has no data batch or
     * transaction marker at or after it. CONDITION_NONE skips the check. */
    int64_t expected_end;
    /* Monotonic time at which the first record arrived, or 0 for now. The topic's fsync interval
     * counts from this time. */
    uint64_t since_ns;
    /* If is_strict is true, a batch from a producer that the log does not know is refused if it
     * could be a duplicate or out of order. For resume_position, see struct batch_sequence. */
    bool is_strict;
    /* The batch comes from a backup and has passed batch_validate_restored(). Like a compacted
     * batch, it may skip offsets. */
    bool is_restored;
    int64_t resume_position;
    /* The number of the transaction that the coordinator has confirmed for this batch, or 0. */
    int64_t txn_number;
    /* The number of the producer's latest transaction that ended without writing all its markers,
     * because one of its topics had been deleted; 0 if none. See struct batch_sequence. */
    int64_t txn_dropped_number;
};

enum replica_append_result {
    REPLICA_APPENDED,
    REPLICA_REPEATED, /* A duplicate; the response has the original offsets. */
    /* A conditional append failed: its fencing token or expected end offset did not match the
     * log's. The batch still uses up its producer sequence numbers. */
    REPLICA_REFUSED,
    /* The producer's sequence number is too old. This value and those below mean the same as their
     * namesakes in enum producer_result. */
    REPLICA_OLD,
    REPLICA_REUSED,
    REPLICA_GAP,
    REPLICA_FENCED,
    REPLICA_UNKNOWN,
    REPLICA_FULL,
    REPLICA_UNVERIFIED,
    REPLICA_WRONG_TXN,
};

struct replica_response {
    enum replica_append_result result;
    /* Why a conditional append was refused: its fencing token or its expected end offset. */
    enum condition_reason reason;
    /* Log position of the appended batch. If a conditional append failed its condition, the
     * position of the control batch that logs this failure. For a duplicate, the position of the
     * original. Otherwise the offset is -1 if nothing was written. */
    struct replica_proposal proposal;
    /* The offset of the appended batch as clients see it, not counting the log's internal entries.
     * It is -1 if nothing was written, except that a duplicate gets the offset of the original. */
    struct record_offset record_offset;

    /* The remaining fields determine when the response may be sent; see
     * replica_response_status(). */
    /* The batch that must commit before the response is sent; none if its offset_end is 0. */
    struct replica_proposal depends_on;
    /* The response must wait until a quorum confirms, after validated_ns, that this replica still
     * leads. */
    bool needs_barrier;
    /* The response must wait until the batch is committed, even if the topic normally acknowledges
     * writes earlier. The batch is part of a transaction, and losing it after other logs have
     * committed their parts would break atomicity. */
    bool needs_commit;
    int32_t epoch;
    uint64_t validated_ns;
};

/** Choose the user's memory budget account (io/budget.h) that is charged for the state of producer
 * @id. If the producer has no account yet, its next batch assigns it to @account. @id may be
 * PRODUCER_NO_ID. Call this right before replica_reserve(); the errors are the same as that
 * function's. */
enum pyr_err replica_set_producer_account(struct replica *replica,
                                          int64_t id,
                                          uint64_t account,
                                          struct pyr_error *reterr);

/**
 * Append a batch if it meets the conditions in @request and passes the idempotent producer checks.
 * The caller has built the batch @data at the start of the space from replica_reserve(), and
 * guarantees that it passes batch_verify().
 *
 * On PYR_OK, *@ret_response holds the outcome and the reservation is consumed. PYR_ERR_NOT_LEADER
 * cancels the reservation. The other errors change nothing and keep the reservation: PYR_ERR_BUSY
 * (no space, or the first batch of this leader's epoch is not committed yet; retry),
 * PYR_ERR_INVALID (invalid batch or request), PYR_ERR_NO_MEMORY, or the error that prevented
 * loading the producer state.
 */
enum pyr_err replica_append_if(struct replica *replica,
                               struct bytes data,
                               const struct replica_request *request,
                               struct replica_response *ret_response,
                               struct pyr_error *reterr);

/** Validate the producer id, epoch and sequence numbers in @batch before the caller builds the
 * batch. If they are valid, ret_response->result is REPLICA_APPENDED and the other fields are not
 * set, but nothing is appended. Errors are those of replica_append_if(). */
enum pyr_err replica_check_producer(struct replica *replica,
                                    const struct batch_sequence *batch,
                                    struct replica_response *ret_response,
                                    struct pyr_error *reterr);

/** Return whether the client's batch with @header repeats a batch that is in the log. If so, store
 * the response that replica_append_if() would give. Unlike that function, this needs no reserved
 * space. Returns false if @replica cannot tell, for example because it does not lead. */
bool replica_find_original(struct replica *replica,
                           const struct batch_header *header,
                           struct replica_response *ret_response);

/**
 * Raise the log's fencing token to @token, so that appends with lower tokens are refused.
 *
 * The result is APPENDED if the token was raised, REPEATED if the log's token already equals
 * @token, or REFUSED if the log's token is higher. Errors are those of replica_append_if(), plus
 * PYR_ERR_BUSY while a batch is being built.
 */
enum pyr_err replica_raise_token(struct replica *replica,
                                 int64_t token,
                                 struct replica_response *ret_response,
                                 struct pyr_error *reterr);

/** Return whether @response may be sent to the client (COMMITTED or ACKNOWLEDGED), must wait
 * (PENDING), or is no longer valid, so that the request must be retried (LOST). The result is
 * UNKNOWN if the log no longer tells whether the batch that @response depends on was committed. */
enum replica_commit_status replica_response_status(struct replica *replica,
                                                   const struct replica_response *response);

/*
 * -- Heartbeats --
 *
 * A follower trusts its leader while it receives heartbeats, and a leader keeps its role and lease
 * while enough voters confirm them. With few logs, the node reports each heartbeat to its replica:
 * it calls replica_on_heartbeat() on the follower, and replica_on_heartbeat_confirmed() on the
 * leader when the response arrives.
 *
 * With thousands of logs, one heartbeat between two nodes covers them all, and a call per log would
 * be too expensive. So the node confirms a heartbeat without telling the replica if
 * replica_follows() is true and the commit offset is unchanged. Otherwise it calls
 * replica_on_heartbeat(), and if that returns false, lists the log as unconfirmed in its response.
 * A replica gets the latest times from the last_heartbeat_ns and confirmed_ns callbacks when it
 * needs them: on a timeout, before voting, and to check its lease.
 *
 * A confirmation promises not to vote for a while, and the leader's lease relies on that. So
 * last_heartbeat_ns must reflect every heartbeat that the node confirmed (MEM-5). A replica that
 * stops following calls `changed` before it sends any resulting message, so the node can stop
 * confirming.
 */

/** Return whether @replica is the leader and should send heartbeats. *@ret_epoch receives its
 * epoch, unless it is NULL. */
bool replica_leads(const struct replica *replica, int32_t *ret_epoch);

/** Return whether @replica is a follower of @leader in @epoch, so that this node may acknowledge
 * that leader's heartbeats on its behalf. */
bool replica_follows(const struct replica *replica, const struct replica_id *leader, int32_t epoch);

/** Report that the replica @by, whose promised epoch is @epoch, has not confirmed a heartbeat. If
 * @epoch is newer than this leader's, the leader steps down. Otherwise, if @by is an observer (a
 * non-member replica), the leader starts to bring it up to date. */
void replica_on_heartbeat_rejected(struct replica *replica,
                                   const struct replica_id *by,
                                   int32_t epoch);

/** Handle a heartbeat from @from, the leader of @epoch, with commit offset @committed. Returns
 * whether to confirm it, which extends the leader's lease. */
bool replica_on_heartbeat(struct replica *replica,
                          const struct replica_id *from,
                          int32_t epoch,
                          int64_t committed);

/** Record that @by confirmed a heartbeat of @epoch that was sent at local time @sent_ns. If
 * @epoch is above this leader's, @by has rejected the heartbeat, and the leader steps down. */
void replica_on_heartbeat_confirmed(struct replica *replica,
                                    const struct replica_id *by,
                                    int32_t epoch,
                                    uint64_t sent_ns);

/** Transfer leadership to @to once it has caught up. */
void replica_transfer_leadership(struct replica *replica, const struct replica_id *to);

/** Transfer leadership to @to, like replica_transfer_leadership(), and record @reason as the
 * cause. */
void replica_step_down(struct replica *replica,
                       const struct replica_id *to,
                       enum consensus_step_down reason);

/** Return whether the leader's lease allows a linearizable read now. */
bool replica_lease_holds(struct replica *replica);

/*
 * -- Reconfiguration --
 *
 * The log itself records its voters, learners and quorum rules (partition/state/config_history.h).
 * To change them, call replica_reconfigure() on the current leader until it succeeds. For example,
 * from {1 2 3} to {1 2 4}:
 *
 *   1. {1 2 3} with learner 4
 *   2. joint consensus of {1 2 3} and {1 2 4}, once 4 has caught up
 *   3. {1 2 4}
 */

/* The newest configuration in a log. */
struct replica_config {
    struct quorum_config config; /* During joint consensus, the old configuration. */
    bool is_changing;
    bool is_committed;
    /* End offset of the batch that holds this configuration; 0 for the initial one. */
    int64_t offset_end;
};

/** Set *@ret_config to the newest configuration in the log of @replica. Do not call this while
 * corruption makes that configuration unreadable. */
void replica_config(const struct replica *replica, struct replica_config *ret_config);

/** Return whether the newest configuration is @wanted and committed. Returns false while corruption
 * makes it unreadable. */
bool replica_has_config(const struct replica *replica, const struct quorum_config *wanted);

/** Limit the rates at which learners copy the log. A learner is sent more than its limit if it
 * would otherwise never catch up with the leader (PAC-2). */
void replica_set_copy_rates(struct replica *replica, const struct copy_rates *rates);

/** Return whether @replica leads and is replicating to a lagging learner. Unresponsive learners,
 * which are only probed, do not count. */
bool replica_has_lagging_learner(const struct replica *replica);

/**
 * Start or continue a membership change to the configuration @wanted. Unless @expected_end is -1,
 * the log entry that holds the current configuration must end at that offset.
 *
 * Returns PYR_OK once @wanted is committed. PYR_ERR_BUSY means call again later; the error message
 * gives the reason. Other errors: PYR_ERR_NOT_LEADER, PYR_ERR_CONDITION (@expected_end does not
 * match), PYR_ERR_INVALID (invalid configuration).
 */
enum pyr_err replica_reconfigure(struct replica *replica,
                                 const struct quorum_config *wanted,
                                 int64_t expected_end,
                                 struct pyr_error *reterr);

/*
 * -- Linearizable reads --
 *
 * There are three ways to ensure that a read sees everything committed before it started: the
 * leader's lease, checked again after the read; a barrier, which is a heartbeat round that the
 * leader sends after the read started; or a quorum read, in which any replica asks a read quorum of
 * voters where their logs end. The log is then read as usual, up to the commit offset.
 */

/** Return whether the commit offset of @replica is up to date: it covers a batch of the current
 * epoch, and has reached the commit offset that the leader last reported. */
bool replica_is_caught_up(const struct replica *replica);

/** Return whether a quorum has confirmed this leader through heartbeats sent at or after @since_ns
 * (as in Raft's ReadIndex). If so, it has everything that was committed before then. */
bool replica_barrier_holds(struct replica *replica, uint64_t since_ns);

/* A quorum read: a linearizable read that asks a quorum of voters where their logs end. The caller
 * owns the struct and must not move it while the read runs. */
struct replica_read {
    struct quorum_read inner;
    struct replica_read *next; /* In the replica's list of reads. */
    /* If responses are still missing, the caller must call replica_read_step() again at this
     * time. */
    uint64_t retry_ns;
};

/** Start @read, a linearizable read that asks a quorum of voters where their logs end. The caller
 * must finish with replica_read_end(). Errors: PYR_ERR_UNSUPPORTED (quorum sizes are configurable,
 * and this log's read and write quorums are too small to overlap), PYR_ERR_NOT_LEADER (this replica
 * is not a member), PYR_ERR_FAILED. */
enum pyr_err replica_read_start(struct replica *replica,
                                struct replica_read *read,
                                struct pyr_error *reterr);

/** Return the state of the quorum read @read, and resend its requests if the responses are overdue.
 * Once the state is QUORUM_READ_DONE, reading the local log up to its commit offset is
 * linearizable. */
enum quorum_read_state replica_read_step(struct replica *replica, struct replica_read *read);

/** Finish or cancel @read. */
void replica_read_end(struct replica *replica, struct replica_read *read);

/* -- Accessors -- */

/** Return the consensus state machine of @replica, for tests. The node uses status.h instead. */
const struct consensus *replica_consensus(const struct replica *replica);

/** Return the state that @replica has derived from its log. */
const struct partition_state *replica_partition_state(const struct replica *replica);

/** Return the counters of @replica. */
const struct replica_counts *replica_counts(const struct replica *replica);

/** Return a number that changes whenever the log may have dropped a gap, here or on the replica
 * that it was copied from. Records and transaction markers then vanish without notice, so a reader
 * that holds values or open transactions must start over. */
uint64_t replica_loss_generation(const struct replica *replica);

/** Return the offset up to which the log of @replica may be compacted now, or 0 if @replica is
 * NULL. The result is at most @wanted, which must be committed. Call this only when about to
 * compact, because it has a side effect: if the result is below @wanted, the shard soon checks for
 * compaction work again. */
int64_t replica_compaction_limit(struct replica *replica, int64_t wanted);

/** Return the offset, at most @wanted, up to which all replicas have compacted the log; 0 if
 * @replica is NULL. Only tombstones below it may begin their retention time of @retention_ms
 * (CMP-5). This also queries the peers that are not known to have compacted up to @wanted, and
 * lowers *@wake_ns to the time of the next query. */
int64_t replica_purge_limit(struct replica *replica,
                            int64_t wanted,
                            uint64_t retention_ms,
                            uint64_t *wake_ns);

/** Report that @offset of @partition is unreadable. If the log is replicated, the local replica
 * fetches the damaged batches again from other replicas. */
void partition_report_damage(struct partition *partition, int64_t offset);

/** Like partition_report_damage(), for damage that the background scan (the scrub) has found in the
 * segment with base offset @segment. @offset is -1 if the whole segment is suspect. */
void partition_report_scrub_damage(struct partition *partition, int64_t segment, int64_t offset);

/** Start to scan all segments of @replica for damage. */
void replica_check_log(struct replica *replica);

/** Return a summary of the known, unrepaired damage in all segments of @replica. */
struct segment_damage_summary replica_damage(const struct replica *replica);

/** Return whether @replica has built its state, which most writes need. */
bool replica_has_state(const struct replica *replica);

/** If @replica is damaged and has peers, scan all of its log again, even the segments with known
 * gaps. A salvage ends the repairs from peers, so it must not rely on an old scan. */
void replica_recheck_log(struct replica *replica);

/** Return whether @replica knows of damage, is still looking for it, or lacks its state. */
bool replica_has_damage(const struct replica *replica);

/** Describe the records of one damaged segment that no replica can repair. An operator can give
 * them up (replica_accept_loss()) or restore them from a backup (replica_fill_loss()). Returns NULL
 * if there are no such records, or if they have not been counted yet. */
const struct segment_loss *replica_loss(const struct replica *replica);

/** Return whether @replica decides about lost records: it leads, or has no peers. Only a sole
 * replica can then drop or restore them (shrink.h). */
bool replica_may_drop_loss(const struct replica *replica);

/** Check that @replica has lost records that an operator can give up now. Errors: PYR_ERR_NOT_FOUND
 * if no damage is known, PYR_ERR_BUSY while the damage is being examined, PYR_ERR_UNSUPPORTED if
 * another replica may still have the records, and PYR_ERR_CORRUPT if the last attempt to count or
 * drop them has failed. */
enum pyr_err replica_check_loss(const struct replica *replica, struct pyr_error *reterr);

/** Give up the lost records that replica_loss() describes, and start to rewrite their segment
 * without them. Does nothing if that has already begun. Errors are those of
 * replica_check_loss(), and PYR_ERR_BUSY while it lacks its state. It must have no peers. */
enum pyr_err replica_accept_loss(struct replica *replica, struct pyr_error *reterr);

/** Return whether the transactions of @replica cannot end until its lost records are repaired or
 * given up, because those may hold a transaction's first batch or its marker. */
bool replica_loss_holds_transactions(const struct replica *replica);

/** Return whether transactions may be aborted if an operator gives up the unrepairable records of
 * @replica. That is the case if their commit or abort markers may be among those records. */
bool replica_loss_may_abort(const struct replica *replica);

/** Return when unrepairable, corrupt records were last removed from the log, as a time of
 * io/expiry_clock.h, or 0 if never. */
int64_t replica_last_loss_ms(const struct replica *replica);

/** Note that the owner of @replica has durably made up for the changes that it may lack. */
void replica_forget_loss(struct replica *replica);

/** Return the offset ranges of the corrupt records that no replica can repair (see replica_loss()).
 * Returns NULL unless an operator has yet to decide whether to give them up or to restore them from
 * a backup. */
const struct segment_loss_ranges *replica_loss_ranges(const struct replica *replica);

/** Like loss_check_fill(), for the segment of replica_loss(), which must not be NULL. */
enum pyr_err replica_check_fill(const struct replica *replica, struct pyr_error *reterr);

/* One part of the data that restores a segment's lost records from a backup. A large restore
 * arrives in several parts. */
struct fill_part {
    /* The batches from the backup, not yet validated. Their offsets are those that clients see,
     * which do not count the log's internal entries. */
    struct bytes batches;
    int64_t position; /* Total bytes in the earlier parts of this restore from a backup. */
    bool has_more;
    /* Maximum number of lost records that the backup may lack. If it lacks more, the restore
     * fails. */
    int64_t lost_max;
};

/** Restore unrepairable records (see replica_loss()) from a backup. The backup's batches arrive in
 * parts. This stores @part and, if it is the last one, starts to rewrite the corrupt segment.
 * Errors: those of replica_check_loss(), PYR_ERR_INVALID and PYR_ERR_NO_MEMORY. */
enum pyr_err replica_fill_loss(struct replica *replica,
                               const struct fill_part *part,
                               struct pyr_error *reterr);

/** Forget the corruption that the background scan has found in @partition, because it has been
 * repaired. */
void partition_clear_scrub_damage(struct partition *partition);

struct log_read;

/** If the finished segment @read hit corrupt data, report that data for repair and set the read's
 * error to PYR_ERR_CORRUPT. Call this before releasing the read's reference to its segment
 * (read->view). */
void partition_check_read(struct partition *partition, struct log_read *read);
