/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The benchmark first fills its key-value table, unless an earlier run left enough keys. Each
 * thread then runs random operations, in the workload's proportions, and measures their latency.
 */
#include "load/kv_workload.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "admin/format.h"
#include "base/assert.h"
#include "base/histogram.h"
#include "base/time_units.h"
#include "cli/common/connect.h"
#include "load/kv_mix.h"
#include "load/preset.h"

enum { FILL_BATCH = 1000, SHARE_OF_MEMORY = 4 };

/* To read a value that is not in memory, a node reads the whole batch that wrote it. */
#define FILL_SERVED_BYTES ((size_t)16 * 1024)

#define NS_PER_SECOND UINT64_C(1000000000)

static const char *const op_names[LOAD_OP_COUNT] = {"get", "put", "insert", "scan", "change"};

struct kv_workload {
    const struct load_options *options;
    struct pyr_store *store;
    struct pyr_client *client;
    struct pyr_kv *kv;
    struct pyr_kv_info info;
    const uint8_t *filler;
    atomic_uint_fast64_t keys; /* The number of keys created so far. */
    uint64_t stop_ns;
    atomic_bool has_failed;
    bool is_cache; /* Use the table as a cache: insert each key that a read misses. */
};

struct worker {
    struct kv_workload *workload;
    struct pyr_kv_reader *reader;
    struct load_generator draw;
    pthread_t thread;
    bool is_started;
    uint64_t scanned; /* Keys returned by scans. */
    struct histogram latencies[LOAD_OP_COUNT];
    enum pyr_err err; /* The error that stopped the thread. */
    struct pyr_error error;
};

static uint64_t now_ns(void)
{
    struct timespec now;
    int error = clock_gettime(CLOCK_MONOTONIC, &now);
    ASSERT(error == 0);
    return (uint64_t)now.tv_sec * NS_PER_SECOND + (uint64_t)now.tv_nsec;
}

/* Build a write operation that stores a random value under key @number. The key's bytes are stored
 * in @key. */
static struct pyr_kv_write write_of(const struct kv_workload *workload,
                                    struct prng *prng,
                                    uint64_t number,
                                    char key[LOAD_KEY_BYTES])
{
    load_key_put(number, key);
    const struct load_sizes *sizes = &workload->options->sizes;
    return (struct pyr_kv_write){.key = key,
                                 .key_bytes = LOAD_KEY_BYTES,
                                 .value = workload->filler + prng_below(prng, 256),
                                 .value_bytes = (size_t)load_sizes_sample(sizes, prng)};
}

/* -- Filling -- */

/* One batch of the initial fill. */
struct fill_batch {
    char keys[FILL_BATCH][LOAD_KEY_BYTES];
    struct pyr_kv_write writes[FILL_BATCH];
};

/* Check whether the table already has --keys keys, and store how many it has after the fill. */
static enum pyr_err count_keys(struct kv_workload *workload,
                               bool *ret_is_filled,
                               struct pyr_error *reterr)
{
    uint64_t keys = 0;
    enum pyr_err err = PYR_OK;
    for (uint32_t partition = 0; partition < workload->info.partitions && !err; partition++) {
        struct pyr_kv_stat stat = {0};
        err = pyr_kv_partition_stat(workload->kv, partition, &stat, reterr);
        keys += stat.keys;
    }
    *ret_is_filled = keys >= (uint64_t)workload->options->keys;
    atomic_store(&workload->keys, *ret_is_filled ? keys : (uint64_t)workload->options->keys);
    return err;
}

/* Write the keys that belong to @partition. A write cannot span partitions. */
static enum pyr_err fill_partition(const struct kv_workload *workload,
                                   uint32_t partition,
                                   struct fill_batch *batch,
                                   struct pyr_error *reterr)
{
    struct prng prng = prng_of((uint64_t)workload->options->seed + partition, 1);
    uint64_t wanted = (uint64_t)workload->options->keys;
    size_t bytes_max = workload->info.is_served ? FILL_SERVED_BYTES : SIZE_MAX;
    enum pyr_err err = PYR_OK;
    size_t count = 0;
    size_t bytes = 0;
    for (uint64_t number = 0; number < wanted && err == PYR_OK; number++) {
        batch->writes[count] = write_of(workload, &prng, number, batch->keys[count]);
        if (pyr_kv_partition(workload->kv, batch->keys[count], LOAD_KEY_BYTES) == partition) {
            bytes += LOAD_KEY_BYTES + batch->writes[count++].value_bytes;
        }
        if (count == FILL_BATCH || bytes >= bytes_max || (count > 0 && number + 1 == wanted)) {
            err = pyr_kv_write(workload->kv, batch->writes, count, NULL, reterr);
            count = bytes = 0;
        }
    }
    return err;
}

static enum pyr_err fill(struct kv_workload *workload, struct pyr_error *reterr)
{
    struct fill_batch *batch = malloc(sizeof *batch);
    if (!batch) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory to fill the table");
    }
    pyr_kv_describe(workload->kv, &workload->info);
    bool is_filled = false;
    enum pyr_err err = count_keys(workload, &is_filled, reterr);
    for (uint32_t partition = 0; partition < workload->info.partitions && !is_filled && !err;
         partition++) {
        err = fill_partition(workload, partition, batch, reterr);
    }
    free(batch);
    return err;
}

/* -- The workload -- */

static enum pyr_err scan(struct worker *worker, uint64_t number)
{
    char key[LOAD_KEY_BYTES];
    load_key_put(number, key);
    const struct pyr_kv_range range = {.first = {key, sizeof key},
                                       .limit = 1 + prng_below(&worker->draw.prng, LOAD_SCAN_MAX)};
    TRY(pyr_kv_scan(worker->reader, &range, &worker->error));
    while (pyr_kv_next(worker->reader, NULL)) {
        worker->scanned++;
    }
    return pyr_kv_scan_error(worker->reader, &worker->error);
}

/* Transaction body: increment the first byte of the value at key @arg. */
static bool increment_value(struct pyr_kv_txn *txn, void *arg)
{
    struct pyr_kv_entry entry;
    if (!pyr_kv_txn_get(txn, arg, LOAD_KEY_BYTES, &entry)) {
        return false;
    }
    uint8_t *value = malloc(entry.value_bytes + 1);
    if (!value) {
        return false;
    }
    memcpy(value, entry.value, entry.value_bytes);
    value[0]++;
    pyr_kv_txn_put(txn, arg, LOAD_KEY_BYTES, value, entry.value_bytes);
    free(value);
    return true;
}

static enum pyr_err run_op(struct worker *worker, enum load_op op)
{
    struct kv_workload *workload = worker->workload;
    char key[LOAD_KEY_BYTES];
    uint64_t number = op == LOAD_OP_INSERT
                          ? atomic_fetch_add(&workload->keys, 1)
                          : load_next_key(&worker->draw, atomic_load(&workload->keys));
    struct pyr_kv_write write;
    enum pyr_err err = PYR_OK;
    switch (op) {
    case LOAD_OP_GET:
        load_key_put(number, key);
        err = pyr_kv_get(worker->reader, key, sizeof key, NULL, &worker->error);
        if (err != PYR_ERR_NOT_FOUND || !workload->is_cache) {
            return err == PYR_ERR_NOT_FOUND ? PYR_OK : err; /* Its insert may still be running. */
        }
        write = write_of(workload, &worker->draw.prng, number, key);
        return pyr_kv_write(workload->kv, &write, 1, NULL, &worker->error);
    case LOAD_OP_PUT:
    case LOAD_OP_INSERT:
        write = write_of(workload, &worker->draw.prng, number, key);
        return pyr_kv_write(workload->kv, &write, 1, NULL, &worker->error);
    case LOAD_OP_SCAN:
        return scan(worker, number);
    case LOAD_OP_MODIFY:
    case LOAD_OP_COUNT:
        load_key_put(number, key);
        return pyr_kv_transact(workload->kv, increment_value, key, &worker->error);
    }
    return PYR_OK;
}

static void *work(void *arg)
{
    struct worker *worker = arg;
    struct kv_workload *workload = worker->workload;
    uint64_t begin_ns = now_ns();
    while (begin_ns < workload->stop_ns && !atomic_load(&workload->has_failed)) {
        enum load_op op = load_next_op(&worker->draw);
        worker->err = run_op(worker, op);
        if (worker->err != PYR_OK) {
            atomic_store(&workload->has_failed, true);
            return NULL;
        }
        uint64_t end_ns = now_ns();
        histogram_record(&worker->latencies[op], end_ns - begin_ns, 1);
        begin_ns = end_ns;
    }
    pyr_kv_release(worker->reader);
    return NULL;
}

/* Run all @workers for the configured duration. */
static enum pyr_err run(struct kv_workload *workload,
                        struct worker *workers,
                        struct pyr_error *reterr)
{
    const struct load_options *options = workload->options;
    struct load_generator draw =
        load_generator_of(&load_mixes[options->table - 1], (enum load_skew)options->skew,
                          (uint64_t)options->keys, (uint64_t)options->seed);
    workload->stop_ns = now_ns() + (uint64_t)options->duration_ns;
    enum pyr_err err = PYR_OK;
    for (int64_t index = 0; index < options->threads && err == PYR_OK; index++) {
        struct worker *worker = &workers[index];
        worker->workload = workload;
        worker->draw = draw;
        worker->draw.prng = prng_of((uint64_t)options->seed, 2 + (uint64_t)index);
        err = pyr_kv_reader_open(workload->kv, &worker->reader, reterr);
        if (err == PYR_OK) {
            worker->is_started = pthread_create(&worker->thread, NULL, work, worker) == 0;
            err =
                worker->is_started ? PYR_OK : err_set(reterr, PYR_ERR_NO_MEMORY, "start a thread");
        }
    }
    for (int64_t index = 0; index < options->threads; index++) {
        struct worker *worker = &workers[index];
        if (worker->is_started) {
            (void)pthread_join(worker->thread, NULL);
        }
        pyr_kv_reader_close(worker->reader);
        if (err == PYR_OK && worker->err != PYR_OK) {
            *reterr = worker->error;
            err = worker->err;
        }
    }
    return err;
}

/* -- The results -- */

static void print_op(const struct load_options *options,
                     const char *name,
                     const struct histogram *latency)
{
    double seconds = (double)options->duration_ns / (double)NS_PER_SECOND;
    double rate = (double)latency->count / seconds;
    uint64_t p50 = histogram_percentile(latency, 50);
    uint64_t p99 = histogram_percentile(latency, 99);
    uint64_t p999 = histogram_percentile(latency, 99.9);
    if (options->is_json) {
        printf(",\"%s\":{\"operations\":%" PRIu64 ",\"operations_per_second\":%.1f,\"p50\":%" PRIu64
               ",\"p99\":%" PRIu64 ",\"p99.9\":%" PRIu64 ",\"max\":%" PRIu64 "}",
               name, latency->count, rate, p50, p99, p999, latency->max);
    } else {
        printf("%-7s %13s %10s %10s %10s %10s\n", name, format_count((uint64_t)rate).text,
               format_duration(p50).text, format_duration(p99).text, format_duration(p999).text,
               format_duration(latency->max).text);
    }
}

/* Print the hit rate if the table is a cache. */
static void print_hits(const struct kv_workload *workload)
{
    struct pyr_kv_stat stat;
    pyr_kv_stat(workload->kv, &stat);
    uint64_t lookups = stat.hits + stat.misses;
    double found = lookups > 0 ? (double)stat.hits * 100 / (double)lookups : 0;
    if (workload->is_cache && workload->options->is_json) {
        printf(",\"hits\":%" PRIu64 ",\"misses\":%" PRIu64 ",\"evicted\":%" PRIu64, stat.hits,
               stat.misses, stat.keys_evicted);
    } else if (workload->is_cache) {
        printf("\ncache hit rate %.1f %%, with %s keys\n", found, format_count(stat.keys).text);
    }
}

static void print(const struct kv_workload *workload, struct worker *workers)
{
    const struct load_options *options = workload->options;
    static const char *const skews[LOAD_SKEW_COUNT] = {"zipf", "uniform"};
    uint64_t operations = 0;
    for (int op = 0; op < LOAD_OP_COUNT; op++) {
        for (int64_t index = 1; index < options->threads; index++) {
            histogram_merge(&workers[0].latencies[op], &workers[index].latencies[op]);
        }
        operations += workers[0].latencies[op].count;
    }
    double rate = (double)operations * (double)NS_PER_SECOND / (double)options->duration_ns;
    if (options->is_json) {
        printf("{\"table\":\"%s\",\"skew\":\"%s\",\"threads\":%" PRId64 ",\"keys\":%" PRIu64
               ",\"operations_per_second\":%.1f",
               load_mixes[options->table - 1].name, skews[options->skew], options->threads,
               (uint64_t)atomic_load(&workload->keys), rate);
    } else {
        printf("mix %s over %s keys, %s, %" PRId64 " thread%s: %s operations/s\n\n",
               load_mixes[options->table - 1].name, format_count(atomic_load(&workload->keys)).text,
               skews[options->skew], options->threads, options->threads == 1 ? "" : "s",
               format_count((uint64_t)rate).text);
        printf("%-7s %13s %10s %10s %10s %10s\n", "", "ops/s", "p50", "p99", "p99.9", "max");
    }
    for (int op = 0; op < LOAD_OP_COUNT; op++) {
        if (workers[0].latencies[op].count > 0) {
            print_op(options, op_names[op], &workers[0].latencies[op]);
        }
    }
    print_hits(workload);
    (void)fputs(options->is_json ? "}\n" : "", stdout);
}

static enum pyr_err open_table(struct kv_workload *workload, struct pyr_error *reterr)
{
    const struct load_options *options = workload->options;
    struct pyr_store_options store = load_store_options(options);
    struct pyr_kv_options table;
    pyr_kv_options_init(&table);
    table.is_ordered = true;
    uint64_t bytes = (uint64_t)options->keys * (uint64_t)(options->record_bytes + 128);
    table.memory_max_size = bytes * SHARE_OF_MEMORY + table.memory_max_size;
    enum pyr_err err =
        options->preset ? load_preset_read(options->preset, &store, &table, reterr) : PYR_OK;
    if (options->sync_text || !options->preset) {
        table.sync = options->sync;
        table.sync_interval_ms = options->sync_interval_ms;
    }
    if (options->compression != 0) {
        table.compression = (enum pyr_compression)options->compression;
    }
    workload->is_cache = table.is_cache;
    err = err == PYR_OK ? pyr_store_open(options->dir, &store, &workload->store, reterr) : err;
    return err == PYR_OK
               ? pyr_kv_open(workload->store, options->topic, &table, &workload->kv, reterr)
               : err;
}

/* Connect to the served table, and create it if it does not exist. */
static enum pyr_err connect_table(struct kv_workload *workload, struct pyr_error *reterr)
{
    const struct load_options *options = workload->options;
    struct pyr_topic_options topic;
    pyr_topic_options_init(&topic);
    topic.partitions = options->partitions > 0 ? (uint32_t)options->partitions : 1;
    topic.sync = options->sync;
    topic.sync_interval_ms = options->sync_interval_ms;
    topic.table.is_enabled = true;
    struct pyr_kv_options table;
    pyr_kv_options_init(&table);
    table.level = (enum pyr_level)options->level;
    const struct pyr_client_options client = {.name = "pyralog-load",
                                              .timeout_ms =
                                                  (uint32_t)(options->timeout_ns / NS_PER_MS)};
    enum pyr_err err = connect_open(&options->profile, &client, true, &workload->client, reterr);
    err = err ? err : pyr_topic_create(workload->client, options->topic, &topic, reterr);
    if (err == PYR_ERR_EXISTS && (options->sync_text || options->partitions > 0)) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "topic '%s' already exists; remove --sync and --partitions, or use another --topic",
            options->topic);
    }
    return err == PYR_OK || err == PYR_ERR_EXISTS
               ? pyr_kv_connect(workload->client, options->topic, &table, &workload->kv, reterr)
               : err;
}

int load_table(const struct load_options *options)
{
    struct pyr_error error = {.code = PYR_OK};
    struct kv_workload workload = {.options = options};
    size_t filler_bytes = (size_t)options->record_bytes + 256;
    uint8_t *filler = malloc(filler_bytes);
    struct worker *workers = calloc((size_t)options->threads, sizeof *workers);
    enum pyr_err err = filler && workers
                           ? PYR_OK
                           : err_set(&error, PYR_ERR_NO_MEMORY, "no memory for the measurements");
    if (err == PYR_OK) {
        struct prng prng = prng_of((uint64_t)options->seed, 0);
        prng_fill(&prng, (struct bytes_mut){filler, filler_bytes});
        workload.filler = filler;
        err = options->cluster ? connect_table(&workload, &error) : open_table(&workload, &error);
    }
    if (err == PYR_OK) {
        err = fill(&workload, &error);
    }
    if (err == PYR_OK) {
        err = run(&workload, workers, &error);
    }
    if (err == PYR_OK) {
        print(&workload, workers);
    }
    pyr_kv_close(workload.kv);
    pyr_store_close(workload.store);
    pyr_client_close(workload.client);
    free(workers);
    free(filler);
    return err == PYR_OK ? 0 : args_fail(load_command(), &error);
}
