/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/describe.h"

#include <inttypes.h>

#include "admin/format.h"
#include "admin/json.h"
#include "record/partitioner.h"

/* -- Topics -- */

const char *const topic_cleanup_names[TOPIC_CLEANUP_COUNT] = {"delete", "compact",
                                                              "compact,delete"};
const char *const topic_codec_names[TOPIC_CODEC_COUNT] = {"none", "gzip", "snappy", "lz4", "zstd"};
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
    if (settings->table == WIRE_TABLE_ON) {
        (void)fprintf(
            out, ",\"table\":{\"partitioner\":\"%s\",\"memory_bytes\":%" PRIu64 ",\"indexes\":",
            partitioner_name(settings->table_partitioner), settings->table_memory_bytes);
        json_string_to(out, settings->table_indexes);
        (void)fprintf(out, "}");
    }
}

/* -- Tables -- */

void table_put_entry(FILE *out,
                     const struct pyr_kv_entry *entry,
                     uint32_t partition,
                     bool with_value)
{
    (void)fputc('{', out);
    json_portable_field(out, false, "key", (struct bytes){entry->key, entry->key_bytes});
    if (with_value) {
        json_portable_field(out, true, "value", (struct bytes){entry->value, entry->value_bytes});
    }
    (void)fprintf(out, ",\"partition\":%" PRIu32 ",\"version\":%" PRId64 "}", partition,
                  entry->version);
}

void table_put_stat(FILE *out, uint32_t partition, const struct pyr_kv_stat *stat)
{
    (void)fprintf(out,
                  "{\"partition\":%" PRIu32 ",\"keys\":%" PRIu64 ",\"bytes\":%" PRIu64
                  ",\"bytes_max\":%" PRIu64 ",\"version_end\":%" PRId64
                  ",\"snapshot_version\":%" PRId64 ",\"hits\":%" PRIu64 ",\"misses\":%" PRIu64 "}",
                  partition, stat->keys, stat->bytes, stat->bytes_max, stat->version_end,
                  stat->snapshot_version, stat->hits, stat->misses);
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
        (void)fprintf(out, ",\"start\":%" PRId64 ",\"committed\":%" PRId64 ",\"bytes\":%" PRIu64,
                      leader->start, leader->committed, leader->bytes);
    }
    (void)fprintf(out, ",\"replicas\":[");
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        (void)fprintf(out, "%s", index > 0 ? "," : "");
        put_replica(out, partition, &partition->replicas[index]);
    }
    (void)fprintf(out, "]");
    if (partition->is_failing) {
        (void)fprintf(out, ",\"is_failing\":true");
    }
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

/* -- Health -- */

void tally_add(struct tally *tally, const struct view_partition *partition)
{
    bool is_short = false;
    const struct view_replica *leader = view_find_leader(partition);
    tally->partitions++;
    tally->online += partition->leader.value > 0;
    tally->failing += partition->is_failing;
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        int64_t lag = view_lag(partition, replica);
        is_short |=
            !replica->has_response || replica->is_joining || replica->role == VIEW_ROLE_STOPPED;
        if (tally->max_lag >= 0 && (lag < 0 || lag > tally->max_lag)) {
            tally->max_lag = lag;
        }
    }
    tally->under_replicated += is_short;
    tally->are_sums_unknown |= !leader;
    tally->records += leader ? leader->committed - leader->start : 0;
    tally->bytes += leader ? leader->bytes : 0;
}

static void put_tally(FILE *out, const struct tally *tally)
{
    (void)fprintf(out,
                  ",\"online\":%" PRIu32 ",\"under_replicated\":%" PRIu32 ",\"failing\":%" PRIu32,
                  tally->online, tally->under_replicated, tally->failing);
    json_number_or_null(out, "max_lag", tally->max_lag >= 0, (uint64_t)tally->max_lag);
    json_number_or_null(out, "records", !tally->are_sums_unknown, (uint64_t)tally->records);
    json_number_or_null(out, "bytes", !tally->are_sums_unknown, tally->bytes);
}

/* Write @topic as an unclosed object. Its partitions in @view start at index @first. */
static void put_topic(FILE *out,
                      const struct view *view,
                      const struct wire_topic *topic,
                      uint32_t first)
{
    struct tally tally = {.partitions = 0};
    for (uint32_t index = first; index < first + topic->partition_count; index++) {
        tally_add(&tally, &view->partitions[index]);
    }
    topic_put_json(out, topic);
    put_tally(out, &tally);
}

void view_put_topic(FILE *out, const struct view *view)
{
    put_topic(out, view, view->response->topics, 0);
    view_put_partitions(out, view);
}

void view_put_topics(FILE *out, const struct view *view)
{
    const char *comma = "";
    uint32_t first = 0;
    (void)fputs("{\"topics\":[", out);
    for (uint32_t index = 0; index < view->response->topic_count; index++) {
        const struct wire_topic *topic = &view->response->topics[index];
        if (view_lists(view, topic)) {
            (void)fputs(comma, out);
            put_topic(out, view, topic, first);
            (void)fputc('}', out);
            comma = ",";
        }
        first += topic->partition_count;
    }
    (void)fputs("]}\n", out);
}

void view_put_cluster(FILE *out, const struct view *view)
{
    const struct wire_metadata_response *response = view->response;
    char id[2 * sizeof response->cluster.value + 1];
    format_hex(response->cluster.value, sizeof response->cluster.value, id);
    json_open_object(out, "cluster", id);
    (void)fprintf(out, ",\"controller\":%" PRId32 ",\"nodes\":[", response->controller.value);
    for (uint32_t index = 0; index < response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        (void)fprintf(out, "%s{\"node\":%" PRId32 ",\"address\":", index > 0 ? "," : "",
                      node->row->node.value);
        json_string_to(out, node->row->address);
        json_field_to(out, true, "http_address", node->http_address);
        (void)fputs(",\"rack\":", out);
        json_string_to(out, node->row->rack);
        (void)fprintf(out, ",\"is_up\":%s,\"leads\":%" PRIu32 ",\"replicas\":%" PRIu32,
                      node->is_up ? "true" : "false", node->leads, node->replicas);
        if (node->quarantined > 0) {
            (void)fprintf(out, ",\"quarantine\":%" PRIu64, node->quarantined);
        }
        (void)fputc('}', out);
    }
    struct tally tally = {.partitions = 0};
    for (uint32_t index = 0; index < view->partition_count; index++) {
        if (view_lists(view, view->partitions[index].topic)) {
            tally_add(&tally, &view->partitions[index]);
        }
    }
    (void)fprintf(out, "],\"partition_count\":%" PRIu32, tally.partitions);
    put_tally(out, &tally);
}

void findings_put_fields(FILE *out, const struct findings *findings)
{
    (void)fprintf(out, "\"is_healthy\":%s,\"findings\":[",
                  findings->problem_count == 0 ? "true" : "false");
    for (uint32_t index = 0; index < findings->count; index++) {
        const struct finding *finding = &findings->rows[index];
        (void)fprintf(out, "%s{", index > 0 ? "," : "");
        json_field_to(out, false, "kind", finding->kind);
        json_field_to(out, true, "what", finding->what);
        json_field_to(out, true, "why", finding->why);
        json_field_to(out, true, "next", finding->next);
        (void)fprintf(out, ",\"is_warning\":%s}", finding->is_warning ? "true" : "false");
    }
    (void)fprintf(out, "],\"omitted\":%" PRIu32, findings->omitted);
}

void findings_put_json(FILE *out, const struct findings *findings, struct append_latency stats)
{
    (void)fputc('{', out);
    findings_put_fields(out, findings);
    (void)fprintf(out, ",\"appends\":%" PRIu64, stats.appends);
    json_number_or_null(out, "append_ns_p50", stats.appends > 0, stats.p50_ns);
    json_number_or_null(out, "append_ns_p99", stats.appends > 0, stats.p99_ns);
    json_number_or_null(out, "flush_ns_p50", stats.disk_ns > 0, stats.disk_ns);
    (void)fputs("}\n", out);
}

/* -- Groups -- */

const char *group_state_name(enum pyr_group_state state)
{
    static const char *const names[] = {[PYR_GROUP_EMPTY] = "empty",
                                        [PYR_GROUP_PREPARING_REBALANCE] = "joining",
                                        [PYR_GROUP_COMPLETING_REBALANCE] = "assigning",
                                        [PYR_GROUP_STABLE] = "stable"};
    return (size_t)state < COUNT_OF(names) ? names[state] : "?";
}

void group_put_entry(FILE *out, bool is_next, const struct pyr_group_entry *group, int64_t lag)
{
    (void)fputs(is_next ? "," : "", out);
    json_open_object(out, "group", group->name);
    json_field_to(out, true, "state", group_state_name(group->state));
    if (lag >= 0) {
        (void)fprintf(out, ",\"lag\":%" PRId64, lag);
    }
    (void)fprintf(out, ",\"members\":%" PRIu32 "}", group->member_count);
}

void group_put_json(FILE *out, const char *name, const struct pyr_group *group)
{
    json_open_object(out, "group", name);
    json_field_to(out, true, "state", group_state_name(group->state));
    (void)fprintf(out, ",\"generation\":%" PRId32 ",\"members\":[", group->generation);
    for (size_t index = 0; index < group->member_count; index++) {
        (void)fputs(index > 0 ? "," : "", out);
        json_open_object(out, "member", group->members[index].id);
        json_field_to(out, true, "instance", group->members[index].instance);
        json_field_to(out, true, "client", group->members[index].client);
        (void)fputc('}', out);
    }
    (void)fputs("],\"partitions\":[", out);
    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        char log[LOG_NAME_BYTES_MAX];
        (void)snprintf(log, sizeof log, "%s-%" PRIu32, row->topic, row->partition);
        (void)fputs(index > 0 ? "," : "", out);
        json_open_object(out, "log", log);
        json_field_to(out, true, "topic", row->topic);
        (void)fprintf(out, ",\"partition\":%" PRIu32 ",\"offset\":%" PRId64 ",\"end\":%" PRId64,
                      row->partition, row->offset, row->offset_end);
        json_number_or_null(out, "lag", row->lag >= 0, (uint64_t)row->lag);
        json_field_to(out, true, "member", row->member ? row->member->id : "");
        (void)fputc('}', out);
    }
    (void)fputs("]}\n", out);
}
