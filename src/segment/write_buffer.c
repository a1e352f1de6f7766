/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/write_buffer.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "io/full_io.h"
#include "segment/segment_limits.h"

void write_buffer_init(struct write_buffer *stream,
                       struct io *io,
                       struct io_file *file,
                       int64_t position)
{
    ASSERT(position >= 0);

    *stream = (struct write_buffer){.io = io, .file = file, .position = position};
}

/* Write @data, and write back each SEGMENT_WRITE_BACK_BYTES range that it completes. */
static int write_out(struct write_buffer *stream, struct bytes data)
{
    TRY_ERRNO(io_write_whole(stream->io, stream->file, data, stream->position, false));
    const int64_t bytes = SEGMENT_WRITE_BACK_BYTES;
    int64_t chunk = stream->position / bytes * bytes;
    stream->position += (int64_t)data.count;
    stream->count = 0;
    for (; chunk + bytes <= stream->position; chunk += bytes) { /* SEG-16 */
        if (io_write_back(stream->io, stream->file, chunk, bytes) != 0) {
            return EIO; /* Earlier writes may be lost, so this is never retryable. */
        }
    }
    return 0;
}

int write_buffer_flush(struct write_buffer *stream)
{
    return stream->count > 0 ? write_out(stream, (struct bytes){stream->buffer, stream->count}) : 0;
}

int write_buffer_put(struct write_buffer *stream, struct bytes data)
{
    ASSERT(data.count > 0);
    ASSERT(stream->file);

    if (stream->count + data.count > SEGMENT_GATHER_BYTES) {
        TRY_ERRNO(write_buffer_flush(stream));
    }
    if (data.count >= SEGMENT_GATHER_BYTES) {
        return write_out(stream, data);
    }
    if (!stream->buffer) {
        stream->buffer = io_alloc_raw(stream->io, SEGMENT_GATHER_BYTES, BLOCK_BYTES);
    }
    if (!stream->buffer) {
        return ENOMEM;
    }
    memcpy(stream->buffer + stream->count, data.data, data.count);
    stream->count += data.count;
    return 0;
}

void write_buffer_deinit(struct write_buffer *stream)
{
    io_free(stream->io, stream->buffer);
    *stream = (struct write_buffer){.io = nullptr};
}
