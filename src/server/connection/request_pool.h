/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The buffers of request frames. Released buffers are kept for reuse, as a cache on the memory
 * budget (io/budget.h).
 *
 * Threads: a pool belongs to one shard.
 */
#pragma once

#include "transport/buffer_pool.h"

/* The buffer of one request frame. */
struct request_buffer {
    struct request_buffer *next; /* In the free list. */
    uint32_t count;              /* Usable size of `data`. */
    uint32_t bytes;              /* Allocation size. */
    uint8_t class;
    alignas(max_align_t) uint8_t data[];
};

/* To initialize a pool, set `io` and zero the other fields. It keeps no buffers until the first
 * call of request_pool_resize. */
struct request_pool {
    struct io *io;
    uint64_t cached_bytes;
    uint64_t cached_bytes_max;
    uint64_t charged_bytes;
    struct request_buffer *cached[POOL_CLASSES];
};

/** Return a buffer of @count bytes, or NULL if memory runs out. */
struct request_buffer *request_acquire(struct request_pool *pool, size_t count);

/** Release @buffer (NULL does nothing). */
void request_release(struct request_pool *pool, struct request_buffer *buffer);

/** Charge the buffers that @pool keeps, and adapt their limit to the free memory. */
void request_pool_resize(struct request_pool *pool);

/** Free the buffers that @pool keeps for reuse. */
void request_pool_trim(struct request_pool *pool);
