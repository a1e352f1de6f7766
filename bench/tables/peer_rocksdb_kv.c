/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the key-value workloads of contender.h against RocksDB.
 *
 * It uses no compression, a Bloom filter of 10 bits per key, and a block cache that holds all data.
 * Data is flushed and compacted before reads. The WAL is enabled, but not synced.
 * With a memory limit, two memtables share a quarter of it and the block cache has the rest. The
 * filters and block indexes stay in memory and are not counted, which favors RocksDB.
 */
#include <rocksdb/c.h>
#include <stdlib.h>

#include "base/limits.h"
#include "tables/contender.h"

enum { FILTER_BITS = 10 };

#define DIR_NAME          "rocksdb-kv"
#define CACHE_BYTES_A_KEY 300
#define MEMTABLE_BYTES    ((size_t)64 << 20)

struct rocks {
    rocksdb_options_t *options;
    rocksdb_t *db;
    rocksdb_writeoptions_t *writing;
    rocksdb_readoptions_t *reading;
};

struct rocks_reader {
    const struct rocks *rocks;
    rocksdb_pinnableslice_t *slice; /* Result of the last get. */
};

static void must(const char *message)
{
    if (message) {
        bench_fail("rocksdb: %s", message);
    }
}

static void rocks_reopen(void *store, const struct bench_options *options)
{
    struct rocks *rocks = store;
    char path[PATH_BYTES_MAX];
    char *message = nullptr;
    bench_path(options, DIR_NAME, path, sizeof path);
    rocks->db = rocksdb_open(rocks->options, path, &message);
    must(message);
}

static void rocks_shut(void *store)
{
    const struct rocks *rocks = store;
    rocksdb_close(rocks->db);
}

static void *rocks_open(const struct bench_options *options, struct contender_plan plan)
{
    struct rocks *rocks = calloc(1, sizeof *rocks);
    if (!rocks) {
        bench_fail("no memory");
    }
    if (!plan.keeps_files) {
        bench_remove(options, DIR_NAME);
    }
    rocksdb_block_based_table_options_t *table = rocksdb_block_based_options_create();
    bool is_limited = plan.memory_bytes > 0;
    size_t memtable_bytes = is_limited ? plan.memory_bytes / 8 : MEMTABLE_BYTES;
    size_t cache_bytes = is_limited ? plan.memory_bytes - 2 * memtable_bytes
                                    : plan.keys * CACHE_BYTES_A_KEY + MEMTABLE_BYTES;
    rocksdb_block_based_options_set_block_cache(table, rocksdb_cache_create_lru(cache_bytes));
    rocksdb_block_based_options_set_filter_policy(table,
                                                  rocksdb_filterpolicy_create_bloom(FILTER_BITS));
    rocks->options = rocksdb_options_create();
    rocksdb_options_set_create_if_missing(rocks->options, 1);
    rocksdb_options_increase_parallelism(rocks->options, 2);
    rocksdb_options_set_compression(rocks->options, rocksdb_no_compression);
    rocksdb_options_set_write_buffer_size(rocks->options, memtable_bytes);
    rocksdb_options_set_block_based_table_factory(rocks->options, table);
    rocks_reopen(rocks, options);
    rocks->writing = rocksdb_writeoptions_create();
    rocks->reading = rocksdb_readoptions_create();
    return rocks;
}

static void rocks_close(void *store, const struct bench_options *options)
{
    struct rocks *rocks = store;
    rocksdb_writeoptions_destroy(rocks->writing);
    rocksdb_readoptions_destroy(rocks->reading);
    rocksdb_close(rocks->db);
    rocksdb_options_destroy(rocks->options);
    bench_remove(options, DIR_NAME);
    free(rocks);
}

static void rocks_put_alone(void *store,
                            const uint8_t *key,
                            const uint8_t *value,
                            size_t value_bytes)
{
    const struct rocks *rocks = store;
    char *message = nullptr;
    rocksdb_put(rocks->db, rocks->writing, (const char *)key, CONTENDER_KEY_BYTES,
                (const char *)value, value_bytes, &message);
    must(message);
}

static void rocks_put(void *store, const uint8_t *key, const uint8_t *value)
{
    rocks_put_alone(store, key, value, CONTENDER_VALUE_BYTES);
}

static void rocks_put_batch(void *store,
                            const uint8_t *keys,
                            size_t count,
                            const uint8_t *value,
                            size_t value_bytes)
{
    const struct rocks *rocks = store;
    rocksdb_writebatch_t *batch = rocksdb_writebatch_create();
    char *message = nullptr;
    for (size_t index = 0; index < count; index++) {
        rocksdb_writebatch_put(batch, (const char *)keys + index * CONTENDER_KEY_BYTES,
                               CONTENDER_KEY_BYTES, (const char *)value, value_bytes);
    }
    rocksdb_write(rocks->db, rocks->writing, batch, &message);
    must(message);
    rocksdb_writebatch_destroy(batch);
}

static void rocks_remove(void *store, const uint8_t *key)
{
    const struct rocks *rocks = store;
    char *message = nullptr;
    rocksdb_delete(rocks->db, rocks->writing, (const char *)key, CONTENDER_KEY_BYTES, &message);
    must(message);
}

static void rocks_settle(void *store)
{
    const struct rocks *rocks = store;
    rocksdb_flushoptions_t *flush = rocksdb_flushoptions_create();
    char *message = nullptr;
    rocksdb_flush(rocks->db, flush, &message);
    must(message);
    rocksdb_flushoptions_destroy(flush);
    rocksdb_compact_range(rocks->db, nullptr, 0, nullptr, 0);
}

static void *rocks_reader_open(void *store)
{
    struct rocks_reader *reader = calloc(1, sizeof *reader);
    if (!reader) {
        bench_fail("no memory");
    }
    reader->rocks = store;
    return reader;
}

static void rocks_reader_close(void *opened)
{
    struct rocks_reader *reader = opened;
    rocksdb_pinnableslice_destroy(reader->slice);
    free(reader);
}

static const uint8_t *rocks_get(void *opened, const uint8_t *key)
{
    struct rocks_reader *reader = opened;
    rocksdb_pinnableslice_destroy(reader->slice);
    char *message = nullptr;
    reader->slice = rocksdb_get_pinned(reader->rocks->db, reader->rocks->reading, (const char *)key,
                                       CONTENDER_KEY_BYTES, &message);
    must(message);
    size_t bytes = 0;
    return reader->slice ? (const uint8_t *)rocksdb_pinnableslice_value(reader->slice, &bytes)
                         : nullptr;
}

static uint64_t rocks_scan(void *opened)
{
    const struct rocks_reader *reader = opened;
    rocksdb_iterator_t *iterator =
        rocksdb_create_iterator(reader->rocks->db, reader->rocks->reading);
    uint64_t seen = 0; /* The first byte of every value is 1. */
    rocksdb_iter_seek_to_first(iterator);
    while (rocksdb_iter_valid(iterator)) {
        size_t bytes = 0;
        seen += *(const uint8_t *)rocksdb_iter_value(iterator, &bytes);
        rocksdb_iter_next(iterator);
    }
    rocksdb_iter_destroy(iterator);
    return seen;
}

int main(int argument_count, char **arguments)
{
    static const struct contender rocks = {
        .dir_name = DIR_NAME,
        .open = rocks_open,
        .close = rocks_close,
        .put = rocks_put,
        .settle = rocks_settle,
        .shut = rocks_shut,
        .reopen = rocks_reopen,
        .reader_open = rocks_reader_open,
        .reader_close = rocks_reader_close,
        .get = rocks_get,
        .scan = rocks_scan,
        .put_alone = rocks_put_alone,
        .put_batch = rocks_put_batch,
        .remove = rocks_remove,
    };
    return contender_main(argument_count, arguments, &rocks);
}
