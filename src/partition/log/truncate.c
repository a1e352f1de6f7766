/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Truncates the diverged tail of a replicated log.
 *
 * The truncation is written to the WAL and applied to the cache. The memory can be reused at once,
 * because readers hold references only to committed batches, which are never truncated.
 *
 * The shard keeps a log end offset for each WAL entry that is not yet durable. Those offsets are
 * lowered to the new end: later appends reuse the truncated offsets, and syncing the old entries
 * must not mark the new data as durable.
 *
 * If a checkpoint is in progress, it saves the log only up to the truncation offset, and tells
 * recovery to skip the log's WAL entries up to and including the truncation. Replaying those
 * entries would bring back truncated batches, or hit an append that starts past the end of the
 * saved log, which recovery reports as corruption.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "partition/state/state.h"
#include "segment/bypass.h"

/* Return the epoch of the log's last batch, from the cache or else the segments. */
static int32_t epoch_before_end(const struct partition *partition)
{
    ASSERT(partition->offset_written <= partition->offset_end);

    const struct cache_chunk *chunk = partition->cached.last;
    int32_t epoch = segment_log_end(partition->segments).epoch;
    if (!chunk || partition->offset_written == partition->offset_end) {
        return epoch;
    }
    ASSERT(chunk->offset_end == partition->offset_end);
    for (struct batch_iter iter = {.rest = {chunk->data, chunk->bytes_used}};
         batch_iter_next(&iter);) {
        epoch = iter.header.epoch;
    }
    return epoch;
}

static bool is_batch_boundary(struct partition *partition, int64_t offset)
{
    ASSERT(offset >= partition->offset_written);
    ASSERT(offset <= partition->offset_end);

    if (offset == partition->offset_end || offset == partition->offset_written) {
        return true;
    }
    struct cache_chunk *chunk = cache_acquire(&partition->cached, offset);
    ASSERT(chunk);
    struct cache_cursor cursor = {0};
    struct bytes part = cache_chunk_slice(chunk, offset, partition->offset_end, &cursor);
    struct batch_header header = batch_header_of(part);
    cache_chunk_release(chunk);
    return header.base_offset == offset;
}

/* The shard's queue of WAL entries that are not yet durable records a log end offset for each
 * entry. After @partition is truncated to @offset, cap its entries in that queue at @offset. */
static void pending_clip(struct partition *partition, int64_t offset)
{
    struct shard *shard = partition->shard;
    ASSERT(shard->pending_count <= SHARD_PENDING_MAX);
    ASSERT(partition->pending_count <= shard->pending_count);

    for (uint32_t index = 0; index < shard->pending_count; index++) {
        uint32_t slot = (shard->pending_first + index) % SHARD_PENDING_MAX;
        struct partition_pending *row = &shard->pending[slot];
        if (row->partition == partition && row->offset_end > offset) {
            row->offset_end = offset;
        }
    }
}

void truncate_cache(struct partition *partition, int64_t offset)
{
    ASSERT(offset >= partition->offset_written); /* PAR-9 */
    ASSERT(offset <= partition->offset_end);

    struct shard *shard = partition->shard;
    if (!MUTANT(truncate_keeps_internal_count)) {
        partition->cached.internal_count = offset - partition_record_offset(partition, offset);
    }
    cache_truncate(&shard->cache, &partition->cached, offset);
    partition->offset_end = offset;
    if (partition->offset_durable > offset) {
        partition->offset_durable = offset;
    }
    /* Forget the range of control batches that only store the time if the truncation reaches it.
     * This is safe: at worst, retention later stores the time once more than necessary. */
    if (partition->clock_only_end > offset) {
        partition->clock_only_start = 0;
        partition->clock_only_end = 0;
    }
    partition->epoch_last = epoch_before_end(partition);
    clock_on_truncate(partition);
}

static enum pyr_err truncate_check(struct partition *partition,
                                   int64_t offset,
                                   struct pyr_error *reterr)
{
    ASSERT(partition->offset_committed <= partition->offset_end);
    ASSERT(partition->offset_written <= partition->offset_end);

    TRY(shard_health(partition->shard, reterr));
    TRY(partition_check(partition, reterr));
    if (offset > partition->offset_end) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "log '%s' ends at %" PRId64 ", so it cannot be truncated to %" PRId64,
                       partition->name, partition->offset_end, offset);
    }
    if (offset < partition->offset_committed) { /* PAR-9 */
        return err_set(reterr, PYR_ERR_CONDITION,
                       "log '%s' is committed up to %" PRId64
                       ", so it cannot be truncated to %" PRId64,
                       partition->name, partition->offset_committed, offset);
    }
    if (cache_is_reserved(&partition->cached)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': an append is under way", partition->name);
    }
    if (!is_batch_boundary(partition, offset)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "log '%s': cannot truncate at offset %" PRId64 ": no batch begins there",
                       partition->name, offset);
    }
    return PYR_OK;
}

enum pyr_err partition_truncate(struct partition *partition,
                                int64_t offset,
                                struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);
    ASSERT(partition->offset_durable <= partition->offset_end);

    struct shard *shard = partition->shard;
    TRY(truncate_check(partition, offset, reterr));
    if (offset == partition->offset_end) {
        return PYR_OK;
    }
    const struct wal_entry entry = {.kind = WAL_ENTRY_TRUNCATE,
                                    .log = partition->id,
                                    .offset = offset,
                                    .number = partition->entry_number + 1,
                                    .commit_lag = append_commit_lag(partition, offset)};
    if (!MUTANT(truncate_in_memory_only)) {
        TRY(append_state_entry(partition, &entry, offset, reterr));
    }
    if (!MUTANT(truncate_keeps_pending)) {
        pending_clip(partition, offset);
    }
    truncate_cache(partition, offset);
    if (segment_bypass_truncate(partition->segments, bypass_position(partition))) {
        partition->bypass_pending = shard->position_end;
    }
    lost_tail_on_truncate(partition, offset);
    if (partition->state) {
        partition_state_truncate(partition->state, offset);
    }
    if (shard->checkpoint_state == SHARD_CHECKPOINT_FLUSHING) {
        partition->checkpoint_target = offset;
        partition->checkpoint_number = partition->entry_number;
    }
    shard->progress++;
    return PYR_OK;
}

void partition_advance_start(struct partition *partition, int64_t start, int64_t record_start)
{
    ASSERT(partition->is_replicated);
    ASSERT(start <= partition->offset_committed);

    partition->offset_start = MAX(start, partition->offset_start);
    partition->record_start = MAX(record_start, partition->record_start);
    shard_checkpoint_request(partition->shard);
}
