/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The copy-on-write contents of a simulated file.
 *
 * Contents are a reference-counted tree of three levels. A copy adds a reference, and a write
 * copies only the path to the changed block. This makes it cheap to snapshot the disk at every
 * event and to build many crash images.
 *
 *      content  [bytes | chunk 0 | chunk 1 | ...]
 *                          |
 *      chunk            [block 0 | (hole) | block 2 | ... 64]
 *                          |
 *      block            [4096 bytes]
 *
 * A missing block is a hole: it reads as zeros and takes no space. A block reserved by
 * io_allocate() reads as zeros but takes space; all such blocks share one zero block.
 *
 * Single-threaded.
 */
#pragma once

#include "base/bytes.h"
#include "base/limits.h"

enum {
    SECTORS_PER_BLOCK = BLOCK_BYTES / SECTOR_BYTES,
    SECTORS_ALL = (1 << SECTORS_PER_BLOCK) - 1, /* As a mask. */
    CHUNK_BLOCKS = 64,
};

struct sim_block {
    uint32_t refs;
    uint8_t data[BLOCK_BYTES];
};

struct sim_content;

/** Create empty contents. Release them with content_unref(). */
struct sim_content *content_create(void);

/** Add a reference to @content and return it. */
struct sim_content *content_ref(struct sim_content *content);

/** Drop a reference to @content, freeing it with the last one. */
void content_unref(struct sim_content *content);

/** Return the length of @content. */
int64_t content_bytes(const struct sim_content *content);

/** Return how many blocks of @content take space. */
uint64_t content_blocks_used(const struct sim_content *content);

/** Return how many blocks in the byte range [@begin, @end) are holes. */
uint64_t content_blocks_missing(const struct sim_content *content, int64_t begin, int64_t end);

/** Return block @index without adding a reference, or NULL for a hole. */
struct sim_block *content_block(const struct sim_content *content, uint64_t index);

/** Copy up to @span.count bytes at @position, not past the length, to @span. Return how many. */
size_t content_read(const struct sim_content *content, int64_t position, struct bytes_mut span);

/** Set the length of *@place, dropping data beyond it. Like the next three functions, this replaces
 * *@place with a copy if it is shared. */
void content_set_bytes(struct sim_content **place, int64_t bytes);

/** Drop any data that content_put_sectors() stored beyond the length of *@place. */
void content_trim(struct sim_content **place);

/** Allocate the first @bytes of *@place, extending it if necessary. */
void content_reserve(struct sim_content **place, int64_t bytes);

/** Write @span at @position into *@place and extend its length if need be. */
void content_write(struct sim_content **place, int64_t position, struct bytes span);

/** Copy the sectors in @mask from @block to block @index of *@place, without changing the length.
 * If the mask is full, @block is shared instead of copied. */
void content_put_sectors(struct sim_content **place,
                         uint64_t index,
                         uint32_t mask,
                         struct sim_block *block);

/** Create a block from @data, or zeros if NULL. Release it with block_unref(). */
struct sim_block *block_create(const uint8_t *data);

/** Add a reference to @block and return it. */
struct sim_block *block_ref(struct sim_block *block);

/** Drop a reference to @block, which may be NULL. */
void block_unref(struct sim_block *block);
