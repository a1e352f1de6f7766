/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests tables in cache mode: eviction, hit counters, resizing, and reopening from the log.
 *
 * Covers the cache paths of kv/engine_write.c, embed/kv_open.c and embed/kv_write.c.
 */
#include <inttypes.h>
#include <pyralog/kv.h>

#include "base/prng.h"
#include "embed_case.h"

enum { KEY_BYTES = 16, VALUE_BYTES = 400, HOT = 50, COLD = 12000, READ_INTERVAL = 1000 };

#define CACHE_BYTES ((uint64_t)2 << 20)

struct fixture {
    const char *dir;
    uint8_t hit_percent;
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader;
    struct pyr_error error;
};

static void open_cache(struct fixture *fixture, uint64_t bytes)
{
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.is_cache = true;
    options.replace_options = true;
    options.memory_bytes_max = bytes;
    options.cache_hit_percent = fixture->hit_percent;
    fixture->store = embed_open_store(fixture->dir);
    CHECK_OK(pyr_kv_open(fixture->store, "cache", &options, &fixture->kv, &fixture->error),
             fixture->error);
    CHECK_OK(pyr_kv_reader_open(fixture->kv, &fixture->reader, &fixture->error), fixture->error);
}

static void close_cache(struct fixture *fixture)
{
    pyr_kv_reader_close(fixture->reader);
    CHECK_CLOSE(fixture->kv);
    CHECK_CLOSE(fixture->store);
}

static void key_of(int number, char key[KEY_BYTES + 1])
{
    (void)snprintf(key, KEY_BYTES + 1, "key %012d", number);
}

static void put(struct fixture *fixture, int number)
{
    static const char value[VALUE_BYTES];
    char key[KEY_BYTES + 1];
    key_of(number, key);
    CHECK_OK(pyr_kv_put(fixture->kv, key, KEY_BYTES, value, sizeof value, &fixture->error),
             fixture->error);
}

static bool has_key(struct fixture *fixture, int number)
{
    char key[KEY_BYTES + 1];
    key_of(number, key);
    return pyr_kv_get(fixture->reader, key, KEY_BYTES, nullptr, nullptr) == PYR_OK;
}

/* Write three times the cache's capacity, and periodically read the hot keys. */
static void fill(struct fixture *fixture)
{
    for (int number = 0; number < COLD; number++) {
        put(fixture, number);
        for (int hot = 0; hot < HOT && number % READ_INTERVAL == HOT; hot++) {
            CHECK(has_key(fixture, hot));
        }
        pyr_kv_release(fixture->reader);
    }
}

/* Evictions are logged, so the cache has the same keys after a restart. */
TEST(kv_cache, evicts_cold_keys_to_stay_within_its_limit)
{
    struct fixture fixture = {.dir = embed_path(case_dir(), "data")};
    open_cache(&fixture, CACHE_BYTES);
    fill(&fixture);
    struct pyr_kv_stats before;
    CHECK_INT(pyr_kv_stat(fixture.kv, 0, &before, nullptr), PYR_OK);
    CHECK(before.keys > 2000 && before.keys < COLD / 2);
    CHECK_INT(before.hits, HOT * (COLD / READ_INTERVAL));
    CHECK_INT(before.misses, 0);
    CHECK(before.keys_evicted >= COLD - before.keys && before.evictions_skipped >= HOT);
    CHECK(!has_key(&fixture, HOT + 1));
    CHECK_INT(pyr_kv_stat(fixture.kv, 0, &before, nullptr), PYR_OK);
    CHECK_INT(before.misses, 1);

    close_cache(&fixture);
    open_cache(&fixture, CACHE_BYTES);
    struct pyr_kv_stats after;
    CHECK_INT(pyr_kv_stat(fixture.kv, 0, &after, nullptr), PYR_OK);
    CHECK_INT(after.keys, before.keys);
    CHECK(has_key(&fixture, 0) && has_key(&fixture, COLD - 1));
    fill(&fixture);
    close_cache(&fixture);
}

TEST(kv_cache, rejects_large_values_and_keeps_the_newest_keys_in_less_memory)
{
    struct fixture fixture = {.dir = embed_path(case_dir(), "data")};
    open_cache(&fixture, 4 * CACHE_BYTES);
    fill(&fixture);
    static const char large[CACHE_BYTES / 8 + 1];
    CHECK_ERR(pyr_kv_put(fixture.kv, "large", 5, large, sizeof large, &fixture.error),
              PYR_ERR_TOO_LARGE, fixture.error);
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(fixture.kv, 0, &stat, nullptr), PYR_OK);
    CHECK_INT(stat.changes_accepted, COLD);
    CHECK_INT(stat.changes_rejected, 1);
    close_cache(&fixture);

    open_cache(&fixture, CACHE_BYTES);
    CHECK_INT(pyr_kv_stat(fixture.kv, 0, &stat, nullptr), PYR_OK);
    CHECK(stat.keys * VALUE_BYTES > CACHE_BYTES / 2);
    CHECK(has_key(&fixture, COLD - 1) && !has_key(&fixture, 1));
    put(&fixture, 1);
    CHECK(has_key(&fixture, 1));
    close_cache(&fixture);
    open_cache(&fixture, CACHE_BYTES);
    CHECK(has_key(&fixture, 1) && has_key(&fixture, COLD - 1) && !has_key(&fixture, 2));

    const struct pyr_kv_index index = {.name = "a", .kind = PYR_KV_INDEX_BYTES, .bytes = 1};
    struct pyr_kv_options options = {0};
    options.is_cache = true;
    options.indexes = &index;
    options.index_count = 1;
    struct pyr_kv *other = nullptr;
    CHECK_ERR(pyr_kv_open(fixture.store, "other", &options, &other, &fixture.error),
              PYR_ERR_UNSUPPORTED, fixture.error);
    close_cache(&fixture);
}

TEST(kv_cache, refuses_a_table_that_is_not_a_cache)
{
    const struct pyr_kv_index index = {.name = "a", .kind = PYR_KV_INDEX_BYTES, .bytes = 1};
    const char *dir = case_dir();
    struct fixture fixture = {.store = embed_open_store(dir)};
    struct pyr_kv_options cache = {0};
    cache.is_cache = true;

    for (size_t index_count = 0; index_count < 2; index_count++) {
        struct pyr_kv_options options = {0};
        options.indexes = &index;
        options.index_count = index_count;
        options.replace_options = true;
        CHECK_INT(pyr_kv_open(fixture.store, "table", &options, &fixture.kv, nullptr), PYR_OK);
        put(&fixture, 1);
        CHECK_CLOSE(fixture.kv);
        CHECK_INT(pyr_kv_open(fixture.store, "table", &cache, &fixture.kv, nullptr),
                  PYR_ERR_INVALID);

        struct pyr_kv_info info;
        struct pyr_kv_stats stat;
        CHECK_INT(pyr_kv_open(fixture.store, "table", nullptr, &fixture.kv, nullptr), PYR_OK);
        pyr_kv_describe(fixture.kv, &info);
        CHECK_INT(pyr_kv_stat(fixture.kv, 0, &stat, nullptr), PYR_OK);
        CHECK_INT(info.index_count, index_count);
        CHECK_INT(stat.keys, 1);
        CHECK_CLOSE(fixture.kv);
    }

    cache.replace_options = true;
    CHECK_INT(pyr_kv_open(fixture.store, "table", &cache, &fixture.kv, nullptr), PYR_OK);
    close_cache(&fixture);
}

/* Look up @count random keys below @keys, and return the number of hits. Inserts each missing key,
 * and occasionally a key that is never read. */
static int run_lookups(struct fixture *fixture, struct prng *prng, uint64_t keys, int count)
{
    int found = 0;
    for (int turn = 0; turn < count; turn++) {
        int number = (int)prng_below(prng, keys);
        bool is_hit = has_key(fixture, number);
        found += is_hit;
        if (!is_hit || turn % 16 == 0) {
            put(fixture, is_hit ? COLD + (int)prng_below(prng, 1 << 30) : number);
        }
    }
    return found;
}

TEST(kv_cache, grows_and_shrinks_to_the_target_hit_rate)
{
    const uint64_t limit = 4 * CACHE_BYTES;
    struct fixture fixture = {.dir = embed_path(case_dir(), "data"), .hit_percent = 90};
    struct prng prng = prng_of(case_seed(1), 0);
    struct pyr_kv_stats grown;
    struct pyr_kv_stats shrunk;
    open_cache(&fixture, limit);

    (void)run_lookups(&fixture, &prng, 8000, 100000);
    CHECK(run_lookups(&fixture, &prng, 8000, 10000) > 8700);
    CHECK_INT(pyr_kv_stat(fixture.kv, 0, &grown, nullptr), PYR_OK);
    (void)run_lookups(&fixture, &prng, HOT, 200000);
    CHECK_INT(pyr_kv_stat(fixture.kv, 0, &shrunk, nullptr), PYR_OK);

    CHECK(grown.bytes > limit / 2 && grown.bytes_target < limit);
    CHECK_INT(shrunk.bytes_target, limit / 4);
    CHECK(shrunk.bytes <= limit / 4);
    close_cache(&fixture);
}
