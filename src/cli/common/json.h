/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for printing JSON to stdout or a file.
 */
#ifndef COMMON_JSON_H
#define COMMON_JSON_H

#include <stdio.h>

#include "base/bytes.h"

/** Print @value as a JSON string to @out. Invalid UTF-8 is replaced with U+FFFD. */
void json_string_to(FILE *out, struct bytes value);

/** Print @value as a JSON string to stdout, like json_string_to. */
void json_string(struct bytes value);

/** Print "name":"value", preceded by a comma if @is_next is set. */
void json_field(bool is_next, const char *name, const char *value);

/** Print "name":value for a record's key, value or header, without losing a byte: null, a string if
 * @value is valid UTF-8, and otherwise a base64 string followed by "name_encoding":"base64". */
void json_bytes_field(bool is_next, const char *name, struct bytes value);

#endif /* COMMON_JSON_H */
