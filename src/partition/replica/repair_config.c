/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/replica/repair_config - a replica that cannot read who the members of its log are.
 *
 *      log        |0 ...x... 257|              members stand in x, which is damaged
 *      others             |4711 ........ committed 9000 .. end|
 *
 *      MEND       x: what stood there?  --> one after the other, and who sends batches
 *                 somebody has it       <-- batches: mended (repair.c), and folded anew
 *                 it is gone everywhere <-- the fold as of 9000, which is what x and all behind it
 *                                           came to
 *
 * It takes no part before it knows them: by members that others have struck off it might be
 * elected. What came to be committed is the same at everybody, so one replica is enough to say it,
 * whoever that is and whoever leads. It is taken only if it reaches past the damage; then the
 * members in it are as new as any that this log has and cannot read, or newer (BLD-1).
 *
 * So it is where the log is whole, but has lost its begin, and the snapshot that stands for that is
 * damaged: x is then all that lies before the log's start.
 *
 * Nothing is emptied here. Others may have counted on the end of this log, though its begin is
 * worth nothing: so it stays as it was, promise and end, and the replica asks what it had told
 * them, votes and is sent batches like any that was away. Whether its log has to begin anew is for
 * its leader to say, by the rule for all (RPL-10).
 *
 * Invariants:
 *   BLD-1  Who cannot read a part of its log goes by no members older than that part
 *
 * Threads: the shard's owner. Taking a fold blocks for a write.
 */
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "quorum/commit.h"
#include "segment/writer.h"

bool blind_tell(struct member *member, const struct member_letter *letter)
{
    struct partition *partition = member->partition;
    const struct replica_mend *wanted = &letter->message.as.mend;
    ASSERT(letter->message.kind == REPLICA_MEND);
    ASSERT(wanted->offset >= 0);

    bool is_gone = wanted->offset_end == wanted->offset || /* Nothing would be of use there. */
                   wanted->offset < member->replica.floor.end;
    bool is_asked = letter->message.config_end == QUORUM_END_UNKNOWN && is_gone;
    if (!is_asked || !member->fold.is_known || MUTANT(blind_for_ever)) {
        return false;
    }
    size_t count = 0;
    uint8_t *data = fold_encode(&member->fold, &partition->id, &member->replica.epochs, &count);
    if (data) {
        struct replica_message message = letter->message;
        message.kind = REPLICA_MEND_ANSWER;
        message.promise = member->replica.promise_durable;
        message.config_end = member->replica.config_end;
        message.as.mend.offset_end = wanted->offset;
        member_send_to(member, &letter->envelope.from, &message, (struct bytes){data, count});
        io_free(partition->shard->io, data);
    }
    return true;
}

bool blind_learn(struct member *member, struct bytes payload)
{
    struct partition *partition = member->partition;
    struct fold_place place = {0};
    ASSERT(member->damage >= 0);
    ASSERT(member_fold_is_quiet(member));

    bool is_past = fold_inspect(payload, &partition->id, &place) == PYR_OK &&
                   place.position.end > member->damage; /* BLD-1 */
    if (!member->is_blind || !is_past) {
        return false;
    }
    char folder[PATH_BYTES_MAX];
    folder_path(partition->shard->folder, partition->name, folder);
    enum pyr_err err =
        segment_file_replace(partition->shard->io, folder, FOLD_FILE_NAME, payload, NULL);
    member->fold_retry_ns = 0;
    member->counts.blind_told += err == PYR_OK;
    return err == PYR_OK;
}
