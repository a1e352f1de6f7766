/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the MPSC queue. The threaded cases also run under ThreadSanitizer.
 */
#include <pthread.h>
#include <sched.h>

#include "base/mpsc_queue.h"
#include "lib/case.h"

enum { PRODUCERS = 4, ITEMS_EACH = 20000, CELLS = 16 };

/* -- Fixture: several producers, and a consumer -- */

struct item {
    int producer;
    int number;
};

struct fixture {
    struct mpsc_queue ring;
    struct mpsc_cell cells[CELLS];
    struct item items[PRODUCERS][ITEMS_EACH];
};

struct producer {
    struct fixture *fixture;
    int number;
    pthread_t thread;
};

static void *produce(void *ctx)
{
    struct producer *producer = ctx;
    struct fixture *fixture = producer->fixture;
    for (int number = 0; number < ITEMS_EACH; number++) {
        struct item *item = &fixture->items[producer->number][number];
        *item = (struct item){.producer = producer->number, .number = number};
        while (!mpsc_push(&fixture->ring, item)) {
            (void)sched_yield();
        }
    }
    return nullptr;
}

static uint64_t *word(uint64_t *words, size_t index)
{
    return &words[index];
}

/* -- One thread -- */

/* RNG-3. */
TEST(mpsc_push, refuses_when_full)
{
    struct mpsc_queue ring;
    struct mpsc_cell cells[4];
    mpsc_init(&ring, cells, 4);
    uint64_t words[5];

    for (int round = 0; round < 3; round++) {
        for (size_t index = 0; index < 4; index++) {
            CHECK(mpsc_push(&ring, word(words, index)));
        }
        CHECK(!mpsc_push(&ring, word(words, 4)));
        CHECK(mpsc_pop(&ring) == word(words, 0));
        CHECK(mpsc_push(&ring, word(words, 4)));
        for (size_t index = 1; index < 5; index++) {
            CHECK(mpsc_pop(&ring) == word(words, index));
        }
        CHECK(!mpsc_pop(&ring));
    }
}

/* -- Many threads -- */

/* Pop all items. Return whether each producer's items arrived in
 * order. */
static bool consume(struct fixture *fixture)
{
    int expected[PRODUCERS] = {0};
    bool is_ordered = true;
    for (int popped = 0; popped < PRODUCERS * ITEMS_EACH;) {
        const struct item *item = mpsc_pop(&fixture->ring);
        if (item) {
            is_ordered = is_ordered && item->number == expected[item->producer];
            expected[item->producer]++;
            popped++;
        } else {
            (void)sched_yield();
        }
    }
    return is_ordered;
}

/* RNG-1. */
TEST(ring, delivers_all_items_in_order_across_threads)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    CHECK(fixture);
    mpsc_init(&fixture->ring, fixture->cells, CELLS);
    struct producer producers[PRODUCERS];
    for (int number = 0; number < PRODUCERS; number++) {
        producers[number] = (struct producer){.fixture = fixture, .number = number};
        CHECK_INT(pthread_create(&producers[number].thread, nullptr, produce, &producers[number]),
                  0);
    }

    bool is_ordered = consume(fixture);
    for (int number = 0; number < PRODUCERS; number++) {
        CHECK_INT(pthread_join(producers[number].thread, nullptr), 0);
    }

    CHECK(is_ordered);
    CHECK(!mpsc_pop(&fixture->ring));
    free(fixture);
}
