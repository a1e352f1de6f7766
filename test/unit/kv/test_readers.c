/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests lock-free readers against a concurrent writer. A reader must see intact values, never go
 * back in version, and never miss a key that always exists. Memory that is freed too early shows up
 * as a wrong value, or under ThreadSanitizer.
 *
 * Covers kv/reclaim.c, kv/slab.c and kv/queue.c.
 */
#include <pthread.h>

#include "base/endian.h"
#include "base/prng.h"
#include "kv/queue.h"
#include "kv/slab.h"
#include "kv/table.h"
#include "lib/io_case.h"
#include "unit/kv/kv_case.h"

enum { READERS = 3, KEYS = 500, CHANGES = 60000, VALUE_WORDS_MAX = 40, GROUP = 24 };

struct shared {
    struct kv_table *table;
    _Atomic uint64_t iterations; /* Iterations completed by all readers. */
    atomic_bool should_stop;
};

struct reader {
    pthread_t thread;
    struct shared *shared;
    struct kv_reader_slot *slot;
    int64_t versions[KEYS]; /* The newest version seen of each key. */
    const char *error;
};

/* Every word of a value encodes its key and version. Keys below KEYS / 2 are never deleted. */
static uint64_t word_of(uint64_t key, int64_t version)
{
    return key << 32 | (uint64_t)version;
}

/* Validate @entry, and record any error in @reader. */
static void check_entry(struct reader *reader, uint64_t key, const struct kv_entry *entry)
{
    if (!entry) {
        reader->error = key < KEYS / 2 ? "an existing key was not found" : reader->error;
        return;
    }
    int64_t version = kv_entry_version(entry);
    if (version < reader->versions[key]) {
        reader->error = "a version is older than one seen before";
    }
    reader->versions[key] = version;
    struct bytes value = kv_entry_value(entry);
    for (size_t at = 0; at < value.count; at += sizeof(uint64_t)) {
        if (kv_load64(value.data + at) != word_of(key, version)) {
            reader->error = "a value differs from the one written";
        }
    }
}

/* Scan all keys. Each permanent key must appear once, in order (KV-12). */
static void scan(struct reader *reader, bool is_back)
{
    const struct kv_table *table = reader->shared->table;
    struct kv_cursor cursor;
    const struct kv_entry *entry =
        is_back ? kv_table_last(table, reader->slot, &cursor)
                : kv_table_seek(table, reader->slot, (struct bytes){0}, KV_SEEK_AFTER, &cursor);
    uint64_t seen = 0;
    uint64_t last = is_back ? UINT64_MAX : 0;
    for (bool is_first = true; entry && !reader->error; is_first = false) {
        uint64_t key = get_be64(entry->data);
        if (!is_first && (is_back ? key >= last : key <= last)) {
            reader->error = "a scan is out of order";
        }
        last = key;
        seen += key < KEYS / 2;
        if (key < KEYS) {
            check_entry(reader, key, entry);
        }
        entry = kv_table_step(table, reader->slot, &cursor, is_back);
    }
    if (!reader->error && seen != KEYS / 2) {
        reader->error = "a scan missed an existing key";
    }
}

static void *reader_main(void *ctx)
{
    struct reader *reader = ctx;
    struct prng prng = prng_of((uint64_t)(uintptr_t)reader->slot, 1);
    while (!atomic_load(&reader->shared->should_stop) && !reader->error) {
        uint64_t keys[GROUP];
        uint8_t names[GROUP][sizeof(uint64_t)];
        struct bytes wanted[GROUP];
        const struct kv_entry *entries[GROUP];
        for (size_t index = 0; index < GROUP; index++) {
            keys[index] = prng_below(&prng, KEYS);
            put_be64(names[index], keys[index]);
            wanted[index] = (struct bytes){names[index], sizeof names[index]};
            check_entry(reader, keys[index],
                        kv_table_get(reader->shared->table, reader->slot, wanted[index]));
        }
        (void)kv_table_get_many(reader->shared->table, reader->slot, wanted, GROUP, entries);
        for (size_t index = 0; index < GROUP; index++) {
            check_entry(reader, keys[index], entries[index]);
        }
        scan(reader, prng_chance(&prng, 1, 2));
        if (prng_chance(&prng, 1, 8)) {
            kv_table_release(reader->slot);
        }
        (void)atomic_fetch_add(&reader->shared->iterations, 1);
    }
    return nullptr;
}

/* Put or delete a random key at @version. Every 16th change uses a new key, to grow the index. */
static void change_key(struct kv_table *table, struct prng *prng, int64_t version)
{
    uint64_t key = version < KEYS ? (uint64_t)version : prng_below(prng, KEYS);
    key = version >= KEYS && version % 16 == 0 ? (uint64_t)version : key;
    uint64_t value[VALUE_WORDS_MAX];
    size_t words = 1 + prng_below(prng, VALUE_WORDS_MAX);
    for (size_t index = 0; index < words; index++) {
        value[index] = word_of(key, version);
    }
    uint8_t name[sizeof key];
    put_be64(name, key);
    const struct kv_change change = {.key = {name, sizeof name},
                                     .value = {(const uint8_t *)value, words * sizeof value[0]},
                                     .is_deletion = key >= KEYS / 2 && prng_chance(prng, 1, 2)};
    struct kv_entry *entry = nullptr;
    CHECK_INT(kv_table_stage(table, &change, &entry, nullptr), PYR_OK);
    kv_table_confirm(table, entry, version);
    if (version < KEYS || prng_chance(prng, 1, 3)) {
        kv_table_publish(table, version + 1);
        kv_table_prune(table);
    }
}

/* KV-6, KV-7, KV-9. */
TEST(kv_readers, see_intact_values_during_concurrent_writes)
{
    struct io *io = case_io();
    const struct kv_table_options table_options = {.io = io,
                                                   .seed = 3,
                                                   .bytes_max = 64 << 20,
                                                   .is_ordered = true};
    struct shared shared = {.iterations = 0};
    CHECK_INT(kv_table_create(&table_options, &shared.table, nullptr), PYR_OK);
    struct prng prng = prng_of(case_seed(9), 0);
    int64_t version = 0;
    for (; version < KEYS; version++) {
        change_key(shared.table, &prng, version);
    }
    struct reader *readers = calloc(READERS, sizeof *readers);
    for (int index = 0; index < READERS; index++) {
        readers[index].shared = &shared;
        readers[index].slot = kv_table_add_reader(shared.table);
        CHECK_INT(pthread_create(&readers[index].thread, nullptr, reader_main, &readers[index]), 0);
    }

    int64_t changes = (int64_t)case_scale(CHANGES);
    while (version < changes || atomic_load(&shared.iterations) < 100) {
        change_key(shared.table, &prng, version++);
    }
    atomic_store(&shared.should_stop, true);

    for (int index = 0; index < READERS; index++) {
        CHECK_INT(pthread_join(readers[index].thread, nullptr), 0);
        if (readers[index].error) {
            print_error("%s\n", readers[index].error);
        }
        CHECK(!readers[index].error);
        kv_table_remove_reader(shared.table, readers[index].slot);
    }
    free(readers);
    kv_table_destroy(shared.table);
    io_destroy(io);
}

/* -- Several changes to one key in one batch -- */

/* Look up the key with get, get_many or seek, depending on @turn. */
static const struct kv_entry *find_one(const struct reader *reader, int turn)
{
    static const uint8_t key[16] = {1};
    struct bytes wanted = {key, sizeof key};
    struct kv_cursor cursor;
    const struct kv_entry *entry = nullptr;
    if (turn == 0) {
        return kv_table_get(reader->shared->table, reader->slot, wanted);
    }
    if (turn == 1) {
        (void)kv_table_get_many(reader->shared->table, reader->slot, &wanted, 1, &entry);
        return entry;
    }
    return kv_table_seek(reader->shared->table, reader->slot, wanted, KV_SEEK_AT_OR_AFTER, &cursor);
}

static void *single_key_reader_main(void *ctx)
{
    struct reader *reader = ctx;
    for (int turn = 0; !atomic_load(&reader->shared->should_stop) && !reader->error; turn++) {
        const struct kv_entry *entry = find_one(reader, turn % 3);
        if (!entry) {
            reader->error = "a key that always exists was not found";
        } else if (kv_entry_version(entry) % 3 != 2) {
            reader->error = "an intermediate version of a batch was visible";
        }
        (void)atomic_fetch_add(&reader->shared->iterations, 1);
    }
    return nullptr;
}

/* A key that is put, deleted and put again in one batch must always be visible (KV-9, KV-10). */
TEST(kv_readers, never_see_part_of_a_batch)
{
    struct io *io = case_io();
    const struct kv_table_options table_options = {.io = io,
                                                   .seed = 3,
                                                   .bytes_max = 64 << 20,
                                                   .is_ordered = true};
    struct shared shared = {.iterations = 0};
    CHECK_INT(kv_table_create(&table_options, &shared.table, nullptr), PYR_OK);
    struct reader *readers = calloc(READERS, sizeof *readers);
    int64_t rounds = (int64_t)case_scale(CHANGES);
    for (int64_t round = 0; round < rounds || atomic_load(&shared.iterations) < 100; round++) {
        static const uint8_t key[16] = {1};
        struct kv_entry *entries[3];
        for (int64_t index = 0; index < 3; index++) {
            const struct kv_change change = {.key = {key, sizeof key}, .is_deletion = index == 1};
            CHECK_INT(kv_table_stage(shared.table, &change, &entries[index], nullptr), PYR_OK);
        }
        for (int64_t index = 0; index < 3; index++) {
            kv_table_confirm(shared.table, entries[index], 3 * round + index);
        }
        kv_table_publish(shared.table, 3 * round + 3);
        kv_table_prune(shared.table);
        for (int index = 0; index < READERS && round == 0; index++) {
            readers[index].shared = &shared;
            readers[index].slot = kv_table_add_reader(shared.table);
            CHECK_INT(pthread_create(&readers[index].thread, nullptr, single_key_reader_main,
                                     &readers[index]),
                      0);
        }
    }
    atomic_store(&shared.should_stop, true);
    for (int index = 0; index < READERS; index++) {
        CHECK_INT(pthread_join(readers[index].thread, nullptr), 0);
        if (readers[index].error) {
            print_error("%s\n", readers[index].error);
        }
        CHECK(!readers[index].error);
    }
    free(readers);
    kv_table_destroy(shared.table);
    io_destroy(io);
}

TEST(kv_readers, slots_are_limited_and_reusable)
{
    struct io *io = case_io();
    const struct kv_table_options table_options = {.io = io, .seed = 3, .bytes_max = 1 << 20};
    struct kv_table *table = nullptr;
    CHECK_INT(kv_table_create(&table_options, &table, nullptr), PYR_OK);
    struct kv_reader_slot *slots[KV_READERS_MAX];
    for (int index = 0; index < KV_READERS_MAX; index++) {
        slots[index] = kv_table_add_reader(table);
        CHECK(slots[index]);
    }

    CHECK(!kv_table_add_reader(table));
    kv_table_remove_reader(table, slots[100]);
    CHECK(kv_table_add_reader(table) == slots[100]);
    kv_table_destroy(table);
    io_destroy(io);
}

/* Objects are aligned and do not overlap, and freed slabs serve other size classes (KV-5). */
TEST(kv_pool, reuses_freed_memory)
{
    enum { OBJECTS = 4000, ROUNDS = 5 };

    struct io *io = case_io();
    struct kv_pool pool;
    kv_pool_init(&pool, io, (uint64_t)8 << 20);
    uint8_t **objects = calloc(OBJECTS, sizeof *objects);
    uint64_t bytes_first = 0;
    for (uint64_t round = 0; round < ROUNDS; round++) {
        size_t bytes = 1000 >> round;
        for (size_t index = 0; index < OBJECTS; index++) {
            objects[index] = kv_pool_alloc(&pool, bytes, false);
            CHECK(objects[index] && (uintptr_t)objects[index] % 16 == 0);
            memset(objects[index], (int)(index % 251), bytes);
        }
        for (size_t index = 0; index < OBJECTS; index++) {
            CHECK_INT(objects[index][0], index % 251);
            CHECK_INT(objects[index][bytes - 1], index % 251);
            kv_pool_free(&pool, objects[index]);
        }
        bytes_first = round == 0 ? pool.bytes : bytes_first;
        CHECK_INT(pool.bytes, bytes_first);
    }
    void *large = kv_pool_alloc(&pool, 1 << 20, false);
    CHECK(large);
    CHECK(!kv_pool_alloc(&pool, 4 << 20, false));
    kv_pool_free(&pool, large);
    CHECK_INT(pool.bytes, bytes_first);
    free(objects);
    kv_pool_deinit(&pool);
    io_destroy(io);
}

/* Prefaulted memory is used first, and never exceeds the limit (KV-5). */
TEST(kv_pool, uses_prefaulted_memory)
{
    struct io *io = case_io();
    struct kv_pool pool;
    kv_pool_init(&pool, io, (uint64_t)9 << 20);
    CHECK(kv_pool_alloc(&pool, 100, false));
    kv_pool_prefault(&pool, (uint64_t)3 << 20);
    uint64_t bytes = pool.bytes;
    CHECK_INT(bytes, ((uint64_t)4 << 20) + KV_UNIT_BYTES);
    for (int index = 0; index < 4000; index++) {
        CHECK(kv_pool_alloc(&pool, 1000, false));
    }
    CHECK_INT(pool.bytes, bytes);
    kv_pool_prefault(&pool, UINT64_MAX);
    CHECK_INT(pool.bytes, ((uint64_t)8 << 20) + KV_UNIT_BYTES);
    kv_pool_prefault(&pool, 1);
    CHECK_INT(pool.bytes, ((uint64_t)8 << 20) + KV_UNIT_BYTES);
    kv_pool_deinit(&pool);
    io_destroy(io);
}

/* A large write reserves once per change. If reserving walked the spare blocks, this test would
 * time out. */
TEST(kv_queue, reserves_in_constant_time)
{
    enum { ROWS = 2000000 };

    struct io *io = case_io();
    struct kv_pool pool;
    kv_pool_init(&pool, io, (uint64_t)64 << 20);
    struct kv_queue queue = {.pool = &pool};
    CHECK(kv_queue_reserve(&queue, ROWS));
    uint64_t bytes = pool.bytes;
    for (uint32_t row = 0; row < ROWS; row++) {
        CHECK(kv_queue_reserve(&queue, ROWS - row));
        kv_queue_push(&queue, io, row);
    }
    CHECK_INT(pool.bytes, bytes);
    for (int64_t row = 0; row < ROWS; row++) {
        CHECK_INT(kv_queue_first(&queue)->number, row);
        kv_queue_pop(&queue);
    }
    CHECK(!kv_queue_first(&queue));
    kv_pool_deinit(&pool);
    io_destroy(io);
}
