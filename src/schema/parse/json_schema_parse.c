/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the keywords of a JSON Schema, of any draft from 4 to 2020-12, and resolves its $refs.
 */
#include <stdlib.h>

#include "schema/parse/definition.h"

/* What the value of a keyword is. */
enum shape {
    SHAPE_ANY,
    SHAPE_TEXT,
    SHAPE_BOOLEAN,
    SHAPE_NUMBER,
    SHAPE_BOUND, /* A number or, in draft 4, a boolean. */
    SHAPE_LIST,
    SHAPE_NAMES,
    SHAPE_TYPES,
    SHAPE_NAME_MAP,
    /* The remaining shapes contain schemas. */
    SHAPE_SCHEMA,
    SHAPE_ITEMS, /* A schema, or a list of them. */
    SHAPE_SCHEMA_LIST,
    SHAPE_SCHEMA_MAP,
    SHAPE_DEPENDENCIES, /* A map of schemas and lists of names. */
    SHAPE_DEFINITIONS,  /* A map of schemas that matter only through a $ref. */
};

/* The keywords that constrain a value. All others are annotations. */
static const struct {
    enum shape shape;
    const char *names; /* Each is followed by a space. */
} keywords[] = {
    {SHAPE_ANY, "const $dynamicRef $recursiveRef "},
    {SHAPE_TEXT, "$ref pattern "},
    {SHAPE_BOOLEAN, "uniqueItems "},
    {SHAPE_NUMBER, "minimum maximum multipleOf minLength maxLength minItems maxItems minProperties "
                   "maxProperties minContains maxContains "},
    {SHAPE_BOUND, "exclusiveMinimum exclusiveMaximum "},
    {SHAPE_LIST, "enum "},
    {SHAPE_NAMES, "required "},
    {SHAPE_TYPES, "type "},
    {SHAPE_NAME_MAP, "dependentRequired "},
    {SHAPE_SCHEMA, "not if then else contains propertyNames additionalProperties additionalItems "
                   "unevaluatedProperties unevaluatedItems "},
    {SHAPE_ITEMS, "items "},
    {SHAPE_SCHEMA_LIST, "allOf anyOf oneOf prefixItems "},
    {SHAPE_SCHEMA_MAP, "properties patternProperties dependentSchemas "},
    {SHAPE_DEPENDENCIES, "dependencies "},
    {SHAPE_DEFINITIONS, "definitions $defs "},
};

enum { REFERENCE_CHAIN_MAX = 64 };

/* A node that must be a schema. */
struct schema_place {
    struct json_node *node;
    struct schema_place *next;
};

struct json_schema_parser {
    struct definition *definition;
    struct pyr_error *error;
    struct schema_place *places;
    struct schema_place **places_end;
};

static bool is_listed(const char *names, struct bytes name)
{
    for (const char *at = names; *at; at = strchr(at, ' ') + 1) {
        if (bytes_equal((struct bytes){(const uint8_t *)at, strcspn(at, " ")}, name)) {
            return true;
        }
    }
    return false;
}

/* Return the index of @name in `keywords`, or their count. */
static size_t keyword_index(struct bytes name)
{
    size_t index = 0;

    while (index < COUNT_OF(keywords) && !is_listed(keywords[index].names, name)) {
        index++;
    }
    return index;
}

bool json_schema_is_constraint(struct bytes name)
{
    size_t index = keyword_index(name);

    return index < COUNT_OF(keywords) && keywords[index].shape != SHAPE_DEFINITIONS;
}

const struct json_node *json_schema_resolve(const struct json_node *schema)
{
    for (int hops = 0; schema && schema->link && hops < REFERENCE_CHAIN_MAX; hops++) {
        schema = schema->link;
    }
    return schema;
}

/* -- References -- */

/* Return whether @path, after a slash, ends with the relative @name. */
static bool ends_with_path(struct bytes whole, struct bytes part)
{
    while (part.count > 0 && (part.data[0] == '.' || part.data[0] == '/')) {
        part = bytes_after(part, 1);
    }
    size_t skipped = whole.count - MIN(part.count, whole.count);
    return part.count > 0 && bytes_equal(bytes_after(whole, skipped), part) &&
           (skipped == 0 || whole.data[skipped - 1] == '/');
}

/* Return the schema in @root that the id or anchor @name stands for, or NULL. */
static struct json_node *find_identified(struct json_node *root, struct bytes name, bool is_anchor)
{
    for (struct json_node *node = root; node; node = json_walk(root, node)) {
        struct bytes id = json_text(node);
        if (!id.data ||
            !is_listed(is_anchor ? "$id id $anchor $dynamicAnchor " : "$id id ", node->name)) {
            continue;
        }
        id.count -= id.count > 0 && id.data[id.count - 1] == '#';
        id = id.count > 0 && id.data[0] == '#' ? bytes_after(id, 1) : id;
        if (bytes_equal(id, name) || (!is_anchor && ends_with_path(id, name))) {
            return node->parent;
        }
    }
    return nullptr;
}

/* Return the parsed document or the embedded schema that @address stands for in @root, or NULL. */
static struct json_node *find_document(const struct json_schema_parser *parser,
                                       struct json_node *root,
                                       struct bytes address)
{
    struct json_node *similar = nullptr;

    JSON_FOREACH (document, parser->definition->documents) {
        const struct bytes name = json_text(json_get(document, "name"));
        if (document->link && name.data && bytes_equal(name, address)) {
            return document->link;
        }
        if (document->link && name.data &&
            (ends_with_path(name, address) || ends_with_path(address, name))) {
            similar = document->link;
        }
    }
    struct json_node *embedded = find_identified(root, address, false);
    return embedded ? embedded : similar;
}

/* Take the first step of the JSON pointer *@rest, which starts with a slash, into @step. */
static void take_pointer_step(struct bytes *rest, struct strbuf *step)
{
    size_t at = 1;

    strbuf_clear(step);
    for (; at < rest->count && rest->data[at] != '/'; at++) {
        uint8_t byte = rest->data[at];
        if (byte == '~' && at + 1 < rest->count) {
            byte = rest->data[++at] == '1' ? '/' : '~';
        } else if (byte == '%' && at + 2 < rest->count) {
            byte = (uint8_t)strtol(
                (const char[]){(char)rest->data[at + 1], (char)rest->data[at + 2], 0}, nullptr, 16);
            at += 2;
        }
        strbuf_put_bytes(step, (struct bytes){&byte, 1});
    }
    *rest = bytes_after(*rest, at);
}

static struct json_node *follow_pointer(struct json_node *node, struct bytes pointer)
{
    char data[1024];
    struct strbuf step = strbuf_of(data, sizeof data);

    while (node && pointer.count > 0) {
        take_pointer_step(&pointer, &step);
        if (node->kind != JSON_ARRAY) {
            node = json_find(node, (struct bytes){(const uint8_t *)data, step.count});
            continue;
        }
        node = node->child;
        for (long index = strtol(data, nullptr, 10); node && index > 0; index--) {
            node = node->next;
        }
    }
    return node;
}

static struct json_node *find_target(const struct json_schema_parser *parser,
                                     const struct json_node *reference)
{
    const struct bytes text = reference->text;
    const uint8_t *mark = memchr(text.data, '#', text.count);
    const struct bytes address = {text.data, mark ? (size_t)(mark - text.data) : text.count};
    const struct bytes fragment = bytes_after(text, address.count + (mark != nullptr));
    struct json_node *base = reference->parent;

    for (; base->parent; base = base->parent) { /* An embedded schema may have its own id. */
        bool is_local = address.count == 0 && json_is(json_get(base, "$id"), JSON_STRING);
        if (is_local && fragment.count > 0 && fragment.data[0] == '/' &&
            follow_pointer(base, fragment)) {
            break;
        }
    }
    base = address.count > 0 ? find_document(parser, base, address) : base;
    if (fragment.count > 0 && fragment.data[0] != '/') {
        return base ? find_identified(base, fragment, true) : nullptr;
    }
    return follow_pointer(base, fragment);
}

/* -- Keywords -- */

static enum pyr_err add_place(struct json_schema_parser *parser, struct json_node *node)
{
    if (node->kind != JSON_OBJECT && node->kind != JSON_TRUE && node->kind != JSON_FALSE) {
        return json_refuse(parser->error, node,
                           "expected a schema, which is an object, true or false");
    }
    if (node->is_marked) {
        return PYR_OK;
    }
    struct schema_place *place = region_alloc(parser->definition->region, 1, sizeof *place);
    if (!place) {
        return definition_too_large(parser->error);
    }
    node->is_marked = true;
    place->node = node;
    *parser->places_end = place;
    parser->places_end = &place->next;
    return PYR_OK;
}

static bool is_name_list(const struct json_node *list)
{
    bool is_valid = list->kind == JSON_ARRAY;

    JSON_FOREACH (name, list) {
        is_valid &= name->kind == JSON_STRING;
    }
    return is_valid;
}

static bool is_type_list(const struct json_node *types)
{
    static const char names[] = "null boolean integer number string array object ";
    bool is_valid = types->kind == JSON_ARRAY || is_listed(names, json_text(types));

    JSON_FOREACH (type, types) {
        is_valid &= is_listed(names, json_text(type));
    }
    return is_valid;
}

static bool is_name_map(const struct json_node *map)
{
    bool is_valid = map->kind == JSON_OBJECT;

    JSON_FOREACH (list, map) {
        is_valid &= is_name_list(list);
    }
    return is_valid;
}

/* Draft 4 of JSON Schema has booleans for the exclusive bounds. */
static bool is_number_for(const struct json_node *value, enum shape shape)
{
    bool is_boolean = value->kind == JSON_TRUE || value->kind == JSON_FALSE;

    return value->kind == JSON_NUMBER || (shape == SHAPE_BOUND && is_boolean);
}

/* Return what @value must be instead, or NULL if it has @shape. Its schemas are not checked. */
static const char *expectation_of(const struct json_node *value, enum shape shape)
{
    bool is_boolean = value->kind == JSON_TRUE || value->kind == JSON_FALSE;

    switch ((uint32_t)shape) {
    case SHAPE_TEXT:
        return value->kind == JSON_STRING ? nullptr : "a string";
    case SHAPE_BOOLEAN:
        return is_boolean ? nullptr : "true or false";
    case SHAPE_NUMBER:
    case SHAPE_BOUND:
        return is_number_for(value, shape) ? nullptr : "a number";
    case SHAPE_LIST:
    case SHAPE_SCHEMA_LIST:
        return value->kind == JSON_ARRAY ? nullptr : "an array";
    case SHAPE_NAMES:
        return is_name_list(value) ? nullptr : "an array of strings";
    case SHAPE_TYPES:
        return is_type_list(value)
                   ? nullptr
                   : "null, boolean, integer, number, string, array, object, or a list of them";
    case SHAPE_NAME_MAP:
        return is_name_map(value) ? nullptr : "an object of arrays of strings";
    default:
        return shape < SHAPE_SCHEMA_MAP || value->kind == JSON_OBJECT ? nullptr : "an object";
    }
}

static enum pyr_err check_keyword(struct json_schema_parser *parser,
                                  struct json_node *value,
                                  enum shape shape)
{
    const char *expected = expectation_of(value, shape);

    if (expected) {
        return json_refuse(parser->error, value, "expected %s", expected);
    }
    if (shape == SHAPE_SCHEMA || (shape == SHAPE_ITEMS && value->kind != JSON_ARRAY)) {
        return add_place(parser, value);
    }
    JSON_FOREACH (part, shape > SHAPE_SCHEMA ? value : nullptr) {
        TRY(shape == SHAPE_DEPENDENCIES && is_name_list(part) ? PYR_OK : add_place(parser, part));
    }
    return PYR_OK;
}

static enum pyr_err check_schema(struct json_schema_parser *parser, struct json_node *schema)
{
    JSON_FOREACH (member, schema) {
        size_t index = keyword_index(member->name);
        TRY(index < COUNT_OF(keywords) ? check_keyword(parser, member, keywords[index].shape)
                                       : PYR_OK);
    }
    const struct json_node *reference = json_get(schema, "$ref");
    if (!reference) {
        return PYR_OK;
    }
    schema->link = find_target(parser, reference);
    if (!schema->link) {
        return json_refuse(parser->error, reference,
                           "'%.*s' is neither in the schema nor among its references; the registry "
                           "never downloads a schema",
                           TEXT_ARGS(reference->text));
    }
    return add_place(parser, schema->link);
}

/* Treat a $dynamicRef like a $ref, if it leads to another checked schema. Any other is compared as
 * a text. None is refused, because version 0.4.0 has stored schemas without looking at it. */
static void link_dynamic_reference(const struct json_schema_parser *parser,
                                   struct json_node *schema)
{
    const struct json_node *reference = json_get(schema, "$dynamicRef");

    if (!reference) {
        reference = json_get(schema, "$recursiveRef"); /* Its name in draft 2019-09. */
    }
    if (schema->link || !json_is(reference, JSON_STRING)) {
        return;
    }
    struct json_node *target = find_target(parser, reference);
    if (target && target->is_marked && json_schema_resolve(target) != schema) {
        schema->link = target;
    }
}

/* Return whether other constraints of @schema apply besides its reference. Before draft 2019-09,
 * those next to a $ref are ignored. */
static bool has_more_than_reference(const struct json_node *root, const struct json_node *schema)
{
    const struct bytes draft = json_text(json_get(root, "$schema"));
    bool is_dated_draft = draft.data && memmem(draft.data, draft.count, "/draft/20", 9);
    size_t constraint_count = 0;

    JSON_FOREACH (member, schema) {
        constraint_count += json_schema_is_constraint(member->name);
    }
    return constraint_count > 1 && (is_dated_draft || !json_get(schema, "$ref"));
}

/* Make the link of @schema the last branch of its `allOf`, so that the rest is compared too. */
static enum pyr_err move_link_to_branch(struct json_schema_parser *parser, struct json_node *schema)
{
    struct json_node *nodes = region_alloc(parser->definition->region, 2, sizeof *nodes);
    struct json_node *all = json_get(schema, "allOf");

    if (!nodes) {
        return definition_too_large(parser->error);
    }
    if (!all) {
        all = &nodes[1];
        *all = (struct json_node){.kind = JSON_ARRAY, .name = bytes_of_text("allOf")};
        json_prepend(schema, all);
    }
    struct json_node **end = &all->child;
    while (*end) {
        end = &(*end)->next;
    }
    nodes[0] = (struct json_node){.kind = JSON_OBJECT, .parent = all, .link = schema->link};
    *end = &nodes[0];
    all->count++;
    schema->link = nullptr;
    return PYR_OK;
}

static enum pyr_err parse_json_document(struct json_schema_parser *parser,
                                        struct json_node *document)
{
    struct definition *definition = parser->definition;

    parser->places = nullptr;
    parser->places_end = &parser->places;
    TRY(json_tree_parse(json_text(json_get(document, "schema")), definition->region,
                        &definition->tree, parser->error));
    if (definition->normalizes) {
        json_tree_sort(definition->tree, definition->region);
    }
    document->link = definition->tree;
    TRY(add_place(parser, definition->tree));
    for (const struct schema_place *place = parser->places; place; place = place->next) {
        TRY(check_schema(parser, place->node));
    }
    for (const struct schema_place *place = parser->places; place; place = place->next) {
        if (json_schema_resolve(place->node)->link) {
            return json_refuse(parser->error, place->node, "the $ref leads only to other $refs");
        }
    }
    for (const struct schema_place *place = parser->places; place; place = place->next) {
        link_dynamic_reference(parser, place->node);
        if (definition->is_compared && place->node->link &&
            has_more_than_reference(definition->tree, place->node)) {
            TRY(move_link_to_branch(parser, place->node));
        }
    }
    return PYR_OK;
}

enum pyr_err json_schema_parse(struct definition *definition, struct pyr_error *reterr)
{
    struct json_schema_parser parser = {.definition = definition, .error = reterr};

    JSON_FOREACH (document, definition->documents) {
        document->link = nullptr;
    }
    JSON_FOREACH (document, definition->documents) {
        enum pyr_err err = parse_json_document(&parser, document);
        if (err != PYR_OK) {
            definition_blame(document, reterr);
            return err;
        }
    }
    return definition->region->has_failed ? definition_too_large(reterr) : PYR_OK;
}
