/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rollback check: at startup, a replica asks its peers whether its disk has lost data that it
 * had reported as durable.
 *
 *     before   acknowledges (5.3, 900) ------------------------>  the peer records it
 *     crash    the disk is restored from an old backup, or drops synced writes
 *     restart  has (5.3, 870)   GET_LOG_END ------------------->
 *                               <---------- you reported (5.3, 900)
 *              30 records are missing: the replica stops
 *
 * If such a replica voted, a leader could be elected without acknowledged records. So it neither
 * votes nor acknowledges until enough peers have responded, and never again if it has lost data.
 * The operator must then replace the disk (docs/guides/operations.md).
 *
 * The check compares the pair (promised epoch, durable matched offset). On a healthy disk this pair
 * never decreases: within an epoch the matched log only grows, and truncation happens only under a
 * higher epoch. Every replica records the highest pair from each peer. The leader learns it from
 * acknowledgements, and followers from the leader's APPENDs. The pairs are restored after a restart
 * (replica_remember), except possibly those of the last second.
 *
 * A disk that was rolled back to between a new promised epoch and the following truncation has a
 * tail of an older epoch, which may be longer than the current log. The pair does not reveal this,
 * so the response also carries the epoch of the last reported batch. Any peer that has a batch of
 * the promised epoch can supply it.
 *
 * If all nodes lose power at once and one disk drops its last writes, no peer may remember the
 * pair. But the replicas that counted on that disk have the records themselves. So responses also
 * carry the peer's log end, and for RECALL_HEEDS timeouts after startup the replica votes for no
 * log that is behind the highest one. That replica then becomes leader and restores the records;
 * after that time it is presumed lost. The same position is reported to quorum reads. Learners and
 * removed replicas cannot become leader, so they report only their commit offset.
 *
 * During the check, the replica accepts no batches and writes nothing to the WAL. Otherwise another
 * crash could leave a current promised epoch with an old log, which would pass the check. The check
 * ends when:
 *
 *     all voters have responded (the usual case), or
 *     RECALL_LATE timeouts have passed and max(E, W) have responded, including itself, or
 *     RECALL_VERY_LATE timeouts have passed and any peer has responded (it may be needed for W).
 *
 * The replica's configuration may be stale, and all voters in it may be gone. So it also queries
 * any non-voter that sends it batches, or that campaigns with a newer configuration. If a response
 * reveals a newer configuration, responses from all the old voters do not end the check early; the
 * current leader must respond too.
 *
 * A removed leader keeps leading until shortly after the final configuration is committed, and only
 * it receives the acknowledgements of that period. So removed voters are queried as well, until the
 * change is known to be over (`is_ending` in the CONFIG event). After RECALL_LATE timeouts, only
 * the remaining voters are needed.
 *
 * A sole voter has no peers to query, but its disk may predate a membership change. If it has ever
 * promised an epoch and the cluster has other nodes, it waits RECALL_LATE timeouts for a current
 * leader to contact it.
 *
 * A replica that dropped a damaged segment at startup is not stopped. It knows its previous log end
 * (`had`), and uses that in votes and quorum reads until it has caught up again. It reports its
 * actual log end to the leader, which resends the rest.
 *
 * No protocol can detect the loss of data that none of the responding peers knew about.
 */
#include "replication/internal.h"

enum {
    RECALL_TIMES = 8,      /* Queries are resent this many times per election timeout. */
    RECALL_LATE = 4,       /* Election timeouts after which a quorum of responses is enough. */
    RECALL_VERY_LATE = 12, /* Election timeouts after which a single response is enough. */
    /* Election timeouts after startup during which votes are reserved for the longest log. */
    RECALL_HEEDS = 16,
};

void recall_begin(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_FOLLOWER);
    ASSERT(replica->promise == replica->promise_durable);

    /* Check even an empty log, which may have lost everything, and even a sole voter, whose
     * configuration may be stale. */
    replica->is_asking = true;
    int64_t end = replica->epochs.offset_end;
    /* A tail dropped as damaged is a known loss, not a rollback. */
    end = replica->had.end > end ? replica->had.end : end;
    replica->remembered = (struct quorum_position){.epoch = replica->promise, .end = end};
    recall_again(replica);
    replica->deadline_ns = now_ns;
}

void recall_again(struct replica *replica)
{
    ASSERT(replica->is_asking);

    for (int32_t voter = 0; voter < QUORUM_MEMBERS_MAX; voter++) {
        replica->answers[voter] = QUORUM_ANSWER_NONE;
    }
    if (replica->number != QUORUM_NO_MEMBER) {
        replica->answers[replica->number] = QUORUM_ANSWER_GRANTED;
    }
    replica->started_ns = 0;
    replica->deadline_ns = replica->live_ns; /* Query immediately. */
    replica->is_behind = false;
    replica->has_heard_leader = false;
    replica->teller = QUORUM_NO_MEMBER;
}

/* Return whether max(E, W) voters have responded. */
static bool has_quorum(const struct replica *replica)
{
    struct quorum_set set = replica->set;
    ASSERT(set.half_count >= 1);
    ASSERT(!replica->asks_leavers || set.half_count == 2);

    if (replica->asks_leavers) { /* Removed voters may never respond. */
        set.halves[0] = set.halves[1];
        set.half_count = 1;
    }
    return quorum_enough_heard(&set, replica->answers);
}

/* Return whether the check can end, given the responses and the time waited so far. */
static bool is_enough(const struct replica *replica, uint64_t now_ns)
{
    uint64_t waited_ns = replica->started_ns > 0 ? now_ns - replica->started_ns : 0;
    ASSERT(now_ns >= replica->started_ns);
    ASSERT(replica->is_asking);

    bool is_late = waited_ns >= RECALL_LATE * replica->timeout_ns;
    bool is_very_late = waited_ns >= RECALL_VERY_LATE * replica->timeout_ns;
    bool is_sole = replica->set.member_count == 1 && replica->number == 0;
    bool listens = is_sole && replica->has_company && replica->remembered.epoch != EPOCH_NONE &&
                   !MUTANT(sole_voter_leads_at_once);
    bool is_behind = replica->is_behind && !MUTANT(recall_by_old_config);
    bool has_all = !(is_behind || listens) || replica->has_heard_leader;
    return (has_all && quorum_all_answered(&replica->set, replica->answers)) ||
           (is_late && has_quorum(replica)) || (is_very_late && replica->has_heard);
}

static void go_on(struct replica *replica, uint64_t now_ns)
{
    if (is_enough(replica, now_ns)) {
        replica->is_asking = false;
        ASSERT(replica->leader == QUORUM_NO_MEMBER);
    }
}

void recall_heed(struct replica *replica, int32_t member, struct quorum_position log)
{
    ASSERT(peers_know(replica, member));
    ASSERT(member != replica->peer);

    if (log.end > 0 && quorum_position_compare(log, replica->furthest) > 0) {
        replica->furthest = log;
    }
}

struct quorum_position recall_reach(const struct replica *replica)
{
    struct quorum_position log = epochs_position(&replica->epochs);
    ASSERT(replica->role != REPLICA_STOPPED);

    bool has_less =
        quorum_position_compare(replica->furthest, log) > 0 && !MUTANT(reads_without_furthest);
    log = has_less ? replica->furthest : log;
    return quorum_position_compare(replica->had, log) > 0 ? replica->had : log;
}

bool recall_wants_more(const struct replica *replica, struct quorum_position log, uint64_t now_ns)
{
    ASSERT(now_ns >= replica->started_ns);
    ASSERT(!replica->is_asking);

    bool has_just_started = replica->started_ns > 0 &&
                            now_ns - replica->started_ns < RECALL_HEEDS * replica->timeout_ns;
    bool is_behind = has_just_started && quorum_position_compare(replica->furthest, log) > 0 &&
                     !MUTANT(elects_without_furthest);
    bool is_missing =
        quorum_position_compare(replica->had, log) > 0 && !MUTANT(elects_without_what_it_had);
    return is_behind || is_missing || suspect_wants_more(replica, log);
}

/* Return whether this replica will be able to campaign after the check. During the check its set
 * includes removed voters, and it may be one of them. */
static bool will_stand(const struct replica *replica)
{
    const struct quorum_half *last = &replica->set.halves[replica->set.half_count - 1];
    ASSERT(replica->set.half_count >= 1);
    if (!replica->asks_leavers) {
        return peers_may_stand(replica);
    }
    bool stays = replica->committed < replica->config_end && !replica->is_misplaced;
    for (int32_t index = 0; index < last->voter_count; index++) {
        stays |= last->members[index] == replica->number;
    }
    ASSERT(replica->set.half_count == 2);
    return stays && !replica->is_removed;
}

struct quorum_position recall_offer(const struct replica *replica)
{
    int64_t committed = replica->committed;
    ASSERT(committed <= replica->epochs.offset_end);

    if (will_stand(replica) || MUTANT(offers_without_standing)) {
        return epochs_position(&replica->epochs);
    }
    return (struct quorum_position){epochs_before(&replica->epochs, committed), committed};
}

void recall_ask(struct replica *replica, int32_t member)
{
    ASSERT(member != replica->peer);
    struct replica_message *question = effect_send(replica, member, REPLICA_TAIL, replica->promise);
    question->as.tail = (struct replica_tail){.run = replica->mark,
                                              .number = RECALL_NUMBER,
                                              .log = recall_offer(replica)};
}

void recall_time(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->is_asking);
    ASSERT(replica->role == REPLICA_FOLLOWER);

    replica->started_ns = replica->started_ns > 0 ? replica->started_ns : now_ns;
    go_on(replica, now_ns);
    for (int32_t voter = 0; replica->is_asking && voter < replica->set.member_count; voter++) {
        if (replica->answers[voter] == QUORUM_ANSWER_NONE && voter != replica->peer) {
            recall_ask(replica, voter);
        }
    }
    if (replica->is_asking) {
        replica->deadline_ns = now_ns + replica->timeout_ns / RECALL_TIMES;
    }
}

void recall_note(struct replica *replica, const struct replica_message *message, int32_t member)
{
    bool is_matched =
        message->kind == REPLICA_APPEND_ANSWER && message->promise == replica->promise;
    if (member >= replica->peer_count || is_matched) {
        return; /* Non-members are not tracked, and acknowledgements are recorded in `matches`. */
    }
    ASSERT(member >= 0);
    ASSERT(member < replica->progress_max);

    struct quorum_position *seen = &replica->progress[member].seen;
    if (message->promise > seen->epoch) {
        *seen = (struct quorum_position){.epoch = message->promise};
    }
    if (message->epoch != seen->epoch || message->promise != seen->epoch) {
        return; /* The message is not about the sender's promised epoch. */
    }
    int64_t durable = message->kind == REPLICA_APPEND ? message->as.batches.durable : 0;
    seen->end = durable > seen->end ? durable : seen->end;
}

void replica_remember(struct replica *replica,
                      const struct quorum_member *member,
                      struct quorum_position seen)
{
    int32_t peer = replica_find(replica, member);
    ASSERT(replica->role == REPLICA_FOLLOWER);
    ASSERT(replica->peer_count <= replica->progress_max);

    bool is_peer = peer != QUORUM_NO_MEMBER && peer < replica->peer_count;
    if (is_peer && quorum_position_compare(seen, replica->progress[peer].seen) > 0) {
        replica->progress[peer].seen = seen;
    }
}

struct quorum_position replica_told(const struct replica *replica, int32_t member)
{
    ASSERT(peers_know(replica, member));
    ASSERT(replica->peer_count <= replica->progress_max);

    if (member >= replica->peer_count) {
        return (struct quorum_position){0};
    }
    struct quorum_position seen = replica->progress[member].seen;
    const struct quorum_position matched = {replica->matches_epoch, replica->matches[member]};
    bool has_more = matched.epoch != EPOCH_NONE && matched.end >= 0 &&
                    quorum_position_compare(matched, seen) > 0;
    return has_more ? matched : seen;
}

int32_t recall_batch(const struct replica *replica, struct quorum_position seen)
{
    const struct epoch_table *epochs = &replica->epochs;
    ASSERT(epochs->count <= epochs->count_max);
    ASSERT(seen.end >= 0 || seen.epoch == EPOCH_NONE);

    uint32_t row = epochs->count;
    while (row > 0 && epochs->rows[row - 1].epoch > seen.epoch) {
        row--;
    }
    if (row == 0 || epochs->rows[row - 1].epoch != seen.epoch) {
        return EPOCH_NONE; /* This log may differ from that leader's. */
    }
    bool is_own = seen.end > epochs->rows[row - 1].offset_start;
    return is_own ? seen.epoch : epochs_before(epochs, seen.end);
}

/* Return whether the disk holds less than the state @seen that it once reported, whose last batch
 * had the epoch @batch. */
static bool has_less(const struct replica *replica, struct quorum_position seen, int32_t batch)
{
    ASSERT(replica->is_asking);

    if (quorum_position_compare(seen, replica->remembered) > 0) {
        return true;
    }
    int32_t here = epochs_before(&replica->epochs, seen.end);
    return seen.epoch == replica->remembered.epoch && batch != EPOCH_NONE && here != EPOCH_NONE &&
           here != batch && !MUTANT(recall_by_length);
}

/* Stop the replica permanently, because peer @member knows that it once had more. */
static void forgotten(struct replica *replica, int32_t member, struct quorum_position seen)
{
    ASSERT(replica->is_asking);
    ASSERT(seen.epoch >= replica->remembered.epoch); /* RPL-11 */

    struct replica_effect *effect = effect_add(replica, REPLICA_EFFECT_FORGOTTEN);
    effect->member = member;
    effect->epoch = seen.epoch;
    effect->offset = seen.end;
    replica->is_asking = false;
    replica->role = REPLICA_STOPPED;
}

void recall_take(struct replica *replica, const struct replica_event *event, int32_t member)
{
    const struct replica_message *message = event->message;
    const struct replica_tail *tail = &message->as.tail;
    bool is_recall = (message->kind == REPLICA_TAIL || message->kind == REPLICA_TAIL_ANSWER) &&
                     tail->number == RECALL_NUMBER;
    ASSERT(replica->is_asking);
    ASSERT(member != replica->peer);

    if (!is_recall) { /* Drop the message; the sender will retry. */
        bool leads = message->kind == REPLICA_APPEND;
        bool would_lead =
            message->kind == REPLICA_PREVOTE && message->config_end > replica->config_end;
        if ((leads || would_lead) && member >= replica->set.member_count) {
            member = peers_follow(replica, member);
            replica->teller = leads                       ? member
                              : replica->teller == member ? QUORUM_NO_MEMBER
                                                          : replica->teller;
            recall_ask(replica, member);
        } else if (leads) {
            replica->teller = member;
            replica->has_heard_leader |= replica->answers[member] == QUORUM_ANSWER_GRANTED;
        }
        return;
    }
    if (message->kind == REPLICA_TAIL) {
        reads_tail(replica, event, member);
        return;
    }
    if (!reads_is_ours(replica, tail) || tail->seen.end < 0) {
        return; /* A response to an earlier startup, or an invalid position. */
    }
    bool has_forgotten = has_less(replica, tail->seen, tail->seen_batch);
    if (has_forgotten && !MUTANT(rolled_back_votes)) {
        forgotten(replica, member, tail->seen);
        return;
    }
    recall_heed(replica, member, tail->log);
    replica->has_heard = true;
    replica->is_behind |= message->config_end > replica->config_end;
    replica->has_heard_leader |= member == replica->teller;
    /* Otherwise the sender is not a voter in the local configuration. */
    if (member < replica->set.member_count) {
        replica->answers[member] = QUORUM_ANSWER_GRANTED;
    }
    go_on(replica, event->now_ns);
}
