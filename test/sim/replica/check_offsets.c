/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks record offsets (OFS-1) against the history of committed batches, in which the simulator
 * counts the records itself.
 */
#include <inttypes.h>

#include "partition/log/reader.h"
#include "partition/state/state.h"
#include "record/batch.h"
#include "sim/replica/internal.h"

/* Return the number of committed records before the raw @offset. */
static int64_t records_before(const struct world_log *log, int64_t offset)
{
    if (offset >= log->committed_end) {
        return log->record_end;
    }
    const struct world_batch *batch = &log->committed[log->places[offset]];
    return batch->record_offset + (batch->is_internal ? 0 : offset - batch->offset);
}

static void expect(struct world *world,
                   const struct world_replica *replica,
                   const char *what,
                   int64_t found,
                   int64_t expected)
{
    if (found != expected) {
        world_violate(world, "node %d log %u: %s is record offset %" PRId64 ", not %" PRId64,
                      replica->node + 1, replica->log, what, found, expected);
    }
}

void offsets_check_bounds(struct world *world, const struct world_replica *replica)
{
    const struct world_log *log = &world->logs[replica->log];
    const struct partition *partition = replica->partition;
    const struct partition_state *state = replica_partition_state(replica->replica);
    struct record_bounds bounds = partition_record_bounds(partition);
    if (partition->offset_committed > log->committed_end) {
        return; /* Damage has kept the checker from reading the newest batches. */
    }
    expect(world, replica, "the high watermark", bounds.committed.value,
           records_before(log, partition->offset_committed));
    if (state->is_known) {
        expect(world, replica, "the log end", bounds.end.value,
               state->conditions.offset_end - state->conditions.internal_count);
    }
    if (bounds.start.value < records_before(log, partition->offset_start) ||
        bounds.start.value > bounds.committed.value) {
        world_violate(world,
                      "node %d log %u: the log starts at record offset %" PRId64
                      ", which it does not have",
                      replica->node + 1, replica->log, bounds.start.value);
    }
}

/* Check the first batch of @run, which a read at @record_offset returned. It must hold that record
 * unless compaction may have removed it. */
static void check_first_batch(struct world *world,
                              const struct world_replica *replica,
                              const struct segment_run *run,
                              int64_t record_offset)
{
    const struct world_log *log = &world->logs[replica->log];
    struct batch_header header;
    if (batch_header_read(run->data, &header, nullptr) != PYR_OK) {
        return;
    }
    int64_t first = header.base_offset - run->internal_count;
    expect(world, replica, "a fetched batch", first, records_before(log, header.base_offset));
    bool is_cleaned = header.base_offset <= segment_log_cleaned_end(replica->partition->segments);
    bool holds_record = !batch_is_control(&header) && first <= record_offset &&
                        first + header.last_offset_delta >= record_offset;
    if (!holds_record && !(is_cleaned && first > record_offset)) {
        expect(world, replica, "the first batch of a fetch", first, record_offset);
    }
}

void offsets_check_read(struct world *world, struct world_replica *replica)
{
    const struct world_log *log = &world->logs[replica->log];
    struct partition *partition = replica->partition;
    struct record_bounds bounds = partition_record_bounds(partition);
    if (bounds.start.value >= bounds.committed.value ||
        partition->offset_committed > log->committed_end) {
        return;
    }
    const struct epoch_table *epochs = &replica_consensus(replica->replica)->epochs;
    int64_t epoch_start =
        epochs->rows[prng_below(&world->checker_prng, epochs->count)].offset_start;
    int64_t known_from =
        MAX(partition->offset_start, segment_log_epochs_start(partition->segments));
    if (epoch_start >= known_from && epoch_start <= partition->offset_committed) {
        expect(world, replica, "the start of an epoch",
               partition_record_offset(partition, epoch_start).value,
               records_before(log, epoch_start));
    }
    int64_t wanted = bounds.start.value +
                     (int64_t)prng_below(&world->checker_prng,
                                         (uint64_t)(bounds.committed.value - bounds.start.value));
    int64_t raw = partition_raw_floor(partition, (struct record_offset){wanted});
    struct partition_view view;
    if (partition_view_acquire(partition, raw, &(struct cache_cursor){0}, &view, nullptr) !=
        PYR_OK) {
        return;
    }
    struct segment_run run = {.data = view.data, .internal_count = raw - wanted};
    const struct segment_read want = {.offset = wanted,
                                      .is_record_offset = true,
                                      .offset_end = view.offset_end,
                                      .buffer = {world->buffer, READ_BYTES}};
    if (view.kind == PARTITION_VIEW_CACHE ||
        segment_view_read(&view.segment, &want, &run, nullptr) == PYR_OK) {
        check_first_batch(world, replica, &run, wanted);
    }
    segment_handle_release(run.handle);
    partition_view_release(partition, &view);
}
