/* SPDX-License-Identifier: Apache-2.0 */
#include "config/override.h"

#include "base/assert.h"
#include "base/parse.h"
#include "config/listeners.h"
#include "config/value.h"

#define PREFIX "PYRALOG_"

/* Maximum edit distance for a "did you mean" suggestion. */
enum { DISTANCE_MAX = 3 };

/* Append @path in uppercase, with '_' for '.'. */
static void put_uppercase(struct bytes path, struct strbuf *text)
{
    for (size_t at = 0; at < path.count; at++) {
        uint8_t byte = path.data[at];
        bool is_lower = byte >= 'a' && byte <= 'z';
        byte = is_lower ? (uint8_t)(byte - 'a' + 'A') : byte;
        byte = byte == '.' ? '_' : byte;
        strbuf_put_bytes(text, (struct bytes){.data = &byte, .count = 1});
    }
}

void config_put_variable(const struct config_key *key, struct strbuf *text)
{
    strbuf_put(text, PREFIX);
    put_uppercase(bytes_of_text(key->path), text);
}

void config_assign(struct config_target *target,
                   struct config_assignment assignment,
                   struct strbuf *where,
                   struct config_problems *problems)
{
    size_t index = 0;
    bool is_known = config_find(target->table, assignment.path, &index);
    ASSERT(is_known);
    const struct config_key *key = &target->table->keys[index];

    if (config_parse_value(key, target->values, assignment.value)) {
        target->origins[index] = (struct config_origin){.source = assignment.source};
        return;
    }
    target->origins[index].is_rejected = true;
    strbuf_put(where, ": ");
    bool has_wrong_key = key->type == CONFIG_TYPE_LISTENERS &&
                         config_put_wrong_listener_key(assignment.value, where);
    if (!has_wrong_key) {
        strbuf_put(where, "found '");
        config_put_sanitized(where, bytes_of_text(assignment.value));
        strbuf_put(where, "'; allowed: ");
        config_put_allowed_cli(key, where);
    }
    config_problem_add(problems, where);
}

/* -- The environment -- */

/* Return whether the environment variable @name starts with the prefix for a section of @table,
 * such as PYRALOG_STORAGE_. */
static bool has_section_prefix(const struct config_table *table, struct bytes name)
{
    for (size_t index = 0; index < table->count; index++) {
        const char *path = table->keys[index].path;
        const char *dot = strchr(path, '.');
        ASSERT(dot); /* CFG-2: every key is in a section. */
        char buffer[CONFIG_PATH_BYTES_MAX * 2];
        struct strbuf start = strbuf_of(buffer, sizeof buffer);
        strbuf_put(&start, PREFIX);
        put_uppercase((struct bytes){(const uint8_t *)path, (size_t)(dot - path) + 1}, &start);
        if (name.count >= start.count && memcmp(name.data, start.data, start.count) == 0) {
            return true;
        }
    }
    return false;
}

/* Return the edit distance between @name and the variable for @key. */
static size_t distance_to(const struct config_key *key, struct bytes name)
{
    char buffer[CONFIG_PATH_BYTES_MAX * 2];
    struct strbuf text = strbuf_of(buffer, sizeof buffer);

    config_put_variable(key, &text);
    const struct bytes own = {(const uint8_t *)text.data, text.count};
    return bytes_equal(own, name) ? 0 : MAX(edit_distance(own, name), 1);
}

static bool is_removed_variable(struct bytes name)
{
    const struct config_table *removed = config_removed_table();

    for (size_t index = 0; index < removed->count; index++) {
        if (distance_to(&removed->keys[index], name) == 0) {
            return true;
        }
    }
    return false;
}

static void apply_variable(struct config_target *target,
                           const char *variable,
                           struct config_problems *problems)
{
    const char *equals = strchr(variable, '=');
    ASSERT(equals);

    struct bytes name = {(const uint8_t *)variable, (size_t)(equals - variable)};
    char where_buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf where = strbuf_of(where_buffer, sizeof where_buffer);
    config_put_sanitized(&where, name);
    size_t best = SIZE_MAX;
    size_t best_index = 0;
    for (size_t index = 0; index < target->table->count; index++) {
        const struct config_key *key = &target->table->keys[index];
        const struct config_key alias = {.path = key->alias};
        size_t distance = distance_to(key, name);
        if (distance == 0 || (key->alias && distance_to(&alias, name) == 0)) {
            const struct bytes path = bytes_of_text(key->path);
            config_assign(target,
                          (struct config_assignment){path, equals + 1, CONFIG_SOURCE_ENVIRONMENT},
                          &where, problems);
            return;
        }
        if (distance < best) {
            best = distance;
            best_index = index;
        }
    }
    if (!has_section_prefix(target->table, name)) {
        return;
    }
    strbuf_put(&where, ": unknown variable");
    if (is_removed_variable(name)) {
        strbuf_put(&where, "; " CONFIG_REMOVED_ADVICE);
    } else if (best <= DISTANCE_MAX) {
        target->origins[best_index].is_rejected = true;
        strbuf_put(&where, "; did you mean '");
        config_put_variable(&target->table->keys[best_index], &where);
        strbuf_put(&where, "'?");
    } else {
        strbuf_put(&where, "; docs/reference/configuration.md has all keys");
    }
    config_problem_add(problems, &where);
}

void config_apply_environment(struct config_target *target,
                              const char *const *environment,
                              struct config_problems *problems)
{
    for (; *environment; environment++) {
        bool is_ours = strncmp(*environment, PREFIX, sizeof PREFIX - 1) == 0;
        if (is_ours && strchr(*environment, '=')) {
            apply_variable(target, *environment, problems);
        }
    }
}

/* -- The command line -- */

void config_override(struct config_target *target,
                     const char *assignment,
                     struct config_problems *problems)
{
    char buffer[CONFIG_PROBLEM_BYTES_MAX];
    struct strbuf where = strbuf_of(buffer, sizeof buffer);
    const char *equals = strchr(assignment, '=');
    if (!equals) {
        strbuf_put(&where, "--set: '");
        config_put_sanitized(&where, bytes_of_text(assignment));
        strbuf_put(&where, "' has no '='; allowed: key=value");
        config_problem_add(problems, &where);
        return;
    }
    struct bytes path = {(const uint8_t *)assignment, (size_t)(equals - assignment)};
    size_t index = 0;
    strbuf_put(&where, "--set: ");
    config_put_sanitized(&where, path);
    if (config_find(target->table, path, &index)) {
        config_assign(target,
                      (struct config_assignment){path, equals + 1, CONFIG_SOURCE_COMMAND_LINE},
                      &where, problems);
        return;
    }
    struct bytes nearest;
    if (config_is_section(target->table, path)) {
        strbuf_put(&where, ": is a section, not a key; set one of its keys with section.key=value");
    } else if (config_is_removed(path)) {
        strbuf_put(&where, ": unknown key; " CONFIG_REMOVED_ADVICE);
    } else if (config_suggest_key(target->table, path, &nearest)) {
        config_mark_rejected(target, nearest);
        strbuf_put(&where, ": unknown key; did you mean '");
        strbuf_put_bytes(&where, nearest);
        strbuf_put(&where, "'?");
    } else {
        strbuf_put(&where, ": unknown key; docs/reference/configuration.md has all keys");
    }
    config_problem_add(problems, &where);
}
