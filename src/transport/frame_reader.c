/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/frame_reader.h"

#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "transport/buffer_pool.h"

/* Release the large read buffer after this many consecutive small reads. */
#define QUIET_READS_MAX 64

void frame_reader_init(struct frame_reader *frame_reader, struct pool *pool)
{
    frame_reader->pool = pool;
    frame_reader->frame = nullptr;
    frame_reader->frame_filled = 0;
    frame_reader->first = 0;
    frame_reader->end = 0;
    frame_reader->quiet_reads = 0;
    frame_reader->large = nullptr;
}

void frame_reader_deinit(struct frame_reader *frame_reader)
{
    transport_buffer_release(frame_reader->frame);
    transport_buffer_release(frame_reader->large);
    frame_reader_init(frame_reader, frame_reader->pool);
}

static struct bytes_mut read_buffer_of(struct frame_reader *reader)
{
    if (reader->large) {
        return (struct bytes_mut){reader->large->data, reader->large->count};
    }
    return (struct bytes_mut){reader->small, sizeof reader->small};
}

/* Switch between the small and the large read buffer as needed. The buffer must be empty, except
 * for an incomplete length prefix of the next frame. */
static void read_buffer_adapt(struct frame_reader *reader)
{
    uint32_t count = reader->end - reader->first;
    ASSERT(count < FRAME_READER_PREFIX_BYTES);

    uint8_t rest[FRAME_READER_PREFIX_BYTES];
    memcpy(rest, read_buffer_of(reader).data + reader->first, count);
    if (!reader->large && reader->end == sizeof reader->small) {
        reader->large = pool_acquire(reader->pool, TRANSPORT_READ_BYTES, POOL_RECEIVED);
        reader->quiet_reads = 0;
    } else if (reader->large && reader->quiet_reads >= QUIET_READS_MAX) {
        transport_buffer_release(reader->large);
        reader->large = nullptr;
    }
    memcpy(read_buffer_of(reader).data, rest, count);
    reader->first = 0;
    reader->end = count;
}

uint32_t frame_reader_spans(struct frame_reader *frame_reader,
                            struct bytes_mut spans[FRAME_READER_SPANS_MAX])
{
    uint32_t span_count = 0;
    read_buffer_adapt(frame_reader);
    struct bytes_mut read_buffer = read_buffer_of(frame_reader);
    read_buffer.data += frame_reader->end;
    read_buffer.count -= frame_reader->end;
    if (frame_reader->frame) {
        ASSERT(frame_reader->end == 0);
        struct transport_buffer *frame = frame_reader->frame;
        spans[span_count++] = (struct bytes_mut){
            .data = frame->data + frame_reader->frame_filled,
            .count = frame->count - frame_reader->frame_filled,
        };
        /* After a large frame, read only a little ahead: the next frame is probably large too, and
         * whatever is read ahead must be copied. */
        if (frame->count >= TRANSPORT_LARGE_BYTES &&
            read_buffer.count > TRANSPORT_READ_BYTES_QUIET) {
            read_buffer.count = TRANSPORT_READ_BYTES_QUIET;
        }
    }
    spans[span_count++] = read_buffer;
    return span_count;
}

void frame_reader_advance(struct frame_reader *frame_reader, size_t count)
{
    ASSERT(count > 0);

    frame_reader->quiet_reads =
        count <= TRANSPORT_READ_BYTES_QUIET ? frame_reader->quiet_reads + 1 : 0;
    if (frame_reader->frame) {
        size_t missing = frame_reader->frame->count - frame_reader->frame_filled;
        size_t taken = MIN(count, missing);
        frame_reader->frame_filled += (uint32_t)taken;
        count -= taken;
    }
    frame_reader->end += (uint32_t)count;
    ASSERT(frame_reader->end <= read_buffer_of(frame_reader).count); /* INB-1 */
}

/* Allocate a frame of @bytes, and copy the part that has arrived into it. Return false if out of
 * memory. */
static bool frame_begin(struct frame_reader *reader, uint32_t bytes)
{
    uint32_t count = reader->end - reader->first;

    reader->frame = pool_acquire(reader->pool, bytes, POOL_RECEIVED);
    if (!reader->frame) {
        return false;
    }
    reader->frame_filled = MIN(count, bytes);
    memcpy(reader->frame->data, read_buffer_of(reader).data + reader->first, reader->frame_filled);
    reader->first += reader->frame_filled;
    return true;
}

enum frame_reader_result frame_reader_next(struct frame_reader *frame_reader,
                                           uint32_t bytes_max,
                                           struct transport_buffer **ret_frame,
                                           uint64_t *ret_bytes)
{
    while (!frame_reader->frame) {
        if (frame_reader->end - frame_reader->first < FRAME_READER_PREFIX_BYTES) {
            return FRAME_READER_EMPTY;
        }
        uint64_t bytes =
            (uint64_t)get_le32(read_buffer_of(frame_reader).data + frame_reader->first) +
            FRAME_READER_PREFIX_BYTES;
        if (bytes == FRAME_READER_PREFIX_BYTES) {
            frame_reader->first += FRAME_READER_PREFIX_BYTES; /* A heartbeat. */
            continue;
        }
        if (bytes > bytes_max) {
            *ret_bytes = bytes;
            return FRAME_READER_TOO_LONG;
        }
        if (!frame_begin(frame_reader, (uint32_t)bytes)) { /* INB-2 TRP-2 */
            return FRAME_READER_NO_MEMORY;
        }
    }

    if (frame_reader->frame_filled < frame_reader->frame->count) {
        ASSERT(frame_reader->first == frame_reader->end);
        return FRAME_READER_EMPTY;
    }
    *ret_frame = frame_reader->frame;
    frame_reader->frame = nullptr;
    frame_reader->frame_filled = 0;
    return FRAME_READER_FRAME;
}
