/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/rollback_check - a replica that starts asks the others whether its disk has forgotten
 * something.
 *
 *     before   (5.3, 900) acknowledged ------------------------------> kept by whoever heard it
 *     crash, and an older copy of the disk is put back, or it has lost writes that it confirmed
 *     start    (5.3, 870)  TAIL: what did I tell you? --------------->
 *                          <------- TAIL_ANSWER: (5.3, 900) ----------  so 30 records are missing:
 *                                                                       STOPPED, FORGOTTEN
 *
 * Others counted on what it told them. Were it to vote as if it had never had those records, two
 * voters could elect a leader without them, and what was acknowledged would be gone. So it says
 * nothing that counts before it was told enough, and nothing ever again if it has forgotten: its
 * node comes back as a new one (docs/guides/operations.md, "A disk that has forgotten").
 *
 * What is compared is a pair: the promise, and how far the log was durable under it and alike with
 * its leader's. It never falls while a disk keeps its word: under one promise such a log only
 * grows, and what a later leader cuts is cut under a higher one. Everybody remembers the highest
 * pair that came from each peer: the leader has each acknowledgement, in its table of matches, the
 * followers what the leader says of its own disk. A start is reminded of it (replica_remember), but
 * of the last second perhaps not.
 *
 * A disk that was put back between a promise and the cut that followed holds a tail of a lower
 * epoch, which may well be longer than what stands there now. The pair does not show that, but the
 * epoch of the last batch does, of which the other side had heard: whoever has a batch of the
 * promise's epoch itself has what its leader had below, and can tell it.
 *
 * So where all lose power at once, and one disk its last writes, nobody may know. But who counted
 * on that disk has those records itself. Therefore who starts also hears how far the others' logs
 * reach, and for a while helps nobody into the lead who has less than the furthest of them: that
 * one leads, and gives back what is missing. After RECALL_HEEDS timeouts it may be gone for good.
 * To quorum reads it says that it had as much: they wait until that, or a later epoch, is there.
 * Who will not stand itself, since it has left or only learns, says no more than it knows to be
 * committed: nobody should wait for a log that comes from nowhere.
 *
 * Until it goes on, the replica takes nothing and journals nothing. If it fell meanwhile, it would
 * come back with a promise of today and records of yesterday, and be believed.
 *
 *     all voters have answered                               at once, as a rule
 *     max(E, W) have, itself included, and RECALL_LATE       somebody is away, and not only slow to
 *     timeouts have passed                                   find this node again
 *     somebody has, and RECALL_VERY_LATE have passed         more are away than may be; who is left
 *                                                            may still be needed for W
 *
 * All voters that it knows of may have left the log while it was away, and be gone for good. So it
 * also asks whoever sends it batches without being one of them: that is a leader by members that
 * stand in batches which it lacks. An older copy of a disk has older members, too: where an answer
 * shows that there are newer ones, all of the old are not enough, and it waits for who leads now.
 * If nobody does, the newer members may need its vote for that: so it asks who wants to lead by
 * them, too, and goes by that answer alone if it has none other for long.
 *
 * And a leader that is struck off leads on until the final configuration is committed, and a little
 * longer: it alone hears what the others' disks have then. So who starts also asks those who leave,
 * as long as its disk does not know that change to be over. They may be gone for good, so that
 * after RECALL_LATE timeouts only those who stay have to have answered.
 *
 *     disk        ... A, B, C -> B, C ... B, C | not known to be committed, or known from A
 *     B asks      A and C; only C decides       `is_ending` of the event that tells who they are
 *
 * The only voter of a log has nobody to ask, but its disk may be from before others came. If it has
 * ever promised anything, and there are other nodes, it listens for RECALL_LATE timeouts: a leader
 * of today sends it batches meanwhile, and is asked.
 *
 * Who knows what it lacks, since a start had to leave a damaged segment out, is not stopped: it had
 * that much (`had`), and goes by it in votes and reads until it is there again, however long that
 * takes. A leader that has lived on is told how far its log is now, and sends the rest again.
 *
 * A limit that no protocol lifts: what nobody who answers has heard of cannot be missed.
 */
#include "replication/internal.h"

enum {
    RECALL_TIMES = 8,      /* A timeout: so often who is silent is asked again. */
    RECALL_LATE = 4,       /* Timeouts, */
    RECALL_VERY_LATE = 12, /* likewise. */
    RECALL_HEEDS = 16,     /* Timeouts from the start on in which the furthest log is waited for. */
};

void recall_begin(struct replica *replica, uint64_t now_ns)
{
    ASSERT(replica->role == REPLICA_FOLLOWER);
    ASSERT(replica->promise == replica->promise_durable);

    /* Also who has nothing: it may have forgotten all. And who is alone, until time passes: its log
     * may have other members by now, of whom it is told before. */
    replica->is_asking = true;
    int64_t end = replica->epochs.offset_end;
    end = replica->had.end > end ? replica->had.end : end; /* It knows that it had that. */
    replica->remembered = (struct quorum_position){.epoch = replica->promise, .end = end};
    recall_again(replica);
    replica->deadline_ns = now_ns;
}

void recall_again(struct replica *replica)
{
    ASSERT(replica->is_asking);
    ASSERT(replica->set.member_count <= QUORUM_MEMBERS_MAX);

    for (int32_t voter = 0; voter < QUORUM_MEMBERS_MAX; voter++) {
        replica->answers[voter] = QUORUM_ANSWER_NONE;
    }
    if (replica->number != QUORUM_NO_MEMBER) {
        replica->answers[replica->number] = QUORUM_ANSWER_GRANTED;
    }
    replica->started_ns = 0;
    replica->deadline_ns = replica->live_ns; /* At once. */
    replica->is_behind = false;
    replica->has_heard_leader = false;
    replica->teller = QUORUM_NO_MEMBER;
}

/* Return whether as many have answered as W and E want. */
static bool has_quorum(const struct replica *replica)
{
    struct quorum_set set = replica->set;
    ASSERT(set.half_count >= 1);
    ASSERT(!replica->asks_leavers || set.half_count == 2);

    if (replica->asks_leavers) { /* Who has left may be gone for good. */
        set.halves[0] = set.halves[1];
        set.half_count = 1;
    }
    return quorum_enough_heard(&set, replica->answers);
}

/* Return whether enough have answered for as long as it has waited. */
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

/* Take part, if enough have answered. */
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

/* Return whether this replica stands once it has stopped asking. Until then it also goes by the
 * members that leave, and may be one of them. */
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
        return; /* A stranger has no row; and what is acknowledged stands in the leader's. */
    }
    ASSERT(member >= 0);
    ASSERT(member < replica->progress_max);

    struct quorum_position *seen = &replica->progress[member].seen;
    if (message->promise > seen->epoch) {
        *seen = (struct quorum_position){.epoch = message->promise};
    }
    if (message->epoch != seen->epoch || message->promise != seen->epoch) {
        return; /* It speaks of another epoch than its own. */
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
        return EPOCH_NONE; /* Its log may be another than that leader's. */
    }
    bool is_own = seen.end > epochs->rows[row - 1].offset_start;
    return is_own ? seen.epoch : epochs_before(epochs, seen.end);
}

/* Return whether the disk has less than what a peer had @seen of it, whose last batch was of the
 * epoch @batch. */
static bool has_less(const struct replica *replica, struct quorum_position seen, int32_t batch)
{
    ASSERT(replica->is_asking);
    ASSERT(seen.end >= 0);

    if (quorum_position_compare(seen, replica->remembered) > 0) {
        return true;
    }
    int32_t here = epochs_before(&replica->epochs, seen.end);
    return seen.epoch == replica->remembered.epoch && batch != EPOCH_NONE && here != EPOCH_NONE &&
           here != batch && !MUTANT(recall_by_length);
}

/* Do nothing any more: peer @member knows that this replica had more. */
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

    if (!is_recall) { /* It will come again. */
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
        return; /* Of another start, or no place at all. */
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
    if (member < replica->set.member_count) { /* Else it was made a voter since. */
        replica->answers[member] = QUORUM_ANSWER_GRANTED;
    }
    go_on(replica, event->now_ns);
}
