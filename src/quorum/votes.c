/* SPDX-License-Identifier: Apache-2.0 */
#include "quorum/votes.h"

#include "base/assert.h"
#include "base/mutant.h"

ASSERT_STATIC((int)QUORUM_RESPONSE_UNREADABLE < (int)QUORUM_RESPONSE_GRANTED,
              "a definite response must override UNREADABLE");
ASSERT_STATIC((int)QUORUM_RESPONSE_GRANTED < (int)QUORUM_RESPONSE_REFUSED,
              "a negative response must override a positive one");

static bool is_definite(enum quorum_response response)
{
    return response >= QUORUM_RESPONSE_GRANTED;
}

bool quorum_record_response(const struct quorum_set *set,
                            enum quorum_response *responses,
                            int32_t member,
                            enum quorum_response response)
{
    ASSERT(member >= 0); /* QUO-8: only voters are counted. */
    ASSERT(member < set->member_count);
    ASSERT(response != QUORUM_RESPONSE_NONE);
    ASSERT(response <= QUORUM_RESPONSE_REFUSED);

    enum quorum_response before = responses[member];
    if (response > before) {
        responses[member] = response;
    }
    ASSERT(responses[member] >= before);
    return !is_definite(before) || !is_definite(response) || before == response;
}

static bool is_positive(enum quorum_response response)
{
    if (MUTANT(refusal_is_positive) && response >= QUORUM_RESPONSE_REFUSED) {
        return true;
    }
    if (MUTANT(unreadable_is_denial) && response == QUORUM_RESPONSE_UNREADABLE) {
        return true;
    }
    return response == QUORUM_RESPONSE_GRANTED; /* QUO-11 */
}

/* Count the @responses of configuration @half, which is 1 only during joint consensus. */
static struct quorum_tally quorum_tally_of(const struct quorum_set *set,
                                           int32_t half,
                                           const enum quorum_response *responses)
{
    ASSERT(half >= 0);
    ASSERT(half < set->half_count);

    const struct quorum_half *voters = &set->halves[half];
    struct quorum_tally tally = {0};
    for (int32_t voter = 0; voter < voters->voter_count; voter++) {
        enum quorum_response response = responses[voters->members[voter]];
        if (is_positive(response)) {
            tally.positive++;
        } else if (response == QUORUM_RESPONSE_NONE) {
            tally.open++;
        } else if (response == QUORUM_RESPONSE_UNREADABLE) {
            tally.unreadable++;
        } else {
            tally.negative++;
        }
    }
    ASSERT(tally.positive + tally.negative + tally.unreadable + tally.open == voters->voter_count);
    return tally;
}

/* Return the result for one configuration that needs @positive positive responses and @responses
 * responses in total. */
static enum quorum_decision decide_half(struct quorum_tally tally,
                                        int32_t positive,
                                        int32_t responses)
{
    int32_t responded = tally.positive + tally.negative + tally.unreadable;
    ASSERT(positive >= 1);
    ASSERT(responses >= positive);
    ASSERT(responses <= responded + tally.open);

    if (tally.positive + tally.open + tally.unreadable < positive) {
        return QUORUM_DECISION_NO;
    }
    if (tally.positive + tally.open < positive) {
        return QUORUM_DECISION_STUCK;
    }
    bool is_enough = tally.positive >= positive && responded >= responses;
    return is_enough ? QUORUM_DECISION_YES : QUORUM_DECISION_OPEN;
}

/* Combine the vote results of the two configurations of a joint consensus by taking the worse one.
 * From worst to best: NO, STUCK (too few usable responses to decide), OPEN (still waiting), YES. */
static enum quorum_decision combine_decisions(enum quorum_decision left, enum quorum_decision right)
{
    static const enum quorum_decision worst_first[] = {
        QUORUM_DECISION_NO,
        QUORUM_DECISION_STUCK,
        QUORUM_DECISION_OPEN,
    };

    for (size_t index = 0; index < COUNT_OF(worst_first); index++) {
        if (left == worst_first[index] || right == worst_first[index]) {
            return worst_first[index];
        }
    }
    ASSERT(left == QUORUM_DECISION_YES);  /* QUO-7 */
    ASSERT(right == QUORUM_DECISION_YES); /* QUO-7 */
    return QUORUM_DECISION_YES;
}

/* Decide a vote from @responses. In each configuration of @set (two during joint consensus), an
 * election quorum must have granted its vote. If @is_prevote, the voters that answered at all
 * must also be enough for a write quorum. */
static enum quorum_decision decide(const struct quorum_set *set,
                                   const enum quorum_response *responses,
                                   bool is_prevote)
{
    ASSERT(set->half_count >= 1);

    enum quorum_decision decision = QUORUM_DECISION_YES;
    for (int32_t half = 0; half < set->half_count; half++) {
        struct quorum_tally tally = quorum_tally_of(set, half, responses);
        int32_t election = set->halves[half].election;
        int32_t needed = is_prevote ? set->halves[half].prevote : election;
        decision = combine_decisions(decision, decide_half(tally, election, needed));
    }
    return decision;
}

enum quorum_decision quorum_decide_prevote(const struct quorum_set *set,
                                           const enum quorum_response *responses)
{
    return decide(set, responses, true);
}

enum quorum_decision quorum_decide_election(const struct quorum_set *set,
                                            const enum quorum_response *responses)
{
    return decide(set, responses, false);
}

bool quorum_all_responded(const struct quorum_set *set, const enum quorum_response *responses)
{
    for (int32_t member = 0; member < set->member_count; member++) {
        if (responses[member] == QUORUM_RESPONSE_NONE) {
            return false;
        }
    }
    return true;
}

bool quorum_enough_responded(const struct quorum_set *set, const enum quorum_response *responses)
{
    bool is_enough = true;
    for (int32_t index = 0; index < set->half_count; index++) {
        const struct quorum_half *half = &set->halves[index];
        int32_t responded = 0;
        for (int32_t voter = 0; voter < half->voter_count; voter++) {
            responded += responses[half->members[voter]] != QUORUM_RESPONSE_NONE;
        }
        if (half->voter_count > 1) {
            ASSERT(half->prevote > 1); /* A replica's own response must never be enough. */
        }
        is_enough = is_enough && responded >= half->prevote; /* QUO-7 */
    }
    return is_enough;
}
