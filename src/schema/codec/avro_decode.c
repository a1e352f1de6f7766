/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decodes Avro's binary encoding. Every value is an event, so a sink that limits its output also
 * bounds the time.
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
    uint64_t count; /* The fields so far. */
    uint64_t left;  /* The items that remain in the current block. */
};

struct avro_decoder {
    struct bytes rest;
    struct sink *sink;
    struct pyr_error *error;
    uint32_t depth;
    struct avro_level levels[CODEC_DEPTH_MAX];
};

/* -- Scalars -- */

static enum pyr_err refuse_data(const struct avro_decoder *decoder, const char *problem)
{
    err_fill(decoder->error, PYR_ERR_INVALID, "%s", problem);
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
        err_fill(decoder->error, PYR_ERR_INVALID, "the %s has no index %" PRId64,
                 layout_kinds[type->kind].name, index);
        return PYR_ERR_INVALID;
    }
    *ret_member = &type->members[index];
    return PYR_OK;
}

static enum pyr_err put_avro_event(struct avro_decoder *decoder, const struct event *event)
{
    return decoder->sink->put(decoder->sink, event, decoder->error);
}

static enum pyr_err decode_avro_integer(struct avro_decoder *decoder, struct event *event)
{
    TRY(take_long(decoder, &event->integer));
    if (event->type->kind == KIND_INT && event->integer != (int32_t)event->integer) {
        return refuse_data(decoder, "an int has more than 32 bits");
    }
    if (event->kind == EVENT_TIME) {
        event->instant = logical_instant_of(event->type, event->integer);
    }
    return put_avro_event(decoder, event);
}

static enum pyr_err put_avro_duration(struct avro_decoder *decoder, const struct event *event)
{
    TRY(put_avro_event(decoder, event));
    for (size_t index = 0; index < COUNT_OF(event_duration_fields); index++) {
        const struct event field = {.kind = EVENT_INTEGER,
                                    .name = bytes_of_text(event_duration_fields[index]),
                                    .integer =
                                        get_le32(event->bytes.data + (index * sizeof(uint32_t)))};
        TRY(put_avro_event(decoder, &field));
    }
    return sink_put_end(decoder->sink, EVENT_RECORD_END, decoder->error);
}

static enum pyr_err put_avro_uuid(struct avro_decoder *decoder, struct event event)
{
    char uuid[40];
    struct strbuf text = strbuf_of(uuid, sizeof uuid);

    logical_put_uuid(&text, event.bytes.data);
    event.bytes = bytes_of_text(uuid);
    return put_avro_event(decoder, &event);
}

static enum pyr_err decode_avro_bytes(struct avro_decoder *decoder, struct event *event)
{
    const struct layout_type *type = event->type;

    TRY(type->kind == KIND_FIXED ? take_fixed(decoder, type->bytes, &event->bytes)
                                 : take_bytes(decoder, &event->bytes));
    if (event->kind == EVENT_RECORD) {
        return put_avro_duration(decoder, event);
    }
    if (event->kind == EVENT_STRING && type->kind == KIND_FIXED) {
        return put_avro_uuid(decoder, *event);
    }
    if (event->kind == EVENT_DECIMAL && event->bytes.count > DECIMAL_BYTES_MAX) {
        return refuse_data(decoder, "a decimal has too many digits");
    }
    event->integer = type->scale;
    return put_avro_event(decoder, event);
}

/* -- Structure -- */

/* Decode a scalar, or begin a level. @name is that of the value's field, or null. */
static enum pyr_err begin_avro_value(struct avro_decoder *decoder,
                                     const struct layout_type *type,
                                     struct bytes name)
{
    const struct layout_member *member = nullptr;
    struct event event = {.name = name};
    struct bytes value = {0};

    if (type->kind == KIND_UNION) {
        TRY(take_choice(decoder, type, &member));
        event.union_type = type;
        type = member->type;
    }
    event.kind = event_kind_of(type);
    event.type = type;
    switch ((uint32_t)type->kind) {
    case KIND_NULL:
        break;
    case KIND_BOOLEAN:
        TRY(take_fixed(decoder, 1, &value));
        if (value.data[0] > 1) {
            return refuse_data(decoder, "a boolean is neither 0 nor 1");
        }
        event.integer = value.data[0];
        break;
    case KIND_INT:
    case KIND_LONG:
        return decode_avro_integer(decoder, &event);
    case KIND_FLOAT:
    case KIND_DOUBLE:
        TRY(take_fixed(decoder, type->kind == KIND_FLOAT ? 4 : 8, &value));
        event.real = event_real_of(type->kind,
                                   value.count == 4 ? get_le32(value.data) : get_le64(value.data));
        break;
    case KIND_BYTES:
    case KIND_STRING:
    case KIND_FIXED:
        return decode_avro_bytes(decoder, &event);
    case KIND_ENUM:
        TRY(take_choice(decoder, type, &member));
        event.bytes = member->name;
        break;
    default:
        ASSERT(type->kind == KIND_RECORD || type->kind == KIND_ARRAY || type->kind == KIND_MAP);
        TRY(codec_check_depth(decoder->depth, decoder->error));
        decoder->levels[decoder->depth++] = (struct avro_level){.type = type};
    }
    return put_avro_event(decoder, &event);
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

    if (type->kind == KIND_RECORD) {
        if (level->count == type->member_count) {
            decoder->depth--;
            return sink_put_end(decoder->sink, EVENT_RECORD_END, decoder->error);
        }
        const struct layout_member *field = &type->members[level->count++];
        return begin_avro_value(decoder, field->type, field->name);
    }
    if (level->left == 0) {
        TRY(take_block(decoder, level));
    }
    if (level->left == 0) {
        decoder->depth--;
        return sink_put_end(decoder->sink, type->kind == KIND_MAP ? EVENT_MAP_END : EVENT_LIST_END,
                            decoder->error);
    }
    level->left--;
    if (type->kind == KIND_MAP) {
        struct event key = {.kind = EVENT_STRING, .is_key = true};
        TRY(take_bytes(decoder, &key.bytes));
        TRY(put_avro_event(decoder, &key));
    }
    return begin_avro_value(decoder, type->item, (struct bytes){0});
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
                         struct sink *sink,
                         struct pyr_error *reterr)
{
    struct avro_decoder decoder; /* Zeroing the levels would take longer than a small record. */

    decoder.rest = data;
    decoder.sink = sink;
    decoder.error = reterr;
    decoder.depth = 0;
    enum pyr_err err = begin_avro_value(&decoder, type, (struct bytes){0});
    while (err == PYR_OK && decoder.depth > 0) {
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
