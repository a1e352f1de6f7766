/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The schema registry as a feature of the node.
 */
#include "metadata/topics.h"
#include "schema/host/host.h"

static const struct op_handler schema_handlers[] = {
    {OP_SCHEMA_LOOKUP, .start = schema_lookup_start},
    {OP_SCHEMA_ACCESS, .start = schema_access_start},
};

/* Nobody has chosen the replicas of the registry's table, so they grow with the cluster. */
static enum pyr_err replicate_registry(struct broker_shard *broker,
                                       const struct controller_ctx *ctx,
                                       struct controller_result *change,
                                       struct pyr_error *reterr)
{
    (void)broker;
    (void)reterr;
    cluster_replicate_internal_topic(ctx, REGISTRY_TOPIC, change);
    return PYR_OK;
}

const struct feature schema_feature = {
    .handlers = schema_handlers,
    .handler_count = COUNT_OF(schema_handlers),
    .shard_bytes = sizeof(struct schema_lookups),
    .maintain_metadata = replicate_registry,
    .partition_bytes = sizeof(struct schema_validation),
    .configure = schema_validation_configure,
    .close = schema_validation_close,
};
