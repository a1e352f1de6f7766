/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adopts and raises the cluster's feature level; see shard/feature_level.h.
 */
#include "node/controller/metadata_manager.h"
#include "node/shard/feature_level.h"

enum feature_level feature_level_of_peers(const struct metadata_manager *manager)
{
    uint8_t version = WIRE_VERSION;

    for (uint32_t index = 0; index < manager->broker->peer_count; index++) {
        version = MIN(version, manager->broker->peers[index].version);
    }
    return feature_level_of_version(version);
}

void feature_level_step(struct metadata_manager *manager)
{
    enum feature_level level = metadata_image_counts(manager->meta).feature_level;

    if (!service_has_feature(manager->broker, level)) {
        manager->broker->node->identity->feature_level = level;
        manager->bootstrap.has_unsaved_level = true;
        manager->bootstrap.next_ns = 0;
        broker_log(manager->broker, "feature_level", "the cluster is at feature level %d",
                   (int)level);
    }
}

/* Check that every node is up and supports the highest feature level (FLV-1). A node that is down
 * fails the check, because it may have been downgraded since its last handshake. */
static enum pyr_err check_nodes(struct broker_shard *broker,
                                const struct controller_ctx *ctx,
                                struct pyr_error *reterr)
{
    for (struct cluster_node node = {0}; metadata_image_next_node(ctx->meta, &node);) {
        const struct peer *peer = broker_find_peer(broker, node.id);
        if (ctx->is_unresponsive[node.id.value]) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "node %d is down, so its version is unknown; start it, or remove it "
                           "with 'pyralog cluster remove'",
                           node.id.value);
        }
        if (peer && feature_level_of_version(peer->version) < FEATURE_LEVEL_MAX) {
            return err_set(reterr, PYR_ERR_CONDITION,
                           "node %d runs an older version of pyralog; upgrade it first",
                           node.id.value);
        }
    }
    return PYR_OK;
}

enum pyr_err feature_level_raise(struct metadata_manager *manager,
                                 const struct controller_ctx *ctx,
                                 struct op *op,
                                 struct pyr_error *reterr)
{
    struct message_op *request = (struct message_op *)op;
    struct metadata_record record = {.kind = METADATA_RECORD_CLUSTER};

    if (!metadata_image_cluster(ctx->meta, &record.as.self) || !manager_is_caught_up(manager)) {
        return err_set(reterr, PYR_ERR_BUSY, "the controller is loading the cluster metadata");
    }
    enum feature_level level = record.as.self.feature_level;
    if (level < FEATURE_LEVEL_MAX && !MUTANT(feature_level_unchecked)) {
        TRY_WRAP(check_nodes(manager->broker, ctx, reterr), reterr,
                 "cannot raise the feature level from %d to %d", (int)level, FEATURE_LEVEL_MAX);
    }
    bool rises = level < FEATURE_LEVEL_MAX && !request->args.cluster_upgrade.is_dry_run;
    record.as.self.feature_level = FEATURE_LEVEL_MAX;
    request->result.cluster_upgrade_response.level = rises ? FEATURE_LEVEL_MAX : level;
    request->result.cluster_upgrade_response.level_max = FEATURE_LEVEL_MAX;
    return cluster_write_record(ctx, rises ? &record : nullptr, &manager->change, reterr);
}
