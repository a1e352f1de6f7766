/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.
 */
#include "protocol/kafka/admin.h"
#include "protocol/kafka/groups.h"
#include "share/host/ops.h"

/* A topic that a request names. */
struct named_topic {
    const struct view_topic *known; /* NULL if the topic is unknown or forbidden. */
    struct topic_id id;             /* All zeros in that case. */
    int16_t refusal;
};

/* Look up the topic @name, on which the client must be allowed an operation of @kind. Copy its id
 * to @ret_id. */
static struct named_topic find_named_topic(struct kafka_call *call,
                                           enum op_kind kind,
                                           struct bytes name,
                                           struct kafka_uuid *ret_id)
{
    struct named_topic topic = {.refusal = kafka_authorize(call, kind, name)};

    if (topic.refusal == KAFKA_NONE) {
        topic.known = view_topic_by_name(service_metadata(call->broker), name);
    }
    if (topic.known) {
        topic.id = topic.known->topic.id;
        memcpy(ret_id, &topic.id, TOPIC_ID_BYTES);
    }
    return topic;
}

/* Return whether partition @number of @topic exists and is allowed. If not, set @outcome. */
static bool check_partition(const struct named_topic *topic,
                            int32_t number,
                            struct kafka_outcome outcome)
{
    if (topic->refusal != KAFKA_NONE) {
        return kafka_reject(outcome, topic->refusal, status_text(STATUS_TOPIC_DENIED));
    }
    return view_partition(topic->known, number) ||
           kafka_reject(outcome, KAFKA_UNKNOWN_TOPIC_OR_PARTITION,
                        "the topic or partition does not exist");
}

/* Set @outcome from the completed @op. After a failure, the response lists no topics. */
static void report_share_error(struct kafka_call *call,
                               const struct op *op,
                               struct kafka_outcome outcome,
                               uint32_t *topic_count)
{
    *outcome.code = kafka_group_error(op);
    *outcome.message = kafka_copy(call, kafka_message_of(op));
    *topic_count = op->status == STATUS_OK ? *topic_count : 0;
}

/* -- DescribeShareGroupOffsets -- */

/* Add a partition to @result for each row of @found, which is sorted by topic. */
static void list_all_share_offsets(struct kafka_call *call,
                                   const struct wire_offsets_response *found,
                                   struct kafka_share_offsets_partition *partitions,
                                   struct kafka_share_offsets_group *result)
{
    const struct view_topic *previous = nullptr;

    KAFKA_RESERVE(call, result, topics, found->offset_count);
    for (uint32_t index = 0; index < found->offset_count; index++) {
        const struct view_topic *known =
            view_topic_by_id(service_metadata(call->broker), &found->offsets[index].topic);
        if (!known) {
            continue;
        }
        if (known != previous) {
            struct kafka_share_offsets_topic *topic = &result->topics[result->topics_count++];
            topic->topic_name = kafka_copy(call, view_kafka_name(known->name));
            memcpy(&topic->topic_id, &known->topic.id, TOPIC_ID_BYTES);
            topic->partitions = &partitions[index];
            previous = known;
        }
        result->topics[result->topics_count - 1].partitions_count++;
        partitions[index].partition_index = found->offsets[index].partition;
    }
}

static void on_share_offsets_described(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct share_describe_op *describe = (const struct share_describe_op *)op;
    const struct wire_offsets_response *found = &describe->base.result.offsets_response;
    struct kafka_share_offsets_group *result = ctx;
    struct kafka_share_offsets_partition *partitions = nullptr;

    report_share_error(call, op, KAFKA_OUTCOME(result), &result->topics_count);
    if (op->status == STATUS_OK && !result->topics) {
        partitions = KAFKA_NEW(call, struct kafka_share_offsets_partition, found->offset_count);
        list_all_share_offsets(call, found, partitions, result);
    } else if (op->status == STATUS_OK && describe->base.args.offsets.offset_count > 0) {
        partitions = result->topics[0].partitions;
    }
    for (uint32_t index = 0; partitions && index < found->offset_count; index++) {
        partitions[index].start_offset = found->offsets[index].offset;
        partitions[index].leader_epoch = found->offsets[index].epoch;
        partitions[index].lag = describe->lags[index];
    }
    service_release(op);
}

/* Add the partitions of @wanted to @args and to @result, where all topics share one array. */
static void list_requested_share_offsets(struct kafka_call *call,
                                         const struct kafka_share_offsets_request_group *wanted,
                                         struct wire_offsets *args,
                                         struct kafka_share_offsets_group *result)
{
    for (uint32_t at = 0; at < wanted->topics_count; at++) {
        args->offset_count += wanted->topics[at].partitions_count;
    }
    struct wire_group_offset *row = KAFKA_NEW(call, struct wire_group_offset, args->offset_count);
    struct kafka_share_offsets_partition *partition =
        KAFKA_NEW(call, struct kafka_share_offsets_partition, args->offset_count);

    args->offsets = row;
    KAFKA_ROWS(call, result, topics, wanted->topics_count);
    for (uint32_t at = 0; at < wanted->topics_count; at++) {
        const struct kafka_share_offsets_request_topic *given = &wanted->topics[at];
        struct kafka_share_offsets_topic *listed = &result->topics[at];
        const struct named_topic topic =
            find_named_topic(call, OP_METADATA, given->topic_name, &listed->topic_id);
        listed->topic_name = given->topic_name;
        listed->partitions = partition;
        listed->partitions_count = given->partitions_count;
        for (uint32_t index = 0; index < given->partitions_count; index++, row++, partition++) {
            int32_t number = given->partitions[index];
            partition->partition_index = number;
            partition->error_code = topic.refusal;
            row->topic = topic.id;
            row->partition = view_partition(topic.known, number) ? number : -1;
        }
    }
}

static void describe_offsets(struct kafka_call *call)
{
    const struct kafka_describe_share_group_offsets_request *request =
        &call->request.describe_share_group_offsets;
    struct kafka_share_offsets_group *results = KAFKA_ROWS(
        call, &call->response.describe_share_group_offsets, groups, request->groups_count);

    for (uint32_t index = 0; index < request->groups_count; index++) {
        const struct kafka_share_offsets_request_group *wanted = &request->groups[index];
        const struct group_op *base =
            kafka_group_op(call, OP_SHARE_DESCRIBE, wanted->group_id, &results[index].error_code);
        results[index].group_id = wanted->group_id;
        if (!base) {
            continue;
        }
        struct share_describe_op *describe = KAFKA_NEW(call, struct share_describe_op, 1);
        describe->base = *base;
        if (wanted->topics) {
            list_requested_share_offsets(call, wanted, &describe->base.args.offsets,
                                         &results[index]);
        }
        kafka_submit(call, &describe->base.op, on_share_offsets_described, &results[index]);
    }
}

void kafka_handle_describe_share_group_offsets(struct kafka_call *call)
{
    kafka_await_metadata(call, describe_offsets);
}

/* -- AlterShareGroupOffsets -- */

static void on_reset(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_alter_share_group_offsets_response *response = ctx;

    report_share_error(call, op, KAFKA_OUTCOME(response), &response->responses_count);
}

/* Fill in @result, and store the valid offsets of @given in @rows. Return their number. */
static uint32_t add_resets(struct kafka_call *call,
                           const struct kafka_share_reset_request_topic *given,
                           struct kafka_share_reset_topic *result,
                           struct wire_group_offset *rows)
{
    const struct named_topic topic =
        find_named_topic(call, OP_FETCH, given->topic_name, &result->topic_id);
    uint32_t count = 0;

    result->topic_name = given->topic_name;
    KAFKA_ROWS(call, result, partitions, given->partitions_count);
    for (uint32_t index = 0; index < given->partitions_count; index++) {
        int32_t number = given->partitions[index].partition_index;
        result->partitions[index].partition_index = number;
        if (check_partition(&topic, number, KAFKA_OUTCOME(&result->partitions[index]))) {
            rows[count].topic = topic.id;
            rows[count].partition = number;
            rows[count++].offset = given->partitions[index].start_offset;
        }
    }
    return count;
}

static void reset_offsets(struct kafka_call *call)
{
    const struct kafka_alter_share_group_offsets_request *request =
        &call->request.alter_share_group_offsets;
    struct kafka_alter_share_group_offsets_response *response =
        &call->response.alter_share_group_offsets;
    struct group_op *reset =
        kafka_group_op(call, OP_SHARE_RESET, request->group_id, &response->error_code);
    size_t count_max = 0;

    if (!reset) {
        return;
    }
    for (uint32_t at = 0; at < request->topics_count; at++) {
        count_max += request->topics[at].partitions_count;
    }
    struct wire_group_offset *rows = KAFKA_NEW(call, struct wire_group_offset, count_max);
    struct wire_offsets *args = &reset->args.offsets;

    args->offsets = rows;
    KAFKA_ROWS(call, response, responses, request->topics_count);
    for (uint32_t at = 0; at < request->topics_count; at++) {
        args->offset_count += add_resets(call, &request->topics[at], &response->responses[at],
                                         rows + args->offset_count);
    }
    kafka_submit(call, &reset->op, on_reset, response);
}

void kafka_handle_alter_share_group_offsets(struct kafka_call *call)
{
    kafka_await_metadata(call, reset_offsets);
}

/* -- DeleteShareGroupOffsets -- */

static void on_share_offsets_deleted(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct wire_offsets_response *found = &((struct group_op *)op)->result.offsets_response;
    struct kafka_delete_share_group_offsets_response *response = ctx;
    uint32_t next = 0; /* The topics in `found` have the order of the request. */

    report_share_error(call, op, KAFKA_OUTCOME(response), &response->responses_count);
    for (uint32_t index = 0; index < response->responses_count; index++) {
        struct kafka_share_delete_topic *topic = &response->responses[index];
        if (next < found->offset_count &&
            memcmp(&found->offsets[next].topic, &topic->topic_id, TOPIC_ID_BYTES) == 0) {
            next++;
        } else if (topic->error_code == KAFKA_NONE) {
            kafka_reject(KAFKA_OUTCOME(topic), KAFKA_UNKNOWN_TOPIC_OR_PARTITION,
                         "the group has no offsets in this topic");
        }
    }
}

void kafka_handle_delete_share_group_offsets(struct kafka_call *call)
{
    const struct kafka_delete_share_group_offsets_request *request =
        &call->request.delete_share_group_offsets;
    struct kafka_delete_share_group_offsets_response *response =
        &call->response.delete_share_group_offsets;
    struct group_op *deletion =
        kafka_group_op(call, OP_SHARE_DELETE, request->group_id, &response->error_code);

    if (!deletion) {
        return;
    }
    struct wire_group_offset *rows =
        KAFKA_NEW(call, struct wire_group_offset, request->topics_count);
    struct kafka_partition_set seen = kafka_partition_set_create(call, request->topics_count);

    deletion->args.offsets.offsets = rows;
    KAFKA_ROWS(call, response, responses, request->topics_count);
    for (uint32_t index = 0; index < request->topics_count; index++) {
        struct kafka_share_delete_topic *result = &response->responses[index];
        result->topic_name = request->topics[index].topic_name;
        const struct named_topic topic =
            find_named_topic(call, OP_FETCH, result->topic_name, &result->topic_id);
        if (check_partition(&topic, 0, KAFKA_OUTCOME(result)) &&
            kafka_partition_set_add(seen, view_partition(topic.known, 0))) {
            rows[deletion->args.offsets.offset_count++].topic = topic.id;
        }
    }
    kafka_submit(call, &deletion->op, on_share_offsets_deleted, response);
}
