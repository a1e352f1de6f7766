/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The general path of a consensus step: fencing, role changes and deadlines. step.c has the fast
 * path.
 */
#include "replication/consensus.h"

#include "replication/internal.h"

enum {
    /* The random part of the election timeout doubles with each failed election, at most this many
     * times. That separates the few candidates without delaying recovery much. */
    BACK_OFF_MAX = 2,
};

/* -- State changes -- */

/* Choose the election jitter. At first, voters campaign in turn, each in the second half of its own
 * time slot, so that one election ends before the next begins. After a failed election the jitter
 * is random over a wider range. */
static void choose_jitter(struct consensus *consensus)
{
    ASSERT(consensus->number >= QUORUM_NO_MEMBER);

    bool is_voter = consensus->number != QUORUM_NO_MEMBER;
    int32_t slot = is_voter ? consensus->number : consensus->set.member_count;
    if (slot > 0 && consensus->promised_epoch == EPOCH_NONE) {
        /* The replicas of a new log open at different times. Let the first voter, which is the
         * preferred leader, win even if it opens last. */
        slot += ELECTION_SLOTS / 2;
    }
    uint64_t slot_ns = consensus->timeout_ns / ELECTION_SLOTS;
    uint64_t drawn_ns = slot_ns / 2;
    if (consensus->campaign.failures > 0) {
        uint32_t doublings = MIN(consensus->campaign.failures, BACK_OFF_MAX);
        drawn_ns = consensus->timeout_ns << doublings;
    }
    consensus->jitter_ns =
        (uint64_t)slot * slot_ns + slot_ns / 2 + prng_below(&consensus->prng, drawn_ns);
}

void consensus_become(struct consensus *consensus, enum consensus_role role, uint64_t now_ns)
{
    ASSERT(consensus->role != CONSENSUS_STOPPED);
    ASSERT(role != CONSENSUS_LEADER || consensus->role == CONSENSUS_CANDIDATE);

    if (consensus->role != role) {
        effect_add(consensus, CONSENSUS_EFFECT_ROLE);
    }
    consensus->role = role;
    consensus->leader = QUORUM_NO_MEMBER;
    consensus->timer_start_ns = now_ns;
    choose_jitter(consensus);
    if (role == CONSENSUS_LEADER) {
        consensus->deadline_ns = now_ns + consensus->timeout_ns / LEADER_TICKS_PER_TIMEOUT;
    }
}

void consensus_promise_epoch(struct consensus *consensus, int32_t epoch, uint64_t now_ns)
{
    ASSERT(epoch > consensus->promised_epoch); /* RPL-1 */
    ASSERT(epoch_is_valid(epoch));

    consensus->promised_epoch = epoch;
    consensus->buffered = 0;
    follower_reset(consensus);
    voter_set_candidate(consensus, QUORUM_NO_MEMBER);
    consensus_become(consensus, CONSENSUS_FOLLOWER, now_ns);
    effect_add(consensus, CONSENSUS_EFFECT_PERSIST_EPOCH)->epoch = epoch;
}

int32_t consensus_retain_peer(struct consensus *consensus, int32_t member)
{
    ASSERT(peers_is_valid_index(consensus, member));
    ASSERT(member != consensus->peer);

    if (member != CONSENSUS_NON_MEMBER_SENDER) {
        return member;
    }
    if (consensus->vote.candidate == CONSENSUS_NON_MEMBER_LEADER) {
        voter_set_candidate(consensus, QUORUM_NO_MEMBER);
    }
    return peers_keep(consensus, consensus_peer(consensus, member));
}

void consensus_follow(struct consensus *consensus,
                      int32_t epoch,
                      int32_t member,
                      uint64_t received_ns)
{
    ASSERT(epoch >= consensus->promised_epoch);
    ASSERT(member != consensus->peer);

    if (epoch > consensus->promised_epoch && !MUTANT(append_without_promise)) {
        consensus_promise_epoch(consensus, epoch, received_ns);
    }
    if (consensus->role != CONSENSUS_FOLLOWER) {
        consensus_become(consensus, CONSENSUS_FOLLOWER, received_ns);
    }
    consensus->leader = consensus_retain_peer(consensus, member);
    voter_on_leader(consensus);
    quorum_loss_on_leader(consensus);
    bool has_backoff = consensus->campaign.failures > 0;
    candidate_reset_backoff(consensus);
    if (has_backoff) {
        choose_jitter(consensus);
    }
    consensus->is_removed = false;
    consensus->leader_contact_ns = MAX(received_ns, consensus->leader_contact_ns);
    consensus->timer_start_ns = consensus->leader_contact_ns;
}

void consensus_stop_rolled_back(struct consensus *consensus,
                                int32_t member,
                                struct quorum_position reported)
{
    ASSERT(reported.epoch >= consensus->promised_epoch); /* RPL-11 */

    struct replica_effect *effect = effect_add(consensus, CONSENSUS_EFFECT_ROLLBACK_DETECTED);
    effect->member = member;
    effect->epoch = reported.epoch;
    effect->offset = reported.end;
    consensus->role = CONSENSUS_STOPPED;
}

void consensus_stop(struct consensus *consensus, int64_t offset)
{
    ASSERT(consensus->role != CONSENSUS_STOPPED);

    effect_add(consensus, CONSENSUS_EFFECT_STOP)->offset =
        MIN(offset, consensus->epochs.offset_end);
    consensus->role = CONSENSUS_STOPPED;
}

void consensus_init(struct consensus *consensus, const struct consensus_start *start)
{
    ASSERT(start->timeout_ns >= ELECTION_SLOTS);
    ASSERT(start->committed <= start->epochs.offset_end);
    ASSERT(start->log_start.end <= start->committed);
    ASSERT(start->promised_epoch >= epochs_position(&start->epochs).epoch);
    ASSERT(start->effects);
    ASSERT(start->progress);

    *consensus = (struct consensus){
        .self = start->self,
        .prng = prng_of(start->seed, 1),
        .request_nonce = start->self.boot_id + start->seed,
        .epochs = start->epochs,
        .durable = start->epochs.offset_end,
        .committed = start->committed,
        .log_start = start->log_start,
        .rollback.previous_log_end = start->previous_log_end,
        .rollback.has_unknown_loss = start->has_unknown_loss,
        .loss.own_end = start->lost_end,
        .promised_epoch = start->promised_epoch,
        .promised_epoch_durable = start->promised_epoch,
        .timeout_ns = start->timeout_ns,
        /* RPL-7: at startup, act as if a leader had just been heard from, since it may still hold a
         * lease. */
        .leader_contact_ns = start->now_ns,
        .timer_start_ns = start->now_ns,
        .leader = QUORUM_NO_MEMBER,
        .vote.candidate = QUORUM_NO_MEMBER,
        .leadership = {.epoch_start = -1, .successor = QUORUM_NO_MEMBER},
        .has_other_nodes = start->has_other_nodes,
        .config_end = start->config_end,
        .progress = start->progress,
        .progress_max = start->progress_max,
        .effects = start->effects,
    };
    for (int32_t peer = 0; peer < start->progress_max; peer++) {
        start->progress[peer].reported = (struct quorum_position){0};
    }
    follower_reset(consensus);
    peers_assign_indexes(consensus, start->config, start->config_next);
    choose_jitter(consensus);
    if (MUTANT(lease_survives_restart)) {
        consensus->leader_contact_ns -= consensus->timeout_ns;
    }
    bool is_alone = peers_is_sole_voter(consensus);
    consensus->deadline_ns = is_alone ? start->now_ns : UINT64_MAX;
    if (!is_alone && peers_can_campaign(consensus)) {
        consensus->deadline_ns = start->now_ns + consensus->timeout_ns + consensus->jitter_ns;
    }
    if (start->is_recovering) {
        recovering_start(consensus);
    }
    if (start->checks_rollback &&
        !(is_alone && MUTANT(rollback_check_skipped_if_alone))) { /* RPL-11 */
        rollback_check_start(consensus, start->now_ns);
        consensus->deadline_ns = consensus->rollback.due_ns;
    }
}

/* -- Messages -- */

/* Return whether @message is one that only the leader or candidate of its epoch may send, but came
 * from another node. */
static bool is_forged(const struct consensus_message *message, const struct replica_id *from)
{
    static const bool is_from_epoch_owner[CONSENSUS_MESSAGE_KINDS] = {
        [CONSENSUS_PREVOTE] = true,          [CONSENSUS_VOTE] = true,
        [CONSENSUS_APPEND] = true,           [CONSENSUS_TIMEOUT_NOW] = true,
        [CONSENSUS_INSTALL_SNAPSHOT] = true,
    };
    return is_from_epoch_owner[message->kind] &&
           (!epoch_is_valid(message->epoch) ||
            !node_id_equal(epoch_node(message->epoch), from->node));
}

/* Return whether @message would change the log, but is meant for an earlier replica on this node.
 * Its sender may be a deposed leader that has the log from before a salvage (SLV-3). */
static bool is_misaddressed(const struct consensus *consensus,
                            const struct consensus_message *message)
{
    bool changes_log =
        message->kind == CONSENSUS_APPEND || message->kind == CONSENSUS_INSTALL_SNAPSHOT;

    return changes_log && message->recipient != 0 &&
           message->recipient != consensus_tag_of(&consensus->self.from);
}

static void on_timeout_now(struct consensus *consensus,
                           const struct consensus_event *event,
                           int32_t member)
{
    bool is_from_leader = event->message->epoch == consensus->promised_epoch &&
                          consensus->role == CONSENSUS_FOLLOWER && consensus->leader == member;
    if (is_from_leader) {
        candidate_campaign_now(consensus, event->message->epoch, event->now_ns);
    }
}

void consensus_set_epoch_floor(struct consensus *consensus, int32_t epoch)
{
    if (consensus->promised_epoch == EPOCH_NONE) {
        consensus->epoch_seen = MAX(epoch, consensus->epoch_seen);
    }
}

/* Return false if an epoch in @message is implausibly far ahead of the promised epoch. */
static bool has_plausible_epochs(const struct consensus *consensus,
                                 const struct consensus_message *message)
{
    int32_t promise = consensus->promised_epoch;
    ASSERT(promise >= EPOCH_NONE);

    return (message->epoch <= promise || epoch_is_plausible(message->epoch, promise)) &&
           (message->promised_epoch <= promise ||
            epoch_is_plausible(message->promised_epoch, promise));
}

static void on_message(struct consensus *consensus, const struct consensus_event *event)
{
    const struct consensus_message *message = event->message;
    ASSERT(message->kind > CONSENSUS_MESSAGE_NONE && message->kind < CONSENSUS_MESSAGE_KINDS);

    bool is_our_log = log_id_equal(&event->from->log, &consensus->self.log);
    int32_t member = is_our_log ? peers_sender(consensus, event) : QUORUM_NO_MEMBER;
    bool is_ours = member != QUORUM_NO_MEMBER && member != consensus->peer;
    if (!is_ours || !has_plausible_epochs(consensus, message) ||
        is_forged(message, &event->from->from) || is_misaddressed(consensus, message)) {
        return;
    }
    consensus->epoch_seen = MAX(message->promised_epoch, consensus->epoch_seen);
    progress_record_report(consensus, message, member);
    if (message->kind == CONSENSUS_GET_LOG_END_RESPONSE) {
        recovering_on_response(consensus, message, member);
    }
    if (rollback_check_stops(consensus, message, member)) {
        return;
    }
    if (consensus->rollback.is_checking) {
        rollback_check_on_message(consensus, event, member);
        return;
    }
    bool is_deposed = consensus->role == CONSENSUS_LEADER &&
                      message->promised_epoch > consensus->promised_epoch &&
                      message->epoch == consensus->promised_epoch &&
                      !MUTANT(refused_leader_goes_on);
    if (is_deposed) { /* RPL-1: a single rejection is enough to step down. */
        consensus_become(consensus, CONSENSUS_FOLLOWER, event->now_ns);
        return;
    }
    switch (message->kind) {
    case CONSENSUS_PREVOTE:
        voter_on_prevote(consensus, event, member);
        return;
    case CONSENSUS_VOTE:
        voter_on_vote(consensus, event, member);
        return;
    case CONSENSUS_PREVOTE_RESPONSE:
    case CONSENSUS_VOTE_RESPONSE:
        candidate_on_response(consensus, event, member);
        return;
    case CONSENSUS_APPEND:
        follower_on_append(consensus, event, member);
        return;
    case CONSENSUS_APPEND_RESPONSE:
        progress_on_response(consensus, event, member);
        return;
    case CONSENSUS_INSTALL_SNAPSHOT:
        follower_on_install_snapshot(consensus, event, member);
        return;
    case CONSENSUS_TIMEOUT_NOW:
        on_timeout_now(consensus, event, member);
        return;
    case CONSENSUS_GET_LOG_END:
        quorum_read_on_get_log_end(consensus, event, member);
        return;
    case CONSENSUS_GET_LOG_END_RESPONSE:
        /* Responses to quorum reads are handled outside this state machine. */
    case CONSENSUS_REPAIR: /* Handled outside this state machine, in partition/replica/repair.c. */
    case CONSENSUS_REPAIR_RESPONSE:
    case CONSENSUS_MESSAGE_NONE:
    case CONSENSUS_MESSAGE_KINDS:
        return;
    }
}

/* -- The step -- */

static void on_durable(struct consensus *consensus, const struct consensus_event *event)
{
    consensus_record_durable(consensus, event->offset_end, event->epoch);
    switch (consensus->role) {
    case CONSENSUS_FOLLOWER:
        voter_on_durable(consensus, event->now_ns);
        follower_send_responses(consensus);
        return;
    case CONSENSUS_CANDIDATE:
        candidate_on_durable(consensus, event->now_ns);
        return;
    case CONSENSUS_LEADER:
        leader_on_durable(consensus);
        return;
    case CONSENSUS_STOPPED:
        return;
    }
}

static void on_time(struct consensus *consensus, const struct consensus_event *event)
{
    uint64_t now_ns = event->now_ns;
    ASSERT(now_ns >= consensus->leader_contact_ns);

    if (now_ns < consensus->deadline_ns) {
        return;
    }
    if (consensus->rollback.is_checking) {
        rollback_check_tick(consensus, event);
        if (consensus->rollback.is_checking || !peers_is_sole_voter(consensus)) {
            return;
        }
    }
    if (consensus->role != CONSENSUS_LEADER && consensus_is_recovering(consensus)) {
        /* A replica in crash recovery starts no election on a timeout. It can be a candidate only
         * through a leadership transfer; the timeout means that it has lost that election. */
        if (consensus->role == CONSENSUS_CANDIDATE) {
            consensus_become(consensus, CONSENSUS_FOLLOWER, now_ns);
        }
        recovering_tick(consensus, now_ns);
        return;
    }
    /* Do not start another election while this replica's own epoch, or its vote, is still being
     * written to disk. That would only queue another write, and depose the winner. */
    bool is_persisting_epoch =
        consensus->vote.is_pending ||
        (consensus->role == CONSENSUS_CANDIDATE && !consensus->campaign.is_prevote &&
         !consensus->campaign.has_sent_request);
    if (consensus->role == CONSENSUS_LEADER) {
        leader_tick(consensus, event);
    } else if (is_persisting_epoch || event->postpones_election ||
               rollback_check_blocks_election(consensus, epochs_position(&consensus->epochs),
                                              now_ns)) {
        consensus->timer_start_ns = now_ns;
    } else if (peers_can_campaign(consensus) &&
               !candidate_resend_vote_requests(consensus, now_ns)) {
        candidate_start_prevote(consensus, now_ns);
    }
}

static void on_confirmed(struct consensus *consensus, const struct consensus_event *event)
{
    ASSERT(peers_is_valid_index(consensus, event->member));

    /* RPL-1. The leader of an idle log sends no appends, so it gets no other rejection. */
    if (consensus->role == CONSENSUS_LEADER && event->epoch > consensus->promised_epoch &&
        event->member < consensus->peer_count &&
        epoch_is_plausible(event->epoch, consensus->promised_epoch)) {
        consensus->epoch_seen = MAX(event->epoch, consensus->epoch_seen);
        consensus_become(consensus, CONSENSUS_FOLLOWER, event->now_ns);
        return;
    }
    bool is_ours = consensus->role == CONSENSUS_LEADER &&
                   event->epoch == consensus->promised_epoch &&
                   event->member < consensus->peer_count && event->sent_ns <= event->now_ns;
    if (is_ours) {
        progress_on_confirmed(consensus, event->member, event->sent_ns);
    }
}

/* Return the identity of peer @number, or a zeroed one for QUORUM_NO_MEMBER. */
static struct replica_id peer_or_none(const struct consensus *consensus, int32_t number)
{
    if (number == QUORUM_NO_MEMBER) {
        return (struct replica_id){0};
    }
    return *consensus_peer(consensus, number);
}

static void on_config(struct consensus *consensus, const struct consensus_event *event)
{
    /* The configuration batch changed the log, which invalidates any campaign in progress. */
    if (consensus->role == CONSENSUS_CANDIDATE) {
        consensus_become(consensus, CONSENSUS_FOLLOWER, event->now_ns);
    }
    bool ends = !event->config_next && consensus->set.half_count > 1;
    if (consensus->role == CONSENSUS_LEADER && !ends) { /* RPL-9 */
        ASSERT(consensus_can_reconfigure(consensus));
        ASSERT(event->config_next || peers_has_same_voters(consensus, event->config));
    }
    struct replica_id leader = peer_or_none(consensus, consensus->leader);
    struct replica_id candidate = peer_or_none(consensus, consensus->vote.candidate);
    peers_change(consensus, event);
    rollback_check_on_renumbering(consensus);
    consensus->is_removed = false;
    if (consensus->leader != QUORUM_NO_MEMBER) {
        /* A removed leader keeps leading until its removal is committed. */
        consensus->leader = peers_keep(consensus, &leader);
    }
    voter_set_candidate(consensus, consensus_find(consensus, &candidate));
    recovering_reset_voters(consensus);
    if (consensus->rollback.is_checking) {
        rollback_check_restart(consensus);
    }
    if (consensus->role == CONSENSUS_LEADER) {
        leader_on_config_change(consensus, event->now_ns);
    }
}

/* Set when the consensus timer next fires. A leader's deadline moves only when the timer has fired
 * and run the leader's periodic check; if every event moved it, a busy leader would never run the
 * check. */
static void update_deadline(struct consensus *consensus, bool is_time_event, uint64_t now_ns)
{
    ASSERT(consensus->role != CONSENSUS_LEADER || now_ns >= consensus->leadership.since_ns);

    if (consensus->role == CONSENSUS_LEADER) {
        if (is_time_event && consensus->deadline_ns <= now_ns) {
            consensus->deadline_ns = now_ns + consensus->timeout_ns / LEADER_TICKS_PER_TIMEOUT;
        }
    } else if (consensus->rollback.is_checking) {
        ASSERT(consensus->role == CONSENSUS_FOLLOWER);
        consensus->deadline_ns = consensus->rollback.due_ns;
    } else if (consensus->role == CONSENSUS_FOLLOWER && consensus_is_recovering(consensus)) {
        consensus->deadline_ns =
            consensus->recovery.queried_ns + consensus->timeout_ns / RECOVERING_QUERIES_PER_TIMEOUT;
        /* Keep replicas from all campaigning at once when recovery ends. */
        consensus->timer_start_ns = now_ns;
    } else if (consensus->role == CONSENSUS_STOPPED || !peers_can_campaign(consensus)) {
        consensus->deadline_ns = UINT64_MAX;
    } else {
        bool is_after_leader =
            consensus->leader != QUORUM_NO_MEMBER && consensus->leader < consensus->number;
        /* Voters start elections at staggered times, in index order. Those after the failed leader
         * start one time slot earlier, since the leader will not use its slot. */
        uint64_t slot_ns = is_after_leader ? consensus->timeout_ns / ELECTION_SLOTS : 0;
        consensus->deadline_ns =
            consensus->timer_start_ns + consensus->timeout_ns + consensus->jitter_ns - slot_ns;
    }
}

void consensus_step_general(struct consensus *consensus, const struct consensus_event *event)
{
    ASSERT(event->kind <= CONSENSUS_EVENT_DIVERGED);
    ASSERT(consensus->role != CONSENSUS_STOPPED);

    switch (event->kind) {
    case CONSENSUS_EVENT_TIME:
        on_time(consensus, event);
        break;
    case CONSENSUS_EVENT_MESSAGE:
        on_message(consensus, event);
        break;
    case CONSENSUS_EVENT_APPENDED:
        leader_on_appended(consensus, event);
        break;
    case CONSENSUS_EVENT_SENT:
        progress_on_sent(consensus, event);
        break;
    case CONSENSUS_EVENT_DURABLE:
        on_durable(consensus, event);
        break;
    case CONSENSUS_EVENT_BUFFERED:
        ASSERT(event->offset_end <= consensus->epochs.offset_end);
        consensus->buffered = event->offset_end;
        follower_send_responses(consensus);
        break;
    case CONSENSUS_EVENT_HEARTBEAT:
        follower_on_heartbeat(consensus, event);
        break;
    case CONSENSUS_EVENT_CONFIRMED:
        on_confirmed(consensus, event);
        break;
    case CONSENSUS_EVENT_CONFIG:
        on_config(consensus, event);
        break;
    case CONSENSUS_EVENT_TRANSFER_LEADERSHIP:
        leader_transfer_leadership(consensus, event);
        break;
    case CONSENSUS_EVENT_DIVERGED:
        divergence_on_found(consensus, event);
        break;
    }
    update_deadline(consensus, event->kind == CONSENSUS_EVENT_TIME, event->now_ns);
}

bool consensus_is_established(const struct consensus *consensus)
{
    return consensus->role == CONSENSUS_LEADER && consensus->leadership.epoch_start >= 0 &&
           consensus->committed > consensus->leadership.epoch_start;
}

bool consensus_can_reconfigure(const struct consensus *consensus)
{
    return consensus_accepts_proposals(consensus) && consensus_is_established(consensus) &&
           consensus->set.half_count == 1 &&
           consensus->committed >= consensus->config_end; /* RPL-9 */
}

bool consensus_accepts_proposals(const struct consensus *consensus)
{
    return consensus->role == CONSENSUS_LEADER && consensus->leadership.epoch_start >= 0 &&
           consensus->leadership.successor == QUORUM_NO_MEMBER;
}

/* Return the latest time at which enough voters for a lease had confirmed this leader. The leader
 * counts as having confirmed itself at @own_ns. Returns 0 if there is no such time, if this replica
 * is not the leader, or if its epoch-start batch is not yet committed. */
static uint64_t confirmed_since_ns(const struct consensus *consensus, uint64_t own_ns)
{
    if (!consensus_is_established(consensus)) {
        return 0;
    }
    uint64_t confirmed_ns[QUORUM_MEMBERS_MAX];
    memcpy(confirmed_ns, consensus->confirmed_ns, sizeof confirmed_ns);
    if (consensus->number != QUORUM_NO_MEMBER) {
        confirmed_ns[consensus->number] = own_ns;
    }
    return quorum_lease_since_ns(&consensus->set, confirmed_ns);
}

bool consensus_has_lease(const struct consensus *consensus, uint64_t now_ns)
{
    uint64_t since_ns = confirmed_since_ns(consensus, now_ns);
    uint64_t length_ns = quorum_lease_ns(consensus->timeout_ns);
    return since_ns > 0 && !consensus->leadership.has_sent_timeout_now &&
           now_ns < since_ns + length_ns;
}

bool consensus_read_barrier_passed(const struct consensus *consensus, uint64_t since_ns)
{
    ASSERT(since_ns < UINT64_MAX);

    uint64_t confirmed_ns = confirmed_since_ns(consensus, UINT64_MAX);
    return confirmed_ns > (MUTANT(barrier_reuses_confirmation) ? 0 : since_ns); /* RPL-8 */
}

void consensus_set_log_start(struct consensus *consensus, struct quorum_position log_start)
{
    ASSERT(log_start.end >= consensus->log_start.end);
    ASSERT(log_start.end <= consensus->committed);

    consensus->log_start = log_start;
}

void consensus_set_installed_start(struct consensus *consensus, struct quorum_position log_start)
{
    consensus->log_start = log_start;
}

void consensus_note_committed(struct consensus *consensus, int64_t offset)
{
    ASSERT(offset <= consensus->epochs.offset_end);

    consensus->committed = MAX(offset, consensus->committed);
}

void consensus_truncate(struct consensus *consensus, int64_t offset)
{
    ASSERT(consensus->role != CONSENSUS_LEADER);
    ASSERT(offset <= consensus->epochs.offset_end);

    epochs_truncate(&consensus->epochs, offset);
    consensus->durable = MIN(consensus->durable, offset);
    consensus->buffered = MIN(consensus->buffered, offset);
    consensus->committed = MIN(consensus->committed, offset);
}

void consensus_reset_log(struct consensus *consensus, const struct consensus_message *message)
{
    struct quorum_position start = message->as.install_snapshot.position;
    ASSERT(start.end > consensus->committed); /* RPL-10 */
    ASSERT(consensus->role == CONSENSUS_FOLLOWER);

    effect_add(consensus, CONSENSUS_EFFECT_RESET_LOG)->message = *message;
    epochs_reset(&consensus->epochs, start);
    consensus->log_start = start;
    consensus->committed = start.end;
    consensus->durable = 0;
    consensus->buffered = 0;
}
