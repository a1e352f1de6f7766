/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Advances the start offset of a replicated log.
 *
 * The leader appends a control batch with the new start offset. Once that is committed, each
 * replica saves a snapshot, rejects reads below the offset, stores the offset in a checkpoint, and
 * deletes segments.
 *
 * An uncommitted control batch could be truncated, so replicas wait for the commit (STR-1). State
 * derived from the deleted batches, such as producer state, cannot be rebuilt from the remaining
 * log, so the snapshot comes first (STR-2).
 *
 * A follower that needs deleted data must discard its log and copy the leader's whole log
 * (install_snapshot.c). To avoid that, the leader first waits for the slowest voter to reach the
 * new start offset. It waits at most START_WAIT_NS, and not at all if disk space is low; otherwise
 * a dead node would block deletion forever, and the other nodes' disks would fill up.
 *
 * Each replica deletes whole segments, whose boundaries differ between replicas. Replication starts
 * at the first offset of the segment that holds the log start (replica_first_position()).
 *
 * Invariants:
 *   STR-1  a replica's start offset always comes from a committed batch of the log
 *   STR-2  a new log start offset is checkpointed only after a saved snapshot of the replica's
 *          state covers the records below it
 */
#include "partition/replica/log_start.h"

#include <inttypes.h>

#include "partition/log/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/tier.h"

/* -- Proposing a new log start, on the leader -- */

bool replica_can_propose(const struct replica *replica)
{
    if (!replica || !replica_accepts_events(replica) || replica->has_reserved) {
        return false;
    }
    const struct consensus *consensus = &replica->consensus;
    return consensus_accepts_proposals(consensus) &&
           replica->partition->offset_committed > consensus->leadership.epoch_start;
}

/* Return the offset that all voters have reached. A voter with unknown progress counts as 0. */
static int64_t slowest_end(const struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;
    int64_t slowest = replica->partition->offset_committed;

    for (int32_t number = 0; number < consensus->set.member_count; number++) {
        slowest = MIN(consensus->matches[number], slowest);
    }
    return MAX(slowest, 0);
}

int64_t replica_start_limit(struct replica *replica, int64_t wanted)
{
    if (!replica_can_propose(replica) || !replica->state.is_known) {
        return 0;
    }
    struct partition *partition = replica->partition;
    bool is_in_progress = replica->state.conditions.start > partition->offset_start;
    int64_t slowest = slowest_end(replica);
    if (is_in_progress || wanted <= slowest) {
        replica->start_waits_ns = 0;
        return is_in_progress ? 0 : wanted;
    }
    uint64_t now_ns = io_now_mono_ns(partition->shard->io);
    uint64_t wait_ns = replica->options.start_wait_ns;
    if (wait_ns == 0) {
        wait_ns = START_WAIT_NS;
    }
    if (replica->start_waits_ns == 0) {
        replica->start_waits_ns = now_ns;
    }
    bool has_timed_out = now_ns - replica->start_waits_ns > wait_ns;
    return has_timed_out || partition->shard->is_space_low ? wanted : slowest;
}

/* Check that @replica can propose @offset as the new log start offset. @offset must not exceed the
 * commit offset, @committed. */
static enum pyr_err start_check(struct replica *replica,
                                int64_t offset,
                                int64_t committed,
                                struct pyr_error *reterr)
{
    const char *name = replica->partition->name;
    TRY(propose_check(replica, reterr));
    if (!replica_can_propose(replica)) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s': the leader is not ready; retry", name);
    }
    if (offset < 0 || offset > committed) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "log '%s': offset %" PRId64 " is past the high watermark %" PRId64, name,
                       offset, committed);
    }
    return PYR_OK;
}

static enum pyr_err start_propose(struct replica *replica,
                                  int64_t offset,
                                  struct record_offset record_offset,
                                  struct replica_proposal *ret_proposal,
                                  struct pyr_error *reterr)
{
    const struct control control = {.type = CONTROL_START,
                                    .as.start = offset,
                                    .record_start = record_offset};
    TRY(replica_tier_note_eviction(replica, record_offset, reterr));
    TRY(propose_new_control(replica, &control, ret_proposal, reterr));
    clock_note_idle(replica->partition, ret_proposal->offset);
    return PYR_OK;
}

enum pyr_err replica_delete_before(struct replica *replica,
                                   int64_t offset,
                                   struct replica_proposal *ret_proposal,
                                   struct pyr_error *reterr)
{
    const struct partition *partition = replica->partition;
    *ret_proposal = (struct replica_proposal){0};
    TRY(start_check(replica, offset, partition->offset_committed, reterr));
    if (offset <= partition->offset_start) {
        return PYR_OK;
    }
    return start_propose(replica, offset, partition_record_offset(partition, offset), ret_proposal,
                         reterr);
}

enum pyr_err replica_check_trim(struct replica *replica,
                                struct record_offset record_offset,
                                struct pyr_error *reterr)
{
    TRY(replica_check_state(replica, reterr)); /* Only the state would apply the trim. */
    return start_check(replica, record_offset.value,
                       partition_record_bounds(replica->partition).committed.value, reterr);
}

enum pyr_err replica_delete_records(struct replica *replica,
                                    struct record_offset record_offset,
                                    struct replica_proposal *ret_proposal,
                                    struct pyr_error *reterr)
{
    const struct partition *partition = replica->partition;
    struct record_bounds bounds = partition_record_bounds(partition);
    *ret_proposal = (struct replica_proposal){0};
    TRY(replica_check_trim(replica, record_offset, reterr));
    if (record_offset.value <= bounds.start.value) {
        return PYR_OK;
    }
    int64_t offset = record_offset.value == bounds.committed.value
                         ? partition->offset_committed
                         : partition_raw_floor(partition, record_offset);
    return start_propose(replica, offset, record_offset, ret_proposal, reterr);
}

enum pyr_err replica_delete_segments(struct replica *replica,
                                     int64_t offset,
                                     struct record_offset record_offset,
                                     int64_t *ret_count,
                                     struct pyr_error *reterr)
{
    const struct partition *partition = replica->partition;
    const struct record_bounds bounds = partition_record_bounds(partition);
    TRY(start_check(replica, offset, replica_deletion_limit(replica), reterr));
    TRY(start_check(replica, record_offset.value, MIN(offset, bounds.committed.value), reterr));
    /* Check that the two forms of the offset agree. Every record is a log entry, so the range up to
     * the commit offset cannot hold more records than entries. */
    if (bounds.committed.value - record_offset.value > partition->offset_committed - offset) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "log '%s': record %" PRId64 " is not at the raw offset %" PRId64,
                       partition->name, record_offset.value, offset);
    }
    if (offset <= MAX(partition->offset_start, replica->state.conditions.start)) {
        *ret_count = 0;
        return PYR_OK;
    }
    struct record_offset before =
        record_offset_max(bounds.start, replica->state.conditions.record_start);
    struct record_offset after = record_offset_max(before, record_offset);
    struct replica_proposal proposal;
    TRY(start_propose(replica, offset, after, &proposal, reterr));
    *ret_count = after.value - before.value;
    return PYR_OK;
}

/* -- Advancing the log start, on every replica -- */

struct segment_extent replica_extent(const struct replica *replica, int64_t oldest_bytes_min)
{
    int64_t start = replica->partition->offset_start;

    if (replica->state.is_known) {
        start = MAX(start, replica->state.conditions.start);
    }
    return segment_log_extent(replica->partition->segments, start, oldest_bytes_min);
}

int64_t replica_extent_age_ms(const struct replica *replica, const struct segment_extent *extent)
{
    int64_t age_ms = replica->partition->clock.newest_ms - extent->since_ms;

    return extent->since_ms > 0 ? MAX(age_ms, 0) : 0;
}

/* Tell the consensus state machine when the first offset on disk advances. That offset can lag
 * behind the log start offset, because old records are deleted a whole segment at a time, and only
 * once the next segment is on disk. */
static void report_first_offset(struct replica *replica)
{
    const struct partition *partition = replica->partition;
    struct consensus *consensus = &replica->consensus;
    ASSERT(partition->offset_start <= partition->offset_committed);
    /* The consensus state machine can have a log start beyond the commit offset only while a reset
     * of the log is waiting for space. */
    ASSERT(replica_has_deferred(replica) ||
           consensus->log_start.end <= partition->offset_committed);

    if (consensus->log_start.end < partition->offset_start && !replica_has_deferred(replica)) {
        struct quorum_position floor = replica_first_position(partition);
        if (floor.end > consensus->log_start.end) {
            consensus_set_log_start(consensus, floor);
        }
    }
}

void replica_follow_start(struct replica *replica, int64_t start)
{
    const struct partition *partition = replica->partition;
    start = MIN(start, partition->offset_written);
    if (start > partition->offset_start) {
        replica->leader_start = start;
        replica_schedule(replica);
    }
}

void replica_start_step(struct replica *replica)
{
    struct partition *partition = replica->partition;
    ASSERT(replica->failure.code == PYR_OK);

    replica->start_retry_ns = UINT64_MAX;
    report_first_offset(replica);
    if (!replica->state.is_known || replica_has_deferred(replica)) {
        return;
    }
    /* If the new log start offset covers the whole active segment, roll the segment now. Otherwise
     * the control batch that sets this offset would be flushed to that segment and prevent its
     * deletion. */
    if (replica->state.conditions.start >= partition->offset_written &&
        segment_log_end(partition->segments).bytes >= ROLL_BYTES_MIN) {
        segment_log_roll_soon(partition->segments);
    }
    int64_t start = conditions_start(&replica->state.conditions); /* STR-1 */
    if (MUTANT(start_not_committed)) {
        start = replica->state.conditions.start;
    }
    struct record_offset record_start = conditions_record_start(&replica->state.conditions);
    if (replica->leader_start > start && replica->leader_start > partition->offset_start &&
        replica->leader_start <= replica->state.conditions.committed) {
        /* Round the leader's log start down to a local segment boundary. Only there is it known
         * which offset clients see, since their offsets do not count internal entries. */
        struct segment_end base = segment_log_base(partition->segments, replica->leader_start);
        if (base.offset > start) {
            start = base.offset;
            record_start = partition_record_offset(partition, start);
        }
    }
    if (start <= partition->offset_start && record_start.value <= partition->record_start.value) {
        return;
    }
    if (!replica_snapshot_covers(replica, start)) { /* STR-2 */
        replica->start_retry_ns = io_now_mono_ns(partition->shard->io) + STATE_RETRY_NS;
        return;
    }
    partition_advance_start(partition, start, record_start);
    checkpoint_request_paced(partition->shard);
    report_first_offset(replica);
    replica_notify_owner(replica);
}
