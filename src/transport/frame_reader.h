/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Splits a connection's incoming byte stream into frames.
 *
 * Each vectored read puts the rest of the current frame directly into that frame's buffer, and any
 * further bytes into a read buffer, from which frames are then copied. Many small frames therefore
 * cost one read, and only the start of a large frame is copied.
 *
 *   read ->  [ rest of frame c ][ read buffer: d | e | start of f ]
 *
 * A quiet connection uses a small inline read buffer. When a read fills it, a large one is taken
 * from the pool until reads become small again.
 *
 * Invariants:
 *   INB-1  the frame reader neither loses nor reorders bytes: the frames that it returns, together
 *          with the heartbeats between them, are exactly the bytes that it received
 *   INB-2  memory for a frame is allocated only after its length has been validated
 *
 * Used only by the connection's current reading thread.
 */
#pragma once

#include "base/limits.h"
#include "transport/transport.h"

/* Size of a frame's length prefix. */
#define FRAME_READER_PREFIX_BYTES 4

#define FRAME_READER_SPANS_MAX 2

struct pool;

struct frame_reader {
    struct pool *pool;
    struct transport_buffer *frame; /* The partly received frame, or NULL. */
    uint32_t frame_filled;          /* Bytes of the partial frame received so far. */
    uint32_t first;                 /* Start of the unparsed bytes in the read buffer. */
    uint32_t end;                   /* End of the unparsed bytes. */
    uint32_t quiet_reads;           /* Consecutive small reads. */
    struct transport_buffer *large; /* The large read buffer; NULL: use `small`. */
    uint8_t small[TRANSPORT_READ_BYTES_QUIET];
};

enum frame_reader_result {
    FRAME_READER_FRAME,     /* A frame was returned. */
    FRAME_READER_EMPTY,     /* No complete frame; read more. */
    FRAME_READER_NO_MEMORY, /* No buffer for the next frame; retry later. */
    FRAME_READER_TOO_LONG,  /* The next frame is too long; the stream cannot be recovered. */
};

/** Reset @frame_reader for a new connection. @pool must outlive it. */
void frame_reader_init(struct frame_reader *frame_reader, struct pool *pool);

/** Release the buffers of @frame_reader and discard the bytes in them. It can then read again. */
void frame_reader_deinit(struct frame_reader *frame_reader);

/** Fill @spans with the destination of the next read, and return their count. Call only after
 * FRAME_READER_EMPTY. */
uint32_t frame_reader_spans(struct frame_reader *frame_reader,
                            struct bytes_mut spans[FRAME_READER_SPANS_MAX]);

/** Record that @count bytes were read into the buffers that frame_reader_spans returned. */
void frame_reader_advance(struct frame_reader *frame_reader, size_t count);

/** Return the next complete frame in *@ret_frame; the caller must release it. If it exceeds
 * @bytes_max, return FRAME_READER_TOO_LONG with its announced size in *@ret_bytes. */
enum frame_reader_result frame_reader_next(struct frame_reader *frame_reader,
                                           uint32_t bytes_max,
                                           struct transport_buffer **ret_frame,
                                           uint64_t *ret_bytes);
