/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A JSON file that people edit: its tree, and the line and column of every value.
 *
 * The parser is that of base/json_node.h. This file adds the limits of a configuration file, and
 * error messages for its author. `//` comments are allowed, and no string contains a NUL.
 *
 * Invariants:
 *   CFG-4  Parsing a configuration file needs no memory beyond struct config_document. A file that
 *          exceeds a limit is rejected with an error that names the limit.
 *
 * Not thread-safe.
 */
#pragma once

#include "base/json_node.h"
#include "config/config_limits.h"

/* A 1-based line and column. Columns count characters, not bytes. */
struct config_position {
    uint32_t line;
    uint32_t column;
};

/* One JSON value and its position in the input. */
struct config_token {
    struct json_node node;
    struct config_position key;   /* Position of its key, or of the value outside an object. */
    struct config_position value; /* Position of the value. */
    /* The value's text in the input. For an object or array, only its opening bracket. */
    struct bytes source;
};

/* A parsed file. It is too large for the stack. */
struct config_document {
    struct json_node *root;
    struct config_token tokens[CONFIG_VALUES_MAX];
    uint8_t strings[CONFIG_FILE_BYTES_MAX]; /* The decoded strings that had escapes. */
};

/** Parse @input into @document, whose nodes then point into @input. Return false on a syntax error,
 * with its position in *@ret_position and its description in @ret_problem. */
bool config_parse_document(struct bytes input,
                           struct config_document *document,
                           struct config_position *ret_position,
                           struct strbuf *ret_problem);

/** Return the token of @node, which must belong to a struct config_document. */
static inline const struct config_token *config_token_of(const struct json_node *node)
{
    return (const struct config_token *)node;
}
