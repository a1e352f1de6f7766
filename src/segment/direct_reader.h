/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a .log file with direct I/O, bypassing the page cache.
 *
 * The scrubber uses it to check what is really on disk without evicting useful pages. Follower
 * catch-up uses it for data that is not already cached, because kernel readahead would delay WAL
 * writes. The reader fills an aligned buffer and copies small reads out of it. It falls back to
 * buffered I/O where direct I/O is unsupported.
 *
 * The buffer stays valid between calls because it holds only data below the segment's end, which
 * never changes. Not thread-safe.
 */
#pragma once

#include "segment/read.h"

/* Extra buffer space so that one disk read covers a whole request: a block before the requested
 * data and a batch header after it. */
#define DIRECT_READER_SLACK_BYTES ((size_t)2 * BLOCK_BYTES)

struct direct_reader {
    struct io_file *file;    /* NULL when closed. */
    struct bytes_mut buffer; /* Block-aligned, in whole blocks. */
    uint64_t serial;         /* Identifies the buffered segment; 0: none. */
    int64_t position;        /* File position of the buffered data. */
    size_t count;            /* Bytes buffered. */
    int64_t position_end;    /* Never read at or past this position. */
    /* The disk cannot read the block at `position_end`, so the file appears to end there. */
    bool has_bad_block;
    bool uses_page_cache; /* Use the page cache for data that is already there. */
};

/** Open the .log file of the segment that @view refers to, and make reads of @view go through
 * @reader. Blocks. Close with direct_reader_close. Errors are those of segment_view_open. */
enum pyr_err direct_reader_open(struct direct_reader *reader,
                                struct segment_view *view,
                                struct pyr_error *reterr);

/** Close the file if it is open, keeping the buffered data. Blocks. */
void direct_reader_close(struct direct_reader *reader, struct io *io);

/** Read like segment_view_read, but without adding to the page cache. Uncached data goes through
 * the block-aligned buffer @buffer. Blocks. */
enum pyr_err segment_view_read_uncached(struct segment_view *view,
                                        const struct segment_read *want,
                                        struct bytes_mut buffer,
                                        struct segment_run *ret_run,
                                        struct pyr_error *reterr);

/** Fill @span from byte @position of a segment's .log file. @view identifies the segment and
 * selects direct I/O, buffered I/O, or reading only from the page cache. Returns 0 or an errno
 * value. */
[[nodiscard]] int segment_view_read_raw(const struct segment_view *view,
                                        struct bytes_mut span,
                                        int64_t position,
                                        size_t *ret_count);
