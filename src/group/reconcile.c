/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves a heartbeat: identifies the member, stores its subscription, and moves it toward its
 * target. See membership.h.
 */
#include "base/mutant.h"
#include "base/time_units.h"
#include "group/group_limits.h"
#include "group/membership.h"

/* Return how many elements of the unsorted @owned are in @set. */
static uint32_t count_owned(struct bytes owned, struct bytes set)
{
    uint32_t count = 0;

    for (uint32_t index = 0; index < member_set_count(owned); index++) {
        count += member_set_find(set, member_set_at(owned, index)) != nullptr;
    }
    return count;
}

/* -- Identifying the sender -- */

static bool has_valid_epoch(const struct membership *group,
                            const struct member_record *record,
                            const struct member_request *request)
{
    const struct bytes owned = request->owned;

    if (request->given.epoch == record->epoch) {
        return true;
    }
    return request->given.epoch == record->previous_epoch &&
           (group->kind == GROUP_KIND_SHARE ||
            (owned.data &&
             count_owned(owned, record->assigned) + count_owned(owned, record->revoking) ==
                 member_set_count(owned)));
}

enum group_result membership_identify(const struct membership *group,
                                      const struct member_request *request,
                                      struct membership_member **ret_member)
{
    struct membership_member *by_id = membership_member(group, request->id, (struct bytes){0});
    struct membership_member *member =
        membership_member(group, request->id, request->given.instance);

    *ret_member = member ? member : by_id;
    if (request->given.epoch == MEMBER_EPOCH_JOIN) {
        /* A classic static member does not announce that it stops. */
        bool is_free = !member || member == by_id ||
                       ((member->record.is_away || member_is_classic(&member->record)) && !by_id);
        return is_free ? GROUP_OK : GROUP_UNRELEASED_INSTANCE;
    }
    if (!member || member != by_id) {
        return member ? GROUP_FENCED : GROUP_UNKNOWN_MEMBER;
    }
    if (member_is_classic(&member->record)) {
        return GROUP_UNKNOWN_MEMBER;
    }
    bool is_valid = request->given.epoch < 0 ||
                    (!member->record.is_away && has_valid_epoch(group, &member->record, request));
    return is_valid ? GROUP_OK : GROUP_FENCED_EPOCH;
}

enum group_result membership_check_commit(const struct membership *group,
                                          const struct group_caller *caller,
                                          const struct wire_group_offset *rows,
                                          uint32_t count)
{
    const struct membership_member *member =
        membership_member(group, caller->member, (struct bytes){0});
    if (!member) {
        return GROUP_UNKNOWN_MEMBER;
    }
    const struct member_record *record = &member->record;
    bool is_valid = !record->is_away && caller->generation <= record->epoch;

    for (uint32_t index = 0; is_valid && caller->generation < record->epoch && index < count;
         index++) {
        const struct member_partition wanted =
            member_partition_of(&rows[index].topic, (uint32_t)rows[index].partition);
        const struct member_partition *held = member_set_find(record->assigned, &wanted);
        held = held ? held : member_set_find(record->revoking, &wanted);
        is_valid = held && caller->generation >= (int32_t)get_le32(held->epoch); /* MBR-4 */
    }
    return is_valid || MUTANT(member_stale_commit) ? GROUP_OK : member_stale_result(record);
}

/* -- Subscriptions -- */

struct member_record membership_merge(const struct membership_member *member,
                                      const struct member_request *request)
{
    const struct member_record *given = &request->given;
    struct member_record record = member ? member->record : (struct member_record){0};
    bool is_join = given->epoch == MEMBER_EPOCH_JOIN;

    if (is_join) {
        record.is_away = false;
        record.instance = given->instance;
        record.client = given->client;
        record.host = given->host;
        record.session_ms = given->session_ms;
        record.protocols = given->protocols;
    }
    record.rack = is_join || given->rack.data ? given->rack : record.rack;
    record.regex = is_join || given->regex.data ? given->regex : record.regex;
    record.names = is_join || given->names.data ? given->names : record.names;
    record.assignor =
        is_join || given->assignor != ASSIGNOR_ANY ? given->assignor : record.assignor;
    record.rebalance_ms = given->rebalance_ms >= 0 ? given->rebalance_ms : record.rebalance_ms;
    if (given->topics.data && !bytes_equal(given->topics, record.topics)) {
        record.topics = given->topics;
        record.metadata_end = given->metadata_end;
    }
    return record;
}

/* Reserve the space that @group needs once @member, which may be NULL, has the id of @request and
 * @record. */
static enum group_result reserve(struct membership *group,
                                 const struct membership_member *member,
                                 const struct member_request *request,
                                 const struct member_record *record)
{
    const struct bytes id = request->id;
    size_t added = membership_member_bytes(group, id, record);
    size_t freed = 0;
    size_t bytes = 0;

    if (member && bytes_equal(member->id, id)) {
        freed = membership_member_bytes(group, id, &member->record);
        if (added <= freed && bytes_equal(record->topics, member->record.topics)) {
            return GROUP_OK;
        }
    }
    enum group_result result = target_measure(group, member, record->topics, &bytes);
    if (result != GROUP_OK) {
        return result;
    }
    bytes = bytes + added - freed;
    if ((!member && group->member_count >= request->bounds.members_max) ||
        bytes > group->all->batch_bytes_max) {
        return GROUP_FULL;
    }
    bool is_reserved = membership_reserve(group, request->account, request->owns_group, bytes);
    return is_reserved ? GROUP_OK : GROUP_NO_SPACE;
}

/* Give @member, which may be NULL, @id and @record. Return it, or NULL if memory runs out. */
static struct membership_member *store_member(struct membership *group,
                                              struct membership_member *member,
                                              struct bytes id,
                                              const struct member_record *record)
{
    if (member && bytes_equal(member->id, id)) {
        return membership_update(group, member, record) ? member : nullptr;
    }
    struct membership_member *added = membership_add(group, id, record);
    if (added && member) {
        membership_remove(group, member);
    }
    return added;
}

/* Return whether a member needs a new target for @record. @old is NULL if it has just joined. */
static bool changes_subscription(const struct member_record *old,
                                 const struct member_record *record)
{
    if (!old) { /* Its regular expression may not have been matched yet. */
        return record->names.count > 0 || record->topics.count > 0;
    }
    return old->assignor != record->assignor || !bytes_equal(old->names, record->names) ||
           !bytes_equal(old->regex, record->regex);
}

/* Return whether a member with @record finds partitions that may be new to @group. @old is NULL if
 * the member has just joined. */
static bool finds_new_partitions(const struct membership *group,
                                 const struct member_record *old,
                                 const struct member_record *record)
{
    if (!old) {
        return group->epoch == GROUP_EPOCH_EMPTY && record->topics.count > 0;
    }
    return !bytes_equal(old->topics, record->topics) &&
           count_owned(record->topics, old->topics) < member_set_count(record->topics);
}

enum group_result membership_subscribe(struct membership *group,
                                       struct membership_member **member,
                                       const struct member_request *request)
{
    struct member_record record = membership_merge(*member, request);
    const struct member_record *old = *member ? &(*member)->record : nullptr;
    bool is_changed = changes_subscription(old, &record);
    bool has_new_topics = old && !bytes_equal(old->topics, record.topics);
    bool has_new_partitions = finds_new_partitions(group, old, &record);

    if (!old) { /* An earlier member with this id had a lower epoch, as its removal raised it. */
        record.epoch = group->epoch;
    }
    enum group_result result = reserve(group, *member, request, &record);
    if (result != GROUP_OK) {
        return result;
    }
    struct membership_member *stored = store_member(group, *member, request->id, &record);
    if (!stored) {
        return GROUP_PENDING;
    }
    if (is_changed) {
        stored->resolved_end = -1;
        group->awaited_ns = 0;
    } else if (has_new_topics && !group->needs_target) {
        group->awaited_end = record.metadata_end;
        group->awaited_ns = request->now_ns + (uint64_t)(request->interval_ms * NS_PER_MS * 2);
    }
    if (request->given.topics.data) {
        stored->resolved_end = request->given.metadata_end;
    }
    if (is_changed || has_new_topics) {
        membership_raise_epoch(group);
    }
    group->has_new_partitions = has_new_partitions && group->kind == GROUP_KIND_SHARE;
    *member = stored;
    return GROUP_OK;
}

/* -- Reconciling -- */

/* Copy to @space the elements of @set that are in @other or, without @is_inside, that are not. */
static struct bytes filter(struct bytes set,
                           struct bytes other,
                           bool is_inside,
                           struct member_partition *space)
{
    size_t count = 0;

    for (uint32_t index = 0; index < member_set_count(set); index++) {
        if ((member_set_find(other, member_set_at(set, index)) != nullptr) == is_inside) {
            space[count++] = *member_set_at(set, index);
        }
    }
    return member_set_of(space, count);
}

/* Set the elements of @is_held for the partitions of @target that are in @held. */
static void mark_held(struct bytes target, struct bytes held, bool *is_held)
{
    for (uint32_t index = 0; index < member_set_count(held); index++) {
        const struct member_partition *found = member_set_find(target, member_set_at(held, index));
        if (found && !MUTANT(member_assigned_while_held)) {
            is_held[found - member_set_at(target, 0)] = true;
        }
    }
}

/* Return the part of @target that no member other than @member holds (MBR-1). */
static struct bytes acquire(const struct membership *group,
                            const struct membership_member *member,
                            struct bytes target,
                            int32_t epoch,
                            struct region *scratch)
{
    struct member_partition *space = region_alloc(scratch, target.count, 1);
    bool *is_held = region_alloc(scratch, member_set_count(target), sizeof *is_held);
    size_t count = 0;
    if (!space || !is_held) {
        return (struct bytes){0};
    }
    LIST_FOREACH (node, &group->members) {
        const struct membership_member *other = container_of(node, struct membership_member, node);
        if (other != member) {
            mark_held(target, other->record.assigned, is_held);
            mark_held(target, other->record.revoking, is_held);
        }
    }
    for (uint32_t index = 0; index < member_set_count(target); index++) {
        const struct member_partition *kept =
            member_set_find(member->record.assigned, member_set_at(target, index));
        if (kept) {
            space[count++] = *kept;
        } else if (!is_held[index]) {
            space[count] = *member_set_at(target, index);
            put_le32(space[count++].epoch, (uint32_t)epoch);
        }
    }
    return member_set_of(space, count);
}

bool membership_can_acquire(const struct membership *group, const struct membership_member *member)
{
    const struct member_record *record = &member->record;
    struct region scratch = {.io = group->all->io, .bytes_max = SIZE_MAX};
    bool can_acquire =
        record->assigned.count < record->target.count &&
        record->assigned.count < acquire(group, member, record->target, 0, &scratch).count;

    region_clear(&scratch);
    return can_acquire;
}

static bool may_still_own(const struct member_request *request, struct bytes set)
{
    return set.count > 0 && (!request->owned.data || count_owned(request->owned, set) > 0);
}

/* Return whether @request may predate the assignment that @member is applying. Until librdkafka
 * starts to apply its first assignment, its heartbeats have the subscription and no partitions. */
static bool may_be_stale(const struct membership_member *member,
                         const struct member_request *request)
{
    return member->is_unconfirmed && !member_is_classic(&member->record) &&
           request->given.epoch != MEMBER_EPOCH_JOIN && request->owned.count == 0 &&
           (request->given.names.data || request->given.regex.data);
}

/* Return whether to send @member its assignment again, although it has lost a part of it and
 * reports no partitions.
 *
 * Kafka would hand the lost partitions to another member at once, but a librdkafka member may be
 * about to take them. Revoking them does not work either: a member that has missed the assignment
 * sees no change, and never confirms. Both kinds of member confirm a repeated assignment, and can
 * then give it back. A member that keeps reporting nothing for a heartbeat interval is believed. */
static bool repeats_assignment(struct membership_member *member,
                               const struct member_request *request)
{
    if (!may_be_stale(member, request)) {
        return false;
    }
    if (member->repeat_end_ns == 0) {
        member->repeat_end_ns = request->now_ns + (uint64_t)(request->interval_ms * NS_PER_MS);
    }
    return request->now_ns < member->repeat_end_ns;
}

/* Return the part of the target in @record whose topics the member still subscribes to. */
static struct bytes subscribed_target(const struct member_record *record, struct region *scratch)
{
    struct member_partition *space = region_alloc(scratch, record->target.count, 1);
    size_t count = 0;

    for (uint32_t index = 0; space && index < member_set_count(record->target); index++) {
        const struct member_partition *partition = member_set_at(record->target, index);
        if (member_set_find_topic(record->topics, &partition->topic)) {
            space[count++] = *partition;
        }
    }
    return member_set_of(space, count);
}

/* Return the record of @member after one step toward its target, unless @scratch fails. */
static struct member_record reconcile(const struct membership *group,
                                      struct membership_member *member,
                                      const struct member_request *request,
                                      struct region *scratch)
{
    struct member_record record = member->record;
    struct member_partition *space = region_alloc(scratch, record.assigned.count, 1);

    if (!space || may_still_own(request, record.revoking)) {
        return record;
    }
    /* Revoke unsubscribed topics at once, without waiting for the next target assignment. */
    if (group->needs_target) {
        record.target = subscribed_target(&record, scratch);
    }
    const struct bytes kept = filter(record.assigned, record.target, true, space); /* MBR-3 */
    const struct bytes lost =
        filter(record.assigned, record.target, false, space + member_set_count(kept));
    if (may_still_own(request, lost)) {
        record.revoking = MUTANT(member_revokes_all) ? record.assigned : lost;
        record.assigned = !MUTANT(member_revokes_all) ? kept : (struct bytes){0};
        member_start_rebalance(member, request->now_ns);
        return record;
    }
    if (lost.count > 0 && repeats_assignment(member, request)) {
        return record;
    }
    if (record.epoch < group->target_epoch) {
        record.previous_epoch = request->given.epoch;
        record.epoch = group->target_epoch;
    }
    bool wants_more = group->kind == GROUP_KIND_CONSUMER && kept.count < record.target.count;
    record.assigned =
        wants_more ? acquire(group, member, record.target, record.epoch, scratch) : kept;
    record.revoking = (struct bytes){0};
    return record;
}

static enum group_result leave(struct membership *group,
                               struct membership_member *member,
                               const struct member_request *request)
{
    struct member_record record = member->record;

    if (request->given.epoch == MEMBER_EPOCH_LEAVE) {
        membership_remove(group, member);
        membership_after_removal(group);
        return GROUP_OK;
    }
    record.is_away = true;
    record.revoking = (struct bytes){0};
    return membership_update(group, member, &record) ? GROUP_OK : GROUP_PENDING;
}

uint32_t membership_hurried_ms(const struct membership *group, const struct member_request *request)
{
    int64_t hurried_ms =
        MAX(MEMBER_HURRY_MS + group->member_count, request->bounds.heartbeat_ms_min);

    return (uint32_t)MIN(hurried_ms, request->interval_ms);
}

/* Members learn of changes only from responses, so they ask more often while partitions move. */
static uint32_t next_interval_ms(const struct membership *group,
                                 const struct member_request *request)
{
    bool is_settled = !group->needs_target && membership_view(group).state == GROUP_STATE_STABLE;

    return is_settled ? request->interval_ms : membership_hurried_ms(group, request);
}

enum group_result membership_heartbeat(struct membership *group,
                                       struct membership_member *member,
                                       const struct member_request *request,
                                       struct member_response *ret_response)
{
    const struct member_record *given = &request->given;

    if (member && given->epoch < 0) {
        *ret_response = (struct member_response){.epoch = given->epoch};
        return leave(group, member, request);
    }
    enum group_result result = membership_subscribe(group, &member, request);
    if (result != GROUP_OK || !member) {
        return result;
    }
    target_update(group, request->now_ns, request->bounds.assignment_ms);

    struct region scratch = {.io = group->all->io, .bytes_max = SIZE_MAX};
    const struct member_record record = reconcile(group, member, request, &scratch);
    /* librdkafka can drop an assignment that closely follows another one, so it is repeated until
     * the member reports exactly those partitions, except while the next one is pending. */
    bool is_reported =
        request->owned.data && request->owned.count == record.assigned.count &&
        count_owned(request->owned, record.assigned) == member_set_count(record.assigned);
    bool is_changed = !bytes_equal(member_assignment(group->kind, &record),
                                   member_assignment(group->kind, &member->record));
    if (!bytes_equal(record.assigned, member->record.assigned)) {
        member->is_unconfirmed = true;
        member->repeat_end_ns = 0;
    } else if (is_reported) {
        member->is_unconfirmed = false;
    }
    /* A client repeats its subscription after any failure, when it may have missed a response. */
    bool sends_assignment = given->names.data || given->regex.data ||
                            given->epoch != record.epoch || is_changed ||
                            (member->is_unconfirmed && !group->needs_target);
    bool is_stored = !group->is_target_partial && !scratch.has_failed &&
                     membership_update(group, member, &record);
    region_clear(&scratch);
    member->is_awaited = member_is_classic(&member->record);
    if (member->is_awaited) { /* It has this long to sync. */
        member_start_rebalance(member, request->now_ns);
    }
    membership_touch(group, member, request->session_ms, request->now_ns);
    *ret_response = (struct member_response){.epoch = member->record.epoch,
                                             .interval_ms = next_interval_ms(group, request)};
    if (sends_assignment) {
        ret_response->assigned = member_assignment(group->kind, &member->record);
    }
    return is_stored ? GROUP_OK : GROUP_PENDING;
}
