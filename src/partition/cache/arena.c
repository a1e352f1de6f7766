/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The arena allocator searches its free lists linearly. That is cheap: they hold at most one block
 * per ARENA_UNIT_BYTES of memory, and are searched at most once per ARENA_UNIT_BYTES appended.
 */
#include "partition/cache/arena.h"

#include "base/assert.h"
#include "io/memory.h"

static_assert(ARENA_UNITS_MAX * ARENA_UNIT_BYTES == CACHE_ARENA_BYTES_MAX, "units make an arena");
static_assert(1 << (ARENA_LISTS - 2) == ARENA_UNITS_MAX, "a list for each number of units");
static_assert(IO_LARGE_PAGE_BYTES % ARENA_UNIT_BYTES == 0, "a large page is made of units");

#define LIST_UNSPLITTABLE (ARENA_LISTS - 1)

/* A range of fixed-size allocation units inside a free block of an arena. */
struct unit_range {
    struct arena_block *block; /* NULL if no suitable block was found. */
    uint32_t index;            /* First unit, relative to the arena. */
    uint32_t units;
};

void arena_init(struct arenas *arenas, struct io *io, size_t arena_bytes)
{
    ASSERT(arena_bytes <= CACHE_ARENA_BYTES_MAX);
    ASSERT(arena_bytes % ARENA_UNIT_BYTES == 0);
    ASSERT((arena_bytes & (arena_bytes - 1)) == 0);

    *arenas = (struct arenas){.io = io, .arena_bytes = arena_bytes};
}

/* -- Units -- */

static uint32_t block_index(const struct arena_block *block)
{
    return (uint32_t)(block - block->arena->blocks);
}

/* Return the size of @block in multiples of ARENA_UNIT_BYTES, or 1 if it can never be split. */
static uint32_t block_units(const struct arena_block *block)
{
    return block->arena->is_unsplittable ? 1 : (uint32_t)(block->bytes / ARENA_UNIT_BYTES);
}

static uint32_t units_mask(uint32_t index, uint32_t units)
{
    ASSERT(units > 0);
    ASSERT(index + units <= ARENA_UNITS_MAX);

    return ((UINT32_C(1) << units) - 1) << index;
}

static uint32_t block_mask(const struct arena_block *block)
{
    return units_mask(block_index(block), block_units(block));
}

static uint64_t block_cold_bytes(const struct arena_block *block)
{
    uint32_t cold = block_mask(block) & ~block->arena->touched;
    return (uint64_t)__builtin_popcount(cold) * ARENA_UNIT_BYTES;
}

/* Return the free list index for @units, a power of two. */
static uint32_t units_list(uint32_t units)
{
    ASSERT(units > 0);
    ASSERT((units & (units - 1)) == 0);

    return (uint32_t)__builtin_ctz(units);
}

/* -- Free lists -- */

static uint32_t block_list(const struct arena_block *block)
{
    return block->arena->is_unsplittable ? LIST_UNSPLITTABLE : units_list(block_units(block));
}

static void free_push(struct arenas *arenas, struct arena_block *block)
{
    ASSERT(!block->is_free);

    list_push_front(&arenas->free_lists[block_list(block)], &block->link);
    block->is_free = true;
    arenas->bytes_cold += block_cold_bytes(block);
}

static void free_remove(struct arenas *arenas, struct arena_block *block)
{
    ASSERT(block->is_free);
    ASSERT(arenas->bytes_cold >= block_cold_bytes(block));

    list_remove(&block->link);
    block->is_free = false;
    arenas->bytes_cold -= block_cold_bytes(block);
}

/* -- Splitting and merging -- */

/* Halve the free block that contains @unit_range until exactly that range is left. The other halves
 * stay free. */
static struct arena_block *split_block(struct arenas *arenas, const struct unit_range *unit_range)
{
    struct arena_block *block = unit_range->block;
    ASSERT(block_units(block) >= unit_range->units);

    free_remove(arenas, block);
    while (block_units(block) > unit_range->units) {
        struct arena_block *upper = block + block_units(block) / 2;
        ASSERT(upper->bytes == 0); /* ARN-1 */
        block->bytes /= 2;
        upper->bytes = block->bytes;
        if (unit_range->index >= block_index(upper)) {
            free_push(arenas, block);
            block = upper;
        } else {
            free_push(arenas, upper);
        }
    }
    ASSERT(block_index(block) == unit_range->index);
    return block;
}

/* Free @block, merging it repeatedly with its free buddy (ARN-2). */
static void block_release(struct arenas *arenas, struct arena_block *block)
{
    struct arena *arena = block->arena;
    ASSERT(block->bytes <= arena->bytes);

    while (block->bytes < arena->bytes) {
        struct arena_block *buddy = &arena->blocks[block_index(block) ^ block_units(block)];
        if (!buddy->is_free || buddy->bytes != block->bytes) {
            break;
        }
        size_t merged_bytes = 2 * block->bytes;
        free_remove(arenas, buddy);
        struct arena_block *upper = MAX(buddy, block);
        upper->bytes = 0;
        block = MIN(block, buddy);
        block->bytes = merged_bytes;
    }
    ASSERT((size_t)(block->data - arena->data) % block->bytes == 0); /* ARN-1 */
    free_push(arenas, block);
}

/* -- Finding -- */

/* Return the largest block size, in units, that exceeds neither @bytes nor an arena. */
static uint32_t units_within(const struct arenas *arenas, size_t bytes)
{
    uint32_t units = (uint32_t)(arenas->arena_bytes / ARENA_UNIT_BYTES);
    while (units > 0 && units * ARENA_UNIT_BYTES > bytes) {
        units /= 2;
    }
    return units;
}

/* Find an aligned range of @units units in @block whose pages are already faulted in. */
static bool block_find_touched(struct arena_block *block,
                               uint32_t units,
                               struct unit_range *unit_range)
{
    ASSERT(block->is_free);
    ASSERT(block_units(block) >= units);

    uint32_t end = block_index(block) + block_units(block);
    for (uint32_t index = block_index(block); index < end; index += units) {
        uint32_t mask = units_mask(index, units);
        if ((block->arena->touched & mask) == mask) {
            *unit_range = (struct unit_range){block, index, units};
            return true;
        }
    }
    return false;
}

static struct arena_block *next_free(const struct arenas *arenas, const struct arena_block *block)
{
    struct list_node *node = list_next(&arenas->free_lists[block_list(block)], &block->link);
    return node ? container_of(node, struct arena_block, link) : nullptr;
}

/* Find a free range of @units times ARENA_UNIT_BYTES whose pages are already faulted in. Prefer the
 * smallest free block, and among blocks of equal size the most recently freed. */
static struct unit_range find_touched(const struct arenas *arenas, uint32_t units)
{
    struct unit_range unit_range = {0};
    for (uint32_t list = units_list(units); !unit_range.block && list < LIST_UNSPLITTABLE; list++) {
        struct arena_block *block = LIST_FRONT(&arenas->free_lists[list], struct arena_block, link);
        while (block && !block_find_touched(block, units, &unit_range)) {
            block = next_free(arenas, block);
        }
    }
    return unit_range;
}

static struct unit_range find_any(const struct arenas *arenas, uint32_t units)
{
    for (uint32_t list = units_list(units); list < LIST_UNSPLITTABLE; list++) {
        struct arena_block *block = LIST_FRONT(&arenas->free_lists[list], struct arena_block, link);
        if (block) {
            return (struct unit_range){block, block_index(block), units};
        }
    }
    return (struct unit_range){0};
}

/* Find the smallest free unsplittable block of @bytes_min to @bytes_max. */
static struct unit_range find_unsplittable(const struct arenas *arenas,
                                           size_t bytes_min,
                                           size_t bytes_max)
{
    struct arena_block *found = nullptr;
    LIST_FOREACH (node, &arenas->free_lists[LIST_UNSPLITTABLE]) {
        struct arena_block *block = container_of(node, struct arena_block, link);
        bool fits = block->bytes >= bytes_min && block->bytes <= bytes_max;
        if (fits && (!found || block->bytes < found->bytes)) {
            found = block;
        }
    }
    return (struct unit_range){found, 0, 1};
}

struct arena_block *arena_alloc(struct arenas *arenas, size_t bytes_min, size_t bytes_wanted)
{
    ASSERT(bytes_min > 0);
    ASSERT(bytes_min <= bytes_wanted);

    struct unit_range unit_range = {0};
    uint32_t most = units_within(arenas, bytes_wanted);
    for (uint32_t units = most; !unit_range.block && units * ARENA_UNIT_BYTES >= bytes_min;
         units /= 2) {
        unit_range = find_touched(arenas, units);
    }
    if (!unit_range.block) {
        unit_range = find_unsplittable(arenas, bytes_min, bytes_wanted);
    }
    for (uint32_t units = most; !unit_range.block && units * ARENA_UNIT_BYTES >= bytes_min;
         units /= 2) {
        unit_range = find_any(arenas, units);
    }
    if (!unit_range.block) {
        return nullptr;
    }
    struct arena_block *block = split_block(arenas, &unit_range);
    arenas->bytes_used += block->bytes;
    ASSERT(block->bytes >= bytes_min && block->bytes <= bytes_wanted);
    ASSERT(arenas->bytes_used <= arenas->bytes);
    return block;
}

void arena_free(struct arenas *arenas, struct arena_block *block, size_t bytes_touched)
{
    ASSERT(!block->is_free);
    ASSERT(bytes_touched <= block->bytes);
    ASSERT(arenas->bytes_used >= block->bytes);

    arenas->bytes_used -= block->bytes;
    uint32_t units = (uint32_t)((bytes_touched + ARENA_UNIT_BYTES - 1) / ARENA_UNIT_BYTES);
    if (units > 0 && !block->arena->is_unsplittable) {
        block->arena->touched |= units_mask(block_index(block), units);
    }
    block_release(arenas, block);
}

/* -- Growing and shrinking -- */

bool arena_grow(struct arenas *arenas, size_t bytes)
{
    ASSERT(bytes > 0);

    struct arena *arena = io_alloc(arenas->io, sizeof *arena, alignof(struct arena));
    if (!arena) {
        return false;
    }
    size_t alignment = bytes >= IO_LARGE_PAGE_BYTES ? IO_LARGE_PAGE_BYTES : BLOCK_BYTES;
    arena->data = io_alloc_raw(arenas->io, bytes, alignment);
    if (!arena->data) {
        io_free(arenas->io, arena);
        return false;
    }
    arena->bytes = bytes;
    arena->is_unsplittable = bytes != arenas->arena_bytes;
    /* An oversized allocation is written to at once, so its pages need not be touched in
     * advance. */
    arena->touched = arena->is_unsplittable ? 1 : 0;
    size_t units = arena->is_unsplittable ? 1 : bytes / ARENA_UNIT_BYTES;
    for (size_t index = 0; index < units; index++) {
        arena->blocks[index] =
            (struct arena_block){.arena = arena, .data = arena->data + index * ARENA_UNIT_BYTES};
    }
    arena->blocks[0].bytes = bytes;
    arenas->bytes += bytes;
    free_push(arenas, &arena->blocks[0]);
    return true;
}

static void arena_drop(struct arenas *arenas, struct arena_block *block)
{
    struct arena *arena = block->arena;
    ASSERT(block->bytes == arena->bytes); /* ARN-3 */
    ASSERT(arena_free_bytes(arenas) >= arena->bytes);

    free_remove(arenas, block);
    arenas->bytes -= arena->bytes;
    /* The C library might keep the pages. */
    io_discard_pages((struct bytes_mut){arena->data, arena->bytes});
    io_free(arenas->io, arena->data);
    io_free(arenas->io, arena);
}

/* Return the next entirely unused arena (memory region) to free, or NULL. Arenas of nonstandard
 * size go first, then the one that has been unused longest. */
static struct arena_block *next_to_release(const struct arenas *arenas)
{
    struct list_node *last = list_last(&arenas->free_lists[LIST_UNSPLITTABLE]);
    if (!last && arenas->arena_bytes > 0) {
        uint32_t units = (uint32_t)(arenas->arena_bytes / ARENA_UNIT_BYTES);
        last = list_last(&arenas->free_lists[units_list(units)]);
    }
    return last ? container_of(last, struct arena_block, link) : nullptr;
}

void arena_trim(struct arenas *arenas, uint64_t bytes_kept)
{
    ASSERT(arenas->bytes_used <= arenas->bytes);
    struct arena_block *last = next_to_release(arenas);
    while (last && arena_free_bytes(arenas) > bytes_kept) {
        arena_drop(arenas, last);
        last = next_to_release(arenas);
    }
}

void arena_deinit(struct arenas *arenas)
{
    ASSERT(arenas->bytes_used == 0);

    arena_trim(arenas, 0);
    ASSERT(arenas->bytes == 0);
    ASSERT(arenas->bytes_cold == 0);
}

/* -- Prefaulting -- */

/* Return the largest free block with pages that are not yet faulted in. There must be one. */
static struct arena_block *cold_find(const struct arenas *arenas)
{
    for (uint32_t list = LIST_UNSPLITTABLE - 1;; list--) {
        struct arena_block *block = LIST_FRONT(&arenas->free_lists[list], struct arena_block, link);
        while (block && block_cold_bytes(block) == 0) {
            block = next_free(arenas, block);
        }
        if (block) {
            return block;
        }
        ASSERT(list > 0);
    }
}

struct arena_block *arena_prefault_start(struct arenas *arenas)
{
    ASSERT(arenas->bytes_cold <= arena_free_bytes(arenas));

    if (arenas->bytes_cold == 0) {
        return nullptr;
    }
    struct arena_block *block = cold_find(arenas);
    uint32_t cold = block_mask(block) & ~block->arena->touched;
    uint32_t step = MIN(IO_LARGE_PAGE_BYTES / ARENA_UNIT_BYTES, block_units(block));
    uint32_t first = (uint32_t)__builtin_ctz(cold);
    struct unit_range unit_range = {block, first - first % step, step};
    block = split_block(arenas, &unit_range);
    ASSERT(!block->is_free); /* ARN-4 */
    return block;
}

void arena_prefault_finish(struct arenas *arenas, struct arena_block *block)
{
    ASSERT(!block->is_free); /* ARN-4 */
    ASSERT(!block->arena->is_unsplittable);

    block->arena->touched |= block_mask(block);
    block_release(arenas, block);
}
