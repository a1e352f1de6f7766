/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which of a shard's replicas get to run (replica_step), and tells them about heartbeats.
 *
 * Most logs are idle, so neither an event loop iteration nor a heartbeat may do work for every log.
 * A replica runs only when an event has put it in the shard's schedule list. Thousands may be
 * scheduled at once, so they run in slices, between which the shard sends and receives heartbeats.
 * Replicas that wait for cache or WAL space are in a second list, and are retried in rotation.
 *
 * When a heartbeat arrives from a node, only its arrival time is recorded. A follower looks up that
 * time when its election timer fires, which has the same effect as handling every heartbeat. It
 * also checks that time before it grants a vote, because the leader's lease is safe only if
 * followers that have recently heard from the leader refuse to vote.
 */
#include "base/mutant.h"
#include "partition/replica/internal.h"
#include "partition/replica/read_queue.h"

/* The shortest machine suspend that is detected. Shorter ones fit in the lease's allowance for
 * clock drift, and cannot be told apart from preemption. */
#define SLEPT_NS_MIN UINT64_C(10000000)

enum {
    /* Maximum number of replicas in one list that run before the event loop continues. */
    STEPS_MAX = 512,
    /* Stop retrying the replicas that wait for cache or WAL space once this many of them have found
     * none. */
    FAILED_RETRIES_MAX = 32,
};

/* -- Scheduling -- */

void replica_schedule(struct replica *replica)
{
    struct shard *shard = replica->partition->shard;

    if (replica->is_blocked) {
        replica->is_blocked = false;
        list_remove(&replica->schedule_link);
    }
    if (!list_is_linked(&replica->schedule_link)) {
        list_push_back(&shard->scheduled, &replica->schedule_link); /* MEM-4 */
    }
}

void replica_schedule_retry(struct replica *replica)
{
    ASSERT(replica_has_deferred(replica)); /* MEM-4 */

    if (!list_is_linked(&replica->schedule_link)) {
        replica->is_blocked = true;
        list_push_back(&replica->partition->shard->blocked, &replica->schedule_link); /* MEM-4 */
    }
}

/* Step the replicas that are in @list now, but at most STEPS_MAX. Stop early once @blocked_max of
 * them still wait for space after their step. Returns whether STEPS_MAX was reached. */
static bool step_replicas(struct list *list, uint32_t blocked_max)
{
    const struct list_node *last = list_last(list);
    uint32_t blocked_count = 0;

    for (uint32_t count = 0; count < STEPS_MAX; count++) {
        struct list_node *node = list_pop_front(list);
        if (!node) {
            return false;
        }
        struct replica *replica = container_of(node, struct replica, schedule_link);
        replica->is_blocked = false;
        replica_step(replica);
        if (replica->is_blocked) {
            blocked_count++;
        }
        if (node == last || blocked_count == blocked_max) {
            return false;
        }
    }
    return true;
}

void shard_replicas_step(struct shard *shard)
{
    bool has_more_blocked = step_replicas(&shard->blocked, FAILED_RETRIES_MAX);
    bool has_more_scheduled = step_replicas(&shard->scheduled, UINT32_MAX);
    read_queue_start_waiting(shard);
    if (has_more_blocked || has_more_scheduled) {
        io_timer_start(shard->loop, &shard->step_timer, io_now_mono_ns(shard->io));
    }
}

/* -- Status reported to the owner -- */

/* The node normally confirms a leader's heartbeats on behalf of its replicas. Return whether it may
 * still do so for @replica while an append of that replica is waiting for cache or WAL space. That
 * is safe if the replica can look up the heartbeat times afterward (MEM-5). Without confirmations,
 * slow disks would make the leader step down, although no other leader could do better. */
static bool catches_up_on_heartbeats(const struct replica *replica)
{
    return replica->options.last_heartbeat_ns && replica->failure.code == PYR_OK &&
           !replica->is_stopping && replica_has_deferred_append(replica);
}

static bool is_following(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    if (!replica_accepts_events(replica) && !catches_up_on_heartbeats(replica)) {
        return false;
    }
    return consensus->role == CONSENSUS_FOLLOWER && consensus->leader != QUORUM_NO_MEMBER &&
           consensus->promised_epoch_durable == consensus->promised_epoch;
}

bool replica_leads(const struct replica *replica, int32_t *ret_epoch)
{
    if (ret_epoch) {
        *ret_epoch = replica->consensus.promised_epoch;
    }
    /* A new leader sends no heartbeats while the first batch of its epoch is waiting for cache or
     * WAL space. */
    return replica->consensus.role == CONSENSUS_LEADER && replica->failure.code == PYR_OK &&
           !replica_has_deferred(replica);
}

bool replica_follows(const struct replica *replica, const struct replica_id *leader, int32_t epoch)
{
    const struct consensus *consensus = &replica->consensus;

    return is_following(replica) && consensus->promised_epoch == epoch &&
           replica_id_equal(consensus_peer(consensus, consensus->leader), leader);
}

void replica_await_copies(struct replica *replica, int64_t offset_end, int32_t count)
{
    replica->awaited_copies_end = offset_end;
    replica->awaited_copy_count = count;
}

void replica_notify_owner(struct replica *replica)
{
    ASSERT(replica->observed.committed <= replica->partition->offset_committed); /* PAR-3 */

    replica->relaxed_ack_max = replica_relaxed_ack_end(replica);
    if (!replica->options.changed) {
        return;
    }
    struct replica_observed observed = {.failure = replica->failure.code,
                                        .follows = is_following(replica),
                                        .is_recovering =
                                            consensus_is_recovering(&replica->consensus),
                                        .committed = replica->partition->offset_committed,
                                        .start = replica->partition->record_start,
                                        .acknowledged = propose_acknowledged_end(replica)};
    observed.acknowledged =
        MIN(observed.acknowledged, flush_acknowledgeable_end(replica->partition));
    observed.leads = replica_leads(replica, &observed.epoch);
    observed.leader = observed.follows ? replica->consensus.leader : QUORUM_NO_MEMBER;
    const struct replica_observed *last = &replica->observed;
    bool is_same = observed.failure == last->failure && observed.follows == last->follows &&
                   observed.committed == last->committed &&
                   observed.start.value == last->start.value &&
                   observed.acknowledged == last->acknowledged && observed.leads == last->leads &&
                   observed.epoch == last->epoch && observed.leader == last->leader &&
                   observed.is_recovering == last->is_recovering;
    if (replica->awaited_copy_count > 0 &&
        replica_has_copies(replica, replica->awaited_copies_end, replica->awaited_copy_count)) {
        replica->awaited_copy_count = 0;
        is_same = false;
    }
    if (!is_same) {
        replica->observed = observed;
        replica->options.changed(replica->options.ctx);
    }
}

/* -- Heartbeats -- */

static void poll_leader_heartbeat(struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    uint64_t heard_ns = replica->options.last_heartbeat_ns(
        replica->options.ctx, consensus_peer(consensus, consensus->leader),
        consensus->promised_epoch);
    if (heard_ns > consensus->leader_contact_ns) {
        replica_dispatch(replica, (struct consensus_event){.kind = CONSENSUS_EVENT_HEARTBEAT,
                                                           .member = consensus->leader,
                                                           .epoch = consensus->promised_epoch,
                                                           .received_ns = heard_ns});
    }
}

static void poll_voter_confirmations(struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        if (voter == consensus->number) {
            continue;
        }
        uint64_t sent_ns = replica->options.confirmed_ns(
            replica->options.ctx, consensus_peer(consensus, voter), consensus->promised_epoch);
        if (sent_ns > consensus->confirmed_ns[voter]) {
            replica_dispatch(replica, (struct consensus_event){.kind = CONSENSUS_EVENT_CONFIRMED,
                                                               .member = voter,
                                                               .epoch = consensus->promised_epoch,
                                                               .sent_ns = sent_ns});
        }
    }
}

void replica_poll_heartbeats(struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    if (!replica_accepts_events(replica)) {
        return;
    }
    if (consensus->role == CONSENSUS_LEADER && replica->options.confirmed_ns) {
        poll_voter_confirmations(replica);
    } else if (consensus->role == CONSENSUS_FOLLOWER && consensus->leader != QUORUM_NO_MEMBER &&
               replica->options.last_heartbeat_ns) {
        poll_leader_heartbeat(replica);
    }
}

bool replica_on_heartbeat(struct replica *replica,
                          const struct replica_id *from,
                          int32_t epoch,
                          int64_t committed)
{
    int32_t number = consensus_find(&replica->consensus, from);

    if (replica->failure.code == PYR_OK && epoch > replica->consensus.promised_epoch) {
        /* The epoch is newer, so an append that is still waiting for space came from a deposed
         * leader. */
        effects_abandon_append(replica);
    }
    if (replica_has_deferred(replica)) {
        effects_commit(replica, number, epoch, committed);
        replica_notify_owner(replica);
    }
    if (number == QUORUM_NO_MEMBER || !replica_accepts_events(replica)) {
        return number != QUORUM_NO_MEMBER && replica_follows(replica, from, epoch);
    }
    replica_dispatch(replica, (struct consensus_event){.kind = CONSENSUS_EVENT_HEARTBEAT,
                                                       .member = number,
                                                       .epoch = epoch,
                                                       .committed = committed});
    replica_after_event(replica);
    return replica_follows(replica, from, epoch);
}

/* Pass @event, which concerns @peer, to the consensus state machine. The event is dropped if the
 * peer is unknown or the state machine cannot accept events now. */
static void dispatch_for_peer(struct replica *replica,
                              const struct replica_id *peer,
                              struct consensus_event event)
{
    event.member = consensus_find(&replica->consensus, peer);
    if (event.member != QUORUM_NO_MEMBER && replica_accepts_events(replica)) {
        replica_dispatch(replica, event);
        replica_after_event(replica);
    }
}

void replica_on_heartbeat_confirmed(struct replica *replica,
                                    const struct replica_id *by,
                                    int32_t epoch,
                                    uint64_t sent_ns)
{
    const struct consensus_event event = {.kind = CONSENSUS_EVENT_CONFIRMED,
                                          .epoch = epoch,
                                          .sent_ns = sent_ns};
    dispatch_for_peer(replica, by, event);
}

void replica_on_heartbeat_rejected(struct replica *replica,
                                   const struct replica_id *by,
                                   int32_t epoch)
{
    bool is_observer = observer_is_served(replica, by);

    if (epoch > replica->consensus.promised_epoch) {
        /* A higher epoch deposes the leader. That must also hold for an observer, which may have
         * promised the epoch as a former voter and could otherwise never follow this leader. An
         * observer has no peer index, so report the epoch in the name of the first voter. */
        const struct replica_id voter = is_observer ? *consensus_peer(&replica->consensus, 0) : *by;
        replica_on_heartbeat_confirmed(replica, &voter, epoch, 0);
    } else if (is_observer) {
        observer_send(replica, by, replica->consensus.committed);
    }
}

void replica_transfer_leadership(struct replica *replica, const struct replica_id *to)
{
    replica_step_down(replica, to, CONSENSUS_STEP_DOWN_REQUESTED);
}

void replica_step_down(struct replica *replica,
                       const struct replica_id *to,
                       enum consensus_step_down reason)
{
    const struct consensus_event event = {.kind = CONSENSUS_EVENT_TRANSFER_LEADERSHIP,
                                          .step_down = reason};
    dispatch_for_peer(replica, to, event);
}

/* Return when a system suspend was last detected, or 0. The local monotonic clock stops during a
 * suspend while the voters' clocks run, so earlier heartbeat responses no longer support a leader
 * lease. */
static uint64_t woke_ns(struct shard *shard)
{
    uint64_t slept_ns = io_suspended_ns(shard->io);

    if (slept_ns > shard->slept_ns + SLEPT_NS_MIN && !MUTANT(lease_over_suspend)) {
        shard->woke_ns = io_now_mono_ns(shard->io);
    }
    shard->slept_ns = slept_ns;
    return shard->woke_ns;
}

static bool has_lease(const struct replica *replica)
{
    struct shard *shard = replica->partition->shard;
    uint64_t since_ns = woke_ns(shard);
    return replica->failure.code == PYR_OK &&
           consensus_has_lease(&replica->consensus, io_now_mono_ns(shard->io)) &&
           (since_ns == 0 || consensus_read_barrier_passed(&replica->consensus, since_ns));
}

bool replica_lease_holds(struct replica *replica)
{
    if (has_lease(replica)) { /* Newer heartbeats could only extend the lease. */
        return true;
    }
    replica_poll_heartbeats(replica);
    return has_lease(replica);
}
