/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/storm_ruin - more disks go at once than quorums bear, and an operator says that they are
 * gone.
 *
 *     trouble --> all is whole --> two nodes come back empty --> trouble again --> all is whole
 *                                                                 '-- orders, as long as it takes
 *
 * All was level before, and one copy of each log is left: so nothing may be lost, and the judge is
 * the same as ever. What the operator says is true, and that is all that can be asked of it: it
 * tells each replica by itself, at any moment, and again when a node has forgotten it over a start.
 *
 * Replicas that answered from memory may need such an order for one lost disk (check_relaxed_ack.c).
 */
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "partition/datadir/datadir.h"
#include "sim/cluster/fuzz_internal.h"

#define ORDER_NS (5 * NS_PER_S)

/* -- The ruin -- */

/* Return whether the log of @resident has a voter that is not among @victims, a bit a node. */
static bool survives(const struct resident *resident, uint32_t victims)
{
    const struct quorum_set *set = &member_replica(resident->member)->set;
    bool has_one = false;
    for (int32_t voter = 0; voter < set->member_count; voter++) {
        has_one |= (victims >> (set->members[voter].node.value - 1) & 1) == 0;
    }
    return has_one;
}

/* Return whether all logs that node @number holds survive @victims. */
static bool all_survive(struct storm *storm, int32_t number, uint32_t victims)
{
    bool do_all = true;
    for (uint32_t index = 0; index < town_stations(storm->town, number); index++) {
        const struct station *station = town_station(storm->town, number, index);
        for (const struct resident *one = station->all; one; one = one->all_next) {
            do_all = do_all && survives(one, victims);
        }
    }
    return do_all;
}

uint32_t ruin_draw(struct storm *storm)
{
    uint64_t nodes = (uint64_t)storm->options->nodes;
    uint64_t first = prng_below(&storm->prng, nodes);
    uint64_t second = nodes > 2 ? (first + 1 + prng_below(&storm->prng, nodes - 1)) % nodes : first;
    uint32_t victims = UINT32_C(1) << first | UINT32_C(1) << second;
    for (int32_t number = 0; number < storm->options->nodes; number++) {
        victims = all_survive(storm, number, victims) ? victims : 0;
    }
    return victims;
}

/* -- The operator -- */

/* Return whether the node of @voter is up, and has no copy of the log of @resident under that name.
 */
static bool has_left(struct storm *storm,
                     const struct resident *resident,
                     const struct quorum_member *voter)
{
    int32_t number = voter->node.value - 1;
    if (!town_is_up(storm->town, number)) {
        return false;
    }
    uint32_t index = folder_shard_of(resident->partition->name, town_stations(storm->town, number));
    const struct resident *copy =
        resident_find(town_station(storm->town, number, index), &resident->id);
    return !copy || !quorum_member_equal(&copy->self, voter);
}

/* Return whether @resident is to be told that its voter @number is gone. As `pyralog cluster elect`
 * sees to, no node is named that runs and is not heard there. */
static bool is_named(struct storm *storm, const struct resident *resident, int32_t number)
{
    const struct replica *replica = member_replica(resident->member);
    const struct quorum_member *voter = &replica->set.members[number];
    const struct neighbour *neighbour = station_neighbour(resident->station, voter->node);
    bool is_awaited = (replica_awaited(replica) >> number & 1) != 0;
    return neighbour && beats_is_alive(neighbour) &&
           (is_awaited ? has_left(storm, resident, voter)
                       : storm->is_ruined && disks_is_gone(storm, voter));
}

/* Tell @resident, at node @number, whose disks are gone, if it has no leader. */
static void order_give(struct storm *storm, int32_t number, const struct resident *resident)
{
    const struct quorum_set *set = &member_replica(resident->member)->set;
    struct wire_replica_node nodes[QUORUM_MEMBERS_MAX];
    uint32_t count = 0;
    for (int32_t voter = 0; voter < set->member_count; voter++) {
        if (is_named(storm, resident, voter)) {
            nodes[count++].node = set->members[voter].node;
        }
    }
    if (count == 0 || resident_leader(resident).value > 0) {
        return;
    }
    struct wire_message order = {
        .kind = WIRE_VOTERS_BURY,
        .correlation = TOWN_POSTED, /* No call has the number 0. */
        .shard = folder_shard_key(resident->partition->name),
        .as.voters_bury = {.log = resident->partition->id, .nodes = nodes, .node_count = count}};
    storm_tell(storm, "log '%s' at node %d shall go on without %u disks, the first of node %d",
               resident->partition->name, number + 1, count, nodes[0].node.value);
    storm_count(storm, STORM_COUNT_forced_reconfigs);
    town_post(storm->town, number, &order);
}

static void orders_give(struct storm *storm, int32_t number)
{
    for (uint32_t index = 0; index < town_stations(storm->town, number); index++) {
        const struct station *station = town_station(storm->town, number, index);
        for (const struct resident *one = station->all; one; one = one->all_next) {
            order_give(storm, number, one);
        }
    }
}

void ruin_step(struct storm *storm)
{
    uint64_t now_ns = town_now_ns(storm->town);
    bool is_wanted = storm->is_ruined || (storm->options->is_hasty && storm->is_calm);
    if (!is_wanted || storm->order_ns > now_ns) {
        return;
    }
    storm->order_ns = now_ns + prng_below(&storm->prng, ORDER_NS) / (uint64_t)storm->options->nodes;
    int32_t number = (int32_t)prng_below(&storm->prng, (uint64_t)storm->options->nodes);
    if (town_is_up(storm->town, number)) {
        orders_give(storm, number);
    }
}
