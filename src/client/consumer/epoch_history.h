/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Remembers the leader epochs that a consumer has read, to detect log truncation (like Kafka's
 * KIP-320).
 *
 *      consumer   |epoch 3 ......|epoch 5 ....|150     fetches offset 150 with last epoch 5
 *      log        |epoch 3 ..|epoch 6 ............|    after a forced election (`cluster elect`)
 *                            80                        replies: epoch 3 ends at offset 80
 *
 * Offsets alone cannot reveal this, because the log has grown past 150 again. The consumer rewinds
 * to 80 and reports a gap. As between replicas (replication/epoch_cache.h), each round trip
 * eliminates at least one epoch, and one is usually enough. Only the newest epochs are kept, so
 * truncation of older reads is not detected. Not thread-safe.
 */
#pragma once

#include <stdint.h>

enum { EPOCH_HISTORY_ROWS = 8 };

/* The most recent leader epochs that a consumer has read. A zeroed struct is an empty history. */
struct epoch_history {
    struct {
        int32_t epoch;
        int64_t offset; /* Offset of the first batch read in this epoch. */
    } rows[EPOCH_HISTORY_ROWS];

    uint32_t count;
};

/** Record that a batch of @epoch was read at @offset, and drop any later entries. */
void epoch_history_record(struct epoch_history *epoch_history, int32_t epoch, int64_t offset);

/** Return the epoch of the record before @offset, or 0 if unknown. */
int32_t epoch_history_epoch_before(const struct epoch_history *epoch_history, int64_t offset);

/** Handle the leader's report that its log diverges from what the consumer has read. @epoch is the
 * newest epoch in the leader's log that is not above the consumer's last epoch, and @end is where
 * it ends. Forget the diverging epochs, and return the offset to resume reading from, which is at
 * most @offset. */
int64_t epoch_history_truncate(struct epoch_history *epoch_history,
                               int64_t offset,
                               int32_t epoch,
                               int64_t end);
