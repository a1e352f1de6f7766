/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decodes the keys and values of records for a sink.
 */
#include <ctype.h>
#include <inttypes.h>

#include "arrow/internal.h"

enum pyr_err arrow_scan_open(struct arrow_scan *scan,
                             const struct arrow_source *source,
                             struct pyr_error *reterr)
{
    scan->cursor.source = source;
    scan->tree = (struct region){.io = source->io, .bytes_max = ARROW_TREE_BYTES_MAX};
    scan->joined = (struct outbuf){.io = source->io, .bytes_max = ARROW_RECORD_BYTES_MAX};
    if (!source->client) {
        return PYR_OK;
    }
    scan->decoder =
        decoder_create(source->io, schema_source_of(source->client), ARROW_LAYOUTS_BYTES_MAX);
    return scan->decoder ? PYR_OK
                         : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a reader");
}

void arrow_scan_close(struct arrow_scan *scan)
{
    if (scan->cursor.source) {
        arrow_cursor_close(&scan->cursor);
        decoder_destroy(scan->decoder);
        region_clear(&scan->tree);
        outbuf_free(&scan->joined);
    }
    *scan = (struct arrow_scan){0};
}

static bool find_framing(const struct pyr_record *record,
                         enum field_kind kind,
                         struct schema_framing *ret_framing)
{
    return schema_framing_parse(arrow_field_of(record, kind), decoder_header(record, kind),
                                ret_framing);
}

static bool starts_like_object(struct bytes text)
{
    while (text.count > 0 && isspace(text.data[0])) {
        text = bytes_after(text, 1);
    }
    return text.count > 0 && text.data[0] == '{';
}

bool arrow_field_is_encoded(const struct arrow_scan *scan,
                            const struct pyr_record *record,
                            enum field_kind kind)
{
    struct schema_framing framing;

    return (scan->decoder && find_framing(record, kind, &framing)) ||
           (kind == FIELD_VALUE && starts_like_object(arrow_field_of(record, kind)));
}

/* Return @err as PYR_ERR_INVALID if it is the fault of the record, and not of the reader. */
static enum pyr_err classify_error(enum pyr_err err, struct pyr_error *reterr)
{
    if (err != PYR_ERR_NOT_FOUND && err != PYR_ERR_TOO_LARGE) {
        return err;
    }
    reterr->code = PYR_ERR_INVALID;
    return PYR_ERR_INVALID;
}

static enum pyr_err parse_field(struct arrow_scan *scan,
                                struct bytes text,
                                struct arrow_field *ret_field,
                                struct pyr_error *reterr)
{
    struct json_node *tree = nullptr;

    region_clear(&scan->tree);
    TRY(json_tree_parse(text, &scan->tree, &tree, reterr));
    *ret_field = (struct arrow_field){.tree = tree};
    return PYR_OK;
}

static enum pyr_err open_framed(struct arrow_scan *scan,
                                const struct schema_framing *framing,
                                struct arrow_field *ret_field,
                                struct pyr_error *reterr)
{
    struct arrow_field field = {.data = framing->data};

    TRY_WRAP(decoder_find_layout(scan->decoder, &framing->id, &field.layout, reterr), reterr,
             "schema %" PRId32, framing->id.number);
    field.id = scan->decoder->latest->id.number;
    if (framing->header_rest.count > 0) {
        outbuf_clear(&scan->joined);
        outbuf_put(&scan->joined, framing->header_rest);
        outbuf_put(&scan->joined, framing->data);
        if (scan->joined.has_failed) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a record");
        }
        field.data = outbuf_bytes(&scan->joined);
    }
    if (field.layout->format == SCHEMA_JSON) {
        return parse_field(scan, field.data, ret_field, reterr);
    }
    *ret_field = field;
    return PYR_OK;
}

enum pyr_err arrow_field_open(struct arrow_scan *scan,
                              const struct pyr_record *record,
                              enum field_kind kind,
                              struct arrow_field *ret_field,
                              struct pyr_error *reterr)
{
    struct schema_framing framing;

    if (scan->decoder && find_framing(record, kind, &framing)) {
        return classify_error(open_framed(scan, &framing, ret_field, reterr), reterr);
    }
    if (!arrow_field_is_encoded(scan, record, kind)) {
        err_fill(reterr, PYR_ERR_INVALID, "it names no schema%s",
                 kind == FIELD_VALUE ? ", and is not a JSON object" : "");
        return PYR_ERR_INVALID;
    }
    return classify_error(parse_field(scan, arrow_field_of(record, kind), ret_field, reterr),
                          reterr);
}

enum pyr_err arrow_field_read(const struct arrow_field *field,
                              struct sink *sink,
                              struct pyr_error *reterr)
{
    if (field->tree) {
        return classify_error(sink_put_tree(sink, field->tree, reterr), reterr);
    }
    struct codec_steps steps = codec_steps_for(field->data.count);
    enum pyr_err err = codec_read(field->layout, field->data, &steps, sink, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "schema %" PRId32, field->id);
    }
    return classify_error(err, reterr);
}
