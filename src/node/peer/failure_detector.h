/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures how long a peer has been silent.
 *
 * Time during which the local shard was stalled does not count, or it would suspect all peers at
 * once when it resumes. Stalls show up as gaps between polls. A false suspicion costs time but
 * never safety, which depends on votes.
 *
 * Invariants:
 *   SUS-1  However long a shard stalls, that adds at most two poll intervals to a peer's silence.
 *
 * Threads: one owner. The caller passes in the time.
 */
#pragma once

#include <stdint.h>

/* Tracks how long one peer has been silent. The fields are private. */
struct failure_detector {
    uint64_t interval_ns;
    uint64_t polled_ns;
    uint64_t silence_ns; /* As of `polled_ns`. */
};

/** Record that the peer was heard from at @now_ns. The caller polls every @interval_ns. */
void failure_detector_reset(struct failure_detector *detector,
                            uint64_t interval_ns,
                            uint64_t now_ns);

/** Record that the local shard is running at @now_ns. */
void failure_detector_poll(struct failure_detector *detector, uint64_t now_ns);

/** Return how long the peer has been silent at @now_ns, excluding local stalls. */
uint64_t failure_detector_silence_ns(const struct failure_detector *detector, uint64_t now_ns);
