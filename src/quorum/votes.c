/* SPDX-License-Identifier: Apache-2.0 */
#include "quorum/votes.h"

#include "base/assert.h"
#include "base/mutant.h"

static_assert((int)QUORUM_RESPONSE_GRANTED < (int)QUORUM_RESPONSE_REFUSED,
              "a negative response must override a positive one");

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
    responses[member] = MAX(response, before);
    return before == QUORUM_RESPONSE_NONE || before == response;
}

/* Return how many voters of the configuration @half have given the response @wanted. */
static int32_t count_responses(const struct quorum_half *half,
                               const enum quorum_response *responses,
                               enum quorum_response wanted)
{
    int32_t count = 0;
    for (int32_t voter = 0; voter < half->voter_count; voter++) {
        count += responses[half->members[voter]] == wanted;
    }
    return count;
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
    for (int32_t index = 0; index < set->half_count; index++) { /* QUO-7 */
        const struct quorum_half *half = &set->halves[index];
        int32_t granted = count_responses(half, responses, QUORUM_RESPONSE_GRANTED); /* QUO-11 */
        int32_t open = count_responses(half, responses, QUORUM_RESPONSE_NONE);
        int32_t responded = half->voter_count - open;
        ASSERT(half->election >= 1);
        if (MUTANT(refusal_is_positive)) {
            granted = responded;
        }
        if (granted + open < half->election) {
            return QUORUM_DECISION_NO;
        }
        if (granted < half->election || (is_prevote && responded < half->prevote)) {
            decision = QUORUM_DECISION_OPEN;
        }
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
        int32_t responded =
            half->voter_count - count_responses(half, responses, QUORUM_RESPONSE_NONE);
        if (half->voter_count > 1) {
            ASSERT(half->prevote > 1); /* A replica's own response must never be enough. */
        }
        is_enough = is_enough && responded >= half->prevote; /* QUO-7 */
    }
    return is_enough;
}
