/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests consumer lag in time (group/host/time_lag.c) and stalls (group/stall.c), on one node and on
 * three.
 */
#include "assign/consumer_protocol.h"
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
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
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

/* -- Stuck groups -- */

/* A group with at most one member, which commits only when the test says so. */
struct stall_case {
    struct lag_case lag;
    struct readers *readers;
    int32_t generation; /* 0 while the group has no member. */
};

enum { STEP_S = 5, SESSION_S = 20, LIMIT_S = STALL_S_MIN, SLACK_S = 5 * STEP_S };

static struct stall_case stall_case_begin(int32_t nodes, int64_t offset)
{
    static struct readers readers;
    struct stall_case test = {.lag = lag_case_begin(nodes), .readers = &readers};

    readers_begin(&readers, test.lag.cluster, nodes, "billing");
    produce_aged(&test.lag, 5000);
    produce_aged(&test.lag, 5000);
    commit_offset(&test.lag, &readers, offset);
    return test;
}

/* Send a heartbeat, a sync or a leave request for the member. */
static void send_as_member(const struct stall_case *test, enum wire_kind kind)
{
    const struct bytes group = bytes_of_text(test->readers->group);
    struct wire_message request = {.kind = kind};
    struct wire_message response;

    if (kind == WIRE_GROUP_SYNC) {
        request.as.group_sync = (struct wire_group_sync){.log = test->readers->log,
                                                         .group = group,
                                                         .member = ask_text("one"),
                                                         .generation = test->generation,
                                                         .wait_ms = 300};
    } else {
        request.as.group_request = (struct wire_group_request){.log = test->readers->log,
                                                               .group = group,
                                                               .member = ask_text("one"),
                                                               .generation = test->generation};
    }
    CHECK(readers_ask(test->readers, &request, &response));
}

static void join_member(struct stall_case *test, const char *topic, uint32_t rebalance_s)
{
    const struct bytes name = bytes_of_text(topic);
    uint8_t data[128];
    size_t bytes =
        subscription_put(&(struct subscription){.topics = &name, .topic_count = 1}, data);
    const struct wire_group_protocol protocol = {ask_text("range"), {data, bytes}};
    struct wire_message response = {.as.group_join_response.verdict = WIRE_VERDICT_WAIT};

    for (int round = 0; response.as.group_join_response.verdict != WIRE_VERDICT_DONE; round++) {
        struct wire_message request = {.kind = WIRE_GROUP_JOIN,
                                       .as.group_join = {.log = test->readers->log,
                                                         .group = ask_text(test->readers->group),
                                                         .member = ask_text("one"),
                                                         .is_new = true,
                                                         .session_ms = SESSION_S * 1000,
                                                         .rebalance_ms = rebalance_s * 1000,
                                                         .wait_ms = 300,
                                                         .type = ask_text("consumer"),
                                                         .protocols = &protocol,
                                                         .protocol_count = 1}};
        CHECK(round < 100 && readers_ask(test->readers, &request, &response));
    }
    test->generation = response.as.group_join_response.generation;
    send_as_member(test, WIRE_GROUP_SYNC);
}

static void leave_member(struct stall_case *test)
{
    send_as_member(test, WIRE_GROUP_LEAVE);
    test->generation = 0;
}

/* Let @seconds pass, and return the highest number of seconds for which the group was stuck. */
static uint32_t stuck_s_within(const struct stall_case *test, int seconds)
{
    struct readers *readers = test->readers;
    uint32_t stuck_s = 0;

    for (int second = 0; second < seconds; second += STEP_S) {
        struct wire_message request = {
            .kind = WIRE_OFFSETS_FETCH,
            .as.offsets = {.log = readers->log, .group = ask_text(readers->group)}};
        struct wire_message response;
        cluster_sim_run(readers->cluster, (STEP_S - 1) * NS_PER_S);
        (void)lag_metric_after(readers, 1);
        if (test->generation > 0) {
            send_as_member(test, WIRE_GROUP_HEARTBEAT);
        }
        CHECK(readers_ask(readers, &request, &response));
        CHECK_INT(response.as.offsets_response.offset_count, 1);
        stuck_s = MAX(response.as.offsets_response.offsets[0].stuck_s, stuck_s);
    }
    return stuck_s;
}

TEST(stall, lasts_until_the_offset_moves)
{
    struct stall_case test = stall_case_begin(1, 0);

    join_member(&test, ASK_TOPIC, 60);
    CHECK_INT(stuck_s_within(&test, LIMIT_S), 0);
    CHECK(stuck_s_within(&test, SLACK_S) >= LIMIT_S);
    leave_member(&test);
    CHECK(stuck_s_within(&test, 60) >= LIMIT_S + 60);
    commit_offset(&test.lag, test.readers, 1);
    CHECK_INT(stuck_s_within(&test, SLACK_S), 0);
    cluster_sim_destroy(test.lag.cluster);
}

TEST(stall, ends_with_any_reset_of_the_group)
{
    struct stall_case test = stall_case_begin(1, 0);
    struct wire_group_offset row = {.offset = 0};
    struct wire_message request = {.kind = WIRE_OFFSETS_COMMIT,
                                   .as.offsets = {.log = test.readers->log,
                                                  .group = ask_text(test.readers->group),
                                                  .offsets = &row,
                                                  .offset_count = 1}};
    struct wire_message response;

    join_member(&test, ASK_TOPIC, 60);
    CHECK(stuck_s_within(&test, LIMIT_S + SLACK_S) > 0);
    leave_member(&test);
    memcpy(row.topic.value, test.lag.log.value, LOG_ID_TOPIC_BYTES);
    CHECK(readers_ask(test.readers, &request, &response));
    CHECK_INT(stuck_s_within(&test, SLACK_S), 0);
    cluster_sim_destroy(test.lag.cluster);
}

TEST(stall, adds_up_over_runs_but_leaves_out_long_absences)
{
    struct stall_case test = stall_case_begin(3, 0);
    uint32_t stuck_s = 0;

    for (int run = 0; run < 5; run++) {
        CHECK(run > 3 || stuck_s == 0);
        join_member(&test, ASK_TOPIC, 60);
        stuck_s = stuck_s_within(&test, 30);
        leave_member(&test);
        (void)stuck_s_within(&test, STALL_ABSENCE_S_MAX + STEP_S);
    }
    CHECK(stuck_s >= LIMIT_S);
    cluster_sim_destroy(test.lag.cluster);
}

TEST(stall, includes_the_short_absences_of_a_crash_loop)
{
    struct stall_case test = stall_case_begin(1, 0);
    uint32_t stuck_s = 0;

    for (int run = 0; run < 6; run++) {
        CHECK(run > 3 || stuck_s == 0);
        join_member(&test, ASK_TOPIC, 60);
        stuck_s = stuck_s_within(&test, STEP_S);
        leave_member(&test);
        (void)stuck_s_within(&test, 30);
    }
    CHECK(stuck_s >= LIMIT_S);
    cluster_sim_destroy(test.lag.cluster);
}

TEST(stall, is_no_problem_for_a_batch_job_or_an_idle_topic)
{
    struct stall_case test = stall_case_begin(1, 0);

    CHECK_INT(stuck_s_within(&test, LIMIT_S + SLACK_S), 0);
    join_member(&test, ASK_TOPIC, 60);
    CHECK_INT(stuck_s_within(&test, 60), 0);
    commit_offset(&test.lag, test.readers, 2);
    CHECK_INT(stuck_s_within(&test, LIMIT_S + SLACK_S), 0);
    produce_aged(&test.lag, 5000);
    CHECK_INT(stuck_s_within(&test, 60), 0);
    cluster_sim_destroy(test.lag.cluster);
}

TEST(stall, needs_a_subscriber_and_respects_its_poll_interval)
{
    struct stall_case test = stall_case_begin(1, 0);

    join_member(&test, "other", 60);
    CHECK_INT(stuck_s_within(&test, LIMIT_S + SLACK_S), 0);
    leave_member(&test);
    join_member(&test, ASK_TOPIC, 4 * LIMIT_S);
    CHECK_INT(stuck_s_within(&test, (2 * LIMIT_S) - (2 * SLACK_S)), 0);
    CHECK(stuck_s_within(&test, 3 * SLACK_S) >= 2 * LIMIT_S);
    cluster_sim_destroy(test.lag.cluster);
}

/* A consumer skips deleted records without a commit. */
TEST(stall, ends_when_the_waiting_records_are_deleted)
{
    const struct wire_config_change limit = topic_config_pair("log.retention.ms", "1000");
    struct wire_message request = {.kind = WIRE_CONFIG_ALTER,
                                   .as.config_alter = {.configs = &limit, .config_count = 1}};
    struct stall_case test = stall_case_begin(1, 0);

    join_member(&test, ASK_TOPIC, 60);
    CHECK_INT(stuck_s_within(&test, SLACK_S), 0);
    CHECK_INT(ask_topic_change(test.lag.cluster, 1, &request), PYR_OK);
    CHECK_INT(stuck_s_within(&test, LIMIT_S + SLACK_S), 0);
    cluster_sim_destroy(test.lag.cluster);
}
