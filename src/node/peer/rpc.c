/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends replication messages by priority and routes incoming ones to their partition. If the log
 * has no cache space, the message and those after it wait in a bounded queue. Overflow is dropped,
 * which the protocol tolerates.
 */
#include "node/internal.h"
#include "node/peer/codec.h"

/* -- Sending -- */

static enum station_priority priority_of(enum replica_message_kind kind)
{
    ASSERT(kind != REPLICA_MESSAGE_NONE);

    switch (kind) {
    case REPLICA_APPEND:
    case REPLICA_HEAD:
    case REPLICA_MEND:
    case REPLICA_MEND_ANSWER:
    case REPLICA_HAND_OVER: /* Must follow the appends that catch the successor up. */
        return STATION_PRIORITY_DATA;
    case REPLICA_APPEND_ANSWER:
    case REPLICA_TAIL:
    case REPLICA_TAIL_ANSWER:
    case REPLICA_PREVOTE: /* All logs may pre-vote at once, which must not delay heartbeats. */
    case REPLICA_PREVOTE_ANSWER:
        return STATION_PRIORITY_ACK;
    case REPLICA_VOTE:
    case REPLICA_VOTE_ANSWER:
    case REPLICA_MESSAGE_NONE:
    case REPLICA_MESSAGE_KINDS:
        break;
    }
    return STATION_PRIORITY_LIVE;
}

void letter_send(void *ctx, const struct quorum_member *to, const struct member_letter *letter)
{
    struct resident *resident = ctx;
    struct wire_message message = {.shard = resident->key};

    letter_to_wire(letter, &message);
    station_send(resident->station, to->node, priority_of(letter->message.kind), &message);
}

/* -- Receiving -- */

/* Pass @letter to the replica. PYR_ERR_BUSY means that the cache is full. */
static enum pyr_err letter_deliver(struct resident *resident, const struct member_letter *letter)
{
    struct pyr_error error;
    enum pyr_err err = member_receive(resident->member, letter, &error);
    ASSERT(resident->member);

    if (err == PYR_ERR_CORRUPT || err == PYR_ERR_INVALID) {
        station_tell(resident->station, "peer_message_rejected", "node %d, log '%s': %s",
                     letter->envelope.from.node.value, resident->partition->name, error.message);
    }
    return err;
}

/* -- Deferred messages -- */

/* Queue @frame until there is cache space, and take ownership of it. */
static void letter_hold(struct resident *resident, const struct station_frame *frame)
{
    struct station *station = resident->station;
    struct letter_held *held = NULL;
    if (resident->held_count < LETTERS_HELD_MAX) {
        held = io_alloc(station->io, sizeof *held, _Alignof(struct letter_held));
    }
    if (!held) {
        station->world.frame_release(station->world.ctx, frame->handle);
        return;
    }
    held->frame = *frame;
    if (resident->held_last) {
        resident->held_last->next = held;
    } else {
        resident->held_first = held;
    }
    resident->held_last = held;
    resident->held_count++;
    resident_wake(resident);
}

static void held_pop(struct resident *resident)
{
    struct station *station = resident->station;
    struct letter_held *held = resident->held_first;
    ASSERT(resident->held_count > 0);

    resident->held_first = held->next;
    resident->held_last = held->next ? resident->held_last : NULL;
    resident->held_count--;
    station->world.frame_release(station->world.ctx, held->frame.handle); /* NOD-1 */
    io_free(station->io, held);
}

void letters_go_on(struct resident *resident)
{
    while (resident->held_first) {
        struct wire_message message;
        struct member_letter letter;
        bool is_read = station_decode(resident->station, &resident->held_first->frame, &message) &&
                       letter_from_wire(&message, &letter);
        ASSERT(is_read); /* It was decoded successfully before. */
        if (letter_deliver(resident, &letter) == PYR_ERR_BUSY) {
            return;
        }
        held_pop(resident);
    }
}

void letters_drop(struct resident *resident)
{
    ASSERT(!resident->held_first == !resident->held_last);

    while (resident->held_first) {
        held_pop(resident);
    }
}

void letter_take(struct station *station,
                 const struct wire_message *message,
                 const struct station_frame *frame)
{
    struct member_letter letter;
    struct resident *resident = NULL;

    if (letter_from_wire(message, &letter)) {
        resident = resident_find(station, &letter.envelope.log);
    }
    bool waits =
        resident && (resident->held_first || letter_deliver(resident, &letter) == PYR_ERR_BUSY);
    if (waits) {
        letter_hold(resident, frame);
        return;
    }
    station->world.frame_release(station->world.ctx, frame->handle); /* NOD-1 */
}
