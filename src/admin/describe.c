/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/describe.h"

#include <inttypes.h>

#include "admin/format.h"
#include "admin/json.h"

/* -- Topics -- */

const char *const topic_cleanup_names[TOPIC_CLEANUP_COUNT] = {"delete", "compact",
                                                              "compact,delete"};
const char *const topic_sync_names[TOPIC_SYNC_COUNT] = {"always", "batch", "os"};

const char *topic_sync(const struct wire_topic *topic)
{
    return topic->settings.sync < TOPIC_SYNC_COUNT ? topic_sync_names[topic->settings.sync]
                                                   : "unknown";
}

enum batch_codec topic_codec(const struct wire_settings *settings)
{
    return (enum batch_codec)(settings->compression > 0 ? settings->compression - 1 : 0);
}

void topic_put_json(FILE *out, const struct wire_topic *topic)
{
    const struct wire_settings *settings = &topic->settings;
    char id[2 * sizeof topic->topic.value + 1];
    format_hex(topic->topic.value, sizeof topic->topic.value, id);
    (void)fprintf(out, "{\"topic\":");
    json_string_to(out, topic->name);
    json_field_to(out, true, "id", id);
    json_field_to(out, true, "sync", topic_sync(topic));
    json_field_to(out, true, "compression", batch_codec_name(topic_codec(settings)));
    (void)fprintf(
        out,
        ",\"version\":%" PRIu64 ",\"partition_count\":%" PRIu32 ",\"replication_factor\":%" PRIu32
        ",\"write_quorum\":%" PRIu32 ",\"read_quorum\":%" PRIu32 ",\"sync_interval_ms\":%" PRIu32
        ",\"segment_bytes\":%" PRIu64 ",\"retention_ms\":%" PRIu64 ",\"retention_bytes\":%" PRIu64
        ",\"min_compaction_lag_ms\":%" PRIu64 ",\"max_compaction_lag_ms\":%" PRIu64
        ",\"tombstone_retention_ms\":%" PRIu64 ",\"dirty_percent\":%" PRIu32,
        topic->version, topic->partition_count, settings->replication_factor,
        settings->write_quorum, settings->read_quorum, settings->sync_interval_ms,
        settings->segment_bytes > 0 ? settings->segment_bytes : SEGMENT_BYTES_DEFAULT,
        settings->retention_ms, settings->retention_bytes, settings->min_compaction_lag_ms,
        settings->max_compaction_lag_ms, settings->tombstone_retention_ms, settings->dirty_percent);
    uint8_t policy = (uint8_t)(settings->cleanup_policy - PYR_CLEANUP_DELETE);
    json_field_to(out, true, "cleanup_policy",
                  policy < TOPIC_CLEANUP_COUNT ? topic_cleanup_names[policy] : "unknown");
}

/* -- Partitions -- */

static void put_replica(FILE *out,
                        const struct view_partition *partition,
                        const struct view_replica *replica)
{
    (void)fprintf(out, "{\"node\":%" PRId32 ",\"is_up\":%s", replica->node.value,
                  replica->has_response ? "true" : "false");
    if (replica->has_response) {
        (void)fprintf(out, ",\"committed\":%" PRId64 ",\"end\":%" PRId64, replica->committed,
                      replica->end);
    }
    if (view_lag(partition, replica) >= 0) {
        (void)fprintf(out, ",\"lag\":%" PRId64, view_lag(partition, replica));
    }
    if (replica->is_joining) {
        (void)fprintf(out, ",\"is_joining\":true");
    }
    if (replica->quarantined > 0) {
        (void)fprintf(out, ",\"quarantine\":%" PRIu64, replica->quarantined);
    }
    (void)fprintf(out, "}");
}

static void put_partition(FILE *out, const struct view_partition *partition)
{
    const struct view_replica *leader = view_find_leader(partition);
    (void)fprintf(out, "{\"topic\":");
    json_string_to(out, partition->topic->name);
    (void)fprintf(out,
                  ",\"partition\":%" PRIu32 ",\"leader\":%" PRId32 ",\"epoch\":\"%" PRId32
                  ".%" PRId32 "\"",
                  partition->row->number, partition->leader.value, partition->epoch / EPOCH_NODES,
                  partition->epoch % EPOCH_NODES);
    if (leader) {
        (void)fprintf(out, ",\"start\":%" PRId64 ",\"committed\":%" PRId64, leader->start,
                      leader->committed);
    }
    (void)fprintf(out, ",\"replicas\":[");
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        (void)fprintf(out, "%s", index > 0 ? "," : "");
        put_replica(out, partition, &partition->replicas[index]);
    }
    (void)fprintf(out, "]");
    if (partition->row->is_moving) {
        (void)fprintf(out, ",\"is_moving\":true,\"leaving\":[");
        for (uint32_t index = 0; index < partition->row->leaving_count; index++) {
            (void)fprintf(out, "%s%" PRId32, index > 0 ? "," : "",
                          partition->row->leavings[index].node.value);
        }
        (void)fprintf(out, "]");
    }
    (void)fprintf(out, "}");
}

void view_put_partitions(FILE *out, const struct view *view)
{
    const char *comma = "";
    (void)fprintf(out, ",\"partitions\":[");
    for (uint32_t index = 0; index < view->partition_count; index++) {
        if (view_lists(view, view->partitions[index].topic)) {
            (void)fprintf(out, "%s", comma);
            put_partition(out, &view->partitions[index]);
            comma = ",";
        }
    }
    (void)fprintf(out, "]}\n");
}
