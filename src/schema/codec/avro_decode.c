/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Avro's binary encoding to JSON. Every value consumes input or writes output, so the limit of the
 * output also bounds the time.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/varint.h"
#include "schema/codec/codec.h"
#include "schema/codec/logical.h"

/* A record, array or map that has not ended. */
struct avro_level {
    const struct layout_type *type;
    uint64_t count; /* The fields or items so far. */
    uint64_t left;  /* The items that remain in the current block. */
};

struct avro_decoder {
    struct bytes rest;
    struct outbuf *out;
    struct pyr_error *error;
    uint32_t depth;
    struct avro_level levels[CODEC_DEPTH_MAX];
};

/* -- Scalars -- */

static enum pyr_err refuse_data(const struct avro_decoder *decoder, const char *problem)
{
    (void)err_set(decoder->error, PYR_ERR_INVALID, "%s", problem);
    return PYR_ERR_INVALID;
}

static enum pyr_err take_long(struct avro_decoder *decoder, int64_t *ret_value)
{
    size_t count = varint_get64(decoder->rest, ret_value);

    if (count == 0) {
        return refuse_data(decoder, "the data ends early, or has a malformed number");
    }
    decoder->rest = bytes_after(decoder->rest, count);
    return PYR_OK;
}

static enum pyr_err take_fixed(struct avro_decoder *decoder,
                               uint64_t count,
                               struct bytes *ret_value)
{
    if (count > decoder->rest.count) {
        return refuse_data(decoder, "the data ends early");
    }
    *ret_value = (struct bytes){decoder->rest.data, count};
    decoder->rest = bytes_after(decoder->rest, count);
    return PYR_OK;
}

static enum pyr_err take_bytes(struct avro_decoder *decoder, struct bytes *ret_value)
{
    int64_t count = 0;

    TRY(take_long(decoder, &count));
    return take_fixed(decoder, (uint64_t)count, ret_value);
}

/* Read which symbol or branch of @type follows. */
static enum pyr_err take_choice(struct avro_decoder *decoder,
                                const struct layout_type *type,
                                const struct layout_member **ret_member)
{
    int64_t index = 0;

    TRY(take_long(decoder, &index));
    if (index < 0 || index >= type->member_count) {
        (void)err_set(decoder->error, PYR_ERR_INVALID, "the %s has no index %" PRId64,
                      layout_kinds[type->kind].name, index);
        return PYR_ERR_INVALID;
    }
    *ret_member = &type->members[index];
    return PYR_OK;
}

/* Return false if @value is no time that can be shown. */
static bool put_avro_time(struct outbuf *out, const struct layout_type *type, int64_t value)
{
    ASSERT(type->scale <= SECOND_DIGITS_MAX); /* REG-4 */

    int64_t per_second = logical_power_of_ten(type->scale);
    int64_t fraction = ((value % per_second) + per_second) % per_second;
    struct instant instant = {
        (value / per_second) - (value % per_second < 0),
        (uint32_t)(fraction * logical_power_of_ten(SECOND_DIGITS_MAX - type->scale))};

    if (type->logical == LOGICAL_DATE && __builtin_mul_overflow(value, 86400, &instant.seconds)) {
        return false;
    }
    return logical_put_time(out, type->logical, instant, type->scale);
}

static enum pyr_err decode_avro_integer(struct avro_decoder *decoder,
                                        const struct layout_type *type)
{
    int64_t value = 0;

    TRY(take_long(decoder, &value));
    if (type->kind == KIND_INT && value != (int32_t)value) {
        return refuse_data(decoder, "an int has more than 32 bits");
    }
    if (!logical_is_time(type->logical) || !put_avro_time(decoder->out, type, value)) {
        outbuf_put_int(decoder->out, value);
    }
    return PYR_OK;
}

static enum pyr_err decode_avro_bytes(struct avro_decoder *decoder, const struct layout_type *type)
{
    struct outbuf *out = decoder->out;
    struct bytes value = {0};
    char uuid[40];

    TRY(type->kind == KIND_FIXED ? take_fixed(decoder, type->bytes, &value)
                                 : take_bytes(decoder, &value));
    if (type->kind == KIND_STRING) {
        outbuf_put_string(out, value);
    } else if (type->logical == LOGICAL_UUID && value.count == UUID_BYTES) {
        struct strbuf text = strbuf_of(uuid, sizeof uuid);
        logical_put_uuid(&text, value.data);
        outbuf_put_string(out, bytes_of_text(uuid));
    } else if (type->logical == LOGICAL_DURATION && value.count == 12) {
        outbuf_format(out, "{\"months\":%u,\"days\":%u,\"milliseconds\":%u}", get_le32(value.data),
                      get_le32(value.data + 4), get_le32(value.data + 8));
    } else if (type->logical != LOGICAL_DECIMAL) {
        outbuf_put_base64(out, value);
    } else if (!logical_put_decimal(out, value, (int32_t)type->scale)) {
        return refuse_data(decoder, "a decimal has too many digits");
    }
    return PYR_OK;
}

/* -- Structure -- */

/* Decode a scalar, or begin a level. */
static enum pyr_err begin_avro_value(struct avro_decoder *decoder, const struct layout_type *type)
{
    const struct layout_member *member = NULL;
    struct bytes value = {0};

    if (type->kind == KIND_UNION) {
        TRY(take_choice(decoder, type, &member));
        type = member->type;
    }
    switch ((uint32_t)type->kind) {
    case KIND_NULL:
        outbuf_put_text(decoder->out, "null");
        return PYR_OK;
    case KIND_BOOLEAN:
        TRY(take_fixed(decoder, 1, &value));
        outbuf_put_text(decoder->out, value.data[0] ? "true" : "false");
        return value.data[0] <= 1 ? PYR_OK : refuse_data(decoder, "a boolean is neither 0 nor 1");
    case KIND_INT:
    case KIND_LONG:
        return decode_avro_integer(decoder, type);
    case KIND_FLOAT:
    case KIND_DOUBLE:
        TRY(take_fixed(decoder, type->kind == KIND_FLOAT ? 4 : 8, &value));
        codec_put_real(decoder->out, type->kind,
                       value.count == 4 ? get_le32(value.data) : get_le64(value.data));
        return PYR_OK;
    case KIND_BYTES:
    case KIND_STRING:
    case KIND_FIXED:
        return decode_avro_bytes(decoder, type);
    case KIND_ENUM:
        TRY(take_choice(decoder, type, &member));
        outbuf_put_string(decoder->out, member->name);
        return PYR_OK;
    default:
        ASSERT(type->kind == KIND_RECORD || type->kind == KIND_ARRAY || type->kind == KIND_MAP);
        TRY(codec_check_depth(decoder->depth, decoder->error));
        decoder->levels[decoder->depth++] = (struct avro_level){.type = type};
        outbuf_put_byte(decoder->out, type->kind == KIND_ARRAY ? '[' : '{');
        return PYR_OK;
    }
}

/* Read the number of items in the next block, which is 0 after the last one. */
static enum pyr_err take_block(struct avro_decoder *decoder, struct avro_level *level)
{
    int64_t count = 0;
    int64_t bytes = 0;

    TRY(take_long(decoder, &count));
    level->left = count < 0 ? 0 - (uint64_t)count : (uint64_t)count;
    return count < 0 ? take_long(decoder, &bytes) : PYR_OK;
}

/* Begin the next field or item of the innermost level, or end that level. */
static enum pyr_err advance_avro_level(struct avro_decoder *decoder)
{
    ASSERT(decoder->depth > 0 && decoder->depth <= CODEC_DEPTH_MAX);

    struct avro_level *level = &decoder->levels[decoder->depth - 1];
    const struct layout_type *type = level->type;
    struct outbuf *out = decoder->out;
    struct bytes key = {0};

    if (type->kind != KIND_RECORD && level->left == 0) {
        TRY(take_block(decoder, level));
    }
    if (type->kind == KIND_RECORD ? level->count == type->member_count : level->left == 0) {
        outbuf_put_byte(out, type->kind == KIND_ARRAY ? ']' : '}');
        decoder->depth--;
        return PYR_OK;
    }
    if (level->count++ > 0) {
        outbuf_put_byte(out, ',');
    }
    if (type->kind == KIND_RECORD) {
        const struct layout_member *field = &type->members[level->count - 1];
        outbuf_put_byte(out, '"');
        outbuf_put(out, field->name);
        outbuf_put_text(out, "\":");
        return begin_avro_value(decoder, field->type);
    }
    level->left--;
    if (type->kind == KIND_MAP) {
        TRY(take_bytes(decoder, &key));
        outbuf_put_string(out, key);
        outbuf_put_byte(out, ':');
    }
    return begin_avro_value(decoder, type->item);
}

/* Name the innermost field in the error. */
static void blame_avro_field(const struct avro_decoder *decoder)
{
    for (uint32_t depth = decoder->depth; depth > 0; depth--) {
        const struct avro_level *level = &decoder->levels[depth - 1];
        if (level->type->kind == KIND_RECORD && level->count > 0) {
            err_wrap(decoder->error, "field '%.*s'",
                     TEXT_ARGS(level->type->members[level->count - 1].name));
            return;
        }
    }
}

enum pyr_err avro_decode(const struct layout_type *type,
                         struct bytes data,
                         struct outbuf *out,
                         struct pyr_error *reterr)
{
    struct avro_decoder decoder; /* Zeroing the levels would take longer than a small record. */

    decoder.rest = data;
    decoder.out = out;
    decoder.error = reterr;
    decoder.depth = 0;
    enum pyr_err err = begin_avro_value(&decoder, type);
    while (err == PYR_OK && decoder.depth > 0 && !out->has_failed) {
        err = advance_avro_level(&decoder);
    }
    if (err != PYR_OK) {
        blame_avro_field(&decoder);
    } else if (decoder.rest.count > 0) {
        return err_set(reterr, PYR_ERR_INVALID, "the value is followed by %s",
                       plural(decoder.rest.count, "byte").text);
    }
    return err;
}
