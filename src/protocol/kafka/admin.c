/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol/kafka/admin.h"

#include <stdlib.h>

#include "kv/entry.h"

/* Minimum timeout of a topic admin request. Some clients send 0 to avoid waiting for new partitions
 * to elect leaders, but they still expect the request to be carried out. */
enum { TIMEOUT_MS_MIN = 10000 };

bool kafka_reject(struct kafka_outcome outcome, int16_t code, const char *message)
{
    *outcome.code = code;
    *outcome.message = bytes_of_text(message);
    return false;
}

bool kafka_check(struct kafka_call *call,
                 enum op_kind kind,
                 struct bytes name,
                 struct kafka_outcome outcome)
{
    struct pyr_error error;
    enum status status = session_check(call->session, op_permission(kind, name), &error);

    if (status != STATUS_OK) {
        *outcome.code =
            (int16_t)(status == STATUS_BUSY ? KAFKA_REQUEST_TIMED_OUT : kafka_error_of(status));
        *outcome.message = kafka_copy(call, bytes_of_text(error.message));
    }
    return status == STATUS_OK;
}

static int16_t error_of(const struct topic_op *op)
{
    static const int16_t by_part[] = {[REQUEST_PART_NAME] = KAFKA_INVALID_TOPIC_EXCEPTION,
                                      [REQUEST_PART_PARTITIONS] = KAFKA_INVALID_PARTITIONS,
                                      [REQUEST_PART_REPLICATION_FACTOR] =
                                          KAFKA_INVALID_REPLICATION_FACTOR,
                                      [REQUEST_PART_ASSIGNMENT] = KAFKA_INVALID_REPLICA_ASSIGNMENT,
                                      [REQUEST_PART_CONFIG] = KAFKA_INVALID_CONFIG};

    if (op->rejected != REQUEST_PART_NONE && op->rejected <= REQUEST_PART_CONFIG) {
        return by_part[op->rejected];
    }
    switch ((uint32_t)op->op.status) {
    case STATUS_NOT_FOUND:
        return op->args.name.data || op->op.kind == OP_REASSIGN ? KAFKA_UNKNOWN_TOPIC_OR_PARTITION
                                                                : KAFKA_UNKNOWN_TOPIC_ID;
    case STATUS_ALREADY_EXISTS:
        return KAFKA_TOPIC_ALREADY_EXISTS;
    case STATUS_TOO_LARGE:
        return KAFKA_POLICY_VIOLATION;
    case STATUS_CONFLICT:
        return KAFKA_REASSIGNMENT_IN_PROGRESS;
    case STATUS_NOT_LEADER: /* The node is stopping. */
        return KAFKA_NOT_CONTROLLER;
    case STATUS_BUSY:
        return KAFKA_REQUEST_TIMED_OUT;
    default:
        return kafka_error_of(op->op.status);
    }
}

void kafka_report(struct kafka_outcome outcome, const struct topic_op *op)
{
    *outcome.code = error_of(op);
    *outcome.message = kafka_message_of(&op->op);
}

void kafka_report_missing(struct kafka_call *call, struct kafka_outcome outcome)
{
    const struct metadata_view *view = service_metadata(call->broker);

    if (view_is_ready(view) && view->is_current) {
        kafka_reject(outcome, KAFKA_UNKNOWN_TOPIC_OR_PARTITION,
                     "the topic or partition does not exist");
    } else {
        kafka_reject(
            outcome, KAFKA_REQUEST_TIMED_OUT,
            "this node's metadata is not current; check that a majority of the nodes is up");
    }
}

struct topic_op *kafka_topic_op(struct kafka_call *call,
                                enum op_kind kind,
                                struct bytes name,
                                int32_t timeout_ms)
{
    struct topic_op *op = KAFKA_NEW(call, struct topic_op, 1);

    op->op.kind = kind;
    op->op.timeout_ms = (uint32_t)MAX(timeout_ms, TIMEOUT_MS_MIN);
    op->args.name = name;
    return op;
}

bool kafka_check_name(struct kafka_call *call, struct bytes name, struct kafka_outcome outcome)
{
    char text[TOPIC_NAME_BYTES_MAX + 2] = {0};
    struct pyr_error error;

    for (size_t at = 0; at < name.count && at <= TOPIC_NAME_BYTES_MAX; at++) {
        text[at] = (char)(name.data[at] >= ' ' && name.data[at] <= '~' ? name.data[at] : '?');
    }
    if (cluster_topic_name_check(text, &error) == PYR_OK) {
        return true;
    }
    *outcome.code = KAFKA_INVALID_TOPIC_EXCEPTION;
    *outcome.message = kafka_copy(call, bytes_of_text(error.message));
    return false;
}

/* Order pointers to keys by the keys, and equal keys by their position. */
static int compare_keys(const void *left, const void *right)
{
    const struct bytes *one = *(const struct bytes *const *)left;
    const struct bytes *other = *(const struct bytes *const *)right;

    int order = kv_compare(*one, *other);
    return order != 0 ? order : (one > other) - (one < other);
}

const uint32_t *kafka_count_keys(struct kafka_call *call, const struct bytes *keys, uint32_t count)
{
    const struct bytes **sorted = KAFKA_NEW(call, const struct bytes *, count);
    uint32_t *counts = KAFKA_NEW(call, uint32_t, count);

    for (uint32_t index = 0; index < count; index++) {
        sorted[index] = &keys[index];
    }
    qsort(sorted, count, sizeof(const struct bytes *), compare_keys);
    for (uint32_t index = 0, first = 0; index < count; index++) {
        first = bytes_equal(*sorted[first], *sorted[index]) ? first : index;
        counts[sorted[first] - keys]++;
    }
    return counts;
}

void kafka_assign_begin(struct kafka_call *call, struct topic_op *op, uint32_t count)
{
    op->args.assigneds =
        KAFKA_NEW(call, struct wire_replica_node, (size_t)count * REPLICATION_FACTOR_MAX);
}

bool kafka_assign(struct kafka_call *call,
                  struct topic_op *op,
                  uint32_t index,
                  const int32_t *ids,
                  uint32_t count,
                  struct kafka_outcome outcome)
{
    struct wire_metadata_change *args = &op->args;

    if (count == 0 || count > REPLICATION_FACTOR_MAX ||
        (args->assigned_count > 0 && count != args->assignment_width)) {
        *outcome.code = KAFKA_INVALID_REPLICA_ASSIGNMENT;
        *outcome.message = kafka_format(
            call, "all partitions of a topic need the same number of replicas, from 1 to %d",
            REPLICATION_FACTOR_MAX);
        return false;
    }
    args->assignment_width = count;
    args->assigned_count += count;
    struct wire_replica_node *nodes = bytes_unconst(args->assigneds + (size_t)index * count);
    for (uint32_t position = 0; position < count; position++) {
        nodes[position].node.value = ids[position];
    }
    return true;
}
