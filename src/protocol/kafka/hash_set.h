/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A set of 64-bit hashes, with linear probing. A zeroed set is empty, and an empty set holds no
 * memory. The hashes must be seeded so that a client cannot predict them, and must not be 0.
 */
#pragma once

#include "io/io.h"

struct hash_set {
    uint64_t *slots;   /* A free slot is 0. At most half of the slots are used. */
    size_t slot_count; /* A power of two, or 0. */
    size_t count;
};

/** Return whether @set contains @hash. */
bool hash_set_contains(const struct hash_set *set, uint64_t hash);

/** Add @hash to @set. Return false, and change nothing, if that needs an allocation that fails or
 * exceeds @bytes_max. */
[[nodiscard]] bool hash_set_add(struct hash_set *set,
                                struct io *io,
                                uint64_t hash,
                                size_t bytes_max);

/** Remove @hash from @set, if it is there. */
void hash_set_remove(struct hash_set *set, struct io *io, uint64_t hash);

/** Remove all hashes from @set. */
void hash_set_clear(struct hash_set *set, struct io *io);

/** Return the memory that @set holds. */
size_t hash_set_bytes(const struct hash_set *set);
