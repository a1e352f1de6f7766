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

static bool is_batch_boundary(struct partition *partition, int64_t offset)
{
    ASSERT(offset >= partition->offset_written);
    ASSERT(offset <= partition->offset_end);

    if (offset == partition->offset_end || offset == partition->offset_written) {
        return true;
    }
    return batch_header_of(partition_cached_batches(partition, offset)).base_offset == offset;
}

void truncate_cache(struct partition *partition, int64_t offset)
{
    ASSERT(offset >= partition->offset_written); /* PAR-9 */
    ASSERT(offset <= partition->offset_end);

    if (!MUTANT(truncate_keeps_internal_count)) {
        partition->cached.internal_count =
            offset - partition_record_offset(partition, offset).value;
    }
    partition_commit_truncated(partition, offset);
    clock_on_truncate(partition);
}

static enum pyr_err truncate_check(struct partition *partition,
                                   int64_t offset,
                                   struct pyr_error *reterr)
{
    ASSERT(partition->offset_committed <= partition->offset_end);
    ASSERT(partition->offset_written <= partition->offset_end);

    TRY(shard_admit_write(partition->shard, reterr));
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
    struct wal_entry entry = {.kind = WAL_ENTRY_TRUNCATE,
                              .offset = offset,
                              .commit_lag = append_commit_lag(partition, offset)};
    if (!MUTANT(truncate_in_memory_only)) {
        TRY(append_state_entry(partition, &entry, offset, reterr));
    }
    truncate_cache(partition, offset);
    bool has_cut_bypass = segment_bypass_truncate(partition->segments, bypass_position(partition));
    pending_on_truncate(partition, has_cut_bypass);
    lost_tail_forget(partition); /* The leader that asks for this has all committed batches. */
    if (partition->state) {
        partition_state_truncate(partition->state, offset);
    }
    if (shard->checkpoint.state == SHARD_CHECKPOINT_FLUSHING) {
        checkpoint_cover(partition);
    }
    shard->progress++;
    return PYR_OK;
}
