/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A record offset is an offset as clients see it, which counts only records. A raw offset, a plain
 * int64_t, also counts a log's internal entries; partition/log/offsets.h converts between the two.
 * The struct keeps one kind from being assigned to, passed as, or compared with the other.
 */
#pragma once

#include <stdint.h>

struct record_offset {
    int64_t value;
};

/** Return the record offset at @raw, which follows @internal_count internal entries. */
static inline struct record_offset record_offset_of(int64_t raw, int64_t internal_count)
{
    return (struct record_offset){raw - internal_count};
}

/** Return the lower of two offsets. */
static inline struct record_offset record_offset_min(struct record_offset left,
                                                     struct record_offset right)
{
    return left.value < right.value ? left : right;
}

/** Return the higher of two offsets. */
static inline struct record_offset record_offset_max(struct record_offset left,
                                                     struct record_offset right)
{
    return left.value > right.value ? left : right;
}
