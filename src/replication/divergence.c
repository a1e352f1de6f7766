/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Settles which side stops if two logs have different records at the same epoch and offset.
 *
 * Log matching assumes that an epoch's leader writes each offset only once. A leader that was
 * rolled back breaks that: it continues its epoch from an earlier offset, or wins the same epoch
 * again.
 *
 *     A, B   |1.1 ....|5.1 ..x x x|        rolled back, and have gone on without C
 *     C      |1.1 ....|5.1 ..o o o o o|    was down meanwhile
 *
 * So each acknowledgement carries the follower's running hash, which the leader's driver compares
 * with its own (partition/replica/log_hash.c). The driver drops an acknowledgement with another
 * hash (RPL-13), finds the first offset that differs, and reports it.
 *
 * A different hash does not say which side is wrong, so the quorum decides. The leader forgets all
 * acknowledgements, and probes its followers again. If a write quorum then has the leader's log,
 * the leader tells the differing followers to stop. If too many differ for that, the leader stops.
 * Nothing is truncated, so the records of the losing side stay on its disk.
 */
#include "replication/internal.h"

/* Return whether the voters that are not known to differ form a write quorum. */
static bool may_have_quorum(const struct consensus *consensus)
{
    int64_t ends[QUORUM_MEMBERS_MAX];

    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        bool differs = consensus->progress[voter].divergence.is_found;
        ends[voter] = differs ? QUORUM_END_UNKNOWN : consensus->epochs.offset_end;
    }
    return quorum_durable_offset(&consensus->set, ends) != QUORUM_END_UNKNOWN;
}

void divergence_on_found(struct consensus *consensus, const struct consensus_event *event)
{
    bool is_ours = consensus->role == CONSENSUS_LEADER && event->epoch == consensus->promised_epoch;
    if (!is_ours || consensus->progress[event->member].divergence.is_found) {
        return;
    }

    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        if (peer != consensus->peer && !consensus->progress[peer].divergence.is_found) {
            progress_reset_peer(consensus, peer, event->now_ns);
        }
    }
    progress_set_differing(consensus, event->member, event->offset_end);
    consensus->disputed_end = consensus->epochs.offset_end;

    if (may_have_quorum(consensus)) {
        progress_send(consensus);
    } else {
        consensus_stop(consensus, event->offset_end);
    }
}

struct consensus_divergence divergence_verdict(const struct consensus *consensus, int32_t member)
{
    const struct consensus_divergence found = consensus->progress[member].divergence;
    ASSERT(consensus->role == CONSENSUS_LEADER);

    if (found.is_found &&
        quorum_durable_offset(&consensus->set, consensus->matches) >= consensus->disputed_end) {
        return found;
    }
    return (struct consensus_divergence){0};
}
