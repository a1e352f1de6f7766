/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The log's clock. A log keeps time with clock records, each of which holds a timestamp. A
 * replicated log stores them as entries that consumers never see (record/control.h). An
 * unreplicated log writes them only to the WAL, so they take no offset.
 *
 * Retention measures time with this clock, and never with the raw wall clock. The clock is the
 * newest clock record and never goes backward. A clock record is written before an append if the
 * newest is over a second old. One is also written when advancing the clock would expire or roll a
 * segment, unless the log holds nothing but clock records.
 *
 * A new clock record normally holds the wall clock time. If that is over an hour away from the
 * expected time (the last record plus the monotonic time since), the expected time is used instead.
 * A badly wrong wall clock can thus delay expiry, but cannot expire data much too early. Downtime
 * looks like such a jump. The clock follows it if a majority of the cluster's nodes agrees on the
 * time (node/peer/cluster_clock.h), or if the operator accepts it when opening the store.
 *
 * A log without time-based retention or rolling needs no clock records. But a log that already has
 * one keeps writing them, because a batch's age is measured from the clock record before it.
 *
 * A follower uses only its leader's clock records, and truncation sets the clock back to the last
 * remaining one. Replicas with the same batches thus expire the same data.
 */
#include "base/assert.h"
#include "base/mutant.h"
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
    return end->offset - end->segment == 1 && end->bytes <= CONTROL_BATCH_BYTES_MAX &&
           end->offset == partition->offset_synced && end->bytes == batch.count &&
           batch_read_verified(batch, &header, NULL) == PYR_OK && header.bytes == batch.count &&
           header.base_offset == end->segment && clock_read(batch, &header, &clock_ms);
}

/* Let the clock run on from the newest clock record, or from the wall clock if there is none or the
 * operator has accepted a jump. */
static void clock_set_base(struct partition *partition, bool accepts_step)
{
    struct io *io = partition->shard->io;

    bool has_none = partition->clock.newest_ms == 0 || accepts_step;
    partition->clock.mono_ns = io_now_mono_ns(io);
    partition->clock.base_ms = has_none ? io_now_wall_ms(io) : partition->clock.newest_ms;
}

void clock_start(struct partition *partition, bool accepts_step)
{
    ASSERT(partition->clock.newest_ms >= 0);

    clock_set_base(partition, accepts_step);
    /* Recognize a log without data to expire. Missing one only costs an extra clock record. */
    struct segment_end end = segment_log_end(partition->segments);
    if (partition->clock.idle_end == 0 && partition->clock.newest_ms > 0 &&
        end.offset == partition->offset_end && is_single_clock_record(partition, &end)) {
        partition->clock.idle_start = end.segment;
        partition->clock.idle_end = end.offset;
    }
}

static bool is_jump(int64_t step_ms)
{
    return step_ms > CLOCK_STEP_MS_MAX || step_ms < -CLOCK_STEP_MS_MAX;
}

int64_t partition_now_ms(struct partition *partition)
{
    ASSERT(partition->clock.newest_ms >= 0);

    struct io *io = partition->shard->io;
    uint64_t mono_ns = io_now_mono_ns(io);
    ASSERT(mono_ns >= partition->clock.mono_ns);
    int64_t wall_ms = io_now_wall_ms(io);
    int64_t expected_ms =
        partition->clock.base_ms + (int64_t)((mono_ns - partition->clock.mono_ns) / 1000000);
    /* Following the agreed time to before the newest clock record would stop the clock. Logs
     * without a retention time ignore it, so that a jump expires no group offsets or deleted
     * topics. */
    int64_t agreed_ms = partition->shard->retention.agreed_offset_ms + (int64_t)(mono_ns / 1000000);
    bool expires = partition->options.retention_ms > 0 || partition->options.is_tiered;
    if (expires && partition->shard->retention.agreed_offset_ms != 0 &&
        agreed_ms > partition->clock.newest_ms && is_jump(agreed_ms - expected_ms)) {
        partition->clock.base_ms = agreed_ms;
        partition->clock.mono_ns = mono_ns;
        expected_ms = agreed_ms;
    }
    partition->clock.is_held = is_jump(wall_ms - expected_ms);
    if (!partition->clock.is_held || MUTANT(clock_believes_wall)) {
        partition->clock.base_ms = wall_ms;
        partition->clock.mono_ns = mono_ns;
        expected_ms = wall_ms;
    }
    return MAX(expected_ms, partition->clock.newest_ms);
}

bool clock_is_due(struct partition *partition)
{
    const struct partition_options *options = &partition->options;
    bool has_lag = options->compaction.min_compaction_lag_ms > 0 ||
                   options->compaction.max_compaction_lag_ms > 0;
    bool has_use = (options->is_compacted && has_lag) || options->retention_ms > 0 ||
                   options->is_tiered || options->segment_age_ms > 0 ||
                   partition->clock.newest_ms > 0;
    return has_use &&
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

    partition->clock.idle_start =
        offset == partition->clock.idle_end ? partition->clock.idle_start : offset;
    partition->clock.idle_end = partition->offset_end;
}

void clock_follow(struct partition *partition, int64_t clock_ms)
{
    ASSERT(clock_ms >= 0);
    ASSERT(partition->is_replicated);

    if (clock_ms > partition->clock.newest_ms) {
        partition->clock.newest_ms = clock_ms;
        clock_set_base(partition, false);
    }
}

void clock_rewind(struct partition *partition, int64_t clock_ms)
{
    ASSERT(clock_ms >= 0);
    ASSERT(partition->is_replicated);

    if (clock_ms < partition->clock.newest_ms) {
        partition->clock.newest_ms = clock_ms;
        flush_rewind_clock(partition, clock_ms);
        clock_set_base(partition, false);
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
    clock_set_base(partition, false);
}

void clock_on_truncate(struct partition *partition)
{
    ASSERT(partition->is_replicated);
    ASSERT(partition->flush.clock_written_ms <= partition->clock.newest_ms);

    /* At worst, forgetting the idle range costs one more clock record. */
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
        clock_set_base(partition, false);
    }
}
