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

void head_send(struct member *member, int32_t number, const struct replica_message *message)
{
    const struct partition *partition = member->partition;
    struct replica_message head = *message;
    int64_t place = head.as.head.place.end;
    ASSERT(head.kind == REPLICA_HEAD);
    ASSERT(place <= partition->offset_start);

    struct segment_end base = segment_log_base(partition->segments, place);
    size_t count = 0;
    uint8_t *data = NULL;
    if (member->fold.is_known && base.offset == place) {
        data = fold_encode(&member->fold, &partition->id, &member->replica.epochs, &count);
    }
    if (data) { /* Otherwise the follower's next rejection triggers a retry. */
        head.as.head.digest = base.digest;
        member->counts.heads++;
        member_send(member, number, &head, (struct bytes){data, count});
        io_free(partition->shard->io, data);
    }
}

enum pyr_err head_check(const struct member *member,
                        const struct member_letter *letter,
                        struct pyr_error *reterr)
{
    const struct replica_head *head = &letter->message.as.head;
    struct fold_place place = {0};
    ASSERT(letter->message.kind == REPLICA_HEAD);
    ASSERT(member->partition);

    enum pyr_err err = fold_inspect(letter->batches, &member->partition->id, &place);
    if (err == PYR_OK && place.position.end >= head->place.end) {
        return PYR_OK;
    }
    return err_set(reterr, err == PYR_OK ? PYR_ERR_INVALID : err,
                   "log '%s': the leader's snapshot for offset %" PRId64
                   " is damaged or does not match",
                   member->partition->name, head->place.end);
}

enum pyr_err head_take(struct member *member,
                       const struct replica_head *head,
                       struct bytes payload,
                       struct pyr_error *reterr)
{
    struct partition *partition = member->partition;
    struct fold_place place = {0};
    ASSERT(head->place.end > partition->offset_committed); /* RPL-10 */
    ASSERT(payload.count > 0);

    member_unreserve(member);
    enum pyr_err err = partition_restart_check(partition, reterr);
    if (err == PYR_OK && !member_fold_is_quiet(member)) {
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s': a snapshot is being saved; retry",
                      partition->name);
    }
    if (err == PYR_OK) {
        err = fold_inspect(payload, &partition->id, &place);
        ASSERT(err == PYR_OK); /* MEM-3 */
        err = config_restart_check(member, &place, reterr);
    }
    uint64_t records = 0;
    if (err == PYR_OK) {
        err = aside_keep(member, partition->offset_committed, &records, reterr);
    }
    if (err == PYR_OK) {
        char folder[PATH_BYTES_MAX];
        folder_path(partition->shard->folder, partition->name, folder);
        err = segment_file_replace(partition->shard->io, folder, FOLD_FILE_NAME, payload, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    member_fold_await(member, place.position);
    const struct partition_head where = {.offset = head->place.end,
                                         .epoch = head->place.epoch,
                                         .digest = head->digest,
                                         .clock_ms = place.clock_ms};
    err = partition_restart(partition, &where, reterr);
    if (err == PYR_OK) {
        member->counts.set_aside += records;
        config_restart(member, &place);
    }
    return err;
}
