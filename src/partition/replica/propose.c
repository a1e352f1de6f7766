/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appends on the leader, and their commit status.
 *
 * An append goes to the local WAL and, at the end of the event loop iteration, to the followers. It
 * is committed once a write quorum of W replicas has it on stable storage. No per-append state is
 * kept. The caller gets a proposal: the append's epoch and offset range. The leader epoch cache
 * tells at any time whether that range is still in the log.
 *
 * A proposal that is still in the log is committed once the commit offset reaches its end. Until
 * then it is pending, or acknowledged if W replicas hold it. The acknowledged status occurs only if
 * the sync policy accepts copies that are only in memory, or if unclean elections can lose records.
 *
 * A proposal that was truncated from the log stays pending, because a later leader may still have
 * it. It is lost once another batch is committed at its offset, or a batch of a newer epoch is
 * committed.
 *
 * The status is unknown if the leader epoch cache no longer covers the proposal's offsets, for
 * example after the log was replaced by a snapshot (install_snapshot.c).
 */
#include <inttypes.h>

#include "io/expiry_clock.h"
#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "quorum/commit.h"
#include "record/control.h"

enum pyr_err propose_check(const struct replica *replica, struct pyr_error *reterr)
{
    TRY(replica_health(replica, reterr));
    uint32_t awaited = consensus_awaited_voters(&replica->consensus);
    if (awaited != 0) {
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s' is not led by this node: this node crashed, may have lost "
                       "acknowledged writes, and needs node %" PRId32 " to respond first",
                       replica->partition->name,
                       replica->consensus.set.members[__builtin_ctz(awaited)].node.value);
    }
    if (replica->is_stopping || !consensus_accepts_proposals(&replica->consensus)) {
        return err_set(reterr, PYR_ERR_NOT_LEADER, "log '%s' is not led by this node",
                       replica->partition->name);
    }
    /* A leader that accepts appends has no log writes waiting for cache or WAL space. */
    ASSERT(!replica_has_deferred(replica));
    return PYR_OK;
}

enum pyr_err replica_reserve(struct replica *replica,
                             size_t bytes,
                             struct bytes_mut *ret_space,
                             struct pyr_error *reterr)
{
    ASSERT(!replica->has_reserved);
    ASSERT(bytes > 0);

    /* A conditional append that is refused (wrong expected offset or stale fencing token) is
     * replaced by a control batch, so reserve at least enough for one. */
    bytes = MAX(bytes, CONTROL_BATCH_BYTES_MAX);
    TRY(propose_check(replica, reterr));
    if (expiry_clock_delays_appends(replica->partition->shard->io)) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s': the clock of this node has jumped, and the node is waiting for "
                       "the other nodes to confirm the time; retry",
                       replica->partition->name);
    }
    TRY(partition_reserve(replica->partition, bytes, ret_space, reterr));
    replica->has_reserved = true;
    return PYR_OK;
}

void replica_unreserve(struct replica *replica)
{
    if (replica->has_reserved) {
        partition_unreserve(replica->partition);
        replica->has_reserved = false;
    }
}

enum pyr_err propose_reserved(struct replica *replica, struct pyr_error *reterr)
{
    enum pyr_err err = propose_check(replica, reterr);
    /* Leadership was lost and regained after space was reserved for the batch. */
    if (err == PYR_OK && !replica->has_reserved) {
        err = err_set(reterr, PYR_ERR_NOT_LEADER,
                      "log '%s': leadership changed while the batch was being built",
                      replica->partition->name);
    }
    if (err != PYR_OK) {
        replica_unreserve(replica);
    }
    return err;
}

enum pyr_err replica_append(struct replica *replica,
                            size_t bytes,
                            uint64_t since_ns,
                            struct replica_proposal *ret_proposal,
                            struct pyr_error *reterr)
{
    ASSERT(bytes > 0);

    TRY(propose_reserved(replica, reterr));
    int64_t offset = 0;
    TRY(partition_append(replica->partition, bytes, since_ns, &offset, reterr));
    replica->has_reserved = false;
    *ret_proposal = (struct replica_proposal){.epoch = replica->partition->epoch,
                                              .offset = offset,
                                              .offset_end = replica->partition->offset_end};
    /* Send the batch to followers at the end of this event loop iteration, along with any
     * others. */
    replica_schedule(replica);
    return PYR_OK;
}

enum pyr_err propose_control(struct replica *replica,
                             const struct control *control,
                             struct replica_proposal *ret_proposal,
                             struct pyr_error *reterr)
{
    struct partition *partition = replica->partition;
    struct cache_chunk *chunk = partition->cached.last;
    ASSERT(cache_is_reserved(&partition->cached));
    ASSERT(chunk->bytes_max - chunk->bytes_used >= CONTROL_BATCH_BYTES_MAX);

    uint8_t held[CONTROL_BATCH_BYTES_MAX];
    uint8_t *space = chunk->data + chunk->bytes_used;
    memcpy(held, space, sizeof held);
    size_t bytes =
        control_build((struct bytes_mut){space, sizeof held}, control, partition_now_ms(partition))
            .count;
    enum pyr_err err = replica_append(replica, bytes, 0, ret_proposal, reterr);
    if (err != PYR_OK && replica->has_reserved) {
        memcpy(space, held, sizeof held);
    }
    /* Sync soon, because a control batch takes effect only when it commits. */
    partition_cut_interval_short(partition);
    return err;
}

enum pyr_err propose_new_control(struct replica *replica,
                                 const struct control *control,
                                 struct replica_proposal *ret_proposal,
                                 struct pyr_error *reterr)
{
    struct bytes_mut space;
    TRY(replica_reserve(replica, CONTROL_BATCH_BYTES_MAX, &space, reterr));
    enum pyr_err err = propose_control(replica, control, ret_proposal, reterr);
    replica_unreserve(replica);
    return err;
}

/* Return whether @proposal is in the log. The consensus state machine may not know yet about
 * appends made in this event loop iteration. */
static bool is_in_log(const struct replica *replica, const struct replica_proposal *proposal)
{
    const struct consensus *consensus = &replica->consensus;

    if (consensus->role == CONSENSUS_LEADER && proposal->epoch == consensus->promised_epoch) {
        return proposal->offset_end <= replica->partition->offset_end;
    }
    return epochs_contain(&consensus->epochs,
                          (struct quorum_position){proposal->epoch, proposal->offset_end});
}

int64_t propose_acknowledged_end(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    int64_t committed = replica->partition->offset_committed;

    if (consensus->role != CONSENSUS_LEADER) {
        return committed;
    }
    int64_t end = relaxed_ack_quorum_end(consensus);
    if (quorum_set_may_lose(&consensus->set)) {
        int64_t durable = quorum_durable_offset(&consensus->set, consensus->matches);
        end = MAX(durable, end);
    }
    return MAX(end, committed);
}

enum replica_commit_status replica_commit_status(const struct replica *replica,
                                                 const struct replica_proposal *proposal)
{
    const struct epoch_table *epochs = &replica->consensus.epochs;
    int64_t committed = replica->partition->offset_committed;
    ASSERT(committed <= replica->partition->offset_end);

    /* A proposed batch that is missing from the log is lost for good once the commit offset passes
     * its offset or reaches a newer epoch. */
    bool is_overtaken =
        committed > proposal->offset || epochs_before(epochs, committed) > proposal->epoch;
    if (!is_in_log(replica, proposal)) {
        bool is_gone = epochs->count > 0 && proposal->offset_end <= epochs->rows[0].offset_start;
        enum replica_commit_status over = is_gone ? COMMIT_STATUS_UNKNOWN : COMMIT_STATUS_LOST;
        return is_overtaken ? over : COMMIT_STATUS_PENDING;
    }
    if (proposal->offset_end > flush_acknowledgeable_end(replica->partition)) { /* FLU-1 */
        return COMMIT_STATUS_PENDING;
    }
    if (committed >= proposal->offset_end) {
        return COMMIT_STATUS_COMMITTED;
    }
    bool is_own = proposal->epoch == replica->consensus.promised_epoch;
    if (is_own && propose_acknowledged_end(replica) >= proposal->offset_end) {
        return COMMIT_STATUS_ACKNOWLEDGED;
    }
    return COMMIT_STATUS_PENDING;
}

enum pyr_err replica_receipt(const struct replica *replica,
                             const struct replica_proposal *proposal,
                             struct replica_receipt *ret_receipt,
                             struct pyr_error *reterr)
{
    const struct consensus *consensus = &replica->consensus;
    ASSERT(proposal->offset < proposal->offset_end);

    if (consensus->role != CONSENSUS_LEADER || replica->failure.code != PYR_OK) {
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s': cannot confirm the append: this node is no longer the leader",
                       replica->partition->name);
    }
    if (!is_in_log(replica, proposal)) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "log '%s': the batch appended at offset %" PRId64 " is no longer in the log",
                       replica->partition->name, proposal->offset);
    }
    struct replica_receipt receipt = {.epoch = proposal->epoch, .offset = proposal->offset};
    for (int32_t number = 0; number < consensus->set.member_count; number++) {
        if (consensus_voter_buffered_offset(consensus, number) >= proposal->offset_end) {
            receipt.copies++;
        }
        if (consensus->matches[number] >= proposal->offset_end) {
            receipt.replicas_durable++;
        }
    }
    *ret_receipt = receipt;
    return PYR_OK;
}

/* Return how many voters of @half have the log up to @offset_end. @half is the old or the new voter
 * set of a joint configuration, or the only set. If @needs_sync, only synced data counts. */
static int32_t count_copies(const struct consensus *consensus,
                            const struct quorum_half *half,
                            int64_t offset_end,
                            bool needs_sync)
{
    int32_t copies = 0;
    for (int32_t voter = 0; voter < half->voter_count; voter++) {
        int32_t number = half->members[voter];
        int64_t end = needs_sync ? consensus->matches[number]
                                 : consensus_voter_buffered_offset(consensus, number);
        if (end >= offset_end) {
            copies++;
        }
    }
    return copies;
}

bool replica_has_copies(const struct replica *replica, int64_t offset_end, int32_t count)
{
    const struct consensus *consensus = &replica->consensus;
    bool needs_sync = replica->partition->options.policy == PARTITION_POLICY_ALWAYS;
    bool has_copies = consensus->role == CONSENSUS_LEADER;

    for (int32_t index = 0; has_copies && index < consensus->set.half_count; index++) {
        const struct quorum_half *half = &consensus->set.halves[index];
        int32_t copies = count_copies(consensus, half, offset_end, needs_sync);
        has_copies = copies >= count || copies == half->voter_count;
    }
    return has_copies;
}
