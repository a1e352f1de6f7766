/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/shard/throttle.h"

#include "base/assert.h"
#include "partition/partition_limits.h"

enum {
    /* The pause between sends changes in steps of 1/STEP_PARTS of its value. */
    STEP_PARTS = 512,
    LATE_STEPS = 99,
    /* Each slow commit lengthens the pause between sends to lagging followers. A very slow commit
     * counts as several slow ones, but as at most this many, so that one disk stall does not
     * throttle followers for long. */
    LATE_COMMITS_MAX = 8,
    THROTTLE_STEPS_MAX = STEP_PARTS / 2,
    /* The estimate of normal commit latency adapts slowly: it changes in steps of
     * 1/(BASELINE_SLOWDOWN * STEP_PARTS) of its value. */
    BASELINE_SLOWDOWN = 4,
    /* A throttled follower is sent at least this many records per record appended, so that it
     * catches up. */
    GAIN = 2,
    /* A lagging follower earns credit for GAIN records whenever the leader appends one. While it
     * has credit, the leader sends to it without delay. The credit is capped at about this many
     * messages' worth of records, and starts at that cap. */
    DEBT_PIECES = 16,
};

/* A fast commit shortens the pause between sends to lagging followers. The pause shrinks by one
 * step for every STEP_NS that has passed since the previous commit. */
#define STEP_NS  UINT64_C(1000000)
#define QUIET_NS UINT64_C(200000000)
/* The shortest delay between sends to a follower that is catching up. The delay grows by a
 * percentage, so from a smaller value it would take too long to become effective. */
#define PAUSE_NS_MIN UINT64_C(100000)

/* Return @value_ns, a send delay or a latency estimate, adjusted for one commit. One step is
 * @value_ns / @parts. A slow commit (@is_late) adds LATE_STEPS steps; a fast commit subtracts
 * @steps steps. */
static uint64_t adjust_estimate(uint64_t value_ns, bool is_late, uint64_t steps, uint64_t parts)
{
    ASSERT(steps < parts);

    return is_late ? value_ns + value_ns * LATE_STEPS / parts : value_ns - value_ns * steps / parts;
}

static uint64_t clamp_to(uint64_t value, uint64_t least, uint64_t most)
{
    value = MAX(value, least);
    return MIN(value, most);
}

/* Return whether a follower is catching up, or was a moment ago. */
static bool is_catching_up(const struct throttle *throttle, uint64_t now_ns)
{
    return throttle->scheduled_ns > 0 && now_ns < throttle->scheduled_ns + QUIET_NS;
}

/* Return the new delay between sends to lagging followers, after a commit that took @spent_ns. A
 * fast commit shortens the delay by @steps steps. A very slow commit counts as several slow ones,
 * because only some commits are timed. */
static uint64_t next_pause(const struct throttle *throttle, uint64_t spent_ns, uint64_t steps)
{
    uint64_t late_ns = throttle->baseline_ns + throttle->baseline_ns / 4;

    bool is_late = spent_ns > late_ns;
    uint64_t commits =
        is_late ? clamp_to(1 + (spent_ns - late_ns) / STEP_NS, 1, LATE_COMMITS_MAX) : 1;
    uint64_t pause_ns = throttle->pause_ns;
    for (uint64_t commit = 0; commit < commits; commit++) {
        pause_ns = adjust_estimate(pause_ns, is_late, steps, STEP_PARTS);
    }
    return clamp_to(pause_ns, PAUSE_NS_MIN, THROTTLE_PAUSE_NS_MAX);
}

void throttle_on_commit(struct throttle *throttle, uint64_t spent_ns, uint64_t now_ns)
{
    ASSERT(now_ns >= throttle->commit_ns);
    ASSERT(spent_ns <= now_ns);

    uint64_t steps = clamp_to((now_ns - throttle->commit_ns) / STEP_NS, 1, THROTTLE_STEPS_MAX);
    throttle->commit_ns = now_ns;
    if (throttle->baseline_ns == 0) {
        throttle->baseline_ns = 2 * spent_ns + STEP_NS;
    } else if (is_catching_up(throttle, now_ns)) {
        throttle->pause_ns = next_pause(throttle, spent_ns, steps);
    } else {
        throttle->baseline_ns =
            adjust_estimate(throttle->baseline_ns, spent_ns > throttle->baseline_ns, 1,
                            (uint64_t)BASELINE_SLOWDOWN * STEP_PARTS);
    }
}

uint64_t throttle_schedule(struct throttle *throttle, size_t bytes, uint64_t now_ns)
{
    ASSERT(bytes > 0);
    ASSERT(now_ns >= throttle->commit_ns);

    if (!is_catching_up(throttle, now_ns)) {
        /* A follower is starting to catch up. Begin with a long delay between sends, to avoid a
         * spike in commit latency. */
        throttle->pause_ns = THROTTLE_PAUSE_NS_MAX / 4;
    }
    bool is_quiet = throttle->commit_ns == 0 || now_ns > throttle->commit_ns + QUIET_NS;
    uint64_t from_ns = MAX(throttle->scheduled_ns, now_ns);
    uint64_t due_ns =
        is_quiet ? now_ns : from_ns + throttle->pause_ns * bytes / THROTTLE_CHUNK_BYTES;
    throttle->scheduled_ns = clamp_to(due_ns, now_ns, now_ns + THROTTLE_WAIT_NS_MAX); /* PAC-1 */
    return throttle->scheduled_ns;
}

void throttle_debt_pay(struct throttle_debt *debt, int64_t records, int64_t offset_end)
{
    ASSERT(records > 0);
    ASSERT(records <= offset_end);

    int64_t owed = GAIN * offset_end;
    int64_t least = owed - DEBT_PIECES * records;
    int64_t paid = MIN(debt->paid, owed);
    debt->paid = MAX(paid, least) + records; /* PAC-2 */
}

bool throttle_debt_is_due(const struct throttle_debt *debt, int64_t offset_end)
{
    return GAIN * offset_end > debt->paid;
}
