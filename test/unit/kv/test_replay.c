/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests replaying batches into a map and, for kv_engine_replay, into a table.
 */
#include <stdio.h>

#include "base/prng.h"
#include "kv/engine.h"
#include "kv/replay.h"
#include "lib/io_case.h"
#include "record/compress.h"
#include "unit/kv/kv_case.h"

/* -- Fixture -- */

enum { LOG_BYTES = 256 * 1024 };

/* An in-memory log of batches. */
struct tape {
    struct io *io;
    int64_t offset_end;
    size_t used;
    uint8_t data[LOG_BYTES];
};

static struct tape *make_tape(void)
{
    struct tape *tape = calloc(1, sizeof *tape);
    tape->io = case_io();
    return tape;
}

static void free_tape(struct tape *tape)
{
    io_destroy(tape->io);
    free(tape);
}

static struct bytes tape_bytes(const struct tape *tape)
{
    return (struct bytes){tape->data, tape->used};
}

/* Assign offsets to the batch at the end of the tape, and advance the tape. */
static void add_batch(struct tape *tape, struct bytes_mut batch, int32_t record_count)
{
    batch_set_offset_and_epoch(batch, tape->offset_end, 1);
    tape->offset_end += record_count;
    tape->used += batch.count;
}

static void begin_batch(struct tape *tape, struct builder *builder)
{
    builder_init(builder, (struct bytes_mut){tape->data + tape->used, LOG_BYTES - tape->used});
}

/* Add one record; a @value of NULL is null. */
static void add_record(struct builder *builder, const char *key, const char *value)
{
    struct record record = {.timestamp = 5};
    record.key = key ? bytes_of_text(key) : (struct bytes){0};
    record.value = value ? bytes_of_text(value) : (struct bytes){0};
    CHECK_INT(builder_add(builder, &record, nullptr), PYR_OK);
}

static void add_one(struct tape *tape, const char *key, const char *value)
{
    struct builder builder;
    begin_batch(tape, &builder);
    add_record(&builder, key, value);
    add_batch(tape, builder_seal(&builder, &BATCH_IDENTITY_NONE), 1);
}

static void add_control(struct tape *tape)
{
    struct builder builder;
    begin_batch(tape, &builder);
    CHECK_INT(builder_add_control(&builder, 1, bytes_of_text("x"), 5, nullptr), PYR_OK);
    add_batch(tape, builder_seal(&builder, &BATCH_IDENTITY_NONE), 1);
}

/* Check that @key has @value and @version in @map, or does not exist if @value is NULL. */
static void check_key(const struct kv_map *map, const char *key, const char *value, int64_t version)
{
    struct kv_view view;
    CHECK_INT(kv_map_get(map, bytes_of_text(key), &view), value != nullptr);
    if (value) {
        CHECK(bytes_equal(view.value, bytes_of_text(value)));
        CHECK_INT(view.version, version);
    }
}

/* -- Cases -- */

/* The last record of a key wins. A null value deletes the key, but an empty one does not. */
TEST(kv_replay, applies_puts_and_tombstones)
{
    struct tape *tape = make_tape();
    add_one(tape, "a", "1");
    add_one(tape, "b", "1");
    add_control(tape);
    add_one(tape, "a", "2");
    add_one(tape, "b", nullptr);
    add_one(tape, nullptr, "of no key");
    add_one(tape, "c", "");
    add_control(tape);

    struct kv_map map;
    kv_map_init(&map, tape->io, 1, UINT64_MAX);
    int64_t end = 0;
    CHECK_INT(kv_map_replay(&map, tape_bytes(tape), &end, nullptr), PYR_OK);

    CHECK_INT(end, 8);
    CHECK_INT(map.count, 2);
    check_key(&map, "a", "2", 3);
    check_key(&map, "b", nullptr, 0);
    check_key(&map, "c", "", 6);
    kv_map_clear(&map);
    free_tape(tape);
}

/* Replicas replay the same log in different chunks, and must reach the same state (KV-4). */
TEST(kv_replay, is_independent_of_chunking)
{
    struct tape *tape = make_tape();
    struct prng prng = prng_of(case_seed(7), 0);
    size_t ends[300];
    for (int32_t batch = 0; batch < 300; batch++) {
        struct builder builder;
        begin_batch(tape, &builder);
        int32_t count = (int32_t)prng_between(&prng, 1, 5);
        for (int32_t record = 0; record < count; record++) {
            char key[8];
            (void)snprintf(key, sizeof key, "%d", (int)prng_below(&prng, 50));
            add_record(&builder, key, prng_chance(&prng, 1, 3) ? nullptr : "some value");
        }
        add_batch(tape, builder_seal(&builder, &BATCH_IDENTITY_NONE), count);
        ends[batch] = tape->used;
    }

    struct kv_map at_once;
    struct kv_map pieces;
    kv_map_init(&at_once, tape->io, 1, UINT64_MAX);
    kv_map_init(&pieces, tape->io, 2, UINT64_MAX);
    int64_t end_at_once = 0;
    int64_t end_pieces = 0;
    CHECK_INT(kv_map_replay(&at_once, tape_bytes(tape), &end_at_once, nullptr), PYR_OK);
    for (int32_t first = 0; first < 300;) {
        int32_t last = first + (int32_t)prng_below(&prng, 20);
        last = last < 300 ? last : 299;
        /* Repeat the previous batch, as a read from the middle of a batch would. */
        size_t from = first < 2 ? 0 : ends[first - 2];
        struct bytes piece = {tape->data + from, ends[last] - from};
        CHECK_INT(kv_map_replay(&pieces, piece, &end_pieces, nullptr), PYR_OK);
        first = last + 1;
    }

    CHECK_INT(end_pieces, end_at_once);
    CHECK_INT(pieces.count, at_once.count);
    struct kv_view one;
    struct kv_view other;
    bool has_more = kv_map_seek(&at_once, (struct bytes){0}, &one);
    CHECK(kv_map_seek(&pieces, (struct bytes){0}, &other));
    while (has_more) {
        CHECK(bytes_equal(one.key, other.key));
        CHECK_INT(one.version, other.version);
        has_more = kv_map_next(&at_once, &one);
        CHECK_INT(kv_map_next(&pieces, &other), has_more);
    }
    kv_map_clear(&at_once);
    kv_map_clear(&pieces);
    free_tape(tape);
}

/* KV-4, KV-10. */
TEST(kv_replay, builds_the_same_table_and_map)
{
    struct tape *tape = make_tape();
    struct prng prng = prng_of(case_seed(11), 0);
    for (int32_t batch = 0; batch < 1500; batch++) {
        char key[8];
        (void)snprintf(key, sizeof key, "%d", (int)prng_below(&prng, 200));
        add_one(tape, key, prng_chance(&prng, 1, 3) ? nullptr : "some value");
    }
    struct kv_map map;
    kv_map_init(&map, tape->io, 1, UINT64_MAX);
    const struct kv_table_options options = {.io = tape->io,
                                             .seed = 2,
                                             .bytes_max = 8 << 20,
                                             .is_ordered = true};
    struct kv_table *table = nullptr;
    CHECK_INT(kv_table_create(&options, &table, nullptr), PYR_OK);

    int64_t map_end = 0;
    int64_t table_end = 0;
    CHECK_INT(kv_map_replay(&map, tape_bytes(tape), &map_end, nullptr), PYR_OK);
    struct kv_engine engine = {.table = table};
    CHECK_INT(kv_engine_replay(&engine, tape_bytes(tape), INT64_MAX, &table_end, nullptr), PYR_OK);

    CHECK_INT(table_end, map_end);
    struct kv_reader_slot *seat = kv_table_add_reader(table);
    struct kv_cursor cursor;
    struct kv_view view;
    const struct kv_entry *entry =
        kv_table_seek(table, seat, (struct bytes){0}, KV_SEEK_AT_OR_AFTER, &cursor);
    for (bool is_there = kv_map_seek(&map, (struct bytes){0}, &view); is_there;
         is_there = kv_map_next(&map, &view)) {
        CHECK(entry && bytes_equal(kv_entry_key(entry), view.key));
        CHECK_INT(kv_entry_version(entry), view.version);
        entry = kv_table_step(table, seat, &cursor, false);
    }
    CHECK(!entry);
    kv_table_destroy(table);
    kv_map_clear(&map);
    free_tape(tape);
}

TEST(kv_replay, decompresses_batches)
{
    struct tape *tape = make_tape();
    uint8_t memory[4096];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    char value[1001];
    memset(value, 'v', sizeof value - 1);
    value[sizeof value - 1] = 0;
    add_record(&builder, "a", value);
    add_record(&builder, "b", value);
    size_t bytes = 0;
    uint8_t *workspace = calloc(1, compress_encode_workspace_bytes());
    uint8_t *compressed = tape->data + tape->used;
    bytes = compress_records(BATCH_CODEC_LZ4, builder_records(&builder),
                             (struct bytes_mut){workspace, compress_encode_workspace_bytes()},
                             (struct bytes_mut){compressed + BATCH_HEADER_BYTES, 4096});
    CHECK(bytes > 0);
    struct bytes_mut batch = {compressed, BATCH_HEADER_BYTES + bytes};
    builder_seal_compressed(&builder, &BATCH_IDENTITY_NONE, BATCH_CODEC_LZ4, batch);
    add_batch(tape, batch, 2);

    struct kv_map map;
    kv_map_init(&map, tape->io, 1, UINT64_MAX);
    int64_t end = 0;
    CHECK_INT(kv_map_replay(&map, tape_bytes(tape), &end, nullptr), PYR_OK);

    CHECK_INT(end, 2);
    check_key(&map, "a", value, 0);
    check_key(&map, "b", value, 1);
    free(workspace);
    kv_map_clear(&map);
    free_tape(tape);
}

/* The error gives the offset, and the earlier batches are applied. */
TEST(kv_replay, stops_at_a_corrupt_batch)
{
    struct tape *tape = make_tape();
    add_one(tape, "a", "1");
    add_one(tape, "b", "1");
    tape->data[tape->used - 2] ^= 1;

    struct kv_map map;
    kv_map_init(&map, tape->io, 1, UINT64_MAX);
    int64_t end = 0;
    struct pyr_error error = {0};
    CHECK_INT(kv_map_replay(&map, tape_bytes(tape), &end, &error), PYR_ERR_CORRUPT);

    CHECK_INT(end, 1);
    CHECK(strstr(error.message, "replay failed at offset 1: ") == error.message);
    check_key(&map, "a", "1", 0);
    check_key(&map, "b", nullptr, 0);
    kv_map_clear(&map);
    free_tape(tape);
}

TEST(kv_replay, can_be_retried_after_the_map_was_full)
{
    struct tape *tape = make_tape();
    add_one(tape, "a", "1");
    add_one(tape, "b", "1");
    struct kv_map map;
    kv_map_init(&map, tape->io, 1, 60);
    int64_t end = 0;
    CHECK_INT(kv_map_replay(&map, tape_bytes(tape), &end, nullptr), PYR_ERR_NO_MEMORY);
    int64_t end_full = end;

    map.bytes_max = UINT64_MAX;
    CHECK_INT(kv_map_replay(&map, tape_bytes(tape), &end, nullptr), PYR_OK);

    CHECK(end_full < 2);
    CHECK_INT(end, 2);
    CHECK_INT(map.count, 2);
    kv_map_clear(&map);
    free_tape(tape);
}
