/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Binds tiered storage to the node: its settings, its statistics, and the hooks of the other files.
 */
#include "base/time_units.h"
#include "io/object_store.h"
#include "stats/metrics.h"
#include "tier/host/cache.h"
#include "tier/host/purge.h"
#include "tier/host/read.h"
#include "tier/host/tier.h"

/* A backlog that is older than the upload interval by this much counts as delayed. */
#define OVERDUE_NS (60 * NS_PER_S)

/* -- Partitions -- */

static enum pyr_err configure_tiering(struct hosted_partition *hosted,
                                      const struct cluster_topic *topic,
                                      int32_t number,
                                      struct pyr_error *reterr)
{
    const struct topic_source source = topic_source(topic);
    const struct tier_settings settings = {
        .phase = (uint32_t)topic_config_number(topic, TOPIC_CONFIG_TIER_PHASE),
        .is_paused = topic_config_number(topic, TOPIC_CONFIG_REMOTE_COPY) != 0,
        .source_generation = number < source.partition_count ? (uint32_t)source.generation : 0};

    if (tier_mode_of(settings.phase) == TIER_NEVER_ON && settings.source_generation == 0 &&
        !tier_partition_of(hosted)) {
        return PYR_OK;
    }
    if (!feature_create_state(hosted, &tier_feature, reterr)) {
        return PYR_ERR_NO_MEMORY;
    }
    tier_configure(hosted, &settings);
    return PYR_OK;
}

static bool poll_tiering(struct hosted_partition *hosted, void *state)
{
    const struct tier_partition *tier = state;

    tier_resume_lookups(hosted);
    if (tier_mode_of(tier->settings.phase) != TIER_NEVER_ON) {
        tier_poll(hosted);
    }
    return false;
}

static void stop_tiering(struct hosted_partition *hosted, void *)
{
    tier_drop_lookups(hosted);
}

static void close_tiering(struct hosted_partition *hosted, void *state)
{
    struct tier_partition *tier = state;
    ASSERT(list_is_empty(&tier->lookups));

    io_free(hosted->broker->io, tier->leader);
}

static void close_tier_shard(struct broker_shard *broker, void *state)
{
    const struct tier_shard *shard = state;
    ASSERT(shard->uploads.bytes == 0 && shard->uploads.rounds.holder_count == 0);

    tier_cache_close(broker);
}

/* -- Statistics -- */

static void describe_tiered_replica(const struct hosted_partition *hosted,
                                    const void *state,
                                    struct reported_replica *replica)
{
    const struct tier_partition *tier = state;
    uint64_t overdue_ns = hosted->broker->node->remote.interval_ns + OVERDUE_NS;
    struct tier_status status = {0};

    replica->is_tiered = tier_status(hosted, &status);
    replica->is_upload_delayed =
        status.error || (!tier->settings.is_paused && status.backlog_ns > overdue_ns);
    replica->local_start = status.local_start;
    replica->uploaded_end = status.uploaded_end;
    replica->remote_bytes = status.remote_bytes;
    replica->backlog_bytes = status.backlog_bytes;
    replica->backlog_ms = status.backlog_ns / NS_PER_MS;
}

static void report_tiering(const struct hosted_partition *hosted,
                           const void *state,
                           struct stats_summary *summary)
{
    struct reported_replica replica = {0};

    describe_tiered_replica(hosted, state, &replica);
    summary->remote_bytes += replica.remote_bytes;
    summary->remote_backlog_bytes += replica.backlog_bytes;
    summary->remote_backlog_ns = MAX(replica.backlog_ms * NS_PER_MS, summary->remote_backlog_ns);
    summary->remote_delayed += replica.is_upload_delayed;
}

/* Name the store, and the first partition whose uploads fail. */
static void describe_tier_shard(const struct broker_shard *broker,
                                const void *state,
                                struct reported_shard *shard)
{
    const struct remote_options *options = &broker->node->remote;
    const struct tier_shard *tier = state;

    if (options->store) {
        string_copy(bytes_of_text(options->store->url), shard->remote_url,
                    sizeof shard->remote_url);
        string_copy(options->endpoint, shard->remote_endpoint, sizeof shard->remote_endpoint);
        string_copy(options->region, shard->remote_region, sizeof shard->remote_region);
    }
    for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
        struct tier_status status;
        if (tier_status(one, &status) && status.error) {
            struct strbuf text = strbuf_of(shard->upload_error, sizeof shard->upload_error);
            strbuf_format(&text, "%s: %s", one->name, status.error);
            shard->upload_cause = tier->owner.cause;
            return;
        }
    }
}

/* -- The controller -- */

static void poll_store_metadata(struct broker_shard *broker)
{
    if (broker->node->remote.store) {
        tier_binding_poll(broker);
        tier_purge_poll(broker);
    }
}

static enum pyr_err maintain_store_metadata(struct broker_shard *broker,
                                            const struct controller_ctx *ctx,
                                            struct controller_result *change,
                                            struct pyr_error *reterr)
{
    if (!broker->node->remote.store) {
        return PYR_OK;
    }
    TRY(tier_update_binding(broker, ctx, change, reterr));
    return change->batch.count > 0 ? PYR_OK : tier_finish_purge(broker, ctx, change, reterr);
}

const struct feature tier_feature = {
    .shard_bytes = sizeof(struct tier_shard),
    .close_shard = close_tier_shard,
    .describe_shard = describe_tier_shard,
    .poll_metadata = poll_store_metadata,
    .maintain_metadata = maintain_store_metadata,
    .partition_bytes = sizeof(struct tier_partition),
    .configure = configure_tiering,
    .poll = poll_tiering,
    .stop = stop_tiering,
    .close = close_tiering,
    .report = report_tiering,
    .describe = describe_tiered_replica,
    .remote_log = &tier_remote_log,
};
