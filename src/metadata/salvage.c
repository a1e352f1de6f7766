/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/salvage.h"

#include <inttypes.h>

#include "quorum/epoch.h"

/* Give the @count @replicas the identities of the reassignment @move, except for the @keeper. */
static enum pyr_err renew_replicas(const struct metadata_image *meta,
                                   const struct replica_id *keeper,
                                   uint32_t move,
                                   struct replica_id *replicas,
                                   int32_t count,
                                   struct pyr_error *reterr)
{
    for (struct replica_id *replica = replicas; replica < replicas + count; replica++) {
        struct cluster_node node;
        if (!metadata_image_node(meta, replica->node, &node)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "node %" PRId32 " has left the cluster; move its replica first",
                           replica->node.value);
        }
        bool is_keeper = node_id_equal(replica->node, keeper->node);
        replica->storage = /* SLV-1 */
            is_keeper ? keeper->storage : storage_id_for_assignment(&node.storage, move);
    }
    return PYR_OK;
}

static enum pyr_err begin_salvage(const struct metadata_image *meta,
                                  const struct cluster_salvage_step *step,
                                  struct cluster_partition *partition,
                                  struct pyr_error *reterr)
{
    const struct replica_id keeper = {epoch_node(step->epoch), step->keeper};
    bool is_obsolete = false;
    const struct replica_id *assigned =
        cluster_partition_replica_on(partition, keeper.node, &is_obsolete);

    bool is_member =
        assigned && !is_obsolete && storage_id_same_disk(&assigned->storage, &keeper.storage);
    /* A later leader may take over a shrink, which has already replaced its identity. */
    bool is_current = is_member && (partition->salvage.phase == SALVAGE_SHRINKING
                                        ? step->epoch > partition->salvage.epoch
                                        : replica_id_equal(assigned, &keeper));
    if (!is_current) {
        return err_set(reterr, PYR_ERR_CONDITION, "the partition has another leader");
    }
    if (partition->initial_count == 0) {
        partition->initial_count = partition->replica_count;
        memcpy(partition->initial, partition->replicas, sizeof partition->initial);
    }
    if (!cluster_partition_is_reassigning(partition)) {
        partition->removed_count = 0;
    }
    partition->reassignments++;
    partition->is_reassignment_done = false;
    partition->rate_code = 0;
    partition->salvage = (struct partition_salvage){SALVAGE_SHRINKING, step->epoch};
    TRY(renew_replicas(meta, &keeper, partition->reassignments, partition->replicas,
                       partition->replica_count, reterr));
    return renew_replicas(meta, &keeper, partition->reassignments, partition->removed,
                          partition->removed_count, reterr);
}

static enum pyr_err end_salvage(const struct cluster_salvage_step *step,
                                struct cluster_partition *partition,
                                struct pyr_error *reterr)
{
    if (partition->salvage.phase != SALVAGE_SHRINKING || partition->salvage.epoch != step->epoch) {
        return err_set(reterr, PYR_ERR_CONDITION, "that salvage has ended");
    }
    partition->salvage.phase = SALVAGE_GROWING;
    return PYR_OK;
}

enum pyr_err cluster_partition_salvage(const struct controller_ctx *ctx,
                                       const struct cluster_salvage_step *step,
                                       struct controller_result *ret_result,
                                       struct pyr_error *reterr)
{
    struct metadata_record record = {.kind = METADATA_RECORD_PARTITION};
    struct cluster_partition *partition = &record.as.partition;

    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
    if (metadata_image_counts(ctx->meta).feature_level < FEATURE_LEVEL_SALVAGE) {
        return err_set(reterr, PYR_ERR_VERSION, "a salvage needs the feature level %d",
                       FEATURE_LEVEL_SALVAGE);
    }
    if (!metadata_image_partition_by_log(ctx->meta, &step->log, partition) ||
        !metadata_image_topic(ctx->meta, &partition->topic, &ret_result->topic) ||
        ret_result->topic.state != CLUSTER_TOPIC_ACTIVE) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "no such partition");
    }
    if (partition->reassignments != step->moves) {
        return err_set(reterr, PYR_ERR_CONDITION, "the partition was reassigned concurrently");
    }

    if (step->phase == SALVAGE_SHRINKING && epoch_is_valid(step->epoch)) {
        TRY(begin_salvage(ctx->meta, step, partition, reterr));
    } else if (step->phase == SALVAGE_GROWING) {
        TRY(end_salvage(step, partition, reterr));
    } else {
        return err_set(reterr, PYR_ERR_INVALID, "the request has an invalid phase or epoch");
    }
    TRY(controller_result_add(ret_result, &record, reterr));
    controller_result_finish(ret_result);
    return PYR_OK;
}
