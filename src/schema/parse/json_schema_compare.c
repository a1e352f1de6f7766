/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The reader of a JSON Schema may only be looser than the writer, judged keyword by keyword. As in
 * Confluent's registry, an object is open unless it says otherwise. Giving a type to a new property
 * of such an object is therefore incompatible: the writer allowed that property with any value.
 *
 * A NULL schema accepts everything. Both schemas are normalized.
 */
#define PCRE2_CODE_UNIT_WIDTH 8

#include <math.h>
#include <pcre2.h>

#include "schema/parse/compare.h"

/* The variants of a pair. They take `allOf`, and the sums `anyOf` and `oneOf`, off both schemas. */
enum {
    READER_WITHOUT_ALL = 1,
    READER_WITHOUT_SUM = 2,
    READER_ONLY_SUM = 4,
    WRITER_WITHOUT_ALL = 8,
    WRITER_WITHOUT_SUM = 16,
    WRITER_ONLY_SUM = 32,
    READER_VARIANTS = READER_WITHOUT_ALL | READER_WITHOUT_SUM | READER_ONLY_SUM,
    WRITER_VARIANTS = WRITER_WITHOUT_ALL | WRITER_WITHOUT_SUM | WRITER_ONLY_SUM,
};

/* Sets of types. A number is an integer or a fraction. */
enum {
    TYPE_NULL = 1,
    TYPE_BOOLEAN = 2,
    TYPE_INTEGER = 4,
    TYPE_FRACTION = 8,
    TYPE_NUMBER = TYPE_INTEGER | TYPE_FRACTION,
    TYPE_STRING = 16,
    TYPE_ARRAY = 32,
    TYPE_OBJECT = 64,
    TYPE_ANY = 127,
};

struct schemas {
    struct comparison *comparison;
    const struct json_node *reader;
    const struct json_node *writer;
    uint32_t variant;
};

static const struct bytes same_place;

static void require_schemas(const struct schemas *pair,
                            const struct json_node *reader,
                            const struct json_node *writer,
                            struct bytes step)
{
    comparison_require(pair->comparison, (struct pair_key){reader, writer, 0}, step);
}

static void require_variant(const struct schemas *pair, uint32_t more)
{
    comparison_require(pair->comparison,
                       (struct pair_key){pair->reader, pair->writer, pair->variant | more},
                       same_place);
}

static void refuse_keyword(const struct schemas *pair, const char *rule, const char *keyword)
{
    comparison_refuse(pair->comparison, rule, same_place,
                      "'%s' in %s rejects values that %s accepts", keyword,
                      pair->comparison->reader_name, pair->comparison->writer_name);
}

static const struct json_node *either(const struct json_node *schema,
                                      const char *first,
                                      const char *second)
{
    const struct json_node *found = json_get(schema, first);

    return found ? found : json_get(schema, second);
}

static bool accepts_everything(const struct json_node *schema)
{
    schema = json_schema_resolve(schema);
    JSON_FOREACH (member, schema) {
        if (json_schema_is_constraint(member->name)) {
            return false;
        }
    }
    return !json_is(schema, JSON_FALSE);
}

static bool list_contains(const struct json_node *list, const struct json_node *value)
{
    JSON_FOREACH (item, list) {
        if (json_tree_equal(item, value)) {
            return true;
        }
    }
    return false;
}

/* -- Types and values -- */

static uint32_t types_named(const struct json_node *name)
{
    static const struct {
        const char *name;
        uint32_t types;
    } known[] = {{"null", TYPE_NULL},     {"boolean", TYPE_BOOLEAN}, {"integer", TYPE_INTEGER},
                 {"number", TYPE_NUMBER}, {"string", TYPE_STRING},   {"array", TYPE_ARRAY},
                 {"object", TYPE_OBJECT}};

    uint32_t types = 0;

    for (size_t index = 0; index < COUNT_OF(known); index++) {
        types |= json_text_is(name, known[index].name) ? known[index].types : 0;
    }
    return types;
}

static uint32_t type_of_value(const struct json_node *value)
{
    static const uint32_t types[] = {[JSON_NULL] = TYPE_NULL,     [JSON_FALSE] = TYPE_BOOLEAN,
                                     [JSON_TRUE] = TYPE_BOOLEAN,  [JSON_NUMBER] = TYPE_FRACTION,
                                     [JSON_STRING] = TYPE_STRING, [JSON_ARRAY] = TYPE_ARRAY,
                                     [JSON_OBJECT] = TYPE_OBJECT};
    int64_t integer = 0;

    return json_int(value, &integer) ? TYPE_INTEGER : types[value->kind];
}

/* Return the types that `type` allows in @schema. */
static uint32_t declared_types(const struct json_node *schema)
{
    const struct json_node *names = json_get(schema, "type");
    uint32_t types = names ? types_named(names) : TYPE_ANY;

    JSON_FOREACH (name, names) {
        types |= types_named(name);
    }
    return types;
}

/* Return the types that a value of @schema can have. */
static uint32_t possible_types(const struct json_node *schema)
{
    const struct json_node *constant = json_get(schema, "const");
    const struct json_node *values = json_get(schema, "enum");
    uint32_t types = constant ? type_of_value(constant) : values ? 0 : TYPE_ANY;

    JSON_FOREACH (value, constant ? nullptr : values) {
        types |= type_of_value(value);
    }
    return types & declared_types(schema);
}

static bool allows_value(const struct json_node *schema, const struct json_node *value)
{
    const struct json_node *constant = json_get(schema, "const");
    const struct json_node *values = json_get(schema, "enum");

    return (!constant || json_tree_equal(constant, value)) &&
           (!values || list_contains(values, value));
}

static void compare_values(const struct schemas *pair)
{
    const struct json_node *wanted = either(pair->reader, "const", "enum");
    const struct json_node *constant = json_get(pair->writer, "const");
    const struct json_node *values = json_get(pair->writer, "enum");
    bool is_looser = constant ? allows_value(pair->reader, constant) : values != nullptr;

    JSON_FOREACH (value, constant || !wanted ? nullptr : values) {
        is_looser &= allows_value(pair->reader, value);
    }
    if (wanted && !is_looser) {
        refuse_keyword(pair, "ENUM_ARRAY_NARROWED",
                       json_get(pair->reader, "const") ? "const" : "enum");
    }
}

/* -- Keywords that compare on their own -- */

enum looseness { LOOSER_IF_LOWER, LOOSER_IF_HIGHER, LOOSER_IF_DIVISOR, LOOSER_IF_ABSENT };

static bool is_looser(enum looseness looseness,
                      const struct json_node *reader,
                      const struct json_node *writer)
{
    double mine = 0;
    double theirs = 0;

    if (!reader || reader->kind == JSON_FALSE || (writer && json_tree_equal(reader, writer))) {
        return true;
    }
    if (looseness == LOOSER_IF_ABSENT || !json_real(reader, &mine) || !json_real(writer, &theirs)) {
        return false;
    }
    if (looseness == LOOSER_IF_DIVISOR) {
        return mine > 0 && fabs(remainder(theirs, mine)) < mine * 1e-9;
    }
    return looseness == LOOSER_IF_LOWER ? mine < theirs : mine > theirs;
}

static void compare_plain_keywords(const struct schemas *pair, uint32_t types)
{
    static const struct {
        const char *name;
        uint32_t types; /* Those that it constrains. */
        enum looseness looseness;
    } plain[] = {
        {"minimum", TYPE_NUMBER, LOOSER_IF_LOWER},
        {"maximum", TYPE_NUMBER, LOOSER_IF_HIGHER},
        {"exclusiveMinimum", TYPE_NUMBER, LOOSER_IF_LOWER},
        {"exclusiveMaximum", TYPE_NUMBER, LOOSER_IF_HIGHER},
        {"multipleOf", TYPE_NUMBER, LOOSER_IF_DIVISOR},
        {"minLength", TYPE_STRING, LOOSER_IF_LOWER},
        {"maxLength", TYPE_STRING, LOOSER_IF_HIGHER},
        {"pattern", TYPE_STRING, LOOSER_IF_ABSENT},
        {"minItems", TYPE_ARRAY, LOOSER_IF_LOWER},
        {"maxItems", TYPE_ARRAY, LOOSER_IF_HIGHER},
        {"uniqueItems", TYPE_ARRAY, LOOSER_IF_ABSENT},
        {"minContains", TYPE_ARRAY, LOOSER_IF_LOWER},
        {"maxContains", TYPE_ARRAY, LOOSER_IF_HIGHER},
        {"minProperties", TYPE_OBJECT, LOOSER_IF_LOWER},
        {"maxProperties", TYPE_OBJECT, LOOSER_IF_HIGHER},
        {"$dynamicRef", TYPE_ANY, LOOSER_IF_ABSENT},
        {"$recursiveRef", TYPE_ANY, LOOSER_IF_ABSENT},
    };

    for (size_t index = 0; index < COUNT_OF(plain); index++) {
        const char *name = plain[index].name;
        if ((plain[index].types & types) != 0 &&
            !is_looser(plain[index].looseness, json_get(pair->reader, name),
                       json_get(pair->writer, name))) {
            refuse_keyword(pair,
                           plain[index].looseness == LOOSER_IF_ABSENT ? "CONSTRAINT_ADDED"
                                                                      : "BOUND_NARROWED",
                           name);
        }
    }
}

/* Compare the schemas of the keyword @name, which the writer must have if the reader does. */
static void compare_subschemas(const struct schemas *pair, const char *name, bool is_inverted)
{
    const struct json_node *mine = json_get(pair->reader, name);
    const struct json_node *theirs = json_get(pair->writer, name);

    if (mine && !theirs) {
        refuse_keyword(pair, "CONSTRAINT_ADDED", name);
    } else if (mine) {
        require_schemas(pair, is_inverted ? theirs : mine, is_inverted ? mine : theirs, mine->name);
    }
}

/* -- Objects -- */

static bool matches_pattern(struct bytes pattern, struct bytes name)
{
    int error = 0;
    PCRE2_SIZE position = 0;
    pcre2_code *code =
        pcre2_compile(pattern.data, pattern.count, PCRE2_UTF, &error, &position, nullptr);
    pcre2_match_data *match = code ? pcre2_match_data_create(1, nullptr) : nullptr;
    bool matches = match && pcre2_match(code, name.data, name.count, 0, 0, match, nullptr) >= 0;

    pcre2_match_data_free(match);
    pcre2_code_free(code);
    return matches;
}

static const struct json_node *other_properties(const struct json_node *schema)
{
    return either(schema, "additionalProperties", "unevaluatedProperties");
}

/* Return what @schema demands of the property @name. */
static const struct json_node *schema_of_property(const struct json_node *schema, struct bytes name)
{
    const struct json_node *declared = json_find(json_get(schema, "properties"), name);

    JSON_FOREACH (pattern, declared ? nullptr : json_get(schema, "patternProperties")) {
        if (matches_pattern(pattern->name, name)) {
            return pattern;
        }
    }
    return declared ? declared : other_properties(schema);
}

static void compare_property(const struct schemas *pair, struct bytes name)
{
    struct comparison *comparison = pair->comparison;
    const struct json_node *mine = schema_of_property(pair->reader, name);
    const struct json_node *theirs = schema_of_property(pair->writer, name);

    if (!json_find(json_get(pair->writer, "properties"), name) && accepts_everything(theirs) &&
        !accepts_everything(mine)) {
        comparison_refuse(
            comparison, "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", name,
            "%s constrains this property, but %s accepts any value for it, because it lacks "
            "\"additionalProperties\": false",
            comparison->reader_name, comparison->writer_name);
    } else if (json_is(mine, JSON_FALSE) && !json_is(theirs, JSON_FALSE)) {
        comparison_refuse(comparison, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", name,
                          "%s has this property, and %s forbids it", comparison->writer_name,
                          comparison->reader_name);
    } else {
        require_schemas(pair, mine, theirs, name);
    }
}

static void compare_properties(const struct schemas *pair)
{
    const struct json_node *mine = json_get(pair->reader, "patternProperties");
    const struct json_node *theirs = json_get(pair->writer, "patternProperties");

    JSON_FOREACH (property, json_get(pair->reader, "properties")) {
        compare_property(pair, property->name);
    }
    JSON_FOREACH (property, json_get(pair->writer, "properties")) {
        if (!json_find(json_get(pair->reader, "properties"), property->name)) {
            compare_property(pair, property->name);
        }
    }
    JSON_FOREACH (pattern, mine) {
        const struct json_node *written = json_find(theirs, pattern->name);
        require_schemas(pair, json_find(mine, pattern->name),
                        written ? written : other_properties(pair->writer), pattern->name);
    }
    JSON_FOREACH (pattern, theirs) {
        if (!json_find(mine, pattern->name)) {
            require_schemas(pair, other_properties(pair->reader), pattern, pattern->name);
        }
    }
    require_schemas(pair, other_properties(pair->reader), other_properties(pair->writer),
                    bytes_of_text("additionalProperties"));
}

static void compare_required(const struct schemas *pair)
{
    JSON_FOREACH (name, json_get(pair->reader, "required")) {
        const struct json_node *property =
            json_find(json_get(pair->reader, "properties"), name->text);
        if (!list_contains(json_get(pair->writer, "required"), name) &&
            !json_get(property, "default") && !json_get(json_schema_resolve(property), "default")) {
            comparison_refuse(
                pair->comparison, "REQUIRED_ATTRIBUTE_ADDED", name->text,
                "%s requires this property and gives no default, but %s does not require it",
                pair->comparison->reader_name, pair->comparison->writer_name);
        }
    }
}

static void compare_dependencies(const struct schemas *pair, const char *keyword)
{
    const struct json_node *all = json_get(pair->reader, keyword);

    JSON_FOREACH (member, all) {
        const struct json_node *mine = json_find(all, member->name);
        const struct json_node *theirs = json_find(json_get(pair->writer, keyword), mine->name);
        bool is_list = mine->kind == JSON_ARRAY;
        bool is_covered = theirs && is_list == (theirs->kind == JSON_ARRAY);
        JSON_FOREACH (name, is_list ? mine : nullptr) {
            is_covered &= list_contains(theirs, name);
        }
        if (!is_covered) {
            refuse_keyword(pair, "DEPENDENCY_ADDED", keyword);
        } else if (!is_list) {
            require_schemas(pair, mine, theirs, same_place);
        }
    }
}

/* -- Arrays -- */

/* The schemas of the first items of an array, and of all later ones. */
struct items {
    const struct json_node *next;
    const struct json_node *rest;
};

static struct items items_of(const struct json_node *schema)
{
    const struct json_node *items = json_get(schema, "items");

    if (json_is(items, JSON_ARRAY)) {
        return (struct items){items->child, either(schema, "additionalItems", "unevaluatedItems")};
    }
    return (struct items){json_first(json_get(schema, "prefixItems")),
                          either(schema, "items", "unevaluatedItems")};
}

static const struct json_node *take_item(struct items *items)
{
    const struct json_node *item = items->next;

    items->next = item ? item->next : nullptr;
    return item ? item : items->rest;
}

static void compare_items(const struct schemas *pair)
{
    struct items mine = items_of(pair->reader);
    struct items theirs = items_of(pair->writer);

    while (mine.next || theirs.next) {
        const struct json_node *item = take_item(&mine);
        require_schemas(pair, item, take_item(&theirs), bytes_of_text("[]"));
    }
    require_schemas(pair, mine.rest, theirs.rest, bytes_of_text("[]"));
}

/* -- Whole schemas -- */

static void compare_keywords(const struct schemas *pair)
{
    uint32_t types = possible_types(pair->writer);

    if ((types & ~declared_types(pair->reader)) != 0) {
        refuse_keyword(
            pair, (types & declared_types(pair->reader)) != 0 ? "TYPE_NARROWED" : "TYPE_CHANGED",
            "type");
        return;
    }
    compare_values(pair);
    compare_plain_keywords(pair, types);
    compare_subschemas(pair, "not", true);
    compare_subschemas(pair, "if", true);
    compare_subschemas(pair, "if", false);
    compare_subschemas(pair, "then", false);
    compare_subschemas(pair, "else", false);
    if ((types & TYPE_OBJECT) != 0) {
        compare_properties(pair);
        compare_required(pair);
        compare_dependencies(pair, "dependencies");
        compare_dependencies(pair, "dependentRequired");
        compare_dependencies(pair, "dependentSchemas");
        compare_subschemas(pair, "propertyNames", false);
    }
    if ((types & TYPE_ARRAY) != 0) {
        compare_items(pair);
        compare_subschemas(pair, "contains", false);
    }
}

/* Require each of the reader's @branches in its place. */
static void require_readers(const struct schemas *pair, const struct json_node *branches)
{
    JSON_FOREACH (branch, branches) {
        comparison_require(pair->comparison,
                           (struct pair_key){branch, pair->writer, pair->variant & WRITER_VARIANTS},
                           same_place);
    }
}

/* Require each of the writer's @branches in its place. */
static void require_writers(const struct schemas *pair, const struct json_node *branches)
{
    JSON_FOREACH (branch, branches) {
        comparison_require(pair->comparison,
                           (struct pair_key){pair->reader, branch, pair->variant & READER_VARIANTS},
                           same_place);
    }
}

/* One branch of the reader's sum must read the writer. A branch of another type cannot, and would
 * give a useless explanation. */
static void compare_with_sum(const struct schemas *pair, const struct json_node *sum)
{
    struct comparison *comparison = pair->comparison;

    comparison->current->needs_any = true;
    JSON_FOREACH (branch, sum) {
        if ((possible_types(pair->writer) & ~declared_types(json_schema_resolve(branch))) == 0) {
            comparison_require(
                comparison,
                (struct pair_key){branch, pair->writer, pair->variant & WRITER_VARIANTS},
                same_place);
        }
    }
    if (!comparison->current->requirements) {
        refuse_keyword(pair, "SUM_TYPE_NARROWED",
                       json_get(pair->reader, "oneOf") ? "oneOf" : "anyOf");
    }
}

/* Split the reader into the parts that a value must all satisfy. Return whether it has several. */
static bool split_reader(const struct schemas *pair)
{
    const struct json_node *all = json_get(pair->reader, "allOf");
    const struct json_node *overlapping = json_get(pair->writer, "anyOf");

    if (all && (pair->variant & READER_WITHOUT_ALL) == 0) {
        require_readers(pair, all);
        require_variant(pair, READER_WITHOUT_ALL);
        return true;
    }
    if (!either(pair->reader, "oneOf", "anyOf") ||
        (pair->variant & (READER_WITHOUT_SUM | READER_ONLY_SUM)) != 0) {
        return false;
    }
    if (json_get(pair->reader, "oneOf") && !json_get(pair->writer, "oneOf") && overlapping &&
        overlapping->count > 1) {
        refuse_keyword(pair, "COMBINED_TYPE_CHANGED", "oneOf");
    }
    require_variant(pair, READER_WITHOUT_SUM);
    require_variant(pair, READER_ONLY_SUM);
    return true;
}

/* Likewise for the writer, of whose parts the reader must accept only one. */
static bool split_writer(const struct schemas *pair)
{
    const struct json_node *all = json_get(pair->writer, "allOf");
    const struct json_node *sum = either(pair->writer, "oneOf", "anyOf");
    bool explains_by_sum =
        (pair->variant & READER_ONLY_SUM) != 0 || !json_get(pair->writer, "type");

    if ((pair->variant & WRITER_ONLY_SUM) != 0) {
        require_writers(pair, sum);
    } else if (sum && (pair->variant & WRITER_WITHOUT_SUM) == 0) {
        pair->comparison->current->needs_any = true;
        require_variant(pair, explains_by_sum ? WRITER_ONLY_SUM : WRITER_WITHOUT_SUM);
        require_variant(pair, explains_by_sum ? WRITER_WITHOUT_SUM : WRITER_ONLY_SUM);
    } else if (all && (pair->variant & WRITER_WITHOUT_ALL) == 0) {
        pair->comparison->current->needs_any = true;
        require_variant(pair, WRITER_WITHOUT_ALL);
        require_writers(pair, all);
    } else {
        return false;
    }
    return true;
}

void json_schema_compare(struct comparison *comparison)
{
    const struct pair_key key = comparison->current->key;
    const struct schemas pair = {comparison, json_schema_resolve(key.reader),
                                 json_schema_resolve(key.writer), key.variant};

    if (accepts_everything(pair.reader) || json_is(pair.writer, JSON_FALSE)) {
        return;
    }
    if (json_is(pair.reader, JSON_FALSE)) {
        comparison_refuse(comparison, "TYPE_NARROWED", same_place, "%s forbids what %s allows here",
                          comparison->reader_name, comparison->writer_name);
        return;
    }
    if (split_reader(&pair) || split_writer(&pair)) {
        return;
    }
    if ((pair.variant & READER_ONLY_SUM) != 0) {
        compare_with_sum(&pair, either(pair.reader, "oneOf", "anyOf"));
    } else {
        compare_keywords(&pair);
    }
}
