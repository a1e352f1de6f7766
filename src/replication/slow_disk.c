/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that the leader's own disk is slow, and chooses a successor.
 *
 * A failing disk often becomes a hundred times slower instead of stopping. The leader keeps
 * committing, because its followers form a write quorum. But it still needs its own disk to persist
 * a new epoch and to read for lagging followers and consumers. Only the leader sees these delays.
 *
 * The leader periodically samples its commit offset. Its disk is slow if that offset is still not
 * durable locally after an election timeout plus the grace period, or if a single flush has taken
 * that long. Merely trailing the latest commit offset proves nothing, because under load a healthy
 * disk does too. If the write quorum cannot be reached without the leader's disk, that disk never
 * trails the commit offset, so leadership is not transferred; a transfer would not help anyway.
 *
 * The successor is the voter with the lowest acknowledgement latency among those that have all
 * committed data and have responded within an election timeout. The latency is the time from
 * sending a batch to its durable acknowledgement, sampled one batch at a time. It rises with a slow
 * sample at once, and falls gradually.
 *
 * If producers offer more than the disks can write, the writes queue on all replicas, and any of
 * them may be the last by seconds. A transfer would only interrupt the producers. So the leader
 * must also have waited SUCCESSOR_SPEEDUP_MIN times as long as the successor takes.
 */
#include "replication/internal.h"

enum {
    /* Weight of the old average, against a weight of 1 for the new sample. */
    HISTORY_WEIGHT = 7,
    /* How many times faster than the leader's disk a successor must be. */
    SUCCESSOR_SPEEDUP_MIN = 10,
};

void slow_disk_on_sent(struct consensus_progress *progress, int64_t offset_end, uint64_t now_ns)
{
    ASSERT(offset_end > 0);

    if (progress->timed_end == 0) {
        progress->timed_end = offset_end;
        progress->timed_ns = now_ns;
    }
}

void slow_disk_on_ack(struct consensus_progress *progress, int64_t durable, uint64_t now_ns)
{
    ASSERT(progress->timed_end >= 0);
    ASSERT(now_ns >= progress->timed_ns);

    if (progress->timed_end == 0 || durable < progress->timed_end) {
        return;
    }
    uint64_t spent_ns = now_ns - progress->timed_ns;
    uint64_t old_ns = progress->has_ack_latency ? progress->ack_latency_ns : 0;
    uint64_t average_ns = (HISTORY_WEIGHT * old_ns + spent_ns) / (HISTORY_WEIGHT + 1);
    progress->ack_latency_ns = MAX(spent_ns, average_ns);
    progress->has_ack_latency = true;
    progress->timed_end = 0;
}

/* Return the best voter to transfer leadership to: the one that acknowledges fastest, among those
 * that are alive and have all committed records. Returns QUORUM_NO_MEMBER if there is none. */
static int32_t best_successor(const struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->set.half_count >= 1);

    const struct quorum_half *newest = &consensus->set.halves[consensus->set.half_count - 1];
    int32_t best = QUORUM_NO_MEMBER;
    for (int32_t voter = 0; voter < newest->voter_count; voter++) {
        int32_t member = newest->members[voter];
        const struct consensus_progress *progress = &consensus->progress[member];
        bool is_eligible = member != consensus->number && progress->has_ack_latency &&
                           consensus->matches[member] >= consensus->committed &&
                           consensus->confirmed_ns[member] + consensus->timeout_ns > now_ns;
        bool is_faster = best == QUORUM_NO_MEMBER ||
                         progress->ack_latency_ns < consensus->progress[best].ack_latency_ns;
        best = is_eligible && is_faster ? member : best;
    }
    return best;
}

int32_t slow_disk_choose_successor(struct consensus *consensus, const struct consensus_event *event)
{
    uint64_t now_ns = event->now_ns;
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(now_ns >= consensus->leadership.since_ns);

    if (consensus->number == QUORUM_NO_MEMBER ||
        consensus->disk_sample.epoch != consensus->promised_epoch ||
        consensus->durable >= consensus->disk_sample.offset) {
        consensus->disk_sample =
            (struct consensus_disk_sample){consensus->promised_epoch, consensus->committed, now_ns};
    }
    bool is_behind =
        consensus->number != QUORUM_NO_MEMBER && consensus->durable < consensus->committed;
    uint64_t waited_ns = MAX(event->flush_age_ns, now_ns - consensus->disk_sample.taken_ns);
    if (!is_behind || waited_ns <= consensus->timeout_ns + event->grace_ns) {
        return QUORUM_NO_MEMBER;
    }
    int32_t best = best_successor(consensus, now_ns);
    bool would_help = best != QUORUM_NO_MEMBER &&
                      waited_ns > SUCCESSOR_SPEEDUP_MIN * consensus->progress[best].ack_latency_ns;
    return would_help ? best : QUORUM_NO_MEMBER;
}
