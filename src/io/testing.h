/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Allocation failure injection and other hooks for tests.
 *
 * A test runs its workload once to count the allocations, then reruns it with the n-th one failing,
 * for every n. The setting is per struct io, so tests in one process do not affect each other.
 */
#pragma once

#include "io/io.h"

/** Make the @nth allocation from now fail, once. 1 is the next allocation; 0 cancels. */
void io_testing_fail_allocation(struct io *io, uint64_t nth);

/** Return how many allocations @io was asked for so far. */
uint64_t io_testing_allocations(struct io *io);

/* Lets a simulator save and restore all memory of a struct io. */
struct io_block_watch {
    /** Report the new block @memory. */
    void (*on_alloc)(struct io_block_watch *watch, struct bytes_mut memory);
    /** Take over the freed block @memory, which must be passed to free() in the end. */
    void (*on_free)(struct io_block_watch *watch, void *memory);
};

/** Report all blocks of @io, which has none yet, to @watch. */
void io_testing_watch_blocks(struct io *io, struct io_block_watch *watch);

/** Return how many allocations of @io are not freed yet. */
uint64_t io_testing_allocations_live(struct io *io);
