/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/follower - taking what the leader sends: where it belongs, what gives way to it, what
 * is acknowledged.
 *
 *     ours      |1.1 .......|2.3 ....|          before = (2.3, 47): there, so that all below is
 *     append            (2.3, 47)|5.2 .....|    alike (EPT-2); what follows is taken
 *
 *     ours      |1.1 .......|2.3 ....|3.1 ...|  likewise, but 3.1 stands where 5.2 shall be:
 *     append            (2.3, 47)|5.2 .....|    cut at 47, in the journal, before it goes on
 *
 *     ours      |1.1 .......|3.1 .......|       2.3 is not there: the answer says where our newest
 *     append            (2.3, 47)|5.2 .....|    epoch up to 2.3 ends, and the leader tries below
 *
 * Only what differs is cut (RPL-4). An append that was delayed, or sent twice, may end before the
 * log does, or lie wholly inside it: what is there already stays, with everything behind it. What
 * is acknowledged is the end of what was compared, and not of the log: behind it there may be
 * batches of a leader that lost (RPL-3). For the same reason a commit end that the leader tells is
 * believed only up to what was found alike since this epoch began here (RPL-5). Who starts anew in
 * an epoch has found nothing alike; it says so when it hears that leader, and is asked.
 *
 *     ours      |1.1 ..|                        the leader's log begins at 47, behind (2.3): ours
 * is head              . . (2.3, 47)|          emptied and goes on there, as if it had all up to it
 *
 * That is no more than to have been sent all of it: what is below a leader's floor is committed,
 * and nobody needs it for anything any more (decisions/0010). What is below the own floor is alike
 * with every leader's log, for the same reason.
 */
#include "replication/internal.h"

static bool place_is_there(const struct replica *replica, struct quorum_position before)
{
    ASSERT(before.end >= 0);
    ASSERT(before.epoch <= replica->promise);

    bool is_there = before.end <= replica->epochs.offset_end &&
                    epochs_before(&replica->epochs, before.end) == before.epoch;
    return is_there || before.end < replica->floor.end;
}

/* Return whether a leader has @epoch where this log has, below its floor, an older one for good: it
 * lacks what is committed. */
static bool is_rival_below(const struct replica *replica, int64_t offset, int32_t epoch)
{
    ASSERT(offset >= 0);
    ASSERT(replica->floor.end <= replica->committed);

    return offset < replica->floor.end && epoch > replica->floor.epoch;
}

/* Return how far the log holds what the leader sends, from its place on. */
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

/* Cut what differs at @offset. False: it is committed, and the replica stands still. */
static bool cut(struct replica *replica, int64_t offset)
{
    ASSERT(offset < replica->epochs.offset_end);
    ASSERT(offset >= 0);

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

    int64_t held = held_end(replica, batches);
    if (MUTANT(cut_by_short_append) && batches->offset_end < replica->epochs.offset_end) {
        (void)cut(replica, batches->offset_end);
    }
    if (held < batches->offset_end) {
        if (held < replica->epochs.offset_end && !cut(replica, held)) {
            return;
        }
        effect_add(replica, REPLICA_EFFECT_APPEND)->offset = held;
        epochs_append(&replica->epochs, batches->epoch, batches->offset_end);
    }
    replica->alike = replica->alike > batches->offset_end ? replica->alike : batches->offset_end;
    replica->owes_answer |= replica->durable >= batches->offset_end;
    follower_committed(replica, batches->committed);
}

/* Follow the leader of @epoch, which is @member and was heard at @heard_ns. Its first message makes
 * a new count. */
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

/* Refuse what came from the leader of @epoch about @place, which is overtaken (RPL-1); the promise
 * in the answer says why. */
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

/* Empty the log, and go on where that of the leader begins. Nothing is acknowledged before the
 * journal has it. */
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
    if (place_is_there(replica, head->place)) { /* It came twice, or late. */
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
    /* Nothing, or only what an old message brought, was compared since the start. */
    replica->owes_unknown = replica->alike == QUORUM_END_UNKNOWN || replica->alike < replica->told;
    follower_durable(replica);
}

/* Return how much more than @durable may be told from memory, or 0. Not what is committed already:
 * nobody waits for that, and who catches up is fed no faster than its disk takes it. */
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
        return; /* The journal does not have it yet that the log begins there. */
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
