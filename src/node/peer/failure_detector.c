/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/failure_detector.h"

#include "base/assert.h"

/* Inverse smoothing factors for the mean and the deviation, as in TCP. */
#define MEAN_SHARE      8
#define DEVIATION_SHARE 4

/* Number of deviations tolerated. */
#define DEVIATIONS 6

/* The longest heartbeat interval is tracked over two windows of this many heartbeats: the last 30
 * to 60 s at 20 per second. */
#define WINDOW_HEARTBEATS 600U

static uint64_t max_of(uint64_t left, uint64_t right)
{
    return left > right ? left : right;
}

void failure_detector_init(struct failure_detector *failure_detector,
                           const struct failure_detector_bounds *bounds,
                           uint64_t now_ns)
{
    ASSERT(bounds->poll_ns > 0);
    ASSERT(bounds->min_ns > 0);
    ASSERT(bounds->min_ns <= bounds->max_ns);
    *failure_detector =
        (struct failure_detector){.bounds = *bounds, .heard_ns = now_ns, .polled_ns = now_ns};
}

/* Treat an unusually long gap since the last poll as a stall of this process, not as silence from
 * the peer. */
static void account_for_pause(struct failure_detector *suspicion, uint64_t now_ns)
{
    ASSERT(now_ns >= suspicion->polled_ns);
    uint64_t since_ns = now_ns - suspicion->polled_ns;
    if (since_ns > 2 * suspicion->bounds.poll_ns) {
        suspicion->paused_ns += since_ns - suspicion->bounds.poll_ns;
    }
    suspicion->polled_ns = now_ns;
}

/* Return the time since the last heartbeat, excluding local pauses. */
static uint64_t silence_ns(const struct failure_detector *suspicion, uint64_t now_ns)
{
    ASSERT(now_ns >= suspicion->heard_ns);
    uint64_t since_ns = now_ns - suspicion->heard_ns;
    return since_ns > suspicion->paused_ns ? since_ns - suspicion->paused_ns : 0;
}

void failure_detector_on_heartbeat(struct failure_detector *failure_detector, uint64_t now_ns)
{
    account_for_pause(failure_detector, now_ns);
    uint64_t interval_ns = silence_ns(failure_detector, now_ns);
    failure_detector->heard_ns = now_ns;
    failure_detector->paused_ns = 0;
    if (interval_ns > failure_detector->bounds.max_ns) {
        return; /* The gap was an outage, so do not count it as a heartbeat interval. */
    }
    if (!failure_detector->has_mean) {
        failure_detector->has_mean = true;
        failure_detector->mean_ns = interval_ns;
        failure_detector->deviation_ns = interval_ns / 2;
    }
    uint64_t mean_ns = failure_detector->mean_ns;
    uint64_t off_ns = interval_ns > mean_ns ? interval_ns - mean_ns : mean_ns - interval_ns;
    failure_detector->mean_ns = mean_ns - mean_ns / MEAN_SHARE + interval_ns / MEAN_SHARE;
    failure_detector->deviation_ns = failure_detector->deviation_ns -
                                     failure_detector->deviation_ns / DEVIATION_SHARE +
                                     off_ns / DEVIATION_SHARE;
    if (++failure_detector->window_heartbeats == WINDOW_HEARTBEATS) {
        failure_detector->window_heartbeats = 0;
        failure_detector->longest_ns[1] = failure_detector->longest_ns[0];
        failure_detector->longest_ns[0] = 0;
    }
    failure_detector->longest_ns[0] = max_of(failure_detector->longest_ns[0], interval_ns);
}

uint64_t failure_detector_timeout_ns(const struct failure_detector *failure_detector)
{
    const struct failure_detector_bounds *bounds = &failure_detector->bounds;
    uint64_t longest_ns = max_of(failure_detector->longest_ns[0], failure_detector->longest_ns[1]);
    uint64_t usual_ns = failure_detector->mean_ns + DEVIATIONS * failure_detector->deviation_ns;
    uint64_t timeout_ns = max_of(usual_ns, longest_ns + longest_ns / 2);
    timeout_ns = max_of(timeout_ns, bounds->min_ns);
    timeout_ns = timeout_ns < bounds->max_ns ? timeout_ns : bounds->max_ns;
    ASSERT(timeout_ns >= bounds->min_ns); /* SUS-1 */
    return timeout_ns;
}

bool failure_detector_poll(struct failure_detector *failure_detector, uint64_t now_ns)
{
    account_for_pause(failure_detector, now_ns);
    return silence_ns(failure_detector, now_ns) >
           failure_detector_timeout_ns(failure_detector); /* SUS-2 */
}
