/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/failure_detector.h"

#include "base/assert.h"

/* Inverse smoothing factors for the mean and the deviation, as in TCP. */
#define MEAN_SHARE      8
#define DEVIATION_SHARE 4

/* Number of deviations tolerated. */
#define DEVIATIONS 6

/* Window for the longest interval. Two windows cover 30 to 60 s at 20 heartbeats per second. */
#define WINDOW_BEATS 600U

static uint64_t max_of(uint64_t left, uint64_t right)
{
    return left > right ? left : right;
}

void suspicion_init(struct suspicion *suspicion,
                    const struct suspicion_bounds *bounds,
                    uint64_t now_ns)
{
    ASSERT(bounds->look_ns > 0);
    ASSERT(bounds->least_ns > 0);
    ASSERT(bounds->least_ns <= bounds->most_ns);
    *suspicion = (struct suspicion){.bounds = *bounds, .heard_ns = now_ns, .looked_ns = now_ns};
}

/* Treat an unusually long gap since the last poll as a local pause. */
static void excuse(struct suspicion *suspicion, uint64_t now_ns)
{
    ASSERT(now_ns >= suspicion->looked_ns);
    uint64_t since_ns = now_ns - suspicion->looked_ns;
    if (since_ns > 2 * suspicion->bounds.look_ns) {
        suspicion->excused_ns += since_ns - suspicion->bounds.look_ns;
    }
    suspicion->looked_ns = now_ns;
}

/* Return the time since the last heartbeat, excluding local pauses. */
static uint64_t silence_ns(const struct suspicion *suspicion, uint64_t now_ns)
{
    ASSERT(now_ns >= suspicion->heard_ns);
    uint64_t since_ns = now_ns - suspicion->heard_ns;
    return since_ns > suspicion->excused_ns ? since_ns - suspicion->excused_ns : 0;
}

void suspicion_heard(struct suspicion *suspicion, uint64_t now_ns)
{
    excuse(suspicion, now_ns);
    uint64_t interval_ns = silence_ns(suspicion, now_ns);
    suspicion->heard_ns = now_ns;
    suspicion->excused_ns = 0;
    if (interval_ns > suspicion->bounds.most_ns) {
        return; /* An outage is not a heartbeat interval. */
    }
    if (!suspicion->has_mean) {
        suspicion->has_mean = true;
        suspicion->mean_ns = interval_ns;
        suspicion->deviation_ns = interval_ns / 2;
    }
    uint64_t mean_ns = suspicion->mean_ns;
    uint64_t off_ns = interval_ns > mean_ns ? interval_ns - mean_ns : mean_ns - interval_ns;
    suspicion->mean_ns = mean_ns - mean_ns / MEAN_SHARE + interval_ns / MEAN_SHARE;
    suspicion->deviation_ns = suspicion->deviation_ns - suspicion->deviation_ns / DEVIATION_SHARE +
                              off_ns / DEVIATION_SHARE;
    if (++suspicion->window_beats == WINDOW_BEATS) {
        suspicion->window_beats = 0;
        suspicion->longest_ns[1] = suspicion->longest_ns[0];
        suspicion->longest_ns[0] = 0;
    }
    suspicion->longest_ns[0] = max_of(suspicion->longest_ns[0], interval_ns);
}

uint64_t suspicion_timeout_ns(const struct suspicion *suspicion)
{
    const struct suspicion_bounds *bounds = &suspicion->bounds;
    uint64_t longest_ns = max_of(suspicion->longest_ns[0], suspicion->longest_ns[1]);
    uint64_t usual_ns = suspicion->mean_ns + DEVIATIONS * suspicion->deviation_ns;
    uint64_t timeout_ns = max_of(usual_ns, longest_ns + longest_ns / 2);
    timeout_ns = max_of(timeout_ns, bounds->least_ns);
    timeout_ns = timeout_ns < bounds->most_ns ? timeout_ns : bounds->most_ns;
    ASSERT(timeout_ns >= bounds->least_ns); /* SUS-1 */
    return timeout_ns;
}

bool suspicion_look(struct suspicion *suspicion, uint64_t now_ns)
{
    excuse(suspicion, now_ns);
    return silence_ns(suspicion, now_ns) > suspicion_timeout_ns(suspicion); /* SUS-2 */
}
