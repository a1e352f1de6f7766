/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/tier.h"

#include "partition/log/internal.h"
#include "partition/replica/internal.h"

const struct tier_mark *replica_tier_mark(const struct replica *replica)
{
    if (!replica->state.is_known) {
        return nullptr;
    }
    return MUTANT(tier_mark_not_committed) ? partition_state_newest_mark(&replica->state)
                                           : &replica->state.tier.committed;
}

bool replica_tier_is_settled(const struct replica *replica)
{
    return replica_can_propose(replica) && replica->state.is_known &&
           replica->state.tier.pending_end == 0;
}

static enum pyr_err check_settled(const struct replica *replica, struct pyr_error *reterr)
{
    TRY(propose_check(replica, reterr));
    return replica_tier_is_settled(replica)
               ? PYR_OK
               : err_set(reterr, PYR_ERR_BUSY, "log '%s': the leader is not ready; retry",
                         replica->partition->name);
}

enum pyr_err replica_tier_propose(struct replica *replica,
                                  const struct tier_mark *mark,
                                  struct replica_proposal *ret_proposal,
                                  struct pyr_error *reterr)
{
    const struct control control = {.type = CONTROL_TIER, .as.tier = *mark};
    TRY(check_settled(replica, reterr));
    TRY(propose_new_control(replica, &control, ret_proposal, reterr));
    clock_note_idle(replica->partition, ret_proposal->offset);
    return PYR_OK;
}

enum pyr_err replica_tier_note_eviction(struct replica *replica,
                                        struct record_offset start,
                                        struct pyr_error *reterr)
{
    struct tier_mark mark = *partition_state_newest_mark(&replica->state);
    if (tier_mode_of(mark.phase) != TIER_ON || start.value <= mark.start) {
        return PYR_OK;
    }
    int64_t before_ms = mark.evicted_ms;
    int64_t bound_ms = segment_log_timestamp_before(replica->partition->segments, start);
    mark.evicted_ms = MIN(bound_ms, mark.timestamp_max);
    return mark.evicted_ms > before_ms
               ? replica_tier_propose(replica, &mark, &(struct replica_proposal){0}, reterr)
               : PYR_OK;
}

bool replica_tier_may_publish(struct replica *replica, int64_t offset)
{
    struct partition *partition = replica->partition;

    return !segment_log_is_only_copy(partition->segments) || flush_hasten_sync(partition, offset);
}

struct record_offset replica_local_start(const struct replica *replica)
{
    return record_offset_max(replica->partition->record_start,
                             conditions_record_start(&replica->state.conditions));
}

/* Return the local log start offset, including a deletion that is in the log but not committed
 * yet. */
static int64_t proposed_start(const struct replica *replica)
{
    return MAX(replica->partition->record_start.value,
               replica->state.conditions.record_start.value);
}

bool replica_has_pending_trim(const struct replica *replica)
{
    const struct partition_state *state = &replica->state;

    return proposed_start(replica) > replica_local_start(replica).value ||
           partition_state_newest_mark(state)->start > state->tier.committed.start;
}

enum pyr_err replica_tier_start_phase(struct replica *replica, uint32_t phase)
{
    struct replica_proposal proposal;
    const struct tier_mark *old = &replica->state.tier.committed;
    const struct tier_mark mark = {.phase = phase,
                                   .manifest = old->manifest,
                                   .start = proposed_start(replica),
                                   .end = proposed_start(replica),
                                   .timestamp_max = -1,
                                   .evicted_ms = -1};
    /* The old record of upload progress may have advanced the log start offset. Wait until the
     * local log has deleted the records below that offset. Otherwise replacing the old record would
     * make them readable again. */
    return replica->partition->record_start.value < old->start
               ? PYR_ERR_BUSY
               : replica_tier_propose(replica, &mark, &proposal, nullptr);
}

enum pyr_err replica_trim(struct replica *replica,
                          struct record_offset offset,
                          struct replica_proposal *ret_proposal,
                          struct pyr_error *reterr)
{
    const struct partition *partition = replica->partition;
    struct tier_mark mark = *partition_state_newest_mark(&replica->state);
    if (tier_mode_of(mark.phase) != TIER_NEVER_ON || partition->options.is_tiered) {
        TRY(check_settled(replica, reterr));
    }
    if (tier_mode_of(mark.phase) != TIER_ON ||
        offset.value > partition_record_bounds(partition).committed.value) {
        /* This call also rejects an offset that is out of range. */
        return replica_delete_records(replica, offset, ret_proposal, reterr);
    }
    if (offset.value <= mark.start) {
        *ret_proposal = (struct replica_proposal){0};
        return PYR_OK;
    }
    mark.start = offset.value;
    return replica_tier_propose(replica, &mark, ret_proposal, reterr);
}

int64_t replica_deletion_limit(const struct replica *replica)
{
    const struct partition *partition = replica->partition;
    const struct tier_mark *mark = replica_tier_mark(replica);
    if (!mark || mark->phase != partition_state_newest_mark(&replica->state)->phase) {
        return 0;
    }
    /* Delete only uploaded data if the log is tiered according to either the topic's setting or the
     * log's own record of its uploads (@mark). When tiering is turned on, either change may reach
     * this replica first. */
    if (tier_mode_of(mark->phase) != TIER_ON) {
        return partition->options.is_tiered ? 0 : partition->offset_committed;
    }
    const struct record_offset next = {tier_mark_next(mark)};
    bool has_backlog = next.value < partition_record_bounds(partition).committed.value;
    if (has_backlog && !MUTANT(tier_deletes_unuploaded)) {
        return partition_raw_floor(partition, next); /* TIR-1 */
    }
    return partition->offset_committed;
}

enum pyr_err replica_tier_delete_local(struct replica *replica, bool is_space_low)
{
    const struct partition *partition = replica->partition;
    const struct tier_mark *mark = &replica->state.tier.committed;
    struct record_offset start = {mark->start};
    struct replica_proposal proposal;

    if (is_space_low && tier_mode_of(mark->phase) == TIER_ON) {
        int64_t limit = replica_deletion_limit(replica);
        /* Delete only whole segments, unless everything is uploaded and the active segment is large
         * enough to roll. Deleting up to the commit offset then rolls it; see log_start.c. */
        if (limit < partition->offset_committed ||
            segment_log_end(partition->segments).bytes < ROLL_BYTES_MIN) {
            limit = segment_log_segment_of(partition->segments, limit);
        }
        start = record_offset_max(start, partition_record_offset(partition, limit));
    }
    return start.value > proposed_start(replica)
               ? replica_delete_records(replica, start, &proposal, nullptr)
               : PYR_OK;
}

struct record_offset replica_uploaded_end(const struct replica *replica)
{
    const struct tier_mark *mark = replica_tier_mark(replica);
    bool is_on = mark && tier_mode_of(mark->phase) == TIER_ON &&
                 mark->phase == partition_state_newest_mark(&replica->state)->phase;

    return (struct record_offset){is_on ? tier_mark_next(mark) : 0};
}

void replica_tier_evict(struct replica *replica, struct record_offset start)
{
    ASSERT(start.value <= replica_uploaded_end(replica).value); /* TIR-1 */

    if (replica_tier_is_settled(replica) && start.value > proposed_start(replica)) {
        IGNORE_ERROR(replica_delete_records(replica, start, &(struct replica_proposal){0}, nullptr),
                     "the next round of uploads tries again");
    }
}

struct log_suffix replica_suffix(const struct replica *replica, int64_t offset)
{
    struct partition *partition = replica->partition;
    struct log_suffix suffix =
        segment_log_suffix(partition->segments, (struct record_offset){offset});
    const struct segment_end written = segment_log_end(partition->segments);
    int64_t first = MIN(written.offset - written.internal_count, offset);
    int64_t end = partition->offset_end - partition->cached.internal_count;

    if (offset < end) {
        suffix.bytes += (uint64_t)((double)(end - offset) / (double)(end - first) *
                                   (double)partition->cached.bytes_unwritten);
    }
    if (suffix.clock_ms <= 0) {
        suffix.clock_ms = partition_now_ms(partition);
    }
    return suffix;
}
