/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replica: connects the consensus state machine ("the core", src/replication) to a partition's
 * log.
 *
 * The core makes decisions and does no I/O; the partition does I/O and makes no decisions. The
 * replica passes peer messages, timeouts and I/O completions to the core as events, and carries out
 * the resulting effects in order.
 *
 * If the cache or the WAL has no space for an effect, the remaining effects are deferred. Until
 * they complete, the core receives only durability events. At most one step's effects and one
 * message's batches are deferred.
 *
 * Call member_open(), then shard_members_step() after each shard_step(), and member_close() before
 * closing the shard. A replica fails permanently if an effect does, or if a leader asks it to
 * truncate committed data.
 *
 * Invariants:
 *   MEM-1  the core's epoch table ends at the log end, except while effects are deferred and for a
 *          leader's latest appends, which are reported before any other event
 *   MEM-2  a range that is about to be truncated is never reported as durable
 *   MEM-3  all batches of a message are validated before the core sees it
 *   MEM-4  a replica with pending work is in the shard's schedule list or has a timer running
 *   MEM-5  before handling a vote request, a replica has processed every heartbeat that was
 *          confirmed for its log
 *   MEM-6  the core receives the log's newest configuration before any other event
 *   MEM-7  only a replica that has caught up becomes a voter, and a change starts only if enough of
 *          its voters have caught up to commit and elect
 *
 * Threads: only the thread that owns the shard. See docs/internals/replication.md.
 */
#ifndef REPLICA_REPLICA_H
#define REPLICA_REPLICA_H

#include "partition/log/partition.h"
#include "partition/state/conditions.h"
#include "replication/consensus.h"
#include "replication/quorum_read.h"

struct member;
struct fold;

/* Default for how long advancing the log start waits for the slowest voter. It is long enough to
 * restart, repair or replace a node by hand, and short enough for a disk with an hour of space
 * left. */
#define START_WAIT_NS UINT64_C(900000000000)

/* A message between replicas. Its contents are valid only during the call. */
struct member_letter {
    struct replica_envelope envelope;
    struct replica_message message;
    struct bytes batches; /* For APPEND: whole batches, exactly as stored in the log. */
};

struct member_options {
    /* The log's initial configuration, identical on all replicas including those added later. It
     * applies until the log contains another. Copied. */
    const struct quorum_config *config;
    struct quorum_member self;
    uint64_t incarnation; /* The node's incarnation. */
    uint64_t run;         /* Identifies this run of the process. */
    uint64_t timeout_ns;  /* The minimum election timeout. */
    uint64_t seed;
    /* How long advancing the log start waits for the slowest voter; 0 means START_WAIT_NS. */
    uint64_t start_wait_ns;
    uint64_t fold_save_bytes; /* Bytes appended between snapshots; 0 means the default. */
    /* The cluster has other nodes, so the log may have replicas unknown to this disk
     * (replication/rollback_check.c). */
    bool has_company;
    /** Send @letter to @to; delivery is not guaranteed. Must not call back into any replica of this
     * shard. */
    void (*send)(void *ctx, const struct quorum_member *to, const struct member_letter *letter);
    void *ctx;

    /* The next three callbacks are optional and, like send, must not call back. See "Heartbeats"
     * below. */

    /** Return the local time of the latest heartbeat in which @leader claimed this log in @epoch,
     * or 0. */
    uint64_t (*heard_ns)(void *ctx, const struct quorum_member *leader, int32_t epoch);
    /** Return the local send time of the latest heartbeat that @voter confirmed for this log and
     * @epoch, or 0. */
    uint64_t (*confirmed_ns)(void *ctx, const struct quorum_member *voter, int32_t epoch);
    /** Called when member_leads(), member_follows(), member_health() or the commit offset changes,
     * so that the owner need not poll every replica. */
    void (*changed)(void *ctx);
    /** Optional. Return whether the owner steps the replica as soon as a node that it depends on
     * goes silent. If so, an idle replica uses much longer timers. */
    bool (*is_watched)(void *ctx);
};

/* Counters since the replica was opened. */
struct member_counts {
    uint64_t steps;
    uint64_t promises;
    uint64_t cuts;
    uint64_t set_aside; /* Records quarantined after an unclean election; see quarantine_tail.c. */
    uint64_t starts;    /* Advances of the log start. */
    uint64_t heads;     /* Snapshots sent to followers. */
    uint64_t restarts;  /* Resets of this log from a leader's snapshot. */
    uint64_t appends;   /* Messages whose batches were appended. */
    uint64_t openings;
    uint64_t letters_fed; /* Messages sent with batches. */
    uint64_t rests;       /* Times that a lagging follower was throttled. */
    uint64_t letters_bad; /* Messages rejected as invalid. */
    uint64_t letters_busy;
    uint64_t waits;     /* Steps whose effects were deferred. */
    uint64_t shortened; /* Deferred appends that were abandoned. */
    uint64_t segment_reads;
    uint64_t segment_read_errors;
    uint64_t burials;        /* Forced reconfigurations. */
    uint64_t missing;        /* Records known to be lost through them. */
    uint64_t mends;          /* Damaged ranges repaired. */
    uint64_t blind_told;     /* Configurations recovered from a peer's snapshot. */
    uint64_t mends_vain;     /* Repair attempts that failed. */
    uint64_t fold_builds;    /* State rebuilds, including the one at open. */
    uint64_t fold_snapshots; /* Rebuilds that started from a snapshot. */
    uint64_t fold_saves;
};

/** Start a replica on @partition, which must be open as replicated and stay open. The caller must
 * free it with member_close(). Errors: PYR_ERR_INVALID (invalid configuration),
 * PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err member_open(struct partition *partition,
                                    const struct member_options *options,
                                    struct member **ret_member,
                                    struct pyr_error *reterr);

/** Free @member, which must be NULL or satisfy member_is_quiet(). Its log stays open. Without a
 * prior member_stop() nothing is saved, as in a crash. */
void member_close(struct member *member);

/** Stop starting new reads, and save the state that the next startup can use. */
void member_stop(struct member *member);

/** Return whether @member has no background jobs running. */
bool member_is_quiet(const struct member *member);

/** Return PYR_OK, or the error that made @member fail. */
enum pyr_err member_health(const struct member *member, struct pyr_error *reterr);

/**
 * Handle the untrusted peer message @letter.
 *
 * Returns PYR_ERR_BUSY if the log has no space (retry after a step, or drop the message),
 * PYR_ERR_CORRUPT or PYR_ERR_INVALID if its batches do not match it (nothing is appended), or the
 * error of member_health().
 */
MUST_CHECK enum pyr_err member_receive(struct member *member,
                                       const struct member_letter *letter,
                                       struct pyr_error *reterr);

/**
 * Step the replicas of @shard that have pending work.
 *
 * Call after each shard_step() and again after any later appends, then call shard_kick(). A
 * leader's new appends are sent here, in one message per follower. A replica has pending work after
 * a message, an append, a completed I/O or a timer, and while it has deferred effects. Timers run
 * on the shard's event loop and are coalesced, so they may fire up to a sixteenth of the election
 * timeout late.
 */
void shard_members_step(struct shard *shard);

/** Step @member, whether or not it is scheduled. */
void member_step(struct member *member);

/** Force a quorum without the permanently lost voters listed in @order; see replica_bury(). */
MUST_CHECK enum pyr_err member_bury(struct member *member,
                                    const struct replica_order *order,
                                    int64_t *ret_missing,
                                    struct pyr_error *reterr);

/* -- Appends -- */

/* The log position of a leader's append. */
struct member_proposal {
    int32_t epoch;
    int64_t offset;
    int64_t offset_end;
};

enum member_fate {
    MEMBER_FATE_OPEN,
    MEMBER_FATE_COMMITTED,
    /* W voters have it, but only in memory (relaxed_ack.c) or where an unclean election could lose
     * it (quorum/commit.h). It may be acknowledged to the client, but not relied on. */
    MEMBER_FATE_ACKNOWLEDGED,
    MEMBER_FATE_LOST,    /* Other data was committed at its offset. */
    MEMBER_FATE_UNKNOWN, /* Its offset has been deleted from the log, so the outcome is unknown. */
};

/** Reserve space like partition_reserve(). Returns PYR_ERR_NOT_LEADER unless @member leads. */
MUST_CHECK enum pyr_err member_reserve(struct member *member,
                                       size_t bytes,
                                       struct bytes_mut *ret_room,
                                       struct pyr_error *reterr);

/** Cancel the reservation, if it still exists. */
void member_unreserve(struct member *member);

/** Append the batch built after member_reserve(), like partition_append(). Returns
 * PYR_ERR_NOT_LEADER, and cancels the reservation, if leadership was lost meanwhile. */
MUST_CHECK enum pyr_err member_append(struct member *member,
                                      size_t bytes,
                                      uint64_t since_ns,
                                      struct member_proposal *ret_proposal,
                                      struct pyr_error *reterr);

/** Return the commit status of @proposal, which was appended through @member. */
enum member_fate member_fate(const struct member *member, const struct member_proposal *proposal);

/** Return the highest offset that the leader @member may have acknowledged before fsync, or 0 if it
 * does not lead. */
int64_t member_held_end(const struct member *member);

/**
 * Propose @offset as the new log start. All replicas may delete the data below it once
 * @ret_proposal is committed. If the log already starts at or after @offset, this succeeds with a
 * zeroed @ret_proposal. Returns PYR_ERR_OUT_OF_RANGE past the commit offset; other errors are those
 * of member_raise_token().
 */
MUST_CHECK enum pyr_err member_delete_before(struct member *member,
                                             int64_t offset,
                                             struct member_proposal *ret_proposal,
                                             struct pyr_error *reterr);

/* How far an append has been replicated. */
struct member_receipt {
    int32_t epoch; /* With the offset, identifies the append. */
    int64_t offset;
    uint32_t copies;         /* Voters known to have it, including this one. */
    uint32_t copies_durable; /* Voters that have it on stable storage. */
};

/** Return the current receipt for @proposal. Returns PYR_ERR_NOT_LEADER on a non-leader, or
 * PYR_ERR_NOT_FOUND if the append was overwritten. */
MUST_CHECK enum pyr_err member_receipt(const struct member *member,
                                       const struct member_proposal *proposal,
                                       struct member_receipt *ret_receipt,
                                       struct pyr_error *reterr);

/*
 * -- Idempotent and conditional appends --
 *
 * An idempotent producer's batch is appended once, however often it is sent. A batch with a fencing
 * token or an expected end offset is appended only if that condition holds. See validate.c,
 * partition/state/producers.h and partition/state/conditions.h. Plain appends may be mixed with
 * these.
 */

/* The conditions of an append. */
struct member_request {
    /* Fencing token: the log's must not be higher. CONDITION_NONE skips the check. */
    int64_t token;
    int64_t
        /* No data batch may exist from this offset onward. CONDITION_NONE skips the check. */
        expected_end;
    uint64_t since_ns; /* As for partition_append; 0: now. */
};

enum member_verdict {
    MEMBER_APPENDED,
    MEMBER_REPEATED, /* A duplicate; the response has the original offsets. */
    /* The token or end condition failed. The producer's sequence numbers are still consumed. */
    MEMBER_REFUSED,
    MEMBER_OLD, /* This and the following values are as in enum producer_verdict. */
    MEMBER_GAP,
    MEMBER_FENCED,
    MEMBER_LOST,
    MEMBER_FULL,
};

struct member_answer {
    enum member_verdict verdict;
    enum condition_reason reason; /* Set for a refused append. */
    /* Position of the batch, or of the refusal record that replaced it; offset is -1 if there is
     * none. */
    struct member_proposal proposal;

    /* The remaining fields determine when the response may be sent; see member_answer_fate(). */
    struct member_proposal rests_on; /* Must be committed first, unless its offset_end is 0. */
    bool needs_barrier;              /* Leadership must also be confirmed after judged_ns. */
    int32_t epoch;
    uint64_t judged_ns;
};

/**
 * Append the reserved batch of @bytes if @request and its producer's state allow it. The batch must
 * pass batch_verify().
 *
 * On PYR_OK, *@ret_answer holds the outcome and the reservation is consumed. PYR_ERR_NOT_LEADER is
 * as for member_append(). After any other error nothing has changed and the reservation remains:
 * PYR_ERR_BUSY (no space, or the epoch start batch is not committed yet; retry), PYR_ERR_INVALID
 * (invalid batch or request), PYR_ERR_NO_MEMORY, or the error that prevented loading the producer
 * state.
 */
MUST_CHECK enum pyr_err member_append_if(struct member *member,
                                         size_t bytes,
                                         const struct member_request *request,
                                         struct member_answer *ret_answer,
                                         struct pyr_error *reterr);

/**
 * Raise the log's fencing token to @token, so that appends with lower tokens are refused.
 *
 * The result is APPENDED, REPEATED (the token is already equal) or REFUSED (it is higher). Errors
 * are those of member_append_if(), plus PYR_ERR_BUSY while a batch is being built.
 */
MUST_CHECK enum pyr_err member_raise_token(struct member *member,
                                           int64_t token,
                                           struct member_answer *ret_answer,
                                           struct pyr_error *reterr);

/** Return whether @answer may be sent to the client (COMMITTED or ACKNOWLEDGED), must wait (OPEN),
 * or is no longer valid, so that the request must be retried (LOST). */
enum member_fate member_answer_fate(struct member *member, const struct member_answer *answer);

/*
 * -- Heartbeats --
 *
 * A follower trusts its leader while it receives heartbeats, and a leader keeps its role and lease
 * while enough voters confirm them. With few logs, the owner reports each heartbeat: member_heard()
 * on the follower, and member_confirmed() on the leader when the response arrives.
 *
 * With thousands of logs, one heartbeat between two nodes covers them all, and a call per log would
 * be too expensive. Replicas then poll the heard_ns and confirmed_ns callbacks on a timeout, before
 * a vote, and for a lease. For each log in a heartbeat, the owner does nothing if member_follows()
 * is true and the commit offset is unchanged. Otherwise it calls member_heard(), and if that
 * returns false, lists the log as an exception in its response.
 *
 * The `changed` callback runs when member_follows() may have become false, before any message that
 * depends on it is sent. heard_ns must include every confirmed heartbeat (MEM-5), because the
 * leader's lease relies on this replica not voting.
 */

/** Return whether @member is the leader and should send heartbeats. *@ret_epoch receives its
 * epoch. */
bool member_leads(const struct member *member, int32_t *ret_epoch);

/** Return whether @member follows @leader in @epoch and can confirm its heartbeats. */
bool member_follows(const struct member *member, const struct quorum_member *leader, int32_t epoch);

/** Handle a heartbeat from @from, the leader of @epoch, with commit offset @committed. Returns
 * whether to confirm it, which extends the leader's lease. */
bool member_heard(struct member *member,
                  const struct quorum_member *from,
                  int32_t epoch,
                  int64_t committed);

/** Record that @by confirmed a heartbeat of @epoch that was sent at local time @sent_ns. */
void member_confirmed(struct member *member,
                      const struct quorum_member *by,
                      int32_t epoch,
                      uint64_t sent_ns);

/** Transfer leadership to @to once it has caught up. */
void member_hand_over(struct member *member, const struct quorum_member *to);

/** Return whether the leader's lease allows a linearizable read now. */
bool member_lease_holds(struct member *member);

/*
 * -- Reconfiguration --
 *
 * The log itself records its voters, learners and quorum rules (partition/state/config_history.h).
 * To change them, call member_change() on the current leader until it succeeds. For example, from
 * {1 2 3} to {1 2 4}:
 *
 *   1. {1 2 3} with learner 4
 *   2. joint consensus of {1 2 3} and {1 2 4}, once 4 has caught up
 *   3. {1 2 4}
 */

/* The newest configuration in a log. */
struct member_config {
    struct quorum_config config; /* During joint consensus, the old configuration. */
    bool is_changing;
    bool is_committed;
    int64_t offset_end; /* End offset of its batch; 0 for the initial configuration. */
};

/** Return the newest configuration in the log of @member, which must be known. */
void member_config(const struct member *member, struct member_config *ret_config);

/** Return whether the newest configuration is @wanted and committed. Returns false while damage
 * hides it. */
bool member_has_config(const struct member *member, const struct quorum_config *wanted);

/** Return whether @member leads and is replicating to a lagging learner. Unresponsive learners,
 * which are only probed, do not count. */
bool member_teaches(const struct member *member);

/**
 * Advance the log one step toward the configuration @wanted. The current configuration's batch must
 * end at @expected_end, unless that is -1.
 *
 * Returns PYR_OK once @wanted is committed. PYR_ERR_BUSY means call again after a step; its message
 * gives the reason. Other errors: PYR_ERR_NOT_LEADER, PYR_ERR_CONDITION (@expected_end does not
 * match), PYR_ERR_INVALID (invalid configuration).
 */
MUST_CHECK enum pyr_err member_change(struct member *member,
                                      const struct quorum_config *wanted,
                                      int64_t expected_end,
                                      struct pyr_error *reterr);

/*
 * -- Linearizable reads --
 *
 * There are three ways to ensure that a read sees everything committed before it started: the
 * leader's lease, checked again after the read; a barrier, which is a heartbeat round that the
 * leader sends after the read started; or a quorum read, in which any replica asks R voters. The
 * log is then read as usual, up to the commit offset.
 */

/** Return whether a heartbeat round sent at or after local time @since_ns confirmed this leader, so
 * that everything committed before then is committed here. */
bool member_barrier_holds(struct member *member, uint64_t since_ns);

/* A quorum read. The caller owns it and must not move it while it is in progress. */
struct member_read {
    struct quorum_read inner;
    struct member_read *next; /* In the replica's list of reads. */
    uint64_t asked_ns;
};

/** Start the quorum read @read. The caller must finish with member_read_end(). Errors:
 * PYR_ERR_UNSUPPORTED (the log's quorums do not overlap), PYR_ERR_FAILED. */
MUST_CHECK enum pyr_err member_read_begin(struct member *member,
                                          struct member_read *read,
                                          struct pyr_error *reterr);

/** Return the state of @read, resending overdue requests. After READS_DONE the log may be read up
 * to its commit offset. */
enum reads_state member_read_step(struct member *member, struct member_read *read);

/** Finish or cancel @read. */
void member_read_end(struct member *member, struct member_read *read);

/* -- Accessors -- */

/** Return the consensus state machine of @member. */
const struct replica *member_replica(const struct member *member);

/** Return the state that @member has derived from its log. */
const struct fold *member_fold(const struct member *member);

/** Return the counters of @member. */
const struct member_counts *member_counts(const struct member *member);

/** Report that @offset of @partition is unreadable. If the log has a replica, it repairs the range
 * from its peers. */
void partition_damaged(struct partition *partition, int64_t offset);

#endif /* REPLICA_REPLICA_H */
