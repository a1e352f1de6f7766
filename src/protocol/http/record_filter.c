/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/http/record_filter.h"

#include <ctype.h>

#include "protocol/http/schemas.h"

/* Return whether @text is the compact @json, apart from white space between its tokens. A string
 * also matches without its quotes. */
static bool matches_json(struct bytes json, const char *text)
{
    bool is_in_string = false;
    bool is_escaped = false;
    size_t at = 0;

    if (json.count >= 2 && json.data[0] == '"' &&
        bytes_equal((struct bytes){json.data + 1, json.count - 2}, bytes_of_text(text))) {
        return true;
    }
    for (; text[0]; text++) {
        if (!is_in_string && isspace((unsigned char)text[0])) {
            continue;
        }
        if (at == json.count || json.data[at++] != (uint8_t)text[0]) {
            return false;
        }
        is_in_string ^= text[0] == '"' && !is_escaped;
        is_escaped = text[0] == '\\' && !is_escaped;
    }
    return at == json.count;
}

/* Return whether @data is shown as binary (json_put_portable). */
static bool is_binary(struct bytes data)
{
    for (size_t index = 0; index < data.count; index++) {
        if (data.data[index] < ' ' && !isspace(data.data[index])) {
            return true;
        }
    }
    return !strbuf_is_utf8(data);
}

/* Return whether @text is @data itself or, if that is binary, its bytes as in "00 ff". */
static bool matches_bytes(struct bytes data, const char *text)
{
    static const char digits[] = "0123456789abcdef";

    if (!data.data) {
        return false;
    }
    if (bytes_equal(data, bytes_of_text(text))) {
        return true;
    }
    for (size_t index = 0; index < data.count; index++, text += 2) {
        text += strspn(text, " ");
        if (text[0] != digits[data.data[index] >> 4] || text[1] != digits[data.data[index] & 15]) {
            return false;
        }
    }
    return !text[0] && is_binary(data);
}

/* @filter is NAME or NAME=VALUE. */
static bool has_header(const struct pyr_record *record, const char *filter)
{
    const struct bytes name = {(const uint8_t *)filter, strcspn(filter, "=")};
    const char *value = filter[name.count] ? filter + name.count + 1 : nullptr;

    for (size_t index = 0; index < record->header_count; index++) {
        const struct pyr_header *header = &record->headers[index];
        if (bytes_equal((struct bytes){(const uint8_t *)header->key, header->key_bytes}, name) &&
            (!value || matches_bytes((struct bytes){header->value, header->value_bytes}, value))) {
            return true;
        }
    }
    return false;
}

/* Replace @field, the key or the value of @record, with its JSON if it has a schema. */
static enum pyr_err decode_for_filter(const struct http_request *request,
                                      const struct pyr_record *record,
                                      enum field_kind kind,
                                      struct bytes *field,
                                      struct pyr_error *reterr)
{
    struct decoder *decoder = http_decoder(request);
    const struct bytes header = decoder_header(record, kind);

    if (!decoder || !decoder_may_apply(*field, header)) {
        return PYR_OK;
    }
    const struct decoded *decoded = decoder_decode(decoder, kind, *field, header);
    if (decoded->is_decoded) {
        *field = decoded->data;
    } else if (decoder_is_outage(decoded->error.code)) {
        return err_set(reterr, decoded->error.code, "cannot search the records: %s",
                       decoded->error.message);
    }
    return PYR_OK;
}

enum pyr_err record_filter_apply(const struct http_request *request,
                                 const struct pyr_record *record,
                                 bool *ret_matches,
                                 struct pyr_error *reterr)
{
    const char *header = http_query(request, "header");
    const char *wanted_key = http_query(request, "key");
    const char *text = http_query(request, "text");
    struct bytes key = {record->key, record->key_bytes};
    struct bytes value = {record->value, record->value_bytes};

    bool matches = !header || has_header(record, header);
    if (matches && wanted_key && !matches_bytes(key, wanted_key)) {
        TRY(decode_for_filter(request, record, FIELD_KEY, &key, reterr));
        bool is_decoded = key.data != record->key;
        matches = is_decoded && (matches_bytes(key, wanted_key) || matches_json(key, wanted_key));
    }
    if (matches && text) {
        TRY(decode_for_filter(request, record, FIELD_VALUE, &value, reterr));
        matches = value.data && memmem(value.data, value.count, text, strlen(text));
    }
    *ret_matches = matches;
    return PYR_OK;
}
