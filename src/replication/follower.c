/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The follower role: matching the leader's batches against the local log, truncating, and
 * acknowledging.
 *
 * An APPEND names the (epoch, offset) that precedes its batches, here (2.3, 47):
 *
 *     local     |1.1 .......|2.3 ....|          that position exists, so the logs match up to
 *     APPEND            (2.3, 47)|5.2 .....|    it (EPT-2): append the batches
 *
 *     local     |1.1 .......|2.3 ....|3.1 ...|  it exists, but 3.1 conflicts with 5.2:
 *     APPEND            (2.3, 47)|5.2 .....|    truncate at 47, then append
 *
 *     local     |1.1 .......|3.1 .......|       it does not exist: report the end of our newest
 *     APPEND            (2.3, 47)|5.2 .....|    epoch <= 2.3, and the leader probes lower
 *
 * Only conflicting batches are truncated (RPL-4). A delayed or duplicated APPEND may end before the
 * local log does, and the rest of the log is then kept. The follower acknowledges the end of the
 * matched prefix, not its log end, because batches of a deposed leader may follow (RPL-3). For the
 * same reason, it applies the leader's commit offset only up to the prefix matched in this epoch
 * (RPL-5). A follower that restarts has matched nothing; it reports this on the next heartbeat, and
 * the leader probes it.
 *
 * If the follower's log ends below the leader's log start, the leader sends INSTALL_SNAPSHOT, and
 * the follower empties its log and continues from that position. This is equivalent to having
 * replicated the missing records, which are committed and no longer needed (decisions/0010).
 * Likewise, everything below the follower's own log start matches every leader's log.
 */
#include "replication/internal.h"

static bool place_is_there(const struct replica *replica, struct quorum_position before)
{
    ASSERT(before.epoch <= replica->promise);

    bool is_there = before.end <= replica->epochs.offset_end &&
                    epochs_before(&replica->epochs, before.end) == before.epoch;
    return is_there || before.end < replica->floor.end;
}

/* Return whether the leader has a newer @epoch at @offset, below the local log start, than this log
 * committed there. Such a leader lacks committed data. */
static bool is_rival_below(const struct replica *replica, int64_t offset, int32_t epoch)
{
    ASSERT(replica->floor.end <= replica->committed);

    return offset < replica->floor.end && epoch > replica->floor.epoch;
}

/* Return the offset up to which the local log already contains @batches. */
static int64_t held_end(const struct replica *replica, const struct replica_batches *batches)
{
    const struct epoch_table *epochs = &replica->epochs;
    int64_t place = batches->before.end;
    ASSERT(place <= epochs->offset_end);
    ASSERT(batches->offset_end >= place);

    place = place > replica->floor.end ? place : replica->floor.end;
    if (batches->offset_end <= place) {
        return batches->offset_end;
    }
    if (place == epochs->offset_end || epochs_before(epochs, place + 1) != batches->epoch) {
        return place;
    }
    int64_t end = epochs_end_of(epochs, batches->epoch).end;
    return end < batches->offset_end ? end : batches->offset_end;
}

/* Truncate the log at @offset. If that would remove committed data, stop the replica and return
 * false. */
static bool cut(struct replica *replica, int64_t offset)
{
    ASSERT(offset < replica->epochs.offset_end);

    if (offset < replica->committed) {
        replica_stop(replica, replica->promise, offset);
        return false;
    }
    effect_add(replica, REPLICA_EFFECT_TRUNCATE)->offset = offset;
    epochs_truncate(&replica->epochs, offset);
    replica->durable = replica->durable < offset ? replica->durable : offset;
    replica->held = replica->held < offset ? replica->held : offset;
    return true;
}

static void take(struct replica *replica, const struct replica_batches *batches)
{
    ASSERT(batches->before.end <= replica->epochs.offset_end);
    ASSERT(epochs_has_room(&replica->epochs));

    int64_t present = held_end(replica, batches);
    if (MUTANT(cut_by_short_append) && batches->offset_end < replica->epochs.offset_end) {
        (void)cut(replica, batches->offset_end);
    }
    if (present < batches->offset_end) {
        if (present < replica->epochs.offset_end && !cut(replica, present)) {
            return;
        }
        effect_add(replica, REPLICA_EFFECT_APPEND)->offset = present;
        epochs_append(&replica->epochs, batches->epoch, batches->offset_end);
    }
    replica->alike = replica->alike > batches->offset_end ? replica->alike : batches->offset_end;
    replica->owes_answer |= replica->durable >= batches->offset_end;
    follower_committed(replica, batches->committed);
}

/* Follow @member as the leader of @epoch, last heard from at @heard_ns. A new epoch resets the
 * matched offset. */
static void follow(struct replica *replica, int32_t epoch, int32_t member, uint64_t heard_ns)
{
    ASSERT(epoch >= replica->promise);
    ASSERT(member != replica->peer);

    if (epoch > replica->promise && !MUTANT(append_without_promise)) {
        replica_promise(replica, epoch, heard_ns);
    }
    if (replica->role != REPLICA_FOLLOWER) {
        replica_become(replica, REPLICA_FOLLOWER, heard_ns);
    }
    replica->leader = peers_follow(replica, member);
    replica->owes_ballot = false;
    replica_calm(replica);
    replica->is_removed = false;
    replica->live_ns = heard_ns > replica->live_ns ? heard_ns : replica->live_ns;
    replica->patient_ns = replica->live_ns;
}

static bool batches_make_sense(const struct replica_message *message)
{
    const struct replica_batches *batches = &message->as.batches;
    ASSERT(message->kind == REPLICA_APPEND);
    ASSERT(epoch_is_valid(message->epoch));

    bool is_empty = batches->offset_end == batches->before.end;
    bool is_risen =
        is_empty || (epoch_is_valid(batches->epoch) && batches->epoch >= batches->before.epoch &&
                     batches->epoch <= message->epoch);
    return batches->before.end >= 0 && batches->before.epoch <= message->epoch &&
           batches->offset_end >= batches->before.end && is_risen;
}

/* Reject a request for offset @place from the deposed leader of @epoch (RPL-1). The response
 * carries the higher promised epoch. */
static void refuse(struct replica *replica, int32_t member, int32_t epoch, int64_t place)
{
    ASSERT(epoch < replica->promise);
    ASSERT(member != replica->peer);

    struct replica_message *answer = effect_send(replica, member, REPLICA_APPEND_ANSWER, epoch);
    answer->as.answer.place = place;
    answer->as.answer.durable = QUORUM_END_UNKNOWN;
}

void follower_append(struct replica *replica, const struct replica_event *event, int32_t member)
{
    const struct replica_message *message = event->message;
    const struct replica_batches *batches = &message->as.batches;
    ASSERT(message->kind == REPLICA_APPEND);
    ASSERT(member != replica->peer);

    if (message->epoch < replica->promise) {
        refuse(replica, member, message->epoch, batches->before.end);
        return;
    }
    if (!batches_make_sense(message) || !epochs_has_room(&replica->epochs)) {
        return;
    }
    follow(replica, message->epoch, member, event->now_ns);
    replica->place = batches->before.end;
    replica->place_epoch = batches->before.epoch;
    if (is_rival_below(replica, replica->place, batches->before.epoch) ||
        is_rival_below(replica, replica->place, batches->epoch)) {
        replica_stop(replica, message->epoch, replica->place);
        return;
    }
    if (place_is_there(replica, batches->before)) {
        take(replica, batches);
    } else {
        replica->owes_fork = true;
        if (MUTANT(cut_at_commit) && replica->committed < replica->epochs.offset_end) {
            (void)cut(replica, replica->committed);
        }
    }
    follower_durable(replica);
}

/* Empty the log and continue at the leader's log start. Nothing is acknowledged until the reset is
 * durable in the WAL. */
static void restart(struct replica *replica, const struct replica_message *message)
{
    struct quorum_position place = message->as.head.place;
    ASSERT(place.end > replica->committed); /* RPL-10 */
    ASSERT(replica->role == REPLICA_FOLLOWER);

    effect_add(replica, REPLICA_EFFECT_RESTART)->message = *message;
    epochs_restart(&replica->epochs, place);
    replica->floor = place;
    replica->committed = place.end;
    replica->alike = place.end;
    replica->durable = 0;
    replica->held = 0;
}

void follower_head(struct replica *replica, const struct replica_event *event, int32_t member)
{
    const struct replica_message *message = event->message;
    const struct replica_head *head = &message->as.head;
    ASSERT(message->kind == REPLICA_HEAD);
    ASSERT(member != replica->peer);

    if (message->epoch < replica->promise) {
        refuse(replica, member, message->epoch, head->place.end);
        return;
    }
    bool makes_sense = head->place.end > 0 && epoch_is_valid(head->place.epoch) &&
                       head->place.epoch <= message->epoch;
    if (!makes_sense) {
        return;
    }
    follow(replica, message->epoch, member, event->now_ns);
    replica->place = head->place.end;
    replica->place_epoch = head->place.epoch;
    if (place_is_there(replica, head->place)) { /* A duplicate or delayed message. */
        replica->alike = replica->alike > head->place.end ? replica->alike : head->place.end;
        replica->owes_answer |= replica->durable >= head->place.end;
    } else if (head->place.end <= replica->committed) {
        replica_stop(replica, message->epoch, head->place.end - 1);
        return;
    } else {
        restart(replica, message);
    }
    follower_committed(replica, head->committed);
    follower_durable(replica);
}

void follower_live(struct replica *replica, const struct replica_event *event)
{
    ASSERT(event->kind == REPLICA_EVENT_LIVE);
    ASSERT(peers_know(replica, event->member));
    if (replica->is_asking) {
        return; /* RPL-11 */
    }

    bool is_theirs =
        event->epoch >= replica->promise && event->member != replica->peer &&
        epoch_is_credible(event->epoch, replica->promise) &&
        node_id_equal(epoch_node(event->epoch), replica_peer(replica, event->member)->node);
    if (!is_theirs) {
        return;
    }
    ASSERT(event->heard_ns <= event->now_ns);
    follow(replica, event->epoch, event->member,
           event->heard_ns > 0 ? event->heard_ns : event->now_ns);
    follower_committed(replica, event->committed);
    /* Ask to be probed if nothing has been matched since startup, or only the batches of an old
     * message. */
    replica->owes_unknown = replica->alike == QUORUM_END_UNKNOWN || replica->alike < replica->told;
    follower_durable(replica);
}

/* Return the offset above @durable that may be acknowledged before fsync, or 0. Committed offsets
 * are excluded: no producer waits for them, and a follower that is catching up should be paced by
 * its disk. */
static int64_t held_of(const struct replica *replica, int64_t durable)
{
    int64_t held = replica->alike < replica->held ? replica->alike : replica->held; /* RPL-3 */
    ASSERT(replica->held <= replica->epochs.offset_end);
    ASSERT(replica->role == REPLICA_FOLLOWER);

    return held > durable && held > replica->told && replica_is_rooted(replica) ? held : 0;
}

void follower_durable(struct replica *replica)
{
    ASSERT(replica->promise_durable <= replica->promise);
    ASSERT(replica->durable <= replica->epochs.offset_end);

    bool may_speak = replica->role == REPLICA_FOLLOWER && replica->leader != QUORUM_NO_MEMBER &&
                     replica->promise_durable == replica->promise; /* RPL-2 */
    if (!may_speak) {
        return;
    }
    if (replica->owes_fork) {
        struct replica_message *message =
            effect_send(replica, replica->leader, REPLICA_APPEND_ANSWER, replica->promise);
        message->as.answer =
            (struct replica_answer){.outcome = REPLICA_OUTCOME_FORK,
                                    .place = replica->place,
                                    .durable = QUORUM_END_UNKNOWN,
                                    .fork = epochs_end_of(&replica->epochs, replica->place_epoch)};
        replica->owes_fork = false;
    }
    if (replica->owes_unknown) {
        struct replica_message *message =
            effect_send(replica, replica->leader, REPLICA_APPEND_ANSWER, replica->promise);
        message->as.answer = (struct replica_answer){.outcome = REPLICA_OUTCOME_UNKNOWN,
                                                     .durable = QUORUM_END_UNKNOWN};
        replica->owes_unknown = false;
    }
    int64_t durable = replica->alike < replica->durable ? replica->alike : replica->durable;
    if (MUTANT(ack_own_length) && replica->alike >= 0) {
        durable = replica->durable;
    }
    if (MUTANT(ack_before_flush)) {
        durable = replica->alike;
    }
    if (MUTANT(restart_counts_ahead) && replica->alike == replica->floor.end &&
        replica->floor.end > 0) {
        durable = replica->told;
    }
    if (durable < replica->floor.end) {
        return; /* The log reset is not yet durable in the WAL. */
    }
    int64_t held = held_of(replica, durable);
    if (durable > replica->answered || held > replica->answered_held || replica->owes_answer) {
        struct replica_message *message =
            effect_send(replica, replica->leader, REPLICA_APPEND_ANSWER, replica->promise);
        message->as.answer = (struct replica_answer){.outcome = REPLICA_OUTCOME_ALIKE,
                                                     .place = replica->place,
                                                     .durable = durable,
                                                     .held = held};
        bool is_alike = durable <= replica->alike || MUTANT(ack_own_length);
        ASSERT(is_alike); /* RPL-3 */
        replica->answered = durable;
        replica->answered_held = held;
        replica->owes_answer = false;
    }
}
