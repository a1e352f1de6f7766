/* SPDX-License-Identifier: Apache-2.0 */
#include "config/docgen.h"

#include <inttypes.h>

#include "base/assert.h"
#include "config/override.h"
#include "config/value.h"

static const size_t indent = 2;

static const char *const scope_names[] = {"node", "shard", "topic"};

/* -- JSON Schema -- */

static void put_line_start(struct strbuf *text, size_t depth)
{
    strbuf_format(text, "\n%*s", (int)(depth * indent), "");
}

static void put_bounds(const struct config_range *range, struct strbuf *text)
{
    strbuf_format(text, "{\"type\": \"integer\", \"minimum\": %" PRId64, range->min);
    if (range->max < INT64_MAX) {
        strbuf_format(text, ", \"maximum\": %" PRId64, range->max);
    }
    if (range->step > 0) {
        strbuf_format(text, ", \"multipleOf\": %" PRId64, range->step);
    }
    strbuf_put(text, "}");
}

static void put_choices(const struct config_key *key, struct strbuf *text)
{
    struct bytes rest = bytes_of_text(key->choices);
    struct bytes word;

    strbuf_put(text, "\"enum\": [");
    for (bool is_first = true; config_next_choice(&rest, &word); is_first = false) {
        strbuf_put(text, is_first ? "" : ", ");
        strbuf_put_json_string(text, word);
    }
    strbuf_put(text, "]");
}

static void put_nodes_schema(struct strbuf *text)
{
    ASSERT_STATIC(CONFIG_NODES_MAX > 1, "a cluster has several nodes");
    static const char id[] = "{\"type\": \"integer\", \"minimum\": 1, \"maximum\": ";
    strbuf_format(text, "\"type\": \"array\", \"maxItems\": %d, \"items\": {\"anyOf\": [",
                  CONFIG_NODES_MAX);
    strbuf_format(text, "%s%d}, ", id, EPOCH_NODES - 1);
    strbuf_put(text, "{\"type\": \"object\", \"additionalProperties\": false, \"properties\": {");
    strbuf_format(text, "\"id\": %s%d}, ", id, EPOCH_NODES - 1);
    strbuf_format(text,
                  "\"address\": {\"type\": \"string\", \"minLength\": 1, \"maxLength\": %d}}, ",
                  CONFIG_TEXT_BYTES_MAX - 1);
    strbuf_put(text, "\"required\": [\"id\", \"address\"]}]}");
}

static void put_value_schema(const struct config_key *key, struct strbuf *text)
{
    const struct config_range *range = &key->range;

    switch (key->type) {
    case CONFIG_TYPE_NUMBER:
    case CONFIG_TYPE_BYTES:
    case CONFIG_TYPE_MILLISECONDS:
        strbuf_put(text, "\"anyOf\": [");
        put_bounds(range, text);
        strbuf_put(text, range->has_zero ? ", {\"const\": 0}" : "");
        if (key->type == CONFIG_TYPE_BYTES) {
            strbuf_put(text,
                       ", {\"type\": \"string\", \"pattern\": \"^[0-9]+(B|kB|[KMGT]i?B)?$\"}");
        } else if (key->type == CONFIG_TYPE_MILLISECONDS) {
            strbuf_put(text,
                       ", {\"type\": \"string\", \"pattern\": \"^(0|[0-9]+(ns|us|ms|s|m|h|d))$\"}");
        }
        strbuf_put(text, "]");
        break;
    case CONFIG_TYPE_FLAG:
        strbuf_put(text, "\"type\": \"boolean\"");
        break;
    case CONFIG_TYPE_CHOICE:
        put_choices(key, text);
        break;
    case CONFIG_TYPE_TEXT:
        strbuf_format(text,
                      "\"type\": \"string\", \"minLength\": %" PRId64 ", \"maxLength\": %" PRId64,
                      range->min, range->max);
        break;
    case CONFIG_TYPE_TEXTS:
        strbuf_format(text,
                      "\"type\": \"array\", \"minItems\": %" PRId64 ", \"maxItems\": %" PRId64
                      ", \"items\": {\"type\": \"string\", \"minLength\": 1, \"maxLength\": %d}",
                      range->min, range->max, CONFIG_TEXT_BYTES_MAX - 1);
        break;
    case CONFIG_TYPE_NODES:
        put_nodes_schema(text);
        break;
    }
}

static void put_property(const struct config_key *key,
                         struct bytes name,
                         size_t depth,
                         struct strbuf *text)
{
    put_line_start(text, depth);
    strbuf_put_json_string(text, name);
    strbuf_put(text, ": {");
    put_line_start(text, depth + 1);
    strbuf_put(text, "\"description\": ");
    strbuf_put_json_string(text, bytes_of_text(key->help));
    strbuf_put(text, ",");
    put_line_start(text, depth + 1);
    put_value_schema(key, text);
    put_line_start(text, depth);
    strbuf_put(text, "}");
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

static size_t count_sections(const char *path)
{
    size_t sections = shared_sections(path, path);
    ASSERT(sections < CONFIG_DEPTH_MAX);
    return sections;
}

static void put_object_start(struct strbuf *text, size_t depth)
{
    put_line_start(text, depth);
    strbuf_put(text, "\"type\": \"object\",");
    put_line_start(text, depth);
    strbuf_put(text, "\"additionalProperties\": false,");
    put_line_start(text, depth);
    strbuf_put(text, "\"properties\": {");
}

static void put_object_end(struct strbuf *text, size_t depth)
{
    ASSERT(depth > 0);

    put_line_start(text, depth);
    strbuf_put(text, "}");
    put_line_start(text, depth - 1);
    strbuf_put(text, "}");
}

/* Return the component of the dotted @path at index @sections. */
static struct bytes path_component(const char *path, size_t sections)
{
    const char *at = path;
    for (size_t passed = 0; passed < sections; passed++) {
        at = strchr(at, '.');
        ASSERT(at);
        at++;
    }
    const char *dot = strchr(at, '.');
    return (struct bytes){(const uint8_t *)at, dot ? (size_t)(dot - at) : strlen(at)};
}

void config_put_schema(const struct config_table *table, struct strbuf *text)
{
    strbuf_put(text, "{");
    put_line_start(text, 1);
    strbuf_put(text, "\"$schema\": \"https://json-schema.org/draft/2020-12/schema\",");
    put_line_start(text, 1);
    strbuf_put(text, "\"title\": \"Pyralog's configuration\",");
    put_object_start(text, 1);
    const char *before = "";
    size_t open = 0;
    for (size_t index = 0; index < table->count; index++) {
        const struct config_key *key = &table->keys[index];
        size_t kept = shared_sections(before, key->path);
        while (open > kept) {
            put_object_end(text, 2 * open + 1);
            open--;
        }
        strbuf_put(text, index == 0 ? "" : ",");
        for (size_t sections = count_sections(key->path); open < sections; open++) {
            put_line_start(text, 2 * open + 2);
            strbuf_put_json_string(text, path_component(key->path, open));
            strbuf_put(text, ": {");
            put_object_start(text, 2 * open + 3);
        }
        put_property(key, path_component(key->path, open), 2 * open + 2, text);
        before = key->path;
    }
    for (; open > 0; open--) {
        put_object_end(text, 2 * open + 1);
    }
    put_object_end(text, 1);
    strbuf_put(text, "\n");
}

/* -- Markdown and value listing -- */

static void put_default(const struct config_key *key, struct strbuf *text)
{
    switch (key->type) {
    case CONFIG_TYPE_NUMBER:
    case CONFIG_TYPE_BYTES:
    case CONFIG_TYPE_MILLISECONDS:
        config_put_number(key, key->default_number, text);
        break;
    case CONFIG_TYPE_FLAG:
        strbuf_put(text, key->default_number != 0 ? "true" : "false");
        break;
    case CONFIG_TYPE_CHOICE:
    case CONFIG_TYPE_TEXT:
        strbuf_put_json_string(text, bytes_of_text(key->default_text));
        break;
    case CONFIG_TYPE_TEXTS:
    case CONFIG_TYPE_NODES:
        strbuf_put(text, "[]");
        break;
    }
}

void config_put_markdown(const struct config_table *table, struct strbuf *text)
{
    ASSERT_STATIC(COUNT_OF(scope_names) == CONFIG_SCOPE_TOPIC + 1, "all scopes");

    strbuf_put(text, "| key | scope | default | allowed values | description |\n"
                     "|---|---|---|---|---|\n");
    for (size_t index = 0; index < table->count; index++) {
        const struct config_key *key = &table->keys[index];
        strbuf_format(text, "| `%s` | %s | `", key->path, scope_names[key->scope]);
        put_default(key, text);
        strbuf_put(text, "` | ");
        config_put_allowed(key, text);
        strbuf_format(text, " | %s |\n", key->help);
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
