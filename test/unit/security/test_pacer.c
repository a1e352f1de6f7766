/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests security/pacer.c.
 */
#include <stdio.h>

#include "lib/case.h"
#include "security/pacer.h"

#define NOW_NS       (100 * NS_PER_S)
#define GAP_NS       (100 * NS_PER_MS)
#define HALF_HOUR_NS (1800 * NS_PER_S)

enum { RATE = 10, BURST_COUNT = 301 };

static struct pacer pacer;

static void start(uint32_t rate)
{
    memset(&pacer, 0, sizeof pacer);
    pacer_init(&pacer, rate, 30 * NS_PER_S);
}

static void use_burst(const char *address, uint64_t now_ns)
{
    for (int count = 0; count < BURST_COUNT; count++) {
        CHECK(!pacer_admit(&pacer, address, now_ns).is_refused);
    }
}

TEST(pacer, admits_a_burst_and_then_refuses)
{
    start(RATE);
    use_burst("[::1]:1", NOW_NS);

    for (int count = 0; count < 1000; count++) {
        struct pacer_verdict verdict = pacer_admit(&pacer, "[::1]:2", NOW_NS);
        CHECK(verdict.is_refused && verdict.must_report == (count == 0));
    }

    CHECK(!pacer_admit(&pacer, "[::1]:4", NOW_NS + GAP_NS).is_refused);
    use_burst("[::1]:5", 100 * NOW_NS);
    CHECK(pacer_admit(&pacer, "[::1]:6", 100 * NOW_NS).is_refused);
}

TEST(pacer, other_addresses_neither_pay_for_an_abuser_nor_displace_it)
{
    start(RATE);
    use_burst("10.0.0.1:1", NOW_NS);

    for (int number = 0; number < 10 * PACER_HOSTS; number++) {
        char address[32];
        (void)snprintf(address, sizeof address, "10.0.0.1%d:1", number);
        CHECK(!pacer_admit(&pacer, address, NOW_NS).is_refused);
    }

    CHECK(pacer_admit(&pacer, "10.0.0.1:1", NOW_NS).is_refused);
}

TEST(pacer, a_refund_admits_one_more_connection)
{
    start(RATE);
    pacer_refund(&pacer, "local", 0);
    use_burst("local", NOW_NS);

    pacer_refund(&pacer, "local", 0);

    CHECK(!pacer_admit(&pacer, "local", NOW_NS).is_refused);
    CHECK(pacer_admit(&pacer, "local", NOW_NS).is_refused);
}

/* Try to connect every @gap_ns for an hour. Each handshake takes @work_ns in two steps. Return how
 * many connections were admitted in the second half. */
static uint64_t sustained_count(uint64_t gap_ns, uint64_t work_ns)
{
    uint64_t count = 0;
    start(RATE);
    for (uint64_t now_ns = NOW_NS; now_ns < NOW_NS + 2 * HALF_HOUR_NS; now_ns += gap_ns) {
        if (!pacer_admit(&pacer, "a:1", now_ns).is_refused) {
            pacer_count_handshake(&pacer, "a:1", 0, work_ns / 2);
            pacer_count_handshake(&pacer, "a:1", work_ns / 2, work_ns / 2);
            count += now_ns >= NOW_NS + HALF_HOUR_NS;
        }
    }
    return count;
}

TEST(pacer, work_beyond_a_cheap_handshake_lowers_the_sustained_rate)
{
    const uint64_t cheap_count = HALF_HOUR_NS / GAP_NS;
    CHECK_INT(sustained_count(GAP_NS / 2, 2 * NS_PER_MS), cheap_count);

    /* It does not help to stay below the rate of cheap connections. */
    for (uint64_t gap_ns = GAP_NS / 2; gap_ns <= 2 * GAP_NS; gap_ns *= 4) {
        uint64_t count = sustained_count(gap_ns, 6500 * NS_PER_US);
        CHECK(count >= cheap_count / 10 - 10 && count <= cheap_count / 10 + 10);
    }
}

TEST(pacer, costly_connections_have_the_same_burst_but_it_refills_slowly)
{
    start(RATE);
    for (int count = 0; count < BURST_COUNT; count++) {
        CHECK(!pacer_admit(&pacer, "a:1", NOW_NS + (uint64_t)count * NS_PER_US).is_refused);
        pacer_count_work(&pacer, "a:1", 7 * NS_PER_MS);
    }

    CHECK(pacer_admit(&pacer, "a:2", NOW_NS + 1490 * NS_PER_MS).is_refused);
    CHECK(!pacer_admit(&pacer, "a:3", NOW_NS + 1510 * NS_PER_MS).is_refused);

    use_burst("b:1", NOW_NS);
    use_burst("a:4", NOW_NS + HALF_HOUR_NS);
    CHECK(pacer_admit(&pacer, "a:5", NOW_NS + HALF_HOUR_NS).is_refused);
}

TEST(pacer, a_refund_includes_the_work_of_the_handshake)
{
    start(RATE);
    for (int count = 0; count < 1000; count++) {
        CHECK(!pacer_admit(&pacer, "a:1", NOW_NS).is_refused);
        pacer_count_handshake(&pacer, "a:1", 0, 50 * NS_PER_MS);
        pacer_refund(&pacer, "a:1", 50 * NS_PER_MS);
    }

    use_burst("a:2", NOW_NS);
    CHECK(pacer_admit(&pacer, "a:3", NOW_NS).is_refused);
}

TEST(pacer, a_rate_of_zero_is_no_limit)
{
    start(0);
    use_burst("a:1", NOW_NS);
    pacer_count_work(&pacer, "a:1", NS_PER_S);
    use_burst("a:1", NOW_NS);
}
