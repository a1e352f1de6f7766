/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/admin/group_describe - one group: who is in it, and how far it is.
 *
 *      coordinator    members, what each was given     by the names of topics
 *      coordinator    what the group has committed     by the ids of topics
 *      controller     names and ids                              |
 *                                                                v
 *                     rows, sorted, those of one partition made one --> their leaders: the ends
 *
 * What only one of the first two knows has a row, too: a partition that nobody reads any more, and
 * one of which nothing was committed yet. Topics that were deleted have none.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "client/admin/groups.h"
#include "client/api.h"
#include "client/consumer/fetcher.h"
#include "client/consumer/protocol.h"
#include "client/result_arena.h"

/* A partition of the group. */
struct row {
    const struct wire_topic *topic;
    uint32_t number;
    int64_t offset;                         /* -1: not committed. */
    const struct wire_group_member *member; /* NULL: nobody reads it. */
};

/* What the answers say. */
struct findings {
    const struct wire_group_describe_answer *group;
    const struct wire_offsets_answer *offsets;
    const struct wire_metadata_answer *cluster;
    struct row *rows;
    uint32_t row_count;
};

/* -- Rows -- */

/* Return whether what members were given can be read: other kinds of groups share out what they
 * like. */
static bool are_consumers(const struct wire_group_describe_answer *group)
{
    ASSERT(group->error == PYR_OK);
    return bytes_equal(group->type, bytes_of_text("consumer"));
}

/* Return how many rows @findings may need. */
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

/* Return the topic of @cluster whose id is @id, or NULL. It may be @last: rows of one topic stand
 * together. */
static const struct wire_topic *topic_by_id(const struct wire_metadata_answer *cluster,
                                            const struct wire_uuid *id,
                                            const struct wire_topic *last)
{
    const struct wire_topic *end = cluster->topics + cluster->topic_count;
    ASSERT(id);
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

/* Return the one called @name, likewise. */
static const struct wire_topic *topic_by_name(const struct wire_metadata_answer *cluster,
                                              struct bytes name,
                                              const struct wire_topic *last)
{
    const struct wire_topic *end = cluster->topics + cluster->topic_count;
    ASSERT(name.data || name.count == 0);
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

/* Add what was committed. */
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

/* Add what @member was given. */
static void given_add(struct findings *findings, const struct wire_group_member *member)
{
    const struct wire_topic *topic = NULL;
    struct subscription_walk walk;
    struct subscription_part part;
    ASSERT(member->member.count > 0);
    assignment_begin(&walk, member->assignment);
    while (subscription_part(&walk, &part)) {
        topic = topic_by_name(findings->cluster, part.topic, topic);
        row_add(findings, topic,
                (struct row){.number = part.number, .offset = -1, .member = member});
    }
}

/* By topics' names, then by numbers. */
static int rows_compare(const void *left, const void *right)
{
    const struct row *one = left;
    const struct row *other = right;
    struct bytes name = one->topic->name;
    struct bytes other_name = other->topic->name;
    size_t shorter = name.count < other_name.count ? name.count : other_name.count;
    int order = memcmp(name.data, other_name.data, shorter);
    ASSERT(shorter > 0);
    if (order == 0) {
        order = (name.count > other_name.count) - (name.count < other_name.count);
    }
    return order != 0 ? order : (one->number > other->number) - (one->number < other->number);
}

/* Make one row of all that are about the same partition. */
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

/* -- The answer -- */

/* Return how many bytes the answer takes. */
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

/* Return @findings as one piece, without the partitions' ends; NULL: there is no memory. */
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

/* -- Where partitions end -- */

/* What finding that takes, for each partition; topics are fewer. */
struct ends {
    const char **names;
    struct client_topic **topics;
    struct client_partition **partitions;
    int64_t *offsets;
    uint32_t topic_count;
};

/* Open the topics of @group, and find its @count partitions in them. False: that cannot be, such as
 * when one was deleted since. */
static bool ends_open(struct client *client,
                      const struct pyr_group_partition *rows,
                      uint32_t count,
                      struct ends *ends)
{
    uint32_t topics = 0;
    ASSERT(count > 0);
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

/* Note in @row that its partition ends at @end; -1: it is not known. */
static void end_note(struct pyr_group_partition *row, int64_t end)
{
    ASSERT(row->lag == -1);
    row->offset_end = end;
    if (row->offset >= 0 && end >= 0) {
        row->lag = end > row->offset ? end - row->offset : 0;
    }
}

/* Find out where the @count partitions @rows end, and how much is left of them. */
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
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "no memory to look for ends");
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

/* -- Asking -- */

/* Ask the controller, or if there is none any node, for all topics. */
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

/* Make an answer of @findings. */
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
        return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for what a group reads");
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
