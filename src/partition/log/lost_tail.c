/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Remembers how long a replica's log may have been before it lost WAL entries (recovery/holes.h).
 *
 * The replica may have acknowledged the lost records, so they may be committed. It stores a bound
 * on its former end offset in the checkpoint, until it has caught up with its peers
 * (replication/rollback_check.c).
 *
 * A checkpoint of version 0.4.0 can have an exact position instead, because that version dropped
 * the end of a log in which it could not replace a segment.
 */
#include "partition/log/internal.h"

/* Special values of partition->previous_log_end.epoch. Both mean that the log has lost WAL entries,
 * so that only an upper bound on its former end offset is known. The second also means that this
 * bound includes a safety margin. */
enum { UNKNOWN_EPOCH = INT32_MAX - 1, UNKNOWN_EPOCH_WITH_MARGIN = INT32_MAX };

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
