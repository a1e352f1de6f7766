/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/state/conditions.h"

#include "base/mutant.h"

void conditions_init(struct conditions *conditions,
                     struct condition_undo *undos,
                     uint32_t undo_count,
                     int64_t offset_start)
{
    ASSERT(undos || undo_count == 0);
    ASSERT(offset_start >= 0);
    *conditions = (struct conditions){.undos = undos,
                                      .undo_count_max = undo_count,
                                      .undo_start = offset_start,
                                      .offset_end = offset_start,
                                      .committed = offset_start,
                                      .last_data_offset = offset_start,
                                      .token = CONDITION_NONE,
                                      .start = offset_start};
}

void conditions_move_undos(struct conditions *conditions,
                           struct condition_undo *undos,
                           uint32_t undo_count)
{
    ASSERT(undo_count >= conditions->undo_count);
    ASSERT(undos != conditions->undos || undo_count == 0);

    for (uint32_t index = 0; index < conditions->undo_count; index++) {
        undos[index] =
            conditions->undos[(conditions->undo_first + index) % conditions->undo_count_max];
    }
    conditions->undos = undos;
    conditions->undo_count_max = undo_count;
    conditions->undo_first = 0;
}

static enum condition_reason reason_of(const struct conditions *conditions,
                                       const struct condition_request *request)
{
    ASSERT(conditions->last_data_offset <= conditions->offset_end);
    ASSERT(request->token >= CONDITION_NONE);

    if (request->token != CONDITION_NONE && request->token < conditions->token) {
        return CONDITION_TOKEN;
    }
    if (request->expected_end == CONDITION_NONE) {
        return CONDITION_HOLDS;
    }
    bool holds = request->expected_end >= conditions->last_data_offset &&
                 request->expected_end <= conditions->offset_end;
    return holds ? CONDITION_HOLDS : CONDITION_END;
}

struct condition_response conditions_validate(const struct conditions *conditions,
                                              const struct producers *producers,
                                              const struct batch_sequence *batch,
                                              const struct condition_request *request)
{
    ASSERT(batch->id >= PRODUCER_NO_ID);
    ASSERT(producers->header.offset_end <= conditions->offset_end);

    struct condition_response response = {.action = CONDITION_APPEND};
    if (batch->id != PRODUCER_NO_ID) {
        response.producer = producers_check(producers, batch);
        if (response.producer.result != PRODUCER_ACCEPTED) { /* CND-1 */
            response.action = CONDITION_RESPONSE;
            response.reason = (enum condition_reason)response.producer.entry.refusal;
            return response;
        }
    }
    response.reason = reason_of(conditions, request);
    if (response.reason == CONDITION_HOLDS) {
        return response;
    }
    if (batch->id != PRODUCER_NO_ID) {
        response.action = CONDITION_REFUSE; /* CND-2 */
        return response;
    }
    response.action = CONDITION_RESPONSE;
    response.producer.offset_end = conditions->offset_end;
    return response;
}

static void drop_oldest_condition_undo(struct conditions *conditions)
{
    conditions->undo_start = conditions->undos[conditions->undo_first].offset_end;
    conditions->undo_first = (conditions->undo_first + 1) % conditions->undo_count_max;
    conditions->undo_count--;
}

void conditions_append(struct conditions *conditions, const struct condition_batch *batch)
{
    int64_t offset_end = batch->offset_end;
    ASSERT(offset_end > conditions->offset_end);
    ASSERT(batch->is_internal || batch->token == CONDITION_NONE);
    ASSERT(batch->is_internal || batch->start == CONDITION_NONE);

    if (offset_end <= conditions->committed) {
        conditions->undo_start = offset_end;
    } else {
        ASSERT(conditions->undo_count_max > 0);
        if (conditions->undo_count == conditions->undo_count_max) {
            drop_oldest_condition_undo(conditions);
        }
        uint32_t place =
            (conditions->undo_first + conditions->undo_count) % conditions->undo_count_max;
        conditions->undos[place] =
            (struct condition_undo){.offset_end = offset_end,
                                    .before = conditions->offset_end,
                                    .last_data_offset = conditions->last_data_offset,
                                    .token = conditions->token,
                                    .start = conditions->start,
                                    .record_start = conditions->record_start,
                                    .internal_count = conditions->internal_count};
        conditions->undo_count++;
    }
    if (batch->is_internal) {
        conditions->internal_count += offset_end - conditions->offset_end;
    } else {
        conditions->last_data_offset = offset_end;
    }
    conditions->offset_end = offset_end;
    conditions->token = MAX(batch->token, conditions->token);
    conditions->start = MAX(batch->start, conditions->start);
    conditions->record_start = record_offset_max(batch->record_start, conditions->record_start);
}

int64_t conditions_start(const struct conditions *conditions)
{
    ASSERT(conditions->committed >= 0);

    if (conditions->undo_start > conditions->committed) {
        return 0;
    }
    /* The oldest undo record holds the log start offset from before the first uncommitted batch. */
    return conditions->undo_count > 0 ? conditions->undos[conditions->undo_first].start
                                      : conditions->start;
}

struct record_offset conditions_record_start(const struct conditions *conditions)
{
    if (conditions->undo_start > conditions->committed) {
        return (struct record_offset){0};
    }
    return conditions->undo_count > 0 ? conditions->undos[conditions->undo_first].record_start
                                      : conditions->record_start;
}

void conditions_commit(struct conditions *conditions, int64_t offset_end)
{
    ASSERT(offset_end >= conditions->committed);
    ASSERT(conditions->undo_count <= conditions->undo_count_max);

    conditions->committed = offset_end;
    while (conditions->undo_count > 0 && !MUTANT(undo_kept) &&
           conditions->undos[conditions->undo_first].offset_end <= offset_end) {
        drop_oldest_condition_undo(conditions);
    }
}

bool conditions_truncate(struct conditions *conditions, int64_t offset_end)
{
    ASSERT(offset_end >= conditions->committed);

    if (offset_end < conditions->undo_start) {
        return false;
    }
    while (conditions->offset_end > offset_end) { /* CND-3 */
        ASSERT(conditions->undo_count > 0);
        uint32_t newest =
            (conditions->undo_first + conditions->undo_count - 1) % conditions->undo_count_max;
        const struct condition_undo *undo = &conditions->undos[newest];
        conditions->offset_end = undo->before;
        conditions->last_data_offset = undo->last_data_offset;
        conditions->token = undo->token;
        conditions->start = undo->start;
        conditions->record_start = undo->record_start;
        conditions->internal_count = undo->internal_count;
        conditions->undo_count--;
    }
    return true;
}
