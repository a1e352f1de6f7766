/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns records into rows.
 */
#include "arrow/export.h"
#include "arrow/internal.h"

struct pyr_arrow_reader {
    struct pyr_arrow *arrow;
    struct arrow_scan scan;
    struct arrow_builder builder;
    bool is_at_end;
    struct pyr_error error; /* The error that has ended the reader, or PYR_OK. */
};

/* Set the column @root to the scalar @event, unless the result does not have that column. */
static enum pyr_err put_scalar(struct pyr_arrow_reader *reader,
                               enum arrow_root root,
                               const struct event *event,
                               struct pyr_error *reterr)
{
    if (!reader->arrow->roots[root]) {
        return PYR_OK;
    }
    struct sink *sink = arrow_builder_sink(&reader->builder, reader->arrow->roots[root]);
    return sink->put(sink, event, reterr);
}

static struct event event_of_bytes(enum event_kind kind, struct bytes bytes)
{
    return (struct event){.kind = bytes.data ? kind : EVENT_NULL, .bytes = bytes};
}

static enum pyr_err put_bytes(struct pyr_arrow_reader *reader,
                              enum arrow_root root,
                              enum event_kind kind,
                              struct bytes bytes,
                              struct pyr_error *reterr)
{
    const struct event event = event_of_bytes(kind, bytes);

    return put_scalar(reader, root, &event, reterr);
}

static enum pyr_err put_header(struct sink *sink,
                               const struct pyr_header *header,
                               struct pyr_error *reterr)
{
    const struct event key = {.kind = EVENT_STRING,
                              .name = bytes_of_text("key"),
                              .bytes = {(const uint8_t *)header->key, header->key_bytes}};
    struct event value =
        event_of_bytes(EVENT_BYTES, (struct bytes){header->value, header->value_bytes});

    value.name = bytes_of_text("value");
    TRY(sink->put(sink, &(struct event){.kind = EVENT_RECORD}, reterr));
    TRY_WRAP(sink->put(sink, &key, reterr), reterr, "the name of a header");
    TRY(sink->put(sink, &value, reterr));
    return sink_put_end(sink, EVENT_RECORD_END, reterr);
}

/* Set the columns that need no decoding. */
static enum pyr_err put_position(struct pyr_arrow_reader *reader,
                                 const struct pyr_record *record,
                                 struct pyr_error *reterr)
{
    static const struct layout_type time_type = {.kind = KIND_LONG,
                                                 .logical = LOGICAL_TIMESTAMP,
                                                 .scale = 3};
    struct event number = {.kind = EVENT_INTEGER, .integer = record->offset};

    if (reader->arrow->source.kv) {
        return put_scalar(reader, ROOT_VERSION, &number, reterr);
    }
    TRY(put_scalar(reader, ROOT_OFFSET, &number, reterr));
    number.integer = reader->scan.cursor.batch.partition;
    TRY(put_scalar(reader, ROOT_PARTITION, &number, reterr));
    const struct event time = {.kind = EVENT_TIME,
                               .type = &time_type,
                               .instant = logical_instant_of(&time_type, record->timestamp_ms)};
    TRY(put_scalar(reader, ROOT_TIMESTAMP, &time, reterr));

    struct sink *sink = arrow_builder_sink(&reader->builder, reader->arrow->roots[ROOT_HEADERS]);
    TRY(sink->put(sink, &(struct event){.kind = EVENT_LIST}, reterr));
    for (size_t index = 0; index < record->header_count; index++) {
        TRY(put_header(sink, &record->headers[index], reterr));
    }
    return sink_put_end(sink, EVENT_LIST_END, reterr);
}

static enum pyr_err put_field(struct pyr_arrow_reader *reader,
                              const struct pyr_record *record,
                              enum field_kind kind,
                              struct pyr_error *reterr)
{
    const struct bytes bytes = arrow_field_of(record, kind);
    struct bytes type_name = bytes_of_text("bytes");
    struct arrow_field field = {0};

    if (!bytes.data) {
        return PYR_OK;
    }
    if (reader->arrow->fields[kind].is_decoded) {
        TRY(arrow_field_open(&reader->scan, record, kind, &field, reterr));
        TRY(arrow_field_read(
            &field, arrow_builder_sink(&reader->builder, arrow_column_of(reader->arrow, kind)),
            reterr));
        const struct layout_type *type = reader->builder.root_type;
        type_name = type ? layout_type_name(type) : bytes_of_text("JSON");
    } else {
        TRY(put_bytes(reader, kind == FIELD_KEY ? ROOT_KEY : ROOT_VALUE, EVENT_BYTES, bytes,
                      reterr));
    }
    return kind == FIELD_KEY ? PYR_OK
                             : put_bytes(reader, ROOT_TYPE, EVENT_STRING, type_name, reterr);
}

/* Replace the current row with the bytes of @record, and with the @reason. */
static enum pyr_err keep_record(struct pyr_arrow_reader *reader,
                                const struct pyr_record *record,
                                const struct pyr_error *reason,
                                struct pyr_error *reterr)
{
    char data[2 * PYR_ERROR_MESSAGE_MAX];
    struct strbuf message = strbuf_of(data, sizeof data);

    strbuf_put_printable(&message, bytes_of_text(reason->message)); /* It may be cut off. */
    TRY(arrow_builder_clear_row(&reader->builder, reterr));
    TRY(put_position(reader, record, reterr));
    if (!reader->arrow->fields[FIELD_KEY].is_decoded) {
        TRY(put_field(reader, record, FIELD_KEY, reterr));
    }
    TRY(put_bytes(reader, ROOT_ERROR, EVENT_STRING, bytes_of_text(data), reterr));
    TRY(put_bytes(reader, ROOT_RAW_KEY, EVENT_BYTES, arrow_field_of(record, FIELD_KEY), reterr));
    return put_bytes(reader, ROOT_RAW_VALUE, EVENT_BYTES, arrow_field_of(record, FIELD_VALUE),
                     reterr);
}

/* ARW-2 */
static enum pyr_err put_record(struct pyr_arrow_reader *reader,
                               const struct pyr_record *record,
                               struct pyr_error *reterr)
{
    arrow_builder_add_row(&reader->builder);
    TRY(put_position(reader, record, reterr));
    for (enum field_kind kind = FIELD_KEY; kind < FIELD_KIND_COUNT; kind++) {
        enum pyr_err err = put_field(reader, record, kind, reterr);
        if (err == PYR_OK) {
            continue;
        }
        err_wrap(reterr, "cannot read the %s", kind == FIELD_KEY ? "key" : "value");
        if (err != PYR_ERR_INVALID || !reader->arrow->source.options.keeps_errors) {
            return err;
        }
        const struct pyr_error reason = *reterr;
        return keep_record(reader, record, &reason, reterr);
    }
    return PYR_OK;
}

static enum pyr_err read_batch(struct pyr_arrow_reader *reader,
                               struct ArrowArray *ret_batch,
                               struct pyr_error *reterr)
{
    struct arrow_builder *builder = &reader->builder;

    while (!reader->is_at_end && builder->bytes < ARROW_BATCH_BYTES &&
           builder->row_count < reader->arrow->source.options.batch_rows) {
        const struct pyr_record *record = nullptr;
        TRY(arrow_cursor_next(&reader->scan.cursor, &record, reterr));
        reader->is_at_end = record == nullptr;
        enum pyr_err err = record ? put_record(reader, record, reterr) : PYR_OK;
        if (err != PYR_OK) {
            arrow_cursor_blame(&reader->scan.cursor, record, reterr);
            return err;
        }
    }
    if (builder->row_count == 0) {
        *ret_batch = (struct ArrowArray){0};
        return PYR_OK;
    }
    return export_batch(builder, ret_batch, reterr);
}

enum pyr_err pyr_arrow_reader_next(struct pyr_arrow_reader *reader,
                                   struct ArrowArray *ret_batch,
                                   struct pyr_error *reterr)
{
    struct pyr_error *error = &reader->error;

    if (error->code == PYR_OK || pyr_arrow_reader_gap(reader)) {
        error->code = read_batch(reader, ret_batch, error);
    }
    return error->code == PYR_OK ? PYR_OK : err_set(reterr, error->code, "%s", error->message);
}

const struct pyr_batch *pyr_arrow_reader_gap(const struct pyr_arrow_reader *reader)
{
    return reader->scan.cursor.batch.gap != PYR_GAP_NONE ? &reader->scan.cursor.batch : nullptr;
}

enum pyr_err pyr_arrow_reader_open(struct pyr_arrow *arrow,
                                   struct pyr_arrow_reader **ret_reader,
                                   struct pyr_error *reterr)
{
    TRY(arrow_check_prepared(arrow, reterr));
    struct pyr_arrow_reader *reader =
        io_alloc(arrow->source.io, sizeof *reader, alignof(struct pyr_arrow_reader));
    if (!reader) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a reader");
    }
    reader->arrow = arrow;
    arrow->reader_count++;
    enum pyr_err err = arrow_scan_open(&reader->scan, &arrow->source, reterr);
    if (err == PYR_OK) {
        err = arrow_builder_init(&reader->builder, arrow->source.io, &arrow->columns, reterr);
    }
    if (err != PYR_OK) {
        pyr_arrow_reader_close(reader);
        return err;
    }
    *ret_reader = reader;
    return PYR_OK;
}

void pyr_arrow_reader_close(struct pyr_arrow_reader *reader)
{
    if (reader) {
        struct pyr_arrow *arrow = reader->arrow;
        arrow_builder_free(&reader->builder);
        arrow_scan_close(&reader->scan);
        io_free(arrow->source.io, reader);
        arrow->reader_count--;
    }
}
