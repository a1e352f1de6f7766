/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/partitions.h"

#include <inttypes.h>

#include "base/assert.h"
#include "metadata/decommission.h"
#include "metadata/placement.h"

static bool is_down(const struct controller_ctx *ctx, struct node_id node)
{
    return ctx->is_unresponsive && ctx->is_unresponsive[node.value];
}

/* Create the object that chooses nodes for new partitions of @replica_count replicas each. It is
 * loaded with the current nodes and the replica sets of the existing partitions. Nodes that are
 * down are used only to make up the number of replicas. */
static enum pyr_err make_placement(const struct controller_ctx *ctx,
                                   int32_t replica_count,
                                   struct placement **ret_placement,
                                   struct pyr_error *reterr)
{
    struct placement *placement = nullptr;
    TRY(placement_create(metadata_image_io(ctx->meta), replica_count, ctx->scatter_width,
                         &placement, reterr));
    struct cluster_node node = {0};
    int32_t missing = replica_count;
    while (metadata_image_next_node(ctx->meta, &node)) {
        missing -= !node.is_decommissioning && !is_down(ctx, node.id);
    }
    node = (struct cluster_node){0};
    while (metadata_image_next_node(ctx->meta, &node)) {
        if (node.is_decommissioning || (is_down(ctx, node.id) && missing <= 0)) {
            continue;
        }
        missing -= is_down(ctx, node.id);
        placement_add_node(placement, node.id, node.rack,
                           metadata_image_node_load(ctx->meta, node.id));
    }
    struct cluster_copyset copyset = {0};
    while (metadata_image_next_copyset(ctx->meta, &copyset)) {
        placement_add_copyset(placement, &copyset);
    }
    *ret_placement = placement;
    return PYR_OK;
}

static bool has_node(const struct node_id *nodes, uint32_t count, struct node_id node)
{
    bool has = false;
    for (uint32_t index = 0; index < count; index++) {
        has |= node_id_equal(nodes[index], node);
    }
    return has;
}

/* Check that @assignment gives @partition_count partitions of @topic a valid set of nodes each. */
static enum pyr_err check_assignment(const struct controller_ctx *ctx,
                                     const struct cluster_topic *topic,
                                     int32_t partition_count,
                                     const struct cluster_assignment *assignment,
                                     struct pyr_error *reterr)
{
    uint32_t width = assignment->replica_count;
    if (assignment->partition_count != (uint32_t)partition_count ||
        width != (uint32_t)topic->rules.voter_count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the replica assignment has %s with %s each, but needs %s with %s each",
                       plural(assignment->partition_count, "partition").text,
                       plural(width, "replica").text,
                       plural((uint64_t)partition_count, "partition").text,
                       plural((uint64_t)topic->rules.voter_count, "replica").text);
    }
    for (uint32_t index = 0; index < assignment->partition_count * width; index++) {
        struct node_id id = assignment->nodes[index];
        struct cluster_node node;
        const char *problem =
            !metadata_image_node(ctx->meta, id, &node) ? "the cluster has no such node"
            : node.is_decommissioning                  ? "it is being decommissioned"
            : has_node(&assignment->nodes[index - index % width], index % width, id)
                ? "it is listed twice for one partition"
                : nullptr;
        if (problem) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "cannot assign a replica to node %" PRId32 ": %s", id.value, problem);
        }
    }
    return PYR_OK;
}

/* Choose the replicas of @partition: first the nodes that entry @index of @assignment lists, if
 * there is such an entry, and then nodes from @placement. */
static enum pyr_err choose_replicas(const struct controller_ctx *ctx,
                                    struct placement *placement,
                                    const struct cluster_assignment *assignment,
                                    uint32_t index,
                                    struct cluster_partition *partition,
                                    struct pyr_error *reterr)
{
    struct node_id chosen[REPLICATION_FACTOR_MAX];
    struct node_id nodes[2 * REPLICATION_FACTOR_MAX] = {{0}};
    uint32_t count = 0;
    for (; index < assignment->partition_count && count < assignment->replica_count; count++) {
        nodes[count] = assignment->nodes[index * assignment->replica_count + count];
    }
    TRY(placement_choose(placement, ctx->prng, chosen, reterr));
    for (int32_t position = 0; position < partition->replica_count; position++) {
        if (!has_node(nodes, count, chosen[position])) {
            nodes[count++] = chosen[position];
        }
        struct cluster_node node;
        bool is_found = metadata_image_node(ctx->meta, nodes[position], &node);
        ASSERT(is_found);
        partition->replicas[position] = (struct replica_id){node.id, node.storage};
    }
    return PYR_OK;
}

/* Move the replicas of @partition that are on live nodes to the front. */
static void put_live_replicas_first(const struct controller_ctx *ctx,
                                    struct cluster_partition *partition)
{
    for (int32_t index = 0, live = 0; index < partition->replica_count; index++) {
        const struct replica_id replica = partition->replicas[index];
        if (!is_down(ctx, replica.node)) {
            partition->replicas[index] = partition->replicas[live];
            partition->replicas[live++] = replica;
        }
    }
}

/* Add the new partition @record to @result.
 *
 * A replica derives its first membership configuration from the replication factor that @topic was
 * created with. So if the factor has changed since, create the partition with the original factor
 * and reassign it to the current one. Each of the two replica sets takes as many nodes as it needs
 * from the start of the partition's replica list. */
static enum pyr_err add_partition(const struct controller_ctx *ctx,
                                  const struct cluster_topic *topic,
                                  const struct cluster_assignment *assignment,
                                  struct metadata_record *record,
                                  struct controller_result *result,
                                  struct pyr_error *reterr)
{
    struct cluster_partition *partition = &record->as.partition;
    int32_t first_count = topic->initial_rules.voter_count;
    int32_t count = topic->rules.voter_count;
    struct node_id nodes[REPLICATION_FACTOR_MAX];
    ASSERT(partition->replica_count >= count);
    if (first_count > 0 && first_count != count && assignment->partition_count == 0) {
        put_live_replicas_first(ctx, partition);
    }
    if (first_count == 0 || first_count == count || first_count > partition->replica_count) {
        return controller_result_add(result, record, reterr);
    }
    for (int32_t position = 0; position < count; position++) {
        nodes[position] = partition->replicas[position].node;
    }
    for (int32_t position = first_count; position < partition->replica_count; position++) {
        partition->replicas[position] = (struct replica_id){.node = {0}};
    }
    partition->replica_count = first_count;
    TRY(cluster_partition_assign(ctx->meta, nodes, count, partition, reterr));
    return controller_result_add(result, record, reterr);
}

enum pyr_err cluster_partitions_add(const struct controller_ctx *ctx,
                                    const struct cluster_topic *topic,
                                    int32_t first,
                                    const struct cluster_assignment *assignment,
                                    struct controller_result *result,
                                    struct pyr_error *reterr)
{
    int32_t first_count = topic->initial_rules.voter_count;
    int32_t count = topic->rules.voter_count;
    int32_t most = MAX(first_count, count);
    struct placement *placement = nullptr;
    ASSERT(topic->state == CLUSTER_TOPIC_ACTIVE);
    enum pyr_err err = PYR_OK;
    if ((uint32_t)most > cluster_active_node_count(ctx->meta)) {
        most = count;
    }
    if (assignment->partition_count > 0) {
        TRY(check_assignment(ctx, topic, topic->partition_count - first, assignment, reterr));
    }
    TRY(make_placement(ctx, most, &placement, reterr));
    placement_find_even_start(placement, ctx->prng, topic->partition_count - first);
    for (int32_t number = first; number < topic->partition_count && err == PYR_OK; number++) {
        struct metadata_record record = {
            .kind = METADATA_RECORD_PARTITION,
            .as.partition = {.topic = topic->id, .number = number, .replica_count = most}};
        err = choose_replicas(ctx, placement, assignment, (uint32_t)(number - first),
                              &record.as.partition, reterr);
        if (err == PYR_OK) {
            err = add_partition(ctx, topic, assignment, &record, result, reterr);
        }
    }
    placement_destroy(placement);
    return err;
}

enum pyr_err cluster_partitions_reassign(const struct controller_ctx *ctx,
                                         const struct cluster_topic *topic,
                                         const struct cluster_assignment *assignment,
                                         struct controller_result *result,
                                         struct pyr_error *reterr)
{
    struct metadata_record record = {.kind = METADATA_RECORD_PARTITION,
                                     .as.partition = {.topic = topic->id, .number = -1}};
    struct cluster_partition *partition = &record.as.partition;
    int32_t count = topic->rules.voter_count;

    TRY(check_assignment(ctx, topic, topic->partition_count, assignment, reterr));
    while (metadata_image_next_partition(ctx->meta, partition)) {
        const struct node_id *nodes = &assignment->nodes[(size_t)partition->number * (size_t)count];
        TRY(cluster_partition_assign(ctx->meta, nodes, count, partition, reterr));
        TRY(controller_result_add(result, &record, reterr));
    }
    return PYR_OK;
}
