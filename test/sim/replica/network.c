/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated network: a heap of pending deliveries, with fault injection.
 *
 * A link delivers in order, like a connection, except for messages chosen to be delayed. Messages
 * to a node that is down or recovering are dropped; those to a paused node wait until it resumes.
 * Duplicates share one copy of the message.
 */
#include <stdlib.h>
#include <string.h>

#include "io/turn.h"
#include "sim/replica/internal.h"

enum { PACKET_LOSS_PER_THOUSAND = 333, SLOW_PARTS = 4 };

/* -- The heap -- */

static bool is_before(const struct world_arrival *left, const struct world_arrival *right)
{
    return left->time_ns != right->time_ns ? left->time_ns < right->time_ns
                                           : left->order < right->order;
}

static void arrival_push(struct world *world, struct world_arrival arrival)
{
    struct world_network *network = &world->network;
    struct world_arrival *heap = network->arrivals;
    ASSERT(network->arrival_count < MSGS_MAX);
    uint32_t place = network->arrival_count++;
    while (place > 0 && is_before(&arrival, &heap[(place - 1) / 2])) {
        heap[place] = heap[(place - 1) / 2];
        place = (place - 1) / 2;
    }
    heap[place] = arrival;
    world->next_ns[ACTOR_NETWORK] = heap[0].time_ns;
}

static struct world_arrival arrival_pop(struct world *world)
{
    struct world_network *network = &world->network;
    struct world_arrival *heap = network->arrivals;
    ASSERT(network->arrival_count > 0);
    struct world_arrival first = heap[0];
    struct world_arrival last = heap[--network->arrival_count];
    uint32_t place = 0;
    for (uint32_t child = 1; child < network->arrival_count; child = 2 * place + 1) {
        if (child + 1 < network->arrival_count && is_before(&heap[child + 1], &heap[child])) {
            child++;
        }
        if (!is_before(&heap[child], &last)) {
            break;
        }
        heap[place] = heap[child];
        place = child;
    }
    if (network->arrival_count > 0) {
        heap[place] = last;
    }
    world->next_ns[ACTOR_NETWORK] = network->arrival_count > 0 ? heap[0].time_ns : NEVER;
    return first;
}

/* -- Sending -- */

/* Return a slot with @msg after a codec round trip, or NULL if too many messages are in
 * flight. */
static struct world_msg *msg_copy(struct world *world, const struct world_msg *msg)
{
    struct world_network *network = &world->network;
    if (network->msg_count == MSGS_MAX) {
        return nullptr;
    }
    struct world_msg *copy = &network->msgs[network->free_first];
    struct world_msg kept = *copy;
    network->free_first = kept.next_free;
    network->msg_count++;
    *copy = *msg;
    copy->data = kept.data;
    copy->capacity = kept.capacity;
    copy->users = 0;
    copy->is_gone = false;
    copy->is_corrupted = false;
    network_roundtrip(world, msg, copy);
    return copy;
}

static void msg_release(struct world_network *network, struct world_msg *msg)
{
    ASSERT(msg->users > 0);
    msg->users--;
    if (msg->users == 0) {
        msg->next_free = network->free_first;
        network->free_first = (uint32_t)(msg - network->msgs);
        network->msg_count--;
    }
}

static void corrupt_message(struct world *world, struct world_msg *msg)
{
    struct prng *prng = &world->network.prng;
    size_t count = msg->inner.batches.count;
    if (msg->kind == MSG_MESSAGE && count > 0) {
        uint8_t *batches = bytes_unconst(msg->inner.batches.data);
        batches[prng_below(prng, count)] ^= (uint8_t)(1U << prng_below(prng, 8));
        msg->is_corrupted = true;
        world_count(world, WORLD_COUNT_messages_corrupted);
    }
}

static void post(struct world *world, struct world_msg *msg, uint64_t time_ns)
{
    struct world_network *network = &world->network;
    msg->users++;
    arrival_push(world, (struct world_arrival){.time_ns = time_ns,
                                               .order = network->order++,
                                               .msg = (uint32_t)(msg - network->msgs)});
}

/* Return the arrival time of a message sent now, preserving link order unless it is delayed. */
static uint64_t arrival_ns(struct world *world, int32_t from, int32_t to)
{
    const struct world_options *options = world->options;
    struct world_network *network = &world->network;
    uint64_t range_ns = options->link_ns_max - options->link_ns_min;
    uint64_t time_ns =
        world->now_ns + options->link_ns_min + prng_below(&network->prng, range_ns + 1);
    if (network->slow[from] + network->slow[to] > 0) {
        time_ns += options->timeout_ns / SLOW_PARTS +
                   prng_below(&network->prng, options->timeout_ns / SLOW_PARTS);
    }
    if (prng_below(&network->prng, THOUSAND) < options->delay && world->phase == PHASE_FAULTS) {
        world_count(world, WORLD_COUNT_messages_reordered);
        return time_ns + prng_below(&network->prng, options->timeout_ns / 2);
    }
    uint64_t *last_ns = &network->last_ns[from][to];
    *last_ns = time_ns > *last_ns ? time_ns : *last_ns + 1;
    return *last_ns;
}

/* Return whether @msg is a leadership transfer to be delayed until its sender has given up. This
 * applies in every second epoch. */
static bool is_late_transfer(const struct world_msg *msg)
{
    const struct consensus_message *message = &msg->inner.message;
    return msg->kind == MSG_MESSAGE && message->kind == CONSENSUS_TIMEOUT_NOW &&
           (epoch_round(message->epoch) + msg->from + msg->to) % 2 == 0;
}

/* Return whether @msg carries the first batch of its sender's epoch. */
static bool is_epoch_start(const struct world_msg *msg)
{
    const struct consensus_message *message = &msg->inner.message;
    return msg->kind == MSG_MESSAGE && message->kind == CONSENSUS_APPEND &&
           message->as.batches.epoch == message->epoch &&
           message->as.batches.before.epoch != message->epoch;
}

void network_send(struct world *world, const struct world_msg *msg)
{
    const struct world_options *options = world->options;
    struct world_network *network = &world->network;
    ASSERT(msg->to >= 0 && msg->to < options->nodes && msg->to != msg->from);
    world_count(world, WORLD_COUNT_messages);
    if (network->cuts[msg->from][msg->to] > 0 || !network_is_supported(world, msg)) {
        world_count(world, WORLD_COUNT_messages_blocked);
        history_msg(world, msg, "cut off");
        return;
    }
    bool has_faults = world->phase == PHASE_FAULTS;
    uint32_t loss = options->lose + (network->packet_loss_count > 0 ? PACKET_LOSS_PER_THOUSAND : 0);
    loss += options->lose_epoch_starts > 0 && is_epoch_start(msg) ? options->lose_epoch_starts : 0;
    bool is_lost = has_faults && prng_below(&network->prng, THOUSAND) < loss;
    bool is_repeated = has_faults && prng_below(&network->prng, THOUSAND) < options->repeat;
    bool has_space = network->arrival_count + 2 <= MSGS_MAX;
    if (is_lost || !has_space) {
        world_count(world, WORLD_COUNT_messages_lost);
        history_msg(world, msg, "lost");
        return;
    }
    struct world_msg *copy = msg_copy(world, msg);
    if (!copy) {
        return;
    }
    if (has_faults && prng_below(&network->prng, THOUSAND) < options->corrupt) {
        corrupt_message(world, copy);
    }
    history_msg(world, copy, copy->is_corrupted ? "sent corrupted" : "sent");
    uint64_t time_ns = arrival_ns(world, msg->from, msg->to);
    if (has_faults && is_late_transfer(msg)) {
        time_ns += options->timeout_ns + prng_below(&network->prng, 2 * options->timeout_ns);
    }
    post(world, copy, time_ns);
    if (is_repeated) {
        world_count(world, WORLD_COUNT_messages_duplicated);
        uint64_t later_ns = prng_below(&network->prng, options->timeout_ns * 2);
        post(world, copy, world->now_ns + options->link_ns_min + later_ns);
    }
}

/* -- Delivery -- */

bool network_polls_liveness(const struct world *world, int32_t node)
{
    return (world->options->seed / 4 + (uint64_t)node) % 2 == 0;
}

/* Store the heartbeat @msg and @time_ns in @newest, if they are newer. */
static void record_heartbeat(struct world_heartbeat *newest,
                             const struct world_msg *msg,
                             uint64_t time_ns)
{
    int32_t epoch = msg->epoch;
    if (epoch > newest->epoch || (epoch == newest->epoch && time_ns > newest->time_ns)) {
        *newest = (struct world_heartbeat){msg->self, epoch, time_ns};
    }
}

/* Handle the heartbeat @msg, and return whether to confirm it. A replica that polls for liveness
 * is notified only of new information. */
static bool on_heartbeat(struct world *world,
                         struct world_replica *replica,
                         const struct world_msg *msg)
{
    const struct replica_id *from = &msg->self;
    uint64_t now_ns = sim_now_ns(world->nodes[replica->node].sim);
    record_heartbeat(&replica->heard[from->node.value - 1], msg, now_ns);
    bool is_known = network_polls_liveness(world, replica->node) &&
                    msg->committed <= replica->partition->offset_committed &&
                    replica_follows(replica->replica, from, msg->epoch);
    return is_known || replica_on_heartbeat(replica->replica, from, msg->epoch, msg->committed);
}

static void on_liveness(struct world *world, struct world_node *node, const struct world_msg *msg)
{
    struct world_replica *replica = &node->replicas[msg->log];
    if (msg->kind == MSG_CONFIRM) {
        record_heartbeat(&replica->confirmed[msg->self.node.value - 1], msg, msg->sent_ns);
        if (!network_polls_liveness(world, node->number)) {
            replica_on_heartbeat_confirmed(replica->replica, &msg->self, msg->epoch, msg->sent_ns);
        }
        return;
    }
    if (on_heartbeat(world, replica, msg)) {
        const struct world_msg response = {.kind = MSG_CONFIRM,
                                           .from = msg->to,
                                           .self = node_name(node),
                                           .to = msg->from,
                                           .log = msg->log,
                                           .epoch = msg->epoch,
                                           .sent_ns = msg->sent_ns};
        checker_on_send(world, replica, &response);
        network_send(world, &response);
    }
}

static void deliver(struct world *world, struct world_node *node, const struct world_msg *msg)
{
    node_clock_set(world, node);
    history_msg(world, msg, "arrives");
    if (msg->kind == MSG_MESSAGE) {
        struct pyr_error error = {0};
        struct io_turn turn;
        io_turn_begin(&turn, node->loop);
        enum pyr_err err = replica_receive(node->replicas[msg->log].replica, &msg->inner, &error);
        sim_turn_end();
        if (err == PYR_OK) {
            rollback_on_receive(world, msg);
        } else if (err == PYR_ERR_BUSY) {
            world_count(world, WORLD_COUNT_messages_refused);
        } else if (!msg->is_corrupted && !node->is_rolled_back) {
            world_violate(world, "node %d rejected a valid message: %s", node->number + 1,
                          error.message);
        }
    } else {
        on_liveness(world, node, msg);
    }
    node_tick(world, node);
}

void network_deliver_next(struct world *world)
{
    struct world_network *network = &world->network;
    struct world_arrival arrival = arrival_pop(world);
    struct world_msg *msg = &network->msgs[arrival.msg];
    struct world_node *node = &world->nodes[msg->to];
    world_mix(world, (uint64_t)msg->from * WORLD_NODES_MAX + (uint64_t)msg->to);
    world_mix(world, (uint64_t)msg->kind << 32 | (uint64_t)msg->inner.message.kind);
    if (msg->is_gone) {
        world_count(world, WORLD_COUNT_messages_lost);
        msg_release(network, msg);
        return;
    }
    if (node->state == NODE_UP && node->paused_ns > world->now_ns) {
        arrival.time_ns = node->paused_ns;
        arrival_push(world, arrival);
        return;
    }
    bool is_cut = network->cuts[msg->from][msg->to] > 0;
    if (node->state == NODE_UP && !is_cut) {
        deliver(world, node, msg);
    } else {
        world_count(world,
                    is_cut ? WORLD_COUNT_messages_blocked : WORLD_COUNT_messages_undelivered);
        history_msg(world, msg, "undelivered");
    }
    msg_release(network, msg);
}

/* -- Setup and teardown -- */

void network_forget(struct world *world, int32_t node)
{
    struct world_network *network = &world->network;
    for (uint32_t index = 0; index < network->arrival_count; index++) {
        struct world_msg *msg = &network->msgs[network->arrivals[index].msg];
        msg->is_gone |= msg->from == node;
    }
}

void network_heal(struct world *world)
{
    struct world_network *network = &world->network;
    memset(network->cuts, 0, sizeof network->cuts);
    memset(network->slow, 0, sizeof network->slow);
    network->packet_loss_count = 0;
}

void network_init(struct world *world)
{
    struct world_network *network = &world->network;
    network->msgs = calloc(MSGS_MAX, sizeof *network->msgs);
    network->arrivals = calloc(MSGS_MAX, sizeof *network->arrivals);
    ASSERT(network->msgs && network->arrivals);
    for (uint32_t msg = 0; msg < MSGS_MAX; msg++) {
        network->msgs[msg].next_free = msg + 1;
    }
    world->next_ns[ACTOR_NETWORK] = NEVER;
}

void network_deinit(struct world *world)
{
    for (uint32_t msg = 0; msg < MSGS_MAX; msg++) {
        free(world->network.msgs[msg].data);
    }
    free(world->network.msgs);
    free(world->network.arrivals);
}
