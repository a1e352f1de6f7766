/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes and decodes a group's record.
 *
 * The record holds everything except pending requests and timers, so the next coordinator can
 * continue where this one stopped, including the metadata of members that are temporarily away. A
 * rebalance in its join phase is not recorded. After a failover, it starts again when the members
 * retry their joins. Only a former KIP-848 group (mixed.h) is stored in that phase.
 */
#include "group/group_record.h"

#include <string.h>

#include "base/endian.h"
#include "base/mutant.h"
#include "group/internal.h"

enum {
    VERSION = 2,       /* The record includes the members. */
    VERSION_SHORT = 3, /* The members have records of their own (member_record.h). */
    VERSION_KEPT = 4,  /* Like VERSION, for a group that does not expire. */
    /* Size of the header: version, state, generation, member count and leader index. */
    HEAD_BYTES = GROUP_RECORD_HEAD_BYTES,
    AT_STATE = 1,
    AT_GENERATION = 2,
    AT_MEMBERS = 6,
    AT_LEADER = 10,
    MEMBER_HEAD_BYTES = 8, /* Session timeout and rebalance timeout. */
    /* The member id, instance id, client id, client host, protocols and assignment. */
    STRINGS_PER_MEMBER = 6,
};

/* -- Writing -- */

size_t group_record_overhead_bytes(uint32_t member_count)
{
    return HEAD_BYTES + (2 * (sizeof(uint32_t) + GROUP_ID_BYTES_MAX)) +
           (member_count * (MEMBER_HEAD_BYTES + (STRINGS_PER_MEMBER * sizeof(uint32_t))));
}

size_t group_record_bytes(const struct group *group)
{
    size_t bytes = HEAD_BYTES + (2 * sizeof(uint32_t)) + group->type_bytes + group->protocol_bytes;
    bytes += group->member_count * (MEMBER_HEAD_BYTES + (STRINGS_PER_MEMBER * sizeof(uint32_t)));
    return bytes + group->bytes;
}

static void put_string(uint8_t **cursor, struct bytes text)
{
    put_le32(*cursor, (uint32_t)text.count);
    *cursor += sizeof(uint32_t);
    if (text.count > 0) {
        memcpy(*cursor, text.data, text.count);
    }
    *cursor += text.count;
}

/* Encode the fields that precede a classic group's members. Returns the position after them. */
static uint8_t *put_classic_head(const struct group_view *view, uint32_t leader, uint8_t *data)
{
    uint8_t *cursor = data + HEAD_BYTES;

    data[0] = view->keeps_offsets ? VERSION_KEPT : VERSION;
    data[AT_STATE] = (uint8_t)view->state;
    put_le32(data + AT_GENERATION, (uint32_t)view->generation);
    put_le32(data + AT_MEMBERS, view->member_count);
    put_le32(data + AT_LEADER, leader);
    put_string(&cursor, view->type);
    put_string(&cursor, view->protocol);
    return cursor;
}

static void put_member(uint8_t **cursor, const struct group_member_view *member)
{
    put_le32(*cursor, member->session_ms);
    put_le32(*cursor + sizeof(uint32_t), member->rebalance_ms);
    *cursor += MEMBER_HEAD_BYTES;
    put_string(cursor, member->member);
    put_string(cursor, member->instance);
    put_string(cursor, member->client);
    put_string(cursor, member->host);
    put_string(cursor, member->protocols);
    put_string(cursor, member->assignment);
}

void group_record_put(const struct group *group, uint8_t *data)
{
    const struct group_view view = group_get_description(group);
    uint8_t *cursor = put_classic_head(&view, 0, data);
    uint32_t index = 0;

    LIST_FOREACH (node, &group->members) {
        const struct group_member *member = container_of(node, struct group_member, node);
        const struct group_member_view described = group_member_describe(member);
        if (member == group->leader) {
            put_le32(data + AT_LEADER, index);
        }
        index++;
        put_member(&cursor, &described);
    }
    ASSERT(cursor == data + group_record_bytes(group));
}

struct bytes group_record_compose(const struct group_view *view,
                                  const struct group_member_view *members,
                                  struct region *region)
{
    size_t bytes_max = group_record_overhead_bytes(view->member_count);
    uint32_t leader = 0;

    for (uint32_t index = 0; index < view->member_count; index++) {
        const struct group_member_view *member = &members[index];
        leader = bytes_equal(member->member, view->leader) ? index : leader;
        bytes_max += member->member.count + member->instance.count + member->client.count +
                     member->host.count + member->protocols.count + member->assignment.count;
    }
    uint8_t *data = region_alloc(region, bytes_max, 1);
    if (!data) {
        return (struct bytes){0};
    }
    uint8_t *cursor = put_classic_head(view, leader, data);
    for (uint32_t index = 0; index < view->member_count; index++) {
        put_member(&cursor, &members[index]);
    }
    return (struct bytes){data, (size_t)(cursor - data)};
}

struct bytes group_kind_name(enum group_kind kind)
{
    static const char *const names[] = {"classic", "consumer", "share"};

    return bytes_of_text(names[kind]);
}

size_t group_record_put_short(const struct group_record_head *head, uint8_t *data)
{
    uint8_t *cursor = data + HEAD_BYTES;

    data[0] = VERSION_SHORT;
    data[AT_STATE] = head->state;
    put_le32(data + AT_GENERATION, (uint32_t)head->generation);
    put_le32(data + AT_MEMBERS, head->members);
    put_le32(data + AT_LEADER, head->kind);
    put_string(&cursor, group_kind_name(head->kind));
    put_le32(cursor, (uint32_t)head->target_epoch);
    return (size_t)(cursor - data) + sizeof(uint32_t);
}

/* -- Reading -- */

/* Consume a length-prefixed string from @rest. Returns false if it is truncated or too long. */
static bool get_string(struct bytes *rest, size_t bytes_max, struct bytes *ret_text)
{
    if (rest->count < sizeof(uint32_t)) {
        return false;
    }
    size_t bytes = get_le32(rest->data);
    if (bytes > bytes_max || bytes > rest->count - sizeof(uint32_t)) {
        return false;
    }
    *ret_text = (struct bytes){rest->data + sizeof(uint32_t), bytes};
    *rest = (struct bytes){ret_text->data + bytes, rest->count - sizeof(uint32_t) - bytes};
    return true;
}

enum pyr_err group_record_head(struct bytes record,
                               struct group_record_head *ret_head,
                               struct pyr_error *reterr)
{
    if (record.count > 0 && record.data[0] > VERSION_KEPT) {
        return err_set(
            reterr, PYR_ERR_VERSION,
            "group record has version %d, but this build supports only up to %d; upgrade this node",
            record.data[0], VERSION_KEPT);
    }
    if (record.count < HEAD_BYTES || record.data[0] < VERSION) {
        return err_set(reterr, PYR_ERR_CORRUPT, "malformed group record of %zu bytes",
                       record.count);
    }
    struct group_record_head head = {.state = record.data[AT_STATE],
                                     .generation = (int32_t)get_le32(record.data + AT_GENERATION),
                                     .members = get_le32(record.data + AT_MEMBERS),
                                     .leader = get_le32(record.data + AT_LEADER),
                                     .keeps_offsets = record.data[0] == VERSION_KEPT};
    bool is_empty = head.state == GROUP_STATE_EMPTY;
    struct bytes rest = {record.data + HEAD_BYTES, record.count - HEAD_BYTES};
    bool is_valid = get_string(&rest, GROUP_ID_BYTES_MAX, &head.type);
    if (record.data[0] == VERSION_SHORT) {
        head.kind = head.leader == GROUP_KIND_SHARE ? GROUP_KIND_SHARE : GROUP_KIND_CONSUMER;
        is_valid &= head.leader == head.kind && rest.count == sizeof(uint32_t);
        head.target_epoch = is_valid ? (int32_t)get_le32(rest.data) : 0;
    } else {
        is_valid &= is_empty || head.leader < head.members;
    }
    if (!is_valid || head.state > GROUP_STATE_STABLE || head.generation < 0 ||
        head.members > GROUP_MEMBERS_MAX || is_empty != (head.members == 0)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "group record has an invalid header");
    }
    *ret_head = head;
    return PYR_OK;
}

size_t group_record_loaded_bytes(struct bytes name, struct bytes record)
{
    struct group_record_head head = {0};
    enum pyr_err err = group_record_head(record, &head, nullptr);
    ASSERT(err == PYR_OK);

    if (head.members == 0) { /* An empty group is not loaded. */
        return 0;
    }
    size_t member_count = head.kind == GROUP_KIND_CLASSIC ? head.members : 0;
    return GROUP_LOADED_BYTES + name.count + record.count + (member_count * MEMBER_LOADED_BYTES);
}

/* Decode a member's protocols from @text into @request, using @rows as storage. Returns false if
 * they are malformed or do not include @chosen. */
static bool protocols_get(struct bytes text,
                          struct bytes chosen,
                          struct wire_group_protocol *rows,
                          struct group_join_request *request)
{
    bool has_chosen = false;
    struct wire_group_protocol protocol;
    request->protocols = rows;
    while (request->protocol_count < GROUP_PROTOCOLS_MAX && protocol_next(&text, &protocol)) {
        has_chosen = has_chosen || bytes_equal(protocol.name, chosen);
        rows[request->protocol_count++] = protocol;
    }
    return has_chosen && text.count == 0;
}

/* Consume the next member from @rest and add it to @group. */
static enum pyr_err member_get(struct group *group, struct bytes *rest, uint64_t now_ns)
{
    struct wire_group_protocol rows[GROUP_PROTOCOLS_MAX];
    struct group_join_request request = {0};
    struct bytes protocols;
    struct bytes assignment;
    struct bytes chosen = {group->protocol, group->protocol_bytes};
    if (rest->count < MEMBER_HEAD_BYTES) {
        return PYR_ERR_CORRUPT;
    }
    request.session_ms = get_le32(rest->data);
    request.rebalance_ms = get_le32(rest->data + sizeof(uint32_t));
    *rest = bytes_after(*rest, MEMBER_HEAD_BYTES);
    bool is_read = get_string(rest, GROUP_ID_BYTES_MAX, &request.caller.member) &&
                   get_string(rest, GROUP_ID_BYTES_MAX, &request.caller.instance) &&
                   get_string(rest, GROUP_ID_BYTES_MAX, &request.client) &&
                   get_string(rest, GROUP_ID_BYTES_MAX, &request.host) &&
                   get_string(rest, GROUP_BYTES_MAX, &protocols) &&
                   get_string(rest, GROUP_BYTES_MAX, &assignment) &&
                   protocols_get(protocols, chosen, rows, &request);
    if (!is_read || request.caller.member.count == 0 || request.session_ms == 0) {
        return PYR_ERR_CORRUPT;
    }
    struct group_member *member = group_member_add(group, &request);
    if (!member || !group_member_set_assignment(member, assignment)) {
        return PYR_ERR_NO_MEMORY;
    }
    group_member_touch(member, now_ns);
    return PYR_OK;
}

/* Decode the part of the record that follows @head into @group. */
static enum pyr_err body_get(struct group *group,
                             const struct group_record_head *head,
                             struct bytes rest,
                             uint64_t now_ns)
{
    struct bytes protocol;
    ASSERT(group->member_count == 0);
    ASSERT(head->type.data);
    if (!get_string(&rest, sizeof group->protocol, &protocol)) {
        return PYR_ERR_CORRUPT;
    }
    memcpy(group->type, head->type.data, head->type.count);
    memcpy(group->protocol, protocol.data, protocol.count);
    group->keeps_offsets = head->keeps_offsets;
    group->type_bytes = head->type.count;
    group->protocol_bytes = protocol.count;
    for (uint32_t index = 0; index < head->members; index++) {
        TRY(member_get(group, &rest, now_ns));
        if (index == head->leader) {
            group->leader = container_of(list_last(&group->members), struct group_member, node);
        }
    }
    return rest.count > 0 ? PYR_ERR_CORRUPT : PYR_OK;
}

enum pyr_err coordinator_load(struct coordinator *coordinator,
                              struct bytes name,
                              struct bytes record,
                              uint64_t owner,
                              uint64_t now_ns,
                              struct pyr_error *reterr)
{
    struct group_record_head head = {0};
    ASSERT(name.count > 0);
    if (coordinator_find(coordinator, name)) {
        return PYR_OK;
    }
    TRY(group_record_head(record, &head, reterr));
    if (head.kind != GROUP_KIND_CLASSIC && head.members > 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "the group's members use another protocol");
    }
    struct group *group = group_create(coordinator, name, owner, now_ns);
    if (!group) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while loading a group");
    }
    group->generation = MUTANT(generations_forgotten) ? 0 : head.generation; /* GRP-3 */
    group->state = head.state;
    size_t at = (size_t)(head.type.data - record.data) + head.type.count;
    enum pyr_err err = head.kind == GROUP_KIND_CLASSIC
                           ? body_get(group, &head, bytes_after(record, at), now_ns)
                           : PYR_OK;
    if (err != PYR_OK) {
        group_destroy(group);
        return err_set(reterr, err, "cannot load the record of group '%.*s'", (int)name.count,
                       (const char *)name.data);
    }
    group_note_stored(group);
    group->rebalance_deadline_ns = now_ns + group_rebalance_timeout_ns(group);
    if (group->state == GROUP_STATE_PREPARING_REBALANCE) {
        group_schedule(group, group->rebalance_deadline_ns);
    }
    return PYR_OK;
}
