/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/lost_partition.h"

#include <inttypes.h>

#include "metadata/decommission.h"
#include "quorum/epoch.h"

/* The nodes know a leader's epoch only in memory, so the controller may not know the last one of
 * the lost log. The new log skips this many election rounds in addition. */
enum { UNKNOWN_ROUNDS = 1000 };

static enum pyr_err assign_new_replicas(const struct controller_ctx *ctx,
                                        uint32_t assignment_epoch,
                                        struct cluster_partition *partition,
                                        struct pyr_error *reterr)
{
    partition->removed_count = 0;
    for (int32_t index = 0; index < partition->replica_count; index++) {
        struct replica_id *replica = &partition->replicas[index];
        struct node_id id = replica->node;
        struct cluster_node node;
        bool is_down = !metadata_image_node(ctx->meta, id, &node) || ctx->is_unresponsive[id.value];
        struct node_id other = cluster_choose_replacement(ctx, partition, id);
        if (is_down && other.value > 0) {
            partition->removed[partition->removed_count++] = *replica;
            id = other;
        }
        if (!metadata_image_node(ctx->meta, id, &node)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "node %" PRId32 " has left the cluster, and no node can replace it",
                           id.value);
        }
        *replica =
            (struct replica_id){id, storage_id_for_assignment(&node.storage, assignment_epoch)};
    }
    partition->initial_count = partition->replica_count;
    memcpy(partition->initial, partition->replicas, sizeof partition->initial);
    partition->reassignments = assignment_epoch;
    partition->is_reassignment_done = true;
    partition->rate_code = 0;
    partition->salvage = (struct partition_salvage){0};
    return PYR_OK;
}

/* Inlining this would make the stack frame of its caller too large. */
__attribute__((noinline)) static enum pyr_err raise_round_floor(const struct controller_ctx *ctx,
                                                                const struct log_id *log,
                                                                struct controller_result *result,
                                                                struct pyr_error *reterr)
{
    struct cluster_topic *topic = &result->topic;
    int32_t round = MAX(topic->round_floor, epoch_round(ctx->leader_epoch(ctx->leaders, log)));

    topic->round_floor = MIN(round + UNKNOWN_ROUNDS, TOPIC_ROUND_FLOOR_MAX);
    const struct metadata_record record = {.kind = METADATA_RECORD_TOPIC, .as.topic = *topic};
    return controller_result_add(result, &record, reterr);
}

enum pyr_err cluster_partition_recreate(const struct controller_ctx *ctx,
                                        const struct log_id *log,
                                        uint32_t moves,
                                        struct controller_result *ret_result,
                                        struct pyr_error *reterr)
{
    struct metadata_record record = {.kind = METADATA_RECORD_PARTITION};
    struct cluster_partition *partition = &record.as.partition;
    uint32_t assignment_epoch = assignment_epoch_of_creation(moves) + ASSIGNMENTS_PER_LOG;

    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
    if (!metadata_image_partition_by_log(ctx->meta, log, partition) ||
        !metadata_image_topic(ctx->meta, &partition->topic, &ret_result->topic) ||
        ret_result->topic.state != CLUSTER_TOPIC_ACTIVE) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "no such partition");
    }
    if (partition->reassignments != assignment_epoch) {
        if (partition->reassignments != moves || assignment_epoch < moves) {
            return err_set(reterr, PYR_ERR_CONDITION, "the partition was reassigned concurrently");
        }
        TRY(assign_new_replicas(ctx, assignment_epoch, partition, reterr));
        TRY(raise_round_floor(ctx, log, ret_result, reterr));
        TRY(controller_result_add(ret_result, &record, reterr));
    }
    controller_result_finish(ret_result);
    return PYR_OK;
}
