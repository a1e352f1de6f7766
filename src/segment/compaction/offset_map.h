/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A hash table from each key to its latest offset, for compaction.
 *
 * An entry holds a 128-bit hash of the key and an offset. Keys are not stored: with a secret seed,
 * collisions are negligible. The table accepts no new keys once it is three quarters full. Not
 * thread-safe.
 */
#pragma once

#include "io/io.h"

struct offset_map_entry {
    uint64_t hash[2];
    int64_t offset; /* -1 if the slot is empty. */
};

struct offset_map {
    struct io *io;
    struct offset_map_entry *rows;
    uint64_t row_count; /* A power of two. */
    uint64_t used;
    uint64_t seed;
};

/* Record keys and producer ids share the table, in separate namespaces. */
enum offset_map_kind {
    OFFSET_MAP_RECORD,
    OFFSET_MAP_PRODUCER,
};

/** Allocate @map using about @bytes; free it with offset_map_deinit. May return
 * PYR_ERR_NO_MEMORY. */
enum pyr_err offset_map_init(struct offset_map *map, struct io *io, uint64_t bytes, uint64_t seed);

/** Free the table. A zeroed @map is allowed. */
void offset_map_deinit(struct offset_map *map);

/** Return how many more keys fit in @map. */
uint64_t offset_map_space(const struct offset_map *map);

/** Record @offset for @key, keeping the highest. The map must have space. */
void offset_map_put(struct offset_map *map,
                    enum offset_map_kind kind,
                    struct bytes key,
                    int64_t offset);

/** Return the highest offset of @key, or -1 if it is not in @map. */
int64_t offset_map_get(const struct offset_map *map, enum offset_map_kind kind, struct bytes key);
