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
 * The ADDED_NODES message does not use this mechanism. It goes to every peer, and must work without
 * a leader, because a node may need it to reach the controller at all (controller/node_list.h).
 *
 * Threads: the caller's shard.
 */
#pragma once

#include "node/service/op.h"

enum { LEADER_CALL_BUCKETS = 256 };

/* The operations that a shard has sent to leaders, and those that it runs for other shards or
 * nodes. The hash tables are keyed by request id. */
struct leader_calls {
    struct list waiting[LEADER_CALL_BUCKETS];
    /* Requests to leaders that are waiting to be sent for the first time, or that have ended and
     * are waiting for their `done` callback. */
    struct op_queue due;
    uint32_t call_count;
    uint64_t sweep_ns; /* When the waiting calls are next checked, or UINT64_MAX. */
    struct list served[LEADER_CALL_BUCKETS];
    uint32_t served_count;
    /* The internal session under which this shard runs the operations that other shards or nodes
     * have sent to it. */
    struct session session;
};

/** Allocate a zeroed request to run the operation @kind on the leader of @log. The caller must then
 * pass it to leader_call_start or leader_call_cancel. @kind must be marked BY_PEERS in
 * wire/ops.def. Return NULL if memory is short, the shard has halted, or it already has
 * LEADER_CALLS_MAX calls. */
struct message_op *leader_call_create(struct broker_shard *broker,
                                      enum op_kind kind,
                                      const struct log_id *log);

/** Send the call @op to the leader. Its arguments are copied. Unless the call is canceled, its
 * `done` callback runs exactly once, from broker_step or broker_halt, and the call is freed when
 * the callback returns. @op then holds the leader's status, message and result, or STATUS_TIMEOUT,
 * or STATUS_CANCELED if the shard has halted. */
void leader_call_start(struct message_op *op);

/** Keep @op, a request to a leader, from being freed when its `done` callback returns. Call this
 * only from that callback, and free @op later with leader_call_cancel(). */
void leader_call_keep(struct message_op *op);

/** Cancel and free the call @op, which may be NULL. Its `done` callback does not run after this. */
void leader_call_cancel(struct message_op *op);

/** Forward the client operation @op, which is already authorized, to the controller, and complete
 * it with the controller's result. The operation must not address a partition, and its row in
 * wire/ops.def must have the flag BY_PEERS. */
void leader_call_relay(struct broker_shard *broker, struct message_op *op);

/** Initialize the state with which @broker sends operations to leaders and serves those of other
 * nodes. */
void leader_calls_open(struct broker_shard *broker);

/** Handle a LEADER_CALL @message, in which another node asks this one to run an operation, or the
 * response to such a message. */
void leader_calls_on_message(struct broker_shard *broker, const struct wire_message *message);

/** Send the new calls to leaders, resend those that need a retry, and run the `done` callback of
 * those that have ended. Once @broker has halted, all calls end. */
void leader_calls_step(struct broker_shard *broker);
