/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints a record as a line, as JSON, or according to --format. The format directives are those of
 * kcat; %S and %K print -1 for a null value or key.
 */
#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "cli/data/consume.h"
#include "protocol/http/records.h"

#define FORMAT_DIRECTIVES "skSKtpoTh%"

static void put_bytes(const void *data, size_t count)
{
    if (count > 0) {
        (void)fwrite_unlocked(data, 1, count, stdout);
    }
}

enum pyr_err format_check(const char *format, struct pyr_error *reterr)
{
    for (const char *at = format; *at; at++) {
        bool is_escape = *at == '\\';
        if (*at != '%' && !is_escape) {
            continue;
        }
        uint8_t byte = 0;
        bool is_known = is_escape ? args_unescape(at, &byte) > 0
                                  : at[1] != '\0' && strchr(FORMAT_DIRECTIVES, at[1]) != nullptr;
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

static void put_headers(const struct pyr_record *record)
{
    for (size_t index = 0; index < record->header_count; index++) {
        const struct pyr_header *header = &record->headers[index];
        (void)fputs(index > 0 ? "," : "", stdout);
        put_bytes(header->key, header->key_bytes);
        (void)putchar('=');
        put_bytes(header->value, header->value_bytes);
    }
}

static void put_field(const struct pyr_batch *batch,
                      const struct pyr_record *record,
                      char directive)
{
    switch (directive) {
    case 's':
        put_bytes(record->value, record->value_bytes);
        return;
    case 'k':
        put_bytes(record->key, record->key_bytes);
        return;
    case 'S':
        (void)printf("%zd", record->value ? (ssize_t)record->value_bytes : -1);
        return;
    case 'K':
        (void)printf("%zd", record->key ? (ssize_t)record->key_bytes : -1);
        return;
    case 't':
        (void)fputs(batch->topic, stdout);
        return;
    case 'p':
        (void)printf("%" PRIu32, batch->partition);
        return;
    case 'o':
        (void)printf("%" PRId64, record->offset);
        return;
    case 'T':
        (void)printf("%" PRId64, record->timestamp_ms);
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

static void put_formatted(const char *format,
                          const struct pyr_batch *batch,
                          const struct pyr_record *record)
{
    for (const char *at = format; *at; at++) {
        if (*at == '%') {
            at++;
            put_field(batch, record, *at);
        } else if (*at != '\\') {
            (void)putchar(*at);
        } else {
            uint8_t byte = 0;
            at += args_unescape(at, &byte) - 1;
            (void)putchar(byte);
        }
    }
}

/* Return whether @format, which format_check() has accepted, has one of the @directives. */
static bool format_has(const char *format, const char *directives)
{
    for (const char *at = strchr(format, '%'); at; at = strchr(at + 2, '%')) {
        if (strchr(directives, at[1])) {
            return true;
        }
    }
    return false;
}

/* Return a copy of @record in @storage, with its key and value as JSON. A field that is not printed
 * is not decoded, so it causes no warning. */
static const struct pyr_record *decode_record(struct cli_schemas *schemas,
                                              const struct consume_options *options,
                                              const struct pyr_record *record,
                                              struct pyr_record *storage)
{
    const char *format = options->format;
    bool prints_value = !format || format_has(format, "sS");
    bool prints_key = format ? format_has(format, "k") : options->key_delimiter.count > 0;
    struct bytes value = {record->value, record->value_bytes};
    struct bytes key = {record->key, record->key_bytes};

    if (prints_value) {
        value = cli_schemas_decode(schemas, FIELD_VALUE, value, record);
    }
    if (prints_key) {
        key = cli_schemas_decode(schemas, FIELD_KEY, key, record);
    }
    *storage = *record;
    storage->key = key.data;
    storage->key_bytes = key.count;
    storage->value = value.data;
    storage->value_bytes = value.count;
    return storage;
}

void record_print(const struct cli_session *session,
                  struct cli_schemas *schemas,
                  const struct pyr_batch *batch,
                  const struct pyr_record *record)
{
    const struct consume_options *options = session->options;
    if (session->is_json) {
        struct json json = json_to_file(stdout);
        (void)records_put_record(&json, schemas->decoder, batch, record);
        json_finish(&json);
        return;
    }
    struct pyr_record decoded;
    record = decode_record(schemas, options, record, &decoded);
    if (options->format) {
        put_formatted(options->format, batch, record);
        return;
    }
    if (options->key_delimiter.count > 0 && record->key) {
        put_bytes(record->key, record->key_bytes);
        put_bytes(options->key_delimiter.data, options->key_delimiter.count);
    }
    put_bytes(record->value, record->value_bytes);
    put_bytes(options->delimiter.data, options->delimiter.count);
}

void gap_print(struct cli_session *session, const struct pyr_batch *batch, int64_t end)
{
    int64_t gap_end = MIN(batch->offset_next, end);

    session->status = 1;
    if (session->is_json) {
        struct json json = json_start(stdout);
        json_put_text(&json, "topic", batch->topic);
        json_put_uint(&json, "partition", batch->partition);
        json_put_int(&json, "deleted_offset", batch->gap_first);
        json_put_int(&json, "deleted_offset_end", gap_end);
        json_finish(&json);
    }
    (void)fflush(stdout);
    (void)fprintf(stderr,
                  "pyralog: consume: %s-%" PRIu32 ": offsets %" PRId64 " to %" PRId64
                  " were deleted before they could be read\n",
                  batch->topic, batch->partition, batch->gap_first, gap_end - 1);
}
