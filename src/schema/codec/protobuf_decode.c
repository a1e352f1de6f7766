/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decodes Protobuf's binary encoding.
 *
 * The fields of a message are decoded in the order of their numbers. Serializers use that order
 * too, so one pass usually finds them all. In any other message, each field takes its own pass.
 */
#include <inttypes.h>

#include "base/endian.h"
#include "base/time_units.h"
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
};

struct protobuf_decoder {
    struct sink *sink;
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

static enum pyr_err put_protobuf_event(struct protobuf_decoder *decoder, const struct event *event)
{
    return decoder->sink->put(decoder->sink, event, decoder->error);
}

static void convert_integer(struct protobuf_decoder *decoder, uint64_t bits, struct event *event)
{
    const struct layout_type *type = event->type;
    const struct layout_kind_info *info = &layout_kinds[type->kind];

    bits = info->bits == 32 ? (uint32_t)bits : bits;
    bits = info->is_zigzag ? (bits >> 1) ^ (0 - (bits & 1)) : bits;
    event->integer = info->bits == 32 && info->is_signed ? (int32_t)bits : (int64_t)bits;
    if (type->kind != KIND_ENUM) {
        return;
    }
    for (uint32_t index = 0; index < type->member_count; index++) {
        decoder->steps->left -= index % 16 == 0;
        if (type->members[index].number == event->integer) {
            event->bytes = type->members[index].name;
            return;
        }
    }
    event->kind = EVENT_INTEGER;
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

/* Make @event the scalar of @type that @found holds. */
static enum pyr_err convert_scalar(struct protobuf_decoder *decoder,
                                   const struct layout_type *type,
                                   struct occurrence found,
                                   struct event *event)
{
    TRY(check_wire(decoder, type, &found));
    event->kind = event_kind_of(type);
    event->type = type;
    if (layout_kinds[type->kind].bits > 0) {
        convert_integer(decoder, found.bits, event);
    } else if (type->kind == KIND_BOOLEAN) {
        event->integer = found.bits != 0;
    } else if (type->kind == KIND_FLOAT || type->kind == KIND_DOUBLE) {
        event->real = event_real_of(type->kind, found.bits);
    } else {
        event->kind = type->kind == KIND_STRING ? EVENT_STRING : EVENT_BYTES;
        event->bytes = found.bytes;
    }
    return PYR_OK;
}

/* -- Well-known types -- */

/* Convert a Timestamp or a Duration. Return false if it is out of range. */
static bool convert_time(struct protobuf_decoder *decoder,
                         struct message_level *level,
                         struct event *event)
{
    const int64_t ns_per_second = (int64_t)NS_PER_S;
    int64_t seconds = (int64_t)find_last(decoder, level, 1).bits;
    int64_t ns = (int32_t)find_last(decoder, level, 2).bits;
    bool has_mixed_signs = (seconds > 0 && ns < 0) || (seconds < 0 && ns > 0);

    if (ns >= ns_per_second || ns <= -ns_per_second || seconds == INT64_MIN) {
        return false;
    }
    event->instant = ns < 0 ? (struct instant){seconds - 1, (uint32_t)(ns + ns_per_second)}
                            : (struct instant){seconds, (uint32_t)ns};
    if (event->kind == EVENT_TIME) {
        return ns >= 0 && logical_is_in_range(LOGICAL_TIMESTAMP, seconds);
    }
    return !has_mixed_signs;
}

/* Convert a message that stands for a scalar. Return false if it must stay a message. */
static bool convert_well_known(struct protobuf_decoder *decoder,
                               struct message_level level,
                               struct event *event)
{
    const struct layout_type *type = event->type;

    if (event->kind == EVENT_TIME || event->kind == EVENT_DURATION) {
        return convert_time(decoder, &level, event);
    }
    if (event->kind == EVENT_DECIMAL) {
        event->bytes = find_last(decoder, &level, 1).bytes;
        event->integer = (int32_t)find_last(decoder, &level, 3).bits;
        return event->bytes.count <= DECIMAL_BYTES_MAX;
    }
    return type->logical == LOGICAL_WRAPPER &&
           convert_scalar(decoder, type->members[0].type, find_last(decoder, &level, 1), event) ==
               PYR_OK;
}

/* -- Structure -- */

/* Fail if the well-formed message @data has a field that @type lacks. */
static enum pyr_err check_fields_known(struct protobuf_decoder *decoder,
                                       const struct layout_type *type,
                                       struct bytes data)
{
    struct occurrence found = {0};
    uint32_t index = 0;

    for (uint64_t previous = 0; take_occurrence(&data, &found); previous = found.number) {
        if (found.number < previous) {
            TRY(codec_step(decoder->steps, index, decoder->error));
            index = 0;
        }
        while (index < type->member_count && (uint64_t)type->members[index].number < found.number) {
            index++;
        }
        if (index == type->member_count || (uint64_t)type->members[index].number != found.number) {
            return err_set(decoder->error, PYR_ERR_INVALID,
                           "the data has a field %" PRIu64 ", which the message %.*s lacks",
                           found.number, TEXT_ARGS(type->name));
        }
    }
    return PYR_OK;
}

/* Decode a scalar, or begin a level. If the field has no occurrence, its value is the default.
 * @name is that of the value's field, or null. */
static enum pyr_err begin_protobuf_value(struct protobuf_decoder *decoder,
                                         const struct layout_type *type,
                                         struct occurrence found,
                                         struct bytes name)
{
    struct event event = {.type = type, .name = name};

    if (type->kind != KIND_MESSAGE) {
        TRY(convert_scalar(decoder, type, found, &event));
        return put_protobuf_event(decoder, &event);
    }
    TRY(check_wire(decoder, type, &found));
    TRY(codec_check_depth(decoder->depth, decoder->error));
    struct message_level *level = &decoder->levels[decoder->depth];
    TRY(open_message(decoder, found.bytes, level));
    if (decoder->sink->refuses_unknown_fields) {
        TRY(check_fields_known(decoder, type, found.bytes));
    }
    event.kind = event_kind_of(type);
    if (!convert_well_known(decoder, *level, &event)) {
        event.kind = EVENT_RECORD;
        level->type = type;
        decoder->depth++;
    }
    return put_protobuf_event(decoder, &event);
}

static enum pyr_err begin_map_entry(struct protobuf_decoder *decoder,
                                    const struct layout_type *type,
                                    struct occurrence found)
{
    const struct layout_member *key = &type->members[0];
    const struct layout_member *value = &type->members[1];
    struct event event = {.is_key = true};
    struct message_level entry;

    TRY(check_wire(decoder, type, &found));
    TRY(open_message(decoder, found.bytes, &entry));
    TRY(convert_scalar(decoder, key->type, find_last(decoder, &entry, key->number), &event));
    TRY(put_protobuf_event(decoder, &event));
    return begin_protobuf_value(decoder, value->type, find_last(decoder, &entry, value->number),
                                (struct bytes){0});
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
        level->is_repeating = false;
        return sink_put_end(decoder->sink, is_map ? EVENT_MAP_END : EVENT_LIST_END, decoder->error);
    } else if (found.wire == PROTOBUF_BYTES && wire != PROTOBUF_BYTES) {
        level->packed = found.bytes;
        return PYR_OK;
    }
    if (is_map) {
        return begin_map_entry(decoder, field->type, found);
    }
    return begin_protobuf_value(decoder, field->type, found, (struct bytes){0});
}

/* Begin the next field of @level, or end that level. A field that can be unset is left out then. */
static enum pyr_err advance_message(struct protobuf_decoder *decoder, struct message_level *level)
{
    if (level->field == level->type->member_count) {
        decoder->depth--;
        return sink_put_end(decoder->sink, EVENT_RECORD_END, decoder->error);
    }
    const struct layout_member *field = &level->type->members[level->field++];
    if (field->label != LABEL_REPEATED) {
        const struct occurrence found = find_last(decoder, level, field->number);
        if (found.number == 0 && (field->label != LABEL_NONE || field->oneof.count > 0 ||
                                  field->type->kind == KIND_MESSAGE)) {
            return PYR_OK;
        }
        return begin_protobuf_value(decoder, field->type, found, field->name);
    }
    bool is_map = field->type->logical == LOGICAL_MAP_ENTRY;
    level->rest = level->is_sorted ? level->rest : level->data;
    level->is_repeating = true;
    return put_protobuf_event(decoder, &(struct event){.kind = is_map ? EVENT_MAP : EVENT_LIST,
                                                       .type = field->type,
                                                       .name = field->name});
}

enum pyr_err protobuf_decode(const struct layout_type *type,
                             struct bytes data,
                             struct codec_steps *steps,
                             struct sink *sink,
                             struct pyr_error *reterr)
{
    struct protobuf_decoder decoder; /* Zeroing the levels would take longer than a small record. */

    decoder.sink = sink;
    decoder.error = reterr;
    decoder.steps = steps;
    decoder.depth = 0;
    TRY(begin_protobuf_value(&decoder, type, (struct occurrence){.bytes = data},
                             (struct bytes){0}));
    while (decoder.depth > 0) {
        struct message_level *level = &decoder.levels[decoder.depth - 1];
        const struct layout_member *fields = level->type->members;
        TRY(codec_step(steps, 1, reterr));
        enum pyr_err err = level->is_repeating
                               ? advance_repeated(&decoder, level, &fields[level->field - 1])
                               : advance_message(&decoder, level);
        if (err != PYR_OK && level->field > 0) {
            err_wrap(reterr, "field '%.*s'", TEXT_ARGS(fields[level->field - 1].name));
        }
        TRY(err);
    }
    return PYR_OK;
}
