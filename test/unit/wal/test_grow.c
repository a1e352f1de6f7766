/* SPDX-License-Identifier: Apache-2.0 */
/*
 * WAL files start short and grow with the load. Covers wal/grow.c; test_crash.c adds disk faults.
 */
#include "unit/wal/wal_case.h"
#include "wal/internal.h"

#define FILE_BYTES    (2 * MIB)
#define INITIAL_BYTES (128 * KIB)
#define FIRST_FILE    "00000000.wal"

static void start_small(struct wal_case *c)
{
    wal_case_init(c);
    c->options.file_bytes = FILE_BYTES;
    c->options.file_bytes_initial = INITIAL_BYTES;
    wal_case_start(c);
    wal_case_wait_for_spares(c);
}

/* Check that the WAL has at least four files and that each is @bytes long on disk. */
static void check_file_lengths(struct wal_case *c, int64_t bytes)
{
    backend_drain(c->loop);
    CHECK(c->wal->files.count >= 4);
    for (uint32_t index = 0; index < c->wal->files.count; index++) {
        int64_t actual = 0;
        CHECK_INT(io_bytes(c->io, c->wal->files.rows[index].file, &actual), 0);
        CHECK_INT(actual, bytes);
    }
}

static void set_first_file_length(struct wal_case *c, int64_t bytes)
{
    struct io_file *file = nullptr;
    CHECK_INT(io_open(c->io, backend_path(c->options.dir, FIRST_FILE), IO_OPEN_WRITE, &file), 0);
    CHECK_INT(io_truncate(c->io, file, bytes), 0);
    io_close(c->io, file);
}

TEST(growth, does_not_start_for_small_writes_and_restarts)
{
    struct wal_case c;
    start_small(&c);

    for (int start = 0; start < 4; start++) {
        wal_case_durable(&c, "x");
        wal_case_stop(&c);
        wal_case_start(&c);
    }

    CHECK_TEXT(wal_case_texts(&c), "x x x x");
    check_file_lengths(&c, INITIAL_BYTES);
    wal_case_deinit(&c);
}

static void fill_files(struct wal_case *c, int file_count)
{
    for (int round = 0; round < file_count; round++) {
        uint64_t position = 0;
        for (int count = 0; count < 20; count++) {
            position = wal_case_append(c, "load", FILE_BYTES / 20);
        }
        wal_case_wait(c, position);
        wal_case_checkpoint(c, "all", position);
    }
}

TEST(growth, ends_with_full_size_recycled_files_under_load)
{
    struct wal_case c;
    start_small(&c);

    fill_files(&c, 8);

    check_file_lengths(&c, FILE_BYTES);
    CHECK_INT(c.wal->files.short_count, 0);
    CHECK(c.wal->counters.files_recycled >= 4);
    wal_case_deinit(&c);
}

static int64_t wal_disk_bytes(struct wal_case *c)
{
    int64_t total_bytes = 0;

    backend_drain(c->loop);
    for (uint32_t index = 0; index < c->wal->files.count; index++) {
        int64_t bytes = 0;
        CHECK_INT(io_bytes(c->io, c->wal->files.rows[index].file, &bytes), 0);
        total_bytes += bytes;
    }
    return total_bytes;
}

TEST(growth, is_undone_as_the_disk_fills)
{
    struct wal_case c;
    start_small(&c);
    fill_files(&c, 8);
    wal_case_durable(&c, "before");

    wal_set_free_space(c.wal, MIB);
    wal_case_durable(&c, "during");
    while (c.wal->growth.is_shrink_due) {
        wal_case_poll(&c, 1000000);
    }

    CHECK(wal_disk_bytes(&c) < 2 * FILE_BYTES);
    wal_case_durable(&c, "after");
    wal_case_kill(&c);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "before during after");
    wal_case_deinit(&c);
}

TEST(growth, on_a_small_disk_takes_only_what_a_large_entry_needs_and_returns_it)
{
    struct wal_case c;
    start_small(&c);
    wal_set_free_space(c.wal, MIB);

    wal_case_wait(&c, wal_case_append(&c, "large", MIB));
    CHECK(wal_disk_bytes(&c) <= MIB + 6 * INITIAL_BYTES);

    wal_case_checkpoint(&c, "all", wal_case_append(&c, "small", KIB));
    while (c.wal->growth.is_shrink_due) {
        wal_case_poll(&c, 1000000);
    }
    CHECK(wal_disk_bytes(&c) <= 6 * INITIAL_BYTES);
    wal_case_deinit(&c);
}

TEST(growth, is_not_used_up_by_entries_that_overtake_a_large_one)
{
    struct wal_case c;
    uint64_t position = 0;
    start_small(&c);

    CHECK_INT(wal_case_try_append(&c, "large", MIB, &position), PYR_ERR_BUSY);
    CHECK_INT(wal_case_try_append(&c, "small", KIB, &position), PYR_ERR_BUSY);

    wal_case_durable(&c, "small"); /* It does not depend on the large entry's return. */
    CHECK_INT(wal_case_try_append(&c, "large", MIB, &position), PYR_OK);
    wal_case_deinit(&c);
}

/* Zeros would take several steps, because each writes only what the disk can take in a moment. */
TEST(growth, allocates_the_space_for_a_large_entry_in_one_step)
{
    struct wal_case c;
    uint64_t position = 0;
    wal_case_init(&c);
    c.options.file_bytes = 8 * MIB;
    c.options.file_bytes_initial = INITIAL_BYTES;
    wal_case_start(&c);
    wal_case_wait_for_spares(&c);

    CHECK_INT(wal_case_try_append(&c, "large", 3 * MIB, &position), PYR_ERR_BUSY);
    while (c.wal->counters.growth_steps == 0) {
        wal_case_poll(&c, 1000000);
    }
    CHECK_INT(wal_case_try_append(&c, "large", 3 * MIB, &position), PYR_OK);

    wal_case_durable(&c, "small");
    wal_case_kill(&c);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "large small");
    wal_case_deinit(&c);
}

/* The first entry fits in the active file once that has grown; the second needs the next file. */
TEST(growth, makes_space_for_the_largest_entry)
{
    struct wal_case c;
    start_small(&c);

    wal_case_wait(&c, wal_case_append(&c, "one", wal_entry_bytes_max(c.wal)));
    wal_case_wait(&c, wal_case_append(&c, "two", wal_entry_bytes_max(c.wal)));
    wal_case_kill(&c);

    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "one two");
    wal_case_deinit(&c);
}

/* Truncation also removes the later flushes that would prove the loss, so only the length in the
 * header can reveal it. */
TEST(growth, does_not_hide_a_truncated_file)
{
    struct wal_case c;
    start_small(&c);
    wal_case_wait(&c, wal_case_append(&c, "large", 2 * INITIAL_BYTES));
    wal_case_stop(&c);

    set_first_file_length(&c, INITIAL_BYTES);

    CHECK_INT(wal_case_replay(&c), PYR_ERR_CORRUPT);
    CHECK(strstr(c.error.message, FIRST_FILE) != nullptr);
    wal_case_deinit(&c);
}

TEST(growth, loses_nothing_if_the_header_update_is_lost)
{
    static uint8_t headers[WAL_FILE_DATA_POSITION];
    struct wal_case c;
    start_small(&c);
    wal_case_read(&c, FIRST_FILE, 0, (struct bytes_mut){headers, sizeof headers});
    wal_case_wait(&c, wal_case_append(&c, "large", 2 * INITIAL_BYTES));
    wal_case_stop(&c);

    wal_case_damage(&c, FIRST_FILE, 0, (struct bytes){headers, sizeof headers});

    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "large");
    wal_case_stop(&c);
    set_first_file_length(&c, INITIAL_BYTES); /* The start has repaired the headers. */
    CHECK_INT(wal_case_replay(&c), PYR_ERR_CORRUPT);
    wal_case_deinit(&c);
}

/* Start a WAL on a @disk that always has appends, and so paces all background work. */
static void start_paced(struct wal_case *c, struct disk_scheduler *disk)
{
    *disk = (struct disk_scheduler){.idle_ns = IO_TIME_NEVER};
    wal_case_init(c);
    c->options.scheduler = disk;
    c->options.file_bytes = 4 * MIB;
    c->options.file_bytes_initial = MIB;
    wal_case_start(c);
    wal_case_wait_for_spares(c);
}

/* Append until the first file wants to grow, and wait for its first write of zeros. */
static void start_paced_growth(struct wal_case *c, struct disk_scheduler *disk)
{
    disk->free_ns = IO_TIME_NEVER;
    while (c->wal->growth.slot_ns == 0 && c->wal->active->bytes == MIB) {
        wal_case_wait(c, wal_case_append(c, "load", 16 * KIB));
    }
    uint64_t slot_ns = c->wal->growth.slot_ns;
    CHECK(slot_ns > 0);
    while (c->wal->active->bytes_zeroed == 0 && c->wal->active->bytes == MIB) {
        wal_case_poll(c, DISK_WAIT_NS_MAX);
    }
    CHECK(io_now_mono_ns(c->io) >= slot_ns);
    CHECK_INT(c->wal->active->bytes_zeroed, MIB + WAL_ZERO_BYTES);
    CHECK_INT(c->wal->active->bytes, MIB);
}

TEST(growth, waits_for_the_disk_scheduler_until_space_runs_short)
{
    struct disk_scheduler disk;
    struct wal_case c;
    start_paced(&c, &disk);
    start_paced_growth(&c, &disk);

    /* The file grows in time even if the next slot never comes. */
    c.wal->growth.slot_ns = IO_TIME_NEVER - 1;
    for (int count = 0; count < 16; count++) {
        wal_case_wait(&c, wal_case_append(&c, "load", 16 * KIB));
    }
    CHECK(c.wal->is_preparing || c.wal->active->bytes == 2 * MIB);
    wal_case_deinit(&c);
}

/* The file is longer than its headers say, and a part of it has never been written. */
TEST(growth, may_be_interrupted_between_two_writes_of_zeros)
{
    struct disk_scheduler disk;
    struct wal_case c;
    start_paced(&c, &disk);
    start_paced_growth(&c, &disk);
    wal_case_durable(&c, "before");

    wal_case_kill(&c);
    wal_case_start(&c);
    wal_case_wait(&c, wal_case_append(&c, "after", MIB));
    wal_case_kill(&c);

    wal_case_start(&c);
    CHECK(strstr(wal_case_texts(&c), "load before after") != nullptr);
    wal_case_deinit(&c);
}

TEST(growth, writes_no_zeros_for_large_flushes)
{
    struct disk_scheduler disk;
    struct wal_case c;
    start_paced(&c, &disk);
    while (c.wal->average_flush_bytes < WAL_UNZEROED_FLUSH_BYTES) {
        wal_case_wait(&c, wal_case_append(&c, "load", 256 * KIB));
    }
    while (c.wal->is_preparing) {
        wal_case_poll(&c, DISK_WAIT_NS_MAX);
    }
    uint64_t step_count = c.wal->counters.growth_steps;

    while (c.wal->active->generation < 4) {
        wal_case_wait(&c, wal_case_append(&c, "load", 256 * KIB));
        CHECK(!c.wal->is_preparing || c.wal->growth.step.may_skip_zeros ||
              c.wal->counters.growth_steps == step_count);
    }

    CHECK(c.wal->counters.growth_steps > step_count);
    wal_case_kill(&c);
    wal_case_start(&c);
    wal_case_deinit(&c);
}

/* Filling a spare at once would stall appends, and the WAL may never need it. */
TEST(growth, leaves_a_new_spare_short)
{
    struct wal_case c;
    start_small(&c);

    while (c.wal->active->generation == 1) {
        wal_case_wait(&c, wal_case_append(&c, "load", FILE_BYTES / 20));
    }
    wal_case_wait_for_spares(&c);

    CHECK_INT(c.wal->files.count, 5);
    CHECK_INT(c.wal->files.rows[4].bytes, INITIAL_BYTES);
    wal_case_deinit(&c);
}

TEST(growth, does_not_extend_a_file_that_cannot_hold_the_entry_anyway)
{
    struct wal_case c;
    start_small(&c);
    wal_case_wait(&c, wal_case_append(&c, "small", 32 * KIB));

    wal_case_wait(&c, wal_case_append(&c, "large", wal_entry_bytes_max(c.wal)));

    CHECK_INT(c.wal->active->generation, 2);
    CHECK(wal_files_find(&c.wal->files, 1)->bytes < FILE_BYTES);
    wal_case_deinit(&c);
}

/* A stopping WAL shrinks no files, so leaving one would gain nothing. */
TEST(growth, does_not_leave_an_oversized_file_during_a_stop)
{
    struct wal_case c;
    start_small(&c);
    wal_case_wait(&c, wal_case_append(&c, "large", 2 * INITIAL_BYTES));
    wal_limit_files(c.wal, INITIAL_BYTES, INITIAL_BYTES);

    wal_case_wait_for_stop(&c);

    CHECK_INT(c.wal->active->generation, 1);
    wal_case_deinit(&c);
}
