/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/partitions.h"

#include "base/assert.h"
#include "metadata/placement.h"
#include "metadata/reassignment.h"

/* Create a placement from the current nodes and copysets, for @replica_count replicas per
 * partition. */
static enum pyr_err make_placement(const struct cluster_desk *desk,
                                   int32_t replica_count,
                                   struct placement **ret_placement,
                                   struct pyr_error *reterr)
{
    ASSERT(replica_count >= 1);
    struct placement *placement = NULL;
    enum pyr_err err = placement_create(cluster_meta_io(desk->meta), replica_count,
                                        desk->scatter_width, &placement, reterr);
    if (err != PYR_OK) {
        return err;
    }
    struct cluster_node node = {0};
    while (cluster_meta_node_next(desk->meta, &node)) {
        if (!node.is_leaving && (!desk->is_away || !desk->is_away[node.id.value])) {
            placement_add_node(placement, node.id, node.rack,
                               cluster_meta_load(desk->meta, node.id));
        }
    }
    struct cluster_group group = {0};
    while (cluster_meta_group_next(desk->meta, &group)) {
        placement_add_group(placement, &group);
    }
    *ret_placement = placement;
    return PYR_OK;
}

static enum pyr_err choose_replicas(const struct cluster_desk *desk,
                                    struct placement *placement,
                                    struct cluster_partition *partition,
                                    struct pyr_error *reterr)
{
    ASSERT(partition->replica_count >= 1);
    struct node_id nodes[REPLICATION_FACTOR_MAX];
    enum pyr_err err = placement_choose(placement, desk->prng, nodes, reterr);
    for (int32_t place = 0; place < partition->replica_count && err == PYR_OK; place++) {
        struct cluster_node node;
        bool is_there = cluster_meta_node(desk->meta, nodes[place], &node);
        ASSERT(is_there);
        partition->replicas[place] = (struct quorum_member){node.id, node.storage};
    }
    return err;
}

/* If the replication factor of @topic has changed, give @partition an initial configuration with
 * the original factor and a reassignment to the current one. Both use a prefix of the chosen
 * nodes. */
static enum pyr_err partition_begin(const struct cluster_desk *desk,
                                    const struct cluster_topic *topic,
                                    struct cluster_partition *partition,
                                    struct pyr_error *reterr)
{
    int32_t first_count = topic->first_rules.voter_count;
    int32_t count = topic->rules.voter_count;
    struct node_id nodes[REPLICATION_FACTOR_MAX];
    ASSERT(partition->replica_count >= count);
    if (first_count == 0 || first_count == count) {
        return PYR_OK;
    }
    for (int32_t place = 0; place < count; place++) {
        nodes[place] = partition->replicas[place].node;
    }
    for (int32_t place = first_count; place < partition->replica_count; place++) {
        partition->replicas[place] = (struct quorum_member){.node = {0}};
    }
    partition->replica_count = first_count;
    return cluster_partition_assign(desk->meta, nodes, count, partition, reterr);
}

enum pyr_err cluster_partitions_add(const struct cluster_desk *desk,
                                    const struct cluster_topic *topic,
                                    int32_t first,
                                    struct cluster_decision *decision,
                                    struct pyr_error *reterr)
{
    int32_t first_count = topic->first_rules.voter_count;
    int32_t count = topic->rules.voter_count;
    int32_t most = first_count > count ? first_count : count;
    struct placement *placement = NULL;
    ASSERT(topic->state == CLUSTER_TOPIC_ALIVE);
    enum pyr_err err = make_placement(desk, most, &placement, reterr);
    for (int32_t number = first; number < topic->partition_count && err == PYR_OK; number++) {
        struct cluster_fact fact = {
            .kind = CLUSTER_KIND_PARTITION,
            .as.partition = {.topic = topic->id, .number = number, .replica_count = most}};
        err = choose_replicas(desk, placement, &fact.as.partition, reterr);
        if (err == PYR_OK) {
            err = partition_begin(desk, topic, &fact.as.partition, reterr);
        }
        if (err == PYR_OK) {
            err = cluster_decision_add(decision, &fact, reterr);
        }
    }
    placement_destroy(placement);
    return err;
}
