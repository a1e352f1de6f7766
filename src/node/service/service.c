/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs an operation (a decoded client request) on the shard responsible for it: validates it, calls
 * its handler, and completes it. routing.c moves operations to that shard and back.
 */
#include "node/service/service.h"

#include <string.h>

#include "base/time_units.h"
#include "config/config_limits.h"
#include "node/controller/metadata_manager.h"
#include "node/leadership.h"
#include "node/service/fetch.h"
#include "node/service/group_host.h"
#include "node/service/produce.h"
#include "node/service/table_host.h"
#include "node/service/tracing.h"

/* -- Statuses -- */

static const struct {
    enum pyr_err err;
    const char *text;
} statuses[STATUS_COUNT] = {

#define STATUS(name, err, text) {err, text},
#include "node/service/status.def"
#undef STATUS
};

enum pyr_err status_error(enum status status)
{
    return statuses[status].err;
}

const char *status_text(enum status status)
{
    return statuses[status].text;
}

enum status status_of(enum pyr_err err)
{
    for (int status = 0; status < STATUS_COUNT; status++) {
        if (statuses[status].err == err) {
            return (enum status)status;
        }
    }
    return STATUS_STORAGE_ERROR; /* The remaining codes describe files that cannot be used. */
}

/* -- The kinds of operation -- */

static void metadata_start(struct broker_shard *broker, struct op *op)
{
    struct metadata_op *metadata = (struct metadata_op *)op;

    metadata->read(metadata, broker);
    op_complete(broker, op, op->status);
}

#define WRITE_RULES .start_on = produce_start, .cancel = produce_cancel, .is_write = true
#define GROUP_RULES .start_on = group_enqueue
#define WAIT_RULES  GROUP_RULES, .cancel = group_cancel, .is_long_poll = true
#define TABLE_RULES .start_on = table_read_start, .cancel = table_read_cancel, .is_read = true
#define ADMIN_RULES .start = forwarder_start, .needs_shard_0 = true, AUDITED

#define NEEDS(what, on) .operation = ACL_##what, .resource = ACL_##on
#define LISTING         .is_listing = true
#define AUDITED         .is_audited = true

/* clang-format off */
static const struct op_rules rules[OP_KIND_COUNT] = {
    [OP_PRODUCE] = {.name = "produce", NEEDS(WRITE, TOPIC), WRITE_RULES},
    [OP_RAISE_TOKEN] = {.name = "raise_token", NEEDS(WRITE, TOPIC), WRITE_RULES},
    [OP_DELETE_RECORDS] = {.name = "delete_records", NEEDS(DELETE, TOPIC), WRITE_RULES, AUDITED},
    [OP_FETCH] = {.name = "fetch", NEEDS(READ, TOPIC), .start_on = fetch_start,
                  .cancel = fetch_cancel, .is_read = true, .is_long_poll = true},
    [OP_FIND_OFFSET] = {.name = "list_offsets", NEEDS(DESCRIBE, TOPIC),
                        .start_on = list_offsets_start, .is_read = true},
    [OP_PRODUCER_ID] = {.name = "producer_id", NEEDS(IDEMPOTENT_WRITE, CLUSTER),
                        .start = producer_id_start, .needs_shard_0 = true},

    [OP_TABLE_READ] = {.name = "table_read", NEEDS(READ, TOPIC), TABLE_RULES},
    [OP_TABLE_SCAN] = {.name = "table_scan", NEEDS(READ, TOPIC), TABLE_RULES},
    [OP_TABLE_STAT] = {.name = "table_stat", NEEDS(DESCRIBE, TOPIC), TABLE_RULES},
    [OP_TABLE_WRITE] = {.name = "table_write", NEEDS(WRITE, TOPIC), WRITE_RULES},

    [OP_OFFSETS_COMMIT] = {.name = "offsets_commit", NEEDS(READ, GROUP), GROUP_RULES},
    [OP_OFFSETS_FETCH] = {.name = "offsets_fetch", NEEDS(DESCRIBE, GROUP), GROUP_RULES},
    [OP_OFFSETS_DELETE] = {.name = "offsets_delete", NEEDS(DELETE, GROUP), GROUP_RULES, AUDITED},
    [OP_GROUP_JOIN] = {.name = "group_join", NEEDS(READ, GROUP), WAIT_RULES},
    [OP_GROUP_SYNC] = {.name = "group_sync", NEEDS(READ, GROUP), WAIT_RULES},
    [OP_GROUP_HEARTBEAT] = {.name = "group_heartbeat", NEEDS(READ, GROUP), GROUP_RULES},
    [OP_GROUP_LEAVE] = {.name = "group_leave", NEEDS(READ, GROUP), GROUP_RULES},
    [OP_GROUP_LIST] = {.name = "group_list", LISTING, GROUP_RULES},
    [OP_GROUP_DESCRIBE] = {.name = "group_describe", NEEDS(DESCRIBE, GROUP), GROUP_RULES},
    [OP_GROUP_DELETE] = {.name = "group_delete", NEEDS(DELETE, GROUP), GROUP_RULES, AUDITED},

    [OP_TOPIC_CREATE] = {.name = "topic_create", NEEDS(CREATE, TOPIC), ADMIN_RULES},
    [OP_TOPIC_ALTER] = {.name = "topic_alter", NEEDS(ALTER_CONFIGS, TOPIC), ADMIN_RULES},
    [OP_TOPIC_DELETE] = {.name = "topic_delete", NEEDS(DELETE, TOPIC), ADMIN_RULES},
    [OP_TOPIC_RESTORE] = {.name = "topic_restore", NEEDS(CREATE, TOPIC), ADMIN_RULES},
    [OP_REASSIGN] = {.name = "reassign", NEEDS(ALTER, CLUSTER), ADMIN_RULES},
    [OP_FORCE_RECONFIGURE] = {.name = "force_reconfigure", NEEDS(ALTER, CLUSTER),
                              .start_on = force_reconfigure_start, AUDITED},
    [OP_LEADER_MOVE] = {.name = "leader_move", NEEDS(ALTER, CLUSTER),
                        .start_on = leader_move_start, AUDITED},
    [OP_LEADER_REQUEST] = {.name = "leader_request", NEEDS(ALTER, CLUSTER),
                           .start = leader_request_start, AUDITED},
    [OP_DECOMMISSION] = {.name = "decommission", NEEDS(ALTER, CLUSTER),
                         .start = controller_enqueue, .needs_shard_0 = true, AUDITED},
    [OP_NODE_ADD] = {.name = "node_add", NEEDS(ALTER, CLUSTER),
                     .start = controller_enqueue, .needs_shard_0 = true, AUDITED},
    [OP_LOG_USAGE] = {.name = "log_usage", NEEDS(DESCRIBE, CLUSTER), .start = log_usage_start,
                      .is_read = true},
    [OP_NODE_STATUS] = {.name = "node_status", LISTING, .start = node_status_start,
                        .is_read = true},
    [OP_METADATA] = {.name = "metadata", LISTING, .start = metadata_start, .is_read = true},
    [OP_ACCESS_ALTER] = {.name = "access_alter", NEEDS(ALTER, CLUSTER), ADMIN_RULES},

    [OP_ACCESS_LIST] = {.name = "access_list", NEEDS(DESCRIBE, CLUSTER),
                        .start = access_list_start, .needs_shard_0 = true, .is_read = true},
    [OP_LOGIN] = {.name = "login", .start = login_start},
};

/* clang-format on */

const struct op_rules *op_rules_of(const struct op *op)
{
    ASSERT(op->kind < OP_KIND_COUNT);

    return &rules[op->kind];
}

/* -- Checks -- */

/* @hosted is the partition that @op addresses, or NULL. */
static enum status check_internal(const struct op *op,
                                  const struct hosted_partition *hosted,
                                  struct pyr_error *reterr)
{
    /* A client's write would break the state machine of an internal log on all replicas. */
    if (hosted && rules[op->kind].is_write && hosted->is_internal) {
        (void)err_set(reterr, PYR_ERR_INVALID,
                      "log '%s' is internal and cannot be written by clients",
                      hosted->partition->name);
        return STATUS_INTERNAL_TOPIC;
    }
    return STATUS_OK;
}

/* Return PYR_OK if @hosted can serve @op, or else the reason. A partition's only replica has no
 * peer to tell it that the partition has moved to another node, so it refuses operations until this
 * node's cluster metadata is up to date. That rule does not apply to offset lookups or READ_LOCAL
 * fetches. */
static enum pyr_err check_available(const struct hosted_partition *hosted,
                                    const struct op *op,
                                    struct pyr_error *reterr)
{
    const struct consensus *consensus = replica_consensus(hosted->replica);

    if (op->kind == OP_FORCE_RECONFIGURE ||
        (op->kind == OP_FETCH && ((const struct fetch_op *)op)->level == READ_LOCAL)) {
        return PYR_OK;
    }
    if (consensus->role == CONSENSUS_STOPPED) {
        return replica_health(hosted->replica, reterr);
    }
    if (consensus->set.member_count == 1 &&
        hosted->broker->node->identity->is_metadata_stale) { /* NOD-6 */
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s': this disk has lost cluster metadata, so this node cannot tell "
                       "whether it still owns the log; see 'pyralog why'",
                       hosted->partition->name);
    }
    if (hosted_is_unconfirmed(hosted) && op->kind != OP_FIND_OFFSET) { /* NOD-7 */
        return err_set(reterr, PYR_ERR_NOT_LEADER,
                       "log '%s': waiting for the controller to confirm that this node still owns "
                       "the only replica; see 'pyralog why'",
                       hosted->partition->name);
    }
    return PYR_OK;
}

enum status op_check_epoch(const struct hosted_partition *hosted, const struct op *op)
{
    int32_t epoch = op->has_leader_epoch ? hosted_leader_epoch(hosted) : op->leader_epoch;

    return op->leader_epoch == epoch  ? STATUS_OK
           : op->leader_epoch < epoch ? STATUS_FENCED_LEADER_EPOCH
                                      : STATUS_UNKNOWN_LEADER_EPOCH;
}

/* -- Running -- */

static void dispatch_to_partition(struct hosted_partition *hosted, struct op *op)
{
    struct pyr_error error;
    enum status status = op_check_epoch(hosted, op);

    if (check_available(hosted, op, &error) != PYR_OK) {
        /* This status makes the client try another replica. */
        op_fail_as(hosted->broker, op, STATUS_NOT_LEADER, error.message);
    } else if (status != STATUS_OK) {
        op->leader = hosted_leader(hosted);
        op_complete(hosted->broker, op, status);
    } else {
        rules[op->kind].start_on(hosted, op);
    }
}

void op_dispatch(struct broker_shard *broker, struct op *op)
{
    const struct op_rules *rule = op_rules_of(op);
    struct hosted_partition *hosted = rule->start_on ? hosted_find(broker, &op->log) : NULL;
    struct pyr_error error;
    enum status status = check_internal(op, hosted, &error);

    /* A group join or sync waits for the other members. A fetch sets its own stages. */
    trace_enter(&op->timer, rule->is_long_poll ? TRACE_WAIT : TRACE_EXECUTE, broker->now_ns);
    if (status != STATUS_OK) {
        op_fail_as(broker, op, status, error.message);
    } else if (broker->is_stopping && op->kind != OP_NODE_STATUS) {
        op_fail_as(broker, op, STATUS_NOT_LEADER, "the node is stopping");
    } else if (hosted) {
        dispatch_to_partition(hosted, op);
    } else if (rule->start_on) {
        /* Respond NOT_LEADER so that the client retries: the replica may be about to open, and only
         * the controller can tell that a log does not exist. */
        op_fail_as(broker, op, STATUS_NOT_LEADER, "this node has no open replica of that log");
    } else {
        rule->start(broker, op);
    }
}

void op_cancel(struct broker_shard *broker, struct op *op)
{
    const struct op_rules *rule = op_rules_of(op);
    struct hosted_partition *hosted =
        op->queue && rule->cancel ? hosted_find(broker, &op->log) : NULL;

    op->is_canceled = true;
    if (hosted) {
        rule->cancel(hosted, op);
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

    op->message = copy ? memcpy(copy, message, bytes) : NULL;
}

void op_complete(struct broker_shard *broker, struct op *op, enum status status)
{
    ASSERT(!op->queue);

    if (status == STATUS_OK && op->results.has_failed) {
        bool is_full = op->results.bytes > op->results.bytes_max / 2;
        status = is_full ? STATUS_TOO_LARGE : STATUS_NO_MEMORY;
        op->message = is_full ? "the response is too large; request fewer items at a time" : NULL;
    }
    op->status = status;
    op->message = op->message ? op->message : status_text(status);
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
    op->next = NULL;
    op->previous = queue->last;
    *(queue->last ? &queue->last->next : &queue->first) = op;
    queue->last = op;
}

void queue_push_front(struct op_queue *queue, struct op *op)
{
    ASSERT(!op->queue);

    op->queue = queue;
    op->next = queue->first;
    op->previous = NULL;
    *(queue->first ? &queue->first->previous : &queue->last) = op;
    queue->first = op;
}

static void queue_unlink(struct op_queue *queue, struct op *op)
{
    *(op->previous ? &op->previous->next : &queue->first) = op->next;
    *(op->next ? &op->next->previous : &queue->last) = op->previous;
    op->queue = NULL;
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
                    const struct pyr_error *error,
                    struct node_id leader)
{
    while (queue->first) {
        op_fail(broker, queue_pop(queue), error, leader);
    }
}
