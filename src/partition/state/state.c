/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/state/state.h"

#include "base/limits.h"
#include "record/control.h"

static_assert((int)CONTROL_REASON_TOKEN == (int)CONDITION_TOKEN, "both reasons have one encoding");
static_assert((int)CONTROL_REASON_END == (int)CONDITION_END, "both reasons have one encoding");

/* -- Memory -- */

void partition_state_init(struct partition_state *state, struct io *io)
{
    *state = (struct partition_state){.io = io};
}

void partition_state_clear(struct partition_state *state)
{
    ASSERT(state->io || !state->is_known);

    if (state->io) {
        producers_reset(&state->producers, 0);
        io_free(state->io, state->producers.undos);
        io_free(state->io, state->conditions.undos);
    }
    *state = (struct partition_state){.io = state->io,
                                      .membership = state->membership,
                                      .seed = state->seed};
}

void partition_state_start(struct partition_state *state, int64_t offset_start, int64_t committed)
{
    ASSERT(committed >= 0);

    partition_state_clear(state);
    producers_init(&state->producers, state->io, state->seed, offset_start);
    conditions_init(&state->conditions, nullptr, 0, offset_start);
    state->producers.committed = committed;
    state->conditions.committed = committed;
    state->is_known = true;
    if (state->membership && !state->membership->is_known) {
        enum pyr_err err =
            config_history_start(state->membership, nullptr, offset_start, committed);
        ASSERT(err == PYR_OK);
    }
}

void partition_state_start_inside(struct partition_state *state, int64_t offset)
{
    ASSERT(state->conditions.offset_end == state->conditions.start);
    ASSERT(offset < state->conditions.start);

    producers_reset(&state->producers, offset);
    state->conditions.offset_end = offset;
}

/* Return the next capacity for a full array of @count entries. */
static uint32_t grown(uint32_t count, uint32_t first, uint32_t most)
{
    ASSERT(count < most);
    ASSERT(first <= most);

    uint32_t wanted = count == 0 ? first : 2 * count;
    return MIN(wanted, most);
}

/* Ensure space for one more producer undo record, up to STATE_UNDOS_MAX. */
static bool producers_undo_reserve(struct partition_state *state)
{
    struct producers *producers = &state->producers;

    uint32_t count = producers->undo_count_max;
    if (producers->undo_count < count || count == STATE_UNDOS_MAX) {
        return true;
    }
    count = grown(count, STATE_UNDOS_FIRST, STATE_UNDOS_MAX);
    struct producer_undo *undos =
        io_alloc(state->io, count * sizeof *undos, alignof(struct producer_undo));
    if (!undos) {
        return false;
    }
    struct producer_undo *before = producers->undos;
    producers_move_undos(producers, undos, count);
    io_free(state->io, before);
    return true;
}

/* Ensure space for one more undo record of the append conditions, up to STATE_UNDOS_MAX. */
static bool conditions_undo_reserve(struct partition_state *state)
{
    struct conditions *conditions = &state->conditions;

    uint32_t count = conditions->undo_count_max;
    if (conditions->undo_count < count || count == STATE_UNDOS_MAX) {
        return true;
    }
    count = grown(count, STATE_UNDOS_FIRST, STATE_UNDOS_MAX);
    struct condition_undo *undos =
        io_alloc(state->io, count * sizeof *undos, alignof(struct condition_undo));
    if (!undos) {
        return false;
    }
    struct condition_undo *before = conditions->undos;
    conditions_move_undos(conditions, undos, count);
    io_free(state->io, before);
    return true;
}

enum pyr_err partition_state_reserve(struct partition_state *state)
{
    ASSERT(state->is_known);

    if (!producers_undo_reserve(state) || !conditions_undo_reserve(state)) {
        return PYR_ERR_NO_MEMORY;
    }
    return PYR_OK;
}

/* -- Applying batches -- */

bool partition_state_parse_producer(const struct batch_header *header,
                                    struct batch_sequence *ret_batch)
{
    ASSERT(header->last_offset_delta >= 0);

    bool has_identity =
        header->producer_id >= 0 && header->producer_epoch >= 0 && header->base_sequence >= 0;
    if (batch_is_control(header) || !has_identity) {
        return false;
    }
    *ret_batch = (struct batch_sequence){.id = header->producer_id,
                                         .epoch = header->producer_epoch,
                                         .is_transactional = batch_is_transactional(header),
                                         .sequence_first = header->base_sequence,
                                         .sequence_count = header->last_offset_delta + 1,
                                         .offset_first = header->base_offset,
                                         .offset_end = batch_offset_end(header)};
    return true;
}

/* The parts of one batch that change the state. */
struct step {
    bool has_producer;
    struct batch_sequence producer;
    int64_t token; /* The fencing token that the batch sets, or CONDITION_NONE. */
    int64_t start; /* The log start offset that the batch sets, or CONDITION_NONE. */
    struct record_offset record_start;
};

static void tier_commit(struct tier_marks *tier, int64_t offset)
{
    if (tier->pending_end > 0 && tier->pending_end <= offset) {
        *tier = (struct tier_marks){.committed = tier->pending, .committed_end = tier->pending_end};
    }
}

/* Decode @batch, and return the changes that the caller must apply. Control batches that need no
 * allocation, such as those that record the time, are applied to @state right here. */
static struct step step_read(struct partition_state *state,
                             struct bytes batch,
                             const struct batch_header *header)
{
    struct step step = {.token = CONDITION_NONE, .start = CONDITION_NONE};
    struct control control;
    step.has_producer = partition_state_parse_producer(header, &step.producer);
    if (!batch_is_control(header) || !control_read(batch, header, &control)) {
        return step;
    }
    const struct control_rejection *refusal = &control.as.rejection;
    switch (control.type) {
    case CONTROL_CLOCK:
        producers_apply_clock(&state->producers, control.as.clock_ms, batch_offset_end(header));
        break;
    case CONTROL_ACCOUNT:
        producers_apply_account(&state->producers, control.as.account, batch_offset_end(header));
        break;
    case CONTROL_EXPIRY:
        producers_apply_expiry(&state->producers, control.as.expiry.account,
                               control.as.expiry.limit_ms, batch_offset_end(header));
        break;
    case CONTROL_TOKEN:
        step.token = control.as.token;
        break;
    case CONTROL_START:
        step.start = control.as.start;
        step.record_start = control.record_start;
        break;
    case CONTROL_REJECTION:
        step.has_producer = true;
        step.producer = (struct batch_sequence){.id = refusal->producer_id,
                                                .epoch = refusal->producer_epoch,
                                                .refusal = (uint8_t)refusal->reason,
                                                .sequence_first = refusal->sequence_first,
                                                .sequence_count = refusal->sequence_count,
                                                .offset_first = header->base_offset,
                                                .offset_end = batch_offset_end(header)};
        break;
    case CONTROL_TIER:
        tier_commit(&state->tier, header->base_offset);
        state->tier.pending = control.as.tier;
        state->tier.pending_end = batch_offset_end(header);
        tier_commit(&state->tier, state->conditions.committed);
        break;
    case CONTROL_GAP:
    case CONTROL_CONFIG:
        break;
    }
    return step;
}

void partition_state_append(struct partition_state *state,
                            struct bytes batch,
                            const struct batch_header *header)
{
    ASSERT(header->bytes <= batch.count);

    if (state->membership && config_history_append(state->membership, batch, header) != PYR_OK) {
        /* Allocation can fail only while the list of membership configurations is being rebuilt. At
         * other times, config_admit() has reserved the memory in advance. */
        ASSERT(!state->membership->is_known);
        partition_state_clear(state);
    }
    if (!state->is_known) {
        return;
    }
    ASSERT(header->base_offset == state->conditions.offset_end); /* FOL-1: no batch is skipped. */
    if (partition_state_reserve(state) != PYR_OK) {
        partition_state_clear(state);
        return;
    }
    struct step step = step_read(state, batch, header);
    int64_t offset_end = batch_offset_end(header);
    struct marker marker;
    bool is_applied = true;
    if (step.has_producer) {
        step.producer.record_offset =
            record_offset_of(header->base_offset, state->conditions.internal_count);
        is_applied = producers_append(&state->producers, &step.producer);
    } else if (batch_kind(header) == BATCH_MARKER && marker_read(batch, header, &marker)) {
        is_applied = producers_apply_marker(&state->producers, &marker, offset_end);
    }
    if (!is_applied) {
        partition_state_clear(state);
        return;
    }
    ASSERT(state->producers.header.offset_end <= offset_end);
    conditions_append(&state->conditions,
                      &(struct condition_batch){.is_internal = batch_kind(header) == BATCH_INTERNAL,
                                                .token = step.token,
                                                .start = step.start,
                                                .record_start = step.record_start,
                                                .offset_end = offset_end});
    state->bytes_since_snapshot += header->bytes;
    if (batch_is_lost(header)) {
        state->producers.gap_end = offset_end;
    }
    if (batch_is_transactional(header)) {
        state->transactional_end = offset_end;
    }
}

void partition_state_skip(struct partition_state *state, int64_t offset_end, int64_t internal_count)
{
    struct conditions *conditions = &state->conditions;
    ASSERT(state->is_known);
    ASSERT(offset_end > conditions->offset_end && offset_end <= conditions->committed);

    bool has_records =
        offset_end - internal_count > conditions->offset_end - conditions->internal_count;
    if (has_records) {
        state->producers.gap_end = offset_end;
    }
    conditions_append(conditions, &(struct condition_batch){.token = CONDITION_NONE,
                                                            .start = CONDITION_NONE,
                                                            .offset_end = offset_end});
    conditions->internal_count = internal_count;
    if (state->membership) {
        state->membership->offset_end = MAX(state->membership->offset_end, offset_end);
    }
}

void partition_state_truncate(struct partition_state *state, int64_t offset)
{
    ASSERT(offset >= 0);
    ASSERT(state->producers.header.offset_end <= state->conditions.offset_end);

    if (state->membership) {
        config_history_truncate(state->membership, offset);
    }
    if (!state->is_known || offset >= state->conditions.offset_end) {
        return;
    }
    bool can_undo = offset >= state->conditions.committed && offset >= state->tier.committed_end;
    if (!can_undo || !producers_truncate(&state->producers, offset) ||
        !conditions_truncate(&state->conditions, offset)) {
        partition_state_clear(state);
        return;
    }
    ASSERT(state->conditions.offset_end == offset); /* FOL-1 */
    if (offset < state->tier.pending_end) {
        state->tier.pending_end = 0;
    }
}

void partition_state_commit(struct partition_state *state, int64_t offset)
{
    ASSERT(offset >= 0);

    if (state->membership) {
        config_history_commit(state->membership, offset);
    }
    if (!state->is_known) {
        return;
    }
    struct producers *producers = &state->producers;
    struct conditions *conditions = &state->conditions;
    ASSERT(offset >= conditions->committed);
    ASSERT(producers->committed == conditions->committed);
    producers_commit(producers, offset);
    conditions_commit(conditions, offset);
    tier_commit(&state->tier, offset);
    if (producers->undo_count == 0 && producers->undo_count_max > STATE_UNDOS_KEPT) {
        io_free(state->io, producers->undos);
        producers_move_undos(producers, nullptr, 0);
    }
    if (conditions->undo_count == 0 && conditions->undo_count_max > STATE_UNDOS_KEPT) {
        io_free(state->io, conditions->undos);
        conditions_move_undos(conditions, nullptr, 0);
    }
}

const struct tier_mark *partition_state_newest_mark(const struct partition_state *state)
{
    return state->tier.pending_end > 0 ? &state->tier.pending : &state->tier.committed;
}

bool partition_state_equal(const struct partition_state *left, const struct partition_state *right)
{
    ASSERT(left->is_known);
    ASSERT(right->is_known);

    return producers_equal(&left->producers, &right->producers) &&
           memcmp(partition_state_newest_mark(left), partition_state_newest_mark(right),
                  sizeof(struct tier_mark)) == 0 &&
           left->conditions.offset_end == right->conditions.offset_end &&
           left->conditions.last_data_offset == right->conditions.last_data_offset &&
           left->conditions.internal_count == right->conditions.internal_count &&
           left->conditions.token == right->conditions.token;
}
