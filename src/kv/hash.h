/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The seeded hash function for table keys.
 *
 * A short key is loaded as two overlapping words and mixed with two 64 x 64-bit multiplications, as
 * in wyhash. A medium key takes one or three more multiplications. Other keys use
 * XXH3 (base/checksum.h). Each table has a
 * random, secret seed, so that an attacker cannot choose colliding keys.
 *
 * Reference: W. Yi, "wyhash", final version 4.
 */
#pragma once

#include "base/checksum.h"
#include "kv/entry.h"

#define KV_HASH_ONE UINT64_C(0xa0761d6478bd642f)
#define KV_HASH_TWO UINT64_C(0xe7037ed1a0b428db)

__extension__ typedef unsigned __int128 kv_u128;

/** Return the product of the words at @first and @second, with @seed mixed into both factors, so
 * that a crafted key cannot make one zero and cancel the other. */
static inline kv_u128 kv_hash_words(uint64_t seed, const uint8_t *first, const uint8_t *second)
{
    return (kv_u128)(kv_load64(first) ^ seed) *
           (kv_load64(second) ^ (seed << 32 | seed >> 32) ^ KV_HASH_ONE);
}

/** Return the hash of a key of @bytes, from the product that kv_hash_words has returned. */
static inline uint64_t kv_hash_finish(uint64_t seed, kv_u128 mixed, size_t bytes)
{
    mixed = (kv_u128)((uint64_t)mixed ^ seed ^ bytes) * ((uint64_t)(mixed >> 64) ^ KV_HASH_TWO);
    return (uint64_t)mixed ^ (uint64_t)(mixed >> 64);
}

/** Return the hash of the short @key (kv_is_short). */
static inline uint64_t kv_hash_short(uint64_t seed, struct bytes key)
{
    const uint8_t *last = key.data + key.count - sizeof(uint64_t);
    return kv_hash_finish(seed, kv_hash_words(seed, key.data, last), key.count);
}

/** Mix the two words at @data into the product @mixed, whose halves are as secret as the seed. */
static inline kv_u128 kv_hash_step(kv_u128 mixed, const uint8_t *data)
{
    return (kv_u128)((uint64_t)mixed ^ kv_load64(data)) *
           ((uint64_t)(mixed >> 64) ^ kv_load64(data + sizeof(uint64_t)));
}

/** Return the hash of the medium @key (kv_is_medium). */
static inline uint64_t kv_hash_medium(uint64_t seed, struct bytes key)
{
    kv_u128 mixed = kv_hash_words(seed, key.data, key.data + sizeof(uint64_t));
    mixed = kv_hash_step(mixed, key.data + key.count - KV_KEY_STEP_BYTES);
    if (key.count > 2 * KV_KEY_STEP_BYTES) {
        mixed = kv_hash_step(mixed, key.data + KV_KEY_STEP_BYTES);
        mixed = kv_hash_step(mixed, key.data + key.count - (2 * KV_KEY_STEP_BYTES));
    }
    return kv_hash_finish(seed, mixed, key.count);
}

/** Return the hash of @key with the given @seed. */
static inline uint64_t kv_hash(uint64_t seed, struct bytes key)
{
    if (kv_is_short(key)) {
        return kv_hash_short(seed, key);
    }
    return kv_is_medium(key) ? kv_hash_medium(seed, key) : checksum_hash64(seed, key);
}
