/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Partition reassignment: changes a partition's target replicas and tracks when removed replicas
 * may be deleted.
 *
 *     replicas 1 2 3
 *         | the controller reassigns the partition to 1 2 4
 *     replicas 1 2 4, removed 3      node 3 keeps its replica, which may still be a voter
 *         | the leader reports that the configuration 1 2 4 is committed
 *     replicas 1 2 4, complete       node 3 deletes its replica
 *
 * The metadata holds only the target. The actual membership is in the partition's own log, whose
 * leader changes it step by step (partition/replica/replica.h). A reassignment in progress can be
 * redirected or reverted; a removed replica that is added back before completion keeps its
 * identity.
 *
 * A partition can have another replica count than its topic (quorum_rules_for). Once all partitions
 * have the same count again, that becomes the topic's replication factor.
 *
 * Assignment epochs: a node that has deleted its replica has forgotten its votes and its
 * acknowledged records. If it rejoined under the same identity, it could help elect a stale replica
 * that still has the old configuration. So a replica's identity combines the id of the node's data
 * directory with the number of the reassignment that added it (base/node_id.h), and the node
 * rejoins as a new member.
 *
 * Invariants:
 *   MOV-1  A removed replica is kept until the partition's log has committed a configuration
 *          without it.
 *   MOV-2  If a node has deleted its replica of a partition, it can rejoin that partition only as a
 *          new replica, with a new identity.
 *
 * Threads: the controller's thread. Pure functions.
 */
#pragma once

#include "metadata/topics.h"

/* The target replicas of a partition. */
struct cluster_reassignment {
    struct log_id log;
    int32_t node_count;
    struct node_id nodes[REPLICATION_FACTOR_MAX]; /* The first node is the preferred leader. */
    uint64_t bytes_per_s; /* The rate at which each new replica may copy; 0 for no limit. */
    bool may_resize;      /* The partition may get another number of replicas. */
};

/**
 * Set the target replicas of @partition to the @count @nodes.
 *
 * PYR_ERR_INVALID: a node is unknown or listed twice. PYR_ERR_BUSY: too many replicas are already
 * being removed.
 */
enum pyr_err cluster_partition_assign(const struct metadata_image *meta,
                                      const struct node_id *nodes,
                                      int32_t count,
                                      struct cluster_partition *partition,
                                      struct pyr_error *reterr);

/** Check that @partition has a leader, or that enough of its replicas are responding to elect one
 * and to commit, and that every node that the reassignment @move adds is responding. Fails with
 * PYR_ERR_BUSY otherwise. */
enum pyr_err cluster_partition_check_reassignment(const struct controller_ctx *ctx,
                                                  const struct cluster_topic *topic,
                                                  const struct cluster_partition *partition,
                                                  const struct cluster_reassignment *move,
                                                  struct pyr_error *reterr);

/**
 * Start the reassignment @move: store in @ret_result the batch to append to the metadata log, or no
 * batch if the partition already has the requested replicas. @moves is the number of reassignments
 * that the caller believes the partition has had; a mismatch reveals a concurrent reassignment.
 *
 * PYR_ERR_NOT_FOUND: no active topic has the log @move->log. PYR_ERR_INVALID: the node list is
 * invalid. PYR_ERR_CONDITION: the partition was reassigned concurrently. PYR_ERR_BUSY: too many
 * nodes are unresponsive (see struct controller_ctx).
 */
enum pyr_err cluster_partition_reassign(const struct controller_ctx *ctx,
                                        const struct cluster_reassignment *move,
                                        uint32_t moves,
                                        struct controller_result *ret_result,
                                        struct pyr_error *reterr);

/* A partition leader's report that it has committed the new replica set of a reassignment. */
struct cluster_reassignment_done {
    struct log_id log;
    uint32_t move; /* Identifies which reassignment of the partition is complete. */
};

/** Mark the @count reassignments at @reports as complete. Stale reports are ignored. */
enum pyr_err cluster_complete_reassignments(const struct controller_ctx *ctx,
                                            const struct cluster_reassignment_done *reports,
                                            uint32_t count,
                                            struct controller_result *ret_result,
                                            struct pyr_error *reterr);

/** Return the replica of @partition on node @self: a current replica, or one that the latest
 * reassignment removed. Return NULL if there is neither. The result points into @partition. Sets
 * *@ret_is_obsolete if the node's replica is no longer needed. */
const struct replica_id *cluster_partition_replica_on(const struct cluster_partition *partition,
                                                      struct node_id self,
                                                      bool *ret_is_obsolete);
