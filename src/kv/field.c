/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/field.h"

#include "base/assert.h"

enum {
    DIGITS_MAX = 64, /* Further significant digits are ignored. */
    NUMBER_BYTES = 3 + DIGITS_MAX + 1,
    EXPONENT_MAX = 30000,
    SIGN_BELOW = 0x7e,
    SIGN_ZERO = 0x80,
    SIGN_ABOVE = 0x82,
    ESCAPE_BYTES = 6, /* \uXXXX */
};

ASSERT_STATIC(NUMBER_BYTES <= KV_FIELD_BYTES_MAX, "an encoded number must fit in a field buffer");

/* -- JSON -- */

/* The unparsed remainder of the input. */
struct rest {
    const uint8_t *at;
    const uint8_t *end;
};

static void skip_space(struct rest *rest)
{
    ASSERT(rest->at <= rest->end);
    while (rest->at < rest->end &&
           (*rest->at == ' ' || *rest->at == '\t' || *rest->at == '\n' || *rest->at == '\r')) {
        rest->at++;
    }
}

/* Consume the character @sign and the whitespace around it. Returns whether it was present. */
static bool skip_sign(struct rest *rest, uint8_t sign)
{
    skip_space(rest);
    bool is_there = rest->at < rest->end && *rest->at == sign;
    rest->at += is_there;
    skip_space(rest);
    return is_there;
}

/* Consume a string and return the text between its quotes. The result's data is NULL if there is no
 * string here, or if it is unterminated. */
static struct bytes skip_string(struct rest *rest)
{
    ASSERT(rest->at <= rest->end);
    const struct bytes nothing = {NULL, 0};
    if (rest->at == rest->end || *rest->at != '"') {
        return nothing;
    }
    const uint8_t *first = ++rest->at;
    while (rest->at < rest->end && *rest->at != '"') {
        rest->at += *rest->at == '\\' && rest->end - rest->at > 1 ? 2 : 1;
    }
    if (rest->at == rest->end) {
        return nothing;
    }
    return (struct bytes){first, (size_t)(rest->at++ - first)};
}

static void skip_value(struct rest *rest)
{
    ASSERT(rest->at <= rest->end);
    uint64_t depth = 0;
    do {
        uint8_t sign = rest->at < rest->end ? *rest->at : 0;
        if (sign == '"') {
            rest->at = skip_string(rest).data ? rest->at : rest->end;
            continue;
        }
        if ((sign == ',' || sign == '}' || sign == ']') && depth == 0) {
            return;
        }
        depth += sign == '{' || sign == '[';
        depth -= sign == '}' || sign == ']';
        rest->at += rest->at < rest->end;
    } while (rest->at < rest->end &&
             (depth > 0 || (*rest->at != ',' && *rest->at != '}' && *rest->at != ']')));
}

static uint32_t hex_of(uint8_t sign)
{
    uint8_t small = sign | 0x20;
    return sign >= '0' && sign <= '9'     ? (uint32_t)sign - '0'
           : small >= 'a' && small <= 'f' ? (uint32_t)small - 'a' + 10
                                          : 0;
}

/* Consume a \uXXXX escape and return its UTF-16 code unit, or 0 if there is no such escape here. */
static uint32_t take_unit(struct rest *rest)
{
    ASSERT(rest->at <= rest->end);
    if (rest->end - rest->at < ESCAPE_BYTES || rest->at[0] != '\\' || rest->at[1] != 'u') {
        return 0;
    }
    uint32_t unit = 0;
    for (int index = 2; index < ESCAPE_BYTES; index++) {
        unit = unit * 16 + hex_of(rest->at[index]);
    }
    rest->at += ESCAPE_BYTES;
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
static size_t take_character(struct rest *rest, uint8_t out[4])
{
    ASSERT(rest->end - rest->at >= ESCAPE_BYTES);
    uint32_t code = take_unit(rest);
    if (code >= 0xd800 && code < 0xdc00) {
        struct rest next = *rest;
        uint32_t low = take_unit(&next);
        bool is_pair = low >= 0xdc00 && low < 0xe000;
        code = is_pair ? 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00) : 0xfffd;
        *rest = is_pair ? next : *rest;
    }
    return utf8_put(code >= 0xd800 && code < 0xe000 ? 0xfffd : code, out);
}

/* Decode the next byte or escape sequence of a string into @out, and return the decoded length. */
static size_t take_sign(struct rest *rest, uint8_t out[4])
{
    ASSERT(rest->at < rest->end);
    if (*rest->at != '\\' || rest->end - rest->at == 1) {
        out[0] = *rest->at++;
        return 1;
    }
    static const char escapes[] = "nrtbf";
    static const char meant[] = "\n\r\t\b\f";
    if (rest->at[1] == 'u' && rest->end - rest->at >= ESCAPE_BYTES) {
        return take_character(rest, out);
    }
    const char *escape = memchr(escapes, rest->at[1], sizeof escapes - 1);
    out[0] = escape ? (uint8_t)meant[escape - escapes] : rest->at[1];
    rest->at += 2;
    return 1;
}

/* Return whether the JSON string @source equals @name once it is unescaped. */
static bool is_name(struct bytes source, struct bytes name)
{
    ASSERT(source.data);
    struct rest rest = {source.data, source.data + source.count};
    size_t at = 0;
    while (rest.at < rest.end) {
        uint8_t sign[4];
        size_t count = take_sign(&rest, sign);
        if (name.count - at < count || memcmp(name.data + at, sign, count) != 0) {
            return false;
        }
        at += count;
    }
    return at == name.count;
}

/* Enter the object at the cursor and advance to the value of its member @name. Returns whether that
 * member exists. */
static bool enter(struct rest *rest, struct bytes name)
{
    ASSERT(name.data);
    bool has_more = skip_sign(rest, '{');
    while (has_more) {
        struct bytes key = skip_string(rest);
        if (!key.data || !skip_sign(rest, ':')) {
            return false;
        }
        if (is_name(key, name)) {
            return true;
        }
        skip_value(rest);
        has_more = skip_sign(rest, ',');
    }
    return false;
}

static bool find(struct bytes value, struct bytes path, struct rest *ret_rest)
{
    struct rest rest = {value.data, value.data + value.count};
    const uint8_t *end = path.data + path.count;
    const uint8_t *at = path.data;
    bool is_there = value.count > 0;
    while (is_there && at < end) {
        const uint8_t *dot = memchr(at, '.', (size_t)(end - at));
        const uint8_t *name_end = dot ? dot : end;
        is_there = enter(&rest, (struct bytes){at, (size_t)(name_end - at)});
        at = name_end + (dot != NULL);
    }
    *ret_rest = rest;
    return is_there;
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
static size_t text_of(struct bytes source, uint8_t *out)
{
    ASSERT(source.data);
    struct rest rest = {source.data, source.data + source.count};
    size_t taken = 0;
    size_t bytes = 0;
    while (rest.at < rest.end && taken < KV_TEXT_BYTES_MAX) {
        uint8_t sign[4];
        size_t count = take_sign(&rest, sign);
        count = count < KV_TEXT_BYTES_MAX - taken ? count : KV_TEXT_BYTES_MAX - taken;
        bytes += text_put(sign, count, out + bytes);
        taken += count;
    }
    return bytes + text_end(out + bytes);
}

/* -- Numbers -- */

/* A number as 0.DIGITS * 10^exponent. */
struct number {
    bool is_below;
    int64_t exponent;
    size_t count;
    uint8_t digits[DIGITS_MAX];
};

static bool is_digit(const struct rest *rest)
{
    return rest->at < rest->end && *rest->at >= '0' && *rest->at <= '9';
}

/* Append the digits at the cursor to @number, and return whether there were any. @is_behind is set
 * for digits after the decimal point. */
static bool take_digits(struct rest *rest, struct number *number, bool is_behind)
{
    ASSERT(number->count <= DIGITS_MAX);
    bool has_any = is_digit(rest);
    for (; is_digit(rest); rest->at++) {
        bool is_leading = number->count == 0 && *rest->at == '0';
        if (!is_leading && number->count < DIGITS_MAX) {
            number->digits[number->count++] = *rest->at;
        }
        number->exponent += is_behind ? -(int64_t)is_leading : !is_leading;
    }
    return has_any;
}

/* Parse the optional exponent. Returns false if it is malformed. */
static bool take_exponent(struct rest *rest, int64_t *exponent)
{
    if (rest->at == rest->end || (*rest->at != 'e' && *rest->at != 'E')) {
        return true;
    }
    rest->at++;
    bool is_below = rest->at < rest->end && *rest->at == '-';
    rest->at += rest->at < rest->end && (*rest->at == '-' || *rest->at == '+');
    bool has_any = is_digit(rest);
    int64_t number = 0;
    for (; is_digit(rest); rest->at++) {
        number = number > EXPONENT_MAX ? number : number * 10 + *rest->at - '0';
    }
    *exponent += is_below ? -number : number;
    return has_any;
}

/* Parse a number and encode it into @out (KV-16). Returns 0 if there is no valid number. */
static size_t number_of(struct rest *rest, uint8_t *out)
{
    struct number number = {.count = 0};
    number.is_below = rest->at < rest->end && *rest->at == '-';
    rest->at += number.is_below;
    bool is_sound = take_digits(rest, &number, false);
    if (is_sound && rest->at < rest->end && *rest->at == '.') {
        rest->at++;
        is_sound = take_digits(rest, &number, true);
    }
    is_sound = is_sound && take_exponent(rest, &number.exponent);
    while (number.count > 0 && number.digits[number.count - 1] == '0') {
        number.count--;
    }
    if (!is_sound || number.exponent < -EXPONENT_MAX || number.exponent > EXPONENT_MAX) {
        return 0;
    }
    if (number.count == 0) {
        out[0] = SIGN_ZERO;
        return 1;
    }
    ASSERT(number.digits[0] != '0');
    uint32_t exponent = (uint32_t)(number.exponent + 0x8000);
    out[0] = SIGN_ABOVE;
    out[1] = (uint8_t)(exponent >> 8);
    out[2] = (uint8_t)exponent;
    memcpy(out + 3, number.digits, number.count);
    out[3 + number.count] = 0;
    size_t bytes = 3 + number.count + 1;
    for (size_t index = 1; index < bytes && number.is_below; index++) {
        out[index] = (uint8_t)~out[index];
    }
    out[0] = number.is_below ? SIGN_BELOW : SIGN_ABOVE;
    return bytes;
}

/* -- Fields -- */

static size_t json_field(const struct kv_field *field, struct bytes value, uint8_t *out)
{
    struct rest rest;
    if (!find(value, field->path, &rest)) {
        return 0;
    }
    if (field->kind == KV_FIELD_NUMBER) {
        return number_of(&rest, out);
    }
    struct bytes source = skip_string(&rest);
    return source.data ? text_of(source, out) : 0;
}

size_t kv_field_of(const struct kv_field *field, struct bytes value, uint8_t *out)
{
    ASSERT(value.data || value.count == 0);
    if (field->kind != KV_FIELD_BYTES) {
        return json_field(field, value, out);
    }
    ASSERT(field->bytes > 0 && field->bytes <= KV_TEXT_BYTES_MAX);
    if (value.count < field->first || value.count - field->first < field->bytes) {
        return 0;
    }
    memcpy(out, value.data + field->first, field->bytes);
    return field->bytes;
}

enum pyr_err kv_field_given(const struct kv_field *field,
                            struct bytes given,
                            bool is_prefix,
                            uint8_t *out,
                            size_t *ret_bytes,
                            struct pyr_error *reterr)
{
    ASSERT(given.data || given.count == 0);
    size_t count = given.count < KV_TEXT_BYTES_MAX ? given.count : KV_TEXT_BYTES_MAX;
    if (field->kind == KV_FIELD_TEXT) {
        *ret_bytes = text_put(given.data, count, out);
        *ret_bytes += is_prefix ? 0 : text_end(out + *ret_bytes);
        return PYR_OK;
    }
    if (field->kind == KV_FIELD_BYTES) {
        *ret_bytes = count;
        if (count > 0) {
            memcpy(out, given.data, count);
        }
        return PYR_OK;
    }
    struct rest rest = {given.data, given.data + given.count};
    *ret_bytes = is_prefix || count == 0 ? 0 : number_of(&rest, out);
    if (*ret_bytes == 0 || rest.at != rest.end) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a bound for a numeric index must be a number such as -17.5%s",
                       is_prefix ? "; prefix scans are not supported" : "");
    }
    return PYR_OK;
}
