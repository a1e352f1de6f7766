/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/bury - voters that an operator says are gone for ever do not decide any more.
 *
 *      A, B, C with W = 2     B and C burn down     A alone can neither be elected nor commit
 *      "B and C are gone"     A decides alone, by W = 1, and leads; the members are changed next
 *
 * Nothing here can know that it is true, and elections of before may have counted on those voters:
 * what only they had is lost, and were they to come back, they could elect each other. So it is an
 * order, never an inference, and is refused where those who are left are enough by themselves.
 *
 * Where they are enough, but suspect, the order only ends their wait for those (suspect.c).
 *
 * It is a matter of who counts (quorum_set_bury): the same rules then hold among those who are
 * left. It lasts as long as the process, and each replica has to be told. By then the log should
 * have other members; a buried voter counts in none of its configurations under its old storage.
 */
#include <inttypes.h>

#include "replication/inner.h"

/* Return the number of the voter @node, or QUORUM_NO_MEMBER. */
static int32_t voter_of(const struct replica *replica, struct node_id node)
{
    ASSERT(replica->set.member_count > 0);
    ASSERT(replica->set.member_count <= QUORUM_MEMBERS_MAX);

    for (int32_t number = 0; number < replica->set.member_count; number++) {
        if (node_id_equal(replica->set.members[number].node, node)) {
            return number;
        }
    }
    return QUORUM_NO_MEMBER;
}

void bury_again(struct replica *replica)
{
    uint32_t gone = 0;
    ASSERT(replica->buried_count <= QUORUM_MEMBERS_MAX);

    for (int32_t index = 0; index < replica->buried_count; index++) {
        int32_t number = quorum_set_find(&replica->set, &replica->buried[index]);
        gone |= number != QUORUM_NO_MEMBER ? UINT32_C(1) << number : 0;
    }
    if (gone != 0) {
        (void)quorum_set_bury(&replica->set, gone);
    }
    ASSERT(replica->set.half_count >= 1);
}

enum pyr_err replica_bury(struct replica *replica,
                          const struct node_id *nodes,
                          int32_t count,
                          uint64_t now_ns,
                          int64_t *ret_missing,
                          struct pyr_error *reterr)
{
    struct quorum_set set = replica->set;
    uint32_t gone = 0;
    ASSERT(now_ns >= replica->live_ns);
    ASSERT(count >= 0);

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
    for (int32_t index = 0; index < count; index++) {
        int32_t number = voter_of(replica, nodes[index]);
        if (node_id_equal(nodes[index], replica->self.from.node)) {
            return err_set(reterr, PYR_ERR_INVALID, "node %" PRId32 " answers, and is not gone",
                           nodes[index].value);
        }
        gone |= number != QUORUM_NO_MEMBER ? UINT32_C(1) << number : 0;
    }
    bool are_needed = replica->number != QUORUM_NO_MEMBER && quorum_set_bury(&set, gone);
    if (suspect_without(replica, gone) && !are_needed) {
        *ret_missing = 0;
        return PYR_OK;
    }
    if (!are_needed) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "enough others have a vote: they elect a leader once they are reached");
    }
    replica->buried_count = 0;
    for (int32_t number = 0; number < replica->set.member_count; number++) {
        if ((gone >> number & 1) != 0) {
            replica->buried[replica->buried_count++] = replica->set.members[number];
        }
    }
    int64_t reach = recall_reach(replica).end;
    reach = replica->told > reach ? replica->told : reach;
    *ret_missing = reach - replica->epochs.offset_end;
    replica->set = set;
    replica->had = (struct quorum_position){0};
    replica->furthest = (struct quorum_position){0};
    return PYR_OK;
}
