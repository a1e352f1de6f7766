/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The slow SQL statements that clients have reported to this node (trace/query_log.h). They are
 * kept only in memory.
 *
 * Threads: the thread of shard 0.
 */
#pragma once

#include "node/service/service.h"

/** Run OP_QUERY_LOG, which records or lists slow SQL statements. Users without permission to
 * describe the cluster see only their own statements. */
void slow_queries_start(struct broker_shard *broker, struct op *op);
