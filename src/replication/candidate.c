/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The candidate role: pre-vote and election. E is the size of an election quorum, and W the size of
 * a write quorum.
 *
 *     1. On an election timeout, send PREVOTE to all voters.
 *     2. When max(E, W) voters have responded and E of them say yes, persist the next epoch.
 *     3. Send VOTE to all voters. With E grants, become leader.
 *     4. On another timeout, start over with a longer, randomized timeout.
 *
 * A rejected pre-vote is retried soon, a limited number of times, because the other voters'
 * timeouts may simply not have expired yet. A vote request that no voter has rejected is resent for
 * the same epoch: the voters are probably still syncing their votes to disk, and a new epoch would
 * make them sync again.
 *
 * A pre-vote changes no state. Without it, a partitioned replica would keep raising its epoch and
 * depose the leader when it reconnects. Step 2 waits for max(E, W) responses so that the winner can
 * also reach a write quorum. With 5 voters, W = 4 and E = 2, two isolated voters could otherwise
 * elect a leader that cannot commit anything.
 */
#include "replication/internal.h"

/* Maximum number of early retries of a rejected pre-vote while there is no leader. Each retry waits
 * longer than the last, so that together they span the voters' election timeouts. The limit keeps a
 * node with ten thousand partitions and one broken link from sending pre-votes continuously. */
enum { FAST_RETRIES_MAX = 8 };

static void request_votes(struct consensus *consensus, enum consensus_message_kind kind)
{
    for (int32_t member = 0; member < consensus->set.member_count; member++) {
        if (member == consensus->number) {
            continue;
        }
        struct consensus_message *request =
            effect_send(consensus, member, kind, consensus->campaign.epoch);
        request->as.vote_request =
            (struct consensus_vote_request){.log = epochs_position(&consensus->epochs),
                                            .transfer_epoch = consensus->campaign.transfer_epoch};
    }
}

static void vote_for_self(struct consensus *consensus)
{
    ASSERT(consensus->number < consensus->set.member_count);

    if (consensus->number != QUORUM_NO_MEMBER) {
        consensus->campaign.responses[consensus->number] = QUORUM_RESPONSE_GRANTED;
    }
}

static void start_election(struct consensus *consensus, uint64_t now_ns)
{
    int32_t epoch = consensus->campaign.epoch;
    ASSERT(epoch > consensus->promised_epoch);
    ASSERT(node_id_equal(epoch_node(epoch), consensus->self.from.node)); /* QUO-1 */

    consensus_promise_epoch(consensus, epoch, now_ns);
    consensus_become(consensus, CONSENSUS_CANDIDATE, now_ns);
    quorum_loss_on_election(consensus);
    consensus->campaign.is_prevote = false;
    consensus->campaign.has_sent_request = false;
    memset(consensus->campaign.responses, 0, sizeof consensus->campaign.responses);
}

static void tally_votes(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->role == CONSENSUS_CANDIDATE);
    ASSERT(consensus->campaign.is_prevote ||
           consensus->campaign.epoch == consensus->promised_epoch);

    if (consensus->campaign.epoch <= force_reconfigure_fenced_epoch(consensus)) {
        return; /* Voters were excluded during this campaign. Start over at the next timeout. */
    }
    if (consensus->campaign.is_prevote) {
        if (quorum_decide_prevote(&consensus->set, consensus->campaign.responses) ==
            QUORUM_DECISION_YES) {
            start_election(consensus, now_ns);
        }
        return;
    }
    if (quorum_decide_election(&consensus->set, consensus->campaign.responses) ==
        QUORUM_DECISION_YES) {
        force_reconfigure_on_elected(consensus);
        leader_start(consensus, now_ns);
    }
}

/* Choose the epoch to campaign for. Returns false if epoch numbers are exhausted. */
static bool choose_epoch(struct consensus *consensus)
{
    ASSERT(peers_can_campaign(consensus));
    ASSERT(consensus->role != CONSENSUS_STOPPED);

    int32_t above = consensus->promised_epoch;
    if (consensus->epoch_seen > above && epoch_is_plausible(consensus->epoch_seen, above)) {
        above = consensus->epoch_seen;
    }
    above = MAX(above, force_reconfigure_fenced_epoch(consensus));
    return epoch_next(above, consensus->self.from.node, &consensus->campaign.epoch) == PYR_OK;
}

void candidate_start_prevote(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->role != CONSENSUS_LEADER);
    ASSERT(peers_can_campaign(consensus));

    if (consensus->role == CONSENSUS_CANDIDATE && !consensus->campaign.is_fast_retry) {
        consensus->campaign.failures++;
    }
    consensus->campaign.is_fast_retry = false;
    /* Do not campaign: this replica could not start a new epoch even if it won. */
    if (!epochs_has_space(&consensus->epochs) || !choose_epoch(consensus)) {
        consensus_become(consensus, CONSENSUS_FOLLOWER, now_ns);
        return;
    }
    consensus_become(consensus, CONSENSUS_CANDIDATE, now_ns);
    consensus->campaign.is_prevote = true;
    consensus->campaign.transfer_epoch = EPOCH_NONE;
    memset(consensus->campaign.responses, 0, sizeof consensus->campaign.responses);
    vote_for_self(consensus);
    request_votes(consensus, CONSENSUS_PREVOTE);
    tally_votes(consensus, now_ns);
}

bool candidate_resend_vote_requests(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->role != CONSENSUS_LEADER);

    /* After a forced reconfiguration, the votes may suffice although no response will come that has
     * them counted. The candidate then starts over. */
    bool should_resend = consensus->role == CONSENSUS_CANDIDATE &&
                         !consensus->campaign.is_prevote &&
                         quorum_decide_election(&consensus->set, consensus->campaign.responses) !=
                             QUORUM_DECISION_YES;
    for (int32_t member = 0; should_resend && member < consensus->set.member_count; member++) {
        should_resend = consensus->campaign.responses[member] != QUORUM_RESPONSE_REFUSED;
    }
    if (should_resend) {
        ASSERT(consensus->campaign.has_sent_request);
        consensus_restart_timer(consensus, now_ns);
        request_votes(consensus, CONSENSUS_VOTE);
    }
    return should_resend;
}

void candidate_campaign_now(struct consensus *consensus, int32_t epoch, uint64_t now_ns)
{
    ASSERT(epoch == consensus->promised_epoch);
    ASSERT(consensus->role == CONSENSUS_FOLLOWER || consensus->role == CONSENSUS_LEADER);

    if (consensus->number != QUORUM_NO_MEMBER && epochs_has_space(&consensus->epochs) &&
        choose_epoch(consensus)) {
        consensus->campaign.transfer_epoch = epoch;
        start_election(consensus, now_ns);
    } else if (consensus->role == CONSENSUS_LEADER) {
        consensus_become(consensus, CONSENSUS_FOLLOWER, now_ns);
    }
}

/* Schedule an early retry of a rejected pre-vote. Usually the voter's own election timeout has not
 * quite expired yet. */
static void schedule_fast_retry(struct consensus *consensus, uint64_t now_ns)
{
    if (!consensus->campaign.is_fast_retry && consensus->campaign.fast_retries < FAST_RETRIES_MAX) {
        uint64_t slot_ns = consensus->timeout_ns / ELECTION_SLOTS;
        consensus_restart_timer(consensus, now_ns - consensus->timeout_ns +
                                               consensus->campaign.fast_retries * slot_ns);
        consensus->campaign.is_fast_retry = true;
        consensus->campaign.fast_retries++;
    }
}

/* Return whether the local log certainly has another batch, or none, just before @position. */
static bool lacks_position(const struct consensus *consensus, struct quorum_position position)
{
    bool is_comparable = position.epoch != EPOCH_NONE && position.end > consensus->log_start.end &&
                         !epochs_is_forgotten(&consensus->epochs, position.end);

    return is_comparable && !epochs_contain(&consensus->epochs, position);
}

void candidate_on_response(struct consensus *consensus,
                           const struct consensus_event *event,
                           int32_t member)
{
    const struct consensus_message *message = event->message;
    bool is_prevote = message->kind == CONSENSUS_PREVOTE_RESPONSE;
    ASSERT(member != consensus->peer);

    bool is_expected =
        consensus->role == CONSENSUS_CANDIDATE && consensus->campaign.is_prevote == is_prevote &&
        message->epoch == consensus->campaign.epoch && member < consensus->set.member_count;
    if (!is_expected) {
        return;
    }
    const struct consensus_vote_response *vote = &message->as.vote_response;
    if (is_prevote && vote->is_removed && message->config_end >= consensus->config_end) {
        consensus->is_removed = true;
        consensus_become(consensus, CONSENSUS_FOLLOWER, event->now_ns);
        return;
    }
    bool lacks_committed = lacks_position(consensus, vote->committed); /* RPL-14 */
    if (is_prevote && lacks_committed) {
        /* That voter would never follow this candidate, so it does not count toward a write quorum
         * either. This keeps a voter that was excluded as lost from electing itself. */
        return;
    }
    bool is_granted = vote->is_granted && !lacks_committed;
    enum quorum_response response = is_granted ? QUORUM_RESPONSE_GRANTED : QUORUM_RESPONSE_REFUSED;
    (void)quorum_record_response(&consensus->set, consensus->campaign.responses, member, response);
    quorum_loss_on_vote(consensus, vote->gap_end);
    if (is_prevote && !vote->is_granted) {
        schedule_fast_retry(consensus, event->now_ns);
    }
    tally_votes(consensus, event->now_ns);
}

void candidate_on_durable(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->role == CONSENSUS_CANDIDATE);
    ASSERT(consensus->promised_epoch_durable <= consensus->promised_epoch);

    bool is_ready = !consensus->campaign.is_prevote && !consensus->campaign.has_sent_request &&
                    consensus->promised_epoch_durable == consensus->promised_epoch;
    if (!is_ready) {
        return;
    }
    consensus->campaign.has_sent_request = true;
    /* Restart the timeout, so that time spent on the local fsync does not count against the
     * voters. */
    consensus_restart_timer(consensus, now_ns);
    /* RPL-2: the candidate may vote for itself only now that its new epoch is durable. */
    vote_for_self(consensus);
    request_votes(consensus, CONSENSUS_VOTE);
    tally_votes(consensus, now_ns);
}

void candidate_reset_backoff(struct consensus *consensus)
{
    consensus->campaign.failures = 0;
    consensus->campaign.fast_retries = 0;
}
