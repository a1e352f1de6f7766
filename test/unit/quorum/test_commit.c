/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the commit offset (quorum/commit.c): hand-written cases, and comparison with a
 * brute-force search.
 */
#include "generate.h"
#include "lib/case.h"
#include "quorum/commit.h"

/* In `ends`, a digit is a voter's durable offset and `-` means unknown. */
TEST(quorum_commit_offset, matches_hand_written_cases)
{
    static const struct {
        const char *voters, *next; /* `next` is the target of a membership change. */
        int32_t write, write_next;
        const char *ends; /* One character per voter, starting with A. */
        int64_t own_first, commit_end, expected;
    } cases[] = {
        /* A sole voter. */
        {"A", nullptr, 1, 0, "7", 0, 0, 7},
        /* A and C have both reached 7. */
        {"ABC", nullptr, 2, 0, "759", 0, 0, 7},
        /* B and C commit 6 without the leader's lagging disk. */
        {"ABC", nullptr, 2, 0, "266", 0, 2, 6},
        /* W = 1 and W = N. */
        {"ABC", nullptr, 1, 0, "759", 0, 0, 9},
        {"ABC", nullptr, 3, 0, "759", 0, 0, 5},
        /* Two of three voters are unknown. */
        {"ABC", nullptr, 2, 0, "9--", 0, 0, 0},
        /* W = 4 of 5 waits for the fourth. */
        {"ABCDE", nullptr, 4, 0, "98652", 0, 0, 5},
        /* The leader's epoch starts at 6, so offset 5 belongs to an older epoch. */
        {"ABC", nullptr, 2, 0, "955", 6, 3, 3},
        /* End offset 6 still covers only older entries. */
        {"ABC", nullptr, 2, 0, "966", 6, 3, 3},
        /* The first entry of the leader's epoch commits, and everything before it. */
        {"ABC", nullptr, 2, 0, "967", 6, 3, 7},
        /* The commit offset never decreases. */
        {"ABC", nullptr, 2, 0, "444", 0, 6, 6},
        /* During the change ABC -> CDE, the slower configuration sets the limit. */
        {"ABC", "CDE", 2, 2, "75921", 0, 0, 2},
        {"ABC", "CDE", 2, 2, "75981", 0, 0, 7},
        {"ABC", "CDE", 2, 2, "11999", 0, 0, 1},
        /* When only W changes, both values apply. */
        {"ABC", "ABC", 1, 3, "759", 0, 0, 5},
        {"ABC", "ABC", 3, 1, "759", 0, 0, 5},
        /* The new voters have acknowledged nothing yet. */
        {"ABC", "DEF", 2, 2, "999---", 0, 4, 4},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct quorum_set set = make_quorum_set(cases[index].voters, cases[index].write,
                                                cases[index].next, cases[index].write_next);
        int64_t ends[QUORUM_MEMBERS_MAX];
        for (int32_t member = 0; member < set.member_count; member++) {
            char symbol = cases[index].ends[set.members[member].node.value - 1];
            ends[member] = symbol == '-' ? QUORUM_END_UNKNOWN : symbol - '0';
        }
        CHECK_INT(quorum_commit_offset(&set, ends, cases[index].own_first, cases[index].commit_end),
                  cases[index].expected);
    }
}

enum { END_MAX = 9, CASES_PER_SET = 500 };

/* Return the highest offset reached by a quorum of each configuration, by trying every offset.
 * @is_quorum marks the quorums. */
static int64_t reference_end(const struct reference *reference,
                             const int64_t *ends_by_label,
                             bool (*is_quorum)[VOTER_MASKS_MAX])
{
    for (int64_t end = END_MAX; end >= 0; end--) {
        uint32_t reached = 0;
        for (int32_t label = 0; label < reference->label_count; label++) {
            reached |= (uint32_t)(ends_by_label[label] >= end) << label;
        }
        if (is_quorum[0][reached] && (reference->half_count == 1 || is_quorum[1][reached])) {
            return end;
        }
    }
    return QUORUM_END_UNKNOWN;
}

/* Compare @count random cases with the reference. */
static void compare(struct prng *prng, int32_t label_count, uint64_t count)
{
    static struct reference reference;
    struct quorum_set set;
    for (uint64_t round = 0; round < count; round++) {
        if (round % CASES_PER_SET == 0) {
            reference_generate(prng, label_count, &reference, &set);
        }
        int64_t by_label[VOTER_LABELS_MAX];
        int64_t ends[QUORUM_MEMBERS_MAX] = {0};
        for (int32_t label = 0; label < label_count; label++) {
            by_label[label] = prng_between(prng, -1, END_MAX);
        }
        for (int32_t member = 0; member < set.member_count; member++) {
            ends[member] = by_label[set.members[member].node.value - 1];
        }
        int64_t own_first = prng_between(prng, 0, END_MAX);
        int64_t before = prng_between(prng, 0, END_MAX);

        int64_t durable_end = reference_end(&reference, by_label, reference.is_write);
        int64_t committed_end = reference_end(&reference, by_label, reference.is_lease);
        int64_t expected =
            committed_end > own_first && committed_end > before ? committed_end : before;
        CHECK_INT(quorum_durable_offset(&set, ends), durable_end);
        CHECK_INT(quorum_commit_offset(&set, ends, own_first, before), expected);
    }
}

/* Checks QUO-7, QUO-9, QUO-10 and QUO-15. */
TEST(quorum_commit_offset, matches_brute_force_search)
{
    struct prng prng = prng_of(case_seed(1), 1);

    compare(&prng, 5, case_scale(400000));
    compare(&prng, VOTER_LABELS_MAX, case_scale(10000));
}

/* QUO-15: with W = 1 of 3 and unclean elections, one voter is enough to acknowledge, but a commit
 * needs two. */
TEST(quorum_commit_offset, needs_more_than_w_under_unclean_elections)
{
    struct quorum_config config = make_config("ABC", 1);
    config.rules.read_quorum = 1;
    config.rules.unclean_election = true;
    struct quorum_set set;
    quorum_set_init(&set, &config, nullptr);

    CHECK(quorum_set_may_lose(&set));
    CHECK_INT(quorum_durable_offset(&set, (int64_t[]){9, 7, 5}), 9);
    CHECK_INT(quorum_commit_offset(&set, (int64_t[]){9, 7, 5}, 0, 0), 7);
}

TEST(quorum_commit_offset, does_not_overflow_at_the_maximum_offset)
{
    struct quorum_config config = make_config("ABC", 2);
    struct quorum_set set;
    quorum_set_init(&set, &config, nullptr);

    CHECK_INT(quorum_commit_offset(&set, (int64_t[]){INT64_MAX, INT64_MAX, -1}, 0, 0), INT64_MAX);
    CHECK_INT(quorum_durable_offset(&set, (int64_t[]){-1, INT64_MAX, -1}), QUORUM_END_UNKNOWN);
}
