/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/recovering - who acknowledged from memory, and fell, has perhaps had anything.
 *
 *     A leads 5.1   |==========|....|      on stable storage up to 870, in memory up to 900
 *     B             |==========|....|      says "held: 900", and the producer is answered
 *     C             |==========|
 *     B falls       |==========|           B and C could elect each other, and A's 30 would be cut
 *
 * So B, which knows only that it may have said such a thing, takes its log for one that perhaps
 * reached to the end of its last epoch, wherever that is: (5.1, SUSPECT_END). It follows and
 * acknowledges as ever, but does not stand, helps nobody into the lead who has less, and answers no
 * quorum read. That is over when it has a batch of a later epoch, whose leader was elected without
 * it; or as much as the one says who can know:
 *
 *     who led that epoch     had every batch of it before anybody else: how far its log reaches
 *     if that fell, too      it asks all voters, and says how far the furthest of their logs does
 *
 * Only that one asks all, because its start proves that nothing more is acknowledged in its epoch.
 * Whoever still has such a batch had it when it was asked. What none of them has is lost, as the
 * policy allows: all who held it fell before their journals had it. Nobody has read it, since it
 * was not committed. The furthest may fall again and lose more, so all goes on asking until it has
 * what it was told, and believes the least that it ever was.
 *
 * One voter that stays away is enough to keep a log without a leader then. It may be the only one
 * with what was acknowledged, so nothing here goes on without it. An operator may say that it is
 * gone for ever (force_reconfigure.c): then it is not asked, and if it had led, each asks all the others itself.
 *
 * Nothing is said from memory of an epoch before a batch of it is on stable storage: that is how
 * the start knows which epoch it is about.
 */
#include "replication/internal.h"

/* What a replica says that does not know yet whether its own disk is to be believed. */
static const struct quorum_position anything = {INT32_MAX, SUSPECT_END};

void suspect_begin(struct replica *replica)
{
    int32_t epoch = epochs_position(&replica->epochs).epoch;
    ASSERT(replica->role == REPLICA_FOLLOWER);
    ASSERT(replica->perhaps.end == 0);

    epoch = replica->had.epoch > epoch ? replica->had.epoch : epoch;
    if (epoch_is_valid(epoch) && !MUTANT(unsynced_votes)) {
        replica->suspect_epoch = epoch;
        replica->perhaps = (struct quorum_position){epoch, SUSPECT_END};
    }
}

/* Return those of the node that led the epoch in question. None: it has left, by batches that stand
 * here behind all that it acknowledged from memory. */
static uint32_t witnesses_of(const struct replica *replica)
{
    ASSERT(epoch_is_valid(replica->suspect_epoch));
    ASSERT(replica->perhaps.end > 0);

    return peers_voters_of(replica, epoch_node(replica->suspect_epoch));
}

bool suspect_wants_more(const struct replica *replica, struct quorum_position log)
{
    ASSERT(replica->perhaps.end >= 0);
    ASSERT(log.end >= 0);

    return replica->perhaps.end > 0 && quorum_position_compare(replica->perhaps, log) > 0 &&
           !quorum_set_may_lose(&replica->set) && witnesses_of(replica) != 0;
}

bool replica_is_suspect(const struct replica *replica)
{
    ASSERT(replica->perhaps.end >= 0);
    ASSERT(replica->perhaps.end == 0 || epoch_is_valid(replica->suspect_epoch));

    return replica->perhaps.end > 0 &&
           suspect_wants_more(replica, epochs_position(&replica->epochs));
}

struct quorum_position suspect_reach(const struct replica *replica)
{
    ASSERT(replica->role != REPLICA_STOPPED);
    ASSERT(replica->had.end >= 0);

    if (replica->is_asking) {
        return anything;
    }
    /* Who has left leads nobody to the end of its log, and has committed all that it answered. */
    struct quorum_position log = recall_offer(replica);
    if (replica_is_suspect(replica) && !MUTANT(suspect_vouches)) {
        log = replica->perhaps;
    }
    return quorum_position_compare(replica->had, log) > 0 ? replica->had : log;
}

/* Return a bit for each voter that is not to be asked: this one, a former disk of its node, and who
 * is gone by an operator's word. */
static uint32_t absent_of(const struct replica *replica)
{
    ASSERT(replica->suspect_gone >> replica->set.member_count == 0);
    ASSERT(replica->perhaps.end > 0);

    return peers_voters_of(replica, replica->self.from.node) | replica->suspect_gone;
}

/* Return whether nobody else can say how far the epoch in question reached. */
static bool asks_all(const struct replica *replica)
{
    uint32_t witnesses = witnesses_of(replica);
    ASSERT(replica->perhaps.end > 0);
    ASSERT(witnesses != 0);

    return (witnesses & ~absent_of(replica)) == 0;
}

/* Return a bit for each voter whose word it needs. */
static uint32_t needed_of(const struct replica *replica)
{
    uint32_t all = (UINT32_C(1) << replica->set.member_count) - 1;
    ASSERT(replica->set.member_count <= QUORUM_MEMBERS_MAX);
    ASSERT(replica->suspect_heard >> replica->set.member_count == 0);

    if (!replica_is_suspect(replica)) {
        return 0;
    }
    return (asks_all(replica) ? all : witnesses_of(replica)) & ~absent_of(replica);
}

uint32_t replica_awaited(const struct replica *replica)
{
    ASSERT(replica->perhaps.end >= 0);
    ASSERT(replica->suspect_heard == 0 || replica->suspect_epoch != EPOCH_NONE);

    return needed_of(replica) & ~replica->suspect_heard;
}

uint32_t replica_unheard(const struct replica *replica)
{
    ASSERT(replica->suspect_alive >> replica->set.member_count == 0);
    ASSERT(replica->perhaps.end >= 0);

    return replica_awaited(replica) & ~replica->suspect_alive;
}

/* Believe that the log reached no further than @reach. */
static void lower(struct replica *replica, struct quorum_position reach)
{
    ASSERT(replica->perhaps.end > 0);
    ASSERT(reach.end >= 0);

    if (quorum_position_compare(reach, replica->perhaps) < 0) { /* RPL-12 */
        replica->perhaps = reach;
    }
}

static void round_begin(struct replica *replica)
{
    ASSERT(replica->role != REPLICA_STOPPED);
    ASSERT(replica->suspect_heard != 0 || replica->suspect_furthest.end == 0);

    replica->suspect_heard = 0;
    replica->suspect_furthest = (struct quorum_position){0};
}

/* End the round of who asks all, if all have answered. */
static void round_look(struct replica *replica)
{
    ASSERT(asks_all(replica));
    ASSERT(replica->suspect_furthest.end >= 0);

    bool has_one = replica->suspect_heard != 0 && MUTANT(suspect_asks_one);
    if (replica_awaited(replica) == 0 || has_one) {
        lower(replica, replica->suspect_furthest);
        round_begin(replica);
    }
}

void suspect_again(struct replica *replica)
{
    ASSERT(replica->role != REPLICA_STOPPED);
    ASSERT(replica->perhaps.end >= 0);

    replica->suspect_gone = 0;
    replica->suspect_alive = 0;
    round_begin(replica);
}

bool suspect_without(struct replica *replica, uint32_t gone)
{
    ASSERT(gone >> replica->set.member_count == 0);
    ASSERT(replica->role != REPLICA_LEADER);

    if (!replica_is_suspect(replica) ||
        (gone & (needed_of(replica) | replica->suspect_gone)) == 0) {
        return false;
    }
    replica->suspect_gone |= gone;
    round_begin(replica);
    if (MUTANT(order_clears_suspect)) {
        replica->perhaps = (struct quorum_position){0};
    }
    return true;
}

void suspect_time(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica_is_suspect(replica));
    ASSERT(!replica->is_asking);

    if (asks_all(replica)) {
        round_look(replica); /* It may be the only voter. */
    }
    uint32_t awaited = replica_awaited(replica);
    for (int32_t voter = 0; voter < replica->set.member_count; voter++) {
        if ((awaited >> voter & 1) != 0) {
            recall_ask(replica, voter);
        }
    }
    replica->suspect_ns = now_ns;
}

void suspect_take(struct replica *replica, const struct replica_message *message, int32_t member)
{
    const struct replica_tail *tail = &message->as.tail;
    ASSERT(message->kind == REPLICA_TAIL_ANSWER);
    ASSERT(member != replica->peer);

    bool is_awaited = member < replica->set.member_count &&
                      (replica_awaited(replica) >> member & 1) != 0 &&
                      tail->number == RECALL_NUMBER && tail->run == replica->mark;
    if (!is_awaited || tail->log.end < 0 || tail->reach.end < 0) {
        return;
    }
    replica->suspect_alive |= UINT32_C(1) << member;
    if (!asks_all(replica)) {
        lower(replica, tail->reach);
        return;
    }
    replica->suspect_heard |= UINT32_C(1) << member;
    if (quorum_position_compare(tail->log, replica->suspect_furthest) > 0) {
        replica->suspect_furthest = tail->log;
    }
    round_look(replica);
}
