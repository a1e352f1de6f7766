/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Splits the input of a fuzz target into parts, and checks errors.
 */
#pragma once

#include <stdlib.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/err.h"

/** Remove the bytes up to the first @separator from @rest, and return them without it. If there is
 * no separator, take all bytes. */
static inline struct bytes fuzz_take_until(struct bytes *rest, char separator)
{
    const uint8_t *end = rest->count > 0 ? memchr(rest->data, separator, rest->count) : nullptr;
    const struct bytes part = {rest->data, end ? (size_t)(end - rest->data) : rest->count};

    if (rest->count > 0) {
        *rest = bytes_after(*rest, part.count + (end != nullptr));
    }
    return part;
}

/** Return a writable copy of @data, followed by a NUL. The caller must free it. */
static inline void *fuzz_copy(struct bytes data)
{
    void *copy = calloc(1, data.count + 1);
    ASSERT(copy);
    return data.count > 0 ? memcpy(copy, data.data, data.count) : copy;
}

/** Abort if a call has returned the error @err without describing it in @error. */
static inline void fuzz_check_error(enum pyr_err err, const struct pyr_error *error)
{
    ASSERT(err == PYR_OK || (error->code == err && error->message[0] != '\0'));
}
