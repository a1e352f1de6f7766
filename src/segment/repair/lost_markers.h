/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the transactions whose markers were in the gaps of a segment (gap.h).
 *
 * Readers take a transactional batch for committed unless an abort marker covers it. So before the
 * gaps are dropped, compaction must settle the surviving batches of these transactions.
 *
 * The intact markers show which they are. A transaction that is open at a gap has ended in one if
 * the next marker of its producer does not reach back to it, if another marker has a last stable
 * offset beyond it, or if no marker follows at all. It was committed if the index counts no abort
 * marker in those gaps. Otherwise its outcome is unknown, and it counts as aborted.
 *
 *        batch of P    |//// gap ////|   batch of P    marker of P
 *            ^                               ^-------------'  first
 *            '-- has ended in the gap
 *
 * The search must start before every transaction that is open at the first gap. It starts with the
 * damaged segment, and goes back further until a marker before that gap confirms the start.
 *
 * The log's owner drives it in bounded steps, like a search for aborted transactions (aborted.h).
 */
#pragma once

#include "record/batch.h"
#include "segment/repair/gap_repair.h"

/* The batches of one producer that no intact marker has ended so far. */
struct unmarked_txn {
    int64_t producer_id;
    int64_t raw_first;
    int64_t raw_end;     /* The end of its last batch. */
    bool meets_gap;      /* It was open at a gap of the damaged segment. */
    bool may_be_aborted; /* It was open at a gap that may hold an abort marker. */
    bool is_lost;        /* It is known to have ended in a gap. */
};

/* All offsets are raw. */
struct lost_markers {
    struct unmarked_txn *rows; /* When the search has ended, these are all lost. */
    size_t count;
    struct segment_txn_list commits; /* Intact commit markers whose batches may be in a gap. */
    struct pyr_error error;          /* If set, the search has failed at `offset`. */
    int64_t offset;

    /* Private. */
    struct io *io;
    size_t capacity;
    int64_t damaged_base; /* With `damaged_end`, the offsets of the damaged segment. */
    int64_t damaged_end;
    int64_t log_start;
    int64_t start;
    int64_t gap_end; /* Of the last gap that the search has passed in that segment, or 0. */
    bool is_start_confirmed;
    struct segment_view view;
    struct bytes_mut buffer;
};

/** Start @search for the gaps of the segment @damaged of @log. Every transaction with a batch in or
 * before that segment must have ended, and its marker must be in a segment. */
void lost_markers_init(struct lost_markers *search,
                       const struct segment_log *log,
                       const struct segment_info *damaged);

/** Return true if lost_markers_run() must read a segment of @log, or false if the search has ended.
 * Owner's thread. */
bool lost_markers_next(struct lost_markers *search, struct segment_log *log);

/** Search about @bytes of a segment, and return how many were read. Blocks; any thread. */
uint64_t lost_markers_run(struct lost_markers *search, uint64_t bytes);

/** Return the transaction of the finished @search to which the batch with @header belongs, or
 * NULL. */
const struct unmarked_txn *lost_markers_find(const struct lost_markers *search,
                                             const struct batch_header *header);

/** Free @search, finished or not. Accepts a zeroed struct. */
void lost_markers_deinit(struct lost_markers *search, struct segment_log *log);
