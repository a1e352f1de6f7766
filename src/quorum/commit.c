/* SPDX-License-Identifier: Apache-2.0 */
#include "quorum/commit.h"

#include "base/assert.h"
#include "base/mutant.h"
#include "quorum/rank.h"

/* Return the highest offset that is durable on @needed voters of the configuration @half (one of
 * two during joint consensus). */
static int64_t reached_by(const struct quorum_half *half,
                          const int64_t *durable_ends,
                          int32_t needed)
{
    /* Add one so that QUORUM_END_UNKNOWN becomes 0, the lowest unsigned value. */
    uint64_t reached[QUORUM_VOTERS_MAX];
    for (int32_t voter = 0; voter < half->voter_count; voter++) {
        int64_t end = durable_ends[half->members[voter]];
        ASSERT(end >= QUORUM_END_UNKNOWN);
        reached[voter] = (uint64_t)end + 1;
    }
    return (int64_t)(quorum_kth_largest(reached, half->voter_count, needed) - 1);
}

int64_t quorum_durable_offset(const struct quorum_set *set, const int64_t *durable_ends)
{
    ASSERT(set->half_count >= 1);

    int64_t lowest = INT64_MAX;
    for (int32_t index = 0; index < set->half_count; index++) {
        const struct quorum_half *half = &set->halves[index];
        int64_t end = reached_by(half, durable_ends, half->write_quorum);
        lowest = MIN(end, lowest); /* QUO-7: joint consensus needs both quorums. */
    }
    ASSERT(lowest >= QUORUM_END_UNKNOWN);
    return lowest;
}

/* Return the highest offset that is durable on a commit quorum of every configuration. */
static int64_t commit_quorum_offset(const struct quorum_set *set, const int64_t *durable_ends)
{
    ASSERT(set->half_count >= 1);

    int64_t lowest = INT64_MAX;
    for (int32_t index = 0; index < set->half_count; index++) {
        const struct quorum_half *half = &set->halves[index];
        ASSERT(half->commit >= half->write_quorum); /* QUO-15 */
        int64_t end = reached_by(half, durable_ends, half->commit);
        lowest = MIN(end, lowest); /* QUO-7 */
    }
    return lowest;
}

/* Return the highest offset that is durable on a commit quorum of @half, a configuration with three
 * voters. This common case takes only three comparisons. */
static int64_t durable_of_three(const struct quorum_half *half, const int64_t *durable_ends)
{
    int64_t first = durable_ends[half->members[0]];
    int64_t second = durable_ends[half->members[1]];
    int64_t third = durable_ends[half->members[2]];
    ASSERT(half->commit <= 3);

    int64_t low = MIN(first, second);
    int64_t high = MAX(second, first);
    if (half->commit == 2) {
        int64_t lower = MIN(high, third);
        return MAX(low, lower);
    }
    return half->commit == 1 ? MAX(high, third) : MIN(low, third);
}

/* Return the highest offset that is durable on a commit quorum of every configuration. Returns
 * @commit_end early if too few voters are past it, which is true of most acknowledgements. */
static int64_t durable_above(const struct quorum_set *set,
                             const int64_t *durable_ends,
                             int64_t commit_end)
{
    const struct quorum_half *half = &set->halves[0];
    ASSERT(half->commit >= 1);

    int32_t ahead_count = 0;
    /* The lowest durable offset among the voters that are past the commit offset. */
    int64_t lowest = INT64_MAX;
    for (int32_t voter = 0; voter < half->voter_count; voter++) {
        int64_t end = durable_ends[half->members[voter]];
        bool is_ahead = end > commit_end;
        ahead_count += is_ahead;
        lowest = is_ahead && end < lowest ? end : lowest;
    }
    if (ahead_count < half->commit) {
        return commit_end;
    }
    bool is_known = ahead_count == half->commit && set->half_count == 1;
    return is_known ? lowest : commit_quorum_offset(set, durable_ends);
}

int64_t quorum_commit_offset(const struct quorum_set *set,
                             const int64_t *durable_ends,
                             int64_t epoch_start_offset,
                             int64_t commit_offset)
{
    ASSERT(epoch_start_offset >= 0);
    ASSERT(commit_offset >= 0);

    bool is_three = set->half_count == 1 && set->halves[0].voter_count == 3;
    int64_t durable_end = is_three ? durable_of_three(&set->halves[0], durable_ends)
                                   : durable_above(set, durable_ends, commit_offset);
    bool is_current_epoch = durable_end > epoch_start_offset || MUTANT(commit_counts_old_epoch);
    return is_current_epoch ? MAX(durable_end, commit_offset) : commit_offset; /* QUO-10 */
}
