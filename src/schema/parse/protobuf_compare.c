/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The changes to a Protobuf schema that Confluent's registry refuses. Messages match by name, and
 * fields by number, so no pair of types depends on another.
 */
#include "schema/parse/compare.h"

/* The same message in two schemas. */
struct message_pair {
    struct comparison *comparison;
    const struct layout_type *reader;
    const struct layout_type *writer;
};

static const struct layout_member *field_numbered(const struct layout_type *message, int32_t number)
{
    for (uint32_t index = 0; index < message->member_count; index++) {
        if (message->members[index].number == number) {
            return &message->members[index];
        }
    }
    return nullptr;
}

/* Return the first field of @message that is in @oneof, or NULL. */
static const struct layout_member *first_in_oneof(const struct layout_type *message,
                                                  struct bytes oneof)
{
    for (uint32_t index = 0; oneof.count > 0 && index < message->member_count; index++) {
        if (bytes_equal(message->members[index].oneof, oneof)) {
            return &message->members[index];
        }
    }
    return nullptr;
}

/* Return "MESSAGE.FIELD". */
static struct bytes field_path(const struct message_pair *pair, const struct layout_member *field)
{
    char data[PYR_ERROR_MESSAGE_MAX / 2];
    struct strbuf text = strbuf_of(data, sizeof data);

    strbuf_format(&text, "%.*s.%.*s", TEXT_ARGS(pair->reader->name), TEXT_ARGS(field->name));
    return region_copy(pair->comparison->region, bytes_of_text(data));
}

/* Return the same kind for all that can read each other's values. */
static enum layout_kind class_of(enum layout_kind kind)
{
    switch ((uint32_t)kind) {
    case KIND_INT64:
    case KIND_UINT32:
    case KIND_UINT64:
    case KIND_BOOLEAN:
    case KIND_ENUM:
        return KIND_INT32;
    case KIND_SINT64:
        return KIND_SINT32;
    case KIND_STRING:
        return KIND_BYTES;
    case KIND_SFIXED32:
        return KIND_FIXED32;
    case KIND_SFIXED64:
        return KIND_FIXED64;
    default:
        return kind;
    }
}

/* Return the rule that a field breaks by changing from @writer to @reader, or NULL. */
static const char *type_rule(const struct layout_type *reader, const struct layout_type *writer)
{
    if (reader->kind < KIND_MESSAGE && writer->kind < KIND_MESSAGE) {
        return class_of(reader->kind) != class_of(writer->kind) ? "FIELD_SCALAR_KIND_CHANGED"
                                                                : nullptr;
    }
    if (reader->kind != writer->kind ||
        (reader->logical == LOGICAL_MAP_ENTRY) != (writer->logical == LOGICAL_MAP_ENTRY)) {
        return "FIELD_KIND_CHANGED";
    }
    return reader->logical == LOGICAL_MAP_ENTRY || bytes_equal(reader->name, writer->name)
               ? nullptr
               : "FIELD_NAMED_TYPE_CHANGED";
}

static void compare_field_types(const struct message_pair *pair,
                                const struct layout_member *field,
                                const struct layout_type *reader,
                                const struct layout_type *writer)
{
    struct comparison *comparison = pair->comparison;
    const char *rule = type_rule(reader, writer);

    if (rule) {
        comparison_refuse(comparison, rule, field_path(pair, field),
                          "field %d has the type %.*s in %s, and %.*s in %s", field->number,
                          TEXT_ARGS(layout_type_name(writer)), comparison->writer_name,
                          TEXT_ARGS(layout_type_name(reader)), comparison->reader_name);
    }
}

/* The writer may have set @written together with another field, which must not be in the oneof of
 * the reader's @field. */
static void check_moved_field(const struct message_pair *pair,
                              const struct layout_member *field,
                              const struct layout_member *written)
{
    const struct layout_member *other = field->oneof.count > 0 ? pair->reader->members : field;

    for (; other < field; other++) {
        const struct layout_member *rival = bytes_equal(other->oneof, field->oneof)
                                                ? field_numbered(pair->writer, other->number)
                                                : nullptr;
        if (rival && (written->oneof.count == 0 || !bytes_equal(rival->oneof, written->oneof))) {
            comparison_refuse(
                pair->comparison, "MULTIPLE_FIELDS_MOVED_TO_ONEOF", field_path(pair, field),
                "%s allows this field together with '%.*s', but %s has both in a oneof",
                pair->comparison->writer_name, TEXT_ARGS(other->name),
                pair->comparison->reader_name);
            return;
        }
    }
}

static void compare_protobuf_fields(const struct message_pair *pair,
                                    const struct layout_member *field,
                                    const struct layout_member *written)
{
    static const char *const labels[LABEL_COUNT] = {"", "optional", "required", "repeated"};
    struct comparison *comparison = pair->comparison;
    bool are_maps =
        field->type->logical == LOGICAL_MAP_ENTRY && written->type->logical == LOGICAL_MAP_ENTRY;

    compare_field_types(pair, field, field->type, written->type);
    for (uint32_t index = 0; are_maps && index < 2; index++) {
        compare_field_types(pair, field, field->type->members[index].type,
                            written->type->members[index].type);
    }
    if (field->label != written->label && field->label != LABEL_NONE &&
        written->label != LABEL_NONE && layout_kinds[field->type->kind].wire != PROTOBUF_BYTES) {
        comparison_refuse(comparison, "FIELD_NUMERIC_LABEL_CHANGED", field_path(pair, field),
                          "the field is %s in %s, and %s in %s", labels[written->label],
                          comparison->writer_name, labels[field->label], comparison->reader_name);
    }
    check_moved_field(pair, field, written);
}

static void compare_messages(const struct message_pair *pair)
{
    struct comparison *comparison = pair->comparison;

    for (uint32_t index = 0; index < pair->reader->member_count; index++) {
        const struct layout_member *field = &pair->reader->members[index];
        const struct layout_member *written = field_numbered(pair->writer, field->number);
        if (written) {
            compare_protobuf_fields(pair, field, written);
        } else if (field->label == LABEL_REQUIRED) {
            comparison_refuse(comparison, "REQUIRED_FIELD_ADDED", field_path(pair, field),
                              "%s requires the field, and %s lacks it", comparison->reader_name,
                              comparison->writer_name);
        }
    }
    for (uint32_t index = 0; index < pair->writer->member_count; index++) {
        const struct layout_member *written = &pair->writer->members[index];
        if (field_numbered(pair->reader, written->number)) {
            continue;
        }
        if (written->label == LABEL_REQUIRED) {
            comparison_refuse(comparison, "REQUIRED_FIELD_REMOVED", field_path(pair, written),
                              "%s requires the field, and %s lacks it", comparison->writer_name,
                              comparison->reader_name);
        } else if (first_in_oneof(pair->reader, written->oneof)) {
            comparison_refuse(comparison, "ONEOF_FIELD_REMOVED", field_path(pair, written),
                              "%s has the field in the oneof '%.*s', and %s lacks it there",
                              comparison->writer_name, TEXT_ARGS(written->oneof),
                              comparison->reader_name);
        }
    }
}

static const struct layout_type *message_named(const struct layout *layout, struct bytes name)
{
    const struct layout_type *type = layout->first;

    while (type && (type->kind != KIND_MESSAGE || !bytes_equal(type->name, name))) {
        type = type->next;
    }
    return type;
}

void protobuf_compare(struct comparison *comparison)
{
    const struct layout *reader = comparison->current->key.reader;
    const struct layout *writer = comparison->current->key.writer;

    if (!bytes_equal(reader->root->name, writer->root->name)) {
        comparison_refuse(comparison, "PACKAGE_CHANGED", (struct bytes){0},
                          "the package is '%.*s' in %s, and '%.*s' in %s",
                          TEXT_ARGS(writer->root->name), comparison->writer_name,
                          TEXT_ARGS(reader->root->name), comparison->reader_name);
        return;
    }
    for (const struct layout_type *type = writer->first; type; type = type->next) {
        if (type->kind != KIND_MESSAGE || type->logical == LOGICAL_MAP_ENTRY) {
            continue;
        }
        const struct message_pair pair = {comparison, message_named(reader, type->name), type};
        if (pair.reader) {
            compare_messages(&pair);
        } else if (!type->is_imported) {
            comparison_refuse(comparison, "MESSAGE_REMOVED", type->name,
                              "%s has the message, and %s lacks it", comparison->writer_name,
                              comparison->reader_name);
        }
    }
}
