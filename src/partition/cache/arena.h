/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Buddy allocator for the large buffers (chunks) in which the write cache holds batches.
 *
 * The first touch of fresh memory is expensive: the kernel clears a huge page, and in a virtual
 * machine the host must also map it, which can take milliseconds. Touched memory is therefore kept
 * and reused, even for chunks of another size. Per-size free lists would miss whenever a log's
 * batch size changes.
 *
 * An arena is one allocation from the kernel. It is halved repeatedly into blocks, the smallest of
 * which is one unit (1 MiB). A freed block is merged with its free buddy at once (Knuth 2.5).
 *
 * Each arena tracks which units have been touched. Allocation prefers touched memory, most recently
 * freed first. The caller gives a range of sizes, and a small touched block wins over a large
 * untouched ("cold") one. A background job can touch cold blocks in advance (prefault.h).
 *
 * A request larger than an arena gets an allocation of its own size, which is never split and is
 * reused for requests of similar size.
 *
 * Invariants:
 *   ARN-1  the blocks of an arena cover it without overlap, and each is aligned to its size
 *   ARN-2  two free buddies are always merged
 *   ARN-3  the write cache releases an arena (a region of memory) only if none of its blocks is in
 *          use and the cache has more free memory than it is set to keep
 *   ARN-4  while a background job touches the pages of a cache block so that the kernel maps them
 *          before use, the block is marked neither free nor in use. Its size still counts as free
 *          bytes
 *
 * Threads: the shard's thread; a prefault job touches only its own block. Block descriptors are
 * embedded in the arena, so allocating and freeing a block never calls the heap.
 */
#pragma once

#include "base/list.h"
#include "io/io.h"
#include "partition/partition_limits.h"

/* The size of the smallest block (one unit), and the maximum number of units per arena. */
#define ARENA_UNIT_BYTES CACHE_CHUNK_BYTES_MAX
#define ARENA_UNITS_MAX  8

/* Number of free lists: one for each block size (1, 2, 4 or 8 times ARENA_UNIT_BYTES), and one for
 * oversized allocations, which are never split. */
#define ARENA_LISTS 5

struct arena;

struct arena_block {
    struct arena *arena;
    /* Links the block into a free list, which has the most recently freed block first. */
    struct list_node link;
    uint8_t *data;
    size_t bytes; /* Size of the block; 0 if no block starts at this position in the arena. */
    bool is_free;
};

/* One allocation from the kernel. */
struct arena {
    uint8_t *data;
    size_t bytes;
    bool is_unsplittable; /* The arena is one block, which is never split. */
    uint32_t touched;     /* One bit per allocation unit, set once it has been written to. */
    struct arena_block blocks[ARENA_UNITS_MAX]; /* Indexed by the block's first unit. */
};

/* The arenas of one cache. */
struct arenas {
    struct io *io;
    size_t arena_bytes;  /* Size of a buddy allocator arena; 0 allocates every block on its own. */
    uint64_t bytes;      /* Total size of all arenas. */
    uint64_t bytes_used; /* Total size of allocated blocks. */
    uint64_t bytes_cold; /* Free bytes whose pages were never faulted in. */
    struct list free_lists[ARENA_LISTS];
};

/** Initialize the buddy allocator @arenas. @arena_bytes, the size of each memory region that it
 * splits, is ARENA_UNIT_BYTES times a power of two, or 0 to allocate every block separately. @io
 * must outlive @arenas. */
void arena_init(struct arenas *arenas, struct io *io, size_t arena_bytes);

/** Free all memory of @arenas. Every block must have been freed. */
void arena_deinit(struct arenas *arenas);

/**
 * Allocate a block of between @bytes_min and @bytes_wanted from the existing arenas, or return
 * NULL.
 *
 * Prefers memory that is already paged in, then larger blocks. The caller must free it with
 * arena_free().
 */
struct arena_block *arena_alloc(struct arenas *arenas, size_t bytes_min, size_t bytes_wanted);

/** Free @block. The caller accessed its first @bytes_touched bytes, so those pages are recorded as
 * faulted in. */
void arena_free(struct arenas *arenas, struct arena_block *block, size_t bytes_touched);

/** Add a free arena (memory region) of @bytes. If @bytes is not the standard arena size, the arena
 * is never split into smaller blocks. Returns false if out of memory. */
bool arena_grow(struct arenas *arenas, size_t bytes);

/** Release entirely free arenas while more than @bytes_kept are free. Arenas of nonstandard size go
 * first, then those that have been free the longest. */
void arena_trim(struct arenas *arenas, uint64_t bytes_kept);

/** Take a free block whose pages are not all faulted in yet, so that any thread can touch them
 * before they are needed. Returns NULL if there is none. The block is no larger than one huge page.
 * The caller must give it back with arena_prefault_finish(). */
struct arena_block *arena_prefault_start(struct arenas *arenas);

/** Return @block to the free lists, and record that its memory is now paged in. */
void arena_prefault_finish(struct arenas *arenas, struct arena_block *block);

/** Return the number of unused bytes. */
static inline uint64_t arena_free_bytes(const struct arenas *arenas)
{
    return arenas->bytes - arenas->bytes_used;
}
