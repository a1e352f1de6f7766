/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts between the settings of a topic and the objects `settings` and `configs` of a manifest.
 */
#include "admin/backup/internal.h"

/* The numeric topic settings that are saved even if they have their default value, so that another
 * cluster's defaults do not change the restored topic. */
static const struct {
    const char *name;
    int64_t bias; /* Added to the setting's numeric value when it is stored in the manifest. */
} saved_numbers[TOPIC_CONFIG_COUNT] = {
    [TOPIC_CONFIG_CLEANUP] = {.name = "cleanup_policy"},
    [TOPIC_CONFIG_RETENTION_MS] = {.name = "retention_ms"},
    [TOPIC_CONFIG_RETENTION_BYTES] = {.name = "retention_bytes"},
    [TOPIC_CONFIG_SEGMENT_BYTES] = {.name = "segment_bytes"},
    [TOPIC_CONFIG_MIN_COMPACTION_LAG_MS] = {.name = "min_compaction_lag_ms"},
    [TOPIC_CONFIG_MAX_COMPACTION_LAG_MS] = {.name = "max_compaction_lag_ms"},
    [TOPIC_CONFIG_DELETE_RETENTION_MS] = {.name = "tombstone_retention_ms"},
    [TOPIC_CONFIG_DIRTY_RATIO] = {.name = "dirty_percent"},
    [TOPIC_CONFIG_COMPRESSION] = {.name = "compression", .bias = 1},
    [TOPIC_CONFIG_WRITE_QUORUM] = {.name = "write_quorum"},
    [TOPIC_CONFIG_READ_QUORUM] = {.name = "read_quorum"},
    [TOPIC_CONFIG_SYNC] = {.name = "sync"},
    [TOPIC_CONFIG_SYNC_INTERVAL_MS] = {.name = "sync_interval_ms"},
    [TOPIC_CONFIG_TABLE] = {.name = "table", .bias = 1},
    [TOPIC_CONFIG_TABLE_PARTITIONER] = {.name = "table_partitioner"},
    [TOPIC_CONFIG_TABLE_MEMORY] = {.name = "table_memory_bytes"},
};

cJSON *manifest_of_settings(const struct wire_topic *topic)
{
    const struct topic_setting indexes = topic_setting_of(topic, TOPIC_CONFIG_TABLE_INDEXES);
    cJSON *object = cJSON_CreateObject();

    manifest_set_number(object, "replication_factor", topic->replication_factor);
    manifest_set_number(object, "unclean_election", topic->unclean_election);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        if (saved_numbers[key].name) {
            manifest_set_number(object, saved_numbers[key].name,
                                (int64_t)topic_number_of(topic, key) + saved_numbers[key].bias);
        }
    }
    manifest_set(object, "table_indexes", cJSON_CreateString(indexes.value.text));
    return object;
}

static bool belongs_in_configs(const struct wire_topic *topic, enum topic_config key)
{
    if (key == TOPIC_CONFIG_COUNT) {
        return true; /* Keep an unknown setting, which comes from a node with a newer version. */
    }
    /* Leave out the write and read quorum sizes. They depend on the replication factor, which a
     * restore may change, so they are saved separately in `settings`. Also leave out the migration
     * source, because a restored topic is no longer being migrated. */
    bool is_quorum = key == TOPIC_CONFIG_WRITE_QUORUM || key == TOPIC_CONFIG_READ_QUORUM;
    if (is_quorum || key == TOPIC_CONFIG_MIGRATION_SOURCE || topic_config_info(key)->is_internal) {
        return false;
    }
    const struct topic_setting setting = topic_setting_of(topic, key);
    bool is_retention = key == TOPIC_CONFIG_RETENTION_MS || key == TOPIC_CONFIG_RETENTION_BYTES;
    if (is_retention && !setting.has_effect) {
        /* The topic's cleanup policy disables retention, so a restore could not set this limit. */
        return false;
    }
    return setting.is_set || !saved_numbers[key].name;
}

cJSON *manifest_of_configs(const struct wire_topic *topic)
{
    cJSON *object = cJSON_CreateObject();

    for (uint32_t index = 0; index < topic->config_count; index++) {
        const struct wire_config_change *row = &topic->configs[index];
        if (belongs_in_configs(topic, topic_config_find(row->name))) {
            manifest_set(object, topic_config_text(row->name).text,
                         cJSON_CreateString(topic_config_text(row->value).text));
        }
    }
    return object;
}

void manifest_take_setting(const cJSON *topic,
                           enum topic_config key,
                           struct client_topic_change *change)
{
    const cJSON *settings = manifest_get(topic, "settings");

    if (key == TOPIC_CONFIG_TABLE_INDEXES) {
        client_topic_ensure(change, key, manifest_text(settings, "table_indexes"));
    } else if (saved_numbers[key].name) {
        int64_t number = manifest_number(settings, saved_numbers[key].name);
        if (number >= saved_numbers[key].bias) {
            client_topic_ensure_number(change, key, (uint64_t)(number - saved_numbers[key].bias));
        }
    }
}
