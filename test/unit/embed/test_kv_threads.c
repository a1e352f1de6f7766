/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a table with concurrent writers and readers. Also run under ThreadSanitizer.
 */
#include <inttypes.h>
#include <pthread.h>
#include <pyralog/kv.h>
#include <stdatomic.h>

#include "embed/kv.h"
#include "embed_case.h"

enum { ADDERS = 4, ADDS = 200 };

struct shared {
    struct pyr_kv *kv;
    atomic_int left;
    atomic_int errors;
};

static void *add_loop(void *ctx)
{
    struct shared *shared = ctx;
    for (int round = 0; round < ADDS; round++) {
        const struct pyr_kv_change both[2] = {
            {.key = "x", .key_bytes = 1, .value = &round, .value_bytes = sizeof round},
            {.key = "y", .key_bytes = 1, .value = &round, .value_bytes = sizeof round}};
        struct pyr_kv_change rejected = both[0];
        rejected.condition = PYR_KV_IF_ABSENT;
        bool is_good =
            pyr_kv_add(shared->kv, "sum", 3, 1, nullptr, nullptr) == PYR_OK &&
            pyr_kv_write(shared->kv, both, 2, nullptr, nullptr) == PYR_OK &&
            pyr_kv_write(shared->kv, &rejected, 1, nullptr, nullptr) == PYR_ERR_CONDITION;
        atomic_fetch_add(&shared->errors, !is_good);
    }
    atomic_fetch_sub(&shared->left, 1);
    return nullptr;
}

/* A pinned reader must see equal values for two keys that are always written together. */
static void *read_loop(void *ctx)
{
    struct shared *shared = ctx;
    struct pyr_kv_reader *reader = nullptr;
    if (pyr_kv_reader_open(shared->kv, &reader, nullptr) != PYR_OK) {
        atomic_fetch_add(&shared->errors, 1);
        return nullptr;
    }
    while (atomic_load(&shared->left) > 0) {
        const struct pyr_kv_key keys[2] = {{"x", 1}, {"y", 1}};
        struct pyr_kv_entry entries[2];
        (void)pyr_kv_pin(reader);
        CHECK_INT(pyr_kv_get_many(reader, keys, 2, entries, nullptr), PYR_OK);
        int found = (entries[0].value != nullptr) + (entries[1].value != nullptr);
        bool is_good =
            found == 0 || (found == 2 && memcmp(entries[0].value, entries[1].value, 4) == 0);
        atomic_fetch_add(&shared->errors, !is_good);
        pyr_kv_unpin(reader);
    }
    pyr_kv_reader_close(reader);
    return nullptr;
}

/* No increment is lost and no reader sees half of a write, while snapshots are written
 * continuously. */
SLOW_TEST(kv, supports_concurrent_writers_readers_and_snapshots)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct shared shared = {.kv = nullptr};
    struct pyr_error error;
    CHECK_OK(pyr_kv_open(store, "table", nullptr, &shared.kv, &error), error);
    atomic_init(&shared.left, ADDERS);
    pthread_t threads[ADDERS + 2];
    for (int index = 0; index < ADDERS + 2; index++) {
        void *(*run)(void *) = index < ADDERS ? add_loop : read_loop;
        CHECK_INT(pthread_create(&threads[index], nullptr, run, &shared), 0);
    }
    while (atomic_load(&shared.left) > 0) {
        CHECK_OK(pyr_kv_snapshot(shared.kv, &error), error);
    }
    for (int index = 0; index < ADDERS + 2; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
    }
    CHECK_INT(atomic_load(&shared.errors), 0);
    CHECK_CLOSE(shared.kv);
    CHECK_OK(pyr_kv_open(store, "table", nullptr, &shared.kv, &error), error);
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(shared.kv, 0, &stat, nullptr), PYR_OK);
    CHECK(stat.snapshot_version > 0);
    int64_t sum = 0;
    CHECK_OK(pyr_kv_add(shared.kv, "sum", 3, 0, &sum, &error), error);
    CHECK_INT(sum, ADDERS * ADDS);
    CHECK_CLOSE(shared.kv);
    CHECK_CLOSE(store);
}

static void *increment_loop(void *ctx)
{
    struct shared *shared = ctx;
    for (int round = 0; round < ADDS; round++) {
        bool is_good = pyr_kv_add(shared->kv, "sum", 3, 1, nullptr, nullptr) == PYR_OK;
        atomic_fetch_add(&shared->errors, !is_good);
    }
    return nullptr;
}

/* A lookup after a watch notification must see that change or a later one. */
TEST(kv, makes_watched_changes_visible_to_readers)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct shared shared = {.kv = nullptr};
    struct pyr_error error;
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_kv_reader *reader = nullptr;
    CHECK_OK(pyr_kv_open(store, "table", nullptr, &shared.kv, &error), error);
    CHECK_OK(pyr_kv_watch_open(shared.kv, nullptr, 0, &watch, &error), error);
    CHECK_OK(pyr_kv_reader_open(shared.kv, &reader, &error), error);
    pthread_t adder;
    CHECK_INT(pthread_create(&adder, nullptr, increment_loop, &shared), 0);
    for (int64_t version = 0; version < ADDS; version++) {
        struct pyr_record change;
        struct pyr_kv_entry entry;
        CHECK_OK(pyr_kv_watch_next(watch, HANG_TIMEOUT_MS, &change, &error), error);
        CHECK_INT(change.offset, version);
        CHECK(pyr_kv_get(reader, "sum", 3, &entry, nullptr) == PYR_OK);
        CHECK(entry.version >= version);
    }
    CHECK_INT(pthread_join(adder, nullptr), 0);
    CHECK_INT(atomic_load(&shared.errors), 0);
    pyr_kv_watch_close(watch);
    pyr_kv_reader_close(reader);
    CHECK_CLOSE(shared.kv);
    CHECK_CLOSE(store);
}

enum { MOVERS = 50, SCANS = 100 };

/* Keep overwriting all keys with new values. */
static void *overwrite_loop(void *ctx)
{
    struct shared *shared = ctx;
    for (uint32_t round = 0; atomic_load(&shared->left) > 0; round++) {
        uint8_t key = (uint8_t)(round % MOVERS);
        uint8_t value = (uint8_t)(round * 37 % 101);
        atomic_fetch_add(&shared->errors,
                         pyr_kv_put(shared->kv, &key, 1, &value, 1, nullptr) != PYR_OK);
    }
    return nullptr;
}

/* Despite concurrent updates, an index scan returns each key once, in order of its value. */
TEST(kv, scans_an_index_during_writes)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct shared shared = {.kv = nullptr};
    struct pyr_error error;
    struct pyr_kv_reader *reader = nullptr;
    const struct pyr_kv_index by_value = {.name = "all", .kind = PYR_KV_INDEX_BYTES, .bytes = 1};
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.indexes = &by_value;
    options.index_count = 1;
    CHECK_OK(pyr_kv_open(store, "table", &options, &shared.kv, &error), error);
    for (int number = 0; number < MOVERS; number++) {
        uint8_t key = (uint8_t)number;
        CHECK_OK(pyr_kv_put(shared.kv, &key, 1, &key, 1, &error), error);
    }
    CHECK_OK(pyr_kv_reader_open(shared.kv, &reader, &error), error);
    atomic_init(&shared.left, 1);
    pthread_t mover;
    CHECK_INT(pthread_create(&mover, nullptr, overwrite_loop, &shared), 0);
    for (int scan = 0; scan < SCANS; scan++) {
        const struct pyr_kv_range range = {.index = "all"};
        struct pyr_kv_entry entry;
        int count = 0;
        int last = -1;
        CHECK_OK(pyr_kv_scan(reader, &range, &error), error);
        for (; pyr_kv_next(reader, &entry); count++) {
            CHECK(*(const uint8_t *)entry.value >= last);
            last = *(const uint8_t *)entry.value;
        }
        CHECK_INT(count, MOVERS);
    }
    atomic_store(&shared.left, 0);
    CHECK_INT(pthread_join(mover, nullptr), 0);
    CHECK_INT(atomic_load(&shared.errors), 0);
    pyr_kv_reader_close(reader);
    CHECK_CLOSE(shared.kv);
    CHECK_CLOSE(store);
}

/* -- Locks -- */

enum { THREADS = 6, PAIR_READS = 200 };

static void start_threads(pthread_t threads[THREADS], void *(*run)(void *), struct shared *shared)
{
    atomic_store(&shared->left, THREADS);
    for (int index = 0; index < THREADS; index++) {
        CHECK_INT(pthread_create(&threads[index], nullptr, run, shared), 0);
    }
}

static void join_threads(const pthread_t threads[THREADS], struct shared *shared)
{
    for (int index = 0; index < THREADS; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
    }
    CHECK_INT(atomic_load(&shared->errors), 0);
}

/* Set the keys "x" and "y" of @kv to @value, in one write. */
static bool write_pair(struct pyr_kv *kv, int value)
{
    const struct pyr_kv_change both[2] = {
        {.key = "x", .key_bytes = 1, .value = &value, .value_bytes = sizeof value},
        {.key = "y", .key_bytes = 1, .value = &value, .value_bytes = sizeof value}};
    return pyr_kv_write(kv, both, 2, nullptr, nullptr) == PYR_OK;
}

/* Return whether the scan of @range finds two keys with the same value. */
static bool scan_pair(struct pyr_kv_reader *reader, const struct pyr_kv_range *range)
{
    struct pyr_kv_entry entry;
    int first = 0;
    if (pyr_kv_scan(reader, range, nullptr) != PYR_OK || !pyr_kv_next(reader, &entry)) {
        return false;
    }
    memcpy(&first, entry.value, sizeof first);
    return pyr_kv_next(reader, &entry) && memcmp(entry.value, &first, sizeof first) == 0 &&
           !pyr_kv_next(reader, &entry);
}

static bool get_pair(struct pyr_kv_txn *txn, void *is_equal)
{
    struct pyr_kv_entry x;
    struct pyr_kv_entry y;
    *(bool *)is_equal = pyr_kv_txn_get(txn, "x", 1, &x) && pyr_kv_txn_get(txn, "y", 1, &y) &&
                        memcmp(x.value, y.value, sizeof(int)) == 0;
    return true;
}

/* Read the pair in each way that promises a snapshot, always with a new reader. */
static void *read_pairs(void *ctx)
{
    const struct pyr_kv_range by_index = {.index = "all"};
    struct shared *shared = ctx;
    for (int round = 0; round < PAIR_READS; round++) {
        struct pyr_kv_reader *reader = nullptr;
        uint64_t estimate = 0;
        bool is_equal = false;
        bool is_good = pyr_kv_reader_open(shared->kv, &reader, nullptr) == PYR_OK &&
                       scan_pair(reader, &by_index) &&
                       pyr_kv_estimate(reader, &by_index, &estimate, nullptr) == PYR_OK &&
                       pyr_kv_pin(reader) > 0 && scan_pair(reader, nullptr) &&
                       pyr_kv_transact(shared->kv, get_pair, &is_equal, nullptr) == PYR_OK;
        atomic_fetch_add(&shared->errors, !is_good || !is_equal);
        pyr_kv_reader_close(reader);
    }
    atomic_fetch_sub(&shared->left, 1);
    return nullptr;
}

/* Readers finish while both locks are held, and then see snapshots while a writer prunes (KV-9). */
TEST(kv, reads_without_the_locks_of_writers)
{
    const struct pyr_kv_index by_value = {.name = "all", .kind = PYR_KV_INDEX_BYTES, .bytes = 1};
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct shared shared = {.kv = nullptr};
    struct pyr_kv_options options = {0};
    struct pyr_error error;
    pthread_t threads[THREADS];
    options.sync = PYR_SYNC_OS;
    options.is_ordered = true;
    options.indexes = &by_value;
    options.index_count = 1;
    CHECK_OK(pyr_kv_open(store, "table", &options, &shared.kv, &error), error);
    CHECK(write_pair(shared.kv, 0));

    kv_lock(shared.kv);
    store_lock(store);
    start_threads(threads, read_pairs, &shared);
    join_threads(threads, &shared);
    store_unlock(store);
    kv_unlock(shared.kv);

    for (uint64_t round = 0; round < case_scale(20); round++) {
        start_threads(threads, read_pairs, &shared);
        for (int value = 1; atomic_load(&shared.left) > 0; value++) {
            CHECK(write_pair(shared.kv, value));
        }
        join_threads(threads, &shared);
    }
    CHECK_CLOSE(shared.kv);
    CHECK_CLOSE(store);
}

/* A thread that writes the keys from `next` to `end` into its own table. */
struct table_writer {
    struct pyr_kv *kv;
    int next;
    int end;
    bool has_failed;
};

/* Write one key and two keys in turn. Each key must get its own number as its version. */
static void *write_numbers(void *ctx)
{
    struct table_writer *writer = ctx;
    while (writer->next < writer->end && !writer->has_failed) {
        const int keys[2] = {writer->next, writer->next + 1};
        const struct pyr_kv_change writes[2] = {
            {.key = &keys[0], .key_bytes = sizeof(int), .value = ""},
            {.key = &keys[1], .key_bytes = sizeof(int), .value = ""}};
        int count = writer->next % 3 == 0 ? 1 : 2;
        struct pyr_receipt receipt;
        writer->has_failed =
            pyr_kv_write(writer->kv, writes, (size_t)count, &receipt, nullptr) != PYR_OK ||
            receipt.offset != keys[0] || receipt.offset_end != keys[0] + count;
        writer->next += count;
    }
    return nullptr;
}

/* Run all @writers until they reach the key @end. Meanwhile, sync their logs @syncs times. */
static void run_writers(struct table_writer writers[THREADS], int end, int syncs)
{
    pthread_t threads[THREADS];
    for (int index = 0; index < THREADS; index++) {
        writers[index].end = end;
        CHECK_INT(pthread_create(&threads[index], nullptr, write_numbers, &writers[index]), 0);
    }
    for (int index = 0; index < syncs; index++) {
        CHECK_INT(pyr_log_sync(pyr_kv_log(writers[index % THREADS].kv), nullptr), PYR_OK);
    }
    for (int index = 0; index < THREADS; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
        CHECK(!writers[index].has_failed);
    }
}

/* Writers of different tables share a lock only once per batch. */
TEST(kv, writes_to_different_tables_in_parallel)
{
    enum { KEYS = 15000 };

    static const char *const names[THREADS] = {"a", "b", "c", "d", "e", "f"};
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct table_writer writers[THREADS] = {{.kv = nullptr}};
    struct pyr_kv_options options = {0};
    struct pyr_error error;
    options.sync = PYR_SYNC_BATCH;
    options.sync_interval_ms = 10 * HANG_TIMEOUT_MS;
    for (int index = 0; index < THREADS; index++) {
        CHECK_OK(pyr_kv_open(store, names[index], &options, &writers[index].kv, &error), error);
    }
    run_writers(writers, 1, 0);
    store_lock(store);
    run_writers(writers, 99, 0);
    store_unlock(store);

    uint64_t before = store->lock.acquisitions;
    run_writers(writers, KEYS, 0);
    printf("# %d threads wrote %d keys each, and took the store lock %" PRIu64 " times\n", THREADS,
           KEYS, store->lock.acquisitions - before);
    CHECK(store->lock.acquisitions - before < THREADS * KEYS / 20);
    CHECK_INT(usage_of(store->io)->shared.sites[USAGE_SITE_TABLE].started, 0);

    run_writers(writers, 2 * KEYS, THREADS);
    for (int index = 0; index < THREADS; index++) {
        struct pyr_kv_stats stat;
        CHECK_CLOSE(writers[index].kv);
        CHECK_OK(pyr_kv_open(store, names[index], &options, &writers[index].kv, &error), error);
        CHECK_INT(pyr_kv_stat(writers[index].kv, 0, &stat, nullptr), PYR_OK);
        CHECK_INT(stat.keys, 2 * KEYS);
        CHECK_INT(stat.version_end, 2 * KEYS);
        CHECK_CLOSE(writers[index].kv);
    }
    CHECK_CLOSE(store);
}

/* -- Caches -- */

enum { CACHED_KEYS = 8000, CACHED_BYTES = 1000 };

/* Read keys that are being evicted, and check that every value found is intact. */
static void *cache_read_loop(void *ctx)
{
    struct shared *shared = ctx;
    struct pyr_kv_reader *reader = nullptr;
    if (pyr_kv_reader_open(shared->kv, &reader, nullptr) != PYR_OK) {
        atomic_fetch_add(&shared->errors, 1);
        return nullptr;
    }
    for (uint32_t key = 0; atomic_load(&shared->left) > 0; key = (key * 5 + 1) % CACHED_KEYS) {
        struct pyr_kv_entry entry;
        uint8_t wanted[CACHED_BYTES];
        memset(wanted, (int)(key % 251), sizeof wanted);
        bool is_good =
            pyr_kv_get(reader, &key, sizeof key, &entry, nullptr) == PYR_ERR_NOT_FOUND ||
            (entry.value_bytes == sizeof wanted && memcmp(entry.value, wanted, sizeof wanted) == 0);
        atomic_fetch_add(&shared->errors, !is_good);
    }
    pyr_kv_reader_close(reader);
    return nullptr;
}

TEST(kv, evicts_safely_with_concurrent_readers)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct shared shared = {.kv = nullptr};
    struct pyr_error error;
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.is_cache = true;
    options.memory_bytes_max = 2 << 20;
    CHECK_OK(pyr_kv_open(store, "cache", &options, &shared.kv, &error), error);
    atomic_init(&shared.left, 1);
    pthread_t threads[2];
    for (int index = 0; index < 2; index++) {
        CHECK_INT(pthread_create(&threads[index], nullptr, cache_read_loop, &shared), 0);
    }
    for (uint32_t key = 0; key < CACHED_KEYS; key++) {
        uint8_t value[CACHED_BYTES];
        memset(value, (int)(key % 251), sizeof value);
        CHECK_OK(pyr_kv_put(shared.kv, &key, sizeof key, value, sizeof value, &error), error);
    }
    atomic_store(&shared.left, 0);
    for (int index = 0; index < 2; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
    }
    CHECK_INT(atomic_load(&shared.errors), 0);
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(shared.kv, 0, &stat, nullptr), PYR_OK);
    CHECK(stat.keys_evicted > CACHED_KEYS / 2);
    CHECK_CLOSE(shared.kv);
    CHECK_CLOSE(store);
}
