/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/log/clock - time in a log is a fact of the log: stamps in control batches.
 *
 * Expiry is judged only by the log's clock, never by a client's timestamp and never by a wall clock
 * that jumps. The clock is the newest stamp; a stamp is a control batch, written just ahead of an
 * append when the newest is over a second old, and alone when by what it would say a segment
 * expires or is too old to be written to. Stamps never go back. Stamps alone are no reason for a
 * stamp: a log that holds nothing else rests.
 *
 *      wall clock near (stamp + monotonic time since)?   yes: the stamp is the wall clock
 *                                                        no, over an hour off: it is held back, and
 * time goes on from the last stamp by the monotonic clock
 *
 * So a machine at plus or minus ten years deletes nothing: expiry is at worst late. Opening with
 * the operator's confirmation accepts the step. A log that neither expires by time nor
 * rolls by age needs no stamps; once it has had one it goes on, or what is appended without would
 * pass for as old as that one.
 *
 * A replica that follows goes by the stamps of its leader, and by no clock of its own: if it leads
 * next, its wall clock is held against the last of them. What is cut takes its stamps with it. Else
 * two replicas with the same batches would not let the same things expire.
 *
 *      | segments, stamp 100 | cache, stamp 107 | stamp 3600107 |      cut here: the clock is at
 * 107
 *                                               ^
 *
 * The stamp's batch: record/control.h.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "partition/log/internal.h"
#include "partition/state/clock_record.h"
#include "record/control.h"

/* Return whether the last segment, which ends at @end, holds one stamp and nothing else. It is so
 * short that its only block is the one kept for checkpoints. */
static bool is_one_stamp(const struct partition *partition, const struct segment_end *end)
{
    ASSERT(partition->tail_bytes < BLOCK_BYTES);
    ASSERT(end->offset >= end->segment);

    struct bytes batch = {partition->tail, partition->tail_bytes};
    struct batch_header header;
    int64_t clock_ms = 0;
    return end->offset - end->segment == 1 && end->bytes <= CONTROL_BATCH_BYTES_MAX &&
           end->offset == partition->offset_synced && end->bytes == batch.count &&
           batch_header_read(batch, &header, NULL) == PYR_OK && header.bytes == batch.count &&
           batch_verify(batch, &header, NULL) == PYR_OK && header.base_offset == end->segment &&
           clock_read(batch, &header, &clock_ms);
}

/* Let time go on from the newest stamp; without one, or if the step to it is accepted, from the
 * wall clock. */
static void clock_set_base(struct partition *partition, bool accepts_step)
{
    struct io *io = partition->shard->io;
    ASSERT(partition->clock_ms >= 0);
    ASSERT(partition->clock_written_ms >= 0);

    bool has_none = partition->clock_ms == 0 || accepts_step;
    partition->clock_mono_ns = io_now_mono_ns(io);
    partition->clock_base_ms = has_none ? io_now_wall_ms(io) : partition->clock_ms;
}

void clock_begin(struct partition *partition, bool accepts_step)
{
    ASSERT(partition->clock_ms >= 0);
    ASSERT(partition->offset_written <= partition->offset_end);

    clock_set_base(partition, accepts_step);
    /* What a start cannot tell for a stamp counts as more: at worst one more stamp is written. */
    struct segment_end end = segment_log_end(partition->segments);
    if (partition->stamps_end == 0 && partition->clock_ms > 0 &&
        end.offset == partition->offset_end && is_one_stamp(partition, &end)) {
        partition->stamps_start = end.segment;
        partition->stamps_end = end.offset;
    }
}

int64_t clock_now_ms(struct partition *partition)
{
    ASSERT(partition->clock_ms >= 0);
    ASSERT(partition->offset_written <= partition->offset_end);

    struct io *io = partition->shard->io;
    uint64_t mono_ns = io_now_mono_ns(io);
    ASSERT(mono_ns >= partition->clock_mono_ns);
    int64_t wall_ms = io_now_wall_ms(io);
    int64_t expected_ms =
        partition->clock_base_ms + (int64_t)((mono_ns - partition->clock_mono_ns) / 1000000);
    int64_t step_ms = wall_ms - expected_ms;
    partition->is_clock_held = step_ms > CLOCK_STEP_MS_MAX || step_ms < -CLOCK_STEP_MS_MAX;
    if (!partition->is_clock_held || MUTANT(clock_believes_wall)) {
        partition->clock_base_ms = wall_ms;
        partition->clock_mono_ns = mono_ns;
        expected_ms = wall_ms;
    }
    return expected_ms > partition->clock_ms ? expected_ms : partition->clock_ms;
}

int64_t partition_now_ms(struct partition *partition)
{
    ASSERT(partition->shard);
    ASSERT(partition->offset_start <= partition->offset_end);
    int64_t now_ms = clock_now_ms(partition);
    ASSERT(now_ms >= partition->clock_ms);
    return now_ms;
}

bool clock_is_due(struct partition *partition)
{
    ASSERT(partition->clock_ms >= 0);
    ASSERT(partition->offset_written <= partition->offset_end);

    const struct partition_options *options = &partition->options;
    bool has_use =
        options->retention_ms > 0 || options->segment_age_ms > 0 || partition->clock_ms > 0;
    return has_use && clock_now_ms(partition) - partition->clock_ms > CLOCK_STAMP_MS;
}

enum pyr_err clock_stamp(struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(!cache_is_reserved(&partition->cached));
    ASSERT(partition->offset_written <= partition->offset_end);

    struct shard *shard = partition->shard;
    size_t room_bytes = 0;
    enum pyr_err err = PYR_OK;
    uint8_t *room = cache_reserve(&shard->cache, &partition->cached, CONTROL_BATCH_BYTES_MAX,
                                  &room_bytes, &err);
    if (!room) {
        return err_set(reterr, err, "log '%s': no room for a clock batch", partition->name);
    }

    int64_t now_ms = clock_now_ms(partition);
    const struct control control = {.type = CONTROL_CLOCK, .as.clock_ms = now_ms};
    size_t bytes = control_build((struct bytes_mut){room, room_bytes}, &control, now_ms).count;
    int64_t offset = 0;
    err = partition_append(partition, bytes, 0, &offset, reterr);
    if (err != PYR_OK) {
        partition_unreserve(partition);
        return err;
    }
    partition->clock_ms = now_ms;
    clock_note_idle(partition, offset);
    return PYR_OK;
}

void clock_note_idle(struct partition *partition, int64_t offset)
{
    ASSERT(offset < partition->offset_end);
    ASSERT(partition->stamps_end <= offset);

    partition->stamps_start = offset == partition->stamps_end ? partition->stamps_start : offset;
    partition->stamps_end = partition->offset_end;
}

void clock_follow(struct partition *partition, int64_t clock_ms)
{
    ASSERT(clock_ms >= 0);
    ASSERT(partition->is_replicated);

    if (clock_ms > partition->clock_ms) {
        partition->clock_ms = clock_ms;
        clock_set_base(partition, false);
    }
}

void clock_settle(struct partition *partition, int64_t clock_ms)
{
    ASSERT(clock_ms >= 0);
    ASSERT(partition->is_replicated);

    if (clock_ms < partition->clock_ms) {
        int64_t written_ms = partition->clock_written_ms;
        int64_t synced_ms = partition->clock_synced_ms;
        partition->clock_ms = clock_ms;
        partition->clock_written_ms = written_ms < clock_ms ? written_ms : clock_ms;
        partition->clock_synced_ms = synced_ms < clock_ms ? synced_ms : clock_ms;
        clock_set_base(partition, false);
    }
}

void clock_restart(struct partition *partition, int64_t clock_ms)
{
    ASSERT(clock_ms >= 0);
    ASSERT(partition->offset_start == partition->offset_end);
    ASSERT(partition->is_replicated);

    partition->clock_ms = clock_ms;
    partition->clock_written_ms = clock_ms;
    partition->clock_synced_ms = clock_ms;
    clock_set_base(partition, false);
}

void clock_cut(struct partition *partition)
{
    ASSERT(partition->is_replicated);
    ASSERT(partition->clock_written_ms <= partition->clock_ms);

    int64_t clock_ms = partition->clock_written_ms;
    for (struct cache_chunk *chunk = cache_unwritten(&partition->cached); chunk;
         chunk = chunk->next) {
        struct bytes unwritten = {chunk->data + chunk->bytes_written,
                                  chunk->bytes_used - chunk->bytes_written};
        clock_ms = clock_behind(unwritten, clock_ms);
    }
    if (clock_ms < partition->clock_ms && !MUTANT(cut_keeps_clock)) {
        partition->clock_ms = clock_ms;
        clock_set_base(partition, false);
    }
}
