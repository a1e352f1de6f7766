/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/frame_reader.h"

#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "transport/buffer_pool.h"

/* After a frame this large, expect another one and read little ahead, to avoid copying it. */
#define LARGE_FRAME_BYTES (16 * KIB)

/* Release the large read buffer after this many consecutive small reads. */
#define QUIET_READS_MAX 64

void inbox_init(struct inbox *inbox, struct pool *pool)
{
    inbox->pool = pool;
    inbox->frame = NULL;
    inbox->frame_filled = 0;
    inbox->first = 0;
    inbox->end = 0;
    inbox->quiet_reads = 0;
    inbox->large = NULL;
}

void inbox_deinit(struct inbox *inbox)
{
    ASSERT(inbox->end >= inbox->first);

    transport_buffer_release(inbox->frame);
    transport_buffer_release(inbox->large);
    inbox->frame = NULL;
    inbox->large = NULL;
}

static struct bytes_mut inbox_basin(struct inbox *inbox)
{
    if (inbox->large) {
        return (struct bytes_mut){inbox->large->data, inbox->large->count};
    }
    return (struct bytes_mut){inbox->small, sizeof inbox->small};
}

/* Switch between the small and large read buffer. At most a partial length prefix is buffered. */
static void inbox_choose_basin(struct inbox *inbox)
{
    uint32_t count = inbox->end - inbox->first;
    ASSERT(count < INBOX_LENGTH_BYTES);

    uint8_t rest[INBOX_LENGTH_BYTES];
    memcpy(rest, inbox_basin(inbox).data + inbox->first, count);
    if (!inbox->large && inbox->end == sizeof inbox->small) {
        inbox->large = pool_acquire(inbox->pool, TRANSPORT_READ_BYTES, true);
        inbox->quiet_reads = 0;
    } else if (inbox->large && inbox->quiet_reads >= QUIET_READS_MAX) {
        transport_buffer_release(inbox->large);
        inbox->large = NULL;
    }
    memcpy(inbox_basin(inbox).data, rest, count);
    inbox->first = 0;
    inbox->end = count;
}

uint32_t inbox_spans(struct inbox *inbox, struct bytes_mut spans[INBOX_SPANS_MAX])
{
    uint32_t span_count = 0;
    inbox_choose_basin(inbox);
    struct bytes_mut basin = inbox_basin(inbox);
    basin.data += inbox->end;
    basin.count -= inbox->end;
    if (inbox->frame) {
        ASSERT(inbox->end == 0);
        struct transport_buffer *frame = inbox->frame;
        spans[span_count++] = (struct bytes_mut){
            .data = frame->data + inbox->frame_filled,
            .count = frame->count - inbox->frame_filled,
        };
        if (frame->count >= LARGE_FRAME_BYTES && basin.count > TRANSPORT_READ_BYTES_QUIET) {
            basin.count = TRANSPORT_READ_BYTES_QUIET;
        }
    }
    spans[span_count++] = basin;
    return span_count;
}

void inbox_arrived(struct inbox *inbox, size_t count)
{
    ASSERT(count > 0);

    inbox->quiet_reads = count <= TRANSPORT_READ_BYTES_QUIET ? inbox->quiet_reads + 1 : 0;
    if (inbox->frame) {
        size_t missing = inbox->frame->count - inbox->frame_filled;
        size_t taken = count < missing ? count : missing;
        inbox->frame_filled += (uint32_t)taken;
        count -= taken;
    }
    inbox->end += (uint32_t)count;
    ASSERT(inbox->end <= inbox_basin(inbox).count); /* INB-1 */
}

/* Allocate a frame of @bytes and copy its already buffered part. Return false if out of memory. */
static bool inbox_begin(struct inbox *inbox, uint32_t bytes)
{
    struct transport_buffer *frame = pool_acquire(inbox->pool, bytes, true);
    ASSERT(!inbox->frame);
    ASSERT(bytes > INBOX_LENGTH_BYTES);

    if (!frame) {
        return false;
    }
    uint32_t count = inbox->end - inbox->first;
    uint32_t taken = count < bytes ? count : bytes;
    memcpy(frame->data, inbox_basin(inbox).data + inbox->first, taken);
    inbox->first += taken;
    inbox->frame = frame;
    inbox->frame_filled = taken;
    return true;
}

enum inbox_outcome inbox_next(struct inbox *inbox,
                              uint32_t bytes_max,
                              struct transport_buffer **ret_frame,
                              uint64_t *ret_bytes)
{
    while (!inbox->frame) {
        if (inbox->end - inbox->first < INBOX_LENGTH_BYTES) {
            return INBOX_EMPTY;
        }
        uint64_t bytes =
            (uint64_t)get_le32(inbox_basin(inbox).data + inbox->first) + INBOX_LENGTH_BYTES;
        if (bytes == INBOX_LENGTH_BYTES) {
            inbox->first += INBOX_LENGTH_BYTES; /* A heartbeat. */
            continue;
        }
        if (bytes > bytes_max) {
            *ret_bytes = bytes;
            return INBOX_BAD;
        }
        if (!inbox_begin(inbox, (uint32_t)bytes)) { /* INB-2 TRP-2 */
            return INBOX_NO_MEMORY;
        }
    }

    if (inbox->frame_filled < inbox->frame->count) {
        ASSERT(inbox->first == inbox->end);
        return INBOX_EMPTY;
    }
    *ret_frame = inbox->frame;
    inbox->frame = NULL;
    return INBOX_FRAME;
}
