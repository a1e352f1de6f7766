/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the timer heap against an array of deadlines.
 */
#include "base/macros.h"
#include "base/prng.h"
#include "base/timer_heap.h"
#include "lib/case.h"

enum { TIMERS = 64, ROUNDS = 20000, DELAY_NS_MAX = 200 };

static struct {
    struct timer timers[TIMERS];
    uint64_t due_ns[TIMERS]; /* UINT64_MAX for a timer that is not set. */
    uint64_t now_ns;
} model;

static uint64_t earliest_ns(void)
{
    uint64_t earliest = UINT64_MAX;
    for (int index = 0; index < TIMERS; index++) {
        earliest = MIN(earliest, model.due_ns[index]);
    }
    return earliest;
}

static void on_fire(struct timer *timer)
{
    uint64_t *due_ns = &model.due_ns[timer - model.timers];

    CHECK(!timer->is_set);
    CHECK(*due_ns <= model.now_ns);
    CHECK(*due_ns == earliest_ns());
    *due_ns = UINT64_MAX;
}

TEST(timer_heap, fires_each_timer_once_and_in_order)
{
    struct prng prng = prng_of(case_seed(1), 0);
    struct timer_heap heap = {0};
    for (int index = 0; index < TIMERS; index++) {
        model.timers[index].fire = on_fire;
        model.due_ns[index] = UINT64_MAX;
    }

    for (int round = 0; round < ROUNDS; round++) {
        uint64_t index = prng_below(&prng, TIMERS);
        uint64_t choice = prng_below(&prng, 4);
        if (choice == 0) {
            timer_cancel(&heap, &model.timers[index]);
            model.due_ns[index] = UINT64_MAX;
        } else if (choice == 1) {
            model.now_ns += prng_below(&prng, 8);
            timer_heap_fire(&heap, model.now_ns);
            CHECK(earliest_ns() > model.now_ns);
        } else {
            model.due_ns[index] = model.now_ns + prng_below(&prng, DELAY_NS_MAX);
            timer_set(&heap, &model.timers[index], model.due_ns[index]);
        }
        CHECK(timer_heap_next_ns(&heap) == earliest_ns());
    }
}
