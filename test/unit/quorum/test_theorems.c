/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the two intersection theorems behind the protocol's safety by enumerating every set of
 * voters. The code under test (quorum/commit.c, quorum/votes.c, quorum/joint.c) decides which sets
 * are quorums.
 *
 *   1. Every write quorum intersects every election quorum (W + E > N). With E - 1 it does not.
 *   2. During a membership change, every joint write quorum intersects every election quorum
 *      of the old, the joint and the new configuration. The old and the new alone need not.
 */
#include "generate.h"
#include "lib/case.h"
#include "quorum/commit.h"
#include "quorum/votes.h"

enum { NODES = 5, MASKS = 1 << NODES, CHOICES_MAX = 80 };

/* Which sets of nodes the code accepts as quorums. */
struct quorums {
    bool acknowledges[MASKS];
    bool commits[MASKS];
    bool elects[MASKS];
};

/* Evaluate every set of nodes against @set. */
static void quorums_of(const struct quorum_set *set, struct quorums *quorums)
{
    for (uint32_t mask = 0; mask < MASKS; mask++) {
        int64_t ends[QUORUM_MEMBERS_MAX];
        enum quorum_response responses[QUORUM_MEMBERS_MAX];
        for (int32_t member = 0; member < set->member_count; member++) {
            bool is_in = mask & voter_bit(set, member);
            ends[member] = is_in ? 1 : QUORUM_END_UNKNOWN;
            responses[member] = is_in ? QUORUM_RESPONSE_GRANTED : QUORUM_RESPONSE_REFUSED;
        }
        quorums->acknowledges[mask] = quorum_durable_offset(set, ends) == 1;
        quorums->commits[mask] = quorum_commit_offset(set, ends, 0, 0) == 1;
        quorums->elects[mask] = quorum_decide_election(set, responses) == QUORUM_DECISION_YES;
    }
}

/* Return whether every set in @left intersects every set in @right. */
static bool all_intersect(const bool *left, const bool *right)
{
    for (uint32_t pair = 0; pair < MASKS * MASKS; pair++) {
        uint32_t mask = pair / MASKS;
        uint32_t other = pair % MASKS;
        if (left[mask] && right[other] && (mask & other) == 0) {
            return false;
        }
    }
    return true;
}

/* Fill @configs with every combination of voters and W. Returns their number. */
static size_t choices_fill(struct quorum_config *configs)
{
    size_t count = 0;
    for (uint32_t mask = 1; mask < MASKS; mask++) {
        for (int32_t write = 1; write <= __builtin_popcount(mask); write++) {
            CHECK(count < CHOICES_MAX);
            configs[count++] = make_config_from_mask(mask, write);
        }
    }
    return count;
}

/* QUO-3, for every N up to five and every W. Also checks that E - 1 votes would not suffice. */
TEST(quorum_theorem, write_and_election_quorums_intersect)
{
    static struct quorum_config configs[CHOICES_MAX];
    size_t count = choices_fill(configs);
    CHECK_INT(count, CHOICES_MAX);

    for (size_t index = 0; index < count; index++) {
        struct quorum_set set;
        struct quorums quorums;
        quorum_set_init(&set, &configs[index], nullptr);
        quorums_of(&set, &quorums);
        CHECK(all_intersect(quorums.acknowledges, quorums.elects));
        CHECK(all_intersect(quorums.commits, quorums.elects));

        if (set.halves[0].election == 1) {
            continue; /* W = N: E cannot be reduced. */
        }
        set.halves[0].election--; /* W + E = N. */
        quorums_of(&set, &quorums);
        CHECK(!all_intersect(quorums.commits, quorums.elects));
    }
}

/* QUO-15: quorum_may_lose is true exactly if an election can miss an acknowledged record. No
 * election misses a committed one. */
TEST(quorum_theorem, fails_exactly_where_records_may_be_lost)
{
    static struct quorum_config configs[CHOICES_MAX];
    size_t count = choices_fill(configs);

    for (size_t index = 0; index < count; index++) {
        configs[index].rules.read_quorum = 1;
        configs[index].rules.unclean_election = true;
        struct quorum_set set;
        struct quorums quorums;
        quorum_set_init(&set, &configs[index], nullptr);
        quorums_of(&set, &quorums);
        CHECK_INT(all_intersect(quorums.acknowledges, quorums.elects),
                  !quorum_may_lose(&configs[index].rules));
        CHECK_INT(quorum_set_may_lose(&set), quorum_may_lose(&configs[index].rules));
        CHECK(all_intersect(quorums.commits, quorums.elects));
    }
}

/* QUO-3, QUO-7: covers all 6,400 changes between configurations of up to five nodes. */
TEST(quorum_theorem, holds_across_every_membership_change)
{
    static struct quorum_config configs[CHOICES_MAX];
    static struct quorums alone[CHOICES_MAX];
    size_t count = choices_fill(configs);
    for (size_t index = 0; index < count; index++) {
        struct quorum_set set;
        quorum_set_init(&set, &configs[index], nullptr);
        quorums_of(&set, &alone[index]);
    }

    size_t unsafe_count = 0; /* Counts the changes that would be unsafe without joint consensus. */
    for (size_t pair = 0; pair < count * count; pair++) {
        size_t from = pair / count;
        size_t to = pair % count;
        struct quorum_set set;
        struct quorums joint;
        quorum_set_init(&set, &configs[from], &configs[to]);
        quorums_of(&set, &joint);
        CHECK(all_intersect(joint.commits, alone[from].elects));
        CHECK(all_intersect(joint.commits, joint.elects));
        CHECK(all_intersect(joint.commits, alone[to].elects));
        CHECK(all_intersect(alone[from].commits, joint.elects));
        CHECK(all_intersect(alone[to].commits, joint.elects));
        unsafe_count += !all_intersect(alone[from].commits, alone[to].elects) ||
                        !all_intersect(alone[to].commits, alone[from].elects);
    }
    CHECK(unsafe_count > count);
}
