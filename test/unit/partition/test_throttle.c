/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partition/shard/throttle.c against a model disk whose commits are late more often as
 * catch-up traffic grows.
 */
#include "base/prng.h"
#include "lib/case.h"
#include "partition/partition_limits.h"
#include "partition/shard/throttle.h"

#define MS UINT64_C(1000000)

struct model {
    struct throttle throttle;
    struct prng prng;
    uint64_t now_ns;
    uint64_t due_ns; /* When the next catch-up message is sent. */
    uint64_t pieces;
    uint64_t late;
};

/* Simulate @count commits, one per millisecond. Each takes up to 1 ms, but @harm catch-up messages
 * in a thousand delay one to 2 ms. A negative @harm means no catch-up traffic. */
static void model_run(struct model *model, int count, int harm)
{
    model->pieces = 0;
    model->late = 0;
    for (int commit = 0; commit < count; commit++) {
        bool is_late = false;
        uint64_t end_ns = model->now_ns + MS;
        while (harm >= 0 && model->due_ns < end_ns) {
            model->now_ns = model->due_ns > model->now_ns ? model->due_ns : model->now_ns;
            model->due_ns =
                throttle_schedule(&model->throttle, THROTTLE_CHUNK_BYTES, model->now_ns);
            model->pieces++;
            is_late |= prng_below(&model->prng, 1000) < (uint64_t)harm;
        }
        model->now_ns = end_ns;
        model->late += is_late;
        throttle_on_commit(&model->throttle, is_late ? 2 * MS : prng_below(&model->prng, MS),
                           model->now_ns);
    }
}

static struct model model_of(int harm)
{
    struct model model = {.prng = prng_of(case_seed(1), 0), .now_ns = 1000 * MS};
    model_run(&model, 10000, -1);
    model_run(&model, 5000, harm);
    model_run(&model, 20000, harm);
    return model;
}

/* In this model, the p99 latency is preserved at one message per 2 ms. */
TEST(throttle, settles_where_one_commit_in_a_hundred_is_late)
{
    struct model model = model_of(20);

    CHECK(model.throttle.baseline_ns > MS * 9 / 10 && model.throttle.baseline_ns < MS * 11 / 10);
    CHECK(model.late > 150 && model.late < 250);
    CHECK(model.pieces > 7000 && model.pieces < 14000);
}

/* Return the pause after a commit of @spent_ns, in thousandths of its previous value. */
static uint64_t pause_after(uint64_t spent_ns)
{
    struct model model = model_of(0);
    uint64_t before_ns = model.throttle.pause_ns;
    throttle_on_commit(&model.throttle, spent_ns, model.now_ns + MS);
    return 1000 * model.throttle.pause_ns / before_ns;
}

/* A later commit weighs more, but the weight of a single stall is capped. */
TEST(throttle, weighs_a_late_commit_by_those_that_waited_with_it)
{
    uint64_t barely = pause_after(3 * MS / 2);

    CHECK(barely > 1100 && barely < 1300);
    CHECK(pause_after(5 * MS) > barely * barely * barely / 1000 / 1000);
    CHECK(pause_after(150 * MS) < 5000);
}

/* Harmless catch-up is barely slowed, and harmful catch-up still makes progress. */
TEST(throttle, stays_within_its_limits)
{
    CHECK(model_of(0).pieces > 100000);
    CHECK(model_of(1000).pieces >= 20000 * MS / THROTTLE_PAUSE_NS_MAX);
}

/* PAC-1: even with thousands of logs the delay is bounded, and without commits there is none. */
TEST(throttle, bounds_the_delay)
{
    struct model model = model_of(1000);
    uint64_t due_ns = 0;

    for (int log = 0; log < 1000; log++) {
        due_ns = throttle_schedule(&model.throttle, THROTTLE_CHUNK_BYTES, model.now_ns);
    }

    CHECK_INT(due_ns, model.now_ns + THROTTLE_WAIT_NS_MAX);
    uint64_t later_ns = model.now_ns + 500 * MS;
    CHECK_INT(throttle_schedule(&model.throttle, THROTTLE_CHUNK_BYTES, later_ns), later_ns);
}

/* Return whether a follower that is a million records behind, and is sent only its debt in messages
 * of @piece records, catches up after about a million more are appended, @appended at a time. */
static bool catches_up(int64_t appended, int64_t piece)
{
    struct throttle_debt debt = {0};
    int64_t end = 1000000;
    for (int64_t sent = 0; sent + 10000 < end && end < 3000000; end += appended) {
        for (; sent < end && throttle_debt_is_due(&debt, end); sent += piece) {
            throttle_debt_pay(&debt, piece, end);
        }
    }
    return end > 1900000 && end < 2100000;
}

/* PAC-2: a throttled follower catches up at any append rate. */
TEST(throttle_debt, lets_a_follower_gain)
{
    CHECK(catches_up(1, 1000));
    CHECK(catches_up(70, 1000));
    CHECK(catches_up(5000, 1000));
    CHECK(catches_up(1, 1));
    CHECK(catches_up(5, 1));
}
