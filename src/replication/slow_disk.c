/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that the leader's own disk is slow, and chooses a successor.
 *
 * A failing disk often becomes a hundred times slower instead of stopping. The leader keeps
 * committing on its followers' disks, but sooner or later its epoch writes, its catch-up reads and
 * its consumers all wait for the local disk. Only the leader can observe this.
 *
 * The leader periodically records its commit offset as a mark. Its disk is slow if the mark is not
 * durable locally one election timeout later, or if a single flush has taken that long. The current
 * commit offset would not work as a mark, because under load it is always ahead. If commits need
 * the leader's disk, the commit offset never runs ahead of it, and no transfer happens; none would
 * help.
 *
 * The successor is the voter with the lowest acknowledgement latency among those that have all
 * committed data and have responded within an election timeout. The latency is a moving average of
 * the time from sending a batch to its durable acknowledgement, sampled one batch at a time.
 */
#include "replication/internal.h"

enum {
    /* Weight of the old average, against a weight of 1 for the new sample. */
    PAST_TIMES = 7,
};

void slow_sent(struct replica_progress *progress, int64_t offset_end, uint64_t now_ns)
{
    ASSERT(offset_end > 0);

    bool is_timing = progress->timed_end > 0;
    if (!is_timing) {
        progress->timed_end = offset_end;
        progress->timed_ns = now_ns;
    }
    ASSERT(progress->timed_end > 0);
}

void slow_answered(struct replica_progress *progress, int64_t durable, uint64_t now_ns)
{
    ASSERT(progress->timed_end >= 0);
    ASSERT(now_ns >= progress->timed_ns);

    if (progress->timed_end == 0 || durable < progress->timed_end) {
        return;
    }
    uint64_t spent_ns = now_ns - progress->timed_ns;
    bool is_first = !progress->has_answered;
    progress->answer_ns =
        is_first ? spent_ns : (PAST_TIMES * progress->answer_ns + spent_ns) / (PAST_TIMES + 1);
    progress->has_answered = true;
    progress->timed_end = 0;
}

/* Return the best successor, or QUORUM_NO_MEMBER if no voter qualifies. */
static int32_t successor_of(const struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->set.half_count >= 1);

    const struct quorum_half *newest = &replica->set.halves[replica->set.half_count - 1];
    int32_t best = QUORUM_NO_MEMBER;
    for (int32_t voter = 0; voter < newest->voter_count; voter++) {
        int32_t member = newest->members[voter];
        const struct replica_progress *progress = &replica->progress[member];
        bool is_level = member != replica->number && progress->has_answered &&
                        replica->matches[member] >= replica->committed &&
                        replica->confirmed_ns[member] + replica->timeout_ns > now_ns;
        bool is_faster =
            best == QUORUM_NO_MEMBER || progress->answer_ns < replica->progress[best].answer_ns;
        best = is_level && is_faster ? member : best;
    }
    return best;
}

int32_t slow_successor(struct replica *replica, const struct replica_event *event)
{
    uint64_t now_ns = event->now_ns;
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(now_ns >= replica->leading_ns);

    if (replica->number == QUORUM_NO_MEMBER || replica->durable >= replica->slow_mark) {
        replica->slow_mark = replica->committed;
        replica->slow_ns = now_ns;
    }
    bool is_behind = replica->number != QUORUM_NO_MEMBER && replica->durable < replica->committed;
    bool is_slow = is_behind && (event->waiting_ns > replica->timeout_ns ||
                                 now_ns > replica->slow_ns + replica->timeout_ns);
    bool lets_go = is_slow || (event->is_full && replica->number != QUORUM_NO_MEMBER);
    return lets_go ? successor_of(replica, now_ns) : QUORUM_NO_MEMBER;
}
