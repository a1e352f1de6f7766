/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/frame_reader - cuts the bytes that arrive on one connection into frames.
 *
 * One read brings as much as it can: the rest of the frame that is under way, straight to its
 * place, and behind it whatever follows into the basin, from which whole frames are copied out. So
 * many small frames cost one read, and a large one is copied but for its beginning.
 *
 *   read ->  [ rest of frame c ][ basin:  d | e | f's first bytes ]
 *
 *   inbox_next: c, d, e; then f gets its own buffer, and the next read goes on there
 *
 * The basin of a quiet connection is small and its own. One that a read has filled is exchanged for
 * a large one of the pool, until reads are small again.
 *
 * Invariants:
 *   INB-1  the bytes of the frames handed out, with the beats between them, are the bytes that
 * came, in their order INB-2  memory is taken for a frame only after its length was judged
 *
 * Threads: whoever reads from the connection, one at a time.
 */
#ifndef TRANSPORT_FRAME_READER_H
#define TRANSPORT_FRAME_READER_H

#include "base/limits.h"
#include "transport/transport.h"

/* The bytes that count a frame's bytes. */
#define INBOX_LENGTH_BYTES 4

#define INBOX_SPANS_MAX 2

struct pool;

struct inbox {
    struct pool *pool;
    struct transport_buffer *frame; /* Under way; NULL if none is, */
    uint32_t frame_filled;          /* and its bytes that are there. */
    uint32_t first;                 /* The bytes in the basin that were not looked at: from here */
    uint32_t end;                   /* to here. */
    uint32_t quiet_reads;           /* Small reads in a row into a large basin. */
    struct transport_buffer *large; /* The basin, if it is not the one below. */
    uint8_t small[TRANSPORT_READ_BYTES_QUIET];
};

enum inbox_outcome {
    INBOX_FRAME,     /* Here is one. */
    INBOX_EMPTY,     /* All is handed out: read on. */
    INBOX_NO_MEMORY, /* There is no buffer for the next frame: ask again later. */
    INBOX_BAD,       /* The next frame is too long; nothing behind it can be found. */
};

/** Make @inbox empty, for a new connection. Keeps @pool. */
void inbox_init(struct inbox *inbox, struct pool *pool);

/** Let go of what @inbox holds. */
void inbox_deinit(struct inbox *inbox);

/** Say where the next read is to go. Return how many spans there are. Only after INBOX_EMPTY. */
uint32_t inbox_spans(struct inbox *inbox, struct bytes_mut spans[INBOX_SPANS_MAX]);

/** Say that @count bytes were read into the spans. */
void inbox_arrived(struct inbox *inbox, size_t count);

/** Give the next whole frame in *@ret_frame, which the caller holds then, if there is one.
 * @bytes_max is the longest that is taken; *@ret_bytes is how long a bad one wants to be. */
enum inbox_outcome inbox_next(struct inbox *inbox,
                              uint32_t bytes_max,
                              struct transport_buffer **ret_frame,
                              uint64_t *ret_bytes);

#endif /* TRANSPORT_FRAME_READER_H */
