/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Persists the promised epoch (Raft's currentTerm) of a replicated log.
 *
 * A replica must make its promise durable before it grants a vote or acknowledges batches of that
 * epoch. Promises, truncations and batches are all written to the WAL, in the order they happen.
 * For each WAL entry that is not synced yet, the shard remembers the log end and the promised epoch
 * that become durable with that entry.
 *
 * At startup the promised epoch is the highest in the checkpoint and the WAL. A new log's first WAL
 * entry is an initial promise, which tells recovery that the log exists and is replicated. Its
 * payload is the log's assignment epoch (see struct partition) and its name. With those, recovery
 * can rebuild a log that has no directory or has lost it; see inline_entry_decode().
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/endian.h"
#include "partition/log/internal.h"

enum pyr_err append_state_entry(struct partition *partition,
                                struct wal_entry *entry,
                                int64_t offset_end,
                                struct pyr_error *reterr)
{
    ASSERT(wal_kind_is_state(entry->kind));

    TRY(pending_check(partition->shard, reterr));
    TRY(partition_wal_append(partition, entry, (struct wal_need){WAL_NEED_DURABLE_NOW, 0}, reterr));
    pending_push(partition, offset_end);
    return PYR_OK;
}

enum pyr_err partition_promise(struct partition *partition, int32_t epoch, struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);
    ASSERT(partition->epoch_durable <= partition->epoch);

    TRY(shard_admit_write(partition->shard, reterr));
    TRY(partition_check(partition, reterr));
    if (epoch == partition->epoch) {
        return PYR_OK;
    }
    if (epoch < partition->epoch) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "log '%s': epoch %" PRId32
                       " is stale: this replica is already in epoch %" PRId32,
                       partition->name, epoch, partition->epoch);
    }
    struct wal_entry entry = {.kind = WAL_ENTRY_PROMISE,
                              .epoch = epoch,
                              .commit_lag = wal_commit_lag(0, 0)};
    return append_state_entry(partition, &entry, partition->offset_end, reterr);
}

enum pyr_err promise_write_initial(struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);
    ASSERT(partition->epoch_durable <= partition->epoch);

    if (partition->entry_number > 0) {
        return PYR_OK;
    }
    /* The entry records the replica's current epoch (Raft's currentTerm). Replaying it later cannot
     * lower the epoch, because recovery keeps the highest one that it finds. */
    uint8_t assignment[sizeof(uint32_t)];
    put_le32(assignment, partition->assignment_epoch);
    struct wal_entry entry = {
        .kind = WAL_ENTRY_PROMISE,
        .epoch = partition->epoch,
        .commit_lag = wal_commit_lag(0, 0),
        .parts = {{assignment, sizeof assignment}, bytes_of_text(partition->name)}};
    enum pyr_err err = append_state_entry(partition, &entry, partition->offset_end, reterr);
    shard_kick(partition->shard);
    return err;
}
