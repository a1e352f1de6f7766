/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds the layout of a Protobuf schema from the descriptors that libprotobuf has linked. It has
 * all messages of the schema, and the imported types that they use.
 */
#include <stdlib.h>
#include <strings.h>

#include "schema/parse/definition.h"

/* A message or an enum of any file. */
struct declaration {
    struct json_node *node;
    struct bytes name; /* The full name. */
    enum layout_kind kind;
    const struct json_node *file;
    struct layout_type *type; /* NULL until it is needed. */
    struct declaration *next;
};

struct protobuf_parser {
    struct definition *definition;
    struct region *region;
    struct bytes parts[PROTOBUF_PART_COUNT];
    const struct json_node *schema_file;
    struct declaration *declarations;
    struct declaration **declarations_end;
    struct layout_type *scalars[KIND_COUNT];
};

/* -- Calling libprotobuf -- */

static void keep_part(void *ctx, enum protobuf_part part, const char *data, size_t bytes)
{
    struct protobuf_parser *parser = ctx;

    parser->parts[part] = region_copy(parser->region, (struct bytes){(const uint8_t *)data, bytes});
}

/* The text of a file has spaces or semicolons, so it cannot be mistaken for base64. */
static struct protobuf_file file_of(struct region *region, const struct json_node *document)
{
    const struct bytes name =
        document->next ? json_text(json_get(document, "name")) : bytes_of_text("default");
    struct bytes data = json_text(json_get(document, "schema"));
    struct outbuf decoded = {.io = region->io, .bytes_max = region->bytes_max};
    bool is_descriptor = data.count > 0 && outbuf_decode_base64(&decoded, data);

    region->has_failed |= decoded.has_failed;
    data = is_descriptor ? region_copy(region, outbuf_bytes(&decoded)) : data;
    outbuf_free(&decoded);
    return (struct protobuf_file){(const char *)name.data, name.count, (const char *)data.data,
                                  data.count, is_descriptor};
}

static enum pyr_err compile_files(struct protobuf_parser *parser, struct pyr_error *reterr)
{
    struct definition *definition = parser->definition;
    struct protobuf_file *files =
        region_alloc(parser->region, definition->documents->count, sizeof *files);
    struct protobuf_request request = {files, 0, definition->normalizes, keep_part, parser};

    JSON_FOREACH (document, files ? definition->documents : nullptr) {
        const struct protobuf_file file = file_of(parser->region, document);
        files[request.file_count++] = file;
        if (!document->next) {
            definition->was_descriptor = file.is_descriptor && !definition->was_text;
        }
    }
    if (!parser->region->has_failed) {
        definition->compile_protobuf(&request);
    }
    if (parser->region->has_failed) {
        return definition_too_large(reterr);
    }
    const struct bytes error = parser->parts[PROTOBUF_PART_ERROR];
    if (error.data) {
        return err_set(reterr, PYR_ERR_INVALID, "%.*s", (int)error.count, (const char *)error.data);
    }
    /* The text is stored in JSON. A descriptor can have any bytes in its names of imports. */
    return strbuf_is_utf8(parser->parts[PROTOBUF_PART_TEXT])
               ? PYR_OK
               : err_set(reterr, PYR_ERR_INVALID, "the schema is not valid UTF-8");
}

/* -- Declarations -- */

/* Add the declarations in @list, whose full names start with @scope. */
static void declare_all(struct protobuf_parser *parser,
                        const struct json_node *list,
                        enum layout_kind kind,
                        struct bytes scope,
                        const struct json_node *file)
{
    JSON_FOREACH (node, list) {
        const struct bytes name = json_text(json_get(node, "name"));
        size_t capacity = scope.count + name.count + 2;
        char *full = region_alloc(parser->region, capacity, 1);
        struct declaration *added = region_alloc(parser->region, 1, sizeof *added);
        if (!full || !added) {
            return;
        }
        struct strbuf text = strbuf_of(full, capacity);
        strbuf_put_bytes(&text, scope);
        strbuf_put(&text, scope.count > 0 ? "." : "");
        strbuf_put_bytes(&text, name);
        *added = (struct declaration){.node = node,
                                      .name = bytes_of_text(full),
                                      .kind = kind,
                                      .file = file};
        *parser->declarations_end = added;
        parser->declarations_end = &added->next;
    }
}

static void declare_files(struct protobuf_parser *parser, const struct json_node *files)
{
    parser->declarations_end = &parser->declarations;
    JSON_FOREACH (file, files) {
        const struct bytes package = json_text(json_get(file, "package"));
        declare_all(parser, json_get(file, "messageType"), KIND_MESSAGE, package, file);
        declare_all(parser, json_get(file, "enumType"), KIND_ENUM, package, file);
    }
    for (const struct declaration *outer = parser->declarations; outer; outer = outer->next) {
        declare_all(parser, json_get(outer->node, "nestedType"), KIND_MESSAGE, outer->name,
                    outer->file);
        declare_all(parser, json_get(outer->node, "enumType"), KIND_ENUM, outer->name, outer->file);
    }
}

static bool is_map_entry(const struct json_node *message)
{
    return json_is(json_get(json_get(message, "options"), "mapEntry"), JSON_TRUE);
}

static enum layout_logical logical_of(const struct declaration *declaration)
{
    const struct json_node *file = json_get(declaration->file, "name");
    const struct json_node *fields = json_get(declaration->node, "field");

    if (json_text_is(file, "google/protobuf/wrappers.proto") && fields && fields->count == 1 &&
        !json_get(fields->child, "typeName")) {
        return LOGICAL_WRAPPER;
    }
    if (bytes_equal(declaration->name, bytes_of_text("google.protobuf.Timestamp"))) {
        return LOGICAL_TIMESTAMP;
    }
    if (bytes_equal(declaration->name, bytes_of_text("google.protobuf.Duration"))) {
        return LOGICAL_DURATION;
    }
    if (bytes_equal(declaration->name, bytes_of_text("confluent.type.Decimal"))) {
        return LOGICAL_DECIMAL;
    }
    return is_map_entry(declaration->node) && fields && fields->count == 2 ? LOGICAL_MAP_ENTRY
                                                                           : LOGICAL_NONE;
}

/* Return the type that @node declares or, without @node, the one with the full @name. Its members
 * are added later. Returns NULL if the region is full. */
static struct layout_type *type_declared(struct protobuf_parser *parser,
                                         const struct json_node *node,
                                         struct bytes name)
{
    struct declaration *found = parser->declarations;

    while (found && (node ? found->node != node : !bytes_equal(found->name, name))) {
        found = found->next;
    }
    if (!found || found->type) {
        return found ? found->type : nullptr;
    }
    struct layout_type *type = found->type =
        layout_add(&parser->definition->layout, found->kind, parser->region);
    if (type) {
        type->name = found->name;
        type->logical = found->kind == KIND_MESSAGE ? logical_of(found) : LOGICAL_NONE;
        type->source = found->node;
        type->is_imported = found->file != parser->schema_file;
    }
    return type;
}

/* -- Members -- */

/* Return the scope of the messages in @list. A client that has sent a descriptor counts the entries
 * of maps among them, and a client that has sent text does not. */
static struct layout_type *scope_of(struct protobuf_parser *parser, const struct json_node *list)
{
    struct layout_type *scope = layout_add(&parser->definition->layout, KIND_SCOPE, parser->region);
    struct layout_member *members =
        region_alloc(parser->region, list ? list->count : 0, sizeof *members);
    if (!scope || !members) {
        return nullptr;
    }
    scope->members = members;
    JSON_FOREACH (node, list) {
        if (parser->definition->was_descriptor || !is_map_entry(node)) {
            members[scope->member_count++].type = type_declared(parser, node, (struct bytes){0});
        }
    }
    return scope;
}

static struct layout_type *type_of_field(struct protobuf_parser *parser,
                                         const struct json_node *field)
{
    const struct bytes code = json_text(json_get(field, "type")); /* Such as "TYPE_SINT32". */
    const struct bytes name = json_text(json_get(field, "typeName"));
    size_t skipped = strlen("TYPE_");
    enum layout_kind kind = 0;

    while (kind < KIND_GROUP &&
           (code.count <= skipped ||
            strncasecmp(layout_kinds[kind].name, (const char *)code.data + skipped,
                        code.count - skipped) != 0)) {
        kind++;
    }
    if (name.count > 0 && kind != KIND_GROUP) {
        return type_declared(parser, nullptr, bytes_after(name, 1)); /* It starts with a dot. */
    }
    if (!parser->scalars[kind]) {
        parser->scalars[kind] = layout_add(&parser->definition->layout, kind, parser->region);
    }
    return parser->scalars[kind];
}

static bool is_in_proto3(const struct json_node *node)
{
    while (node->parent->parent->parent) { /* The files are in {"file": [...]}. */
        node = node->parent;
    }
    return json_text_is(json_get(node, "syntax"), "proto3");
}

static void define_field(struct protobuf_parser *parser,
                         const struct json_node *message,
                         struct layout_member *field)
{
    const struct json_node *node = field->source;
    const struct json_node *label = json_get(node, "label");
    const struct json_node *packed = json_get(json_get(node, "options"), "packed");
    const struct json_node *oneof = json_first(json_get(message, "oneofDecl"));
    bool is_optional = json_is(json_get(node, "proto3Optional"), JSON_TRUE);
    int64_t oneof_index = is_optional ? -1 : json_get_int(node, "oneofIndex", -1);

    for (int64_t index = 0; oneof && index < oneof_index; index++) {
        oneof = oneof->next;
    }
    field->oneof = json_text(json_get(oneof_index >= 0 ? oneof : nullptr, "name"));
    field->json_name = json_text(json_get(node, "jsonName"));
    field->type = type_of_field(parser, node);
    field->is_packed = packed ? packed->kind == JSON_TRUE : is_in_proto3(node);
    if (json_text_is(label, "LABEL_REPEATED") || json_text_is(label, "LABEL_REQUIRED")) {
        field->label = json_text_is(label, "LABEL_REPEATED") ? LABEL_REPEATED : LABEL_REQUIRED;
    } else if (is_optional || (oneof_index < 0 && !is_in_proto3(node))) {
        field->label = LABEL_OPTIONAL;
    }
}

static int compare_numbers(const void *left, const void *right)
{
    return ((const struct layout_member *)left)->number -
           ((const struct layout_member *)right)->number;
}

static void define_members(struct protobuf_parser *parser, struct layout_type *type)
{
    const struct json_node *list =
        json_get(type->source, type->kind == KIND_ENUM ? "value" : "field");
    const struct json_node *nested = json_get(type->source, "nestedType");

    type->item = nested && !type->is_imported ? scope_of(parser, nested) : nullptr;
    type->members = region_alloc(parser->region, list ? list->count : 0, sizeof *type->members);
    JSON_FOREACH (node, type->members ? list : nullptr) {
        struct layout_member *member = &type->members[type->member_count++];
        member->name = json_text(json_get(node, "name"));
        member->number = (int32_t)json_get_int(node, "number", 0);
        member->source = node;
        if (type->kind == KIND_MESSAGE) {
            define_field(parser, type->source, member);
        }
    }
    if (type->members && type->kind == KIND_MESSAGE) {
        qsort(type->members, type->member_count, sizeof *type->members, compare_numbers);
    }
}

enum pyr_err protobuf_parse(struct definition *definition, struct pyr_error *reterr)
{
    struct protobuf_parser parser = {.definition = definition, .region = definition->region};
    struct layout *layout = &definition->layout;
    struct json_node *set = nullptr;

    if (!definition->compile_protobuf) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "this program cannot parse Protobuf schemas, because it was built without "
                       "libprotobuf, or cannot load libpyralog_protobuf.so");
    }
    TRY(compile_files(&parser, reterr));
    TRY(json_tree_parse(parser.parts[PROTOBUF_PART_JSON], parser.region, &set, reterr));
    parser.schema_file = json_first(json_get(set, "file"));
    declare_files(&parser, json_get(set, "file"));
    layout->root = scope_of(&parser, json_get(parser.schema_file, "messageType"));
    for (struct layout_type *type = layout->first; type && !parser.region->has_failed;
         type = type->next) {
        if (type->source) {
            define_members(&parser, type);
        }
    }
    if (!layout->root || parser.region->has_failed) {
        return definition_too_large(reterr);
    }
    layout->root->name = json_text(json_get(parser.schema_file, "package"));
    layout->root->name = layout->root->name.data ? layout->root->name : bytes_of_text("");
    definition->text = parser.parts[PROTOBUF_PART_TEXT];
    definition->descriptor = parser.parts[PROTOBUF_PART_DESCRIPTOR];
    return PYR_OK;
}
