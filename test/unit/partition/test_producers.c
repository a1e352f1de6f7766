/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partition/state/producers.c against a model that keeps the whole log in an array and
 * replays it from the start for every query. The model has no hash table and no undo records.
 *
 * Also covers partition/state/producer_table.c and partition/state/producers_format.c.
 */
#include <stdlib.h>

#include "base/prng.h"
#include "io/budget.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "partition/state/producers.h"

enum { IDS = 7, ACCOUNTS = 3, UNDOS = 12, HISTORY_MAX = 160, STATE_BYTES_MAX = 8192 };

enum { ANN = 100, BOB = 200, HOUR_MS = 3600000 };

/* One batch of the log. */
struct step {
    enum { STEP_BATCH, STEP_CLOCK, STEP_ACCOUNT, STEP_EXPIRY } kind;
    struct batch_sequence batch; /* A control batch has only offsets. */
    int64_t time_ms;
    uint64_t account;
};

struct history {
    struct step steps[HISTORY_MAX];
    int count;
    int64_t offset_end;
    int64_t committed;
};

struct fixture {
    struct producer_undo undos[UNDOS];
    struct producers producers;
};

static struct io *io;

/* The state under test, and one to compare it with. */
static struct fixture fixtures[2];

static struct producers *fixture_init(size_t index, uint32_t undos)
{
    struct producers *producers = &fixtures[index].producers;
    producers_reset(producers, 0);
    producers_init(producers, io, case_seed(index), 0);
    producers_move_undos(producers, fixtures[index].undos, undos);
    return producers;
}

static struct producers *begin(void)
{
    io = case_io();
    memset(fixtures, 0, sizeof fixtures);
    return fixture_init(0, UNDOS);
}

/* This also asserts that all charges are released (BGT-2). */
static void end(void)
{
    producers_reset(&fixtures[0].producers, 0);
    producers_reset(&fixtures[1].producers, 0);
    io_destroy(io);
}

/* -- The model -- */

/* The model's state of one producer. */
struct known {
    bool has_row;
    uint64_t account;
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
    uint64_t account;
};

static int32_t model_next(const struct batch_sequence *batch)
{
    int64_t next = (int64_t)batch->sequence_first + batch->sequence_count;
    return (int32_t)(next > INT32_MAX ? next - INT32_MAX - 1 : next);
}

static void model_expire(struct model *model,
                         const struct history *history,
                         const struct step *step)
{
    for (int id = 0; id < IDS; id++) {
        struct known *known = &model->known[id];
        if (!known->has_row || known->stamp_ms >= step->time_ms ||
            (known->account != step->account && known->account != ACCOUNT_PRODUCERS)) {
            continue;
        }
        if (model->stamp_ms - known->stamp_ms < PRODUCER_EXPIRY_MS) {
            model->lost_id = MAX(id, model->lost_id);
            model->lost_end = MAX(history->steps[known->newest].batch.offset_end, model->lost_end);
        }
        *known = (struct known){0};
    }
}

static void model_batch(struct model *model, const struct history *history, int index)
{
    const struct batch_sequence *batch = &history->steps[index].batch;
    struct known *known = &model->known[batch->id];
    if (!known->has_row || known->account == ACCOUNT_PRODUCERS) {
        known->account = model->account;
    }
    if (!known->has_row || known->epoch != batch->epoch ||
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
    known->epoch = batch->epoch;
    known->stamp_ms = model->stamp_ms / 1000 * 1000;
}

static void model_replay(struct model *model, const struct history *history)
{
    *model = (struct model){.lost_id = -1, .stamp_ms = -1, .account = ACCOUNT_PRODUCERS};
    for (int index = 0; index < history->count; index++) {
        const struct step *step = &history->steps[index];
        if (step->kind == STEP_BATCH) {
            model_batch(model, history, index);
        } else if (step->kind == STEP_CLOCK) {
            model->stamp_ms = MAX(step->time_ms, model->stamp_ms);
        } else if (step->kind == STEP_ACCOUNT) {
            model->account = step->account;
        } else {
            model_expire(model, history, step);
        }
    }
}

/* Return the expected result for an unknown producer. */
static struct producer_response model_unknown(const struct model *model,
                                              const struct batch_sequence *batch)
{
    bool is_resumed = batch->resume_position > 0;
    bool is_in_doubt = (batch->id <= model->lost_id && batch->resume_position < model->lost_end) ||
                       (batch->sequence_first != 0 && !is_resumed);
    return (struct producer_response){
        .result = batch->is_strict && is_in_doubt ? PRODUCER_UNKNOWN : PRODUCER_ACCEPTED};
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
    if (!known->has_row) {
        return model_unknown(model, batch);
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
    model_replay(&model, history);
    for (int id = 0; id < IDS; id++) {
        CHECK_INT(producers_find(producers, id).account, model.known[id].account);
        check_around(producers, &model, history, id);
    }
    for (int index = 0; index < history->count; index++) {
        if (history->steps[index].kind == STEP_BATCH) {
            check_both(producers, &model, history, &history->steps[index].batch);
        }
    }
}

static void apply_step(struct producers *producers, const struct step *step)
{
    if (step->kind == STEP_BATCH) {
        CHECK(producers_append(producers, &step->batch));
    } else if (step->kind == STEP_CLOCK) {
        producers_apply_clock(producers, step->time_ms, step->batch.offset_end);
    } else if (step->kind == STEP_ACCOUNT) {
        producers_apply_account(producers, step->account, step->batch.offset_end);
    } else {
        producers_apply_expiry(producers, step->account, step->time_ms, step->batch.offset_end);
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
        if (step->kind != STEP_BATCH || step->batch.id != batch.id) {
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
    struct step step = {.batch = draw_batch(prng, history),
                        .account = ACCOUNT_PRODUCERS + (prng_below(prng, ACCOUNTS) << 62)};
    struct model model;
    model_replay(&model, history);
    if (prng_chance(prng, 1, 4)) {
        step.kind = STEP_CLOCK + (uint32_t)prng_below(prng, 3);
        int64_t change_ms = prng_between(prng, -HOUR_MS, PRODUCER_EXPIRY_MS);
        step.time_ms = MAX(model.stamp_ms + (step.kind == STEP_CLOCK ? change_ms : -change_ms), 0);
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

/* Encode @producers into @data, which has STATE_BYTES_MAX bytes. */
static struct bytes encode(const struct producers *producers, int64_t offset, uint8_t *data)
{
    struct producers_plan plan = {.offset = offset, .bytes_max = STATE_BYTES_MAX};
    CHECK(producers_plan_encoding(producers, &plan));
    producers_encode(producers, &plan, data);
    return (struct bytes){data, plan.bytes};
}

/* Check that an encoding as of @offset equals a replay up to there. */
static void check_round_trip(struct producers *producers,
                             const struct history *history,
                             int64_t offset)
{
    static uint8_t data[STATE_BYTES_MAX];
    static struct history before;
    static struct fixture replayed;
    if (offset < producers->undo_start || offset < producers->expiry_end) {
        return;
    }
    before = *history;
    history_truncate(&before, offset);
    struct producers *decoded = fixture_init(1, UNDOS);
    CHECK_INT(producers_decode(decoded, encode(producers, offset, data)), PYR_OK);
    check_equal(decoded, &before);

    producers_init(&replayed.producers, io, 0, 0);
    producers_move_undos(&replayed.producers, replayed.undos, UNDOS);
    replay_history(&replayed.producers, &before);
    CHECK(producers_equal(decoded, &replayed.producers));
    producers_reset(&replayed.producers, 0);
}

static void walk_truncate(struct prng *prng, struct producers *producers, struct history *history)
{
    history_truncate(history, prng_between(prng, history->committed, history->offset_end));
    if (producers_truncate(producers, history->offset_end)) {
        return;
    }
    /* Only a too-short undo ring or an expiry record requires a rebuild. */
    CHECK(history->offset_end < MAX(producers->undo_start, producers->expiry_end));
    replay_history(producers, history);
}

/* Check that the state equals that of a full replay. */
static void check_plain(const struct producers *producers, const struct history *history)
{
    struct producers *plain = fixture_init(1, UNDOS);
    replay_history(plain, history);
    CHECK(producers_equal(producers, plain));
    CHECK(producers_equal(plain, producers));
}

static void walk(uint64_t seed, uint32_t undos)
{
    struct prng prng = prng_of(case_seed(seed), 1);
    struct history *history = calloc(1, sizeof *history);
    CHECK(history);
    struct producers *producers = fixture_init(0, undos);
    while (history->count < HISTORY_MAX - 1) {
        uint64_t draw = prng_below(&prng, 100);
        if (draw < 80) {
            walk_append(&prng, producers, history);
        } else if (draw < 90) {
            history->committed = prng_between(&prng, history->committed, history->offset_end);
            producers_commit(producers, history->committed);
        } else if (draw < 96) {
            walk_truncate(&prng, producers, history);
        } else if (draw < 97) {
            replay_history(producers, history);
        } else {
            check_round_trip(producers, history, history->offset_end);
            check_round_trip(producers, history, history->committed);
        }
        check_equal(producers, history);
        check_plain(producers, history);
    }
    free(history);
}

/* PRD-1, PRD-2, PRD-3, PRD-5: the state agrees with the model after every append, truncation and
 * rebuild. */
TEST(producers, match_the_model)
{
    (void)begin();
    for (uint64_t seed = 1; seed <= case_scale(60); seed++) {
        walk(seed, UNDOS);
        walk(seed, 1 + (uint32_t)(seed % 5));
    }
    end();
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
    batch.offset_first = producers->header.offset_end;
    batch.record_offset.value = batch.offset_first;
    batch.offset_end = batch.offset_first + batch.sequence_count;
    CHECK(producers_append(producers, &batch));
}

static void set_clock(struct producers *producers, int64_t time_ms)
{
    producers_apply_clock(producers, time_ms, producers->header.offset_end + 1);
}

static void set_account(struct producers *producers, uint64_t account)
{
    producers_apply_account(producers, account, producers->header.offset_end + 1);
}

static void expire(struct producers *producers, uint64_t account, int64_t limit_ms)
{
    producers_apply_expiry(producers, account, limit_ms, producers->header.offset_end + 1);
}

static enum producer_result verdict_of(const struct producers *producers,
                                       struct batch_sequence batch)
{
    return producers_check(producers, &batch).result;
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
    struct producers *producers = begin();
    append(producers, batch_of(7, 3, 10, 5));
    append(producers, batch_of(7, 3, 15, 2));
    for (size_t index = 0; index < sizeof rows_wanted / sizeof rows_wanted[0]; index++) {
        const struct row *row = &rows_wanted[index];
        CHECK_INT(verdict_of(producers, batch_of(7, row->epoch, row->sequence, row->count)),
                  row->verdict);
    }
    CHECK_INT(verdict_of(producers, batch_of(8, 0, 12345, 1)), PRODUCER_ACCEPTED);
    end();
}

/* INT32_MAX is followed by 0, even within a batch. */
TEST(producers, wrap_where_kafka_wraps)
{
    struct producers *producers = begin();
    append(producers, batch_of(1, 0, INT32_MAX - 1, 2));
    CHECK_INT(verdict_of(producers, batch_of(1, 0, 0, 1)), PRODUCER_ACCEPTED);
    CHECK_INT(verdict_of(producers, batch_of(1, 0, 1, 1)), PRODUCER_GAP);
    append(producers, batch_of(2, 0, INT32_MAX, 3));
    CHECK_INT(verdict_of(producers, batch_of(2, 0, 2, 1)), PRODUCER_ACCEPTED);
    CHECK_INT(verdict_of(producers, batch_of(2, 0, INT32_MAX, 3)), PRODUCER_DUPLICATE);
    end();
}

/* A client may have 16 batches in flight and retry all of them (PRD-1). */
TEST(producers, remember_sixteen_batches)
{
    struct producers *producers = begin();
    for (int32_t sequence = 0; sequence <= PRODUCER_BATCHES_REMEMBERED; sequence++) {
        append(producers, batch_of(1, 0, sequence, 1));
    }
    CHECK_INT(verdict_of(producers, batch_of(1, 0, 0, 1)), PRODUCER_OLD);
    for (int32_t sequence = 1; sequence <= PRODUCER_BATCHES_REMEMBERED; sequence++) {
        struct batch_sequence batch = batch_of(1, 0, sequence, 1);
        struct producer_response response = producers_check(producers, &batch);
        CHECK_INT(response.result, PRODUCER_DUPLICATE);
        CHECK_INT(response.entry.offset_first, sequence);
    }
    end();
}

/* PRD-4: a duplicate or a refusal is answered only once the batch that it depends on is
 * committed. */
TEST(producers, delay_responses_until_commit)
{
    struct producers *producers = begin();
    append(producers, batch_of(1, 0, 0, 5));
    append(producers, batch_of(1, 0, 5, 5));
    struct batch_sequence first = batch_of(1, 0, 0, 5);
    struct batch_sequence gap = batch_of(1, 0, 11, 1);
    struct producer_response repeat = producers_check(producers, &first);
    struct producer_response refused = producers_check(producers, &gap);
    CHECK_INT(repeat.offset_end, 5);
    CHECK_INT(refused.offset_end, 10);
    end();
}

static struct batch_sequence strict(struct batch_sequence batch, int64_t resume_position)
{
    batch.is_strict = true;
    batch.resume_position = resume_position;
    return batch;
}

/* PRD-5 */
TEST(producers, do_not_repeat_a_strict_batch_after_eviction)
{
    struct producers *producers = begin();
    append(producers, batch_of(1, 2, 0, 1));
    expire(producers, ANN, 1);
    producers_commit(producers, producers->header.offset_end);
    CHECK_INT(verdict_of(producers, batch_of(1, 2, 1, 1)), PRODUCER_ACCEPTED);
    CHECK_INT(verdict_of(producers, strict(batch_of(1, 2, 0, 1), 0)), PRODUCER_UNKNOWN);
    CHECK_INT(verdict_of(producers, strict(batch_of(10, 0, 0, 1), 0)), PRODUCER_ACCEPTED);

    /* The producer resumes, and is evicted again before it can retry that batch. */
    const struct batch_sequence resumed = strict(batch_of(1, 2, 1, 1), producers->committed);
    CHECK_INT(verdict_of(producers, resumed), PRODUCER_ACCEPTED);
    append(producers, resumed);
    CHECK_INT(verdict_of(producers, resumed), PRODUCER_DUPLICATE);
    expire(producers, ANN, 1);
    CHECK_INT(verdict_of(producers, resumed), PRODUCER_UNKNOWN);
    end();
}

/* PRD-6: if a producer's second batch were accepted as its first, the retried first batch would be
 * reported as old and be lost. */
TEST(producers, start_at_sequence_zero_only_if_strict)
{
    struct producers *producers = begin();
    CHECK_INT(verdict_of(producers, batch_of(1, 0, 2, 1)), PRODUCER_ACCEPTED);
    CHECK_INT(verdict_of(producers, strict(batch_of(1, 0, 2, 1), 0)), PRODUCER_UNKNOWN);
    CHECK_INT(verdict_of(producers, strict(batch_of(1, 0, 0, 2), 0)), PRODUCER_ACCEPTED);
    append(producers, batch_of(1, 0, 0, 2));
    CHECK_INT(verdict_of(producers, batch_of(1, 0, 2, 1)), PRODUCER_ACCEPTED);
    end();
}

/* -- Memory -- */

enum { MANY = 20000 };

/* Let MANY producers write one batch each, one per second, in turn for ANN and BOB. */
static void append_many(struct producers *producers)
{
    for (int64_t id = 0; id < MANY; id++) {
        set_clock(producers, id * 1000);
        set_account(producers, id % 2 == 0 ? ANN : BOB);
        append(producers, batch_of(id, 0, 0, 3));
    }
    producers_commit(producers, producers->header.offset_end);
}

/* PRD-1. The charges must follow the real allocations up and down. */
TEST(producers, take_fifty_bytes_for_one_batch_and_give_them_back)
{
    struct producers *producers = begin();
    struct budget_account accounts[2];
    budget_configure(io, (struct budget_options){BUDGET_UNLIMITED, true});
    uint64_t before = budget_read(io).bytes;
    CHECK_INT(producer_table_next_account(&producers->table, 0), 0);
    append_many(producers);

    uint64_t used = budget_read(io).bytes - before;
    uint64_t charged = budget_read(io).uses[MEMORY_PRODUCERS];
    CHECK(used < 50 * (uint64_t)MANY);
    CHECK(charged > used - (used / 50) && charged < used + (used / 50));
    CHECK_INT(budget_read_accounts(io, accounts, 2), 2);
    CHECK_INT(accounts[1].bytes, charged / 2);

    expire(producers, ANN, INT64_MAX);
    expire(producers, BOB, (MANY - 100) * INT64_C(1000));
    for (int64_t id = 0; id < MANY; id++) {
        CHECK_INT(verdict_of(producers, batch_of(id, 0, 0, 3)),
                  id % 2 == 1 && id >= MANY - 100 ? PRODUCER_DUPLICATE : PRODUCER_ACCEPTED);
    }
    CHECK(budget_read(io).bytes - before < 4096);
    expire(producers, BOB, INT64_MAX);
    CHECK_INT(io_testing_allocations_live(io), 0);
    end();
}

TEST(producers, remember_a_single_batch_at_any_offset)
{
    struct producers *producers = begin();

    for (int64_t bits = 30; bits < 60; bits++) {
        const int64_t offset = (INT64_C(1) << bits) + 5;
        const struct producer_entry entry = {offset, offset + 1, {offset - 3}, .sequence_count = 1};
        const struct producer_row row = {.id = bits,
                                         .offset_end = entry.offset_end,
                                         .account = ANN,
                                         .count = 1,
                                         .next_slot = 1};
        CHECK(producer_table_put(&producers->table, &row, &entry, 0, PRODUCER_AFTER_ALL));

        uint32_t index = producer_table_find(&producers->table, bits);
        CHECK_INT(producer_table_row(&producers->table, index).offset_end, offset + 1);
        CHECK_INT(producer_table_entry(&producers->table, index, 0).record_offset.value,
                  offset - 3);
    }
    end();
}

/* A first batch is usually stored in a short form, which has no space for these. */
TEST(producers, remember_an_unusual_first_batch)
{
    static const struct producer_entry entries[] = {
        {0, UINT16_MAX + 1, {0}, .sequence_count = UINT16_MAX + 1},
        {0, 1, {0}, .sequence_count = 1, .refusal = 1},
        {0, 1, {0}, .sequence_count = 5},
        {INT64_C(1) << 33, (INT64_C(1) << 33) + 1, {1}, .sequence_count = 1},
    };
    struct producers *producers = begin();

    for (size_t id = 0; id < COUNT_OF(entries); id++) {
        const struct producer_entry *entry = &entries[id];
        const struct producer_row row = {.id = (int64_t)id,
                                         .offset_end = entry->offset_end,
                                         .account = ANN,
                                         .count = 1,
                                         .next_slot = 1};
        CHECK(producer_table_put(&producers->table, &row, entry, 0, PRODUCER_AFTER_ALL));

        uint32_t index = producer_table_find(&producers->table, row.id);
        const struct producer_entry found = producer_table_entry(&producers->table, index, 0);
        CHECK_INT(found.offset_end, entry->offset_end);
        CHECK_INT(found.record_offset.value, entry->record_offset.value);
        CHECK_INT(found.sequence_count, entry->sequence_count);
        CHECK_INT(found.refusal, entry->refusal);
    }
    const struct producer_entry usual = {0, 1, {0}, .sequence_count = 1};
    const struct producer_row later = {.id = 9, .offset_end = 5, .count = 1, .next_slot = 1};
    CHECK(producer_table_put(&producers->table, &later, &usual, 0, PRODUCER_AFTER_ALL));
    CHECK_INT(producers_find(producers, later.id).offset_end, later.offset_end);
    end();
}

TEST(producers, report_a_lack_of_memory_for_a_new_page)
{
    struct producers *producers = begin();
    struct batch_sequence batch = {.sequence_count = 1, .offset_end = 1};
    CHECK(producers_append(producers, &batch));

    io_testing_fail_allocation(io, 1);
    do {
        batch.id++;
        batch.record_offset.value = batch.offset_first = batch.offset_end++;
    } while (producers_append(producers, &batch) && batch.id < MANY);

    CHECK(batch.id < MANY);
    CHECK_INT(producers->table.producer_count, batch.id);
    end();
}

TEST(producers, keep_a_time_that_does_not_fit_in_the_future)
{
    struct producers *producers = begin();
    set_clock(producers, INT64_MAX);
    append(producers, batch_of(1, 0, 0, 1));

    CHECK_INT(producers_find(producers, 1).stamp_s, UINT32_MAX);
    end();
}

/* -- Comparing -- */

/* The whole state of a log with two producers, which differ only in their ids. */
struct compared {
    struct producers_header header;
    struct producer_row row;
    struct producer_entry entry;
    bool is_reversed;
    bool lacks_second;
};

static struct producers *build_compared(size_t index, struct compared state)
{
    struct producers *producers = fixture_init(index, UNDOS);
    const int64_t older_id = state.is_reversed ? PRODUCER_NO_ID : PRODUCER_AFTER_ALL;

    producers->header = state.header;
    for (int count = state.lacks_second ? 1 : 2; count > 0; count--) {
        CHECK(producer_table_put(&producers->table, &state.row, &state.entry, 0, older_id));
        state.row.id += 2;
    }
    return producers;
}

/* The randomized tests and the simulator rely on producers_equal() to notice any difference. */
TEST(producers, differ_if_any_field_differs)
{
#define AT(field) offsetof(struct compared, field)
    static const size_t positions[] = {
        AT(header.offset_end),
        AT(header.account),
        AT(header.clock.stamp_ms),
        AT(header.clock.offset_end),
        AT(header.evicted.id),
        AT(header.evicted.offset_end),
        AT(header.txns.is_used),
        AT(header.txns.forgotten_id),
        AT(header.txns.open_count),
        AT(header.txns.oldest.raw),
        AT(row.id),
        AT(row.epoch),
        AT(row.stamp_s),
        AT(row.account),
        AT(row.count),
        AT(row.offset_end),
        AT(row.txn.first.raw),
        AT(row.txn.first.record),
        AT(row.txn.start_ms),
        AT(row.txn.number),
        AT(row.txn.coordinator_epoch),
        AT(row.txn.is_used),
        AT(row.txn.is_open),
        AT(entry.record_offset),
        AT(entry.offset_first),
        AT(entry.offset_end),
        AT(entry.sequence_first),
        AT(entry.sequence_count),
        AT(entry.refusal),
        AT(is_reversed),
        AT(lacks_second),
    };
#undef AT
    static const struct compared original = {
        .row = {.account = ANN, .count = 1, .next_slot = 1, .epoch = 2}};
    (void)begin();
    const struct producers *producers = build_compared(0, original);
    CHECK(producers_equal(producers, build_compared(1, original)));

    for (size_t index = 0; index < COUNT_OF(positions); index++) {
        struct compared changed = original;
        ((uint8_t *)&changed)[positions[index]] ^= 1;
        CHECK(!producers_equal(producers, build_compared(1, changed)));
    }
    end();
}

/* -- Encodings -- */

/* Encode @producers as @plan says, and return the result of decoding that. */
static struct producers *copy_by(const struct producers *producers, struct producers_plan *plan)
{
    struct producers *copy = fixture_init(1, UNDOS);
    plan->offset = producers->header.offset_end;
    CHECK(producers_plan_encoding(producers, plan));
    uint8_t *data = malloc(plan->bytes);
    CHECK(data && plan->bytes <= plan->bytes_max);
    producers_encode(producers, plan, data);
    CHECK_INT(producers_decode(copy, (struct bytes){data, plan->bytes}), PYR_OK);
    free(data);
    return copy;
}

/* PRD-5: an encoding that must be small keeps the newest producers, and evicts the others. */
TEST(producers, fit_an_encoding_to_its_reader)
{
    struct producers *producers = begin();
    struct producers_plan whole = {.bytes_max = SIZE_MAX};
    struct producers_plan small = {.bytes_max = 60000};
    append_many(producers);
    append(producers, batch_of(1, 0, 3, 1));
    CHECK(producers_equal(copy_by(producers, &whole), producers));
    CHECK(whole.bytes < 16 * (size_t)MANY);

    const struct producers *copy = copy_by(producers, &small);
    CHECK(copy->table.producer_count > 3000);
    CHECK_INT(verdict_of(copy, batch_of(1, 0, 0, 3)), PRODUCER_DUPLICATE);
    CHECK_INT(verdict_of(copy, batch_of(MANY - 1, 0, 0, 3)), PRODUCER_DUPLICATE);
    CHECK_INT(verdict_of(copy, strict(batch_of(2, 0, 0, 3), 0)), PRODUCER_UNKNOWN);
    end();
}

/* Return whether @data is accepted. If so, the state must survive another round trip. */
static bool is_decodable(struct bytes data)
{
    struct producers *producers = fixture_init(0, UNDOS);
    if (producers_decode(producers, data) != PYR_OK) {
        CHECK_INT(producers->table.cell_count, 0);
        return false;
    }
    struct producers_plan plan = {.bytes_max = SIZE_MAX};
    CHECK_INT(copy_by(producers, &plan)->table.producer_count, producers->table.producer_count);
    return true;
}

TEST(producers, reject_damaged_encodings)
{
    static uint8_t data[STATE_BYTES_MAX];
    struct producers *producers = begin();
    struct batch_sequence opening = batch_of(2, 1, 0, 2);
    opening.is_transactional = true;
    set_clock(producers, 1000);
    append(producers, batch_of(1, 1, 0, 2));
    append(producers, batch_of(1, 1, 2, 1));
    append(producers, opening);
    CHECK(producers_apply_marker(producers, &(struct marker){.producer_id = 3}, 7));
    size_t count = encode(producers, 7, data).count;
    for (size_t bytes = 0; bytes <= count; bytes++) {
        CHECK(is_decodable((struct bytes){data, bytes}) == (bytes == count));
    }
    CHECK_INT(producers->header.txns.oldest.raw, 4);
    for (size_t bit = 0; bit < count * 8; bit++) {
        data[bit / 8] ^= (uint8_t)(1U << (bit % 8));
        (void)is_decodable((struct bytes){data, count});
        data[bit / 8] ^= (uint8_t)(1U << (bit % 8));
    }
    data[0]++;
    CHECK_INT(producers_decode(producers, (struct bytes){data, count}), PYR_ERR_VERSION);
    end();
}

/* Covers duplicate producers, overlapping batches and sequence gaps. */
TEST(producers, reject_inconsistent_encodings)
{
    /* The positions of the second batch and the second producer. Every varint takes one byte. */
    enum { ENTRY = PRODUCERS_HEADER_BYTES + 12, ROW = ENTRY + 6 };

    static const struct {
        size_t position;
        uint8_t byte;
    } changes[] = {{ROW, 0}, {ENTRY, 2}, {ENTRY + 3, 6}};

    static uint8_t data[STATE_BYTES_MAX];
    struct producers *producers = begin();
    for (int64_t id = 1; id <= 2; id++) {
        append(producers, batch_of(id, 1, 0, 2));
        append(producers, batch_of(id, 1, 2, 1));
    }
    for (size_t index = 0; index < COUNT_OF(changes); index++) {
        const struct bytes encoded = encode(producers, 6, data);
        CHECK_INT(encoded.count, ROW + ROW - PRODUCERS_HEADER_BYTES);
        CHECK(data[changes[index].position] != changes[index].byte);
        data[changes[index].position] = changes[index].byte;
        CHECK_INT(producers_decode(fixture_init(1, UNDOS), encoded), PYR_ERR_CORRUPT);
    }
    end();
}
