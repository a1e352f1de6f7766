/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/result_arena - one piece of memory for an answer to the program: a struct, what it points to, and
 * their texts.
 *
 *      | the struct | rows | rows of rows | texts |      freed by one call
 *
 * Parts are taken from its front, rows before texts, so that every row is aligned. Who takes has
 * counted before how much that is.
 *
 * Threads: one.   Memory: the caller's.
 */
#ifndef CLIENT_RESULT_ARENA_H
#define CLIENT_RESULT_ARENA_H

#include "base/assert.h"
#include "base/bytes.h"

struct shelf {
    uint8_t *at;
    uint8_t *end;
};

/** Take @count rows of @bytes each, which is a multiple of the rows' alignment. */
static inline void *shelf_rows(struct shelf *shelf, size_t count, size_t bytes)
{
    void *rows = shelf->at;
    ASSERT(count * bytes <= (size_t)(shelf->end - shelf->at));

    shelf->at += count * bytes;
    return rows;
}

/** Take a copy of @text, with a zero behind it. */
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
