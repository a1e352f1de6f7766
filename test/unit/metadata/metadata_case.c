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
#include "partition/state/conditions.h"

static void add_node(struct town *town, int32_t id, int32_t rack_count)
{
    struct cluster_node node = {.id = {id},
                                .shard_count = 2,
                                .storage.value = {(uint8_t)(id >> 8), (uint8_t)id, 1}};
    (void)snprintf(node.peer_address, sizeof node.peer_address, "node%" PRId32 ":9193", id);
    (void)snprintf(node.client_address, sizeof node.client_address, "node%" PRId32 ":9192", id);
    if (rack_count > 0) {
        (void)snprintf(node.rack, sizeof node.rack, "rack%" PRId32, id % rack_count);
    }
    struct cluster_desk desk = town_desk(town);
    struct cluster_decision decision;
    CHECK_INT(cluster_node_join(&desk, &node, &decision, NULL), PYR_OK);
    CHECK(town_commit(town, &decision));
}

struct town *town_create(uint64_t seed, int32_t node_count, int32_t rack_count)
{
    struct town *town = calloc(1, sizeof *town);
    struct io_options options = {.backend = IO_BACKEND_POSIX, .seed = seed};
    CHECK_INT(io_create(&options, &town->io, NULL), PYR_OK);
    CHECK_INT(cluster_meta_create(town->io, seed, &town->meta, NULL), PYR_OK);
    town->prng = prng_of(seed, 0);
    town->now_ms = 1000000;
    town->memory = malloc(CLUSTER_DECISION_BYTES_MAX);
    town->log = malloc(TOWN_LOG_BYTES);
    for (int32_t id = 1; id <= node_count; id++) {
        add_node(town, id, rack_count);
    }
    return town;
}

void town_destroy(struct town *town)
{
    struct pyr_error error = {0};
    enum pyr_err err = cluster_meta_check(town->meta, &error);
    CHECK_TEXT(error.message, "");
    CHECK_INT(err, PYR_OK);
    cluster_meta_destroy(town->meta);
    io_destroy(town->io);
    free(town->memory);
    free(town->log);
    free(town);
}

struct cluster_desk town_desk(struct town *town)
{
    return (struct cluster_desk){.meta = town->meta,
                                 .prng = &town->prng,
                                 .now_ms = town->now_ms,
                                 .is_away = town->is_away,
                                 .memory = {town->memory, CLUSTER_DECISION_BYTES_MAX}};
}

bool town_commit(struct town *town, const struct cluster_decision *decision)
{
    struct bytes_mut batch = decision->batch;
    if (!batch.data) {
        return true;
    }
    if (decision->expected_end != CONDITION_NONE && decision->expected_end != town->log_end) {
        return false;
    }
    uint8_t *place = town->log + town->log_bytes;
    CHECK(town->log_bytes + batch.count <= TOWN_LOG_BYTES);
    memcpy(place, batch.data, batch.count);
    batch_set_offset_and_epoch((struct bytes_mut){place, batch.count}, town->log_end, 1);
    town->log_bytes += batch.count;
    struct pyr_error error = {0};
    enum pyr_err err = cluster_meta_fold(town->meta, (struct bytes){place, batch.count}, &error);
    CHECK_TEXT(error.message, "");
    CHECK_INT(err, PYR_OK);
    town->log_end = cluster_meta_end(town->meta);
    return true;
}

void town_carry(struct town *town)
{
    struct kv_map facts; /* A separate copy, because the image changes during the loop. */
    struct kv_view view;
    int64_t offset_end = 0;
    kv_map_init(&facts, town->io, 1, CLUSTER_META_BYTES_MAX);
    CHECK_INT(kv_map_replay(&facts, (struct bytes){town->log, town->log_bytes}, &offset_end, NULL),
              PYR_OK);
    bool is_there = kv_map_before(&facts, (struct bytes){(const uint8_t *)"\xff", 1}, &view);
    while (is_there) {
        struct cluster_decision decision;
        cluster_decision_begin(&decision, town->meta, town->now_ms,
                               (struct bytes_mut){town->memory, CLUSTER_DECISION_BYTES_MAX});
        const struct record record = {.timestamp = decision.time_ms,
                                      .key = view.key,
                                      .value = view.value};
        CHECK_INT(builder_add(&decision.builder, &record, NULL), PYR_OK);
        cluster_decision_end(&decision);
        CHECK(town_commit(town, &decision));
        is_there = kv_map_before(&facts, view.key, &view);
    }
    kv_map_clear(&facts);
}

struct request_id town_request(uint32_t number)
{
    struct request_id id = {{0}};
    put_le32(id.value, number);
    return id;
}

enum pyr_err town_create_topic(struct town *town,
                               const char *name,
                               int32_t partitions,
                               uint32_t request,
                               struct cluster_topic *ret_topic)
{
    struct cluster_desk desk = town_desk(town);
    struct cluster_creation creation = {.request = town_request(request),
                                        .name = name,
                                        .partition_count = partitions};
    struct cluster_decision decision;
    enum pyr_err err = cluster_topic_create(&desk, &creation, &decision, NULL);
    if (err == PYR_OK) {
        CHECK(town_commit(town, &decision));
        *ret_topic = decision.topic;
    }
    return err;
}
