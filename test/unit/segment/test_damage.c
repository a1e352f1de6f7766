/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that bit flips and truncations in any file of a small log are detected or harmless. The
 * log has compacted, sealed and active segments; log_case_read fails the test on any wrong record.
 * Covers segment/repair/verify.c.
 */
#include <malloc.h>
#include <stdio.h>

#include "lib/case.h"
#include "log_case.h"
#include "segment/compaction/compact.h"
#include "segment/internal.h"
#include "segment/repair/scrub.h"
#include "segment/repair/verify.h"
#include "sim/io/io.h"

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
    struct segment_compact *compaction = NULL;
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
    log.key = NULL;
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
