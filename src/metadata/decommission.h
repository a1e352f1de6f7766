/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decommissioning: moves all replicas off a node and then removes it from the cluster.
 *
 *     active <--> decommissioning --> empty --> removed (node/controller/node_list.h)
 *
 * The state is stored in the node's metadata record, so a new controller continues where the
 * previous one stopped. The controller chooses a replacement node for each partition and limits the
 * number of concurrent reassignments, since each copies a whole log. It skips partitions without a
 * quorum, and those of deleted topics, which have no leader and do not delay the removal.
 *
 * A replacement must be responding, must not be decommissioning, and must not already host the
 * partition. Among those nodes, the controller prefers racks with the fewest other replicas of the
 * partition, then a node that the partition is moving away from (which reverts that move), then the
 * node with the fewest replicas.
 *
 * Invariants:
 *   DRN-1  A node cannot be decommissioned if fewer nodes would remain than some user topic's
 *          replication factor.
 *
 * Threads: the controller's thread. Pure functions.
 */
#pragma once

#include "metadata/reassignment.h"

/** Return the number of nodes in @meta that are not being decommissioned. */
uint32_t cluster_active_node_count(const struct metadata_image *meta);

/** Return the node that should take over the replica of @partition on @from, or node 0 if none
 * can. */
struct node_id cluster_choose_replacement(const struct controller_ctx *ctx,
                                          const struct cluster_partition *partition,
                                          struct node_id from);

/**
 * Mark @node as decommissioning or, if @cancel is true, remove that mark. If nothing changes,
 * @ret_result has no batch to append.
 *
 * PYR_ERR_NOT_FOUND: no such node. PYR_ERR_CONDITION: too few nodes would remain (DRN-1).
 */
enum pyr_err cluster_node_decommission(const struct controller_ctx *ctx,
                                       struct node_id node,
                                       bool cancel,
                                       struct controller_result *ret_result,
                                       struct pyr_error *reterr);

/** Plan the next reassignments that move replicas off decommissioning nodes and off the nodes
 * flagged in @is_lost (EPOCH_NODES elements, indexed by node id). @ret_result receives them as a
 * batch for the metadata log, or no batch if there is nothing to do at present. */
void cluster_drain_nodes(const struct controller_ctx *ctx,
                         const bool *is_lost,
                         struct controller_result *ret_result);

/** Return PYR_ERR_INVALID if @count replicas are too few for min.insync.replicas of @topic. */
enum pyr_err cluster_topic_check_in_sync_min(const struct cluster_topic *topic,
                                             int32_t count,
                                             struct pyr_error *reterr);

/** Fail with PYR_ERR_INVALID if a partition of @topic with @count replicas would not honor the
 * min.insync.replicas or the write quorum that was chosen for the topic. */
enum pyr_err cluster_topic_check_replica_count(const struct cluster_topic *topic,
                                               int32_t count,
                                               struct pyr_error *reterr);

/**
 * Add to @result the reassignments that bring the partitions of @topic to its replication factor.
 * New replicas are placed by the rules at the top of this file. Replicas on decommissioning nodes
 * are removed first, then those on unresponsive nodes, then those at the end of the partition's
 * replica list.
 *
 * PYR_ERR_INVALID: not enough nodes. PYR_ERR_BUSY: a partition already has too many replicas being
 * removed.
 */
enum pyr_err cluster_topic_apply_replication_factor(const struct controller_ctx *ctx,
                                                    const struct cluster_topic *topic,
                                                    struct controller_result *result,
                                                    struct pyr_error *reterr);

/** Add to @result the reassignments that replace the replicas of @topic on nodes that were removed
 * while the topic was deleted. PYR_ERR_CONDITION: a partition has lost its quorum. Other errors are
 * those of cluster_topic_apply_replication_factor(). */
enum pyr_err cluster_topic_replace_lost_replicas(const struct controller_ctx *ctx,
                                                 const struct cluster_topic *topic,
                                                 struct controller_result *result,
                                                 struct pyr_error *reterr);
