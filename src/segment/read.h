/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads verified batches from a segment view, on any thread.
 *
 * A read starts at the last digest entry at or before the offset. It checks the CRC of each batch
 * that it returns, and follows the hash chain on to the next digest entry, which must match. The
 * result (a "run" of consecutive batches) points into the mapping or into the caller's buffer. A
 * cursor lets sequential readers skip the index search.
 *
 * Invariants:
 *   SEG-9  A read returns batches only if each has a valid CRC and the log's running hash matches.
 *          The segment's checksummed offset index (the .digest file) stores that hash at intervals.
 *          The reader takes the stored hash before the batches, extends it over them, and must
 *          arrive at the stored hash after them.
 *
 * A view or cursor must be used by one thread at a time.
 */
#ifndef SEGMENT_READ_H
#define SEGMENT_READ_H

#include "segment/log.h"

/* Position of a sequential reader. Zero-initialize before first use. */
struct segment_cursor {
    uint64_t serial; /* Serial number of the segment being read; 0 if the cursor is unset. */
    struct digest_entry entry; /* Offset, file position and digest after the last batch read. */
    struct digest_entry
        next_entry; /* The .digest entry, at or after `entry`, that verified the last read. */
    uint32_t slot;  /* Approximate slot of `next_entry`. */
};

/* A read request. */
struct segment_read {
    int64_t offset; /* The first record wanted. */
    /* `offset` is a record offset (partition/log/offsets.h). `cursor` must then be NULL. */
    bool is_record_offset;
    int64_t offset_end; /* Return only batches that end at or below this; INT64_MAX for all. */
    size_t bytes_max;   /* Size limit; at least one batch is always returned. */
    /* Read buffer. A read through mmap uses it only if the log has a segment_guard. The returned
     * batches may start anywhere in the buffer. */
    struct bytes_mut buffer;
    struct segment_cursor *cursor; /* Optional. */
};

/* A read result: consecutive whole batches. */
struct segment_run {
    struct bytes data;      /* The batches read; empty if none is within the requested limits. */
    int64_t offset_next;    /* The offset to read next. */
    int64_t internal_count; /* Internal entries in the log before `data`. */
    int64_t record_next;    /* The record offset to read next. */
    uint32_t batches;
    uint32_t records;    /* Record count, according to the batch headers. */
    size_t bytes_needed; /* Required buffer size; set if the read returns PYR_ERR_TOO_LARGE. */
    /* If `data` is in a mapping, a reference that the caller must release; else NULL. */
    struct segment_handle *handle;
};

/** Open the files of @view if they are not open yet. Blocks. Errors as for segment_view_read. */
MUST_CHECK enum pyr_err segment_view_open(struct segment_view *view, struct pyr_error *reterr);

/**
 * Read batches from @view, starting with the one that holds `offset`, or the next if compaction
 * left a gap. An empty result with offset_next at the segment's end means to continue in the next
 * segment. Blocks.
 *
 * Returns PYR_ERR_CORRUPT with the file, position and offset, setting offset_next to a raw offset
 * in the index interval where the read started; PYR_ERR_TOO_LARGE, setting bytes_needed, if the
 * first batch does not fit the buffer; or PYR_ERR_NOT_FOUND if the segment was deleted and a new
 * view is needed.
 */
MUST_CHECK enum pyr_err segment_view_read(struct segment_view *view,
                                          const struct segment_read *want,
                                          struct segment_run *ret_run,
                                          struct pyr_error *reterr);

/** Find the base offset of the first batch with a timestamp at or after @timestamp_ms. Blocks.
 * Returns PYR_ERR_OUT_OF_RANGE if there is none; other errors as for segment_view_read. */
MUST_CHECK enum pyr_err segment_view_find_time(struct segment_view *view,
                                               int64_t timestamp_ms,
                                               int64_t *ret_offset,
                                               struct pyr_error *reterr);

#endif /* SEGMENT_READ_H */
