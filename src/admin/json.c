/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/json.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/strbuf.h"

/* Up to six characters per escaped byte, plus two quotes and a NUL. */
#define ESCAPED_BYTES(count) ((count)*6 + 3)

void json_string_to(FILE *out, struct bytes value)
{
    enum { PIECE_BYTES = 512, CONTINUATIONS_MAX = 3 };

    char buffer[ESCAPED_BYTES(PIECE_BYTES + CONTINUATIONS_MAX)];
    (void)fputc('"', out);
    while (value.count > 0 && !ferror(out)) {
        size_t count = MIN(value.count, PIECE_BYTES);
        while (count < value.count && count < PIECE_BYTES + CONTINUATIONS_MAX &&
               (value.data[count] & 0xC0) == 0x80) {
            count++; /* Do not split a UTF-8 character. */
        }
        struct strbuf text = strbuf_of(buffer, sizeof buffer);
        strbuf_put_json_string(&text, (struct bytes){value.data, count});
        ASSERT(!text.is_truncated);
        (void)fwrite(buffer + 1, 1, text.count - 2, out); /* Without the quotes. */
        value = bytes_after(value, count);
    }
    (void)fputc('"', out);
}

void json_field_to(FILE *out, bool is_next, const char *name, const char *value)
{
    (void)fprintf(out, "%s\"%s\":", is_next ? "," : "", name);
    json_string_to(out, bytes_of_text(value));
}

void json_number_or_null(FILE *out, const char *name, bool is_known, uint64_t value)
{
    if (is_known) {
        (void)fprintf(out, ",\"%s\":%" PRIu64, name, value);
    } else {
        (void)fprintf(out, ",\"%s\":null", name);
    }
}

void json_open_object(FILE *out, const char *name, const char *value)
{
    (void)fputc('{', out);
    json_field_to(out, false, name, value);
}

static void print_base64(FILE *out, struct bytes value)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    for (size_t at = 0; at < value.count; at += 3) {
        size_t left = value.count - at;
        uint32_t group = 0;
        for (size_t index = 0; index < 3; index++) {
            group = group << 8 | (index < left ? value.data[at + index] : 0U);
        }
        for (size_t index = 0; index < 4; index++) {
            (void)fputc(index <= left ? digits[(group >> (18 - 6 * index)) & 63] : '=', out);
        }
    }
}

static void print_bytes(FILE *out,
                        bool is_next,
                        const char *name,
                        struct bytes value,
                        bool is_binary)
{
    (void)fprintf(out, "%s\"%s\":", is_next ? "," : "", name);
    if (!value.data) {
        (void)fprintf(out, "null");
    } else if (!is_binary && strbuf_is_utf8(value)) {
        json_string_to(out, value);
    } else {
        (void)fputc('"', out);
        print_base64(out, value);
        (void)fprintf(out, "\",\"%s_encoding\":\"base64\"", name);
    }
}

void json_bytes_field(FILE *out, bool is_next, const char *name, struct bytes value)
{
    print_bytes(out, is_next, name, value, false);
}

void json_portable_field(FILE *out, bool is_next, const char *name, struct bytes value)
{
    print_bytes(out, is_next, name, value, value.data && memchr(value.data, 0, value.count));
}
