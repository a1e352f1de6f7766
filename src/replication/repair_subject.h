/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the subject of a REPAIR message, or of its response, against the message's range.
 *
 * All subjects concern committed data, so any replica may respond, whatever its epoch. The
 * consensus state machine ignores them.
 */
#pragma once

#include "replication/message.h"

/** Return the subject of @body, which is untrusted, or REPAIR_SUBJECT_INVALID if its range does not
 * fit that subject. */
static inline enum repair_subject repair_subject(const struct consensus_repair *body)
{
    bool fits = false;

    switch (body->subject) {
    case REPAIR_SUBJECT_RANGE:
    case REPAIR_SUBJECT_COPY:
        fits = body->offset >= 0 && body->offset_end > body->offset;
        break;
    case REPAIR_SUBJECT_SNAPSHOT:
        fits = body->offset >= 0 && body->offset_end == body->offset;
        break;
    case REPAIR_SUBJECT_HASH:
        fits = body->offset_end >= 0;
        break;
    case REPAIR_SUBJECT_PROGRESS:
    case REPAIR_SUBJECT_NOTICE:
    case REPAIR_SUBJECT_PRESENCE:
        fits = true;
        break;
    case REPAIR_SUBJECT_INVALID:
        break;
    }
    return fits ? body->subject : REPAIR_SUBJECT_INVALID;
}

/** Return whether @message is a REPAIR message, or a response to one, with @subject. */
static inline bool repair_is_about(const struct consensus_message *message,
                                   enum repair_subject subject)
{
    bool is_repair =
        message->kind == CONSENSUS_REPAIR || message->kind == CONSENSUS_REPAIR_RESPONSE;
    return is_repair && repair_subject(&message->as.repair) == subject;
}
