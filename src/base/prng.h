/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A deterministic random number generator (xoshiro256**, seeded by splitmix64). Not for secrets.
 *
 * Each subsystem uses its own stream, so that an extra draw in one does not affect the others and a
 * failing test seed survives unrelated changes.
 *
 * Invariants:
 *   RND-1  The same seed and calls produce the same numbers on every machine and in every version.
 *   RND-2  Ranges are uniform, without modulo bias.
 *   RND-3  The generator that prng_of() returns depends only on its seed and stream arguments.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

/* Generator state. Not thread-safe. A copy produces the same sequence. */
struct prng {
    uint64_t state[4]; /* Never all zero. */
};

/** Return a generator for @seed and @stream. Different streams are independent. */
struct prng prng_of(uint64_t seed, uint64_t stream);

/** Return the next 64 random bits. */
uint64_t prng_next(struct prng *prng);

/** Return a uniform number in [0, @end). @end must be positive. */
uint64_t prng_below(struct prng *prng, uint64_t end);

/** Return a uniform number in [@first, @last]. */
int64_t prng_between(struct prng *prng, int64_t first, int64_t last);

/** Return true with probability @hits / @tries. */
bool prng_chance(struct prng *prng, uint64_t hits, uint64_t tries);

/** Return a uniform number in [0, 1). */
double prng_unit(struct prng *prng);

/** Fill @data with random bytes. */
void prng_fill(struct prng *prng, struct bytes_mut data);
