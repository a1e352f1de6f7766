/* SPDX-License-Identifier: Apache-2.0 */
#include "client/consumer/group_leader.h"

#include <stdlib.h>
#include <string.h>

#include "assign/assignors.h"
#include "assign/consumer_protocol.h"
#include "client/internal.h"
#include "kv/entry.h"

/* The previous owner of a partition. If two members claim it, the later generation wins. */
struct claim {
    bool is_claimed;
    uint32_t member;
    int32_t generation;
};

/* The assignor's input, built from the members' subscriptions. */
struct table {
    struct client *client;
    struct io *io;
    struct group_lookup *lookup;
    struct group_assignments *result;
    struct wire_group_member *rows; /* Members, sorted by ID. */
    struct assign assign;
    struct assign_topic *topics;     /* The subscribed topics, sorted by name. */
    bool *subscribes;                /* Subscription matrix: member by topic. */
    struct claim *claims;            /* The previous owner of each partition. */
    struct subscription_part *parts; /* Scratch space for the partitions of one member. */
};

static int rows_order(const void *left, const void *right)
{
    const struct wire_group_member *first = left;
    const struct wire_group_member *second = right;
    return kv_compare(first->member, second->member);
}

/* Return the index of topic @name, or its insertion point. */
static uint32_t topic_lower_bound(const struct table *table, struct bytes name)
{
    uint32_t first = 0;
    uint32_t end = table->assign.topic_count;
    while (first < end) {
        uint32_t middle = first + ((end - first) / 2);
        if (kv_compare(table->topics[middle].name, name) < 0) {
            first = middle + 1;
        } else {
            end = middle;
        }
    }
    return first;
}

/* Return the index of topic @name, or CLIENT_GROUP_TOPICS_MAX if it has no subscriber. */
static uint32_t find_topic_index(const struct table *table, struct bytes name)
{
    uint32_t place = topic_lower_bound(table, name);
    bool is_there =
        place < table->assign.topic_count && bytes_equal(table->topics[place].name, name);
    return is_there ? place : CLIENT_GROUP_TOPICS_MAX;
}

/* Add the topics that @row subscribes to. */
static void topics_add(struct table *table, const struct wire_group_member *row)
{
    struct subscription_walk walk;
    struct bytes name;
    subscription_begin(&walk, row->metadata);
    while (subscription_topic(&walk, &name)) {
        uint32_t place = topic_lower_bound(table, name);
        uint32_t count = table->assign.topic_count;
        bool is_known = place < count && bytes_equal(table->topics[place].name, name);
        if (is_known || count == CLIENT_GROUP_TOPICS_MAX) {
            continue;
        }
        memmove(&table->topics[place + 1], &table->topics[place],
                (count - place) * sizeof *table->topics);
        table->topics[place] = (struct assign_topic){.name = name};
        table->assign.topic_count++;
    }
}

static enum pyr_err no_memory(struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the partition assignment");
}

enum pyr_err group_lookup_poll(struct client *client,
                               struct group_lookup *lookup,
                               struct client_topic *topic,
                               struct pyr_error *reterr)
{
    struct client_topic_wait wait = lookup->wait;

    TRY(client_topic_poll(client, topic, &wait, &lookup->timer, reterr));
    return wait.is_over ? PYR_OK : PYR_ERR_TIMEOUT;
}

/* Open the topics of @table, unless an earlier call has. A topic with an invalid name stays
 * NULL. */
static enum pyr_err topics_retain(struct table *table, struct pyr_error *reterr)
{
    struct group_assignments *result = table->result;
    if (result->topics) {
        return PYR_OK;
    }
    result->topics = CLIENT_NEW(table->io, struct client_topic *, table->assign.topic_count);
    if (!result->topics) {
        return no_memory(reterr);
    }
    result->topic_count = table->assign.topic_count;

    for (uint32_t index = 0; index < result->topic_count; index++) {
        struct bytes name = table->topics[index].name;
        char text[TOPIC_NAME_BYTES_MAX + 1] = "";
        if (name.count == 0 || name.count > TOPIC_NAME_BYTES_MAX || name.data[0] == '\0') {
            continue;
        }
        memcpy(text, name.data, name.count);
        TRY(client_topic_open_nowait(table->client, text, &result->topics[index], reterr));
    }
    return PYR_OK;
}

/* Look up the partition count of topic @index; 0 if it does not exist. Other errors are returned,
 * because treating them as 0 would leave partitions unassigned. */
static enum pyr_err topic_count(struct table *table, uint32_t index, struct pyr_error *reterr)
{
    struct client_topic *topic = table->result->topics[index];
    if (!topic) {
        return PYR_OK;
    }
    enum pyr_err err = group_lookup_poll(table->client, table->lookup, topic, reterr);
    if (err == PYR_OK) {
        table->topics[index].count = client_topic_partitions(table->client, topic);
    }
    return err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
}

/* Record the subscriptions and previously owned partitions of @member. */
static void member_fill(struct table *table, uint32_t member, const struct wire_group_member *row)
{
    struct subscription_walk walk;
    struct bytes name;
    struct subscription_part part;
    bool *subscribes = table->subscribes + ((size_t)member * table->assign.topic_count);
    table->assign.members[member].subscribes = subscribes;
    subscription_begin(&walk, row->metadata);
    while (subscription_topic(&walk, &name)) {
        uint32_t topic = find_topic_index(table, name);
        if (topic < table->assign.topic_count) {
            subscribes[topic] = true;
        }
    }
    /* In a subscription, the generation is encoded after the owned partitions. Read ahead to get it
     * first. */
    struct subscription_walk ahead = walk;
    subscription_parts(&ahead);
    while (subscription_part(&ahead, &part)) {
    }
    int32_t generation = subscription_generation(&ahead);
    subscription_parts(&walk);
    while (subscription_part(&walk, &part)) {
        uint32_t topic = find_topic_index(table, part.topic);
        if (topic == CLIENT_GROUP_TOPICS_MAX || part.number >= table->topics[topic].count) {
            continue;
        }
        uint32_t place = table->topics[topic].first + part.number;
        ASSERT(place < table->assign.partition_count);
        if (!table->claims[place].is_claimed || table->claims[place].generation < generation) {
            table->assign.owners[place] = member;
            table->claims[place] = (struct claim){true, member, generation};
        }
    }
}

static enum pyr_err table_fill(struct table *table,
                               const struct wire_group_join_response *response,
                               struct pyr_error *reterr)
{
    struct assign *assign = &table->assign;
    assign->member_count = response->member_count;
    table->rows = CLIENT_NEW(table->io, struct wire_group_member, response->member_count);
    table->topics = CLIENT_NEW(table->io, struct assign_topic, CLIENT_GROUP_TOPICS_MAX + 1);
    if (!table->rows || !table->topics) {
        return no_memory(reterr);
    }
    for (uint32_t member = 0; member < response->member_count; member++) {
        table->rows[member] = response->members[member];
        topics_add(table, &response->members[member]);
    }
    qsort(table->rows, response->member_count, sizeof *table->rows, rows_order);
    TRY(topics_retain(table, reterr));
    for (uint32_t topic = 0; topic < assign->topic_count; topic++) {
        TRY(topic_count(table, topic, reterr));
        table->topics[topic].first = assign->partition_count;
        assign->partition_count += table->topics[topic].count;
    }
    size_t cells = (size_t)assign->member_count * assign->topic_count;
    table->subscribes = CLIENT_NEW(table->io, bool, cells);
    table->claims = CLIENT_NEW(table->io, struct claim, assign->partition_count);
    assign->owners = CLIENT_NEW(table->io, uint32_t, assign->partition_count);
    assign->members = CLIENT_NEW(table->io, struct assign_member, assign->member_count);
    assign->topics = table->topics;
    if (!table->subscribes || !table->claims || !assign->owners || !assign->members) {
        return no_memory(reterr);
    }
    ASSERT(assign->topic_count <= CLIENT_GROUP_TOPICS_MAX);
    memset(assign->owners, 0xff, assign->partition_count * sizeof *assign->owners);
    for (uint32_t member = 0; member < assign->member_count; member++) {
        member_fill(table, member, &table->rows[member]);
    }
    return PYR_OK;
}

static void table_free(struct table *table)
{
    io_free(table->io, table->rows);
    io_free(table->io, table->topics);
    io_free(table->io, table->subscribes);
    io_free(table->io, table->claims);
    io_free(table->io, table->parts);
    io_free(table->io, table->assign.owners);
    io_free(table->io, table->assign.members);
}

/* In a cooperative rebalance, members keep reading the partitions that they own. So a partition
 * that must move to another member is assigned to no one in this generation. Its previous owner
 * then revokes it and rejoins, and the next generation assigns it. */
static void withhold_moved_partitions(struct table *table)
{
    for (uint32_t index = 0; index < table->assign.partition_count; index++) {
        const struct claim *claim = &table->claims[index];
        if (claim->is_claimed && claim->member != table->assign.owners[index]) {
            table->assign.owners[index] = ASSIGN_UNOWNED;
        }
    }
}

/* Collect the partitions assigned to @member in table->parts, and return their count. */
static uint32_t parts_of(const struct table *table, uint32_t member)
{
    const struct assign_topic *topic = table->topics;
    uint32_t count = 0;
    for (uint32_t index = 0; index < table->assign.partition_count; index++) {
        while (index >= topic->first + topic->count) {
            topic++;
        }
        if (table->assign.owners[index] == member) {
            table->parts[count++] =
                (struct subscription_part){.topic = topic->name, .number = index - topic->first};
        }
    }
    return count;
}

static enum pyr_err assignments_encode(struct table *table,
                                       struct group_assignments *assignments,
                                       struct pyr_error *reterr)
{
    assignments->count = table->assign.member_count;
    assignments->rows = CLIENT_NEW(table->io, struct wire_group_assignment, assignments->count);
    table->parts = CLIENT_NEW(table->io, struct subscription_part, table->assign.partition_count);
    size_t bytes = 0;
    for (uint32_t member = 0; table->parts && member < assignments->count; member++) {
        bytes += assignment_put(table->parts, parts_of(table, member), nullptr);
    }
    assignments->texts = CLIENT_NEW(table->io, uint8_t, bytes);
    uint8_t *place = assignments->texts;
    if (!assignments->rows || !table->parts || !place) {
        return no_memory(reterr);
    }
    for (uint32_t member = 0; member < assignments->count; member++) {
        size_t count = assignment_put(table->parts, parts_of(table, member), place);
        assignments->rows[member] =
            (struct wire_group_assignment){table->rows[member].member, {place, count}};
        place += count;
    }
    ASSERT(place == assignments->texts + bytes);
    return PYR_OK;
}

enum pyr_err group_assignments_compute(struct client *client,
                                       const struct wire_group_join_response *response,
                                       struct group_lookup *lookup,
                                       struct group_assignments *assignments,
                                       struct pyr_error *reterr)
{
    static const struct {
        const char *name;
        void (*run)(struct assign *assign);
    } assignors[] = {{"sticky", assign_sticky},
                     {"range", assign_range},
                     {"roundrobin", assign_round_robin},
                     {ASSIGNOR_COOPERATIVE, assign_sticky}};

    size_t chosen = 0;
    while (chosen < COUNT_OF(assignors) &&
           !bytes_equal(response->protocol, bytes_of_text(assignors[chosen].name))) {
        chosen++;
    }
    if (chosen == COUNT_OF(assignors)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "unsupported partition assignor '%.*s'",
                       (int)response->protocol.count, (const char *)response->protocol.data);
    }
    struct table table = {.client = client,
                          .io = client_io(client),
                          .lookup = lookup,
                          .result = assignments};
    enum pyr_err err = table_fill(&table, response, reterr);
    if (err == PYR_OK) {
        assignors[chosen].run(&table.assign);
        if (bytes_equal(response->protocol, bytes_of_text(ASSIGNOR_COOPERATIVE))) {
            withhold_moved_partitions(&table);
        }
        err = assignments_encode(&table, assignments, reterr);
    }
    table_free(&table);
    return err;
}

void group_assignments_free(struct client *client, struct group_assignments *group_assignments)
{
    struct io *io = client_io(client);

    for (uint32_t index = 0; index < group_assignments->topic_count; index++) {
        client_topic_close(client, group_assignments->topics[index]);
    }
    io_free(io, group_assignments->topics);
    io_free(io, group_assignments->rows);
    io_free(io, group_assignments->texts);
    *group_assignments = (struct group_assignments){0};
}
