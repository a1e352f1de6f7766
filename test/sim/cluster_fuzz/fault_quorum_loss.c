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
#include "sim/cluster_fuzz/fuzz_internal.h"

#define ORDER_NS (5 * NS_PER_S)

/* -- Choosing the victims -- */

/* Return whether the log of @hosted has a voter outside the node bitmask @victims. */
static bool survives(const struct hosted_partition *hosted, uint32_t victims)
{
    const struct quorum_set *set = &replica_consensus(hosted->replica)->set;
    bool has_one = false;
    for (int32_t voter = 0; voter < set->member_count; voter++) {
        has_one |= (victims >> (set->members[voter].node.value - 1) & 1) == 0;
    }
    return has_one;
}

/* Return whether every log on node @number survives the loss of @victims. */
static bool all_survive(struct fuzz *fuzz, int32_t number, uint32_t victims)
{
    bool do_all = true;
    for (uint32_t index = 0; index < cluster_sim_shard_count(fuzz->cluster, number); index++) {
        const struct broker_shard *broker = cluster_sim_broker(fuzz->cluster, number, index);
        for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
            do_all = do_all && survives(one, victims);
        }
    }
    return do_all;
}

uint32_t quorum_loss_draw(struct fuzz *fuzz)
{
    uint64_t nodes = (uint64_t)fuzz->options->nodes;
    uint64_t first = prng_below(&fuzz->prng, nodes);
    uint64_t second = nodes > 2 ? (first + 1 + prng_below(&fuzz->prng, nodes - 1)) % nodes : first;
    uint32_t victims = UINT32_C(1) << first | UINT32_C(1) << second;
    for (int32_t number = 0; number < fuzz->options->nodes; number++) {
        /* Damage that no read has found yet could not be repaired afterward. */
        bool is_unsafe = fuzz->disks.is_damaged[number] && (victims >> number & 1) == 0;
        victims = !is_unsafe && all_survive(fuzz, number, victims) ? victims : 0;
    }
    return victims;
}

/* -- The operator -- */

/* Return whether the node of @voter is up but no longer hosts that replica of the log. */
static bool has_left(struct fuzz *fuzz,
                     const struct hosted_partition *hosted,
                     const struct replica_id *voter)
{
    int32_t number = voter->node.value - 1;
    if (!cluster_sim_is_up(fuzz->cluster, number)) {
        return false;
    }
    uint32_t index =
        dir_shard_of(hosted->partition->name, cluster_sim_shard_count(fuzz->cluster, number));
    const struct hosted_partition *copy =
        hosted_find(cluster_sim_broker(fuzz->cluster, number, index), &hosted->id);
    return !copy || !replica_id_equal(&copy->self, voter);
}

/* Return whether to declare voter @number of @hosted lost. Like `pyralog cluster elect`,
 * never name a running node that this replica cannot reach. */
static bool should_declare_lost(struct fuzz *fuzz,
                                const struct hosted_partition *hosted,
                                int32_t number)
{
    const struct consensus *consensus = replica_consensus(hosted->replica);
    const struct replica_id *voter = &consensus->set.members[number];
    const struct peer *peer = broker_find_peer(hosted->broker, voter->node);
    bool is_awaited = (consensus_awaited_voters(consensus) >> number & 1) != 0;
    return peer && peer_is_alive(peer) &&
           (is_awaited ? has_left(fuzz, hosted, voter)
                       : fuzz->has_lost_quorum && disks_is_gone(fuzz, voter));
}

/* Send a forced reconfiguration to @hosted on node @number, if it has no leader. */
static void force_reconfigure(struct fuzz *fuzz,
                              int32_t number,
                              const struct hosted_partition *hosted)
{
    const struct quorum_set *set = &replica_consensus(hosted->replica)->set;
    struct wire_replica_node nodes[QUORUM_MEMBERS_MAX];
    uint32_t count = 0;
    for (int32_t voter = 0; voter < set->member_count; voter++) {
        if (should_declare_lost(fuzz, hosted, voter)) {
            nodes[count++].node = set->members[voter].node;
        }
    }
    if (count == 0 || hosted_leader(hosted).value > 0) {
        return;
    }
    struct wire_message request = {
        .kind = WIRE_FORCE_RECONFIGURE,
        .correlation = CLUSTER_SIM_POSTED, /* Matches no call; the response is not awaited. */
        .shard = dir_shard_key(hosted->partition->name),
        .as.force_reconfigure = {.log = hosted->partition->id,
                                 .nodes = nodes,
                                 .node_count = count}};
    fuzz_trace(fuzz,
               "log '%s' on node %d is forced to continue without %u disks, the first on node %d",
               hosted->partition->name, number + 1, count, nodes[0].node.value);
    fuzz_count(fuzz, FUZZ_COUNT_forced_reconfigs);
    cluster_sim_post(fuzz->cluster, number, &request);
}

static void force_reconfigure_node(struct fuzz *fuzz, int32_t number)
{
    for (uint32_t index = 0; index < cluster_sim_shard_count(fuzz->cluster, number); index++) {
        const struct broker_shard *broker = cluster_sim_broker(fuzz->cluster, number, index);
        for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
            force_reconfigure(fuzz, number, one);
        }
    }
}

void quorum_loss_step(struct fuzz *fuzz)
{
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    bool is_wanted = fuzz->has_lost_quorum || (fuzz->options->is_relaxed && fuzz->is_draining);
    if (!is_wanted || fuzz->order_ns > now_ns) {
        return;
    }
    fuzz->order_ns = now_ns + prng_below(&fuzz->prng, ORDER_NS) / (uint64_t)fuzz->options->nodes;
    int32_t number = (int32_t)prng_below(&fuzz->prng, (uint64_t)fuzz->options->nodes);
    if (cluster_sim_is_up(fuzz->cluster, number)) {
        force_reconfigure_node(fuzz, number);
    }
}
