/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Assigns an index to each peer.
 *
 *     0 .. voters - 1            the voters, by their index in consensus->set
 *     voters .. peer_count - 1   the learners of the newest configuration
 *     CONSENSUS_NON_MEMBER_LEADER  a non-member that this replica follows or has voted for
 *     CONSENSUS_NON_MEMBER_SENDER    any other non-member; valid for the current step only
 *
 * The quorum code (src/quorum) looks only at voter indexes, so a learner is never counted.
 *
 * Requests from non-members are served. Configurations are stored in the log, so a replica that was
 * offline may hear from a candidate or leader that joined in the meantime. The replica may also
 * hold an uncommitted configuration that removes the current leader. If it ignored such senders, it
 * would never catch up, and an election might fail for lack of its vote. Responding is safe,
 * because the sender counts only the responses of voters in the sender's own configuration.
 *
 * The exception is a known node whose disk was replaced (its storage id has changed). That node is
 * ignored unless its configuration is newer than this replica's, and so may have added it again.
 *
 * A new configuration reassigns the indexes, and all that is known about a peer moves to its new
 * index. New peers are probed to find where their logs match. The state of a removed peer is
 * dropped, because the peer may delete its data and rejoin later.
 */
#include "replication/internal.h"

void peers_update_quorums(struct consensus *consensus)
{
    consensus->set = force_reconfigure_reduced_set(consensus);
}

void peers_assign_indexes(struct consensus *consensus,
                          const struct quorum_config *config,
                          const struct quorum_config *next)
{
    ASSERT(consensus->progress_max <= CONSENSUS_PEERS_MAX);

    quorum_set_init(&consensus->set, config, next);
    force_reconfigure_on_config(consensus);
    peers_update_quorums(consensus);
    const struct quorum_config *newest = next ? next : config;
    int32_t learner_count = 0;
    for (int32_t index = 0; index < newest->learner_count; index++) {
        const struct replica_id *learner = &newest->learners[index];
        if (quorum_set_find(&consensus->set, learner) == QUORUM_NO_MEMBER) {
            consensus->learners[learner_count++] = *learner;
        }
    }
    consensus->peer_count = consensus->set.member_count + learner_count;
    ASSERT(consensus->peer_count <= consensus->progress_max);
    consensus->number = quorum_set_find(&consensus->set, &consensus->self.from);
    consensus->peer = consensus_find(consensus, &consensus->self.from);
}

int32_t consensus_find_member(const struct consensus *consensus, const struct replica_id *member)
{
    ASSERT(consensus->peer_count >= consensus->set.member_count);

    int32_t voters = consensus->set.member_count;
    int32_t number = quorum_set_find(&consensus->set, member);
    for (int32_t peer = voters; number == QUORUM_NO_MEMBER && peer < consensus->peer_count;
         peer++) {
        if (replica_id_equal(&consensus->learners[peer - voters], member)) {
            number = peer;
        }
    }
    return number;
}

int32_t consensus_find(const struct consensus *consensus, const struct replica_id *member)
{
    int32_t number = consensus_find_member(consensus, member);
    /* An invalid id from the network could match an unused entry of `non_members`. */
    bool is_followed = number == QUORUM_NO_MEMBER && epoch_node_is_valid(member->node) &&
                       replica_id_equal(&consensus->non_members[0], member);
    return is_followed ? CONSENSUS_NON_MEMBER_LEADER : number;
}

uint32_t peers_voters_of(const struct consensus *consensus, struct node_id node)
{
    uint32_t voters = 0;
    ASSERT(consensus->set.member_count <= QUORUM_MEMBERS_MAX);

    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        voters |= (uint32_t)node_id_equal(consensus->set.members[voter].node, node) << voter;
    }
    return voters;
}

/* -- Non-members -- */

/* Return whether the sender @from, a non-member, has a member's node id but a different storage id
 * (disk). */
static bool has_replaced_disk(const struct consensus *consensus, const struct replica_id *from)
{
    bool is_known = node_id_equal(from->node, consensus->self.from.node);
    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        is_known = is_known || node_id_equal(consensus_peer(consensus, peer)->node, from->node);
    }
    return is_known;
}

/* Assign a temporary peer index to a sender that is in no known configuration. Returns
 * QUORUM_NO_MEMBER if its message must be ignored. */
static int32_t admit_non_member(struct consensus *consensus, const struct consensus_event *event)
{
    const struct replica_id *from = &event->from->from;
    const struct consensus_message *message = event->message;

    bool is_accepted_kind =
        message->kind == CONSENSUS_PREVOTE || message->kind == CONSENSUS_VOTE ||
        message->kind == CONSENSUS_APPEND || message->kind == CONSENSUS_GET_LOG_END ||
        (message->kind == CONSENSUS_GET_LOG_END_RESPONSE && consensus->rollback.is_checking);
    if (!epoch_node_is_valid(from->node) || !is_accepted_kind) {
        return QUORUM_NO_MEMBER;
    }
    bool is_self = replica_id_equal(from, &consensus->self.from);
    bool is_explained =
        !has_replaced_disk(consensus, from) || message->config_end > consensus->config_end;
    if (is_self || !is_explained) {
        return QUORUM_NO_MEMBER;
    }
    consensus->non_members[1] = *from;
    return CONSENSUS_NON_MEMBER_SENDER;
}

int32_t peers_sender(struct consensus *consensus, const struct consensus_event *event)
{
    int32_t number = consensus_find(consensus, &event->from->from);
    if (number == QUORUM_NO_MEMBER) {
        number = admit_non_member(consensus, event);
    }
    return number;
}

bool peers_is_removed(const struct consensus *consensus,
                      const struct consensus_event *event,
                      int32_t member)
{
    ASSERT(peers_is_valid_index(consensus, member));

    bool is_known = member < consensus->peer_count;
    bool is_committed = consensus->set.half_count == 1 && consensus->config_end > 0 &&
                        consensus->committed >= consensus->config_end; /* RPL-9 */
    return !is_known && is_committed && event->message->config_end <= consensus->config_end;
}

int32_t peers_keep(struct consensus *consensus, const struct replica_id *member)
{
    consensus->non_members[0] = *member;
    return consensus_find(consensus, member);
}

/* -- Configuration changes -- */

bool peers_has_same_voters(const struct consensus *consensus, const struct quorum_config *config)
{
    const struct quorum_half *half = &consensus->forced.configured[0];
    bool is_same = half->voter_count == config->rules.voter_count &&
                   half->write_quorum == config->rules.write_quorum &&
                   half->read_quorum == config->rules.read_quorum;
    for (int32_t index = 0; index < config->rules.voter_count; index++) {
        is_same =
            is_same && quorum_set_find(&consensus->set, &config->voters[index]) != QUORUM_NO_MEMBER;
    }
    return is_same;
}

void peers_change(struct consensus *consensus, const struct consensus_event *event)
{
    ASSERT(event->config);
    /* A leader's log always contains the batch that holds the new configuration. A follower's log
     * may not, if it was emptied in order to catch up. */
    ASSERT(event->offset_end <= consensus->epochs.offset_end ||
           consensus->role != CONSENSUS_LEADER);
    ASSERT(consensus->role != CONSENSUS_CANDIDATE);
    ASSERT(!event->includes_removed_voters ||
           (consensus->rollback.is_checking && event->config_next));

    struct row_owners owners = {0};
    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        owners.members[peer] = *consensus_peer(consensus, peer);
        owners.reported[peer] = consensus_peer_reported(consensus, peer);
    }
    consensus->config_end = event->offset_end;
    peers_assign_indexes(consensus, event->config, event->config_next);
    consensus->config_version++;
    consensus->has_node_id_mismatch =
        event->has_node_id_mismatch && !MUTANT(misplaced_disk_campaigns);
    consensus->queries_removed_voters = event->includes_removed_voters;
    progress_renumber(consensus, &owners, event->now_ns);
}
