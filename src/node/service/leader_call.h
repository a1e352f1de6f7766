/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs an operation on the leader of a log, from any shard of any node.
 *
 *     struct message_op *call = leader_call_create(broker, OP_TXN_MARKER, &log);
 *     ...set call->args, call->op.timeout_ms, call->op.done and call->op.ctx...
 *     leader_call_start(call);
 *
 * The caller's shard finds the leader in its cluster metadata, and sends the operation's native
 * request in a LEADER_CALL message with a random request id. The leader's node submits a copy of
 * the operation, without checking ACLs, and returns the result. If that node is the caller's, the
 * messages are function calls.
 *
 * Until its deadline, a call is sent again if it gets no response, if the leader changes, or if the
 * node responds that it is not the leader, is busy or has timed out. So an operation may run more
 * than once, out of order, and even after its call has ended.
 *
 * A node's metadata may lack a log that was just created. A call for an unknown log therefore goes
 * to the controller, and fails with STATUS_NOT_FOUND only if the controller lacks the log too.
 *
 * ADDED_NODES is not a call. It goes to every peer, and must work without a leader, because a node
 * may need it to reach the controller at all (controller/node_list.h).
 *
 * Threads: the caller's shard.
 */
#pragma once

#include "node/service/op.h"

enum { LEADER_CALL_BUCKETS = 256 };

/* The calls that a shard makes and serves. The hash tables are keyed by request id. */
struct leader_calls {
    struct list waiting[LEADER_CALL_BUCKETS];
    struct op_queue due; /* Calls that are new or have ended. */
    uint32_t call_count;
    uint64_t sweep_ns; /* When the waiting calls are next checked, or UINT64_MAX. */
    struct list served[LEADER_CALL_BUCKETS];
    uint32_t served_count;
    struct session session; /* Submits the served operations. */
};

/** Return a zeroed call of the operation @kind for the leader of @log, which must then be started
 * or canceled. @kind must be marked BY_PEERS in wire/ops.def. Return NULL if memory is short, the
 * shard has halted, or it has LEADER_CALLS_MAX calls. */
struct message_op *leader_call_create(struct broker_shard *broker,
                                      enum op_kind kind,
                                      const struct log_id *log);

/** Send @op with a copy of its arguments. Unless the call is canceled, `done` runs exactly once,
 * from broker_step or broker_halt, and the call is freed when it returns. It finds the leader's
 * status, message and result in @op, or STATUS_TIMEOUT, or STATUS_CANCELED if the shard halts. */
void leader_call_start(struct message_op *op);

/** From the `done` of @op: do not free the call until leader_call_cancel. */
void leader_call_keep(struct message_op *op);

/** Free the call @op. If its `done` has not been called, it never is. NULL does nothing. */
void leader_call_cancel(struct message_op *op);

/** Run a client's authorized @op on the controller, and complete it with the controller's result.
 * The operation must be marked BY_PEERS, and address no log. */
void leader_call_relay(struct broker_shard *broker, struct message_op *op);

/** Prepare @broker for calls. */
void leader_calls_open(struct broker_shard *broker);

/** Handle a LEADER_CALL @message, or the response to one. */
void leader_calls_on_message(struct broker_shard *broker, const struct wire_message *message);

/** Resend the calls that are due, and report those that have ended. Once @broker has halted, all
 * calls end. */
void leader_calls_step(struct broker_shard *broker);
