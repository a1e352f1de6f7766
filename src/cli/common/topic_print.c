/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/topic_print.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/format.h"
#include "base/time_units.h"
#include "metadata/topic_settings.h"
#include "record/batch.h"
#include "record/partitioner.h"
#include "wire/topic_fields.h"

/* Print @prefix, and @span_ms in the largest unit that divides it evenly. */
static void put_span(const char *prefix, uint64_t span_ms)
{
    static const struct {
        uint64_t span_ms;
        const char *unit;
    } units[] = {{86400000, "d"}, {3600000, "h"}, {60000, "min"}, {1000, "s"}, {1, "ms"}};

    size_t index = 0;

    while (span_ms % units[index].span_ms != 0) {
        index++;
    }
    (void)printf("%s%" PRIu64 " %s", prefix, span_ms / units[index].span_ms, units[index].unit);
}

static void put_compaction(const struct wire_settings *settings)
{
    (void)printf("  compaction    when %" PRIu32 "%% of a partition is uncompacted",
                 settings->dirty_percent);
    if (settings->max_compaction_lag_ms > 0) {
        put_span(" or after ", settings->max_compaction_lag_ms);
    }
    if (settings->min_compaction_lag_ms > 0) {
        put_span(", but not before ", settings->min_compaction_lag_ms);
    }
    put_span("\n  tombstones    kept for ", settings->tombstone_retention_ms);
    (void)printf("\n");
}

static void put_retention(const struct wire_settings *settings)
{
    bool is_compacted = settings->cleanup_policy >= PYR_CLEANUP_COMPACT;
    if (settings->retention_ms == 0 && settings->retention_bytes == 0) {
        (void)printf("  retention     %s\n",
                     is_compacted ? "compacted (latest record per key)" : "unlimited");
        return;
    }
    (void)printf("  retention    ");
    if (settings->retention_ms > 0) {
        put_span(" ", settings->retention_ms);
    }
    if (settings->retention_bytes > 0) {
        (void)printf("%s %s per partition", settings->retention_ms > 0 ? " or" : "",
                     format_bytes(settings->retention_bytes).text);
    }
    (void)printf("%s\n", is_compacted ? ", compacted" : "");
}

static void put_table(const struct wire_settings *settings)
{
    (void)printf("  table         yes, with the partitioner %s\n",
                 partitioner_name(settings->table_partitioner));
    if (settings->table_memory_bytes > 0) {
        (void)printf("  table memory  %s per partition\n",
                     format_bytes(settings->table_memory_bytes).text);
    }
    if (settings->table_indexes.count > 0) {
        (void)printf("  indexes       %s\n", format_printable(settings->table_indexes).text);
    }
}

/* Print the setting @key of @topic as a line that starts with @prefix. */
static void put_setting(const char *prefix, const struct wire_topic *topic, enum topic_config key)
{
    const struct topic_setting setting = topic_setting_of(topic, key);
    char buffer[4 * sizeof setting.value.text];
    struct strbuf value = strbuf_of(buffer, sizeof buffer);

    strbuf_put_printable(&value, bytes_of_text(setting.value.text));
    (void)printf("%s%s=%s%s%s\n", prefix, topic_config_info(key)->name, buffer,
                 setting.is_set ? "" : " (default)", setting.has_effect ? "" : " (no effect)");
}

bool topic_is_copy(const struct wire_topic *topic)
{
    const struct topic_setting source = topic_setting_of(topic, TOPIC_CONFIG_MIGRATION_SOURCE);
    return source.value.text[0] != '\0';
}

void topic_put_all_settings(const struct wire_topic *topic)
{
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        if (!topic_config_info(key)->is_internal) {
            put_setting("", topic, key);
        }
    }
}

/* Print the partitions that a reassignment gave another replica count than @topic has. */
static void put_resized(const struct wire_topic *topic)
{
    for (uint32_t index = 0; index < topic->partition_count; index++) {
        uint32_t count = topic->partitions[index].replica_count;
        if (count != topic->settings.replication_factor) {
            (void)printf("\n  except        partition %" PRIu32 ": %s, write quorum %" PRIu32,
                         index, plural(count, "replica").text, count / 2 + 1);
        }
    }
}

static void put_segment_bytes(const struct wire_topic *topic)
{
    const struct wire_settings *settings = &topic->settings;
    const struct topic_setting local = topic_setting_of(topic, TOPIC_CONFIG_LOCAL_RETENTION_BYTES);
    int64_t limit = strtoll(local.value.text, NULL, 10);
    uint64_t cap = topic_tiered_segment_bytes(
        limit < 0 ? settings->retention_bytes : (uint64_t)MAX(limit, 1), 0);
    uint64_t bytes = settings->segment_bytes > 0 ? settings->segment_bytes : SEGMENT_BYTES_DEFAULT;
    bool is_tiered = topic_is_tiered(topic);

    (void)printf("\n  segment size  %s%s\n", format_bytes(is_tiered ? MIN(cap, bytes) : bytes).text,
                 is_tiered ? " (tiered; may be less on a small disk)" : "");
}

void topic_put_text(const struct wire_topic *topic)
{
    const struct wire_settings *settings = &topic->settings;
    (void)printf("topic %.*s\n  partitions    %" PRIu32 "\n  replicas      %" PRIu32
                 "\n  write quorum  %" PRIu32 " ",
                 (int)topic->name.count, (const char *)topic->name.data, topic->partition_count,
                 settings->replication_factor, settings->write_quorum);
    if (settings->sync == PYR_SYNC_ALWAYS) {
        (void)printf("on stable storage");
    } else {
        (void)printf("in memory, synced within %s",
                     format_duration(settings->sync_interval_ms * NS_PER_MS).text);
    }
    put_resized(topic);
    put_segment_bytes(topic);
    put_retention(settings);
    const struct topic_setting remote = topic_setting_of(topic, TOPIC_CONFIG_REMOTE_STORAGE);
    if (remote.value.text[0] == 't' && !topic_is_tiered(topic)) {
        (void)printf("  tiered        no; %s\n",
                     settings->cleanup_policy >= PYR_CLEANUP_COMPACT
                         ? "compacted topics and tables stay local"
                         : "set remote.storage.enable=true again to start uploading");
    }
    if (topic_codec(settings) != BATCH_CODEC_NONE) {
        (void)printf("  compression   %s\n", batch_codec_name(topic_codec(settings)));
    }
    if (settings->cleanup_policy >= PYR_CLEANUP_COMPACT) {
        put_compaction(settings);
    }
    if (settings->table == WIRE_TABLE_ON) {
        put_table(settings);
    }
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        bool is_summarized = topic_field_name(key) && key != TOPIC_CONFIG_READ_QUORUM;
        const struct topic_setting setting = topic_setting_of(topic, key);
        bool is_cut_over = key == TOPIC_CONFIG_MIGRATION_SOURCE && !topic_is_copy(topic);
        if (setting.is_set && !is_cut_over && !topic_config_info(key)->is_internal &&
            !(is_summarized && setting.has_effect)) {
            put_setting("  config        ", topic, key);
        }
    }
}
