/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the deletion of a range in an embedded table. test/cluster/test_table_api.c has the cases
 * that also apply to served tables.
 *
 * Covers embed/kv_delete_range.c.
 */
#include <pyralog/kv.h>

#include "base/endian.h"
#include "embed_case.h"

enum { VALUE_BYTES = 1024 };

static const struct pyr_kv_index indexes[] = {
    {.name = "all", .kind = PYR_KV_INDEX_BYTES, .bytes = VALUE_BYTES},
    {.name = "most", .kind = PYR_KV_INDEX_BYTES, .bytes = VALUE_BYTES - 1},
};

struct fixture {
    const char *dir;
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_kv_options options;
    struct pyr_error error;
};

#define OK(call) CHECK_OK(call, fixture->error)

static void init_fixture(struct fixture *fixture, size_t index_count)
{
    fixture->dir = case_dir();
    fixture->options = (struct pyr_kv_options){0};
    fixture->options.sync = PYR_SYNC_OS;
    fixture->options.is_ordered = true;
    fixture->options.memory_bytes_max = 16 << 20;
    fixture->options.indexes = indexes;
    fixture->options.index_count = index_count;
}

static void open_table(struct fixture *fixture)
{
    fixture->store = embed_open_store(embed_path(fixture->dir, "data"));
    OK(pyr_kv_open(fixture->store, "table", &fixture->options, &fixture->kv, &fixture->error));
}

static void close_table(struct fixture *fixture)
{
    CHECK_CLOSE(fixture->kv);
    CHECK_CLOSE(fixture->store);
}

/* Put the big-endian numbers from 0 to @end as keys, and return how many the table accepts. */
static uint32_t fill(struct fixture *fixture, uint32_t end, size_t key_bytes)
{
    static const uint8_t value[VALUE_BYTES];
    uint8_t key[VALUE_BYTES] = {0};
    for (uint32_t number = 0; number < end; number++) {
        put_be32(key, number);
        if (pyr_kv_put(fixture->kv, key, key_bytes, value, sizeof value, nullptr) != PYR_OK) {
            return number;
        }
    }
    return end;
}

static uint64_t count_keys(struct pyr_kv *kv, const char *index)
{
    const struct pyr_kv_range range = {.index = index, .is_keys_only = true};
    struct pyr_kv_reader *reader = nullptr;
    uint64_t count = 0;
    CHECK_INT(pyr_kv_reader_open(kv, &reader, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_scan(reader, &range, nullptr), PYR_OK);
    while (pyr_kv_next(reader, nullptr)) {
        count++;
    }
    pyr_kv_reader_close(reader);
    return count;
}

static uint64_t delete_range(struct fixture *fixture, const struct pyr_kv_range *range)
{
    uint64_t count = UINT64_MAX;
    OK(pyr_kv_delete_range(fixture->kv, range, &count, &fixture->error));
    return count;
}

TEST(kv_delete_range, is_seen_by_indexes_watchers_transactions_and_views)
{
    enum { KEYS = 3000, FIRST = 0x100, END = 0xa00 };

    const struct pyr_kv_range range = {.first = {"\0\0\x01", 3}, .end = {"\0\0\x0a", 3}};
    struct fixture *fixture = &(struct fixture){0};
    struct pyr_kv_watch *watch = nullptr;
    struct pyr_kv_txn *txn = nullptr;
    struct pyr_kv *view = nullptr;
    struct pyr_record change;
    init_fixture(fixture, 1);
    open_table(fixture);
    CHECK_INT(fill(fixture, KEYS, 4), KEYS);
    OK(pyr_kv_watch_open(fixture->kv, nullptr, PYR_READ_END, &watch, &fixture->error));
    OK(pyr_kv_txn_begin(fixture->kv, &txn, &fixture->error));

    CHECK_INT(delete_range(fixture, &range), END - FIRST);
    CHECK_INT(delete_range(fixture, &range), 0);
    CHECK_INT(count_keys(fixture->kv, "all"), KEYS - (END - FIRST));
    for (uint32_t number = FIRST; number < END; number++) {
        OK(pyr_kv_watch_next(watch, 0, &change, &fixture->error));
        CHECK(!change.value && get_be32(change.key) == number);
    }
    CHECK_INT(pyr_kv_watch_next(watch, 0, &change, nullptr), PYR_ERR_TIMEOUT);
    pyr_kv_watch_close(watch);
    CHECK(pyr_kv_txn_get(txn, "\0\0\x05\0", 4, nullptr));
    pyr_kv_txn_put(txn, "other", 5, "", 0);
    CHECK_INT(pyr_kv_txn_commit(txn, nullptr, nullptr), PYR_ERR_CONDITION);
    OK(pyr_kv_open_as_of(fixture->kv, 0, KEYS, &fixture->options, &view, &fixture->error));
    CHECK_INT(pyr_kv_delete_range(view, nullptr, nullptr, nullptr), PYR_ERR_UNSUPPORTED);
    CHECK_INT(count_keys(view, nullptr), KEYS);
    CHECK_CLOSE(view);

    close_table(fixture);
    open_table(fixture);
    CHECK_INT(count_keys(fixture->kv, nullptr), KEYS - (END - FIRST));
    close_table(fixture);
}

/* The tombstones of one chunk in both indexes need more memory than a full table has for them. */
TEST(kv_delete_range, empties_a_full_table)
{
    struct fixture *fixture = &(struct fixture){0};
    init_fixture(fixture, 2);
    open_table(fixture);
    uint32_t count = fill(fixture, UINT32_MAX, 4);
    CHECK(count > 2000);
    CHECK_INT(delete_range(fixture, nullptr), count);
    CHECK_INT(count_keys(fixture->kv, "most"), 0);
    CHECK(fill(fixture, count, 4) > count / 2);
    close_table(fixture);
}

/* The pin keeps all deleted values, so the deletion fails after a part of the range. */
TEST(kv_delete_range, can_be_repeated_after_an_error)
{
    struct fixture *fixture = &(struct fixture){0};
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_entry first;
    init_fixture(fixture, 2);
    open_table(fixture);
    uint32_t count = fill(fixture, UINT32_MAX, 4);
    OK(pyr_kv_reader_open(fixture->kv, &reader, &fixture->error));
    (void)pyr_kv_pin(reader);
    CHECK_ERR(pyr_kv_delete_range(fixture->kv, nullptr, nullptr, &fixture->error),
              PYR_ERR_TABLE_FULL, fixture->error);
    pyr_kv_unpin(reader);
    OK(pyr_kv_scan(reader, nullptr, &fixture->error));
    CHECK(pyr_kv_next(reader, &first));
    uint32_t left = count - get_be32(first.key);
    pyr_kv_reader_close(reader);
    CHECK_INT(delete_range(fixture, nullptr), left);
    close_table(fixture);
}

/* The keys of one chunk are more than a small cache accepts in one write. */
TEST(kv_delete_range, empties_a_cache)
{
    struct fixture *fixture = &(struct fixture){0};
    init_fixture(fixture, 0);
    fixture->options.is_cache = true;
    fixture->options.memory_bytes_max = 3 << 19;
    open_table(fixture);
    CHECK_INT(fill(fixture, 100, VALUE_BYTES), 100);
    CHECK_INT(delete_range(fixture, nullptr), 100);
    close_table(fixture);
}
