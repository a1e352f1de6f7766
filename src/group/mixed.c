/* SPDX-License-Identifier: Apache-2.0 */
#include "group/mixed.h"

#include "base/assert.h"
#include "base/mutant.h"

/* -- Requests of classic members -- */

static bool is_offered_by_all(const struct membership *group,
                              const struct membership_member *except,
                              struct bytes name)
{
    LIST_FOREACH (node, &group->members) {
        const struct membership_member *member = container_of(node, struct membership_member, node);
        struct bytes metadata;
        if (member != except && member_is_classic(&member->record) &&
            !protocol_find(member->record.protocols, name, &metadata)) {
            return false;
        }
    }
    return true;
}

bool mixed_find_common_protocol(const struct membership *group,
                                const struct membership_member *except,
                                struct bytes protocols,
                                struct bytes *ret_name)
{
    struct wire_group_protocol protocol;

    while (protocol_next(&protocols, &protocol)) {
        if (is_offered_by_all(group, except, protocol.name)) {
            *ret_name = protocol.name;
            return true;
        }
    }
    return false;
}

/* Check a join. @member has its instance id or, without one, its member id. @by_id has its member
 * id. Either may be NULL. */
static enum group_result identify_joiner(const struct member_request *request,
                                         const struct membership_member *member,
                                         const struct membership_member *by_id)
{
    if (member != by_id) { /* Only a restarted static member takes the place of another. */
        return request->is_new && !by_id ? GROUP_OK : member ? GROUP_FENCED : GROUP_UNKNOWN_MEMBER;
    }
    /* The ids given to new dynamic members are not stored, so any id is accepted from a client that
     * owns nothing. A member that was removed must first learn that it has lost its partitions. */
    bool may_enter =
        request->is_new || (request->given.instance.count == 0 && request->owned.count == 0);
    return member || may_enter ? GROUP_OK : GROUP_UNKNOWN_MEMBER;
}

enum group_result mixed_identify(const struct membership *group,
                                 const struct member_request *request,
                                 struct membership_member **ret_member)
{
    const struct membership_member *by_id =
        membership_member(group, request->id, (struct bytes){0});
    struct membership_member *member =
        membership_member(group, request->id, request->given.instance);

    *ret_member = member;
    if (request->call == MEMBER_CLASSIC_JOIN) {
        return identify_joiner(request, member, by_id);
    }
    if (member && member != by_id) {
        return GROUP_FENCED;
    }
    if (!member || !member_is_classic(&member->record)) {
        return GROUP_UNKNOWN_MEMBER;
    }
    bool is_current = request->given.epoch > 0 && request->given.epoch == member->record.epoch;
    return is_current ? GROUP_OK : GROUP_STALE_GENERATION;
}

static enum group_result serve_join(struct membership *group,
                                    struct membership_member *member,
                                    const struct member_request *request,
                                    struct member_response *ret_response)
{
    bool is_replacement = member && !bytes_equal(member->id, request->id);
    enum group_result result = membership_heartbeat(group, member, request, ret_response);

    /* A rebalance lets the members' own assignor take over. As in a classic group, the restart of a
     * static member causes none. */
    if (result == GROUP_OK && membership_try_downgrade(group) && !is_replacement) {
        group->needs_target = true;
    }
    return result;
}

/* Return whether the sync or heartbeat @request must tell @member to rejoin. */
static bool must_rejoin(const struct membership *group,
                        const struct membership_member *member,
                        const struct member_request *request)
{
    bool is_behind = member->record.epoch < group->target_epoch;
    bool is_revoking = member->record.revoking.count > 0;

    if (request->call == MEMBER_CLASSIC_SYNC) { /* Only a sync shows what to give back. */
        return is_behind && !is_revoking;
    }
    return is_behind || is_revoking || membership_can_acquire(group, member);
}

enum group_result mixed_serve(struct membership *group,
                              struct membership_member *member,
                              const struct member_request *request,
                              struct member_response *ret_response)
{
    ASSERT(!group->is_downgrading);
    if (request->call == MEMBER_CLASSIC_JOIN) {
        return serve_join(group, member, request, ret_response);
    }
    enum group_result result = membership_subscribe(group, &member, request);
    if (result != GROUP_OK) {
        return result;
    }
    target_update(group, request->now_ns, request->bounds.assignment_ms);
    result = must_rejoin(group, member, request) ? GROUP_REBALANCING : GROUP_OK;
    if (result == GROUP_REBALANCING && !member->is_awaited) {
        member->is_awaited = true;
        member_start_rebalance(member, request->now_ns);
    } else if (result == GROUP_OK && request->call == MEMBER_CLASSIC_SYNC) {
        member->is_awaited = false;
    }
    membership_touch(group, member, request->session_ms, request->now_ns);
    return result;
}

/* -- Changing the protocol -- */

/* Copy to @space the partitions of @set that are not in @excluded, as assigned at @epoch. */
static struct bytes copy_held(struct bytes set,
                              struct bytes excluded,
                              int32_t epoch,
                              struct member_partition *space)
{
    size_t count = 0;

    for (uint32_t index = 0; index < member_set_count(set); index++) {
        if (!member_set_find(excluded, member_set_at(set, index))) {
            space[count] = *member_set_at(set, index);
            put_le32(space[count++].epoch, (uint32_t)epoch);
        }
    }
    return member_set_of(space, count);
}

bool mixed_adopt(struct membership *group,
                 struct bytes id,
                 struct member_record record,
                 struct bytes owned,
                 uint64_t now_ns)
{
    struct region scratch = {.io = group->all->io, .bytes_max = SIZE_MAX};
    struct member_partition *space = region_alloc(&scratch, record.assigned.count + owned.count, 1);
    if (!space) {
        return false;
    }
    record.epoch = record.previous_epoch = group->epoch;
    record.target = record.assigned;
    record.assigned = copy_held(record.target, (struct bytes){0}, group->epoch, space);
    if (!MUTANT(upgrade_forgets_owned)) { /* MBR-5 */
        record.revoking =
            copy_held(owned, record.target, group->epoch, space + member_set_count(record.target));
    }
    struct membership_member *member = membership_add(group, id, &record);
    region_clear(&scratch);
    if (member) {
        member_start_rebalance(member, now_ns);
        membership_touch(group, member, 0, now_ns);
    }
    return member != nullptr;
}

/* Return whether the adopted members have been assigned as many partitions as their topics have. */
static bool is_fully_assigned(const struct membership *group)
{
    struct region scratch = {.io = group->all->io, .bytes_max = SIZE_MAX};
    const struct bytes topics = target_topics(group, &scratch);
    bool is_settled = !scratch.has_failed;
    int64_t unassigned = 0;

    for (uint32_t index = 0; index < member_set_count(topics); index++) {
        unassigned += get_be32(member_set_at(topics, index)->number) + 1;
    }
    LIST_FOREACH (node, &group->members) {
        const struct membership_member *member = container_of(node, struct membership_member, node);
        unassigned -= member_set_count(member->record.assigned);
        is_settled &= member->record.revoking.count == 0;
    }
    region_clear(&scratch);
    return is_settled && unassigned == 0;
}

enum group_result mixed_finish_upgrade(struct membership *group,
                                       enum group_state state,
                                       uint64_t account)
{
    size_t bytes = 0;
    enum group_result result = target_measure(group, nullptr, (struct bytes){0}, &bytes);

    if (result != GROUP_OK) {
        return result;
    }
    if (bytes > group->all->batch_bytes_max) {
        return GROUP_FULL;
    }
    group->target_epoch = group->epoch;
    group->needs_target = group->is_target_partial = false;
    if (state != GROUP_STATE_STABLE || !is_fully_assigned(group)) {
        membership_raise_epoch(group);
    }
    return membership_reserve(group, account, false, bytes) ? GROUP_OK : GROUP_NO_SPACE;
}

struct group_view mixed_classic_view(const struct membership *group)
{
    /* Without a rebalance, the newest member is the one whose join has caused the downgrade. Its
     * response makes it the group leader, which watches the topics for new partitions. */
    struct list_node *newest = list_last(&group->members);
    ASSERT(group->is_downgrading && newest);
    const struct membership_member *leader = container_of(newest, struct membership_member, node);
    struct group_view view = membership_view(group);
    bool is_stable = view.state == GROUP_STATE_STABLE;

    (void)mixed_find_common_protocol(group, nullptr, leader->record.protocols, &view.protocol);
    LIST_FOREACH (node, &group->members) { /* Each member has been told its first protocol. */
        const struct membership_member *member = container_of(node, struct membership_member, node);
        is_stable &= bytes_equal(protocol_first(member->record.protocols).name, view.protocol);
    }
    view.kind = GROUP_KIND_CLASSIC;
    view.generation = group->target_epoch; /* MBR-6 */
    view.state = is_stable ? GROUP_STATE_STABLE : GROUP_STATE_PREPARING_REBALANCE;
    view.leader = leader->id;
    return view;
}
