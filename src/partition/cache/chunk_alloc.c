/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Allocates the chunks of the write cache, within its limits.
 */
#include "partition/cache/chunk_alloc.h"

#include "base/assert.h"

/*
 * A log requests a chunk with a preferred size and a minimum size that holds its batch. The
 * allocator tries these steps in order:
 *
 *   1. Evict until the preferred size fits under the limit, or nothing is evictable.
 *   2. Use a free arena block between the minimum and the preferred size.
 *   3. Add an arena, if total memory is still within the limit.
 *   4. Evict one more chunk, so that free blocks can merge, and start over.
 *   5. Add an arena if total memory stays within the limit plus free_bytes_max. Otherwise
 *      allocate just the minimum size; only one batch at a time may exceed that bound (CCH-6).
 *
 * Unflushed chunks and those held by readers can fragment the arenas; steps 4 and 5 bound that
 * waste. Merging cannot help a batch that fits no arena, so for it step 5 precedes step 4.
 * Evictions are not undone if allocation fails.
 */

size_t cache_arena_bytes_of(uint64_t bytes_max)
{
    size_t bytes = CACHE_ARENA_BYTES_MAX;
    while (bytes >= CACHE_CHUNK_BYTES_MAX && bytes > bytes_max / CACHE_CHUNKS_MIN) {
        bytes /= 2;
    }
    return bytes >= CACHE_CHUNK_BYTES_MAX ? bytes : 0;
}

/* -- Limits -- */

/* Evict until @wanted bytes fit under the limit (CCH-1) or nothing is evictable. Return how many
 * bytes fit, at most @wanted, or 0 if @needed does not fit. */
static size_t cache_make_space(struct cache *cache, size_t needed, size_t wanted)
{
    ASSERT(cache->bytes_of_logs <= cache->bytes);

    uint64_t target = cache->is_halved ? cache->bytes_max / 2 : cache->bytes_max;
    bool can_evict = true;
    while (can_evict && cache->bytes + wanted > target) {
        can_evict = cache_evict_one(cache);
    }
    uint64_t space = cache->bytes < cache->bytes_max ? cache->bytes_max - cache->bytes : 0;
    if (space >= needed) {
        return (size_t)MIN(space, wanted);
    }
    /* If only readers' references keep the cache full, admit one batch over the limit: those
     * readers may be waiting for this append. */
    bool may_exceed = cache->bytes_of_logs == 0 || cache->allows_excess;
    return may_exceed && cache->bytes <= cache->bytes_max ? needed : 0;
}

/* Return whether the cache can take @growth more bytes without its memory, used or unused,
 * exceeding cache->bytes_max + @free_max. Frees unused memory regions (arenas) if that helps. */
static bool cache_may_grow(struct cache *cache, size_t growth, uint64_t free_max)
{
    ASSERT(free_max <= cache->free_bytes_max); /* CCH-6 */

    uint64_t limit = cache->bytes_max + free_max;
    uint64_t used = cache->bytes + growth;
    if (used <= limit) {
        arena_trim(&cache->arenas, limit - used);
    }
    return used + cache_free_bytes(cache) <= limit;
}

/* Return whether the write cache, which has nothing left to evict, may exceed its memory limit to
 * admit one more batch. It may do so only if it is not over that limit already (CCH-6). */
static bool cache_may_grow_once(const struct cache *cache)
{
    ASSERT(list_is_empty(&cache->evictable));

    return cache_footprint(cache) <= cache->bytes_max + cache->free_bytes_max;
}

/* -- Large chunks -- */

/* Round @needed up to a buddy block size. */
static size_t block_bytes(size_t needed)
{
    size_t bytes = CACHE_CHUNK_BYTES_MAX;
    while (bytes < needed) {
        bytes *= 2;
    }
    return bytes;
}

/* Oversized blocks (outside the buddy allocator) cannot be split, so reusing one can waste memory.
 * Return the size of the largest one that may be reused for an allocation of @needed bytes. */
static size_t unsplittable_reuse_max(const struct cache *cache, size_t needed)
{
    uint64_t space = cache->bytes < cache->bytes_max ? cache->bytes_max - cache->bytes : 0;
    size_t most = (size_t)MIN(space, 2 * needed);
    return MAX(most, needed);
}

/* Allocate a block of between @needed and @wanted bytes, evicting chunks or adding an arena as
 * necessary. */
static enum pyr_err block_alloc(struct cache *cache,
                                size_t needed,
                                size_t wanted,
                                struct arena_block **ret_block)
{
    ASSERT(needed >= CACHE_CHUNK_BYTES_MAX);

    struct arenas *arenas = &cache->arenas;
    /* The size of the buddy allocator block that would hold this batch. */
    size_t halved = block_bytes(needed);
    bool is_unsplittable = halved > arenas->arena_bytes;
    if (!is_unsplittable) {
        wanted = MAX(wanted, halved);
    }
    size_t fits = 0;
    size_t growth = 0;
    bool may_grow = false;
    do {
        fits = cache_make_space(cache, needed, wanted);
        if (fits == 0) {
            return PYR_ERR_BUSY;
        }
        *ret_block = arena_alloc(arenas, needed,
                                 is_unsplittable ? unsplittable_reuse_max(cache, needed) : fits);
        if (*ret_block) {
            return PYR_OK;
        }
        if (halved > fits) {
            is_unsplittable = true;
        }
        growth = is_unsplittable ? needed : arenas->arena_bytes;
        may_grow = cache_may_grow(cache, growth, is_unsplittable ? cache->free_bytes_max : growth);
    } while (!may_grow && cache_evict_one(cache));
    if (!may_grow && !cache_may_grow(cache, growth, cache->free_bytes_max)) {
        if (!cache_may_grow_once(cache)) {
            return PYR_ERR_BUSY;
        }
        growth = needed;
    }
    if (!arena_grow(arenas, growth)) {
        return PYR_ERR_NO_MEMORY;
    }
    *ret_block = arena_alloc(arenas, needed, fits);
    ASSERT(*ret_block);
    return PYR_OK;
}

static enum pyr_err chunk_create_large(struct cache *cache,
                                       size_t needed,
                                       size_t wanted,
                                       struct cache_chunk **ret_chunk)
{
    struct cache_chunk *chunk = cache->spare_first;
    if (chunk) {
        cache->spare_first = chunk->next;
    } else {
        chunk = io_alloc(cache->io, sizeof *chunk, alignof(struct cache_chunk));
    }
    if (!chunk) {
        return PYR_ERR_NO_MEMORY;
    }
    struct arena_block *block = nullptr;
    size_t least = MAX(needed, CACHE_CHUNK_BYTES_MAX);
    enum pyr_err err = block_alloc(cache, least, wanted, &block);
    if (err != PYR_OK) {
        chunk->next = cache->spare_first;
        cache->spare_first = chunk;
        return err;
    }
    ASSERT(block->bytes >= needed);
    *chunk = (struct cache_chunk){.block = block, .data = block->data, .bytes_max = block->bytes};
    *ret_chunk = chunk;
    return PYR_OK;
}

/* -- Small chunks and the common entry points -- */

static enum pyr_err chunk_create_small(struct cache *cache,
                                       size_t needed,
                                       size_t wanted,
                                       struct cache_chunk **ret_chunk)
{
    size_t fits = 0;
    bool may_grow = false;
    do {
        fits = cache_make_space(cache, needed, wanted);
        if (fits == 0) {
            return PYR_ERR_BUSY;
        }
        fits = fits < wanted ? needed : wanted;
        may_grow = cache_may_grow(cache, fits, cache->free_bytes_max);
    } while (!may_grow && cache_evict_one(cache));
    if (!may_grow && !cache_may_grow_once(cache)) {
        return PYR_ERR_BUSY;
    }
    struct cache_chunk *chunk = io_alloc(cache->io, sizeof *chunk, alignof(struct cache_chunk));
    if (!chunk) {
        return PYR_ERR_NO_MEMORY;
    }
    chunk->data = io_alloc_raw(cache->io, fits, 16);
    if (!chunk->data) {
        io_free(cache->io, chunk);
        return PYR_ERR_NO_MEMORY;
    }
    chunk->bytes_max = fits;
    *ret_chunk = chunk;
    return PYR_OK;
}

enum pyr_err cache_chunk_alloc(struct cache *cache,
                               size_t needed,
                               size_t wanted,
                               struct cache_chunk **ret_chunk)
{
    ASSERT(needed <= wanted);

    bool may_be_small = needed < CACHE_CHUNK_BYTES_MAX && wanted >= CACHE_CHUNK_BYTES_MAX;
    if (may_be_small && cache_make_space(cache, needed, wanted) < CACHE_CHUNK_BYTES_MAX) {
        wanted = needed;
    }
    if (wanted < CACHE_CHUNK_BYTES_MAX) {
        return chunk_create_small(cache, needed, wanted, ret_chunk);
    }
    return chunk_create_large(cache, needed, wanted, ret_chunk);
}

void cache_chunk_free(struct cache_chunk *chunk)
{
    ASSERT(chunk->bytes_written <= chunk->bytes_used);
    ASSERT(!chunk->log);

    struct cache *cache = chunk->cache;
    ASSERT(cache->bytes >= chunk->bytes_max);

    cache->bytes -= chunk->bytes_max;
    if (!chunk->block) {
        io_free(cache->io, chunk->data);
        io_free(cache->io, chunk);
        return;
    }
    arena_free(&cache->arenas, chunk->block, MAX(chunk->bytes_touched, chunk->bytes_used));
    arena_trim(&cache->arenas, cache->free_bytes_max);
    chunk->block = nullptr;
    chunk->next = cache->spare_first;
    cache->spare_first = chunk;
}

/* -- Prefaulting -- */

struct arena_block *cache_prefault_start(struct cache *cache)
{
    ASSERT(cache->next_bytes <= cache->arenas.arena_bytes);

    if (cache->next_bytes == 0) {
        return nullptr;
    }
    struct arena_block *block = arena_prefault_start(&cache->arenas);
    if (block) {
        return block;
    }
    size_t half = cache->arenas.arena_bytes / 2;
    size_t ahead = MAX(cache->next_bytes, half);
    if (cache_free_bytes(cache) >= ahead || cache_footprint(cache) > cache->bytes_max) {
        return nullptr;
    }
    if (!arena_grow(&cache->arenas, cache->arenas.arena_bytes)) {
        /* Memory is short: stop prefaulting until the next chunk is allocated. */
        cache->next_bytes = 0;
        return nullptr;
    }
    return arena_prefault_start(&cache->arenas);
}

void cache_prefault_finish(struct cache *cache, struct arena_block *block)
{
    ASSERT(cache->arenas.arena_bytes > 0);

    arena_prefault_finish(&cache->arenas, block);
    arena_trim(&cache->arenas, cache->free_bytes_max);
}
