/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the key-value workloads of contender.h against SQLite.
 *
 * It uses a table without row ids, prepared statements, a WAL that is not synced,
 * and a page cache that holds all data unless there is a memory limit. Bulk puts use transactions
 * of 1000. All threads share one connection with an exclusive lock, which is fastest for one
 * thread, so the cases with several threads say little about SQLite.
 */
#include <pthread.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/limits.h"
#include "tables/contender.h"

enum { PUTS_A_TRANSACTION = 1000, CACHE_BYTES_A_KEY = 300 };

#define DIR_NAME "sqlite"

struct lite {
    struct contender_plan plan;
    sqlite3 *db;
    pthread_mutex_t lock; /* Protects `put`. */
    sqlite3_stmt *put;
    sqlite3_stmt *remove;
    int puts; /* In the open transaction. */
};

struct lite_reader {
    const struct lite *lite;
    sqlite3_stmt *get;
};

static void must(int result)
{
    if (result != SQLITE_OK && result != SQLITE_DONE) {
        bench_fail("sqlite: %s", sqlite3_errstr(result));
    }
}

static void execute(const struct lite *lite, const char *text)
{
    must(sqlite3_exec(lite->db, text, nullptr, nullptr, nullptr));
}

static sqlite3_stmt *prepare(const struct lite *lite, const char *text)
{
    sqlite3_stmt *statement = nullptr;
    must(sqlite3_prepare_v2(lite->db, text, -1, &statement, nullptr));
    return statement;
}

static void bind_key(sqlite3_stmt *statement, const uint8_t *key)
{
    must(sqlite3_reset(statement));
    must(sqlite3_bind_blob(statement, 1, key, CONTENDER_KEY_BYTES, SQLITE_STATIC));
}

static void lite_reopen(void *store, const struct bench_options *options)
{
    struct lite *lite = store;
    const struct contender_plan *plan = &lite->plan;
    uint64_t bytes = plan->memory_bytes > 0 ? plan->memory_bytes : plan->keys * CACHE_BYTES_A_KEY;
    /* A value of 1 KiB would overflow a page of the default size. */
    int page_bytes = plan->memory_bytes > 0 ? 8192 : 4096;
    char text[PATH_BYTES_MAX];

    bench_path(options, DIR_NAME "/table.db", text, sizeof text);
    must(sqlite3_open(text, &lite->db));
    (void)snprintf(
        text, sizeof text,
        "PRAGMA page_size = %d; PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL;"
        "PRAGMA synchronous = OFF; PRAGMA cache_size = -%d;"
        "CREATE TABLE IF NOT EXISTS t (k BLOB PRIMARY KEY, v BLOB) WITHOUT ROWID",
        page_bytes, (int)(bytes / KIB));
    execute(lite, text);
    lite->put = prepare(lite, "INSERT INTO t VALUES (?1, ?2) ON CONFLICT DO UPDATE SET v = ?2");
    lite->remove = prepare(lite, "DELETE FROM t WHERE k = ?");
}

static void *lite_open(const struct bench_options *options, struct contender_plan plan)
{
    struct lite *lite = calloc(1, sizeof *lite);
    if (!lite) {
        bench_fail("no memory");
    }
    if (!plan.keeps_files) {
        char path[PATH_BYTES_MAX];
        bench_remove(options, DIR_NAME);
        bench_path(options, DIR_NAME, path, sizeof path);
        (void)mkdir(path, 0700);
    }
    lite->plan = plan;
    (void)pthread_mutex_init(&lite->lock, nullptr);
    lite_reopen(lite, options);
    return lite;
}

static void lite_settle(void *store)
{
    struct lite *lite = store;
    if (lite->puts > 0) {
        execute(lite, "COMMIT");
    }
    lite->puts = 0;
}

static void lite_shut(void *store)
{
    struct lite *lite = store;
    lite_settle(lite);
    must(sqlite3_finalize(lite->put));
    must(sqlite3_finalize(lite->remove));
    must(sqlite3_close(lite->db));
}

static void lite_close(void *store, const struct bench_options *options)
{
    lite_shut(store);
    bench_remove(options, DIR_NAME);
    free(store);
}

static void lite_put_alone(void *store, const uint8_t *key, const uint8_t *value, size_t bytes)
{
    struct lite *lite = store;
    (void)pthread_mutex_lock(&lite->lock);
    bind_key(lite->put, key);
    must(sqlite3_bind_blob(lite->put, 2, value, (int)bytes, SQLITE_STATIC));
    must(sqlite3_step(lite->put));
    (void)pthread_mutex_unlock(&lite->lock);
}

static void lite_put(void *store, const uint8_t *key, const uint8_t *value)
{
    struct lite *lite = store;
    if (lite->puts++ == 0) {
        execute(lite, "BEGIN");
    }
    lite_put_alone(lite, key, value, CONTENDER_VALUE_BYTES);
    if (lite->puts == PUTS_A_TRANSACTION) {
        lite_settle(lite);
    }
}

static void lite_put_batch(void *store,
                           const uint8_t *keys,
                           size_t count,
                           const uint8_t *value,
                           size_t value_bytes)
{
    execute(store, "BEGIN");
    for (size_t index = 0; index < count; index++) {
        lite_put_alone(store, keys + index * CONTENDER_KEY_BYTES, value, value_bytes);
    }
    execute(store, "COMMIT");
}

static void lite_remove(void *store, const uint8_t *key)
{
    const struct lite *lite = store;
    bind_key(lite->remove, key);
    must(sqlite3_step(lite->remove));
}

static void *lite_reader_open(void *store)
{
    struct lite_reader *reader = calloc(1, sizeof *reader);
    if (!reader) {
        bench_fail("no memory");
    }
    reader->lite = store;
    reader->get = prepare(store, "SELECT v FROM t WHERE k = ?");
    return reader;
}

static void lite_reader_close(void *opened)
{
    struct lite_reader *reader = opened;
    must(sqlite3_finalize(reader->get));
    free(reader);
}

/* End the last get, since a statement in progress prevents checkpoints. */
static void lite_refresh(void *opened)
{
    const struct lite_reader *reader = opened;
    must(sqlite3_reset(reader->get));
}

static const uint8_t *lite_get(void *opened, const uint8_t *key)
{
    const struct lite_reader *reader = opened;
    bind_key(reader->get, key);
    return sqlite3_step(reader->get) == SQLITE_ROW ? sqlite3_column_blob(reader->get, 0) : nullptr;
}

static uint64_t lite_scan(void *opened)
{
    const struct lite_reader *reader = opened;
    sqlite3_stmt *statement = prepare(reader->lite, "SELECT v FROM t ORDER BY k");
    uint64_t seen = 0; /* The first byte of every value is 1. */
    while (sqlite3_step(statement) == SQLITE_ROW) {
        seen += *(const uint8_t *)sqlite3_column_blob(statement, 0);
    }
    must(sqlite3_finalize(statement));
    return seen;
}

int main(int argument_count, char **arguments)
{
    static const struct contender lite = {
        .dir_name = DIR_NAME,
        .open = lite_open,
        .close = lite_close,
        .put = lite_put,
        .settle = lite_settle,
        .shut = lite_shut,
        .reopen = lite_reopen,
        .reader_open = lite_reader_open,
        .reader_close = lite_reader_close,
        .get = lite_get,
        .scan = lite_scan,
        .put_alone = lite_put_alone,
        .put_batch = lite_put_batch,
        .remove = lite_remove,
        .refresh = lite_refresh,
    };
    return contender_main(argument_count, arguments, &lite);
}
