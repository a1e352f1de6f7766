/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/data/consume_print - a record as a line, as JSON, or as a format of the user's says.
 *
 *      %s value   %k key   %t topic   %p partition   %o offset   %T timestamp, ms   %h headers
 *      %S, %K their bytes, -1 for none   %% a percent sign   \n \t \r \\ \0 \xNN
 *
 * The letters are those of kcat.
 */
#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "cli/common/json.h"
#include "cli/data/consume.h"

#define FORMAT_LETTERS "skSKtpoTh%"
#define FORMAT_ESCAPES "ntr\\0x"
#define FORMAT_RESULTS "\n\t\r\\"

static void put_bytes(struct bytes bytes)
{
    ASSERT(bytes.data != NULL || bytes.count == 0);
    if (bytes.count > 0) {
        (void)fwrite(bytes.data, 1, bytes.count, stdout);
    }
}

/* -- Formats -- */

/* Return the value of the hexadecimal digit @sign, or -1. */
static int digit_of(char sign)
{
    static const char digits[] = "0123456789abcdef0123456789ABCDEF";
    const char *at = sign != '\0' ? strchr(digits, sign) : NULL;
    ASSERT(!at || *at == sign);
    return at ? (int)(at - digits) % 16 : -1;
}

enum pyr_err format_check(const char *format, struct pyr_error *reterr)
{
    ASSERT(format != NULL);
    for (const char *at = format; *at; at++) {
        bool is_escape = *at == '\\';
        if (*at != '%' && !is_escape) {
            continue;
        }
        at++;
        bool is_known =
            *at != '\0' && strchr(is_escape ? FORMAT_ESCAPES : FORMAT_LETTERS, *at) != NULL;
        if (is_escape && *at == 'x') {
            is_known = digit_of(at[1]) >= 0 && digit_of(at[2]) >= 0;
        }
        if (!is_known) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "--format: '%.2s' is unknown; there are %%s %%k %%t %%p %%o %%T %%h %%S "
                           "%%K %%%% and \\n \\t \\r \\\\ \\0 \\xNN",
                           at - 1);
        }
    }
    return PYR_OK;
}

static void put_headers(const struct record_view *record)
{
    struct bytes headers = record->headers;
    struct record_header header;
    bool is_first = true;
    ASSERT(record->header_count >= 0);
    while (record_header_next(&headers, &header)) {
        (void)fputs(is_first ? "" : ",", stdout);
        put_bytes(header.key);
        (void)putchar('=');
        put_bytes(header.value);
        is_first = false;
    }
}

static void put_field(const struct consumption *consumption,
                      uint32_t number,
                      const struct record_view *record,
                      char letter)
{
    switch (letter) {
    case 's':
        put_bytes(record->value);
        return;
    case 'k':
        put_bytes(record->key);
        return;
    case 'S':
        (void)printf("%zd", record_is_null(record->value) ? -1 : (ssize_t)record->value.count);
        return;
    case 'K':
        (void)printf("%zd", record_is_null(record->key) ? -1 : (ssize_t)record->key.count);
        return;
    case 't':
        (void)fputs(consumption->topic_name, stdout);
        return;
    case 'p':
        (void)printf("%" PRIu32, number);
        return;
    case 'o':
        (void)printf("%" PRId64, record->offset);
        return;
    case 'T':
        (void)printf("%" PRId64, record->timestamp);
        return;
    case 'h':
        put_headers(record);
        return;
    default:
        ASSERT(letter == '%');
        (void)putchar('%');
        return;
    }
}

static void put_formatted(const struct consumption *consumption,
                          uint32_t number,
                          const struct record_view *record)
{
    ASSERT(consumption->options.format != NULL);
    for (const char *at = consumption->options.format; *at; at++) {
        if (*at == '%') {
            at++;
            put_field(consumption, number, record, *at);
        } else if (*at != '\\') {
            (void)putchar(*at);
        } else if (*++at == 'x') {
            (void)putchar(digit_of(at[1]) * 16 + digit_of(at[2]));
            at += 2;
        } else {
            const char *escape = strchr(FORMAT_ESCAPES, *at);
            size_t index = (size_t)(escape - FORMAT_ESCAPES);
            (void)putchar(index < sizeof FORMAT_RESULTS - 1 ? FORMAT_RESULTS[index] : '\0');
        }
    }
}

/* -- JSON -- */

static void put_json_bytes(const char *name, struct bytes bytes)
{
    (void)printf(",\"%s\":", name);
    if (record_is_null(bytes)) {
        (void)printf("null");
    } else {
        ASSERT(bytes.count <= BATCH_BYTES_MAX);
        json_string(bytes);
    }
}

static void put_json(const struct consumption *consumption,
                     uint32_t number,
                     const struct record_view *record)
{
    struct bytes headers = record->headers;
    struct record_header header;
    bool is_first = true;
    ASSERT(record->offset >= 0);
    (void)printf("{");
    json_field(false, "topic", consumption->topic_name);
    (void)printf(",\"partition\":%" PRIu32 ",\"offset\":%" PRId64 ",\"timestamp_ms\":%" PRId64,
                 number, record->offset, record->timestamp);
    put_json_bytes("key", record->key);
    put_json_bytes("value", record->value);
    while (record_header_next(&headers, &header)) {
        (void)printf(is_first ? ",\"headers\":[{" : ",{");
        (void)printf("\"key\":");
        json_string(header.key);
        put_json_bytes("value", header.value);
        (void)printf("}");
        is_first = false;
    }
    (void)printf(is_first ? "}\n" : "]}\n");
}

/* -- All -- */

void record_print(const struct consumption *consumption,
                  uint32_t number,
                  const struct record_view *record)
{
    const struct consume_options *options = &consumption->options;
    ASSERT(record->offset >= 0);
    if (options->reach.is_json) {
        put_json(consumption, number, record);
        return;
    }
    if (options->format) {
        put_formatted(consumption, number, record);
        return;
    }
    if (options->key_delimiter && !record_is_null(record->key)) {
        put_bytes(record->key);
        (void)fputs(options->key_delimiter, stdout);
    }
    put_bytes(record->value);
    (void)putchar('\n');
}

void gap_print(const struct consumption *consumption,
               uint32_t number,
               int64_t offset,
               int64_t offset_end)
{
    ASSERT(offset < offset_end);
    if (consumption->options.reach.is_json) {
        (void)printf("{");
        json_field(false, "topic", consumption->topic_name);
        (void)printf(",\"partition\":%" PRIu32 ",\"gone_offset\":%" PRId64
                     ",\"gone_offset_end\":%" PRId64 "}\n",
                     number, offset, offset_end);
        return;
    }
    (void)fflush(stdout);
    (void)fprintf(stderr,
                  "pyralog: consume: %s-%" PRIu32 ": the records %" PRId64 " to %" PRId64
                  " are gone: the log begins behind them\n",
                  consumption->topic_name, number, offset, offset_end - 1);
}
