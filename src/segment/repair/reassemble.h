/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a segment again when both its batches and its index are damaged or missing. It takes the
 * intact batches of the old .log (intact_scan.h) and the copies in the WAL, and puts lost batches
 * (record/batch.h) in the place of all others.
 *
 * If the result reproduces the log's running hash, it is an ordinary sealed segment. Otherwise it
 * has the format of a compacted one, which keeps the original hash at its end.
 *
 * Record offsets leave out internal entries, so a batch after a gap can be kept only if it is
 * certain how many of those the gap had (SEG-21). The boundaries give their number in all gaps
 * together. That settles the last gap, and all gaps if it is 0. The WAL has the number for each of
 * its batches, and the checkpoint for the start of each epoch.
 *
 * All calls block.
 */
#pragma once

#include "segment/repair/intact_scan.h"

/* Other copies of a log's batches, in the order in which they were appended. */
struct segment_copies {
    void *ctx;
    /** Get the next batch. It may be a duplicate, or have been truncated later. */
    enum pyr_err (*next)(void *ctx, struct intact_batch *ret_batch, struct pyr_error *reterr);
    /** Release the last batch, and start over. */
    void (*rewind)(void *ctx);
};

struct segment_remains {
    struct segment_outline outline; /* It ends at the next boundary that is known. */
    const int64_t *bases;           /* Those of the .log files within the outline, in order. */
    size_t base_count;
    const struct segment_copies *copies;
    /* The end of the offsets that may have been compacted. A copy from before it could bring back a
     * deleted key, and is not used. */
    int64_t compacted_end;
    int64_t clock_ms;    /* As in struct recovery_point. */
    bool follows_a_loss; /* The running hash at the outline's start may not be the original one. */
};

/** Complete @remains, which has the start of its outline and the bases of all later .log files. */
enum pyr_err segment_remains_find(const struct segment_log *log,
                                  const struct recovery_point *point,
                                  struct segment_remains *remains,
                                  struct pyr_error *reterr);

/** Check that the index of the last segment @info has all its entries, although the batches from
 * @offset_damaged on could not be verified. Returns PYR_ERR_CORRUPT if it lacks any. */
enum pyr_err segment_check_last_interval(const struct segment_log *log,
                                         const struct recovery_point *point,
                                         const struct segment_info *info,
                                         int64_t offset_damaged,
                                         struct pyr_error *reterr);

struct segment_reassembled {
    struct segment_info info;
    int64_t offset_lost; /* That of the first lost batch, or -1. */
};

/**
 * Durably write the first segment of @remains. It ends at a later .log if the record offset there
 * is certain. The .log files that it replaces are moved to quarantine/.
 *
 * Returns PYR_ERR_CORRUPT, and changes nothing, if no batches are found, or if they contradict the
 * outline.
 */
enum pyr_err segment_reassemble(const struct segment_remains *remains,
                                struct segment_reassembled *ret_segment,
                                struct pyr_error *reterr);
