/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the leader balancer's throttling (metadata/leader_balance.c).
 */
#include "lib/case.h"
#include "metadata/leader_balance.h"

static const struct balance_timing timing = {.min_uptime_ns = 1000,
                                             .pause_ns = 10,
                                             .timeout_ns = 100};

static struct balance *make_balance(void)
{
    struct balance *balance = calloc(1, sizeof *balance);
    balance_init(balance, &timing);
    return balance;
}

static struct balance_candidate row_of(uint8_t log, int32_t preferred, bool is_caught_up)
{
    return (struct balance_candidate){.log = {{log}},
                                      .preferred = {preferred},
                                      .is_caught_up = is_caught_up};
}

/* BAL-2: a node that has just returned may fail again. */
TEST(balance, waits_for_the_minimum_uptime)
{
    struct balance *balance = make_balance();
    struct balance_candidate rows[] = {row_of(1, 2, true)};
    size_t index = 9;

    CHECK(!balance_choose(balance, rows, 1, 5000, &index));
    balance_set_node_alive(balance, (struct node_id){2}, true, 5000);
    /* A repeated report does not restart the uptime. */
    balance_set_node_alive(balance, (struct node_id){2}, true, 5900);
    CHECK(!balance_choose(balance, rows, 1, 5999, &index));
    balance_set_node_alive(balance, (struct node_id){2}, false, 5999);
    balance_set_node_alive(balance, (struct node_id){2}, true, 6000);
    CHECK(!balance_choose(balance, rows, 1, 6999, &index));

    CHECK(balance_choose(balance, rows, 1, 7000, &index));
    CHECK_INT(index, 0);
    free(balance);
}

/* The first round has one transfer, and a pause follows it. */
TEST(balance, starts_with_one_transfer)
{
    struct balance *balance = make_balance();
    balance_set_node_alive(balance, (struct node_id){2}, true, 1);
    struct balance_candidate rows[] = {row_of(1, 2, false), row_of(3, 2, true), row_of(2, 2, true)};
    size_t first = 9;
    size_t second = 9;

    CHECK(balance_choose(balance, rows, 3, 2000, &first));
    CHECK_INT(rows[first].log.value[0], 3); /* The first replica is not caught up. */
    CHECK(!balance_choose(balance, rows, 3, 2050, &second));
    rows[1] = rows[2];
    /* The transfer is done, and the pause starts. */
    CHECK(!balance_choose(balance, rows, 2, 2060, &second));
    CHECK(!balance_choose(balance, rows, 2, 2069, &second));
    CHECK(balance_choose(balance, rows, 2, 2070, &second));

    CHECK_INT(rows[second].log.value[0], 2);
    CHECK_INT(balance->moves, 1);
    CHECK_INT(balance->moves_failed, 0);
    free(balance);
}

/* BAL-1. Log 0 never moves, and must not hold the others back. */
TEST(balance, doubles_its_rounds_up_to_a_limit)
{
    enum { LOGS = 600 };
    struct balance *balance = make_balance();
    static struct balance_candidate rows[LOGS];
    size_t chosen[BALANCE_ROUND_MAX];
    size_t row_count = LOGS;
    size_t rounds = 0;
    size_t largest = 0;
    balance_set_node_alive(balance, (struct node_id){2}, true, 1);
    for (size_t index = 0; index < LOGS; index++) {
        rows[index] = row_of((uint8_t)index, 2, true);
        rows[index].log.value[1] = (uint8_t)(index >> 8);
    }

    for (uint64_t now_ns = 2000; row_count > 1 && now_ns < 10000; now_ns++) {
        size_t count = balance_choose(balance, rows, row_count, now_ns, chosen);
        rounds += count > 0;
        largest = count > largest ? count : largest;
        for (size_t index = 0; index < count; index++) {
            rows[chosen[index]].is_caught_up = chosen[index] == 0;
        }
        size_t kept = 0;
        for (size_t index = 0; index < row_count; index++) {
            rows[kept] = rows[index];
            kept += rows[index].is_caught_up;
        }
        row_count = kept;
    }

    CHECK_INT(row_count, 1);
    CHECK_INT(largest, BALANCE_ROUND_MAX);
    CHECK(rounds <= 16);
    free(balance);
}

/* A failing transfer must neither block the others nor be retried constantly. */
TEST(balance, tries_another_after_a_failure)
{
    struct balance *balance = make_balance();
    balance_set_node_alive(balance, (struct node_id){2}, true, 1);
    struct balance_candidate rows[] = {row_of(1, 2, true), row_of(2, 2, true)};
    size_t first = 9;
    size_t second = 9;

    CHECK(balance_choose(balance, rows, 2, 2000, &first));
    CHECK(!balance_choose(balance, rows, 2, 2101, &second));
    CHECK(!balance_choose(balance, rows, 2, 2120, &second)); /* The pause is doubled. */
    CHECK(balance_choose(balance, rows, 2, 2121, &second));

    CHECK(first != second);
    CHECK_INT(balance->moves_failed, 1);
    free(balance);
}
