/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/log/reset - a replicated log is emptied, and goes on at a later offset.
 *
 *      journal    ... append 790..800 | restart at 4711 | append 4711.. | ...
 *      segments   |0 ..... 800|                          |4711 ....
 *                  stay until a checkpoint says that the log starts at 4711
 *
 * One entry of the journal is the moment: a start that finds it empties the log as this did, one
 * that does not has the log as it was. The checkpoint before it claims the old segments, so they
 * are there until the next one is durable.
 *
 * Of the rows of the ring those of old bytes tell nothing any more; the entry's own says that the
 * log is durable up to the place where it goes on.
 */
#include <inttypes.h>

#include "base/endian.h"
#include "base/mutant.h"
#include "partition/log/internal.h"
#include "partition/state/state.h"

enum { RESTART_BYTES = 16 };

/* -- Both: at work, and at a start -- */

/* Drop what the cache has of @partition, and let it stand, empty, where @head says. */
static void restart_now(struct partition *partition, const struct partition_head *head)
{
    struct shard *shard = partition->shard;
    const struct segment_end place = {.segment = head->offset,
                                      .offset = head->offset,
                                      .digest = head->digest,
                                      .epoch = head->epoch};
    ASSERT(head->offset >= partition->offset_committed); /* PAR-3 */
    ASSERT(!cache_is_reserved(&partition->cached));

    if (partition->is_dirty) {
        dirty_unlink(partition);
    }
    partition->is_large = false;
    partition->goes_on = false;
    cache_clear(&shard->cache, &partition->cached);
    partition->commit_place = (struct cache_place){0};
    segment_log_restart(partition->segments, &place);
    partition->offset_start = head->offset;
    partition->offset_end = head->offset;
    partition->offset_committed = head->offset;
    partition->offset_written = head->offset;
    partition->offset_synced = head->offset;
    partition->offset_durable = 0;
    partition->epoch_last = head->epoch;
    partition->tail_bytes = 0;
    lack_restart(partition, (struct quorum_position){head->epoch, head->offset});
    partition->stamps_start = 0;
    partition->stamps_end = 0;
    clock_restart(partition, head->clock_ms);
}

/* -- At work -- */

enum pyr_err partition_restart_check(struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);
    ASSERT(partition->offset_written <= partition->offset_end);

    enum pyr_err err = shard_health(partition->shard, reterr);
    if (err == PYR_OK) {
        err = partition_check(partition, reterr);
    }
    if (err == PYR_OK && cache_is_reserved(&partition->cached)) {
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s': a batch is being built", partition->name);
    }
    return err == PYR_OK ? segment_log_restart_check(partition->segments, reterr) : err;
}

/* Let the rows of @partition, but for the last if that @is_new, tell of nothing but promises. */
static void pending_forget(struct partition *partition, bool is_new)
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

enum pyr_err partition_restart(struct partition *partition,
                               const struct partition_head *head,
                               struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    ASSERT(head->offset > partition->offset_committed);
    ASSERT(head->epoch <= partition->epoch); /* PAR-8 */

    enum pyr_err err = partition_restart_check(partition, reterr);
    if (err != PYR_OK) {
        return err;
    }
    uint8_t payload[RESTART_BYTES];
    put_le64(payload, head->digest);
    put_le64(payload + 8, (uint64_t)head->clock_ms);
    const struct wal_entry entry = {.kind = WAL_ENTRY_RESTART,
                                    .log = partition->id,
                                    .offset = head->offset,
                                    .epoch = head->epoch,
                                    .number = partition->entry_number + 1,
                                    .parts = {{payload, sizeof payload}},
                                    .commit_lag = wal_commit_lag(0, 0)};
    bool is_told = !MUTANT(restart_in_memory_only);
    err = is_told ? promise_journal(partition, &entry, head->offset, reterr) : PYR_OK;
    if (err != PYR_OK) {
        return err;
    }
    pending_forget(partition, is_told);
    restart_now(partition, head);
    partition->offset_durable = is_told ? 0 : head->offset;
    uncommitted_settle(shard);
    if (partition->fold) {
        fold_forget(partition->fold);
    }
    if (shard->checkpoint_state == SHARD_CHECKPOINT_FLUSHING) {
        partition->checkpoint_target = head->offset;
        partition->checkpoint_number = partition->entry_number;
    }
    shard_checkpoint_request(shard);
    shard->progress++;
    return PYR_OK;
}

/* -- At a start -- */

enum pyr_err restart_recover(struct partition *partition,
                             const struct wal_entry *entry,
                             struct pyr_error *reterr)
{
    ASSERT(entry->kind == WAL_ENTRY_RESTART);
    ASSERT(partition->offset_written <= partition->offset_end);

    struct bytes payload = entry->parts[0];
    if (payload.count != RESTART_BYTES || entry->offset < partition->offset_committed) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "log '%s': the journal restarts it at offset %" PRId64
                       ", and it is committed up to %" PRId64,
                       partition->name, entry->offset, partition->offset_committed);
    }
    enum pyr_err err = segment_log_restart_check(partition->segments, reterr);
    if (err == PYR_OK) {
        restart_now(partition,
                    &(struct partition_head){.offset = entry->offset,
                                             .epoch = entry->epoch,
                                             .digest = get_le64(payload.data),
                                             .clock_ms = (int64_t)get_le64(payload.data + 8)});
        partition->is_replicated = true;
    }
    return err;
}
