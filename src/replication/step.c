/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The entry point of the consensus core, with a fast path for steady-state replication.
 *
 * With a stable leader, nearly all events belong to this cycle:
 *
 *     1. The leader appends batches to its log (APPENDED) and sends them (SENT).
 *     2. A follower receives them (APPEND), makes them durable (DURABLE) and responds.
 *     3. The leader receives the response and advances the commit offset.
 *
 * None of them changes the role, the promised epoch or the leader, so the fast path skips those
 * checks. Any other event takes the general path in consensus.c, which can also handle these. The
 * tests run both paths and compare the results.
 */
#include "replication/internal.h"

/* Handle an APPEND or APPEND response from a voter in the epoch that both sides have promised,
 * which needs no fencing checks. Returns false if the message needs the general path. */
static bool try_fast_message(struct consensus *consensus, const struct consensus_event *event)
{
    const struct consensus_message *message = event->message;
    ASSERT(message->kind > CONSENSUS_MESSAGE_NONE && message->kind < CONSENSUS_MESSAGE_KINDS);

    bool is_same_epoch = message->epoch == consensus->promised_epoch &&
                         message->promised_epoch == consensus->promised_epoch &&
                         log_id_equal(&event->from->log, &consensus->self.log);
    if (!is_same_epoch) {
        return false;
    }
    int32_t member = quorum_set_find(&consensus->set, &event->from->from);
    if (member == QUORUM_NO_MEMBER || !rollback_check_has_reported(consensus, message)) {
        return false;
    }
    if (message->kind == CONSENSUS_APPEND_RESPONSE && member != consensus->peer) {
        progress_on_response(consensus, event, member);
    } else if (message->kind != CONSENSUS_APPEND || member != consensus->leader ||
               !follower_try_fast_append(consensus, event)) {
        return false;
    }
    rollback_check_note_agreement(consensus, message, member);
    return true;
}

/* Return whether a DURABLE event (a completed fsync) only needs to advance offsets. That is so on a
 * leader, and on a follower that has no vote waiting to be persisted. */
static bool can_fast_path_durable(const struct consensus *consensus)
{
    return consensus->role == CONSENSUS_LEADER ||
           (consensus->role == CONSENSUS_FOLLOWER && !consensus->vote.is_pending);
}

void consensus_step(struct consensus *consensus, const struct consensus_event *event)
{
    ASSERT(consensus->durable <= consensus->epochs.offset_end);
    ASSERT(consensus->committed <= consensus->epochs.offset_end);
    enum consensus_event_kind kind = event->kind;
    consensus->effect_count = 0;
    if (consensus->role == CONSENSUS_STOPPED) {
        return;
    }
    if (kind == CONSENSUS_EVENT_DURABLE && can_fast_path_durable(consensus)) {
        consensus_record_durable(consensus, event->offset_end, event->epoch);
        if (consensus->role == CONSENSUS_LEADER) {
            leader_on_durable(consensus);
        } else {
            follower_send_responses(consensus);
        }
    } else if (kind == CONSENSUS_EVENT_APPENDED) {
        leader_on_appended(consensus, event);
    } else if (kind == CONSENSUS_EVENT_SENT) {
        progress_on_sent(consensus, event);
    } else if (kind != CONSENSUS_EVENT_MESSAGE || !try_fast_message(consensus, event)) {
        consensus_step_general(consensus, event);
    }
}
