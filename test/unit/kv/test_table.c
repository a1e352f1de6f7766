/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model-based tests of the table: random sequences of staging, confirming, rolling back,
 * publishing, pruning, pinning and evicting, with each allocation failing in turn. A failing run is
 * shrunk to a minimal sequence of steps. Also tests growth, limits and cache eviction.
 *
 * Covers kv/table.c, kv/hash_index.c, kv/queue.c, kv/scan.c, kv/cache_pages.c and kv/cache.c.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/endian.h"
#include "base/prng.h"
#include "io/testing.h"
#include "kv/hash.h"
#include "kv/table.h"
#include "lib/io_case.h"
#include "unit/kv/kv_case.h"

enum {
    KEYS = 40,
    STEPS = 600,
    BATCH_MAX = 4,
    VERSIONS_MAX = STEPS * KV_SWEEP_MAX,
    VALUE_MAX = 300,
    VALUE_IN_CACHE = 4000,
    CACHE_LOOKUP_INTERVAL = 50
};

#define TABLE_BYTES ((uint64_t)16 << 20)

/* Small enough that the cache is always evicting. */
#define CACHE_BYTES ((uint64_t)768 << 10)

static struct kv_table *make(struct io *io, uint64_t bytes_max, bool is_cache)
{
    const struct kv_table_options options = {.io = io,
                                             .seed = 7,
                                             .bytes_max = bytes_max,
                                             .is_ordered = true,
                                             .kind = is_cache ? KV_TABLE_CACHE : KV_TABLE_PLAIN};
    struct kv_table *table = nullptr;
    CHECK_INT(kv_table_create(&options, &table, nullptr), PYR_OK);
    return table;
}

static struct kv_table *make_table(struct io *io, uint64_t bytes_max)
{
    return make(io, bytes_max, false);
}

/* Build the key for @number. The lengths cover both the short-key and the general code paths. */
static struct bytes key_of(uint32_t number, uint8_t data[64])
{
    static const size_t lengths[] = {4, 8, 11, 16, 17, 40};
    size_t bytes = lengths[number % 6];
    memset(data, (int)(number % 3), 64);
    memcpy(data + bytes - sizeof number, &number, sizeof number);
    return (struct bytes){data, bytes};
}

/* -- A test run -- */

enum step_kind {
    STEP_CHANGE,
    STEP_ROLLBACK,
    STEP_PUBLISH,
    STEP_PRUNE,
    STEP_PIN,
    STEP_UNPIN,
    STEP_EVICT,
    STEP_KINDS
};

/* Settings and totals shared by several runs. */
struct suite {
    struct io *io;
    uint64_t fail_at; /* The allocation that fails, or 0. */
    bool is_cache; /* A cache has little memory, and may reject writes while a reader is pinned. */
    uint64_t evicted; /* Keys evicted in all runs. */
};

/* A step is fully determined by these fields, so shrinking can remove any step. */
struct step {
    enum step_kind kind;
    uint64_t seed;
};

/* One record of the model log. */
struct logged {
    uint32_t key;
    bool is_deletion;
    size_t value_bytes;
};

struct run {
    struct kv_table *table;
    struct kv_reader_slot *slot;
    struct kv_reader_slot *pinned;
    int64_t visible_end;
    int64_t pinned_at; /* -1 if no reader is pinned. */
    int64_t end;
    struct logged logged[VERSIONS_MAX];
    uint64_t rejected; /* Changes rejected for lack of memory. */
    uint64_t evicted;
    uint64_t value_max;
    bool can_look_up; /* Point lookups are allowed. In a cache, they prevent eviction. */
};

/* Return whether a scan returns exactly the keys in @versions, in order. */
static bool is_in_order(const struct run *run,
                        struct kv_reader_slot *slot,
                        const int64_t versions[KEYS],
                        bool is_back)
{
    struct kv_cursor cursor;
    const struct kv_entry *entry =
        is_back ? kv_table_last(run->table, slot, &cursor)
                : kv_table_seek(run->table, slot, (struct bytes){0}, KV_SEEK_AT_OR_AFTER, &cursor);
    uint8_t last[64] = {0};
    size_t last_bytes = 0;
    int64_t wanted = 0;
    bool is_good = true;
    for (int64_t key = 0; key < KEYS; key++) {
        wanted += versions[key] >= 0;
    }
    for (; entry && is_good; wanted--) {
        struct bytes key = kv_entry_key(entry);
        size_t shared = key.count < last_bytes ? key.count : last_bytes;
        int order = memcmp(key.data, last, shared);
        order = order != 0 ? order : (key.count > last_bytes) - (key.count < last_bytes);
        is_good = last_bytes == 0 || (is_back ? order < 0 : order > 0); /* KV-11 */
        is_good = is_good &&
                  versions[run->logged[kv_entry_version(entry)].key] == kv_entry_version(entry);
        memcpy(last, key.data, key.count);
        last_bytes = key.count;
        entry = kv_table_step(run->table, slot, &cursor, is_back);
    }
    return is_good && wanted == 0;
}

/* Return whether the reader's view matches the model log up to @offset. */
static bool matches_model(const struct run *run, struct kv_reader_slot *slot, int64_t offset)
{
    int64_t versions[KEYS];
    for (int64_t key = 0; key < KEYS; key++) {
        versions[key] = -1;
    }
    for (int64_t version = 0; version < offset; version++) {
        versions[run->logged[version].key] = run->logged[version].is_deletion ? -1 : version;
    }
    uint8_t data[KEYS][64];
    struct bytes keys[KEYS];
    const struct kv_entry *many[KEYS];
    bool is_good = true;
    for (uint32_t key = 0; key < KEYS && run->can_look_up; key++) {
        keys[key] = key_of(key, data[key]);
        const struct kv_entry *entry = kv_table_get(run->table, slot, keys[key]);
        is_good = is_good && (entry ? kv_entry_version(entry) : -1) == versions[key];
        is_good =
            is_good && (!entry || (bytes_equal(kv_entry_key(entry), keys[key]) &&
                                   entry->value_bytes == run->logged[versions[key]].value_bytes));
    }
    (void)kv_table_get_many(run->table, slot, keys, run->can_look_up ? KEYS : 0, many);
    for (uint32_t key = 0; key < KEYS && run->can_look_up; key++) {
        is_good = is_good && (many[key] ? kv_entry_version(many[key]) : -1) == versions[key];
    }
    return is_good && is_in_order(run, slot, versions, false) &&
           is_in_order(run, slot, versions, true);
}

/* Stage up to BATCH_MAX changes, and then confirm or roll back all of them. */
static void change(struct run *run, uint64_t seed, bool is_rolled_back)
{
    static const uint8_t value[VALUE_IN_CACHE];
    struct prng prng = prng_of(case_seed(seed), 0);
    struct kv_entry *entries[BATCH_MAX];
    uint32_t count = 1 + (uint32_t)prng_below(&prng, BATCH_MAX);
    uint32_t staged = 0;
    enum pyr_err err = PYR_OK;
    while (staged < count && err == PYR_OK) {
        struct logged logged = {.key = (uint32_t)prng_below(&prng, KEYS),
                                .is_deletion = prng_chance(&prng, 1, 3)};
        logged.value_bytes = logged.is_deletion ? 0 : prng_below(&prng, run->value_max);
        uint8_t data[64];
        struct kv_change wanted = {.key = key_of(logged.key, data),
                                   .value = {value, logged.value_bytes},
                                   .is_deletion = logged.is_deletion};
        err = kv_table_stage(run->table, &wanted, &entries[staged], nullptr);
        run->logged[run->end + staged] = logged;
        staged += err == PYR_OK;
    }
    run->rejected += err != PYR_OK;
    for (uint32_t index = 0; index < staged && !is_rolled_back && err == PYR_OK; index++) {
        kv_table_confirm(run->table, entries[index], run->end++);
    }
    for (uint32_t index = staged; index > 0 && (is_rolled_back || err != PYR_OK); index--) {
        kv_table_rollback(run->table, entries[index - 1]);
    }
}

/* Read some keys, and delete those that the cache chooses to evict. */
static void evict(struct run *run, uint64_t seed)
{
    struct prng prng = prng_of(case_seed(seed), 0);
    const struct kv_entry *cold[KV_SWEEP_MAX];
    for (int index = 0; index < KEYS / 4; index++) {
        uint8_t data[64];
        struct bytes key = key_of((uint32_t)prng_below(&prng, KEYS), data);
        (void)kv_table_get(run->table, run->slot, key);
    }
    size_t count = kv_table_find_cold(run->table, cold);
    for (size_t index = 0; index < count; index++) {
        struct bytes key = kv_entry_key(cold[index]);
        struct logged logged = {.is_deletion = true};
        memcpy(&logged.key, key.data + key.count - sizeof logged.key, sizeof logged.key);
        const struct kv_change wanted = {.key = key, .is_deletion = true};
        struct kv_entry *entry = nullptr;
        if (kv_table_stage(run->table, &wanted, &entry, nullptr) != PYR_OK) {
            run->rejected++;
            return;
        }
        run->logged[run->end] = logged;
        kv_table_confirm(run->table, entry, run->end++);
    }
    run->evicted += count;
}

static void take_step(struct run *run, const struct step *step)
{
    switch (step->kind) {
    case STEP_CHANGE:
    case STEP_ROLLBACK:
        change(run, step->seed, step->kind == STEP_ROLLBACK);
        break;
    case STEP_PUBLISH:
        run->visible_end = run->end;
        kv_table_publish(run->table, run->end);
        break;
    case STEP_PRUNE:
        kv_table_prune(run->table);
        break;
    case STEP_PIN:
        run->pinned_at = kv_table_pin(run->table, run->pinned);
        break;
    case STEP_EVICT:
        evict(run, step->seed);
        break;
    case STEP_UNPIN:
    case STEP_KINDS:
        if (run->pinned_at >= 0) {
            kv_table_unpin(run->table, run->pinned);
        }
        run->pinned_at = -1;
        break;
    }
}

/* Run @steps, and return the index of the first one that went wrong, or @count. */
static size_t run_steps(struct suite *suite, const struct step *steps, size_t count)
{
    struct io *io = suite->io;
    struct run *run = calloc(1, sizeof *run);
    run->table = make(io, suite->is_cache ? CACHE_BYTES : TABLE_BYTES, suite->is_cache);
    run->slot = kv_table_add_reader(run->table);
    run->pinned = kv_table_add_reader(run->table);
    run->pinned_at = -1;
    run->value_max = suite->is_cache ? VALUE_IN_CACHE : VALUE_MAX;
    io_testing_fail_allocation(io, suite->fail_at);
    size_t index = 0;
    bool is_good = true;
    for (; index < count && is_good; index++) {
        take_step(run, &steps[index]);
        run->can_look_up = !suite->is_cache || index % CACHE_LOOKUP_INTERVAL == 0;
        is_good = matches_model(run, run->slot, run->visible_end); /* KV-9, KV-10 */
        is_good =
            is_good && (run->pinned_at < 0 || matches_model(run, run->pinned, run->pinned_at));
    }
    io_testing_fail_allocation(io, 0);
    is_good = is_good && (suite->is_cache || run->rejected <= (suite->fail_at > 0));
    suite->evicted += run->evicted;
    kv_table_destroy(run->table);
    free(run);
    return is_good ? count : index - 1;
}

/* Remove @piece steps starting at @first, if the run still fails without them. */
static bool leave_out(struct suite *suite,
                      struct step *steps,
                      size_t count,
                      size_t first,
                      size_t piece)
{
    struct step *fewer = calloc(count, sizeof *fewer);
    memcpy(fewer, steps, first * sizeof *fewer);
    memcpy(fewer + first, steps + first + piece, (count - first - piece) * sizeof *fewer);
    bool is_needed = run_steps(suite, fewer, count - piece) == count - piece;
    memcpy(steps, is_needed ? steps : fewer, is_needed ? 0 : count * sizeof *steps);
    free(fewer);
    return !is_needed;
}

/* Remove the steps that are not needed to reproduce the failure, and return how many remain. */
static size_t shrink(struct suite *suite, struct step *steps, size_t count)
{
    for (size_t piece = count / 2; piece > 0; piece /= 2) {
        size_t first = 0;
        while (first + piece <= count) {
            bool is_out = leave_out(suite, steps, count, first, piece);
            count -= is_out ? piece : 0;
            first += is_out ? 0 : piece;
        }
    }
    return count;
}

static void check_seed(struct suite *suite, uint64_t seed, size_t count)
{
    struct step *steps = calloc(STEPS, sizeof *steps);
    struct prng prng = prng_of(case_seed(seed), 0);
    for (size_t index = 0; index < count; index++) {
        uint64_t draw = prng_below(&prng, 12);
        steps[index].kind = draw < STEP_KINDS ? (enum step_kind)draw : STEP_CHANGE;
        steps[index].seed = prng_next(&prng);
    }
    size_t passed = run_steps(suite, steps, count);
    if (passed == count) {
        free(steps);
        return;
    }
    count = shrink(suite, steps, passed + 1);
    print_error("seed %" PRIu64 ", allocation %" PRIu64 " fails%s; minimal steps:", seed,
                suite->fail_at, suite->is_cache ? " (cache)" : "");
    for (size_t index = 0; index < count; index++) {
        print_error(" %d:%" PRIx64, (int)steps[index].kind, steps[index].seed);
    }
    print_error("\n");
    free(steps);
    CHECK(false);
}

/* KV-9, KV-10. */
TEST(kv_table, matches_the_model)
{
    struct suite suite = {.io = case_io()};
    uint64_t runs = case_scale(60);
    for (uint64_t seed = 1; seed <= runs; seed++) {
        suite.is_cache = seed % 3 == 0;
        check_seed(&suite, seed, STEPS);
    }
    CHECK(runs < 3 || suite.evicted > 0);
    io_destroy(suite.io);
}

/* A failed allocation rejects one change, and leaves the table unchanged. */
SLOW_TEST(kv_table, survives_every_allocation_failure)
{
    struct suite suite = {.io = case_io()};
    for (int kind = 0; kind < 2; kind++) {
        suite.is_cache = kind == 1;
        suite.fail_at = 0;
        uint64_t before = io_testing_allocations(suite.io);
        check_seed(&suite, 5, STEPS);
        uint64_t allocations = io_testing_allocations(suite.io) - before;
        CHECK(allocations > 5);
        for (suite.fail_at = 1; suite.fail_at <= allocations; suite.fail_at++) {
            check_seed(&suite, 5, STEPS);
        }
    }
    io_destroy(suite.io);
}

/* -- Many keys -- */

/* Put @key with a value of @bytes, and publish it. */
static enum pyr_err put(struct kv_table *table, uint64_t key, size_t bytes, int64_t version)
{
    static const uint8_t value[100000];
    const struct kv_change change = {.key = {(const uint8_t *)&key, sizeof key},
                                     .value = {value, bytes}};
    struct kv_entry *entry = nullptr;
    enum pyr_err err = kv_table_stage(table, &change, &entry, nullptr);
    if (err == PYR_OK) {
        kv_table_confirm(table, entry, version);
        kv_table_publish(table, version + 1);
        kv_table_prune(table);
    }
    return err;
}

static const struct kv_entry *get(struct kv_table *table, struct kv_reader_slot *slot, uint64_t key)
{
    return kv_table_get(table, slot, (struct bytes){(const uint8_t *)&key, sizeof key});
}

/* Subtables are split many times (KV-7, KV-8). */
TEST(kv_table, finds_every_key_while_it_grows)
{
    enum { MANY = 200000 };

    struct io *io = case_io();
    struct kv_table *table = make_table(io, (uint64_t)64 << 20);
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    for (uint64_t key = 0; key < MANY; key++) {
        CHECK_INT(put(table, key * 2, 8, (int64_t)key), PYR_OK);
        const struct kv_entry *one = get(table, slot, key / 2 * 2);
        CHECK(one && kv_entry_version(one) == (int64_t)(key / 2));
    }
    for (uint64_t key = 0; key < MANY; key++) {
        const struct kv_entry *entry = get(table, slot, key * 2);
        CHECK(entry && kv_entry_version(entry) == (int64_t)key);
        CHECK(!get(table, slot, key * 2 + 1));
    }
    struct kv_table_stat stat;
    kv_table_stat(table, &stat);
    CHECK_INT(stat.keys, MANY);
    /* Key and value, plus 64 bytes of overhead per key. */
    CHECK(stat.bytes < MANY * (uint64_t)(16 + 64));
    kv_table_destroy(table);
    io_destroy(io);
}

/* A key word that zeroes one factor of the hash cancels the other word. If an attacker could choose
 * such a word without knowing the seed, a hundred keys would fill any table. */
TEST(kv_table, resists_crafted_hash_collisions)
{
    static const uint64_t words[] = {0, UINT64_MAX, KV_HASH_ONE, KV_HASH_TWO};
    struct io *io = case_io();
    struct kv_table *table = make_table(io, (uint64_t)4 << 20);

    for (uint64_t number = 0; number < 8000; number++) {
        uint64_t key[2] = {number, number};
        key[number % 2] = words[number / 2 % 4];
        const struct kv_change change = {.key = {(const uint8_t *)key, sizeof key}};
        struct kv_entry *entry = nullptr;
        CHECK_INT(kv_table_stage(table, &change, &entry, nullptr), PYR_OK);
        kv_table_confirm(table, entry, (int64_t)number);
    }

    kv_table_destroy(table);
    io_destroy(io);
}

/* KV-5. */
TEST(kv_table, rejects_puts_but_allows_deletes_when_full)
{
    struct io *io = case_io();
    struct kv_table *table = make_table(io, (uint64_t)4 << 20);
    int64_t version = 0;
    uint64_t keys = 0;
    while (put(table, keys, 1000, version) == PYR_OK) {
        keys++;
        version++;
    }
    CHECK(keys > 3000);
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    CHECK(!get(table, slot, keys));
    CHECK(get(table, slot, keys - 1));
    kv_table_release(slot);

    for (uint64_t key = 0; key < keys; key++) {
        const struct kv_change deletion = {.key = {(const uint8_t *)&key, sizeof key},
                                           .is_deletion = true};
        struct kv_entry *entry = nullptr;
        CHECK_INT(kv_table_stage(table, &deletion, &entry, nullptr), PYR_OK);
        kv_table_confirm(table, entry, version++);
        kv_table_publish(table, version);
        kv_table_prune(table);
    }
    struct kv_table_stat stat;
    kv_table_stat(table, &stat);
    CHECK_INT(stat.keys, 0);
    CHECK(stat.bytes <= stat.bytes_max + KV_POOL_URGENT_BYTES);
    for (uint64_t key = 0; key < 500; key++) {
        CHECK_INT(put(table, key, 5000, version++), PYR_OK); /* A different size class. */
    }
    kv_table_destroy(table);
    io_destroy(io);
}

/* KV-6. */
TEST(kv_table, frees_entries_only_after_readers_release_them)
{
    struct io *io = case_io();
    struct kv_table *table = make_table(io, TABLE_BYTES);
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    CHECK_INT(put(table, 1, 100000, 0), PYR_OK);
    const struct kv_entry *held = get(table, slot, 1);
    struct kv_table_stat before;
    kv_table_stat(table, &before);

    for (int64_t version = 1; version < 1000; version++) {
        CHECK_INT(put(table, 1, 8, version), PYR_OK);
    }
    struct kv_table_stat stat;
    kv_table_stat(table, &stat);
    CHECK_INT(kv_entry_version(held), 0);
    CHECK_INT(held->value_bytes, 100000);
    CHECK(stat.retired >= 900);
    kv_table_release(slot);
    for (int64_t version = 1000; version < 1100; version++) {
        CHECK_INT(put(table, 1, 8, version), PYR_OK);
    }
    kv_table_stat(table, &stat);
    CHECK(stat.retired < 200);
    CHECK(stat.bytes < before.bytes);
    kv_table_destroy(table);
    io_destroy(io);
}

static bool is_first_version(const struct kv_entry *entry, uint64_t key)
{
    return kv_entry_version(entry) == (int64_t)key && kv_load64(entry->data) == key;
}

/* KV-19. */
TEST(kv_table, idle_readers_keep_only_their_results)
{
    enum { MANY = 40, CHANGES = 20000 };

    struct io *io = case_io();
    struct kv_table *table = make_table(io, (uint64_t)2 << 20);
    uint64_t numbers[MANY];
    struct bytes keys[MANY];
    for (uint64_t key = 0; key < MANY; key++) {
        CHECK_INT(put(table, key, 1000, (int64_t)key), PYR_OK);
        numbers[key] = key;
        keys[key] = (struct bytes){(const uint8_t *)&numbers[key], sizeof key};
    }
    const struct kv_entry *one = get(table, kv_table_add_reader(table), MANY - 1);
    const struct kv_entry *many[MANY / 2];
    CHECK_INT(kv_table_get_many(table, kv_table_add_reader(table), keys, MANY / 2, many), MANY / 2);
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    struct kv_cursor cursor;
    const struct kv_entry *scanned = kv_table_seek(table, slot, keys[25], KV_SEEK_AFTER, &cursor);

    for (int64_t version = MANY; version < CHANGES; version++) {
        uint64_t key = (uint64_t)version % 256;
        CHECK_INT(put(table, key, 1000, version), PYR_OK);
    }

    CHECK(is_first_version(one, MANY - 1));
    CHECK(is_first_version(scanned, 26));
    for (uint64_t key = 0; key < MANY / 2; key++) {
        CHECK(is_first_version(many[key], key));
    }
    CHECK_INT(kv_load64(kv_table_step(table, slot, &cursor, false)->data) % 256, 27);
    kv_table_destroy(table);
    io_destroy(io);
}

TEST(kv_table, names_the_snapshot_that_fills_it)
{
    struct io *io = case_io();
    struct kv_table *table = make_table(io, (uint64_t)1 << 20);
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    int64_t version = 0;
    CHECK_INT(put(table, 1, 1000, version++), PYR_OK);
    CHECK_INT(kv_table_pin(table, slot), 1);
    while (put(table, 1, 1000, version) == PYR_OK) {
        version++;
    }

    static const uint8_t value[5000];
    const struct kv_change change = {.value = {value, sizeof value}};
    struct kv_entry *entry = nullptr;
    struct pyr_error error;
    CHECK_INT(kv_table_stage(table, &change, &entry, &error), PYR_ERR_NO_MEMORY);
    CHECK(strstr(error.message, "a snapshot at version 1 keeps"));
    kv_table_unpin(table, slot);
    kv_table_prune(table);
    CHECK_INT(put(table, 1, 1000, version), PYR_OK);
    kv_table_destroy(table);
    io_destroy(io);
}

/* If the hash index accepts an entry but the ordered index runs out of memory, a reader may have
 * seen the entry. It must be retired rather than freed (KV-6). */
TEST(kv_table, retires_a_partially_inserted_entry)
{
    struct io *io = case_io();
    struct kv_table *table = make_table(io, (uint64_t)1 << 20);
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    kv_table_keep_results(table, slot); /* This also keeps replaced nodes alive. */
    struct kv_table_stat before;
    struct kv_table_stat stat;
    int64_t version = 0;
    do {
        kv_table_stat(table, &before);
    } while (put(table, (uint64_t)version, 0, version) == PYR_OK && ++version > 0);

    kv_table_stat(table, &stat);
    CHECK_INT(stat.keys, version);
    CHECK_INT(stat.retired, before.retired + 2); /* Staging was attempted twice. */
    kv_table_release(slot);
    CHECK_INT(put(table, (uint64_t)version, 0, version), PYR_OK);
    kv_table_destroy(table);
    io_destroy(io);
}

TEST(kv_table, hides_expired_values)
{
    struct io *io = case_io();
    struct kv_table *table = make_table(io, TABLE_BYTES);
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    int64_t now_ms = io_now_wall_ms(io);
    struct kv_entry *entries[2];
    for (int64_t number = 0; number < 2; number++) {
        const struct kv_change change = {.key = {(const uint8_t *)&number, sizeof number},
                                         .value = {(const uint8_t *)"value", 5},
                                         .expiry_ms = now_ms + (number == 0 ? -1 : 3600000)};
        CHECK_INT(kv_table_stage(table, &change, &entries[number], nullptr), PYR_OK);
        kv_table_confirm(table, entries[number], number);
    }
    kv_table_publish(table, 2);

    CHECK(!get(table, slot, 0));
    CHECK(!kv_table_is_live(table, entries[0]));
    CHECK(get(table, slot, 1) == entries[1]);
    CHECK_INT(put(table, 0, 1, 2), PYR_OK);
    CHECK(get(table, slot, 0));
    kv_table_destroy(table);
    io_destroy(io);
}

TEST(kv_table, rejects_oversized_keys_and_values)
{
    struct io *io = case_io();
    struct kv_table *table = make_table(io, TABLE_BYTES);
    uint8_t *data = calloc(1, KV_KEY_BYTES_MAX + 1);
    struct kv_change change = {.key = {data, KV_KEY_BYTES_MAX + 1}};
    struct kv_entry *entry = nullptr;
    struct pyr_error error = {0};

    CHECK_INT(kv_table_stage(table, &change, &entry, &error), PYR_ERR_TOO_LARGE);
    CHECK_TEXT(error.message, "key of 65537 bytes exceeds the limit of 65536 bytes");
    change.key.count = KV_KEY_BYTES_MAX;
    CHECK_INT(kv_table_stage(table, &change, &entry, &error), PYR_OK);
    kv_table_rollback(table, entry);
    change.value = (struct bytes){data, (size_t)BATCH_BYTES_MAX + 1};
    CHECK_INT(kv_table_stage(table, &change, &entry, &error), PYR_ERR_TOO_LARGE);
    free(data);
    kv_table_destroy(table);
    io_destroy(io);
}

/* -- Caches -- */

/* Stage, confirm and publish @change as the next version. */
static void make_change(struct kv_table *table, int64_t *version, const struct kv_change *change)
{
    struct kv_entry *entry = nullptr;
    CHECK_INT(kv_table_stage(table, change, &entry, nullptr), PYR_OK);
    kv_table_confirm(table, entry, (*version)++);
    kv_table_publish(table, *version);
}

/* Evict as needed, and then put a value of @value_bytes for the key @number. */
static void put_in_cache(struct kv_table *table,
                         int64_t *version,
                         uint64_t number,
                         size_t value_bytes)
{
    static const uint8_t value[32 << 10];
    uint8_t key[16] = {0};
    const struct kv_entry *cold[KV_SWEEP_MAX];
    size_t count = 0;
    do {
        kv_table_prune(table);
        count = kv_table_find_cold(table, cold);
        for (size_t index = 0; index < count; index++) {
            const struct kv_change gone = {.key = kv_entry_key(cold[index]), .is_deletion = true};
            make_change(table, version, &gone);
        }
    } while (count > 0);
    put_be64(key, number);
    const struct kv_change change = {.key = {key, sizeof key}, .value = {value, value_bytes}};
    make_change(table, version, &change);
}

static const struct kv_entry *look_up(struct kv_table *table,
                                      struct kv_reader_slot *slot,
                                      uint64_t number)
{
    uint8_t key[16] = {0};
    put_be64(key, number);
    return kv_table_get(table, slot, (struct bytes){key, sizeof key});
}

TEST(kv_cache, keeps_hot_keys)
{
    enum { HOT = 100, COLD = 60000, READ_INTERVAL = 2000 };

    struct io *io = case_io();
    struct kv_table *table = make(io, (uint64_t)2 << 20, true);
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    int64_t version = 0;
    for (uint64_t number = 0; number < COLD; number++) {
        put_in_cache(table, &version, number, 100);
        for (uint64_t hot = 0; hot < HOT && number % READ_INTERVAL == HOT; hot++) {
            CHECK(look_up(table, slot, hot));
        }
        kv_table_release(slot);
    }
    struct kv_table_stat stat;
    kv_table_stat(table, &stat);
    CHECK_INT(stat.misses, 0);
    CHECK_INT(stat.hits, HOT * (COLD / READ_INTERVAL));
    CHECK(stat.bytes <= stat.bytes_max + KV_POOL_URGENT_BYTES);
    CHECK(stat.keys > 8000 && stat.evicted > COLD - stat.keys - 1000 && stat.reinserted >= HOT);
    CHECK(!look_up(table, slot, HOT + 1));
    kv_table_destroy(table);
    io_destroy(io);
}

/* KV-19: the results of one batched lookup are spread over every page of the cache. */
TEST(kv_cache, is_not_filled_by_an_idle_reader)
{
    enum { KEPT = 10000, EVERY = 100 };

    struct io *io = case_io();
    struct kv_table *table = make(io, (uint64_t)2 << 20, true);
    struct kv_reader_slot *slot = kv_table_add_reader(table);
    int64_t version = 0;
    uint64_t number = 0;
    uint8_t data[KEPT / EVERY][16] = {{0}};
    struct bytes keys[KEPT / EVERY];
    const struct kv_entry *entries[KEPT / EVERY];
    for (; number < KEPT; number++) {
        put_in_cache(table, &version, number, 100);
        put_be64(data[number / EVERY], number);
        keys[number / EVERY] = (struct bytes){data[number / EVERY], 16};
    }
    CHECK(kv_table_get_many(table, slot, keys, KEPT / EVERY, entries) > KEPT / EVERY / 2);

    for (; number < (uint64_t)5 * KEPT; number++) {
        put_in_cache(table, &version, number, 100);
    }

    struct kv_table_stat stat;
    kv_table_stat(table, &stat);
    CHECK(stat.keys > KEPT / 2);
    for (size_t index = 0; index < KEPT / EVERY; index++) {
        CHECK(!entries[index] || bytes_equal(kv_entry_key(entries[index]), keys[index]));
    }
    kv_table_release(slot);
    for (; number < (uint64_t)6 * KEPT; number++) {
        put_in_cache(table, &version, number, 100);
    }
    kv_table_destroy(table);
    io_destroy(io);
}

/* When the value size changes, the whole cache must be reusable for the new size. */
TEST(kv_cache, reuses_memory_across_value_lengths)
{
    static const size_t sizes[] = {50, 20000, 300, 9000, 50};

    struct io *io = case_io();
    struct kv_table *table = make(io, (uint64_t)4 << 20, true);
    int64_t version = 0;
    uint64_t number = 0;
    for (size_t round = 0; round < sizeof sizes / sizeof sizes[0]; round++) {
        uint64_t count = ((uint64_t)12 << 20) / (sizes[round] + 50);
        for (uint64_t index = 0; index < count; index++) {
            put_in_cache(table, &version, number++, sizes[round]);
        }
        struct kv_table_stat stat;
        kv_table_stat(table, &stat);
        CHECK(stat.keys * sizes[round] > (uint64_t)1 << 20);
    }
    kv_table_destroy(table);
    io_destroy(io);
}
