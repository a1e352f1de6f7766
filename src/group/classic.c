/* SPDX-License-Identifier: Apache-2.0 */
#include "group/classic.h"

#include <string.h>

#include "base/mutant.h"
#include "group/internal.h"

/* The value stored in `names` for each group. */
struct group_entry {
    struct group *group;
};

/* -- Groups -- */

enum pyr_err coordinator_create(struct io *io,
                                uint64_t seed,
                                struct coordinator **ret_coordinator,
                                struct pyr_error *reterr)
{
    struct coordinator *coordinator =
        io_alloc(io, sizeof *coordinator, alignof(struct coordinator));
    if (!coordinator) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory allocating the group coordinator");
    }
    coordinator->io = io;
    coordinator->record_bytes_max = SIZE_MAX;
    coordinator->due_ns = UINT64_MAX;
    kv_map_init(&coordinator->names, io, seed, UINT64_MAX);
    list_init(&coordinator->groups);
    list_init(&coordinator->unsaved);
    *ret_coordinator = coordinator;
    return PYR_OK;
}

void coordinator_limit_records(struct coordinator *coordinator, size_t bytes_max)
{
    coordinator->record_bytes_max = bytes_max;
}

static struct group *group_find(const struct coordinator *coordinator, struct bytes name)
{
    struct kv_view view;
    struct group_entry slot = {0};
    if (kv_map_get(&coordinator->names, name, &view)) {
        memcpy(&slot, view.value.data, sizeof slot);
    }
    return slot.group;
}

struct group *group_create(struct coordinator *coordinator,
                           struct bytes name,
                           uint64_t owner,
                           uint64_t now_ns)
{
    struct group *group =
        io_alloc(coordinator->io, sizeof *group + name.count, alignof(struct group));
    ASSERT(!group_find(coordinator, name));
    if (!group) {
        return nullptr;
    }
    const struct group_entry slot = {group};
    struct bytes value = {(const uint8_t *)&slot, sizeof slot};
    if (kv_map_put(&coordinator->names, name, value, 0, nullptr) != PYR_OK) {
        io_free(coordinator->io, group);
        return nullptr;
    }
    group->coordinator = coordinator;
    group->owner = owner;
    group->deadline_ns = UINT64_MAX;
    group->name_bytes = name.count;
    memcpy(group->name, name.data, name.count);
    list_init(&group->members);
    list_init(&group->reserved_ids);
    list_push_back(&coordinator->groups, &group->node);
    group_schedule(group, now_ns);
    return group;
}

void group_destroy(struct group *group)
{
    struct coordinator *coordinator = group->coordinator;
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        /* Detach the pending requests without completing them; the caller owns them. */
        member->joining = nullptr;
        member->syncing = nullptr;
        group_member_remove(member, GROUP_UNKNOWN_MEMBER);
    }
    LIST_FOREACH (node, &group->reserved_ids) {
        group_release_id(group, container_of(node, struct reserved_id, node));
    }
    ASSERT(group->bytes == 0);
    if (list_is_linked(&group->unsaved)) {
        list_remove(&group->unsaved);
    }
    list_remove(&group->node);
    (void)kv_map_delete(&coordinator->names, group_name(group));
    group_charge(group, group->owner, 0);
    io_free(coordinator->io, group);
}

/* Return whether @group can be freed, because its record in `__offsets` holds all of its state. */
static bool group_is_unused(const struct group *group)
{
    return !group->is_saving && group->state == GROUP_STATE_EMPTY && group->reserved_count == 0;
}

void coordinator_clear(struct coordinator *coordinator)
{
    LIST_FOREACH (node, &coordinator->groups) {
        group_destroy(container_of(node, struct group, node));
    }
    ASSERT(list_is_empty(&coordinator->unsaved));
    coordinator->due_ns = UINT64_MAX;
}

bool coordinator_unload(struct coordinator *coordinator, struct bytes name)
{
    struct group *group = group_find(coordinator, name);
    if (group && !group->is_saving && group->state == GROUP_STATE_EMPTY) {
        group_destroy(group);
        return true;
    }
    return !group;
}

void coordinator_hand_over(struct coordinator *coordinator, struct bytes name)
{
    struct group *group = group_find(coordinator, name);
    ASSERT(group && !group->is_saving);

    LIST_FOREACH (node, &group->members) {
        group_member_remove(container_of(node, struct group_member, node), GROUP_REBALANCING);
    }
    group_destroy(group);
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
    return nullptr;
}

/* Return the static member with the id @instance, or NULL. */
static struct group_member *instance_find(const struct group *group, struct bytes instance)
{
    if (instance.count == 0) {
        return nullptr;
    }
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        if (bytes_equal(member->instance, instance)) {
            return member;
        }
    }
    return nullptr;
}

/* Find the member of @group that has the member id of @caller and, if one is given, its instance
 * id. @group may be NULL. */
static enum group_result member_identify(const struct group *group,
                                         const struct group_caller *caller,
                                         struct group_member **ret_member)
{
    if (!group) {
        return GROUP_UNKNOWN_MEMBER;
    }
    struct group_member *member = caller->instance.count > 0
                                      ? instance_find(group, caller->instance)
                                      : member_find(group, caller->member);
    if (!member) {
        return GROUP_UNKNOWN_MEMBER;
    }
    if (!bytes_equal(member->id, caller->member)) {
        return GROUP_FENCED;
    }
    *ret_member = member;
    return GROUP_OK;
}

/* Find the sender of a request in @group, which may be NULL. Returns GROUP_OK if the sender is a
 * member of the current generation. */
static enum group_result caller_find(const struct group *group,
                                     const struct group_caller *caller,
                                     struct group_member **ret_member)
{
    enum group_result result = member_identify(group, caller, ret_member);
    if (result != GROUP_OK) {
        return result;
    }
    bool is_newest = caller->generation > 0 && caller->generation == group->generation;
    if (!is_newest && !MUTANT(old_generation_accepted)) { /* GRP-4 */
        return GROUP_STALE_GENERATION;
    }
    const struct group_view view = group_get_description(group);
    /* The members of a former KIP-848 group have been told different protocols. */
    bool is_choosing = group->state == GROUP_STATE_PREPARING_REBALANCE;
    bool agrees =
        (!caller->type.data || bytes_equal(caller->type, view.type)) &&
        (!caller->protocol.data || is_choosing || bytes_equal(caller->protocol, view.protocol));
    return agrees ? GROUP_OK : GROUP_NO_COMMON_PROTOCOL;
}

/* -- Joining -- */

enum group_result group_check_join(const struct group_join_request *request)
{
    if (request->session_ms < request->bounds.session_ms_min ||
        request->session_ms > request->bounds.session_ms_max ||
        request->rebalance_ms > GROUP_REBALANCE_MS_MAX) {
        return GROUP_INVALID_TIMEOUT;
    }
    bool is_valid = request->type.count > 0 && request->type.count <= GROUP_ID_BYTES_MAX &&
                    request->protocol_count > 0 && request->protocol_count <= GROUP_PROTOCOLS_MAX;
    for (uint32_t index = 0; index < request->protocol_count && is_valid; index++) {
        is_valid = request->protocols[index].name.count <= GROUP_ID_BYTES_MAX;
    }
    if (!is_valid) {
        return GROUP_NO_COMMON_PROTOCOL;
    }
    const struct group_caller *caller = &request->caller;
    ASSERT(request->client.count <= GROUP_ID_BYTES_MAX &&
           request->host.count <= GROUP_ID_BYTES_MAX);
    is_valid = caller->member.count > 0 && caller->member.count <= GROUP_ID_BYTES_MAX &&
               caller->instance.count <= GROUP_ID_BYTES_MAX;
    return is_valid ? GROUP_OK : GROUP_UNKNOWN_MEMBER;
}

/* Make space in @group for @request, or return why the group cannot accept it. @member is the
 * existing member, or NULL for a new one. */
static enum group_result admit_join(struct group *group,
                                    const struct group_join_request *request,
                                    const struct group_member *member)
{
    struct bytes type = {group->type, group->type_bytes};
    bool is_alone = group->member_count == (member != nullptr);
    bool is_common = false;
    for (uint32_t index = 0; index < request->protocol_count && !is_common; index++) {
        is_common = protocol_is_supported(group, request->protocols[index].name, member);
    }
    if (!is_alone && !(bytes_equal(type, request->type) && is_common)) {
        return GROUP_NO_COMMON_PROTOCOL;
    }
    if (!member && group->member_count >= request->bounds.members_max) {
        return GROUP_FULL;
    }
    size_t freed = member ? group_member_join_bytes(member) : 0;
    bool is_new = !member && !group_find_reserved_id(group, request->caller.member);
    return group_reserve(group, &request->caller, group_join_request_bytes(request), freed, is_new);
}

/* Hold the join request @wait until the group's state has been saved to `__offsets`. */
static void park_join(struct group_member *member, struct group_wait *wait, uint64_t now_ns)
{
    /* The new request supersedes an earlier one. */
    group_wait_complete(&member->joining, GROUP_REBALANCING);
    member->joining = wait;
    wait->member = member;
    group_member_touch(member, now_ns);
}

/* Add @member to the next generation, starting a rebalance if necessary. */
static void join_rebalance(struct group_member *member,
                           const struct group_join_request *request,
                           struct group_wait *wait)
{
    struct group *group = member->group;
    uint64_t now_ns = request->caller.now_ns;
    if (group->state != GROUP_STATE_PREPARING_REBALANCE) {
        group_rebalance_start(group, now_ns);
    }
    ASSERT(request->type.count <= sizeof group->type);
    memcpy(group->type, request->type.data, request->type.count);
    group->type_bytes = request->type.count;
    group->keeps_offsets = request->keeps_offsets;
    member->has_joined = true;
    park_join(member, wait, now_ns);
    group_rebalance_try_complete(group, now_ns);
}

static void join_new_member(struct group *group,
                            const struct group_join_request *request,
                            struct group_wait *wait)
{
    struct group_member *member = group_member_add(group, request);
    uint64_t now_ns = request->caller.now_ns;
    if (!member) {
        wait->result = GROUP_NO_SPACE;
        return;
    }
    if (group->state == GROUP_STATE_EMPTY ||
        (group->state == GROUP_STATE_PREPARING_REBALANCE && group->join_delay_ns > now_ns)) {
        /* Delay the rebalance, because more members may be about to join. */
        group->join_delay_ns = now_ns + (request->delay_ms * NS_PER_MS);
    }
    join_rebalance(member, request, wait);
}

/* Handle a join from a static @member that has restarted with a new id. Its metadata usually
 * differs, because the new process owns no partitions. As in Kafka, that alone does not cause a
 * rebalance. Unlike in Kafka, a change of the subscribed topics does. */
static void join_restarted_member(struct group_member *member,
                                  const struct group_join_request *request,
                                  struct group_wait *wait)
{
    struct group *group = member->group;
    const struct group_view view = group_get_description(group);
    uint64_t topics_hash = group_member_topics_hash(member);

    group_wait_complete(&member->joining, GROUP_FENCED);
    group_wait_complete(&member->syncing, GROUP_FENCED);
    if (!group_member_update(member, request)) {
        wait->result = GROUP_NO_SPACE;
    } else if (view.state == GROUP_STATE_STABLE && bytes_equal(view.type, request->type) &&
               view.keeps_offsets == request->keeps_offsets &&
               bytes_equal(view.protocol, group_elect_protocol(group)) &&
               topics_hash == group_member_topics_hash(member)) {
        park_join(member, wait, request->caller.now_ns);
        group_save(group); /* GRP-5: persist the member's new id. */
    } else {
        join_rebalance(member, request, wait);
    }
}

/* Handle a join from a known @member, which is a retry or asks for a rebalance. */
static void join_known_member(struct group_member *member,
                              const struct group_join_request *request,
                              struct group_wait *wait)
{
    const struct group *group = member->group;
    bool is_retry = group_member_has_same_protocols(member, request) &&
                    (group->state == GROUP_STATE_COMPLETING_REBALANCE ||
                     (group->state == GROUP_STATE_STABLE && group->leader != member));

    if (!group_member_update(member, request)) {
        wait->result = GROUP_NO_SPACE;
    } else if (is_retry) {
        group_member_touch(member, request->caller.now_ns);
        wait->result = GROUP_OK;
    } else {
        join_rebalance(member, request, wait);
    }
}

bool coordinator_join(struct coordinator *coordinator,
                      const struct group_join_request *request,
                      struct group_wait *wait)
{
    const struct group_caller *caller = &request->caller;
    struct group *group = group_find(coordinator, caller->group);
    *wait = (struct group_wait){.result = group_check_join(request)};
    if (wait->result != GROUP_OK) {
        return true;
    }
    if (group && group->is_saving) {
        return false;
    }
    struct group_member *member = nullptr;
    wait->result = member_identify(group, caller, &member);
    struct reserved_id *reserved = group_find_reserved_id(group, caller->member);
    bool is_unused_id = request->is_new ? !group || !member_find(group, caller->member)
                                        : reserved && wait->result == GROUP_UNKNOWN_MEMBER;
    if (wait->result != GROUP_OK && !is_unused_id) {
        return true;
    }
    bool is_restarted = wait->result == GROUP_FENCED;
    member = is_restarted ? instance_find(group, caller->instance) : member;
    if (!group) {
        group = group_create(coordinator, caller->group, caller->account, caller->now_ns);
    }
    wait->result = group ? admit_join(group, request, member) : GROUP_NO_SPACE;
    if (wait->result != GROUP_OK) {
        return true;
    }
    if (reserved) {
        group_release_id(group, reserved);
    }
    wait->result = GROUP_PENDING;
    if (is_restarted) {
        join_restarted_member(member, request, wait);
    } else if (member) {
        join_known_member(member, request, wait);
    } else if (request->only_reserves_id) {
        wait->result = group_reserve_id(group, request) ? GROUP_ID_RESERVED : GROUP_NO_SPACE;
    } else {
        join_new_member(group, request, wait);
    }
    return true;
}

/* -- Assignments -- */

/* Store the leader's @count assignments. Members that are not listed get an empty one. */
static enum group_result store_assignments(struct group *group,
                                           const struct group_caller *caller,
                                           const struct wire_group_assignment *shares,
                                           uint32_t count)
{
    size_t bytes = 0;
    ASSERT(group->state == GROUP_STATE_COMPLETING_REBALANCE);
    for (uint32_t index = 0; index < count; index++) {
        bytes += shares[index].assignment.count;
    }
    /* The limit on @count also bounds the time of the searches below. */
    enum group_result result =
        count > GROUP_MEMBERS_MAX ? GROUP_FULL : group_reserve(group, caller, bytes, 0, false);
    if (result != GROUP_OK) {
        return result;
    }
    for (uint32_t index = 0; index < count; index++) {
        struct group_member *member = member_find(group, shares[index].member);
        if (member && !group_member_set_assignment(member, shares[index].assignment)) {
            /* Out of memory; the group leader will resend the assignments. */
            return GROUP_NO_SPACE;
        }
    }
    return GROUP_OK;
}

bool coordinator_sync(struct coordinator *coordinator,
                      const struct group_caller *caller,
                      const struct wire_group_assignment *assignments,
                      uint32_t count,
                      struct group_wait *wait)
{
    struct group *group = group_find(coordinator, caller->group);
    struct group_member *member = nullptr;
    if (group && group->is_saving) {
        return false;
    }
    *wait = (struct group_wait){.result = caller_find(group, caller, &member)};
    if (wait->result != GROUP_OK) {
        return true;
    }
    ASSERT(member && group->state != GROUP_STATE_EMPTY);
    group_member_touch(member, caller->now_ns);
    if (group->state == GROUP_STATE_PREPARING_REBALANCE) {
        wait->result = GROUP_REBALANCING;
    } else if (group->state == GROUP_STATE_COMPLETING_REBALANCE) {
        if (group->leader == member) {
            wait->result = store_assignments(group, caller, assignments, count);
        }
        if (wait->result == GROUP_OK) {
            wait->result = GROUP_PENDING;
            wait->member = member;
            group_wait_complete(&member->syncing, GROUP_REBALANCING);
            member->syncing = wait;
        }
        if (wait->result == GROUP_PENDING && group->leader == member) {
            group->state = GROUP_STATE_STABLE;
            group_save(group); /* GRP-5 */
        }
    }
    member->has_synced |= wait->result == GROUP_OK || wait->result == GROUP_PENDING;
    return true;
}

/* -- Other requests -- */

bool coordinator_heartbeat(struct coordinator *coordinator,
                           const struct group_caller *caller,
                           struct group_wait *wait)
{
    const struct group *group = group_find(coordinator, caller->group);
    struct group_member *member = nullptr;
    if (group && group->is_saving) {
        return false;
    }
    *wait = (struct group_wait){.result = caller_find(group, caller, &member)};
    if (wait->result == GROUP_OK) {
        ASSERT(member);
        group_member_touch(member, caller->now_ns);
        bool must_rejoin = group->state == GROUP_STATE_PREPARING_REBALANCE && !member->has_joined;
        wait->result = must_rejoin ? GROUP_REBALANCING : GROUP_OK;
    }
    return true;
}

bool coordinator_leave(struct coordinator *coordinator,
                       const struct group_caller *caller,
                       struct group_wait *wait)
{
    struct group *group = group_find(coordinator, caller->group);
    *wait = (struct group_wait){.result = GROUP_UNKNOWN_MEMBER};
    if (!group) {
        return true;
    }
    if (group->is_saving) {
        return false;
    }
    struct reserved_id *reserved = group_find_reserved_id(group, caller->member);
    struct group_member *member =
        caller->member.count == 0 ? instance_find(group, caller->instance) : nullptr;
    wait->result = member || reserved ? GROUP_OK : member_identify(group, caller, &member);
    if (reserved) {
        group_release_id(group, reserved);
    } else if (member) {
        group_member_remove(member, GROUP_UNKNOWN_MEMBER);
        if (group->state != GROUP_STATE_PREPARING_REBALANCE) {
            group_rebalance_start(group, caller->now_ns);
        }
    }
    group_rebalance_try_complete(group, caller->now_ns);
    return true;
}

void coordinator_evict_all(struct coordinator *coordinator, struct bytes name, uint64_t now_ns)
{
    struct group *group = group_find(coordinator, name);

    if (!group || group->is_saving) {
        return;
    }
    LIST_FOREACH (node, &group->members) {
        group_member_remove(container_of(node, struct group_member, node), GROUP_UNKNOWN_MEMBER);
    }
    if (group->state != GROUP_STATE_PREPARING_REBALANCE) {
        group_rebalance_start(group, now_ns);
    }
    group_rebalance_try_complete(group, now_ns);
}

bool coordinator_validate_commit(struct coordinator *coordinator,
                                 const struct group_caller *caller,
                                 struct group_wait *wait)
{
    const struct group *group = group_find(coordinator, caller->group);
    struct group_member *member = nullptr;
    if (group && group->is_saving) {
        return false;
    }
    *wait = (struct group_wait){.result = GROUP_OK};
    if (caller->is_transactional) {
        bool claims_membership =
            caller->generation >= 0 || caller->member.count > 0 || caller->instance.count > 0;
        wait->result = claims_membership ? caller_find(group, caller, &member) : GROUP_OK;
        return true;
    }
    bool is_anonymous = caller->member.count == 0 && caller->generation <= 0;
    if ((!group || group->member_count == 0) && (is_anonymous || caller->generation < 0)) {
        return true;
    }
    if (is_anonymous) {
        wait->result = GROUP_NOT_EMPTY;
        return true;
    }
    wait->result = caller_find(group, caller, &member); /* GRP-4 */
    if (wait->result == GROUP_OK) {
        group_member_touch(member, caller->now_ns);
        bool is_rebalancing = group->state == GROUP_STATE_COMPLETING_REBALANCE;
        wait->result = is_rebalancing ? GROUP_REBALANCING : GROUP_OK;
    }
    return true;
}

void coordinator_cancel_wait(struct coordinator *coordinator,
                             struct group_wait *wait,
                             uint64_t now_ns)
{
    struct group_member *member = wait->member;
    ASSERT(wait->result == GROUP_PENDING);
    ASSERT(member->group->coordinator == coordinator);
    struct group_wait **slot = member->joining == wait ? &member->joining : &member->syncing;
    ASSERT(*slot == wait);
    *slot = nullptr;
    wait->member = nullptr;
    group_member_touch(member, now_ns);
}

void coordinator_expire(struct coordinator *coordinator, struct bytes name, uint64_t now_ns)
{
    struct group *group = group_find(coordinator, name);
    if (group && !group->is_saving && group->deadline_ns <= now_ns) {
        group_expire_members(group, now_ns);
    }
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
        if (group->deadline_ns <= now_ns) {
            group_expire_members(group, now_ns);
        }
        if (group_is_unused(group)) {
            group_destroy(group);
            continue;
        }
        next_ns = MIN(group->deadline_ns, next_ns);
    }
    coordinator->due_ns = MAX(next_ns, now_ns + GROUP_POLL_NS);
    return coordinator->due_ns;
}

/* -- Records -- */

struct group *coordinator_next_unsaved(struct coordinator *coordinator)
{
    struct list_node *node = list_first(&coordinator->unsaved);
    if (!node) {
        return nullptr;
    }
    list_remove(node);
    struct group *group = container_of(node, struct group, unsaved);
    ASSERT(group->is_saving);
    return group;
}

struct bytes group_name(const struct group *group)
{
    return (struct bytes){group->name, group->name_bytes};
}

void coordinator_saved(struct coordinator *coordinator, struct group *group, uint64_t now_ns)
{
    ASSERT(group->coordinator == coordinator);
    ASSERT(group->is_saving);
    group->is_saving = false;
    if (group_is_unused(group)) {
        group_destroy(group);
        return;
    }
    group_note_stored(group);
    LIST_FOREACH (node, &group->members) {
        struct group_member *member = container_of(node, struct group_member, node);
        group_wait_complete(&member->joining, GROUP_OK);
        if (group->state == GROUP_STATE_STABLE) {
            group_wait_complete(&member->syncing, GROUP_OK);
        }
        if (member->has_joined || member->has_synced) {
            group_member_touch(member, now_ns);
        }
    }
    if (group->state == GROUP_STATE_COMPLETING_REBALANCE) {
        group->rebalance_deadline_ns = now_ns + group_rebalance_timeout_ns(group);
    }
    group_schedule(group, now_ns + GROUP_POLL_NS);
}

/* -- Queries -- */

const struct group *coordinator_find(const struct coordinator *coordinator, struct bytes name)
{
    return group_find(coordinator, name);
}

struct group_view group_get_description(const struct group *group)
{
    return (struct group_view){.state = group->state,
                               .generation = group->generation,
                               .type = {group->type, group->type_bytes},
                               .protocol = {group->protocol, group->protocol_bytes},
                               .leader = group->leader ? group->leader->id : (struct bytes){0},
                               .member_count = group->member_count,
                               .owner = group->owner,
                               .is_saving = group->is_saving,
                               .keeps_offsets = group->keeps_offsets};
}

struct group_member_view group_member_describe(const struct group_member *member)
{
    const struct group *group = member->group;
    struct bytes metadata = {0};
    (void)protocol_find(member->protocols, (struct bytes){group->protocol, group->protocol_bytes},
                        &metadata);
    return (struct group_member_view){.member = member->id,
                                      .instance = member->instance,
                                      .client = member->client,
                                      .host = member->host,
                                      .metadata = metadata,
                                      .assignment = member->assignment,
                                      .protocols = member->protocols,
                                      .session_ms = member->session_ms,
                                      .rebalance_ms = member->rebalance_ms};
}

void group_members(const struct group *group, struct group_member_view *ret_members)
{
    uint32_t count = 0;
    LIST_FOREACH (node, &group->members) {
        ret_members[count++] = group_member_describe(container_of(node, struct group_member, node));
    }
    ASSERT(count == group->member_count);
}

bool group_member_find(const struct group *group,
                       struct bytes id,
                       struct group_member_view *ret_member)
{
    const struct group_member *member = member_find(group, id);
    if (member) {
        *ret_member = group_member_describe(member);
    }
    return member != nullptr;
}

uint32_t coordinator_group_count(const struct coordinator *coordinator)
{
    return (uint32_t)coordinator->names.count;
}
