/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/replica/internal - what the files of a member say to each other.
 *
 * Threads: as replica.h.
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

/* The most that can follow in one step on an effect for which the log has no room. */
enum { MEMBER_REST_MAX = 8 };

/* What one follower is sent; see replicator.c. */
struct member_feed {
    struct quorum_member owner; /* Who it is about, whatever its number becomes. */
    struct cache_place place;   /* Where the last batches were found. */
    bool is_sent;               /* SENT is to be told, */
    int32_t epoch;              /* with these. */
    int64_t offset_end;
    uint64_t bytes;
    struct peer_read *read;      /* From a segment, under way or done; else NULL. */
    struct replica_message next; /* Wanted at the end of the turn, or behind the read; or NONE. */
    uint64_t rests_ns;           /* It is behind, and gets nothing before; 0: it is not. */
    struct pace_debt debt;
};

/* What can be seen of a member from outside. */
struct member_look {
    int32_t epoch;
    int32_t leader; /* As peer; while it follows. */
    bool leads;
    bool is_suspect;
    bool follows;
    int64_t committed;
    int64_t acknowledged;
    enum pyr_err failure;
};

struct member {
    struct partition *partition;
    struct list_node news; /* In the shard's list of those that want a step. */
    struct replica replica;
    struct member_options options;
    struct member_counts counts;
    struct epoch_row *rows; /* Of the replica's table. */
    struct replica_progress *progress;
    struct member_feed *feeds; /* By peer, like these. */
    int32_t peers_max;
    struct peer_read *strays;     /* Reads for followers that are none any more. */
    struct quorum_config config;  /* What the log began with, */
    struct membership membership; /* and what it says since. */
    uint64_t configured;          /* membership.changes, as far as the core was told. */
    int64_t level_end;            /* Who is to vote has to reach this, */
    uint64_t level_ns;            /* set then; 0: nobody is waited for. See reconfigure.c. */
    struct io_timer timer;
    struct member_look look; /* When the owner was last told. */
    int64_t held_most;       /* Leader: the furthest that it may have acknowledged from memory. */
    struct pyr_error failure;
    bool is_stopping;
    bool has_reserved; /* Somebody builds a batch. */

    /* What waits for room in the log, and since when. */
    uint64_t waits_ns;
    uint32_t rest_first;
    uint32_t rest_count;
    struct replica_effect rest[MEMBER_REST_MAX];
    uint8_t *held; /* Batches of the letter that the rest is of, or NULL. */
    struct bytes held_left;

    uint32_t reads;                     /* Of segments, under way. */
    uint32_t feeds_busy;                /* A bit for each feed that has something to do. */
    int64_t timed_end;                  /* Leader: the commit up to here is timed, 0: none is, */
    uint64_t timed_ns;                  /* since then. */
    struct member_read *asking;         /* Quorum reads under way. */
    uint64_t questions;                 /* Asked so far. */
    struct fold fold;                   /* What is known by folding the log. */
    struct fold_save *saving;           /* A snapshot of it, under way or done. */
    int64_t fold_saved;                 /* Of which offset the snapshot on stable storage is. */
    struct quorum_position fold_awaits; /* The log has to reach this for the fold to be known again;
                                           end 0: it has not. */
    enum pyr_err fold_failure;          /* Why it is not known. */
    uint32_t fold_failures;             /* In a row. */
    uint64_t fold_retry_ns;
    struct carry *carry; /* Compaction under way, or NULL; */
    int64_t carry_due;   /* and with how many records the log is looked at for the next one. */
    bool is_blind;       /* Its log is damaged where it says who its members are: it takes no part
                            before that is mended. */
    bool lacks_snapshot; /* Not its log is, but the snapshot of what its log has no more. */
    struct quorum_member caller; /* Who sends it batches meanwhile, and may lead. */
    int64_t damage;   /* An offset that cannot be read from the disk, -1: none is known, */
    uint64_t mend_ns; /* and when to begin to mend it, see repair.c. */
    struct member_mend *mend;
    struct peer_read *loan;
    uint64_t start_retry_ns; /* When the log's start is to be moved again; UINT64_MAX: it is not. */
    uint64_t
        start_waits_ns; /* Leader: since when it waits for the slowest voter; 0: it does not. */
};

/* -- replica.c -- */

/** Tell the core of @event, and carry out what follows. @batches are those of its message. */
void member_tell(struct member *member, struct replica_event event, struct bytes batches);

/** Tell the core how far a leader's log goes, and which configuration is its newest, if it does not
 * know. */
void member_level(struct member *member);

/** See that @member, whose core has heard something, goes on at the end of the turn, and that its
 * owner knows what changed. */
void member_heed(struct member *member);

/** Take no part any more, because of @error. */
void member_fail(struct member *member, const struct pyr_error *error);

/* -- scheduler.c -- */

/** Have @member stepped at the next members_step. */
void member_note(struct member *member);

/** Ask for beats that the core of @member has not heard of, if it waits for nothing. */
void member_ask(struct member *member);

/** Tell the owner if what it sees of @member has changed. */
void member_show(struct member *member);

/** Return whether effects wait for room. */
static inline bool member_waits(const struct member *member)
{
    return member->rest_count > 0;
}

/** Return whether the core may be told something now that may as well be lost. */
static inline bool member_listens(const struct member *member)
{
    return member->failure.code == PYR_OK && !member_waits(member) && !member->is_stopping &&
           !member->is_blind;
}

/* -- peer_acks.c -- */

/** Keep @heard, what others told of their disks, in the place of what @partition has of it. */
void heard_keep(struct partition *partition, struct bytes heard);

/** Copy the positions that peers have acknowledged to @member into its partition, from where the
 * WAL and the checkpoint persist them. */
void heard_gather(struct member *member);

/** Remind the core of what others had told of their disks before this start. */
void heard_tell(struct member *member);

/* -- epoch_cache.c -- */

/** Return how many rows the table of @partition should have at first. */
uint32_t member_epochs_count(const struct partition *partition);

/** Return where @partition begins: below there is nothing, and all of it is committed. */
struct quorum_position member_floor(const struct partition *partition);

/** Fill @table, whose rows are so many, with the epochs of @partition. */
void member_epochs_fill(const struct partition *partition, struct epoch_table *table);

/** See that the next step finds room in the table; false: it never will, and @member has failed.
 * Without memory the core takes no appends and does not stand. */
bool member_epochs_grow(struct member *member);

/* -- reconfigure.c -- */

/** Go by the configuration that the log has, now that it was folded; or be blind, if that cannot be
 * for damage that others may mend. Errors as member_open. */
MUST_CHECK enum pyr_err config_open(struct member *member, struct pyr_error *reterr);

/** See that the configurations in @batches, of a letter, will find room. PYR_ERR_BUSY. */
MUST_CHECK enum pyr_err config_admit(struct member *member,
                                     struct bytes batches,
                                     struct pyr_error *reterr);

/** Return whether the core goes by another configuration than the log's newest. */
bool config_is_news(const struct member *member);

/** Return the event that tells it, and note that it is told. */
struct replica_event config_event(struct member *member);

/** End the change that the newest configuration is about: append what it leads to. If that cannot
 * be now, the core asks again. */
void config_end(struct member *member);

/** Have room for the members that @place, of a snapshot, names. PYR_ERR_BUSY: there is no memory.
 */
MUST_CHECK enum pyr_err config_restart_check(struct member *member,
                                             const struct fold_place *place,
                                             struct pyr_error *reterr);

/** Go by them: the log was emptied, and is on its way to @place. */
void config_restart(struct member *member, const struct fold_place *place);

/* -- effects.c -- */

/** Carry out what the last step of the core asks for, or as much as there is room for. */
void effects_run(struct member *member, struct bytes batches);

/** Go on with what waits. */
void effects_resume(struct member *member);

/** Take from a beat of peer @number, the leader of @epoch, that everything below @committed is,
 * while effects wait: it makes the room that they wait for. */
void effects_commit(struct member *member, int32_t number, int32_t epoch, int64_t committed);

/** Return until when what waits may wait. */
uint64_t effects_patience_ns(const struct member *member);

/** Leave an append that waits as it is: what it took, it has, and the rest was not in the letter.
 */
void effects_shorten(struct member *member);

/** Drop what waits. */
void effects_drop(struct member *member);

/** Return whether what became durable may be told now (MEM-2). */
bool effects_allow_durable(const struct member *member);

/** Send @message to @to, whoever that is, with @batches. */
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

/** Send batches as @effect says, at the end of the turn. */
void feed_begin(struct member *member, const struct replica_effect *effect);

/** Send what is due to a follower and tell the core; false if nothing is. */
bool feed_tell(struct member *member);

/** Time the commits of a leader, one at a time: by them its shard paces who is behind. */
void feed_time(struct member *member);

/** Return when a follower that is behind has rested enough; UINT64_MAX: none rests. */
uint64_t feed_due_ns(const struct member *member);

/** Put the feeds into the order of the core's new numbers. */
void feed_renumber(struct member *member);

/** Free what was read for followers that are none any more. */
void feed_strays_free(struct member *member);

/* -- read_index.c -- */

/** Give @letter to the quorum reads under way, if it answers one. */
void member_read_answer(struct member *member, const struct member_letter *letter);

/* -- propose.c -- */

/** Write down what the log holds from @offset on, which is about to give way, if an unclean
 * election may have missed it, and say how many records that are: see quarantine_tail.c. Blocks. */
MUST_CHECK enum pyr_err aside_keep(const struct member *member,
                                   int64_t offset,
                                   uint64_t *ret_records,
                                   struct pyr_error *reterr);

/** Return up to where appends of this leader are acknowledged: what is committed, and where
 * elections may be unclean what W voters have. */
int64_t propose_acknowledged_end(const struct member *member);

/** Have the next checkpoint say whether @member answers from memory, if that has changed. */
void haste_look(struct member *member, bool is_stopping);

/** Tell the core how much it may tell from memory; false if that is no news. */
bool haste_tell(struct member *member);

/** Return PYR_OK if appends are taken here. */
MUST_CHECK enum pyr_err propose_check(const struct member *member, struct pyr_error *reterr);

/** Return PYR_OK if they are, and the room that was reserved is there still; else that is gone. */
MUST_CHECK enum pyr_err propose_reserved(struct member *member, struct pyr_error *reterr);

/** As member_append of the batch of @control, in the reserved room. After an error the room holds
 * what it held. */
MUST_CHECK enum pyr_err propose_control(struct member *member,
                                        const struct control *control,
                                        struct member_proposal *ret_proposal,
                                        struct pyr_error *reterr);

/* -- log_start.c -- */

/** Return whether @member, which may be NULL, leads its log, and may add a batch of its own to it
 * now.
 */
bool member_may_speak(const struct member *member);

/** Return up to where the start of the log that @member leads may move now, if it is to be at
 * @wanted; 0: it may not. */
int64_t member_start_limit(struct member *member, int64_t wanted);

/** Let the log begin where its committed batches say, once what is below is not needed. */
void member_start_step(struct member *member);

/** Return when that has to be tried again. */
uint64_t member_start_due_ns(const struct member *member);

/* -- install_snapshot.c -- */

/** Send peer @number the HEAD @message, with what the log says up to its commit point. */
void head_send(struct member *member, int32_t number, const struct replica_message *message);

/** Hold the payload of @letter, a HEAD, against what its message says. */
MUST_CHECK enum pyr_err head_check(const struct member *member,
                                   const struct member_letter *letter,
                                   struct pyr_error *reterr);

/** Empty the log, and let it go on as @head says, of whose @payload head_check has seen. Blocks for
 * a write. PYR_ERR_BUSY and others as partition_restart. */
MUST_CHECK enum pyr_err head_take(struct member *member,
                                  const struct replica_head *head,
                                  struct bytes payload,
                                  struct pyr_error *reterr);

/* -- repair.c -- */

/** Take batches that another replica gives for a damaged stretch. */
void mend_answer(struct member *member, const struct member_letter *letter);

/** Read what another replica's disk has lost. */
void mend_question(struct member *member, const struct member_letter *letter);

/** Do what is due for both. */
void mend_step(struct member *member);

/** Return when that is. */
uint64_t mend_due_ns(const struct member *member);

/** Give their memory back. */
void mend_end(struct member *member);

/* -- snapshot.c -- */

/** Return whether a snapshot of the fold at or behind @offset is on stable storage. If not it is
 * begun to be made, if that can be now. */
bool member_fold_covers(struct member *member, int64_t offset);

/** Note that the snapshot on stable storage is of @place now, which the log does not have yet. */
void member_fold_await(struct member *member, struct quorum_position place);

/** Fold the log anew, from its snapshot on or from its start. Blocks. Where that cannot be, nothing
 * is known for now, and fold_failure says why. */
void member_fold_build(struct member *member);

/** Do what is due for the fold. */
void member_fold_step(struct member *member);

/** Return when that is; it may be over. */
uint64_t member_fold_due_ns(const struct member *member);

/** Save it for the last time, if that is worth while. */
void member_fold_stop(struct member *member);

/** Return whether nothing is being saved. */
bool member_fold_is_quiet(const struct member *member);

/** Give its memory back. */
void member_fold_end(struct member *member);

#endif /* REPLICA_INTERNAL_H */
