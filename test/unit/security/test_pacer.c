/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests security/pacer.c.
 */
#include <stdio.h>

#include "lib/case.h"
#include "security/pacer.h"

#define NOW_NS (100 * NS_PER_S)
#define GAP_NS (100 * NS_PER_MS)

enum { RATE = 10, BURST_COUNT = 301, WAITING_COUNT = 20 };

static struct pacer pacer;

static void start(uint32_t rate)
{
    memset(&pacer, 0, sizeof pacer);
    pacer_init(&pacer, rate);
}

static void use_burst(const char *address, uint64_t now_ns)
{
    for (int count = 0; count < BURST_COUNT; count++) {
        struct pacer_turn turn = pacer_admit(&pacer, address, now_ns, false);
        CHECK(turn.start_ns == 0 && !turn.is_refused && !turn.must_report);
    }
}

TEST(pacer, admits_a_burst_then_delays_and_then_refuses)
{
    start(RATE);
    use_burst("[::1]:1", NOW_NS);

    for (uint64_t count = 1; count <= WAITING_COUNT; count++) {
        struct pacer_turn turn = pacer_admit(&pacer, "[::1]:2", NOW_NS, true);
        CHECK_INT(turn.start_ns, NOW_NS + count * GAP_NS);
        CHECK(!turn.is_refused && turn.must_report == (count == 1));
    }
    for (int count = 0; count < 1000; count++) {
        CHECK(pacer_admit(&pacer, "[::1]:3", NOW_NS, true).is_refused);
    }

    CHECK(!pacer_admit(&pacer, "[::1]:4", NOW_NS + GAP_NS, true).is_refused);
    use_burst("[::1]:5", 100 * NOW_NS);
    CHECK(pacer_admit(&pacer, "[::1]:6", 100 * NOW_NS, false).is_refused);
}

TEST(pacer, other_addresses_neither_pay_for_an_abuser_nor_displace_it)
{
    start(RATE);
    use_burst("10.0.0.1:1", NOW_NS);

    for (int number = 0; number < 10 * PACER_HOSTS; number++) {
        char address[32];
        (void)snprintf(address, sizeof address, "10.0.0.1%d:1", number);
        CHECK_INT(pacer_admit(&pacer, address, NOW_NS, true).start_ns, 0);
    }

    CHECK(pacer_admit(&pacer, "10.0.0.1:1", NOW_NS, false).is_refused);
}

TEST(pacer, a_refund_admits_one_more_connection)
{
    start(RATE);
    pacer_refund(&pacer, "local", 0);
    use_burst("local", NOW_NS);

    pacer_refund(&pacer, "local", NOW_NS);

    CHECK(!pacer_admit(&pacer, "local", NOW_NS, false).is_refused);
    CHECK(pacer_admit(&pacer, "local", NOW_NS, false).is_refused);
}

TEST(pacer, failed_logins_delay_connections_but_refuse_none)
{
    start(0);
    use_burst("10.0.0.1:1", NOW_NS);
    use_burst("10.0.0.1:1", NOW_NS);

    for (int count = 0; count < 1000; count++) {
        pacer_count_failure(&pacer, "10.0.0.1:1", NOW_NS, NS_PER_S);
    }

    struct pacer_turn turn = pacer_admit(&pacer, "10.0.0.1:2", NOW_NS, true);
    CHECK(!turn.is_refused && turn.must_report);
    CHECK_INT(turn.start_ns, NOW_NS + PACER_FAILURES_NS);
}
