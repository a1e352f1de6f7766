/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When you add a field to replication/message.h, also add it to wire/messages.def and to its table
 * in this file.
 */
#include "node/peer/codec.h"

/* The byte offsets of one value in a struct consensus_message and in a struct wire_message, and its
 * size. */
struct field {
    size_t inner;
    size_t wire;
    size_t bytes;
};

#define BYTES_OF(type, member) sizeof(((struct type *)nullptr)->as.member)

/* Define a struct field that maps the member @inner to the member @wire. If their sizes differ, the
 * macro divides by zero, which does not compile. */
#define FIELD(inner, wire)                                                                 \
    {offsetof(struct consensus_message, as.inner), offsetof(struct wire_message, as.wire), \
     BYTES_OF(wire_message, wire) /                                                        \
         (BYTES_OF(wire_message, wire) == BYTES_OF(consensus_message, inner))}
/* NOLINTNEXTLINE(bugprone-macro-parentheses): the arguments name members. */
#define POSITION(inner, wire) FIELD(inner.epoch, wire.epoch), FIELD(inner.end, wire.end)

static const struct field vote_request[] = {
    POSITION(vote_request.log, vote_request.log),
    FIELD(vote_request.transfer_epoch, vote_request.transfer_epoch),
};

static const struct field vote_response[] = {
    FIELD(vote_response.is_granted, vote_response.is_granted),
    FIELD(vote_response.is_removed, vote_response.is_removed),
    FIELD(vote_response.gap_end.offset, vote_response.gap_end),
    FIELD(vote_response.gap_end.is_margin, vote_response.is_margin),
    POSITION(vote_response.committed, vote_response.committed),
};

static const struct field append[] = {
    POSITION(batches.before, append.before),
    FIELD(batches.epoch, append.batches_epoch),
    FIELD(batches.offset_end, append.offset_end),
    FIELD(batches.committed, append.committed),
    FIELD(batches.durable, append.durable),
    FIELD(batches.divergence.is_found, append.is_diverged),
    FIELD(batches.divergence.offset, append.diverged_at),
    FIELD(batches.counts_all_voters, append.counts_all_voters),
};

static const struct field append_response[] = {
    FIELD(response.position, append_response.place),
    FIELD(response.durable, append_response.durable),
    FIELD(response.buffered, append_response.held),
    POSITION(response.epoch_end, append_response.divergence),
    FIELD(response.committed, append_response.committed),
    FIELD(response.hash.end, append_response.hash_end),
    FIELD(response.hash.value, append_response.hash),
};

static const struct field log_end[] = {
    FIELD(log_end.boot_id, log_end.run),
    FIELD(log_end.number, log_end.number),
    POSITION(log_end.log, log_end.log),
    POSITION(log_end.reported, log_end.seen),
    FIELD(log_end.reported_batch_epoch, log_end.seen_batch),
    POSITION(log_end.upper_bound, log_end.upper_bound),
    FIELD(log_end.lost_end.offset, log_end.lost_end),
    FIELD(log_end.lost_end.is_margin, log_end.is_margin),
};

static const struct field install_snapshot[] = {
    POSITION(install_snapshot.position, install_snapshot.place),
    FIELD(install_snapshot.digest, install_snapshot.digest),
    FIELD(install_snapshot.internal_count, install_snapshot.internal_count),
    FIELD(install_snapshot.committed, install_snapshot.committed),
};

static const struct field repair[] = {
    FIELD(repair.subject, repair.subject),
    FIELD(repair.offset, repair.offset),
    FIELD(repair.offset_end, repair.offset_end),
    FIELD(repair.is_compacted, repair.is_compacted),
    FIELD(repair.is_missing, repair.is_missing),
    FIELD(repair.checksum, repair.checksum),
    FIELD(repair.cleaned_to, repair.cleaned_to),
    FIELD(repair.purged_to, repair.purged_to),
    FIELD(repair.internal_count, repair.internal_count),
    FIELD(repair.marker_span, repair.marker_span),
    FIELD(repair.boundary.offset, repair.boundary_offset),
    FIELD(repair.boundary.internal_count, repair.boundary_internal_count),
    FIELD(repair.boundary.digest, repair.boundary_digest),
    FIELD(repair.boundary.clock_ms, repair.boundary_clock_ms),
    FIELD(repair.boundary.epoch, repair.boundary_epoch),
};

/* The wire kind and the fields of each kind of consensus message. The fields exclude the struct
 * wire_replica with which every wire body starts, so TIMEOUT_NOW has none. */
static const struct layout {
    enum wire_kind kind;
    uint32_t field_count;
    const struct field *fields;
} layouts[CONSENSUS_MESSAGE_KINDS] = {
    [CONSENSUS_PREVOTE] = {WIRE_PREVOTE, COUNT_OF(vote_request), vote_request},
    [CONSENSUS_PREVOTE_RESPONSE] = {WIRE_PREVOTE_RESPONSE, COUNT_OF(vote_response), vote_response},
    [CONSENSUS_VOTE] = {WIRE_VOTE, COUNT_OF(vote_request), vote_request},
    [CONSENSUS_VOTE_RESPONSE] = {WIRE_VOTE_RESPONSE, COUNT_OF(vote_response), vote_response},
    [CONSENSUS_APPEND] = {WIRE_APPEND, COUNT_OF(append), append},
    [CONSENSUS_APPEND_RESPONSE] = {WIRE_APPEND_RESPONSE, COUNT_OF(append_response),
                                   append_response},
    [CONSENSUS_GET_LOG_END] = {WIRE_GET_LOG_END, COUNT_OF(log_end), log_end},
    [CONSENSUS_GET_LOG_END_RESPONSE] = {WIRE_GET_LOG_END_RESPONSE, COUNT_OF(log_end), log_end},
    [CONSENSUS_INSTALL_SNAPSHOT] = {WIRE_INSTALL_SNAPSHOT, COUNT_OF(install_snapshot),
                                    install_snapshot},
    [CONSENSUS_REPAIR] = {WIRE_REPAIR, COUNT_OF(repair), repair},
    [CONSENSUS_REPAIR_RESPONSE] = {WIRE_REPAIR_RESPONSE, COUNT_OF(repair), repair},
    [CONSENSUS_TIMEOUT_NOW] = {WIRE_TIMEOUT_NOW, 0, nullptr},
};

static enum consensus_message_kind kind_of(enum wire_kind kind)
{
    for (int found = CONSENSUS_PREVOTE; found < CONSENSUS_MESSAGE_KINDS; found++) {
        ASSERT(layouts[found].kind != WIRE_NO_KIND);
        if (layouts[found].kind == kind) {
            return (enum consensus_message_kind)found;
        }
    }
    return CONSENSUS_MESSAGE_NONE;
}

/* Copy the fields of @layout from a struct consensus_message to a struct wire_message if @to_wire,
 * and otherwise in the opposite direction. */
static inline void copy_layout(const struct layout *layout,
                               bool to_wire,
                               void *to,
                               const void *from)
{
#pragma GCC unroll 8
    for (uint32_t index = 0; index < layout->field_count; index++) {
        const struct field *field = &layout->fields[index];
        memcpy((char *)to + (to_wire ? field->wire : field->inner),
               (const char *)from + (to_wire ? field->inner : field->wire), field->bytes);
    }
}

/* Copy the fields of a message of @kind. The two frequent kinds have their own branches, because a
 * constant layout lets the compiler turn the loop into plain assignments. */
static inline void copy_fields(enum consensus_message_kind kind,
                               bool to_wire,
                               void *to,
                               const void *from)
{
    if (kind == CONSENSUS_APPEND) {
        copy_layout(&layouts[CONSENSUS_APPEND], to_wire, to, from);
    } else if (kind == CONSENSUS_APPEND_RESPONSE) {
        copy_layout(&layouts[CONSENSUS_APPEND_RESPONSE], to_wire, to, from);
    } else {
        copy_layout(&layouts[kind], to_wire, to, from);
    }
}

/* -- REPAIR messages of versions 0.4.0 and 0.5.0 -- */

/* Before this version, a REPAIR message had no field for its subject. Its range implied the first
 * three subjects, and the offsets from -1 down stood for the next three. */
static constexpr uint8_t VERSION_WITH_SUBJECT = 13;

static bool is_repair(enum wire_kind kind)
{
    return kind == WIRE_REPAIR || kind == WIRE_REPAIR_RESPONSE;
}

static enum repair_subject implied_subject(const struct wire_repair *body)
{
    if (body->offset < REPAIR_SUBJECT_SNAPSHOT - REPAIR_SUBJECT_HASH) {
        return REPAIR_SUBJECT_INVALID;
    }
    if (body->offset < 0) {
        return (enum repair_subject)(REPAIR_SUBJECT_SNAPSHOT - body->offset);
    }
    if (body->is_copy) {
        return REPAIR_SUBJECT_COPY;
    }
    return body->offset_end == body->offset ? REPAIR_SUBJECT_SNAPSHOT : REPAIR_SUBJECT_RANGE;
}

void peer_msg_downgrade(struct wire_message *message, uint8_t version)
{
    struct wire_repair *body = &message->as.repair;
    ASSERT(is_repair(message->kind));

    if (version < VERSION_WITH_SUBJECT && body->subject > REPAIR_SUBJECT_SNAPSHOT) {
        body->offset = REPAIR_SUBJECT_SNAPSHOT - body->subject;
    }
}

/* -- Messages -- */

void peer_msg_to_wire(const struct peer_msg *msg, struct wire_message *ret_message)
{
    const struct consensus_message *message = &msg->message;
    const struct wire_replica replica = {.log = msg->envelope.log,
                                         .epoch = message->epoch,
                                         .promised_epoch = message->promised_epoch,
                                         .config_end = message->config_end,
                                         .seen = {message->reported.epoch, message->reported.end},
                                         .recipient = message->recipient};
    ASSERT(message->kind > CONSENSUS_MESSAGE_NONE);
    ASSERT(message->kind < CONSENSUS_MESSAGE_KINDS);
    ASSERT(msg->batches.count == 0 || message->kind == CONSENSUS_APPEND ||
           message->kind == CONSENSUS_INSTALL_SNAPSHOT ||
           message->kind == CONSENSUS_REPAIR_RESPONSE);
    ret_message->kind = layouts[message->kind].kind;
    ret_message->payload = msg->batches;
    ret_message->sender.node = msg->envelope.from.node;
    ret_message->sender.storage = msg->envelope.from.storage;
    ret_message->sender.incarnation = msg->envelope.incarnation;
    ret_message->sender.boot_id = msg->envelope.boot_id;
    memset(&ret_message->as, 0, sizeof ret_message->as);
    ret_message->as.timeout_now.replica = replica;
    copy_fields(message->kind, true, ret_message, message);
    if (message->kind == CONSENSUS_APPEND_RESPONSE) {
        ret_message->as.append_response.outcome = (uint8_t)message->as.response.outcome;
    } else if (is_repair(ret_message->kind)) {
        ret_message->as.repair.is_copy = message->as.repair.subject == REPAIR_SUBJECT_COPY;
    }
}

bool peer_msg_from_wire(const struct wire_message *message, struct peer_msg *ret_msg)
{
    struct consensus_message inner = {.kind = kind_of(message->kind)};
    if (inner.kind == CONSENSUS_MESSAGE_NONE ||
        (inner.kind == CONSENSUS_APPEND_RESPONSE &&
         message->as.append_response.outcome > CONSENSUS_OUTCOME_UNKNOWN)) {
        return false;
    }
    const struct wire_replica *replica = &message->as.timeout_now.replica;
    if (replica->seen.end < 0) {
        return false;
    }
    copy_fields(inner.kind, false, &inner, message);
    if (inner.kind == CONSENSUS_APPEND_RESPONSE) {
        inner.as.response.outcome = (enum consensus_outcome)message->as.append_response.outcome;
    } else if (is_repair(message->kind) && message->version < VERSION_WITH_SUBJECT) {
        inner.as.repair.subject = implied_subject(&message->as.repair);
    }
    ASSERT(message->payload.count == 0 || inner.kind == CONSENSUS_APPEND ||
           inner.kind == CONSENSUS_INSTALL_SNAPSHOT || inner.kind == CONSENSUS_REPAIR_RESPONSE);
    inner.epoch = replica->epoch;
    inner.promised_epoch = replica->promised_epoch;
    inner.config_end = replica->config_end;
    inner.recipient = replica->recipient;
    inner.reported = (struct quorum_position){replica->seen.epoch, replica->seen.end};
    *ret_msg = (struct peer_msg){
        .envelope = {.log = replica->log,
                     .from = {.node = message->sender.node, .storage = message->sender.storage},
                     .incarnation = message->sender.incarnation,
                     .boot_id = message->sender.boot_id},
        .message = inner,
        .batches = message->payload};
    return true;
}
