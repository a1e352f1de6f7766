/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/topic_json.h"

#include "config/value.h"

const char *topic_json_name(enum topic_config key)
{
    static const char *const names[TOPIC_CONFIG_COUNT] = {
        [TOPIC_CONFIG_CLEANUP] = "cleanup_policy",
        [TOPIC_CONFIG_RETENTION_MS] = "retention_ms",
        [TOPIC_CONFIG_RETENTION_BYTES] = "retention_bytes",
        [TOPIC_CONFIG_SEGMENT_BYTES] = "segment_bytes",
        [TOPIC_CONFIG_MIN_COMPACTION_LAG_MS] = "min_compaction_lag_ms",
        [TOPIC_CONFIG_MAX_COMPACTION_LAG_MS] = "max_compaction_lag_ms",
        [TOPIC_CONFIG_DELETE_RETENTION_MS] = "delete_retention_ms",
        [TOPIC_CONFIG_DIRTY_RATIO] = "min_cleanable_dirty_ratio",
        [TOPIC_CONFIG_COMPRESSION] = "compression_type",
        [TOPIC_CONFIG_WRITE_QUORUM] = "write_quorum",
        [TOPIC_CONFIG_READ_QUORUM] = "read_quorum",
        [TOPIC_CONFIG_SYNC] = "sync",
        [TOPIC_CONFIG_SYNC_INTERVAL_MS] = "sync_interval_ms",
    };
    return names[key];
}

static void put_values(struct json *json,
                       const char *name,
                       const struct wire_topic *topic,
                       bool is_set)
{
    json_begin_object(json, name);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        const struct topic_setting setting = topic_setting_of(topic, key);
        if (setting.is_set == is_set && !topic_config_info(key)->is_internal) {
            json_put_text(json, topic_config_info(key)->name, setting.value.text);
        }
    }
    json_end(json);
}

void topic_put_configs(struct json *json, const struct wire_topic *topic)
{
    put_values(json, "configs", topic, true);
    json_begin_array(json, "configs_without_effect");
    for (uint32_t index = 0; index < topic->config_count; index++) {
        enum topic_config key = topic_config_find(topic->configs[index].name);
        bool is_set = topic->configs[index].action == TOPIC_CONFIG_ACTION_SET;
        if (is_set && key < TOPIC_CONFIG_COUNT && !topic_setting_of(topic, key).has_effect) {
            json_put_text(json, nullptr, topic_config_info(key)->name);
        }
    }
    json_end(json);
}

void topic_put_default_configs(struct json *json, const struct wire_topic *topic)
{
    put_values(json, "default_configs", topic, false);
}

static void put_schema(struct json *json, enum topic_config key)
{
    const struct topic_config_info *info = topic_config_info(key);

    json_begin_object(json, info->name);
    json_put_raw(json, "type", "[\"string\",\"null\"]");
    json_put_format(json, "description", "%s%s",
                    info->group == TOPIC_CONFIG_GROUP_NO_EFFECT ? "Has no effect in Pyralog. " : "",
                    info->help);
    json_put_text(json, "default", info->standard);
    json_put_text(json, "x-group", topic_config_group_name(info->group));
    if (info->unit == TOPIC_CONFIG_UNIT_TIME || info->unit == TOPIC_CONFIG_UNIT_BYTES) {
        json_put_text(json, "x-unit", info->unit == TOPIC_CONFIG_UNIT_TIME ? "ms" : "bytes");
    }
    if (info->choices && info->type != TOPIC_CONFIG_TYPE_LIST) {
        struct bytes rest = bytes_of_text(info->choices);
        struct bytes word;
        json_begin_array(json, "enum");
        while (config_next_choice(&rest, &word)) {
            json_put_string(json, nullptr, word);
        }
        json_put_null(json, nullptr);
        json_end(json);
    }
    json_end(json);
}

static void put_config_group(struct json *json, enum topic_config_group group)
{
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        if (topic_config_info(key)->group == group && !topic_config_info(key)->is_internal) {
            put_schema(json, key);
        }
    }
}

void topic_put_schemas(struct json *json)
{
    json_begin_object(json, nullptr);
    for (enum topic_config_group group = 0; group <= TOPIC_CONFIG_GROUP_NO_EFFECT; group++) {
        put_config_group(json, group);
    }
    json_end(json);
}
