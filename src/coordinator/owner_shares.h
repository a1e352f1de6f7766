/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps one user from filling a partition of `__offsets`, or the memory of its coordinator.
 *
 * Each group counts against an owner, which is a hash of a user's name or, without authentication,
 * of a client's address. An owner may use three quarters of what the others leave, so the largest
 * owners are refused first. Owners whose hashes collide share a counter.
 *
 * Invariants:
 *   GRP-7  No group or user can take all of the free space for consumer groups.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/limits.h"

/* The memory for the state of one coordinator. */
#define COORDINATOR_BYTES_MAX ((uint64_t)(64 * MIB))

enum { GROUP_OWNERS_MAX = 1024 };

struct group_shares {
    uint64_t bytes;
    uint32_t owner_bytes[GROUP_OWNERS_MAX];
};

/** Count that @owner has @added bytes more and @freed bytes less. */
static inline void group_shares_count(struct group_shares *shares,
                                      uint32_t owner,
                                      size_t added,
                                      size_t freed)
{
    shares->bytes = shares->bytes + added - freed;
    shares->owner_bytes[owner % GROUP_OWNERS_MAX] += (uint32_t)added - (uint32_t)freed;
}

/** Return whether @owner may use @added bytes more (GRP-7). */
static inline bool group_shares_allow(const struct group_shares *shares,
                                      uint32_t owner,
                                      uint64_t added)
{
    uint64_t own = shares->owner_bytes[owner % GROUP_OWNERS_MAX] + added;

    return shares->bytes + added + (own / 3) <= COORDINATOR_BYTES_MAX;
}
