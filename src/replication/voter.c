/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Granting votes and pre-votes.
 *
 * A request is granted if its epoch is above the promised epoch, the candidate's log is at least as
 * up to date, and no live leader is known. The last condition is waived for a vote that the current
 * leader initiated by transferring leadership.
 *
 * A pre-vote gets an immediate response. Granting a real vote promises to reject all lower epochs,
 * and that promise must be durable before the response is sent (RPL-2). Otherwise, after a crash,
 * this voter could join a write quorum of the old leader. A rejected vote does not raise the
 * promised epoch, so a candidate that cannot win does not depose the leader.
 *
 * The live-leader condition protects leases: a leader that serves local reads relies on its voters
 * to grant no vote for one minimum election timeout after hearing from it. A replica that has just
 * started may have confirmed such a lease before it crashed (RPL-7).
 */
#include "replication/internal.h"

/* Return whether a live leader's lease may depend on this voter granting no vote. */
static bool is_bound(const struct replica *replica, uint64_t now_ns)
{
    ASSERT(now_ns >= replica->live_ns);

    return !peers_are_none(replica) && /* RPL-7 */
           (replica->role == REPLICA_LEADER || now_ns < replica->live_ns + replica->timeout_ns);
}

static bool would_grant(const struct replica *replica,
                        const struct replica_message *message,
                        uint64_t now_ns)
{
    ASSERT(message->kind == REPLICA_PREVOTE || message->kind == REPLICA_VOTE);
    ASSERT(epoch_is_valid(message->epoch));

    const struct replica_candidacy *candidacy = &message->as.candidacy;
    bool is_handed = candidacy->handed_over != EPOCH_NONE &&
                     candidacy->handed_over == replica->promise && message->kind == REPLICA_VOTE;
    bool is_free = is_handed || !is_bound(replica, now_ns);
    if (candidacy->log.end < 0) {
        return false; /* Untrusted input. */
    }
    bool is_level = quorum_candidate_is_level(candidacy->log, epochs_position(&replica->epochs)) ||
                    MUTANT(vote_without_log);
    return is_free && is_level && message->epoch > replica->promise &&
           !recall_wants_more(replica, candidacy->log, now_ns);
}

static void ballot_send(struct replica *replica,
                        int32_t member,
                        enum replica_message_kind kind,
                        int32_t epoch,
                        struct replica_ballot ballot)
{
    bool may_leave = !ballot.is_granted || kind == REPLICA_PREVOTE_ANSWER ||
                     replica->promise_durable >= epoch || MUTANT(promise_after_answer);
    ASSERT(may_leave); /* RPL-2 */
    ASSERT(kind == REPLICA_PREVOTE_ANSWER || kind == REPLICA_VOTE_ANSWER);
    struct replica_message *answer = effect_send(replica, member, kind, epoch);
    answer->as.ballot = ballot;
}

void voter_prevote(struct replica *replica, const struct replica_event *event, int32_t member)
{
    const struct replica_message *message = event->message;
    ASSERT(message->kind == REPLICA_PREVOTE);
    ASSERT(member != replica->peer);

    bury_heed(replica, member, message->as.candidacy.log);
    bool is_granted = would_grant(replica, message, event->now_ns);
    ballot_send(replica, member, REPLICA_PREVOTE_ANSWER, message->epoch,
                (struct replica_ballot){.is_granted = is_granted,
                                        .is_removed = peers_have_removed(replica, event, member)});
}

void voter_vote(struct replica *replica, const struct replica_event *event, int32_t member)
{
    const struct replica_message *message = event->message;
    ASSERT(message->kind == REPLICA_VOTE);
    ASSERT(member != replica->peer);

    if (message->epoch == replica->promise && replica->candidate == member) {
        replica->owes_ballot = true; /* A repeated request: the response may have been lost. */
        voter_durable(replica);
        return;
    }
    if (!would_grant(replica, message, event->now_ns)) {
        ballot_send(replica, member, REPLICA_VOTE_ANSWER, message->epoch,
                    (struct replica_ballot){.is_granted = false});
        return;
    }
    replica_promise(replica, message->epoch, event->now_ns);
    replica->owes_ballot = true;
    replica->candidate = peers_follow(replica, member);
    if (MUTANT(promise_after_answer)) {
        voter_durable(replica);
    }
}

void voter_durable(struct replica *replica)
{
    ASSERT(replica->promise_durable <= replica->promise);
    ASSERT(!replica->owes_ballot || replica->candidate != QUORUM_NO_MEMBER);

    bool is_durable = replica->promise_durable == replica->promise; /* RPL-2 */
    if (replica->owes_ballot && (is_durable || MUTANT(promise_after_answer))) {
        replica->owes_ballot = false;
        ballot_send(replica, replica->candidate, REPLICA_VOTE_ANSWER, replica->promise,
                    (struct replica_ballot){.is_granted = true});
    }
}
