/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leader leases and check-quorum: the latest time at which a quorum confirmed the leader.
 *
 * The leader sends heartbeat rounds and records when it sent each. By confirming a round, a voter
 * states that it has not promised a higher epoch and will not grant a vote for one minimum election
 * timeout. For each voter, the leader keeps the send time of the last confirmed round. Below, N is
 * the number of voters, E is the size of the election quorum, and W that of the write quorum:
 *
 *     N = 5, E = 3, lease quorum N - E + 1 = 3  now
 *     1 (leader)  ------------------------------*     confirms itself as of now
 *     2           ----------------*
 *     3           -----------*                        third latest: the lease starts here
 *     4           ------*
 *     5           (never)
 *
 * N - E + 1 confirmations leave E - 1 voters, too few to elect a leader. So there is no other
 * leader from that send time until one minimum timeout later, and reads can be served locally. The
 * send time is used rather than the time of the response, because the voter's timeout starts
 * between the two. During a membership change, a rival may hold the old, the joint or the new
 * configuration, so the lease needs a quorum in each configuration.
 *
 * Check-quorum is the same computation with max(W, N - E + 1) voters. If the result is older than
 * an election timeout, the leader steps down: it cannot commit, or it may have been replaced.
 *
 * The caller applies the margin for clock drift.
 *
 * Invariants:
 *   QUO-14  A leader's lease runs from the time that it sent a heartbeat. At least N - E + 1 voters
 *           of each configuration must have confirmed that heartbeat or a later one, where N is the
 *           number of voters and E is the election quorum. To pass check-quorum, a leader needs
 *           such confirmations from that many voters or from a write quorum, whichever is larger.
 *
 * Threads: pure functions. They read no clock.
 * Reference: D. Ongaro, "Consensus: bridging theory and practice", 2014, section 6.4.1.
 */
#pragma once

#include <stdint.h>

#include "quorum/joint.h"

/**
 * Return the time at which the leader's current lease starts, or 0 if it has none.
 *
 * @confirmed_ns holds, for each voter, the send time of the last heartbeat that it acknowledged in
 * this epoch, or 0. If the leader is a voter, its own element is the current time.
 */
uint64_t quorum_lease_since_ns(const struct quorum_set *set, const uint64_t *confirmed_ns);

/** Return when the leader was last in contact with enough voters to keep leading (check-quorum), or
 * 0 if never. @confirmed_ns holds each voter's time of last contact: when the leader sent the last
 * heartbeat that the voter confirmed. */
uint64_t quorum_last_contact_ns(const struct quorum_set *set, const uint64_t *confirmed_ns);

/** Return how long a lease lasts. It is an eighth shorter than the election timeout @timeout_ns, to
 * allow for clock drift. */
static inline uint64_t quorum_lease_ns(uint64_t timeout_ns)
{
    return timeout_ns - timeout_ns / 8;
}
