/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/transactions.h"

#include "metadata/topics.h"
#include "protocol/kafka/groups.h"
#include "protocol/kafka/session.h"

enum { END_TXN_VERSION_V2 = 5, ADD_VERSION_BATCHED = 4 };

/* -- Routing and errors -- */

struct message_op *kafka_txn_op(struct kafka_call *call,
                                enum op_kind kind,
                                struct bytes id,
                                int16_t *ret_error)
{
    const struct metadata_view *view = service_metadata(call->broker);
    const struct view_partition *partition = kafka_coordinator_partition(view, TXN_TOPIC, id);

    /* The permission of OP_TXN_VERIFY is on the cluster, and the caller has checked it. */
    *ret_error = kafka_authorize(call, kind == OP_TXN_VERIFY ? OP_TXN_ADD : kind, id);
    if (*ret_error != KAFKA_NONE) {
        return nullptr;
    }
    if (id.count == 0 || id.count > WIRE_TXN_ID_BYTES_MAX) {
        *ret_error = KAFKA_INVALID_REQUEST;
        return nullptr;
    }
    if (!partition || !view_is_ready(view)) {
        *ret_error = KAFKA_NOT_COORDINATOR;
        return nullptr;
    }
    struct message_op *request = KAFKA_NEW(call, struct message_op, 1);
    request->op.kind = kind;
    request->op.log = partition->log;
    request->op.shard_key = partition->shard_key;
    request->args.txn.id = id;
    return request;
}

int16_t kafka_txn_downgrade(struct kafka_call *call, int16_t code)
{
    /* The first versions that have PRODUCER_FENCED and TRANSACTION_ABORTABLE. */
    static const struct {
        int8_t fenced;
        int8_t abortable;
    } since[KAFKA_API_KEY_END] = {
        [KAFKA_API_Produce] = {KAFKA_NEVER, 11},
        [KAFKA_API_InitProducerId] = {4, 5},
        [KAFKA_API_AddPartitionsToTxn] = {2, 4},
        [KAFKA_API_AddOffsetsToTxn] = {2, 4},
        [KAFKA_API_EndTxn] = {2, 4},
        [KAFKA_API_TxnOffsetCommit] = {KAFKA_NEVER, 4},
    };

    int16_t key = call_state_of(call)->header.key;

    if (code == KAFKA_PRODUCER_FENCED && call->version < since[key].fenced) {
        return KAFKA_INVALID_PRODUCER_EPOCH;
    }
    if (code == KAFKA_TRANSACTION_ABORTABLE && call->version < since[key].abortable) {
        return KAFKA_INVALID_TXN_STATE;
    }
    return code;
}

int16_t kafka_txn_error(struct kafka_call *call, const struct op *op)
{
    if (op->status == STATUS_PRODUCER_FENCED || op->status == STATUS_UNSUPPORTED ||
        (op->status >= STATUS_TXN_DENIED && op->status <= STATUS_TXN_COORDINATOR_FENCED)) {
        return kafka_txn_downgrade(call, kafka_error_of(op->status));
    }
    return kafka_group_error(op);
}

/* -- InitProducerId -- */

static void on_initialized(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_init_producer_id_response *response = &call->response.init_producer_id;
    const struct wire_txn_response *result = ctx;

    response->error_code = kafka_txn_error(call, op);
    if (op->status == STATUS_OK) {
        response->producer_id = result->producer;
        response->producer_epoch = (int16_t)result->epoch;
    }
}

void kafka_txn_init_producer(struct kafka_call *call)
{
    const struct kafka_init_producer_id_request *request = &call->request.init_producer_id;
    struct message_op *init = kafka_txn_op(call, OP_TXN_INIT, request->transactional_id,
                                           &call->response.init_producer_id.error_code);

    if (init) {
        init->args.txn.producer = request->producer_id;
        init->args.txn.epoch = request->producer_epoch;
        init->args.txn.txn_timeout_ms = request->transaction_timeout_ms;
        init->args.txn.client =
            (struct bytes){call->client_id.data, MIN(call->client_id.count, WIRE_NAME_BYTES_MAX)};
        kafka_submit(call, &init->op, on_initialized, &init->result.txn_response);
    }
}

/* -- AddPartitionsToTxn and AddOffsetsToTxn -- */

/* Report @error for each partition that has no error of its own. */
static void fail_partitions(const struct kafka_txn_addition_result *result, int16_t error)
{
    for (uint32_t at = 0; at < result->topic_results_count; at++) {
        struct kafka_partition_error *rows = result->topic_results[at].partitions;
        for (uint32_t index = 0; index < result->topic_results[at].partitions_count; index++) {
            int16_t own = rows[index].error_code;
            rows[index].error_code = (int16_t)(own != KAFKA_NONE ? own : error);
        }
    }
}

static void on_partitions_added(struct kafka_call *call, struct op *op, void *ctx)
{
    fail_partitions(ctx, kafka_txn_error(call, op));
}

/* Put the logs of the partitions in @topic into @logs, and return how many there are. A partition
 * to which the client cannot write gets an error instead. */
static uint32_t find_logs(struct kafka_call *call,
                          struct kafka_topic_errors *topic,
                          struct wire_txn_partition *logs)
{
    const struct view_topic *known =
        view_topic_by_name(service_metadata(call->broker), topic->name);
    int16_t refusal = kafka_authorize(call, OP_PRODUCE, topic->name);
    uint32_t count = 0;

    if (cluster_topic_is_internal(topic->name)) {
        refusal = KAFKA_TOPIC_AUTHORIZATION_FAILED;
    } else if (refusal == KAFKA_NOT_LEADER_OR_FOLLOWER) { /* This node's ACLs may be out of date. */
        refusal = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
    } else if (refusal == KAFKA_NONE && known && topic_is_migrating(&known->topic)) {
        refusal = KAFKA_POLICY_VIOLATION; /* The marker would take an offset (MIG-2). */
    }
    for (uint32_t index = 0; index < topic->partitions_count; index++) {
        struct kafka_partition_error *row = &topic->partitions[index];
        const struct view_partition *partition = view_partition(known, row->partition_index);
        if (refusal != KAFKA_NONE) {
            row->error_code = refusal;
        } else if (partition) {
            logs[count++].log = partition->log;
        } else {
            row->error_code = KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
        }
    }
    return count;
}

static void add_partitions(struct kafka_call *call,
                           const struct kafka_txn_addition *request,
                           struct kafka_txn_addition_result *result)
{
    struct kafka_topic_errors *topics =
        KAFKA_ROWS(call, result, topic_results, request->topics_count);
    uint32_t count = 0;

    for (uint32_t at = 0; at < request->topics_count; at++) {
        const struct kafka_topic_partitions *wanted = &request->topics[at];
        topics[at].name = wanted->name;
        KAFKA_ROWS(call, &topics[at], partitions, wanted->partition_indexes_count);
        for (uint32_t index = 0; index < wanted->partition_indexes_count; index++, count++) {
            topics[at].partitions[index].partition_index = wanted->partition_indexes[index];
        }
    }
    int16_t error = KAFKA_NONE;
    struct message_op *add = kafka_txn_op(call, request->verify_only ? OP_TXN_VERIFY : OP_TXN_ADD,
                                          request->transactional_id, &error);
    /* As in Kafka, any node reports a bad partition, even before there is a coordinator. */
    if (!add && (error != KAFKA_NOT_COORDINATOR || !service_metadata(call->broker)->is_current)) {
        fail_partitions(result, error);
        return;
    }
    struct wire_txn_partition *logs = KAFKA_NEW(call, struct wire_txn_partition, count);
    uint32_t found_count = 0;
    for (uint32_t at = 0; at < request->topics_count; at++) {
        found_count += find_logs(call, &topics[at], &logs[found_count]);
    }
    if (found_count < count || !add) {
        fail_partitions(result,
                        (int16_t)(found_count < count ? KAFKA_OPERATION_NOT_ATTEMPTED : error));
        return;
    }
    struct wire_txn *args = &add->args.txn;
    args->partition_count = count;
    args->producer = request->producer_id;
    args->epoch = request->producer_epoch;
    args->partitions = logs;
    kafka_submit(call, &add->op, on_partitions_added, result);
}

void kafka_handle_add_partitions_to_txn(struct kafka_call *call)
{
    struct kafka_add_partitions_to_txn_request *request = &call->request.add_partitions_to_txn;
    struct kafka_add_partitions_to_txn_response *response = &call->response.add_partitions_to_txn;

    if (call->version >= ADD_VERSION_BATCHED) { /* Kafka reserves these versions for brokers. */
        response->error_code = kafka_authorize(call, OP_TXN_VERIFY, (struct bytes){0});
    } else {
        *KAFKA_ROWS(call, request, transactions, 1) = (struct kafka_txn_addition){
            request->transactional_id, request->producer_id, request->producer_epoch,
            .topics = request->topics, .topics_count = request->topics_count};
    }
    uint32_t count = response->error_code == KAFKA_NONE ? request->transactions_count : 0;
    struct kafka_txn_addition_result *results =
        KAFKA_ROWS(call, response, results_by_transaction, count);
    for (uint32_t index = 0; index < count; index++) {
        results[index].transactional_id = request->transactions[index].transactional_id;
        add_partitions(call, &request->transactions[index], &results[index]);
        response->topics = results[index].topic_results;
        response->topics_count = results[index].topic_results_count;
    }
}

static void on_offsets_added(struct kafka_call *call, struct op *op, void *ctx)
{
    *(int16_t *)ctx = kafka_txn_error(call, op);
}

static void add_offsets(struct kafka_call *call)
{
    int16_t *error = &call->response.add_offsets_to_txn.error_code;
    struct message_op *add = call->state;
    const struct view_partition *partition = kafka_coordinator_partition(
        service_metadata(call->broker), OFFSETS_TOPIC, call->request.add_offsets_to_txn.group_id);

    if (!partition) {
        *error = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
        return;
    }
    struct wire_txn_partition *row = KAFKA_NEW(call, struct wire_txn_partition, 1);
    row->log = partition->log;
    add->args.txn.partitions = row;
    add->args.txn.partition_count = 1;
    kafka_submit(call, &add->op, on_offsets_added, error);
}

void kafka_handle_add_offsets_to_txn(struct kafka_call *call)
{
    const struct kafka_add_offsets_to_txn_request *request = &call->request.add_offsets_to_txn;
    int16_t *error = &call->response.add_offsets_to_txn.error_code;
    struct message_op *add = kafka_txn_op(call, OP_TXN_ADD, request->transactional_id, error);

    if (!add) {
        return;
    }
    *error = kafka_authorize(call, OP_OFFSETS_COMMIT, request->group_id);
    if (*error == KAFKA_NONE) {
        add->args.txn.producer = request->producer_id;
        add->args.txn.epoch = request->producer_epoch;
        call->state = add;
        /* A producer looks for the group's coordinator only after this request. */
        (void)kafka_create_internal_topic(call, OFFSETS_TOPIC);
        kafka_then(call, add_offsets);
    }
}

/* -- EndTxn -- */

static void on_ended(struct kafka_call *call, struct op *op, void *ctx)
{
    struct kafka_end_txn_response *response = &call->response.end_txn;
    const struct wire_txn_response *result = ctx;

    response->error_code = kafka_txn_error(call, op);
    if (op->status == STATUS_OK) {
        response->producer_id = result->producer;
        response->producer_epoch = (int16_t)result->epoch;
    } else if (op->status == STATUS_TXN_OLD_CONNECTION) {
        /* If the producer does still use this connection, its retry must come on a new one. */
        kafka_disconnect(call, op->message);
    }
}

void kafka_handle_end_txn(struct kafka_call *call)
{
    const struct kafka_end_txn_request *request = &call->request.end_txn;
    struct message_op *end = kafka_txn_op(call, OP_TXN_END, request->transactional_id,
                                          &call->response.end_txn.error_code);

    if (end) {
        end->args.txn.producer = request->producer_id;
        end->args.txn.epoch = request->producer_epoch;
        end->args.txn.is_commit = request->committed;
        end->args.txn.is_v2 = call->version >= END_TXN_VERSION_V2;
        kafka_submit(call, &end->op, on_ended, &end->result.txn_response);
    }
}
