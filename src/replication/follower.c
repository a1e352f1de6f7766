/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The follower role: matching the leader's batches against the local log, truncating, and
 * acknowledging.
 *
 * An epoch (Raft's term) is written as round.node, so 2.3 is election round 2, led by node 3. An
 * APPEND names the (epoch, offset) that precedes its batches, here (2.3, 47):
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
 * Likewise, everything below the follower's own log start matches every leader's log, and so do the
 * batches whose epochs it has forgotten (epoch_cache.h).
 */
#include "replication/internal.h"

void follower_reset(struct consensus *consensus)
{
    consensus->follower =
        (struct consensus_follower){.matched = QUORUM_END_UNKNOWN, .acked = QUORUM_END_UNKNOWN};
}

void consensus_note_leader_commit(struct consensus *consensus, int64_t committed)
{
    consensus->follower.leader_commit = MAX(committed, consensus->follower.leader_commit);
}

/* Record the leader's commit offset, and commit as far as the log is known to match. A heartbeat
 * may deliver the offset before the batches arrive. */
static void follower_update_commit(struct consensus *consensus, int64_t committed)
{
    ASSERT(consensus->role == CONSENSUS_FOLLOWER);
    ASSERT(consensus->follower.matched <= consensus->epochs.offset_end);

    consensus_note_leader_commit(consensus, committed);
    int64_t known = consensus->follower.matched; /* RPL-5 */
    if (MUTANT(notice_before_match)) {
        known = consensus->epochs.offset_end;
    }
    consensus_commit(consensus, MIN(consensus->follower.leader_commit, known));
    if (consensus->forced.excluded_count > 0) {
        force_reconfigure_on_commit(consensus);
    }
}

/* Return the first position that this follower can compare with the leader's log. The batches
 * before it are committed, and have been deleted or their epochs forgotten. */
static struct quorum_position first_comparable(const struct consensus *consensus)
{
    if (!epochs_is_forgotten(&consensus->epochs, consensus->log_start.end)) {
        return consensus->log_start;
    }
    const struct epoch_row *first = &consensus->epochs.rows[0];
    return (struct quorum_position){first->epoch, first->offset_start + 1};
}

static bool log_has_position(const struct consensus *consensus, struct quorum_position before)
{
    ASSERT(before.epoch <= consensus->promised_epoch);

    return epochs_contain(&consensus->epochs, before) ||
           before.end < first_comparable(consensus).end;
}

/* Return whether @batches contradict the part of this follower's log that it cannot compare. Epochs
 * never decrease along a log, so a higher epoch than the last one of that part is a conflict. So is
 * a lower epoch that continues past that part. */
static bool conflicts_with_old_batches(const struct consensus *consensus,
                                       const struct consensus_batches *batches)
{
    const struct quorum_position first = first_comparable(consensus);
    ASSERT(first.end <= consensus->committed);

    if (batches->before.end >= first.end) {
        return false;
    }
    bool is_too_high = batches->before.epoch > first.epoch || batches->epoch > first.epoch;
    bool is_too_low = batches->offset_end >= first.end && batches->epoch < first.epoch;
    return is_too_high || is_too_low;
}

/* Return the offset up to which the local log already contains @batches. */
static int64_t already_present_end(const struct consensus *consensus,
                                   const struct consensus_batches *batches)
{
    const struct epoch_table *epochs = &consensus->epochs;
    int64_t start = batches->before.end;
    ASSERT(start <= epochs->offset_end);
    ASSERT(batches->offset_end >= start);

    start = MAX(start, first_comparable(consensus).end);
    if (batches->offset_end <= start) {
        return batches->offset_end;
    }
    if (start == epochs->offset_end || epochs_before(epochs, start + 1) != batches->epoch) {
        return start;
    }
    int64_t end = epochs_end_of(epochs, batches->epoch).end;
    return MIN(end, batches->offset_end);
}

/* Truncate the log at @offset. If that would remove committed data, stop the replica and return
 * false. */
static bool truncate_log(struct consensus *consensus, int64_t offset)
{
    ASSERT(offset < consensus->epochs.offset_end);
    ASSERT(offset >= 0);

    if (offset < consensus->committed) { /* RPL-4 */
        consensus_stop(consensus, offset);
        return false;
    }
    effect_add(consensus, CONSENSUS_EFFECT_TRUNCATE)->offset = offset;
    consensus_truncate(consensus, offset);
    return true;
}

/* Return whether this follower has batches of its leader that it will acknowledge once a pending
 * fsync completes. */
static bool awaits_fsync(const struct consensus *consensus)
{
    return consensus->follower.matched > MAX(consensus->durable, consensus->buffered);
}

static void accept_batches(struct consensus *consensus, const struct consensus_batches *batches)
{
    ASSERT(batches->before.end <= consensus->epochs.offset_end);

    int64_t present = already_present_end(consensus, batches);
    if (MUTANT(truncate_by_short_append) && batches->offset_end < consensus->epochs.offset_end) {
        (void)truncate_log(consensus, batches->offset_end);
    }
    if (present < batches->offset_end) {
        if (force_reconfigure_outranks_leader(consensus, present, batches->committed)) {
            candidate_campaign_now(consensus, consensus->promised_epoch,
                                   consensus->leader_contact_ns);
            return;
        }
        if (present < consensus->epochs.offset_end && !truncate_log(consensus, present)) {
            return;
        }
        effect_add(consensus, CONSENSUS_EFFECT_APPEND)->offset = present;
        epochs_append(&consensus->epochs, batches->epoch, batches->offset_end);
    }
    consensus->follower.matched = MAX(consensus->follower.matched, batches->offset_end);

    /* A probe or a duplicate needs a response, but not before a pending fsync. The leader would
     * take the unsynced batches for lost, and send them again for as long as the disk is slow. */
    if (consensus->durable >= batches->offset_end && !awaits_fsync(consensus)) {
        consensus->follower.is_ack_pending = true;
    }
    follower_update_commit(consensus, batches->committed);
}

static bool batches_are_valid(const struct consensus_message *message)
{
    const struct consensus_batches *batches = &message->as.batches;
    ASSERT(epoch_is_valid(message->epoch));

    bool is_empty = batches->offset_end == batches->before.end;
    bool has_valid_epoch =
        is_empty || (epoch_is_valid(batches->epoch) && batches->epoch >= batches->before.epoch &&
                     batches->epoch <= message->epoch);
    return batches->before.end >= 0 && batches->before.epoch <= message->epoch &&
           batches->offset_end >= batches->before.end && has_valid_epoch;
}

/* Reject a request for offset @start from the deposed leader of @epoch (RPL-1). The response
 * carries the higher promised epoch. */
static void reject_stale_leader(struct consensus *consensus,
                                int32_t member,
                                int32_t epoch,
                                int64_t start)
{
    struct consensus_message *response =
        effect_send(consensus, member, CONSENSUS_APPEND_RESPONSE, epoch);
    response->as.response.position = start;
    response->as.response.durable = QUORUM_END_UNKNOWN;
}

void follower_on_append(struct consensus *consensus,
                        const struct consensus_event *event,
                        int32_t member)
{
    const struct consensus_message *message = event->message;
    const struct consensus_batches *batches = &message->as.batches;
    ASSERT(member != consensus->peer);

    if (message->epoch < consensus->promised_epoch) {
        reject_stale_leader(consensus, member, message->epoch, batches->before.end);
        return;
    }
    if (!batches_are_valid(message) || !epochs_has_space(&consensus->epochs)) {
        return;
    }
    consensus_follow(consensus, message->epoch, member, event->now_ns);
    consensus->follower.prev_offset = batches->before.end;
    consensus->follower.prev_epoch = batches->before.epoch;
    consensus->follower.leader_counts_all |= batches->counts_all_voters;
    if (batches->divergence.is_found &&
        message->recipient == consensus_tag_of(&consensus->self.from)) {
        consensus_stop(consensus, batches->divergence.offset);
        return;
    }
    if (conflicts_with_old_batches(consensus, batches)) {
        consensus_stop(consensus, consensus->follower.prev_offset);
        return;
    }
    if (log_has_position(consensus, batches->before)) {
        accept_batches(consensus, batches);
    } else {
        consensus->follower.is_diverged_pending = true;
        if (MUTANT(truncate_at_commit) && consensus->committed < consensus->epochs.offset_end) {
            (void)truncate_log(consensus, consensus->committed);
        }
    }
    follower_send_responses(consensus);
}

/* The other checks of follower_on_append are unnecessary here: the leader is unchanged, the whole
 * log matches, and the batches continue its last epoch. */
bool follower_try_fast_append(struct consensus *consensus, const struct consensus_event *event)
{
    const struct consensus_batches *batches = &event->message->as.batches;
    const struct epoch_row *last = epochs_last(&consensus->epochs);
    int64_t end = consensus->epochs.offset_end;
    ASSERT(consensus->role == CONSENSUS_FOLLOWER);
    ASSERT(consensus->log_start.end <= end);

    bool is_next = batches->before.end == end && batches->offset_end > end &&
                   consensus->follower.matched == end && last && last->epoch == batches->epoch &&
                   last->epoch == batches->before.epoch;
    bool has_pending_work =
        consensus->follower.is_ack_pending || consensus->follower.is_diverged_pending ||
        consensus->follower.is_unknown_pending || consensus->vote.is_pending ||
        (consensus->recovery.possible_log_end.end > 0 && consensus_is_recovering(consensus)) ||
        consensus->forced.excluded_count > 0 || MUTANT(ack_before_flush);
    if (!is_next || has_pending_work || consensus->number == QUORUM_NO_MEMBER) {
        return false;
    }
    consensus_keep_following(consensus, event->now_ns);
    consensus->follower.prev_offset = end;
    consensus->follower.prev_epoch = last->epoch;
    effect_add(consensus, CONSENSUS_EFFECT_APPEND)->offset = end;
    epochs_append(&consensus->epochs, batches->epoch, batches->offset_end);
    consensus->follower.matched = batches->offset_end;
    progress_record_report(consensus, event->message, consensus->leader);
    follower_update_commit(consensus, batches->committed);
    return true;
}

void consensus_append_shortened(struct consensus *consensus, int64_t offset_end)
{
    consensus_truncate(consensus, offset_end);
    consensus->follower.matched = MIN(consensus->follower.matched, offset_end);
}

void follower_on_install_snapshot(struct consensus *consensus,
                                  const struct consensus_event *event,
                                  int32_t member)
{
    const struct consensus_message *message = event->message;
    const struct consensus_install_snapshot *snapshot = &message->as.install_snapshot;
    ASSERT(member != consensus->peer);

    if (message->epoch < consensus->promised_epoch) {
        reject_stale_leader(consensus, member, message->epoch, snapshot->position.end);
        return;
    }
    bool is_valid = snapshot->position.end > 0 && epoch_is_valid(snapshot->position.epoch) &&
                    snapshot->position.epoch <= message->epoch;
    if (!is_valid) {
        return;
    }
    consensus_follow(consensus, message->epoch, member, event->now_ns);
    consensus->follower.prev_offset = snapshot->position.end;
    consensus->follower.prev_epoch = snapshot->position.epoch;
    if (log_has_position(consensus, snapshot->position)) { /* A duplicate or delayed message. */
        consensus->follower.matched = MAX(consensus->follower.matched, snapshot->position.end);
        consensus->follower.is_ack_pending |= consensus->durable >= snapshot->position.end;
    } else if (snapshot->position.end <= consensus->committed) {
        consensus_stop(consensus, snapshot->position.end - 1);
        return;
    } else {
        consensus_reset_log(consensus, message);
        consensus->follower.matched = snapshot->position.end;
    }
    follower_update_commit(consensus, snapshot->committed);
    follower_send_responses(consensus);
}

void follower_on_heartbeat(struct consensus *consensus, const struct consensus_event *event)
{
    ASSERT(peers_is_valid_index(consensus, event->member));
    if (consensus->rollback.is_checking) {
        return; /* RPL-11 */
    }

    bool is_from_leader =
        event->epoch >= consensus->promised_epoch && event->member != consensus->peer &&
        epoch_is_plausible(event->epoch, consensus->promised_epoch) &&
        node_id_equal(epoch_node(event->epoch), consensus_peer(consensus, event->member)->node);
    if (!is_from_leader) {
        return;
    }
    ASSERT(event->received_ns <= event->now_ns);
    consensus_follow(consensus, event->epoch, event->member,
                     event->received_ns > 0 ? event->received_ns : event->now_ns);
    follower_update_commit(consensus, event->committed);
    /* If the local log is not known to match the leader's up to the leader's commit offset, ask the
     * leader to probe for the matching offset. */
    consensus->follower.is_unknown_pending =
        consensus->follower.matched == QUORUM_END_UNKNOWN ||
        consensus->follower.matched < consensus->follower.leader_commit;
    follower_send_responses(consensus);
}

/* Return the offset up to which this follower may acknowledge batches that it has not yet fsynced,
 * or 0 if that offset is not past @durable. Also return 0 if the leader has already committed those
 * batches: no producer is waiting for them, and waiting for fsync keeps a follower that is catching
 * up from outrunning its disk. */
static int64_t relaxed_ack_offset(const struct consensus *consensus, int64_t durable)
{
    int64_t buffered = MIN(consensus->follower.matched, consensus->buffered); /* RPL-3 */
    ASSERT(consensus->buffered <= consensus->epochs.offset_end);

    return buffered > durable && buffered > consensus->follower.leader_commit &&
                   consensus_has_durable_batch_in_epoch(consensus)
               ? buffered
               : 0;
}

void follower_send_responses(struct consensus *consensus)
{
    ASSERT(consensus->promised_epoch_durable <= consensus->promised_epoch);
    ASSERT(consensus->durable <= consensus->epochs.offset_end);

    bool can_respond = consensus->role == CONSENSUS_FOLLOWER &&
                       consensus->leader != QUORUM_NO_MEMBER &&
                       consensus->promised_epoch_durable == consensus->promised_epoch; /* RPL-2 */
    if (!can_respond) {
        return;
    }
    if (consensus->follower.is_diverged_pending) {
        struct consensus_message *message = effect_send(
            consensus, consensus->leader, CONSENSUS_APPEND_RESPONSE, consensus->promised_epoch);
        message->as.response = (struct consensus_append_response){
            .outcome = CONSENSUS_OUTCOME_DIVERGED,
            .position = consensus->follower.prev_offset,
            .durable = QUORUM_END_UNKNOWN,
            .epoch_end = epochs_end_of(&consensus->epochs, consensus->follower.prev_epoch),
            .committed = consensus->committed};
        consensus->follower.is_diverged_pending = false;
    }
    if (consensus->follower.is_unknown_pending) {
        struct consensus_message *message = effect_send(
            consensus, consensus->leader, CONSENSUS_APPEND_RESPONSE, consensus->promised_epoch);
        message->as.response =
            (struct consensus_append_response){.outcome = CONSENSUS_OUTCOME_UNKNOWN,
                                               .durable = QUORUM_END_UNKNOWN};
        consensus->follower.is_unknown_pending = false;
    }
    int64_t durable = MIN(consensus->follower.matched, consensus->durable);
    if (MUTANT(ack_own_length) && consensus->follower.matched >= 0) {
        durable = consensus->durable;
    }
    if (MUTANT(ack_before_flush)) {
        durable = consensus->follower.matched;
    }
    if (MUTANT(reset_acks_ahead) && consensus->follower.matched == consensus->log_start.end &&
        consensus->log_start.end > 0) {
        durable = consensus->follower.leader_commit;
    }
    if (durable < consensus->log_start.end) {
        /* The log was reset to a new start offset; acknowledge nothing until that is durable in the
         * WAL. */
        return;
    }
    int64_t buffered = relaxed_ack_offset(consensus, durable);
    if (durable > consensus->follower.acked || buffered > consensus->follower.acked_buffered ||
        consensus->follower.is_ack_pending) {
        struct consensus_message *message = effect_send(
            consensus, consensus->leader, CONSENSUS_APPEND_RESPONSE, consensus->promised_epoch);
        message->as.response =
            (struct consensus_append_response){.outcome = CONSENSUS_OUTCOME_MATCHED,
                                               .position = consensus->follower.prev_offset,
                                               .durable = durable,
                                               .buffered = buffered};
        bool is_matched = durable <= consensus->follower.matched || MUTANT(ack_own_length);
        ASSERT(is_matched); /* RPL-3 */
        consensus->follower.acked = durable;
        consensus->follower.acked_buffered = buffered;
        consensus->follower.is_ack_pending = false;
    }
}
