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
 *   SUS-1  A node never suspects a peer of having failed if the peer's heartbeats arrive within the
 *          minimum timeout. This holds even if the node itself was paused
 *   SUS-2  A silent peer is suspected within the maximum timeout plus one poll interval
 *
 * Threads: one owner. The caller passes in the time.
 */
#ifndef PEER_FAILURE_DETECTOR_H
#define PEER_FAILURE_DETECTOR_H

#include <stdbool.h>
#include <stdint.h>

struct failure_detector_bounds {
    uint64_t poll_ns; /* Interval between calls to failure_detector_poll. */
    uint64_t min_ns;  /* Minimum timeout. */
    uint64_t max_ns;  /* Maximum timeout. */
};

/* State for one peer. Fields are private. */
struct failure_detector {
    struct failure_detector_bounds bounds;
    uint64_t heard_ns;
    uint64_t polled_ns;
    uint64_t paused_ns; /* How long this process has been stalled since the last heartbeat. */
    uint64_t mean_ns;
    uint64_t deviation_ns;
    /* Longest gap between heartbeats in the current and in the previous window of WINDOW_HEARTBEATS
     * heartbeats. */
    uint64_t longest_ns[2];
    uint32_t window_heartbeats;
    bool has_mean;
};

/** Initialize @failure_detector as if a heartbeat had arrived at @now_ns. */
void failure_detector_init(struct failure_detector *failure_detector,
                           const struct failure_detector_bounds *bounds,
                           uint64_t now_ns);

/** Record a heartbeat received at @now_ns. */
void failure_detector_on_heartbeat(struct failure_detector *failure_detector, uint64_t now_ns);

/** Return whether the peer is suspected at @now_ns. Call once per poll interval. */
bool failure_detector_poll(struct failure_detector *failure_detector, uint64_t now_ns);

/** Return the current timeout. */
uint64_t failure_detector_timeout_ns(const struct failure_detector *failure_detector);

#endif /* PEER_FAILURE_DETECTOR_H */
