/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the reserved space of the public options structs (src/lib/README.md).
 *
 * A program that leaves garbage there would break when a later version gives the space a meaning.
 * A program that was built with newer headers may have set an option there, which this version must
 * not silently ignore.
 */
#pragma once

#include "base/err.h"

/* Return PYR_ERR_INVALID unless the field `reserved` of the struct *@options is all zeros. */
#define RESERVED_CHECK(options, reterr) \
    reserved_check((options)->reserved, sizeof((options)->reserved) / sizeof(uint64_t), reterr)

/** Return PYR_ERR_INVALID unless all @count @words are zero. */
static inline enum pyr_err reserved_check(const uint64_t *words,
                                          size_t count,
                                          struct pyr_error *reterr)
{
    for (size_t index = 0; index < count; index++) {
        if (words[index] != 0) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "the options set a field that this version of libpyralog does not "
                           "know; initialize the whole struct, or upgrade the library");
        }
    }
    return PYR_OK;
}
