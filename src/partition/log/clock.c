/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clock records, which store the time of the expiry clock (io/expiry_clock.h) in a log. A
 * replicated log stores them as entries that consumers never see (record/control.h). An
 * unreplicated log writes them only to the WAL, so they take no offset.
 *
 * A clock record is written before an append if the newest is over a second old. One is also
 * written when that would expire or roll a segment, unless the log holds nothing but clock records.
 *
 * A log without time-based retention or rolling needs no clock records. But a log that already has
 * one keeps writing them, because a batch's age is measured from the clock record before it.
 *
 * A follower uses only its leader's clock records, and truncation sets the clock back to the last
 * remaining one. Replicas with the same batches thus expire the same data.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "io/expiry_clock.h"
#include "partition/log/internal.h"
#include "partition/state/clock_record.h"
#include "record/control.h"

/* Return whether the last segment, which ends at @end, holds just one clock record. Such a segment
 * fits into the in-memory copy of its last block. */
static bool is_single_clock_record(const struct partition *partition, const struct segment_end *end)
{
    ASSERT(partition->flush.tail_bytes < BLOCK_BYTES);
    ASSERT(end->offset >= end->segment);

    struct bytes batch = {partition->flush.tail, partition->flush.tail_bytes};
    struct batch_header header;
    int64_t clock_ms = 0;
    bool has_one_small_entry =
        end->offset - end->segment == 1 && end->bytes <= CONTROL_BATCH_BYTES_MAX;
    bool is_synced_and_in_memory =
        end->offset == partition->offset_synced && end->bytes == batch.count;
    if (!has_one_small_entry || !is_synced_and_in_memory) {
        return false;
    }
    if (batch_read_verified(batch, &header, nullptr) != PYR_OK) {
        return false;
    }
    return header.bytes == batch.count && header.base_offset == end->segment &&
           clock_read(batch, &header, &clock_ms);
}

void clock_start(struct partition *partition)
{
    ASSERT(partition->clock.newest_ms >= 0);

    /* Detect whether the last segment holds only a clock record (an entry that records the current
     * time), and so has no data to expire. Missing that case is harmless: the log would just append
     * one more clock record. */
    struct segment_end end = segment_log_end(partition->segments);
    if (partition->clock.idle_end == 0 && partition->clock.newest_ms > 0 &&
        end.offset == partition->offset_end && is_single_clock_record(partition, &end)) {
        partition->clock.idle_start = end.segment;
        partition->clock.idle_end = end.offset;
    }
}

int64_t partition_now_ms(struct partition *partition)
{
    int64_t now_ms = expiry_clock_now_ms(partition->shard->io);

    /* The previous leader's clock may have been slightly ahead. */
    return MAX(now_ms, partition->clock.newest_ms);
}

void partition_require_clock(struct partition *partition)
{
    partition->clock.is_required = true;
}

bool clock_is_due(struct partition *partition)
{
    const struct partition_options *options = &partition->options;
    bool has_lag = options->compaction.min_compaction_lag_ms > 0 ||
                   options->compaction.max_compaction_lag_ms > 0;
    bool has_time_setting = (options->is_compacted && has_lag) || options->retention_ms > 0 ||
                            options->is_tiered || options->segment_age_ms > 0;
    bool needs_clock =
        has_time_setting || partition->clock.is_required || partition->clock.newest_ms > 0;
    return needs_clock &&
           partition_now_ms(partition) - partition->clock.newest_ms > CLOCK_RECORD_INTERVAL_MS;
}

static enum pyr_err append_wal_record(struct partition *partition, struct pyr_error *reterr)
{
    struct wal_entry entry = {.kind = WAL_ENTRY_CLOCK, .offset = partition_now_ms(partition)};
    struct wal_need need = append_durability(partition, partition->epoch, 0);
    TRY(partition_wal_append(partition, &entry, need, reterr));
    partition->clock.newest_ms = entry.offset;
    return PYR_OK;
}

enum pyr_err clock_append_record(struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(!cache_is_reserved(&partition->cached));

    if (!partition->is_replicated) {
        return append_wal_record(partition, reterr);
    }
    struct shard *shard = partition->shard;
    struct bytes_mut space;
    enum pyr_err err =
        cache_reserve(&shard->cache, &partition->cached, CONTROL_BATCH_BYTES_MAX, &space);
    if (err != PYR_OK) {
        return err_set(reterr, err, "log '%s': no cache space to record the time for retention",
                       partition->name);
    }

    int64_t now_ms = partition_now_ms(partition);
    const struct control control = {.type = CONTROL_CLOCK, .as.clock_ms = now_ms};
    size_t bytes = control_build(space, &control, now_ms).count;
    int64_t offset = 0;
    err = partition_append(partition, bytes, 0, &offset, reterr);
    if (err != PYR_OK) {
        partition_unreserve(partition);
        return err;
    }
    partition->clock.newest_ms = now_ms;
    clock_note_idle(partition, offset);
    return PYR_OK;
}

void clock_note_idle(struct partition *partition, int64_t offset)
{
    ASSERT(offset < partition->offset_end);
    ASSERT(partition->clock.idle_end <= offset);

    if (offset != partition->clock.idle_end) {
        partition->clock.idle_start = offset;
    }
    partition->clock.idle_end = partition->offset_end;
}

void clock_follow(struct partition *partition, int64_t clock_ms)
{
    ASSERT(clock_ms >= 0);
    ASSERT(partition->is_replicated);

    if (clock_ms > partition->clock.newest_ms) {
        partition->clock.newest_ms = clock_ms;
    }
}

void clock_rewind(struct partition *partition, int64_t clock_ms)
{
    ASSERT(clock_ms >= 0);
    ASSERT(partition->is_replicated);

    if (clock_ms < partition->clock.newest_ms) {
        partition->clock.newest_ms = clock_ms;
        flush_rewind_clock(partition, clock_ms);
    }
}

void clock_reset(struct partition *partition, int64_t clock_ms)
{
    ASSERT(clock_ms >= 0);
    ASSERT(partition->offset_written == partition->offset_end);
    ASSERT(partition->is_replicated);

    partition->clock.newest_ms = clock_ms;
    partition->clock.idle_start = 0;
    partition->clock.idle_end = 0;
}

void clock_on_truncate(struct partition *partition)
{
    ASSERT(partition->is_replicated);
    ASSERT(partition->flush.clock_written_ms <= partition->clock.newest_ms);

    /* The log remembers a range of offsets that hold no user data, so that retention can ignore
     * them. Forget that range if the truncation has removed a part of it. At worst, the log then
     * appends one unneeded entry that records the time. */
    if (partition->clock.idle_end > partition->offset_end) {
        partition->clock.idle_start = 0;
        partition->clock.idle_end = 0;
    }
    int64_t clock_ms = partition->flush.clock_written_ms;
    for (struct cache_chunk *chunk = cache_unwritten(&partition->cached); chunk;
         chunk = chunk->next) {
        struct bytes unwritten = {chunk->data + chunk->bytes_written,
                                  chunk->bytes_used - chunk->bytes_written};
        clock_ms = clock_after_batches(unwritten, clock_ms);
    }
    if (clock_ms < partition->clock.newest_ms && !MUTANT(truncate_keeps_clock)) {
        partition->clock.newest_ms = clock_ms;
    }
}
