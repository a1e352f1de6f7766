/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Coalesces the blocking writes to the .log file of a compacted segment.
 *
 * Writeback is started and awaited for each completed chunk, as in segment/data_writer.h. After a
 * failed write, the contents of that range are unknown. A failed writeback returns EIO and is
 * permanent, like a failed fsync. Not thread-safe.
 */
#pragma once

#include "io/io.h"

/* All fields are private. */
struct write_buffer {
    struct io *io;
    struct io_file *file;
    uint8_t *buffer;
    size_t count;     /* Bytes in `buffer`. */
    int64_t position; /* File position of the buffered data. */
};

/** Initialize @stream for buffered writes to @file, starting at @position. */
void write_buffer_init(struct write_buffer *stream,
                       struct io *io,
                       struct io_file *file,
                       int64_t position);

/** Append @data. Returns 0 or an errno value. */
[[nodiscard]] int write_buffer_put(struct write_buffer *stream, struct bytes data);

/** Write all buffered data. Returns 0 or an errno value. */
[[nodiscard]] int write_buffer_flush(struct write_buffer *stream);

/** Free the buffer, discarding unwritten data. A zeroed @stream is allowed. */
void write_buffer_deinit(struct write_buffer *stream);
