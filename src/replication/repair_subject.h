/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The subjects of the REPAIR message and of its response.
 *
 * On the wire, the subject is implied by the range and by `is_copy`. All subjects concern committed
 * data, so any replica may respond, whatever its epoch. The consensus state machine ignores them.
 */
#pragma once

#include "replication/message.h"

/* The offsets that stand for the subjects which have no range. */
enum {
    REPAIR_OFFSET_OF_PROGRESS = -1,
    REPAIR_OFFSET_OF_NOTICE = -2,
    REPAIR_OFFSET_OF_HASH = -3,
    REPAIR_OFFSET_OF_REWRITE = -4,
};

enum repair_subject {
    REPAIR_SUBJECT_INVALID, /* No correct replica sends this. The receiver ignores it. */
    /* The original batches of a damaged range, which the requester verifies against its index. */
    REPAIR_SUBJECT_RANGE,
    /* Batches for new segments. They may be compacted. */
    REPAIR_SUBJECT_COPY,
    /* A snapshot that ends past `offset`, for a requester that cannot read who the voters are. Such
     * a requester also gets one in response to a RANGE that the responder no longer has. */
    REPAIR_SUBJECT_SNAPSHOT,
    /* How far the responder has compacted its log. */
    REPAIR_SUBJECT_PROGRESS,
    /* The sender's log is damaged. This has no response. */
    REPAIR_SUBJECT_NOTICE,
    /* The sender has rewritten a damaged segment, which can now be copied. This has no response. */
    REPAIR_SUBJECT_REWRITE,
    /* The running hash after the last batch that ends at or before `offset_end`. The response has
     * it in `boundary`, unless it says `is_missing`. */
    REPAIR_SUBJECT_HASH,
};

/** Return the subject of @body, which is untrusted. */
static inline enum repair_subject repair_subject(const struct consensus_repair *body)
{
    if (body->offset == REPAIR_OFFSET_OF_PROGRESS) {
        return REPAIR_SUBJECT_PROGRESS;
    }
    if (body->offset == REPAIR_OFFSET_OF_NOTICE) {
        return REPAIR_SUBJECT_NOTICE;
    }
    if (body->offset == REPAIR_OFFSET_OF_REWRITE) {
        return REPAIR_SUBJECT_REWRITE;
    }
    if (body->offset == REPAIR_OFFSET_OF_HASH && body->offset_end >= 0) {
        return REPAIR_SUBJECT_HASH;
    }
    if (body->offset < 0 || body->offset_end < body->offset) {
        return REPAIR_SUBJECT_INVALID;
    }
    if (body->offset_end == body->offset) {
        return body->is_copy ? REPAIR_SUBJECT_INVALID : REPAIR_SUBJECT_SNAPSHOT;
    }
    return body->is_copy ? REPAIR_SUBJECT_COPY : REPAIR_SUBJECT_RANGE;
}

/** Return whether @message is a REPAIR message, or a response to one, with @subject. */
static inline bool repair_is_about(const struct consensus_message *message,
                                   enum repair_subject subject)
{
    bool is_repair =
        message->kind == CONSENSUS_REPAIR || message->kind == CONSENSUS_REPAIR_RESPONSE;
    return is_repair && repair_subject(&message->as.repair) == subject;
}
