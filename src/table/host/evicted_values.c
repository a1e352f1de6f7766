/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills in the values that a read of a served table found to be on disk (kv/values.h).
 *
 * The result has already been built, with a hole for each such value, so it remains a snapshot
 * however long the disk takes. The values are read in log order, one batch at a time. A batch that
 * is in neither the write cache nor the page cache is read on the job pool.
 */
#include <stdlib.h>
#include <string.h>

#include "kv/replay.h"
#include "table/host/table.h"

enum {
    READ_BYTES = 8 << 10, /* A larger batch is read whole. */
    /* Reads that may fail in one operation because compaction has just replaced their segment. */
    RETRIES_MAX = 8,
    /* The cached values are saved again once this many times a snapshot's size has been read. */
    READS_PER_SNAPSHOT = 16,
    EXTRACTION_BYTES_MAX = 8 << 20,
};

struct bytes table_value_defer(struct table_read_op *read, const struct kv_entry *entry)
{
    struct region *region = &read->op.results;
    size_t bytes = kv_entry_value_bytes(entry);

    if (!read->loads) {
        bool is_single = read->op.kind == OP_TABLE_READ && read->args.table_read.key_count == 1;
        struct kv_value_read *items =
            region_alloc(region, is_single ? 1 : TABLE_LOADS_MAX, sizeof *items);
        read->loads = items ? region_alloc(region, 1, sizeof *read->loads) : NULL;
        if (read->loads) {
            read->loads->items = items;
        }
    }
    const struct kv_value_read item = {.version = kv_entry_offset(entry),
                                       .key = region_copy(region, kv_entry_key(entry)),
                                       .value = {region_alloc(region, bytes, 1), bytes}};
    if (!read->loads || !item.value.data || item.key.count != entry->key_bytes) {
        return (struct bytes){0}; /* The region has failed, which fails the operation. */
    }
    ASSERT(read->loads->count < TABLE_LOADS_MAX);
    read->loads->items[read->loads->count++] = item;
    return (struct bytes){item.value.data, bytes};
}

/* Offer the next @count values of @loads, which kv_values_extract has copied, to the cache. */
static void admit_values(struct table_host *table, struct table_loads *loads, size_t count)
{
    enum pyr_err err = loads->error.code;

    if (err == PYR_ERR_NOT_FOUND) {
        (void)err_recode(&loads->error, PYR_ERR_BUSY);
        err_wrap(&loads->error, "a key was overwritten and compacted during the read; retry");
    }
    for (; err == PYR_OK && count > 0; count--, loads->count--, loads->items++) {
        struct bytes value = {loads->items->value.data, loads->items->value.count};
        if (table && table->engine.table) {
            kv_values_admit(table->engine.table, loads->items->key, loads->items->version, value);
            table->unsaved_bytes += value.count / READS_PER_SNAPSHOT;
        }
    }
}

static void load_next(struct hosted_partition *hosted, struct table_read_op *read);

/* A job that copies values out of a large compressed batch. */
struct extraction {
    struct io_job job;
    struct hosted_partition *hosted;
    struct table_read_op *read;
    int64_t internal_count;
    size_t value_count;
    struct bytes batch;
};

static void extraction_run(struct io_job *job)
{
    struct extraction *work = job->ctx;
    struct table_loads *loads = work->read->loads;

    (void)!kv_values_extract(work->hosted->broker->io, work->batch, work->internal_count,
                             loads->items, &work->value_count, &loads->error);
}

static void extraction_done(struct io_job *job)
{
    const struct extraction work = *(struct extraction *)job->ctx;

    io_free(work.hosted->broker->io, job->ctx);
    work.hosted->pending_reads--;
    work.hosted->broker->extraction_bytes -= work.batch.count;
    hosted_wake(work.hosted);
    work.read->loads->is_reading = false;
    admit_values(work.hosted->table, work.read->loads, work.value_count);
    load_next(work.hosted, work.read);
}

/* Copy the next values of @read out of @batches, or start doing so. */
static void extract_values(struct hosted_partition *hosted,
                           struct table_read_op *read,
                           struct bytes batches,
                           int64_t internal_count)
{
    struct io *io = hosted->broker->io;
    struct table_loads *loads = read->loads;
    struct extraction *work = NULL;
    size_t count = loads->count;

    if (kv_replay_is_slow(batches)) {
        if (hosted->broker->extraction_bytes >= EXTRACTION_BYTES_MAX) {
            (void)err_set(&loads->error, PYR_ERR_BUSY,
                          "too many reads are waiting for large compressed batches; retry");
            return;
        }
        work = io_alloc_raw(io, sizeof *work + batches.count, _Alignof(struct extraction));
    }
    if (!work) {
        (void)!kv_values_extract(io, batches, internal_count, loads->items, &count, &loads->error);
        admit_values(hosted->table, loads, count);
        return;
    }
    *work = (struct extraction){
        .job = {.run = extraction_run, .done = extraction_done, .ctx = work},
        .hosted = hosted,
        .read = read,
        .internal_count = internal_count,
        .value_count = count,
        .batch = {memcpy(work + 1, batches.data, batches.count), batches.count}};
    loads->is_reading = true;
    hosted->pending_reads++;
    hosted->broker->extraction_bytes += batches.count;
    io_job_start(hosted->broker->loop, &work->job);
}

static void on_value_read(struct hosted_partition *hosted, struct log_read *log)
{
    struct table_read_op *read = log->ctx;
    struct table_loads *loads = read->loads;

    loads->is_reading = false;
    if (log->err == PYR_OK) {
        extract_values(hosted, read, log->reader.run.data, log->reader.run.internal_count);
    } else if (log->err != PYR_ERR_BUSY || ++loads->retries > RETRIES_MAX) {
        loads->error = log->error;
    }
    if (loads->is_suspended && !loads->is_reading) {
        load_next(hosted, read);
    }
}

/* Read the batch that holds the next value of @read, or start doing so. */
static void read_batch(struct hosted_partition *hosted, struct table_read_op *read)
{
    struct table_loads *loads = read->loads;
    int64_t version = loads->items->version;
    int64_t raw = partition_raw_floor(hosted->partition, (struct record_offset){version});
    struct cache_cursor cursor = {0};
    struct partition_view view;

    if (partition_view_acquire(hosted->partition, raw, &cursor, &view, &loads->error) != PYR_OK) {
        return;
    }
    if (view.kind != PARTITION_VIEW_SEGMENT) {
        extract_values(hosted, read, view.data, raw - version);
        partition_view_release(hosted->partition, &view);
        return;
    }
    const struct log_read wanted = {.ctx = read,
                                    .view = view.segment,
                                    .want = {.offset = version,
                                             .is_record_offset = true,
                                             .offset_end = view.offset_end,
                                             .bytes_max = READ_BYTES}};
    loads->is_reading = true; /* Set first: the read may complete inline. */
    if (hosted_read(hosted, &wanted, on_value_read, &loads->error) != PYR_OK) {
        loads->is_reading = false;
    }
}

static void load_next(struct hosted_partition *hosted, struct table_read_op *read)
{
    struct table_loads *loads = read->loads;

    loads->is_suspended = false;
    if (hosted->is_closing) {
        (void)err_set(&loads->error, PYR_ERR_NOT_LEADER, "the replica is closed");
    }
    while (!loads->is_reading && loads->count > 0 && loads->error.code == PYR_OK) {
        read_batch(hosted, read);
    }
    loads->is_suspended = loads->is_reading;
    if (!loads->is_suspended && loads->error.code != PYR_OK) {
        op_fail(hosted->broker, &read->op, &loads->error, hosted_leader(hosted));
    } else if (!loads->is_suspended) {
        op_complete(hosted->broker, &read->op, STATUS_OK);
    }
}

static int compare_versions(const void *left, const void *right)
{
    const struct kv_value_read *first = left;
    const struct kv_value_read *second = right;

    return (first->version > second->version) - (first->version < second->version);
}

void table_values_load(struct hosted_partition *hosted, struct table_read_op *read)
{
    qsort(read->loads->items, read->loads->count, sizeof *read->loads->items, compare_versions);
    load_next(hosted, read);
}
