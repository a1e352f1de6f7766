/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes every simulated message through the real wire codec.
 *
 * Sender and receiver share only the encoded frame, so a field that the codec omits is missing here
 * too. In every tenth seed some nodes are "old": they model a peer without the optional parts of
 * the protocol. Their messages lose the optional fields, and their snapshot and repair messages are
 * dropped.
 */
#include <stdlib.h>
#include <string.h>

#include "node/peer/codec.h"
#include "sim/replica/internal.h"

enum { ROOM_FIRST = 1024, HEAD_BYTES_MAX = 256 };

/* Return whether old nodes support everything in @options. Drawn options always do; if user
 * overrides do not, all nodes are new. */
static bool suits_old_nodes(const struct world_options *options)
{
    const uint32_t *weights = options->weights;
    bool forgets = weights[WORLD_FAULT_roll_back] > 0 || weights[WORLD_FAULT_bit_flip] > 0 ||
                   weights[WORLD_FAULT_empty_disk] > 0 || weights[WORLD_FAULT_lost_write] > 0 ||
                   weights[WORLD_FAULT_misdirected_write] > 0 ||
                   weights[WORLD_FAULT_disjoint_corruption] > 0;
    bool loses_begin = options->retention_bytes > 0 || options->retention_ns > 0 ||
                       options->deletes > 0 || options->keys > 0;
    return !forgets && !loses_begin && options->sync_ns == 0;
}

static bool node_is_old(const struct world *world, int32_t node)
{
    uint64_t seed = world->options->seed;
    bool is_old = seed % SEEDS_PER_MIXED == 0 && (seed / SEEDS_PER_MIXED >> node & 1) != 0;
    return is_old && suits_old_nodes(world->options);
}

static bool involves_old_node(const struct world *world, const struct world_letter *sent)
{
    return node_is_old(world, sent->from) || node_is_old(world, sent->to);
}

/* Clear the fields of @message that the consensus protocol must be able to do without. */
static void clear_optional_fields(struct wire_message *message)
{
    if (message->kind == WIRE_PREVOTE || message->kind == WIRE_VOTE) {
        message->as.candidacy.handed_over = 0;
    } else if (message->kind == WIRE_PREVOTE_ANSWER || message->kind == WIRE_VOTE_ANSWER) {
        message->as.ballot.is_removed = false;
    } else if (message->kind == WIRE_APPEND) {
        message->as.append.durable = 0;
    } else if (message->kind == WIRE_APPEND_ANSWER) {
        message->as.append_answer.held = 0;
    } else if (message->kind == WIRE_TAIL || message->kind == WIRE_TAIL_ANSWER) {
        message->as.tail.seen = message->as.tail.reach = (struct wire_position){0};
        message->as.tail.seen_batch = 0;
    }
}

/* Encode @message into the buffer of @copy, growing it if needed, and return the frame. */
static struct bytes frame_put(const struct wire_message *message, struct world_letter *copy)
{
    size_t needed = HEAD_BYTES_MAX + message->payload.count;
    if (copy->room < needed) {
        copy->room = needed < ROOM_FIRST ? ROOM_FIRST : needed;
        copy->data = realloc(copy->data, copy->room);
        ASSERT(copy->data);
    }
    size_t bytes = 0;
    struct bytes_mut head = {copy->data, HEAD_BYTES_MAX};
    enum pyr_err err = wire_encode(message, head, &bytes, NULL);
    ASSERT(err == PYR_OK);
    if (message->payload.count > 0) {
        memcpy(copy->data + bytes, message->payload.data, message->payload.count);
    }
    return (struct bytes){copy->data, bytes + message->payload.count};
}

/* Convert the heartbeat @letter to a wire message. It lists one log, so the epoch serves as the
 * list version. */
static struct wire_message beat_of(const struct world_letter *letter, struct wire_led *led)
{
    if (letter->kind == LETTER_CONFIRM) {
        return (struct wire_message){.kind = WIRE_BEAT_ANSWER,
                                     .as.beat_answer = {.list_version = (uint64_t)letter->epoch,
                                                        .sent_ns = letter->sent_ns}};
    }
    *led = (struct wire_led){.epoch = letter->epoch, .committed = letter->committed};
    return (struct wire_message){
        .kind = WIRE_BEAT,
        .as.beat = {.sent_ns = letter->sent_ns, .leds = led, .led_count = 1}};
}

bool network_can_say(const struct world *world, const struct world_letter *letter)
{
    int kind =
        letter->kind == LETTER_MESSAGE ? (int)letter->inner.message.kind : REPLICA_MESSAGE_NONE;
    bool is_new = kind == REPLICA_HEAD || kind == REPLICA_MEND || kind == REPLICA_MEND_ANSWER;
    return !is_new || !involves_old_node(world, letter);
}

void network_write(struct world *world,
                   const struct world_letter *letter,
                   struct world_letter *copy)
{
    struct wire_led led;
    struct wire_message message = {0};
    if (letter->kind == LETTER_MESSAGE) {
        letter_to_wire(&letter->inner, &message);
    } else {
        message = beat_of(letter, &led);
    }
    message.version = WIRE_VERSION;
    if (involves_old_node(world, letter)) {
        clear_optional_fields(&message);
    }

    uint64_t rows[sizeof(struct wire_led) / sizeof(uint64_t)];
    struct wire_room room = {(uint8_t *)rows, sizeof rows, 0};
    struct wire_message heard;
    enum pyr_err err = wire_decode(frame_put(&message, copy), &room, &heard, NULL);
    ASSERT(err == PYR_OK);
    if (letter->kind == LETTER_MESSAGE) {
        bool is_letter = letter_from_wire(&heard, &copy->inner);
        ASSERT(is_letter);
    } else if (letter->kind == LETTER_CONFIRM) {
        copy->epoch = (int32_t)heard.as.beat_answer.list_version;
        copy->sent_ns = heard.as.beat_answer.sent_ns;
    } else {
        copy->epoch = heard.as.beat.leds[0].epoch;
        copy->committed = heard.as.beat.leds[0].committed;
        copy->sent_ns = heard.as.beat.sent_ns;
    }
}
