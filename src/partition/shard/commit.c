/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Maintains the start, end, durable and commit offsets of a log.
 *
 * An unreplicated log commits according to its sync policy: with `always` once data is on stable
 * storage, and with `batch` or `os` once it is appended. A replicated log commits only when its
 * replica calls partition_commit_to().
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/shard/internal.h"
#include "partition/state/state.h"

static void commit_advance(struct partition *partition)
{
    ASSERT(partition->offset_committed <= partition->offset_end);
    ASSERT(partition->offset_written <= partition->offset_end);

    if (partition->is_replicated) {
        return;
    }
    bool waits_for_disk =
        partition->options.policy == PARTITION_POLICY_ALWAYS && !MUTANT(ack_before_durable);
    int64_t offset = waits_for_disk ? partition->offset_durable : partition->offset_end;
    if (!partition->options.is_cached) {
        bool waits_for_sync = partition->options.sync_on_write;
        int64_t line = waits_for_sync ? partition->offset_synced : partition->offset_written;
        offset = MIN(line, offset);
    }
    partition->offset_committed = MAX(offset, partition->offset_committed); /* PAR-3 */
    ASSERT(partition->offset_committed <= partition->offset_end);
}

void partition_commit_durable(struct partition *partition, int64_t offset_end)
{
    ASSERT(partition->offset_written <= partition->offset_end);
    ASSERT(offset_end <= partition->offset_end);
    ASSERT(offset_end >= partition->offset_durable); /* SHD-2 */

    if (offset_end > partition->offset_durable) {
        partition->offset_durable_before = partition->offset_durable;
    }
    partition->offset_durable = offset_end;
    commit_advance(partition);
}

void partition_commit_appended(struct partition *partition,
                               struct bytes batch,
                               const struct batch_header *header)
{
    ASSERT(header->base_offset == partition->offset_end);

    partition->offset_end = batch_offset_end(header);
    partition->epoch_last = header->epoch;
    cache_commit(&partition->shard->cache, &partition->cached, batch.count, header->base_offset,
                 partition->offset_end);
    if (!partition->is_replicated) {
        shard_dirty(partition->shard, partition);
    }
    if (batch_is_lost(header)) {
        partition->cached_gap_end = partition->offset_end;
    }
    partition->appends++;
    partition->appends_bytes += batch.count;
    if (partition->state) {
        partition_state_append(partition->state, batch, header);
    }
    commit_advance(partition);
}

/* Return the epoch of the log's last batch, from the cache or else the segments. */
static int32_t epoch_before_end(const struct partition *partition)
{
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

void partition_commit_truncated(struct partition *partition, int64_t offset)
{
    cache_truncate(&partition->shard->cache, &partition->cached, offset);
    partition->cached_gap_end = MIN(partition->cached_gap_end, offset);
    partition->offset_end = offset;
    partition->offset_durable = MIN(offset, partition->offset_durable);
    partition->epoch_last = epoch_before_end(partition);
}

void partition_commit_reset(struct partition *partition,
                            struct quorum_position end,
                            int64_t durable)
{
    ASSERT(end.end >= partition->offset_committed); /* PAR-3 */
    ASSERT(!cache_is_reserved(&partition->cached));

    cache_clear(&partition->shard->cache, &partition->cached);
    partition->cached.internal_count = segment_log_end(partition->segments).internal_count;
    partition->commit_cursor = (struct cache_cursor){0};
    partition->offset_end = end.end;
    partition->offset_committed = end.end;
    partition->offset_durable = durable;
    partition->epoch_last = end.epoch;
}

void partition_drop_cache(struct partition *partition)
{
    ASSERT(partition->offset_written == partition->offset_end);

    partition->cached_gap_end = 0;
    cache_clear(&partition->shard->cache, &partition->cached);
    partition->cached.internal_count = segment_log_end(partition->segments).internal_count;
    partition->commit_cursor = (struct cache_cursor){0};
}

void partition_advance_start(struct partition *partition,
                             int64_t start,
                             struct record_offset record_start)
{
    ASSERT(start <= partition->offset_committed);

    partition->offset_start = MAX(start, partition->offset_start);
    partition->record_start = record_offset_max(record_start, partition->record_start);
}

void partition_commit_written(struct partition *partition)
{
    ASSERT(partition->offset_synced <= partition->offset_written);
    ASSERT(partition->offset_written <= partition->offset_end); /* PAR-1 */

    commit_advance(partition);
}

/* Round @offset down to a batch boundary. An offset from a peer may fall inside a batch, and
 * batches commit whole. */
static int64_t commit_floor(struct partition *partition, int64_t offset)
{
    ASSERT(partition->offset_written <= partition->offset_committed); /* PAR-9 */

    if (offset == partition->offset_end) {
        return offset;
    }
    struct cache_chunk *chunk = cache_acquire(&partition->cached, offset);
    ASSERT(chunk); /* PAR-9: uncommitted data never leaves the cache. */
    int64_t floor = cache_chunk_batch_start(chunk, offset, &partition->commit_cursor);
    cache_chunk_release(chunk);
    return floor;
}

static void schedule_commit_entry(struct partition *partition)
{
    struct shard *shard = partition->shard;
    if (!list_is_linked(&partition->commit_link)) {
        partition->commit_due_ns = io_now_mono_ns(shard->io) + shard->options.buffer_time_ns;
        list_push_back(&shard->commits, &partition->commit_link);
        shard_wake_by(shard, &shard->commit_timer, partition->commit_due_ns);
    }
}

enum pyr_err partition_commit_to(struct partition *partition,
                                 int64_t offset,
                                 struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);
    ASSERT(partition->offset_committed <= partition->offset_end);

    if (offset > partition->offset_end) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "log '%s': offset %" PRId64 " is past the end %" PRId64, partition->name,
                       offset, partition->offset_end);
    }
    if (offset > partition->offset_committed) {
        offset = commit_floor(partition, offset);
    }
    if (offset > partition->offset_committed) { /* PAR-3 */
        partition->offset_committed = offset;
        partition->shard->progress++;
        if (partition->state) {
            partition_state_commit(partition->state, offset);
        }
        shard_dirty(partition->shard, partition);
        schedule_commit_entry(partition);
    }
    return PYR_OK;
}

void commit_write_entry(struct partition *partition)
{
    ASSERT(partition->is_replicated);
    ASSERT(partition->offset_written <= partition->offset_committed); /* PAR-9 */

    struct shard *shard = partition->shard;
    if (list_is_linked(&partition->commit_link)) {
        list_remove(&partition->commit_link);
    }
    if (partition->replica) {
        partition->hooks->collect_peer_acks(partition->replica);
    }
    struct wal_entry entry = {
        .kind = WAL_ENTRY_COMMIT,
        .offset = partition->offset_end,
        .epoch = partition->epoch_last,
        .parts = {{partition->peer_acks, partition->peer_acks_bytes}},
        .commit_lag = wal_commit_lag(partition->offset_end, partition->offset_committed)};
    /* This WAL entry only records the commit offset, so no caller waits for it. It is synced with
     * the next WAL write, or else by a timer. If the log has a long fsync interval, the timer must
     * be at least as long, so that it causes no extra fsyncs. */
    uint64_t wait_ns = shard->options.buffer_time_ns;
    if (partition->options.has_long_interval) {
        wait_ns = MAX(wait_ns, partition->options.interval_ns);
    }
    struct wal_need need = {WAL_NEED_DURABLE_BY, io_now_mono_ns(shard->io) + wait_ns};
    if (flush_is_immediate(partition)) {
        /* Sync the commit offset at once. This log's batches may have to be recovered from its
         * segments, and recovery keeps only those that it knows to be committed. */
        need = (struct wal_need){.kind = WAL_NEED_DURABLE_NOW};
    }
    IGNORE_ERROR(partition_wal_append(partition, &entry, need, nullptr),
                 "a later entry records the commit offset");
}

void shard_commit_step(struct shard *shard)
{
    if (list_is_empty(&shard->commits) || shard->is_stopping || shard->failure.code != PYR_OK) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    LIST_FOREACH (node, &shard->commits) {
        struct partition *partition = container_of(node, struct partition, commit_link);
        if (now_ns < partition->commit_due_ns) {
            shard_wake_by(shard, &shard->commit_timer, partition->commit_due_ns);
            break;
        }
        if (partition->is_inline || flush_deferred_bytes(shard) > 0) {
            commit_write_entry(partition);
        } else {
            /* The log's flush is due too, and will write the commit offset to the WAL. */
            list_remove(node);
        }
    }
}
