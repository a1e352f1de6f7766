/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of vote tallies (quorum/votes.c): hand-written cases, and comparison with a brute-force
 * search.
 */
#include "generate.h"
#include "lib/case.h"
#include "quorum/votes.h"

enum { CASES_PER_SET = 500, CASES_PER_WIDE_SET = 10000, RESPONSE_KINDS = 3 };

/* Decode a response symbol: + yes, - no, . none yet. */
static enum quorum_response response_of(char symbol)
{
    switch (symbol) {
    case '+':
        return QUORUM_RESPONSE_GRANTED;
    case '-':
        return QUORUM_RESPONSE_REFUSED;
    default:
        return QUORUM_RESPONSE_NONE;
    }
}

static char label_of(enum quorum_decision decision)
{
    return "oyn"[decision];
}

/* `responses` has one response per voter. `expected` has the results of the pre-vote and the
 * election: y yes, n no, o open. */
TEST(quorum_decide, matches_hand_written_cases)
{
    static const struct {
        const char *voters, *next;
        int32_t write, write_next;
        const char *responses, *expected;
    } cases[] = {
        /* W = 2, E = 2 of 3: two responses decide either way. */
        {"ABC", nullptr, 2, 0, "...", "oo"},
        {"ABC", nullptr, 2, 0, "+..", "oo"},
        {"ABC", nullptr, 2, 0, "+.+", "yy"},
        {"ABC", nullptr, 2, 0, "+-.", "oo"},
        {"ABC", nullptr, 2, 0, "--.", "nn"},
        {"ABC", nullptr, 2, 0, "+--", "nn"},
        /* W = 4, E = 2 of 5: a pre-vote needs four responses, two of them grants. */
        {"ABCDE", nullptr, 4, 0, "++...", "oy"},
        {"ABCDE", nullptr, 4, 0, "++-..", "oy"},
        {"ABCDE", nullptr, 4, 0, "++--.", "yy"},
        {"ABCDE", nullptr, 4, 0, "+---.", "oo"},
        {"ABCDE", nullptr, 4, 0, "+----", "nn"},
        /* W = 1, E = 3 of 3: one rejection decides. */
        {"ABC", nullptr, 1, 0, "++.", "oo"},
        {"ABC", nullptr, 1, 0, "++-", "nn"},
        /* W = 3, E = 1 of 3: one grant elects. */
        {"ABC", nullptr, 3, 0, "+..", "oy"},
        {"ABC", nullptr, 3, 0, "+--", "yy"},
        /* The change ABC -> CDE needs both configurations; C counts in both. */
        {"ABC", "CDE", 2, 2, "++...", "oo"},
        {"ABC", "CDE", 2, 2, "+.+..", "oo"},
        {"ABC", "CDE", 2, 2, "+.++.", "yy"},
        {"ABC", "CDE", 2, 2, "++.--", "nn"},
        {"ABC", "CDE", 2, 2, "--+++", "nn"},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct quorum_set set = make_quorum_set(cases[index].voters, cases[index].write,
                                                cases[index].next, cases[index].write_next);

        enum quorum_response votes[QUORUM_MEMBERS_MAX] = {QUORUM_RESPONSE_NONE};

        for (int32_t member = 0; member < set.member_count; member++) {
            char symbol = cases[index].responses[set.members[member].node.value - 1];
            votes[member] = response_of(symbol);
        }
        char decided[] = {label_of(quorum_decide_prevote(&set, votes)),
                          label_of(quorum_decide_election(&set, votes)), 0};
        CHECK_TEXT(decided, cases[index].expected);
    }
}

/* Bitmasks of the voters that gave each response. */
struct responses {
    uint32_t yes;
    uint32_t no;
    uint32_t open;
};

/* Return whether @yes plus some subset of @missing is an election quorum of each configuration. */
static bool can_reach_quorum(const struct reference *reference, uint32_t yes, uint32_t missing)
{
    uint32_t more = missing;
    for (;;) {
        uint32_t granted = yes | more;
        if (reference->is_election[0][granted] &&
            (reference->half_count == 1 || reference->is_election[1][granted])) {
            return true;
        }
        if (more == 0) {
            return false;
        }
        more = (more - 1) & missing;
    }
}

static enum quorum_decision reference_decision(const struct reference *reference,
                                               const struct responses *responses,
                                               bool is_prevote)
{
    if (!can_reach_quorum(reference, responses->yes, responses->open)) {
        return QUORUM_DECISION_NO;
    }
    uint32_t responded = responses->yes | responses->no;
    bool is_enough = can_reach_quorum(reference, responses->yes, 0);
    for (int32_t half = 0; half < reference->half_count && is_prevote; half++) {
        is_enough = is_enough && reference->is_write[half][responded] &&
                    reference->is_election[half][responded];
    }
    return is_enough ? QUORUM_DECISION_YES : QUORUM_DECISION_OPEN;
}

static struct responses random_responses(struct prng *prng, int32_t label_count)
{
    struct responses responses = {0};
    uint32_t *const kinds[RESPONSE_KINDS] = {&responses.yes, &responses.no, &responses.open};
    for (int32_t label = 0; label < label_count; label++) {
        *kinds[prng_below(prng, RESPONSE_KINDS)] |= UINT32_C(1) << label;
    }
    return responses;
}

/* Record @responses in @table through the public API. */
static void responses_put(const struct quorum_set *set,
                          const struct responses *responses,
                          enum quorum_response *table)
{
    for (int32_t member = 0; member < set->member_count; member++) {
        uint32_t bit = voter_bit(set, member);
        char symbol = responses->yes & bit ? '+' : '-';
        if (!(responses->open & bit)) {
            CHECK(quorum_record_response(set, table, member, response_of(symbol)));
        }
    }
}

/* QUO-7, QUO-11, QUO-12: compare with all possible outstanding responses, and check that a yes or
 * no is final. */
TEST(quorum_decide, matches_brute_force_search)
{
    static struct reference reference;
    struct prng prng = prng_of(case_seed(1), 2);
    struct quorum_set set;
    uint64_t count = case_scale(200000);

    for (uint64_t round = 0; round < count; round++) {
        if (round % CASES_PER_SET == 0) {
            reference_generate(&prng, round % CASES_PER_WIDE_SET == 0 ? VOTER_LABELS_MAX : 5,
                               &reference, &set);
        }
        struct responses responses = random_responses(&prng, reference.label_count);

        enum quorum_response votes[QUORUM_MEMBERS_MAX] = {QUORUM_RESPONSE_NONE};

        responses_put(&set, &responses, votes);

        enum quorum_decision election = quorum_decide_election(&set, votes);
        CHECK_INT(quorum_decide_prevote(&set, votes),
                  reference_decision(&reference, &responses, true));
        CHECK_INT(election, reference_decision(&reference, &responses, false));

        struct responses more = random_responses(&prng, reference.label_count);
        uint32_t pending = responses.open;
        more = (struct responses){.yes = more.yes & pending,
                                  .no = more.no & pending,
                                  .open = ~((more.yes | more.no) & pending)};
        responses_put(&set, &more, votes);
        if (election == QUORUM_DECISION_YES || election == QUORUM_DECISION_NO) {
            CHECK_INT(quorum_decide_election(&set, votes), election);
        }
    }
}

/* A duplicate counts once, and a contradiction counts as negative. */
TEST(quorum_record_response, keeps_the_highest_precedence)
{
    struct quorum_config config = make_config("ABC", 2);
    struct quorum_set set;
    quorum_set_init(&set, &config, nullptr);

    enum quorum_response responses[3] = {QUORUM_RESPONSE_NONE};

    CHECK(quorum_record_response(&set, responses, 0, QUORUM_RESPONSE_GRANTED));
    CHECK(quorum_record_response(&set, responses, 0, QUORUM_RESPONSE_GRANTED));
    CHECK_INT(quorum_decide_election(&set, responses), QUORUM_DECISION_OPEN);

    CHECK(quorum_record_response(&set, responses, 1, QUORUM_RESPONSE_GRANTED));
    CHECK_INT(responses[1], QUORUM_RESPONSE_GRANTED);

    CHECK(!quorum_record_response(&set, responses, 1, QUORUM_RESPONSE_REFUSED));
    CHECK(!quorum_record_response(&set, responses, 1, QUORUM_RESPONSE_GRANTED));
    CHECK_INT(responses[1], QUORUM_RESPONSE_REFUSED);
}

static void put_non_member(void *ctx)
{
    struct quorum_set *set = ctx;

    enum quorum_response responses[QUORUM_MEMBERS_MAX] = {QUORUM_RESPONSE_NONE};
    struct replica_id non_member = make_member('a');
    (void)quorum_record_response(set, responses, quorum_set_find(set, &non_member),
                                 QUORUM_RESPONSE_GRANTED);
}

/* QUO-8: only voters have an index. */
TEST(quorum_record_response, aborts_on_a_non_voter)
{
    struct quorum_config config = make_config("ABC", 2);
    struct quorum_set set;
    quorum_set_init(&set, &config, nullptr);

    EXPECT_ABORT(put_non_member, &set);
}

/* `pyralog why` uses this to report that all voters have responded without a decision. */
TEST(quorum_all_responded, counts_every_voter_of_both_configurations)
{
    struct quorum_config from = make_config("AB", 2);
    struct quorum_config to = make_config("BC", 2);
    struct quorum_set set;
    quorum_set_init(&set, &from, &to);

    enum quorum_response responses[] = {QUORUM_RESPONSE_REFUSED, QUORUM_RESPONSE_GRANTED,
                                        QUORUM_RESPONSE_NONE};

    CHECK(!quorum_all_responded(&set, responses));
    responses[2] = QUORUM_RESPONSE_GRANTED;
    CHECK(quorum_all_responded(&set, responses));
}

/* A replica with a rolled-back disk must reach a peer that remembers its earlier state before it
 * votes. */
TEST(quorum_enough_responded, needs_the_larger_of_e_and_w)
{
    static const struct {
        const char *voters, *next;
        int32_t write, write_next;
        const char *responses;
        bool expected;
    } cases[] = {
        /* A needs itself and one other of three. */
        {"ABC", nullptr, 2, 0, "+..", false},
        {"ABC", nullptr, 2, 0, "+-.", true},
        {"ABC", nullptr, 2, 0, "+.+", true},
        /* W = 4 of 5 needs four; W = 1 of 3 needs E = 3. */
        {"ABCDE", nullptr, 4, 0, "+++..", false},
        {"ABCDE", nullptr, 4, 0, "++++.", true},
        {"ABC", nullptr, 1, 0, "++.", false},
        /* A sole voter needs only itself. */
        {"A", nullptr, 1, 0, ".", false},
        {"A", nullptr, 1, 0, "+", true},
        /* A membership change needs both configurations. */
        {"ABC", "CDE", 2, 2, "++...", false},
        {"ABC", "CDE", 2, 2, "+.++.", true},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct quorum_set set = make_quorum_set(cases[index].voters, cases[index].write,
                                                cases[index].next, cases[index].write_next);

        enum quorum_response responses[QUORUM_MEMBERS_MAX] = {QUORUM_RESPONSE_NONE};

        for (int32_t member = 0; member < set.member_count; member++) {
            responses[member] = response_of(cases[index].responses[member]);
        }
        CHECK_INT(quorum_enough_responded(&set, responses), cases[index].expected);
    }
}
