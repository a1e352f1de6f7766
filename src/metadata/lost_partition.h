/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recreates a partition that has lost all of its replicas, once an operator has accepted the loss.
 *
 * The partition keeps its log id, and gets an empty log. One metadata batch does that:
 *
 *   - All replicas get new identities, and become the log's initial voters. Their assignment epoch
 *     is the next multiple of ASSIGNMENTS_PER_LOG (base/node_id.h). So if an old disk returns, its
 *     node can tell that the replica is of the lost log, and moves it to quarantine.
 *   - A replica on a node that is down moves to another node, if there is one.
 *   - The topic's round floor rises. The new log thus has higher leader epochs than the lost one,
 *     which tells a consumer that its position is gone.
 *
 * No node knows where the lost log ended, so its offsets are used again.
 *
 * Threads: the controller's thread. Pure functions.
 */
#pragma once

#include "metadata/reassignment.h"

/**
 * Store in @ret_result the batch that recreates the partition with the id @log, or no batch if this
 * is a retry. @moves is as for cluster_partition_reassign().
 *
 * PYR_ERR_NOT_FOUND: no active topic has that log. PYR_ERR_CONDITION: the partition was reassigned
 * concurrently. PYR_ERR_INVALID: one of its nodes has left the cluster, and none can replace it.
 */
enum pyr_err cluster_partition_recreate(const struct controller_ctx *ctx,
                                        const struct log_id *log,
                                        uint32_t moves,
                                        struct controller_result *ret_result,
                                        struct pyr_error *reterr);
