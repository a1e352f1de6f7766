/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Group members: their metadata, assignments and pending requests.
 *
 * A member's protocols are kept in their on-disk encoding, so that saving a group is a plain copy.
 */
#include <string.h>

#include "base/endian.h"
#include "group/internal.h"

/* -- Pending requests -- */

void wait_end(struct group_wait **wait, enum wire_verdict verdict)
{
    ASSERT(verdict != WIRE_VERDICT_WAIT);
    if (*wait) {
        ASSERT((*wait)->verdict == WIRE_VERDICT_WAIT);
        (*wait)->member->group->coordinator->has_decided = true;
        (*wait)->verdict = verdict;
        (*wait)->member = NULL;
        *wait = NULL;
    }
}

bool coordinator_has_decided(struct coordinator *coordinator)
{
    bool has_decided = coordinator->has_decided;
    coordinator->has_decided = false;
    return has_decided;
}

void member_touch(struct group_member *member, uint64_t now_ns)
{
    struct group *group = member->group;
    struct coordinator *coordinator = group->coordinator;
    ASSERT(member->session_ms > 0);
    member->deadline_ns = now_ns + member->session_ms * NS_PER_MS;
    group_due(group, member->deadline_ns);
    ASSERT(coordinator->due_ns <= member->deadline_ns);
}

/* -- Protocols -- */

bool protocol_next(struct bytes *rest, struct protocol *ret_protocol)
{
    ASSERT(rest->data || rest->count == 0);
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

bool protocol_find(const struct group_member *member, struct bytes name, struct bytes *ret_data)
{
    struct bytes rest = member->protocols;
    struct protocol protocol;
    while (protocol_next(&rest, &protocol)) {
        if (bytes_equal(protocol.name, name)) {
            *ret_data = protocol.metadata;
            return true;
        }
    }
    return false;
}

bool protocol_is_common(const struct group *group,
                        const struct group_joining *joining,
                        const struct group_member *except)
{
    ASSERT(joining->protocols || joining->protocol_count == 0);
    for (uint32_t index = 0; index < joining->protocol_count; index++) {
        uint32_t knowing = except != NULL;
        LIST_FOREACH (node, &group->members) {
            const struct group_member *member = container_of(node, struct group_member, node);
            struct bytes metadata;
            knowing += member != except &&
                       protocol_find(member, joining->protocols[index].name, &metadata);
        }
        if (knowing == group->member_count) {
            return true;
        }
    }
    return false;
}

static size_t protocols_bytes(const struct group_joining *joining)
{
    size_t bytes = 0;
    ASSERT(joining->protocol_count <= WIRE_PROTOCOLS_MAX);
    for (uint32_t index = 0; index < joining->protocol_count; index++) {
        bytes += sizeof(uint16_t) + joining->protocols[index].name.count + sizeof(uint32_t) +
                 joining->protocols[index].metadata.count;
    }
    return bytes;
}

/* Copy @data to *@place, advance the pointer, and return the copy. */
static struct bytes put_bytes(uint8_t **place, struct bytes data)
{
    struct bytes copy = {*place, data.count};
    if (data.count > 0) {
        memcpy(*place, data.data, data.count);
    }
    *place += data.count;
    return copy;
}

static void protocols_put(const struct group_joining *joining, uint8_t *place)
{
    for (uint32_t index = 0; index < joining->protocol_count; index++) {
        const struct wire_group_protocol *protocol = &joining->protocols[index];
        put_le16(place, (uint16_t)protocol->name.count);
        place += sizeof(uint16_t);
        (void)put_bytes(&place, protocol->name);
        put_le32(place, (uint32_t)protocol->metadata.count);
        place += sizeof(uint32_t);
        (void)put_bytes(&place, protocol->metadata);
    }
}

bool protocols_are(const struct group_member *member, const struct group_joining *joining)
{
    struct bytes rest = member->protocols;
    struct protocol protocol = {0};
    for (uint32_t index = 0; index < joining->protocol_count; index++) {
        if (!protocol_next(&rest, &protocol) ||
            !bytes_equal(protocol.name, joining->protocols[index].name) ||
            !bytes_equal(protocol.metadata, joining->protocols[index].metadata)) {
            return false;
        }
    }
    return rest.count == 0;
}

/* -- Members -- */

bool group_has_room(const struct group *group, size_t added, size_t freed)
{
    ASSERT(group->bytes >= freed);
    ASSERT(group->coordinator->bytes >= group->bytes);
    return group->bytes - freed + added <= GROUP_BYTES_MAX &&
           group->coordinator->bytes - freed + added <= OFFSETS_BYTES_MAX;
}

/* Update the memory accounting of the group and the coordinator. */
static void count_bytes(struct group_member *member, size_t added, size_t removed)
{
    struct group *group = member->group;
    ASSERT(group->bytes + added >= removed);
    group->bytes = group->bytes + added - removed;
    group->coordinator->bytes = group->coordinator->bytes + added - removed;
}

size_t said_bytes(const struct group_member *member)
{
    return member->id.count + member->instance.count + member->client.count +
           member->protocols.count;
}

size_t joining_bytes(const struct group_joining *joining)
{
    return joining->who.member.count + joining->who.instance.count + joining->client.count +
           protocols_bytes(joining);
}

bool member_say(struct group_member *member, const struct group_joining *joining)
{
    size_t bytes = joining_bytes(joining);
    uint8_t *said = io_alloc(member->group->coordinator->io, bytes, 1);
    ASSERT(joining->session_ms > 0);
    if (!said) {
        return false;
    }
    count_bytes(member, bytes, said_bytes(member));
    uint8_t *place = said;
    member->id = put_bytes(&place, joining->who.member);
    member->instance = put_bytes(&place, joining->who.instance);
    member->client = put_bytes(&place, joining->client);
    protocols_put(joining, place);
    member->protocols = (struct bytes){place, bytes - (size_t)(place - said)};
    member->session_ms = joining->session_ms;
    member->rebalance_ms = joining->rebalance_ms;
    io_free(member->group->coordinator->io, member->said);
    member->said = said;
    return true;
}

bool member_give(struct group_member *member, struct bytes assignment)
{
    struct io *io = member->group->coordinator->io;
    uint8_t *given = NULL;
    ASSERT(assignment.data || assignment.count == 0);
    if (assignment.count > 0) {
        given = io_alloc(io, assignment.count, 1);
        if (!given) {
            return false;
        }
        memcpy(given, assignment.data, assignment.count);
    }
    count_bytes(member, assignment.count, member->assignment.count);
    io_free(io, member->given);
    member->given = given;
    member->assignment = (struct bytes){given, assignment.count};
    return true;
}

struct group_member *member_add(struct group *group, const struct group_joining *joining)
{
    struct io *io = group->coordinator->io;
    struct group_member *member = io_alloc(io, sizeof *member, _Alignof(struct group_member));
    ASSERT(group->member_count < GROUP_MEMBERS_MAX);
    if (!member) {
        return NULL;
    }
    member->group = group;
    if (!member_say(member, joining)) {
        io_free(io, member);
        return NULL;
    }
    list_push_back(&group->members, &member->node);
    group->member_count++;
    group->coordinator->bytes += sizeof *member;
    return member;
}

void member_remove(struct group_member *member, enum wire_verdict verdict)
{
    struct group *group = member->group;
    struct io *io = group->coordinator->io;
    ASSERT(group->member_count > 0);
    wait_end(&member->joining, verdict);
    wait_end(&member->syncing, verdict);
    count_bytes(member, 0, said_bytes(member) + member->assignment.count);
    list_remove(&member->node);
    group->member_count--;
    group->coordinator->bytes -= sizeof *member;
    if (group->chief == member) {
        group->chief = NULL;
    }
    io_free(io, member->said);
    io_free(io, member->given);
    io_free(io, member);
}
