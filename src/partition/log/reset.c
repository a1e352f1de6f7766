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
 *
 * Switching to segments copied from another replica resets the log too, but has its own commit
 * point (segment/install.h).
 */
#include <inttypes.h>

#include "base/endian.h"
#include "base/mutant.h"
#include "partition/log/internal.h"
#include "partition/state/state.h"
#include "segment/install.h"

enum { RESTART_BYTES = 24 };

/* -- Reset steps shared with crash recovery -- */

/* Drop the cached data of @partition and continue the log at @head, where its segments now end. */
static void continue_at(struct partition *partition, const struct partition_reset_point *head)
{
    struct shard *shard = partition->shard;
    ASSERT(head->offset >= partition->offset_committed); /* PAR-3 */
    ASSERT(!cache_is_reserved(&partition->cached));

    if (partition->is_dirty) {
        dirty_unlink(partition);
    }
    partition->is_large = false;
    partition->flush_continues = false;
    cache_clear(&shard->cache, &partition->cached);
    partition->commit_cursor = (struct cache_cursor){0};
    partition->cached.internal_count = segment_log_end(partition->segments).internal_count;
    partition->offset_end = head->offset;
    partition->offset_committed = head->offset;
    partition->keyless_end = 0;
    partition->keyless_done = 0;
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

/* Make @partition an empty log that starts at @head. */
static void reset_now(struct partition *partition, const struct partition_reset_point *head)
{
    const struct segment_end end = {
        .segment = head->offset,
        .offset = head->offset,
        .digest = head->digest,
        .epoch = head->epoch,
        .internal_count = MUTANT(reset_forgets_internal_count) ? 0 : head->internal_count};
    segment_log_reset(partition->segments, &end);
    partition->offset_start = head->offset;
    partition->record_start = end.offset - end.internal_count;
    continue_at(partition, head);
}

/* -- Normal operation -- */

enum pyr_err partition_reset_check(struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);

    TRY(shard_health(partition->shard, reterr));
    TRY(partition_check(partition, reterr));
    if (cache_is_reserved(&partition->cached)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': an append is under way", partition->name);
    }
    TRY(partition_require_dir(partition, reterr));
    return segment_log_reset_check(partition->segments, reterr);
}

/* Call after @partition's log is emptied to restart at a later offset. Syncing a WAL entry normally
 * advances the log's durable offset to the entry's end offset. The entries still queued describe
 * discarded data, so set their end offsets to @durable, the new durable offset. If @is_new, the
 * last queued entry records the emptying itself and is left unchanged. */
static void pending_set_offsets(struct partition *partition, int64_t durable, bool is_new)
{
    struct shard *shard = partition->shard;
    ASSERT(shard->pending_count >= partition->pending_count);
    ASSERT(shard->pending_count > 0 || !is_new);

    for (uint32_t index = 0; index + is_new < shard->pending_count; index++) {
        uint32_t slot = (shard->pending_first + index) % SHARD_PENDING_MAX;
        struct partition_pending *row = &shard->pending[slot];
        row->offset_end = row->partition == partition ? durable : row->offset_end;
    }
}

/* After resetting the open log @partition, update the state that depended on its old contents, and
 * request a checkpoint. */
static void after_reset(struct partition *partition)
{
    struct shard *shard = partition->shard;

    uncommitted_shrink_cache(shard);
    if (partition->state) {
        partition_state_clear(partition->state);
    }
    if (shard->checkpoint_state == SHARD_CHECKPOINT_FLUSHING) {
        partition->checkpoint_target = partition->offset_end;
        partition->checkpoint_number = partition->entry_number;
    }
    shard_checkpoint_request(shard);
    shard->progress++;
}

enum pyr_err partition_reset(struct partition *partition,
                             const struct partition_reset_point *head,
                             struct pyr_error *reterr)
{
    ASSERT(head->offset > partition->offset_committed);
    ASSERT(head->epoch <= partition->epoch); /* PAR-8 */

    TRY(partition_reset_check(partition, reterr));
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
    if (is_logged) {
        TRY(append_state_entry(partition, &entry, head->offset, reterr));
    }
    pending_set_offsets(partition, 0, is_logged);
    reset_now(partition, head);
    partition->offset_durable = is_logged ? 0 : head->offset;
    after_reset(partition);
    return PYR_OK;
}

void partition_install(struct partition *partition, const struct segment_install *install)
{
    const struct segment_manifest *manifest = &install->manifest;
    const struct digest_entry *end = &manifest->end;
    ASSERT(manifest->purged_to <= manifest->cleaned_to);

    partition->has_removal = true; /* No removal could start during the switch. */
    partition->cleaned_to = manifest->cleaned_to;
    partition->purge_wanted = manifest->purged_to;
    partition->purge_written = manifest->purged_to;
    partition->purge_durable = manifest->purged_to;
    partition->purged_to = manifest->purged_to;
    partition->tail_bytes = partition->offset_synced > end->offset ? partition->tail_bytes : 0;
    if (end->offset > partition->offset_committed) {
        if (manifest->offset_start > partition->offset_start) {
            partition->offset_start = manifest->offset_start;
        }
        if (manifest->record_start > partition->record_start) {
            partition->record_start = manifest->record_start;
        }
        pending_set_offsets(partition, end->offset, false);
        continue_at(partition, &(struct partition_reset_point){.offset = end->offset,
                                                               .epoch = end->epoch,
                                                               .clock_ms = end->clock_ms});
        partition->offset_durable = end->offset;
        after_reset(partition);
    }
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
                       "log '%s': a WAL entry says to restart the log at offset %" PRId64
                       ", but records are committed up to offset %" PRId64,
                       partition->name, entry->offset, partition->offset_committed);
    }
    /* INL-1: the snapshot that replaced the batches was in the directory. */
    if (partition->is_inline && !MUTANT(inline_reset_replayed)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "the directory of log '%s' is missing; restore it",
                       partition->name);
    }
    TRY(segment_log_reset_check(partition->segments, reterr));
    reset_now(partition, &(struct partition_reset_point){
                             .offset = entry->offset,
                             .epoch = entry->epoch,
                             .digest = get_le64(payload.data),
                             .clock_ms = (int64_t)get_le64(payload.data + 8),
                             .internal_count = (int64_t)get_le64(payload.data + 16)});
    partition->is_replicated = true;
    return PYR_OK;
}
