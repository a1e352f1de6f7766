/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which of a shard's replicas to step, and feeds them heartbeats.
 *
 * Most logs are idle, so neither an event loop iteration nor a heartbeat may do work for every log.
 * A replica is stepped only when an event has put it in the shard's schedule list.
 *
 * The owner records only when each node's last heartbeat arrived. A follower polls that time when
 * its election timer fires, which has the same effect as handling every heartbeat. It also polls
 * before voting, because its leader's lease relies on it not voting.
 */
#include "base/mutant.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

/* Shorter suspends fit in the lease's allowance for clock drift, and cannot be told apart from
 * preemption. */
#define SLEPT_NS_MIN UINT64_C(10000000)

/* -- Scheduling -- */

void member_note(struct member *member)
{
    struct shard *shard = member->partition->shard;
    ASSERT(member->partition->is_replicated);

    if (!list_is_linked(&member->news)) {
        list_push_back(&shard->news, &member->news); /* MEM-4 */
    }
}

void shard_members_step(struct shard *shard)
{
    ASSERT(shard->news.ends.next);

    /* Stop at the current last entry: a replica with deferred effects reschedules itself. */
    const struct list_node *last = list_last(&shard->news);
    struct list_node *node = last ? list_pop_front(&shard->news) : NULL;
    while (node) {
        member_step(container_of(node, struct member, news));
        node = node != last ? list_pop_front(&shard->news) : NULL;
    }
}

/* -- Status reported to the owner -- */

static bool is_following(const struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);

    return member_listens(member) && replica->role == REPLICA_FOLLOWER &&
           replica->leader != QUORUM_NO_MEMBER && replica->promise_durable == replica->promise;
}

bool member_leads(const struct member *member, int32_t *ret_epoch)
{
    ASSERT(member->partition);

    *ret_epoch = member->replica.promise;
    /* A leader's only deferred effect is its epoch start batch. Until that is appended, it sends no
     * heartbeats. */
    return member->replica.role == REPLICA_LEADER && member->failure.code == PYR_OK &&
           !member_waits(member);
}

bool member_follows(const struct member *member, const struct quorum_member *leader, int32_t epoch)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);

    return is_following(member) && replica->promise == epoch &&
           quorum_member_equal(replica_peer(replica, replica->leader), leader);
}

void member_show(struct member *member)
{
    ASSERT(member->partition);
    ASSERT(member->look.committed <= member->partition->offset_committed); /* PAR-3 */

    member->held_most = member_held_end(member);
    if (!member->options.changed) {
        return;
    }
    struct member_look look = {.failure = member->failure.code,
                               .follows = is_following(member),
                               .is_suspect = replica_is_suspect(&member->replica),
                               .committed = member->partition->offset_committed,
                               .acknowledged = propose_acknowledged_end(member)};
    look.leads = member_leads(member, &look.epoch);
    look.leader = look.follows ? member->replica.leader : QUORUM_NO_MEMBER;
    const struct member_look *last = &member->look;
    bool is_same = look.failure == last->failure && look.follows == last->follows &&
                   look.committed == last->committed && look.acknowledged == last->acknowledged &&
                   look.leads == last->leads && look.epoch == last->epoch &&
                   look.leader == last->leader && look.is_suspect == last->is_suspect;
    if (!is_same) {
        member->look = look;
        member->options.changed(member->options.ctx);
    }
}

/* -- Heartbeats -- */

static void ask_leader(struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(replica->role == REPLICA_FOLLOWER);
    ASSERT(replica->leader != QUORUM_NO_MEMBER);

    uint64_t heard_ns = member->options.heard_ns(
        member->options.ctx, replica_peer(replica, replica->leader), replica->promise);
    if (heard_ns > replica->live_ns) {
        member_tell(member,
                    (struct replica_event){.kind = REPLICA_EVENT_LIVE,
                                           .member = replica->leader,
                                           .epoch = replica->promise,
                                           .heard_ns = heard_ns},
                    (struct bytes){0});
    }
}

static void ask_voters(struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(replica->role == REPLICA_LEADER);

    for (int32_t voter = 0; voter < replica->set.member_count; voter++) {
        if (voter == replica->number) {
            continue;
        }
        uint64_t sent_ns = member->options.confirmed_ns(
            member->options.ctx, replica_peer(replica, voter), replica->promise);
        if (sent_ns > replica->confirmed_ns[voter]) {
            member_tell(member,
                        (struct replica_event){.kind = REPLICA_EVENT_CONFIRMED,
                                               .member = voter,
                                               .epoch = replica->promise,
                                               .sent_ns = sent_ns},
                        (struct bytes){0});
        }
    }
}

void member_ask(struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);
    ASSERT(member->partition->is_replicated);

    if (!member_listens(member)) {
        return;
    }
    if (replica->role == REPLICA_LEADER && member->options.confirmed_ns) {
        ask_voters(member);
    } else if (replica->role == REPLICA_FOLLOWER && replica->leader != QUORUM_NO_MEMBER &&
               member->options.heard_ns) {
        ask_leader(member);
    }
}

bool member_heard(struct member *member,
                  const struct quorum_member *from,
                  int32_t epoch,
                  int64_t committed)
{
    int32_t number = replica_find(&member->replica, from);
    ASSERT(member->partition);
    ASSERT(number <= REPLICA_STRANGER_ASKING);

    if (member->failure.code == PYR_OK && epoch > member->replica.promise) {
        effects_shorten(member); /* A newer epoch has appeared. */
    }
    if (member_waits(member)) {
        effects_commit(member, number, epoch, committed);
        member_show(member);
    }
    if (number == QUORUM_NO_MEMBER || !member_listens(member)) {
        return false;
    }
    member_tell(member,
                (struct replica_event){.kind = REPLICA_EVENT_LIVE,
                                       .member = number,
                                       .epoch = epoch,
                                       .committed = committed},
                (struct bytes){0});
    member_heed(member);
    return member_follows(member, from, epoch);
}

void member_confirmed(struct member *member,
                      const struct quorum_member *by,
                      int32_t epoch,
                      uint64_t sent_ns)
{
    int32_t number = replica_find(&member->replica, by);
    ASSERT(member->partition);
    ASSERT(number <= REPLICA_STRANGER_ASKING);

    if (number != QUORUM_NO_MEMBER && member_listens(member)) {
        member_tell(member,
                    (struct replica_event){.kind = REPLICA_EVENT_CONFIRMED,
                                           .member = number,
                                           .epoch = epoch,
                                           .sent_ns = sent_ns},
                    (struct bytes){0});
        member_heed(member);
    }
}

void member_hand_over(struct member *member, const struct quorum_member *to)
{
    int32_t number = replica_find(&member->replica, to);
    ASSERT(member->partition);
    ASSERT(number <= REPLICA_STRANGER_ASKING);

    if (number != QUORUM_NO_MEMBER && member_listens(member)) {
        member_tell(member,
                    (struct replica_event){.kind = REPLICA_EVENT_HAND_OVER, .member = number},
                    (struct bytes){0});
        member_heed(member);
    }
}

/* Return when the machine was last found to have been suspended, or 0. Its monotonic clock stopped
 * while the voters' clocks ran, so earlier confirmations no longer support a lease. */
static uint64_t woke_ns(struct shard *shard)
{
    uint64_t slept_ns = io_slept_ns(shard->io);
    ASSERT(shard->io);

    if (slept_ns > shard->slept_ns + SLEPT_NS_MIN && !MUTANT(lease_over_suspend)) {
        shard->woke_ns = io_now_mono_ns(shard->io);
    }
    shard->slept_ns = slept_ns;
    return shard->woke_ns;
}

bool member_lease_holds(struct member *member)
{
    struct shard *shard = member->partition->shard;

    member_ask(member);
    uint64_t since_ns = woke_ns(shard);
    return member->failure.code == PYR_OK &&
           replica_lease_holds(&member->replica, io_now_mono_ns(shard->io)) &&
           (since_ns == 0 || replica_barrier_holds(&member->replica, since_ns));
}
