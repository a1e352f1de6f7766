/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resets a follower that needs data the leader has already deleted (Raft's InstallSnapshot).
 *
 * The leader sends its first segment offset, the digest there, and a state snapshot as of its
 * commit offset. The follower empties its log, restarts at that first offset, and then replicates
 * normally.
 *
 * The snapshot is needed because the producer state, fencing token, configuration and log start
 * cannot be rebuilt from the remaining log. It stays on disk until the log reaches its offset;
 * until then the replica lacks committed data and cannot lead (decisions/0010). Its configuration
 * applies at once, because removed voters of an older one could elect this replica.
 *
 * The follower first replaces its snapshot file and then writes the WAL entry, which is the commit
 * point. After a crash in between, the old log remains, and waits for the snapshot's offset unless
 * it can be replayed from 0.
 */
#include <inttypes.h>

#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "segment/writer.h"

void install_snapshot_send(struct replica *replica,
                           int32_t number,
                           const struct consensus_message *message)
{
    const struct partition *partition = replica->partition;
    struct consensus_message head = *message;
    int64_t position = head.as.install_snapshot.position.end;
    ASSERT(head.kind == CONSENSUS_INSTALL_SNAPSHOT);
    ASSERT(position <= partition->offset_start);

    struct segment_end base = segment_log_base(partition->segments, position);
    size_t count = 0;
    uint8_t *data = NULL;
    if (replica->state.is_known && base.offset == position) {
        data = partition_state_encode(&replica->state, &partition->id, &replica->consensus.epochs,
                                      &count);
    }
    /* If no snapshot could be built, try again when the follower next rejects an append. */
    if (data) {
        head.as.install_snapshot.digest = base.digest;
        head.as.install_snapshot.internal_count = base.internal_count;
        replica->counts.snapshots_sent++;
        replica_send(replica, number, &head, (struct bytes){data, count});
        io_free(partition->shard->io, data);
    }
}

enum pyr_err install_snapshot_check(const struct replica *replica,
                                    const struct peer_msg *msg,
                                    struct pyr_error *reterr)
{
    const struct consensus_install_snapshot *head = &msg->message.as.install_snapshot;
    struct snapshot_info position = {0};
    ASSERT(msg->message.kind == CONSENSUS_INSTALL_SNAPSHOT);

    enum pyr_err err = partition_state_inspect(msg->batches, &replica->partition->id, &position);
    if (err == PYR_OK && position.position.end >= head->position.end && head->internal_count >= 0 &&
        head->internal_count <= head->position.end) {
        return PYR_OK;
    }
    return err_set(reterr, err == PYR_OK ? PYR_ERR_INVALID : err,
                   "log '%s': the leader's snapshot for offset %" PRId64
                   " is damaged or does not match",
                   replica->partition->name, head->position.end);
}

enum pyr_err install_snapshot_apply(struct replica *replica,
                                    const struct consensus_install_snapshot *head,
                                    struct bytes payload,
                                    struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    struct snapshot_info position = {0};
    ASSERT(head->position.end > partition->offset_committed); /* RPL-10 */
    ASSERT(payload.count > 0);

    replica_unreserve(replica);
    enum pyr_err err = partition_reset_check(partition, reterr);
    if (err == PYR_OK && !replica_snapshot_is_idle(replica)) {
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s': a snapshot is being saved; retry",
                      partition->name);
    }
    if (err == PYR_OK) {
        err = partition_state_inspect(payload, &partition->id, &position);
        ASSERT(err == PYR_OK); /* MEM-3 */
        err = config_reset_check(replica, &position, reterr);
    }
    uint64_t records = 0;
    if (err == PYR_OK) {
        err = quarantine_tail(replica, partition->offset_committed, &records, reterr);
    }
    if (err == PYR_OK) {
        char dir[PATH_BYTES_MAX];
        dir_path(partition->shard->dir, partition->name, dir);
        err = segment_file_replace(partition->shard->io, dir, SNAPSHOT_FILE_NAME, payload, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    replica_snapshot_await(replica, position.position);
    const struct partition_reset_point where = {.offset = head->position.end,
                                                .epoch = head->position.epoch,
                                                .digest = head->digest,
                                                .internal_count = head->internal_count,
                                                .clock_ms = position.clock_ms};
    err = partition_reset(partition, &where, reterr);
    if (err == PYR_OK) {
        replica->counts.records_quarantined += records;
        config_reset(replica, &position);
    }
    return err;
}
