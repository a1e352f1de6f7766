/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/slab - the memory of a table: places of like size, side by side in large pages.
 *
 * Part of the path:  io -> [pool] -> entries, index and order of a table
 *
 * A table has millions of small things, which come and go one by one and end all at once. An
 * allocation for each would cost its header, scatter them over small pages, and make closing a
 * table a long walk. So memory is taken by chunks, a large page each once there is use for one, and
 * divided into units; a unit is a slab, places of one size behind a header, or it is used whole.
 *
 *     chunk    | unit | unit | unit | ...                     2 MiB, and 64 KiB before that
 *     unit     | slab header | place | place | place | ...
 *
 * What a place belongs to is found by its address: a unit begins at a multiple of its size. What is
 * too large for a slab is an allocation of its own behind such a header. A slab whose places are
 * all given back is a free unit again, for places of any other size.
 *
 * Invariants:
 *   KV-5  bytes is what the pool holds of io, and with bytes_led never above bytes_max but for what
 *         is urgent, and for that by KV_POOL_URGENT_BYTES at the most.
 *
 * Threads: one owner.   Memory: chunks, kept until the end.
 * Reference: J. Bonwick, "The slab allocator", 1994; docs/internals/kv.md.
 */
#ifndef KV_SLAB_H
#define KV_SLAB_H

#include "base/limits.h"
#include "io/io.h"

/* Places of up to 256 bytes come in steps of 16, larger ones in eight steps a doubling. */
#define KV_POOL_CLASSES 56

struct kv_chunk;
struct kv_slab;
struct kv_free;

/* Fields are private but for the numbers. */
struct kv_pool {
    struct io *io;
    uint64_t bytes_max;
    uint64_t bytes;          /* Held of io. */
    uint64_t bytes_borrowed; /* Of those, by others: the pages of a cache. */
    uint64_t bytes_led;      /* By the pools that it leads. */
    struct kv_pool *lead;    /* The one whose limit is for both, or NULL. */
    struct kv_chunk *chunks;
    struct kv_free *units; /* Units that were given back. */
    uint8_t *fresh;        /* The newest chunk's units that were never used. */
    uint64_t fresh_bytes;
    struct kv_slab *slabs[KV_POOL_CLASSES]; /* Those that have a free place, by size. */
    struct kv_slab *large;                  /* What is too large for a slab. */
};

/** Set up @pool, empty: it takes at most @bytes_max from @io, which it keeps. Allocates nothing. */
void kv_pool_init(struct kv_pool *pool, struct io *io, uint64_t bytes_max);

/** Let @pool, which is empty, share the limit of @lead, which leads itself and stays longer. */
void kv_pool_follow(struct kv_pool *pool, struct kv_pool *lead);

/** Give all memory back, whatever is still in use. */
void kv_pool_deinit(struct kv_pool *pool);

/**
 * Return a place of @bytes, of any content and aligned to 16, or NULL if @pool is full or there is
 * no memory. Gives: kv_pool_give.
 *
 * @is_urgent is for what makes room in the end, such as the mark of a deleted key (KV-5).
 */
void *kv_pool_take(struct kv_pool *pool, size_t bytes, bool is_urgent);

/** Return a whole unit: KV_UNIT_BYTES, aligned to as many. Otherwise as kv_pool_take. */
void *kv_pool_take_unit(struct kv_pool *pool);

/** Take @bytes from io ahead, in whole large pages, and touch them, so that nobody has to wait for
 * the machine to clear them later. As much as there is. */
void kv_pool_warm(struct kv_pool *pool, uint64_t bytes);

/** Touch each page of @bytes at @memory. */
void kv_pool_touch(uint8_t *memory, size_t bytes);

/** Let memory of @bytes that somebody else takes from io count as the pool's, and return whether it
 * may. Gives: kv_pool_return. */
bool kv_pool_borrow(struct kv_pool *pool, uint64_t bytes, bool is_urgent);

/** Say that @bytes of what was borrowed are free again. */
void kv_pool_return(struct kv_pool *pool, uint64_t bytes);

/** Give back @place, a unit or not (NULL does nothing). */
void kv_pool_give(struct kv_pool *pool, void *place);

#endif /* KV_SLAB_H */
