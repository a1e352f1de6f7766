/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads around damage of which no replica has an intact copy. A gap is a run of damaged batches.
 *
 * An ordinary read fails if anything is damaged between the two index entries that enclose it,
 * because it verifies the running hash of that whole interval (SEG-9). The functions here examine
 * one interval at a time, and tell its intact batches from its gap:
 *
 *   - If the headers reproduce the running hash, the gaps are the batches whose CRC is wrong.
 *   - Otherwise a header is damaged. The batches before it are found from the start of the
 *     interval, and those after it from the end. Each must have its CRC, the interval's epoch, and
 *     the offset at which its neighbor ends. Compaction leaves holes in the offsets, so in a
 *     compacted segment the gap is then the whole interval.
 *
 * The index has the offsets at both ends of the interval, so the offsets of a gap are exact, even
 * if none of its bytes can be read. Nothing here changes a file; see repair/gap_repair.h for that.
 *
 * All functions block, and may run on any thread.
 */
#pragma once

#include "segment/read.h"

struct segment_gap {
    int64_t offset;
    int64_t offset_end;
    int64_t batch_offset; /* Compaction had already removed the offsets from `offset` to here. */
    struct record_offset record_offset;
    struct record_offset record_end; /* Equals `record_offset` if only internal entries are lost. */
    uint32_t position;
    uint32_t position_end;
    uint32_t abort_count; /* Lost markers of aborted transactions. This may be too high. */
    int64_t margin_count; /* See struct segment_loss. */
    /* Its batches cannot come back from this disk. Lost batches stand for them, because they were
     * in a hole of the WAL, or because the segment was salvaged. */
    bool is_final;
};

enum { SEGMENT_LOSS_RANGES_MAX = 64 };

/* The offsets of the lost records of one segment, in order. If there are too many ranges, the last
 * one also has the intact records between the remaining gaps. */
struct segment_loss_ranges {
    uint32_t count;

    struct segment_loss_range {
        struct record_offset first;
        struct record_offset end;
    } rows[SEGMENT_LOSS_RANGES_MAX];
};

/** Read like segment_view_read(), but end before a gap. Returns PYR_ERR_CORRUPT if the wanted
 * record is in a gap. A read by record offset passes a gap that holds no records. */
enum pyr_err segment_gap_read(struct segment_view *view,
                              const struct segment_read *want,
                              struct segment_run *ret_run,
                              struct pyr_error *reterr);

/** Find the gap at the raw @offset, where a read has failed. A long run of damage consists of one
 * gap for each index interval. Returns PYR_ERR_BUSY if the batch is intact after all, and
 * PYR_ERR_CORRUPT if the index is damaged too. */
enum pyr_err segment_gap_find(struct segment_view *view,
                              int64_t offset,
                              struct segment_gap *ret_gap,
                              struct pyr_error *reterr);

/** Read the .log from @position to @position_end into *@ret_data, which the caller must free with
 * io_free(). Missing and unreadable blocks become zeros. @view must be open. */
enum pyr_err segment_gap_load(struct segment_view *view,
                              uint32_t position,
                              uint32_t position_end,
                              struct bytes_mut *ret_data,
                              struct pyr_error *reterr);

/** Add to @loss the part of @gap that is not below @start, the log's first record. */
void segment_loss_add(struct segment_loss *loss,
                      const struct segment_gap *gap,
                      struct record_offset start);

/** Like segment_loss_add(), for the list of @ranges. */
void segment_loss_add_range(struct segment_loss_ranges *ranges,
                            const struct segment_gap *gap,
                            struct record_offset start);
