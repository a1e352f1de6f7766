/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a node from accepting more than its peers can hold (BGT-3).
 *
 * Every LEADERS message carries its sender's memory budget, and how much of it is free for state.
 * State that this node admits is also built on the other replicas. So the receiver adds the
 * sender's free memory to its own state at that moment, and treats the sum as a ceiling. That
 * stays right while reports are late, and while the peer is down and will have to catch up.
 *
 * The ceiling applies to all logs, including those of which the fullest node has no replica.
 *
 * Threads: shard 0, except for the functions about batches.
 */
#pragma once

#include "node/shard/node.h"

struct cluster_peer;
struct peer;
struct wire_leaders;

/** Put this node's memory into @body. */
void peer_memory_describe(struct broker_shard *broker, struct wire_leaders *body);

/** Record the memory of @peer from the untrusted @body. */
void peer_memory_on_report(struct broker_shard *broker,
                           struct peer *peer,
                           const struct wire_leaders *body);

/** Tell the budget what the fullest of @nodes, the cluster by node id, can take. */
void peer_memory_apply(struct broker_shard *broker, const struct cluster_peer *nodes);

/** Return the size of the largest batch that every node can hold. */
uint64_t peer_memory_batch_bytes_max(const struct io *io);

/** Fail with PYR_ERR_TOO_LARGE if a batch of @bytes is too large for the smallest node. */
MUST_CHECK enum pyr_err peer_memory_check_batch(const struct broker_shard *broker,
                                                size_t bytes,
                                                struct pyr_error *reterr);
