/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partition/state/producers.c against a model that keeps the whole log in an array and
 * replays it from the start for every query. The model has no hash table and no undo records.
 */
#include <stdlib.h>

#include "base/prng.h"
#include "lib/case.h"
#include "partition/state/producers.h"

enum { ROWS = 4, IDS = 7, UNDOS = 12, HISTORY_MAX = 160, EXPIRY_MS = 40, STATE_BYTES_MAX = 2304 };

/* One batch of the log: a producer's batch or a clock record. */
struct step {
    struct batch_sequence batch;
    int64_t stamp_ms; /* -1 for a producer's batch. */
};

struct history {
    struct step steps[HISTORY_MAX];
    int count;
    int64_t offset_end;
    int64_t committed;
};

struct fixture {
    struct producer_row rows[ROWS];
    int32_t heads[ROWS];
    struct producer_undo undos[UNDOS];
    struct producers producers;
};

static void fixture_init(struct fixture *fixture, uint32_t undos, int64_t expiry_ms)
{
    struct producers_options options = {.rows = fixture->rows,
                                        .row_count = ROWS,
                                        .heads = fixture->heads,
                                        .undos = fixture->undos,
                                        .undo_count = undos,
                                        .expiry_ms = expiry_ms};
    producers_init(&fixture->producers, &options, 0);
}

/* -- The model -- */

/* The model's state of one producer. */
struct known {
    bool has_row;
    bool is_expired;
    int16_t epoch;
    int64_t stamp_ms;
    int newest;                             /* Index of its last step. */
    int count;                              /* Number of remembered batches. */
    int steps[PRODUCER_BATCHES_REMEMBERED]; /* Oldest first. */
};

struct model {
    struct known known[IDS];
    int64_t lost_id;
    int64_t lost_end;
    int64_t stamp_ms;
    int64_t stamp_end;
};

static int32_t model_next(const struct batch_sequence *batch)
{
    int64_t next = (int64_t)batch->sequence_first + batch->sequence_count;
    return (int32_t)(next > INT32_MAX ? next - INT32_MAX - 1 : next);
}

/* Return the producer to evict, or -1 if there is an empty row and no producer has expired. */
static int model_idle(const struct model *model)
{
    int count = 0;
    int idle = -1;
    for (int id = 0; id < IDS; id++) {
        if (model->known[id].has_row) {
            count++;
            idle = idle < 0 || model->known[id].newest < model->known[idle].newest ? id : idle;
        }
    }
    bool is_over = idle >= 0 && model->known[idle].is_expired;
    return count < ROWS && !is_over ? -1 : idle;
}

/* Evict the producer @idle, unless it is -1. */
static void model_evict(struct model *model, const struct history *history, int idle)
{
    if (idle < 0) {
        return;
    }
    struct known *known = &model->known[idle];
    known->has_row = false;
    if (known->is_expired) {
        return;
    }
    model->lost_id = idle > model->lost_id ? idle : model->lost_id;
    int64_t offset_end = history->steps[known->newest].batch.offset_end;
    model->lost_end = offset_end > model->lost_end ? offset_end : model->lost_end;
}

static void model_batch(struct model *model, const struct history *history, int index)
{
    const struct batch_sequence *batch = &history->steps[index].batch;
    struct known *known = &model->known[batch->id];
    if (!known->has_row) {
        int idle = model_idle(model);
        model_evict(model, history, idle);
        known->count = 0;
    } else if (known->is_expired || known->epoch != batch->epoch ||
               model_next(&history->steps[known->newest].batch) != batch->sequence_first) {
        known->count = 0;
    }
    if (known->count == PRODUCER_BATCHES_REMEMBERED) {
        memmove(known->steps, known->steps + 1, sizeof known->steps - sizeof known->steps[0]);
        known->count--;
    }
    known->steps[known->count++] = index;
    known->newest = index;
    known->has_row = true;
    known->is_expired = false;
    known->epoch = batch->epoch;
    known->stamp_ms = model->stamp_ms;
}

static void model_stamp(struct model *model, const struct step *step, int64_t expiry_ms)
{
    if (step->stamp_ms <= model->stamp_ms) {
        return;
    }
    model->stamp_ms = step->stamp_ms;
    model->stamp_end = step->batch.offset_end;
    for (int id = 0; id < IDS && expiry_ms > 0; id++) {
        struct known *known = &model->known[id];
        known->is_expired = known->stamp_ms >= 0 && model->stamp_ms - known->stamp_ms > expiry_ms;
    }
}

static void model_replay(struct model *model, const struct history *history, int64_t expiry_ms)
{
    *model = (struct model){.lost_id = -1, .stamp_ms = -1};
    for (int index = 0; index < history->count; index++) {
        if (history->steps[index].stamp_ms < 0) {
            model_batch(model, history, index);
        } else {
            model_stamp(model, &history->steps[index], expiry_ms);
        }
    }
}

/* Return the expected result for an unknown or expired producer. */
static struct producer_response model_unknown(const struct model *model,
                                              const struct history *history,
                                              const struct batch_sequence *batch)
{
    struct producer_response response = {.result = PRODUCER_ACCEPTED};
    bool is_resumed = batch->resume_position > 0;
    if (batch->is_strict &&
        ((batch->id <= model->lost_id && batch->resume_position < model->lost_end) ||
         (batch->sequence_first != 0 && !is_resumed))) {
        response.result = PRODUCER_UNKNOWN;
        return response;
    }
    int idle = model_idle(model);
    if (model->known[batch->id].has_row || idle < 0 || model->known[idle].is_expired) {
        return response;
    }
    int newest = model->known[idle].newest;
    bool is_full = history->steps[newest].batch.offset_end > history->committed;
    response.result = is_full ? PRODUCER_FULL : PRODUCER_ACCEPTED;
    return response;
}

/* Return the expected result for a producer in its current epoch. */
static struct producer_response model_known(const struct known *known,
                                            const struct history *history,
                                            const struct batch_sequence *batch)
{
    for (int index = 0; index < known->count; index++) {
        const struct batch_sequence *had = &history->steps[known->steps[index]].batch;
        if (had->sequence_first == batch->sequence_first &&
            had->sequence_count == batch->sequence_count) {
            return (struct producer_response){.result = PRODUCER_DUPLICATE,
                                              .entry = {.offset_first = had->offset_first,
                                                        .offset_end = had->offset_end,
                                                        .refusal = had->refusal},
                                              .offset_end = had->offset_end};
        }
    }
    const struct batch_sequence *newest = &history->steps[known->newest].batch;
    int64_t ahead = (int64_t)batch->sequence_first - model_next(newest);
    if (ahead == 0) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    ahead += ahead < 0 ? (int64_t)INT32_MAX + 1 : 0;
    return (struct producer_response){.result = ahead > INT32_MAX / 2 ? PRODUCER_OLD : PRODUCER_GAP,
                                      .offset_end = newest->offset_end};
}

static struct producer_response model_check(const struct model *model,
                                            const struct history *history,
                                            const struct batch_sequence *batch)
{
    const struct known *known = &model->known[batch->id];
    if (!known->has_row || (known->is_expired && !batch->is_strict)) {
        return model_unknown(model, history, batch);
    }
    if (batch->epoch == known->epoch) {
        return model_known(known, history, batch);
    }
    if (batch->epoch > known->epoch && batch->sequence_first == 0) {
        return (struct producer_response){.result = PRODUCER_ACCEPTED};
    }
    return (struct producer_response){.result = batch->epoch < known->epoch ? PRODUCER_FENCED
                                                                            : PRODUCER_GAP,
                                      .offset_end = history->steps[known->newest].batch.offset_end};
}

/* -- Randomized test -- */

static void check_response(struct producer_response found, struct producer_response wanted)
{
    CHECK_INT(found.result, wanted.result);
    CHECK_INT(found.offset_end, wanted.offset_end);
    CHECK_INT(found.entry.offset_first, wanted.entry.offset_first);
    CHECK_INT(found.entry.offset_end, wanted.entry.offset_end);
    CHECK_INT(found.entry.refusal, wanted.entry.refusal);
}

static void check_both(const struct producers *producers,
                       const struct model *model,
                       const struct history *history,
                       const struct batch_sequence *batch)
{
    struct batch_sequence asked = *batch;
    int64_t variant = (history->count + batch->id + batch->sequence_first) % 4;
    asked.is_strict = variant > 0;
    asked.resume_position = variant < 2 ? 0 : model->lost_end + variant - 3;
    check_response(producers_check(producers, &asked), model_check(model, history, &asked));
}

/* Compare both for producer @id, around its last sequence number and epoch. */
static void check_around(const struct producers *producers,
                         const struct model *model,
                         const struct history *history,
                         int id)
{
    const struct known *known = &model->known[id];
    int32_t next = known->has_row ? model_next(&history->steps[known->newest].batch) : 0;
    struct batch_sequence batch = {.id = id, .sequence_count = 1};
    for (int delta = -2; delta <= 2; delta++) {
        batch.sequence_first = (int32_t)(((uint32_t)next + (uint32_t)delta) & INT32_MAX);
        for (int change = known->epoch > 0 ? -1 : 0; change <= 1; change++) {
            batch.epoch = (int16_t)(known->epoch + change);
            check_both(producers, model, history, &batch);
        }
    }
}

/* Compare both for every producer and every batch sent. */
static void check_equal(const struct producers *producers, const struct history *history)
{
    struct model model;
    model_replay(&model, history, producers->expiry_ms);
    for (int id = 0; id < IDS; id++) {
        check_around(producers, &model, history, id);
    }
    for (int index = 0; index < history->count; index++) {
        if (history->steps[index].stamp_ms < 0) {
            check_both(producers, &model, history, &history->steps[index].batch);
        }
    }
}

static void apply_step(struct producers *producers, const struct step *step)
{
    if (step->stamp_ms < 0) {
        producers_append(producers, &step->batch);
    } else {
        producers_apply_clock(producers, step->stamp_ms, step->batch.offset_end);
    }
}

static void replay_history(struct producers *producers, const struct history *history)
{
    producers_reset(producers, 0);
    for (int index = 0; index < history->count; index++) {
        apply_step(producers, &history->steps[index]);
    }
}

static void history_truncate(struct history *history, int64_t offset_end)
{
    while (history->count > 0 && history->steps[history->count - 1].batch.offset_end > offset_end) {
        history->count--;
    }
    history->offset_end = offset_end;
}

/* Return a random batch: usually its producer's next, sometimes a duplicate or out of order. */
static struct batch_sequence draw_batch(struct prng *prng, const struct history *history)
{
    struct batch_sequence batch = {.id = (int64_t)prng_below(prng, IDS),
                                   .sequence_count = 1 + (int32_t)prng_below(prng, 3),
                                   .refusal = (uint8_t)prng_below(prng, 3)};
    for (int index = history->count; index > 0; index--) {
        const struct step *step = &history->steps[index - 1];
        if (step->stamp_ms >= 0 || step->batch.id != batch.id) {
            continue;
        }
        if (prng_chance(prng, 1, 8)) {
            return step->batch;
        }
        batch.epoch = step->batch.epoch;
        batch.sequence_first = model_next(&step->batch);
        if (prng_chance(prng, 1, 12)) {
            batch.epoch++;
            batch.sequence_first = 0;
        }
        return batch;
    }
    batch.sequence_first = prng_chance(prng, 1, 2) ? 0 : INT32_MAX - (int32_t)prng_below(prng, 20);
    return batch;
}

static void walk_append(struct prng *prng, struct producers *producers, struct history *history)
{
    struct step step = {.batch = draw_batch(prng, history), .stamp_ms = -1};
    struct model model;
    model_replay(&model, history, producers->expiry_ms);
    if (prng_chance(prng, 1, 10)) {
        step.stamp_ms = (model.stamp_ms < 0 ? 0 : model.stamp_ms) + prng_between(prng, -3, 20);
        step.stamp_ms = step.stamp_ms < 0 ? 0 : step.stamp_ms;
    } else {
        struct producer_response response = producers_check(producers, &step.batch);
        check_response(response, model_check(&model, history, &step.batch));
        /* Occasionally apply a rejected batch, since a follower applies whatever its leader
         * wrote. */
        if (response.result != PRODUCER_ACCEPTED && !prng_chance(prng, 1, 30)) {
            return;
        }
    }
    step.batch.offset_first = history->offset_end + (int64_t)prng_below(prng, 3);
    step.batch.offset_end = step.batch.offset_first + step.batch.sequence_count;
    history->offset_end = step.batch.offset_end;
    history->steps[history->count++] = step;
    apply_step(producers, &step);
}

/* Two sets of arrays, used alternately. */
static struct {
    struct producer_row rows[2][ROWS];
    int32_t heads[2][ROWS];
    struct producer_undo undos[2][UNDOS];
} pool;

/* Move to arrays with space for one more producer, up to ROWS, and one more undo record. */
static void walk_grow(struct producers *producers)
{
    int turn = producers->rows == pool.rows[0];
    if (producers->row_count < ROWS && producers_wants_row(producers, IDS)) {
        producers_move_rows(producers, pool.rows[turn], pool.heads[turn], producers->row_count + 1);
    }
    turn = producers->undos == pool.undos[0];
    uint32_t wanted = producers->undo_count + 1 < UNDOS ? producers->undo_count + 1 : UNDOS;
    producers_move_undos(producers, pool.undos[turn], wanted);
}

static void check_round_trip(struct producers *producers, const struct history *history)
{
    uint8_t data[STATE_BYTES_MAX];
    size_t count = producers_encoded_bytes(producers);
    CHECK(count <= sizeof data);
    producers_encode(producers, (struct bytes_mut){data, count});

    struct fixture *other = calloc(1, sizeof *other);
    CHECK(other);
    fixture_init(other, UNDOS, producers->expiry_ms);
    producers_commit(&other->producers, history->committed);
    CHECK_INT(producers_encoded_rows((struct bytes){data, count}), data[4]);
    CHECK_INT(producers_decode(&other->producers, (struct bytes){data, count}), PYR_OK);
    CHECK(producers_equal(&other->producers, producers));
    check_equal(&other->producers, history);
    CHECK_INT(producers_encoded_bytes(&other->producers), count);
    free(other);
}

/* Check that a copy can be truncated to the commit offset without affecting the original. */
static void check_copy_truncation(struct producers *producers, const struct history *history)
{
    struct producer_row rows[ROWS];
    int32_t heads[ROWS];
    struct producers copy;
    struct fixture *other = calloc(1, sizeof *other);
    struct history *committed = calloc(1, sizeof *committed);
    CHECK(other && committed);
    producers_copy(producers, rows, heads, &copy);
    if (producers_truncate(&copy, history->committed)) {
        *committed = *history;
        history_truncate(committed, history->committed);
        fixture_init(other, UNDOS, producers->expiry_ms);
        replay_history(&other->producers, committed);
        CHECK(producers_equal(&copy, &other->producers));
    }
    free(committed);
    free(other);
}

static void walk_truncate(struct prng *prng, struct producers *producers, struct history *history)
{
    history_truncate(history, prng_between(prng, history->committed, history->offset_end));
    if (producers_truncate(producers, history->offset_end)) {
        return;
    }
    /* Only a too-short undo ring or a decoded state requires a rebuild. */
    CHECK(history->offset_end < producers->undo_start);
    replay_history(producers, history);
}

/* Check that the state equals that of a full replay. */
static void check_plain(const struct producers *producers, const struct history *history)
{
    struct fixture *plain = calloc(1, sizeof *plain);
    CHECK(plain);
    fixture_init(plain, UNDOS, producers->expiry_ms);
    replay_history(&plain->producers, history);
    CHECK(producers_equal(producers, &plain->producers));
    CHECK(producers_equal(&plain->producers, producers));
    free(plain);
}

/* If @undos is 0, the arrays start empty and grow on demand. */
static void walk(uint64_t seed, uint32_t undos, int64_t expiry_ms)
{
    struct prng prng = prng_of(case_seed(seed), 1);
    struct fixture *fixture = calloc(1, sizeof *fixture);
    struct history *history = calloc(1, sizeof *history);
    CHECK(fixture && history);
    struct producers *producers = &fixture->producers;
    fixture_init(fixture, undos, expiry_ms);
    producers->row_count = undos > 0 ? ROWS : 0;
    while (history->count < HISTORY_MAX - 1) {
        if (undos == 0) {
            walk_grow(producers);
        }
        uint64_t draw = prng_below(&prng, 100);
        if (draw < 80) {
            walk_append(&prng, producers, history);
        } else if (draw < 90) {
            history->committed = prng_between(&prng, history->committed, history->offset_end);
            producers_commit(producers, history->committed);
        } else if (draw < 96) {
            walk_truncate(&prng, producers, history);
        } else if (draw < 98) {
            replay_history(producers, history);
        } else {
            check_round_trip(producers, history);
            check_copy_truncation(producers, history);
        }
        if (undos == 0) {
            walk_grow(producers);
        }
        check_equal(producers, history);
        check_plain(producers, history);
    }
    free(history);
    free(fixture);
}

/* PRD-1, PRD-2, PRD-3, PRD-5: the state agrees with the model after every append, truncation and
 * rebuild. */
TEST(producers, match_the_model)
{
    for (uint64_t seed = 1; seed <= case_scale(60); seed++) {
        walk(seed, UNDOS, seed % 2 == 0 ? EXPIRY_MS : 0);
        walk(seed, 1 + (uint32_t)(seed % 5), EXPIRY_MS);
        walk(seed, 0, EXPIRY_MS);
    }
}

/* -- Specific cases -- */

static struct batch_sequence batch_of(int64_t id, int16_t epoch, int32_t sequence, int32_t count)
{
    return (struct batch_sequence){.id = id,
                                   .epoch = epoch,
                                   .sequence_first = sequence,
                                   .sequence_count = count};
}

static void append(struct producers *producers, struct batch_sequence batch)
{
    batch.offset_first = producers->offset_end;
    batch.offset_end = batch.offset_first + batch.sequence_count;
    producers_append(producers, &batch);
}

static enum producer_result verdict_of(const struct producers *producers,
                                       struct batch_sequence batch)
{
    return producers_check(producers, &batch).result;
}

/* A new producer takes an expired row before an empty one, so the state does not depend on the
 * table size. */
TEST(producers, do_not_depend_on_table_capacity)
{
    static struct fixture small;
    static struct fixture large;
    fixture_init(&small, UNDOS, EXPIRY_MS);
    fixture_init(&large, UNDOS, EXPIRY_MS);
    small.producers.row_count = 2;
    struct producers *both[] = {&small.producers, &large.producers};
    for (size_t index = 0; index < 2; index++) {
        producers_apply_clock(both[index], 1, 1);
        append(both[index], batch_of(1, 0, 0, 1));
        append(both[index], batch_of(2, 0, 0, 1));
        producers_apply_clock(both[index], 2 + EXPIRY_MS, both[index]->offset_end + 1);
        CHECK(!producers_wants_row(both[index], 3));
        append(both[index], batch_of(3, 0, 0, 1));
    }
    CHECK(producers_equal(both[0], both[1]));
}

struct row {
    int16_t epoch;
    int32_t sequence;
    int32_t count;
    enum producer_result verdict;
};

/* The results after sequences 10..14 and 15..16 in epoch 3. */
TEST(producers, validate_sequences_and_epochs)
{
    static const struct row rows_wanted[] = {
        {3, 17, 1, PRODUCER_ACCEPTED},  {3, 17, 99, PRODUCER_ACCEPTED},
        {3, 10, 5, PRODUCER_DUPLICATE}, {3, 15, 2, PRODUCER_DUPLICATE},
        {3, 15, 1, PRODUCER_OLD},       {3, 16, 1, PRODUCER_OLD},
        {3, 10, 7, PRODUCER_OLD},       {3, 0, 1, PRODUCER_OLD},
        {3, 18, 1, PRODUCER_GAP},       {2, 17, 1, PRODUCER_FENCED},
        {2, 10, 5, PRODUCER_FENCED},    {2, 0, 1, PRODUCER_FENCED},
        {4, 0, 1, PRODUCER_ACCEPTED},   {4, 1, 1, PRODUCER_GAP},
        {4, 17, 1, PRODUCER_GAP},       {9, 0, 1, PRODUCER_ACCEPTED},
    };
    struct fixture fixture;
    fixture_init(&fixture, UNDOS, 0);
    append(&fixture.producers, batch_of(7, 3, 10, 5));
    append(&fixture.producers, batch_of(7, 3, 15, 2));
    for (size_t index = 0; index < sizeof rows_wanted / sizeof rows_wanted[0]; index++) {
        const struct row *row = &rows_wanted[index];
        CHECK_INT(
            verdict_of(&fixture.producers, batch_of(7, row->epoch, row->sequence, row->count)),
            row->verdict);
    }
    CHECK_INT(verdict_of(&fixture.producers, batch_of(8, 0, 12345, 1)), PRODUCER_ACCEPTED);
}

/* INT32_MAX is followed by 0, even within a batch. */
TEST(producers, wrap_where_kafka_wraps)
{
    struct fixture fixture;
    fixture_init(&fixture, UNDOS, 0);
    append(&fixture.producers, batch_of(1, 0, INT32_MAX - 1, 2));
    CHECK_INT(verdict_of(&fixture.producers, batch_of(1, 0, 0, 1)), PRODUCER_ACCEPTED);
    CHECK_INT(verdict_of(&fixture.producers, batch_of(1, 0, 1, 1)), PRODUCER_GAP);
    append(&fixture.producers, batch_of(2, 0, INT32_MAX, 3));
    CHECK_INT(verdict_of(&fixture.producers, batch_of(2, 0, 2, 1)), PRODUCER_ACCEPTED);
    CHECK_INT(verdict_of(&fixture.producers, batch_of(2, 0, INT32_MAX, 3)), PRODUCER_DUPLICATE);
}

/* A client may have 16 batches in flight and retry all of them (PRD-1). */
TEST(producers, remember_sixteen_batches)
{
    struct fixture fixture;
    fixture_init(&fixture, UNDOS, 0);
    for (int32_t sequence = 0; sequence <= PRODUCER_BATCHES_REMEMBERED; sequence++) {
        append(&fixture.producers, batch_of(1, 0, sequence, 1));
    }
    CHECK_INT(verdict_of(&fixture.producers, batch_of(1, 0, 0, 1)), PRODUCER_OLD);
    for (int32_t sequence = 1; sequence <= PRODUCER_BATCHES_REMEMBERED; sequence++) {
        struct batch_sequence batch = batch_of(1, 0, sequence, 1);
        struct producer_response response = producers_check(&fixture.producers, &batch);
        CHECK_INT(response.result, PRODUCER_DUPLICATE);
        CHECK_INT(response.entry.offset_first, sequence);
    }
}

/* PRD-4: a duplicate or a refusal is answered only once the batch that it depends on is
 * committed. */
TEST(producers, delay_responses_until_commit)
{
    struct fixture fixture;
    fixture_init(&fixture, UNDOS, 0);
    struct producers *producers = &fixture.producers;
    append(producers, batch_of(1, 0, 0, 5));
    append(producers, batch_of(1, 0, 5, 5));
    struct batch_sequence first = batch_of(1, 0, 0, 5);
    struct batch_sequence gap = batch_of(1, 0, 11, 1);
    struct producer_response repeat = producers_check(producers, &first);
    struct producer_response refused = producers_check(producers, &gap);
    CHECK_INT(repeat.offset_end, 5);
    CHECK_INT(refused.offset_end, 10);
}

static struct batch_sequence strict(struct batch_sequence batch, int64_t resume_position)
{
    batch.is_strict = true;
    batch.resume_position = resume_position;
    return batch;
}

/* PRD-5: the least recently used producer is evicted once its batches are committed. */
TEST(producers, do_not_repeat_a_strict_batch_after_eviction)
{
    struct fixture fixture;
    fixture_init(&fixture, UNDOS, 0);
    struct producers *producers = &fixture.producers;
    for (int64_t id = 1; id <= ROWS; id++) {
        append(producers, batch_of(id, 2, 0, 1));
    }
    CHECK_INT(verdict_of(producers, batch_of(9, 0, 0, 1)), PRODUCER_FULL);
    producers_commit(producers, 1);
    CHECK_INT(verdict_of(producers, batch_of(9, 0, 0, 1)), PRODUCER_ACCEPTED);
    append(producers, batch_of(9, 0, 0, 1));
    producers_commit(producers, producers->offset_end);
    CHECK_INT(verdict_of(producers, batch_of(1, 2, 1, 1)), PRODUCER_ACCEPTED);
    CHECK_INT(verdict_of(producers, strict(batch_of(1, 2, 0, 1), 0)), PRODUCER_UNKNOWN);
    CHECK_INT(verdict_of(producers, strict(batch_of(10, 0, 0, 1), 0)), PRODUCER_ACCEPTED);

    /* The producer resumes, and is evicted again before it can retry that batch. */
    const struct batch_sequence resumed = strict(batch_of(1, 2, 1, 1), producers->committed);
    CHECK_INT(verdict_of(producers, resumed), PRODUCER_ACCEPTED);
    append(producers, resumed);
    for (int64_t id = 20; id < 20 + ROWS; id++) {
        CHECK_INT(verdict_of(producers, resumed), PRODUCER_DUPLICATE);
        append(producers, batch_of(id, 0, 0, 1));
    }
    CHECK_INT(verdict_of(producers, resumed), PRODUCER_UNKNOWN);
}

/* PRD-6: if a producer's second batch were accepted as its first, the retried first batch would be
 * reported as old and be lost. */
TEST(producers, start_at_sequence_zero_only_if_strict)
{
    struct fixture fixture;
    fixture_init(&fixture, UNDOS, 0);
    CHECK_INT(verdict_of(&fixture.producers, batch_of(1, 0, 2, 1)), PRODUCER_ACCEPTED);
    CHECK_INT(verdict_of(&fixture.producers, strict(batch_of(1, 0, 2, 1), 0)), PRODUCER_UNKNOWN);
    CHECK_INT(verdict_of(&fixture.producers, strict(batch_of(1, 0, 0, 2), 0)), PRODUCER_ACCEPTED);
    append(&fixture.producers, batch_of(1, 0, 0, 2));
    CHECK_INT(verdict_of(&fixture.producers, batch_of(1, 0, 2, 1)), PRODUCER_ACCEPTED);
}

/* Truncating the clock record also undoes the expiry. */
TEST(producers, expire_by_the_clock_of_the_log)
{
    struct fixture fixture;
    fixture_init(&fixture, UNDOS, EXPIRY_MS);
    struct producers *producers = &fixture.producers;
    producers_apply_clock(producers, 1000, 1);
    append(producers, batch_of(1, 5, 0, 1));
    producers_apply_clock(producers, 1000 + EXPIRY_MS, 3);
    CHECK_INT(verdict_of(producers, batch_of(1, 5, 7, 1)), PRODUCER_GAP);
    producers_apply_clock(producers, 1001 + EXPIRY_MS, 4);
    CHECK_INT(verdict_of(producers, batch_of(1, 0, 7, 1)), PRODUCER_ACCEPTED);
    CHECK(producers_truncate(producers, 3));
    CHECK_INT(verdict_of(producers, batch_of(1, 0, 7, 1)), PRODUCER_FENCED);
}

/* A damaged encoding is either rejected or re-encodes to the same bytes. */
TEST(producers, reject_damaged_encodings)
{
    struct fixture fixture;
    fixture_init(&fixture, UNDOS, EXPIRY_MS);
    producers_apply_clock(&fixture.producers, 1000, 1);
    for (int64_t id = 1; id <= ROWS + 1; id++) {
        append(&fixture.producers, batch_of(id, 1, 0, 2));
        append(&fixture.producers, batch_of(id, 1, 2, 1));
    }
    uint8_t data[STATE_BYTES_MAX];
    uint8_t *again = malloc(STATE_BYTES_MAX);
    CHECK(again);
    size_t count = producers_encoded_bytes(&fixture.producers);
    producers_encode(&fixture.producers, (struct bytes_mut){data, count});
    struct fixture *other = calloc(1, sizeof *other);
    CHECK(other);
    fixture_init(other, UNDOS, EXPIRY_MS);
    for (size_t bytes = 0; bytes < count; bytes++) {
        CHECK_INT(producers_decode(&other->producers, (struct bytes){data, bytes}),
                  PYR_ERR_CORRUPT);
    }
    for (size_t bit = 0; bit < count * 8; bit++) {
        data[bit / 8] ^= (uint8_t)(1U << (bit % 8));
        if (producers_decode(&other->producers, (struct bytes){data, count}) == PYR_OK) {
            CHECK_INT(producers_encoded_bytes(&other->producers), count);
            producers_encode(&other->producers, (struct bytes_mut){again, count});
            CHECK_BYTES(again, data, count);
        }
        data[bit / 8] ^= (uint8_t)(1U << (bit % 8));
    }
    data[0] = 3;
    CHECK_INT(producers_decode(&other->producers, (struct bytes){data, count}), PYR_ERR_VERSION);
    data[0] = 1;
    data[4] = ROWS + 1;
    CHECK_INT(producers_decode(&other->producers, (struct bytes){data, count}), PYR_ERR_TOO_LARGE);
    free(again);
    free(other);
}

/* Covers duplicate producers, overlapping batches and sequence gaps. */
TEST(producers, reject_inconsistent_encodings)
{
    enum { ENTRY = 56 + 24 + 40, ROW = ENTRY + 40 };

    static const struct {
        size_t position;
        uint8_t byte;
    } changes[] = {{ROW, 1}, {ENTRY, 1}, {ENTRY + 16, 3}};
    struct fixture fixture;
    fixture_init(&fixture, UNDOS, 0);
    for (int64_t id = 1; id <= 2; id++) {
        append(&fixture.producers, batch_of(id, 1, 0, 2));
        append(&fixture.producers, batch_of(id, 1, 2, 1));
    }
    for (size_t index = 0; index < sizeof changes / sizeof changes[0]; index++) {
        uint8_t data[512];
        size_t count = producers_encoded_bytes(&fixture.producers);
        CHECK_INT(count, ROW + ROW - 56);
        producers_encode(&fixture.producers, (struct bytes_mut){data, count});
        CHECK(data[changes[index].position] != changes[index].byte);
        data[changes[index].position] = changes[index].byte;
        struct fixture *other = calloc(1, sizeof *other);
        CHECK(other);
        fixture_init(other, UNDOS, 0);
        CHECK_INT(producers_decode(&other->producers, (struct bytes){data, count}),
                  PYR_ERR_CORRUPT);
        free(other);
    }
}
