/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for writing JSON to a file.
 */
#ifndef ADMIN_JSON_H
#define ADMIN_JSON_H

#include <stdio.h>

#include "base/bytes.h"

/** Print @value as a JSON string to @out. Invalid UTF-8 is replaced with U+FFFD. */
void json_string_to(FILE *out, struct bytes value);

/** Print "name":"value" to @out, preceded by a comma if @is_next is set. */
void json_field_to(FILE *out, bool is_next, const char *name, const char *value);

/** Print {"name":"value" to @out. */
void json_open_object(FILE *out, const char *name, const char *value);

/** Print "name":value for a record's key, value or header, without losing a byte: null, a string if
 * @value is valid UTF-8, and otherwise a base64 string followed by "name_encoding":"base64". */
void json_bytes_field(FILE *out, bool is_next, const char *name, struct bytes value);

/** Like json_bytes_field, but also use base64 if @value contains a NUL, as a counter does. Our JSON
 * parser cannot read a NUL back. */
void json_portable_field(FILE *out, bool is_next, const char *name, struct bytes value);

/** Write a comma and the field @name, with @value if @is_known, or else null. */
void json_number_or_null(FILE *out, const char *name, bool is_known, uint64_t value);

#endif /* ADMIN_JSON_H */
