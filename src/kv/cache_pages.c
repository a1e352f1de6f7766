/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/cache_pages.h"

#include "base/assert.h"
#include "io/memory.h"

enum { PAGE_HEADER_BYTES = 64, ENTRY_ALIGNMENT = 16 };

struct kv_page {
    struct kv_page *next;  /* The next spare page. */
    struct list_node link; /* In the list of full pages. */
    size_t bytes;          /* Page size, including this header. */
    size_t end;            /* Offset in the page of the next allocation. */
    uint64_t live;         /* Size of the entries that have not been freed. */
    uint64_t held;         /* The part of `live` that only idle readers reference. */
    bool is_detached;      /* In the list of detached pages instead, and not charged. */
};

static_assert(sizeof(struct kv_page) <= PAGE_HEADER_BYTES,
              "the page header must fit before the first entry");

void kv_pages_init(struct kv_pages *pages, struct kv_pool *pool)
{
    *pages = (struct kv_pages){.pool = pool,
                               .page_bytes = KV_UNIT_BYTES,
                               .bytes_target = pool->bytes_max};
    while (pages->page_bytes < IO_LARGE_PAGE_BYTES &&
           pages->page_bytes < pool->bytes_max / KV_PAGES_SHARE) {
        pages->page_bytes *= 2;
    }
}

static void free_page(struct kv_pages *pages, struct kv_page *page)
{
    kv_pool_uncharge(pages->pool, page->bytes);
    io_free(pages->pool->io, page);
}

static void trim_to(struct kv_pages *pages, uint64_t spare_bytes_max)
{
    while (pages->spare_bytes > spare_bytes_max) {
        struct kv_page *page = pages->spare;
        pages->spare = page->next;
        pages->spare_bytes -= page->bytes;
        io_discard_pages((struct bytes_mut){(uint8_t *)(page + 1), page->bytes - sizeof *page});
        free_page(pages, page);
    }
}

void kv_pages_trim(struct kv_pages *pages)
{
    trim_to(pages, 0);
}

void kv_pages_deinit(struct kv_pages *pages)
{
    if (!pages->pool) {
        return;
    }
    kv_pages_trim(pages);
    LIST_FOREACH (node, &pages->full) {
        free_page(pages, container_of(node, struct kv_page, link));
    }
    LIST_FOREACH (node, &pages->detached) {
        io_free(pages->pool->io, container_of(node, struct kv_page, link));
    }
    if (pages->filling) {
        free_page(pages, pages->filling);
    }
    *pages = (struct kv_pages){.pool = nullptr};
}

/* -- List of full pages -- */

static void append(struct kv_pages *pages, struct kv_page *page)
{
    list_push_back(&pages->full, &page->link);
    pages->count++;
}

static void unlink_page(struct kv_pages *pages, struct kv_page *page)
{
    if (&page->link == list_first(&pages->full)) {
        pages->scan_position = 0;
    }
    list_remove(&page->link);
    pages->count--;
}

/* Keep the empty @page as a spare. An oversized page, made for one large entry, is freed
 * instead. */
static void release(struct kv_pages *pages, struct kv_page *page)
{
    ASSERT(page->live == 0);
    pages->filled_bytes -= page->end - PAGE_HEADER_BYTES;
    if (page->bytes != pages->page_bytes) {
        free_page(pages, page);
        return;
    }
    page->next = pages->spare;
    pages->spare = page;
    pages->spare_bytes += page->bytes;
    uint64_t wanted = (2 * pages->page_bytes) + (pages->filled_bytes / KV_DRAIN_SHARE);
    trim_to(pages, MAX(wanted, pages->prefault_bytes));
}

/* Take the full @page out of use if its only entries are those of idle readers, or if it has
 * none. */
static void release_if_unused(struct kv_pages *pages, struct kv_page *page)
{
    if (page->live > page->held) {
        return;
    }
    unlink_page(pages, page);
    if (page->live == 0) {
        release(pages, page);
        return;
    }
    pages->filled_bytes -= page->end - PAGE_HEADER_BYTES;
    pages->live_bytes -= page->live;
    kv_pool_uncharge(pages->pool, page->bytes);
    page->is_detached = true;
    list_push_back(&pages->detached, &page->link);
}

/* -- Allocation -- */

static struct kv_page *alloc_page(struct kv_pages *pages, size_t bytes, bool use_reserve)
{
    ASSERT(bytes >= pages->page_bytes);
    if (!kv_pool_charge(pages->pool, bytes, use_reserve)) { /* KV-5 */
        return nullptr;
    }
    struct kv_page *page = io_alloc_raw(pages->pool->io, bytes, pages->page_bytes);
    if (page) {
        *page = (struct kv_page){.bytes = bytes, .end = PAGE_HEADER_BYTES};
    } else {
        kv_pool_uncharge(pages->pool, bytes);
    }
    return page;
}

void kv_pages_prefault(struct kv_pages *pages, uint64_t bytes)
{
    struct kv_page *page = nullptr;
    pages->prefault_bytes = MIN(bytes, pages->pool->bytes_max) + pages->page_bytes;
    while (pages->spare_bytes < bytes && (page = alloc_page(pages, pages->page_bytes, false))) {
        kv_pool_touch((uint8_t *)page + PAGE_HEADER_BYTES, page->bytes - PAGE_HEADER_BYTES);
        release(pages, page);
    }
}

/* Return an empty page with space for @bytes, reusing a spare if possible, or NULL. */
static struct kv_page *make_page(struct kv_pages *pages, size_t bytes, bool use_reserve)
{
    size_t total_bytes = bytes + PAGE_HEADER_BYTES;
    total_bytes = MAX(pages->page_bytes, total_bytes);
    if (!pages->spare || total_bytes != pages->page_bytes) {
        return alloc_page(pages, total_bytes, use_reserve);
    }
    struct kv_page *page = pages->spare;
    pages->spare = page->next;
    pages->spare_bytes -= page->bytes;
    *page = (struct kv_page){.bytes = total_bytes, .end = PAGE_HEADER_BYTES};
    return page;
}

/* Return a page with at least @bytes of free space, or NULL. */
static struct kv_page *page_for(struct kv_pages *pages, size_t bytes, bool use_reserve)
{
    ASSERT(bytes % ENTRY_ALIGNMENT == 0);
    struct kv_page *filling = pages->filling;
    if (filling && bytes <= filling->bytes - filling->end) {
        return filling;
    }
    struct kv_page *page = make_page(pages, bytes, use_reserve);
    if (page && page->bytes != pages->page_bytes) {
        /* An oversized page holds a single large entry, so it goes straight to the list of full
         * pages. */
        append(pages, page);
        return page;
    }
    if (page && filling) {
        append(pages, filling);
        release_if_unused(pages, filling);
    }
    pages->filling = page ? page : filling;
    return page;
}

void *kv_pages_alloc(struct kv_pages *pages, size_t bytes, bool use_reserve)
{
    ASSERT(bytes >= sizeof(struct kv_entry));
    size_t total_bytes = (size_t)align_up(bytes, ENTRY_ALIGNMENT);
    struct kv_page *page = page_for(pages, total_bytes, use_reserve);
    if (!page) {
        return nullptr;
    }
    void *memory = (uint8_t *)page + page->end;
    page->end += total_bytes;
    page->live += total_bytes;
    pages->live_bytes += total_bytes;
    pages->filled_bytes += total_bytes;
    ASSERT(page->end <= page->bytes);
    return memory;
}

static struct kv_page *page_of(const struct kv_pages *pages, struct kv_entry *entry)
{
    return (void *)((uint8_t *)entry - ((uintptr_t)entry & (pages->page_bytes - 1)));
}

void kv_pages_hold(struct kv_pages *pages, struct kv_entry *entry)
{
    struct kv_page *page = page_of(pages, entry);
    page->held += align_up(kv_entry_bytes(entry), ENTRY_ALIGNMENT);
    ASSERT(page->held <= page->live);
    if (page != pages->filling) {
        release_if_unused(pages, page);
    }
}

void kv_pages_free(struct kv_pages *pages, struct kv_entry *entry, bool is_held)
{
    struct kv_page *page = page_of(pages, entry);
    uint64_t bytes = align_up(kv_entry_bytes(entry), ENTRY_ALIGNMENT);
    ASSERT(page->live >= bytes);
    page->live -= bytes;
    page->held -= is_held ? bytes : 0;
    if (!page->is_detached) {
        pages->live_bytes -= bytes;
        if (page != pages->filling) {
            release_if_unused(pages, page);
        }
    } else if (page->live == 0) {
        list_remove(&page->link);
        io_free(pages->pool->io, page);
    }
}

/* -- Eviction -- */

bool kv_pages_need_eviction(const struct kv_pages *pages)
{
    const struct kv_pool *pool = pages->pool;
    ASSERT(pool->bytes >= pages->spare_bytes);
    uint64_t held = pool->bytes - pages->spare_bytes;
    uint64_t margin = pool->bytes_max / KV_PAGES_SHARE + 2 * pages->page_bytes;
    return held + margin > pages->bytes_target;
}

bool kv_pages_skip_dense(struct kv_pages *pages)
{
    struct kv_page *page = LIST_FRONT(&pages->full, struct kv_page, link);
    bool is_dense = page && pages->scan_position == 0 && page->live >= page->end - page->end / 8;
    if (is_dense) {
        unlink_page(pages, page);
        append(pages, page);
    }
    return is_dense;
}

struct kv_entry *kv_pages_scan_next(struct kv_pages *pages)
{
    struct kv_page *page = LIST_FRONT(&pages->full, struct kv_page, link);
    if (!page) {
        return nullptr;
    }
    if (pages->scan_position == page->end) {
        unlink_page(pages, page);
        append(pages, page);
        return nullptr;
    }
    size_t at = pages->scan_position == 0 ? PAGE_HEADER_BYTES : pages->scan_position;
    struct kv_entry *entry = (void *)((uint8_t *)page + at);
    pages->scan_position = at + (size_t)align_up(kv_entry_bytes(entry), ENTRY_ALIGNMENT);
    ASSERT(pages->scan_position <= page->end);
    return entry;
}
