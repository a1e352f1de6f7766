/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/epoch_history - of which epochs a reader has read, so that it finds where a log has parted from
 * it.
 *
 *      read       |3.1 ........|5.2 ......|150      it asks on from 150, "behind a batch of 5.2"
 *      the log    |3.1 ....|6.3 ..............|     its disks were given up (`cluster elect`)
 *                          80                       "my last epoch up to 5.2 is 3.1, until 80"
 *
 * Offsets alone cannot tell: the log has grown past 150 again. The reader goes back to 80, and says
 * so. As between replicas (replication/epoch_cache.h) each such answer leaves an epoch behind, so that
 * mostly one is enough. Only the newest epochs are kept; nothing is known of what was read before
 * them, or by another reader.
 *
 * Threads: one owner.   Memory: none.
 */
#ifndef CONSUMER_EPOCH_HISTORY_H
#define CONSUMER_EPOCH_HISTORY_H

#include <stdint.h>

enum { TRAIL_ROWS = 8 };

/* Zeroed: nothing was read. */
struct trail {
    struct {
        int32_t epoch;
        int64_t offset; /* Of the first batch that was read of it. */
    } rows[TRAIL_ROWS];

    uint32_t count;
};

/** Note that a batch of @epoch was read at @offset, and nothing behind it. */
void trail_note(struct trail *trail, int32_t epoch, int64_t offset);

/** Return the epoch of what was read just before @offset; 0: not known. */
int32_t trail_epoch(const struct trail *trail, int64_t offset);

/** Forget what a log cannot have whose newest epoch up to trail_epoch(@offset) is @epoch, until
 * @end. Return where to read on, which is at most @offset. */
int64_t trail_part(struct trail *trail, int64_t offset, int32_t epoch, int64_t end);

#endif /* CONSUMER_EPOCH_HISTORY_H */
