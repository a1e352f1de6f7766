/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/peers.h"

#include <string.h>

#include "node/internal.h"
#include "node/shard/feature_level.h"

struct peer *broker_find_peer(struct broker_shard *broker, struct node_id node)
{
    uint32_t number = epoch_node_is_valid(node) ? broker->peer_numbers[node.value] : 0;
    return number > 0 ? &broker->peers[number - 1] : nullptr;
}

bool peer_is_alive(const struct peer *peer)
{
    return peer->pairs && !peer->is_silent;
}

bool peer_refuses_connections(const struct broker_shard *broker, struct node_id node)
{
    return broker->env.peer_is_gone && broker->env.peer_is_gone(broker->env.ctx, node);
}

static struct frame_sender sender_of(const struct broker_node *node)
{
    struct frame_sender sender = {.storage = node->self.storage,
                                  .node = node->self.node,
                                  .incarnation = node->identity->incarnation,
                                  .boot_id = node->boot_id};
    if (node->identity->state == IDENTITY_FORMED) {
        memcpy(sender.cluster.value, node->identity->cluster.value, CLUSTER_ID_BYTES);
    }
    return sender;
}

bool broker_is_replication(enum wire_kind kind)
{
    return (kind >= WIRE_PREVOTE && kind <= WIRE_GET_LOG_END_RESPONSE) ||
           kind == WIRE_INSTALL_SNAPSHOT || kind == WIRE_REPAIR || kind == WIRE_REPAIR_RESPONSE ||
           kind == WIRE_BUNDLE;
}

void broker_set_sender(const struct broker_shard *broker,
                       const struct peer *peer,
                       struct wire_message *message)
{
    /* For a replication message, the caller has already set the sender's storage id (the id of its
     * data directory). Save that id, so that it survives the assignment below. */
    const struct storage_id as = message->sender.storage;
    message->version = peer ? peer->version : WIRE_VERSION_MIN;
    message->sender = sender_of(broker->node);
    if (storage_id_is_set(&as)) {
        message->sender.storage = as;
    }
}

void broker_send(struct broker_shard *broker,
                 struct node_id to,
                 enum broker_priority priority,
                 struct wire_message *message)
{
    const struct peer *peer = broker_find_peer(broker, to);
    struct send_buffer space;
    ASSERT(wire_is_peer(message->kind));

    if (peer && peer->version < WIRE_VERSION &&
        !feature_level_admits(broker->node, peer->version)) {
        return; /* FLV-2 */
    }
    broker_set_sender(broker, peer, message);
    size_t head = wire_head_bytes(message);
    if (!broker->env.buffer_acquire(broker->env.ctx, head + message->payload.count, &space)) {
        return;
    }
    struct pyr_error error;
    if (wire_encode(message, space.bytes, &head, &error) != PYR_OK) {
        broker->env.buffer_release(broker->env.ctx, &space);
        broker_log_warning(broker, "message_lost", "%s: %s", wire_kind_name(message->kind),
                           error.message);
        return;
    }
    space.payload = message->payload;
    space.bytes.count = head + message->payload.count;
    bool is_sharded =
        peer && broker_is_replication(message->kind) && priority != BROKER_PRIORITY_LIVE;
    space.peer_shard = is_sharded ? (int32_t)(broker->index % peer->shard_count) : -1;
    broker->env.peer_send(broker->env.ctx, to, priority, &space);
}

size_t broker_handshake(const struct broker_node *node, uint32_t lane, struct bytes_mut out)
{
    size_t bytes = 0;
    const struct wire_message message = {
        .kind = WIRE_HELLO,
        .shard = lane,
        .version = WIRE_VERSION_BASE,
        .sender = sender_of(node),
        .as.hello = {.version_min = WIRE_VERSION_MIN,
                     .version_max = WIRE_VERSION,
                     .shard_count = node->dir->shards,
                     .cluster_name = bytes_of_text(node->cluster_name),
                     .client_address = bytes_of_text(node->client_address),
                     .kafka_address = bytes_of_text(node->kafka_address),
                     .rack = bytes_of_text(node->rack)}};
    return wire_encode(&message, out, &bytes, nullptr) == PYR_OK ? bytes : 0;
}

bool broker_decode(struct broker_shard *broker,
                   const struct broker_frame *frame,
                   struct wire_message *ret_message)
{
    struct pyr_error error;
    struct wire_arena space = {.data = broker->scratch, .bytes = BROKER_SCRATCH_BYTES};
    if (wire_decode(frame->bytes, &space, ret_message, &error) == PYR_OK) {
        return true;
    }
    broker_log_warning(broker, "frame_refused", "%s", error.message);
    return false;
}
