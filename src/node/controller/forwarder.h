/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets any node accept changes to topics and users, by forwarding them to the controller.
 *
 *     1. The node sends the client's operation to the controller as an OP_METADATA_CHANGE, and
 *        resends it until the controller responds (service/leader_call.h).
 *     2. The controller runs a copy of the operation, and responds with its decision.
 *     3. The node waits until its own copy of the cluster metadata includes the change, and then
 *        responds to the client.
 *
 * Each operation gets a random request id, so the controller makes its change only once, however
 * often it is sent and whichever node is the controller by then (metadata/topics.h).
 *
 * Native clients find the controller themselves (`is_direct`). Their requests cannot be forwarded,
 * because METADATA_CHANGE has no restore, topic version or unclean elections.
 *
 * Invariants:
 *   FWD-1  when a forwarded operation reports the controller's answer, this node's copy of the
 *          cluster metadata includes everything on which that answer was based
 *
 * Threads: shard 0's thread only.
 */
#pragma once

#include "node/internal.h"

struct forwarder {
    struct op_queue unanswered;
    struct op_queue answered;
    uint64_t sweep_ns; /* When to next check the forwarded operations for timeouts. */
};

/** Start @op, a struct topic_op, by forwarding it to the controller. If its `is_direct` flag is
 * set, handle it on this node instead. */
void forwarder_start(struct broker_shard *broker, struct op *op);

/** Run the OP_METADATA_CHANGE @op, in which another node forwards a client's change to this node as
 * the controller. */
void forwarder_serve(struct broker_shard *broker, struct op *op);

/** Advance the topic operations that this node forwards to the controller: send new ones, complete
 * answered ones and fail those that timed out. This node's copy of the cluster metadata must
 * reflect the metadata log below offset @view_end. Return whether any operation is still
 * waiting. */
bool forwarder_step(struct broker_shard *broker, int64_t view_end);

/** Fail all waiting operations, because the node is stopping. */
void forwarder_fail_all(struct broker_shard *broker);
