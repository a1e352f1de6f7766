/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/accounting.h"

#include "base/time_units.h"
#include "node/internal.h"

/* A timeout counts against the node's health only if the client has waited at least this long. */
#define PATIENCE_NS (250 * NS_PER_MS)

/* The check for stalled operations examines only this many of the oldest ones. */
enum { CHECKED_OPS_MAX = 16384 };

static bool is_probe(const struct op *op)
{
    return op->kind == OP_FETCH && ((const struct fetch_op *)op)->is_probe;
}

/* -- Statistics -- */

/* Add the records and bytes of the completed @produce to @count. */
static void count_produce(const struct produce_op *produce, struct stats_response *count)
{
    /* A conditional write to a key-value table returns STATUS_CONFLICT if its condition is false.
     * Do not count that as a failure. */
    if (produce->op.kind != OP_PRODUCE && produce->op.status == STATUS_CONFLICT) {
        count->is_failed = false;
    }
    if (count->is_failed) {
        return;
    }
    if (produce->offset_end.value > produce->offset.value) {
        count->records = (uint64_t)(produce->offset_end.value - produce->offset.value);
    }
    count->bytes = produce->batch.count;
}

void broker_count_op(struct broker_shard *broker, struct op *op)
{
    const struct op_handler *handler = op_handler_of(broker, op);
    const struct fetch_op *fetch = (const struct fetch_op *)op;
    struct stats_response count = {.is_failed = status_error(op->status) != PYR_OK};
    enum stats_request category = STATS_REQUEST_ADMIN;

    if (!broker->counters || is_probe(op)) {
        return;
    }
    /* Do not count canceled fetches that returned nothing. One Kafka request can start a fetch on
     * each of many partitions, and cancel all but one. A watch (see op_is_watch) is not a client's
     * request either. */
    bool is_empty_fetch = op_is_fetch(op) && fetch->bytes == 0;
    if (is_empty_fetch && (op->is_canceled || fetch->is_watch)) {
        return;
    }
    if (handler->query_result) {
        category = STATS_REQUEST_KV;
        count.bytes = handler->query_result(op).bytes;
    } else if (op_has_records(op)) {
        category = STATS_REQUEST_PRODUCE;
        count_produce((const struct produce_op *)op, &count);
    } else if (op_is_fetch(op)) {
        category = STATS_REQUEST_FETCH;
        count.bytes = fetch->bytes;
    } else if (op_rules_of(op)->is_read || op->kind == OP_PRODUCER_ID) {
        category = STATS_REQUEST_META;
    }
    count.latency_ns = broker->now_ns - op->since_ns;
    if (category == STATS_REQUEST_FETCH) {
        count.latency_ns -= MIN(count.latency_ns, op->timer.stage_ns[TRACE_WAIT]);
    }
    stats_count(broker->counters, category, &count);
}

/* -- Health -- */

static const struct log_id *log_of(const struct broker_shard *broker, const struct op *op)
{
    return op_handler_of(broker, op)->start_on ? &op->log : &health_no_log;
}

/* Return whether @op may have to wait or be retried even on a healthy node, so that a delay says
 * nothing about the node's health. */
static bool is_delay_expected(struct broker_shard *broker, const struct op *op)
{
    const struct op_rules *rule = op_rules_of(op);
    const struct hosted_partition *hosted = hosted_find(broker, log_of(broker, op));

    /* Failed logins are slowed down, and changes to the cluster wait for earlier ones. */
    bool is_slow_by_design = op->kind == OP_LOGIN || rule->operation == ACL_ALTER;
    bool lacks_replica = op_handler_of(broker, op)->start_on && !hosted;
    return op->is_delay_expected || is_probe(op) || lacks_replica || is_slow_by_design;
}

/* Return whether @op was rejected as "not the leader" although this node knows no other leader to
 * which the client could turn. */
static bool lacks_other_leader(struct broker_shard *broker, const struct op *op)
{
    const struct view_partition *partition =
        view_partition_by_log(service_metadata(broker), log_of(broker, op));
    if (!partition || op->status != STATUS_NOT_LEADER) {
        return false;
    }
    struct node_id leader = view_leader(partition).node;
    return leader.value == 0 || node_id_equal(leader, broker->node->self.node);
}

/* Return whether @op is a fetch of data in tiered storage that returned no records, because it did
 * not wait for the object store. Such a fetch succeeds, but does not show that the object store is
 * readable. */
static bool is_remote_miss(const struct op *op)
{
    const struct fetch_op *fetch = (const struct fetch_op *)op;

    return (op->kind == OP_FETCH || op->kind == OP_SHARE_FETCH) && fetch->is_remote &&
           fetch->offset_next.value == fetch->offset.value;
}

static enum problem_cause cause_of(enum status status)
{
    if (status == STATUS_REMOTE_UNAVAILABLE || status == STATUS_REMOTE_LOST) {
        return CAUSE_REMOTE_READ;
    }
    return status == STATUS_DISK_FULL ? CAUSE_DISK_FULL : CAUSE_UNKNOWN;
}

void health_on_op(struct broker_shard *broker, const struct op *op)
{
    bool is_stall = false;
    bool is_refusal = op->status == STATUS_TABLE_FULL || op->status == STATUS_GROUP_NO_SPACE ||
                      op->status == STATUS_TXN_FULL || op->status == STATUS_TOO_MANY_PRODUCERS ||
                      op->status == STATUS_NOT_ENOUGH_REPLICAS;

    if (is_probe(op)) {
        return;
    }
    switch ((int)status_error(op->status)) {
    case PYR_OK:
        if (!op_is_empty_watch(op) && !is_remote_miss(op)) {
            health_record_success(broker, log_of(broker, op), op_rules_of(op)->name);
        }
        return;
    case PYR_ERR_TIMEOUT:
        is_stall = broker->now_ns >= op->since_ns + PATIENCE_NS;
        break;
    case PYR_ERR_NOT_LEADER:
        is_stall = lacks_other_leader(broker, op);
        break;
    case PYR_ERR_BUSY:
        is_stall = true;
        break;
    case PYR_ERR_CORRUPT:
    case PYR_ERR_IO:
    case PYR_ERR_DISK_FULL:
    case PYR_ERR_FAILED:
    case PYR_ERR_NO_MEMORY:
        /* Do not count corrupt records here. replica/damage.c reports them, until they are repaired
         * or an operator agrees to drop them. */
        is_refusal = op->status != STATUS_CORRUPT_BATCH && op->status != STATUS_RECORDS_DAMAGED;
        break;
    default: /* The other codes mean that the request is at fault, not the node. */
        break;
    }
    if (is_refusal) {
        health_record_refusal(broker, log_of(broker, op), op_rules_of(op)->name,
                              cause_of(op->status), op->message);
    } else if (is_stall && !is_delay_expected(broker, op)) {
        health_record_failure(broker, log_of(broker, op), op_rules_of(op)->name, FAILURE_STALL,
                              cause_of(op->status), op->message);
    }
}

void health_find_stalled_ops(struct broker_shard *broker)
{
    uint32_t count = 0;

    LIST_FOREACH (link, &broker->service.running) {
        const struct op *op = container_of(link, struct op, running_link);
        const struct op_rules *rule = op_rules_of(op);
        bool may_use_timeout = rule->is_audited || rule->is_long_poll;
        uint64_t due_ns = may_use_timeout ? op_timeout_ns(op) : op->since_ns;
        if (++count > CHECKED_OPS_MAX || op->since_ns + NS_PER_S > broker->now_ns) {
            return;
        }
        bool is_overdue = due_ns + NS_PER_S <= broker->now_ns;
        bool waits_for_group = op->kind == OP_GROUP_JOIN || op->kind == OP_GROUP_SYNC;
        if (is_overdue && !waits_for_group && !is_delay_expected(broker, op)) {
            health_record_failure(broker, log_of(broker, op), rule->name, FAILURE_STALL,
                                  CAUSE_UNKNOWN, "requests are waiting, and none completes");
        }
    }
}
