/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Coalesces writes to a .log file, using buffered or direct I/O.
 *
 * Small batches go through the page cache, where tailing readers find them. Writeback is started
 * and awaited for each completed chunk; otherwise the kernel would flush in large bursts that stall
 * WAL writes.
 *
 * Given a direct I/O descriptor, whole blocks bypass the page cache, which avoids the cost of
 * allocating pages. Partial blocks at either end are still buffered, unless the stream pads them.
 * The file must not be mapped meanwhile.
 *
 * After a failed write, the contents of that range are unknown. A failed writeback returns EIO and
 * is permanent, like a failed fsync. Not thread-safe.
 *
 * Invariants:
 *   SEG-12  A write with direct I/O covers only whole disk blocks, and changes no previously
 *           written data.
 *   SEG-16  Less than SEGMENT_WRITE_BACK_BYTES of written data is left without writeback.
 */
#ifndef SEGMENT_WRITE_BUFFER_H
#define SEGMENT_WRITE_BUFFER_H

#include "io/io.h"

/* Whole blocks of the file that already hold the data that the stream would write there. */
struct write_skip {
    uint32_t first;
    uint32_t end;
};

/* All fields are private. */
struct write_buffer {
    struct io *io;
    struct io_file *file;   /* Buffered descriptor. */
    struct io_file *direct; /* Direct I/O descriptor, or NULL. */
    uint8_t *buffer; /* With direct I/O, the buffer starts at a block boundary of the file. */
    size_t buffer_bytes;
    bool is_borrowed;
    size_t lead;            /* Unused bytes at the start of the buffer, for alignment. */
    size_t count;           /* Bytes buffered after `lead`. */
    int64_t position;       /* File position of the buffered data. */
    bool is_padded;         /* See write_buffer_pad(). */
    bool is_in_place;       /* See write_buffer_set_in_place(). */
    const uint8_t *pending; /* If is_in_place: the caller's `count` bytes that are not written. */
    const struct write_skip *skips;
    size_t skip_count;
};

/** Initialize @stream for buffered writes to @file, starting at @position. */
void write_buffer_init(struct write_buffer *stream,
                       struct io *io,
                       struct io_file *file,
                       int64_t position);

/** Enable direct I/O on an empty @stream. @buffer must be whole, aligned blocks; it and @direct
 * must stay valid until deinit. */
void write_buffer_set_direct(struct write_buffer *stream,
                             struct io_file *direct,
                             struct bytes_mut buffer);

/** Write from the caller's memory instead of a copy, with one write for pieces that are adjacent
 * there. The data must stay valid until it is flushed. Call this on an empty @stream without direct
 * I/O, which needs the copy for alignment. */
void write_buffer_set_in_place(struct write_buffer *stream);

/** Write partial blocks with direct I/O too, by reading the start of the first block and padding
 * the last one with zeros. Use this if others write to the file with direct I/O meanwhile: a page
 * can be larger than a block, and the kernel reports a dirty page under their write as an I/O
 * error. */
void write_buffer_pad(struct write_buffer *stream);

/** Leave out the @count ascending @skips, which must stay valid until deinit. */
void write_buffer_skip(struct write_buffer *stream, const struct write_skip *skips, size_t count);

/** Append @data. Returns 0 or an errno value. */
MUST_CHECK int write_buffer_put(struct write_buffer *stream, struct bytes data);

/** Write all buffered data. Returns 0 or an errno value. */
MUST_CHECK int write_buffer_flush(struct write_buffer *stream);

/** Free the buffer, discarding unwritten data. A zeroed @stream is allowed. */
void write_buffer_deinit(struct write_buffer *stream);

#endif /* SEGMENT_WRITE_BUFFER_H */
