/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/force_reconfigure - voters that an operator says are gone for ever do not decide any more.
 *
 *      A, B, C with W = 2     B and C burn down     A alone can neither be elected nor commit
 *      "B and C are gone"     A decides alone, by W = 1, and leads; the members are changed next
 *
 * Nothing here can know that it is true, and elections of before may have counted on those voters:
 * what only they had is lost, and were they to come back, they could elect each other. So it is an
 * order, never an inference, and is refused where those who are left are enough by themselves.
 *
 * Where they are enough, but suspect, the order only ends their wait for those (recovering.c).
 *
 * A replica that was away may go by members of which it alone is left, while the log has long had
 * others. Once one of those has asked for its vote with a log that is further, it buries nobody
 * unless that one is named, too: it would lead without what a living copy has.
 *
 * It is a matter of who counts (quorum_set_bury): the same rules then hold among those who are
 * left. It lasts as long as the process, and each replica has to be told. By then the log should
 * have other members; a buried voter counts in none of its configurations under its old storage.
 */
#include <inttypes.h>

#include "replication/internal.h"

/* Return a bit for each voter of @set that @replica has buried. */
static uint32_t buried_of(const struct replica *replica, const struct quorum_set *set)
{
    uint32_t gone = 0;
    ASSERT(replica->buried_count <= QUORUM_MEMBERS_MAX);
    ASSERT(set->member_count <= QUORUM_MEMBERS_MAX);

    for (int32_t index = 0; index < replica->buried_count; index++) {
        int32_t number = quorum_set_find(set, &replica->buried[index]);
        gone |= number != QUORUM_NO_MEMBER ? UINT32_C(1) << number : 0;
    }
    return gone;
}

void bury_again(const struct replica *replica, struct quorum_set *set)
{
    uint32_t gone = buried_of(replica, set);
    ASSERT(set->half_count >= 1);

    if (gone != 0) {
        (void)quorum_set_bury(set, gone);
    }
    ASSERT(set->halves[0].voter_count >= 1);
}

static bool is_among(struct node_id node, const struct node_id *nodes, int32_t count)
{
    bool is_there = false;
    ASSERT(count >= 0);
    ASSERT(node.value > 0);

    for (int32_t index = 0; index < count; index++) {
        is_there |= node_id_equal(nodes[index], node);
    }
    return is_there;
}

/* Return how many rivals there are: none any more once this log is another than they outdid. */
static int32_t rivals_count(const struct replica *replica)
{
    ASSERT(replica->rival_count <= QUORUM_VOTERS_MAX);
    ASSERT(replica->outdone.end >= 0);

    bool is_same =
        quorum_position_compare(replica->outdone, epochs_position(&replica->epochs)) == 0;
    return is_same ? replica->rival_count : 0;
}

void bury_heed(struct replica *replica, int32_t member, struct quorum_position log)
{
    const struct quorum_position own = epochs_position(&replica->epochs);
    ASSERT(peers_know(replica, member));
    ASSERT(member != replica->peer);

    if (member < replica->set.member_count || log.end <= 0 ||
        quorum_position_compare(log, own) <= 0) {
        return;
    }
    struct node_id node = replica_peer(replica, member)->node;
    replica->rival_count = rivals_count(replica);
    replica->outdone = own;
    if (replica->rival_count < QUORUM_VOTERS_MAX &&
        !is_among(node, replica->rivals, replica->rival_count)) {
        replica->rivals[replica->rival_count++] = node;
    }
}

/* Return a node that @order does not name, whose copy is no voter here and has more; 0: none. */
static struct node_id rival_find(const struct replica *replica, const struct replica_order *order)
{
    ASSERT(order->node_count >= 0);
    ASSERT(replica->role != REPLICA_LEADER);

    for (int32_t index = 0; index < rivals_count(replica) && !MUTANT(buries_despite_rival);
         index++) {
        if (!is_among(replica->rivals[index], order->nodes, order->node_count)) {
            return replica->rivals[index];
        }
    }
    return (struct node_id){0};
}

/* Set *@ret_gone to the voters that @order means: all disks of its nodes but those that answer. In
 * the midst of a change a node may have two. */
static enum pyr_err gone_find(const struct replica *replica,
                              const struct replica_order *order,
                              uint32_t *ret_gone,
                              struct pyr_error *reterr)
{
    uint32_t alive = order->alive;
    ASSERT(order->node_count >= 0);
    ASSERT(alive >> replica->set.member_count == 0);

    alive |= replica->number != QUORUM_NO_MEMBER ? UINT32_C(1) << replica->number : 0;
    *ret_gone = 0;
    for (int32_t index = 0; index < order->node_count; index++) {
        uint32_t voters = peers_voters_of(replica, order->nodes[index]);
        uint32_t gone = voters & ~alive;
        if (voters != 0 && gone == 0) {
            return err_set(reterr, PYR_ERR_INVALID, "node %" PRId32 " answers, and is not gone",
                           order->nodes[index].value);
        }
        *ret_gone |= MUTANT(buries_one_disk) ? gone & (0U - gone) : gone;
    }
    return PYR_OK;
}

/* Go by @set, in which the voters @gone do not count. Return how many records are known to miss. */
static int64_t bury(struct replica *replica, const struct quorum_set *set, uint32_t gone)
{
    ASSERT(gone != 0);
    ASSERT(set->member_count == replica->set.member_count);

    replica->buried_count = 0;
    for (int32_t number = 0; number < set->member_count; number++) {
        if ((gone >> number & 1) != 0) {
            replica->buried[replica->buried_count++] = set->members[number];
        }
    }
    int64_t reach = recall_reach(replica).end;
    reach = replica->told > reach ? replica->told : reach;
    replica->set = *set;
    replica->had = (struct quorum_position){0};
    replica->furthest = (struct quorum_position){0};
    return reach - replica->epochs.offset_end;
}

enum pyr_err replica_bury(struct replica *replica,
                          const struct replica_order *order,
                          uint64_t now_ns,
                          int64_t *ret_missing,
                          struct pyr_error *reterr)
{
    struct quorum_set set = replica->set;
    uint32_t before = buried_of(replica, &set);
    uint32_t gone = 0;
    ASSERT(now_ns >= replica->live_ns);
    ASSERT(ret_missing);

    bool has_leader =
        replica->role == REPLICA_LEADER || (replica->leader != QUORUM_NO_MEMBER &&
                                            now_ns < replica->live_ns + 2 * replica->timeout_ns);
    if (has_leader || replica->role == REPLICA_STOPPED) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       has_leader ? "it has a leader" : "its disk has forgotten something");
    }
    /* Who is suspect may be needed for a vote that it does not know to have. */
    if (replica->number == QUORUM_NO_MEMBER && !replica_is_suspect(replica)) {
        return err_set(reterr, PYR_ERR_CONDITION, "this copy has no vote");
    }
    enum pyr_err err = gone_find(replica, order, &gone, reterr);
    if (err != PYR_OK) {
        return err;
    }
    bool are_needed = replica->number != QUORUM_NO_MEMBER && quorum_set_bury(&set, gone | before);
    struct node_id rival = rival_find(replica, order);
    bool is_outdone = are_needed && rival.value > 0;
    bool is_enough = suspect_without(replica, gone) || (gone != 0 && (gone & ~before) == 0);
    *ret_missing = are_needed && !is_outdone ? bury(replica, &set, gone | before) : 0;
    if (is_enough || (are_needed && !is_outdone)) {
        return PYR_OK;
    }
    return is_outdone
               ? err_set(reterr, PYR_ERR_CONDITION,
                         "the copy on node %" PRId32 " has more: that one is to lead", rival.value)
               : err_set(reterr, PYR_ERR_CONDITION,
                         "enough others have a vote: they elect a leader once they are reached");
}
