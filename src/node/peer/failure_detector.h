/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adaptive failure detector: decides how long a peer may be silent before it is suspected.
 *
 * A fixed timeout either raises false alarms on busy machines or slows every failover. Like TCP's
 * retransmission timer, this one tracks the mean and mean deviation of the heartbeat intervals, and
 * also the longest recent interval:
 *
 *     timeout = max(mean + 6 * deviation, 1.5 * longest), clamped to the bounds
 *
 * Time during which the local process was paused does not count as silence, or it would suspect all
 * peers at once. Pauses show up as gaps between polls. A false suspicion costs time but never
 * safety, which depends on votes.
 *
 * Invariants:
 *   SUS-1  A peer whose heartbeats arrive within the minimum timeout is never suspected, regardless
 *          of local pauses
 *   SUS-2  A silent peer is suspected within the maximum timeout plus one poll interval
 *
 * Threads: one owner. The caller passes in the time.
 */
#ifndef PEER_FAILURE_DETECTOR_H
#define PEER_FAILURE_DETECTOR_H

#include <stdbool.h>
#include <stdint.h>

struct suspicion_bounds {
    uint64_t look_ns;  /* Interval between calls to suspicion_look. */
    uint64_t least_ns; /* Minimum timeout. */
    uint64_t most_ns;  /* Maximum timeout. */
};

/* State for one peer. Fields are private. */
struct suspicion {
    struct suspicion_bounds bounds;
    uint64_t heard_ns;
    uint64_t looked_ns;
    uint64_t excused_ns; /* Local pause time since the last heartbeat. */
    uint64_t mean_ns;
    uint64_t deviation_ns;
    uint64_t longest_ns[2]; /* Longest interval in the current and the previous window. */
    uint32_t window_beats;
    bool has_mean;
};

/** Initialize @suspicion as if a heartbeat had arrived at @now_ns. */
void suspicion_init(struct suspicion *suspicion,
                    const struct suspicion_bounds *bounds,
                    uint64_t now_ns);

/** Record a heartbeat received at @now_ns. */
void suspicion_heard(struct suspicion *suspicion, uint64_t now_ns);

/** Return whether the peer is suspected at @now_ns. Call once per poll interval. */
bool suspicion_look(struct suspicion *suspicion, uint64_t now_ns);

/** Return the current timeout. */
uint64_t suspicion_timeout_ns(const struct suspicion *suspicion);

#endif /* PEER_FAILURE_DETECTOR_H */
