/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts a shard's operations in its statistics, and reports to its health (shard/health.h) those
 * that fail or stall through the node's fault.
 */
#pragma once

#include "node/service/op.h"

/** Record the completed @op in the statistics. */
void broker_count_op(struct broker_shard *broker, struct op *op);

/** Record the result of the completed @op. */
void health_on_op(struct broker_shard *broker, const struct op *op);

/** Record the operations that have been waiting too long. */
void health_find_stalled_ops(struct broker_shard *broker);
