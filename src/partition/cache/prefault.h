/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Touches the cache's free memory in a background job, so that appends do not take page faults.
 *
 * The first touch of a huge page clears 2 MiB and, in a virtual machine, faults on the host too,
 * which can take milliseconds. So a job touches the cache's unused memory in advance, one huge page
 * at a time. When unused memory runs low, the cache allocates more for the job to touch. Even a
 * cache that has reached its size limit does this, because evicting old data may not free enough
 * space for the next append buffer.
 *
 * This is only an optimization: if memory is short or the job falls behind, appends use untouched
 * memory.
 *
 * Threads: the shard's thread; the job touches only the memory set aside for it.
 */
#pragma once

#include "partition/cache/cache.h"

/* Prefault job state. A zeroed struct is idle. */
struct prefault {
    struct io_loop *loop;
    struct cache *cache;
    struct io_job job;
    struct arena_block *block; /* The block being faulted in; NULL if no job is running. */
};

/** Initialize @prefault to prefault @cache with jobs on @loop. Both must outlive it. */
void prefault_init(struct prefault *prefault, struct io_loop *loop, struct cache *cache);

/** Start a background job to fault in more pages, if the cache needs them. */
void prefault_step(struct prefault *prefault);

/** Wait for the running job, if any. Accepts a zeroed @prefault. */
void prefault_wait(struct prefault *prefault);
