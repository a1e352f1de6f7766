/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that bit flips and truncations in any file of a small log are detected or harmless. The
 * log has compacted, sealed and active segments; log_case_read fails the test on any wrong record.
 * Covers segment/repair/verify.c.
 */
#include <errno.h>
#include <malloc.h>
#include <stdio.h>

#include "io/testing.h"
#include "lib/case.h"
#include "log_case.h"
#include "segment/compaction/compact.h"
#include "segment/internal.h"
#include "segment/rebuild_index.h"
#include "segment/repair/scrub.h"
#include "segment/repair/verify.h"
#include "segment/writer.h"
#include "sim/io/io.h"
#include "sim/io/sweep.h"

/* -- A small log on a simulated disk -- */

struct sample_log {
    struct sim_disk *disk;
    struct segment_end recovery_point;
    int64_t records; /* Records in the intact log. */
};

static void compact_below(struct log_case *log, int64_t limit)
{
    struct segment_compact_options options = {.offset_limit = limit,
                                              .map_bytes = 1 << 16,
                                              .seed = 3};
    struct segment_compact *compaction = nullptr;
    CHECK_INT(segment_compact_create(log->log, &options, &compaction, &log->error), PYR_OK);
    assert_non_null(compaction);
    enum segment_compact_step step = segment_compact_next(compaction);
    while (step == SEGMENT_COMPACT_RUN) {
        segment_compact_run(compaction, 1000);
        step = segment_compact_next(compaction);
    }
    CHECK_INT(step, SEGMENT_COMPACT_DONE);
    segment_compact_destroy(compaction);
}

static struct sample_log sample_log_create(void)
{
    struct sample_log sample_log = {.disk = sim_disk_create()};
    /* The test opens tens of thousands of logs, so keep freed memory in the process. */
    (void)mallopt(M_MMAP_THRESHOLD, 32 << 20);
    (void)mallopt(M_TRIM_THRESHOLD, 256 << 20);
    struct sim *sim = sim_create(&(struct sim_options){.disk = sample_log.disk, .seed = 5});
    struct log_case log;
    log_case_init(&log, sim_io(sim), "/log", 700);
    CHECK_INT(log_case_open(&log), PYR_OK);
    log.records_per_batch = 1;
    log.key = "k";
    CHECK_INT(log_case_append(&log, 7), PYR_OK);
    log.epoch = 3;
    CHECK_INT(log_case_append(&log, 7), PYR_OK);
    CHECK_INT(log_case_sync(&log), PYR_OK);
    compact_below(&log, 14); /* Leaves one record of the key. */
    log.key = nullptr;
    log.epoch = 4;
    log.value_bytes = 400; /* Several digest entries per segment. */
    log_case_close(&log);
    log.options.segment_bytes_max = 12000;
    CHECK_INT(log_case_open(&log), PYR_OK);
    CHECK_INT(log_case_append(&log, 30), PYR_OK);
    CHECK_INT(log_case_sync(&log), PYR_OK);
    CHECK(segment_log_segments(log.log) >= 3);
    sample_log.recovery_point = log.recovery_point;
    log.value_bytes = 0;
    log_case_close(&log);
    sim_destroy(sim);
    return sample_log;
}

/* Open and read the whole log, with read options chosen by @turn. Returns the record count, or -1
 * on error. */
static int64_t try_log(struct sim_disk *disk, const struct sample_log *sample_log, uint64_t turn)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 6});
    struct log_case log;
    log_case_init(&log, sim_io(sim), "/log", 12000);
    log.options.use_mmap = turn % 2 == 1;
    log.recovery_point = sample_log->recovery_point;
    int64_t count = -1;
    if (log_case_open(&log) == PYR_OK) {
        count = log_case_read(&log, 0, turn % 3 == 0 ? 1 : 5000);
    }
    log_case_close(&log);
    sim_destroy(sim);
    return count;
}

/* Get the path and size of file @index. Returns false past the last file. */
static bool file_at(const struct sample_log *sample_log,
                    size_t index,
                    char *path,
                    int64_t *ret_bytes)
{
    memset(path, 0, PATH_BYTES_MAX);
    if (index >= sim_disk_file_count(sample_log->disk)) {
        return false;
    }
    *ret_bytes = sim_disk_file(sample_log->disk, index,
                               (struct bytes_mut){(uint8_t *)path, PATH_BYTES_MAX - 1});
    return true;
}

/* Return whether @position is in the mostly empty part of a .digest, where sampling is enough. */
static bool is_gap(const char *path, int64_t position)
{
    return strstr(path, ".digest") && position >= 300 && position < DIGEST_ENTRIES_AT;
}

/* -- Corruption -- */

struct tally {
    uint64_t turn;
    uint64_t detected;
    uint64_t wrong;
};

/* Flip each bit of the byte at @position, sampling in repetitive regions. */
static void flip_byte(const struct sample_log *sample_log,
                      const char *path,
                      int64_t position,
                      struct tally *tally)
{
    for (uint32_t bit = 0; bit < 8; bit++) {
        bool is_skipped = (is_gap(path, position) && position % 61 != bit) ||
                          (position > 900 && position % 7 != 0);
        if (is_skipped) {
            continue;
        }
        struct sim_disk *disk = sim_disk_copy(sample_log->disk);
        CHECK(sim_disk_flip(disk, path, position, bit));
        int64_t count = try_log(disk, sample_log, tally->turn++);
        if (count >= 0 && count != sample_log->records) {
            print_message("'%s' byte %lld bit %u: %lld records\n", path, (long long)position, bit,
                          (long long)count);
            tally->wrong++;
        }
        tally->detected += count < 0;
        sim_disk_destroy(disk);
    }
}

/* Truncate the file to @length, sampling in repetitive regions. */
static void truncate_file(const struct sample_log *sample_log,
                          const char *path,
                          int64_t length,
                          struct tally *tally)
{
    if ((is_gap(path, length) && length % 61 != 0) || (length > 900 && length % 13 != 0)) {
        return;
    }
    struct sim_disk *disk = sim_disk_copy(sample_log->disk);
    CHECK(sim_disk_truncate(disk, path, length));
    int64_t count = try_log(disk, sample_log, tally->turn++);
    if (count >= 0 && count != sample_log->records) {
        print_message("'%s' cut to %lld: %lld records\n", path, (long long)length,
                      (long long)count);
        tally->wrong++;
    }
    sim_disk_destroy(disk);
}

/* A log that reads without an error must return every record. */
TEST(segment_damage, of_any_bit_is_detected_or_harmless)
{
    struct sample_log sample_log = sample_log_create();
    char path[PATH_BYTES_MAX];
    int64_t bytes = 0;
    struct tally tally = {0};
    const int64_t step = (int64_t)case_step();
    sample_log.records = try_log(sample_log.disk, &sample_log, 0);
    CHECK(sample_log.records > 31 && sample_log.records < 44);
    CHECK_INT(try_log(sample_log.disk, &sample_log, 1), sample_log.records);

    for (size_t file = 0; file_at(&sample_log, file, path, &bytes); file++) {
        for (int64_t position = 0; position < bytes; position += step) {
            flip_byte(&sample_log, path, position, &tally);
        }
    }

    CHECK_INT(tally.wrong, 0); /* SEG-1, SEG-4, SEG-9 */
    CHECK(tally.detected * (uint64_t)step > 1000);
    CHECK(tally.turn * (uint64_t)step > 10000);
    sim_disk_destroy(sample_log.disk);
}

TEST(segment_damage, of_any_length_is_detected_or_harmless)
{
    struct sample_log sample_log = sample_log_create();
    char path[PATH_BYTES_MAX];
    int64_t bytes = 0;
    struct tally tally = {0};
    const int64_t step = (int64_t)case_step();
    sample_log.records = try_log(sample_log.disk, &sample_log, 0);

    for (size_t file = 0; file_at(&sample_log, file, path, &bytes); file++) {
        for (int64_t length = 0; length < bytes; length += step) {
            truncate_file(&sample_log, path, length, &tally);
        }
    }

    CHECK_INT(tally.wrong, 0);
    sim_disk_destroy(sample_log.disk);
}

/* Truncate a sealed segment to @length (delete it if negative) and return the result of opening the
 * log. If it opens, that segment must read as corrupt and the next one intact. */
static enum pyr_err open_shortened(const struct sample_log *sample_log,
                                   int64_t length,
                                   bool may_repair)
{
    struct sim_disk *disk = sim_disk_copy(sample_log->disk);
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 6});
    struct log_case log;
    log_case_init(&log, sim_io(sim), "/log", 12000);
    log.recovery_point = sample_log->recovery_point;
    CHECK_INT(log_case_open(&log), PYR_OK);
    CHECK(log.log->count >= 3);
    int64_t base = log.log->rows[log.log->count - 2]->info.identity.offset_base;
    int64_t next = log.log->rows[log.log->count - 1]->info.identity.offset_base;
    char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s", log_case_path(&log, base, SEGMENT_KIND_LOG));
    log_case_close(&log);
    if (length < 0) {
        CHECK_INT(io_remove(log.io, path), 0);
    } else {
        log_case_poke(log.io, path, length, (struct bytes){0});
    }

    log.may_repair = may_repair;
    enum pyr_err err = log_case_open(&log);
    if (err == PYR_OK) {
        CHECK_INT(log_case_read(&log, base, 5000), -1);
        CHECK_INT(log.error.code, PYR_ERR_CORRUPT);
        CHECK_INT(log_case_read(&log, next, 5000), log_case_end(&log) - next);
    }
    log_case_close(&log);
    sim_destroy(sim);
    sim_disk_destroy(disk);
    return err;
}

/* A replicated log opens despite a short or missing segment, which a peer can repair. An
 * unreplicated one fails. */
TEST(segment_damage, of_a_short_segment_lets_a_replica_open)
{
    struct sample_log sample_log = sample_log_create();
    static const int64_t lengths[] = {-1, 0, 1, 5000, 9000};

    for (size_t index = 0; index < sizeof lengths / sizeof lengths[0]; index++) {
        CHECK_INT(open_shortened(&sample_log, lengths[index], false), PYR_ERR_CORRUPT);
        CHECK_INT(open_shortened(&sample_log, lengths[index], true), PYR_OK);
    }

    sim_disk_destroy(sample_log.disk);
}

/* -- Segments that do not fit together -- */

enum { PLAIN_BATCHES = 60, PLAIN_RECORDS = 3 * PLAIN_BATCHES };

/* A closed log of three segments, none of them compacted. */
struct plain_log {
    struct sim_disk *disk;
    struct sim *sim;
    struct log_case log;
    int64_t bases[3];
};

/* Logs with a different @timestamp_ms have the same layout, but other running hashes. */
static void plain_log_create(struct plain_log *plain, int64_t timestamp_ms)
{
    plain->disk = sim_disk_create();
    plain->sim = sim_create(&(struct sim_options){.disk = plain->disk, .seed = 5});
    log_case_init(&plain->log, sim_io(plain->sim), "/log", 10000);
    plain->log.value_bytes = 100;
    plain->log.timestamp_ms = timestamp_ms;
    CHECK_INT(log_case_open(&plain->log), PYR_OK);
    CHECK_INT(log_case_append(&plain->log, PLAIN_BATCHES), PYR_OK);
    CHECK_INT(log_case_sync(&plain->log), PYR_OK);
    CHECK_INT(plain->log.log->count, COUNT_OF(plain->bases));
    for (size_t index = 0; index < COUNT_OF(plain->bases); index++) {
        plain->bases[index] = plain->log.log->rows[index]->info.identity.offset_base;
    }
    log_case_close(&plain->log);
}

static void plain_log_destroy(struct plain_log *plain)
{
    log_case_close(&plain->log);
    sim_destroy(plain->sim);
    sim_disk_destroy(plain->disk);
}

static void remove_segment(struct log_case *log, int64_t base)
{
    CHECK_INT(segment_files_remove(log->io, log->dir, base, SEGMENT_SUFFIX_NONE, nullptr), PYR_OK);
}

static void expect_open_error(struct log_case *log, enum pyr_err err, const char *text)
{
    CHECK_INT(log_case_open(log), err);
    if (!strstr(log->error.message, text)) {
        fail_msg("expected '%s' in: %s", text, log->error.message);
    }
}

/* Verify @log up to its recovery point, and return the first finding, which must contain @text. */
static struct segment_finding expect_finding(struct log_case *log, const char *text)
{
    static struct segment_verify_result result;
    const struct recovery_point expected = {.offset_end = log->recovery_point.offset,
                                            .has_end_digest = true,
                                            .digest = log->recovery_point.digest};

    CHECK_INT(segment_verify_dir(log->io, log->dir, &expected, &result, nullptr), PYR_OK);
    if (result.finding_count == 0 || !strstr(result.findings[0].text, text)) {
        fail_msg("expected '%s' in: %s", text, result.findings[0].text);
    }
    return result.findings[0];
}

/* SEG-7. Each file is intact, as after a restore that has mixed two backups. */
TEST(segment_damage, of_a_segment_from_another_history_is_detected)
{
    for (size_t index = 1; index < 3; index++) {
        struct plain_log plain;
        struct plain_log other;
        plain_log_create(&plain, 1000);
        plain_log_create(&other, 2000);
        for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
            const char *path = log_case_path(&plain.log, plain.bases[index], kind);
            size_t count = 0;
            uint8_t *data = log_case_load(other.log.io, path, &count);
            log_case_poke(plain.log.io, path, 0, (struct bytes){data, count});
            free(data);
        }

        CHECK_INT(expect_finding(&plain.log, "does not continue").segment, plain.bases[index]);
        expect_open_error(&plain.log, PYR_ERR_CORRUPT, "does not continue");

        /* The checkpoint is from that history too, and ends with the segment. */
        CHECK_INT(log_case_open(&other.log), PYR_OK);
        plain.log.recovery_point = segment_end_of(&other.log.log->rows[index]->info);
        remove_segment(&plain.log, plain.log.recovery_point.offset);
        expect_open_error(&plain.log, PYR_ERR_CORRUPT, "does not continue");

        plain_log_destroy(&other);
        plain_log_destroy(&plain);
    }
}

TEST(segment_damage, of_missing_segments_at_either_end_is_detected)
{
    struct plain_log plain;
    plain_log_create(&plain, 1000);

    remove_segment(&plain.log, plain.bases[0]);
    (void)expect_finding(&plain.log, "must include offset 0");
    expect_open_error(&plain.log, PYR_ERR_CORRUPT, "must include offset 0");

    remove_segment(&plain.log, plain.bases[1]);
    remove_segment(&plain.log, plain.bases[2]);
    (void)expect_finding(&plain.log, "should reach 180");
    expect_open_error(&plain.log, PYR_ERR_CORRUPT, "known to have reached offset 180");
    plain_log_destroy(&plain);
}

/* The recovery point comes from a checkpoint, which may belong to other files. */
TEST(segment_recover, refuses_a_recovery_point_that_cannot_be_the_log_end)
{
    struct plain_log plain;
    plain_log_create(&plain, 1000);
    struct log_case *log = &plain.log;

    log->start = PLAIN_RECORDS + 1;
    expect_open_error(log, PYR_ERR_INVALID, "below the log start");
    log->start = 0;
    log->recovery_point.offset--;
    expect_open_error(log, PYR_ERR_INVALID, "inside a batch");
    log->recovery_point.offset++;
    CHECK_INT(log_case_open(log), PYR_OK);
    CHECK_INT(log_case_read(log, 0, 5000), PLAIN_RECORDS);

    log->key = "overwritten";
    CHECK_INT(log_case_append(log, PLAIN_BATCHES), PYR_OK);
    const struct segment_end compacted = segment_log_end(log->log);
    CHECK_INT(log_case_append(log, PLAIN_BATCHES), PYR_OK);
    CHECK_INT(log_case_sync(log), PYR_OK);
    compact_below(log, log->recovery_point.segment);
    log_case_close(log);
    log->recovery_point = compacted;
    expect_open_error(log, PYR_ERR_CORRUPT, "must not be compacted");
    plain_log_destroy(&plain);
}

/* A crash may lose the files of the segment after the last sealed one, or leave many more. */
TEST(segment_recover, ends_at_a_sealed_segment_whatever_follows_it)
{
    static const uint32_t later_counts[] = {0, SEGMENT_REMOVE_MAX + 2};

    for (size_t index = 0; index < COUNT_OF(later_counts); index++) {
        struct plain_log plain;
        plain_log_create(&plain, 1000);
        struct log_case *log = &plain.log;
        const struct segment_end end = log->recovery_point;
        log->options.segment_bytes_max = 1;
        CHECK_INT(log_case_open(log), PYR_OK);
        CHECK_INT(log_case_append(log, later_counts[index] + 1), PYR_OK);
        CHECK_INT(log_case_sync(log), PYR_OK);
        log_case_close(log);
        remove_segment(log, end.offset);
        log->recovery_point = end;

        CHECK_INT(log_case_open(log), PYR_OK);

        CHECK_INT(log->report.files_removed, later_counts[index]);
        CHECK_INT(log->log->rows[2]->state, SEGMENT_STATE_SEALED);
        CHECK_INT(log_case_append(log, 2), PYR_OK);
        CHECK_INT(log_case_sync(log), PYR_OK);
        log_case_close(log);
        CHECK_INT(log_case_open(log), PYR_OK);
        CHECK_INT(log->report.segments, 3 + 2);
        CHECK_INT(log_case_read(log, 0, 5000), PLAIN_RECORDS + 6);
        plain_log_destroy(&plain);
    }
}

/* The log has compacted, sealed and active segments, and several epochs. */
TEST(segment_recover, does_not_mistake_a_shortage_for_damage)
{
    struct sample_log sample_log = sample_log_create();
    const int64_t records = try_log(sample_log.disk, &sample_log, 1);

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct sim_disk *disk = sim_disk_copy(sample_log.disk);
        struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 6});
        struct log_case log;
        log_case_init(&log, sim_io(sim), "/log", 12000);
        log.recovery_point = sample_log.recovery_point;
        log.may_repair = true;

        sim_sweep_arm(&sweep, sim);
        enum pyr_err err = log_case_open(&log);
        sim_sweep_disarm(&sweep, sim);

        CHECK(err == PYR_OK || err_is_shortage(err));
        CHECK(err == PYR_OK || log_case_open(&log) == PYR_OK);
        CHECK_INT(log.report.quarantine_total, 0);
        CHECK_INT(log.report.offset_damaged, -1);
        CHECK_INT(log.log->epoch_count, 3);
        CHECK_INT(log_case_read(&log, 0, 5000), records);
        log_case_close(&log);
        CHECK_INT(io_testing_allocations_live(log.io), 0);
        sim_destroy(sim);
        sim_disk_destroy(disk);
    }
    sim_disk_destroy(sample_log.disk);
}

/* Open copies of the closed log in @plain with each shortage in turn. Each attempt, or else the
 * next one, must find the whole log, with damage only if @is_damaged. Destroys @plain. */
static void sweep_last_segment(struct plain_log *plain, bool is_damaged)
{
    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct sim_disk *disk = sim_disk_copy(plain->disk);
        struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 6});
        struct log_case log;
        log_case_init(&log, sim_io(sim), "/log", 10000);
        log.recovery_point = plain->log.recovery_point;
        log.may_repair = true;

        sim_sweep_arm(&sweep, sim);
        enum pyr_err err = log_case_open(&log);
        sim_sweep_disarm(&sweep, sim);

        CHECK(err == PYR_OK || err_is_shortage(err));
        CHECK(err == PYR_OK || log_case_open(&log) == PYR_OK);
        CHECK_INT(log.report.offset_damaged >= 0, is_damaged);
        CHECK_INT(log_case_end(&log), log.recovery_point.offset);
        log_case_close(&log);
        sim_destroy(sim);
        sim_disk_destroy(disk);
    }
    plain_log_destroy(plain);
}

TEST(segment_recover, restores_a_torn_block_despite_a_shortage)
{
    struct plain_log plain;
    plain_log_create(&plain, 1000);
    const struct segment_end end = plain.log.recovery_point;

    CHECK(sim_disk_flip(plain.disk, log_case_path(&plain.log, end.segment, SEGMENT_KIND_LOG),
                        end.bytes - 1, 0));

    sweep_last_segment(&plain, false);
}

/* The last batch starts before the last block, so no backup has the damaged byte. */
TEST(segment_recover, keeps_a_damaged_last_segment_despite_a_shortage)
{
    struct plain_log plain;
    plain_log_create(&plain, 1000);
    struct log_case *log = &plain.log;
    log->options.segment_bytes_max = MIB;
    log->value_bytes = BLOCK_BYTES;
    log->epoch++; /* Only the last index entry says that the epoch has changed. */
    CHECK_INT(log_case_open(log), PYR_OK);
    CHECK_INT(log_case_append(log, 1), PYR_OK);
    CHECK_INT(log_case_sync(log), PYR_OK);
    log_case_close(log);
    const struct segment_end end = log->recovery_point;

    CHECK(sim_disk_flip(plain.disk, log_case_path(log, end.segment, SEGMENT_KIND_LOG),
                        end.bytes - BLOCK_BYTES, 0));

    sweep_last_segment(&plain, true);
}

/* A log ends like this when it has just installed segments from another replica. */
TEST(segment_recover, ends_at_a_compacted_segment_despite_a_shortage)
{
    struct plain_log plain;
    plain_log_create(&plain, 1000);
    struct log_case *log = &plain.log;
    log->options.segment_bytes_max = MIB;
    log->key = "overwritten";
    CHECK_INT(log_case_open(log), PYR_OK);
    CHECK_INT(log_case_append(log, 2), PYR_OK);
    const struct segment_end end = segment_log_end(log->log);
    segment_log_roll_soon(log->log);
    CHECK_INT(log_case_append(log, 1), PYR_OK);
    CHECK_INT(log_case_sync(log), PYR_OK);
    compact_below(log, end.offset);
    CHECK_INT(log->log->rows[log->log->count - 2]->state, SEGMENT_STATE_CLEANED);
    log_case_close(log);

    remove_segment(log, end.offset);
    log->recovery_point = end;

    sweep_last_segment(&plain, false);
}

/* The log starts in the middle of its only epoch, so no index entry records that epoch. */
TEST(segment_recover, finds_the_first_epoch_or_reports_a_lack_of_memory)
{
    struct plain_log plain;
    plain_log_create(&plain, 1000);
    struct log_case *log = &plain.log;
    remove_segment(log, 0);
    log->start = plain.bases[1];

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep) && sweep.kind == 0;) {
        sim_sweep_arm(&sweep, plain.sim);
        enum pyr_err err = log_case_open(log);
        sim_sweep_disarm(&sweep, plain.sim);
        CHECK(err == PYR_OK ? log->log->epoch_count == 1 : err == PYR_ERR_NO_MEMORY);
        log_case_close(log);
    }
    plain_log_destroy(&plain);
}

/* Only the .digest of a compacted segment says which segments a .log.swap file replaces. */
TEST(segment_recover, refuses_a_swap_without_the_digest_of_a_compacted_segment)
{
    struct plain_log plain;
    plain_log_create(&plain, 1000);
    struct log_case *log = &plain.log;
    log_case_poke(log->io, "/log/00000000000000000000.log.swap", 0, bytes_of_text("mold"));

    expect_open_error(log, PYR_ERR_CORRUPT, "does not describe the compacted segment");
    log_case_poke(log->io, "/log/00000000000000000000.digest.cleaned", 0, bytes_of_text("mold"));
    expect_open_error(log, PYR_ERR_CORRUPT, ".digest.cleaned' is damaged");

    CHECK_INT(io_remove(log->io, "/log/00000000000000000000.log.swap"), 0);
    CHECK_INT(log_case_open(log), PYR_OK);
    CHECK_INT(log_case_read(log, 0, 5000), PLAIN_RECORDS);
    plain_log_destroy(&plain);
}

/* The files can be deleted while the log is open. */
TEST(segment_rebuild, names_a_missing_file)
{
    struct plain_log plain;
    plain_log_create(&plain, 1000);
    struct log_case *log = &plain.log;
    CHECK_INT(log_case_open(log), PYR_OK);
    const struct segment_info info = log->log->rows[0]->info;
    struct segment_rebuild rebuild = {.io = log->io,
                                      .dir = log->dir,
                                      .info =
                                          segment_info_after(&info.identity.log, &info.start, 0),
                                      .offset_end = info.end.offset,
                                      .is_dry_run = true};

    CHECK_INT(io_remove(log->io, log_case_path(log, 0, SEGMENT_KIND_DIGEST)), 0);
    CHECK_INT(segment_rebuild_index(log->io, log->dir, &info, true, &(uint32_t){0}, &log->error),
              PYR_ERR_CORRUPT);
    CHECK(strstr(log->error.message, ".digest is missing"));

    CHECK_INT(io_remove(log->io, log_case_path(log, 0, SEGMENT_KIND_LOG)), 0);
    CHECK_INT(segment_rebuild(&rebuild, &log->error), PYR_ERR_CORRUPT);
    CHECK(strstr(log->error.message, ".log' is missing"));
    plain_log_destroy(&plain);
}

TEST(segment_quarantine, leaves_a_file_in_place_if_it_has_no_place_for_it)
{
    static char long_dir[PATH_BYTES_MAX - 4];
    struct plain_log plain;
    plain_log_create(&plain, 1000);
    struct io *io = plain.log.io;
    log_case_poke(io, "/log/odd", 0, bytes_of_text("mold"));
    memset(long_dir, 'x', sizeof long_dir - 1);

    CHECK_INT(segment_quarantine(io, long_dir, "odd", nullptr), PYR_ERR_INVALID);
    CHECK_INT(segment_quarantine(io, long_dir, "longer", nullptr), PYR_ERR_INVALID);
    long_dir[sizeof long_dir - sizeof SEGMENT_QUARANTINE_NAME] =
        '\0'; /* Only the last path is too long. */
    sim_fault_add(plain.sim, &(struct sim_fault){.kind = SIM_MAKE_DIR, .error = EEXIST});
    CHECK_INT(segment_quarantine(io, long_dir, "longer", nullptr), PYR_ERR_INVALID);
    sim_fault_add(plain.sim, &(struct sim_fault){.kind = SIM_MAKE_DIR, .error = ENOSPC});
    CHECK_INT(segment_quarantine(io, "/log", "odd", nullptr), PYR_ERR_DISK_FULL);
    /* No name is known to be free. */
    sim_fault_add(plain.sim, &(struct sim_fault){.kind = SIM_STAT, .times = UINT64_MAX});
    CHECK_INT(segment_quarantine(io, "/log", "odd", nullptr), PYR_ERR_EXISTS);
    sim_faults_clear(plain.sim);

    CHECK_INT(segment_quarantine(io, "/log", "odd", nullptr), PYR_OK);
    plain_log_destroy(&plain);
}

/* -- Verification and scrubbing -- */

static uint64_t findings_of(struct sim_disk *disk, struct segment_verify_result *result)
{
    struct sim *sim = sim_create(&(struct sim_options){.disk = disk, .seed = 6});
    struct pyr_error error = {0};
    enum pyr_err err = segment_verify_dir(
        sim_io(sim), "/log", &(struct recovery_point){.offset_start = -1, .offset_end = -1}, result,
        &error);
    sim_destroy(sim);
    return err == PYR_OK ? result->finding_count : 1;
}

/* Flip a bit of the byte at @position. Returns whether verification misses it. */
static bool is_missed(const struct sample_log *sample_log, const char *path, int64_t position)
{
    static struct segment_verify_result result;
    struct sim_disk *disk = sim_disk_copy(sample_log->disk);
    CHECK(sim_disk_flip(disk, path, position, (uint32_t)(position % 8)));
    bool is_found = findings_of(disk, &result) > 0;
    bool is_shorter = result.digest != sample_log->recovery_point.digest;
    if (!is_found && !is_shorter) {
        print_message("'%s' byte %lld is missed\n", path, (long long)position);
    }
    sim_disk_destroy(disk);
    return !is_found && !is_shorter;
}

/* Covers the .log and .index files of sealed segments, and expects no findings in an intact log. */
TEST(segment_verify, finds_damage_offline)
{
    struct sample_log sample_log = sample_log_create();
    static struct segment_verify_result result;
    char path[PATH_BYTES_MAX];
    int64_t bytes = 0;
    uint64_t missed = 0;
    const int64_t step = 3 * (int64_t)case_step();

    CHECK_INT(findings_of(sample_log.disk, &result), 0);
    CHECK(result.segments >= 3);
    CHECK(result.cleaned >= 1);
    CHECK_INT(result.offset_end, sample_log.recovery_point.offset);
    CHECK(result.digest == sample_log.recovery_point.digest);

    for (size_t file = 0; file_at(&sample_log, file, path, &bytes); file++) {
        bool is_checked = strstr(path, ".log") || strstr(path, ".index");
        /* The active segment may end anywhere. */
        bool is_last = strstr(path, "00032") || strstr(path, "0004");
        for (int64_t position = 0; position < bytes && is_checked && !is_last; position += step) {
            missed += is_missed(&sample_log, path, position);
        }
    }

    CHECK_INT(missed, 0);
    sim_disk_destroy(sample_log.disk);
}

/* The checkpoint may be at the log end, or before later batches. */
TEST(segment_verify, compares_the_running_hash_with_the_checkpoint)
{
    for (uint32_t later_count = 0; later_count < 2; later_count++) {
        struct plain_log plain;
        plain_log_create(&plain, 1000);
        struct log_case *log = &plain.log;
        const struct segment_end end = log->recovery_point;
        CHECK_INT(log_case_open(log), PYR_OK);
        CHECK_INT(log_case_append(log, later_count), PYR_OK);
        CHECK_INT(log_case_sync(log), PYR_OK);
        log_case_close(log);

        log->recovery_point = end;
        log->recovery_point.digest ^= 1;

        CHECK(!expect_finding(log, "differs from the checkpoint's hash").is_recoverable);
        plain_log_destroy(&plain);
    }
}

/* The checkpoint is before the log end, so the last segment is read twice. */
TEST(segment_verify, has_no_findings_in_a_shortage)
{
    static struct segment_verify_result result;
    struct plain_log plain;
    plain_log_create(&plain, 1000);
    struct log_case *log = &plain.log;
    const struct recovery_point expected = {.offset_end = log->recovery_point.offset,
                                            .has_end_digest = true,
                                            .digest = log->recovery_point.digest};
    CHECK_INT(log_case_open(log), PYR_OK);
    CHECK_INT(log_case_append(log, 1), PYR_OK);
    CHECK_INT(log_case_sync(log), PYR_OK);
    log_case_close(log);

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        sim_sweep_arm(&sweep, plain.sim);
        enum pyr_err err = segment_verify_dir(log->io, log->dir, &expected, &result, nullptr);
        sim_sweep_disarm(&sweep, plain.sim);
        CHECK(err == PYR_OK ? result.finding_count == 0 : err_is_shortage(err));
    }

    /* A read error says nothing about the hash either. The last reads are of the second scan. */
    uint64_t reads = sim_count(plain.sim, SIM_READ);
    CHECK_INT(segment_verify_dir(log->io, log->dir, &expected, &result, nullptr), PYR_OK);
    reads = sim_count(plain.sim, SIM_READ) - reads;
    sim_fault_add(plain.sim, &(struct sim_fault){.kind = SIM_READ, .nth = reads - 1, .times = 2});
    CHECK_INT(segment_verify_dir(log->io, log->dir, &expected, &result, nullptr), PYR_ERR_IO);
    plain_log_destroy(&plain);
}

TEST(segment_verify, reports_a_damaged_index_entry_as_recoverable)
{
    struct plain_log plain;
    plain_log_create(&plain, 1000);

    CHECK(sim_disk_flip(plain.disk, log_case_path(&plain.log, 0, SEGMENT_KIND_DIGEST),
                        digest_entry_position(1), 0));

    CHECK(expect_finding(&plain.log, ".digest").is_recoverable);
    plain_log_destroy(&plain);
}

/* The error must name the corrupt file. */
TEST(segment_scrub, finds_damage_step_by_step)
{
    struct sample_log sample_log = sample_log_create();
    char path[PATH_BYTES_MAX];
    int64_t bytes = 0;
    size_t file = 0;
    while (file_at(&sample_log, file, path, &bytes) && (!strstr(path, ".log") || bytes < 6000)) {
        file++;
    }
    for (int round = 0; round < 2; round++) {
        if (round == 1) {
            CHECK(sim_disk_flip(sample_log.disk, path, 5000, 3));
        }
        struct sim *sim = sim_create(&(struct sim_options){.disk = sample_log.disk, .seed = 6});
        struct log_case log;
        struct segment_scrub scrub;
        enum pyr_err err = PYR_OK;
        uint64_t steps = 0;
        log_case_init(&log, sim_io(sim), "/log", 12000);
        log.recovery_point = sample_log.recovery_point;
        CHECK_INT(log_case_open(&log), PYR_OK);
        CHECK_INT(segment_scrub_init(&scrub, sim_io(sim), BLOCK_BYTES), PYR_OK);
        segment_scrub_start(&scrub, log.log, 0);
        while (err == PYR_OK && segment_scrub_plan(&scrub, log.log, 1000)) {
            segment_scrub_run(&scrub);
            err = segment_scrub_apply(&scrub, log.log, &log.error);
            steps++;
        }
        CHECK(steps > (round == 0 ? 10U : 1U));
        CHECK_INT(err, round == 0 ? PYR_OK : PYR_ERR_CORRUPT);
        CHECK(round == 0 || strstr(log.error.message, path));
        CHECK(round == 1 || scrub.offset == log_case_end(&log));
        segment_scrub_deinit(&scrub, sim_io(sim));
        log_case_close(&log);
        sim_destroy(sim);
    }
    sim_disk_destroy(sample_log.disk);
}

TEST(segment_metadata, detects_every_bit_flip_in_the_assignment_epoch)
{
    struct segment_metadata metadata = {.log = {{1}}};
    char text[SEGMENT_METADATA_BYTES_MAX];
    size_t first = segment_metadata_put(text, &metadata);
    metadata.assignment_epoch = 2;
    const struct bytes file = {(const uint8_t *)text, segment_metadata_put(text, &metadata)};

    for (size_t bit = first * 8; bit < file.count * 8; bit++) {
        text[bit / 8] = (char)(text[bit / 8] ^ (1 << bit % 8));
        CHECK_INT(segment_metadata_get(file, &metadata), PYR_ERR_CORRUPT);
        text[bit / 8] = (char)(text[bit / 8] ^ (1 << bit % 8));
    }

    metadata.assignment_epoch = 0;
    CHECK_INT(segment_metadata_get(file, &metadata), PYR_OK);
    CHECK_INT(metadata.assignment_epoch, 2);
}
