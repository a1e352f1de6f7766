/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/group_config.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "io/budget.h"

/* The maximum length of a value, except the name of a topic. */
enum { VALUE_BYTES_MAX = 48 };

struct group_setting_row {
    const char *name;
    size_t at; /* The offset of the field in struct group_config. */
    int64_t standard;
    struct parse_range range;
    const char *words[2]; /* The names of range.min and of the next number, or NULL. */
    enum topic_config_type type;
    enum cluster_config_key default_key; /* Replaces `standard`, unless it is 0. */
    size_t min_at; /* The offset of the field that replaces range.min, unless it is 0. */
};

#define AT(field)           offsetof(struct group_config, field)
#define NUMBER(least, most) .range = {least, most}, .type = TOPIC_CONFIG_TYPE_INT
#define TIME(least, key)    NUMBER(least, GROUP_SESSION_MS_MAX), .default_key = CLUSTER_CONFIG_##key
#define SESSION(key)        TIME(GROUP_SESSION_MS_LOWEST, key)
#define WORDS(...)          .words = {__VA_ARGS__}, .type = TOPIC_CONFIG_TYPE_STRING
#define BOOLEAN             .words = {"false", "true"}, .type = TOPIC_CONFIG_TYPE_BOOLEAN

/* The metadata log stores the positions, so add new rows at the end. */
static const struct group_setting_row rows[GROUP_CONFIG_COUNT] = {
    {"consumer.session.timeout.ms", AT(consumer_session_ms), 45000, SESSION(CONSUMER_SESSION_MS),
     .min_at = AT(consumer.session_ms_min)},
    {"consumer.heartbeat.interval.ms", AT(consumer_heartbeat_ms), 5000,
     TIME(GROUP_HEARTBEAT_MS_MIN, CONSUMER_HEARTBEAT_MS), .min_at = AT(consumer.heartbeat_ms_min)},
    {"share.session.timeout.ms", AT(share_session_ms), 45000, SESSION(SHARE_SESSION_MS),
     .min_at = AT(share.session_ms_min)},
    {"share.heartbeat.interval.ms", AT(share_heartbeat_ms), 5000,
     TIME(GROUP_HEARTBEAT_MS_MIN, SHARE_HEARTBEAT_MS), .min_at = AT(share.heartbeat_ms_min)},
    {"share.record.lock.duration.ms", AT(lock_ms), 30000, TIME(SHARE_LOCK_MS_MIN, SHARE_LOCK_MS)},
    {"share.delivery.count.limit", AT(delivery_limit), SHARE_DELIVERIES_DEFAULT,
     NUMBER(1, SHARE_DELIVERIES_LIMIT_MAX), .default_key = CLUSTER_CONFIG_SHARE_DELIVERIES},
    {"share.partition.max.record.locks", AT(locks_max), SHARE_LOCKS_DEFAULT,
     NUMBER(1, SHARE_LOCKS_LIMIT_MAX)},
    {"share.auto.offset.reset", AT(reset_ms), SHARE_RESET_LATEST, .range.min = SHARE_RESET_EARLIEST,
     WORDS("earliest", "latest")},
    {"share.isolation.level", AT(reads_committed), 0, WORDS("read_uncommitted", "read_committed")},
    {"share.renew.acknowledge.enable", AT(may_renew), true, BOOLEAN},
    {GROUP_CONFIG_DEAD_LETTER_COPY, AT(copies_dead_letters), false, BOOLEAN},
    {GROUP_CONFIG_DEAD_LETTER_TOPIC, AT(dead_letter_topic), .type = TOPIC_CONFIG_TYPE_STRING},
    {"pyralog.redelivery.backoff.ms", AT(backoff_ms), 0, NUMBER(0, SHARE_BACKOFF_MS_MAX)},
};

/* The fields of struct group_config that only the cluster's settings decide. */
static const struct {
    size_t at;
    enum cluster_config_key key;
    int64_t standard;
} cluster_fields[] = {
    {AT(classic.session_ms_min), CLUSTER_CONFIG_CLASSIC_SESSION_MS_MIN, GROUP_SESSION_MS_MIN},
    {AT(classic.session_ms_max), CLUSTER_CONFIG_CLASSIC_SESSION_MS_MAX, GROUP_SESSION_MS_MAX},
    {AT(consumer.session_ms_min), CLUSTER_CONFIG_CONSUMER_SESSION_MS_MIN, GROUP_SESSION_MS_MIN},
    {AT(consumer.heartbeat_ms_min), CLUSTER_CONFIG_CONSUMER_HEARTBEAT_MS_MIN,
     GROUP_HEARTBEAT_MS_MIN},
    {AT(consumer.assignment_ms), CLUSTER_CONFIG_CONSUMER_ASSIGNMENT_MS, 0},
    {AT(share.session_ms_min), CLUSTER_CONFIG_SHARE_SESSION_MS_MIN, GROUP_SESSION_MS_MIN},
    {AT(share.heartbeat_ms_min), CLUSTER_CONFIG_SHARE_HEARTBEAT_MS_MIN, GROUP_HEARTBEAT_MS_MIN},
    {AT(share.members_max), CLUSTER_CONFIG_SHARE_MEMBERS_MAX, GROUP_MEMBERS_MAX},
    {AT(share.assignment_ms), CLUSTER_CONFIG_SHARE_ASSIGNMENT_MS, 0},
    {AT(classic_delay_ms), CLUSTER_CONFIG_CLASSIC_DELAY_MS, GROUP_DELAY_MS_DEFAULT},
    {AT(migration_policy), CLUSTER_CONFIG_MIGRATION_POLICY, MIGRATION_BIDIRECTIONAL},
};

/* -- Values -- */

/* Return the milliseconds in the ISO 8601 duration @text, such as P1DT2H3M4.5S, or -1. */
static int64_t parse_iso_duration(const char *text)
{
    static const char units[] = "DTHMS";
    static const double unit_ms[] = {86400000, 0, 3600000, 60000, 1000};
    double total_ms = 0;
    bool ends_with_part = false;

    if (strncasecmp(text++, "P", 1) != 0) {
        return -1;
    }
    for (size_t unit = 0; unit < COUNT_OF(unit_ms) && *text; unit++) {
        size_t digits = strspn(text, "0123456789.");
        bool is_present = strncasecmp(&text[digits], &units[unit], 1) == 0;
        bool is_separator = units[unit] == 'T';
        char *end = nullptr;
        double count = strtod(text, &end);
        if (is_present && end == text + digits && is_separator == (digits == 0)) {
            total_ms += count * unit_ms[unit];
            text += digits + 1;
            ends_with_part = !is_separator;
        } else if (is_separator) {
            return -1;
        }
    }
    return !*text && ends_with_part && total_ms < 1e15 ? (int64_t)total_ms : -1;
}

static int64_t *number_at(struct group_config *config, size_t at)
{
    return (int64_t *)(void *)((char *)config + at);
}

static int64_t *number_of(struct group_config *config, const struct group_setting_row *row)
{
    return number_at(config, row->at);
}

/* Return the values that the bounds in @config allow for the number @row. */
static struct parse_range allowed_range(struct group_config *config,
                                        const struct group_setting_row *row)
{
    return (struct parse_range){row->min_at ? *number_at(config, row->min_at) : row->range.min,
                                row->range.max};
}

/* Check @text as the value of @row, and store it in @config. */
static enum pyr_err parse_group_setting(struct group_config *config,
                                        const struct group_setting_row *row,
                                        const char *text,
                                        struct pyr_error *reterr)
{
    static const char prefix[] = "by_duration:";
    bool is_reset = row->at == AT(reset_ms);

    if (row->at == AT(dead_letter_topic)) {
        TRY(text[0] ? cluster_topic_name_check(text, reterr) : PYR_OK);
        memcpy(config->dead_letter_topic, text, strlen(text) + 1);
        return PYR_OK;
    }
    if (!row->words[0]) {
        return parse_number(text, row->range, number_of(config, row), reterr);
    }
    for (int index = 0; index < 2; index++) {
        if (strcasecmp(text, row->words[index]) == 0) {
            *number_of(config, row) = row->range.min + index;
            return PYR_OK;
        }
    }
    bool has_age = is_reset && strncmp(text, prefix, strlen(prefix)) == 0;
    int64_t age_ms = has_age ? parse_iso_duration(text + strlen(prefix)) : -1;
    if (age_ms < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is not %s or %s%s", text, row->words[0],
                       row->words[1], is_reset ? ", or an age such as by_duration:PT1H" : "");
    }
    config->reset_ms = age_ms;
    return PYR_OK;
}

/* Return the value of @key in @overrides, or NULL. */
static const char *find_group_override(struct bytes overrides, uint32_t key)
{
    for (size_t at = 0; at + 1 < overrides.count;) {
        const char *text = (const char *)overrides.data + at + 1;
        if (overrides.data[at] == key) {
            return text;
        }
        at += strlen(text) + 2;
    }
    return nullptr;
}

struct group_config group_config_resolve(struct bytes overrides,
                                         const struct cluster_config *cluster,
                                         const struct cluster_config *node)
{
    struct group_config config = {.classic.members_max = GROUP_MEMBERS_MAX,
                                  .consumer.members_max = GROUP_MEMBERS_MAX};

    for (size_t index = 0; index < COUNT_OF(cluster_fields); index++) {
        enum cluster_config_key key = cluster_fields[index].key;
        int64_t own = cluster_config_or(node, key, cluster_fields[index].standard);
        *number_at(&config, cluster_fields[index].at) = cluster_config_or(cluster, key, own);
    }
    for (uint32_t key = 0; key < GROUP_CONFIG_COUNT; key++) {
        const struct group_setting_row *row = &rows[key];
        const char *text = find_group_override(overrides, key);
        if (row->default_key != 0) {
            int64_t own = cluster_config_or(node, row->default_key, row->standard);
            *number_of(&config, row) = cluster_config_or(cluster, row->default_key, own);
        } else if (row->standard != 0) {
            *number_of(&config, row) = row->standard;
        }
        if (text) {
            IGNORE_ERROR(parse_group_setting(&config, row, text, nullptr),
                         "only a newer version may understand the value");
        }
        if (text && row->min_at) {
            const struct parse_range range = allowed_range(&config, row);
            *number_of(&config, row) = MAX(range.min, MIN(*number_of(&config, row), range.max));
        }
    }
    /* A timeout and its interval can come from different places, so no change can check both. */
    config.consumer_heartbeat_ms =
        MIN(config.consumer_heartbeat_ms, config.consumer_session_ms / 2);
    config.share_heartbeat_ms = MIN(config.share_heartbeat_ms, config.share_session_ms / 2);
    return config;
}

struct group_setting group_config_describe(const struct group_config *config,
                                           struct bytes overrides,
                                           uint32_t key)
{
    const struct group_setting_row *row = &rows[key];
    const char *given = find_group_override(overrides, key);
    struct group_setting setting = {.name = row->name,
                                    .type = row->type,
                                    .range = allowed_range(bytes_unconst(config), row),
                                    .words = {row->words[0], row->words[1]},
                                    .is_set = given != nullptr};
    struct strbuf text = strbuf_of(setting.value.text, sizeof setting.value.text);

    if (given) {
        strbuf_put(&text, given);
    } else if (row->words[0]) {
        strbuf_put(&text, row->words[row->standard - row->range.min]);
    } else if (row->type == TOPIC_CONFIG_TYPE_INT) {
        strbuf_format(&text, "%" PRId64, *number_of(bytes_unconst(config), row));
    }
    return setting;
}

size_t group_config_memory_bytes(const struct cluster_group_config *stored)
{
    /* The image has one copy, and the view has two while it is rebuilt. The group's coordinator
     * also keeps the name. */
    enum { OVERHEAD_BYTES = 256 + (3 * sizeof stored->owner) };

    if (stored->overrides.count == 0) {
        return 0;
    }
    return OVERHEAD_BYTES + (4 * stored->group.count) +
           (3 * (stored->overrides.count + stored->author.count));
}

/* -- Changes -- */

/* The values that a group overrides. The others are null. */
struct group_values {
    struct bytes settings[GROUP_CONFIG_COUNT];
    struct bytes author;
};

static bool sets_dead_letters(const struct wire_config_change *change)
{
    return change->action == TOPIC_CONFIG_ACTION_SET &&
           (bytes_equal(change->name, bytes_of_text(GROUP_CONFIG_DEAD_LETTER_TOPIC)) ||
            bytes_equal(change->name, bytes_of_text(GROUP_CONFIG_DEAD_LETTER_COPY)));
}

static bool deletes_author(const struct wire_config_change *change)
{
    return change->action == TOPIC_CONFIG_ACTION_DELETE &&
           bytes_equal(change->name, bytes_of_text(GROUP_CONFIG_DEAD_LETTER_AUTHOR));
}

/* Apply @change to @values, which has each key's override, or null. @config has the bounds. */
static enum pyr_err apply_group_change(struct bytes values[GROUP_CONFIG_COUNT],
                                       struct group_config config,
                                       const struct wire_config_change *change,
                                       struct pyr_error *reterr)
{
    uint32_t key = 0;
    while (!bytes_equal(change->name, bytes_of_text(rows[key].name))) {
        if (++key == GROUP_CONFIG_COUNT) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "'%.64s' is not a group setting; see "
                           "docs/reference/group-configuration.md",
                           topic_config_text(change->name).text);
        }
    }
    const struct group_setting_row *row = &rows[key];
    const struct topic_config_value value = topic_config_text(change->value);
    size_t bytes_max = row->at == AT(dead_letter_topic) ? TOPIC_NAME_BYTES_MAX : VALUE_BYTES_MAX;

    if (change->action == TOPIC_CONFIG_ACTION_DELETE) {
        values[key] = (struct bytes){0};
        return PYR_OK;
    }
    if (change->action != TOPIC_CONFIG_ACTION_SET) {
        return err_set(reterr, PYR_ERR_INVALID, "%s can only be set or deleted", row->name);
    }
    if (strnlen(value.text, bytes_max) != change->value.count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the value of %s is longer than %zu bytes, or contains a NUL", row->name,
                       bytes_max);
    }
    values[key] = change->value;
    struct group_setting_row bounded = *row;
    bounded.range = allowed_range(&config, row);
    TRY_WRAP(parse_group_setting(&config, &bounded, value.text, reterr), reterr, "invalid %s",
             row->name);
    return PYR_OK;
}

/* Append @value under @key to the @count bytes in @data, and return the new count. */
static size_t put_group_override(struct bytes_mut data,
                                 size_t count,
                                 uint32_t key,
                                 struct bytes value)
{
    ASSERT(count + value.count + 2 <= data.count);

    data.data[count] = (uint8_t)key;
    memcpy(data.data + count + 1, value.data, value.count);
    data.data[count + 1 + value.count] = '\0';
    return count + value.count + 2;
}

/* Set the owner of the new settings @next. Only a change that makes them larger is charged to its
 * @requester, or can be refused. */
static enum pyr_err choose_owner(const struct metadata_image *meta,
                                 const struct cluster_owner *requester,
                                 struct cluster_group_config *next,
                                 struct pyr_error *reterr)
{
    const struct cluster_group_config old = metadata_image_group_config(meta, next->group);
    size_t old_bytes = group_config_memory_bytes(&old);
    size_t bytes = group_config_memory_bytes(next);

    if (bytes <= old_bytes) {
        next->owner = old.owner;
        return PYR_OK;
    }
    size_t held = old.owner.account == requester->account ? old_bytes : 0;
    if (!budget_admits(metadata_image_io(meta), requester->account, MEMORY_SETTINGS,
                       bytes - held)) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "no memory for more group settings: %s has used up its share; delete what "
                       "it no longer needs (see 'pyralog user state'), or raise limits.memory",
                       account_describe(requester->account, requester->name.text).text);
    }
    next->owner = *requester;
    return PYR_OK;
}

/* Add the record that gives the group of @alteration the overrides @values to @result. */
static enum pyr_err add_record(const struct metadata_image *meta,
                               const struct group_alteration *alteration,
                               const struct group_values *values,
                               struct controller_result *result,
                               struct pyr_error *reterr)
{
    uint8_t data[CLUSTER_GROUP_CONFIG_BYTES_MAX];
    const struct bytes_mut space = {data, sizeof data};
    size_t count = 0;
    static_assert(GROUP_CONFIG_COUNT * (VALUE_BYTES_MAX + 2) + TOPIC_NAME_BYTES_MAX <= sizeof data,
                  "all settings fit into one record");

    for (uint32_t key = 0; key < GROUP_CONFIG_COUNT; key++) {
        if (values->settings[key].data) {
            count = put_group_override(space, count, key, values->settings[key]);
        }
    }
    const struct bytes author = values->author;
    if (count + author.count > sizeof data ||
        (author.count > 0 && memchr(author.data, '\0', author.count))) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot store the user's name with the group's settings: together they "
                       "exceed %zu bytes, or the name contains a NUL",
                       sizeof data);
    }
    struct metadata_record record = {.kind = METADATA_RECORD_GROUP_CONFIG,
                                     .is_tombstone = count == 0,
                                     .as.group_config = {.group = alteration->group,
                                                         .overrides = {data, count},
                                                         .author = author,
                                                         .written_ms = result->time_ms}};
    TRY(choose_owner(meta, &alteration->requester, &record.as.group_config, reterr));
    return controller_result_add(result, &record, reterr);
}

enum pyr_err group_config_alter(const struct controller_ctx *ctx,
                                const struct request_id *id,
                                const struct group_alteration *alteration,
                                struct controller_result *ret_result,
                                struct pyr_error *reterr)
{
    TRY(cluster_begin_alteration(ctx, id, ret_result, reterr));
    if (ret_result->is_retry) {
        return PYR_OK;
    }
    const struct topic_config_changes *changes = &alteration->changes;
    struct cluster_group_config old = {0};
    if (!changes->replaces_all) {
        old = metadata_image_group_config(ctx->meta, alteration->group);
    }
    struct group_values values = {.author = old.author};

    for (uint32_t key = 0; key < GROUP_CONFIG_COUNT; key++) {
        const char *text = find_group_override(old.overrides, key);
        values.settings[key] = text ? bytes_of_text(text) : (struct bytes){0};
    }
    for (uint32_t index = 0; index < changes->count; index++) {
        if (deletes_author(&changes->items[index])) {
            values.author = (struct bytes){0};
            continue;
        }
        TRY(apply_group_change(values.settings, alteration->config, &changes->items[index],
                               reterr));
        if (sets_dead_letters(&changes->items[index])) {
            values.author = alteration->author;
        }
    }
    TRY(add_record(ctx->meta, alteration, &values, ret_result, reterr));
    TRY(cluster_expire_requests(ctx, ret_result, reterr));
    controller_result_finish(ret_result);
    return PYR_OK;
}

enum pyr_err group_name_check(struct bytes group, struct pyr_error *reterr)
{
    if (group.count == 0 || group.count > GROUP_NAME_BYTES_MAX ||
        memchr(group.data, 0, group.count)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a group name must be 1 to %d bytes long and contain no NUL",
                       GROUP_NAME_BYTES_MAX);
    }
    return PYR_OK;
}
