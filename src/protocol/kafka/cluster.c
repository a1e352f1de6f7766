/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DescribeQuorum, UnregisterBroker and UpdateFeatures. Kafka's clients send them to any node, which
 * relays them to the controller.
 */
#include "protocol/kafka/admin.h"
#include "quorum/epoch.h"

enum { RELAY_TIMEOUT_MS = 10000 };

static struct message_op *relayed_op(struct kafka_call *call, enum op_kind kind)
{
    struct message_op *op = KAFKA_NEW(call, struct message_op, 1);

    op->op.kind = kind;
    op->op.timeout_ms = RELAY_TIMEOUT_MS;
    op->op.is_relayed = true;
    return op;
}

/* Set @outcome to the result of @op. @refusal is the code for a request that a retry cannot fix. */
static void report(struct kafka_outcome outcome, const struct op *op, int16_t refusal)
{
    enum pyr_err err = status_error(op->status);

    *outcome.message = kafka_message_of(op);
    if (err == PYR_OK || err == PYR_ERR_DENIED) {
        *outcome.code = kafka_error_of(op->status);
    } else if (err == PYR_ERR_NOT_FOUND) {
        *outcome.code = KAFKA_BROKER_ID_NOT_REGISTERED;
    } else if (err == PYR_ERR_CONDITION || err == PYR_ERR_UNSUPPORTED || err == PYR_ERR_INVALID) {
        *outcome.code = refusal;
    } else {
        *outcome.code = KAFKA_REQUEST_TIMED_OUT;
    }
}

/* -- DescribeQuorum -- */

static void describe_voter(struct kafka_call *call,
                           struct node_id id,
                           struct kafka_quorum_node *row)
{
    const struct cluster_node *node = view_node(service_metadata(call->broker), id);

    row->node_id = id.value;
    if (node && kafka_node_is_listed(call, node)) {
        struct kafka_quorum_listener *listener = KAFKA_ROWS(call, row, listeners, 1);
        int32_t port = 0;
        kafka_node_address(call, node, &listener->host, &port);
        listener->name = bytes_of_text("BROKER");
        listener->port = (int16_t)port;
    }
}

static void on_quorum(struct kafka_call *call, struct op *op, void *ctx)
{
    const struct wire_quorum_response *quorum = &((struct message_op *)op)->result.quorum_response;
    struct kafka_describe_quorum_response *response = &call->response.describe_quorum;
    struct kafka_quorum_partition *log = ctx;

    report(KAFKA_OUTCOME(response), op, KAFKA_UNSUPPORTED_VERSION);
    log->leader_id = quorum->node.value;
    log->leader_epoch = quorum->epoch;
    log->high_watermark = quorum->committed;
    KAFKA_RESERVE(call, log, current_voters, quorum->row_count);
    KAFKA_RESERVE(call, log, observers, quorum->row_count);
    KAFKA_RESERVE(call, response, nodes, quorum->row_count);
    for (uint32_t index = 0; index < quorum->row_count; index++) {
        const struct wire_quorum_row *row = &quorum->rows[index];
        struct kafka_quorum_replica replica = {
            .replica_id = row->node.value,
            .log_end_offset = row->end,
            .last_fetch_timestamp = row->heard_ms,
            .last_caught_up_timestamp = row->end >= quorum->committed ? row->heard_ms : -1};
        /* As in Kafka, a voter has a directory id only if tools can add and remove voters. */
        if (row->is_voter) {
            log->current_voters[log->current_voters_count++] = replica;
            describe_voter(call, row->node, &response->nodes[response->nodes_count++]);
        } else {
            memcpy(replica.replica_directory_id.value, row->storage.value, STORAGE_ID_BYTES);
            log->observers[log->observers_count++] = replica;
        }
    }
}

void kafka_handle_describe_quorum(struct kafka_call *call)
{
    const struct kafka_describe_quorum_request *request = &call->request.describe_quorum;
    if (!kafka_check(call, OP_QUORUM, (struct bytes){0},
                     KAFKA_OUTCOME(&call->response.describe_quorum))) {
        return;
    }
    struct kafka_quorum_topic *topics =
        KAFKA_ROWS(call, &call->response.describe_quorum, topics, request->topics_count);

    for (uint32_t at = 0; at < request->topics_count; at++) {
        const struct kafka_describe_quorum_request_topic *wanted = &request->topics[at];
        struct kafka_quorum_partition *rows =
            KAFKA_ROWS(call, &topics[at], partitions, wanted->partitions_count);
        topics[at].topic_name = wanted->topic_name;
        if (request->topics_count == 1 && wanted->partitions_count == 1 &&
            wanted->partitions->partition_index == 0 &&
            bytes_equal(wanted->topic_name, bytes_of_text(KAFKA_METADATA_TOPIC))) {
            kafka_submit(call, &relayed_op(call, OP_QUORUM)->op, on_quorum, rows);
            return;
        }
        for (uint32_t index = 0; index < wanted->partitions_count; index++) {
            rows[index].partition_index = wanted->partitions[index].partition_index;
            kafka_reject(KAFKA_OUTCOME(&rows[index]), KAFKA_UNKNOWN_TOPIC_OR_PARTITION,
                         "ask only for partition 0 of " KAFKA_METADATA_TOPIC);
        }
    }
}

/* -- UnregisterBroker -- */

static void on_unregistered(struct kafka_call *call, struct op *op, void *)
{
    report(KAFKA_OUTCOME(&call->response.unregister_broker), op, KAFKA_POLICY_VIOLATION);
}

void kafka_handle_unregister_broker(struct kafka_call *call)
{
    struct message_op *leave = relayed_op(call, OP_DECOMMISSION);

    leave->args.node_leave.node.value = call->request.unregister_broker.broker_id;
    if (!kafka_check(call, OP_DECOMMISSION, (struct bytes){0},
                     KAFKA_OUTCOME(&call->response.unregister_broker))) {
        return;
    }
    if (epoch_node_is_valid(leave->args.node_leave.node)) {
        kafka_submit(call, &leave->op, on_unregistered, nullptr);
    } else {
        kafka_reject(KAFKA_OUTCOME(&call->response.unregister_broker),
                     KAFKA_BROKER_ID_NOT_REGISTERED, "the cluster has no node with that id");
    }
}

/* -- Features -- */

/* Rises whenever the list of features changes. */
enum { FEATURES_EPOCH = 3 };

/* Kafka's features, which are always turned on. */
static const struct kafka_feature {
    const char *name;
    int16_t version_min;
    int16_t version;
} features[] = {
    {"transaction.version", 1, 2},
    {"group.version", 1, 1},
    {"share.version", 1, 2},      /* Version 2 adds dead letters. */
    {"metadata.version", 33, 33}, /* Tools show this as the release, 4.4. */
};

void kafka_list_features(struct kafka_call *call)
{
    struct kafka_api_versions_response *response = &call->response.api_versions;
    int64_t *epoch = KAFKA_NEW(call, int64_t, 1);

    KAFKA_ROWS(call, response, supported_features, COUNT_OF(features));
    KAFKA_ROWS(call, response, finalized_features, COUNT_OF(features));
    for (size_t index = 0; index < COUNT_OF(features); index++) {
        const struct kafka_feature *feature = &features[index];
        const struct bytes name = bytes_of_text(feature->name);
        response->supported_features[index] =
            (struct kafka_supported_feature){name, feature->version_min, feature->version};
        response->finalized_features[index] =
            (struct kafka_finalized_feature){name, feature->version, feature->version};
    }
    *epoch = FEATURES_EPOCH;
    response->finalized_features_epoch = epoch;
    response->finalized_features_epoch_count = 1;
}

/* Return whether @update asks for the version that is in effect. That is 0 for a feature which
 * Pyralog does not have. */
static bool changes_nothing(const struct kafka_feature_update *update)
{
    for (size_t index = 0; index < COUNT_OF(features); index++) {
        if (bytes_equal(update->feature, bytes_of_text(features[index].name))) {
            return update->max_version_level == features[index].version;
        }
    }
    return update->max_version_level == 0;
}

void kafka_handle_update_features(struct kafka_call *call)
{
    const struct kafka_update_features_request *request = &call->request.update_features;
    struct kafka_update_features_response *response = &call->response.update_features;

    if (!kafka_check(call, OP_CLUSTER_UPGRADE, (struct bytes){0}, KAFKA_OUTCOME(response))) {
        return;
    }
    KAFKA_RESERVE(call, response, results, request->feature_updates_count);
    for (uint32_t index = 0; index < request->feature_updates_count; index++) {
        const struct kafka_feature_update *update = &request->feature_updates[index];
        if (!changes_nothing(update)) {
            response->error_code = KAFKA_INVALID_UPDATE_VERSION;
            response->error_message = kafka_format(
                call,
                "cannot set %.*s to %d: a feature can only be raised to the highest version that "
                "'kafka-features.sh describe' shows",
                (int)update->feature.count, update->feature.data, update->max_version_level);
            return;
        }
        response->results[index].feature = update->feature;
    }
    response->results_count = request->feature_updates_count;
}
