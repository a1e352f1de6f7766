/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests rebuilding a segment from sources that contradict its outline, or that change meanwhile.
 * Covers segment/repair/reassemble.c, intact_scan.c and reconstruct.c, and segment_probe().
 */
#include <errno.h>
#include <inttypes.h>

#include "base/endian.h"
#include "base/strbuf.h"
#include "io/ops.h"
#include "io/testing.h"
#include "lib/case.h"
#include "log_case.h"
#include "record/batch.h"
#include "record/builder.h"
#include "segment/internal.h"
#include "segment/rebuild_index.h"
#include "segment/repair/reassemble.h"
#include "sim/io/io.h"

enum { BATCHES = 4, BATCH_RECORDS = 3, RECORDS = BATCHES * BATCH_RECORDS };

/* A reassembly reads its sources once in each of these passes. */
enum pass { PASS_NONE, PASS_COUNT, PASS_PLAN, PASS_WRITE };

/* A sealed segment of BATCHES batches, and an active one. */
static struct {
    struct sim_disk *disk;
    struct sim *sim;
    struct log_case log;
    struct segment_outline outline; /* Of the first segment. */
    uint8_t *file;                  /* Its .log. */
    size_t file_bytes;

    /* The copies are the batches of `file`. */
    struct batch_iter copies;
    size_t lost_bytes; /* At the start of `file`. */
    uint16_t internal_bits;
    enum pass pass;
    enum pass short_pass;   /* The pass that lacks the last batch. */
    enum pass changed_pass; /* The pass in which the last batch has another checksum. */
    enum pass hollow_pass;  /* The pass in which the last batch is a placeholder. */
} fixture;

static void setup(void)
{
    struct log_case *log = &fixture.log;

    memset(&fixture, 0, sizeof fixture);
    fixture.disk = sim_disk_create();
    fixture.sim = sim_create(&(struct sim_options){.disk = fixture.disk, .seed = 5});
    log_case_init(log, sim_io(fixture.sim), "/log", 10000);
    log->epoch = 2;
    CHECK_INT(log_case_open(log), PYR_OK);
    CHECK_INT(log_case_append(log, BATCHES), PYR_OK);
    segment_log_roll_soon(log->log);
    CHECK_INT(log_case_append(log, 1), PYR_OK);
    CHECK_INT(log_case_sync(log), PYR_OK);

    static const struct segment_epoch epoch = {.epoch = 2};
    fixture.outline = segment_outline_of(log->io, log->dir, &log->log->rows[0]->info, &epoch, 1);
    fixture.file =
        log_case_load(log->io, log_case_path(log, 0, SEGMENT_KIND_LOG), &fixture.file_bytes);
    log_case_close(log);
}

static void teardown(void)
{
    log_case_close(&fixture.log);
    CHECK_INT(io_testing_allocations_live(fixture.log.io), 0);
    free(fixture.file);
    sim_destroy(fixture.sim);
    sim_disk_destroy(fixture.disk);
}

/* Check that the log opens with all of its records, and free the fixture. */
static void check_and_teardown(void)
{
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);
    CHECK_INT(log_case_read(&fixture.log, 0, 1), RECORDS + BATCH_RECORDS);
    CHECK_INT(fixture.log.report.quarantine_total, 0);
    teardown();
}

/* -- Reassembly -- */

static enum pyr_err copies_next(void *, struct intact_batch *ret_batch, struct pyr_error *)
{
    struct batch_iter *iter = &fixture.copies;

    *ret_batch = (struct intact_batch){0};
    if (!batch_iter_next(iter)) {
        return PYR_OK;
    }
    bool is_last = iter->rest.count == 0;
    if (is_last && fixture.pass == fixture.short_pass) {
        return PYR_OK;
    }
    if (is_last && fixture.pass == fixture.changed_pass) {
        fixture.file[fixture.file_bytes - iter->data.count + BATCH_CRC_POSITION] ^= 1;
    }
    if (is_last && fixture.pass == fixture.hollow_pass) {
        uint8_t *data = fixture.file + fixture.file_bytes - iter->data.count;
        struct batch_header header = iter->header;
        uint32_t crc = get_be32(data + BATCH_CRC_POSITION);
        header.attributes = BATCH_ATTRIBUTE_CONTROL;
        header.record_count = 0;
        batch_seal((struct bytes_mut){data, iter->data.count}, &header);
        put_be32(data + BATCH_CRC_POSITION, crc);
    }
    *ret_batch = (struct intact_batch){.data = iter->data,
                                       .offset = iter->header.base_offset,
                                       .offset_end = batch_offset_end(&iter->header),
                                       .has_internal_bits = true,
                                       .internal_bits = fixture.internal_bits};
    return PYR_OK;
}

static void copies_rewind(void *)
{
    fixture.copies = (struct batch_iter){
        .rest = {fixture.file + fixture.lost_bytes, fixture.file_bytes - fixture.lost_bytes}};
    fixture.pass++;
}

/* Check that a reassembly from the copies fails in @pass, and leaves the segment as it was. */
static void expect_refusal_in(enum pass pass)
{
    static const struct segment_copies copies = {nullptr, copies_next, copies_rewind};
    const struct segment_remains remains = {.outline = fixture.outline, .copies = &copies};
    struct segment_reassembled segment;

    CHECK_INT(segment_reassemble(&remains, &segment, nullptr), PYR_ERR_CORRUPT);
    CHECK_INT(fixture.pass, pass + 1); /* The last rewind releases the copies. */
    check_and_teardown();
}

TEST(segment_reassemble, refuses_a_source_that_shrinks_after_it_was_counted)
{
    setup();
    fixture.short_pass = PASS_PLAN;
    expect_refusal_in(PASS_PLAN);
}

/* SEG-21 */
TEST(segment_reassemble, refuses_a_source_that_changes_after_the_dry_run)
{
    setup();
    fixture.changed_pass = PASS_WRITE;
    expect_refusal_in(PASS_WRITE);

    setup();
    fixture.hollow_pass = PASS_WRITE;
    expect_refusal_in(PASS_WRITE);
}

TEST(segment_reassemble, refuses_a_gap_with_more_offsets_than_a_batch_can_have)
{
    setup();
    fixture.outline.end.offset += (int64_t)UINT32_MAX + 2;
    expect_refusal_in(PASS_PLAN);
}

/* SEG-21 */
TEST(segment_reassemble, refuses_an_impossible_number_of_internal_entries)
{
    for (int64_t count = -1; count <= 1; count += 2) {
        setup();
        fixture.outline.end.internal_count = count;
        expect_refusal_in(PASS_COUNT);
    }
}

/* A copy may be of a batch that was truncated later. */
TEST(segment_reassemble, uses_no_copy_unless_its_epoch_is_known_to_be_right)
{
    static const struct segment_epoch other = {.epoch = 1};

    for (size_t count = 0; count < 2; count++) {
        setup();
        fixture.outline.epochs = &other;
        fixture.outline.epoch_count = count;
        expect_refusal_in(PASS_COUNT);
    }
}

/* SEG-21. The first batch is lost, and so are 3 offsets at the end. One of these 6 was an internal
 * entry, and only the count that comes with the copies says where. */
TEST(segment_reassemble, keeps_copies_between_gaps_only_with_a_possible_internal_count)
{
    static const struct segment_copies copies = {nullptr, copies_next, copies_rewind};

    for (uint16_t bits = 0; bits <= 2; bits++) {
        struct segment_reassembled segment;
        setup();
        fixture.lost_bytes =
            batch_header_of((struct bytes){fixture.file, fixture.file_bytes}).bytes;
        fixture.internal_bits = bits;
        fixture.outline.end.offset += BATCH_RECORDS;
        fixture.outline.end.internal_count = 1;
        const struct segment_remains remains = {.outline = fixture.outline, .copies = &copies};

        CHECK_INT(segment_reassemble(&remains, &segment, nullptr), PYR_OK);

        CHECK_INT(segment.info.end.position > fixture.file_bytes - fixture.lost_bytes, bits <= 1);
        CHECK_INT(segment.info.end.internal_count, 1);
        teardown();
    }
}

/* -- The scan for intact batches -- */

/* A batch of one offset. */
struct scanned_batch {
    int64_t offset;
    int32_t epoch; /* 0 ends a list. */
    bool is_placeholder;
    bool is_damaged;
    bool has_record;
};

/* Write the @batches as the .log at @base. */
static void write_batches(int64_t base, const struct scanned_batch *batches)
{
    const char *path = log_case_path(&fixture.log, base, SEGMENT_KIND_LOG);

    log_case_poke(fixture.log.io, path, 0, (struct bytes){0});
    for (int64_t position = 0; batches->epoch != 0; batches++) {
        uint8_t memory[200];
        struct bytes_mut data = {memory, BATCH_HEADER_BYTES};
        if (batches->has_record) {
            struct builder builder;
            builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
            CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
            data = builder_seal(&builder, &BATCH_IDENTITY_NONE);
        } else {
            batch_seal(data, &(struct batch_header){.attributes = batches->is_placeholder
                                                                      ? BATCH_ATTRIBUTE_CONTROL
                                                                      : 0});
        }
        batch_set_offset_and_epoch(data, batches->offset, batches->epoch);
        memory[BATCH_CRC_POSITION] ^= batches->is_damaged;
        log_case_poke(fixture.log.io, path, position, (struct bytes){memory, data.count});
        position += (int64_t)data.count;
    }
}

/* Return the offsets of the batches that a scan finds in the .log of the offsets 10 to 19. */
static const char *scan_offsets(bool may_be_compacted)
{
    static char found[64];
    struct strbuf text = strbuf_of(found, sizeof found);
    struct intact_scan scan = {.outline = &fixture.outline,
                               .base = 10,
                               .offset = 10,
                               .offset_end = 20,
                               .may_be_compacted = may_be_compacted};
    struct intact_batch batch;

    found[0] = '\0';
    CHECK_INT(intact_scan_next(&scan, &batch, nullptr), PYR_OK);
    while (batch.data.count > 0) {
        strbuf_format(&text, "[%" PRId64 "]", batch.offset_end - 1);
        CHECK_INT(intact_scan_next(&scan, &batch, nullptr), PYR_OK);
    }
    intact_scan_close(&scan);
    return found;
}

/* No checksum covers a batch's offset or epoch. The log's epoch is 2. */
TEST(intact_scan, takes_only_batches_whose_offset_and_epoch_are_confirmed)
{
    static const struct {
        const char *expected;
        bool may_be_compacted;
        struct scanned_batch batches[4];
    } rows[] = {
        {"[19]",
         false,
         {{.offset = 9, .epoch = 2}, {.offset = 20, .epoch = 2}, {.offset = 19, .epoch = 2}}},
        {"[19]", false, {{.offset = 19, .epoch = 2}, {.offset = 20, .epoch = 2}}},
        {"[10][19]",
         false,
         {{.offset = 10, .epoch = 2}, {.offset = 15, .epoch = 2}, {.offset = 19, .epoch = 2}}},
        {"[12]",
         false,
         {{.offset = 10, .epoch = 1}, {.offset = 12, .epoch = 2}, {.offset = 13, .epoch = 3}}},
        {"", false, {{.offset = 10, .epoch = 2, .is_placeholder = true}}},
        {"[10]", true, {{.offset = 10, .epoch = 2, .is_placeholder = true}}},
        {"", true, {{.offset = 10, .epoch = 3, .is_placeholder = true}}},
        {"",
         true,
         {{.offset = 10, .epoch = 2, .is_damaged = true},
          {.offset = 11, .epoch = 2, .is_placeholder = true}}},
        {"[12]",
         true,
         {{.offset = 15, .epoch = 2, .is_placeholder = true}, {.offset = 12, .epoch = 2}}},
        {"[10][14]",
         true,
         {{.offset = 10, .epoch = 2}, {.offset = 10, .epoch = 2}, {.offset = 14, .epoch = 2}}},
    };

    setup();

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        write_batches(10, rows[row].batches);
        CHECK_TEXT(scan_offsets(rows[row].may_be_compacted), rows[row].expected);
    }

    CHECK_INT(io_remove(fixture.log.io, log_case_path(&fixture.log, 10, SEGMENT_KIND_LOG)), 0);
    check_and_teardown();
}

/* Reassemble the offsets 20 to 29 of a log whose known epochs start later, from a .log at 20 with
 * the @first batches, and one at 22. Return where the new segment ends, or -1 if it is refused. */
static int64_t reassemble_files(const struct scanned_batch *first)
{
    static const struct segment_copies copies = {nullptr, copies_next, copies_rewind};
    static const struct segment_epoch epoch = {.epoch = 4, .offset_start = 30};
    static const int64_t bases[] = {20, 22};
    struct segment_reassembled segment;
    setup();
    struct segment_remains remains = {.outline = fixture.outline,
                                      .bases = bases,
                                      .base_count = COUNT_OF(bases),
                                      .copies = &copies};
    remains.outline.start = (struct digest_entry){.offset = 20, .epoch = 2};
    remains.outline.end = (struct digest_entry){.offset = 30, .epoch = 3};
    remains.outline.epochs = &epoch;
    write_batches(20, first);
    write_batches(22, (struct scanned_batch[]){{.offset = 22, .epoch = 3}, {0}});

    enum pyr_err err = segment_reassemble(&remains, &segment, nullptr);

    CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
    teardown();
    return err == PYR_OK ? segment.info.end.offset : -1;
}

/* Empty batches are compacted ones, so a removed batch of a later epoch may have followed them. */
TEST(segment_reassemble, ends_at_a_later_file_only_if_the_epoch_continues_there)
{
    CHECK_INT(
        reassemble_files(
            (struct scanned_batch[]){{.offset = 20, .epoch = 2}, {.offset = 21, .epoch = 3}, {0}}),
        22);
    CHECK_INT(
        reassemble_files(
            (struct scanned_batch[]){{.offset = 20, .epoch = 2}, {.offset = 21, .epoch = 2}, {0}}),
        30);
    CHECK_INT(
        reassemble_files(
            (struct scanned_batch[]){{.offset = 20, .epoch = 3}, {.offset = 21, .epoch = 2}, {0}}),
        -1);
    CHECK_INT(
        reassemble_files((struct scanned_batch[]){{.offset = 20, .epoch = 2, .has_record = true},
                                                  {.offset = 21, .epoch = 2, .has_record = true},
                                                  {0}}),
        22);
}

/* SEG-21. One of the lost offsets around the batches was an internal entry. The start of an epoch
 * says on which side, unless compaction may have removed the epoch's first batch. */
TEST(segment_reassemble, places_a_batch_by_its_epoch_only_if_it_was_not_compacted)
{
    static const struct segment_copies copies = {nullptr, copies_next, copies_rewind};
    static const struct segment_epoch epochs[] = {{.epoch = 2}, {.epoch = 3, .offset_start = 24}};
    static const int64_t base = 20;

    for (int is_compacted = 0; is_compacted < 2; is_compacted++) {
        struct segment_reassembled segment;
        setup();
        struct segment_remains remains = {.outline = fixture.outline,
                                          .bases = &base,
                                          .base_count = 1,
                                          .copies = &copies,
                                          .compacted_end = is_compacted ? 30 : 0};
        remains.outline.start = (struct digest_entry){.offset = base, .epoch = 2};
        remains.outline.end = (struct digest_entry){.offset = 30, .epoch = 3, .internal_count = 1};
        remains.outline.epochs = epochs;
        remains.outline.epoch_count = COUNT_OF(epochs);
        write_batches(base, (struct scanned_batch[]){{.offset = 20, .epoch = 2, .has_record = true},
                                                     {.offset = 22, .epoch = 2, .is_damaged = true},
                                                     {.offset = 24, .epoch = 3, .has_record = true},
                                                     {.offset = 25, .epoch = 3, .has_record = true},
                                                     {0}});

        CHECK_INT(segment_reassemble(&remains, &segment, nullptr), PYR_OK);

        /* Three lost batches and the first one remain in any case. */
        CHECK_INT(segment.info.end.position > 5 * BATCH_HEADER_BYTES, !is_compacted);
        teardown();
    }
}

/* -- The index -- */

/* SEG-21 */
TEST(segment_reconstruct_index, refuses_a_log_that_does_not_end_like_its_outline)
{
    static const struct digest_entry ends[] = {{.offset = RECORDS, .epoch = 2, .internal_count = 1},
                                               {.offset = RECORDS - 1, .epoch = 2},
                                               {.offset = RECORDS, .epoch = 1}};
    struct segment_info info;
    setup();

    for (size_t row = 0; row < COUNT_OF(ends); row++) {
        fixture.outline.end = ends[row];
        CHECK_INT(segment_reconstruct_index(&fixture.outline, &info, nullptr), PYR_ERR_CORRUPT);
    }

    check_and_teardown();
}

/* The new index has the format of a compacted segment, but no record may seem to be compacted. */
TEST(segment_reconstruct_index, marks_a_segment_that_was_not_compacted)
{
    struct segment_info info;
    setup();

    CHECK_INT(segment_reconstruct_index(&fixture.outline, &info, nullptr), PYR_OK);

    CHECK(segment_is_reconstructed(&info) && !segment_is_compacted(&info));
    check_and_teardown();
}

static const struct io_ops *real_ops;

static int fail_bytes_of_log(struct io *io, struct io_file *file, int64_t *ret_bytes)
{
    TRY_ERRNO(real_ops->bytes(io, file, ret_bytes));
    return *ret_bytes == (int64_t)fixture.file_bytes ? EIO : 0;
}

TEST(segment_probe, does_not_trust_an_index_if_the_size_of_its_log_is_unknown)
{
    enum segment_status status;
    struct segment_info info;
    setup();
    struct io *io = fixture.log.io;
    const struct segment_identity identity = {fixture.outline.log, 0};
    struct io_ops ops = *io->ops;
    ops.bytes = fail_bytes_of_log;
    real_ops = io->ops;

    io->ops = &ops;
    CHECK_INT(segment_probe(io, "/log", &identity, &status, &info, nullptr), PYR_OK);
    io->ops = real_ops;

    CHECK_INT(status, SEGMENT_STATUS_UNSEALED);
    check_and_teardown();
}
