/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The local append path:
 *
 *   partition_reserve   reserves space in the cache, where the caller builds the batch
 *   partition_append    sets the offset and epoch, adds the WAL entry, commits the space
 *   shard_kick          submits the WAL write
 *
 * The WAL entry is added before the cache is updated, so a rejected append changes nothing. The
 * entry's checksum covers only the batch header, which contains the checksum of the rest.
 *
 * Keep this in step with partition/recovery/recovery.c, which must rebuild the same state.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "record/batch.h"
#include "record/control.h"
#include "segment/aborted.h"

static enum pyr_err reserve_cache(struct partition *partition,
                                  size_t bytes,
                                  struct bytes_mut *ret_space,
                                  struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;

    enum pyr_err err = backpressure_reserve(partition, bytes, false, ret_space);
    if (err != PYR_OK) {
        partition->appends_waited++;
        partition_cut_interval_short(partition);
        shard_flush_request(shard);
        return err_set(reterr, err, "log '%s': %s", partition->name,
                       err == PYR_ERR_BUSY ? "the write cache is full of unflushed appends"
                                           : err_text(err));
    }
    return PYR_OK;
}

enum pyr_err partition_reserve(struct partition *partition,
                               size_t bytes,
                               struct bytes_mut *ret_space,
                               struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    ASSERT(bytes > 0);

    TRY(shard_admit_write(shard, reterr));
    TRY(partition_check(partition, reterr));
    if (bytes > (size_t)BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "a batch of %zu bytes is above the limit of %" PRId64, bytes,
                       (int64_t)BATCH_BYTES_MAX);
    }
    if (shard->is_disk_full && !partition->is_replicated) {
        return err_set(reterr, PYR_ERR_DISK_FULL, "log '%s': %s", partition->name,
                       shard->disk_full_reason);
    }

    TRY(uncommitted_check(partition, bytes, 1, reterr));

    bool needs_clock = clock_is_due(partition);
    if (needs_clock && partition->is_replicated) {
        struct bytes_mut space;
        /* Write the clock record only once the batch fits behind it. Otherwise each retry of a
         * waiting batch could add a clock record, which keeps its chunk in the cache. */
        TRY(reserve_cache(partition, CONTROL_BATCH_BYTES_MAX + bytes, &space, reterr));
        partition_unreserve(partition);
    }
    if (needs_clock) {
        enum pyr_err err = clock_append_record(partition, reterr);
        if (err != PYR_OK) {
            shard_flush_request(shard);
            return err;
        }
    }
    return reserve_cache(partition, bytes, ret_space, reterr);
}

void partition_unreserve(struct partition *partition)
{
    cache_unreserve(&partition->shard->cache, &partition->cached);
}

uint32_t append_commit_lag(const struct partition *partition, int64_t offset)
{
    ASSERT(offset >= partition->offset_committed);

    return partition->is_replicated ? wal_commit_lag(offset, partition->offset_committed) : 0;
}

struct wal_need append_durability(const struct partition *partition,
                                  int32_t epoch,
                                  uint64_t since_ns)
{
    if (partition->is_replicated && epoch != partition->epoch_last) {
        /* This is the first batch of a new epoch, and the new leader is waiting for it to be
         * durable. */
        return (struct wal_need){.kind = WAL_NEED_DURABLE_NOW};
    }
    const struct partition_options *options = &partition->options;
    if (options->policy == PARTITION_POLICY_ALWAYS) {
        return (struct wal_need){.kind = WAL_NEED_DURABLE_NOW};
    }
    uint64_t from_ns = since_ns > 0 ? since_ns : io_now_mono_ns(partition->shard->io);
    if (options->policy == PARTITION_POLICY_BATCH) {
        return (struct wal_need){WAL_NEED_DURABLE_BY, from_ns + options->interval_ns};
    }
    if (options->write_through) {
        return (struct wal_need){.kind = WAL_NEED_WRITTEN_NOW};
    }
    return (struct wal_need){WAL_NEED_WRITTEN_BY, from_ns + options->interval_ns};
}

static struct wal_entry append_entry(const struct partition *partition,
                                     struct bytes batches,
                                     const struct batch_header *first,
                                     int64_t offset_end)
{
    struct wal_entry entry = {.kind = WAL_ENTRY_APPEND,
                              .offset = first->base_offset,
                              .epoch = first->epoch,
                              .parts = {batches},
                              .checked_bytes = BATCH_HEADER_BYTES,
                              .commit_lag = append_commit_lag(partition, first->base_offset)};
    if (batches.count > first->bytes) {
        entry.checked_bytes = (uint32_t)batches.count;
    }
    int64_t internal_count = partition->cached.internal_count + batch_internal_count(batches.data);
    entry.end = (struct wal_log_end){offset_end, first->epoch, (uint16_t)internal_count};
    /* If the log has no other replica, write the WAL entry twice when it belongs to an internal
     * topic or holds a transaction abort marker. Otherwise one bad sector could restore a revoked
     * permission, or make an aborted transaction visible. */
    entry.is_doubled = segment_log_is_only_copy(partition->segments) &&
                       (partition->holds_node_state || aborted_offset_first(batches) >= 0);
    return entry;
}

/* Give @batches a WAL entry, which holds either them or a reference to their place in the segment.
 * The parameters are those of append_to_wal(). */
static enum pyr_err add_wal_entry(struct partition *partition,
                                  struct bytes batches,
                                  const struct batch_header *first,
                                  int64_t offset_end,
                                  uint64_t since_ns,
                                  struct pyr_error *reterr)
{
    struct wal_entry entry = append_entry(partition, batches, first, offset_end);
    enum pyr_err err = PYR_ERR_UNSUPPORTED;
    if (bypass_is_eligible(partition, batches.count)) {
        err = bypass_append(partition, entry, offset_end, reterr);
    }
    bool is_one_append = first->bytes == batches.count || !partition->is_replicated; /* PAR-14 */
    if (err == PYR_ERR_UNSUPPORTED && is_one_append) {
        struct wal_need need = append_durability(partition, entry.epoch, since_ns);
        /* The response to a transactional batch waits for fsync under any sync policy. */
        if (batch_is_transactional(first)) {
            need = (struct wal_need){.kind = WAL_NEED_DURABLE_NOW};
        }
        err = partition_wal_append(partition, &entry, need, reterr);
    }
    return err;
}

enum pyr_err append_to_wal(struct partition *partition,
                           struct bytes batches,
                           const struct batch_header *first,
                           int64_t offset_end,
                           uint64_t since_ns,
                           struct pyr_error *reterr)
{
    bool takes_turns = batches.count > LARGE_BATCH_BYTES && partition->is_replicated;
    enum pyr_err err = takes_turns ? backpressure_check_wal(partition, reterr) : PYR_OK;
    if (err == PYR_OK) {
        err = add_wal_entry(partition, batches, first, offset_end, since_ns, reterr);
    }
    if (takes_turns) {
        backpressure_on_wal_result(partition, since_ns, err);
    }
    if (err == PYR_OK) {
        pending_push(partition, offset_end);
        if (partition->is_inline && batch_kind(first) != BATCH_INTERNAL) {
            inline_on_records(partition);
        }
    } else if (err == PYR_ERR_BUSY) {
        partition->appends_waited++;
    }
    return err;
}

enum pyr_err partition_append(struct partition *partition,
                              size_t bytes,
                              uint64_t since_ns,
                              int64_t *ret_offset,
                              struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    struct cache_chunk *chunk = partition->cached.last;
    ASSERT(chunk && chunk->is_reserved);

    if (pending_check(shard, reterr) != PYR_OK) {
        partition->appends_waited++;
        return PYR_ERR_BUSY;
    }
    uint8_t *data = chunk->data + chunk->bytes_used;
    const struct bytes stored = {data, bytes};
    int64_t offset = partition->offset_end;
    int64_t offset_end = offset;
    struct batch_iter iter = {.rest = stored};
    while (batch_iter_next(&iter)) {
        batch_set_offset_and_epoch((struct bytes_mut){data + iter.position, iter.data.count},
                                   offset_end, partition->epoch);
        offset_end += (int64_t)iter.header.last_offset_delta + 1;
    }
    const struct batch_header first = batch_header_of(stored);
    ASSERT(first.bytes == bytes || !partition->is_replicated);

    TRY(append_to_wal(partition, stored, &first, offset_end, since_ns, reterr));
    for (iter = (struct batch_iter){.rest = stored}; batch_iter_next(&iter);) {
        if (iter.position > 0) {
            struct bytes_mut next;
            enum pyr_err err =
                cache_reserve(&shard->cache, &partition->cached, iter.data.count, &next);
            ASSERT(err == PYR_OK && next.data == iter.data.data);
        }
        partition_commit_appended(partition, iter.data, &iter.header);
    }
    *ret_offset = offset;
    return PYR_OK;
}

void shard_kick(struct shard *shard)
{
    wal_kick(shard->wal);
}

void shard_sync_start(struct shard *shard)
{
    (void)wal_sync(shard->wal);
    wal_kick(shard->wal);
}
