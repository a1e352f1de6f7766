/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Group members: their metadata, assignments and pending requests.
 *
 * A member's protocols are kept in their on-disk encoding, so that saving a group is a plain copy.
 */
#include <stdlib.h>
#include <string.h>

#include "assign/consumer_protocol.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "group/internal.h"
#include "io/budget.h"
#include "kv/entry.h"

/* -- Pending requests -- */

void group_wait_complete(struct group_wait **wait, enum group_result result)
{
    ASSERT(result != GROUP_PENDING);
    if (*wait) {
        ASSERT((*wait)->result == GROUP_PENDING);
        (*wait)->member->group->coordinator->has_completions = true;
        (*wait)->result = result;
        (*wait)->member = nullptr;
        *wait = nullptr;
    }
}

bool coordinator_has_completions(struct coordinator *coordinator)
{
    bool has_completions = coordinator->has_completions;
    coordinator->has_completions = false;
    return has_completions;
}

void group_member_touch(struct group_member *member, uint64_t now_ns)
{
    member->deadline_ns = now_ns + member->session_ms * NS_PER_MS;
    group_schedule(member->group, member->deadline_ns);
}

/* -- Protocols -- */

bool protocol_next(struct bytes *rest, struct wire_group_protocol *ret_protocol)
{
    struct bytes left = *rest;
    if (left.count < sizeof(uint16_t)) {
        return false;
    }
    size_t name_bytes = get_le16(left.data);
    size_t head = sizeof(uint16_t) + name_bytes + sizeof(uint32_t);
    if (left.count < head) {
        return false;
    }
    size_t metadata_bytes = get_le32(left.data + head - sizeof(uint32_t));
    if (left.count - head < metadata_bytes) {
        return false;
    }
    ret_protocol->name = (struct bytes){left.data + sizeof(uint16_t), name_bytes};
    ret_protocol->metadata = (struct bytes){left.data + head, metadata_bytes};
    *rest = (struct bytes){left.data + head + metadata_bytes, left.count - head - metadata_bytes};
    return true;
}

bool protocol_find(struct bytes protocols, struct bytes name, struct bytes *ret_data)
{
    struct wire_group_protocol protocol;
    while (protocol_next(&protocols, &protocol)) {
        if (bytes_equal(protocol.name, name)) {
            *ret_data = protocol.metadata;
            return true;
        }
    }
    return false;
}

struct wire_group_protocol protocol_first(struct bytes protocols)
{
    struct wire_group_protocol first = {0};

    (void)protocol_next(&protocols, &first);
    return first;
}

bool protocol_is_supported(const struct group *group,
                           struct bytes name,
                           const struct group_member *except)
{
    LIST_FOREACH (node, &group->members) {
        const struct group_member *member = container_of(node, struct group_member, node);
        struct bytes metadata;
        if (member != except && !protocol_find(member->protocols, name, &metadata)) {
            return false;
        }
    }
    return true;
}

static size_t protocols_bytes(const struct group_join_request *request)
{
    size_t bytes = 0;
    ASSERT(request->protocol_count <= GROUP_PROTOCOLS_MAX);
    for (uint32_t index = 0; index < request->protocol_count; index++) {
        bytes += sizeof(uint16_t) + request->protocols[index].name.count + sizeof(uint32_t) +
                 request->protocols[index].metadata.count;
    }
    return bytes;
}

/* Copy @data to *@cursor, advance the pointer, and return the copy. */
static struct bytes put_bytes(uint8_t **cursor, struct bytes data)
{
    struct bytes copy = {*cursor, data.count};
    if (data.count > 0) {
        memcpy(*cursor, data.data, data.count);
    }
    *cursor += data.count;
    return copy;
}

size_t protocols_put(const struct group_join_request *request, uint8_t *data)
{
    uint8_t *cursor = data;

    for (uint32_t index = 0; data && index < request->protocol_count; index++) {
        const struct wire_group_protocol *protocol = &request->protocols[index];
        put_le16(cursor, (uint16_t)protocol->name.count);
        cursor += sizeof(uint16_t);
        (void)put_bytes(&cursor, protocol->name);
        put_le32(cursor, (uint32_t)protocol->metadata.count);
        cursor += sizeof(uint32_t);
        (void)put_bytes(&cursor, protocol->metadata);
    }
    return protocols_bytes(request);
}

bool group_member_has_same_protocols(const struct group_member *member,
                                     const struct group_join_request *request)
{
    struct bytes rest = member->protocols;
    struct wire_group_protocol protocol = {0};
    for (uint32_t index = 0; index < request->protocol_count; index++) {
        if (!protocol_next(&rest, &protocol) ||
            !bytes_equal(protocol.name, request->protocols[index].name) ||
            !bytes_equal(protocol.metadata, request->protocols[index].metadata)) {
            return false;
        }
    }
    return rest.count == 0;
}

/* -- Subscriptions -- */

bool group_has_consumers(const struct group *group)
{
    return bytes_equal((struct bytes){group->type, group->type_bytes}, bytes_of_text("consumer"));
}

/* Start iterating over the topics that @member subscribes to. Each assignor (protocol) in its
 * JoinGroup request lists the same topics, so only the first list is read. */
static void subscription_open(const struct group_member *member, struct subscription_walk *ret_walk)
{
    subscription_begin(ret_walk, group_has_consumers(member->group)
                                     ? protocol_first(member->protocols).metadata
                                     : (struct bytes){0});
}

uint64_t group_member_topics_hash(const struct group_member *member)
{
    struct subscription_walk walk;
    struct bytes topic;
    uint64_t sum = 0;

    subscription_open(member, &walk);
    while (subscription_topic(&walk, &topic)) {
        sum += checksum_hash64(0, topic);
    }
    return sum;
}

static int compare_topics(const void *left, const void *right)
{
    return kv_compare(((const struct group_topic *)left)->name,
                      ((const struct group_topic *)right)->name);
}

/* Return one of the @count sorted @topics that has @name, always the same one, or NULL. */
static const struct group_topic *topic_find(const struct group_topic *topics,
                                            uint32_t count,
                                            struct bytes name)
{
    const struct group_topic key = {.name = name};
    return bsearch(&key, topics, count, sizeof *topics, compare_topics);
}

/* Returns false if the subscription of @member cannot be read. */
static bool mark_subscribed(const struct group_member *member,
                            const struct group_topic *topics,
                            uint32_t count)
{
    struct subscription_walk walk;
    struct bytes name;

    subscription_open(member, &walk);
    while (subscription_topic(&walk, &name)) {
        const struct group_topic *found = topic_find(topics, count, name);
        if (found) {
            *found->is_subscribed = true;
        }
    }
    return !walk.is_malformed;
}

void group_find_subscribed(const struct group *group, struct group_topic *topics, uint32_t count)
{
    bool is_known = true;

    qsort(topics, count, sizeof *topics, compare_topics);
    LIST_FOREACH (node, &group->members) {
        is_known &= mark_subscribed(container_of(node, struct group_member, node), topics, count);
    }
    /* A topic may be listed more than once. Give all its entries the same `is_subscribed` value. */
    for (uint32_t index = 0; index < count; index++) {
        const struct group_topic *found = topic_find(topics, count, topics[index].name);
        *topics[index].is_subscribed = !is_known || (found && *found->is_subscribed);
    }
}

struct subscriber group_find_subscriber(const struct group *group, struct bytes topic)
{
    bool is_subscribed = false;
    const struct group_topic wanted = {topic, &is_subscribed};

    if (!group_has_consumers(group)) {
        return (struct subscriber){0};
    }
    LIST_FOREACH (node, &group->members) {
        const struct group_member *member = container_of(node, struct group_member, node);
        if (!mark_subscribed(member, &wanted, 1) || is_subscribed) {
            return (struct subscriber){true, member->session_ms, member->rebalance_ms};
        }
    }
    return (struct subscriber){0};
}

/* -- Memory -- */

static_assert(sizeof(struct group) + KV_MAP_ENTRY_BYTES <= GROUP_LOADED_BYTES &&
                  sizeof(struct group_member) <= MEMBER_LOADED_BYTES,
              "the charges cover the structs");

/* Return the memory of @group and of its record, if @count members have @bytes of data. */
static size_t group_memory_bytes(const struct group *group, size_t count, size_t bytes)
{
    return GROUP_LOADED_BYTES + (count * MEMBER_LOADED_BYTES) + (2 * (group->name_bytes + bytes));
}

/* A reservation is somewhat larger than needed, so that members can rejoin on a full node even if
 * their metadata or their assignments grow a little. */
static size_t add_margin(size_t bytes)
{
    return bytes + (bytes / 4);
}

void group_charge(struct group *group, uint64_t owner, size_t bytes)
{
    struct io *io = group->coordinator->io;
    size_t charged_bytes = bytes - MIN(group->stored_bytes, bytes);

    budget_charge(io, owner, MEMORY_GROUPS, (int64_t)charged_bytes);
    budget_charge(io, group->owner, MEMORY_GROUPS, -(int64_t)group->charged_bytes);
    group->owner = owner;
    group->reserved_bytes = bytes;
    group->charged_bytes = charged_bytes;
}

bool group_admits_members(struct io *io, uint64_t account, bool owns_group, size_t bytes)
{
    return budget_admits(io, account, MEMORY_GROUPS, bytes) ||
           (owns_group && budget_admits_margin(io, account, MEMORY_GROUPS, bytes));
}

enum group_result group_reserve(struct group *group,
                                const struct group_caller *caller,
                                size_t added,
                                size_t freed,
                                bool is_new)
{
    ASSERT(group->bytes >= freed);
    size_t bytes = group->bytes - freed + added;
    size_t record_bytes = bytes + group_record_overhead_bytes(group->member_count + 1);
    size_t needed =
        group_memory_bytes(group, group->member_count + group->reserved_count + is_new, bytes);

    if (bytes > GROUP_BYTES_MAX || record_bytes > group->coordinator->record_bytes_max) {
        return GROUP_FULL;
    }
    if (needed <= group->reserved_bytes) {
        return GROUP_OK;
    }
    size_t held = caller->account == group->owner ? group->reserved_bytes : 0;
    if (!group_admits_members(group->coordinator->io, caller->account, caller->owns_group,
                              add_margin(needed) - held)) {
        return GROUP_NO_SPACE;
    }
    group_charge(group, caller->account, add_margin(needed));
    return GROUP_OK;
}

void group_note_stored(struct group *group)
{
    size_t needed =
        group_memory_bytes(group, group->member_count + group->reserved_count, group->bytes);
    size_t reserved = MAX(group->reserved_bytes, needed);

    if (group->reserved_bytes == 0) { /* The group has just been loaded. */
        reserved = group->member_count > 0 ? add_margin(needed) : 0;
    } else if (group->state == GROUP_STATE_STABLE) { /* Members that have left may come back. */
        reserved = MIN(reserved, 2 * needed);
    }
    group->stored_bytes =
        group->member_count > 0 ? group_memory_bytes(group, group->member_count, group->bytes) : 0;
    group_charge(group, group->owner, reserved);
}

/* -- Members -- */

static void count_bytes(struct group_member *member, size_t added, size_t removed)
{
    struct group *group = member->group;
    ASSERT(group->bytes + added >= removed);
    group->bytes = group->bytes + added - removed;
}

size_t group_member_join_bytes(const struct group_member *member)
{
    return member->id.count + member->instance.count + member->client.count + member->host.count +
           member->protocols.count;
}

size_t group_join_request_bytes(const struct group_join_request *request)
{
    return request->caller.member.count + request->caller.instance.count + request->client.count +
           request->host.count + protocols_bytes(request);
}

bool group_member_update(struct group_member *member, const struct group_join_request *request)
{
    size_t bytes = group_join_request_bytes(request);
    uint8_t *data = io_alloc(member->group->coordinator->io, bytes, 1);
    ASSERT(request->session_ms > 0);
    if (!data) {
        return false;
    }
    count_bytes(member, bytes, group_member_join_bytes(member));
    uint8_t *cursor = data;
    member->id = put_bytes(&cursor, request->caller.member);
    member->instance = put_bytes(&cursor, request->caller.instance);
    member->client = put_bytes(&cursor, request->client);
    member->host = put_bytes(&cursor, request->host);
    member->protocols = (struct bytes){cursor, protocols_put(request, cursor)};
    member->session_ms = request->session_ms;
    member->rebalance_ms = request->rebalance_ms;
    io_free(member->group->coordinator->io, member->join_data);
    member->join_data = data;
    return true;
}

bool group_member_set_assignment(struct group_member *member, struct bytes assignment)
{
    struct io *io = member->group->coordinator->io;
    uint8_t *assignment_copy = nullptr;
    if (assignment.count > 0) {
        assignment_copy = io_alloc(io, assignment.count, 1);
        if (!assignment_copy) {
            return false;
        }
        memcpy(assignment_copy, assignment.data, assignment.count);
    }
    count_bytes(member, assignment.count, member->assignment.count);
    io_free(io, member->assignment_data);
    member->assignment_data = assignment_copy;
    member->assignment = (struct bytes){assignment_copy, assignment.count};
    return true;
}

struct group_member *group_member_add(struct group *group, const struct group_join_request *request)
{
    struct io *io = group->coordinator->io;
    struct group_member *member = io_alloc(io, sizeof *member, alignof(struct group_member));
    ASSERT(group->member_count < GROUP_MEMBERS_MAX);
    if (!member) {
        return nullptr;
    }
    member->group = group;
    if (!group_member_update(member, request)) {
        io_free(io, member);
        return nullptr;
    }
    list_push_back(&group->members, &member->node);
    group->member_count++;
    return member;
}

void group_member_remove(struct group_member *member, enum group_result result)
{
    struct group *group = member->group;
    struct io *io = group->coordinator->io;
    ASSERT(group->member_count > 0);
    group_wait_complete(&member->joining, result);
    group_wait_complete(&member->syncing, result);
    count_bytes(member, 0, group_member_join_bytes(member) + member->assignment.count);
    list_remove(&member->node);
    group->member_count--;
    if (group->leader == member) {
        group->leader = nullptr;
    }
    io_free(io, member->join_data);
    io_free(io, member->assignment_data);
    io_free(io, member);
}

/* -- Reserved member ids -- */

bool group_reserve_id(struct group *group, const struct group_join_request *request)
{
    const struct group_caller *caller = &request->caller;
    size_t bytes = sizeof(struct reserved_id) + caller->member.count;
    struct reserved_id *reserved =
        io_alloc(group->coordinator->io, bytes, alignof(struct reserved_id));
    if (!reserved) {
        return false;
    }
    if (group->reserved_count == GROUP_MEMBERS_MAX) {
        /* Too many member ids are reserved for clients that have not joined yet. Drop the oldest
         * instead of failing; its client, if still alive, will ask for a new id. */
        group_release_id(group,
                         container_of(list_first(&group->reserved_ids), struct reserved_id, node));
    }
    reserved->issued_ns = caller->now_ns;
    reserved->deadline_ns = caller->now_ns + request->session_ms * NS_PER_MS;
    reserved->id_bytes = caller->member.count;
    memcpy(reserved->id, caller->member.data, caller->member.count);
    list_push_back(&group->reserved_ids, &reserved->node);
    group->reserved_count++;
    group_schedule(group, reserved->deadline_ns);
    return true;
}

struct reserved_id *group_find_reserved_id(const struct group *group, struct bytes id)
{
    if (!group) {
        return nullptr;
    }
    LIST_FOREACH (node, &group->reserved_ids) {
        struct reserved_id *reserved = container_of(node, struct reserved_id, node);
        if (bytes_equal((struct bytes){reserved->id, reserved->id_bytes}, id)) {
            return reserved;
        }
    }
    return nullptr;
}

void group_release_id(struct group *group, struct reserved_id *reserved)
{
    ASSERT(group->reserved_count > 0);
    list_remove(&reserved->node);
    group->reserved_count--;
    io_free(group->coordinator->io, reserved);
}
