/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Arithmetic for dividing work among shards and nodes.
 */
#pragma once

#include <stdint.h>

/** Return the greatest common divisor of @left and @right. */
static inline uint32_t greatest_common_divisor(uint32_t left, uint32_t right)
{
    while (right > 0) {
        uint32_t rest = left % right;
        left = right;
        right = rest;
    }
    return left;
}
