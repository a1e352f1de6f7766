/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Selects the k-th largest value: the highest value that at least k voters have reached. Commit
 * offsets, leases and check-quorum all use it.
 *
 *     A 7   B 5   C 9       k = 2 gives 7
 *
 * With three to nine voters, N * N branch-free comparisons are faster than sorting and need no
 * extra memory.
 *
 * Threads: pure function.
 */
#pragma once

#include <stdint.h>

#include "base/assert.h"
#include "base/limits.h"

/** Return the @rank-th largest of the @count numbers at @values. */
static inline uint64_t quorum_kth_largest(const uint64_t *values, int32_t count, int32_t rank)
{
    ASSERT(count <= QUORUM_VOTERS_MAX);
    ASSERT(rank >= 1);
    ASSERT(rank <= count);

    uint64_t highest = 0;
    for (int32_t index = 0; index < count; index++) {
        uint64_t value = values[index];
        int32_t reached = 0;
        for (int32_t other = 0; other < count; other++) {
            reached += values[other] >= value;
        }
        highest = reached >= rank && value > highest ? value : highest;
    }
    return highest;
}
