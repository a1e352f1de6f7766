/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests pyr_store_profile with planted leaks, lock waits and cache misses.
 *
 * Covers profile/resources.c and profile/wait_charts.c.
 */
#include <cjson/cJSON.h>
#include <stdlib.h>
#include <unistd.h>

#include "embed/kv.h"
#include "embed_case.h"
#include "profile/resources.h"

enum { LEAK_BYTES = 300000, LEAKS_MAX = 256 };

struct fixture {
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_kv_reader *reader;
    struct pyr_error error;
    char *text; /* The last profile. */
    cJSON *json;
    struct pyr_kv_txn *leaks[LEAKS_MAX];
    size_t steps;
};

static void open_table(struct fixture *fixture, bool is_cache)
{
    struct pyr_kv_options options = {0};
    options.sync = PYR_SYNC_OS;
    options.is_cache = is_cache;
    options.memory_bytes_max = is_cache ? 2 << 20 : 1 << 30;
    fixture->store = embed_open_store(embed_path(case_dir(), "data"));
    CHECK_INT(pyr_kv_open(fixture->store, "users", &options, &fixture->kv, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_reader_open(fixture->kv, &fixture->reader, nullptr), PYR_OK);
}

static void close_all(struct fixture *fixture)
{
    for (size_t index = 0; index < LEAKS_MAX; index++) {
        pyr_kv_txn_abort(fixture->leaks[index]);
    }
    pyr_kv_reader_close(fixture->reader);
    CHECK_CLOSE(fixture->kv);
    CHECK_CLOSE(fixture->store);
    free(fixture->text);
    cJSON_Delete(fixture->json);
}

/* Take a profile. With a @step, it lasts 200 ms, and @step runs between its readings. */
static const char *profile(struct fixture *fixture,
                           enum pyr_profile_kind kind,
                           enum pyr_profile_format format,
                           bool (*step)(void *ctx, uint32_t ms))
{
    size_t bytes = 0;
    free(fixture->text);
    FILE *out = open_memstream(&fixture->text, &bytes);
    const struct profile_request request = {
        fixture->store->io, kind, format, false, 200, step, fixture, .out = out};
    CHECK_OK(step ? profile_resources(&request, &fixture->error)
                  : pyr_store_profile(fixture->store, kind, format, 0, out, &fixture->error),
             fixture->error);
    CHECK_INT(fclose(out), 0);
    cJSON_Delete(fixture->json);
    fixture->json = cJSON_Parse(fixture->text);
    CHECK(fixture->json || format != PYR_PROFILE_JSON);
    return fixture->text;
}

/* Return @key of the row of @table that starts with @first and @second (unless NULL), or 0. */
static int64_t cell(const struct fixture *fixture,
                    const char *table,
                    const char *first,
                    const char *second,
                    const char *key)
{
    const cJSON *row = nullptr;
    CHECK(cJSON_HasObjectItem(fixture->json, table));
    cJSON_ArrayForEach(row, cJSON_GetObjectItem(fixture->json, table))
    {
        if (strcmp(row->child->valuestring, first) == 0 &&
            (!second || strcmp(row->child->next->valuestring, second) == 0)) {
            return (int64_t)cJSON_GetObjectItem(row, key)->valuedouble;
        }
    }
    return 0;
}

/* -- Memory -- */

static struct pyr_kv_txn *begin_large_transaction(struct fixture *fixture)
{
    static const char value[LEAK_BYTES];
    struct pyr_kv_txn *txn = nullptr;
    CHECK_INT(pyr_kv_txn_begin(fixture->kv, &txn, nullptr), PYR_OK);
    pyr_kv_txn_put(txn, "key", 3, value, sizeof value);
    return txn;
}

static bool pause_briefly(void *ctx, uint32_t ms)
{
    ((struct fixture *)ctx)->steps++;
    (void)usleep(ms * 1000);
    return true;
}

static bool planted_leak(void *ctx, uint32_t ms)
{
    struct fixture *fixture = ctx;
    CHECK(fixture->steps < LEAKS_MAX);
    fixture->leaks[fixture->steps] = begin_large_transaction(fixture);
    return pause_briefly(ctx, ms);
}

/* Allocates as much as the leak, and keeps only the first transaction. */
static bool allocate_and_free(void *ctx, uint32_t ms)
{
    struct fixture *fixture = ctx;
    if (fixture->steps == 0) {
        fixture->leaks[0] = begin_large_transaction(fixture);
    }
    pyr_kv_txn_abort(begin_large_transaction(fixture));
    return pause_briefly(ctx, ms);
}

TEST(store_profile, names_a_planted_leak_and_nothing_else)
{
    struct fixture fixture = {0};
    open_table(&fixture, false);
    profile(&fixture, PYR_PROFILE_HEAP, PYR_PROFILE_JSON, allocate_and_free);
    CHECK_INT(cell(&fixture, "growth", "table", nullptr, "bytes_per_second"), 0);
    CHECK(cell(&fixture, "subsystems", "table", nullptr, "allocated_bytes_per_second") > 0);
    int64_t before = cell(&fixture, "subsystems", "table", nullptr, "bytes");
    CHECK(cell(&fixture, "subsystems", "table", nullptr, "peak_bytes") >= before + LEAK_BYTES);

    const char *text = profile(&fixture, PYR_PROFILE_HEAP, PYR_PROFILE_JSON, planted_leak);
    CHECK(cell(&fixture, "growth", "table", nullptr, "bytes_per_second") > 0);
    CHECK(cell(&fixture, "subsystems", "table", nullptr, "bytes") >=
          before + 4 * (int64_t)LEAK_BYTES);
    CHECK_INT(cell(&fixture, "growth", "wal", nullptr, "bytes_per_second"), 0);
    CHECK(strstr(text, "< planted_leak"));
    CHECK(strstr(profile(&fixture, PYR_PROFILE_HEAP, PYR_PROFILE_COLLAPSED, nullptr),
                 ";planted_leak;"));

    for (size_t index = 0; index < LEAKS_MAX; index++) {
        pyr_kv_txn_abort(fixture.leaks[index]);
        fixture.leaks[index] = nullptr;
    }
    CHECK(!strstr(profile(&fixture, PYR_PROFILE_HEAP, PYR_PROFILE_COLLAPSED, nullptr),
                  "planted_leak"));
    close_all(&fixture);
}

/* -- Locks -- */

static void *planted_waiter(void *kv)
{
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(kv, 0, &stat, nullptr), PYR_OK);
    return nullptr;
}

static bool lock_and_pause(void *ctx, uint32_t ms)
{
    const struct fixture *fixture = ctx;
    (void)planted_waiter(fixture->kv);
    return pause_briefly(ctx, ms);
}

TEST(store_profile, shows_a_planted_lock_wait)
{
    struct fixture fixture = {0};
    pthread_t thread;
    open_table(&fixture, false);
    profile(&fixture, PYR_PROFILE_LOCKS, PYR_PROFILE_JSON, nullptr);
    CHECK_INT(cell(&fixture, "sites", "table", "lock", "waits"), 0);

    io_mutex_lock_as(&fixture.kv->lock, "planted_holder");
    CHECK_INT(pthread_create(&thread, nullptr, planted_waiter, fixture.kv), 0);
    while (usage_of(fixture.store->io)->shared.sites[USAGE_SITE_TABLE].started == 0) {
        (void)usleep(1000);
    }
    kv_unlock(fixture.kv);
    CHECK_INT(pthread_join(thread, nullptr), 0);

    profile(&fixture, PYR_PROFILE_LOCKS, PYR_PROFILE_JSON, nullptr);
    CHECK_INT(cell(&fixture, "sites", "table", "lock", "waits"), 1);
    CHECK(cell(&fixture, "sites", "table", "lock", "max_ns") > 0);
    CHECK_INT(cell(&fixture, "sites", "table", "lock", "max_ns"),
              cell(&fixture, "sites", "table", "lock", "mean_ns"));
    CHECK(strstr(profile(&fixture, PYR_PROFILE_LOCKS, PYR_PROFILE_DOT, nullptr),
                 "\"pyr_kv_stat\" -> \"planted_holder\" [label=\"table lock\\n1 wait,"));
    CHECK(strstr(profile(&fixture, PYR_PROFILE_LOCKS, PYR_PROFILE_COLLAPSED, nullptr),
                 ";planted_waiter;pyr_kv_stat"));
    const char *row =
        strstr(profile(&fixture, PYR_PROFILE_LOCKS, PYR_PROFILE_SVG, nullptr), "table lock");
    CHECK(row && strstr(row, ">1</text>") &&
          strstr(row, ">1</text>") < strstr(row, "transport lock"));

    /* A profile with a duration leaves out earlier waits. */
    profile(&fixture, PYR_PROFILE_LOCKS, PYR_PROFILE_JSON, lock_and_pause);
    CHECK(cell(&fixture, "sites", "table", "lock", "acquisitions") > 0);
    CHECK_INT(cell(&fixture, "sites", "table", "lock", "max_ns"), 0);
    close_all(&fixture);
}

/* -- Caches -- */

static bool look_up_keys(void *ctx, uint32_t ms)
{
    struct fixture *fixture = ctx;
    if (fixture->steps == 0) {
        CHECK(pyr_kv_get(fixture->reader, "kept", 4, nullptr, nullptr) == PYR_OK);
        CHECK(pyr_kv_get(fixture->reader, "never", 5, nullptr, nullptr) == PYR_ERR_NOT_FOUND);
        CHECK_INT(pyr_store_profile(fixture->store, PYR_PROFILE_CACHE, PYR_PROFILE_CSV, 1, stdout,
                                    nullptr),
                  PYR_ERR_BUSY);
    }
    return pause_briefly(ctx, ms);
}

TEST(store_profile, explains_the_misses_of_a_table)
{
    static const char value[4000];
    struct fixture fixture = {0};
    open_table(&fixture, true);
    for (int key = 0; key < 1000; key++) {
        CHECK_INT(pyr_kv_put(fixture.kv, &key, sizeof key, value, sizeof value, nullptr), PYR_OK);
    }
    int64_t missed = 0;
    for (int key = 0; key < 1000; key++) {
        missed +=
            pyr_kv_get(fixture.reader, &key, sizeof key, nullptr, nullptr) == PYR_ERR_NOT_FOUND;
    }
    pyr_kv_release(fixture.reader);
    profile(&fixture, PYR_PROFILE_CACHE, PYR_PROFILE_JSON, nullptr);
    CHECK_INT(cell(&fixture, "caches", "table", nullptr, "misses"), missed);
    CHECK(cell(&fixture, "caches", "table", nullptr, "evictions") >= missed);
    CHECK(cell(&fixture, "misses", "table", "evicted", "count") > missed * 8 / 10);

    const struct pyr_kv_change write = {"brief", 5, "v", 1, .ttl_ms = 1};
    CHECK_INT(pyr_kv_write(fixture.kv, &write, 1, nullptr, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_put(fixture.kv, "kept", 4, "value", 5, nullptr), PYR_OK);
    while (pyr_kv_get(fixture.reader, "brief", 5, nullptr, nullptr) == PYR_OK) {
        (void)usleep(1000);
    }
    const char *trace = profile(&fixture, PYR_PROFILE_CACHE, PYR_PROFILE_CSV, look_up_keys);
    CHECK(strstr(trace, ",table,users-0,") && strstr(trace, ",5,hit\n") &&
          strstr(trace, ",0,absent\n"));
    CHECK(!strstr(trace, "evicted"));

    /* The counts outlive the table. */
    pyr_kv_reader_close(fixture.reader);
    CHECK_CLOSE(fixture.kv);
    fixture.reader = nullptr;
    fixture.kv = nullptr;
    profile(&fixture, PYR_PROFILE_CACHE, PYR_PROFILE_JSON, nullptr);
    CHECK_INT(cell(&fixture, "misses", "table", "expired", "count"), 1);
    close_all(&fixture);
}

static void read_one(struct pyr_log *log, int64_t offset)
{
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    CHECK_INT(pyr_reader_open(log, offset, &reader, nullptr), PYR_OK);
    CHECK_INT(pyr_reader_next(reader, 0, &record, nullptr), PYR_OK);
    pyr_reader_close(reader);
}

TEST(store_profile, explains_the_misses_of_a_log_and_counts_its_io)
{
    static const char value[100000];
    const struct pyr_record record = {.value = value, .value_bytes = sizeof value};
    const char *dir = embed_path(case_dir(), "data");
    struct fixture fixture = {0};
    struct pyr_store_options options = {0};
    struct pyr_log *log = nullptr;
    options.cache_bytes_max = 1 << 20;
    for (int opening = 0; opening < 2; opening++) {
        CHECK_CLOSE(log);
        CHECK_CLOSE(fixture.store);
        CHECK_INT(pyr_store_open(dir, &options, &fixture.store, nullptr), PYR_OK);
        CHECK_INT(pyr_store_open_log(fixture.store, "events", 0, nullptr, &log, nullptr), PYR_OK);
        CHECK_INT(pyr_log_append(log, &record, nullptr, nullptr), PYR_OK);
    }
    for (int index = 0; index < 30; index++) {
        CHECK_INT(pyr_log_append(log, &record, nullptr, nullptr), PYR_OK);
    }
    read_one(log, 31);
    read_one(log, 2);
    read_one(log, 0);
    profile(&fixture, PYR_PROFILE_CACHE, PYR_PROFILE_JSON, nullptr);
    CHECK_INT(cell(&fixture, "caches", "write", nullptr, "hits"), 1);
    CHECK_INT(cell(&fixture, "misses", "write", "evicted", "count"), 1);
    CHECK_INT(cell(&fixture, "misses", "write", "cold", "count"), 1);

    profile(&fixture, PYR_PROFILE_IO, PYR_PROFILE_JSON, nullptr);
    CHECK(cell(&fixture, "io", "wal", "write_sync", "count") +
              cell(&fixture, "io", "wal", "sync", "count") >=
          31);
    CHECK(cell(&fixture, "io", "segment", "write", "bytes") >= 20 * (int64_t)sizeof value);
    CHECK(cell(&fixture, "io", "segment", "read", "bytes") >= 2 * (int64_t)sizeof value);
    CHECK(cell(&fixture, "io", "segment", "read", "p99_ns") >=
          cell(&fixture, "io", "segment", "read", "mean_ns"));

    CHECK_INT(pyr_store_profile(fixture.store, PYR_PROFILE_IO, PYR_PROFILE_SVG, 0, stdout, nullptr),
              PYR_ERR_INVALID);
    CHECK_INT(
        pyr_store_profile(fixture.store, PYR_PROFILE_CACHE, PYR_PROFILE_CSV, 0, stdout, nullptr),
        PYR_ERR_INVALID);
    CHECK_CLOSE(log);
    close_all(&fixture);
}

static bool skip_wait(void *, uint32_t)
{
    return true;
}

TEST(store_profile, says_that_there_was_no_io)
{
    struct fixture fixture = {0};
    open_table(&fixture, false);
    CHECK(!strstr(profile(&fixture, PYR_PROFILE_IO, PYR_PROFILE_TEXT, nullptr), "no file I/O"));
    while (strstr(profile(&fixture, PYR_PROFILE_IO, PYR_PROFILE_TEXT, skip_wait), "OPERATION")) {
        /* The new store is still writing. */
    }
    CHECK(strstr(fixture.text, "no file I/O"));
    close_all(&fixture);
}
