/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/write_buffer.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/full_io.h"

void write_buffer_init(struct write_buffer *stream,
                       struct io *io,
                       struct io_file *file,
                       int64_t position)
{
    ASSERT(position >= 0);

    *stream = (struct write_buffer){.io = io,
                                    .file = file,
                                    .buffer_bytes = SEGMENT_GATHER_BYTES,
                                    .position = position};
}

void write_buffer_set_direct(struct write_buffer *stream,
                             struct io_file *direct,
                             struct bytes_mut buffer)
{
    ASSERT(stream->count == 0);
    ASSERT(!stream->buffer);
    ASSERT(buffer.count % BLOCK_BYTES == 0);
    ASSERT((uintptr_t)buffer.data % BLOCK_BYTES == 0);

    stream->direct = direct;
    stream->buffer = buffer.data;
    stream->buffer_bytes = buffer.count;
    stream->is_borrowed = true;
    stream->lead = (size_t)(stream->position % BLOCK_BYTES);
}

void write_buffer_set_in_place(struct write_buffer *stream)
{
    ASSERT(!stream->direct && stream->count == 0);

    stream->is_in_place = true;
}

void write_buffer_pad(struct write_buffer *stream)
{
    ASSERT(stream->direct);

    stream->is_padded = true;
}

void write_buffer_skip(struct write_buffer *stream, const struct write_skip *skips, size_t count)
{
    stream->skips = skips;
    stream->skip_count = count;
}

/* Advance past @count written bytes, and start page cache writeback of each
 * SEGMENT_WRITE_BACK_BYTES range that they complete. */
static int advance(struct write_buffer *stream, size_t count)
{
    const int64_t bytes = SEGMENT_WRITE_BACK_BYTES;
    int64_t chunk = stream->position / bytes * bytes;
    stream->position += (int64_t)count;
    for (; !stream->direct && chunk + bytes <= stream->position; chunk += bytes) { /* SEG-16 */
        if (io_write_back(stream->io, stream->file, chunk, bytes) != 0) {
            return EIO; /* Earlier writes may be lost, so this is never retryable. */
        }
    }
    return 0;
}

static int write_range(struct write_buffer *stream, struct io_file *file, size_t first, size_t end)
{
    ASSERT(first >= stream->lead);
    ASSERT(end <= stream->lead + stream->count);

    if (first == end) {
        return 0;
    }
    const uint8_t *data = stream->is_in_place ? stream->pending : stream->buffer;
    struct bytes span = {.data = data + first, .count = end - first};
    int64_t position = stream->position + (int64_t)(first - stream->lead);
    if (file == stream->direct) {
        ASSERT(position % BLOCK_BYTES == 0); /* SEG-12 */
        ASSERT(span.count % BLOCK_BYTES == 0);
    }
    return io_write_whole(stream->io, file, span, position, false);
}

/* Write whole blocks with direct I/O, and partial blocks through the page cache. */
static int write_blocks(struct write_buffer *stream)
{
    ASSERT(stream->direct);
    ASSERT(stream->lead < BLOCK_BYTES);

    size_t end = stream->lead + stream->count;
    size_t blocks_first = (size_t)align_up(stream->lead, BLOCK_BYTES);
    size_t blocks_end = (size_t)align_down(end, BLOCK_BYTES);
    if (blocks_end <= blocks_first) {
        return write_range(stream, stream->file, stream->lead, end);
    }
    int number = write_range(stream, stream->file, stream->lead, blocks_first);
    if (number == 0) {
        number = write_range(stream, stream->direct, blocks_first, blocks_end);
        if (number == EINVAL) { /* The file system accepts O_DIRECT but rejects the write. */
            number = write_range(stream, stream->file, blocks_first, blocks_end);
        }
    }
    if (number == 0) {
        number = write_range(stream, stream->file, blocks_end, end);
    }
    return number;
}

static int write_padded(struct write_buffer *stream)
{
    size_t end = stream->lead + stream->count;
    size_t bytes = (size_t)align_up(end, BLOCK_BYTES);
    memset(stream->buffer + end, 0, bytes - end);
    return io_write_whole(stream->io, stream->direct, (struct bytes){stream->buffer, bytes},
                          stream->position - (int64_t)stream->lead, false);
}

/* Read the bytes of the first block that precede the stream's position. */
static int read_lead(struct write_buffer *stream)
{
    size_t count = 0;
    struct bytes_mut block = {stream->buffer, BLOCK_BYTES};
    int number = io_read_whole(stream->io, stream->direct, block,
                               stream->position - (int64_t)stream->lead, &count);
    return number == 0 && count < stream->lead ? EIO : number;
}

int write_buffer_flush(struct write_buffer *stream)
{
    ASSERT(stream->buffer || stream->pending || stream->count == 0);
    ASSERT(stream->lead + stream->count <= stream->buffer_bytes);

    if (stream->count == 0) {
        return 0;
    }
    int number = stream->is_padded ? write_padded(stream)
                 : stream->direct  ? write_blocks(stream)
                                   : write_range(stream, stream->file, stream->lead,
                                                 stream->lead + stream->count);
    if (number == 0) {
        number = advance(stream, stream->count);
        stream->count = 0;
        stream->lead = stream->direct ? (size_t)(stream->position % BLOCK_BYTES) : 0;
    }
    return number;
}

static void copy_in(struct write_buffer *stream, struct bytes data)
{
    ASSERT(stream->buffer);
    ASSERT(stream->lead + stream->count + data.count <= stream->buffer_bytes);

    memcpy(stream->buffer + stream->lead + stream->count, data.data, data.count);
    stream->count += data.count;
}

/* Fill the buffer completely before each flush, so that writes end on a block boundary. */
static int put_direct(struct write_buffer *stream, struct bytes data)
{
    ASSERT(stream->lead + stream->count < stream->buffer_bytes);

    if (stream->is_padded && stream->count == 0 && stream->lead > 0) {
        int number = read_lead(stream);
        if (number != 0) {
            return number;
        }
    }
    while (data.count > 0) {
        size_t space = stream->buffer_bytes - stream->lead - stream->count;
        size_t count = data.count < space ? data.count : space;
        copy_in(stream, (struct bytes){.data = data.data, .count = count});
        data = (struct bytes){.data = data.data + count, .count = data.count - count};
        int number = count == space ? write_buffer_flush(stream) : 0;
        if (number != 0) {
            return number;
        }
    }
    return 0;
}

static int put(struct write_buffer *stream, struct bytes data)
{
    ASSERT(data.count > 0);
    ASSERT(stream->file);

    if (stream->direct) {
        return put_direct(stream, data);
    }
    int number = 0;
    bool is_apart =
        stream->is_in_place && stream->count > 0 && data.data != stream->pending + stream->count;
    if (is_apart || stream->count + data.count > stream->buffer_bytes) {
        number = write_buffer_flush(stream);
    }
    if (number != 0) {
        return number;
    }
    if (data.count >= stream->buffer_bytes) {
        ASSERT(stream->count == 0);
        number = io_write_whole(stream->io, stream->file, data, stream->position, false);
        return number == 0 ? advance(stream, data.count) : number;
    }
    if (stream->is_in_place) {
        stream->pending = stream->count > 0 ? stream->pending : data.data;
        stream->count += data.count;
        return 0;
    }
    if (!stream->buffer) {
        stream->buffer = io_alloc_raw(stream->io, stream->buffer_bytes, BLOCK_BYTES);
    }
    if (!stream->buffer) {
        return ENOMEM;
    }
    copy_in(stream, data);
    return 0;
}

int write_buffer_put(struct write_buffer *stream, struct bytes data)
{
    int number = 0;
    while (number == 0 && data.count > 0) {
        int64_t at = stream->position + (int64_t)stream->count;
        while (stream->skip_count > 0 && stream->skips->end <= at) {
            stream->skips++;
            stream->skip_count--;
        }
        if (stream->skip_count == 0) {
            return put(stream, data);
        }
        bool is_skipped = at >= stream->skips->first;
        size_t count = (size_t)((is_skipped ? stream->skips->end : stream->skips->first) - at);
        count = count < data.count ? count : data.count;
        if (is_skipped) { /* SEG-18 */
            number = write_buffer_flush(stream);
            stream->position += (int64_t)count;
            stream->lead = 0; /* The next write starts where the skipped blocks end. */
        } else {
            number = put(stream, (struct bytes){data.data, count});
        }
        data = (struct bytes){data.data + count, data.count - count};
    }
    return number;
}

void write_buffer_deinit(struct write_buffer *stream)
{
    ASSERT(stream->io || !stream->buffer);

    if (stream->buffer && !stream->is_borrowed) {
        io_free(stream->io, stream->buffer);
    }
    *stream = (struct write_buffer){.io = NULL};
}
