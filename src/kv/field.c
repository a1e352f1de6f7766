/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/field.h"

#include <float.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"

enum {
    DIGITS_MAX = 64, /* Further significant digits are ignored. */
    NUMBER_BYTES = 3 + DIGITS_MAX + 1,
    EXPONENT_MAX = 30000,
    SIGN_NEGATIVE = 0x7e,
    SIGN_ZERO = 0x80,
    SIGN_POSITIVE = 0x82,
    ESCAPE_BYTES = 6, /* \uXXXX */
};

static_assert(NUMBER_BYTES <= KV_FIELD_BYTES_MAX, "an encoded number must fit in a field buffer");

/* -- JSON -- */

/* The unparsed remainder of the input. */
struct cursor {
    const uint8_t *at;
    const uint8_t *end;
};

static void skip_space(struct cursor *cursor)
{
    while (cursor->at < cursor->end && (*cursor->at == ' ' || *cursor->at == '\t' ||
                                        *cursor->at == '\n' || *cursor->at == '\r')) {
        cursor->at++;
    }
}

/* Consume the character @ch and the whitespace around it. Returns whether it was present. */
static bool skip_char(struct cursor *cursor, uint8_t ch)
{
    skip_space(cursor);
    bool is_found = cursor->at < cursor->end && *cursor->at == ch;
    if (is_found) {
        cursor->at++;
    }
    skip_space(cursor);
    return is_found;
}

/* Consume a string and return the text between its quotes. The result's data is NULL if there is no
 * string here, or if it is unterminated. */
static struct bytes skip_string(struct cursor *cursor)
{
    ASSERT(cursor->at <= cursor->end);
    const struct bytes nothing = {nullptr, 0};
    if (cursor->at == cursor->end || *cursor->at != '"') {
        return nothing;
    }
    const uint8_t *first = ++cursor->at;
    while (cursor->at < cursor->end && *cursor->at != '"') {
        cursor->at += *cursor->at == '\\' && cursor->end - cursor->at > 1 ? 2 : 1;
    }
    if (cursor->at == cursor->end) {
        return nothing;
    }
    return (struct bytes){first, (size_t)(cursor->at++ - first)};
}

static void skip_value(struct cursor *cursor)
{
    uint64_t depth = 0;
    while (cursor->at < cursor->end) {
        uint8_t ch = *cursor->at;
        if (ch == '"') {
            cursor->at = skip_string(cursor).data ? cursor->at : cursor->end;
            continue;
        }
        if ((ch == ',' || ch == '}' || ch == ']') && depth == 0) {
            return;
        }
        if (ch == '{' || ch == '[') {
            depth++;
        } else if (ch == '}' || ch == ']') {
            depth--;
        }
        cursor->at++;
    }
}

static uint32_t hex_of(uint8_t ch)
{
    uint8_t small = ch | 0x20;
    return ch >= '0' && ch <= '9'         ? (uint32_t)ch - '0'
           : small >= 'a' && small <= 'f' ? (uint32_t)small - 'a' + 10
                                          : 0;
}

/* Consume a \uXXXX escape and return its UTF-16 code unit, or 0 if there is no such escape here. */
static uint32_t parse_code_unit(struct cursor *cursor)
{
    ASSERT(cursor->at <= cursor->end);
    if (cursor->end - cursor->at < ESCAPE_BYTES || cursor->at[0] != '\\' || cursor->at[1] != 'u') {
        return 0;
    }
    uint32_t unit = 0;
    for (int index = 2; index < ESCAPE_BYTES; index++) {
        unit = unit * 16 + hex_of(cursor->at[index]);
    }
    cursor->at += ESCAPE_BYTES;
    return unit;
}

/* Encode the code point @code as UTF-8 and return its length. */
static size_t utf8_put(uint32_t code, uint8_t out[4])
{
    ASSERT(code < 0x110000);
    if (code < 0x80) {
        out[0] = (uint8_t)code;
        return 1;
    }
    size_t count = code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t index = count - 1; index > 0; index--) {
        out[index] = (uint8_t)(0x80 | (code & 0x3f));
        code >>= 6;
    }
    static const uint8_t marks[] = {0, 0, 0xc0, 0xe0, 0xf0};
    out[0] = (uint8_t)(marks[count] | code);
    return count;
}

/* Decode a \uXXXX escape, or a surrogate pair of them, to UTF-8 in @out. */
static size_t decode_unicode_escape(struct cursor *cursor, uint8_t out[4])
{
    uint32_t code = parse_code_unit(cursor);
    if (code >= 0xd800 && code < 0xdc00) {
        struct cursor next = *cursor;
        uint32_t low = parse_code_unit(&next);
        bool is_pair = low >= 0xdc00 && low < 0xe000;
        code = is_pair ? 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00) : 0xfffd;
        *cursor = is_pair ? next : *cursor;
    }
    return utf8_put(code >= 0xd800 && code < 0xe000 ? 0xfffd : code, out);
}

/* Decode the next byte or escape sequence of a string into @out, and return the decoded length. */
static size_t decode_char(struct cursor *cursor, uint8_t out[4])
{
    ASSERT(cursor->at < cursor->end);
    if (*cursor->at != '\\' || cursor->end - cursor->at == 1) {
        out[0] = *cursor->at++;
        return 1;
    }
    static const char escapes[] = "nrtbf";
    static const char decoded[] = "\n\r\t\b\f";
    if (cursor->at[1] == 'u' && cursor->end - cursor->at >= ESCAPE_BYTES) {
        return decode_unicode_escape(cursor, out);
    }
    const char *escape = memchr(escapes, cursor->at[1], sizeof escapes - 1);
    out[0] = escape ? (uint8_t)decoded[escape - escapes] : cursor->at[1];
    cursor->at += 2;
    return 1;
}

/* Return whether the JSON string @source equals @name once it is unescaped. */
static bool is_name(struct bytes source, struct bytes name, bool ignores_case)
{
    struct cursor cursor = {source.data, source.data + source.count};
    size_t at = 0;
    while (cursor.at < cursor.end) {
        uint8_t ch[4];
        size_t count = decode_char(&cursor, ch);
        uint8_t small = ch[0] | 0x20;
        bool is_any_case = ignores_case && small >= 'a' && small <= 'z';
        if (name.count - at < count || (is_any_case ? (name.data[at] | 0x20) != small
                                                    : memcmp(name.data + at, ch, count) != 0)) {
            return false;
        }
        at += count;
    }
    return at == name.count;
}

/* Enter the object at the cursor and advance to the value of its member @name. Returns whether that
 * member exists. If @ignores_case, the first member in another case is the second choice. */
static bool enter_member(struct cursor *cursor, struct bytes name, bool ignores_case)
{
    const uint8_t *similar = nullptr;
    bool has_more = skip_char(cursor, '{');
    while (has_more) {
        struct bytes key = skip_string(cursor);
        if (!key.data || !skip_char(cursor, ':')) {
            return false;
        }
        if (is_name(key, name, false)) {
            return true;
        }
        similar = ignores_case && !similar && is_name(key, name, true) ? cursor->at : similar;
        skip_value(cursor);
        has_more = skip_char(cursor, ',');
    }
    cursor->at = similar ? similar : cursor->at;
    return similar != nullptr;
}

static bool find_path(struct bytes value,
                      struct bytes path,
                      bool ignores_case,
                      struct cursor *ret_cursor)
{
    struct cursor cursor = {value.data, value.data + value.count};
    const uint8_t *end = path.data + path.count;
    const uint8_t *at = path.data;
    bool is_found = value.count > 0;
    while (is_found && at < end) {
        const uint8_t *dot = memchr(at, '.', (size_t)(end - at));
        const uint8_t *name_end = dot ? dot : end;
        is_found = enter_member(&cursor, (struct bytes){at, (size_t)(name_end - at)}, ignores_case);
        at = name_end + (dot != nullptr);
    }
    *ret_cursor = cursor;
    return is_found;
}

struct bytes kv_field_find(struct bytes value, struct bytes path)
{
    if (value.count == 0) {
        return (struct bytes){nullptr, 0};
    }
    struct cursor cursor = {value.data, value.data + value.count};
    if (!find_path(value, path, true, &cursor)) {
        cursor.at = value.data;
        if (!memchr(path.data, '.', path.count) || !enter_member(&cursor, path, true)) {
            return (struct bytes){nullptr, 0};
        }
    }
    const uint8_t *first = cursor.at;
    skip_value(&cursor);
    return (struct bytes){cursor.at > first ? first : nullptr, (size_t)(cursor.at - first)};
}

size_t kv_field_unescape(struct bytes json, uint8_t *out)
{
    struct cursor cursor = {json.data, json.data + json.count};
    const struct bytes source = skip_string(&cursor);
    size_t bytes = 0;

    if (!source.data) {
        return 0;
    }
    for (cursor = (struct cursor){source.data, source.data + source.count};
         cursor.at < cursor.end;) {
        bytes += decode_char(&cursor, out + bytes);
    }
    return bytes;
}

/* Return whether kv_field_find would miss the top-level member @name of @value. */
static bool is_unreachable(struct bytes value, struct bytes name)
{
    struct cursor nested;

    return memchr(name.data, 0, name.count) ||
           (memchr(name.data, '.', name.count) && find_path(value, name, true, &nested));
}

/* Write the JSON string @key to @out without its escapes, and with a NUL. Return its length. */
static size_t decode_name(struct bytes key, uint8_t *out)
{
    size_t bytes = 0;

    for (struct cursor name = {key.data, key.data + key.count}; name.at < name.end;) {
        bytes += decode_char(&name, out + bytes);
    }
    out[bytes] = '\0';
    return bytes;
}

void kv_field_walk(struct bytes value,
                   void (*visit)(void *ctx, const char *path, bool is_nested),
                   void *ctx)
{
    struct cursor cursor = {value.data, value.data + value.count};
    uint8_t path[1024];
    size_t starts[16] = {0}; /* Where the name at each depth begins in `path`. */
    size_t depth = skip_char(&cursor, '{');

    while (depth > 0) {
        (void)skip_char(&cursor, ',');
        struct bytes key = skip_string(&cursor);
        if (!key.data || !skip_char(&cursor, ':')) {
            depth = skip_char(&cursor, '}') ? depth - 1 : 0;
            continue;
        }
        size_t end = starts[depth - 1];
        if (end + key.count + 4 > sizeof path) {
            visit(ctx, "", depth > 1);
            skip_value(&cursor);
            continue;
        }
        end += decode_name(key, path + end);
        bool has_path = depth > 1 || !is_unreachable(value, (struct bytes){path, end});
        visit(ctx, has_path ? (const char *)path : "", depth > 1);
        if (depth == 1 &&
            kv_field_is_rounded((struct bytes){cursor.at, (size_t)(cursor.end - cursor.at)})) {
            visit(ctx, "", false);
        }
        if (depth < COUNT_OF(starts) && skip_char(&cursor, '{')) {
            path[end] = '.';
            starts[depth++] = end + 1;
        } else {
            skip_value(&cursor);
        }
    }
}

/* -- Text -- */

/* Copy @count bytes to @out, escaping zero bytes. */
static size_t text_put(const uint8_t *data, size_t count, uint8_t *out)
{
    ASSERT(count <= KV_TEXT_BYTES_MAX);
    size_t bytes = 0;
    for (size_t index = 0; index < count; index++) {
        out[bytes++] = data[index];
        if (data[index] == 0) {
            out[bytes++] = 0xff;
        }
    }
    return bytes;
}

static size_t text_end(uint8_t *out)
{
    out[0] = 0;
    out[1] = 1;
    return 2;
}

/* Unescape the JSON string @source and encode it as a text field. */
static size_t encode_text(struct bytes source, uint8_t *out)
{
    struct cursor cursor = {source.data, source.data + source.count};
    size_t taken = 0;
    size_t bytes = 0;
    while (cursor.at < cursor.end && taken < KV_TEXT_BYTES_MAX) {
        uint8_t ch[4];
        size_t count = decode_char(&cursor, ch);
        count = MIN(count, KV_TEXT_BYTES_MAX - taken);
        bytes += text_put(ch, count, out + bytes);
        taken += count;
    }
    return bytes + text_end(out + bytes);
}

/* -- Numbers -- */

/* A number as 0.DIGITS * 10^exponent. */
struct number {
    bool is_negative;
    int64_t exponent;
    size_t count;
    uint8_t digits[DIGITS_MAX];
};

static bool is_digit(const struct cursor *cursor)
{
    return cursor->at < cursor->end && *cursor->at >= '0' && *cursor->at <= '9';
}

/* Append the digits at the cursor to @number, and return whether there were any. @is_fraction is
 * set for digits after the decimal point. */
static bool parse_digits(struct cursor *cursor, struct number *number, bool is_fraction)
{
    ASSERT(number->count <= DIGITS_MAX);
    bool has_any = is_digit(cursor);
    for (; is_digit(cursor); cursor->at++) {
        bool is_leading = number->count == 0 && *cursor->at == '0';
        if (!is_leading && number->count < DIGITS_MAX) {
            number->digits[number->count++] = *cursor->at;
        }
        number->exponent += is_fraction ? -(int64_t)is_leading : !is_leading;
    }
    return has_any;
}

/* Parse the optional exponent. Returns false if it is malformed. */
static bool parse_exponent(struct cursor *cursor, int64_t *exponent)
{
    if (cursor->at == cursor->end || (*cursor->at != 'e' && *cursor->at != 'E')) {
        return true;
    }
    cursor->at++;
    bool is_negative = cursor->at < cursor->end && *cursor->at == '-';
    if (cursor->at < cursor->end && (*cursor->at == '-' || *cursor->at == '+')) {
        cursor->at++;
    }
    bool has_any = is_digit(cursor);
    int64_t number = 0;
    for (; is_digit(cursor); cursor->at++) {
        number = number > EXPONENT_MAX ? number : number * 10 + *cursor->at - '0';
    }
    *exponent += is_negative ? -number : number;
    return has_any;
}

/* Parse a number without its trailing zeros, and return whether it is valid. */
static bool parse_decimal(struct cursor *cursor, struct number *ret_number)
{
    struct number number = {.count = 0};
    number.is_negative = cursor->at < cursor->end && *cursor->at == '-';
    cursor->at += number.is_negative;
    bool is_valid = parse_digits(cursor, &number, false);
    if (is_valid && cursor->at < cursor->end && *cursor->at == '.') {
        cursor->at++;
        is_valid = parse_digits(cursor, &number, true);
    }
    is_valid = is_valid && parse_exponent(cursor, &number.exponent);
    while (number.count > 0 && number.digits[number.count - 1] == '0') {
        number.count--;
    }
    *ret_number = number;
    return is_valid;
}

/* Return whether the valid number @json is written as an integer, and fits into 64 bits. */
static bool is_int64(struct bytes json, bool is_negative)
{
    const char *limit = is_negative ? "-9223372036854775808" : "9223372036854775807";

    if (memchr(json.data, '.', json.count) || memchr(json.data, 'e', json.count) ||
        memchr(json.data, 'E', json.count)) {
        return false;
    }
    return json.count < strlen(limit) ||
           (json.count == strlen(limit) && memcmp(json.data, limit, json.count) <= 0);
}

/* Return whether the double that is nearest to @number is printed with the same digits. The decimal
 * point depends on the locale, so this neither writes nor compares it. */
static bool survives_double(const struct number *number)
{
    char text[DIGITS_MAX + 32];
    int count = DBL_DIG - 1;
    size_t index = 0;

    (void)snprintf(text, sizeof text, "%.*se%lld", (int)number->count, (const char *)number->digits,
                   (long long)number->exponent - (long long)number->count);
    double real = strtod(text, nullptr);
    do {
        (void)snprintf(text, sizeof text, "%.*e", count++, real);
    } while (count < DBL_DECIMAL_DIG && strtod(text, nullptr) != real);
    for (const char *at = text; *at && *at != 'e'; at++) {
        if (*at < '0' || *at > '9') {
            continue;
        }
        if (*at != (index < number->count ? (char)number->digits[index] : '0')) {
            return false;
        }
        index++;
    }
    return index >= number->count;
}

bool kv_field_is_rounded(struct bytes json)
{
    struct cursor cursor = {json.data, json.data + json.count};
    struct number number;

    if (!parse_decimal(&cursor, &number) || number.count == 0 ||
        (number.count <= DBL_DIG && llabs(number.exponent) < -DBL_MIN_10_EXP)) {
        return false;
    }
    json.count = (size_t)(cursor.at - json.data);
    return !is_int64(json, number.is_negative) && !survives_double(&number);
}

/* Parse a number and encode it into @out (KV-16). Returns 0 if there is no valid number. */
static size_t encode_number(struct cursor *cursor, uint8_t *out)
{
    struct number number;
    if (!parse_decimal(cursor, &number) || number.exponent < -EXPONENT_MAX ||
        number.exponent > EXPONENT_MAX) {
        return 0;
    }
    if (number.count == 0) {
        out[0] = SIGN_ZERO;
        return 1;
    }
    ASSERT(number.digits[0] != '0');
    uint32_t exponent = (uint32_t)(number.exponent + 0x8000);
    out[1] = (uint8_t)(exponent >> 8);
    out[2] = (uint8_t)exponent;
    memcpy(out + 3, number.digits, number.count);
    out[3 + number.count] = 0;
    size_t bytes = 3 + number.count + 1;
    for (size_t index = 1; index < bytes && number.is_negative; index++) {
        out[index] = (uint8_t)~out[index];
    }
    out[0] = number.is_negative ? SIGN_NEGATIVE : SIGN_POSITIVE;
    return bytes;
}

/* -- Fields -- */

static size_t json_field(const struct kv_field *field, struct bytes value, uint8_t *out)
{
    struct cursor cursor;
    if (!find_path(value, field->path, false, &cursor)) {
        return 0;
    }
    if (field->kind == PYR_KV_INDEX_NUMBER) {
        return encode_number(&cursor, out);
    }
    struct bytes source = skip_string(&cursor);
    return source.data ? encode_text(source, out) : 0;
}

size_t kv_field_extract(const struct kv_field *field, struct bytes value, uint8_t *out)
{
    if (field->kind != PYR_KV_INDEX_BYTES) {
        return json_field(field, value, out);
    }
    ASSERT(field->bytes > 0 && field->bytes <= KV_TEXT_BYTES_MAX);
    if (value.count < field->first || value.count - field->first < field->bytes) {
        return 0;
    }
    memcpy(out, value.data + field->first, field->bytes);
    return field->bytes;
}

size_t kv_field_index_key(const struct kv_field *field, struct bytes value, uint8_t *out)
{
    size_t bytes = kv_field_extract(field, value, out);
    if (bytes > 0 || field->kind == PYR_KV_INDEX_BYTES) {
        return bytes;
    }
    struct bytes json = kv_field_find(value, field->path);
    out[0] = out[1] = 0;
    return json.data && json.data[0] != 'n' ? 2 : 0;
}

enum pyr_err kv_field_encode_bound(const struct kv_field *field,
                                   struct bytes bound,
                                   bool is_prefix,
                                   uint8_t *out,
                                   size_t *ret_bytes,
                                   struct pyr_error *reterr)
{
    size_t count = MIN(bound.count, KV_TEXT_BYTES_MAX);
    if (field->kind == PYR_KV_INDEX_TEXT) {
        *ret_bytes = text_put(bound.data, count, out);
        *ret_bytes += is_prefix ? 0 : text_end(out + *ret_bytes);
        return PYR_OK;
    }
    if (field->kind == PYR_KV_INDEX_BYTES) {
        *ret_bytes = count;
        if (count > 0) {
            memcpy(out, bound.data, count);
        }
        return PYR_OK;
    }
    struct cursor cursor = {bound.data, bound.data + bound.count};
    *ret_bytes = is_prefix || count == 0 ? 0 : encode_number(&cursor, out);
    if (*ret_bytes == 0 || cursor.at != cursor.end) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a bound for a numeric index must be a number such as -17.5%s",
                       is_prefix ? "; prefix scans are not supported" : "");
    }
    return PYR_OK;
}
