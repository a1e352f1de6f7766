/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out which records a damaged segment has lost, and rewrites the segment without its gaps,
 * the runs of damaged batches (segment/gap.h). This is for damage that no other replica can
 * repair, in a partition or an embedded log.
 *
 * Old WAL files keep their batches until they are overwritten. The scan copies any damaged batches
 * that it finds there back into the segment, so it counts as lost only those that have no copy.
 *
 *   loss_scan_begin -> loss_scan_run ... until loss_scan_is_done -> loss_scan_end
 *   loss_prepare_drop until true -> loss_request_drop -> wait for `is_done`
 *
 * Threads: the shard's thread, except for loss_scan_run().
 */
#pragma once

#include "partition/shard/partition.h"
#include "segment/compaction/compact.h"

struct loss_scan {
    struct segment_view view;
    struct record_offset start; /* The log start offset. Records below it do not count as lost. */
    /* The offset at which the scan continues. It is a raw offset, which also counts internal log
     * entries. */
    int64_t offset;
    int64_t offset_end; /* The raw offset at which the scan ends. The caller may lower it. */
    /* The WAL is known to have no copies of the batches between `offset` and this offset. */
    int64_t wal_offset;
    const struct dir *dir;
    uint32_t shard; /* The index of the shard whose WAL may have copies. */

    /* Results. */
    struct segment_loss found;
    struct segment_loss_ranges ranges;
    bool is_damaged; /* The scan has found corrupt batches, whether or not it could restore them. */
    bool has_gaps;   /* A gap remains, even if it holds no records. */
};

/* A request to rewrite a corrupt segment without its unrecoverable records. Compaction carries it
 * out. */
struct loss_drop {
    struct segment_drop permission;

    /* Results. */
    bool is_done;
    struct segment_compact_report report;
    struct pyr_error error;
};

/** Prepare @scan to search for lost records in the segment of @partition that contains the raw
 * @offset. This closes the segment to appends, so that its last block can be rewritten too. Returns
 * PYR_ERR_BUSY while the segment cannot be closed, and PYR_ERR_OUT_OF_RANGE if there is no such
 * segment. */
enum pyr_err loss_scan_begin(struct partition *partition,
                             int64_t offset,
                             struct loss_scan *scan,
                             struct pyr_error *reterr);

/** Continue @scan over about @bytes of its segment. Blocks, and may run on any thread. */
enum pyr_err loss_scan_run(struct loss_scan *scan, uint64_t bytes, struct pyr_error *reterr);

/** Return whether @scan has reached its end. */
static inline bool loss_scan_is_done(const struct loss_scan *scan)
{
    return scan->offset >= scan->offset_end;
}

/** Release the segment of @scan, if it has one. The results stay valid. */
void loss_scan_end(struct partition *partition, struct loss_scan *scan);

/** Check that a backup may fill the gaps of the segment that contains the raw @offset. Returns
 * PYR_ERR_UNSUPPORTED if it is compacted, because an old record could bring back a deleted key. */
enum pyr_err loss_check_fill(const struct partition *partition,
                             int64_t offset,
                             struct pyr_error *reterr);

/** Return whether the corrupt segment of @partition that ends at offset @end may be rewritten now.
 * That requires a durable checkpoint from which crash recovery would start in a later segment. If
 * there is none, roll the log or request a checkpoint, and return false. A replicated log can roll
 * only after the caller has appended a batch past @end. */
bool loss_prepare_drop(struct partition *partition, int64_t end);

/** Ask compaction to rewrite a damaged segment without its lost records, as @drop describes. @drop
 * must stay valid until drop->is_done is set. A NULL @drop withdraws the request. */
void loss_request_drop(struct partition *partition, struct loss_drop *drop);

/** Complete the pending loss_request_drop() of @partition, if any, with the compaction's @report.
 * @error is NULL if the rewrite has succeeded. */
void loss_on_drop(struct partition *partition,
                  const struct segment_compact_report *report,
                  const struct pyr_error *error);
