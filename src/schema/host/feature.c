/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The schema registry as a feature of the node.
 */
#include "metadata/topics.h"
#include "schema/host/host.h"
#include "table/host/table.h"

static const struct op_handler schema_handlers[] = {
    {OP_SCHEMA_LOOKUP, .start = schema_lookup_start},
    {OP_SCHEMA_ACCESS, .start = schema_access_start},
};

/* Nobody has chosen the replicas of the registry's table, so they grow with the cluster. */
static enum pyr_err replicate_registry(struct broker_shard *,
                                       const struct controller_ctx *ctx,
                                       struct controller_result *change,
                                       struct pyr_error *)
{
    cluster_replicate_internal_topic(ctx, REGISTRY_TOPIC, change);
    return PYR_OK;
}

static enum pyr_err configure_schemas(struct hosted_partition *hosted,
                                      const struct cluster_topic *topic,
                                      int32_t number,
                                      struct pyr_error *reterr)
{
    struct table_host *table = table_of(hosted);

    if (table && number == 0 && strcmp(topic->name, REGISTRY_TOPIC) == 0) {
        struct schema_partition *state = feature_create_state(hosted, &schema_feature, reterr);
        if (!state) {
            return PYR_ERR_NO_MEMORY;
        }
        state->is_registry = true;
        table->admit_change = registry_admit_change;
    }
    return schema_validation_configure(hosted, topic, reterr);
}

static bool poll_schemas(struct hosted_partition *hosted, void *state)
{
    struct schema_partition *partition = state;

    return partition->is_registry && !registry_totals_update(hosted, &partition->totals);
}

static void close_schemas(struct hosted_partition *hosted, void *state)
{
    struct schema_partition *partition = state;

    schema_validation_close(hosted->broker->io, &partition->validation);
    registry_totals_release(hosted->broker->io, &partition->totals);
}

const struct feature schema_feature = {
    .handlers = schema_handlers,
    .handler_count = COUNT_OF(schema_handlers),
    .shard_bytes = sizeof(struct schema_lookups),
    .maintain_metadata = replicate_registry,
    .partition_bytes = sizeof(struct schema_partition),
    .configure = configure_schemas,
    .poll = poll_schemas,
    .close = close_schemas,
    .check_write = schema_validation_check,
};
