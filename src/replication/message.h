/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/message - what the replicas of one log say to each other.
 *
 * Part of the path:  replica_step -> [message] -> transport, simulator -> replica_step elsewhere
 *
 *     PREVOTE     would you elect me?         PREVOTE_ANSWER  promises nothing
 *     VOTE        elect me for this epoch     VOTE_ANSWER     the promise is durable by now
 *     APPEND      batches behind this place   APPEND_ANSWER   durable and alike up to here, or
 *                                                             where our logs may part
 *     HEAD        what you lack is gone: begin anew where my log does
 *     HAND_OVER   stand at once, you are level
 *     TAIL        how far is your log?        TAIL_ANSWER     for quorum reads (quorum_read.h), and what
 *                                                             the asker has told (rollback_check.c)
 *     MEND        what stands there?          MEND_ANSWER     for a disk that is damaged there
 *
 * Every message says whose it is down to the storage and the run of the process, and which log it
 * is about, so that nothing of a node's former disk or of a deleted namesake is ever taken. And
 * every message carries an epoch, answers and refusals too: all of them are fenced (RPL-1). The
 * batches of an APPEND travel beside it, and what a log says up to its begin beside a HEAD; the
 * core never sees those bytes.
 *
 * Threads: plain values.
 */
#ifndef REPLICATION_MESSAGE_H
#define REPLICATION_MESSAGE_H

#include "base/log_id.h"
#include "quorum/config.h"
#include "quorum/log_position.h"

enum replica_message_kind {
    REPLICA_MESSAGE_NONE,
    REPLICA_PREVOTE,
    REPLICA_PREVOTE_ANSWER,
    REPLICA_VOTE,
    REPLICA_VOTE_ANSWER,
    REPLICA_APPEND,
    REPLICA_APPEND_ANSWER,
    REPLICA_HAND_OVER,
    REPLICA_TAIL,
    REPLICA_TAIL_ANSWER,
    REPLICA_HEAD,
    REPLICA_MEND,
    REPLICA_MEND_ANSWER,
    REPLICA_MESSAGE_KINDS
};

/* PREVOTE and VOTE. */
struct replica_candidacy {
    struct quorum_position log; /* How far the candidate's log reaches. */
    int32_t handed_over;        /* The epoch whose leader asked for it, else EPOCH_NONE. */
};

/* PREVOTE_ANSWER and VOTE_ANSWER. */
struct replica_ballot {
    bool is_granted;
    bool is_removed; /* A committed configuration does not have the candidate any more. */
};

/* APPEND: batches of one epoch that follow on a place. Without batches it only asks whether that
 * place is there. */
struct replica_batches {
    struct quorum_position before; /* Where they follow, and the epoch of the batch before. */
    int32_t epoch;                 /* Of all of them. */
    int64_t offset_end;            /* Where they end; before.end: there are none. */
    int64_t committed;             /* The leader's commit end, */
    int64_t durable;               /* and how far its own disk has the log. */
};

/* HEAD: where the leader's log begins. All below is committed, and no longer there. */
struct replica_head {
    struct quorum_position place; /* With the epoch of the batch before. */
    uint64_t digest;              /* Of all that was appended up to there. */
    int64_t committed;            /* The leader's commit end. */
};

enum replica_outcome {
    REPLICA_OUTCOME_REFUSED, /* The epoch is overtaken. */
    REPLICA_OUTCOME_ALIKE,   /* The place before the batches was there. */
    REPLICA_OUTCOME_FORK,    /* It was not. */
    REPLICA_OUTCOME_UNKNOWN, /* Less than is committed was compared: ask. */
};

/* APPEND_ANSWER. */
struct replica_answer {
    enum replica_outcome outcome;
    int64_t place;   /* Where the batches begin. */
    int64_t durable; /* Alike: with the leader's log, and on stable storage. */
    int64_t held;    /* Alike: and in memory, if that is more and may be told; else 0. */
    struct quorum_position fork; /* Fork: epochs_end_of(the epoch that was missing). */
};

/* The number of a question that is no quorum read's: it asks for `seen`. */
#define RECALL_NUMBER 0

/* TAIL and TAIL_ANSWER. */
struct replica_tail {
    uint64_t run;                 /* The asker's mark, see reads_is_ours. */
    uint64_t number;              /* Of the question. */
    struct quorum_position log;   /* How far the sender's reaches, if it answers or has started, */
    struct quorum_position seen;  /* and the furthest that the asker ever told it of its disk: what
                                     it promised, and how far the log was durable under that. */
    int32_t seen_batch;           /* The epoch of the last batch of that; EPOCH_NONE: not known. */
    struct quorum_position reach; /* No further reached what the sender acknowledged from memory. */
};

/* MEND and MEND_ANSWER: committed batches, for a replica whose disk is damaged there. Its segment
 * knows which bytes it had, so that anybody may answer and nothing is fenced
 * (partition/replica/repair). An answer with nothing between its offsets has what the log says by now,
 * as a HEAD: for who does not know its members, and asks for what is gone (partition/replica/repair_config).
 */
struct replica_mend {
    int64_t offset;     /* From the batch that begins here on, */
    int64_t offset_end; /* up to here. */
};

struct replica_message {
    enum replica_message_kind kind;
    int32_t epoch;      /* The one it stands for, leads, follows or answers to. */
    int32_t promise;    /* The sender's, durable. */
    int64_t config_end; /* Where the newest configuration in its log ends; QUORUM_END_UNKNOWN: it
                           cannot read that. */

    union {
        struct replica_candidacy candidacy;
        struct replica_ballot ballot;
        struct replica_batches batches;
        struct replica_answer answer;
        struct replica_head head;
        struct replica_tail tail;
        struct replica_mend mend;
    } as;
};

/** Return whether what travels beside @message is what a log says, and no batches. */
static inline bool replica_message_has_fold(const struct replica_message *message)
{
    const struct replica_mend *mend = &message->as.mend;
    return message->kind == REPLICA_HEAD ||
           (message->kind == REPLICA_MEND_ANSWER && mend->offset_end == mend->offset);
}

/* Whose it is, and about what: the same for all messages of one replica and one run. */
struct replica_envelope {
    struct log_id log;
    struct quorum_member from;
    uint64_t incarnation; /* Of the sender's node: counts its starts, */
    uint64_t run;         /* and was drawn at random at this one. */
};

#endif /* REPLICATION_MESSAGE_H */
