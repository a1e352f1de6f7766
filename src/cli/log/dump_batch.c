/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints a batch as one line, followed by one line per record.
 *
 * In text output, unprintable bytes appear as \xNN and long keys and values are truncated. JSON
 * output is complete.
 */
#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>

#include "admin/format.h"
#include "admin/inspect/cursor.h"
#include "base/assert.h"
#include "base/json.h"
#include "cli/log/dump.h"
#include "record/compress.h"
#include "record/control.h"
#include "record/iterator.h"
#include "record/marker.h"

/* Maximum bytes shown of a key or value. */
enum { FIELD_BYTES_MAX = 60 };

bool dump_is_full(const struct dump *dump)
{
    return dump->options->limit > 0 && dump->printed >= (uint64_t)dump->options->limit;
}

static void field_print(struct bytes field)
{
    if (record_is_null(field)) {
        (void)printf("(null)");
        return;
    }
    size_t shown = MIN(field.count, FIELD_BYTES_MAX);
    (void)putchar('\'');
    for (size_t index = 0; index < shown; index++) {
        int byte = field.data[index];
        if (byte < 128 && isprint(byte) && byte != '\'' && byte != '\\') {
            (void)putchar(byte);
        } else {
            (void)printf("\\x%02x", (unsigned)byte);
        }
    }
    (void)putchar('\'');
    if (shown < field.count) {
        (void)printf(" and %zu more bytes", field.count - shown);
    }
}

static void record_json(const char *log, const struct record_view *view)
{
    struct json json = json_start(stdout);
    json_put_text(&json, "log", log);
    json_put_int(&json, "offset", view->offset);
    json_put_int(&json, "timestamp_ms", view->timestamp);
    json_put_bytes(&json, "key", view->key);
    json_put_bytes(&json, "value", view->value);
    json_begin_array(&json, "headers");
    struct bytes rest = view->headers;
    struct record_header header;
    while (record_header_next(&rest, &header)) {
        json_begin_object(&json, nullptr);
        json_put_bytes(&json, "key", header.key);
        json_put_bytes(&json, "value", header.value);
        json_end(&json);
    }
    json_finish(&json);
}

static void print_dumped_record(const struct record_view *view)
{
    (void)printf("    %12" PRId64 "  %s  ", view->offset, format_time(view->timestamp).text);
    field_print(view->key);
    (void)printf(" = ");
    field_print(view->value);
    struct bytes rest = view->headers;
    struct record_header header;
    while (record_header_next(&rest, &header)) {
        (void)printf("  [");
        field_print(header.key);
        (void)printf(": ");
        field_print(header.value);
        (void)printf("]");
    }
    (void)putchar('\n');
}

static enum pyr_err records_print(struct dump *dump,
                                  const char *log,
                                  struct bytes data,
                                  const struct batch_header *header,
                                  struct pyr_error *reterr)
{
    struct bytes records = {nullptr, 0};
    TRY(offline_decompress_records(&dump->decompressed, data, header, &records, reterr));
    struct record_iter walk;
    struct record_view view;
    record_iter_init(&walk, header, records);
    while (!dump_is_full(dump) && record_iter_next(&walk, &view)) {
        if (view.offset < dump->options->from) {
            continue;
        }
        dump->printed++;
        if (dump->options->is_json) {
            record_json(log, &view);
        } else {
            print_dumped_record(&view);
        }
    }
    return dump_is_full(dump) ? PYR_OK : record_iter_end(&walk, reterr);
}

void dump_heading(const struct dump *dump, const char *log, const char *file)
{
    if (!dump->options->is_json) {
        (void)printf("%s/%s\n%12s  %-25s %6s %8s %10s  %-6s  %s\n", log, file, "POSITION",
                     "OFFSETS", "EPOCH", "RECORDS", "BYTES", "CODEC", "MAX TIMESTAMP");
    }
}

/* Return the role of a transactional batch. */
static const char *transaction_role(struct bytes data, const struct batch_header *header)
{
    struct marker marker;
    if (!marker_read(data, header, &marker)) {
        return "data";
    }
    return marker.is_commit ? "commit" : "abort";
}

/* If @data is a tier mark, add it to @json, or print it as text if that is NULL. */
static void put_tier_mark(struct json *json, struct bytes data)
{
    const struct batch_header header = batch_header_of(data);
    struct control control;
    const struct tier_mark *mark = &control.as.tier;
    char stamp[sizeof "00000001-00000001-00000001"];

    if (!control_read(data, &header, &control) || control.type != CONTROL_TIER) {
        return;
    }
    (void)snprintf(stamp, sizeof stamp, "%08x-%08x-%08x", mark->manifest.generation,
                   mark->manifest.epoch, mark->manifest.serial);
    if (!json) {
        (void)printf("  tier mark: phase %u, start %" PRId64 ", end %" PRId64 ", manifest %s",
                     mark->phase, mark->start, mark->end, stamp);
        return;
    }
    json_begin_object(json, "tier_mark");
    json_put_uint(json, "phase", mark->phase);
    json_put_int(json, "start", mark->start);
    json_put_int(json, "end", mark->end);
    json_put_text(json, "manifest", stamp);
    json_end(json);
}

static void batch_json(const char *log,
                       const char *file,
                       int64_t position,
                       struct bytes data,
                       const struct batch_header *header)
{
    struct json json = json_start(stdout);
    json_put_text(&json, "log", log);
    json_put_text(&json, "file", file);
    json_put_int(&json, "position", position);
    json_put_int(&json, "offset_first", header->base_offset);
    json_put_int(&json, "offset_last", batch_offset_last(header));
    json_put_int(&json, "epoch", header->epoch);
    json_put_int(&json, "records", header->record_count);
    json_put_uint(&json, "bytes", header->bytes);
    json_put_text(&json, "codec", batch_codec_name(batch_codec(header)));
    json_put_int(&json, "timestamp_max_ms", header->max_timestamp);
    json_put_uint(&json, "crc", header->crc);
    json_put_bool(&json, "is_control", batch_is_control(header));
    put_tier_mark(&json, data);
    if (batch_is_transactional(header)) {
        json_put_text(&json, "transaction", transaction_role(data, header));
        json_put_int(&json, "producer_id", header->producer_id);
    }
    json_finish(&json);
}

static void batch_print(int64_t position, struct bytes data, const struct batch_header *header)
{
    char offsets[48] = "-";
    if (header->last_offset_delta >= 0) {
        (void)snprintf(offsets, sizeof offsets, "%" PRId64 "..%" PRId64, header->base_offset,
                       batch_offset_last(header));
    }
    (void)printf("%12" PRId64 "  %-25s %6" PRId32 " %8" PRId32 " %10" PRIu32 "  %-6s  %s%s",
                 position, offsets, header->epoch, header->record_count, header->bytes,
                 batch_codec_name(batch_codec(header)), format_time(header->max_timestamp).text,
                 batch_kind(header) == BATCH_INTERNAL ? "  internal" : "");
    put_tier_mark(nullptr, data);
    if (batch_is_transactional(header)) {
        (void)printf("  transaction %s, producer %" PRId64, transaction_role(data, header),
                     header->producer_id);
    }
    (void)putchar('\n');
}

enum pyr_err dump_batch(struct dump *dump,
                        const char *log,
                        const char *file,
                        int64_t position,
                        struct bytes data,
                        struct pyr_error *reterr)
{
    struct batch_header header;
    TRY(batch_read_verified(data, &header, reterr));
    bool shows_records = dump->options->shows_records;
    int64_t internal_count = batch_internal_count(data.data);
    dump->internal_count += internal_count;
    header.base_offset -= dump->internal_count;
    if (internal_count > 0) { /* No user records: show an empty range at the next offset. */
        header.base_offset++;
        header.last_offset_delta = -1;
    }
    if (batch_offset_last(&header) + (internal_count > 0) < dump->options->from ||
        dump_is_full(dump) || (shows_records && internal_count > 0)) {
        return PYR_OK;
    }
    if (!dump->options->is_json) {
        batch_print(position, data, &header);
    } else if (!shows_records) {
        batch_json(log, file, position, data, &header);
    }
    if (shows_records) {
        return batch_is_control(&header) ? PYR_OK : records_print(dump, log, data, &header, reterr);
    }
    dump->printed++;
    return PYR_OK;
}
