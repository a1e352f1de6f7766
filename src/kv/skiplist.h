/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A single-threaded ordered map from bytes to bytes, implemented as a skip list. Each entry also
 * stores the offset of the record that wrote it.
 *
 *     first  ----------------------------> "m" ------------------------->
 *            ---------> "c" -------------> "m" ---------> "t" ---------->
 *            -> "a" --> "c" --> "f" -----> "m" --> "p" -> "t" --> "x" -->
 *
 * A skip list needs no rebalancing, and removing an entry does not move any other. A node's height
 * is derived from a seeded hash of its key, so the structure is deterministic, and an attacker who
 * does not know the seed cannot choose keys that make it slow.
 *
 * Each entry is one allocation. A lookup returns pointers into the entry, which stay valid until
 * its key is overwritten or deleted.
 *
 * Invariants:
 *   KV-1  Entries are sorted by key in ascending memcmp order. If one key is a prefix of another,
 *         the shorter key comes first.
 *   KV-2  A call that fails leaves the map unchanged.
 *   KV-3  A map's `bytes` counter is the total size of all its entries, and never exceeds
 *         `bytes_max`.
 *
 * Reference: W. Pugh, "Skip lists: a probabilistic alternative to balanced trees", 1990.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "io/io.h"
#include "kv/kv_limits.h"

/* What an average entry takes besides its key and value, including the allocator's share. */
#define KV_MAP_ENTRY_BYTES ((size_t)72)

struct kv_node;

/* A view of an entry. It points into the map. */
struct kv_view {
    struct bytes key;
    struct bytes value;
    int64_t version; /* Offset of the record that wrote the entry. */
    const struct kv_node *node;
};

/* An ordered map, implemented as a skip list. Only `bytes` and `count` are public. */
struct kv_map {
    struct io *io;
    uint64_t seed;
    uint64_t bytes_max;
    uint64_t bytes; /* Total size of keys, values and node headers. */
    uint64_t count; /* Number of entries. */
    struct kv_node *first[KV_LEVELS_MAX];
};

/** Initialize an empty @map with a memory limit of @bytes_max. @io must outlive it. Allocates
 * nothing. */
void kv_map_init(struct kv_map *map, struct io *io, uint64_t seed, uint64_t bytes_max);

/** Remove and free all entries. @map can then be reused. */
void kv_map_clear(struct kv_map *map);

/**
 * Set @key to @value with the given @version. The key and value are copied.
 *
 * Overwriting a value with one of the same length cannot fail. Errors: PYR_ERR_TOO_LARGE if the key
 * exceeds KV_KEY_BYTES_MAX or the value exceeds BATCH_BYTES_MAX; PYR_ERR_NO_MEMORY if the map is
 * full or allocation fails.
 */
enum pyr_err kv_map_put(struct kv_map *map,
                        struct bytes key,
                        struct bytes value,
                        int64_t version,
                        struct pyr_error *reterr);

/** Delete @key and return whether it existed. @key may point into the map. */
bool kv_map_delete(struct kv_map *map, struct bytes key);

/** Look up @key and return whether it exists. */
bool kv_map_get(const struct kv_map *map, struct bytes key, struct kv_view *ret_view);

/** Find the first entry whose key is >= @key, and return whether there is one. */
bool kv_map_seek(const struct kv_map *map, struct bytes key, struct kv_view *ret_view);

/** Find the first entry whose key is > @key, and return whether there is one. */
bool kv_map_after(const struct kv_map *map, struct bytes key, struct kv_view *ret_view);

/** Find the last entry whose key is < @key, and return whether there is one. */
bool kv_map_before(const struct kv_map *map, struct bytes key, struct kv_view *ret_view);

/** Find the last entry and return whether there is one. */
bool kv_map_last(const struct kv_map *map, struct kv_view *ret_view);

/** Advance @view, which must still be valid, to the next entry. Returns whether there is one. */
bool kv_map_next(const struct kv_map *map, struct kv_view *view);

/** Return whether @key starts with @prefix. */
bool kv_has_prefix(struct bytes key, struct bytes prefix);
