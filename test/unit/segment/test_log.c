/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests append, roll, sync, recovery, read, truncation and retention on each I/O backend. Covers
 * segment/append.c, segment/chain.c, segment/file_cache.c, segment/find_time.c, segment/format.c,
 * segment/log.c, segment/digest_index.c, segment/read.c, segment/rebuild_index.c,
 * segment/recovery/recover.c, segment/remove.c, segment/retention.c, segment/segment.c,
 * segment/sync.c and segment/writer.c.
 */
#include <errno.h>

#include "base/endian.h"
#include "lib/case.h"
#include "log_case.h"
#include "segment/internal.h"
#include "unit/io/backend.h"

/* -- Fixture -- */

struct fixture {
    struct io *io;
    struct log_case log;
};

static void setup(struct fixture *fixture, int64_t segment_bytes)
{
    fixture->io = backend_create(&(struct backend_options){0});
    const char *dir = backend_path(backend_dir(fixture->io), "topic-0");
    log_case_init(&fixture->log, fixture->io, strdup(dir), segment_bytes);
    CHECK_INT(log_case_open(&fixture->log), PYR_OK);
}

static void teardown(struct fixture *fixture)
{
    log_case_close(&fixture->log);
    free(bytes_unconst(fixture->log.dir));
    io_destroy(fixture->io);
}

static void reopen(struct fixture *fixture)
{
    log_case_close(&fixture->log);
    CHECK_INT(log_case_open(&fixture->log), PYR_OK);
}

/* -- Append and read -- */

TEST(segment_log, reads_back_what_was_appended)
{
    struct fixture fixture;
    setup(&fixture, 1 << 20);

    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);

    CHECK_INT(log_case_end(&fixture.log), 300);
    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), 300);
    CHECK_INT(log_case_read(&fixture.log, 151, 100), 149);
    CHECK_INT(log_case_read(&fixture.log, 299, 1), 1);
    teardown(&fixture);
}

TEST(segment_log, reads_through_mappings)
{
    struct fixture fixture;
    setup(&fixture, 4096);
    fixture.log.options.use_mmap = true;
    reopen(&fixture);

    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);
    CHECK_INT(log_case_read(&fixture.log, 0, 1), 300);
    CHECK_INT(log_case_append(&fixture.log, 200), PYR_OK);

    CHECK(segment_log_segments(fixture.log.log) > 5);
    CHECK_INT(log_case_read(&fixture.log, 0, 1), 900);
    CHECK_INT(log_case_read(&fixture.log, 450, 3000), 450);
    teardown(&fixture);
}

/* A fake SIGBUS guard. */
struct fake_guard {
    struct segment_guard guard;
    int runs;
    bool is_unreadable;
};

static size_t fake_guard_copy(const struct segment_guard *guard,
                              struct bytes_mut to,
                              const uint8_t *from)
{
    struct fake_guard *fake_guard = container_of(bytes_unconst(guard), struct fake_guard, guard);
    fake_guard->runs++;
    size_t count = fake_guard->is_unreadable ? 0 : to.count;
    memcpy(to.data, from, count);
    return count;
}

/* The guard is used only with mmap, and the error names the file. */
TEST(segment_guard, turns_a_fault_into_a_read_error)
{
    for (int mapped = 0; mapped < 2; mapped++) {
        struct fixture fixture;
        struct fake_guard fake_guard = {.guard = {.copy = fake_guard_copy}};
        setup(&fixture, 4096);
        fixture.log.options.use_mmap = mapped == 1;
        fixture.log.options.guard = &fake_guard.guard;
        reopen(&fixture);
        CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);

        CHECK_INT(log_case_read(&fixture.log, 0, 1000), 300);

        CHECK((fake_guard.runs > 0) == (mapped == 1));
        fake_guard.is_unreadable = true;
        CHECK_INT(log_case_read(&fixture.log, 0, 1000), mapped == 1 ? -1 : 300);
        CHECK(mapped == 0 || fixture.log.error.code == PYR_ERR_CORRUPT);
        CHECK(mapped == 0 || strstr(fixture.log.error.message, "a mapped page is unreadable"));
        CHECK(mapped == 0 || strstr(fixture.log.error.message, ".log"));
        teardown(&fixture);
    }
}

TEST(segment_log, rolls_by_bytes)
{
    struct fixture fixture;
    setup(&fixture, 4096);

    CHECK_INT(log_case_append(&fixture.log, 300), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);

    size_t segments = segment_log_segments(fixture.log.log);
    CHECK(segments >= 10);
    CHECK_INT(segment_log_segment_of(fixture.log.log, 0), 0);
    int64_t second = segment_log_segment_of(fixture.log.log, 90);
    CHECK(second > 0 && second <= 90);
    size_t count = 0;
    uint8_t *data =
        log_case_load(fixture.io, log_case_path(&fixture.log, 0, SEGMENT_KIND_LOG), &count);
    CHECK(count <= 4096 && count > 3500);
    free(data);
    reopen(&fixture);
    CHECK_INT(segment_log_segments(fixture.log.log), segments);
    CHECK_INT(fixture.log.report.bytes_truncated, 0);
    CHECK_INT(fixture.log.report.indexes_rebuilt, 0);
    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), 900);
    teardown(&fixture);
}

/* Age is measured on the caller's clock. */
TEST(segment_log, rolls_by_age)
{
    struct fixture fixture;
    setup(&fixture, 1 << 20);
    fixture.log.options.segment_age_max_ms = 1000;
    reopen(&fixture);

    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    fixture.log.clock_ms = 999;
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    CHECK_INT(segment_log_segments(fixture.log.log), 1);
    fixture.log.clock_ms = 1000;
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);

    CHECK_INT(segment_log_segments(fixture.log.log), 2);
    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), 9);
    teardown(&fixture);
}

TEST(segment_log, caps_the_segment_size)
{
    struct fixture fixture;
    setup(&fixture, 4 * GIB);

    CHECK(fixture.log.log->bytes_max == SEGMENT_BYTES_MAX);
    teardown(&fixture);
}

TEST(segment_append, rejects_an_offset_gap)
{
    struct fixture fixture;
    uint8_t memory[4096];
    struct segment_append job;
    setup(&fixture, 1 << 20);
    CHECK_INT(log_case_append(&fixture.log, 2), PYR_OK);
    struct bytes part =
        log_case_batch(&fixture.log, (struct bytes_mut){.data = memory, .count = sizeof memory}, 7);

    CHECK_INT(segment_append_plan(fixture.log.log, &job, &part, 1, 0, nullptr), PYR_OK);
    segment_append_run(&job);
    CHECK_INT(segment_append_apply(fixture.log.log, &job, nullptr), PYR_ERR_INVALID);

    CHECK_INT(log_case_end(&fixture.log), 6);
    CHECK_INT(log_case_append(&fixture.log, 2), PYR_OK);
    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), 12);
    teardown(&fixture);
}

TEST(segment_prepare, preallocates_the_next_segment)
{
    struct fixture fixture;
    struct segment_prepare job;
    setup(&fixture, 4096);
    CHECK(!segment_prepare_plan(fixture.log.log, &job));
    CHECK_INT(log_case_append(&fixture.log, 25), PYR_OK);

    CHECK(segment_prepare_plan(fixture.log.log, &job));
    segment_prepare_run(&job);
    segment_prepare_apply(fixture.log.log, &job);
    CHECK(!segment_prepare_plan(fixture.log.log, &job));
    CHECK_INT(log_case_append(&fixture.log, 25), PYR_OK);

    struct io_stat stat;
    char path[PATH_BYTES_MAX];
    segment_path_join(path, fixture.log.dir, SEGMENT_PREPARED_FILE_NAME);
    CHECK(io_stat(fixture.io, path, &stat) != 0);
    CHECK_INT(segment_log_segments(fixture.log.log), 2);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    reopen(&fixture);
    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), 150);
    teardown(&fixture);
}

TEST(segment_prepare, remembers_a_file_that_was_prepared_during_an_append)
{
    struct fixture fixture;
    struct segment_prepare job;
    struct segment_append append;
    uint8_t memory[4096];
    setup(&fixture, 4096);
    struct segment_log *log = fixture.log.log;
    CHECK_INT(log_case_append(&fixture.log, 25), PYR_OK);
    const struct bytes batch = log_case_batch(
        &fixture.log, (struct bytes_mut){memory, sizeof memory}, log_case_end(&fixture.log));

    CHECK(segment_prepare_plan(log, &job));
    CHECK_INT(segment_append_plan(log, &append, &batch, 1, 0, nullptr), PYR_OK);
    segment_prepare_run(&job);
    segment_prepare_apply(log, &job);
    segment_append_run(&append);
    CHECK_INT(segment_append_apply(log, &append, nullptr), PYR_OK);
    CHECK(segment_log_preallocated_bytes(log) >= 4096);
    CHECK(!segment_prepare_plan(log, &job));
    teardown(&fixture);
}

/* -- Find -- */

TEST(segment_view, finds_by_time)
{
    struct fixture fixture;
    struct segment_view view;
    int64_t offset = -1;
    setup(&fixture, 4096);
    CHECK_INT(log_case_append(&fixture.log, 200), PYR_OK);

    for (int64_t batch = 0; batch < 200; batch += 7) {
        int64_t timestamp = 1000 + 10 * batch;
        CHECK_INT(segment_log_view_time(fixture.log.log, timestamp - 4, &view, nullptr), PYR_OK);
        CHECK_INT(segment_view_find_time(&view, timestamp - 4, &offset, nullptr), PYR_OK);
        segment_log_view_release(fixture.log.log, &view);
        CHECK_INT(offset, batch * 3);
    }
    CHECK_INT(segment_log_view_time(fixture.log.log, 1000 + 10 * 200, &view, nullptr),
              PYR_ERR_NOT_FOUND);
    teardown(&fixture);
}

TEST(segment_view, reports_the_required_buffer)
{
    struct fixture fixture;
    struct segment_view view;
    uint8_t memory[100];
    struct segment_run run = {0};
    struct segment_read want = {.offset_end = INT64_MAX,
                                .bytes_max = 50,
                                .buffer = {memory, sizeof memory}};
    setup(&fixture, 1 << 20);
    CHECK_INT(log_case_append(&fixture.log, 2), PYR_OK);

    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, nullptr), PYR_OK);
    CHECK_INT(segment_view_read(&view, &want, &run, nullptr), PYR_ERR_TOO_LARGE);
    segment_log_view_release(fixture.log.log, &view);

    CHECK(run.bytes_needed > 100 && run.bytes_needed < 300);
    teardown(&fixture);
}

/* A cached mapping that is shorter than the segment must not be used after mmap is disabled. */
TEST(segment_view, does_not_read_past_a_stale_mapping)
{
    struct fixture fixture;
    struct segment_view view;
    setup(&fixture, 1 << 24);
    fixture.log.options.use_mmap = true;
    fixture.log.value_bytes = 4096;
    reopen(&fixture);
    CHECK_INT(log_case_append(&fixture.log, 20), PYR_OK);
    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, &fixture.log.error), PYR_OK);
    CHECK_INT(segment_view_open(&view, &fixture.log.error), PYR_OK);
    for (int round = 0; round < 4; round++) {
        CHECK_INT(log_case_append(&fixture.log, 40), PYR_OK);
    }
    CHECK(view.handle->log_map_bytes < segment_log_bytes(fixture.log.log));

    segment_log_view_release(fixture.log.log, &view);
    segment_log_configure(fixture.log.log, 1 << 24, 0, false);

    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), log_case_end(&fixture.log));
    teardown(&fixture);
}

/* An entry with a valid checksum but out-of-range fields must be rejected. */
TEST(digest_entry, is_refused_out_of_its_bounds)
{
    const struct segment_identity identity = {.offset_base = 100};
    struct digest_entry point = {.offset = 105, .epoch = 0, .kind = DIGEST_ENTRY_INDEX};
    struct digest_entry got;
    uint8_t data[DIGEST_ENTRY_BYTES];

    point.batch_delta = INT32_MAX - 5;
    digest_entry_put(data, &identity, 1, &point);
    CHECK(digest_entry_get(data, &identity, 1, &got)); /* SEG-1 */
    CHECK(!digest_entry_get(data, &identity, 2, &got));
    point.batch_delta++;
    digest_entry_put(data, &identity, 1, &point);
    CHECK(!digest_entry_get(data, &identity, 1, &got));
}

TEST(segment_view, stops_at_the_offset_limit)
{
    struct fixture fixture;
    struct segment_view view;
    static uint8_t memory[1 << 16];
    struct segment_run run = {0};
    struct segment_read want = {.offset_end = 8,
                                .bytes_max = sizeof memory,
                                .buffer = {memory, sizeof memory}};
    setup(&fixture, 1 << 20);
    CHECK_INT(log_case_append(&fixture.log, 5), PYR_OK);

    CHECK_INT(segment_log_view(fixture.log.log, 0, &view, nullptr), PYR_OK);
    CHECK_INT(segment_view_read(&view, &want, &run, nullptr), PYR_OK);
    segment_log_view_release(fixture.log.log, &view);

    CHECK_INT(run.batches, 2);
    CHECK_INT(run.records, 6);
    CHECK_INT(run.offset_next, 6);
    CHECK_INT(segment_log_view(fixture.log.log, 15, &view, nullptr), PYR_ERR_OUT_OF_RANGE);
    teardown(&fixture);
}

/* -- Open -- */

/* WAL replay restores the truncated data. */
TEST(segment_open, truncates_to_the_recovery_point)
{
    struct fixture fixture;
    setup(&fixture, 4096);
    CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);

    reopen(&fixture);

    CHECK_INT(log_case_end(&fixture.log), 30);
    CHECK(fixture.log.report.bytes_truncated > 0);
    CHECK(fixture.log.report.files_removed >= 2);
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);
    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), 330);
    teardown(&fixture);
}

/* Missing data below the recovery point is corruption, not a shorter log. */
TEST(segment_open, fails_if_the_recovery_point_is_unreachable)
{
    struct fixture fixture;
    setup(&fixture, 1 << 20);
    CHECK_INT(log_case_append(&fixture.log, 60), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    struct segment_end recovery_point = fixture.log.recovery_point;
    log_case_close(&fixture.log);

    log_case_poke(fixture.io, log_case_path(&fixture.log, 0, SEGMENT_KIND_LOG),
                  (int64_t)recovery_point.bytes - 5000, (struct bytes){0});
    CHECK_INT(log_case_open(&fixture.log), PYR_ERR_CORRUPT);

    CHECK(strstr(fixture.log.error.message, "00000000000000000000.log"));
    CHECK_INT(log_case_open(&fixture.log), PYR_ERR_CORRUPT);
    fixture.log.recovery_point = (struct segment_end){.epoch = -1};
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);
    teardown(&fixture);
}

TEST(segment_open, refuses_another_logs_directory)
{
    struct fixture fixture;
    setup(&fixture, 1 << 20);
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    log_case_close(&fixture.log);

    fixture.log.options.log.value[3] ^= 1;
    CHECK_INT(log_case_open(&fixture.log), PYR_ERR_FOREIGN);

    fixture.log.options.log.value[3] ^= 1;
    CHECK_INT(log_case_open(&fixture.log), PYR_OK);
    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), 3);
    teardown(&fixture);
}

TEST(segment_open, moves_unknown_files_to_quarantine)
{
    struct fixture fixture;
    char path[PATH_BYTES_MAX];
    size_t count = 0;
    setup(&fixture, 1 << 20);
    segment_path_join(path, fixture.log.dir, "precious.txt");
    log_case_poke(fixture.io, path, 0, bytes_of_text("keep me"));
    segment_path_join(path, fixture.log.dir, "00000000000000000000.snapshot");
    log_case_poke(fixture.io, path, 0, bytes_of_text("me too"));

    reopen(&fixture);

    CHECK_INT(fixture.log.report.quarantined, 2);
    segment_path_join(path, fixture.log.dir, "quarantine/precious.txt");
    uint8_t *data = log_case_load(fixture.io, path, &count);
    CHECK_INT(count, 7);
    CHECK_BYTES(data, "keep me", 7);
    free(data);
    teardown(&fixture);
}

/* Damage the index @kind of the segment at @offset and check that recovery rebuilds it. @cut is the
 * new length, except that -1 deletes the file and 12 appends twelve bytes. */
static void check_index_rebuilt(int64_t offset, int64_t cut, enum segment_kind kind)
{
    struct fixture fixture;
    setup(&fixture, 30000);
    fixture.log.value_bytes = 200;
    CHECK_INT(log_case_append(&fixture.log, 75), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    int64_t base = segment_log_segment_of(fixture.log.log, offset);
    const char *path = log_case_path(&fixture.log, base, kind);
    size_t count = 0;
    size_t count_again = 0;
    log_case_close(&fixture.log);
    uint8_t *good = log_case_load(fixture.io, path, &count);
    CHECK(count >= 24);
    if (cut < 0) {
        CHECK_INT(io_remove(fixture.io, path), 0);
    } else if (cut == 12) {
        log_case_poke(fixture.io, path, (int64_t)count, bytes_of_text("twelve bytes"));
    } else {
        log_case_poke(fixture.io, path, cut, (struct bytes){0});
    }

    CHECK_INT(log_case_open(&fixture.log), PYR_OK);

    uint8_t *again = log_case_load(fixture.io, path, &count_again);
    CHECK_INT(count_again, count);
    CHECK_BYTES(again, good, count);
    CHECK(fixture.log.report.indexes_rebuilt > 0 || (int64_t)count == cut);
    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), 225);
    free(good);
    free(again);
    teardown(&fixture);
}

/* Missing, short and overlong indexes (mutant stale_index_trusted). */
TEST(segment_open, rebuilds_indexes_that_are_wrong)
{
    static const int64_t cuts[] = {-1, 0, 8, 12, 24};
    for (size_t index = 0; index < sizeof cuts / sizeof cuts[0]; index++) {
        for (enum segment_kind kind = SEGMENT_KIND_INDEX; kind <= SEGMENT_KIND_TIMEINDEX; kind++) {
            check_index_rebuilt(0, cuts[index], kind);
            check_index_rebuilt(224, cuts[index], kind);
        }
    }
}

TEST(segment_open, rebuilds_a_missing_digest)
{
    for (int place = 0; place < 2; place++) {
        struct fixture fixture;
        setup(&fixture, 30000);
        fixture.log.value_bytes = 200;
        CHECK_INT(log_case_append(&fixture.log, 75), PYR_OK);
        CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
        int64_t base = segment_log_segment_of(fixture.log.log, place == 0 ? 0 : 224);
        const char *path = log_case_path(&fixture.log, base, SEGMENT_KIND_DIGEST);
        size_t count = 0;
        size_t count_again = 0;
        uint8_t *good = log_case_load(fixture.io, path, &count);
        log_case_close(&fixture.log);
        CHECK_INT(io_remove(fixture.io, path), 0);

        CHECK_INT(log_case_open(&fixture.log), PYR_OK);

        uint8_t *again = log_case_load(fixture.io, path, &count_again);
        CHECK_INT(count_again, count);
        /* Only a sync writes the tail block copies. */
        memset(good + SEGMENT_TAIL_AT, 0, 2 * (size_t)SEGMENT_TAIL_BYTES);
        CHECK_BYTES(again, good, count);
        CHECK(fixture.log.report.indexes_rebuilt > 0);
        free(good);
        free(again);
        teardown(&fixture);
    }
}

/* -- Epochs -- */

/* The table and leader-epoch-checkpoint must track appends and recovery. */
TEST(segment_log, keeps_the_epoch_table)
{
    struct fixture fixture;
    char path[PATH_BYTES_MAX];
    size_t count = 0;
    setup(&fixture, 4096);
    CHECK_INT(log_case_append(&fixture.log, 2), PYR_OK);
    fixture.log.epoch = 5;
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);
    fixture.log.epoch = 9;
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);

    segment_path_join(path, fixture.log.dir, SEGMENT_EPOCH_FILE_NAME);
    uint8_t *text = log_case_load(fixture.io, path, &count);
    CHECK_INT(count, strlen("0\n3\n0 0\n5 6\n9 306\n"));
    CHECK_BYTES(text, "0\n3\n0 0\n5 6\n9 306\n", count);
    free(text);
    CHECK_INT(io_remove(fixture.io, path), 0);
    reopen(&fixture);

    const struct segment_epoch *rows = segment_log_epochs(fixture.log.log, &count);
    CHECK_INT(count, 3);
    CHECK_INT(rows[1].epoch, 5);
    CHECK_INT(rows[1].offset_start, 6);
    CHECK_INT(log_case_read(&fixture.log, 0, 4096), 309);
    teardown(&fixture);
}

/* -- Retention -- */

static void remove_below_start(struct fixture *fixture)
{
    struct segment_removal job;
    while (segment_removal_plan(fixture->log.log, &job)) {
        segment_removal_run(&job);
        CHECK_INT(segment_removal_apply(fixture->log.log, &job, nullptr), PYR_OK);
        segment_removal_run(&job);
    }
}

TEST(segment_removal, removes_whole_segments_below_the_start)
{
    struct fixture fixture;
    struct io_stat stat;
    setup(&fixture, 4096);
    CHECK_INT(log_case_append(&fixture.log, 300), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    const char *first = log_case_path(&fixture.log, 0, SEGMENT_KIND_LOG);
    size_t before = segment_log_segments(fixture.log.log);

    segment_log_set_start(fixture.log.log, 500);
    fixture.log.start = 500;
    remove_below_start(&fixture);

    CHECK(segment_log_segments(fixture.log.log) < before);
    CHECK(segment_log_segment_of(fixture.log.log, 500) <= 500);
    CHECK(io_stat(fixture.io, first, &stat) != 0);
    CHECK_INT(log_case_read(&fixture.log, 500, 4096), 400);
    struct segment_view view;
    CHECK_INT(segment_log_view(fixture.log.log, 499, &view, nullptr), PYR_ERR_OUT_OF_RANGE);
    reopen(&fixture);
    CHECK_INT(fixture.log.report.bytes_truncated, 0);
    CHECK_INT(log_case_read(&fixture.log, 500, 4096), 400);
    teardown(&fixture);
}

static size_t count_deleted(struct fixture *fixture)
{
    struct io_entries entries;
    size_t count = 0;
    CHECK_INT(io_list(fixture->io, fixture->log.dir, &entries), 0);
    for (size_t index = 0; index < entries.count; index++) {
        count += strstr(entries.rows[index].name, ".deleted") != nullptr;
    }
    io_entries_free(fixture->io, &entries);
    return count;
}

/* Recovery only renames segments past the end, and the first removal job unlinks them. New segments
 * with the same names must survive. */
TEST(segment_removal, unlinks_segments_dropped_by_recovery)
{
    struct fixture fixture;
    setup(&fixture, 4096);
    CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);

    reopen(&fixture);
    CHECK(fixture.log.report.files_removed >= 2);
    CHECK(count_deleted(&fixture) >= (size_t)2 * SEGMENT_KIND_COUNT);
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);
    remove_below_start(&fixture);

    CHECK_INT(count_deleted(&fixture), 0);
    CHECK_INT(log_case_read(&fixture.log, 0, 1 << 20), 330);
    reopen(&fixture);
    reopen(&fixture); /* Recovery deletes any leftovers. */
    CHECK_INT(count_deleted(&fixture), 0);
    teardown(&fixture);
}

/* Record timestamps in 2100 or 1970 have no effect. */
TEST(segment_retention, measures_age_on_the_log_clock)
{
    struct fixture fixture;
    setup(&fixture, 4096);
    fixture.log.clock_ms = 1000000;
    fixture.log.timestamp_ms = INT64_C(4102444800000); /* 2100-01-01. */
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);
    fixture.log.clock_ms = 2000000;
    fixture.log.timestamp_ms = 0;
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    struct segment_retention retention = {.clock_ms = 2000000,
                                          .age_max_ms = 900000,
                                          .offset_limit = INT64_MAX};

    int64_t start = segment_retention_start(fixture.log.log, &retention);
    CHECK(start > 200 && start <= 300);
    reopen(&fixture);
    CHECK_INT(segment_retention_start(fixture.log.log, &retention), start);

    retention.clock_ms = -1000000000;
    CHECK_INT(segment_retention_start(fixture.log.log, &retention), 0);
    retention.clock_ms = 2000000;
    retention.offset_limit = 10;
    CHECK_INT(segment_retention_start(fixture.log.log, &retention), 0);
    retention = (struct segment_retention){.bytes_max = 8192, .offset_limit = INT64_MAX};
    start = segment_retention_start(fixture.log.log, &retention);
    CHECK(start > 300 && start < 600);
    teardown(&fixture);
}

TEST(segment_retention, believes_later_timestamps_only_in_a_store_of_0_3_0)
{
    const int64_t day_ms = 86400000;
    const int64_t written_ms = 20000 * day_ms;
    struct fixture fixture;
    setup(&fixture, 4096);
    fixture.log.clock_ms = written_ms;
    fixture.log.timestamp_ms = written_ms + (6 * day_ms);
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);
    struct segment_log *log = fixture.log.log;
    struct segment_retention retention = {.clock_ms = written_ms + (8 * day_ms),
                                          .age_max_ms = 7 * day_ms,
                                          .offset_limit = INT64_MAX};

    CHECK(segment_retention_start(log, &retention) > 0);

    log->files->has_old_clocks = true;
    CHECK_INT(segment_retention_start(log, &retention), 0);
    retention.clock_ms = written_ms + (14 * day_ms);
    CHECK(segment_retention_start(log, &retention) > 0);
    teardown(&fixture);
}

/* Expiry and roll times must be exact to the millisecond. */
TEST(segment_retention, computes_exact_due_times)
{
    struct fixture fixture;
    setup(&fixture, 4096);
    fixture.log.clock_ms = 1000000;
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);
    fixture.log.clock_ms = 2000000;
    CHECK_INT(log_case_append(&fixture.log, 100), PYR_OK);
    struct segment_log *log = fixture.log.log;
    struct segment_retention retention = {.clock_ms = 1900000,
                                          .age_max_ms = 900000,
                                          .offset_limit = INT64_MAX};

    CHECK_INT(segment_retention_due_ms(log, 0, 900000, 0), 1900001);
    CHECK_INT(segment_retention_start(log, &retention), 0);
    retention.clock_ms++;
    int64_t start = segment_retention_start(log, &retention);
    CHECK(start > 0);
    CHECK_INT(segment_retention_due_ms(log, start, 900000, 0), 2900001);
    CHECK_INT(segment_retention_due_ms(log, 0, INT64_MAX, 0), INT64_MAX);
    int64_t base = segment_log_end(log).segment;
    /* The last segment never expires. */
    CHECK_INT(segment_retention_due_ms(log, base, 900000, 0), INT64_MAX);

    int64_t found = -1;
    CHECK_INT(segment_roll_due_ms(log, &found), INT64_MAX);
    segment_log_configure(log, 4096, 600000, false);
    CHECK_INT(segment_roll_due_ms(log, &found), 2600000);
    CHECK_INT(found, base);
    fixture.log.clock_ms = 2599999;
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    CHECK_INT(segment_log_end(log).segment, base);
    fixture.log.clock_ms = 2600000;
    CHECK_INT(log_case_append(&fixture.log, 1), PYR_OK);
    CHECK(segment_log_end(log).segment > base);
    teardown(&fixture);
}

/* -- Open files -- */

TEST(file_cache, limits_open_handles)
{
    enum { LOGS = 20 };
    struct fixture fixture;
    setup(&fixture, 4096);
    CHECK_INT(log_case_append(&fixture.log, 300), PYR_OK);

    for (int round = 0; round < 2; round++) {
        CHECK_INT(log_case_read(&fixture.log, 0, 256), 900);
        CHECK(fixture.log.files.handle_count <= 4); /* SEG-5 */
    }

    teardown(&fixture);
}

/* The timestamps of a store of 0.3.0 count only if they are well ahead of its clock, and past. */
TEST(segment_retention, ignores_timestamps_that_do_not_show_a_late_clock)
{
    const int64_t written_ms = 100 * CLOCK_STEP_MS_MAX;
    const int64_t ahead_ms[] = {-CLOCK_STEP_MS_MAX, 1000, 50 * CLOCK_STEP_MS_MAX};

    for (size_t row = 0; row < COUNT_OF(ahead_ms); row++) {
        struct fixture fixture;
        setup(&fixture, 1);
        fixture.log.files.has_old_clocks = true;
        fixture.log.clock_ms = written_ms;
        fixture.log.timestamp_ms = written_ms + ahead_ms[row];
        CHECK_INT(log_case_append(&fixture.log, 2), PYR_OK);

        CHECK_INT(segment_retention_due_ms(fixture.log.log, 0, 1, written_ms), written_ms + 2);

        segment_log_configure(fixture.log.log, 1, INT64_MAX, false);
        CHECK_INT(segment_roll_due_ms(fixture.log.log, &(int64_t){0}), INT64_MAX);
        teardown(&fixture);
    }
}

/* A sync still needs the files of an unsealed segment, and recovery those from before a reset. */
TEST(segment_removal, waits_for_the_seal_and_for_the_new_log_start)
{
    struct segment_removal job;
    struct fixture fixture;
    setup(&fixture, 1);
    struct segment_log *log = fixture.log.log;
    CHECK_INT(log_case_append(&fixture.log, 2), PYR_OK);

    segment_log_set_start(log, 3);
    CHECK(!segment_removal_plan(log, &job));
    CHECK_INT(segment_log_reset_check(log, nullptr), PYR_OK);
    segment_log_reset(log, &(struct segment_end){.segment = 10, .offset = 10});
    CHECK(!segment_removal_plan(log, &job));

    teardown(&fixture);
}
