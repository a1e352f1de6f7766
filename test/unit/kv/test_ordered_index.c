/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the B+ tree with enough keys for several levels: seeks, cursor steps, and freeing of empty
 * leaves.
 */
#include <inttypes.h>

#include "base/endian.h"
#include "base/prng.h"
#include "kv/table.h"
#include "lib/io_case.h"

enum { KEYS = 20000, KEY_HEAD = 0x6b65793a };

static struct kv_table *make_table(struct io *io)
{
    const struct kv_table_options options = {.io = io,
                                             .seed = 7,
                                             .bytes_max = (uint64_t)64 << 20,
                                             .is_ordered = true};
    struct kv_table *table = nullptr;
    CHECK_INT(kv_table_create(&options, &table, nullptr), PYR_OK);
    return table;
}

/* Encode @number so that keys sort in numeric order. */
static struct bytes key_of(int64_t number, uint8_t data[12])
{
    put_be32(data, KEY_HEAD);
    put_be64(data + 4, (uint64_t)number);
    return (struct bytes){data, 12};
}

static int64_t number_of(const struct kv_entry *entry)
{
    return entry ? (int64_t)get_be64(entry->data + 4) : -1;
}

/* Put or delete the key of @number as record @version. */
static void change(struct kv_table *table, int64_t number, bool is_deletion, int64_t version)
{
    uint8_t data[12];
    const struct kv_change change = {.key = key_of(number, data), .is_deletion = is_deletion};
    struct kv_entry *entry = nullptr;
    CHECK_INT(kv_table_stage(table, &change, &entry, nullptr), PYR_OK);
    kv_table_confirm(table, entry, version);
    kv_table_publish(table, version + 1);
    kv_table_prune(table);
}

/* Return the nearest existing number on the given @side of @number, or -1. */
static int64_t nearest(const bool *exists, int64_t number, enum kv_seek_mode side)
{
    int64_t step = side == KV_SEEK_BEFORE ? -1 : 1;
    number += side == KV_SEEK_AT_OR_AFTER ? 0 : step;
    while (number >= 0 && number < KEYS && !exists[number]) {
        number += step;
    }
    return number < KEYS ? number : -1;
}

/* Check all three seek modes at random keys, and some steps from there. */
static void check_around(struct kv_table *table,
                         struct kv_reader_slot *seat,
                         const bool *exists,
                         struct prng *prng)
{
    for (int probe = 0; probe < 20; probe++) {
        int64_t number = (int64_t)prng_below(prng, KEYS);
        uint8_t data[12];
        struct bytes key = key_of(number, data);
        struct kv_cursor cursor;
        for (int side = KV_SEEK_AT_OR_AFTER; side <= KV_SEEK_BEFORE; side++) {
            const struct kv_entry *entry =
                kv_table_seek(table, seat, key, (enum kv_seek_mode)side, &cursor);
            CHECK_INT(number_of(entry), nearest(exists, number, (enum kv_seek_mode)side));
        }
        int64_t at = number_of(kv_table_seek(table, seat, key, KV_SEEK_AFTER, &cursor));
        for (int step = 0; step < 100 && at >= 0; step++) {
            bool is_back = prng_chance(prng, 1, 3);
            int64_t wanted = nearest(exists, at, is_back ? KV_SEEK_BEFORE : KV_SEEK_AFTER);
            at = number_of(kv_table_step(table, seat, &cursor, is_back));
            CHECK_INT(at, wanted);
        }
    }
}

/* Keys are inserted and deleted both sequentially and at random (KV-11). */
TEST(kv_order, seeks_to_the_nearest_key)
{
    struct io *io = case_io();
    struct kv_table *table = make_table(io);
    struct kv_reader_slot *seat = kv_table_add_reader(table);
    bool *exists = calloc(KEYS, sizeof *exists);
    struct prng prng = prng_of(case_seed(3), 0);
    int64_t version = 0;
    for (uint64_t round = 0; round < case_scale(60); round++) {
        bool is_deletion = prng_chance(&prng, 2, 5);
        bool is_run = prng_chance(&prng, 1, 2);
        int64_t first = (int64_t)prng_below(&prng, KEYS);
        for (int64_t index = 0; index < 3000; index++) {
            int64_t number = is_run ? (first + index) % KEYS : (int64_t)prng_below(&prng, KEYS);
            change(table, number, is_deletion, version++);
            exists[number] = !is_deletion;
        }
        check_around(table, seat, exists, &prng);
    }
    free(exists);
    kv_table_destroy(table);
    io_destroy(io);
}

/* KV-12. */
TEST(kv_order, cursor_sees_writes_made_after_the_seek)
{
    struct io *io = case_io();
    struct kv_table *table = make_table(io);
    struct kv_reader_slot *seat = kv_table_add_reader(table);
    change(table, 10, false, 0);
    change(table, 20, false, 1);
    uint8_t data[12];
    struct kv_cursor cursor;
    CHECK(kv_table_seek(table, seat, key_of(10, data), KV_SEEK_AT_OR_AFTER, &cursor));

    change(table, 15, false, 2);
    CHECK_INT(number_of(kv_table_step(table, seat, &cursor, false)), 15);
    change(table, 15, true, 3);
    change(table, 12, false, 4);
    CHECK_INT(number_of(kv_table_step(table, seat, &cursor, true)), 12);
    change(table, 20, true, 5);
    CHECK(!kv_table_step(table, seat, &cursor, false));
    kv_table_destroy(table);
    io_destroy(io);
}

/* The table is used as a queue. Empty leaves must be freed, or the tree would grow forever. */
TEST(kv_order, frees_empty_leaves)
{
    enum { WINDOW = 1000, ROUNDS = 100000 };

    struct io *io = case_io();
    struct kv_table *table = make_table(io);
    struct kv_reader_slot *seat = kv_table_add_reader(table);
    int64_t version = 0;
    struct kv_table_stat early = {0};
    struct kv_table_stat late;
    for (int64_t number = 0; number < ROUNDS; number++) {
        change(table, number, false, version++);
        if (number >= WINDOW) {
            change(table, number - WINDOW, true, version++);
        }
        if (number == ROUNDS / 10) {
            kv_table_stat(table, &early);
        }
    }
    kv_table_stat(table, &late);
    struct kv_cursor cursor;
    CHECK_INT(number_of(kv_table_last(table, seat, &cursor)), ROUNDS - 1);
    const struct kv_entry *first =
        kv_table_seek(table, seat, (struct bytes){0}, KV_SEEK_AFTER, &cursor);
    CHECK_INT(number_of(first), ROUNDS - WINDOW);
    CHECK_INT(late.keys, WINDOW);
    CHECK(late.bytes <= early.bytes + (128 << 10));
    kv_table_destroy(table);
    io_destroy(io);
}
