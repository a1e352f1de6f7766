/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how replay passes holes, what summaries say about them, and the renewal of a damaged WAL.
 */
#include "unit/wal/wal_case.h"
#include "wal/dual_copy_file.h"

static const char first_file[] = "00000000.wal";

static int64_t place(int number)
{
    return WAL_FILE_DATA_POSITION + (int64_t)number * BLOCK_BYTES;
}

static void zero_block(struct wal_case *c, int64_t position)
{
    static const uint8_t zeros[BLOCK_BYTES];
    wal_case_damage(c, first_file, position, (struct bytes){zeros, sizeof zeros});
}

static void remove_file(struct wal_case *c, const char *name)
{
    CHECK_INT(io_remove(c->io, backend_path(c->options.dir, name)), 0);
}

/* Make an entry of the log with the id @log durable. */
static void append_to(struct wal_case *c, uint32_t log, const char *text, uint64_t number)
{
    struct wal_entry entry = {.kind = WAL_ENTRY_APPEND,
                              .number = number,
                              .parts = {bytes_of_text(text)},
                              .checked_bytes = (uint32_t)strlen(text),
                              .end.offset = 70};
    uint64_t position = 0;
    memcpy(entry.log.value, &log, sizeof log);
    CHECK_INT(wal_append(c->wal, &entry, (struct wal_need){0}, &position, &c->error), PYR_OK);
}

TEST(holes, are_skipped_and_left_behind)
{
    struct wal_case c;
    struct io_stat stat;
    wal_case_killed_with(&c, 6);
    zero_block(&c, place(1));
    zero_block(&c, place(3));

    wal_case_renew(&c);

    CHECK_TEXT(wal_case_texts(&c), "0 2 (2) 4 (4) 5");
    CHECK_INT(c.report.holes, 2);
    CHECK_INT(c.report.unknown_end, 0);
    CHECK_INT(io_stat(c.io, backend_path(c.options.dir, "00000000.1.damaged"), &stat), 0);
    wal_case_durable(&c, "new");
    wal_case_kill(&c);
    wal_case_start(&c);
    CHECK_TEXT(c.body, "renewed");
    CHECK_TEXT(wal_case_texts(&c), "new");
    wal_case_deinit(&c);
}

/* The flush has three blocks, and each in turn is lost. The first holds its header. */
TEST(holes, cost_only_the_entries_in_the_damaged_block)
{
    static const char *const texts[] = {"b c d (3)", "a c d (3)", "a b d (3)"};
    for (int block = 0; block < 3; block++) {
        struct wal_case c;
        wal_case_init(&c);
        wal_case_start(&c);
        size_t bytes = BLOCK_BYTES - WAL_ENTRY_HEADER_BYTES;
        (void)wal_case_append(&c, "a", bytes - WAL_FLUSH_HEADER_BYTES);
        (void)wal_case_append(&c, "b", bytes);
        wal_case_wait(&c, wal_case_append(&c, "c", 0));
        wal_case_durable(&c, "d");
        wal_case_kill(&c);
        zero_block(&c, place(block));

        wal_case_renew(&c);

        CHECK_TEXT(wal_case_texts(&c), texts[block]);
        wal_case_deinit(&c);
    }
}

/* WAL-11. With too many logs to list them all, a summary describes only the previous flush. */
TEST(holes, are_described_by_a_later_summary)
{
    for (int variant = 0; variant < 4; variant++) {
        bool is_crowded = variant % 2 == 1;
        bool is_wide = variant / 2 == 1;
        struct wal_case c;
        wal_case_init(&c);
        wal_case_start(&c);
        for (uint32_t log = 1; log <= (is_crowded ? 100 : 1); log++) {
            append_to(&c, 100 + log, "", 1);
        }
        wal_case_wait(&c, wal_sync(c.wal));
        wal_case_durable(&c, "0");
        int64_t position = (int64_t)(wal_durable_position(c.wal) % CASE_FILE_BYTES);
        wal_case_durable(&c, "1");
        append_to(&c, 1, "quiet", 7);
        wal_case_wait(&c, wal_sync(c.wal));
        wal_case_durable(&c, "2");
        wal_case_kill(&c);
        zero_block(&c, position + BLOCK_BYTES);
        if (is_wide) {
            zero_block(&c, position);
        }

        wal_case_renew(&c);

        const struct case_replayed *last = &c.replayed[c.replayed_count - 1];
        CHECK_INT(last->kind, WAL_ENTRY_SUMMARY);
        CHECK_INT(last->number, 7);
        CHECK_INT(last->offset, 70);
        CHECK_INT(c.report.unknown_end > 0, is_crowded && is_wide);
        wal_case_deinit(&c);
    }
}

/* The summary is damaged, or a header says that the flush ends before its entry. */
TEST(holes, stay_unknown_without_a_summary)
{
    for (int is_misplaced = 0; is_misplaced <= 1; is_misplaced++) {
        struct wal_case c;
        wal_case_killed_with(&c, 3);
        struct wal_flush_header last = wal_case_read_header(&c, 2);
        zero_block(&c, place(1));
        if (is_misplaced) {
            last.entry_count = 0;
            last.bytes_used = WAL_FLUSH_HEADER_BYTES;
            wal_case_write_header(&c, last);
        } else {
            wal_case_flip(&c, first_file, place(2) + last.bytes_used, 0);
        }

        wal_case_renew(&c);

        CHECK_TEXT(wal_case_texts(&c), is_misplaced ? "0" : "0 2");
        CHECK_INT(c.report.unknown_end, last.position);
        wal_case_deinit(&c);
    }
}

/* If a flush has lost its header, only the next one gives its length. */
TEST(holes, are_not_searched_beyond_their_file)
{
    static const uint32_t lengths[] = {CASE_FILE_BYTES, UINT32_MAX};

    for (size_t row = 0; row < COUNT_OF(lengths); row++) {
        struct wal_case c;
        wal_case_killed_with(&c, 3);
        struct wal_flush_header last = wal_case_read_header(&c, 2);
        last.previous_used = lengths[row];
        wal_case_write_header(&c, last);
        wal_case_flip(&c, first_file, place(1), 0);

        wal_case_renew(&c);

        CHECK_TEXT(wal_case_texts(&c), "0 2 (2)");
        wal_case_deinit(&c);
    }
}

/* Make one flush with an entry for each of @count logs, whose ids start at @first. */
static void flush_logs(struct wal_case *c, uint32_t first, uint32_t count)
{
    for (uint32_t log = first; log < first + count; log++) {
        append_to(c, log, "", log);
    }
    wal_case_wait(c, wal_sync(c->wal));
}

/* WAL-11. A full summary forgets the older flushes. If one flush alone has too many logs, replay
 * must not believe that it knows them all. */
TEST(holes, are_described_only_if_the_summary_had_space_for_their_logs)
{
    enum { FULL = WAL_SUMMARY_LOGS_MAX, FIRST_LOST = 1000 };

    static const struct {
        uint32_t earlier_count;
        uint32_t lost_count;
        bool is_described;
    } table[] = {{FULL, 1, true}, {300, 300, true}, {1, FULL - 1, true}, {1, FULL + 1, false}};

    for (size_t row = 0; row < COUNT_OF(table); row++) {
        struct wal_case c;
        wal_case_init(&c);
        c.options.file_bytes = UINT64_C(4) * CASE_FILE_BYTES;
        wal_case_start(&c);
        flush_logs(&c, 1, table[row].earlier_count);
        int64_t position = (int64_t)(wal_durable_position(c.wal) % c.options.file_bytes);
        flush_logs(&c, FIRST_LOST, table[row].lost_count);
        int64_t end = (int64_t)(wal_durable_position(c.wal) % c.options.file_bytes);
        wal_case_durable(&c, "next");
        wal_case_kill(&c);
        for (; position < end; position += BLOCK_BYTES) {
            zero_block(&c, position);
        }

        wal_case_renew(&c);

        uint32_t listed_count = 0;
        for (size_t index = 0; index < c.replayed_count; index++) {
            listed_count += c.replayed[index].number >= FIRST_LOST;
        }
        CHECK_INT(c.report.unknown_end == 0, table[row].is_described);
        CHECK_INT(listed_count == table[row].lost_count, table[row].is_described);
        wal_case_deinit(&c);
    }
}

TEST(holes, leave_one_copy_of_a_doubled_entry)
{
    for (int block = 0; block < 2; block++) {
        struct wal_case c;
        uint64_t position = 0;
        wal_case_init(&c);
        wal_case_start(&c);
        const struct wal_entry entry = {.kind = WAL_ENTRY_APPEND,
                                        .number = 7,
                                        .is_doubled = true,
                                        .parts = {bytes_of_text("twice")},
                                        .checked_bytes = 5};
        CHECK_INT(wal_append(c.wal, &entry, (struct wal_need){0}, &position, &c.error), PYR_OK);
        wal_case_wait(&c, position);
        wal_case_durable(&c, "next");
        wal_case_kill(&c);
        CHECK_INT(wal_case_replay(&c), PYR_OK);
        CHECK_TEXT(wal_case_texts(&c), "twice next");
        zero_block(&c, place(block));

        wal_case_renew(&c);

        CHECK_TEXT(wal_case_texts(&c), "twice next (7) (0)");
        wal_case_deinit(&c);
    }
}

TEST(holes, return_the_second_copy_of_a_promise)
{
    struct wal_case c;
    uint64_t position = 0;
    wal_case_init(&c);
    wal_case_start(&c);
    const struct wal_entry promise = {.kind = WAL_ENTRY_PROMISE, .epoch = 8, .number = 100};
    CHECK_INT(wal_append(c.wal, &promise, (struct wal_need){0}, &position, &c.error), PYR_OK);
    wal_case_wait(&c, position);
    wal_case_durable(&c, "next");
    wal_case_kill(&c);
    zero_block(&c, place(0));

    wal_case_renew(&c);

    CHECK_INT(c.replayed[0].kind, WAL_ENTRY_PROMISE);
    CHECK_INT(c.replayed[0].epoch, 8);
    wal_case_deinit(&c);
}

TEST(holes, do_not_arise_from_lost_file_headers_or_a_lost_run_number)
{
    struct wal_case c;
    wal_case_killed_with(&c, 2);
    c.options.may_create = false;
    zero_block(&c, 0);
    zero_block(&c, BLOCK_BYTES);
    remove_file(&c, "run");
    remove_file(&c, "run.copy");

    wal_case_renew(&c);

    CHECK_TEXT(wal_case_texts(&c), "0 1");
    CHECK_INT(c.report.holes, 0);
    wal_case_durable(&c, "new");
    wal_case_kill(&c);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "new");
    wal_case_deinit(&c);
}

TEST(holes, do_not_arise_from_a_run_file_of_the_wrong_length)
{
    static alignas(BLOCK_BYTES) uint8_t image[BLOCK_BYTES];
    const struct wal_identity identity = {.storage_id = {1, 2, 3}, .shard = 7};
    struct wal_case c;
    wal_case_killed_with(&c, 2);
    c.options.may_create = false;
    wal_dual_file_seal((struct bytes_mut){image, sizeof image}, WAL_DUAL_FILE_RUN, &identity, 8);
    CHECK_INT(wal_dual_file_write(c.io, c.options.dir, WAL_DUAL_FILE_RUN,
                                  (struct bytes){image, sizeof image}, nullptr),
              PYR_OK);

    wal_case_renew(&c);

    CHECK(strstr(c.report.damage, "/run' is missing or damaged"));
    CHECK_TEXT(wal_case_texts(&c), "0 1");
    CHECK_INT(c.report.holes, 0);
    wal_case_deinit(&c);
}

/* A large entry leaves most of the first file unused. Only then was the second file in use. */
TEST(holes, include_a_missing_file_only_if_it_was_in_use)
{
    for (int is_used = 0; is_used < 2; is_used++) {
        struct wal_case c;
        wal_case_init(&c);
        c.options.file_bytes = 4 * WAL_ROLL_MARK_BYTES;
        wal_case_start(&c);
        wal_case_wait_for_spares(&c);
        wal_case_stop(&c);
        wal_case_start(&c);
        wal_case_wait(&c, wal_case_append(&c, "0", WAL_ROLL_MARK_BYTES));
        wal_case_wait(&c, wal_case_append(&c, "1", is_used ? 3 * WAL_ROLL_MARK_BYTES : 0));
        wal_case_kill(&c);
        remove_file(&c, "00000001.wal");

        wal_case_renew(&c);

        CHECK_TEXT(wal_case_texts(&c), is_used ? "0" : "0 1");
        CHECK_INT(c.report.unknown_end, is_used ? UINT64_MAX : 0);
        wal_case_deinit(&c);
    }
}

TEST(holes, cost_nothing_after_a_final_checkpoint)
{
    for (int is_final = 0; is_final < 2; is_final++) {
        struct wal_case c;
        wal_case_init(&c);
        wal_case_start(&c);
        wal_case_durable(&c, "0");
        wal_set_final_position(c.wal, wal_durable_position(c.wal));
        if (!is_final) {
            wal_case_durable(&c, "1");
        }
        wal_case_checkpoint(&c, "body", wal_durable_position(c.wal));
        wal_case_stop(&c);
        remove_file(&c, first_file);

        wal_case_renew(&c);

        CHECK_INT(c.report.unknown_end, is_final ? 0 : UINT64_MAX);
        wal_case_deinit(&c);
    }
}
