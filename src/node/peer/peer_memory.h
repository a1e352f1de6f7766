/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a node from accepting writes for which its peers lack the memory (BGT-3).
 *
 * Every LEADERS message (leaders.h) carries its sender's memory budget, and how much of it is still
 * free for long-lived state, such as the rows of tables. A write that adds state on this node adds
 * the same state on the other replicas. The receiver therefore limits its own state to the current
 * size plus the sender's free memory. That limit stays correct while reports are late, and while
 * the peer is down and will have to catch up.
 *
 * The limit applies to all logs, including those of which the fullest node has no replica.
 *
 * Threads: shard 0, except for the functions about batches.
 */
#pragma once

#include "node/shard/node.h"

struct cluster_peer;
struct peer;
struct wire_leaders;

/** Write this node's memory budget, and how much of it is free for long-lived state, into the
 * outgoing LEADERS message @body. */
void peer_memory_describe(struct broker_shard *broker, struct wire_leaders *body);

/** Record the memory budget and the free memory that @peer reports in the LEADERS message @body,
 * which is untrusted. */
void peer_memory_on_report(struct broker_shard *broker,
                           struct peer *peer,
                           const struct wire_leaders *body);

/** Limit this node's memory budget to what all its peers can also hold, according to their latest
 * reports. @nodes lists the cluster's nodes, indexed by id. */
void peer_memory_apply(struct broker_shard *broker, const struct cluster_peer *nodes);

/** Return the size of the largest batch that fits into the memory of every node of the cluster. */
uint64_t peer_memory_batch_bytes_max(const struct io *io);

/** Fail with PYR_ERR_TOO_LARGE if a batch of @bytes is too large for the node with the least
 * memory. */
enum pyr_err peer_memory_check_batch(const struct broker_shard *broker,
                                     size_t bytes,
                                     struct pyr_error *reterr);
