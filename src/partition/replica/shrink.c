/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/shrink.h"

#include "partition/replica/internal.h"

static struct quorum_config sole_config(const struct replica *replica)
{
    return (struct quorum_config){.rules = {.voter_count = 1, .write_quorum = 1, .read_quorum = 1},
                                  .voters = {replica->options.self}};
}

bool replica_is_sole(const struct replica *replica)
{
    struct replica_config now;

    if (!replica->membership.is_known || !segment_log_is_only_copy(replica->partition->segments)) {
        return false;
    }
    replica_config(replica, &now);
    return now.is_committed;
}

static bool votes_in_half(const struct consensus *consensus, const struct quorum_half *half)
{
    for (int32_t voter = 0; voter < half->voter_count; voter++) {
        if (half->members[voter] == consensus->number) {
            return true;
        }
    }
    return false;
}

static bool votes_in_each_half(const struct consensus *consensus)
{
    for (int32_t index = 0; index < consensus->set.half_count; index++) {
        if (!votes_in_half(consensus, &consensus->set.halves[index])) {
            return false;
        }
    }
    return true;
}

bool replica_prepare_to_shrink(struct replica *replica)
{
    struct consensus *consensus = &replica->consensus;
    ASSERT(consensus->role == CONSENSUS_LEADER);

    consensus_commit_only_own(consensus);
    /* The batches of earlier epochs may be committed although this leader does not know it yet. */
    int64_t epoch_start = consensus->leadership.epoch_start;
    bool has_committed = epoch_start >= 0 && consensus->durable > epoch_start &&
                         consensus->durable >= consensus->committed; /* SLV-2 */
    /* After a crash, it must not be back in a configuration in which it cannot be elected alone. */
    return has_committed && consensus->durable >= consensus->config_end &&
           votes_in_each_half(consensus);
}

void shrink_on_presence(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus *consensus = &replica->consensus;

    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        if (node_id_equal(consensus_peer(consensus, peer)->node, msg->envelope.from.node)) {
            replica->streams[peer].present = msg->envelope.from.storage;
        }
    }
}

/* Return whether the node of @voter has last answered as one of the @count @successors. */
static bool has_successor(const struct replica *replica,
                          int32_t voter,
                          const struct replica_id *successors,
                          int32_t count)
{
    const struct replica_id *old = consensus_peer(&replica->consensus, voter);
    const struct replica_id present = {old->node, replica->streams[voter].present};

    for (int32_t index = 0; index < count; index++) {
        if (replica_id_equal(&successors[index], &present)) {
            return !replica_id_equal(old, &present);
        }
    }
    return false;
}

bool replica_poll_successors(struct replica *replica,
                             const struct replica_id *successors,
                             int32_t count)
{
    const struct consensus *consensus = &replica->consensus;
    bool has_all = true;

    if (!replica_accepts_events(replica)) {
        return false;
    }
    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        const struct replica_id *id = consensus_peer(consensus, voter);
        /* Another voter on this node is an earlier replica, which is gone. */
        if (!replica_is_self(replica, id) && !has_successor(replica, voter, successors, count)) {
            has_all = false;
            repair_send_request(replica, id,
                                (struct consensus_repair){.subject = REPAIR_SUBJECT_PRESENCE});
        }
    }
    return has_all;
}

/* Let @replica be elected, and commit, without the other voters. */
static void exclude_other_voters(struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    struct node_id nodes[QUORUM_MEMBERS_MAX];
    struct consensus_force_request request = {.nodes = nodes};

    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        if (voter != consensus->number) {
            nodes[request.node_count++] = consensus_peer(consensus, voter)->node;
        }
    }
    if (__builtin_popcount(consensus_uncounted_voters(consensus)) < request.node_count) {
        IGNORE_ERROR(replica_force_reconfigure(replica, &request, &(int64_t){0}, nullptr),
                     "the next step tries again");
    }
}

void replica_set_shrunk(struct replica *replica, bool is_shrunk)
{
    replica->is_shrunk = is_shrunk;
}

void replica_shrink(struct replica *replica)
{
    const struct quorum_config sole = sole_config(replica);

    /* A leader that needs the others for its commits soon steps down. */
    if (replica->consensus.role == CONSENSUS_LEADER) {
        IGNORE_ERROR(replica_reconfigure(replica, &sole, -1, nullptr), "the next step tries again");
    } else {
        exclude_other_voters(replica);
    }
}
