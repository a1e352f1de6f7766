/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/handshake.h"

#include "io/grow.h"
#include "node/internal.h"
#include "node/peer/heartbeat.h"
#include "node/peer/leaders.h"

/* Add a zeroed entry for @node to the peers. Return NULL if there are too many, or memory is
 * short. */
static struct peer *add_peer(struct broker_shard *broker, struct node_id node)
{
    ASSERT_STATIC(CONFIG_NODES_MAX - 1 <= UINT8_MAX, "peer_numbers can count all other nodes");

    uint32_t count = broker->peer_count;
    bool has_space = count < CONFIG_NODES_MAX - 1 && (!broker->leaders || leaders_add_peer(broker));
    if (!has_space || !IO_RESIZE(broker->io, &broker->peers, count, count + 1)) {
        return NULL;
    }
    broker->peer_numbers[node.value] = (uint8_t)++broker->peer_count;
    return &broker->peers[count];
}

void handshake_on_message(struct broker_shard *broker, const struct wire_message *message)
{
    const struct wire_hello *hello = &message->as.hello;
    const struct frame_sender *sender = &message->sender;
    uint8_t version = wire_version_common(hello->version_min, hello->version_max);
    bool is_good = version > 0 && hello->shard_count > 0 && hello->shard_count <= DIR_SHARDS_MAX &&
                   epoch_node_is_valid(sender->node) &&
                   !node_id_equal(sender->node, broker->node->self.node);
    struct peer *peer = broker_find_peer(broker, sender->node);
    if (is_good && peer && peer->boot_id == sender->boot_id) {
        return; /* The peer has not restarted; this is another connection from the same process. */
    }
    if (is_good && !peer) {
        peer = add_peer(broker, sender->node);
    }
    if (!is_good || !peer) {
        broker_log_warning(
            broker, "handshake_rejected",
            "rejected handshake from node %d: it is invalid, no protocol version matches, "
            "or this node has too many peers or too little memory",
            sender->node.value);
        return;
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
}
