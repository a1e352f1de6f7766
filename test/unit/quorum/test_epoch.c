/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of epoch encoding, succession and plausibility checks (quorum/epoch.c).
 */
#include "base/limits.h"
#include "lib/case.h"
#include "quorum/epoch.h"

#define NODE(number) ((struct node_id){number})

static const int32_t last_round = EPOCH_ROUNDS_MAX;

/* QUO-1: two concurrent candidates never choose the same epoch. */
TEST(epoch_next, is_higher_and_unique_to_the_node)
{
    static const int32_t nodes[] = {1, 2, 127, 254, 255};
    static const int32_t rounds[] = {1, 2, 3, 65536, EPOCH_ROUNDS_MAX - 1};

    static const size_t node_count = sizeof nodes / sizeof nodes[0];
    static const size_t round_count = sizeof rounds / sizeof rounds[0];

    for (size_t seen = 0; seen < round_count * node_count; seen++) {
        int32_t above = epoch_of(rounds[seen / node_count], NODE(nodes[seen % node_count]));
        for (size_t index = 0; index < node_count; index++) {
            int32_t epoch = 0;
            CHECK_INT(epoch_next(above, NODE(nodes[index]), &epoch), PYR_OK);
            CHECK(epoch > above);
            CHECK(epoch_is_valid(epoch));
            CHECK_INT(epoch_node(epoch).value, nodes[index]);
            CHECK_INT(epoch_round(epoch), rounds[seen / node_count] + 1);
        }
    }
}

/* Kafka's "no epoch", -1, is treated like EPOCH_NONE. */
TEST(epoch_next, starts_at_round_one)
{
    int32_t epoch = 0;

    CHECK_INT(epoch_next(EPOCH_NONE, NODE(3), &epoch), PYR_OK);
    CHECK_INT(epoch, EPOCH_NODES + 3);
    CHECK_INT(epoch_next(-1, NODE(3), &epoch), PYR_OK);
    CHECK_INT(epoch, EPOCH_NODES + 3);
}

/* Epochs must not wrap around. */
TEST(epoch_next, fails_when_rounds_are_exhausted)
{
    int32_t epoch = 77;

    CHECK_INT(epoch_next(epoch_of(last_round, NODE(1)), NODE(255), &epoch), PYR_ERR_FAILED);
    CHECK_INT(epoch_next(INT32_MAX, NODE(1), &epoch), PYR_ERR_FAILED);
    CHECK_INT(epoch, 77);
    CHECK_INT(epoch_next(epoch_of(last_round - 1, NODE(1)), NODE(255), &epoch), PYR_OK);
    CHECK(epoch > 0);
}

TEST(epoch_is_valid, requires_a_round_and_a_node)
{
    static const struct {
        int32_t epoch;
        bool is_valid;
    } cases[] = {
        {INT32_MIN, false},
        {-1, false},
        {0, false},
        {1, false}, /* No round. */
        {255, false},
        {256, false}, /* No node. */
        {257, true},
        {1025, true}, /* The first epoch of an embedded store of version 0.3.0. */
        {2047, true},
        {2048, false},
        {EPOCH_ROUNDS_MAX * EPOCH_NODES + 255, true},
        {(EPOCH_ROUNDS_MAX + 1) * EPOCH_NODES + 1, false},
        {INT32_MAX, false},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        CHECK_INT(epoch_is_valid(cases[index].epoch), cases[index].is_valid);
    }
}

/* QUO-2: one forged or corrupt epoch must not exhaust the range for the whole cluster. */
TEST(epoch_is_plausible, refuses_a_round_far_above_the_receivers)
{
    int32_t own = epoch_of(10, NODE(5));

    CHECK(!epoch_is_plausible(epoch_of(last_round - 2000000, NODE(1)), own));
    CHECK(!epoch_is_plausible(epoch_of(last_round - 2000000, NODE(1)), EPOCH_NONE));
    CHECK(!epoch_is_plausible(epoch_of(last_round - 24, NODE(1)),
                              epoch_of(last_round - 100, NODE(1))));
    CHECK(epoch_is_plausible(epoch_of(last_round, NODE(1)), epoch_of(last_round - 1, NODE(1))));
    CHECK(!epoch_is_plausible(INT32_MAX, own));
    CHECK(!epoch_is_plausible(-1, own));
    CHECK(!epoch_is_plausible(EPOCH_NONE, own));
    /* A lower epoch is plausible. It is rejected later, with a response that tells the sender the
     * newer one. */
    CHECK(epoch_is_plausible(epoch_of(1, NODE(1)), own));
    CHECK(epoch_is_plausible(epoch_of(1, NODE(1)), epoch_of(last_round, NODE(1))));
}

TEST(epoch_is_plausible, lets_a_replica_miss_ten_years_of_one_election_a_minute)
{
    int32_t epoch = epoch_of(10 * 366 * 24 * 60, NODE(255));

    CHECK(epoch_is_plausible(epoch, EPOCH_NONE));
    CHECK(epoch_is_plausible(epoch, epoch_of(1, NODE(1))));
}

TEST(epoch_put_text, shows_round_and_node)
{
    static const struct {
        int32_t epoch;
        const char *expected;
    } cases[] = {
        {1795, "7.3"},
        {EPOCH_NONE, "none"},
        {-1, "invalid epoch -1"},
        {EPOCH_ROUNDS_MAX * EPOCH_NODES + 255, "8388606.255"},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        char data[32];
        struct strbuf text = strbuf_of(data, sizeof data);
        epoch_put_text(&text, cases[index].epoch);
        CHECK_TEXT(data, cases[index].expected);
    }
}
