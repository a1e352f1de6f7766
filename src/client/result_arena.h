/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bump allocator for API results, so that the caller can free a result with one call.
 *
 *      | struct | arrays | nested arrays -->      <-- strings |
 *
 * The code that builds a result computes the total size in advance. Strings are taken from the end,
 * so that the arrays stay aligned. Not thread-safe.
 */
#pragma once

#include "base/assert.h"
#include "base/bytes.h"

struct result_arena {
    uint8_t *at;
    uint8_t *end;
};

/** Allocate @count elements of @bytes each. @bytes must be a multiple of their alignment. */
static inline void *result_arena_alloc(struct result_arena *result_arena,
                                       size_t count,
                                       size_t bytes)
{
    void *rows = result_arena->at;
    ASSERT(count * bytes <= (size_t)(result_arena->end - result_arena->at));

    result_arena->at += count * bytes;
    return rows;
}

/** Return a copy of @bytes. Its data is not NULL. */
static inline struct bytes result_arena_bytes(struct result_arena *result_arena, struct bytes bytes)
{
    uint8_t *copy = result_arena_alloc(result_arena, bytes.count, 1);

    if (bytes.count > 0) {
        memcpy(copy, bytes.data, bytes.count);
    }
    return (struct bytes){copy, bytes.count};
}

/** Return a NUL-terminated copy of @text. */
static inline const char *result_arena_string(struct result_arena *result_arena, struct bytes text)
{
    ASSERT(text.count < (size_t)(result_arena->end - result_arena->at));
    result_arena->end -= text.count + 1;
    char *copy = (char *)result_arena->end;

    if (text.count > 0) {
        memcpy(copy, text.data, text.count);
    }
    copy[text.count] = '\0';
    return copy;
}
