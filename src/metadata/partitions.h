/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates the partition records of a new or growing topic.
 *
 * Every log of a topic starts with the topic's original quorum settings, because those are what an
 * empty replica assumes. If the replication factor has changed since, a new partition is created
 * with the original one and reassigned to the current one in the same record.
 *
 * Threads: the controller's thread.   Memory: the result's batch buffer.
 */
#ifndef METADATA_PARTITIONS_H
#define METADATA_PARTITIONS_H

#include "metadata/topics.h"

/**
 * Place the partitions of @topic numbered @first and up, as @assignment says unless it is empty,
 * and add their records to @result.
 *
 * PYR_ERR_INVALID: the cluster has too few nodes, or @assignment is invalid. PYR_ERR_NO_MEMORY: out
 * of memory.
 */
MUST_CHECK enum pyr_err cluster_partitions_add(const struct controller_ctx *ctx,
                                               const struct cluster_topic *topic,
                                               int32_t first,
                                               const struct cluster_assignment *assignment,
                                               struct controller_result *result,
                                               struct pyr_error *reterr);

/** Reassign all partitions of @topic as @assignment says, and add their records to @result. Fails
 * like cluster_partition_assign. */
MUST_CHECK enum pyr_err cluster_partitions_reassign(const struct controller_ctx *ctx,
                                                    const struct cluster_topic *topic,
                                                    const struct cluster_assignment *assignment,
                                                    struct controller_result *result,
                                                    struct pyr_error *reterr);

#endif /* METADATA_PARTITIONS_H */
