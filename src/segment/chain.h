/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hash chain that verifies each batch against its predecessor, shared by writes, reads and
 * recovery.
 *
 * Kafka's CRC does not cover a batch's first 21 bytes: offset, length and epoch. The chain protects
 * them. Each batch must continue the offsets, must not lower the epoch, and is added to a running
 * hash, the digest. A segment's sparse index (.digest file) stores the digest at intervals. A batch
 * is returned to a reader only after the recomputed digest has matched the next stored one.
 *
 * Invariants:
 *   SEG-4  Each batch starts at the offset where the previous batch ends; in a compacted segment it
 *          may start later. Its epoch is never lower than the previous batch's.
 */
#pragma once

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

/** Decode the batch header at @header without checking it against the previous batch. Returns NULL
 * on success, or the reason why it is not a valid batch of at most @bytes_left bytes. */
const char *segment_batch_peek(const uint8_t *header,
                               int64_t bytes_left,
                               struct segment_batch *ret_batch);

/** Check the contents of the batch at the start of @data. Returns PYR_ERR_CORRUPT if a reader must
 * not get it. */
enum pyr_err segment_batch_verify(struct bytes data, struct pyr_error *reterr);

/**
 * Check that the batch at @header validly follows the previous batch. @entry holds the offset,
 * epoch and running hash at the end of that previous batch, and is advanced past the new one.
 *
 * @bytes_left counts from the header to the end of the data. On PYR_ERR_CORRUPT, @entry is
 * unchanged and *@ret_why gives the reason.
 */
enum pyr_err segment_chain_step(const struct segment_info *info,
                                const uint8_t *header,
                                int64_t bytes_left,
                                struct digest_entry *entry,
                                struct segment_batch *ret_batch,
                                const char **ret_why);

/**
 * Validate the first batch in @data like segment_chain_step, and update the segment metadata @info
 * to include that batch.
 *
 * If the segment's sparse index (.digest file) needs a new entry before this batch, @ret_entry
 * receives it; otherwise ret_entry->kind is 0. The caller writes a new entry to the index as entry
 * number info->entry_count and then calls segment_info_count_entry.
 */
enum pyr_err segment_info_add_batch(struct segment_info *info,
                                    struct bytes data,
                                    int64_t clock_ms,
                                    struct digest_entry *ret_entry,
                                    struct segment_batch *ret_batch,
                                    const char **ret_why);

/** Update the entry counts in @info for a new @entry in the segment's sparse index (.digest file).
 * Returns whether a matching .timeindex entry must be written too. */
bool segment_info_count_entry(struct segment_info *info, const struct digest_entry *entry);

/** Return the END entry for the segment that @info describes. It is the last entry in the segment's
 * checksum index (.digest file). */
struct digest_entry segment_info_end_entry(const struct segment_info *info);

/** Return the time in the first batch of @data if that is a clock record later than @clock_ms, and
 * otherwise @clock_ms. */
int64_t segment_clock_after(struct bytes data, int64_t clock_ms);
