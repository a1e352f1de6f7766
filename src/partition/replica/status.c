/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/status.h"

#include "partition/replica/internal.h"

struct replica_peer replica_peer(const struct replica *replica, int32_t index)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(index >= 0 && index < consensus->peer_count);

    return (struct replica_peer){.id = consensus_peer(consensus, index),
                                 .is_self = index == consensus->peer,
                                 .is_voter = index < consensus->set.member_count,
                                 .is_caught_up = consensus->matches[index] >= consensus->committed,
                                 .match = consensus->matches[index],
                                 .ack_latency_ns = consensus->progress[index].ack_latency_ns};
}

int64_t replica_peer_differs_at(const struct replica *replica, const struct replica_id *peer)
{
    const struct consensus *consensus = &replica->consensus;
    int32_t index = consensus_find_member(consensus, peer);

    if (consensus->role != CONSENSUS_LEADER || index == QUORUM_NO_MEMBER ||
        !consensus->progress[index].divergence.is_found) {
        return -1;
    }
    return consensus->progress[index].divergence.offset;
}

bool replica_peer_is_damaged(const struct replica *replica, int32_t index)
{
    ASSERT(index >= 0 && index < replica->consensus.peer_count);

    return replica_is_recent(replica, replica->streams[index].damaged_ns);
}

bool replica_is_damaged(const struct replica *replica)
{
    return replica->damage_notice_ns > 0;
}

bool replica_may_lack_changes(const struct replica *replica)
{
    return replica->partition->loss_ms != 0 || replica->counts.lost_ends > 0;
}

bool replica_is_recovering(const struct replica *replica)
{
    return consensus_is_recovering(&replica->consensus);
}

bool replica_awaits_new_disks(const struct replica *replica)
{
    return replica->consensus.role == CONSENSUS_LEADER &&
           consensus_awaits_new_disks(&replica->consensus);
}

const struct quorum_half *replica_quorums(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    const struct quorum_half *first = &consensus->forced.configured[0];
    const struct quorum_half *last = &consensus->forced.configured[consensus->set.half_count - 1];

    return last->prevote > first->prevote ? last : first;
}

struct replica_elections replica_elections(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    int32_t successor = consensus->leadership.successor;
    bool has_successor = successor >= 0 && successor < consensus->set.member_count;
    bool is_recovering = consensus_is_recovering(consensus);
    bool has_lost_tail = quorum_position_compare(consensus->rollback.previous_log_end,
                                                 epochs_position(&consensus->epochs)) > 0;
    bool has_taken_over = consensus->role == CONSENSUS_LEADER && consensus->epochs.count > 0 &&
                          consensus->epochs.rows[0].epoch < consensus->promised_epoch;

    return (struct replica_elections){
        .failures = consensus->campaign.failures,
        .was_transferred = consensus->campaign.transfer_epoch != EPOCH_NONE,
        .step_down = consensus->leadership.step_down,
        .takeover_ns = has_taken_over ? consensus->leadership.since_ns : 0,
        .successor = has_successor ? consensus->set.members[successor].node : (struct node_id){0},
        .is_recovering = is_recovering,
        .may_lack_data = is_recovering || consensus->rollback.is_checking || has_lost_tail,
        .awaited =
            consensus_awaited_voters(consensus) | consensus_rollback_awaited_voters(consensus),
        .unresponsive = consensus_unresponsive_voters(consensus),
        .uncounted = consensus->forced.is_declared ? consensus_uncounted_voters(consensus) : 0};
}

struct replica_storage replica_storage(const struct replica *replica)
{
    const struct partition *partition = replica->partition;
    return (struct replica_storage){segment_log_bytes(partition->segments),
                                    partition->cached.bytes_unwritten, partition->quarantined};
}

uint64_t replica_quarantined_files(const struct replica *replica)
{
    return replica->partition->quarantined;
}

uint32_t replica_stale_segments(const struct replica *replica)
{
    return replica->partition->stale_count;
}

int64_t replica_compacted_end(const struct replica *replica)
{
    return segment_log_cleaned_end(replica->partition->segments);
}
