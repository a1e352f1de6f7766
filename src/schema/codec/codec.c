/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/codec/codec.h"

#include <inttypes.h>
#include <math.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/varint.h"

/* The memory of a parsed value, in multiples of the limit for its encoding. */
enum { TREE_FACTOR = 4 };

/* -- Scalars -- */

enum pyr_err codec_encode_real(struct outbuf *out,
                               enum layout_kind kind,
                               const struct json_node *value,
                               struct pyr_error *reterr)
{
    double wide = 0;
    uint64_t bits = 0;
    uint32_t low_bits = 0;

    if (!json_real(value, &wide) ||
        (value->kind == JSON_NUMBER && isinf(kind == KIND_FLOAT ? (double)(float)wide : wide))) {
        return json_refuse(reterr, value, "expected a number that fits into a %s",
                           layout_kinds[kind].name);
    }
    float narrow = (float)wide;
    memcpy(&bits, &wide, sizeof bits);
    memcpy(&low_bits, &narrow, sizeof low_bits);
    outbuf_put_fixed(out, kind == KIND_FLOAT ? low_bits : bits,
                     kind == KIND_FLOAT ? sizeof narrow : sizeof wide);
    return PYR_OK;
}

enum pyr_err codec_integer(enum layout_kind kind,
                           const struct json_node *value,
                           uint64_t *ret_bits,
                           struct pyr_error *reterr)
{
    const struct layout_kind_info *info = &layout_kinds[kind];
    uint64_t max = (info->bits == 64 ? UINT64_MAX : UINT32_MAX) >> info->is_signed;
    uint64_t lowest = info->is_signed ? max + 1 : 0;
    uint64_t magnitude = 0;
    bool is_negative = false;
    ASSERT(info->bits == 32 || info->bits == 64);

    if (!json_parse_integer(value->text, &magnitude, &is_negative) ||
        magnitude > (is_negative ? lowest : max)) {
        return json_refuse(reterr, value, "expected an integer from %s%" PRIu64 " to %" PRIu64,
                           lowest > 0 ? "-" : "", lowest, max);
    }
    *ret_bits = is_negative ? 0 - magnitude : magnitude;
    return PYR_OK;
}

/* -- The position of a Protobuf message type -- */

static bool take_index(struct bytes *data, int32_t *ret_index)
{
    size_t count = varint_get32(*data, ret_index);

    *data = count > 0 ? bytes_after(*data, count) : *data;
    return count > 0 && *ret_index >= 0;
}

/* Skip the position at the start of @data, and return the message type there, or NULL. */
static const struct layout_type *take_position(const struct layout_type *scope, struct bytes *data)
{
    const struct layout_type *message = nullptr;
    int32_t count = 0;
    ASSERT(scope->kind == KIND_SCOPE); /* REG-4 */

    if (!take_index(data, &count)) {
        return nullptr;
    }
    for (int32_t level = 0; level < MAX(count, 1); level++) {
        int32_t index = 0; /* The first message has an empty position. */
        if (!scope || (count > 0 && !take_index(data, &index)) ||
            (uint32_t)index >= scope->member_count) {
            return nullptr;
        }
        message = scope->members[index].type;
        ASSERT(message->kind == KIND_MESSAGE); /* REG-4 */
        scope = message->item;
    }
    return message;
}

/* Return the message of @scope that is or contains the one with the @name, which lacks the first
 * @skipped bytes of its full name. */
static const struct layout_member *find_enclosing(const struct layout_type *scope,
                                                  struct bytes name,
                                                  size_t skipped)
{
    for (uint32_t index = 0; scope && index < scope->member_count; index++) {
        const struct bytes full = scope->members[index].type->name;
        size_t count = full.count - MIN(skipped, full.count);
        if (count > 0 && count <= name.count &&
            memcmp(full.data + skipped, name.data, count) == 0 &&
            (count == name.count || name.data[count] == '.')) {
            return &scope->members[index];
        }
    }
    return nullptr;
}

/* Append the position of the message type @name, and return that type, or NULL. */
static const struct layout_type *put_position(const struct layout_type *scope,
                                              struct bytes name,
                                              struct outbuf *out)
{
    size_t skipped = find_enclosing(scope, name, 0) ? 0 : scope->name.count + 1; /* The package. */
    size_t start = out->count;

    if (name.count == 0) {
        outbuf_put_byte(out, 0);
        return scope->member_count > 0 ? scope->members[0].type : nullptr;
    }
    for (int64_t count = 1; count <= CODEC_DEPTH_MAX; count++) {
        const struct layout_member *member = find_enclosing(scope, name, skipped);
        uint8_t prefix[VARINT64_BYTES_MAX];
        if (!member) {
            break;
        }
        outbuf_put_varint(out, member - scope->members);
        if (member->type->name.count == skipped + name.count) {
            bool is_first = count == 1 && member == scope->members;
            outbuf_insert(out, start,
                          (struct bytes){prefix, is_first ? 0 : varint_put(prefix, count)});
            return member->type;
        }
        scope = member->type->item;
    }
    return nullptr;
}

enum pyr_err codec_translate_position(const struct layout *from,
                                      const struct layout *to,
                                      struct bytes *data,
                                      struct outbuf *out,
                                      struct pyr_error *reterr)
{
    const struct layout_type *message = take_position(from->root, data);

    if (!message) {
        return err_set(reterr, PYR_ERR_INVALID, "the data names no message type of the schema");
    }
    if (to->format != SCHEMA_PROTOBUF || !put_position(to->root, message->name, out)) {
        return err_set(reterr, PYR_ERR_INVALID, "the schema has no message type '%.*s'",
                       TEXT_ARGS(message->name));
    }
    return PYR_OK;
}

/* Hash the name and the index of each message type in @scope that a record can have. */
static uint64_t hash_scope(const struct layout_type *scope)
{
    uint64_t sum = 0;

    for (uint32_t index = 0; index < scope->member_count; index++) {
        const struct layout_type *message = scope->members[index].type;
        if (message->logical != LOGICAL_MAP_ENTRY) {
            sum += checksum_hash64(index, message->name);
        }
    }
    return sum;
}

/* The result is a sum, so that it does not depend on the order of the types in @layout. */
static uint64_t hash_positions(const struct layout *layout)
{
    uint64_t sum = 0;

    for (const struct layout_type *type = layout->first; type; type = type->next) {
        if (type->kind == KIND_SCOPE) {
            sum += hash_scope(type);
        }
    }
    return sum;
}

bool codec_positions_match(struct bytes left, struct bytes right, struct region *region)
{
    struct layout left_layout;
    struct layout right_layout;

    if (bytes_equal(left, right)) {
        return true;
    }
    return layout_get(left, region, &left_layout, nullptr) == PYR_OK &&
           layout_get(right, region, &right_layout, nullptr) == PYR_OK &&
           hash_positions(&left_layout) == hash_positions(&right_layout);
}

/* -- Values -- */

static enum pyr_err check_space(const struct outbuf *out,
                                enum pyr_err err,
                                struct pyr_error *reterr)
{
    if (out->has_failed) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "the converted value exceeds %zu bytes, or the free memory", out->bytes_max);
    }
    return err;
}

/* Parse @json into @region, if the owner of @out admits the memory. */
static enum pyr_err parse_value(struct bytes json,
                                const struct outbuf *out,
                                struct region *region,
                                struct json_node **ret_value,
                                struct pyr_error *reterr)
{
    if (out->admit && !out->admit(out->ctx, json_tree_bytes(json))) {
        err_fill(reterr, PYR_ERR_BUSY, "no memory is free to parse the value; retry");
        return PYR_ERR_BUSY;
    }
    return json_tree_parse(json, region, ret_value, reterr);
}

/* A value of a JSON Schema is JSON text already. It is not checked against the schema. */
static enum pyr_err copy_json(struct bytes data, struct outbuf *out, struct pyr_error *reterr)
{
    struct region region = {.io = out->io, .bytes_max = TREE_FACTOR * out->bytes_max};
    struct json_node *value = nullptr;
    enum pyr_err err = parse_value(data, out, &region, &value, reterr);

    if (err == PYR_OK) {
        json_tree_put(out, value);
    }
    region_clear(&region);
    return check_space(out, err, reterr);
}

enum pyr_err codec_read(const struct layout *layout,
                        struct bytes data,
                        struct codec_steps *steps,
                        struct sink *sink,
                        struct pyr_error *reterr)
{
    ASSERT(layout->format != SCHEMA_JSON);

    if (layout->format == SCHEMA_AVRO) {
        return avro_decode(layout->root, data, sink, reterr);
    }
    const struct layout_type *message = take_position(layout->root, &data);
    if (!message) {
        return err_set(reterr, PYR_ERR_INVALID, "the data names no message type of the schema");
    }
    return protobuf_decode(message, data, steps, sink, reterr);
}

enum pyr_err codec_decode(const struct layout *layout,
                          struct bytes data,
                          struct codec_steps *steps,
                          struct outbuf *out,
                          struct pyr_error *reterr)
{
    struct json_sink json = json_sink_of(out);

    if (layout->format == SCHEMA_JSON) {
        return copy_json(data, out, reterr);
    }
    return check_space(out, codec_read(layout, data, steps, &json.sink, reterr), reterr);
}

static enum pyr_err encode_tree(const struct layout *layout,
                                struct bytes message,
                                const struct json_node *value,
                                struct codec_steps *steps,
                                struct outbuf *out,
                                struct pyr_error *reterr)
{
    if (layout->format == SCHEMA_AVRO) {
        return avro_encode(layout->root, value, steps, out, reterr);
    }
    const struct layout_type *type = put_position(layout->root, message, out);
    if (!type) {
        return err_set(reterr, PYR_ERR_INVALID, "the schema has no message type '%.*s'",
                       TEXT_ARGS(message));
    }
    return protobuf_encode(type, value, steps, out, reterr);
}

enum pyr_err codec_encode(const struct layout *layout,
                          struct bytes message,
                          struct bytes json,
                          struct codec_steps *steps,
                          struct outbuf *out,
                          struct pyr_error *reterr)
{
    struct region region = {.io = out->io, .bytes_max = TREE_FACTOR * out->bytes_max};
    struct json_node *value = nullptr;

    if (layout->format == SCHEMA_JSON) {
        return copy_json(json, out, reterr);
    }
    enum pyr_err err = parse_value(json, out, &region, &value, reterr);
    if (err == PYR_OK) {
        err = encode_tree(layout, message, value, steps, out, reterr);
    }
    region_clear(&region);
    return check_space(out, err, reterr);
}
