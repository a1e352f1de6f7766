/* SPDX-License-Identifier: Apache-2.0 */
#include "schema/codec/layout.h"

#include "base/assert.h"
#include "base/varint.h"
#include "schema/codec/logical.h"

enum { LAYOUT_VERSION = 1 };

const char *const schema_format_names[SCHEMA_FORMAT_COUNT] = {"AVRO", "PROTOBUF", "JSON"};

const struct layout_kind_info layout_kinds[KIND_COUNT] = {
    [KIND_BOOLEAN] = {.name = "boolean", .wire = PROTOBUF_VARINT},
    [KIND_FLOAT] = {.name = "float", .wire = PROTOBUF_32},
    [KIND_DOUBLE] = {.name = "double", .wire = PROTOBUF_64},
    [KIND_BYTES] = {.name = "bytes", .wire = PROTOBUF_BYTES},
    [KIND_STRING] = {.name = "string", .wire = PROTOBUF_BYTES},
    [KIND_ENUM] = {.name = "enum", .wire = PROTOBUF_VARINT, .bits = 32, .is_signed = true},
    [KIND_NULL] = {.name = "null"},
    [KIND_INT] = {.name = "int", .bits = 32, .is_signed = true},
    [KIND_LONG] = {.name = "long", .bits = 64, .is_signed = true},
    [KIND_FIXED] = {.name = "fixed"},
    [KIND_ARRAY] = {.name = "array"},
    [KIND_MAP] = {.name = "map"},
    [KIND_UNION] = {.name = "union"},
    [KIND_RECORD] = {.name = "record"},
    [KIND_INT32] = {"int32", PROTOBUF_VARINT, 32, .is_signed = true},
    [KIND_INT64] = {"int64", PROTOBUF_VARINT, 64, .is_signed = true},
    [KIND_UINT32] = {"uint32", PROTOBUF_VARINT, 32, .is_signed = false},
    [KIND_UINT64] = {"uint64", PROTOBUF_VARINT, 64, .is_signed = false},
    [KIND_SINT32] = {"sint32", PROTOBUF_VARINT, 32, .is_signed = true, .is_zigzag = true},
    [KIND_SINT64] = {"sint64", PROTOBUF_VARINT, 64, .is_signed = true, .is_zigzag = true},
    [KIND_FIXED32] = {"fixed32", PROTOBUF_32, 32, .is_signed = false},
    [KIND_FIXED64] = {"fixed64", PROTOBUF_64, 64, .is_signed = false},
    [KIND_SFIXED32] = {"sfixed32", PROTOBUF_32, 32, .is_signed = true},
    [KIND_SFIXED64] = {"sfixed64", PROTOBUF_64, 64, .is_signed = true},
    [KIND_MESSAGE] = {.name = "message", .wire = PROTOBUF_BYTES},
    [KIND_GROUP] = {.name = "group", .wire = PROTOBUF_BYTES},
    [KIND_SCOPE] = {.name = "scope"},
};

struct layout_type *layout_add(struct layout *layout, enum layout_kind kind, struct region *region)
{
    struct layout_type *type = region_alloc(region, 1, sizeof *type);
    ASSERT(layout->type_count ==
           (layout->last ? layout->last->index + 1 : 0)); /* Stored references are indexes. */

    if (type) {
        type->kind = kind;
        type->index = layout->type_count++;
        *(layout->last ? &layout->last->next : &layout->first) = type;
        layout->last = type;
    }
    return type;
}

const struct layout_member *layout_find_member(const struct layout_type *type, struct bytes name)
{
    for (uint32_t index = 0; index < type->member_count; index++) {
        if (bytes_equal(type->members[index].name, name)) {
            return &type->members[index];
        }
    }
    return nullptr;
}

/* -- Storing -- */

static void store_bytes(struct outbuf *out, struct bytes value)
{
    outbuf_put_varint(out, value.data ? (int64_t)value.count : -1);
    if (value.data) {
        outbuf_put(out, value);
    }
}

static void store_reference(struct outbuf *out, const struct layout_type *type)
{
    outbuf_put_varint(out, type ? (int64_t)type->index : -1);
}

static void store_member(struct outbuf *out, const struct layout_member *member)
{
    store_bytes(out, member->name);
    store_bytes(out, member->json_name);
    store_bytes(out, member->oneof);
    store_bytes(out, member->default_value);
    store_reference(out, member->type);
    outbuf_put_varint(out, member->number);
    outbuf_put_varint(out, member->label);
    outbuf_put_varint(out, member->is_packed);
}

void layout_put(struct outbuf *out, const struct layout *layout)
{
    outbuf_put_varint(out, LAYOUT_VERSION);
    outbuf_put_varint(out, layout->format);
    outbuf_put_varint(out, layout->type_count);
    store_reference(out, layout->root);
    for (const struct layout_type *type = layout->first; type; type = type->next) {
        outbuf_put_varint(out, type->kind);
        outbuf_put_varint(out, type->logical);
        store_bytes(out, type->name);
        outbuf_put_varint(out, type->bytes);
        outbuf_put_varint(out, type->scale);
        outbuf_put_varint(out, type->precision);
        store_reference(out, type->item);
        outbuf_put_varint(out, type->member_count);
        for (uint32_t index = 0; index < type->member_count; index++) {
            store_member(out, &type->members[index]);
        }
    }
}

/* -- Loading -- */

struct loader {
    struct bytes rest;
    struct region *region;
    struct layout_type *types;
    uint32_t type_count;
    bool is_malformed;
};

/* Return the next number, or @min if it is missing or out of range. */
static int32_t load_number(struct loader *loader, int32_t min, int64_t max)
{
    int32_t value = 0;
    size_t count = varint_get32(loader->rest, &value);

    if (count == 0 || value < min || value > max) {
        loader->is_malformed = true;
        return min;
    }
    loader->rest = bytes_after(loader->rest, count);
    return value;
}

/* Load the number of items that follow, each of which has at least @item_bytes. */
static uint32_t load_count(struct loader *loader, size_t item_bytes)
{
    return (uint32_t)load_number(loader, 0, (int64_t)(loader->rest.count / item_bytes));
}

static struct bytes load_bytes(struct loader *loader)
{
    int32_t count = load_number(loader, -1, INT32_MAX);

    if (count < 0 || (size_t)count > loader->rest.count) {
        loader->is_malformed |= count >= 0;
        return (struct bytes){0};
    }
    const struct bytes value = {loader->rest.data, (size_t)count};
    loader->rest = bytes_after(loader->rest, value.count);
    return value;
}

static struct layout_type *load_reference(struct loader *loader)
{
    int32_t index = load_number(loader, -1, (int64_t)loader->type_count - 1);

    return index >= 0 ? &loader->types[index] : nullptr;
}

static void load_member(struct loader *loader, struct layout_member *member)
{
    member->name = load_bytes(loader);
    member->json_name = load_bytes(loader);
    member->oneof = load_bytes(loader);
    member->default_value = load_bytes(loader);
    member->type = load_reference(loader);
    member->number = load_number(loader, INT32_MIN, INT32_MAX);
    member->label = (enum layout_label)load_number(loader, 0, LABEL_COUNT - 1);
    member->is_packed = load_number(loader, 0, 1) != 0;
    for (size_t at = 0; at < member->name.count; at++) {
        uint8_t byte = member->name.data[at];
        loader->is_malformed |= byte < ' ' || byte == '"' || byte == '\\';
    }
    loader->is_malformed |= !strbuf_is_utf8(member->name);
}

static void load_type(struct loader *loader, struct layout_type *type)
{
    enum { MEMBER_BYTES_MIN = 8 };

    type->kind = (enum layout_kind)load_number(loader, 0, KIND_COUNT - 1);
    type->logical = (enum layout_logical)load_number(loader, 0, LOGICAL_COUNT - 1);
    type->name = load_bytes(loader);
    type->bytes = (uint32_t)load_number(loader, 0, INT32_MAX);
    type->scale = (uint32_t)load_number(loader, 0, DECIMAL_DIGITS_MAX);
    type->precision = (uint32_t)load_number(loader, 0, DECIMAL_DIGITS_MAX);
    type->item = load_reference(loader);
    type->member_count = load_count(loader, MEMBER_BYTES_MIN);
    type->members = region_alloc(loader->region, type->member_count, sizeof *type->members);
    for (uint32_t index = 0; type->members && index < type->member_count; index++) {
        load_member(loader, &type->members[index]);
    }
}

static bool is_valid_member(const struct layout_type *type, uint32_t index)
{
    const struct layout_member *member = &type->members[index];

    if (type->kind == KIND_ENUM || !member->type) {
        return type->kind == KIND_ENUM;
    }
    if ((type->kind == KIND_RECORD || type->kind == KIND_MESSAGE) && !member->name.data) {
        return false;
    }
    if (type->kind == KIND_MESSAGE) {
        bool holds_scalar =
            type->logical == LOGICAL_WRAPPER || (type->logical == LOGICAL_MAP_ENTRY && index == 0);
        return member->number > (index > 0 ? member[-1].number : 0) &&
               member->type->kind < (holds_scalar ? KIND_MESSAGE : KIND_SCOPE);
    }
    return type->kind == KIND_SCOPE ? member->type->kind == KIND_MESSAGE
                                    : member->type->kind != KIND_UNION || type->kind != KIND_UNION;
}

/* Check what the codecs rely on (REG-4). */
static bool is_valid_type(const struct layout_type *type, enum schema_format format)
{
    bool is_avro = type->kind >= KIND_NULL && type->kind <= KIND_RECORD;
    bool is_valid = type->kind < KIND_NULL || is_avro == (format == SCHEMA_AVRO);

    if (type->kind == KIND_ARRAY || type->kind == KIND_MAP) {
        is_valid &= type->item != nullptr;
    }
    if (type->logical == LOGICAL_WRAPPER || type->logical == LOGICAL_MAP_ENTRY) {
        is_valid &= type->kind == KIND_MESSAGE &&
                    type->member_count == (type->logical == LOGICAL_WRAPPER ? 1 : 2);
    }
    is_valid &= type->kind != KIND_MESSAGE || !type->item || type->item->kind == KIND_SCOPE;
    is_valid &= type->logical == LOGICAL_DECIMAL || type->scale <= SECOND_DIGITS_MAX;
    for (uint32_t index = 0; index < type->member_count; index++) {
        is_valid &= is_valid_member(type, index);
    }
    return is_valid;
}

static bool is_valid_layout(const struct layout *layout)
{
    bool is_valid =
        layout->format == SCHEMA_JSON ||
        (layout->root && (layout->root->kind == KIND_SCOPE) == (layout->format == SCHEMA_PROTOBUF));

    for (const struct layout_type *type = layout->first; type && is_valid; type = type->next) {
        is_valid = is_valid_type(type, layout->format);
    }
    return is_valid;
}

enum pyr_err layout_get(struct bytes data,
                        struct region *region,
                        struct layout *ret_layout,
                        struct pyr_error *reterr)
{
    enum { TYPE_BYTES_MIN = 8 };

    struct loader loader = {.rest = data, .region = region};
    struct layout layout = {0};

    if (load_number(&loader, 1, INT32_MAX) != LAYOUT_VERSION) {
        return err_set(reterr, PYR_ERR_VERSION,
                       "the schema was compiled by a newer version of Pyralog");
    }
    layout.format = (enum schema_format)load_number(&loader, 0, SCHEMA_FORMAT_COUNT - 1);
    layout.type_count = loader.type_count = load_count(&loader, TYPE_BYTES_MIN);
    loader.types = region_alloc(region, loader.type_count, sizeof *loader.types);
    layout.root = loader.types ? load_reference(&loader) : nullptr;
    for (uint32_t index = 0; loader.types && index < loader.type_count && !region->has_failed;
         index++) {
        struct layout_type *type = &loader.types[index];
        load_type(&loader, type);
        type->index = index;
        *(layout.last ? &layout.last->next : &layout.first) = type;
        layout.last = type;
    }
    if (region->has_failed) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a compiled schema");
    }
    if (loader.is_malformed || loader.rest.count > 0 || !is_valid_layout(&layout)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "the compiled schema is damaged");
    }
    *ret_layout = layout;
    return PYR_OK;
}
