/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/partitions - new partitions of a topic, all at once or more of them later.
 *
 * Part of the path:  topics: a topic is made, or grows -> [partitions] -> placement, moves
 *
 * All logs of a topic begin with the rules that it was made with, since a replica that has nothing
 * yet goes by those. Where it has other numbers of copies by now, a new partition is made as the
 * first ones were, and given to as many nodes as it is to have in the same record.
 *
 * Threads: the controller's.   Memory: the decision's.
 */
#ifndef METADATA_PARTITIONS_H
#define METADATA_PARTITIONS_H

#include "metadata/topics.h"

/**
 * Add the partitions of @topic from number @first on to @decision, on nodes that are chosen here.
 *
 * PYR_ERR_INVALID: the cluster has too few nodes. PYR_ERR_NO_MEMORY.
 */
MUST_CHECK enum pyr_err cluster_partitions_add(const struct cluster_desk *desk,
                                               const struct cluster_topic *topic,
                                               int32_t first,
                                               struct cluster_decision *decision,
                                               struct pyr_error *reterr);

#endif /* METADATA_PARTITIONS_H */
