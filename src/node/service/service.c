/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs an operation (a decoded client request) on the shard responsible for it: validates it, calls
 * its handler, and completes it. routing.c moves operations to that shard and back.
 */
#include "node/service/service.h"

#include <string.h>

#include "base/time_units.h"
#include "config/config_limits.h"
#include "node/internal.h"
#include "node/service/accounting.h"
#include "node/service/client_memory.h"
#include "node/service/tracing.h"
#include "wire/schema.h"

/* -- Statuses -- */

static const struct {
    enum pyr_err err;
    const char *text;
} status_rows[STATUS_COUNT] = {

#define STATUS(name, err, kafka, text) {err, text},
#include "node/service/status.def"
#undef STATUS
};

enum pyr_err status_error(enum status status)
{
    return status_rows[status].err;
}

const char *status_text(enum status status)
{
    return status_rows[status].text;
}

enum status status_of(enum pyr_err err)
{
    if (err == PYR_ERR_NO_FILES) {
        /* Clients retry this status, which suits a temporary lack of file descriptors too. */
        return STATUS_NO_MEMORY;
    }
    for (int status = 0; status < STATUS_COUNT; status++) {
        if (status_rows[status].err == err) {
            return (enum status)status;
        }
    }
    return STATUS_STORAGE_ERROR; /* The remaining codes describe files that cannot be used. */
}

/* -- The kinds of operation -- */

/* The abbreviations that wire/ops.def uses. */
#define NEEDS(what, on) .operation = ACL_##what, .resource = ACL_##on
#define LISTING         .is_listing = true
#define AUDITED         .is_audited = true
#define BY_PEERS        .is_called_by_peers = true
#define LARGE           .is_large = true
#define APPENDS         .is_write = true
#define READS           .is_read = true
#define LONG_POLL       .is_long_poll = true
#define ON_SHARD_0      .needs_shard_0 = true
#define FORWARDABLE     ON_SHARD_0, .is_forwardable = true

static const struct op_rules rules[OP_KIND_COUNT] = {
#define OP(kind, text, request, target, callers, ...) {.name = (text), __VA_ARGS__},
#include "wire/ops.def"
};

struct acl_action op_permission(enum op_kind kind, struct bytes name)
{
    ASSERT(kind < OP_KIND_COUNT && rules[kind].operation != 0);

    return (struct acl_action){rules[kind].operation, rules[kind].resource, name};
}

const struct op_rules *op_rules_of(const struct op *op)
{
    ASSERT(op->kind < OP_KIND_COUNT);

    return &rules[op->kind];
}

void service_bind_handlers(struct broker_shard *broker,
                           const struct op_handler *handlers,
                           size_t count)
{
    for (size_t index = 0; index < count; index++) {
        const struct op_handler *handler = &handlers[index];
        struct op_handler *bound = &broker->service.handlers[handler->kind];
        ASSERT(!handler->start != !handler->start_on);
        ASSERT(!bound->start && !bound->start_on);
        *bound = *handler;
    }
}

const struct op_handler *op_handler_of(const struct broker_shard *broker, const struct op *op)
{
    ASSERT(op->kind < OP_KIND_COUNT);

    return &broker->service.handlers[op->kind];
}

void op_copy_message(struct op *op, struct wire_message *message, bool with_texts)
{
    const struct wire_kind_row *row = wire_kind_row(message->kind);
    struct wire_walk walk;
    const char *value;
    const struct wire_field *field;

    if (!with_texts && !wire_has_rows(row->body)) {
        return;
    }
    wire_walk_begin(&walk, row->body, &message->as, message->version);
    while ((field = wire_walk_next(&walk, &value)) != nullptr) {
        struct wire_variable old = wire_variable_get(field, value);
        if (field->type == WIRE_TYPE_TEXT && with_texts) {
            *(struct bytes *)bytes_unconst(value) = region_copy(&op->results, old.text);
        }
        if (field->type != WIRE_TYPE_ROWS || old.count == 0) {
            continue;
        }
        void *rows = region_alloc(&op->results, old.count, field->body->bytes);
        if (!rows) {
            return;
        }
        memcpy(rows, old.rows, old.count * field->body->bytes);
        wire_rows_set(field, bytes_unconst(value), rows, (uint32_t)old.count);
        if (with_texts || wire_has_rows(field->body)) {
            wire_walk_enter(&walk, field, rows, (uint32_t)old.count);
        }
    }
}

/* -- Checks -- */

/* Return PYR_OK if the local replica @hosted can serve @op, or else the reason why not. A
 * partition's only replica refuses operations until this node's cluster metadata is up to date,
 * because no peer would tell it if the partition had moved to another node. Offset lookups and
 * READ_LOCAL fetches are exempt from that rule. */
static enum pyr_err check_available(const struct hosted_partition *hosted,
                                    const struct op *op,
                                    struct pyr_error *reterr)
{
    const struct replica_status status = replica_status(hosted->replica);

    bool is_local_fetch =
        op->kind == OP_FETCH && ((const struct fetch_op *)op)->level == READ_LOCAL;
    if (op->kind == OP_FORCE_RECONFIGURE || is_local_fetch) {
        return PYR_OK;
    }
    if (status.role == CONSENSUS_STOPPED) {
        return replica_health(hosted->replica, reterr);
    }
    if (status.voters->member_count == 1 &&
        hosted->broker->node->identity->is_metadata_stale) { /* NOD-6 */
        return err_set(
            reterr, PYR_ERR_NOT_LEADER,
            "log '%s': this node's replica of the metadata log has stopped, so it cannot "
            "tell whether it still owns the log; see 'pyralog why'",
            hosted->name);
    }
    if (hosted_is_unconfirmed(hosted) && op->kind != OP_FIND_OFFSET) { /* NOD-7 */
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s': waiting for the controller to confirm that this node still owns "
                       "the only replica; see 'pyralog why'",
                       hosted->name);
    }
    return PYR_OK;
}

enum status op_check_epoch(const struct hosted_partition *hosted, const struct op *op)
{
    int32_t epoch = op->has_leader_epoch ? hosted_leader_epoch(hosted) : op->leader_epoch;

    if (op->leader_epoch < epoch) {
        return STATUS_FENCED_LEADER_EPOCH;
    }
    if (op->leader_epoch > epoch) {
        return STATUS_UNKNOWN_LEADER_EPOCH;
    }
    return STATUS_OK;
}

/* Return whether this node knows for certain that the topic of @log no longer exists. */
static bool is_deleted(struct broker_shard *broker, const struct log_id *log)
{
    const struct metadata_view *view = service_metadata(broker);
    const struct controller_state controller = broker->upcalls->controller_state(broker);
    bool is_current = controller.has_lease && controller.is_caught_up;

    return view_is_ready(view) && !view_partition_by_log(view, log) &&
           (is_current || MUTANT(unknown_log_is_deleted));
}

/* -- Running -- */

size_t op_results_bytes_max(const struct io *io)
{
    /* Allow half of a request's memory, because encoding the response copies the results. */
    return MIN(OP_RESULTS_BYTES_MAX, client_request_bytes_max(io) / 2);
}

/* Limit the size of the results of @op to the memory that its user may still allocate. Reads of a
 * partition are exempt, because they wait until memory is available. Writes are exempt because
 * their results are small. */
static void limit_results(struct broker_shard *broker, struct op *op)
{
    bool waits_for_memory = op_is_fetch(op) || op_handler_of(broker, op)->query_result;
    if (!op->session->is_internal && !op_rules_of(op)->is_write && !waits_for_memory) {
        op->results.bytes_max = session_request_limit(broker->io, op->session, op->results.bytes,
                                                      op->results.bytes_max);
    }
}

static void dispatch_to_partition(struct hosted_partition *hosted, struct op *op)
{
    struct pyr_error error;
    enum status status = op_check_epoch(hosted, op);

    if (check_available(hosted, op, &error) != PYR_OK) {
        /* STATUS_NOT_LEADER makes the client try another replica. */
        op_fail_as(hosted->broker, op, STATUS_NOT_LEADER, error.message);
    } else if (status != STATUS_OK) {
        op->leader = hosted_leader(hosted);
        op_complete(hosted->broker, op, status);
    } else {
        op_handler_of(hosted->broker, op)->start_on(hosted, op);
    }
}

/* Return whether a stopping node still serves @op. It keeps answering metadata requests, so that
 * its clients learn where its partitions have moved. */
static bool runs_during_shutdown(const struct broker_shard *broker, const struct op *op)
{
    return op->kind == OP_NODE_STATUS || (op->kind == OP_METADATA && !broker->is_halted);
}

void op_dispatch(struct broker_shard *broker, struct op *op)
{
    const struct op_rules *rule = op_rules_of(op);
    const struct op_handler *handler = op_handler_of(broker, op);
    struct hosted_partition *hosted = handler->start_on ? hosted_find(broker, &op->log) : nullptr;
    struct pyr_error error;

    /* A long poll, such as a group join or sync, is traced as waiting. A fetch sets its own stages
     * later. */
    trace_enter(&op->timer, rule->is_long_poll ? TRACE_WAIT : TRACE_EXECUTE, broker->now_ns);
    limit_results(broker, op);
    if (hosted && rule->is_write && hosted->is_internal) {
        /* A client's write would break the state machine of an internal log on all replicas. */
        err_fill(&error, PYR_ERR_INVALID, "log '%s' is internal and cannot be written by clients",
                 hosted->name);
        op_fail_as(broker, op, STATUS_INTERNAL_TOPIC, error.message);
    } else if (broker->is_stopping && !runs_during_shutdown(broker, op)) {
        op_fail_as(broker, op, STATUS_NOT_LEADER, "the node is stopping");
    } else if (hosted) {
        dispatch_to_partition(hosted, op);
    } else if (op->is_relayed) {
        leader_call_relay(broker, (struct message_op *)op);
    } else if (handler->start_on && rule->is_called_by_peers && is_deleted(broker, &op->log)) {
        op_complete(broker, op, STATUS_NOT_FOUND);
    } else if (handler->start_on) {
        /* Respond NOT_LEADER so that the client retries: the replica may be about to open, and only
         * the controller can tell that a log does not exist. */
        op_fail_as(broker, op, STATUS_NOT_LEADER, "this node has no open replica of that log");
    } else {
        handler->start(broker, op);
    }
}

void op_cancel(struct broker_shard *broker, struct op *op)
{
    const struct op_handler *handler = op_handler_of(broker, op);
    struct hosted_partition *hosted =
        op->queue && handler->cancel ? hosted_find(broker, &op->log) : nullptr;

    op->is_canceled = true;
    if (hosted) {
        handler->cancel(hosted, op);
    }
}

uint64_t op_timeout_ns(const struct op *op)
{
    uint32_t wait_ms = MIN(op->timeout_ms, REQUEST_MS_MAX);
    bool may_wait = !(op->is_canceled && op_rules_of(op)->is_long_poll);

    return op->since_ns + (may_wait ? wait_ms * NS_PER_MS : 0);
}

/* -- Completing -- */

void op_set_message(struct op *op, const char *message)
{
    size_t bytes = strlen(message) + 1;
    char *copy = region_alloc(&op->results, bytes, 1);

    op->message = copy ? memcpy(copy, message, bytes) : nullptr;
}

void op_complete(struct broker_shard *broker, struct op *op, enum status status)
{
    ASSERT(!op->queue);

    if (status == STATUS_OK && op->results.has_failed &&
        op->results.bytes_max < op_results_bytes_max(broker->io)) {
        status = STATUS_NO_MEMORY;
        op->message =
            "the response does not fit into the memory that is free for this user; retry, "
            "request fewer items at a time, or raise limits.memory";
    } else if (status == STATUS_OK && op->results.has_failed) {
        bool is_full = op->results.bytes > op->results.bytes_max / 2;
        status = is_full ? STATUS_TOO_LARGE : STATUS_NO_MEMORY;
        op->message =
            is_full ? "the response is too large; request fewer items at a time" : nullptr;
    }
    const struct hosted_partition *hosted =
        op->leader.value ? hosted_find(broker, &op->log) : nullptr;
    if (hosted && !hosted->is_closing && node_id_equal(op->leader, hosted_leader(hosted))) {
        op->current_epoch = hosted_leader_epoch(hosted);
    }
    op->status = status;
    if (!op->message) {
        op->message = status_text(status);
    }
    tracing_on_complete(broker, op);
    broker_count_op(broker, op);
    health_on_op(broker, op);
    routing_return(broker, op);
}

void op_fail_as(struct broker_shard *broker, struct op *op, enum status status, const char *message)
{
    ASSERT(status != STATUS_OK);

    op_set_message(op, message);
    op_complete(broker, op, status);
}

void op_fail(struct broker_shard *broker,
             struct op *op,
             const struct pyr_error *error,
             struct node_id leader)
{
    op->leader = leader;
    op_fail_as(broker, op, status_of(error->code), error->message);
}

/* -- Queues -- */

void queue_push(struct op_queue *queue, struct op *op)
{
    ASSERT(!op->queue);

    op->queue = queue;
    op->next = nullptr;
    op->previous = queue->last;
    if (queue->last) {
        queue->last->next = op;
    } else {
        queue->first = op;
    }
    queue->last = op;
}

void queue_push_front(struct op_queue *queue, struct op *op)
{
    ASSERT(!op->queue);

    op->queue = queue;
    op->next = queue->first;
    op->previous = nullptr;
    if (queue->first) {
        queue->first->previous = op;
    } else {
        queue->last = op;
    }
    queue->first = op;
}

static void queue_unlink(struct op_queue *queue, struct op *op)
{
    if (op->previous) {
        op->previous->next = op->next;
    } else {
        queue->first = op->next;
    }
    if (op->next) {
        op->next->previous = op->previous;
    } else {
        queue->last = op->previous;
    }
    op->queue = nullptr;
}

void queue_remove(struct op *op)
{
    queue_unlink(op->queue, op);
}

struct op *queue_pop(struct op_queue *queue)
{
    struct op *op = queue->first;

    queue_unlink(queue, op);
    return op;
}

void queue_fail_all(struct broker_shard *broker,
                    struct op_queue *queue,
                    enum status status,
                    const char *message,
                    struct node_id leader)
{
    while (queue->first) {
        queue->first->leader = leader;
        op_fail_as(broker, queue_pop(queue), status, message);
    }
}
