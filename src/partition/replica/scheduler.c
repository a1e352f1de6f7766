/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/replica/scheduler - thousands of members on a shard: who wants a step, and who is alive.
 *
 * Most logs have nothing to do most of the time, so nothing may be done for each of them: not in a
 * turn of the shard, and not for a beat.
 *
 *     durable, promised  --+
 *     read, saved          +--> [news] a, f, b --> shard_members_step: a, f, b, nobody else
 *     its timer            |
 *     it waits for room  --+
 *
 *     beat of a node --> the owner notes when --> a member asks, when its time comes
 *
 * A follower's time comes about once a timeout. It asks then when its leader was heard, which puts
 * its time off, as if each beat had been told. The one place where a beat must not be missed in
 * between is a vote: its leader may be relying on this voter's silence. So it asks before, too.
 */
#include "base/mutant.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"

/* A shorter suspend is within what a lease leaves for clocks that drift; and a thread that was kept
 * from the processor looks like one. */
#define SLEPT_NS_MIN UINT64_C(10000000)

/* -- Who wants a step -- */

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
    ASSERT(shard->pending_count <= SHARD_PENDING_MAX);
    ASSERT(shard->news.ends.next);

    /* Who waits for room notes itself again, for the next turn. */
    const struct list_node *last = list_last(&shard->news);
    struct list_node *node = last ? list_pop_front(&shard->news) : NULL;
    while (node) {
        member_step(container_of(node, struct member, news));
        node = node != last ? list_pop_front(&shard->news) : NULL;
    }
}

/* -- What the owner sees -- */

static bool is_following(const struct member *member)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);
    ASSERT(replica->promise_durable <= replica->promise);

    return member_listens(member) && replica->role == REPLICA_FOLLOWER &&
           replica->leader != QUORUM_NO_MEMBER && replica->promise_durable == replica->promise;
}

bool member_leads(const struct member *member, int32_t *ret_epoch)
{
    ASSERT(member->partition);
    ASSERT(ret_epoch);

    *ret_epoch = member->replica.promise;
    /* A leader waits for nothing but room for its opening batch; others may have it meanwhile. */
    return member->replica.role == REPLICA_LEADER && member->failure.code == PYR_OK &&
           !member_waits(member);
}

bool member_follows(const struct member *member, const struct quorum_member *leader, int32_t epoch)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);
    ASSERT(leader->node.value > 0);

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

/* -- Who is alive -- */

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
    ASSERT(replica->set.member_count > 0);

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
        effects_shorten(member); /* Somebody newer speaks. */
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

/* Return when the machine of @shard was found to have been suspended last; 0: it was not. Its clock
 * had stood still, and that of the voters gone on: what they confirmed before is no lease. */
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
    ASSERT(shard);

    member_ask(member);
    uint64_t since_ns = woke_ns(shard);
    return member->failure.code == PYR_OK &&
           replica_lease_holds(&member->replica, io_now_mono_ns(shard->io)) &&
           (since_ns == 0 || replica_barrier_holds(&member->replica, since_ns));
}
