/* SPDX-License-Identifier: Apache-2.0 */
#include "wire/topic_fields.h"

#define FIELD(field)                                                 \
    .name = #field, .offset = offsetof(struct wire_settings, field), \
    .bytes = sizeof((struct wire_settings){0}.field)

static const struct field {
    const char *name;
    size_t offset;
    size_t bytes;
    const char *json_name; /* The setting's name in JSON, if it differs from `name`. */
    uint64_t bias;         /* The field holds the setting's number plus this. */
    bool is_optional;      /* In TOPIC_ALTER, 0 leaves the setting unchanged. */
} rows[TOPIC_CONFIG_COUNT] = {
    [TOPIC_CONFIG_CLEANUP] = {FIELD(cleanup_policy), .is_optional = true},
    [TOPIC_CONFIG_RETENTION_MS] = {FIELD(retention_ms)},
    [TOPIC_CONFIG_RETENTION_BYTES] = {FIELD(retention_bytes)},
    [TOPIC_CONFIG_SEGMENT_BYTES] = {FIELD(segment_bytes)},
    [TOPIC_CONFIG_MIN_COMPACTION_LAG_MS] = {FIELD(min_compaction_lag_ms)},
    [TOPIC_CONFIG_MAX_COMPACTION_LAG_MS] = {FIELD(max_compaction_lag_ms)},
    [TOPIC_CONFIG_DELETE_RETENTION_MS] = {FIELD(tombstone_retention_ms),
                                          .json_name = "delete_retention_ms"},
    [TOPIC_CONFIG_DIRTY_RATIO] = {FIELD(dirty_percent), .json_name = "min_cleanable_dirty_ratio"},
    [TOPIC_CONFIG_COMPRESSION] = {FIELD(compression), .json_name = "compression_type", .bias = 1,
                                  .is_optional = true},
    [TOPIC_CONFIG_WRITE_QUORUM] = {FIELD(write_quorum), .is_optional = true},
    [TOPIC_CONFIG_READ_QUORUM] = {FIELD(read_quorum), .is_optional = true},
    [TOPIC_CONFIG_SYNC] = {FIELD(sync)},
    [TOPIC_CONFIG_SYNC_INTERVAL_MS] = {FIELD(sync_interval_ms), .is_optional = true},
    [TOPIC_CONFIG_TABLE] = {FIELD(table), .bias = 1},
    [TOPIC_CONFIG_TABLE_PARTITIONER] = {FIELD(table_partitioner)},
    [TOPIC_CONFIG_TABLE_MEMORY] = {FIELD(table_memory_bytes)},
    [TOPIC_CONFIG_TABLE_INDEXES] = {FIELD(table_indexes)},
};

static bool is_retention(enum topic_config key)
{
    return key == TOPIC_CONFIG_RETENTION_MS || key == TOPIC_CONFIG_RETENTION_BYTES;
}

const char *topic_field_name(enum topic_config key)
{
    return rows[key].name;
}

const char *topic_field_json_name(enum topic_config key)
{
    return rows[key].json_name ? rows[key].json_name : rows[key].name;
}

uint64_t topic_field_get(const struct wire_settings *fields, enum topic_config key)
{
    const void *field = (const char *)fields + rows[key].offset;

    if (rows[key].bytes == sizeof(uint8_t)) {
        return *(const uint8_t *)field;
    }
    return rows[key].bytes == sizeof(uint32_t) ? *(const uint32_t *)field
                                               : *(const uint64_t *)field;
}

void topic_field_put(struct wire_settings *fields, enum topic_config key, uint64_t encoded)
{
    void *field = (char *)fields + rows[key].offset;

    if (rows[key].bytes == sizeof(uint8_t)) {
        *(uint8_t *)field = (uint8_t)encoded;
    } else if (rows[key].bytes == sizeof(uint32_t)) {
        *(uint32_t *)field = (uint32_t)encoded;
    } else {
        *(uint64_t *)field = encoded;
    }
}

void topic_field_encode(struct wire_settings *fields,
                        enum topic_config key,
                        int64_t number,
                        struct bytes text)
{
    if (key == TOPIC_CONFIG_TABLE_INDEXES) {
        fields->table_indexes = text;
    } else {
        topic_field_put(fields, key, (uint64_t)number + rows[key].bias);
    }
}

static bool is_given(const struct wire_settings *fields, enum topic_config key, bool is_creation)
{
    if (topic_config_info(key)->group == TOPIC_CONFIG_GROUP_TABLE) {
        return fields->table != WIRE_TABLE_UNCHANGED;
    }
    if (key == TOPIC_CONFIG_SYNC) {
        return fields->sync != PYR_SYNC_DEFAULT;
    }
    return topic_field_get(fields, key) != 0 || !(is_creation || rows[key].is_optional);
}

bool topic_field_decode(const struct wire_settings *fields,
                        enum topic_config key,
                        bool is_creation,
                        struct topic_config_value *ret_value)
{
    if (!rows[key].name || !is_given(fields, key, is_creation)) {
        return false;
    }
    if (key == TOPIC_CONFIG_TABLE_INDEXES) {
        *ret_value = topic_config_text(fields->table_indexes);
        return true;
    }
    uint64_t number = topic_field_get(fields, key) - rows[key].bias;
    if (number > INT64_MAX) { /* PYR_FOREVER */
        number = is_retention(key) ? 0 : INT64_MAX;
    }
    *ret_value = topic_config_format(key, (int64_t)number);
    return true;
}

static struct topic_setting read_setting(const struct wire_topic *topic, enum topic_config key)
{
    const struct topic_config_info *info = topic_config_info(key);
    const struct wire_settings *fields = &topic->settings;
    struct topic_setting setting = {.has_effect = info->group != TOPIC_CONFIG_GROUP_NO_EFFECT};

    if (key == TOPIC_CONFIG_MIN_IN_SYNC) {
        setting.value = topic_config_format(key, fields->write_quorum);
    } else if (key == TOPIC_CONFIG_UNCLEAN_ELECTION) {
        setting.value = topic_config_format(key, fields->unclean_election);
    } else if (!topic_field_decode(fields, key, false, &setting.value) && info->standard) {
        setting.value = topic_config_text(bytes_of_text(info->standard));
    }
    for (uint32_t index = 0; index < topic->config_count; index++) {
        if (bytes_equal(topic->configs[index].name, bytes_of_text(info->name))) {
            setting.value = topic_config_text(topic->configs[index].value);
            setting.is_set = topic->configs[index].action == TOPIC_CONFIG_ACTION_SET;
        }
    }
    return setting;
}

struct topic_setting topic_setting_of(const struct wire_topic *topic, enum topic_config key)
{
    const struct topic_config_info *info = topic_config_info(key);
    struct topic_setting setting = read_setting(topic, key);
    /* Unlimited retention, a negative value, holds under every cleanup policy. */
    if (info->required_words && !(is_retention(key) && setting.value.text[0] == '-')) {
        /* Either side can be a list, such as "compact,delete" or "batch|os", but never both. */
        const struct topic_config_value other = read_setting(topic, info->required_key).value;
        setting.has_effect = strstr(other.text, info->required_words) ||
                             (other.text[0] && strstr(info->required_words, other.text));
    }
    return setting;
}
