/* SPDX-License-Identifier: Apache-2.0 */
#include "base/json.h"

#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdarg.h>

#include "base/assert.h"

static void emit_bytes(struct json *json, const void *data, size_t count)
{
    if (json->file) {
        (void)fwrite(data, 1, count, json->file);
    } else {
        strbuf_put_bytes(json->text, (struct bytes){data, count});
    }
}

static void emit(struct json *json, const char *text)
{
    emit_bytes(json, text, strlen(text));
}

static bool is_plain(const struct json *json, uint8_t byte)
{
    return byte >= ' ' && (byte <= '~' || json->keeps_bytes) && byte != '"' && byte != '\\';
}

/* Write the first character of @rest, escaped if necessary. Return its size. */
static size_t emit_character(struct json *json, struct bytes rest)
{
    char escaped[sizeof "\\ufffd"];
    size_t count = strbuf_utf8_bytes(rest);
    uint8_t lead = rest.data[0];
    if (count == 0) {
        emit(json, "\\ufffd");
    } else if (lead == '"' || lead == '\\') {
        emit(json, lead == '"' ? "\\\"" : "\\\\");
    } else if (lead == '\n' || lead == '\t') {
        emit(json, lead == '\n' ? "\\n" : "\\t");
    } else if (strbuf_is_control(rest)) {
        (void)snprintf(escaped, sizeof escaped, "\\u%04x", rest.data[count - 1]);
        emit(json, escaped);
    } else {
        emit_bytes(json, rest.data, count);
    }
    return MAX(count, 1);
}

static void emit_string(struct json *json, struct bytes value)
{
    size_t start = json->text ? json->text->count : 0;
    emit(json, "\"");
    while (value.count > 0) {
        size_t count = 0;
        while (count < value.count && is_plain(json, value.data[count])) {
            count++;
        }
        if (count > 0) {
            emit_bytes(json, value.data, count);
        } else {
            count = emit_character(json, value);
        }
        value = bytes_after(value, count);
    }
    emit(json, "\"");
    if (json->text && json->text->is_truncated) { /* Leave out a string that does not fit. */
        json->text->count = start;
        json->text->data[start] = '\0';
    }
}

static void start_line(struct json *json)
{
    emit(json, "\n");
    for (uint32_t level = 0; level < json->depth; level++) {
        emit(json, "  ");
    }
}

/* Write what precedes a value: the comma, the indentation and the key. */
static void start_value(struct json *json, const char *name)
{
    bool is_in_object = json->depth > 0 && json->closers[json->depth - 1] == '}';
    bool is_spaced = json->is_spaced || json->indented_levels > 0;
    ASSERT(is_in_object == (name != nullptr));

    if (json->depth > 0 && json->depth <= json->indented_levels) {
        emit(json, json->has_value ? "," : "");
        start_line(json);
    } else if (json->depth > 0 && json->has_value) {
        emit(json, is_spaced ? ", " : ",");
    }
    if (name) {
        emit_string(json, bytes_of_text(name));
        emit(json, is_spaced ? ": " : ":");
    }
    json->has_value = true;
}

static void begin(struct json *json, const char *name, const char *opener, char closer)
{
    ASSERT(json->depth < JSON_DEPTH_MAX);

    json_put_raw(json, name, opener);
    json->closers[json->depth++] = closer;
    json->has_value = false;
}

void json_begin_object(struct json *json, const char *name)
{
    begin(json, name, "{", '}');
}

void json_begin_array(struct json *json, const char *name)
{
    begin(json, name, "[", ']');
}

void json_end(struct json *json)
{
    ASSERT(json->depth > 0);

    json->depth--;
    if (json->has_value && json->depth < json->indented_levels) {
        start_line(json);
    }
    emit_bytes(json, &json->closers[json->depth], 1);
    json->has_value = true;
}

void json_end_to(struct json *json, uint32_t depth)
{
    while (json->depth > depth) {
        json_end(json);
    }
}

void json_finish(struct json *json)
{
    json_end_to(json, 0);
    emit(json, "\n");
}

void json_put_raw(struct json *json, const char *name, const char *value)
{
    start_value(json, name);
    emit(json, value);
}

void json_put_null(struct json *json, const char *name)
{
    json_put_raw(json, name, "null");
}

void json_put_bool(struct json *json, const char *name, bool value)
{
    json_put_raw(json, name, value ? "true" : "false");
}

void json_put_int(struct json *json, const char *name, int64_t value)
{
    char digits[24];
    (void)snprintf(digits, sizeof digits, "%" PRId64, value);
    json_put_raw(json, name, digits);
}

void json_put_uint(struct json *json, const char *name, uint64_t value)
{
    json_put_known(json, name, true, value);
}

void json_put_known(struct json *json, const char *name, bool is_known, uint64_t value)
{
    char digits[24];
    (void)snprintf(digits, sizeof digits, "%" PRIu64, value);
    json_put_raw(json, name, is_known ? digits : "null");
}

void json_put_double(struct json *json, const char *name, double value, int decimals)
{
    char digits[DBL_MAX_10_EXP + 16];
    (void)snprintf(digits, sizeof digits, "%.*f", decimals, value);
    json_put_raw(json, name, isfinite(value) ? digits : "null");
}

void json_put_string(struct json *json, const char *name, struct bytes value)
{
    start_value(json, name);
    emit_string(json, value);
}

void json_put_text(struct json *json, const char *name, const char *value)
{
    if (value) {
        json_put_string(json, name, bytes_of_text(value));
    } else {
        json_put_null(json, name);
    }
}

void json_put_format(struct json *json, const char *name, const char *format, ...)
{
    char text[1024];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    json_put_text(json, name, text);
}

void json_print_one(FILE *file, const char *name, const char *value)
{
    struct json json = json_start(file);
    json_put_text(&json, name, value);
    json_finish(&json);
}

void json_put_hex(struct json *json, const char *name, struct bytes value)
{
    json_put_raw(json, name, "\"");
    for (size_t at = 0; at < value.count; at++) {
        char digits[3];
        (void)snprintf(digits, sizeof digits, "%02x", value.data[at]);
        emit(json, digits);
    }
    emit(json, "\"");
}

static void put_base64(struct json *json, const char *name, struct bytes value)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    json_put_raw(json, name, "\"");
    for (size_t at = 0; at < value.count; at += 3) {
        size_t count = MIN(value.count - at, (size_t)3);
        uint32_t group = 0;
        for (size_t index = 0; index < 3; index++) {
            group = group << 8 | (index < count ? value.data[at + index] : 0U);
        }
        char encoded[] = "====";
        for (size_t index = 0; index <= count; index++) {
            encoded[index] = digits[(group >> (18 - 6 * index)) & 63];
        }
        emit(json, encoded);
    }
    emit(json, "\"");
    char key[64];
    (void)snprintf(key, sizeof key, "%s_encoding", name);
    json_put_text(json, key, "base64");
}

void json_put_bytes(struct json *json, const char *name, struct bytes value)
{
    if (!value.data) {
        json_put_null(json, name);
    } else if (strbuf_is_utf8(value)) {
        json_put_string(json, name, value);
    } else {
        put_base64(json, name, value);
    }
}

void json_put_portable(struct json *json, const char *name, struct bytes value)
{
    bool has_control = false;

    for (size_t at = 0; at < value.count; at++) {
        uint8_t byte = value.data[at];
        has_control |= byte < ' ' && byte != '\t' && byte != '\n' && byte != '\r';
    }
    if (has_control) {
        put_base64(json, name, value);
    } else {
        json_put_bytes(json, name, value);
    }
}

size_t json_count_values(struct bytes text)
{
    size_t count = 1;
    bool is_in_string = false;

    for (size_t at = 0; at < text.count; at++) {
        uint8_t byte = text.data[at];

        is_in_string ^= byte == '"';
        count += !is_in_string && (byte == ',' || byte == '[' || byte == '{');
        at += byte == '\\';
    }
    return count;
}
