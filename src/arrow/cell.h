/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A cell is one value in the form that its column has in Arrow.
 *
 * Invariants:
 *   ARW-1  a conversion is exact, or it fails. The only exception is a JSON number with a fraction
 *          or an exponent, which becomes the nearest double.
 */
#pragma once

#include "arrow/columns.h"

__extension__ typedef __int128 arrow_i128;

struct cell {
    union { /* The first `cell_bytes` of the column's kind hold the value. */
        uint8_t boolean;
        int32_t int32;
        int64_t int64;
        float real32;
        double real64;
        arrow_i128 decimal;
        char digits[sizeof(arrow_i128)]; /* Memory for `text`. */
    } as;
    struct bytes text; /* Of a string or binary. */
};

/** Convert @event, which is not null and not an end, for a column of @type. Return whether it fits.
 * For JSON text and nested types, this only checks the event. */
bool cell_convert(const struct column_type *type, const struct event *event, struct cell *ret_cell);

/** Return whether @event is an integer, also if it is a JSON number of any size. */
bool cell_is_integer(const struct event *event);
