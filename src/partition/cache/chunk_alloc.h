/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The memory of the write cache's chunks. cache.c decides what they hold, and which one to evict.
 */
#pragma once

#include "partition/cache/cache.h"

/** Return the arena size for a cache of @bytes_max, or 0 if the cache is too small for arenas. */
size_t cache_arena_bytes_of(uint64_t bytes_max);

/**
 * Allocate a zeroed chunk descriptor with between @needed and @wanted bytes of data. The caller
 * must add its size to cache->bytes and free it with cache_chunk_free().
 *
 * Returns PYR_ERR_BUSY if unflushed data or readers hold too much memory, or PYR_ERR_NO_MEMORY.
 */
enum pyr_err cache_chunk_alloc(struct cache *cache,
                               size_t needed,
                               size_t wanted,
                               struct cache_chunk **ret_chunk);

/** Free the unreferenced @chunk and subtract its size from the cache. */
void cache_chunk_free(struct cache_chunk *chunk);
