/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Crash and fault injection on the simulated disk.
 *
 * A workload rolls, syncs, compacts and deletes segments. After a crash at each disk
 * operation, the log must recover exactly to the recovery point that was durable at that time.
 * Covers segment/tail.c.
 */
#include <errno.h>
#include <stdio.h>

#include "base/time_units.h"
#include "io/by_path.h"
#include "io/testing.h"
#include "lib/case.h"
#include "log_case.h"
#include "segment/compaction/compact.h"
#include "segment/file_write.h"
#include "segment/recovery/recover.h"
#include "sim/io/io.h"
#include "sim/io/sweep.h"

#define FIRST_SEGMENT "/log/00000000000000000000"

/* -- Workload -- */

enum { RECOVERY_POINTS_MAX = 64, COMPACT_STEP = 2000, KEYED_RECORDS = 60 };

/* The recovery point that the checkpoint and WAL hold at one moment. */
struct expected {
    struct recovery_point recovery_point;
    int64_t records_min; /* Minimum records expected, allowing for compaction. */
};

struct workload {
    struct sim_disk *disk;
    struct sim *sim;
    struct log_case log;
    struct expected expected[RECOVERY_POINTS_MAX];
    uint64_t expected_count;
    int64_t dropped_max; /* Records that compaction may have dropped. */
    bool is_direct;      /* Use direct I/O, with larger segments and batches. */
    enum pyr_err err;    /* The first error. */
};

static void record_recovery_point(struct workload *workload,
                                  const struct recovery_point *recovery_point,
                                  int64_t records_min)
{
    assert_true(workload->expected_count < RECOVERY_POINTS_MAX);
    workload->expected[workload->expected_count] = (struct expected){*recovery_point, records_min};
    sim_record_mark(workload->disk, workload->expected_count);
    workload->expected_count++;
}

/* Record the synced end as the recovery point, as a checkpoint would. */
static void checkpoint(struct workload *workload)
{
    struct recovery_point recovery_point = {
        .offset_start = workload->log.start,
        .offset_end = workload->log.recovery_point.offset,
        .has_end_digest = true,
        .digest = workload->log.recovery_point.digest,
        .epoch = workload->log.recovery_point.epoch,
    };
    record_recovery_point(workload, &recovery_point,
                          recovery_point.offset_end - recovery_point.offset_start -
                              workload->dropped_max);
}

static bool succeeds(struct workload *workload, enum pyr_err err)
{
    if (workload->err == PYR_OK) {
        workload->err = err;
    }
    return workload->err == PYR_OK;
}

static bool append_and_sync(struct workload *workload, uint32_t batches)
{
    if (!succeeds(workload, log_case_append(&workload->log, batches)) ||
        !succeeds(workload, log_case_sync(&workload->log))) {
        return false;
    }
    checkpoint(workload);
    return true;
}

static bool compact(struct workload *workload)
{
    struct segment_compact_options options = {.offset_limit = workload->log.recovery_point.offset,
                                              .map_bytes = 1 << 16,
                                              .seed = 3};
    struct segment_compact *compaction = nullptr;
    workload->dropped_max = KEYED_RECORDS - 1;
    checkpoint(workload);
    if (!succeeds(workload, segment_compact_create(workload->log.log, &options, &compaction,
                                                   &workload->log.error))) {
        return false;
    }
    if (!compaction) {
        return true;
    }
    enum segment_compact_step step = segment_compact_next(compaction);
    while (step == SEGMENT_COMPACT_RUN) {
        segment_compact_run(compaction, COMPACT_STEP);
        step = segment_compact_next(compaction);
    }
    enum pyr_err err = segment_compact_error(compaction, &workload->log.error);
    segment_compact_destroy(compaction);
    return succeeds(workload, err);
}

static bool remove_below(struct workload *workload, int64_t offset)
{
    struct segment_removal job;
    segment_log_set_start(workload->log.log, offset);
    workload->log.start = offset;
    checkpoint(workload);
    while (segment_removal_plan(workload->log.log, &job)) {
        segment_removal_run(&job);
        if (!succeeds(workload,
                      segment_removal_apply(workload->log.log, &job, &workload->log.error))) {
            return false;
        }
        segment_removal_run(&job);
    }
    return true;
}

static void prepare(struct workload *workload)
{
    struct segment_prepare job;
    if (segment_prepare_plan(workload->log.log, &job)) {
        segment_prepare_run(&job);
        segment_prepare_apply(workload->log.log, &job);
    }
}

/* Run the workload until the first failure. */
static void run_workload(struct workload *workload)
{
    if (!append_and_sync(workload, 4) || !append_and_sync(workload, 20)) {
        return;
    }
    prepare(workload);
    workload->log.epoch++;
    if (!succeeds(workload, log_case_append(&workload->log, 12)) ||
        !append_and_sync(workload, 10)) {
        return;
    }
    workload->log.key = "one key";
    if (!append_and_sync(workload, 20)) {
        return;
    }
    workload->log.key = nullptr;
    if (!append_and_sync(workload, 20) || !compact(workload) || !remove_below(workload, 70)) {
        return;
    }
    (void)append_and_sync(workload, 3);
}

/* Set up @log in @sim, with direct I/O appends if @is_direct. */
static void log_init(struct log_case *log, struct sim *sim, bool is_direct)
{
    log_case_init(log, sim_io(sim), "/log", is_direct ? 5 * BLOCK_BYTES : 2048);
    if (is_direct) {
        log->files.direct_batch_bytes = 1;
        log->files.direct_buffer_bytes = 2 * BLOCK_BYTES;
        log->value_bytes = 400;
    }
}

static void setup_workload(struct workload *workload, bool is_direct)
{
    *workload = (struct workload){.disk = sim_disk_create(), .is_direct = is_direct};
    workload->sim = sim_create(&(struct sim_options){.disk = workload->disk, .seed = 5});
    log_init(&workload->log, workload->sim, is_direct);
    CHECK_INT(io_sync_dir(sim_io(workload->sim), "/"), 0);
    CHECK_INT(log_case_open(&workload->log), PYR_OK);
}

static void setup(struct workload *workload)
{
    setup_workload(workload, false);
}

static void teardown(struct workload *workload)
{
    log_case_close(&workload->log);
    sim_destroy(workload->sim);
    sim_disk_destroy(workload->disk);
}

/* -- After a crash -- */

/* Recover @disk at the recovery point @expected and verify its contents. Prints the reason on
 * failure. */
static bool recovers(struct sim_disk *disk,
                     const struct expected *expected,
                     bool is_direct,
                     const char *where)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 6});
    struct log_case log;
    bool is_good = false;
    log_init(&log, sim, is_direct);
    log.start = expected->recovery_point.offset_start;
    enum pyr_err err = segment_log_open(&log.options, &expected->recovery_point, &log.report,
                                        &log.log, &log.error);
    if (err == PYR_OK) {
        int64_t end_offset = log_case_end(&log);
        int64_t count = log_case_read(&log, log.start, 1000);
        is_good = end_offset == expected->recovery_point.offset_end &&
                  count >= expected->records_min && count <= end_offset - log.start &&
                  log.report.quarantined == 0;
        if (!is_good) {
            print_message("%s: end %lld, %lld records, %s\n", where, (long long)end_offset,
                          (long long)count, count < 0 ? log.error.message : "");
        }
        /* The recovered log must also accept appends. */
        log.epoch = 100;
        is_good = is_good && log_case_append(&log, 8) == PYR_OK && log_case_sync(&log) == PYR_OK;
        log_case_close(&log);
        is_good =
            is_good && log_case_open(&log) == PYR_OK && log_case_read(&log, log.start, 1000) >= 24;
        log_case_close(&log);
    } else {
        print_message("%s: claim %lld to %lld: %s\n", where,
                      (long long)expected->recovery_point.offset_start,
                      (long long)expected->recovery_point.offset_end, log.error.message);
    }
    sim_destroy(sim);
    return is_good;
}

/* Verify recovery after each kind of crash at every recorded operation. */
static void crash_everywhere(struct workload *workload)
{
    static const enum sim_crash crashes[] = {SIM_CRASH_NONE, SIM_CRASH_ALL, SIM_CRASH_SECTORS,
                                             SIM_CRASH_RANDOM, SIM_CRASH_RANDOM};

    uint64_t bad = 0;
    size_t events = sim_record_count(workload->disk);
    CHECK(events > 200);
    for (size_t index = 0; index < events && bad < 5; index += (size_t)case_step()) {
        for (size_t how = 0; how < sizeof crashes / sizeof crashes[0]; how++) {
            uint64_t mark = 0;
            char where[200];
            struct sim_disk *disk = sim_record_image(workload->disk, index, crashes[how],
                                                     case_seed(1000 * index + how), &mark);
            (void)snprintf(where, sizeof where, "event %zu (%s), crash %zu, claim %llu", index,
                           sim_record_text(workload->disk, index), how, (unsigned long long)mark);
            bad += !recovers(disk, &workload->expected[mark], workload->is_direct, where);
            sim_disk_destroy(disk);
        }
    }
    CHECK_INT(bad, 0);
}

/* Run the workload, recording its disk operations. */
static void record_workload(struct workload *workload)
{
    record_recovery_point(workload, &(struct recovery_point){0}, 0);
    sim_record_start(workload->disk);
    sim_record_mark(workload->disk, 0);
    run_workload(workload);
    CHECK_INT(workload->err, PYR_OK);
    sim_record_stop(workload->disk);
}

/* Catches mutant no_dir_sync. */
TEST(segment_crash, preserves_synced_data)
{
    static struct workload workload;
    setup(&workload);

    record_workload(&workload);

    crash_everywhere(&workload);
    teardown(&workload);
}

/* Direct writes must never cover a block that holds synced data (SEG-12). */
TEST(segment_crash, preserves_synced_data_with_direct_io)
{
    static struct workload workload;
    setup_workload(&workload, true);

    record_workload(&workload);

    crash_everywhere(&workload);
    teardown(&workload);
}

/* Finish the swap on a copy of @image, and return the number of .log files that remain. With
 * @loses_digest, remove the first segment's .digest before. */
static size_t count_logs_after_swap(const struct sim_disk *image, bool loses_digest)
{
    struct sim_disk *disk = sim_disk_copy(image);
    if (loses_digest) {
        CHECK_INT(disk_remove(disk, FIRST_SEGMENT ".digest"), 0);
    }
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 6});
    struct io_entries entries;
    struct log_case log;
    size_t count = 0;

    log_init(&log, sim, false);
    CHECK_INT(io_dir_list(log.io, log.dir, &entries, nullptr), PYR_OK);
    CHECK_INT(segment_finish_swaps(log.io, log.dir, &log.options.log, &entries, nullptr), PYR_OK);
    io_entries_free(log.io, &entries);

    CHECK_INT(io_dir_list(log.io, log.dir, &entries, nullptr), PYR_OK);
    for (size_t index = 0; index < entries.count; index++) {
        const char *name = entries.rows[index].name;
        count += segment_name_base(name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE) >= 0;
    }
    io_entries_free(log.io, &entries);
    sim_destroy(sim);
    sim_disk_destroy(disk);
    return count;
}

/* Only the .digest says which segments the compacted one replaces. */
TEST(segment_crash, removes_the_inputs_of_a_swap_that_has_lost_its_digest)
{
    enum { CRASHES_PER_EVENT = 8 };
    static struct workload workload;
    size_t swap_count = 0;
    setup(&workload);
    workload.log.key = "one key";
    CHECK(append_and_sync(&workload, 60));
    uint64_t segment_count = segment_log_segments(workload.log.log);
    workload.log.options.segment_bytes_max *= 8; /* The compaction then merges its inputs. */
    log_case_close(&workload.log);
    CHECK_INT(log_case_open(&workload.log), PYR_OK);
    sim_record_start(workload.disk);
    CHECK(compact(&workload));
    sim_record_stop(workload.disk);
    CHECK(segment_log_segments(workload.log.log) < segment_count);

    for (size_t turn = 0; turn < CRASHES_PER_EVENT * sim_record_count(workload.disk); turn++) {
        struct sim_disk *image =
            sim_record_image(workload.disk, turn / CRASHES_PER_EVENT, SIM_CRASH_RANDOM,
                             case_seed(turn), &(uint64_t){0});
        if (disk_find(image, FIRST_SEGMENT ".log.swap", &(uint32_t){0}) == 0) {
            CHECK_INT(count_logs_after_swap(image, true), count_logs_after_swap(image, false));
            swap_count++;
        }
        sim_disk_destroy(image);
    }
    CHECK(swap_count > 0);
    teardown(&workload);
}

/* -- Failures -- */

/* Fail each operation of @kind in turn, and check that no synced data is lost. */
static void fail_each(enum sim_kind kind, int error)
{
    static struct workload workload;
    bool has_failed = true;
    uint64_t bad = 0;
    for (uint64_t nth = 1; has_failed && nth < 2000; nth += case_step()) {
        char where[64];
        setup(&workload);
        record_recovery_point(&workload, &(struct recovery_point){0}, 0);
        sim_fault_add(workload.sim, &(struct sim_fault){.kind = kind, .nth = nth, .error = error});

        run_workload(&workload);

        has_failed = sim_fault_count(workload.sim) > 0;
        sim_faults_clear(workload.sim);
        struct expected expected = workload.expected[workload.expected_count - 1];
        log_case_close(&workload.log);
        (void)snprintf(where, sizeof where, "kind %d, failure %llu", (int)kind,
                       (unsigned long long)nth);
        struct sim_disk *disk = sim_disk_crash(workload.disk, SIM_CRASH_NONE, nth);
        bad += !recovers(disk, &expected, false, where);
        sim_disk_destroy(disk);
        sim_destroy(workload.sim);
        sim_disk_destroy(workload.disk);
    }
    CHECK_INT(bad, 0);
    CHECK(!has_failed);
}

TEST(segment_failure, of_every_write_loses_nothing)
{
    fail_each(SIM_WRITE, 0);
}

/* A failed sync is permanent (SEG-6). */
TEST(segment_failure, of_every_sync_loses_nothing)
{
    fail_each(SIM_SYNC, 0);
    fail_each(SIM_SYNC_DIR, 0);
}

TEST(segment_failure, of_every_rename_and_remove_loses_nothing)
{
    fail_each(SIM_RENAME, 0);
    fail_each(SIM_REMOVE, 0);
    fail_each(SIM_TRUNCATE, 0);
}

TEST(segment_failure, of_every_open_and_read_loses_nothing)
{
    fail_each(SIM_OPEN, 0);
    fail_each(SIM_READ, 0);
    fail_each(SIM_LIST, 0);
    fail_each(SIM_ALLOCATE, 0);
}

/* Fail each allocation in turn: no leak and no data loss. */
TEST(segment_failure, of_every_allocation_loses_nothing)
{
    static struct workload workload;
    uint64_t bad = 0;
    uint64_t allocations = UINT64_MAX;
    for (uint64_t nth = 1; nth < allocations; nth += case_step()) {
        char where[64];
        setup(&workload);
        record_recovery_point(&workload, &(struct recovery_point){0}, 0);
        uint64_t before = io_testing_allocations(sim_io(workload.sim));
        io_testing_fail_allocation(sim_io(workload.sim), nth);

        run_workload(&workload);

        io_testing_fail_allocation(sim_io(workload.sim), 0);
        allocations = nth == 1 ? UINT64_MAX : allocations;
        if (workload.err == PYR_OK) {
            allocations = io_testing_allocations(sim_io(workload.sim)) - before;
        }
        struct expected expected = workload.expected[workload.expected_count - 1];
        log_case_close(&workload.log);
        CHECK_INT(io_testing_allocations_live(sim_io(workload.sim)), 0);
        (void)snprintf(where, sizeof where, "allocation %llu", (unsigned long long)nth);
        bad += !recovers(workload.disk, &expected, false, where);
        sim_destroy(workload.sim);
        sim_disk_destroy(workload.disk);
    }
    CHECK_INT(bad, 0);
}

/* The sync seals the full segments, which the compaction then rewrites. */
TEST(segment_failure, of_an_allocation_in_a_sync_or_a_compaction_is_transient)
{
    static struct workload workload;

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep) && sweep.kind == 0;) {
        setup(&workload);
        workload.log.key = "one key";
        CHECK_INT(log_case_append(&workload.log, 20), PYR_OK);

        sim_sweep_arm(&sweep, workload.sim);
        bool is_done = succeeds(&workload, log_case_sync(&workload.log)) && compact(&workload);
        sim_sweep_disarm(&sweep, workload.sim);

        CHECK(is_done || workload.err == PYR_ERR_NO_MEMORY);
        workload.err = PYR_OK;
        CHECK_INT(log_case_sync(&workload.log), PYR_OK);
        CHECK(compact(&workload));
        CHECK_INT(log_case_read(&workload.log, 59, 1000), 1);
        log_case_close(&workload.log);
        CHECK_INT(io_testing_allocations_live(workload.log.io), 0);
        teardown(&workload);
    }
}

TEST(segment_failure, of_an_allocation_refuses_a_reset_in_advance)
{
    static struct workload workload;
    setup(&workload);
    CHECK(append_and_sync(&workload, 1));

    io_testing_fail_allocation(workload.log.io, 1);

    CHECK_INT(segment_log_reset_check(workload.log.log, nullptr), PYR_ERR_NO_MEMORY);
    CHECK_INT(segment_log_reset_check(workload.log.log, nullptr), PYR_OK);
    teardown(&workload);
}

/* Poll until the write has a result, and then wait until a failed one may be repeated. */
static enum pyr_err write_file(struct io_loop *loop, struct file_write **slot)
{
    const struct file_write_options options = {.loop = loop,
                                               .dir = "/new",
                                               .name = "file",
                                               .creates_dir = true};
    struct io *io = io_loop_io(loop);
    enum pyr_err err = PYR_ERR_BUSY;

    while (err == PYR_ERR_BUSY) {
        err = file_write_poll(slot, &options, bytes_of_text("text"), nullptr);
        io_loop_wait(loop, io_now_mono_ns(io) + (10 * NS_PER_S));
        (void)io_loop_dispatch(loop);
    }
    return err;
}

TEST(file_write, reports_a_failure_and_can_be_repeated)
{
    static struct workload workload;
    struct file_write *slot = nullptr;
    struct io_loop *loop = nullptr;
    setup(&workload);
    struct io *io = workload.log.io;
    CHECK_INT(io_loop_create(io, &(struct io_loop_options){.ops_max = 8}, &loop), 0);

    io_testing_fail_allocation(io, 1);
    CHECK_INT(write_file(loop, &slot), PYR_ERR_NO_MEMORY);
    sim_fault_add(workload.sim, &(struct sim_fault){.kind = SIM_MAKE_DIR, .error = ENOSPC});
    CHECK_INT(write_file(loop, &slot), PYR_ERR_DISK_FULL);
    /* The result that the slot keeps is not that of another file. */
    const struct file_write_options other = {.loop = loop, .dir = "/log", .name = "other"};
    CHECK_INT(file_write_poll(&slot, &other, bytes_of_text("text"), nullptr), PYR_OK);
    CHECK_INT(write_file(loop, &slot), PYR_OK);

    CHECK_INT(io_stat(io, "/new/file", &(struct io_stat){0}), 0);
    file_write_free(&slot);
    io_loop_destroy(loop);
    teardown(&workload);
}

/* A full disk fails only appends, which succeed again once space is freed. */
TEST(segment_failure, of_a_full_disk_is_transient)
{
    static struct workload workload;
    setup(&workload);
    CHECK_INT(log_case_append(&workload.log, 20), PYR_OK);
    CHECK_INT(log_case_sync(&workload.log), PYR_OK);
    sim_disk_set_space(workload.disk, 1);

    workload.log.value_bytes = 0;
    enum pyr_err err = PYR_OK;
    for (int round = 0; round < 400 && err == PYR_OK; round++) {
        err = log_case_append(&workload.log, 20);
    }

    CHECK_INT(err, PYR_ERR_DISK_FULL);
    int64_t end_offset = log_case_end(&workload.log);
    CHECK_INT(log_case_read(&workload.log, 0, 4096), end_offset);
    sim_disk_set_space(workload.disk, UINT64_MAX);
    CHECK_INT(log_case_append(&workload.log, 20), PYR_OK);
    CHECK_INT(log_case_sync(&workload.log), PYR_OK);
    CHECK_INT(log_case_read(&workload.log, 0, 4096), end_offset + 60);
    teardown(&workload);
}

/* Regression: retrying a failed preallocation for every batch stalled a nearly full store for
 * minutes. */
TEST(segment_append, does_not_retry_a_failed_preallocation)
{
    struct sim_disk *disk = sim_disk_create();
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct log_case subject;
    log_case_init(&subject, sim_io(sim), "/log", 1 << 20);
    CHECK_INT(log_case_open(&subject), PYR_OK);
    CHECK_INT(log_case_append(&subject, 1), PYR_OK);
    const struct sim_fault full = {.kind = SIM_ALLOCATE,
                                   .times = UINT64_MAX,
                                   .effect = SIM_FAIL,
                                   .error = ENOSPC};
    sim_fault_add(sim, &full);
    uint64_t before = sim_count(sim, SIM_ALLOCATE);

    subject.value_bytes = 9000;
    enum pyr_err err = log_case_append(&subject, 20);

    CHECK_INT(err, PYR_OK);
    uint64_t asked = sim_count(sim, SIM_ALLOCATE) - before;
    CHECK(asked >= 1);
    CHECK(asked < 10);
    CHECK_INT(log_case_read(&subject, 0, 1 << 16), 63);
    log_case_close(&subject);
    sim_destroy(sim);
    sim_disk_destroy(disk);
}

/* -- The cost of an idle log -- */

static int64_t log_file_bytes(struct log_case *subject)
{
    struct io_stat stat;
    CHECK_INT(io_stat(subject->io, log_case_path(subject, 0, SEGMENT_KIND_LOG), &stat), 0);
    return stat.bytes;
}

TEST(segment_append, preallocates_only_for_a_busy_log)
{
    struct sim_disk *disk = sim_disk_create();
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct log_case subject;
    log_case_init(&subject, sim_io(sim), "/log", SEGMENT_BYTES_MAX);
    CHECK_INT(log_case_open(&subject), PYR_OK);

    CHECK_INT(log_case_append(&subject, 20), PYR_OK);
    CHECK_INT(sim_count(sim, SIM_ALLOCATE), 0);
    CHECK_INT(log_file_bytes(&subject), segment_log_end(subject.log).bytes);

    subject.value_bytes = 9000;
    CHECK_INT(log_case_append(&subject, 12), PYR_OK);
    CHECK_INT(sim_count(sim, SIM_ALLOCATE), 1);
    CHECK(log_file_bytes(&subject) >= 2 * SEGMENT_ALLOCATE_BYTES_MIN);
    log_case_close(&subject);
    sim_destroy(sim);
    sim_disk_destroy(disk);
}

/* An empty log has no epoch file, and a new epoch adds nothing to the two fsyncs of a segment. */
TEST(segment_sync, does_not_sync_the_epoch_file)
{
    struct sim_disk *disk = sim_disk_create();
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct log_case subject;
    struct io_stat stat;
    log_case_init(&subject, sim_io(sim), "/log", 1 << 20);
    CHECK_INT(log_case_open(&subject), PYR_OK);
    CHECK_INT(io_stat(subject.io, "/log/" SEGMENT_EPOCH_FILE_NAME, &stat), ENOENT);
    CHECK_INT(log_case_append(&subject, 1), PYR_OK);
    CHECK_INT(log_case_sync(&subject), PYR_OK);
    uint64_t before = sim_count(sim, SIM_SYNC) + sim_count(sim, SIM_SYNC_DIR);

    subject.epoch = 7;
    CHECK_INT(log_case_append(&subject, 1), PYR_OK);
    CHECK_INT(log_case_sync(&subject), PYR_OK);

    CHECK_INT(sim_count(sim, SIM_SYNC) + sim_count(sim, SIM_SYNC_DIR) - before, 2);
    log_case_close(&subject);
    sim_destroy(sim);
    sim_disk_destroy(disk);
}

/* A power failure can damage the epoch file. Recovery must not need disk space to replace it. */
TEST(segment_log, opens_without_space_for_the_epoch_file)
{
    static const char path[] = "/log/" SEGMENT_EPOCH_FILE_NAME;
    struct sim_disk *disk = sim_disk_create();
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 1});
    struct log_case subject;
    size_t count = 0;
    log_case_init(&subject, sim_io(sim), "/log", 1 << 20);
    CHECK_INT(log_case_open(&subject), PYR_OK);
    CHECK_INT(log_case_append(&subject, 1), PYR_OK);
    CHECK_INT(log_case_sync(&subject), PYR_OK);
    log_case_close(&subject);
    log_case_poke(subject.io, path, 0, (struct bytes){0});
    sim_fault_add(
        sim,
        &(struct sim_fault){.kind = SIM_WRITE, .name = SEGMENT_EPOCH_FILE_NAME, .error = ENOSPC});

    CHECK_INT(log_case_open(&subject), PYR_OK);
    CHECK_INT(sim_fault_count(sim), 1);
    CHECK_INT(log_case_sync(&subject), PYR_OK);

    uint8_t *text = log_case_load(subject.io, path, &count);
    CHECK_INT(count, strlen("0\n1\n0 0\n"));
    CHECK_BYTES(text, "0\n1\n0 0\n", count);
    free(text);
    log_case_close(&subject);
    sim_destroy(sim);
    sim_disk_destroy(disk);
}
