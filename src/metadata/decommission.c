/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/decommission.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/strbuf.h"

/* No reassignment is started for decommissioning while this many are in progress. */
enum { DRAINING_MAX = 16 };

uint32_t cluster_nodes_staying(const struct cluster_meta *meta)
{
    struct cluster_node node = {0};
    uint32_t count = 0;
    while (cluster_meta_node_next(meta, &node)) {
        count += !node.is_leaving;
    }
    ASSERT(count <= cluster_meta_counts(meta).nodes);
    return count;
}

/* -- Node state -- */

/* Check that @count nodes satisfy the replication factor of every topic. */
static enum pyr_err check_copies(const struct cluster_meta *meta,
                                 uint32_t count,
                                 struct pyr_error *reterr)
{
    struct cluster_topic topic = {0};

    while (cluster_meta_topic_next(meta, &topic)) {
        if ((uint32_t)topic.rules.voter_count > count) {
            return err_set(reterr, PYR_ERR_CONDITION, "%s would remain, but topic '%s' needs %s",
                           plural(count, "node").text, topic.name,
                           plural((uint64_t)topic.rules.voter_count, "replica").text);
        }
    }
    return count > 0 ? PYR_OK : err_set(reterr, PYR_ERR_CONDITION, "it is the last active node");
}

enum pyr_err cluster_node_leave(const struct cluster_desk *desk,
                                struct node_id node,
                                bool is_back,
                                struct cluster_decision *ret_decision,
                                struct pyr_error *reterr)
{
    struct cluster_fact fact = {.kind = CLUSTER_KIND_NODE};
    struct cluster_decision decision;
    enum pyr_err err = PYR_OK;
    ASSERT(desk->meta);

    if (!cluster_meta_node(desk->meta, node, &fact.as.node)) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "the cluster has no node %" PRId32, node.value);
    }
    bool is_same = fact.as.node.is_leaving == !is_back;
    if (!is_same && !is_back) {
        err = check_copies(desk->meta, cluster_nodes_staying(desk->meta) - 1, reterr); /* DRN-1 */
    }
    cluster_decision_begin(&decision, desk->meta, desk->now_ms, desk->memory);
    if (err == PYR_OK && !is_same) {
        fact.as.node.is_leaving = !is_back;
        err = cluster_decision_add(&decision, &fact, reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "node %" PRId32 " cannot be decommissioned", node.value);
        return err;
    }
    cluster_decision_end(&decision);
    *ret_decision = decision;
    return PYR_OK;
}

enum pyr_err cluster_node_forget(const struct cluster_desk *desk,
                                 const struct node_id *seats,
                                 uint32_t count,
                                 struct cluster_decision *ret_decision,
                                 struct pyr_error *reterr)
{
    struct cluster_decision decision;
    struct cluster_fact fact = {.kind = CLUSTER_KIND_NODE};
    enum pyr_err err = PYR_OK;

    cluster_decision_begin(&decision, desk->meta, desk->now_ms, desk->memory);
    while (err == PYR_OK && cluster_meta_node_next(desk->meta, &fact.as.node)) {
        bool is_over =
            fact.as.node.is_leaving && cluster_meta_load(desk->meta, fact.as.node.id).held == 0;
        for (uint32_t seat = 0; seat < count; seat++) {
            is_over = is_over && !node_id_equal(seats[seat], fact.as.node.id);
        }
        if (is_over) {
            fact.is_retracted = true;
            err = cluster_decision_add(&decision, &fact, reterr);
            fact.is_retracted = false;
        }
    }
    if (err == PYR_OK) {
        cluster_decision_end(&decision);
        *ret_decision = decision;
    }
    return err;
}

/* -- Moving replicas off a node -- */

/* State while planning reassignments. */
struct drain {
    const struct cluster_desk *desk;
    const bool *is_lost; /* NULL if no node is lost. */
    struct cluster_decision decision;
    uint32_t given[EPOCH_NODES]; /* Replicas assigned to each node by this plan so far. */
};

/* Return how many replicas of @partition, other than the one on @from, are in the rack of @node. */
static int32_t in_rack(const struct cluster_meta *meta,
                       const struct cluster_partition *partition,
                       struct node_id from,
                       const struct cluster_node *node)
{
    int32_t count = 0;

    for (int32_t index = 0; index < partition->replica_count && node->rack[0] != 0; index++) {
        struct cluster_node other;
        count += !node_id_equal(partition->replicas[index].node, from) &&
                 cluster_meta_node(meta, partition->replicas[index].node, &other) &&
                 strcmp(other.rack, node->rack) == 0;
    }
    return count;
}

/* Return the node that should replace @from in @partition, or node 0 if none can. @from is 0 when
 * adding a replica. */
static struct node_id successor_of(const struct drain *drain,
                                   const struct cluster_partition *partition,
                                   struct node_id from)
{
    const struct cluster_desk *desk = drain->desk;
    struct cluster_node node = {0};
    struct node_id best = {0};
    int32_t best_racks = 0;
    uint32_t best_load = 0;

    while (cluster_meta_node_next(desk->meta, &node)) {
        bool is_held = false;
        for (int32_t index = 0; index < partition->replica_count; index++) {
            is_held |= node_id_equal(partition->replicas[index].node, node.id);
        }
        bool is_silent = (desk->is_silent && desk->is_silent[node.id.value]) ||
                         (drain->is_lost && drain->is_lost[node.id.value]);
        if (is_held || is_silent || node.is_leaving) {
            continue;
        }
        int32_t racks = in_rack(desk->meta, partition, from, &node);
        uint32_t load =
            cluster_meta_load(desk->meta, node.id).replicas + drain->given[node.id.value];
        if (best.value == 0 || racks < best_racks || (racks == best_racks && load < best_load)) {
            best = node.id;
            best_racks = racks;
            best_load = load;
        }
    }
    return best;
}

/* Add a reassignment of @partition away from @from, if possible. Returns whether it was added. */
static bool add_move(struct drain *drain,
                     const struct cluster_partition *partition,
                     struct node_id from)
{
    const struct cluster_desk *desk = drain->desk;
    struct cluster_move move = {.log = partition->log, .node_count = partition->replica_count};
    struct cluster_fact fact = {.kind = CLUSTER_KIND_PARTITION, .as.partition = *partition};
    struct cluster_topic topic;
    struct node_id to = successor_of(drain, partition, from);

    if (to.value == 0 || cluster_partition_is_moving(partition) ||
        !cluster_meta_topic(desk->meta, &partition->topic, &topic) ||
        topic.state != CLUSTER_TOPIC_ALIVE) {
        return false;
    }
    for (int32_t index = 0; index < partition->replica_count; index++) {
        struct node_id node = partition->replicas[index].node;
        move.nodes[index] = node_id_equal(node, from) ? to : node;
    }
    bool is_decided = cluster_partition_may_move(desk, &topic, partition, &move, NULL) == PYR_OK &&
                      cluster_partition_assign(desk->meta, move.nodes, move.node_count,
                                               &fact.as.partition, NULL) == PYR_OK &&
                      cluster_decision_add(&drain->decision, &fact, NULL) == PYR_OK;
    drain->given[to.value] += is_decided;
    return is_decided;
}

/* Return the number of reassignments in progress. If the total reaches the limit, recount without
 * deleted topics, whose reassignments are stalled until the topic is restored. */
static uint32_t moving_count(const struct cluster_meta *meta)
{
    uint32_t count = cluster_meta_counts(meta).partitions_moving;
    struct cluster_topic topic = {0};

    if (count < DRAINING_MAX) {
        return count;
    }
    count = 0;
    while (count < DRAINING_MAX && cluster_meta_topic_next(meta, &topic)) {
        struct cluster_partition partition = {.topic = topic.id, .number = -1};
        while (cluster_meta_partition_next(meta, &partition)) {
            count += cluster_partition_is_moving(&partition);
        }
    }
    return count;
}

static bool has_due(const struct cluster_meta *meta, const bool *is_lost)
{
    struct cluster_node node = {0};
    bool is_due = false;

    while (!is_due && cluster_meta_node_next(meta, &node)) {
        is_due = node.is_leaving || is_lost[node.id.value];
    }
    return is_due;
}

void cluster_drain(const struct cluster_desk *desk,
                   const bool *is_lost,
                   struct cluster_decision *ret_decision)
{
    struct drain drain = {.desk = desk, .is_lost = is_lost};
    struct cluster_node node = {0};
    uint32_t moving = has_due(desk->meta, is_lost) ? moving_count(desk->meta) : 0;

    cluster_decision_begin(&drain.decision, desk->meta, desk->now_ms, desk->memory);
    /* One node per batch: two nodes may share a partition. */
    while (drain.decision.builder.record_count == 0 && moving < DRAINING_MAX &&
           cluster_meta_node_next(desk->meta, &node)) {
        struct cluster_partition held = {0};
        bool is_due = node.is_leaving || is_lost[node.id.value];
        while (is_due && moving < DRAINING_MAX &&
               cluster_meta_held_next(desk->meta, node.id, &held)) {
            moving += add_move(&drain, &held, node.id);
        }
    }
    cluster_decision_end(&drain.decision);
    *ret_decision = drain.decision;
}

/* -- Changing the replication factor -- */

/* Return the index of the replica of @partition to remove first. */
static int32_t place_least(const struct cluster_desk *desk,
                           const struct cluster_partition *partition)
{
    int32_t place = partition->replica_count - 1;

    for (int32_t index = 0; desk->is_silent && index < partition->replica_count; index++) {
        place = desk->is_silent[partition->replicas[index].node.value] ? index : place;
    }
    return place;
}

static enum pyr_err partition_resize(struct drain *drain,
                                     struct cluster_partition *partition,
                                     int32_t count,
                                     struct pyr_error *reterr)
{
    struct cluster_partition next = *partition; /* Only the node ids of its replicas are used. */
    struct node_id nodes[REPLICATION_FACTOR_MAX];
    ASSERT(count >= 1);

    while (next.replica_count > count) {
        int32_t place = place_least(drain->desk, &next);
        next.replica_count--;
        memmove(&next.replicas[place], &next.replicas[place + 1],
                (size_t)(next.replica_count - place) * sizeof next.replicas[0]);
    }
    while (next.replica_count < count) {
        struct node_id to = successor_of(drain, &next, (struct node_id){0});
        if (to.value == 0) {
            return err_set(reterr, PYR_ERR_INVALID, "not enough live nodes for %s: found %" PRId32,
                           plural((uint64_t)count, "replica").text, next.replica_count);
        }
        drain->given[to.value]++;
        next.replicas[next.replica_count++].node = to;
    }
    for (int32_t place = 0; place < count; place++) {
        nodes[place] = next.replicas[place].node;
    }
    return cluster_partition_assign(drain->desk->meta, nodes, count, partition, reterr);
}

enum pyr_err cluster_topic_resize(const struct cluster_desk *desk,
                                  const struct cluster_topic *topic,
                                  struct cluster_decision *decision,
                                  struct pyr_error *reterr)
{
    struct drain drain = {.desk = desk};
    struct cluster_fact fact = {.kind = CLUSTER_KIND_PARTITION,
                                .as.partition = {.topic = topic->id, .number = -1}};
    enum pyr_err err = PYR_OK;
    ASSERT(topic->rules.voter_count > 0);

    while (err == PYR_OK && cluster_meta_partition_next(desk->meta, &fact.as.partition) &&
           fact.as.partition.replica_count != topic->rules.voter_count) {
        err = partition_resize(&drain, &fact.as.partition, topic->rules.voter_count, reterr);
        if (err == PYR_OK) {
            err = cluster_decision_add(decision, &fact, reterr);
        }
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "topic '%s'", topic->name);
    }
    return err;
}
