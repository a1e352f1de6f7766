/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pools of reference-counted frame buffers, one per lane, with a common memory limit.
 *
 * Size classes are powers of two plus 256 bytes for a header, because large frames usually carry a
 * batch with a round size. Released buffers are cached per class. Buffers above the largest class
 * are allocated exactly and not cached.
 *
 *   class 0: 512   1: 768   2: 1280   3: 2304   4: 4352  ...  12: 1 MiB + 256
 *
 * Cached buffers still count against the limit, so reusing one writes nothing that other pools use.
 * They are also a cache on the memory budget (io/budget.h), and shrink when memory is short.
 *
 * Received frames may use only a share of the limit, so that there is always memory for sending.
 * Each pool owns a part of that share, and borrows from the common rest when its part is full. One
 * pool can borrow only about half of the rest, so a stalled shard leaves memory for the others.
 *
 * Invariants:
 *   POOL-1  the total size of all buffers, in use and cached, never exceeds the common limit
 *   POOL-2  a buffer is returned to the pool exactly once, when its last reference is released
 *
 * Thread-safe. Each class has its own lock, and no other lock is taken under it.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "io/mutex.h"
#include "transport/transport.h"

#define POOL_CLASSES   13
#define POOL_ALIGNMENT 16 /* Alignment of a frame's data. */

#define POOL_CACHE_LINE_BYTES 64

struct connection;

enum pool_share_kind : uint8_t {
    POOL_SENT, /* Limited only by the total. */
    POOL_RECEIVED,
    POOL_BORROWED, /* Set by pool_acquire: received, but beyond the pool's own part. */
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
    enum pool_share_kind share;
};

struct pool_class {
    struct io_mutex lock;
    struct pool_buffer *first;
};

/* The memory limit that the pools of a transport have in common. */
struct pool_budget {
    alignas(POOL_CACHE_LINE_BYTES) uint64_t bytes_max;
    uint64_t borrowed_bytes_max;
    struct pool *pools;
    _Atomic uint64_t bytes; /* All buffers, in use or cached. */
    _Atomic uint64_t bytes_peak;
    _Atomic uint64_t borrowed_bytes;
    _Atomic uint64_t refused;
};

struct pool {
    alignas(POOL_CACHE_LINE_BYTES) struct io *io;
    struct pool_budget *budget;
    struct pool *next;                 /* The next pool of the budget. */
    uint64_t kept_bytes_max;           /* The limit on cached buffers while memory is ample. */
    _Atomic uint64_t cached_bytes_max; /* The limit now. */
    uint64_t charged_bytes;
    uint64_t received_bytes_max;
    _Atomic uint64_t cached_bytes;
    _Atomic uint64_t received_bytes; /* Total size of the POOL_RECEIVED buffers in use. */
    _Atomic uint64_t borrowed_bytes; /* Total size of the POOL_BORROWED buffers in use. */
    _Atomic uint64_t in_use_count;   /* Number of buffers in use. */
    struct pool_class classes[POOL_CLASSES];
};

struct pool_fit {
    uint32_t class; /* POOL_CLASSES if no class is large enough. */
    uint32_t capacity;
};

/** Return the smallest size class that holds @count bytes. */
struct pool_fit pool_fit_of(size_t count);

/** Initialize @pool as one of the @pool_count pools of @budget, in which only bytes_max is set at
 * first. @io and @budget must stay valid until pool_deinit. */
void pool_init(struct pool *pool, struct io *io, struct pool_budget *budget, uint32_t pool_count);

/** Free the cached buffers. No buffer may be in use. */
void pool_deinit(struct pool *pool);

/** Charge the cached buffers of @pool, and adapt their limit to the free memory. Only one thread
 * may call this. */
void pool_resize(struct pool *pool);

/** Free the cached buffers of all pools of @budget. */
void pool_budget_trim(struct pool_budget *budget);

/** Return an uninitialized buffer of @count bytes, or NULL at the limit. The caller must release it
 * with pool_release. */
struct transport_buffer *pool_acquire(struct pool *pool, size_t count, enum pool_share_kind share);

/** Return the pool_buffer that contains @buffer. */
static inline struct pool_buffer *pool_buffer_of(struct transport_buffer *buffer)
{
    return container_of(buffer, struct pool_buffer, shared);
}

/** Drop a reference to @buffer. If it was the last, set *@ret_bytes to the size counted against the
 * pool's limit, and return the connection that received the buffer, if any. Otherwise return
 * NULL. */
struct connection *pool_release(struct transport_buffer *buffer, uint32_t *ret_bytes);
