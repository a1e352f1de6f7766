/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Controller operations for cluster bootstrap, node registration and blocks of producer ids.
 *
 * The first leader of `__meta` writes the cluster's id and name, once. Each node registers its
 * identity and addresses with the controller at startup. A record is written only if something has
 * changed.
 *
 * A node that registers with a new storage id has an empty disk. Its partitions, including those
 * that are moving off it, are reassigned to the new storage id, a few thousand per batch, and the
 * node record is updated last. Each partition's leader then performs the membership change
 * (partition/replica/replica.h).
 *
 * Threads: the controller's thread.
 */
#pragma once

#include "metadata/topics.h"

/**
 * Record the cluster's identity in the metadata log. If the identity is already recorded,
 * @ret_result has no batch to append.
 *
 * PYR_ERR_FOREIGN: the log belongs to a different cluster. PYR_ERR_INVALID: the id is missing, or
 * the name is empty or too long.
 */
enum pyr_err cluster_bootstrap(const struct controller_ctx *ctx,
                               const struct cluster_identity *self,
                               struct controller_result *ret_result,
                               struct pyr_error *reterr);

/** Register @node. If the node's metadata record is already up to date, @ret_result has no batch to
 * append. Fails with PYR_ERR_INVALID if a field is out of range. */
enum pyr_err cluster_node_register(const struct controller_ctx *ctx,
                                   const struct cluster_node *node,
                                   struct controller_result *ret_result,
                                   struct pyr_error *reterr);

/** Give @node the next block of producer ids. @nonce identifies the node's request: if it is a
 * retry that already got a block, @ret_result has no batch to append. @wall_ms is the current
 * wall-clock time. */
enum pyr_err cluster_allocate_producer_ids(const struct controller_ctx *ctx,
                                           struct node_id node,
                                           uint64_t nonce,
                                           int64_t wall_ms,
                                           struct controller_result *ret_result,
                                           struct pyr_error *reterr);
