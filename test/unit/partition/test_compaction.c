/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests when a log is compacted: partition/cleanup/compaction.c and partition/log/cleaned.c, on a
 * simulated disk and clock.
 */
#include <errno.h>

#include "fault/override.h"
#include "fault/shard_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/cleanup/cleanup.h"
#include "partition/cleanup/internal.h"
#include "partition/lifecycle.h"
#include "partition/log/loss_scan.h"
#include "partition/log/reader.h"
#include "partition/shard/internal.h"
#include "record/iterator.h"
#include "segment/internal.h"

#define SECOND_NS UINT64_C(1000000000)
#define HOUR_MS   UINT64_C(3600000)
#define HOUR_S    UINT64_C(3600)
#define NO_KEY    UINT32_MAX

enum {
    LOGS = 4,
    VALUE_BYTES = 1000,
    RECORD_BYTES = VALUE_BYTES + 74, /* With its batch header. */
    SEGMENT_BYTES = 16 << 10, /* Stands for COMPACT_SEGMENT_BYTES_MIN, at a scale of 1:1024. */
};

/* -- Helpers -- */

/* Open @count compacted logs with @settings and the default segment size. */
static void open_logs(struct shard_fixture *life,
                      struct sim_disk *disk,
                      size_t count,
                      struct pyr_compaction settings)
{
    shard_case_init(life, disk, 5);
    life->mask = (1U << count) - 1;
    life->wal_files_max = 64; /* So that the WAL seldom forces a checkpoint. */
    assert_int_equal(shard_case_open(life), PYR_OK);
    life->shard->options.compact_segment_bytes_min = SEGMENT_BYTES;
    for (size_t index = 0; index < count; index++) {
        struct partition_options options = life->logs[index]->options;
        options.is_compacted = true;
        options.compaction = settings;
        options.segment_bytes = SEGMENT_BYTES_DEFAULT;
        partition_update_options(life->logs[index], &options);
    }
}

static struct partition *setup(struct shard_fixture *life, struct pyr_compaction settings)
{
    open_logs(life, sim_disk_create(), 1, settings);
    return life->logs[0];
}

static void teardown(struct shard_fixture *life)
{
    shard_case_destroy(life);
}

/* Append a record for @key, or a tombstone, and return its offset. */
static int64_t put(struct shard_fixture *life,
                   struct partition *log,
                   uint32_t key,
                   bool is_tombstone)
{
    static const uint8_t value[VALUE_BYTES];
    struct bytes_mut space;
    while (partition_reserve(log, (size_t)2 * VALUE_BYTES, &space, &life->error) != PYR_OK) {
        shard_case_tick(life);
    }
    struct builder builder;
    builder_init(&builder, space);
    struct record record = {.timestamp = 1, .key = {(const uint8_t *)&key, sizeof key}};
    if (key == NO_KEY) {
        record.key = (struct bytes){0};
    }
    record.value = is_tombstone ? (struct bytes){0} : (struct bytes){value, sizeof value};
    assert_int_equal(builder_add(&builder, &record, nullptr), PYR_OK);
    const struct batch_identity stamp = BATCH_IDENTITY_NONE;
    size_t count = builder_seal(&builder, &stamp).count;
    int64_t offset = 0;
    while (partition_append(log, count, 0, &offset, &life->error) != PYR_OK) {
        shard_case_tick(life);
    }
    assert_int_equal(shard_case_settle(life), PYR_OK);
    return offset;
}

/* Append one record for each key in [@first, @end), and return the first offset. */
static int64_t put_keys(struct shard_fixture *life,
                        struct partition *log,
                        uint32_t first,
                        uint32_t end)
{
    int64_t offset = put(life, log, first, false);
    for (uint32_t key = first + 1; key < end; key++) {
        (void)put(life, log, key, false);
    }
    return offset;
}

/* Return whether a reader gets the record at @offset, from the cache or from a segment. */
static bool is_readable(struct partition *log, int64_t offset)
{
    struct partition_view view;
    struct cache_cursor cursor = {0};
    struct log_reader reader = {.buffer_bytes_min = 4096};
    CHECK_INT(partition_view_acquire(log, offset, &cursor, &view, nullptr), PYR_OK);
    struct bytes data = view.data;
    if (view.kind == PARTITION_VIEW_SEGMENT) {
        const struct segment_read want = {.offset = offset,
                                          .offset_end = INT64_MAX,
                                          .bytes_max = 1};
        CHECK_INT(log_reader_read(&reader, &view.segment, want, nullptr), PYR_OK);
        data = reader.run.data;
    }
    struct batch_header header;
    bool is_there = data.count > 0 && batch_header_read(data, &header, nullptr) == PYR_OK &&
                    header.base_offset == offset;
    log_reader_deinit(&reader);
    partition_view_release(log, &view);
    return is_there;
}

/* -- When a log is compacted -- */

TEST(compaction, waits_for_the_dirty_ratio)
{
    for (uint32_t percent = 0; percent <= 20; percent += 20) {
        struct shard_fixture life;
        struct partition *log =
            setup(&life, (struct pyr_compaction){.min_cleanable_dirty_ratio = percent / 100.0});
        const struct shard_counters *counters = &life.shard->counters;
        int64_t first = put_keys(&life, log, 0, 120);
        (void)shard_case_idle(&life, 10);
        (void)put_keys(&life, log, 0, 50);
        (void)shard_case_idle(&life, 10);
        CHECK_INT(is_readable(log, first), percent == 0);
        CHECK(percent > 0 || counters->compaction_backlog_bytes > (uint64_t)30 * RECORD_BYTES);

        (void)put_keys(&life, log, 0, 120);
        (void)shard_case_idle(&life, 10);

        CHECK(!is_readable(log, first));
        CHECK(counters->compaction_removed_bytes > (uint64_t)50 * RECORD_BYTES);
        CHECK_INT(log->offset_start, 0);
        teardown(&life);
    }
}

TEST(compaction, waits_for_the_minimum_lag)
{
    struct shard_fixture life;
    struct partition *log = setup(&life, (struct pyr_compaction){.min_compaction_lag_ms = HOUR_MS});
    int64_t first = put_keys(&life, log, 0, 20);
    (void)put_keys(&life, log, 0, 40);

    (void)shard_case_idle(&life, HOUR_S - 10);
    CHECK(is_readable(log, first));
    (void)shard_case_idle(&life, HOUR_S / 2);

    CHECK(!is_readable(log, first));
    CHECK_INT(life.shard->counters.compaction_backlog_bytes, 0);
    teardown(&life);
}

/* A single overwrite, in the active segment of an idle log, is compacted by the maximum lag. */
TEST(compaction, starts_at_the_maximum_lag)
{
    struct shard_fixture life;
    struct partition *log = setup(&life, (struct pyr_compaction){.max_compaction_lag_ms = HOUR_MS});
    int64_t first = put_keys(&life, log, 0, 100);
    (void)shard_case_idle(&life, 10);
    int64_t second = put(&life, log, 0, false);

    (void)shard_case_idle(&life, HOUR_S / 2);
    CHECK(is_readable(log, first));
    (void)shard_case_idle(&life, HOUR_S / 2 + 10);

    CHECK(!is_readable(log, first));
    CHECK(is_readable(log, second));
    CHECK(shard_case_idle(&life, 100 * HOUR_S) < 20); /* The shard sleeps. */
    teardown(&life);
}

/* -- Tombstones -- */

/* The retention time counts from the compaction, and the purge needs no further appends. */
TEST(compaction, retains_tombstones)
{
    const uint64_t retentions[] = {HOUR_MS, PYR_FOREVER};
    for (size_t index = 0; index < 2; index++) {
        struct shard_fixture life;
        const struct pyr_compaction settings = {.delete_retention_ms = retentions[index]};
        struct partition *log = setup(&life, settings);
        int64_t value = put(&life, log, 0, false);
        int64_t tombstone = put(&life, log, 0, true);
        (void)shard_case_idle(&life, 5 * HOUR_S);
        int64_t other = put_keys(&life, log, 1, 40);

        (void)shard_case_idle(&life, HOUR_S - 10);
        CHECK(!is_readable(log, value));
        CHECK(is_readable(log, tombstone));
        (void)shard_case_idle(&life, 30);

        CHECK_INT(is_readable(log, tombstone), retentions[index] == PYR_FOREVER);
        CHECK(is_readable(log, other));
        CHECK(shard_case_idle(&life, 100 * HOUR_S) < 10);
        teardown(&life);
    }
}

TEST(compaction, times_tombstones_across_a_restart)
{
    struct shard_fixture life;
    const struct pyr_compaction settings = {.delete_retention_ms = HOUR_MS / 2};
    struct partition *log = setup(&life, settings);
    int64_t tombstone = put(&life, log, 0, true);
    (void)put_keys(&life, log, 1, 40);
    (void)shard_case_idle(&life, HOUR_S / 4);

    shard_case_end(&life);
    open_logs(&life, life.disk, 1, settings);

    (void)shard_case_idle(&life, 60);
    CHECK(is_readable(life.logs[0], tombstone));
    (void)shard_case_idle(&life, HOUR_S / 2);
    CHECK(!is_readable(life.logs[0], tombstone));
    teardown(&life);
}

/* The second tombstone waits for the timer of the first, and the log then stays idle. */
TEST(compaction, purges_an_untimed_tombstone_after_a_restart)
{
    struct shard_fixture life;
    const struct pyr_compaction settings = {.delete_retention_ms = HOUR_MS / 2};
    struct partition *log = setup(&life, settings);
    (void)put(&life, log, 0, true);
    (void)put_keys(&life, log, 1, 40);
    (void)shard_case_idle(&life, 60);
    int64_t tombstone = put(&life, log, 1, true);
    (void)put_keys(&life, log, 2, 100);
    (void)shard_case_idle(&life, 60);

    shard_case_end(&life);
    open_logs(&life, life.disk, 1, settings);

    CHECK_INT(life.logs[0]->compaction.tombstones_end, tombstone + 1);
    (void)shard_case_idle(&life, HOUR_S + 60);
    CHECK(!is_readable(life.logs[0], tombstone));
    teardown(&life);
}

TEST(compaction, checks_its_settings)
{
    static const struct {
        struct pyr_compaction settings;
        enum pyr_err err;
    } rows[] = {
        {{.min_cleanable_dirty_ratio = 1}, PYR_OK},
        {{.min_cleanable_dirty_ratio = 1.5}, PYR_ERR_INVALID},
        {{.min_cleanable_dirty_ratio = -0.5}, PYR_ERR_INVALID},
        {{.min_compaction_lag_ms = 5}, PYR_OK},
        {{.min_compaction_lag_ms = 5, .max_compaction_lag_ms = 5}, PYR_OK},
        {{.min_compaction_lag_ms = 5, .max_compaction_lag_ms = 4}, PYR_ERR_INVALID},
    };

    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        CHECK_INT(compaction_settings_check(&rows[index].settings, nullptr), rows[index].err);
    }
}

/* -- Failures -- */

/* Make writes to new segment files fail for @seconds, and check that a compaction has failed. */
static void fail_compactions(struct shard_fixture *life, uint64_t seconds)
{
    const struct sim_fault fault = {.kind = SIM_WRITE,
                                    .name = life->logs[0]->name,
                                    .times = UINT64_MAX,
                                    .error = ENOSPC};

    sim_fault_add(life->sim, &fault);
    (void)shard_case_idle(life, seconds);
    sim_faults_clear(life->sim);
    CHECK(life->shard->counters.compaction_errors > 0);
    CHECK(strstr(shard_compaction_error(life->shard), life->logs[0]->name));
}

TEST(compaction, repeats_a_failed_purge_of_tombstones)
{
    struct shard_fixture life;
    struct partition *log = setup(&life, (struct pyr_compaction){.delete_retention_ms = HOUR_MS});
    int64_t tombstone = put(&life, log, 0, true);
    (void)put_keys(&life, log, 1, 40);
    (void)shard_case_idle(&life, HOUR_S - 60);

    fail_compactions(&life, 120);
    CHECK(is_readable(log, tombstone));
    (void)shard_case_idle(&life, 60);

    CHECK(!is_readable(log, tombstone));
    CHECK(shard_case_idle(&life, 100 * HOUR_S) < 10);
    teardown(&life);
}

/* Return a compacted log whose records have no keys, and may now be dropped. */
static struct partition *setup_keyless(struct shard_fixture *life)
{
    struct partition *log = setup(life, (struct pyr_compaction){0});

    for (int count = 0; count < 100; count++) {
        (void)put(life, log, NO_KEY, false);
    }
    (void)shard_case_idle(life, 60);
    CHECK(is_readable(log, 0));
    partition_drop_keyless(log, log->offset_committed);
    shard_check_soon(life->shard);
    return log;
}

TEST(compaction, repeats_a_failed_drop_of_keyless_records)
{
    struct shard_fixture life;
    struct partition *log = setup_keyless(&life);

    fail_compactions(&life, 10);
    CHECK(is_readable(log, 0));
    (void)shard_case_idle(&life, 60);

    CHECK(!is_readable(log, 0));
    teardown(&life);
}

/* An embedded table waits for the poll, and must not wait for a retry as well. */
TEST(compaction, is_not_awaited_right_after_a_failure)
{
    struct shard_fixture life;
    struct partition *log = setup_keyless(&life);

    fail_compactions(&life, 10);

    CHECK(partition_poll_compaction(log, log->offset_end));
    teardown(&life);
}

TEST(compaction, drops_keyless_records_after_a_failure_to_start)
{
    struct shard_fixture life;
    struct partition *log = setup_keyless(&life);

    io_testing_fail_allocation(life.io, 1);
    (void)shard_case_idle(&life, 60);

    CHECK_INT(life.shard->counters.compaction_errors, 0);
    CHECK(!is_readable(log, 0));
    teardown(&life);
}

/* -- Resources -- */

/* With default settings, the files of a log take at most three times its live data plus eight
 * segments of the minimum size, which at full scale is 128 MiB. */
TEST(compaction, bounds_disk_use)
{
    const uint32_t key_counts[] = {10, 400};
    for (size_t index = 0; index < 2; index++) {
        struct shard_fixture life;
        struct partition *log = setup(&life, (struct pyr_compaction){0});
        uint64_t bytes_max =
            UINT64_C(3) * key_counts[index] * RECORD_BYTES + UINT64_C(8) * SEGMENT_BYTES;
        /* Preallocation and the output of a compaction take up to three more segments. */
        uint64_t segment_bytes = key_counts[index] * RECORD_BYTES / COMPACT_SEGMENT_SHARE;
        segment_bytes = segment_bytes > SEGMENT_BYTES ? segment_bytes : SEGMENT_BYTES;
        for (uint32_t count = 0; count < 3000; count++) {
            (void)put(&life, log, count % key_counts[index], false);
            /* The bound needs compaction to keep up, and at this scale each record is 1 MiB. */
            io_loop_wait(life.loop, io_now_mono_ns(life.io) + SECOND_NS / 20000);
            CHECK(segment_log_bytes(log->segments) + 3 * segment_bytes <= bytes_max);
        }
        teardown(&life);
    }
}

/* Even a temporary copy of a segment wears the disk, and needs free space. */
TEST(compaction, writes_nothing_if_all_keys_are_distinct)
{
    struct shard_fixture life;
    struct partition *log = setup(&life, (struct pyr_compaction){0});
    const struct sim_fault fault = {.kind = SIM_WRITE,
                                    .name = ".cleaned",
                                    .times = UINT64_MAX,
                                    .error = ENOSPC};
    sim_fault_add(life.sim, &fault);

    (void)put_keys(&life, log, 0, 120);
    (void)shard_case_idle(&life, 10);

    CHECK_INT(life.shard->counters.compaction_errors, 0);
    CHECK(log->cleaned.end >= 50);
    CHECK_INT(life.shard->counters.compaction_removed_bytes, 0);
    teardown(&life);
}

/* All logs get their turn, and together they keep to the rate. */
TEST(compaction, keeps_to_the_rate_limit)
{
    enum { RATE = 4096 };
    struct shard_fixture life;
    open_logs(&life, sim_disk_create(), LOGS, (struct pyr_compaction){0});
    life.shard->options.compaction_bytes_per_s = RATE;
    const struct shard_counters *counters = &life.shard->counters;
    int64_t firsts[LOGS];
    for (size_t index = 0; index < LOGS; index++) {
        firsts[index] = put_keys(&life, life.logs[index], 0, 10);
        (void)put_keys(&life, life.logs[index], 0, 60);
    }

    (void)shard_case_idle(&life, 20);
    CHECK_INT(life.shard->cleaner.running, COMPACTIONS_MAX);
    CHECK(counters->compaction_work_bytes <=
          (uint64_t)22 * RATE + (uint64_t)COMPACTIONS_MAX * SEGMENT_BYTES);
    (void)shard_case_idle(&life, 300);

    for (size_t index = 0; index < LOGS; index++) {
        CHECK(!is_readable(life.logs[index], firsts[index]));
    }
    teardown(&life);
}

/* The pause that the old rate has earned ends with it. */
TEST(compaction, resumes_when_the_rate_limit_is_lifted)
{
    struct shard_fixture life;
    struct partition *log = setup(&life, (struct pyr_compaction){0});
    shard_set_rates(life.shard, 1, 0);
    int64_t first = put_keys(&life, log, 0, 10);
    (void)put_keys(&life, log, 0, 60);
    (void)shard_case_idle(&life, 20);
    CHECK(is_readable(log, first));

    shard_set_rates(life.shard, 0, 0);
    (void)shard_case_idle(&life, 20);

    CHECK(!is_readable(log, first));
    teardown(&life);
}

static void close_sealed_segments(struct shard_fixture *life, struct partition *log)
{
    for (size_t index = 0; index + 1 < log->segments->count; index++) {
        file_cache_evict(&life->shard->files, log->segments->rows[index]);
    }
}

/* A compaction that has yet to open a segment keeps the log's directory from being renamed. */
TEST(compaction, stops_when_its_log_is_deleted)
{
    for (int steps = 0; steps < 8; steps++) {
        struct shard_fixture life;
        struct partition *log = setup(&life, (struct pyr_compaction){0});
        for (uint32_t count = 0; !log->compaction.job; count++) {
            (void)put(&life, log, count % 10, false);
            close_sealed_segments(&life, log);
        }
        shard_case_run(&life, steps);

        for (int turn = 0; shard_partition_delete(life.shard, log->name, nullptr) != PYR_OK;
             turn++) {
            CHECK(turn < 1000);
            shard_case_tick(&life);
        }

        teardown(&life);
    }
}

/* -- Single decisions -- */

TEST(compaction, limits_the_active_segment)
{
    static const struct {
        uint64_t segment_age_ms;
        uint64_t lag_ms;
        bool is_hurried;
        int64_t age_ms;
    } rows[] = {{5000, 9000, false, 5000}, {9000, 5000, false, 5000}, {0, 100, true, 100}};
    struct shard_fixture life;
    struct partition *log = setup(&life, (struct pyr_compaction){0});
    log->options.segment_bytes = 0;

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        log->options.segment_age_ms = rows[row].segment_age_ms;
        log->options.compaction.max_compaction_lag_ms = rows[row].lag_ms;
        life.shard->cleaner.hurry_end_ns = rows[row].is_hurried ? IO_TIME_NEVER : 0;

        shard_compaction_step(life.shard, true);

        CHECK_INT(log->segment_memory.limits.age_ms, rows[row].age_ms);
        CHECK_INT(log->segment_memory.limits.bytes, SEGMENT_BYTES);
    }
    teardown(&life);
}

/* Return a log with compacted segments, which start with a tombstone that is being timed. */
static struct partition *setup_compacted(struct shard_fixture *life)
{
    struct partition *log = setup(life, (struct pyr_compaction){.delete_retention_ms = HOUR_MS,
                                                                .min_cleanable_dirty_ratio = 1});

    (void)put(life, log, 0, true);
    (void)put_keys(life, log, 1, 20);
    (void)shard_case_idle(life, 60);
    CHECK(log->compaction.retaining_to > 0);
    return log;
}

/* Otherwise a purge would pass uncompacted records, or wait for a time far in the future. */
TEST(compaction, times_tombstones_again_if_its_timer_is_impossible)
{
    for (int is_in_future = 0; is_in_future < 2; is_in_future++) {
        struct shard_fixture life;
        struct partition *log = setup_compacted(&life);
        log->compaction.retaining_to = log->cleaned.end + !is_in_future;
        log->compaction.retaining_since_ms += is_in_future * INT64_C(100) * (int64_t)HOUR_MS;

        shard_compaction_step(life.shard, true);

        CHECK_INT(log->compaction.retaining_to, log->cleaned.end);
        CHECK_INT(log->compaction.retaining_since_ms, partition_now_ms(log));
        CHECK_INT(log->cleaned.purge_wanted, 0);
        teardown(&life);
    }
}

TEST(compaction, does_not_start_for_a_log_that_must_wait)
{
    struct shard_fixture life;
    struct partition *log = setup_compacted(&life);
    struct shard *shard = life.shard;
    (void)put_keys(&life, log, 1, 20);
    CHECK_INT(shard_save(shard, nullptr), PYR_OK);

    log->compaction.is_unfinished = true; /* But the limit has fallen below the compacted part. */
    log->compaction_end = 1;
    shard_compaction_step(shard, true);
    CHECK(!log->compaction.job);
    log->compaction.is_unfinished = false;
    log->compaction_end = 0;

    log->compaction.due_ns = 1; /* But its deletion has begun since. */
    shard->cleaner.has_waiting = log->is_deleting = true;
    shard_compaction_step(shard, false);
    CHECK(!log->compaction.job);
    log->is_deleting = false;

    shard_hurry_compaction(shard); /* But the log rests after its last compaction. */
    log->compaction.rest_ns = IO_TIME_NEVER;
    shard_compaction_step(shard, true);
    CHECK(!log->compaction.job);
    log->compaction.rest_ns = 0;
    shard_compaction_step(shard, true);
    CHECK(log->compaction.job);
    teardown(&life);
}

TEST(compaction, requests_a_checkpoint_in_order_to_drop_keyless_records)
{
    struct shard_fixture life;
    struct partition *log = setup_compacted(&life);
    int64_t first = log->offset_end;
    for (int count = 0; count < 60; count++) {
        (void)put(&life, log, NO_KEY, false);
    }

    partition_drop_keyless(log, log->offset_committed);
    (void)shard_case_idle(&life, 60);

    CHECK(!is_readable(log, first));
    teardown(&life);
}

/* An embedded table would wait forever. */
TEST(compaction, is_not_awaited_while_it_cannot_run)
{
    enum { DELETING, DISK_FULL, SHORTAGE, FAILED, ROWS };

    struct shard_fixture life;
    struct partition *log = setup(&life, (struct pyr_compaction){0});
    log->options.is_compacted = false; /* Only the polls start a compaction. */
    (void)put(&life, log, 0, false);
    log->cleaned.failed_ms = 1; /* Long ago. */
    CHECK(!partition_poll_compaction(log, 1));
    while (!partition_poll_roll(log, 1)) {
        shard_case_tick(&life);
    }
    life.shard->cleaner.running = COMPACTIONS_MAX; /* Other logs take their turn first. */
    CHECK(!partition_poll_compaction(log, 1));
    life.shard->cleaner.running = 0;

    (void)put(&life, log, 0, false);

    for (int row = 0; row < ROWS; row++) {
        log->is_deleting = row == DELETING;
        life.shard->is_disk_full = row == DISK_FULL;
        life.shard->flush.shortage_count = row == SHORTAGE ? UINT32_MAX : 0;
        life.shard->failure.code = row == FAILED ? PYR_ERR_IO : PYR_OK;

        CHECK(partition_poll_compaction(log, 2));
        CHECK(partition_poll_roll(log, 2));
    }
    teardown(&life);
}

TEST(compaction, keeps_a_requested_drop_until_it_is_done_or_canceled)
{
    struct shard_fixture life;
    struct partition *log = setup_compacted(&life);
    struct loss_drop drop = {.permission.offset = log->offset_end - 1}; /* In the active segment. */
    loss_request_drop(log, &drop);
    shard_compaction_step(life.shard, true);
    CHECK(!log->compaction.job);

    drop.permission.offset = 0;
    log->is_compaction_paused = true;
    shard_compaction_step(life.shard, true);
    CHECK(!log->compaction.job && log->cleaned.drop);

    log->is_compaction_paused = false;
    shard_compaction_step(life.shard, true);
    log->is_compaction_paused = true;
    for (int turn = 0; log->compaction.job; turn++) {
        CHECK(turn < 1000);
        shard_case_tick(&life);
    }
    CHECK(log->cleaned.drop);

    log->is_compaction_paused = false;
    shard_compaction_step(life.shard, true);
    CHECK(log->compaction.job);
    loss_request_drop(log, nullptr);
    (void)shard_case_idle(&life, 5);

    CHECK(!log->compaction.job && !drop.is_done);
    teardown(&life);
}

TEST(compaction, starts_only_one_successor_in_a_step)
{
    struct shard_fixture life;
    open_logs(&life, sim_disk_create(), 3, (struct pyr_compaction){0});
    struct shard_cleaner *cleaner = &life.shard->cleaner;
    for (size_t index = 0; index < 3; index++) {
        life.logs[index]->is_compaction_paused = true;
        (void)put_keys(&life, life.logs[index], 1, 20);
    }
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    shard_compaction_step(life.shard, true);
    for (size_t index = 0; index < 3; index++) {
        life.logs[index]->compaction.due_ns = 1 + index;
    }
    cleaner->has_waiting = true;

    /* The budget allows one compaction at a time, and a paused one ends at once. */
    CHECK(OVERRIDE(life.dir.shards, UINT32_MAX));
    shard_compaction_step(life.shard, false);

    CHECK(override_restore(life.logs[1]->compaction.due_ns == 0 &&
                           life.logs[2]->compaction.due_ns > 0));
    teardown(&life);
}
