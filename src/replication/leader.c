/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader role: starting an epoch, committing, changing membership and stepping down.
 *
 * A new leader first appends an epoch-start control batch (Raft's no-op entry). Entries of older
 * epochs are never committed by counting replicas (RPL-6, see quorum/commit.h); they commit
 * together with this batch, so the leader need not wait for a client's write.
 *
 * The leader counts itself like any other voter, by its durable offset, and may commit before its
 * own fsync if W followers have the data. It steps down when it sees a higher epoch, when too few
 * voters have confirmed its heartbeats for one election timeout (check-quorum), or after
 * transferring leadership.
 *
 * Leadership transfer:
 *
 *     1. Stop accepting proposals and wait for the successor to catch up.
 *        If that takes more than an election timeout, accept proposals again.
 *     2. Send TIMEOUT_NOW, and repeat it on every tick until the successor campaigns.
 *     3. If it has not campaigned within the timeout, campaign for a new epoch.
 *
 * Voters grant a transfer vote without waiting for their election timeout, and a delayed
 * TIMEOUT_NOW can arrive at any time. So the leader cannot trust its lease for the rest of the
 * epoch once it has sent one. That is why step 3 needs a new epoch; its election is also treated as
 * a transfer.
 *
 * A membership change is two batches: the joint configuration and, once that is committed, the
 * final one. A later leader appends the final one if this leader does not get to it. Each takes
 * effect as soon as it is in the log, so a leader can remove itself. It then keeps leading without
 * counting itself until the final configuration is committed, and sends TIMEOUT_NOW to the most
 * up-to-date voter.
 */
#include "replication/internal.h"

void leader_begin(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->promise_durable == replica->promise); /* RPL-2 */
    ASSERT(node_id_equal(epoch_node(replica->promise), replica->self.from.node));

    replica_become(replica, REPLICA_LEADER, now_ns);
    replica->opening = -1;
    replica->leading_ns = now_ns;
    replica->deadline_ns = now_ns + replica->timeout_ns / LEADER_TIMES;
    replica->successor = QUORUM_NO_MEMBER;
    replica->has_handed_over = false;
    replica->slow_mark = 0;
    replica->owes_final = false;
    replica->failures = 0;
    replica->hurries = 0;
    for (int32_t peer = 0; peer < replica->peer_count; peer++) {
        replica->progress[peer].seen = replica_told(replica, peer);
    }
    replica->matches_epoch = replica->promise;
    for (int32_t peer = 0; peer < REPLICA_PEERS_MAX; peer++) {
        replica->matches[peer] = QUORUM_END_UNKNOWN;
        replica->confirmed_ns[peer] = 0;
    }
    progress_begin(replica, now_ns);
    effect_add(replica, REPLICA_EFFECT_OPEN)->epoch = replica->promise;
}

/* Send the first TIMEOUT_NOW if the successor has caught up. */
static void successor_tell(struct replica *replica)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->successor != QUORUM_NO_MEMBER);

    bool is_level = replica->matches[replica->successor] == replica->epochs.offset_end;
    if (is_level && !replica->has_handed_over) {
        replica->has_handed_over = true;
        (void)effect_send(replica, replica->successor, REPLICA_HAND_OVER, replica->promise);
    }
}

/* Have the driver append the final configuration once the joint one is committed. */
static void change_go_on(struct replica *replica)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->config_end <= replica->epochs.offset_end);

    bool is_committed = replica->committed >= replica->config_end || MUTANT(final_too_early);
    bool is_open = replica->opening >= 0 && is_committed && !replica->owes_final;
    if (is_open && replica->set.half_count > 1 && replica->successor == QUORUM_NO_MEMBER) {
        replica->owes_final = true; /* RPL-9 */
        effect_add(replica, REPLICA_EFFECT_CONFIG);
    }
}

void leader_matched(struct replica *replica, int32_t peer)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->opening <= replica->epochs.offset_end);

    bool may_commit = replica->opening >= 0 && replica->matches[peer] > replica->committed;
    if (may_commit) { /* RPL-6 */
        replica_commit(replica, quorum_commit_end(&replica->set, replica->matches, replica->opening,
                                                  replica->committed));
    }
    if (replica->successor == peer) {
        successor_tell(replica);
    }
    if (replica->set.half_count > 1) {
        change_go_on(replica);
    }
}

void leader_appended(struct replica *replica, const struct replica_event *event)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(event->offset_end > replica->epochs.offset_end);
    ASSERT(event->epoch == EPOCH_NONE || event->epoch == replica->promise);
    ASSERT(event->durable <= event->offset_end);

    if (replica->opening < 0) {
        replica->opening = replica->epochs.offset_end;
    }
    epochs_append(&replica->epochs, replica->promise, event->offset_end);
    if (event->durable > replica->durable) {
        replica->durable = event->durable;
        leader_durable(replica);
    }
    progress_send(replica);
}

void leader_durable(struct replica *replica)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->durable <= replica->epochs.offset_end);

    bool moves =
        replica->number != QUORUM_NO_MEMBER && replica->matches[replica->number] < replica->durable;
    if (moves) {
        replica->matches[replica->number] = replica->durable;
        leader_matched(replica, replica->number);
    }
}

int64_t replica_holds(const struct replica *replica, int32_t number)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(number >= 0 && number < replica->set.member_count);

    int64_t held = number == replica->number ? replica->held : replica->progress[number].held;
    return held > replica->matches[number] && held > 0 ? held : replica->matches[number];
}

int64_t replica_held_end(const struct replica *replica)
{
    ASSERT(replica->held <= replica->epochs.offset_end);
    ASSERT(replica->set.member_count <= QUORUM_MEMBERS_MAX);

    /* Relaxed acknowledgement needs a stable, durable configuration: after a crash, the leader and
     * its followers must know whom to query (recovering.c). */
    bool is_settled = replica->role == REPLICA_LEADER && replica->held > replica->committed &&
                      replica->number != QUORUM_NO_MEMBER && replica->set.half_count == 1 &&
                      replica->committed >= replica->config_end &&
                      replica->durable >= replica->config_end && replica->opening >= 0 &&
                      replica->committed > replica->opening && replica_is_rooted(replica);
    if (!is_settled) {
        return QUORUM_END_UNKNOWN;
    }
    int64_t holds[QUORUM_MEMBERS_MAX];
    for (int32_t voter = 0; voter < replica->set.member_count; voter++) {
        holds[voter] = MUTANT(held_alone) ? replica->held : replica_holds(replica, voter);
    }
    int64_t end = quorum_durable_end(&replica->set, holds);
    return end < replica->held ? end : replica->held;
}

static uint64_t reach_since_ns(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(now_ns >= replica->leading_ns);

    if (replica->number != QUORUM_NO_MEMBER) {
        replica->confirmed_ns[replica->number] = now_ns;
    }
    uint64_t since_ns = quorum_reach_since_ns(&replica->set, replica->confirmed_ns);
    return since_ns > replica->leading_ns ? since_ns : replica->leading_ns;
}

void leader_changed(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->opening >= 0);

    replica->owes_final = false;
    if (replica->number != QUORUM_NO_MEMBER) {
        replica->matches[replica->number] = replica->durable;
    }
    replica_commit(replica, quorum_commit_end(&replica->set, replica->matches, replica->opening,
                                              replica->committed)); /* W may be lower now. */
    change_go_on(replica);
    progress_send(replica);
    ASSERT(now_ns >= replica->leading_ns);
}

/* Return whether a final configuration without this leader is committed. */
static bool is_struck_off(const struct replica *replica)
{
    ASSERT(replica->role == REPLICA_LEADER);

    return replica->number == QUORUM_NO_MEMBER && replica->set.half_count == 1 &&
           replica->opening >= 0 && replica->committed > replica->opening &&
           replica->committed >= replica->config_end; /* RPL-9 */
}

/* Transfer leadership to the most up-to-date voter and step down. */
static void leave(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->number == QUORUM_NO_MEMBER);

    int32_t best = 0;
    for (int32_t member = 1; member < replica->set.member_count; member++) {
        best = replica->matches[member] > replica->matches[best] ? member : best;
    }
    (void)effect_send(replica, best, REPLICA_HAND_OVER, replica->promise);
    replica_become(replica, REPLICA_FOLLOWER, now_ns);
}

/* Resend TIMEOUT_NOW, or abort the transfer if it has timed out. */
static void hand_over_again(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->successor != QUORUM_NO_MEMBER);

    bool is_late = now_ns > replica->patient_ns + replica->timeout_ns;
    if (!is_late) {
        if (replica->has_handed_over) {
            (void)effect_send(replica, replica->successor, REPLICA_HAND_OVER, replica->promise);
        }
        return;
    }
    replica->successor = QUORUM_NO_MEMBER;
    if (replica->has_handed_over && MUTANT(lease_after_hand_over)) {
        replica->has_handed_over = false;
    } else if (replica->has_handed_over) {
        candidate_succeed(replica, replica->promise, now_ns);
    }
}

static void hand_over_begin(struct replica *replica, int32_t member, uint64_t now_ns)
{
    ASSERT(member >= 0 && member < replica->set.member_count);
    ASSERT(member != replica->number);

    replica->successor = member;
    replica->patient_ns = now_ns;
    successor_tell(replica);
}

void leader_time(struct replica *replica, const struct replica_event *event)
{
    uint64_t now_ns = event->now_ns;
    ASSERT(replica->role == REPLICA_LEADER);
    ASSERT(replica->timeout_ns > 0);

    if (now_ns > reach_since_ns(replica, now_ns) + replica->timeout_ns) {
        replica_become(replica, REPLICA_FOLLOWER, now_ns);
        return;
    }
    if (is_struck_off(replica)) {
        leave(replica, now_ns);
        return;
    }
    replica->owes_final = false; /* Retry: the driver may have been unable to append it. */
    change_go_on(replica);
    int32_t better = slow_successor(replica, event);
    if (replica->successor != QUORUM_NO_MEMBER) {
        hand_over_again(replica, now_ns);
    } else if (better != QUORUM_NO_MEMBER && replica->opening >= 0) {
        hand_over_begin(replica, better, now_ns);
    }
    if (replica->role == REPLICA_LEADER) {
        progress_time(replica, now_ns);
    }
}

void leader_hand_over(struct replica *replica, const struct replica_event *event)
{
    ASSERT(event->kind == REPLICA_EVENT_HAND_OVER);
    ASSERT(event->now_ns >= replica->live_ns);

    bool is_possible = replica->role == REPLICA_LEADER && !replica->has_handed_over &&
                       replica->opening >= 0 && event->member >= 0 &&
                       event->member < replica->set.member_count &&
                       event->member != replica->number;
    if (is_possible) {
        hand_over_begin(replica, event->member, event->now_ns);
    }
}
