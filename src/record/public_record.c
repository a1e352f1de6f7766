/* SPDX-License-Identifier: Apache-2.0 */
#include "record/public_record.h"

#include <stdckdint.h>

static struct record record_of(const struct pyr_record *record, int64_t now_ms)
{
    return (struct record){
        .timestamp = record->timestamp_ms != 0 ? record->timestamp_ms : now_ms,
        .key = {.data = record->key, .count = record->key_bytes},
        .value = {.data = record->value, .count = record->value_bytes},
    };
}

/* Return an upper bound of the encoded size of @record. */
static size_t record_bytes_max(const struct pyr_record *record)
{
    struct record plain = record_of(record, 1);
    size_t bytes = builder_record_bytes_max(&plain);
    for (size_t index = 0; index < record->header_count; index++) {
        bytes += record->headers[index].key_bytes + record->headers[index].value_bytes;
        bytes += RECORD_HEADER_OVERHEAD_BYTES;
    }
    return bytes;
}

static bool record_is_invalid(const struct pyr_record *record)
{
    bool is_invalid = (!record->key && record->key_bytes > 0) ||
                      (!record->value && record->value_bytes > 0) ||
                      (!record->headers && record->header_count > 0) || record->timestamp_ms < 0;
    for (size_t index = 0; !is_invalid && index < record->header_count; index++) {
        const struct pyr_header *header = &record->headers[index];
        is_invalid = !header->key || (!header->value && header->value_bytes > 0);
    }
    return is_invalid;
}

/* Add the maximum encoded size of @record to *@bytes. Returns false if the total exceeds
 * @bytes_max. */
static bool record_bytes_add(const struct pyr_record *record, size_t bytes_max, size_t *bytes)
{
    size_t payload = 0;
    bool overflows = ckd_add(&payload, record->key_bytes, record->value_bytes);

    for (size_t index = 0; !overflows && index < record->header_count; index++) {
        const struct pyr_header *header = &record->headers[index];
        overflows = ckd_add(&payload, payload, header->key_bytes) ||
                    ckd_add(&payload, payload, header->value_bytes);
    }
    if (overflows || payload > bytes_max) {
        return false;
    }
    *bytes += record_bytes_max(record);
    return *bytes <= bytes_max;
}

enum pyr_err public_record_check(const struct pyr_record *records,
                                 size_t count,
                                 const struct public_record_limit *limit,
                                 size_t *ret_bytes,
                                 struct pyr_error *reterr)
{
    ASSERT(limit->bytes_max > BATCH_HEADER_BYTES);

    if (!records || count == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "an append must contain at least one record");
    }
    size_t bytes = BATCH_HEADER_BYTES;
    for (size_t index = 0; index < count; index++) {
        const struct pyr_record *record = &records[index];
        if (record->header_count > RECORD_HEADERS_MAX) {
            return err_set(reterr, PYR_ERR_TOO_LARGE,
                           "record %zu has %zu headers; the maximum is %d", index,
                           record->header_count, RECORD_HEADERS_MAX);
        }
        if (record_is_invalid(record)) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "record %zu is invalid: it has a NULL pointer with a nonzero length, a "
                           "header without a key, or a negative timestamp",
                           index);
        }
        if (!record_bytes_add(record, limit->bytes_max, &bytes)) {
            return err_set(reterr, PYR_ERR_TOO_LARGE,
                           "record %zu would make the batch larger than %zu bytes: %s", index,
                           limit->bytes_max, limit->reason);
        }
    }
    *ret_bytes = bytes;
    return PYR_OK;
}

enum pyr_err public_record_add(struct builder *builder,
                               const struct pyr_record *record,
                               int64_t now_ms,
                               struct pyr_error *reterr)
{
    ASSERT(record->header_count <= RECORD_HEADERS_MAX);

    struct record encoded = record_of(record, now_ms);
    struct record_header headers[RECORD_HEADERS_MAX];
    for (size_t index = 0; index < record->header_count; index++) {
        const struct pyr_header *header = &record->headers[index];
        headers[index].key = (struct bytes){(const uint8_t *)header->key, header->key_bytes};
        headers[index].value = (struct bytes){header->value, header->value_bytes};
    }
    encoded.headers = record->header_count > 0 ? headers : nullptr;
    encoded.header_count = record->header_count;
    return builder_add(builder, &encoded, reterr);
}

struct pyr_record public_record_from_view(const struct record_view *view,
                                          struct pyr_header *headers,
                                          size_t headers_max)
{
    ASSERT(view->offset >= 0);

    struct pyr_record record = {.offset = view->offset,
                                .timestamp_ms = view->timestamp,
                                .key = view->key.data,
                                .key_bytes = view->key.count,
                                .value = view->value.data,
                                .value_bytes = view->value.count};
    struct bytes left = view->headers;
    struct record_header header;
    while (view->header_count > 0 && record.header_count < headers_max &&
           record_header_next(&left, &header)) {
        headers[record.header_count++] = (struct pyr_header){
            .key = (const char *)header.key.data,
            .key_bytes = header.key.count,
            .value = header.value.data,
            .value_bytes = header.value.count,
        };
    }
    record.headers = record.header_count > 0 ? headers : nullptr;
    return record;
}
