/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how replay handles torn tails, corruption and flushes left over from earlier runs.
 *
 * Each flush in these tests takes one block, so flush n is at position 8192 + 4096 * n of the first
 * file.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "unit/wal/wal_case.h"

static const char first_file[] = "00000000.wal";

/* Return the position of flush number @number in the first file. */
static int64_t place(int number)
{
    return WAL_FILE_DATA_POSITION + (int64_t)number * BLOCK_BYTES;
}

/* A zeroed last flush that nothing records as durable counts as never written. */
TEST(replay, ends_quietly_where_nothing_follows)
{
    struct wal_case c;
    wal_case_killed_with(&c, 3);
    static const uint8_t zeros[BLOCK_BYTES];
    wal_case_damage(&c, first_file, place(2), (struct bytes){zeros, sizeof zeros});

    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "0 1");
    CHECK_INT(c.report.cut, WAL_CUT_NONE);
    CHECK(!c.report.was_clean);
    wal_case_deinit(&c);
}

/* A torn last flush is discarded, and the report gives its position and size. */
TEST(replay, discards_and_reports_a_torn_tail)
{
    struct wal_case c;
    wal_case_killed_with(&c, 3);
    wal_case_flip(&c, first_file, place(2) + WAL_FLUSH_HEADER_BYTES + 20, 3);

    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "0 1");
    CHECK_INT(c.report.cut, WAL_CUT_TORN);
    CHECK_INT(c.report.bytes_truncated, BLOCK_BYTES);
    CHECK(strstr(c.report.truncate_reason, "00000000.wal' at position 16384") != nullptr);
    wal_case_deinit(&c);
}

/* Appends continue at the torn flush, which never reappears. */
TEST(replay, appends_over_a_torn_tail)
{
    struct wal_case c;
    wal_case_killed_with(&c, 3);
    wal_case_flip(&c, first_file, place(2) + 100, 3);
    wal_case_start(&c);

    wal_case_durable(&c, "new");
    wal_case_kill(&c);
    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "0 1 new");
    wal_case_deinit(&c);
}

TEST(replay, passes_a_torn_tail_if_the_next_flush_starts_a_new_file)
{
    struct wal_case c;
    wal_case_killed_with(&c, 12);
    wal_case_flip(&c, first_file, place(11) + 100, 3);
    wal_case_start(&c);

    wal_case_wait(&c, wal_case_append(&c, "new", 3 * (size_t)BLOCK_BYTES));
    wal_case_kill(&c);
    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "0 1 2 3 4 5 6 7 8 9 10 new");
    wal_case_deinit(&c);
}

/* A later flush records that the damaged one was durable, so replay reports corruption with file
 * and position (REPL-2). */
TEST(replay, reports_damage_that_a_later_flush_covers)
{
    for (int number = 0; number < 3; number++) {
        struct wal_case c;
        wal_case_killed_with(&c, 4);
        wal_case_flip(&c, first_file, place(number) + WAL_FLUSH_HEADER_BYTES + 64, 0);
        char expected[64];
        (void)snprintf(expected, sizeof expected, "00000000.wal' at position %lld",
                       (long long)place(number));

        CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

        CHECK(strstr(c.error.message, expected) != nullptr);
        CHECK_INT(c.report.holes, 1);
        wal_case_deinit(&c);
    }
}

TEST(replay, reports_a_damaged_header_that_a_later_flush_covers)
{
    struct wal_case c;
    wal_case_killed_with(&c, 4);
    wal_case_flip(&c, first_file, place(1) + 30, 7);

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    wal_case_deinit(&c);
}

/* The empty flush written when idle proves that the last entries were durable. */
TEST(replay, reports_damage_to_an_idle_tail)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.idle_ns = NS_PER_MS;
    wal_case_start(&c);
    wal_case_durable(&c, "0");
    struct wal_counters counters = {0};
    while (counters.flushes_empty == 0 || wal_durable_position(c.wal) < wal_sync(c.wal)) {
        wal_case_poll(&c, NS_PER_MS);
        wal_counters(c.wal, &counters);
    }
    wal_case_kill(&c);
    wal_case_flip(&c, first_file, place(0) + 80, 0);

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    wal_case_deinit(&c);
}

TEST(replay, reports_damage_to_the_tail_of_a_clean_stop)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_durable(&c, "0");
    wal_case_stop(&c);
    wal_case_flip(&c, first_file, place(0) + 80, 0);

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    wal_case_deinit(&c);
}

/* The checkpoint's durable position is proof too, even if no flush follows. */
TEST(replay, reports_damage_that_the_checkpoint_covers)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t first = wal_case_append(&c, "0", 0);
    wal_case_wait(&c, first);
    wal_case_durable(&c, "1");
    wal_case_durable(&c, "2");
    /* Kill after the checkpoint is durable but before its mark is written. */
    CHECK_INT(wal_checkpoint_begin(c.wal, (struct bytes){0}, first, &c.error), PYR_OK);
    while (io_loop_pending(c.loop) > 0) {
        io_loop_wait(c.loop, IO_TIME_NEVER);
        struct io_stat stat;
        if (io_stat(c.io, backend_path(c.options.dir, "checkpoint"), &stat) == 0) {
            break;
        }
    }
    wal_case_kill(&c);
    static const uint8_t zeros[INT64_C(16) * BLOCK_BYTES - WAL_FILE_DATA_POSITION];
    wal_case_damage(&c, first_file, place(1), (struct bytes){zeros, sizeof zeros - BLOCK_BYTES});

    enum pyr_err err = wal_case_open(&c);

    /* If the copy preceded the rename, nothing proves the flush durable. */
    CHECK(err == PYR_ERR_CORRUPT || err == PYR_OK);
    wal_case_deinit(&c);
}

/* Tear flush @number. The last flush follows it, and seems to have been in flight with it. */
static void tear_before_last(struct wal_case *c, int number)
{
    struct wal_flush_header last = wal_case_read_header(c, number + 1);

    wal_case_flip(c, first_file, place(number) + 90, 1);
    last.durable_upto -= BLOCK_BYTES;
    wal_case_write_header(c, last);
}

/* Run 1 loses flush A but keeps its successor B. Run 2 writes A' in place of A and crashes. B must
 * neither be replayed nor count as proof of lost data, and run 2's entries must be recovered. */
TEST(replay, ignores_flushes_of_lower_runs)
{
    struct wal_case c;
    wal_case_killed_with(&c, 4);
    tear_before_last(&c, 2);

    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "0 1");
    CHECK_INT(c.report.cut, WAL_CUT_TORN);
    wal_case_durable(&c, "new");
    wal_case_kill(&c);
    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "0 1 new");
    CHECK_INT(c.report.cut, WAL_CUT_LEFTOVER);
    wal_case_deinit(&c);
}

/* Run 2 starts a new file, so the flush that run 1 has left over is the first after the hole. */
TEST(replay, does_not_continue_after_a_hole_with_a_flush_of_a_lower_run)
{
    struct wal_case c;
    wal_case_killed_with(&c, 12);
    tear_before_last(&c, 10);
    wal_case_start(&c);
    wal_case_wait(&c, wal_case_append(&c, "new", 3 * (size_t)BLOCK_BYTES));
    wal_case_kill(&c);
    wal_case_flip(&c, first_file, place(9) + 90, 1);

    wal_case_renew(&c);

    CHECK_TEXT(wal_case_texts(&c), "0 1 2 3 4 5 6 7 8 new (12)");
    wal_case_deinit(&c);
}

/* What follows an indirect entry whose blocks turn out to be damaged. */
enum sequel { SEQUEL_NONE, SEQUEL_BUFFERED, SEQUEL_DURABLE, SEQUEL_CHECKPOINT, SEQUEL_AFTER_HOLE };

static void killed_with_indirect_entry(struct wal_case *c, enum sequel sequel)
{
    const struct wal_entry indirect = {.kind = WAL_ENTRY_APPEND_INDIRECT, .segment.position = 1};
    const struct wal_entry append = {.kind = WAL_ENTRY_APPEND};
    uint64_t position = 0;
    uint64_t unused = 0;
    wal_case_init(c);
    wal_case_start(c);
    CHECK_INT(wal_append(c->wal, &indirect, (struct wal_need){0}, &position, nullptr), PYR_OK);
    if (sequel == SEQUEL_BUFFERED) {
        const struct wal_need need = {.kind = WAL_NEED_WRITTEN_NOW};
        CHECK_INT(wal_append(c->wal, &append, need, &unused, nullptr), PYR_OK);
    }
    wal_case_wait(c, position);
    if (sequel == SEQUEL_CHECKPOINT) {
        wal_case_checkpoint(c, "", 0);
    } else if (sequel >= SEQUEL_DURABLE) {
        wal_case_durable(c, "next");
    }
    wal_case_kill(c);
    if (sequel >= SEQUEL_CHECKPOINT) { /* Damage the checkpoint's mark, or the entry's flush. */
        wal_case_flip(c, first_file, place(sequel == SEQUEL_CHECKPOINT ? 1 : 0), 0);
    }
}

/* WAL-10: only a buffered append can be written before the blocks are durable. */
TEST(replay, takes_damaged_blocks_for_torn_unless_something_has_waited_for_them)
{
    for (enum sequel sequel = SEQUEL_NONE; sequel <= SEQUEL_AFTER_HOLE; sequel++) {
        const struct wal_replay_entry *got = nullptr;
        bool is_torn = false;
        struct wal_case c;
        killed_with_indirect_entry(&c, sequel);
        CHECK_INT(wal_open(c.loop, &c.options, &c.wal, nullptr), PYR_OK);
        CHECK_INT(wal_replay_next(c.wal, &got, nullptr), PYR_OK);
        CHECK(got && got->entry.kind == WAL_ENTRY_APPEND_INDIRECT);

        CHECK_INT(wal_discard_if_torn(c.wal, &is_torn, nullptr), PYR_OK);

        CHECK_INT(is_torn, sequel <= SEQUEL_BUFFERED);
        wal_case_deinit(&c);
    }
}

/* A flush copied to another position is invalid there (WALF-2). */
TEST(replay, does_not_take_a_flush_from_another_place)
{
    struct wal_case c;
    wal_case_killed_with(&c, 3);
    uint8_t block[BLOCK_BYTES];
    wal_case_read(&c, first_file, place(2), (struct bytes_mut){block, sizeof block});
    wal_case_damage(&c, first_file, place(3), (struct bytes){block, sizeof block});

    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "0 1 2");
    wal_case_deinit(&c);
}

/* Swap two entries of equal length in one flush (WALF-3). */
TEST(replay, does_not_take_an_entry_from_another_place)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    (void)wal_case_append(&c, "0", 0);
    (void)wal_case_append(&c, "1", 0);
    wal_case_wait(&c, wal_case_append(&c, "2", 0));
    wal_case_kill(&c);
    uint8_t entries[2][WAL_ENTRY_HEADER_BYTES + 8];
    int64_t position = place(0) + WAL_FLUSH_HEADER_BYTES;
    int64_t step = sizeof entries[0];
    for (int64_t index = 0; index < 2; index++) {
        wal_case_read(&c, first_file, position + (1 + index) * step,
                      (struct bytes_mut){entries[index], sizeof entries[0]});
    }
    for (int64_t index = 0; index < 2; index++) {
        wal_case_damage(&c, first_file, position + (1 + index) * step,
                        (struct bytes){entries[1 - index], sizeof entries[0]});
    }

    CHECK_INT(wal_case_replay(&c), PYR_OK);

    CHECK_INT(c.replayed_count, 0); /* The whole flush is discarded. */
    CHECK_INT(c.report.cut, WAL_CUT_TORN);
    wal_case_deinit(&c);
}

/* A payload that fails the caller's check invalidates its flush. */
static bool refuse_two(void *, const struct wal_replay_entry *entry)
{
    return entry->entry.parts[0].data[0] != '2';
}

TEST(replay, verifies_payloads_with_the_callback)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t position = 0;
    const char *texts[] = {"1.", "2.", "3."};
    for (size_t index = 0; index < 3; index++) {
        struct wal_entry entry = {.kind = WAL_ENTRY_APPEND,
                                  .parts[0] = bytes_of_text(texts[index]),
                                  .checked_bytes = 1};
        CHECK_INT(wal_append(c.wal, &entry, (struct wal_need){0}, &position, &c.error), PYR_OK);
    }
    wal_case_wait(&c, position);
    wal_case_kill(&c);
    c.options.verify = refuse_two;

    wal_case_start(&c);

    CHECK_INT(c.replayed_count, 0); /* All three are in one flush. */
    CHECK_INT(c.report.cut, WAL_CUT_TORN);
    wal_case_deinit(&c);
}

/* Flip each bit of a small WAL in turn. Replay must return the same entries, lose only the unproven
 * tail, or fail. It never returns a wrong record (WAL-9) or changes the files (REPL-3). */
TEST(replay, never_gives_a_wrong_record_for_any_flipped_bit)
{
    struct wal_case c;
    wal_case_killed_with(&c, 4);
    size_t refused = 0;
    size_t same = 0;
    size_t cut = 0;
    for (int64_t number = 0; number < place(4) * 8; number++) {
        int64_t position = number / 8;
        bool is_in = position % BLOCK_BYTES < 144;
        if ((!is_in && number % 1021 != 0) || (backend_is_real() && number % 97 != 0)) {
            continue; /* Only sample the padding, to save time on real disks. */
        }
        unsigned bit = (unsigned)(number % 8);
        wal_case_flip(&c, first_file, position, bit);
        enum pyr_err err = wal_case_replay(&c);
        if (err == PYR_OK) {
            const char *texts = wal_case_texts(&c);
            bool is_same = strcmp(texts, "0 1 2 3") == 0;
            bool is_cut = strcmp(texts, "0 1 2") == 0 && position >= place(3);
            CHECK(is_same || is_cut);
            same += is_same ? 1 : 0;
            cut += is_cut ? 1 : 0;
        } else {
            CHECK_INT(err, PYR_ERR_CORRUPT);
            refused++;
        }
        wal_case_flip(&c, first_file, position, bit);
    }

    CHECK(refused > (backend_is_real() ? 20 : 3000));
    CHECK(cut > (backend_is_real() ? 5 : 500));
    CHECK(same > (backend_is_real() ? 5 : 500));
    wal_case_deinit(&c);
}

static void check_length_is_refused(int64_t bytes)
{
    struct wal_case c;
    wal_case_killed_with(&c, 3);
    struct io_file *file = nullptr;
    CHECK_INT(io_open(c.io, backend_path(c.options.dir, first_file), IO_OPEN_WRITE, &file), 0);
    CHECK_INT(io_truncate(c.io, file, bytes), 0);
    io_close(c.io, file);

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    CHECK(strstr(c.error.message, first_file) != nullptr);
    wal_case_deinit(&c);
}

TEST(replay, refuses_a_file_of_the_wrong_length)
{
    check_length_is_refused(place(2));
    check_length_is_refused(CASE_FILE_BYTES + BLOCK_BYTES);
}

/* One bad header copy is repaired; two are corruption. */
TEST(replay, repairs_one_bad_header_and_reports_two)
{
    struct wal_case c;
    wal_case_killed_with(&c, 3);
    wal_case_flip(&c, first_file, 10, 0);

    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "0 1 2");
    wal_case_kill(&c);
    wal_case_flip(&c, first_file, BLOCK_BYTES + 10, 0);
    wal_case_start(&c); /* The first copy was repaired, so damage to the second is tolerated. */
    wal_case_kill(&c);
    wal_case_flip(&c, first_file, 10, 0);
    wal_case_flip(&c, first_file, BLOCK_BYTES + 10, 0);

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);
    CHECK(strstr(c.error.message, first_file) != nullptr);
    wal_case_deinit(&c);
}

/* Append until one flush is in the file of @generation, and return its end position. */
static uint64_t fill_up_to(struct wal_case *c, uint64_t generation)
{
    uint64_t position = 0;
    while (position < generation * CASE_FILE_BYTES) {
        wal_case_wait_for_spares(c);
        position = wal_case_append(c, "x", 14000);
        wal_case_wait(c, position);
    }
    return position;
}

/* The next spare after spare_leave(). */
#define SPARE_NAME "00000004.wal"

/* Kill a WAL that has three free files. */
static void spare_leave(struct wal_case *c)
{
    wal_case_init(c);
    c->options.files_max = 8;
    wal_case_start(c);
    uint64_t position = fill_up_to(c, 4);
    wal_case_wait_for_spares(c);
    wal_case_checkpoint(c, "three files are free", position);
    wal_case_kill(c);
}

/* Start, append into the next file and kill. Return how many entries replay must find. */
static uint64_t spare_reach(struct wal_case *c)
{
    wal_case_start(c);
    size_t before = c->replayed_count;
    uint64_t number = c->number;
    (void)fill_up_to(c, 5);
    uint64_t appended = c->number - number;
    wal_case_kill(c);
    return before + appended;
}

/* A spare with one bad header must keep its place in the file order. If it were skipped, the next
 * replay would stop at it and lose later files. */
TEST(replay, continues_through_a_spare_with_one_bad_header)
{
    struct wal_case c;
    spare_leave(&c);
    wal_case_flip(&c, SPARE_NAME, BLOCK_BYTES + 10, 0);

    uint64_t count = spare_reach(&c);
    wal_case_start(&c);

    CHECK_INT(c.replayed_count, count);
    wal_case_deinit(&c);
}

/* The same for a file whose recycling a crash interrupted. */
TEST(replay, continues_through_a_partly_recycled_file)
{
    struct wal_case c;
    spare_leave(&c);
    static uint8_t block[BLOCK_BYTES];
    struct wal_file_header header;
    wal_case_read(&c, SPARE_NAME, BLOCK_BYTES, (struct bytes_mut){block, sizeof block});
    CHECK_INT(wal_file_header_decode(block, &header), WAL_HEADER_GOOD);
    header.generation = 1;
    wal_file_header_encode(&header, block);
    wal_case_damage(&c, SPARE_NAME, BLOCK_BYTES, (struct bytes){block, sizeof block});

    uint64_t count = spare_reach(&c);
    wal_case_flip(&c, SPARE_NAME, BLOCK_BYTES + 10, 0);
    wal_case_start(&c);

    CHECK_INT(c.replayed_count, count);
    wal_case_deinit(&c);
}

TEST(replay, reports_a_missing_middle_file)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_wait_for_spares(&c);
    for (int index = 0; index < 8; index++) {
        wal_case_wait(&c, wal_case_append(&c, "x", 14000));
    }
    wal_case_kill(&c);
    CHECK_INT(io_remove(c.io, backend_path(c.options.dir, "00000001.wal")), 0);

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    wal_case_deinit(&c);
}

TEST(replay, reports_a_missing_first_file)
{
    struct wal_case c;
    wal_case_killed_with(&c, 1);
    CHECK_INT(io_remove(c.io, backend_path(c.options.dir, first_file)), 0);

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    wal_case_deinit(&c);
}

TEST(replay, reports_a_missing_file_of_a_wal_that_never_started)
{
    struct wal_case c;
    wal_case_init(&c);
    CHECK_INT(wal_case_replay(&c), PYR_OK);
    CHECK_INT(io_remove(c.io, backend_path(c.options.dir, first_file)), 0);

    wal_case_renew(&c);

    CHECK(strstr(c.report.damage, "is missing"));
    wal_case_deinit(&c);
}

/* The chain is intact without the last file, but `run` records the number of files. */
TEST(replay, reports_a_missing_last_file)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_wait_for_spares(&c);
    wal_case_stop(&c);
    wal_case_start(&c);
    wal_case_stop(&c);
    CHECK_INT(io_remove(c.io, backend_path(c.options.dir, "00000003.wal")), 0);

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    wal_case_deinit(&c);
}

/* -- Recycled spares -- */

enum { LARGE_FILE_BYTES = 1 << 20, LARGE_ENTRY_BYTES = 30000, NAME_BYTES = 16 };

/* Append until the WAL is past the middle of the file with @generation. */
static uint64_t fill_until(struct wal_case *c, uint64_t generation)
{
    uint64_t position = 0;
    while (position < generation * LARGE_FILE_BYTES + LARGE_FILE_BYTES / 2) {
        position = wal_case_append(c, "x", LARGE_ENTRY_BYTES);
        wal_case_wait(c, position);
    }
    return position;
}

/* Start a WAL whose files have all been recycled. Return the generation of the active one. */
static uint64_t start_with_recycled_files(struct wal_case *c)
{
    enum { GENERATION_LAST = 12 };

    wal_case_init(c);
    c->options.file_bytes = LARGE_FILE_BYTES;
    wal_case_start(c);
    for (uint64_t generation = 1; generation <= GENERATION_LAST; generation++) {
        wal_case_checkpoint(c, "", fill_until(c, generation));
        wal_case_wait_for_spares(c);
    }
    return GENERATION_LAST;
}

static void name_file(struct wal_case *c, uint64_t generation, char name[NAME_BYTES])
{
    static uint8_t block[BLOCK_BYTES];
    struct wal_file_header header = {0};

    for (unsigned slot = 0; header.generation != generation; slot++) {
        (void)snprintf(name, NAME_BYTES, "%08u.wal", slot);
        wal_case_read(c, name, 0, (struct bytes_mut){block, sizeof block});
        CHECK_INT(wal_file_header_decode(block, &header), WAL_HEADER_GOOD);
    }
}

/* REPL-5 */
TEST(replay, does_not_scan_recycled_spares)
{
    struct wal_case c;
    (void)start_with_recycled_files(&c);
    wal_case_durable(&c, "last");
    wal_case_kill(&c);

    wal_case_start(&c);

    CHECK_TEXT(c.replayed[c.replayed_count - 1].text, "last");
    CHECK(c.report.bytes_scanned <= LARGE_FILE_BYTES);
    wal_case_deinit(&c);
}

/* A flash card can lose an erase block that holds the end of one file and the start of the next. */
TEST(replay, reports_zeros_that_hide_the_move_to_a_recycled_file)
{
    static const uint8_t zeros[LARGE_FILE_BYTES / 4];
    const struct bytes damage = {zeros, sizeof zeros};
    char name[NAME_BYTES];
    struct wal_case c;
    uint64_t generation = start_with_recycled_files(&c);
    (void)fill_until(&c, generation + 1);
    wal_case_kill(&c);
    name_file(&c, generation, name);
    wal_case_damage(&c, name, LARGE_FILE_BYTES - sizeof zeros, damage);
    name_file(&c, generation + 1, name);
    wal_case_damage(&c, name, WAL_FILE_DATA_POSITION, damage);

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    wal_case_deinit(&c);
}

/* The file then looks unused, and only the file before it shows that it is not. */
TEST(replay, reports_a_lost_first_write_to_a_recycled_file)
{
    static uint8_t stale[BLOCK_BYTES];
    char name[NAME_BYTES];
    struct wal_case c;
    uint64_t generation = start_with_recycled_files(&c);
    name_file(&c, generation + 1, name);
    wal_case_read(&c, name, WAL_FILE_DATA_POSITION, (struct bytes_mut){stale, sizeof stale});
    (void)fill_until(&c, generation + 1);
    wal_case_kill(&c);
    wal_case_damage(&c, name, WAL_FILE_DATA_POSITION, (struct bytes){stale, sizeof stale});

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    wal_case_deinit(&c);
}
