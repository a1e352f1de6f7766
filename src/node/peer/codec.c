/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When you add a field to replication/message.h, also add it to wire/messages.def and to both
 * switch statements in this file.
 */
#include "node/peer/codec.h"

static const enum wire_kind wire_kinds[CONSENSUS_MESSAGE_KINDS] = {
    [CONSENSUS_PREVOTE] = WIRE_PREVOTE,
    [CONSENSUS_PREVOTE_RESPONSE] = WIRE_PREVOTE_RESPONSE,
    [CONSENSUS_VOTE] = WIRE_VOTE,
    [CONSENSUS_VOTE_RESPONSE] = WIRE_VOTE_RESPONSE,
    [CONSENSUS_APPEND] = WIRE_APPEND,
    [CONSENSUS_APPEND_RESPONSE] = WIRE_APPEND_RESPONSE,
    [CONSENSUS_TIMEOUT_NOW] = WIRE_TIMEOUT_NOW,
    [CONSENSUS_GET_LOG_END] = WIRE_GET_LOG_END,
    [CONSENSUS_GET_LOG_END_RESPONSE] = WIRE_GET_LOG_END_RESPONSE,
    [CONSENSUS_INSTALL_SNAPSHOT] = WIRE_INSTALL_SNAPSHOT,
    [CONSENSUS_REPAIR] = WIRE_REPAIR,
    [CONSENSUS_REPAIR_RESPONSE] = WIRE_REPAIR_RESPONSE,
};

static enum consensus_message_kind kind_of(enum wire_kind kind)
{
    for (int found = CONSENSUS_PREVOTE; found < CONSENSUS_MESSAGE_KINDS; found++) {
        ASSERT(wire_kinds[found] != WIRE_NO_KIND);
        if (wire_kinds[found] == kind) {
            return (enum consensus_message_kind)found;
        }
    }
    return CONSENSUS_MESSAGE_NONE;
}

static struct wire_position to_wire(struct quorum_position position)
{
    return (struct wire_position){.epoch = position.epoch, .end = position.end};
}

static struct quorum_position from_wire(struct wire_position position)
{
    return (struct quorum_position){.epoch = position.epoch, .end = position.end};
}

static struct wire_repair repair_to_wire(const struct consensus_repair *repair,
                                         struct wire_replica replica)
{
    return (struct wire_repair){.replica = replica,
                                .offset = repair->offset,
                                .offset_end = repair->offset_end,
                                .is_copy = repair->is_copy,
                                .is_compacted = repair->is_compacted,
                                .checksum = repair->checksum,
                                .cleaned_to = repair->cleaned_to,
                                .purged_to = repair->purged_to,
                                .internal_count = repair->internal_count};
}

static void fields_to_wire(const struct consensus_message *message,
                           struct wire_replica replica,
                           struct wire_message *ret_message)
{
    switch (message->kind) {
    case CONSENSUS_PREVOTE:
    case CONSENSUS_VOTE:
        ret_message->as.vote_request =
            (struct wire_vote_request){.replica = replica,
                                       .log = to_wire(message->as.vote_request.log),
                                       .transfer_epoch = message->as.vote_request.transfer_epoch};
        return;
    case CONSENSUS_PREVOTE_RESPONSE:
    case CONSENSUS_VOTE_RESPONSE:
        ret_message->as.vote_response =
            (struct wire_vote_response){.replica = replica,
                                        .is_granted = message->as.vote_response.is_granted,
                                        .is_removed = message->as.vote_response.is_removed};
        return;
    case CONSENSUS_APPEND:
        ret_message->as.append = (struct wire_append){.replica = replica,
                                                      .before = to_wire(message->as.batches.before),
                                                      .batches_epoch = message->as.batches.epoch,
                                                      .offset_end = message->as.batches.offset_end,
                                                      .committed = message->as.batches.committed,
                                                      .durable = message->as.batches.durable};
        return;
    case CONSENSUS_APPEND_RESPONSE:
        ret_message->as.append_response =
            (struct wire_append_response){.replica = replica,
                                          .outcome = (uint8_t)message->as.response.outcome,
                                          .place = message->as.response.position,
                                          .durable = message->as.response.durable,
                                          .held = message->as.response.buffered,
                                          .divergence = to_wire(message->as.response.epoch_end)};
        return;
    case CONSENSUS_GET_LOG_END:
    case CONSENSUS_GET_LOG_END_RESPONSE:
        ret_message->as.log_end =
            (struct wire_log_end){.replica = replica,
                                  .run = message->as.log_end.boot_id,
                                  .number = message->as.log_end.number,
                                  .log = to_wire(message->as.log_end.log),
                                  .seen = to_wire(message->as.log_end.reported),
                                  .seen_batch = message->as.log_end.reported_batch_epoch,
                                  .reach = to_wire(message->as.log_end.upper_bound)};
        return;
    case CONSENSUS_INSTALL_SNAPSHOT:
        ret_message->as.install_snapshot = (struct wire_install_snapshot){
            .replica = replica,
            .place = to_wire(message->as.install_snapshot.position),
            .digest = message->as.install_snapshot.digest,
            .internal_count = message->as.install_snapshot.internal_count,
            .committed = message->as.install_snapshot.committed};
        return;
    case CONSENSUS_REPAIR:
    case CONSENSUS_REPAIR_RESPONSE:
        ret_message->as.repair = repair_to_wire(&message->as.repair, replica);
        return;
    case CONSENSUS_TIMEOUT_NOW:
        ret_message->as.timeout_now = (struct wire_timeout_now){.replica = replica};
        return;
    case CONSENSUS_MESSAGE_NONE:
    case CONSENSUS_MESSAGE_KINDS:
        break;
    }
    ASSERT(false);
}

void peer_msg_to_wire(const struct peer_msg *msg, struct wire_message *ret_message)
{
    const struct consensus_message *message = &msg->message;
    const struct wire_replica replica = {.log = msg->envelope.log,
                                         .epoch = message->epoch,
                                         .promised_epoch = message->promised_epoch,
                                         .config_end = message->config_end};
    ASSERT(message->kind > CONSENSUS_MESSAGE_NONE);
    ASSERT(message->kind < CONSENSUS_MESSAGE_KINDS);
    ASSERT(msg->batches.count == 0 || message->kind == CONSENSUS_APPEND ||
           message->kind == CONSENSUS_INSTALL_SNAPSHOT ||
           message->kind == CONSENSUS_REPAIR_RESPONSE);
    ret_message->kind = wire_kinds[message->kind];
    ret_message->payload = msg->batches;
    ret_message->sender.node = msg->envelope.from.node;
    ret_message->sender.storage = msg->envelope.from.storage;
    ret_message->sender.incarnation = msg->envelope.incarnation;
    ret_message->sender.boot_id = msg->envelope.boot_id;
    fields_to_wire(message, replica, ret_message);
}

/* Copy the body of the wire message @message into the consensus message @ret_inner. Return the
 * wire_replica header inside that body. */
static const struct wire_replica *inner_from_wire(const struct wire_message *message,
                                                  struct consensus_message *ret_inner)
{
    ASSERT(wire_kinds[ret_inner->kind] == message->kind);
    switch (ret_inner->kind) {
    case CONSENSUS_PREVOTE:
    case CONSENSUS_VOTE:
        ret_inner->as.vote_request = (struct consensus_vote_request){
            .log = from_wire(message->as.vote_request.log),
            .transfer_epoch = message->as.vote_request.transfer_epoch};
        return &message->as.vote_request.replica;
    case CONSENSUS_PREVOTE_RESPONSE:
    case CONSENSUS_VOTE_RESPONSE:
        ret_inner->as.vote_response =
            (struct consensus_vote_response){.is_granted = message->as.vote_response.is_granted,
                                             .is_removed = message->as.vote_response.is_removed};
        return &message->as.vote_response.replica;
    case CONSENSUS_APPEND:
        ret_inner->as.batches =
            (struct consensus_batches){.before = from_wire(message->as.append.before),
                                       .epoch = message->as.append.batches_epoch,
                                       .offset_end = message->as.append.offset_end,
                                       .committed = message->as.append.committed,
                                       .durable = message->as.append.durable};
        return &message->as.append.replica;
    case CONSENSUS_APPEND_RESPONSE:
        ret_inner->as.response = (struct consensus_append_response){
            .outcome = (enum consensus_outcome)message->as.append_response.outcome,
            .position = message->as.append_response.place,
            .durable = message->as.append_response.durable,
            .buffered = message->as.append_response.held,
            .epoch_end = from_wire(message->as.append_response.divergence)};
        return &message->as.append_response.replica;
    case CONSENSUS_GET_LOG_END:
    case CONSENSUS_GET_LOG_END_RESPONSE:
        ret_inner->as.log_end =
            (struct consensus_log_end){.boot_id = message->as.log_end.run,
                                       .number = message->as.log_end.number,
                                       .log = from_wire(message->as.log_end.log),
                                       .reported = from_wire(message->as.log_end.seen),
                                       .reported_batch_epoch = message->as.log_end.seen_batch,
                                       .upper_bound = from_wire(message->as.log_end.reach)};
        return &message->as.log_end.replica;
    case CONSENSUS_INSTALL_SNAPSHOT:
        ret_inner->as.install_snapshot = (struct consensus_install_snapshot){
            .position = from_wire(message->as.install_snapshot.place),
            .digest = message->as.install_snapshot.digest,
            .internal_count = message->as.install_snapshot.internal_count,
            .committed = message->as.install_snapshot.committed};
        return &message->as.install_snapshot.replica;
    case CONSENSUS_REPAIR:
    case CONSENSUS_REPAIR_RESPONSE:
        ret_inner->as.repair =
            (struct consensus_repair){.offset = message->as.repair.offset,
                                      .offset_end = message->as.repair.offset_end,
                                      .is_copy = message->as.repair.is_copy,
                                      .is_compacted = message->as.repair.is_compacted,
                                      .checksum = message->as.repair.checksum,
                                      .cleaned_to = message->as.repair.cleaned_to,
                                      .purged_to = message->as.repair.purged_to,
                                      .internal_count = message->as.repair.internal_count};
        return &message->as.repair.replica;
    case CONSENSUS_TIMEOUT_NOW:
    case CONSENSUS_MESSAGE_NONE:
    case CONSENSUS_MESSAGE_KINDS:
        break;
    }
    return &message->as.timeout_now.replica;
}

bool peer_msg_from_wire(const struct wire_message *message, struct peer_msg *ret_msg)
{
    struct consensus_message inner = {.kind = kind_of(message->kind)};
    if (inner.kind == CONSENSUS_MESSAGE_NONE ||
        (inner.kind == CONSENSUS_APPEND_RESPONSE &&
         message->as.append_response.outcome > CONSENSUS_OUTCOME_UNKNOWN)) {
        return false;
    }
    const struct wire_replica *replica = inner_from_wire(message, &inner);
    ASSERT(message->payload.count == 0 || inner.kind == CONSENSUS_APPEND ||
           inner.kind == CONSENSUS_INSTALL_SNAPSHOT || inner.kind == CONSENSUS_REPAIR_RESPONSE);
    inner.epoch = replica->epoch;
    inner.promised_epoch = replica->promised_epoch;
    inner.config_end = replica->config_end;
    *ret_msg = (struct peer_msg){
        .envelope = {.log = replica->log,
                     .from = {.node = message->sender.node, .storage = message->sender.storage},
                     .incarnation = message->sender.incarnation,
                     .boot_id = message->sender.boot_id},
        .message = inner,
        .batches = message->payload};
    return true;
}
