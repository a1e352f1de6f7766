/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/common/json - JSON on stdout, or in a file, one value after the other.
 *
 * Threads: the one that calls.
 */
#ifndef COMMON_JSON_H
#define COMMON_JSON_H

#include <stdio.h>

#include "base/bytes.h"

/** Print @value as a JSON string to @out; what is no UTF-8 becomes U+FFFD. Borrows. */
void json_string_to(FILE *out, struct bytes value);

/** Print @value as a JSON string; what is no UTF-8 becomes U+FFFD. Borrows. */
void json_string(struct bytes value);

/** Print "name":"value", with a comma in front if @is_next. Borrows. */
void json_field(bool is_next, const char *name, const char *value);

/** Print "name":value for a record's key, value or header, without losing a byte: null, a string if
 * @value is valid UTF-8, and otherwise a base64 string followed by "name_encoding":"base64". */
void json_bytes_field(bool is_next, const char *name, struct bytes value);

#endif /* COMMON_JSON_H */
