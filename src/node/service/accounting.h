/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts a shard's operations in its statistics. Operations that fail or stall through the node's
 * fault are also reported to the shard's health status (shard/health.h).
 */
#pragma once

#include "node/service/op.h"

/** Record the completed @op in the statistics. */
void broker_count_op(struct broker_shard *broker, struct op *op);

/** Record the success or failure of the completed @op in the shard's health status. */
void health_on_op(struct broker_shard *broker, const struct op *op);

/** Find the operations that have been waiting too long, and record them as failures in the shard's
 * health status. */
void health_find_stalled_ops(struct broker_shard *broker);
