/* SPDX-License-Identifier: Apache-2.0 */
/*
 * JSON to Avro's binary encoding.
 *
 * A union takes its first branch that fits the value, in the order of branch_rank. For a record,
 * only the names of its fields decide that. Avro's own JSON encoding, {"BRANCH": VALUE}, is
 * accepted too.
 */
#include <stdckdint.h>

#include "base/varint.h"
#include "schema/codec/codec.h"
#include "schema/codec/logical.h"

/* A record, array or map that has not ended. */
struct avro_output_level {
    const struct layout_type *type;
    const struct json_node *value;
    const struct json_node *item; /* The next one of an array or a map. */
    uint32_t field;               /* The next one of a record. */
};

struct avro_encoder {
    struct outbuf *out;
    struct codec_steps *steps;
    bool is_default; /* The value is in a schema, where bytes are characters and not base64. */
    uint32_t depth;
    struct avro_output_level levels[CODEC_DEPTH_MAX];
};

/* -- Scalars -- */

static enum pyr_err encode_avro_time(struct outbuf *out,
                                     const struct layout_type *type,
                                     const struct json_node *value,
                                     struct pyr_error *reterr)
{
    static const char *const examples[LOGICAL_COUNT] = {
        [LOGICAL_DATE] = "2027-01-31",
        [LOGICAL_TIME] = "23:59:00.000",
        [LOGICAL_TIMESTAMP] = "2027-01-31T23:59:00.000Z",
        [LOGICAL_LOCAL_TIMESTAMP] = "2027-01-31T23:59:00.000"};
    uint32_t unit = (uint32_t)logical_power_of_ten(SECOND_DIGITS_MAX - type->scale);
    int64_t per_second = logical_power_of_ten(type->scale);
    struct instant instant;
    int64_t count = 0;

    bool is_valid =
        logical_parse_time(value->text, type->logical, &instant) && instant.nanoseconds % unit == 0;
    bool is_early =
        instant.seconds < 0; /* Count from the next second, or the first would overflow. */
    if (!is_valid || ckd_mul(&count, instant.seconds + is_early, per_second) ||
        ckd_add(&count, count, (instant.nanoseconds / unit) - (is_early * per_second))) {
        return json_refuse(reterr, value,
                           "expected a time such as \"%s\", with at most %u decimals",
                           examples[type->logical], type->scale);
    }
    outbuf_put_varint(out, type->logical == LOGICAL_DATE ? instant.seconds / 86400 : count);
    return PYR_OK;
}

static enum pyr_err encode_avro_integer(struct outbuf *out,
                                        const struct layout_type *type,
                                        const struct json_node *value,
                                        struct pyr_error *reterr)
{
    uint64_t bits = 0;

    if (logical_is_time(type->logical) && value->kind == JSON_STRING) {
        return encode_avro_time(out, type, value, reterr);
    }
    if (value->kind != JSON_NUMBER) {
        return json_refuse(reterr, value, "expected an integer");
    }
    TRY(codec_integer(type->kind, value, &bits, reterr));
    outbuf_put_varint(out, (int64_t)bits);
    return PYR_OK;
}

static enum pyr_err encode_avro_decimal(struct outbuf *out,
                                        const struct layout_type *type,
                                        const struct json_node *value,
                                        struct pyr_error *reterr)
{
    struct decimal decimal;

    if (!logical_parse_decimal(value->text, (int32_t)type->scale, type->precision, &decimal)) {
        return json_refuse(reterr, value,
                           "expected a number with at most %u digits, %u of them decimals",
                           type->precision, type->scale);
    }
    for (size_t count = decimal.count;
         type->kind == KIND_FIXED && count < type->bytes && !out->has_failed; count++) {
        outbuf_put_byte(out, decimal.data[0] >= 0x80 ? 0xff : 0);
    }
    outbuf_put(out, (struct bytes){decimal.data, decimal.count});
    return PYR_OK;
}

static enum pyr_err encode_avro_duration(struct outbuf *out,
                                         const struct json_node *value,
                                         struct pyr_error *reterr)
{
    static const char *const parts[] = {"months", "days", "milliseconds"};

    for (size_t index = 0; index < COUNT_OF(parts); index++) {
        int64_t count = json_get_int(value, parts[index], -1);
        if (count < 0 || count > UINT32_MAX || value->count != COUNT_OF(parts)) {
            return json_refuse(reterr, value,
                               "expected an object with months, days and milliseconds");
        }
        outbuf_put_fixed(out, (uint64_t)count, sizeof(uint32_t));
    }
    return PYR_OK;
}

/* Append the characters U+0000 to U+00FF of the valid UTF-8 @text as bytes. */
static bool put_latin1(struct outbuf *out, struct bytes text)
{
    for (size_t at = 0; at < text.count; at++) {
        uint8_t byte = text.data[at];
        if (byte > 0xc3) {
            return false;
        }
        outbuf_put_byte(out, byte < 0x80 ? byte : (uint8_t)(byte << 6 | (text.data[++at] & 0x3f)));
    }
    return true;
}

/* Append the contents of a bytes or a fixed. */
static enum pyr_err encode_avro_contents(const struct avro_encoder *encoder,
                                         const struct layout_type *type,
                                         const struct json_node *value,
                                         struct pyr_error *reterr)
{
    struct outbuf *out = encoder->out;
    uint8_t uuid[UUID_BYTES];

    if (encoder->is_default) {
        return value->kind == JSON_STRING && put_latin1(out, value->text) ? PYR_OK
                                                                          : PYR_ERR_INVALID;
    }
    if (type->logical == LOGICAL_DECIMAL) {
        return encode_avro_decimal(out, type, value, reterr);
    }
    if (type->logical == LOGICAL_DURATION) {
        return encode_avro_duration(out, value, reterr);
    }
    if (type->logical == LOGICAL_UUID) {
        bool is_valid = logical_parse_uuid(json_text(value), uuid);
        outbuf_put(out, (struct bytes){uuid, sizeof uuid});
        return is_valid ? PYR_OK : json_refuse(reterr, value, "expected a UUID");
    }
    return value->kind == JSON_STRING && outbuf_decode_base64(out, value->text)
               ? PYR_OK
               : json_refuse(reterr, value, "expected a string in base64");
}

static enum pyr_err encode_avro_bytes(const struct avro_encoder *encoder,
                                      const struct layout_type *type,
                                      const struct json_node *value,
                                      struct pyr_error *reterr)
{
    struct outbuf *out = encoder->out;
    size_t start = out->count;
    uint8_t prefix[VARINT64_BYTES_MAX];

    TRY(encode_avro_contents(encoder, type, value, reterr));
    size_t count = out->count - start;
    if (type->kind == KIND_BYTES) {
        outbuf_insert(out, start, (struct bytes){prefix, varint_put(prefix, (int64_t)count)});
    } else if (count != type->bytes) {
        return json_refuse(reterr, value, "expected %u bytes, found %zu", type->bytes, count);
    }
    return PYR_OK;
}

static void put_avro_string(struct outbuf *out, struct bytes text)
{
    outbuf_put_varint(out, (int64_t)text.count);
    outbuf_put(out, text);
}

static enum pyr_err encode_avro_scalar(struct avro_encoder *encoder,
                                       const struct layout_type *type,
                                       const struct json_node *value,
                                       struct pyr_error *reterr)
{
    struct outbuf *out = encoder->out;
    const struct layout_member *symbol = nullptr;

    TRY(codec_step(encoder->steps, 1 + type->member_count + value->text.count, reterr));
    switch ((uint32_t)type->kind) {
    case KIND_NULL:
        return value->kind == JSON_NULL ? PYR_OK : json_refuse(reterr, value, "expected null");
    case KIND_BOOLEAN:
        outbuf_put_byte(out, value->kind == JSON_TRUE);
        return value->kind == JSON_TRUE || value->kind == JSON_FALSE
                   ? PYR_OK
                   : json_refuse(reterr, value, "expected true or false");
    case KIND_INT:
    case KIND_LONG:
        return encode_avro_integer(out, type, value, reterr);
    case KIND_FLOAT:
    case KIND_DOUBLE:
        return codec_encode_real(out, type->kind, value, reterr);
    case KIND_STRING:
        put_avro_string(out, value->text);
        return value->kind == JSON_STRING ? PYR_OK
                                          : json_refuse(reterr, value, "expected a string");
    case KIND_ENUM:
        symbol = value->kind == JSON_STRING ? layout_find_member(type, value->text) : nullptr;
        outbuf_put_varint(out, symbol ? symbol - type->members : 0);
        return symbol ? PYR_OK
                      : json_refuse(reterr, value, "expected a symbol of the enum %.*s",
                                    TEXT_ARGS(type->name));
    default:
        return encode_avro_bytes(encoder, type, value, reterr);
    }
}

/* -- Structure -- */

static bool is_avro_container(const struct layout_type *type)
{
    return type->kind == KIND_RECORD || type->kind == KIND_ARRAY || type->kind == KIND_MAP;
}

/* Return the default of @field in its schema's text, which only a parser has. */
static const struct json_node *written_default(const struct layout_member *field)
{
    return json_get(field->source, "default");
}

/* Check that @value has the shape of the container @type, without looking at its parts. */
static enum pyr_err check_container(struct avro_encoder *encoder,
                                    const struct layout_type *type,
                                    const struct json_node *value,
                                    struct pyr_error *reterr)
{
    if (value->kind != (type->kind == KIND_ARRAY ? JSON_ARRAY : JSON_OBJECT)) {
        return json_refuse(reterr, value, "expected an %s",
                           type->kind == KIND_ARRAY ? "array" : "object");
    }
    if (type->kind != KIND_RECORD) {
        return PYR_OK;
    }
    TRY(codec_step(encoder->steps, (uint64_t)type->member_count * (1 + (value->count / 8)),
                   reterr));
    JSON_FOREACH (member, encoder->is_default ? nullptr : value) {
        if (!layout_find_member(type, member->name)) {
            return json_refuse(reterr, member, "the record %.*s has no such field",
                               TEXT_ARGS(type->name));
        }
    }
    for (uint32_t index = 0; index < type->member_count; index++) {
        const struct layout_member *field = &type->members[index];
        if (!field->default_value.data && !written_default(field) &&
            !json_find(value, field->name)) {
            return json_refuse(reterr, value, "the field '%.*s' is missing, and has no default",
                               TEXT_ARGS(field->name));
        }
    }
    return PYR_OK;
}

enum { BRANCH_RANK_COUNT = 4 };

/* Branches that accept more, or that could round a value or change its kind, are tried later. */
static int branch_rank(const struct layout_type *type, const struct json_node *value)
{
    bool is_binary =
        (type->kind == KIND_BYTES || type->kind == KIND_FIXED) && type->logical == LOGICAL_NONE;

    if (value->kind == JSON_NUMBER ? logical_is_time(type->logical)
                                   : type->logical == LOGICAL_DECIMAL) {
        return 3;
    }
    return type->kind == KIND_FLOAT
               ? 2
               : type->kind == KIND_DOUBLE || type->kind == KIND_MAP || is_binary;
}

static bool fits_branch(struct avro_encoder *encoder,
                        const struct layout_type *type,
                        const struct json_node *value)
{
    size_t start = encoder->out->count;
    enum pyr_err err = is_avro_container(type) ? check_container(encoder, type, value, nullptr)
                                               : encode_avro_scalar(encoder, type, value, nullptr);

    encoder->out->count = start;
    return err == PYR_OK;
}

/* Return the branch of the union @type that @value names, as in {"NAME": VALUE}, or NULL. */
static const struct layout_member *find_named_branch(const struct layout_type *type,
                                                     const struct json_node *value)
{
    for (uint32_t index = 0; value->count == 1 && index < type->member_count; index++) {
        if (json_find(value, layout_type_name(type->members[index].type))) {
            return &type->members[index];
        }
    }
    return nullptr;
}

/* Return the first branch of the union @type that has @rank and fits @value, or NULL. */
static const struct layout_member *find_fitting_branch(struct avro_encoder *encoder,
                                                       const struct layout_type *type,
                                                       const struct json_node *value,
                                                       int rank)
{
    for (uint32_t index = 0; index < type->member_count && encoder->steps->left >= 0; index++) {
        const struct layout_member *branch = &type->members[index];
        if (branch_rank(branch->type, value) == rank && fits_branch(encoder, branch->type, value)) {
            return branch;
        }
    }
    return nullptr;
}

/* Return the branch of @type for *@value, and unwrap that if it names the branch. If none fits,
 * return the only one that is not null, whose error says more, or else NULL. */
static const struct layout_member *choose_branch(struct avro_encoder *encoder,
                                                 const struct layout_type *type,
                                                 const struct json_node **value)
{
    const struct layout_member *named = find_named_branch(type, *value);
    const struct layout_member *found = nullptr;
    uint32_t other_count = 0;

    /* Any object fits a map, so a key that is the name of a type counts for more. */
    int rank_count = named && named->type->name.count > 0 ? 1 : BRANCH_RANK_COUNT;
    for (int rank = 0; rank < rank_count && !found; rank++) {
        found = find_fitting_branch(encoder, type, *value, rank);
    }
    if (found || named) {
        *value = found ? *value : (*value)->child;
        return found ? found : named;
    }
    for (uint32_t index = 0; index < type->member_count; index++) {
        if (type->members[index].type->kind != KIND_NULL) {
            found = other_count++ == 0 ? &type->members[index] : nullptr;
        }
    }
    return found;
}

/* Encode a scalar, or begin a level. */
static enum pyr_err begin_avro_output(struct avro_encoder *encoder,
                                      const struct layout_type *type,
                                      const struct json_node *value,
                                      struct pyr_error *reterr)
{
    if (type->kind == KIND_UNION) {
        const struct layout_member *branch = choose_branch(encoder, type, &value);
        TRY(codec_step(encoder->steps, type->member_count, reterr));
        if (!branch) {
            return json_refuse(reterr, value, "the value fits no branch of the union");
        }
        outbuf_put_varint(encoder->out, branch - type->members);
        type = branch->type;
    }
    if (!is_avro_container(type)) {
        return encode_avro_scalar(encoder, type, value, reterr);
    }
    TRY(check_container(encoder, type, value, reterr));
    TRY(codec_check_depth(encoder->depth, reterr));
    encoder->levels[encoder->depth++] = (struct avro_output_level){type, value, value->child, 0};
    if (type->kind != KIND_RECORD && value->count > 0) {
        outbuf_put_varint(encoder->out, value->count);
    }
    return PYR_OK;
}

/* Begin the next field or item of the innermost level, or end that level. */
static enum pyr_err advance_avro_output(struct avro_encoder *encoder, struct pyr_error *reterr)
{
    struct avro_output_level *level = &encoder->levels[encoder->depth - 1];
    const struct layout_type *type = level->type;
    const struct json_node *value = level->item;

    if (type->kind == KIND_RECORD && level->field < type->member_count) {
        const struct layout_member *field = &type->members[level->field++];
        value = json_find(level->value, field->name);
        if (!value && field->default_value.data) {
            outbuf_put(encoder->out, field->default_value);
            return PYR_OK;
        }
        return begin_avro_output(encoder, field->type, value ? value : written_default(field),
                                 reterr);
    }
    if (type->kind != KIND_RECORD && value) {
        level->item = value->next;
        if (type->kind == KIND_MAP) {
            put_avro_string(encoder->out, value->name);
        }
        return begin_avro_output(encoder, type->item, value, reterr);
    }
    if (type->kind != KIND_RECORD) {
        outbuf_put_byte(encoder->out, 0);
    }
    encoder->depth--;
    return PYR_OK;
}

static enum pyr_err run_avro_encoder(struct avro_encoder *encoder,
                                     const struct layout_type *type,
                                     const struct json_node *value,
                                     struct pyr_error *reterr)
{
    TRY(begin_avro_output(encoder, type, value, reterr));
    while (encoder->depth > 0 && !encoder->out->has_failed) {
        TRY(advance_avro_output(encoder, reterr));
    }
    return PYR_OK;
}

enum pyr_err avro_encode(const struct layout_type *type,
                         const struct json_node *value,
                         struct codec_steps *steps,
                         struct outbuf *out,
                         struct pyr_error *reterr)
{
    struct avro_encoder encoder = {.out = out, .steps = steps};

    return run_avro_encoder(&encoder, type, value, reterr);
}

bool avro_encode_default(const struct layout_type *type,
                         const struct json_node *value,
                         struct outbuf *out)
{
    struct codec_steps steps = codec_steps_for(0);
    struct avro_encoder encoder = {.out = out, .steps = &steps, .is_default = true};

    return run_avro_encoder(&encoder, type, value, nullptr) == PYR_OK && !out->has_failed;
}
