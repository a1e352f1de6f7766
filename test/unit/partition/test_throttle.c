/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/shard/throttle against a disk on paper, whose commits are late more often the faster it is fed.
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
    uint64_t due_ns; /* Of the next piece. */
    uint64_t pieces;
    uint64_t late;
};

/* Go on for @count commits, one a millisecond. Each takes up to 1 ms; or 2 ms, if it comes with one
 * of the @harm pieces in a thousand that are in its way. @harm below 0: nobody is fed. */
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

/* It goes as fast as leaves the 99th percentile where it was: here that is a piece in 2 ms. */
TEST(pace, settles_where_one_commit_in_a_hundred_is_late)
{
    struct paper paper = paper_of(20);

    CHECK(paper.pace.usual_ns > MS * 9 / 10 && paper.pace.usual_ns < MS * 11 / 10);
    CHECK(paper.late > 150 && paper.late < 250);
    CHECK(paper.pieces > 7000 && paper.pieces < 14000);
}

/* Return the rest after a commit of @spent_ns, in thousandths of what it was. */
static uint64_t rest_after(uint64_t spent_ns)
{
    struct paper paper = paper_of(0);
    uint64_t before_ns = paper.pace.rest_ns;
    pace_commit(&paper.pace, spent_ns, paper.now_ns + MS);
    return 1000 * paper.pace.rest_ns / before_ns;
}

/* Commits that come while one is timed wait with it; but a disk that stands still is no verdict. */
TEST(pace, weighs_a_late_commit_by_those_that_waited_with_it)
{
    uint64_t barely = rest_after(3 * MS / 2);

    CHECK(barely > 1100 && barely < 1300);
    CHECK(rest_after(5 * MS) > barely * barely * barely / 1000 / 1000);
    CHECK(rest_after(150 * MS) < 5000);
}

/* Where feeding hurts nobody it is hardly held up; where all of it hurts, it goes on all the same.
 */
TEST(pace, keeps_between_its_limits)
{
    CHECK(paper_of(0).pieces > 100000);
    CHECK(paper_of(1000).pieces >= 20000 * MS / PACE_REST_NS_MAX);
}

/* Thousands of logs share one pace: none may be put off for long, or without a reason (PAC-1). */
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

/* Return whether a follower that lacks a million records, and is sent only what is owed in pieces
 * of
 * @piece, is level when as many again were appended, @appended at a time. */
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

/* However fast the log grows, giving way must come to an end (PAC-2). */
TEST(pace_debt, lets_a_follower_gain)
{
    CHECK(comes_level(1, 1000));
    CHECK(comes_level(70, 1000));
    CHECK(comes_level(5000, 1000));
    CHECK(comes_level(1, 1));
    CHECK(comes_level(5, 1));
}
