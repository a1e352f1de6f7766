/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/groups.h"

#include "base/own_topics.h"
#include "node/service/admin_ops.h"
#include "node/service/settings.h"
#include "protocol/kafka/session.h"
#include "protocol/kafka/transactions.h"
#include "record/partitioner.h"

enum {
    KEY_TYPE_GROUP = 0,
    KEY_TYPE_TRANSACTION = 1,
    /* How long FindCoordinator waits for its topic to be created and for a leader to be elected.
     * The client's later requests on the same connection wait too. */
    CREATE_WAIT_MS = 5000,
    ELECTION_WAIT_MS = 1000,
    POLL_MS = 20,
};

/* -- Routing and errors -- */

bool kafka_check_protocol(struct kafka_call *call, enum group_kind kind, int16_t *ret_error)
{
    /* The bits in the position of a value among the setting's choices. */
    enum { WITHOUT_CONSUMER = 1, WITHOUT_SHARE = 2 };

    int64_t choice = service_setting(call->broker, CLUSTER_CONFIG_GROUP_PROTOCOLS);
    if (choice & (kind == GROUP_KIND_SHARE ? WITHOUT_SHARE : WITHOUT_CONSUMER)) {
        *ret_error = KAFKA_UNSUPPORTED_VERSION;
        return false;
    }
    return true;
}

const struct view_topic *kafka_offsets_topic(const struct metadata_view *view)
{
    return view_topic_by_name(view, bytes_of_text(OFFSETS_TOPIC));
}

const struct view_partition *kafka_coordinator_partition(const struct metadata_view *view,
                                                         const char *topic,
                                                         struct bytes key)
{
    const struct view_topic *known = view_topic_by_name(view, bytes_of_text(topic));

    key = key.count > 0 ? key : bytes_of_text(KAFKA_EMPTY_GROUP);
    return known ? view_partition(known, partitioner_partition(key, known->topic.partition_count))
                 : nullptr;
}

struct op *kafka_create_internal_topic(struct kafka_call *call, const char *topic)
{
    const struct metadata_view *view = service_metadata(call->broker);

    if (!view_is_ready(view) || view_topic_by_name(view, bytes_of_text(topic))) {
        return nullptr;
    }
    /* The controller supplies the settings of the topic. */
    struct topic_op *creation = KAFKA_NEW(call, struct topic_op, 1);
    creation->op.kind = OP_TOPIC_CREATE;
    creation->op.timeout_ms = CREATE_WAIT_MS;
    creation->args.name = bytes_of_text(topic);
    kafka_submit(call, &creation->op, nullptr, nullptr);
    return &creation->op;
}

struct group_op *kafka_group_op(struct kafka_call *call,
                                enum op_kind kind,
                                struct bytes group,
                                int16_t *ret_error)
{
    const struct metadata_view *view = service_metadata(call->broker);
    const struct view_partition *partition =
        kafka_coordinator_partition(view, OFFSETS_TOPIC, group);

    if (group.count == 0 && (kind == OP_OFFSETS_COMMIT || kind == OP_OFFSETS_FETCH ||
                             kind == OP_GROUP_DESCRIBE || kind == OP_GROUP_DELETE)) {
        group = bytes_of_text(KAFKA_EMPTY_GROUP);
    }
    /* Every permission on a group implies this one. The service checks the operation's own. */
    *ret_error = kafka_authorize(call, OP_GROUP_DESCRIBE, group);
    if (*ret_error != KAFKA_NONE) {
        return nullptr;
    }
    if (group_name_check(group, nullptr) != PYR_OK) {
        *ret_error = KAFKA_INVALID_GROUP_ID;
        return nullptr;
    }
    /* Refuse operations on offsets while this node's metadata may be stale. Offsets are stored by
     * topic id, so those of a topic that the node does not know yet would seem to be missing, and
     * consumers would start over. Other group operations need no topic ids and are allowed, so a
     * group keeps its members while there is no controller. */
    bool names_topics = kind == OP_OFFSETS_COMMIT || kind == OP_OFFSETS_FETCH ||
                        kind == OP_OFFSETS_DELETE || kind == OP_SHARE_DESCRIBE ||
                        kind == OP_SHARE_RESET || kind == OP_SHARE_DELETE;
    if (!partition || !view_is_ready(view) || (names_topics && !view->is_current)) {
        *ret_error = KAFKA_NOT_COORDINATOR;
        return nullptr;
    }
    struct group_op *request = KAFKA_NEW(call, struct group_op, 1);
    request->op.kind = kind;
    request->op.log = partition->log;
    request->op.shard_key = partition->shard_key;
    request->group = group;
    return request;
}

int16_t kafka_group_error(const struct op *op)
{
    if (op->status == STATUS_TOO_LARGE && op->kind == OP_OFFSETS_COMMIT) {
        return KAFKA_INVALID_COMMIT_OFFSET_SIZE;
    }
    bool is_final = op->status == STATUS_OK || op->status == STATUS_INVALID_REQUEST ||
                    op->status == STATUS_TOO_LARGE || status_error(op->status) == PYR_ERR_DENIED ||
                    (op->status >= STATUS_GROUP_PENDING && op->status <= STATUS_GROUP_NO_SPACE);

    /* Any other failure may be transient, or may move the group to another node. NOT_COORDINATOR is
     * the only code that all clients retry in all group APIs. */
    return (int16_t)(is_final ? kafka_error_of(op->status) : KAFKA_NOT_COORDINATOR);
}

/* -- FindCoordinator -- */

/* Return the topic whose leaders are the coordinators that @call asks for, or NULL. */
static const char *topic_of(struct kafka_call *call)
{
    int8_t key_type = call->request.find_coordinator.key_type;

    if (key_type == KEY_TYPE_TRANSACTION) {
        return TXN_TOPIC;
    }
    return key_type == KEY_TYPE_GROUP ? OFFSETS_TOPIC : nullptr;
}

/* Return the coordinator of @key in @topic if Kafka's clients can reach it, or else NULL. */
static const struct cluster_node *coordinator_of(struct kafka_call *call,
                                                 const struct metadata_view *view,
                                                 const char *topic,
                                                 struct bytes key)
{
    const struct view_partition *partition =
        topic && view_is_ready(view) ? kafka_coordinator_partition(view, topic, key) : nullptr;
    const struct cluster_node *node =
        partition ? view_node(view, view_leader(partition).node) : nullptr;

    return node && kafka_node_is_listed(call, node) && view_node_is_serving(view, node->id)
               ? node
               : nullptr;
}

/* Return why the coordinator of @key in @topic is not available. */
static struct bytes explain_absence(struct kafka_call *call, const char *topic, struct bytes key)
{
    const struct metadata_view *view = service_metadata(call->broker);
    const struct view_partition *partition = kafka_coordinator_partition(view, topic, key);
    const struct op *creation = call->state;

    if (!view_is_ready(view)) {
        return kafka_copy(call, bytes_of_text(view->not_ready));
    }
    if (!partition) {
        bool has_failed = creation && creation->status != STATUS_OK;
        return kafka_format(call, "the topic %s does not exist yet: %s", topic,
                            has_failed ? creation->message : "it is being created");
    }
    const struct cluster_node *node = view_node(view, view_leader(partition).node);
    if (node && !kafka_node_is_listed(call, node)) {
        return bytes_of_text("the coordinator has no Kafka listener for this client; enable the "
                             "listener on all nodes");
    }
    return kafka_format(call, "the coordinator's partition of %s has no leader; retry", topic);
}

static void fill_coordinator(struct kafka_call *call, struct kafka_find_coordinator_result *result)
{
    int8_t key_type = call->request.find_coordinator.key_type;
    bool is_txn = key_type == KEY_TYPE_TRANSACTION;
    enum status denial = is_txn ? STATUS_TXN_DENIED : STATUS_GROUP_DENIED;
    const char *topic = topic_of(call);
    const struct cluster_node *node =
        coordinator_of(call, service_metadata(call->broker), topic, result->key);

    if (!topic) {
        result->error_code = KAFKA_INVALID_REQUEST;
        result->error_message =
            kafka_format(call, "Pyralog has no coordinators for key type %d", key_type);
    } else if (kafka_authorize(call, is_txn ? OP_TXN_DESCRIBE : OP_GROUP_DESCRIBE, result->key) ==
               kafka_error_of(denial)) {
        result->error_code = kafka_error_of(denial);
        result->error_message = bytes_of_text(status_text(denial));
    } else if (node) {
        result->node_id = (int32_t)node->id.value;
        kafka_node_address(call, node, &result->host, &result->port);
        kafka_note_referral(call, node->id);
    } else {
        result->error_code = KAFKA_COORDINATOR_NOT_AVAILABLE;
        result->error_message = explain_absence(call, topic, result->key);
    }
}

/* Respond once all requested keys have a coordinator, or the wait is over. */
static void find_coordinators(struct kafka_call *call)
{
    const struct kafka_find_coordinator_request *request = &call->request.find_coordinator;
    struct kafka_find_coordinator_response *response = &call->response.find_coordinator;
    const struct metadata_view *view = service_metadata(call->broker);
    bool is_single = call->version < 4;
    const struct bytes *keys = is_single ? &request->key : request->coordinator_keys;
    uint32_t count = is_single ? 1 : request->coordinator_keys_count;
    const char *topic = topic_of(call);
    bool may_wait =
        topic && kafka_remaining_ms(call, call->state ? CREATE_WAIT_MS : ELECTION_WAIT_MS) > 0;

    for (uint32_t index = 0; index < count && may_wait; index++) {
        if (!coordinator_of(call, view, topic, keys[index])) {
            kafka_sleep(call, POLL_MS, find_coordinators);
            return;
        }
    }
    struct kafka_find_coordinator_result *results = KAFKA_ROWS(call, response, coordinators, count);
    for (uint32_t index = 0; index < count; index++) {
        results[index].key = keys[index];
        fill_coordinator(call, &results[index]);
    }
    if (is_single) {
        response->error_code = results->error_code;
        response->error_message = results->error_message;
        response->node_id = results->node_id;
        response->host = results->host;
        response->port = results->port;
    }
}

void kafka_handle_find_coordinator(struct kafka_call *call)
{
    const char *topic = topic_of(call);

    call->state = topic ? kafka_create_internal_topic(call, topic) : nullptr;
    kafka_then(call, find_coordinators);
}
