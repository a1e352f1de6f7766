/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Byte slices (pointer and length) and alignment helpers.
 */
#pragma once

#include <stdckdint.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* A read-only slice that does not own its memory. `data` may be NULL only if `count` is 0. */
struct bytes {
    const uint8_t *data;
    size_t count;
};

/* A writable slice that does not own its memory. */
struct bytes_mut {
    uint8_t *data;
    size_t count;
};

/** Return a slice over the string @text, excluding the terminating NUL. */
static inline struct bytes bytes_of_text(const char *text)
{
    return (struct bytes){.data = (const uint8_t *)text, .count = strlen(text)};
}

/** Return @slice without its first @count bytes, which it must have. */
static inline struct bytes bytes_after(struct bytes slice, size_t count)
{
    return (struct bytes){slice.data + count, slice.count - count};
}

/** Return whether @left and @right hold the same bytes. */
static inline bool bytes_equal(struct bytes left, struct bytes right)
{
    return left.count == right.count &&
           (left.count == 0 || memcmp(left.data, right.data, left.count) == 0);
}

/** Cast away const, for third-party functions that only read @data but lack the qualifier. */
static inline void *bytes_unconst(const void *data)
{
    union {
        const void *in;
        void *out;
    } both = {.in = data};

    return both.out;
}

/** Round @value up to a multiple of @alignment, a power of two. */
static inline uint64_t align_up(uint64_t value, uint64_t alignment)
{
    return (value + alignment - 1) & ~(alignment - 1);
}

/** Round @value down to a multiple of @alignment, a power of two. */
static inline uint64_t align_down(uint64_t value, uint64_t alignment)
{
    return value & ~(alignment - 1);
}

/** Return @left + @right, or the limit of int64_t that the sum exceeds. */
static inline int64_t add_saturating(int64_t left, int64_t right)
{
    int64_t sum = 0;

    if (ckd_add(&sum, left, right)) {
        return right > 0 ? INT64_MAX : INT64_MIN;
    }
    return sum;
}

#define container_of(pointer, type, member) \
    ((type *)(void *)((char *)(pointer) - offsetof(type, member)))
