/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the adaptive timeout of node/peer/failure_detector.c.
 */
#include "base/prng.h"
#include "lib/case.h"
#include "node/peer/failure_detector.h"

#define MS UINT64_C(1000000)

static const struct failure_detector_bounds bounds = {.poll_ns = 20 * MS,
                                                      .min_ns = 200 * MS,
                                                      .max_ns = 2000 * MS};

/* Deliver @count heartbeats at 50 ms intervals plus up to @jitter_ns, polling every 20 ms. Advance
 * *@now_ns and return the number of false alarms. */
static uint32_t deliver_heartbeats(struct failure_detector *failure_detector,
                                   struct prng *prng,
                                   uint32_t count,
                                   uint64_t jitter_ns,
                                   uint64_t *now_ns)
{
    uint32_t alarms = 0;
    for (uint32_t index = 0; index < count; index++) {
        uint64_t next_ns = *now_ns + 50 * MS + prng_below(prng, jitter_ns + 1);
        for (; *now_ns + 20 * MS < next_ns; *now_ns += 20 * MS) {
            alarms += failure_detector_poll(failure_detector, *now_ns + 20 * MS);
        }
        *now_ns = next_ns;
        failure_detector_on_heartbeat(failure_detector, *now_ns);
    }
    return alarms;
}

/* Stop the heartbeats and return the time until the peer is suspected (SUS-2). */
static uint64_t silence(struct failure_detector *failure_detector, uint64_t *now_ns)
{
    uint64_t since_ns = *now_ns;
    do {
        *now_ns += 20 * MS;
        CHECK(*now_ns - since_ns <= bounds.max_ns + bounds.poll_ns);
    } while (!failure_detector_poll(failure_detector, *now_ns));
    return *now_ns - since_ns;
}

/* The detection time adds to every failover. */
TEST(failure_detector, detects_quickly_with_regular_heartbeats)
{
    struct prng prng = prng_of(1, 0);
    struct failure_detector failure_detector;
    uint64_t now_ns = 1;
    failure_detector_init(&failure_detector, &bounds, now_ns);
    CHECK_INT(deliver_heartbeats(&failure_detector, &prng, 1000, 5 * MS, &now_ns), 0);

    uint64_t after_ns = silence(&failure_detector, &now_ns);

    CHECK(after_ns <= 240 * MS);
}

/* Heartbeat delays above the minimum timeout stop causing false alarms once they have been
 * observed. */
TEST(failure_detector, adapts_to_a_busy_machine)
{
    struct prng prng = prng_of(2, 0);
    struct failure_detector failure_detector;
    uint64_t now_ns = 1;
    failure_detector_init(&failure_detector, &bounds, now_ns);
    (void)deliver_heartbeats(&failure_detector, &prng, 200, 400 * MS,
                             &now_ns); /* False alarms are allowed at first. */

    uint32_t alarms = deliver_heartbeats(&failure_detector, &prng, (uint32_t)case_scale(100000),
                                         400 * MS, &now_ns);
    uint64_t busy_ns = silence(&failure_detector, &now_ns);
    failure_detector_on_heartbeat(&failure_detector, now_ns);
    (void)deliver_heartbeats(&failure_detector, &prng, 1300, 5 * MS, &now_ns);
    uint64_t calm_ns = silence(&failure_detector, &now_ns);

    CHECK_INT(alarms, 0);
    CHECK(busy_ns >= 600 * MS);
    CHECK(calm_ns <= 240 * MS); /* Old delays are forgotten. */
}

/* SUS-1: a process that was paused must not suspect all its peers. */
TEST(failure_detector, ignores_local_pauses)
{
    struct prng prng = prng_of(3, 0);
    struct failure_detector failure_detector;
    uint64_t now_ns = 1;
    failure_detector_init(&failure_detector, &bounds, now_ns);
    CHECK_INT(deliver_heartbeats(&failure_detector, &prng, 100, 5 * MS, &now_ns), 0);

    now_ns += 10000 * MS;
    bool is_suspected = failure_detector_poll(&failure_detector, now_ns);
    uint64_t after_ns = silence(&failure_detector, &now_ns);

    CHECK(!is_suspected);
    CHECK(after_ns <= 240 * MS); /* Silence after the pause still counts. */
}
