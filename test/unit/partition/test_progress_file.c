/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that grace periods and the scrub position survive restarts:
 * partition/cleanup/progress_file.c, with trash.c and scrub.c.
 */
#include "base/limits.h"
#include "fault/shard_case.h"
#include "io/expiry_clock.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/cleanup/progress_file.h"
#include "partition/cleanup/trash.h"
#include "partition/shard/internal.h"

#define SECOND_NS          UINT64_C(1000000000)
#define MINUTE_S           UINT64_C(60)
#define HOUR_S             UINT64_C(3600)
#define YEAR_MS            INT64_C(31536000000)
#define PROGRESS_FILE_PATH "/data/wal/1.0/notes"

enum { LOG = 0, OTHER = 2, TURNS_MAX = 1000 };

/* -- Helpers -- */

/* The wall clock with which the next run starts, or 0 for the simulator's default. */
static int64_t stopped_ms;

static void end_run(struct shard_fixture *life)
{
    stopped_ms = io_now_wall_ms(life->io);
    shard_case_end(life);
}

static int64_t deleted_minutes(const struct shard_fixture *life)
{
    return (expiry_clock_now_ms(life->io) - life->shard->deleted->since_ms) / 60000;
}

/* Open a store with a one-hour grace period that scrubs at @rate. */
static void open_store(struct shard_fixture *life,
                       struct sim_disk *disk,
                       uint32_t mask,
                       uint64_t rate)
{
    shard_case_init(life, disk, 5);
    if (stopped_ms != 0) {
        sim_step_wall(life->sim, stopped_ms - io_now_wall_ms(life->io));
    }
    life->mask = mask;
    life->scrub_bytes_per_s = rate;
    life->scrub_interval_ns = 24 * HOUR_S * SECOND_NS;
    assert_int_equal(shard_case_open(life), PYR_OK);
}

static void reopen(struct shard_fixture *life, uint32_t mask, uint64_t rate)
{
    end_run(life);
    open_store(life, life->disk, mask, rate);
}

/* Crash, replace the disk with what survives, and open the logs in @mask. */
static void crash_and_reopen(struct shard_fixture *life, enum sim_crash crash, uint32_t mask)
{
    struct sim_disk *image = sim_disk_crash(life->disk, crash, 1);
    stopped_ms = io_now_wall_ms(life->io);
    shard_case_crash(life);
    sim_disk_destroy(life->disk);
    open_store(life, image, mask, 0);
}

static void delete_one(struct shard_fixture *life, size_t log)
{
    assert_int_equal(shard_case_delete(life, shard_case_name(log)), PYR_OK);
    if (life->logs[log]) {
        shard_partition_release(life->logs[log]);
        life->logs[log] = nullptr;
    }
}

static void delete_log(struct shard_fixture *life)
{
    delete_one(life, LOG);
}

/* Open a store on a new disk and delete one of its logs. */
static void deleted_begin(struct shard_fixture *life)
{
    open_store(life, sim_disk_create(), 1U << LOG | 1U << OTHER, 0);
    shard_case_fill(life, LOG, 4);
    shard_case_fill(life, OTHER, 2);
    delete_log(life);
}

static bool has_progress_file(struct shard_fixture *life)
{
    struct io_stat stat;
    return io_stat(life->io, PROGRESS_FILE_PATH, &stat) == 0;
}

/* -- Grace periods -- */

/* With ten minutes of uptime per run, a one-hour grace period ends after six runs, and not
 * before. */
TEST(progress_file, accumulate_grace_time_across_restarts)
{
    struct shard_fixture life;
    deleted_begin(&life);
    for (int day = 0; day < 5; day++) {
        shard_case_idle(&life, 10 * MINUTE_S);
        end_run(&life);
        CHECK_INT(life.allocations_live, 0);
        open_store(&life, life.disk, 1U << OTHER, 0);
    }

    shard_case_idle(&life, 9 * MINUTE_S);
    CHECK_INT(shard_partitions_deleted(life.shard), 1);
    shard_case_idle(&life, 2 * MINUTE_S);
    CHECK_INT(shard_partitions_deleted(life.shard), 0);
    shard_case_destroy(&life);
}

TEST(progress_file, survive_a_kill)
{
    struct shard_fixture life;
    deleted_begin(&life);
    for (int day = 0; day < 5; day++) {
        shard_case_idle(&life, 10 * MINUTE_S);
        CHECK_INT(shard_partitions_deleted(life.shard), 1);
        crash_and_reopen(&life, SIM_CRASH_NONE, 1U << OTHER);
    }

    shard_case_idle(&life, 12 * MINUTE_S);
    CHECK_INT(shard_partitions_deleted(life.shard), 0);
    shard_case_destroy(&life);
}

TEST(progress_file, is_written_again_after_a_failure)
{
    struct shard_fixture life;
    deleted_begin(&life);
    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_WRITE, .name = PROGRESS_FILE_PATH});

    shard_case_idle(&life, 30 * MINUTE_S);

    CHECK_INT(sim_fault_count(life.sim), 1);
    CHECK(has_progress_file(&life));
    shard_case_destroy(&life);
}

TEST(progress_file, waits_for_memory_and_disk_space)
{
    struct shard_fixture life;
    deleted_begin(&life);
    struct shard *shard = life.shard;
    (void)shard_case_idle(&life, 1);

    for (int is_full = 1; is_full >= 0; is_full--) {
        shard->is_disk_full = is_full;
        shard->progress_file.due_ns = 1;
        io_testing_fail_allocation(life.io, !is_full);
        shard_progress_file_step(shard);
        CHECK(!shard->progress_file.is_running);
    }
    shard->is_stopping = true;
    io_testing_fail_allocation(life.io, 1);
    progress_file_save(shard);
    shard->is_stopping = false;
    CHECK(!has_progress_file(&life));

    (void)shard_case_idle(&life, 2 * MINUTE_S);
    CHECK(has_progress_file(&life));
    shard_case_destroy(&life);
}

/* NTE-1: the old time of the deletion must not outlive the restore. */
TEST(progress_file, that_cannot_be_removed_fails_a_restore)
{
    struct shard_fixture life;
    deleted_begin(&life);
    (void)shard_case_idle(&life, 2 * MINUTE_S);
    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_REMOVE, .name = PROGRESS_FILE_PATH});

    CHECK_INT(shard_case_restore(&life, shard_case_name(LOG), nullptr), PYR_ERR_IO);
    CHECK_INT(shard_case_restore(&life, shard_case_name(LOG), nullptr), PYR_OK);

    shard_case_destroy(&life);
}

/* NTE-1: a log that is restored and deleted again gets a full grace period, even across a crash. */
TEST(progress_file, forget_a_log_that_is_restored)
{
    for (int round = 0; round < 2; round++) {
        struct shard_fixture life;
        deleted_begin(&life);
        shard_case_idle(&life, 50 * MINUTE_S);
        reopen(&life, 1U << OTHER, 0);
        CHECK_INT(shard_case_restore(&life, shard_case_name(LOG), nullptr), PYR_OK);
        delete_log(&life);

        crash_and_reopen(&life, round == 0 ? SIM_CRASH_NONE : SIM_CRASH_ALL, 1U << OTHER);
        shard_case_idle(&life, 55 * MINUTE_S);

        CHECK_INT(shard_partitions_deleted(life.shard), 1);
        shard_case_idle(&life, 6 * MINUTE_S);
        CHECK_INT(shard_partitions_deleted(life.shard), 0);
        shard_case_destroy(&life);
    }
}

/* A restore removes the progress file. It must be rewritten soon, or a crash would lose the other
 * logs' elapsed time. */
TEST(progress_file, of_other_logs_are_written_soon_after_a_restore)
{
    struct shard_fixture life;
    shard_case_init(&life, sim_disk_create(), 5);
    life.mask = 1U << LOG | 1U << OTHER;
    life.delete_grace_ns = 128 * HOUR_S * SECOND_NS;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    shard_case_fill(&life, LOG, 4);
    shard_case_fill(&life, OTHER, 4);
    delete_one(&life, OTHER);
    delete_log(&life);
    shard_case_idle(&life, 2 * HOUR_S + MINUTE_S);
    CHECK(has_progress_file(&life));
    CHECK_INT(shard_partition_restore(life.shard, shard_case_name(LOG), nullptr, nullptr), PYR_OK);
    CHECK(!has_progress_file(&life));
    shard_step(life.shard);

    shard_case_idle(&life, 2 * MINUTE_S);

    CHECK(has_progress_file(&life));
    crash_and_reopen(&life, SIM_CRASH_NONE, 1U << LOG);
    CHECK_INT(shard_partitions_deleted(life.shard), 1);
    CHECK(deleted_minutes(&life) >= 120);
    shard_case_crash(&life);
    sim_disk_destroy(life.disk);
}

/* NTE-1: the same holds for a directory that was renamed back while the store was closed. */
TEST(progress_file, forget_a_log_that_is_restored_by_hand)
{
    struct shard_fixture life;
    char name[DELETED_NAME_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    deleted_begin(&life);
    deleted_name_format(shard_case_name(LOG), &life.shard->deleted->id, name);
    dir_path(&life.dir, name, path);
    shard_case_idle(&life, 50 * MINUTE_S);
    end_run(&life);
    shard_case_init(&life, life.disk, 5);
    CHECK_INT(io_rename(life.io, path, "/data/orders-0"), 0);
    CHECK_INT(io_sync_dir(life.io, "/data"), 0);
    life.mask = 1U << LOG | 1U << OTHER;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    CHECK_INT(life.logs[LOG]->offset_end, 40);
    CHECK_INT(shard_partitions_deleted(life.shard), 0);
    delete_log(&life);

    crash_and_reopen(&life, SIM_CRASH_NONE, 1U << OTHER);
    shard_case_idle(&life, 55 * MINUTE_S);

    CHECK_INT(shard_partitions_deleted(life.shard), 1);
    shard_case_idle(&life, 6 * MINUTE_S);
    CHECK_INT(shard_partitions_deleted(life.shard), 0);
    shard_case_destroy(&life);
}

/* Otherwise the running write would bring back the log's old entry. */
TEST(progress_file, block_a_restore_while_being_written)
{
    struct shard_fixture life;
    deleted_begin(&life);
    for (int turn = 0; !life.shard->progress_file.is_running; turn++) {
        CHECK(turn < TURNS_MAX);
        io_loop_wait(life.loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(life.loop);
        shard_step(life.shard);
    }

    CHECK_INT(shard_partition_restore(life.shard, shard_case_name(LOG), nullptr, nullptr),
              PYR_ERR_BUSY);

    shard_case_idle(&life, 1);
    CHECK(has_progress_file(&life));
    CHECK_INT(shard_partition_restore(life.shard, shard_case_name(LOG), nullptr, nullptr), PYR_OK);
    CHECK(!has_progress_file(&life));
    shard_case_destroy(&life);
    CHECK_INT(life.allocations_live, 0);
}

/* CLK-1: the idle store notices the step only when it closes. */
TEST(progress_file, count_downtime_but_no_step_of_the_wall_clock)
{
    struct shard_fixture life;
    deleted_begin(&life);
    sim_step_wall(life.sim, 10 * YEAR_MS);
    end_run(&life);
    stopped_ms += INT64_C(50) * 60000;
    open_store(&life, life.disk, 1U << OTHER, 0);

    shard_case_idle(&life, 9 * MINUTE_S);
    CHECK_INT(shard_partitions_deleted(life.shard), 1);
    shard_case_idle(&life, 2 * MINUTE_S);
    CHECK_INT(shard_partitions_deleted(life.shard), 0);
    shard_case_destroy(&life);
}

/* After any bit flip or truncation, the grace period starts over. */
TEST(progress_file, are_ignored_if_damaged)
{
    struct shard_fixture life;
    deleted_begin(&life);
    shard_case_idle(&life, 50 * MINUTE_S);
    end_run(&life);
    int64_t bytes = 0;
    open_store(&life, life.disk, 1U << OTHER, 0);
    struct io_stat stat;
    CHECK_INT(io_stat(life.io, PROGRESS_FILE_PATH, &stat), 0);
    bytes = stat.bytes;
    CHECK(deleted_minutes(&life) >= 49);
    CHECK(deleted_minutes(&life) <= 51);
    shard_case_crash(&life);

    for (int64_t at = 0; at < bytes; at++) {
        CHECK(sim_disk_flip(life.disk, PROGRESS_FILE_PATH, at, (uint32_t)at % 8));
        open_store(&life, life.disk, 1U << OTHER, 0);
        CHECK_INT(deleted_minutes(&life), 0);
        CHECK(!life.shard->scrub.has_position);
        shard_case_crash(&life);
        CHECK(sim_disk_flip(life.disk, PROGRESS_FILE_PATH, at, (uint32_t)at % 8));
    }
    for (int64_t end = bytes - 1; end >= 0; end--) {
        open_store(&life, life.disk, 0, 0);
        struct io_file *file = nullptr;
        CHECK_INT(io_open(life.io, PROGRESS_FILE_PATH, IO_OPEN_READ | IO_OPEN_WRITE, &file), 0);
        CHECK_INT(io_truncate(life.io, file, end), 0);
        io_close(life.io, file);
        shard_case_crash(&life);
        open_store(&life, life.disk, 0, 0);
        CHECK_INT(deleted_minutes(&life), 0);
        shard_case_crash(&life);
    }
    sim_disk_destroy(life.disk);
}

TEST(progress_file, are_not_written_without_need)
{
    struct shard_fixture life;
    open_store(&life, sim_disk_create(), UINT32_MAX, 0);
    shard_case_fill(&life, LOG, 4);
    shard_case_idle(&life, 10 * MINUTE_S);
    CHECK(!has_progress_file(&life));
    reopen(&life, UINT32_MAX, 0);
    CHECK(!has_progress_file(&life));
    shard_case_destroy(&life);
}

/* -- The scrub position -- */

/* Create a store with two logs, and return the bytes that one scrub pass reads. */
static uint64_t scrubbed_begin(struct sim_disk *disk)
{
    struct shard_fixture life;
    open_store(&life, disk, 1U << LOG | 1U << OTHER, 0);
    shard_case_fill(&life, LOG, 60);
    shard_case_fill(&life, OTHER, 60);
    reopen(&life, 1U << LOG | 1U << OTHER, 1 << 30);
    shard_case_idle(&life, 70);
    struct shard_scrub_report report;
    shard_scrub_report(life.shard, &report);
    CHECK_INT(report.passes, 1);
    end_run(&life);
    return report.bytes;
}

/* Each short run resumes the pass, so that all data is read about once. */
TEST(progress_file, keep_the_scrub_position)
{
    struct sim_disk *disk = sim_disk_create();
    uint64_t whole = scrubbed_begin(disk);
    struct shard_scrub_report report = {0};
    uint64_t read = 0;
    int runs = 0;
    for (; report.passes == 0; runs++) {
        struct shard_fixture life;
        CHECK(runs < 40);
        open_store(&life, disk, 1U << LOG | 1U << OTHER, 16 << 10);
        shard_case_idle(&life, 62);
        shard_scrub_report(life.shard, &report);
        read += report.bytes;
        CHECK_INT(report.damages + report.errors, 0);
        end_run(&life);
    }

    CHECK(runs > 10);
    CHECK(read >= whole);
    CHECK(read <= whole + whole / 8);
    sim_disk_destroy(disk);
}

/* After a crash, the scrub repeats only the part since the last progress file. */
TEST(progress_file, keep_the_scrub_position_across_crashes)
{
    struct sim_disk *disk = sim_disk_create();
    uint64_t whole = scrubbed_begin(disk);
    struct shard_scrub_report report = {0};
    uint64_t read = 0;
    int runs = 0;
    for (; report.passes == 0; runs++) {
        struct shard_fixture life;
        CHECK(runs < 10);
        open_store(&life, disk, 1U << LOG | 1U << OTHER, 4 << 10);
        shard_case_idle(&life, 125);
        shard_scrub_report(life.shard, &report);
        read += report.bytes;
        struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
        shard_case_crash(&life);
        sim_disk_destroy(disk);
        disk = image;
    }

    CHECK(runs > 1);
    CHECK(read >= whole);
    sim_disk_destroy(disk);
}

/* If the log at the saved position is gone, the pass continues with the next id. */
TEST(progress_file, skip_a_missing_log)
{
    struct shard_fixture life;
    open_store(&life, sim_disk_create(), 1U << LOG | 1U << OTHER, 1 << 30);
    shard_case_fill(&life, LOG, 10);
    shard_case_fill(&life, OTHER, 10);
    life.shard->scrub.has_position = true;
    memset(life.shard->scrub.position.log.value, 0xff, LOG_ID_BYTES);
    life.shard->progress_file.is_stale = true;
    reopen(&life, 1U << LOG | 1U << OTHER, 1 << 30);
    CHECK(life.shard->scrub.has_position);

    shard_case_idle(&life, 70);

    struct shard_scrub_report report;
    shard_scrub_report(life.shard, &report);
    CHECK_INT(report.passes, 1); /* No log follows the saved position. */
    CHECK_INT(report.bytes, 0);
    shard_case_idle(&life, 25 * HOUR_S);
    shard_scrub_report(life.shard, &report);
    CHECK_INT(report.passes, 2); /* The next pass starts from the first log. */
    CHECK(report.bytes > 0);
    shard_case_destroy(&life);
}

TEST(progress_file, ignores_a_negative_scrub_position)
{
    struct shard_fixture life;
    open_store(&life, sim_disk_create(), 0, 0);
    life.shard->scrub.has_position = true;
    life.shard->scrub.position.offset = -1;
    life.shard->progress_file.is_stale = true;

    reopen(&life, 0, 0);

    CHECK(has_progress_file(&life) && !life.shard->scrub.has_position);
    shard_case_destroy(&life);
}
