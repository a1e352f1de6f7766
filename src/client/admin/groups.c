/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/admin/groups - lists of groups, and their end.
 *
 * The answers that a list consists of are kept until all are there; then names and rows are copied
 * into one piece of memory.
 */
#include "client/admin/groups.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "client/consumer/internal.h"
#include "client/result_arena.h"

/* Return what @answer, if one came, says of its group. */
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

enum pyr_err group_home_find(struct client *client,
                             const char *name,
                             struct client_group_home *ret_home,
                             struct pyr_error *reterr)
{
    enum pyr_err err = client_group_find(client, name, false, 0, ret_home, reterr);
    ASSERT(name);
    return err == PYR_ERR_NOT_FOUND ? err_set(reterr, err, "there is no group '%s'", name) : err;
}

enum pyr_err group_home_ask(struct client *client,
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

/* An answer of a coordinator. */
struct page {
    struct client_call call;
    struct page *next;
};

/* Ask for the groups of @partition behind @after, and put the answer before *@pages. */
static enum pyr_err page_ask(struct client *client,
                             struct client_partition *partition,
                             struct bytes after,
                             struct page **pages,
                             struct pyr_error *reterr)
{
    struct page *page = calloc(1, sizeof *page);
    if (!page) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for a list of groups");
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

/* Ask for all groups of @partition. */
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

/* Return what @pages say as one piece; NULL: there is no memory. */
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
    ASSERT(ret_groups);

    for (uint32_t number = 0; number < count && err == PYR_OK; number++) {
        err = partition_ask(client, client_topic_partition(client, topic, number), &pages, reterr);
    }
    bool is_first = err == PYR_ERR_NOT_FOUND && !topic; /* Nobody had a group yet. */
    if (err == PYR_OK || is_first) {
        struct pyr_groups *groups = groups_of(pages);
        err = groups ? PYR_OK : err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for so many groups");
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
    ASSERT(places->count > 0);
    if (!rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for so many partitions");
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

/* Have @group go on at @place in @partition of @topic, or in all. */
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
        return err_set(reterr, PYR_ERR_INVALID, "topic '%s' has the partitions 0 to %" PRIu32,
                       client_topic_name(topic), count - 1);
    }
    int64_t *offsets = calloc(places.count, sizeof *offsets);
    if (!offsets) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for so many partitions");
    }
    ASSERT(places.count > 0);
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

/* Do as pyr_group_reset, to @place. */
static enum pyr_err group_reset(struct pyr_client *client,
                                const char *group,
                                const char *name,
                                int32_t partition,
                                const struct place *place,
                                struct pyr_error *reterr)
{
    struct client_topic *topic = NULL;
    enum pyr_err err = program_topic_open(client, name, &topic, reterr);
    ASSERT(group);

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
               : err_set(reterr, PYR_ERR_INVALID, "there is no offset %" PRId64, offset);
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
