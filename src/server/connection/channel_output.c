/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The output of a client connection: writing its queue of responses.
 */
#include <string.h>

#include "server/connection/channel_internal.h"
#include "server/connection/reclaim.h"

/* PARTS_MAX limits the I/O vectors in one write. WRITES_MAX limits the writes to one connection in
 * one iteration of the event loop. */
enum { PARTS_MAX = 128, WRITES_MAX = 4 };

void channel_dequeue(struct channel *channel, size_t bytes)
{
    channel->first_sent += bytes;
    while (channel->first && channel->first_sent >= channel->first->bytes) {
        struct response *response = channel->first;
        channel->first = response->next;
        channel->first_sent -= response->bytes;
        channel->unsent_bytes -= response->bytes + CHANNEL_CALL_BYTES;
        channel->response.age_ms = 0;
        response->release(response); /* FRO-1 */
    }
}

/* The I/O vectors of one write. */
struct gather {
    struct iovec parts[PARTS_MAX];
    int count;
    size_t bytes;
    uint8_t *buffer; /* Small writes are copied here, which is cheaper than one iovec each. */
    size_t buffer_used;
};

static void gather_add(struct gather *gather, struct bytes piece)
{
    uint8_t *data = bytes_unconst(piece.data);
    if (piece.count <= CHANNEL_COPY_BYTES &&
        gather->buffer_used + piece.count <= CHANNEL_GATHER_BYTES) {
        data = memcpy(gather->buffer + gather->buffer_used, piece.data, piece.count);
        gather->buffer_used += piece.count;
    }
    struct iovec *last = gather->count > 0 ? &gather->parts[gather->count - 1] : nullptr;
    if (last && (uint8_t *)last->iov_base + last->iov_len == data) {
        last->iov_len += piece.count;
    } else {
        gather->parts[gather->count++] = (struct iovec){data, piece.count};
    }
    gather->bytes += piece.count;
}

static bool gather_is_full(const struct gather *gather)
{
    return gather->count == PARTS_MAX || gather->bytes >= CHANNEL_WRITE_BYTES;
}

/* Add the pieces of @response to @gather, except for their first @skip bytes. */
static void gather_response(struct gather *gather, const struct response *response, size_t skip)
{
    for (uint32_t index = 0; index < response->piece_count && !gather_is_full(gather); index++) {
        struct bytes piece = response->pieces[index];
        if (skip < piece.count) {
            gather_add(gather, (struct bytes){piece.data + skip, piece.count - skip});
        }
        skip -= MIN(skip, piece.count);
    }
}

/* Write once, starting at the first unsent byte. Return 0 or an errno value. */
static int write_once(struct channel *channel)
{
    struct gather gather;
    size_t skip = channel->first_sent;
    size_t written = 0;
    gather.count = 0;
    gather.bytes = 0;
    gather.buffer = channel->processor->write_buffer;
    gather.buffer_used = 0;
    for (const struct response *at = channel->first; at && !gather_is_full(&gather);
         at = at->next) {
        gather_response(&gather, at, skip);
        skip -= MIN(skip, at->bytes);
    }
    ASSERT(gather.bytes > 0 && gather.bytes <= channel->unsent_bytes);
    reclaim_limit_buffers(channel);
    socket_memory_before_write(&channel->socket, gather.bytes);
    int error = channel_stream_write(&channel->stream, gather.parts, gather.count, &written);
    socket_memory_after_write(&channel->socket);
    reclaim_count(channel);
    if (written > 0) {
        channel_counter_add(&channel->processor->bytes_sent, written);
        progress_add(&channel->response, written);
        channel->unwritten_ms = 0;
        channel_dequeue(channel, written);
    }
    return error;
}

int channel_write(struct channel *channel)
{
    int error = 0;
    for (int writes = 0;
         writes < WRITES_MAX && channel->first && channel->stream.is_writable && error == 0;
         writes++) {
        error = write_once(channel);
    }
    return error;
}
