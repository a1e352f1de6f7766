/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests retention and the log clock: partition/cleanup/retention.c, partition/log/clock.c and
 * partition/cleanup/compaction.c.
 */
#include "base/limits.h"
#include "fault/shard_case.h"
#include "io/by_path.h"
#include "io/expiry_clock.h"
#include "lib/case.h"
#include "partition/log/internal.h"

#define DAY_MS INT64_C(86400000)

static void open_store(struct shard_fixture *life, struct sim_disk *disk)
{
    assert_int_equal(shard_case_begin(life, disk, 5), PYR_OK);
}

/* Append @rounds batches to log 0 and wait until they are flushed. */
static void fill(struct shard_fixture *life, int rounds)
{
    shard_case_fill(life, 0, rounds);
    shard_case_run(life, 60);
}

/* Run the event loop for @seconds of simulated time. */
static void run_for(struct shard_fixture *life, int seconds)
{
    for (int second = 0; second < seconds; second++) {
        sim_advance(life->sim, UINT64_C(1000000000));
        shard_case_run(life, 30);
    }
}

/* Reads fail at once, and the new start offset survives a crash once it is durable. */
TEST(partition_delete_before, removes_whole_segments_after_the_start_is_durable)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    fill(&life, 40);
    size_t segments = segment_log_segments(log->segments);
    CHECK(segments > 3);

    CHECK_INT(partition_delete_before(log, 300, nullptr), PYR_OK);

    struct partition_view view;
    CHECK_INT(partition_view_acquire(log, 299, &(struct cache_cursor){0}, &view, nullptr),
              PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(segment_log_segments(log->segments), segments);
    run_for(&life, 2);
    CHECK_INT(log->checkpoint.durable.start, 300);
    CHECK(segment_log_segments(log->segments) < segments);
    CHECK(shard_case_check(&life, 0, false));
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
    struct shard_fixture after;
    open_store(&after, image);
    CHECK_INT(after.logs[0]->offset_start, 300);
    CHECK(shard_case_check(&after, 0, false));
    shard_case_end(&after);
    shard_case_end(&life);
    sim_disk_destroy(image);
    sim_disk_destroy(disk);
}

/* The oldest files stay, and a later deletion leaves a gap behind them. That is no damage. */
TEST(partition_delete_before, leaves_the_files_of_a_failed_removal_to_the_next_startup)
{
    const struct sim_fault refusal = {.kind = SIM_RENAME, .name = "orders-0"};
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    shard_case_open_logs(&life, disk, 5, 1);
    fill(&life, 30);
    sim_fault_add(life.sim, &refusal);
    for (int64_t start = 100; start <= 200; start += 100) {
        CHECK_INT(partition_delete_before(life.logs[0], start, nullptr), PYR_OK);
        run_for(&life, 2);
    }
    CHECK_INT(sim_fault_count(life.sim), 1);
    CHECK_INT(shard_health(life.shard, nullptr), PYR_OK);
    shard_case_end(&life);

    shard_case_open_logs(&life, disk, 6, 1);
    run_for(&life, 2);

    CHECK_INT(life.report.quarantined, 0);
    CHECK_INT(life.logs[0]->offset_start, 200);
    struct io_entries entries;
    CHECK_INT(io_dir_list(life.io, "/data/orders-0", &entries, nullptr), PYR_OK);
    for (size_t index = 0; index < entries.count; index++) {
        CHECK(!strstr(entries.rows[index].name, "00000000000000000000."));
    }
    io_entries_free(life.io, &entries);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}

TEST(partition_delete_before, refuses_an_offset_past_the_committed_end)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    fill(&life, 1);

    CHECK_INT(partition_delete_before(life.logs[0], 11, nullptr), PYR_ERR_OUT_OF_RANGE);

    CHECK_INT(life.logs[0]->offset_start, 0);
    shard_case_destroy(&life);
}

TEST(retention, by_bytes_removes_the_oldest)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    fill(&life, 40);
    uint64_t bytes = segment_log_bytes(log->segments);
    log->options.retention_bytes = bytes / 2;

    run_for(&life, 3);

    CHECK(log->offset_start > 0);
    CHECK(segment_log_bytes(log->segments) <= bytes / 2 + 2 * log->options.segment_bytes);
    CHECK_INT(log->offset_committed, 400);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}

/* A quiet log's clock has advanced since its segment's last digest entry. Recovery must not take
 * the time from that entry, or the segment would expire early. */
TEST(retention, keeps_segment_age_across_a_restart)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    life.logs[0]->options.retention_ms = (uint64_t)DAY_MS;
    for (int round = 0; round < 3; round++) {
        CHECK_INT(shard_case_append(&life, 0, 1), PYR_OK);
        run_for(&life, 5);
    }
    int64_t clock_ms = segment_log_clock(life.logs[0]->segments);
    CHECK_INT(clock_ms, life.logs[0]->clock.newest_ms);
    shard_case_end(&life);

    open_store(&life, disk);

    CHECK_INT(segment_log_clock(life.logs[0]->segments), clock_ms);
    shard_case_destroy(&life);
}

TEST(clock, that_jumps_by_years_deletes_nothing)
{
    const int64_t steps_ms[] = {3650 * DAY_MS, -3650 * DAY_MS};
    for (size_t index = 0; index < 2; index++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        open_store(&life, disk);
        struct partition *log = life.logs[0];
        log->options.retention_ms = (uint64_t)DAY_MS;
        int64_t before_ms = partition_now_ms(log);

        sim_step_wall(life.sim, steps_ms[index]);
        run_for(&life, 3);

        int64_t after_ms = partition_now_ms(log);
        CHECK(after_ms >= before_ms);
        CHECK(after_ms < before_ms + 60000);
        CHECK_INT(log->offset_start, 0);
        log->options.retention_ms = 0;
        shard_case_destroy(&life);
    }
}

/* CLK-1: the step is saved although the first attempt fails. Only the operator can accept it. */
TEST(clock, ignores_a_step_after_a_restart_until_it_is_accepted)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    shard_case_open_logs(&life, disk, 5, 1);
    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_WRITE, .name = EXPIRY_CLOCK_FILE_NAME});
    sim_step_wall(life.sim, 10 * DAY_MS);
    shard_check_soon(life.shard);
    run_for(&life, 5);
    CHECK_INT(sim_fault_count(life.sim), 1);
    shard_case_crash(&life);

    for (int accepts = 0; accepts < 2; accepts++) {
        shard_case_init(&life, disk, 6);
        life.mask = 1;
        life.shards_wanted = 2;
        life.accepts_clock_step = accepts;
        sim_step_wall(life.sim, (10 * DAY_MS) + 10000);
        CHECK_INT(shard_case_open(&life), PYR_OK);
        CHECK_INT(expiry_clock_skew_ms(life.io) == 0, accepts);
        shard_case_end(&life);
    }
    sim_disk_destroy(disk);
}

/* Small steps, such as NTP makes, are followed. */
TEST(clock, follows_small_steps_and_never_goes_back)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    int64_t first_ms = partition_now_ms(log);

    sim_step_wall(life.sim, 1500);
    run_for(&life, 2);
    int64_t forward_ms = partition_now_ms(log);
    sim_step_wall(life.sim, -1500);
    int64_t backward_ms = partition_now_ms(log);

    CHECK(forward_ms >= first_ms + 3500);
    CHECK(backward_ms >= forward_ms);
    shard_case_destroy(&life);
}

/* The clock record precedes the append, takes no offset, and survives a crash. */
TEST(clock, is_recorded_for_time_retention)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[2];
    log->options.retention_ms = (uint64_t)DAY_MS;
    struct bytes_mut space;

    CHECK_INT(partition_reserve(log, 100, &space, nullptr), PYR_OK);

    partition_unreserve(log);
    CHECK_INT(log->offset_end, 0);
    int64_t stamp_ms = log->clock.newest_ms;
    CHECK(stamp_ms > 0);
    run_for(&life, 1);
    shard_case_crash(&life);
    open_store(&life, disk);
    CHECK_INT(life.logs[2]->clock.newest_ms, stamp_ms);
    shard_case_destroy(&life);
}

/* Segments from before the first clock record have an unknown age and must not count as old. */
TEST(retention, by_time_turned_on_later_deletes_nothing_at_once)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    fill(&life, 40);
    CHECK(segment_log_segments(log->segments) > 2);
    CHECK_INT(log->clock.newest_ms, 0);
    log->options.retention_ms = (uint64_t)DAY_MS;
    fill(&life, 4);

    run_for(&life, 3);

    CHECK(log->clock.newest_ms > 0);
    CHECK_INT(log->offset_start, 0);
    shard_case_destroy(&life);
}

/* Check that the store on @disk opens after a power failure, and that log 0 goes on from @end. */
static void check_after_power_failure(struct sim_disk *disk, uint64_t seed, int64_t end)
{
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_RANDOM, case_seed(seed));
    for (int64_t run = 0; run < 2; run++) {
        struct shard_fixture after;
        open_store(&after, image);
        assert_int_equal(after.logs[0]->offset_end, end + run);
        assert_true(shard_case_check(&after, 0, false));
        assert_int_equal(shard_case_append(&after, 0, 1), PYR_OK);
        assert_int_equal(shard_case_settle(&after), PYR_OK);
        shard_case_end(&after);
    }
    sim_disk_destroy(image);
}

TEST(retention, rolls_and_expires_an_idle_log_without_taking_an_offset)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    log->options.retention_ms = 4000;
    log->options.segment_age_ms = 2000;
    segment_log_configure(log->segments, 0, 2000, false);
    fill(&life, 3);

    for (uint64_t turn = 0; turn < 100; turn++) {
        sim_advance(life.sim, turn % 10 == 0 ? UINT64_C(1000000000) : 0);
        shard_case_tick(&life);
        check_after_power_failure(disk, turn, 30);
    }

    run_for(&life, 3);
    CHECK_INT(log->offset_start, 30);
    CHECK_INT(log->offset_end, 30);
    CHECK_INT(segment_log_bytes(log->segments), 0);
    check_after_power_failure(disk, 1, 30);
    shard_case_destroy(&life);
}

TEST(clock, is_recorded_for_rolling_by_age)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[2];
    log->options.segment_age_ms = (uint64_t)DAY_MS;
    struct bytes_mut space;

    CHECK_INT(partition_reserve(log, 100, &space, nullptr), PYR_OK);

    partition_unreserve(log);
    CHECK(log->clock.newest_ms > 0);
    shard_case_destroy(&life);
}

/* The clock keeps running while retention is off. Otherwise newer segments would look old and
 * expire when it is turned on again. */
TEST(clock, keeps_running_once_started)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[2];
    log->options.retention_ms = (uint64_t)DAY_MS;
    struct bytes_mut space;
    CHECK_INT(partition_reserve(log, 100, &space, nullptr), PYR_OK);
    partition_unreserve(log);
    int64_t stamp_ms = log->clock.newest_ms;
    log->options.retention_ms = 0;
    sim_advance(life.sim, UINT64_C(5000000000));

    CHECK_INT(partition_reserve(log, 100, &space, nullptr), PYR_OK);

    partition_unreserve(log);
    CHECK(log->clock.newest_ms >= stamp_ms + 5000);
    shard_case_destroy(&life);
}

TEST(compaction, skips_logs_that_are_not_compacted)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    fill(&life, 40);

    run_for(&life, 3);

    CHECK(life.logs[0]->compaction.job == nullptr);
    CHECK_INT(life.logs[0]->compaction.records_dropped, 0);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}
