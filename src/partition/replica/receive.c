/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates messages from other replicas and routes each to the consensus state machine, to the
 * repair of corrupt segments (repair.c), or to quorum reads (read_index.c).
 */
#include "io/memory.h"
#include "partition/replica/internal.h"

/* Check that the record batches in @msg match what its fields declare (MEM-3). */
static enum pyr_err msg_check(const struct replica *replica,
                              const struct peer_msg *msg,
                              struct pyr_error *reterr)
{
    const struct consensus_batches *declared = &msg->message.as.batches;
    if (msg->message.kind == CONSENSUS_REPAIR_RESPONSE) {
        /* Batches sent to repair corruption are verified later, against hashes in the segment
         * index. */
        return PYR_OK;
    }
    if (msg->message.kind == CONSENSUS_INSTALL_SNAPSHOT) {
        return install_snapshot_check(replica, msg, reterr);
    }
    bool has_batches =
        msg->message.kind == CONSENSUS_APPEND && declared->offset_end > declared->before.end;
    if (!has_batches) {
        return msg->batches.count == 0 ? PYR_OK
                                       : err_set(reterr, PYR_ERR_INVALID,
                                                 "log '%s': unexpected batches in a peer message",
                                                 replica->partition->name);
    }
    return partition_check_leader_batches(
        replica->partition, msg->batches,
        &(struct partition_range){.epoch = declared->epoch,
                                  .offset = declared->before.end,
                                  .offset_end = declared->offset_end},
        reterr);
}

/* If @message shows that this follower is behind, remember the leader's commit offset as the offset
 * to catch up to. */
static void note_catch_up_target(struct partition *partition,
                                 const struct consensus_message *message)
{
    const struct consensus_batches *declared = &message->as.batches;

    if (message->kind == CONSENSUS_APPEND && declared->offset_end > declared->before.end) {
        partition->offset_awaited =
            declared->committed > declared->offset_end ? declared->committed : 0;
    }
}

/* On the leader of a compacted log, record that the follower that sent @msg is up. */
static void note_follower_is_up(struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus *consensus = &replica->consensus;
    if (consensus->role != CONSENSUS_LEADER || !replica->partition->options.is_compacted) {
        return;
    }
    int32_t peer = consensus_find_member(consensus, &msg->envelope.from);
    if (peer != QUORUM_NO_MEMBER) {
        struct follower_stream *stream = &replica->streams[peer];
        stream->heard_ns = replica_now_ns(replica);
        if (msg->message.kind == CONSENSUS_REPAIR &&
            repair_is_about(&msg->message, REPAIR_SUBJECT_COPY)) {
            stream->copy_ns = stream->heard_ns;
        }
    }
}

/* The replica's state before it handled a message. msg_needs_step() compares it with the state
 * afterward. */
struct before_msg {
    int32_t epoch;
    enum consensus_role role;
    int32_t leader;
    int64_t committed;
    int64_t end;
};

/* Return whether replica_step() must run for @replica after it has handled @message. On a busy log,
 * half of all messages leave nothing to do until the next event. */
static bool msg_needs_step(const struct replica *replica,
                           const struct consensus_message *message,
                           const struct before_msg *before)
{
    const struct consensus *consensus = &replica->consensus;
    const struct partition *partition = replica->partition;

    bool has_leadership_changed = consensus->promised_epoch != before->epoch ||
                                  consensus->role != before->role ||
                                  consensus->leader != before->leader;
    if (!replica_accepts_events(replica) || replica_has_turn(replica) || has_leadership_changed) {
        return true;
    }
    /* The leader need not run replica_step() after a successful APPEND response that commits
     * nothing. If the response lets it send more batches, replicator_queue() schedules that run. */
    if (consensus->role == CONSENSUS_LEADER) {
        return message->kind != CONSENSUS_APPEND_RESPONSE ||
               message->as.response.outcome != CONSENSUS_OUTCOME_MATCHED ||
               partition->offset_committed != before->committed;
    }
    /* A follower that has just appended batches need not run replica_step() now. Their fsync has
     * started, and the follower is scheduled when it completes. */
    return partition->options.policy != PARTITION_POLICY_ALWAYS ||
           partition->offset_end <= before->end ||
           partition->offset_durable == partition->offset_end;
}

/* Pass the validated @msg to the consensus state machine. A response from an observer (a non-member
 * replica) goes to observers.c instead. */
static enum pyr_err msg_dispatch(struct replica *replica,
                                 const struct peer_msg *msg,
                                 struct pyr_error *reterr)
{
    if (msg->message.kind == CONSENSUS_APPEND_RESPONSE &&
        observer_is_served(replica, &msg->envelope.from)) {
        observer_on_response(replica, msg);
        return PYR_OK;
    }
    if (msg->message.kind == CONSENSUS_APPEND_RESPONSE && !log_hash_admits_ack(replica, msg)) {
        return PYR_OK; /* RPL-13 */
    }
    /* Once the consensus state machine has accepted batches, the replica must be able to keep a
     * copy until the cache has space for them. The leader sends a dropped message again. */
    if (msg->batches.count > 0 &&
        !io_alloc_fits(replica->partition->shard->io, msg->batches.count)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "log '%s': out of memory for a leader's batches",
                       replica->partition->name);
    }
    /* Reserve memory for any configurations in the message's batches. Skip this for
     * INSTALL_SNAPSHOT and REPAIR_RESPONSE, whose payloads append no new configuration to the
     * log. */
    bool has_own = msg->message.kind == CONSENSUS_INSTALL_SNAPSHOT ||
                   msg->message.kind == CONSENSUS_REPAIR_RESPONSE;
    if (!has_own && msg->batches.count > 0) {
        TRY(config_admit(replica, msg->batches, reterr));
    }
    note_catch_up_target(replica->partition, &msg->message);
    note_follower_is_up(replica, msg);
    replica_read_on_response(replica, msg);
    const struct before_msg before = {.epoch = replica->consensus.promised_epoch,
                                      .role = replica->consensus.role,
                                      .leader = replica->consensus.leader,
                                      .committed = replica->partition->offset_committed,
                                      .end = replica->partition->offset_end};
    replica_dispatch_message(replica, msg);
    if (msg_needs_step(replica, &msg->message, &before)) {
        replica_schedule(replica);
    }
    replica_notify_owner(replica);
    return PYR_OK;
}

/* Return whether a batch in the APPEND @msg spans the end of this replica's log, and has the epoch
 * of its last batch. That epoch's leader was then reverted to a snapshot, and the logs differ. */
static bool spans_log_end(const struct replica *replica, const struct peer_msg *msg)
{
    const struct consensus_batches *declared = &msg->message.as.batches;
    const struct epoch_row *last = epochs_last(&replica->consensus.epochs);
    int64_t end = replica->consensus.epochs.offset_end;
    if (declared->before.end >= end || !last || last->epoch != declared->epoch) {
        return false;
    }

    struct batch_iter iter = {.rest = msg->batches};
    while (batch_iter_next(&iter)) {
        if (iter.header.base_offset < end && end < batch_offset_end(&iter.header)) {
            return true;
        }
    }
    return false;
}

/* Pass the validated @msg to the code that handles its kind. */
static enum pyr_err msg_route(struct replica *replica,
                              const struct peer_msg *msg,
                              struct pyr_error *reterr)
{
    bool is_our_log = log_id_equal(&msg->envelope.log, &replica->partition->id);
    enum consensus_message_kind kind = is_our_log ? msg->message.kind : CONSENSUS_MESSAGE_NONE;
    if (kind == CONSENSUS_REPAIR) {
        repair_on_request(replica, msg);
    } else if (kind == CONSENSUS_REPAIR_RESPONSE) {
        repair_on_response(replica, msg);
    }
    if (is_our_log && repair_is_about(&msg->message, REPAIR_SUBJECT_PROGRESS)) {
        return PYR_OK; /* An idle log exchanges these too, and they need no step. */
    }
    if (replica->is_config_unknown) {
        if (kind == CONSENSUS_APPEND) {
            replica->presumed_leader = msg->envelope.from;
        }
        replica_schedule(replica);
        /* Drop the message while the membership is unknown. The sender will retry. */
        return PYR_OK;
    }
    if (kind == CONSENSUS_INSTALL_SNAPSHOT) {
        struct peer_msg offer = *msg;
        if (install_on_offer(replica, &offer)) {
            TRY(msg_dispatch(replica, &offer, reterr));
        }
        return PYR_OK;
    }
    if (kind == CONSENSUS_APPEND && spans_log_end(replica, msg)) {
        /* Treat it as a probe of the log end. The hash in the response shows the leader that the
         * logs differ (RPL-13). */
        struct peer_msg probe = *msg;
        struct consensus_batches *declared = &probe.message.as.batches;
        probe.batches = (struct bytes){0};
        declared->offset_end = replica->consensus.epochs.offset_end;
        declared->before = (struct quorum_position){declared->epoch, declared->offset_end};
        return msg_dispatch(replica, &probe, reterr);
    }
    return msg_dispatch(replica, msg, reterr);
}

enum pyr_err replica_receive(struct replica *replica,
                             const struct peer_msg *msg,
                             struct pyr_error *reterr)
{
    ASSERT(msg->batches.data || msg->batches.count == 0);

    if (msg->message.kind >= CONSENSUS_MESSAGE_KINDS) {
        replica->counts.msgs_bad++;
        return err_set(reterr, PYR_ERR_INVALID, "log '%s': a message of unknown kind %d",
                       replica->partition->name, (int)msg->message.kind);
    }
    if (replica->failure.code == PYR_OK && msg->message.epoch > replica->consensus.promised_epoch) {
        effects_abandon_append(replica); /* A newer epoch cancels an append that waits for space. */
    }
    /* MEM-5: process the latest heartbeats before a vote request. This must come after the waiting
     * append was canceled above, because no heartbeat is processed while an append waits for
     * space. */
    if (msg->message.kind == CONSENSUS_PREVOTE || msg->message.kind == CONSENSUS_VOTE) {
        replica_poll_heartbeats(replica);
    }
    TRY(replica_health(replica, reterr));
    if (replica_has_deferred(replica) || replica->is_stopping) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is waiting for cache or WAL space",
                       replica->partition->name);
    }
    if (msg->message.kind == CONSENSUS_MESSAGE_NONE) {
        return PYR_OK;
    }
    enum pyr_err err = msg_check(replica, msg, reterr);
    if (err != PYR_OK) {
        replica->counts.msgs_bad++;
        return err;
    }
    return msg_route(replica, msg, reterr);
}
