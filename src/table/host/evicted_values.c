/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills in the values that a read of a served table found to be on disk (kv/values.h).
 *
 * The result has already been built, with a hole for each such value, so it remains a snapshot
 * however long the disk takes. A task reads the values in log order, one batch in each attempt. It
 * has a job decompress a large batch.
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
};

struct bytes table_value_defer(struct table_read_op *read, const struct kv_entry *entry)
{
    struct region *region = &read->op.results;
    size_t bytes = kv_entry_value_bytes(entry);

    if (!read->loads) {
        bool is_single = read->op.kind == OP_TABLE_READ && read->args.table_read.key_count == 1;
        struct kv_value_read *items =
            region_alloc(region, is_single ? 1 : TABLE_LOADS_MAX, sizeof *items);
        read->loads = items ? region_alloc(region, 1, sizeof *read->loads) : nullptr;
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

/* The task that fills the holes in the result of a read, and completes the read. */
struct value_loader {
    struct task task;
    struct table_read_op *read; /* NULL once it is complete. */
    uint64_t account;           /* That of the reader, which pays for `copy`. */
    bool has_stopped;
    uint32_t retry_count;
    struct pyr_error error;

    /* The current batch. */
    int64_t internal_count; /* The internal entries of the log before it. */
    size_t value_count;     /* How many values it has yielded. */
    struct bytes_mut copy;  /* The batch itself if a job must decompress it, or else empty. */
};

/* Copy as many of the next values as possible out of @batches. */
static void extract_values(struct value_loader *loader, struct bytes batches)
{
    const struct table_loads *loads = loader->read->loads;

    loader->value_count = loads->count;
    IGNORE_ERROR(kv_values_extract(loader->task.broker->io, batches, loader->internal_count,
                                   loads->items, &loader->value_count, &loader->error),
                 "the loader keeps the error");
}

/* Extract values from @batches now, or keep a copy for a job if that would take too long. */
static void take_batches(struct value_loader *loader, struct bytes batches, int64_t internal_count)
{
    struct broker_shard *broker = loader->task.broker;
    ASSERT(!loader->copy.data);

    loader->internal_count = internal_count;
    if (kv_replay_is_slow(batches)) {
        if (!budget_admits(broker->io, loader->account, MEMORY_REQUESTS, batches.count)) {
            err_fill(
                &loader->error, PYR_ERR_BUSY,
                "not enough memory to decompress a large batch; retry, or raise limits.memory");
            return;
        }
        loader->copy.data = io_alloc_raw(broker->io, batches.count, 1);
    }
    if (!loader->copy.data) {
        extract_values(loader, batches);
        return;
    }
    memcpy(loader->copy.data, batches.data, batches.count);
    loader->copy.count = batches.count;
    budget_charge(broker->io, loader->account, MEMORY_REQUESTS, (int64_t)batches.count);
}

static void on_value_read(struct task *task, const struct log_read *log)
{
    struct value_loader *loader = (struct value_loader *)task;

    if (log->err == PYR_OK) {
        take_batches(loader, log->reader.run.data, log->reader.run.internal_count);
    } else if (log->err != PYR_ERR_BUSY || ++loader->retry_count > RETRIES_MAX) {
        loader->error = log->error;
    }
}

/* Read the batch that holds the next value. */
static enum task_result read_value_batch(struct task *task)
{
    struct value_loader *loader = (struct value_loader *)task;
    struct partition *partition = task->hosted->partition;
    ASSERT(loader->read->loads->count > 0 && loader->error.code == PYR_OK);

    int64_t version = loader->read->loads->items->version;
    int64_t raw = partition_raw_floor(partition, (struct record_offset){version});
    struct cache_cursor cursor = {0};
    struct partition_view view;

    loader->value_count = 0;
    if (partition_view_acquire(partition, raw, &cursor, &view, &loader->error) != PYR_OK) {
        return TASK_NEXT;
    }
    if (view.kind != PARTITION_VIEW_SEGMENT) {
        take_batches(loader, view.data, raw - version);
        partition_view_release(partition, &view);
        return TASK_NEXT;
    }
    const struct log_read wanted = {.view = view.segment,
                                    .want = {.offset = version,
                                             .is_record_offset = true,
                                             .offset_end = view.offset_end,
                                             .bytes_max = READ_BYTES}};
    if (task_read(task, &wanted, on_value_read) == TASK_FAILED) { /* The client retries. */
        err_fill(&loader->error, PYR_ERR_NO_MEMORY, "%s", task->failure);
    }
    return TASK_NEXT;
}

static void run_extraction(struct task *task)
{
    struct value_loader *loader = (struct value_loader *)task;

    extract_values(loader, (struct bytes){loader->copy.data, loader->copy.count});
}

static enum task_result extract_from_copy(struct task *task)
{
    const struct value_loader *loader = (struct value_loader *)task;

    return loader->copy.data ? task_job(task, run_extraction) : TASK_NEXT;
}

/* Remove the first @count of @loads, and offer their values to the cache of @table, if any. */
static void admit_values(struct table_host *table, struct table_loads *loads, size_t count)
{
    ASSERT(count <= loads->count);

    for (size_t index = 0; table && table->engine.table && index < count; index++) {
        const struct kv_value_read *item = &loads->items[index];
        const struct bytes value = {item->value.data, item->value.count};
        kv_values_admit(table->engine.table, item->key, item->version, value);
        table->unsaved_bytes += value.count / READS_PER_SNAPSHOT;
    }
    loads->items += count;
    loads->count -= (uint32_t)count;
}

static enum task_result finish_value_batch(struct task *task)
{
    struct value_loader *loader = (struct value_loader *)task;
    struct table_read_op *read = loader->read;

    if (loader->error.code == PYR_ERR_NOT_FOUND) {
        loader->error.code = PYR_ERR_BUSY;
        err_wrap(&loader->error, "a key was overwritten and compacted during the read; retry");
    }
    if (loader->error.code != PYR_OK) {
        loader->read = nullptr;
        op_fail(task->broker, &read->op, &loader->error, hosted_leader(task->hosted));
        return TASK_DONE;
    }
    admit_values(table_of(task->hosted), read->loads, loader->value_count);
    hosted_wake(task->hosted); /* The table has grown, and may be due for a snapshot. */
    if (read->loads->count > 0) {
        return TASK_REPEAT;
    }
    loader->read = nullptr;
    op_complete(task->broker, &read->op, STATUS_OK);
    return TASK_DONE;
}

/* A job may still be writing into the result of the read, so only `clear` can fail the read. */
static void stop_value_loader(struct task *task)
{
    struct value_loader *loader = (struct value_loader *)task;

    loader->has_stopped = true;
    if (loader->read) {
        loader->read->op.leader = hosted_leader(task->hosted);
    }
}

static void clear_value_loader(struct task *task)
{
    struct value_loader *loader = (struct value_loader *)task;
    struct broker_shard *broker = task->broker;

    budget_charge(broker->io, loader->account, MEMORY_REQUESTS, -(int64_t)loader->copy.count);
    io_free(broker->io, loader->copy.data);
    loader->copy = (struct bytes_mut){0};
    if (loader->has_stopped && loader->read) {
        op_fail_as(broker, &loader->read->op, STATUS_NOT_LEADER, "the replica is closed");
    }
}

static const struct task_kind value_loader_task = {
    .activity = "reading evicted values",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct value_loader),
    .steps = {read_value_batch, extract_from_copy, finish_value_batch},
    .stop = stop_value_loader,
    .clear = clear_value_loader,
};

static int compare_versions(const void *left, const void *right)
{
    const struct kv_value_read *first = left;
    const struct kv_value_read *second = right;

    return (first->version > second->version) - (first->version < second->version);
}

void table_values_load(struct hosted_partition *hosted, struct table_read_op *read)
{
    struct value_loader *loader = task_start(&value_loader_task, hosted);

    if (!loader) {
        op_complete(hosted->broker, &read->op, STATUS_NO_MEMORY);
        return;
    }
    qsort(read->loads->items, read->loads->count, sizeof *read->loads->items, compare_versions);
    loader->read = read;
    loader->account = read->op.account;
}
