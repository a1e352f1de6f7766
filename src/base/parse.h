/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Strict parsers for user-supplied numbers, sizes and durations.
 *
 * The whole string must be one value, without whitespace. On failure each function returns
 * PYR_ERR_INVALID with a message that quotes the input.
 *
 * Invariants:
 *   PRS-1  The parser accepts a number only if it is within the range that the caller asked for,
 *          and parsing never overflows.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"

/* Inclusive bounds. */
struct parse_range {
    int64_t min;
    int64_t max;
};

/** Return @ratio as a whole percentage, which is 0 only if @ratio is. Return a number above 100 if
 * @ratio is not from 0 to 1. */
uint32_t percent_of_ratio(double ratio);

/** Parse a decimal integer within @range. */
enum pyr_err parse_number(const char *text,
                          struct parse_range range,
                          int64_t *ret_value,
                          struct pyr_error *reterr);

/** Parse a size within @range: an integer with an optional unit. KiB, MiB, GiB and TiB are powers
 * of 1024; KB, MB, GB and TB are powers of 1000. */
enum pyr_err parse_bytes(const char *text,
                         struct parse_range range,
                         int64_t *ret_bytes,
                         struct pyr_error *reterr);

/** Parse a duration within @range into nanoseconds: an integer followed by ns, us, ms, s, m, h or
 * d, or just 0. */
enum pyr_err parse_duration_ns(const char *text,
                               struct parse_range range,
                               int64_t *ret_ns,
                               struct pyr_error *reterr);

/** Find the index of @text in @names. If it is missing, the error lists the valid names. */
enum pyr_err parse_choice(const char *text,
                          const char *const *names,
                          size_t name_count,
                          size_t *ret_index,
                          struct pyr_error *reterr);

/** Return the edit distance between the first 128 bytes of @from and of @to, for spelling
 * suggestions. A swap of adjacent bytes counts as one edit. */
size_t edit_distance(struct bytes from, struct bytes to);
