/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates the partition records of a new or growing topic.
 *
 * Every partition, even one added later, must start with the replication factor and quorum sizes
 * that its topic was created with. The reason is that a new replica has no membership configuration
 * in its log yet, and falls back on those original values. If the topic's replication factor has
 * changed since, the metadata record that creates a partition also starts a reassignment, which
 * adds or removes replicas to reach the current factor. The exception is a cluster that has shrunk
 * below the original factor. There, a partition starts with the current factor and majority
 * quorums.
 *
 * Threads: the controller's thread.   Memory: records go into the caller's controller_result.
 */
#pragma once

#include "metadata/topics.h"

/**
 * Assign nodes to the partitions of @topic numbered @first and up, and add their metadata records
 * to @result. The nodes come from @assignment; if that is empty, the controller chooses them.
 *
 * PYR_ERR_INVALID: the cluster has too few nodes, or @assignment is invalid. PYR_ERR_NO_MEMORY: out
 * of memory.
 */
enum pyr_err cluster_partitions_add(const struct controller_ctx *ctx,
                                    const struct cluster_topic *topic,
                                    int32_t first,
                                    const struct cluster_assignment *assignment,
                                    struct controller_result *result,
                                    struct pyr_error *reterr);

/** Reassign all partitions of @topic as @assignment says, and add their records to @result. Fails
 * like cluster_partition_assign. */
enum pyr_err cluster_partitions_reassign(const struct controller_ctx *ctx,
                                         const struct cluster_topic *topic,
                                         const struct cluster_assignment *assignment,
                                         struct controller_result *result,
                                         struct pyr_error *reterr);
