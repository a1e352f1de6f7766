/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appends a leader's batches, unchanged, to a follower's log.
 *
 * partition_check_leader_batches() validates a whole message before anything acts on it: checksums,
 * contiguous offsets, and the declared epoch and end offset. Each appended batch must start at the
 * log end. Its epoch must be at least that of the previous batch, and at most the follower's
 * current epoch (PAR-8).
 *
 * Each batch gets its own WAL entry, so if space runs out, the earlier batches remain appended.
 *
 * Keep this in step with append.c.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/log/internal.h"
#include "partition/state/clock_record.h"
#include "partition/state/state.h"
#include "record/batch.h"

/* Check that the first batch of @data can be appended next. */
static enum pyr_err check_next_batch(const struct partition *partition,
                                     struct bytes data,
                                     struct batch_header *ret_header,
                                     struct pyr_error *reterr)
{
    enum pyr_err err = batch_header_read(data, ret_header, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "log '%s'", partition->name);
        return err;
    }
    if (ret_header->base_offset != partition->offset_end) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "log '%s' ends at %" PRId64 ", the batch begins at %" PRId64,
                       partition->name, partition->offset_end, ret_header->base_offset);
    }
    if (ret_header->epoch > partition->epoch || ret_header->epoch < partition->epoch_last ||
        ret_header->epoch < 0) { /* PAR-8 */
        return err_set(reterr, PYR_ERR_CONDITION,
                       "log '%s': the new batch's epoch %" PRId32 " must be between %" PRId32
                       " (the last batch's epoch) and %" PRId32 " (this replica's current epoch)",
                       partition->name, ret_header->epoch, partition->epoch_last, partition->epoch);
    }
    return PYR_OK;
}

enum pyr_err partition_check_leader_batches(const struct partition *partition,
                                            struct bytes batches,
                                            const struct partition_range *range,
                                            struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);
    ASSERT(range->offset < range->offset_end);

    if (MUTANT(batches_unchecked)) {
        return PYR_OK;
    }
    int64_t offset = range->offset;
    while (offset < range->offset_end && batches.count > 0) {
        struct batch_header header;
        enum pyr_err err = batch_header_read(batches, &header, reterr);
        if (err == PYR_OK && header.bytes <= batches.count) {
            err = batch_verify((struct bytes){batches.data, header.bytes}, &header, reterr);
        }
        if (err != PYR_OK || header.bytes > batches.count) {
            return err_set(reterr, PYR_ERR_CORRUPT,
                           "log '%s': a leader's batch at offset %" PRId64 " is damaged",
                           partition->name, offset);
        }
        if (header.base_offset != offset || header.epoch != range->epoch) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "log '%s': a leader's batch has epoch %" PRId32 " and offset %" PRId64
                           ", but epoch %" PRId32 " and offset %" PRId64 " were expected",
                           partition->name, header.epoch, header.base_offset, range->epoch, offset);
        }
        offset = batch_offset_end(&header);
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
    if (offset != range->offset_end || batches.count > 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "log '%s': a leader's batches end at offset %" PRId64 " where %" PRId64
                       " was expected",
                       partition->name, offset, range->offset_end);
    }
    return PYR_OK;
}

/* Append the validated @batch to the cache and the WAL. */
static enum pyr_err append_batch(struct partition *partition,
                                 struct bytes batch,
                                 const struct batch_header *header,
                                 uint64_t since_ns,
                                 struct pyr_error *reterr)
{
    ASSERT(header->base_offset == partition->offset_end);
    ASSERT(header->epoch <= partition->epoch); /* PAR-8 */
    ASSERT(header->bytes == batch.count);

    struct shard *shard = partition->shard;
    size_t space_bytes = 0;
    enum pyr_err err =
        uncommitted_check(partition, batch.count, UNCOMMITTED_FOLLOWER_SLACK, reterr);
    if (err != PYR_OK) {
        return err;
    }
    uint8_t *space =
        cache_reserve(&shard->cache, &partition->cached, batch.count, &space_bytes, &err);
    if (!space) {
        partition->appends_waited++;
        shard_flush_request(shard);
        return err_set(reterr, err, "log '%s': the write cache is full", partition->name);
    }
    memcpy(space, batch.data, batch.count);
    const struct wal_entry entry = {
        .kind = WAL_ENTRY_APPEND,
        .log = partition->id,
        .offset = header->base_offset,
        .epoch = header->epoch,
        .number = partition->entry_number + 1,
        .parts = {{space, BATCH_HEADER_BYTES},
                  {space + BATCH_HEADER_BYTES, batch.count - BATCH_HEADER_BYTES}},
        .checked_bytes = BATCH_HEADER_BYTES,
        .commit_lag = append_commit_lag(partition, header->base_offset)};
    uint64_t position = 0;
    err = wal_append(shard->wal, &entry, append_durability(partition, header->epoch, since_ns),
                     &position, reterr);
    if (err != PYR_OK) {
        partition_unreserve(partition);
        partition->appends_waited += err == PYR_ERR_BUSY;
        shard_checkpoint_on_wal_full(shard, err);
        err_wrap(reterr, "log '%s'", partition->name);
        return err;
    }
    int64_t offset_end = batch_offset_end(header);
    int64_t clock_ms = 0;
    partition->entry_number++;
    partition->position_end = position;
    partition->epoch_last = header->epoch;
    if (header->epoch == partition->epoch) {
        uncommitted_release_turn(partition);
    }
    cache_commit(&shard->cache, &partition->cached, batch.count, header->base_offset, offset_end);
    if (clock_read(batch, header, &clock_ms)) {
        clock_follow(partition, clock_ms);
    }
    shard_pending_push(shard, partition, position, offset_end);
    partition->appends++;
    partition->appends_bytes += batch.count;
    if (partition->state) {
        partition_state_append(partition->state, batch, header);
    }
    partition_commit_appended(partition, offset_end);
    return PYR_OK;
}

enum pyr_err partition_append_follower(struct partition *partition,
                                       struct bytes batches,
                                       uint64_t since_ns,
                                       size_t *ret_bytes,
                                       struct pyr_error *reterr)
{
    ASSERT(partition->is_replicated);
    ASSERT(!cache_is_reserved(&partition->cached));

    struct shard *shard = partition->shard;
    *ret_bytes = 0;
    enum pyr_err err = shard_health(shard, reterr);
    if (err == PYR_OK) {
        err = partition_check(partition, reterr);
    }
    if (err == PYR_OK && shard->is_disk_full) {
        err = err_set(reterr, PYR_ERR_DISK_FULL, "log '%s': %s", partition->name,
                      shard->disk_full_reason);
    }
    while (err == PYR_OK && *ret_bytes < batches.count) {
        struct bytes rest = {batches.data + *ret_bytes, batches.count - *ret_bytes};
        struct batch_header header;
        if (shard->pending_count == SHARD_PENDING_MAX) {
            partition->appends_waited++;
            return err_set(reterr, PYR_ERR_BUSY, "%d appends are waiting for the WAL; retry",
                           SHARD_PENDING_MAX);
        }
        err = check_next_batch(partition, rest, &header, reterr);
        if (err == PYR_OK) {
            struct bytes batch = {rest.data, header.bytes};
            err = append_batch(partition, batch, &header, since_ns, reterr);
        }
        *ret_bytes += err == PYR_OK ? header.bytes : 0;
    }
    return err;
}
