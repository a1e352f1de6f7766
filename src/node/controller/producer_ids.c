/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hands out producer ids from blocks that the controller records in the metadata log.
 *
 * A node asks for a block at startup and whenever half of its block is used, so producers can start
 * while there is no controller. It uses a block only after applying the committed record that
 * carries the nonce of its request. The nonce differs in every run of the node, so a restarted node
 * never continues a block of which it may have used a part.
 *
 * Invariants:
 *   PID-1  no producer id is handed out twice, and each block of ids lies above all earlier blocks
 */
#include "base/time_units.h"
#include "node/controller/metadata_manager.h"

/* How long a node waits for a block of producer ids before asking the controller again. */
#define RETRY_NS (100 * NS_PER_MS)

void producer_ids_on_request(struct metadata_manager *manager, struct node_id node, uint64_t nonce)
{
    struct producer_ids *ids = &manager->producer_ids;
    uint32_t index = 0;

    while (index < ids->request_count && !node_id_equal(ids->requests[index].node, node)) {
        index++;
    }
    if (index < PRODUCER_REQUESTS_MAX && node.value >= 1 && node.value < EPOCH_NODES) {
        ids->requests[index] = (struct cluster_producer_block){.node = node, .nonce = nonce};
        ids->request_count = MAX(ids->request_count, index + 1);
        manager->periodic_ns = 0;
    }
}

void producer_ids_step(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    struct producer_ids *ids = &manager->producer_ids;
    struct node_id self = broker->node->self.node;
    uint64_t nonce = broker->node->boot_id + ids->block_count;
    struct cluster_producer_block block;

    if (ids->end - ids->next > PRODUCER_BLOCK_IDS / 2) {
        return;
    }
    if (metadata_image_producer_block(manager->meta, self, &block) && block.nonce == nonce) {
        ids->next = block.first; /* PID-1 */
        ids->end = block.end;
        ids->block_count++;
        ids->retry_ns = 0;
        return;
    }
    struct node_id controller = hosted_leader(manager->log);
    if (controller.value == 0 || ids->retry_ns > broker->now_ns) {
        return;
    }
    ids->retry_ns = broker->now_ns + RETRY_NS;
    if (node_id_equal(controller, self)) {
        producer_ids_on_request(manager, self, nonce);
    } else if (broker_find_peer(broker, controller)) {
        struct wire_message message = {.kind = WIRE_PRODUCER_BLOCK, .as.producer_block = {nonce}};
        broker_send(broker, controller, BROKER_PRIORITY_DATA, &message);
    }
}

void producer_id_start(struct broker_shard *broker, struct op *op)
{
    struct producer_ids *ids = &broker->manager->producer_ids;
    const struct wire_producer_id *old = &((struct message_op *)op)->args.producer_id;
    struct wire_producer_id_response *id = &((struct message_op *)op)->result.producer_id_response;

    if (old->producer >= 0 && old->epoch >= 0 && old->epoch < INT16_MAX) {
        id->producer = old->producer;
        id->epoch = old->epoch + 1;
    } else if (ids->next < ids->end) {
        id->producer = ids->next++;
    } else {
        op_fail_as(broker, op, STATUS_BUSY,
                   "the node is waiting for producer ids from the controller; check that a "
                   "majority of the nodes is up");
        return;
    }
    op_complete(broker, op, STATUS_OK);
}
