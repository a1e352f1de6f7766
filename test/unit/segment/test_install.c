/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests replacing a log's segments with copies from a peer: segment/install.c.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "base/strbuf.h"
#include "gap_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "record/batch.h"
#include "record/builder.h"
#include "segment/install.h"
#include "segment/internal.h"
#include "segment/recovery/recover.h"
#include "segment/state_file.h"
#include "sim/io/io.h"

/* A copy from a peer could never fit the boundaries that recovery has to invent for such a gap. */
TEST(segment_gap, a_copy_replaces_the_lost_segments_of_a_long_gap_together)
{
    const struct digest_entry end = {.offset = 5000000000, .internal_count = 7, .epoch = 2};
    const struct segment_epoch epoch = {.epoch = 2};
    struct gap_case fixture;
    gap_case_init(&fixture);
    const struct segment_end synced = fixture.log.recovery_point;
    const struct recovery_point point = {.offset_end = end.offset,
                                         .has_end_digest = true,
                                         .epoch = end.epoch,
                                         .internal_count = end.internal_count,
                                         .may_repair = true,
                                         .boundaries[BOUNDARY_END] = end,
                                         .segment_base = end.offset - 1,
                                         .epochs = &epoch,
                                         .epoch_count = 1,
                                         .cleaned_to = end.offset};
    log_case_close(&fixture.log);

    CHECK_INT(segment_log_open(&fixture.log.options, &point, nullptr, &fixture.log.log, nullptr),
              PYR_OK);

    struct segment_log *log = fixture.log.log;
    CHECK_INT(segment_log_segments(log), 3 + 3);
    CHECK_INT(segment_log_close_at(log, synced.offset), end.offset);
    struct segment_manifest manifest;
    const struct bytes_mut data =
        segment_manifest_encode(log, 0, (struct record_offset){0}, end.offset, (struct bytes){0});
    CHECK(segment_manifest_decode((struct bytes){data.data, data.count}, &manifest));
    CHECK_INT(manifest.segment_count, 3 + 1);
    CHECK_INT(manifest.end.internal_count, end.internal_count);
    io_free(fixture.log.io, data.data);
    gap_case_deinit(&fixture);
}

/* A manifest comes from a peer, which may have computed its checksum over nonsense. */
TEST(segment_manifest, is_refused_unless_its_parts_agree)
{
    enum { START = 56, BOUNDARY = 36, END = START + (3 * BOUNDARY), EPOCH = END + BOUNDARY };

    enum { CLOCK = 16, LAST_EPOCH = 24, INTERNAL = 28, EPOCH_START = 4, EPOCH_INTERNAL = 12 };

    /* Each row sets one byte. The last byte of a number makes it negative, or huge. */
    static const struct {
        size_t position;
        uint8_t value;
    } changes[] = {
        {0, 'X'},
        {4, 2},
        {8, 4},
        {15, 0x7f},
        {23, 0x80},
        {23, 0x7f},
        {55, 0x80},
        {START + 7, 0x80},
        {START, 1},
        {START + CLOCK + 7, 0x80},
        {START + LAST_EPOCH + 3, 0x80},
        {START + INTERNAL + 7, 0x80},
        {START + INTERNAL, 1},
        {START + BOUNDARY + 7, 0x80},
        {END + CLOCK + 7, 0x80},
        {END + LAST_EPOCH, 1},
        {END + LAST_EPOCH, 3},
        {END + INTERNAL + 7, 0x80},
        {END + INTERNAL + 7, 0x7f},
        {EPOCH + 3, 0x80},
        {EPOCH + EPOCH_START + 7, 0x80},
        {EPOCH + EPOCH_START + 7, 0x7f},
        {EPOCH + EPOCH_INTERNAL + 7, 0x80},
        {EPOCH + EPOCH_INTERNAL, 1},
    };
    struct segment_manifest manifest;
    struct gap_case fixture;
    gap_case_init(&fixture);
    const struct bytes_mut data = segment_manifest_encode(
        fixture.log.log, 0, (struct record_offset){0}, RECORDS, (struct bytes){0});
    const struct bytes encoded = {data.data, data.count};
    const struct bytes checked = {data.data, data.count - 4};

    for (size_t count = 0; count <= data.count; count++) {
        CHECK_INT(segment_manifest_decode((struct bytes){data.data, count}, &manifest),
                  count == data.count);
    }
    for (size_t index = 0; index < COUNT_OF(changes); index++) {
        uint8_t *byte = &data.data[changes[index].position];
        uint8_t original = *byte;
        *byte = changes[index].value;
        CHECK(!segment_manifest_decode(encoded, &manifest));
        put_le32(data.data + checked.count, checksum_crc32c(0, checked));
        CHECK(!segment_manifest_decode(encoded, &manifest));
        *byte = original;
        put_le32(data.data + checked.count, checksum_crc32c(0, checked));
    }
    io_free(fixture.log.io, data.data);
    gap_case_deinit(&fixture);
}

TEST(segment_install, keeps_the_old_segments_if_its_manifest_is_damaged)
{
    struct segment_manifest manifest;
    struct gap_case fixture;
    gap_case_init(&fixture);
    struct io *io = fixture.log.io;
    uint8_t data[8] = "mold";
    const struct bytes mold = {data, sizeof data};
    log_case_poke(io, "/log/" SEGMENT_INSTALL_FILE_NAME, 0, mold);

    CHECK_INT(segment_install_finish(io, "/log", &manifest, &fixture.log.error), PYR_ERR_CORRUPT);
    CHECK(strstr(fixture.log.error.message, SEGMENT_INSTALL_FILE_NAME));
    put_le32(data + 4, checksum_crc32c(0, (struct bytes){data, 4}));
    CHECK_INT(state_file_write(io, "/log", SEGMENT_INSTALL_FILE_NAME, mold, nullptr), PYR_OK);
    CHECK_INT(segment_install_finish(io, "/log", &manifest, &fixture.log.error), PYR_ERR_CORRUPT);

    CHECK(strstr(fixture.log.error.message, SEGMENT_INSTALL_FILE_NAME));
    CHECK_INT(log_case_read(&fixture.log, 0, 5000), RECORDS);
    gap_case_deinit(&fixture);
}

/* Start a copy of the whole log, as a repair does. The caller must free the returned manifest. */
static uint8_t *install_begin(struct gap_case *fixture, struct segment_install *install)
{
    struct segment_log *log = fixture->log.log;
    struct segment_manifest manifest;
    const struct bytes_mut data =
        segment_manifest_encode(log, 0, (struct record_offset){0}, RECORDS, (struct bytes){0});

    CHECK(segment_manifest_decode((struct bytes){data.data, data.count}, &manifest));
    CHECK(segment_install_init(install, log, &manifest));
    return data.data;
}

TEST(segment_install, is_unchanged_if_it_lacks_the_memory_for_a_split)
{
    const struct digest_entry boundary = {.offset = BATCH_RECORDS, .epoch = 2};
    struct segment_install install;
    struct gap_case fixture;
    gap_case_init(&fixture);
    struct io *io = fixture.log.io;
    uint8_t *manifest = install_begin(&fixture, &install);

    io_testing_fail_allocation(io, 1);
    CHECK(!segment_manifest_encode(fixture.log.log, 0, (struct record_offset){0}, RECORDS,
                                   (struct bytes){0})
               .data);
    for (uint64_t nth = 1; nth <= 2; nth++) {
        io_testing_fail_allocation(io, nth);
        CHECK(!segment_install_split(&install, boundary));
    }

    CHECK(segment_install_split(&install, boundary));
    CHECK_INT(install.manifest.segment_count, 3 + 1);
    segment_install_deinit(&install);
    io_free(io, manifest);
    gap_case_deinit(&fixture);
}

/* A read opens its files by name, so it could get the new ones. SEG-6 covers the failed rename. */
TEST(segment_install, waits_for_reads_and_fails_the_log_if_it_cannot_rename)
{
    struct segment_install install;
    struct segment_view view;
    struct gap_case fixture;
    gap_case_init(&fixture);
    log_case_close(&fixture.log); /* No file stays open. */
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);
    struct segment_log *log = fixture.log.log;
    uint8_t *manifest = install_begin(&fixture, &install);

    CHECK_INT(segment_log_view(log, 0, &view, nullptr), PYR_OK);
    CHECK_INT(segment_install_plan(&install, log, nullptr), PYR_ERR_BUSY);
    segment_log_view_release(log, &view);
    CHECK_INT(segment_install_plan(&install, log, nullptr), PYR_OK);
    segment_install_apply(&install, log, false);

    CHECK_INT(log_case_append(&fixture.log, 1), PYR_ERR_FAILED);
    segment_install_deinit(&install);
    io_free(fixture.log.io, manifest);
    gap_case_deinit(&fixture);
}

/* LOS-2: the copy may lack a marker whose transaction was read from the old segments. */
TEST(segment_install, counts_as_a_rewrite)
{
    struct segment_install install;
    struct gap_case fixture;
    gap_case_init(&fixture);
    struct segment_log *log = fixture.log.log;
    uint64_t rewrite_id = segment_log_rewrite_id(log);
    uint8_t *manifest = install_begin(&fixture, &install);
    CHECK_INT(segment_install_write(&install, (struct bytes){0}, 0, RECORDS), PYR_OK);
    CHECK_INT(segment_install_plan(&install, log, nullptr), PYR_OK);

    segment_install_apply(&install, log, true);

    CHECK(segment_log_rewrite_id(log) != rewrite_id);
    segment_install_deinit(&install);
    io_free(fixture.log.io, manifest);
    gap_case_deinit(&fixture);
}

TEST(segment_install, does_not_start_without_memory_for_the_new_segments)
{
    struct segment_install install;
    struct gap_case fixture;
    gap_case_init(&fixture);
    struct segment_log *log = fixture.log.log;
    uint8_t *manifest = install_begin(&fixture, &install);
    log->capacity = log->count;

    io_testing_fail_allocation(fixture.log.io, 1);
    CHECK_INT(segment_install_plan(&install, log, nullptr), PYR_ERR_NO_MEMORY);

    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    segment_install_deinit(&install);
    io_free(fixture.log.io, manifest);
    gap_case_deinit(&fixture);
}

/* The source had to guess the epoch of an empty batch that stands for a gap. */
TEST(segment_install, refuses_a_batch_of_another_epoch_unless_it_is_empty)
{
    uint8_t memory[BLOCK_BYTES];
    struct builder builder;
    struct segment_install install;
    struct gap_case fixture;
    gap_case_init(&fixture);
    uint8_t *manifest = install_begin(&fixture, &install);
    const struct bytes_mut space = {memory, sizeof memory};
    fixture.log.epoch++;

    const struct bytes full = log_case_batch(&fixture.log, space, 0);
    CHECK_INT(segment_install_write(&install, full, 0, BATCH_RECORDS), PYR_ERR_CORRUPT);
    const struct batch_header header = batch_header_of(full);
    builder_init_from(&builder, space, &header);
    const struct bytes_mut empty = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    batch_set_offset_and_epoch(empty, 0, header.epoch);
    CHECK_INT(
        segment_install_write(&install, (struct bytes){empty.data, empty.count}, 0, BATCH_RECORDS),
        PYR_OK);

    CHECK_INT(install.writer.info->end.position, 0);
    segment_install_discard(&install);
    segment_install_deinit(&install);
    io_free(fixture.log.io, manifest);
    gap_case_deinit(&fixture);
}

/* Each row is a lost batch from a peer, which cannot be a part of the first segment. */
TEST(segment_install, refuses_a_batch_that_does_not_fit_the_manifest)
{
    static const struct {
        struct batch_lost batch;
        int64_t internal_count; /* Before the batch. */
        size_t missing_bytes;
        bool is_damaged;
    } rows[] = {
        {.batch = {.offset_count = 1, .epoch = 2}, .missing_bytes = 1},
        {.batch = {.offset_count = 1, .epoch = 2}, .is_damaged = true},
        {.batch = {.offset_count = RECORDS + 1, .epoch = 2}},
        {.batch = {.offset_count = RECORDS, .epoch = 2}},
        {.batch = {.offset_count = 1, .epoch = 1}},
        {.batch = {.offset_count = 1, .epoch = 2}, .internal_count = 1},
        {.batch = {.offset_count = 1, .epoch = 2}, .internal_count = -1},
        {.batch = {.offset_count = 1, .epoch = 2, .is_internal = true}},
    };
    struct segment_install install;
    struct gap_case fixture;
    gap_case_init(&fixture);
    uint8_t *manifest = install_begin(&fixture, &install);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        uint8_t data[BATCH_HEADER_BYTES];
        const struct bytes batch = {data, sizeof data - rows[row].missing_bytes};
        batch_build_lost(&rows[row].batch, data);
        data[BATCH_CRC_POSITION] ^= rows[row].is_damaged;
        CHECK_INT(segment_install_write(&install, batch, rows[row].internal_count, 1),
                  PYR_ERR_CORRUPT);
    }

    segment_install_deinit(&install);
    io_free(fixture.log.io, manifest);
    gap_case_deinit(&fixture);
}

/* Start a copy of a log that has forgotten its epochs. It is said to be one
 * segment of @offset_count offsets, with 5 internal entries. */
static void begin_without_epochs(struct gap_case *fixture,
                                 struct segment_install *install,
                                 int64_t offset_count)
{
    struct segment segment = {
        .info = {.start = {.offset = 10, .epoch = 2, .internal_count = 1},
                 .end = {.offset = 10 + offset_count, .epoch = 4, .internal_count = 6}}};
    struct segment *rows[] = {&segment};
    const struct segment_log log = {.io = fixture->log.io, .rows = rows, .count = 1};
    struct segment_manifest manifest;
    const struct bytes_mut data = segment_manifest_encode(&log, 10, (struct record_offset){9},
                                                          10 + offset_count, (struct bytes){0});

    CHECK(segment_manifest_decode((struct bytes){data.data, data.count}, &manifest));
    CHECK(segment_install_init(install, fixture->log.log, &manifest));
    io_free(log.io, data.data);
}

TEST(segment_install, splits_only_at_a_boundary_that_fits_its_segment)
{
    static const struct digest_entry refused[] = {
        {.offset = 20, .epoch = 3, .internal_count = 1, .clock_ms = -1},
        {.offset = 20, .epoch = 3, .internal_count = 0},
        {.offset = 20, .epoch = 3, .internal_count = 7},
        {.offset = 20, .epoch = 1, .internal_count = 1},
        {.offset = 20, .epoch = 5, .internal_count = 1},
    };
    struct digest_entry boundary = {.offset = 20, .epoch = 3, .internal_count = 1};
    uint8_t data[2 * BATCH_HEADER_BYTES];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){data, sizeof data});
    CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    const struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    struct segment_install install;
    struct gap_case fixture;
    gap_case_init_empty(&fixture);
    begin_without_epochs(&fixture, &install, 100);

    for (size_t row = 0; row < COUNT_OF(refused); row++) {
        CHECK(!segment_install_split(&install, refused[row]));
    }
    CHECK(segment_install_split(&install, boundary));

    /* The manifest allows the epochs 2 to 4, but the first segment now ends with 3. */
    static const struct {
        int32_t epoch;
        enum pyr_err err;
    } batches[] = {{4, PYR_ERR_CORRUPT}, {3, PYR_OK}, {2, PYR_ERR_CORRUPT}};

    for (size_t row = 0; row < COUNT_OF(batches); row++) {
        batch_set_offset_and_epoch(batch, 10 + (int64_t)row, batches[row].epoch);
        CHECK_INT(segment_install_write(&install, (struct bytes){data, batch.count}, 1, 0),
                  batches[row].err);
    }

    boundary.offset = 15;
    CHECK(segment_install_split(&install, boundary));
    CHECK_INT(install.manifest.segment_count, 2); /* A segment that was begun stays whole. */
    segment_install_deinit(&install);
    gap_case_deinit(&fixture);
}

TEST(segment_install, waits_for_other_jobs_and_for_memory_for_the_epochs)
{
    struct segment_install install;
    struct gap_case source;
    struct gap_case fixture;
    gap_case_init(&source);
    gap_case_init_empty(&fixture);
    struct segment_log *log = fixture.log.log;
    uint8_t *manifest = install_begin(&source, &install);

    segment_job_begin(log, SEGMENT_JOB_SYNC);
    CHECK_INT(segment_install_plan(&install, log, nullptr), PYR_ERR_BUSY);
    segment_job_end(log, SEGMENT_JOB_SYNC);
    io_testing_fail_allocation(log->io, 2);
    CHECK_INT(segment_install_plan(&install, log, nullptr), PYR_ERR_NO_MEMORY);

    segment_install_deinit(&install);
    io_free(source.log.io, manifest);
    gap_case_deinit(&fixture);
    gap_case_deinit(&source);
}
