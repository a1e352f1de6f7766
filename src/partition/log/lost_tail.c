/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a replica start without the end of its log, while remembering how long that log was.
 *
 * In the rare case that recovery cannot replace a missing segment, it cuts the log off there, and
 * moves all later segments to the quarantine/ directory.
 *
 * The replica may have acknowledged the lost records, so they
 * may be committed. Until it has caught up to its old log end, it therefore does not campaign,
 * votes only for candidates whose log reaches that end, and reports that end when asked where its
 * log ends (replication/rollback_check.c). It need not rejoin as a new member, because it knows how
 * much it lost and still knows the highest epoch in which it has voted or followed a leader.
 *
 * Startup computes the old log end by applying the WAL's appends and truncations to the log end in
 * the checkpoint. The result must be checkpointed before the replica takes part in replication
 * (config_open). Otherwise, replication would add WAL entries for the shortened log, and a second
 * restart would apply them to the old log end and get a wrong result.
 *
 * A replica that has lost WAL entries does not know its old log end. It stores a bound on the
 * offset instead, until it has caught up with its peers (recovery/holes.h).
 */
#include "partition/log/internal.h"
#include "replication/epoch_cache.h"

enum { ROWS = 16 };

/* Special values of partition->previous_log_end.epoch. Both mean that the log has lost WAL entries,
 * so that only an upper bound on its former end offset is known. The second also means that this
 * bound includes a safety margin. */
enum { UNKNOWN_EPOCH = INT32_MAX - 1, UNKNOWN_EPOCH_WITH_MARGIN = INT32_MAX };

/* The leader epoch history of the complete log, including the last segments that recovery had to
 * drop. WAL replay keeps it up to date. */
struct lost_tail {
    struct epoch_table epochs;
    struct epoch_row rows[ROWS];
};

bool lost_tail_start(struct partition *partition, const struct log_state *state)
{
    ASSERT(!partition->lost_tail);
    ASSERT(state->offset_end > 0);

    struct lost_tail *lost_tail =
        io_alloc(partition->shard->io, sizeof *lost_tail, _Alignof(struct lost_tail));
    if (!lost_tail) {
        return false;
    }
    lost_tail->epochs = (struct epoch_table){.rows = lost_tail->rows, .count_max = ROWS};
    struct quorum_position previous_end = {state->epoch_last, state->offset_end};
    previous_end = quorum_position_max(state->previous_log_end, previous_end);
    epochs_append(&lost_tail->epochs, previous_end.epoch, previous_end.end);
    partition->lost_tail = lost_tail;
    return true;
}

void lost_tail_on_append(struct partition *partition,
                         int32_t epoch,
                         int64_t offset,
                         int64_t offset_end)
{
    struct epoch_table *epochs = &partition->lost_tail->epochs;
    ASSERT(epochs->count > 0);
    ASSERT(offset < offset_end);

    int32_t last = epochs_last(epochs)->epoch;
    if (offset != epochs->offset_end || epoch < last) {
        return; /* Ignore a batch that does not continue the log as replayed so far. */
    }
    /* If there is no space for another epoch, merge the two oldest epochs into one offset range,
     * labeled with the newer epoch. */
    if (epoch > last && !epochs_has_space(epochs)) {
        epochs->rows[0].epoch = epochs->rows[1].epoch;
        memmove(&epochs->rows[1], &epochs->rows[2], (ROWS - 2) * sizeof epochs->rows[0]);
        epochs->count--;
    }
    epochs_append(epochs, epoch, offset_end);
}

void lost_tail_on_truncate(struct partition *partition, int64_t offset)
{
    ASSERT(partition->is_replicated);
    ASSERT(offset >= 0);

    /* After replay, a truncation comes from an elected leader. That leader has all committed data,
     * so this replica no longer needs to reach its old log end. */
    if (!partition->lost_tail) {
        lost_tail_forget(partition);
    } else if (offset > 0 && offset < partition->lost_tail->epochs.offset_end) {
        epochs_truncate(&partition->lost_tail->epochs, offset);
    }
}

void lost_tail_on_reset(struct partition *partition, struct quorum_position position)
{
    ASSERT(partition->offset_end == position.end);

    if (partition->lost_tail) {
        epochs_reset(&partition->lost_tail->epochs, position);
    }
}

void lost_tail_set_unknown(struct partition *partition, struct consensus_lost_end lost_end)
{
    if (partition->previous_log_end.end > lost_end.offset) {
        lost_end = lost_tail_bound(partition);
    }
    partition->previous_log_end = (struct quorum_position){
        lost_end.is_margin ? UNKNOWN_EPOCH_WITH_MARGIN : UNKNOWN_EPOCH, lost_end.offset};
}

bool lost_tail_is_unknown(const struct partition *partition)
{
    return partition->previous_log_end.epoch >= UNKNOWN_EPOCH;
}

struct consensus_lost_end lost_tail_bound(const struct partition *partition)
{
    const struct quorum_position end = partition->previous_log_end;

    return (struct consensus_lost_end){.offset = end.end,
                                       .is_margin = end.epoch == UNKNOWN_EPOCH_WITH_MARGIN};
}

void lost_tail_forget(struct partition *partition)
{
    partition->previous_log_end = (struct quorum_position){0};
}

void lost_tail_free(struct partition *partition)
{
    io_free(partition->shard->io, partition->lost_tail);
    partition->lost_tail = NULL;
}

void lost_tail_finish(struct partition *partition)
{
    if (!partition->lost_tail) {
        return;
    }
    struct quorum_position current_end = {partition->epoch_last, partition->offset_end};
    partition->previous_log_end = epochs_position(&partition->lost_tail->epochs);
    lost_tail_free(partition);
    if (quorum_position_compare(partition->previous_log_end, current_end) <= 0) {
        /* WAL replay restored everything that was dropped as damaged. */
        lost_tail_forget(partition);
    }
    partition->checkpoint.is_previous_end_unsaved = true;
    shard_checkpoint_request(partition->shard);
}
