/* SPDX-License-Identifier: Apache-2.0 */
#include "config/read.h"

#include <cjson/cJSON.h>

#include "base/assert.h"
#include "base/parse.h"
#include "config/listeners.h"
#include "config/nodes.h"
#include "config/value.h"

/* A stack entry for a JSON object being parsed. */
struct level {
    const cJSON *item;
    const cJSON *next;  /* Next member to parse. */
    size_t first_token; /* Index of the token of this JSON object's first member. */
    size_t path_bytes;  /* Length of this object's key path. */
};

struct reader {
    struct config_target *target;
    const struct config_scan *scan;
    struct config_problems *problems;
    size_t token; /* Token index of the JSON object member being parsed. */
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
    if (config_suggest_key(reader->target->table, path, &nearest)) {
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
    if (token->kind == CONFIG_KIND_OBJECT || token->kind == CONFIG_KIND_LIST) {
        strbuf_put(&what, token->kind == CONFIG_KIND_OBJECT ? "an object" : "a list");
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

/* -- Values -- */

/* Set @key from the number's original text, @digits. cJSON's parsed value is not used, because
 * cJSON rounds large numbers. */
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
    return parse_number(text, any, &number, NULL) == PYR_OK &&
           config_set_number(key, values, number);
}

/* Add @item, a number or {"id": ..., "address": ...}, to @draft. */
static bool add_node(struct config_nodes_draft *draft, const cJSON *item)
{
    const cJSON *id = cJSON_IsObject(item) ? cJSON_GetObjectItemCaseSensitive(item, "id") : item;
    struct bytes address = {NULL, 0};
    if (cJSON_IsObject(item)) {
        const cJSON *text = cJSON_GetObjectItemCaseSensitive(item, "address");
        if (cJSON_GetArraySize(item) != 2 || !cJSON_IsString(text) ||
            text->valuestring[0] == '\0') {
            return false;
        }
        address = bytes_of_text(text->valuestring);
    }
    /* Node ids are small enough for cJSON's doubles to be exact. */
    return cJSON_IsNumber(id) && id->valuedouble == id->valueint &&
           config_nodes_add(draft, id->valueint, address);
}

static bool read_nodes(const void *source, struct config_nodes_draft *draft)
{
    const cJSON *item = source;
    ASSERT(cJSON_IsArray(item));

    for (const cJSON *element = item->child; element; element = element->next) {
        if (!add_node(draft, element)) {
            return false;
        }
    }
    return true;
}

static bool set_value(const struct config_key *key,
                      void *values,
                      const struct config_token *token,
                      const cJSON *item)
{
    switch (token->kind) {
    case CONFIG_KIND_TRUE:
    case CONFIG_KIND_FALSE:
        return config_set_flag(key, values, token->kind == CONFIG_KIND_TRUE);
    case CONFIG_KIND_NUMBER:
        return set_number(key, values, token->source);
    case CONFIG_KIND_STRING:
        ASSERT(cJSON_IsString(item)); /* CFG-4 */
        return config_set_string(key, values, item->valuestring);
    case CONFIG_KIND_LIST:
        return config_set_nodes(key, values, read_nodes, item) ||
               config_set_listeners(key, values, item);
    case CONFIG_KIND_OBJECT:
    case CONFIG_KIND_NULL:
        break;
    }
    return false;
}

/* -- Tree traversal -- */

/* Report an error and return true if @item repeats an earlier key of its object. */
static bool check_duplicate(struct reader *reader, const struct level *level, const cJSON *item)
{
    size_t token = level->first_token;
    for (const cJSON *other = level->item->child; other != item; other = other->next) {
        ASSERT(token < reader->token);
        if (strcmp(other->string, item->string) != 0) {
            token = reader->scan->tokens[token].end;
            continue;
        }
        char buffer[CONFIG_PROBLEM_BYTES_MAX];
        struct strbuf what = strbuf_of(buffer, sizeof buffer);
        strbuf_format(&what, "duplicate key; first set on line %u",
                      reader->scan->tokens[token].key.line);
        report_at(reader, reader->scan->tokens[reader->token].key, buffer);
        return true;
    }
    return false;
}

static void level_push(struct reader *reader, const cJSON *item)
{
    ASSERT(reader->depth <= CONFIG_DEPTH_MAX);

    reader->levels[reader->depth++] = (struct level){.item = item,
                                                     .next = item->child,
                                                     .first_token = reader->token + 1,
                                                     .path_bytes = reader->path.count};
    reader->token++;
}

/* Parse the object member @item, descending into it if it is a section. */
static void parse_member(struct reader *reader, const struct level *level, const cJSON *item)
{
    ASSERT(reader->token < reader->scan->token_count); /* CFG-4 */
    const struct config_token *token = &reader->scan->tokens[reader->token];
    struct config_target *target = reader->target;
    ASSERT(token->key.line > 0); /* CFG-4: the token for an object member has a key. */

    struct bytes path = {(const uint8_t *)reader->path.data, reader->path.count};
    bool is_name = !strchr(item->string, '.') && !reader->path.is_truncated;
    size_t index = 0;
    if (check_duplicate(reader, level, item)) {
        config_mark_rejected(target, path);
    } else if (is_name && config_find(target->table, path, &index)) {
        const struct config_key *key = &target->table->keys[index];
        if (set_value(key, target->values, token, item)) {
            target->origins[index] = (struct config_origin){.source = CONFIG_SOURCE_FILE,
                                                            .line = token->value.line,
                                                            .column = token->value.column};
        } else {
            report_invalid_value(reader, token, key); /* CFG-5 */
        }
    } else if (is_name && config_is_section(target->table, path)) {
        if (token->kind == CONFIG_KIND_OBJECT) {
            level_push(reader, item);
            return;
        }
        report_invalid_value(reader, token, NULL);
    } else if (strcmp(reader->path.data, CONFIG_DEPLOYMENT) != 0) {
        report_unknown_key(reader, token);
    }
    reader->token = token->end;
}

static void walk(struct reader *reader, const cJSON *root)
{
    if (!cJSON_IsObject(root)) {
        report_invalid_value(reader, &reader->scan->tokens[0], NULL);
        return;
    }
    level_push(reader, root);
    while (reader->depth > 0) {
        struct level *level = &reader->levels[reader->depth - 1];
        const cJSON *item = level->next;
        if (!item) {
            reader->depth--;
            continue;
        }
        level->next = item->next;
        reader->path.count = level->path_bytes;
        reader->path.data[level->path_bytes] = '\0';
        reader->path.is_truncated = false;
        strbuf_put(&reader->path, level->path_bytes > 0 ? "." : "");
        strbuf_put(&reader->path, item->string);
        parse_member(reader, level, item);
    }
    ASSERT(reader->token == reader->scan->token_count); /* CFG-4 */
}

enum pyr_err config_read(struct config_target *target,
                         const char *file_name,
                         struct bytes input,
                         struct config_scan *scan,
                         struct config_problems *problems,
                         struct pyr_error *reterr)
{
    struct reader reader = {.target = target, .scan = scan, .problems = problems};
    reader.path = strbuf_of(reader.path_buffer, sizeof reader.path_buffer);
    target->file_name = file_name;
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf why = strbuf_of(buffer, sizeof buffer);
    struct config_position position;
    if (!config_scan(input, scan, &position, &why)) {
        config_mark_rejected(target, bytes_of_text(""));
        report_at(&reader, position, buffer);
        return PYR_OK;
    }
    cJSON *root = cJSON_ParseWithLength(scan->plain, scan->plain_count);
    if (!root) {
        /* CFG-4: the input is valid, so cJSON can only fail for lack of memory. */
        return err_set(reterr, PYR_ERR_NO_MEMORY, "cannot read '%s': out of memory", file_name);
    }
    walk(&reader, root);
    cJSON_Delete(root);
    return PYR_OK;
}
