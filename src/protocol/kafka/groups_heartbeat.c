/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848). ShareGroupHeartbeat and
 * ShareGroupDescribe (KIP-932) have a subset of their fields, and are served by the same code.
 */
#include "group/group_limits.h"
#include "protocol/kafka/groups.h"

/* Return the partitions of @set, grouped by topic. */
static struct kafka_member_assignment *group_by_topic(struct kafka_call *call, struct bytes set)
{
    struct kafka_member_assignment *result = KAFKA_NEW(call, struct kafka_member_assignment, 1);
    struct kafka_member_topic *topics =
        KAFKA_RESERVE(call, result, topic_partitions, member_set_count(set));
    int32_t *numbers = KAFKA_NEW(call, int32_t, member_set_count(set));
    struct kafka_member_topic *topic = nullptr;

    for (uint32_t index = 0; index < member_set_count(set); index++) {
        const struct member_partition *partition = member_set_at(set, index);
        if (!topic || memcmp(&topic->topic_id, &partition->topic, TOPIC_ID_BYTES) != 0) {
            topic = &topics[result->topic_partitions_count++];
            memcpy(&topic->topic_id, &partition->topic, TOPIC_ID_BYTES);
            topic->partitions = &numbers[index];
        }
        numbers[index] = (int32_t)get_be32(partition->number);
        topic->partitions_count++;
    }
    return result;
}

/* -- Heartbeats -- */

static bool is_invalid_id(struct bytes id)
{
    return id.data && (id.count == 0 || id.count > GROUP_ID_BYTES_MAX);
}

/* Return why @request is malformed, or NULL. */
static const char *find_problem(const struct kafka_consumer_group_heartbeat_request *request,
                                int16_t version)
{
    int32_t epoch = request->member_epoch;
    bool is_join = epoch == MEMBER_EPOCH_JOIN;
    bool asks_for_id = version == 0 && is_join && request->member_id.count == 0;

    if (is_invalid_id(request->group_id) || (is_invalid_id(request->member_id) && !asks_for_id) ||
        is_invalid_id(request->instance_id) || is_invalid_id(request->rack_id)) {
        return "the group id, member id, instance id or rack id is empty or longer than 256 bytes";
    }
    if (request->subscribed_topic_names_count > TARGET_PARTITIONS_MAX) {
        return "a member can subscribe to at most 16,384 topics";
    }
    if (epoch < (request->instance_id.data ? MEMBER_EPOCH_AWAY : MEMBER_EPOCH_LEAVE)) {
        return "the member epoch must be at least -1, or -2 for a static member";
    }
    if (is_join && !request->subscribed_topic_names && !request->subscribed_topic_regex.data) {
        return "a joining member must send its subscription";
    }
    if (is_join && (request->rebalance_timeout_ms < 0 || !request->topic_partitions ||
                    request->topic_partitions_count > 0)) {
        return "a joining member must send a rebalance timeout and an empty list of partitions";
    }
    return nullptr;
}

/* Return whether @request is an incremental heartbeat with the epoch of a join. librdkafka sends
 * one if it unsubscribes during a rebalance and subscribes again. INVALID_REQUEST would be fatal
 * for that consumer, whereas UNKNOWN_MEMBER_ID makes it join properly. */
static bool is_partial_join(const struct kafka_consumer_group_heartbeat_request *request)
{
    return request->member_epoch == MEMBER_EPOCH_JOIN && request->rebalance_timeout_ms < 0 &&
           !request->topic_partitions;
}

static struct bytes encode_names(struct kafka_call *call, const struct bytes *names, uint32_t count)
{
    if (!names) {
        return (struct bytes){0};
    }
    struct bytes *sorted =
        memcpy(KAFKA_NEW(call, struct bytes, count), names, count * sizeof *names);
    uint8_t *data = KAFKA_NEW(call, uint8_t, member_names_put(names, count, nullptr));

    member_names_sort(sorted, count);
    return (struct bytes){data, member_names_put(sorted, count, data)};
}

static struct bytes encode_owned(struct kafka_call *call,
                                 const struct kafka_member_topic *topics,
                                 uint32_t topic_count)
{
    size_t count = 0;
    if (!topics) {
        return (struct bytes){0};
    }
    for (uint32_t at = 0; at < topic_count; at++) {
        count += topics[at].partitions_count;
    }
    struct member_partition *owned = KAFKA_NEW(call, struct member_partition, count);
    for (uint32_t at = 0, next = 0; at < topic_count; at++) {
        for (uint32_t index = 0; index < topics[at].partitions_count; index++, next++) {
            memcpy(&owned[next].topic, &topics[at].topic_id, TOPIC_ID_BYTES);
            put_be32(owned[next].number, (uint32_t)topics[at].partitions[index]);
        }
    }
    return member_set_of(owned, count);
}

static void on_heartbeat(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct member_heartbeat_op *heartbeat = (const struct member_heartbeat_op *)op;
    struct kafka_consumer_group_heartbeat_response *response = ctx;

    response->error_code = kafka_group_error(op);
    response->error_message = kafka_message_of(op);
    if (op->status != STATUS_OK) {
        return;
    }
    response->member_id = heartbeat->request.id;
    response->member_epoch = heartbeat->response.epoch;
    response->heartbeat_interval_ms = (int32_t)heartbeat->response.interval_ms;
    if (heartbeat->response.assigned.data) {
        response->assignment = group_by_topic(call, heartbeat->response.assigned);
        response->assignment_count = 1;
    }
}

static int16_t authorize_topic(struct kafka_call *call, struct bytes name)
{
    int16_t error = kafka_authorize(call, OP_METADATA, name);

    /* With any other error, this node's ACLs may be out of date. */
    return (int16_t)(error == KAFKA_NONE || error == KAFKA_TOPIC_AUTHORIZATION_FAILED
                         ? error
                         : KAFKA_NOT_COORDINATOR);
}

static void submit_heartbeat(struct kafka_call *call,
                             enum group_kind kind,
                             const struct kafka_consumer_group_heartbeat_request *request)
{
    /* Both APIs have the same response, so either member of the union serves. */
    struct kafka_consumer_group_heartbeat_response *response =
        &call->response.consumer_group_heartbeat;
    if (!kafka_check_protocol(call, kind, &response->error_code)) {
        return;
    }
    const struct group_op *base =
        kafka_group_op(call, OP_MEMBER_HEARTBEAT, request->group_id, &response->error_code);
    const char *problem = find_problem(request, call->version);
    enum member_assignor assignor =
        bytes_equal(request->server_assignor, bytes_of_text("uniform")) ? ASSIGNOR_UNIFORM
        : bytes_equal(request->server_assignor, bytes_of_text("range")) ? ASSIGNOR_RANGE
                                                                        : ASSIGNOR_ANY;

    for (uint32_t index = 0;
         response->error_code == KAFKA_NONE &&
         index < MIN(request->subscribed_topic_names_count, TARGET_PARTITIONS_MAX);
         index++) {
        response->error_code = authorize_topic(call, request->subscribed_topic_names[index]);
    }
    if (problem &&
        (response->error_code == KAFKA_NONE || response->error_code == KAFKA_INVALID_GROUP_ID)) {
        response->error_code =
            is_partial_join(request) ? KAFKA_UNKNOWN_MEMBER_ID : KAFKA_INVALID_REQUEST;
        response->error_message = bytes_of_text(problem);
    }
    if (!base || response->error_code != KAFKA_NONE) {
        return;
    }
    if (request->server_assignor.data && assignor == ASSIGNOR_ANY) {
        response->error_code = KAFKA_UNSUPPORTED_ASSIGNOR;
        response->error_message = bytes_of_text(status_text(STATUS_GROUP_UNKNOWN_ASSIGNOR));
        return;
    }
    struct member_heartbeat_op *heartbeat = KAFKA_NEW(call, struct member_heartbeat_op, 1);
    heartbeat->base = *base;
    heartbeat->base.member = request->member_id;
    heartbeat->kind = kind;
    heartbeat->request.owned =
        encode_owned(call, request->topic_partitions, request->topic_partitions_count);
    heartbeat->request.given =
        (struct member_record){.epoch = request->member_epoch,
                               .assignor = assignor,
                               .rebalance_ms = request->rebalance_timeout_ms,
                               .instance = request->instance_id,
                               .rack = request->rack_id,
                               .client = call->client_id,
                               .regex = request->subscribed_topic_regex,
                               .names = encode_names(call, request->subscribed_topic_names,
                                                     request->subscribed_topic_names_count)};
    kafka_submit(call, &heartbeat->base.op, on_heartbeat, response);
}

void kafka_handle_consumer_group_heartbeat(struct kafka_call *call)
{
    submit_heartbeat(call, GROUP_KIND_CONSUMER, &call->request.consumer_group_heartbeat);
}

void kafka_handle_share_group_heartbeat(struct kafka_call *call)
{
    const struct kafka_share_group_heartbeat_request *share = &call->request.share_group_heartbeat;
    struct kafka_consumer_group_heartbeat_request request = {
        .group_id = share->group_id,
        .member_id = share->member_id,
        .member_epoch = share->member_epoch,
        .rack_id = share->rack_id,
        .subscribed_topic_names = share->subscribed_topic_names,
        .subscribed_topic_names_count = share->subscribed_topic_names_count};

    if (share->member_epoch == MEMBER_EPOCH_JOIN && share->subscribed_topic_names_count == 0) {
        request.subscribed_topic_names = nullptr; /* Only a consumer may join without topics. */
    }
    KAFKA_ROWS(call, &request, topic_partitions, 0);
    submit_heartbeat(call, GROUP_KIND_SHARE, &request);
}

/* -- Describing -- */

enum { MEMBER_TYPE_CLASSIC, MEMBER_TYPE_CONSUMER };

/* The state of one request. */
struct group_description {
    enum group_kind kind;
    struct kafka_consumer_group_describe_response response;
};

/* Fill @result from @set. Set @error if the client may not know one of its topics. */
static void describe_set(struct kafka_call *call,
                         struct bytes set,
                         struct kafka_described_assignment *result,
                         int16_t *error)
{
    const struct kafka_member_assignment *all = group_by_topic(call, set);
    struct kafka_described_topic *rows =
        KAFKA_RESERVE(call, result, topic_partitions, all->topic_partitions_count);

    for (uint32_t index = 0; *error == KAFKA_NONE && index < all->topic_partitions_count; index++) {
        const struct kafka_member_topic *one = &all->topic_partitions[index];
        struct topic_id id;
        memcpy(&id, &one->topic_id, sizeof id);
        const struct view_topic *topic = view_topic_by_id(service_metadata(call->broker), &id);
        if (topic) {
            *error = authorize_topic(call, topic->name);
            rows[result->topic_partitions_count++] = (struct kafka_described_topic){
                one->topic_id, kafka_copy(call, view_kafka_name(topic->name)), one->partitions,
                one->partitions_count};
        }
    }
}

static struct bytes null_if_empty(struct bytes text)
{
    return text.count > 0 ? text : (struct bytes){0};
}

static void describe_member(struct kafka_call *call,
                            const struct group_member_view *member,
                            struct kafka_consumer_group_member *row,
                            int16_t *error)
{
    const struct group_description *description = call->state;
    struct member_record record = {0};
    enum pyr_err err = member_record_get(kafka_copy(call, member->metadata), &record, nullptr);
    ASSERT(err == PYR_OK);
    struct bytes *names = KAFKA_NEW(call, struct bytes, record.names.count / sizeof(uint32_t));

    *row = (struct kafka_consumer_group_member){
        .member_id = kafka_copy(call, member->member),
        .instance_id = null_if_empty(record.instance),
        .rack_id = null_if_empty(record.rack),
        .member_epoch = record.is_away ? MEMBER_EPOCH_AWAY : record.epoch,
        .client_id = record.client,
        .client_host = kafka_format(call, "/%.*s", (int)record.host.count, record.host.data),
        .subscribed_topic_names = names,
        .subscribed_topic_regex = record.regex,
        .member_type = member_is_classic(&record) ? MEMBER_TYPE_CLASSIC : MEMBER_TYPE_CONSUMER};
    while (member_name_next(&record.names, &names[row->subscribed_topic_names_count])) {
        row->subscribed_topic_names_count++;
    }
    struct member_partition *held =
        KAFKA_NEW(call, struct member_partition, member_held_count(description->kind, &record));
    describe_set(call, member_list_held(description->kind, &record, held),
                 KAFKA_ROWS(call, row, assignment, 1), error);
    describe_set(call, record.target, KAFKA_ROWS(call, row, target_assignment, 1), error);
}

static void on_members_described(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct group_description *description = call->state;
    const struct group_op *describe = (const struct group_op *)op;
    struct kafka_consumer_group *result = ctx;

    result->error_code = kafka_group_error(op);
    result->error_message = kafka_copy(call, kafka_message_of(op));
    if (op->status == STATUS_GROUP_NOT_FOUND) {
        result->error_message = kafka_group_not_found(call, result->group_id);
    } else if (op->status == STATUS_OK && describe->view.kind != description->kind) {
        result->error_code = KAFKA_GROUP_ID_NOT_FOUND;
        result->error_message = kafka_format(call, "Group %.*s is not a %s group.",
                                             (int)result->group_id.count, result->group_id.data,
                                             (const char *)group_kind_name(description->kind).data);
    } else if (op->status == STATUS_OK) {
        result->group_state = kafka_group_state_name(describe->view.kind, describe->view.state);
        result->group_epoch = describe->view.generation;
        result->assignment_epoch = describe->target_epoch;
        result->assignor_name =
            describe->view.protocol.data
                ? describe->view.protocol
                : bytes_of_text(description->kind == GROUP_KIND_SHARE ? "simple" : "uniform");
        struct kafka_consumer_group_member *rows =
            KAFKA_ROWS(call, result, members, describe->member_count);
        for (uint32_t index = 0; index < describe->member_count; index++) {
            describe_member(call, &describe->members[index], &rows[index], &result->error_code);
        }
        result->members_count = result->error_code == KAFKA_NONE ? result->members_count : 0;
    }
    service_release(op);
}

static struct group_description *submit_describes(struct kafka_call *call,
                                                  enum group_kind kind,
                                                  const struct bytes *names,
                                                  uint32_t count,
                                                  bool includes_operations)
{
    struct group_description *description = KAFKA_NEW(call, struct group_description, 1);
    struct kafka_consumer_group *results = KAFKA_ROWS(call, &description->response, groups, count);

    description->kind = kind;
    call->state = description;
    for (uint32_t index = 0; index < count; index++) {
        struct kafka_consumer_group *result = &results[index];
        result->group_id = names[index];
        if (!kafka_check_protocol(call, kind, &result->error_code)) {
            continue;
        }
        struct group_op *describe =
            kafka_group_op(call, OP_GROUP_DESCRIBE, names[index], &result->error_code);
        if (includes_operations) {
            result->authorized_operations =
                (int32_t)session_operations(call->session, ACL_GROUP, names[index]);
        }
        if (describe) {
            describe->wants_records = true;
            kafka_submit(call, &describe->op, on_members_described, result);
        }
    }
    return description;
}

void kafka_handle_consumer_group_describe(struct kafka_call *call)
{
    const struct kafka_consumer_group_describe_request *request =
        &call->request.consumer_group_describe;
    const struct group_description *description =
        submit_describes(call, GROUP_KIND_CONSUMER, request->group_ids, request->group_ids_count,
                         request->include_authorized_operations);

    call->response.consumer_group_describe = description->response;
}

static void convert_to_share_groups(struct kafka_call *call)
{
    const struct group_description *description = call->state;
    struct kafka_share_group *groups = KAFKA_ROWS(call, &call->response.share_group_describe,
                                                  groups, description->response.groups_count);

    for (uint32_t at = 0; at < description->response.groups_count; at++) {
        const struct kafka_consumer_group *from = &description->response.groups[at];
        groups[at] = (struct kafka_share_group){
            from->error_code,    from->error_message,
            from->group_id,      from->group_state,
            from->group_epoch,   from->assignment_epoch,
            from->assignor_name, .authorized_operations = from->authorized_operations};
        struct kafka_share_group_member *rows =
            KAFKA_ROWS(call, &groups[at], members, from->members_count);
        for (uint32_t index = 0; index < from->members_count; index++) {
            const struct kafka_consumer_group_member *one = &from->members[index];
            rows[index] = (struct kafka_share_group_member){one->member_id,
                                                            one->rack_id,
                                                            one->member_epoch,
                                                            one->client_id,
                                                            one->client_host,
                                                            one->subscribed_topic_names,
                                                            one->subscribed_topic_names_count,
                                                            .assignment = one->assignment,
                                                            .assignment_count = 1};
        }
    }
}

void kafka_handle_share_group_describe(struct kafka_call *call)
{
    const struct kafka_share_group_describe_request *request = &call->request.share_group_describe;

    (void)submit_describes(call, GROUP_KIND_SHARE, request->group_ids, request->group_ids_count,
                           request->include_authorized_operations);
    kafka_then(call, convert_to_share_groups);
}
