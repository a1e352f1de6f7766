/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the WAL's life cycle: append, roll, checkpoint, recycle, stop and reopen. Covers wal/wal.c,
 * wal/open.c, wal/checkpoint.c and wal/files.c.
 */
#include <stdio.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "io/testing.h"
#include "unit/wal/wal_case.h"
#include "wal/dual_copy_file.h"

TEST(wal, replays_durable_entries_in_order)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);

    wal_case_durable(&c, "one");
    wal_case_durable(&c, "two");
    wal_case_durable(&c, "three");
    wal_case_stop(&c);
    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "one two three");
    CHECK_INT(c.replayed[2].offset, 2);
    CHECK_INT(c.replayed[2].epoch, 3);
    CHECK_INT(c.replayed[2].number, 2);
    CHECK_INT(c.replayed[2].kind, WAL_ENTRY_APPEND);
    CHECK(c.report.was_clean);
    CHECK_INT(c.report.cut, WAL_CUT_NONE);
    wal_case_deinit(&c);
}

TEST(wal, returns_positions_that_grow)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);

    uint64_t first = wal_case_append(&c, "a", 0);
    uint64_t second = wal_case_append(&c, "b", 0);
    wal_case_wait(&c, second);

    CHECK(second > first);
    CHECK(wal_durable_position(c.wal) >= second);
    CHECK(wal_written_position(c.wal) >= wal_durable_position(c.wal));
    wal_case_deinit(&c);
}

/* Producers are acknowledged by the durable position (WAL-1). */
TEST(wal, does_not_call_an_entry_durable_before_its_write_completed)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t before = wal_durable_position(c.wal);

    uint64_t position = wal_case_append(&c, "a", 0);
    wal_kick(c.wal);

    CHECK(wal_durable_position(c.wal) == before);
    wal_case_wait(&c, position);
    CHECK(wal_durable_position(c.wal) >= position);
    wal_case_deinit(&c);
}

TEST(wal, rolls_over_files_and_replays_them_all)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_wait_for_spares(&c);

    for (int index = 0; index < 10; index++) {
        char text[16];
        (void)snprintf(text, sizeof text, "%d", index);
        wal_case_wait(&c, wal_case_append(&c, text, 14000));
    }
    struct wal_usage usage;
    wal_usage(c.wal, &usage);
    wal_case_stop(&c);
    wal_case_start(&c);

    CHECK(usage.files_used >= 3);
    CHECK_TEXT(wal_case_texts(&c), "0 1 2 3 4 5 6 7 8 9");
    CHECK_INT(c.replayed[9].payload_bytes, 14000);
    wal_case_deinit(&c);
}

/* Append 30000 bytes, and retry for as long as the WAL may still create a file. */
static enum pyr_err try_for_space(struct wal_case *c, uint64_t *ret_position)
{
    for (;;) {
        enum pyr_err err = wal_case_try_append(c, "x", 30000, ret_position);
        struct wal_usage usage;
        wal_usage(c->wal, &usage);
        bool has_all_files = usage.files_used >= usage.files_max && usage.files_ready >= 2;
        if (err != PYR_ERR_BUSY || has_all_files) {
            return err;
        }
        wal_case_poll(c, NS_PER_MS);
    }
}

/* A full WAL rejects data but accepts state entries, and a checkpoint frees it again (WAL-8). */
TEST(wal, keeps_two_files_for_state_when_it_is_full)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_wait_for_spares(&c);
    uint64_t position = 0;
    enum pyr_err err = PYR_OK;
    uint64_t last = 0;
    for (int count = 0; err == PYR_OK && count < 100; count++) {
        err = try_for_space(&c, &position);
        if (err == PYR_OK) {
            last = position;
            wal_case_wait(&c, position);
        }
    }

    struct wal_entry promise = {.kind = WAL_ENTRY_PROMISE, .log = {{9}}, .epoch = 8};
    enum pyr_err promise_err =
        wal_append(c.wal, &promise, (struct wal_need){0}, &position, &c.error);
    struct wal_usage full;
    wal_usage(c.wal, &full);
    wal_case_checkpoint(&c, "all", last);
    wal_case_wait_for_spares(&c);
    enum pyr_err after = wal_case_try_append(&c, "y", 30000, &position);

    CHECK_INT(err, PYR_ERR_BUSY);
    CHECK_INT(promise_err, PYR_OK);
    CHECK_INT(full.files_used, 4);
    CHECK_INT(full.files_ready, 2);
    CHECK_INT(after, PYR_OK);
    struct wal_counters counters;
    wal_counters(c.wal, &counters);
    CHECK(counters.waits_spare > 0);
    wal_case_deinit(&c);
}

/* Stale flushes in recycled files are never replayed. */
TEST(wal, replays_only_what_follows_the_checkpoint_in_recycled_files)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    char expected[256] = "";
    for (int index = 0; index < 40; index++) {
        char text[16];
        (void)snprintf(text, sizeof text, "%d", index);
        uint64_t position = wal_case_append(&c, text, 9000);
        wal_case_wait(&c, position);
        if (index % 10 == 9) {
            wal_case_checkpoint(&c, text, position);
            expected[0] = '\0';
        } else {
            size_t used = strlen(expected);
            (void)snprintf(expected + used, sizeof expected - used, used ? " %s" : "%s", text);
        }
    }
    wal_case_wait(&c, wal_case_append(&c, "40", 9000));
    struct wal_counters counters;
    wal_counters(c.wal, &counters);
    wal_case_kill(&c);
    wal_case_start(&c);

    CHECK(counters.files_recycled > 2);
    CHECK_TEXT(wal_case_texts(&c), "40");
    CHECK_TEXT(c.body, "39");
    wal_case_deinit(&c);
}

/* The number of files and their size stay within the configured limits. */
TEST(wal, bounds_its_files)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    for (int index = 0; index < 60; index++) {
        uint64_t position = wal_case_append(&c, "x", 20000);
        wal_case_wait(&c, position);
        if (index % 3 == 2) {
            wal_case_checkpoint(&c, "", position);
        }
    }
    wal_case_stop(&c);

    struct io_entries entries;
    CHECK_INT(io_list(c.io, c.options.dir, &entries), 0);
    int files = 0;
    for (size_t index = 0; index < entries.count; index++) {
        struct io_stat stat;
        CHECK_INT(io_stat(c.io, backend_path(c.options.dir, entries.rows[index].name), &stat), 0);
        bool is_file = strstr(entries.rows[index].name, ".wal") != nullptr;
        files += is_file ? 1 : 0;
        CHECK(!is_file || stat.bytes == CASE_FILE_BYTES);
    }
    io_entries_free(c.io, &entries);
    CHECK(files <= 6);
    wal_case_deinit(&c);
}

TEST(wal_checkpoint, returns_its_body_and_shortens_replay)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_durable(&c, "one");
    wal_case_checkpoint(&c, "state after one", wal_durable_position(c.wal));
    wal_case_durable(&c, "two");
    wal_case_stop(&c);

    wal_case_start(&c);

    CHECK_TEXT(c.body, "state after one");
    CHECK_TEXT(wal_case_texts(&c), "two");
    wal_case_deinit(&c);
}

TEST(wal_checkpoint, refuses_a_huge_body_and_has_no_result_while_it_runs)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_durable(&c, "one");
    const uint64_t position = wal_durable_position(c.wal);
    const struct bytes body = bytes_of_text("body");
    const struct bytes huge = {body.data, (size_t)WAL_CHECKPOINT_BYTES_MAX + 1};

    CHECK_INT(wal_checkpoint_begin(c.wal, huge, position, nullptr), PYR_ERR_TOO_LARGE);
    CHECK_INT(wal_checkpoint_begin(c.wal, body, position, nullptr), PYR_OK);
    CHECK_INT(wal_checkpoint_result(c.wal, nullptr), PYR_ERR_BUSY);

    wal_case_stop(&c);
    wal_case_start(&c);
    CHECK_TEXT(c.body, "body");
    wal_case_deinit(&c);
}

/* A checkpoint resumes at or below its position, so no later entry is lost. */
TEST(wal_checkpoint, never_resumes_above_its_position)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t positions[12];
    for (int index = 0; index < 12; index++) {
        char text[16];
        (void)snprintf(text, sizeof text, "%d", index);
        positions[index] = wal_case_append(&c, text, 5000);
        wal_case_wait(&c, positions[index]);
    }
    wal_case_checkpoint(&c, "", positions[6]);
    wal_case_stop(&c);

    wal_case_start(&c);

    CHECK(strstr(wal_case_texts(&c), "7 8 9 10 11") != nullptr);
    CHECK(c.replayed_count < 12);
    wal_case_deinit(&c);
}

/* Only one empty flush is written, however long the WAL is idle (WAL-6). A stop after that is
 * still marked as clean. */
TEST(wal, writes_one_empty_flush_when_idle)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.idle_ns = 2 * NS_PER_MS;
    wal_case_start(&c);
    wal_case_durable(&c, "a");

    uint64_t end = io_now_mono_ns(c.io) + 30 * NS_PER_MS;
    while (io_now_mono_ns(c.io) < end) {
        wal_case_poll(&c, NS_PER_MS);
    }
    struct wal_counters counters;
    wal_counters(c.wal, &counters);

    CHECK_INT(counters.flushes_empty, 1);
    CHECK_INT(counters.flushes, 2);

    wal_case_stop(&c);
    wal_case_start(&c);
    CHECK(c.report.was_clean);
    wal_case_deinit(&c);
}

/* Appends are rejected while all buffers are in use, and accepted once flushes complete. */
TEST(wal, refuses_when_the_gather_pool_is_full)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.gather_count = 2;
    c.options.file_bytes = 8 << 20;
    c.options.flush_bytes_target = 4096;
    wal_case_start(&c);
    uint64_t position = 0;
    enum pyr_err err = PYR_OK;
    for (int count = 0; err == PYR_OK && count < 10; count++) {
        err = wal_case_try_append(&c, "x", 5000, &position);
    }

    CHECK_INT(err, PYR_ERR_BUSY);
    struct wal_counters counters;
    wal_counters(c.wal, &counters);
    CHECK_INT(counters.waits_gather, 1);
    wal_case_wait(&c, position);
    CHECK_INT(wal_case_try_append(&c, "x", 5000, &position), PYR_OK);
    wal_case_deinit(&c);
}

TEST(wal, refuses_an_entry_above_its_limit)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.entry_bytes_max = 1000;
    wal_case_start(&c);
    uint64_t position = 0;

    CHECK_INT(wal_case_try_append(&c, "x", 1001, &position), PYR_ERR_TOO_LARGE);
    CHECK(strstr(c.error.message, "1001") != nullptr);
    CHECK_INT(wal_case_try_append(&c, "x", 1000, &position), PYR_OK);

    static const uint8_t payload[1001];
    for (size_t first = 0; first <= 1; first++) {
        const struct wal_entry entry = {
            .kind = WAL_ENTRY_APPEND,
            .parts = {{payload, first}, {payload, sizeof payload - first}}};
        CHECK_INT(wal_append(c.wal, &entry, (struct wal_need){0}, &position, nullptr),
                  PYR_ERR_TOO_LARGE);
    }
    wal_case_deinit(&c);
}

TEST(wal, takes_the_largest_entry_that_fits)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_wait_for_spares(&c);
    uint64_t position = 0;

    size_t bytes = CASE_FILE_BYTES;
    while (wal_case_try_append(&c, "x", bytes, &position) == PYR_ERR_TOO_LARGE) {
        bytes--;
    }
    wal_case_wait(&c, position);
    wal_case_stop(&c);
    wal_case_start(&c);

    CHECK(bytes > 20000);
    CHECK_INT(c.replayed_count, 1);
    CHECK_INT(c.replayed[0].payload_bytes, bytes);
    wal_case_deinit(&c);
}

TEST(wal, takes_a_large_entry_after_it_has_lacked_the_memory_for_it)
{
    enum { LARGE_BYTES = 1500 << 10 };

    struct wal_case c;
    wal_case_init(&c);
    c.options.file_bytes = 4 * MIB;
    wal_case_start(&c);
    wal_case_wait_for_spares(&c);
    uint64_t position = 0;

    io_testing_fail_allocation(c.io, 1);
    CHECK_INT(wal_case_try_append(&c, "lost", LARGE_BYTES, &position), PYR_ERR_NO_MEMORY);
    wal_case_wait(&c, wal_case_append(&c, "large", LARGE_BYTES));

    wal_case_stop(&c);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "large");
    wal_case_deinit(&c);
}

TEST(wal_stop, syncs_everything_and_rejects_new_appends)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t position = wal_case_append(&c, "last", 0);

    wal_stop(c.wal);
    uint64_t refused = 0;
    enum pyr_err err = wal_case_try_append(&c, "late", 0, &refused);
    CHECK_INT(wal_checkpoint_begin(c.wal, bytes_of_text("late"), 0, nullptr), PYR_ERR_CLOSED);
    while (!wal_is_stopped(c.wal)) {
        wal_case_poll(&c, NS_PER_MS);
    }

    CHECK_INT(err, PYR_ERR_CLOSED);
    CHECK_INT(wal_state(c.wal, nullptr), WAL_STATE_CLOSED);
    CHECK(wal_durable_position(c.wal) >= position);
    wal_case_stop(&c);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "last");
    wal_case_deinit(&c);
}

/* Without may_create, a missing WAL is an error and not an empty WAL. */
TEST(wal_open, does_not_create_a_missing_wal_unless_allowed)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.may_create = false;

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);
    CHECK(strstr(c.error.message, c.options.dir) != nullptr);

    struct io_stat stat;
    CHECK(io_stat(c.io, c.options.dir, &stat) != 0);
    wal_case_deinit(&c);
}

TEST(wal_open, refuses_the_wal_of_another_storage_or_shard)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_stop(&c);

    c.options.shard = 8;
    CHECK_INT(wal_case_open(&c), PYR_ERR_FOREIGN);
    c.options.shard = 7;
    c.options.storage_id[0] = 77;
    CHECK_INT(wal_case_open(&c), PYR_ERR_FOREIGN);
    c.options.storage_id[0] = 1;
    CHECK_INT(wal_case_open(&c), PYR_OK);
    wal_case_deinit(&c);
}

/* Increment the version of the block at @position of @file, and fix its checksum. That covers
 * @checked bytes, plus any body at @body_position. */
static void make_newer(struct wal_case *c,
                       const char *file,
                       int64_t position,
                       size_t checked,
                       size_t body_position)
{
    uint8_t block[BLOCK_BYTES];
    wal_case_read(c, file, position, (struct bytes_mut){block, sizeof block});
    put_le16(block + 4, WAL_FORMAT_VERSION + 1);
    uint64_t checksum = checksum_hash64(get_le32(block), (struct bytes){block, checked});
    if (body_position > 0) {
        struct bytes body = {block + body_position, (size_t)get_le64(block + 32)};
        checksum = checksum_hash64(checksum, body);
    }
    put_le64(block + checked, checksum);
    wal_case_damage(c, file, position, (struct bytes){block, sizeof block});
}

/* A newer format gets PYR_ERR_VERSION, so that operators do not mistake it for corruption and
 * repair it. */
TEST(wal_open, rejects_a_newer_format_version)
{
    for (int kind = 0; kind < 2; kind++) {
        struct wal_case c;
        wal_case_init(&c);
        wal_case_start(&c);
        wal_case_durable(&c, "a");
        wal_case_stop(&c);
        const char *file = kind == 0 ? "00000000.wal" : "run";

        if (kind == 0) {
            make_newer(&c, file, BLOCK_BYTES, 48, 0);
        } else {
            make_newer(&c, "run", 0, 40, WAL_DUAL_FILE_HEADER_BYTES);
            make_newer(&c, "run.copy", 0, 40, WAL_DUAL_FILE_HEADER_BYTES);
        }

        CHECK_INT(wal_case_open(&c), PYR_ERR_VERSION);
        CHECK(strstr(c.error.message, file) != nullptr);
        CHECK(strstr(c.error.message, "newer version") != nullptr);
        wal_case_deinit(&c);
    }
}

TEST(wal_open, keeps_the_file_length_of_an_existing_wal)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_durable(&c, "a");
    wal_case_stop(&c);
    c.options.file_bytes = UINT64_C(2) * CASE_FILE_BYTES;

    wal_case_start(&c);

    struct wal_usage usage;
    wal_usage(c.wal, &usage);
    CHECK_INT(usage.file_bytes, CASE_FILE_BYTES);
    CHECK_TEXT(wal_case_texts(&c), "a");
    wal_case_deinit(&c);
}

TEST(wal_open, rejects_invalid_options)
{
    struct wal_options bad[] = {
        {.file_bytes = 4096},
        {.file_bytes = CASE_FILE_BYTES + 1},
        {.file_bytes = UINT64_C(1) << 40},
        {.files_max = 1},
        {.depth = 1000},
        {.gather_count = 1},
        {.entry_bytes_max = CASE_FILE_BYTES},
    };
    for (size_t index = 0; index < sizeof bad / sizeof bad[0]; index++) {
        struct wal_case c;
        wal_case_init(&c);
        bad[index].dir = c.options.dir;
        bad[index].may_create = true;
        if (bad[index].file_bytes == 0) {
            bad[index].file_bytes = CASE_FILE_BYTES;
        }
        c.options = bad[index];

        CHECK_INT(wal_case_open(&c), PYR_ERR_INVALID);
        wal_case_deinit(&c);
    }
}

TEST(wal_open, rejects_a_path_that_cannot_be_its_directory)
{
    char long_path[PATH_BYTES_MAX] = {0};
    struct wal_case c;
    wal_case_killed_with(&c, 1);
    memset(long_path, 'x', sizeof long_path - 8);

    c.options.dir = backend_path(c.options.dir, "run");
    CHECK_INT(wal_case_open(&c), PYR_ERR_INVALID);
    CHECK(strstr(c.error.message, "is not a directory"));
    c.options.dir = long_path;
    CHECK_INT(wal_case_open(&c), PYR_ERR_INVALID);
    CHECK(strstr(c.error.message, "too long"));
    wal_case_deinit(&c);
}

/* A device with larger blocks could tear data outside the block being written. */
TEST(wal_open, refuses_a_device_with_larger_blocks)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_stop(&c);
    io_loop_destroy(c.loop);
    io_destroy(c.io);
    struct backend_options options = {.block_bytes = 16384};
    c.io = backend_create(&options);
    c.loop = backend_loop(c.io, &options);
    if (!backend_is_real()) {
        wal_case_deinit(&c);
        case_skip("the simulated disk was replaced with its environment");
    }

    CHECK_INT(wal_case_open(&c), PYR_ERR_UNSUPPORTED);

    CHECK(strstr(c.error.message, "16384") != nullptr);
    wal_case_deinit(&c);
}

TEST(wal_open, works_without_direct_io_and_without_the_durable_flag)
{
    struct wal_case c;
    wal_case_init(&c);
    io_loop_destroy(c.loop);
    io_destroy(c.io);
    struct backend_options options = {.without_direct = true, .without_dsync = true};
    c.io = backend_create(&options);
    c.loop = backend_loop(c.io, &options);
    static char path[256];
    (void)snprintf(path, sizeof path, "%s/0", backend_dir(c.io));
    c.options.dir = path;
    wal_case_start(&c);

    wal_case_durable(&c, "a");
    CHECK(strstr(wal_describe(c.wal), "page cache") != nullptr);
    CHECK(!wal_can_bypass(c.wal, BLOCK_BYTES));
    wal_case_stop(&c);
    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "a");
    wal_case_deinit(&c);
}

/* Any allocation in wal_open() may fail without a leak, and the next open works. */
TEST(wal_open, survives_the_failure_of_any_allocation)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_durable(&c, "a");
    wal_case_stop(&c);
    uint64_t live = io_testing_allocations_live(c.io);
    uint64_t failures = 0;

    for (uint64_t nth = 1; nth < 200; nth++) {
        io_testing_fail_allocation(c.io, nth);
        enum pyr_err err = wal_case_open(&c);
        io_testing_fail_allocation(c.io, 0);
        if (err == PYR_OK) {
            wal_case_stop(&c);
            break;
        }
        CHECK_INT(err, PYR_ERR_NO_MEMORY);
        failures++;
        CHECK_INT(io_testing_allocations_live(c.io), live);
    }

    CHECK(failures > 10);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "a");
    wal_case_deinit(&c);
}

/* The same during creation, which the next open then redoes. */
TEST(wal_open, creates_after_the_failure_of_any_allocation)
{
    struct wal_case c;
    wal_case_init(&c);
    enum pyr_err err = PYR_ERR_NO_MEMORY;
    for (uint64_t nth = 1; nth < 200 && err != PYR_OK; nth++) {
        io_testing_fail_allocation(c.io, nth);
        err = wal_case_open(&c);
        io_testing_fail_allocation(c.io, 0);
        CHECK(err == PYR_OK || err == PYR_ERR_NO_MEMORY);
    }

    CHECK_INT(err, PYR_OK);
    wal_case_durable(&c, "a");
    wal_case_stop(&c);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "a");
    wal_case_deinit(&c);
}

/* The run number increases at each start, including after checkpoints and kills (WAL-7). */
TEST(wal_start, raises_the_run_at_each_start)
{
    struct wal_case c;
    wal_case_init(&c);
    uint64_t run = 0;
    for (int start = 0; start < 4; start++) {
        wal_case_start(&c);
        wal_case_durable(&c, "a");
        wal_case_kill(&c);
        wal_case_start(&c);
        CHECK(c.report.run > run);
        run = c.report.run;
        wal_case_stop(&c);
    }
    wal_case_deinit(&c);
}
