/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appends on the leader, and their commit status.
 *
 * An append goes to the local WAL and, at the end of the event loop iteration, to the followers. It
 * is committed once W replicas have it on stable storage. No per-append state is kept: a proposal
 * is an epoch and an offset range, which the epoch table can check at any time.
 *
 *      epoch at its end    commit offset       status
 *      the same            at or past its end  committed
 *      the same            below its end       open, or acknowledged if W replicas hold it
 *      other or none       past its offset     lost: other data was committed there
 *      other or none       below               open: truncated here, but a later leader may have it
 *
 * The status of a proposal before the start of the table, as after a log reset
 * (install_snapshot.c), is unknown.
 */
#include <inttypes.h>

#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "quorum/commit.h"
#include "record/control.h"

enum pyr_err propose_check(const struct member *member, struct pyr_error *reterr)
{
    ASSERT(member->partition);

    enum pyr_err err = member_health(member, reterr);
    if (err != PYR_OK) {
        return err;
    }
    uint32_t awaited = replica_awaited(&member->replica);
    if (awaited != 0) {
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s' is not led by this node: after a crash it waits for node %" PRId32
                       " to report which unsynced writes were acknowledged",
                       member->partition->name,
                       member->replica.set.members[__builtin_ctz(awaited)].node.value);
    }
    if (member->is_stopping || !replica_takes_proposals(&member->replica)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "log '%s' is not led by this node",
                       member->partition->name);
    }
    /* A leader that has started its epoch has no deferred effects. */
    ASSERT(!member_waits(member));
    return PYR_OK;
}

enum pyr_err member_reserve(struct member *member,
                            size_t bytes,
                            struct bytes_mut *ret_room,
                            struct pyr_error *reterr)
{
    ASSERT(!member->has_reserved);
    ASSERT(bytes > 0);

    /* Leave enough space for the control batch that replaces a rejected append. */
    size_t least = CONTROL_BATCH_BYTES_MAX;
    enum pyr_err err = propose_check(member, reterr);
    if (err == PYR_OK) {
        err = partition_reserve(member->partition, bytes > least ? bytes : least, ret_room, reterr);
    }
    member->has_reserved = err == PYR_OK;
    return err;
}

void member_unreserve(struct member *member)
{
    ASSERT(member->partition);

    if (member->has_reserved) {
        partition_unreserve(member->partition);
        member->has_reserved = false;
    }
}

enum pyr_err propose_reserved(struct member *member, struct pyr_error *reterr)
{
    ASSERT(member->partition);

    enum pyr_err err = propose_check(member, reterr);
    if (err == PYR_OK && !member->has_reserved) { /* Leadership was lost and regained meanwhile. */
        err = err_set(reterr, PYR_ERR_NOT_LEADER,
                      "log '%s': leadership changed while the batch was being built",
                      member->partition->name);
    }
    if (err != PYR_OK) {
        member_unreserve(member);
    }
    ASSERT(err != PYR_OK || member->has_reserved);
    return err;
}

enum pyr_err member_append(struct member *member,
                           size_t bytes,
                           uint64_t since_ns,
                           struct member_proposal *ret_proposal,
                           struct pyr_error *reterr)
{
    ASSERT(bytes > 0);

    enum pyr_err err = propose_reserved(member, reterr);
    if (err != PYR_OK) {
        return err;
    }
    int64_t offset = 0;
    err = partition_append(member->partition, bytes, since_ns, &offset, reterr);
    if (err != PYR_OK) {
        return err;
    }
    member->has_reserved = false;
    *ret_proposal = (struct member_proposal){.epoch = member->partition->epoch,
                                             .offset = offset,
                                             .offset_end = member->partition->offset_end};
    member_note(member); /* It is sent with the other appends of this loop iteration. */
    return PYR_OK;
}

enum pyr_err propose_control(struct member *member,
                             const struct control *control,
                             struct member_proposal *ret_proposal,
                             struct pyr_error *reterr)
{
    struct partition *partition = member->partition;
    struct cache_chunk *chunk = partition->cached.last;
    ASSERT(cache_is_reserved(&partition->cached));
    ASSERT(chunk->bytes_max - chunk->bytes_used >= CONTROL_BATCH_BYTES_MAX);

    uint8_t held[CONTROL_BATCH_BYTES_MAX];
    uint8_t *room = chunk->data + chunk->bytes_used;
    memcpy(held, room, sizeof held);
    size_t bytes =
        control_build((struct bytes_mut){room, sizeof held}, control, clock_now_ms(partition))
            .count;
    enum pyr_err err = member_append(member, bytes, 0, ret_proposal, reterr);
    if (err != PYR_OK && member->has_reserved) {
        memcpy(room, held, sizeof held);
    }
    return err;
}

/* Return whether @proposal is in the log. The core may not know yet about the appends of this loop
 * iteration. */
static bool is_there(const struct member *member, const struct member_proposal *proposal)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);
    ASSERT(proposal->offset < proposal->offset_end);

    if (replica->role == REPLICA_LEADER && proposal->epoch == replica->promise) {
        return proposal->offset_end <= member->partition->offset_end;
    }
    return proposal->offset_end <= replica->epochs.offset_end &&
           epochs_before(&replica->epochs, proposal->offset_end) == proposal->epoch;
}

int64_t propose_acknowledged_end(const struct member *member)
{
    const struct replica *replica = &member->replica;
    int64_t committed = member->partition->offset_committed;

    if (replica->role != REPLICA_LEADER) {
        return committed;
    }
    int64_t end = replica_held_end(replica);
    if (quorum_set_may_lose(&replica->set)) {
        int64_t durable = quorum_durable_end(&replica->set, replica->matches);
        end = durable > end ? durable : end;
    }
    return end > committed ? end : committed;
}

enum member_fate member_fate(const struct member *member, const struct member_proposal *proposal)
{
    const struct epoch_table *epochs = &member->replica.epochs;
    int64_t committed = member->partition->offset_committed;
    ASSERT(committed <= member->partition->offset_end);

    /* An older epoch's batch can never follow a committed batch of a newer epoch. */
    bool is_overtaken =
        committed > proposal->offset || epochs_before(epochs, committed) > proposal->epoch;
    if (!is_there(member, proposal)) {
        bool is_gone = epochs->count > 0 && proposal->offset_end <= epochs->rows[0].offset_start;
        enum member_fate over = is_gone ? MEMBER_FATE_UNKNOWN : MEMBER_FATE_LOST;
        return is_overtaken ? over : MEMBER_FATE_OPEN;
    }
    if (committed >= proposal->offset_end) {
        return MEMBER_FATE_COMMITTED;
    }
    bool is_own = proposal->epoch == member->replica.promise;
    return is_own && propose_acknowledged_end(member) >= proposal->offset_end
               ? MEMBER_FATE_ACKNOWLEDGED
               : MEMBER_FATE_OPEN;
}

enum pyr_err member_receipt(const struct member *member,
                            const struct member_proposal *proposal,
                            struct member_receipt *ret_receipt,
                            struct pyr_error *reterr)
{
    const struct replica *replica = &member->replica;
    ASSERT(member->partition);
    ASSERT(proposal->offset < proposal->offset_end);

    if (replica->role != REPLICA_LEADER || member->failure.code != PYR_OK) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "log '%s': only the leader can issue a receipt",
                       member->partition->name);
    }
    if (!is_there(member, proposal)) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "log '%s': the batch appended at offset %" PRId64 " is no longer in the log",
                       member->partition->name, proposal->offset);
    }
    struct member_receipt receipt = {.epoch = proposal->epoch, .offset = proposal->offset};
    for (int32_t number = 0; number < replica->set.member_count; number++) {
        receipt.copies += replica_holds(replica, number) >= proposal->offset_end;
        receipt.copies_durable += replica->matches[number] >= proposal->offset_end;
    }
    *ret_receipt = receipt;
    return PYR_OK;
}
