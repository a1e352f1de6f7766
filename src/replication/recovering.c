/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovery of a replica that acknowledged unsynced writes and then crashed. It cannot know how long
 * its log was.
 *
 *     A leads 5.1   |==========|....|      durable up to 870, in memory up to 900
 *     B             |==========|....|      acknowledges 900; the producer gets its response
 *     C             |==========|
 *     B crashes     |==========|           B and C could now elect a leader without the last 30
 *
 * B therefore assumes that its log may have held all of its last epoch: (5.1, SUSPECT_END). It
 * replicates and acknowledges as usual, but it does not campaign, vote for a log below that bound,
 * or respond to quorum reads. Recovery ends when it has a batch of a later epoch, or when its log
 * reaches the position reported by the leader of that epoch.
 *
 * That leader had every batch of its epoch first, so it normally reports its own log end. If it
 * crashed too, it queries all voters and reports the highest log end among them. Only it can do so,
 * because its restart proves that no further writes are acknowledged in its epoch. A record that no
 * voter has is lost, as the sync policy permits; it was never committed, so no consumer has read
 * it. The voter with the longest log may crash again, so a recovering replica keeps querying until
 * it has caught up, and uses the lowest bound ever reported.
 *
 * A single unreachable voter can thus leave the partition without a leader, because it may be the
 * only one with an acknowledged record. An operator can declare it lost (force_reconfigure.c). It
 * is then no longer queried, and if it was the leader, each replica queries all the others itself.
 *
 * A replica sends no relaxed acknowledgement in an epoch until a batch of that epoch is durable, so
 * that it can determine the epoch after a restart.
 */
#include "replication/internal.h"

/* The bound reported by a replica whose rollback check is still running. */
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

/* Return a bitmask of the voters on the node that led the epoch being recovered. It is 0 if that
 * node has been removed, in which case the configuration batches in this log follow everything it
 * acknowledged before fsync. */
static uint32_t witnesses_of(const struct replica *replica)
{
    ASSERT(epoch_is_valid(replica->suspect_epoch));

    return peers_voters_of(replica, epoch_node(replica->suspect_epoch));
}

bool suspect_wants_more(const struct replica *replica, struct quorum_position log)
{
    return replica->perhaps.end > 0 && quorum_position_compare(replica->perhaps, log) > 0 &&
           !quorum_set_may_lose(&replica->set) && witnesses_of(replica) != 0;
}

bool replica_is_suspect(const struct replica *replica)
{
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
    /* A removed replica reports only its commit offset. That suffices, because everything it
     * acknowledged is committed. */
    struct quorum_position log = recall_offer(replica);
    if (replica_is_suspect(replica) && !MUTANT(suspect_vouches)) {
        log = replica->perhaps;
    }
    return quorum_position_compare(replica->had, log) > 0 ? replica->had : log;
}

/* Return a bitmask of the voters that are not queried: this replica, a former disk of its node, and
 * voters declared lost by an operator. */
static uint32_t absent_of(const struct replica *replica)
{
    ASSERT(replica->suspect_gone >> replica->set.member_count == 0);

    return peers_voters_of(replica, replica->self.from.node) | replica->suspect_gone;
}

/* Return whether all voters must be queried, because the epoch's leader is this node or was
 * declared lost. */
static bool asks_all(const struct replica *replica)
{
    uint32_t witnesses = witnesses_of(replica);
    ASSERT(witnesses != 0);

    return (witnesses & ~absent_of(replica)) == 0;
}

/* Return a bitmask of the voters whose response is needed. */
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
    ASSERT(replica->suspect_heard == 0 || replica->suspect_epoch != EPOCH_NONE);

    return needed_of(replica) & ~replica->suspect_heard;
}

uint32_t replica_unheard(const struct replica *replica)
{
    ASSERT(replica->suspect_alive >> replica->set.member_count == 0);

    return replica_awaited(replica) & ~replica->suspect_alive;
}

/* Lower the upper bound on the log's former end to @reach. */
static void lower(struct replica *replica, struct quorum_position reach)
{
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

/* Complete a round of querying all voters if all of them have responded. */
static void round_look(struct replica *replica)
{
    ASSERT(asks_all(replica));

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
        round_look(replica); /* This replica may be the only voter. */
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
