/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The entry point of the consensus core, with a fast path for steady-state replication.
 *
 * With a stable leader, nearly all events belong to this cycle:
 *
 *     leader     APPENDED, SENT                        APPEND response --> commit
 *     follower                   APPEND, DURABLE ------^
 *
 * None of them changes the role, the promised epoch or the leader, so the fast path skips those
 * checks. Any other event takes the general path in consensus.c, which can also handle these. The
 * tests run both paths and compare the results.
 */
#include "replication/internal.h"

/* Accept an APPEND that continues exactly at the log end, or return false. The other checks of
 * follower_append are unnecessary here: the leader is unchanged, the whole log matches, and the
 * batches continue its last epoch. */
static bool take_next(struct replica *replica, const struct replica_event *event)
{
    const struct replica_batches *batches = &event->message->as.batches;
    const struct epoch_row *last = epochs_last(&replica->epochs);
    int64_t end = replica->epochs.offset_end;
    ASSERT(replica->role == REPLICA_FOLLOWER);
    ASSERT(replica->floor.end <= end);

    bool is_next = batches->before.end == end && batches->offset_end > end &&
                   replica->alike == end && last && last->epoch == batches->epoch &&
                   last->epoch == batches->before.epoch;
    bool owes = replica->owes_answer || replica->owes_fork || replica->owes_unknown ||
                replica->owes_ballot || (replica->perhaps.end > 0 && replica_is_suspect(replica)) ||
                MUTANT(ack_before_flush);
    if (!is_next || owes || replica->number == QUORUM_NO_MEMBER) {
        return false;
    }
    replica->deadline_ns += event->now_ns - replica->patient_ns;
    replica->live_ns = event->now_ns;
    replica->patient_ns = event->now_ns;
    replica->place = end;
    replica->place_epoch = last->epoch;
    effect_add(replica, REPLICA_EFFECT_APPEND)->offset = end;
    replica->epochs.offset_end = batches->offset_end;
    replica->alike = batches->offset_end;
    struct quorum_position *seen = &replica->progress[replica->leader].seen;
    if (seen->epoch == replica->promise) { /* Inlined from recall_note. */
        seen->end = batches->durable > seen->end ? batches->durable : seen->end;
    } else {
        recall_note(replica, event->message, replica->leader);
    }
    follower_committed(replica, batches->committed);
    return true;
}

/* Handle an APPEND or APPEND response from a voter in the epoch that both sides have promised,
 * which needs no fencing checks. Returns false if the message needs the general path. */
static bool take_message(struct replica *replica, const struct replica_event *event)
{
    const struct replica_message *message = event->message;
    ASSERT(message->kind > REPLICA_MESSAGE_NONE && message->kind < REPLICA_MESSAGE_KINDS);

    bool is_settled = message->epoch == replica->promise && message->promise == replica->promise &&
                      log_id_equal(&event->from->log, &replica->self.log);
    if (!is_settled) {
        return false;
    }
    int32_t member = quorum_set_find(&replica->set, &event->from->from);
    if (member == QUORUM_NO_MEMBER) {
        return false;
    }
    if (message->kind == REPLICA_APPEND_ANSWER && member != replica->peer) {
        progress_answer(replica, event, member);
        return true;
    }
    return message->kind == REPLICA_APPEND && member == replica->leader &&
           take_next(replica, event);
}

/* Return whether a DURABLE event can only advance offsets, because no vote is waiting for it. */
static bool is_plain(const struct replica *replica)
{
    return replica->role == REPLICA_LEADER ||
           (replica->role == REPLICA_FOLLOWER && !replica->owes_ballot);
}

void replica_step(struct replica *replica, const struct replica_event *event)
{
    enum replica_event_kind kind = event->kind;
    replica->effect_count = 0;
    if (replica->role == REPLICA_STOPPED) {
        return;
    }
    if (kind == REPLICA_EVENT_DURABLE && is_plain(replica)) {
        replica_durable(replica, event);
        if (replica->role == REPLICA_LEADER) {
            leader_durable(replica);
        } else {
            follower_durable(replica);
        }
    } else if (kind == REPLICA_EVENT_APPENDED) {
        leader_appended(replica, event);
    } else if (kind == REPLICA_EVENT_SENT) {
        progress_sent(replica, event);
    } else if (kind != REPLICA_EVENT_MESSAGE || !take_message(replica, event)) {
        replica_take(replica, event);
    }
}
