/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Forced reconfiguration: excludes voters whose disks are lost from the quorums.
 *
 * A disk is known to be lost once its node runs on another one. If fewer than a write quorum are
 * lost, the survivors hold an ordinary election, which finds every committed record (QUO-16). If
 * they are too few for a write quorum, each of them excludes the lost voters by itself, and the
 * leader commits what all survivors have. No later leader commits without one of them, so this is
 * safe even if they learn of the losses at different times. The leader then replaces the lost
 * voters.
 *
 * During a membership change, the lost voters alone may have elected a new voter, which the
 * survivors do not know. With a higher epoch, that leader could replace what they commit. So they
 * skip SKIPPED_ROUNDS election rounds, which fences it like any old leader.
 *
 * An old disk that returns can still elect itself in a higher epoch. It has committed nothing in
 * that epoch, so a survivor deposes it instead of stopping (RPL-4).
 *
 * In all other cases, an operator must declare the voters lost (unsafe recovery).
 *
 * Suppose voters A, B and C have a write quorum of 2, and B and C are destroyed. A alone can
 * neither be elected nor commit. Once the operator declares B and C lost, A elects itself with a
 * write quorum of 1, and a normal membership change follows. A skips SKIPPED_ROUNDS too, because B
 * and C may have held elections without it. Kafka clients ignore a leader whose epoch is lower than
 * one that they have seen, and rely on a higher one to notice that the log was truncated.
 *
 * The replica cannot verify the declaration. Records that only those voters had are lost, and if
 * the voters came back they could elect a second leader. So this happens only on an explicit
 * request. If the remaining voters form a quorum anyway, the request is rejected, with one
 * exception: after a crash, a replica may be waiting for the lost voters to report where their logs
 * end (recovering.c, rollback_check.c). The request then makes it stop waiting for them, and
 * changes no quorum.
 *
 * If A was offline, it may have missed the addition of a voter D, and wrongly appear to be the only
 * survivor. Electing A would then lose records that D still has. So if A has received a vote
 * request from such a node, and that node's log is more up to date, A refuses to force the
 * reconfiguration unless the operator declares that node lost too.
 *
 * The exclusion (quorum_set_exclude_voters) is held in memory only, on each remaining replica. It
 * ends with the first membership change that a later leader starts, because a leader starts one
 * only when the new voters can form their full quorums (MEM-7). That change may keep the same
 * voters, if the excluded ones have returned.
 *
 * A follower may not see the steps of that change, and a leader that has restarted makes none. So
 * each APPEND says whether its leader has an exclusion, and a follower keeps its own only until a
 * leader without one has committed in its epoch.
 */
#include <inttypes.h>

#include "replication/internal.h"

#define QUORUM_REMAINS \
    "the remaining voters form a quorum and will elect a leader once they are reachable"

/* More election rounds than the lost voters can have used since the last commit. A pre-vote needs a
 * response from a survivor, which then gets the winner's epoch. So the lost voters advance unseen
 * only by transfers of leadership, and a leader without a write quorum soon steps down. */
enum { SKIPPED_ROUNDS = 1000 };

/* Return a bitmask of the voters of @set that are excluded as lost. */
static uint32_t excluded_mask(const struct consensus *consensus, const struct quorum_set *set)
{
    uint32_t lost = 0;
    ASSERT(consensus->forced.excluded_count <= QUORUM_MEMBERS_MAX);

    for (int32_t index = 0; index < consensus->forced.excluded_count; index++) {
        int32_t number = quorum_set_find(set, &consensus->forced.excluded[index]);
        lost |= number != QUORUM_NO_MEMBER ? UINT32_C(1) << number : 0;
    }
    return lost;
}

/* Return the voters with their configured quorums. */
static struct quorum_set configured_set(const struct consensus *consensus)
{
    struct quorum_set set = consensus->set;

    memcpy(set.halves, consensus->forced.configured, sizeof set.halves);
    return set;
}

struct quorum_set force_reconfigure_reduced_set(const struct consensus *consensus)
{
    struct quorum_set set = configured_set(consensus);
    uint32_t lost = excluded_mask(consensus, &set);

    if (lost != 0) {
        (void)quorum_set_exclude_voters(&set, lost);
    }
    if (consensus->forced.is_ending) {
        set.halves[1] = consensus->forced.configured[1];
    }
    ASSERT(set.halves[0].voter_count >= 1);
    return set;
}

static void end_exclusion(struct consensus_forced *forced)
{
    forced->excluded_count = 0;
    forced->is_declared = false;
    forced->accepts_loss = false;
    forced->is_ending = false;
}

void force_reconfigure_on_config(struct consensus *consensus)
{
    struct consensus_forced *forced = &consensus->forced;
    bool is_joint = consensus->set.half_count > 1;

    memcpy(forced->configured, consensus->set.halves, sizeof forced->configured);
    bool has_ended = forced->is_ending || excluded_mask(consensus, &consensus->set) == 0;
    if (has_ended && !is_joint) {
        end_exclusion(forced);
    }
    forced->is_ending = forced->excluded_count > 0 && is_joint &&
                        epochs_before(&consensus->epochs, consensus->config_end) > forced->epoch;
}

void force_reconfigure_on_commit(struct consensus *consensus)
{
    ASSERT(consensus->role == CONSENSUS_FOLLOWER);

    int32_t committed_epoch = epochs_before(&consensus->epochs, consensus->committed);
    if (consensus->follower.leader_counts_all && committed_epoch == consensus->promised_epoch) {
        end_exclusion(&consensus->forced);
        peers_update_quorums(consensus);
    }
}

/* Return whether voters are excluded although the others have every committed record. */
static bool is_healing(const struct consensus_forced *forced)
{
    return forced->excluded_count > 0 && !forced->accepts_loss;
}

int32_t force_reconfigure_fenced_epoch(const struct consensus *consensus)
{
    /* Each replica skips only once, so that an unstable partition does not use up its rounds. */
    if (consensus->forced.excluded_count == 0 || consensus->forced.has_led ||
        MUTANT(heal_in_next_epoch)) {
        return EPOCH_NONE;
    }
    int32_t round = epoch_round(epochs_position(&consensus->epochs).epoch) + SKIPPED_ROUNDS;
    return epoch_of(MIN(round, EPOCH_ROUNDS_MAX), consensus->self.from.node);
}

void force_reconfigure_on_elected(struct consensus *consensus)
{
    consensus->forced.has_led = true;
}

bool force_reconfigure_outranks_leader(const struct consensus *consensus,
                                       int64_t offset,
                                       int64_t leader_commit)
{
    /* A survivor that only follows need not have an exclusion of its own. */
    bool is_leader_new = consensus->leader >= consensus->set.member_count;

    return (is_healing(&consensus->forced) || is_leader_new) && offset < consensus->committed &&
           leader_commit <= offset;
}

/* Make the voters in the bitmask @lost the excluded ones. */
static void exclude_voters(struct consensus *consensus, uint32_t lost)
{
    struct consensus_forced *forced = &consensus->forced;
    ASSERT(lost != 0);

    if (lost != excluded_mask(consensus, &consensus->set)) {
        forced->has_led = false;
    }
    forced->excluded_count = 0;
    for (int32_t number = 0; number < consensus->set.member_count; number++) {
        if ((lost >> number & 1) != 0) {
            forced->excluded[forced->excluded_count++] = consensus->set.members[number];
        }
    }
    forced->epoch = consensus->promised_epoch;
    forced->is_ending = false;
    peers_update_quorums(consensus);
}

void consensus_exclude_replaced(struct consensus *consensus, uint32_t replaced)
{
    ASSERT(replaced >> consensus->set.member_count == 0);

    bool has_leader = consensus->role == CONSENSUS_LEADER || consensus->leader != QUORUM_NO_MEMBER;
    if (has_leader || consensus->forced.accepts_loss || replaced == 0) {
        return;
    }
    const struct quorum_set set = configured_set(consensus);
    uint32_t lost = replaced | (consensus->forced.is_declared ? excluded_mask(consensus, &set) : 0);
    if (quorum_set_judge_loss(&set, lost) == QUORUM_DISK_LOSS_BLOCKS_WRITES) {
        exclude_voters(consensus, lost);
    }
}

uint32_t consensus_uncounted_voters(const struct consensus *consensus)
{
    const struct quorum_set *set = &consensus->set;
    uint32_t uncounted = excluded_mask(consensus, set);

    for (int32_t index = 0; index < set->half_count; index++) {
        const struct quorum_half *half = &set->halves[index];
        for (int32_t voter = 0; voter < half->voter_count; voter++) {
            uncounted &= ~(UINT32_C(1) << half->members[voter]);
        }
    }
    return uncounted;
}

static bool contains_node(struct node_id node, const struct node_id *nodes, int32_t count)
{
    bool is_there = false;

    for (int32_t index = 0; index < count; index++) {
        is_there |= node_id_equal(nodes[index], node);
    }
    return is_there;
}

/* Return the number of non-voters known to have a log ahead of the local one. Returns 0 if the
 * local log has changed since they were recorded. */
static int32_t rivals_count(const struct consensus *consensus)
{
    ASSERT(consensus->forced.rival_count <= QUORUM_VOTERS_MAX);

    bool is_same = quorum_position_compare(consensus->forced.rivals_ahead_of,
                                           epochs_position(&consensus->epochs)) == 0;
    return is_same ? consensus->forced.rival_count : 0;
}

void force_reconfigure_record_candidate(struct consensus *consensus,
                                        int32_t member,
                                        struct quorum_position log)
{
    const struct quorum_position own = epochs_position(&consensus->epochs);
    ASSERT(peers_is_valid_index(consensus, member));
    ASSERT(member != consensus->peer);

    if (member < consensus->set.member_count || log.end <= 0 ||
        quorum_position_compare(log, own) <= 0) {
        return;
    }
    struct node_id node = consensus_peer(consensus, member)->node;
    consensus->forced.rival_count = rivals_count(consensus);
    consensus->forced.rivals_ahead_of = own;
    if (consensus->forced.rival_count < QUORUM_VOTERS_MAX &&
        !contains_node(node, consensus->forced.rivals, consensus->forced.rival_count)) {
        consensus->forced.rivals[consensus->forced.rival_count++] = node;
    }
}

/* Return a non-voter that has a log ahead of the local one and is not named in @request. Returns
 * node 0 if there is none. */
static struct node_id find_rival(const struct consensus *consensus,
                                 const struct consensus_force_request *request)
{
    for (int32_t index = 0; index < rivals_count(consensus) && !MUTANT(force_despite_rival);
         index++) {
        if (!contains_node(consensus->forced.rivals[index], request->nodes, request->node_count)) {
            return consensus->forced.rivals[index];
        }
    }
    return (struct node_id){0};
}

/* Set *@ret_lost to a bitmask of the unresponsive voters on the nodes that @request names. During a
 * membership change, one node may count as two voters, for example one for its old disk and one for
 * the replacement. */
static enum pyr_err find_lost_voters(const struct consensus *consensus,
                                     const struct consensus_force_request *request,
                                     uint32_t *ret_lost,
                                     struct pyr_error *reterr)
{
    uint32_t alive = request->alive;
    ASSERT(alive >> consensus->set.member_count == 0);

    alive |= consensus->number != QUORUM_NO_MEMBER ? UINT32_C(1) << consensus->number : 0;
    *ret_lost = 0;
    for (int32_t index = 0; index < request->node_count; index++) {
        uint32_t voters = peers_voters_of(consensus, request->nodes[index]);
        uint32_t lost = voters & ~alive;
        if (voters != 0 && lost == 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "node %" PRId32 " is still responding and cannot be declared lost",
                           request->nodes[index].value);
        }
        *ret_lost |= MUTANT(force_removes_one_disk) ? lost & (0U - lost) : lost;
    }
    return PYR_OK;
}

/* Give up the records that only excluded voters had. Return how many of them are known to be
 * missing from the local log. */
static int64_t accept_loss(struct consensus *consensus)
{
    int64_t known_end = rollback_check_read_position(consensus).end;

    known_end = MAX(consensus->follower.leader_commit, known_end);
    consensus->forced.accepts_loss = true;
    rollback_check_accept_loss(consensus);
    return known_end - consensus->epochs.offset_end;
}

/* Return whether this replica may have lost records itself, and waits for other voters. */
static bool awaits_own_records(const struct consensus *consensus)
{
    const struct consensus_rollback *rollback = &consensus->rollback;
    const struct quorum_position log = epochs_position(&consensus->epochs);

    return consensus_is_recovering(consensus) ||
           (rollback->has_unknown_loss && rollback->is_checking) ||
           quorum_position_compare(rollback->previous_log_end, log) > 0;
}

/* Exclude the voters in the bitmask @lost for an operator who has accepted no loss. */
static enum pyr_err exclude_without_loss(struct consensus *consensus,
                                         uint32_t lost,
                                         struct pyr_error *reterr)
{
    const struct quorum_set set = configured_set(consensus);
    enum quorum_disk_loss outcome = quorum_set_judge_loss(&set, lost);

    if (outcome == QUORUM_DISK_LOSS_MAY_LOSE_RECORDS || awaits_own_records(consensus)) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "the lost nodes may have had the only copies of some records; to proceed, "
                       "add --accept-loss");
    }
    if (outcome == QUORUM_DISK_LOSS_TOLERATED) {
        return err_set(reterr, PYR_ERR_CONDITION, QUORUM_REMAINS);
    }
    consensus->forced.is_declared = true;
    exclude_voters(consensus, lost);
    return PYR_OK;
}

enum pyr_err consensus_force_reconfigure(struct consensus *consensus,
                                         const struct consensus_force_request *request,
                                         uint64_t now_ns,
                                         int64_t *ret_missing,
                                         struct pyr_error *reterr)
{
    struct quorum_set set = configured_set(consensus);
    uint32_t before = excluded_mask(consensus, &set);
    uint32_t lost = 0;
    ASSERT(now_ns >= consensus->leader_contact_ns);

    bool has_leader = consensus->role == CONSENSUS_LEADER ||
                      (consensus->leader != QUORUM_NO_MEMBER &&
                       now_ns < consensus->leader_contact_ns + 2 * consensus->timeout_ns);
    if (has_leader || consensus->role == CONSENSUS_STOPPED) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       has_leader ? "the partition already has a leader"
                                  : "this replica has stopped because its disk lost data");
    }
    /* A non-voter may proceed if it is recovering from a crash: the crash may have lost the
     * membership change that made it a voter. */
    if (consensus->number == QUORUM_NO_MEMBER && !consensus_is_recovering(consensus)) {
        return err_set(reterr, PYR_ERR_CONDITION, "this replica is not a voter");
    }
    TRY(find_lost_voters(consensus, request, &lost, reterr));
    *ret_missing = 0;
    if (request->refuses_loss) {
        return exclude_without_loss(consensus, lost | before, reterr);
    }
    bool are_needed =
        consensus->number != QUORUM_NO_MEMBER && quorum_set_exclude_voters(&set, lost | before);
    struct node_id rival = find_rival(consensus, request);
    bool has_rival = are_needed && rival.value > 0;
    bool was_check_blocked = !are_needed && rollback_check_exclude_voters(consensus, lost);
    bool is_enough = recovering_exclude_voters(consensus, lost) || was_check_blocked ||
                     (lost != 0 && (lost & ~before) == 0);
    if (are_needed && !has_rival) {
        consensus->forced.is_declared = true;
        exclude_voters(consensus, lost | before);
        *ret_missing = accept_loss(consensus);
        return PYR_OK;
    }
    if (is_enough) {
        return PYR_OK;
    }
    if (has_rival) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "the replica on node %" PRId32
                       " has a more complete log; elect that one instead",
                       rival.value);
    }
    return err_set(reterr, PYR_ERR_CONDITION, QUORUM_REMAINS);
}
