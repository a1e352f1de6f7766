/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The seeded hash function for table keys.
 *
 * Most keys have 8 to 16 bytes. They are loaded as two overlapping words and mixed with two 64 x
 * 64-bit multiplications, as in wyhash. Other keys use XXH3 (base/checksum.h). Each table has a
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

/** Return the hash of @key, which must have 8 to 16 bytes. */
static inline uint64_t kv_hash_short(uint64_t seed, struct bytes key)
{
    uint64_t first = kv_load64(key.data);
    uint64_t last = kv_load64(key.data + key.count - sizeof(uint64_t));
    /* Mix the seed into both factors, so that a crafted key cannot make one zero and cancel the
     * other. */
    kv_u128 mixed = (kv_u128)(first ^ seed) * (last ^ (seed << 32 | seed >> 32) ^ KV_HASH_ONE);
    mixed = (kv_u128)((uint64_t)mixed ^ seed ^ key.count) * ((uint64_t)(mixed >> 64) ^ KV_HASH_TWO);
    return (uint64_t)mixed ^ (uint64_t)(mixed >> 64);
}

/** Return the hash of @key with the given @seed. */
static inline uint64_t kv_hash(uint64_t seed, struct bytes key)
{
    return kv_is_short(key) ? kv_hash_short(seed, key) : checksum_hash64(seed, key);
}
