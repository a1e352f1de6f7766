/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A region allocator: many small allocations that are freed together, with a limit on their total
 * size.
 *
 * Threads: one owner at a time.
 */
#pragma once

#include "base/bytes.h"
#include "io/io.h"

struct region_block;

/* An arena allocator. To initialize it, set `io` and `bytes_max` and zero the other fields. It
 * holds no memory until the first allocation. */
struct region {
    struct io *io;
    size_t bytes_max;
    size_t bytes; /* Total size of the blocks. */
    struct region_block *blocks;
    struct bytes_mut spare; /* The unused part of the current block. */
    bool has_failed;        /* An allocation was refused. */
};

/** Return @count zeroed elements of @bytes each, aligned for any type. Return NULL if the limit is
 * reached or memory runs out, but never because @count is 0. */
void *region_alloc(struct region *region, size_t count, size_t bytes);

/** Return a copy of @text. If memory runs out, the copy is empty and `has_failed` is set. A NULL
 * data pointer stays NULL. */
struct bytes region_copy(struct region *region, struct bytes text);

/** Free all allocations. The region can be used again. */
void region_clear(struct region *region);
