/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/skiplist - an ordered map in memory: bytes to bytes, each with the offset that wrote it.
 *
 * Part of the path:  committed log -> replay -> [map] -> whoever asks for a key or a range
 *
 * A skip list: a sorted chain of entries, and above it ever sparser chains to find a place in it.
 *
 *     first  ----------------------------> "m" ------------------------->
 *            ---------> "c" -------------> "m" ---------> "t" ---------->
 *            -> "a" --> "c" --> "f" -----> "m" --> "p" -> "t" --> "x" -->
 *
 * It is the simplest map that keeps an order, needs no balancing and takes an entry out without
 * moving another. How high an entry reaches follows from the hash of its key under a seed, so that
 * the same keys give the same map, and nobody who does not know the seed can choose keys that make
 * it slow.
 *
 * Invariants:
 *   KV-1  Entries ascend by their key's bytes, as memcmp has it, the shorter of two first.
 *   KV-2  What a call refuses leaves the map as it was.
 *   KV-3  bytes is what all entries take, and never above bytes_max.
 *
 * Threads: one owner.   Memory: an allocation for each entry; a view lives until its entry is put
 * again or deleted.
 * Reference: W. Pugh, "Skip lists: a probabilistic alternative to balanced trees", 1990.
 */
#ifndef KV_SKIPLIST_H
#define KV_SKIPLIST_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"
#include "io/io.h"

struct kv_node;

/* An entry where it lies. */
struct kv_view {
    struct bytes key;
    struct bytes value;
    int64_t version; /* The offset of the record that wrote it. */
    const struct kv_node *node;
};

/* Fields are private but for the counts. */
struct kv_map {
    struct io *io;
    uint64_t seed;
    uint64_t bytes_max;
    uint64_t bytes; /* Keys, values, and what it takes to link them. */
    uint64_t count; /* Entries. */
    struct kv_node *first[KV_LEVELS_MAX];
};

/** Set up @map, empty: it takes at most @bytes_max from @io, which it keeps. Allocates nothing. */
void kv_map_init(struct kv_map *map, struct io *io, uint64_t seed, uint64_t bytes_max);

/** Free all entries of @map, which is empty then and can be used on. */
void kv_map_clear(struct kv_map *map);

/**
 * Set @key to @value, written at @version. Copies both.
 *
 * Putting a value of as many bytes as there were cannot fail. PYR_ERR_TOO_LARGE: the key is above
 * KV_KEY_BYTES_MAX, or the value above BATCH_BYTES_MAX; PYR_ERR_NO_MEMORY: the map is full, or
 * there is no more.
 */
MUST_CHECK enum pyr_err kv_map_put(struct kv_map *map,
                                   struct bytes key,
                                   struct bytes value,
                                   int64_t version,
                                   struct pyr_error *reterr);

/** Take @key out of @map and return whether it was there. Borrows @key, which may lie in the map.
 */
bool kv_map_delete(struct kv_map *map, struct bytes key);

/** Find @key and return whether it is there. */
bool kv_map_get(const struct kv_map *map, struct bytes key, struct kv_view *ret_view);

/** Find the first entry whose key is @key or above and return whether there is one. */
bool kv_map_seek(const struct kv_map *map, struct bytes key, struct kv_view *ret_view);

/** Find the first entry whose key is above @key and return whether there is one. */
bool kv_map_after(const struct kv_map *map, struct bytes key, struct kv_view *ret_view);

/** Find the last entry whose key is below @key and return whether there is one. */
bool kv_map_before(const struct kv_map *map, struct bytes key, struct kv_view *ret_view);

/** Find the last entry and return whether there is one. */
bool kv_map_last(const struct kv_map *map, struct kv_view *ret_view);

/** Step @view to the entry behind it and return whether there is one. Its entry is still there. */
bool kv_map_next(const struct kv_map *map, struct kv_view *view);

/** Return whether @key begins with @prefix: how a range ends. */
bool kv_has_prefix(struct bytes key, struct bytes prefix);

#endif /* KV_SKIPLIST_H */
