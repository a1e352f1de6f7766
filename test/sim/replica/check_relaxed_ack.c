/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks when writes that were acknowledged before fsync may be lost.
 *
 * Each relaxed acknowledgement is recorded with the set of nodes that hold it. A node that restarts
 * without it is removed from the set. While the set is not empty, the leader of every later epoch
 * must have the write (RPL-12).
 *
 * A disk that lost durable data excuses any loss. A forced reconfiguration removes the nodes that
 * it names. The simulated operator forces one only for a voter that will never respond, so every
 * other wait must end by itself.
 */
#include <inttypes.h>

#include "partition/replica/internal.h"
#include "sim/replica/internal.h"

enum { ORDER_TIMEOUTS = 8 };

static bool holds(const struct world_replica *replica, struct quorum_position place)
{
    const struct consensus *core = replica_consensus(replica->replica);
    if (place.end < core->log_start.end) {
        return true; /* Below the log start; check_logs.c covers it. */
    }
    return epochs_may_contain(&core->epochs, place);
}

int64_t relaxed_ack_end(const struct world_relaxed_ack *relaxed_ack)
{
    int64_t end = 0;
    for (uint32_t index = 0; index < RELAXED_ACK_ROWS; index++) {
        const struct world_held *row = &relaxed_ack->rows[index];
        end = row->holders != 0 && row->place.end > end ? row->place.end : end;
    }
    return end;
}

/* Allow every recorded acknowledgement to be lost. */
static void excuse(struct world_relaxed_ack *relaxed_ack)
{
    for (uint32_t index = 0; index < RELAXED_ACK_ROWS; index++) {
        relaxed_ack->rows[index].holders = 0;
    }
    relaxed_ack->excused++;
}

/* Record the acknowledged but uncommitted position of @replica, if it is new. */
static void record_relaxed_ack(struct world *world, struct world_replica *replica)
{
    struct world_relaxed_ack *relaxed_ack = &world->logs[replica->log].relaxed_ack;
    const struct quorum_position place = {replica_consensus(replica->replica)->promised_epoch,
                                          propose_acknowledged_end(replica->replica)};
    bool is_news = place.end > replica->partition->offset_committed &&
                   quorum_position_compare(place, relaxed_ack->rows[relaxed_ack->last].place) != 0;
    if (!is_news || world->config.rules.unclean_election || rollback_is_on(world)) {
        return;
    }
    relaxed_ack->last = (relaxed_ack->last + 1) % RELAXED_ACK_ROWS;
    struct world_held *row = &relaxed_ack->rows[relaxed_ack->last];
    *row = (struct world_held){.place = place};
    for (int32_t number = 0; number < world->options->nodes; number++) {
        const struct world_node *node = &world->nodes[number];
        const struct world_replica *other = &node->replicas[replica->log];
        int32_t voter = quorum_set_find(&replica_consensus(replica->replica)->set, &node->self);
        bool has_it = node->state == NODE_UP && voter != QUORUM_NO_MEMBER &&
                      other->partition->offset_end >= place.end && holds(other, place);
        row->holders |= (uint32_t)has_it << number;
    }
    ASSERT((row->holders >> replica->node & 1) != 0);
}

/* Remove the nodes in the bitmask @nodes from all holder sets. */
static void remove_holders(struct world_relaxed_ack *relaxed_ack, uint32_t nodes)
{
    for (uint32_t index = 0; index < RELAXED_ACK_ROWS; index++) {
        struct world_held *row = &relaxed_ack->rows[index];
        relaxed_ack->excused += row->holders != 0 && (row->holders & ~nodes) == 0;
        row->holders &= ~nodes;
    }
}

/* Return whether @member, a current or former disk of @node, will never respond. */
static bool is_gone(const struct world_node *node, const struct replica_id *member)
{
    return !replica_id_equal(&node->self, member) || node->is_rolled_back ||
           (node->state == NODE_DOWN && node->start_ns == NEVER);
}

/* Return a bitmask of the voters in @set that are lost disks of @node. */
static uint32_t gone_of(const struct world *world,
                        const struct quorum_set *set,
                        struct node_id node)
{
    uint32_t gone = 0;
    for (int32_t voter = 0; voter < set->member_count; voter++) {
        const struct replica_id *member = &set->members[voter];
        bool is_its = node_id_equal(member->node, node);
        gone |= (uint32_t)(is_its && is_gone(&world->nodes[node.value - 1], member)) << voter;
    }
    return gone;
}

/* Return a node that @replica waits for and that will never respond, or 0. Skip nodes without which
 * too few voters remain: some of those come back and must not be removed. */
static struct node_id gone_find(const struct world *world, const struct world_replica *replica)
{
    const struct consensus *core = replica_consensus(replica->replica);
    uint32_t awaited = consensus_awaited_voters(core);
    for (int32_t voter = 0; awaited >> voter != 0; voter++) {
        struct quorum_set set = core->set;
        uint32_t gone = gone_of(world, &set, set.members[voter].node);
        if (((awaited & gone) >> voter & 1) != 0 && !quorum_set_exclude_voters(&set, gone)) {
            return set.members[voter].node;
        }
    }
    return (struct node_id){0};
}

/* Force @replica to give up on the disks of @node, except one that is in use. */
static bool force_reconfigure_without(const struct world *world,
                                      struct world_replica *replica,
                                      struct node_id node)
{
    const struct quorum_set *set = &replica_consensus(replica->replica)->set;
    const struct world_node *owner = &world->nodes[node.value - 1];
    int32_t number = quorum_set_find(set, &owner->self);
    bool is_alive = number != QUORUM_NO_MEMBER && !is_gone(owner, &owner->self);
    const struct consensus_force_request order = {&node, 1, is_alive ? UINT32_C(1) << number : 0,
                                                  false};
    int64_t missing = 0;
    return replica_force_reconfigure(replica->replica, &order, &missing, nullptr) == PYR_OK;
}

void relaxed_ack_check(struct world *world, struct world_replica *replica)
{
    struct node_id gone = gone_find(world, replica);
    uint64_t order_ns = replica->calm_ns + ORDER_TIMEOUTS * world->options->timeout_ns;
    record_relaxed_ack(world, replica);
    if (gone.value > 0 && world->now_ns < order_ns) {
        return;
    }
    replica->calm_ns = world->now_ns;
    if (gone.value > 0 && force_reconfigure_without(world, replica, gone)) {
        HISTORY(world, replica->node, replica->log, "is forced to stop waiting for node %d",
                gone.value);
        world_count(world, WORLD_COUNT_recovering_forced);
        remove_holders(&world->logs[replica->log].relaxed_ack, UINT32_C(1) << (gone.value - 1));
    }
}

void relaxed_ack_start(struct world *world, struct world_replica *replica)
{
    struct world_relaxed_ack *relaxed_ack = &world->logs[replica->log].relaxed_ack;
    const struct world_node *node = &world->nodes[replica->node];
    uint32_t bit = UINT32_C(1) << replica->node;
    replica->calm_ns = world->now_ns;
    world->result->counts[WORLD_COUNT_recovering] +=
        consensus_is_recovering(replica_consensus(replica->replica));
    if (node->is_rolled_back || node->is_damaged) {
        excuse(relaxed_ack);
    }
    for (uint32_t index = 0; index < RELAXED_ACK_ROWS; index++) {
        struct world_held *row = &relaxed_ack->rows[index];
        if ((row->holders & bit) != 0 && !holds(replica, row->place)) {
            row->holders &= ~bit;
            relaxed_ack->excused += row->holders == 0;
        }
    }
}

void relaxed_ack_on_epoch_start(struct world *world, const struct world_replica *replica)
{
    const struct world_relaxed_ack *relaxed_ack = &world->logs[replica->log].relaxed_ack;
    int32_t epoch = replica_consensus(replica->replica)->promised_epoch;
    for (uint32_t index = 0; index < RELAXED_ACK_ROWS; index++) {
        const struct world_held *row = &relaxed_ack->rows[index];
        if (row->holders != 0 && row->place.epoch < epoch && !holds(replica, row->place)) {
            world_violate(world,
                          "node %d log %u: became leader without offset %" PRId64
                          ", which was acknowledged and is still held by a replica",
                          replica->node + 1, replica->log, row->place.end - 1);
        }
    }
}
