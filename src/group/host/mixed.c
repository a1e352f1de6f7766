/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hosts mixed groups (group/mixed.h). The classic protocol names topics, whereas a KIP-848 group
 * stores their ids, so this file translates between the two.
 */
#include "group/mixed.h"

#include "assign/consumer_protocol.h"
#include "group/host/coordinator.h"
#include "node/service/settings.h"
#include "node/shard/metadata_view.h"

/* -- From topic ids to names -- */

bool members_knows_topics(const struct groups *groups, const struct membership *group)
{
    const struct metadata_view *view = service_metadata(groups->hosted->broker);

    LIST_FOREACH (node, &group->members) {
        const struct membership_member *member = container_of(node, struct membership_member, node);
        if (member->record.metadata_end > view->applied_end) {
            return false;
        }
    }
    return view_is_ready(view);
}

struct bytes members_encode_classic(const struct metadata_view *view,
                                    struct bytes set,
                                    bool is_subscription,
                                    struct region *region)
{
    struct bytes *names = region_alloc(region, member_set_count(set), sizeof *names);
    struct subscription_part *parts = region_alloc(region, member_set_count(set), sizeof *parts);
    uint32_t count = 0;

    for (uint32_t index = 0; names && parts && index < member_set_count(set); index++) {
        const struct member_partition *partition = member_set_at(set, index);
        const struct view_topic *topic = view_topic_by_id(view, &partition->topic);
        if (topic) {
            names[count] = view_kafka_name(topic->name);
            parts[count] = (struct subscription_part){names[count], get_be32(partition->number)};
            count++;
        }
    }
    const struct subscription subscription = {.topics = names,
                                              .topic_count = count,
                                              .generation = -1};
    size_t bytes = is_subscription ? subscription_put(&subscription, nullptr)
                                   : assignment_put(parts, count, nullptr);
    uint8_t *data = region_alloc(region, bytes, 1);
    if (!data) {
        return (struct bytes){0};
    }
    return (struct bytes){data, is_subscription ? subscription_put(&subscription, data)
                                                : assignment_put(parts, count, data)};
}

/* Return the assignment of the classic member with @record, encoded in @region. */
static struct bytes encode_assignment(const struct metadata_view *view,
                                      const struct member_record *record,
                                      struct region *region)
{
    const struct bytes assignment = members_encode_classic(view, record->assigned, false, region);

    if (assignment.data) {
        assignment_match_version(bytes_unconst(assignment.data),
                                 protocol_first(record->protocols).metadata);
    }
    return assignment;
}

/* -- From topic names to ids. Check `has_failed` of the region. -- */

/* Read the rest of the partitions in @walk, and return the set of those whose topics exist. */
static struct bytes read_partitions(const struct metadata_view *view,
                                    struct subscription_walk *walk,
                                    struct region *region)
{
    struct subscription_walk counter = *walk;
    struct subscription_part part;
    size_t count = 0;

    while (subscription_part(&counter, &part)) {
        count++;
    }
    struct member_partition *partitions = region_alloc(region, count, sizeof *partitions);
    count = 0;
    while (subscription_part(walk, &part)) {
        const struct view_topic *topic = view_topic_by_name(view, part.topic);
        if (partitions && topic && part.number < INT32_MAX) {
            partitions[count++] = member_partition_of(&topic->topic.id, part.number);
        }
    }
    return partitions ? member_set_sort(partitions, count) : (struct bytes){0};
}

/* What a classic member has sent for one of its protocols. */
struct classic_subscription {
    struct bytes names; /* As in struct member_record. */
    struct bytes owned;
};

/* Decode @metadata. Returns false if it is malformed or has too many topics. */
static bool read_subscription(const struct metadata_view *view,
                              struct bytes metadata,
                              struct region *region,
                              struct classic_subscription *ret_subscription)
{
    struct subscription_walk walk;
    struct bytes name;
    size_t count = 0;

    subscription_begin(&walk, metadata);
    if (walk.topics > TARGET_PARTITIONS_MAX) {
        return false;
    }
    struct bytes *names = region_alloc(region, walk.topics, sizeof *names);
    while (names && subscription_topic(&walk, &name)) {
        names[count++] = name;
    }
    uint8_t *data =
        names ? region_alloc(region, member_names_put(names, count, nullptr), 1) : nullptr;
    if (data) {
        member_names_sort(names, count);
        subscription_parts(&walk);
        ret_subscription->names = (struct bytes){data, member_names_put(names, count, data)};
        ret_subscription->owned = read_partitions(view, &walk, region);
    }
    return !walk.is_malformed;
}

/* Return the last partition of each topic in @names. The member's next request corrects this for
 * its ACLs. */
static struct bytes find_topics(const struct metadata_view *view,
                                struct bytes names,
                                struct region *region)
{
    struct bytes name;
    size_t count = 0;

    for (struct bytes rest = names; member_name_next(&rest, &name);) {
        count++;
    }
    struct member_partition *topics = region_alloc(region, count, sizeof *topics);
    count = 0;
    while (topics && member_name_next(&names, &name)) {
        const struct view_topic *topic = view_topic_by_name(view, name);
        if (view_partition(topic, 0)) {
            topics[count++] =
                member_partition_of(&topic->topic.id, (uint32_t)topic->topic.partition_count - 1);
        }
    }
    return topics ? member_set_sort(topics, count) : (struct bytes){0};
}

/* -- Requests of classic members -- */

/* Check what does not depend on the subscription in @joining, which has the encoded @protocols. */
static enum group_result admit_classic(const struct groups *groups,
                                       const struct membership *group,
                                       struct op *op,
                                       const struct group_join_request *joining,
                                       struct bytes protocols)
{
    const struct membership_member *replaced =
        membership_member(group, joining->caller.member, joining->caller.instance);
    struct bytes common;

    if (service_setting(groups->hosted->broker, CLUSTER_CONFIG_MIGRATION_POLICY) ==
            MIGRATION_DISABLED &&
        !(replaced && member_is_classic(&replaced->record))) {
        op->message = "the group's members use group.protocol=consumer, and "
                      "groups.migration_policy is disabled";
        return GROUP_NO_COMMON_PROTOCOL;
    }
    /* The members need a protocol in common when the group is downgraded. */
    if (!bytes_equal(joining->type, group_kind_name(GROUP_KIND_CONSUMER)) ||
        !mixed_find_common_protocol(group, replaced, protocols, &common)) {
        return GROUP_NO_COMMON_PROTOCOL;
    }
    return joining->only_reserves_id ? GROUP_ID_RESERVED : GROUP_OK;
}

static enum group_result join_classic(struct groups *groups,
                                      struct membership *group,
                                      struct group_op *op,
                                      const struct group_join_request *joining,
                                      struct region *scratch)
{
    uint8_t *data = region_alloc(scratch, protocols_put(joining, nullptr), 1);
    const struct bytes protocols = {data, protocols_put(joining, data)};
    struct classic_subscription subscription = {0};
    enum group_result result =
        data ? admit_classic(groups, group, &op->op, joining, protocols) : GROUP_PENDING;

    if (result != GROUP_OK) {
        return result;
    }
    if (!read_subscription(service_metadata(groups->hosted->broker), joining->protocols->metadata,
                           scratch, &subscription)) {
        op->op.message = "the member's subscription is malformed or has more than 16,384 topics";
        return GROUP_NO_COMMON_PROTOCOL;
    }
    struct member_request request = {.call = MEMBER_CLASSIC_JOIN,
                                     .is_new = joining->is_new,
                                     .id = op->member,
                                     .given = {.rebalance_ms = (int32_t)joining->rebalance_ms,
                                               .instance = op->instance,
                                               .client = joining->client,
                                               .host = joining->host,
                                               .names = subscription.names,
                                               .session_ms = joining->session_ms,
                                               .protocols = protocols},
                                     .owned = subscription.owned,
                                     .account = op->op.account,
                                     .owns_group = joining->caller.owns_group};
    struct member_response response = {0};
    struct membership_member *member = nullptr;
    result = mixed_identify(group, &request, &member);
    if (member) { /* A static member that is identified by its member id alone stays static. */
        request.given.instance = region_copy(scratch, member->record.instance);
    }
    if (scratch->has_failed) {
        return GROUP_PENDING;
    }
    if (result == GROUP_OK) {
        result = members_serve(groups, group, member, &op->op, &request, &response);
    }
    op->view.generation = response.epoch;
    return result;
}

bool members_join_classic(struct groups *groups,
                          struct membership *group,
                          struct group_op *op,
                          const struct group_join_request *joining)
{
    struct region scratch = {.io = group->all->io, .bytes_max = OP_RESULTS_BYTES_MAX};
    enum group_result result = group_check_join(joining);

    if (!members_knows_topics(groups, group)) {
        return false;
    }
    if (result == GROUP_OK) {
        op->view =
            (struct group_view){.kind = GROUP_KIND_CONSUMER,
                                .type = group_kind_name(GROUP_KIND_CONSUMER),
                                .protocol = region_copy(&op->op.results, joining->protocols->name),
                                .leader = bytes_of_text("")};
        result = join_classic(groups, group, op, joining, &scratch);
    }
    region_clear(&scratch);
    return members_finish(groups, op, result);
}

/* Return whether the sync @op expects a protocol of the member with @record. That need not be its
 * first one, if it joined before the upgrade. */
static bool expects_own_protocol(const struct group_op *op, const struct member_record *record)
{
    return (!op->type.data || bytes_equal(op->type, group_kind_name(GROUP_KIND_CONSUMER))) &&
           (!op->protocol.data ||
            protocol_find(record->protocols, op->protocol, &(struct bytes){0}));
}

bool members_serve_classic(struct groups *groups, struct membership *group, struct group_op *op)
{
    const struct metadata_view *view = service_metadata(groups->hosted->broker);
    bool is_sync = op->op.kind == OP_GROUP_SYNC;
    struct member_request request = {
        .call = is_sync ? MEMBER_CLASSIC_SYNC : MEMBER_CLASSIC_HEARTBEAT,
        .id = op->member,
        .given = {.epoch = op->generation, .rebalance_ms = -1, .instance = op->instance},
        .account = op->op.account};
    struct member_response response = {0};
    struct membership_member *member = nullptr;

    if (!view_is_ready(view) || (is_sync && !members_knows_topics(groups, group))) {
        return false;
    }
    enum group_result result = mixed_identify(group, &request, &member);
    if (result == GROUP_OK) {
        result = expects_own_protocol(op, &member->record)
                     ? members_serve(groups, group, member, &op->op, &request, &response)
                     : GROUP_NO_COMMON_PROTOCOL;
    }
    if (result == GROUP_OK && is_sync) {
        op->result.group_sync_response.assignment =
            encode_assignment(view, &member->record, &op->op.results);
    }
    return members_finish(groups, op, result);
}

/* -- Changing the protocol -- */

/* Return whether @protocol is one of Kafka's assignors. They need no data in an assignment, but
 * librdkafka copies that of the subscription there. */
static bool is_standard_assignor(struct bytes protocol)
{
    static const char *const names[] = {"range", "roundrobin", "sticky", "cooperative-sticky"};
    bool is_found = false;

    for (size_t index = 0; index < COUNT_OF(names); index++) {
        is_found |= bytes_equal(protocol, bytes_of_text(names[index]));
    }
    return is_found;
}

/* Add @member of a classic group with @protocol to @group. */
static enum group_result adopt_member(const struct groups *groups,
                                      struct membership *group,
                                      const struct group_member_view *member,
                                      struct bytes protocol,
                                      struct op *op)
{
    const struct metadata_view *view = service_metadata(groups->hosted->broker);
    struct region scratch = {.io = group->all->io, .bytes_max = OP_RESULTS_BYTES_MAX};
    struct classic_subscription subscription = {0};
    struct subscription_walk walk;
    /* A member that has just joined need not support the group's present protocol. */
    const struct bytes metadata =
        member->metadata.data ? member->metadata : protocol_first(member->protocols).metadata;
    bool is_readable = read_subscription(view, metadata, &scratch, &subscription);
    enum group_result result = GROUP_WRONG_KIND;

    assignment_begin(&walk, member->assignment);
    const struct member_record record = {.rebalance_ms = (int32_t)member->rebalance_ms,
                                         .metadata_end = view->applied_end,
                                         .instance = member->instance,
                                         .client = member->client,
                                         .host = member->host,
                                         .names = subscription.names,
                                         .session_ms = member->session_ms,
                                         .protocols = member->protocols,
                                         .topics = find_topics(view, subscription.names, &scratch),
                                         .assigned = read_partitions(view, &walk, &scratch)};
    if (!is_readable || (walk.is_malformed && member->assignment.count > 0)) {
        op->message = "cannot upgrade the classic group, because a member's subscription or "
                      "assignment is malformed; stop all members first";
    } else if (assignment_has_user_data(&walk) && !is_standard_assignor(protocol)) {
        op->message = "cannot upgrade the classic group, because its custom assignor sends user "
                      "data, which would be lost; change to one of Kafka's assignors first";
    } else {
        bool is_added =
            !scratch.has_failed && mixed_adopt(group, member->member, record, subscription.owned,
                                               groups->hosted->broker->now_ns);
        result = is_added ? GROUP_OK : GROUP_PENDING;
    }
    region_clear(&scratch);
    /* Stop early, because topic ids can take several times the space of the classic encoding. */
    return group->bytes > group->all->batch_bytes_max ? GROUP_FULL : result;
}

enum group_result members_upgrade(const struct groups *groups,
                                  const struct group *classic,
                                  struct membership *group,
                                  struct op *op)
{
    const struct group_view view = group_get_description(classic);
    int64_t policy = service_setting(groups->hosted->broker, CLUSTER_CONFIG_MIGRATION_POLICY);
    ASSERT(group->member_count == 0 && !view.is_saving);

    if (!group_has_consumers(classic)) {
        op->message = "the group's members are not consumers; use another group id";
        return GROUP_WRONG_KIND;
    }
    if (policy == MIGRATION_DOWNGRADE || policy == MIGRATION_DISABLED) {
        op->message = "the group's members use the classic protocol, and groups.migration_policy "
                      "forbids an upgrade";
        return GROUP_WRONG_KIND;
    }
    struct group_member_view *members = io_alloc_raw(
        group->all->io, view.member_count * sizeof *members, alignof(struct group_member_view));
    if (!members) {
        return GROUP_PENDING;
    }
    enum group_result result = GROUP_OK;
    group_members(classic, members);
    for (uint32_t index = 0; result == GROUP_OK && index < view.member_count; index++) {
        result = adopt_member(groups, group, &members[index], view.protocol, op);
    }
    io_free(group->all->io, members);
    return result == GROUP_OK ? mixed_finish_upgrade(group, view.state, op->account) : result;
}

struct bytes members_downgrade(const struct groups *groups,
                               const struct membership *group,
                               struct region *region)
{
    const struct metadata_view *view = service_metadata(groups->hosted->broker);
    const struct group_view classic = mixed_classic_view(group);
    struct group_member_view *members = region_alloc(region, group->member_count, sizeof *members);
    uint32_t count = 0;

    if (!members) {
        return (struct bytes){0};
    }
    LIST_FOREACH (node, &group->members) {
        const struct membership_member *member = container_of(node, struct membership_member, node);
        const struct member_record *record = &member->record;
        members[count++] =
            (struct group_member_view){.member = member->id,
                                       .instance = record->instance,
                                       .client = record->client,
                                       .host = record->host,
                                       .assignment = encode_assignment(view, record, region),
                                       .protocols = record->protocols,
                                       .session_ms = record->session_ms,
                                       .rebalance_ms = (uint32_t)record->rebalance_ms};
    }
    return group_record_compose(&classic, members, region);
}
