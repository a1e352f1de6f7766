/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Request handling: each call finds the member, checks its generation, and leaves state changes to
 * rebalance.c.
 */
#include "group/coordinator.h"

#include <string.h>

#include "base/mutant.h"
#include "group/internal.h"

/* The value stored in `names` for each group. */
struct group_place {
    struct group *group;
};

/* -- Groups -- */

enum pyr_err coordinator_create(struct io *io,
                                uint64_t seed,
                                struct coordinator **ret_coordinator,
                                struct pyr_error *reterr)
{
    struct coordinator *coordinator =
        io_alloc(io, sizeof *coordinator, _Alignof(struct coordinator));
    if (!coordinator) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory allocating the group coordinator");
    }
    coordinator->io = io;
    coordinator->due_ns = UINT64_MAX;
    kv_map_init(&coordinator->names, io, seed, OFFSETS_BYTES_MAX);
    list_init(&coordinator->groups);
    list_init(&coordinator->unsaved);
    *ret_coordinator = coordinator;
    return PYR_OK;
}

static struct group *group_find(const struct coordinator *coordinator, struct bytes name)
{
    struct kv_view view;
    struct group_place place = {0};
    if (kv_map_get(&coordinator->names, name, &view)) {
        memcpy(&place, view.value.data, sizeof place);
    }
    return place.group;
}

struct group *group_create(struct coordinator *coordinator, struct bytes name, uint64_t now_ns)
{
    struct group *group =
        io_alloc(coordinator->io, sizeof *group + name.count, _Alignof(struct group));
    ASSERT(!group_find(coordinator, name));
    if (!group) {
        return NULL;
    }
    const struct group_place place = {group};
    struct bytes value = {(const uint8_t *)&place, sizeof place};
    if (kv_map_put(&coordinator->names, name, value, 0, NULL) != PYR_OK) {
        io_free(coordinator->io, group);
        return NULL;
    }
    group->coordinator = coordinator;
    group->deadline_ns = UINT64_MAX;
    group->name_bytes = name.count;
    memcpy(group->name, name.data, name.count);
    list_init(&group->members);
    list_push_back(&coordinator->groups, &group->node);
    coordinator->bytes += sizeof *group + name.count;
    group_due(group, now_ns);
    return group;
}

void group_destroy(struct group *group)
{
    struct coordinator *coordinator = group->coordinator;
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        member->joining = NULL; /* Pending requests belong to the caller. */
        member->syncing = NULL;
        member_remove(member, WIRE_VERDICT_NO_MEMBER);
    }
    ASSERT(group->bytes == 0);
    if (list_is_linked(&group->unsaved)) {
        list_remove(&group->unsaved);
    }
    list_remove(&group->node);
    (void)kv_map_delete(&coordinator->names, group_name(group));
    coordinator->bytes -= sizeof *group + group->name_bytes;
    io_free(coordinator->io, group);
}

void coordinator_clear(struct coordinator *coordinator)
{
    LIST_FOREACH (node, &coordinator->groups) {
        group_destroy(container_of(node, struct group, node));
    }
    ASSERT(coordinator->bytes == 0);
    ASSERT(list_is_empty(&coordinator->unsaved));
    coordinator->due_ns = UINT64_MAX;
}

void coordinator_destroy(struct coordinator *coordinator)
{
    if (coordinator) {
        coordinator_clear(coordinator);
        ASSERT(coordinator->names.count == 0);
        io_free(coordinator->io, coordinator);
    }
}

/* -- Finding members -- */

static struct group_member *member_find(const struct group *group, struct bytes id)
{
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        if (bytes_equal(member->id, id)) {
            return member;
        }
    }
    return NULL;
}

/* Return the static member with the id @instance, or NULL. */
static struct group_member *instance_find(const struct group *group, struct bytes instance)
{
    if (instance.count == 0) {
        return NULL;
    }
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        if (bytes_equal(member->instance, instance)) {
            return member;
        }
    }
    return NULL;
}

/* Find the sender of a request in @group, which may be NULL. Returns DONE if it is a member of the
 * current generation. */
static enum wire_verdict caller_find(const struct group *group,
                                     const struct group_caller *who,
                                     struct group_member **ret_member)
{
    struct group_member *member = group ? member_find(group, who->member) : NULL;
    const struct group_member *holder = group ? instance_find(group, who->instance) : NULL;
    if (holder && holder != member) {
        return WIRE_VERDICT_FENCED;
    }
    if (!member) {
        return WIRE_VERDICT_NO_MEMBER;
    }
    ASSERT(group->generation >= 0);
    bool is_newest = who->generation > 0 && who->generation == group->generation;
    if (!is_newest && !MUTANT(old_generation_heard)) { /* GRP-4 */
        return WIRE_VERDICT_OLD;
    }
    *ret_member = member;
    return WIRE_VERDICT_DONE;
}

/* -- Joining -- */

/* Validate the fields of a join request. Returns DONE if they are valid. */
static enum wire_verdict joining_check(const struct group_joining *joining)
{
    ASSERT(joining->protocols || joining->protocol_count == 0);
    if (joining->session_ms < GROUP_SESSION_MS_MIN || joining->session_ms > GROUP_SESSION_MS_MAX ||
        joining->rebalance_ms > GROUP_REBALANCE_MS_MAX) {
        return WIRE_VERDICT_SESSION;
    }
    if (joining->type.count == 0 || joining->protocol_count == 0 ||
        joining->protocol_count > WIRE_PROTOCOLS_MAX) {
        return WIRE_VERDICT_PROTOCOL;
    }
    return joining->who.member.count == 0 ? WIRE_VERDICT_NO_MEMBER : WIRE_VERDICT_DONE;
}

/* Return DONE if @group can accept @joining, or else the reason why not. @member is the existing
 * member, or NULL for a new one. */
static enum wire_verdict group_admits(const struct group *group,
                                      const struct group_joining *joining,
                                      const struct group_member *member)
{
    struct bytes type = {group->type, group->type_bytes};
    bool is_alone = group->member_count == (member != NULL);
    if (!is_alone &&
        !(bytes_equal(type, joining->type) && protocol_is_common(group, joining, member))) {
        return WIRE_VERDICT_PROTOCOL;
    }
    size_t freed = member ? said_bytes(member) : 0;
    ASSERT(freed <= group->bytes);
    bool is_full = (!member && group->member_count == GROUP_MEMBERS_MAX) ||
                   !group_has_room(group, joining_bytes(joining), freed);
    return is_full ? WIRE_VERDICT_FULL : WIRE_VERDICT_DONE;
}

/* Park @wait until the group's record has been saved. */
static void join_wait(struct group_member *member, struct group_wait *wait, uint64_t now_ns)
{
    ASSERT(wait->verdict == WIRE_VERDICT_WAIT);
    /* The new request supersedes an earlier one. */
    wait_end(&member->joining, WIRE_VERDICT_REJOIN);
    member->joining = wait;
    wait->member = member;
    member_touch(member, now_ns);
}

/* Add @member to the next generation, starting a rebalance if necessary. */
static void round_join(struct group_member *member,
                       const struct group_joining *joining,
                       struct group_wait *wait)
{
    struct group *group = member->group;
    uint64_t now_ns = joining->who.now_ns;
    if (group->state != GROUP_STATE_JOINING) {
        round_begin(group, now_ns);
    }
    ASSERT(joining->type.count <= sizeof group->type);
    memcpy(group->type, joining->type.data, joining->type.count);
    group->type_bytes = joining->type.count;
    member->has_joined = true;
    join_wait(member, wait, now_ns);
    round_look(group, now_ns);
}

static void member_enter(struct group *group,
                         const struct group_joining *joining,
                         struct group_wait *wait)
{
    struct group_member *member = member_add(group, joining);
    uint64_t now_ns = joining->who.now_ns;
    if (!member) {
        wait->verdict = WIRE_VERDICT_FULL;
        return;
    }
    ASSERT(group->member_count > 0);
    if (group->state == GROUP_STATE_JOINING && group->wait_ns > now_ns) {
        uint64_t wait_ns = now_ns + GROUP_DELAY_NS; /* More members may be about to start. */
        group->wait_ns = wait_ns < group->round_ns ? wait_ns : group->round_ns;
    }
    round_join(member, joining, wait);
}

/* Handle a join from a known @member: a retry, a rejoin, or a restarted static member. */
static void member_return(struct group_member *member,
                          const struct group_joining *joining,
                          struct group_wait *wait)
{
    struct group *group = member->group;
    bool is_same = protocols_are(member, joining);
    bool is_other = !bytes_equal(member->id, joining->who.member);
    bool is_chief = group->chief == member;
    ASSERT(!group->is_saving);
    if (is_other) {
        wait_end(&member->joining, WIRE_VERDICT_FENCED);
        wait_end(&member->syncing, WIRE_VERDICT_FENCED);
    }
    if (!member_say(member, joining)) {
        wait->verdict = WIRE_VERDICT_FULL;
        return;
    }
    bool is_settled = group->state == GROUP_STATE_STABLE && (is_other || !is_chief);
    if (is_same && is_settled && is_other) {
        join_wait(member, wait, joining->who.now_ns);
        group_save(group); /* GRP-5: persist the new member id. */
        return;
    }
    if (is_same && (is_settled || (group->state == GROUP_STATE_SHARING && !is_other))) {
        member_touch(member, joining->who.now_ns);
        wait->verdict = WIRE_VERDICT_DONE; /* A retry: the member missed the earlier response. */
        return;
    }
    round_join(member, joining, wait);
}

bool coordinator_join(struct coordinator *coordinator,
                      const struct group_joining *joining,
                      struct group_wait *wait)
{
    const struct group_caller *who = &joining->who;
    struct group *group = group_find(coordinator, who->group);
    *wait = (struct group_wait){.verdict = joining_check(joining)};
    if (wait->verdict != WIRE_VERDICT_DONE) {
        return true;
    }
    if (group && group->is_saving) {
        return false;
    }
    struct group_member *member = group ? member_find(group, who->member) : NULL;
    struct group_member *holder = group ? instance_find(group, who->instance) : NULL;
    if (holder && holder != member && !joining->is_new) {
        wait->verdict = WIRE_VERDICT_FENCED;
        return true;
    }
    member = holder ? holder : member;
    if (!member && !joining->is_new) {
        wait->verdict = WIRE_VERDICT_NO_MEMBER;
        return true;
    }
    group = group ? group : group_create(coordinator, who->group, who->now_ns);
    wait->verdict = group ? group_admits(group, joining, member) : WIRE_VERDICT_FULL;
    if (wait->verdict == WIRE_VERDICT_DONE) {
        wait->verdict = WIRE_VERDICT_WAIT;
        if (member) {
            member_return(member, joining, wait);
        } else {
            member_enter(group, joining, wait);
        }
    }
    return true;
}

/* -- Assignments -- */

/* Store the leader's @count assignments. Members that are not listed get an empty one. */
static enum wire_verdict shares_take(struct group *group,
                                     const struct wire_group_share *shares,
                                     uint32_t count)
{
    size_t bytes = 0;
    ASSERT(group->state == GROUP_STATE_SHARING);
    for (uint32_t index = 0; index < count; index++) {
        bytes += shares[index].assignment.count;
    }
    if (!group_has_room(group, bytes, 0)) {
        return WIRE_VERDICT_FULL;
    }
    for (uint32_t index = 0; index < count; index++) {
        struct group_member *member = member_find(group, shares[index].member);
        if (member && !member_give(member, shares[index].assignment)) {
            return WIRE_VERDICT_FULL; /* The group leader will retry. */
        }
    }
    return WIRE_VERDICT_DONE;
}

bool coordinator_sync(struct coordinator *coordinator,
                      const struct group_caller *who,
                      const struct wire_group_share *shares,
                      uint32_t count,
                      struct group_wait *wait)
{
    struct group *group = group_find(coordinator, who->group);
    struct group_member *member = NULL;
    if (group && group->is_saving) {
        return false;
    }
    *wait = (struct group_wait){.verdict = caller_find(group, who, &member)};
    if (wait->verdict != WIRE_VERDICT_DONE) {
        return true;
    }
    ASSERT(member && group->state != GROUP_STATE_EMPTY);
    member_touch(member, who->now_ns);
    member->has_synced = true;
    if (group->state == GROUP_STATE_JOINING) {
        wait->verdict = WIRE_VERDICT_REJOIN;
    } else if (group->state == GROUP_STATE_SHARING) {
        wait->verdict =
            group->chief == member ? shares_take(group, shares, count) : WIRE_VERDICT_DONE;
        if (wait->verdict == WIRE_VERDICT_DONE) {
            wait->verdict = WIRE_VERDICT_WAIT;
            wait->member = member;
            wait_end(&member->syncing, WIRE_VERDICT_REJOIN);
            member->syncing = wait;
        }
        if (wait->verdict == WIRE_VERDICT_WAIT && group->chief == member) {
            group->state = GROUP_STATE_STABLE;
            group_save(group); /* GRP-5 */
        }
    }
    return true;
}

/* -- Other requests -- */

bool coordinator_heartbeat(struct coordinator *coordinator,
                           const struct group_caller *who,
                           struct group_wait *wait)
{
    const struct group *group = group_find(coordinator, who->group);
    struct group_member *member = NULL;
    if (group && group->is_saving) {
        return false;
    }
    *wait = (struct group_wait){.verdict = caller_find(group, who, &member)};
    if (wait->verdict == WIRE_VERDICT_DONE) {
        ASSERT(member);
        member_touch(member, who->now_ns);
        bool is_called = group->state == GROUP_STATE_JOINING && !member->has_joined;
        wait->verdict = is_called ? WIRE_VERDICT_REJOIN : WIRE_VERDICT_DONE;
    }
    return true;
}

bool coordinator_leave(struct coordinator *coordinator,
                       const struct group_caller *who,
                       struct group_wait *wait)
{
    struct group *group = group_find(coordinator, who->group);
    *wait = (struct group_wait){.verdict = WIRE_VERDICT_NO_MEMBER};
    if (!group) {
        return true;
    }
    if (group->is_saving) {
        return false;
    }
    struct group_member *holder = instance_find(group, who->instance);
    struct group_member *member = who->member.count > 0 ? member_find(group, who->member) : holder;
    if (holder && holder != member) {
        wait->verdict = WIRE_VERDICT_FENCED;
    } else if (member) {
        wait->verdict = WIRE_VERDICT_DONE;
        member_remove(member, WIRE_VERDICT_NO_MEMBER);
        if (group->state != GROUP_STATE_JOINING) {
            round_begin(group, who->now_ns);
        }
        round_look(group, who->now_ns);
    }
    return true;
}

bool coordinator_commit(struct coordinator *coordinator,
                        const struct group_caller *who,
                        struct group_wait *wait)
{
    const struct group *group = group_find(coordinator, who->group);
    struct group_member *member = NULL;
    if (group && group->is_saving) {
        return false;
    }
    *wait = (struct group_wait){.verdict = WIRE_VERDICT_DONE};
    if (who->member.count == 0) {
        bool has_members = group && group->member_count > 0;
        wait->verdict = has_members ? WIRE_VERDICT_HAS_MEMBERS : WIRE_VERDICT_DONE;
        return true;
    }
    wait->verdict = caller_find(group, who, &member); /* GRP-4 */
    if (wait->verdict == WIRE_VERDICT_DONE) {
        ASSERT(member);
        member_touch(member, who->now_ns);
        bool is_between = group->state == GROUP_STATE_SHARING;
        wait->verdict = is_between ? WIRE_VERDICT_REJOIN : WIRE_VERDICT_DONE;
    }
    return true;
}

void coordinator_forget(struct coordinator *coordinator, struct group_wait *wait, uint64_t now_ns)
{
    struct group_member *member = wait->member;
    ASSERT(wait->verdict == WIRE_VERDICT_WAIT);
    ASSERT(member->group->coordinator == coordinator);
    struct group_wait **place = member->joining == wait ? &member->joining : &member->syncing;
    ASSERT(*place == wait);
    *place = NULL;
    wait->member = NULL;
    member_touch(member, now_ns);
}

uint64_t coordinator_step(struct coordinator *coordinator, uint64_t now_ns)
{
    if (coordinator->due_ns > now_ns) {
        return coordinator->due_ns;
    }
    uint64_t next_ns = UINT64_MAX;
    LIST_FOREACH (node, &coordinator->groups) {
        struct group *group = container_of(node, struct group, node);
        if (group->is_saving) {
            continue;
        }
        if (group->state == GROUP_STATE_EMPTY) { /* It can be reloaded from its record. */
            group_destroy(group);
            continue;
        }
        if (group->deadline_ns <= now_ns) {
            round_expire(group, now_ns);
        }
        next_ns = group->deadline_ns < next_ns ? group->deadline_ns : next_ns;
    }
    if (next_ns == UINT64_MAX) {
        coordinator->due_ns = next_ns;
        return next_ns;
    }
    uint64_t least_ns = now_ns + GROUP_LOOK_NS;
    coordinator->due_ns = next_ns > least_ns ? next_ns : least_ns;
    return coordinator->due_ns;
}

/* -- Records -- */

struct group *coordinator_unsaved(struct coordinator *coordinator)
{
    struct list_node *node = list_first(&coordinator->unsaved);
    if (!node) {
        return NULL;
    }
    list_remove(node);
    struct group *group = container_of(node, struct group, unsaved);
    ASSERT(group->is_saving);
    return group;
}

struct bytes group_name(const struct group *group)
{
    ASSERT(group->name_bytes > 0);
    return (struct bytes){group->name, group->name_bytes};
}

void coordinator_saved(struct coordinator *coordinator, struct group *group, uint64_t now_ns)
{
    ASSERT(group->coordinator == coordinator);
    ASSERT(group->is_saving);
    group->is_saving = false;
    if (group->state == GROUP_STATE_EMPTY) {
        group_destroy(group);
        return;
    }
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        wait_end(&member->joining, WIRE_VERDICT_DONE);
        if (group->state == GROUP_STATE_STABLE) {
            wait_end(&member->syncing, WIRE_VERDICT_DONE);
        }
        if (member->has_joined || member->has_synced) {
            member_touch(member, now_ns);
        }
    }
    if (group->state == GROUP_STATE_SHARING) {
        group->round_ns = now_ns + group_patience_ns(group);
    }
    group_due(group, now_ns + GROUP_LOOK_NS);
}

/* -- Queries -- */

const struct group *coordinator_find(const struct coordinator *coordinator, struct bytes name)
{
    return group_find(coordinator, name);
}

struct group_view group_look(const struct group *group)
{
    ASSERT(group->generation >= 0);
    return (struct group_view){.state = group->state,
                               .generation = group->generation,
                               .type = {group->type, group->type_bytes},
                               .protocol = {group->protocol, group->protocol_bytes},
                               .chief = group->chief ? group->chief->id : (struct bytes){0},
                               .member_count = group->member_count};
}

static struct wire_group_member member_look(const struct group_member *member)
{
    const struct group *group = member->group;
    struct bytes metadata = {0};
    ASSERT(group->protocol_bytes <= sizeof group->protocol);
    (void)protocol_find(member, (struct bytes){group->protocol, group->protocol_bytes}, &metadata);
    return (struct wire_group_member){.member = member->id,
                                      .instance = member->instance,
                                      .client = member->client,
                                      .metadata = metadata,
                                      .assignment = member->assignment};
}

void group_members(const struct group *group, struct wire_group_member *ret_members)
{
    uint32_t count = 0;
    LIST_FOREACH (node, &group->members) {
        ret_members[count++] = member_look(container_of(node, struct group_member, node));
    }
    ASSERT(count == group->member_count);
}

bool group_member_find(const struct group *group,
                       struct bytes id,
                       struct wire_group_member *ret_member)
{
    const struct group_member *member = member_find(group, id);
    if (member) {
        *ret_member = member_look(member);
    }
    return member != NULL;
}

uint32_t coordinator_groups(const struct coordinator *coordinator)
{
    ASSERT(coordinator->names.count <= UINT32_MAX);
    return (uint32_t)coordinator->names.count;
}
