/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits the memory that clients can hold in requests and in unsent responses.
 *
 * Requests and responses each have a share of limits.network_bytes. A quarter of the share for
 * requests is divided among the shards and kept for small requests, so the common case touches no
 * shared counter, and large requests cannot keep small ones out.
 *
 * When a large request ends, its shard keeps the reservation as credit for the next one, so a
 * steady load writes no shared counter either. Credit still counts toward the limits. A shard that
 * reaches a limit first takes back the credit of all shards, so credit never keeps a request out.
 *
 * A client can announce a long frame and never send it, so there is a limit on memory allocated for
 * bytes that have not arrived. Below that limit, a frame gets its whole buffer at once. Above it,
 * the buffer starts small and grows fourfold each time it is full. Enough memory for one frame of
 * the maximum size is always held back from these growing buffers. Otherwise they could use up all
 * memory and each wait forever for more.
 *
 * Invariants:
 *   CHM-1  the memory that clients reserve never exceeds three quarters of limits.network_bytes,
 *          which leaves the rest to the traffic between nodes
 *
 * Threads: struct client_memory is shared by all shards, and struct request_pool belongs to one.
 * Other shards touch only its credit.
 */
#pragma once

#include <stdalign.h>
#include <stdatomic.h>

#include "server/channel_limits.h"
#include "transport/buffer_pool.h"

struct memory_share {
    uint64_t bytes_max;
    _Atomic uint64_t bytes;
    /* Until this time, this memory budget counts as exhausted, and slow clients that hold memory
     * from it are disconnected. */
    _Atomic uint64_t short_until_ns;
};

struct client_memory {
    struct io *io;
    /* Tracks the combined memory use of client and peer connections. */
    struct transport *transport;
    uint32_t shard_count;
    uint64_t small_bytes_max;   /* Each shard's memory for small requests. */
    uint64_t credit_bytes_max;  /* For each shard. */
    struct request_pool *pools; /* The list is complete before any shard runs. */
    /* Shared by all shards, for requests that do not fit in a shard's own memory. */
    struct memory_share requests;
    struct memory_share responses;
    /* Total size of the buffers whose frames have not fully arrived. */
    _Atomic uint64_t provisional_bytes;
};

/* The buffer of one request frame. */
struct request_buffer {
    struct request_buffer *next; /* In the free list. */
    uint32_t count;              /* Usable size of `data`. */
    uint32_t bytes;              /* Allocation size plus an allowance for per-request state. */
    uint8_t class;
    bool is_shared; /* Counted in client_memory.requests. */
    bool is_provisional;
    alignas(max_align_t) uint8_t data[];
};

struct request_pool {
    struct client_memory *memory;
    struct request_pool *next;
    _Atomic uint64_t request_credit;     /* Unused bytes that count in memory->requests. */
    _Atomic uint64_t provisional_credit; /* Unused bytes that count in memory->provisional_bytes. */
    uint64_t small_bytes;
    uint64_t cached_bytes;
    struct request_buffer *cached[POOL_CLASSES];
};

/** Divide @network_bytes, which is also the memory limit of @transport, among @shard_count
 * shards. */
void client_memory_init(struct client_memory *memory,
                        struct io *io,
                        struct transport *transport,
                        uint64_t network_bytes,
                        uint32_t shard_count);

/** Give back to the transport's memory budget the bytes that client_memory_init reserved for small
 * requests. */
void client_memory_deinit(struct client_memory *memory);

/** Reserve @bytes from @share, the memory budget for either requests or responses. Return false if
 * they do not fit. */
MUST_CHECK bool client_memory_reserve(struct client_memory *memory,
                                      struct memory_share *share,
                                      uint64_t bytes);

/** Undo client_memory_reserve. */
void client_memory_release(struct client_memory *memory,
                           struct memory_share *share,
                           uint64_t bytes);

/** Add the zeroed @pool to @memory. It must stay allocated while any pool is in use. */
void request_pool_init(struct request_pool *pool, struct client_memory *memory);

/** Give back the credit of @pool. Any shard may call this. */
void request_pool_return_credit(struct request_pool *pool);

/** Return a buffer for a frame of @bytes, or NULL if the memory limit for requests is reached. When
 * memory is short, the buffer may be smaller than the frame, but it is always larger than the
 * @arrived bytes received so far. */
struct request_buffer *request_acquire(struct request_pool *pool, size_t bytes, size_t arrived);

/** Record that all bytes of @buffer have arrived. */
void request_confirm(struct request_pool *pool, struct request_buffer *buffer);

/** Release @buffer (NULL does nothing). */
void request_release(struct request_pool *pool, struct request_buffer *buffer);

/** Free the buffers that @pool keeps for reuse. */
void request_pool_trim(struct request_pool *pool);
