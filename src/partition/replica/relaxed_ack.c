/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Relaxed acknowledgement: with sync policy `batch`, the leader acknowledges a write as soon as a
 * write quorum of voters holds it in memory.
 *
 * Only the acknowledgement is early. The commit offset still advances after fsync, so a crash never
 * takes back a record that a reader has seen.
 *
 * Each voter thus acknowledges writes before syncing them, and a crash can lose those writes. So
 * before its first such acknowledgement, a replica sets a flag for its log in the checkpoint, the
 * file from which crash recovery starts. A replica that finds the flag at startup must recover any
 * lost writes from its peers (replication/recovering.c). The flag is cleared on a clean shutdown or
 * when the sync policy becomes `always`, but never before that recovery has finished.
 *
 * Invariants:
 *   HST-1  before a replica acknowledges any write that it has not synced, every checkpoint that
 *          crash recovery could load carries a flag. The flag warns that acknowledged writes may
 *          have been lost.
 *   HST-2  a checkpoint flags each log whose replica may have acknowledged writes that are not yet
 *          synced. If a log is not flagged, all writes that were acknowledged before fsync are
 *          already stored in the log's segments or in the checkpoint itself
 */
#include "partition/replica/internal.h"

/* Return whether @replica may still lack writes that it acknowledged before a crash. */
static bool may_be_recovering(const struct replica *replica)
{
    bool is_sure = replica_accepts_events(replica) && !replica->consensus.rollback.is_checking;
    return replica->consensus.recovery.possible_log_end.end > 0 &&
           (!is_sure || consensus_is_recovering(&replica->consensus));
}

void relaxed_ack_update(struct replica *replica, bool is_stopping)
{
    struct partition *partition = replica->partition;
    const struct partition_relaxed_ack *relaxed_ack = &partition->checkpoint.relaxed_ack;
    bool is_wanted = partition->options.policy != PARTITION_POLICY_ALWAYS && !is_stopping;
    ASSERT(relaxed_ack->is_wanted || !relaxed_ack->is_saved);

    if (is_wanted == relaxed_ack->is_wanted || (!is_wanted && may_be_recovering(replica))) {
        return;
    }
    checkpoint_set_relaxed_ack(partition, is_wanted);
}

int64_t replica_relaxed_ack_end(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    if (consensus->role != CONSENSUS_LEADER) {
        return 0;
    }
    /* Never return less than was acknowledged before (relaxed_ack_max). The offset that a quorum
     * holds in memory can decrease when a follower fails. */
    int64_t end = relaxed_ack_quorum_end(consensus);
    return MAX(end, replica->relaxed_ack_max);
}

bool relaxed_ack_report(struct replica *replica)
{
    const struct partition *partition = replica->partition;
    const struct consensus *consensus = &replica->consensus;
    int64_t end = consensus->epochs.offset_end;
    ASSERT(!replica_has_deferred(replica));
    ASSERT(end <= partition->offset_end); /* MEM-1 */

    bool is_saved =
        partition->checkpoint.relaxed_ack.is_saved || MUTANT(relaxed_ack_flag_unsaved); /* HST-1 */
    bool is_new = end > consensus->buffered && end > consensus->durable;
    if (partition->options.policy == PARTITION_POLICY_ALWAYS || !is_saved || !is_new) {
        return false;
    }
    replica_dispatch(replica,
                     (struct consensus_event){.kind = CONSENSUS_EVENT_BUFFERED, .offset_end = end});
    return true;
}
