/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/handshake.h"

#include "io/grow.h"
#include "node/internal.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"

/* Add a zeroed entry for @node to the peers. Return NULL if memory is short. */
static struct peer *add_peer(struct broker_shard *broker, struct node_id node)
{
    static_assert(CONFIG_NODES_MAX - 1 <= UINT8_MAX, "peer_numbers can count all other nodes");

    uint32_t count = broker->peer_count;
    bool has_space = !broker->leaders || leaders_add_peer(broker);
    if (!has_space || !IO_RESIZE(broker->io, &broker->peers, count, count + 1)) {
        return nullptr;
    }
    broker->peer_numbers[node.value] = (uint8_t)++broker->peer_count;
    return &broker->peers[count];
}

/* Return false if memory is short. */
static bool record_peer(struct broker_shard *broker, const struct wire_message *message)
{
    const struct wire_hello *hello = &message->as.hello;
    const struct frame_sender *sender = &message->sender;
    uint8_t version = wire_version_common(hello->version_min, hello->version_max);
    bool is_good = version > 0 && hello->shard_count > 0 && hello->shard_count <= DIR_SHARDS_MAX &&
                   epoch_node_is_valid(sender->node) &&
                   !node_id_equal(sender->node, broker->node->self.node);
    struct peer *peer = broker_find_peer(broker, sender->node);
    if (is_good && peer && peer->boot_id == sender->boot_id) {
        return true; /* This is only another connection from the same process. */
    }
    if (!is_good || (!peer && broker->peer_count == CONFIG_NODES_MAX - 1)) {
        broker_log_warning(
            broker, "handshake_rejected",
            "rejected handshake from node %d: it is invalid, no protocol version matches, "
            "or this node has too many peers",
            sender->node.value);
        return true;
    }
    if (!peer) {
        peer = add_peer(broker, sender->node);
    }
    if (!peer) {
        return false;
    }
    bool is_same_disk = storage_id_equal(&peer->member.storage, &sender->storage);
    uint64_t incarnation_max = MAX(sender->incarnation, is_same_disk ? peer->incarnation_max : 0);
    heartbeat_remove_peer(broker, peer);
    *peer = (struct peer){.member = {.node = sender->node, .storage = sender->storage},
                          .incarnation = sender->incarnation,
                          .incarnation_max = incarnation_max,
                          .has_agreed = peer->has_agreed,
                          .first_number = peer->first_number,
                          .boot_id = sender->boot_id,
                          .shard_count = hello->shard_count,
                          .version = version};
    string_copy(hello->client_address, peer->client_address, sizeof peer->client_address);
    string_copy(hello->kafka_address, peer->kafka_address, sizeof peer->kafka_address);
    string_copy(hello->rack, peer->rack, sizeof peer->rack);
    heartbeat_add_peer(broker, peer);
    return true;
}

static void release_held(struct broker_shard *broker, struct node_id node)
{
    struct broker_frame *held = &broker->handshakes.frames[node.value];

    if (held->bytes.data) {
        broker->env.frame_release(broker->env.ctx, held->handle); /* NOD-1 */
        *held = (struct broker_frame){0};
        broker->handshakes.count--;
    }
}

void handshake_receive(struct broker_shard *broker,
                       const struct wire_message *message,
                       const struct broker_frame *frame)
{
    struct node_id node = message->sender.node;

    if (epoch_node_is_valid(node)) {
        release_held(broker, node); /* It may be from an earlier process. */
    }
    if (record_peer(broker, message)) {
        broker->env.frame_release(broker->env.ctx, frame->handle); /* NOD-1 */
        return;
    }
    broker_log_warning(broker, "handshake_delayed",
                       "out of memory for the handshake of node %d; will retry", node.value);
    broker->handshakes.frames[node.value] = *frame;
    broker->handshakes.count++;
}

void handshake_step(struct broker_shard *broker)
{
    for (int32_t id = 1; broker->handshakes.count > 0 && id < EPOCH_NODES; id++) {
        const struct broker_frame *held = &broker->handshakes.frames[id];
        struct wire_message message;
        if (held->bytes.data && broker_decode(broker, held, &message) &&
            record_peer(broker, &message)) {
            release_held(broker, (struct node_id){id});
        }
    }
}

void handshake_close(struct broker_shard *broker)
{
    for (int32_t id = 1; id < EPOCH_NODES; id++) {
        release_held(broker, (struct node_id){id});
    }
}
