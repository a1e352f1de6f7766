/* SPDX-License-Identifier: Apache-2.0 */
#include "client/admin/groups.h"

#include <inttypes.h>
#include <stdlib.h>

#include "assign/consumer_protocol.h"
#include "base/assert.h"
#include "client/api.h"
#include "client/consumer/fetcher.h"
#include "client/consumer/internal.h"
#include "client/result_arena.h"
#include "io/io.h"
#include "kv/entry.h"

/* -- List -- */

/* One page of a coordinator's group list. */
struct group_page {
    struct client_call call;
    struct group_page *next;
};

/* Fetch the groups that @partition stores, and prepend the pages to *@pages. */
static enum pyr_err pages_fetch(struct client *client,
                                struct client_partition *partition,
                                struct group_page **pages,
                                struct pyr_error *reterr)
{
    const struct client_route route = {.partition = partition};
    struct wire_message message = {.kind = WIRE_GROUP_LIST, .as.group_list.after = {0}};

    for (;;) {
        struct group_page *page = calloc(1, sizeof *page);
        if (!page) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the group list");
        }
        page->next = *pages;
        *pages = page;
        TRY(client_run(client, &route, &message, &page->call, reterr));
        const struct wire_group_list_response *list = &page->call.response.as.group_list_response;
        if (!list->has_more || list->group_count == 0) {
            return PYR_OK;
        }
        message.as.group_list.after = list->groups[list->group_count - 1].group;
    }
}

/* The groups of the whole cluster. */
struct group_listing {
    struct group_page *pages;
    struct wire_group_row *rows; /* The groups, sorted by name. Their texts point into the pages. */
    size_t count;
};

static int compare_group_rows(const void *left, const void *right)
{
    const struct bytes one = ((const struct wire_group_row *)left)->group;
    const struct bytes other = ((const struct wire_group_row *)right)->group;
    int order = memcmp(one.data, other.data, MIN(one.count, other.count));

    return order != 0 ? order : (one.count > other.count) - (one.count < other.count);
}

/* Collect and sort the rows of the pages of @listing. */
static enum pyr_err sort_groups(struct group_listing *listing, struct pyr_error *reterr)
{
    size_t count = 0;

    for (const struct group_page *page = listing->pages; page; page = page->next) {
        count += page->call.response.as.group_list_response.group_count;
    }
    listing->rows = calloc(count + 1, sizeof *listing->rows);
    if (!listing->rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the group list");
    }
    for (const struct group_page *page = listing->pages; page; page = page->next) {
        const struct wire_group_list_response *list = &page->call.response.as.group_list_response;
        for (uint32_t index = 0; index < list->group_count; index++) {
            listing->rows[listing->count++] = list->groups[index];
        }
    }
    qsort(listing->rows, count, sizeof *listing->rows, compare_group_rows);
    return PYR_OK;
}

/* Copy @listing into one allocation. */
static enum pyr_err copy_groups(const struct group_listing *listing,
                                struct pyr_groups **ret_groups,
                                struct pyr_error *reterr)
{
    size_t bytes = sizeof(struct pyr_groups);
    for (size_t index = 0; index < listing->count; index++) {
        const struct wire_group_row *row = &listing->rows[index];
        bytes += sizeof(struct pyr_group_entry) + row->group.count + 1 + row->owner.count + 1;
    }
    uint8_t *memory = malloc(bytes);
    if (!memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the group list");
    }
    struct result_arena arena = {memory, memory + bytes};
    struct pyr_groups *groups = result_arena_alloc(&arena, 1, sizeof *groups);
    struct pyr_group_entry *entries = result_arena_alloc(&arena, listing->count, sizeof *entries);
    *groups = (struct pyr_groups){.groups = entries, .group_count = listing->count};
    for (size_t index = 0; index < listing->count; index++) {
        const struct wire_group_row *row = &listing->rows[index];
        entries[index] = (struct pyr_group_entry){.name = result_arena_string(&arena, row->group),
                                                  .state = (enum pyr_group_state)row->state,
                                                  .member_count = row->members,
                                                  .type = (enum pyr_group_type)row->kind,
                                                  .owner = result_arena_string(&arena, row->owner)};
    }
    ASSERT(arena.at == arena.end);
    *ret_groups = groups;
    return PYR_OK;
}

/* Open OFFSETS_TOPIC. *@ret_topic stays NULL if the cluster has never had a group. */
static enum pyr_err groups_topic_open(struct pyr_client *client,
                                      struct client_topic **ret_topic,
                                      struct pyr_error *reterr)
{
    enum pyr_err err = api_topic_open(client, OFFSETS_TOPIC, ret_topic, reterr);
    return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
}

/* Fetch the groups of the whole cluster into the zeroed @listing. The caller must release it, even
 * on failure. */
static enum pyr_err group_listing_fetch(struct pyr_client *client,
                                        struct group_listing *listing,
                                        struct pyr_error *reterr)
{
    struct client *core = client->client;
    struct client_topic *topic = nullptr;
    enum pyr_err err = PYR_OK;

    TRY(groups_topic_open(client, &topic, reterr));
    uint32_t count = topic ? client_topic_partitions(core, topic) : 0;
    for (uint32_t number = 0; err == PYR_OK && number < count; number++) {
        err =
            pages_fetch(core, client_topic_partition(core, topic, number), &listing->pages, reterr);
    }
    client_topic_close(core, topic);
    return err == PYR_OK ? sort_groups(listing, reterr) : err;
}

static void group_listing_release(struct client *client, struct group_listing *listing)
{
    while (listing->pages) {
        struct group_page *page = listing->pages;
        listing->pages = page->next;
        client_call_release(client, &page->call);
        free(page);
    }
    free(listing->rows);
}

enum pyr_err client_groups_visit(struct pyr_client *client,
                                 group_row_fn *visit,
                                 void *ctx,
                                 struct pyr_error *reterr)
{
    struct group_listing listing = {0};
    enum pyr_err err = group_listing_fetch(client, &listing, reterr);

    for (size_t index = 0; err == PYR_OK && index < listing.count; index++) {
        err = visit(ctx, &listing.rows[index], reterr);
    }
    group_listing_release(client->client, &listing);
    return err;
}

enum pyr_err pyr_groups_read(struct pyr_client *client,
                             struct pyr_groups **ret_groups,
                             struct pyr_error *reterr)
{
    struct group_listing listing = {0};
    enum pyr_err err = group_listing_fetch(client, &listing, reterr);

    if (err == PYR_OK) {
        err = copy_groups(&listing, ret_groups, reterr);
    }
    group_listing_release(client->client, &listing);
    return err;
}

void pyr_groups_free(struct pyr_groups *groups)
{
    free(groups);
}

enum pyr_err client_group_configs_visit(struct client *client,
                                        group_configs_fn *visit,
                                        void *ctx,
                                        struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_GROUP_CONFIG_LIST};
    uint8_t after[GROUP_NAME_BYTES_MAX];

    for (bool has_more = true; has_more;) {
        struct client_call call = {0};
        const struct wire_group_config_response *page = &call.response.as.group_config_response;
        enum pyr_err err = client_run(client, nullptr, &message, &call, reterr);
        if (err == PYR_OK) {
            err = visit(ctx, page, reterr);
        }
        has_more = err == PYR_OK && page->has_more && page->row_count > 0;
        if (has_more) {
            const struct bytes last = page->rows[page->row_count - 1].group;
            message.as.group_config_list.after =
                (struct bytes){memcpy(after, last.data, last.count), last.count};
        }
        client_call_release(client, &call);
        TRY(err);
    }
    return PYR_OK;
}

/* -- Reset -- */

static bool is_share_group(struct client *client, struct bytes name)
{
    struct wire_message message = {.kind = WIRE_GROUP_DESCRIBE, .as.group_request.group = name};
    struct client_call call = {0};
    bool is_share = client_run(client, nullptr, &message, &call, nullptr) == PYR_OK &&
                    call.response.as.group_describe_response.kind == PYR_GROUP_SHARE;

    client_call_release(client, &call);
    return is_share;
}

static uint32_t target_partition(const struct client_group_offsets *targets, uint32_t index)
{
    return targets->partitions ? targets->partitions[index] : targets->first + index;
}

enum pyr_err client_group_check(struct client *client,
                                const struct client_group_offsets *targets,
                                struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < targets->count; index++) {
        uint32_t number = target_partition(targets, index);
        int64_t end = 0;
        TRY(client_find_offset(client, client_topic_partition(client, targets->topic, number),
                               client_position_for(CLIENT_POSITION_END, true), 0, &end, reterr));
        if (targets->offsets[index] > end) {
            return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                           "cannot reset to offset %" PRId64 ": %s-%" PRIu32
                           " ends at offset %" PRId64,
                           targets->offsets[index], client_topic_name(targets->topic), number, end);
        }
    }
    return PYR_OK;
}

enum pyr_err client_group_reset(struct client *client,
                                const char *name,
                                const struct client_group_offsets *targets,
                                struct pyr_error *reterr)
{
    struct wire_group_offset *rows = calloc(targets->count, sizeof *rows);
    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the partition offsets");
    }
    for (uint32_t index = 0; index < targets->count; index++) {
        uint32_t number = target_partition(targets, index);
        struct log_id log =
            client_partition_log(client, client_topic_partition(client, targets->topic, number));
        rows[index].partition = (int32_t)number;
        rows[index].offset = targets->offsets[index];
        memcpy(rows[index].topic.value, log.value, LOG_ID_TOPIC_BYTES);
    }
    struct wire_message message = {.kind =
                                       targets->is_share ? WIRE_SHARE_RESET : WIRE_OFFSETS_COMMIT,
                                   .as.offsets = {.group = bytes_of_text(name),
                                                  .offsets = rows,
                                                  .offset_count = targets->count,
                                                  .evicts_members = targets->evicts_members}};
    if (targets->is_logged) {
        message.as.offsets.generation = WIRE_GENERATION_RESET;
    }
    enum pyr_err err = client_run(client, nullptr, &message, nullptr, reterr);
    if (err == PYR_ERR_CONDITION && !targets->is_share &&
        is_share_group(client, message.as.offsets.group)) {
        message.kind = WIRE_SHARE_RESET;
        err = client_run(client, nullptr, &message, nullptr, reterr);
    }
    free(rows);
    return err;
}

/* Reset the offsets of @group to the position @place, in @partition of the topic @name or, for
 * PYR_PARTITION_ALL, in all partitions. */
static enum pyr_err group_reset(struct pyr_client *client,
                                const char *group,
                                const char *name,
                                int32_t partition,
                                const struct position *place,
                                struct pyr_error *reterr)
{
    struct client *core = client->client;
    bool is_all = partition == PYR_PARTITION_ALL;
    struct client_group_offsets targets = {.first = is_all ? 0 : (uint32_t)partition,
                                           .is_logged = true};
    struct client_partition *log = nullptr;
    int64_t *offsets = nullptr;

    enum pyr_err err =
        api_partition_open(client, name, targets.first, &targets.topic, &log, reterr);
    if (err != PYR_OK) {
        goto done;
    }
    targets.count = is_all ? client_topic_partitions(core, targets.topic) : 1;
    offsets = calloc(targets.count, sizeof *offsets);
    targets.offsets = offsets;
    if (!offsets) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the partition offsets");
        goto done;
    }
    for (uint32_t index = 0; index < targets.count; index++) {
        log = client_topic_partition(core, targets.topic, targets.first + index);
        err = position_resolve_offset(core, log, place, false, &offsets[index], reterr);
        if (err != PYR_OK) {
            err_wrap(reterr, "%s-%" PRIu32, name, targets.first + index);
            goto done;
        }
    }
    err = client_group_check(core, &targets, reterr);
    if (err == PYR_OK) {
        err = client_group_reset(core, group, &targets, reterr);
    }
done:
    free(offsets);
    client_topic_close(core, targets.topic);
    return err;
}

enum pyr_err pyr_group_reset(struct pyr_client *client,
                             const char *group,
                             const char *topic,
                             int32_t partition,
                             int64_t offset,
                             struct pyr_error *reterr)
{
    const struct position place = {.offset = offset};

    if (offset < PYR_READ_FIRST) {
        return err_set(reterr, PYR_ERR_INVALID, "invalid offset %" PRId64, offset);
    }
    return group_reset(client, group, topic, partition, &place, reterr);
}

enum pyr_err pyr_group_reset_time(struct pyr_client *client,
                                  const char *group,
                                  const char *topic,
                                  int32_t partition,
                                  int64_t timestamp_ms,
                                  struct pyr_error *reterr)
{
    const struct position place = {.is_time = true, .timestamp_ms = timestamp_ms};

    return group_reset(client, group, topic, partition, &place, reterr);
}

/* -- Delete -- */

enum pyr_err pyr_group_delete(struct pyr_client *client,
                              const char *group,
                              struct pyr_error *reterr)
{
    TRY(api_check_fork(client, reterr));

    struct wire_message message = {.kind = WIRE_GROUP_DELETE,
                                   .as.group_request.group = bytes_of_text(group)};
    return client_run(client->client, nullptr, &message, nullptr, reterr);
}

/* -- Describing one group -- */

/*
 * A description joins three responses: the members' assignments (by topic name), the committed
 * offsets (by topic ID), and the metadata that maps names to IDs. Each partition that is assigned
 * or has a committed offset gets one row, unless its topic was deleted. The partition leaders then
 * supply the end offsets.
 */

/* A partition of the group. */
struct row {
    const struct wire_topic *topic;
    uint32_t number;
    int64_t offset; /* The committed offset; -1 if there is none. */
    /* The number of records after `offset` that a share group is already done with. */
    uint32_t finished;
    uint32_t stuck_s;
    uint32_t member_number; /* The assigned member's index plus one; 0 if unassigned. */
    uint32_t assignee_count;
};

/* The responses needed to describe a consumer group (members, committed offsets and cluster
 * metadata), and the table built from them, with one row per partition. */
struct description {
    const struct wire_group_describe_response *group;
    const struct wire_offsets_response *offsets;
    const struct wire_metadata_response *cluster;
    struct row *rows;
    uint32_t row_count;
    /* The members that the partitions are assigned to, in the order of the partitions' rows. */
    uint32_t *assignees;
    uint32_t assignee_count;
    struct bytes name;
    bool needs_ends; /* Also ask the partitions' leaders for their end offsets. */
};

/* -- Rows -- */

/* Return whether the group uses the consumer protocol. Other assignments are opaque. */
static bool are_consumers(const struct wire_group_describe_response *group)
{
    return bytes_equal(group->type, bytes_of_text("consumer")) || group->kind == PYR_GROUP_SHARE;
}

/* Return an upper bound on the number of partitions in the group's description. */
static size_t rows_max(const struct description *description)
{
    const struct wire_group_describe_response *group = description->group;
    size_t count = description->offsets->offset_count;
    for (uint32_t index = 0; index < group->member_count && are_consumers(group); index++) {
        struct subscription_walk walk;
        struct subscription_part part;
        assignment_begin(&walk, group->members[index].assignment);
        while (subscription_part(&walk, &part)) {
            count++;
        }
    }
    ASSERT(count <= UINT32_MAX);
    return count;
}

/* Add @row, which describes one partition, to the consumer group's @description. Do nothing if
 * @topic is NULL or has no such partition. */
static void row_add(struct description *description, const struct wire_topic *topic, struct row row)
{
    if (topic && row.number < topic->partition_count) {
        row.topic = topic;
        description->rows[description->row_count++] = row;
    }
}

/* Return the topic with @id, or NULL. @last, the previous result or NULL, is checked first. */
static const struct wire_topic *topic_by_id(const struct wire_metadata_response *cluster,
                                            const struct topic_id *id,
                                            const struct wire_topic *last)
{
    const struct wire_topic *end = cluster->topics + cluster->topic_count;
    if (last && memcmp(last->topic.value, id->value, sizeof id->value) == 0) {
        return last;
    }
    for (const struct wire_topic *topic = cluster->topics; topic < end; topic++) {
        if (memcmp(topic->topic.value, id->value, sizeof id->value) == 0) {
            return topic;
        }
    }
    return nullptr;
}

/* Return the topic called @name, or NULL. @last, the previous result or NULL, is checked first. */
static const struct wire_topic *topic_by_name(const struct wire_metadata_response *cluster,
                                              struct bytes name,
                                              const struct wire_topic *last)
{
    const struct wire_topic *end = cluster->topics + cluster->topic_count;
    if (last && bytes_equal(last->name, name)) {
        return last;
    }
    for (const struct wire_topic *topic = cluster->topics; topic < end; topic++) {
        if (bytes_equal(topic->name, name)) {
            return topic;
        }
    }
    return nullptr;
}

static void rows_add_committed(struct description *description)
{
    const struct wire_topic *topic = nullptr;
    for (uint32_t index = 0; index < description->offsets->offset_count; index++) {
        const struct wire_group_offset *row = &description->offsets->offsets[index];
        topic = topic_by_id(description->cluster, &row->topic, topic);
        row_add(description, topic,
                (struct row){.number = (uint32_t)row->partition,
                             .offset = row->offset,
                             .finished = row->finished,
                             .stuck_s = row->stuck_s});
    }
}

static void rows_add_assigned(struct description *description, uint32_t index)
{
    const struct wire_topic *topic = nullptr;
    struct subscription_walk walk;
    struct subscription_part part;
    assignment_begin(&walk, description->group->members[index].assignment);
    while (subscription_part(&walk, &part)) {
        topic = topic_by_name(description->cluster, part.topic, topic);
        row_add(description, topic,
                (struct row){.number = part.number, .offset = -1, .member_number = index + 1});
    }
}

/* Order by topic name, then partition number, then member. */
static int rows_compare(const void *left, const void *right)
{
    const struct row *one = left;
    const struct row *other = right;
    int order = kv_compare(one->topic->name, other->topic->name);
    if (order != 0) {
        return order;
    }
    if (one->number != other->number) {
        return one->number > other->number ? 1 : -1;
    }
    return (int)one->member_number - (int)other->member_number;
}

/* Sort the group's partition entries in @description, and merge entries for the same partition. */
static void rows_merge(struct description *description)
{
    uint32_t count = 0;
    qsort(description->rows, description->row_count, sizeof *description->rows, rows_compare);
    for (uint32_t index = 0; index < description->row_count; index++) {
        const struct row *row = &description->rows[index];
        struct row *last = count > 0 ? &description->rows[count - 1] : nullptr;
        if (last && last->topic == row->topic && last->number == row->number) {
            /* The row with the committed offset sorts first, so add this row's member to it. */
            last->member_number = row->member_number;
        } else {
            description->rows[count++] = *row;
        }
        if (row->member_number > 0) {
            description->assignees[description->assignee_count++] = row->member_number - 1;
            description->rows[count - 1].assignee_count++;
        }
    }
    description->row_count = count;
}

/* -- The result -- */

static size_t group_bytes(const struct description *description)
{
    const struct wire_group_describe_response *group = description->group;
    const struct wire_topic *topic = nullptr;
    size_t bytes = sizeof(struct pyr_group) + group->protocol.count + 1;
    for (uint32_t index = 0; index < group->member_count; index++) {
        const struct wire_group_member *member = &group->members[index];
        bytes += sizeof(struct pyr_group_member) + member->member.count + member->instance.count +
                 member->client.count + member->host.count + 4;
    }
    for (uint32_t index = 0; index < description->row_count; index++) {
        const struct row *row = &description->rows[index];
        bytes += sizeof(struct pyr_group_partition) + (row->assignee_count * sizeof(uint32_t));
        if (row->topic != topic) {
            bytes += row->topic->name.count + 1;
        }
        topic = row->topic;
    }
    return bytes;
}

/* Build the result in one allocation, without end offsets. Return NULL if out of memory. */
static struct pyr_group *group_of(const struct description *description)
{
    const struct wire_group_describe_response *response = description->group;
    size_t bytes = group_bytes(description);
    uint8_t *memory = malloc(bytes);
    if (!memory) {
        return nullptr;
    }
    struct result_arena arena = {memory, memory + bytes};
    struct pyr_group *group = result_arena_alloc(&arena, 1, sizeof *group);
    struct pyr_group_member *members =
        result_arena_alloc(&arena, response->member_count, sizeof *members);
    struct pyr_group_partition *partitions =
        result_arena_alloc(&arena, description->row_count, sizeof *partitions);
    uint32_t *assignees =
        result_arena_alloc(&arena, description->assignee_count, sizeof *assignees);
    memcpy(assignees, description->assignees, description->assignee_count * sizeof *assignees);
    for (uint32_t index = 0; index < response->member_count; index++) {
        const struct wire_group_member *member = &response->members[index];
        members[index] =
            (struct pyr_group_member){.id = result_arena_string(&arena, member->member),
                                      .instance = result_arena_string(&arena, member->instance),
                                      .client = result_arena_string(&arena, member->client),
                                      .host = result_arena_string(&arena, member->host)};
    }
    for (uint32_t index = 0; index < description->row_count; index++) {
        const struct row *row = &description->rows[index];
        bool is_same = index > 0 && row->topic == description->rows[index - 1].topic;
        bool has_owner = row->member_number > 0 && response->kind != PYR_GROUP_SHARE;
        partitions[index] = (struct pyr_group_partition){
            .topic = is_same ? partitions[index - 1].topic
                             : result_arena_string(&arena, row->topic->name),
            .partition = row->number,
            .offset = row->offset,
            .offset_end = -1,
            .lag = -1,
            .lag_ms = -1,
            .stuck_ms = (int64_t)row->stuck_s * 1000,
            .locked = -1,
            .dead_letters = -1,
            .assignees = assignees,
            .assignee_count = row->assignee_count,
            .member = has_owner ? &members[row->member_number - 1] : nullptr};
        assignees += row->assignee_count;
    }
    *group = (struct pyr_group){.state = (enum pyr_group_state)response->state,
                                .type = (enum pyr_group_type)response->kind,
                                .generation = response->generation,
                                .protocol = result_arena_string(&arena, response->protocol),
                                .members = members,
                                .member_count = response->member_count,
                                .partitions = partitions,
                                .partition_count = description->row_count};
    ASSERT(arena.at == arena.end);
    return group;
}

/* -- End offsets -- */

/* Scratch arrays for the end offset lookup, each with one entry per partition. */
struct ends {
    const struct row *rows;
    const char **names;
    struct client_topic **topics;
    struct client_partition **partitions;
    int64_t *offsets;
    bool is_share;
    struct bytes group;
};

/* Fill in the time lag of the @count @rows, by asking each partition's leader how old the group's
 * oldest unread record is. Stop after CLIENT_DESCRIBE_MS_MAX. */
static void add_time_lags(struct client *client,
                          struct pyr_group_partition *rows,
                          uint32_t count,
                          const struct ends *ends)
{
    uint64_t deadline_ns = client_deadline_ns(client, CLIENT_DESCRIBE_MS_MAX);

    for (uint32_t index = 0; index < count; index++) {
        struct pyr_group_partition *row = &rows[index];
        if (row->lag == 0) {
            row->lag_ms = 0;
        }
        if (row->lag <= 0 || io_now_mono_ns(client_io(client)) >= deadline_ns) {
            continue;
        }
        const struct client_route route = {.partition = ends->partitions[index],
                                           .timeout_ms = CLIENT_DESCRIBE_MS_MAX};
        struct wire_message message = {.kind = WIRE_LAG, .as.lag.offset = row->offset};
        struct client_call call = {0};
        if (client_run(client, &route, &message, &call, nullptr) == PYR_OK) {
            const struct wire_lag_response *lag = &call.response.as.lag_response;
            row->lag_ms = lag->age_ms;
            row->deleted = MAX(lag->log_start, row->offset) - row->offset;
            row->retention_percent = lag->retention_percent;
        }
        client_call_release(client, &call);
    }
}

/* For a share group, ask the leaders how many records are locked by consumers and how many were
 * dead-lettered. Also advance each of the group's offsets past deleted records, because the stored
 * offset skips them only at the next fetch. */
static void add_share_stats(struct client *client,
                            struct pyr_group_partition *rows,
                            uint32_t count,
                            const struct ends *ends)
{
    for (uint32_t index = 0; index < count && ends->is_share; index++) {
        struct pyr_group_partition *row = &rows[index];
        if (row->lag <= 0) {
            row->locked = row->lag;
            row->dead_letters = row->lag;
            continue;
        }
        const struct client_route route = {.partition = ends->partitions[index],
                                           .timeout_ms = CLIENT_DESCRIBE_MS_MAX};
        struct wire_message message = {.kind = WIRE_SHARE_STAT, .as.share_stat.group = ends->group};
        struct client_call call = {0};
        enum pyr_err err = client_run(client, &route, &message, &call, nullptr);
        const struct wire_share_stat_response stat = call.response.as.share_stat_response;
        client_call_release(client, &call);
        if (err != PYR_OK) {
            return;
        }
        int64_t start = MIN(stat.log_start, row->offset_end);
        row->locked = stat.locked;
        row->dead_letters = stat.dead_letters;
        row->offset = MAX(row->offset, start);
        row->lag = MIN(row->lag, row->offset_end - start);
    }
}

/* Set the end offset and lag of the @count @rows. Both stay -1 in all rows if any topic cannot be
 * opened or has fewer partitions now, for example because it was deleted. */
static enum pyr_err ends_find(struct client *client,
                              struct pyr_group_partition *rows,
                              uint32_t count,
                              const struct ends *ends,
                              struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    uint32_t topics = 0;
    for (uint32_t index = 0; index < count; index++) {
        if (index == 0 || rows[index].topic != rows[index - 1].topic) {
            ends->names[topics++] = rows[index].topic;
        }
    }
    if (client_topics_open(client, ends->names, topics, CLIENT_DESCRIBE_MS_MAX, ends->topics,
                           nullptr) != PYR_OK) {
        return PYR_OK;
    }
    for (uint32_t index = 0, topic = 0; index < count; index++) {
        if (rows[index].topic != ends->names[topic]) {
            topic++;
        }
        if (rows[index].partition >= client_topic_partitions(client, ends->topics[topic])) {
            goto done;
        }
        ends->partitions[index] =
            client_topic_partition(client, ends->topics[topic], rows[index].partition);
    }
    err = client_find_ends(client, ends->partitions, count, CLIENT_DESCRIBE_MS_MAX, ends->offsets,
                           reterr);
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        struct pyr_group_partition *row = &rows[index];
        row->offset_end = ends->offsets[index];
        if (row->offset >= 0 && row->offset_end >= 0) {
            row->lag = MAX(row->offset_end - row->offset - ends->rows[index].finished, 0);
        }
    }
    add_time_lags(client, rows, count, ends);
    add_share_stats(client, rows, count, ends);
done:
    for (uint32_t index = 0; index < topics; index++) {
        client_topic_close(client, ends->topics[index]);
    }
    return err;
}

/* -- Requests -- */

static enum pyr_err description_build_result(struct client *client,
                                             struct description *description,
                                             struct pyr_group **ret_group,
                                             struct pyr_error *reterr)
{
    const struct wire_group_describe_response *response = description->group;
    struct pyr_group *group = nullptr;
    description->rows = calloc(rows_max(description) + 1, sizeof *description->rows);
    description->assignees = calloc(rows_max(description) + 1, sizeof *description->assignees);
    if (description->rows && description->assignees) {
        rows_add_committed(description);
        for (uint32_t index = 0; index < response->member_count && are_consumers(response);
             index++) {
            rows_add_assigned(description, index);
        }
        rows_merge(description);
        group = group_of(description);
    }
    uint32_t count = description->row_count;
    const struct ends ends = {.rows = description->rows,
                              .group = description->name,
                              .is_share = response->kind == PYR_GROUP_SHARE,
                              .names = calloc(count + 1, sizeof *ends.names),
                              .topics = calloc(count + 1, sizeof(struct client_topic *)),
                              .partitions = calloc(count + 1, sizeof(struct client_partition *)),
                              .offsets = calloc(count + 1, sizeof *ends.offsets)};
    enum pyr_err err = PYR_OK;
    bool is_allocated = group && ends.names && ends.topics && ends.partitions && ends.offsets;
    if (!is_allocated) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the group description");
    } else if (description->needs_ends) {
        err = ends_find(client, bytes_unconst(group->partitions), count, &ends, reterr);
    }
    free(description->rows);
    free(description->assignees);
    free(ends.names);
    free(ends.topics);
    free(ends.partitions);
    free(ends.offsets);
    if (err == PYR_OK) {
        *ret_group = group;
    } else {
        free(group);
    }
    return err;
}

enum { CALL_MEMBERS, CALL_OFFSETS, CALL_TOPICS, CALL_COUNT };

/* Send the requests for @description. Its responses point into @calls. */
static enum pyr_err description_fetch(struct client *client,
                                      struct description *description,
                                      struct client_call calls[CALL_COUNT],
                                      struct pyr_error *reterr)
{
    const struct bytes name = description->name;
    struct wire_message members = {.kind = WIRE_GROUP_DESCRIBE, .as.group_request.group = name};
    struct wire_message offsets = {.kind = WIRE_OFFSETS_FETCH, .as.offsets.group = name};

    description->group = &calls[CALL_MEMBERS].response.as.group_describe_response;
    description->offsets = &calls[CALL_OFFSETS].response.as.offsets_response;
    description->cluster = &calls[CALL_TOPICS].response.as.metadata_response;
    TRY(client_run(client, nullptr, &members, &calls[CALL_MEMBERS], reterr));
    TRY(client_run(client, nullptr, &offsets, &calls[CALL_OFFSETS], reterr));
    return api_fetch_metadata(client, nullptr, &calls[CALL_TOPICS], reterr);
}

static enum pyr_err group_read(struct pyr_client *client,
                               struct description description,
                               struct pyr_group **ret_group,
                               struct pyr_error *reterr)
{
    struct client_call calls[CALL_COUNT] = {0};
    struct client_topic *topic = nullptr; /* Keeps the coordinator cached between the requests. */

    TRY(groups_topic_open(client, &topic, reterr));
    enum pyr_err err = description_fetch(client->client, &description, calls, reterr);
    if (err == PYR_OK) {
        err = description_build_result(client->client, &description, ret_group, reterr);
    }
    for (size_t index = 0; index < CALL_COUNT; index++) {
        client_call_release(client->client, &calls[index]);
    }
    client_topic_close(client->client, topic);
    return err;
}

enum pyr_err client_group_read_positions(struct pyr_client *client,
                                         const char *name,
                                         struct pyr_group **ret_group,
                                         struct pyr_error *reterr)
{
    const struct description description = {.name = bytes_of_text(name)};

    return group_read(client, description, ret_group, reterr);
}

enum pyr_err pyr_group_read(struct pyr_client *client,
                            const char *group,
                            struct pyr_group **ret_group,
                            struct pyr_error *reterr)
{
    const struct description description = {.name = bytes_of_text(group), .needs_ends = true};

    return group_read(client, description, ret_group, reterr);
}

void pyr_group_free(struct pyr_group *group)
{
    free(group);
}
