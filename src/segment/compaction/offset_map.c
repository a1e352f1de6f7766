/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/compaction/offset_map.h"

#include "base/assert.h"
#include "base/checksum.h"
#include "io/memory.h"

/* Minimum table size, regardless of the memory limit. */
enum { ROWS_MIN = 1024 };

enum pyr_err offset_map_init(struct offset_map *map, struct io *io, uint64_t bytes, uint64_t seed)
{
    uint64_t row_count = ROWS_MIN;
    while (row_count * 2 * sizeof(struct offset_map_entry) <= bytes) {
        row_count *= 2;
    }
    *map = (struct offset_map){.io = io, .row_count = row_count, .seed = seed};
    map->rows = io_alloc(io, row_count * sizeof *map->rows, 64);
    if (!map->rows) {
        return PYR_ERR_NO_MEMORY;
    }
    for (uint64_t index = 0; index < row_count; index++) {
        map->rows[index].offset = -1;
    }
    ASSERT((map->row_count & (map->row_count - 1)) == 0);
    return PYR_OK;
}

void offset_map_deinit(struct offset_map *map)
{
    if (map->rows) { /* The C library might keep the pages. */
        io_discard_pages((struct bytes_mut){(void *)map->rows, map->row_count * sizeof *map->rows});
    }
    io_free(map->io, map->rows);
    map->rows = nullptr;
}

uint64_t offset_map_space(const struct offset_map *map)
{
    ASSERT(map->row_count >= ROWS_MIN);

    uint64_t limit = map->row_count / 4 * 3;
    ASSERT(map->used <= limit);
    return limit - map->used;
}

/* Return the slot of @key, or the empty slot where it belongs (linear probing). Store its hash in
 * @hash. */
static struct offset_map_entry *find(const struct offset_map *map,
                                     enum offset_map_kind kind,
                                     struct bytes key,
                                     uint64_t *hash)
{
    ASSERT(map->rows);
    ASSERT(map->used < map->row_count);

    hash[0] = checksum_hash64(map->seed + kind, key);
    hash[1] = checksum_hash64(~map->seed - kind, key);
    uint64_t mask = map->row_count - 1;
    for (uint64_t step = 0;; step++) { /* A quarter of the slots is always empty. */
        struct offset_map_entry *row = &map->rows[(hash[0] + step) & mask];
        if (row->offset < 0 || (row->hash[0] == hash[0] && row->hash[1] == hash[1])) {
            return row;
        }
    }
}

void offset_map_put(struct offset_map *map,
                    enum offset_map_kind kind,
                    struct bytes key,
                    int64_t offset)
{
    uint64_t hash[2];
    struct offset_map_entry *row = find(map, kind, key, hash);
    ASSERT(offset >= 0);
    if (row->offset < 0) {
        ASSERT(offset_map_space(map) > 0);
        *row = (struct offset_map_entry){.hash = {hash[0], hash[1]}, .offset = offset};
        map->used++;
    } else if (offset > row->offset) {
        row->offset = offset;
    }
}

int64_t offset_map_get(const struct offset_map *map, enum offset_map_kind kind, struct bytes key)
{
    uint64_t hash[2];
    return find(map, kind, key, hash)->offset;
}
