/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loses more disks at once than the quorums tolerate, and recovers with forced reconfigurations.
 *
 * After the cluster has converged, two nodes restart with empty disks and a second fault phase
 * runs. All replicas were caught up and one of each log survives, so no data may be lost and the
 * usual checks apply. The simulated operator names only disks that are really gone, but contacts
 * each replica separately, at random times, and repeats the request if a restart made the node
 * forget it.
 *
 * With relaxed acknowledgement, even one lost disk may need a forced reconfiguration
 * (check_relaxed_ack.c).
 */
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "partition/datadir/datadir.h"
#include "sim/cluster/fuzz_internal.h"

#define ORDER_NS (5 * NS_PER_S)

/* -- Choosing the victims -- */

/* Return whether the log of @resident has a voter outside the node bitmask @victims. */
static bool survives(const struct resident *resident, uint32_t victims)
{
    const struct quorum_set *set = &member_replica(resident->member)->set;
    bool has_one = false;
    for (int32_t voter = 0; voter < set->member_count; voter++) {
        has_one |= (victims >> (set->members[voter].node.value - 1) & 1) == 0;
    }
    return has_one;
}

/* Return whether every log on node @number survives the loss of @victims. */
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

/* Return whether the node of @voter is up but no longer hosts that replica of the log. */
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

/* Return whether to declare voter @number of @resident lost. Like `pyralog cluster elect`, never
 * name a running node that this replica cannot reach. */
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

/* Send a forced reconfiguration to @resident on node @number, if it has no leader. */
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
        .correlation = TOWN_POSTED, /* Matches no call; the response is not awaited. */
        .shard = folder_shard_key(resident->partition->name),
        .as.voters_bury = {.log = resident->partition->id, .nodes = nodes, .node_count = count}};
    storm_tell(storm,
               "log '%s' on node %d is forced to continue without %u disks, the first on node %d",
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
