/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/topic_print.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/format.h"
#include "admin/topic_json.h"
#include "base/roll_bytes.h"
#include "base/time_units.h"
#include "config/config_limits.h"
#include "metadata/topic_settings.h"
#include "record/batch.h"
#include "record/partitioner.h"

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

static void put_compaction(const struct wire_topic *topic)
{
    uint64_t lag_ms_min = topic_number_of(topic, TOPIC_CONFIG_MIN_COMPACTION_LAG_MS);
    uint64_t lag_ms_max = topic_number_of(topic, TOPIC_CONFIG_MAX_COMPACTION_LAG_MS);

    (void)printf("  compaction    when %" PRIu64 "%% of a partition is uncompacted",
                 topic_number_of(topic, TOPIC_CONFIG_DIRTY_RATIO));
    if (lag_ms_max > 0) {
        put_span(" or after ", lag_ms_max);
    }
    if (lag_ms_min > 0) {
        put_span(", but not before ", lag_ms_min);
    }
    put_span("\n  tombstones    kept for ",
             topic_number_of(topic, TOPIC_CONFIG_DELETE_RETENTION_MS));
    (void)printf("\n");
}

static void put_retention(const struct wire_topic *topic)
{
    uint64_t retention_ms = topic_number_of(topic, TOPIC_CONFIG_RETENTION_MS);
    uint64_t retention_bytes = topic_number_of(topic, TOPIC_CONFIG_RETENTION_BYTES);
    bool is_compacted = topic_is_compacted(topic);

    if (retention_ms == 0 && retention_bytes == 0) {
        (void)printf("  retention     %s\n",
                     is_compacted ? "compacted (latest record per key)" : "unlimited");
        return;
    }
    (void)printf("  retention    ");
    if (retention_ms > 0) {
        put_span(" ", retention_ms);
    }
    if (retention_bytes > 0) {
        (void)printf("%s %s per partition", retention_ms > 0 ? " or" : "",
                     format_bytes(retention_bytes).text);
    }
    (void)printf("%s\n", is_compacted ? ", compacted" : "");
}

static void put_table(const struct wire_topic *topic)
{
    const struct topic_setting indexes = topic_setting_of(topic, TOPIC_CONFIG_TABLE_INDEXES);
    uint64_t memory_bytes = topic_number_of(topic, TOPIC_CONFIG_TABLE_MEMORY);

    (void)printf("  table         yes, with the partitioner %s\n",
                 topic_setting_of(topic, TOPIC_CONFIG_TABLE_PARTITIONER).value.text);
    if (memory_bytes > 0) {
        (void)printf("  table memory  %s per partition\n", format_bytes(memory_bytes).text);
    }
    if (indexes.value.text[0] != '\0') {
        (void)printf("  indexes       %s\n",
                     format_printable(bytes_of_text(indexes.value.text)).text);
    }
}

/* Print the setting @key of @topic as a line that starts with @prefix. */
static void put_setting(const char *prefix, const struct wire_topic *topic, enum topic_config key)
{
    const struct topic_setting setting = topic_setting_of(topic, key);
    char buffer[4 * sizeof setting.value.text];
    struct strbuf value = strbuf_of(buffer, sizeof buffer);

    strbuf_put_printable(&value, bytes_of_text(setting.value.text));
    if (key == TOPIC_CONFIG_MAX_MESSAGE_BYTES && topic_number_of(topic, key) > BATCH_BYTES_MAX) {
        strbuf_format(&value, " (acts as %d)", (int)BATCH_BYTES_MAX);
    }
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
        if (count != topic->replication_factor) {
            (void)printf("\n  except        partition %" PRIu32 ": %s, write quorum %" PRIu32,
                         index, plural(count, "replica").text, count / 2 + 1);
        }
    }
}

static void put_segment_bytes(const struct wire_topic *topic)
{
    const struct topic_setting local = topic_setting_of(topic, TOPIC_CONFIG_LOCAL_RETENTION_BYTES);
    int64_t limit = strtoll(local.value.text, nullptr, 10);
    uint64_t total = topic_number_of(topic, TOPIC_CONFIG_RETENTION_BYTES);
    uint64_t cap = topic_tiered_segment_bytes(limit < 0 ? total : (uint64_t)MAX(limit, 1), 0);
    uint64_t bytes =
        roll_bytes_in_effect(topic_number_of(topic, TOPIC_CONFIG_SEGMENT_BYTES),
                             topic_setting_of(topic, TOPIC_CONFIG_SEGMENT_BYTES).is_set, total);
    bool is_tiered = topic_is_tiered(topic);

    (void)printf("\n  segment size  %s%s\n", format_bytes(is_tiered ? MIN(cap, bytes) : bytes).text,
                 is_tiered ? " (tiered; may be less on a small disk)" : "");
}

/* The metadata has neither the election timeout nor whether a single node can grow into a cluster,
 * so state the rule by which the nodes shorten the interval. */
static void put_sync_interval(const struct wire_topic *topic)
{
    uint64_t interval_ms = topic_number_of(topic, TOPIC_CONFIG_SYNC_INTERVAL_MS);
    bool is_always_capped =
        topic->replication_factor > 1 || topic_number_of(topic, TOPIC_CONFIG_TABLE) != 0;

    (void)printf("in memory; synced and visible to consumers within %s",
                 format_duration(interval_ms * NS_PER_MS).text);
    if (interval_ms > ELECTION_TIMEOUT_MS_MIN / 2) {
        (void)printf("\n                or%s half the election timeout (%d ms by default), "
                     "whichever is less",
                     is_always_capped ? "" : ", in a cluster,", ELECTION_TIMEOUT_MS_DEFAULT / 2);
    }
}

void topic_put_text(const struct wire_topic *topic)
{
    (void)printf("topic %.*s\n  partitions    %" PRIu32 "\n  replicas      %" PRIu32
                 "\n  write quorum  %" PRIu32 " ",
                 (int)topic->name.count, (const char *)topic->name.data, topic->partition_count,
                 topic->replication_factor, topic->write_quorum);
    if (topic_number_of(topic, TOPIC_CONFIG_SYNC) == PYR_SYNC_ALWAYS) {
        (void)printf("on stable storage");
    } else {
        put_sync_interval(topic);
    }
    put_resized(topic);
    put_segment_bytes(topic);
    put_retention(topic);
    if (topic_codec(topic) != BATCH_CODEC_NONE) {
        (void)printf("  compression   %s\n", batch_codec_name(topic_codec(topic)));
    }
    if (topic_is_compacted(topic)) {
        put_compaction(topic);
    }
    if (topic_is_table(topic)) {
        put_table(topic);
    }
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        bool is_summarized = topic_config_info(key)->group == TOPIC_CONFIG_GROUP_TABLE ||
                             (topic_json_name(key) && key != TOPIC_CONFIG_READ_QUORUM);
        const struct topic_setting setting = topic_setting_of(topic, key);
        bool is_cut_over = key == TOPIC_CONFIG_MIGRATION_SOURCE && !topic_is_copy(topic);
        if (setting.is_set && !is_cut_over && !topic_config_info(key)->is_internal &&
            !(is_summarized && setting.has_effect)) {
            put_setting("  config        ", topic, key);
        }
    }
}
