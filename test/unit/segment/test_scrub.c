/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests scrubbing while the log changes between steps. Covers segment/repair/scrub.c and
 * segment/direct_reader.c.
 */
#include "lib/case.h"
#include "log_case.h"
#include "segment/repair/scrub.h"
#include "unit/io/backend.h"

/* -- Fixture: a log of several segments, all synced, and a scrub -- */

struct fixture {
    struct io *io;
    struct log_case log;
    struct segment_scrub scrub;
};

static void setup(struct fixture *fixture, int64_t segment_bytes, uint32_t batches)
{
    fixture->io = backend_create(&(struct backend_options){0});
    const char *dir = backend_path(backend_dir(fixture->io), "topic-0");
    log_case_init(&fixture->log, fixture->io, strdup(dir), segment_bytes);
    CHECK_INT(log_case_open(&fixture->log), PYR_OK);
    CHECK_INT(log_case_append(&fixture->log, batches), PYR_OK);
    CHECK_INT(log_case_sync(&fixture->log), PYR_OK);
    CHECK_INT(segment_scrub_init(&fixture->scrub, fixture->io, 16 * (size_t)BLOCK_BYTES), PYR_OK);
    segment_scrub_start(&fixture->scrub, fixture->log.log, 0);
}

static void teardown(struct fixture *fixture)
{
    segment_scrub_deinit(&fixture->scrub, fixture->io);
    log_case_close(&fixture->log);
    free(bytes_unconst(fixture->log.dir));
    io_destroy(fixture->io);
}

static enum pyr_err step(struct fixture *fixture, uint64_t bytes)
{
    CHECK(segment_scrub_plan(&fixture->scrub, fixture->log.log, bytes));
    segment_scrub_run(&fixture->scrub);
    return segment_scrub_apply(&fixture->scrub, fixture->log.log, &fixture->log.error);
}

/* -- Tests -- */

TEST(segment_scrub, ignores_segments_deleted_during_a_step)
{
    struct fixture fixture;
    setup(&fixture, 12000, 300);
    CHECK(segment_log_segments(fixture.log.log) > 2);
    CHECK(segment_scrub_plan(&fixture.scrub, fixture.log.log, 100));
    struct segment_removal job;

    segment_log_set_start(fixture.log.log, log_case_end(&fixture.log));
    CHECK(segment_removal_plan(fixture.log.log, &job));
    segment_removal_run(&job);
    CHECK_INT(segment_removal_apply(fixture.log.log, &job, nullptr), PYR_OK);
    segment_scrub_run(&fixture.scrub);

    CHECK_INT(segment_scrub_apply(&fixture.scrub, fixture.log.log, nullptr), PYR_OK);
    CHECK_INT(step(&fixture, 1 << 20), PYR_OK);
    CHECK(!segment_scrub_plan(&fixture.scrub, fixture.log.log, 100));
    teardown(&fixture);
}

TEST(segment_scrub, reports_a_missing_file)
{
    struct fixture fixture;
    setup(&fixture, 12000, 300);
    const char *path = log_case_path(&fixture.log, 0, SEGMENT_KIND_LOG);

    CHECK_INT(io_remove(fixture.io, path), 0);

    CHECK_INT(step(&fixture, 100), PYR_ERR_CORRUPT);
    CHECK(strstr(fixture.log.error.message, path));
    CHECK(fixture.scrub.offset > 0);
    CHECK_INT(step(&fixture, 100), PYR_OK);
    teardown(&fixture);
}

TEST(segment_scrub, skips_segments_being_compacted)
{
    struct fixture fixture;
    setup(&fixture, 12000, 300);
    struct segment_view view;
    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, nullptr), PYR_OK);
    struct segment *first = view.segment;
    int64_t first_end = view.info.end.offset;
    segment_log_view_release(fixture.log.log, &view);

    first->is_claimed = true;
    CHECK_INT(step(&fixture, 100), PYR_OK);
    first->is_claimed = false;

    CHECK_INT(fixture.scrub.segment, first_end);
    teardown(&fixture);
}

/* Readahead past the segment's end must not be mistaken for data appended later. */
TEST(segment_scrub, does_not_use_stale_readahead)
{
    struct fixture fixture;
    setup(&fixture, 1 << 20, 6);
    CHECK_INT(segment_log_segments(fixture.log.log), 1);
    CHECK_INT(step(&fixture, 100), PYR_OK);
    CHECK(fixture.scrub.offset < fixture.scrub.offset_target);

    CHECK_INT(log_case_append(&fixture.log, 40), PYR_OK);

    CHECK_INT(step(&fixture, 100), PYR_OK);
    CHECK_INT(step(&fixture, 1 << 20), PYR_OK);
    /* The target is fixed when the scrub starts. */
    CHECK(!segment_scrub_plan(&fixture.scrub, fixture.log.log, 100));
    teardown(&fixture);
}

/* Segments of different logs can have the same serial number. */
TEST(segment_scrub, does_not_reuse_buffers_across_logs)
{
    struct fixture fixture;
    setup(&fixture, 12000, 60);
    struct log_case other;
    char *dir = strdup(backend_path(backend_dir(fixture.io), "topic-1"));
    log_case_init(&other, fixture.io, dir, 12000);
    other.value_bytes = 10;
    other.records_per_batch = 2;
    CHECK_INT(log_case_open(&other), PYR_OK);
    CHECK_INT(log_case_append(&other, 20), PYR_OK);
    CHECK_INT(log_case_sync(&other), PYR_OK);
    CHECK_INT(step(&fixture, 1000), PYR_OK);

    segment_scrub_start(&fixture.scrub, other.log, 0);

    CHECK(segment_scrub_plan(&fixture.scrub, other.log, 1 << 20));
    segment_scrub_run(&fixture.scrub);
    CHECK_INT(segment_scrub_apply(&fixture.scrub, other.log, nullptr), PYR_OK);
    CHECK_INT(fixture.scrub.offset, log_case_end(&other));
    log_case_close(&other);
    free(dir);
    teardown(&fixture);
}

/* Includes batches larger than the read buffer. */
TEST(segment_scrub, reads_batches_of_any_size)
{
    struct fixture fixture;
    setup(&fixture, 1 << 20, 0);
    fixture.log.value_bytes = 100000;
    fixture.log.records_per_batch = 1;
    CHECK_INT(log_case_append(&fixture.log, 3), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    segment_scrub_start(&fixture.scrub, fixture.log.log, 0);

    while (fixture.scrub.offset < log_case_end(&fixture.log)) {
        CHECK_INT(step(&fixture, 100), PYR_OK);
    }

    teardown(&fixture);
}
