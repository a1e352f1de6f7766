/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the memory of an engine follows its live data, while another thread reads.
 *
 * Covers kv/defragment.c, and the shrinking of kv/slab.c, kv/cache_pages.c and both indexes.
 */
#include <pthread.h>

#include "base/endian.h"
#include "base/prng.h"
#include "kv/engine.h"
#include "lib/io_case.h"

enum {
    KEY_BYTES = 16,
    KEPT_EVERY = 20,
    PRIME = 1000003, /* Multiplying by it visits all key numbers in a scattered order. */
};

struct fixture {
    struct io *io;
    struct kv_engine engine;
    int64_t version;
    uint64_t key_count;
    atomic_bool should_stop;
    const char *error; /* What the reader has seen go wrong. */
};

static void setup(struct fixture *fixture, struct kv_table_options options, size_t index_count)
{
    static const struct pyr_kv_index index = {.name = "i", .kind = PYR_KV_INDEX_BYTES, .bytes = 8};

    *fixture = (struct fixture){.io = case_io()};
    options.io = fixture->io;
    options.seed = case_seed(5);
    CHECK_INT(kv_engine_init(&fixture->engine, &options, &index, index_count, nullptr), PYR_OK);
}

static void teardown(struct fixture *fixture)
{
    kv_engine_deinit(&fixture->engine);
    io_destroy(fixture->io);
}

static struct bytes key_of(uint64_t number, uint8_t key[KEY_BYTES])
{
    put_be64(key, number * UINT64_C(0x9e3779b97f4a7c15));
    put_be64(key + sizeof number, number);
    return (struct bytes){key, KEY_BYTES};
}

/* Set the key @number to a value of @bytes that starts with that number, or delete it if @bytes is
 * 0. Like a host, try once more if the table is full. */
static bool write_key(struct fixture *fixture, uint64_t number, size_t bytes)
{
    static uint8_t value[20000];
    uint8_t key[KEY_BYTES];
    put_be64(value, number);
    const struct kv_change change = {.key = key_of(number, key),
                                     .value = {value, bytes},
                                     .is_deletion = bytes == 0};
    for (int attempt = 0; attempt < 2; attempt++) {
        kv_engine_prune(&fixture->engine);
        if (kv_engine_apply_change(&fixture->engine, &change, fixture->version, nullptr) ==
            PYR_OK) {
            kv_engine_publish(&fixture->engine, ++fixture->version);
            return true;
        }
    }
    return false;
}

/* Add keys with values of @bytes until the table is full, and return how many it took. */
static uint64_t fill(struct fixture *fixture, size_t bytes)
{
    uint64_t first = fixture->key_count;
    while (write_key(fixture, fixture->key_count, bytes)) {
        fixture->key_count++;
    }
    return fixture->key_count - first;
}

/* Delete all keys but each KEPT_EVERY-th, in a scattered order. */
static void thin_out(struct fixture *fixture)
{
    for (uint64_t step = 0; step < fixture->key_count; step++) {
        uint64_t number = step * PRIME % fixture->key_count;
        CHECK(number % KEPT_EVERY == 0 || write_key(fixture, number, 0));
    }
}

static uint64_t bytes_of(const struct fixture *fixture)
{
    struct kv_table_stat stat;
    kv_table_stat(fixture->engine.table, &stat);
    return stat.bytes;
}

static bool is_intact(const struct kv_entry *entry)
{
    return get_be64(entry->data + sizeof(uint64_t)) == get_be64(entry->data + KEY_BYTES);
}

/* Return the number of keys that were looked up. */
static uint64_t look_up_kept_keys(struct fixture *fixture, struct kv_reader_slot *slot)
{
    uint64_t count = 0;
    for (uint64_t number = 0; number < fixture->key_count; number += KEPT_EVERY, count++) {
        uint8_t key[KEY_BYTES];
        const struct kv_entry *entry =
            kv_table_get(fixture->engine.table, slot, key_of(number, key));
        if (!entry || !is_intact(entry)) {
            fixture->error = "a lookup missed a key, or saw a wrong value";
        }
    }
    return count;
}

/* Look up and scan the keys that thin_out keeps, until told to stop. */
static void *reader_main(void *ctx)
{
    struct fixture *fixture = ctx;
    struct kv_table *table = fixture->engine.table;
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    do {
        uint64_t missing = look_up_kept_keys(fixture, slot);
        struct kv_cursor cursor;
        for (const struct kv_entry *entry = kv_table_last(table, slot, &cursor); entry;
             entry = kv_table_step(table, slot, &cursor, true)) {
            missing -= is_intact(entry) && get_be64(entry->data + KEY_BYTES) % KEPT_EVERY == 0;
        }
        if (missing != 0) {
            fixture->error = "a scan missed or repeated a key";
        }
    } while (!atomic_load(&fixture->should_stop));
    kv_table_remove_reader(table, slot);
    return nullptr;
}

/* KV-20. The indexes take most of the memory here, so they must shrink too. */
TEST(kv_defragment, gives_memory_back_after_random_deletes)
{
    struct fixture fixture;
    setup(&fixture, (struct kv_table_options){.bytes_max = 12 * MIB, .is_ordered = true}, 1);
    (void)fill(&fixture, 8);

    thin_out(&fixture);

    CHECK(bytes_of(&fixture) < 3 * MIB);
    atomic_store(&fixture.should_stop, true);
    (void)reader_main(&fixture);
    CHECK(!fixture.error);
    teardown(&fixture);
}

/* KV-20. Each round leaves a few keys in every slab, and then needs the memory for another size. */
TEST(kv_defragment, reuses_freed_memory_for_any_size)
{
    static const size_t sizes[] = {200, 1000, 12000, 400};

    struct fixture fixture;
    setup(&fixture, (struct kv_table_options){.bytes_max = 8 * MIB}, 0);
    kv_table_prefault(fixture.engine.table, 8 * MIB);
    for (size_t round = 0; round < sizeof sizes / sizeof sizes[0]; round++) {
        uint64_t count = fill(&fixture, sizes[round]);
        CHECK(count * (KEY_BYTES + sizes[round]) > 5 * MIB);
        thin_out(&fixture);
    }
    teardown(&fixture);
}

/* KV-20: holes that are too few for a pass of their own still become usable once the table is
 * full. */
TEST(kv_defragment, runs_when_a_write_finds_the_table_full)
{
    struct fixture fixture;
    setup(&fixture, (struct kv_table_options){.bytes_max = 16 * MIB}, 0);
    uint64_t count = fill(&fixture, 480);
    for (uint64_t number = 0; number < count; number += 9) {
        CHECK(write_key(&fixture, number, 0));
    }

    CHECK(fill(&fixture, 2000) * 2000 > 512 * KIB);
    teardown(&fixture);
}

/* KV-5. A tombstone takes memory from the reserve, and a put must not keep that memory. Values of 8
 * bytes fit the slabs of tombstones, and larger ones their units. */
TEST(kv_defragment, keeps_the_reserve_for_deletes)
{
    for (size_t bytes = 8; bytes <= 2048; bytes *= 256) {
        struct fixture fixture;
        setup(&fixture, (struct kv_table_options){.bytes_max = 32 * MIB}, 0);
        (void)fill(&fixture, 2048);
        for (uint64_t number = 0; number < 100; number++) {
            (void)fill(&fixture, bytes);
            CHECK(write_key(&fixture, number, 0));
        }
        CHECK(bytes_of(&fixture) < 33 * MIB);
        teardown(&fixture);
    }
}

/* KV-6, KV-7, KV-12. */
TEST(kv_defragment, is_invisible_to_readers)
{
    struct fixture fixture;
    setup(&fixture, (struct kv_table_options){.bytes_max = 64 * MIB, .is_ordered = true}, 0);
    fixture.key_count = 40000;
    for (uint64_t number = 0; number < fixture.key_count; number++) {
        CHECK(write_key(&fixture, number, 40));
    }
    pthread_t thread;
    CHECK_INT(pthread_create(&thread, nullptr, reader_main, &fixture), 0);

    for (uint64_t round = 0; round < case_scale(20); round++) {
        for (uint64_t number = 0; number < fixture.key_count && round > 0; number++) {
            CHECK(write_key(&fixture, number, 8 + (round % 4 * 50)));
        }
        thin_out(&fixture);
    }

    atomic_store(&fixture.should_stop, true);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK(!fixture.error);
    teardown(&fixture);
}

/* An accelerated soak test of a served table: 1 MB of values, overwritten at random, under a limit
 * that they never reach. A page is free only when its last value has been overwritten. */
TEST(kv_defragment, keeps_value_pages_in_proportion_to_their_values)
{
    enum { KEYS = 1000, VALUE_BYTES = 1000 };

    struct fixture fixture;
    setup(&fixture,
          (struct kv_table_options){.bytes_max = 256 * MIB,
                                    .is_ordered = true,
                                    .kind = KV_TABLE_SERVED},
          0);
    struct prng prng = prng_of(case_seed(1), 0);
    uint64_t bytes_max = 0;
    for (uint64_t step = 0; step < case_scale(2000000); step++) {
        /* Some keys are written much more rarely than others. */
        uint64_t number = prng_below(&prng, 1 + prng_below(&prng, KEYS));
        CHECK(write_key(&fixture, number, VALUE_BYTES));
        uint64_t bytes = bytes_of(&fixture);
        bytes_max = MAX(bytes_max, bytes);
    }

    print_message("the table took at most %llu KiB\n", (unsigned long long)(bytes_max / KIB));
    CHECK(bytes_max < 4 * MIB);
    teardown(&fixture);
}
