/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appends a leader's batches, unchanged, to a follower's log.
 *
 * partition_check_leader_batches() validates a whole message before anything acts on it: checksums,
 * contiguous offsets, and the declared epoch and end offset. Each appended batch must start at the
 * log end. Its epoch must be at least that of the previous batch, and at most the follower's
 * current epoch (PAR-8).
 *
 * Each batch gets its own WAL entry, so if space runs out, the earlier batches remain appended. As
 * an exception, a follower that is catching up may write several consecutive small batches directly
 * to the segment, with one WAL entry that refers to them.
 *
 * Keep this in step with append.c.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/log/bypass.h"
#include "partition/log/internal.h"
#include "partition/state/clock_record.h"
#include "record/batch.h"

/* Check that the first batch of @data can be appended next. */
static enum pyr_err check_next_batch(const struct partition *partition,
                                     struct bytes data,
                                     struct batch_header *ret_header,
                                     struct pyr_error *reterr)
{
    TRY_WRAP(batch_header_read(data, ret_header, reterr), reterr, "log '%s'", partition->name);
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
        if (batch_read_verified(batches, &header, nullptr) != PYR_OK) {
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
        batches = bytes_after(batches, header.bytes);
    }
    if (offset != range->offset_end || batches.count > 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "log '%s': a leader's batches end at offset %" PRId64 " where %" PRId64
                       " was expected",
                       partition->name, offset, range->offset_end);
    }
    return PYR_OK;
}

/* Find the longest prefix of @batches that can be written directly to the segment, with one WAL
 * entry for all of it. @first is the header of the first batch. Return the size of the prefix, and
 * store its end offset in *@ret_offset_end. The prefix holds only committed batches: a truncation
 * inside it would rewrite a disk block that is the only copy of earlier batches. It also ends
 * before any internal batch, which may roll the segment. */
static size_t run_bytes(const struct partition *partition,
                        struct bytes batches,
                        const struct batch_header *first,
                        int64_t *ret_offset_end)
{
    struct batch_iter iter = {.rest = batches};
    const struct batch_header *header = &iter.header;
    *ret_offset_end = first->base_offset;
    while (batch_iter_try_next(&iter)) {
        bool continues_run =
            header->base_offset == *ret_offset_end && header->epoch == first->epoch;
        if (!continues_run || batch_kind(header) == BATCH_INTERNAL) {
            break;
        }
        bool is_committed = batch_offset_end(header) <= partition->offset_awaited;
        bool fits = iter.position + header->bytes <= WAL_FLUSH_BYTES_TARGET_DEFAULT;
        if (!is_committed || !fits) {
            break;
        }
        *ret_offset_end = batch_offset_end(header);
    }
    return iter.position;
}

/* Add the batch with @header, which is in the reserved cache space at @data, to the log. */
static void commit_batch(struct partition *partition,
                         const uint8_t *data,
                         const struct batch_header *header)
{
    struct cache *cache = &partition->shard->cache;
    int64_t clock_ms = 0;
    if (!cache_is_reserved(&partition->cached)) {
        struct bytes_mut next;
        enum pyr_err err = cache_reserve(cache, &partition->cached, header->bytes, &next);
        /* The caller has reserved space for all batches. */
        ASSERT(err == PYR_OK && next.data == data);
    }
    const struct bytes batch = {data, header->bytes};
    if (batch_is_control(header) && clock_read(batch, header, &clock_ms)) {
        clock_follow(partition, clock_ms);
    }
    partition_commit_appended(partition, batch, header);
}

/* Append the validated @batches to the cache, with one WAL entry. See append_to_wal(). */
static enum pyr_err append_batches(struct partition *partition,
                                   struct bytes batches,
                                   const struct batch_header *first,
                                   int64_t offset_end,
                                   uint64_t since_ns,
                                   struct pyr_error *reterr)
{
    ASSERT(first->base_offset == partition->offset_end);
    ASSERT(first->epoch <= partition->epoch); /* PAR-8 */

    struct shard *shard = partition->shard;
    struct bytes_mut space;
    TRY(uncommitted_check(partition, batches.count, UNCOMMITTED_FOLLOWER_SLACK, reterr));
    enum pyr_err err = backpressure_reserve(partition, batches.count, true, &space);
    if (err != PYR_OK) {
        partition->appends_waited++;
        shard_flush_request(shard);
        return err_set(reterr, err, "log '%s': the write cache is full", partition->name);
    }
    err = append_to_wal(partition, batches, first, offset_end, since_ns, reterr);
    if (err != PYR_OK) {
        partition_unreserve(partition);
        return err;
    }
    memcpy(space.data, batches.data, batches.count);
    commit_batch(partition, space.data, first);
    for (size_t done = first->bytes; done < batches.count;) {
        const struct batch_header header = batch_header_of(bytes_after(batches, done));
        commit_batch(partition, space.data + done, &header);
        done += header.bytes;
    }
    if (first->epoch == partition->epoch) {
        uncommitted_release_turn(partition);
    }
    return PYR_OK;
}

/* On a follower that is catching up, try to append several of the leading @batches at once,
 * directly to the segment instead of through the WAL. Returns their size, or 0 if nothing was
 * appended. */
static size_t append_run(struct partition *partition, struct bytes batches, uint64_t since_ns)
{
    struct batch_header first;
    int64_t offset_end = 0;
    if (partition->offset_end >= partition->offset_awaited ||
        check_next_batch(partition, batches, &first, nullptr) != PYR_OK) {
        return 0;
    }
    batches.count = run_bytes(partition, batches, &first, &offset_end);
    bool is_appended =
        batches.count > first.bytes && bypass_is_eligible(partition, batches.count) &&
        append_batches(partition, batches, &first, offset_end, since_ns, nullptr) == PYR_OK;
    return is_appended ? batches.count : 0;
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
    TRY(shard_admit_write(shard, reterr));
    TRY(partition_check(partition, reterr));
    bool tries_run = true;
    while (*ret_bytes < batches.count) {
        struct bytes rest = bytes_after(batches, *ret_bytes);
        struct batch_header header;
        if (pending_check(shard, reterr) != PYR_OK) {
            partition->appends_waited++;
            return PYR_ERR_BUSY;
        }
        size_t run = tries_run ? append_run(partition, rest, since_ns) : 0;
        tries_run = run > 0;
        if (run > 0) {
            *ret_bytes += run;
            continue;
        }
        TRY(check_next_batch(partition, rest, &header, reterr));
        struct bytes batch = {rest.data, header.bytes};
        TRY(append_batches(partition, batch, &header, batch_offset_end(&header), since_ns, reterr));
        tries_run = batch_kind(&header) == BATCH_INTERNAL;
        *ret_bytes += header.bytes;
    }
    return PYR_OK;
}
