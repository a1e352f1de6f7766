/* SPDX-License-Identifier: Apache-2.0 */
/*
 * group/rebalance - from one generation of a group to the next.
 *
 *      round_begin     members are told to join, with their next heartbeat
 *      round_look      all have, or the time is over: a chief, a protocol, a new generation
 *      group_save      its record goes into the log; then those who wait hear of it
 *
 * A member that does not join in time is one no more. One with an instance stays until its session
 * is over: it may only be restarting, and somebody has to keep its place.
 */
#include <string.h>

#include "base/mutant.h"
#include "group/internal.h"

void group_due(struct group *group, uint64_t due_ns)
{
    struct coordinator *coordinator = group->coordinator;
    ASSERT(due_ns > 0);
    group->deadline_ns = due_ns < group->deadline_ns ? due_ns : group->deadline_ns;
    coordinator->due_ns = due_ns < coordinator->due_ns ? due_ns : coordinator->due_ns;
}

void group_save(struct group *group)
{
    ASSERT(!group->is_saving);
    group->is_saving = true;
    list_push_back(&group->coordinator->unsaved, &group->unsaved);
}

uint64_t group_patience_ns(const struct group *group)
{
    uint32_t most_ms = 0;
    ASSERT(group->member_count <= GROUP_MEMBERS_MAX);
    LIST_FOREACH (node, &group->members) {
        const struct group_member *member = container_of(node, struct group_member, node);
        most_ms = member->rebalance_ms > most_ms ? member->rebalance_ms : most_ms;
    }
    return most_ms * NS_PER_MS;
}

void round_begin(struct group *group, uint64_t now_ns)
{
    ASSERT(!group->is_saving);
    ASSERT(group->state != GROUP_STATE_JOINING);
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        wait_end(&member->syncing, WIRE_VERDICT_REJOIN);
        member->has_joined = false;
        member->has_synced = false;
    }
    group->wait_ns = group->state == GROUP_STATE_EMPTY ? now_ns + GROUP_DELAY_NS : now_ns;
    group->round_ns = now_ns + group_patience_ns(group);
    group->state = GROUP_STATE_JOINING;
    group_due(group, group->wait_ns);
}

/* Let those go who have not joined, but for who has an instance. Return whether anybody has. */
static bool late_remove(struct group *group)
{
    bool has_any = false;
    ASSERT(group->state == GROUP_STATE_JOINING);
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        if (!member->has_joined && member->instance.count == 0) {
            member_remove(member, WIRE_VERDICT_NO_MEMBER);
            continue;
        }
        has_any = has_any || member->has_joined;
    }
    return has_any;
}

/* Return whether all members of @group know the protocol @name. */
static bool is_known_to_all(const struct group *group, struct bytes name)
{
    ASSERT(group->member_count > 0);
    LIST_FOREACH (node, &group->members) {
        const struct group_member *member = container_of(node, struct group_member, node);
        struct bytes metadata;
        if (!protocol_find(member, name, &metadata)) {
            return false;
        }
    }
    return true;
}

/* Return which of the @count @names is @name; @count: none is. */
static uint32_t name_find(const struct bytes *names, uint32_t count, struct bytes name)
{
    uint32_t index = 0;
    ASSERT(count <= WIRE_PROTOCOLS_MAX);
    while (index < count && !bytes_equal(names[index], name)) {
        index++;
    }
    return index;
}

/* Return which of the @count protocols @names, which all know, @member likes best. */
static uint32_t liked_best(const struct group_member *member,
                           const struct bytes *names,
                           uint32_t count)
{
    struct bytes rest = member->protocols;
    struct protocol protocol;
    ASSERT(count > 0);
    while (protocol_next(&rest, &protocol)) {
        uint32_t index = name_find(names, count, protocol.name);
        if (index < count) {
            return index;
        }
    }
    return 0;
}

/* Choose the protocol of the next generation: of those that all know, the one that most like best.
 */
static void protocol_choose(struct group *group)
{
    struct list_node *node = list_first(&group->members);
    ASSERT(node);
    const struct group_member *first = container_of(node, struct group_member, node);
    struct bytes names[WIRE_PROTOCOLS_MAX];
    uint32_t name_count = 0;
    struct bytes rest = first->protocols;
    struct protocol protocol;
    while (name_count < WIRE_PROTOCOLS_MAX && protocol_next(&rest, &protocol)) {
        if (is_known_to_all(group, protocol.name)) {
            names[name_count++] = protocol.name;
        }
    }
    ASSERT(name_count > 0); /* Who knows none of the others' is refused. */
    uint32_t votes[WIRE_PROTOCOLS_MAX] = {0};
    uint32_t most = 0;
    LIST_FOREACH (other, &group->members) {
        votes[liked_best(container_of(other, struct group_member, node), names, name_count)]++;
    }
    for (uint32_t index = 1; index < name_count; index++) {
        most = votes[index] > votes[most] ? index : most;
    }
    struct bytes best = names[most];
    ASSERT(best.count <= sizeof group->protocol);
    memcpy(group->protocol, best.data, best.count);
    group->protocol_bytes = best.count;
}

/* Begin the next generation of @group with those who have joined. */
static void generation_begin(struct group *group)
{
    ASSERT(group->state == GROUP_STATE_JOINING);
    group->generation++; /* GRP-3 */
    group->protocol_bytes = 0;
    group->state = GROUP_STATE_EMPTY;
    if (group->member_count > 0) {
        group->state = GROUP_STATE_SHARING;
        protocol_choose(group);
    }
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        bool is_chief = !group->chief || !group->chief->has_joined;
        group->chief = is_chief && member->has_joined ? member : group->chief;
        bool is_given = MUTANT(shares_kept) || member_give(member, (struct bytes){0});
        ASSERT(is_given); /* It needs no memory. */
    }
    group_save(group); /* GRP-5 */
}

void round_look(struct group *group, uint64_t now_ns)
{
    uint32_t joined = 0;
    if (group->state != GROUP_STATE_JOINING || group->is_saving) {
        return;
    }
    LIST_FOREACH (node, &group->members) {
        joined += container_of(node, struct group_member, node)->has_joined;
    }
    ASSERT(joined <= group->member_count);
    bool is_whole = joined == group->member_count;
    if (is_whole && (group->wait_ns <= now_ns || joined == 0)) {
        generation_begin(group);
        return;
    }
    if (group->round_ns > now_ns) {
        group_due(group, is_whole ? group->wait_ns : group->round_ns);
        return;
    }
    if (late_remove(group) || group->member_count == 0) {
        generation_begin(group);
        return;
    }
    group->round_ns =
        now_ns + group_patience_ns(group); /* Those who keep a place are waited for. */
    group_due(group, group->round_ns);
}

/* Return whether @member was silent or late by @now_ns. */
static bool is_over(const struct group_member *member, uint64_t now_ns)
{
    const struct group *group = member->group;
    ASSERT(!group->is_saving);
    if (member->joining || member->syncing) {
        return false;
    }
    bool is_late = group->state == GROUP_STATE_SHARING && group->round_ns <= now_ns;
    return member->deadline_ns <= now_ns || (is_late && !member->has_synced);
}

void round_expire(struct group *group, uint64_t now_ns)
{
    bool is_less = false;
    uint64_t next_ns = group->state == GROUP_STATE_SHARING ? group->round_ns : UINT64_MAX;
    ASSERT(!group->is_saving);
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        if (is_over(member, now_ns)) {
            member_remove(member, WIRE_VERDICT_NO_MEMBER);
            is_less = true;
        } else if (!member->joining && !member->syncing) {
            next_ns = member->deadline_ns < next_ns ? member->deadline_ns : next_ns;
        }
    }
    group->deadline_ns = next_ns > now_ns ? next_ns : now_ns + GROUP_LOOK_NS;
    if (is_less && group->state != GROUP_STATE_JOINING) {
        round_begin(group, now_ns);
    }
    round_look(group, now_ns);
}
