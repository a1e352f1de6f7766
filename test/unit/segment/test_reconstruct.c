/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests rebuilding a segment from sources that contradict its outline, or that change meanwhile.
 * Covers segment/repair/reassemble.c and reconstruct.c, and segment_probe().
 */
#include <errno.h>

#include "io/ops.h"
#include "io/testing.h"
#include "lib/case.h"
#include "log_case.h"
#include "segment/internal.h"
#include "segment/repair/reassemble.h"
#include "segment/repair/rebuild_index.h"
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
    enum pass pass;
    enum pass short_pass;   /* The pass that lacks the last batch. */
    enum pass changed_pass; /* The pass in which the last batch has another checksum. */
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

/* Check that the log opens with all of its records, and free the fixture. */
static void check_and_teardown(void)
{
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);
    CHECK_INT(log_case_read(&fixture.log, 0, 1), RECORDS + BATCH_RECORDS);
    CHECK_INT(fixture.log.report.quarantine_total, 0);

    log_case_close(&fixture.log);
    CHECK_INT(io_testing_allocations_live(fixture.log.io), 0);
    free(fixture.file);
    sim_destroy(fixture.sim);
    sim_disk_destroy(fixture.disk);
}

/* -- Reassembly -- */

static enum pyr_err copies_next(void *ctx, struct intact_batch *ret_batch, struct pyr_error *reterr)
{
    struct batch_iter *iter = &fixture.copies;
    (void)ctx;
    (void)reterr;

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
    *ret_batch = (struct intact_batch){.data = iter->data,
                                       .offset = iter->header.base_offset,
                                       .offset_end = batch_offset_end(&iter->header)};
    return PYR_OK;
}

static void copies_rewind(void *ctx)
{
    (void)ctx;
    fixture.copies = (struct batch_iter){.rest = {fixture.file, fixture.file_bytes}};
    fixture.pass++;
}

/* Check that a reassembly from the copies fails in @pass, and leaves the segment as it was. */
static void expect_refusal_in(enum pass pass)
{
    static const struct segment_copies copies = {NULL, copies_next, copies_rewind};
    const struct segment_remains remains = {.outline = fixture.outline, .copies = &copies};
    struct segment_reassembled segment;

    CHECK_INT(segment_reassemble(&remains, &segment, NULL), PYR_ERR_CORRUPT);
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
}

TEST(segment_reassemble, refuses_a_gap_with_more_offsets_than_a_batch_can_have)
{
    setup();
    fixture.outline.end.offset += (int64_t)UINT32_MAX + 2;
    expect_refusal_in(PASS_PLAN);
}

/* -- The index -- */

/* SEG-21 */
TEST(segment_reconstruct_index, refuses_a_log_that_lacks_internal_entries)
{
    struct segment_info info;
    setup();
    fixture.outline.end.internal_count++;

    CHECK_INT(segment_reconstruct_index(&fixture.outline, &info, NULL), PYR_ERR_CORRUPT);

    check_and_teardown();
}

/* The new index has the format of a compacted segment, but no record may seem to be compacted. */
TEST(segment_reconstruct_index, marks_a_segment_that_was_not_compacted)
{
    struct segment_info info;
    setup();

    CHECK_INT(segment_reconstruct_index(&fixture.outline, &info, NULL), PYR_OK);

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
    CHECK_INT(segment_probe(io, "/log", &identity, &status, &info, NULL), PYR_OK);
    io->ops = real_ops;

    CHECK_INT(status, SEGMENT_STATUS_UNSEALED);
    check_and_teardown();
}
