/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is the put, get and scan throughput of an embedded table under the workloads of contender.h?
 *
 * Every put is written to the log. The table is ordered only in the cases that scan it or measure
 * its files.
 *
 * An empty table is opened with pre-faulted memory (memory_warm_bytes); the stores that it is
 * compared with have no such option.
 */
#include <pyralog/kv.h>
#include <stdlib.h>
#include <time.h>

#include "base/limits.h"
#include "tables/contender.h"

#define DIR_NAME         "kv"
#define TABLE_BYTES(k)   ((k) * 400 + ((uint64_t)64 << 20))
#define LOG_BYTES_A_KEY  200
#define WARM_BYTES_A_KEY 180
#define SETTLE_NS        500000000 /* Time for a new store to create its reserve WAL files. */

struct pyralog_table {
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct contender_plan plan;
    struct pyr_kv_options options;
    struct pyralog_table *second; /* Another table in the same store, or NULL. */
};

static void open_table(struct pyralog_table *pyralog_table,
                       const struct bench_options *options,
                       uint64_t warm_bytes)
{
    char path[PATH_BYTES_MAX];
    bench_path(options, DIR_NAME, path, sizeof path);
    struct pyr_kv_options kv_options = {0};
    kv_options.sync = PYR_SYNC_OS;
    kv_options.memory_bytes_max = TABLE_BYTES(pyralog_table->plan.keys);
    kv_options.write_through = pyralog_table->plan.write_through;
    kv_options.is_ordered = pyralog_table->plan.is_ordered;
    kv_options.memory_warm_bytes = warm_bytes;
    struct pyr_store_options store_options = {0};
    uint64_t memory_bytes = pyralog_table->plan.memory_bytes;
    if (memory_bytes > 0) { /* The write cache gets the share that RocksDB's memtables get. */
        store_options.cache_bytes_max = memory_bytes / 4;
        kv_options.memory_bytes_max = memory_bytes - store_options.cache_bytes_max;
        kv_options.memory_warm_bytes = 0;
        kv_options.is_larger_than_memory = true;
    }
    pyralog_table->options = kv_options;
    struct pyr_error error;
    bench_must(pyr_store_open(path, &store_options, &pyralog_table->store, &error), &error, "open");
    bench_must(pyr_kv_open(pyralog_table->store, "bench", &kv_options, &pyralog_table->kv, &error),
               &error, "open");
}

static void *ours_open(const struct bench_options *options, struct contender_plan plan)
{
    struct pyralog_table *pyralog_table = calloc(1, sizeof *pyralog_table);
    if (!pyralog_table) {
        bench_fail("no memory");
    }
    pyralog_table->plan = plan;
    if (plan.keeps_files) {
        open_table(pyralog_table, options, 0);
        return pyralog_table;
    }
    bench_remove(options, DIR_NAME);
    open_table(pyralog_table, options, plan.is_cold ? 0 : plan.keys * WARM_BYTES_A_KEY);
    (void)clock_nanosleep(CLOCK_MONOTONIC, 0, &(struct timespec){.tv_nsec = SETTLE_NS}, nullptr);
    bench_warm_memory(options, plan.keys * LOG_BYTES_A_KEY);
    return pyralog_table;
}

static void *ours_add_table(void *store)
{
    struct pyralog_table *first = store;
    struct pyr_error error;
    first->second = calloc(1, sizeof *first->second);
    if (!first->second) {
        bench_fail("no memory");
    }
    bench_must(pyr_kv_open(first->store, "second", &first->options, &first->second->kv, &error),
               &error, "open");
    return first->second;
}

static void ours_shut(void *store)
{
    const struct pyralog_table *pyralog_table = store;
    struct pyr_error error;
    bench_must(pyr_kv_close(pyralog_table->kv, &error), &error, "close");
    bench_must(pyr_store_close(pyralog_table->store, &error), &error, "close");
}

static void ours_reopen(void *store, const struct bench_options *options)
{
    struct pyralog_table *pyralog_table = store;
    open_table(pyralog_table, options, 0);
}

static void ours_close(void *store, const struct bench_options *options)
{
    struct pyralog_table *pyralog_table = store;
    struct pyr_error error;
    if (pyralog_table->second) {
        bench_must(pyr_kv_close(pyralog_table->second->kv, &error), &error, "close");
        free(pyralog_table->second);
    }
    bench_must(pyr_kv_close(pyralog_table->kv, &error), &error, "close");
    bench_must(pyr_store_close(pyralog_table->store, &error), &error, "close");
    bench_remove(options, DIR_NAME);
    free(pyralog_table);
}

static void ours_put_sized(void *store, const uint8_t *key, size_t key_bytes, const uint8_t *value)
{
    const struct pyralog_table *pyralog_table = store;
    struct pyr_error error;
    bench_must(pyr_kv_put(pyralog_table->kv, key, key_bytes, value, CONTENDER_VALUE_BYTES, &error),
               &error, "put");
}

static void ours_put(void *store, const uint8_t *key, const uint8_t *value)
{
    ours_put_sized(store, key, CONTENDER_KEY_BYTES, value);
}

static void ours_settle(void *store)
{
    const struct pyralog_table *pyralog_table = store;
    struct pyr_error error;
    bench_must(pyr_log_sync(pyr_kv_log(pyralog_table->kv), &error), &error, "sync");
}

static void *ours_reader_open(void *store)
{
    const struct pyralog_table *pyralog_table = store;
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_error error;
    bench_must(pyr_kv_reader_open(pyralog_table->kv, &reader, &error), &error, "open a reader");
    return reader;
}

static void ours_reader_close(void *reader)
{
    pyr_kv_reader_close(reader);
}

static const uint8_t *ours_get_sized(void *reader, const uint8_t *key, size_t key_bytes)
{
    struct pyr_kv_entry entry;
    return pyr_kv_get(reader, key, key_bytes, &entry, nullptr) == PYR_OK ? entry.value : nullptr;
}

static const uint8_t *ours_get(void *reader, const uint8_t *key)
{
    return ours_get_sized(reader, key, CONTENDER_KEY_BYTES);
}

static void ours_put_alone(void *store,
                           const uint8_t *key,
                           const uint8_t *value,
                           size_t value_bytes)
{
    const struct pyralog_table *pyralog_table = store;
    struct pyr_error error;
    bench_must(pyr_kv_put(pyralog_table->kv, key, CONTENDER_KEY_BYTES, value, value_bytes, &error),
               &error, "put");
}

static void ours_put_batch(void *store,
                           const uint8_t *keys,
                           size_t count,
                           const uint8_t *value,
                           size_t value_bytes)
{
    const struct pyralog_table *pyralog_table = store;
    struct pyr_kv_change *writes = calloc(count, sizeof *writes);
    struct pyr_error error;
    if (!writes) {
        bench_fail("no memory");
    }
    for (size_t index = 0; index < count; index++) {
        writes[index] = (struct pyr_kv_change){.key = keys + index * CONTENDER_KEY_BYTES,
                                               .key_bytes = CONTENDER_KEY_BYTES,
                                               .value = value,
                                               .value_bytes = value_bytes};
    }
    bench_must(pyr_kv_write(pyralog_table->kv, writes, count, nullptr, &error), &error, "write");
    free(writes);
}

static void ours_remove(void *store, const uint8_t *key)
{
    const struct pyralog_table *pyralog_table = store;
    struct pyr_error error;
    enum pyr_err err = pyr_kv_delete(pyralog_table->kv, key, CONTENDER_KEY_BYTES, &error);
    /* A kill may have lost the key. */
    bench_must(err == PYR_ERR_NOT_FOUND ? PYR_OK : err, &error, "delete");
}

static uint64_t ours_scan(void *reader)
{
    const struct pyr_kv_range range = {0};
    struct pyr_error error;
    bench_must(pyr_kv_scan(reader, &range, &error), &error, "scan");
    struct pyr_kv_entry entry;
    uint64_t seen = 0; /* The first byte of every value is 1. */
    while (pyr_kv_next(reader, &entry)) {
        seen += *(const uint8_t *)entry.value;
    }
    return seen;
}

int main(int argument_count, char **arguments)
{
    static const struct contender pyralog_table = {
        .dir_name = DIR_NAME,
        .open = ours_open,
        .close = ours_close,
        .add_table = ours_add_table,
        .put = ours_put,
        .settle = ours_settle,
        .shut = ours_shut,
        .reopen = ours_reopen,
        .reader_open = ours_reader_open,
        .reader_close = ours_reader_close,
        .get = ours_get,
        .put_sized = ours_put_sized,
        .get_sized = ours_get_sized,
        .scan = ours_scan,
        .put_alone = ours_put_alone,
        .put_batch = ours_put_batch,
        .remove = ours_remove,
    };
    return contender_main(argument_count, arguments, &pyralog_table);
}
