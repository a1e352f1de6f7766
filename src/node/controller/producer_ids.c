/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hands out producer ids from blocks that the controller records in the metadata log.
 *
 * A node asks for a block at startup and whenever half of its block is used, so producers can start
 * while there is no controller. It uses a block only after applying the committed record that
 * carries the nonce of its request. The nonce differs in every run of the node, so a restarted node
 * never continues a block of which it may have used a part.
 *
 * A node that was reverted to a snapshot with its memory would continue its block. So each new id
 * waits for a round trip to a peer, which ends such a process (BEA-4).
 *
 * Invariants:
 *   PID-1  no producer id is handed out twice, and each block of ids lies above all earlier blocks
 */
#include "base/time_units.h"
#include "metadata/nodes.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "node/shard/metadata_view.h"

/* How long a node waits for a block of producer ids before asking the controller again. */
#define ID_BLOCK_RETRY_NS (100 * NS_PER_MS)

enum { CALL_TIMEOUT_MS = 1000 };

static bool is_valid_node(struct node_id node)
{
    return node.value >= 1 && node.value < EPOCH_NODES;
}

enum pyr_err producer_ids_allocate(struct metadata_manager *manager,
                                   const struct controller_ctx *ctx,
                                   struct op *op,
                                   struct pyr_error *reterr)
{
    const struct wire_producer_block *args = &((struct message_op *)op)->args.producer_block;

    if (!is_valid_node(args->node)) {
        return err_set(reterr, PYR_ERR_INVALID, "node id %d is not between 1 and %d",
                       args->node.value, EPOCH_NODES - 1);
    }
    return cluster_allocate_producer_ids(ctx, args->node, args->nonce,
                                         io_now_wall_ms(manager->broker->io), &manager->change,
                                         reterr);
}

static void on_id_block_received(struct op *call)
{
    *(bool *)call->ctx = false;
}

/* Ask the controller for a new block of producer ids. The metadata record that grants the block
 * carries @nonce, by which this node recognizes it. */
static void request_block(struct metadata_manager *manager, uint64_t nonce)
{
    struct broker_shard *broker = manager->broker;
    struct producer_ids *ids = &manager->producer_ids;
    struct message_op *call =
        ids->is_calling ? nullptr
                        : leader_call_create(broker, OP_ALLOCATE_IDS, &(struct log_id){0});

    if (call) {
        ids->is_calling = true;
        call->args.producer_block =
            (struct wire_producer_block){.nonce = nonce, .node = broker->node->self.node};
        call->op.timeout_ms = CALL_TIMEOUT_MS;
        call->op.done = on_id_block_received;
        call->op.ctx = &ids->is_calling;
        leader_call_start(call);
    }
}

static void renew_block(struct metadata_manager *manager)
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
    struct node_id controller = service_metadata(broker)->controller;
    if (controller.value == 0 || ids->retry_ns > broker->now_ns) {
        return;
    }
    ids->retry_ns = broker->now_ns + ID_BLOCK_RETRY_NS;
    request_block(manager, nonce);
}

static void hand_out_id(struct broker_shard *broker, struct op *op)
{
    struct producer_ids *ids = &broker->manager->producer_ids;

    if (ids->next == ids->end) {
        op_fail_as(broker, op, STATUS_BUSY,
                   "the node is waiting for producer ids from the controller; check that a "
                   "majority of the nodes is up");
        return;
    }
    ((struct message_op *)op)->result.producer_id_response.producer = ids->next++;
    op_complete(broker, op, STATUS_OK);
}

void producer_ids_step(struct metadata_manager *manager)
{
    struct broker_shard *broker = manager->broker;
    struct op_queue *requests = &manager->producer_ids.requests;

    if (manager->log && !manager->has_partial_change) {
        renew_block(manager);
    }
    while (requests->first && (heartbeats_confirm_process(broker, requests->first->since_ns) ||
                               MUTANT(producer_id_without_contact))) {
        hand_out_id(broker, queue_pop(requests));
    }
}

void producer_id_start(struct broker_shard *broker, struct op *op)
{
    const struct wire_producer_id *old = &((struct message_op *)op)->args.producer_id;
    struct wire_producer_id_response *id = &((struct message_op *)op)->result.producer_id_response;

    if (old->producer < 0 || old->epoch < 0 || old->epoch == INT16_MAX) {
        queue_push(&broker->manager->producer_ids.requests, op);
        return;
    }
    id->producer = old->producer;
    id->epoch = old->epoch + 1;
    op_complete(broker, op, STATUS_OK);
}
