/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resets a follower that needs data the leader has already deleted (Raft's InstallSnapshot).
 *
 * The leader sends the base offset of its first segment, a checksum of all the batches before it,
 * and a snapshot of the partition's state as of its commit offset. The follower empties its log,
 * restarts it at that base offset, and then replicates normally.
 *
 * The remaining log is not enough to rebuild the producer state, fencing token, membership and log
 * start, so the snapshot supplies them. The follower keeps the snapshot on disk until its log
 * reaches the snapshot's offset; until then it lacks committed data and cannot lead
 * (decisions/0010). The follower adopts the snapshot's membership at once. Under an older
 * membership, voters that have since been removed could elect it.
 *
 * The follower first replaces its snapshot file and then records the reset in the WAL. After a
 * crash in between, it still has its old log. It then rebuilds the state from that log if the log
 * starts at offset 0, and otherwise waits until the log reaches the snapshot's offset.
 *
 * If the leader has compacted segments, the message also lists them. The follower then replaces its
 * log with a copy of those segments, and replicates from their end (install_segments.c).
 */
#include <inttypes.h>

#include "partition/replica/internal.h"
#include "segment/install.h"

void install_snapshot_send(struct replica *replica,
                           const struct replica_id *to,
                           uint64_t copy_ns,
                           const struct consensus_message *message)
{
    const struct partition *partition = replica->partition;
    struct io *io = partition->shard->io;
    struct consensus_message head = *message;
    int64_t position = head.as.install_snapshot.position.end;

    /* A follower that is copying segments does not need INSTALL_SNAPSHOT again until the copy has
     * finished. */
    bool is_copying =
        copy_ns > 0 && io_now_mono_ns(io) - copy_ns < replica->consensus.timeout_ns / 4;
    struct segment_end base = segment_log_base(partition->segments, position);
    bool has_segments = position > partition->offset_start;
    bool is_boundary = has_segments ? position == segment_log_cleaned_end(partition->segments)
                                    : position == base.offset;
    struct bytes_mut snapshot = {0};
    if (replica_may_snapshot(replica) && is_boundary && !is_copying) {
        snapshot.data = replica_snapshot_encode(replica, true, &snapshot.count);
    }
    struct bytes_mut payload = snapshot;
    if (snapshot.data && has_segments) {
        payload = segment_manifest_encode(partition->segments, partition->offset_start,
                                          partition->record_start, position,
                                          (struct bytes){snapshot.data, snapshot.count});
        io_free(io, snapshot.data);
    }
    /* If no snapshot could be built, try again when the follower next rejects an append. */
    if (payload.data) {
        head.as.install_snapshot.digest = has_segments ? 0 : base.digest;
        head.as.install_snapshot.internal_count = has_segments ? 0 : base.internal_count;
        replica_send_to(replica, to, &head, (struct bytes){payload.data, payload.count});
        io_free(io, payload.data);
    }
}

/* If *@payload starts with a segment manifest, decode it, skip it and return true. */
static bool manifest_take(struct bytes *payload, struct segment_manifest *ret_manifest)
{
    if (!segment_manifest_decode(*payload, ret_manifest)) {
        return false;
    }
    *payload = bytes_after(*payload, ret_manifest->data.count);
    return true;
}

enum pyr_err install_snapshot_check(const struct replica *replica,
                                    const struct peer_msg *msg,
                                    struct pyr_error *reterr)
{
    const struct consensus_install_snapshot *head = &msg->message.as.install_snapshot;
    struct snapshot_info info = {0};
    struct segment_manifest manifest;
    struct bytes payload = msg->batches;

    bool is_matching =
        !manifest_take(&payload, &manifest) ||
        (manifest.end.offset == head->position.end && manifest.end.epoch == head->position.epoch);
    enum pyr_err err = partition_state_inspect(payload, &replica->partition->id, &info);
    bool is_count_valid = head->internal_count >= 0 && head->internal_count <= head->position.end;
    if (err == PYR_OK && is_matching && info.position.end >= head->position.end && is_count_valid) {
        return PYR_OK;
    }
    return err_set(reterr, err == PYR_OK ? PYR_ERR_INVALID : err,
                   "log '%s': the leader's snapshot for offset %" PRId64
                   " is damaged or is inconsistent with that offset",
                   replica->partition->name, head->position.end);
}

/* Save the @snapshot that @info describes, and empty the log. */
static enum pyr_err reset_to_empty(struct replica *replica,
                                   const struct consensus_install_snapshot *head,
                                   struct bytes snapshot,
                                   const struct snapshot_info *info,
                                   struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;

    /* Discard the old state first, so that no snapshot of it is saved while the leader's snapshot
     * is being written. */
    replica_snapshot_await(replica, info->position);
    enum pyr_err err = replica_snapshot_write(replica, snapshot, reterr);
    if (err == PYR_ERR_IO) { /* The node must restart, as after any failed disk write. */
        shard_fail(partition->shard, reterr);
    }
    TRY(err);
    const struct partition_reset_point where = {.offset = head->position.end,
                                                .epoch = head->position.epoch,
                                                .digest = head->digest,
                                                .internal_count = head->internal_count,
                                                .clock_ms = info->clock_ms};
    return partition_reset(partition, &where, reterr);
}

/* Return PYR_OK if the log can be reset now. @has_segments is true if the log will be reset to
 * segments copied from peers, rather than emptied. */
static enum pyr_err reset_check(struct replica *replica,
                                bool has_segments,
                                struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;

    replica_unreserve(replica);
    TRY(partition_reset_check(partition, reterr));
    /* PAR-8: segments copied from peers do not go through the WAL, so the replica's current epoch
     * must be durable in the WAL before they are used. */
    bool awaits_epoch = has_segments && partition->epoch_durable < partition->epoch;
    if (!replica_snapshot_is_idle(replica) || install_is_committing(replica) || awaits_epoch) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': cannot install a snapshot until pending writes finish; retry",
                       partition->name);
    }
    return PYR_OK;
}

enum pyr_err install_snapshot_apply(struct replica *replica,
                                    const struct consensus_install_snapshot *head,
                                    struct bytes payload,
                                    struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    struct snapshot_info info = {0};
    struct segment_manifest manifest;
    /* A reset must not discard needed records (RPL-10), so the log must restart past its commit
     * offset. The exception is a retry, when the log may already have switched to the copied
     * segments. */
    ASSERT(head->position.end > partition->offset_committed || install_is_committing(replica));

    bool has_segments = manifest_take(&payload, &manifest);
    enum pyr_err err = partition_state_inspect(payload, &partition->id, &info);
    ASSERT(err == PYR_OK); /* MEM-3 */
    uint64_t records = 0;
    if (!has_segments || !install_is_committing(replica)) {
        TRY(reset_check(replica, has_segments, reterr));
        if (info.has_members) {
            TRY(config_reserve(replica, &info.members, reterr));
        }
        TRY(quarantine_tail(replica, partition->offset_committed, &records, reterr));
        if (has_segments && install_commit(replica, payload)) {
            replica_snapshot_await(replica, info.position);
            replica->counts.records_quarantined += records;
            records = 0;
        }
    }
    if (has_segments) {
        TRY(install_apply(replica, reterr));
    } else {
        TRY(reset_to_empty(replica, head, payload, &info, reterr));
    }
    replica->counts.records_quarantined += records;
    replica->quarantined_end = 0;
    ASSERT(replica->membership.is_known);
    ASSERT(info.position.end >= partition->offset_end);
    config_history_reset(&replica->membership, info.has_members ? &info.members : nullptr,
                         info.position.end);
    return PYR_OK;
}
