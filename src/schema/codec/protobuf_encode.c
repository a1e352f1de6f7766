/* SPDX-License-Identifier: Apache-2.0 */
/*
 * JSON to Protobuf's binary encoding. It also accepts the spellings of Protobuf's own JSON mapping:
 * names in lower camel case, and integers in strings.
 */
#include "base/varint.h"
#include "schema/codec/codec.h"
#include "schema/codec/logical.h"

/* A message that has not ended. */
struct protobuf_output_level {
    const struct layout_type *type;
    const struct json_node *value; /* For a map entry, the member of the map. */
    const struct json_node *item;  /* The next item of the repeated field that has begun last. */
    uint32_t field;                /* The number of fields that have begun. */
    size_t start;                  /* Where the message starts in the output. */
};

struct protobuf_encoder {
    struct outbuf *out;
    struct pyr_error *error;
    struct codec_steps *steps;
    uint32_t depth;
    struct protobuf_output_level levels[CODEC_DEPTH_MAX];
};

/* -- The wire format -- */

static void insert_unsigned(struct outbuf *out, size_t position, uint64_t value)
{
    uint8_t data[VARINT64_BYTES_MAX];
    size_t count = 0;

    for (; value >= 0x80; value >>= 7) {
        data[count++] = (uint8_t)(value | 0x80);
    }
    data[count++] = (uint8_t)value;
    outbuf_insert(out, position, (struct bytes){data, count});
}

static void put_unsigned(struct outbuf *out, uint64_t value)
{
    insert_unsigned(out, out->count, value);
}

static void put_tag(struct outbuf *out, int32_t number, enum protobuf_wire wire)
{
    put_unsigned(out, (uint64_t)number << 3 | wire);
}

/* Put the length of everything from @start on before it. */
static void insert_length(struct outbuf *out, size_t start)
{
    insert_unsigned(out, start, out->count - start);
}

static void put_number_field(struct outbuf *out, int32_t number, int64_t value)
{
    if (value != 0) {
        put_tag(out, number, PROTOBUF_VARINT);
        put_unsigned(out, (uint64_t)value);
    }
}

/* -- Scalars -- */

static enum pyr_err encode_protobuf_integer(struct protobuf_encoder *encoder,
                                            const struct layout_type *type,
                                            const struct json_node *value)
{
    const struct layout_kind_info *info = &layout_kinds[type->kind];
    uint64_t bits = 0;

    if (type->kind == KIND_ENUM && value->kind == JSON_STRING) {
        const struct layout_member *symbol = layout_find_member(type, value->text);
        if (!symbol) {
            return json_refuse(encoder->error, value, "expected a value of the enum %.*s",
                               TEXT_ARGS(type->name));
        }
        bits = (uint64_t)(int64_t)symbol->number;
    } else {
        TRY(codec_integer(type->kind, value, &bits, encoder->error));
    }
    if (info->is_zigzag) {
        outbuf_put_varint(encoder->out, (int64_t)bits);
    } else if (info->wire == PROTOBUF_VARINT) {
        put_unsigned(encoder->out, bits);
    } else {
        outbuf_put_fixed(encoder->out, bits, info->bits / 8);
    }
    return PYR_OK;
}

/* Append a scalar without its tag. */
static enum pyr_err encode_protobuf_scalar(struct protobuf_encoder *encoder,
                                           const struct layout_type *type,
                                           const struct json_node *value)
{
    struct outbuf *out = encoder->out;
    size_t start = out->count;

    TRY(codec_step(encoder->steps, 1 + type->member_count, encoder->error));
    if (layout_kinds[type->kind].bits > 0) {
        return encode_protobuf_integer(encoder, type, value);
    }
    if (type->kind == KIND_FLOAT || type->kind == KIND_DOUBLE) {
        return codec_encode_real(out, type->kind, value, encoder->error);
    }
    if (type->kind == KIND_BOOLEAN) { /* The key of a map is a string. */
        bool is_true = bytes_equal(value->text, bytes_of_text("true"));
        outbuf_put_byte(out, is_true);
        return is_true || bytes_equal(value->text, bytes_of_text("false"))
                   ? PYR_OK
                   : json_refuse(encoder->error, value, "expected true or false");
    }
    if (type->kind == KIND_GROUP) {
        return json_refuse(encoder->error, value, "groups are not supported");
    }
    if (value->kind != JSON_STRING ||
        (type->kind == KIND_BYTES && !outbuf_decode_base64(out, value->text))) {
        return json_refuse(encoder->error, value, "expected a string%s",
                           type->kind == KIND_BYTES ? " in base64" : "");
    }
    if (type->kind == KIND_STRING) {
        outbuf_put(out, value->text);
    }
    insert_length(out, start);
    return PYR_OK;
}

/* Append a scalar with its tag, unless it @is_implicit and has the default value. */
static enum pyr_err encode_scalar_field(struct protobuf_encoder *encoder,
                                        const struct layout_member *field,
                                        const struct json_node *value,
                                        bool is_implicit)
{
    struct outbuf *out = encoder->out;
    size_t start = out->count;

    put_tag(out, field->number, layout_kinds[field->type->kind].wire);
    size_t at = out->count;
    TRY(encode_protobuf_scalar(encoder, field->type, value));
    while (is_implicit && at < out->count && out->data[at] == 0) {
        at++;
    }
    out->count = at == out->count ? start : out->count;
    return PYR_OK;
}

/* -- Well-known types -- */

static enum pyr_err encode_duration(struct protobuf_encoder *encoder, const struct json_node *value)
{
    struct bytes text = value->text;
    struct decimal decimal;
    bool has_unit = text.count > 0 && text.data[--text.count] == 's';

    if (!has_unit || !logical_parse_decimal(text, SECOND_DIGITS_MAX, 21, &decimal)) {
        return json_refuse(encoder->error, value, "expected a duration such as \"1.5s\"");
    }
    __extension__ __int128 ns = decimal.data[0] >= 0x80 ? -1 : 0;
    for (size_t at = 0; at < decimal.count; at++) {
        ns = (256 * ns) + decimal.data[at];
    }
    put_number_field(encoder->out, 1, (int64_t)(ns / 1000000000));
    put_number_field(encoder->out, 2, (int64_t)(ns % 1000000000));
    return PYR_OK;
}

/* Append the fields of a message that JSON shows as a scalar. */
static enum pyr_err encode_well_known(struct protobuf_encoder *encoder,
                                      const struct layout_type *type,
                                      const struct json_node *value)
{
    struct outbuf *out = encoder->out;
    struct instant instant;
    struct decimal decimal;

    switch ((uint32_t)type->logical) {
    case LOGICAL_WRAPPER:
        return encode_scalar_field(encoder, &type->members[0], value, true);
    case LOGICAL_DURATION:
        return encode_duration(encoder, value);
    case LOGICAL_TIMESTAMP:
        if (!logical_parse_time(value->text, LOGICAL_TIMESTAMP, &instant)) {
            return json_refuse(encoder->error, value,
                               "expected a time such as \"2027-01-31T23:59:00Z\"");
        }
        put_number_field(out, 1, instant.seconds);
        put_number_field(out, 2, instant.nanoseconds);
        return PYR_OK;
    case LOGICAL_DECIMAL:
        if (!logical_parse_decimal(value->text, -1, DECIMAL_DIGITS_MAX, &decimal)) {
            return json_refuse(encoder->error, value, "expected a decimal number");
        }
        put_tag(out, 1, PROTOBUF_BYTES);
        put_unsigned(out, decimal.count);
        outbuf_put(out, (struct bytes){decimal.data, decimal.count});
        put_number_field(out, 3, decimal.scale);
        return PYR_OK;
    default:
        return json_refuse(encoder->error, value, "expected an object");
    }
}

/* -- Structure -- */

static bool is_named(const struct layout_member *field, struct bytes name)
{
    return bytes_equal(field->name, name) ||
           (name.count > 0 && bytes_equal(field->json_name, name));
}

/* Return the value of @field in @object, or NULL if it is missing or null. */
static const struct json_node *value_of(const struct json_node *object,
                                        const struct layout_member *field)
{
    const struct json_node *value = nullptr;

    JSON_FOREACH (member, object) {
        value = is_named(field, member->name) ? member : value;
    }
    return json_is(value, JSON_NULL) ? nullptr : value;
}

static enum pyr_err check_names(struct protobuf_encoder *encoder,
                                const struct layout_type *type,
                                const struct json_node *object)
{
    TRY(codec_step(encoder->steps, (uint64_t)type->member_count * (1 + (object->count / 8)),
                   encoder->error));
    JSON_FOREACH (member, object) {
        uint32_t index = 0;
        while (index < type->member_count && !is_named(&type->members[index], member->name)) {
            index++;
        }
        if (index == type->member_count) {
            return json_refuse(encoder->error, member, "the message %.*s has no such field",
                               TEXT_ARGS(type->name));
        }
    }
    return PYR_OK;
}

/* Check that no field before @field in its oneof has a value. */
static enum pyr_err check_oneof(struct protobuf_encoder *encoder,
                                const struct protobuf_output_level *level,
                                const struct layout_member *field)
{
    for (const struct layout_member *other = level->type->members; other < field; other++) {
        bool is_rival = bytes_equal(other->oneof, field->oneof);
        TRY(codec_step(encoder->steps, 1 + (is_rival ? level->value->count : 0), encoder->error));
        if (is_rival && value_of(level->value, other)) {
            return json_refuse(encoder->error, level->value,
                               "only one of '%.*s' and '%.*s' may be set", TEXT_ARGS(other->name),
                               TEXT_ARGS(field->name));
        }
    }
    return PYR_OK;
}

static void end_message(struct protobuf_encoder *encoder)
{
    if (--encoder->depth > 0) {
        insert_length(encoder->out, encoder->levels[encoder->depth].start);
    }
}

static enum pyr_err begin_message(struct protobuf_encoder *encoder,
                                  const struct layout_type *type,
                                  const struct json_node *value)
{
    TRY(codec_check_depth(encoder->depth, encoder->error));
    struct protobuf_output_level *level = &encoder->levels[encoder->depth++];

    *level =
        (struct protobuf_output_level){.type = type, .value = value, .start = encoder->out->count};
    if (type->logical == LOGICAL_MAP_ENTRY) {
        struct json_node key = *value;
        key.kind = JSON_STRING;
        key.text = value->name;
        level->field = 1;
        return encode_scalar_field(encoder, &type->members[0], &key, false);
    }
    if (value->kind == JSON_OBJECT) {
        return check_names(encoder, type, value);
    }
    level->field = type->member_count;
    return encode_well_known(encoder, type, value);
}

static enum pyr_err begin_field(struct protobuf_encoder *encoder,
                                const struct layout_member *field,
                                const struct json_node *value,
                                bool is_implicit)
{
    if (field->type->kind != KIND_MESSAGE) {
        return encode_scalar_field(encoder, field, value, is_implicit);
    }
    put_tag(encoder->out, field->number, PROTOBUF_BYTES);
    return begin_message(encoder, field->type, value);
}

static enum pyr_err begin_repeated(struct protobuf_encoder *encoder,
                                   struct protobuf_output_level *level,
                                   const struct layout_member *field,
                                   const struct json_node *list)
{
    bool is_map = field->type->logical == LOGICAL_MAP_ENTRY;

    if (list->kind != (is_map ? JSON_OBJECT : JSON_ARRAY)) {
        return json_refuse(encoder->error, list, "expected an %s", is_map ? "object" : "array");
    }
    if (!field->is_packed || layout_kinds[field->type->kind].wire == PROTOBUF_BYTES ||
        !list->child) {
        level->item = list->child;
        return PYR_OK;
    }
    put_tag(encoder->out, field->number, PROTOBUF_BYTES);
    size_t start = encoder->out->count;
    JSON_FOREACH (item, list) {
        TRY(encode_protobuf_scalar(encoder, field->type, item));
    }
    insert_length(encoder->out, start);
    return PYR_OK;
}

/* Begin the next field or item of the innermost level, or end that level. */
static enum pyr_err advance_protobuf_output(struct protobuf_encoder *encoder)
{
    struct protobuf_output_level *level = &encoder->levels[encoder->depth - 1];
    const struct json_node *value = level->item;

    if (value) {
        level->item = value->next;
        return begin_field(encoder, &level->type->members[level->field - 1], value, false);
    }
    if (level->field == level->type->member_count) {
        end_message(encoder);
        return PYR_OK;
    }
    const struct layout_member *field = &level->type->members[level->field++];
    if (level->type->logical == LOGICAL_MAP_ENTRY) {
        return begin_field(encoder, field, level->value, false);
    }
    value = value_of(level->value, field);
    if (!value) {
        return field->label != LABEL_REQUIRED
                   ? PYR_OK
                   : json_refuse(encoder->error, level->value,
                                 "the required field '%.*s' is missing", TEXT_ARGS(field->name));
    }
    if (field->oneof.count > 0) {
        TRY(check_oneof(encoder, level, field));
    }
    if (field->label == LABEL_REPEATED) {
        return begin_repeated(encoder, level, field, value);
    }
    return begin_field(encoder, field, value,
                       field->label == LABEL_NONE && field->oneof.count == 0);
}

enum pyr_err protobuf_encode(const struct layout_type *type,
                             const struct json_node *value,
                             struct codec_steps *steps,
                             struct outbuf *out,
                             struct pyr_error *reterr)
{
    struct protobuf_encoder encoder = {.out = out, .error = reterr, .steps = steps};

    TRY(begin_message(&encoder, type, value));
    while (encoder.depth > 0 && !out->has_failed) {
        TRY(advance_protobuf_output(&encoder));
    }
    return PYR_OK;
}
