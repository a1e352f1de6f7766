/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The JSON writer. It streams to a file or a strbuf, escapes strings, and writes the commas and the
 * closing brackets:
 *
 *     struct json json = json_to_file(stdout);
 *     json_begin_object(&json, NULL);
 *     json_put_text(&json, "topic", "orders");
 *     json_begin_array(&json, "replicas");
 *     json_put_int(&json, NULL, 1);
 *     json_finish(&json);                       {"topic":"orders","replicas":[1]}
 *
 * Every value takes a @name, which is its key inside an object, and NULL anywhere else. The writer
 * reports no errors: check ferror() or is_truncated at the end.
 */
#pragma once

#include <stdio.h>

#include "base/strbuf.h"

enum { JSON_DEPTH_MAX = 16 };

struct json {
    FILE *file; /* Exactly one of file and text is set. */
    struct strbuf *text;
    /* For files that people edit: in this many outer levels, each value gets an indented line. */
    uint32_t indented_levels;
    bool is_spaced;   /* Put a space after commas and colons, even without indentation. */
    bool keeps_bytes; /* Write invalid UTF-8 unchanged, which only cJSON reads back. */
    uint32_t depth;   /* Number of open objects and arrays. */
    bool has_value;   /* The innermost object or array is not empty. */
    char closers[JSON_DEPTH_MAX]; /* The pending closing brackets, outermost first. */
};

/** Return a writer that prints to @file. */
static inline struct json json_to_file(FILE *file)
{
    return (struct json){.file = file};
}

/** Return a writer that appends to @text. */
static inline struct json json_to_strbuf(struct strbuf *text)
{
    return (struct json){.text = text};
}

/** Open an object. */
void json_begin_object(struct json *json, const char *name);

/** Open an array. */
void json_begin_array(struct json *json, const char *name);

/** Close the innermost open object or array. */
void json_end(struct json *json);

/** Close objects and arrays until only @depth of them are open. */
void json_end_to(struct json *json, uint32_t depth);

/** Close everything that is open and end the line. @json can then write another document. */
void json_finish(struct json *json);

/** Return a writer that prints to @file and has opened the outermost object. */
static inline struct json json_start(FILE *file)
{
    struct json json = json_to_file(file);
    json_begin_object(&json, nullptr);
    return json;
}

/** Write null. */
void json_put_null(struct json *json, const char *name);

/** Write true or false. */
void json_put_bool(struct json *json, const char *name, bool value);

/** Write a signed integer. */
void json_put_int(struct json *json, const char *name, int64_t value);

/** Write an unsigned integer. */
void json_put_uint(struct json *json, const char *name, uint64_t value);

/** Write @value if @is_known, and null otherwise. */
void json_put_known(struct json *json, const char *name, bool is_known, uint64_t value);

/** Write @value with @decimals digits after the point (at most 9), or null if it is not finite. */
void json_put_double(struct json *json, const char *name, double value, int decimals);

/** Write the string @value, or null if it is NULL. Invalid UTF-8 becomes U+FFFD. */
void json_put_text(struct json *json, const char *name, const char *value);

/** Write the bytes @value as a string. Invalid UTF-8 becomes U+FFFD. */
void json_put_string(struct json *json, const char *name, struct bytes value);

/** Write a printf-formatted string, of which the first 1,023 bytes are kept. */
void json_put_format(struct json *json, const char *name, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Write a record's key, value or header into an object without losing a byte: null, a string if
 * @value is valid UTF-8, and otherwise a base64 string followed by "NAME_encoding":"base64". */
void json_put_bytes(struct json *json, const char *name, struct bytes value);

/** Like json_put_bytes, but also use base64 if @value has a control character other than white
 * space. So binary data does not flip between escapes and base64, and cJSON, which cannot read a
 * NUL, can read it back. */
void json_put_portable(struct json *json, const char *name, struct bytes value);

/** Write @value as a string of hex digits. */
void json_put_hex(struct json *json, const char *name, struct bytes value);

/** Print an object whose only member is the string @value, and a newline. */
void json_print_one(FILE *file, const char *name, const char *value);

/** Return about how many values the untrusted JSON @text has, without parsing it. A parser needs
 * memory for each, however short its text is. */
size_t json_count_values(struct bytes text);

/** Write @value unchanged. It must be valid JSON, or the caller must print the rest of it next. */
void json_put_raw(struct json *json, const char *name, const char *value);
