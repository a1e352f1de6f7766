/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that served tables share a node's memory and its shards' time.
 *
 * Covers table/memory.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "record/compress.h"
#include "sim/cluster/client.h"
#include "sim/cluster/internal.h"
#include "table/host/table.h"

enum { NODES = 3, KEY_BYTES_MAX = 1000, MANY_KEYS = 20000 };

/* The first partition of a table. */
struct served {
    struct cluster_sim *cluster;
    struct log_id log;
    uint32_t shard;
    int32_t leader;
};

/* The records of a batch. Keys and values are numbers, padded with zeros. */
struct shape {
    int first;
    int count;
    int key_bytes;
    int value_bytes;
};

static struct budget_totals budget_of(struct cluster_sim *cluster, int32_t number)
{
    return budget_read(cluster_sim_broker(cluster, number, 0)->io);
}

/* Have other state fill the node @number until @free_bytes remain. Return what was charged. */
static int64_t leave_free(struct cluster_sim *cluster, int32_t number, int64_t free_bytes)
{
    int64_t bytes = (int64_t)budget_of(cluster, number).state_bytes_free - free_bytes;

    budget_charge(cluster_sim_broker(cluster, number, 0)->io, ACCOUNT_NODE, MEMORY_OFFSETS, bytes);
    return bytes;
}

static void release(struct cluster_sim *cluster, int32_t number, int64_t bytes)
{
    budget_charge(cluster_sim_broker(cluster, number, 0)->io, ACCOUNT_NODE, MEMORY_OFFSETS, -bytes);
}

static void ignore_response(void *, const struct wire_message *)
{
}

static struct cluster_sim *cluster_with(uint64_t memory_bytes)
{
    const struct cluster_sim_options options = {
        .nodes = NODES,
        .seed = 42,
        .link_ns = NS_PER_MS / 5,
        .shards = {1, 2, 3},
        .memory_bytes = {memory_bytes, memory_bytes, memory_bytes},
        .on_response = ignore_response};
    struct cluster_sim *cluster = cluster_sim_create(&options);
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_start(cluster, number);
    }
    cluster_sim_run(cluster, 10 * NS_PER_S);
    return cluster;
}

static struct served create(struct cluster_sim *cluster,
                            const char *name,
                            uint32_t partitions,
                            const char *indexes)
{
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{(uint8_t)name[0]}},
                                                       .name = ask_text(name),
                                                       .partition_count = partitions,
                                                       .timeout_ms = 5000}};
    sim_put_settings(&request, (struct sim_settings){.table = SIM_TABLE_ON,
                                                     .cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                                     .replication_factor = NODES,
                                                     .table_indexes = ask_text(indexes)});
    struct served table = {.cluster = cluster};
    CHECK_INT(ask_topic_change(cluster, NODES, &request), PYR_OK);
    cluster_sim_run(cluster, 4 * NS_PER_S);
    CHECK(ask_partition(cluster, 0, name, &table.log, &table.leader) && table.leader >= 0);
    table.shard =
        view_partition_by_log(service_metadata(cluster_sim_broker(cluster, 0, 0)), &table.log)
            ->shard_key;
    return table;
}

static struct table_host *host_on(const struct served *table, int32_t number)
{
    uint32_t shard = table->shard % cluster_sim_shard_count(table->cluster, number);
    return table_of(hosted_find(cluster_sim_broker(table->cluster, number, shard), &table->log));
}

static struct kv_table_stat stat_on(const struct served *table, int32_t number)
{
    struct kv_table_stat stat;
    kv_table_stat(host_on(table, number)->engine.table, &stat);
    return stat;
}

/* Return a request with one gzip batch, which is valid until the next call. */
static struct wire_message request_of(const struct served *table, struct shape shape)
{
    static uint8_t plain[4 * MIB];
    static uint8_t compressed[sizeof plain];
    static alignas(COMPRESS_WORKSPACE_ALIGNMENT) uint8_t workspace[2 * MIB];
    char key[KEY_BYTES_MAX + 1];
    char value[KEY_BYTES_MAX + 1];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){plain, sizeof plain});
    for (int number = shape.first; number < shape.first + shape.count; number++) {
        (void)snprintf(key, sizeof key, "%0*d", shape.key_bytes, number);
        (void)snprintf(value, sizeof value, "%0*d", shape.value_bytes, number);
        const struct record record = {.timestamp = 1,
                                      .key = ask_text(key),
                                      .value = ask_text(value)};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    const struct bytes batch = {plain, builder_seal(&builder, &BATCH_IDENTITY_NONE).count};
    size_t bytes = compress_copy_batch(BATCH_CODEC_GZIP, batch,
                                       (struct bytes_mut){workspace, sizeof workspace},
                                       (struct bytes_mut){compressed, sizeof compressed});
    CHECK(bytes > 0);
    return (struct wire_message){.kind = WIRE_PRODUCE,
                                 .shard = table->shard,
                                 .payload = {compressed, bytes},
                                 .as.produce = {.log = table->log,
                                                .acks = 1,
                                                .timeout_ms = 5000,
                                                .token = -1,
                                                .expected_end = -1}};
}

static enum pyr_err produce(const struct served *table, struct shape shape)
{
    struct wire_message request = request_of(table, shape);
    struct wire_message response;
    CHECK(cluster_sim_request(table->cluster, table->leader, &request, 10 * NS_PER_S, &response));
    cluster_sim_run(table->cluster, 500 * NS_PER_MS);
    return response.as.produce_response.error;
}

/* Add long keys, from number @count on, until the table is full. Return the new count. */
static int fill(const struct served *table, int count)
{
    while (produce(table, (struct shape){count, 500, KEY_BYTES_MAX, 1}) == PYR_OK) {
        count += 500;
        CHECK(count < 50000);
    }
    return count;
}

TEST(table_sharing, a_full_table_still_takes_overwrites_and_leaves_its_owner_some_memory)
{
    struct cluster_sim *cluster = cluster_with(64 * MIB);
    const struct served large = create(cluster, "large", 1, "");
    int count = fill(&large, 0);
    struct budget_account account;
    CHECK(count >= 8000);
    for (int32_t number = 0; number < NODES; number++) {
        CHECK(budget_read_accounts(cluster_sim_broker(cluster, number, 0)->io, &account, 1) == 1);
        CHECK(account.uses[MEMORY_PARTITIONS] > 0); /* It is the topic's owner. */
        CHECK_INT(account.uses[MEMORY_TABLES], stat_on(&large, number).bytes);
    }
    for (int first = 0; first < 3000; first += 1000) { /* TBL-5 */
        CHECK_INT(produce(&large, (struct shape){first, 1000, KEY_BYTES_MAX, 2}), PYR_OK);
        CHECK(fill(&large, count) <= count + 500); /* The overwrites have not raised the limit. */
    }
    /* The owner can still add producers. */
    CHECK(budget_available(host_on(&large, large.leader)->memory.io, account.id, MEMORY_PRODUCERS) >
          0);
    cluster_sim_destroy(cluster);
}

TEST(table_sharing, empty_partitions_stay_within_the_budget)
{
    struct cluster_sim *cluster = cluster_with(64 * MIB);
    int64_t charged = leave_free(cluster, 0, 2 * MIB);
    (void)create(cluster, "empty", 12, "");
    uint64_t bytes = budget_of(cluster, 0).uses[MEMORY_TABLES];
    CHECK(bytes > 0 && bytes < 2 * MIB);
    release(cluster, 0, charged);
    cluster_sim_run(cluster, 3 * NS_PER_S);
    CHECK(budget_of(cluster, 0).uses[MEMORY_TABLES] > bytes);
    cluster_sim_destroy(cluster);
}

TEST(table_sharing, keys_displace_the_cached_values_of_an_idle_table)
{
    struct cluster_sim *cluster = cluster_with(64 * MIB);
    const struct served values = create(cluster, "values", 1, "");
    const struct served keys = create(cluster, "keys", 1, "");
    for (int first = 0; first < 9000; first += 1500) {
        CHECK_INT(produce(&values, (struct shape){first, 1500, 4, 1000}), PYR_OK);
    }
    CHECK_INT(stat_on(&values, 0).values_on_disk, 0);
    CHECK(fill(&keys, 0) >= 8000);
    CHECK(budget_of(cluster, keys.leader).state_bytes_free > 0);
    CHECK(stat_on(&values, values.leader).values_on_disk > 4500);

    /* The smaller table still takes new keys, and reads its values from compressed batches. */
    CHECK_INT(produce(&values, (struct shape){9000, 500, 4, 1000}), PYR_OK);
    const struct wire_table_key wanted[] = {{ask_text("0007")}, {ask_text("2007")}};
    struct wire_message response;
    struct wire_message request = {
        .kind = WIRE_TABLE_READ,
        .shard = values.shard,
        .as.table_read = {.query = {.log = values.log, .timeout_ms = 2000},
                          .keys = wanted,
                          .key_count = 2}};
    CHECK(cluster_sim_request(cluster, values.leader, &request, 10 * NS_PER_S, &response));
    CHECK_INT(response.as.table_entries.row_count, 2);
    CHECK(memcmp(response.as.table_entries.rows[1].value.data + 996, "2007", 4) == 0);
    CHECK_INT(stat_on(&values, values.leader).misses, 2);
    cluster_sim_destroy(cluster);
}

TEST(table_sharing, an_idle_table_evicts_its_values_when_requests_need_the_memory)
{
    struct cluster_sim *cluster = cluster_with(64 * MIB);
    const struct served table = create(cluster, "table", 1, "");
    struct io *io = cluster_sim_broker(cluster, 0, 0)->io;
    for (int first = 0; first < 3000; first += 1000) {
        CHECK_INT(produce(&table, (struct shape){first, 1000, 4, 1000}), PYR_OK);
    }
    CHECK_INT(stat_on(&table, 0).values_on_disk, 0);
    int64_t bytes = (int64_t)((56 * MIB) - budget_of(cluster, 0).bytes);
    budget_charge(io, ACCOUNT_NODE, MEMORY_REQUESTS, bytes);
    budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, bytes);
    cluster_sim_run(cluster, NS_PER_S);
    CHECK(stat_on(&table, 0).values_on_disk > 1000);
    budget_charge(io, ACCOUNT_NODE, MEMORY_REQUESTS, -bytes);
    cluster_sim_destroy(cluster);
}

/* TBL-5 */
TEST(table_sharing, a_follower_stalls_only_far_beyond_the_ceiling_for_state)
{
    struct cluster_sim *cluster = cluster_with(64 * MIB);
    const struct served table = create(cluster, "table", 1, "");
    int32_t full = (table.leader + 1) % NODES;
    int32_t overfull = (table.leader + 2) % NODES;
    /* The leader admits the batch before it learns how full the followers are. */
    int64_t full_bytes = leave_free(cluster, full, 0);
    int64_t overfull_bytes = leave_free(cluster, overfull, -7 * (int64_t)MIB);
    CHECK_INT(produce(&table, (struct shape){0, 3000, KEY_BYTES_MAX, 1}), PYR_OK);
    CHECK_INT(host_on(&table, full)->published.version, 3000);
    CHECK_INT(host_on(&table, overfull)->failure.code, PYR_ERR_NO_MEMORY);
    release(cluster, full, full_bytes);
    release(cluster, overfull, overfull_bytes);
    cluster_sim_run(cluster, 3 * NS_PER_S);
    CHECK_INT(stat_on(&table, overfull).keys, 3000);
    cluster_sim_destroy(cluster);
}

static void set_table_mode(const struct served *table, uint8_t mode)
{
    struct wire_message request = {.kind = WIRE_TOPIC_ALTER,
                                   .as.topic_alter = {.request = {{mode}}, .timeout_ms = 5000}};
    sim_put_settings(&request, (struct sim_settings){.table = mode,
                                                     .cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                                     .replication_factor = NODES});

    memcpy(request.as.topic_alter.topic.value, cluster_log_topic(&table->log, &(int32_t){0}).value,
           TOPIC_ID_BYTES);
    CHECK_INT(ask_topic_change(table->cluster, NODES, &request), PYR_OK);
    cluster_sim_run(table->cluster, 3 * NS_PER_S);
}

TEST(table_sharing, a_topic_that_becomes_a_table_stays_within_the_share_of_its_owner)
{
    struct cluster_sim *cluster = cluster_with(64 * MIB);
    const struct served table = create(cluster, "table", 1, "");
    int64_t charged = leave_free(cluster, 0, 2 * MIB);

    set_table_mode(&table, SIM_TABLE_OFF);
    CHECK_INT(produce(&table, (struct shape){0, 3000, KEY_BYTES_MAX, 1}), PYR_OK);
    set_table_mode(&table, SIM_TABLE_ON);
    CHECK_INT(host_on(&table, 0)->failure.code, PYR_ERR_NO_MEMORY);
    CHECK(budget_of(cluster, 0).state_bytes_free > 0);

    release(cluster, 0, charged);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK_INT(stat_on(&table, 0).keys, 3000);
    CHECK(!host_on(&table, 0)->memory.is_unadmitted && !host_on(&table, 0)->is_marked);
    cluster_sim_destroy(cluster);
}

TEST(table_sharing, too_large_a_table_holds_no_memory_before_or_after_a_restart)
{
    struct cluster_sim *cluster = cluster_with(48 * MIB);
    const struct served table = create(cluster, "table", 1, "");

    /* The keys would fit in the memory that a restarted node has for admitted records. */
    set_table_mode(&table, SIM_TABLE_OFF);
    for (int first = 0; first < 7000; first += 1000) {
        CHECK_INT(produce(&table, (struct shape){first, 1000, KEY_BYTES_MAX, 1}), PYR_OK);
    }
    set_table_mode(&table, SIM_TABLE_ON);
    for (int round = 0; round < 2; round++) {
        CHECK_INT(host_on(&table, 0)->failure.code, PYR_ERR_NO_MEMORY);
        CHECK_INT(budget_of(cluster, 0).uses[MEMORY_TABLES], 0);
        cluster_sim_crash(cluster, 0);
        cluster_sim_start(cluster, 0);
        cluster_sim_run(cluster, 5 * NS_PER_S);
    }
    cluster_sim_destroy(cluster);
}

/* Send a batch of MANY_KEYS, and run until the leader has applied a part of it. */
static void start_large_batch(const struct served *table)
{
    struct wire_message request = request_of(table, (struct shape){0, MANY_KEYS, 8, 60});
    request.correlation = CLUSTER_SIM_POSTED;
    cluster_sim_post(table->cluster, table->leader, &request);
    for (int round = 0; stat_on(table, table->leader).keys == 0; round++) {
        CHECK(round < 1000000);
        CHECK(cluster_sim_step(table->cluster, UINT64_MAX));
    }
    CHECK(stat_on(table, table->leader).keys < MANY_KEYS / 2);
}

/* TBL-1 */
TEST(table_sharing, a_large_batch_is_applied_in_slices_and_published_at_once)
{
    struct cluster_sim *cluster = cluster_with(256 * MIB);
    const struct served table = create(cluster, "table", 1, "v:bytes:52:8");
    int32_t follower = (table.leader + 1) % NODES;
    start_large_batch(&table);
    for (int round = 0; stat_on(&table, follower).visible_end == 0; round++) {
        uint64_t before = stat_on(&table, follower).keys;
        CHECK(cluster_sim_step(cluster, UINT64_MAX));
        int64_t visible_end = stat_on(&table, table.leader).visible_end;
        CHECK(round < 1000000 && (visible_end == 0 || visible_end == MANY_KEYS));
        CHECK(stat_on(&table, follower).keys - before < MANY_KEYS / 2);
    }
    CHECK_INT(stat_on(&table, follower).visible_end, MANY_KEYS);
    cluster_sim_destroy(cluster);
}

/* TBL-2 */
TEST(table_sharing, a_partly_applied_batch_is_discarded_if_it_times_out_or_the_leader_changes)
{
    struct cluster_sim *cluster = cluster_with(256 * MIB);
    struct served table = create(cluster, "table", 1, "v:bytes:52:8");
    int32_t deposed = table.leader;
    start_large_batch(&table);
    host_on(&table, deposed)->hosted->writes.awaiting_space.first->deadline_ns = 0;
    cluster_sim_run(cluster, NS_PER_S);
    CHECK_INT(stat_on(&table, deposed).keys, 0);

    start_large_batch(&table);
    cluster_sim_pause(cluster, deposed, true);
    cluster_sim_run(cluster, 4 * NS_PER_S);
    CHECK(ask_partition(cluster, (deposed + 1) % NODES, "table", &table.log, &table.leader));
    CHECK_INT(produce(&table, (struct shape){MANY_KEYS, 100, 8, 60}), PYR_OK);
    cluster_sim_pause(cluster, deposed, false);
    cluster_sim_run(cluster, 2 * NS_PER_S);
    CHECK_INT(stat_on(&table, deposed).keys, 100);
    cluster_sim_destroy(cluster);
}
