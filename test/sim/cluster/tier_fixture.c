/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/tier_fixture.h"

#include <stdlib.h>

#include "lib/case.h"
#include "node/internal.h"
#include "record/iterator.h"

enum { TICK_MS = 10, TIMEOUT_MS = 5000, ATTEMPTS_MAX = 300, VALUE_BYTES_MAX = 65536 };

static uint64_t or_default(uint64_t value, uint64_t standard)
{
    return value > 0 ? value : standard;
}

struct tiered *tiered_start(struct cluster_sim_options options)
{
    struct tiered *fixture = calloc(1, sizeof *fixture);
    struct remote_options *tier = &options.tier;
    ASSERT(fixture);

    fixture->owns_store = !tier->store;
    fixture->store = tier->store ? container_of(tier->store, struct sim_store, base)
                                 : sim_store_create(options.seed);
    fixture->checker.store = fixture->store;
    fixture->value_bytes = 200;
    fixture->nodes = options.nodes = options.nodes > 0 ? options.nodes : 3;
    tier->store = &fixture->store->base;
    tier->object_bytes = or_default(tier->object_bytes, 4 * KIB);
    tier->shard_memory_bytes = or_default(tier->shard_memory_bytes, 32 * tier->object_bytes);
    tier->interval_ns = or_default(tier->interval_ns, NS_PER_S);
    tier->fanout = (uint32_t)or_default(tier->fanout, 3);
    options.link_ns = or_default(options.link_ns, NS_PER_MS / 5);
    options.shards[1] = (uint32_t)or_default(options.shards[1], 2);
    options.is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr;
    fixture->cluster = cluster_sim_create(&options);
    cluster_sim_start_nodes(fixture->cluster, options.nodes);
    cluster_sim_run(fixture->cluster, 10 * NS_PER_S);
    return fixture;
}

void tiered_stop(struct tiered *fixture)
{
    tiered_run(fixture, TICK_MS);
    cluster_sim_destroy(fixture->cluster);
    sim_store_destroy(fixture->owns_store ? fixture->store : nullptr);
    free(fixture);
}

void tiered_run(struct tiered *fixture, uint64_t ms)
{
    for (uint64_t done_ms = 0; done_ms < ms; done_ms += TICK_MS) {
        cluster_sim_run(fixture->cluster, MIN(ms - done_ms, (uint64_t)TICK_MS) * NS_PER_MS);
        const char *violation =
            fixture->is_damaged ? nullptr : bucket_check(&fixture->checker, fixture->cluster);
        CHECK_TEXT(violation ? violation : "", "");
    }
}

/* -- The topic -- */

enum pyr_err tiered_create(struct tiered *fixture, uint32_t partitions, const char *settings)
{
    struct wire_config_change changes[SIM_SETTINGS_MAX];
    struct wire_message request = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.request = {{9, ++fixture->request_count}},
                            .name = ask_text(TIERED_TOPIC),
                            .partition_count = partitions,
                            .timeout_ms = TIMEOUT_MS,
                            .configs = changes,
                            .config_count = sim_parse_settings(settings, changes)}};
    TRY(ask_topic_change(fixture->cluster, fixture->nodes, &request));
    tiered_run(fixture, 3000);
    int32_t number = cluster_sim_is_up(fixture->cluster, 0) ? 0 : 1;
    CHECK(ask_partition(fixture->cluster, number, TIERED_TOPIC, &fixture->log, &(int32_t){0}));
    fixture->key = dir_shard_key(TIERED_TOPIC "-0");
    fixture->end = 0;
    return PYR_OK;
}

enum pyr_err tiered_alter(struct tiered *fixture, const char *settings)
{
    struct wire_config_change changes[SIM_SETTINGS_MAX];
    struct wire_topic_name name = {.name = ask_text(TIERED_TOPIC)};
    struct wire_message request = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = &name, .topic_count = 1}};
    struct wire_message response;

    CHECK(cluster_sim_request(fixture->cluster, tiered_leader(fixture), &request, NS_PER_S,
                              &response));
    const struct wire_topic *topic = response.as.metadata_response.topics;
    request = (struct wire_message){
        .kind = WIRE_TOPIC_ALTER,
        .as.topic_alter = {.request = {{9, ++fixture->request_count}},
                           .topic = topic->topic,
                           .timeout_ms = TIMEOUT_MS,
                           .configs = changes,
                           .config_count = sim_parse_settings(settings, changes)}};
    TRY(ask_topic_change(fixture->cluster, fixture->nodes, &request));
    tiered_run(fixture, 1000);
    return PYR_OK;
}

struct hosted_partition *tiered_replica(const struct tiered *fixture, int32_t number)
{
    uint32_t index = fixture->key % cluster_sim_shard_count(fixture->cluster, number);
    return cluster_sim_is_up(fixture->cluster, number)
               ? hosted_find(cluster_sim_broker(fixture->cluster, number, index), &fixture->log)
               : nullptr;
}

static int32_t find_leader(const struct tiered *fixture)
{
    int32_t leader = -1;
    int32_t highest = 0;
    for (int32_t number = 0; number < fixture->nodes; number++) {
        const struct hosted_partition *hosted = tiered_replica(fixture, number);
        int32_t epoch = 0;
        if (hosted && replica_leads(hosted->replica, &epoch) && epoch > highest) {
            leader = number;
            highest = epoch;
        }
    }
    return leader;
}

int32_t tiered_leader(struct tiered *fixture)
{
    for (int attempt = 0; find_leader(fixture) < 0; attempt++) {
        CHECK(attempt < ATTEMPTS_MAX);
        tiered_run(fixture, 100);
    }
    return find_leader(fixture);
}

struct tier_status tiered_status(struct tiered *fixture)
{
    struct tier_status status;
    for (int attempt = 0; !tier_status(tiered_replica(fixture, tiered_leader(fixture)), &status);
         attempt++) {
        CHECK(attempt < ATTEMPTS_MAX);
        tiered_run(fixture, TICK_MS);
    }
    return status;
}

/* -- Records -- */

struct wire_message tiered_ask(struct tiered *fixture, int32_t number, struct wire_message request)
{
    struct wire_message response;
    request.shard = fixture->key;
    CHECK(cluster_sim_request(fixture->cluster, number, &request, 10 * NS_PER_S, &response));
    return response;
}

/* Send a produce or a trim to the leader, and repeat it if the leader was not ready. */
static enum pyr_err change_log(struct tiered *fixture, const struct wire_message *request)
{
    for (int attempt = 0;; attempt++) {
        const struct wire_message response = tiered_ask(fixture, tiered_leader(fixture), *request);
        bool is_produce = request->kind == WIRE_PRODUCE;
        enum pyr_err err =
            is_produce ? response.as.produce_response.error : response.as.log_response.error;
        if (err == PYR_OK && is_produce) {
            fixture->end = response.as.produce_response.offset_end;
        }
        if ((err != PYR_ERR_BUSY && err != PYR_ERR_NOT_LEADER) || attempt == ATTEMPTS_MAX) {
            return err;
        }
        tiered_run(fixture, TICK_MS);
    }
}

enum pyr_err tiered_produce(struct tiered *fixture, int count)
{
    static const uint8_t value[VALUE_BYTES_MAX];
    static uint8_t memory[VALUE_BYTES_MAX + 256];
    ASSERT(fixture->value_bytes <= sizeof value);

    for (int index = 0; index < count; index++) {
        const struct record record = {.timestamp = fixture->date_ms + fixture->end + 1,
                                      .key = ask_text("a"),
                                      .value = {value, fixture->value_bytes}};
        struct builder builder;
        builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
        struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        const struct wire_message request = {.kind = WIRE_PRODUCE,
                                             .payload = {batch.data, batch.count},
                                             .as.produce = {.log = fixture->log,
                                                            .acks = 2,
                                                            .timeout_ms = TIMEOUT_MS,
                                                            .token = -1,
                                                            .expected_end = -1}};
        TRY(change_log(fixture, &request));
    }
    return PYR_OK;
}

enum pyr_err tiered_trim(struct tiered *fixture, int64_t offset)
{
    const struct wire_message request = {
        .kind = WIRE_LOG_TRIM,
        .as.log_trim = {.log = fixture->log, .offset = offset, .timeout_ms = TIMEOUT_MS}};
    return change_log(fixture, &request);
}

struct wire_message tiered_fetch(struct tiered *fixture, int32_t number, int64_t offset)
{
    const struct wire_message request = {.kind = WIRE_FETCH,
                                         .as.fetch = {.log = fixture->log,
                                                      .offset = offset,
                                                      .bytes_max = 65536,
                                                      .wait_ms = 1000,
                                                      .cleaned_to = INT64_MAX}};
    return tiered_ask(fixture, number, request);
}

void tiered_check_records(struct tiered *fixture, int32_t number, int64_t offset)
{
    while (offset < fixture->end) {
        const struct wire_message response = tiered_fetch(fixture, number, offset);
        CHECK_INT(response.as.fetch_response.error, PYR_OK);
        CHECK(response.payload.count > 0);
        for (struct batch_iter iter = {.rest = response.payload}; batch_iter_next(&iter);
             offset++) {
            CHECK_INT(batch_verify(iter.data, &iter.header, nullptr), PYR_OK);
            CHECK_INT(iter.header.base_offset, offset);
            CHECK_INT(iter.header.max_timestamp, offset + 1);
        }
        CHECK_INT(response.as.fetch_response.offset_next, offset);
    }
}
