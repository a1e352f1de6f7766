/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Empties a replicated log and restarts it at a later offset.
 *
 * One WAL entry is the commit point: recovery repeats the reset if it finds the entry, and
 * otherwise keeps the old log. The previous checkpoint still refers to the old segments, so they
 * stay until the next checkpoint is durable.
 *
 * Earlier WAL entries that are still unsynced no longer advance the log's durable offset. The
 * reset's own entry advances it to the new start.
 */
#include <inttypes.h>

#include "base/endian.h"
#include "base/mutant.h"
#include "partition/log/internal.h"
#include "partition/state/state.h"

enum { RESTART_BYTES = 24 };

/* -- Reset steps shared with crash recovery -- */

/* Drop the cached data of @partition and make it an empty log that starts at @head. */
static void reset_now(struct partition *partition, const struct partition_reset_point *head)
{
    struct shard *shard = partition->shard;
    const struct segment_end end = {
        .segment = head->offset,
        .offset = head->offset,
        .digest = head->digest,
        .epoch = head->epoch,
        .internal_count = MUTANT(reset_forgets_internal_count) ? 0 : head->internal_count};
    ASSERT(head->offset >= partition->offset_committed); /* PAR-3 */
    ASSERT(!cache_is_reserved(&partition->cached));

    if (partition->is_dirty) {
        dirty_unlink(partition);
    }
    partition->is_large = false;
    partition->flush_continues = false;
    cache_clear(&shard->cache, &partition->cached);
    partition->commit_cursor = (struct cache_cursor){0};
    segment_log_reset(partition->segments, &end);
    partition->cached.internal_count = end.internal_count;
    partition->record_start = end.offset - end.internal_count;
    partition->offset_start = head->offset;
    partition->offset_end = head->offset;
    partition->offset_committed = head->offset;
    partition->offset_written = head->offset;
    partition->offset_synced = head->offset;
    partition->offset_durable = 0;
    partition->epoch_last = head->epoch;
    partition->tail_bytes = 0;
    lost_tail_on_reset(partition, (struct quorum_position){head->epoch, head->offset});
    partition->clock_only_start = 0;
    partition->clock_only_end = 0;
    clock_reset(partition, head->clock_ms);
}

/* -- Normal operation -- */

enum pyr_err partition_reset_check(struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);

    enum pyr_err err = shard_health(partition->shard, reterr);
    if (err == PYR_OK) {
        err = partition_check(partition, reterr);
    }
    if (err == PYR_OK && cache_is_reserved(&partition->cached)) {
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s': a batch is being built", partition->name);
    }
    return err == PYR_OK ? segment_log_reset_check(partition->segments, reterr) : err;
}

/* After a log reset, zero the end offsets of @partition's unsynced WAL entries, so that syncing
 * them does not advance its durable offset. If @is_new, skip the last entry, which records the
 * reset itself. */
static void pending_clear_offsets(struct partition *partition, bool is_new)
{
    struct shard *shard = partition->shard;
    ASSERT(shard->pending_count >= partition->pending_count);
    ASSERT(shard->pending_count > 0 || !is_new);

    for (uint32_t index = 0; index + is_new < shard->pending_count; index++) {
        uint32_t slot = (shard->pending_first + index) % SHARD_PENDING_MAX;
        struct partition_pending *row = &shard->pending[slot];
        row->offset_end = row->partition == partition ? 0 : row->offset_end;
    }
}

enum pyr_err partition_reset(struct partition *partition,
                             const struct partition_reset_point *head,
                             struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    ASSERT(head->offset > partition->offset_committed);
    ASSERT(head->epoch <= partition->epoch); /* PAR-8 */

    enum pyr_err err = partition_reset_check(partition, reterr);
    if (err != PYR_OK) {
        return err;
    }
    uint8_t payload[RESTART_BYTES];
    put_le64(payload, head->digest);
    put_le64(payload + 8, (uint64_t)head->clock_ms);
    put_le64(payload + 16, (uint64_t)head->internal_count);
    const struct wal_entry entry = {.kind = WAL_ENTRY_RESTART,
                                    .log = partition->id,
                                    .offset = head->offset,
                                    .epoch = head->epoch,
                                    .number = partition->entry_number + 1,
                                    .parts = {{payload, sizeof payload}},
                                    .commit_lag = wal_commit_lag(0, 0)};
    bool is_logged = !MUTANT(reset_in_memory_only);
    err = is_logged ? append_state_entry(partition, &entry, head->offset, reterr) : PYR_OK;
    if (err != PYR_OK) {
        return err;
    }
    pending_clear_offsets(partition, is_logged);
    reset_now(partition, head);
    partition->offset_durable = is_logged ? 0 : head->offset;
    uncommitted_shrink_cache(shard);
    if (partition->state) {
        partition_state_clear(partition->state);
    }
    if (shard->checkpoint_state == SHARD_CHECKPOINT_FLUSHING) {
        partition->checkpoint_target = head->offset;
        partition->checkpoint_number = partition->entry_number;
    }
    shard_checkpoint_request(shard);
    shard->progress++;
    return PYR_OK;
}

/* -- Recovery -- */

enum pyr_err reset_replay(struct partition *partition,
                          const struct wal_entry *entry,
                          struct pyr_error *reterr)
{
    ASSERT(entry->kind == WAL_ENTRY_RESTART);

    struct bytes payload = entry->parts[0];
    if (payload.count != RESTART_BYTES || entry->offset < partition->offset_committed) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "log '%s': the WAL resets it to offset %" PRId64
                       ", but it is committed up to %" PRId64,
                       partition->name, entry->offset, partition->offset_committed);
    }
    enum pyr_err err = segment_log_reset_check(partition->segments, reterr);
    if (err == PYR_OK) {
        reset_now(partition, &(struct partition_reset_point){
                                 .offset = entry->offset,
                                 .epoch = entry->epoch,
                                 .digest = get_le64(payload.data),
                                 .clock_ms = (int64_t)get_le64(payload.data + 8),
                                 .internal_count = (int64_t)get_le64(payload.data + 16)});
        partition->is_replicated = true;
    }
    return err;
}
