/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests offline inspection of a damaged WAL.
 */
#include <stdio.h>

#include "unit/wal/wal_case.h"
#include "wal/inspect.h"

static const char first_file[] = "00000000.wal";

static int64_t place(int number)
{
    return WAL_FILE_DATA_POSITION + (int64_t)number * BLOCK_BYTES;
}

/* What an inspection found. */
struct findings {
    enum pyr_err err;
    int flushes;
    int entries;
    int lost_flushes;
    int lost_entries;
    int64_t lost_first; /* Offset of the first intact entry past the end; -1 if none. */
    struct wal_inspect_end end;
};

/* Inspect the WAL of @c. */
static struct findings look(struct wal_case *c)
{
    struct findings found = {.lost_first = -1};
    struct wal_inspect *inspect = nullptr;
    found.err =
        wal_inspect_open(c->io, c->options.dir, c->options.dir, nullptr, &inspect, &c->error);
    if (found.err != PYR_OK) {
        return found;
    }
    const struct wal_flush_header *header = nullptr;
    struct wal_inspect_entry entry;
    do {
        found.err = wal_inspect_flush(inspect, &header, &c->error);
        found.flushes += header ? 1 : 0;
        while (header && wal_inspect_entry(inspect, &entry)) {
            found.entries++;
        }
    } while (header);
    wal_inspect_end(inspect, &found.end);
    do {
        CHECK_INT(wal_inspect_next_lost(inspect, &header, &c->error), PYR_OK);
        found.lost_flushes += header ? 1 : 0;
        while (header && wal_inspect_entry(inspect, &entry)) {
            found.lost_first = found.lost_first < 0 ? entry.entry.offset : found.lost_first;
            found.lost_entries++;
        }
    } while (header);
    wal_inspect_close(inspect);
    return found;
}

TEST(inspect, leaves_an_intact_wal_unchanged)
{
    struct wal_case c;
    wal_case_killed_with(&c, 3);

    struct findings found = look(&c);

    CHECK_INT(found.err, PYR_OK);
    CHECK_INT(found.entries, 3);
    CHECK_INT(found.lost_flushes, 0);
    CHECK(!found.end.is_corrupt);
    CHECK_INT(found.end.in_file, place(3));
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "0 1 2");
    CHECK_INT(c.report.flushes, 3);
    wal_case_deinit(&c);
}

TEST(inspect, describes_wal_and_files)
{
    struct wal_case c;
    wal_case_killed_with(&c, 1);
    struct wal_inspect *inspect = nullptr;
    CHECK_INT(wal_inspect_open(c.io, c.options.dir, c.options.dir, nullptr, &inspect, &c.error),
              PYR_OK);

    struct wal_inspect_info info;
    wal_inspect_info(inspect, &info);
    struct wal_inspect_file file;
    CHECK(wal_inspect_file(inspect, 0, &file));

    CHECK_INT(info.shard, 7);
    CHECK_INT(info.storage_id[1], 2);
    CHECK_INT(info.run, 1);
    CHECK_INT(info.files, 4);
    CHECK_INT(file.generation, 1);
    CHECK(file.is_needed);
    CHECK(!wal_inspect_file(inspect, info.files, &file));
    wal_inspect_close(inspect);
    wal_case_deinit(&c);
}

TEST(inspect, lists_the_entries_past_a_hole)
{
    struct wal_case c;
    wal_case_killed_with(&c, 5);
    wal_case_flip(&c, first_file, place(2) + WAL_FLUSH_HEADER_BYTES + 64, 0);

    struct findings found = look(&c);

    CHECK_INT(found.err, PYR_ERR_CORRUPT);
    CHECK_INT(found.entries, 2);
    CHECK(found.end.is_corrupt);
    CHECK_INT(found.end.in_file, place(2));
    CHECK_INT(found.lost_flushes, 3);
    CHECK_INT(found.lost_entries, 2); /* Flush 2 is unreadable, so the first entry found is 3. */
    CHECK_INT(found.lost_first, 3);
    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT); /* INSP-1 */
    wal_case_deinit(&c);
}

TEST(inspect, reports_a_damaged_spare)
{
    struct wal_case c;
    wal_case_killed_with(&c, 2);
    wal_case_flip(&c, "00000001.wal", 10, 0);
    wal_case_flip(&c, "00000001.wal", BLOCK_BYTES + 10, 0);

    struct findings found = look(&c);

    CHECK(found.end.is_corrupt);
    CHECK(strstr(found.end.reason, "00000001.wal'") != nullptr);
    wal_case_deinit(&c);
}

TEST(inspect, reports_a_missing_spare_or_run_file)
{
    static const struct {
        const char *names[2];
        const char *reason;
    } table[] = {{{"00000002.wal", "00000003.wal"}, "WAL files are missing"},
                 {{"run", "run.copy"}, "/run' is missing"}};

    for (size_t row = 0; row < COUNT_OF(table); row++) {
        struct wal_case c;
        wal_case_killed_with(&c, 2);
        CHECK_INT(io_remove(c.io, backend_path(c.options.dir, table[row].names[0])), 0);
        CHECK_INT(io_remove(c.io, backend_path(c.options.dir, table[row].names[1])), 0);

        struct findings found = look(&c);

        CHECK_INT(found.entries, 2);
        CHECK(found.end.is_corrupt && strstr(found.end.reason, table[row].reason));
        wal_case_deinit(&c);
    }
}

/* The second header of a file belongs to a WAL with larger files. */
TEST(inspect, reads_nothing_from_a_file_whose_headers_disagree)
{
    static uint8_t block[BLOCK_BYTES];
    const struct wal_file_header header = {{{1, 2, 3}, 7, 128 << 10}, 0, 1, 128 << 10};
    wal_file_header_encode(&header, block);

    for (uint32_t slot = 0; slot < 2; slot++) {
        struct wal_case c;
        struct wal_inspect *inspect = nullptr;
        struct wal_inspect_file file;
        wal_case_killed_with(&c, 2);
        wal_case_damage(&c, slot == 0 ? first_file : "00000001.wal", BLOCK_BYTES,
                        (struct bytes){block, sizeof block});

        struct findings found = look(&c);

        CHECK(found.end.is_corrupt);
        CHECK_INT(found.entries + found.lost_entries, slot == 0 ? 0 : 2);
        CHECK_INT(wal_inspect_open(c.io, c.options.dir, c.options.dir, nullptr, &inspect, nullptr),
                  PYR_OK);
        for (uint32_t index = 0; wal_inspect_file(inspect, index, &file); index++) {
            CHECK_INT(file.generation == 0, file.slot == slot);
        }
        wal_inspect_close(inspect);
        wal_case_deinit(&c);
    }
}

/* The last flush is left over from an earlier run, or is longer than its file, which has shrunk. */
TEST(inspect, lists_no_entries_of_an_outdated_flush)
{
    for (int is_leftover = 0; is_leftover <= 1; is_leftover++) {
        struct wal_case c;
        wal_case_init(&c);
        c.options.file_bytes = MIB;
        c.options.file_bytes_initial = MIB / 4;
        wal_case_start(&c);
        wal_case_durable(&c, "0");
        wal_case_durable(&c, "1");
        wal_case_kill(&c);
        struct wal_flush_header last = wal_case_read_header(&c, 1);
        last.run = is_leftover ? 0 : 1;
        last.bytes = is_leftover ? BLOCK_BYTES : MIB / 2;
        wal_case_write_header(&c, last);

        struct findings found = look(&c);

        CHECK_INT(found.entries, 1);
        CHECK_INT(found.lost_flushes, is_leftover ? 0 : 1);
        CHECK_INT(found.lost_entries, 0);
        wal_case_deinit(&c);
    }
}

/* Each row changes the headers of a spare, as if an operator had copied another file over it. */
TEST(inspect, reads_past_a_misplaced_file_unless_it_is_foreign)
{
    static const struct {
        struct wal_identity identity;
        uint64_t generation;
        enum pyr_err err;
        const char *message;
    } table[] = {
        {{{9}, 7, CASE_FILE_BYTES}, 2, PYR_ERR_FOREIGN, "another data directory"},
        {{{1, 2, 3}, 8, CASE_FILE_BYTES}, 2, PYR_ERR_FOREIGN, "or shard"},
        {{{1, 2, 3}, 7, 128 << 10}, 2, PYR_ERR_CORRUPT, "file size"},
        {{{1, 2, 3}, 7, CASE_FILE_BYTES}, 1, PYR_ERR_CORRUPT, "same generation"},
    };

    for (size_t row = 0; row < COUNT_OF(table); row++) {
        const struct wal_file_header header = {.identity = table[row].identity,
                                               .slot = 1,
                                               .generation = table[row].generation,
                                               .bytes = CASE_FILE_BYTES};
        uint8_t block[BLOCK_BYTES];
        struct wal_case c;
        wal_case_killed_with(&c, 2);
        wal_file_header_encode(&header, block);
        wal_case_damage(&c, "00000001.wal", 0, (struct bytes){block, sizeof block});
        wal_case_damage(&c, "00000001.wal", BLOCK_BYTES, (struct bytes){block, sizeof block});

        struct findings found = look(&c);

        bool is_foreign = table[row].err == PYR_ERR_FOREIGN;
        CHECK_INT(found.err, is_foreign ? PYR_ERR_FOREIGN : PYR_OK);
        CHECK_INT(found.entries, is_foreign ? 0 : 2);
        CHECK(is_foreign || found.end.is_corrupt);
        CHECK_INT(wal_case_open(&c), table[row].err);
        CHECK(strstr(c.error.message, table[row].message));
        CHECK(strstr(c.error.message, "00000001.wal"));
        wal_case_deinit(&c);
    }
}

TEST(inspect, reports_a_file_that_is_a_copy_of_the_first)
{
    static uint8_t headers[WAL_FILE_DATA_POSITION];
    struct wal_case c;
    wal_case_killed_with(&c, 2);
    wal_case_read(&c, first_file, 0, (struct bytes_mut){headers, sizeof headers});

    wal_case_damage(&c, "00000003.wal", 0, (struct bytes){headers, sizeof headers});

    CHECK(strstr(look(&c).end.reason, "same generation"));
    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);
    wal_case_deinit(&c);
}

/* Encode the only entry of the second flush again, with a valid checksum. @payload must have 1 to 8
 * bytes, so that the entry keeps its size. */
static void rewrite_entry(struct wal_case *c,
                          enum wal_entry_kind kind,
                          uint8_t flags,
                          struct bytes payload)
{
    const struct wal_identity identity = {{1, 2, 3}, 7, CASE_FILE_BYTES};
    uint8_t before[BLOCK_BYTES];
    uint8_t after[BLOCK_BYTES];
    struct wal_flush_header header;
    struct wal_entry_view view;

    wal_case_read(c, first_file, place(1), (struct bytes_mut){before, sizeof before});
    CHECK(
        wal_flush_header_decode(&identity, CASE_FILE_BYTES + (uint64_t)place(1), before, &header));
    const uint64_t seed = wal_entry_seed(
        &identity, &(struct wal_flush_location){header.position, header.run, header.sequence});
    CHECK(wal_entry_decode((struct bytes){before, sizeof before}, WAL_FLUSH_HEADER_BYTES, seed,
                           &view));
    memcpy(after, before, sizeof after);
    view.entry.kind = kind;
    view.entry.parts[0] = payload;
    view.entry.checked_bytes = (uint32_t)payload.count;
    wal_entry_encode(&view.entry, flags, seed, after, WAL_FLUSH_HEADER_BYTES);
    wal_case_damage(c, first_file, place(1), (struct bytes){after, sizeof after});
}

TEST(inspect, ends_at_an_entry_of_an_unknown_kind)
{
    struct wal_case c;
    wal_case_killed_with(&c, 3);
    rewrite_entry(&c, (enum wal_entry_kind)0, 0, bytes_of_text("1"));

    struct findings found = look(&c);

    CHECK_INT(found.err, PYR_ERR_CORRUPT);
    CHECK_INT(found.entries, 1);
    CHECK_INT(wal_case_replay(&c), PYR_ERR_CORRUPT);
    wal_case_deinit(&c);
}

TEST(inspect, lists_an_entry_that_replay_cannot_decompress)
{
    /* The size of the batch is too small, too large, or right but followed by garbage. */
    static const uint8_t payloads[][6] = {{6}, {0, 0, 0, 0x7f}, {100, 0, 0, 0, 0xff, 0xff}};

    for (size_t row = 0; row < COUNT_OF(payloads); row++) {
        struct wal_case c;
        wal_case_killed_with(&c, 3);
        rewrite_entry(&c, WAL_ENTRY_APPEND, WAL_ENTRY_COMPRESSED,
                      (struct bytes){payloads[row], sizeof payloads[row]});

        CHECK_INT(look(&c).entries, 3);

        CHECK_INT(wal_case_replay(&c), PYR_ERR_CORRUPT);
        CHECK(strstr(c.error.message, "cannot be decompressed"));
        wal_case_deinit(&c);
    }
}

TEST(inspect, refuses_without_a_checkpoint)
{
    struct wal_case c;
    wal_case_killed_with(&c, 2);
    wal_case_flip(&c, "checkpoint", 50, 0);
    wal_case_flip(&c, "checkpoint.copy", 50, 0);

    struct findings found = look(&c);

    CHECK_INT(found.err, PYR_ERR_CORRUPT);
    CHECK(strstr(c.error.message, "checkpoint") != nullptr);
    CHECK_INT(io_remove(c.io, backend_path(c.options.dir, "checkpoint")), 0);
    CHECK_INT(io_remove(c.io, backend_path(c.options.dir, "checkpoint.copy")), 0);
    found = look(&c);
    CHECK_INT(found.err, PYR_ERR_CORRUPT);
    CHECK(strstr(c.error.message, "/checkpoint' is missing") != nullptr);
    wal_case_deinit(&c);
}

TEST(inspect, the_repeats_of_the_largest_promises_fit_the_space_that_is_kept_for_them)
{
    static const uint8_t payload[WAL_STATE_PAYLOAD_BYTES_MAX];
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t position = 0;
    for (uint64_t number = 1; number <= WAL_STATE_ENTRIES_MAX; number++) {
        const struct wal_entry promise = {.kind = WAL_ENTRY_PROMISE,
                                          .number = number,
                                          .parts = {{payload, sizeof payload}}};
        CHECK_INT(wal_append(c.wal, &promise, (struct wal_need){0}, &position, &c.error), PYR_OK);
    }
    wal_case_wait(&c, position);
    wal_case_kill(&c);

    CHECK_INT(wal_case_replay(&c), PYR_OK);
    CHECK_INT(c.replayed_count, WAL_STATE_ENTRIES_MAX);
    wal_case_deinit(&c);
}

/* The next flush repeats promised epochs and truncations, so that replay can recover them. Replay
 * returns each only once. */
TEST(inspect, finds_promises_and_truncations_repeated)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t position = 0;
    struct wal_entry promise = {.kind = WAL_ENTRY_PROMISE, .epoch = 8, .number = 100};
    struct wal_entry cut = {.kind = WAL_ENTRY_TRUNCATE, .offset = 55, .number = 101};
    cut.parts[0] = bytes_of_text("why");
    CHECK_INT(wal_append(c.wal, &promise, (struct wal_need){0}, &position, &c.error), PYR_OK);
    CHECK_INT(wal_append(c.wal, &cut, (struct wal_need){0}, &position, &c.error), PYR_OK);
    wal_case_wait(&c, position);
    wal_case_durable(&c, "next");
    wal_case_durable(&c, "later");
    wal_case_kill(&c);

    CHECK_INT(wal_case_replay(&c), PYR_OK);
    CHECK_INT(c.replayed_count, 4);
    wal_case_flip(&c, first_file, place(0) + 80, 0);
    struct wal_inspect *inspect = nullptr;
    CHECK_INT(wal_inspect_open(c.io, c.options.dir, c.options.dir, nullptr, &inspect, &c.error),
              PYR_OK);
    const struct wal_flush_header *header = nullptr;
    CHECK_INT(wal_inspect_flush(inspect, &header, &c.error), PYR_ERR_CORRUPT);
    struct wal_inspect_entry entries[4];
    int count = 0;
    do {
        CHECK_INT(wal_inspect_next_lost(inspect, &header, &c.error), PYR_OK);
        while (header && count < 4 && wal_inspect_entry(inspect, &entries[count])) {
            count++;
        }
    } while (header && count < 4);

    CHECK_INT(count, 4); /* Two repeats and "next"; the following flush has only "later". */
    CHECK(entries[0].is_repeat);
    CHECK_INT(entries[0].entry.kind, WAL_ENTRY_PROMISE);
    CHECK_INT(entries[0].entry.epoch, 8);
    CHECK_INT(entries[0].entry.number, 100);
    CHECK(entries[1].is_repeat);
    CHECK_INT(entries[1].entry.offset, 55);
    CHECK_INT(entries[1].entry.parts[0].count, 3);
    CHECK(!entries[2].is_repeat);
    CHECK(!entries[3].is_repeat);
    wal_inspect_close(inspect);
    wal_case_deinit(&c);
}

TEST(inspect, rewinds_to_the_entries_of_freed_and_recycled_files)
{
    enum { ENTRIES = 4 };
    struct wal_case c;
    struct wal_counters counters;
    uint64_t position = 0;
    wal_case_init(&c);
    c.options.files_max = ENTRIES;
    wal_case_start(&c);
    for (int count = 0; count < ENTRIES; count++) { /* Each takes a file. */
        position = wal_case_append(&c, "old", CASE_FILE_BYTES / 2);
        wal_case_wait(&c, position);
    }
    wal_case_checkpoint(&c, "body", position);
    wal_case_wait_for_spares(&c);
    wal_counters(c.wal, &counters);
    CHECK(counters.files_recycled > 0);
    wal_case_stop(&c);
    struct wal_inspect *inspect = nullptr;
    CHECK_INT(wal_inspect_open(c.io, c.options.dir, c.options.dir, nullptr, &inspect, nullptr),
              PYR_OK);

    wal_inspect_rewind(inspect);

    const struct wal_flush_header *header = nullptr;
    int append_count = 0;
    while (wal_inspect_next_lost(inspect, &header, nullptr) == PYR_OK && header) {
        for (struct wal_inspect_entry found; wal_inspect_entry(inspect, &found);) {
            append_count += found.entry.kind == WAL_ENTRY_APPEND;
        }
    }
    CHECK_INT(append_count, ENTRIES);
    wal_inspect_close(inspect);
    wal_case_deinit(&c);
}
