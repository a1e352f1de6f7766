/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Granting votes and pre-votes.
 *
 * A request is granted if its epoch is above the voter's promised epoch (Raft's current term), the
 * candidate's log is at least as up to date and reaches the voter's commit offset, and no live
 * leader is known. The last condition is waived for a vote that the current leader initiated by
 * transferring leadership.
 *
 * A pre-vote gets an immediate response. Granting a real vote promises to reject all lower epochs,
 * and that promise must be durable before the response is sent (RPL-2). Otherwise, after a crash,
 * this voter could join a write quorum of the old leader. A rejected vote does not raise the
 * promised epoch, so a candidate that cannot win does not depose the leader.
 *
 * The live-leader condition protects leases: a leader that serves local reads relies on its voters
 * to grant no vote for one minimum election timeout after hearing from it. A replica that has just
 * started also waits that long, because it may have heard from a leader right before it crashed
 * (RPL-7).
 */
#include "replication/internal.h"

/* Return whether a live leader's lease may depend on this voter granting no vote. */
static bool is_bound_by_lease(const struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(now_ns >= consensus->leader_contact_ns);

    return !peers_is_sole_voter(consensus) && /* RPL-7 */
           (consensus->role == CONSENSUS_LEADER ||
            now_ns < consensus->leader_contact_ns + consensus->timeout_ns);
}

/* Return the position that a candidate must have, or zeros if any log may win. A log that is more
 * up to date lacks it only if replicas were rolled back. */
static struct quorum_position required_position(const struct consensus *consensus)
{
    if (quorum_set_may_lose(&consensus->set) || MUTANT(vote_ignores_commit)) {
        return (struct quorum_position){0};
    }
    return (struct quorum_position){epochs_before(&consensus->epochs, consensus->committed),
                                    consensus->committed};
}

static bool would_grant(const struct consensus *consensus,
                        const struct consensus_message *message,
                        uint64_t now_ns)
{
    ASSERT(epoch_is_valid(message->epoch));

    const struct consensus_vote_request *request = &message->as.vote_request;
    bool is_transfer = request->transfer_epoch != EPOCH_NONE &&
                       request->transfer_epoch == consensus->promised_epoch &&
                       message->kind == CONSENSUS_VOTE;
    bool may_vote = is_transfer || !is_bound_by_lease(consensus, now_ns);
    if (request->log.end < 0) {
        return false; /* Untrusted input. */
    }
    /* Any other candidate is a former member, which may have the log from before a salvage. */
    if (consensus->peer_count == 1 && consensus->number == 0) {
        return false;
    }
    bool is_up_to_date =
        quorum_candidate_is_up_to_date(request->log, epochs_position(&consensus->epochs)) ||
        MUTANT(vote_without_log);
    bool lacks_committed = request->log.end < required_position(consensus).end; /* RPL-14 */
    return may_vote && is_up_to_date && !lacks_committed &&
           message->epoch > consensus->promised_epoch &&
           !rollback_check_blocks_election(consensus, request->log, now_ns);
}

static void send_vote_response(struct consensus *consensus,
                               int32_t member,
                               enum consensus_message_kind kind,
                               int32_t epoch,
                               struct consensus_vote_response vote)
{
    bool may_send = !vote.is_granted || kind == CONSENSUS_PREVOTE_RESPONSE ||
                    consensus->promised_epoch_durable >= epoch || MUTANT(promise_after_response);
    ASSERT(may_send); /* RPL-2 */
    struct consensus_message *response = effect_send(consensus, member, kind, epoch);
    response->as.vote_response = vote;
    response->as.vote_response.gap_end = quorum_loss_gap_end(consensus);
    response->as.vote_response.committed = required_position(consensus);
}

void voter_on_prevote(struct consensus *consensus,
                      const struct consensus_event *event,
                      int32_t member)
{
    const struct consensus_message *message = event->message;
    ASSERT(member != consensus->peer);

    force_reconfigure_record_candidate(consensus, member, message->as.vote_request.log);
    bool is_granted = would_grant(consensus, message, event->now_ns);
    send_vote_response(
        consensus, member, CONSENSUS_PREVOTE_RESPONSE, message->epoch,
        (struct consensus_vote_response){.is_granted = is_granted,
                                         .is_removed = peers_is_removed(consensus, event, member)});
}

void voter_on_vote(struct consensus *consensus, const struct consensus_event *event, int32_t member)
{
    const struct consensus_message *message = event->message;
    ASSERT(member != consensus->peer);

    if (message->epoch == consensus->promised_epoch && consensus->vote.candidate == member) {
        /* Grant the vote again: the first response may have been lost. */
        consensus->vote.is_pending = true;
        voter_on_durable(consensus, event->now_ns);
        return;
    }
    if (!would_grant(consensus, message, event->now_ns)) {
        send_vote_response(consensus, member, CONSENSUS_VOTE_RESPONSE, message->epoch,
                           (struct consensus_vote_response){.is_granted = false});
        return;
    }
    consensus_promise_epoch(consensus, message->epoch, event->now_ns);
    consensus->vote.is_pending = true;
    consensus->vote.candidate = consensus_retain_peer(consensus, member);
    if (MUTANT(promise_after_response)) {
        voter_on_durable(consensus, event->now_ns);
    }
}

void voter_on_durable(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->promised_epoch_durable <= consensus->promised_epoch);
    ASSERT(!consensus->vote.is_pending || consensus->vote.candidate != QUORUM_NO_MEMBER);

    bool is_durable = consensus->promised_epoch_durable == consensus->promised_epoch; /* RPL-2 */
    if (consensus->vote.is_pending && (is_durable || MUTANT(promise_after_response))) {
        consensus->vote.is_pending = false;
        /* The candidate gets a whole timeout to win, however long the fsync has taken. */
        consensus_restart_timer(consensus, now_ns);
        send_vote_response(consensus, consensus->vote.candidate, CONSENSUS_VOTE_RESPONSE,
                           consensus->promised_epoch,
                           (struct consensus_vote_response){.is_granted = true});
    }
}

void voter_set_candidate(struct consensus *consensus, int32_t member)
{
    consensus->vote.candidate = member;
    consensus->vote.is_pending &= member != QUORUM_NO_MEMBER;
}

void voter_on_leader(struct consensus *consensus)
{
    consensus->vote.is_pending = false;
}
