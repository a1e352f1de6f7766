/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads and verifies batches from a segment_view, a snapshot of a segment that any thread can use.
 *
 * A read looks up the requested offset in the segment's sparse index, and scans forward from the
 * last entry at or before that offset. It returns consecutive batches, which point into the
 * memory-mapped file or into the caller's buffer. A cursor lets sequential readers skip the lookup.
 *
 * Invariants:
 *   SEG-9  A read returns batches only if each has a valid CRC and the log's running hash matches.
 *          The segment's checksummed offset index (the .digest file) stores that hash at intervals.
 *          The reader takes the stored hash before the batches, extends it over them, and must
 *          arrive at the stored hash after them. The only exception is the neighbors of a damaged
 *          header in a log that has no other copy (gap.h).
 *
 * A view or cursor must be used by one thread at a time.
 */
#pragma once

#include "segment/log.h"

/* Position of a sequential reader. Zero-initialize before first use. */
struct segment_cursor {
    uint64_t serial; /* Serial number of the segment being read; 0 if the cursor is unset. */
    /* Offset, file position and running hash after the last batch read. */
    struct digest_entry entry;
    /* The first entry of the segment's index (.digest file) at or after the end of the last read.
     * It holds a running hash of the log's batches, which was used to verify that read. */
    struct digest_entry next_entry;
    /* Approximate position of `next_entry` in the segment's index file, counted in entries. */
    uint32_t slot;
};

/* A read request. */
struct segment_read {
    int64_t offset; /* The first record wanted. */
    /* If true, `offset` counts only user records, not the log's internal entries
     * (partition/log/offsets.h). `cursor` must then be NULL. */
    bool is_record_offset;
    bool drops_behind;  /* Free the cached pages that the consumer has passed (drop_behind.h). */
    int64_t offset_end; /* Return only batches that end at or below this; INT64_MAX for all. */
    size_t bytes_max;   /* Size limit; at least one batch is always returned. */
    /* Read buffer. The returned batches may start anywhere in it. A memory-mapped log normally
     * returns a pointer into the mapping instead. If the log has a segment_guard, a copy function
     * that survives SIGBUS on a disk error, the batches are copied into this buffer. */
    struct bytes_mut buffer;
    struct segment_cursor *cursor; /* Optional. */
};

/* A read result: consecutive whole batches. */
struct segment_run {
    struct bytes data;      /* The batches read; empty if none is within the requested limits. */
    int64_t offset_next;    /* The offset to read next. */
    int64_t internal_count; /* Internal entries in the log before `data`. */
    /* For a read by record offset: the internal entries before that offset, or a lower bound. It is
     * less than `internal_count` if compaction has removed the record. */
    int64_t internal_count_wanted;
    int64_t record_next;    /* The record offset to read next. */
    int32_t epoch_before;   /* The epoch of the batch before `data`, or -1. */
    uint64_t digest_before; /* The running hash before `data`, unless the view passes gaps. */
    uint32_t position;      /* Where `data` starts in the .log file. */
    uint32_t batches;
    uint32_t records;      /* Record count, according to the batch headers. */
    bool has_transactions; /* Some batch may be transactional, or a marker. */
    size_t bytes_needed;   /* Required buffer size; set if the read returns PYR_ERR_TOO_LARGE. */
    /* If `data` points into a memory-mapped segment file, a reference to that file, which the
     * caller must release. Otherwise NULL. */
    struct segment_handle *handle;
};

/** Return whether @err, from reading a segment that is still part of its log, means that the
 * segment's files are damaged or missing. */
static inline bool segment_error_is_damage(enum pyr_err err)
{
    return err == PYR_ERR_CORRUPT || err == PYR_ERR_NOT_FOUND || err == PYR_ERR_FOREIGN;
}

/** Open the files of the segment that @view refers to, if they are not open yet. Blocks. Errors as
 * for segment_view_read. */
enum pyr_err segment_view_open(struct segment_view *view, struct pyr_error *reterr);

/**
 * Read batches from the segment @view, starting with the one that holds want->offset, or the next
 * if compaction left a gap. If the result is empty and its offset_next is the segment's end,
 * continue in the next segment. Blocks.
 *
 * PYR_ERR_CORRUPT: offset_next tells the caller where to look for the damage. It is only
 * approximate: it lies in the same interval of the sparse index as the start of the read. It is
 * always a raw log offset, which counts control batches as well as user records.
 * PYR_ERR_IO: the same, if the segment could be opened.
 * PYR_ERR_TOO_LARGE: the first batch does not fit the buffer; bytes_needed is set.
 * PYR_ERR_NOT_FOUND: the segment was deleted; acquire a new @view.
 */
enum pyr_err segment_view_read(struct segment_view *view,
                               const struct segment_read *want,
                               struct segment_run *ret_run,
                               struct pyr_error *reterr);

/** Find the base offset of the first batch with a timestamp at or after @timestamp_ms. Blocks.
 * Returns PYR_ERR_OUT_OF_RANGE if there is none; other errors as for segment_view_read. If a batch
 * is corrupt or unreadable, *@ret_offset tells the caller where to look for the damage. */
enum pyr_err segment_view_find_time(struct segment_view *view,
                                    int64_t timestamp_ms,
                                    int64_t *ret_offset,
                                    struct pyr_error *reterr);

/** Read like segment_view_read() into *@buffer, which grows to `bytes_max` or to a larger batch.
 * The caller must free it with io_free(). */
enum pyr_err segment_view_read_into(struct segment_view *view,
                                    struct segment_read want,
                                    struct bytes_mut *buffer,
                                    struct segment_run *ret_run,
                                    struct pyr_error *reterr);

/** Return whether the read @want can start with the batch that begins at @before and ends at
 * @after. */
bool segment_read_can_start(const struct segment_read *want,
                            const struct digest_entry *before,
                            const struct digest_entry *after);
