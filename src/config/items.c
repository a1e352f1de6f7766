/* SPDX-License-Identifier: Apache-2.0 */
#include "config/items.h"

#include "config/errors.h"

static void put_unknown_field(const struct config_table *fields,
                              struct bytes name,
                              struct strbuf *what)
{
    struct bytes nearest;

    strbuf_put(what, "unknown key '");
    config_put_sanitized(what, name);
    if (config_suggest_key(fields, name, &nearest)) {
        strbuf_put(what, "'; did you mean '");
        strbuf_put_bytes(what, nearest);
        strbuf_put(what, "'?");
        return;
    }
    strbuf_put(what, "'; allowed:");
    for (size_t index = 0; index < fields->count; index++) {
        strbuf_format(what, "%s %s", index > 0 ? "," : "", fields->keys[index].path);
    }
}

static bool repeats_earlier_key(const struct json_node *object, const struct json_node *member)
{
    for (const struct json_node *other = object->child; other != member; other = other->next) {
        if (bytes_equal(other->name, member->name)) {
            return true;
        }
    }
    return false;
}

static const struct json_node *find_wrong_member(const struct config_table *fields,
                                                 const struct json_node *object,
                                                 struct strbuf *what)
{
    JSON_FOREACH (member, object) {
        size_t index = 0;
        if (!config_find(fields, member->name, &index)) {
            put_unknown_field(fields, member->name, what);
            return member;
        }
        if (repeats_earlier_key(object, member)) {
            strbuf_format(what, "duplicate key '%s'", fields->keys[index].path);
            return member;
        }
    }
    return nullptr;
}

const struct json_node *config_find_wrong_key(const struct config_table *fields,
                                              const struct json_node *list,
                                              struct strbuf *what)
{
    if (!json_is(list, JSON_ARRAY)) {
        return nullptr;
    }
    JSON_FOREACH (item, list) {
        if (item->kind != JSON_OBJECT) {
            continue;
        }
        const struct json_node *wrong = find_wrong_member(fields, item, what);
        if (wrong) {
            return wrong;
        }
    }
    return nullptr;
}
