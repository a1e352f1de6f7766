/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that every bit flip and every truncation of a store's files is either detected or harmless.
 *
 * Each case corrupts one place, opens the store, and reads it in every way: from the start, from
 * inner offsets, by timestamp, with and without mmap. The result must be either correct records or
 * an error that names the file or log. Wrong records, silent loss, assertion failures and hangs
 * fail the test.
 *
 * In three small stores (cleanly closed, crashed with records in the WAL, and compacted) every bit
 * is flipped, except that preallocated zeros are sampled. Two larger stores have multi-entry
 * indexes and multi-block batches; their record data is sampled too. Set DAMAGE_ALL in the
 * environment to disable sampling.
 */
#include <inttypes.h>
#include <stdio.h>

#include "fault/shard_case.h"
#include "lib/case.h"
#include "partition/shard/internal.h"
#include "segment/read.h"

enum {
    FILES_MAX = 128,
    ZEROS_STEP = 127,           /* Sampling interval in preallocated space, in bytes. */
    PAYLOAD_STEP = 13,          /* Sampling interval in a large store's record data. */
    TRUNCATIONS_MAX = 400,      /* Truncations per file. */
    TRUNCATIONS_LARGE_MAX = 40, /* Truncations per file in a large store. */
    REPORTS_MAX = 20,
    KEYED = 3,
};

struct tally {
    uint64_t cases;
    uint64_t refused;  /* Detected when opening. */
    uint64_t detected; /* Detected by a read. */
    uint64_t harmless;
    uint64_t wrong;
};

/* A store to corrupt, and its expected contents. */
struct victim {
    struct sim_disk *disk;
    const char *text;
    size_t log;
    bool is_small; /* Every bit is flipped. */
    int64_t acked;
    struct tally tally;
};

/* -- Verification -- */

/* Check that a lookup by the timestamp of record @number does not start after that record. */
static enum pyr_err time_check(struct shard_fixture *fixture, size_t index, int64_t number)
{
    struct partition *log = fixture->logs[index];
    struct segment_view view;
    int64_t offset = 0;
    enum pyr_err err = segment_log_view_time(log->segments, number + 1, &view, &fixture->error);
    if (err == PYR_OK) {
        err = segment_view_find_time(&view, number + 1, &offset, &fixture->error);
        segment_log_view_release(log->segments, &view);
    }
    if (err == PYR_ERR_NOT_FOUND || err == PYR_ERR_OUT_OF_RANGE) {
        offset = log->offset_written;
        err = PYR_OK;
    }
    if (err == PYR_OK && offset > number && index != KEYED) {
        return err_set(&fixture->error, PYR_ERR_FAILED,
                       "by time record %" PRId64 " would be looked for from %" PRId64 " on", number,
                       offset);
    }
    return err;
}

/* Read @victim in every way. Returns false on a wrong record. Sets *@ret_detected if a read
 * reported an error. */
static bool check_reads(struct shard_fixture *fixture,
                        const struct victim *victim,
                        bool *ret_detected)
{
    size_t index = victim->log;
    struct partition *log = fixture->logs[index];
    bool is_good = true;
    int64_t step = 1 + (log->offset_committed - log->offset_start) / 4;
    for (int64_t offset = log->offset_start; is_good && offset < log->offset_committed;
         offset += step) {
        fixture->error = (struct pyr_error){0};
        is_good = shard_case_check_from(fixture, index, offset, true);
        *ret_detected |= fixture->error.code != PYR_OK;
        /* If the end of the WAL is lost, the gap also covers offsets that were never written. */
        bool was_written = fixture->report.logs_with_loss == 0 || offset < victim->acked;
        enum pyr_err err = is_good && was_written ? time_check(fixture, index, offset) : PYR_OK;
        *ret_detected |= err != PYR_OK;
        is_good = is_good && (err == PYR_OK || err == PYR_ERR_CORRUPT);
    }
    return is_good;
}

/* Return whether @error names the affected file or log. */
static bool is_named(const struct pyr_error *error)
{
    bool is_code = error->code == PYR_ERR_CORRUPT || error->code == PYR_ERR_FOREIGN ||
                   error->code == PYR_ERR_VERSION || error->code == PYR_ERR_NOT_FOUND;
    return is_code && (strstr(error->message, "/data") || strstr(error->message, "log '"));
}

static void report_failure(struct victim *victim, const char *what, const struct pyr_error *error)
{
    if (victim->tally.wrong++ < REPORTS_MAX) {
        (void)printf("# %s: %s: error %d: %s\n", victim->text, what, (int)error->code,
                     error->message);
    }
}

/* Open and read the corrupted @disk. Every second case uses mmap. */
static void check_corrupted_disk(struct victim *victim, struct sim_disk *disk, const char *what)
{
    static struct shard_fixture fixture;
    bool is_detected = false;
    victim->tally.cases++;
    shard_case_init(&fixture, disk, victim->tally.cases);
    fixture.is_small = victim->is_small;
    fixture.mask = 1U << victim->log;
    fixture.use_mmap = victim->tally.cases % 2 == 0;
    enum pyr_err err = shard_case_open(&fixture);
    if (err != PYR_OK) {
        victim->tally.refused++;
        if (!is_named(&fixture.error)) {
            report_failure(victim, what, &fixture.error);
        }
    } else if (fixture.logs[victim->log]->offset_committed < victim->acked) {
        err_fill(&fixture.error, PYR_ERR_FAILED, "ends at %" PRId64 " rather than %" PRId64,
                 fixture.logs[victim->log]->offset_committed, victim->acked);
        report_failure(victim, what, &fixture.error);
    } else if (!check_reads(&fixture, victim, &is_detected)) {
        report_failure(victim, what, &fixture.error);
    } else if (fixture.report.logs_with_loss > 0 && !is_detected) {
        err_fill(&fixture.error, PYR_ERR_FAILED, "no read reports the lost records");
        report_failure(victim, what, &fixture.error);
    } else {
        victim->tally.detected += is_detected;
        victim->tally.harmless += !is_detected;
    }
    shard_case_crash(&fixture);
}

/* -- Corruption -- */

/* Return whether the file holds records, or copies of them. */
static bool is_payload(const char *path)
{
    const char *end = strrchr(path, '.');
    return end && (strcmp(end, ".log") == 0 || strcmp(end, ".wal") == 0 ||
                   strcmp(end, ".digest") == 0 || strstr(path, "/checkpoint"));
}

/* Read the file at @path into @data and return its size. */
static size_t file_bytes(const struct sim_disk *disk, const char *path, struct bytes_mut data)
{
    uint32_t number = 0;
    assert_int_equal(disk_find(disk, path, &number), 0);
    assert_true(disk_bytes(disk, number) <= (int64_t)data.count);
    return disk_read(disk, number, 0, data);
}

static void flip(struct victim *victim, const char *path, size_t position, uint32_t bit)
{
    char what[400];
    struct sim_disk *disk = sim_disk_copy(victim->disk);
    assert_true(sim_disk_flip(disk, path, (int64_t)position, bit));
    (void)snprintf(what, sizeof what, "bit %u of byte %zu of '%s'", (unsigned)bit, position, path);
    check_corrupted_disk(victim, disk, what);
    sim_disk_destroy(disk);
}

/* Flip each bit of the byte at @position in turn, or only one bit chosen by the position. */
static void flip_byte(struct victim *victim, const char *path, size_t position, bool takes_all)
{
    for (uint32_t bit = 0; bit < 8; bit++) {
        if (takes_all || bit == (position * 5 + 3) % 8) {
            flip(victim, path, position, bit);
        }
    }
}

/* Run the bit flip cases for the file at @path, whose contents are @data. */
static void flip_file(struct victim *victim, const char *path, struct bytes data)
{
    bool takes_all = getenv("DAMAGE_ALL");
    bool is_sampled = !takes_all && !victim->is_small && is_payload(path);
    size_t scale = (size_t)case_step() * (is_sampled ? PAYLOAD_STEP : 1);
    for (size_t position = 0; position < data.count; position++) {
        bool is_used =
            takes_all || data.data[position] != 0 || (position > 0 && data.data[position - 1] != 0);
        bool is_taken = (is_used || position % ZEROS_STEP == 0) && position % scale == 0;
        if (is_taken) {
            flip_byte(victim, path, position, is_used && !is_sampled);
        }
    }
}

static void truncate_file(struct victim *victim, const char *path, size_t count)
{
    char what[400];
    size_t cuts_max =
        (size_t)case_scale(victim->is_small ? TRUNCATIONS_MAX : TRUNCATIONS_LARGE_MAX);
    size_t step = getenv("DAMAGE_ALL") ? 1 : 1 + count / cuts_max;
    for (size_t bytes = 0; bytes < count; bytes += step) {
        struct sim_disk *disk = sim_disk_copy(victim->disk);
        assert_true(sim_disk_truncate(disk, path, (int64_t)bytes));
        (void)snprintf(what, sizeof what, "'%s' cut to %zu of %zu", path, bytes, count);
        check_corrupted_disk(victim, disk, what);
        sim_disk_destroy(disk);
    }
}

/* Run all cases on every file of a store, print the totals, and check that none failed. */
static void damage_all(struct victim made)
{
    struct victim *victim = &made;
    static uint8_t data[1 << 20];
    size_t files = sim_disk_file_count(victim->disk);
    for (size_t index = 0; index < files; index++) {
        char path[300];
        (void)sim_disk_file(victim->disk, index, (struct bytes_mut){(uint8_t *)path, sizeof path});
        size_t count = file_bytes(victim->disk, path, (struct bytes_mut){data, sizeof data});
        struct tally before = victim->tally;
        flip_file(victim, path, (struct bytes){data, count});
        truncate_file(victim, path, count);
        (void)printf("# %s: %s, %zu bytes: %" PRIu64 " cases, %" PRIu64 " refused, %" PRIu64
                     " detected, %" PRIu64 " harmless, %" PRIu64 " wrong\n",
                     victim->text, path, count, victim->tally.cases - before.cases,
                     victim->tally.refused - before.refused,
                     victim->tally.detected - before.detected,
                     victim->tally.harmless - before.harmless, victim->tally.wrong - before.wrong);
    }
    (void)printf("# %s: %" PRIu64 " cases, %" PRIu64 " refused, %" PRIu64 " detected, %" PRIu64
                 " harmless, %" PRIu64 " wrong\n",
                 victim->text, victim->tally.cases, victim->tally.refused, victim->tally.detected,
                 victim->tally.harmless, victim->tally.wrong);
    CHECK_INT(victim->tally.wrong, 0);
    CHECK(victim->tally.detected > 0); /* Otherwise the damage has missed the records. */
    sim_disk_destroy(victim->disk);
}

/* -- The stores -- */

/* Request a checkpoint and let compaction run. */
static void let_compact(struct shard_fixture *fixture)
{
    shard_checkpoint_request(fixture->shard);
    for (int turn = 0; turn < 60; turn++) {
        sim_advance(fixture->sim, 100000000);
        shard_case_tick(fixture);
    }
}

/* Create a store in two runs of @batches batches each. The second run crashes unless @is_closed. */
static struct victim victim_make(struct victim victim, int batches, bool is_closed)
{
    static struct shard_fixture fixture;
    size_t index = victim.log;
    victim.disk = sim_disk_create();
    uint64_t compacted = 0;
    for (uint64_t part = 0; part < 2; part++) {
        shard_case_init(&fixture, victim.disk, 90 + part);
        fixture.is_small = victim.is_small;
        fixture.mask = 1U << index;
        assert_int_equal(shard_case_open(&fixture), PYR_OK);
        for (int batch = 0; batch < batches; batch++) {
            assert_int_equal(shard_case_append(&fixture, index, 1 + (size_t)batch % 4), PYR_OK);
            shard_case_tick(&fixture);
        }
        assert_int_equal(shard_case_settle(&fixture), PYR_OK);
        shard_case_run(&fixture, 30);
        if (index == KEYED) {
            let_compact(&fixture);
        }
        victim.acked = fixture.logs[index]->offset_committed;
        compacted += fixture.logs[index]->compaction.records_dropped;
        if (part == 1 && !is_closed) {
            shard_case_crash(&fixture);
        } else {
            shard_case_end(&fixture);
        }
    }
    assert_true(index != KEYED || compacted > 0);
    struct sim_disk *left = sim_disk_crash(victim.disk, SIM_CRASH_ALL, 1);
    sim_disk_destroy(victim.disk);
    victim.disk = left;
    return victim;
}

/* A cleanly closed store has no data that is only in the WAL. */
SLOW_TEST(damage, to_a_closed_store_is_detected_or_harmless)
{
    const struct victim victim = {.text = "closed", .log = 0, .is_small = true};
    damage_all(victim_make(victim, 8, true));
}

/* After a crash, some records exist only in the WAL. Corruption there must not be mistaken for a
 * torn tail. */
TEST(damage, to_a_crashed_store_is_detected_or_harmless)
{
    const struct victim victim = {.text = "crashed", .log = 2, .is_small = true};
    damage_all(victim_make(victim, 12, false));
}

/* A compacted log has offset gaps, and only its .digest file records which are legitimate. */
SLOW_TEST(damage, to_a_compacted_store_is_detected_or_harmless)
{
    const struct victim victim = {.text = "compacted", .log = KEYED, .is_small = true};
    damage_all(victim_make(victim, 12, true));
}

/* A corrupted index entry must not cause wrong reads. */
TEST(damage, to_a_large_store_is_detected_or_harmless)
{
    const struct victim closed = {.text = "large", .log = 0};
    const struct victim compacted = {.text = "large compacted", .log = KEYED};
    damage_all(victim_make(closed, 24, true));
    damage_all(victim_make(compacted, 24, true));
}
