/* SPDX-License-Identifier: Apache-2.0 */
#include "node/controller/forwarder.h"

#include "base/time_units.h"
#include "node/controller/metadata_manager.h"

enum {
    /* The most operations that a node forwards to the controller at a time, oldest first. The limit
     * also bounds the work in each event loop step. */
    WINDOW_OPS = 32,
    /* The most forwarded operations that the controller holds. Nodes resend any further ones. */
    COPIES_MAX = 32 * WINDOW_OPS,
};

#define RESEND_NS (500 * NS_PER_MS)
#define SWEEP_NS  (100 * NS_PER_MS)

/* The operations that can be forwarded, indexed by the field `action` of an ADMIN message. */
static const enum op_kind actions[] = {OP_TOPIC_CREATE, OP_TOPIC_ALTER,  OP_TOPIC_DELETE,
                                       OP_REASSIGN,     OP_ACCESS_ALTER, OP_CONFIG_ALTER};

#define ACTION_COUNT COUNT_OF(actions)

ASSERT_STATIC(sizeof(struct topic_op) <= OP_BLOCK_BYTES, "a copy fits into an operation's block");

static bool is_self(const struct broker_shard *broker, struct node_id node)
{
    return node_id_equal(node, broker->node->self.node);
}

/* -- Responses -- */

static struct topic_op *find_unanswered(struct forwarder *forwarder, const struct wire_uuid *id)
{
    struct op *op = forwarder->unanswered.first;

    for (int count = 0; op && count < WINDOW_OPS; count++, op = op->next) {
        if (memcmp(((struct topic_op *)op)->args.request.value, id->value, REQUEST_ID_BYTES) == 0) {
            return (struct topic_op *)op;
        }
    }
    return NULL;
}

static void on_response(struct broker_shard *broker, const struct wire_admin_response *response)
{
    struct forwarder *forwarder = &broker->manager->forwarder;
    struct topic_op *topic = find_unanswered(forwarder, &response->request);
    struct metadata_record record = {0};
    char message[WIRE_MESSAGE_BYTES_MAX + 1];

    /* After these errors, the operation is sent again, probably to another controller. */
    if (!topic || response->error == PYR_ERR_NOT_LEADER || response->error == PYR_ERR_TIMEOUT) {
        return;
    }
    if (response->key.count > 0 &&
        metadata_record_decode(response->key, response->value, &record, NULL) == PYR_OK &&
        record.kind == METADATA_RECORD_TOPIC) {
        topic_op_set_result(topic, &record.as.topic);
    }
    if (response->error != PYR_OK) {
        string_copy(response->message, message, sizeof message);
        op_set_message(&topic->op, message);
    }
    topic->op.status = status_of(response->error);
    topic->rejected = (enum request_part)response->rejected;
    topic->metadata_end = response->metadata_end;
    queue_remove(&topic->op);
    queue_push(&forwarder->answered, &topic->op);
    broker->service.needs_step = true;
}

/* Runs on the controller when @op, an admin operation that another node forwarded, has completed.
 * Sends the result back to that node. */
static void on_copy_done(struct op *op)
{
    struct broker_shard *broker = op->ctx;
    const struct topic_op *copy = (const struct topic_op *)op;
    struct wire_message message = {.kind = WIRE_ADMIN_RESPONSE};
    struct wire_admin_response *response = &message.as.admin_response;
    struct metadata_encoded_record encoded;

    *response =
        (struct wire_admin_response){.error = status_error(op->status),
                                     .message = bytes_of_text(op->message),
                                     .rejected = (uint8_t)copy->rejected,
                                     .metadata_end = metadata_image_end(broker->manager->meta)};
    response->request = copy->args.request;
    if (copy->result) {
        const struct metadata_record record = {.kind = METADATA_RECORD_TOPIC,
                                               .as.topic = *copy->result};
        metadata_record_encode(&record, &encoded);
        response->key = (struct bytes){encoded.key, encoded.key_bytes};
        response->value = (struct bytes){encoded.value, encoded.value_bytes};
    }
    if (is_self(broker, copy->peer)) {
        on_response(broker, response);
    } else if (!broker->is_halted) {
        broker_send(broker, copy->peer, BROKER_PRIORITY_DATA, &message);
    }
    broker->manager->forwarder.copy_count--;
    service_op_destroy(op);
}

/* -- Requests -- */

static struct wire_message message_of(const struct wire_admin *args)
{
    return (struct wire_message){.kind = WIRE_ADMIN, .version = WIRE_VERSION, .as.admin = *args};
}

static bool has_copy(struct forwarder *forwarder, const struct wire_uuid *id)
{
    bool has = false;

    LIST_FOREACH (link, &forwarder->session.ops) {
        const struct topic_op *copy = container_of(link, struct topic_op, op.session_link);
        has |= memcmp(copy->args.request.value, id->value, REQUEST_ID_BYTES) == 0;
    }
    return has;
}

/* On the controller, submit a copy of the operation that node @from has forwarded. If that is not
 * possible now, the node sends it again. */
static void on_request(struct broker_shard *broker,
                       struct node_id from,
                       const struct wire_admin *request)
{
    struct forwarder *forwarder = &broker->manager->forwarder;
    bool can_start = !broker->is_stopping && request->action < ACTION_COUNT &&
                     forwarder->copy_count < COPIES_MAX && !has_copy(forwarder, &request->request);
    struct topic_op *copy = can_start ? (struct topic_op *)service_op_create(broker) : NULL;
    if (!copy) {
        return;
    }
    copy->op.kind = actions[request->action];
    copy->op.done = on_copy_done;
    copy->op.ctx = broker;
    copy->op.log = request->log;
    copy->op.timeout_ms = request->timeout_ms;
    copy->peer = from;
    copy->is_direct = true;
    struct wire_message message = message_of(request);
    op_copy_message(&copy->op, &message, true);
    copy->args = message.as.admin;
    if (copy->op.results.has_failed) {
        service_op_destroy(&copy->op);
        return;
    }
    forwarder->copy_count++;
    service_submit(&forwarder->session, &copy->op);
}

/* Forward the topic admin request @topic to the controller, unless it was sent there recently. */
static void send_if_due(struct broker_shard *broker, struct topic_op *topic)
{
    struct node_id controller = manager_controller(broker->manager);

    if (controller.value == 0 ||
        (node_id_equal(controller, topic->peer) && broker->now_ns < topic->resend_ns)) {
        return;
    }
    ASSERT(topic->op.deadline_ns > broker->now_ns);
    topic->args.timeout_ms = (uint32_t)((topic->op.deadline_ns - broker->now_ns) / NS_PER_MS);
    struct wire_message message = message_of(&topic->args);
    topic->peer = controller;
    topic->resend_ns = broker->now_ns + RESEND_NS;
    if (is_self(broker, controller)) {
        on_request(broker, controller, &message.as.admin);
    } else {
        broker_send(broker, controller, BROKER_PRIORITY_DATA, &message);
    }
}

/* -- Waiting -- */

/* Return whether @partition lacks a leader, although enough of its nodes are up to elect one. */
static bool is_electing(const struct metadata_view *view, const struct view_partition *partition)
{
    int alive = 0;

    for (int index = 0; index < partition->replica_count; index++) {
        alive += view_node_is_alive(view, partition->replicas[index]);
    }
    return view_leader(partition).node.value == 0 && 2 * alive > partition->replica_count;
}

/* Return whether the response to @topic, a request that creates a topic or adds partitions, must be
 * held back until the new partitions have leaders. The wait ends after three quarters of the
 * request's timeout, so that the client still gets the controller's result before it times out. */
static bool awaits_leaders(struct broker_shard *broker, struct topic_op *topic)
{
    const struct op *op = &topic->op;
    const struct metadata_view *view = service_metadata(broker);
    bool has_new = op->kind == OP_TOPIC_CREATE ||
                   (op->kind == OP_TOPIC_ALTER && topic->args.partition_count > 0);
    bool exists = op->status == STATUS_OK || op->status == STATUS_ALREADY_EXISTS;
    if (!has_new || !exists || topic->args.is_dry_run ||
        broker->now_ns >= op->deadline_ns - (op->deadline_ns - op->since_ns) / 4) {
        return false;
    }
    const struct view_topic *found = view_topic_by_name(view, topic->args.name);
    const struct view_partition *partition = view_partition(found, topic->led_count);
    while (partition && !is_electing(view, partition)) {
        partition = view_partition(found, ++topic->led_count);
    }
    return partition != NULL;
}

bool forwarder_step(struct broker_shard *broker, int64_t view_end)
{
    struct forwarder *forwarder = &broker->manager->forwarder;
    bool is_sweep = broker->now_ns >= forwarder->sweep_ns;
    struct op *next = NULL;
    int count = 0;

    forwarder->sweep_ns = is_sweep ? broker->now_ns + SWEEP_NS : forwarder->sweep_ns;
    for (struct op *op = forwarder->unanswered.first; op && (is_sweep || count < WINDOW_OPS);
         op = next) {
        next = op->next;
        if (op->deadline_ns <= broker->now_ns) {
            queue_remove(op);
            op_fail_as(broker, op, STATUS_TIMEOUT,
                       "timed out waiting for the controller, and the change may still be made; "
                       "check that a majority of the nodes is up");
        } else if (count++ < WINDOW_OPS) {
            send_if_due(broker, (struct topic_op *)op);
        }
    }
    count = 0;
    for (struct op *op = forwarder->answered.first; op && (is_sweep || count < WINDOW_OPS);
         op = next) {
        struct topic_op *topic = (struct topic_op *)op;
        bool is_visible = view_end >= topic->metadata_end;
        next = op->next;
        if (is_visible && !awaits_leaders(broker, topic)) { /* FWD-1 */
            queue_remove(op);
            op_complete(broker, op, op->status);
        } else if (op->deadline_ns <= broker->now_ns) {
            queue_remove(op);
            op_fail_as(broker, op, STATUS_TIMEOUT,
                       "the controller has answered, but this node's metadata is still behind");
        } else {
            count++;
        }
    }
    return forwarder->unanswered.first || forwarder->answered.first;
}

/* -- Entry points -- */

void forwarder_start(struct broker_shard *broker, struct op *op)
{
    struct topic_op *topic = (struct topic_op *)op;
    const struct wire_message message = message_of(&topic->args);
    struct pyr_error error;

    if (topic->is_direct) {
        controller_enqueue(broker, op);
        return;
    }
    op->deadline_ns = op_timeout_ns(op);
    if (wire_check_limits(&message, &error) != PYR_OK) {
        err_wrap(&error, "the change is too large for one request");
        op_fail(broker, op, &error, (struct node_id){0});
        return;
    }
    const struct peer *controller = broker_find_peer(broker, manager_controller(broker->manager));
    if (op->kind == OP_CONFIG_ALTER && controller &&
        controller->version < WIRE_VERSION_CLUSTER_OPS) {
        op_fail_as(broker, op, STATUS_UNSUPPORTED,
                   "the controller runs version 0.1.0, which has no cluster settings; upgrade it");
        return;
    }
    while (actions[topic->args.action] != op->kind) {
        topic->args.action++;
        ASSERT(topic->args.action < ACTION_COUNT);
    }
    topic->args.log = op->log;
    prng_fill(&broker->prng, (struct bytes_mut){topic->args.request.value, REQUEST_ID_BYTES});
    queue_push(&broker->manager->forwarder.unanswered, op);
}

void forwarder_on_message(struct broker_shard *broker, const struct wire_message *message)
{
    if (message->kind == WIRE_ADMIN) {
        on_request(broker, message->sender.node, &message->as.admin);
    } else {
        on_response(broker, &message->as.admin_response);
    }
}

void forwarder_fail_all(struct broker_shard *broker)
{
    struct forwarder *forwarder = &broker->manager->forwarder;
    const char *message = "the node is stopping; the change may still be applied";

    queue_fail_all(broker, &forwarder->unanswered, STATUS_TIMEOUT, message, (struct node_id){0});
    queue_fail_all(broker, &forwarder->answered, STATUS_TIMEOUT, message, (struct node_id){0});
}
