/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hash chain that verifies each batch against its predecessor, shared by writes, reads and
 * recovery.
 *
 * Kafka's CRC does not cover a batch's first 21 bytes: offset, length and epoch. The chain protects
 * them. Each batch must continue the offsets, must not lower the epoch, and updates a running
 * digest. The digest must match the next stored digest index entry before any of those batches is
 * returned to a reader.
 *
 * Invariants:
 *   SEG-4  Each batch starts at the offset where the previous batch ends; in a compacted segment it
 *          may start later. Its epoch is never lower than the previous batch's.
 */
#ifndef SEGMENT_CHAIN_H
#define SEGMENT_CHAIN_H

#include "segment/segment.h"

/* Summary of a batch header. */
struct segment_batch {
    int64_t offset_base;
    int64_t offset_end;
    uint32_t bytes; /* Including the header. */
    int32_t epoch;
    uint32_t crc;
    uint32_t record_count;
    int64_t timestamp_max;
};

/** Decode the batch header at @header without checking the chain. Returns NULL on success, or the
 * reason why it is not a valid batch of at most @bytes_left bytes. */
const char *segment_batch_peek(const uint8_t *header,
                               int64_t bytes_left,
                               struct segment_batch *ret_batch);

/**
 * Check that the batch at @header continues the chain from @entry, and advance @entry past it.
 *
 * @bytes_left counts from the header to the end of the data. On PYR_ERR_CORRUPT, @entry is
 * unchanged and *@ret_why gives the reason.
 */
MUST_CHECK enum pyr_err segment_chain_step(const struct segment_info *info,
                                           const uint8_t *header,
                                           int64_t bytes_left,
                                           struct digest_entry *entry,
                                           struct segment_batch *ret_batch,
                                           const char **ret_why);

/**
 * Check the first batch in @data like segment_chain_step, and add it to the end of @info.
 *
 * If the .digest file needs a new entry before this batch, @ret_entry receives that entry;
 * otherwise its kind is 0. The caller stores the entry in slot info->entry_count and then calls
 * segment_info_count_entry.
 */
MUST_CHECK enum pyr_err segment_info_add_batch(struct segment_info *info,
                                               struct bytes data,
                                               int64_t clock_ms,
                                               struct digest_entry *ret_entry,
                                               struct segment_batch *ret_batch,
                                               const char **ret_why);

/** Update the entry counts in @info for the .digest entry @entry. Returns whether a matching
 * .timeindex entry must be written too. */
bool segment_info_count_entry(struct segment_info *info, const struct digest_entry *entry);

/** Return the END entry, which closes the .digest file of the segment that @info describes. */
struct digest_entry segment_info_end_entry(const struct segment_info *info);

#endif /* SEGMENT_CHAIN_H */
