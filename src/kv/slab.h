/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The slab allocator (pool) that provides all of a table's memory.
 *
 * A table holds millions of small objects that are allocated and freed individually, and all freed
 * when it closes. Using malloc would add a header to each, scatter them over small pages, and make
 * closing slow. The pool instead allocates chunks, using huge pages once it is large enough, and
 * divides them into 64 KiB units. A unit is either used whole or becomes a slab of equally sized
 * objects.
 *
 *     chunk    | unit | unit | unit | ...           2 MiB or more (64 KiB in a small pool)
 *     unit     | slab header | object | object | ...
 *
 * Units are aligned to their size, so an object's slab is found from its address. An object too
 * large for a slab gets its own allocation with the same kind of header. An empty slab becomes a
 * free unit, available to any size class. Not thread-safe.
 *
 * Freed objects leave holes. To get rid of them, the pool drains its sparsest chunks: it stops
 * allocating from them, and frees each one as soon as it is empty. The owner of the objects moves
 * them out; see kv/defragment.h.
 *
 * Invariants:
 *   KV-5  A memory pool's `bytes` field counts the memory that it has allocated. The total of all
 *         pools that share a limit never exceeds `bytes_max`, except for a reserve: allocations
 *         that eventually free memory may exceed it by kv_pool_reserve_bytes. While a table is
 *         being loaded, KV-21 applies instead.
 *
 * References: J. Bonwick, "The slab allocator", 1994; docs/internals/kv.md.
 */
#pragma once

#include "base/limits.h"
#include "base/list.h"
#include "io/io.h"
#include "kv/kv_limits.h"

/* Size classes are 16 bytes apart up to 256 bytes; above that there are eight per power of two. */
#define KV_POOL_CLASSES 56

/* All fields except the counters are private. */
struct kv_pool {
    struct io *io;
    uint64_t bytes_max;
    uint64_t bytes; /* Total allocated from io. */
    /* The part of `bytes` that the page allocator (kv/cache_pages.h) holds. */
    uint64_t bytes_external;
    /* The size of the objects in use, here and in child pools. Unlike `bytes`, it shrinks when
     * objects are freed. */
    uint64_t bytes_used;
    uint64_t bytes_children; /* Allocated by child pools, which share this pool's limit. */
    struct kv_pool *parent;  /* The parent pool whose limit this one shares, or NULL. */
    uint64_t chunk_bytes;    /* The part of `bytes` that is in chunks. */
    uint64_t hole_bytes;     /* Free slots in slabs, and units that have been freed. */
    uint64_t fresh_bytes;    /* Units that have never been used. */
    /* The units that are free or fresh, here and in child pools. It stays 0 in a child. */
    uint64_t free_unit_bytes;
    /* The reserve starts here if that is above `bytes_max`. UINT64_MAX lifts the limit. */
    uint64_t loaded_bytes;
    struct list chunks;
    struct list slabs[KV_POOL_CLASSES]; /* Slabs that are not full, by size class. */
    struct list parked;                 /* Slabs that are not full, but in a draining chunk. */
    struct list large;                  /* Objects too large for a slab. */
};

/** Initialize an empty @pool with a memory limit of @bytes_max. @io must outlive it. Allocates
 * nothing. */
void kv_pool_init(struct kv_pool *pool, struct io *io, uint64_t bytes_max);

/** Make the empty @pool share the limit of @parent, which must outlive it and have no parent
 * itself. */
void kv_pool_set_parent(struct kv_pool *pool, struct kv_pool *parent);

/** Return the memory of @pool and of all pools that share its limit. */
static inline uint64_t kv_pool_total_bytes(const struct kv_pool *pool)
{
    const struct kv_pool *parent = pool->parent ? pool->parent : pool;
    return parent->bytes + parent->bytes_children;
}

/** Return by how much tombstones and moved objects may exceed a limit of @bytes_max. */
static inline uint64_t kv_pool_reserve_bytes(uint64_t bytes_max)
{
    return KV_POOL_URGENT_BYTES + (bytes_max / KV_DRAIN_SHARE);
}

/** Return whether the units that are in use in @pool and its children take more than @allowed_bytes
 * of the reserve. Any allocation can reuse memory that was once taken from the reserve, so the
 * caller must then stop adding data, or nothing would be left for deletes. @pool must have no
 * parent. */
bool kv_pool_is_overdrawn(const struct kv_pool *pool, uint64_t allowed_bytes);

/** Free all memory, including objects that are still allocated. */
void kv_pool_deinit(struct kv_pool *pool);

/**
 * Allocate @bytes of uninitialized, 16-byte aligned memory. Returns NULL if the pool is full or out
 * of memory. The caller must free it with kv_pool_free.
 *
 * @use_reserve allows exceeding the limit (KV-5), for allocations that eventually free memory, such
 * as tombstones.
 */
void *kv_pool_alloc(struct kv_pool *pool, size_t bytes, bool use_reserve);

/** Allocate a whole unit of KV_UNIT_BYTES, aligned to its size. Otherwise like kv_pool_alloc. */
void *kv_pool_alloc_unit(struct kv_pool *pool, bool use_reserve);

/** Preallocate up to @bytes in whole huge pages and prefault them, so that later writes do not wait
 * for the kernel to zero them. Best effort. */
void kv_pool_prefault(struct kv_pool *pool, uint64_t bytes);

/** Write to every page of @memory to fault it in. */
void kv_pool_touch(uint8_t *memory, size_t bytes);

/** Count @bytes allocated outside the pool against the pool's limit. Returns false if they do not
 * fit. With @use_reserve the limit may be exceeded, as in kv_pool_alloc. Undo with
 * kv_pool_uncharge. */
bool kv_pool_charge(struct kv_pool *pool, uint64_t bytes, bool use_reserve);

/** Undo a charge of @bytes made with kv_pool_charge. */
void kv_pool_uncharge(struct kv_pool *pool, uint64_t bytes);

/** Free @object, which came from kv_pool_alloc or kv_pool_alloc_unit. Does nothing if it is
 * NULL. */
void kv_pool_free(struct kv_pool *pool, void *object);

/* -- Draining -- */

/** Return the size of the holes that draining can remove. If @is_urgent, memory that has never been
 * used counts too. */
uint64_t kv_pool_waste_bytes(const struct kv_pool *pool, bool is_urgent);

/** Free the empty chunks, and start to drain sparse chunks whose objects take up to
 * 1/KV_DRAIN_SHARE of the pool. @is_urgent is as for kv_pool_waste_bytes. Returns whether any chunk
 * is draining. */
bool kv_pool_drain_begin(struct kv_pool *pool, bool is_urgent);

/** Allocate from the chunks that are still draining again. */
void kv_pool_drain_end(struct kv_pool *pool);

/** Return whether @object, which came from @pool, is in a draining chunk. */
bool kv_pool_is_draining(const struct kv_pool *pool, const void *object);

/** If @object is in a draining chunk, return new memory of its size, from the reserve if needed.
 * Return NULL if it is not, or if out of memory. */
void *kv_pool_alloc_if_draining(struct kv_pool *pool, const void *object);
