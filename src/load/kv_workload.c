/* SPDX-License-Identifier: Apache-2.0 */
#include "load/kv_workload.h"

#include <stdlib.h>
#include <string.h>

#include "base/time_units.h"
#include "load/preset.h"
#include "load/progress.h"
#include "load/workers.h"

enum {
    FILL_BATCH = 1000,
    SHARE_OF_MEMORY = 4,
    /* Taking a lock for each operation would slow down an embedded table. So a thread adds its
     * latencies to the run's statistics once it has this many, or after a millisecond. */
    UNRECORDED_MAX = 256,
};

/* To read a value that is not in memory, a node reads the whole batch that wrote it. */
#define FILL_SERVED_BYTES ((size_t)16 * 1024)

/* The state of one thread. */
struct worker {
    struct kv_workload *workload;
    struct pyr_kv_reader *reader;
    struct load_generator draw;
    struct histogram latencies[LOAD_OP_COUNT];
    struct pyr_error error;
};

struct kv_workload {
    const struct load_options *options;
    struct pyr_store *store;
    struct pyr_client *client;
    struct pyr_kv *kv;
    struct pyr_kv_info info;
    uint8_t *filler;
    struct fill_batch *fill_batch;
    struct worker *workers;
    atomic_uint_fast64_t keys; /* The number of keys created so far. */
    bool is_cache;             /* Use the table as a cache: insert each key that a read misses. */
    struct kv_result result;
};

/* Return a write that stores a random value under @key. */
static struct pyr_kv_change write_of(const struct kv_workload *workload,
                                     struct prng *prng,
                                     const char key[LOAD_KEY_BYTES])
{
    const struct load_sizes *sizes = &workload->options->sizes;
    return (struct pyr_kv_change){.key = key,
                                  .key_bytes = LOAD_KEY_BYTES,
                                  .value = workload->filler + prng_below(prng, 256),
                                  .value_bytes = (size_t)load_sizes_sample(sizes, prng)};
}

/* -- Filling -- */

/* One batch of the initial fill. */
struct fill_batch {
    char keys[FILL_BATCH][LOAD_KEY_BYTES];
    struct pyr_kv_change writes[FILL_BATCH];
};

static enum pyr_err write_fill_batch(const struct kv_workload *workload,
                                     size_t count,
                                     int signal_fd,
                                     struct pyr_error *reterr)
{
    TRY(pyr_kv_write(workload->kv, workload->fill_batch->writes, count, nullptr, reterr));
    if (watch_signal_read(signal_fd)) {
        return err_set(reterr, PYR_ERR_FAILED, "interrupted while filling the table");
    }
    return PYR_OK;
}

/* Write the keys that belong to @partition. A write cannot span partitions. */
static enum pyr_err fill_partition(const struct kv_workload *workload,
                                   uint32_t partition,
                                   int signal_fd,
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
            TRY(write_fill_batch(workload, count, signal_fd, reterr));
            count = bytes = 0;
        }
    }
    return PYR_OK;
}

enum pyr_err kv_workload_fill(struct kv_workload *workload, int signal_fd, struct pyr_error *reterr)
{
    uint64_t wanted = (uint64_t)workload->options->keys;
    uint64_t keys = 0;
    pyr_kv_describe(workload->kv, &workload->info);
    for (uint32_t partition = 0; partition < workload->info.partitions; partition++) {
        struct pyr_kv_stats stat;
        TRY(pyr_kv_stat(workload->kv, partition, &stat, reterr));
        keys += stat.keys;
    }
    for (uint32_t partition = 0; partition < workload->info.partitions && keys < wanted;
         partition++) {
        TRY(fill_partition(workload, partition, signal_fd, reterr));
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
    while (pyr_kv_next(worker->reader, nullptr)) {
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
        enum pyr_err err = pyr_kv_get(worker->reader, key, sizeof key, nullptr, &worker->error);
        if (err != PYR_ERR_NOT_FOUND || !workload->is_cache) {
            return err == PYR_ERR_NOT_FOUND ? PYR_OK : err; /* Its insert may still be running. */
        }
    }
    struct pyr_kv_change write = write_of(workload, &worker->draw.prng, key);
    return pyr_kv_write(workload->kv, &write, 1, nullptr, &worker->error);
}

void kv_workload_run(struct kv_workload *workload, struct load_worker *thread)
{
    struct worker *worker = &workload->workers[thread->number];
    struct load_stats *stats = thread->workers->stats;
    uint64_t latencies[UNRECORDED_MAX];
    size_t count = 0;
    uint64_t now_ns = load_now_ns();
    uint64_t recorded_ns = now_ns;
    /* Every thread makes at least one operation, however short the run is. */
    do {
        enum load_op op = load_next_op(&worker->draw);
        if (run_op(worker, op) != PYR_OK) {
            load_stats_fail(stats, &worker->error);
            break;
        }
        uint64_t begin_ns = now_ns;
        now_ns = load_now_ns();
        histogram_record(&worker->latencies[op], now_ns - begin_ns, 1);
        latencies[count++] = now_ns - begin_ns;
        if (count == UNRECORDED_MAX || now_ns >= recorded_ns + NS_PER_MS) {
            load_stats_record_all(thread->lane, latencies, count, now_ns);
            count = 0;
            now_ns = load_now_ns();
            recorded_ns = now_ns;
        }
    } while (now_ns < thread->workers->stop_ns && !atomic_load(&stats->must_stop));
    load_stats_record_all(thread->lane, latencies, count, now_ns);
    pyr_kv_release(worker->reader);
}

const struct kv_result *kv_workload_finish(struct kv_workload *workload)
{
    struct kv_result *result = &workload->result;
    for (int64_t index = 0; index < workload->options->threads; index++) {
        for (int op = 0; op < LOAD_OP_COUNT; op++) {
            histogram_merge(&result->latencies[op], &workload->workers[index].latencies[op]);
        }
    }
    result->keys = atomic_load(&workload->keys);
    result->is_cache = workload->is_cache;
    if (workload->is_cache) {
        IGNORE_ERROR(pyr_kv_stat(workload->kv, 0, &result->stat, nullptr), "a cache is embedded");
    }
    return result;
}

/* -- Opening and closing -- */

static enum pyr_err open_table(struct kv_workload *workload,
                               struct target_description *ret_words,
                               struct pyr_error *reterr)
{
    const struct load_options *options = workload->options;
    struct pyr_store_options store = load_store_options(options);
    struct pyr_kv_options table = {0};
    table.is_ordered = true;
    table.sync_interval_ms = SYNC_INTERVAL_MS_DEFAULT; /* The report names it. */
    table.replace_options = options->preset != nullptr;
    uint64_t bytes = (uint64_t)options->keys * (uint64_t)(options->record_bytes + 128);
    table.memory_bytes_max = bytes * SHARE_OF_MEMORY + GIB;
    if (options->preset) {
        TRY(load_preset_read(options->preset, &store, &table, reterr));
    }
    if (options->sync_text || !options->preset) {
        table.sync = options->sync;
        table.sync_interval_ms = options->sync_interval_ms;
        table.write_through = options->write_through;
    }
    if (options->compression != 0) {
        table.compression = (enum pyr_compression)options->compression;
    }
    workload->is_cache = table.is_cache;
    TRY(pyr_store_open(options->dir, &store, &workload->store, reterr));
    const struct pyr_log_options log = {.sync = table.sync,
                                        .sync_interval_ms = table.sync_interval_ms,
                                        .write_through = table.write_through};
    *ret_words = target_describe_store(workload->store, &log);
    return pyr_kv_open(workload->store, options->topic, &table, &workload->kv, reterr);
}

/* Connect to the served table, and create it if it does not exist. */
static enum pyr_err connect_table(struct kv_workload *workload,
                                  struct load_options *options,
                                  struct target_description *ret_words,
                                  struct pyr_error *reterr)
{
    struct pyr_kv_options table = {0};
    table.level = (enum pyr_level)options->level;
    TRY(load_connect(options, 1, &workload->client, reterr));
    TRY(load_topic_prepare(workload->client, options, ret_words, reterr));
    return pyr_kv_connect(workload->client, options->topic, &table, &workload->kv, reterr);
}

static enum pyr_err prepare_threads(struct kv_workload *workload, struct pyr_error *reterr)
{
    const struct load_options *options = workload->options;
    size_t filler_bytes = (size_t)options->record_bytes + 256;
    workload->filler = malloc(filler_bytes);
    workload->fill_batch = malloc(sizeof *workload->fill_batch);
    workload->workers = calloc((size_t)options->threads, sizeof *workload->workers);
    if (!workload->workers || !workload->filler || !workload->fill_batch) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the table workload");
    }
    struct prng prng = prng_of((uint64_t)options->seed, 0);
    prng_fill(&prng, (struct bytes_mut){workload->filler, filler_bytes});
    const struct load_generator draw =
        load_generator_of(&load_mixes[options->table - 1], options->skew, (uint64_t)options->keys,
                          (uint64_t)options->seed);
    for (int64_t index = 0; index < options->threads; index++) {
        struct worker *worker = &workload->workers[index];
        worker->workload = workload;
        worker->draw = draw;
        worker->draw.prng = prng_of((uint64_t)options->seed, 2 + (uint64_t)index);
        TRY(pyr_kv_reader_open(workload->kv, &worker->reader, reterr));
    }
    return PYR_OK;
}

enum pyr_err kv_workload_open(struct load_options *options,
                              struct target_description *ret_words,
                              struct kv_workload **ret_workload,
                              struct pyr_error *reterr)
{
    struct kv_workload *workload = calloc(1, sizeof *workload);
    if (!workload) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the table workload");
    }
    workload->options = options;
    enum pyr_err err = options->cluster ? connect_table(workload, options, ret_words, reterr)
                                        : open_table(workload, ret_words, reterr);
    if (err == PYR_OK) {
        err = prepare_threads(workload, reterr);
    }
    if (err != PYR_OK) {
        kv_workload_close(workload);
        return err;
    }
    *ret_workload = workload;
    return PYR_OK;
}

void kv_workload_close(struct kv_workload *workload)
{
    if (!workload) {
        return;
    }
    for (int64_t index = 0; workload->workers && index < workload->options->threads; index++) {
        pyr_kv_reader_close(workload->workers[index].reader);
    }
    IGNORE_ERROR(pyr_kv_close(workload->kv, nullptr), "the run is over");
    IGNORE_ERROR(pyr_store_close(workload->store, nullptr), "no table is open");
    api_client_close(workload->client);
    free(workload->workers);
    free(workload->filler);
    free(workload->fill_batch);
    free(workload);
}
