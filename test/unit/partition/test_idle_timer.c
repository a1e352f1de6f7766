/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests an idle shard that is driven only by its timers: partition/shard/idle_timer.c, with
 * retention.c, clock.c and compaction.c.
 */
#include "base/limits.h"
#include "fault/shard_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/shard/internal.h"
#include "record/builder.h"

#define SECOND_NS UINT64_C(1000000000)
#define HOUR_MS   INT64_C(3600000)
#define DAY_MS    (24 * HOUR_MS)
#define DAY_S     UINT64_C(86400)

enum { ORDERS = 0, AUDIT = 2, KEYS = 3, SYNCED = 5 };

/* -- Helpers -- */

static void open_store(struct shard_fixture *life, struct sim_disk *disk, uint32_t mask)
{
    shard_case_open_logs(life, disk, 5, mask);
}

/* Open the logs in @mask on a new disk. */
static void setup(struct shard_fixture *life, uint32_t mask)
{
    open_store(life, sim_disk_create(), mask);
}

static void reopen(struct shard_fixture *life, uint32_t mask)
{
    shard_case_end(life);
    open_store(life, life->disk, mask);
}

/* Append to log @index, @seconds apart. */
static void fill(struct shard_fixture *life, size_t index, int rounds, uint64_t seconds)
{
    for (int round = 0; round < rounds; round++) {
        assert_int_equal(shard_case_append(life, index, 10), PYR_OK);
        assert_int_equal(shard_case_settle(life), PYR_OK);
        (void)shard_case_idle(life, seconds);
    }
}

/* Set the retention time and maximum segment age of log @index. */
static struct partition *set_age_limits(struct shard_fixture *life,
                                        size_t index,
                                        int64_t keep_ms,
                                        int64_t age_ms)
{
    struct partition *log = life->logs[index];
    log->options.retention_ms = (uint64_t)keep_ms;
    log->options.segment_age_ms = (uint64_t)age_ms;
    segment_log_configure(log->segments, (int64_t)log->options.segment_bytes, age_ms, false);
    shard_check_soon(life->shard);
    return log;
}

/* -- Expiry -- */

/* Retention applies even without appends. */
TEST(idle, lets_records_expire)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    struct partition *log = set_age_limits(&life, ORDERS, DAY_MS, 0);
    fill(&life, ORDERS, 40, 2);
    size_t segments = segment_log_segments(log->segments);
    int64_t end = log->offset_end;
    CHECK(segments > 3);

    (void)shard_case_idle(&life, 86000);
    CHECK_INT(log->offset_start, 0);
    CHECK_INT(log->offset_end, end);
    int turns = shard_case_idle(&life, 1000);

    CHECK_INT(segment_log_segments(log->segments), 1); /* The newest stays. */
    CHECK_INT(log->checkpoint.durable.start, log->offset_start);
    CHECK(log->offset_start > 300);
    /* At most one clock record per deleted segment. */
    CHECK(log->offset_end - end <= (int64_t)segments);
    CHECK(turns < 2000);
    shard_case_destroy(&life);
    CHECK_INT(life.allocations_live, 0);
}

/* A record can be up to a second younger than the preceding clock record, which must not shorten
 * its retention. */
TEST(idle, lets_no_record_expire_early)
{
    enum { ROUNDS = 300, KEEP_MS = 3000 };
    struct shard_fixture life;
    int64_t ends[ROUNDS];
    int64_t times_ms[ROUNDS];
    int gone = 0;
    setup(&life, 1U << ORDERS);
    struct partition *log = set_age_limits(&life, ORDERS, KEEP_MS, 0);

    for (int round = 0; round < ROUNDS; round++) {
        times_ms[round] = io_now_wall_ms(life.io);
        fill(&life, ORDERS, 1, 0);
        ends[round] = log->offset_end;
        for (; gone < round && ends[gone] <= log->offset_start; gone++) {
            CHECK(io_now_wall_ms(life.io) - times_ms[gone] >= KEEP_MS);
        }
        sim_advance(life.sim, SECOND_NS / 8);
    }

    CHECK(gone > ROUNDS / 2);
    shard_case_destroy(&life);
}

/* A quiet log must not grow by a clock record every second just because its shard is busy. */
TEST(idle, writes_no_needless_clock_record)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS | 1U << AUDIT);
    struct partition *log = set_age_limits(&life, ORDERS, DAY_MS, 0);
    fill(&life, ORDERS, 40, 0);
    CHECK(segment_log_segments(log->segments) > 3);
    CHECK(log->clock.newest_ms > 0);
    int64_t end = log->offset_end;

    fill(&life, AUDIT, 100, 1);

    CHECK_INT(log->offset_end, end);
    shard_case_destroy(&life);
}

/* When retention is enabled later, ages count from the first clock record, so an idle log must
 * write one. */
TEST(idle, writes_the_first_clock_record)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    fill(&life, ORDERS, 40, 0);
    CHECK_INT(life.logs[ORDERS]->clock.newest_ms, 0);

    struct partition *log = set_age_limits(&life, ORDERS, DAY_MS, 0);
    (void)shard_case_idle(&life, 10);

    CHECK(log->clock.newest_ms > 0);
    CHECK_INT(log->offset_end, 400);
    CHECK_INT(log->offset_start, 0);
    (void)shard_case_idle(&life, DAY_S + 60);
    CHECK(log->offset_start > 300);
    shard_case_destroy(&life);
}

TEST(idle, notices_a_suspend_within_a_minute)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    struct partition *log = set_age_limits(&life, ORDERS, HOUR_MS, 0);
    fill(&life, ORDERS, 40, 0);
    (void)shard_case_idle(&life, 600);
    CHECK_INT(log->offset_start, 0);

    sim_suspend(life.sim, 3300 * SECOND_NS);
    (void)shard_case_idle(&life, 70);

    CHECK(log->offset_start > 300);
    shard_case_destroy(&life);
}

TEST(idle, lets_nothing_expire_by_a_clock_that_jumps)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    struct partition *log = set_age_limits(&life, ORDERS, DAY_MS, HOUR_MS);
    fill(&life, ORDERS, 40, 0);
    int64_t end = log->offset_end;

    sim_step_wall(life.sim, 3650 * DAY_MS);
    (void)shard_case_idle(&life, 600);

    CHECK_INT(log->offset_start, 0);
    CHECK_INT(log->offset_end, end);
    shard_case_destroy(&life);
}

/* -- Age of segments -- */

/* The active segment rolls once so that it can expire. Further rolls would fill the directory with
 * empty segments. */
TEST(idle, rolls_an_old_segment_once)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    struct partition *log = set_age_limits(&life, ORDERS, DAY_MS, HOUR_MS);
    fill(&life, ORDERS, 1, 2);
    int64_t end = log->offset_end;
    CHECK_INT(segment_log_segments(log->segments), 1);

    (void)shard_case_idle(&life, 3500);
    CHECK_INT(segment_log_segments(log->segments), 1);
    (void)shard_case_idle(&life, 36000);
    CHECK_INT(segment_log_segments(log->segments), 2);
    (void)shard_case_idle(&life, DAY_S);

    CHECK_INT(log->offset_start, end); /* All records are gone. */
    uint64_t entries = log->entry_number;
    int turns = shard_case_idle(&life, 40 * DAY_S);
    CHECK_INT(log->entry_number, entries); /* No more clock records are written. */
    CHECK(turns < 10);
    reopen(&life, 1U << ORDERS);
    log = set_age_limits(&life, ORDERS, DAY_MS, HOUR_MS);
    (void)shard_case_idle(&life, 40 * DAY_S);
    CHECK_INT(log->offset_end, end);
    CHECK_INT(segment_log_segments(log->segments), 1);
    shard_case_destroy(&life);
}

/* Append one record of @bytes to @log. */
static void append_one(struct shard_fixture *life, struct partition *log, size_t bytes)
{
    static const uint8_t value[8 << 10];
    struct bytes_mut space;
    assert_int_equal(partition_reserve(log, 16 << 10, &space, &life->error), PYR_OK);
    struct builder builder;
    builder_init(&builder, space);
    struct record record = {.timestamp = 1, .value = {value, bytes}};
    assert_int_equal(builder_add(&builder, &record, nullptr), PYR_OK);
    const struct batch_identity stamp = BATCH_IDENTITY_NONE;
    int64_t offset = 0;
    size_t count = builder_seal(&builder, &stamp).count;
    assert_int_equal(partition_append(log, count, 0, &offset, &life->error), PYR_OK);
    assert_int_equal(shard_case_settle(life), PYR_OK);
}

/* After a restart, a single data record in the last segment must not be mistaken for a clock
 * record, which would never expire. */
TEST(idle, expires_a_single_record_segment)
{
    const size_t bytes[] = {8 << 10, 1};
    for (size_t index = 0; index < 2; index++) {
        struct shard_fixture life;
        setup(&life, 1U << ORDERS);
        struct partition *log = set_age_limits(&life, ORDERS, DAY_MS, HOUR_MS);
        segment_log_configure(log->segments, 4 << 10, HOUR_MS, false);
        append_one(&life, log, 8 << 10);
        append_one(&life, log, 8 << 10);
        append_one(&life, log, bytes[index]);
        int64_t end = log->offset_end;
        CHECK_INT(partition_delete_before(log, end - 1, nullptr), PYR_OK);
        (void)shard_case_idle(&life, 10);
        CHECK_INT(log->checkpoint.durable.start, end - 1);

        reopen(&life, 1U << ORDERS);
        log = set_age_limits(&life, ORDERS, DAY_MS, HOUR_MS);
        CHECK_INT(log->offset_start, end - 1);
        CHECK_INT(segment_log_end(log->segments).segment, end - 1);
        (void)shard_case_idle(&life, 3 * DAY_S);

        CHECK(log->offset_start >= end); /* Only clock records are left. */
        CHECK(log->offset_end <= end + 2);
        CHECK(shard_case_idle(&life, 40 * DAY_S) < 10); /* The shard sleeps. */
        shard_case_destroy(&life);
    }
}

/* -- Compaction -- */

/* An idle shard never fills its WAL, so it must request the checkpoint that compaction needs. */
TEST(idle, compacts)
{
    struct shard_fixture life;
    setup(&life, 1U << KEYS);
    fill(&life, KEYS, 12, 0);
    struct partition *log = life.logs[KEYS];
    log->options.compaction.delete_retention_ms = PYR_FOREVER;
    CHECK(segment_log_segments(log->segments) > 2);
    CHECK_INT(log->compaction.records_dropped, 0);
    CHECK_INT(life.shard->checkpoint.count, 0);

    (void)shard_case_idle(&life, 20);

    CHECK(log->compaction.records_dropped > 0);
    CHECK(!log->compaction.job);
    CHECK_INT(life.shard->checkpoint.count, 1);
    CHECK(shard_case_check(&life, KEYS, false));
    CHECK(shard_case_idle(&life, DAY_S) < 10);
    CHECK_INT(life.shard->checkpoint.count, 1);
    shard_case_destroy(&life);
}

/* A reader blocks compaction and sends no notification when it finishes. */
TEST(idle, compacts_when_a_reader_has_gone)
{
    struct shard_fixture life;
    setup(&life, 1U << KEYS);
    fill(&life, KEYS, 12, 0);
    reopen(&life, 1U << KEYS); /* So that no file is open yet. */
    struct partition *log = life.logs[KEYS];
    struct segment_view view;
    CHECK_INT(segment_log_view(log->segments, 0, &view, nullptr), PYR_OK);
    (void)shard_case_idle(&life, 20);
    CHECK_INT(log->compaction.records_dropped, 0);
    CHECK(log->compaction.job != nullptr);

    segment_log_view_release(log->segments, &view);
    (void)shard_case_idle(&life, 20);

    CHECK(log->compaction.records_dropped > 0);
    CHECK(!log->compaction.job);
    shard_case_destroy(&life);
}

/* -- Checkpoints, flushes and sleeping -- */

TEST(idle, retries_a_failed_checkpoint)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    fill(&life, ORDERS, 4, 3);
    shard_checkpoint_request(life.shard);
    shard_case_run(&life, 100);
    (void)shard_case_idle(&life, 10);
    CHECK_INT(life.shard->checkpoint.count, 1);
    shard_checkpoint_request(life.shard);
    io_testing_fail_allocation(life.io, 1);
    shard_step(life.shard);
    io_testing_fail_allocation(life.io, 0);
    CHECK(life.shard->checkpoint.retry_ns > 0);

    (void)shard_case_idle(&life, 5);

    CHECK_INT(life.shard->checkpoint.count, 2);
    shard_case_destroy(&life);
}

/* A maintenance check between a checkpoint's failure and its retry time must not cancel the retry
 * timer. */
TEST(idle, retries_a_checkpoint_that_failed_before_a_check)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    fill(&life, ORDERS, 4, 3);
    shard_checkpoint_request(life.shard);
    CHECK_INT(shard_case_settle(&life), PYR_OK);
    (void)shard_case_idle(&life, 10);
    CHECK_INT(life.shard->checkpoint.count, 1);
    shard_step(life.shard); /* Runs a maintenance check. */
    sim_advance(life.sim, SECOND_NS - SECOND_NS / 20);
    shard_checkpoint_request(life.shard);
    io_testing_fail_allocation(life.io, 1);
    shard_step(life.shard);
    io_testing_fail_allocation(life.io, 0);
    CHECK(life.shard->checkpoint.retry_ns > life.shard->check_due_ns);

    (void)shard_case_idle(&life, 5);

    CHECK_INT(life.shard->checkpoint.count, 2);
    CHECK(shard_case_idle(&life, DAY_S) < 10);
    shard_case_destroy(&life);
}

/* Fails each allocation of a checkpoint in turn, including those of its flush. */
TEST(idle, checkpoints_despite_allocation_failures)
{
    for (uint64_t nth = 1; nth <= 32; nth++) {
        struct shard_fixture life;
        setup(&life, 1U << ORDERS);
        life.shard->options.buffer_time_ns = 60 * SECOND_NS;
        fill(&life, ORDERS, 1, 3);
        CHECK_INT(life.logs[ORDERS]->offset_written, 0);
        CHECK_INT(life.shard->checkpoint.count, 0);
        shard_step(life.shard); /* Runs a maintenance check. */
        sim_advance(life.sim, SECOND_NS - SECOND_NS / 20);
        shard_checkpoint_request(life.shard);
        io_testing_fail_allocation(life.io, nth);
        shard_step(life.shard);

        (void)shard_case_idle(&life, 10);

        CHECK(life.shard->checkpoint.count >= 1);
        CHECK_INT(life.logs[ORDERS]->offset_synced, 10);
        io_testing_fail_allocation(life.io, 0);
        shard_case_destroy(&life);
    }
}

/* A flush that runs out of memory after its timer fired must be retried without another append. */
TEST(idle, flushes_despite_allocation_failures)
{
    for (uint64_t nth = 1; nth <= 32; nth++) {
        struct shard_fixture life;
        setup(&life, 1U << ORDERS);
        life.shard->options.buffer_time_ns = 10 * SECOND_NS;
        fill(&life, ORDERS, 1, 9);
        struct partition *log = life.logs[ORDERS];
        uint64_t due_ns = log->flush.since_ns + 10 * SECOND_NS;
        io_loop_wait(life.loop, due_ns);
        CHECK_INT(io_now_mono_ns(life.io), due_ns);
        (void)io_loop_dispatch(life.loop);
        CHECK_INT(log->offset_written, 0);
        io_testing_fail_allocation(life.io, nth);
        shard_step(life.shard);

        (void)shard_case_idle(&life, 5);

        CHECK_INT(log->cached.bytes_unwritten, 0);
        CHECK_INT(log->offset_written, 10);
        io_testing_fail_allocation(life.io, 0);
        shard_case_destroy(&life);
    }
}

/* With sync_on_write the appender is blocked, so the shard must retry a failed flush or sync by
 * itself. */
TEST(idle, syncs_despite_allocation_failures)
{
    for (uint64_t nth = 1; nth <= 32; nth++) {
        struct shard_fixture life;
        setup(&life, 1U << SYNCED);
        (void)shard_case_idle(&life, 3);
        struct partition *log = life.logs[SYNCED];
        CHECK_INT(shard_case_append(&life, SYNCED, 10), PYR_OK);
        shard_sync_start(life.shard);
        io_testing_fail_allocation(life.io, nth);

        (void)shard_case_idle(&life, 5);

        CHECK_INT(log->offset_committed, 10);
        CHECK_INT(log->offset_synced, 10);
        io_testing_fail_allocation(life.io, 0);
        shard_case_destroy(&life);
    }
}

/* Each segment needs its own write, and none of them restarts the buffer time. */
TEST(idle, writes_all_segments_within_the_buffer_time)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    life.shard->options.buffer_time_ns = 10 * SECOND_NS;
    for (int round = 0; round < 20; round++) {
        CHECK_INT(shard_case_append(&life, ORDERS, 10), PYR_OK);
    }
    CHECK(life.logs[ORDERS]->offset_written < 200);

    (void)shard_case_idle(&life, 11);

    CHECK(segment_log_segments(life.logs[ORDERS]->segments) > 3);
    CHECK_INT(life.logs[ORDERS]->offset_written, 200);
    shard_case_destroy(&life);
}

/* A large flush that ends at a roll leaves a small remainder at the front of the dirty list. It
 * must not delay the older logs after it. */
TEST(idle, flushes_other_logs_on_time_after_a_roll)
{
    struct shard_fixture life;
    shard_case_init(&life, sim_disk_create(), 5);
    life.mask = 1U << ORDERS | 1U << AUDIT;
    life.cache_bytes_max = 16 << 20;
    life.wal_files_max = 128;
    life.buffer_time_ns = 10 * SECOND_NS;
    assert_int_equal(shard_case_open(&life), PYR_OK);
    struct partition *large = life.logs[ORDERS];
    segment_log_configure(large->segments, 1 << 20, 0, false);
    fill(&life, AUDIT, 1, 8);
    while (large->cached.bytes_unwritten < FLUSH_BYTES_TARGET + FLUSH_BYTES_TARGET / 5) {
        CHECK_INT(shard_case_append(&life, ORDERS, 10), PYR_OK);
        shard_case_tick(&life); /* Lets the WAL make space for the next append. */
        CHECK_INT(large->offset_written, 0);
    }
    CHECK_INT(life.shard->checkpoint.count, 0);

    (void)shard_case_idle(&life, 1);

    CHECK_INT(segment_log_segments(large->segments), 2);
    CHECK_INT(large->offset_written, large->offset_end);
    CHECK_INT(life.logs[AUDIT]->offset_written, 0);
    (void)shard_case_idle(&life, 2);
    CHECK_INT(life.logs[AUDIT]->offset_written, 10);
    CHECK_INT(life.shard->checkpoint.count, 0);
    shard_case_destroy(&life);
}

TEST(idle, checkpoints_an_hour_after_an_append)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    fill(&life, ORDERS, 1, 0);
    const struct partition *log = life.logs[ORDERS];

    (void)shard_case_idle(&life, 3500);
    CHECK(log->checkpoint.durable.end < log->offset_end);
    (void)shard_case_idle(&life, 200);

    CHECK_INT(log->checkpoint.durable.end, log->offset_end);
    shard_case_destroy(&life);
}

TEST(idle, sleeps_when_nothing_is_due)
{
    struct shard_fixture life;
    setup(&life, UINT32_MAX);
    fill(&life, ORDERS, 10, 0);
    fill(&life, KEYS, 10, 0);
    (void)shard_case_idle(&life, DAY_S + 20); /* The tombstones are purged after a day. */

    int turns = shard_case_idle(&life, 10 * DAY_S);

    CHECK(turns <= 2);
    shard_case_destroy(&life);
}

/* A shard that ages its cache uses the second half only while readers need it. */
TEST(idle, uses_the_whole_cache_after_a_miss)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    const struct cache *cache = &life.shard->cache;
    shard_age_cache(life.shard);
    while (cache->evictions < 10) {
        fill(&life, ORDERS, 1, 1);
        CHECK(cache->bytes <= cache->bytes_max / 2);
    }

    CHECK(shard_case_check(&life, ORDERS, false));

    while (cache->evictions < 20) {
        shard_age_cache(life.shard);
        fill(&life, ORDERS, 1, 1);
    }
    CHECK(cache->bytes > cache->bytes_max / 4 * 3);
    shard_case_destroy(&life);
}

/* Releasing a WAL buffer that holds an append would lose the append. */
TEST(idle, releases_only_unused_buffers)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS);
    for (int round = 0; round < 3; round++) {
        CHECK_INT(shard_case_append(&life, ORDERS, 10), PYR_OK);
        CHECK(!shard_release_buffers(life.shard));
        CHECK_INT(shard_case_settle(&life), PYR_OK);
        (void)shard_case_idle(&life, 2);
        CHECK(shard_release_buffers(life.shard));
    }

    shard_case_crash(&life);
    open_store(&life, life.disk, 1U << ORDERS);

    CHECK_INT(life.logs[ORDERS]->offset_end, 30);
    CHECK(shard_case_check(&life, ORDERS, false));
    shard_case_destroy(&life);
}

TEST(idle, removes_a_log_deleted_before_startup)
{
    struct shard_fixture life;
    setup(&life, 1U << ORDERS | 1U << AUDIT);
    fill(&life, ORDERS, 4, 0);
    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < 1000; turn++) {
        err = shard_partition_delete(life.shard, shard_case_name(ORDERS), nullptr);
        shard_case_tick(&life);
    }
    CHECK_INT(err, PYR_OK);
    shard_partition_release(life.logs[ORDERS]);
    reopen(&life, 0);
    CHECK_INT(shard_partitions_deleted(life.shard), 1);

    (void)shard_case_idle(&life, 3600 + 60);

    CHECK_INT(shard_partitions_deleted(life.shard), 0);
    shard_case_destroy(&life);
}
