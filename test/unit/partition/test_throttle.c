/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partition/shard/throttle.c against a model disk whose commits are late more often as
 * catch-up traffic grows.
 */
#include "base/limits.h"
#include "base/prng.h"
#include "lib/case.h"
#include "partition/shard/throttle.h"

#define MS UINT64_C(1000000)

struct paper {
    struct pace pace;
    struct prng prng;
    uint64_t now_ns;
    uint64_t due_ns; /* When the next catch-up message is sent. */
    uint64_t pieces;
    uint64_t late;
};

/* Simulate @count commits, one per millisecond. Each takes up to 1 ms, but @harm catch-up messages
 * in a thousand delay one to 2 ms. A negative @harm means no catch-up traffic. */
static void paper_run(struct paper *paper, int count, int harm)
{
    paper->pieces = 0;
    paper->late = 0;
    for (int commit = 0; commit < count; commit++) {
        bool is_late = false;
        uint64_t end_ns = paper->now_ns + MS;
        while (harm >= 0 && paper->due_ns < end_ns) {
            paper->now_ns = paper->due_ns > paper->now_ns ? paper->due_ns : paper->now_ns;
            paper->due_ns = pace_book(&paper->pace, PACE_PIECE_BYTES, paper->now_ns);
            paper->pieces++;
            is_late |= prng_below(&paper->prng, 1000) < (uint64_t)harm;
        }
        paper->now_ns = end_ns;
        paper->late += is_late;
        pace_commit(&paper->pace, is_late ? 2 * MS : prng_below(&paper->prng, MS), paper->now_ns);
    }
}

static struct paper paper_of(int harm)
{
    struct paper paper = {.prng = prng_of(1, 0), .now_ns = 1000 * MS};
    paper_run(&paper, 10000, -1);
    paper_run(&paper, 5000, harm);
    paper_run(&paper, 20000, harm);
    return paper;
}

/* In this model, the p99 latency is preserved at one message per 2 ms. */
TEST(pace, settles_where_one_commit_in_a_hundred_is_late)
{
    struct paper paper = paper_of(20);

    CHECK(paper.pace.usual_ns > MS * 9 / 10 && paper.pace.usual_ns < MS * 11 / 10);
    CHECK(paper.late > 150 && paper.late < 250);
    CHECK(paper.pieces > 7000 && paper.pieces < 14000);
}

/* Return the pause after a commit of @spent_ns, in thousandths of its previous value. */
static uint64_t rest_after(uint64_t spent_ns)
{
    struct paper paper = paper_of(0);
    uint64_t before_ns = paper.pace.rest_ns;
    pace_commit(&paper.pace, spent_ns, paper.now_ns + MS);
    return 1000 * paper.pace.rest_ns / before_ns;
}

/* A later commit weighs more, but the weight of a single stall is capped. */
TEST(pace, weighs_a_late_commit_by_those_that_waited_with_it)
{
    uint64_t barely = rest_after(3 * MS / 2);

    CHECK(barely > 1100 && barely < 1300);
    CHECK(rest_after(5 * MS) > barely * barely * barely / 1000 / 1000);
    CHECK(rest_after(150 * MS) < 5000);
}

/* Harmless catch-up is barely slowed, and harmful catch-up still makes progress. */
TEST(pace, keeps_between_its_limits)
{
    CHECK(paper_of(0).pieces > 100000);
    CHECK(paper_of(1000).pieces >= 20000 * MS / PACE_REST_NS_MAX);
}

/* PAC-1: even with thousands of logs the delay is bounded, and without commits there is none. */
TEST(pace, lets_nobody_wait_long_or_in_vain)
{
    struct paper paper = paper_of(1000);
    uint64_t due_ns = 0;

    for (int log = 0; log < 1000; log++) {
        due_ns = pace_book(&paper.pace, PACE_PIECE_BYTES, paper.now_ns);
    }

    CHECK_INT(due_ns, paper.now_ns + PACE_WAIT_NS_MAX);
    uint64_t later_ns = paper.now_ns + 500 * MS;
    CHECK_INT(pace_book(&paper.pace, PACE_PIECE_BYTES, later_ns), later_ns);
}

/* Return whether a follower that is a million records behind, and is sent only its debt in messages
 * of @piece records, catches up after about a million more are appended, @appended at a time. */
static bool comes_level(int64_t appended, int64_t piece)
{
    struct pace_debt debt = {0};
    int64_t end = 1000000;
    for (int64_t sent = 0; sent + 10000 < end && end < 3000000; end += appended) {
        for (; sent < end && pace_debt_is_due(&debt, end); sent += piece) {
            pace_debt_pay(&debt, piece, end);
        }
    }
    return end > 1900000 && end < 2100000;
}

/* PAC-2: a throttled follower catches up at any append rate. */
TEST(pace_debt, lets_a_follower_gain)
{
    CHECK(comes_level(1, 1000));
    CHECK(comes_level(70, 1000));
    CHECK(comes_level(5000, 1000));
    CHECK(comes_level(1, 1));
    CHECK(comes_level(5, 1));
}
