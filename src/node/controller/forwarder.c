/* SPDX-License-Identifier: Apache-2.0 */
#include "node/controller/forwarder.h"

#include "base/time_units.h"
#include "node/controller/metadata_manager.h"
#include "node/service/admin_ops.h"

enum {
    /* The most operations that a node forwards to the controller at a time, oldest first. The limit
     * also bounds the work in each event loop step. */
    WINDOW_OPS = 32,
};

#define SWEEP_NS (100 * NS_PER_MS)

/* The operations that can be forwarded, indexed by the field `action` of a METADATA_CHANGE. */
static const enum op_kind forwarded_kinds[] = {
    OP_TOPIC_CREATE, OP_TOPIC_ALTER,  OP_TOPIC_DELETE,      OP_REASSIGN,
    OP_ACCESS_ALTER, OP_CONFIG_ALTER, OP_GROUP_CONFIG_ALTER};

static_assert(sizeof(struct topic_op) <= OP_BLOCK_BYTES, "a copy fits into an operation's block");

/* -- The controller's node -- */

static void on_copy_done(struct op *op)
{
    const struct topic_op *copy = (const struct topic_op *)op;
    struct broker_shard *broker = op->origin;
    struct message_op *change = op->ctx;
    struct region *results = &change->op.results;
    struct wire_metadata_change_response *response = &change->result.metadata_change_response;

    response->refusal = status_error(op->status);
    response->reason = region_copy(results, bytes_of_text(op->message));
    response->rejected = (uint8_t)copy->rejected;
    response->metadata_end = broker->upcalls->controller_state(broker).applied_end;
    if (copy->result) {
        const struct metadata_record record = {.kind = METADATA_RECORD_TOPIC,
                                               .as.topic = *copy->result};
        struct metadata_encoded_record encoded;
        metadata_record_encode(&record, &encoded);
        response->key = region_copy(results, (struct bytes){encoded.key, encoded.key_bytes});
        response->value = region_copy(results, (struct bytes){encoded.value, encoded.value_bytes});
    }
    /* If this node is not the controller, or has timed out, the change is neither accepted nor
     * refused. Fail the forwarded request itself in that case, so that the forwarding node sends it
     * again. */
    bool is_decided =
        response->refusal != PYR_ERR_NOT_LEADER && response->refusal != PYR_ERR_TIMEOUT;
    op_complete(broker, &change->op, is_decided ? STATUS_OK : op->status);
    service_op_destroy(op);
}

void forwarder_serve(struct broker_shard *broker, struct op *op)
{
    const struct wire_metadata_change *args = &((struct message_op *)op)->args.metadata_change;

    /* Only nodes may send this operation, not clients. The change runs without ACL checks, and the
     * controller trusts the request to say which user made it. */
    if (!op->session->is_internal) {
        op_fail_as(broker, op, STATUS_CLUSTER_DENIED, "only a node can forward a change");
        return;
    }
    if (args->action >= COUNT_OF(forwarded_kinds)) {
        op_complete(broker, op, STATUS_UNSUPPORTED);
        return;
    }
    struct topic_op *copy = (struct topic_op *)service_op_create(broker);
    if (!copy) {
        op_complete(broker, op, STATUS_BUSY);
        return;
    }
    copy->args = *args;
    copy->is_direct = true;
    copy->op.kind = forwarded_kinds[args->action];
    copy->op.log = args->log;
    copy->op.timeout_ms = op->timeout_ms;
    copy->op.done = on_copy_done;
    copy->op.ctx = op;
    service_submit(&broker->calls.session, &copy->op);
}

/* -- Calls -- */

static uint8_t forwarded_action(enum op_kind kind)
{
    uint8_t action = 0;

    while (action < COUNT_OF(forwarded_kinds) && forwarded_kinds[action] != kind) {
        action++;
    }
    ASSERT(action < COUNT_OF(forwarded_kinds));
    return action;
}

static void on_call_done(struct op *call)
{
    struct topic_op *topic = call->ctx;
    const struct wire_metadata_change_response *response =
        &((struct message_op *)call)->result.metadata_change_response;
    struct metadata_record record = {0};

    topic->call = nullptr;
    if (call->status == STATUS_TIMEOUT) {
        /* The forwarded request has timed out, so the client's operation has too. forwarder_step
         * reports that. */
        return;
    }
    if (response->key.count > 0 &&
        metadata_record_decode(response->key, response->value, &record, nullptr) == PYR_OK &&
        record.kind == METADATA_RECORD_TOPIC) {
        topic_op_set_result(topic, &record.as.topic);
    }
    if (response->refusal != PYR_OK) {
        char reason[WIRE_MESSAGE_BYTES_MAX + 1];
        string_copy(response->reason, reason, sizeof reason);
        op_set_message(&topic->op, reason);
    }
    topic->op.status = call->status == STATUS_OK ? status_of(response->refusal) : call->status;
    topic->rejected = (enum request_part)response->rejected;
    topic->metadata_end = response->metadata_end;
    queue_remove(&topic->op);
    queue_push(&call->origin->manager->forwarder.answered, &topic->op);
}

static void start_call(struct broker_shard *broker, struct topic_op *topic)
{
    struct message_op *call = leader_call_create(broker, OP_METADATA_CHANGE, &(struct log_id){0});

    if (call) {
        call->args.metadata_change = topic->args;
        call->op.timeout_ms =
            (uint32_t)((topic->op.deadline_ns - broker->now_ns + NS_PER_MS - 1) / NS_PER_MS);
        call->op.done = on_call_done;
        call->op.ctx = topic;
        topic->call = call;
        leader_call_start(call);
    }
}

static void give_up(struct broker_shard *broker, struct op *op, const char *message)
{
    leader_call_cancel(((struct topic_op *)op)->call);
    queue_remove(op);
    op_fail_as(broker, op, STATUS_TIMEOUT, message);
}

/* -- Waiting -- */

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
    uint64_t wait_end_ns = op->deadline_ns - (op->deadline_ns - op->since_ns) / 4;
    if (!has_new || !exists || topic->args.is_dry_run || broker->now_ns >= wait_end_ns) {
        return false;
    }
    const struct view_topic *found = view_topic_by_name(view, topic->args.name);
    const struct view_partition *partition = view_partition(found, topic->led_count);
    while (partition && !view_is_electing(view, partition)) {
        partition = view_partition(found, ++topic->led_count);
    }
    return partition != nullptr;
}

bool forwarder_step(struct broker_shard *broker, int64_t view_end)
{
    struct forwarder *forwarder = &broker->manager->forwarder;
    bool is_sweep = broker->now_ns >= forwarder->sweep_ns;
    struct op *next = nullptr;
    int count = 0;

    if (is_sweep) {
        forwarder->sweep_ns = broker->now_ns + SWEEP_NS;
    }
    for (struct op *op = forwarder->unanswered.first; op && (is_sweep || count < WINDOW_OPS);
         op = next) {
        next = op->next;
        if (op->deadline_ns <= broker->now_ns) {
            give_up(broker, op,
                    "timed out waiting for the controller, and the change may still be made; "
                    "check that a majority of the nodes is up");
            continue;
        }
        struct topic_op *topic = (struct topic_op *)op;
        if (count < WINDOW_OPS && !topic->call) {
            start_call(broker, topic);
        }
        count++;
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
            give_up(broker, op,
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
    struct pyr_error error;

    if (op->kind == OP_GROUP_CONFIG_ALTER && !op_name_author(op, &topic->args.author)) {
        op_complete(broker, op, STATUS_NO_MEMORY);
        return;
    }
    if (!op->session->is_internal) {
        topic->args.account = op->account;
        topic->args.account_name = session_account_name(op->session);
        topic->args.sees_owners = op_viewer(op, broker).sees_all;
    }
    if (topic->is_direct) {
        controller_enqueue(broker, op);
        return;
    }
    const struct wire_message message = {.kind = WIRE_METADATA_CHANGE,
                                         .version = WIRE_VERSION,
                                         .as.metadata_change = topic->args};
    op->deadline_ns = op_timeout_ns(op);
    if (wire_check_limits(&message, &error) != PYR_OK) {
        err_wrap(&error, "the change is too large for one request");
        op_fail(broker, op, &error, (struct node_id){0});
        return;
    }
    topic->args.action = forwarded_action(op->kind);
    topic->args.log = op->log;
    prng_fill(&broker->prng, (struct bytes_mut){topic->args.request.value, REQUEST_ID_BYTES});
    queue_push(&broker->manager->forwarder.unanswered, op);
}

void forwarder_fail_all(struct broker_shard *broker)
{
    struct forwarder *forwarder = &broker->manager->forwarder;
    const char *message = "the node is stopping; the change may still be applied";

    while (forwarder->unanswered.first) {
        give_up(broker, forwarder->unanswered.first, message);
    }
    queue_fail_all(broker, &forwarder->answered, STATUS_TIMEOUT, message, (struct node_id){0});
}
