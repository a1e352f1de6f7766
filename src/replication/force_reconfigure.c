/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Forced reconfiguration (unsafe recovery): excludes voters that an operator declares permanently
 * lost.
 *
 * Suppose A, B and C have W = 2, and B and C are destroyed. A alone can neither be elected nor
 * commit. Once the operator declares B and C lost, A elects itself with W = 1, and a normal
 * membership change follows.
 *
 * The replica cannot verify the declaration. Records that only those voters had are lost, and if
 * the voters came back they could elect a second leader. So this happens only on an explicit
 * request, which is rejected if the remaining voters form a quorum anyway. If they form a quorum
 * but are recovering, the request only ends their wait for the lost voters (recovering.c).
 *
 * A replica that was offline may have a stale configuration in which it is the only survivor. If a
 * non-voter with a more up-to-date log has asked for its vote, the request is rejected unless it
 * names that node too. Otherwise this replica would lead without records that a live replica has.
 *
 * The exclusion (quorum_set_bury) is held in memory only, and must be requested on each remaining
 * replica. The membership should be changed before the process restarts. An excluded storage id
 * counts in no later configuration.
 */
#include <inttypes.h>

#include "replication/internal.h"

/* Return a bitmask of the voters of @set that have been excluded. */
static uint32_t buried_of(const struct replica *replica, const struct quorum_set *set)
{
    uint32_t gone = 0;
    ASSERT(replica->buried_count <= QUORUM_MEMBERS_MAX);

    for (int32_t index = 0; index < replica->buried_count; index++) {
        int32_t number = quorum_set_find(set, &replica->buried[index]);
        gone |= number != QUORUM_NO_MEMBER ? UINT32_C(1) << number : 0;
    }
    return gone;
}

void bury_again(const struct replica *replica, struct quorum_set *set)
{
    uint32_t gone = buried_of(replica, set);

    if (gone != 0) {
        (void)quorum_set_bury(set, gone);
    }
    ASSERT(set->halves[0].voter_count >= 1);
}

static bool is_among(struct node_id node, const struct node_id *nodes, int32_t count)
{
    bool is_there = false;

    for (int32_t index = 0; index < count; index++) {
        is_there |= node_id_equal(nodes[index], node);
    }
    return is_there;
}

/* Return the number of recorded rivals. They are discarded once the local log has changed. */
static int32_t rivals_count(const struct replica *replica)
{
    ASSERT(replica->rival_count <= QUORUM_VOTERS_MAX);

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

/* Return a non-voter whose log is ahead of ours and that @order does not name, or node 0 if there
 * is none. */
static struct node_id rival_find(const struct replica *replica, const struct replica_order *order)
{
    ASSERT(replica->role != REPLICA_LEADER);

    for (int32_t index = 0; index < rivals_count(replica) && !MUTANT(buries_despite_rival);
         index++) {
        if (!is_among(replica->rivals[index], order->nodes, order->node_count)) {
            return replica->rivals[index];
        }
    }
    return (struct node_id){0};
}

/* Set *@ret_gone to the voters on the nodes of @order that do not respond. During a membership
 * change, one node may have two voters with different storage ids. */
static enum pyr_err gone_find(const struct replica *replica,
                              const struct replica_order *order,
                              uint32_t *ret_gone,
                              struct pyr_error *reterr)
{
    uint32_t alive = order->alive;
    ASSERT(alive >> replica->set.member_count == 0);

    alive |= replica->number != QUORUM_NO_MEMBER ? UINT32_C(1) << replica->number : 0;
    *ret_gone = 0;
    for (int32_t index = 0; index < order->node_count; index++) {
        uint32_t voters = peers_voters_of(replica, order->nodes[index]);
        uint32_t gone = voters & ~alive;
        if (voters != 0 && gone == 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "node %" PRId32 " is still responding and cannot be declared lost",
                           order->nodes[index].value);
        }
        *ret_gone |= MUTANT(buries_one_disk) ? gone & (0U - gone) : gone;
    }
    return PYR_OK;
}

/* Adopt @set, which excludes the voters @gone. Returns the number of records known to be
 * missing. */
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

    bool has_leader =
        replica->role == REPLICA_LEADER || (replica->leader != QUORUM_NO_MEMBER &&
                                            now_ns < replica->live_ns + 2 * replica->timeout_ns);
    if (has_leader || replica->role == REPLICA_STOPPED) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       has_leader ? "the partition already has a leader"
                                  : "this replica has stopped because its disk lost data");
    }
    /* A recovering replica may be a voter in a configuration that it lost in the crash. */
    if (replica->number == QUORUM_NO_MEMBER && !replica_is_suspect(replica)) {
        return err_set(reterr, PYR_ERR_CONDITION, "this replica is not a voter");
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
    return is_outdone ? err_set(reterr, PYR_ERR_CONDITION,
                                "the replica on node %" PRId32
                                " has a more complete log; elect that one instead",
                                rival.value)
                      : err_set(reterr, PYR_ERR_CONDITION,
                                "the remaining voters form a quorum and will elect a leader once "
                                "they are reachable");
}
