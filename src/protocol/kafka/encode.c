/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The encoder runs over a message twice. The first pass writes nothing, and only counts the bytes
 * and the output buffers (`pieces`) that are needed. The second pass writes the message.
 */
#include "base/endian.h"
#include "protocol/kafka/codec.h"

struct encoder {
    const struct kafka_header *header;
    bool is_request;
    bool is_flexible;
    uint8_t *data; /* NULL in the first pass, as is `pieces`. */
    struct bytes *pieces;
    size_t at;           /* Bytes of `data` that are used. */
    size_t piece_at;     /* Start of the bytes in `data` not yet added to `pieces`. */
    size_t record_bytes; /* Size of the record batches, which are referenced and not copied. */
    uint32_t piece_count;
    const char *too_long; /* The name of a string that exceeds the protocol's limit. */
};

static void put(struct encoder *encoder, const void *data, size_t count)
{
    if (encoder->data && count > 0) {
        ASSERT(data);
        memcpy(encoder->data + encoder->at, data, count);
    }
    encoder->at += count;
}

/* Write the lowest @bytes of @number. This always stores eight bytes, for which `data` has spare
 * space at its end. */
static inline void put_number(struct encoder *encoder, int64_t number, size_t bytes)
{
    if (encoder->data && bytes > 0) {
        put_be64(encoder->data + encoder->at, (uint64_t)number << (8 * (sizeof number - bytes)));
    }
    encoder->at += bytes;
}

/* Write the length of a string, of bytes or of an array; -1 means null. */
static inline void put_length(struct encoder *encoder, int64_t length, bool is_string)
{
    if (!encoder->is_flexible) {
        put_number(encoder, length, is_string ? sizeof(int16_t) : sizeof(int32_t));
        return;
    }
    uint64_t rest = (uint64_t)(length + 1);
    for (; rest >= 0x80; rest >>= 7) {
        put_number(encoder, (int64_t)(rest | 0x80), 1);
    }
    put_number(encoder, (int64_t)rest, 1);
}

static inline void put_numbers(struct encoder *encoder, struct kafka_run run)
{
    struct encoder local = {.data = encoder->data, .at = encoder->at}; /* It stays in registers. */

    for (const struct kafka_field *field = run.first; local.data && field < run.end; field++) {
        put_number(&local, kafka_number_get(field, run.row + field->at), field->bytes);
    }
    encoder->at += run.bytes;
}

static void put_no_tags(struct encoder *encoder)
{
    put_number(encoder, 0, encoder->is_flexible ? 1 : 0);
}

static void put_text(struct encoder *encoder,
                     const struct kafka_field *field,
                     bool is_nullable,
                     struct bytes text)
{
    bool is_string = field->type == KAFKA_TYPE_STRING;
    if (is_string && text.count > INT16_MAX) {
        encoder->too_long = field->name;
    }
    put_length(encoder, is_nullable && !text.data ? -1 : (int64_t)text.count, is_string);
    put(encoder, text.data, text.count);
}

static void add_piece(struct encoder *encoder, struct bytes piece)
{
    if (encoder->pieces && piece.count > 0) {
        encoder->pieces[encoder->piece_count] = piece;
    }
    if (piece.count > 0) {
        encoder->piece_count++;
    }
}

/* The output is a list of byte ranges (pieces), like an iovec array. Add the bytes written since
 * the previous piece as a new piece. */
static void end_piece(struct encoder *encoder)
{
    add_piece(encoder, (struct bytes){encoder->data ? encoder->data + encoder->piece_at : nullptr,
                                      encoder->at - encoder->piece_at});
    encoder->piece_at = encoder->at;
}

static void put_records(struct encoder *encoder, const struct kafka_records *records)
{
    size_t bytes = 0;
    for (uint32_t index = 0; index < records->piece_count; index++) {
        bytes += records->pieces[index].count;
    }
    put_length(encoder, (int64_t)bytes, false);
    if (bytes == 0) {
        return;
    }
    end_piece(encoder);
    for (uint32_t index = 0; index < records->piece_count; index++) {
        add_piece(encoder, records->pieces[index]);
    }
    encoder->record_bytes += bytes;
}

static inline void put_value(struct encoder *encoder,
                             const struct kafka_field *field,
                             bool is_nullable,
                             const void *value)
{
    if (field->type <= KAFKA_TYPE_INT64) {
        put_number(encoder, kafka_number_get(field, value), field->bytes);
    } else if (field->type == KAFKA_TYPE_UUID) {
        put(encoder, value, field->bytes);
    } else if (field->type == KAFKA_TYPE_RECORDS) {
        put_records(encoder, value);
    } else {
        put_text(encoder, field, is_nullable, *(const struct bytes *)value);
    }
}

/* Encode @array. For an array of structs, write only the count; the caller encodes their fields
 * next. */
static void put_array(struct encoder *encoder,
                      const struct kafka_field *field,
                      bool is_nullable,
                      struct kafka_array array)
{
    ASSERT(array.elements || array.count == 0);

    if (field->is_single) {
        ASSERT(array.count == 1 || (is_nullable && array.count == 0));
        put_number(encoder, array.count == 1 ? 1 : -1, is_nullable ? 1 : 0);
        return;
    }
    put_length(encoder, is_nullable && !array.elements ? -1 : (int64_t)array.count, false);
    for (size_t index = 0; field->type != KAFKA_TYPE_ROW && index < array.count; index++) {
        put_value(encoder, field, false, (const uint8_t *)array.elements + index * field->bytes);
    }
}

static void put_tagged_rows(struct encoder *encoder,
                            const struct kafka_field *field,
                            struct kafka_array rows)
{
    if (!field->is_single) {
        put_length(encoder, rows.count, false);
    }
    for (size_t index = 0; index < rows.count; index++) {
        void *element = bytes_unconst((const uint8_t *)rows.elements + index * field->bytes);
        if (field->type != KAFKA_TYPE_ROW) {
            put_value(encoder, field, false, element);
            continue;
        }
        struct kafka_walk walk;
        kafka_walk_start(&walk, field->row, encoder->header->version, element);
        while (kafka_walk_next(&walk) && walk.field) {
            put_value(encoder, walk.field, kafka_is_nullable(walk.field, walk.version), walk.value);
        }
        put_no_tags(encoder);
    }
}

/* Write the tagged fields of the struct at whose end @walk is. */
static void put_tags(struct encoder *encoder, const struct kafka_walk *walk)
{
    const uint8_t *row = walk->value;
    int64_t count = 0;

    for (uint32_t index = 0; index < walk->tagged_count; index++) {
        count += kafka_array_get(row + walk->tagged[index].at).count > 0;
    }
    put_number(encoder, count, encoder->is_flexible ? 1 : 0);
    for (const struct kafka_field *field = walk->tagged; count > 0; field++) {
        struct kafka_array rows = kafka_array_get(row + field->at);
        if (rows.count > 0) {
            struct encoder counted = {.header = encoder->header, .is_flexible = true};
            put_tagged_rows(&counted, field, rows);
            put_number(encoder, field->tag, 1);
            put_length(encoder, (int64_t)counted.at - 1, false); /* A size has no bias. */
            put_tagged_rows(encoder, field, rows);
            count--;
        }
    }
}

static void put_header(struct encoder *encoder, const struct kafka_api *api)
{
    static const struct kafka_field client_id = {.name = "client_id", .type = KAFKA_TYPE_STRING};
    const struct kafka_header *header = encoder->header;
    encoder->at = KAFKA_PREFIX_BYTES;
    if (encoder->is_request) {
        put_number(encoder, header->key, sizeof header->key);
        put_number(encoder, header->version, sizeof header->version);
    }
    put_number(encoder, header->correlation_id, sizeof header->correlation_id);
    if (encoder->is_request) {
        put_text(encoder, &client_id, true, header->client_id);
    }
    encoder->is_flexible = header->version >= api->flexible_since;
    /* A client must be able to parse the ApiVersions response before it knows the version. */
    if (encoder->is_request || api->key != KAFKA_API_ApiVersions) {
        put_no_tags(encoder);
    }
}

static void put_frame(struct encoder *encoder, const void *message)
{
    const struct kafka_api *api = kafka_api_of(encoder->header->key);
    ASSERT(api);

    put_header(encoder, api);
    struct kafka_walk walk;
    kafka_walk_start(&walk, encoder->is_request ? api->request : api->response,
                     encoder->header->version, bytes_unconst(message));
    while (kafka_walk_next(&walk)) {
        const struct kafka_field *field = walk.field;
        if (!field) {
            put_tags(encoder, &walk);
        } else if (kafka_is_number(field)) {
            put_numbers(encoder, kafka_walk_numbers(&walk));
        } else if (field->is_array) {
            put_array(encoder, field, kafka_is_nullable(field, walk.version),
                      kafka_array_get(walk.value));
        } else {
            put_value(encoder, field, kafka_is_nullable(field, walk.version), walk.value);
        }
    }
    end_piece(encoder);
}

static enum pyr_err encode(struct encoder encoder,
                           const void *message,
                           struct region *region,
                           struct kafka_frame *ret_frame,
                           struct pyr_error *reterr)
{
    struct encoder counted = encoder;
    put_frame(&counted, message);
    size_t bytes = counted.at + counted.record_bytes;
    if (counted.too_long) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "field '%s' is longer than 32,767 bytes",
                       counted.too_long);
    }
    if (bytes > INT32_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "%zu bytes do not fit into a Kafka frame", bytes);
    }
    encoder.pieces = region_alloc(region, counted.piece_count, sizeof *encoder.pieces);
    encoder.data = region_alloc(region, counted.at + sizeof(int64_t), 1);
    if (!encoder.pieces || !encoder.data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a %zu-byte frame", counted.at);
    }
    put_be32(encoder.data, (uint32_t)(bytes - KAFKA_PREFIX_BYTES));
    put_frame(&encoder, message);
    *ret_frame = (struct kafka_frame){encoder.pieces, encoder.piece_count, bytes};
    return PYR_OK;
}

enum pyr_err kafka_encode_request(const struct kafka_header *header,
                                  const union kafka_request *request,
                                  struct region *region,
                                  struct kafka_frame *ret_frame,
                                  struct pyr_error *reterr)
{
    return encode((struct encoder){.header = header, .is_request = true}, request, region,
                  ret_frame, reterr);
}

enum pyr_err kafka_encode_response(const struct kafka_header *header,
                                   const union kafka_response *response,
                                   struct region *region,
                                   struct kafka_frame *ret_frame,
                                   struct pyr_error *reterr)
{
    return encode((struct encoder){.header = header}, response, region, ret_frame, reterr);
}
