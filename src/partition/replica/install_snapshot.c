/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/replica/install_snapshot - a follower that lacks what its leader has no more begins anew.
 *
 *      leader     |floor 4711 ........ committed 9000 .. end|
 *      follower   |0 .. 800|
 *                            HEAD: place 4711, its digest; the fold as of 9000
 *      follower            4711|                     emptied, and sent the rest like any other
 *                                        9000        from here on it knows what the log says
 *
 * What the log says of producers, its token, its members and its start cannot be folded from what
 * is left. So it comes along, as of the leader's commit point, and waits on the disk until the log
 * has got there: before that this replica cannot lead, since it lacks what is committed, and nobody
 * asks it (decisions/0010). But by its members it goes at once: by older ones, whom others have
 * struck off, it might be elected.
 *
 *     1. the snapshot replaces the file `fold`     a crash here: the log as before, which waits for
 *                                                  that place if it cannot be folded from 0
 *     2. the journal's entry                       this is the moment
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
    if (data) { /* Else it will be asked again, and not have the place. */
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
                   "log '%s': what it says up to offset %" PRId64
                   " came damaged, or is of something else",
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
        err = err_set(reterr, PYR_ERR_BUSY, "log '%s': its fold is being saved", partition->name);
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
