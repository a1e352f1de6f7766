/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the aborted transactions that overlap a range of a log.
 *
 * The log itself is the record of aborts: an abort marker holds the first offset of its
 * transaction, and the last stable offset after it. Each entry of a segment's .digest file counts
 * the abort markers before it, so a binary search leads to the next marker, and a segment without
 * aborts is skipped without any I/O. Recovery, compaction and copying from another replica write
 * that file anyway, and therefore cannot lose an outcome.
 *
 * A search visits the abort markers from the start of the range on, until one shows that every
 * transaction in the range has ended. If it meets a gap (gap.h), it also reads the commit markers
 * that it has skipped, so that it fails only if an outcome may really be in the gap.
 *
 * The log's owner drives a search in bounded steps:
 *
 *   while (abort_search_next())   on the owner's thread
 *       abort_search_run()        on any thread
 */
#pragma once

#include "segment/log.h"

struct aborted_txn {
    int64_t producer_id;
    int64_t offset_first; /* The record offset of its first batch. */
    int64_t raw_first;
    int64_t raw_marker;
};

/* To start, set the first six fields and zero the others. All offsets are raw. */
struct abort_search {
    struct io *io;
    int64_t offset; /* The segments have yet to be searched from here to `offset_end`. */
    int64_t offset_end;
    /* Find the transactions that begin below this offset, which must not exceed the last stable
     * offset. */
    int64_t range_end;
    /* Unless 0, `range_end` is lowered once the segments have yielded this many transactions. Only
     * those that are open at that point are added afterward. */
    size_t count_max;
    /* segment_log_rewrite_id() from before the caller read the batches, or 0 if it reads them only
     * afterward. A rewrite may remove an aborted batch and then its marker. */
    uint64_t rewrite_id;

    struct aborted_txn *rows; /* Sorted by producer and offset when the search has ended. */
    size_t count;
    struct pyr_error error; /* If set, the search has failed at `offset`. */
    /* Even after a failure, `rows` has every aborted transaction that begins below this offset. */
    int64_t settled_end;

    /* Private. */
    size_t capacity;
    size_t segment_count; /* Rows that came from segments. */
    bool has_skipped;     /* The search has skipped ahead since its last marker. */
    int64_t skipped_from; /* Where it first did so. */
    bool reads_all;       /* The search has met a gap, and no longer skips ahead. */
    struct segment_view view;
    struct bytes_mut buffer;
};

/** If @batch is a marker that aborts a transaction, return the raw offset at which that transaction
 * begins. Otherwise return -1. */
int64_t aborted_offset_first(struct bytes batch);

/** Return whether the index counts @batch as an abort marker. That includes a lost batch that may
 * stand for one, so that a search fails there. */
bool aborted_is_counted(struct bytes batch);

/** Search @batches, which the caller has in memory. Returns false if later batches need no search,
 * or if the search has failed. */
bool abort_search_add(struct abort_search *search, struct bytes batches);

/** Return true if abort_search_run() must read a segment of @log, or false if the search has ended.
 * It fails with PYR_ERR_BUSY while the segments are being replaced, and if any was rewritten since
 * `rewrite_id`. The caller must then read its batches again. */
bool abort_search_next(struct abort_search *search, struct segment_log *log);

/** Read some abort markers. Blocks; any thread. */
void abort_search_run(struct abort_search *search);

/** Return whether the finished @search shows that the transactional batch of @producer_id at the
 * raw @offset was aborted. */
bool abort_search_contains(const struct abort_search *search, int64_t producer_id, int64_t offset);

/** Free @search, finished or not. Accepts a zeroed struct. */
void abort_search_deinit(struct abort_search *search, struct segment_log *log);
