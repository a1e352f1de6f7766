/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores a gap (segment/gap.h) from another copy, or saves its bytes before they are dropped.
 *
 * A gap is overwritten only with an exact copy: the damage may be transient, and only an operator
 * can give up records. Compaction then removes it (compaction/compact.h).
 *
 * All functions may run on any thread, and those that use files block.
 */
#pragma once

#include "segment/gap.h"

struct segment_txn_list {
    uint32_t count;
    int64_t producers[8]; /* The producer ids of the first transactions. */
};

/* The transactions that a loss has touched. */
struct segment_lost_txns {
    struct segment_txn_list aborted;   /* They were aborted because their outcomes were lost. */
    struct segment_txn_list committed; /* They are committed, but may have lost batches. */
};

/* The permission to drop the gaps of a segment. */
struct segment_drop {
    int64_t offset;             /* Any raw offset in the segment. */
    struct record_offset start; /* Offsets below this that have no copy do not count as lost. */
    struct segment_loss accepted;
    /* Verified batches from a backup, in the order of their record offsets. Those that lie within a
     * gap take its place, and their records are not lost. */
    struct bytes copies;
    int64_t file_bytes; /* The size of more such batches, which come first; see fill_file.h. */
    /* Also settle the transactions whose markers are in the gaps. lost_markers_init() says what the
     * caller must wait for. */
    bool settles_transactions;
    /* Only make the gaps final: put lost batches in their place, which readers cannot pass either,
     * and keep everything else. */
    bool keeps_gaps;
};

/* Returns another copy of the batch that starts at the raw @offset, or no bytes. The batch stays
 * valid until the next call. */
typedef struct bytes (*segment_source_fn)(void *ctx, int64_t offset);

/** Overwrite @gap with the batches of @source, which is asked for increasing offsets. The segment
 * must be closed. Returns PYR_ERR_NOT_FOUND or PYR_ERR_INVALID, and writes nothing, unless @source
 * has exactly the original batches. Other errors are those of segment/repair/repair.h. */
enum pyr_err segment_gap_restore(struct segment_view *view,
                                 const struct segment_gap *gap,
                                 segment_source_fn source,
                                 void *ctx,
                                 struct pyr_error *reterr);

/* A file in a log's quarantine directory, which keeps the bytes of a segment's gaps one after the
 * other. Its name has the record offset of the first. Zero the struct before use. */
struct segment_gap_file {
    struct io_file *file; /* NULL until a gap has bytes to keep. The caller must close it. */
    int64_t bytes;
};

/** Add @gap to @saved. Unreadable blocks become zeros, and a gap that has only zeros and lost
 * batches is left out. */
enum pyr_err segment_gap_save(struct segment_view *view,
                              const struct segment_gap *gap,
                              struct segment_gap_file *saved,
                              struct pyr_error *reterr);

/** Add to @saved the intact @batch at @offset, which is dropped because its outcome is lost. */
enum pyr_err segment_gap_save_batch(const struct segment_view *view,
                                    struct bytes batch,
                                    struct record_offset offset,
                                    struct segment_gap_file *saved,
                                    struct pyr_error *reterr);

/** Make @saved durable. @view is of the same segment. */
enum pyr_err segment_gap_sync(const struct segment_view *view,
                              const struct segment_gap_file *saved,
                              struct pyr_error *reterr);

/** Add the transaction of @producer_id to @list. */
void segment_txn_list_add(struct segment_txn_list *list, int64_t producer_id);

/** Add the transactions of @more to @list. */
void segment_txn_list_join(struct segment_txn_list *list, const struct segment_txn_list *more);
