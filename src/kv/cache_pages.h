/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Log-structured allocator for the entries of a cache: pages are filled and reclaimed in FIFO
 * order.
 *
 * A full cache constantly frees memory for values of any size. Size classes (kv/slab.h) would
 * fragment, because a slab can change its class only when it is empty, and evicted entries are
 * scattered. Here, entries of all sizes are appended to the newest page. To free memory, the cache
 * scans the oldest page, copies recently read entries to the newest page and evicts the rest, which
 * frees the whole page.
 *
 *     oldest page                                        newest page
 *     | - | entry | - | - |  | entry | entry | - |  ...  | entry | entry |          |
 *           |                                                            ^
 *           +---------------- read since the last pass ------------------+
 *
 * A freed entry keeps its contents until its page is reclaimed. A scan can therefore step through a
 * page by entry size; it checks the hash index to see which entries are still live.
 *
 * Not thread-safe. Pages count against the pool's limit (KV-5). A few empty pages are kept for
 * reuse.
 *
 * Reference: J. Yang et al., "FIFO queues are all you need for cache eviction", 2023.
 */
#pragma once

#include "base/list.h"
#include "kv/entry.h"
#include "kv/slab.h"

struct kv_page;

/* The page allocator for a key-value table that is used as a cache. Fields are private. If the
 * table is not a cache, `pool` is NULL. */
struct kv_pages {
    struct kv_pool *pool;
    size_t page_bytes;       /* A power of two. */
    struct kv_page *filling; /* The page being filled; not in any list. */
    struct list full;        /* Oldest first. */
    struct list detached;    /* Pages that only idle readers reference; see kv_pages_hold. */
    struct kv_page *spare;
    uint64_t spare_bytes;
    uint64_t prefault_bytes; /* This much spare memory is kept even if the pages in use are few. */
    uint64_t filled_bytes;   /* Size of the entries in all pages, including freed entries. */
    uint64_t live_bytes;     /* Size of the entries that have not been freed. */
    uint64_t bytes_target;   /* Eviction keeps memory below this; at most the pool's limit. */
    uint64_t count;          /* Number of full pages. */
    size_t scan_position;    /* Next byte of the oldest page to scan for eviction; 0 at first. */
};

/** Initialize @pages. Its memory is charged to @pool, which must outlive it. Allocates nothing. */
void kv_pages_init(struct kv_pages *pages, struct kv_pool *pool);

/** Free all pages. */
void kv_pages_deinit(struct kv_pages *pages);

/** Allocate a cache entry of @bytes, or return NULL. The caller must free it with kv_pages_free.
 * @use_reserve allows exceeding the memory limit. */
void *kv_pages_alloc(struct kv_pages *pages, size_t bytes, bool use_reserve);

/** Note that only an idle reader still references @entry. A page with no other entries stops
 * counting against the limit, because a few readers could otherwise hold all pages (KV-19). */
void kv_pages_hold(struct kv_pages *pages, struct kv_entry *entry);

/** Free @entry. It stays readable until its page is reclaimed. @is_held says whether it was passed
 * to kv_pages_hold. */
void kv_pages_free(struct kv_pages *pages, struct kv_entry *entry, bool is_held);

/** Return whether memory is low enough that the cache should evict. */
bool kv_pages_need_eviction(const struct kv_pages *pages);

/** Scan the oldest full page: return its next entry, including freed entries, which stay readable.
 * Return NULL if no page is full or this page has no more entries. A finished page moves to the
 * back of the list of full pages, so the next call scans the next oldest page. */
struct kv_entry *kv_pages_scan_next(struct kv_pages *pages);

/** If a scan of the oldest full page has not begun and would free less than an eighth of it, move
 * the page to the back of the list and return true. */
bool kv_pages_skip_dense(struct kv_pages *pages);

/** Allocate and prefault @bytes of spare pages, like kv_pool_prefault. */
void kv_pages_prefault(struct kv_pages *pages, uint64_t bytes);

/** Free the spare pages. */
void kv_pages_trim(struct kv_pages *pages);
