/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that everything expires on time across downtime, suspends and steps of the wall clock. Each
 * case creates one of everything that lives for a week, and checks it on days 6 and 8.
 *
 * Covers io/expiry_clock.c, partition/cleanup/clock_file.c and node/peer/cluster_clock.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "group/host/coordinator.h"
#include "io/expiry_clock.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "sim/cluster/client.h"
#include "table/host/table.h"
#include "txn/host/coordinator.h"

#define HOUR_MS       INT64_C(3600000)
#define DAY_MS        (24 * HOUR_MS)
#define WEEK_MS       (7 * DAY_MS)
#define YEAR_MS       (365 * DAY_MS)
#define SINCE_1970_MS (56 * YEAR_MS)

#define EVERYTHING "record overwritten-value key produced-key offsets txn-id deleted-topic "

/* -- The machines -- */

static struct {
    struct cluster_sim *cluster;
    int32_t nodes;
    uint8_t request;
    char name[16]; /* Of a group and a transactional id that belong to partition 0. */
    int expired_group_count;
    int gap_count;    /* How often clock_advanced was logged. */
    int denial_count; /* How often clock_stepped has said that no data has aged. */
} site;

static void count_events(void *, int32_t, const char *event, const char *text)
{
    site.expired_group_count += strcmp(event, "group_expired") == 0 && strstr(text, site.name);
    site.gap_count += strcmp(event, "clock_advanced") == 0;
    site.denial_count += strcmp(event, "clock_stepped") == 0 && strstr(text, "does not count");
}

static void run_seconds(uint64_t seconds)
{
    cluster_sim_run(site.cluster, seconds * NS_PER_S);
}

static struct io *io_on(int32_t number)
{
    return cluster_sim_broker(site.cluster, number, 0)->io;
}

static void step_clocks(int64_t ms)
{
    for (int32_t number = 0; number < site.nodes; number++) {
        cluster_sim_step_clock(site.cluster, number, ms);
    }
    run_seconds(3);
}

static void suspend_all(int64_t ms)
{
    for (int32_t number = 0; number < site.nodes; number++) {
        cluster_sim_suspend(site.cluster, number, (uint64_t)ms * NS_PER_MS);
    }
    run_seconds(3);
}

static void power_off(void)
{
    for (int32_t number = 0; number < site.nodes; number++) {
        cluster_sim_crash(site.cluster, number);
    }
}

static void power_on(void)
{
    cluster_sim_start_nodes(site.cluster, site.nodes);
    run_seconds(4);
}

/* Cut the power, and boot with wall clocks that have moved by @ms. */
static void reboot_after(int64_t ms)
{
    power_off();
    step_clocks(ms);
    power_on();
}

static void site_create(int32_t nodes)
{
    const struct cluster_sim_options options = {.nodes = nodes,
                                                .seed = 1,
                                                .on_log = count_events,
                                                .grace_ns = WEEK_MS * NS_PER_MS};

    site.cluster = cluster_sim_create(&options);
    site.nodes = nodes;
    site.request = 0;
    site.expired_group_count = 0;
    site.gap_count = 0;
    site.denial_count = 0;
}

static void site_open(int32_t nodes, int64_t clock_error_ms)
{
    site_create(nodes);
    step_clocks(clock_error_ms);
    power_on();
}

/* -- The things that expire -- */

static struct hosted_partition *leader_of(const char *topic)
{
    struct log_id log;
    int32_t leader = 0;

    CHECK(ask_partition(site.cluster, 0, topic, &log, &leader));
    return hosted_find(cluster_sim_broker(site.cluster, leader, 0), &log);
}

static int32_t node_of(const struct hosted_partition *hosted)
{
    return hosted->broker->node->self.node.value - 1;
}

static void create_topic(const char *name, struct sim_settings settings)
{
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{++site.request}},
                                                      .name = ask_text(name),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};

    sim_put_settings(&create, settings);
    CHECK_INT(ask_topic_change(site.cluster, site.nodes, &create), PYR_OK);
}

/* Produce a record with a TTL of a week, as a new producer on the leader's machine. It arrives
 * just as all machines resume from a suspend of @suspend_ms. */
static void produce_on_resume(const char *topic, int64_t suspend_ms)
{
    const struct hosted_partition *hosted = leader_of(topic);
    const struct record_header ttl = {ask_text(RECORD_TTL_HEADER), ask_text("604800000")};
    const struct record record = {.timestamp = io_now_wall_ms(hosted->broker->io),
                                  .key = ask_text("produced-key"),
                                  .value = ask_text("1"),
                                  .headers = &ttl,
                                  .header_count = 1};
    const struct batch_identity producer = {.producer_id = ask_producer_id(site.cluster, 0),
                                            .epoch = -1};
    uint8_t memory[256];
    struct builder builder;
    struct wire_message response;

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    struct wire_message request = {.kind = WIRE_PRODUCE,
                                   .payload = {memory, builder_seal(&builder, &producer).count},
                                   .as.produce = {.log = hosted->partition->id,
                                                  .acks = ACKS_ALL,
                                                  .timeout_ms = 5000,
                                                  .token = -1,
                                                  .expected_end = -1}};
    for (int32_t number = 0; suspend_ms > 0 && number < site.nodes; number++) {
        cluster_sim_suspend(site.cluster, number, (uint64_t)suspend_ms * NS_PER_MS);
    }
    CHECK(cluster_sim_request(site.cluster, node_of(hosted), &request, 6 * NS_PER_S, &response));
    CHECK_INT(response.as.produce_response.error, PYR_OK);
}

static void produce_to(const char *topic)
{
    produce_on_resume(topic, 0);
}

static void put_key(int64_t ttl_ms)
{
    const struct hosted_partition *hosted = leader_of("table");
    const struct wire_table_change change = {.key = ask_text("key"),
                                             .value = ask_text("1"),
                                             .ttl_ms = ttl_ms};
    struct wire_message response;
    struct wire_message request = {.kind = WIRE_TABLE_WRITE,
                                   .as.table_write = {.log = hosted->partition->id,
                                                      .producer = ask_producer_id(site.cluster, 0),
                                                      .timeout_ms = 5000,
                                                      .changes = &change,
                                                      .change_count = 1}};

    CHECK(cluster_sim_request(site.cluster, node_of(hosted), &request, 6 * NS_PER_S, &response));
    CHECK_INT(response.as.table_write_response.error, PYR_OK);
}

static void on_op_done(struct op *op)
{
    op->done = nullptr;
}

static void ask_coordinator(const char *topic, struct op *op)
{
    const struct hosted_partition *hosted = leader_of(topic);
    struct session session;

    session_init(&session, hosted->broker, "test");
    op->log = hosted->partition->id;
    op->done = on_op_done;
    op->timeout_ms = 900;
    cluster_sim_wake(site.cluster, node_of(hosted));
    service_submit(&session, op);
    run_seconds(1);
    CHECK(!op->done);
    CHECK_INT(op->status, STATUS_OK);
    service_release(op);
    session_deinit(&session);
}

static void use_coordinators(void)
{
    int salt = 0;
    do {
        (void)snprintf(site.name, sizeof site.name, "n%d", salt++);
    } while (offsets_partition(ask_text(site.name), OFFSETS_PARTITIONS) != 0);

    struct wire_group_offset row = {0};
    struct group_op commit = {.op.kind = OP_OFFSETS_COMMIT,
                              .group = ask_text(site.name),
                              .generation = -1,
                              .args.offsets = {.offsets = &row, .offset_count = 1}};
    struct message_op init = {.op.kind = OP_TXN_INIT,
                              .args.txn = {.id = ask_text(site.name),
                                           .producer = -1,
                                           .epoch = -1,
                                           .txn_timeout_ms = 60000}};
    row.topic = cluster_log_topic(&leader_of("events")->partition->id, &row.partition);
    ask_coordinator(OFFSETS_TOPIC, &commit.op);
    ask_coordinator(TXN_TOPIC, &init.op);
}

static void create_everything(void)
{
    create_topic("events", (struct sim_settings){.retention_ms = WEEK_MS});
    create_topic("states", (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                                 .max_compaction_lag_ms = WEEK_MS});
    create_topic("table", (struct sim_settings){.cleanup_policy = TOPIC_CLEANUP_COMPACT,
                                                .table = SIM_TABLE_ON});
    create_topic("deleted", (struct sim_settings){0});
    create_topic(OFFSETS_TOPIC, (struct sim_settings){0});
    create_topic(TXN_TOPIC, (struct sim_settings){0});
    run_seconds(3);
    produce_to("events");
    produce_to("states");
    produce_to("states");
    produce_to("table");
    produce_to("deleted");
    put_key(WEEK_MS);
    use_coordinators();
    CHECK_INT(ask_delete_or_restore(site.cluster, site.nodes, WIRE_TOPIC_DELETE, "deleted",
                                    ++site.request),
              PYR_OK);
    run_seconds(2);
}

static bool has_key(const char *key)
{
    return kv_engine_get(&table_of(leader_of("table"))->engine, ask_text(key)) != nullptr;
}

static int64_t table_record_count(void)
{
    return partition_record_bounds(leader_of("table")->partition).end.value;
}

static bool has_offsets(void)
{
    return groups_presence(groups_of(leader_of(OFFSETS_TOPIC)), ask_text(site.name)).exists;
}

static uint32_t producer_count(void)
{
    return leader_of("states")->replica->state.producers.table.producer_count;
}

/* Wait for the periodic checks, and list what has not expired. */
static const char *survivors(void)
{
    static char text[sizeof EVERYTHING];

    run_seconds(12);
    (void)snprintf(
        text, sizeof text, "%s%s%s%s%s%s%s",
        leader_of("events")->partition->record_start.value == 0 ? "record " : "",
        leader_of("states")->partition->cleaned.end == 0 ? "overwritten-value " : "",
        has_key("key") ? "key " : "", has_key("produced-key") ? "produced-key " : "",
        has_offsets() ? "offsets " : "",
        txn_host_of(leader_of(TXN_TOPIC))->table.rows.count > 0 ? "txn-id " : "",
        shard_partitions_deleted(leader_of("events")->broker->shard) > 0 ? "deleted-topic " : "");
    return text;
}

/* Let eight days pass through calls of @pass, and destroy the cluster. */
static void check_lives_for_a_week(void (*pass)(int64_t ms))
{
    CHECK_INT(producer_count(), 2);
    for (int day = 2; day <= 6; day += 2) {
        pass(2 * DAY_MS);
    }
    suspend_all(GROUP_RETURN_MS);
    CHECK_TEXT(survivors(), EVERYTHING);
    CHECK_INT(producer_count(), 0);
    CHECK_INT(table_record_count(), 2);
    CHECK_INT(site.expired_group_count, 0);

    pass(2 * DAY_MS);
    suspend_all(GROUP_RETURN_MS);
    CHECK_TEXT(survivors(), "");
    CHECK_INT(table_record_count(), 4); /* Watchers get both tombstones. */
    CHECK_INT(site.expired_group_count, 1);
    cluster_sim_destroy(site.cluster);
}

/* -- Cases -- */

TEST(expiry_clock, counts_downtime)
{
    for (int32_t nodes = 1; nodes <= 3; nodes += 2) {
        site_open(nodes, 0);
        create_everything();
        check_lives_for_a_week(reboot_after);
    }
}

TEST(expiry_clock, deletes_a_new_key_on_time_after_a_weekend)
{
    site_open(1, 0);
    create_everything();
    reboot_after(3 * DAY_MS);
    put_key(5000);
    run_seconds(4);
    CHECK_INT(table_record_count(), 3);
    run_seconds(5);
    CHECK_INT(table_record_count(), 4);
    CHECK_INT(expiry_clock_skew_ms(io_on(0)), 0);
    cluster_sim_destroy(site.cluster);
}

static bool warns_of_clock(void)
{
    return health_last_error(cluster_sim_broker(site.cluster, 0, 0), "clock_behind") != nullptr;
}

/* Let a single node age its data by a year through @pass, and then correct its clock. */
static void check_wrong_year(void (*pass)(int64_t ms))
{
    site_open(1, 0);
    create_everything();
    reboot_after(HOUR_MS);
    CHECK_INT(site.gap_count, 0);
    pass(YEAR_MS);
    run_seconds(12);
    CHECK_INT(site.gap_count, 1);
    CHECK(!warns_of_clock());

    reboot_after(-YEAR_MS);
    run_seconds(12);
    CHECK_INT(site.denial_count, 0);
    CHECK(warns_of_clock());
    reboot_after(0);
    CHECK(!warns_of_clock());
    CHECK_INT(site.gap_count, 1);
    cluster_sim_destroy(site.cluster);
}

TEST(expiry_clock, admits_that_a_wrong_clock_has_aged_the_data)
{
    check_wrong_year(reboot_after);
    check_wrong_year(suspend_all);
}

TEST(expiry_clock, warns_only_if_the_clocks_of_most_nodes_have_gone_back)
{
    site_open(3, 0);
    cluster_sim_step_clock(site.cluster, 0, -DAY_MS);
    run_seconds(30);
    CHECK(!warns_of_clock());

    cluster_sim_step_clock(site.cluster, 1, -DAY_MS);
    run_seconds(30);
    CHECK(warns_of_clock());
    cluster_sim_destroy(site.cluster);
}

TEST(expiry_clock, ignores_ntp_after_a_boot_in_1970)
{
    for (int32_t nodes = 1; nodes <= 3; nodes += 2) {
        site_open(nodes, 0);
        reboot_after(-SINCE_1970_MS);
        create_everything();
        step_clocks(SINCE_1970_MS + 30 * DAY_MS);
        check_lives_for_a_week(suspend_all);
    }
}

TEST(expiry_clock, ignores_a_clock_that_is_first_set_between_two_runs)
{
    site_open(1, -SINCE_1970_MS);
    create_everything();
    reboot_after(SINCE_1970_MS);
    check_lives_for_a_week(reboot_after);
}

static void run_and_boot_in_1970(int64_t ms)
{
    suspend_all(ms);
    reboot_after(-SINCE_1970_MS);
    step_clocks(SINCE_1970_MS + 12 * HOUR_MS);
}

TEST(expiry_clock, counts_the_running_time_without_a_clock_battery)
{
    site_open(1, 0);
    run_and_boot_in_1970(0);
    create_everything();
    check_lives_for_a_week(run_and_boot_in_1970);
}

/* CLK-1 */
TEST(expiry_clock, remembers_a_step_across_restarts)
{
    for (int32_t nodes = 1; nodes <= 3; nodes += 2) {
        site_open(nodes, 0);
        create_everything();
        step_clocks(YEAR_MS);
        check_lives_for_a_week(reboot_after);
    }
}

TEST(expiry_clock, expires_what_was_written_during_a_wrong_step)
{
    site_open(1, 0);
    step_clocks(YEAR_MS);
    create_everything();
    step_clocks(-YEAR_MS);
    check_lives_for_a_week(reboot_after);
}

/* CLK-1 */
TEST(expiry_clock, remembers_a_step_across_runs_with_a_stale_clock)
{
    site_open(1, 0);
    create_everything();
    step_clocks(YEAR_MS);
    reboot_after(-30 * DAY_MS);
    reboot_after(-30 * DAY_MS);
    reboot_after(40 * DAY_MS);
    reboot_after(40 * DAY_MS); /* The stale clocks have hidden 20 days of downtime. */
    check_lives_for_a_week(reboot_after);
}

TEST(expiry_clock, tells_a_stale_clock_from_a_corrected_one)
{
    site_open(1, 0);
    step_clocks(YEAR_MS);
    step_clocks(-YEAR_MS);
    reboot_after(-30 * DAY_MS);
    create_everything();
    reboot_after(30 * DAY_MS);
    check_lives_for_a_week(reboot_after);
}

TEST(expiry_clock, ignores_the_return_to_its_first_setting)
{
    site_open(1, 0);
    step_clocks(YEAR_MS);
    step_clocks(-YEAR_MS - 30 * DAY_MS);
    create_everything();
    reboot_after(30 * DAY_MS);
    check_lives_for_a_week(reboot_after);
}

TEST(expiry_clock, counts_downtime_after_a_boot_in_the_future_is_corrected)
{
    for (int32_t nodes = 1; nodes <= 3; nodes += 2) {
        site_open(nodes, YEAR_MS);
        create_everything();
        step_clocks(-YEAR_MS);
        check_lives_for_a_week(reboot_after);
    }
}

TEST(expiry_clock, ignores_the_return_from_a_small_step_back)
{
    site_open(1, 0);
    step_clocks(DAY_MS);
    int64_t before_ms = expiry_clock_now_ms(io_on(0));
    step_clocks(-HOUR_MS / 2);
    reboot_after(HOUR_MS / 2 + DAY_MS);
    CHECK_INT((expiry_clock_now_ms(io_on(0)) - before_ms) / 60000, DAY_MS / 60000);
    cluster_sim_destroy(site.cluster);
}

TEST(expiry_clock, counts_no_downtime_if_its_file_is_damaged)
{
    site_open(1, 0);
    create_everything();
    step_clocks(YEAR_MS);
    power_off();
    CHECK(sim_disk_flip(cluster_sim_disk(site.cluster, 0), "/data/pyralog.clock", 20, 1));
    CHECK(sim_disk_flip(cluster_sim_disk(site.cluster, 0), "/data/pyralog.clock.copy", 20, 1));
    power_on();
    check_lives_for_a_week(reboot_after);
}

static void check_clocks_near(int64_t time_ms)
{
    for (int32_t number = 0; number < site.nodes; number++) {
        CHECK(expiry_clock_is_confirmed(io_on(number)));
        CHECK_INT((expiry_clock_now_ms(io_on(number)) - time_ms) / HOUR_MS, 0);
    }
}

TEST(expiry_clock, outvotes_any_node_that_boots_in_the_future)
{
    site_open(3, 0);
    for (int32_t wrong = 0; wrong < site.nodes; wrong++) {
        int64_t before_ms = expiry_clock_now_ms(io_on(0));
        power_off();
        step_clocks(DAY_MS);
        cluster_sim_step_clock(site.cluster, wrong, YEAR_MS);
        power_on();
        check_clocks_near(before_ms + DAY_MS);
    }
    cluster_sim_destroy(site.cluster);
}

/* CLK-2. Each node leads some of the topics, and one is the controller. */
TEST(expiry_clock, outvotes_any_node_that_resumes_in_the_future)
{
    site_open(3, 0);
    create_everything();
    int64_t before_ms = expiry_clock_now_ms(io_on(0));
    for (int32_t wrong = 0; wrong < site.nodes; wrong++) {
        cluster_sim_suspend(site.cluster, wrong, YEAR_MS * NS_PER_MS);
        produce_to("events");
        CHECK_TEXT(survivors(), EVERYTHING);
        check_clocks_near(before_ms);
    }
    check_lives_for_a_week(reboot_after);
}

/* CLK-2 */
TEST(expiry_clock, ignores_a_node_that_resumes_in_the_future_alone)
{
    site_open(3, 0);
    create_everything();
    int32_t wrong = node_of(leader_of("events"));
    cluster_sim_crash(site.cluster, (wrong + 1) % 3);
    cluster_sim_crash(site.cluster, (wrong + 2) % 3);
    cluster_sim_suspend(site.cluster, wrong, YEAR_MS * NS_PER_MS);
    run_seconds(20);
    cluster_sim_start(site.cluster, (wrong + 1) % 3);
    run_seconds(5);
    cluster_sim_start(site.cluster, (wrong + 2) % 3);
    run_seconds(5);
    check_lives_for_a_week(suspend_all);
}

TEST(expiry_clock, keeps_a_record_that_arrives_before_a_jump_is_confirmed)
{
    site_open(3, 0);
    create_topic("events", (struct sim_settings){.retention_ms = WEEK_MS});
    run_seconds(3);
    produce_on_resume("events", YEAR_MS);
    run_seconds(12);
    CHECK_INT(leader_of("events")->partition->record_start.value, 0);
    suspend_all(8 * DAY_MS);
    run_seconds(12);
    CHECK_INT(leader_of("events")->partition->record_start.value, 1);
    cluster_sim_destroy(site.cluster);
}

TEST(expiry_clock, holds_back_a_clock_that_runs_fast)
{
    site_open(3, 0);
    int64_t end_ms = expiry_clock_now_ms(io_on(0)) + 300 * (int64_t)MS_PER_S;
    for (int second = 0; second < 300; second++) {
        cluster_sim_suspend(site.cluster, 0, NS_PER_S / 2);
        run_seconds(1);
    }
    CHECK_INT((expiry_clock_now_ms(io_on(0)) - end_ms) / (2 * CLOCK_LEASE_MS), 0);
    CHECK_INT((expiry_clock_now_ms(io_on(1)) - end_ms) / CLOCK_TOLERANCE_MS, 0);
    cluster_sim_destroy(site.cluster);
}

TEST(expiry_clock, counts_a_node_of_0_4_0_as_one_vote)
{
    site_create(3);
    cluster_sim_set_version(site.cluster, 0, 11);
    power_on();
    create_everything();
    int64_t before_ms = expiry_clock_now_ms(io_on(1));
    suspend_all(DAY_MS);
    check_clocks_near(before_ms + DAY_MS);
    /* That version confirms every jump of its own clock, and records it in the logs it leads. */
    expiry_clock_advance(io_on(0), before_ms + YEAR_MS);
    run_seconds(30);
    for (int32_t number = 1; number < site.nodes; number++) {
        CHECK_INT((expiry_clock_now_ms(io_on(number)) - before_ms) / HOUR_MS, 24);
        cluster_sim_crash(site.cluster, number);
        cluster_sim_cut(site.cluster, 1, 2, true);
        cluster_sim_start(site.cluster, number);
        run_seconds(5);
        cluster_sim_cut(site.cluster, 1, 2, false);
        run_seconds(20);
        CHECK(expiry_clock_is_confirmed(io_on(number)));
        CHECK_INT((expiry_clock_now_ms(io_on(number)) - before_ms) / HOUR_MS, 24);
    }
    cluster_sim_destroy(site.cluster);
}

TEST(expiry_clock, reaches_a_node_with_a_new_disk)
{
    site_open(3, 0);
    int64_t before_ms = expiry_clock_now_ms(io_on(0));
    step_clocks(YEAR_MS);
    power_off();
    cluster_sim_disk_replace(site.cluster, 2);
    power_on();
    check_clocks_near(before_ms);
    cluster_sim_destroy(site.cluster);
}

TEST(expiry_clock, groups_follow_their_setting_and_can_return_after_downtime)
{
    const struct wire_config_change change = {.name = ask_text("offsets.retention.minutes"),
                                              .value = ask_text("43200"),
                                              .action = TOPIC_CONFIG_ACTION_SET};
    struct wire_message alter = {.kind = WIRE_CONFIG_ALTER,
                                 .as.config_alter = {.request = {{99}},
                                                     .timeout_ms = 5000,
                                                     .configs = &change,
                                                     .config_count = 1}};

    site_open(1, 0);
    create_everything();
    CHECK_INT(ask_topic_change(site.cluster, 1, &alter), PYR_OK);
    suspend_all(29 * DAY_MS);
    CHECK_TEXT(survivors(), "offsets ");
    reboot_after(2 * DAY_MS);
    CHECK_TEXT(survivors(), "offsets ");
    suspend_all(GROUP_RETURN_MS);
    CHECK_TEXT(survivors(), "");
    cluster_sim_destroy(site.cluster);
}
