/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bump allocator for API results, so that the caller can free a result with one call.
 *
 *      | struct | arrays | nested arrays | strings |
 *
 * The user computes the total size in advance, and allocates arrays before strings to keep them
 * aligned. Not thread-safe.
 */
#ifndef CLIENT_RESULT_ARENA_H
#define CLIENT_RESULT_ARENA_H

#include "base/assert.h"
#include "base/bytes.h"

struct shelf {
    uint8_t *at;
    uint8_t *end;
};

/** Allocate @count elements of @bytes each. @bytes must be a multiple of their alignment. */
static inline void *shelf_rows(struct shelf *shelf, size_t count, size_t bytes)
{
    void *rows = shelf->at;
    ASSERT(count * bytes <= (size_t)(shelf->end - shelf->at));

    shelf->at += count * bytes;
    return rows;
}

/** Return a NUL-terminated copy of @text. */
static inline const char *shelf_text(struct shelf *shelf, struct bytes text)
{
    char *copy = shelf_rows(shelf, text.count + 1, 1);
    ASSERT(text.data || text.count == 0);

    if (text.count > 0) {
        memcpy(copy, text.data, text.count);
    }
    copy[text.count] = '\0';
    return copy;
}

#endif /* CLIENT_RESULT_ARENA_H */
