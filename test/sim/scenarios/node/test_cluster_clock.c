/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests retention by time across downtime and clock jumps. Covers node/peer/cluster_clock.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/cleanup/cleanup.h"
#include "record/builder.h"
#include "sim/cluster/client.h"

#define DAY_MS INT64_C(86400000)

static struct partition *leader_log(struct cluster_sim *cluster, int32_t *ret_leader)
{
    struct log_id log;
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, ret_leader));
    uint32_t shard = dir_shard_of(ASK_TOPIC "-0", cluster_sim_shard_count(cluster, *ret_leader));
    return hosted_find(cluster_sim_broker(cluster, *ret_leader, shard), &log)->partition;
}

/* Append a record that has the time of node 0. */
static void append(struct cluster_sim *cluster)
{
    uint8_t memory[256];
    struct builder builder;
    struct wire_message response;
    int32_t leader = 0;
    const struct record record = {.timestamp =
                                      io_now_wall_ms(cluster_sim_broker(cluster, 0, 0)->io)};
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
    struct wire_message request = {
        .kind = WIRE_PRODUCE,
        .shard = ASK_SHARD,
        .payload = {memory, builder_seal(&builder, &BATCH_IDENTITY_NONE).count},
        .as.produce = {.log = leader_log(cluster, &leader)->id,
                       .acks = ACKS_ALL,
                       .timeout_ms = 5000,
                       .token = -1,
                       .expected_end = -1}};
    CHECK(cluster_sim_request(cluster, leader, &request, 6 * NS_PER_S, &response));
    CHECK_INT(response.as.produce_response.error, PYR_OK);
}

/* Append a record that expires in a day. Then restart each node with its clock @days ahead. */
static struct cluster_sim *restart_after(int32_t nodes, const int *days)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(nodes, 1);
    struct wire_message create = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.name = ask_text(ASK_TOPIC), .partition_count = 1, .timeout_ms = 5000}};
    sim_put_settings(&create, (struct sim_settings){.retention_ms = DAY_MS});
    CHECK_INT(ask_topic_change(cluster, nodes, &create), PYR_OK);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    append(cluster);
    for (int32_t number = 0; number < nodes; number++) {
        cluster_sim_crash(cluster, number);
        cluster_sim_step_clock(cluster, number, days[number] * DAY_MS);
    }
    cluster_sim_start_nodes(cluster, nodes);
    return cluster;
}

static void check_retention(struct cluster_sim *cluster, int64_t start, uint32_t delayed_count)
{
    int32_t leader = 0;
    cluster_sim_run(cluster, 20 * NS_PER_S);
    const struct partition *log = leader_log(cluster, &leader);
    CHECK_INT(log->record_start.value, start);
    CHECK_INT(shard_retention_delayed_count(log->shard), delayed_count);
}

TEST(cluster_clock, single_node_counts_downtime)
{
    struct cluster_sim *cluster = restart_after(1, (const int[]){10});
    check_retention(cluster, 1, 0);
    cluster_sim_destroy(cluster);
}

TEST(cluster_clock, majority_outvotes_any_node)
{
    for (int wrong = 0; wrong < 3; wrong++) {
        for (int down = 0; down <= 10; down += 10) {
            int days[] = {down, down, down};
            days[wrong] = 10 - down;
            struct cluster_sim *cluster = restart_after(3, days);
            check_retention(cluster, down > 0, 0);
            cluster_sim_destroy(cluster);
        }
    }
}

TEST(cluster_clock, records_from_before_the_agreement_do_not_expire_early)
{
    struct cluster_sim *cluster = restart_after(3, (const int[]){10, 20, 30});
    check_retention(cluster, 0, 1);
    append(cluster);

    cluster_sim_step_clock(cluster, 1, -10 * DAY_MS);
    check_retention(cluster, 0, 0);

    cluster_sim_step_clock(cluster, 0, 2 * DAY_MS);
    cluster_sim_step_clock(cluster, 1, 2 * DAY_MS);
    check_retention(cluster, 2, 0);
    cluster_sim_destroy(cluster);
}
