/* SPDX-License-Identifier: Apache-2.0 */
#include "client/admin/groups.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "client/api.h"
#include "client/consumer/fetcher.h"
#include "client/consumer/internal.h"
#include "client/consumer/protocol.h"
#include "client/result_arena.h"

/* Return the group status code in @answer, or DONE if it has none. */
static enum wire_verdict verdict_of(const struct wire_message *answer)
{
    uint8_t verdict = WIRE_VERDICT_DONE;
    if (answer->kind == WIRE_GROUP_DESCRIBE_ANSWER) {
        verdict = answer->as.group_describe_answer.verdict;
    } else if (answer->kind == WIRE_GROUP_DELETE_ANSWER) {
        verdict = answer->as.group_answer.verdict;
    }
    ASSERT(verdict <= WIRE_VERDICT_NO_GROUP);
    return (enum wire_verdict)verdict;
}

/* Find the coordinator of group @name. The caller must close ret_home->topic. PYR_ERR_NOT_FOUND:
 * the cluster has no groups yet. */
static enum pyr_err group_home_find(struct client *client,
                                    const char *name,
                                    struct client_group_home *ret_home,
                                    struct pyr_error *reterr)
{
    enum pyr_err err = client_group_find(client, name, false, 0, ret_home, reterr);
    return err == PYR_ERR_NOT_FOUND ? err_set(reterr, err, "there is no group '%s'", name) : err;
}

/*
 * Send @message to the coordinator of group @name. The caller must release @ret_call, even after an
 * error.
 *
 * PYR_ERR_NOT_FOUND: the group does not exist. PYR_ERR_CONDITION: the group has members.
 */
static enum pyr_err group_home_ask(struct client *client,
                                   const struct client_group_home *home,
                                   const char *name,
                                   struct wire_message *message,
                                   struct client_call *ret_call,
                                   struct pyr_error *reterr)
{
    *ret_call = (struct client_call){.target = CLIENT_LEADER,
                                     .partition = home->partition,
                                     .is_safe = true};
    ASSERT(home->partition);

    enum pyr_err err = client_ask(client, ret_call, message, NULL, reterr);
    if (err == PYR_ERR_CONDITION && verdict_of(&ret_call->answer) == WIRE_VERDICT_NO_GROUP) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no group '%s'", name);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "group '%s'", name);
    }
    return err;
}

/* -- List -- */

/* One page of a coordinator's group list. */
struct page {
    struct client_call call;
    struct page *next;
};

/* Fetch the groups of @partition that sort after @after, and prepend the page to *@pages. */
static enum pyr_err page_ask(struct client *client,
                             struct client_partition *partition,
                             struct bytes after,
                             struct page **pages,
                             struct pyr_error *reterr)
{
    struct page *page = calloc(1, sizeof *page);
    if (!page) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the group list");
    }
    ASSERT(partition);
    struct wire_message message = {
        .kind = WIRE_GROUP_LIST,
        .as.group_list = {.log = client_partition_log(client, partition), .after = after}};
    page->call =
        (struct client_call){.target = CLIENT_LEADER, .partition = partition, .is_safe = true};
    page->next = *pages;
    *pages = page;
    return client_ask(client, &page->call, &message, NULL, reterr);
}

static enum pyr_err partition_ask(struct client *client,
                                  struct client_partition *partition,
                                  struct page **pages,
                                  struct pyr_error *reterr)
{
    struct bytes after = {0};
    bool has_more = true;
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && has_more) {
        err = page_ask(client, partition, after, pages, reterr);
        if (err == PYR_OK) {
            ASSERT(*pages);
            const struct wire_group_list_answer *answer =
                &(*pages)->call.answer.as.group_list_answer;
            has_more = answer->has_more && answer->group_count > 0;
            after = has_more ? answer->groups[answer->group_count - 1].group : after;
        }
    }
    ASSERT(err != PYR_OK || *pages);
    return err;
}

static int entries_compare(const void *left, const void *right)
{
    const struct pyr_group_entry *one = left;
    const struct pyr_group_entry *other = right;
    ASSERT(one->name && other->name);
    return strcmp(one->name, other->name);
}

/* Copy @pages into one sorted result. Return NULL if out of memory. */
static struct pyr_groups *groups_of(const struct page *pages)
{
    size_t bytes = sizeof(struct pyr_groups);
    size_t count = 0;
    for (const struct page *page = pages; page; page = page->next) {
        const struct wire_group_list_answer *answer = &page->call.answer.as.group_list_answer;
        for (uint32_t index = 0; index < answer->group_count; index++, count++) {
            bytes += sizeof(struct pyr_group_entry) + answer->groups[index].group.count + 1;
        }
    }
    uint8_t *memory = malloc(bytes);
    if (!memory) {
        return NULL;
    }
    struct shelf shelf = {memory, memory + bytes};
    struct pyr_groups *groups = shelf_rows(&shelf, 1, sizeof *groups);
    struct pyr_group_entry *entries = shelf_rows(&shelf, count, sizeof *entries);
    *groups = (struct pyr_groups){.groups = entries, .group_count = count};
    for (const struct page *page = pages; page; page = page->next) {
        const struct wire_group_list_answer *answer = &page->call.answer.as.group_list_answer;
        for (uint32_t index = 0; index < answer->group_count; index++) {
            const struct wire_group_row *row = &answer->groups[index];
            *entries++ = (struct pyr_group_entry){.name = shelf_text(&shelf, row->group),
                                                  .state = (enum pyr_group_state)row->state,
                                                  .member_count = row->members};
        }
    }
    ASSERT(shelf.at == shelf.end);
    qsort(entries - count, count, sizeof *entries, entries_compare);
    return groups;
}

enum pyr_err client_groups_read(struct client *client,
                                struct pyr_groups **ret_groups,
                                struct pyr_error *reterr)
{
    struct client_topic *topic = NULL;
    struct page *pages = NULL;
    enum pyr_err err = client_topic_open(client, GROUPS_TOPIC, 0, &topic, reterr);
    uint32_t count = err == PYR_OK ? client_topic_partitions(client, topic) : 0;

    for (uint32_t number = 0; number < count && err == PYR_OK; number++) {
        err = partition_ask(client, client_topic_partition(client, topic, number), &pages, reterr);
    }
    bool is_first = err == PYR_ERR_NOT_FOUND && !topic; /* No group was ever created. */
    if (err == PYR_OK || is_first) {
        struct pyr_groups *groups = groups_of(pages);
        err = groups ? PYR_OK
                     : err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the group list");
        if (groups) {
            *ret_groups = groups;
        }
    }
    while (pages) {
        struct page *page = pages;
        pages = page->next;
        client_call_release(client, &page->call);
        free(page);
    }
    client_topic_close(client, topic);
    return err;
}

enum pyr_err pyr_groups_read(struct pyr_client *client,
                             struct pyr_groups **ret_groups,
                             struct pyr_error *reterr)
{
    enum pyr_err err = program_check_fork(client, reterr);
    ASSERT(ret_groups);

    return err == PYR_OK ? client_groups_read(client->client, ret_groups, reterr) : err;
}

void pyr_groups_free(struct pyr_groups *groups)
{
    free(groups);
}

/* -- Reset -- */

enum pyr_err client_group_reset(struct client *client,
                                const char *name,
                                const struct client_group_places *places,
                                struct pyr_error *reterr)
{
    struct client_group_home home;
    struct client_call call;
    struct wire_group_offset *rows = calloc(places->count, sizeof *rows);
    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the partition offsets");
    }
    for (uint32_t index = 0; index < places->count; index++) {
        uint32_t number = places->first + index;
        struct log_id log =
            client_partition_log(client, client_topic_partition(client, places->topic, number));
        rows[index].partition = number;
        rows[index].offset = places->offsets[index];
        memcpy(rows[index].topic.value, log.value, LOG_ID_TOPIC_BYTES);
    }
    enum pyr_err err = client_group_find(client, name, true, 0, &home, reterr);
    if (err == PYR_OK) {
        struct wire_message message = {.kind = WIRE_OFFSETS_COMMIT,
                                       .as.offsets = {.log = home.log,
                                                      .group = bytes_of_text(name),
                                                      .offsets = rows,
                                                      .offset_count = places->count}};
        err = group_home_ask(client, &home, name, &message, &call, reterr);
        client_call_release(client, &call);
        client_topic_close(client, home.topic);
    }
    free(rows);
    return err;
}

/* Reset @group to @place in @partition of @topic, or in all its partitions. */
static enum pyr_err topic_reset(struct client *client,
                                const char *group,
                                struct client_topic *topic,
                                int32_t partition,
                                const struct place *place,
                                struct pyr_error *reterr)
{
    uint32_t count = client_topic_partitions(client, topic);
    bool is_all = partition == PYR_PARTITION_ALL;
    struct client_group_places places = {.topic = topic,
                                         .first = is_all ? 0 : (uint32_t)partition,
                                         .count = is_all ? count : 1};
    if (places.first >= count) {
        return err_set(reterr, PYR_ERR_INVALID, "topic '%s' has partitions 0 to %" PRIu32,
                       client_topic_name(topic), count - 1);
    }
    int64_t *offsets = calloc(places.count, sizeof *offsets);
    if (!offsets) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the partition offsets");
    }
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; index < places.count && err == PYR_OK; index++) {
        uint32_t number = places.first + index;
        err = place_offset(client, client_topic_partition(client, topic, number), place,
                           &offsets[index], reterr);
        if (err != PYR_OK) {
            err_wrap(reterr, "%s-%" PRIu32, client_topic_name(topic), number);
        }
    }
    ASSERT(err != PYR_OK || offsets[0] >= 0);
    places.offsets = offsets;
    err = err == PYR_OK ? client_group_reset(client, group, &places, reterr) : err;
    free(offsets);
    return err;
}

static enum pyr_err group_reset(struct pyr_client *client,
                                const char *group,
                                const char *name,
                                int32_t partition,
                                const struct place *place,
                                struct pyr_error *reterr)
{
    struct client_topic *topic = NULL;
    enum pyr_err err = program_topic_open(client, name, &topic, reterr);

    if (err == PYR_OK) {
        err = topic_reset(client->client, group, topic, partition, place, reterr);
        client_topic_close(client->client, topic);
    }
    return err;
}

enum pyr_err pyr_group_reset(struct pyr_client *client,
                             const char *group,
                             const char *topic,
                             int32_t partition,
                             int64_t offset,
                             struct pyr_error *reterr)
{
    const struct place place = {.offset = offset};
    ASSERT(client);

    return offset >= PYR_READ_FIRST
               ? group_reset(client, group, topic, partition, &place, reterr)
               : err_set(reterr, PYR_ERR_INVALID, "invalid offset %" PRId64, offset);
}

enum pyr_err pyr_group_reset_time(struct pyr_client *client,
                                  const char *group,
                                  const char *topic,
                                  int32_t partition,
                                  int64_t timestamp_ms,
                                  struct pyr_error *reterr)
{
    const struct place place = {.is_time = true, .timestamp_ms = timestamp_ms};
    ASSERT(client);

    return group_reset(client, group, topic, partition, &place, reterr);
}

/* -- Delete -- */

enum pyr_err client_group_delete(struct client *client, const char *name, struct pyr_error *reterr)
{
    struct client_group_home home;
    struct client_call call;
    enum pyr_err err = group_home_find(client, name, &home, reterr);
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(home.partition);
    struct wire_message message = {
        .kind = WIRE_GROUP_DELETE,
        .as.group_call = {.log = home.log, .group = bytes_of_text(name)}};
    err = group_home_ask(client, &home, name, &message, &call, reterr);
    client_call_release(client, &call);
    client_topic_close(client, home.topic);
    return err;
}

enum pyr_err pyr_group_delete(struct pyr_client *client,
                              const char *group,
                              struct pyr_error *reterr)
{
    enum pyr_err err = program_check_fork(client, reterr);
    ASSERT(group);

    return err == PYR_OK ? client_group_delete(client->client, group, reterr) : err;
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
    int64_t offset;                         /* -1: not committed. */
    const struct wire_group_member *member; /* NULL: unassigned. */
};

/* The three responses, and the rows built from them. */
struct findings {
    const struct wire_group_describe_answer *group;
    const struct wire_offsets_answer *offsets;
    const struct wire_metadata_answer *cluster;
    struct row *rows;
    uint32_t row_count;
};

/* -- Rows -- */

/* Return whether the group uses the consumer protocol. Other assignments are opaque. */
static bool are_consumers(const struct wire_group_describe_answer *group)
{
    ASSERT(group->error == PYR_OK);
    return bytes_equal(group->type, bytes_of_text("consumer"));
}

/* Return an upper bound on the number of rows. */
static size_t rows_max(const struct findings *findings)
{
    const struct wire_group_describe_answer *group = findings->group;
    size_t count = findings->offsets->offset_count;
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

/* Add a row, if @topic, which may be NULL, has such a partition. */
static void row_add(struct findings *findings, const struct wire_topic *topic, struct row row)
{
    ASSERT(findings->rows);
    if (topic && row.number < topic->partition_count) {
        row.topic = topic;
        findings->rows[findings->row_count++] = row;
    }
}

/* Return the topic with @id, or NULL. Try @last first, because rows are grouped by topic. */
static const struct wire_topic *topic_by_id(const struct wire_metadata_answer *cluster,
                                            const struct wire_uuid *id,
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
    return NULL;
}

/* Return the topic called @name, or NULL. Try @last first. */
static const struct wire_topic *topic_by_name(const struct wire_metadata_answer *cluster,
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
    return NULL;
}

static void committed_add(struct findings *findings)
{
    const struct wire_topic *topic = NULL;
    ASSERT(findings->row_count == 0);
    for (uint32_t index = 0; index < findings->offsets->offset_count; index++) {
        const struct wire_group_offset *row = &findings->offsets->offsets[index];
        topic = topic_by_id(findings->cluster, &row->topic, topic);
        row_add(findings, topic, (struct row){.number = row->partition, .offset = row->offset});
    }
}

static void given_add(struct findings *findings, const struct wire_group_member *member)
{
    const struct wire_topic *topic = NULL;
    struct subscription_walk walk;
    struct subscription_part part;
    assignment_begin(&walk, member->assignment);
    while (subscription_part(&walk, &part)) {
        topic = topic_by_name(findings->cluster, part.topic, topic);
        row_add(findings, topic,
                (struct row){.number = part.number, .offset = -1, .member = member});
    }
}

/* Order by topic name, then partition number. */
static int rows_compare(const void *left, const void *right)
{
    const struct row *one = left;
    const struct row *other = right;
    struct bytes name = one->topic->name;
    struct bytes other_name = other->topic->name;
    size_t shorter = name.count < other_name.count ? name.count : other_name.count;
    int order = memcmp(name.data, other_name.data, shorter);
    if (order == 0) {
        order = (name.count > other_name.count) - (name.count < other_name.count);
    }
    return order != 0 ? order : (one->number > other->number) - (one->number < other->number);
}

/* Sort the rows and merge those of the same partition. */
static void rows_merge(struct findings *findings)
{
    uint32_t count = 0;
    qsort(findings->rows, findings->row_count, sizeof *findings->rows, rows_compare);
    for (uint32_t index = 0; index < findings->row_count; index++) {
        const struct row *row = &findings->rows[index];
        struct row *last = count > 0 ? &findings->rows[count - 1] : NULL;
        if (last && rows_compare(last, row) == 0) {
            last->offset = row->offset >= 0 ? row->offset : last->offset;
            last->member = row->member ? row->member : last->member;
        } else {
            findings->rows[count++] = *row;
        }
    }
    ASSERT(count <= findings->row_count);
    findings->row_count = count;
}

/* -- The result -- */

static size_t group_bytes(const struct findings *findings)
{
    const struct wire_group_describe_answer *group = findings->group;
    const struct wire_topic *topic = NULL;
    size_t bytes = sizeof(struct pyr_group) + group->protocol.count + 1;
    ASSERT(findings->rows);
    for (uint32_t index = 0; index < group->member_count; index++) {
        const struct wire_group_member *member = &group->members[index];
        bytes += sizeof(struct pyr_group_member) + member->member.count + member->instance.count +
                 member->client.count + 3;
    }
    for (uint32_t index = 0; index < findings->row_count; index++) {
        const struct row *row = &findings->rows[index];
        bytes += sizeof(struct pyr_group_partition);
        bytes += row->topic != topic ? row->topic->name.count + 1 : 0;
        topic = row->topic;
    }
    return bytes;
}

/* Build the result in one allocation, without end offsets. Return NULL if out of memory. */
static struct pyr_group *group_of(const struct findings *findings)
{
    const struct wire_group_describe_answer *answer = findings->group;
    size_t bytes = group_bytes(findings);
    uint8_t *memory = malloc(bytes);
    if (!memory) {
        return NULL;
    }
    ASSERT(findings->row_count == 0 || findings->rows);
    struct shelf shelf = {memory, memory + bytes};
    struct pyr_group *group = shelf_rows(&shelf, 1, sizeof *group);
    struct pyr_group_member *members = shelf_rows(&shelf, answer->member_count, sizeof *members);
    struct pyr_group_partition *partitions =
        shelf_rows(&shelf, findings->row_count, sizeof *partitions);
    for (uint32_t index = 0; index < answer->member_count; index++) {
        const struct wire_group_member *member = &answer->members[index];
        members[index] = (struct pyr_group_member){.id = shelf_text(&shelf, member->member),
                                                   .instance = shelf_text(&shelf, member->instance),
                                                   .client = shelf_text(&shelf, member->client)};
    }
    for (uint32_t index = 0; index < findings->row_count; index++) {
        const struct row *row = &findings->rows[index];
        bool is_same = index > 0 && row->topic == findings->rows[index - 1].topic;
        partitions[index] = (struct pyr_group_partition){
            .topic = is_same ? partitions[index - 1].topic : shelf_text(&shelf, row->topic->name),
            .partition = row->number,
            .offset = row->offset,
            .offset_end = -1,
            .lag = -1,
            .member = row->member ? &members[row->member - answer->members] : NULL};
    }
    *group = (struct pyr_group){.state = (enum pyr_group_state)answer->state,
                                .generation = answer->generation,
                                .protocol = shelf_text(&shelf, answer->protocol),
                                .members = members,
                                .member_count = answer->member_count,
                                .partitions = partitions,
                                .partition_count = findings->row_count};
    ASSERT(shelf.at == shelf.end);
    return group;
}

/* -- End offsets -- */

/* Scratch arrays for the end offset lookup, each with one entry per partition. */
struct ends {
    const char **names;
    struct client_topic **topics;
    struct client_partition **partitions;
    int64_t *offsets;
    uint32_t topic_count;
};

/* Open the topics of @rows and look up their partitions. Return false on failure, for example if a
 * topic was deleted. */
static bool ends_open(struct client *client,
                      const struct pyr_group_partition *rows,
                      uint32_t count,
                      struct ends *ends)
{
    uint32_t topics = 0;
    for (uint32_t index = 0; index < count; index++) {
        if (index == 0 || rows[index].topic != rows[index - 1].topic) {
            ends->names[topics++] = rows[index].topic;
        }
    }
    if (client_topics_open(client, ends->names, topics, CLIENT_LOOK_MS_MAX, ends->topics, NULL) !=
        PYR_OK) {
        return false;
    }
    ends->topic_count = topics;
    topics = 0;
    bool are_there = true;
    for (uint32_t index = 0; index < count && are_there; index++) {
        topics += index > 0 && rows[index].topic != rows[index - 1].topic;
        are_there = rows[index].partition < client_topic_partitions(client, ends->topics[topics]);
        if (are_there) {
            ends->partitions[index] =
                client_topic_partition(client, ends->topics[topics], rows[index].partition);
        }
    }
    return are_there;
}

static void ends_close(struct client *client, struct ends *ends)
{
    ASSERT(ends->topics || ends->topic_count == 0);
    for (uint32_t index = 0; index < ends->topic_count; index++) {
        client_topic_close(client, ends->topics[index]);
    }
    free(ends->names);
    free(ends->topics);
    free(ends->partitions);
    free(ends->offsets);
}

/* Set the end offset and lag of @row. An @end of -1 means unknown. */
static void end_note(struct pyr_group_partition *row, int64_t end)
{
    ASSERT(row->lag == -1);
    row->offset_end = end;
    if (row->offset >= 0 && end >= 0) {
        row->lag = end > row->offset ? end - row->offset : 0;
    }
}

/* Fill in the end offset and lag of the @count @rows. */
static enum pyr_err ends_fill(struct client *client,
                              struct pyr_group_partition *rows,
                              uint32_t count,
                              struct pyr_error *reterr)
{
    struct ends ends = {.names = calloc(count + 1, sizeof *ends.names),
                        .topics = calloc(count + 1, sizeof(struct client_topic *)),
                        .partitions = calloc(count + 1, sizeof(struct client_partition *)),
                        .offsets = calloc(count + 1, sizeof *ends.offsets)};
    enum pyr_err err = PYR_OK;
    ASSERT(rows || count == 0);
    if (!ends.names || !ends.topics || !ends.partitions || !ends.offsets) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the end offset lookup");
    } else if (count > 0 && ends_open(client, rows, count, &ends)) {
        err = client_find_ends(client, ends.partitions, count, CLIENT_LOOK_MS_MAX, ends.offsets,
                               reterr);
        for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
            end_note(&rows[index], ends.offsets[index]);
        }
    }
    ends_close(client, &ends);
    return err;
}

/* -- Requests -- */

/* Fetch the metadata of all topics from the controller, falling back to any node. */
static enum pyr_err topics_ask(struct client *client,
                               struct client_call *ret_call,
                               struct pyr_error *reterr)
{
    struct wire_message message = {.kind = WIRE_METADATA};
    *ret_call = (struct client_call){.target = CLIENT_CONTROLLER,
                                     .is_safe = true,
                                     .deadline_ns = client_deadline_ns(client, CLIENT_LOOK_MS_MAX)};
    enum pyr_err err = client_ask(client, ret_call, &message, NULL, reterr);
    if (err == PYR_ERR_BUSY || err == PYR_ERR_TIMEOUT) {
        ASSERT(ret_call->answer.kind != WIRE_METADATA_ANSWER);
        client_call_release(client, ret_call);
        *ret_call = (struct client_call){.target = CLIENT_ANY, .is_safe = true};
        err = client_ask(client, ret_call, &message, NULL, reterr);
    }
    return err;
}

static enum pyr_err findings_tell(struct client *client,
                                  struct findings *findings,
                                  struct pyr_group **ret_group,
                                  struct pyr_error *reterr)
{
    const struct wire_group_describe_answer *answer = findings->group;
    struct pyr_group *group = NULL;
    findings->rows = calloc(rows_max(findings) + 1, sizeof *findings->rows);
    if (findings->rows) {
        committed_add(findings);
        for (uint32_t index = 0; index < answer->member_count && are_consumers(answer); index++) {
            given_add(findings, &answer->members[index]);
        }
        rows_merge(findings);
        group = group_of(findings);
        free(findings->rows);
    }
    if (!group) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the group description");
    }
    ASSERT(group->partition_count == findings->row_count);
    enum pyr_err err =
        ends_fill(client, bytes_unconst(group->partitions), findings->row_count, reterr);
    if (err == PYR_OK) {
        *ret_group = group;
    } else {
        free(group);
    }
    return err;
}

enum pyr_err client_group_read(struct client *client,
                               const char *name,
                               struct pyr_group **ret_group,
                               struct pyr_error *reterr)
{
    struct client_group_home home;
    struct client_call members = {.target = CLIENT_ANY};
    struct client_call offsets = {.target = CLIENT_ANY};
    struct client_call topics = {.target = CLIENT_ANY};
    enum pyr_err err = group_home_find(client, name, &home, reterr);
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(ret_group);
    struct wire_message who = {.kind = WIRE_GROUP_DESCRIBE,
                               .as.group_call = {.log = home.log, .group = bytes_of_text(name)}};
    struct wire_message where = {.kind = WIRE_OFFSETS_FETCH,
                                 .as.offsets = {.log = home.log, .group = bytes_of_text(name)}};
    err = group_home_ask(client, &home, name, &who, &members, reterr);
    if (err == PYR_OK) {
        err = group_home_ask(client, &home, name, &where, &offsets, reterr);
    }
    if (err == PYR_OK) {
        err = topics_ask(client, &topics, reterr);
    }
    if (err == PYR_OK) {
        ASSERT(topics.answer.kind == WIRE_METADATA_ANSWER);
        struct findings findings = {.group = &members.answer.as.group_describe_answer,
                                    .offsets = &offsets.answer.as.offsets_answer,
                                    .cluster = &topics.answer.as.metadata_answer};
        err = findings_tell(client, &findings, ret_group, reterr);
    }
    client_call_release(client, &members);
    client_call_release(client, &offsets);
    client_call_release(client, &topics);
    client_topic_close(client, home.topic);
    return err;
}

enum pyr_err pyr_group_read(struct pyr_client *client,
                            const char *group,
                            struct pyr_group **ret_group,
                            struct pyr_error *reterr)
{
    enum pyr_err err = program_check_fork(client, reterr);
    ASSERT(group);

    return err == PYR_OK ? client_group_read(client->client, group, ret_group, reterr) : err;
}

void pyr_group_free(struct pyr_group *group)
{
    free(group);
}
