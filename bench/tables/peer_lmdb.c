/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the key-value workloads of contender.h against LMDB.
 *
 * Bulk puts use unsynced transactions of 1000 (MDB_NOSYNC and a writable map), LMDB's fastest mode,
 * and a reader keeps one transaction open. In the cases of contender_disk.h, each put is
 * its own transaction. LMDB has no memory limit, and its mapped pages stay cached for a cold get.
 */
#include <lmdb.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/limits.h"
#include "tables/contender.h"

enum { PUTS_A_TRANSACTION = 1000 };

#define DIR_NAME "lmdb"

/* Generous, because a concurrent reader pins old pages. The file is sparse. */
#define MAP_BYTES_A_KEY 16000
#define MAP_BYTES_MIN   ((size_t)64 << 20)

struct lmdb {
    struct contender_plan plan;
    MDB_env *env;
    MDB_dbi table;
    MDB_txn *writing; /* The open write transaction, or NULL. */
    int puts;
};

struct lmdb_reader {
    MDB_txn *txn;
    MDB_dbi table;
};

static void must(int error)
{
    if (error != 0) {
        bench_fail("lmdb: %s", mdb_strerror(error));
    }
}

static void commit(struct lmdb *lmdb)
{
    if (lmdb->writing) {
        must(mdb_txn_commit(lmdb->writing));
    }
    lmdb->writing = nullptr;
    lmdb->puts = 0;
}

static void lmdb_reopen(void *store, const struct bench_options *options)
{
    struct lmdb *lmdb = store;
    char path[PATH_BYTES_MAX];
    bench_path(options, DIR_NAME, path, sizeof path);
    must(mdb_env_create(&lmdb->env));
    must(mdb_env_set_mapsize(lmdb->env, lmdb->plan.keys * MAP_BYTES_A_KEY + MAP_BYTES_MIN));
    must(mdb_env_open(lmdb->env, path, MDB_NOSUBDIR | MDB_NOSYNC | MDB_WRITEMAP | MDB_NOTLS, 0600));
    MDB_txn *txn = nullptr;
    must(mdb_txn_begin(lmdb->env, nullptr, 0, &txn));
    must(mdb_dbi_open(txn, nullptr, MDB_CREATE, &lmdb->table));
    must(mdb_txn_commit(txn));
}

static void *lmdb_open(const struct bench_options *options, struct contender_plan plan)
{
    struct lmdb *lmdb = calloc(1, sizeof *lmdb);
    if (!lmdb) {
        bench_fail("no memory");
    }
    if (!plan.keeps_files) {
        bench_remove(options, DIR_NAME);
    }
    lmdb->plan = plan;
    lmdb_reopen(lmdb, options);
    return lmdb;
}

static void lmdb_shut(void *store)
{
    struct lmdb *lmdb = store;
    commit(lmdb);
    mdb_env_close(lmdb->env);
}

static void lmdb_settle(void *store)
{
    commit(store);
}

static void lmdb_close(void *store, const struct bench_options *options)
{
    lmdb_shut(store);
    bench_remove(options, DIR_NAME);
    bench_remove(options, DIR_NAME "-lock");
    free(store);
}

static void lmdb_put_sized(void *store, const uint8_t *key, size_t key_bytes, const uint8_t *value)
{
    struct lmdb *lmdb = store;
    if (!lmdb->writing) {
        must(mdb_txn_begin(lmdb->env, nullptr, 0, &lmdb->writing));
    }
    MDB_val name = {key_bytes, bytes_unconst(key)};
    MDB_val data = {CONTENDER_VALUE_BYTES, bytes_unconst(value)};
    must(mdb_put(lmdb->writing, lmdb->table, &name, &data, 0));
    if (++lmdb->puts == PUTS_A_TRANSACTION) {
        commit(lmdb);
    }
}

static void lmdb_put(void *store, const uint8_t *key, const uint8_t *value)
{
    lmdb_put_sized(store, key, CONTENDER_KEY_BYTES, value);
}

static void *lmdb_reader_open(void *store)
{
    const struct lmdb *lmdb = store;
    struct lmdb_reader *reader = calloc(1, sizeof *reader);
    if (!reader) {
        bench_fail("no memory");
    }
    reader->table = lmdb->table;
    must(mdb_txn_begin(lmdb->env, nullptr, MDB_RDONLY, &reader->txn));
    return reader;
}

static void lmdb_reader_close(void *opened)
{
    struct lmdb_reader *reader = opened;
    mdb_txn_abort(reader->txn);
    free(reader);
}

static const uint8_t *lmdb_get_sized(void *opened, const uint8_t *key, size_t key_bytes)
{
    const struct lmdb_reader *reader = opened;
    MDB_val name = {key_bytes, bytes_unconst(key)};
    MDB_val data;
    int error = mdb_get(reader->txn, reader->table, &name, &data);
    return error == 0 ? data.mv_data : nullptr;
}

static const uint8_t *lmdb_get(void *opened, const uint8_t *key)
{
    return lmdb_get_sized(opened, key, CONTENDER_KEY_BYTES);
}

static void lmdb_put_batch(void *store,
                           const uint8_t *keys,
                           size_t count,
                           const uint8_t *value,
                           size_t value_bytes)
{
    const struct lmdb *lmdb = store;
    MDB_txn *txn = nullptr;
    must(mdb_txn_begin(lmdb->env, nullptr, 0, &txn));
    for (size_t index = 0; index < count; index++) {
        MDB_val name = {CONTENDER_KEY_BYTES, bytes_unconst(keys + index * CONTENDER_KEY_BYTES)};
        MDB_val data = {value_bytes, bytes_unconst(value)};
        must(mdb_put(txn, lmdb->table, &name, &data, 0));
    }
    must(mdb_txn_commit(txn));
}

static void lmdb_put_alone(void *store,
                           const uint8_t *key,
                           const uint8_t *value,
                           size_t value_bytes)
{
    lmdb_put_batch(store, key, 1, value, value_bytes);
}

static void lmdb_remove(void *store, const uint8_t *key)
{
    const struct lmdb *lmdb = store;
    MDB_txn *txn = nullptr;
    MDB_val name = {CONTENDER_KEY_BYTES, bytes_unconst(key)};
    must(mdb_txn_begin(lmdb->env, nullptr, 0, &txn));
    must(mdb_del(txn, lmdb->table, &name, nullptr));
    must(mdb_txn_commit(txn));
}

/* Renew the read transaction, since an old one pins all pages replaced after it started. */
static void lmdb_refresh(void *opened)
{
    const struct lmdb_reader *reader = opened;
    mdb_txn_reset(reader->txn);
    must(mdb_txn_renew(reader->txn));
}

static uint64_t lmdb_scan(void *opened)
{
    const struct lmdb_reader *reader = opened;
    MDB_cursor *cursor = nullptr;
    must(mdb_cursor_open(reader->txn, reader->table, &cursor));
    MDB_val name;
    MDB_val data;
    uint64_t seen = 0; /* The first byte of every value is 1. */
    while (mdb_cursor_get(cursor, &name, &data, MDB_NEXT) == 0) {
        seen += *(const uint8_t *)data.mv_data;
    }
    mdb_cursor_close(cursor);
    return seen;
}

int main(int argument_count, char **arguments)
{
    static const struct contender lmdb = {
        .dir_name = DIR_NAME,
        .open = lmdb_open,
        .close = lmdb_close,
        .put = lmdb_put,
        .settle = lmdb_settle,
        .shut = lmdb_shut,
        .reopen = lmdb_reopen,
        .reader_open = lmdb_reader_open,
        .reader_close = lmdb_reader_close,
        .get = lmdb_get,
        .put_sized = lmdb_put_sized,
        .get_sized = lmdb_get_sized,
        .scan = lmdb_scan,
        .put_alone = lmdb_put_alone,
        .put_batch = lmdb_put_batch,
        .remove = lmdb_remove,
        .refresh = lmdb_refresh,
    };
    return contender_main(argument_count, arguments, &lmdb);
}
