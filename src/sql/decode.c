/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns Avro and Protobuf into JSON as rows are read, so that everything else sees only JSON.
 */
#include "base/json.h"
#include "base/limits.h"
#include "client/api.h"
#include "sql/vtab.h"

enum { DECODED_BYTES_MAX = 64 * MIB };

static struct bytes schema_header(const struct sql_cursor *cursor, enum field_kind kind)
{
    const struct pyr_record *record = cursor->record;

    return record && record->header_count > 0 ? decoder_header(record, kind) : (struct bytes){0};
}

static enum pyr_err decode_field(struct sql_cursor *cursor,
                                 enum field_kind kind,
                                 struct bytes *field,
                                 struct pyr_error *reterr)
{
    struct sql_catalog *catalog = cursor->vtab->catalog;
    const struct bytes header = schema_header(cursor, kind);

    if (!decoder_may_apply(*field, header) || !catalog->client) {
        return PYR_OK;
    }
    if (!catalog->decoder) {
        catalog->decoder =
            decoder_create(catalog->client->io,
                           catalog->schema_source.fetch ? catalog->schema_source
                                                        : schema_source_of(catalog->client),
                           DECODED_BYTES_MAX);
    }
    if (!catalog->decoder) {
        return sql_no_memory(reterr);
    }
    catalog->decoder->is_canceled = sql_is_canceled;
    catalog->decoder->ctx = catalog;
    const struct decoded *decoded = decoder_decode(catalog->decoder, kind, *field, header);
    if (!decoded->is_decoded) {
        catalog->versions.is_complete &=
            decoded->error.code == PYR_OK; /* The schema may still appear. */
        return decoder_is_blocked(decoded->error.code)
                   ? err_set(reterr, decoded->error.code, "%s", decoded->error.message)
                   : PYR_OK;
    }
    /* The row keeps the buffer, because other cursors use the decoder too. */
    struct outbuf *output = &catalog->decoder->outputs[kind];
    const struct outbuf spare = cursor->decoded[kind];
    cursor->decoded[kind] = *output;
    *output = spare.io ? spare : (struct outbuf){.io = output->io, .bytes_max = output->bytes_max};
    *field = decoded->data;
    cursor->vtab->has_schemas = true;
    cursor->schema_id = kind == FIELD_VALUE ? decoded->id : 0;
    cursor->is_json = kind == FIELD_VALUE && decoded->format != SCHEMA_JSON;
    return PYR_OK;
}

enum pyr_err sql_cursor_decode(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    cursor->schema_id = 0;
    if (!cursor->vtab->kv) { /* A table is searched by the bytes of its keys. */
        TRY(decode_field(cursor, FIELD_KEY, &cursor->key, reterr));
    }
    return decode_field(cursor, FIELD_VALUE, &cursor->value, reterr);
}

void sql_cursor_name_row(const struct sql_cursor *cursor, struct strbuf *out)
{
    if (cursor->vtab->kv) {
        strbuf_put(out, "key ");
        json_put_string(&(struct json){.text = out}, nullptr,
                        (struct bytes){cursor->key.data, MIN(cursor->key.count, 64)});
    } else {
        strbuf_format(out, "partition %lld, offset %lld", (long long)cursor->integers[0],
                      (long long)cursor->integers[1]);
    }
}

void sql_cursor_explain(struct sql_cursor *cursor, int column, struct pyr_error *reterr)
{
    const struct sql_vtab *vtab = cursor->vtab;
    const struct decoder *decoder = vtab->catalog->decoder;
    const struct decoded *last = decoder ? &decoder->results[FIELD_VALUE] : nullptr;
    bool has_reason = last && last->error.code != PYR_OK && last->data.data == cursor->value.data;
    char buffer[128];
    struct strbuf row = strbuf_of(buffer, sizeof buffer);

    sql_cursor_name_row(cursor, &row);
    err_fill(reterr, PYR_ERR_INVALID,
             "cannot read the field '%s' in '%s': the value at %s %s%.200s; "
             "skip such rows with WHERE json_valid(value)",
             vtab->columns[column].name, vtab->name, buffer,
             has_reason ? "cannot be decoded: " : "is malformed JSON",
             has_reason ? last->error.message : "");
}
