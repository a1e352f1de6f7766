/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/replica/replica - one replica of a log: the core that decides, joined to the log that keeps.
 *
 * Part of the path:  server, simulator -> [member] -> replica_step; partition -> wal, segment
 *
 *      letters, time, beats, appends ---> [member] ---> replica_step ---> effects
 *                                            ^                               |
 *            what became durable, read,      |                               v
 *            appended: told as events -------+---- partition: promise, cut, batches, commit
 *                                                  letters: send()
 *
 * The core decides and does nothing; the partition does and decides nothing. A member carries the
 * one's effects to the other, in their order, and tells it later what became of them. One file for
 * each way: effects.c (from the core to the log), replicator.c (from the log to the followers), propose.c
 * (appends of a leader, and their fate), snapshot.c (what the log says of producers and tokens),
 * reconfigure.c (who votes), replica.c (what is due).
 *
 * The log may have no room just now, when an effect wants it: the cache or the journal is full.
 * Then the rest of the effects waits, and with it everything but the news of what became durable:
 * no letter is taken, no time is told, until a step finds room. What waits is bounded: the rest of
 * one step, and the batches of one letter.
 *
 * Life: member_open -> shard_members_step after each shard_step -> member_close, before the shard's
 * close.
 *
 *      OPEN ---- an effect fails for good, or a cut below the commit point is asked ----> FAILED
 *
 * Invariants:
 *   MEM-1  the core's table of epochs ends where the log does, but while effects wait, and but for
 *          what a leader has appended since; that it is told before anything else
 *   MEM-2  nothing is told durable of a stretch that is still to be cut
 *   MEM-3  batches are looked at, as a whole, before the core hears of them
 *   MEM-4  a member to which something happened is in the shard's list of news, or its timer runs
 *   MEM-5  who is asked for a vote has heard all beats that were confirmed for its log
 *   MEM-6  the core goes by the newest configuration of the log before it hears of anything else
 *   MEM-7  nobody is made a voter who has not been level, and no change begins whose outcome could
 *          neither commit nor elect with those who are
 *
 * Threads: the shard's owner.   Memory: allocated at open, but for one buffer of each segment read
 * and the batches that wait.   Reference: docs/internals/replication.md.
 */
#ifndef REPLICA_REPLICA_H
#define REPLICA_REPLICA_H

#include "partition/log/partition.h"
#include "partition/state/conditions.h"
#include "replication/consensus.h"
#include "replication/quorum_read.h"

struct member;
struct fold;

/* How long the start of a log waits for the slowest voter, unless it is told otherwise: longer than
 * a node takes to be started anew, mended or replaced by hand, shorter than what fills a disk that
 * has an hour left. */
#define START_WAIT_NS UINT64_C(900000000000)

/* What goes from member to member. All is borrowed for the call. */
struct member_letter {
    struct replica_envelope envelope;
    struct replica_message message;
    struct bytes batches; /* Of an APPEND: whole batches, as they stand in the log. */
};

struct member_options {
    /* The one that the log was made with: the same for all of its replicas and for ever. It counts
     * while the log has none. Who came later is not in it, and votes when the log says so. Copied.
     */
    const struct quorum_config *config;
    struct quorum_member self;
    uint64_t incarnation; /* Of the node, */
    uint64_t run;         /* and of this start of it. */
    uint64_t timeout_ns;  /* The minimum timeout of an election. */
    uint64_t seed;
    uint64_t start_wait_ns; /* Leader: how long the log's start waits for the slowest voter; 0: the
                               default. */
    uint64_t fold_save_bytes; /* Bytes of batches from one snapshot of the fold to the next; 0: the
                                 default. */
    bool has_company; /* There are other nodes: the log may have members that this disk has never
                         heard of (replication/rollback_check.c). */
    /** Send @letter to @to; it may be lost. Called from within the calls below, and calls none of
     * them, of no member of this shard. */
    void (*send)(void *ctx, const struct quorum_member *to, const struct member_letter *letter);
    void *ctx;

    /* These three may be NULL, and are called as send is. For the first two see "Who is alive". */

    /** Return when the newest beat came, by the own clock, in which @leader said that it leads this
     * log in @epoch; 0: none did. */
    uint64_t (*heard_ns)(void *ctx, const struct quorum_member *leader, int32_t epoch);
    /** Return when the newest beat was sent, by the own clock, that @voter has confirmed for this
     * log and @epoch; 0: it has confirmed none. */
    uint64_t (*confirmed_ns)(void *ctx, const struct quorum_member *voter, int32_t epoch);
    /** Note that what can be seen of the member is not what it was: member_leads, member_follows,
     * member_health, or the commit point of its log. Who serves thousands of them looks only at
     * those. */
    void (*changed)(void *ctx);
    /** Return whether the owner steps the member as soon as a node that it needs is silent: then it
     * looks around seldom while nothing happens. May be NULL. */
    bool (*is_watched)(void *ctx);
};

/* What a member has done since it was opened. */
struct member_counts {
    uint64_t steps;
    uint64_t promises;
    uint64_t cuts;
    uint64_t set_aside; /* Records that an unclean election has missed, see quarantine_tail.c. */
    uint64_t starts;    /* Times that the log's start was moved, */
    uint64_t heads;     /* that a follower was told to begin anew there, */
    uint64_t restarts;  /* and that this one did. */
    uint64_t appends;   /* Letters whose batches were taken, whole or in part. */
    uint64_t openings;
    uint64_t letters_fed; /* Sent with batches in them. */
    uint64_t rests;       /* Times that a follower which is behind gave way to appends. */
    uint64_t letters_bad; /* Refused because their batches are. */
    uint64_t letters_busy;
    uint64_t waits;     /* Steps whose effects had to wait, */
    uint64_t shortened; /* and of those, appends that were left as they were. */
    uint64_t segment_reads;
    uint64_t segment_read_errors;
    uint64_t burials;        /* Orders to go on without voters that are gone, */
    uint64_t missing;        /* and records that are known to be missing since. */
    uint64_t mends;          /* Stretches of the disk that were damaged, and written anew. */
    uint64_t blind_told;     /* Times that another replica said who the members are. */
    uint64_t mends_vain;     /* Times that no other replica gave back what stood there. */
    uint64_t fold_builds;    /* How often the log was folded anew, the open included; */
    uint64_t fold_snapshots; /* of these, from a snapshot on. */
    uint64_t fold_saves;
};

/**
 * Join @partition, which was opened as replicated and stays open, to a replica of it. Gives:
 * member_close. PYR_ERR_INVALID: the configuration is none; PYR_ERR_NO_MEMORY.
 */
MUST_CHECK enum pyr_err member_open(struct partition *partition,
                                    const struct member_options *options,
                                    struct member **ret_member,
                                    struct pyr_error *reterr);

/** Free @member (NULL does nothing), which member_is_quiet. Its log stays as it is. Without a
 * member_stop before, as a crash does: nothing is saved. */
void member_close(struct member *member);

/** Begin no reads any more, so that @member becomes quiet; and save what the next start can use. */
void member_stop(struct member *member);

/** Return whether none of its reads is under way. */
bool member_is_quiet(const struct member *member);

/** Return PYR_OK, or why @member takes no part any more. */
enum pyr_err member_health(const struct member *member, struct pyr_error *reterr);

/**
 * Take in @letter, which came from outside and may be anything.
 *
 * PYR_ERR_BUSY: the log has no room; give it again after a step, or drop it, as a network may.
 * PYR_ERR_CORRUPT, PYR_ERR_INVALID: its batches are not what the message says; nothing was taken.
 * PYR_ERR_FAILED: as member_health.
 */
MUST_CHECK enum pyr_err member_receive(struct member *member,
                                       const struct member_letter *letter,
                                       struct pyr_error *reterr);

/**
 * Let the members of @shard do what is due: those to which something happened, and no others.
 *
 * After each shard_step, and once more behind whatever appends after that; the owner calls
 * shard_kick afterwards. What a leader appended since the last time goes out here, in one letter a
 * follower. Something happened when a letter or an append came, the log's durable end or promise
 * moved, a read or a snapshot is done, an effect waits for room, or its time has come: that is a
 * timer of the shard's loop, so who waits in io_loop_wait wakes for the earliest of all. Timers of
 * many members fall together, up to a sixteenth of their timeout late.
 */
void shard_members_step(struct shard *shard);

/** Do what is due at @member alone, whether anything happened or not. */
void member_step(struct member *member);

/** Go on without the voters that are gone for ever by @order, as replica_bury. */
MUST_CHECK enum pyr_err member_bury(struct member *member,
                                    const struct replica_order *order,
                                    int64_t *ret_missing,
                                    struct pyr_error *reterr);

/* -- Appends -- */

/* Where an append of this leader went. */
struct member_proposal {
    int32_t epoch;
    int64_t offset;
    int64_t offset_end;
};

enum member_fate {
    MEMBER_FATE_OPEN,
    MEMBER_FATE_COMMITTED,
    MEMBER_FATE_ACKNOWLEDGED, /* W voters have it, as was asked for, in memory only (relaxed_ack.c) or
                                 where an unclean election may miss it (quorum/commit.h): to be
                                 answered, not to be built on. */
    MEMBER_FATE_LOST,         /* Something else is committed there. */
    MEMBER_FATE_UNKNOWN, /* This or something else was, and is gone: the log has lost its begin. */
};

/** As partition_reserve, at a leader; PYR_ERR_NOT_LEADER elsewhere. */
MUST_CHECK enum pyr_err member_reserve(struct member *member,
                                       size_t bytes,
                                       struct bytes_mut *ret_room,
                                       struct pyr_error *reterr);

/** Give the room back unused; it may be gone already. */
void member_unreserve(struct member *member);

/** As partition_append, into the room of member_reserve. PYR_ERR_NOT_LEADER: it has ceased to lead
 * since, and the room is gone. */
MUST_CHECK enum pyr_err member_append(struct member *member,
                                      size_t bytes,
                                      uint64_t since_ns,
                                      struct member_proposal *ret_proposal,
                                      struct pyr_error *reterr);

/** Return what became of @proposal, made at this @member, as far as it knows. */
enum member_fate member_fate(const struct member *member, const struct member_proposal *proposal);

/** Return how far @member, if it leads, may have acknowledged from memory; else 0. */
int64_t member_held_end(const struct member *member);

/**
 * Let the log begin at @offset, as its leader: what is below may be removed everywhere once the
 * batch that says so, @ret_proposal, is committed. Errors as member_raise_token;
 * PYR_ERR_OUT_OF_RANGE: past the commit point. One that it begins at already, or behind, is no
 * error: then @ret_proposal ends at 0.
 */
MUST_CHECK enum pyr_err member_delete_before(struct member *member,
                                             int64_t offset,
                                             struct member_proposal *ret_proposal,
                                             struct pyr_error *reterr);

/* What an append has reached. */
struct member_receipt {
    int32_t epoch; /* With the offset: its position. */
    int64_t offset;
    uint32_t copies;         /* Voters that are known to have it, this one included. */
    uint32_t copies_durable; /* Of these, on stable storage. */
};

/** Tell what @proposal has reached by now. PYR_ERR_NOT_LEADER: not known here; PYR_ERR_NOT_FOUND:
 * something else stands there. */
MUST_CHECK enum pyr_err member_receipt(const struct member *member,
                                       const struct member_proposal *proposal,
                                       struct member_receipt *ret_receipt,
                                       struct pyr_error *reterr);

/* -- Appends that are judged --
 *
 * The batch of a producer is appended once, however often it is sent; one under a token, or for an
 * expected end, only if that holds. See validate.c, and partition/state/producers and conditions for what
 * is asked, in which order. Other batches may be appended between as ever: what they say is known,
 * too. */

/* What an append asks for. */
struct member_request {
    int64_t token; /* The log's is not above this; CONDITION_NONE: any. */
    int64_t
        expected_end;  /* Nothing but control batches stands from here on; CONDITION_NONE: any. */
    uint64_t since_ns; /* As for partition_append; 0: now. */
};

enum member_verdict {
    MEMBER_APPENDED,
    MEMBER_REPEATED, /* It was before: the answer has those offsets. */
    MEMBER_REFUSED,  /* Because of token or end. A producer's sequences are taken. */
    MEMBER_OLD,      /* As in enum producer_verdict, likewise the rest. */
    MEMBER_GAP,
    MEMBER_FENCED,
    MEMBER_LOST,
    MEMBER_FULL,
};

struct member_answer {
    enum member_verdict verdict;
    enum condition_reason reason;    /* Of REFUSED. */
    struct member_proposal proposal; /* Where it stands, or what took its sequences; offset -1:
                                        nowhere. */

    /* When it may be told, see member_answer_fate. */
    struct member_proposal rests_on; /* This is to be committed; offset_end 0: nothing is. */
    bool needs_barrier;              /* And nobody else to lead since. */
    int32_t epoch;
    uint64_t judged_ns;
};

/**
 * Append the batch of @bytes in the room of member_reserve if @request, and what is known of its
 * producer, allow it.
 *
 * The batch is one that batch_verify accepts. With PYR_OK *@ret_answer says what became of it, and
 * the room is taken or given back. PYR_ERR_NOT_LEADER as member_append. PYR_ERR_BUSY: the log has
 * no room, or the leader has not committed its opening batch yet: try again. PYR_ERR_INVALID: no
 * client may append this, or ask for that; PYR_ERR_NO_MEMORY; others: the log could not be read for
 * what it says of producers. After those the room is still the caller's, and nothing has happened.
 */
MUST_CHECK enum pyr_err member_append_if(struct member *member,
                                         size_t bytes,
                                         const struct member_request *request,
                                         struct member_answer *ret_answer,
                                         struct pyr_error *reterr);

/**
 * Raise the log's token to @token: appends under lower ones are refused from here on.
 *
 * APPENDED; REPEATED: it is that high already; REFUSED: it is higher. Errors as member_append_if;
 * PYR_ERR_BUSY also while a batch is being built.
 */
MUST_CHECK enum pyr_err member_raise_token(struct member *member,
                                           int64_t token,
                                           struct member_answer *ret_answer,
                                           struct pyr_error *reterr);

/** Return whether @answer, given by @member, may be told (COMMITTED), has to wait (OPEN), or was
 * thrown away (LOST): what it says is not known any more, ask again. */
enum member_fate member_answer_fate(struct member *member, const struct member_answer *answer);

/* -- Who is alive --
 *
 * A follower believes in its leader while it hears beats, and a leader in itself, and in its lease,
 * while enough voters confirm them. With few logs each beat is told: member_heard at the follower,
 * and, when its answer is back, member_confirmed at the leader.
 *
 * With thousands, one beat goes from node to node for all logs that it leads, and a call for each
 * of them would cost more than the logs do. Then members ask, by heard_ns and confirmed_ns of their
 * options, when their time comes, before they answer a vote, and for a lease. What is left for the
 * owner to do for a log that a beat names, with its epoch and its commit end:
 *
 *     member_follows, and no new commit end   nothing: the beat is confirmed for this log
 *     else                                    member_heard. If that says so the beat is confirmed,
 *                                             and the commit end is known; if not, the answer names
 *                                             the log as an exception, and the next beat is told
 *                                             again.
 *
 * `changed` says when member_follows may have become false; it is called before anything leaves
 * that depends on it. Once a beat was confirmed, heard_ns must know of it (MEM-5): a lease of that
 * leader counts on this voter's silence.
 */

/** Return whether @member leads, and the epoch: then its beats go to all others. */
bool member_leads(const struct member *member, int32_t *ret_epoch);

/** Return whether @member follows @leader in @epoch and could confirm a beat just now. */
bool member_follows(const struct member *member, const struct quorum_member *leader, int32_t epoch);

/** Note a beat of @from, the leader of @epoch, which is committed up to @committed. Return whether
 * it is to be answered: it confirms the lease of that leader. */
bool member_heard(struct member *member,
                  const struct quorum_member *from,
                  int32_t epoch,
                  int64_t committed);

/** Note that @by has confirmed @epoch, answering a beat sent at @sent_ns of the own clock. */
void member_confirmed(struct member *member,
                      const struct quorum_member *by,
                      int32_t epoch,
                      uint64_t sent_ns);

/** Hand the lead over to @to, when it is level. */
void member_hand_over(struct member *member, const struct quorum_member *to);

/** Return whether a linearizable read may be answered from here now. */
bool member_lease_holds(struct member *member);

/* -- Changes of members --
 *
 * Who votes, who learns and by which rules is said by the log itself (partition/state/config_history.h). To
 * change it, the leader is told what is wanted, again and again until it is there; whoever leads
 * meanwhile goes on where the log is.
 *
 *      {1 2 3}  wanted {1 2 4}
 *         |  4 learns                     one batch: nobody counts differently
 *         v
 *      {1 2 3} learner 4
 *         |  4 is level                   reaches within a timeout what the log had at its begin
 *         v
 *      {1 2 3} and {1 2 4}                decides by both
 *         |  settled
 *         v
 *      {1 2 4}
 */

/* What a log says of its members. */
struct member_config {
    struct quorum_config config; /* While it changes: the one before. */
    bool is_changing;
    bool is_committed;
    int64_t offset_end; /* Where its batch ends; 0: the log was made with it. */
};

/** Tell the newest configuration of @member's log, which it has read. */
void member_config(const struct member *member, struct member_config *ret_config);

/** Return whether that is @wanted, and committed; false as long as damage hides it. */
bool member_has_config(const struct member *member, const struct quorum_config *wanted);

/** Return whether @member leads and sends its log to somebody who learns it. Who does not answer is
 * sent nothing but a question now and then. */
bool member_teaches(const struct member *member);

/**
 * Lead the log one step on towards the configuration @wanted, from the one whose batch ends at
 * @expected_end; -1: whichever it is.
 *
 * PYR_OK: it is there, committed. PYR_ERR_BUSY: not yet, and the message says what is waited for:
 * call again after a step. PYR_ERR_NOT_LEADER; PYR_ERR_CONDITION: it is another configuration that
 * this would begin at; PYR_ERR_INVALID: there can be no such configuration.
 */
MUST_CHECK enum pyr_err member_change(struct member *member,
                                      const struct quorum_config *wanted,
                                      int64_t expected_end,
                                      struct pyr_error *reterr);

/* -- Linearizable reads --
 *
 * Three ways to read up to a point below which nothing is missing that was committed before the
 * read began: at the leader under its lease, checked again after the value was read; at the leader
 * behind a barrier, a round of beats sent after the read began; at any member by asking R of them.
 * Then the log is read as ever, up to the commit point. */

/** Return whether a round of beats that was sent at or after @since_ns, of the own clock, has shown
 * that no other leads: what was committed before @since_ns is committed here. */
bool member_barrier_holds(struct member *member, uint64_t since_ns);

/* A quorum read, the caller's. Not to be moved while it is under way. */
struct member_read {
    struct quorum_read inner;
    struct member_read *next; /* Of the member's. */
    uint64_t asked_ns;
};

/** Begin @read at @member, and ask. It is under way until member_read_end. PYR_ERR_UNSUPPORTED: the
 * quorums of the log do not meet; PYR_ERR_FAILED. */
MUST_CHECK enum pyr_err member_read_begin(struct member *member,
                                          struct member_read *read,
                                          struct pyr_error *reterr);

/** Return how far @read is, asking again who has been silent for too long. READS_DONE: what is
 * committed now may be read. */
enum reads_state member_read_step(struct member *member, struct member_read *read);

/** Give @read up, or end it. */
void member_read_end(struct member *member, struct member_read *read);

/* -- Looking -- */

/** Return the core of @member. Borrows. */
const struct replica *member_replica(const struct member *member);

/** Return what @member knows by folding its log. Borrows. */
const struct fold *member_fold(const struct member *member);

/** Return what @member has done. Borrows. */
const struct member_counts *member_counts(const struct member *member);

/** Note that @offset of @partition cannot be read from the disk: a replica has it mended by the
 * others. */
void partition_damaged(struct partition *partition, int64_t offset);

#endif /* REPLICA_REPLICA_H */
