/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rollback check: at startup, a replica asks its peers whether its disk has lost data that it
 * had reported as durable. Below, (5.3, 900) means leader epoch 5.3 (round 5, node 3), offset 900.
 *
 *     before   acknowledges (5.3, 900) ------------------------>  the peer records it
 *     crash    the disk is restored from an old backup, or drops synced writes
 *     restart  has (5.3, 870)   GET_LOG_END ------------------->
 *                               <---------- you reported (5.3, 900)
 *              30 records are missing: the replica stops
 *
 * Its vote could elect a leader that lacks acknowledged records. So a starting replica neither
 * votes nor acknowledges until enough peers have responded, and never again if it has lost data.
 * The operator must then replace the disk (docs/guides/recovery.md).
 *
 * The check compares the pair (promised epoch, durable matched offset). On a healthy disk this pair
 * never decreases: within an epoch the matched log only grows, and truncation happens only under a
 * higher epoch. Every replica records the highest pair from each peer. The leader learns it from
 * acknowledgements, and followers from the leader's APPENDs. The pairs are restored after a restart
 * (consensus_restore_peer_report), except possibly those of the last second.
 *
 * A replica first promises a new epoch and then truncates its log. A disk rolled back to between
 * these steps has the new epoch but the old batches, which may reach past the reported offset. To
 * detect this, the response also says which epoch the batch before that offset should have. A peer
 * knows this if its own log has a batch of the promised epoch.
 *
 * If all nodes lose power at once and one disk drops its last writes, no peer may remember the
 * pair. But the rest of the write quorum still has the records, so responses also carry the peer's
 * log end. For LONGEST_LOG_WAIT_TIMEOUTS election timeouts after startup, the replica rejects
 * candidates that are behind the highest such log end. This lets a peer with the records become
 * leader and restore them; after the wait, or once a new epoch is committed, that peer is presumed
 * lost. The replica also reports the highest log end to quorum reads. Learners and removed replicas
 * cannot become leader, so they respond with their commit offset instead of their log end.
 *
 * During the check, the replica accepts no batches and writes nothing to the WAL. Otherwise another
 * crash could leave a current promised epoch with an old log, which would pass the check. The check
 * ends when:
 *
 *     all voters have responded (the usual case), or
 *     QUORUM_WAIT_TIMEOUTS timeouts have passed and enough voters for both an election quorum and a
 *     write quorum have responded, counting this replica, or
 *     ANY_PEER_WAIT_TIMEOUTS timeouts have passed and any peer has responded (waiting longer could
 *     block commits that need this replica).
 *
 * The replica's configuration may be stale, and all voters in it may be gone. So it also queries
 * any non-voter that sends it batches, or that campaigns with a newer configuration. If a response
 * reveals a newer configuration, responses from all the old voters do not end the check early; the
 * current leader must respond too.
 *
 * A removed leader keeps leading until shortly after the final configuration is committed, and only
 * it receives the acknowledgements of that period. So removed voters are queried as well, until the
 * change is known to be over (`includes_removed_voters` in the CONFIG event). After
 * QUORUM_WAIT_TIMEOUTS timeouts, only the remaining voters are needed.
 *
 * A sole voter has no peers to query, but its disk may predate a membership change. If it has ever
 * promised an epoch and the cluster has other nodes, it waits QUORUM_WAIT_TIMEOUTS timeouts for a
 * current leader to contact it.
 *
 * A replica whose damaged segments version 0.4.0 has dropped is not stopped. It knows its previous
 * log end (`previous_log_end`), and uses that in votes and quorum reads until it has caught up
 * again. It reports its actual log end to the leader, which resends the rest.
 *
 * A replica that has lost WAL entries is not stopped either, but knows neither its previous log end
 * nor its last promise (`has_unknown_loss`). It waits for all voters. Each epoch that it could have
 * promised was stored by its candidate first, so it promises the highest epoch among them. Each
 * record that it could have helped to commit is in another log, so it takes the highest log end as
 * its previous one. If some of its voters may have been removed, it also accepts a leader that is
 * still sending after ANY_PEER_WAIT_TIMEOUTS timeouts, and so has a quorum without it.
 * If the other logs have lost the record too, quorum_loss.c finds the gap. A voter whose disk is
 * lost never responds, so an operator must then force an election without it.
 *
 * A node can also be rolled back with its memory, as a virtual machine is, and then does not start
 * again. So every later message but an APPEND with batches repeats the pair that its sender has
 * recorded, and a replica that has less stops. There is one exception. If rolled-back replicas have
 * already elected a leader and committed records by the time that an intact peer returns, stopping
 * them would give up those records too. They go on, and that peer stops (divergence.c, RPL-4).
 *
 * No protocol can detect the loss of data that none of the responding peers knew about.
 */
#include "replication/internal.h"

enum {
    QUERIES_PER_TIMEOUT = 8, /* Queries are resent this many times per election timeout. */
    /* After this many election timeouts, stop waiting for all voters and accept a quorum. */
    QUORUM_WAIT_TIMEOUTS = 4,
    /* After this many election timeouts, a response from any one peer is enough. */
    ANY_PEER_WAIT_TIMEOUTS = 12,
    /* For this many election timeouts after startup, reject candidates whose log is shorter than
     * one that a peer has reported. */
    LONGEST_LOG_WAIT_TIMEOUTS = 16,
};

void rollback_check_start(struct consensus *consensus, uint64_t now_ns)
{
    ASSERT(consensus->role == CONSENSUS_FOLLOWER);
    ASSERT(consensus->promised_epoch == consensus->promised_epoch_durable);

    /* An empty log is checked too, because the disk may have lost everything. So is a sole voter,
     * whose disk may have lost the membership change that added other voters. */
    consensus->rollback.is_checking = true;
    /* Records that recovery dropped as corrupt are a known loss, not a rollback. */
    int64_t end = MAX(consensus->rollback.previous_log_end.end, consensus->epochs.offset_end);
    consensus->rollback.state_at_start =
        (struct quorum_position){.epoch = consensus->promised_epoch, .end = end};
    rollback_check_restart(consensus);
    consensus->rollback.due_ns = now_ns;
}

void rollback_check_restart(struct consensus *consensus)
{
    ASSERT(consensus->rollback.is_checking);

    memset(consensus->rollback.responses, 0, sizeof consensus->rollback.responses);
    if (consensus->number != QUORUM_NO_MEMBER) {
        consensus->rollback.responses[consensus->number] = QUORUM_RESPONSE_GRANTED;
    }
    quorum_loss_restart(consensus);
    consensus->rollback.started_ns = 0;
    consensus->rollback.due_ns = consensus->leader_contact_ns; /* Query immediately. */
    consensus->rollback.has_stale_config = false;
    consensus->rollback.has_leader_response = false;
    consensus->rollback.append_sender = QUORUM_NO_MEMBER;
}

/* Return the voters whose quorums count during the check. */
static struct quorum_set deciding_voters(const struct consensus *consensus)
{
    struct quorum_set set = consensus->set;
    ASSERT(set.half_count >= 1);
    ASSERT(!consensus->queries_removed_voters || set.half_count == 2);

    /* Removed voters may never respond, so only the new configuration needs a quorum. */
    if (consensus->queries_removed_voters) {
        set.halves[0] = set.halves[1];
        set.half_count = 1;
    }
    return set;
}

/* Return whether enough voters have responded for both an election and a write quorum. */
static bool has_quorum(const struct consensus *consensus)
{
    const struct quorum_set set = deciding_voters(consensus);

    return quorum_enough_responded(&set, consensus->rollback.responses);
}

/* On a crowded shard, a replica can wait for many timeouts until it may repeat its queries. Return
 * how much of the current wait must not count as time in which peers failed to respond. */
static uint64_t stalled_ns(const struct consensus *consensus, uint64_t now_ns)
{
    uint64_t counted_end_ns = consensus->rollback.due_ns + consensus->timeout_ns;
    return consensus->rollback.grace_ns > 0 && now_ns > counted_end_ns ? now_ns - counted_end_ns
                                                                       : 0;
}

/* Return whether the check has enough responses or has timed out. @is_leader_sending says that a
 * leader which has responded is sending batches right now. */
static bool can_finish(const struct consensus *consensus, uint64_t now_ns, bool is_leader_sending)
{
    uint64_t waited_ns =
        consensus->rollback.started_ns > 0
            ? now_ns - stalled_ns(consensus, now_ns) - consensus->rollback.started_ns
            : 0;
    ASSERT(now_ns >= consensus->rollback.started_ns);
    ASSERT(consensus->rollback.is_checking);

    bool is_late = waited_ns >= QUORUM_WAIT_TIMEOUTS * consensus->timeout_ns;
    bool is_very_late = waited_ns >= ANY_PEER_WAIT_TIMEOUTS * consensus->timeout_ns;
    bool is_sole = consensus->set.member_count == 1 && consensus->number == 0;
    bool waits_for_leader = is_sole && consensus->has_other_nodes &&
                            consensus->rollback.state_at_start.epoch != EPOCH_NONE &&
                            !MUTANT(sole_voter_leads_at_once);
    bool is_behind = consensus->rollback.has_stale_config && !MUTANT(rollback_check_old_config);
    bool has_all = !(is_behind || waits_for_leader) || consensus->rollback.has_leader_response;
    if (has_all && quorum_all_responded(&consensus->set, consensus->rollback.responses)) {
        return true;
    }
    if (consensus->rollback.has_unknown_loss && !is_sole && !consensus->forced.accepts_loss &&
        !MUTANT(unknown_loss_asks_quorum)) {
        bool may_ask_removed = is_behind || consensus->queries_removed_voters;
        return may_ask_removed && is_very_late && is_leader_sending;
    }
    return (is_late && has_quorum(consensus)) ||
           (is_very_late && consensus->rollback.has_peer_response);
}

/* Assume that the replica had everything that its peers have reported (HOL-1). */
static void bound_unknown_loss(struct consensus *consensus, uint64_t now_ns)
{
    int32_t epoch = MAX(consensus->epoch_seen, consensus->rollback.highest_reported.epoch);

    if (!consensus->forced.accepts_loss) {
        consensus->rollback.previous_log_end = consensus->rollback.highest_peer_log;
    }
    if (epoch > consensus->promised_epoch && epoch_is_valid(epoch) &&
        !MUTANT(lost_promise_forgotten)) {
        consensus_promise_epoch(consensus, epoch, now_ns);
    }
}

static void finish_if_possible(struct consensus *consensus, uint64_t now_ns, bool is_leader_sending)
{
    if (!can_finish(consensus, now_ns, is_leader_sending)) {
        return;
    }
    consensus->rollback.is_checking = false;
    ASSERT(consensus->leader == QUORUM_NO_MEMBER);
    if (consensus->rollback.has_unknown_loss) {
        const struct quorum_set voters = deciding_voters(consensus);
        bound_unknown_loss(consensus, now_ns);
        quorum_loss_decide(consensus, &voters);
    }
}

bool consensus_has_made_up_loss(const struct consensus *consensus)
{
    const struct consensus_rollback *rollback = &consensus->rollback;
    int64_t durable = consensus->durable;
    const struct quorum_position log = {epochs_before(&consensus->epochs, durable), durable};
    const struct quorum_position state = {consensus->promised_epoch_durable, durable};

    return !rollback->is_checking && quorum_loss_gap_end(consensus).offset == 0 &&
           consensus->promised_epoch_durable == consensus->promised_epoch &&
           (rollback->previous_log_end.end == 0 ||
            quorum_position_compare(log, rollback->previous_log_end) >= 0) &&
           quorum_position_compare(state, rollback->highest_reported) >= 0;
}

void rollback_check_record_peer_log(struct consensus *consensus,
                                    int32_t member,
                                    struct quorum_position log)
{
    ASSERT(peers_is_valid_index(consensus, member));
    ASSERT(member != consensus->peer);

    if (log.end > 0 && quorum_position_compare(log, consensus->rollback.highest_peer_log) > 0) {
        consensus->rollback.highest_peer_log = log;
    }
}

uint32_t consensus_rollback_awaited_voters(const struct consensus *consensus)
{
    const struct consensus_rollback *rollback = &consensus->rollback;
    uint32_t awaited = 0;

    if (!rollback->is_checking || !rollback->has_unknown_loss || consensus->forced.accepts_loss) {
        return 0;
    }
    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        if (rollback->responses[voter] == QUORUM_RESPONSE_NONE) {
            awaited |= UINT32_C(1) << voter;
        }
    }
    return awaited;
}

bool rollback_check_exclude_voters(struct consensus *consensus, uint32_t lost)
{
    uint32_t excluded = lost & consensus_rollback_awaited_voters(consensus);

    for (int32_t voter = 0; voter < consensus->set.member_count; voter++) {
        if ((excluded >> voter & 1) != 0) {
            /* It may have had all that this replica has lost, which then becomes a gap. */
            consensus->rollback.responses[voter] = QUORUM_RESPONSE_GRANTED;
            quorum_loss_record(consensus, voter, consensus->loss.own_end);
        }
    }
    return excluded != 0;
}

void rollback_check_accept_loss(struct consensus *consensus)
{
    consensus->rollback.previous_log_end = (struct quorum_position){0};
    consensus->rollback.highest_peer_log = (struct quorum_position){0};
}

struct quorum_position rollback_check_read_position(const struct consensus *consensus)
{
    struct quorum_position log = epochs_position(&consensus->epochs);
    ASSERT(consensus->role != CONSENSUS_STOPPED);

    bool has_less = quorum_position_compare(consensus->rollback.highest_peer_log, log) > 0 &&
                    !MUTANT(reads_without_furthest);
    log = has_less ? consensus->rollback.highest_peer_log : log;
    return quorum_position_max(consensus->rollback.previous_log_end, log);
}

/* Return whether a leader that was elected after this replica started has committed its epoch. */
static bool has_committed_new_epoch(const struct consensus *consensus)
{
    return epochs_before(&consensus->epochs, consensus->committed) >
           consensus->rollback.state_at_start.epoch;
}

bool rollback_check_blocks_election(const struct consensus *consensus,
                                    struct quorum_position log,
                                    uint64_t now_ns)
{
    ASSERT(now_ns >= consensus->rollback.started_ns);
    ASSERT(!consensus->rollback.is_checking);

    bool has_just_started =
        consensus->rollback.started_ns > 0 &&
        now_ns - consensus->rollback.started_ns <
            LONGEST_LOG_WAIT_TIMEOUTS * (consensus->timeout_ns + consensus->rollback.grace_ns);
    bool is_behind = has_just_started && !has_committed_new_epoch(consensus) &&
                     quorum_position_compare(consensus->rollback.highest_peer_log, log) > 0 &&
                     !MUTANT(elects_without_furthest);
    bool is_missing = quorum_position_compare(consensus->rollback.previous_log_end, log) > 0 &&
                      !MUTANT(election_ignores_lost_tail);
    return is_behind || is_missing || recovering_blocks_election(consensus, log);
}

/* Return whether this replica may campaign after the check. Being in the voter set does not prove
 * that, because the set also lists removed voters during the check. */
static bool will_campaign(const struct consensus *consensus)
{
    const struct quorum_half *last = &consensus->set.halves[consensus->set.half_count - 1];
    ASSERT(consensus->set.half_count >= 1);
    if (!consensus->queries_removed_voters) {
        return peers_can_campaign(consensus);
    }
    bool stays = consensus->committed < consensus->config_end && !consensus->has_node_id_mismatch;
    for (int32_t index = 0; index < last->voter_count; index++) {
        stays |= last->members[index] == consensus->number;
    }
    ASSERT(consensus->set.half_count == 2);
    return stays && !consensus->is_removed;
}

struct quorum_position rollback_check_advertised_position(const struct consensus *consensus)
{
    int64_t committed = consensus->committed;
    ASSERT(committed <= consensus->epochs.offset_end);

    if (will_campaign(consensus) || MUTANT(offers_without_campaigning)) {
        return epochs_position(&consensus->epochs);
    }
    return (struct quorum_position){epochs_before(&consensus->epochs, committed), committed};
}

void rollback_check_query(struct consensus *consensus, int32_t member)
{
    ASSERT(member != consensus->peer);
    struct consensus_message *request =
        effect_send(consensus, member, CONSENSUS_GET_LOG_END, consensus->promised_epoch);
    request->as.log_end =
        (struct consensus_log_end){.boot_id = consensus->request_nonce,
                                   .number = ROLLBACK_CHECK_REQUEST,
                                   .log = rollback_check_advertised_position(consensus)};
}

void rollback_check_tick(struct consensus *consensus, const struct consensus_event *event)
{
    uint64_t now_ns = event->now_ns;
    ASSERT(consensus->rollback.is_checking);
    ASSERT(consensus->role == CONSENSUS_FOLLOWER);

    consensus->rollback.grace_ns = event->grace_ns;
    consensus->rollback.started_ns =
        consensus->rollback.started_ns > 0
            ? consensus->rollback.started_ns + stalled_ns(consensus, now_ns)
            : now_ns;
    if (stalled_ns(consensus, now_ns) > 0) {
        consensus->rollback.due_ns = now_ns;
    }
    finish_if_possible(consensus, now_ns, false);
    for (int32_t voter = 0; consensus->rollback.is_checking && voter < consensus->set.member_count;
         voter++) {
        if (consensus->rollback.responses[voter] == QUORUM_RESPONSE_NONE) {
            rollback_check_query(consensus, voter);
        }
    }
    if (consensus->rollback.is_checking) {
        consensus->rollback.due_ns = now_ns + consensus->timeout_ns / QUERIES_PER_TIMEOUT;
    }
}

int32_t rollback_check_last_batch_epoch(const struct consensus *consensus,
                                        struct quorum_position reported)
{
    const struct epoch_table *epochs = &consensus->epochs;
    ASSERT(reported.end >= 0 || reported.epoch == EPOCH_NONE);

    uint32_t row = epochs->count;
    while (row > 0 && epochs->rows[row - 1].epoch > reported.epoch) {
        row--;
    }
    if (row == 0 || epochs->rows[row - 1].epoch != reported.epoch) {
        /* Without a batch of `reported.epoch`, the local log is not known to match the log of that
         * epoch's leader. So it cannot tell the epoch of any batch in that leader's log. */
        return EPOCH_NONE;
    }
    bool is_own = reported.end > epochs->rows[row - 1].offset_start;
    return is_own ? reported.epoch : epochs_before(epochs, reported.end);
}

/* Return whether the batch that ends at @end is known to be of another epoch than @epoch. */
static bool has_other_epoch(const struct consensus *consensus, int64_t end, int32_t epoch)
{
    int32_t local_epoch = epochs_before(&consensus->epochs, end);

    return epoch != EPOCH_NONE && local_epoch != EPOCH_NONE && local_epoch != epoch &&
           !MUTANT(rollback_check_ignores_epoch);
}

/* Return whether the log lacks @reported, whose last batch has @batch_epoch. */
static bool has_less(const struct consensus *consensus,
                     struct quorum_position reported,
                     int32_t batch_epoch)
{
    if (quorum_position_compare(reported, consensus->rollback.state_at_start) > 0) {
        return true;
    }
    return reported.epoch == consensus->rollback.state_at_start.epoch &&
           has_other_epoch(consensus, reported.end, batch_epoch);
}

/* Other messages only reveal who leads. They are not handled, and their sender will retry. */
static void on_other_message(struct consensus *consensus,
                             const struct consensus_message *message,
                             int32_t member)
{
    bool leads = message->kind == CONSENSUS_APPEND;
    bool would_lead =
        message->kind == CONSENSUS_PREVOTE && message->config_end > consensus->config_end;
    if ((leads || would_lead) && member >= consensus->set.member_count) {
        member = consensus_retain_peer(consensus, member);
        if (leads) {
            consensus->rollback.append_sender = member;
        } else if (consensus->rollback.append_sender == member) {
            consensus->rollback.append_sender = QUORUM_NO_MEMBER;
        }
        rollback_check_query(consensus, member);
    } else if (leads) {
        consensus->rollback.append_sender = member;
        consensus->rollback.has_leader_response |=
            consensus->rollback.responses[member] == QUORUM_RESPONSE_GRANTED;
    }
}

void rollback_check_on_message(struct consensus *consensus,
                               const struct consensus_event *event,
                               int32_t member)
{
    const struct consensus_message *message = event->message;
    const struct consensus_log_end *log_end = &message->as.log_end;
    bool is_rollback_check = (message->kind == CONSENSUS_GET_LOG_END ||
                              message->kind == CONSENSUS_GET_LOG_END_RESPONSE) &&
                             log_end->number == ROLLBACK_CHECK_REQUEST;
    ASSERT(consensus->rollback.is_checking);
    ASSERT(member != consensus->peer);

    if (!is_rollback_check) {
        on_other_message(consensus, message, member);
        if (consensus->rollback.has_unknown_loss && message->kind == CONSENSUS_APPEND) {
            consensus->rollback.has_stale_config |= message->config_end > consensus->config_end;
            finish_if_possible(consensus, event->now_ns, consensus->rollback.has_leader_response);
        }
        return;
    }
    if (message->kind == CONSENSUS_GET_LOG_END) {
        quorum_read_on_get_log_end(consensus, event, member);
        return;
    }
    if (!quorum_read_is_own_response(consensus, log_end) || log_end->reported.end < 0) {
        /* Ignore a response to a query sent before this node restarted, or one with an invalid
         * position. */
        return;
    }
    bool is_rolled_back = has_less(consensus, log_end->reported, log_end->reported_batch_epoch);
    if (consensus->rollback.has_unknown_loss) {
        consensus->rollback.highest_reported =
            quorum_position_max(log_end->reported, consensus->rollback.highest_reported);
    } else if (is_rolled_back && !MUTANT(rolled_back_votes)) {
        consensus_stop_rolled_back(consensus, member, log_end->reported);
        consensus->rollback.is_checking = false;
        return;
    }
    rollback_check_record_peer_log(consensus, member, log_end->log);
    consensus->rollback.has_peer_response = true;
    consensus->rollback.has_stale_config |= message->config_end > consensus->config_end;
    consensus->rollback.has_leader_response |= member == consensus->rollback.append_sender;
    /* Count the response only if the sender is a voter in the local configuration. */
    if (member < consensus->set.member_count) {
        consensus->rollback.responses[member] = QUORUM_RESPONSE_GRANTED;
        quorum_loss_record(consensus, member, log_end->lost_end);
    }
    finish_if_possible(consensus, event->now_ns, false);
}

/* -- A running replica -- */

void rollback_check_note_agreement(struct consensus *consensus,
                                   const struct consensus_message *message,
                                   int32_t member)
{
    bool knows_this_replica = message->reported.epoch > 0 &&
                              message->recipient == consensus_tag_of(&consensus->self.from);

    if (knows_this_replica && member < consensus->peer_count) {
        consensus->rollback.agreeing |= UINT32_C(1) << member;
    }
}

void rollback_check_on_renumbering(struct consensus *consensus)
{
    consensus->rollback.agreeing = 0;
}

/* Return whether this replica already knows that it has lost records, and is still fetching
 * them. */
static bool is_making_up_loss(const struct consensus *consensus)
{
    const struct consensus_rollback *rollback = &consensus->rollback;
    bool has_loss = rollback->has_unknown_loss || rollback->previous_log_end.end > 0;

    return has_loss && !consensus_has_made_up_loss(consensus);
}

/* Return whether this replica has committed a new epoch since it started, all without @member. */
static bool has_gone_on_without(const struct consensus *consensus, int32_t member)
{
    bool has_met =
        member < consensus->peer_count && (consensus->rollback.agreeing >> member & 1) != 0;

    return !has_met && has_committed_new_epoch(consensus);
}

/* Return whether @message is a probe at the offset that this replica has acknowledged to its
 * leader, and finds a batch there that the replica had truncated. The log's length does not show
 * that. */
static bool has_truncated_tail(const struct consensus *consensus,
                               const struct consensus_message *message)
{
    if (message->kind != CONSENSUS_APPEND || message->epoch != consensus->promised_epoch ||
        message->recipient != consensus_tag_of(&consensus->self.from)) {
        return false;
    }
    const struct quorum_position probed = message->as.batches.before;
    bool is_acknowledged =
        message->reported.epoch == message->epoch && message->reported.end == probed.end;

    return is_acknowledged && probed.end > consensus->log_start.end &&
           has_other_epoch(consensus, probed.end, probed.epoch);
}

bool rollback_check_stops(struct consensus *consensus,
                          const struct consensus_message *message,
                          int32_t member)
{
    bool is_repair =
        message->kind == CONSENSUS_REPAIR || message->kind == CONSENSUS_REPAIR_RESPONSE;
    if (is_repair || MUTANT(rollback_unnoticed_while_running)) {
        return false;
    }
    if (rollback_check_has_reported(consensus, message) &&
        !has_truncated_tail(consensus, message)) {
        rollback_check_note_agreement(consensus, message, member);
        return false;
    }
    if (consensus->rollback.is_checking || is_making_up_loss(consensus)) {
        return false;
    }
    bool is_from_leader =
        message->kind == CONSENSUS_APPEND && message->epoch >= consensus->promised_epoch;
    if (!is_from_leader && has_gone_on_without(consensus, member)) {
        return false;
    }
    consensus_stop_rolled_back(consensus, member, message->reported);
    return true;
}
