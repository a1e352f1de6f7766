/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests embedded tables at their memory limit: they reopen, and they reuse what is deleted.
 */
#include <pyralog/kv.h>

#include "base/endian.h"
#include "base/limits.h"
#include "embed_case.h"

enum { KEY_BYTES = 16, BATCH = 20 };

struct full_table {
    struct pyr_kv_options options;
    struct pyr_store *store;
    struct pyr_kv *kv;
    uint64_t key_count;
};

static void open_full(struct full_table *table, const char *name)
{
    struct pyr_error error;
    CHECK_OK(pyr_kv_open(table->store, name, &table->options, &table->kv, &error), error);
}

/* Set BATCH keys, from number @first on, to values of @bytes, or delete them if @bytes is 0. */
static enum pyr_err write_batch(struct full_table *table, uint64_t first, size_t bytes)
{
    static const uint8_t value[1000];
    uint8_t keys[BATCH][KEY_BYTES];
    struct pyr_kv_change writes[BATCH];
    for (uint64_t index = 0; index < BATCH; index++) {
        put_be64(keys[index], (first + index) * UINT64_C(0x9e3779b97f4a7c15));
        put_be64(keys[index] + sizeof first, first + index);
        writes[index] = (struct pyr_kv_change){.key = keys[index],
                                               .key_bytes = KEY_BYTES,
                                               .value = bytes > 0 ? value : nullptr,
                                               .value_bytes = bytes,
                                               .kind = bytes > 0 ? PYR_KV_PUT : PYR_KV_DELETE};
    }
    return pyr_kv_write(table->kv, writes, BATCH, nullptr, nullptr);
}

/* Add keys with values of @bytes until the table is full, and return how many it took. */
static uint64_t fill_up(struct full_table *table, size_t bytes)
{
    uint64_t first = table->key_count;
    while (write_batch(table, table->key_count, bytes) == PYR_OK) {
        table->key_count += BATCH;
    }
    return table->key_count - first;
}

static void check_reopens(struct full_table *table, const char *name)
{
    struct pyr_kv_stats before;
    struct pyr_kv_stats after;
    CHECK_INT(pyr_kv_stat(table->kv, 0, &before, nullptr), PYR_OK);
    CHECK_CLOSE(table->kv);
    open_full(table, name);
    CHECK_INT(pyr_kv_stat(table->kv, 0, &after, nullptr), PYR_OK);
    CHECK_INT(after.keys, before.keys);
}

/* KV-21, KV-20. A load uses another hash seed or another order than the writes did, so it needs
 * more memory or less. Without a snapshot, it replays the log as after a crash. */
TEST(kv_full, reopens_with_the_same_options)
{
    static const struct pyr_kv_index index = {.name = "i", .kind = PYR_KV_INDEX_BYTES, .bytes = 8};

    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    for (uint64_t round = 0; round < 4 * case_scale(20); round++) {
        char name[32];
        (void)snprintf(name, sizeof name, "table-%d", (int)round);
        struct full_table table = {.store = store};
        table.options = (struct pyr_kv_options){0};
        table.options.sync = PYR_SYNC_OS;
        /* In a smaller table, the holes that KV-20 allows can take all that the deletes free. */
        table.options.memory_bytes_max = (4 * MIB) + (round * 50 * KIB);
        table.options.is_ordered = round % 4 > 0;
        table.options.indexes = &index;
        table.options.index_count = round % 4 > 1;
        table.options.is_larger_than_memory = round % 8 == 7;
        open_full(&table, name);

        uint64_t count = fill_up(&table, 16);
        check_reopens(&table, name);
        for (uint64_t first = 0; first < count; first += (uint64_t)2 * BATCH) {
            CHECK_INT(write_batch(&table, first, 0), PYR_OK);
        }
        CHECK(fill_up(&table, 300) * 300 > table.options.memory_bytes_max / 16);
        check_reopens(&table, name);
        CHECK_INT(pyr_kv_snapshot(table.kv, nullptr), PYR_OK);
        check_reopens(&table, name);
        CHECK_INT(write_batch(&table, BATCH, 0), PYR_OK);
        CHECK_CLOSE(table.kv);

        table.options.memory_bytes_max /= 8;
        struct pyr_error error;
        CHECK_ERR(pyr_kv_open(store, name, &table.options, &table.kv, &error), PYR_ERR_TABLE_FULL,
                  error);
        CHECK(strstr(error.message, " bytes"));
    }
    CHECK_CLOSE(store);
}

TEST(kv_full, accepts_smaller_values)
{
    struct full_table table = {.store = embed_open_store(embed_path(case_dir(), "data"))};
    table.options = (struct pyr_kv_options){0};
    table.options.sync = PYR_SYNC_OS;
    table.options.memory_bytes_max = 2 * MIB;
    open_full(&table, "table");
    uint64_t count = fill_up(&table, 1000);
    (void)fill_up(&table, 1);

    for (uint64_t first = 0; first < count; first += BATCH) {
        CHECK_INT(write_batch(&table, first, 500), PYR_OK);
    }
    check_reopens(&table, "table");
    CHECK_CLOSE(table.kv);
    CHECK_CLOSE(table.store);
}
