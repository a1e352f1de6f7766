/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/nodes.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"

/* Maximum number of partitions that one metadata batch reassigns to a node's new disk. */
enum { DISK_REASSIGNMENTS_MAX = 2000 };

enum pyr_err cluster_bootstrap(const struct controller_ctx *ctx,
                               const struct cluster_identity *self,
                               struct controller_result *ret_result,
                               struct pyr_error *reterr)
{
    static const struct cluster_id none = {{0}};
    size_t count = strnlen(self->name, sizeof self->name);
    if (count == 0 || count > CLUSTER_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "the cluster name must be 1 to %d characters long",
                       CLUSTER_NAME_BYTES_MAX);
    }
    if (memcmp(&self->id, &none, sizeof none) == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "cluster '%s' has no id", self->name);
    }
    struct cluster_identity known;
    bool is_known = metadata_image_cluster(ctx->meta, &known);
    if (is_known && memcmp(&known.id, &self->id, sizeof known.id) != 0) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "cluster id mismatch: the metadata belongs to cluster '%s', but the "
                       "cluster being formed, '%s', has a different id",
                       known.name, self->name);
    }
    struct metadata_record record = {.kind = METADATA_RECORD_CLUSTER, .as.self = *self};
    return cluster_write_record(ctx, is_known ? nullptr : &record, ret_result, reterr);
}

/* Record that @partition's replica on @node is now on the node's current disk. Returns false if
 * nothing changed. A replica's storage id combines a disk id with the number of the reassignment
 * that added the replica. Keep the number that the replica had on @old_disk, so that its data is
 * recognized if that disk comes back.
 *
 * This includes a replica that a reassignment is removing. The node then opens an empty replica,
 * which responds to repair requests for the lost one (partition/replica/repair_fetch.c). Without
 * that response, damage that the other replicas share would block the reassignment forever. */
static bool update_replica_storage(struct cluster_partition *partition,
                                   const struct cluster_node *node,
                                   const struct storage_id *old_disk)
{
    ASSERT(storage_id_is_set(&node->storage));

    struct cluster_partition before = *partition;
    bool is_new = false;
    for (int32_t index = 0; index < partition->replica_count + partition->removed_count; index++) {
        struct replica_id *replica = index < partition->replica_count
                                         ? &partition->replicas[index]
                                         : &partition->removed[index - partition->replica_count];
        if (node_id_equal(replica->node, node->id) &&
            !storage_id_same_disk(&replica->storage, &node->storage)) {
            uint32_t epoch = storage_id_same_disk(&replica->storage, old_disk)
                                 ? storage_id_assignment_epoch(&replica->storage, old_disk)
                                 : 0;
            replica->storage = storage_id_for_assignment(&node->storage, epoch);
            is_new = true;
        }
    }
    if (is_new && partition->initial_count == 0) {
        partition->initial_count = before.replica_count;
        memcpy(partition->initial, before.replicas, sizeof partition->initial);
    }
    return is_new;
}

/* Reassign some more partitions from the @old_disk of @node to its new one. @ret_result has no
 * records when none remain. */
static enum pyr_err reassign_to_new_disk(const struct controller_ctx *ctx,
                                         const struct cluster_node *node,
                                         const struct storage_id *old_disk,
                                         struct controller_result *ret_result,
                                         struct pyr_error *reterr)
{
    struct cluster_partition hosted = {0};
    int32_t count = 0;

    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
    while (count < DISK_REASSIGNMENTS_MAX &&
           metadata_image_next_hosted(ctx->meta, node->id, &hosted)) {
        struct metadata_record record = {.kind = METADATA_RECORD_PARTITION, .as.partition = hosted};
        if (update_replica_storage(&record.as.partition, node, old_disk)) {
            TRY(controller_result_add(ret_result, &record, reterr));
            count++;
        }
    }
    controller_result_finish(ret_result);
    return PYR_OK;
}

static bool node_equal(const struct cluster_node *left, const struct cluster_node *right)
{
    return node_id_equal(left->id, right->id) &&
           storage_id_equal(&left->storage, &right->storage) &&
           left->shard_count == right->shard_count &&
           strcmp(left->peer_address, right->peer_address) == 0 &&
           strcmp(left->client_address, right->client_address) == 0 &&
           strcmp(left->kafka_address, right->kafka_address) == 0 &&
           strcmp(left->rack, right->rack) == 0;
}

enum pyr_err cluster_node_register(const struct controller_ctx *ctx,
                                   const struct cluster_node *node,
                                   struct controller_result *ret_result,
                                   struct pyr_error *reterr)
{
    if (node->id.value < 1 || node->id.value >= EPOCH_NODES) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "node %" PRId32 ": node id must be between 1 and %d", node->id.value,
                       EPOCH_NODES - 1);
    }
    if (!storage_id_is_set(&node->storage) || node->shard_count < 1 ||
        node->shard_count > DIR_SHARDS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "node %" PRId32 " has no storage id (the id of its data directory), or has "
                       "an invalid number of shards (%" PRId32 ")",
                       node->id.value, node->shard_count);
    }
    if (strnlen(node->peer_address, sizeof node->peer_address) > ADDRESS_BYTES_MAX ||
        strnlen(node->client_address, sizeof node->client_address) > ADDRESS_BYTES_MAX ||
        strnlen(node->kafka_address, sizeof node->kafka_address) > ADDRESS_BYTES_MAX ||
        strnlen(node->rack, sizeof node->rack) > CLUSTER_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "node %" PRId32 ": an address or the rack name is too long", node->id.value);
    }
    struct cluster_node known = {0};
    bool is_found = metadata_image_node(ctx->meta, node->id, &known);
    /* A new node may have the id of a removed one, which deleted topics still refer to. */
    if (!storage_id_equal(&known.storage, &node->storage)) {
        TRY(reassign_to_new_disk(ctx, node, &known.storage, ret_result, reterr));
        if (ret_result->batch.count > 0) {
            return PYR_OK;
        }
    }
    bool is_known = is_found && node_equal(&known, node);
    struct metadata_record record = {.kind = METADATA_RECORD_NODE, .as.node = *node};
    /* Only an operator changes this flag. */
    record.as.node.is_decommissioning = is_found && known.is_decommissioning;
    return cluster_write_record(ctx, is_known ? nullptr : &record, ret_result, reterr);
}

enum pyr_err cluster_allocate_producer_ids(const struct controller_ctx *ctx,
                                           struct node_id node,
                                           uint64_t nonce,
                                           int64_t wall_ms,
                                           struct controller_result *ret_result,
                                           struct pyr_error *reterr)
{
    struct cluster_producer_block known;
    bool is_known = metadata_image_producer_block(ctx->meta, node, &known) && known.nonce == nonce;
    int64_t first = metadata_image_producer_ids_end(ctx->meta);

    /* The metadata log can lose blocks of producer ids when it is restored from a backup or after a
     * forced election. Producers may still be using those ids. A new block therefore starts no
     * lower than a number derived from the wall clock, which is above all lost blocks. */
    if (wall_ms * PRODUCER_BLOCK_IDS > first && !MUTANT(producers_from_zero)) {
        first = wall_ms * PRODUCER_BLOCK_IDS;
    }
    const struct metadata_record record = {.kind = METADATA_RECORD_PRODUCER_BLOCK,
                                           .as.block = {.node = node,
                                                        .nonce = nonce,
                                                        .first = first,
                                                        .end = first + PRODUCER_BLOCK_IDS}};
    return cluster_write_record(ctx, is_known ? nullptr : &record, ret_result, reterr);
}
