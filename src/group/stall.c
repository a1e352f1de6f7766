/* SPDX-License-Identifier: Apache-2.0 */
#include "group/stall.h"

#include "base/macros.h"
#include "base/time_units.h"
#include "group/group_limits.h"

/* Return for how long the group had no members, if it has just got one back after a short time. */
static uint64_t short_absence_ns(const struct stall *stall)
{
    uint64_t absence_ns = stall->observed_ns - stall->members_seen_ns;
    bool is_short = stall->members_seen_ns != 0 && absence_ns <= STALL_ABSENCE_S_MAX * NS_PER_S;

    return is_short ? absence_ns : 0;
}

bool stall_observe(struct stall *stall, const struct stall_observation *observation)
{
    if (!observation->has_record) {
        *stall = (struct stall){0};
        return false;
    }
    if (stall->observed_ns == 0 || observation->offset != stall->offset) {
        *stall = (struct stall){.offset = observation->offset, .review_ns = STALL_S_MIN * NS_PER_S};
    } else if (stall->is_stuck) {
        stall->duration_ns += observation->now_ns - stall->observed_ns;
    } else if (observation->has_members) {
        stall->duration_ns += observation->now_ns - stall->observed_ns + short_absence_ns(stall);
    }
    if (observation->has_members) {
        stall->members_seen_ns = observation->now_ns;
    }
    stall->observed_ns = observation->now_ns;
    return observation->has_members && stall->duration_ns >= stall->review_ns;
}

static uint64_t stall_limit_ns(struct subscriber subscriber)
{
    /* A member that stops polling is removed after rebalance_ms, and must be noticed before. */
    uint64_t polling_ms = subscriber.rebalance_ms / 2;
    /* A job that has exited without leaving the group stays a member for its session timeout. */
    uint64_t lingering_ms = UINT64_C(2) * subscriber.session_ms;

    return MAX(polling_ms, lingering_ms) * NS_PER_MS;
}

void stall_review(struct stall *stall, struct subscriber subscriber)
{
    if (!subscriber.exists) { /* The offset is left over from an earlier subscription. */
        *stall = (struct stall){0};
        return;
    }
    uint64_t limit_ns = stall_limit_ns(subscriber);

    stall->is_stuck = stall->duration_ns >= limit_ns;
    stall->review_ns = stall->duration_ns + (STALL_S_MIN * NS_PER_S);
    if (!stall->is_stuck) {
        stall->review_ns = MIN(stall->review_ns, limit_ns);
    }
}
