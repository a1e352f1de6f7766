/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fails each allocation and file operation of a repair in turn. A shortage must be reported as one,
 * and a second attempt must then save as many records as an undisturbed one does. Covers
 * segment/repair/salvage.c, and the error paths of the other files in that directory.
 */
#include <errno.h>
#include <inttypes.h>

#include "gap_case.h"
#include "lib/case.h"
#include "record/batch.h"
#include "segment/file_check.h"
#include "segment/install.h"
#include "segment/mirror.h"
#include "segment/repair/mirror_repair.h"
#include "segment/repair/repair.h"
#include "segment/repair/salvage.h"
#include "segment/repair/verify.h"
#include "sim/io/sweep.h"

/* The base offsets of the second and third segment, and the first offset of the second epoch. */
enum { SECOND = 66, THIRD = 132, NEW_EPOCH = 90 };

static struct gap_case fixture;

/* The second segment's .log before any damage. */
static uint8_t original_memory[SEGMENT_BYTES];
static struct bytes original;

/* -- Damage -- */

static const char *path_of(int64_t base, enum segment_kind kind)
{
    return log_case_path(&fixture.log, base, kind);
}

static void flip(int64_t base, enum segment_kind kind, int64_t position)
{
    CHECK(sim_disk_flip(fixture.disk, path_of(base, kind), position, 0));
}

static void remove_file(int64_t base, enum segment_kind kind)
{
    CHECK_INT(io_remove(fixture.log.io, path_of(base, kind)), 0);
}

static void remove_segment(int64_t base)
{
    CHECK_INT(segment_files_remove(fixture.log.io, "/log", base, SEGMENT_SUFFIX_NONE, nullptr),
              PYR_OK);
}

/* Flip a bit in the last batch of the first epoch. */
static void damage_batch(void)
{
    struct batch_iter iter = {.rest = original};

    while (batch_iter_next(&iter) && batch_offset_end(&iter.header) < NEW_EPOCH) {
    }
    flip(SECOND, SEGMENT_KIND_LOG, (int64_t)iter.position + BATCH_HEADER_BYTES);
}

static void damage_batch_and_index(void)
{
    damage_batch();
    remove_file(SECOND, SEGMENT_KIND_DIGEST);
}

static void damage_whole_segment(void)
{
    CHECK(sim_disk_truncate(fixture.disk, path_of(SECOND, SEGMENT_KIND_LOG), 100));
    remove_file(SECOND, SEGMENT_KIND_DIGEST);
}

static void lose_segment(void)
{
    remove_segment(SECOND);
}

static void lose_last_batch(void)
{
    int64_t bytes = fixture.point.position - 100;

    log_case_close(&fixture.log);
    CHECK(sim_disk_truncate(fixture.disk, path_of(THIRD, SEGMENT_KIND_LOG), bytes));
    CHECK(sim_disk_truncate(fixture.disk, path_of(0, SEGMENT_KIND_LOG), SEGMENT_BYTES - 500));
}

static void damage_indexes(void)
{
    remove_file(0, SEGMENT_KIND_INDEX);
    remove_file(SECOND, SEGMENT_KIND_INDEX);
    flip(SECOND, SEGMENT_KIND_DIGEST, digest_entry_position(1));
}

static void break_index_sector(void)
{
    CHECK(sim_disk_break_sector(fixture.disk, path_of(SECOND, SEGMENT_KIND_DIGEST), 0));
}

static void break_last_sector(void)
{
    CHECK(sim_disk_break_sector(fixture.disk, path_of(SECOND, SEGMENT_KIND_LOG),
                                (int64_t)original.count - 1));
}

/* Recovery reads a sealed .log only if it must rebuild the index. */
static void break_sector_without_index(void)
{
    break_last_sector();
    remove_file(SECOND, SEGMENT_KIND_DIGEST);
}

/* Leave a segment below the log start, and one past the recovery point. */
static void leave_old_files(void)
{
    fixture.log.start = fixture.point.offset_start = SECOND;
    fixture.point.keeps_tail = true;
    CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
}

/* The segment past the recovery point must not become a part of the reassembled one. */
static void damage_last_segment(void)
{
    CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
    flip(THIRD, SEGMENT_KIND_LOG, 600);
    remove_file(THIRD, SEGMENT_KIND_DIGEST);
}

/* Merge the first two segments. */
static enum pyr_err compact(void)
{
    segment_log_configure(fixture.log.log, 4 * (int64_t)SEGMENT_BYTES, 0, false);
    const struct segment_compact_options options = {.is_forced = true, .keyless_end = 1};
    bool is_done = gap_case_compact(&fixture, options) == SEGMENT_COMPACT_DONE;
    return is_done ? PYR_OK : fixture.log.error.code;
}

static void lose_compacted_index(void)
{
    CHECK_INT(compact(), PYR_OK);
    remove_file(0, SEGMENT_KIND_DIGEST);
}

static void interrupt_swap(void)
{
    sim_fault_add(fixture.sim, &(struct sim_fault){.kind = SIM_REMOVE, .name = "66.log"});
    CHECK_INT(compact(), PYR_ERR_IO);
}

/* The .digest in place is that of the first input, and only the copy describes the output. */
static void interrupt_swap_and_lose_index(void)
{
    interrupt_swap();
    CHECK_INT(io_remove(fixture.log.io, "/log/00000000000000000000.digest.cleaned"), 0);
}

static void damage_compacted_segment(void)
{
    lose_compacted_index();
    fixture.point.cleaned_to = THIRD;
    flip(0, SEGMENT_KIND_LOG, 1000);
}

static void do_nothing(void)
{
}

/* -- Repairs -- */

static enum pyr_err restart(void)
{
    return gap_case_restart(&fixture);
}

static enum pyr_err restart_with_salvage(void)
{
    bool is_replaced = false;
    enum pyr_err err = restart();

    if (err != PYR_ERR_IO) {
        return err;
    }
    TRY(segment_salvage(fixture.log.io, "/log", THIRD, &is_replaced, &fixture.log.error));
    return is_replaced ? restart() : err;
}

static enum pyr_err restart_with_copies(void)
{
    struct mirror_startup startup = {.io = fixture.log.io,
                                     .dir = "/log",
                                     .log = fixture.log.options.log,
                                     .end = fixture.log.recovery_point};

    log_case_close(&fixture.log);
    TRY(segment_mirror_restore(&startup, &fixture.log.error));
    return restart();
}

static enum pyr_err run_checks(bool is_mirrored)
{
    struct segment_log *log = fixture.log.log;
    struct segment_mirror_job job;

    segment_mirror_set(log, is_mirrored);
    while (segment_mirror_is_due(log)) {
        if (segment_mirror_plan(log, &job)) {
            job.checkpoint_end = RECORDS;
            segment_mirror_run(&job);
            TRY(segment_mirror_apply(log, &job, &fixture.log.error));
        }
    }
    return PYR_OK;
}

static enum pyr_err check_with_copies(void)
{
    segment_mirror_request_check(fixture.log.log, 0, INT64_MAX);
    return run_checks(true);
}

static enum pyr_err check_without_copies(void)
{
    segment_mirror_request_check(fixture.log.log, 0, INT64_MAX);
    return run_checks(false);
}

static enum pyr_err append_with_copies(void)
{
    int64_t missing = RECORDS + 30 - log_case_end(&fixture.log);

    TRY(log_case_append(&fixture.log, (uint32_t)missing / BATCH_RECORDS));
    TRY(log_case_sync(&fixture.log));
    gap_case_checkpoint(&fixture);
    return check_with_copies();
}

static enum pyr_err overwrite_last_interval(void)
{
    struct pyr_error *error = &fixture.log.error;
    struct segment_repair repair;
    struct segment_view view;

    CHECK_INT(segment_log_view(fixture.log.log, SECOND, &view, nullptr), PYR_OK);
    enum pyr_err err =
        segment_repair_find(&view, THIRD - 1, SEGMENT_REPAIR_END_FINAL, &repair, error);
    if (err == PYR_OK) {
        err = segment_repair_write(&view, &repair, bytes_after(original, repair.before.position),
                                   error);
    }
    segment_log_view_release(fixture.log.log, &view);
    return err;
}

static enum pyr_err drop_gaps(void)
{
    const struct segment_drop permit = {.offset = SECOND,
                                        .accepted = {.record_count = RECORDS, .end = {RECORDS}},
                                        .settles_transactions = true};
    const struct segment_compact_options options = {.drop = &permit};

    return gap_case_compact(&fixture, options) == SEGMENT_COMPACT_DONE ? PYR_OK
                                                                       : fixture.log.error.code;
}

/* Stage an empty first segment, and the original batches of the second. */
static enum pyr_err stage(struct segment_install *install)
{
    TRY(segment_install_write(install, (struct bytes){0}, 0, SECOND));
    TRY(segment_install_write(install, original, 0, THIRD));
    return segment_install_commit(install);
}

static enum pyr_err install_copy(void)
{
    struct segment_log *log = fixture.log.log;
    struct segment_install install = {0};
    struct segment_manifest manifest;

    if (io_stat(fixture.log.io, "/log/" SEGMENT_INSTALL_FILE_NAME, &(struct io_stat){0}) != 0 &&
        log) {
        const struct bytes_mut data =
            segment_manifest_encode(log, 0, (struct record_offset){0}, THIRD, (struct bytes){0});
        bool has_memory =
            segment_manifest_decode((struct bytes){data.data, data.count}, &manifest) &&
            segment_install_init(&install, log, &manifest);
        enum pyr_err err = has_memory ? stage(&install) : PYR_ERR_NO_MEMORY;
        segment_install_deinit(&install);
        io_free(log->io, data.data);
        TRY(err);
    }
    log_case_close(&fixture.log);
    enum pyr_err err = segment_install_finish(fixture.log.io, "/log", &manifest, nullptr);
    TRY(err == PYR_ERR_NOT_FOUND ? PYR_OK : err);
    TRY(segment_install_forget(fixture.log.io, "/log", nullptr));
    return restart();
}

/* -- The sweep -- */

struct scenario {
    void (*damage)(void);
    enum pyr_err (*repair)(void);
    int64_t lost_count; /* The records that may be missing afterward. */
    bool is_mirrored;
    bool is_fragile; /* A fault other than a shortage may cost more records. */
};

static void setup(const struct scenario *scenario)
{
    struct log_case *log = &fixture.log;

    gap_case_init_empty(&fixture);
    CHECK_INT(log_case_append(log, NEW_EPOCH / BATCH_RECORDS), PYR_OK);
    log->epoch++;
    CHECK_INT(log_case_append(log, (RECORDS - NEW_EPOCH) / BATCH_RECORDS), PYR_OK);
    CHECK_INT(log_case_sync(log), PYR_OK);
    CHECK_INT(log->recovery_point.segment, THIRD);
    gap_case_checkpoint(&fixture);

    uint8_t *file = log_case_load(log->io, path_of(SECOND, SEGMENT_KIND_LOG), &original.count);
    original.data = memcpy(original_memory, file, original.count);
    free(file);
    CHECK_INT(run_checks(scenario->is_mirrored), PYR_OK);
    scenario->damage();
}

static void expect_records(const struct scenario *scenario, const struct sim_sweep *sweep)
{
    int64_t count = gap_case_read(&fixture, &(struct segment_loss){0});
    int64_t lost_count = log_case_end(&fixture.log) - fixture.log.start - count;
    bool may_lose_more = scenario->is_fragile && !sweep->is_shortage;

    if (lost_count > scenario->lost_count && !may_lose_more) {
        fail_msg("%s %" PRIu64 ": %" PRId64 " records are lost", sweep->name, sweep->nth,
                 lost_count);
    }
}

static void run_with_fault(const struct scenario *scenario, struct sim_sweep *sweep)
{
    setup(scenario);
    sim_sweep_arm(sweep, fixture.sim);
    enum pyr_err err = scenario->repair();
    sim_sweep_disarm(sweep, fixture.sim);

    bool is_misreported = err != PYR_OK && sweep->is_shortage && !err_is_shortage(err);
    if (err != PYR_OK && !is_misreported) {
        /* A log that has failed needs a restart (SEG-6). */
        bool has_failed = fixture.log.log && fixture.log.log->has_failed;
        err = has_failed ? restart_with_copies() : PYR_OK;
        err = err == PYR_OK ? scenario->repair() : err;
    }
    if (err != PYR_OK) {
        fail_msg("%s %" PRIu64 ": %s: %s", sweep->name, sweep->nth, err_name(err),
                 fixture.log.error.message);
    }
    expect_records(scenario, sweep);
    CHECK_INT(restart(), PYR_OK);
    expect_records(scenario, sweep);
    gap_case_deinit(&fixture);
}

static void sweep_faults(struct scenario scenario)
{
    struct sim_sweep sweep = {.fails_changes = true, .file_step = case_step()};

    while (sim_sweep_next(&sweep)) {
        run_with_fault(&scenario, &sweep);
    }
}

TEST(segment_faults, of_a_reassembly)
{
    sweep_faults((struct scenario){damage_batch_and_index, restart, .lost_count = BATCH_RECORDS});
}

SLOW_TEST(segment_faults, of_the_reassembly_of_the_last_segment)
{
    sweep_faults((struct scenario){damage_last_segment, restart, .lost_count = BATCH_RECORDS});
}

SLOW_TEST(segment_faults, of_the_reassembly_of_a_compacted_segment)
{
    sweep_faults(
        (struct scenario){damage_compacted_segment, restart, .lost_count = BATCH_RECORDS + 1});
}

SLOW_TEST(segment_faults, while_a_lost_segment_is_replaced)
{
    sweep_faults((struct scenario){damage_whole_segment, restart, .lost_count = THIRD - SECOND});
    sweep_faults((struct scenario){lose_segment, restart, .lost_count = THIRD - SECOND});
}

SLOW_TEST(segment_faults, while_short_files_are_extended)
{
    sweep_faults(
        (struct scenario){lose_last_batch, restart, .lost_count = BATCH_RECORDS + BATCH_RECORDS});
}

SLOW_TEST(segment_faults, while_indexes_are_rebuilt)
{
    sweep_faults((struct scenario){damage_indexes, restart, .lost_count = 0});
    sweep_faults((struct scenario){lose_compacted_index, restart, .lost_count = 1});
}

SLOW_TEST(segment_faults, while_old_files_are_removed)
{
    sweep_faults((struct scenario){leave_old_files, restart, .lost_count = 0});
}

SLOW_TEST(segment_faults, of_a_swap)
{
    sweep_faults((struct scenario){do_nothing, compact, .lost_count = 1, .is_mirrored = true});
    sweep_faults((struct scenario){interrupt_swap, restart_with_copies, .lost_count = 1,
                                   .is_mirrored = true});
}

SLOW_TEST(segment_faults, of_a_swap_that_has_lost_its_index)
{
    sweep_faults((struct scenario){interrupt_swap_and_lose_index, restart_with_copies,
                                   .lost_count = 1, .is_mirrored = true});
}

/* If its second rename fails, a .log is left only in quarantine/. */
SLOW_TEST(segment_faults, of_a_salvage)
{
    sweep_faults((struct scenario){break_index_sector, restart_with_salvage, .is_mirrored = true});
    sweep_faults((struct scenario){break_sector_without_index, restart_with_salvage,
                                   .lost_count = 12, .is_mirrored = true, .is_fragile = true});
}

SLOW_TEST(segment_faults, while_copies_are_restored)
{
    sweep_faults(
        (struct scenario){damage_batch, restart_with_copies, .lost_count = 0, .is_mirrored = true});
    sweep_faults((struct scenario){damage_batch_and_index, restart_with_copies, .lost_count = 0,
                                   .is_mirrored = true});
}

SLOW_TEST(segment_faults, of_a_check_with_copies)
{
    sweep_faults((struct scenario){do_nothing, check_with_copies, .lost_count = 0});
    sweep_faults((struct scenario){damage_batch_and_index, check_with_copies, .lost_count = 0,
                                   .is_mirrored = true});
}

SLOW_TEST(segment_faults, of_a_check_without_copies)
{
    sweep_faults((struct scenario){damage_indexes, check_without_copies, .lost_count = 0,
                                   .is_mirrored = true});
    sweep_faults((struct scenario){lose_compacted_index, check_without_copies, .lost_count = 1});
}

SLOW_TEST(segment_faults, of_a_mirrored_append)
{
    sweep_faults(
        (struct scenario){do_nothing, append_with_copies, .lost_count = 0, .is_mirrored = true});
}

SLOW_TEST(segment_faults, while_a_deleted_segment_becomes_a_lost_one)
{
    sweep_faults(
        (struct scenario){lose_segment, check_without_copies, .lost_count = THIRD - SECOND});
}

SLOW_TEST(segment_faults, while_a_bad_sector_is_overwritten)
{
    sweep_faults((struct scenario){break_last_sector, overwrite_last_interval, .lost_count = 0});
}

SLOW_TEST(segment_faults, while_gaps_are_dropped)
{
    sweep_faults((struct scenario){break_last_sector, drop_gaps, .lost_count = 12});
    sweep_faults((struct scenario){damage_batch, drop_gaps, .lost_count = BATCH_RECORDS});
}

SLOW_TEST(segment_faults, of_an_install)
{
    sweep_faults((struct scenario){do_nothing, install_copy, .lost_count = SECOND});
}
