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

/* -- Reset steps shared with crash recovery -- */

/* Drop the cached batches of @partition, and make @head its new log end. The segment files must
 * already end at @head. */
static void continue_at(struct partition *partition,
                        const struct partition_reset_point *head,
                        int64_t durable)
{
    const struct quorum_position end = {head->epoch, head->offset};

    partition_commit_reset(partition, end, durable);
    flush_on_reset(partition, head->offset, head->clock_ms);
    cleaned_on_reset(partition);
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
    continue_at(partition, head, 0);
    partition_advance_start(partition, end.offset,
                            record_offset_of(end.offset, end.internal_count));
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
    shard_hurry(partition->shard);
    return segment_log_reset_check(partition->segments, reterr);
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
    if (shard->checkpoint.state == SHARD_CHECKPOINT_FLUSHING) {
        checkpoint_cover(partition);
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
    uint8_t payload[RESET_PAYLOAD_BYTES];
    put_le64(payload, head->digest);
    put_le64(payload + 8, (uint64_t)head->clock_ms);
    put_le64(payload + 16, (uint64_t)head->internal_count);
    struct wal_entry entry = {.kind = WAL_ENTRY_RESTART,
                              .offset = head->offset,
                              .epoch = head->epoch,
                              .parts = {{payload, sizeof payload}},
                              .commit_lag = wal_commit_lag(0, 0)};
    bool is_logged = !MUTANT(reset_in_memory_only);
    if (is_logged) {
        TRY(append_state_entry(partition, &entry, head->offset, reterr));
    }
    pending_on_reset(partition, 0, is_logged);
    reset_now(partition, head);
    if (!is_logged) {
        partition_commit_durable(partition, head->offset);
    }
    after_reset(partition);
    return PYR_OK;
}

void partition_install(struct partition *partition, const struct segment_install *install)
{
    const struct segment_manifest *manifest = &install->manifest;
    const struct digest_entry *end = &manifest->end;
    ASSERT(manifest->purged_to <= manifest->cleaned_to);

    /* Retention could not delete expired segments while the segment files were being replaced, so
     * make it look for them again. */
    partition->has_removal = true;
    cleaned_on_install(partition, manifest->cleaned_to, manifest->purged_to,
                       manifest->tombstones_purged_to);
    checkpoint_on_install(partition);
    flush_on_install(partition, end->offset);
    if (end->offset > partition->offset_committed) {
        pending_on_reset(partition, end->offset, false);
        const struct partition_reset_point head = {.offset = end->offset,
                                                   .epoch = end->epoch,
                                                   .clock_ms = end->clock_ms};
        continue_at(partition, &head, end->offset);
        partition_advance_start(partition, manifest->offset_start, manifest->record_start);
        after_reset(partition);
    }
}

/* -- Recovery -- */

enum pyr_err reset_replay(struct partition *partition,
                          const struct wal_entry *entry,
                          struct pyr_error *reterr)
{
    struct bytes payload = entry->parts[0];
    if (payload.count != RESET_PAYLOAD_BYTES || entry->offset < partition->offset_committed) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "log '%s': a WAL entry says to restart the log at offset %" PRId64
                       ", but records are committed up to offset %" PRId64,
                       partition->name, entry->offset, partition->offset_committed);
    }
    TRY(segment_log_reset_check(partition->segments, reterr));
    reset_now(partition, &(struct partition_reset_point){
                             .offset = entry->offset,
                             .epoch = entry->epoch,
                             .digest = get_le64(payload.data),
                             .clock_ms = (int64_t)get_le64(payload.data + 8),
                             .internal_count = (int64_t)get_le64(payload.data + 16)});
    return PYR_OK;
}
