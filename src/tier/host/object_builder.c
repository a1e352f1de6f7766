/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/object_builder.h"

#include "base/checksum.h"
#include "base/endian.h"
#include "node/internal.h"
#include "partition/replica/tier.h"
#include "segment/aborted.h"
#include "tier/host/tier.h"

enum { BLOCKS_PER_OBJECT = 8, STEP_BYTES = 512 << 10 };

struct object_builder {
    struct task task;
    struct task *round;         /* Valid until `stop`, because it cancels the builder first. */
    struct object_order *order; /* Likewise. */
    struct segment_log *segments;

    uint64_t rewrite_id; /* segment_log_rewrite_id() before the first read. */
    int64_t raw_first;
    int64_t raw_next;  /* Where to continue, once `has_position`. */
    int64_t raw_limit; /* That of the order, or less once the object is full. */
    bool has_position;
    bool has_transactions;
    struct bytes_mut buffer;
    size_t bytes;
    uint32_t count;
    struct tier_entry blocks[TIER_FANOUT];
    struct abort_search aborts;
};

/* -- Copying -- */

/* Make space for @bytes more. The first allocation nearly always suffices. */
static enum pyr_err reserve_object_bytes(struct object_builder *builder, size_t bytes)
{
    const struct broker_shard *broker = builder->task.broker;
    if (builder->bytes + bytes <= builder->buffer.count) {
        return PYR_OK;
    }
    size_t total =
        replica_suffix(builder->task.hosted->replica, builder->order->previous.end).bytes;
    total = MAX(builder->bytes + bytes, MIN(total + builder->bytes, tier_object_bytes(broker)));
    total += total / 4;
    uint8_t *data =
        io_alloc_raw(broker->io, total, total > IO_LARGE_PAGE_BYTES ? IO_LARGE_PAGE_BYTES : 1);
    if (!data) {
        return err_set(&builder->order->error, PYR_ERR_NO_MEMORY,
                       "out of memory for an upload of %zu bytes", total);
    }
    if (builder->buffer.data) {
        memcpy(data, builder->buffer.data, builder->bytes);
    }
    io_free(broker->io, builder->buffer.data);
    builder->buffer = (struct bytes_mut){data, total};
    return PYR_OK;
}

/* Add the current batch of @iter, which follows @internal_count internal entries. */
static void add_batch(struct object_builder *builder,
                      const struct batch_iter *iter,
                      int64_t internal_count)
{
    const struct batch_header *header = &iter->header;
    uint64_t object_bytes = tier_object_bytes(builder->task.broker);
    struct tier_entry *block =
        builder->count > 0 ? &builder->blocks[builder->count - 1] : &builder->order->previous;
    int64_t end = batch_offset_end(header) - internal_count;
    bool has_records = batch_kind(header) != BATCH_INTERNAL && end > block->end;
    bool starts_block = builder->count == 0 || block->bytes >= object_bytes / BLOCKS_PER_OBJECT ||
                        (has_records && header->epoch != block->epoch);

    builder->raw_next = batch_offset_end(header);
    builder->has_position = true;
    if ((starts_block && !has_records) ||
        reserve_object_bytes(builder, iter->data.count) != PYR_OK) {
        return;
    }
    if (starts_block) {
        builder->raw_first = builder->count > 0 ? builder->raw_first : header->base_offset;
        builder->blocks[builder->count] = (struct tier_entry){.position = (uint32_t)builder->bytes,
                                                              .first = block->end,
                                                              .internal_count = internal_count,
                                                              .timestamp_max = -1,
                                                              .bytes_end = block->bytes_end,
                                                              .epoch_before = block->epoch,
                                                              .epoch = header->epoch};
        block = &builder->blocks[builder->count++];
    }
    memcpy(builder->buffer.data + builder->bytes, iter->data.data, header->bytes);
    builder->bytes += header->bytes;
    if (batch_is_transactional(header)) {
        builder->has_transactions = true;
        tier_summary_add(&builder->order->summary, iter->data, header,
                         header->base_offset - internal_count);
    }
    block->bytes += header->bytes;
    block->bytes_end += header->bytes;
    block->crc = checksum_crc32c(block->crc, iter->data);
    block->end = has_records ? end : block->end;
    if (batch_kind(header) == BATCH_DATA && header->record_count > 0) {
        block->timestamp_max = MAX(block->timestamp_max, header->max_timestamp);
    }
    if (builder->bytes >= object_bytes || builder->count == TIER_FANOUT) {
        builder->raw_limit = builder->raw_next;
    }
}

static void add_batches(struct object_builder *builder,
                        struct bytes batches,
                        int64_t internal_count)
{
    struct batch_iter iter = {.rest = batches};
    while (builder->raw_next < builder->raw_limit && builder->order->error.code == PYR_OK &&
           batch_iter_next(&iter) && iter.position < STEP_BYTES) {
        add_batch(builder, &iter, internal_count);
        internal_count += batch_internal_count(iter.data.data);
    }
}

static void on_builder_read(struct task *task, const struct log_read *read)
{
    struct object_builder *builder = (struct object_builder *)task;
    const struct segment_run *run = &read->reader.run;

    if (read->err == PYR_OK && run->data.count == 0) {
        /* The log was once compacted. A read by raw offset gets an empty batch for the hole. */
        builder->raw_next = read->want.is_record_offset ? run->offset_next - 1 : builder->raw_limit;
        builder->has_position = true;
    } else if (read->err == PYR_OK) {
        add_batches(builder, run->data, run->internal_count);
    } else if (read->err != PYR_ERR_BUSY) { /* Otherwise the segment was replaced; read again. */
        builder->order->error = read->error;
    }
}

/* Copy some batches, or start to read them. Later reads use raw offsets, so that a block has all
 * internal batches that its readers count. */
static enum pyr_err read_batches(struct object_builder *builder, struct pyr_error *reterr)
{
    struct task *task = &builder->task;
    struct partition *partition = task->hosted->partition;
    const struct record_offset first = {builder->order->previous.end};
    struct partition_view view;

    if (first.value < replica_local_start(task->hosted->replica).value) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE, "the log was trimmed during the upload");
    }
    int64_t raw = builder->has_position ? builder->raw_next : partition_raw_floor(partition, first);
    TRY(partition_view_acquire(partition, raw, &(struct cache_cursor){0}, &view, reterr));
    if (view.kind != PARTITION_VIEW_SEGMENT) {
        add_batches(builder, view.data, raw - partition_record_offset(partition, raw).value);
        partition_view_release(partition, &view);
        task_wake(task); /* Let the shard do other work in between. */
        return PYR_OK;
    }
    const struct log_read read = {.view = view.segment,
                                  .want = {.offset = builder->has_position ? raw : first.value,
                                           .is_record_offset = !builder->has_position,
                                           .offset_end = builder->raw_limit,
                                           .bytes_max = STEP_BYTES}};
    return task_read(task, &read, on_builder_read) == TASK_FAILED
               ? err_set(reterr, PYR_ERR_NO_MEMORY, "%s", task->failure)
               : PYR_OK;
}

/* A builder never retries. It ends with its error in the order, and the round fails. */
static enum task_result copy_batches(struct task *task)
{
    struct object_builder *builder = (struct object_builder *)task;
    struct pyr_error *error = &builder->order->error;
    struct pyr_error read_error;

    if (task->request_count > 0) {
        return TASK_WAIT;
    }
    if (error->code != PYR_OK) {
        return TASK_DONE;
    }
    if (builder->raw_next < builder->raw_limit) {
        enum pyr_err err = read_batches(builder, &read_error);
        if (err == PYR_ERR_BUSY) { /* The segments are being replaced. */
            return tier_await_replica(task);
        }
        if (err != PYR_OK) {
            *error = read_error;
        }
        return err == PYR_OK ? TASK_WAIT : TASK_DONE;
    }
    if (builder->count == 0) {
        err_fill(error, PYR_ERR_NOT_FOUND, "compaction has left no batch to upload yet");
        return TASK_DONE;
    }
    if (builder->has_transactions) {
        builder->aborts = (struct abort_search){.io = task->broker->io,
                                                .offset = builder->raw_first,
                                                .range_end = builder->raw_next,
                                                .rewrite_id = builder->rewrite_id};
        partition_search_cached_aborts(task->hosted->partition, &builder->aborts);
    }
    return TASK_NEXT;
}

/* -- The index -- */

static void read_abort_markers(struct task *task)
{
    abort_search_run(&((struct object_builder *)task)->aborts);
}

/* The outcome of each transaction in the object is known (TIR-2), but may be in a later segment. */
static enum task_result find_aborts(struct task *task)
{
    struct object_builder *builder = (struct object_builder *)task;
    const struct pyr_error *error = &builder->aborts.error;

    if (!builder->has_transactions) {
        return TASK_NEXT;
    }
    if (task->request_count > 0) {
        return TASK_WAIT;
    }
    if (abort_search_next(&builder->aborts, builder->segments)) {
        (void)task_job(task, read_abort_markers);
        return TASK_WAIT;
    }
    if (segment_error_is_damage(error->code) || error->code == PYR_ERR_IO) {
        partition_report_damage(task->hosted->partition, builder->aborts.offset);
    }
    builder->order->error = *error;
    return error->code == PYR_OK ? TASK_NEXT : TASK_DONE;
}

/* Write the index behind the batches, and hand the object to the order. */
static enum task_result seal_object(struct task *task)
{
    struct object_builder *builder = (struct object_builder *)task;
    const struct tier_stamp stamp = builder->order->stamp;
    ASSERT(builder->count > 0);

    if (reserve_object_bytes(builder, tier_index_bytes(builder->count, builder->aborts.count *
                                                                           TIER_ABORTED_BYTES)) !=
        PYR_OK) {
        return TASK_DONE;
    }
    uint8_t *tail = (uint8_t *)builder->aborts.rows;
    const struct tier_index index = {.log = builder->task.hosted->id,
                                     .stamp = stamp,
                                     .count = builder->count,
                                     .start = builder->order->previous.end,
                                     .end = builder->blocks[builder->count - 1].end,
                                     .tail = {tail, builder->aborts.count * TIER_ABORTED_BYTES}};
    int64_t clock_ms = builder->order->previous.clock_ms;

    static_assert(sizeof(struct aborted_txn) == TIER_ABORTED_BYTES, "rows are encoded in place");
    for (size_t at = 0; at < index.tail.count; at += sizeof(uint64_t)) {
        uint64_t field;
        memcpy(&field, tail + at, sizeof field);
        put_le64(tail + at, field);
    }
    for (struct tier_entry *block = builder->blocks; block < builder->blocks + index.count;
         block++) {
        int64_t written_ms = replica_suffix(task->hosted->replica, block->end - 1).clock_ms;
        block->clock_ms = clock_ms = MAX(clock_ms, written_ms);
        block->stamp = stamp;
        block->key_end = index.end;
    }
    uint8_t *data = builder->buffer.data;
    const struct bytes_mut out = {data + builder->bytes,
                                  tier_index_bytes(index.count, index.tail.count)};
    tier_index_encode(&index, builder->blocks, out);
    builder->order->entry =
        tier_entry_parent(builder->blocks, index.count, stamp, (uint32_t)builder->bytes,
                          (struct bytes){out.data, out.count});
    builder->buffer = (struct bytes_mut){0};
    builder->order->data = (struct bytes_mut){data, builder->bytes + out.count};
    return TASK_DONE;
}

/* -- The task -- */

static void stop_builder(struct task *task)
{
    struct object_builder *builder = (struct object_builder *)task;
    struct object_order *order = builder->order;

    if (!order->data.data && order->error.code == PYR_OK) {
        err_fill(&order->error, PYR_ERR_CLOSED, "the upload was canceled");
    }
    order->builder = nullptr;
    task_wake(builder->round);
    builder->order = nullptr;
    builder->round = nullptr;
}

/* The segments are still there: this runs either in task_cancel, or at the end of a request that
 * has kept the replica open. */
static void clear_builder(struct task *task)
{
    struct object_builder *builder = (struct object_builder *)task;

    abort_search_deinit(&builder->aborts, builder->segments);
    io_free(task->broker->io, builder->buffer.data);
}

static const struct task_kind object_builder_task = {
    .activity = "filling an object",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct object_builder),
    .steps = {copy_batches, find_aborts, seal_object},
    .stop = stop_builder,
    .clear = clear_builder,
};

bool object_order_start(struct object_order *order, struct task *round)
{
    struct object_builder *builder = task_start(&object_builder_task, round->hosted);
    ASSERT(!order->builder && !order->data.data);

    if (builder) {
        builder->round = round;
        builder->order = order;
        builder->segments = round->hosted->partition->segments;
        builder->rewrite_id = segment_log_rewrite_id(builder->segments);
        builder->raw_limit = order->raw_limit;
        order->builder = &builder->task;
    }
    return builder != nullptr;
}

void object_order_clear(struct object_order *order, struct io *io)
{
    if (order->builder) {
        task_cancel(order->builder);
    }
    io_free(io, order->data.data);
    order->data = (struct bytes_mut){0};
}
