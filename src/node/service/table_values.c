/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills in the values that a read of a served table found to be on disk (kv/values.h).
 *
 * The result has already been built, with a hole for each such value, so it remains a snapshot
 * however long the disk takes. The values are read in log order, one batch at a time. A batch that
 * is in neither the write cache nor the page cache is read on the job pool.
 */
#include <stdlib.h>

#include "node/service/table_host.h"

enum {
    READ_BYTES = 8 << 10, /* A larger batch is read whole. */
    /* Reads that may fail in one operation because compaction has just replaced their segment. */
    RETRIES_MAX = 8,
    /* The cached values are saved again once this many times a snapshot's size has been read. */
    READS_PER_SNAPSHOT = 16,
};

struct bytes table_value_defer(struct table_read_op *read, const struct kv_entry *entry)
{
    struct region *region = &read->op.results;
    size_t bytes = kv_entry_value_bytes(entry);

    if (!read->loads) {
        bool is_single = read->op.kind == OP_TABLE_READ && read->args.read.key_count == 1;
        struct kv_value_read *items =
            region_alloc(region, is_single ? 1 : TABLE_LOADS_MAX, sizeof *items);
        read->loads = items ? region_alloc(region, 1, sizeof *read->loads) : NULL;
        if (read->loads) {
            read->loads->items = items;
        }
    }
    const struct kv_value_read item = {.version = kv_entry_version(entry),
                                       .key = region_copy(region, kv_entry_key(entry)),
                                       .value = {region_alloc(region, bytes, 1), bytes}};
    if (!read->loads || !item.value.data || item.key.count != entry->key_bytes) {
        return (struct bytes){0}; /* The region has failed, which fails the operation. */
    }
    ASSERT(read->loads->count < TABLE_LOADS_MAX);
    read->loads->items[read->loads->count++] = item;
    return (struct bytes){item.value.data, bytes};
}

/* Copy the next values of @read out of @batches, and offer them to the table's cache. */
static void extract_values(struct hosted_partition *hosted,
                           struct table_read_op *read,
                           struct bytes batches,
                           int64_t internal_count)
{
    struct table_loads *loads = read->loads;
    struct table_host *table = hosted->table;
    size_t count = loads->count;
    enum pyr_err err = kv_values_extract(hosted->broker->io, batches, internal_count, loads->items,
                                         &count, &loads->error);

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

static void on_segment_read(struct hosted_partition *hosted, struct log_read *log)
{
    struct table_read_op *read = log->ctx;
    struct table_loads *loads = read->loads;

    if (log->err == PYR_OK) {
        extract_values(hosted, read, log->reader.run.data, log->reader.run.internal_count);
    } else if (log->err != PYR_ERR_BUSY || ++loads->retries > RETRIES_MAX) {
        loads->error = log->error;
    }
    if (log->err == PYR_ERR_CORRUPT) {
        partition_report_damage(hosted->partition, log->reader.run.offset_next);
    }
    loads->is_reading = false;
    if (loads->is_suspended) {
        load_next(hosted, read);
    }
}

/* Read the batch that holds the next value of @read, or start doing so. */
static void read_batch(struct hosted_partition *hosted, struct table_read_op *read)
{
    struct table_loads *loads = read->loads;
    int64_t version = loads->items->version;
    int64_t raw = partition_raw_floor(hosted->partition, version);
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
    if (hosted_read(hosted, &wanted, on_segment_read, &loads->error) != PYR_OK) {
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
    while (loads->count > 0 && loads->error.code == PYR_OK && !loads->is_reading) {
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
