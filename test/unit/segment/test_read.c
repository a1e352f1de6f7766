/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how many disk reads a lookup needs, and that no shortcut skips verification. Covers
 * segment/read.c, segment/digest_index.c, segment/resident_index.c, segment/drop_behind.c and
 * uncached reads in segment/direct_reader.c.
 */
#include <errno.h>

#include "base/prng.h"
#include "base/time_units.h"
#include "io/full_io.h"
#include "io/ops.h"
#include "io/testing.h"
#include "lib/case.h"
#include "log_case.h"
#include "record/batch.h"
#include "segment/digest_index.h"
#include "segment/direct_reader.h"
#include "segment/gap.h"
#include "segment/internal.h"
#include "segment/repair/repair.h"
#include "segment/resident_index.h"
#include "sim/io/io.h"

enum { MEMORY_BYTES = 1 << 20 };

struct fixture {
    struct sim_disk *disk;
    struct sim *sim;
    struct log_case log;
    struct segment_cursor cursor;
    struct segment_run run;         /* Result of the last read. */
    uint64_t reads;                 /* Disk reads that it needed. */
    uint8_t *memory;                /* Read buffer. */
    size_t memory_bytes;            /* Usable size of the buffer. */
    struct bytes_mut direct_buffer; /* If not empty, read through this direct I/O buffer. */
    struct io_miss *miss;           /* See struct segment_view. */
    bool drops_behind;
    bool uses_resident_index;
};

static void setup(struct fixture *fixture)
{
    *fixture = (struct fixture){.disk = sim_disk_create(), .memory_bytes = MEMORY_BYTES};
    fixture->sim = sim_create(&(struct sim_options){.disk = fixture->disk, .seed = 3});
    fixture->memory = malloc(MEMORY_BYTES);
    assert_non_null(fixture->memory);
    log_case_init(&fixture->log, sim_io(fixture->sim), "/log", 1 << 24);
    CHECK_INT(log_case_open(&fixture->log), PYR_OK);
}

/* Set up a log of @batches batches whose values have @value_bytes each. */
static void setup_filled(struct fixture *fixture, uint32_t batches, uint32_t value_bytes)
{
    setup(fixture);
    fixture->log.value_bytes = value_bytes;
    CHECK_INT(log_case_append(&fixture->log, batches), PYR_OK);
}

static void teardown(struct fixture *fixture)
{
    log_case_close(&fixture->log);
    free(fixture->memory);
    sim_destroy(fixture->sim);
    sim_disk_destroy(fixture->disk);
}

/* Read at @offset, using the cursor. */
static enum pyr_err read_at(struct fixture *fixture, int64_t offset, size_t bytes_max)
{
    struct segment_view view;
    struct segment_read want = {
        .offset = offset,
        .offset_end = INT64_MAX,
        .bytes_max = bytes_max,
        .drops_behind = fixture->drops_behind,
        .buffer = {fixture->memory, fixture->memory_bytes},
        .cursor = &fixture->cursor,
    };
    CHECK_INT(segment_log_view(fixture->log.log, offset, &view, &fixture->log.error), PYR_OK);
    CHECK_INT(segment_view_open(&view, &fixture->log.error), PYR_OK);
    view.miss = fixture->miss;
    uint64_t before = sim_count(fixture->sim, SIM_READ);
    if (fixture->uses_resident_index) {
        resident_index_seek(&view, offset, &fixture->cursor);
    }
    enum pyr_err err = fixture->direct_buffer.count > 0
                           ? segment_view_read_uncached(&view, &want, fixture->direct_buffer,
                                                        &fixture->run, &fixture->log.error)
                           : segment_view_read(&view, &want, &fixture->run, &fixture->log.error);
    fixture->reads = sim_count(fixture->sim, SIM_READ) - before;
    segment_log_view_release(fixture->log.log, &view);
    return err;
}

/* Read at @offset and verify the records returned. */
static void expect_at(struct fixture *fixture, int64_t offset, size_t bytes_max)
{
    CHECK_INT(read_at(fixture, offset, bytes_max), PYR_OK);
    CHECK(fixture->run.data.count > 0);
    int64_t next = offset;
    for (size_t used = 0; used < fixture->run.data.count;) {
        struct bytes rest = {fixture->run.data.data + used, fixture->run.data.count - used};
        size_t bytes = 0;
        int64_t count = log_case_check(rest, next, INT64_MAX, &bytes);
        CHECK(count > 0);
        next += count;
        used += bytes;
    }
    CHECK_INT(fixture->run.offset_next, next);
}

/* -- The page cache -- */

/* Read the whole log after @pause_s seconds, and return how many chunks were dropped. */
static uint64_t replay(struct fixture *fixture, uint64_t pause_s)
{
    uint64_t before = sim_drop_count(fixture->sim);
    sim_set_now(fixture->sim, io_now_mono_ns(sim_io(fixture->sim)) + pause_s * NS_PER_S);
    for (int64_t offset = 0; offset < log_case_end(&fixture->log);
         offset = fixture->run.offset_next) {
        assert_int_equal(read_at(fixture, offset, MEMORY_BYTES), PYR_OK);
    }
    return sim_drop_count(fixture->sim) - before;
}

/* The log has a full segment of 8 chunks, and an active one of 5 chunks and a part. */
TEST(drop_behind, drops_only_old_chunks_that_one_consumer_has_loaded)
{
    struct fixture fixture;
    setup_filled(&fixture, 470, 10000);
    CHECK_INT(log_case_append(&fixture.log, 470), PYR_OK);
    fixture.drops_behind = true;

    CHECK_INT(replay(&fixture, 0), 0);
    sim_set_cold(fixture.sim, true);
    CHECK_INT(replay(&fixture, 61), 8 + 1);
    CHECK_INT(replay(&fixture, 30), 0);
    teardown(&fixture);
}

/* -- Number of disk reads -- */

/* One read for the digest entries, and one for all batches between two of them. */
TEST(segment_read, needs_two_disk_reads_per_lookup)
{
    struct prng prng = prng_of(case_seed(1), 1);
    for (uint32_t value_bytes = 10; value_bytes <= 10000; value_bytes *= 10) {
        struct fixture fixture;
        setup_filled(&fixture, 60, value_bytes);

        for (int round = 0; round < 100; round++) {
            fixture.cursor = (struct segment_cursor){0};
            expect_at(&fixture, (int64_t)prng_below(&prng, 180), 1);
            CHECK_INT(fixture.reads, 2);
            CHECK_INT(fixture.run.batches, 1);
        }
        teardown(&fixture);
    }
}

/* Look up every 7th batch without a cursor, and return the most disk reads that one needed. */
static uint64_t most_reads_per_lookup(struct fixture *fixture)
{
    uint64_t most = 0;
    for (int64_t offset = 0; offset < log_case_end(&fixture->log); offset += 21) {
        fixture->cursor = (struct segment_cursor){0};
        expect_at(fixture, offset, 1);
        most = fixture->reads > most ? fixture->reads : most;
    }
    return most;
}

TEST(segment_read, interpolates_in_a_large_index)
{
    struct fixture fixture;
    setup_filled(&fixture, 500, 1500);
    CHECK_INT(log_case_append(&fixture.log, 500), PYR_OK);
    CHECK_INT(most_reads_per_lookup(&fixture), 2);

    /* Most offsets are now in a small part of the index, so the estimates are far off. */
    fixture.log.value_bytes = 0;
    for (int round = 0; round < 20; round++) {
        CHECK_INT(log_case_append(&fixture.log, 500), PYR_OK);
    }
    /* Four steps of interpolation, five of bisection, a block of entries, and the batches. */
    CHECK(most_reads_per_lookup(&fixture) <= 11);
    teardown(&fixture);
}

/* Sequential reads use the cursor and need no index search. */
TEST(segment_read, continues_without_a_search)
{
    struct fixture fixture;
    setup(&fixture);
    fixture.log.value_bytes = 300;
    for (int round = 0; round < 4; round++) {
        CHECK_INT(log_case_append(&fixture.log, 500), PYR_OK);
    }

    for (size_t bytes_max = 1; bytes_max <= 300000; bytes_max = bytes_max * 10 + 1) {
        uint64_t reads = 0;
        uint64_t runs = 0;
        expect_at(&fixture, 0, bytes_max);
        while (fixture.run.offset_next < log_case_end(&fixture.log)) {
            expect_at(&fixture, fixture.run.offset_next, bytes_max);
            CHECK(fixture.reads <= 3); /* Data, digest entries, and headers up to the next entry. */
            reads += fixture.reads;
            runs++;
        }
        CHECK(bytes_max > 1 || reads < runs * 3 / 2);
        fixture.cursor = (struct segment_cursor){0};
    }
    teardown(&fixture);
}

TEST(segment_read, uses_the_index_for_distant_offsets)
{
    struct fixture fixture;
    setup_filled(&fixture, 500, 1000);
    CHECK_INT(log_case_append(&fixture.log, 500), PYR_OK);
    expect_at(&fixture, 0, 1);

    expect_at(&fixture, 2900, 1);

    CHECK(fixture.reads <= 10);
    expect_at(&fixture, 100, 1); /* And back again. */
    CHECK(fixture.reads <= 10);
    teardown(&fixture);
}

/* A partly buffered batch is moved to the start of the buffer and completed. */
TEST(segment_read, completes_a_partly_buffered_batch)
{
    struct fixture fixture;
    setup(&fixture);
    CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
    fixture.log.value_bytes = 10000;
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    fixture.memory_bytes = 100;
    CHECK_INT(read_at(&fixture, 30, 1), PYR_ERR_TOO_LARGE);
    size_t needed = fixture.run.bytes_needed;
    CHECK(needed > 30000 && needed < 31000);

    for (size_t spare = 0; spare < 3000; spare += 7) {
        fixture.cursor = (struct segment_cursor){0};
        fixture.memory_bytes = needed + spare;
        expect_at(&fixture, 31, 1);
        CHECK_INT(fixture.run.batches, 1);
        CHECK_INT(fixture.run.data.count, needed);
        CHECK(fixture.reads <= 3);
    }
    teardown(&fixture);
}

/* -- Verification -- */

/* Write @value over the byte at @at of the batch that begins at @offset. */
static void poke_batch(struct fixture *fixture, int64_t offset, size_t at, uint8_t value)
{
    const char *path = log_case_path(&fixture->log, 0, SEGMENT_KIND_LOG);
    size_t count = 0;
    uint8_t *data = log_case_load(sim_io(fixture->sim), path, &count);
    assert_non_null(data);
    size_t position = 0;
    struct batch_header header = {.base_offset = -1};
    while (header.base_offset != offset) {
        position += header.bytes;
        struct bytes rest = {data + position, count - position};
        CHECK_INT(batch_header_read(rest, &header, nullptr), PYR_OK);
    }
    log_case_poke(sim_io(fixture->sim), path, (int64_t)(position + at), (struct bytes){&value, 1});
    free(data);
}

/* SEG-9: the batch CRC does not cover the epoch, so a read from a cursor must still check the next
 * digest entry. */
TEST(segment_read, detects_a_corrupt_epoch_after_the_cursor)
{
    struct fixture fixture;
    setup_filled(&fixture, 60, 100);
    expect_at(&fixture, 90, 1);
    /* The last batch before the next digest entry. */
    int64_t last = fixture.cursor.next_entry.offset - 3;
    CHECK(last > 90);

    poke_batch(&fixture, last, BATCH_EPOCH_POSITION + 3, 1);

    CHECK_INT(read_at(&fixture, last, 1), PYR_ERR_CORRUPT);
    CHECK(strstr(fixture.log.error.message, ".log' at position"));
    fixture.cursor = (struct segment_cursor){0};
    /* Other batches between the same entries fail too. */
    CHECK_INT(read_at(&fixture, 90, 1), PYR_ERR_CORRUPT);
    expect_at(&fixture, 0, 1);
    teardown(&fixture);
}

/* Flip a bit of the digest entry in @slot. */
static void corrupt_entry(struct fixture *fixture, uint32_t slot)
{
    const char *path = log_case_path(&fixture->log, 0, SEGMENT_KIND_DIGEST);
    size_t count = 0;
    uint8_t *digest = log_case_load(sim_io(fixture->sim), path, &count);
    assert_non_null(digest);
    int64_t position = digest_entry_position(slot) + 8;
    CHECK(position < (int64_t)count);
    digest[position] ^= 4;
    log_case_poke(sim_io(fixture->sim), path, position, (struct bytes){digest + position, 1});
    free(digest);
}

/* Set up a log with one full segment, whose offsets are spread unevenly over its index. */
static void setup_full_segment(struct fixture *fixture)
{
    setup_filled(fixture, 200, 1500);
    fixture->log.value_bytes = 0;
    CHECK_INT(log_case_append(&fixture->log, 500), PYR_OK);
    segment_log_roll_soon(fixture->log.log);
    CHECK_INT(log_case_append(&fixture->log, 1), PYR_OK);
    fixture->uses_resident_index = true;
}

TEST(resident_index, leaves_one_disk_read_per_lookup)
{
    struct fixture fixture;
    setup_full_segment(&fixture);
    CHECK(most_reads_per_lookup(&fixture) > 1);

    for (int64_t offset = 0; offset < 2100; offset += 3) {
        fixture.cursor = (struct segment_cursor){0};
        expect_at(&fixture, offset, 1);
        CHECK_INT(fixture.reads, 1);
    }
    teardown(&fixture);
}

TEST(resident_index, is_not_made_from_a_corrupt_file)
{
    struct fixture fixture;
    setup_full_segment(&fixture);
    corrupt_entry(&fixture, 100);

    (void)most_reads_per_lookup(&fixture);
    fixture.cursor = (struct segment_cursor){0};
    expect_at(&fixture, 30, 1);
    CHECK(fixture.reads > 1);
    teardown(&fixture);
}

TEST(segment_read, skips_a_corrupt_digest_entry)
{
    struct fixture fixture;
    setup_filled(&fixture, 200, 1500);

    for (uint32_t slot = 1; slot < 200; slot += 11) {
        corrupt_entry(&fixture, slot);
        for (int64_t offset = 0; offset < 600; offset += 13) {
            fixture.cursor = (struct segment_cursor){0};
            expect_at(&fixture, offset, 1);
            CHECK(fixture.reads <= 8);
            expect_at(&fixture, fixture.run.offset_next < 600 ? fixture.run.offset_next : 0, 9000);
            CHECK(fixture.reads <= 8);
        }
        corrupt_entry(&fixture, slot); /* And back again. */
    }
    teardown(&fixture);
}

/* After skipping corrupt entries, the read must still verify against the nearest valid one. */
TEST(segment_read, verifies_against_the_nearest_entry)
{
    struct fixture fixture;
    setup_filled(&fixture, 200, 1500);
    for (uint32_t slot = 100; slot < 104; slot++) {
        corrupt_entry(&fixture, slot); /* Every entry of the search's first probe. */
    }

    expect_at(&fixture, 294, 1);

    CHECK(fixture.reads <= 10);
    CHECK_INT(fixture.cursor.next_entry.offset, 309);
    teardown(&fixture);
}

/* Check that the range that a repair would fetch for @offset contains that offset. */
static void expect_repair_range(struct fixture *fixture, int64_t offset)
{
    struct segment_view view;
    struct segment_repair repair;

    CHECK_INT(segment_log_view(fixture->log.log, offset, &view, nullptr), PYR_OK);
    CHECK_INT(segment_repair_find(&view, offset, SEGMENT_REPAIR_END_FINAL, &repair, nullptr),
              PYR_OK);
    CHECK(repair.before.offset <= offset && offset < repair.after.offset);
    segment_log_view_release(fixture->log.log, &view);
}

/* A search tolerates 16 corrupt entries, but does not return the entry after so many. */
TEST(segment_read, finds_the_entry_after_the_longest_run_of_corrupt_ones)
{
    enum { FIRST = 110, COUNT = 16, BATCHES = 128 };

    struct fixture fixture;
    setup_filled(&fixture, BATCHES, 1500);
    const size_t batch_bytes = segment_log_end(fixture.log.log).bytes / BATCHES;
    for (uint32_t slot = FIRST; slot < FIRST + COUNT; slot++) {
        corrupt_entry(&fixture, slot);
    }

    expect_at(&fixture, 0, (FIRST + 5) * batch_bytes);

    CHECK_INT(fixture.cursor.next_entry.offset, 3 * (FIRST + COUNT - 1));
    expect_repair_range(&fixture, INT64_C(3) * (FIRST + 5));
    teardown(&fixture);
}

/* Whatever the length of the run, the result must never lie before the position. */
TEST(digest_index, finds_a_ceiling_in_a_run_of_corrupt_entries_or_fails)
{
    enum { FIRST = 70, BATCHES = 260 };

    struct segment_view view;
    struct fixture fixture;
    setup_filled(&fixture, BATCHES, 1500);
    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, nullptr), PYR_OK);
    CHECK_INT(segment_view_open(&view, nullptr), PYR_OK);
    const struct digest_index index = {.io = view.io,
                                       .digest = view.handle->digest,
                                       .info = &view.info};

    for (uint32_t last = FIRST; last < FIRST + 80; last++) {
        corrupt_entry(&fixture, last);
        for (uint32_t batch = FIRST - 2; batch < last; batch += 9) {
            const uint32_t position = batch * (view.info.end.position / BATCHES);
            struct digest_entry found;
            enum pyr_err err =
                digest_index_ceiling(&index, position, &(uint32_t){0}, &found, nullptr);
            CHECK(err == PYR_OK ? found.position >= position : err == PYR_ERR_CORRUPT);
            CHECK(err == PYR_OK || last - FIRST >= 16);
        }
    }
    segment_log_view_release(fixture.log.log, &view);
    teardown(&fixture);
}

/* The bisection stays below the corrupt entries in the middle, far from the position. */
TEST(digest_index, falls_back_to_the_segment_end_as_a_ceiling)
{
    enum { BATCHES = 260 };

    struct digest_entry found;
    struct segment_view view;
    struct fixture fixture;
    setup_filled(&fixture, BATCHES, 1500);
    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, nullptr), PYR_OK);
    CHECK_INT(segment_view_open(&view, nullptr), PYR_OK);
    const struct digest_index index = {.io = view.io,
                                       .digest = view.handle->digest,
                                       .info = &view.info};
    const uint32_t position = (BATCHES - 10) * (view.info.end.position / BATCHES);
    for (uint32_t slot = BATCHES / 2 - 4; slot < BATCHES / 2 + 6; slot++) {
        corrupt_entry(&fixture, slot);
    }

    CHECK_INT(digest_index_ceiling(&index, position, &(uint32_t){0}, &found, nullptr), PYR_OK);

    CHECK_INT(found.position, view.info.end.position);
    segment_log_view_release(fixture.log.log, &view);
    teardown(&fixture);
}

/* Change the position in the index entry @slot, and give the entry a valid checksum. */
static void forge_entry(struct fixture *fixture, uint32_t slot, uint32_t position)
{
    const struct segment_identity *identity = &fixture->log.log->rows[0]->info.identity;
    const char *path = log_case_path(&fixture->log, 0, SEGMENT_KIND_DIGEST);
    struct digest_entry entry;
    size_t count = 0;
    uint8_t *digest = log_case_load(fixture->log.io, path, &count);
    uint8_t *data = digest + digest_entry_position(slot);

    CHECK(digest_entry_get(data, identity, slot, &entry));
    entry.position = position;
    digest_entry_put(data, identity, slot, &entry);
    log_case_poke(fixture->log.io, path, digest_entry_position(slot),
                  (struct bytes){data, DIGEST_ENTRY_BYTES});
    free(digest);
}

/* A read refuses an entry past the end. Recovery replaces one that lies before its predecessor. */
TEST(segment_read, does_not_trust_an_index_entry_that_is_out_of_order)
{
    struct segment_view view;
    struct fixture fixture;
    setup_filled(&fixture, 10, 1500);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    forge_entry(&fixture, 5, MEMORY_BYTES);

    for (int64_t offset = 9; offset <= 12; offset += 3) {
        CHECK_INT(read_at(&fixture, offset, 1), PYR_ERR_CORRUPT);
        CHECK(strstr(fixture.log.error.message, "points past the segment's end"));
    }
    CHECK_INT(segment_log_view(fixture.log.log, 9, &view, nullptr), PYR_OK);
    CHECK_INT(segment_gap_find(&view, 9, &(struct segment_gap){0}, nullptr), PYR_ERR_CORRUPT);
    segment_log_view_release(fixture.log.log, &view);

    forge_entry(&fixture, 5, 1);
    log_case_close(&fixture.log);
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);
    CHECK_INT(log_case_read(&fixture.log, 0, 1), 30);
    teardown(&fixture);
}

static enum pyr_err find_time(struct fixture *fixture, int64_t timestamp_ms, int64_t *ret_offset)
{
    struct segment_view view;

    CHECK_INT(segment_log_view(fixture->log.log, 0, &view, nullptr), PYR_OK);
    enum pyr_err err = segment_view_find_time(&view, timestamp_ms, ret_offset, &fixture->log.error);
    segment_log_view_release(fixture->log.log, &view);
    return err;
}

/* A search by time bisects the index. Batch N has the timestamp 1000 + 10 * N. */
TEST(digest_index, bisects_past_corrupt_entries_unless_there_are_too_many)
{
    enum { BATCHES = 400 };

    struct fixture fixture;
    int64_t offset = 0;
    setup_filled(&fixture, BATCHES, 1500);
    CHECK_INT(find_time(&fixture, 1000 + (10 * BATCHES), &offset), PYR_ERR_OUT_OF_RANGE);

    for (uint32_t slot = BATCHES / 2 - 1; slot < BATCHES / 2 + 5; slot++) {
        corrupt_entry(&fixture, slot);
        for (int64_t batch = 0; batch < BATCHES; batch += 67) {
            CHECK_INT(find_time(&fixture, 1000 + (10 * batch), &offset), PYR_OK);
            CHECK_INT(offset, 3 * batch);
        }
    }

    static const uint8_t zeros[BATCHES / 2 * DIGEST_ENTRY_BYTES];
    log_case_poke(fixture.log.io, log_case_path(&fixture.log, 0, SEGMENT_KIND_DIGEST),
                  digest_entry_position(1), (struct bytes){zeros, sizeof zeros});
    CHECK_INT(find_time(&fixture, 2000, &offset), PYR_ERR_CORRUPT);
    CHECK(strstr(fixture.log.error.message, ".digest"));
    teardown(&fixture);
}

/* Another program truncates the .log at a batch boundary while the log is open. */
TEST(segment_read, reports_a_truncated_file)
{
    for (int turn = 0; turn < 4; turn++) {
        struct fixture fixture;
        setup(&fixture);
        log_case_close(&fixture.log);
        fixture.log.options.use_mmap = turn % 2 == 1;
        CHECK_INT(log_case_open(&fixture.log), PYR_OK);
        fixture.log.value_bytes = turn < 2 ? 10 : 1500;
        CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
        const struct segment_end cut = segment_log_end(fixture.log.log);
        CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
        segment_log_roll_soon(fixture.log.log);
        CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
        CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
        file_cache_evict(&fixture.log.files, fixture.log.log->rows[0]);

        CHECK(sim_disk_truncate(fixture.disk, log_case_path(&fixture.log, 0, SEGMENT_KIND_LOG),
                                cut.bytes));

        CHECK_INT(log_case_read(&fixture.log, cut.offset, 5000), -1);
        CHECK_INT(fixture.log.error.code, PYR_ERR_CORRUPT);
        CHECK(strstr(fixture.log.error.message, "truncated"));
        teardown(&fixture);
    }
}

/* -- Uncached reads -- */

enum { UNCACHED_BYTES = 4 * BLOCK_BYTES };

/* Set up a log that is not in the page cache, for uncached reads. */
static void setup_uncached(struct fixture *fixture)
{
    static alignas(BLOCK_BYTES) uint8_t direct_buffer[UNCACHED_BYTES + DIRECT_READER_SLACK_BYTES];
    setup_filled(fixture, 60, 1500);
    memset(direct_buffer, 0, sizeof direct_buffer);
    fixture->direct_buffer = (struct bytes_mut){direct_buffer, sizeof direct_buffer};
    sim_set_cold(fixture->sim, true);
}

/* Direct I/O must not need more reads than buffered I/O. */
TEST(direct_reader, uses_direct_io_only_for_uncached_data)
{
    static const uint8_t untouched[BLOCK_BYTES];
    struct fixture fixture;
    setup_uncached(&fixture);

    for (int64_t offset = 0; offset < 180; offset += 7) {
        memset(fixture.direct_buffer.data, 0, fixture.direct_buffer.count);
        sim_set_cold(fixture.sim, false);
        fixture.cursor = (struct segment_cursor){0};
        expect_at(&fixture, offset, UNCACHED_BYTES);
        uint64_t reads = fixture.reads;
        CHECK(memcmp(fixture.direct_buffer.data, untouched, sizeof untouched) == 0);

        sim_set_cold(fixture.sim, true);
        fixture.cursor = (struct segment_cursor){0};
        expect_at(&fixture, offset, UNCACHED_BYTES);
        CHECK(fixture.reads <= reads);
        CHECK(memcmp(fixture.direct_buffer.data, untouched, sizeof untouched) != 0);
    }
    teardown(&fixture);
}

/* Deleting or replacing a file that is open is not corruption. */
TEST(direct_reader, falls_back_to_the_open_file)
{
    struct fixture fixture;
    setup_uncached(&fixture);
    struct io *io = sim_io(fixture.sim);
    const char *path = log_case_path(&fixture.log, 0, SEGMENT_KIND_LOG);
    poke_batch(&fixture, 90, BATCH_HEADER_BYTES + 20, 0xEE);
    CHECK_INT(read_at(&fixture, 90, 1), PYR_ERR_CORRUPT);

    CHECK_INT(io_remove(io, path), 0);
    expect_at(&fixture, 0, UNCACHED_BYTES);
    log_case_poke(io, path, 0, bytes_of_text("what has taken its place"));
    expect_at(&fixture, 3, UNCACHED_BYTES);
    teardown(&fixture);
}

TEST(direct_reader, works_on_a_file_system_without_direct_io)
{
    struct fixture fixture;
    setup_uncached(&fixture);
    expect_at(&fixture, 0, UNCACHED_BYTES);
    sim_fault_add(fixture.sim, &(struct sim_fault){.kind = SIM_OPEN, .error = EINVAL});

    expect_at(&fixture, 90, UNCACHED_BYTES);

    CHECK_INT(sim_fault_count(fixture.sim), 1);
    teardown(&fixture);
}

static size_t copy_unguarded(const struct segment_guard *, struct bytes_mut to, const uint8_t *from)
{
    memcpy(to.data, from, to.count);
    return to.count;
}

/* Set up a log whose first segment is mapped, and is read through @guard. */
static void setup_mapped(struct fixture *fixture, const struct segment_guard *guard)
{
    setup_filled(fixture, 2, 10);
    segment_log_roll_soon(fixture->log.log);
    CHECK_INT(log_case_append(&fixture->log, 1), PYR_OK);
    CHECK_INT(log_case_sync(&fixture->log), PYR_OK);
    log_case_close(&fixture->log);
    fixture->log.options.use_mmap = true;
    fixture->log.options.guard = guard;
    CHECK_INT(log_case_open(&fixture->log), PYR_OK);
}

/* The event loop's thread must not wait for a page fault. */
TEST(segment_read, copies_from_a_mapping_only_if_its_pages_are_resident)
{
    static const struct segment_guard guard = {.copy = copy_unguarded};
    struct io_miss miss;
    struct fixture fixture;
    setup_mapped(&fixture, &guard);

    for (int is_cold = 0; is_cold < 2; is_cold++) {
        fixture.miss = nullptr;
        expect_at(&fixture, 0, 1); /* With the cursor, the next read does not need the index. */
        fixture.miss = &miss;
        sim_set_cold(fixture.sim, is_cold);

        expect_at(&fixture, 3, 1);
        CHECK_INT(fixture.reads > 0, is_cold);
    }
    teardown(&fixture);
}

static int copies_left;

static size_t copy_until_truncated(const struct segment_guard *guard,
                                   struct bytes_mut to,
                                   const uint8_t *from)
{
    return copies_left-- > 0 ? copy_unguarded(guard, to, from) : 0;
}

/* With a small buffer, a read copies the header first, and then the batch. */
TEST(segment_read, reports_a_file_that_is_truncated_during_the_read)
{
    static const struct segment_guard guard = {.copy = copy_until_truncated};
    struct fixture fixture;
    setup_mapped(&fixture, &guard);
    fixture.memory_bytes = 1000;
    copies_left = 1;

    CHECK_INT(read_at(&fixture, 0, 1), PYR_ERR_CORRUPT);

    CHECK(strstr(fixture.log.error.message, "truncated"));
    teardown(&fixture);
}

/* -- Concurrent reads -- */

/* Stands for another thread, which reads the same segment while a read allocates memory. */
struct racer {
    struct io_block_watch watch;
    struct fixture *fixture; /* NULL once it has read. */
};

static void racer_on_alloc(struct io_block_watch *watch, struct bytes_mut)
{
    struct racer *racer = container_of(watch, struct racer, watch);
    struct fixture *fixture = racer->fixture;

    if (fixture) {
        racer->fixture = nullptr;
        fixture->log.log->rows[0]->handle->search_count--; /* The index is due for both. */
        expect_at(fixture, 0, 1);
    }
}

static void racer_on_free(struct io_block_watch *, void *memory)
{
    free(memory);
}

/* Read until a read allocates memory. Check that only the racer's allocation is kept. */
static void race_for_allocation(struct fixture *fixture)
{
    struct racer racer = {.watch = {racer_on_alloc, racer_on_free}, .fixture = fixture};
    struct io *io = fixture->log.io;
    uint64_t live = io_testing_allocations_live(io);

    io->block_watch = &racer.watch;
    for (int turn = 0; racer.fixture; turn++) {
        CHECK(turn < 1000);
        expect_at(fixture, 0, 1);
    }
    io->block_watch = nullptr;
    CHECK_INT(io_testing_allocations_live(io), live + 1);
}

TEST(resident_index, is_kept_once_if_two_reads_load_it)
{
    struct fixture fixture;
    setup_full_segment(&fixture);
    expect_at(&fixture, 0, 1);

    race_for_allocation(&fixture);

    CHECK(fixture.log.log->rows[0]->handle->resident);
    teardown(&fixture);
}

TEST(drop_behind, keeps_one_set_of_notes_if_two_reads_create_them)
{
    struct fixture fixture;
    setup_filled(&fixture, 80, 10000);
    expect_at(&fixture, 0, 1);
    fixture.drops_behind = true;

    race_for_allocation(&fixture);

    CHECK(fixture.log.log->rows[0]->handle->notes);
    teardown(&fixture);
}

TEST(segment_repair, finds_no_range_at_the_end_of_a_large_index)
{
    struct segment_repair repair;
    struct segment_view view;
    struct fixture fixture;
    setup_filled(&fixture, 100, 1500);
    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, nullptr), PYR_OK);

    CHECK_INT(segment_repair_find(&view, 300, SEGMENT_REPAIR_END_FINAL, &repair, nullptr),
              PYR_ERR_UNSUPPORTED);

    segment_log_view_release(fixture.log.log, &view);
    teardown(&fixture);
}
