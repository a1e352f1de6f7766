/* SPDX-License-Identifier: Apache-2.0 */
#include "node/feature/feature.h"

#include "metadata/result.h"
#include "node/internal.h"

/* -- States -- */

static uint32_t feature_index(const struct broker_shard *broker, const struct feature *feature)
{
    const struct feature_list list = broker->node->features;
    uint32_t index = 0;

    while (index < list.count && list.rows[index] != feature) {
        index++;
    }
    ASSERT(index < list.count); /* The caller asked for a feature that this node does not run. */
    return index;
}

void *feature_shard_state(const struct broker_shard *broker, const struct feature *feature)
{
    return broker->features[feature_index(broker, feature)];
}

void *feature_state(const struct hosted_partition *hosted, const struct feature *feature)
{
    return hosted->features[feature_index(hosted->broker, feature)];
}

void *feature_create_state(struct hosted_partition *hosted,
                           const struct feature *feature,
                           struct pyr_error *reterr)
{
    void **state = &hosted->features[feature_index(hosted->broker, feature)];
    ASSERT(feature->partition_bytes > 0);

    if (!*state) {
        *state = io_alloc(hosted->broker->io, feature->partition_bytes, alignof(max_align_t));
    }
    if (!*state) {
        err_fill(reterr, PYR_ERR_NO_MEMORY, "out of memory serving log '%s'; retry", hosted->name);
    }
    return *state;
}

void feature_free_state(struct hosted_partition *hosted, const struct feature *feature)
{
    void **state = &hosted->features[feature_index(hosted->broker, feature)];

    io_free(hosted->broker->io, *state);
    *state = nullptr;
}

/* -- Shards -- */

bool features_open_shard(struct broker_shard *broker)
{
    const struct feature_list list = broker->node->features;
    ASSERT(list.count <= FEATURES_MAX);

    for (uint32_t index = 0; index < list.count; index++) {
        const struct feature *feature = list.rows[index];
        service_bind_handlers(broker, feature->handlers, feature->handler_count);
        if (feature->remote_log) {
            ASSERT(!broker->remote_log);
            broker->remote_log = feature->remote_log;
            broker->remote_log_feature = index;
        }
        if (feature->shard_bytes == 0 && !feature->open_shard && !feature->close_shard) {
            continue;
        }
        /* Allocate at least one byte, because a non-NULL state also records that the feature was
         * opened. */
        broker->features[index] =
            io_alloc(broker->io, MAX(feature->shard_bytes, 1), alignof(max_align_t));
        if (!broker->features[index]) {
            return false;
        }
        if (feature->open_shard) {
            feature->open_shard(broker, broker->features[index]);
        }
    }
    return true;
}

void features_close_shard(struct broker_shard *broker)
{
    const struct feature_list list = broker->node->features;
    ASSERT(broker->hosted_count == 0 && broker->tasks.count == 0);

    for (uint32_t index = list.count; index-- > 0;) {
        if (broker->features[index] && list.rows[index]->close_shard) {
            list.rows[index]->close_shard(broker, broker->features[index]);
        }
        io_free(broker->io, broker->features[index]);
        broker->features[index] = nullptr;
    }
}

void features_check_health(struct broker_shard *broker)
{
    const struct feature_list list = broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (list.rows[index]->check_health) {
            list.rows[index]->check_health(broker, broker->features[index]);
        }
    }
}

bool features_report_shard(struct broker_shard *broker, struct stats_rows *rows)
{
    const struct feature_list list = broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        const struct feature *feature = list.rows[index];
        if (feature->report_shard &&
            !feature->report_shard(broker, broker->features[index], rows)) {
            return false;
        }
    }
    return true;
}

void features_describe_shard(const struct broker_shard *broker, struct reported_shard *shard)
{
    const struct feature_list list = broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (list.rows[index]->describe_shard) {
            list.rows[index]->describe_shard(broker, broker->features[index], shard);
        }
    }
}

/* -- The cluster metadata -- */

void features_poll_metadata(struct broker_shard *broker)
{
    const struct feature_list list = broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (list.rows[index]->poll_metadata) {
            list.rows[index]->poll_metadata(broker);
        }
    }
}

enum pyr_err features_maintain_metadata(struct broker_shard *broker,
                                        const struct controller_ctx *ctx,
                                        struct controller_result *change,
                                        struct pyr_error *reterr)
{
    const struct feature_list list = broker->node->features;
    ASSERT(change->batch.count == 0);

    for (uint32_t index = 0; index < list.count && change->batch.count == 0; index++) {
        if (list.rows[index]->maintain_metadata) {
            TRY(list.rows[index]->maintain_metadata(broker, ctx, change, reterr));
        }
    }
    return PYR_OK;
}

/* -- Partitions -- */

enum pyr_err features_open(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    const struct feature_list list = hosted->broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (list.rows[index]->open) {
            TRY(list.rows[index]->open(hosted, reterr));
        }
    }
    return PYR_OK;
}

enum pyr_err features_configure(struct hosted_partition *hosted,
                                const struct cluster_topic *topic,
                                int32_t number,
                                struct pyr_error *reterr)
{
    const struct feature_list list = hosted->broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (list.rows[index]->configure) {
            TRY(list.rows[index]->configure(hosted, topic, number, reterr));
        }
    }
    return PYR_OK;
}

bool features_poll(struct hosted_partition *hosted)
{
    const struct feature_list list = hosted->broker->node->features;
    bool needs_poll = false;

    for (uint32_t index = 0; index < list.count; index++) {
        if (hosted->features[index] && list.rows[index]->poll) {
            needs_poll |= list.rows[index]->poll(hosted, hosted->features[index]);
        }
    }
    return needs_poll;
}

void features_stop(struct hosted_partition *hosted)
{
    const struct feature_list list = hosted->broker->node->features;
    ASSERT(hosted->is_closing);

    for (uint32_t index = list.count; index-- > 0;) {
        if (hosted->features[index] && list.rows[index]->stop) {
            list.rows[index]->stop(hosted, hosted->features[index]);
        }
    }
    tasks_end_all(&hosted->tasks.scoped);
}

void features_close(struct hosted_partition *hosted)
{
    const struct feature_list list = hosted->broker->node->features;
    ASSERT(list_is_empty(&hosted->tasks.scoped)); /* TSK-2 */

    for (uint32_t index = list.count; index-- > 0;) {
        if (hosted->features[index] && list.rows[index]->close) {
            list.rows[index]->close(hosted, hosted->features[index]);
        }
        io_free(hosted->broker->io, hosted->features[index]);
        hosted->features[index] = nullptr;
    }
}

void features_report(const struct hosted_partition *hosted, struct stats_summary *summary)
{
    const struct feature_list list = hosted->broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (hosted->features[index] && list.rows[index]->report) {
            list.rows[index]->report(hosted, hosted->features[index], summary);
        }
    }
}

void features_describe(const struct hosted_partition *hosted, struct reported_replica *replica)
{
    const struct feature_list list = hosted->broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (hosted->features[index] && list.rows[index]->describe) {
            list.rows[index]->describe(hosted, hosted->features[index], replica);
        }
    }
}

int64_t features_snapshot_space_bytes(const struct hosted_partition *hosted)
{
    const struct feature_list list = hosted->broker->node->features;
    int64_t bytes_max = 0;

    for (uint32_t index = 0; index < list.count; index++) {
        if (hosted->features[index] && list.rows[index]->snapshot_space_bytes) {
            int64_t bytes = list.rows[index]->snapshot_space_bytes(hosted->features[index]);
            bytes_max = MAX(bytes_max, bytes);
        }
    }
    return bytes_max;
}

/* -- The path of a write -- */

bool features_allow_loss(const struct hosted_partition *hosted)
{
    const struct feature_list list = hosted->broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (hosted->features[index] && list.rows[index]->allows_loss &&
            !list.rows[index]->allows_loss(hosted, hosted->features[index])) {
            return false;
        }
    }
    return true;
}

bool features_admit_write(struct hosted_partition *hosted, struct produce_op *produce)
{
    const struct feature_list list = hosted->broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (hosted->features[index] && list.rows[index]->admit_write &&
            list.rows[index]->admit_write(hosted, hosted->features[index], produce)) {
            return true;
        }
    }
    return false;
}

enum status features_check_write(struct hosted_partition *hosted,
                                 struct produce_op *produce,
                                 struct pyr_error *reterr)
{
    const struct feature_list list = hosted->broker->node->features;
    enum status status = STATUS_OK;

    for (uint32_t index = 0; index < list.count && status == STATUS_OK; index++) {
        if (hosted->features[index] && list.rows[index]->check_write) {
            status =
                list.rows[index]->check_write(hosted, hosted->features[index], produce, reterr);
        }
    }
    return status;
}

bool features_append_batch(struct hosted_partition *hosted,
                           struct produce_op *produce,
                           enum status *ret_status,
                           struct pyr_error *reterr)
{
    const struct feature_list list = hosted->broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        void *state = hosted->features[index];
        if (state && list.rows[index]->append_batch &&
            list.rows[index]->append_batch(hosted, state, produce, ret_status, reterr)) {
            return true;
        }
    }
    return false;
}

void features_between_writes(struct hosted_partition *hosted)
{
    const struct feature_list list = hosted->broker->node->features;

    for (uint32_t index = 0; index < list.count; index++) {
        if (hosted->features[index] && list.rows[index]->between_writes) {
            list.rows[index]->between_writes(hosted, hosted->features[index]);
        }
    }
}
