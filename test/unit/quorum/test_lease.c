/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of leases and check-quorum (quorum/lease.c): hand-written cases, and comparison with a
 * brute-force search.
 */
#include "generate.h"
#include "lib/case.h"
#include "quorum/lease.h"

enum { CASES_PER_SET = 500, CASES_PER_WIDE_SET = 10000, TIME_MAX = 9 };

/* In `times`, each digit is the send time of the last round that a voter confirmed, or 0. A is the
 * leader, and the current time is 9. */
TEST(quorum_lease_since_ns, matches_hand_written_cases)
{
    static const struct {
        const char *voters, *next;
        int32_t write, write_next;
        const char *times;
        uint64_t lease, check_quorum;
    } cases[] = {
        /* A sole voter. */
        {"A", nullptr, 1, 0, "9", 9, 9},
        /* W = 2, E = 2 of 3: the leader and one other voter. */
        {"ABC", nullptr, 2, 0, "900", 0, 0},
        {"ABC", nullptr, 2, 0, "950", 5, 5},
        {"ABC", nullptr, 2, 0, "957", 7, 7},
        /* W = 1, E = 3 of 3: no election can succeed without the leader. */
        {"ABC", nullptr, 1, 0, "900", 9, 9},
        /* W = 3, E = 1 of 3: any voter could be elected alone, so all must confirm. */
        {"ABC", nullptr, 3, 0, "957", 5, 5},
        {"ABC", nullptr, 3, 0, "950", 0, 0},
        /* W = 2, E = 4 of 5. */
        {"ABCDE", nullptr, 2, 0, "90700", 7, 7},
        /* The change ABC -> CDE needs both configurations, and A counts only in the old one. */
        {"ABC", "CDE", 2, 2, "97000", 0, 0},
        {"ABC", "CDE", 2, 2, "97530", 3, 3},
        {"ABC", "CDE", 2, 2, "97058", 5, 5},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct quorum_set set = make_quorum_set(cases[index].voters, cases[index].write,
                                                cases[index].next, cases[index].write_next);
        uint64_t times[QUORUM_MEMBERS_MAX] = {0};
        for (int32_t member = 0; member < set.member_count; member++) {
            times[member] =
                (uint64_t)(cases[index].times[set.members[member].node.value - 1] - '0');
        }
        CHECK_INT(quorum_lease_since_ns(&set, times), cases[index].lease);
        CHECK_INT(quorum_last_contact_ns(&set, times), cases[index].check_quorum);
    }
}

TEST(quorum_last_contact_ns, needs_a_majority_if_unclean_with_w_1)
{
    struct quorum_config config = make_config("ABCD", 1);
    config.rules.read_quorum = 1;
    config.rules.unclean_election = true;
    struct quorum_set set;
    quorum_set_init(&set, &config, nullptr);

    CHECK_INT(quorum_last_contact_ns(&set, (uint64_t[]){9, 7, 5, 0}), 5);
    CHECK_INT(quorum_lease_since_ns(&set, (uint64_t[]){9, 7, 5, 0}), 7);
}

/* Return the latest time confirmed by a quorum of each configuration, by trying every time.
 * @is_quorum marks the quorums. */
static uint64_t reference_since(const struct reference *reference,
                                const uint64_t *by_label,
                                bool (*is_quorum)[VOTER_MASKS_MAX])
{
    for (uint64_t time = TIME_MAX; time > 0; time--) {
        uint32_t confirmed = 0;
        for (int32_t label = 0; label < reference->label_count; label++) {
            confirmed |= (uint32_t)(by_label[label] >= time) << label;
        }
        if (is_quorum[0][confirmed] && (reference->half_count == 1 || is_quorum[1][confirmed])) {
            return time;
        }
    }
    return 0;
}

/* QUO-5, QUO-7, QUO-14: the result is the latest time at which the confirming voters intersect
 * every election quorum. */
TEST(quorum_lease_since_ns, matches_brute_force_search)
{
    static struct reference reference;
    struct prng prng = prng_of(case_seed(1), 4);
    struct quorum_set set;
    uint64_t count = case_scale(200000);

    for (uint64_t round = 0; round < count; round++) {
        if (round % CASES_PER_SET == 0) {
            reference_generate(&prng, round % CASES_PER_WIDE_SET == 0 ? VOTER_LABELS_MAX : 5,
                               &reference, &set);
        }
        uint64_t by_label[VOTER_LABELS_MAX];
        uint64_t times[QUORUM_MEMBERS_MAX] = {0};
        for (int32_t label = 0; label < reference.label_count; label++) {
            by_label[label] = prng_below(&prng, TIME_MAX + 1);
        }
        for (int32_t member = 0; member < set.member_count; member++) {
            times[member] = by_label[set.members[member].node.value - 1];
        }
        CHECK_INT(quorum_lease_since_ns(&set, times),
                  reference_since(&reference, by_label, reference.is_lease));
        CHECK_INT(quorum_last_contact_ns(&set, times),
                  reference_since(&reference, by_label, reference.is_check_quorum));
    }
}
