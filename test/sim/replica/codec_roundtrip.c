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

enum { CAPACITY_FIRST = 1024, HEAD_BYTES_MAX = 256 };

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

static bool involves_old_node(const struct world *world, const struct world_msg *sent)
{
    return node_is_old(world, sent->from) || node_is_old(world, sent->to);
}

/* Clear the fields of @message that the consensus protocol must be able to do without. */
static void clear_optional_fields(struct wire_message *message)
{
    if (message->kind == WIRE_PREVOTE || message->kind == WIRE_VOTE) {
        message->as.vote_request.transfer_epoch = 0;
    } else if (message->kind == WIRE_PREVOTE_RESPONSE || message->kind == WIRE_VOTE_RESPONSE) {
        message->as.vote_response.is_removed = false;
    } else if (message->kind == WIRE_APPEND) {
        message->as.append.durable = 0;
    } else if (message->kind == WIRE_APPEND_RESPONSE) {
        message->as.append_response.held = 0;
    } else if (message->kind == WIRE_GET_LOG_END || message->kind == WIRE_GET_LOG_END_RESPONSE) {
        message->as.log_end.seen = message->as.log_end.upper_bound = (struct wire_position){0};
        message->as.log_end.seen_batch = 0;
    }
}

/* Encode @message into the buffer of @copy, growing it if needed, and return the frame. */
static struct bytes frame_put(const struct wire_message *message, struct world_msg *copy)
{
    size_t needed = HEAD_BYTES_MAX + message->payload.count;
    if (copy->capacity < needed) {
        copy->capacity = needed < CAPACITY_FIRST ? CAPACITY_FIRST : needed;
        copy->data = realloc(copy->data, copy->capacity);
        ASSERT(copy->data);
    }
    size_t bytes = 0;
    struct bytes_mut head = {copy->data, HEAD_BYTES_MAX};
    enum pyr_err err = wire_encode(message, head, &bytes, nullptr);
    ASSERT(err == PYR_OK);
    if (message->payload.count > 0) {
        memcpy(copy->data + bytes, message->payload.data, message->payload.count);
    }
    return (struct bytes){copy->data, bytes + message->payload.count};
}

/* Convert the heartbeat @msg to a wire message. It lists one log, so the epoch serves as the
 * list version. */
static struct wire_message heartbeat_of(const struct world_msg *msg, struct wire_leadership *led)
{
    if (msg->kind == MSG_CONFIRM) {
        return (struct wire_message){.kind = WIRE_HEARTBEAT_RESPONSE,
                                     .as.heartbeat_response = {.list_version = (uint64_t)msg->epoch,
                                                               .sent_ns = msg->sent_ns}};
    }
    *led = (struct wire_leadership){.epoch = msg->epoch, .committed = msg->committed};
    return (struct wire_message){
        .kind = WIRE_HEARTBEAT,
        .as.heartbeat = {.sent_ns = msg->sent_ns, .leds = led, .led_count = 1}};
}

bool network_is_supported(const struct world *world, const struct world_msg *msg)
{
    int kind = msg->kind == MSG_MESSAGE ? (int)msg->inner.message.kind : CONSENSUS_MESSAGE_NONE;
    bool is_new = kind == CONSENSUS_INSTALL_SNAPSHOT || kind == CONSENSUS_REPAIR ||
                  kind == CONSENSUS_REPAIR_RESPONSE;
    return !is_new || !involves_old_node(world, msg);
}

void network_roundtrip(struct world *world, const struct world_msg *msg, struct world_msg *copy)
{
    struct wire_leadership led;
    struct wire_message message = {0};
    if (msg->kind == MSG_MESSAGE) {
        peer_msg_to_wire(&msg->inner, &message);
    } else {
        message = heartbeat_of(msg, &led);
    }
    message.version = WIRE_VERSION;
    if (involves_old_node(world, msg)) {
        clear_optional_fields(&message);
    }

    uint64_t rows[sizeof(struct wire_leadership) / sizeof(uint64_t)];
    struct wire_arena space = {(uint8_t *)rows, sizeof rows, 0};
    struct wire_message decoded;
    enum pyr_err err = wire_decode(frame_put(&message, copy), &space, &decoded, nullptr);
    ASSERT(err == PYR_OK);
    if (msg->kind == MSG_MESSAGE) {
        bool is_msg = peer_msg_from_wire(&decoded, &copy->inner);
        ASSERT(is_msg);
    } else if (msg->kind == MSG_CONFIRM) {
        copy->epoch = (int32_t)decoded.as.heartbeat_response.list_version;
        copy->sent_ns = decoded.as.heartbeat_response.sent_ns;
    } else {
        copy->epoch = decoded.as.heartbeat.leds[0].epoch;
        copy->committed = decoded.as.heartbeat.leds[0].committed;
        copy->sent_ns = decoded.as.heartbeat.sent_ns;
    }
}
