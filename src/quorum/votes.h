/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tallies the voters' responses to a pre-vote, a vote, or a query whether an entry ever existed.
 *
 * The request goes to all voters of all configurations. Responses may arrive in any order, twice or
 * never, and are stored in an array indexed by voter. After each one, the caller asks for the
 * result:
 *
 *     YES     every configuration has enough positive responses
 *     NO      some configuration can no longer get enough
 *     STUCK   a yes needs a voter that cannot give a definite response at present
 *             (its data is unreadable, or it is still recovering)
 *     OPEN    the outstanding responses can still decide
 *
 * With N voters and a write quorum of W, the election quorum is E = N - W + 1. Each configuration
 * needs:
 *
 *     request       positive responses   responses in total
 *     pre-vote      E grants             max(E, W)
 *     election      E grants             E
 *     entry query   E "never had it"     E
 *
 * E denials prove that an entry can be dropped: had it been committed, at least one of any E
 * voters would have had it. Only an explicit "never had it" is a denial, because a voter with an
 * unreadable disk or a lost unsynced tail may be that one voter. Treating "I cannot read it" as "I
 * do not have it" has caused some of the worst bugs in replicated logs.
 *
 * If a voter responds more than once, the response with the highest precedence counts: negative,
 * then positive, then "unreadable". So "unreadable" can be superseded, a duplicate changes nothing,
 * and a voter that contradicts itself counts as negative. Each round of each request starts with a
 * zeroed array.
 *
 * Invariants:
 *   QUO-11  In an election, only the response GRANTED counts as yes. When voters are asked whether
 *           they lack an entry, only the response NEVER_HAD_IT counts as yes. Each voter is counted
 *           once in each configuration that it belongs to.
 *   QUO-12  When voters are polled (for example in an election) and their responses have decided
 *           the result as YES or NO, further responses do not change it, unless a voter contradicts
 *           its earlier response.
 *
 * Threads: pure functions.   Memory: arrays owned by the caller, indexed by voter.
 */
#ifndef QUORUM_VOTES_H
#define QUORUM_VOTES_H

#include <stdbool.h>
#include <stdint.h>

#include "quorum/joint.h"

/* A voter's response, in ascending order of precedence. */
enum quorum_response {
    QUORUM_RESPONSE_NONE = 0,
    /* The voter cannot answer, because its log is damaged or it is still recovering. */
    QUORUM_RESPONSE_UNREADABLE,
    QUORUM_RESPONSE_GRANTED,      /* For votes. */
    QUORUM_RESPONSE_NEVER_HAD_IT, /* The voter never had the log entry that it was asked about. */
    QUORUM_RESPONSE_REFUSED,      /* For votes. */
    /* The voter has, or may have had, the log entry that it was asked about. */
    QUORUM_RESPONSE_MAY_HAVE_HAD,
};

/* The result of a tally. */
enum quorum_decision {
    QUORUM_DECISION_OPEN = 0,
    QUORUM_DECISION_YES,
    QUORUM_DECISION_NO,
    QUORUM_DECISION_STUCK,
};

/* Response counts for one configuration. */
struct quorum_tally {
    int32_t positive;
    int32_t negative;
    int32_t unreadable;
    int32_t open; /* No response yet. */
};

/** Record the response of voter @member in @responses. Returns false if it contradicts that voter's
 * earlier response, which means the voter is faulty. */
bool quorum_record_response(const struct quorum_set *set,
                            enum quorum_response *responses,
                            int32_t member,
                            enum quorum_response response);

/** Count the @responses from the voters of one configuration in @set. @half is its index: 0, or 0
 * or 1 during joint consensus. @positive is the response that counts as yes. */
struct quorum_tally quorum_tally_of(const struct quorum_set *set,
                                    int32_t half,
                                    const enum quorum_response *responses,
                                    enum quorum_response positive);

/** Return the result of a pre-vote: whether the candidate may start a real election. */
enum quorum_decision quorum_decide_prevote(const struct quorum_set *set,
                                           const enum quorum_response *responses);

/** Return the result of an election. If the candidate is a voter, @responses includes its own vote,
 * but only after it has written its new epoch (Raft's currentTerm) to disk. */
enum quorum_decision quorum_decide_election(const struct quorum_set *set,
                                            const enum quorum_response *responses);

/** Decide whether @responses prove that an entry was never committed and may be dropped. */
enum quorum_decision quorum_decide_absence(const struct quorum_set *set,
                                           const enum quorum_response *responses);

/** Return whether every voter of @set has responded. */
bool quorum_all_responded(const struct quorum_set *set, const enum quorum_response *responses);

/**
 * Return whether enough voters have responded for a restarted replica to participate again.
 *
 * The replica needs responses from max(E, W) voters of each configuration, where E and W are the
 * sizes of the election and write quorums. Such a set intersects every quorum that the replica may
 * have been part of before its disk lost writes. Any response counts, including the replica's own.
 * With more than one voter, max(E, W) > 1, so at least one response comes from another replica.
 */
bool quorum_enough_responded(const struct quorum_set *set, const enum quorum_response *responses);

#endif /* QUORUM_VOTES_H */
