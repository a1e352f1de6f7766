/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the rare states in which a log refuses, postpones or repeats an operation.
 */
#include <errno.h>

#include "gap_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "record/batch.h"
#include "segment/aborted.h"
#include "segment/bypass.h"
#include "segment/direct_reader.h"
#include "segment/mirror.h"
#include "segment/repair/mirror_repair.h"
#include "segment/repair/repair.h"
#include "segment/repair/scrub.h"
#include "segment/resident_index.h"
#include "sim/io/sweep.h"

/* The base offsets of the second and third segment of gap_case_init(). */
enum { SECOND = 66, THIRD = 132 };

static struct gap_case fixture;
static struct log_case *const subject = &fixture.log;
static uint8_t memory[SEGMENT_BYTES];

static const char *digest_path(int64_t base)
{
    return log_case_path(subject, base, SEGMENT_KIND_DIGEST);
}

static void remove_segment(int64_t base)
{
    CHECK_INT(segment_files_remove(subject->io, "/log", base, SEGMENT_SUFFIX_NONE, nullptr),
              PYR_OK);
}

static bool exists(const char *path)
{
    return io_stat(subject->io, path, &(struct io_stat){0}) == 0;
}

static void fail_next(enum sim_kind kind, const char *name, int error)
{
    sim_fault_add(fixture.sim, &(struct sim_fault){.kind = kind, .name = name, .error = error});
}

/* -- Jobs -- */

/* SEG-6 */
TEST(segment_log, starts_no_job_after_it_has_failed)
{
    const struct bypass_run run = {0};
    struct segment_compact *compaction = nullptr;
    gap_case_init(&fixture);
    struct segment_log *log = subject->log;
    segment_mirror_request_check(log, 0, 1);

    segment_log_record_error(log, PYR_ERR_NOT_FOUND);

    CHECK_INT(log_case_sync(subject), PYR_ERR_FAILED);
    CHECK_INT(segment_log_reset_check(log, nullptr), PYR_ERR_FAILED);
    CHECK_INT(
        segment_compact_create(log, &(struct segment_compact_options){0}, &compaction, nullptr),
        PYR_ERR_FAILED);
    CHECK(!segment_prepare_plan(log, &(struct segment_prepare){0}));
    CHECK(!segment_mirror_plan(log, &(struct segment_mirror_job){0}));
    CHECK(!segment_bypass_open(log, &run));
    gap_case_deinit(&fixture);
}

TEST(segment_log, plans_no_check_without_work_or_during_an_install)
{
    struct segment_scrub scrub = {.offset_target = RECORDS};
    gap_case_init(&fixture);
    struct segment_log *log = subject->log;

    CHECK(!segment_mirror_plan(log, &(struct segment_mirror_job){0}));
    segment_job_begin(log, SEGMENT_JOB_INSTALL);
    CHECK(!segment_scrub_plan(&scrub, log, 1));
    segment_job_end(log, SEGMENT_JOB_INSTALL);
    gap_case_deinit(&fixture);
}

/* Retention has left only the empty active segment, from which no index can be rebuilt. */
TEST(segment_log, plans_no_check_of_an_empty_first_segment)
{
    static struct segment_append job;
    gap_case_init(&fixture);
    struct segment_log *log = subject->log;
    CHECK_INT(segment_append_plan(log, &job, nullptr, 0, 0, nullptr), PYR_OK);
    segment_append_run(&job);
    CHECK_INT(segment_append_apply(log, &job, nullptr), PYR_OK);
    CHECK_INT(log_case_sync(subject), PYR_OK);
    segment_log_drop(log, 0, log->count - 1);
    CHECK(sim_disk_flip(fixture.disk, digest_path(RECORDS), 0, 0));
    struct segment_mirror_job check;

    segment_mirror_set(log, true);
    while (segment_mirror_plan(log, &check)) {
        segment_mirror_run(&check);
        CHECK_INT(segment_mirror_apply(log, &check, nullptr), PYR_OK);
    }

    CHECK(!segment_mirror_is_due(log));
    gap_case_deinit(&fixture);
}

/* The append without batches rolls an idle log. Its new segment has nothing to check or map. */
TEST(segment_append, rolls_although_the_prepared_file_is_gone)
{
    static struct segment_append job;
    struct segment_view view;
    gap_case_init(&fixture);
    struct segment_log *log = subject->log;
    log->has_prepared = true;

    CHECK_INT(segment_append_plan(log, &job, nullptr, 0, 0, nullptr), PYR_OK);
    segment_append_run(&job);
    CHECK_INT(segment_append_apply(log, &job, nullptr), PYR_OK);

    segment_damage_check_all(log, false);
    CHECK(log->rows[2]->damage.needs_check && !log->rows[3]->damage.needs_check);
    log->use_mmap = true;
    file_cache_evict(log->files, log->rows[3]);
    segment_log_take_view(log, log->rows[3], &view);
    CHECK_INT(segment_view_open(&view, nullptr), PYR_OK);
    segment_log_view_release(log, &view);
    gap_case_deinit(&fixture);
}

/* The index stores offsets in 31 bits, relative to the segment's base. */
TEST(segment_log, keeps_the_offsets_of_a_segment_within_31_bits)
{
    const struct batch_header header = {.last_offset_delta = INT32_MAX - 10, .producer_id = -1};
    const struct bytes_mut batch = {memory, BATCH_HEADER_BYTES};
    gap_case_init_empty(&fixture);
    batch_seal(batch, &header);

    for (int count = 0; count < 3; count++) {
        CHECK_INT(log_case_append_batch(subject, batch), PYR_OK);
    }
    CHECK_INT(log_case_sync(subject), PYR_OK);
    CHECK_INT(gap_case_compact(&fixture, (struct segment_compact_options){0}),
              SEGMENT_COMPACT_DONE);

    CHECK_INT(segment_log_segments(subject->log), 3);
    gap_case_deinit(&fixture);
}

TEST(segment_log, keeps_its_large_table_if_it_cannot_allocate_a_smaller_one)
{
    gap_case_init(&fixture);
    CHECK_INT(segment_log_reserve(subject->log, 100), PYR_OK);
    io_testing_fail_allocation(subject->io, 1);

    CHECK_INT(segment_log_reserve(subject->log, 1), PYR_OK);

    CHECK(subject->log->capacity > 100);
    gap_case_deinit(&fixture);
}

/* An append rolls the log and starts an epoch while a sync fails. */
TEST(segment_sync, does_not_forget_changes_from_the_time_of_its_failure)
{
    static struct segment_sync job;
    gap_case_init(&fixture);
    struct segment_log *log = subject->log;
    CHECK_INT(segment_sync_plan(log, &job, nullptr), PYR_OK);
    subject->epoch++;
    CHECK_INT(log_case_append(subject, 20), PYR_OK);

    io_testing_fail_allocation(subject->io, 1);
    segment_sync_run(&job);

    CHECK_INT(segment_sync_apply(log, &job, nullptr), PYR_ERR_NO_MEMORY);
    CHECK(log->dir_dirty && log->epochs_dirty);
    gap_case_deinit(&fixture);
}

/* A damaged copy must not fail the log, because a check replaces it. */
TEST(segment_mirror, asks_for_a_check_if_it_cannot_open_the_copy)
{
    gap_case_init_empty(&fixture);
    segment_mirror_resume(subject->log);

    fail_next(SIM_OPEN, ".log.copy", EIO);
    CHECK_INT(log_case_append(subject, 1), PYR_OK);
    fail_next(SIM_OPEN, ".log.copy", EIO);
    CHECK_INT(log_case_sync(subject), PYR_OK);
    CHECK_INT(log_case_sync(subject), PYR_OK); /* The copy is now too short. */

    CHECK(segment_mirror_is_due(subject->log));
    CHECK(!exists("/log/00000000000000000000.log.copy"));
    gap_case_deinit(&fixture);
}

/* -- Bypassing the WAL -- */

static bool may_bypass(struct bypass_run run)
{
    run.position = segment_log_end(subject->log).bytes;
    run.bytes = BLOCK_BYTES;
    struct io_file *file = segment_bypass_open(subject->log, &run);

    io_close(subject->io, file);
    return file != nullptr;
}

TEST(segment_bypass, takes_only_a_run_that_is_sure_to_be_appended_to_the_open_file)
{
    gap_case_init_empty(&fixture);
    struct segment_log *log = subject->log;
    segment_log_configure(log, MIB, 1000, false);
    segment_bypass_expect(log);
    CHECK_INT(log_case_append(subject, 1), PYR_OK);

    io_testing_fail_allocation(subject->io, 1);
    CHECK(!may_bypass((struct bypass_run){0}));
    CHECK(may_bypass((struct bypass_run){0}));
    CHECK(!may_bypass((struct bypass_run){.offset_end = (int64_t)INT32_MAX + 2}));
    CHECK(!may_bypass((struct bypass_run){.clock_ms = 1000}));
    log->use_mmap = true;
    CHECK(!may_bypass((struct bypass_run){0}));
    log->use_mmap = false;

    log->use_mmap = true; /* A mapped log has no buffer for direct I/O. */
    segment_bypass_expect(log);
    CHECK_INT(log_case_append(subject, 1), PYR_OK);
    CHECK(!log->bypass.is_append_compatible);
    gap_case_deinit(&fixture);
}

/* SEG-18. The blocks of truncated batches are still pinned, but later batches have passed them. */
TEST(segment_log, never_trims_its_batches_to_the_pinned_blocks)
{
    gap_case_init(&fixture);
    subject->log->bypass.pinned_end = BLOCK_BYTES;

    CHECK_INT(segment_log_trim(subject->log, nullptr), PYR_OK);

    CHECK_INT(gap_case_survey(&fixture).record_count, 0);
    gap_case_deinit(&fixture);
}

TEST(segment_bypass, needs_allocated_space)
{
    gap_case_init_empty(&fixture);
    segment_bypass_expect(subject->log);
    fail_next(SIM_ALLOCATE, nullptr, ENOSPC);

    CHECK_INT(log_case_append(subject, 2), PYR_OK);

    CHECK(!may_bypass((struct bypass_run){0}));
    gap_case_deinit(&fixture);
}

/* -- Compaction -- */

static bool has_work(const struct segment_drop *drop)
{
    const struct segment_compact_options options = {.drop = drop, .offset_limit = INT64_MAX};
    struct segment_compact *compaction = nullptr;

    CHECK_INT(segment_compact_create(subject->log, &options, &compaction, nullptr), PYR_OK);
    bool is_created = compaction != nullptr;
    segment_compact_destroy(compaction);
    return is_created;
}

TEST(segment_compact, has_no_work_without_a_sealed_segment_at_its_offset)
{
    gap_case_init_empty(&fixture);
    CHECK(!has_work(nullptr));
    gap_case_deinit(&fixture);

    gap_case_init(&fixture);
    subject->start = SECOND;
    gap_case_reopen(&fixture);
    CHECK(!has_work(&(struct segment_drop){.offset = SECOND - 1}));
    CHECK(has_work(&(struct segment_drop){.offset = SECOND}));
    CHECK(!has_work(&(struct segment_drop){.offset = THIRD}));
    gap_case_deinit(&fixture);
}

/* Run a compaction that must fail, and return where it reports damage. */
static int64_t compact_until_damage(void)
{
    const struct segment_compact_options options = {.offset_limit = THIRD};
    struct segment_compact *compaction = nullptr;

    CHECK_INT(segment_compact_create(subject->log, &options, &compaction, nullptr), PYR_OK);
    while (segment_compact_next(compaction) == SEGMENT_COMPACT_RUN) {
        segment_compact_run(compaction, MIB);
    }
    int64_t offset = segment_compact_report(compaction).offset_damaged;
    segment_compact_destroy(compaction);
    return offset;
}

TEST(segment_compact, reports_an_index_that_is_cut_off_or_unreadable)
{
    gap_case_init(&fixture);
    segment_log_set_only_copy(subject->log, false);
    uint32_t count = subject->log->rows[0]->info.entry_count;

    CHECK(sim_disk_truncate(fixture.disk, digest_path(0), digest_entry_position(count - 1)));
    CHECK_INT(compact_until_damage(), SECOND - 1);

    gap_case_append_marker(&fixture, 0, false);
    fail_next(SIM_READ, "132.digest", EIO);
    CHECK_INT(compact_until_damage(), THIRD);
    gap_case_deinit(&fixture);
}

/* -- Transactions -- */

static void append_transactional_batch(void)
{
    const struct bytes_mut space = {memory, sizeof memory};
    int64_t offset = log_case_end(subject);

    CHECK_INT(log_case_append_batch(subject, gap_case_transactional_batch(&fixture, space, offset)),
              PYR_OK);
}

/* Append an abort marker, and damage it. */
static void append_lost_marker(int64_t first)
{
    gap_case_append_marker(&fixture, first, false);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0),
                        segment_log_end(subject->log).bytes - 1, 0));
}

/* The marker that ends the first transaction is that of a later one without batches. */
TEST(lost_markers, aborts_each_transaction_of_a_producer_whatever_fails_first)
{
    const struct segment_drop permit = {
        .accepted = {.record_count = 2, .end = {RECORDS}, .abort_count = 4},
        .settles_transactions = true};
    const struct segment_compact_options options = {.drop = &permit};

    for (struct sim_sweep sweep = {.fails_changes = true, .file_step = 2};
         sim_sweep_next(&sweep);) {
        gap_case_init_empty(&fixture);
        append_transactional_batch();
        append_lost_marker(0);
        gap_case_append_marker(&fixture, -1, true);
        append_transactional_batch();
        append_lost_marker(BATCH_RECORDS + 2);
        segment_log_roll_soon(subject->log);
        CHECK_INT(log_case_append(subject, 1), PYR_OK);
        CHECK_INT(log_case_sync(subject), PYR_OK);

        sim_sweep_arm(&sweep, fixture.sim);
        bool is_done = gap_case_compact(&fixture, options) == SEGMENT_COMPACT_DONE;
        sim_sweep_disarm(&sweep, fixture.sim);

        gap_case_reopen(&fixture);
        CHECK(is_done || gap_case_compact(&fixture, options) == SEGMENT_COMPACT_DONE);
        CHECK_INT(gap_case_read(&fixture, &(struct segment_loss){0}), BATCH_RECORDS);
        gap_case_deinit(&fixture);
    }
}

/* A long search must not keep a thread for long. */
TEST(abort_search, continues_in_another_job_after_many_reads)
{
    enum { ABORTS = 70 };

    size_t job_count = 0;
    gap_case_init_empty(&fixture);
    segment_log_configure(subject->log, 2 * MIB, 0, false);
    subject->value_bytes = 3000;
    for (int count = 0; count < ABORTS; count++) {
        CHECK_INT(log_case_append(subject, 1), PYR_OK);
        gap_case_append_marker(&fixture, 0, false);
    }
    int64_t end = log_case_end(subject);
    struct abort_search search = {.io = subject->io, .offset_end = end, .range_end = end};

    for (; abort_search_next(&search, subject->log); job_count++) {
        abort_search_run(&search);
    }

    CHECK(job_count > 1);
    CHECK_INT(search.count, ABORTS);
    search.error.code = PYR_ERR_IO;
    CHECK(!abort_search_next(&search, subject->log));
    abort_search_deinit(&search, subject->log);
    gap_case_deinit(&fixture);
}

/* -- Reading -- */

static struct segment_view view_at(int64_t offset)
{
    struct segment_view view;

    CHECK_INT(segment_log_view(subject->log, offset, &view, nullptr), PYR_OK);
    return view;
}

static struct segment_read read_of(int64_t offset, int64_t offset_end)
{
    return (struct segment_read){.offset = offset,
                                 .offset_end = offset_end,
                                 .buffer = {memory, sizeof memory}};
}

static size_t copy_bytes(const struct segment_guard *, struct bytes_mut to, const uint8_t *from)
{
    memcpy(to.data, from, to.count);
    return to.count;
}

TEST(segment_read, reports_a_file_that_it_cannot_map_or_that_is_shorter_than_its_segment)
{
    static const struct segment_guard guard = {.copy = copy_bytes};
    gap_case_init(&fixture);
    subject->options.use_mmap = true;
    subject->options.guard = &guard;
    subject->is_only_copy = false;
    gap_case_reopen(&fixture);

    fail_next(SIM_MAP, nullptr, ENOMEM);
    CHECK_INT(log_case_read(subject, 0, 1), -1);
    CHECK_INT(subject->error.code, PYR_ERR_NO_MEMORY);
    for (int64_t bytes = 1000; bytes >= 0; bytes -= 1000) {
        file_cache_evict(&subject->files, subject->log->rows[0]);
        CHECK(sim_disk_truncate(fixture.disk, gap_case_path(&fixture, 0), bytes));
        CHECK_INT(log_case_read(subject, 0, 1), -1);
        CHECK(strstr(subject->error.message, "truncated"));
    }
    gap_case_deinit(&fixture);
}

TEST(segment_read, pins_no_mapping_for_an_empty_result_and_ignores_a_cursor_past_the_end)
{
    static alignas(BLOCK_BYTES) uint8_t direct[BLOCK_BYTES];
    struct segment_read want = read_of(0, 1);
    struct segment_run run;
    gap_case_init(&fixture);
    subject->options.use_mmap = true;
    gap_case_reopen(&fixture);
    struct segment_view view = view_at(0);
    want.cursor = &(struct segment_cursor){.serial = view.serial, .entry.position = SEGMENT_BYTES};

    CHECK_INT(segment_view_read_uncached(&view, &want, (struct bytes_mut){direct, sizeof direct},
                                         &run, nullptr),
              PYR_OK);

    CHECK(run.batches == 0 && run.position == 0 && !run.handle);
    segment_log_view_release(subject->log, &view);
    gap_case_deinit(&fixture);
}

/* The index is that of a larger version of the segment. An empty result would skip the rest. */
TEST(segment_read, does_not_take_a_stale_index_entry_for_the_end)
{
    struct segment_run run;
    gap_case_init(&fixture);
    struct segment_view view = view_at(0);
    const struct segment_read want = read_of(view.info.end.offset - 1, view.info.end.offset);
    view.passes_gaps = true;
    view.info.end.position = BATCH_HEADER_BYTES;

    CHECK_INT(segment_view_read(&view, &want, &run, nullptr), PYR_ERR_CORRUPT);

    segment_log_view_release(subject->log, &view);
    gap_case_deinit(&fixture);
}

/* Each run starts with closed files, and the lookup also loads the resident index. */
TEST(segment_view, finds_a_time_or_reports_a_shortage)
{
    gap_case_init(&fixture);

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        int64_t offset = -1;
        file_cache_evict(&subject->files, subject->log->rows[0]);
        struct segment_view view = view_at(0);
        sim_sweep_arm(&sweep, fixture.sim);
        enum pyr_err err = segment_view_find_time(&view, 1010, &offset, nullptr);
        resident_index_seek(&view, 0, &(struct segment_cursor){0});
        sim_sweep_disarm(&sweep, fixture.sim);
        CHECK(err == PYR_OK ? offset == BATCH_RECORDS : err_is_shortage(err));
        segment_log_view_release(subject->log, &view);
    }
    gap_case_deinit(&fixture);
}

TEST(segment_gap, is_found_next_to_a_bad_sector_or_reports_a_shortage)
{
    struct segment_gap gap;
    gap_case_init(&fixture);
    CHECK(sim_disk_break_sector(fixture.disk, gap_case_path(&fixture, 0), BLOCK_BYTES));
    subject->log->rows[0]->damage.has_gaps = true;
    struct segment_view view = view_at(0);

    fail_next(SIM_OPEN, nullptr, EINVAL); /* The file system has no direct I/O. */
    int64_t offset = 0;
    while (segment_gap_find(&view, offset, &gap, nullptr) == PYR_ERR_BUSY) {
        offset++;
    }
    CHECK(offset > 0 && gap.offset == offset && offset < gap.offset_end);
    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        sim_sweep_arm(&sweep, fixture.sim);
        enum pyr_err err = segment_gap_find(&view, offset, &gap, nullptr);
        sim_sweep_disarm(&sweep, fixture.sim);
        CHECK(err == PYR_OK ? gap.offset == offset : err_is_shortage(err));
    }
    CHECK_INT(segment_gap_find(&view, SECOND, &gap, nullptr), PYR_ERR_BUSY);

    struct segment_read want = read_of(offset, offset);
    struct segment_run run;
    want.is_record_offset = true;
    CHECK_INT(segment_gap_read(&view, &want, &run, nullptr), PYR_OK);
    CHECK(run.batches == 0 && run.record_next == offset);
    segment_log_view_release(subject->log, &view);
    gap_case_deinit(&fixture);
}

/* An interval is read into memory as a whole. */
TEST(segment_gap, is_not_searched_in_an_interval_that_is_too_large)
{
    gap_case_init(&fixture);
    struct segment_view view = view_at(THIRD);
    view.info.end.position = GIB;

    CHECK_INT(segment_gap_find(&view, RECORDS - 1, &(struct segment_gap){0}, nullptr),
              PYR_ERR_CORRUPT);

    segment_log_view_release(subject->log, &view);
    gap_case_deinit(&fixture);
}

/* SEG-15 */
TEST(segment_repair, takes_only_batches_that_fill_the_range_exactly)
{
    struct segment_repair repair;
    gap_case_init(&fixture);
    uint8_t *file = log_case_load(subject->io, gap_case_path(&fixture, 0), &(size_t){0});
    struct segment_view view = view_at(0);
    CHECK_INT(segment_repair_find(&view, SECOND, SEGMENT_REPAIR_END_FINAL, &repair, nullptr),
              PYR_ERR_UNSUPPORTED);
    CHECK_INT(segment_repair_find(&view, 0, SEGMENT_REPAIR_END_FINAL, &repair, nullptr), PYR_OK);
    const size_t counts[] = {repair.after.position + 1,
                             batch_header_of((struct bytes){file, BLOCK_BYTES}).bytes};

    for (size_t row = 0; row < COUNT_OF(counts); row++) {
        CHECK_INT(segment_repair_write(&view, &repair, (struct bytes){file, counts[row]}, nullptr),
                  PYR_ERR_INVALID);
    }
    repair.after.offset++;
    CHECK_INT(
        segment_repair_write(&view, &repair, (struct bytes){file, repair.after.position}, nullptr),
        PYR_ERR_INVALID);

    free(file);
    segment_log_view_release(subject->log, &view);
    gap_case_deinit(&fixture);
}

TEST(segment_tail_verify, fails_without_a_usable_index_entry_or_a_log)
{
    gap_case_init(&fixture);
    struct io *io = subject->io;
    const struct segment_info info = subject->log->rows[0]->info;
    const struct digest_entry far = {.position = GIB};

    CHECK_INT(segment_tail_verify(io, "/log", &info.identity, &info.start, nullptr),
              PYR_ERR_CORRUPT);
    CHECK_INT(segment_tail_verify(io, "/log", &info.identity, &far, nullptr), PYR_ERR_CORRUPT);
    CHECK(sim_disk_truncate(fixture.disk, digest_path(0), 0));
    CHECK_INT(segment_tail_verify(io, "/log", &info.identity, &info.end, nullptr), PYR_ERR_CORRUPT);
    remove_segment(0);
    CHECK_INT(segment_tail_verify(io, "/log", &info.identity, &info.end, nullptr), PYR_ERR_CORRUPT);
    gap_case_deinit(&fixture);
}

TEST(segment_scrub, rewinds_or_reports_a_shortage)
{
    struct segment_scrub scrub;
    gap_case_init(&fixture);
    CHECK(sim_disk_break_sector(fixture.disk, gap_case_path(&fixture, 0), BLOCK_BYTES));
    CHECK_INT(segment_scrub_init(&scrub, subject->io, (size_t)4 * BLOCK_BYTES), PYR_OK);

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        segment_scrub_start(&scrub, subject->log, SECOND - 1);
        scrub.rewind_bytes = SEGMENT_BYTES;
        CHECK(segment_scrub_plan(&scrub, subject->log, SEGMENT_BYTES));
        sim_sweep_arm(&sweep, fixture.sim);
        segment_scrub_run(&scrub);
        sim_sweep_disarm(&sweep, fixture.sim);
        enum pyr_err err = segment_scrub_apply(&scrub, subject->log, nullptr);
        CHECK(err == PYR_ERR_IO || err_is_shortage(err));
    }
    segment_scrub_deinit(&scrub, subject->io);
    gap_case_deinit(&fixture);
}
