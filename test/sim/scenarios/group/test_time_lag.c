/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests consumer lag in time (group/host/time_lag.c), on one node and on three.
 */
#include "base/time_units.h"
#include "group/group_limits.h"
#include "lib/case.h"
#include "node/internal.h"
#include "sim/cluster/client.h"
#include "sim/cluster/group_clients.h"

enum { RETENTION_S = 20 };

struct lag_case {
    struct cluster_sim *cluster;
    int32_t nodes;
    struct log_id log;
    int32_t leader;
};

static struct lag_case lag_case_begin(int32_t nodes)
{
    struct lag_case test = {.cluster = cluster_sim_bootstrap(nodes, 1), .nodes = nodes};

    CHECK_INT(ask_create(test.cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(test.cluster, 3 * NS_PER_S);
    CHECK(ask_partition(test.cluster, 0, ASK_TOPIC, &test.log, &test.leader));
    return test;
}

/* Produce a record whose timestamp is @age_s seconds old. */
static void produce_aged(const struct lag_case *test, int64_t age_s)
{
    struct io *io = cluster_sim_broker(test->cluster, test->leader, 0)->io;
    const struct record record = {.timestamp = io_now_wall_ms(io) - (age_s * 1000),
                                  .value = ask_text("a")};
    uint8_t memory[256];
    struct builder builder;
    struct wire_message response;

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
    const struct bytes batch = {memory, builder_seal(&builder, &BATCH_IDENTITY_NONE).count};
    struct wire_message request = {.kind = WIRE_PRODUCE,
                                   .shard = ASK_SHARD,
                                   .payload = batch,
                                   .as.produce = {.log = test->log,
                                                  .acks = 2,
                                                  .timeout_ms = 5000,
                                                  .token = -1,
                                                  .expected_end = -1}};
    CHECK(cluster_sim_request(test->cluster, test->leader, &request, NS_PER_S, &response));
    CHECK_INT(response.as.produce_response.error, PYR_OK);
}

static struct wire_lag_response ask_lag(const struct lag_case *test, int64_t offset)
{
    struct wire_message request = {.kind = WIRE_LAG,
                                   .shard = ASK_SHARD,
                                   .as.lag = {test->log, offset}};
    struct wire_message response;

    CHECK(cluster_sim_request(test->cluster, test->leader, &request, NS_PER_S, &response));
    CHECK_INT(response.as.lag_response.error, PYR_OK);
    return response.as.lag_response;
}

/* Collect the statistics of the coordinator for @seconds, and return the last lag in seconds. */
static uint64_t lag_metric_after(const struct readers *readers, int seconds)
{
    struct cluster_sim *cluster = readers->cluster;
    uint32_t shard = readers->shard % cluster_sim_shard_count(cluster, readers->coordinator);
    uint64_t lag_ns = 0;

    for (int second = 0; second < seconds; second++) {
        struct stats_rows rows = {.group_bytes_max = MIB};
        cluster_sim_run(cluster, NS_PER_S);
        struct broker_shard *broker = cluster_sim_broker(cluster, readers->coordinator, shard);
        cluster_sim_wake(cluster, readers->coordinator);
        CHECK(features_report_shard(broker, &rows) && rows.group_count == 1);
        lag_ns = rows.groups[0].lag_ns;
        stats_rows_deinit(broker->io, &rows);
        cluster_sim_step_shard(cluster, readers->coordinator, shard);
    }
    return lag_ns / NS_PER_S;
}

static void commit_offset(const struct lag_case *test, struct readers *readers, int64_t offset)
{
    struct wire_group_offset row = {.offset = offset};

    memcpy(row.topic.value, test->log.value, LOG_ID_TOPIC_BYTES);
    CHECK_INT(readers_offset(readers, 0), -1); /* This finds the coordinator. */
    readers_store(readers, readers->coordinator, &row, 1);
}

TEST(time_lag, is_the_age_of_the_oldest_unread_record)
{
    static struct readers readers;

    for (int32_t nodes = 1; nodes <= 3; nodes += 2) {
        const struct lag_case test = lag_case_begin(nodes);
        readers_begin(&readers, test.cluster, nodes, "billing");
        produce_aged(&test, 5000);
        produce_aged(&test, 1000);

        commit_offset(&test, &readers, 0);
        uint64_t lag_s = lag_metric_after(&readers, 5);
        CHECK_INT(lag_s / 100, 50);
        CHECK(lag_metric_after(&readers, 3) > lag_s);
        for (int32_t number = 0; number < nodes; number++) {
            cluster_sim_step_clock(test.cluster, number, 2000 * (int64_t)MS_PER_S);
        }
        CHECK_INT(lag_metric_after(&readers, 1) / 100, 70);
        CHECK_INT(ask_lag(&test, 0).age_ms / 100000, 70);
        commit_offset(&test, &readers, 1);
        CHECK_INT(lag_metric_after(&readers, 4) / 100, 30);
        commit_offset(&test, &readers, 2);
        CHECK_INT(lag_metric_after(&readers, 1), 0);
        CHECK_INT(ask_lag(&test, 2).age_ms, 0);
        CHECK_INT(ask_lag(&test, INT64_MAX).age_ms, -1);
        cluster_sim_destroy(test.cluster);
    }
}

/* The topic gets its retention from a default that changes after the record was written. */
TEST(time_lag, shows_retention_coming_by_the_time_of_the_append)
{
    const struct wire_config_change limit = topic_config_pair("log.retention.ms", "20000");

    for (int32_t nodes = 1; nodes <= 3; nodes += 2) {
        const struct lag_case test = lag_case_begin(nodes);
        struct wire_message request = {.kind = WIRE_CONFIG_ALTER,
                                       .as.config_alter = {.configs = &limit, .config_count = 1}};
        produce_aged(&test, 5000);
        cluster_sim_run(test.cluster, 10 * NS_PER_S);
        CHECK_INT(ask_topic_change(test.cluster, nodes, &request), PYR_OK);
        cluster_sim_run(test.cluster, NS_PER_S);
        CHECK(ask_lag(&test, 0).retention_percent < 75);

        int warned_s = 0;
        for (int second = 0; ask_lag(&test, 0).log_start == 0; second++) {
            CHECK(second < RETENTION_S); /* Half of the time passed before the change. */
            warned_s += ask_lag(&test, 0).retention_percent >= 75;
            cluster_sim_run(test.cluster, NS_PER_S);
        }
        CHECK(warned_s >= RETENTION_S / 4 && warned_s <= RETENTION_S / 2);
        CHECK_INT(ask_lag(&test, 0).age_ms, 0);
        cluster_sim_destroy(test.cluster);
    }
}

TEST(time_lag, counts_retention_from_the_record_and_not_the_end_of_its_segment)
{
    const struct wire_config_change limit = topic_config_pair("log.retention.ms", "20000");
    const struct lag_case test = lag_case_begin(1);
    struct wire_message request = {.kind = WIRE_CONFIG_ALTER,
                                   .as.config_alter = {.configs = &limit, .config_count = 1}};

    CHECK_INT(ask_topic_change(test.cluster, 1, &request), PYR_OK);
    cluster_sim_run(test.cluster, 3 * NS_PER_S);
    for (int second = 1; second <= RETENTION_S; second++) {
        produce_aged(&test, 0);
        cluster_sim_run(test.cluster, NS_PER_S);
        if (second > RETENTION_S / 2) {
            CHECK(abs(ask_lag(&test, 0).retention_percent - (100 * second / RETENTION_S)) <= 5);
        }
    }
    cluster_sim_destroy(test.cluster);
}

static void count_known_age(struct op *op)
{
    int *count = op->ctx;

    *count += op->status == STATUS_OK && ((struct message_op *)op)->result.lag_response.age_ms > 0;
}

TEST(time_lag, is_found_for_more_requests_than_may_read_at_once)
{
    const struct lag_case test = lag_case_begin(1);
    int count = 0;

    /* Push the first record out of the write cache, so that its reads have to wait. */
    static char value[200 * KIB];
    memset(value, 'x', sizeof value - 1);
    for (int index = 0; index < 30; index++) {
        CHECK_INT(ask_produce(test.cluster, 0, &test.log, value).error, PYR_OK);
    }
    cluster_sim_wake(test.cluster, 0);
    for (int index = 0; index < 2 * LAG_READS_MAX; index++) {
        struct message_op *call =
            leader_call_create(cluster_sim_broker(test.cluster, 0, 0), OP_LAG, &test.log);
        call->args.lag.log = test.log;
        call->op.timeout_ms = LAG_SEARCH_MS;
        call->op.done = count_known_age;
        call->op.ctx = &count;
        leader_call_start(call);
    }
    cluster_sim_step_shard(test.cluster, 0, 0);
    cluster_sim_run(test.cluster, NS_PER_S);
    CHECK_INT(count, 2 * LAG_READS_MAX);
    cluster_sim_destroy(test.cluster);
}
