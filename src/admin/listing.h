/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes rows either as an aligned text table or as a JSON array of objects, from one table of
 * columns. Text that a client may have chosen is escaped in both forms.
 */
#pragma once

#include "base/json.h"
#include "base/macros.h"

enum cell_type {
    CELL_TEXT,
    CELL_BINARY, /* Binary data, which must survive JSON encoding unchanged; see json_put_bytes. */
    CELL_FLAG,
    /* For the remaining types, a negative number is unknown: "-" in text, and null in JSON. */
    CELL_NUMBER,   /* "1234" */
    CELL_COUNT,    /* "1,234" */
    CELL_BYTES,    /* "1.2 KiB" */
    CELL_DURATION, /* Nanoseconds: "1.23 us". 0 is unknown too, because nothing was measured. */
    CELL_OFFSET,   /* Like CELL_COUNT, but JSON keeps a negative number. */
    CELL_OPTIONAL, /* Like CELL_COUNT, but JSON leaves an unknown number out. */
};

/* One column of a listing. An array of columns ends with a zeroed element. */
struct listing_column {
    const char *key; /* The column's key in JSON; NULL leaves the column out of JSON. */
    /* The column's heading in text; NULL leaves the column out. A leading space widens the gap
     * before it. */
    const char *heading;
    int width; /* The width in characters; negative to align left. */
    enum cell_type type;
};

struct listing_cell {
    int64_t number;
    /* The cell's text. In a cell with a number or a flag, it replaces the value in text output,
     * unless it is NULL. */
    const char *text;
    struct bytes bytes; /* The text, if `text` is NULL. */
};

struct listing {
    FILE *out;
    struct json *json;
    const struct listing_column *columns;
};

/** Start a listing with @columns. It is written as the JSON array @name in @json or, if @json is
 * NULL, as a text table to @out, whose headings are printed now. */
struct listing listing_begin(FILE *out,
                             struct json *json,
                             const char *name,
                             const struct listing_column *columns);

/** Write a row of @count @cells, one for each column. */
void listing_put_row(const struct listing *listing, const struct listing_cell *cells, size_t count);

#define LISTING_ROW(listing, ...)                                        \
    listing_put_row(listing, (const struct listing_cell[]){__VA_ARGS__}, \
                    COUNT_OF(((const struct listing_cell[]){__VA_ARGS__})))

/** End @listing. In JSON, this closes its array. */
void listing_end(const struct listing *listing);
