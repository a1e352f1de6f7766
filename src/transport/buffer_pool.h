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
 * Each buffer belongs to a share with its own limit. Clients therefore cannot take the memory that
 * replication needs, and unread responses cannot take the memory that requests need. The last
 * quarter of each client share is reserved for small frames.
 *
 * Invariants:
 *   POOL-1  the total size of all buffers, in use and cached, never exceeds the pool's limit
 *   POOL-2  a buffer is returned to the pool exactly once, when its last reference is released
 *   POOL-3  requests and responses of clients together never use more than three quarters of the
 *           pool's limit
 *
 * Thread-safe. Each class has its own lock, and no other lock is taken under it.
 */
#ifndef TRANSPORT_BUFFER_POOL_H
#define TRANSPORT_BUFFER_POOL_H

#include <pthread.h>
#include <stdalign.h>
#include <stdatomic.h>

#include "transport/transport.h"

#define POOL_CLASSES   13
#define POOL_ALIGNMENT 16 /* Alignment of a frame's data. */

struct connection;

enum pool_share_kind {
    POOL_SENT,      /* Frames sent to other nodes. Limited only by the pool's total. */
    POOL_RECEIVED,  /* Frames from nodes. */
    POOL_REQUESTS,  /* Frames from clients. */
    POOL_RESPONSES, /* Frames for clients. */
    POOL_SHARES,
};

struct pool_share {
    uint64_t bytes_max;
    uint64_t large_bytes_max; /* The limit for buffers above TRANSPORT_LARGE_BYTES. */
    _Atomic uint64_t bytes;   /* Total size of the buffers in use. Not counted for POOL_SENT. */
    /* An allocation failed. Cleared by the transport's background thread. */
    _Atomic bool was_refused;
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
    bool is_provisional;
};

struct pool_class {
    pthread_mutex_t lock;
    struct pool_buffer *first;
};

struct pool {
    struct io *io;
    uint64_t bytes_max;
    _Atomic uint64_t bytes; /* Total size of all buffers, in use or cached. */
    _Atomic uint64_t bytes_peak;
    _Atomic uint64_t cached_bytes;
    _Atomic uint64_t provisional_bytes; /* See pool_acquire_provisional. */
    struct pool_share shares[POOL_SHARES];
    _Atomic uint64_t refused;
    _Atomic uint64_t in_use_count; /* Number of buffers in use. */
    struct pool_class classes[POOL_CLASSES];
};

/** Initialize @pool with a limit of @bytes_max. @io must stay valid until pool_deinit. */
void pool_init(struct pool *pool, struct io *io, uint64_t bytes_max);

/** Free the cached buffers. No buffer may be in use. */
void pool_deinit(struct pool *pool);

/** Return an uninitialized buffer of @count bytes, or NULL at the limit. The caller must release it
 * with pool_release. */
struct transport_buffer *pool_acquire(struct pool *pool, size_t count, enum pool_share_kind share);

/** Acquire a provisional buffer: a POOL_REQUESTS buffer for bytes that a client has not sent yet,
 * and may never send. Return NULL if all provisional buffers together would exceed @bytes_max. */
struct transport_buffer *pool_acquire_provisional(struct pool *pool,
                                                  size_t count,
                                                  uint64_t bytes_max);

/** Stop counting @buffer against the limit of pool_acquire_provisional, if it came from that
 * function. The caller must hold the only reference. */
void pool_confirm(struct transport_buffer *buffer);

/** Return whether more than seven eighths of @share are in use. */
bool pool_is_nearly_full(const struct pool *pool, enum pool_share_kind share);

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
