/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints a record as a line, as JSON, or according to --format. The format directives are those of
 * kcat; %S and %K print -1 for a null value or key.
 */
#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "cli/common/json.h"
#include "cli/data/consume.h"

#define FORMAT_DIRECTIVES "skSKtpoTh%"

static void put_bytes(struct bytes bytes)
{
    if (bytes.count > 0) {
        (void)fwrite(bytes.data, 1, bytes.count, stdout);
    }
}

/* -- Formats -- */

enum pyr_err format_check(const char *format, struct pyr_error *reterr)
{
    for (const char *at = format; *at; at++) {
        bool is_escape = *at == '\\';
        if (*at != '%' && !is_escape) {
            continue;
        }
        uint8_t byte = 0;
        bool is_known = is_escape ? args_unescape(at, &byte) > 0
                                  : at[1] != '\0' && strchr(FORMAT_DIRECTIVES, at[1]) != NULL;
        at++;
        if (!is_known) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "--format: unknown directive '%.2s'; use %%s %%k %%t %%p %%o %%T %%h "
                           "%%S %%K %%%% or \\n \\t \\r \\\\ \\0 \\xNN",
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
    while (record_header_next(&headers, &header)) {
        (void)fputs(is_first ? "" : ",", stdout);
        put_bytes(header.key);
        (void)putchar('=');
        put_bytes(header.value);
        is_first = false;
    }
}

static void put_field(const struct consume_state *consumption,
                      uint32_t number,
                      const struct record_view *record,
                      char directive)
{
    switch (directive) {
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
        ASSERT(directive == '%');
        (void)putchar('%');
        return;
    }
}

static void put_formatted(const struct consume_state *consumption,
                          uint32_t number,
                          const struct record_view *record)
{
    for (const char *at = consumption->options.format; *at; at++) {
        if (*at == '%') {
            at++;
            put_field(consumption, number, record, *at);
        } else if (*at != '\\') {
            (void)putchar(*at);
        } else {
            uint8_t byte = 0;
            at += args_unescape(at, &byte) - 1;
            (void)putchar(byte);
        }
    }
}

/* -- JSON -- */

static void put_json(const struct consume_state *consumption,
                     uint32_t number,
                     const struct record_view *record)
{
    struct bytes headers = record->headers;
    struct record_header header;
    bool is_first = true;
    (void)printf("{");
    json_field(false, "topic", consumption->topic_name);
    (void)printf(",\"partition\":%" PRIu32 ",\"offset\":%" PRId64 ",\"timestamp_ms\":%" PRId64,
                 number, record->offset, record->timestamp);
    json_bytes_field(stdout, true, "key", record->key);
    json_bytes_field(stdout, true, "value", record->value);
    while (record_header_next(&headers, &header)) {
        (void)printf(is_first ? ",\"headers\":[{" : ",{");
        json_bytes_field(stdout, false, "key", header.key);
        json_bytes_field(stdout, true, "value", header.value);
        (void)printf("}");
        is_first = false;
    }
    (void)printf(is_first ? "}\n" : "]}\n");
}

/* -- Entry points -- */

void record_print(const struct consume_state *consume_state,
                  uint32_t number,
                  const struct record_view *record)
{
    const struct consume_options *options = &consume_state->options;
    if (consume_state->session->is_json) {
        put_json(consume_state, number, record);
        return;
    }
    if (options->format) {
        put_formatted(consume_state, number, record);
        return;
    }
    if (options->key_delimiter.count > 0 && !record_is_null(record->key)) {
        put_bytes(record->key);
        put_bytes((struct bytes){options->key_delimiter.data, options->key_delimiter.count});
    }
    put_bytes(record->value);
    put_bytes((struct bytes){options->delimiter.data, options->delimiter.count});
}

void gap_print(const struct consume_state *consume_state,
               uint32_t number,
               int64_t offset,
               int64_t offset_end)
{
    ASSERT(offset < offset_end);
    if (consume_state->session->is_json) {
        (void)printf("{");
        json_field(false, "topic", consume_state->topic_name);
        (void)printf(",\"partition\":%" PRIu32 ",\"deleted_offset\":%" PRId64
                     ",\"deleted_offset_end\":%" PRId64 "}\n",
                     number, offset, offset_end);
        return;
    }
    (void)fflush(stdout);
    (void)fprintf(stderr,
                  "pyralog: consume: %s-%" PRIu32 ": offsets %" PRId64 " to %" PRId64
                  " were deleted before they could be read\n",
                  consume_state->topic_name, number, offset, offset_end - 1);
}
