/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses Avro schemas as Confluent's registry does: an invalid default or logical type is ignored,
 * and a name may be used before its definition.
 */
#include <ctype.h>

#include "base/assert.h"
#include "schema/codec/codec.h"
#include "schema/codec/logical.h"
#include "schema/parse/definition.h"

enum { DEFAULT_BYTES_MAX = 64 << 10 };

/* A place where a document has a type. */
struct type_use {
    struct json_node *node;
    struct bytes space; /* The enclosing namespace. */
    struct layout_type **slot;
    struct type_use *next;
};

struct avro_parser {
    struct definition *definition;
    struct region *region;
    struct pyr_error *error;
    struct type_use *uses;
    struct type_use **uses_end;
    uint32_t first_index; /* Of the current document's types. */
};

/* -- Names -- */

static bool is_avro_name(struct bytes name)
{
    bool is_valid = name.count > 0 && !isdigit(name.data[0]);

    for (size_t at = 0; at < name.count; at++) {
        is_valid &= name.data[at] >= 0x80 || name.data[at] == '_' || isalnum(name.data[at]);
    }
    return is_valid;
}

static enum pyr_err check_name(const struct avro_parser *parser,
                               const struct json_node *node,
                               struct bytes name)
{
    if (is_avro_name(name)) {
        return PYR_OK;
    }
    return json_refuse(
        parser->error, node,
        "'%.*s' is not a valid name; use letters, digits and '_', and no digit first",
        TEXT_ARGS(name.data ? name : bytes_of_text("")));
}

/* Return the size of the namespace of @full, with its dot. */
static size_t namespace_bytes(struct bytes full)
{
    const uint8_t *dot = full.count > 0 ? memrchr(full.data, '.', full.count) : nullptr;

    return dot ? (size_t)(dot + 1 - full.data) : 0;
}

static struct bytes namespace_of(struct bytes full)
{
    return (struct bytes){full.data, MAX(namespace_bytes(full), 1) - 1};
}

/* Return the full name that @name has in @space. It is null if the region is full. */
static struct bytes qualify(struct region *region, struct bytes space, struct bytes name)
{
    if (space.count == 0 || namespace_bytes(name) > 0) {
        return namespace_bytes(name) == 1 ? bytes_after(name, 1) : name;
    }
    uint8_t *full = region_alloc(region, space.count + 1 + name.count, 1);
    if (!full) {
        return (struct bytes){0};
    }
    memcpy(full, space.data, space.count);
    full[space.count] = '.';
    memcpy(full + space.count + 1, name.data, name.count);
    return (struct bytes){full, space.count + 1 + name.count};
}

/* Return the latest type that is called @full, or NULL. */
static struct layout_type *find_named(const struct avro_parser *parser, struct bytes full)
{
    struct layout_type *found = nullptr;

    for (struct layout_type *type = parser->definition->layout.first; type; type = type->next) {
        found = full.count > 0 && bytes_equal(type->name, full) ? type : found;
    }
    return found;
}

/* Return the kind that @name stands for, or KIND_COUNT if it can only be a named type. */
static enum layout_kind kind_named(struct bytes name, bool may_be_complex)
{
    for (enum layout_kind kind = 0; kind <= KIND_RECORD; kind++) {
        bool is_complex = kind == KIND_ENUM || kind >= KIND_FIXED;
        if (kind != KIND_UNION && (may_be_complex || !is_complex) &&
            bytes_equal(name, bytes_of_text(layout_kinds[kind].name))) {
            return kind;
        }
    }
    return may_be_complex && bytes_equal(name, bytes_of_text("error")) ? KIND_RECORD : KIND_COUNT;
}

/* Qualify the aliases of a named type with its @space. Those of a field have none. */
static enum pyr_err parse_aliases(struct avro_parser *parser,
                                  const struct json_node *node,
                                  struct bytes space)
{
    const struct json_node *aliases = json_get(node, "aliases");
    bool is_valid = !aliases || aliases->kind == JSON_ARRAY;

    JSON_FOREACH (alias, aliases) {
        is_valid &= alias->kind == JSON_STRING;
        alias->link = is_valid ? region_alloc(parser->region, 1, sizeof *alias) : nullptr;
        if (alias->link) {
            alias->link->text = qualify(parser->region, space, alias->text);
        }
    }
    return is_valid ? PYR_OK : json_refuse(parser->error, aliases, "expected an array of strings");
}

/* Name @type, and make its definition say `namespace` exactly if that differs from @space. */
static enum pyr_err define_name(struct avro_parser *parser,
                                struct layout_type *type,
                                struct bytes space)
{
    struct json_node *name = json_get(type->source, "name");
    struct json_node *given = json_get(type->source, "namespace");
    if (!json_is(name, JSON_STRING)) {
        return json_refuse(parser->error, type->source, "a %s needs a name",
                           layout_kinds[type->kind].name);
    }
    const struct bytes full =
        qualify(parser->region, json_is(given, JSON_STRING) ? given->text : space, name->text);
    struct json_node *own = region_alloc(parser->region, 1, sizeof *own);
    if (!own || !full.data) {
        return definition_too_large(parser->error);
    }
    name->text = bytes_after(full, namespace_bytes(full));
    TRY(check_name(parser, name, name->text));
    const struct layout_type *other = find_named(parser, full);
    if ((other && other->index >= parser->first_index) || kind_named(full, false) != KIND_COUNT) {
        return json_refuse(parser->error, name, "the type '%.*s' is already defined",
                           TEXT_ARGS(full));
    }
    type->name = full;
    for (; given; given = json_get(type->source, "namespace")) {
        json_remove(given);
    }
    if (!bytes_equal(namespace_of(full), space)) {
        *own = (struct json_node){.kind = JSON_STRING,
                                  .name = bytes_of_text("namespace"),
                                  .text = namespace_of(full)};
        json_prepend(type->source, own);
    }
    return parse_aliases(parser, type->source, namespace_of(full));
}

/* -- Types -- */

static enum pyr_err add_use(struct avro_parser *parser,
                            struct json_node *node,
                            struct bytes space,
                            struct layout_type **slot)
{
    struct type_use *use = region_alloc(parser->region, 1, sizeof *use);
    if (!use) {
        return definition_too_large(parser->error);
    }
    *use = (struct type_use){.node = node, .space = space, .slot = slot};
    *parser->uses_end = use;
    parser->uses_end = &use->next;
    return PYR_OK;
}

/* Like add_use, for the attribute @name of @object. */
static enum pyr_err add_attribute_use(struct avro_parser *parser,
                                      const struct json_node *object,
                                      const char *name,
                                      struct bytes space,
                                      struct layout_type **slot)
{
    struct json_node *node = json_get(object, name);

    return node ? add_use(parser, node, space, slot)
                : json_refuse(parser->error, object, "the attribute '%s' is missing", name);
}

static enum pyr_err parse_member(struct avro_parser *parser,
                                 struct layout_type *type,
                                 struct layout_member *member,
                                 struct bytes space)
{
    struct json_node *node = member->source;

    if (type->kind == KIND_UNION) {
        return add_use(parser, node, space, &member->type);
    }
    const struct bytes name = json_text(type->kind == KIND_ENUM ? node : json_get(node, "name"));
    TRY(check_name(parser, node, name));
    if (layout_find_member(type, name)) {
        return json_refuse(parser->error, node, "'%.*s' appears twice in %.*s", TEXT_ARGS(name),
                           TEXT_ARGS(type->name));
    }
    member->name = name;
    if (type->kind == KIND_ENUM) {
        return PYR_OK;
    }
    TRY(parse_aliases(parser, node, (struct bytes){0}));
    return add_attribute_use(parser, node, "type", namespace_of(type->name), &member->type);
}

/* Parse the fields, symbols or branches of @type. */
static enum pyr_err parse_members(struct avro_parser *parser,
                                  struct layout_type *type,
                                  struct bytes space)
{
    const char *attribute = type->kind == KIND_ENUM ? "symbols" : "fields";
    const struct json_node *list =
        type->kind == KIND_UNION ? type->source : json_get(type->source, attribute);
    if (!json_is(list, JSON_ARRAY)) {
        return json_refuse(parser->error, type->source, "the attribute '%s' must be an array",
                           attribute);
    }
    type->members = region_alloc(parser->region, list->count, sizeof *type->members);
    if (!type->members) {
        return definition_too_large(parser->error);
    }
    JSON_FOREACH (node, list) {
        struct layout_member *member = &type->members[type->member_count++];
        member->source = node;
        TRY(parse_member(parser, type, member, space));
    }
    const struct json_node *fallback =
        type->kind == KIND_ENUM ? json_get(type->source, "default") : nullptr;
    if (fallback && !layout_find_member(type, json_text(fallback))) {
        return json_refuse(parser->error, fallback, "the default must be one of the symbols");
    }
    return PYR_OK;
}

static void parse_logical_type(struct layout_type *type)
{
    static const struct {
        const char *name;
        enum layout_kind kind;
        uint32_t bytes;
        enum layout_logical logical;
        uint32_t scale;
    } known[] = {
        {"date", KIND_INT, 0, LOGICAL_DATE, 0},
        {"time-millis", KIND_INT, 0, LOGICAL_TIME, 3},
        {"time-micros", KIND_LONG, 0, LOGICAL_TIME, 6},
        {"timestamp-millis", KIND_LONG, 0, LOGICAL_TIMESTAMP, 3},
        {"timestamp-micros", KIND_LONG, 0, LOGICAL_TIMESTAMP, 6},
        {"timestamp-nanos", KIND_LONG, 0, LOGICAL_TIMESTAMP, 9},
        {"local-timestamp-millis", KIND_LONG, 0, LOGICAL_LOCAL_TIMESTAMP, 3},
        {"local-timestamp-micros", KIND_LONG, 0, LOGICAL_LOCAL_TIMESTAMP, 6},
        {"local-timestamp-nanos", KIND_LONG, 0, LOGICAL_LOCAL_TIMESTAMP, 9},
        {"uuid", KIND_FIXED, UUID_BYTES, LOGICAL_UUID, 0},
        {"duration", KIND_FIXED, 12, LOGICAL_DURATION, 0},
    };
    const struct json_node *name = json_get(type->source, "logicalType");
    int64_t precision = json_get_int(type->source, "precision", 0);
    int64_t scale = json_get_int(type->source, "scale", 0);

    for (size_t index = 0; index < COUNT_OF(known); index++) {
        if (json_text_is(name, known[index].name) && type->kind == known[index].kind &&
            type->bytes == known[index].bytes) {
            type->logical = known[index].logical;
            type->scale = known[index].scale;
        }
    }
    if (json_text_is(name, "decimal") && (type->kind == KIND_BYTES || type->kind == KIND_FIXED) &&
        precision > 0 && scale >= 0 && scale <= MIN(precision, DECIMAL_DIGITS_MAX)) {
        type->logical = LOGICAL_DECIMAL;
        type->scale = (uint32_t)scale;
        type->precision = (uint32_t)MIN(precision, DECIMAL_DIGITS_MAX);
    }
}

static enum pyr_err parse_attributes(struct avro_parser *parser,
                                     struct layout_type *type,
                                     struct bytes space)
{
    int64_t bytes = json_get_int(type->source, "size", -1);

    switch ((uint32_t)type->kind) {
    case KIND_RECORD:
    case KIND_ENUM:
        TRY(define_name(parser, type, space));
        return parse_members(parser, type, space);
    case KIND_UNION:
        return parse_members(parser, type, space);
    case KIND_ARRAY:
    case KIND_MAP:
        return add_attribute_use(parser, type->source, type->kind == KIND_MAP ? "values" : "items",
                                 space, &type->item);
    case KIND_FIXED:
        if (bytes < 0 || bytes > INT32_MAX) {
            return json_refuse(parser->error, type->source,
                               "a fixed needs a size that is not negative");
        }
        type->bytes = (uint32_t)bytes;
        return define_name(parser, type, space);
    default:
        return PYR_OK;
    }
}

/* Turn the object @node into the string @name: {"type": "int"} is "int". */
static void replace_with_name(struct json_node *node, struct bytes name)
{
    node->kind = JSON_STRING;
    node->text = name;
    node->child = nullptr;
    node->count = 0;
}

/* Fill the slot of @use, unless it refers to a named type. */
static enum pyr_err parse_use(struct avro_parser *parser, const struct type_use *use)
{
    struct json_node *node = use->node;
    const struct bytes name = json_text(node->kind == JSON_OBJECT ? json_get(node, "type") : node);
    if (!name.data && node->kind != JSON_ARRAY) {
        return json_refuse(
            parser->error, node,
            "expected the name of a type, a union, or an object whose 'type' is a string");
    }
    enum layout_kind kind = name.data ? kind_named(name, node->kind == JSON_OBJECT) : KIND_UNION;
    if (node->kind == JSON_OBJECT &&
        (kind == KIND_COUNT || (node->count == 1 && kind == kind_named(name, false)))) {
        replace_with_name(node, name);
    }
    if (kind == KIND_COUNT) {
        return PYR_OK;
    }
    struct layout_type *type = *use->slot =
        layout_add(&parser->definition->layout, kind, parser->region);
    if (!type) {
        return definition_too_large(parser->error);
    }
    type->source = node;
    TRY(parse_attributes(parser, type, use->space));
    parse_logical_type(type);
    return PYR_OK;
}

/* Fill the slot of @use, which refers to a named type, and give it the shortest spelling. */
static enum pyr_err resolve_use(struct avro_parser *parser, const struct type_use *use)
{
    struct bytes *name = &use->node->text;
    struct layout_type *type = find_named(parser, qualify(parser->region, use->space, *name));

    type = type ? type : find_named(parser, *name);
    if (!type) {
        return json_refuse(
            parser->error, use->node,
            "the type '%.*s' is not defined; define it, or add a reference to its subject",
            TEXT_ARGS(*name));
    }
    const struct bytes local = bytes_after(type->name, namespace_bytes(type->name));
    if (bytes_equal(namespace_of(type->name), use->space) &&
        kind_named(local, true) == KIND_COUNT) {
        *name = local;
    }
    *use->slot = type;
    return PYR_OK;
}

static enum pyr_err check_union(const struct avro_parser *parser, const struct layout_type *type)
{
    for (uint32_t index = 0; index < type->member_count; index++) {
        const struct layout_member *branch = &type->members[index];
        const struct layout_member *twin = type->members;
        while (twin->type->kind != branch->type->kind ||
               !bytes_equal(twin->type->name, branch->type->name)) {
            twin++;
        }
        if (branch->type->kind == KIND_UNION) {
            return json_refuse(parser->error, branch->source, "a union cannot contain a union");
        }
        if (twin != branch) {
            return json_refuse(parser->error, branch->source, "the union has '%.*s' twice",
                               TEXT_ARGS(layout_type_name(branch->type)));
        }
    }
    return PYR_OK;
}

static enum pyr_err parse_document(struct avro_parser *parser, struct bytes text)
{
    struct definition *definition = parser->definition;

    parser->uses_end = &parser->uses;
    parser->first_index = definition->layout.type_count;
    definition->layout.root = nullptr;
    TRY(json_tree_parse(text, parser->region, &definition->tree, parser->error));
    TRY(add_use(parser, definition->tree, (struct bytes){0}, &definition->layout.root));
    for (const struct type_use *use = parser->uses; use; use = use->next) {
        TRY(parse_use(parser, use));
    }
    for (const struct type_use *use = parser->uses; use; use = use->next) {
        TRY(*use->slot ? PYR_OK : resolve_use(parser, use));
    }
    for (const struct type_use *use = parser->uses; use; use = use->next) {
        ASSERT(*use->slot);
        TRY((*use->slot)->kind == KIND_UNION ? check_union(parser, *use->slot) : PYR_OK);
    }
    return PYR_OK;
}

/* -- Finishing -- */

/* Move the attributes of @object that have the @count @names to its front, in that order. */
static void order_attributes(struct json_node *object, const char *const *names, size_t count)
{
    while (count > 0) {
        struct json_node *attribute = json_get(object, names[--count]);
        /* Only the last of several with one name counts, and the others must not follow it. */
        for (struct json_node *same; (same = json_get(object, names[count]));) {
            json_remove(same);
        }
        if (attribute) {
            json_prepend(object, attribute);
        }
    }
}

static void finish_field(struct region *region, struct layout_member *field, struct outbuf *scratch)
{
    static const char *const order[] = {"name", "type", "doc", "default", "order", "aliases"};
    const struct json_node *value = json_get(field->source, "default");

    order_attributes(field->source, order, COUNT_OF(order));
    outbuf_clear(scratch);
    if (value && avro_encode_default(field->type, value, scratch)) {
        field->default_value = region_copy(region, outbuf_bytes(scratch));
    }
}

enum pyr_err avro_parse(struct definition *definition, struct pyr_error *reterr)
{
    static const char *const order[] = {"type",    "name",    "namespace", "doc",    "fields",
                                        "symbols", "default", "items",     "values", "size"};
    struct region *region = definition->region;
    struct avro_parser parser = {.definition = definition, .region = region, .error = reterr};
    struct outbuf scratch = {.io = region->io, .bytes_max = DEFAULT_BYTES_MAX};

    JSON_FOREACH (document, definition->documents) {
        enum pyr_err err = parse_document(&parser, json_text(json_get(document, "schema")));
        if (err != PYR_OK) {
            definition_blame(document, reterr);
            return err;
        }
    }
    if (definition->normalizes) {
        json_tree_sort(definition->tree, region);
    }
    for (struct layout_type *type = definition->layout.first; type; type = type->next) {
        order_attributes(type->source, order, COUNT_OF(order));
        for (uint32_t index = 0; type->kind == KIND_RECORD && index < type->member_count; index++) {
            finish_field(region, &type->members[index], &scratch);
        }
    }
    outbuf_free(&scratch);
    return region->has_failed ? definition_too_large(reterr) : PYR_OK;
}

/* Return whether Avro defines the attribute @name, but not for the unnamed type @kind. */
static bool is_ignored_attribute(enum layout_kind kind, struct bytes name)
{
    static const char *const of_named_types[] = {"name",   "namespace", "doc", "aliases",
                                                 "fields", "symbols",   "size"};

    for (size_t index = 0; index < COUNT_OF(of_named_types); index++) {
        if (bytes_equal(name, bytes_of_text(of_named_types[index]))) {
            return true;
        }
    }
    return (kind != KIND_ARRAY && bytes_equal(name, bytes_of_text("items"))) ||
           (kind != KIND_MAP && bytes_equal(name, bytes_of_text("values")));
}

/* Drop the ignored attributes of the unnamed @type, and return whether it had any. */
static bool drop_attributes_of(const struct layout_type *type)
{
    struct json_node *node = type->source;
    bool has_dropped = false;

    for (struct json_node *attribute = node->child, *next; attribute; attribute = next) {
        next = attribute->next;
        if (is_ignored_attribute(type->kind, attribute->name)) {
            json_remove(attribute);
            has_dropped = true;
        }
    }
    if (node->count == 1) {
        replace_with_name(node, json_text(json_get(node, "type")));
    }
    return has_dropped;
}

bool avro_drop_ignored_attributes(struct definition *definition)
{
    bool has_dropped = false;

    for (struct layout_type *type = definition->layout.first; type; type = type->next) {
        bool is_named =
            type->kind == KIND_RECORD || type->kind == KIND_ENUM || type->kind == KIND_FIXED;
        if (!is_named && type->source->kind == JSON_OBJECT) {
            has_dropped |= drop_attributes_of(type);
        }
    }
    return has_dropped;
}
