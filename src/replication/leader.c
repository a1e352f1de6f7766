/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader role: starting an epoch, committing, changing membership and stepping down.
 *
 * A new leader first appends an epoch-start control batch (Raft's no-op entry). Entries of older
 * epochs are never committed by counting replicas (RPL-6, see quorum/commit.h); they commit
 * together with this batch, so the leader need not wait for a client's write.
 *
 * The leader counts itself like any other voter, by its durable offset, and may commit before its
 * own fsync if a write quorum of followers has the data. It steps down when it sees a higher epoch,
 * when too few voters have confirmed its heartbeats for an election timeout plus a grace period
 * (check-quorum), or after transferring leadership.
 *
 * Leadership transfer:
 *
 *     1. Stop accepting proposals and wait for the successor to catch up.
 *        If that takes more than an election timeout, accept proposals again.
 *     2. Send TIMEOUT_NOW, and repeat it on every tick until the successor campaigns.
 *     3. If it has not campaigned within another timeout, campaign for a new epoch. A successor
 *        that was responding also gets the grace period, because it must first fsync its epoch.
 *
 * Voters grant a transfer vote without waiting for their election timeout, and a delayed
 * TIMEOUT_NOW can arrive at any time. So the leader cannot trust its lease for the rest of the
 * epoch once it has sent TIMEOUT_NOW. That is why step 3 needs a new epoch. In that election too,
 * voters do not wait for their timeout.
 *
 * A membership change is two batches: the joint configuration and, once that is committed, the
 * final one. A later leader appends the final one if this leader does not get to it. Each takes
 * effect as soon as it is in the log, so a leader can remove itself. It then keeps leading without
 * counting itself until the final configuration is committed, and sends TIMEOUT_NOW to the most
 * up-to-date voter.
 */
#include "replication/internal.h"

void leader_start(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->promised_epoch_durable == consensus->promised_epoch); /* RPL-2 */
    ASSERT(node_id_equal(epoch_node(consensus->promised_epoch), consensus->self.from.node));

    consensus_become(consensus, CONSENSUS_LEADER, now_ns);
    consensus->leadership = (struct consensus_leadership){.epoch_start = -1,
                                                          .since_ns = now_ns,
                                                          .step_down = CONSENSUS_STEP_DOWN_DEPOSED,
                                                          .successor = QUORUM_NO_MEMBER};
    candidate_reset_backoff(consensus);
    progress_reset_all(consensus, now_ns);
    effect_add(consensus, CONSENSUS_EFFECT_START_EPOCH)->epoch = consensus->promised_epoch;
}

void leader_continue_transfer(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(consensus->leadership.successor != QUORUM_NO_MEMBER);

    bool is_caught_up =
        consensus->matches[consensus->leadership.successor] == consensus->epochs.offset_end;
    if (is_caught_up && !consensus->leadership.has_sent_timeout_now) {
        consensus->leadership.has_sent_timeout_now = true;
        /* Restart the timeout: the successor must fsync its new epoch before it asks for votes,
         * and catching up may have left too little time for that. */
        consensus->leadership.transfer_ns = now_ns;
        (void)effect_send(consensus, consensus->leadership.successor, CONSENSUS_TIMEOUT_NOW,
                          consensus->promised_epoch);
    }
}

/* Once the joint configuration is committed, ask the caller to append the final one. */
static void advance_reconfiguration(struct consensus *consensus)
{
    ASSERT(consensus->config_end <= consensus->epochs.offset_end);

    bool is_committed = consensus->committed >= consensus->config_end || MUTANT(final_too_early);
    bool is_ready = consensus->leadership.epoch_start >= 0 && is_committed &&
                    !consensus->leadership.is_final_config_pending;
    if (is_ready && consensus->set.half_count > 1 &&
        consensus->leadership.successor == QUORUM_NO_MEMBER) {
        consensus->leadership.is_final_config_pending = true; /* RPL-9 */
        effect_add(consensus, CONSENSUS_EFFECT_CONFIG);
    }
}

void consensus_commit_only_own(struct consensus *consensus)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);

    consensus->leadership.commits_only_own = true;
}

static void commit_matched(struct consensus *consensus)
{
    int64_t offset = quorum_commit_offset(&consensus->set, consensus->matches,
                                          consensus->leadership.epoch_start, consensus->committed);

    if (consensus->leadership.commits_only_own && offset > consensus->durable) {
        offset = MAX(consensus->durable, consensus->committed);
    }
    consensus_commit(consensus, offset);
}

void leader_on_matched(struct consensus *consensus, int32_t peer)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(consensus->leadership.epoch_start <= consensus->epochs.offset_end);

    bool may_commit =
        consensus->leadership.epoch_start >= 0 && consensus->matches[peer] > consensus->committed;
    if (may_commit) { /* RPL-6 */
        commit_matched(consensus);
    }
    if (consensus->set.half_count > 1) {
        advance_reconfiguration(consensus);
    }
}

void leader_on_appended(struct consensus *consensus, const struct consensus_event *event)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(event->offset_end > consensus->epochs.offset_end);
    ASSERT(event->epoch == EPOCH_NONE || event->epoch == consensus->promised_epoch);
    ASSERT(event->durable <= event->offset_end);

    if (consensus->leadership.epoch_start < 0) {
        consensus->leadership.epoch_start = consensus->epochs.offset_end;
    }
    epochs_append(&consensus->epochs, consensus->promised_epoch, event->offset_end);
    if (event->durable > consensus->durable) {
        consensus_record_durable(consensus, event->durable, EPOCH_NONE);
        leader_on_durable(consensus);
    }
    progress_pace(consensus, event->now_ns);
    progress_send(consensus);
}

void leader_on_durable(struct consensus *consensus)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(consensus->durable <= consensus->epochs.offset_end);

    if (progress_match_self(consensus)) {
        leader_on_matched(consensus, consensus->number);
    }
}

int64_t consensus_voter_buffered_offset(const struct consensus *consensus, int32_t number)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(number >= 0 && number < consensus->set.member_count);

    int64_t buffered =
        number == consensus->number ? consensus->buffered : consensus->progress[number].buffered;
    return buffered > consensus->matches[number] && buffered > 0 ? buffered
                                                                 : consensus->matches[number];
}

int64_t consensus_quorum_buffered_offset(const struct consensus *consensus)
{
    ASSERT(consensus->buffered <= consensus->epochs.offset_end);
    ASSERT(consensus->set.member_count <= QUORUM_MEMBERS_MAX);

    /* Acknowledging before fsync needs a stable, durable membership configuration: a replica that
     * crashes must know which peers to ask how far the log reached (recovering.c). */
    bool is_stable =
        consensus->role == CONSENSUS_LEADER && consensus->buffered > consensus->committed &&
        consensus->number != QUORUM_NO_MEMBER && consensus->set.half_count == 1 &&
        consensus->committed >= consensus->config_end &&
        consensus->durable >= consensus->config_end && consensus_is_established(consensus) &&
        consensus_has_durable_batch_in_epoch(consensus);
    if (!is_stable) {
        return QUORUM_END_UNKNOWN;
    }
    int64_t buffered_ends[QUORUM_MEMBERS_MAX];
    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        buffered_ends[voter] = MUTANT(relaxed_ack_leader_only)
                                   ? consensus->buffered
                                   : consensus_voter_buffered_offset(consensus, voter);
    }
    int64_t end = quorum_durable_offset(&consensus->set, buffered_ends);
    return MIN(end, consensus->buffered);
}

static uint64_t last_quorum_contact_ns(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(now_ns >= consensus->leadership.since_ns);

    if (consensus->number != QUORUM_NO_MEMBER) {
        progress_on_confirmed(consensus, consensus->number, now_ns);
    }
    uint64_t since_ns = quorum_last_contact_ns(&consensus->set, consensus->confirmed_ns);
    return MAX(since_ns, consensus->leadership.since_ns);
}

/* Return whether the leader has been without a quorum for so long that it must step down. Up to one
 * election timeout of the grace period counts from when the leader noticed. A leader that was
 * itself stalled therefore gets time to collect new confirmations. */
static bool check_quorum_lost(struct consensus *consensus, const struct consensus_event *event)
{
    uint64_t now_ns = event->now_ns;
    uint64_t expiry_ns = last_quorum_contact_ns(consensus, now_ns) + consensus->timeout_ns;

    if (now_ns <= expiry_ns) {
        return false;
    }
    if (consensus->leadership.quorum_lost_ns < expiry_ns) {
        consensus->leadership.quorum_lost_ns = now_ns;
    }
    uint64_t wait_ns = MIN(event->grace_ns, consensus->timeout_ns);
    return now_ns > expiry_ns + event->grace_ns &&
           now_ns >= consensus->leadership.quorum_lost_ns + wait_ns;
}

void leader_on_config_change(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->role == CONSENSUS_LEADER);
    ASSERT(consensus->leadership.epoch_start >= 0);

    consensus->leadership.is_final_config_pending = false;
    (void)progress_match_self(consensus);
    /* The new write quorum may be smaller. */
    commit_matched(consensus);
    advance_reconfiguration(consensus);
    progress_send(consensus);
    ASSERT(now_ns >= consensus->leadership.since_ns);
}

/* Return whether this leader's removal is committed: the membership configuration is committed, is
 * no longer joint, and does not include this leader. */
static bool is_removal_committed(const struct consensus *consensus)
{
    return consensus->number == QUORUM_NO_MEMBER && consensus->set.half_count == 1 &&
           consensus_is_established(consensus) &&
           consensus->committed >= consensus->config_end; /* RPL-9 */
}

/* Transfer leadership to the most up-to-date voter and step down. */
static void step_down_after_removal(struct consensus *consensus, uint64_t now_ns)
{
    int32_t best = 0;
    for (int32_t member = 1; member < consensus->set.member_count; member++) {
        best = consensus->matches[member] > consensus->matches[best] ? member : best;
    }
    (void)effect_send(consensus, best, CONSENSUS_TIMEOUT_NOW, consensus->promised_epoch);
    consensus_become(consensus, CONSENSUS_FOLLOWER, now_ns);
}

/* Resend TIMEOUT_NOW, or abort the transfer if it has timed out. */
static void retry_transfer(struct consensus *consensus, const struct consensus_event *event)
{
    uint64_t now_ns = event->now_ns;
    uint64_t deadline_ns = consensus->leadership.transfer_ns + consensus->timeout_ns;
    bool was_responding =
        consensus->confirmed_ns[consensus->leadership.successor] + consensus->timeout_ns >
        consensus->leadership.transfer_ns;
    if (consensus->leadership.has_sent_timeout_now && was_responding) {
        deadline_ns += event->grace_ns;
    }
    if (now_ns <= deadline_ns) {
        if (consensus->leadership.has_sent_timeout_now) {
            (void)effect_send(consensus, consensus->leadership.successor, CONSENSUS_TIMEOUT_NOW,
                              consensus->promised_epoch);
        }
        return;
    }
    consensus->leadership.successor = QUORUM_NO_MEMBER;
    if (consensus->leadership.has_sent_timeout_now && MUTANT(lease_after_transfer)) {
        consensus->leadership.has_sent_timeout_now = false;
    } else if (consensus->leadership.has_sent_timeout_now) {
        candidate_campaign_now(consensus, consensus->promised_epoch, now_ns);
    } else {
        consensus->leadership.step_down = CONSENSUS_STEP_DOWN_DEPOSED;
    }
}

static void start_transfer(struct consensus *consensus, int32_t member, uint64_t now_ns)
{
    ASSERT(member >= 0 && member < consensus->set.member_count);
    ASSERT(member != consensus->number);

    consensus->leadership.successor = member;
    consensus->leadership.transfer_ns = now_ns;
    leader_continue_transfer(consensus, now_ns);
}

void leader_tick(struct consensus *consensus, const struct consensus_event *event)
{
    uint64_t now_ns = event->now_ns;
    ASSERT(consensus->role == CONSENSUS_LEADER);

    if (check_quorum_lost(consensus, event)) {
        consensus->leadership.step_down = CONSENSUS_STEP_DOWN_NO_QUORUM;
        consensus_become(consensus, CONSENSUS_FOLLOWER, now_ns);
        return;
    }
    if (is_removal_committed(consensus)) {
        consensus->leadership.step_down = CONSENSUS_STEP_DOWN_REMOVED;
        step_down_after_removal(consensus, now_ns);
        return;
    }
    /* Ask the caller again to append the final configuration, which ends joint consensus, in case
     * its earlier append failed. */
    consensus->leadership.is_final_config_pending = false;
    advance_reconfiguration(consensus);
    int32_t better = slow_disk_choose_successor(consensus, event);
    if (consensus->leadership.successor != QUORUM_NO_MEMBER) {
        retry_transfer(consensus, event);
    } else if (better != QUORUM_NO_MEMBER && consensus->leadership.epoch_start >= 0) {
        consensus->leadership.step_down = CONSENSUS_STEP_DOWN_SLOW_DISK;
        start_transfer(consensus, better, now_ns);
    }
    if (consensus->role == CONSENSUS_LEADER) {
        progress_tick(consensus, now_ns);
    }
}

void leader_transfer_leadership(struct consensus *consensus, const struct consensus_event *event)
{
    ASSERT(event->now_ns >= consensus->leader_contact_ns);

    bool is_possible =
        consensus->role == CONSENSUS_LEADER && !consensus->leadership.has_sent_timeout_now &&
        consensus->leadership.epoch_start >= 0 && event->member >= 0 &&
        event->member < consensus->set.member_count && event->member != consensus->number;
    if (is_possible) {
        consensus->leadership.step_down = event->step_down;
        start_transfer(consensus, event->member, event->now_ns);
    }
}
