/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/topic_request.h"

#include <string.h>

#include "base/assert.h"

static thread_local struct {
    struct wire_config_change rows[TOPIC_CONFIG_COUNT];
    struct topic_config_value values[TOPIC_CONFIG_COUNT];
    uint32_t count;
} latest;

static void add_setting(enum topic_config key, struct topic_config_value value)
{
    latest.values[key] = value;
    latest.rows[latest.count++] = topic_config_ensure(key, latest.values[key].text);
}

void sim_put_settings(struct wire_message *request, struct sim_settings settings)
{
    const uint64_t numbers[TOPIC_CONFIG_COUNT] = {
        [TOPIC_CONFIG_WRITE_QUORUM] = settings.write_quorum,
        [TOPIC_CONFIG_READ_QUORUM] = settings.read_quorum,
        [TOPIC_CONFIG_SYNC] = settings.sync,
        [TOPIC_CONFIG_SYNC_INTERVAL_MS] = settings.sync_interval_ms,
        [TOPIC_CONFIG_SEGMENT_BYTES] = settings.segment_bytes,
        [TOPIC_CONFIG_RETENTION_MS] = settings.retention_ms,
        [TOPIC_CONFIG_RETENTION_BYTES] = settings.retention_bytes,
        [TOPIC_CONFIG_CLEANUP] = settings.cleanup_policy,
        [TOPIC_CONFIG_MAX_COMPACTION_LAG_MS] = settings.max_compaction_lag_ms,
        [TOPIC_CONFIG_DELETE_RETENTION_MS] = settings.tombstone_retention_ms,
        [TOPIC_CONFIG_DIRTY_RATIO] = settings.dirty_percent,
        [TOPIC_CONFIG_TABLE_MEMORY] = settings.table_memory_bytes,
    };

    latest.count = 0;
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        if (numbers[key] != 0 || key == TOPIC_CONFIG_SYNC) {
            add_setting(key, topic_config_format(key, (int64_t)numbers[key]));
        }
    }
    if (settings.table != 0) {
        add_setting(TOPIC_CONFIG_TABLE,
                    topic_config_format(TOPIC_CONFIG_TABLE, settings.table == SIM_TABLE_ON));
        add_setting(TOPIC_CONFIG_TABLE_INDEXES, topic_config_text(settings.table_indexes));
    }
    if (request->kind == WIRE_TOPIC_CREATE) {
        request->as.topic_create.replication_factor = settings.replication_factor;
        request->as.topic_create.configs = latest.rows;
        request->as.topic_create.config_count = latest.count;
    } else {
        request->as.topic_alter.replication_factor = settings.replication_factor;
        request->as.topic_alter.configs = latest.rows;
        request->as.topic_alter.config_count = latest.count;
    }
}

uint32_t sim_parse_settings(const char *text, struct wire_config_change *ret_changes)
{
    uint32_t count = 0;
    while (*text) {
        size_t equals = strcspn(text, "=");
        size_t end = strcspn(text, " ");
        ASSERT(count < SIM_SETTINGS_MAX && equals < end);
        ret_changes[count++] = (struct wire_config_change){
            .name = {(const uint8_t *)text, equals},
            .value = {(const uint8_t *)text + equals + 1, end - equals - 1}};
        text += end + (text[end] == ' ');
    }
    return count;
}
