/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the MPSC queue. The threaded cases also run under ThreadSanitizer.
 */
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>

#include "base/mpsc_queue.h"
#include "lib/case.h"

enum { PRODUCERS = 4, ITEMS_EACH = 20000, CELLS = 16 };

/* -- Fixture: several producers, and a consumer that sleeps on a semaphore -- */

struct item {
    int producer;
    int number;
};

struct fixture {
    struct mpsc_queue ring;
    struct mpsc_cell cells[CELLS];
    sem_t wake;
    _Atomic uint64_t wakes;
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
        bool must_wake = false;
        while (!mpsc_push(&fixture->ring, item, &must_wake)) {
            (void)sched_yield();
        }
        if (must_wake) {
            fixture->wakes++;
            (void)sem_post(&fixture->wake);
        }
    }
    return NULL;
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
    bool must_wake = true;

    for (int round = 0; round < 3; round++) {
        for (size_t index = 0; index < 4; index++) {
            CHECK(mpsc_push(&ring, word(words, index), &must_wake));
        }
        CHECK(!mpsc_push(&ring, word(words, 4), &must_wake));
        CHECK(mpsc_pop(&ring) == word(words, 0));
        CHECK(mpsc_push(&ring, word(words, 4), &must_wake));
        for (size_t index = 1; index < 5; index++) {
            CHECK(mpsc_pop(&ring) == word(words, index));
        }
        CHECK(!mpsc_pop(&ring));
    }
}

TEST(mpsc_push, asks_for_a_wake_once_and_only_when_armed)
{
    struct mpsc_queue ring;
    struct mpsc_cell cells[4];
    mpsc_init(&ring, cells, 4);
    uint64_t words[4];
    bool must_wake = true;

    CHECK(mpsc_push(&ring, word(words, 0), &must_wake));
    CHECK(!must_wake);
    CHECK(!mpsc_arm(&ring));
    CHECK(mpsc_push(&ring, word(words, 1), &must_wake));
    CHECK(!must_wake);
    CHECK(mpsc_pop(&ring));
    CHECK(mpsc_pop(&ring));
    CHECK(mpsc_arm(&ring));
    CHECK(mpsc_push(&ring, word(words, 2), &must_wake));
    CHECK(must_wake);
    CHECK(mpsc_push(&ring, word(words, 3), &must_wake));
    CHECK(!must_wake);
}

TEST(mpsc_disarm, cancels_the_wakeup)
{
    struct mpsc_queue ring;
    struct mpsc_cell cells[4];
    mpsc_init(&ring, cells, 4);
    uint64_t words[1];
    bool must_wake = true;

    CHECK(mpsc_arm(&ring));
    mpsc_disarm(&ring);

    CHECK(mpsc_push(&ring, word(words, 0), &must_wake));
    CHECK(!must_wake);
}

/* -- Many threads -- */

static void sleep_until_woken(struct fixture *fixture)
{
    int result = -1;
    while (result != 0) {
        result = sem_wait(&fixture->wake); /* Retry if a signal interrupts the wait. */
    }
}

/* Pop all items, sleeping whenever allowed. Return whether each producer's items arrived in
 * order. */
static bool consume(struct fixture *fixture, uint64_t *sleeps)
{
    int expected[PRODUCERS] = {0};
    bool is_ordered = true;
    for (int popped = 0; popped < PRODUCERS * ITEMS_EACH;) {
        const struct item *item = mpsc_pop(&fixture->ring);
        if (item) {
            is_ordered = is_ordered && item->number == expected[item->producer];
            expected[item->producer]++;
            popped++;
        } else if (mpsc_arm(&fixture->ring)) {
            ++*sleeps;
            sleep_until_woken(fixture);
        }
    }
    return is_ordered;
}

/* RNG-1 and RNG-2. The consumer sleeps without a timeout, so a lost wakeup hangs this test. */
TEST(ring, delivers_all_items_in_order_across_threads)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    CHECK(fixture);
    mpsc_init(&fixture->ring, fixture->cells, CELLS);
    CHECK_INT(sem_init(&fixture->wake, 0, 0), 0);
    struct producer producers[PRODUCERS];
    for (int number = 0; number < PRODUCERS; number++) {
        producers[number] = (struct producer){.fixture = fixture, .number = number};
        CHECK_INT(pthread_create(&producers[number].thread, NULL, produce, &producers[number]), 0);
    }

    uint64_t sleeps = 0;
    bool is_ordered = consume(fixture, &sleeps);
    for (int number = 0; number < PRODUCERS; number++) {
        CHECK_INT(pthread_join(producers[number].thread, NULL), 0);
    }

    CHECK(is_ordered);
    CHECK(!mpsc_pop(&fixture->ring));
    CHECK(fixture->wakes >= sleeps); /* Spurious wakeups are allowed. */
    (void)sem_destroy(&fixture->wake);
    free(fixture);
}
