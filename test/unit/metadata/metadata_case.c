/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements the fixture declared in metadata_case.h.
 */
#include "metadata_case.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/endian.h"
#include "kv/replay.h"
#include "lib/case.h"
#include "node/node_limits.h"
#include "partition/state/conditions.h"
#include "unit/kv/kv_case.h"

static void add_node(struct fixture *fixture, int32_t id, int32_t rack_count)
{
    struct cluster_node node = {.id = {id},
                                .shard_count = 2,
                                .storage.value = {(uint8_t)(id >> 8), (uint8_t)id, 1}};
    (void)snprintf(node.peer_address, sizeof node.peer_address, "node%" PRId32 ":9193", id);
    (void)snprintf(node.client_address, sizeof node.client_address, "node%" PRId32 ":9192", id);
    if (rack_count > 0) {
        (void)snprintf(node.rack, sizeof node.rack, "rack%" PRId32, id % rack_count);
    }
    struct controller_ctx ctx = fixture_controller_ctx(fixture);
    struct controller_result result;
    CHECK_INT(cluster_node_register(&ctx, &node, &result, nullptr), PYR_OK);
    CHECK(fixture_commit(fixture, &result));
}

struct fixture *fixture_create(uint64_t seed, int32_t node_count, int32_t rack_count)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = seed};
    CHECK_INT(io_create(&options, &fixture->io, nullptr), PYR_OK);
    CHECK_INT(
        metadata_image_create(fixture->io, (struct node_id){1}, seed, &fixture->meta, nullptr),
        PYR_OK);
    fixture->prng = prng_of(case_seed(seed), 0);
    fixture->now_ms = 1000000;
    fixture->memory = malloc(CLUSTER_DECISION_BYTES_MAX);
    fixture->log = malloc(FIXTURE_LOG_BYTES);
    for (int32_t id = 1; id <= node_count; id++) {
        add_node(fixture, id, rack_count);
    }
    return fixture;
}

void fixture_destroy(struct fixture *cluster)
{
    struct pyr_error error = {0};
    enum pyr_err err = metadata_image_check(cluster->meta, &error);
    CHECK_TEXT(error.message, "");
    CHECK_INT(err, PYR_OK);
    metadata_image_destroy(cluster->meta);
    io_destroy(cluster->io);
    free(cluster->memory);
    free(cluster->log);
    free(cluster);
}

struct controller_ctx fixture_controller_ctx(struct fixture *cluster)
{
    return (struct controller_ctx){.meta = cluster->meta,
                                   .prng = &cluster->prng,
                                   .now_ms = cluster->now_ms,
                                   .memory = {cluster->memory, CLUSTER_DECISION_BYTES_MAX}};
}

bool fixture_commit(struct fixture *cluster, const struct controller_result *result)
{
    struct bytes_mut batch = result->batch;
    if (!batch.data) {
        return true;
    }
    if (result->expected_end != CONDITION_NONE && result->expected_end != cluster->log_end) {
        return false;
    }
    uint8_t *place = cluster->log + cluster->log_bytes;
    CHECK(cluster->log_bytes + batch.count <= FIXTURE_LOG_BYTES);
    memcpy(place, batch.data, batch.count);
    batch_set_offset_and_epoch((struct bytes_mut){place, batch.count}, cluster->log_end, 1);
    cluster->log_bytes += batch.count;
    struct pyr_error error = {0};
    enum pyr_err err =
        metadata_image_apply_batches(cluster->meta, (struct bytes){place, batch.count}, &error);
    CHECK_TEXT(error.message, "");
    CHECK_INT(err, PYR_OK);
    cluster->log_end = metadata_image_end(cluster->meta);
    return true;
}

void fixture_compact(struct fixture *cluster)
{
    struct kv_map records; /* A separate copy, because the image changes during the loop. */
    struct kv_view view;
    int64_t offset_end = 0;
    kv_map_init(&records, cluster->io, 1, UINT64_MAX);
    CHECK_INT(kv_map_replay(&records, (struct bytes){cluster->log, cluster->log_bytes}, &offset_end,
                            nullptr),
              PYR_OK);
    bool is_found = kv_map_before(&records, (struct bytes){(const uint8_t *)"\xff", 1}, &view);
    while (is_found) {
        struct controller_result result;
        controller_result_init(&result, cluster->meta, cluster->now_ms,
                               (struct bytes_mut){cluster->memory, CLUSTER_DECISION_BYTES_MAX});
        const struct record record = {.timestamp = result.time_ms,
                                      .key = view.key,
                                      .value = view.value};
        CHECK_INT(builder_add(&result.builder, &record, nullptr), PYR_OK);
        controller_result_finish(&result);
        CHECK(fixture_commit(cluster, &result));
        is_found = kv_map_before(&records, view.key, &view);
    }
    kv_map_clear(&records);
}

struct request_id fixture_request_id(uint32_t number)
{
    struct request_id id = {{0}};
    put_le32(id.value, number);
    return id;
}

enum pyr_err fixture_create_topic(struct fixture *cluster,
                                  const char *name,
                                  int32_t partitions,
                                  uint32_t request,
                                  struct cluster_topic *ret_topic)
{
    struct controller_ctx ctx = fixture_controller_ctx(cluster);
    struct cluster_create_request creation = {.request = fixture_request_id(request),
                                              .name = name,
                                              .partition_count = partitions};
    struct controller_result result;
    enum pyr_err err = cluster_topic_create(&ctx, &creation, &result, nullptr);
    if (err == PYR_OK) {
        CHECK(fixture_commit(cluster, &result));
        *ret_topic = result.topic;
    }
    return err;
}
