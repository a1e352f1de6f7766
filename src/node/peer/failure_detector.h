/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/peer/failure_detector - how long a peer may be silent before it is taken for dead.
 *
 * Part of the path:  beats of a peer -> [suspicion] -> the node tells the replicas that follow it
 *
 * A fixed time is wrong on some machine: short, it raises false alarms where the processors are
 * busy; long, it makes each failover wait. So the time follows what the peer does. Of its beats'
 * intervals the mean and the mean deviation are kept, as TCP does for round trips, and the longest
 * of late, since what happened a minute ago under load will happen again:
 *
 *     time-out = the larger of  mean + 6 deviations,  1.5 times the longest of late
 *                and never outside of the given bounds
 *
 * Silence can be our own fault. A process that was not run for a second finds that it has heard
 * nobody for a second, and would suspect all at once. It also finds that its own last look is a
 * second ago: that time is not counted.
 *
 *     beats     |  |  |  |                  |  |  |
 *     looks     | | | | | |      paused     | | | |      at the next look: 5 of the 6 were ours
 *
 * Suspicion costs time when it is wrong, never safety: that rests on votes.
 *
 * Invariants:
 *   SUS-1  A peer that beats within the least time-out is never suspected, however we are run
 *   SUS-2  A peer that is silent is suspected within the greatest time-out and one look
 *
 * Threads: one owner. No clock: times are arguments.
 */
#ifndef PEER_FAILURE_DETECTOR_H
#define PEER_FAILURE_DETECTOR_H

#include <stdbool.h>
#include <stdint.h>

struct suspicion_bounds {
    uint64_t look_ns;  /* How often suspicion_look is called. */
    uint64_t least_ns; /* The time-out is never below this, */
    uint64_t most_ns;  /* nor above this. */
};

/* One peer. Fields are private. */
struct suspicion {
    struct suspicion_bounds bounds;
    uint64_t heard_ns;
    uint64_t looked_ns;
    uint64_t excused_ns; /* Since it was heard, we were not run for so long. */
    uint64_t mean_ns;
    uint64_t deviation_ns;
    uint64_t longest_ns[2]; /* Interval of this window of beats, and of the one before. */
    uint32_t window_beats;
    bool has_mean;
};

/** Set up @suspicion of a peer that counts as heard at @now_ns. */
void suspicion_init(struct suspicion *suspicion,
                    const struct suspicion_bounds *bounds,
                    uint64_t now_ns);

/** Note that the peer was heard at @now_ns. */
void suspicion_heard(struct suspicion *suspicion, uint64_t now_ns);

/** Return whether the peer is suspected at @now_ns. Called every look_ns, as far as we are run. */
bool suspicion_look(struct suspicion *suspicion, uint64_t now_ns);

/** Return how long the peer may be silent now. */
uint64_t suspicion_timeout_ns(const struct suspicion *suspicion);

#endif /* PEER_FAILURE_DETECTOR_H */
