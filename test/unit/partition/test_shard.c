/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a shard and its logs on a simulated disk: partition/log/append.c, partition/shard/commit.c,
 * partition/log/read.c, partition/shard/flush.c, partition/shard/jobs.c,
 * partition/shard/checkpoint.c, partition/shard/shard.c, partition/open.c, partition/lifecycle.c,
 * partition/recovery/recovery.c and partition/recovery/orphans.c.
 *
 * Records are numbered (fault/shard_case.h) so that wrong ones are detected. Crash tests are in
 * test/fault.
 */
#include <errno.h>

#include "base/limits.h"
#include "base/time_units.h"
#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/collect_stats.h"
#include "partition/shard/internal.h"
#include "partition/shard/shard.h"
#include "record/control.h"
#include "segment/internal.h"

static void open_store(struct shard_fixture *life, struct sim_disk *disk)
{
    enum pyr_err err = shard_case_begin(life, disk, 3);
    if (err != PYR_OK) {
        (void)print_message("# %s\n", life->error.message);
    }
    assert_int_equal(err, PYR_OK);
}

/* PAR-2, PAR-4: data that is not durable is neither committed nor visible to readers. */
TEST(partition_append, commits_only_durable_data)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    struct partition_view view;

    enum pyr_err err = shard_case_append(&life, 0, 5);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(log->offset_end, 5);
    CHECK_INT(log->offset_committed, 0); /* PAR-4 */
    CHECK_INT(partition_view_acquire(log, 0, &(struct cache_cursor){0}, &view, nullptr), PYR_OK);
    CHECK_INT(view.kind, PARTITION_VIEW_NONE); /* PAR-2 */
    CHECK_INT(shard_case_settle(&life), PYR_OK);
    CHECK_INT(log->offset_committed, 5);
    CHECK_INT(partition_view_acquire(log, 0, &(struct cache_cursor){0}, &view, nullptr), PYR_OK);
    CHECK_INT(view.kind, PARTITION_VIEW_CACHE);
    partition_view_release(log, &view);
    shard_case_destroy(&life);
}

/* The data must also become durable within the sync interval. */
TEST(partition_append, commits_from_memory_under_the_policy_batch)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[1];

    enum pyr_err err = shard_case_append(&life, 1, 2);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(log->offset_committed, 2);
    CHECK_INT(log->offset_durable, 0);
    uint64_t begin_ns = io_now_mono_ns(life.io);
    while (log->offset_durable < 2) {
        shard_case_tick(&life);
    }
    CHECK(io_now_mono_ns(life.io) - begin_ns < 4 * log->options.interval_ns);
    shard_case_destroy(&life);
}

/* Reading the counters while WAL writes are queued must not trip an assertion. */
TEST(shard_count, works_while_writes_are_queued)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct wal_counters counters = {.bytes_written = 1};

    for (int tries = 0; tries < 100 && counters.bytes_entries <= counters.bytes_written; tries++) {
        CHECK_INT(shard_case_append(&life, 0, 100), PYR_OK);
        wal_counters(life.shard->wal, &counters);
    }

    CHECK(counters.bytes_entries > counters.bytes_written);
    CHECK(counters.flushes > 0);
    CHECK_INT(shard_case_settle(&life), PYR_OK);
    shard_case_destroy(&life);
}

/* PAR-3: the commit offset never decreases. */
TEST(partition_commit, never_moves_back)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    int64_t committed = 0;

    for (int round = 0; round < 100; round++) {
        CHECK_INT(shard_case_append(&life, 0, 1 + (size_t)round % 4), PYR_OK);
        shard_case_tick(&life);
        CHECK(life.logs[0]->offset_committed >= committed); /* PAR-3 */
        committed = life.logs[0]->offset_committed;
    }

    CHECK(committed > 0);
    shard_case_destroy(&life);
}

/* Also checks that evicted data is read back from the segment. */
TEST(partition_flush, writes_within_the_buffer_time)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    CHECK_INT(shard_case_append(&life, 0, 9), PYR_OK);
    CHECK_INT(log->offset_written, 0);

    shard_case_run(&life, 40);

    CHECK_INT(log->offset_written, 9);
    CHECK_INT(log->cached.bytes_unwritten, 0);
    cache_clear(&life.shard->cache, &log->cached);
    struct partition_view view;
    CHECK_INT(partition_view_acquire(log, 3, &(struct cache_cursor){0}, &view, nullptr), PYR_OK);
    CHECK_INT(view.kind, PARTITION_VIEW_SEGMENT);
    partition_view_release(log, &view);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}

/* The kernel may report a sync's writeback error to a concurrent write, so the sync counts only
 * after that write has finished. */
TEST(partition_flush, defers_a_sync_result_during_a_write)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    struct work *sync = &life.shard->works[0];
    struct work *append = &life.shard->works[1];
    shard_case_run(&life, 40);
    CHECK_INT(shard_case_append(&life, 0, 9), PYR_OK);
    CHECK_INT(flush_now(life.shard, log, nullptr), PYR_OK);
    CHECK_INT(shard_case_append(&life, 0, 9), PYR_OK);
    CHECK(flush_plan_sync(log, sync));
    CHECK(flush_plan_append(log, append));

    work_run_now(sync);
    shard_flush_step(life.shard);
    CHECK_INT(log->offset_synced, 0);
    work_run_now(append);
    shard_flush_step(life.shard);

    CHECK_INT(log->offset_synced, 9);
    shard_case_destroy(&life);
}

/* Flush and sync 300 KiB while @fault hits the segment. Return the shard's health afterward. */
static enum pyr_err flush_under(struct sim_fault fault)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    shard_case_init(&life, disk, 5);
    life.mask = 1U;
    life.cache_bytes_max = 16 << 20;
    life.wal_files_max = 128;
    life.buffer_time_ns = UINT64_C(10000000000);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    struct partition *log = life.logs[0];
    segment_log_configure(log->segments, 16 << 20, 0, false);
    life.shard->files.direct_batch_bytes = UINT32_MAX;
    while (log->cached.bytes_unwritten < (size_t)300 * 1024) {
        CHECK_INT(shard_case_append(&life, 0, 10), PYR_OK);
        shard_case_tick(&life);
    }
    int64_t end = log->offset_end;
    fault.name = ".log";
    sim_fault_add(life.sim, &fault);
    shard_checkpoint_request(life.shard);

    uint64_t begin_ns = io_now_mono_ns(life.io);
    shard_case_run(&life, 60);
    if (fault.delay_ns > 0) {
        /* A blocking call would have advanced the simulated clock by the whole delay. */
        CHECK_INT(shard_case_append(&life, 0, 1), PYR_OK);
        CHECK_INT(shard_case_settle(&life), PYR_OK);
        CHECK(io_now_mono_ns(life.io) - begin_ns < fault.delay_ns);
        CHECK(log->offset_synced < end);
    }
    while (log->offset_synced < end && shard_health(life.shard, nullptr) == PYR_OK) {
        shard_case_tick(&life);
    }
    enum pyr_err err = shard_health(life.shard, nullptr);
    CHECK(err == PYR_OK ? shard_case_check(&life, 0, false) : log->offset_synced < end);
    shard_case_destroy(&life);
    return err;
}

TEST(partition_flush, writes_and_syncs_through_the_event_loop)
{
    static const enum sim_kind kinds[] = {SIM_WRITE, SIM_WRITE_BACK, SIM_SYNC};

    for (size_t index = 0; index < 3; index++) {
        struct sim_fault slow = {.kind = kinds[index], .effect = SIM_SLOW, .delay_ns = 1000000000};
        CHECK_INT(flush_under(slow), PYR_OK);
        CHECK_INT(flush_under((struct sim_fault){.kind = kinds[index]}), PYR_ERR_FAILED);
        /* Only a write can be repeated after a full disk. */
        CHECK_INT(flush_under((struct sim_fault){.kind = kinds[index], .error = ENOSPC}),
                  kinds[index] == SIM_WRITE ? PYR_OK : PYR_ERR_FAILED);
    }
    CHECK_INT(flush_under((struct sim_fault){.kind = SIM_WRITE, .effect = SIM_SHORT}), PYR_OK);
}

/* On a full disk, a flush is limited to FLUSH_BYTES_TARGET of whole batches, so that a little free
 * space is enough. */
TEST(partition_flush, limits_writes_on_a_full_disk)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    shard_case_init(&life, disk, 5);
    life.mask = 1U;
    life.cache_bytes_max = 16 << 20;
    life.wal_files_max = 128;
    life.buffer_time_ns = UINT64_C(10000000000);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    struct partition *log = life.logs[0];
    segment_log_configure(log->segments, 16 << 20, 0, false);
    log->works[WORK_APPEND] = true; /* Keeps the shard from flushing. */
    while (log->cached.bytes_unwritten < 2 * FLUSH_BYTES_TARGET) {
        CHECK_INT(shard_case_append(&life, 0, 10), PYR_OK);
        shard_case_tick(&life);
    }
    log->works[WORK_APPEND] = false;
    size_t unwritten = log->cached.bytes_unwritten;
    struct work *work = shard_work_free(life.shard);
    life.shard->is_disk_full = true;

    CHECK(flush_plan_append(log, work));

    size_t bytes = 0;
    for (size_t part = 0; part < work->parts.count; part++) {
        bytes += work->parts.spans[part].count;
    }
    CHECK(bytes <= FLUSH_BYTES_TARGET);
    CHECK(bytes > FLUSH_BYTES_TARGET - FLUSH_BYTES_TARGET / 8);
    work_run_now(work);
    flush_apply(work);
    CHECK_INT(log->cached.bytes_unwritten, unwritten - bytes);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}

/* Backpressure: the append is rejected, and succeeds after a flush. */
TEST(partition_reserve, refuses_while_the_cache_is_full_of_unwritten_bytes)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    struct bytes_mut space;
    struct pyr_error error;
    life.shard->cache.bytes_max = UINT64_C(16) * 1024;
    CHECK_INT(shard_case_append(&life, 0, 20), PYR_OK);

    enum pyr_err err = partition_reserve(log, UINT64_C(63) * 1024, &space, &error);

    CHECK_INT(err, PYR_ERR_BUSY);
    CHECK(strstr(error.message, "write cache is full") != nullptr);
    shard_case_run(&life, 40);
    CHECK_INT(partition_reserve(log, UINT64_C(12) * 1024, &space, &error), PYR_OK);
    partition_unreserve(log);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}

/* SHD-1: checkpoints let a four-file WAL carry many files' worth of appends. */
TEST(shard_checkpoint, recycles_wal_files)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);

    for (int round = 0; round < 300; round++) {
        CHECK_INT(shard_case_append(&life, (size_t)round % SHARD_CASE_LOGS, 8), PYR_OK);
        shard_case_tick(&life);
    }

    CHECK_INT(shard_case_settle(&life), PYR_OK);
    CHECK(life.shard->checkpoint.count > 3);
    struct wal_usage usage;
    wal_usage(life.shard->wal, &usage);
    CHECK(usage.files_used <= usage.files_max + 2);
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        CHECK(shard_case_check(&life, index, false));
    }
    shard_case_destroy(&life);
}

TEST(shard_open, after_a_clean_stop_replays_nothing)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    for (int round = 0; round < 50; round++) {
        CHECK_INT(shard_case_append(&life, 0, 3), PYR_OK);
    }
    CHECK_INT(shard_case_settle(&life), PYR_OK);
    shard_case_end(&life);

    open_store(&life, disk);

    CHECK(life.report.was_clean);
    CHECK_INT(life.report.partitions, SHARD_CASE_LOGS);
    CHECK_INT(life.report.bytes_truncated, 0);
    CHECK_INT(life.logs[0]->offset_end, 150);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}

/* A new epoch distinguishes a torn batch from its replacement. */
TEST(shard_partition_open, raises_the_epoch)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    int32_t first = life.logs[0]->epoch;
    CHECK_INT(shard_case_append(&life, 0, 1), PYR_OK);
    CHECK_INT(shard_case_settle(&life), PYR_OK);
    shard_case_end(&life);

    open_store(&life, disk);

    CHECK(life.logs[0]->epoch > first);
    CHECK_INT(life.logs[0]->epoch % EPOCH_NODES, EPOCH_NODE_EMBEDDED);
    shard_case_destroy(&life);
}

TEST(shard_partition_open, refuses_a_log_that_has_used_its_last_epoch)
{
    struct shard_fixture life;
    shard_case_open_logs(&life, sim_disk_create(), 3, 1);
    struct partition *log = life.logs[0];
    const struct partition_options options = log->options;
    log->epoch = (EPOCH_ROUNDS_MAX * EPOCH_NODES) + EPOCH_NODE_EMBEDDED;
    shard_partition_release(log);

    CHECK_INT(shard_partition_open(life.shard, shard_case_name(0), &options, &log, &life.error),
              PYR_ERR_FAILED);

    CHECK(strstr(life.error.message, "has used all its epochs"));
    shard_case_destroy(&life);
}

/* PAR-6: the WAL's entries name their log by its id. */
TEST(shard_partition_open, refuses_the_id_of_another_log)
{
    struct shard_fixture life;
    struct partition *log = nullptr;
    shard_case_open_logs(&life, sim_disk_create(), 3, 0);
    const struct partition_options options = shard_case_open_replica(&life)->options;

    CHECK_INT(shard_partition_open(life.shard, "other-0", &options, &log, &life.error),
              PYR_ERR_EXISTS);

    CHECK_INT(shard_partitions(life.shard), 1);
    shard_case_destroy(&life);
}

TEST(shard_partition_open, refuses_bad_names_and_a_second_holder)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    const struct partition_options options = {.is_cached = true, .segment_bytes = 65536};
    struct partition *log = nullptr;
    static const char *const bad[] = {"",       "x",     "-1",   "a-",   "a-b",
                                      "../a-1", "a/b-1", "..-1", "a b-1"};

    for (size_t index = 0; index < sizeof bad / sizeof bad[0]; index++) {
        CHECK_INT(shard_partition_open(life.shard, bad[index], &options, &log, nullptr),
                  PYR_ERR_INVALID);
    }
    CHECK_INT(shard_partition_open(life.shard, shard_case_name(0), &options, &log, nullptr),
              PYR_ERR_LOCKED);
    CHECK(log == nullptr);
    shard_case_destroy(&life);
}

/* After a WAL write fails, appends fail and reads work. A restart recovers the log. */
TEST(shard_health, stays_failed_but_readable_after_a_write_error)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    CHECK_INT(shard_case_append(&life, 0, 4), PYR_OK);
    CHECK_INT(shard_case_settle(&life), PYR_OK);
    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_WRITE, .name = ".wal", .error = EIO});

    CHECK_INT(shard_case_append(&life, 0, 4), PYR_OK);
    enum pyr_err err = shard_case_settle(&life);

    CHECK_INT(err, PYR_ERR_FAILED);
    CHECK(strstr(life.error.message, "takes no appends") != nullptr);
    CHECK_INT(life.logs[0]->offset_committed, 4);
    CHECK(shard_case_check(&life, 0, false));
    CHECK_INT(shard_case_append(&life, 0, 1), PYR_ERR_FAILED);
    shard_case_end(&life);
    open_store(&life, disk);
    CHECK(life.logs[0]->offset_end >= 4);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}

/* The checkpoint needs the segment's last block. The WAL still has the records. */
TEST(shard_health, fails_if_a_segment_is_truncated_before_its_sync)
{
    struct shard_fixture life;
    shard_case_open_logs(&life, sim_disk_create(), 3, 1);
    shard_case_fill(&life, 0, 1);
    shard_case_run(&life, 50);
    CHECK(life.logs[0]->offset_synced < life.logs[0]->offset_written);
    CHECK(sim_disk_truncate(life.disk, "/data/orders-0/00000000000000000000.log", 10));

    CHECK_INT(shard_save(life.shard, &life.error), PYR_ERR_FAILED);

    CHECK(strstr(life.error.message, "cannot read back the end of log 'orders-0'"));
    shard_case_end(&life);
    shard_case_open_logs(&life, life.disk, 4, 1);
    CHECK_INT(life.logs[0]->offset_end, 10);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}

/* SEG-6. Otherwise the cache would fill up, and appends would wait forever. */
TEST(shard_health, fails_if_a_log_can_no_longer_be_flushed)
{
    struct shard_fixture life;
    shard_case_open_logs(&life, sim_disk_create(), 3, 1);
    life.logs[0]->segments->has_failed = true;

    CHECK_INT(shard_case_append(&life, 0, 1), PYR_OK);
    shard_case_run(&life, 50);

    CHECK_INT(shard_health(life.shard, nullptr), PYR_ERR_FAILED);
    shard_case_destroy(&life);
}

/* Under sync policy `os`, only the queue's length makes the shard sync. That sync is slow here. */
TEST(partition_append, waits_while_the_queue_of_unsynced_appends_is_full)
{
    enum { LAZY = 6 };

    const struct sim_fault slow = {.kind = SIM_SYNC,
                                   .name = ".wal",
                                   .effect = SIM_SLOW,
                                   .delay_ns = 3 * NS_PER_S};
    uint8_t data[CONTROL_BATCH_BYTES_MAX];
    struct shard_fixture life;
    shard_case_init(&life, sim_disk_create(), 3);
    life.mask = 1U << LAZY;
    life.is_small = true;
    life.wal_file_bytes = 16 * MIB;
    life.cache_bytes_max = 64 * MIB;
    life.buffer_time_ns = 3600 * NS_PER_S;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    struct partition *log = life.logs[LAZY];
    struct partition *replica = shard_case_open_replica(&life);
    struct partition_options options = log->options;
    options.segment_bytes = GIB;
    partition_update_options(log, &options);
    CHECK_INT(partition_promise(replica, 1025, nullptr), PYR_OK);
    shard_case_run(&life, 50);
    sim_fault_add(life.sim, &slow);
    while (life.shard->pending_count < SHARD_PENDING_MAX) {
        CHECK(log->offset_end < SHARD_PENDING_MAX);
        CHECK_INT(shard_case_append(&life, LAZY, 1), PYR_OK);
    }

    const struct bytes_mut batch = control_build((struct bytes_mut){data, sizeof data},
                                                 &(struct control){.type = CONTROL_CLOCK}, 0);
    batch_set_offset_and_epoch(batch, 0, 1025);
    CHECK_INT(partition_append_follower(replica, (struct bytes){batch.data, batch.count}, 0,
                                        &(size_t){0}, nullptr),
              PYR_ERR_BUSY);
    CHECK_INT(shard_case_append(&life, LAZY, 1), PYR_OK);

    CHECK(log->offset_durable > 0);
    shard_case_crash(&life);
    sim_disk_destroy(life.disk);
}

/* Shift the entry numbers of log 0 by @step, append, crash, and return the result of reopening. */
static enum pyr_err reopen_with_shifted_numbers(int step,
                                                struct shard_fixture *life,
                                                struct sim_disk *disk)
{
    open_store(life, disk);
    for (int round = 0; round < 2; round++) {
        CHECK_INT(shard_case_append(life, 0, 2), PYR_OK);
        CHECK_INT(shard_case_settle(life), PYR_OK);
        life->logs[0]->entry_number += round == 0 ? (uint64_t)(int64_t)step : 0;
    }
    shard_case_crash(life);
    return shard_case_begin(life, disk, 4);
}

/* PAR-5: entry numbers detect a missing or repeated entry, and the error gives its position. */
TEST(shard_open, refuses_a_log_whose_entry_is_missing_or_comes_twice)
{
    for (int step = -1; step <= 1; step++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;

        enum pyr_err err = reopen_with_shifted_numbers(step, &life, disk);

        CHECK_INT(err, step == 0 ? PYR_OK : PYR_ERR_CORRUPT);
        CHECK(step == 0 || strstr(life.error.message, "/00000000.wal' at position ") != nullptr);
        CHECK(step == 0 || strstr(life.error.message, shard_case_name(0)) != nullptr);
        CHECK(step <= 0 || strstr(life.error.message, "entry 4 after entry 2") != nullptr);
        CHECK(step >= 0 || strstr(life.error.message, "entry 2 after entry 2") != nullptr);
        shard_case_destroy(&life);
    }
}

/* PAR-5: entries that the checkpoint covers may be missing after a crash. Here it covers up to 8,
 * and the WAL has 4, 5 and 9. */
TEST(shard_open, accepts_a_gap_that_the_checkpoint_covers)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct partition *log = life.logs[0];
    CHECK_INT(shard_case_append(&life, 0, 2), PYR_OK);
    CHECK_INT(shard_case_settle(&life), PYR_OK);
    log->entry_number = 8;
    shard_checkpoint_request(life.shard);
    uint64_t checkpoints = life.shard->checkpoint.count;
    while (life.shard->checkpoint.count == checkpoints) {
        shard_case_tick(&life);
    }
    static const uint64_t numbers[] = {4, 5, 9};
    for (size_t index = 0; index < sizeof numbers / sizeof numbers[0]; index++) {
        log->entry_number = numbers[index] - 1;
        CHECK_INT(shard_case_append(&life, 0, 1), PYR_OK);
    }
    CHECK_INT(shard_case_settle(&life), PYR_OK);
    shard_case_crash(&life);

    open_store(&life, disk);

    CHECK_INT(life.ends[0], 5);
    CHECK(life.logs[0]->entry_number >= 9);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_destroy(&life);
}

/* FLD-3: a directory with segments that neither the checkpoint nor the WAL mentions is quarantined
 * and reported. */
TEST(orphans, that_hold_batches_go_to_quarantine)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    CHECK_INT(shard_case_append(&life, 0, 4), PYR_OK);
    CHECK_INT(shard_case_settle(&life), PYR_OK);
    shard_case_end(&life);
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 9});
    const struct segment_metadata metadata = {.log = {.value = {9}}, .topic = {.value = {9}}};
    struct io_file *file = nullptr;
    CHECK_INT(segment_log_create(sim_io(sim), "/data/odd-0", &metadata, nullptr), PYR_OK);
    CHECK_INT(segment_log_create(sim_io(sim), "/data/fresh-0", &metadata, nullptr), PYR_OK);
    CHECK_INT(io_open(sim_io(sim), "/data/odd-0/00000000000000000000.log",
                      IO_OPEN_WRITE | IO_OPEN_CREATE, &file),
              0);
    io_close(sim_io(sim), file);
    sim_destroy(sim);

    open_store(&life, disk);

    CHECK_INT(life.report.quarantined, 1);
    struct io_stat stat;
    CHECK_INT(io_stat(life.io, "/data/odd-0", &stat), ENOENT);
    CHECK_INT(io_stat(life.io, "/data/quarantine/odd-0.0", &stat), 0);
    CHECK_INT(io_stat(life.io, "/data/fresh-0", &stat), 0); /* Empty, so treated as a new log. */
    shard_case_end(&life);
    sim_disk_destroy(disk);
}

/* FLD-3: a rename would replace what has that name. */
TEST(dir_quarantine, leaves_a_file_in_place_if_no_name_is_known_to_be_free)
{
    struct shard_fixture life;
    shard_case_open_logs(&life, sim_disk_create(), 3, 0);
    CHECK_INT(io_create_dir(life.io, "/data/odd"), 0);
    sim_fault_add(life.sim,
                  &(struct sim_fault){.kind = SIM_STAT, .name = "odd.", .times = UINT64_MAX});

    CHECK_INT(dir_quarantine(&life.dir, "odd", nullptr), PYR_ERR_IO);

    CHECK_INT(io_stat(life.io, "/data/odd", &(struct io_stat){0}), 0);
    shard_case_destroy(&life);
}

TEST(shard_collect_logs, counts_the_logs_whose_rolls_are_deferred)
{
    struct shard_fixture life;
    struct stats_rows rows = {0};
    shard_case_open_logs(&life, sim_disk_create(), 3, 3);
    life.logs[1]->segment_memory.mode = ROLL_DEFERRED;

    shard_collect_logs(life.shard, &rows);

    CHECK_INT(rows.summary.deferred_rolls, 1);
    stats_rows_deinit(life.io, &rows);
    shard_case_destroy(&life);
}
