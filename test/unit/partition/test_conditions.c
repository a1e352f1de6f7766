/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partition/state/conditions.c against a model log, an array of batches.
 */
#include "base/prng.h"
#include "lib/io_case.h"
#include "partition/state/conditions.h"

enum { BATCHES_MAX = 60, UNDOS = 8 };

struct fixture {
    struct condition_batch batches[BATCHES_MAX];
    int count;
    struct condition_undo undos[UNDOS];
    struct conditions conditions;
    struct producer_undo producer_undos[1];
    struct producers producers;
};

static void fixture_init(struct fixture *fixture)
{
    fixture->count = 0;
    conditions_init(&fixture->conditions, fixture->undos, UNDOS, 0);
    producers_init(&fixture->producers, nullptr, 0, 0);
    producers_move_undos(&fixture->producers, fixture->producer_undos, 1);
}

static struct condition_response validate(const struct fixture *fixture,
                                          int64_t id,
                                          int32_t sequence,
                                          struct condition_request request)
{
    struct batch_sequence batch = {.id = id, .sequence_first = sequence, .sequence_count = 1};
    return conditions_validate(&fixture->conditions, &fixture->producers, &batch, &request);
}

static void check_equal(const struct fixture *fixture)
{
    int64_t token = CONDITION_NONE;
    int64_t users_end = 0;
    int64_t end = 0;
    int64_t start = 0;
    for (int index = 0; index < fixture->count; index++) {
        const struct condition_batch *batch = &fixture->batches[index];
        end = batch->offset_end;
        users_end = batch->is_internal ? users_end : end;
        token = batch->token > token ? batch->token : token;
        bool is_committed = end <= fixture->conditions.committed;
        start = is_committed && batch->start > start ? batch->start : start;
    }
    if (fixture->conditions.undo_start <= fixture->conditions.committed) {
        CHECK_INT(conditions_start(&fixture->conditions), start);
    } else {
        CHECK_INT(conditions_start(&fixture->conditions), 0); /* The undo ring has overflowed. */
    }
    for (int64_t expected = 0; expected <= end + 1; expected++) {
        struct condition_request request = {.token = CONDITION_NONE, .expected_end = expected};
        bool holds = expected >= users_end && expected <= end;
        CHECK_INT(validate(fixture, PRODUCER_NO_ID, 0, request).reason,
                  holds ? CONDITION_HOLDS : CONDITION_END);
    }
    for (int64_t asked = 0; asked < 12; asked++) {
        struct condition_request request = {.token = asked, .expected_end = CONDITION_NONE};
        CHECK_INT(validate(fixture, PRODUCER_NO_ID, 0, request).reason,
                  asked < token ? CONDITION_TOKEN : CONDITION_HOLDS);
    }
}

static void truncate_log(struct fixture *fixture, int64_t offset_end)
{
    while (fixture->count > 0 && fixture->batches[fixture->count - 1].offset_end > offset_end) {
        fixture->count--;
    }
    if (conditions_truncate(&fixture->conditions, offset_end)) {
        return;
    }
    int64_t committed = fixture->conditions.committed;
    conditions_init(&fixture->conditions, fixture->undos, UNDOS, 0);
    conditions_commit(&fixture->conditions, committed);
    for (int index = 0; index < fixture->count; index++) {
        conditions_append(&fixture->conditions, &fixture->batches[index]);
    }
}

/* Return a random batch boundary at or past the commit offset. */
static int64_t random_boundary(struct prng *prng, const struct fixture *fixture)
{
    int64_t committed = fixture->conditions.committed;
    if (fixture->count == 0) {
        return committed;
    }
    uint64_t index = prng_below(prng, (uint64_t)fixture->count);
    int64_t place = fixture->batches[index].offset_end;
    return place > committed ? place : committed;
}

static void random_step(struct prng *prng, struct fixture *fixture)
{
    int64_t place = random_boundary(prng, fixture);
    uint64_t draw = prng_below(prng, 10);
    if (draw == 0) {
        conditions_commit(&fixture->conditions, place);
        return;
    }
    if (draw == 1) {
        truncate_log(fixture, place);
        return;
    }
    struct condition_batch *batch = &fixture->batches[fixture->count++];
    batch->is_internal = prng_chance(prng, 1, 2);
    batch->token = batch->is_internal ? prng_between(prng, -1, 9) : CONDITION_NONE;
    batch->start = batch->is_internal ? prng_between(prng, -1, 99) : CONDITION_NONE;
    batch->offset_end = fixture->conditions.offset_end + prng_between(prng, 1, 3);
    conditions_append(&fixture->conditions, batch);
}

/* CND-3: random appends, commits, truncations and rebuilds. */
TEST(conditions, match_the_model_log)
{
    struct prng prng = prng_of(case_seed(1), 1);
    struct fixture fixture;
    for (int round = 0; round < 200; round++) {
        fixture_init(&fixture);
        while (fixture.count < BATCHES_MAX) {
            random_step(&prng, &fixture);
            check_equal(&fixture);
        }
    }
}

/* CND-1, CND-2: the order is duplicate, token, expected end. A refusal consumes its sequence
 * number, and a retry gets the same refusal. */
TEST(conditions, are_checked_in_order)
{
    struct fixture fixture;
    fixture_init(&fixture);
    const struct condition_batch first[] = {{false, CONDITION_NONE, CONDITION_NONE, 1, {0}},
                                            {true, 5, CONDITION_NONE, 2, {0}}};
    conditions_append(&fixture.conditions, &first[0]);
    conditions_append(&fixture.conditions, &first[1]);
    struct condition_request both = {.token = 4, .expected_end = 0};
    CHECK_INT(validate(&fixture, 1, 0, both).action, CONDITION_REFUSE);
    CHECK_INT(validate(&fixture, 1, 0, both).reason, CONDITION_TOKEN);
    both.token = 5;
    CHECK_INT(validate(&fixture, 1, 0, both).reason, CONDITION_END);

    struct batch_sequence refusal = {.id = 1,
                                     .sequence_count = 1,
                                     .offset_first = 2,
                                     .offset_end = 3,
                                     .refusal = CONDITION_END};
    fixture.producers.table.io = case_io();
    CHECK(producers_append(&fixture.producers, &refusal));
    conditions_append(&fixture.conditions,
                      &(struct condition_batch){true, CONDITION_NONE, CONDITION_NONE, 3, {0}});
    struct condition_request good = {.token = 5, .expected_end = 1};
    struct condition_response again = validate(&fixture, 1, 0, good);
    CHECK_INT(again.action, CONDITION_RESPONSE);
    CHECK_INT(again.producer.result, PRODUCER_DUPLICATE);
    CHECK_INT(again.reason, CONDITION_END); /* The result of the first attempt. */
    CHECK_INT(validate(&fixture, 1, 1, good).action, CONDITION_APPEND);

    /* Without a producer nothing is appended, and the response waits for the log end to commit. */
    struct condition_response held = validate(&fixture, PRODUCER_NO_ID, 0, both);
    CHECK_INT(held.action, CONDITION_RESPONSE);
    CHECK_INT(held.producer.offset_end, 3);
    producers_reset(&fixture.producers, 0);
    io_destroy(fixture.producers.table.io);
}
