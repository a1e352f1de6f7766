/* SPDX-License-Identifier: Apache-2.0 */
#include "config/keys.h"

#include "base/assert.h"
#include "base/parse.h"
#include "config/value.h"

/* Suggest a known key for a misspelled one if the edit distance is at most 2, or at most a quarter
 * of the name's length. */
enum { DISTANCE_MIN = 2, DISTANCE_SHARE = 4 };

#define CONFIG_MEMBER_NODE  node
#define CONFIG_MEMBER_SHARD shard
#define CONFIG_MEMBER_TOPIC topic

static const struct config_key rows[] = {
#define CONFIG_KEY(row_scope, row_type, field, row_path, allowed, initial, row_help) \
    {.path = (row_path),                                                             \
     .type = CONFIG_TYPE_##row_type,                                                 \
     .scope = CONFIG_SCOPE_##row_scope,                                              \
     .offset = offsetof(struct config, CONFIG_MEMBER_##row_scope.field),             \
     allowed,                                                                        \
     initial,                                                                        \
     .help = (row_help)},
#include "config/keys.def"
#undef CONFIG_KEY
};

static const struct config_table all_keys = {.keys = rows, .count = CONFIG_KEY_COUNT};

static struct bytes last_component(struct bytes path)
{
    size_t at = path.count;
    while (at > 0 && path.data[at - 1] != '.') {
        at--;
    }
    return (struct bytes){.data = path.data + at, .count = path.count - at};
}

const struct config_table *config_table(void)
{
    static_assert(COUNT_OF(rows) == CONFIG_KEY_COUNT, "each row is counted");
    return &all_keys;
}

struct config_target config_init(struct config_loaded *loaded)
{
    struct config_target target = {
        .table = &all_keys,
        .values = &loaded->config,
        .origins = loaded->origins,
        .file_name = "",
    };
    memset(&loaded->config, 0, sizeof loaded->config);
    config_defaults(&target);
    return target;
}

void config_defaults(struct config_target *target)
{
    for (size_t index = 0; index < target->table->count; index++) {
        config_value_default(&target->table->keys[index], target->values);
        target->origins[index] = (struct config_origin){.source = CONFIG_SOURCE_DEFAULT};
    }
}

bool config_find(const struct config_table *table, struct bytes path, size_t *ret_index)
{
    for (size_t index = 0; index < table->count; index++) {
        const struct config_key *key = &table->keys[index];
        bool is_alias = key->alias && bytes_equal(bytes_of_text(key->alias), path);
        if (is_alias || bytes_equal(bytes_of_text(key->path), path)) {
            *ret_index = index;
            return true;
        }
    }
    return false;
}

size_t config_index(const char *path)
{
    size_t index = 0;
    bool is_found = config_find(&all_keys, bytes_of_text(path), &index);
    ASSERT(is_found);
    return index;
}

int64_t config_number(const struct config_key *key, const void *values)
{
    const void *field = (const char *)values + key->offset;
    if (key->type == CONFIG_TYPE_FLAG) {
        return *(const bool *)field;
    }
    return key->type == CONFIG_TYPE_CHOICE ? *(const uint32_t *)field : *(const int64_t *)field;
}

bool config_is_section(const struct config_table *table, struct bytes path)
{
    for (size_t index = 0; index < table->count; index++) {
        struct bytes key = bytes_of_text(table->keys[index].path);
        bool is_longer = key.count > path.count && key.data[path.count] == '.';
        if (is_longer && path.count > 0 && memcmp(key.data, path.data, path.count) == 0) {
            return true;
        }
    }
    return false;
}

void config_mark_rejected(struct config_target *target, struct bytes path)
{
    for (size_t index = 0; index < target->table->count; index++) {
        const char *key = target->table->keys[index].path;
        target->origins[index].is_rejected |=
            path.count == 0 || (strncmp(key, (const char *)path.data, path.count) == 0 &&
                                (key[path.count] == '.' || key[path.count] == '\0'));
    }
}

bool config_is_rejected(const struct config_target *target, const char *path)
{
    return target->origins[config_index(path)].is_rejected;
}

const struct config_table *config_removed_table(void)
{
    static const struct config_key removed[] = {
        {.path = "groups.classic_members_max"},     {.path = "groups.consumer_members_max"},
        {.path = "groups.consumer_session_ms_max"}, {.path = "groups.share_locks_max"},
        {.path = "groups.share_session_ms_max"},    {.path = "topics.defaults.write_through"},
    };
    static const struct config_table table = {removed, COUNT_OF(removed)};

    return &table;
}

bool config_is_removed(struct bytes path)
{
    size_t index = 0;

    return config_find(config_removed_table(), path, &index);
}

struct candidate {
    struct bytes name;
    size_t distance;
};

/* Compare @key and the names of its enclosing sections with the misspelled @path. If one has a
 * smaller edit distance than @best, store it in @best. */
static void update_closest(struct bytes key, struct bytes path, struct candidate *best)
{
    for (size_t end = 1; end <= key.count; end++) {
        struct bytes name = {.data = key.data, .count = end};
        bool is_name = end == key.count || key.data[end] == '.';
        size_t distance = is_name ? edit_distance(path, name) : SIZE_MAX;
        if (distance < best->distance) {
            *best = (struct candidate){.name = name, .distance = distance};
        }
    }
}

bool config_suggest_key(const struct config_table *table, struct bytes path, struct bytes *ret_path)
{
    struct candidate best = {.distance = SIZE_MAX};
    for (size_t index = 0; index < table->count; index++) {
        update_closest(bytes_of_text(table->keys[index].path), path, &best);
    }
    size_t bound = best.name.count / DISTANCE_SHARE;
    if (best.distance <= MAX(bound, DISTANCE_MIN)) {
        *ret_path = best.name;
        return true;
    }
    for (size_t index = 0; path.data && index < table->count; index++) {
        struct bytes key = bytes_of_text(table->keys[index].path);
        if (bytes_equal(last_component(key), last_component(path))) {
            *ret_path = key;
            return true;
        }
    }
    return false;
}

void config_put_origin(const struct config_target *target, size_t index, struct strbuf *text)
{
    ASSERT(index < target->table->count);

    const struct config_origin *origin = &target->origins[index];
    switch (origin->source) {
    case CONFIG_SOURCE_DEFAULT:
        strbuf_put(text, "default");
        break;
    case CONFIG_SOURCE_FILE:
        strbuf_format(text, "%s:%u:%u", target->file_name, origin->line, origin->column);
        break;
    case CONFIG_SOURCE_ENVIRONMENT:
        strbuf_put(text, "environment");
        break;
    case CONFIG_SOURCE_COMMAND_LINE:
        strbuf_put(text, "--set");
        break;
    }
}
