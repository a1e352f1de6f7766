/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/describe.h"

#include <inttypes.h>
#include <stdlib.h>

#include "admin/format.h"
#include "base/json.h"
#include "base/strbuf.h"
#include "record/partitioner.h"
#include "record/tier_mark.h"

/* -- Topics -- */

bool topic_is_tiered(const struct wire_topic *topic)
{
    const struct topic_setting phase = topic_setting_of(topic, TOPIC_CONFIG_TIER_PHASE);
    return tier_mode_of((uint32_t)strtoul(phase.value.text, nullptr, 10)) == TIER_ON;
}

const char *topic_sync(const struct wire_topic *topic)
{
    static const char *const names[] = {"always", "batch", "os"};
    return names[topic_number_of(topic, TOPIC_CONFIG_SYNC)];
}

enum batch_codec topic_codec(const struct wire_topic *topic)
{
    return (enum batch_codec)topic_number_of(topic, TOPIC_CONFIG_COMPRESSION);
}

void topic_put_json(struct json *json, const struct wire_topic *topic)
{
    json_put_string(json, "topic", topic->name);
    json_put_hex(json, "id", (struct bytes){topic->topic.value, sizeof topic->topic.value});
    json_put_text(json, "sync", topic_sync(topic));
    json_put_text(json, "compression_type", batch_codec_name(topic_codec(topic)));
    json_put_uint(json, "version", topic->version);
    json_put_uint(json, "partition_count", topic->partition_count);
    json_put_uint(json, "replication_factor", topic->replication_factor);
    json_put_text(json, "cleanup_policy",
                  topic_config_format(TOPIC_CONFIG_CLEANUP,
                                      (int64_t)topic_number_of(topic, TOPIC_CONFIG_CLEANUP))
                      .text);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_TABLE; key++) {
        const struct topic_config_info *info = topic_config_info(key);
        const char *name = topic_json_name(key);
        if (name && info->unit == TOPIC_CONFIG_UNIT_RATIO) {
            json_put_raw(json, name, topic_setting_of(topic, key).value.text);
        } else if (name && !info->choices) {
            json_put_uint(json, name, topic_number_of(topic, key));
        }
    }
    topic_put_configs(json, topic);
    if (topic_is_table(topic)) {
        json_begin_object(json, "table");
        json_put_text(json, "partitioner",
                      topic_setting_of(topic, TOPIC_CONFIG_TABLE_PARTITIONER).value.text);
        json_put_uint(json, "memory_bytes", topic_number_of(topic, TOPIC_CONFIG_TABLE_MEMORY));
        json_put_text(json, "indexes",
                      topic_setting_of(topic, TOPIC_CONFIG_TABLE_INDEXES).value.text);
        json_end(json);
    }
}

/* -- Partitions -- */

static void put_replica(struct json *json, const struct view_replica *replica)
{
    int64_t lag = view_lag(replica->partition, replica);
    json_begin_object(json, nullptr);
    json_put_int(json, "node", replica->node.value);
    json_put_bool(json, "is_up", replica->has_response);
    if (replica->has_response) {
        json_put_int(json, "committed", replica->status.committed);
        json_put_int(json, "end", replica->status.end);
    }
    if (lag >= 0) {
        json_put_int(json, "lag", lag);
    }
    if (replica->status.is_joining) {
        json_put_bool(json, "is_joining", true);
    }
    if (replica->status.quarantined > 0) {
        json_put_uint(json, "quarantine", replica->status.quarantined);
    }
    json_end(json);
}

static void put_partition(struct json *json, const struct snapshot_partition *partition)
{
    const struct view_replica *leader = view_find_leader(partition);
    json_begin_object(json, nullptr);
    json_put_string(json, "topic", partition->topic->name);
    json_put_uint(json, "partition", partition->row->number);
    json_put_int(json, "leader", partition->leader.value);
    json_put_text(json, "epoch", format_epoch(partition->epoch).text);
    if (leader) {
        json_put_int(json, "start", leader->status.start);
        json_put_int(json, "committed", leader->status.committed);
        json_put_uint(json, "bytes", leader->status.bytes);
    }
    if (leader && leader->status.txn_age_ms > 0) {
        json_put_uint(json, "open_transaction_ms", leader->status.txn_age_ms);
    }
    if (leader && leader->status.is_tiered) {
        json_begin_object(json, "remote");
        json_put_int(json, "local_start", leader->status.local_start);
        json_put_int(json, "uploaded_end", leader->status.uploaded_end);
        json_put_uint(json, "bytes", leader->status.remote_bytes);
        json_put_uint(json, "backlog_bytes", leader->status.backlog_bytes);
        json_put_uint(json, "backlog_ms", leader->status.backlog_ms);
        json_put_bool(json, "is_delayed", leader->status.is_upload_delayed);
        json_end(json);
    }
    if (partition->topic->partition_count > 1 &&
        partition->row->replica_count != partition->topic->replication_factor) {
        json_put_uint(json, "write_quorum", partition->row->replica_count / 2 + 1);
    }
    json_begin_array(json, "replicas");
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        put_replica(json, &partition->replicas[index]);
    }
    json_end(json);
    if (partition->is_failing) {
        json_put_bool(json, "is_failing", true);
    }
    if (partition->row->is_moving) {
        json_put_bool(json, "is_moving", true);
        json_begin_array(json, "leaving");
        for (uint32_t index = 0; index < partition->row->leaving_count; index++) {
            json_put_int(json, nullptr, partition->row->leavings[index].node.value);
        }
        json_end(json);
    }
    json_end(json);
}

void view_put_partitions(struct json *json, const struct view *view)
{
    json_begin_array(json, "partitions");
    for (uint32_t index = 0; index < view->partition_count; index++) {
        if (view_lists(view, view->partitions[index].topic)) {
            put_partition(json, &view->partitions[index]);
        }
    }
    json_end(json);
}

/* -- Health -- */

void tally_add(struct tally *tally, const struct snapshot_partition *partition)
{
    bool is_short = false;
    const struct view_replica *leader = view_find_leader(partition);
    tally->partitions++;
    if (partition->leader.value > 0) {
        tally->online++;
    }
    if (partition->is_failing) {
        tally->failing++;
    }
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        const struct view_replica *replica = &partition->replicas[index];
        int64_t lag = view_lag(partition, replica);
        if (!replica->has_response || replica->status.is_joining ||
            replica->status.role == REPORTED_STOPPED) {
            is_short = true;
        }
        if (tally->max_lag >= 0 && (lag < 0 || lag > tally->max_lag)) {
            tally->max_lag = lag;
        }
    }
    if (is_short) {
        tally->under_replicated++;
    }
    if (leader) {
        tally->records += leader->status.committed - leader->status.start;
        tally->bytes += leader->status.bytes;
    } else {
        tally->are_sums_unknown = true;
    }
}

struct tally tally_of_topic(const struct view *view, const struct wire_topic *topic, uint32_t first)
{
    struct tally tally = {.partitions = 0};

    for (uint32_t index = first; index < first + topic->partition_count; index++) {
        tally_add(&tally, &view->partitions[index]);
    }
    return tally;
}

static void put_tally(struct json *json, const struct tally *tally)
{
    json_put_uint(json, "online", tally->online);
    json_put_uint(json, "under_replicated", tally->under_replicated);
    json_put_uint(json, "failing", tally->failing);
    json_put_known(json, "max_lag", tally->max_lag >= 0, (uint64_t)tally->max_lag);
    json_put_known(json, "records", !tally->are_sums_unknown, (uint64_t)tally->records);
    json_put_known(json, "bytes", !tally->are_sums_unknown, tally->bytes);
}

/* Write @topic into the open object. Its partitions in @view start at index @first. */
static void put_topic(struct json *json,
                      const struct view *view,
                      const struct wire_topic *topic,
                      uint32_t first)
{
    const struct tally tally = tally_of_topic(view, topic, first);

    topic_put_json(json, topic);
    put_tally(json, &tally);
}

void view_put_topic(struct json *json, const struct view *view)
{
    put_topic(json, view, view->response->topics, 0);
    topic_put_default_configs(json, view->response->topics);
    view_put_partitions(json, view);
}

void view_put_topics(struct json *json, const struct view *view)
{
    uint32_t first = 0;
    json_begin_array(json, "topics");
    for (uint32_t index = 0; index < view->response->topic_count; index++) {
        const struct wire_topic *topic = &view->response->topics[index];
        if (view_lists(view, topic)) {
            json_begin_object(json, nullptr);
            put_topic(json, view, topic, first);
            json_end(json);
        }
        first += topic->partition_count;
    }
    json_end(json);
}

void view_list_nodes(FILE *out, struct json *json, const struct view *view)
{
    static const struct listing_column columns[] = {
        {"node", "NODE", 5, CELL_NUMBER},          {"address", " ADDRESS", -24, CELL_TEXT},
        {"http_address", nullptr, 0, CELL_TEXT},   {"kafka_address", nullptr, 0, CELL_TEXT},
        {"rack", nullptr, 0, CELL_TEXT},           {"is_up", "STATE", -10, CELL_FLAG},
        {"leads", "LEADERS", 8, CELL_NUMBER},      {"replicas", "REPLICAS", 8, CELL_NUMBER},
        {"quarantine", nullptr, 0, CELL_OPTIONAL}, {0},
    };
    const struct listing listing = listing_begin(out, json, "nodes", columns);
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        int64_t quarantined = (int64_t)node->counters.storage.quarantined;
        const char *state = node->row->is_leaving ? "leaving" : "up";
        LISTING_ROW(&listing, {.number = node->row->node.value}, {.bytes = node->row->address},
                    {.text = node->status.http_address}, {.text = node->status.kafka_address},
                    {.bytes = node->row->rack},
                    {.number = node->is_up, .text = node->is_up ? state : "down"},
                    {.number = node->leads}, {.number = node->replicas},
                    {.number = quarantined > 0 ? quarantined : -1});
    }
    listing_end(&listing);
}

void view_put_cluster(struct json *json, const struct view *view)
{
    const struct wire_metadata_response *response = view->response;
    json_put_hex(json, "cluster",
                 (struct bytes){response->cluster.value, sizeof response->cluster.value});
    json_put_int(json, "controller", response->controller.value);
    view_list_nodes(nullptr, json, view);
    struct tally tally = {.partitions = 0};
    for (uint32_t index = 0; index < view->partition_count; index++) {
        if (view_lists(view, view->partitions[index].topic)) {
            tally_add(&tally, &view->partitions[index]);
        }
    }
    json_put_uint(json, "partition_count", tally.partitions);
    put_tally(json, &tally);
}

/* -- Groups -- */

static const char *group_type_name(enum pyr_group_type type)
{
    static const char *const names[] = {"classic", "consumer", "share"};
    return (size_t)type < COUNT_OF(names) ? names[type] : "?";
}

static const char *group_state_name(enum pyr_group_type type, enum pyr_group_state state)
{
    static const char *const names[][2] = {
        [PYR_GROUP_EMPTY] = {"empty", "empty"},
        [PYR_GROUP_PREPARING_REBALANCE] = {"joining", "assigning"},
        [PYR_GROUP_COMPLETING_REBALANCE] = {"assigning", "reconciling"},
        [PYR_GROUP_STABLE] = {"stable", "stable"}};
    return (size_t)state < COUNT_OF(names) ? names[state][type != PYR_GROUP_CLASSIC] : "?";
}

struct listing groups_begin(FILE *out, struct json *json)
{
    static const struct listing_column columns[] = {
        {"group", "GROUP", -40, CELL_TEXT},     {"state", "STATE", -12, CELL_TEXT},
        {"lag", nullptr, 0, CELL_OPTIONAL},     {"stuck_ms", nullptr, 0, CELL_OPTIONAL},
        {"members", "MEMBERS", 8, CELL_NUMBER}, {"type", " TYPE", -10, CELL_TEXT},
        {"owner", "OWNER", 0, CELL_TEXT},       {0},
    };
    return listing_begin(out, json, "groups", columns);
}

void group_put_entry(struct listing listing,
                     const struct pyr_group_entry *group,
                     int64_t lag,
                     int64_t stuck_ms)
{
    LISTING_ROW(&listing, {.text = group->name},
                {.text = group_state_name(group->type, group->state)}, {.number = lag},
                {.number = stuck_ms > 0 ? stuck_ms : -1}, {.number = group->member_count},
                {.text = group_type_name(group->type)}, {.text = group->owner});
}

static void list_members(FILE *out, struct json *json, const struct pyr_group *group)
{
    static const struct listing_column columns[] = {
        {nullptr, "MEMBER", 6, CELL_NUMBER}, {"member", " ID", -40, CELL_TEXT},
        {"instance", nullptr, 0, CELL_TEXT}, {"host", "HOST", -16, CELL_TEXT},
        {"client", "CLIENT", 0, CELL_TEXT},  {0},
    };
    const struct listing listing = listing_begin(out, json, "members", columns);
    for (size_t index = 0; index < group->member_count; index++) {
        const struct pyr_group_member *member = &group->members[index];
        LISTING_ROW(&listing, {.number = (int64_t)index + 1}, {.text = member->id},
                    {.text = member->instance}, {.text = member->host}, {.text = member->client});
    }
    listing_end(&listing);
}

/* Return whether a consumer is more likely to be held up by the partition @one than by @other. A
 * consumer that is stuck on one record stops reading its other partitions too, but their records
 * are newer. */
static bool waits_longer(const struct pyr_group_partition *one,
                         const struct pyr_group_partition *other)
{
    if ((one->stuck_ms > 0) != (other->stuck_ms > 0)) {
        return one->stuck_ms > 0;
    }
    return one->lag_ms != other->lag_ms ? one->lag_ms > other->lag_ms : one < other;
}

const struct pyr_group_partition *group_next_waiting(const struct pyr_group *group,
                                                     const struct pyr_group_partition *previous)
{
    const struct pyr_group_partition *next = nullptr;

    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        bool is_waiting = row->stuck_ms > 0 || (row->lag > 0 && row->lag_ms != 0);
        bool is_later = !previous || waits_longer(previous, row);
        if (is_waiting && is_later && (!next || waits_longer(row, next))) {
            next = row;
        }
    }
    return next;
}

int64_t group_stuck_ms(const struct pyr_group *group, const char *topic)
{
    int64_t stuck_ms = 0;

    for (size_t index = 0; index < group->partition_count; index++) {
        if (!topic || strcmp(group->partitions[index].topic, topic) == 0) {
            stuck_ms = MAX(group->partitions[index].stuck_ms, stuck_ms);
        }
    }
    return stuck_ms;
}

static void list_offsets(FILE *out, struct json *json, const struct pyr_group *group)
{
    enum { SHOWN_MAX = 16 };

    bool is_share = group->type == PYR_GROUP_SHARE;
    const struct listing_column columns[] = {
        {"log", "PARTITION", -32, CELL_TEXT},
        {"topic", nullptr, 0, CELL_TEXT},
        {"partition", nullptr, 0, CELL_NUMBER},
        {"offset", is_share ? "START OFFSET" : "COMMITTED", 13, CELL_OFFSET},
        {"end", "END OFFSET", 13, CELL_OFFSET},
        {"lag", "LAG", 11, CELL_COUNT},
        {"lag_ms", "TIME LAG", 12, CELL_NUMBER},
        {"stuck_ms", group_stuck_ms(group, nullptr) > 0 ? "STUCK FOR" : nullptr, 12, CELL_OPTIONAL},
        {"member", nullptr, 0, CELL_TEXT},
        {"locked", is_share ? "LOCKED" : nullptr, 7, CELL_OPTIONAL},
        {"pending_dead_letters", is_share ? "PENDING DEAD LETTERS" : nullptr, 21, CELL_OPTIONAL},
        {nullptr, is_share ? " MEMBERS" : "MEMBER", is_share ? 0 : 7, CELL_TEXT},
        {0},
    };
    const struct listing listing = listing_begin(out, json, "partitions", columns);
    for (size_t index = 0; index < group->partition_count; index++) {
        const struct pyr_group_partition *row = &group->partitions[index];
        char log[LOG_NAME_BYTES_MAX];
        (void)snprintf(log, sizeof log, "%s-%" PRIu32, row->topic, row->partition);
        char members[(SHOWN_MAX + 1) * sizeof ",4294967295"];
        struct strbuf text = strbuf_of(members, sizeof members);
        for (size_t place = 0; place < MIN(row->assignee_count, SHOWN_MAX); place++) {
            strbuf_format(&text, "%s%" PRIu32, place > 0 ? "," : "", row->assignees[place] + 1);
        }
        strbuf_format(&text, "%s", row->assignee_count > SHOWN_MAX ? ",..." : "");
        const struct formatted age = format_span((uint64_t)MAX(row->lag_ms, 0));
        const struct formatted stuck = format_span((uint64_t)row->stuck_ms);
        LISTING_ROW(&listing, {.text = log}, {.text = row->topic}, {.number = row->partition},
                    {.number = row->offset}, {.number = row->offset_end}, {.number = row->lag},
                    {.number = row->lag_ms, .text = row->lag_ms > 0 ? age.text : nullptr},
                    {.number = row->stuck_ms > 0 ? row->stuck_ms : -1,
                     .text = row->stuck_ms > 0 ? stuck.text : nullptr},
                    {.text = row->member ? row->member->id : ""}, {.number = row->locked},
                    {.number = row->dead_letters},
                    {.text = row->assignee_count > 0 ? members : "-"});
    }
    listing_end(&listing);
}

void group_put_json(struct json *json, const char *name, const struct pyr_group *group)
{
    json_put_text(json, "group", name);
    json_put_text(json, "state", group_state_name(group->type, group->state));
    json_put_int(json, "generation", group->generation);
    json_put_text(json, "type", group_type_name(group->type));
    json_put_text(json, "assignor", group->protocol);
    list_members(nullptr, json, group);
    list_offsets(nullptr, json, group);
}

void group_describe(FILE *out, bool is_json, const char *name, const struct pyr_group *group)
{
    if (is_json) {
        struct json json = json_start(out);
        group_put_json(&json, name, group);
        json_finish(&json);
        return;
    }
    (void)fprintf(out, "group %s: %s, members: %zu, type: %s\n\n", PRINTABLE(name),
                  group_state_name(group->type, group->state), group->member_count,
                  group_type_name(group->type));
    if (group->member_count > 0) {
        list_members(out, nullptr, group);
        (void)fputc('\n', out);
    }
    list_offsets(out, nullptr, group);
}
