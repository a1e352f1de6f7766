/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the maximum segment size, the digest entries at stride boundaries and the end of the
 * bypassed blocks (segment/append.c, segment/chain.c, segment/bypass.c).
 */
#include <stdio.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "base/limits.h"
#include "lib/case.h"
#include "log_case.h"
#include "record/batch.h"
#include "record/control.h"
#include "segment/bypass.h"
#include "segment/chain.h"
#include "segment/drop_behind.h"
#include "segment/gap.h"
#include "segment/internal.h"
#include "segment/resident_index.h"
#include "segment/writer.h"
#include "unit/io/backend.h"

static void setup(struct log_case *subject, int64_t segment_bytes)
{
    struct io *io = backend_create(&(struct backend_options){0});
    log_case_init(subject, io, strdup(backend_path(backend_dir(io), "topic-0")), segment_bytes);
    CHECK_INT(log_case_open(subject), PYR_OK);
}

static void teardown(struct log_case *subject)
{
    log_case_close(subject);
    free(bytes_unconst(subject->dir));
    io_destroy(subject->io);
}

/* A 32-bit position cannot address 4 GiB or more. The test uses a sparse file to get close to the
 * limit. */
TEST(segment_append, ends_a_segment_one_byte_below_four_gibibytes)
{
    static const uint8_t zero_tails[SEGMENT_KIND_COUNT * BLOCK_BYTES];

    for (int64_t spare = -1; spare <= 0; spare++) {
        struct log_case subject;
        static uint8_t memory[4096];
        setup(&subject, 4 * GIB);
        CHECK_INT(log_case_append(&subject, 1), PYR_OK);
        struct bytes batch = log_case_batch(&subject, (struct bytes_mut){memory, sizeof memory}, 3);
        struct segment_append *job = calloc(1, sizeof *job);
        CHECK(job);
        CHECK_INT(segment_append_plan(subject.log, job, &batch, 1, 0, &subject.error), PYR_OK);
        int64_t position = SEGMENT_BYTES_MAX - (int64_t)batch.count - spare;
        job->info.end.position = (uint32_t)position;
        job->info.bytes_allocated = position;
        job->tails = zero_tails; /* The size of the real ones fits only the real position. */

        segment_append_run(job);

        bool fits = spare == 0;
        const char *path = log_case_path(&subject, 0, SEGMENT_KIND_LOG);
        struct io_stat stat;
        CHECK_INT(job->err, PYR_OK);
        CHECK_INT(job->bytes_taken, fits ? batch.count : 0);
        CHECK(job->is_full == !fits);
        CHECK_INT(io_stat(subject.io, path, &stat), 0);
        CHECK(stat.bytes <= SEGMENT_BYTES_MAX);
        if (fits) {
            CHECK_INT(job->info.end.position, SEGMENT_BYTES_MAX);
        }
        job->err = PYR_ERR_DISK_FULL; /* Discard the job's result. */
        CHECK_INT(segment_append_apply(subject.log, job, &subject.error), PYR_ERR_DISK_FULL);
        free(job);
        teardown(&subject);
    }
}

/* A scan must not let the position wrap, whatever the size of the file. */
TEST(segment_chain, refuses_a_batch_that_ends_past_four_gibibytes)
{
    static uint8_t memory[4096];
    const struct segment_info info = {0};
    struct log_case subject = {0};
    const struct bytes data =
        log_case_batch(&subject, (struct bytes_mut){memory, sizeof memory}, 0);

    for (uint32_t excess = 0; excess <= 1; excess++) {
        struct digest_entry entry = {
            .position = (uint32_t)(SEGMENT_BYTES_MAX - (int64_t)data.count) + excess};
        struct segment_batch batch;
        const char *why = nullptr;
        CHECK_INT(segment_chain_step(&info, data.data, (int64_t)data.count, &entry, &batch, &why),
                  excess == 0 ? PYR_OK : PYR_ERR_CORRUPT);
    }
}

/* The batch's checksum does not cover its offset, and headers are read before it is verified. */
TEST(segment_batch_peek, refuses_offsets_that_are_negative_or_overflow)
{
    static const struct {
        int64_t offset;
        int32_t delta;
    } rows[] = {{INT64_MAX - 3, 2} /* Valid. */, {INT64_MAX - 2, 2}, {-1, 2}, {0, -1}};

    static uint8_t memory[4096];
    struct log_case subject = {0};
    const struct bytes data =
        log_case_batch(&subject, (struct bytes_mut){memory, sizeof memory}, 0);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        struct segment_batch batch;
        put_be64(memory + BATCH_OFFSET_POSITION, (uint64_t)rows[row].offset);
        put_be32(memory + BATCH_LAST_OFFSET_DELTA_POSITION, (uint32_t)rows[row].delta);
        CHECK_INT(segment_batch_peek(memory, (int64_t)data.count, &batch) == nullptr, row == 0);
    }
}

/* The .digest of another segment or log has valid checksums. */
TEST(segment_digest_header, belongs_to_one_segment)
{
    const struct segment_identity rows[] = {{{{1}}, 10} /* Its own. */, {{{2}}, 10}, {{{1}}, 11}};
    struct segment_digest_header header = {.identity = rows[0]};
    uint8_t data[SEGMENT_DIGEST_HEADER_BYTES];
    segment_digest_header_put(data, &header);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        CHECK_INT(segment_digest_header_get(data, &rows[row], &header),
                  row == 0 ? PYR_OK : PYR_ERR_FOREIGN);
    }
}

/* Record offsets are computed from the internal count, and would be negative or too high. */
TEST(digest_entry, refuses_an_impossible_internal_count)
{
    static const int64_t counts[] = {10 /* Valid. */, 11, -1};
    const struct segment_identity identity = {0};
    uint8_t data[DIGEST_ENTRY_BYTES];

    for (size_t row = 0; row < COUNT_OF(counts); row++) {
        struct digest_entry entry = {.kind = DIGEST_ENTRY_INDEX,
                                     .offset = 10,
                                     .internal_count = counts[row]};
        digest_entry_put(data, &identity, 1, &entry);
        CHECK_INT(digest_entry_get(data, &identity, 1, &entry), row == 0);
    }
}

/* The numbers come from a damaged file, or from a peer. */
TEST(segment_writer, refuses_more_internal_entries_than_a_hole_has_offsets)
{
    struct segment_info info = {.end = {.offset = 10, .internal_count = 2}};
    struct segment_writer writer = {.info = &info};

    CHECK_INT(segment_writer_pad(&writer, 13, 1, nullptr), PYR_ERR_CORRUPT);
    CHECK_INT(segment_writer_pad(&writer, 13, 6, nullptr), PYR_ERR_CORRUPT);
    CHECK_INT(info.end.offset, 10);
}

TEST(segment_log, converts_its_end_to_a_record_offset)
{
    struct log_case subject;
    setup(&subject, GIB);

    CHECK_INT(segment_log_record_offset(subject.log, 0).value, 0);
    CHECK_INT(log_case_append(&subject, 2), PYR_OK);
    CHECK_INT(segment_log_record_offset(subject.log, 6).value, 6);

    teardown(&subject);
}

/* Replicas compare digests at the first batch end at or past each multiple of the stride, so all
 * must store the same entries. */
TEST(digest_index, exist_at_every_stride_boundary)
{
    enum { BATCHES = 280, RECORDS = 999 };
    struct log_case subject;
    setup(&subject, 1 << 26);
    subject.records_per_batch = RECORDS;
    for (uint32_t batch = 0; batch < BATCHES; batch += 20) {
        CHECK_INT(log_case_append(&subject, 20), PYR_OK);
    }
    CHECK_INT(log_case_sync(&subject), PYR_OK);

    size_t count = 0;
    uint8_t *data =
        log_case_load(subject.io, log_case_path(&subject, 0, SEGMENT_KIND_DIGEST), &count);
    CHECK(data);
    const struct segment_identity identity = {.log = subject.options.log, .offset_base = 0};
    int64_t multiple = SEGMENT_STRIDE_OFFSETS;
    uint32_t position = 0;
    struct digest_entry point;
    uint32_t slot = 0;
    size_t at = (size_t)digest_entry_position(0);
    while (at + DIGEST_ENTRY_BYTES <= count &&
           digest_entry_get(data + at, &identity, slot, &point)) {
        if (point.kind & DIGEST_ENTRY_STRIDE) {
            int64_t batch_end = (multiple + RECORDS - 1) / RECORDS * RECORDS;
            CHECK_INT(point.offset, batch_end);
            multiple += SEGMENT_STRIDE_OFFSETS;
        }
        if (point.kind & DIGEST_ENTRY_INDEX) {
            CHECK(slot == 0 || point.position >= position + SEGMENT_INDEX_INTERVAL_BYTES);
            position = point.position;
        }
        at = (size_t)digest_entry_position(++slot);
    }
    CHECK(multiple > log_case_end(&subject)); /* None is missing. */
    CHECK_INT(multiple, 5 * SEGMENT_STRIDE_OFFSETS);
    free(data);
    teardown(&subject);
}

/* The blocks of several batches bypass the WAL as one range, and a new leader may cut into it. */
TEST(segment_bypass, pins_only_the_whole_blocks_before_a_truncation)
{
    struct log_case subject;
    setup(&subject, 1 << 20);
    CHECK_INT(log_case_append(&subject, 1), PYR_OK);
    struct segment_log *log = subject.log;
    CHECK_INT(segment_bypass_reserve(log), PYR_OK);
    segment_bypass_add(log, BLOCK_BYTES, (size_t)4 * BLOCK_BYTES);

    CHECK(segment_bypass_truncate(log, (3 * BLOCK_BYTES) + 100));
    CHECK_INT(log->bypass.pinned_end, 5 * BLOCK_BYTES);
    segment_bypass_settle(log);
    CHECK_INT(log->bypass.pinned_end, 3 * BLOCK_BYTES);

    /* The segment stays open until the batches of those blocks are appended or gone. */
    CHECK_INT(segment_log_close_at(log, 0), 0);
    CHECK(log->bypass.is_closing);
    CHECK(segment_bypass_truncate(log, BLOCK_BYTES));
    segment_bypass_settle(log);
    CHECK_INT(segment_log_close_at(log, 0), log_case_end(&subject));
    teardown(&subject);
}

/* The checksum is valid in each row. */
TEST(segment_digest_header, is_refused_in_another_format)
{
    enum { CRC_AT = SEGMENT_DIGEST_HEADER_BYTES - 4 };

    static const struct {
        size_t position;
        enum pyr_err err;
    } rows[] = {{0, PYR_ERR_CORRUPT}, {8, PYR_ERR_VERSION}, {12, PYR_ERR_VERSION}};
    struct segment_digest_header header = {0};
    uint8_t data[SEGMENT_DIGEST_HEADER_BYTES];

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        segment_digest_header_put(data, &header);
        data[rows[row].position]++;
        put_le32(data + CRC_AT, checksum_crc32c(0, (struct bytes){data, CRC_AT}));
        CHECK_INT(segment_digest_header_get(data, &header.identity, &header), rows[row].err);
    }
}

TEST(segment_format, refuses_numbers_that_are_too_large)
{
    char text[SEGMENT_METADATA_BYTES_MAX];
    struct segment_metadata metadata = {.assignment_epoch = 1};
    char valid[SEGMENT_METADATA_BYTES_MAX];
    (void)segment_metadata_put(valid, &metadata);
    const char *epoch = strstr(valid, "1 crc: ");

    /* The checksum covers only the low 32 bits. */
    (void)snprintf(text, sizeof text, "%.*s4294967297%s", (int)(epoch - valid), valid, epoch + 1);
    CHECK_INT(segment_metadata_get(bytes_of_text(text), &metadata), PYR_ERR_CORRUPT);
    CHECK_INT(segment_name_base("09223372036854775808.log", SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE),
              -1);
    CHECK_INT(digest_entry_slots(INT64_MAX), UINT32_MAX);
}

TEST(segment_clock, is_not_moved_by_an_incomplete_record_or_a_placeholder)
{
    uint8_t memory[CONTROL_BATCH_BYTES_MAX];
    const struct control clock = {.type = CONTROL_CLOCK, .as.clock_ms = 9};
    const struct bytes_mut batch =
        control_build((struct bytes_mut){memory, sizeof memory}, &clock, 0);

    CHECK_INT(segment_clock_after((struct bytes){memory, batch.count}, 5), 9);
    CHECK_INT(segment_clock_after((struct bytes){memory, batch.count - 1}, 5), 5);
    batch_build_lost(&(struct batch_lost){.offset_count = 1, .is_internal = true}, memory);
    CHECK_INT(segment_clock_after((struct bytes){memory, BATCH_HEADER_BYTES}, 5), 5);
}

/* An append always takes its first batch, or it would never make progress. */
TEST(segment_append, takes_a_first_clock_record_that_makes_the_segment_too_old)
{
    uint8_t memory[CONTROL_BATCH_BYTES_MAX];
    const struct control clock = {.type = CONTROL_CLOCK, .as.clock_ms = 5000};
    struct log_case subject;
    setup(&subject, GIB);
    segment_log_configure(subject.log, GIB, 1000, false);

    CHECK_INT(log_case_append_batch(
                  &subject, control_build((struct bytes_mut){memory, sizeof memory}, &clock, 0)),
              PYR_OK);

    CHECK_INT(segment_log_clock(subject.log), 5000);
    teardown(&subject);
}

TEST(segment_append, refuses_bytes_that_are_no_batch)
{
    static struct segment_append job;
    const struct bytes part = bytes_of_text("mold");
    struct log_case subject;
    setup(&subject, GIB);

    CHECK_INT(segment_append_plan(subject.log, &job, &part, 1, 0, nullptr), PYR_OK);
    segment_append_run(&job);

    CHECK_INT(segment_append_apply(subject.log, &job, nullptr), PYR_ERR_INVALID);
    CHECK_INT(log_case_append(&subject, 1), PYR_OK);
    teardown(&subject);
}

TEST(segment_log, answers_for_offsets_past_its_end)
{
    struct log_case subject;
    setup(&subject, GIB);
    CHECK_INT(log_case_append(&subject, 2), PYR_OK);

    CHECK_INT(segment_log_close_at(subject.log, 6), 0);
    CHECK_INT(segment_log_segment_end(subject.log, 6).value, 6);
    CHECK_INT(segment_log_raw_floor(subject.log, (struct record_offset){7}), 6);
    CHECK(!segment_log_is_claimed(subject.log, 6));
    CHECK(!segment_damage_at(subject.log, 6));
    teardown(&subject);
}

TEST(segment_loss, is_not_covered_with_more_aborts)
{
    CHECK(
        !segment_loss_covers(&(struct segment_loss){0}, &(struct segment_loss){.abort_count = 1}));
}

TEST(segment_loss, extends_the_last_range_if_there_are_too_many)
{
    struct segment_loss_ranges ranges = {0};

    for (int64_t index = 0; index <= SEGMENT_LOSS_RANGES_MAX; index++) {
        const struct segment_gap gap = {.record_offset = {2 * index},
                                        .record_end = {2 * index + 1}};
        segment_loss_add_range(&ranges, &gap, (struct record_offset){0});
    }

    CHECK_INT(ranges.count, SEGMENT_LOSS_RANGES_MAX);
    CHECK_INT(ranges.rows[ranges.count - 1].first.value, 2 * (SEGMENT_LOSS_RANGES_MAX - 1));
    CHECK_INT(ranges.rows[ranges.count - 1].end.value, 2 * SEGMENT_LOSS_RANGES_MAX + 1);
}

TEST(drop_behind, is_due_only_after_a_chunk_of_a_large_unmapped_segment)
{
    struct segment_view view = {.info.end.position = 8 * MIB};
    const struct segment_run crossing = {.position = MIB, .data.count = 2 * MIB};

    CHECK(drop_behind_is_due(&view, &crossing));
    CHECK(!drop_behind_is_due(&view, &(struct segment_run){.data.count = MIB}));
    view.use_mmap = true;
    CHECK(!drop_behind_is_due(&view, &crossing));
    drop_behind_probe(&view, 0, MIB); /* It must not use the handle, which is NULL. */
}

TEST(resident_index, is_not_used_with_gaps_or_outside_of_its_segment)
{
    static const struct {
        int64_t offset;
        bool has_gaps;
    } rows[] = {{15, true}, {9, false}, {20, false}};
    struct segment_handle handle = {0};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        const struct segment_view view = {.handle = &handle,
                                          .info = {.start.offset = 10, .end.offset = 20},
                                          .has_gaps = rows[row].has_gaps};
        resident_index_seek(&view, rows[row].offset, &(struct segment_cursor){0});
        CHECK_INT(handle.search_count, 0);
    }
}
