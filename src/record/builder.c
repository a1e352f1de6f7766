/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A typical record (key and value under 8 KiB, deltas under 8192, no headers) has only varints of
 * one or two bytes, so those two cases are encoded inline.
 */
#include "record/builder.h"

#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/limits.h"
#include "base/varint.h"

enum {

    /* Length, attributes, timestamp delta, offset delta, key and value length, header count. */
    RECORD_OVERHEAD_BYTES_MAX = 5 * VARINT32_BYTES_MAX + VARINT64_BYTES_MAX + 1,

    CONTROL_KEY_BYTES = 4,
};

static_assert(BATCH_BYTES_MAX <= INT32_MAX / 2, "a record's length must fit in a 32-bit varint");

void builder_init(struct builder *builder, struct bytes_mut memory)
{
    ASSERT(memory.data);
    ASSERT(memory.count >= BATCH_HEADER_BYTES);

    *builder = (struct builder){
        .data = memory.data,
        .capacity = MIN(memory.count, BATCH_BYTES_MAX),
        .used = BATCH_HEADER_BYTES,
        .max_timestamp = -1,
        .last_offset_delta = -1,
        .original_offset_delta = -1,
    };
}

void builder_move(struct builder *builder, struct bytes_mut memory)
{
    ASSERT(memory.count >= builder->used);

    builder->data = memcpy(memory.data, builder->data, builder->used);
    builder->capacity = MIN(memory.count, BATCH_BYTES_MAX);
}

void builder_init_from(struct builder *builder,
                       struct bytes_mut memory,
                       const struct batch_header *header)
{
    ASSERT(header->last_offset_delta >= 0);
    ASSERT((header->attributes & ~BATCH_ATTRIBUTE_KNOWN_MASK) == 0);

    builder_init(builder, memory);
    builder->base_timestamp = header->base_timestamp;
    builder->original_offset_delta = header->last_offset_delta;
    builder->attributes = header->attributes & (uint16_t)~(BATCH_ATTRIBUTE_CODEC_MASK);
    /* With LogAppendTime, the max timestamp applies to every record, so it must be preserved. */
    if (batch_has_append_time(header)) {
        builder->max_timestamp = header->max_timestamp;
    }
}

/* Write @value as a zigzag varint, and return the position after it. */
static inline uint8_t *put_varint(uint8_t *out, int64_t value)
{
    uint64_t zigzag = ((uint64_t)value << 1) ^ (uint64_t)(value >> 63);
    if (zigzag < 0x80) {
        *out = (uint8_t)zigzag;
        return out + 1;
    }
    if (zigzag < 0x4000) {
        out[0] = (uint8_t)(zigzag | 0x80);
        out[1] = (uint8_t)(zigzag >> 7);
        return out + 2;
    }
    return out + varint_put(out, value);
}

/* Write @field with its length prefix (-1 for null), and return the position after it. */
static inline uint8_t *put_field(uint8_t *out, struct bytes field)
{
    if (!field.data) {
        *out = 1; /* -1 in zigzag encoding. */
        return out + 1;
    }
    out = put_varint(out, (int64_t)field.count);
    memcpy(out, field.data, field.count);
    return out + field.count;
}

static inline size_t field_bytes(struct bytes field)
{
    return field.data ? varint_bytes((int64_t)field.count) + field.count : 1;
}

static size_t headers_bytes(const struct record *record)
{
    ASSERT(record->headers || record->header_count == 0);
    size_t bytes = 0;
    for (size_t index = 0; index < record->header_count; index++) {
        ASSERT(record->headers[index].key.data);
        bytes += field_bytes(record->headers[index].key);
        bytes += field_bytes(record->headers[index].value);
    }
    return bytes;
}

static enum pyr_err too_large(const struct builder *builder, size_t bytes, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_TOO_LARGE,
                   "record of %zu bytes does not fit in the %zu bytes left in the batch", bytes,
                   builder->capacity - builder->used);
}

/* Update the builder's counters for a record that ends at position @used. */
static inline void account_record(struct builder *builder,
                                  size_t used,
                                  int32_t offset_delta,
                                  int64_t timestamp)
{
    ASSERT(used > builder->used);
    ASSERT(used <= builder->capacity);
    ASSERT(offset_delta > builder->last_offset_delta);

    builder->used = used;
    builder->record_count++;
    builder->last_offset_delta = offset_delta;
    builder->max_timestamp = MAX(builder->max_timestamp, timestamp);
}

enum pyr_err builder_add(struct builder *builder,
                         const struct record *record,
                         struct pyr_error *reterr)
{
    ASSERT(builder->last_offset_delta == builder->record_count - 1); /* No offset gaps. */
    return builder_add_at(builder, record, builder->record_count, reterr);
}

enum pyr_err builder_add_at(struct builder *builder,
                            const struct record *record,
                            int32_t offset_delta,
                            struct pyr_error *reterr)
{
    ASSERT(builder->used <= builder->capacity);
    /* Compaction, which rewrites existing batches, must call builder_add_encoded instead. */
    ASSERT(builder->original_offset_delta < 0);

    int64_t base_timestamp =
        builder->record_count > 0 ? builder->base_timestamp : record->timestamp;
    /* May wrap around; the decoder's addition wraps back. */
    int64_t timestamp_delta = (int64_t)((uint64_t)record->timestamp - (uint64_t)base_timestamp);

    size_t body = 1 + varint_bytes(timestamp_delta) + varint_bytes(offset_delta) +
                  field_bytes(record->key) + field_bytes(record->value) +
                  varint_bytes((int64_t)record->header_count);
    if (record->header_count > 0) {
        body += headers_bytes(record);
    }
    size_t bytes = varint_bytes((int64_t)body) + body;
    if (bytes > builder->capacity - builder->used) {
        return too_large(builder, bytes, reterr);
    }

    uint8_t *out = put_varint(builder->data + builder->used, (int64_t)body);
    *out++ = 0; /* Attributes: none are defined. */
    out = put_varint(out, timestamp_delta);
    out = put_varint(out, offset_delta);
    out = put_field(out, record->key);
    out = put_field(out, record->value);
    out = put_varint(out, (int64_t)record->header_count);
    for (size_t index = 0; index < record->header_count; index++) {
        out = put_field(out, record->headers[index].key);
        out = put_field(out, record->headers[index].value);
    }

    ASSERT(out == builder->data + builder->used + bytes);
    builder->base_timestamp = base_timestamp;
    account_record(builder, builder->used + bytes, offset_delta, record->timestamp);
    return PYR_OK;
}

enum pyr_err builder_add_encoded(struct builder *builder,
                                 struct bytes encoded,
                                 int32_t offset_delta,
                                 int64_t timestamp,
                                 struct pyr_error *reterr)
{
    ASSERT(encoded.data);
    ASSERT(encoded.count >= BATCH_RECORD_BYTES_MIN);

    if (encoded.count > builder->capacity - builder->used) {
        return too_large(builder, encoded.count, reterr);
    }
    memmove(builder->data + builder->used, encoded.data, encoded.count);
    account_record(builder, builder->used + encoded.count, offset_delta, timestamp);
    return PYR_OK;
}

enum pyr_err builder_add_control(struct builder *builder,
                                 int16_t type,
                                 struct bytes value,
                                 int64_t timestamp,
                                 struct pyr_error *reterr)
{
    ASSERT(builder->record_count == 0);
    ASSERT((builder->attributes & BATCH_ATTRIBUTE_CONTROL) == 0);
    ASSERT(type >= 0);

    uint8_t key[CONTROL_KEY_BYTES];
    put_be16(key, 0);
    put_be16(key + sizeof(uint16_t), (uint16_t)type);
    struct record record = {
        .timestamp = timestamp,
        .key = {.data = key, .count = sizeof key},
        .value = value,
    };
    TRY(builder_add(builder, &record, reterr));
    builder->attributes |= BATCH_ATTRIBUTE_CONTROL;
    return PYR_OK;
}

struct bytes builder_records(const struct builder *builder)
{
    return (struct bytes){.data = builder->data + BATCH_HEADER_BYTES,
                          .count = builder->used - BATCH_HEADER_BYTES};
}

size_t builder_record_bytes_max(const struct record *record)
{
    return RECORD_OVERHEAD_BYTES_MAX + record->key.count + record->value.count +
           headers_bytes(record);
}

static struct batch_header header_compose(const struct builder *builder,
                                          const struct batch_identity *identity,
                                          enum batch_codec codec)
{
    ASSERT((builder->attributes & BATCH_ATTRIBUTE_CODEC_MASK) == 0);

    uint16_t attributes = builder->attributes | (uint16_t)codec;
    if (identity->is_transactional) {
        attributes |= BATCH_ATTRIBUTE_TRANSACTIONAL;
    }
    return (struct batch_header){
        .base_offset = identity->base_offset,
        .epoch = identity->epoch,
        .attributes = attributes,
        .last_offset_delta = MAX(builder->last_offset_delta, builder->original_offset_delta),
        .base_timestamp = builder->base_timestamp,
        .max_timestamp = builder->max_timestamp,
        .producer_id = identity->producer_id,
        .producer_epoch = identity->producer_epoch,
        .base_sequence = identity->base_sequence,
        .record_count = builder->record_count,
    };
}

struct bytes_mut builder_seal(struct builder *builder, const struct batch_identity *identity)
{
    struct batch_header header = header_compose(builder, identity, BATCH_CODEC_NONE);
    struct bytes_mut batch = {.data = builder->data, .count = builder->used};
    batch_seal(batch, &header);
    return batch;
}

void builder_seal_compressed(const struct builder *builder,
                             const struct batch_identity *identity,
                             enum batch_codec codec,
                             struct bytes_mut compressed)
{
    ASSERT(codec != BATCH_CODEC_NONE);
    ASSERT(codec <= BATCH_CODEC_ZSTD);
    /* REC-1: control batches are never compressed. */
    ASSERT(!(builder->attributes & BATCH_ATTRIBUTE_CONTROL));
    ASSERT(compressed.data != builder->data);
    ASSERT(compressed.count > BATCH_HEADER_BYTES);

    struct batch_header header = header_compose(builder, identity, codec);
    batch_seal(compressed, &header);
}
