/* SPDX-License-Identifier: Apache-2.0 */
#include "config/docgen.h"

#include "base/assert.h"
#include "base/json.h"
#include "config/listeners.h"
#include "config/override.h"
#include "config/read.h"
#include "config/value.h"

static const char *const scope_names[] = {"node", "shard", "topic"};

/* -- JSON Schema -- */

/* Open the schema of a value of @type. */
static void begin_type(struct json *json, const char *name, const char *type)
{
    json_begin_object(json, name);
    json_put_text(json, "type", type);
}

/* Describe an object in the open schema, and open its properties. */
static void begin_properties(struct json *json)
{
    json_put_text(json, "type", "object");
    json_put_bool(json, "additionalProperties", false);
    json_begin_object(json, "properties");
}

static void put_integer(struct json *json, const char *name, const struct config_range *range)
{
    begin_type(json, name, "integer");
    json_put_int(json, "minimum", range->min);
    if (range->max < INT64_MAX) {
        json_put_int(json, "maximum", range->max);
    }
    if (range->step > 0) {
        json_put_int(json, "multipleOf", range->step);
    }
    json_end(json);
}

static void put_string_bounds(struct json *json, int64_t min, int64_t max)
{
    json_put_text(json, "type", "string");
    json_put_int(json, "minLength", min);
    json_put_int(json, "maxLength", max);
}

static void put_number_schema(const struct config_key *key, struct json *json)
{
    json_begin_array(json, "anyOf");
    put_integer(json, nullptr, &key->range);
    if (key->range.has_zero || key->range.has_unlimited) {
        json_begin_object(json, nullptr);
        json_put_int(json, "const", key->range.has_zero ? 0 : -1);
        json_end(json);
    }
    if (key->type != CONFIG_TYPE_NUMBER) {
        begin_type(json, nullptr, "string");
        json_put_text(json, "pattern",
                      key->type == CONFIG_TYPE_BYTES ? "^[0-9]+(B|kB|[KMGT]i?B)?$"
                                                     : "^(0|[0-9]+(ns|us|ms|s|m|h|d))$");
    }
}

static void put_nodes_schema(struct json *json)
{
    const struct config_range ids = {.min = 1, .max = EPOCH_NODES - 1};
    json_put_text(json, "type", "array");
    json_put_int(json, "maxItems", CONFIG_NODES_MAX);
    json_begin_object(json, "items");
    json_begin_array(json, "anyOf");
    put_integer(json, nullptr, &ids);
    json_begin_object(json, nullptr);
    begin_properties(json);
    put_integer(json, "id", &ids);
    json_begin_object(json, "address");
    put_string_bounds(json, 1, CONFIG_TEXT_BYTES_MAX - 1);
    json_end(json);
    json_end(json);
    json_begin_array(json, "required");
    json_put_text(json, nullptr, "id");
    json_put_text(json, nullptr, "address");
}

static void put_listeners_schema(struct json *json)
{
    const struct config_table *fields = config_listener_table();
    json_put_text(json, "type", "array");
    json_put_int(json, "maxItems", LISTENERS_MAX);
    json_begin_object(json, "items");
    begin_properties(json);
    for (size_t index = 0; index < fields->count; index++) {
        begin_type(json, fields->keys[index].path, "string");
        json_end(json);
    }
}

/* Describe the values of @key in the open schema. The caller closes what this leaves open. */
static void put_value_schema(const struct config_key *key, struct json *json)
{
    struct bytes word;

    switch (key->type) {
    case CONFIG_TYPE_NUMBER:
    case CONFIG_TYPE_BYTES:
    case CONFIG_TYPE_MILLISECONDS:
        put_number_schema(key, json);
        break;
    case CONFIG_TYPE_RATIO:
        json_put_text(json, "type", "number");
        json_put_double(json, "minimum", (double)key->range.min / 100, 2);
        json_put_double(json, "maximum", (double)key->range.max / 100, 2);
        break;
    case CONFIG_TYPE_FLAG:
        json_put_text(json, "type", "boolean");
        break;
    case CONFIG_TYPE_CHOICE:
        json_begin_array(json, "enum");
        for (struct bytes rest = bytes_of_text(key->choices); config_next_choice(&rest, &word);) {
            json_put_string(json, nullptr, word);
        }
        if (key->first_choice_alias) {
            json_put_text(json, nullptr, key->first_choice_alias);
        }
        break;
    case CONFIG_TYPE_TEXT:
        put_string_bounds(json, key->range.min, key->range.max);
        break;
    case CONFIG_TYPE_NODES:
        put_nodes_schema(json);
        break;
    case CONFIG_TYPE_LISTENERS:
        put_listeners_schema(json);
        break;
    }
}

/* Return the number of leading sections that the two key paths share. */
static size_t shared_sections(const char *left, const char *right)
{
    size_t sections = 0;
    for (size_t at = 0; left[at] == right[at] && left[at] != '\0'; at++) {
        sections += left[at] == '.' ? 1 : 0;
    }
    return sections;
}

/* Open the schema of the key @path, whose first @kept sections are open already. */
static void begin_key(struct json *json, const char *path, size_t kept)
{
    const char *name = path;
    for (size_t section = 0; strchr(name, '.'); section++) {
        char buffer[CONFIG_TEXT_BYTES_MAX];
        (void)snprintf(buffer, sizeof buffer, "%.*s", (int)strcspn(name, "."), name);
        if (section >= kept) {
            json_begin_object(json, buffer);
            begin_properties(json);
        }
        name += strlen(buffer) + 1;
    }
    json_begin_object(json, name);
}

/* Describe @key, which follows the key @previous, in the open schema of the configuration. */
static void put_key_schema(const struct config_key *key, const char *previous, struct json *json)
{
    size_t kept = shared_sections(previous, key->path);

    /* The root and each section take two levels: the schema and its properties. */
    json_end_to(json, 2 * (uint32_t)kept + 2);
    json->indented_levels = JSON_DEPTH_MAX;
    begin_key(json, key->path, kept);
    json->indented_levels = json->depth;
    json_put_text(json, "description", key->help);
    put_value_schema(key, json);
}

/* Return whether the two key paths are directly in the same section. */
static bool are_siblings(const char *left, const char *right)
{
    size_t shared = shared_sections(left, right);

    return shared == shared_sections(left, left) && shared == shared_sections(right, right);
}

/* Describe the aliases that are in the same section as the key @path. */
static void put_aliases(const struct config_table *table, const char *path, struct json *json)
{
    for (size_t index = 0; index < table->count; index++) {
        const struct config_key *key = &table->keys[index];
        if (key->alias && are_siblings(key->alias, path)) {
            char help[CONFIG_TEXT_BYTES_MAX];
            struct config_key alias = *key;
            alias.path = key->alias;
            (void)snprintf(help, sizeof help, "Another name for %s.", key->path);
            alias.help = help;
            put_key_schema(&alias, path, json);
        }
    }
}

void config_put_schema(const struct config_table *table, struct strbuf *text)
{
    struct json json = {.text = text, .indented_levels = JSON_DEPTH_MAX};
    json_begin_object(&json, nullptr);
    json_put_text(&json, "$schema", "https://json-schema.org/draft/2020-12/schema");
    json_put_text(&json, "title", "Pyralog's configuration");
    begin_properties(&json);
    for (size_t index = 0; index < table->count; index++) {
        const struct config_key *key = &table->keys[index];
        put_key_schema(key, index > 0 ? key[-1].path : "", &json);
        if (index + 1 == table->count || !are_siblings(key->path, key[1].path)) {
            put_aliases(table, key->path, &json);
        }
    }
    json_end_to(&json, 2);
    begin_type(&json, CONFIG_DEPLOYMENT, "object");
    json_put_text(&json, "description",
                  "Topics, tables, users, ACLs and schemas; see docs/guides/deployment.md.");
    json_finish(&json);
}

/* -- Markdown and value listing -- */

static void put_default(const struct config_key *key, struct strbuf *text)
{
    switch (key->type) {
    case CONFIG_TYPE_NUMBER:
    case CONFIG_TYPE_BYTES:
    case CONFIG_TYPE_MILLISECONDS:
    case CONFIG_TYPE_RATIO:
        config_put_value(&(struct config_key){.type = key->type}, &key->default_number, text);
        break;
    case CONFIG_TYPE_FLAG:
        strbuf_put(text, key->default_number != 0 ? "true" : "false");
        break;
    case CONFIG_TYPE_CHOICE:
    case CONFIG_TYPE_TEXT:
        json_put_string(&(struct json){.text = text}, nullptr, bytes_of_text(key->default_text));
        break;
    case CONFIG_TYPE_NODES:
    case CONFIG_TYPE_LISTENERS:
        strbuf_put(text, "[]");
        break;
    }
}

void config_put_markdown(const struct config_table *table, struct strbuf *text)
{
    static_assert(COUNT_OF(scope_names) == CONFIG_SCOPE_TOPIC + 1, "all scopes");

    strbuf_put(text, "| key | scope | default | allowed values | description |\n"
                     "|---|---|---|---|---|\n");
    for (size_t index = 0; index < table->count; index++) {
        const struct config_key *key = &table->keys[index];
        strbuf_format(text, "| `%s` | %s | `", key->path, scope_names[key->scope]);
        put_default(key, text);
        strbuf_put(text, "` | ");
        config_put_allowed(key, text);
        strbuf_format(text, " | %s", key->help);
        if (key->alias) {
            strbuf_format(text, " The name `%s` works too.", key->alias);
        }
        strbuf_put(text, " |\n");
    }
}

void config_put_values(const struct config_target *target, struct strbuf *text)
{
    for (size_t index = 0; index < target->table->count; index++) {
        const struct config_key *key = &target->table->keys[index];
        strbuf_format(text, "%s = ", key->path);
        config_put_value(key, target->values, text);
        strbuf_put(text, "  (");
        if (target->origins[index].source == CONFIG_SOURCE_ENVIRONMENT) {
            config_put_variable(key, text);
        } else {
            config_put_origin(target, index, text);
        }
        strbuf_put(text, ")\n");
    }
}
