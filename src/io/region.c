/* SPDX-License-Identifier: Apache-2.0 */
#include "io/region.h"

#include <string.h>

/* Blocks grow with the region, so that small regions stay small and large ones allocate rarely. */
enum { BLOCK_BYTES_FIRST = 960, BLOCK_BYTES_LARGEST = 256 << 10 };

struct region_block {
    alignas(max_align_t) struct region_block *next;
};

static bool add_block(struct region *region, size_t needed)
{
    size_t left = region->bytes_max - region->bytes;
    size_t bytes = region->bytes < BLOCK_BYTES_FIRST ? BLOCK_BYTES_FIRST
                                                     : MIN(region->bytes, BLOCK_BYTES_LARGEST);
    bytes = bytes < needed || bytes > left ? needed : bytes;
    struct region_block *block =
        bytes <= left ? io_alloc_raw(region->io, sizeof *block + bytes, alignof(max_align_t))
                      : nullptr;
    if (!block) {
        return false;
    }
    block->next = region->blocks;
    region->blocks = block;
    region->bytes += bytes;
    region->spare = (struct bytes_mut){(uint8_t *)(block + 1), bytes};
    return true;
}

static uint8_t *alloc_raw(struct region *region, size_t count, size_t bytes)
{
    bool is_possible = bytes == 0 || count <= region->bytes_max / bytes;
    size_t needed = is_possible ? (size_t)align_up(count * bytes, alignof(max_align_t)) : 0;
    bool fits = region->spare.data && needed <= region->spare.count;
    if (!is_possible || (!fits && !add_block(region, needed))) {
        region->has_failed = true;
        return nullptr;
    }
    uint8_t *memory = region->spare.data;
    region->spare = (struct bytes_mut){memory + needed, region->spare.count - needed};
    return memory;
}

void *region_alloc(struct region *region, size_t count, size_t bytes)
{
    uint8_t *memory = alloc_raw(region, count, bytes);
    return memory ? memset(memory, 0, count * bytes) : nullptr;
}

struct bytes region_copy(struct region *region, struct bytes text)
{
    uint8_t *memory = text.data ? alloc_raw(region, text.count, 1) : nullptr;
    if (!memory) {
        return (struct bytes){text.data ? (const uint8_t *)"" : nullptr, 0};
    }
    return (struct bytes){memcpy(memory, text.data, text.count), text.count};
}

void region_clear(struct region *region)
{
    while (region->blocks) {
        struct region_block *next = region->blocks->next;
        io_free(region->io, region->blocks);
        region->blocks = next;
    }
    *region = (struct region){.io = region->io, .bytes_max = region->bytes_max};
}
