/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages that the replicas of a log exchange.
 *
 *     PREVOTE           asks whether the receiver would grant a vote; changes no state
 *     VOTE              requests a vote; a grant is sent once the promised epoch is durable
 *     APPEND            carries batches; the response reports the matched durable offset,
 *                       or where the logs may diverge
 *     INSTALL_SNAPSHOT  resets a follower to the leader's log start, or to the end of its
 *                       compacted segments
 *     TIMEOUT_NOW       tells a caught-up follower to campaign at once (leadership transfer)
 *     GET_LOG_END       asks for the receiver's log end, for quorum reads (quorum_read.h)
 *                       and the startup check for lost disk writes (rollback_check.c)
 *     REPAIR            asks for committed batches, or has another enum repair_subject
 *
 * Every message carries the ids of its log, its sender, the sender's data directory and the
 * sender's current run (boot id). Messages from a node's previous disk or from a deleted log of the
 * same name are therefore never accepted.
 * Every message, including responses and rejections, carries an epoch for fencing (RPL-1). The
 * batches of an APPEND and the state snapshot of an INSTALL_SNAPSHOT travel as a separate payload
 * that the consensus core never sees.
 *
 * Threads: plain values.
 */
#pragma once

#include "base/checksum.h"
#include "base/log_id.h"
#include "quorum/config.h"
#include "quorum/log_position.h"

enum consensus_message_kind {
    CONSENSUS_MESSAGE_NONE,
    CONSENSUS_PREVOTE,
    CONSENSUS_PREVOTE_RESPONSE,
    CONSENSUS_VOTE,
    CONSENSUS_VOTE_RESPONSE,
    CONSENSUS_APPEND,
    CONSENSUS_APPEND_RESPONSE,
    CONSENSUS_TIMEOUT_NOW,
    CONSENSUS_GET_LOG_END,
    CONSENSUS_GET_LOG_END_RESPONSE,
    CONSENSUS_INSTALL_SNAPSHOT,
    CONSENSUS_REPAIR,
    CONSENSUS_REPAIR_RESPONSE,
    CONSENSUS_MESSAGE_KINDS
};

/* How far a log may have reached before its WAL was damaged; see quorum_loss.c. */
struct consensus_lost_end {
    int64_t offset; /* 0 if nothing is lost. */
    bool is_margin; /* The true end is unknown, so `offset` includes a safety margin. */
};

/* The running hash (segment/chain.h) of all batches of a log below `end`. */
struct consensus_hash {
    int64_t end; /* 0 if no hash is given. */
    uint64_t value;
};

/* Two logs have different batches at equal epochs and offsets; see divergence.c. */
struct consensus_divergence {
    bool is_found;
    int64_t offset; /* The logs are equal below this. */
};

/* The body of PREVOTE and VOTE. */
struct consensus_vote_request {
    struct quorum_position log; /* The end of the candidate's log. */
    /* In a leadership transfer, the epoch of the leader that requested it; otherwise EPOCH_NONE. */
    int32_t transfer_epoch;
};

/* The body of PREVOTE_RESPONSE and VOTE_RESPONSE. */
struct consensus_vote_response {
    bool is_granted;
    bool is_removed;                   /* A committed configuration has removed the candidate. */
    struct consensus_lost_end gap_end; /* The winner must not use the offsets below this again. */
    struct quorum_position committed; /* The vote counts only if the candidate has this position. */
};

/* APPEND: describes consecutive batches of one epoch. Without batches it is a probe that asks
 * whether the follower has the position `before`. */
struct consensus_batches {
    /* The offset of the first batch, and the epoch of the batch before it. */
    struct quorum_position before;
    int32_t epoch;      /* The epoch of all the batches. */
    int64_t offset_end; /* End offset of the batches; equals before.end in a probe. */
    int64_t committed;  /* The leader's commit offset. */
    int64_t durable;    /* The leader's own durable offset. */
    /* If it is found, the follower has other records than a write quorum, and must stop. */
    struct consensus_divergence divergence;
    bool counts_all_voters; /* The leader has excluded no voter; see force_reconfigure.c. */
};

/* INSTALL_SNAPSHOT: the position from which the leader can send appends. Everything below it was
 * committed, and has been deleted or compacted. */
struct consensus_install_snapshot {
    /* The offset from which the leader can send appends, and the epoch of the batch before that
     * offset. */
    struct quorum_position position;
    uint64_t digest; /* Running hash of all batches before the log start offset. */
    /* Number of control batches before the log start. The offsets that users see skip them. */
    int64_t internal_count;
    int64_t committed; /* The leader's commit offset. */
};

enum consensus_outcome {
    CONSENSUS_OUTCOME_STALE_EPOCH, /* The sender's epoch is stale. */
    /* The follower's log matches the leader's just before the batches (Raft's consistency
     * check). */
    CONSENSUS_OUTCOME_MATCHED,
    /* The follower's log does not match the leader's just before the batches. */
    CONSENSUS_OUTCOME_DIVERGED,
    /* The follower does not know whether its log matches up to the commit offset; the leader must
     * probe it with an empty APPEND. */
    CONSENSUS_OUTCOME_UNKNOWN,
};

/* APPEND_RESPONSE. */
struct consensus_append_response {
    enum consensus_outcome outcome;
    int64_t position; /* The start offset of the APPEND being responded to. */
    int64_t durable;  /* If matched: the offset up to which the log matches and is durable. */
    /* If the logs match: the offset up to which the follower acknowledges batches that it has not
     * synced yet. Either greater than `durable`, or 0. */
    int64_t buffered;
    /* If the logs diverge: the follower's highest epoch that does not exceed the one in the
     * request, and the offset at which that epoch ends. */
    struct quorum_position epoch_end;
    int64_t committed; /* If the logs diverge: the follower's commit offset. */
    /* If the logs match: a hash that covers all that is acknowledged. The driver fills it in. */
    struct consensus_hash hash;
};

/* Marks a GET_LOG_END request as part of a rollback check, not of a quorum read. */
#define ROLLBACK_CHECK_REQUEST 0

/* The body of GET_LOG_END and GET_LOG_END_RESPONSE. */
struct consensus_log_end {
    /* Random id chosen at each start of the requester, so that it can ignore responses to requests
     * from before a restart. */
    uint64_t boot_id;
    uint64_t number; /* The request number. */
    /* The sender's log end. Set in responses, and in the requests of a rollback check. */
    struct quorum_position log;
    /* In a response: the highest (promised epoch, durable offset) pair that the requester has ever
     * reported. The requester compares it with its own disk to detect lost data. */
    struct quorum_position reported;
    /* In a response: the epoch of the last batch that the requesting replica has told the
     * responder is durable. EPOCH_NONE if unknown. */
    int32_t reported_batch_epoch;
    /* Upper bound on the log position that the responder may have acknowledged without an fsync. */
    struct quorum_position upper_bound;
    struct consensus_lost_end lost_end; /* In a response: what the responder may have lost. */
};

/* What a REPAIR message, or its response, is about. The values are those on the wire. */
enum repair_subject : uint8_t {
    REPAIR_SUBJECT_INVALID, /* No correct replica sends this. The receiver ignores it. */
    /* The original batches of a damaged range, which the requester verifies against its index. */
    REPAIR_SUBJECT_RANGE,
    /* Batches for new segments. They may be compacted (partition/replica/install_segments.c). */
    REPAIR_SUBJECT_COPY,
    /* A snapshot that ends past `offset`, for a requester that cannot build its state. */
    REPAIR_SUBJECT_SNAPSHOT,
    /* How far the responder has compacted its log. */
    REPAIR_SUBJECT_PROGRESS,
    /* The sender's log is damaged. This has no response. */
    REPAIR_SUBJECT_NOTICE,
    /* The running hash after the last batch that ends at or before `offset_end`. The response has
     * it in `boundary`, unless it says `is_missing`. */
    REPAIR_SUBJECT_HASH,
    /* Which replica the node has. The sender of the response is the answer. */
    REPAIR_SUBJECT_PRESENCE,
};

/* The body of REPAIR and its response. */
struct consensus_repair {
    enum repair_subject subject; /* Read that of a received message with repair_subject(). */
    int64_t offset;              /* Offset of the first batch. */
    int64_t offset_end;          /* End offset, exclusive. */

    /* The remaining fields are set only in a response. */
    /* The responder has compacted the requested batches. It then sends them only for a copy. */
    bool is_compacted;
    /* The batch at `offset` is damaged on the responder too, or lies beyond the end of its log.
     * For an empty range, the responder has no snapshot past `offset`. */
    bool is_missing;
    uint32_t checksum;  /* For a copy: CRC32C of the payload. */
    int64_t cleaned_to; /* For a copy: see struct compaction_marks. */
    int64_t purged_to;
    int64_t marker_span;
    /* For a copy: the number of control records in the log before the returned batches. */
    int64_t internal_count;

    /* The end of the segment that has the returned batches. With `is_missing`, it is the end of the
     * damage instead, without a hash or a time. Its offset is 0 if it is unknown. A request
     * may set `epoch` to that of the batch at `offset`. */
    struct consensus_boundary {
        int64_t offset;
        int64_t internal_count;
        uint64_t digest;
        int64_t clock_ms;
        int32_t epoch;
    } boundary;
};

struct consensus_message {
    enum consensus_message_kind kind;
    int32_t epoch; /* The epoch that the sender campaigns for, leads, follows or responds to. */
    int32_t promised_epoch; /* The sender's durable promised epoch. */
    /* End offset of the sender's newest configuration batch, or QUORUM_END_UNKNOWN if the sender
     * cannot read that batch. */
    int64_t config_end;
    /* The highest pair of promised epoch and durable offset that the recipient has reported to the
     * sender (rollback_check.c). Zero in an APPEND with batches, and in REPAIR messages. */
    struct quorum_position reported;
    /* The replica that the message is meant for, as consensus_tag_of() gives it, because a message
     * to a lost or retired replica reaches its successor. Zero if the sender names none, as
     * version 0.5.0 does in an APPEND with batches. */
    uint32_t recipient;

    union {
        struct consensus_vote_request vote_request;
        struct consensus_vote_response vote_response;
        struct consensus_batches batches;
        struct consensus_append_response response;
        struct consensus_install_snapshot install_snapshot;
        struct consensus_log_end log_end;
        struct consensus_repair repair;
    } as;
};

/** Return a short form of the storage id of @replica. */
static inline uint32_t consensus_tag_of(const struct replica_id *replica)
{
    return checksum_crc32c(0,
                           (struct bytes){replica->storage.value, sizeof replica->storage.value});
}

/* Identifies the sender and the log. It is the same for all messages of a replica until its process
 * restarts. */
struct consensus_envelope {
    struct log_id log;
    struct replica_id from;
    uint64_t incarnation; /* Number of times that the sender's node has started. */
    uint64_t boot_id;     /* Random id chosen at the node's latest start. */
};
