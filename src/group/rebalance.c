/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rebalance, which takes a group from one generation to the next.
 *
 *     1. group_rebalance_start: heartbeat responses tell the members to rejoin.
 *     2. group_rebalance_try_complete: once all have joined or the timeout expires, choose a leader
 *        and a protocol.
 *     3. group_save: commit the group's record, then respond to the pending joins.
 *
 * A dynamic member that does not rejoin in time is removed. A static member stays until its session
 * expires, because it may only be restarting.
 */
#include <string.h>

#include "base/mutant.h"
#include "group/internal.h"

void group_schedule(struct group *group, uint64_t due_ns)
{
    struct coordinator *coordinator = group->coordinator;
    group->deadline_ns = MIN(due_ns, group->deadline_ns);
    coordinator->due_ns = MIN(due_ns, coordinator->due_ns);
}

void group_save(struct group *group)
{
    ASSERT(!group->is_saving);
    ASSERT(group->state != GROUP_STATE_PREPARING_REBALANCE);
    group->is_saving = true;
    list_push_back(&group->coordinator->unsaved, &group->unsaved);
}

uint64_t group_rebalance_timeout_ns(const struct group *group)
{
    uint32_t most_ms = 0;
    LIST_FOREACH (node, &group->members) {
        const struct group_member *member = container_of(node, struct group_member, node);
        most_ms = MAX(member->rebalance_ms, most_ms);
    }
    return most_ms * NS_PER_MS;
}

void group_rebalance_start(struct group *group, uint64_t now_ns)
{
    ASSERT(!group->is_saving);
    ASSERT(group->state != GROUP_STATE_PREPARING_REBALANCE);
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        group_wait_complete(&member->syncing, GROUP_REBALANCING);
        member->has_joined = false;
        member->has_synced = false;
    }
    group->join_delay_ns = group->state == GROUP_STATE_EMPTY ? group->join_delay_ns : now_ns;
    group->rebalance_deadline_ns = now_ns + group_rebalance_timeout_ns(group);
    group->state = GROUP_STATE_PREPARING_REBALANCE;
    group_schedule(group, MIN(group->join_delay_ns, group->rebalance_deadline_ns));
}

/* Remove the dynamic members that have not rejoined. Returns whether any member has rejoined. */
static bool remove_late_members(struct group *group)
{
    bool has_any = false;
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        if (!member->has_joined && member->instance.count == 0) {
            group_member_remove(member, GROUP_UNKNOWN_MEMBER);
            continue;
        }
        has_any = has_any || member->has_joined;
    }
    return has_any;
}

/* Return the index of the protocol that @member prefers among the @count @names. */
static uint32_t preferred_protocol(const struct group_member *member,
                                   const struct bytes *names,
                                   uint32_t count)
{
    struct bytes rest = member->protocols;
    struct wire_group_protocol protocol;
    while (protocol_next(&rest, &protocol)) {
        uint32_t index = 0;
        while (index < count && !bytes_equal(names[index], protocol.name)) {
            index++;
        }
        if (index < count) {
            return index;
        }
    }
    return 0;
}

struct bytes group_elect_protocol(const struct group *group)
{
    struct list_node *node = list_first(&group->members);
    ASSERT(node);
    const struct group_member *first = container_of(node, struct group_member, node);
    struct bytes names[GROUP_PROTOCOLS_MAX];
    uint32_t name_count = 0;
    struct bytes rest = first->protocols;
    struct wire_group_protocol protocol;
    while (name_count < GROUP_PROTOCOLS_MAX && protocol_next(&rest, &protocol)) {
        if (protocol_is_supported(group, protocol.name, nullptr)) {
            names[name_count++] = protocol.name;
        }
    }
    ASSERT(name_count > 0); /* A member without a common protocol is rejected when it joins. */
    uint32_t votes[GROUP_PROTOCOLS_MAX] = {0};
    uint32_t most = 0;
    LIST_FOREACH (other, &group->members) {
        votes[preferred_protocol(container_of(other, struct group_member, node), names,
                                 name_count)]++;
    }
    for (uint32_t index = 1; index < name_count; index++) {
        most = votes[index] > votes[most] ? index : most;
    }
    return names[most];
}

static void start_generation(struct group *group)
{
    ASSERT(group->state == GROUP_STATE_PREPARING_REBALANCE);
    group->generation++; /* GRP-3 */
    group->protocol_bytes = 0;
    group->state = GROUP_STATE_EMPTY;
    if (group->member_count > 0) {
        group->state = GROUP_STATE_COMPLETING_REBALANCE;
        struct bytes protocol = group_elect_protocol(group);
        ASSERT(protocol.count <= sizeof group->protocol);
        memcpy(group->protocol, protocol.data, protocol.count);
        group->protocol_bytes = protocol.count;
    }
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        bool is_leader = !group->leader || !group->leader->has_joined;
        group->leader = is_leader && member->has_joined ? member : group->leader;
        bool is_cleared =
            MUTANT(assignments_kept) || group_member_set_assignment(member, (struct bytes){0});
        ASSERT(is_cleared); /* Clearing an assignment does not allocate. */
    }
    group_save(group); /* GRP-5 */
}

/* Return until when the join phase waits for new members, even if all known ones have joined. */
static uint64_t newcomers_deadline_ns(const struct group *group)
{
    struct list_node *newest = list_last(&group->reserved_ids);
    uint64_t until_ns =
        newest ? container_of(newest, struct reserved_id, node)->issued_ns + GROUP_PENDING_NS : 0;

    until_ns = MAX(group->join_delay_ns, until_ns);
    return MIN(until_ns, group->rebalance_deadline_ns);
}

void group_rebalance_try_complete(struct group *group, uint64_t now_ns)
{
    uint32_t joined = 0;
    if (group->state != GROUP_STATE_PREPARING_REBALANCE || group->is_saving) {
        return;
    }
    LIST_FOREACH (node, &group->members) {
        joined += container_of(node, struct group_member, node)->has_joined;
    }
    bool have_all_joined = joined == group->member_count;
    uint64_t newcomers_ns = newcomers_deadline_ns(group);
    if (have_all_joined && (newcomers_ns <= now_ns || joined == 0)) {
        start_generation(group);
        return;
    }
    if (group->rebalance_deadline_ns > now_ns) {
        group_schedule(group, have_all_joined ? newcomers_ns : group->rebalance_deadline_ns);
        return;
    }
    if (remove_late_members(group) || group->member_count == 0) {
        start_generation(group);
        return;
    }
    /* Only static members remain, and none has rejoined; keep waiting for them. */
    group->rebalance_deadline_ns = now_ns + group_rebalance_timeout_ns(group);
    group_schedule(group, group->rebalance_deadline_ns);
}

/* Return whether the session or sync timeout of @member has expired by @now_ns. */
static bool has_timed_out(const struct group_member *member, uint64_t now_ns)
{
    const struct group *group = member->group;
    if (member->joining || member->syncing) {
        return false;
    }
    bool is_late =
        group->state == GROUP_STATE_COMPLETING_REBALANCE && group->rebalance_deadline_ns <= now_ns;
    return member->deadline_ns <= now_ns || (is_late && !member->has_synced);
}

void group_expire_members(struct group *group, uint64_t now_ns)
{
    bool has_removed = false;
    uint64_t next_ns = group->state == GROUP_STATE_COMPLETING_REBALANCE
                           ? group->rebalance_deadline_ns
                           : UINT64_MAX;
    ASSERT(!group->is_saving);
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        if (has_timed_out(member, now_ns)) {
            group_member_remove(member, GROUP_UNKNOWN_MEMBER);
            has_removed = true;
        } else if (!member->joining && !member->syncing) {
            next_ns = MIN(member->deadline_ns, next_ns);
        }
    }
    LIST_FOREACH (node, &group->reserved_ids) {
        struct reserved_id *reserved = container_of(node, struct reserved_id, node);
        if (reserved->deadline_ns <= now_ns) {
            group_release_id(group, reserved);
        } else {
            next_ns = MIN(reserved->deadline_ns, next_ns);
        }
    }
    group->deadline_ns = next_ns > now_ns ? next_ns : now_ns + GROUP_POLL_NS;
    if (has_removed && group->state != GROUP_STATE_PREPARING_REBALANCE) {
        group_rebalance_start(group, now_ns);
    }
    group_rebalance_try_complete(group, now_ns);
}
