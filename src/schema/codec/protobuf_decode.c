/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Protobuf's binary encoding to JSON.
 *
 * The fields of a message are written in the order of their numbers. Serializers use that order
 * too, so one pass usually finds them all. In any other message, each field takes its own pass.
 */
#include "base/endian.h"
#include "schema/codec/codec.h"
#include "schema/codec/logical.h"

/* One occurrence of a field. */
struct occurrence {
    uint64_t number; /* 0 if there is none. */
    enum protobuf_wire wire;
    uint64_t bits;
    struct bytes bytes;
};

/* A message that has not ended. */
struct message_level {
    const struct layout_type *type;
    struct bytes data;
    struct bytes rest;   /* Where the search for the current field goes on. */
    struct bytes packed; /* The remaining items of a packed occurrence. */
    uint32_t field;      /* The number of fields that have begun. */
    bool is_sorted;
    bool is_repeating; /* The last of them is repeated, and has not ended. */
    bool needs_comma;
};

struct protobuf_decoder {
    struct outbuf *out;
    struct pyr_error *error;
    struct codec_steps *steps;
    uint32_t depth;
    struct message_level levels[CODEC_DEPTH_MAX];
};

/* -- The wire format -- */

static bool take_unsigned(struct bytes *rest, uint64_t *ret_value)
{
    uint64_t value = 0;

    for (size_t at = 0; at < MIN(rest->count, 10); at++) {
        value |= (uint64_t)(rest->data[at] & 0x7f) << (7 * at);
        if (rest->data[at] < 0x80) {
            *rest = bytes_after(*rest, at + 1);
            *ret_value = value;
            return true;
        }
    }
    return false;
}

/* Read the value of @found, whose wire type is set. */
static bool take_payload(struct bytes *rest, struct occurrence *found)
{
    uint64_t count = found->wire == PROTOBUF_64 ? 8 : 4;

    if (found->wire == PROTOBUF_VARINT) {
        return take_unsigned(rest, &found->bits);
    }
    bool is_valid = found->wire == PROTOBUF_BYTES
                        ? take_unsigned(rest, &count)
                        : found->wire == PROTOBUF_64 || found->wire == PROTOBUF_32;
    if (!is_valid || count > rest->count) {
        return false;
    }
    found->bytes = (struct bytes){rest->data, count};
    if (found->wire != PROTOBUF_BYTES) {
        found->bits = count == 8 ? get_le64(rest->data) : get_le32(rest->data);
    }
    *rest = bytes_after(*rest, count);
    return true;
}

static bool take_occurrence(struct bytes *rest, struct occurrence *ret_found)
{
    uint64_t tag = 0;

    if (!take_unsigned(rest, &tag)) {
        return false;
    }
    *ret_found = (struct occurrence){.number = tag >> 3, .wire = (enum protobuf_wire)(tag & 7)};
    return ret_found->number > 0 && take_payload(rest, ret_found);
}

/* Check that @data consists of whole fields, and prepare @ret_level to search it. */
static enum pyr_err open_message(struct protobuf_decoder *decoder,
                                 struct bytes data,
                                 struct message_level *ret_level)
{
    struct occurrence found = {0};

    *ret_level = (struct message_level){.data = data, .rest = data, .is_sorted = true};
    for (uint64_t previous = 0; data.count > 0; previous = found.number) {
        if (!take_occurrence(&data, &found)) {
            return err_set(decoder->error, PYR_ERR_INVALID,
                           "a message is malformed, or has a group, which is not supported");
        }
        ret_level->is_sorted &= found.number >= previous;
    }
    return PYR_OK;
}

/* Find the next occurrence of the field @number. */
static bool find_next(struct protobuf_decoder *decoder,
                      struct message_level *level,
                      int32_t number,
                      struct occurrence *ret_found)
{
    struct occurrence found;

    for (struct bytes rest = level->rest; take_occurrence(&rest, &found);) {
        if (level->is_sorted && found.number > (uint64_t)number) {
            break;
        }
        level->rest = rest;
        decoder->steps->left--;
        if (found.number == (uint64_t)number) {
            *ret_found = found;
            return true;
        }
    }
    return false;
}

/* Return the last occurrence of the field @number, which must be above all earlier ones. */
static struct occurrence find_last(struct protobuf_decoder *decoder,
                                   struct message_level *level,
                                   int32_t number)
{
    struct occurrence found = {0};

    level->rest = level->is_sorted ? level->rest : level->data;
    while (find_next(decoder, level, number, &found)) {
    }
    return found;
}

/* -- Scalars -- */

static void put_protobuf_integer(struct protobuf_decoder *decoder,
                                 const struct layout_type *type,
                                 uint64_t bits)
{
    const struct layout_kind_info *info = &layout_kinds[type->kind];

    bits = info->bits == 32 ? (uint32_t)bits : bits;
    bits = info->is_zigzag ? (bits >> 1) ^ (0 - (bits & 1)) : bits;
    int64_t value = info->bits == 32 ? (int32_t)bits : (int64_t)bits;
    for (uint32_t index = 0; type->kind == KIND_ENUM && index < type->member_count; index++) {
        decoder->steps->left -= index % 16 == 0;
        if (type->members[index].number == value) {
            outbuf_put_string(decoder->out, type->members[index].name);
            return;
        }
    }
    if (info->is_signed) {
        outbuf_put_int(decoder->out, value);
    } else {
        outbuf_put_digits(decoder->out, bits, 1);
    }
}

static enum pyr_err check_wire(const struct protobuf_decoder *decoder,
                               const struct layout_type *type,
                               const struct occurrence *found)
{
    if (found->number > 0 && found->wire != layout_kinds[type->kind].wire) {
        return err_set(decoder->error, PYR_ERR_INVALID, "the data has another type than %.*s",
                       TEXT_ARGS(layout_type_name(type)));
    }
    return PYR_OK;
}

static enum pyr_err put_protobuf_scalar(struct protobuf_decoder *decoder,
                                        const struct layout_type *type,
                                        struct occurrence found)
{
    TRY(check_wire(decoder, type, &found));
    if (layout_kinds[type->kind].bits > 0) {
        put_protobuf_integer(decoder, type, found.bits);
    } else if (type->kind == KIND_BOOLEAN) {
        outbuf_put_text(decoder->out, found.bits ? "true" : "false");
    } else if (type->kind == KIND_FLOAT || type->kind == KIND_DOUBLE) {
        codec_put_real(decoder->out, type->kind, found.bits);
    } else {
        (type->kind == KIND_STRING ? outbuf_put_string : outbuf_put_base64)(decoder->out,
                                                                            found.bytes);
    }
    return PYR_OK;
}

/* -- Well-known types -- */

/* Append a Timestamp or a Duration. Return false if it is out of range. */
static bool put_protobuf_time(struct protobuf_decoder *decoder,
                              struct message_level *level,
                              enum layout_logical logical)
{
    int64_t seconds = (int64_t)find_last(decoder, level, 1).bits;
    int64_t signed_ns = (int32_t)find_last(decoder, level, 2).bits;
    uint32_t ns = (uint32_t)(signed_ns < 0 ? -signed_ns : signed_ns);
    uint32_t digits = ns == 0 ? 0 : ns % 1000000 == 0 ? 3 : ns % 1000 == 0 ? 6 : 9;

    if (ns >= 1000000000 || (seconds > 0 && signed_ns < 0)) {
        return false;
    }
    if (logical == LOGICAL_TIMESTAMP) {
        return signed_ns >= 0 &&
               logical_put_time(decoder->out, logical, (struct instant){seconds, ns}, digits);
    }
    if (seconds < 0 && signed_ns > 0) {
        return false;
    }
    outbuf_put_text(decoder->out, seconds == 0 && signed_ns < 0 ? "\"-" : "\"");
    outbuf_put_int(decoder->out, seconds);
    if (digits > 0) {
        outbuf_put_byte(decoder->out, '.');
        outbuf_put_digits(decoder->out,
                          ns / (uint64_t)logical_power_of_ten(SECOND_DIGITS_MAX - digits), digits);
    }
    outbuf_put_text(decoder->out, "s\"");
    return true;
}

/* Append a message that JSON shows as a scalar. Return false if it must be shown as it is. */
static bool put_well_known(struct protobuf_decoder *decoder,
                           const struct layout_type *type,
                           struct message_level level)
{
    if (type->logical == LOGICAL_TIMESTAMP || type->logical == LOGICAL_DURATION) {
        return put_protobuf_time(decoder, &level, type->logical);
    }
    if (type->logical == LOGICAL_WRAPPER) {
        return put_protobuf_scalar(decoder, type->members[0].type, find_last(decoder, &level, 1)) ==
               PYR_OK;
    }
    if (type->logical == LOGICAL_DECIMAL) {
        const struct bytes unscaled = find_last(decoder, &level, 1).bytes;
        return logical_put_decimal(decoder->out, unscaled,
                                   (int32_t)find_last(decoder, &level, 3).bits);
    }
    return false;
}

/* -- Structure -- */

/* Decode a scalar, or begin a level. If the field has no occurrence, its value is the default. */
static enum pyr_err begin_protobuf_value(struct protobuf_decoder *decoder,
                                         const struct layout_type *type,
                                         struct occurrence found)
{
    if (type->kind != KIND_MESSAGE) {
        return put_protobuf_scalar(decoder, type, found);
    }
    TRY(check_wire(decoder, type, &found));
    TRY(codec_check_depth(decoder->depth, decoder->error));
    struct message_level *level = &decoder->levels[decoder->depth];
    TRY(open_message(decoder, found.bytes, level));
    if (!put_well_known(decoder, type, *level)) {
        level->type = type;
        decoder->depth++;
        outbuf_put_byte(decoder->out, '{');
    }
    return PYR_OK;
}

static enum pyr_err begin_map_entry(struct protobuf_decoder *decoder,
                                    const struct layout_type *type,
                                    struct occurrence found)
{
    const struct layout_member *key = &type->members[0];
    const struct layout_member *value = &type->members[1];
    bool is_quoted = key->type->kind == KIND_STRING || key->type->kind == KIND_BYTES;
    struct message_level entry;

    TRY(check_wire(decoder, type, &found));
    TRY(open_message(decoder, found.bytes, &entry));
    size_t start = decoder->out->count;
    TRY(put_protobuf_scalar(decoder, key->type, find_last(decoder, &entry, key->number)));
    if (!is_quoted && decoder->out->count > start && decoder->out->data[start] != '"') {
        outbuf_insert(decoder->out, start, bytes_of_text("\""));
        outbuf_put_byte(decoder->out, '"');
    }
    outbuf_put_byte(decoder->out, ':');
    return begin_protobuf_value(decoder, value->type, find_last(decoder, &entry, value->number));
}

static void put_separator(struct protobuf_decoder *decoder, struct message_level *level)
{
    if (level->needs_comma) {
        outbuf_put_byte(decoder->out, ',');
    }
    level->needs_comma = true;
}

/* Begin the next item of the repeated @field, or end the field. */
static enum pyr_err advance_repeated(struct protobuf_decoder *decoder,
                                     struct message_level *level,
                                     const struct layout_member *field)
{
    bool is_map = field->type->logical == LOGICAL_MAP_ENTRY;
    enum protobuf_wire wire = layout_kinds[field->type->kind].wire;
    struct occurrence found = {.number = (uint64_t)field->number, .wire = wire};

    if (level->packed.count > 0) {
        if (!take_payload(&level->packed, &found)) {
            return err_set(decoder->error, PYR_ERR_INVALID, "a packed list is malformed");
        }
    } else if (!find_next(decoder, level, field->number, &found)) {
        outbuf_put_byte(decoder->out, is_map ? '}' : ']');
        level->is_repeating = false;
        level->needs_comma = true;
        return PYR_OK;
    } else if (found.wire == PROTOBUF_BYTES && wire != PROTOBUF_BYTES) {
        level->packed = found.bytes;
        return PYR_OK;
    }
    put_separator(decoder, level);
    return (is_map ? begin_map_entry : begin_protobuf_value)(decoder, field->type, found);
}

/* Begin the next field of @level, or end that level. A field that can be unset is left out then. */
static enum pyr_err advance_message(struct protobuf_decoder *decoder, struct message_level *level)
{
    if (level->field == level->type->member_count) {
        outbuf_put_byte(decoder->out, '}');
        decoder->depth--;
        return PYR_OK;
    }
    const struct layout_member *field = &level->type->members[level->field++];
    struct occurrence found = {0};
    if (field->label != LABEL_REPEATED) {
        found = find_last(decoder, level, field->number);
        if (found.number == 0 && (field->label != LABEL_NONE || field->oneof.count > 0 ||
                                  field->type->kind == KIND_MESSAGE)) {
            return PYR_OK;
        }
    }
    put_separator(decoder, level);
    outbuf_put_byte(decoder->out, '"');
    outbuf_put(decoder->out, field->name);
    outbuf_put_text(decoder->out, "\":");
    if (field->label != LABEL_REPEATED) {
        return begin_protobuf_value(decoder, field->type, found);
    }
    outbuf_put_byte(decoder->out, field->type->logical == LOGICAL_MAP_ENTRY ? '{' : '[');
    level->rest = level->is_sorted ? level->rest : level->data;
    level->is_repeating = true;
    level->needs_comma = false;
    return PYR_OK;
}

enum pyr_err protobuf_decode(const struct layout_type *type,
                             struct bytes data,
                             struct codec_steps *steps,
                             struct outbuf *out,
                             struct pyr_error *reterr)
{
    struct protobuf_decoder decoder; /* Zeroing the levels would take longer than a small record. */

    decoder.out = out;
    decoder.error = reterr;
    decoder.steps = steps;
    decoder.depth = 0;
    TRY(begin_protobuf_value(&decoder, type, (struct occurrence){.bytes = data}));
    while (decoder.depth > 0 && !out->has_failed) {
        struct message_level *level = &decoder.levels[decoder.depth - 1];
        const struct layout_member *fields = level->type->members;
        TRY(codec_step(steps, 1, reterr));
        TRY_WRAP(level->is_repeating ? advance_repeated(&decoder, level, &fields[level->field - 1])
                                     : advance_message(&decoder, level),
                 reterr, "field '%.*s'", TEXT_ARGS(fields[level->field - 1].name));
    }
    return PYR_OK;
}
