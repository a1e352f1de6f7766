/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Computes the targets of a group's members (membership.h) with the assignors that native consumers
 * use too. Kafka's `uniform` is the sticky assignor. A share group's `simple` is the same, except
 * that a member that gets nothing then shares a partition with other members.
 */
#include <stdlib.h>

#include "assign/assignors.h"
#include "base/time_units.h"
#include "group/group_limits.h"
#include "group/membership.h"
#include "kv/entry.h"

struct plan_member {
    struct membership_member *member;
    uint32_t previous; /* A partition of its previous target, or ASSIGN_UNOWNED. */
    struct member_partition *target;
    uint32_t target_count;
};

/* The partitions of all subscribed topics are numbered consecutively, as in struct assign. */
struct plan {
    struct region scratch;
    struct bytes topics; /* The last partition of each topic. */
    struct assign assign;
    struct plan_member *members;
    struct member_partition *partitions;
    uint32_t *sharers; /* For each partition, the number of members besides its owner. */
    size_t bytes;      /* See target_measure. */
};

bool target_uses_range(const struct membership *group)
{
    uint32_t votes[ASSIGNOR_RANGE + 1] = {0};

    LIST_FOREACH (node, &group->members) {
        votes[container_of(node, struct membership_member, node)->record.assignor]++;
    }
    return votes[ASSIGNOR_RANGE] > votes[ASSIGNOR_UNIFORM];
}

/* -- The subscribed topics -- */

/* Write the union of two sets of topics to @space. The higher partition count of a topic wins. */
static struct bytes merge_topics(struct bytes left,
                                 struct bytes right,
                                 struct member_partition *space)
{
    size_t count = 0;

    while (left.count > 0 || right.count > 0) {
        bool is_left = right.count == 0 ||
                       (left.count > 0 && memcmp(left.data, right.data, sizeof *space) < 0);
        struct bytes *from = is_left ? &left : &right;
        count -= count > 0 && memcmp(&space[count - 1], from->data, TOPIC_ID_BYTES) == 0;
        space[count++] = *member_set_at(*from, 0);
        *from = bytes_after(*from, sizeof *space);
    }
    return member_set_of(space, count);
}

/* Add the topics of all members except @skipped to @plan->topics, and check the limits. */
static enum group_result collect_topics(struct plan *plan,
                                        const struct membership *group,
                                        const struct membership_member *skipped)
{
    size_t bytes_max = MIN(group->bytes + plan->topics.count,
                           sizeof(struct member_partition) * 2 * TARGET_PARTITIONS_MAX);
    struct member_partition *spaces[] = {region_alloc(&plan->scratch, bytes_max, 1),
                                         region_alloc(&plan->scratch, bytes_max, 1)};
    uint32_t turn = 0;
    uint64_t partitions = 0;
    if (!spaces[0] || !spaces[1]) {
        return GROUP_PENDING;
    }
    plan->bytes = group->bytes;
    LIST_FOREACH (node, &group->members) {
        const struct membership_member *member = container_of(node, struct membership_member, node);
        if (plan->topics.count + member->record.topics.count > bytes_max) {
            return GROUP_FULL;
        }
        if (member != skipped && !bytes_equal(plan->topics, member->record.topics)) {
            plan->topics = merge_topics(plan->topics, member->record.topics, spaces[turn++ % 2]);
        }
        plan->bytes += member->record.target.count; /* It may yet acquire its present target. */
    }
    plan->assign.topic_count = member_set_count(plan->topics);
    for (uint32_t index = 0; index < plan->assign.topic_count; index++) {
        partitions += get_be32(member_set_at(plan->topics, index)->number) + 1;
    }
    plan->assign.partition_count = (uint32_t)partitions;
    plan->bytes +=
        (size_t)(2 * partitions + group->member_count + 1) * sizeof(struct member_partition);
    return partitions <= TARGET_PARTITIONS_MAX ? GROUP_OK : GROUP_FULL;
}

struct bytes target_topics(const struct membership *group, struct region *region)
{
    struct plan plan = {.scratch = *region};

    (void)collect_topics(&plan, group, nullptr);
    *region = plan.scratch;
    return plan.topics;
}

enum group_result target_measure(const struct membership *group,
                                 const struct membership_member *member,
                                 struct bytes topics,
                                 size_t *ret_bytes)
{
    struct plan plan = {.scratch = {.io = group->all->io, .bytes_max = SIZE_MAX}, .topics = topics};
    enum group_result result = collect_topics(&plan, group, member);

    region_clear(&plan.scratch);
    if (result != GROUP_OK) {
        return result;
    }
    *ret_bytes = plan.bytes;
    return plan.assign.topic_count * (group->member_count + !member) <= TARGET_PAIRS_MAX
               ? GROUP_OK
               : GROUP_FULL;
}

/* -- The assignors' input -- */

/* Order members by instance id, so that a static member keeps its ranges when it restarts. */
static int compare_members(const void *left, const void *right)
{
    const struct membership_member *one = ((const struct plan_member *)left)->member;
    const struct membership_member *other = ((const struct plan_member *)right)->member;
    int order = kv_compare(one->record.instance, other->record.instance);

    return order != 0 ? order : kv_compare(one->id, other->id);
}

/* Enter the subscription and the previous target of member @number. */
static void enter_member(struct plan *plan, uint32_t number, bool *subscribes)
{
    struct plan_member *row = &plan->members[number];
    const struct member_record *record = &row->member->record;
    const struct bytes partitions = member_set_of(plan->partitions, plan->assign.partition_count);

    plan->assign.members[number].subscribes = subscribes;
    for (uint32_t topic = 0, own = 0; own < member_set_count(record->topics); topic++) {
        subscribes[topic] = memcmp(member_set_at(plan->topics, topic),
                                   member_set_at(record->topics, own), TOPIC_ID_BYTES) == 0;
        own += subscribes[topic];
    }
    for (uint32_t index = 0; index < member_set_count(record->target); index++) {
        const struct member_partition *found =
            member_set_find(partitions, member_set_at(record->target, index));
        if (found && member_set_find_topic(record->topics, &found->topic)) {
            row->previous = (uint32_t)(found - plan->partitions);
            plan->assign.owners[row->previous] = MIN(plan->assign.owners[row->previous], number);
        }
    }
}

static bool prepare(struct plan *plan, const struct membership *group)
{
    struct region *scratch = &plan->scratch;
    struct assign *assign = &plan->assign;
    struct assign_topic *topics = region_alloc(scratch, assign->topic_count, sizeof *topics);
    bool *subscribes = region_alloc(scratch, group->member_count, assign->topic_count);

    assign->topics = topics;
    assign->members = region_alloc(scratch, group->member_count, sizeof *assign->members);
    assign->owners = region_alloc(scratch, assign->partition_count, sizeof *assign->owners);
    plan->members = region_alloc(scratch, group->member_count, sizeof *plan->members);
    plan->partitions = region_alloc(scratch, assign->partition_count, sizeof *plan->partitions);
    plan->sharers = region_alloc(scratch, assign->partition_count, sizeof *plan->sharers);
    if (scratch->has_failed) {
        return false;
    }
    for (uint32_t topic = 0, next = 0; topic < assign->topic_count; topic++) {
        const struct member_partition *last = member_set_at(plan->topics, topic);
        topics[topic] = (struct assign_topic){.first = next, .count = get_be32(last->number) + 1};
        for (uint32_t number = 0; number < topics[topic].count; number++, next++) {
            plan->partitions[next] = member_partition_of(&last->topic, number);
            assign->owners[next] = ASSIGN_UNOWNED;
        }
    }
    LIST_FOREACH (node, &group->members) {
        plan->members[assign->member_count++] =
            (struct plan_member){.member = container_of(node, struct membership_member, node),
                                 .previous = ASSIGN_UNOWNED};
    }
    if (target_uses_range(group)) {
        qsort(plan->members, assign->member_count, sizeof *plan->members, compare_members);
    }
    for (uint32_t number = 0; number < assign->member_count; number++) {
        enter_member(plan, number, subscribes + ((size_t)number * assign->topic_count));
    }
    return true;
}

/* -- Sharing -- */

/* Return the partition of member @number's topics that the fewest members share, preferring the
 * one that it had. */
static uint32_t least_shared(struct plan *plan, uint32_t number)
{
    uint32_t best = plan->members[number].previous;

    for (uint32_t topic = 0; topic < plan->assign.topic_count; topic++) {
        const struct assign_topic *one = &plan->assign.topics[topic];
        uint32_t count = plan->assign.members[number].subscribes[topic] ? one->count : 0;
        for (uint32_t index = one->first; index < one->first + count; index++) {
            best =
                best == ASSIGN_UNOWNED || plan->sharers[index] < plan->sharers[best] ? index : best;
        }
        plan->assign.steps += count;
    }
    return best;
}

/* Give one partition to each member that has none. They all start on their previous partitions, so
 * that a member moves only if another partition is shared by at least two members fewer. */
static void share_partitions(struct plan *plan)
{
    for (uint32_t number = 0; number < plan->assign.member_count; number++) {
        const struct plan_member *row = &plan->members[number];
        if (row->target_count == 0 && row->previous != ASSIGN_UNOWNED) {
            plan->sharers[row->previous]++;
        }
    }
    for (uint32_t number = 0; number < plan->assign.member_count; number++) {
        struct plan_member *row = &plan->members[number];
        if (row->target_count > 0 || row->member->record.topics.count == 0) {
            continue;
        }
        if (row->previous != ASSIGN_UNOWNED) {
            plan->sharers[row->previous]--;
        }
        uint32_t index = least_shared(plan, number);
        plan->sharers[index]++;
        row->target = &plan->partitions[index];
        row->target_count = 1;
    }
}

/* -- Storing -- */

static bool assign_and_store(struct plan *plan, struct membership *group)
{
    struct assign *assign = &plan->assign;
    struct member_partition *space =
        region_alloc(&plan->scratch, assign->partition_count, sizeof *space);
    if (!space) {
        return false;
    }
    (target_uses_range(group) ? assign_range : assign_sticky)(assign);
    for (uint32_t number = 0; number < assign->member_count; number++) {
        plan->members[number].target = space;
        space += assign->members[number].load;
    }
    for (uint32_t index = 0; index < assign->partition_count; index++) {
        struct plan_member *row = &plan->members[assign->owners[index]]; /* ASG-1 */
        row->target[row->target_count++] = plan->partitions[index];
    }
    if (group->kind == GROUP_KIND_SHARE) {
        share_partitions(plan);
    }
    for (uint32_t number = 0; number < assign->member_count; number++) {
        const struct plan_member *row = &plan->members[number];
        struct member_record record = row->member->record;
        record.target = member_set_of(row->target, row->target_count);
        if (!bytes_equal(record.target, row->member->record.target) &&
            !membership_update(group, row->member, &record)) {
            return false;
        }
    }
    return true;
}

static bool is_due(const struct membership *group, uint64_t now_ns)
{
    LIST_FOREACH (node, &group->members) {
        const struct membership_member *member = container_of(node, struct membership_member, node);
        if (now_ns < group->awaited_ns && !member->record.is_away &&
            member->resolved_end < group->awaited_end) {
            return false;
        }
    }
    return now_ns >= group->target_ns;
}

void target_update(struct membership *group, uint64_t now_ns, int64_t pause_ms)
{
    bool has_new_partitions = group->has_new_partitions;

    group->has_new_partitions = false;
    if (!group->needs_target || (!group->is_target_partial && !is_due(group, now_ns))) {
        return;
    }
    /* Kafka spends an epoch on initializing new share partitions, and assigns them afterwards.
     * Without that delay, librdkafka can hang if it closes right after joining a new group. */
    if (has_new_partitions && !group->is_target_partial) {
        membership_raise_epoch(group);
        return;
    }
    struct plan plan = {.scratch = {.io = group->all->io, .bytes_max = SIZE_MAX}};
    bool is_done = collect_topics(&plan, group, nullptr) == GROUP_OK && prepare(&plan, group) &&
                   assign_and_store(&plan, group);

    if (is_done) {
        uint64_t work_pause_ns = (plan.assign.steps + plan.bytes) * TARGET_PAUSE_NS_PER_STEP;
        group->target_epoch = group->epoch;
        group->target_ns = now_ns + MAX(work_pause_ns, (uint64_t)(pause_ms * NS_PER_MS));
        group->awaited_ns = 0;
        membership_trim(group, 2 * plan.bytes); /* Members that have left may come back. */
        membership_mark_dirty(group);
    }
    group->needs_target = group->is_target_partial = !is_done;
    region_clear(&plan.scratch);
}
