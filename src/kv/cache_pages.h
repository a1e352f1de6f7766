/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/cache_pages - the memory of a cache's entries: pages that are filled one after the other, and
 * emptied in the same order.
 *
 * Part of the path:  pool -> [pages] -> entries of a table that is a cache
 *
 * A cache that is full makes room all the time, for values of any size. Places by size, as in
 * kv/slab, would not do: a slab is free for another size only when all of its entries are gone, and
 * those which are let go of lie anywhere. So entries of all sizes stand here side by side as they
 * come, and room is made by going through the oldest page: what is worth it is copied to the
 * newest, the rest is deleted, and the page is free as a whole.
 *
 *     being emptied                                     being filled
 *     | - | entry | - | - |  | entry | entry | - |  ...  | entry | entry |          |
 *           |                                                            ^
 *           +------------ somebody has asked for it since ---------------+
 *
 * Places that were given back keep what stood there until their page is free: so a page can be gone
 * through by the sizes of its entries, and who does looks up which of them are still there.
 *
 * Threads: one owner.   Memory: counted and limited by the pool (KV-5). Pages that became free are
 * kept for the next ones until kv_pages_trim.
 * Reference: J. Yang et al., "FIFO queues are all you need for cache eviction", 2023, for why the
 * order of coming is as good as that of use, if what was asked for may come again.
 */
#ifndef KV_CACHE_PAGES_H
#define KV_CACHE_PAGES_H

#include "kv/entry.h"
#include "kv/slab.h"

struct kv_page;

/* Fields are private. Without a pool it is one of a table that is no cache. */
struct kv_pages {
    struct kv_pool *pool;
    size_t page_bytes;       /* A power of two. */
    struct kv_page *filling; /* In no list. */
    struct kv_page *oldest;  /* Full ones, */
    struct kv_page *newest;  /* up to here. */
    struct kv_page *spare;
    uint64_t spare_bytes;
    uint64_t bytes_wanted; /* Room is made to stay below: the limit of the pool, or less. */
    uint64_t count;        /* Of full ones. */
    size_t cleared;        /* How far the oldest was gone through; 0: not yet. */
};

/** Set up @pages, empty, with memory that @pool, which they keep, counts. Allocates nothing. */
void kv_pages_init(struct kv_pages *pages, struct kv_pool *pool);

/** Give all memory back. */
void kv_pages_deinit(struct kv_pages *pages);

/** As kv_pool_take, for an entry. Gives: kv_pages_give. */
void *kv_pages_take(struct kv_pages *pages, size_t bytes, bool is_urgent);

/** Give back the place of @entry, which stays readable until its page is free. */
void kv_pages_give(struct kv_pages *pages, struct kv_entry *entry);

/** Return whether it is time to make room. */
bool kv_pages_are_short(const struct kv_pages *pages);

/** Return the next entry of the oldest full page, which may have been given back. NULL: it was gone
 * through, and the next one is the oldest; or there is none. */
struct kv_entry *kv_pages_step(struct kv_pages *pages);

/** As kv_pool_warm. */
void kv_pages_warm(struct kv_pages *pages, uint64_t bytes);

/** Free the pages that are kept for later. */
void kv_pages_trim(struct kv_pages *pages);

#endif /* KV_CACHE_PAGES_H */
