/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that damage in a log without another copy costs only the damaged batches. Covers
 * segment/gap.c, repair/gap_repair.c and file_check.c, and what recovery, compaction and the
 * search for aborted transactions do with gaps.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "gap_case.h"
#include "io/by_path.h"
#include "io/testing.h"
#include "lib/case.h"
#include "record/batch.h"
#include "record/control.h"
#include "segment/aborted.h"
#include "segment/compaction/compact.h"
#include "segment/compaction/compact_internal.h"
#include "segment/compaction/offset_map.h"
#include "segment/file_check.h"
#include "segment/internal.h"
#include "segment/mirror.h"
#include "segment/repair/fill_file.h"
#include "segment/repair/lost_markers.h"
#include "segment/repair/mirror_repair.h"
#include "segment/repair/verify.h"
#include "sim/io/io.h"
#include "sim/io/sweep.h"

/* -- Reading -- */

TEST(segment_gap, a_flipped_bit_costs_exactly_one_batch)
{
    struct gap_case fixture;
    gap_case_init(&fixture);
    const char *path = gap_case_path(&fixture, 0);

    /* Every byte of the first batches, and then a sample. */
    for (uint32_t at = 0; sim_disk_flip(fixture.disk, path, at, at % 8); at += at < 1000 ? 1 : 13) {
        CHECK_INT(gap_case_survey(&fixture).record_count, BATCH_RECORDS);
        CHECK(sim_disk_flip(fixture.disk, path, at, at % 8));
    }

    CHECK_INT(gap_case_survey(&fixture).record_count, 0);
    gap_case_deinit(&fixture);
}

/* A block of 4 KiB overlaps ten batches. */
TEST(segment_gap, a_bad_sector_or_a_zeroed_block_costs_only_its_batches)
{
    static const uint8_t zeros[BLOCK_BYTES];
    struct gap_case bad;
    struct gap_case zeroed;
    gap_case_init(&bad);
    gap_case_init(&zeroed);

    CHECK(sim_disk_break_sector(bad.disk, gap_case_path(&bad, 0), BLOCK_BYTES));
    CHECK(sim_disk_poke(zeroed.disk, gap_case_path(&zeroed, 0), BLOCK_BYTES,
                        (struct bytes){zeros, sizeof zeros}));

    const struct segment_loss loss = gap_case_survey(&bad);
    CHECK_INT(loss.record_count, 10 * BATCH_RECORDS);
    CHECK_INT(loss.end.value - loss.first.value, loss.record_count);
    CHECK_INT(gap_case_survey(&zeroed).record_count, loss.record_count);
    gap_case_deinit(&bad);
    gap_case_deinit(&zeroed);
}

/* Well-formed batches with valid checksums, but from another place in the log. */
TEST(segment_gap, a_misdirected_write_is_never_served)
{
    struct gap_case fixture;
    size_t count = 0;
    gap_case_init(&fixture);
    uint8_t *data = log_case_load(fixture.log.io, gap_case_path(&fixture, 0), &count);

    CHECK(sim_disk_poke(fixture.disk, gap_case_path(&fixture, fixture.log.recovery_point.segment),
                        0, (struct bytes){data, BLOCK_BYTES}));

    CHECK_INT(gap_case_survey(&fixture).first.value, fixture.log.recovery_point.segment);
    free(data);
    gap_case_deinit(&fixture);
}

TEST(segment_gap, is_not_reported_for_a_shortage)
{
    struct gap_case fixture;
    struct segment_view view;
    gap_case_init(&fixture);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 600, 1));
    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, nullptr), PYR_OK);

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct segment_gap gap;
        sim_sweep_arm(&sweep, fixture.sim);
        enum pyr_err err = segment_gap_find(&view, BATCH_RECORDS, &gap, nullptr);
        sim_sweep_disarm(&sweep, fixture.sim);
        CHECK(err == PYR_OK ? gap.offset_end == gap.offset + BATCH_RECORDS : err_is_shortage(err));
    }
    segment_log_view_release(fixture.log.log, &view);
    gap_case_deinit(&fixture);
}

/* -- Aborted transactions -- */

/* Set up a log with a commit marker and, two segments later, an abort marker that is damaged.
 * Return the offset of the second transaction. */
static int64_t setup_damaged_abort(struct gap_case *fixture)
{
    gap_case_init_empty(fixture);
    CHECK_INT(log_case_append(&fixture->log, 2), PYR_OK);
    gap_case_append_marker(fixture, 0, true);
    const int64_t first = log_case_end(&fixture->log);
    CHECK_INT(log_case_append(&fixture->log, BATCHES), PYR_OK);
    gap_case_append_marker(fixture, first, false);
    const struct segment_end end = segment_log_end(fixture->log.log);
    CHECK_INT(log_case_append(&fixture->log, BATCHES), PYR_OK);
    CHECK_INT(log_case_sync(&fixture->log), PYR_OK);
    CHECK(sim_disk_flip(fixture->disk, gap_case_path(fixture, end.segment), end.bytes - 1, 0));
    return first;
}

static struct abort_search search_of(struct gap_case *fixture, int64_t offset, int64_t range_end)
{
    return (struct abort_search){.io = fixture->log.io,
                                 .offset = offset,
                                 .offset_end = log_case_end(&fixture->log),
                                 .range_end = range_end};
}

/* The index leads the search past the commit marker, which shows that the gap does not matter. */
TEST(abort_search, fails_at_a_gap_only_if_an_outcome_may_be_in_it)
{
    static const int64_t starts[] = {BATCH_RECORDS, 0};
    struct gap_case fixture;
    const int64_t undecided = setup_damaged_abort(&fixture);

    for (size_t turn = 0; turn < 2 * COUNT_OF(starts); turn++) {
        bool needs_gap = turn % 2 == 1;
        struct abort_search search = search_of(&fixture, starts[turn / 2], undecided + needs_gap);

        while (abort_search_next(&search, fixture.log.log)) {
            abort_search_run(&search);
        }

        CHECK_INT(search.error.code, needs_gap ? PYR_ERR_CORRUPT : PYR_OK);
        CHECK_INT(search.settled_end, undecided);
        CHECK_INT(search.count, 0);
        abort_search_deinit(&search, fixture.log.log);
    }
    gap_case_deinit(&fixture);
}

/* Damage in a segment that has since left the log is no reason to give up. */
TEST(abort_search, is_busy_while_its_segments_are_replaced)
{
    struct gap_case fixture;
    const int64_t undecided = setup_damaged_abort(&fixture);
    struct segment_log *log = fixture.log.log;
    struct abort_search stale = search_of(&fixture, undecided, undecided + 1);
    struct abort_search waiting = stale;
    struct abort_search outdated = stale;
    outdated.rewrite_id = segment_log_rewrite_id(log);

    segment_job_begin(log, SEGMENT_JOB_INSTALL);
    CHECK(!abort_search_next(&waiting, log));
    segment_job_end(log, SEGMENT_JOB_INSTALL);
    CHECK(abort_search_next(&stale, log));
    abort_search_run(&stale);
    CHECK_INT(stale.error.code, PYR_ERR_CORRUPT);
    const struct segment_loss any = {.record_count = INT64_MAX,
                                     .first = {stale.offset},
                                     .end = {INT64_MAX},
                                     .abort_count = 1};
    CHECK_INT(gap_case_drop(&fixture, any), SEGMENT_COMPACT_DONE);
    CHECK(!abort_search_next(&stale, log));
    CHECK(!abort_search_next(&outdated, log));

    CHECK_INT(waiting.error.code, PYR_ERR_BUSY);
    CHECK_INT(stale.error.code, PYR_ERR_BUSY);
    CHECK_INT(outdated.error.code, PYR_ERR_BUSY); /* Its caller may hold an aborted batch. */
    abort_search_deinit(&outdated, log);
    abort_search_deinit(&waiting, log);
    abort_search_deinit(&stale, log);
    gap_case_deinit(&fixture);
}

/* A list without the transaction would let consumers read its records. */
TEST(abort_search, finds_the_transaction_or_reports_a_shortage)
{
    struct gap_case fixture;
    gap_case_init(&fixture);
    gap_case_append_marker(&fixture, 0, false);

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct abort_search search = search_of(&fixture, 0, 1);
        sim_sweep_arm(&sweep, fixture.sim);
        while (abort_search_next(&search, fixture.log.log)) {
            abort_search_run(&search);
        }
        sim_sweep_disarm(&sweep, fixture.sim);
        CHECK(search.error.code == PYR_OK ? search.count == 1 : err_is_shortage(search.error.code));
        abort_search_deinit(&search, fixture.log.log);
    }
    gap_case_deinit(&fixture);
}

TEST(lost_markers, finds_the_transaction_or_reports_a_shortage)
{
    static uint8_t memory[BLOCK_BYTES];
    struct gap_case fixture;
    gap_case_init_empty(&fixture);
    struct segment_log *log = fixture.log.log;
    CHECK_INT(log_case_append_batch(&fixture.log,
                                    gap_case_transactional_batch(
                                        &fixture, (struct bytes_mut){memory, sizeof memory}, 0)),
              PYR_OK);
    gap_case_append_marker(&fixture, 0, false);
    const struct segment_end end = segment_log_end(log);
    CHECK_INT(log_case_append(&fixture.log, BATCHES), PYR_OK);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), end.bytes - 1, 0));

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct lost_markers search;
        lost_markers_init(&search, log, &log->rows[0]->info);
        sim_sweep_arm(&sweep, fixture.sim);
        while (lost_markers_next(&search, log)) {
            (void)lost_markers_run(&search, SEGMENT_BYTES);
        }
        sim_sweep_disarm(&sweep, fixture.sim);
        CHECK(search.error.code == PYR_OK ? search.count == 1 : err_is_shortage(search.error.code));
        lost_markers_deinit(&search, log);
    }
    gap_case_deinit(&fixture);
}

/* -- Opening -- */

TEST(segment_gap, a_log_opens_with_any_byte_of_its_last_segment_changed)
{
    for (uint32_t at = 0, end = 1; at < end; at += 37) {
        struct gap_case fixture;
        gap_case_init(&fixture);
        end = fixture.log.recovery_point.bytes;
        CHECK(sim_disk_flip(
            fixture.disk, gap_case_path(&fixture, fixture.log.recovery_point.segment), at, at % 8));

        gap_case_reopen(&fixture);
        CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);

        CHECK_INT(log_case_end(&fixture.log), RECORDS + (10 * BATCH_RECORDS));
        int64_t lost = gap_case_survey(&fixture).record_count;
        bool has_copy = at / BLOCK_BYTES == end / BLOCK_BYTES; /* See segment/tail.h. */
        CHECK(lost == BATCH_RECORDS || (lost == 0 && has_copy));
        gap_case_deinit(&fixture);
    }
}

TEST(segment_gap, a_truncated_segment_keeps_its_offsets)
{
    for (int turn = 0; turn < 4; turn++) {
        struct gap_case fixture;
        gap_case_init(&fixture);
        int64_t base = turn % 2 == 0 ? 0 : fixture.log.recovery_point.segment;
        int64_t bytes = turn < 2 ? 1000 : 0;
        CHECK(sim_disk_truncate(fixture.disk, gap_case_path(&fixture, base), bytes));

        gap_case_reopen(&fixture);

        CHECK_INT(log_case_end(&fixture.log), RECORDS);
        CHECK_INT(gap_case_survey(&fixture).first.value,
                  base + (bytes > 0 ? 2 * BATCH_RECORDS : 0));
        gap_case_deinit(&fixture);
    }
}

/* Delete the .digest of the first two segments, and open the log as a replica does whose checkpoint
 * has forgotten their epochs. */
static void reopen_without_digests(struct gap_case *fixture)
{
    struct log_case *log = &fixture->log;
    gap_case_checkpoint(fixture);
    fixture->point.is_only_copy = false;
    fixture->point.epochs = nullptr;
    fixture->point.epoch_count = 0;

    for (size_t index = 0; index < 2; index++) {
        int64_t base = log->log->rows[index]->info.identity.offset_base;
        CHECK_INT(io_remove(log->io, log_case_path(log, base, SEGMENT_KIND_DIGEST)), 0);
    }
    CHECK_INT(gap_case_restart(fixture), PYR_OK);
    log->log->is_only_copy = true; /* Lets reads pass gaps. */
}

/* The first segment has lost its last batch. If the next .log starts with a later epoch, the epoch
 * at which the first one ended is unknown, so the two become one segment. */
TEST(segment_gap, reassembly_ends_a_segment_only_where_its_epoch_is_certain)
{
    for (int32_t epoch = 2; epoch <= 3; epoch++) {
        struct gap_case fixture;
        gap_case_init_empty(&fixture);
        CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
        const struct segment_end first = segment_log_end(fixture.log.log);
        fixture.log.epoch = epoch;
        for (int segment = 1; segment < 3; segment++) {
            segment_log_roll_soon(fixture.log.log);
            CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
        }
        CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
        CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), first.bytes - 1, 0));

        reopen_without_digests(&fixture);

        CHECK_INT(segment_log_segments(fixture.log.log), epoch == 2 ? 3 : 2);
        const struct segment_loss loss = gap_case_survey(&fixture);
        CHECK_INT(loss.record_count, BATCH_RECORDS);
        CHECK_INT(loss.end.value, first.offset);
        gap_case_deinit(&fixture);
    }
}

/* A misdirected write has repeated two batches. Without an index, either copy may be wrong. */
TEST(segment_gap, reassembly_refuses_a_file_that_has_an_offset_twice)
{
    struct gap_case fixture;
    size_t count = 0;
    gap_case_init(&fixture);
    uint8_t *file = log_case_load(fixture.log.io, gap_case_path(&fixture, 0), &count);
    const struct bytes batches = {file,
                                  (size_t)2 * batch_header_of((struct bytes){file, count}).bytes};
    CHECK(sim_disk_poke(fixture.disk, gap_case_path(&fixture, 0), (int64_t)batches.count, batches));

    reopen_without_digests(&fixture);

    const struct segment_loss loss = gap_case_survey(&fixture);
    CHECK_INT(loss.first.value, 0);
    CHECK_INT(loss.record_count, fixture.log.recovery_point.segment);
    CHECK_INT(fixture.log.report.quarantine_total, 2);
    free(file);
    gap_case_deinit(&fixture);
}

/* -- Deleted files -- */

static void delete_segment(struct gap_case *fixture, int64_t base)
{
    struct segment_log *log = fixture->log.log;

    CHECK_INT(segment_files_remove(log->io, log->dir, base, SEGMENT_SUFFIX_NONE, nullptr), PYR_OK);
}

/* List the log's directory, and return whether that has requested a check. */
static bool listing_finds_deletion(struct gap_case *fixture)
{
    struct io_entries entries = {0};

    CHECK_INT(io_dir_list(fixture->log.io, "/log", &entries, nullptr), PYR_OK);
    segment_check_listing(fixture->log.log, &entries);
    io_entries_free(fixture->log.io, &entries);
    return segment_mirror_is_due(fixture->log.log);
}

static enum pyr_err run_check(struct gap_case *fixture,
                              int64_t checkpoint_end,
                              struct segment_mirror_job *ret_job)
{
    CHECK(segment_mirror_plan(fixture->log.log, ret_job));
    ret_job->checkpoint_end = checkpoint_end;
    segment_mirror_run(ret_job);
    return segment_mirror_apply(fixture->log.log, ret_job, &fixture->log.error);
}

/* The rebuild removes the old index first, which must not look as if someone else had. */
TEST(deleted_segment, is_not_what_a_failed_rebuild_of_an_index_leaves)
{
    struct segment_mirror_job job;
    struct gap_case fixture;
    gap_case_init(&fixture);
    const int64_t base = segment_log_end(fixture.log.log).segment;
    CHECK(
        sim_disk_flip(fixture.disk, log_case_path(&fixture.log, base, SEGMENT_KIND_DIGEST), 0, 0));
    segment_mirror_request_check(fixture.log.log, base, base + 1);
    sim_fault_add(fixture.sim,
                  &(struct sim_fault){.kind = SIM_WRITE, .name = ".digest", .error = ENOSPC});
    CHECK_INT(run_check(&fixture, RECORDS, &job), PYR_ERR_DISK_FULL);

    CHECK_INT(run_check(&fixture, RECORDS, &job), PYR_OK);

    CHECK_INT(gap_case_survey(&fixture).record_count, 0);
    gap_case_deinit(&fixture);
}

TEST(deleted_segment, becomes_a_lost_segment_once_a_checkpoint_covers_it)
{
    struct segment_mirror_job job;
    struct gap_case fixture;
    gap_case_init(&fixture);
    const int64_t end = fixture.log.log->rows[0]->info.end.offset;
    CHECK_INT(gap_case_survey(&fixture).record_count, 0); /* Opens the files. */
    CHECK(!listing_finds_deletion(&fixture));

    delete_segment(&fixture, 0);

    CHECK(listing_finds_deletion(&fixture));
    CHECK_INT(run_check(&fixture, end - 1, &job), PYR_ERR_BUSY);
    CHECK_INT(run_check(&fixture, end, &job), PYR_OK);
    CHECK(job.has_lost_batches && segment_is_lost(&job.info));
    CHECK(!listing_finds_deletion(&fixture));
    CHECK_INT(gap_case_survey(&fixture).record_count, end);
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    gap_case_deinit(&fixture);
}

TEST(deleted_segment, loses_its_records_with_the_log_file_but_not_with_the_index)
{
    static const enum segment_kind kinds[] = {SEGMENT_KIND_DIGEST, SEGMENT_KIND_LOG};
    struct segment_mirror_job job;
    struct gap_case fixture;
    gap_case_init(&fixture);
    const struct segment_info info = fixture.log.log->rows[1]->info;
    const int64_t base = info.identity.offset_base;

    for (size_t index = 0; index < COUNT_OF(kinds); index++) {
        bool is_log = kinds[index] == SEGMENT_KIND_LOG;
        CHECK_INT(io_remove(fixture.log.io, log_case_path(&fixture.log, base, kinds[index])), 0);

        CHECK(listing_finds_deletion(&fixture));
        CHECK_INT(run_check(&fixture, 0, &job), PYR_OK);

        CHECK_INT(job.has_lost_batches, is_log);
        CHECK_INT(gap_case_survey(&fixture).record_count, is_log ? info.end.offset - base : 0);
    }
    gap_case_deinit(&fixture);
}

/* SEG-6 */
TEST(deleted_segment, fails_the_log_unless_it_is_sealed)
{
    struct segment_mirror_job job;
    struct gap_case fixture;
    gap_case_init(&fixture);
    const int64_t base = fixture.log.recovery_point.segment;
    delete_segment(&fixture, base);
    CHECK(!listing_finds_deletion(&fixture));
    segment_mirror_request_check(fixture.log.log, base, base + 1);

    CHECK_INT(run_check(&fixture, RECORDS, &job), PYR_ERR_NOT_FOUND);

    CHECK(job.needs_recovery);
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_ERR_FAILED);
    gap_case_deinit(&fixture);
}

/* -- Dropping -- */

TEST(segment_gap, dropping_keeps_the_other_records_and_the_damaged_bytes)
{
    struct gap_case fixture;
    size_t count = 0;
    gap_case_init(&fixture);
    CHECK(sim_disk_poke(fixture.disk, gap_case_path(&fixture, 0), 600, bytes_of_text("mold")));
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 9000, 1));
    const struct segment_loss loss = gap_case_survey(&fixture);
    CHECK_INT(loss.record_count, 2 * BATCH_RECORDS);

    CHECK_INT(gap_case_drop(&fixture, loss), SEGMENT_COMPACT_DONE);
    gap_case_reopen(&fixture);

    CHECK_INT(log_case_end(&fixture.log), RECORDS);
    CHECK_INT(log_case_read(&fixture.log, 0, 1), RECORDS - loss.record_count);
    uint8_t *saved =
        log_case_load(fixture.log.io, "/log/quarantine/00000000000000000003.damaged", &count);
    assert_non_null(saved);
    CHECK(memmem(saved, count, "mold", 4));
    free(saved);
    gap_case_deinit(&fixture);
}

/* Check that one batch was dropped, and that two are in gaps, the last of which ends at @end. */
static void expect_two_lost_batches(struct gap_case *fixture, int64_t end)
{
    struct segment_loss loss = {0};

    CHECK_INT(gap_case_read(fixture, &loss), RECORDS - (3 * BATCH_RECORDS));
    CHECK_INT(loss.record_count, 2 * BATCH_RECORDS);
    CHECK_INT(loss.end.value, end);
}

/* LOS-1. In a compacted segment, a batch that claims to end too early seems to be followed by
 * offsets that compaction has removed. It may also be the last batch of its interval. */
TEST(segment_gap, covers_all_records_of_a_batch_with_a_wrong_end_offset)
{
    static const uint8_t zeros[BATCH_HEADER_BYTES - BATCH_LAST_OFFSET_DELTA_POSITION];
    static const size_t zero_counts[] = {sizeof(int32_t), sizeof zeros};
    struct gap_case fixture;
    size_t count = 0;
    gap_case_init(&fixture);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 600, 1));
    CHECK_INT(gap_case_drop(&fixture, gap_case_survey(&fixture)), SEGMENT_COMPACT_DONE);
    const char *path = gap_case_path(&fixture, 0);
    uint8_t *file = log_case_load(fixture.log.io, path, &count);
    struct batch_iter iter = {.rest = {file, count}};
    CHECK(batch_iter_next(&iter) && batch_iter_next(&iter));
    CHECK(sim_disk_flip(fixture.disk, path, 100, 0));

    /* These are the other batches of the first interval. */
    while (batch_iter_next(&iter) && iter.data.data - file <= SEGMENT_INDEX_INTERVAL_BYTES) {
        const int64_t position = iter.data.data - file;
        for (size_t index = 0; index < COUNT_OF(zero_counts); index++) {
            CHECK(sim_disk_poke(fixture.disk, path, position + BATCH_LAST_OFFSET_DELTA_POSITION,
                                (struct bytes){zeros, zero_counts[index]}));

            expect_two_lost_batches(&fixture, batch_offset_end(&iter.header));
        }
        CHECK(sim_disk_poke(fixture.disk, path, position, iter.data));
    }

    free(file);
    gap_case_deinit(&fixture);
}

/* Fill the gap of the second batch with a transactional copy, and return how that ends. */
static enum segment_compact_step fill(struct gap_case *fixture, bool settles_transactions)
{
    static uint8_t memory[BLOCK_BYTES];
    const struct bytes_mut copy = gap_case_transactional_batch(
        fixture, (struct bytes_mut){memory, sizeof memory}, BATCH_RECORDS);
    const struct segment_drop permit = {.copies = {copy.data, copy.count},
                                        .settles_transactions = settles_transactions};

    return gap_case_compact(fixture, (struct segment_compact_options){.drop = &permit});
}

/* A backup has only committed batches. If markers may be lost, a copy must not need one. */
TEST(segment_gap, a_copy_leaves_its_transaction_if_transactions_are_settled)
{
    for (int settles = 0; settles < 2; settles++) {
        struct gap_case fixture;
        size_t count = 0;
        gap_case_init(&fixture);
        CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 600, 1));

        CHECK_INT(fill(&fixture, settles), SEGMENT_COMPACT_DONE);

        gap_case_reopen(&fixture);
        CHECK_INT(log_case_read(&fixture.log, 0, 1), RECORDS);
        uint8_t *file = log_case_load(fixture.log.io, gap_case_path(&fixture, 0), &count);
        struct batch_iter iter = {.rest = {file, count}};
        CHECK(batch_iter_next(&iter) && batch_iter_next(&iter));
        CHECK_INT(iter.header.producer_id, 7);
        CHECK_INT((iter.header.attributes & BATCH_ATTRIBUTE_TRANSACTIONAL) == 0, settles);
        free(file);
        gap_case_deinit(&fixture);
    }
}

/* Run @compaction, and pretend that its output has the maximum size once it reaches @offset. */
static void run_with_output_full_at(struct segment_compact *compaction, int64_t offset)
{
    while (segment_compact_next(compaction) == SEGMENT_COMPACT_RUN) {
        if (compaction->group.info.end.offset == offset) {
            compaction->group.info.end.position = SEGMENT_BYTES_MAX;
        }
        segment_compact_run(compaction, 1);
    }
}

/* A copy, or a batch that is compressed again, may be larger than the original. The second batch is
 * the copy, and the third is an original. */
TEST(segment_gap, filling_changes_nothing_if_the_segment_would_overflow)
{
    static uint8_t memory[BLOCK_BYTES];

    for (int64_t batch = 1; batch <= 2; batch++) {
        struct segment_compact *compaction = nullptr;
        struct gap_case fixture;
        gap_case_init(&fixture);
        CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 600, 1));
        const struct segment_drop permit = {
            .copies = log_case_batch(&fixture.log, (struct bytes_mut){memory, sizeof memory},
                                     BATCH_RECORDS)};
        const struct segment_compact_options options = {.drop = &permit,
                                                        .offset_limit =
                                                            fixture.log.recovery_point.segment};
        CHECK_INT(segment_compact_create(fixture.log.log, &options, &compaction, nullptr), PYR_OK);

        run_with_output_full_at(compaction, batch * BATCH_RECORDS);

        CHECK(segment_compact_error(compaction, &fixture.log.error) != PYR_OK);
        CHECK(strstr(fixture.log.error.message, "maximum segment size"));
        segment_compact_destroy(compaction);
        CHECK_INT(gap_case_survey(&fixture).record_count, BATCH_RECORDS);
        gap_case_deinit(&fixture);
    }
}

/* The index is damaged too, so the compaction needs its copy of the log's epochs. */
TEST(segment_gap, filling_can_be_repeated_after_any_shortage)
{
    for (struct sim_sweep sweep = {.file_step = case_step()}; sim_sweep_next(&sweep);) {
        struct gap_case fixture;
        gap_case_init(&fixture);
        CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 600, 1));
        CHECK(sim_disk_flip(fixture.disk, log_case_path(&fixture.log, 0, SEGMENT_KIND_DIGEST),
                            digest_entry_position(2), 0));

        sim_sweep_arm(&sweep, fixture.sim);
        enum segment_compact_step step = fill(&fixture, true);
        sim_sweep_disarm(&sweep, fixture.sim);

        if (step != SEGMENT_COMPACT_DONE) {
            CHECK(err_is_shortage(fixture.log.error.code));
            CHECK_INT(fill(&fixture, true), SEGMENT_COMPACT_DONE);
        }
        gap_case_reopen(&fixture);
        CHECK_INT(log_case_read(&fixture.log, 0, 5000), RECORDS);
        gap_case_deinit(&fixture);
    }
}

/* The file is useless after a failed write, and may have filled the disk. */
TEST(fill_file, is_read_back_or_reports_a_shortage_and_is_removed_after_a_failed_write)
{
    static uint8_t memory[BLOCK_BYTES];
    struct gap_case fixture;
    gap_case_init_empty(&fixture);
    struct io *io = fixture.log.io;
    const struct bytes batch =
        log_case_batch(&fixture.log, (struct bytes_mut){memory, sizeof memory}, 0);
    const int64_t end = (int64_t)batch.count;
    CHECK_INT(fill_file_write(io, "/log", 0, batch, nullptr), PYR_OK);

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct bytes_mut found = {0};
        sim_sweep_arm(&sweep, fixture.sim);
        enum pyr_err err = fill_file_read(io, "/log", 0, end, &found, nullptr);
        sim_sweep_disarm(&sweep, fixture.sim);
        CHECK(err == PYR_OK ? found.count == batch.count : err_is_shortage(err));
        io_free(io, found.data);
    }
    sim_fault_add(fixture.sim, &(struct sim_fault){.kind = SIM_WRITE, .error = ENOSPC});

    CHECK_INT(fill_file_write(io, "/log", end, batch, nullptr), PYR_ERR_DISK_FULL);
    CHECK_INT(io_stat(io, "/log/" SEGMENT_FILL_FILE_NAME, &(struct io_stat){0}), ENOENT);
    gap_case_deinit(&fixture);
}

TEST(segment_gap, offsets_that_compaction_removed_from_the_end_are_no_gap)
{
    struct gap_case fixture;
    gap_case_init(&fixture);
    fixture.log.key = "overwritten";
    CHECK_INT(log_case_append(&fixture.log, 2 * BATCHES), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    const struct segment_compact_options options = {.map_bytes = 1 << 16};
    CHECK_INT(gap_case_compact(&fixture, options), SEGMENT_COMPACT_DONE);
    struct segment_view view;
    struct segment_gap gap;

    CHECK_INT(segment_log_view(fixture.log.log, RECORDS - 1, &view, nullptr), PYR_OK);
    CHECK_INT(segment_gap_find(&view, RECORDS - 1, &gap, nullptr), PYR_ERR_BUSY);

    segment_log_view_release(fixture.log.log, &view);
    gap_case_deinit(&fixture);
}

/* LOS-1 */
/* Fill a log whose first batch is overwritten later, and whose second is internal. */
static void init_with_internal_batch(struct gap_case *fixture)
{
    uint8_t memory[CONTROL_BATCH_BYTES_MAX];
    const struct bytes_mut batch = control_build((struct bytes_mut){memory, sizeof memory},
                                                 &(struct control){.type = CONTROL_TOKEN}, 0);
    gap_case_init_empty(fixture);
    batch_set_offset_and_epoch(batch, BATCH_RECORDS, fixture->log.epoch);

    fixture->log.key = "overwritten";
    CHECK_INT(log_case_append(&fixture->log, 1), PYR_OK);
    CHECK_INT(log_case_append_batch(&fixture->log, batch), PYR_OK);
    CHECK_INT(log_case_append(&fixture->log, 1), PYR_OK);
    fixture->log.key = "other";
    CHECK_INT(log_case_append(&fixture->log, BATCHES), PYR_OK);
    CHECK_INT(log_case_sync(&fixture->log), PYR_OK);
}

/* The placeholder follows removed records, and must not pass for the batch that holds them. */
TEST(segment_gap, a_read_by_record_offset_begins_where_an_ordinary_one_does)
{
    static uint8_t memory[SEGMENT_BYTES];
    const struct segment_read want = {.is_record_offset = true,
                                      .offset_end = INT64_MAX,
                                      .buffer = {memory, sizeof memory}};
    struct segment_run ordinary;
    struct segment_run run;
    struct segment_view view;
    struct gap_case fixture;
    init_with_internal_batch(&fixture);
    CHECK_INT(gap_case_compact(&fixture, (struct segment_compact_options){.map_bytes = 1 << 16}),
              SEGMENT_COMPACT_DONE);
    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, nullptr), PYR_OK);

    CHECK_INT(segment_view_read(&view, &want, &ordinary, nullptr), PYR_OK);
    CHECK_INT(segment_gap_read(&view, &want, &run, nullptr), PYR_OK);

    CHECK_INT(ordinary.internal_count, 1);
    CHECK_INT(run.position, ordinary.position);
    segment_log_view_release(fixture.log.log, &view);
    gap_case_deinit(&fixture);
}

/* LOS-7 */
TEST(segment_gap, is_made_final_without_a_change_to_the_other_batches)
{
    static uint8_t memory[SEGMENT_BYTES];
    const struct segment_read want = {.offset = BATCH_RECORDS,
                                      .offset_end = INT64_MAX,
                                      .buffer = {memory, sizeof memory}};
    struct segment_run run;
    struct segment_view view;
    struct segment_gap gap;
    struct control control;
    struct gap_case fixture;
    init_with_internal_batch(&fixture);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), BATCH_HEADER_BYTES, 0));
    const struct segment_drop drop = {
        .accepted = {.record_count = BATCH_RECORDS, .end = {BATCH_RECORDS}},
        .keeps_gaps = true};

    CHECK_INT(gap_case_compact(&fixture, (struct segment_compact_options){.drop = &drop}),
              SEGMENT_COMPACT_DONE);

    gap_case_checkpoint(&fixture);
    CHECK_INT(gap_case_restart(&fixture), PYR_OK);
    CHECK_INT(segment_compacted_end(fixture.log.log), 0); /* A state can be built from it. */
    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, nullptr), PYR_OK);
    CHECK_INT(segment_gap_find(&view, 0, &gap, nullptr), PYR_OK);
    CHECK(gap.is_final && gap.offset_end == BATCH_RECORDS);
    CHECK_INT(segment_gap_read(&view, &want, &run, nullptr), PYR_OK);
    const struct batch_header header = batch_header_of(run.data);
    CHECK(control_read(run.data, &header, &control) && control.type == CONTROL_TOKEN);
    segment_log_view_release(fixture.log.log, &view);
    gap_case_deinit(&fixture);
}

TEST(segment_gap, dropping_fails_if_the_damage_has_grown)
{
    struct gap_case fixture;
    gap_case_init(&fixture);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 600, 1));
    const struct segment_loss accepted = gap_case_survey(&fixture);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 9000, 1));

    CHECK_INT(gap_case_drop(&fixture, accepted), SEGMENT_COMPACT_FAILED);

    CHECK_INT(gap_case_survey(&fixture).record_count, 2 * BATCH_RECORDS);
    gap_case_deinit(&fixture);
}

static enum pyr_err read_limited(struct gap_case *fixture,
                                 struct segment_read want,
                                 struct segment_run *ret_run)
{
    struct segment_view view;

    CHECK_INT(segment_log_view(fixture->log.log, want.offset, &view, nullptr), PYR_OK);
    enum pyr_err err = segment_view_read(&view, &want, ret_run, nullptr);
    segment_log_view_release(fixture->log.log, &view);
    return err;
}

/* The second batch has a damaged header, so every read of its interval passes through gap.c. */
TEST(segment_gap, a_read_next_to_a_gap_keeps_to_its_limits)
{
    static uint8_t memory[SEGMENT_BYTES];
    const int64_t after_gap = INT64_C(2) * BATCH_RECORDS;
    struct segment_read want = {.offset_end = INT64_MAX, .buffer = {memory, sizeof memory}};
    struct segment_run run;
    struct gap_case fixture;
    gap_case_init(&fixture);
    CHECK_INT(read_limited(&fixture, want, &run), PYR_OK);
    size_t batch_bytes = run.data.count;
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), (int64_t)batch_bytes + 9, 7));

    want.offset = want.offset_end = BATCH_RECORDS;
    CHECK_INT(read_limited(&fixture, want, &run), PYR_OK);
    CHECK_INT(run.batches, 0);
    CHECK_INT(run.offset_next, BATCH_RECORDS);

    want.offset = after_gap;
    want.offset_end = after_gap + 1;
    CHECK_INT(read_limited(&fixture, want, &run), PYR_OK);
    CHECK_INT(run.batches, 0);
    CHECK_INT(run.offset_next, after_gap);

    want.offset_end = INT64_MAX;
    want.buffer.count = batch_bytes - 1;
    CHECK_INT(read_limited(&fixture, want, &run), PYR_ERR_TOO_LARGE);
    want.buffer.count = run.bytes_needed;
    CHECK_INT(read_limited(&fixture, want, &run), PYR_OK);
    CHECK_INT(run.offset_next, after_gap + BATCH_RECORDS);
    gap_case_deinit(&fixture);
}

/* The checkpoint has the last block, and only the second copy has the one before it. */
TEST(segment_mirror, restores_a_file_from_a_copy_whose_last_block_is_torn)
{
    char copy[PATH_BYTES_MAX];
    size_t count = 0;
    struct gap_case fixture;
    gap_case_init(&fixture);
    struct io *io = fixture.log.io;
    const struct segment_end end = fixture.log.recovery_point;
    struct mirror_startup startup = {.io = io, .dir = "/log", .end = end};
    struct segment_metadata metadata;
    CHECK_INT(segment_log_identify(io, "/log", &metadata, nullptr), PYR_OK);
    startup.log = metadata.log;
    log_case_close(&fixture.log);
    uint8_t *original = log_case_load(io, gap_case_path(&fixture, end.segment), &count);
    size_t tail_start = (size_t)end.bytes - ((size_t)end.bytes % BLOCK_BYTES);
    CHECK(tail_start > 0);
    startup.tail = (struct bytes){original + tail_start, (size_t)end.bytes - tail_start};
    (void)snprintf(copy, sizeof copy, "%s.copy", gap_case_path(&fixture, end.segment));

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        log_case_poke(io, copy, 0, (struct bytes){original, (size_t)end.bytes});
        CHECK(sim_disk_flip(fixture.disk, copy, end.bytes - 1, 0));
        CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, end.segment), 100, 0));

        sim_sweep_arm(&sweep, fixture.sim);
        enum pyr_err err = segment_mirror_restore(&startup, nullptr);
        sim_sweep_disarm(&sweep, fixture.sim);

        CHECK_INT(err_is_shortage(err) ? segment_mirror_restore(&startup, nullptr) : err, PYR_OK);
        uint8_t *restored = log_case_load(io, gap_case_path(&fixture, end.segment), &count);
        CHECK_BYTES(restored, original, (size_t)end.bytes);
        free(restored);
    }
    free(original);
    gap_case_deinit(&fixture);
}

/* The copy must not be given up, or the sync reported as done, for lack of a descriptor. */
TEST(segment_mirror, keeps_a_copy_that_a_sync_cannot_open)
{
    struct gap_case fixture;
    gap_case_init_empty(&fixture);
    segment_mirror_resume(fixture.log.log);
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    sim_fault_add(fixture.sim,
                  &(struct sim_fault){.kind = SIM_OPEN, .name = ".log.copy", .error = EMFILE});

    CHECK_INT(log_case_sync(&fixture.log), PYR_ERR_NO_FILES);

    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    CHECK(!sim_disk_is_dirty(fixture.disk, "/log/00000000000000000000.log.copy"));
    gap_case_deinit(&fixture);
}

/* LOS-7. The gap reaches into a later epoch, so it takes a part of the placeholder after it. */
TEST(segment_gap, is_made_final_before_a_placeholder_that_spans_two_epochs)
{
    uint8_t memory[CONTROL_BATCH_BYTES_MAX];
    const struct bytes_mut internal = control_build((struct bytes_mut){memory, sizeof memory},
                                                    &(struct control){.type = CONTROL_TOKEN}, 0);
    struct gap_case fixture;
    gap_case_init_empty(&fixture);
    fixture.log.key = "damaged";
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    for (fixture.log.key = "overwritten"; fixture.log.epoch < 4; fixture.log.epoch++) {
        CHECK_INT(log_case_append_batch(&fixture.log, internal), PYR_OK);
        CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    }
    CHECK_INT(log_case_append(&fixture.log, BATCHES), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    CHECK_INT(gap_case_compact(&fixture, (struct segment_compact_options){.map_bytes = 1 << 16}),
              SEGMENT_COMPACT_DONE);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), BATCH_HEADER_BYTES, 0));
    struct segment_drop drop = {.keeps_gaps = true};
    (void)gap_case_read(&fixture, &drop.accepted);

    CHECK_INT(gap_case_compact(&fixture, (struct segment_compact_options){.drop = &drop}),
              SEGMENT_COMPACT_DONE);

    gap_case_deinit(&fixture);
}

/* Return the end of the records that are lost after a start on @disk, which this destroys. */
static int64_t loss_end_after_start(const struct gap_case *crashed, struct sim_disk *disk)
{
    struct gap_case fixture = {.disk = disk, .point = crashed->point};
    struct segment_loss loss = {0};

    fixture.sim = sim_create(&(struct sim_options){.disk = disk, .seed = 5});
    log_case_init(&fixture.log, sim_io(fixture.sim), "/log", SEGMENT_BYTES);
    CHECK_INT(gap_case_restart(&fixture), PYR_OK);
    (void)gap_case_read(&fixture, &loss);
    gap_case_deinit(&fixture);
    return loss.end.value;
}

/* The hash at the start of the last segment is lost, so only a reassembly can keep its batches. */
TEST(segment_gap, a_crash_during_a_reassembly_loses_no_more_records)
{
    struct gap_case fixture;
    gap_case_init(&fixture);
    gap_case_checkpoint(&fixture);
    int64_t bases[3];
    for (size_t index = 0; index < COUNT_OF(bases); index++) {
        bases[index] = fixture.log.log->rows[index]->info.identity.offset_base;
        const char *digest = log_case_path(&fixture.log, bases[index], SEGMENT_KIND_DIGEST);
        CHECK_INT(io_remove(fixture.log.io, digest), 0);
    }
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), BATCH_HEADER_BYTES, 0));

    sim_record_start(fixture.disk);
    CHECK_INT(gap_case_restart(&fixture), PYR_OK);
    sim_record_stop(fixture.disk);

    for (size_t event = 0; event < sim_record_count(fixture.disk); event++) {
        struct sim_disk *image =
            sim_record_image(fixture.disk, event, SIM_CRASH_ALL, 0, &(uint64_t){0});
        CHECK(loss_end_after_start(&fixture, image) <= bases[2]);
    }
    gap_case_deinit(&fixture);
}
