/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pool of reference-counted frame buffers with a global memory limit.
 *
 * Size classes are powers of two plus 256 bytes for a header, because large frames usually carry a
 * batch with a round size. Released buffers are cached per class. Buffers above the largest class
 * are allocated exactly and not cached.
 *
 *   class 0: 512   1: 768   2: 1280   3: 2304   4: 4352  ...  12: 1 MiB + 256
 *
 * Received frames may use only a share of the limit, so that there is always memory for sending.
 *
 * Invariants:
 *   POOL-1  the total size of all buffers, in use and cached, never exceeds the pool's limit
 *   POOL-2  a buffer is returned to the pool exactly once, when its last reference is released
 *
 * Thread-safe. Each class has its own lock, and no other lock is taken under it.
 */
#ifndef TRANSPORT_BUFFER_POOL_H
#define TRANSPORT_BUFFER_POOL_H

#include <pthread.h>
#include <stdalign.h>
#include <stdatomic.h>

#include "io/mutex.h"
#include "transport/transport.h"

#define POOL_CLASSES   13
#define POOL_ALIGNMENT 16 /* Alignment of a frame's data. */

struct connection;

enum pool_share_kind {
    POOL_SENT, /* Limited only by the pool's total. */
    POOL_RECEIVED,
};

/* A buffer with its private fields. The data follows the struct. */
struct pool_buffer {
    alignas(POOL_ALIGNMENT) struct transport_buffer shared;
    struct pool *pool;
    /* The connection whose receive window this buffer counts against, or NULL. */
    struct connection *origin;
    struct pool_buffer *next; /* Free list link. */
    _Atomic uint32_t ref_count;
    uint32_t bytes; /* Size charged to the pool. */
    uint32_t class; /* Size class; POOL_CLASSES for an oversized buffer, which is not cached. */
    uint8_t share;  /* An enum pool_share_kind. */
};

struct pool_class {
    struct io_mutex lock;
    struct pool_buffer *first;
};

struct pool {
    struct io *io;
    uint64_t bytes_max;
    _Atomic uint64_t
        bytes; /* Total size of all buffers, in use or cached, and of all reservations. */
    _Atomic uint64_t bytes_peak;
    _Atomic uint64_t cached_bytes;
    _Atomic uint64_t received_bytes; /* Total size of the POOL_RECEIVED buffers in use. */
    _Atomic uint64_t refused;
    _Atomic uint64_t in_use_count; /* Number of buffers in use. */
    struct pool_class classes[POOL_CLASSES];
};

/** Initialize @pool with a limit of @bytes_max. @io must stay valid until pool_deinit. */
void pool_init(struct pool *pool, struct io *io, uint64_t bytes_max);

/** Free the cached buffers. No buffer may be in use. */
void pool_deinit(struct pool *pool);

/** Free all cached buffers. */
void pool_trim(struct pool *pool);

/** Return an uninitialized buffer of @count bytes, or NULL at the limit. The caller must release it
 * with pool_release. */
struct transport_buffer *pool_acquire(struct pool *pool, size_t count, enum pool_share_kind share);

/** Count @bytes against the memory limit of @pool, freeing cached buffers if needed. Return false
 * if that would exceed the limit. */
MUST_CHECK bool pool_reserve(struct pool *pool, uint64_t bytes);

/** Return the pool_buffer that contains @buffer. */
static inline struct pool_buffer *pool_buffer_of(struct transport_buffer *buffer)
{
    return container_of(buffer, struct pool_buffer, shared);
}

/** Drop a reference to @buffer. If it was the last, set *@ret_bytes to the size counted against the
 * pool's limit, and return the connection that received the buffer, if any. Otherwise return
 * NULL. */
struct connection *pool_release(struct transport_buffer *buffer, uint32_t *ret_bytes);

#endif /* TRANSPORT_BUFFER_POOL_H */
