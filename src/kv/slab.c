/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/slab.h"

#include "base/assert.h"
#include "io/budget.h"
#include "io/memory.h"

enum {
    SLAB_HEADER_BYTES = 64,
    PAGE_BYTES = 4096, /* The smallest page size of any supported CPU. */
    STEP_BYTES = 16,
    SMALL_CLASSES = 16, /* Size classes that are 16 bytes apart. */
    STEPS_PER_DOUBLING = 8,
    SMALL_SHIFT = 5, /* From 256 to 512 bytes, size classes are 32 bytes apart. */
    CLASS_LARGE = KV_POOL_CLASSES,
    CHUNK_DIVISOR = 2 * KV_DRAIN_SHARE, /* A new chunk is about this part of the pool. */
};

#define CHUNK_BYTES_MAX ((size_t)64 << 20)

/* One allocation from io, divided into units. */
struct kv_chunk {
    struct list_node link;
    uint8_t *memory;
    uint64_t bytes;
    uint64_t fresh_bytes; /* The units at the end that have never been used. */
    uint64_t hole_bytes;
    struct kv_free *units; /* Free list of units. */
    uint32_t units_used;
    bool is_draining;
};

/* Free list link, stored inside a free object or a free 64 KiB block of the pool (a unit). */
struct kv_free {
    struct kv_free *next;
};

/* The header of a slab, or of one large object. */
struct kv_slab {
    /* Link in the size class's list of non-full slabs, or in the list of large objects. */
    struct list_node link;
    struct kv_chunk *chunk; /* NULL for a large object. */
    struct kv_free *free;   /* Free list of objects. */
    uint64_t bytes;         /* Object size. */
    uint32_t class;
    uint32_t capacity;    /* Number of objects that fit in the slab. */
    uint32_t next_unused; /* Objects from this index on have never been allocated. */
    uint32_t used;
};

static_assert(sizeof(struct kv_slab) <= SLAB_HEADER_BYTES,
              "the slab header must fit before the first object");
static_assert(KV_UNIT_BYTES * 32 == IO_LARGE_PAGE_BYTES,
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

static void count_free_units(struct kv_pool *pool, int64_t bytes)
{
    struct kv_pool *parent = pool->parent ? pool->parent : pool;
    parent->free_unit_bytes += (uint64_t)bytes;
}

static void count_holes(struct kv_pool *pool, struct kv_chunk *chunk, int64_t bytes)
{
    chunk->hole_bytes += (uint64_t)bytes;
    pool->hole_bytes += (uint64_t)bytes;
}

static void free_chunk(struct kv_pool *pool, struct kv_chunk *chunk)
{
    account(pool, -(int64_t)chunk->bytes);
    count_free_units(pool, -(int64_t)(chunk->bytes - (chunk->units_used * KV_UNIT_BYTES)));
    pool->chunk_bytes -= chunk->bytes;
    pool->hole_bytes -= chunk->hole_bytes;
    pool->fresh_bytes -= chunk->fresh_bytes;
    list_remove(&chunk->link);
    io_free(pool->io, chunk->memory);
    io_free(pool->io, chunk);
}

void kv_pool_deinit(struct kv_pool *pool)
{
    LIST_FOREACH (node, &pool->chunks) {
        free_chunk(pool, container_of(node, struct kv_chunk, link));
    }
    LIST_FOREACH (node, &pool->large) {
        io_free(pool->io, container_of(node, struct kv_slab, link));
    }
    account(pool, -(int64_t)pool->bytes);
    count_used(pool, -(int64_t)pool->bytes_used);
    struct io *io = pool->io;
    *pool = (struct kv_pool){.io = io};
}

static bool has_space(const struct kv_pool *pool, uint64_t bytes, bool use_reserve)
{
    const struct kv_pool *parent = pool->parent ? pool->parent : pool;
    if (parent->loaded_bytes == UINT64_MAX) {
        return true;
    }
    uint64_t bytes_max = parent->bytes_max;
    uint64_t excess = 0;
    if (use_reserve) {
        bytes_max = MAX(bytes_max, parent->loaded_bytes);
        excess = kv_pool_reserve_bytes(bytes_max);
    }
    uint64_t wanted = kv_pool_total_bytes(pool) + bytes;
    return wanted <= bytes_max || wanted - bytes_max <= excess;
}

bool kv_pool_is_overdrawn(const struct kv_pool *pool, uint64_t allowed_bytes)
{
    ASSERT(!pool->parent);
    uint64_t bytes = kv_pool_total_bytes(pool) - pool->bytes_external - pool->free_unit_bytes;
    uint64_t bytes_max = MAX(pool->bytes_max, pool->loaded_bytes);
    return bytes > bytes_max && bytes - bytes_max > allowed_bytes;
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

/* Add a chunk of @bytes to @pool, without faulting in its pages. Returns NULL if out of memory. */
static struct kv_chunk *add_chunk(struct kv_pool *pool, size_t bytes)
{
    ASSERT(bytes % KV_UNIT_BYTES == 0);

    struct kv_chunk *chunk = io_alloc(pool->io, sizeof *chunk, alignof(struct kv_chunk));
    if (!chunk) {
        return nullptr;
    }
    size_t alignment = bytes < IO_LARGE_PAGE_BYTES ? KV_UNIT_BYTES : IO_LARGE_PAGE_BYTES;
    chunk->memory = io_alloc_raw(pool->io, bytes, alignment);
    if (!chunk->memory) {
        io_free(pool->io, chunk);
        return nullptr;
    }
    chunk->bytes = bytes;
    chunk->fresh_bytes = bytes;
    list_push_front(&pool->chunks, &chunk->link);
    account(pool, (int64_t)bytes);
    count_free_units(pool, (int64_t)bytes);
    pool->chunk_bytes += bytes;
    pool->fresh_bytes += bytes;
    return chunk;
}

/* Free the empty @chunk. The C library might keep its pages, so give them back first. */
static void release_chunk(struct kv_pool *pool, struct kv_chunk *chunk)
{
    ASSERT(chunk->units_used == 0);
    io_discard_pages((struct bytes_mut){chunk->memory, chunk->bytes});
    free_chunk(pool, chunk);
}

static struct kv_chunk *chunk_of_unit(const struct kv_pool *pool, const void *unit)
{
    struct kv_chunk *found = nullptr;
    LIST_FOREACH (node, &pool->chunks) {
        struct kv_chunk *chunk = container_of(node, struct kv_chunk, link);
        if ((uintptr_t)unit - (uintptr_t)chunk->memory < chunk->bytes) {
            found = chunk;
            break;
        }
    }
    ASSERT(found);
    return found;
}

static void free_unit(struct kv_pool *pool, struct kv_chunk *chunk, void *unit)
{
    ASSERT((uintptr_t)unit % KV_UNIT_BYTES == 0);
    struct kv_free *free = unit;
    free->next = chunk->units;
    chunk->units = free;
    chunk->units_used--;
    count_free_units(pool, (int64_t)KV_UNIT_BYTES);
    count_holes(pool, chunk, (int64_t)KV_UNIT_BYTES);
    if (chunk->is_draining && chunk->units_used == 0) {
        release_chunk(pool, chunk);
    }
}

/* Return the size of a new chunk for a pool of @pool_bytes. It grows with the pool, in whole huge
 * pages if the reserve can hold the objects of one. */
static size_t chunk_bytes_for(const struct kv_pool *pool, uint64_t pool_bytes)
{
    if (pool_bytes < IO_LARGE_PAGE_BYTES) {
        return KV_UNIT_BYTES;
    }
    /* A follower has no limit that would make it take less than its leader. On a small node, a
     * huge page would then exceed what the table's owner has left. */
    const struct kv_pool *parent = pool->parent ? pool->parent : pool;
    bool is_small = budget_margin_bytes(pool->io) < IO_LARGE_PAGE_BYTES ||
                    kv_pool_reserve_bytes(parent->bytes_max) < IO_LARGE_PAGE_BYTES;
    uint64_t share =
        align_up(pool_bytes / CHUNK_DIVISOR, is_small ? KV_UNIT_BYTES : IO_LARGE_PAGE_BYTES);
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
    bytes = MIN(bytes, parent->bytes_max);
    size_t chunk_bytes =
        (size_t)align_up(chunk_bytes_for(pool, pool->chunk_bytes + bytes), IO_LARGE_PAGE_BYTES);
    for (uint64_t added = 0; added < bytes && has_space(pool, chunk_bytes, false); /* KV-5 */
         added += chunk_bytes) {
        struct kv_chunk *chunk = add_chunk(pool, chunk_bytes);
        if (!chunk) {
            return;
        }
        kv_pool_touch(chunk->memory, chunk_bytes);
    }
}

/* Return a chunk that has a free unit, or NULL. */
static struct kv_chunk *chunk_with_space(struct kv_pool *pool, bool use_reserve)
{
    LIST_FOREACH (node, &pool->chunks) {
        struct kv_chunk *chunk = container_of(node, struct kv_chunk, link);
        if (!chunk->is_draining && (chunk->units || chunk->fresh_bytes > 0)) {
            return chunk;
        }
    }
    /* Near the limit, a chunk shrinks to what is left. */
    size_t bytes = chunk_bytes_for(pool, pool->chunk_bytes - pool->hole_bytes);
    while (bytes > KV_UNIT_BYTES && !has_space(pool, bytes, false)) {
        bytes = (size_t)align_down(bytes / 2, KV_UNIT_BYTES);
    }
    return has_space(pool, bytes, use_reserve) ? add_chunk(pool, bytes) : nullptr; /* KV-5 */
}

/* Allocate a unit from @chunk, which must have a free one. */
static void *take_unit(struct kv_pool *pool, struct kv_chunk *chunk)
{
    chunk->units_used++;
    count_free_units(pool, -(int64_t)KV_UNIT_BYTES);
    struct kv_free *unit = chunk->units;
    if (unit) {
        chunk->units = unit->next;
        count_holes(pool, chunk, -(int64_t)KV_UNIT_BYTES);
        return unit;
    }
    uint8_t *fresh = chunk->memory + chunk->bytes - chunk->fresh_bytes;
    chunk->fresh_bytes -= KV_UNIT_BYTES;
    pool->fresh_bytes -= KV_UNIT_BYTES;
    return fresh;
}

void *kv_pool_alloc_unit(struct kv_pool *pool, bool use_reserve)
{
    struct kv_chunk *chunk = chunk_with_space(pool, use_reserve);
    if (!chunk) {
        return nullptr;
    }
    count_used(pool, (int64_t)KV_UNIT_BYTES);
    return take_unit(pool, chunk);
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
        return nullptr;
    }
    struct kv_slab *slab = io_alloc_raw(pool->io, total_bytes, KV_UNIT_BYTES);
    if (!slab) {
        return nullptr;
    }
    *slab = (struct kv_slab){.bytes = total_bytes, .class = CLASS_LARGE};
    list_push_front(&pool->large, &slab->link);
    account(pool, (int64_t)total_bytes);
    count_used(pool, (int64_t)total_bytes);
    return (uint8_t *)slab + SLAB_HEADER_BYTES;
}

/* Return a slab of @class that has a free slot and is not draining, or NULL. */
static struct kv_slab *slab_with_space(struct kv_pool *pool, uint32_t class)
{
    struct kv_slab *slab = LIST_FRONT(&pool->slabs[class], struct kv_slab, link);
    while (slab && slab->chunk->is_draining) {
        list_remove(&slab->link);
        list_push_front(&pool->parked, &slab->link);
        slab = LIST_FRONT(&pool->slabs[class], struct kv_slab, link);
    }
    return slab;
}

static struct kv_slab *add_slab(struct kv_pool *pool,
                                uint32_t class,
                                uint64_t object_bytes,
                                bool use_reserve)
{
    struct kv_chunk *chunk = chunk_with_space(pool, use_reserve);
    if (!chunk) {
        return nullptr;
    }
    struct kv_slab *slab = take_unit(pool, chunk);
    uint64_t capacity = (KV_UNIT_BYTES - SLAB_HEADER_BYTES) / object_bytes;
    *slab = (struct kv_slab){.chunk = chunk,
                             .bytes = object_bytes,
                             .class = class,
                             .capacity = (uint32_t)capacity};
    list_push_front(&pool->slabs[class], &slab->link);
    count_holes(pool, chunk, (int64_t)(capacity * object_bytes));
    return slab;
}

void *kv_pool_alloc(struct kv_pool *pool, size_t bytes, bool use_reserve)
{
    if (bytes > KV_SLOT_BYTES_MAX) {
        return alloc_large(pool, bytes, use_reserve);
    }
    uint64_t object_bytes = 0;
    uint32_t class = class_of(bytes, &object_bytes);
    ASSERT(class < KV_POOL_CLASSES);
    struct kv_slab *slab = slab_with_space(pool, class);
    if (!slab) {
        slab = add_slab(pool, class, object_bytes, use_reserve);
    }
    if (!slab) {
        return nullptr;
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
    count_holes(pool, slab->chunk, -(int64_t)slab->bytes);
    ASSERT(slab->used <= slab->capacity);
    if (slab->used == slab->capacity) {
        list_remove(&slab->link);
    }
    return object;
}

/* Return the header of @object, or NULL if it is a whole unit. */
static struct kv_slab *slab_of(const void *object)
{
    size_t past = (uintptr_t)object % KV_UNIT_BYTES;
    return past == 0 ? nullptr : bytes_unconst((const uint8_t *)object - past);
}

void kv_pool_free(struct kv_pool *pool, void *object)
{
    if (!object) {
        return;
    }
    struct kv_slab *slab = slab_of(object);
    if (!slab) {
        count_used(pool, -(int64_t)KV_UNIT_BYTES);
        free_unit(pool, chunk_of_unit(pool, object), object);
        return;
    }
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
    count_holes(pool, slab->chunk, (int64_t)slab->bytes);
    if (slab->used == 0) {
        list_remove(&slab->link);
        count_holes(pool, slab->chunk, -(int64_t)(slab->capacity * slab->bytes));
        free_unit(pool, slab->chunk, slab);
    }
}

/* -- Draining -- */

uint64_t kv_pool_waste_bytes(const struct kv_pool *pool, bool is_urgent)
{
    uint64_t bytes = pool->hole_bytes + (is_urgent ? pool->fresh_bytes : 0);
    /* However the objects are packed, each size class has one slab that is not full. */
    for (uint32_t class = 0; class < KV_POOL_CLASSES; class ++) {
        if (!list_is_empty(&pool->slabs[class])) {
            bytes -= MIN(bytes, KV_UNIT_BYTES);
        }
    }
    return bytes;
}

bool kv_pool_drain_begin(struct kv_pool *pool, bool is_urgent)
{
    LIST_FOREACH (node, &pool->chunks) {
        struct kv_chunk *chunk = container_of(node, struct kv_chunk, link);
        bool is_prefaulted = chunk->fresh_bytes == chunk->bytes;
        if (chunk->units_used == 0 && (is_urgent || !is_prefaulted)) {
            release_chunk(pool, chunk);
        }
    }
    /* A chunk is sparse if it wastes at least the average share, so some chunk always is. */
    uint64_t pool_used = pool->chunk_bytes - pool->hole_bytes - pool->fresh_bytes;
    uint64_t pool_waste = pool->hole_bytes + (is_urgent ? pool->fresh_bytes : 0);
    uint64_t moved = 0;
    LIST_FOREACH (node, &pool->chunks) {
        struct kv_chunk *chunk = container_of(node, struct kv_chunk, link);
        uint64_t used = chunk->bytes - chunk->hole_bytes - chunk->fresh_bytes;
        uint64_t waste = chunk->hole_bytes + (is_urgent ? chunk->fresh_bytes : 0);
        bool is_sparse =
            waste > 0 && (double)waste * (double)pool_used >= (double)pool_waste * (double)used;
        bool fits = moved == 0 || moved + used <= pool->chunk_bytes / KV_DRAIN_SHARE;
        if (is_sparse && fits) {
            chunk->is_draining = true;
            moved += used;
        }
    }
    return moved > 0;
}

void kv_pool_drain_end(struct kv_pool *pool)
{
    LIST_FOREACH (node, &pool->chunks) {
        container_of(node, struct kv_chunk, link)->is_draining = false;
    }
    LIST_FOREACH (node, &pool->parked) {
        list_remove(node);
        list_push_front(&pool->slabs[container_of(node, struct kv_slab, link)->class], node);
    }
}

bool kv_pool_is_draining(const struct kv_pool *pool, const void *object)
{
    const struct kv_slab *slab = slab_of(object);
    const struct kv_chunk *chunk = slab ? slab->chunk : chunk_of_unit(pool, object);
    return chunk && chunk->is_draining;
}

void *kv_pool_alloc_if_draining(struct kv_pool *pool, const void *object)
{
    if (!kv_pool_is_draining(pool, object)) {
        return nullptr;
    }
    const struct kv_slab *slab = slab_of(object);
    return slab ? kv_pool_alloc(pool, slab->bytes, true) : kv_pool_alloc_unit(pool, true);
}
