/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Strict JSON validator that records the line and column of every value.
 *
 * cJSON has no line numbers, rounds numbers and accepts invalid JSON, so this scanner runs first.
 * It records the position and source bytes of each value in document order; cJSON then decodes
 * strings and builds the tree. `//` comments are allowed: cJSON parses a copy in which they are
 * replaced by spaces.
 *
 * Invariants:
 *   CFG-4  If the configuration scanner accepts a file, the cJSON library can also parse it once
 *          its comments are replaced by blanks. cJSON then produces one item for each of the
 *          scanner's tokens, in the same order.
 *
 * Not thread-safe. Does not allocate or recurse.
 */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/strbuf.h"
#include "config/config_limits.h"

/* JSON value types. */
enum config_kind {
    CONFIG_KIND_OBJECT,
    CONFIG_KIND_LIST,
    CONFIG_KIND_STRING,
    CONFIG_KIND_NUMBER,
    CONFIG_KIND_TRUE,
    CONFIG_KIND_FALSE,
    CONFIG_KIND_NULL,
};

/* A 1-based line and column. Columns count characters, not bytes. */
struct config_position {
    uint32_t line;
    uint32_t column;
};

/* One JSON value and its position in the input. */
struct config_token {
    enum config_kind kind;
    struct config_position key;   /* Position of its key; zero outside an object. */
    struct config_position value; /* Position of the value. */
    /* The value's text in the input. For an object or array, only its opening bracket. */
    struct bytes source;
    size_t end; /* Index of the first token after this value and its children. */
};

/* The scanned input and its tokens. */
struct config_scan {
    char plain[CONFIG_FILE_BYTES_MAX + 1]; /* Input with comments blanked; tokens point into it. */
    size_t plain_count;
    struct config_token tokens[CONFIG_VALUES_MAX];
    size_t token_count;
};

/** Scan @input into @scan. Return false on a syntax error, with its position in *@ret_position and
 * its description in @ret_problem. */
bool config_scan(struct bytes input,
                 struct config_scan *scan,
                 struct config_position *ret_position,
                 struct strbuf *ret_problem);
