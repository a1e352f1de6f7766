/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/node_heartbeat.h"

#include <stdatomic.h>

/* After a shard has queued a heartbeat, the outbox waits for those of the other shards. The wait is
 * the heartbeat interval divided by this number. */
enum { WAIT_DIVISOR = 16 };

struct heartbeat_part {
    struct heartbeat_part *next;
    /* A heartbeat or response in its short form, which means "no changes". Used instead of `frame`
     * if `bytes` is 0. */
    struct wire_renewal_part renewal;
    size_t bytes;
    uint8_t frame[];
};

static_assert(STORE_SHARDS_MAX <= UINT8_MAX, "a renewal has one byte for a shard number");

/* Encode @message as a new entry for the node's outbox of heartbeats. Return NULL if it is too
 * large or memory is short. */
static struct heartbeat_part *make_part(struct io *io, const struct wire_message *message)
{
    bool is_renewal = message->kind == WIRE_RENEWAL;
    size_t bytes = is_renewal ? 0 : wire_head_bytes(message);
    if (bytes > WIRE_HEARTBEAT_PART_BYTES_MAX) {
        return nullptr;
    }
    struct heartbeat_part *part =
        io_alloc(io, sizeof *part + bytes, alignof(struct heartbeat_part));
    if (part && is_renewal) {
        part->renewal = (struct wire_renewal_part){.from_shard = (uint8_t)message->correlation,
                                                   .to_shard = (uint8_t)message->shard,
                                                   .is_response = message->as.renewal.is_response,
                                                   .turn = message->as.renewal.turn};
    } else if (part && wire_encode(message, (struct bytes_mut){part->frame, bytes}, &part->bytes,
                                   nullptr) != PYR_OK) {
        io_free(io, part);
        return nullptr;
    }
    return part;
}

void node_heartbeat_add(struct broker_shard *broker,
                        const struct peer *peer,
                        struct wire_message *message)
{
    const struct broker_node *node = broker->node;
    broker_set_sender(broker, peer, message);
    struct heartbeat_part *part = make_part(broker->io, message);
    if (!part) {
        broker_send(broker, peer->member.node, BROKER_PRIORITY_LIVE, message);
        return;
    }
    struct heartbeat_part *_Atomic *list = &node->heartbeats->parts[peer->member.node.value];
    part->next = atomic_load(list);
    while (!atomic_compare_exchange_weak(list, &part->next, part)) {
        /* Another shard changed the list, and part->next now holds its new head. */
    }
    /* Schedule the sending of the queued heartbeats, unless that is already scheduled. The sending
     * shard clears `due_ns` before it empties the queues. So if `due_ns` is still set here, that
     * shard is sure to find the heartbeat that was just queued. */
    uint64_t wait_ns = node->dir->shards > 1 ? node->heartbeat_ns / WAIT_DIVISOR : 0;
    uint64_t unset_ns = 0;
    if (atomic_compare_exchange_strong(&node->heartbeats->due_ns, &unset_ns,
                                       broker->now_ns + wait_ns)) {
        broker->outbox_ns = broker->now_ns + wait_ns;
    }
}

/* Remove the queued heartbeats for node @id from the outbox, and return them as a list, oldest
 * first. */
static struct heartbeat_part *take_parts(struct heartbeat_outbox *outbox, int32_t id)
{
    struct heartbeat_part *oldest = nullptr;
    struct heartbeat_part *part =
        atomic_load(&outbox->parts[id]) ? atomic_exchange(&outbox->parts[id], nullptr) : nullptr;
    while (part) {
        struct heartbeat_part *older = part->next;
        part->next = oldest;
        oldest = part;
        part = older;
    }
    return oldest;
}

static void free_parts(struct broker_shard *broker, struct heartbeat_part *part)
{
    while (part) {
        struct heartbeat_part *next = part->next;
        io_free(broker->io, part);
        part = next;
    }
}

/* Send one NODE_HEARTBEAT message to @to, with as many of the queued messages in the list @part as
 * fit. Return the rest of the list. */
static const struct heartbeat_part *send_heartbeat(struct broker_shard *broker,
                                                   struct node_id to,
                                                   const struct heartbeat_part *part)
{
    struct wire_heartbeat_part *parts = (struct wire_heartbeat_part *)(void *)broker->rows;
    struct wire_renewal_part *renewals = (void *)(parts + WIRE_HEARTBEAT_PARTS_MAX);
    struct wire_node_heartbeat body = {.parts = parts, .renewals = renewals};

    for (int count = 0; part && count < WIRE_HEARTBEAT_PARTS_MAX; count++, part = part->next) {
        if (part->bytes == 0) {
            renewals[body.renewal_count++] = part->renewal;
        } else {
            parts[body.part_count++].frame = (struct bytes){part->frame, part->bytes};
        }
    }
    broker_send(broker, to, BROKER_PRIORITY_LIVE,
                &(struct wire_message){.kind = WIRE_NODE_HEARTBEAT, .as.node_heartbeat = body});
    return part;
}

static void send_parts(struct broker_shard *broker,
                       struct node_id to,
                       const struct heartbeat_part *part)
{
    /* This shard may not have seen the peer's handshake yet, although another shard has. Drop the
     * queued heartbeats, as if the network had lost them. */
    if (!broker_find_peer(broker, to)) {
        return;
    }
    while (part) {
        part = send_heartbeat(broker, to, part);
    }
}

void node_heartbeat_step(struct broker_shard *broker)
{
    struct heartbeat_outbox *outbox = broker->node->heartbeats;
    uint64_t due_ns = atomic_load(&outbox->due_ns);

    broker->outbox_ns = broker->outbox_ns > broker->now_ns ? broker->outbox_ns : UINT64_MAX;
    if (due_ns == 0 || due_ns > broker->now_ns ||
        !atomic_compare_exchange_strong(&outbox->due_ns, &due_ns, 0)) {
        return;
    }
    for (int32_t id = 0; id < EPOCH_NODES; id++) {
        struct heartbeat_part *parts = take_parts(outbox, id);
        if (parts) {
            send_parts(broker, (struct node_id){id}, parts);
            free_parts(broker, parts);
        }
    }
}

void node_heartbeat_close(struct broker_shard *broker)
{
    for (int32_t id = 0; id < EPOCH_NODES; id++) {
        free_parts(broker, take_parts(broker->node->heartbeats, id));
    }
}

/* Encode @part as a standalone frame in @out. @part is a renewal (the short form of a heartbeat or
 * response, which means "no changes") that arrived inside the combined heartbeat message @outer. */
static enum pyr_err encode_renewal(const struct wire_message *outer,
                                   const struct wire_renewal_part *part,
                                   struct bytes_mut out,
                                   size_t *ret_bytes,
                                   struct pyr_error *reterr)
{
    const struct wire_message message = {
        .kind = WIRE_RENEWAL,
        .version = outer->version,
        .sender = outer->sender,
        .shard = part->to_shard,
        .correlation = part->from_shard,
        .as.renewal = {.is_response = part->is_response, .turn = part->turn}};

    return wire_encode(&message, out, ret_bytes, reterr);
}

enum pyr_err node_heartbeat_split(struct bytes frame,
                                  void (*deliver)(void *ctx, uint32_t shard, struct bytes part),
                                  void *ctx,
                                  struct pyr_error *reterr)
{
    alignas(max_align_t)
        uint8_t memory[WIRE_HEARTBEAT_PARTS_MAX *
                       (sizeof(struct wire_heartbeat_part) + sizeof(struct wire_renewal_part))];
    struct wire_arena arena = {.data = memory, .bytes = sizeof memory};
    struct wire_message message;
    TRY(wire_decode(frame, &arena, &message, reterr));
    ASSERT(message.kind == WIRE_NODE_HEARTBEAT);
    for (uint32_t index = 0; index < message.as.node_heartbeat.renewal_count; index++) {
        const struct wire_renewal_part *part = &message.as.node_heartbeat.renewals[index];
        uint8_t data[FRAME_HEADER_BYTES + FRAME_SENDER_BYTES + sizeof(struct wire_renewal)] = {0};
        size_t bytes = 0;
        TRY(encode_renewal(&message, part, (struct bytes_mut){data, sizeof data}, &bytes, reterr));
        deliver(ctx, part->to_shard, (struct bytes){data, bytes});
    }
    for (uint32_t index = 0; index < message.as.node_heartbeat.part_count; index++) {
        const struct bytes bytes = message.as.node_heartbeat.parts[index].frame;
        struct frame part;
        TRY(frame_open(bytes, &part, reterr));
        if ((part.header.kind != WIRE_HEARTBEAT && part.header.kind != WIRE_HEARTBEAT_RESPONSE) ||
            !node_id_equal(part.sender.node, message.sender.node)) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "the heartbeat of node %d contains a %s message from node %d",
                           message.sender.node.value, wire_kind_name(part.header.kind),
                           part.sender.node.value);
        }
        deliver(ctx, part.header.shard, bytes);
    }
    return PYR_OK;
}
