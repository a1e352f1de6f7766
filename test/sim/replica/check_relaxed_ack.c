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
    const struct replica *core = member_replica(replica->member);
    if (place.end < core->floor.end) {
        return true; /* Below the log start; check_logs.c covers it. */
    }
    return place.end <= core->epochs.offset_end &&
           epochs_before(&core->epochs, place.end) == place.epoch;
}

int64_t haste_end(const struct world_haste *haste)
{
    int64_t end = 0;
    for (uint32_t index = 0; index < HASTE_ROWS; index++) {
        const struct world_held *row = &haste->rows[index];
        end = row->holders != 0 && row->place.end > end ? row->place.end : end;
    }
    return end;
}

/* Allow every recorded acknowledgement to be lost. */
static void excuse(struct world_haste *haste)
{
    for (uint32_t index = 0; index < HASTE_ROWS; index++) {
        haste->rows[index].holders = 0;
    }
    haste->excused++;
}

/* Record the acknowledged but uncommitted position of @replica, if it is new. */
static void held_note(struct world *world, struct world_replica *replica)
{
    struct world_haste *haste = &world->logs[replica->log].haste;
    const struct quorum_position place = {member_replica(replica->member)->promise,
                                          propose_acknowledged_end(replica->member)};
    bool is_news = place.end > replica->partition->offset_committed &&
                   quorum_position_compare(place, haste->rows[haste->last].place) != 0;
    if (!is_news || world->config.rules.unclean_election || rollback_is_on(world)) {
        return;
    }
    haste->last = (haste->last + 1) % HASTE_ROWS;
    struct world_held *row = &haste->rows[haste->last];
    *row = (struct world_held){.place = place};
    for (int32_t number = 0; number < world->options->nodes; number++) {
        const struct world_node *node = &world->nodes[number];
        const struct world_replica *other = &node->replicas[replica->log];
        int32_t voter = quorum_set_find(&member_replica(replica->member)->set, &node->self);
        bool has_it = node->state == NODE_UP && voter != QUORUM_NO_MEMBER &&
                      other->partition->offset_end >= place.end && holds(other, place);
        row->holders |= (uint32_t)has_it << number;
    }
    ASSERT((row->holders >> replica->node & 1) != 0);
}

/* Remove the nodes in the bitmask @nodes from all holder sets. */
static void holders_strike(struct world_haste *haste, uint32_t nodes)
{
    for (uint32_t index = 0; index < HASTE_ROWS; index++) {
        struct world_held *row = &haste->rows[index];
        haste->excused += row->holders != 0 && (row->holders & ~nodes) == 0;
        row->holders &= ~nodes;
    }
}

/* Return whether @member, a current or former disk of @node, will never respond. */
static bool is_gone(const struct world_node *node, const struct quorum_member *member)
{
    return !quorum_member_equal(&node->self, member) || node->is_rolled_back ||
           (node->state == NODE_DOWN && node->start_ns == NEVER);
}

/* Return a bitmask of the voters in @set that are lost disks of @node. */
static uint32_t gone_of(const struct world *world,
                        const struct quorum_set *set,
                        struct node_id node)
{
    uint32_t gone = 0;
    for (int32_t voter = 0; voter < set->member_count; voter++) {
        const struct quorum_member *member = &set->members[voter];
        bool is_its = node_id_equal(member->node, node);
        gone |= (uint32_t)(is_its && is_gone(&world->nodes[node.value - 1], member)) << voter;
    }
    return gone;
}

/* Return a node that @replica waits for and that will never respond, or 0. Skip nodes without which
 * too few voters remain: some of those come back and must not be removed. */
static struct node_id gone_find(const struct world *world, const struct world_replica *replica)
{
    const struct replica *core = member_replica(replica->member);
    uint32_t awaited = replica_awaited(core);
    for (int32_t voter = 0; awaited >> voter != 0; voter++) {
        struct quorum_set set = core->set;
        uint32_t gone = gone_of(world, &set, set.members[voter].node);
        if (((awaited & gone) >> voter & 1) != 0 && !quorum_set_bury(&set, gone)) {
            return set.members[voter].node;
        }
    }
    return (struct node_id){0};
}

/* Force @replica to give up on the disks of @node, except one that is in use. */
static bool order_give(const struct world *world,
                       struct world_replica *replica,
                       struct node_id node)
{
    const struct quorum_set *set = &member_replica(replica->member)->set;
    const struct world_node *owner = &world->nodes[node.value - 1];
    int32_t number = quorum_set_find(set, &owner->self);
    bool is_alive = number != QUORUM_NO_MEMBER && !is_gone(owner, &owner->self);
    const struct replica_order order = {&node, 1, is_alive ? UINT32_C(1) << number : 0};
    int64_t missing = 0;
    return member_bury(replica->member, &order, &missing, NULL) == PYR_OK;
}

void haste_judge(struct world *world, struct world_replica *replica)
{
    struct node_id gone = gone_find(world, replica);
    uint64_t order_ns = replica->calm_ns + ORDER_TIMEOUTS * world->options->timeout_ns;
    held_note(world, replica);
    if (gone.value > 0 && world->now_ns < order_ns) {
        return;
    }
    replica->calm_ns = world->now_ns;
    if (gone.value > 0 && order_give(world, replica, gone)) {
        HISTORY(world, replica->node, replica->log, "is forced to stop waiting for node %d",
                gone.value);
        world_count(world, WORLD_COUNT_recovering_forced);
        holders_strike(&world->logs[replica->log].haste, UINT32_C(1) << (gone.value - 1));
    }
}

void haste_start(struct world *world, struct world_replica *replica)
{
    struct world_haste *haste = &world->logs[replica->log].haste;
    const struct world_node *node = &world->nodes[replica->node];
    uint32_t bit = UINT32_C(1) << replica->node;
    replica->calm_ns = world->now_ns;
    world->result->counts[WORLD_COUNT_recovering] +=
        replica_is_suspect(member_replica(replica->member));
    if (node->is_rolled_back || node->is_damaged) {
        excuse(haste);
    }
    for (uint32_t index = 0; index < HASTE_ROWS; index++) {
        struct world_held *row = &haste->rows[index];
        if ((row->holders & bit) != 0 && !holds(replica, row->place)) {
            row->holders &= ~bit;
            haste->excused += row->holders == 0;
        }
    }
}

void haste_opening(struct world *world, const struct world_replica *replica)
{
    const struct world_haste *haste = &world->logs[replica->log].haste;
    int32_t epoch = member_replica(replica->member)->promise;
    for (uint32_t index = 0; index < HASTE_ROWS; index++) {
        const struct world_held *row = &haste->rows[index];
        if (row->holders != 0 && row->place.epoch < epoch && !holds(replica, row->place)) {
            world_violate(world,
                          "node %d log %u: became leader without offset %" PRId64
                          ", which was acknowledged and is still held by a replica",
                          replica->node + 1, replica->log, row->place.end - 1);
        }
    }
}
