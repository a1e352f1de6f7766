/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/host/object_builder.h"

#include "base/checksum.h"
#include "base/endian.h"
#include "node/internal.h"
#include "partition/replica/tier.h"
#include "tier/host/state.h"

enum { BLOCKS_PER_OBJECT = 8, STEP_BYTES = 512 << 10 };

/* Make space for @bytes more. The first allocation nearly always suffices. */
static enum pyr_err reserve_object_bytes(struct object_builder *builder, size_t bytes)
{
    const struct broker_shard *broker = builder->hosted->broker;
    if (builder->bytes + bytes <= builder->buffer.count) {
        return PYR_OK;
    }
    size_t total = replica_suffix(builder->hosted->replica, builder->previous.end).bytes;
    total =
        MAX(builder->bytes + bytes, MIN(total + builder->bytes, broker->node->remote.object_bytes));
    total += total / 4;
    uint8_t *data =
        io_alloc_raw(broker->io, total, total > IO_LARGE_PAGE_BYTES ? IO_LARGE_PAGE_BYTES : 1);
    if (!data) {
        return err_set(&builder->error, PYR_ERR_NO_MEMORY,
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
    uint64_t object_bytes = builder->hosted->broker->node->remote.object_bytes;
    struct tier_entry *block =
        builder->count > 0 ? &builder->blocks[builder->count - 1] : &builder->previous;
    int64_t end = batch_offset_end(header) - internal_count;
    bool has_records = batch_kind(header) != BATCH_INTERNAL && end > block->end;
    bool starts_block = builder->count == 0 || block->bytes >= object_bytes / BLOCKS_PER_OBJECT ||
                        (has_records && header->epoch != block->epoch);

    builder->raw_next = batch_offset_end(header);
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
        tier_summary_add(&builder->summary, iter->data, header,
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
    while (builder->raw_next < builder->raw_limit && builder->error.code == PYR_OK &&
           batch_iter_next(&iter) && iter.position < STEP_BYTES) {
        add_batch(builder, &iter, internal_count);
        internal_count += batch_internal_count(iter.data.data);
    }
}

static void read_end(struct object_builder *builder)
{
    builder->is_reading = false;
    builder->hosted->broker->service.needs_step = true;
    hosted_wake(builder->hosted);
}

static void on_builder_read(struct hosted_partition *hosted, struct log_read *read)
{
    struct object_builder *builder = read->ctx;
    const struct segment_run *run = &read->reader.run;
    (void)hosted;

    if (read->err == PYR_OK && run->data.count == 0) {
        /* The log was once compacted. A read by raw offset gets an empty batch for the hole. */
        builder->raw_next = read->want.is_record_offset ? run->offset_next - 1 : builder->raw_limit;
    } else if (read->err == PYR_OK) {
        add_batches(builder, run->data, run->internal_count);
    } else if (read->err != PYR_ERR_BUSY) {
        builder->error = read->error;
    }
    read_end(builder);
}

/* Later reads use raw offsets, so that a block has all internal batches that its readers count. */
static enum pyr_err read_batches(struct object_builder *builder, struct pyr_error *reterr)
{
    struct partition *partition = builder->hosted->partition;
    const struct record_offset first = {builder->previous.end};
    bool is_first = builder->raw_next == 0;
    int64_t raw = is_first ? partition_raw_floor(partition, first) : builder->raw_next;
    struct partition_view view;

    TRY(partition_view_acquire(partition, raw, &(struct cache_cursor){0}, &view, reterr));
    if (view.kind != PARTITION_VIEW_SEGMENT) {
        add_batches(builder, view.data, raw - partition_record_offset(partition, raw).value);
        partition_view_release(partition, &view);
        read_end(builder);
        return PYR_ERR_BUSY;
    }
    const struct log_read read = {.ctx = builder,
                                  .view = view.segment,
                                  .want = {.offset = is_first ? first.value : raw,
                                           .is_record_offset = is_first,
                                           .offset_end = builder->raw_limit,
                                           .bytes_max = STEP_BYTES}};
    builder->is_reading = true;
    enum pyr_err err = hosted_read(builder->hosted, &read, on_builder_read, reterr);
    builder->is_reading &= err == PYR_OK;
    return err == PYR_OK ? PYR_ERR_BUSY : err;
}

static void aborts_read(struct io_job *job)
{
    abort_search_run(&((struct object_builder *)job->ctx)->aborts);
}

static void aborts_continue(struct io_job *job)
{
    struct object_builder *builder = job->ctx;
    struct hosted_partition *hosted = builder->hosted;

    if (abort_search_next(&builder->aborts, hosted->partition->segments)) {
        *job = (struct io_job){.run = aborts_read, .done = aborts_continue, .ctx = builder};
        io_job_start(hosted->broker->loop, job);
        return;
    }
    builder->error = builder->aborts.error;
    if (segment_error_is_damage(builder->error.code) || builder->error.code == PYR_ERR_IO) {
        partition_report_damage(hosted->partition, builder->aborts.offset);
    }
    hosted_unpin(hosted);
    read_end(builder);
}

enum pyr_err object_builder_poll(struct object_builder *builder, struct pyr_error *reterr)
{
    struct hosted_partition *hosted = builder->hosted;
    size_t index_bytes =
        tier_index_bytes(builder->count, builder->aborts.count * TIER_ABORTED_BYTES);
    ASSERT(!builder->is_reading);

    if (builder->error.code != PYR_OK || reserve_object_bytes(builder, index_bytes) != PYR_OK) {
        return err_set(reterr, PYR_ERR_IO, "%s", builder->error.message);
    }
    if (builder->raw_next < builder->raw_limit) {
        return read_batches(builder, reterr);
    }
    if (builder->count == 0) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "compaction has left no batch to upload yet");
    }
    if (!builder->has_transactions || builder->aborts.io) {
        return PYR_OK;
    }
    builder->aborts = (struct abort_search){.io = hosted->broker->io,
                                            .offset = builder->raw_first,
                                            .range_end = builder->raw_next};
    partition_search_cached_aborts(hosted->partition, &builder->aborts);
    hosted_pin(hosted);
    builder->is_reading = true;
    builder->job.ctx = builder;
    aborts_continue(&builder->job);
    return PYR_ERR_BUSY;
}

/* Return when @block was written, by the rules of segment/retention.c. */
static int64_t written_ms(const struct hosted_partition *hosted, const struct tier_entry *block)
{
    int64_t clock_ms = replica_suffix(hosted->replica, block->end - 1).clock_ms;
    int64_t earliest_ms = block->timestamp_max - CLOCK_STEP_MS_MAX;
    bool was_behind = earliest_ms > clock_ms && earliest_ms <= io_now_wall_ms(hosted->broker->io);
    return was_behind ? block->timestamp_max : clock_ms;
}

struct bytes_mut object_builder_seal(struct object_builder *builder,
                                     struct tier_stamp stamp,
                                     struct tier_entry *ret_entry)
{
    ASSERT(builder->count > 0);
    uint8_t *tail = (uint8_t *)builder->aborts.rows;
    const struct tier_index index = {.log = builder->hosted->id,
                                     .stamp = stamp,
                                     .count = builder->count,
                                     .start = builder->previous.end,
                                     .end = builder->blocks[builder->count - 1].end,
                                     .tail = {tail, builder->aborts.count * TIER_ABORTED_BYTES}};
    int64_t clock_ms = builder->previous.clock_ms;

    ASSERT_STATIC(sizeof(struct aborted_txn) == TIER_ABORTED_BYTES, "rows are encoded in place");
    for (size_t at = 0; at < index.tail.count; at += sizeof(uint64_t)) {
        uint64_t field;
        memcpy(&field, tail + at, sizeof field);
        put_le64(tail + at, field);
    }
    for (struct tier_entry *block = builder->blocks; block < builder->blocks + index.count;
         block++) {
        block->clock_ms = clock_ms = MAX(clock_ms, written_ms(builder->hosted, block));
        block->stamp = stamp;
        block->key_end = index.end;
    }
    uint8_t *data = builder->buffer.data;
    const struct bytes_mut out = {data + builder->bytes,
                                  tier_index_bytes(index.count, index.tail.count)};
    tier_index_encode(&index, builder->blocks, out);
    *ret_entry = tier_entry_parent(builder->blocks, index.count, stamp, (uint32_t)builder->bytes,
                                   (struct bytes){out.data, out.count});
    builder->buffer = (struct bytes_mut){0};
    return (struct bytes_mut){data, builder->bytes + out.count};
}

void object_builder_deinit(struct object_builder *builder)
{
    abort_search_deinit(&builder->aborts, builder->hosted->partition->segments);
    io_free(builder->hosted->broker->io, builder->buffer.data);
}
