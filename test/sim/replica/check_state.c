/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simple model of the producer state, fencing token and clock of a log, updated with each
 * committed batch. It checks that:
 *
 *   - A producer's batches appear once each, in order, with non-decreasing producer epochs.
 *   - The log's clock never goes back, and does not follow a wall clock that is hours off.
 *   - Each replica's own state, maintained with undo records and snapshots, equals the model.
 */
#include <inttypes.h>

#include "base/limits.h"
#include "partition/state/state.h"
#include "record/control.h"
#include "record/iterator.h"
#include "sim/replica/internal.h"

void state_model_init(struct world *, struct world_log *log)
{
    log->state.ends.token = CONDITION_NONE;
    for (uint32_t producer_index = 0; producer_index < WORLD_PRODUCERS_MAX; producer_index++) {
        log->state.producers[producer_index].epoch = -1;
    }
}

/* Apply @entry, which is @batch or its refusal record, to the model. */
static void apply_producer(struct world *world,
                           uint32_t index,
                           const struct batch_sequence *batch,
                           struct world_entry entry)
{
    if (batch->id < 0 || batch->id >= WORLD_PRODUCERS_MAX) {
        world_violate(world, "log %u: a batch from producer %" PRId64 ", which does not exist",
                      index, batch->id);
        return;
    }
    struct world_producer_state *known = &world->logs[index].state.producers[batch->id];
    bool is_again = batch->epoch > known->epoch && batch->epoch > 0;
    int32_t expected = is_again ? 0 : known->sequence_next;
    if (batch->epoch < known->epoch || entry.sequence != expected) {
        world_violate(world,
                      "log %u: offset %" PRId64 " is from producer %" PRId64
                      ", epoch %d, sequence %d, but epoch %d, sequence %d was expected",
                      index, entry.offset, batch->id, batch->epoch, entry.sequence, known->epoch,
                      expected);
        return;
    }
    known->count = is_again ? 0 : known->count;
    known->epoch = batch->epoch;
    known->sequence_next =
        (int32_t)(((uint32_t)entry.sequence + (uint32_t)entry.records) & (uint32_t)INT32_MAX);
    known->entries[known->count++ % PRODUCER_BATCHES_REMEMBERED] = entry;
}

static void apply_clock(struct world *world, uint32_t index, int64_t clock_ms)
{
    int64_t *before_ms = &world->logs[index].state.clock_ms;
    /* The first clock record comes from a wall clock. After that, the clock takes small steps or
     * follows the monotonic clock, which may run fast. */
    int64_t most_ms = *before_ms + CLOCK_STEP_MS_MAX + 2 * (int64_t)(world->now_ns / NS_PER_MS);
    if (*before_ms > 0 && (clock_ms < *before_ms || clock_ms > most_ms)) {
        world_violate(world, "log %u: its clock steps by %" PRId64 " ms", index,
                      clock_ms - *before_ms);
    }
    *before_ms = clock_ms;
}

/* A record is in the log only once. */
static void apply_keys(struct world *world,
                       uint32_t index,
                       const struct batch_header *header,
                       struct bytes batch)
{
    struct world_state *state = &world->logs[index].state;
    struct record_iter walk;
    struct record_view view;
    record_iter_init(&walk, header, batch_records(batch, header));
    while (record_iter_next(&walk, &view)) {
        uint64_t number = (uint64_t)view.timestamp;
        uint8_t *seen = &state->seen[number / 8 % WORLD_SEEN_BYTES];
        uint8_t bit = (uint8_t)(1U << number % 8);
        if ((*seen & bit) != 0) {
            world_violate(world, "log %u: record %" PRIu64 " appears again at %" PRId64, index,
                          number, view.offset);
        }
        *seen |= bit;
    }
}

/* Only retention and clients move the log start; compaction does not. */
static void check_compaction_start(struct world *world, uint32_t index, int64_t start)
{
    const struct world_options *options = world->options;
    if (options->retention_bytes == 0 && options->deletes == 0 && options->retention_ns == 0) {
        world_violate(world, "log %u: the start offset moves to %" PRId64 " without a reason",
                      index, start);
    }
}

/* With only time-based retention, no record may be deleted early. Ages use the log's clock, and a
 * record may be up to CLOCK_RECORD_INTERVAL_MS newer than the preceding clock record. */
static void check_retention_start(struct world *world, uint32_t index, int64_t start)
{
    const struct world_options *options = world->options;
    struct world_log *log = &world->logs[index];
    if (options->retention_ns == 0 || options->retention_bytes > 0 || options->deletes > 0 ||
        options->keys > 0) {
        return;
    }
    const struct world_ends *before = &log->ends[log->places[start]];
    int64_t age_ms = log->state.clock_ms - before->last_data_ms - CLOCK_RECORD_INTERVAL_MS;
    if (before->last_data_offset <= log->state.start) {
        return; /* Only clock records are deleted. */
    }
    world_count(world, WORLD_COUNT_expiries);
    if (age_ms < (int64_t)(options->retention_ns / NS_PER_MS)) {
        world_violate(world,
                      "log %u: retention deleted offset %" PRId64 ", which may be only %" PRId64
                      " ms old",
                      index, before->last_data_offset - 1, age_ms);
    }
}

void state_model_apply(struct world *world,
                       uint32_t index,
                       const struct batch_header *header,
                       struct bytes batch)
{
    struct world_log *log = &world->logs[index];
    struct world_ends *ends = &log->state.ends;
    struct world_entry entry = {.offset = header->base_offset,
                                .offset_end = batch_offset_end(header),
                                .sequence = header->base_sequence,
                                .records = header->last_offset_delta + 1};
    struct control control;
    log->ends[log->committed_count - 1] = *ends;
    if (!batch_is_control(header)) {
        ends->last_data_offset = entry.offset_end;
        ends->last_data_ms = log->state.clock_ms;
        if (world->options->keys > 0) {
            apply_keys(world, index, header, batch);
        }
        if (header->producer_id != BATCH_PRODUCER_NONE) {
            const struct batch_sequence said = {.id = header->producer_id,
                                                .epoch = header->producer_epoch};
            apply_producer(world, index, &said, entry);
        }
        return;
    }
    if (!control_read(batch, header, &control)) {
        return;
    }
    if (control.type == CONTROL_CLOCK) {
        apply_clock(world, index, control.as.clock_ms);
    } else if (control.type == CONTROL_TOKEN) {
        ends->token = control.as.token > ends->token ? control.as.token : ends->token;
    } else if (control.type == CONTROL_START) {
        int64_t start = control.as.start;
        if (start <= header->base_offset) {
            check_retention_start(world, index, start);
        }
        if (start > entry.offset) {
            world_violate(world,
                          "log %u: at %" PRId64 " a record sets the start offset to %" PRId64,
                          index, entry.offset, start);
        }
        check_compaction_start(world, index, start);
        log->state.start = start > log->state.start ? start : log->state.start;
    } else if (control.type == CONTROL_REJECTION) {
        const struct control_rejection *refusal = &control.as.rejection;
        const struct batch_sequence said = {.id = refusal->producer_id,
                                            .epoch = refusal->producer_epoch};
        entry.sequence = refusal->sequence_first;
        entry.records = refusal->sequence_count;
        entry.refusal = (uint8_t)refusal->reason;
        apply_producer(world, index, &said, entry);
    }
}

/* -- Comparing -- */

static bool is_entry(const struct producer_entry *entry, const struct world_entry *plain)
{
    return entry->offset_first == plain->offset && entry->offset_end == plain->offset_end &&
           entry->sequence_first == plain->sequence && entry->sequence_count == plain->records &&
           entry->refusal == plain->refusal;
}

static bool is_row(const struct producer_table *table,
                   uint32_t index,
                   const struct world_producer_state *known)
{
    const struct producer_row row = producer_table_row(table, index);
    uint32_t count =
        known->count < PRODUCER_BATCHES_REMEMBERED ? known->count : PRODUCER_BATCHES_REMEMBERED;
    bool is_alike = row.epoch == known->epoch && row.count == count;
    for (uint32_t back = 1; is_alike && back <= count; back++) {
        const struct producer_entry entry =
            producer_table_entry(table, index, producer_slot(&row, (int)(count - back)));
        is_alike =
            is_entry(&entry, &known->entries[(known->count - back) % PRODUCER_BATCHES_REMEMBERED]);
    }
    return is_alike;
}

/* Return the number of producer rows, or -1 if one differs from the model. */
static int32_t rows_alike(const struct producers *producers, const struct world_state *state)
{
    int32_t alike = 0;
    for (uint32_t index = 0; index < producers->table.cell_count; index++) {
        int64_t id = producer_table_row(&producers->table, index).id;
        if (id == PRODUCER_NO_ID) {
            continue;
        }
        if (id >= WORLD_PRODUCERS_MAX || !is_row(&producers->table, index, &state->producers[id])) {
            return -1;
        }
        alike++;
    }
    return alike;
}

void state_model_compare(struct world *world, struct world_replica *replica)
{
    const struct world_log *log = &world->logs[replica->log];
    const struct partition_state *state = replica_partition_state(replica->replica);
    const struct conditions *conditions = &state->conditions;
    int32_t count = 0;
    for (uint32_t producer_index = 0; producer_index < WORLD_PRODUCERS_MAX; producer_index++) {
        count += log->state.producers[producer_index].epoch >= 0;
    }

    const struct {
        const char *name;
        int64_t found, expected;
    } values[] = {
        {"the end offset", conditions->offset_end, log->committed_end},
        {"the last data offset", conditions->last_data_offset, log->state.ends.last_data_offset},
        {"the token", conditions->token, log->state.ends.token},
        {"the start offset", conditions->start, log->state.start},
        {"the producers' clock", state->producers.header.clock.stamp_ms, log->state.clock_ms},
        {"the log's clock", replica->partition->clock.newest_ms, log->state.clock_ms},
        {"the number of matching producers", rows_alike(&state->producers, &log->state), count},
    };

    for (size_t index = 0; index < COUNT_OF(values); index++) {
        if (values[index].found != values[index].expected) {
            world_violate(world, "node %d log %u: %s is %lld, but %lld in the model",
                          replica->node + 1, replica->log, values[index].name,
                          (long long)values[index].found, (long long)values[index].expected);
            return;
        }
    }
}
