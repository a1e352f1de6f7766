/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/codec/outbuf.h"

#include <math.h>
#include <stdarg.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/json.h"
#include "base/varint.h"
#include "io/grow.h"

static const char base64_digits[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

void outbuf_free(struct outbuf *out)
{
    io_free(out->io, out->data);
    out->data = nullptr;
    out->capacity = 0;
    outbuf_clear(out);
}

bool outbuf_grow(struct outbuf *out, size_t count)
{
    enum { CAPACITY_MIN = 256 };

    ASSERT(out->count <= out->capacity);

    if (count <= out->capacity - out->count) {
        return true;
    }
    size_t needed = out->count + count;
    size_t capacity = MIN(MAX(2 * needed, CAPACITY_MIN), out->bytes_max);
    if (out->has_failed || needed > capacity || (out->admit && !out->admit(out->ctx, capacity)) ||
        !IO_RESIZE(out->io, &out->data, out->count, capacity)) {
        out->has_failed = true;
        return false;
    }
    out->capacity = capacity;
    return true;
}

void outbuf_format(struct outbuf *out, const char *format, ...)
{
    char text[256];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    outbuf_put_text(out, text);
}

void outbuf_insert(struct outbuf *out, size_t position, struct bytes more)
{
    ASSERT(position <= out->count);

    if (more.count > 0 && outbuf_grow(out, more.count)) {
        memmove(out->data + position + more.count, out->data + position, out->count - position);
        memcpy(out->data + position, more.data, more.count);
        out->count += more.count;
    }
}

void outbuf_put_varint(struct outbuf *out, int64_t value)
{
    uint8_t data[VARINT64_BYTES_MAX];

    outbuf_put(out, (struct bytes){data, varint_put(data, value)});
}

void outbuf_put_fixed(struct outbuf *out, uint64_t value, size_t count)
{
    ASSERT(count <= sizeof value);

    for (size_t index = 0; index < count; index++) {
        outbuf_put_byte(out, (uint8_t)(value >> (8 * index)));
    }
}

/* -- Numbers -- */

void outbuf_put_digits(struct outbuf *out, uint64_t value, size_t digits_min)
{
    uint8_t digits[20];
    size_t count = 0;
    ASSERT(digits_min <= sizeof digits);

    while (value > 0 || count < digits_min) {
        digits[sizeof digits - ++count] = (uint8_t)('0' + (value % 10));
        value /= 10;
    }
    outbuf_put(out, (struct bytes){digits + sizeof digits - count, count});
}

void outbuf_put_int(struct outbuf *out, int64_t value)
{
    if (value < 0) {
        outbuf_put_byte(out, '-');
    }
    outbuf_put_digits(out, value < 0 ? 0 - (uint64_t)value : (uint64_t)value, 1);
}

/* Append @value if it has only a few decimals, as most do. This is much faster than snprintf. */
static bool put_short_real(struct outbuf *out, double value, bool is_float)
{
    enum { DECIMALS_MAX = 6 };

    double magnitude = fabs(value);
    uint64_t scale = 10;

    for (size_t decimals = 1; decimals <= DECIMALS_MAX && magnitude < 1e9; decimals++) {
        uint64_t digits = (uint64_t)llround(magnitude * (double)scale);
        double back = (double)digits / (double)scale;
        if (is_float ? (float)back == (float)magnitude : back == magnitude) {
            outbuf_put_text(out, signbit(value) ? "-" : "");
            outbuf_put_digits(out, digits / scale, 1);
            outbuf_put_byte(out, '.');
            outbuf_put_digits(out, digits % scale, decimals);
            return true;
        }
        scale *= 10;
    }
    return false;
}

void outbuf_put_real(struct outbuf *out, double value, bool is_float)
{
    char text[32];

    if (!isfinite(value)) {
        outbuf_put_text(out, isnan(value) ? "\"NaN\""
                             : value > 0  ? "\"Infinity\""
                                          : "\"-Infinity\"");
        return;
    }
    if (put_short_real(out, value, is_float)) {
        return;
    }
    for (int digits = is_float ? 6 : 15; digits <= 17; digits++) {
        (void)snprintf(text, sizeof text, "%.*g", digits, value);
        if (is_float ? strtof(text, nullptr) == (float)value : strtod(text, nullptr) == value) {
            break;
        }
    }
    char *comma = strchr(text, ','); /* The application may have set a locale. */
    if (comma) {
        *comma = '.';
    }
    outbuf_put_text(out, text);
    outbuf_put_text(out, strpbrk(text, ".e") ? "" : ".0");
}

/* -- Strings -- */

/* Append the first character of @rest, escaped if necessary. Return its size. */
static size_t put_escaped(struct outbuf *out, struct bytes rest)
{
    char data[16];
    struct strbuf text = strbuf_of(data, sizeof data);
    struct json json = json_to_strbuf(&text);
    size_t count = strbuf_utf8_bytes(rest);

    count = MAX(count, 1);
    json_put_string(&json, nullptr, (struct bytes){rest.data, count});
    ASSERT(text.count >= 2); /* The quotes, which are left out. */
    outbuf_put(out, (struct bytes){(const uint8_t *)data + 1, text.count - 2});
    return count;
}

void outbuf_put_string(struct outbuf *out, struct bytes value)
{
    outbuf_put_byte(out, '"');
    while (value.count > 0 && !out->has_failed) {
        size_t count = 0;
        while (count < value.count && value.data[count] >= ' ' && value.data[count] <= '~' &&
               value.data[count] != '"' && value.data[count] != '\\') {
            count++;
        }
        outbuf_put(out, (struct bytes){value.data, count});
        value = bytes_after(value, count > 0 ? count : put_escaped(out, value));
    }
    outbuf_put_byte(out, '"');
}

void outbuf_put_base64(struct outbuf *out, struct bytes value)
{
    outbuf_put_byte(out, '"');
    for (size_t at = 0; at < value.count; at += 3) {
        size_t count = MIN(value.count - at, 3);
        uint32_t group = 0;
        for (size_t index = 0; index < 3; index++) {
            group = group << 8 | (index < count ? value.data[at + index] : 0U);
        }
        for (size_t index = 0; index < 4; index++) {
            char digit = base64_digits[group >> (18 - (6 * index)) & 63];
            outbuf_put_byte(out, index <= count ? (uint8_t)digit : '=');
        }
    }
    outbuf_put_byte(out, '"');
}

bool outbuf_decode_base64(struct outbuf *out, struct bytes text)
{
    uint32_t group = 0;

    while (text.count > 0 && text.data[text.count - 1] == '=') {
        text.count--;
    }
    for (size_t at = 0; at < text.count; at++) {
        const char *digit = memchr(base64_digits, text.data[at], sizeof base64_digits - 1);
        if (!digit) {
            return false;
        }
        group = (group & 0xff) << 6 | (uint32_t)(digit - base64_digits);
        if (at % 4 != 0) {
            outbuf_put_byte(out, (uint8_t)(group >> (6 - (2 * (at % 4)))));
        }
    }
    return text.count % 4 != 1;
}
