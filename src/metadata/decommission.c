/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/decommission.h"

#include <inttypes.h>

#include "base/strbuf.h"

/* Decommissioning starts no new reassignment while this many are in progress. */
enum { DRAINING_MAX = 16 };

uint32_t cluster_active_node_count(const struct metadata_image *meta)
{
    struct cluster_node node = {0};
    uint32_t count = 0;
    while (metadata_image_next_node(meta, &node)) {
        count += !node.is_decommissioning;
    }
    return count;
}

/* -- Node state -- */

/* Check that a cluster of @count nodes is large enough for every topic's replication factor. */
static enum pyr_err check_replication_factors(const struct metadata_image *meta,
                                              uint32_t count,
                                              struct pyr_error *reterr)
{
    struct cluster_topic topic = {0};

    while (metadata_image_next_topic(meta, &topic)) {
        struct cluster_partition partition = {.topic = topic.id, .number = -1};
        int32_t needed = topic.rules.voter_count;
        /* An internal topic shrinks with the cluster; see cluster_replicate_internal_topic(). */
        if ((uint32_t)needed > count && !topic_is_own(bytes_of_text(topic.name))) {
            return err_set(reterr, PYR_ERR_CONDITION, "%s would remain, but topic '%s' needs %s",
                           plural(count, "node").text, topic.name,
                           plural((uint64_t)needed, "replica").text);
        }
        bool is_too_wide = false;
        while (!is_too_wide && metadata_image_next_partition(meta, &partition)) {
            is_too_wide = partition.replica_count > MAX(needed, (int32_t)count);
        }
        if (is_too_wide) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "%s would remain, but partition '%s-%" PRId32 "' has %" PRId32
                           " replicas; run 'pyralog topic alter --replication-factor=%" PRId32
                           " %s'",
                           plural(count, "node").text, topic.name, partition.number,
                           partition.replica_count, needed, topic.name);
        }
    }
    return count > 0 ? PYR_OK : err_set(reterr, PYR_ERR_CONDITION, "it is the last active node");
}

enum pyr_err cluster_node_decommission(const struct controller_ctx *ctx,
                                       struct node_id node,
                                       bool cancel,
                                       struct controller_result *ret_result,
                                       struct pyr_error *reterr)
{
    struct metadata_record record = {.kind = METADATA_RECORD_NODE};
    if (!metadata_image_node(ctx->meta, node, &record.as.node)) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "the cluster has no node %" PRId32, node.value);
    }
    bool is_same = record.as.node.is_decommissioning == !cancel;
    uint32_t remaining = cluster_active_node_count(ctx->meta) - 1;
    if (!is_same && !cancel && check_replication_factors(ctx->meta, remaining, reterr) != PYR_OK) {
        err_wrap(reterr, "node %" PRId32 " cannot be decommissioned", node.value); /* DRN-1 */
        return PYR_ERR_CONDITION;
    }
    record.as.node.is_decommissioning = !cancel;
    return cluster_write_record(ctx, is_same ? nullptr : &record, ret_result, reterr);
}

/* -- Moving replicas off a node -- */

/* State while planning reassignments. */
struct drain {
    const struct controller_ctx *ctx;
    /* Indexed by node id: true if the node has been unreachable for longer than replace_after_ns.
     * NULL if no node has. */
    const bool *is_lost;
    struct controller_result *result;
    uint32_t assigned[EPOCH_NODES]; /* Replicas assigned to each node by this plan so far. */
};

/* Return how many replicas of @partition, other than the one on @from, are in the rack of @node. */
static int32_t count_replicas_in_rack(const struct metadata_image *meta,
                                      const struct cluster_partition *partition,
                                      struct node_id from,
                                      const struct cluster_node *node)
{
    int32_t count = 0;

    for (int32_t index = 0; index < partition->replica_count && node->rack[0] != 0; index++) {
        struct cluster_node other;
        count += !node_id_equal(partition->replicas[index].node, from) &&
                 metadata_image_node(meta, partition->replicas[index].node, &other) &&
                 strcmp(other.rack, node->rack) == 0;
    }
    return count;
}

/* Return the node that should replace @from in @partition, or node 0 if none can. @from is 0 when
 * adding a replica. */
static struct node_id choose_replacement(const struct drain *drain,
                                         const struct cluster_partition *partition,
                                         struct node_id from)
{
    const struct controller_ctx *ctx = drain->ctx;
    struct cluster_node node = {0};
    struct node_id best = {0};
    int32_t best_cost = 0;
    uint32_t best_load = 0;

    while (metadata_image_next_node(ctx->meta, &node)) {
        bool is_hosting = false;
        for (int32_t index = 0; index < partition->replica_count; index++) {
            is_hosting |= node_id_equal(partition->replicas[index].node, node.id);
        }
        bool is_unresponsive = (ctx->is_unresponsive && ctx->is_unresponsive[node.id.value]) ||
                               (drain->is_lost && drain->is_lost[node.id.value]);
        if (is_hosting || is_unresponsive || node.is_decommissioning) {
            continue;
        }
        /* A replica that a move in progress is removing still has the data, which breaks ties. */
        bool is_obsolete = false;
        bool has_data = cluster_partition_replica_on(partition, node.id, &is_obsolete) &&
                        !is_obsolete && from.value > 0;
        int32_t cost = 2 * count_replicas_in_rack(ctx->meta, partition, from, &node) + !has_data;
        uint32_t load =
            metadata_image_node_load(ctx->meta, node.id).replicas + drain->assigned[node.id.value];
        if (best.value == 0 || cost < best_cost || (cost == best_cost && load < best_load)) {
            best = node.id;
            best_cost = cost;
            best_load = load;
        }
    }
    return best;
}

struct node_id cluster_choose_replacement(const struct controller_ctx *ctx,
                                          const struct cluster_partition *partition,
                                          struct node_id from)
{
    return choose_replacement(&(struct drain){.ctx = ctx}, partition, from);
}

/* Add a reassignment of @partition away from @from, if possible. Returns whether it was added.
 * Inlining this would make the stack frame of its caller too large. */
__attribute__((noinline)) static bool add_move(struct drain *drain,
                                               const struct cluster_partition *partition,
                                               struct node_id from)
{
    const struct controller_ctx *ctx = drain->ctx;
    struct cluster_reassignment move = {.log = partition->log,
                                        .node_count = partition->replica_count};
    struct metadata_record record = {.kind = METADATA_RECORD_PARTITION, .as.partition = *partition};
    struct cluster_topic topic;
    struct node_id to = choose_replacement(drain, partition, from);
    bool is_target = false;

    if (to.value == 0 || !metadata_image_topic(ctx->meta, &partition->topic, &topic) ||
        topic.state != CLUSTER_TOPIC_ACTIVE) {
        return false;
    }
    for (int32_t index = 0; index < partition->replica_count; index++) {
        struct node_id node = partition->replicas[index].node;
        move.nodes[index] = node_id_equal(node, from) ? to : node;
        is_target |= node_id_equal(node, from);
    }
    bool is_added =
        is_target &&
        cluster_partition_check_reassignment(ctx, &topic, partition, &move, nullptr) == PYR_OK &&
        cluster_partition_assign(ctx->meta, move.nodes, move.node_count, &record.as.partition,
                                 nullptr) == PYR_OK &&
        controller_result_add(drain->result, &record, nullptr) == PYR_OK;
    drain->assigned[to.value] += is_added;
    return is_added;
}

/* Return the number of reassignments in progress. If that reaches the limit DRAINING_MAX, recount
 * without deleted topics: their reassignments are stalled and must not block new ones. */
static uint32_t moving_count(const struct metadata_image *meta)
{
    uint32_t count = metadata_image_counts(meta).partitions_moving;
    struct cluster_topic topic = {0};

    if (count < DRAINING_MAX) {
        return count;
    }
    count = 0;
    while (count < DRAINING_MAX && metadata_image_next_topic(meta, &topic)) {
        struct cluster_partition partition = {.topic = topic.id, .number = -1};
        while (metadata_image_next_partition(meta, &partition)) {
            count += cluster_partition_is_reassigning(&partition);
        }
    }
    return count;
}

static bool has_nodes_to_drain(const struct metadata_image *meta, const bool *is_lost)
{
    struct cluster_node node = {0};
    bool must_drain = false;

    while (!must_drain && metadata_image_next_node(meta, &node)) {
        must_drain = node.is_decommissioning || is_lost[node.id.value];
    }
    return must_drain;
}

void cluster_drain_nodes(const struct controller_ctx *ctx,
                         const bool *is_lost,
                         struct controller_result *ret_result)
{
    struct drain drain = {.ctx = ctx, .is_lost = is_lost, .result = ret_result};
    struct cluster_node node = {0};
    uint32_t moving = has_nodes_to_drain(ctx->meta, is_lost) ? moving_count(ctx->meta) : 0;

    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
    /* Move replicas off only one node per metadata batch. Two nodes may host the same partition,
     * and its second move would be computed without seeing the first. */
    while (ret_result->builder.record_count == 0 && metadata_image_next_node(ctx->meta, &node)) {
        struct cluster_partition hosted = {0};
        bool must_drain = node.is_decommissioning || is_lost[node.id.value];
        while (must_drain && ret_result->builder.record_count < DRAINING_MAX &&
               metadata_image_next_hosted(ctx->meta, node.id, &hosted)) {
            /* A move to this node may never finish, so redirecting it must not wait for a slot. */
            bool is_redirect = cluster_partition_is_reassigning(&hosted);
            bool is_added =
                (is_redirect || moving < DRAINING_MAX) && add_move(&drain, &hosted, node.id);
            moving += is_added && !is_redirect;
        }
    }
    controller_result_finish(ret_result);
}

/* -- Changing the replication factor -- */

enum pyr_err cluster_topic_check_in_sync_min(const struct cluster_topic *topic,
                                             int32_t count,
                                             struct pyr_error *reterr)
{
    if (count < topic_config_quorum_min(topic)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "min.insync.replicas=%" PRId64 " cannot be met with %s; lower it, or "
                       "assign more replicas",
                       topic_config_number(topic, TOPIC_CONFIG_MIN_IN_SYNC),
                       plural((uint64_t)count, "replica").text);
    }
    return PYR_OK;
}

enum pyr_err cluster_topic_check_replica_count(const struct cluster_topic *topic,
                                               int32_t count,
                                               struct pyr_error *reterr)
{
    const struct quorum_rules *rules = &topic->rules;
    bool has_own_quorum = topic_config_override(topic, TOPIC_CONFIG_WRITE_QUORUM) ||
                          rules->write_quorum > rules->voter_count / 2 + 1;

    TRY(cluster_topic_check_in_sync_min(topic, count, reterr));
    if (has_own_quorum && count != rules->voter_count) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "the write quorum %" PRId32 " applies only to partitions with %s, not %" PRId32
            "; use 'pyralog topic alter' with --replication-factor and --write-quorum",
            rules->write_quorum, plural((uint64_t)rules->voter_count, "replica").text, count);
    }
    return PYR_OK;
}

/* Return the index of the replica of @partition to remove first. */
static int32_t choose_replica_to_remove(const struct controller_ctx *ctx,
                                        const struct cluster_partition *partition)
{
    int32_t position = partition->replica_count - 1;

    for (int32_t index = 0; ctx->is_unresponsive && index < partition->replica_count; index++) {
        position = ctx->is_unresponsive[partition->replicas[index].node.value] ? index : position;
    }
    for (int32_t index = 0; index < partition->replica_count; index++) {
        struct cluster_node node;
        if (!metadata_image_node(ctx->meta, partition->replicas[index].node, &node)) {
            return index;
        }
        position = node.is_decommissioning ? index : position;
    }
    return position;
}

/* Return how many of the @count @replicas are on nodes that were removed from the cluster. */
static int32_t count_lost(const struct metadata_image *meta,
                          const struct replica_id *replicas,
                          int32_t count)
{
    struct cluster_node node;
    int32_t lost = 0;

    for (int32_t index = 0; index < count; index++) {
        lost += !metadata_image_node(meta, replicas[index].node, &node);
    }
    return lost;
}

static enum pyr_err partition_resize(struct drain *drain,
                                     struct cluster_partition *partition,
                                     int32_t count,
                                     struct pyr_error *reterr)
{
    /* A working copy; only the node ids of its replicas are used. */
    struct cluster_partition next = *partition;
    struct node_id nodes[REPLICATION_FACTOR_MAX];

    while (next.replica_count > count ||
           count_lost(drain->ctx->meta, next.replicas, next.replica_count) > 0) {
        int32_t position = choose_replica_to_remove(drain->ctx, &next);
        next.replica_count--;
        memmove(&next.replicas[position], &next.replicas[position + 1],
                (size_t)(next.replica_count - position) * sizeof next.replicas[0]);
    }
    while (next.replica_count < count) {
        struct node_id to = choose_replacement(drain, &next, (struct node_id){0});
        if (to.value == 0) {
            return err_set(reterr, PYR_ERR_INVALID, "not enough live nodes for %s: found %" PRId32,
                           plural((uint64_t)count, "replica").text, next.replica_count);
        }
        drain->assigned[to.value]++;
        next.replicas[next.replica_count++].node = to;
    }
    for (int32_t position = 0; position < count; position++) {
        nodes[position] = next.replicas[position].node;
    }
    return cluster_partition_assign(drain->ctx->meta, nodes, count, partition, reterr);
}

enum pyr_err cluster_topic_apply_replication_factor(const struct controller_ctx *ctx,
                                                    const struct cluster_topic *topic,
                                                    struct controller_result *result,
                                                    struct pyr_error *reterr)
{
    struct drain drain = {.ctx = ctx};
    struct metadata_record record = {.kind = METADATA_RECORD_PARTITION,
                                     .as.partition = {.topic = topic->id, .number = -1}};

    while (metadata_image_next_partition(ctx->meta, &record.as.partition)) {
        if (record.as.partition.replica_count == topic->rules.voter_count) {
            continue;
        }
        TRY(partition_resize(&drain, &record.as.partition, topic->rules.voter_count, reterr));
        TRY(controller_result_add(result, &record, reterr));
    }
    return PYR_OK;
}

enum pyr_err cluster_topic_replace_lost_replicas(const struct controller_ctx *ctx,
                                                 const struct cluster_topic *topic,
                                                 struct controller_result *result,
                                                 struct pyr_error *reterr)
{
    struct drain drain = {.ctx = ctx};
    struct metadata_record record = {.kind = METADATA_RECORD_PARTITION,
                                     .as.partition = {.topic = topic->id, .number = -1}};
    struct cluster_partition *partition = &record.as.partition;

    while (metadata_image_next_partition(ctx->meta, partition)) {
        const struct quorum_rules rules = quorum_rules_for(topic->rules, partition->replica_count);
        int32_t left = rules.voter_count -
                       count_lost(ctx->meta, partition->replicas, partition->replica_count);
        if (cluster_partition_is_reassigning(partition)) { /* Outgoing replicas may still vote. */
            left -= count_lost(ctx->meta, partition->removed, partition->removed_count);
        }
        if (left == rules.voter_count) {
            continue;
        }
        if (left < rules.write_quorum || left < quorum_election(&rules)) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "partition %" PRId32 " has no quorum without the nodes that were "
                           "removed from the cluster; use a backup instead",
                           partition->number);
        }
        TRY(partition_resize(&drain, partition, rules.voter_count, reterr));
        TRY(controller_result_add(result, &record, reterr));
    }
    return PYR_OK;
}
