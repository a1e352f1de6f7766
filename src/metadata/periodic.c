/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller's housekeeping: purging deleted topics and expiring stored request results.
 */
#include "base/assert.h"
#include "io/memory_parts.h"
#include "metadata/topics.h"

/* The controller stores the results of requests so that it can answer retries. One metadata batch
 * deletes at most this many old results and adds only one, so any excess shrinks. */
enum { EXPIRED_PER_BATCH_MAX = 4 };

enum pyr_err cluster_expire_requests(const struct controller_ctx *ctx,
                                     struct controller_result *result,
                                     struct pyr_error *reterr)
{
    uint32_t count = metadata_image_counts(ctx->meta).requests;
    uint32_t count_max = ctx->requests_max > 0 ? ctx->requests_max : CLUSTER_REQUESTS_MAX;
    struct cluster_request request = {0};
    for (int expired = 0; expired < EXPIRED_PER_BATCH_MAX && count >= count_max; expired++) {
        bool is_found = metadata_image_next_request(ctx->meta, &request);
        ASSERT(is_found);
        struct metadata_record record = {.kind = METADATA_RECORD_REQUEST,
                                         .is_tombstone = true,
                                         .as.request = request};
        TRY(controller_result_add(result, &record, reterr));
        count--;
    }
    return PYR_OK;
}

/* Finish deleting result->topic: add metadata records to @result that delete the topic's partitions
 * and allow the nodes to remove its data. */
static enum pyr_err add_purge_records(const struct controller_ctx *ctx,
                                      struct controller_result *result,
                                      struct pyr_error *reterr)
{
    ASSERT(result->topic.state == CLUSTER_TOPIC_DELETED);
    struct cluster_topic *topic = &result->topic;
    topic->state = CLUSTER_TOPIC_PURGED;
    topic->since_ms = result->time_ms;
    struct metadata_record record = {.kind = METADATA_RECORD_TOPIC, .as.topic = *topic};
    TRY(controller_result_add(result, &record, reterr));

    struct cluster_partition partition = {.topic = topic->id, .number = -1};
    while (metadata_image_next_partition(ctx->meta, &partition)) {
        record = (struct metadata_record){.kind = METADATA_RECORD_PARTITION,
                                          .is_tombstone = true,
                                          .as.partition = partition};
        TRY(controller_result_add(result, &record, reterr)); /* TOP-3 */
    }
    return PYR_OK;
}

/* Return how many purged topics to remember. They may take a sixty-fourth of a node's memory. */
static uint64_t tombstones_max(const struct controller_ctx *ctx)
{
    uint64_t fitting =
        memory_fraction_of(ctx->budget_bytes, FRACTION_TOMBSTONES) / TOPIC_MEMORY_BYTES;

    return ctx->budget_bytes > 0 ? MIN(fitting, CLUSTER_TOMBSTONES_MAX) : CLUSTER_TOMBSTONES_MAX;
}

enum pyr_err cluster_purge_expired_topics(const struct controller_ctx *ctx,
                                          int64_t grace_ms,
                                          struct controller_result *ret_result,
                                          struct pyr_error *reterr)
{
    ASSERT(grace_ms >= 0);

    controller_result_init(ret_result, ctx->meta, ctx->now_ms, ctx->memory);
    struct cluster_topic *topic = &ret_result->topic;
    if (metadata_image_oldest_topic(ctx->meta, CLUSTER_TOPIC_DELETED, topic) &&
        topic->since_ms <= ctx->now_ms - grace_ms) {
        TRY(add_purge_records(ctx, ret_result, reterr));
    } else if (metadata_image_oldest_topic(ctx->meta, CLUSTER_TOPIC_PURGED, topic) &&
               (topic->since_ms <= ctx->now_ms - CLUSTER_TOMBSTONE_MS ||
                metadata_image_counts(ctx->meta).topics_purged > tombstones_max(ctx))) {
        struct metadata_record record = {.kind = METADATA_RECORD_TOPIC,
                                         .is_tombstone = true,
                                         .as.topic = *topic};
        TRY(controller_result_add(ret_result, &record, reterr));
    }
    controller_result_finish(ret_result);
    return PYR_OK;
}
