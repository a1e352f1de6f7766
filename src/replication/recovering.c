/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovery of a replica that acknowledged unsynced writes and then crashed. It cannot know how long
 * its log was. In this example, A is the leader of epoch 5.1 (election round 5, node 1):
 *
 *     A leads 5.1   |==========|....|      durable up to 870, in memory up to 900
 *     B             |==========|....|      acknowledges 900; the producer gets its response
 *     C             |==========|
 *     B crashes     |==========|           B and C could now elect a leader without the last 30
 *
 * B therefore assumes that it may have had every batch of epoch 5.1, and asks A where that epoch
 * ends. Meanwhile B replicates and acknowledges as usual, but does not campaign, answer quorum
 * reads, or vote for a candidate that may lack a batch that B had. Recovery ends when B's log
 * reaches the position that A reports, or contains a batch of a later epoch.
 *
 * A wrote every batch of its epoch, so it normally reports its own log end. If A crashed too, it
 * asks all voters and reports the highest log end among them. B cannot do that itself: for all B
 * knows, A is still running and acknowledging more writes. A record that no voter has is lost, as
 * the sync policy permits; it was never committed, so no consumer has read it. The voter with the
 * longest log may crash and lose records too, so B and A repeat their queries until they have
 * caught up, and use the lowest result so far.
 *
 * A single unreachable voter can thus leave the partition without a leader, because it may be the
 * only one with an acknowledged record. An operator can declare that voter lost
 * (force_reconfigure.c), and it is then no longer asked. If the lost voter is A, each recovering
 * replica asks all remaining voters itself.
 *
 * A replica acknowledges unsynced writes in an epoch only once a batch of that epoch is durable, so
 * that it can determine the epoch after a restart.
 */
#include "replication/internal.h"

/* The upper bound that a replica reports during its rollback check. */
static const struct quorum_position unbounded = {INT32_MAX, RECOVERING_END_UNKNOWN};

void recovering_start(struct consensus *consensus)
{
    int32_t epoch = epochs_position(&consensus->epochs).epoch;
    ASSERT(consensus->role == CONSENSUS_FOLLOWER);
    ASSERT(consensus->recovery.possible_log_end.end == 0);

    epoch = MAX(consensus->rollback.previous_log_end.epoch, epoch);
    if (epoch_is_valid(epoch) && !MUTANT(unsynced_votes)) {
        consensus->recovery.epoch = epoch;
        consensus->recovery.possible_log_end =
            (struct quorum_position){epoch, RECOVERING_END_UNKNOWN};
    }
}

/* Return a bitmask of the voters on the node that led this replica's last epoch before the crash.
 * Return 0 if a membership change removed that node: every record that it acknowledged then
 * precedes that change in this replica's log. */
static uint32_t former_leader_mask(const struct consensus *consensus)
{
    ASSERT(epoch_is_valid(consensus->recovery.epoch));

    return peers_voters_of(consensus, epoch_node(consensus->recovery.epoch));
}

bool recovering_blocks_election(const struct consensus *consensus, struct quorum_position log)
{
    return consensus->recovery.possible_log_end.end > 0 &&
           quorum_position_compare(consensus->recovery.possible_log_end, log) > 0 &&
           !quorum_set_may_lose(&consensus->set) && former_leader_mask(consensus) != 0;
}

bool consensus_is_recovering(const struct consensus *consensus)
{
    ASSERT(consensus->recovery.possible_log_end.end == 0 ||
           epoch_is_valid(consensus->recovery.epoch));

    return consensus->recovery.possible_log_end.end > 0 &&
           recovering_blocks_election(consensus, epochs_position(&consensus->epochs));
}

struct quorum_position recovering_upper_bound(const struct consensus *consensus)
{
    ASSERT(consensus->role != CONSENSUS_STOPPED);
    ASSERT(consensus->rollback.previous_log_end.end >= 0);

    if (consensus->rollback.is_checking) {
        return unbounded;
    }
    /* A replica that was removed from the configuration reports its commit offset instead of its
     * log end. This hides no record that could be lost: the records that it acknowledged as a voter
     * precede its committed removal, so they are committed and the remaining voters have them. */
    struct quorum_position log = rollback_check_advertised_position(consensus);
    if (consensus_is_recovering(consensus) && !MUTANT(recovering_reports_end)) {
        log = consensus->recovery.possible_log_end;
    }
    return quorum_position_max(consensus->rollback.previous_log_end, log);
}

/* Return a bitmask of the voters that crash recovery does not ask for their log end: any voter on
 * this node (this replica, or one whose disk was replaced), and voters that an operator has
 * declared lost. */
static uint32_t skipped_voters(const struct consensus *consensus)
{
    ASSERT(consensus->recovery.excluded >> consensus->set.member_count == 0);

    return peers_voters_of(consensus, consensus->self.from.node) | consensus->recovery.excluded;
}

/* Return whether this replica, after a crash, must ask all voters for their log ends. It normally
 * asks only the leader of its last epoch, but cannot if that leader was this node or an operator
 * has declared it permanently lost. */
static bool must_query_all(const struct consensus *consensus)
{
    uint32_t former_leader = former_leader_mask(consensus);
    ASSERT(former_leader != 0);

    return (former_leader & ~skipped_voters(consensus)) == 0;
}

/* Return a bitmask of the voters that must report their log end before crash recovery can
 * finish. */
static uint32_t required_voters(const struct consensus *consensus)
{
    uint32_t all = (UINT32_C(1) << consensus->set.member_count) - 1;
    ASSERT(consensus->set.member_count <= QUORUM_MEMBERS_MAX);
    ASSERT(consensus->recovery.responded >> consensus->set.member_count == 0);

    if (!consensus_is_recovering(consensus)) {
        return 0;
    }
    return (must_query_all(consensus) ? all : former_leader_mask(consensus)) &
           ~skipped_voters(consensus);
}

uint32_t consensus_awaited_voters(const struct consensus *consensus)
{
    ASSERT(consensus->recovery.responded == 0 || consensus->recovery.epoch != EPOCH_NONE);

    return required_voters(consensus) & ~consensus->recovery.responded;
}

uint32_t consensus_unresponsive_voters(const struct consensus *consensus)
{
    ASSERT(consensus->recovery.alive >> consensus->set.member_count == 0);

    return consensus_awaited_voters(consensus) & ~consensus->recovery.alive;
}

static void lower_bound_to(struct consensus *consensus, struct quorum_position bound)
{
    if (quorum_position_compare(bound, consensus->recovery.possible_log_end) < 0) { /* RPL-12 */
        consensus->recovery.possible_log_end = bound;
    }
}

static void start_round(struct consensus *consensus)
{
    ASSERT(consensus->role != CONSENSUS_STOPPED);
    ASSERT(consensus->recovery.responded != 0 || consensus->recovery.highest.end == 0);

    consensus->recovery.responded = 0;
    consensus->recovery.highest = (struct quorum_position){0};
}

/* Finish the current round of log end queries if all voters have responded. */
static void finish_round_if_complete(struct consensus *consensus)
{
    bool has_one = consensus->recovery.responded != 0 && MUTANT(recovering_asks_one);
    if (consensus_awaited_voters(consensus) == 0 || has_one) {
        lower_bound_to(consensus, consensus->recovery.highest);
        start_round(consensus);
    }
}

void recovering_reset_voters(struct consensus *consensus)
{
    ASSERT(consensus->role != CONSENSUS_STOPPED);
    ASSERT(consensus->recovery.possible_log_end.end >= 0);

    consensus->recovery.excluded = 0;
    consensus->recovery.alive = 0;
    start_round(consensus);
}

bool recovering_exclude_voters(struct consensus *consensus, uint32_t lost)
{
    ASSERT(lost >> consensus->set.member_count == 0);
    ASSERT(consensus->role != CONSENSUS_LEADER);

    if (!consensus_is_recovering(consensus) ||
        (lost & (required_voters(consensus) | consensus->recovery.excluded)) == 0) {
        return false;
    }
    consensus->recovery.excluded |= lost;
    start_round(consensus);
    if (MUTANT(force_ends_recovery)) {
        consensus->recovery.possible_log_end = (struct quorum_position){0};
    }
    return true;
}

void recovering_tick(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus_is_recovering(consensus));
    ASSERT(!consensus->rollback.is_checking);

    if (must_query_all(consensus)) {
        /* This replica needs the log end of every voter. If it is the only voter, there is no
         * response to wait for. */
        finish_round_if_complete(consensus);
    }
    uint32_t awaited = consensus_awaited_voters(consensus);
    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        if ((awaited >> voter & 1) != 0) {
            rollback_check_query(consensus, voter);
        }
    }
    consensus->recovery.queried_ns = now_ns;
}

void recovering_on_response(struct consensus *consensus,
                            const struct consensus_message *message,
                            int32_t member)
{
    const struct consensus_log_end *log_end = &message->as.log_end;
    ASSERT(member != consensus->peer);

    bool is_awaited = member < consensus->set.member_count &&
                      (consensus_awaited_voters(consensus) >> member & 1) != 0 &&
                      log_end->number == ROLLBACK_CHECK_REQUEST &&
                      log_end->boot_id == consensus->request_nonce;
    if (!is_awaited || log_end->log.end < 0 || log_end->upper_bound.end < 0) {
        return;
    }
    consensus->recovery.alive |= UINT32_C(1) << member;
    if (!must_query_all(consensus)) {
        lower_bound_to(consensus, log_end->upper_bound);
        return;
    }
    consensus->recovery.responded |= UINT32_C(1) << member;
    consensus->recovery.highest = quorum_position_max(log_end->log, consensus->recovery.highest);
    finish_round_if_complete(consensus);
}
