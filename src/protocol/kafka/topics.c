/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CreateTopics, DeleteTopics and CreatePartitions. As in Kafka, a topic that a request names more
 * than once is rejected, and appears once in the response.
 */
#include "node/broker_shard.h"
#include "node/service/settings.h"
#include "protocol/kafka/admin.h"

static bool check_unique(uint32_t occurrences, struct kafka_outcome outcome)
{
    return occurrences == 1 || kafka_reject(outcome, KAFKA_INVALID_REQUEST,
                                            "the request names the topic more than once");
}

/* Count @count created or deleted partitions toward the client's controller_mutation_rate. */
static void charge_mutations(struct kafka_call *call, int64_t count)
{
    session_charge(call->session, QUOTA_MUTATIONS,
                   (uint64_t)MAX(count, 0) * quota_infos[QUOTA_MUTATIONS].scale);
}

/* -- CreateTopics -- */

static void on_created(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_create_topics_response_topic *row = ctx;
    const struct topic_op *creation = (const struct topic_op *)op;
    const struct cluster_topic *topic = creation->result;

    kafka_report(KAFKA_OUTCOME(row), creation);
    if (op->status != STATUS_OK || !topic) {
        return;
    }
    if (!creation->args.is_dry_run) {
        charge_mutations(call, topic->partition_count);
        memcpy(row->topic_id.value, topic->id.value, TOPIC_ID_BYTES);
    }
    row->num_partitions = topic->partition_count;
    row->replication_factor = (int16_t)topic->rules.voter_count;
    struct kafka_create_topics_response_config *configs =
        KAFKA_RESERVE(call, row, configs, TOPIC_CONFIG_COUNT);
    for (enum topic_config key = 0; key < TOPIC_CONFIG_COUNT; key++) {
        struct kafka_create_topics_response_config *config = &configs[row->configs_count];
        if (kafka_config_source(topic, key, &config->config_source)) {
            config->name = bytes_of_text(topic_config_info(key)->name);
            config->value = kafka_copy(call, bytes_of_text(topic_config_value(topic, key).text));
            row->configs_count++;
        }
    }
}

/* Kafka has a different error for this reserved name than for an invalid one. */
static bool check_not_metadata_log(struct bytes name, struct kafka_outcome outcome)
{
    return !bytes_equal(name, bytes_of_text(KAFKA_METADATA_TOPIC)) ||
           kafka_reject(outcome, KAFKA_INVALID_REQUEST,
                        "Creation of internal topic " KAFKA_METADATA_TOPIC " is prohibited.");
}

static bool take_assignments(struct kafka_call *call,
                             const struct kafka_create_topics_request_topic *wanted,
                             struct topic_op *op,
                             struct kafka_outcome outcome)
{
    uint32_t count = wanted->assignments_count;
    bool *is_seen = KAFKA_NEW(call, bool, count);

    if (wanted->num_partitions != -1 || wanted->replication_factor != -1) {
        return kafka_reject(outcome, KAFKA_INVALID_REQUEST,
                            "with a replica assignment, the number of partitions and the "
                            "replication factor must be -1");
    }
    kafka_assign_begin(call, op, count);
    for (uint32_t index = 0; index < count; index++) {
        const struct kafka_create_topics_request_assignment *row = &wanted->assignments[index];
        uint32_t number = (uint32_t)row->partition_index;
        if (number >= count || is_seen[number]) {
            return kafka_reject(outcome, KAFKA_INVALID_REPLICA_ASSIGNMENT,
                                "the partitions must be numbered consecutively from 0");
        }
        is_seen[number] = true;
        if (!kafka_assign(call, op, number, row->broker_ids, row->broker_ids_count, outcome)) {
            return false;
        }
    }
    op->args.partition_count = (int32_t)count;
    op->args.replication_factor = (int32_t)op->args.assignment_width;
    return true;
}

/* Fill in @op from @wanted. If that is invalid, set @outcome and return false. */
static bool take_creation(struct kafka_call *call,
                          const struct kafka_create_topics_request_topic *wanted,
                          struct topic_op *op,
                          struct kafka_outcome outcome)
{
    struct wire_config_change *items =
        KAFKA_NEW(call, struct wire_config_change, wanted->configs_count);

    for (uint32_t index = 0; index < wanted->configs_count; index++) {
        items[index].name = wanted->configs[index].name;
        items[index].value = wanted->configs[index].value;
        if (!items[index].value.data) {
            return kafka_reject(outcome, KAFKA_INVALID_CONFIG,
                                "the value of a topic configuration must not be null");
        }
    }
    op->args.configs = items;
    op->args.config_count = wanted->configs_count;
    if (wanted->assignments_count > 0) {
        return take_assignments(call, wanted, op, outcome);
    }
    if (wanted->replication_factor < 1 && wanted->replication_factor != -1) {
        return kafka_reject(outcome, KAFKA_INVALID_REPLICATION_FACTOR,
                            "the replication factor must be at least 1, or -1 for the default");
    }
    if (wanted->num_partitions < 1 && wanted->num_partitions != -1) {
        return kafka_reject(outcome, KAFKA_INVALID_PARTITIONS,
                            "the number of partitions must be at least 1, or -1 for the default");
    }
    op->args.replication_factor = MAX(wanted->replication_factor, 0);
    op->args.partition_count =
        wanted->num_partitions > 0
            ? wanted->num_partitions
            : (int32_t)service_setting(call->broker, CLUSTER_CONFIG_PARTITIONS);
    return true;
}

void kafka_handle_create_topics(struct kafka_call *call)
{
    const struct kafka_create_topics_request *request = &call->request.create_topics;
    struct kafka_create_topics_response *response = &call->response.create_topics;
    struct bytes *names = KAFKA_NEW(call, struct bytes, request->topics_count);

    for (uint32_t index = 0; index < request->topics_count; index++) {
        names[index] = request->topics[index].name;
    }
    const uint32_t *counts = kafka_count_keys(call, names, request->topics_count);
    KAFKA_RESERVE(call, response, topics, request->topics_count);
    for (uint32_t index = 0; index < request->topics_count; index++) {
        if (counts[index] == 0) {
            continue;
        }
        struct kafka_create_topics_response_topic *row =
            &response->topics[response->topics_count++];
        struct topic_op *op =
            kafka_topic_op(call, OP_TOPIC_CREATE, names[index], request->timeout_ms);
        row->name = names[index];
        KAFKA_ROWS(call, row, configs, 0);
        op->args.is_dry_run = request->validate_only;
        if (check_unique(counts[index], KAFKA_OUTCOME(row)) &&
            check_not_metadata_log(row->name, KAFKA_OUTCOME(row)) &&
            kafka_check_name(call, row->name, KAFKA_OUTCOME(row)) &&
            take_creation(call, &request->topics[index], op, KAFKA_OUTCOME(row))) {
            kafka_submit(call, &op->op, on_created, row);
        }
    }
}

/* -- DeleteTopics -- */

static void on_deleted(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_delete_topics_result *row = ctx;
    const struct topic_op *deletion = (const struct topic_op *)op;

    kafka_report(KAFKA_OUTCOME(row), deletion);
    if (deletion->result) {
        charge_mutations(call, deletion->result->partition_count);
        row->name = bytes_of_text(deletion->result->name);
        memcpy(row->topic_id.value, deletion->result->id.value, TOPIC_ID_BYTES);
    }
}

/* Return whether a topic could have @name. If not, set @outcome to an error. */
static bool check_existing_name(struct bytes name, struct kafka_outcome outcome)
{
    return (name.count <= TOPIC_NAME_BYTES_MAX && !memchr(name.data, 0, name.count)) ||
           kafka_reject(outcome, KAFKA_UNKNOWN_TOPIC_OR_PARTITION, "the topic does not exist");
}

/* Return whether the client may learn that no topic is called @name, but may not delete one. */
static bool may_only_see_absence(struct kafka_call *call, struct bytes name)
{
    return !kafka_may(call, OP_TOPIC_DELETE, name) && kafka_may(call, OP_METADATA, name) &&
           !view_topic_by_name(service_metadata(call->broker), name);
}

static void delete_topic(struct kafka_call *call, struct kafka_delete_topics_result *row)
{
    bool has_id = memcmp(&row->topic_id, &(struct kafka_uuid){0}, sizeof row->topic_id) != 0;

    if (!service_setting(call->broker, CLUSTER_CONFIG_DELETE_TOPICS)) {
        /* Versions before 3 do not know the specific code. */
        kafka_reject(KAFKA_OUTCOME(row),
                     call->version < 3 ? KAFKA_INVALID_REQUEST : KAFKA_TOPIC_DELETION_DISABLED,
                     "topics cannot be deleted, because delete.topic.enable is false");
    } else if (has_id == (row->name.data != nullptr)) {
        kafka_reject(KAFKA_OUTCOME(row), KAFKA_INVALID_REQUEST,
                     "give either the name or the id of the topic");
    } else if (!has_id && may_only_see_absence(call, row->name)) {
        kafka_report_missing(call, KAFKA_OUTCOME(row));
    } else if (has_id || check_existing_name(row->name, KAFKA_OUTCOME(row))) {
        struct topic_op *op = kafka_topic_op(call, OP_TOPIC_DELETE, row->name,
                                             call->request.delete_topics.timeout_ms);
        memcpy(op->args.topic.value, row->topic_id.value, TOPIC_ID_BYTES);
        kafka_submit(call, &op->op, on_deleted, row);
    }
}

void kafka_handle_delete_topics(struct kafka_call *call)
{
    const struct kafka_delete_topics_request *request = &call->request.delete_topics;
    struct kafka_delete_topics_response *response = &call->response.delete_topics;
    /* A request uses only one of the two arrays, depending on its version. */
    uint32_t count = request->topics_count + request->topic_names_count;
    struct bytes *keys = KAFKA_NEW(call, struct bytes, count);

    for (uint32_t index = 0; index < request->topics_count; index++) {
        const struct kafka_delete_topics_request_topic *topic = &request->topics[index];
        keys[index] =
            topic->name.data ? topic->name : (struct bytes){topic->topic_id.value, TOPIC_ID_BYTES};
    }
    const uint32_t *counts =
        kafka_count_keys(call, request->topics_count > 0 ? keys : request->topic_names, count);
    KAFKA_RESERVE(call, response, responses, count);
    for (uint32_t index = 0; index < count; index++) {
        if (counts[index] == 0) {
            continue;
        }
        struct kafka_delete_topics_result *row = &response->responses[response->responses_count++];
        if (request->topics_count > 0) {
            row->name = request->topics[index].name;
            row->topic_id = request->topics[index].topic_id;
        } else {
            row->name = request->topic_names[index];
        }
        if (check_unique(counts[index], KAFKA_OUTCOME(row))) {
            delete_topic(call, row);
        }
    }
}

/* -- CreatePartitions -- */

static void on_grown(struct kafka_call *, struct op *op, void *ctx)
{
    struct kafka_create_partitions_result *row = ctx;

    kafka_report(KAFKA_OUTCOME(row), (const struct topic_op *)op);
}

static void grow_topic(struct kafka_call *call,
                       const struct kafka_create_partitions_request_topic *wanted,
                       struct kafka_create_partitions_result *row)
{
    const struct kafka_create_partitions_request *request = &call->request.create_partitions;
    struct topic_op *op = kafka_topic_op(call, OP_TOPIC_ALTER, wanted->name, request->timeout_ms);
    bool is_valid = check_existing_name(wanted->name, KAFKA_OUTCOME(row));

    op->args.is_dry_run = request->validate_only;
    /* The service takes 0 as "no change", so pass -1 to have the count rejected. */
    op->args.partition_count = wanted->count != 0 ? wanted->count : -1;
    kafka_assign_begin(call, op, wanted->assignments_count);
    if (is_valid && wanted->assignments && wanted->assignments_count == 0) {
        is_valid = kafka_reject(KAFKA_OUTCOME(row), KAFKA_INVALID_REPLICA_ASSIGNMENT,
                                "the replica assignment is empty");
    }
    for (uint32_t index = 0; is_valid && wanted->assignments && index < wanted->assignments_count;
         index++) {
        const struct kafka_create_partitions_request_assignment *one = &wanted->assignments[index];
        is_valid = kafka_assign(call, op, index, one->broker_ids, one->broker_ids_count,
                                KAFKA_OUTCOME(row));
    }
    const struct view_topic *topic =
        view_topic_by_name(service_metadata(call->broker), wanted->name);
    if (is_valid && topic && !request->validate_only && wanted->count <= TOPIC_PARTITIONS_MAX) {
        charge_mutations(call, (int64_t)wanted->count - topic->topic.partition_count);
    }
    if (is_valid) {
        kafka_submit(call, &op->op, on_grown, row);
    }
}

void kafka_handle_create_partitions(struct kafka_call *call)
{
    const struct kafka_create_partitions_request *request = &call->request.create_partitions;
    struct kafka_create_partitions_response *response = &call->response.create_partitions;
    struct bytes *names = KAFKA_NEW(call, struct bytes, request->topics_count);

    for (uint32_t index = 0; index < request->topics_count; index++) {
        names[index] = request->topics[index].name;
    }
    const uint32_t *counts = kafka_count_keys(call, names, request->topics_count);
    KAFKA_RESERVE(call, response, results, request->topics_count);
    for (uint32_t index = 0; index < request->topics_count; index++) {
        if (counts[index] == 0) {
            continue;
        }
        struct kafka_create_partitions_result *row = &response->results[response->results_count++];
        row->name = names[index];
        if (check_unique(counts[index], KAFKA_OUTCOME(row))) {
            grow_topic(call, &request->topics[index], row);
        }
    }
}
