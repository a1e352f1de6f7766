/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/reassignment.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "base/strbuf.h"

/* Return the one of the @count @members that is on @node, or NULL. */
static const struct quorum_member *member_at(const struct quorum_member *members,
                                             int32_t count,
                                             struct node_id node)
{
    ASSERT(count <= REPLICATION_FACTOR_MAX);

    const struct quorum_member *found = NULL;
    for (int32_t index = 0; index < count; index++) {
        found = node_id_equal(members[index].node, node) ? &members[index] : found;
    }
    return found;
}

const struct quorum_member *cluster_partition_holder(const struct cluster_partition *partition,
                                                     struct node_id self,
                                                     bool *ret_is_over)
{
    const struct quorum_member *holder =
        member_at(partition->replicas, partition->replica_count, self);
    ASSERT(self.value >= 1);

    bool is_needed = cluster_partition_is_moving(partition) && !MUTANT(left_too_early); /* MOV-1 */
    *ret_is_over = !holder && !is_needed;
    return holder ? holder : member_at(partition->left, partition->left_count, self);
}

/* -- Starting a reassignment -- */

/* Return the identity of the replica on @node after reassignment number @move. It is new unless the
 * node still has its replica of @before on the same disk. */
static struct quorum_member member_of(const struct cluster_partition *before,
                                      const struct cluster_node *node,
                                      uint32_t move)
{
    bool is_over = false;
    const struct quorum_member *holder = cluster_partition_holder(before, node->id, &is_over);
    bool is_there = holder && !is_over && storage_id_same_disk(&holder->storage, &node->storage);
    uint32_t stay = MUTANT(stay_repeated) ? 0 : move; /* MOV-2 */
    ASSERT(move > 0);
    return is_there ? *holder
                    : (struct quorum_member){node->id, storage_id_of_stay(&node->storage, stay)};
}

/* Add those of the @count @members that are no longer replicas to the removed list of @partition.
 * Returns false if the list is full. */
static bool leave(struct cluster_partition *partition,
                  const struct quorum_member *members,
                  int32_t count)
{
    for (int32_t index = 0; index < count; index++) {
        if (member_at(partition->replicas, partition->replica_count, members[index].node)) {
            continue;
        }
        if (partition->left_count == REPLICATION_FACTOR_MAX) {
            return false;
        }
        partition->left[partition->left_count++] = members[index];
    }
    return true;
}

enum pyr_err cluster_partition_assign(const struct cluster_meta *meta,
                                      const struct node_id *nodes,
                                      int32_t count,
                                      struct cluster_partition *partition,
                                      struct pyr_error *reterr)
{
    const struct cluster_partition before = *partition;
    struct cluster_partition after = before;
    bool is_other = count != before.replica_count;
    ASSERT(count >= 1);
    ASSERT(count <= REPLICATION_FACTOR_MAX);

    memset(after.replicas, 0, sizeof after.replicas);
    memset(after.left, 0, sizeof after.left);
    after.replica_count = 0;
    after.left_count = 0;
    for (int32_t index = 0; index < count; index++) {
        struct cluster_node node;
        if (!cluster_meta_node(meta, nodes[index], &node)) {
            return err_set(reterr, PYR_ERR_INVALID, "the cluster has no node %" PRId32,
                           nodes[index].value);
        }
        if (member_at(after.replicas, after.replica_count, node.id)) {
            return err_set(reterr, PYR_ERR_INVALID, "node %" PRId32 " is listed twice",
                           node.id.value);
        }
        is_other |= !member_at(before.replicas, before.replica_count, node.id);
        after.replicas[after.replica_count++] = member_of(&before, &node, before.moves + 1);
    }
    if (after.first_count == 0) {
        after.first_count = before.replica_count;
        memcpy(after.first, before.replicas, sizeof after.first);
    }
    if (!is_other) { /* At most the preferred leader changes. */
        memcpy(after.left, before.left, sizeof after.left);
        after.left_count = before.left_count;
        *partition = after;
        return PYR_OK;
    }
    bool has_room = leave(&after, before.replicas, before.replica_count);
    if (cluster_partition_is_moving(&before)) { /* MOV-1 */
        has_room = has_room && leave(&after, before.left, before.left_count);
    }
    if (!has_room) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "too many replicas are already being removed; wait for the current "
                       "reassignment to finish");
    }
    after.moves++;
    after.is_settled = false;
    *partition = after;
    return PYR_OK;
}

enum pyr_err cluster_partition_may_move(const struct cluster_desk *desk,
                                        const struct cluster_topic *topic,
                                        const struct cluster_partition *partition,
                                        const struct cluster_move *move,
                                        struct pyr_error *reterr)
{
    const struct quorum_rules *rules = &topic->rules;
    int32_t election = quorum_election(rules);
    int32_t least = election > rules->write_quorum ? election : rules->write_quorum;
    int32_t alive = 0;
    ASSERT(rules->voter_count == partition->replica_count);

    if (!desk->is_silent) {
        return PYR_OK;
    }
    for (int32_t index = 0; index < partition->replica_count; index++) {
        alive += !desk->is_silent[partition->replicas[index].node.value];
    }
    if (alive < least && !cluster_partition_is_moving(partition)) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "only %" PRId32 " of its %s responded, but a reassignment needs %" PRId32,
                       alive, plural((uint64_t)partition->replica_count, "replica").text, least);
    }
    for (int32_t index = 0; index < move->node_count; index++) {
        struct node_id node = move->nodes[index];
        bool is_new = !member_at(partition->replicas, partition->replica_count, node);
        if (is_new && desk->is_silent[node.value]) {
            return err_set(reterr, PYR_ERR_BUSY, "node %" PRId32 " is not responding", node.value);
        }
    }
    return PYR_OK;
}

static enum pyr_err move_decide(const struct cluster_desk *desk,
                                const struct cluster_topic *topic,
                                struct cluster_partition *partition,
                                const struct cluster_move *move,
                                struct cluster_decision *ret_decision,
                                struct pyr_error *reterr)
{
    const struct cluster_partition before = *partition;
    ASSERT(topic->state == CLUSTER_TOPIC_ALIVE);

    enum pyr_err err = cluster_partition_may_move(desk, topic, partition, move, reterr);
    if (err == PYR_OK) {
        err =
            cluster_partition_assign(desk->meta, move->nodes, move->node_count, partition, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    struct cluster_decision decision;
    cluster_decision_begin(&decision, desk->meta, desk->now_ms, desk->memory);
    decision.topic = *topic;
    if (before.moves != partition->moves ||
        memcmp(before.replicas, partition->replicas, sizeof before.replicas) != 0) {
        const struct cluster_fact fact = {.kind = CLUSTER_KIND_PARTITION,
                                          .as.partition = *partition};
        err = cluster_decision_add(&decision, &fact, reterr);
    }
    if (err == PYR_OK) {
        cluster_decision_end(&decision);
        *ret_decision = decision;
    }
    return err;
}

/* Return whether @partition already has the replicas of @move, as it does when a request is
 * retried. */
static bool is_there(const struct cluster_partition *partition, const struct cluster_move *move)
{
    bool is_there = move->node_count == partition->replica_count;

    for (int32_t index = 0; index < partition->replica_count && is_there; index++) {
        is_there = node_id_equal(partition->replicas[index].node, move->nodes[index]);
    }
    return is_there;
}

enum pyr_err cluster_partition_move(const struct cluster_desk *desk,
                                    const struct cluster_move *move,
                                    uint32_t moves,
                                    struct cluster_decision *ret_decision,
                                    struct pyr_error *reterr)
{
    struct cluster_partition partition = {.number = 0};
    struct cluster_topic topic;
    ASSERT(desk->meta);

    if (!cluster_meta_log(desk->meta, &move->log, &partition) ||
        !cluster_meta_topic(desk->meta, &partition.topic, &topic) ||
        topic.state != CLUSTER_TOPIC_ALIVE) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "no such partition");
    }
    enum pyr_err err = PYR_OK;
    if (move->node_count != topic.rules.voter_count) {
        err = err_set(reterr, PYR_ERR_INVALID, "%s given for %s",
                      plural((uint64_t)move->node_count, "node").text,
                      plural((uint64_t)topic.rules.voter_count, "replica").text);
    } else if (moves != partition.moves && !is_there(&partition, move)) {
        err = err_set(reterr, PYR_ERR_CONDITION, "the partition was reassigned concurrently");
    }
    for (int32_t index = 0; index < move->node_count && err == PYR_OK; index++) {
        if (move->nodes[index].value < 1 || move->nodes[index].value >= EPOCH_NODES) {
            err = err_set(reterr, PYR_ERR_INVALID, "invalid node id %" PRId32,
                          move->nodes[index].value);
        }
    }
    if (err == PYR_OK) {
        err = move_decide(desk, &topic, &partition, move, ret_decision, reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "'%s-%" PRId32 "'", topic.name, partition.number);
    }
    return err;
}

/* -- Completing a reassignment -- */

enum pyr_err cluster_partitions_settle(const struct cluster_desk *desk,
                                       const struct cluster_arrival *arrivals,
                                       uint32_t count,
                                       struct cluster_decision *ret_decision,
                                       struct pyr_error *reterr)
{
    struct cluster_decision decision;
    enum pyr_err err = PYR_OK;
    ASSERT(arrivals || count == 0);

    cluster_decision_begin(&decision, desk->meta, desk->now_ms, desk->memory);
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        struct cluster_fact fact = {.kind = CLUSTER_KIND_PARTITION};
        struct cluster_partition *partition = &fact.as.partition;
        bool is_news = cluster_meta_log(desk->meta, &arrivals[index].log, partition) &&
                       partition->moves == arrivals[index].move && !partition->is_settled;
        if (is_news) {
            partition->is_settled = true;
            err = cluster_decision_add(&decision, &fact, reterr);
        }
    }
    if (err == PYR_OK) {
        cluster_decision_end(&decision);
        *ret_decision = decision;
    }
    return err;
}
