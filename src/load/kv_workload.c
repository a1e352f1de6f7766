/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The benchmark first fills its key-value table, unless an earlier run left enough keys. Each
 * thread then runs random operations, in the workload's proportions, and measures their latency.
 */
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "admin/format.h"
#include "base/histogram.h"
#include "base/json.h"
#include "base/time_units.h"
#include "load/kv_mix.h"
#include "load/preset.h"
#include "load/run.h"
#include "load/stats.h"

enum { FILL_BATCH = 1000, SHARE_OF_MEMORY = 4 };

/* To read a value that is not in memory, a node reads the whole batch that wrote it. */
#define FILL_SERVED_BYTES ((size_t)16 * 1024)

static const char *const op_names[LOAD_OP_COUNT] = {"get", "put", "insert", "scan", "change"};

struct kv_workload {
    const struct load_options *options;
    struct pyr_store *store;
    struct pyr_client *client;
    struct pyr_kv *kv;
    struct pyr_kv_info info;
    uint8_t *filler;
    struct fill_batch *fill_batch;
    atomic_uint_fast64_t keys; /* The number of keys created so far. */
    atomic_bool has_failed;
    bool is_cache; /* Use the table as a cache: insert each key that a read misses. */
};

struct worker {
    struct kv_workload *workload;
    struct pyr_kv_reader *reader;
    struct load_generator draw;
    pthread_t thread;
    bool is_started;
    struct histogram latencies[LOAD_OP_COUNT];
    enum pyr_err err; /* The error that stopped the thread. */
    struct pyr_error error;
};

/* Return a write that stores a random value under @key. */
static struct pyr_kv_write write_of(const struct kv_workload *workload,
                                    struct prng *prng,
                                    const char key[LOAD_KEY_BYTES])
{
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

/* Write the keys that belong to @partition. A write cannot span partitions. */
static enum pyr_err fill_partition(const struct kv_workload *workload,
                                   uint32_t partition,
                                   struct pyr_error *reterr)
{
    struct fill_batch *batch = workload->fill_batch;
    struct prng prng = prng_of((uint64_t)workload->options->seed + partition, 1);
    uint64_t wanted = (uint64_t)workload->options->keys;
    size_t bytes_max = workload->info.is_served ? FILL_SERVED_BYTES : SIZE_MAX;
    size_t count = 0;
    size_t bytes = 0;
    for (uint64_t number = 0; number < wanted; number++) {
        load_key_put(number, batch->keys[count]);
        batch->writes[count] = write_of(workload, &prng, batch->keys[count]);
        if (pyr_kv_partition(workload->kv, batch->keys[count], LOAD_KEY_BYTES) == partition) {
            bytes += LOAD_KEY_BYTES + batch->writes[count++].value_bytes;
        }
        if (count == FILL_BATCH || bytes >= bytes_max || (count > 0 && number + 1 == wanted)) {
            TRY(pyr_kv_write(workload->kv, batch->writes, count, NULL, reterr));
            count = bytes = 0;
        }
    }
    return PYR_OK;
}

/* Fill the table, unless it already has --keys keys. */
static enum pyr_err fill(struct kv_workload *workload, struct pyr_error *reterr)
{
    uint64_t wanted = (uint64_t)workload->options->keys;
    uint64_t keys = 0;
    pyr_kv_describe(workload->kv, &workload->info);
    for (uint32_t partition = 0; partition < workload->info.partitions; partition++) {
        struct pyr_kv_stat stat;
        TRY(pyr_kv_partition_stat(workload->kv, partition, &stat, reterr));
        keys += stat.keys;
    }
    for (uint32_t partition = 0; partition < workload->info.partitions && keys < wanted;
         partition++) {
        TRY(fill_partition(workload, partition, reterr));
    }
    atomic_store(&workload->keys, MAX(keys, wanted));
    return PYR_OK;
}

/* -- The workload -- */

static enum pyr_err scan(struct worker *worker, const char key[LOAD_KEY_BYTES])
{
    const struct pyr_kv_range range = {.first = {key, LOAD_KEY_BYTES},
                                       .limit = 1 + prng_below(&worker->draw.prng, LOAD_SCAN_MAX)};
    TRY(pyr_kv_scan(worker->reader, &range, &worker->error));
    while (pyr_kv_next(worker->reader, NULL)) {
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
    if (op == LOAD_OP_INSERT) {
        load_key_put(atomic_fetch_add(&workload->keys, 1), key);
    } else {
        load_key_put(load_next_key(&worker->draw, atomic_load(&workload->keys)), key);
    }
    if (op == LOAD_OP_SCAN) {
        return scan(worker, key);
    }
    if (op == LOAD_OP_MODIFY) {
        return pyr_kv_transact(workload->kv, increment_value, key, &worker->error);
    }
    if (op == LOAD_OP_GET) {
        enum pyr_err err = pyr_kv_get(worker->reader, key, sizeof key, NULL, &worker->error);
        if (err != PYR_ERR_NOT_FOUND || !workload->is_cache) {
            return err == PYR_ERR_NOT_FOUND ? PYR_OK : err; /* Its insert may still be running. */
        }
    }
    struct pyr_kv_write write = write_of(workload, &worker->draw.prng, key);
    return pyr_kv_write(workload->kv, &write, 1, NULL, &worker->error);
}

static void *work(void *arg)
{
    struct worker *worker = arg;
    struct kv_workload *workload = worker->workload;
    uint64_t begin_ns = load_now_ns();
    uint64_t stop_ns = begin_ns + (uint64_t)workload->options->duration_ns;
    while (begin_ns < stop_ns && !atomic_load(&workload->has_failed)) {
        enum load_op op = load_next_op(&worker->draw);
        worker->err = run_op(worker, op);
        if (worker->err != PYR_OK) {
            atomic_store(&workload->has_failed, true);
            return NULL;
        }
        uint64_t end_ns = load_now_ns();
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
    enum pyr_err err = PYR_OK;
    for (int64_t index = 0; index < options->threads && err == PYR_OK; index++) {
        struct worker *worker = &workers[index];
        worker->workload = workload;
        worker->draw = draw;
        worker->draw.prng = prng_of((uint64_t)options->seed, 2 + (uint64_t)index);
        err = pyr_kv_reader_open(workload->kv, &worker->reader, reterr);
        if (err == PYR_OK) {
            int error = pthread_create(&worker->thread, NULL, work, worker);
            worker->is_started = error == 0;
            err = err_check_errno(reterr, error, "cannot start a worker thread");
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

static void print_op(struct json *json,
                     const struct load_options *options,
                     const char *name,
                     const struct histogram *latency)
{
    double seconds = (double)options->duration_ns / (double)NS_PER_S;
    double rate = (double)latency->count / seconds;
    uint64_t p50 = histogram_percentile(latency, 50);
    uint64_t p99 = histogram_percentile(latency, 99);
    uint64_t p999 = histogram_percentile(latency, 99.9);
    if (json) {
        json_begin_object(json, name);
        json_put_uint(json, "operations", latency->count);
        json_put_double(json, "operations_per_second", rate, 1);
        json_put_uint(json, "p50", p50);
        json_put_uint(json, "p99", p99);
        json_put_uint(json, "p99.9", p999);
        json_put_uint(json, "max", latency->max);
        json_end(json);
    } else {
        printf("%-7s %13s %10s %10s %10s %10s\n", name, format_rate(rate).text,
               format_duration(p50).text, format_duration(p99).text, format_duration(p999).text,
               format_duration(latency->max).text);
    }
}

/* Print the hit rate if the table is a cache. */
static void print_hits(struct json *json, const struct kv_workload *workload)
{
    struct pyr_kv_stat stat;
    pyr_kv_stat(workload->kv, &stat);
    uint64_t lookups = stat.hits + stat.misses;
    double found = lookups > 0 ? (double)stat.hits * 100 / (double)lookups : 0;
    if (workload->is_cache && json) {
        json_put_uint(json, "hits", stat.hits);
        json_put_uint(json, "misses", stat.misses);
        json_put_uint(json, "evicted", stat.keys_evicted);
    } else if (workload->is_cache) {
        printf("\ncache hit rate %.1f %%, with %s keys\n", found, format_count(stat.keys).text);
    }
}

static void print(const struct kv_workload *workload, struct worker *workers, struct json *json)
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
    double rate = (double)operations * (double)NS_PER_S / (double)options->duration_ns;
    if (json) {
        json_put_text(json, "table", load_mixes[options->table - 1].name);
        json_put_text(json, "skew", skews[options->skew]);
        json_put_int(json, "threads", options->threads);
        json_put_uint(json, "keys", atomic_load(&workload->keys));
        json_put_double(json, "operations_per_second", rate, 1);
    } else {
        printf("mix %s over %s keys, %s, %" PRId64 " thread%s: %s operations/s\n\n",
               load_mixes[options->table - 1].name, format_count(atomic_load(&workload->keys)).text,
               skews[options->skew], options->threads, options->threads == 1 ? "" : "s",
               format_rate(rate).text);
        printf("%-7s %13s %10s %10s %10s %10s\n", "", "ops/s", "p50", "p99", "p99.9", "max");
    }
    for (int op = 0; op < LOAD_OP_COUNT; op++) {
        if (workers[0].latencies[op].count > 0) {
            print_op(json, options, op_names[op], &workers[0].latencies[op]);
        }
    }
    print_hits(json, workload);
}

/* Save the figures of all operations together for --tune, as compare.h reads them. print() has
 * merged the threads' @latencies. */
static enum pyr_err save(const struct load_options *options,
                         struct histogram *latencies,
                         struct pyr_error *reterr)
{
    FILE *file = fopen(options->reports.texts[0], "we");
    if (!file) {
        return err_set_errno(reterr, errno, "create '%s'", options->reports.texts[0]);
    }
    for (int op = 1; op < LOAD_OP_COUNT; op++) {
        histogram_merge(latencies, &latencies[op]);
    }
    double seconds = (double)options->duration_ns / (double)NS_PER_S;
    struct json json = json_start(file);
    json_put_text(&json, "program", "pyralog-load");
    json_put_int(&json, "format", 1);
    json_put_text(&json, "started", format_time((time(NULL) - (time_t)seconds) * 1000).text);
    json_begin_object(&json, "table");
    json_put_double(&json, "records_per_second", (double)latencies->count / seconds, 1);
    print_op(&json, options, "latency_ns", latencies);
    json_end(&json);
    json_finish(&json);
    return err_check_errno(reterr, fclose(file) == 0 ? 0 : errno, "save the result");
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
    if (options->preset) {
        TRY(load_preset_read(options->preset, &store, &table, reterr));
    }
    if (options->sync_text || !options->preset) {
        table.sync = options->sync;
        table.sync_interval_ms = options->sync_interval_ms;
    }
    if (options->compression != 0) {
        table.compression = (enum pyr_compression)options->compression;
    }
    workload->is_cache = table.is_cache;
    TRY(pyr_store_open(options->dir, &store, &workload->store, reterr));
    return pyr_kv_open(workload->store, options->topic, &table, &workload->kv, reterr);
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
    TRY(load_connect(options, 1, &workload->client, reterr));
    enum pyr_err err = pyr_topic_create(workload->client, options->topic, &topic, reterr);
    if (err == PYR_ERR_EXISTS && (options->sync_text || options->partitions > 0)) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "topic '%s' already exists; remove --sync and --partitions, or use another --topic",
            options->topic);
    }
    TRY(err == PYR_ERR_EXISTS ? PYR_OK : err);
    return pyr_kv_connect(workload->client, options->topic, &table, &workload->kv, reterr);
}

static enum pyr_err measure(struct kv_workload *workload,
                            struct worker *workers,
                            struct pyr_error *reterr)
{
    struct prng prng = prng_of((uint64_t)workload->options->seed, 0);
    size_t filler_bytes = (size_t)workload->options->record_bytes + 256;
    workload->filler = malloc(filler_bytes);
    workload->fill_batch = malloc(sizeof *workload->fill_batch);
    if (!workers || !workload->filler || !workload->fill_batch) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the table workload");
    }
    prng_fill(&prng, (struct bytes_mut){workload->filler, filler_bytes});
    if (workload->options->cluster) {
        TRY(connect_table(workload, reterr));
    } else {
        TRY(open_table(workload, reterr));
    }
    TRY(fill(workload, reterr));
    return run(workload, workers, reterr);
}

enum pyr_err load_table(struct cli_session *session, struct pyr_error *reterr)
{
    const struct load_options *options = session->options;
    struct kv_workload workload = {.options = options};
    struct worker *workers = calloc((size_t)options->threads, sizeof *workers);
    enum pyr_err err = measure(&workload, workers, reterr);
    if (err == PYR_OK && workers) {
        session->is_json = options->is_json;
        print(&workload, workers, cli_json(session));
        err = options->tune ? save(options, workers->latencies, reterr) : PYR_OK;
    }
    pyr_kv_close(workload.kv);
    pyr_store_close(workload.store);
    pyr_client_close(workload.client);
    free(workers);
    free(workload.filler);
    free(workload.fill_batch);
    return err;
}
