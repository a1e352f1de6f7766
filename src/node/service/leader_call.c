/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/leader_call.h"

#include "base/time_units.h"
#include "node/internal.h"
#include "node/shard/metadata_view.h"

/* How long to wait for the leader's response before sending a request again. */
#define RESEND_NS (500 * NS_PER_MS)
/* How long to wait before retrying a request to a leader after a transient failure. */
#define CALL_RETRY_NS (40 * NS_PER_MS)
#define CALL_SWEEP_NS (20 * NS_PER_MS)

enum {
    STEP_CALLS_MAX = 1024,
    /* Extra delay before a resend, per byte of the request, so that a large request has time to
     * arrive. */
    RESEND_NS_PER_BYTE = 250,
};

/* A hash table entry for one request to a partition's leader. This shard has either sent the
 * request or is serving it. The tables are in struct leader_calls. */
struct request_entry {
    struct list_node link;
    struct wire_uuid id;
    struct node_id peer; /* The node to which the request last went, or from which it came. */
    uint32_t caller_shard;
};

struct call {
    struct message_op base;
    /* The call's entry in the table `waiting`, until the call has ended. */
    struct request_entry entry;
    uint64_t resend_ns;
    /* Do not free this request when its `done` callback returns; see leader_call_keep(). */
    bool is_kept;
};

static_assert(sizeof(struct call) <= OP_BLOCK_BYTES, "a call fits into an operation's block");
static_assert(LEADER_CALL_BUCKETS == UINT8_MAX + 1, "an id's first byte selects the bucket");
static_assert(WIRE_CALL_BYTES_MAX <= BROKER_ROWS_BYTES, "nested frames are built in broker->rows");

/* The names of the statuses. A response carries the name, because the numbers differ between
 * versions. */
static const char *const status_names[STATUS_COUNT] = {
#define STATUS(name, ...) #name,
#include "node/service/status.def"
#undef STATUS
};

static struct request_entry *find_request_entry(struct list *table, const struct wire_uuid *id)
{
    LIST_FOREACH (link, &table[id->value[0]]) {
        struct request_entry *entry = container_of(link, struct request_entry, link);
        if (memcmp(&entry->id, id, sizeof *id) == 0) {
            return entry;
        }
    }
    return nullptr;
}

static enum wire_kind request_kind(const struct op *op)
{
    return wire_ops[op->kind].request;
}

static enum wire_kind response_kind(const struct op *op)
{
    return (enum wire_kind)((int)request_kind(op) + 1);
}

/* Encode @message in @out, in the protocol version of node @to, so that it can be nested in a
 * LEADER_CALL or its response. Return an empty range on failure. */
static struct bytes encode_nested(struct broker_shard *broker,
                                  struct node_id to,
                                  struct wire_message *message,
                                  struct bytes_mut out)
{
    const struct peer *peer = broker_find_peer(broker, to);

    message->version = peer ? peer->version : WIRE_VERSION;
    bool fits = wire_encode(message, out, &out.count, nullptr) == PYR_OK;
    return (struct bytes){out.data, fits ? out.count : 0};
}

/* -- Responses -- */

static void end_call(struct call *call, enum status status)
{
    struct op *op = &call->base.op;

    op->status = op->results.has_failed ? STATUS_NO_MEMORY : status;
    list_remove(&call->entry.link);
    if (!op->queue) {
        queue_push(&op->origin->calls.due, op);
    }
    op->origin->service.needs_step = true;
}

/* Handle the leader's @response to the call with the request id @id. End the call, or schedule a
 * resend if the failure is temporary. */
static void on_call_response(struct broker_shard *broker,
                             const struct wire_uuid *id,
                             enum status status,
                             struct wire_message response)
{
    struct request_entry *entry = find_request_entry(broker->calls.waiting, id);
    struct call *call = entry ? container_of(entry, struct call, entry) : nullptr;
    enum pyr_err err = response.as.outcome.error;
    char text[WIRE_MESSAGE_BYTES_MAX + 1];

    if (!call || response.kind != response_kind(&call->base.op)) {
        return;
    }
    if (err == PYR_ERR_NOT_LEADER || err == PYR_ERR_TIMEOUT || status == STATUS_BUSY) {
        call->resend_ns = MIN(call->resend_ns, broker->now_ns + CALL_RETRY_NS);
        return;
    }
    if (err != PYR_OK) {
        string_copy(response.as.outcome.message, text, sizeof text);
        op_set_message(&call->base.op, text);
    }
    op_copy_message(&call->base.op, &response, true);
    if (!call->base.op.results.has_failed) {
        call->base.result = response.as;
    }
    end_call(call, status);
}

static void on_nested_response(struct broker_shard *broker,
                               const struct wire_leader_call_response *body)
{
    struct wire_message response;
    if (!broker_decode(broker, &(struct broker_frame){.bytes = body->frame}, &response)) {
        return;
    }
    enum status status = STATUS_OK;
    while (status < STATUS_COUNT &&
           !bytes_equal(body->status, bytes_of_text(status_names[status]))) {
        status++;
    }
    if (status == STATUS_COUNT) { /* The peer sent a status name that this version does not know. */
        status = status_of(response.as.outcome.error);
    }
    on_call_response(broker, &body->request, status, response);
}

/* -- The leader's node -- */

static struct wire_message response_of(const struct op *op, enum status status)
{
    struct wire_message response = {.kind = response_kind(op), .version = WIRE_VERSION};
    const char *text = status == op->status ? op->message : status_text(status);

    memset(&response.as, 0, sizeof response.as); /* An initializer may skip most of a union. */
    if (status == op->status && !op->results.has_failed) {
        response.as = ((const struct message_op *)op)->result;
    }
    response.as.outcome.error = status_error(status);
    response.as.outcome.message = bytes_of_text(text);
    return response;
}

static void respond_to_call(struct broker_shard *broker,
                            const struct request_entry *entry,
                            struct op *op)
{
    enum status status = op->status;
    struct wire_message response = response_of(op, status);

    if (wire_head_bytes(&response) > WIRE_CALL_BYTES_MAX) {
        status = STATUS_TOO_LARGE;
        response = response_of(op, status);
    }
    if (node_id_equal(entry->peer, broker->node->self.node)) {
        on_call_response(broker, &entry->id, status, response);
        return;
    }
    const struct bytes frame = encode_nested(broker, entry->peer, &response,
                                             (struct bytes_mut){broker->rows, WIRE_CALL_BYTES_MAX});
    response = (struct wire_message){
        .kind = WIRE_LEADER_CALL_RESPONSE,
        .shard = entry->caller_shard,
        .as.leader_call_response = {entry->id, bytes_of_text(status_names[status]), frame}};
    broker_send(broker, entry->peer, BROKER_PRIORITY_DATA, &response);
}

static void on_served(struct op *op)
{
    struct broker_shard *broker = op->origin;
    struct request_entry *entry = op->ctx;

    if (!broker->is_halted) {
        respond_to_call(broker, entry, op);
    }
    list_remove(&entry->link);
    broker->calls.served_count--;
    io_free(broker->io, entry);
    service_op_destroy(op);
}

/* Copy the kind and the arguments of @request into @op. Return false if memory runs out, or if
 * peers may not request that operation. */
static bool copy_request(struct op *op, struct wire_message request)
{
    const struct wire_op *row = wire_op_of(request.kind);

    op_copy_message(op, &request, true);
    if (op->results.has_failed) {
        return false;
    }
    if (!row || !op_rules_of(&(struct op){.kind = row->kind})->is_called_by_peers) {
        return false;
    }
    op->kind = row->kind;
    ((struct message_op *)op)->args = request.as;
    return true;
}

/* Submit the @request of node @from as a local operation, unless it is already running. If it
 * cannot start now, drop it; the sending node will resend it. */
static void serve_call(struct broker_shard *broker,
                       struct node_id from,
                       const struct wire_leader_call *header,
                       const struct wire_message *request)
{
    struct leader_calls *calls = &broker->calls;
    bool can_start = !broker->is_stopping && calls->served_count < LEADER_CALLS_MAX &&
                     !find_request_entry(calls->served, &header->request);
    struct op *op = can_start ? service_op_create(broker) : nullptr;
    if (!op) {
        return;
    }
    struct request_entry *entry =
        io_alloc(broker->io, sizeof *entry, alignof(struct request_entry));
    if (!entry || !copy_request(op, *request)) {
        io_free(broker->io, entry);
        service_op_destroy(op);
        return;
    }
    *entry = (struct request_entry){.id = header->request,
                                    .peer = from,
                                    .caller_shard = header->caller_shard};
    list_push_back(&calls->served[entry->id.value[0]], &entry->link);
    calls->served_count++;
    op->done = on_served;
    op->ctx = entry;
    op->log = header->log;
    op->shard_key = request->shard;
    op->timeout_ms = header->timeout_ms;
    service_submit(&calls->session, op);
}

void leader_calls_on_message(struct broker_shard *broker, const struct wire_message *message)
{
    const union wire_any *body = &message->as;
    struct wire_message request;

    if (message->kind == WIRE_LEADER_CALL_RESPONSE) {
        on_nested_response(broker, &body->leader_call_response);
    } else if (broker_decode(broker, &(struct broker_frame){.bytes = body->leader_call.frame},
                             &request)) {
        serve_call(broker, message->sender.node, &body->leader_call, &request);
    }
}

/* -- The caller -- */

static struct wire_message call_request_of(const struct message_op *op)
{
    return (struct wire_message){.kind = request_kind(&op->op),
                                 .version = WIRE_VERSION,
                                 .as = op->args};
}

static void send_call(struct broker_shard *broker, struct call *call, uint32_t shard_key)
{
    const struct op *op = &call->base.op;
    struct node_id to = call->entry.peer;
    struct wire_message request = call_request_of(&call->base);
    struct wire_leader_call header = {
        .request = call->entry.id,
        .caller_shard = broker->index,
        .log = op->log,
        .timeout_ms = (uint32_t)((op->deadline_ns - broker->now_ns) / NS_PER_MS)};

    request.shard = shard_key;
    if (node_id_equal(to, broker->node->self.node)) {
        serve_call(broker, to, &header, &request);
        return;
    }
    struct bytes_mut out = {broker->rows, wire_head_bytes(&request)};
    uint8_t *large = nullptr;
    if (out.count > WIRE_CALL_BYTES_MAX) {
        out.data = large = io_alloc_raw(broker->io, out.count, 1);
        call->resend_ns += out.count * RESEND_NS_PER_BYTE;
    }
    if (!out.data) {
        return;
    }
    header.frame = encode_nested(broker, to, &request, out);
    request.kind = WIRE_LEADER_CALL;
    request.as.leader_call = header;
    broker_send(broker, to, BROKER_PRIORITY_DATA, &request);
    io_free(broker->io, large);
}

/* End the waiting @call if its deadline has passed. Otherwise send it, unless it was recently sent
 * to the current leader. */
static void advance_call(struct broker_shard *broker, struct call *call)
{
    const struct op *op = &call->base.op;

    if (broker->is_halted || op->deadline_ns <= broker->now_ns) {
        end_call(call, broker->is_halted ? STATUS_CANCELED : STATUS_TIMEOUT);
        return;
    }
    const struct metadata_view *view = service_metadata(broker);
    const struct view_partition *partition = view_partition_by_log(view, &op->log);
    struct node_id leader = partition ? view_leader(partition).node : view->controller;
    bool is_known =
        node_id_equal(leader, broker->node->self.node) || broker_find_peer(broker, leader);
    bool is_due = broker->now_ns >= call->resend_ns && !MUTANT(leader_call_sent_once);

    if (is_known && (is_due || !node_id_equal(leader, call->entry.peer))) {
        call->entry.peer = leader;
        call->resend_ns = broker->now_ns + RESEND_NS;
        send_call(broker, call, partition ? partition->shard_key : 0);
    }
}

struct message_op *leader_call_create(struct broker_shard *broker,
                                      enum op_kind kind,
                                      const struct log_id *log)
{
    bool has_space = !broker->is_halted && broker->calls.call_count < LEADER_CALLS_MAX;
    struct op *op = has_space ? service_op_create(broker) : nullptr;

    if (op) {
        op->kind = kind;
        op->log = *log;
        op->is_outgoing = true;
        broker->calls.call_count++;
        ASSERT(op_rules_of(op)->is_called_by_peers);
    }
    return (struct message_op *)op;
}

void leader_call_start(struct message_op *op)
{
    struct call *call = (struct call *)op;
    struct broker_shard *broker = op->op.origin;
    struct leader_calls *calls = &broker->calls;
    struct wire_message request = call_request_of(op);

    prng_fill(&broker->prng, (struct bytes_mut){call->entry.id.value, REQUEST_ID_BYTES});
    op_copy_message(&op->op, &request, true);
    op->args = request.as;
    op->op.deadline_ns = broker->now_ns + op->op.timeout_ms * NS_PER_MS;
    list_push_back(&calls->waiting[call->entry.id.value[0]], &call->entry.link);
    /* The call is sent by the next leader_calls_step(), so that a handler on this node never runs
     * inside its caller. */
    queue_push(&calls->due, &op->op);
    broker->service.needs_step = true;
    calls->sweep_ns = MIN(calls->sweep_ns, broker->now_ns + CALL_SWEEP_NS);
    if (op->op.results.has_failed || wire_check_limits(&request, nullptr) != PYR_OK) {
        end_call(call, STATUS_TOO_LARGE);
    }
}

void leader_call_keep(struct message_op *op)
{
    ((struct call *)op)->is_kept = true;
}

void leader_call_cancel(struct message_op *op)
{
    struct call *call = (struct call *)op;
    if (!call) {
        return;
    }
    if (list_is_linked(&call->entry.link)) {
        list_remove(&call->entry.link);
    }
    if (op->op.queue) {
        queue_remove(&op->op);
    }
    op->op.origin->calls.call_count--;
    service_op_destroy(&op->op);
}

static void on_relayed(struct op *call)
{
    struct message_op *op = call->ctx;
    struct wire_message response = response_of(call, call->status);

    op_copy_message(&op->op, &response, true);
    if (!op->op.results.has_failed) {
        op->result = response.as;
    }
    op_set_message(
        &op->op,
        call->status == STATUS_TIMEOUT
            ? "timed out waiting for the controller; check that a majority of the nodes is up"
            : call->message);
    op_complete(call->origin, &op->op, call->status);
}

void leader_call_relay(struct broker_shard *broker, struct message_op *op)
{
    /* Client requests that are relayed to the controller may fill only half of the shard's limit on
     * outstanding requests to leaders. The rest is kept for the node's own requests. */
    struct message_op *call = broker->calls.call_count < LEADER_CALLS_MAX / 2
                                  ? leader_call_create(broker, op->op.kind, &op->op.log)
                                  : nullptr;
    if (!call) {
        op_complete(broker, &op->op, STATUS_BUSY);
        return;
    }
    call->args = op->args;
    call->op.timeout_ms = op->op.timeout_ms;
    call->op.done = on_relayed;
    call->op.ctx = op;
    leader_call_start(call);
}

static void sweep(struct broker_shard *broker)
{
    struct leader_calls *calls = &broker->calls;

    calls->sweep_ns = calls->call_count > 0 ? broker->now_ns + CALL_SWEEP_NS : UINT64_MAX;
    for (int bucket = 0; calls->call_count > 0 && bucket < LEADER_CALL_BUCKETS; bucket++) {
        LIST_FOREACH (link, &calls->waiting[bucket]) {
            advance_call(broker, container_of(link, struct call, entry.link));
        }
    }
}

void leader_calls_step(struct broker_shard *broker)
{
    struct leader_calls *calls = &broker->calls;

    if (broker->is_halted) {
        sweep(broker);
    }
    for (int count = 0; calls->due.first && (count < STEP_CALLS_MAX || broker->is_halted);
         count++) {
        struct op *op = queue_pop(&calls->due);
        struct call *call = (struct call *)op;
        if (list_is_linked(&call->entry.link)) {
            advance_call(broker, call);
            continue;
        }
        if (!op->message) {
            op->message = status_text(op->status);
        }
        op->done(op);
        if (!call->is_kept) {
            leader_call_cancel(&call->base);
        }
    }
    if (broker->now_ns >= calls->sweep_ns) {
        /* Resend only after the new calls have been sent, so that those go out in order. */
        sweep(broker);
    }
    if (calls->due.first) {
        broker->service.needs_step = true;
    }
}

void leader_calls_open(struct broker_shard *broker)
{
    struct leader_calls *calls = &broker->calls;

    session_init(&calls->session, broker, "another node");
    calls->session.is_trusted = calls->session.is_internal = true;
}
