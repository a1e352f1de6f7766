/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/send_queue.h"

#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/io.h"
#include "transport/buffer_pool.h"

#define RING_CAPACITY_INITIAL 16

static_assert(TRANSPORT_BULK + 1 == SEND_QUEUE_PRIORITIES, "each priority has its queue");
static_assert(TRANSPORT_SMALL_BYTES < TRANSPORT_GATHER_BYTES, "several small frames are gathered");

/* -- The ring -- */

static struct transport_buffer **ring_slot(const struct send_ring *queue, uint32_t index)
{
    ASSERT(queue->capacity > 0);
    return &queue->frames[(queue->head + index) & (queue->capacity - 1)];
}

/* Ensure space for one more frame. Return false if out of memory or at the frame limit. */
static bool ring_grow(struct send_ring *queue, struct io *io)
{
    ASSERT(queue->count <= queue->capacity);

    if (queue->count < queue->capacity) {
        return true;
    }
    if (queue->capacity >= TRANSPORT_PENDING_FRAMES_MAX) {
        return false;
    }
    uint32_t capacity = queue->capacity == 0 ? RING_CAPACITY_INITIAL : 2 * queue->capacity;
    struct transport_buffer **frames = io_alloc(io, capacity * sizeof(void *), alignof(void *));
    if (!frames) {
        return false;
    }
    for (uint32_t i = 0; i < queue->count; i++) {
        frames[i] = *ring_slot(queue, i);
    }
    io_free(io, queue->frames);
    *queue = (struct send_ring){.frames = frames, .capacity = capacity, .count = queue->count};
    return true;
}

/* -- Queueing -- */

void send_queue_deinit(struct send_queue *send_queue, struct io *io)
{
    ASSERT(send_queue->count == 0);

    for (uint32_t i = 0; i < SEND_QUEUE_PRIORITIES; i++) {
        io_free(io, send_queue->queues[i].frames);
        send_queue->queues[i] = (struct send_ring){.frames = nullptr};
    }
}

enum pyr_err send_queue_push(struct send_queue *send_queue,
                             struct io *io,
                             enum transport_priority priority,
                             struct transport_buffer *frame,
                             uint64_t bytes_in_flight,
                             uint64_t bytes_max)
{
    ASSERT((uint32_t)priority < SEND_QUEUE_PRIORITIES);

    /* OUT-2: each priority above the lowest may exceed the queue limit by a small reserve. */
    uint64_t extra = bytes_max / TRANSPORT_PENDING_SHARE * (TRANSPORT_BULK - (uint32_t)priority);
    uint64_t waiting = send_queue->bytes + bytes_in_flight;
    if (waiting > 0 && waiting + frame->count > bytes_max + extra) {
        return PYR_ERR_BUSY;
    }
    struct send_ring *queue = &send_queue->queues[priority];
    if (!ring_grow(queue, io)) {
        return PYR_ERR_BUSY;
    }

    *ring_slot(queue, queue->count) = transport_buffer_retain(frame);
    queue->count++;
    send_queue->count++;
    send_queue->bytes += frame->count;
    return PYR_OK;
}

/* Return the nonempty queue with the highest priority, or NULL. */
static struct send_ring *send_queue_next(struct send_queue *send_queue)
{
    for (uint32_t i = 0; i < SEND_QUEUE_PRIORITIES; i++) {
        if (send_queue->queues[i].count > 0) {
            return &send_queue->queues[i];
        }
    }
    return nullptr;
}

static struct transport_buffer *send_queue_pop(struct send_queue *send_queue,
                                               struct send_ring *queue)
{
    ASSERT(queue->count > 0);

    struct transport_buffer *frame = *ring_slot(queue, 0);
    queue->head++;
    queue->count--;
    send_queue->count--;
    send_queue->bytes -= frame->count;
    return frame;
}

bool send_queue_has_full_write(const struct send_queue *send_queue)
{
    return send_queue->count >= BATCH_FRAMES_MAX || send_queue->bytes >= TRANSPORT_GATHER_BYTES;
}

uint64_t send_queue_fill(struct send_queue *send_queue, struct batch *batch)
{
    ASSERT(batch->frame_next == batch->frame_count);
    ASSERT(batch->span_next == batch->span_count);

    uint64_t bytes = 0;
    batch->frame_next = 0;
    batch->frame_count = 0;
    struct send_ring *queue = send_queue_next(send_queue);
    while (queue && batch->frame_count < BATCH_FRAMES_MAX && bytes < TRANSPORT_WRITE_BYTES) {
        struct transport_buffer *frame = send_queue_pop(send_queue, queue);
        batch->frames[batch->frame_count++] = frame;
        bytes += frame->count;
        queue = send_queue_next(send_queue);
    }
    return bytes;
}

/* -- Writing -- */

/* Return how many of the next frames are small enough to coalesce into one buffer. */
static uint32_t batch_small_count(const struct batch *batch)
{
    size_t bytes = 0;
    uint32_t index = batch->frame_next;
    ASSERT(batch->frame_next < batch->frame_count);

    while (index < batch->frame_count) {
        const struct transport_buffer *frame = batch->frames[index];
        if (frame->count > TRANSPORT_SMALL_BYTES || bytes + frame->count > TRANSPORT_GATHER_BYTES) {
            break;
        }
        bytes += frame->count;
        index++;
    }
    return index - batch->frame_next;
}

/* Copy the next @count frames into @gather and release them. */
static struct bytes batch_gather(struct batch *batch,
                                 uint32_t count,
                                 struct transport_buffer *gather)
{
    uint32_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct transport_buffer *frame = batch->frames[batch->frame_next++];
        ASSERT(bytes + frame->count <= gather->count);
        memcpy(gather->data + bytes, frame->data, frame->count);
        bytes += frame->count;
        transport_buffer_release(frame);
    }
    return (struct bytes){gather->data, bytes};
}

bool batch_build_spans(struct batch *batch, struct pool *pool)
{
    ASSERT(batch->span_next == batch->span_count);

    batch->span_next = 0;
    batch->span_count = 0;
    while (batch->frame_next < batch->frame_count && batch->span_count < BATCH_SPANS_MAX) {
        uint32_t small_count = batch_small_count(batch);
        struct transport_buffer *hold =
            small_count > 1 ? pool_acquire(pool, TRANSPORT_GATHER_BYTES, POOL_SENT) : nullptr;
        struct bytes span;
        if (hold) {
            span = batch_gather(batch, small_count, hold);
        } else {
            hold = batch->frames[batch->frame_next++];
            span = (struct bytes){hold->data, hold->count};
        }
        batch->spans[batch->span_count] = span;
        batch->span_buffers[batch->span_count] = hold;
        batch->span_count++;
    }
    return batch->span_count > 0;
}

bool batch_written(struct batch *batch, size_t count)
{
    while (batch->span_next < batch->span_count) {
        struct bytes *span = &batch->spans[batch->span_next];
        if (count < span->count) {
            span->data += count;
            span->count -= count;
            return false;
        }
        count -= span->count;
        transport_buffer_release(batch->span_buffers[batch->span_next]);
        batch->span_next++;
    }
    ASSERT(count == 0); /* OUT-1 */
    return true;
}

uint64_t send_queue_drop(struct send_queue *send_queue, struct batch *batch)
{
    uint64_t lost = batch->span_count - batch->span_next;

    while (batch->span_next < batch->span_count) {
        transport_buffer_release(batch->span_buffers[batch->span_next++]);
    }
    do {
        while (batch->frame_next < batch->frame_count) {
            transport_buffer_release(batch->frames[batch->frame_next++]);
            lost++;
        }
    } while (send_queue_fill(send_queue, batch) > 0);
    ASSERT(send_queue->bytes == 0);
    ASSERT(send_queue->count == 0);
    return lost;
}
