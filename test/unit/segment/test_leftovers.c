/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests recovery, repair and verification with files that are unusual or do not fit the checkpoint.
 */
#include <errno.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "gap_case.h"
#include "io/expiry_clock.h"
#include "io/ops.h"
#include "lib/case.h"
#include "record/control.h"
#include "segment/file_check.h"
#include "segment/mirror.h"
#include "segment/rebuild_index.h"
#include "segment/repair/fill_file.h"
#include "segment/repair/mirror_file.h"
#include "segment/repair/mirror_repair.h"
#include "segment/repair/reconstruct.h"
#include "segment/repair/salvage.h"
#include "segment/repair/verify.h"
#include "segment/state_file.h"
#include "segment/tail.h"
#include "segment/versions.h"

/* The base offsets of the second and third segment of gap_case_init(). */
enum { SECOND = 66, THIRD = 132 };

static struct gap_case fixture;
static struct log_case *const subject = &fixture.log;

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

static void expect_open_error(const char *text)
{
    log_case_close(subject);
    CHECK(log_case_open(subject) != PYR_OK);
    CHECK(strstr(subject->error.message, text));
}

/* -- Small files -- */

TEST(fill_file, reports_a_failed_open_and_a_damaged_header)
{
    const struct bytes mold = bytes_of_text("mold");
    gap_case_init_empty(&fixture);

    CHECK_INT(fill_file_write(subject->io, "/other", 0, mold, nullptr), PYR_ERR_NOT_FOUND);
    CHECK_INT(fill_file_write(subject->io, "/log", 0, mold, nullptr), PYR_OK);
    CHECK_INT(fill_file_read(subject->io, "/log", 0, MIB, &(struct bytes_mut){0}, nullptr),
              PYR_ERR_CORRUPT);

    gap_case_reopen(&fixture);
    CHECK(!exists("/log/" SEGMENT_FILL_FILE_NAME) && subject->report.quarantined == 0);
    gap_case_deinit(&fixture);
}

TEST(state_file, does_not_count_an_interrupted_write_as_damage)
{
    uint8_t data[8] = "good";
    gap_case_init_empty(&fixture);
    struct io *io = subject->io;
    put_le32(data + 4, checksum_crc32c(0, (struct bytes){data, 4}));
    log_case_poke(io, "/log/a", 0, (struct bytes){data, 2});
    log_case_poke(io, "/log/a.copy", 0, (struct bytes){data, sizeof data});
    log_case_poke(io, "/log/a.copy.new", 0, (struct bytes){data, 2});

    CHECK_INT(state_file_repair(io, "/log", "a"), STATE_FILE_INTACT);
    gap_case_deinit(&fixture);
}

static bool repairs_metadata(struct io *io, const struct segment_metadata *metadata)
{
    bool is_repaired = false;

    CHECK_INT(segment_log_repair_metadata(io, "/log", metadata, &is_repaired, nullptr), PYR_OK);
    return is_repaired;
}

TEST(segment_metadata, is_not_repaired_if_it_may_have_a_newer_format)
{
    const struct segment_metadata metadata = {0};
    gap_case_init_empty(&fixture);
    log_case_poke(subject->io, "/log/" SEGMENT_METADATA_FILE_NAME, 0, bytes_of_text("version: 1"));
    log_case_poke(subject->io, "/log/" SEGMENT_METADATA_FILE_NAME, 20, (struct bytes){0});

    CHECK(!repairs_metadata(subject->io, &metadata));
    fail_next(SIM_STAT, nullptr, EIO);
    CHECK(!repairs_metadata(subject->io, &metadata));
    gap_case_deinit(&fixture);
}

/* -- Opening -- */

TEST(segment_recover, refuses_a_checkpoint_with_another_epoch_or_hash_or_a_negative_start)
{
    gap_case_init(&fixture);
    const struct segment_end ends[] = {subject->recovery_point,
                                       segment_end_of(&subject->log->rows[1]->info)};

    for (size_t index = 0; index < COUNT_OF(ends); index++) {
        subject->recovery_point = ends[index];
        subject->may_repair = subject->is_only_copy = false;
        subject->recovery_point.epoch++;
        expect_open_error("do not match");
        remove_segment(THIRD);
    }
    subject->start = -1;
    expect_open_error("below the log start");
    gap_case_deinit(&fixture);
}

TEST(segment_recover, cannot_rebuild_the_first_index_without_a_checkpoint_of_the_boundary)
{
    gap_case_init(&fixture);
    subject->start = SECOND;
    CHECK_INT(io_remove(subject->io, digest_path(SECOND)), 0);

    expect_open_error("no previous segment");

    CHECK_INT(subject->error.code, PYR_ERR_CORRUPT);
    gap_case_deinit(&fixture);
}

/* A repair that has padded the last block may crash before it truncates the file. */
TEST(segment_recover, trims_a_sealed_segment_that_is_too_long)
{
    gap_case_init(&fixture);
    CHECK(sim_disk_truncate(fixture.disk, gap_case_path(&fixture, 0), (int64_t)3 * BLOCK_BYTES));

    gap_case_reopen(&fixture);

    CHECK_INT(subject->report.offset_damaged, -1);
    CHECK_INT(gap_case_survey(&fixture).record_count, 0);
    gap_case_deinit(&fixture);
}

/* The checkpoint still has the old first boundary. */
TEST(segment_recover, does_not_replace_segments_below_the_log_start)
{
    gap_case_init(&fixture);
    gap_case_checkpoint(&fixture);
    subject->start = fixture.point.offset_start = SECOND;
    CHECK_INT(gap_case_restart(&fixture), PYR_OK);
    CHECK_INT(segment_log_segments(subject->log), 2);

    subject->start = fixture.point.offset_start = RECORDS;
    fixture.point.boundaries[BOUNDARY_FIRST] = subject->log->rows[1]->info.start;
    log_case_close(subject);
    CHECK(sim_disk_truncate(fixture.disk, digest_path(THIRD), 0));
    CHECK(sim_disk_truncate(fixture.disk, gap_case_path(&fixture, THIRD), 0));
    CHECK_INT(gap_case_restart(&fixture), PYR_OK);
    CHECK_INT(segment_log_segments(subject->log), 0);
    gap_case_deinit(&fixture);
}

TEST(segment_recover, removes_all_segments_after_a_reset)
{
    gap_case_init(&fixture);
    fixture.point =
        (struct recovery_point){.offset_start = THIRD, .offset_end = THIRD, .is_reset = true};

    CHECK_INT(gap_case_restart(&fixture), PYR_OK);

    CHECK_INT(subject->report.files_removed, 3);
    gap_case_deinit(&fixture);
}

/* Its peers have the batches, and it must start before it can free space. */
TEST(segment_recover, gives_up_a_damaged_segment_of_a_replica_on_a_full_disk)
{
    gap_case_init(&fixture);
    gap_case_checkpoint(&fixture);
    fixture.point.is_only_copy = false;
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 600, 0));
    CHECK_INT(io_remove(subject->io, digest_path(0)), 0);
    fail_next(SIM_WRITE, ".log.cleaned", ENOSPC);

    CHECK_INT(gap_case_restart(&fixture), PYR_OK);

    segment_log_set_only_copy(subject->log, true);
    CHECK_INT(gap_case_survey(&fixture).record_count, SECOND);
    gap_case_deinit(&fixture);
}

TEST(segment_recover, moves_directories_to_quarantine_whatever_their_names)
{
    gap_case_init(&fixture);
    gap_case_checkpoint(&fixture);
    log_case_close(subject);
    CHECK_INT(io_create_dir(subject->io, "/log/lost+found"), 0);
    CHECK_INT(io_remove(subject->io, gap_case_path(&fixture, SECOND)), 0);
    CHECK_INT(io_create_dir(subject->io, gap_case_path(&fixture, SECOND)), 0);

    /* The attempt that moves the second directory still takes it for a segment. */
    CHECK_INT(gap_case_restart(&fixture), PYR_ERR_NOT_FOUND);
    CHECK_INT(gap_case_restart(&fixture), PYR_OK);

    CHECK_INT(subject->report.quarantine_total, 2);
    CHECK_INT(gap_case_survey(&fixture).record_count, THIRD - SECOND);
    gap_case_deinit(&fixture);
}

/* Only a copy of a segment that the log still needs may have its last records. */
TEST(segment_recover, keeps_a_lone_copy_only_if_its_segment_is_needed)
{
    gap_case_init(&fixture);
    subject->start = SECOND;
    remove_segment(0);
    log_case_poke(subject->io, "/log/00000000000000000000.log.copy", 0, bytes_of_text("mold"));
    struct mirror_startup startup = {.io = subject->io,
                                     .dir = "/log",
                                     .first_segment = SECOND,
                                     .end = subject->recovery_point};

    CHECK_INT(segment_mirror_restore(&startup, nullptr), PYR_OK);
    gap_case_reopen(&fixture);

    CHECK(!startup.has_repaired);
    CHECK(subject->report.files_removed == 1 && subject->report.quarantined == 0);

    gap_case_checkpoint(&fixture);
    remove_segment(SECOND);
    log_case_poke(subject->io, "/log/00000000000000000066.log.copy", 0, bytes_of_text("mold"));
    CHECK_INT(gap_case_restart(&fixture), PYR_OK);
    CHECK_INT(subject->report.quarantined, 1);
    gap_case_deinit(&fixture);
}

/* Compaction may have removed all batches of the epoch that the entry records. */
TEST(segment_recover, needs_the_checkpoint_for_the_epochs_of_a_damaged_compacted_index)
{
    gap_case_init(&fixture);
    const struct segment_compact_options options = {.keyless_end = 1};
    CHECK_INT(gap_case_compact(&fixture, options), SEGMENT_COMPACT_DONE);

    CHECK(sim_disk_flip(fixture.disk, digest_path(0), digest_entry_position(0), 0));

    expect_open_error("cannot read the leader epochs");
    gap_case_deinit(&fixture);
}

/* Another program may delete a file that recovery has already seen, and then put it back. At worst,
 * the segment becomes a gap. */
TEST(segment_recover, keeps_its_offsets_if_a_file_is_missing_for_a_moment)
{
    bool has_failed = true;

    for (uint64_t nth = 1; has_failed; nth++) {
        gap_case_init(&fixture);
        CHECK_INT(gap_case_compact(&fixture, (struct segment_compact_options){.keyless_end = 1}),
                  SEGMENT_COMPACT_DONE);
        gap_case_checkpoint(&fixture);
        log_case_close(subject);
        CHECK_INT(io_remove(subject->io, log_case_path(subject, 0, SEGMENT_KIND_INDEX)), 0);
        sim_fault_add(fixture.sim,
                      &(struct sim_fault){.kind = SIM_OPEN, .nth = nth, .error = ENOENT});

        IGNORE_ERROR(gap_case_restart(&fixture), "the fault may fail it");

        has_failed = sim_fault_count(fixture.sim) > 0;
        sim_faults_clear(fixture.sim);
        CHECK_INT(gap_case_restart(&fixture), PYR_OK);
        CHECK_INT(log_case_end(subject), RECORDS);
        CHECK(gap_case_read(&fixture, &(struct segment_loss){0}) >= RECORDS - 1 - SECOND);
        gap_case_deinit(&fixture);
    }
}

TEST(segment_recover, refuses_a_swap_whose_output_has_no_offsets)
{
    static const uint16_t kinds[] = {DIGEST_ENTRY_END, DIGEST_ENTRY_START, DIGEST_ENTRY_END};
    const char *path = "/log/00000000000000000000.digest.cleaned";
    uint8_t data[DIGEST_ENTRY_BYTES];
    gap_case_init(&fixture);
    const struct segment_digest_header header = {{subject->options.log, 0}, true, false, 1, 0};
    segment_digest_header_put(data, &header);
    log_case_poke(subject->io, path, 0, (struct bytes){data, SEGMENT_DIGEST_HEADER_BYTES});
    for (uint32_t slot = 0; slot < COUNT_OF(kinds); slot++) {
        digest_entry_put(data, &header.identity, slot, &(struct digest_entry){.kind = kinds[slot]});
        log_case_poke(subject->io, path, digest_entry_position(slot),
                      (struct bytes){data, sizeof data});
    }
    log_case_poke(subject->io, "/log/00000000000000000000.log.swap", 0, (struct bytes){0});

    expect_open_error("does not describe the compacted segment");
    gap_case_deinit(&fixture);
}

TEST(segment_dir_cleanup, removes_an_index_without_a_log_at_the_end_of_the_listing)
{
    struct segment_bases bases;
    gap_case_init_empty(&fixture);
    CHECK_INT(io_remove(subject->io, "/log/" SEGMENT_METADATA_FILE_NAME), 0);
    log_case_poke(subject->io, digest_path(0), 0, (struct bytes){0});

    CHECK_INT(segment_dir_cleanup(subject->log, &(struct recovery_point){0}, &subject->report,
                                  &bases, nullptr),
              PYR_OK);

    CHECK(!exists(digest_path(0)));
    io_free(subject->io, bases.rows);
    gap_case_deinit(&fixture);
}

/* -- Indexes and copies -- */

static enum pyr_err rebuild_last(const struct digest_entry *start,
                                 const struct digest_entry *known_end)
{
    struct segment_rebuild rebuild = {.io = subject->io,
                                      .dir = "/log",
                                      .info = segment_info_after(&subject->options.log, start, 0),
                                      .offset_trusted = known_end->offset,
                                      .offset_end = known_end->offset,
                                      .known_end = known_end,
                                      .passes_damage = true};

    return segment_rebuild(&rebuild, nullptr);
}

TEST(segment_rebuild, passes_damage_only_in_the_last_interval_of_its_own_index)
{
    gap_case_init(&fixture);
    struct segment_info info = subject->log->rows[2]->info;
    struct digest_entry end = info.end;
    log_case_close(subject);

    end.position = GIB;
    CHECK_INT(rebuild_last(&info.start, &end), PYR_ERR_CORRUPT);
    info.start.digest++;
    CHECK_INT(rebuild_last(&info.start, &info.end), PYR_ERR_CORRUPT);
    info.start.digest--;

    /* The index's first entry after the start lies past this end. */
    end = (struct digest_entry){.offset = THIRD + BATCH_RECORDS, .position = 400, .epoch = 2};
    CHECK_INT(rebuild_last(&info.start, &end), PYR_OK);
    gap_case_deinit(&fixture);
}

TEST(segment_probe, refuses_a_compacted_index_without_the_original_hash)
{
    uint8_t data[SEGMENT_DIGEST_HEADER_BYTES];
    struct segment_info info;
    gap_case_init(&fixture);
    const struct segment_digest_header header = {{subject->options.log, 0}, .is_cleaned = true};
    segment_digest_header_put(data, &header);

    log_case_poke(subject->io, digest_path(0), 0, (struct bytes){data, sizeof data});

    CHECK_INT(segment_probe_digest(subject->io, "/log", &header.identity, SEGMENT_SUFFIX_NONE,
                                   &info, nullptr),
              PYR_ERR_CORRUPT);
    gap_case_deinit(&fixture);
}

TEST(segment_tail, restores_nothing_from_a_short_backup_or_without_both_files)
{
    bool has_changed = false;
    gap_case_init(&fixture);
    const struct segment_identity identity = {subject->options.log, THIRD};
    uint32_t sequence = subject->log->tail_sequence;
    int64_t backup = SEGMENT_TAIL_AT + (int64_t)(sequence % 2) * SEGMENT_TAIL_BYTES + BLOCK_BYTES;
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, THIRD), BLOCK_BYTES, 0));
    CHECK(sim_disk_truncate(fixture.disk, digest_path(THIRD), backup + 1));

    for (enum segment_kind kind = 0; kind <= SEGMENT_KIND_COUNT; kind++) {
        CHECK_INT(
            segment_tail_restore(subject->io, "/log", &identity, sequence, &has_changed, nullptr),
            PYR_OK);
        CHECK(!has_changed);
        IGNORE_ERROR(
            io_remove(subject->io, log_case_path(subject, THIRD, kind % SEGMENT_KIND_COUNT)),
            "the file may not exist");
    }
    gap_case_deinit(&fixture);
}

static const struct io_ops *real_ops;

static int truncate_after_bytes(struct io *io, struct io_file *file, int64_t *ret_bytes)
{
    TRY_ERRNO(real_ops->bytes(io, file, ret_bytes));
    CHECK(sim_disk_truncate(fixture.disk, gap_case_path(&fixture, THIRD), BLOCK_BYTES + 1));
    return 0;
}

TEST(segment_tail, restores_a_block_that_is_cut_off_while_it_is_compared)
{
    bool has_changed = false;
    gap_case_init(&fixture);
    const struct segment_identity identity = {subject->options.log, THIRD};
    real_ops = subject->io->ops;
    struct io_ops ops = *real_ops;
    ops.bytes = truncate_after_bytes;

    subject->io->ops = &ops;
    CHECK_INT(segment_tail_restore(subject->io, "/log", &identity, subject->log->tail_sequence,
                                   &has_changed, nullptr),
              PYR_OK);
    subject->io->ops = real_ops;

    CHECK(has_changed);
    CHECK_INT(gap_case_survey(&fixture).record_count, 0);
    gap_case_deinit(&fixture);
}

TEST(segment_rebuild, refuses_a_log_that_ends_before_its_trusted_index)
{
    gap_case_init(&fixture);
    struct segment_rebuild rebuild = {
        .io = subject->io,
        .dir = "/log",
        .info = segment_info_after(&subject->options.log, &subject->log->rows[0]->info.start, 0),
        .offset_trusted = SECOND,
        .offset_end = BATCH_RECORDS};
    CHECK(sim_disk_truncate(fixture.disk, gap_case_path(&fixture, 0), 1000));

    CHECK_INT(segment_rebuild(&rebuild, nullptr), PYR_ERR_CORRUPT);

    gap_case_deinit(&fixture);
}

/* Compact the log up to @keyless_end, and then put the previous index of the first segment back. */
static void compact_and_revert_index(int64_t keyless_end)
{
    const struct segment_compact_options options = {.is_forced = true, .keyless_end = keyless_end};
    size_t count = 0;
    uint8_t *index = log_case_load(subject->io, digest_path(0), &count);

    CHECK_INT(gap_case_compact(&fixture, options), SEGMENT_COMPACT_DONE);
    log_case_poke(subject->io, digest_path(0), 0, (struct bytes){0});
    log_case_poke(subject->io, digest_path(0), 0, (struct bytes){index, count});
    free(index);
    gap_case_checkpoint(&fixture);
}

TEST(segment_versions_check, accepts_a_log_that_has_grown_by_a_merge)
{
    bool is_stale = true;
    gap_case_init(&fixture);
    CHECK_INT(gap_case_compact(
                  &fixture, (struct segment_compact_options){.is_forced = true, .keyless_end = 1}),
              SEGMENT_COMPACT_DONE);
    segment_log_configure(subject->log, 4 * (int64_t)SEGMENT_BYTES, 0, false);
    compact_and_revert_index(2);

    CHECK_INT(segment_versions_check(subject->log, 0, &is_stale, nullptr), PYR_OK);

    CHECK(!is_stale);
    gap_case_deinit(&fixture);
}

/* The listed segment ends at offset 100, and has 5000 bytes. 0.4.0 writes the generation 0. */
TEST(segment_is_stale, goes_by_the_generations_or_else_by_the_shape)
{
    static const struct {
        uint32_t listed_generation;
        uint32_t generation;
        int64_t offset_end;
        uint32_t bytes;
        bool is_stale;
    } cases[] = {{3, 2, 100, 4000, true}, {3, 3, 100, 5000, false}, {3, 4, 100, 6000, false},
                 {3, 0, 100, 6000, true}, {3, 0, 100, 4000, false}, {3, 0, 200, 9000, false},
                 {3, 0, 50, 4000, true},  {0, 0, 100, 5000, false}, {0, 7, 100, 6000, true},
                 {0, 1, 100, 4000, false}};

    uint8_t row[24] = {0};
    put_le64(row + 8, 100);
    put_le32(row + 16, 5000);

    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        const struct segment_info found = {
            .is_cleaned = true,
            .generation = cases[index].generation,
            .end = {.offset = cases[index].offset_end, .position = cases[index].bytes}};
        put_le32(row + 20, cases[index].listed_generation);

        CHECK_INT(segment_is_stale((struct bytes){row, sizeof row}, &found), cases[index].is_stale);
    }
}

/* The smaller .log lacks its last batch, or overlaps the next segment. */
TEST(segment_reconstruct_sealed, keeps_a_valid_index_unless_the_log_has_just_its_offsets)
{
    for (int is_short = 0; is_short < 2; is_short++) {
        int64_t offset_end = is_short ? SECOND : SECOND - BATCH_RECORDS;
        gap_case_init(&fixture);
        const struct segment_info original = subject->log->rows[0]->info;
        compact_and_revert_index(1);
        int64_t cut_bytes = is_short ? original.end.position / (SECOND / BATCH_RECORDS) : 0;
        CHECK(sim_disk_truncate(fixture.disk, gap_case_path(&fixture, 0),
                                subject->log->rows[0]->info.end.position - cut_bytes));
        struct segment_info info;

        CHECK_INT(segment_reconstruct_sealed(subject->log, &fixture.point, &original.start,
                                             &offset_end, nullptr),
                  PYR_OK);

        CHECK_INT(segment_probe_digest(subject->io, "/log", &original.identity, SEGMENT_SUFFIX_NONE,
                                       &info, nullptr),
                  PYR_OK);
        CHECK(!info.is_cleaned && offset_end == SECOND);
        gap_case_deinit(&fixture);
    }
}

TEST(segment_gap, is_not_found_in_the_removed_offsets_after_a_lost_batch)
{
    uint8_t data[BATCH_HEADER_BYTES];
    struct segment_view view;
    struct segment_gap gap;
    gap_case_init_empty(&fixture);
    batch_build_lost(&(struct batch_lost){.offset_count = 1}, data);
    CHECK_INT(log_case_append_batch(subject, (struct bytes_mut){data, sizeof data}), PYR_OK);
    CHECK_INT(segment_log_view(subject->log, 0, &view, nullptr), PYR_OK);
    view.info.is_cleaned = true;
    view.info.end.offset = 2;

    CHECK_INT(segment_gap_find(&view, 0, &gap, nullptr), PYR_OK);
    CHECK(gap.offset == 0 && gap.offset_end == 1);
    CHECK_INT(segment_gap_find(&view, 1, &gap, nullptr), PYR_ERR_BUSY);

    segment_log_view_release(subject->log, &view);
    gap_case_deinit(&fixture);
}

/* A misdirected write has put a control batch into an interval that has no internal entries. */
TEST(segment_gap, does_not_end_at_a_batch_that_would_shift_the_record_offsets)
{
    uint8_t memory[CONTROL_BATCH_BYTES_MAX];
    const struct bytes_mut batch = control_build((struct bytes_mut){memory, sizeof memory},
                                                 &(struct control){.type = CONTROL_TOKEN}, 0);
    gap_case_init(&fixture);
    batch_set_offset_and_epoch(batch, 1, subject->epoch);

    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 0, 0));
    CHECK(sim_disk_poke(fixture.disk, gap_case_path(&fixture, 0), 100,
                        (struct bytes){batch.data, batch.count}));

    CHECK_INT(gap_case_survey(&fixture).record_count, BATCH_RECORDS);
    gap_case_deinit(&fixture);
}

/* SEG-20 */
TEST(mirror_file, refuses_an_index_of_another_format_or_without_an_end)
{
    struct segment_info info;
    gap_case_init(&fixture);
    struct segment_info wanted = subject->log->rows[0]->info;
    const struct mirror_file file = {subject->io, "/log", &wanted, SEGMENT_KIND_DIGEST};

    fail_next(SIM_OPEN, nullptr, EINVAL); /* The file system has no direct I/O. */
    CHECK_INT(mirror_file_verify(&file, SEGMENT_SUFFIX_NONE, nullptr), PYR_OK);
    wanted.is_cleaned = true;
    CHECK_INT(mirror_file_verify(&file, SEGMENT_SUFFIX_NONE, nullptr), PYR_ERR_CORRUPT);
    wanted = subject->log->rows[2]->info;
    CHECK_INT(mirror_file_describe(&file, SEGMENT_SUFFIX_NONE, false, &info, nullptr),
              PYR_ERR_CORRUPT);

    CHECK_INT(gap_case_compact(&fixture, (struct segment_compact_options){.keyless_end = 1}),
              SEGMENT_COMPACT_DONE);
    wanted = subject->log->rows[0]->info;
    wanted.end.digest++;
    CHECK_INT(mirror_file_verify(&file, SEGMENT_SUFFIX_NONE, nullptr), PYR_ERR_CORRUPT);
    gap_case_deinit(&fixture);
}

/* The checkpoint's position and hash are from before the compaction. */
TEST(segment_mirror, restores_a_last_segment_that_was_compacted)
{
    gap_case_init(&fixture);
    struct mirror_startup startup = {.io = subject->io,
                                     .dir = "/log",
                                     .log = subject->options.log,
                                     .end = segment_end_of(&subject->log->rows[0]->info)};
    segment_mirror_resume(subject->log);
    CHECK_INT(gap_case_compact(&fixture, (struct segment_compact_options){.keyless_end = 1}),
              SEGMENT_COMPACT_DONE);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, 0), 600, 0));

    CHECK_INT(segment_mirror_restore(&startup, nullptr), PYR_OK);

    gap_case_reopen(&fixture);
    CHECK_INT(log_case_read(subject, 0, 1), RECORDS - 1);
    gap_case_deinit(&fixture);
}

TEST(segment_salvage, works_without_direct_io)
{
    bool is_replaced = false;
    gap_case_init(&fixture);
    CHECK(sim_disk_break_sector(fixture.disk, digest_path(0), 0));
    fail_next(SIM_OPEN, nullptr, EINVAL);

    CHECK_INT(segment_salvage(subject->io, "/log", THIRD, &is_replaced, nullptr), PYR_OK);

    CHECK(is_replaced);
    gap_case_deinit(&fixture);
}

TEST(segment_salvage, replaces_nothing_if_a_path_is_too_long)
{
    static char dir[PATH_BYTES_MAX];
    bool is_replaced = true;
    gap_case_init(&fixture);
    CHECK(sim_disk_break_sector(fixture.disk, digest_path(0), 0));
    memset(dir, '/', sizeof dir - 10);
    memcpy(dir + sizeof dir - 10, "log", sizeof "log");

    CHECK_INT(segment_salvage(subject->io, dir, THIRD, &is_replaced, nullptr), PYR_OK);

    CHECK(!is_replaced);
    gap_case_deinit(&fixture);
}

TEST(segment_file_open, cannot_create_a_file_in_a_missing_directory)
{
    gap_case_init_empty(&fixture);
    const struct segment_file_name name = {"/other", 0, SEGMENT_KIND_INDEX};
    CHECK_INT(segment_file_open(subject->io, &name, IO_OPEN_WRITE | IO_OPEN_CREATE,
                                &(struct io_file *){nullptr}, nullptr),
              PYR_ERR_NOT_FOUND);
    gap_case_deinit(&fixture);
}

TEST(segment_retention, corrects_timestamps_for_a_step_of_the_wall_clock)
{
    const int64_t written_ms = SIM_WALL_MS;
    gap_case_init_empty(&fixture);
    expiry_clock_align(subject->io);
    subject->files.has_old_clocks = true;
    subject->clock_ms = written_ms;
    subject->timestamp_ms = written_ms + (2 * CLOCK_STEP_MS_MAX);
    CHECK_INT(log_case_append(subject, BATCHES), PYR_OK);
    CHECK(segment_retention_due_ms(subject->log, 0, 1, INT64_MAX) > written_ms + 2);

    sim_step_wall(fixture.sim, 3 * CLOCK_STEP_MS_MAX);

    CHECK_INT(segment_retention_due_ms(subject->log, 0, 1, INT64_MAX), written_ms + 2);
    gap_case_deinit(&fixture);
}

/* -- Verifying -- */

static const struct segment_verify_result *verify(int64_t offset_end)
{
    static struct segment_verify_result result;
    const struct recovery_point expected = {.offset_end = offset_end};

    CHECK_INT(segment_verify_dir(subject->io, "/log", &expected, &result, nullptr), PYR_OK);
    return &result;
}

TEST(segment_verify, excuses_damage_past_the_checkpoint_or_in_an_interrupted_operation)
{
    static const char *const markers[] = {"/log/00000000000000000000.log.swap",
                                          "/log/" SEGMENT_INSTALL_FILE_NAME};
    gap_case_init(&fixture);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, SECOND), 600, 0));

    CHECK_INT(verify(SECOND)->finding_count, 0);
    CHECK(!verify(RECORDS)->findings[0].is_recoverable);
    for (size_t index = 0; index < COUNT_OF(markers); index++) {
        log_case_poke(subject->io, markers[index], 0, bytes_of_text("mold"));
        CHECK(verify(RECORDS)->findings[0].is_recoverable);
        CHECK_INT(io_remove(subject->io, markers[index]), 0);
    }

    CHECK_INT(io_remove(subject->io, digest_path(THIRD)), 0);
    CHECK_INT(verify(RECORDS)->offset_end, RECORDS);
    remove_segment(SECOND);
    CHECK_INT(verify(SECOND)->offset_end, SECOND);
    gap_case_deinit(&fixture);
}

TEST(segment_verify, counts_more_findings_than_it_can_list)
{
    enum { SEGMENTS = SEGMENT_FINDINGS_MAX + 2 };

    gap_case_init_empty(&fixture);
    segment_log_configure(subject->log, 1, 0, false);
    CHECK_INT(log_case_append(subject, SEGMENTS), PYR_OK);
    CHECK_INT(log_case_sync(subject), PYR_OK);

    log_case_poke(subject->io, "/log/00000000000000000000.log.copy", 0, bytes_of_text("mold"));

    CHECK_INT(verify(log_case_end(subject))->finding_count, SEGMENTS);
    gap_case_deinit(&fixture);
}
