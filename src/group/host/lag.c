/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the lag of the groups that a shard coordinates, a few at a time.
 */
#include <ctype.h>
#include <string.h>

#include "base/time_units.h"
#include "group/host/coordinator.h"
#include "group/offsets_key.h"
#include "io/budget.h"
#include "node/shard/metadata_view.h"
#include "wire/forward_note.h"

/* One call measures the lag of about this many committed offsets. The next call continues. */
enum { LAG_OFFSETS_PER_CALL = 2048 };

/* Return a row for the group @name, without a topic or a lag. */
static struct stats_group start_group_row(const struct groups *groups, struct bytes name)
{
    const struct group_presence group = groups_presence(groups, name);
    uint64_t owner_bytes = budget_held(groups->hosted->broker->io,
                                       offsets_owner(groups->offsets, name), MEMORY_OFFSETS);
    struct stats_group row = {
        .name_bytes = (uint32_t)name.count,
        .members = group.member_count,
        .type = group.kind,
        .rank = {.has_members = group.member_count > 0,
                 .owner_magnitude = (uint8_t)(63 - __builtin_clzll(owner_bytes | 1)),
                 .written_ms = offsets_written_ms(groups->offsets, name)}};

    memcpy(row.name, name.data, name.count);
    return row;
}

/* Return what follows @key in the untrusted JSON @note, or null bytes. The key has its quotes and
 * its colon, so it cannot occur within a string. */
static struct bytes find_in_note(struct bytes note, const char *key)
{
    const uint8_t *found = memmem(note.data, note.count, key, strlen(key));

    return found ? bytes_after(note, (size_t)(found - note.data) + strlen(key)) : (struct bytes){0};
}

/* Add @note, the metadata of an offset of a forwarder's group, to @forwarder. */
static void add_forward_note(struct stats_forwarder *forwarder, struct bytes note)
{
    enum { TIME_DIGITS_MAX = 13 }; /* Such a time in milliseconds also fits in nanoseconds. */
    const struct bytes loss = find_in_note(note, "\"" FORWARD_NOTE_LOSS_MS "\":");
    uint64_t loss_ms = 0;

    for (size_t at = 0; at < loss.count && at < TIME_DIGITS_MAX && isdigit(loss.data[at]); at++) {
        loss_ms = (loss_ms * 10) + (uint64_t)(loss.data[at] - '0');
    }
    forwarder->is_present = true;
    forwarder->loss_ns = MAX(forwarder->loss_ns, loss_ms * NS_PER_MS);
    if (find_in_note(note, "\"" FORWARD_NOTE_PROBLEM "\":").data) {
        forwarder->stopped_count++;
    }
}

/* A topic in which a group has offsets. */
struct group_reading {
    const struct groups *groups;
    struct bytes name;
    const struct view_topic *topic;
    const struct topic_id *topic_id;
};

/* Find a subscriber for the struct group_reading at @ctx. */
static struct subscriber find_lagging_subscriber(const void *ctx)
{
    const struct group_reading *reading = ctx;
    const struct group *classic = coordinator_find(reading->groups->coordinator, reading->name);
    const struct membership *group = membership_find(&reading->groups->memberships, reading->name);

    /* Only forwarders keep their offsets. They and share groups report their own problems. */
    if (classic && !group_get_description(classic).keeps_offsets) {
        return group_find_subscriber(classic, reading->topic->name);
    }
    if (!group || group->kind != GROUP_KIND_CONSUMER) {
        return (struct subscriber){0};
    }
    LIST_FOREACH (node, &group->members) {
        const struct member_record *member =
            &container_of(node, struct membership_member, node)->record;
        if (!member->is_away && member_set_find_topic(member->topics, reading->topic_id)) {
            return (struct subscriber){true, MAX(member->session_ms, group->session_ms),
                                       (uint32_t)MAX(member->rebalance_ms, 0)};
        }
    }
    return (struct subscriber){0};
}

uint32_t groups_stuck_s(const struct groups *groups,
                        struct bytes name,
                        const struct wire_group_offset *row)
{
    const struct group_shard *shard = feature_shard_state(groups->hosted->broker, &group_feature);
    const struct row_key key = offsets_row_key(name, row);

    return (uint32_t)(time_lag_stuck_ns(&shard->time_lags, row_key_bytes(&key), row->offset) /
                      NS_PER_S);
}

void groups_end_stalls(const struct groups *groups, struct bytes name)
{
    struct group_shard *shard = feature_shard_state(groups->hosted->broker, &group_feature);
    const struct row_key prefix = offsets_row_key(name, nullptr);

    time_lags_end_stalls(&shard->time_lags, row_key_bytes(&prefix));
}

/* Add a row for each topic in which the group @name has offsets. Return the number of offsets. */
static uint32_t collect_group(const struct groups *groups,
                              struct bytes name,
                              struct time_lags *time_lags,
                              struct stats_rows *rows)
{
    struct broker_shard *broker = groups->hosted->broker;
    const struct metadata_view *view = service_metadata(broker);
    const struct view_topic *previous = nullptr;
    struct wire_group_offset offset = {.partition = -1};
    struct stats_group row = start_group_row(groups, name);
    bool may_be_forwarder = kv_has_prefix(name, bytes_of_text(FORWARDER_GROUP_PREFIX));
    uint32_t count = 0;

    for (; offsets_next(groups->offsets, name, &offset); count++) {
        const struct view_topic *topic = view_topic_by_id(view, &offset.topic);
        const struct view_partition *partition = view_partition(topic, offset.partition);
        if (!partition || offset.offset < 0) {
            continue;
        }
        if (previous && topic != previous) {
            stats_add_group(broker->io, rows, &row);
        }
        if (topic != previous) {
            string_copy(topic->name, row.topic, sizeof row.topic);
            row.lag = 0;
            row.lag_max = 0;
            row.lag_ns = 0;
            row.stuck_ns = 0;
            row.forwarder = (struct stats_forwarder){0};
            previous = topic;
        }
        if (may_be_forwarder && offset.metadata.count > 0) {
            add_forward_note(&row.forwarder, offset.metadata);
        }
        /* The committed offset may be newer than the high watermark that the leader reported. */
        int64_t end = atomic_load_explicit(&partition->high_watermark, memory_order_relaxed);
        end -= offset.finished;
        uint64_t lag = end > offset.offset ? (uint64_t)(end - offset.offset) : 0;
        rows->summary.group_lag += lag;
        row.lag += lag;
        row.lag_max = MAX(lag, row.lag_max);
        if (lag > 0) {
            const struct row_key key = offsets_row_key(name, &offset);
            const struct lag_position position = {partition->log, offset.offset, end};
            const struct group_reading reading = {groups, name, topic, &offset.topic};
            const struct lag_readers readers = {row.members > 0, find_lagging_subscriber, &reading};
            const struct time_lag times =
                time_lag_update(time_lags, row_key_bytes(&key), &position, &readers, broker);
            row.lag_ns = MAX(times.lag_ns, row.lag_ns);
            row.stuck_ns = MAX(times.stuck_ns, row.stuck_ns);
        }
    }
    if (previous) {
        stats_add_group(broker->io, rows, &row);
    }
    return count;
}

bool groups_report_lag(struct broker_shard *broker,
                       struct group_shard *shard,
                       struct stats_rows *rows)
{
    uint32_t count = 0;
    LIST_FOREACH (link, &shard->all) {
        struct groups *groups = container_of(link, struct groups, link);
        struct bytes name = {groups->lag_cursor, groups->lag_cursor_bytes};
        while (count < LAG_OFFSETS_PER_CALL && !groups->is_lag_measured &&
               groups->host.state >= COORDINATOR_LOADING &&
               offsets_group_next(groups->offsets, &name)) {
            count += 1 + collect_group(groups, name, &shard->time_lags, rows);
        }
        if (count >= LAG_OFFSETS_PER_CALL) {
            memcpy(groups->lag_cursor, name.data, name.count);
            groups->lag_cursor_bytes = name.count;
            return false;
        }
        groups->is_lag_measured = true;
    }
    LIST_FOREACH (link, &shard->all) {
        struct groups *groups = container_of(link, struct groups, link);
        groups->is_lag_measured = false;
        groups->lag_cursor_bytes = 0;
    }
    time_lags_end_pass(&shard->time_lags, broker);
    return true;
}
