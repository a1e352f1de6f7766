/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/buffer_pool - the buffers of frames: counted holders, reuse, one bound for all.
 *
 * Buffers come in classes, each twice as large as the one before, and with room for a header beyond
 * the round number, since what is large about a frame is usually a batch of a round number of
 * bytes. What is given back is kept for the next of its class. Above the largest class a buffer is
 * made for its frame and freed after it.
 *
 *   class 0: 512   1: 768   2: 1280   3: 2304   4: 4352  ...  12: 1 MiB + 256      beyond: as asked
 *
 * Buffers for what arrives may take a share of all bytes only, so that a flood of requests leaves
 * memory for the answers that would end it.
 *
 * Invariants:
 *   POOL-1  bytes of all buffers, held and kept, never exceed the pool's most
 *   POOL-2  a buffer is given back once, by its last holder
 *
 * Threads: any. Each class has a lock of its own, under which nothing else is locked.
 */
#ifndef TRANSPORT_BUFFER_POOL_H
#define TRANSPORT_BUFFER_POOL_H

#include <pthread.h>
#include <stdalign.h>
#include <stdatomic.h>

#include "transport/transport.h"

#define POOL_CLASSES   13
#define POOL_ALIGNMENT 16 /* Of a frame's bytes. */

struct connection;

/* A buffer with the fields that its holders do not see. Its bytes follow it. */
struct pool_buffer {
    alignas(POOL_ALIGNMENT) struct transport_buffer shared;
    struct pool *pool;
    struct connection *origin; /* Whose window it fills; NULL unless it was handed out there. */
    struct pool_buffer *next;  /* In its class, while it is kept. */
    _Atomic uint32_t holders;
    uint32_t bytes; /* All that it takes of the pool. */
    uint32_t class; /* POOL_CLASSES: made for one frame. */
    bool is_received;
};

struct pool_class {
    pthread_mutex_t lock;
    struct pool_buffer *first;
};

struct pool {
    struct io *io;
    uint64_t bytes_max;
    uint64_t received_bytes_max;
    _Atomic uint64_t bytes; /* Held and kept. */
    _Atomic uint64_t bytes_most;
    _Atomic uint64_t kept_bytes;
    _Atomic uint64_t received_bytes; /* Of buffers for what arrives, held. */
    _Atomic uint64_t refused;
    _Atomic uint64_t held; /* Buffers that somebody holds. */
    struct pool_class classes[POOL_CLASSES];
};

/** Set up @pool for at most @bytes_max bytes. Keeps @io. Undone by pool_deinit. */
void pool_init(struct pool *pool, struct io *io, uint64_t bytes_max);

/** Free what @pool keeps. Nobody holds a buffer any more. */
void pool_deinit(struct pool *pool);

/** Return a buffer of @count bytes, of any content, for something that arrives or to be sent; NULL
 * if there is no memory for it. Gives: pool_release. */
struct transport_buffer *pool_acquire(struct pool *pool, size_t count, bool is_received);

/** Return the fields behind @buffer. */
static inline struct pool_buffer *pool_buffer_of(struct transport_buffer *buffer)
{
    return container_of(buffer, struct pool_buffer, shared);
}

/**
 * Let go of @buffer. If the caller was the last holder of one that arrived, return its origin and
 * set
 * *@ret_bytes to what it took; else return NULL.
 */
struct connection *pool_release(struct transport_buffer *buffer, uint32_t *ret_bytes);

#endif /* TRANSPORT_BUFFER_POOL_H */
