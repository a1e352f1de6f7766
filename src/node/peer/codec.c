/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When you add a field to replication/message.h, also add it to wire/messages.def and to both
 * switch statements in this file.
 */
#include "node/peer/codec.h"

static const enum wire_kind wire_kinds[REPLICA_MESSAGE_KINDS] = {
    [REPLICA_PREVOTE] = WIRE_PREVOTE,
    [REPLICA_PREVOTE_ANSWER] = WIRE_PREVOTE_ANSWER,
    [REPLICA_VOTE] = WIRE_VOTE,
    [REPLICA_VOTE_ANSWER] = WIRE_VOTE_ANSWER,
    [REPLICA_APPEND] = WIRE_APPEND,
    [REPLICA_APPEND_ANSWER] = WIRE_APPEND_ANSWER,
    [REPLICA_HAND_OVER] = WIRE_HAND_OVER,
    [REPLICA_TAIL] = WIRE_TAIL,
    [REPLICA_TAIL_ANSWER] = WIRE_TAIL_ANSWER,
    [REPLICA_HEAD] = WIRE_HEAD,
    [REPLICA_MEND] = WIRE_MEND,
    [REPLICA_MEND_ANSWER] = WIRE_MEND_ANSWER,
};

static enum replica_message_kind kind_of(enum wire_kind kind)
{
    for (int found = REPLICA_PREVOTE; found < REPLICA_MESSAGE_KINDS; found++) {
        ASSERT(wire_kinds[found] != WIRE_NO_KIND);
        if (wire_kinds[found] == kind) {
            return (enum replica_message_kind)found;
        }
    }
    return REPLICA_MESSAGE_NONE;
}

static struct wire_position to_wire(struct quorum_position position)
{
    return (struct wire_position){.epoch = position.epoch, .end = position.end};
}

static struct quorum_position from_wire(struct wire_position position)
{
    return (struct quorum_position){.epoch = position.epoch, .end = position.end};
}

static void fields_to_wire(const struct replica_message *message,
                           struct wire_replica replica,
                           struct wire_message *ret_message)
{
    ASSERT(wire_is_peer(ret_message->kind));
    switch (message->kind) {
    case REPLICA_PREVOTE:
    case REPLICA_VOTE:
        ret_message->as.candidacy =
            (struct wire_candidacy){.replica = replica,
                                    .log = to_wire(message->as.candidacy.log),
                                    .handed_over = message->as.candidacy.handed_over};
        return;
    case REPLICA_PREVOTE_ANSWER:
    case REPLICA_VOTE_ANSWER:
        ret_message->as.ballot = (struct wire_ballot){.replica = replica,
                                                      .is_granted = message->as.ballot.is_granted,
                                                      .is_removed = message->as.ballot.is_removed};
        return;
    case REPLICA_APPEND:
        ret_message->as.append = (struct wire_append){.replica = replica,
                                                      .before = to_wire(message->as.batches.before),
                                                      .batches_epoch = message->as.batches.epoch,
                                                      .offset_end = message->as.batches.offset_end,
                                                      .committed = message->as.batches.committed,
                                                      .durable = message->as.batches.durable};
        return;
    case REPLICA_APPEND_ANSWER:
        ret_message->as.append_answer =
            (struct wire_append_answer){.replica = replica,
                                        .outcome = (uint8_t)message->as.answer.outcome,
                                        .place = message->as.answer.place,
                                        .durable = message->as.answer.durable,
                                        .held = message->as.answer.held,
                                        .fork = to_wire(message->as.answer.fork)};
        return;
    case REPLICA_TAIL:
    case REPLICA_TAIL_ANSWER:
        ret_message->as.tail = (struct wire_tail){.replica = replica,
                                                  .run = message->as.tail.run,
                                                  .number = message->as.tail.number,
                                                  .log = to_wire(message->as.tail.log),
                                                  .seen = to_wire(message->as.tail.seen),
                                                  .seen_batch = message->as.tail.seen_batch,
                                                  .reach = to_wire(message->as.tail.reach)};
        return;
    case REPLICA_HEAD:
        ret_message->as.head = (struct wire_head){.replica = replica,
                                                  .place = to_wire(message->as.head.place),
                                                  .digest = message->as.head.digest,
                                                  .committed = message->as.head.committed};
        return;
    case REPLICA_MEND:
    case REPLICA_MEND_ANSWER:
        ret_message->as.mend = (struct wire_mend){.replica = replica,
                                                  .offset = message->as.mend.offset,
                                                  .offset_end = message->as.mend.offset_end};
        return;
    case REPLICA_HAND_OVER:
        ret_message->as.hand_over = (struct wire_hand_over){.replica = replica};
        return;
    case REPLICA_MESSAGE_NONE:
    case REPLICA_MESSAGE_KINDS:
        break;
    }
    ASSERT(false);
}

void letter_to_wire(const struct member_letter *letter, struct wire_message *ret_message)
{
    const struct replica_message *message = &letter->message;
    const struct wire_replica replica = {.log = letter->envelope.log,
                                         .epoch = message->epoch,
                                         .promise = message->promise,
                                         .config_end = message->config_end};
    ASSERT(message->kind > REPLICA_MESSAGE_NONE);
    ASSERT(message->kind < REPLICA_MESSAGE_KINDS);
    ASSERT(letter->envelope.from.node.value > 0);
    ASSERT(letter->batches.count == 0 || message->kind == REPLICA_APPEND ||
           message->kind == REPLICA_HEAD || message->kind == REPLICA_MEND_ANSWER);
    ret_message->kind = wire_kinds[message->kind];
    ret_message->payload = letter->batches;
    ret_message->sender.node = letter->envelope.from.node;
    ret_message->sender.storage = letter->envelope.from.storage;
    ret_message->sender.incarnation = letter->envelope.incarnation;
    ret_message->sender.run = letter->envelope.run;
    fields_to_wire(message, replica, ret_message);
}

/* Convert the kind-specific fields of @message and return the part common to all kinds. */
static const struct wire_replica *inner_from_wire(const struct wire_message *message,
                                                  struct replica_message *ret_inner)
{
    ASSERT(ret_inner->kind != REPLICA_MESSAGE_NONE);
    ASSERT(wire_kinds[ret_inner->kind] == message->kind);
    switch (ret_inner->kind) {
    case REPLICA_PREVOTE:
    case REPLICA_VOTE:
        ret_inner->as.candidacy =
            (struct replica_candidacy){.log = from_wire(message->as.candidacy.log),
                                       .handed_over = message->as.candidacy.handed_over};
        return &message->as.candidacy.replica;
    case REPLICA_PREVOTE_ANSWER:
    case REPLICA_VOTE_ANSWER:
        ret_inner->as.ballot = (struct replica_ballot){.is_granted = message->as.ballot.is_granted,
                                                       .is_removed = message->as.ballot.is_removed};
        return &message->as.ballot.replica;
    case REPLICA_APPEND:
        ret_inner->as.batches =
            (struct replica_batches){.before = from_wire(message->as.append.before),
                                     .epoch = message->as.append.batches_epoch,
                                     .offset_end = message->as.append.offset_end,
                                     .committed = message->as.append.committed,
                                     .durable = message->as.append.durable};
        return &message->as.append.replica;
    case REPLICA_APPEND_ANSWER:
        ret_inner->as.answer = (struct replica_answer){
            .outcome = (enum replica_outcome)message->as.append_answer.outcome,
            .place = message->as.append_answer.place,
            .durable = message->as.append_answer.durable,
            .held = message->as.append_answer.held,
            .fork = from_wire(message->as.append_answer.fork)};
        return &message->as.append_answer.replica;
    case REPLICA_TAIL:
    case REPLICA_TAIL_ANSWER:
        ret_inner->as.tail = (struct replica_tail){.run = message->as.tail.run,
                                                   .number = message->as.tail.number,
                                                   .log = from_wire(message->as.tail.log),
                                                   .seen = from_wire(message->as.tail.seen),
                                                   .seen_batch = message->as.tail.seen_batch,
                                                   .reach = from_wire(message->as.tail.reach)};
        return &message->as.tail.replica;
    case REPLICA_HEAD:
        ret_inner->as.head = (struct replica_head){.place = from_wire(message->as.head.place),
                                                   .digest = message->as.head.digest,
                                                   .committed = message->as.head.committed};
        return &message->as.head.replica;
    case REPLICA_MEND:
    case REPLICA_MEND_ANSWER:
        ret_inner->as.mend = (struct replica_mend){.offset = message->as.mend.offset,
                                                   .offset_end = message->as.mend.offset_end};
        return &message->as.mend.replica;
    case REPLICA_HAND_OVER:
    case REPLICA_MESSAGE_NONE:
    case REPLICA_MESSAGE_KINDS:
        break;
    }
    return &message->as.hand_over.replica;
}

bool letter_from_wire(const struct wire_message *message, struct member_letter *ret_letter)
{
    struct replica_message inner = {.kind = kind_of(message->kind)};
    if (inner.kind == REPLICA_MESSAGE_NONE ||
        (inner.kind == REPLICA_APPEND_ANSWER &&
         message->as.append_answer.outcome > REPLICA_OUTCOME_UNKNOWN)) {
        return false;
    }
    const struct wire_replica *replica = inner_from_wire(message, &inner);
    ASSERT(message->payload.count == 0 || inner.kind == REPLICA_APPEND ||
           inner.kind == REPLICA_HEAD || inner.kind == REPLICA_MEND_ANSWER);
    inner.epoch = replica->epoch;
    inner.promise = replica->promise;
    inner.config_end = replica->config_end;
    *ret_letter = (struct member_letter){
        .envelope = {.log = replica->log,
                     .from = {.node = message->sender.node, .storage = message->sender.storage},
                     .incarnation = message->sender.incarnation,
                     .run = message->sender.run},
        .message = inner,
        .batches = message->payload};
    return true;
}
