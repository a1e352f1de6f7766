/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/scenarios/table/table_fixture.h"

#include <stdio.h>

#include "base/time_units.h"
#include "lib/case.h"

static void on_log(void *ctx, int32_t, const char *event, const char *)
{
    struct world *world = ctx;
    world->snapshots_ignored += strcmp(event, "table_snapshot_ignored") == 0;
    world->snapshots_failed += strcmp(event, "table_snapshot_failed") == 0;
}

void run_ms(struct world *world, uint64_t ms)
{
    cluster_sim_run(world->cluster, ms * NS_PER_MS);
}

struct hosted_partition *hosted_on(struct world *world, int32_t number)
{
    uint32_t shard = ASK_SHARD % cluster_sim_shard_count(world->cluster, number);
    return hosted_find(cluster_sim_broker(world->cluster, number, shard), &world->log);
}

void settle(struct world *world, int32_t number)
{
    run_ms(world, 6000);
    CHECK(ask_partition(world->cluster, number, ASK_TOPIC, &world->log, &world->leader));
    CHECK(world->leader >= 0);
}

void create(struct world *world, const char *name, struct sim_settings settings)
{
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{++world->request}},
                                                       .name = ask_text(name),
                                                       .partition_count = 1,
                                                       .timeout_ms = 5000}};
    sim_put_settings(&request, settings);
    CHECK_INT(ask_topic_change(world->cluster, NODES, &request), PYR_OK);
}

void world_begin(struct world *world, struct sim_settings settings)
{
    settings.table = settings.table ? settings.table : SIM_TABLE_ON;
    settings.cleanup_policy = TOPIC_CLEANUP_COMPACT;
    settings.replication_factor = NODES;
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = 27,
                                                .link_ns = NS_PER_S / 5000,
                                                .shards = {1, 2, 3},
                                                .on_log = on_log,
                                                .ctx = world};
    *world = (struct world){.cluster = cluster_sim_create(&options), .settings = settings};
    cluster_sim_start_nodes(world->cluster, NODES);
    run_ms(world, 10000);
    create(world, ASK_TOPIC, settings);
    settle(world, 0);
    world->next = (struct wire_table_write){.log = world->log,
                                            .timeout_ms = 2000,
                                            .producer = ask_producer_id(world->cluster, 0)};
}

void alter(struct world *world)
{
    struct wire_message request = {
        .kind = WIRE_TOPIC_ALTER,
        .as.topic_alter = {.request = {{++world->request}}, .timeout_ms = 5000}};
    sim_put_settings(&request, world->settings);
    int32_t number = 0;
    memcpy(request.as.topic_alter.topic.value, cluster_log_topic(&world->log, &number).value,
           TOPIC_ID_BYTES);
    CHECK_INT(ask_topic_change(world->cluster, NODES, &request), PYR_OK);
    run_ms(world, 2000);
}

struct wire_message ask(struct world *world, int32_t number, struct wire_message request)
{
    struct wire_message response;
    request.shard = ASK_SHARD;
    CHECK(cluster_sim_request(world->cluster, number, &request, 10 * NS_PER_S, &response));
    return response;
}

/* -- Writes -- */

struct wire_table_change put_of(const char *key, const char *value)
{
    return (struct wire_table_change){.key = ask_text(key), .value = ask_text(value)};
}

struct wire_table_change add_of(const char *key, int64_t amount)
{
    return (
        struct wire_table_change){.kind = WIRE_CHANGE_ADD, .key = ask_text(key), .amount = amount};
}

struct wire_table_write_response attempt(struct world *world,
                                         struct wire_table_write args,
                                         struct wire_table_change change)
{
    args.changes = &change;
    args.change_count = 1;
    const struct wire_message request = {.kind = WIRE_TABLE_WRITE, .as.table_write = args};
    return ask(world, world->leader, request).as.table_write_response;
}

struct wire_table_write_response apply(struct world *world, struct wire_table_change change)
{
    struct wire_table_write_response response = attempt(world, world->next, change);
    CHECK(response.sequence_next >= 0);
    world->next.sequence = response.sequence_next;
    return response;
}

int64_t put(struct world *world, const char *key, const char *value)
{
    struct wire_table_write_response response = apply(world, put_of(key, value));
    CHECK_INT(response.error, PYR_OK);
    return response.offset;
}

struct wire_produce_response produce_batch(struct world *world, struct bytes_mut batch)
{
    const struct wire_message request = {.kind = WIRE_PRODUCE,
                                         .payload = {batch.data, batch.count},
                                         .as.produce = {.log = world->log,
                                                        .acks = 1,
                                                        .timeout_ms = 5000,
                                                        .token = -1,
                                                        .expected_end = -1}};
    return ask(world, world->leader, request).as.produce_response;
}

void produce(struct world *world, const char *key, struct bytes value)
{
    static uint8_t memory[2 * LARGE_BYTES];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    const struct record record = {.timestamp = 1, .key = ask_text(key), .value = value};
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    CHECK_INT(produce_batch(world, builder_seal(&builder, &BATCH_IDENTITY_NONE)).error, PYR_OK);
}

enum pyr_err produce_run(struct world *world,
                         int first,
                         struct bytes value,
                         const struct batch_identity *identity)
{
    static uint8_t memory[2 * LARGE_BYTES];
    char key[TEXT_BYTES];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    for (int number = first; number < first + RUN_KEYS; number++) {
        (void)snprintf(key, sizeof key, "%047d", number);
        const struct record record = {.timestamp = 1, .key = ask_text(key), .value = value};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    return produce_batch(world, builder_seal(&builder, identity)).error;
}

/* -- Reads -- */

struct wire_table_query query_of(const struct world *world, uint8_t level)
{
    return (struct wire_table_query){.log = world->log, .level = level, .timeout_ms = 2000};
}

struct wire_table_entries lookup(struct world *world,
                                 int32_t number,
                                 struct wire_table_query query,
                                 const char *key)
{
    const struct wire_table_key keys[] = {{ask_text(key)}};
    const struct wire_message request = {
        .kind = WIRE_TABLE_READ,
        .as.table_read = {.query = query, .keys = keys, .key_count = 1}};
    return ask(world, number, request).as.table_entries;
}

const char *text_of(struct world *world, struct wire_table_entries page)
{
    struct strbuf text = strbuf_of(world->text, sizeof world->text);
    CHECK_INT(page.error, PYR_OK);
    for (uint32_t index = 0; index < page.row_count; index++) {
        const struct wire_table_entry *row = &page.rows[index];
        strbuf_format(&text, "%s%.*s=%.*s@%d", index > 0 ? " " : "", (int)row->key.count,
                      (const char *)row->key.data, (int)row->value.count,
                      (const char *)row->value.data, (int)row->version);
    }
    return world->text;
}

const char *get(struct world *world, int32_t number, uint8_t level, const char *key)
{
    return text_of(world, lookup(world, number, query_of(world, level), key));
}

struct wire_table_entries scan(struct world *world, int32_t number, struct wire_table_scan args)
{
    args.query = query_of(world, WIRE_LEVEL_QUORUM);
    const struct wire_message request = {.kind = WIRE_TABLE_SCAN, .as.table_scan = args};
    return ask(world, number, request).as.table_entries;
}

const char *contents(struct world *world, int32_t number)
{
    return text_of(world, scan(world, number, (struct wire_table_scan){0}));
}

struct wire_table_stat_response stat_of(struct world *world, int32_t number)
{
    const struct wire_message request = {.kind = WIRE_TABLE_STAT,
                                         .as.table_stat.query = query_of(world, WIRE_LEVEL_QUORUM)};
    return ask(world, number, request).as.table_stat_response;
}

void isolate(struct world *world, int32_t number, bool is_cut)
{
    cluster_sim_cut(world->cluster, number, (number + 1) % NODES, is_cut);
    cluster_sim_cut(world->cluster, number, (number + 2) % NODES, is_cut);
}

void restart_all(struct world *world)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(world->cluster, number);
        cluster_sim_start(world->cluster, number);
    }
    run_ms(world, 3000);
    settle(world, 0);
}
