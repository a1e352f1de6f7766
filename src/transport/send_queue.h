/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection's outgoing frames: priority queues, and the batch that is being written.
 *
 * There is one queue per priority, and higher priorities go first. A frame that has been started is
 * always finished. A batch is a group of frames dequeued together and written with up to eight I/O
 * vectors. The vectors point at the frames themselves; only runs of small frames are copied into
 * one buffer.
 *
 * The queues share a limit on their total bytes. Frames of the lowest priority may use all of it,
 * and each higher priority may exceed it slightly, so queued appends never block a heartbeat.
 *
 * Invariants:
 *   OUT-1  frames of one priority are sent whole and in the order in which they were queued
 *   OUT-2  the bytes in a send queue never exceed its limit, with two exceptions: an empty queue
 *          accepts one frame of any size, and higher-priority frames may use extra space that is
 *          set aside for them
 *
 * The connection's lock guards the queues. The writing thread owns the batch and uses it without
 * the lock. Frames must not be released under the lock, because releasing a frame that arrived on
 * the same connection takes that lock. Each queued frame holds one reference.
 */
#pragma once

#include "transport/transport.h"

#define SEND_QUEUE_PRIORITIES 3
#define BATCH_SPANS_MAX       8
#define BATCH_FRAMES_MAX      128

struct io;
struct pool;

/* A ring buffer of frames that doubles when full. */
struct send_ring {
    struct transport_buffer **frames;
    uint32_t capacity; /* Capacity: a power of two, or 0. */
    uint32_t head;     /* Index of the first frame, modulo the capacity. */
    uint32_t count;
};

struct send_queue {
    struct send_ring queues[SEND_QUEUE_PRIORITIES];
    uint64_t bytes; /* Total queued bytes. */
    uint32_t count; /* Total queued frames. */
};

/* Frames dequeued together, and the I/O vectors being written. */
struct batch {
    /* The dequeued frames. Those from frame_next on have no I/O vector yet. */
    struct transport_buffer *frames[BATCH_FRAMES_MAX];
    uint32_t frame_count;
    uint32_t frame_next;
    struct bytes spans[BATCH_SPANS_MAX]; /* Unwritten data. */
    /* The buffer that each span points into. */
    struct transport_buffer *span_buffers[BATCH_SPANS_MAX];
    uint32_t span_count;
    uint32_t span_next;
};

/** Free the memory of @send_queue, which must be empty or zeroed. */
void send_queue_deinit(struct send_queue *send_queue, struct io *io);

/**
 * Queue a reference to @frame. @bytes_in_flight, which are already being written, count against the
 * limit.
 *
 * PYR_ERR_BUSY: @bytes_max would be exceeded, or the ring cannot grow.
 */
enum pyr_err send_queue_push(struct send_queue *send_queue,
                             struct io *io,
                             enum transport_priority priority,
                             struct transport_buffer *frame,
                             uint64_t bytes_in_flight,
                             uint64_t bytes_max);

/** Return whether enough is queued for a full write. */
bool send_queue_has_full_write(const struct send_queue *send_queue);

/** Move the next frames from @send_queue into the empty @batch. Return their size, or 0 if none are
 * queued. */
uint64_t send_queue_fill(struct send_queue *send_queue, struct batch *batch);

/** Build I/O vectors from the next frames of @batch; all previous vectors must have been written.
 * Small frames are coalesced if @pool has a buffer. Return whether there is anything to write. */
bool batch_build_spans(struct batch *batch, struct pool *pool);

/** Advance past @count written bytes and release the finished buffers. Return whether all spans are
 * written. */
bool batch_written(struct batch *batch, size_t count);

/** Discard everything in @send_queue and @batch, and return the number of lost frames. */
uint64_t send_queue_drop(struct send_queue *send_queue, struct batch *batch);
