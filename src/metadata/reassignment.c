/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/reassignment.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "base/strbuf.h"
#include "metadata/decommission.h"

/* Return the replica on @node among the @count @members, or NULL. */
static const struct replica_id *member_at(const struct replica_id *members,
                                          int32_t count,
                                          struct node_id node)
{
    const struct replica_id *found = nullptr;
    for (int32_t index = 0; index < count; index++) {
        found = node_id_equal(members[index].node, node) ? &members[index] : found;
    }
    return found;
}

const struct replica_id *cluster_partition_replica_on(const struct cluster_partition *partition,
                                                      struct node_id self,
                                                      bool *ret_is_obsolete)
{
    const struct replica_id *current =
        member_at(partition->replicas, partition->replica_count, self);

    bool is_needed =
        cluster_partition_is_reassigning(partition) && !MUTANT(left_too_early); /* MOV-1 */
    *ret_is_obsolete = !current && !is_needed;
    return current ? current : member_at(partition->removed, partition->removed_count, self);
}

/* -- Starting a reassignment -- */

/* Return the identity of the replica on @node after reassignment number @move. @before is the
 * partition before that reassignment. If the node already has a replica of it, and has not changed
 * its disk since, that replica keeps its identity. Otherwise the identity is new. */
static struct replica_id replica_identity(const struct cluster_partition *before,
                                          const struct cluster_node *node,
                                          uint32_t move)
{
    bool is_obsolete = false;
    const struct replica_id *current = cluster_partition_replica_on(before, node->id, &is_obsolete);
    bool is_already_assigned =
        current && !is_obsolete && storage_id_same_disk(&current->storage, &node->storage);
    uint32_t assignment_epoch = MUTANT(assignment_epoch_reused) ? 0 : move; /* MOV-2 */
    return is_already_assigned
               ? *current
               : (struct replica_id){node->id,
                                     storage_id_for_assignment(&node->storage, assignment_epoch)};
}

/* Add each of the @count @members that is no longer a replica to the removed list of @partition.
 * Returns false if the list is full. */
static bool record_removed(struct cluster_partition *partition,
                           const struct replica_id *members,
                           int32_t count)
{
    for (int32_t index = 0; index < count; index++) {
        if (member_at(partition->replicas, partition->replica_count, members[index].node)) {
            continue;
        }
        if (partition->removed_count == REPLICATION_FACTOR_MAX) {
            return false;
        }
        partition->removed[partition->removed_count++] = members[index];
    }
    return true;
}

enum pyr_err cluster_partition_assign(const struct metadata_image *meta,
                                      const struct node_id *nodes,
                                      int32_t count,
                                      struct cluster_partition *partition,
                                      struct pyr_error *reterr)
{
    const struct cluster_partition before = *partition;
    struct cluster_partition after = before;
    bool has_new_members = count != before.replica_count;
    ASSERT(count >= 1);
    ASSERT(count <= REPLICATION_FACTOR_MAX);

    memset(after.replicas, 0, sizeof after.replicas);
    memset(after.removed, 0, sizeof after.removed);
    after.replica_count = 0;
    after.removed_count = 0;
    for (int32_t index = 0; index < count; index++) {
        struct cluster_node node;
        if (!metadata_image_node(meta, nodes[index], &node)) {
            return err_set(reterr, PYR_ERR_INVALID, "the cluster has no node %" PRId32,
                           nodes[index].value);
        }
        if (member_at(after.replicas, after.replica_count, node.id)) {
            return err_set(reterr, PYR_ERR_INVALID, "node %" PRId32 " is listed twice",
                           node.id.value);
        }
        has_new_members |= !member_at(before.replicas, before.replica_count, node.id);
        after.replicas[after.replica_count++] =
            replica_identity(&before, &node, before.reassignments + 1);
    }
    if (after.initial_count == 0) {
        after.initial_count = before.replica_count;
        memcpy(after.initial, before.replicas, sizeof after.initial);
    }
    /* The replica set is unchanged; at most the preferred leader changes. */
    if (!has_new_members) {
        memcpy(after.removed, before.removed, sizeof after.removed);
        after.removed_count = before.removed_count;
        *partition = after;
        return PYR_OK;
    }
    bool has_space = record_removed(&after, before.replicas, before.replica_count);
    if (cluster_partition_is_reassigning(&before)) { /* MOV-1 */
        has_space = has_space && record_removed(&after, before.removed, before.removed_count);
    }
    if (!has_space) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "too many replicas are already being removed; wait for the current "
                       "reassignment to finish");
    }
    after.reassignments++;
    after.rate_code = 0;
    after.is_reassignment_done = false;
    *partition = after;
    return PYR_OK;
}

static bool has_live_leader(const struct controller_ctx *ctx,
                            const struct cluster_partition *partition)
{
    if (!ctx->leader) {
        return false;
    }
    struct node_id leader = ctx->leader(ctx->leaders, &partition->log);
    return leader.value > 0 && !ctx->is_unresponsive[leader.value];
}

enum pyr_err cluster_partition_check_reassignment(const struct controller_ctx *ctx,
                                                  const struct cluster_topic *topic,
                                                  const struct cluster_partition *partition,
                                                  const struct cluster_reassignment *move,
                                                  struct pyr_error *reterr)
{
    const struct quorum_rules rules = quorum_rules_for(topic->rules, partition->replica_count);
    int32_t election = quorum_election(&rules);
    int32_t least = MAX(election, rules.write_quorum);
    int32_t alive = 0;

    if (!ctx->is_unresponsive) {
        return PYR_OK;
    }
    for (int32_t index = 0; index < partition->replica_count; index++) {
        alive += !ctx->is_unresponsive[partition->replicas[index].node.value];
    }
    /* After a forced election, a leader commits with fewer replicas than the topic's quorums. */
    bool can_commit = alive >= least || has_live_leader(ctx, partition);
    if (!can_commit && !cluster_partition_is_reassigning(partition)) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "only %" PRId32 " of its %s responded, but a reassignment needs %" PRId32,
                       alive, plural((uint64_t)partition->replica_count, "replica").text, least);
    }
    for (int32_t index = 0; index < move->node_count; index++) {
        struct node_id node = move->nodes[index];
        bool is_new = !member_at(partition->replicas, partition->replica_count, node);
        if (is_new && ctx->is_unresponsive[node.value]) {
            return err_set(reterr, PYR_ERR_BUSY, "node %" PRId32 " is not responding", node.value);
        }
    }
    return PYR_OK;
}

/* Return the code of the highest rate up to @bytes_per_s, or that of the lowest rate. */
static uint8_t encode_rate(uint64_t bytes_per_s)
{
    uint8_t code = UINT8_MAX;
    while (code > 2 && cluster_copy_rate(code) > bytes_per_s) {
        code--;
    }
    return bytes_per_s > 0 ? code : 0;
}

/* If the other partitions of result->topic have the new replica count of @resized, make that the
 * replication factor, which partitions that are added later get. Until then, @resized has majority
 * quorums, so refuse a count for which the configured write quorum is higher (TCF-3). */
__attribute__((noinline)) static enum pyr_err adopt_replica_count(
    const struct controller_ctx *ctx,
    const struct cluster_partition *resized,
    struct controller_result *result,
    struct pyr_error *reterr)
{
    struct cluster_topic *topic = &result->topic;
    struct cluster_partition other = {.topic = topic->id, .number = -1};
    const struct quorum_rules configured = cluster_default_rules(ctx);
    const struct quorum_rules wanted = quorum_rules_inherit(configured, resized->replica_count);
    bool is_last = true;

    while (is_last && metadata_image_next_partition(ctx->meta, &other)) {
        is_last = other.number == resized->number || other.replica_count == resized->replica_count;
    }
    if (!is_last && wanted.write_quorum > quorum_majority(&wanted)) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "with %s, a partition needs the write quorum %" PRId32 ", which only a whole "
            "topic can have; use 'pyralog topic alter --replication-factor'",
            plural((uint64_t)resized->replica_count, "replica").text, wanted.write_quorum);
    }
    if (!is_last) {
        return PYR_OK;
    }
    if (topic->initial_rules.voter_count == 0) {
        topic->initial_rules = topic->rules;
    }
    topic_set_replication_factor(topic, configured, resized->replica_count);
    TRY(topic_note_chosen_factor(topic, configured, reterr));
    const struct metadata_record record = {.kind = METADATA_RECORD_TOPIC, .as.topic = *topic};
    return controller_result_add(result, &record, reterr);
}

static enum pyr_err plan_reassignment(const struct controller_ctx *ctx,
                                      const struct cluster_topic *topic,
                                      struct cluster_partition *partition,
                                      const struct cluster_reassignment *move,
                                      struct controller_result *ret_result,
                                      struct pyr_error *reterr)
{
    const struct cluster_partition before = *partition;

    TRY(cluster_partition_check_reassignment(ctx, topic, partition, move, reterr));
    TRY(cluster_partition_assign(ctx->meta, move->nodes, move->node_count, partition, reterr));
    partition->rate_code = encode_rate(move->bytes_per_s);
    bool is_same = before.reassignments == partition->reassignments &&
                   before.rate_code == partition->rate_code &&
                   memcmp(before.replicas, partition->replicas, sizeof before.replicas) == 0;
    const struct metadata_record record = {.kind = METADATA_RECORD_PARTITION,
                                           .as.partition = *partition};
    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
    ret_result->topic = *topic;
    if (partition->replica_count != topic->rules.voter_count) {
        TRY(adopt_replica_count(ctx, partition, ret_result, reterr));
    }
    if (!is_same) {
        TRY(controller_result_add(ret_result, &record, reterr));
    }
    controller_result_finish(ret_result);
    return PYR_OK;
}

/* Return whether @partition already has the replicas of @move, as it does when a request is
 * retried. */
static bool is_already_assigned(const struct cluster_partition *partition,
                                const struct cluster_reassignment *move)
{
    bool is_already_assigned = move->node_count == partition->replica_count;

    for (int32_t index = 0; index < partition->replica_count && is_already_assigned; index++) {
        is_already_assigned = node_id_equal(partition->replicas[index].node, move->nodes[index]);
    }
    return is_already_assigned;
}

static enum pyr_err check_resize(const struct metadata_image *meta,
                                 const struct cluster_topic *topic,
                                 int32_t count,
                                 struct pyr_error *reterr)
{
    uint32_t count_max = MIN(cluster_active_node_count(meta), (uint32_t)REPLICATION_FACTOR_MAX);

    if (topic_is_own(bytes_of_text(topic->name))) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the replica count of an internal topic follows the size of the cluster");
    }
    if (count < 1 || (uint32_t)count > count_max) { /* DRN-1 */
        return err_set(reterr, PYR_ERR_INVALID,
                       "a partition in this cluster can have 1 to %" PRIu32
                       " replicas, not %" PRId32,
                       count_max, count);
    }
    return cluster_topic_check_replica_count(topic, count, reterr);
}

static enum pyr_err check_request(const struct metadata_image *meta,
                                  const struct cluster_topic *topic,
                                  const struct cluster_partition *partition,
                                  const struct cluster_reassignment *move,
                                  uint32_t moves,
                                  struct pyr_error *reterr)
{
    if (move->node_count != partition->replica_count && !move->may_resize) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the reassignment lists %s, but the partition has %s",
                       plural((uint64_t)move->node_count, "node").text,
                       plural((uint64_t)partition->replica_count, "replica").text);
    }
    if (move->node_count != partition->replica_count) {
        TRY(check_resize(meta, topic, move->node_count, reterr));
    }
    if (moves != partition->reassignments && !is_already_assigned(partition, move)) {
        return err_set(reterr, PYR_ERR_CONDITION, "the partition was reassigned concurrently");
    }
    for (int32_t index = 0; index < move->node_count; index++) {
        if (move->nodes[index].value < 1 || move->nodes[index].value >= EPOCH_NODES) {
            return err_set(reterr, PYR_ERR_INVALID, "invalid node id %" PRId32,
                           move->nodes[index].value);
        }
    }
    return PYR_OK;
}

enum pyr_err cluster_partition_reassign(const struct controller_ctx *ctx,
                                        const struct cluster_reassignment *move,
                                        uint32_t moves,
                                        struct controller_result *ret_result,
                                        struct pyr_error *reterr)
{
    struct cluster_partition partition = {.number = 0};
    struct cluster_topic topic;

    if (!metadata_image_partition_by_log(ctx->meta, &move->log, &partition) ||
        !metadata_image_topic(ctx->meta, &partition.topic, &topic) ||
        topic.state != CLUSTER_TOPIC_ACTIVE) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "no such partition");
    }
    enum pyr_err err = check_request(ctx->meta, &topic, &partition, move, moves, reterr);
    if (err == PYR_OK) {
        err = plan_reassignment(ctx, &topic, &partition, move, ret_result, reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "'%s-%" PRId32 "'", topic.name, partition.number);
    }
    return err;
}

/* -- Completing a reassignment -- */

enum pyr_err cluster_complete_reassignments(const struct controller_ctx *ctx,
                                            const struct cluster_reassignment_done *reports,
                                            uint32_t count,
                                            struct controller_result *ret_result,
                                            struct pyr_error *reterr)
{
    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
    for (uint32_t index = 0; index < count; index++) {
        struct metadata_record record = {.kind = METADATA_RECORD_PARTITION};
        struct cluster_partition *partition = &record.as.partition;
        bool is_current =
            metadata_image_partition_by_log(ctx->meta, &reports[index].log, partition) &&
            partition->reassignments == reports[index].move && !partition->is_reassignment_done;
        if (is_current && partition->salvage.phase != SALVAGE_SHRINKING) {
            partition->is_reassignment_done = true;
            partition->salvage = (struct partition_salvage){0};
            TRY(controller_result_add(ret_result, &record, reterr));
        }
    }
    controller_result_finish(ret_result);
    return PYR_OK;
}
