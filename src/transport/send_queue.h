/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/send_queue - what waits to be sent on one connection, and what is being written.
 *
 *   transport_send -> outbox_push -> [queue by priority] -> outbox_fill -> batch -> the stream
 *
 * There is a queue for each priority, and a higher one goes first; what was begun is finished, so
 * that frames stay whole. A batch is what is taken out at once; the kernel is given up to eight
 * spans of it, which are the frames themselves, without a copy. Only where many small ones wait are
 * they copied together.
 *
 *   queues    urgent: a         batch: | a | b c d e  (gathered) | f ...
 *             ack:    b c d e                                     ^ written up to here
 *             bulk:   f g
 *
 * The bulk may take all the room that there is, a higher priority a little more: a heartbeat never
 * finds the door shut because of appends.
 *
 * Invariants:
 *   OUT-1  frames of one priority leave in the order in which they came, each whole
 *   OUT-2  what waits never exceeds the most that was asked for, but for one frame where nothing
 *          waits, and the share of the higher priorities
 *
 * Threads: the connection's lock guards the outbox; the batch belongs to whom writes, without the
 * lock, under which no frame is let go of: it may have arrived on this very connection.
 * Memory: a frame in them is held once.
 */
#ifndef TRANSPORT_SEND_QUEUE_H
#define TRANSPORT_SEND_QUEUE_H

#include "transport/transport.h"

#define OUTBOX_PRIORITIES 3
#define BATCH_SPANS_MAX   8
#define BATCH_FRAMES_MAX  128

struct io;
struct pool;

/* A ring of frames, which doubles as it fills. */
struct outbox_queue {
    struct transport_buffer **frames;
    uint32_t room; /* A power of two, or 0. */
    uint32_t head; /* The first frame; counts on, and is cut to the ring. */
    uint32_t count;
};

struct outbox {
    struct outbox_queue queues[OUTBOX_PRIORITIES];
    uint64_t bytes; /* In the queues. */
    uint32_t count; /* Frames in the queues. */
};

/* What was taken out of the queues at once, and the part of it that is being written. */
struct batch {
    struct transport_buffer *frames[BATCH_FRAMES_MAX]; /* Those not yet in spans: from `next` on. */
    uint32_t frame_count;
    uint32_t frame_next;
    struct bytes spans[BATCH_SPANS_MAX];             /* What is not written yet, */
    struct transport_buffer *holds[BATCH_SPANS_MAX]; /* and what each lies in. */
    uint32_t span_count;
    uint32_t span_next;
};

/** Free the tables of @outbox, which is empty. Accepts a zeroed one. */
void outbox_deinit(struct outbox *outbox, struct io *io);

/**
 * Put @frame at the end of its queue and hold it. @bytes_busy are being written already, and count.
 *
 * PYR_ERR_BUSY if more than @bytes_max would wait, or there is no memory for the table.
 */
MUST_CHECK enum pyr_err outbox_push(struct outbox *outbox,
                                    struct io *io,
                                    enum transport_priority priority,
                                    struct transport_buffer *frame,
                                    uint64_t bytes_busy,
                                    uint64_t bytes_max);

/** Return whether enough waits in @outbox to be written without waiting for more. */
bool outbox_is_batch(const struct outbox *outbox);

/** Move what goes next from @outbox into the empty @batch. Return its bytes, 0 if nothing waits. */
uint64_t outbox_fill(struct outbox *outbox, struct batch *batch);

/** Make spans of the next frames of @batch, whose spans are all written; small ones are copied
 * together into a buffer of @pool, if it gives one. Return whether there are any. */
bool batch_pack(struct batch *batch, struct pool *pool);

/** Say that the first @count bytes of the spans are written; let go of what is done. Return whether
 * all of them are. */
bool batch_written(struct batch *batch, size_t count);

/** Drop all that is in @outbox and @batch. Return how many frames are lost. */
uint64_t outbox_drop(struct outbox *outbox, struct batch *batch);

#endif /* TRANSPORT_SEND_QUEUE_H */
