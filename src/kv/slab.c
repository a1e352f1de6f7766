/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/slab.h"

#include "base/assert.h"
#include "io/budget.h"
#include "kv/kv_limits.h"

enum {
    SLAB_HEADER_BYTES = 64,
    PAGE_BYTES = 4096, /* The smallest page size of any supported CPU. */
    STEP_BYTES = 16,
    SMALL_CLASSES = 16, /* Size classes that are 16 bytes apart. */
    STEPS_PER_DOUBLING = 8,
    SMALL_SHIFT = 5, /* From 256 to 512 bytes, size classes are 32 bytes apart. */
    CLASS_LARGE = KV_POOL_CLASSES,
    CHUNK_DIVISOR = 16, /* A new chunk is about 1/16 of the pool's current size. */
};

#define CHUNK_BYTES_MAX ((size_t)64 << 20)

/* One allocation from io, divided into units. */
struct kv_chunk {
    struct kv_chunk *next;
    void *memory;
};

/* Free list link, stored inside a free object or a free 64 KiB block of the pool (a unit). */
struct kv_free {
    struct kv_free *next;
};

/* The header of a slab, or of one large object. */
struct kv_slab {
    /* Link in the size class's list of non-full slabs, or in the list of large objects. */
    struct list_node link;
    struct kv_free *free; /* Free list of objects. */
    uint64_t bytes;       /* Object size. */
    uint32_t class;
    uint32_t capacity;    /* Number of objects that fit in the slab. */
    uint32_t next_unused; /* Objects from this index on have never been allocated. */
    uint32_t used;
};

ASSERT_STATIC(sizeof(struct kv_slab) <= SLAB_HEADER_BYTES,
              "the slab header must fit before the first object");
ASSERT_STATIC(KV_UNIT_BYTES * 32 == IO_LARGE_PAGE_BYTES,
              "a huge page must be a whole number of units");

void kv_pool_init(struct kv_pool *pool, struct io *io, uint64_t bytes_max)
{
    *pool = (struct kv_pool){.io = io, .bytes_max = bytes_max};
}

void kv_pool_set_parent(struct kv_pool *pool, struct kv_pool *parent)
{
    ASSERT(pool->bytes == 0);
    ASSERT(!parent->parent);
    pool->parent = parent;
}

/* Add @bytes, which may be negative, to the memory usage of @pool and its parent. */
static void account(struct kv_pool *pool, int64_t bytes)
{
    pool->bytes += (uint64_t)bytes;
    if (pool->parent) {
        pool->parent->bytes_children += (uint64_t)bytes;
    }
    ASSERT(pool->bytes <= INT64_MAX);
}

static void count_used(struct kv_pool *pool, int64_t bytes)
{
    pool->bytes_used += (uint64_t)bytes;
    if (pool->parent) {
        pool->parent->bytes_used += (uint64_t)bytes;
    }
}

void kv_pool_deinit(struct kv_pool *pool)
{
    account(pool, -(int64_t)pool->bytes);
    count_used(pool, -(int64_t)pool->bytes_used);
    LIST_FOREACH (node, &pool->large) {
        io_free(pool->io, container_of(node, struct kv_slab, link));
    }
    while (pool->chunks) {
        struct kv_chunk *chunk = pool->chunks;
        pool->chunks = chunk->next;
        io_free(pool->io, chunk->memory);
        io_free(pool->io, chunk);
    }
    struct io *io = pool->io;
    *pool = (struct kv_pool){.io = io};
}

static bool has_space(const struct kv_pool *pool, uint64_t bytes, bool use_reserve)
{
    const struct kv_pool *parent = pool->parent ? pool->parent : pool;
    uint64_t bytes_max = parent->bytes_max + (use_reserve ? KV_POOL_URGENT_BYTES : 0);
    return bytes <= bytes_max && parent->bytes + parent->bytes_children <= bytes_max - bytes;
}

bool kv_pool_charge(struct kv_pool *pool, uint64_t bytes, bool use_reserve)
{
    bool fits = has_space(pool, bytes, use_reserve); /* KV-5 */
    if (fits) {
        pool->bytes_external += bytes;
        account(pool, (int64_t)bytes);
    }
    return fits;
}

void kv_pool_uncharge(struct kv_pool *pool, uint64_t bytes)
{
    ASSERT(pool->bytes_external >= bytes);
    pool->bytes_external -= bytes;
    account(pool, -(int64_t)bytes);
}

/* -- Units -- */

/* Add a memory chunk of @bytes to @pool, without faulting in its pages. */
static bool add_chunk(struct kv_pool *pool, size_t bytes)
{
    ASSERT(bytes % KV_UNIT_BYTES == 0);
    ASSERT(pool->fresh_bytes == 0);

    struct kv_chunk *chunk = io_alloc(pool->io, sizeof *chunk, _Alignof(struct kv_chunk));
    if (!chunk) {
        return false;
    }
    size_t alignment = bytes < IO_LARGE_PAGE_BYTES ? KV_UNIT_BYTES : IO_LARGE_PAGE_BYTES;
    chunk->memory = io_alloc_raw(pool->io, bytes, alignment);
    if (!chunk->memory) {
        io_free(pool->io, chunk);
        return false;
    }
    chunk->next = pool->chunks;
    pool->chunks = chunk;
    account(pool, (int64_t)bytes);
    pool->fresh = chunk->memory;
    pool->fresh_bytes = bytes;
    return true;
}

static void free_unit(struct kv_pool *pool, void *unit)
{
    ASSERT((uintptr_t)unit % KV_UNIT_BYTES == 0);
    struct kv_free *free = unit;
    free->next = pool->units;
    pool->units = free;
}

/* Return the size of the next chunk. It grows with the pool, in whole huge pages. */
static size_t chunk_bytes(const struct kv_pool *pool)
{
    uint64_t own = pool->bytes - pool->bytes_external;
    if (own < IO_LARGE_PAGE_BYTES) {
        return KV_UNIT_BYTES;
    }
    /* A follower has no limit that would make it take less than its leader. On a small node, a
     * huge page would then exceed what the table's owner has left. */
    bool is_small_node = budget_margin_bytes(pool->io) < IO_LARGE_PAGE_BYTES;
    uint64_t share =
        align_up(own / CHUNK_DIVISOR, is_small_node ? KV_UNIT_BYTES : IO_LARGE_PAGE_BYTES);
    return share < CHUNK_BYTES_MAX ? (size_t)share : CHUNK_BYTES_MAX;
}

void kv_pool_touch(uint8_t *memory, size_t bytes)
{
    for (size_t at = 0; at < bytes; at += PAGE_BYTES) {
        memory[at] = 0;
    }
}

void kv_pool_prefault(struct kv_pool *pool, uint64_t bytes)
{
    const struct kv_pool *parent = pool->parent ? pool->parent : pool;
    uint64_t held = parent->bytes + parent->bytes_children;
    uint64_t space = held < parent->bytes_max ? parent->bytes_max - held : 0;
    size_t total_bytes = (size_t)align_up(MIN(bytes, space), IO_LARGE_PAGE_BYTES);
    total_bytes -= total_bytes > space ? IO_LARGE_PAGE_BYTES : 0;
    for (; pool->fresh_bytes > 0; pool->fresh_bytes -= KV_UNIT_BYTES) {
        /* Before allocating a new chunk of memory, move the unused rest of the current one to the
         * free list. */
        free_unit(pool, pool->fresh);
        pool->fresh += KV_UNIT_BYTES;
    }
    if (total_bytes > 0 && add_chunk(pool, total_bytes)) { /* KV-5 */
        kv_pool_touch(pool->fresh, total_bytes);
    }
}

static void *alloc_unit(struct kv_pool *pool, bool use_reserve)
{
    if (pool->units) {
        struct kv_free *unit = pool->units;
        pool->units = unit->next;
        return unit;
    }
    if (pool->fresh_bytes == 0) {
        size_t bytes = chunk_bytes(pool);
        bytes = has_space(pool, bytes, false) ? bytes : KV_UNIT_BYTES;
        if (!has_space(pool, bytes, use_reserve) || !add_chunk(pool, bytes)) { /* KV-5 */
            return NULL;
        }
    }
    void *unit = pool->fresh;
    ASSERT((uintptr_t)unit % KV_UNIT_BYTES == 0);
    pool->fresh += KV_UNIT_BYTES;
    pool->fresh_bytes -= KV_UNIT_BYTES;
    return unit;
}

void *kv_pool_alloc_unit(struct kv_pool *pool)
{
    void *unit = alloc_unit(pool, false);
    count_used(pool, unit ? (int64_t)KV_UNIT_BYTES : 0);
    return unit;
}

/* -- Slabs -- */

/* Return the size class for @bytes, and store its object size in @ret_bytes. */
static uint32_t class_of(size_t bytes, uint64_t *ret_bytes)
{
    ASSERT(bytes > 0);
    ASSERT(bytes <= KV_SLOT_BYTES_MAX);

    if (bytes <= (size_t)SMALL_CLASSES * STEP_BYTES) {
        uint32_t steps = (uint32_t)((bytes + STEP_BYTES - 1) / STEP_BYTES);
        *ret_bytes = (uint64_t)steps * STEP_BYTES;
        return steps - 1;
    }
    uint32_t shift = (uint32_t)(63 - __builtin_clzll(bytes - 1)) - 3;
    uint32_t steps = (uint32_t)((bytes - 1) >> shift); /* From 8 to 15. */
    *ret_bytes = ((uint64_t)steps + 1) << shift;
    return SMALL_CLASSES + (shift - SMALL_SHIFT) * STEPS_PER_DOUBLING + steps - STEPS_PER_DOUBLING;
}

static void *alloc_large(struct kv_pool *pool, size_t bytes, bool use_reserve)
{
    size_t total_bytes = bytes + SLAB_HEADER_BYTES;
    if (!has_space(pool, total_bytes, use_reserve)) { /* KV-5 */
        return NULL;
    }
    struct kv_slab *slab = io_alloc_raw(pool->io, total_bytes, KV_UNIT_BYTES);
    if (!slab) {
        return NULL;
    }
    *slab = (struct kv_slab){.bytes = total_bytes, .class = CLASS_LARGE};
    list_push_front(&pool->large, &slab->link);
    account(pool, (int64_t)total_bytes);
    count_used(pool, (int64_t)total_bytes);
    return (uint8_t *)slab + SLAB_HEADER_BYTES;
}

void *kv_pool_alloc(struct kv_pool *pool, size_t bytes, bool use_reserve)
{
    if (bytes > KV_SLOT_BYTES_MAX) {
        return alloc_large(pool, bytes, use_reserve);
    }
    uint64_t object_bytes = 0;
    uint32_t class = class_of(bytes, &object_bytes);
    ASSERT(class < KV_POOL_CLASSES);
    struct kv_slab *slab = LIST_FRONT(&pool->slabs[class], struct kv_slab, link);
    if (!slab) {
        slab = alloc_unit(pool, use_reserve);
        if (!slab) {
            return NULL;
        }
        uint64_t capacity = (KV_UNIT_BYTES - SLAB_HEADER_BYTES) / object_bytes;
        *slab =
            (struct kv_slab){.bytes = object_bytes, .class = class, .capacity = (uint32_t)capacity};
        list_push_front(&pool->slabs[class], &slab->link);
    }
    void *object = slab->free;
    if (slab->free) {
        slab->free = slab->free->next;
    } else {
        object = (uint8_t *)slab + SLAB_HEADER_BYTES + slab->next_unused * slab->bytes;
        slab->next_unused++;
    }
    slab->used++;
    count_used(pool, (int64_t)slab->bytes);
    ASSERT(slab->used <= slab->capacity);
    if (slab->used == slab->capacity) {
        list_remove(&slab->link);
    }
    return object;
}

void kv_pool_free(struct kv_pool *pool, void *object)
{
    if (!object) {
        return;
    }
    size_t past = (uintptr_t)object % KV_UNIT_BYTES;
    if (past == 0) {
        count_used(pool, -(int64_t)KV_UNIT_BYTES);
        free_unit(pool, object);
        return;
    }
    struct kv_slab *slab = (void *)((uint8_t *)object - past);
    count_used(pool, -(int64_t)slab->bytes);
    if (slab->class == CLASS_LARGE) {
        ASSERT(pool->bytes >= slab->bytes);
        account(pool, -(int64_t)slab->bytes);
        list_remove(&slab->link);
        io_free(pool->io, slab);
        return;
    }
    ASSERT(slab->used > 0);
    if (slab->used == slab->capacity) {
        list_push_front(&pool->slabs[slab->class], &slab->link);
    }
    struct kv_free *free = object;
    free->next = slab->free;
    slab->free = free;
    slab->used--;
    if (slab->used == 0) {
        list_remove(&slab->link);
        free_unit(pool, slab);
    }
}
