/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tallies the responses to a pre-vote or a vote.
 *
 * The request goes to all voters of all configurations. Responses may arrive in any order, twice or
 * never, and are stored in an array indexed by voter. After each one, the caller asks for the
 * result:
 *
 *     YES     every configuration has enough positive responses
 *     NO      some configuration can no longer get enough
 *     OPEN    the outstanding responses can still decide
 *
 * With N voters and a write quorum of W, the election quorum is E = N - W + 1. Unclean elections
 * can use a smaller E (sizes.h). Each configuration needs:
 *
 *     request       positive responses   responses in total
 *     pre-vote      E grants             max(E, W)
 *     election      E grants             E
 *
 * A pre-vote also needs W responses, because a leader that reaches fewer voters cannot commit.
 *
 * Any E voters include at least one of the W that stored a committed entry. A voter that cannot
 * read its disk, or has lost unsynced writes, must not count toward those E: it may have stored the
 * entry.
 *
 * A duplicate response changes nothing, and a voter that contradicts itself counts as negative.
 * Each round of each request starts with a zeroed array.
 *
 * Invariants:
 *   QUO-11  In an election, only the response GRANTED counts as yes. Each voter is counted
 *           once in each configuration that it belongs to.
 *   QUO-12  When voters are polled (for example in an election) and their responses have decided
 *           the result as YES or NO, further responses do not change it, unless a voter contradicts
 *           its earlier response.
 *
 * Threads: pure functions.   Memory: arrays owned by the caller, indexed by voter.
 */
#pragma once

#include <stdint.h>

#include "quorum/joint.h"

/* A voter's response. If a voter responds more than once, the value listed later here counts. */
enum quorum_response {
    QUORUM_RESPONSE_NONE = 0,
    QUORUM_RESPONSE_GRANTED,
    QUORUM_RESPONSE_REFUSED,
};

/* The result of a tally. */
enum quorum_decision {
    QUORUM_DECISION_OPEN = 0,
    QUORUM_DECISION_YES,
    QUORUM_DECISION_NO,
};

/** Record the response of voter @member in @responses. Returns false if it contradicts that voter's
 * earlier response, which means the voter is faulty. */
bool quorum_record_response(const struct quorum_set *set,
                            enum quorum_response *responses,
                            int32_t member,
                            enum quorum_response response);

/** Return the result of a pre-vote: whether the candidate may start a real election. */
enum quorum_decision quorum_decide_prevote(const struct quorum_set *set,
                                           const enum quorum_response *responses);

/** Return the result of an election. If the candidate is a voter, @responses includes its own vote,
 * but only after it has written its new epoch (Raft's currentTerm) to disk. */
enum quorum_decision quorum_decide_election(const struct quorum_set *set,
                                            const enum quorum_response *responses);

/** Return whether every voter of @set has responded. */
bool quorum_all_responded(const struct quorum_set *set, const enum quorum_response *responses);

/**
 * Return whether enough voters have responded for a restarted replica to participate again.
 *
 * At startup, a replica queries the voters to find out whether its disk has lost writes. It needs
 * max(E, W) responses in each configuration, where E and W are the sizes of the election and write
 * quorums. The responders then overlap every earlier election quorum and write quorum. The replica
 * counts itself as a responder, but that alone is enough only if it is the only voter.
 */
bool quorum_enough_responded(const struct quorum_set *set, const enum quorum_response *responses);
