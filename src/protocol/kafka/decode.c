/* SPDX-License-Identifier: Apache-2.0 */
#include "base/endian.h"
#include "protocol/kafka/codec.h"
#include "protocol/protocol_limits.h"
#include "record/batch.h"

/* After the first error, every read returns zero or nothing, so callers check only at the end. */
struct decoder {
    struct bytes frame;
    size_t at;
    struct region *region;
    int16_t version;
    bool is_flexible;
    uint32_t element_count;
    enum pyr_err err;
    const char *problem;
};

static void fail(struct decoder *decoder, enum pyr_err err, const char *problem)
{
    if (decoder->err == PYR_OK) {
        decoder->err = err;
        decoder->problem = problem;
    }
}

static const uint8_t *take(struct decoder *decoder, uint64_t count)
{
    if (decoder->err != PYR_OK || count > decoder->frame.count - decoder->at) {
        fail(decoder, PYR_ERR_CORRUPT, "extends past the end of the frame");
        return nullptr;
    }
    decoder->at += count;
    return decoder->frame.data + decoder->at - count;
}

static inline int64_t take_number(struct decoder *decoder, size_t bytes)
{
    const uint8_t *data = take(decoder, bytes);
    switch (data ? bytes : 0) {
    case sizeof(int8_t):
        return (int8_t)data[0];
    case sizeof(int16_t):
        return (int16_t)get_be16(data);
    case sizeof(int32_t):
        return (int32_t)get_be32(data);
    case sizeof(int64_t):
        return (int64_t)get_be64(data);
    default:
        return 0;
    }
}

static inline uint64_t take_varint(struct decoder *decoder)
{
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 32; shift += 7) {
        uint8_t byte = (uint8_t)take_number(decoder, 1);
        value |= (uint64_t)(byte & 0x7F) << shift;
        if (byte < 0x80) {
            return value;
        }
    }
    fail(decoder, PYR_ERR_CORRUPT, "has a varint of more than 5 bytes");
    return 0;
}

static void skip_tags(struct decoder *decoder)
{
    uint64_t left = decoder->is_flexible ? take_varint(decoder) : 0;
    for (; left > 0 && decoder->err == PYR_OK; left--) {
        take_varint(decoder);
        take(decoder, take_varint(decoder));
    }
}

/* Return the length of a string, of bytes or of an array; -1 for null or after an error. */
static int64_t take_length(struct decoder *decoder, bool is_string, bool is_nullable)
{
    int64_t length = decoder->is_flexible
                         ? (int64_t)take_varint(decoder) - 1
                         : take_number(decoder, is_string ? sizeof(int16_t) : sizeof(int32_t));
    if (length < 0 && !is_nullable) {
        fail(decoder, PYR_ERR_CORRUPT, "must not be null");
    } else if (length > (int64_t)(decoder->frame.count - decoder->at)) {
        fail(decoder, PYR_ERR_CORRUPT, "extends past the end of the frame");
    } else if (is_string && length > INT16_MAX) {
        fail(decoder, PYR_ERR_CORRUPT, "is longer than 32,767 bytes");
    }
    return decoder->err == PYR_OK && length >= 0 ? length : -1;
}

static struct bytes take_text(struct decoder *decoder, bool is_string, bool is_nullable)
{
    int64_t length = take_length(decoder, is_string, is_nullable);
    if (length < 0) {
        return (struct bytes){0};
    }
    return (struct bytes){take(decoder, (size_t)length), (size_t)length};
}

static void *check_memory(struct decoder *decoder, void *memory)
{
    if (!memory) {
        fail(decoder, PYR_ERR_NO_MEMORY, "does not fit into memory");
    }
    return memory;
}

static inline void take_value(struct decoder *decoder,
                              const struct kafka_field *field,
                              bool is_nullable,
                              void *value)
{
    if (field->type <= KAFKA_TYPE_INT64) {
        kafka_number_set(field, value, take_number(decoder, field->bytes));
    } else if (field->type == KAFKA_TYPE_UUID) {
        const uint8_t *data = take(decoder, field->bytes);
        if (data) {
            memcpy(value, data, field->bytes);
        }
    } else if (field->type == KAFKA_TYPE_RECORDS) {
        struct bytes *piece =
            check_memory(decoder, region_alloc(decoder->region, 1, sizeof *piece));
        if (piece) {
            *piece = take_text(decoder, false, false);
            *(struct kafka_records *)value = (struct kafka_records){piece, 1};
        }
    } else {
        *(struct bytes *)value = take_text(decoder, field->type == KAFKA_TYPE_STRING, is_nullable);
    }
}

/* Decode the number at which @walk is, and those that follow it. */
static inline void take_numbers(struct decoder *decoder, struct kafka_walk *walk)
{
    const struct kafka_run run = kafka_walk_numbers(walk);
    struct decoder local = {.frame = decoder->frame,
                            .at = decoder->at}; /* It stays in registers. */

    for (const struct kafka_field *field = run.first; field < run.end; field++) {
        kafka_number_set(field, run.row + field->at, take_number(&local, field->bytes));
        if (local.err != PYR_OK) {
            fail(decoder, local.err, local.problem);
            walk->field = field; /* The error names it. */
            break;
        }
    }
    decoder->at = local.at;
}

/* Decode the array @field into @value. For an array of structs, only allocate the elements; the
 * decoder fills in their fields afterward. */
static void take_array(struct decoder *decoder,
                       const struct kafka_field *field,
                       bool is_nullable,
                       void *value)
{
    int64_t length = field->is_single ? 1 : take_length(decoder, false, is_nullable);
    if (length < 0 || (field->is_single && is_nullable && take_number(decoder, 1) < 0)) {
        return;
    }
    /* Every element takes at least one byte, so the total count of all arrays, including nested
     * ones, cannot exceed the size of the frame (KAF-3). */
    uint32_t count = (uint32_t)length;
    decoder->element_count += count;
    if (decoder->element_count > decoder->frame.count) {
        fail(decoder, PYR_ERR_CORRUPT, "extends past the end of the frame");
        return;
    }
    if (decoder->element_count > KAFKA_ELEMENTS_MAX) {
        fail(decoder, PYR_ERR_TOO_LARGE, "has too many elements; send smaller requests");
        return;
    }
    bool has_rows = field->type == KAFKA_TYPE_ROW;
    uint8_t *elements =
        check_memory(decoder, has_rows ? kafka_rows_create(decoder->region, field->row, count)
                                       : region_alloc(decoder->region, count, field->bytes));
    kafka_array_set(value, (struct kafka_array){elements, count});
    for (size_t index = 0; elements && !has_rows && index < count; index++) {
        take_value(decoder, field, false, elements + index * field->bytes);
    }
}

static void take_tagged_rows(struct decoder *decoder, const struct kafka_field *field, void *value)
{
    take_array(decoder, field, false, value);
    if (field->type != KAFKA_TYPE_ROW) {
        return;
    }
    struct kafka_array rows = kafka_array_get(value);
    for (size_t index = 0; index < rows.count && decoder->err == PYR_OK; index++) {
        struct kafka_walk walk;
        kafka_walk_start(&walk, field->row, decoder->version,
                         bytes_unconst((const uint8_t *)rows.elements + index * field->bytes));
        while (kafka_walk_next(&walk) && walk.field) {
            take_value(decoder, walk.field, kafka_is_nullable(walk.field, walk.version),
                       walk.value);
        }
        skip_tags(decoder);
    }
}

/* Decode the tagged fields of the struct at whose end @walk is, and skip unknown tags. */
static void take_tags(struct decoder *decoder, const struct kafka_walk *walk)
{
    for (uint64_t left = take_varint(decoder); left > 0 && decoder->err == PYR_OK; left--) {
        uint64_t tag = take_varint(decoder);
        uint64_t bytes = take_varint(decoder);
        size_t start = decoder->at;
        const struct kafka_field *field = walk->tagged;
        while (field->tag != tag && field + 1 < walk->tagged + walk->tagged_count) {
            field++;
        }
        if (tag == field->tag) {
            take_tagged_rows(decoder, field, (uint8_t *)walk->value + field->at);
        } else {
            take(decoder, bytes);
        }
        if (decoder->at - start != bytes) {
            fail(decoder, PYR_ERR_CORRUPT, "has a tag whose size differs from that of its value");
        }
    }
}

static enum pyr_err report(const struct decoder *decoder,
                           const char *name,
                           struct pyr_error *reterr)
{
    return err_set(reterr, decoder->err, "field '%s' %s (at byte %zu of %zu)", name,
                   decoder->problem, decoder->at, decoder->frame.count);
}

static enum pyr_err take_message(struct decoder *decoder,
                                 enum kafka_struct type,
                                 void *message,
                                 struct pyr_error *reterr)
{
    memset(message, 0, kafka_layout_of(type)->bytes);
    kafka_set_defaults(type, message);
    struct kafka_walk walk;
    kafka_walk_start(&walk, type, decoder->version, message);
    while (decoder->err == PYR_OK && kafka_walk_next(&walk)) {
        const struct kafka_field *field = walk.field;
        if (walk.tagged_count > 0) {
            take_tags(decoder, &walk);
        } else if (!field) {
            skip_tags(decoder);
        } else if (kafka_is_number(field)) {
            take_numbers(decoder, &walk);
        } else if (field->is_array) {
            take_array(decoder, field, kafka_is_nullable(field, walk.version), walk.value);
        } else {
            take_value(decoder, field, kafka_is_nullable(field, walk.version), walk.value);
        }
    }
    if (decoder->err != PYR_OK) {
        return report(decoder, walk.field ? walk.field->name : "tagged_fields", reterr);
    }
    return PYR_OK;
}

/* The client id never uses the compact string encoding, so call this before setting
 * `is_flexible`. */
static struct kafka_header take_header(struct decoder *decoder)
{
    struct kafka_header header;
    take(decoder, KAFKA_PREFIX_BYTES);
    header.key = (int16_t)take_number(decoder, sizeof header.key);
    header.version = (int16_t)take_number(decoder, sizeof header.version);
    header.correlation_id = (int32_t)take_number(decoder, sizeof header.correlation_id);
    header.client_id = take_text(decoder, true, true);
    return header;
}

enum pyr_err kafka_decode_header(struct bytes frame,
                                 struct kafka_header *ret_header,
                                 struct pyr_error *reterr)
{
    struct decoder decoder = {.frame = frame};
    struct kafka_header header = take_header(&decoder);
    if (decoder.err != PYR_OK) {
        return report(&decoder, "header", reterr);
    }
    *ret_header = header;
    return PYR_OK;
}

enum pyr_err kafka_decode_request(struct bytes frame,
                                  struct region *region,
                                  union kafka_request *request,
                                  struct pyr_error *reterr)
{
    struct decoder decoder = {.frame = frame, .region = region};
    struct kafka_header header = take_header(&decoder);
    const struct kafka_api *api = kafka_api_of(header.key);
    if (decoder.err != PYR_OK) {
        return report(&decoder, "header", reterr);
    }
    if (!api) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "this node does not support that API");
    }
    if (header.version < api->version_first || header.version > api->version_last) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "this node supports only versions %d to %d",
                       api->version_first, api->version_last);
    }
    decoder.version = header.version;
    decoder.is_flexible = header.version >= api->flexible_since;
    skip_tags(&decoder);
    return take_message(&decoder, api->request, request, reterr);
}

enum pyr_err kafka_decode_response(struct bytes frame,
                                   const struct kafka_header *header,
                                   struct region *region,
                                   union kafka_response *response,
                                   struct pyr_error *reterr)
{
    const struct kafka_api *api = kafka_api_of(header->key);
    ASSERT(api);

    struct decoder decoder = {.frame = frame,
                              .region = region,
                              .version = header->version,
                              .is_flexible = header->version >= api->flexible_since};
    take(&decoder, KAFKA_PREFIX_BYTES);
    if (take_number(&decoder, sizeof header->correlation_id) != header->correlation_id) {
        fail(&decoder, PYR_ERR_CORRUPT, "differs from the request's");
        return report(&decoder, "correlation_id", reterr);
    }
    if (api->key != KAFKA_API_ApiVersions) {
        skip_tags(&decoder);
    }
    TRY(take_message(&decoder, api->response, response, reterr));
    if (decoder.at != frame.count) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "trailing data: the response takes only %zu of the %zu bytes in its frame",
                       decoder.at, frame.count);
    }
    return PYR_OK;
}

/* -- Produce requests that are too large -- */

/* Batches are kept until the request has the first size, in 24ths of its buffer. It must end up
 * below the second, so that each pass over the request makes space for much more of it. */
enum { SHORTENED_PARTS = 24, SHORTENED_KEPT_PARTS = 17, SHORTENED_PARTS_MAX = 18 };

static_assert(BATCH_BYTES_MAX < (int64_t)FRAME_BYTES_MAX / SHORTENED_PARTS * SHORTENED_KEPT_PARTS,
              "the first valid batch is always kept");

/* Rewrites a request in place, behind the decoder. */
struct shortener {
    struct decoder decoder;
    uint8_t *data;
    size_t read;    /* The input before this position has been kept or dropped. */
    size_t written; /* The size of the output. */
};

/* Unlike take_length, accept a length that extends past the input. Null counts as 0. */
static size_t take_open_length(struct decoder *decoder)
{
    int64_t length = decoder->is_flexible ? (int64_t)take_varint(decoder) - 1
                                          : take_number(decoder, sizeof(int32_t));
    if (++decoder->element_count > KAFKA_ELEMENTS_MAX) {
        fail(decoder, PYR_ERR_TOO_LARGE, "has too many elements");
    }
    return decoder->err == PYR_OK && length > 0 ? (size_t)MIN(length, INT32_MAX) : 0;
}

static void keep_until(struct shortener *shortener, size_t end)
{
    memmove(shortener->data + shortener->written, shortener->data + shortener->read,
            end - shortener->read);
    shortener->written += end - shortener->read;
    shortener->read = end;
}

static void shorten_partition(struct shortener *shortener)
{
    struct decoder *decoder = &shortener->decoder;
    take(decoder, sizeof(int32_t)); /* The index. */
    size_t length_at = decoder->at;
    size_t bytes = take_open_length(decoder);
    size_t end = decoder->at + bytes;
    bool fits = bytes <= BATCH_BYTES_MAX &&
                shortener->written + end - shortener->read <=
                    decoder->frame.count / SHORTENED_PARTS * SHORTENED_KEPT_PARTS;

    if (!fits && bytes > BATCH_HEADER_BYTES &&
        decoder->at + BATCH_HEADER_BYTES <= decoder->frame.count) {
        keep_until(shortener, length_at);
        if (decoder->is_flexible) {
            shortener->data[shortener->written++] = BATCH_HEADER_BYTES + 1;
        } else {
            put_be32(shortener->data + shortener->written, BATCH_HEADER_BYTES);
            shortener->written += sizeof(int32_t);
        }
        shortener->read = decoder->at;
        keep_until(shortener, decoder->at + BATCH_HEADER_BYTES);
        shortener->read = end;
    }
    take(decoder, bytes);
    skip_tags(decoder);
}

enum pyr_err kafka_shorten_produce(struct bytes_mut *head,
                                   size_t *ret_skip_bytes,
                                   struct pyr_error *reterr)
{
    enum { VERSION_TRANSACTIONS = 3, VERSION_FLEXIBLE = 9, VERSION_TOPIC_IDS = 13 };

    struct shortener shortener = {.decoder.frame = {head->data, head->count}, .data = head->data};
    struct decoder *decoder = &shortener.decoder;
    const struct kafka_header header = take_header(decoder);
    bool is_produce = header.key == KAFKA_API_Produce && header.version >= VERSION_TRANSACTIONS;

    decoder->is_flexible = header.version >= VERSION_FLEXIBLE;
    skip_tags(decoder);
    take_text(decoder, true, true);                   /* The transactional id. */
    take(decoder, sizeof(int16_t) + sizeof(int32_t)); /* The acks and the timeout. */
    /* The decoder fails where the input ends. */
    for (size_t topics = take_open_length(decoder);
         is_produce && topics > 0 && decoder->err == PYR_OK; topics--) {
        if (header.version >= VERSION_TOPIC_IDS) {
            take(decoder, sizeof(struct kafka_uuid));
        } else {
            take_text(decoder, true, false);
        }
        for (size_t left = take_open_length(decoder); left > 0 && decoder->err == PYR_OK; left--) {
            shorten_partition(&shortener);
        }
        skip_tags(decoder);
    }
    if (shortener.read < head->count) {
        keep_until(&shortener, head->count);
    }
    if (shortener.written > head->count / SHORTENED_PARTS * SHORTENED_PARTS_MAX) {
        return err_set(
            reterr, PYR_ERR_TOO_LARGE,
            "the request has a size of %u bytes, but a Kafka request must have at most %zu%s",
            get_be32(head->data),
            MIN(head->count - KAFKA_PREFIX_BYTES, (size_t)KAFKA_REQUEST_BYTES_MAX),
            head->count < FRAME_BYTES_MAX ? "; send less at a time, or raise limits.memory" : "");
    }
    *ret_skip_bytes = shortener.read - head->count;
    head->count = shortener.written;
    return PYR_OK;
}
