/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Carries out the actions (effects) that the consensus state machine requests, in order and before
 * it handles its next event.
 *
 * Persisting an epoch (a promise), truncating and appending all need space in the write cache or
 * the WAL. If there is none, the remaining effects are deferred, with a copy of their batches:
 *
 *      step:  [promise] [truncate] [append a b c] [commit 70] [send]
 *                                            ^ no space for b: defer [append b c] [commit 70]
 *                                            [send]
 *
 * Only committed data can leave the cache. So while an append waits for space, the follower still
 * advances its commit offset, using the deferred commit and the leader's heartbeats; otherwise it
 * would deadlock. The leader may fail before it commits enough to free space, so the append is
 * abandoned after a timeout or when a newer epoch appears. The follower keeps the batches that it
 * has already appended, and the leader resends the rest. The timeout does not run while the leader
 * is alive and the append is queued for space, because the leader would only send the same batches
 * again, perhaps after reading them from its own slow disk.
 *
 * A new leader can commit nothing until the first batch of its epoch is replicated, so the cache
 * limit is raised for the batches up to that one (partition/shard/backpressure.c).
 */
#include <inttypes.h>

#include "partition/log/internal.h"
#include "partition/log/offsets.h"
#include "partition/replica/internal.h"
#include "partition/replica/lost_batch.h"
#include "record/batch.h"
#include "record/control.h"

void replica_send_to(struct replica *replica,
                     const struct replica_id *to,
                     const struct consensus_message *message,
                     struct bytes batches)
{
    ASSERT(message->kind != CONSENSUS_MESSAGE_NONE);
    ASSERT(to->node.value > 0);

    const struct peer_msg msg = {.envelope = replica->consensus.self,
                                 .message = *message,
                                 .batches = batches};
    /* If the recipient has this node's own id, it is an old replica that was lost when this node's
     * disk was replaced. Drop the message. */
    bool is_former = node_id_equal(to->node, replica->options.self.node);
    if (!replica->is_stopping && !is_former) {
        replica->options.send(replica->options.ctx, to, &msg);
    }
}

/* -- One effect -- */

static bool is_retryable(enum pyr_err err)
{
    return err == PYR_ERR_BUSY || err == PYR_ERR_DISK_FULL || err_is_shortage(err);
}

/* Append the batches that extend the log, leaving those not yet appended in *@batches. */
static enum pyr_err run_append(struct replica *replica,
                               int64_t offset,
                               struct bytes *batches,
                               struct pyr_error *reterr)
{
    ASSERT(offset <= replica->partition->offset_end);
    ASSERT(batches->count > 0);

    struct batch_header header = batch_header_of(*batches); /* MEM-3 */
    while (header.base_offset < replica->partition->offset_end && header.bytes < batches->count) {
        *batches = bytes_after(*batches, header.bytes);
        header = batch_header_of(*batches);
    }
    /* A peer can make this log end inside one of its batches, by having it truncated first. */
    if (header.base_offset != replica->partition->offset_end) {
        return err_set(reterr, PYR_ERR_FAILED,
                       "log '%s': the leader's batches of epoch %" PRId32
                       " have no boundary at offset %" PRId64 ", where this replica's log ends",
                       replica->partition->name, header.epoch, replica->partition->offset_end);
    }
    size_t taken = 0;
    enum pyr_err err = partition_append_follower(replica->partition, *batches, 0, &taken, reterr);
    *batches = bytes_after(*batches, taken);
    return err;
}

static enum pyr_err run_truncate(struct replica *replica, int64_t offset, struct pyr_error *reterr)
{
    ASSERT(offset >= 0);

    /* Cancel any space reserved at the log end; the append that reserved it will fail. */
    replica_unreserve(replica);
    uint64_t records = 0;
    TRY(quarantine_tail(replica, offset, &records, reterr));
    TRY(partition_truncate(replica->partition, offset, reterr));
    replica->counts.records_quarantined += records;
    replica->quarantined_end = 0;
    return PYR_OK;
}

static enum pyr_err rollback_error(const struct replica *replica,
                                   const struct replica_effect *effect,
                                   struct pyr_error *reterr)
{
    const struct consensus *consensus = &replica->consensus;
    int32_t node = consensus_peer(consensus, effect->member)->node.value;
    const char *name = replica->partition->name;
    ASSERT(consensus->role == CONSENSUS_STOPPED);

    if (effect->epoch > consensus->promised_epoch) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "log '%s': this disk has lost acknowledged writes: node %" PRId32
                       " saw this replica in epoch %" PRId32 ", but the disk has epoch %" PRId32,
                       name, node, effect->epoch, consensus->promised_epoch);
    }
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "log '%s': this disk has lost acknowledged writes: node %" PRId32
                   " saw it acknowledge offset %" PRId64 ", but its log ends at %" PRId64,
                   name, node, effect->offset, consensus->epochs.offset_end);
}

/* Return the record offset at the raw @offset, or a lower one if that would need a read. */
static struct record_offset record_offset_floor(const struct replica *replica, int64_t offset)
{
    const struct partition *partition = replica->partition;
    const struct epoch_table *epochs = &replica->consensus.epochs;
    const struct record_bounds bounds = partition_record_bounds(partition);

    if (offset <= partition->offset_start) {
        return bounds.start;
    }
    bool starts_epoch = epochs_before(epochs, offset) != epochs_before(epochs, offset + 1);
    if (starts_epoch || offset >= partition->offset_written) {
        return partition_record_offset(partition, offset);
    }
    const struct record_offset lowest = {bounds.end.value - (partition->offset_end - offset)};
    return record_offset_max(lowest, bounds.start);
}

/* Describe the records from the raw @offset on, which the other replicas lack. */
static enum pyr_err lost_records_error(const struct replica *replica,
                                       int64_t offset,
                                       struct pyr_error *reterr)
{
    const struct partition *partition = replica->partition;
    int64_t first = record_offset_floor(replica, offset).value;
    int64_t count = partition_record_bounds(partition).end.value - first;

    if (count == 0) {
        return err_set(reterr, PYR_ERR_FAILED,
                       "log '%s': the other replicas have gone on without this one's last internal "
                       "entries, at offset %" PRId64 "; they lack none of its records",
                       partition->name, first);
    }
    return err_set(reterr, PYR_ERR_FAILED,
                   "log '%s': the other replicas have gone on without this one's %" PRId64
                   " %s from offset %" PRId64 " on",
                   partition->name, count, count == 1 ? "record" : "records", first);
}

static void run_send(struct replica *replica, const struct replica_effect *effect)
{
    const struct replica_id *to = consensus_peer(&replica->consensus, effect->member);
    struct consensus_message message = effect->message;

    if (message.kind == CONSENSUS_INSTALL_SNAPSHOT) {
        install_snapshot_send(replica, to, replica->streams[effect->member].copy_ns, &message);
        return;
    }
    struct consensus_append_response *response = &message.as.response;
    if (message.kind == CONSENSUS_APPEND_RESPONSE &&
        response->outcome == CONSENSUS_OUTCOME_MATCHED) {
        response->hash = log_hash_for_ack(replica, effect->member, response);
    }
    replica_send_to(replica, to, &message, (struct bytes){0});
}

static enum pyr_err effect_run(struct replica *replica,
                               const struct replica_effect *effect,
                               struct bytes *batches,
                               struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    struct replica_counts *counts = &replica->counts;
    enum pyr_err err = PYR_OK;
    ASSERT(replica->failure.code == PYR_OK);

    switch (effect->kind) {
    case CONSENSUS_EFFECT_PERSIST_EPOCH:
        err = partition_promise(partition, effect->epoch, reterr);
        /* Tell the node of the new epoch before any message in that epoch is sent, so that it stops
         * confirming the old leader's heartbeats. */
        replica_notify_owner(replica);
        break;
    case CONSENSUS_EFFECT_TRUNCATE:
        TRY(run_truncate(replica, effect->offset, reterr));
        counts->truncations++;
        break;
    case CONSENSUS_EFFECT_RESET_LOG:
        TRY(install_snapshot_apply(replica, &effect->message.as.install_snapshot, *batches,
                                   reterr));
        counts->resets++;
        batches->count = 0;
        break;
    case CONSENSUS_EFFECT_APPEND:
        TRY(run_append(replica, effect->offset, batches, reterr));
        counts->appends++;
        break;
    case CONSENSUS_EFFECT_START_EPOCH:
        TRY(lost_batch_append(replica, reterr));
        TRY(clock_append_record(partition, reterr));
        counts->epoch_starts++;
        if (MUTANT(sequences_lost_at_failover) && replica->state.is_known) {
            producers_reset(&replica->state.producers, partition->offset_end);
        }
        break;
    case CONSENSUS_EFFECT_COMMIT:
        err = partition_commit_to(partition, effect->offset, reterr);
        ASSERT(err == PYR_OK); /* MEM-1 */
        break;
    case CONSENSUS_EFFECT_SEND:
        run_send(replica, effect);
        break;
    case CONSENSUS_EFFECT_SEND_BATCHES:
        replicator_queue(replica, effect);
        break;
    case CONSENSUS_EFFECT_CONFIG:
        config_finish_change(replica);
        break;
    case CONSENSUS_EFFECT_ROLE:
        partition->shard->progress++; /* Wake blocked appenders. */
        break;
    case CONSENSUS_EFFECT_STOP:
        err = lost_records_error(replica, effect->offset, reterr);
        break;
    case CONSENSUS_EFFECT_ROLLBACK_DETECTED:
        err = rollback_error(replica, effect, reterr);
        break;
    }
    return err;
}

/* -- Deferred effects -- */

/* While an append is waiting for cache or WAL space, carry out the commit actions that are queued
 * behind it, up to the current log end. Committed batches can be flushed, which frees the space
 * that the append needs. */
static void commit_early(struct replica *replica)
{
    struct partition *partition = replica->partition;
    ASSERT(partition->offset_committed <= partition->offset_end);

    if (!replica_has_deferred_append(replica)) {
        return;
    }
    for (uint32_t index = replica->deferred_first;
         index < replica->deferred_first + replica->deferred_count; index++) {
        const struct replica_effect *effect = &replica->deferred[index];
        if (effect->kind == CONSENSUS_EFFECT_COMMIT) {
            int64_t end = partition->offset_end;
            enum pyr_err err = partition_commit_to(partition, MIN(effect->offset, end), nullptr);
            ASSERT(err == PYR_OK);
        }
    }
}

void effects_commit(struct replica *replica, int32_t number, int32_t epoch, int64_t committed)
{
    struct partition *partition = replica->partition;
    struct consensus *consensus = &replica->consensus;
    ASSERT(replica_has_deferred(replica));
    ASSERT(partition->offset_committed <= partition->offset_end);

    /* If the append that is waiting for space came from the sender of @committed, its log-matching
     * check has already shown that this log matches that leader's. The commit offset can then
     * safely advance, up to the local log end (RPL-5). */
    bool is_known = replica_has_deferred_append(replica) && epoch == consensus->promised_epoch &&
                    number == consensus->leader;
    if (is_known) {
        int64_t end = partition->offset_end;
        enum pyr_err err = partition_commit_to(partition, MIN(committed, end), nullptr);
        ASSERT(err == PYR_OK);
        /* These batches can now be flushed to the segments, which list only recent epochs. Tell the
         * state machine of the commit, because it assumes that all batches older than its known
         * epochs are committed. */
        consensus_note_committed(consensus, partition->offset_committed);
        /* Remember the leader's commit offset. It may cover batches that are still waiting to be
         * appended here, and the leader does not send it again while the log is idle. */
        consensus_note_leader_commit(consensus, committed);
    }
}

/* Raise the cache limit if an append failed with @err because the cache is full, and nothing more
 * can commit until that append succeeds. Returns whether to retry the append. */
static bool force_cache_space(struct replica *replica, enum pyr_err err)
{
    struct partition *partition = replica->partition;
    ASSERT(partition->epoch_last <= partition->epoch); /* PAR-8 */

    if (err != PYR_ERR_BUSY || !replica_has_deferred(replica)) {
        return false;
    }
    enum consensus_effect_kind kind = replica->deferred[replica->deferred_first].kind;
    if (kind == CONSENSUS_EFFECT_START_EPOCH) {
        return uncommitted_grow_cache(partition, CONTROL_BATCH_BYTES_MAX);
    }
    if (kind != CONSENSUS_EFFECT_APPEND) {
        return false;
    }
    struct batch_header header = batch_header_of(replica->deferred_batches); /* MEM-3 */
    bool is_open = partition->epoch_last == partition->epoch;
    return !is_open && uncommitted_grow_cache(partition, header.bytes);
}

/* Save the actions that the consensus state machine has requested, from @index onward, with a copy
 * of @batches, to retry when there is space. If the copy cannot be allocated the replica fails,
 * because the state machine has already accepted the message. */
static void effects_defer(struct replica *replica, uint32_t index, struct bytes batches)
{
    struct consensus *consensus = &replica->consensus;
    ASSERT(!replica_has_deferred(replica));
    ASSERT(consensus->effect_count - index <= REPLICA_DEFERRED_MAX);

    replica->counts.deferrals++;
    replica->deferred_ns = replica_now_ns(replica);
    replica->deferred_first = 0;
    replica->deferred_count = consensus->effect_count - index;
    memcpy(replica->deferred, &consensus->effects[index],
           replica->deferred_count * sizeof replica->deferred[0]);
    if (batches.count > 0) {
        replica->deferred_data = io_alloc(replica->partition->shard->io, batches.count, 16);
        if (!replica->deferred_data) {
            struct pyr_error error;
            err_fill(&error, PYR_ERR_NO_MEMORY, "log '%s': out of memory for a leader's batches",
                     replica->partition->name);
            replica_fail(replica, &error);
            return;
        }
        memcpy(replica->deferred_data, batches.data, batches.count);
        replica->deferred_batches = (struct bytes){replica->deferred_data, batches.count};
    }
    commit_early(replica);
}

void effects_run(struct replica *replica, struct bytes batches)
{
    struct consensus *consensus = &replica->consensus;
    ASSERT(consensus->effect_count <= CONSENSUS_EFFECTS_MAX);
    ASSERT(replica->failure.code == PYR_OK);

    for (uint32_t index = 0; index < consensus->effect_count; index++) {
        struct pyr_error error;
        enum pyr_err err = effect_run(replica, &consensus->effects[index], &batches, &error);
        if (err == PYR_OK) {
            continue;
        }
        if (!is_retryable(err)) {
            replica_fail(replica, &error);
            return;
        }
        effects_defer(replica, index, batches);
        if (force_cache_space(replica, err)) {
            effects_resume(replica);
        }
        return;
    }
}

void effects_drop(struct replica *replica)
{
    replica->deferred_count = 0;
    io_free(replica->partition->shard->io, replica->deferred_data);
    replica->deferred_data = nullptr;
    replica->deferred_batches = (struct bytes){0};
}

void effects_resume(struct replica *replica)
{
    ASSERT(replica_has_deferred(replica));
    ASSERT(replica->failure.code == PYR_OK);

    while (replica_has_deferred(replica)) {
        struct pyr_error error;
        enum pyr_err err = effect_run(replica, &replica->deferred[replica->deferred_first],
                                      &replica->deferred_batches, &error);
        if (err != PYR_OK && !is_retryable(err)) {
            replica_fail(replica, &error);
            return;
        }
        if (err == PYR_OK) {
            replica->deferred_first++;
            replica->deferred_count--;
            continue;
        }
        commit_early(replica);
        if (!force_cache_space(replica, err)) {
            return;
        }
    }
    effects_drop(replica);
}

/* Return the last time at which the deferred append was still queued for space and its leader was
 * still alive, or 0. */
static uint64_t last_worth_waiting_ns(const struct replica *replica)
{
    const struct partition *partition = replica->partition;
    const struct consensus *consensus = &replica->consensus;

    if (!replica->options.last_heartbeat_ns || consensus->leader == QUORUM_NO_MEMBER) {
        return 0;
    }
    uint64_t queued_ns = MAX(partition->cache_wait.refused_ns, partition->wal_wait.refused_ns);
    uint64_t heard_ns = replica->options.last_heartbeat_ns(
        replica->options.ctx, consensus_peer(consensus, consensus->leader),
        consensus->promised_epoch);
    return MIN(queued_ns, heard_ns);
}

uint64_t effects_deadline_ns(const struct replica *replica)
{
    if (!replica_has_deferred_append(replica)) {
        return UINT64_MAX;
    }
    uint64_t extended_ns = last_worth_waiting_ns(replica);
    return MAX(replica->deferred_ns, extended_ns) + replica->consensus.timeout_ns;
}

void effects_abandon_append(struct replica *replica)
{
    ASSERT(replica->failure.code == PYR_OK);

    if (replica_has_deferred_append(replica)) {
        effects_drop(replica);
        consensus_append_shortened(&replica->consensus, replica->partition->offset_end); /* MEM-1 */
    }
}
