/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests limits.disk, its policy and its forecast: node/data/disk_monitor.c, node/data/disk_survey.c
 * and node/data/disk_trim.c.
 */
#include "lib/case.h"
#include "node/internal.h"
#include "sim/cluster/client.h"
#include "sim/cluster/group_clients.h"
#include "table/host/table.h"

enum { RECORD_BYTES = 64 * 1024, BUDGET_RECORDS = 512, DAY_MS = 24 * 3600 * 1000 };

#define BUDGET_BYTES ((int64_t)BUDGET_RECORDS * RECORD_BYTES)

struct site {
    struct cluster_sim *cluster;
    int32_t nodes;
    uint8_t request;
    uint32_t key;
    uint32_t byte_warnings;
    uint32_t inode_warnings;
    uint32_t failed_snapshots;
};

static void count_warning(void *ctx, int32_t, const char *event, const char *text)
{
    struct site *site = ctx;

    site->byte_warnings += strcmp(event, "disk_low") == 0 || strcmp(event, "disk_full") == 0;
    site->inode_warnings += strcmp(event, "inodes_low") == 0 && strstr(text, "days");
    site->failed_snapshots += strcmp(event, "table_snapshot_failed") == 0;
}

static void run(struct site *site, uint64_t seconds)
{
    cluster_sim_run(site->cluster, seconds * NS_PER_S);
}

static void start(struct site *site, int32_t nodes, uint32_t shards)
{
    *site = (struct site){.nodes = nodes};
    site->cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = nodes,
                                                         .seed = 7,
                                                         .link_ns = 100000,
                                                         .shards = {shards},
                                                         .disk_bytes = GIB,
                                                         .disk_limit_bytes = BUDGET_BYTES,
                                                         .on_log = count_warning,
                                                         .ctx = site});
    cluster_sim_start_nodes(site->cluster, nodes);
    run(site, 10);
}

static void allow_deletion(struct site *site)
{
    const struct wire_config_change change = {.name = ask_text("limits.disk_policy"),
                                              .value = ask_text("delete_oldest")};
    struct wire_message alter = {.kind = WIRE_CONFIG_ALTER,
                                 .as.config_alter = {.request = {{++site->request}},
                                                     .timeout_ms = 5000,
                                                     .configs = &change,
                                                     .config_count = 1}};

    CHECK_INT(ask_topic_change(site->cluster, site->nodes, &alter), PYR_OK);
}

static void create(struct site *site,
                   const char *name,
                   uint32_t partitions,
                   struct sim_settings settings)
{
    struct wire_message request = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{++site->request}},
                                                       .name = ask_text(name),
                                                       .partition_count = partitions,
                                                       .timeout_ms = 5000}};

    sim_put_settings(&request, settings);
    CHECK_INT(ask_topic_change(site->cluster, site->nodes, &request), PYR_OK);
    run(site, 5);
}

static struct hosted_partition *replica_on(struct site *site, int32_t number, const char *log)
{
    uint32_t shard = dir_shard_of(log, cluster_sim_shard_count(site->cluster, number));
    struct hosted_partition *hosted = cluster_sim_broker(site->cluster, number, shard)->all;

    while (strcmp(hosted->name, log) != 0) {
        hosted = hosted->all_next;
    }
    return hosted;
}

static int32_t leader_of(struct site *site, const char *log)
{
    return hosted_leader(replica_on(site, 0, log)).value - 1;
}

static int64_t start_of(struct site *site, const char *log)
{
    return hosted_bounds(replica_on(site, 0, log)).start.value;
}

/* Produce up to @count records with new keys, ten per second, and return the first error. */
static enum pyr_err produce(struct site *site, const char *log, int count)
{
    static const uint8_t value[RECORD_BYTES];
    static uint8_t memory[RECORD_BYTES + 256];
    const struct record record = {.key = {(const uint8_t *)&site->key, sizeof site->key},
                                  .value = {value, sizeof value}};

    for (int index = 0; index < count; index++) {
        struct builder builder;
        site->key++;
        builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
        struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        struct wire_message response;
        struct wire_message request = {.kind = WIRE_PRODUCE,
                                       .shard = dir_shard_key(log),
                                       .payload = {batch.data, batch.count},
                                       .as.produce = {.log = replica_on(site, 0, log)->id,
                                                      .acks = 2,
                                                      .timeout_ms = 5000,
                                                      .token = -1,
                                                      .expected_end = -1}};
        CHECK(cluster_sim_request(site->cluster, leader_of(site, log), &request, 9 * NS_PER_S,
                                  &response));
        TRY(response.as.produce_response.error);
        cluster_sim_run(site->cluster, NS_PER_S / 10);
    }
    return PYR_OK;
}

/* Check that the files of the first node take between three fifths and all of the budget. */
static void check_budget_is_used(struct site *site)
{
    int64_t bytes = 0;
    struct sim_disk *disk = cluster_sim_disk(site->cluster, 0);

    for (size_t index = 0; index < sim_disk_file_count(disk); index++) {
        uint8_t path[PATH_BYTES_MAX];
        bytes += sim_disk_file(disk, index, (struct bytes_mut){path, sizeof path});
    }
    CHECK(bytes > BUDGET_BYTES * 3 / 5 && bytes < BUDGET_BYTES);
}

/* Return the bytes that the node writes for a hundred offset commits, one every two seconds. */
static uint64_t cost_of_commits(struct site *site, struct readers *readers)
{
    uint64_t before = cluster_sim_costs(site->cluster).write_bytes;

    for (int count = 0; count < 100; count++) {
        struct wire_group_offset row = {.topic = readers->topic, .offset = count};
        struct wire_message response;
        struct wire_message request = {.kind = WIRE_OFFSETS_COMMIT,
                                       .shard = readers->shard,
                                       .as.offsets = {.group = ask_text(readers->group),
                                                      .offsets = &row,
                                                      .offset_count = 1,
                                                      .log = readers->log,
                                                      .generation = -1}};
        CHECK(readers_ask(readers, &request, &response));
        CHECK_INT(response.as.outcome.error, PYR_OK);
        run(site, 2);
    }
    return cluster_sim_costs(site->cluster).write_bytes - before;
}

TEST(disk_budget, refuses_by_default_and_rests_while_full)
{
    static struct readers readers;
    struct site site;
    start(&site, 1, 1);
    create(&site, "bulk", 1, (struct sim_settings){0});
    readers_begin(&readers, site.cluster, 1, "idle");
    uint64_t usual_bytes = cost_of_commits(&site, &readers);

    CHECK_INT(produce(&site, "bulk-0", BUDGET_RECORDS), PYR_ERR_DISK_FULL);
    run(&site, 10);
    CHECK(cost_of_commits(&site, &readers) <= usual_bytes);
    CHECK_INT(produce(&site, "bulk-0", 1), PYR_ERR_DISK_FULL);
    CHECK_INT(start_of(&site, "bulk-0"), 0);
    check_budget_is_used(&site);

    allow_deletion(&site);
    run(&site, 5);
    CHECK_INT(produce(&site, "bulk-0", 1), PYR_OK);
    check_budget_is_used(&site);
    cluster_sim_destroy(site.cluster);
}

/* The largest topic that may lose records has the smallest partitions, on two shards. */
static void check_deletes_from_largest_topic(int32_t nodes)
{
    static const char *const wide[] = {"wide-0", "wide-1", "wide-2", "wide-3"};
    struct site site;
    start(&site, nodes, 2);
    allow_deletion(&site);
    create(&site, "state", 1, (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT});
    create(&site, "small", 1, (struct sim_settings){0});
    create(&site, "wide", 4, (struct sim_settings){0});
    CHECK_INT(produce(&site, "state-0", 70), PYR_OK);
    CHECK_INT(produce(&site, "small-0", 32), PYR_OK);
    for (int index = 0; index < 300; index++) {
        CHECK_INT(produce(&site, wide[index % 4], 1), PYR_OK);
    }
    run(&site, 5);

    CHECK_INT(start_of(&site, "state-0"), 0);
    CHECK_INT(start_of(&site, "small-0"), 0);
    for (int index = 0; index < 4; index++) {
        CHECK(start_of(&site, wide[index]) > 0);
    }
    CHECK_INT(site.byte_warnings, 0);
    check_budget_is_used(&site);
    if (nodes == 1) {
        CHECK_INT(produce(&site, "state-0", BUDGET_RECORDS), PYR_ERR_DISK_FULL);
        CHECK_INT(start_of(&site, "state-0"), 0);
    }
    cluster_sim_destroy(site.cluster);
}

TEST(disk_policy, deletes_from_the_largest_topic)
{
    check_deletes_from_largest_topic(1);
}

SLOW_TEST(disk_policy, deletes_on_three_nodes)
{
    check_deletes_from_largest_topic(3);
}

TEST(disk_policy, frees_the_smaller_disk_of_a_follower)
{
    struct site site;
    start(&site, 3, 1);
    allow_deletion(&site);
    create(&site, "bulk", 1, (struct sim_settings){.retention_ms = DAY_MS});
    int32_t follower = (leader_of(&site, "bulk-0") + 1) % 3;
    cluster_sim_fill_disk(site.cluster, follower, 12 * MIB / BLOCK_BYTES);

    CHECK_INT(produce(&site, "bulk-0", 130), PYR_OK);
    run(&site, 5);

    CHECK(start_of(&site, "bulk-0") > 0);
    CHECK_INT(hosted_bounds(replica_on(&site, follower, "bulk-0")).committed.value, 130);
    CHECK_INT(site.byte_warnings, 0);
    cluster_sim_destroy(site.cluster);
}

TEST(disk_policy, keeps_the_newest_records_of_an_idle_topic)
{
    struct site site;
    start(&site, 1, 1);
    allow_deletion(&site);
    create(&site, "idle", 1, (struct sim_settings){0});
    CHECK_INT(produce(&site, "idle-0", 60), PYR_OK);
    /* More logs make the segments smaller, so the next batch of the idle log starts a new one. */
    create(&site, "state", 30, (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT});

    CHECK_INT(produce(&site, "state-0", 1000), PYR_ERR_DISK_FULL);

    CHECK(start_of(&site, "idle-0") > 0 && start_of(&site, "idle-0") < 60);
    cluster_sim_destroy(site.cluster);
}

TEST(disk_policy, deletes_no_more_than_it_must)
{
    struct site site;
    start(&site, 1, 1);
    allow_deletion(&site);
    create(&site, "old", 1, (struct sim_settings){0});
    create(&site, "bulk", 1, (struct sim_settings){0});
    CHECK_INT(produce(&site, "old-0", 160), PYR_OK);
    CHECK_INT(ask_delete_or_restore(site.cluster, 1, WIRE_TOPIC_DELETE, "old", 99), PYR_OK);
    CHECK_INT(produce(&site, "bulk-0", 250), PYR_OK);
    run(&site, 5);
    CHECK_INT(start_of(&site, "bulk-0"), 0);

    /* For half a minute, the file system does not report the space that was freed. */
    for (int step = 0; step < 30000; step++) {
        cluster_sim_fill_disk(site.cluster, 0, 7 * MIB / BLOCK_BYTES);
        cluster_sim_run(site.cluster, NS_PER_MS);
    }
    CHECK(start_of(&site, "bulk-0") > 0 && start_of(&site, "bulk-0") < 100);
    cluster_sim_destroy(site.cluster);
}

TEST(disk_policy, deletes_again_if_another_program_takes_the_freed_space)
{
    struct site site;
    start(&site, 1, 1);
    allow_deletion(&site);
    create(&site, "bulk", 1, (struct sim_settings){0});
    CHECK_INT(produce(&site, "bulk-0", 250), PYR_OK);
    run(&site, 5);
    CHECK_INT(start_of(&site, "bulk-0"), 0);

    for (int step = 0; step < 4000; step++) {
        cluster_sim_fill_disk(site.cluster, 0, 3 * MIB / BLOCK_BYTES);
        cluster_sim_run(site.cluster, NS_PER_MS);
    }
    CHECK(start_of(&site, "bulk-0") > 0);
    CHECK_INT(produce(&site, "bulk-0", 1), PYR_ERR_DISK_FULL);

    run(&site, 5);
    CHECK_INT(produce(&site, "bulk-0", 1), PYR_OK);
    CHECK(start_of(&site, "bulk-0") < 240);
    cluster_sim_destroy(site.cluster);
}

TEST(disk_policy, frees_space_for_the_snapshot_of_a_table)
{
    struct site site;
    start(&site, 1, 1);
    allow_deletion(&site);
    create(&site, "bulk", 1, (struct sim_settings){0});
    create(&site, "table", 1,
           (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT, .table = SIM_TABLE_ON});
    CHECK_INT(produce(&site, "table-0", 64), PYR_OK);
    CHECK_INT(produce(&site, "bulk-0", 300), PYR_OK);
    CHECK(start_of(&site, "bulk-0") > 0);

    /* The next write makes a snapshot due. */
    struct table_host *table = table_of(replica_on(&site, 0, "table-0"));
    table->unsaved_bytes = GIB;
    CHECK_INT(produce(&site, "table-0", 1), PYR_OK);
    run(&site, 5);

    CHECK_INT(site.failed_snapshots, 0);
    CHECK(table->snapshot_bytes > 0);
    CHECK_INT(site.byte_warnings, 0);
    cluster_sim_destroy(site.cluster);
}

/* The node takes a tenth of its budget, runs for some minutes, and is switched off for a day. */
static void live_one_day(struct site *site, uint64_t free_inodes)
{
    sim_disk_set_inodes(cluster_sim_disk(site->cluster, 0), free_inodes, 10000);
    CHECK_INT(produce(site, "bulk-0", BUDGET_RECORDS / 10), PYR_OK);
    run(site, 610);
    cluster_sim_crash(site->cluster, 0);
    cluster_sim_step_clock(site->cluster, 0, DAY_MS);
    cluster_sim_start(site->cluster, 0);
    run(site, 5);
}

TEST(disk_forecast, warns_days_ahead_despite_daily_restarts)
{
    struct site site;
    start(&site, 1, 1);
    create(&site, "bulk", 1, (struct sim_settings){0});
    for (uint64_t day = 1; day <= 4; day++) {
        live_one_day(&site, 8000 - (1000 * day));
        if (day != 3) { /* On that day, the forecast is close to a week. */
            CHECK_INT(site.byte_warnings > 0, day == 4);
        }
        CHECK_INT(site.inode_warnings > 0, day == 4);
    }
    cluster_sim_destroy(site.cluster);
}

TEST(disk_forecast, is_quiet_if_retention_will_apply_in_time)
{
    static const struct sim_settings limits[] = {{.retention_bytes = BUDGET_BYTES / 2},
                                                 {.retention_ms = 4 * (uint64_t)DAY_MS}};

    for (size_t index = 0; index < COUNT_OF(limits); index++) {
        struct site site;
        start(&site, 1, 1);
        create(&site, "bulk", 1, limits[index]);
        for (int day = 1; day <= 5; day++) {
            live_one_day(&site, 8000);
        }
        CHECK_INT(site.byte_warnings + site.inode_warnings, 0);
        cluster_sim_destroy(site.cluster);
    }
}
