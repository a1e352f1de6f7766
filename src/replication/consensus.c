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

    /* A lease is shorter than the election timeout by 1/LEASE_MARGIN, to allow for clock drift. */
    LEASE_MARGIN = 8,
};

/* -- State changes -- */

/* Choose the election jitter. At first each voter campaigns in the second half of its own time
 * slot, so that the election is over before the next voter's turn. After a failed election the
 * jitter is random over a wider range. */
static void jitter_draw(struct replica *replica)
{
    ASSERT(replica->number >= QUORUM_NO_MEMBER);

    bool is_voter = replica->number != QUORUM_NO_MEMBER;
    int32_t place = is_voter ? replica->number : replica->set.member_count;
    uint64_t slot_ns = replica->timeout_ns / STAGGER_TIMES;
    uint64_t drawn_ns = slot_ns / 2;
    if (replica->failures > 0) {
        uint32_t doublings = replica->failures < BACK_OFF_MAX ? replica->failures : BACK_OFF_MAX;
        drawn_ns = replica->timeout_ns << doublings;
    }
    replica->jitter_ns =
        (uint64_t)place * slot_ns + slot_ns / 2 + prng_below(&replica->prng, drawn_ns);
}

void replica_calm(struct replica *replica)
{
    ASSERT(replica->role == REPLICA_FOLLOWER);
    ASSERT(replica->leader != QUORUM_NO_MEMBER);

    replica->hurries = 0;
    if (replica->failures > 0) {
        replica->failures = 0;
        jitter_draw(replica);
    }
}

void replica_become(struct replica *replica, enum replica_role role, uint64_t now_ns)
{
    ASSERT(replica->role != REPLICA_STOPPED);
    ASSERT(role != REPLICA_LEADER || replica->role == REPLICA_CANDIDATE);

    if (replica->role != role) {
        effect_add(replica, REPLICA_EFFECT_ROLE);
    }
    replica->role = role;
    replica->leader = QUORUM_NO_MEMBER;
    replica->patient_ns = now_ns;
    jitter_draw(replica);
}

void replica_promise(struct replica *replica, int32_t epoch, uint64_t now_ns)
{
    ASSERT(epoch > replica->promise); /* RPL-1 */
    ASSERT(epoch_is_valid(epoch));

    replica->promise = epoch;
    replica->alike = QUORUM_END_UNKNOWN;
    replica->told = 0;
    replica->answered = QUORUM_END_UNKNOWN;
    replica->answered_held = 0;
    replica->held = 0;
    replica->owes_answer = false;
    replica->owes_fork = false;
    replica->owes_unknown = false;
    replica->owes_ballot = false;
    replica->candidate = QUORUM_NO_MEMBER;
    replica_become(replica, REPLICA_FOLLOWER, now_ns);
    effect_add(replica, REPLICA_EFFECT_PROMISE)->epoch = epoch;
}

void replica_stop(struct replica *replica, int32_t epoch, int64_t offset)
{
    ASSERT(offset < replica->committed); /* RPL-4 */
    ASSERT(replica->role != REPLICA_STOPPED);

    struct replica_effect *effect = effect_add(replica, REPLICA_EFFECT_STOP);
    effect->epoch = epoch;
    effect->offset = offset;
    replica->role = REPLICA_STOPPED;
}

void replica_init(struct replica *replica, const struct replica_start *start)
{
    ASSERT(start->timeout_ns >= STAGGER_TIMES);
    ASSERT(start->committed <= start->epochs.offset_end);
    ASSERT(start->floor.end <= start->committed);
    ASSERT(start->promise >= epochs_position(&start->epochs).epoch);
    ASSERT(start->effects);
    ASSERT(start->progress);

    *replica = (struct replica){
        .self = start->self,
        .prng = prng_of(start->seed, 1),
        .mark = start->self.run + start->seed,
        .epochs = start->epochs,
        .durable = start->epochs.offset_end,
        .committed = start->committed,
        .floor = start->floor,
        .had = start->had,
        .promise = start->promise,
        .promise_durable = start->promise,
        .timeout_ns = start->timeout_ns,
        .live_ns = start->now_ns, /* RPL-7: act as if a leader had just been heard from. */
        .patient_ns = start->now_ns,
        .leader = QUORUM_NO_MEMBER,
        .alike = QUORUM_END_UNKNOWN,
        .answered = QUORUM_END_UNKNOWN,
        .candidate = QUORUM_NO_MEMBER,
        .successor = QUORUM_NO_MEMBER,
        .opening = -1,
        .has_company = start->has_company,
        .config_end = start->config_end,
        .progress = start->progress,
        .progress_max = start->progress_max,
        .effects = start->effects,
    };
    for (int32_t peer = 0; peer < start->progress_max; peer++) {
        start->progress[peer].seen = (struct quorum_position){0};
    }
    peers_init(replica, start->config, start->config_next);
    jitter_draw(replica);
    if (MUTANT(lease_survives_restart)) {
        replica->live_ns -= replica->timeout_ns;
    }
    bool is_alone = peers_are_none(replica);
    replica->deadline_ns = is_alone ? start->now_ns : UINT64_MAX;
    if (!is_alone && peers_may_stand(replica)) {
        replica->deadline_ns = start->now_ns + replica->timeout_ns + replica->jitter_ns;
    }
    if (start->is_suspect) {
        suspect_begin(replica);
    }
    if (start->asks_first && !(is_alone && MUTANT(recall_unasked_if_alone))) { /* RPL-11 */
        recall_begin(replica, start->now_ns);
    }
}

/* -- Messages -- */

/* Return whether @message is one that only the leader or candidate of its epoch may send, but came
 * from another node. */
static bool is_forged(const struct replica_message *message, const struct quorum_member *from)
{
    ASSERT(message->kind < REPLICA_MESSAGE_KINDS);

    static const bool is_leaders[REPLICA_MESSAGE_KINDS] = {
        [REPLICA_PREVOTE] = true,   [REPLICA_VOTE] = true, [REPLICA_APPEND] = true,
        [REPLICA_HAND_OVER] = true, [REPLICA_HEAD] = true,
    };
    return is_leaders[message->kind] && (!epoch_is_valid(message->epoch) ||
                                         !node_id_equal(epoch_node(message->epoch), from->node));
}

static void take_hand_over(struct replica *replica,
                           const struct replica_event *event,
                           int32_t member)
{
    ASSERT(event->message->kind == REPLICA_HAND_OVER);
    ASSERT(member != replica->peer);

    bool is_from_leader = event->message->epoch == replica->promise &&
                          replica->role == REPLICA_FOLLOWER && replica->leader == member;
    if (is_from_leader) {
        candidate_succeed(replica, event->message->epoch, event->now_ns);
    }
}

/* Return whether the epochs in @message are not implausibly far ahead of the promised epoch. */
static bool is_credible(const struct replica *replica, const struct replica_message *message)
{
    int32_t promise = replica->promise;
    ASSERT(promise >= EPOCH_NONE);

    return (message->epoch <= promise || epoch_is_credible(message->epoch, promise)) &&
           (message->promise <= promise || epoch_is_credible(message->promise, promise));
}

static void take_message(struct replica *replica, const struct replica_event *event)
{
    const struct replica_message *message = event->message;
    ASSERT(message->kind > REPLICA_MESSAGE_NONE && message->kind < REPLICA_MESSAGE_KINDS);

    bool is_our_log = log_id_equal(&event->from->log, &replica->self.log);
    int32_t member = is_our_log ? peers_sender(replica, event) : QUORUM_NO_MEMBER;
    bool is_ours = member != QUORUM_NO_MEMBER && member != replica->peer;
    if (!is_ours || !is_credible(replica, message) || is_forged(message, &event->from->from)) {
        return;
    }
    if (message->promise > replica->epoch_seen) {
        replica->epoch_seen = message->promise;
    }
    recall_note(replica, message, member);
    if (message->kind == REPLICA_TAIL_ANSWER) {
        suspect_take(replica, message, member);
    }
    if (replica->is_asking) {
        recall_take(replica, event, member);
        return;
    }
    bool is_overtaken = replica->role == REPLICA_LEADER && message->promise > replica->promise &&
                        message->epoch == replica->promise && !MUTANT(refused_leader_goes_on);
    if (is_overtaken) { /* RPL-1: a single rejection is enough to step down. */
        replica_become(replica, REPLICA_FOLLOWER, event->now_ns);
        return;
    }
    switch (message->kind) {
    case REPLICA_PREVOTE:
        voter_prevote(replica, event, member);
        return;
    case REPLICA_VOTE:
        voter_vote(replica, event, member);
        return;
    case REPLICA_PREVOTE_ANSWER:
    case REPLICA_VOTE_ANSWER:
        candidate_answer(replica, event, member);
        return;
    case REPLICA_APPEND:
        follower_append(replica, event, member);
        return;
    case REPLICA_APPEND_ANSWER:
        progress_answer(replica, event, member);
        return;
    case REPLICA_HEAD:
        follower_head(replica, event, member);
        return;
    case REPLICA_HAND_OVER:
        take_hand_over(replica, event, member);
        return;
    case REPLICA_TAIL:
        reads_tail(replica, event, member);
        return;
    case REPLICA_TAIL_ANSWER: /* Handled by the quorum read code. */
    case REPLICA_MEND:        /* Handled by the repair code. */
    case REPLICA_MEND_ANSWER:
    case REPLICA_MESSAGE_NONE:
    case REPLICA_MESSAGE_KINDS:
        return;
    }
}

/* -- The step -- */

static void take_durable(struct replica *replica, const struct replica_event *event)
{
    ASSERT(event->kind == REPLICA_EVENT_DURABLE);
    replica_durable(replica, event);
    switch (replica->role) {
    case REPLICA_FOLLOWER:
        voter_durable(replica);
        follower_durable(replica);
        return;
    case REPLICA_CANDIDATE:
        candidate_durable(replica, event->now_ns);
        return;
    case REPLICA_LEADER:
        leader_durable(replica);
        return;
    case REPLICA_STOPPED:
        return;
    }
}

static void take_held(struct replica *replica, const struct replica_event *event)
{
    ASSERT(event->offset_end <= replica->epochs.offset_end);
    ASSERT(event->kind == REPLICA_EVENT_HELD);

    replica->held = event->offset_end;
    follower_durable(replica);
}

static void take_time(struct replica *replica, const struct replica_event *event)
{
    uint64_t now_ns = event->now_ns;
    ASSERT(replica->role != REPLICA_STOPPED);
    ASSERT(now_ns >= replica->live_ns);

    if (now_ns < replica->deadline_ns) {
        return;
    }
    if (replica->is_asking) {
        recall_time(replica, now_ns);
        if (replica->is_asking || !peers_are_none(replica)) {
            return;
        }
    }
    if (replica->role != REPLICA_LEADER && replica_is_suspect(replica)) {
        /* A leadership transfer to this replica failed. */
        if (replica->role == REPLICA_CANDIDATE) {
            replica_become(replica, REPLICA_FOLLOWER, now_ns);
        }
        suspect_time(replica, now_ns);
        return;
    }
    /* Do not start another election while the promised epoch is still being written: that would
     * only queue another write. */
    bool is_promising =
        replica->role == REPLICA_CANDIDATE && !replica->is_prevote && !replica->has_asked;
    if (replica->role == REPLICA_LEADER) {
        leader_time(replica, event);
    } else if (is_promising ||
               recall_wants_more(replica, epochs_position(&replica->epochs), now_ns)) {
        replica->patient_ns = now_ns;
    } else if (peers_may_stand(replica) && !candidate_asks_again(replica, now_ns)) {
        candidate_begin(replica, now_ns);
    }
}

static void take_confirmed(struct replica *replica, const struct replica_event *event)
{
    ASSERT(peers_know(replica, event->member));

    bool is_ours = replica->role == REPLICA_LEADER && event->epoch == replica->promise &&
                   event->member < replica->peer_count && event->sent_ns <= event->now_ns;
    if (is_ours && event->sent_ns > replica->confirmed_ns[event->member]) {
        replica->confirmed_ns[event->member] = event->sent_ns;
    }
}

static void take_config(struct replica *replica, const struct replica_event *event)
{
    /* A candidate's log must not change during its campaign. */
    if (replica->role == REPLICA_CANDIDATE) {
        replica_become(replica, REPLICA_FOLLOWER, event->now_ns);
    }
    bool ends = !event->config_next && replica->set.half_count > 1;
    if (replica->role == REPLICA_LEADER && !ends) { /* RPL-9 */
        ASSERT(replica_may_change(replica));
        ASSERT(event->config_next || peers_vote_alike(replica, event->config));
    }
    peers_change(replica, event);
    if (replica->role == REPLICA_LEADER) {
        leader_changed(replica, event->now_ns);
    }
}

/* Set the deadline for the next TIME event. A leader's deadline moves only after its periodic check
 * has run; if every event moved it, a busy leader would never run the check. */
static void deadline_set(struct replica *replica, bool has_looked, uint64_t now_ns)
{
    ASSERT(replica->role != REPLICA_LEADER || now_ns >= replica->leading_ns);

    if (replica->role == REPLICA_LEADER) {
        if (has_looked && replica->deadline_ns <= now_ns) {
            replica->deadline_ns = now_ns + replica->timeout_ns / LEADER_TIMES;
        }
    } else if (replica->is_asking) {
        ASSERT(replica->role == REPLICA_FOLLOWER); /* The rollback check sets its own deadline. */
    } else if (replica->role == REPLICA_FOLLOWER && replica_is_suspect(replica)) {
        replica->deadline_ns = replica->suspect_ns + replica->timeout_ns / SUSPECT_TIMES;
        /* Keep replicas from all campaigning at once when recovery ends. */
        replica->patient_ns = now_ns;
    } else if (replica->role == REPLICA_STOPPED || !peers_may_stand(replica)) {
        replica->deadline_ns = UINT64_MAX;
    } else {
        bool is_behind = replica->leader != QUORUM_NO_MEMBER && replica->leader < replica->number;
        /* Skip the leader's slot. */
        uint64_t slot_ns = is_behind ? replica->timeout_ns / STAGGER_TIMES : 0;
        replica->deadline_ns =
            replica->patient_ns + replica->timeout_ns + replica->jitter_ns - slot_ns;
    }
}

void replica_take(struct replica *replica, const struct replica_event *event)
{
    ASSERT(event->kind <= REPLICA_EVENT_HAND_OVER);
    ASSERT(replica->role != REPLICA_STOPPED);

    switch (event->kind) {
    case REPLICA_EVENT_TIME:
        take_time(replica, event);
        break;
    case REPLICA_EVENT_MESSAGE:
        take_message(replica, event);
        break;
    case REPLICA_EVENT_APPENDED:
        leader_appended(replica, event);
        break;
    case REPLICA_EVENT_SENT:
        progress_sent(replica, event);
        break;
    case REPLICA_EVENT_DURABLE:
        take_durable(replica, event);
        break;
    case REPLICA_EVENT_HELD:
        take_held(replica, event);
        break;
    case REPLICA_EVENT_LIVE:
        follower_live(replica, event);
        break;
    case REPLICA_EVENT_CONFIRMED:
        take_confirmed(replica, event);
        break;
    case REPLICA_EVENT_CONFIG:
        take_config(replica, event);
        break;
    case REPLICA_EVENT_HAND_OVER:
        leader_hand_over(replica, event);
        break;
    }
    deadline_set(replica, event->kind == REPLICA_EVENT_TIME, event->now_ns);
}

bool replica_may_change(const struct replica *replica)
{
    bool is_committed = replica->opening >= 0 && replica->committed > replica->opening &&
                        replica->committed >= replica->config_end; /* RPL-9 */
    return replica_takes_proposals(replica) && replica->set.half_count == 1 && is_committed;
}

bool replica_takes_proposals(const struct replica *replica)
{
    return replica->role == REPLICA_LEADER && replica->opening >= 0 &&
           replica->successor == QUORUM_NO_MEMBER;
}

/* Return the latest time confirmed by a lease quorum, counting the leader itself as of @own_ns.
 * Returns 0 if there is none, if this replica is not leader, or if its epoch-start batch is not yet
 * committed. */
static uint64_t confirmed_since_ns(const struct replica *replica, uint64_t own_ns)
{
    bool is_open = replica->role == REPLICA_LEADER && replica->opening >= 0 &&
                   replica->committed > replica->opening;
    if (!is_open) {
        return 0;
    }
    uint64_t confirmed_ns[QUORUM_MEMBERS_MAX];
    memcpy(confirmed_ns, replica->confirmed_ns, sizeof confirmed_ns);
    if (replica->number != QUORUM_NO_MEMBER) {
        confirmed_ns[replica->number] = own_ns;
    }
    return quorum_lease_since_ns(&replica->set, confirmed_ns);
}

bool replica_lease_holds(const struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->timeout_ns > 0);

    uint64_t since_ns = confirmed_since_ns(replica, now_ns);
    uint64_t length_ns = replica->timeout_ns - replica->timeout_ns / LEASE_MARGIN;
    return since_ns > 0 && !replica->has_handed_over && now_ns < since_ns + length_ns;
}

bool replica_barrier_holds(const struct replica *replica, uint64_t since_ns)
{
    ASSERT(since_ns < UINT64_MAX);

    uint64_t confirmed_ns = confirmed_since_ns(replica, UINT64_MAX);
    return confirmed_ns > (MUTANT(barrier_reuses_confirmation) ? 0 : since_ns); /* RPL-8 */
}

void replica_move_progress(struct replica *replica,
                           struct replica_progress *progress,
                           int32_t progress_max)
{
    ASSERT(progress_max >= replica->progress_max);
    ASSERT(progress_max <= REPLICA_PEERS_MAX);

    memcpy(progress, replica->progress, (size_t)replica->progress_max * sizeof *progress);
    replica->progress = progress;
    replica->progress_max = progress_max;
}

void replica_begins_at(struct replica *replica, struct quorum_position floor)
{
    ASSERT(floor.end >= replica->floor.end);
    ASSERT(floor.end <= replica->committed);

    replica->floor = floor;
}

void replica_undone(struct replica *replica, int64_t offset_end)
{
    ASSERT(replica->role != REPLICA_LEADER);
    ASSERT(offset_end <= replica->epochs.offset_end);

    epochs_truncate(&replica->epochs, offset_end);
    replica->alike = replica->alike < offset_end ? replica->alike : offset_end;
    replica->durable = replica->durable < offset_end ? replica->durable : offset_end;
    replica->held = replica->held < offset_end ? replica->held : offset_end;
    replica->committed = replica->committed < offset_end ? replica->committed : offset_end;
}
