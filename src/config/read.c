/* SPDX-License-Identifier: Apache-2.0 */
#include "config/read.h"

#include "base/assert.h"
#include "base/parse.h"
#include "config/items.h"
#include "config/listeners.h"
#include "config/nodes.h"
#include "config/value.h"

/* A stack entry for a JSON object being parsed. */
struct level {
    const struct json_node *next; /* Next member to parse. */
    size_t path_bytes;            /* Length of this object's key path. */
};

struct reader {
    struct config_target *target;
    struct config_problems *problems;
    char path_buffer[CONFIG_PATH_BYTES_MAX * 2];
    struct strbuf path; /* Dotted key path of the member being parsed. */
    struct level levels[CONFIG_DEPTH_MAX + 1];
    size_t depth;
};

/* -- Problems -- */

/* Report the error @what for the current key at @position. */
static void report_at(struct reader *reader, struct config_position position, const char *what)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf message = strbuf_of(buffer, sizeof buffer);

    strbuf_format(&message, "%s:%u:%u: ", reader->target->file_name, position.line,
                  position.column);
    if (reader->path.count > 0) {
        config_put_sanitized(&message, bytes_of_text(reader->path.data));
        strbuf_put(&message, ": ");
    }
    strbuf_put(&message, what);
    config_problem_add(reader->problems, &message);
}

static void report_unknown_key(struct reader *reader, const struct config_token *token)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf what = strbuf_of(buffer, sizeof buffer);
    struct bytes path = {(const uint8_t *)reader->path.data, reader->path.count};
    struct bytes nearest;

    strbuf_put(&what, "unknown key");
    if (config_is_removed(path)) {
        strbuf_put(&what, "; " CONFIG_REMOVED_ADVICE);
    } else if (config_suggest_key(reader->target->table, path, &nearest)) {
        config_mark_rejected(reader->target, nearest);
        bool is_same = bytes_equal(nearest, path);
        strbuf_put(&what, is_same ? "; key names cannot contain dots, use nested objects for '"
                                  : "; did you mean '");
        strbuf_put_bytes(&what, nearest);
        strbuf_put(&what, is_same ? "'" : "'?");
    } else {
        strbuf_put(&what, "; docs/reference/configuration.md has all keys");
    }
    report_at(reader, token->key, buffer);
}

static void report_invalid_value(struct reader *reader,
                                 const struct config_token *token,
                                 const struct config_key *key)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf what = strbuf_of(buffer, sizeof buffer);

    config_mark_rejected(reader->target, bytes_of_text(reader->path.data));
    strbuf_put(&what, "found ");
    if (token->node.kind == JSON_OBJECT || token->node.kind == JSON_ARRAY) {
        strbuf_put(&what, token->node.kind == JSON_OBJECT ? "an object" : "a list");
    } else {
        config_put_sanitized(&what, token->source);
    }
    strbuf_put(&what, "; allowed: ");
    if (key) {
        config_put_allowed(key, &what);
    } else {
        strbuf_put(&what, "an object, {...}");
    }
    report_at(reader, token->value, buffer);
}

/* If @key takes a list of objects, and one of those in @list has a wrong key, report that and
 * return true. */
static bool report_wrong_item_key(struct reader *reader,
                                  const struct config_key *key,
                                  const struct json_node *list)
{
    static const struct config_key node_fields[] = {{.path = "id"}, {.path = "address"}};
    static const struct config_table node_table = {node_fields, COUNT_OF(node_fields)};
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf what = strbuf_of(buffer, sizeof buffer);
    const struct json_node *wrong = nullptr;

    if (key->type == CONFIG_TYPE_NODES) {
        wrong = config_find_wrong_key(&node_table, list, &what);
    } else if (key->type == CONFIG_TYPE_LISTENERS) {
        wrong = config_find_wrong_key(config_listener_table(), list, &what);
    }
    if (!wrong) {
        return false;
    }
    config_mark_rejected(reader->target, bytes_of_text(reader->path.data));
    report_at(reader, config_token_of(wrong)->key, buffer);
    return true;
}

/* -- Values -- */

/* Set @key from the text of a JSON number, @digits. */
static bool set_number(const struct config_key *key, void *values, struct bytes digits)
{
    static const struct parse_range any = {.min = INT64_MIN + 1, .max = INT64_MAX};
    char text[CONFIG_NUMBER_BYTES_MAX + 1] = {0};
    ASSERT(digits.count < sizeof text);

    memcpy(text, digits.data, digits.count);
    if (key->type == CONFIG_TYPE_RATIO) {
        return config_parse_value(key, values, text);
    }
    int64_t number = 0;
    return parse_number(text, any, &number, nullptr) == PYR_OK &&
           config_set_number(key, values, number);
}

/* Add @item, a number or {"id": ..., "address": ...}, to @draft. */
static bool add_node(struct config_nodes_draft *draft, const struct json_node *item)
{
    const struct json_node *id = item;
    struct bytes address = {nullptr, 0};
    int64_t number = 0;

    if (json_is(item, JSON_OBJECT)) {
        id = json_get(item, "id");
        address = json_text(json_get(item, "address"));
        if (item->count != 2 || address.count == 0) {
            return false;
        }
    }
    return json_int(id, &number) && config_nodes_add(draft, number, address);
}

static bool read_nodes(const void *list, struct config_nodes_draft *draft)
{
    JSON_FOREACH (item, list) {
        if (!add_node(draft, item)) {
            return false;
        }
    }
    return true;
}

static bool set_value(const struct config_key *key, void *values, const struct json_node *item)
{
    switch (item->kind) {
    case JSON_TRUE:
    case JSON_FALSE:
        return config_set_flag(key, values, item->kind == JSON_TRUE);
    case JSON_NUMBER:
        return set_number(key, values, item->text);
    case JSON_STRING:
        return config_set_bytes(key, values, item->text);
    case JSON_ARRAY:
        return config_set_nodes(key, values, read_nodes, item) ||
               config_set_listeners(key, values, item);
    case JSON_OBJECT:
    case JSON_NULL:
        break;
    }
    return false;
}

/* -- Tree traversal -- */

/* Report an error and return true if @item repeats an earlier key of its object. */
static bool check_duplicate(struct reader *reader, const struct json_node *item)
{
    for (const struct json_node *other = item->parent->child; other != item; other = other->next) {
        if (!bytes_equal(other->name, item->name)) {
            continue;
        }
        char buffer[CONFIG_PROBLEM_BYTES_MAX];
        struct strbuf what = strbuf_of(buffer, sizeof buffer);
        strbuf_format(&what, "duplicate key; first set on line %u",
                      config_token_of(other)->key.line);
        report_at(reader, config_token_of(item)->key, buffer);
        return true;
    }
    return false;
}

static void level_push(struct reader *reader, const struct json_node *object)
{
    ASSERT(reader->depth <= CONFIG_DEPTH_MAX);

    reader->levels[reader->depth++] =
        (struct level){.next = object->child, .path_bytes = reader->path.count};
}

/* Parse the object member @item, descending into it if it is a section. */
static void parse_member(struct reader *reader, const struct json_node *item)
{
    const struct config_token *token = config_token_of(item);
    struct config_target *target = reader->target;
    struct bytes path = {(const uint8_t *)reader->path.data, reader->path.count};
    bool is_name = !memchr(item->name.data, '.', item->name.count) && !reader->path.is_truncated;
    size_t index = 0;

    if (check_duplicate(reader, item)) {
        config_mark_rejected(target, path);
    } else if (is_name && config_find(target->table, path, &index)) {
        const struct config_key *key = &target->table->keys[index];
        if (set_value(key, target->values, item)) {
            target->origins[index] = (struct config_origin){.source = CONFIG_SOURCE_FILE,
                                                            .line = token->value.line,
                                                            .column = token->value.column};
        } else if (!report_wrong_item_key(reader, key, item)) {
            report_invalid_value(reader, token, key); /* CFG-5 */
        }
    } else if (is_name && config_is_section(target->table, path)) {
        if (item->kind == JSON_OBJECT) {
            level_push(reader, item);
        } else {
            report_invalid_value(reader, token, nullptr);
        }
    } else if (strcmp(reader->path.data, CONFIG_DEPLOYMENT) != 0) {
        report_unknown_key(reader, token);
    }
}

static void walk(struct reader *reader, const struct json_node *root)
{
    if (root->kind != JSON_OBJECT) {
        report_invalid_value(reader, config_token_of(root), nullptr);
        return;
    }
    level_push(reader, root);
    while (reader->depth > 0) {
        struct level *level = &reader->levels[reader->depth - 1];
        const struct json_node *item = level->next;
        if (!item) {
            reader->depth--;
            continue;
        }
        level->next = item->next;
        reader->path.count = level->path_bytes;
        reader->path.data[level->path_bytes] = '\0';
        reader->path.is_truncated = false;
        strbuf_put(&reader->path, level->path_bytes > 0 ? "." : "");
        strbuf_put_bytes(&reader->path, item->name);
        parse_member(reader, item);
    }
}

void config_read(struct config_target *target,
                 const char *file_name,
                 struct bytes input,
                 struct config_document *document,
                 struct config_problems *problems)
{
    struct reader reader = {.target = target, .problems = problems};
    reader.path = strbuf_of(reader.path_buffer, sizeof reader.path_buffer);
    target->file_name = file_name;
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf why = strbuf_of(buffer, sizeof buffer);
    struct config_position position;
    if (!config_parse_document(input, document, &position, &why)) {
        config_mark_rejected(target, bytes_of_text(""));
        report_at(&reader, position, buffer);
        return;
    }
    walk(&reader, document->root);
}
