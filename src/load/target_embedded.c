/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the load generator against an embedded store instead of a cluster, using only the public
 * API.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/assert.h"
#include "base/strbuf.h"
#include "base/time_units.h"
#include "load/target.h"
#include "server/process/resources.h"

#define NAP_NS INT64_C(20000) /* The polling interval for acknowledgements. */

struct store_target {
    struct load_target target; /* Must be the first field. */
    const struct load_options *options;
    struct pyr_store *store;
    struct pyr_log **logs; /* One for each partition. */
};

static struct store_target *store_of(struct load_target *target)
{
    return (struct store_target *)target;
}

/* -- Appending -- */

static enum pyr_err store_append(struct load_target *target,
                                 const struct target_batch *batch,
                                 struct target_append *ret_append,
                                 struct pyr_error *reterr)
{
    struct pyr_log *log = store_of(target)->logs[batch->partition];
    struct pyr_receipt receipt;

    if (batch->is_async) {
        TRY(pyr_log_append_start(log, batch->records, batch->count, &receipt, reterr));
    } else if (batch->count == 1) {
        TRY(pyr_log_append(log, batch->records, &receipt, reterr));
    } else {
        TRY(pyr_log_append_batch(log, batch->records, batch->count, &receipt, reterr));
    }
    *ret_append = (struct target_append){.lane = batch->lane,
                                         .partition = batch->partition,
                                         .offset = receipt.offset,
                                         .offset_end = receipt.offset_end};
    return PYR_OK;
}

static enum pyr_err store_wait(struct load_target *target,
                               struct target_append *append,
                               int64_t timeout_ns,
                               struct pyr_error *reterr)
{
    struct pyr_log *log = store_of(target)->logs[append->partition];
    int64_t timeout_ms = timeout_ns < 0 ? -1 : timeout_ns / NS_PER_MS;
    ASSERT(append->offset_end > append->offset);
    if (timeout_ms == 0 && timeout_ns > 0) { /* pyr_log_wait() has millisecond resolution. */
        const struct timespec nap = {.tv_nsec = MIN(timeout_ns, NAP_NS)};
        (void)nanosleep(&nap, nullptr);
    }
    /* A poll usually times out, so do not spend time formatting an error for it. */
    enum pyr_err err =
        pyr_log_wait(log, append->offset_end, timeout_ms, timeout_ms == 0 ? nullptr : reterr);
    bool has_failed = err != PYR_OK && err != PYR_ERR_TIMEOUT;
    if (has_failed && timeout_ms == 0) {
        return pyr_log_wait(log, append->offset_end, 0, reterr);
    }
    return err;
}

static enum pyr_err store_sync(struct load_target *target,
                               uint32_t partition,
                               struct pyr_error *reterr)
{
    return pyr_log_sync(store_of(target)->logs[partition], reterr);
}

/* -- Reading -- */

static enum pyr_err store_bounds(struct load_target *target,
                                 uint32_t partition,
                                 struct target_bounds *ret_bounds,
                                 struct pyr_error *)
{
    struct pyr_log_stats stat;
    /* It cannot fail. */
    pyr_log_stat(store_of(target)->logs[partition], &stat);
    ASSERT(stat.offset_first <= stat.offset_committed);
    *ret_bounds = (struct target_bounds){stat.offset_first, stat.offset_committed};
    return PYR_OK;
}

static enum pyr_err store_reader_open(struct load_target *target,
                                      uint32_t partition,
                                      int64_t place,
                                      struct target_reader **ret_reader,
                                      struct pyr_error *reterr)
{
    struct pyr_reader *reader = nullptr;
    TRY(pyr_reader_open(store_of(target)->logs[partition], place, &reader, reterr));
    *ret_reader = (struct target_reader *)reader;
    return PYR_OK;
}

static enum pyr_err store_reader_next(struct target_reader *reader,
                                      int64_t timeout_ms,
                                      struct pyr_record *ret_record,
                                      struct pyr_error *reterr)
{
    return pyr_reader_next((struct pyr_reader *)reader, timeout_ms, ret_record, reterr);
}

static enum pyr_err store_reader_seek(struct target_reader *reader,
                                      int64_t offset,
                                      struct pyr_error *reterr)
{
    return pyr_reader_seek((struct pyr_reader *)reader, offset, reterr);
}

static void store_reader_close(struct target_reader *reader)
{
    pyr_reader_close((struct pyr_reader *)reader);
}

/* NOLINTNEXTLINE(readability-non-const-parameter): the signature of target_ops.memory. */
static void store_memory(struct load_target *target, int32_t *, uint64_t *bytes)
{
    *bytes = host_anonymous_bytes();
    for (int64_t index = 0; index < store_of(target)->options->partitions; index++) {
        struct pyr_log_stats stat;
        pyr_log_stat(store_of(target)->logs[index], &stat);
        *bytes = *bytes > stat.cache_bytes ? *bytes - stat.cache_bytes : 1;
    }
}

/* -- Opening and closing -- */

static void store_close(struct load_target *target)
{
    struct store_target *store = store_of(target);
    for (int64_t index = 0; store->logs && index < store->options->partitions; index++) {
        IGNORE_ERROR(pyr_log_close(store->logs[index], nullptr), "the run is over");
    }
    IGNORE_ERROR(pyr_store_close(store->store, nullptr), "no log is open");
    free(store->logs);
    free(store);
}

static enum pyr_err logs_open(struct store_target *store, struct pyr_error *reterr)
{
    const struct load_options *options = store->options;
    struct pyr_log_options log_options = load_log_options(options);
    struct pyr_store_options store_options = load_store_options(options);
    store->logs = calloc((size_t)options->partitions, sizeof(struct pyr_log *));
    if (!store->logs) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the list of partitions");
    }
    TRY(pyr_store_open(options->dir, &store_options, &store->store, reterr));
    for (int64_t index = 0; index < options->partitions; index++) {
        TRY(pyr_store_open_log(store->store, options->topic, (uint32_t)index, &log_options,
                               &store->logs[index], reterr));
    }
    return PYR_OK;
}

struct target_description target_describe_store(struct pyr_store *store,
                                                const struct pyr_log_options *log)
{
    struct target_description words = {.replicas = 0};
    struct strbuf sync = strbuf_of(words.sync, sizeof words.sync);
    struct strbuf when = strbuf_of(words.acknowledged, sizeof words.acknowledged);

    if (log->sync == PYR_SYNC_BATCH) {
        strbuf_format(&sync, "batch:%" PRIu32 "ms", log->sync_interval_ms);
        strbuf_format(&when, "when it is in memory; it is fsynced within %" PRIu32 " ms",
                      log->sync_interval_ms);
    } else if (log->sync == PYR_SYNC_OS && log->write_through) {
        strbuf_put(&sync, "os-now");
        strbuf_put(&when, "once the record is in the OS page cache");
    } else if (log->sync == PYR_SYNC_OS) {
        strbuf_put(&sync, "os");
        strbuf_put(&when, "once the record is in memory; it reaches the OS page cache within 1 ms");
    } else {
        strbuf_put(&sync, "always");
        strbuf_put(&when, "once the record is on stable storage");
    }
    (void)snprintf(words.place, sizeof words.place, "%s", pyr_store_describe(store));
    (void)snprintf(words.policy, sizeof words.policy, "sync %s", words.sync);
    return words;
}

static enum pyr_err target_store_open(const struct load_options *options,
                                      struct load_target **ret_target,
                                      struct pyr_error *reterr)
{
    static const struct target_ops ops = {
        .close = store_close,
        .append = store_append,
        .wait = store_wait,
        .sync = store_sync,
        .bounds = store_bounds,
        .reader_open = store_reader_open,
        .reader_next = store_reader_next,
        .reader_seek = store_reader_seek,
        .reader_close = store_reader_close,
        .memory = store_memory,
    };
    struct store_target *store = calloc(1, sizeof *store);
    if (!store) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a store");
    }
    store->target.ops = &ops;
    store->options = options;
    enum pyr_err err = logs_open(store, reterr);
    if (err != PYR_OK) {
        store_close(&store->target);
        return err;
    }
    pyr_store_recovery(store->store, &store->target.recovery);
    const struct pyr_log_options log = load_log_options(options);
    store->target.description = target_describe_store(store->store, &log);
    *ret_target = &store->target;
    return PYR_OK;
}

enum pyr_err target_open(struct load_options *options,
                         struct load_target **ret_target,
                         struct pyr_error *reterr)
{
    ASSERT(!options->dir != !options->cluster);
    if (options->cluster) {
        return target_cluster_open(options, ret_target, reterr);
    }
    return target_store_open(options, ret_target, reterr);
}
